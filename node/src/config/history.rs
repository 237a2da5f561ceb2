//! The keys of a destination that say how its history is divided into objects, and how long it is kept.

use std::ops::RangeInclusive;
use std::time::Duration;

use seawall_destination::{Deletion, Retention, Windows};

use super::destination::RawDestination;
use super::document::{ConfigError, Document, line};
use super::size;
use super::written::Written;

const DAY: Duration = Duration::from_hours(24);
/// The shortest and the longest `upload-interval`.
const UPLOAD_INTERVALS: RangeInclusive<Duration> = Duration::from_millis(100)..=DAY;
/// Evidence of commits takes up to this long to reach the leader, so a shorter `max-lag` would raise false alarms.
const MIN_LAG_MARGIN: Duration = Duration::from_secs(20);
const MAX_LAG: Duration = Duration::from_hours(24 * 7);
/// The shortest and the longest interval at which objects of level 1 or 2 are made.
const MERGE_INTERVALS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(24 * 30);
const SNAPSHOT_INTERVALS: RangeInclusive<Duration> = Duration::from_mins(1)..=Duration::from_hours(24 * 366);
/// The shortest and the longest age to keep: a century.
const AGES: RangeInclusive<Duration> = Duration::ZERO..=Duration::from_hours(24 * 36_525);
const GRACES: RangeInclusive<Duration> = Duration::from_mins(1)..=Duration::from_hours(24 * 366);
/// The smallest and the largest `upload-size`. That much is held in memory.
const UPLOAD_BYTES: RangeInclusive<u64> = 64 << 10..=1 << 30;

/// The windows of a destination. `default` has those that it leaves out.
pub(super) fn windows(
    document: &Document<'_>,
    raw: &RawDestination,
    default: &Windows,
) -> Result<Windows, ConfigError> {
    let upload_bytes = match &raw.upload_size {
        None => default.upload_bytes,
        Some(raw) => {
            let text = document.text(raw)?;
            size::parse(&text).filter(|bytes| UPLOAD_BYTES.contains(bytes)).ok_or_else(|| {
                let problem = format!("upload-size: `{text}` is not a size from 64KiB to 1GiB, such as 16MiB");
                document.at(line(raw), problem)
            })?
        }
    };
    let snapshot_min_bytes = match &raw.snapshot_size {
        None => default.snapshot_min_bytes,
        Some(raw) => {
            let text = document.text(raw)?;
            size::parse(&text).ok_or_else(|| {
                let problem =
                    format!("snapshot-size: `{text}` is not a size: use a number with a unit, such as 8MiB or 1GB");
                document.at(line(raw), problem)
            })?
        }
    };
    let upload_interval =
        time(document, "upload-interval", &raw.upload_interval, &UPLOAD_INTERVALS)?.unwrap_or(default.upload_interval);
    let max_lag = time(document, "max-lag", &raw.max_lag, &(upload_interval + MIN_LAG_MARGIN..=MAX_LAG))?;
    let windows = Windows {
        upload_interval,
        lag_margin: max_lag.map_or(default.lag_margin, |max_lag| max_lag - upload_interval),
        upload_bytes,
        level_one_interval: time_or_none(document, "level-1-interval", &raw.level_1_interval)?
            .unwrap_or(default.level_one_interval),
        level_two_interval: time_or_none(document, "level-2-interval", &raw.level_2_interval)?
            .unwrap_or(default.level_two_interval),
        snapshot_interval: time(document, "snapshot-interval", &raw.snapshot_interval, &SNAPSHOT_INTERVALS)?
            .unwrap_or(default.snapshot_interval),
        snapshot_min_bytes,
    };
    let ascending = [
        ("level-1-interval", windows.level_one_interval, &raw.level_1_interval),
        ("level-2-interval", windows.level_two_interval, &raw.level_2_interval),
        ("snapshot-interval", windows.snapshot_interval, &raw.snapshot_interval),
    ];
    let used: Vec<_> = ascending.iter().filter(|(_, interval, _)| !interval.is_zero()).collect();
    for pair in used.windows(2) {
        if let [(lower, shorter, below), (higher, longer, above)] = pair
            && shorter >= longer
        {
            let problem = format!(
                "{higher}: {} is not longer than {lower}, {}: each level merges the objects of the level below",
                humantime::format_duration(*longer),
                humantime::format_duration(*shorter)
            );
            return Err(document.at(above.as_deref().or(below.as_deref()).map_or_else(|| raw.line(), line), problem));
        }
    }
    Ok(windows)
}

/// The retention of a destination.
pub(super) fn retention(document: &Document<'_>, raw: &RawDestination) -> Result<Retention, ConfigError> {
    let default = Retention::default();
    let age = time(document, "retention", &raw.retention, &AGES)?.unwrap_or(default.age);
    // By default, finer levels are kept no longer than coarser ones.
    let level_one = time(document, "retention-level-1", &raw.retention_level_1, &AGES)?;
    let transactions = time(document, "retention-transactions", &raw.retention_transactions, &AGES)?;
    let finer = [
        ("retention-level-1", level_one, "retention", age, &raw.retention_level_1),
        (
            "retention-transactions",
            transactions,
            "retention-level-1",
            level_one.unwrap_or(age),
            &raw.retention_transactions,
        ),
    ];
    for (key, finer, than, coarser, raw) in finer {
        if let (Some(finer), Some(raw)) = (finer, raw)
            && finer > coarser
        {
            let problem = format!("{key}: `{}` is longer than {than}: shorten it, or raise {than}", raw.value);
            return Err(document.at(line(raw), problem));
        }
    }
    let level_one = level_one.unwrap_or_else(|| default.level_one.min(age).max(transactions.unwrap_or_default()));
    let snapshots = match &raw.retention_snapshots {
        None => default.snapshots,
        Some(raw) => match document.value::<usize>("retention-snapshots", raw)? {
            0 => {
                return Err(
                    document.at(line(raw), "retention-snapshots: the last snapshot is always kept: use 1 or more")
                );
            }
            snapshots => snapshots,
        },
    };
    let deletion = match &raw.delete {
        None => default.deletion,
        Some(raw) => match document.text(raw)?.as_str() {
            "expired" => Deletion::Expired,
            "never" => Deletion::Never,
            other => {
                return Err(document.at(line(raw), format!("delete: `{other}` is not valid: use expired or never")));
            }
        },
    };
    Ok(Retention {
        age,
        snapshots,
        transactions: transactions.unwrap_or_else(|| default.transactions.min(level_one)),
        level_one,
        grace: time(document, "retention-grace", &raw.retention_grace, &GRACES)?.unwrap_or(default.grace),
        deletion,
    })
}

fn time_or_none(
    document: &Document<'_>,
    key: &str,
    raw: &Option<Written<Duration>>,
) -> Result<Option<Duration>, ConfigError> {
    match raw {
        Some(raw) if document.duration(key, raw)?.is_zero() => Ok(Some(Duration::ZERO)),
        raw => time(document, key, raw, &MERGE_INTERVALS),
    }
}

fn time(
    document: &Document<'_>,
    key: &str,
    raw: &Option<Written<Duration>>,
    within: &RangeInclusive<Duration>,
) -> Result<Option<Duration>, ConfigError> {
    let Some(raw) = raw else { return Ok(None) };
    let given = document.duration(key, raw)?;
    if within.contains(&given) {
        return Ok(Some(given));
    }
    let [least, most] = [within.start(), within.end()].map(|bound| humantime::format_duration(*bound));
    Err(document.at(line(raw), format!("{key}: `{}` is out of range: use {least} to {most}", raw.value)))
}
