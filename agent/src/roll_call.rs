//! An agent's answer to a roll call: the evidence that its commits are acknowledged, and every exception. Pure.

use std::cmp::Reverse;
use std::time::Duration;

use prost::Message;
use seawall_proto::MAX_REPORT_BYTES;
use seawall_proto::v1::unshipped_file::Kind;
use seawall_proto::v1::{AttendRequest, UnshippedFile};

/// A database in use is confirmed every five seconds, and a resting one every ten. After this long, it is late.
pub(crate) const LATE_AFTER: Duration = Duration::from_secs(15);

/// What an agent knows about all its files at one moment.
#[derive(Debug, Default)]
pub(crate) struct Inventory {
    /// All that was committed this long ago is acknowledged, for each database that is not among the `exceptions`.
    pub(crate) confirmed_ago: Duration,
    /// One of the databases was confirmed by another cluster than the one that asks.
    pub(crate) is_shipped_elsewhere: bool,
    /// The files that are not shipped, or late.
    pub(crate) exceptions: Vec<UnshippedFile>,
}

impl Inventory {
    /// The report. If not all exceptions fit, it claims less for the other databases, so that it stays true.
    pub(crate) fn into_report(self) -> AttendRequest {
        let Self { confirmed_ago, is_shipped_elsewhere, mut exceptions } = self;
        exceptions.sort_by_key(|file| match file.kind() {
            Kind::Late => (Kind::Late, false, Reverse(file.waited_ms)),
            kind => (kind, file.name.is_empty(), Reverse(0)),
        });
        let mut report = AttendRequest::default();
        let (mut confirmed_ms_ago, mut bytes) = ((!is_shipped_elsewhere).then(|| in_ms(confirmed_ago)), 0);
        for file in exceptions {
            bytes += file.encoded_len();
            if bytes <= MAX_REPORT_BYTES {
                report.unshipped.push(file);
            } else if file.kind() == Kind::Late {
                confirmed_ms_ago = confirmed_ms_ago.map(|ago| ago.max(file.waited_ms));
            } else {
                report.more_unshipped += 1;
                confirmed_ms_ago = confirmed_ms_ago.filter(|_| file.name.is_empty());
            }
        }
        AttendRequest { confirmed_ms_ago, ..report }
    }
}

/// In milliseconds, rounded up.
pub(crate) fn in_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// So many files that they do not fit into a report. The later ones have waited longer.
    fn many(kind: Kind, is_named: bool) -> impl Iterator<Item = UnshippedFile> {
        (0..100).map(move |number| UnshippedFile {
            file: format!("web1:/srv/{number}.db"),
            name: if is_named { format!("tenants/{number}") } else { String::new() },
            problem: "x".repeat(950),
            kind: kind.into(),
            waited_ms: 20_000 + number,
        })
    }

    fn report(exceptions: impl Iterator<Item = UnshippedFile>) -> AttendRequest {
        let confirmed_ago = Duration::from_secs(3);
        Inventory { confirmed_ago, is_shipped_elsewhere: false, exceptions: exceptions.collect() }.into_report()
    }

    #[test]
    fn a_late_database_does_not_make_the_others_late() {
        let report = report(many(Kind::Late, true).take(2));
        assert_eq!((report.confirmed_ms_ago, report.unshipped.len()), (Some(3000), 2));
    }

    #[test]
    fn the_confirmation_is_true_for_late_databases_that_do_not_fit() {
        let report = report(many(Kind::Late, true));
        let left_out = 100 - report.unshipped.len() as u64;
        assert_eq!((report.confirmed_ms_ago, report.more_unshipped), (Some(20_000 + left_out - 1), 0));
    }

    #[test]
    fn nothing_is_confirmed_if_an_unprotected_database_does_not_fit() {
        let named = report(many(Kind::Unprotected, true));
        assert_eq!((named.confirmed_ms_ago, named.unshipped.len() as u64 + named.more_unshipped), (None, 100));
        let unnamed = report(many(Kind::Unprotected, false).chain(many(Kind::Unprotected, true).take(1)));
        assert_eq!((unnamed.confirmed_ms_ago, unnamed.unshipped[0].name.as_str()), (Some(3000), "tenants/0"));
    }

    #[test]
    fn a_confirmation_says_nothing_to_another_cluster() {
        let elsewhere = Inventory { is_shipped_elsewhere: true, ..Inventory::default() };
        assert_eq!(elsewhere.into_report().confirmed_ms_ago, None);
    }
}
