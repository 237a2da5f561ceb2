//! The `limits` section of `node.yml`: what clients may use of a node.

use std::num::NonZeroU64;
use std::ops::RangeInclusive;
use std::time::Duration;

use schemars::JsonSchema;
use seawall_host::net::Limits;
use serde::Deserialize;

use super::document::{ConfigError, Document, line};
use super::schema::span;
use super::size;
use super::written::{Size, Written};

/// A second is enough for a handshake over a slow link.
const TIMES: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(24);
const COUNTS: RangeInclusive<usize> = 1..=1_000_000;
const HEADER_BYTES: RangeInclusive<u64> = 4 << 10..=1 << 20;
const STREAMS: RangeInclusive<usize> = 16..=100_000;

/// The section as written in the file.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct RawLimits {
    /// Connections at each of `node.listen` and `node.http`.
    #[schemars(extend("default" = Limits::default().connections))]
    connections: Option<Written<NonZeroU64>>,
    /// Connections not yet authenticated.
    #[schemars(extend("default" = Limits::default().connections_waiting))]
    connections_waiting: Option<Written<NonZeroU64>>,
    /// Time to authenticate; 1 s to 24 h.
    #[schemars(extend("default" = span(Limits::default().handshake_timeout)))]
    handshake_timeout: Option<Written<Duration>>,
    /// Time until an idle connection is closed; 1 s to 24 h.
    #[schemars(extend("default" = span(Limits::default().idle_timeout)))]
    idle_timeout: Option<Written<Duration>>,
    /// Size of a request's headers; 4 KiB to 1 MiB.
    #[schemars(extend("default" = size::show(Limits::default().header_bytes.into())))]
    header_size: Option<Written<Size>>,
    /// Concurrent calls on a connection; at least 16.
    #[schemars(extend("default" = Limits::default().streams))]
    streams_per_connection: Option<Written<NonZeroU64>>,
    /// Failed authentications from one address, after which most of its connections are closed until the minute ends.
    #[schemars(extend("default" = Limits::default().failures_per_minute))]
    failures_per_minute: Option<Written<NonZeroU64>>,
}

impl RawLimits {
    pub(super) fn parse(&self, document: &Document<'_>) -> Result<Limits, ConfigError> {
        let default = Limits::default();
        let count = |key: &str, raw: &Option<Written<NonZeroU64>>, range: RangeInclusive<usize>, default: usize| {
            let Some(raw) = raw else { return Ok(default) };
            let number: usize = document.value(&format!("limits.{key}"), raw)?;
            if range.contains(&number) {
                return Ok(number);
            }
            let problem = format!("limits.{key}: {number} is out of range: use {} to {}", range.start(), range.end());
            Err(document.at(line(raw), problem))
        };
        let time = |key: &str, raw: &Option<Written<Duration>>, default: Duration| {
            let Some(raw) = raw else { return Ok(default) };
            let time = document.duration(&format!("limits.{key}"), raw)?;
            if TIMES.contains(&time) {
                return Ok(time);
            }
            Err(document.at(line(raw), format!("limits.{key}: `{}` is out of range: use 1s to 24h", raw.value)))
        };
        let header_bytes = match &self.header_size {
            None => default.header_bytes,
            Some(raw) => {
                let text = document.text(raw)?;
                let bytes = size::parse(&text).filter(|bytes| HEADER_BYTES.contains(bytes));
                let bytes = bytes.and_then(|bytes| u32::try_from(bytes).ok());
                let problem = || format!("limits.header-size: `{text}` is not a size from 4KiB to 1MiB, such as 16KiB");
                bytes.ok_or_else(|| document.at(line(raw), problem()))?
            }
        };
        let small = |number: usize| u32::try_from(number).unwrap_or(u32::MAX);
        let limits = Limits {
            connections: count("connections", &self.connections, COUNTS, default.connections)?,
            connections_waiting: count(
                "connections-waiting",
                &self.connections_waiting,
                COUNTS,
                default.connections_waiting,
            )?,
            handshake_timeout: time("handshake-timeout", &self.handshake_timeout, default.handshake_timeout)?,
            idle_timeout: time("idle-timeout", &self.idle_timeout, default.idle_timeout)?,
            unread_timeout: default.unread_timeout,
            header_bytes,
            streams: small(count(
                "streams-per-connection",
                &self.streams_per_connection,
                STREAMS,
                default.streams as usize,
            )?),
            failures_per_minute: small(count(
                "failures-per-minute",
                &self.failures_per_minute,
                COUNTS,
                default.failures_per_minute as usize,
            )?),
        };
        if let Some(raw) = &self.connections_waiting
            && limits.connections_waiting > limits.connections
        {
            let problem =
                format!("limits.connections-waiting: must be at most limits.connections, {}", limits.connections);
            return Err(document.at(line(raw), problem));
        }
        Ok(limits)
    }
}
