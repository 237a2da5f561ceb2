//! The `quotas` of `node.yml`: limits for databases.

use std::num::NonZeroU64;

use schemars::JsonSchema;
use seawall_server::security::{Pattern, TokenConfig};
use seawall_server::service::quota::Quota;
use serde::Deserialize;
use serde_saphyr::Spanned;

use super::disk::bytes;
use super::document::{ConfigError, Document, line};
use super::written::{Size, Written};

/// One page, and the schema's.
const MIN_SIZE: u64 = 64 << 10;
/// At this rate, the largest part of a transaction takes a few seconds.
const MIN_RATE: u64 = 128 << 10;

/// Each entry needs either `token` or `databases`.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct RawQuota {
    /// The name of a token, whose databases share these limits. Default: none.
    token: Option<Written<String>>,
    /// Names or patterns; the limits apply to each database. Default: none.
    #[schemars(with = "Option<Vec<Written<String>>>")]
    databases: Option<Spanned<Vec<Spanned<String>>>>,
    /// Number of databases; only with `token`. Default: unlimited.
    count: Option<Written<NonZeroU64>>,
    /// Maximum size, with a unit; at least 64 KiB. Only growth is refused. Default: unlimited.
    size: Option<Written<Size>>,
    /// Compressed bytes a second, with a unit; at least 128 KiB. Ten-second bursts may exceed it. Default: unlimited.
    rate: Option<Written<Size>>,
}

/// Parses the list.
pub(super) fn parse_quotas(
    document: &Document<'_>,
    raw: &[RawQuota],
    tokens: &[TokenConfig],
) -> Result<Vec<Quota>, ConfigError> {
    raw.iter().map(|raw| parse_quota(document, raw, tokens)).collect()
}

fn parse_quota(document: &Document<'_>, raw: &RawQuota, tokens: &[TokenConfig]) -> Result<Quota, ConfigError> {
    let (name, databases, at) = match (&raw.token, &raw.databases) {
        (Some(raw), None) => {
            let name = document.text(raw)?;
            let token = tokens.iter().find(|token| token.name == *name);
            let token = token.ok_or_else(|| {
                document.at(line(raw), format!("quotas.token: there is no token `{name}`: use a name from `tokens`"))
            })?;
            (format!("the token `{name}`"), token.databases.clone(), line(raw))
        }
        (None, Some(raw)) => {
            let patterns: Result<Vec<Pattern>, _> =
                raw.value.iter().map(|raw| document.value("quotas.databases", raw)).collect();
            let patterns = patterns?;
            let names: Vec<String> = patterns.iter().map(ToString::to_string).collect();
            (names.join(", "), patterns, line(raw))
        }
        (Some(raw), Some(_)) => {
            return Err(
                document.at(line(raw), "quotas: `token` and `databases` cannot be combined: remove one of them")
            );
        }
        (None, None) => return Err(document.at(1, "quotas: an entry needs `token` or `databases`")),
    };
    if databases.is_empty() {
        return Err(document.at(at, "quotas.databases: list at least one, or use [ \"**\" ] for all"));
    }
    let together = raw.token.is_some();
    let count = raw.count.as_ref().map(|raw| document.value::<NonZeroU64>("quotas.count", raw)).transpose()?;
    if let Some(raw) = raw.count.as_ref().filter(|_| !together) {
        return Err(document.at(line(raw), "quotas.count: works only with `token`, not with `databases`"));
    }
    let size = bytes(document, "quotas.size", raw.size.as_deref(), MIN_SIZE)?;
    let rate = bytes(document, "quotas.rate", raw.rate.as_deref(), MIN_RATE)?;
    if count.is_none() && size.is_none() && rate.is_none() {
        return Err(document.at(at, format!("quotas: {name} has no limits: set `count`, `size` or `rate`")));
    }
    Ok(Quota { name, databases, together, count: count.map(NonZeroU64::get), size, rate })
}
