//! The `alerts` section of `node.yml` and `seawall.yml`: whom to tell what needs attention.

use std::borrow::Cow;
use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use seawall_destination::Secret;
use seawall_server::config::AlertsConfig;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_saphyr::Spanned;
use url::Url;

use super::document::{ConfigError, Document, Raw, line};
use super::schema::span;
use super::security::present;
use super::written::{Notation, WebUrl, Written};

/// More receivers belong behind one that passes the alerts on.
const MAX_URLS: usize = 8;
/// After a day, an alert comes too late.
const AFTER: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(24);
const REMINDER_INTERVALS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_hours(24 * 366);

/// The section as written in the file.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct RawAlerts {
    /// One or more URLs for docs/alerts.md: Slack, Discord, Mattermost, Teams, or your own. Default: none.
    #[serde(default, deserialize_with = "present")]
    webhook: Option<RawUrls>,
    /// One or more URLs to call every minute while all is well. Default: none.
    #[serde(default, deserialize_with = "present")]
    heartbeat: Option<RawUrls>,
    /// How long a problem must last to raise an alert; 1 s to 24 h.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("default" = span(AlertsConfig::default().after)))]
    after: Option<Written<Duration>>,
    /// Time between reminders; 1 s to a year, `0s` for never.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("default" = AlertsConfig::default().reminder_interval.map(span)))]
    reminder_interval: Option<Written<Duration>>,
}

impl RawAlerts {
    pub(super) fn parse(&self, document: &Document<'_>) -> Result<AlertsConfig, ConfigError> {
        let default = AlertsConfig::default();
        let after = match &self.after {
            None => default.after,
            Some(raw) => {
                let after = document.duration("alerts.after", raw)?;
                if !AFTER.contains(&after) {
                    let problem = format!("alerts.after: `{}` is out of range: use 1s to 24h", raw.value);
                    return Err(document.at(line(raw), problem));
                }
                after
            }
        };
        let reminder_interval = match &self.reminder_interval {
            None => default.reminder_interval,
            Some(raw) => {
                let interval = document.duration("alerts.reminder-interval", raw)?;
                if !interval.is_zero() && !REMINDER_INTERVALS.contains(&interval) {
                    let problem = format!(
                        "alerts.reminder-interval: `{}` is out of range: use 1s to a year, or 0s for never",
                        raw.value
                    );
                    return Err(document.at(line(raw), problem));
                }
                (!interval.is_zero()).then_some(interval)
            }
        };
        Ok(AlertsConfig {
            webhooks: parse_urls(document, "alerts.webhook", self.webhook.as_ref())?,
            heartbeats: parse_urls(document, "alerts.heartbeat", self.heartbeat.as_ref())?,
            after,
            reminder_interval,
        })
    }
}

/// The URL of a webhook or a heartbeat; `None` if `text` can't be one.
pub fn alert_url(text: &str) -> Option<Secret> {
    let is_usable = Url::parse(text).is_ok_and(|url| matches!(url.scheme(), "http" | "https"));
    is_usable.then(|| Secret::new(text))
}

fn parse_urls(document: &Document<'_>, key: &str, raw: Option<&RawUrls>) -> Result<Vec<Secret>, ConfigError> {
    let urls = raw.map(|RawUrls(urls)| urls.as_slice()).unwrap_or_default();
    if let Some(raw) = urls.get(MAX_URLS) {
        return Err(document.at(line(raw), format!("{key}: list at most {MAX_URLS} URLs")));
    }
    let parse = |raw: &Raw| {
        // Without the text: whoever knows such a URL can use it.
        let invalid =
            || document.at(line(raw), format!("{key}: this is not a URL that begins with https:// or http://"));
        alert_url(&document.text(raw)?).ok_or_else(invalid)
    };
    urls.iter().map(parse).collect()
}

/// One URL, or a list of them.
struct RawUrls(Vec<Raw>);

impl<'de> Deserialize<'de> for RawUrls {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Spanned { value, referenced, defined } = Spanned::<Entry>::deserialize(deserializer)?;
        Ok(Self(match value {
            Entry::One(url) => vec![Spanned::new(url, referenced, defined)],
            Entry::Many(urls) => urls,
        }))
    }
}

enum Entry {
    One(String),
    Many(Vec<Raw>),
}

impl<'de> Deserialize<'de> for Entry {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Reader;

        impl<'de> Visitor<'de> for Reader {
            type Value = Entry;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a URL, or a list of URLs")
            }

            fn visit_str<E: Error>(self, url: &str) -> Result<Entry, E> {
                Ok(Entry::One(url.to_owned()))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Entry, A::Error> {
                let mut urls = Vec::new();
                while let Some(url) = list.next_element()? {
                    urls.push(url);
                }
                Ok(Entry::Many(urls))
            }
        }

        deserializer.deserialize_any(Reader)
    }
}

impl JsonSchema for RawUrls {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "urls".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let mut schema = WebUrl::notation();
        schema.insert("type".to_owned(), vec!["string", "array"].into());
        schema.insert("items".to_owned(), WebUrl::notation().to_value());
        schema
    }
}
