//! What an agent says if the cluster follows another copy of a database.

use jiff::Timestamp;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1::Head;
use seawall_proto::v1::claim_response::OtherCopy;

/// Why the copy is not shipped, and what to do. The arguments are those of [`compare_copies`].
pub(super) fn describe(database: &DatabaseName, other: &OtherCopy, last_known: Option<Head>) -> String {
    let comparison = compare_copies(database, other, last_known);
    let choose = format!("make it the newest state: start this agent once with `--new-lineage {database}`");
    if other.head.is_none() {
        return format!(
            "this cluster has no state of `{database}`, and {comparison}. It is not shipped. Either start the agent of \
             the other file, or replace this one from a destination (`seawall restore --force`), or {choose}"
        );
    }
    format!(
        "{comparison}. It is not shipped. Either replace the file with the newest state (`seawall restore --force`), \
         which discards its own changes, or {choose}. Earlier states can be restored either way"
    )
}

/// Says what the newest state of a database is and whose, and how far a file is behind, in a sentence without a full
/// stop. `last_known` is the last state that the file is known to have had. What is not known is left out.
pub fn compare_copies(database: &DatabaseName, other: &OtherCopy, last_known: Option<Head>) -> String {
    let whose = if other.agent_label.is_empty() { "another file" } else { &other.agent_label };
    let newest = match &other.head {
        Some(newest) => format!("the newest state of `{database}` is {}, shipped from {whose}", state(newest)),
        None => format!("`{database}` was last shipped from {whose}"),
    };
    let behind = |file: &Head| Some(format!("{}, {}", state(file), distance(file, other.head.as_ref()?)?));
    let file = match (&other.found, &last_known) {
        (Some(found), _) => match behind(found) {
            Some(behind) => format!("but this file is at {behind}"),
            None => format!("which has taken over from this file at {}", state(found)),
        },
        (None, Some(last)) => match behind(last) {
            Some(behind) => {
                format!("but this file is only known to have reached {behind}, and may have commits that no backup has")
            }
            None => format!("and nothing shows that this file, last seen at {}, has gone on from there", state(last)),
        },
        (None, None) => {
            "but this file is at no known state: it is older, or has commits that were never shipped".to_owned()
        }
    };
    format!("{newest}, {file}")
}

/// The txid of `head`, with its time if that is known.
fn state(head: &Head) -> String {
    match Timestamp::from_millisecond(head.commit_time_ms) {
        Ok(time) if head.commit_time_ms != 0 => format!("txid {} ({time:.3})", head.txid),
        _ => format!("txid {}", head.txid),
    }
}

/// How far `file` is behind `newest`; `None` if it does not seem to be.
fn distance(file: &Head, newest: &Head) -> Option<String> {
    let has_times = file.commit_time_ms != 0 && newest.commit_time_ms >= file.commit_time_ms;
    let seconds = has_times.then(|| newest.commit_time_ms.saturating_sub(file.commit_time_ms) / 1000);
    if file.lineage != newest.lineage {
        // Their txids have nothing to do with each other.
        return Some(
            seconds.map_or_else(|| "in another lineage".to_owned(), |it| format!("{it} s behind, in another lineage")),
        );
    }
    let count = newest.txid.checked_sub(file.txid).filter(|count| *count > 0)?;
    let plural = if count == 1 { "" } else { "s" };
    let time = seconds.map(|seconds| format!(" and {seconds} s")).unwrap_or_default();
    Some(format!("{count} transaction{plural}{time} behind"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(lineage: u64, txid: u64, seconds: i64) -> Head {
        Head { lineage, txid, commit_time_ms: seconds * 1000, ..Head::default() }
    }

    /// What is said about the file if the newest state is txid 9 of lineage 5, after 70 seconds.
    fn file(found: Option<Head>, last_known: Option<Head>) -> String {
        let other = OtherCopy { agent_label: "web2:/app.db".to_owned(), head: Some(head(5, 9, 70)), found };
        let text = compare_copies(&"app".parse().unwrap(), &other, last_known);
        let newest = "the newest state of `app` is txid 9 (1970-01-01T00:01:10.000Z), shipped from web2:/app.db, ";
        text.strip_prefix(newest).unwrap_or_else(|| panic!("{text}")).to_owned()
    }

    #[test]
    fn says_as_much_about_the_file_as_is_known() {
        assert_eq!(
            file(Some(head(5, 8, 10)), Some(head(5, 2, 1))),
            "but this file is at txid 8 (1970-01-01T00:00:10.000Z), 1 transaction and 60 s behind"
        );
        assert_eq!(
            file(None, Some(head(5, 2, 0))),
            "but this file is only known to have reached txid 2, 7 transactions behind, and may have commits that no \
             backup has"
        );
        assert!(file(Some(head(5, 9, 70)), None).starts_with("which has taken over"));
        assert!(file(None, None).contains("at no known state"));
    }

    #[test]
    fn counts_no_transactions_that_cannot_be_compared() {
        assert!(file(None, Some(head(4, 2, 10))).contains("Z), 60 s behind, in another lineage,"));
        assert!(!file(None, Some(head(5, 12, 80))).contains("behind"), "its last commits were sent in vain");
    }
}
