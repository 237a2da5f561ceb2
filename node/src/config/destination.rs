//! The `destinations` of `node.yml`.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::ops::Deref;
use std::time::Duration;

use schemars::JsonSchema;
use seawall_destination::{
    self as destination, Deletion, DestinationConfig, DestinationOption, DestinationOptions, InvalidDestination,
    OptionValue, Recipients, Retention, VerificationOptions, Windows,
};
use seawall_server::restore::IntegrityCheck;
use serde::Deserialize;
use serde_saphyr::Spanned;

use super::disk::bytes;
use super::document::{ConfigError, Document, Raw, line};
use super::history;
use super::schema::span;
use super::security::present;
use super::size::show;
use super::written::{Size, Url, Written};

/// The shortest and the longest interval between verifications.
const VERIFY_INTERVALS: std::ops::RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(24 * 366);

/// Below this, verifying any but a tiny database takes longer than the longest interval.
const MIN_VERIFY_BANDWIDTH: u64 = 64 << 10;

/// The destinations of a configuration file. `default` has the windows that they leave out.
pub(super) fn parse_destinations(
    document: &Document<'_>,
    raw: &[RawDestination],
    default: &Windows,
) -> Result<Vec<DestinationConfig>, ConfigError> {
    let mut destinations: Vec<DestinationConfig> = Vec::new();
    let mut lines = BTreeMap::new();
    for raw in raw {
        let destination = parse_destination(document, raw, default)?;
        if let Some(first) = lines.insert(destination.name.clone(), raw.line()) {
            let problem = format!(
                "destinations: the name `{}` is already used on line {first}: give one of them another `name`",
                destination.name
            );
            return Err(document.at(raw.line(), problem));
        }
        let same = |other: &&DestinationConfig| {
            other.url.trim_end_matches('/') == destination.url.trim_end_matches('/')
                && other.options.get("endpoint") == destination.options.get("endpoint")
        };
        if let Some(other) = destinations.iter().find(same) {
            let problem = format!("destinations: `{}` is the same place as `{}`", destination.name, other.name);
            return Err(document.at(line(&raw.url), problem));
        }
        destinations.push(destination);
    }
    Ok(destinations)
}

fn parse_destination(
    document: &Document<'_>,
    raw: &RawDestination,
    default: &Windows,
) -> Result<DestinationConfig, ConfigError> {
    let url = document.url(&raw.url)?;
    let name = match &raw.name {
        Some(name) => document.text(name)?,
        None => name_of(&url),
    };
    let windows = history::windows(document, raw, default)?;
    let retention = history::retention(document, raw)?;
    let options = parse_options(document, raw)?;
    let verification = parse_verification(document, raw)?;
    let encrypt = raw.encrypt.as_ref().map(|raw| parse_recipients(document, raw)).transpose()?;
    if let Some(raw) = raw.verify_integrity_check.as_ref().filter(|_| encrypt.is_some())
        && verification.integrity_check != IntegrityCheck::None
    {
        let problem = "verify-integrity-check: nodes cannot decrypt what they store with `encrypt`: remove this key, \
                       and run `seawall restore --integrity-check full` regularly on a machine that has the private \
                       key";
        return Err(document.at(line(raw), problem));
    }
    let config = DestinationConfig { name, url, windows, retention, verification, options, encrypt };
    // Opened once here, so that mistakes are reported with their line. This connects to nothing.
    destination::open(&config, document.environment()).map_err(|error| {
        let at = if matches!(error, InvalidDestination::Name(_)) { raw.line() } else { line(&raw.url) };
        document.at(at, format!("destinations: {error}"))
    })?;
    Ok(config)
}

/// The default name of a destination: the last directory of its URL, or else the bucket or host.
fn name_of(url: &str) -> String {
    let path = url.split_once("://").map_or(url, |(_, path)| path).split(['?', '#']).next().unwrap_or_default();
    let last = path.rsplit('/').find(|part| !part.is_empty()).unwrap_or_default();
    let last = last.rsplit('@').next().unwrap_or_default();
    last.chars().map(|c| if c.is_ascii_alphanumeric() || ".-_".contains(c) { c } else { '-' }).collect()
}

fn parse_recipients(document: &Document<'_>, raw: &RawEncryption) -> Result<Recipients, ConfigError> {
    let keys = raw.recipients.value.iter().map(|raw| document.text(raw)).collect::<Result<Vec<String>, _>>()?;
    Recipients::parse(keys.iter().map(String::as_str)).map_err(|(index, error)| {
        let at = raw.recipients.value.get(index).map_or_else(|| line(&raw.recipients), line);
        document.at(at, format!("encrypt.recipients: {error}"))
    })
}

fn parse_verification(document: &Document<'_>, raw: &RawDestination) -> Result<VerificationOptions, ConfigError> {
    let default = VerificationOptions::default();
    let interval = match &raw.verify_interval {
        None => default.interval,
        Some(raw) => {
            let interval = document.duration("verify-interval", raw)?;
            if !interval.is_zero() && !VERIFY_INTERVALS.contains(&interval) {
                let problem =
                    format!("verify-interval: `{}` is out of range: use 1s to a year, or 0s for never", raw.value);
                return Err(document.at(line(raw), problem));
            }
            (!interval.is_zero()).then_some(interval)
        }
    };
    let bandwidth = bytes(document, "verify-bandwidth", raw.verify_bandwidth.as_deref(), MIN_VERIFY_BANDWIDTH)?;
    let check = raw.verify_integrity_check.as_deref();
    let check = check.map(|raw| document.value("verify-integrity-check", raw)).transpose()?;
    Ok(VerificationOptions {
        interval,
        bandwidth: bandwidth.unwrap_or(default.bandwidth),
        integrity_check: check.unwrap_or(default.integrity_check),
    })
}

fn parse_options(document: &Document<'_>, raw: &RawDestination) -> Result<DestinationOptions, ConfigError> {
    let mut options = DestinationOptions::default();
    for (option, raw) in &raw.options {
        let value = match option.value {
            OptionValue::File => document.path(option.key, raw)?.display().to_string(),
            _ => document.text(raw)?,
        };
        option.check(&value).map_err(|problem| document.at(line(raw), problem))?;
        options = options.with(option.key, value);
    }
    Ok(options)
}

/// A destination as written in the file: the keys that all kinds have, and the options of its own kind.
pub(super) struct RawDestination {
    pub(super) general: RawGeneral,
    pub(super) options: Vec<(&'static DestinationOption, Raw)>,
}

impl RawDestination {
    /// The line that decides its name.
    pub(super) fn line(&self) -> u64 {
        self.name.as_deref().map_or_else(|| line(&self.url), line)
    }
}

impl Deref for RawDestination {
    type Target = RawGeneral;

    fn deref(&self) -> &RawGeneral {
        &self.general
    }
}

/// Each entry is a URL, or has these keys.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct RawGeneral {
    /// Letters, digits, `.`, `_`, `-`; not `all`, `node` or `quorum`. Default: the last part of its URL.
    pub(super) name: Option<Written<String>>,
    /// Each database is stored at `<url>/<database>`; see docs/destinations.md.
    pub(super) url: Written<Url>,
    /// Time between uploads; 100 ms to 24 h.
    #[schemars(extend("default" = span(Windows::default().upload_interval)))]
    pub(super) upload_interval: Option<Written<Duration>>,
    /// How long a commit may take to get there before it counts as not safe; at least 20 s more than
    /// `upload-interval`. Default: 30 s more.
    pub(super) max_lag: Option<Written<Duration>>,
    /// Upload early once this much is waiting in memory; 64 KiB to 1 GiB. Larger merged objects are sent in parts.
    #[schemars(extend("default" = show(Windows::default().upload_bytes)))]
    pub(super) upload_size: Option<Written<Size>>,
    /// How often changes are merged into one object; 1 s to 30 days, `0s` for never.
    #[schemars(extend("default" = span(Windows::default().level_one_interval)))]
    pub(super) level_1_interval: Option<Written<Duration>>,
    /// How often they are merged again; longer than `level-1-interval`, `0s` for never.
    #[schemars(extend("default" = span(Windows::default().level_two_interval)))]
    pub(super) level_2_interval: Option<Written<Duration>>,
    /// Time between snapshots of a changing database; 1 min to a year, longer than the level intervals.
    #[schemars(extend("default" = span(Windows::default().snapshot_interval)))]
    pub(super) snapshot_interval: Option<Written<Duration>>,
    /// Take a snapshot early once the merged objects since the last (without level 1, all objects) exceed both this and
    /// the database's size.
    #[schemars(extend("default" = show(Windows::default().snapshot_min_bytes)))]
    pub(super) snapshot_size: Option<Written<Size>>,
    /// How long history is kept.
    #[schemars(extend("default" = span(Retention::default().age)))]
    pub(super) retention: Option<Written<Duration>>,
    /// How many recent snapshots are always kept, with later history; at least 1.
    #[schemars(extend("default" = Retention::default().snapshots))]
    pub(super) retention_snapshots: Option<Written<NonZeroU64>>,
    /// How long each transaction is kept. Default: `24h`; never more than `retention-level-1`.
    pub(super) retention_transactions: Option<Written<Duration>>,
    /// How long level 1 is kept. Default: `168h`; never more than `retention`.
    pub(super) retention_level_1: Option<Written<Duration>>,
    /// How long expired objects stay for running restores; at least 1 min.
    #[schemars(extend("default" = span(Retention::default().grace)))]
    pub(super) retention_grace: Option<Written<Duration>>,
    /// `expired` deletes expired objects; `never` deletes nothing.
    #[schemars(extend("default" = "expired"))]
    pub(super) delete: Option<Written<Deletion>>,
    /// Time between verifications; 1 s to a year, `0s` for never.
    #[schemars(extend("default" = VerificationOptions::default().interval.map(span)))]
    verify_interval: Option<Written<Duration>>,
    /// Bytes a second that verification may read, with a unit; at least 64 KiB.
    #[schemars(extend("default" = show(VerificationOptions::default().bandwidth)))]
    verify_bandwidth: Option<Written<Size>>,
    /// `quick` or `full`: SQLite also checks the newest state, in a temporary copy on the leader's disk.
    #[schemars(extend("default" = "none"))]
    verify_integrity_check: Option<Written<IntegrityCheck>>,
    /// Up to 8 public keys; any one private key decrypts the backups. Default: none.
    #[serde(default, deserialize_with = "present")]
    encrypt: Option<RawEncryption>,
}

impl RawGeneral {
    /// The destination at `url`, without other keys.
    pub(super) fn at(url: Written<Url>) -> Self {
        Self { url, ..Self::default() }
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
struct RawEncryption {
    /// The public keys, as `age-keygen` prints them.
    #[schemars(with = "Vec<Written<String>>", length(min = 1))]
    recipients: Spanned<Vec<Raw>>,
}
