//! The `disk:` section of `node.yml`: how much space the node's data may use.

use std::ops::RangeInclusive;

use schemars::JsonSchema;
use seawall_server::config::DiskConfig;
use serde::Deserialize;

use super::document::{ConfigError, Document, Raw, line};
use super::size::{self, show};
use super::written::{Percent, Size, Written};

/// Below this, the log file has no room even for what consensus keeps.
const MIN_BUDGET: u64 = 64 << 20;
/// A batch of the log file and what is in flight.
const MIN_RESERVE: u64 = 4 << 20;
/// Every burst exceeds a smaller share; a larger one leaves no room for images.
const SHARES: RangeInclusive<u8> = 5..=90;

/// The section as written in the file.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct RawDisk {
    /// Space for the data directory, with a unit (`MiB`, `GiB`, `GB` …); at least 64 MiB. Default: the whole file
    /// system.
    budget: Option<Written<Size>>,
    /// Free space below which commits are refused; 4 MiB to half the budget. Default: 5 % of the budget, but 256 MiB to
    /// 4 GiB, and at most a quarter.
    reserve: Option<Written<Size>>,
    /// Share of the budget that lagging destinations may hold before they are detached; 5 % to 90 %.
    #[schemars(extend("default" = format!("{}%", DiskConfig::default().destination_share)))]
    destination_share: Option<Written<Percent>>,
}

/// Parses the section.
pub(super) fn parse_disk(document: &Document<'_>, raw: &RawDisk) -> Result<DiskConfig, ConfigError> {
    let budget = bytes(document, "disk.budget", raw.budget.as_deref(), MIN_BUDGET)?;
    let reserve = bytes(document, "disk.reserve", raw.reserve.as_deref(), MIN_RESERVE)?;
    if let (Some(budget), Some(reserve), Some(raw)) = (budget, reserve, &raw.reserve)
        && reserve > budget / 2
    {
        let problem = format!(
            "disk.reserve: {} is more than half of disk.budget ({}): lower it, or raise disk.budget",
            show(reserve),
            show(budget)
        );
        return Err(document.at(line(raw), problem));
    }
    let destination_share = match &raw.destination_share {
        None => DiskConfig::default().destination_share,
        Some(raw) => share(document, raw)?,
    };
    Ok(DiskConfig { budget, reserve, destination_share })
}

fn share(document: &Document<'_>, raw: &Raw) -> Result<u8, ConfigError> {
    let text = document.text(raw)?;
    let percent = text.strip_suffix('%').and_then(|number| number.trim().parse().ok());
    percent.filter(|percent| SHARES.contains(percent)).ok_or_else(|| {
        let (least, most) = (SHARES.start(), SHARES.end());
        let problem =
            format!("disk.destination-share: `{text}` is not a percentage from {least}% to {most}%, such as 25%");
        document.at(line(raw), problem)
    })
}

pub(super) fn bytes(
    document: &Document<'_>,
    key: &str,
    raw: Option<&Raw>,
    least: u64,
) -> Result<Option<u64>, ConfigError> {
    let Some(raw) = raw else { return Ok(None) };
    let text = document.text(raw)?;
    let bytes = size::parse(&text).ok_or_else(|| {
        document
            .at(line(raw), format!("{key}: `{text}` is not a size: use a number with a unit, such as 512MiB or 100GB"))
    })?;
    if bytes < least {
        return Err(document.at(line(raw), format!("{key}: `{text}` is too small: use at least {}", show(least))));
    }
    Ok(Some(bytes))
}
