//! Says why a database is not written to a destination, and what to do.

use seawall_history::{Generation, Highest, Record, RecordKind, State, Takeover};
use seawall_host::time::UnixMillis;
use seawall_replica::state::DatabaseView;

use crate::backup::{Backup, Records};
use crate::restore::show_time;

const TWO_DATABASES: &str = "If these are two databases, give one of them another name or URL";

/// Another generation has the database, according to the `highest` record. This cluster has never held it there.
pub(super) fn in_use(records: Records<'_>, highest: &Highest) -> String {
    let (database, url) = (records.database, records.destination.url());
    match &highest.record {
        Some(record) => format!(
            "{} has written {database} at {url} since {}, and nothing is taken over from it without an operator. If it \
             is gone for good, or is to be replaced, start once with `--take-over`. {TWO_DATABASES}",
            holder(record),
            show_time(UnixMillis(record.time_ms))
        ),
        None => format!(
            "{} at {url} says who may write {database}, but it is damaged, or Seawall did not write it. Make sure that \
             no other machine writes there, then start once with `--take-over`",
            records.path(highest.number)
        ),
    }
}

/// The same, but this cluster has held it there. The other one has no commits that this one lacks.
pub(super) fn taken_over(records: Records<'_>, highest: &Highest) -> String {
    let Some(record) = &highest.record else { return in_use(records, highest) };
    let by_itself = match record.kind {
        RecordKind::Take => " If it stops without a change, the backup goes on from here by itself.",
        _ => "",
    };
    format!(
        "{} took over {} at {}, at {}, and has not changed it yet.{by_itself} If it was killed, restart this process \
         with `--take-over`. If it is here to stay, stop this process",
        holder(record),
        records.database,
        records.destination.url(),
        show_time(UnixMillis(record.time_ms))
    )
}

/// The highest `record` is of a cluster that was recovered from this one. No option lets this one write there again.
pub(super) fn given_up(records: Records<'_>, record: &Record) -> String {
    format!(
        "a recovery of this cluster has given up these nodes, and has written {} at {} since {}. Stop these nodes, and \
         empty their data directories before you add them to the recovered cluster",
        records.database,
        records.destination.url(),
        show_time(UnixMillis(record.time_ms))
    )
}

/// The `backup` has this `newest` state, which the cluster of the `own` generation lacks.
pub(super) fn diverged(
    records: Records<'_>,
    backup: &Backup,
    newest: &State,
    own: Generation,
    view: &DatabaseView,
) -> String {
    let (database, url, txid, theirs) =
        (records.database, records.destination.url(), newest.txid(), newest.generation());
    let last = backup.last_segment().map(|segment| segment.name.to_string()).unwrap_or_default();
    let other = backup.record().filter(|record| record.generation.id != own.id && record.kind != RecordKind::End);
    let ours = view.state().generation();
    let is_recovered = view.generation.cluster != own.cluster[..];
    match other {
        _ if is_recovered => format!(
            "{url} has txid {txid} of {database}, which the cluster lost in its recovery: uploads wait for the \
             database's agent. If the file is lost too, restore it first"
        ),
        None => format!(
            "{url} has txid {txid} of {database}, in {last}, but this cluster is at txid {} and has never had that \
             state. If that object is a stranger's, delete it. Otherwise, restore the database from there. To keep \
             this cluster's data instead, start the agent once with `--make-newest {theirs}`",
            view.head.txid
        ),
        Some(record) => format!(
            "{} took over {database} at {url}, at {}, and has txid {txid} of generation {theirs}. This machine is at \
             txid {} of generation {ours}, and a restore leaves out its later commits: `--generation {ours}` restores \
             those that were uploaded. To keep the other machine's data, stop this process. To keep this one's \
             instead, stop the other machine, and start once with `{}--make-newest {theirs}`. {TWO_DATABASES}",
            holder(record),
            show_time(UnixMillis(record.time_ms)),
            view.head.txid,
            if record.generation.takeover == Takeover::Manual { "--take-over " } else { "" },
        ),
    }
}

fn holder(record: &Record) -> &str {
    if record.holder.is_empty() { "another machine" } else { &record.holder }
}
