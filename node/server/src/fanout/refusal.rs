//! Says why a database is not written to a destination, and what to do.

use seawall_history::{Generation, Highest, Record, RecordKind};
use seawall_host::time::UnixMillis;
use seawall_proto::position::Lineage;

use super::records::Records;
use crate::restore::show_time;

const TWO_DATABASES: &str = "If these are two databases, give one of them another name or URL";

/// Another generation has the database, according to the `highest` record. This cluster has never held it there.
pub(super) fn in_use(records: Records<'_>, highest: &Highest) -> String {
    let (database, url) = (records.database, records.destination.url());
    match &highest.record {
        Some(record) => format!(
            "{} has written {database} at {url} since {}, and nothing is taken over from it without an operator. If \
             it is gone for good, or is to be replaced, start once with `--take-over`. {TWO_DATABASES}",
            holder(record),
            show_time(UnixMillis(record.time_ms))
        ),
        None => format!(
            "{} at {url} says who may write {database}, but it is damaged, or Seawall did not write it. Make sure \
             that no other machine writes there, then start once with `--take-over`",
            records.path(highest.number)
        ),
    }
}

/// The same, but the `own` generation has held it there, with `lineage`.
pub(super) fn taken_over(records: Records<'_>, highest: &Highest, own: &Generation, lineage: Lineage) -> String {
    let Some(record) = &highest.record else { return in_use(records, highest) };
    let (database, url, holder) = (records.database, records.destination.url(), holder(record));
    let time = show_time(UnixMillis(record.time_ms));
    if record.generation.is_copy_of(own) {
        format!(
            "{holder} was started with a copy of this machine's data, and has uploaded {database} to {url} since \
             {time}. Nothing more is uploaded from here, because the two histories would mix. Stop this process. If \
             it is the one to keep, stop the other one instead, then restart this one"
        )
    } else if record.kind == RecordKind::Take {
        format!(
            "{holder} took over {database} at {url}, at {time}, and has not changed it yet. If it stops without a \
             change, the backup goes on from here by itself. If it was killed, restart this process with \
             `--take-over`. If it is here to stay, stop this process"
        )
    } else {
        format!("{holder} took over {database} at {url}, at {time}. {}", choice(records, lineage))
    }
}

/// The history has gone on without `lineage`.
pub(super) fn superseded(records: Records<'_>, lineage: Lineage) -> String {
    let (database, url) = (records.database, records.destination.url());
    format!(
        "another machine took over {database} at {url}, and has commits that this one lacks. {}",
        choice(records, lineage)
    )
}

fn choice(records: Records<'_>, lineage: Lineage) -> String {
    format!(
        "A restore of the newest state leaves out later commits from here: --lineage {lineage} restores those that \
         were uploaded. Stop this process. To keep its data instead, stop the other machine, delete Seawall's data \
         directory on each machine of this cluster, and start once with `--take-over --new-lineage {}`. \
         {TWO_DATABASES}",
        records.database
    )
}

fn holder(record: &Record) -> &str {
    if record.holder.is_empty() { "another machine" } else { &record.holder }
}
