//! Numbers, times and names in a sentence.

use indicatif::HumanCount;
use seawall_host::time::UnixMillis;

/// How many names are shown when there are more.
const NAMED: usize = 3;

/// A length of time, such as `1.2 s`, `42 s`, `3 min`, `5 h` or `9 days`.
pub fn lasting(seconds: f64) -> String {
    let (minute, hour, day) = (60.0, 3600.0, 86400.0);
    match () {
        () if seconds < 10.0 && seconds.fract() > 0.0 => format!("{seconds:.1} s"),
        () if seconds < 2.0 * minute => format!("{seconds:.0} s"),
        () if seconds < 2.0 * hour => format!("{:.0} min", (seconds / minute).floor()),
        () if seconds < 2.0 * day => format!("{:.0} h", (seconds / hour).floor()),
        () => format!("{:.0} days", (seconds / day).floor()),
    }
}

/// The same for milliseconds.
pub(super) fn lasting_ms(milliseconds: u64) -> String {
    lasting(milliseconds as f64 / 1000.0)
}

/// A number of things, such as `1 database` or `1,204 databases`.
pub fn count(number: u64, thing: &str) -> String {
    format!("{} {thing}{}", HumanCount(number), if number == 1 { "" } else { "s" })
}

/// Some names, and how many more there are in addition to `left_out`.
pub(super) fn list(names: &[&str], left_out: u64) -> String {
    let more = left_out.saturating_add(names.len().saturating_sub(NAMED) as u64);
    match names {
        [only] if more == 0 => format!("`{only}`"),
        _ if more == 0 => names.join(", "),
        _ => format!("{} and {more} more", names[..names.len().min(NAMED)].join(", ")),
    }
}

/// The time that was this many milliseconds before `now_ms`.
pub(super) fn before(now_ms: i64, milliseconds: u64) -> UnixMillis {
    UnixMillis(now_ms.saturating_sub_unsigned(milliseconds).max(0))
}
