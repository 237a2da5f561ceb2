//! What an agent says if the cluster follows another copy of a database.

use jiff::Timestamp;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::Lineage;
use seawall_proto::v1::Head;
use seawall_proto::v1::claim_response::OtherCopy;

/// Why the copy is not shipped, and what to do. The arguments are those of [`compare_copies`].
pub(super) fn describe(database: &DatabaseName, other: &OtherCopy, last_known: Option<&Head>) -> String {
    let comparison = compare_copies(database, other, "this file", last_known);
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

/// Says what the newest state of a database is and whose, and how far `this` copy is behind, in a sentence without a full
/// stop. `last_known` is the last state that the copy is known to have had. What is not known is left out.
pub fn compare_copies(database: &DatabaseName, other: &OtherCopy, this: &str, last_known: Option<&Head>) -> String {
    // An encrypted destination shows which state it is, and the note may know when that was committed.
    let is_noted = |found: &Head| last_known.is_some_and(|it| (it.lineage, it.txid) == (found.lineage, found.txid));
    let found = other.found.as_ref().filter(|found| found.commit_time_ms != 0 || !is_noted(found));
    let (newest, own) = (other.head.as_ref(), found.or(last_known));
    let with_lineage = newest.zip(own).is_some_and(|(newest, own)| newest.lineage != own.lineage);
    let whose = if other.agent_label.is_empty() { "another file" } else { &other.agent_label };
    let theirs = match newest {
        Some(newest) if other.is_encrypted => format!(
            "the newest state of `{database}` is {}, shipped from {whose} (the backup is encrypted: with its key, \
             `seawall history` shows when{})",
            state(newest, with_lineage),
            if other.agent_label.is_empty() { " and where" } else { "" }
        ),
        Some(newest) => {
            format!("the newest state of `{database}` is {}, shipped from {whose}", state(newest, with_lineage))
        }
        None => format!("`{database}` was last shipped from {whose}"),
    };
    let Some(own) = own else {
        return format!(
            "{theirs}, but {this} is at no known state: it is older, or has commits that were never shipped"
        );
    };
    let at = state(own, with_lineage);
    let ours = match (other.found.is_some(), newest.and_then(|newest| distance(own, newest))) {
        (true, Some(distance)) => format!("but {this} is at {at}, {distance} behind"),
        (true, None) => format!("which has taken over from {this} at {at}"),
        (false, Some(distance)) => {
            format!(
                "but {this} is only known to have reached {at}, {distance} behind, and may have commits that no backup has"
            )
        }
        (false, None) => format!("and nothing shows that {this}, last seen at {at}, has gone on from there"),
    };
    format!("{theirs}, {ours}")
}

/// The txid of `head`, with its time if that is known.
fn state(head: &Head, with_lineage: bool) -> String {
    let lineage = if with_lineage { format!(" of lineage {}", Lineage(head.lineage)) } else { String::new() };
    let time = Timestamp::from_millisecond(head.commit_time_ms).ok().filter(|_| head.commit_time_ms != 0);
    format!("txid {}{lineage}{}", head.txid, time.map(|time| format!(" ({time:.3})")).unwrap_or_default())
}

/// How far `own` is behind `newest`; `None` if it does not seem to be.
fn distance(own: &Head, newest: &Head) -> Option<String> {
    let lag_ms = newest.commit_time_ms.checked_sub(own.commit_time_ms).filter(|ms| *ms >= 0 && own.commit_time_ms != 0);
    let time = lag_ms.map(|ms| format!("{:.1} s", ms as f64 / 1000.0));
    if own.lineage != newest.lineage {
        // Their txids have nothing to do with each other.
        return time;
    }
    let count = newest.txid.checked_sub(own.txid).filter(|count| *count > 0)?;
    let plural = if count == 1 { "" } else { "s" };
    Some(format!("{count} transaction{plural}{}", time.map(|time| format!(" and {time}")).unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(lineage: u64, txid: u64, seconds: i64) -> Head {
        Head { lineage, txid, commit_time_ms: seconds * 1000, ..Head::default() }
    }

    /// What is said if the newest state is txid 9 of lineage 5, after 70 seconds.
    fn said(found: Option<Head>, last_known: Option<&Head>) -> String {
        let other = OtherCopy {
            agent_label: "web2:/app.db".to_owned(),
            head: Some(head(5, 9, 70)),
            found,
            is_encrypted: false,
        };
        compare_copies(&"app".parse().unwrap(), &other, "this file", last_known)
    }

    #[test]
    fn says_as_much_about_the_file_as_is_known() {
        assert_eq!(
            said(Some(head(5, 8, 10)), Some(&head(5, 2, 1))),
            "the newest state of `app` is txid 9 (1970-01-01T00:01:10.000Z), shipped from web2:/app.db, but this file \
             is at txid 8 (1970-01-01T00:00:10.000Z), 1 transaction and 60.0 s behind"
        );
        assert!(said(None, Some(&head(5, 2, 0))).contains("only known to have reached txid 2, 7 transactions behind"));
        assert!(said(Some(head(5, 9, 70)), None).contains("which has taken over from this file at txid 9"));
        let encrypted = said(Some(head(5, 8, 0)), Some(&head(5, 8, 10)));
        assert!(encrypted.contains("this file is at txid 8 (1970-01-01T00:00:10.000Z), 1 transaction"), "{encrypted}");
        assert!(said(None, None).contains("at no known state"));
    }

    #[test]
    fn counts_no_transactions_that_cannot_be_compared() {
        let text = said(None, Some(&head(4, 2, 10)));
        assert!(text.contains("txid 9 of lineage 5") && text.contains("txid 2 of lineage 4"), "{text}");
        assert!(text.contains("Z), 60.0 s behind"), "{text}");
        assert!(!said(None, Some(&head(5, 12, 80))).contains("behind"), "its last commits were sent in vain");
    }
}
