//! What an agent says if the cluster follows another copy of a database.

use seawall_proto::database_name::DatabaseName;
use seawall_proto::v1::Head;
use seawall_proto::v1::claim_response::OtherCopy;

/// Why the copy is not shipped, and what to do.
pub(super) fn describe(database: &DatabaseName, other: &OtherCopy) -> String {
    let Some(newest) = &other.head else {
        let label = if other.agent_label.is_empty() { String::new() } else { format!(", {}", other.agent_label) };
        return format!(
            "this cluster has no state of `{database}`, and the last time it was shipped, it was from another \
             file{label}. This one is not shipped. Either start the agent of the other one, or replace this file from \
             a destination (`seawall restore --force`), or make it the newest state: start this agent once with \
             `--new-lineage {database}`"
        );
    };
    let is = match &other.found {
        Some(Head { txid, commit_time_ms, .. }) => {
            let seconds = newest.commit_time_ms.saturating_sub(*commit_time_ms).max(0) / 1000;
            let count = newest.txid.saturating_sub(*txid);
            let plural = if count == 1 { "" } else { "s" };
            format!("is at txid {txid}, {count} transaction{plural} and {seconds} s behind")
        }
        None => "matches no known state, so it is older, or has commits that were never shipped".to_owned(),
    };
    format!(
        "the newest state of `{database}` is txid {} of {}, but this file {is}. It is not shipped. Either replace the \
         file with the newest state (`seawall restore --force`), which discards its own changes, or make it the newest \
         state: start this agent once with `--new-lineage {database}`. Earlier states can be restored either way",
        newest.txid, other.agent_label
    )
}
