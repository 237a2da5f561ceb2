//! Numbers and times, for people.

use jiff::Timestamp;
use seawall_host::time::UnixMillis;
pub(super) use seawall_server::health::{count, lasting};

/// That something is behind, and for how many seconds; 0 if that is not known.
pub(super) fn behind(seconds: f64) -> String {
    if seconds > 0.0 { format!("{} behind", lasting(seconds)) } else { "behind".to_owned() }
}

/// How long ago `then` was, in whole seconds. Clocks may differ a little, so it may be in the future.
pub(super) fn ago(then: UnixMillis, now: UnixMillis) -> String {
    let seconds = now.0.saturating_sub(then.0).max(0) / 1000;
    format!("{} ago", lasting(seconds as f64))
}

/// A time of day, as `format` has it (see [`jiff::fmt::strtime`]).
pub(super) fn clock(time: UnixMillis, format: &str) -> String {
    Timestamp::from_millisecond(time.0).map(|time| time.strftime(format).to_string()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_as_exact_as_people_need() {
        for (seconds, shown) in [
            (0.0, "0 s"),
            (1.23, "1.2 s"),
            (5.0, "5 s"),
            (59.7, "60 s"),
            (119.0, "119 s"),
            (179.0, "2 min"),
            (7199.0, "119 min"),
            (7200.0, "2 h"),
            (172_799.0, "47 h"),
            (172_800.0, "2 days"),
        ] {
            assert_eq!(lasting(seconds), shown);
        }
        assert_eq!((behind(0.0), behind(4.25)), ("behind".to_owned(), "4.2 s behind".to_owned()));
        assert_eq!(ago(UnixMillis(1_000), UnixMillis(4_900)), "3 s ago");
        assert_eq!(ago(UnixMillis(9_000), UnixMillis(4_900)), "0 s ago");
        assert_eq!(clock(UnixMillis(1_700_000_000_123), "%H:%M:%S UTC"), "22:13:20 UTC");
        assert_eq!((count(1, "node"), count(1204, "database")), ("1 node".to_owned(), "1,204 databases".to_owned()));
    }
}
