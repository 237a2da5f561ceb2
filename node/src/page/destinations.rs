//! The destinations, with how far behind they have been lately.

use std::collections::BTreeMap;

use indicatif::BinaryBytes;
use seawall_host::time::UnixMillis;
use seawall_proto::v1::{ConfiguredDestination, DestinationStatus, GetStatusResponse};
use seawall_server::health::Health;

use super::html::Html;
use super::units::{ago, behind, clock, count, lasting};

/// The width of a drawing, in minutes.
const WIDTH: usize = 240;
/// Its height, without the line below it.
const HEIGHT: f32 = 30.0;
/// A lag of as many seconds always looks small: most destinations are behind by the interval of their uploads.
const SMALL: f32 = 60.0;
const MINUTE_MS: i64 = 60_000;

/// How one destination is doing, over all databases.
#[derive(Default)]
struct Destination<'a> {
    configured: Option<&'a ConfiguredDestination>,
    /// Whether it lacks commits, and for how long the oldest of them has been waiting.
    is_behind: bool,
    lag_seconds: f64,
    failing: u64,
    backlog_bytes: u64,
    /// Minute by minute, the last one being the current.
    lags: &'a [f32],
}

impl Destination<'_> {
    fn add(&mut self, one: &DestinationStatus, is_failing: bool) {
        self.is_behind |= one.lag_txids > 0;
        self.lag_seconds = self.lag_seconds.max(one.lag_seconds);
        self.failing += u64::from(is_failing);
        // The databases share one log.
        self.backlog_bytes = self.backlog_bytes.max(one.backlog_bytes);
    }

    fn now<'h>(&self, html: &'h mut Html) -> &'h mut Html {
        if self.failing > 0 {
            html.bad(format!("failing for {}", count(self.failing, "database"))).raw(", ");
        }
        html.text(if self.is_behind { behind(self.lag_seconds) } else { "up to date".to_owned() })
    }

    /// Its URL, and whether it is encrypted.
    fn place<'h>(&self, html: &'h mut Html) -> &'h mut Html {
        let Some(configured) = self.configured else { return html };
        let encryption = if configured.is_encrypted { "encrypted" } else { "not encrypted" };
        html.text(&configured.url).text(" ").quiet(encryption)
    }

    /// The longest lag, and when that was.
    fn worst(&self, now: UnixMillis) -> String {
        let worst = self.lags.iter().enumerate().max_by(|(_, a), (_, b)| a.total_cmp(b));
        let Some((minute, seconds)) = worst else { return String::new() };
        if *seconds < 1.0 {
            return "under 1 s".to_owned();
        }
        let minutes = (self.lags.len() - 1 - minute) as i64;
        let when = if minutes == 0 { "now".to_owned() } else { ago(UnixMillis(now.0 - minutes * MINUTE_MS), now) };
        format!("{}, {when}", lasting(f64::from(seconds.round())))
    }
}

/// Draws a line over the last hours. It adds nothing to what the other cells say in words.
fn draw<'h>(html: &'h mut Html, lags: &[f32]) -> &'h mut Html {
    let lags = &lags[lags.len().saturating_sub(WIDTH)..];
    let top = lags.iter().copied().fold(SMALL, f32::max);
    let first = WIDTH - lags.len();
    html.raw("<svg viewBox=\"0 0 240 32\" aria-hidden=\"true\"><path class=\"base\" d=\"M0 31.5H240\"/>");
    html.raw("<polyline points=\"");
    for (minute, lag) in lags.iter().enumerate() {
        html.text(format_args!("{},{:.1} ", first + minute, HEIGHT + 1.0 - HEIGHT * lag / top));
    }
    html.raw("\"/></svg>")
}

/// Shows the destinations.
pub(super) fn destinations(html: &mut Html, status: &GetStatusResponse, health: &Health, now: UnixMillis) {
    let mut destinations: BTreeMap<&str, Destination<'_>> = BTreeMap::new();
    for lag in &status.lags {
        destinations.entry(&lag.destination).or_default().lags = &lag.seconds;
    }
    for configured in &status.destinations {
        destinations.entry(&configured.name).or_default().configured = Some(configured);
    }
    for database in &status.databases {
        for one in &database.destinations {
            destinations.entry(&one.name).or_default().add(one, health.is_behind(&database.name, &one.name));
        }
    }
    html.raw("<section><h2 id=\"destinations\">Destinations</h2>");
    if destinations.is_empty() {
        html.raw("<p class=\"quiet\">None: commits are only on the nodes.</p></section>");
        return;
    }
    let known = destinations.values().map(|destination| destination.lags.len()).max().unwrap_or_default();
    let since = clock(UnixMillis(now.0 - known as i64 * MINUTE_MS), "%H:%M UTC");
    let lag = if known == 0 { "Lag".to_owned() } else { format!("Lag since {since}") };
    let columns = [
        ("Destination", ""),
        ("URL", "wide free"),
        ("Now", "wide free"),
        (&*lag, "wide"),
        ("At worst", ""),
        ("Log kept for it", ""),
    ];
    html.table("destinations", &columns, &destinations, |row, (name, destination)| {
        row.name(|html| html.text(name));
        row.cell(|html| destination.place(html));
        row.cell(|html| destination.now(html));
        row.cell(|html| draw(html, destination.lags));
        row.cell(|html| html.text(destination.worst(now)));
        row.cell(|html| html.text(BinaryBytes(destination.backlog_bytes)));
    });
    html.raw("</section>");
}
