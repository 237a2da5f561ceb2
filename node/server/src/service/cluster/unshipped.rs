//! Chooses the unshipped files that a status names, so that no agent can crowd out those of another.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use seawall_host::probe::mutant;
use seawall_proto::v1::unshipped_file::Kind;
use seawall_proto::v1::{GetStatusResponse, UnshippedFile};
use seawall_replica::consensus::Replica;

use crate::service::ingest::Report;

/// How many files a status names. Each takes at most 2 KB.
const MAX_NAMED: usize = 200;

/// Some of the files that the agents cannot ship, by these `reports`, and how many more there are.
pub(super) fn unshipped(reports: &BTreeMap<u64, Vec<Arc<Report>>>, replica: &Replica) -> (Vec<UnshippedFile>, u64) {
    let (mut by_caller, mut more) = (BTreeMap::<_, Vec<Vec<UnshippedFile>>>::new(), 0_u64);
    for report in reports.values().flatten() {
        let files = report.unshipped.iter().filter(|file| !is_elsewhere(file, replica));
        let since_report = u64::try_from(report.asked.elapsed().as_millis()).unwrap_or(u64::MAX);
        let aged = |file: &UnshippedFile| UnshippedFile {
            waited_ms: file.waited_ms.saturating_add(since_report),
            ..file.clone()
        };
        by_caller.entry(report.caller.client()).or_default().push(files.map(aged).collect());
        more = more.saturating_add(report.more_unshipped);
    }
    if mutant("first-agent-hides-others") {
        return (by_caller.into_values().flatten().flatten().take(50).collect(), 0);
    }
    let (files, left_out) = cut(in_turns(by_caller.into_values().map(in_turns).collect()));
    (files, more.saturating_add(left_out))
}

/// Adds the files that another node knows of to `status`. An agent may reach only some of the nodes.
pub(super) fn merge_unshipped(status: &mut GetStatusResponse, other: &GetStatusResponse) {
    let (files, left_out) = cut(in_turns(vec![std::mem::take(&mut status.unshipped), other.unshipped.clone()]));
    status.unshipped = files;
    status.more_unshipped = status.more_unshipped.max(other.more_unshipped).max(left_out);
}

/// Whether the file is missing only because the database is on another machine, as on a standby. The evidence for that
/// database decides whether it is safe.
fn is_elsewhere(file: &UnshippedFile, replica: &Replica) -> bool {
    let known = || replica.database(&file.name.parse().ok()?);
    file.kind() == Kind::Missing && known().is_some_and(|view| view.agent_label != file.file)
}

/// The first of each list, then the second of each, and so on.
fn in_turns(lists: Vec<Vec<UnshippedFile>>) -> Vec<UnshippedFile> {
    let mut files: Vec<_> = lists.into_iter().flat_map(|list| list.into_iter().enumerate()).collect();
    // A caller cannot make up the name of another's database, so files with names come first.
    files.sort_by_key(|(turn, file)| (*turn, file.name.is_empty()));
    files.into_iter().map(|(_, file)| file).collect()
}

/// The first of these files, each once, and how many are left out.
fn cut(mut files: Vec<UnshippedFile>) -> (Vec<UnshippedFile>, u64) {
    let mut seen = BTreeSet::new();
    files.retain(|file| seen.insert((file.name.clone(), file.file.clone())));
    let left_out = files.len().saturating_sub(MAX_NAMED) as u64;
    files.truncate(MAX_NAMED);
    (files, left_out)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(host: &str, count: usize) -> Vec<UnshippedFile> {
        (0..count).map(|number| UnshippedFile { file: format!("{host}:{number}"), ..Default::default() }).collect()
    }

    #[test]
    fn one_list_cannot_crowd_out_another() {
        let (named, left_out) = cut(in_turns(vec![files("noisy", 1000), files("quiet", 1)]));
        assert_eq!((named.len(), left_out, named[1].file.as_str()), (MAX_NAMED, 801, "quiet:0"));
    }

    #[test]
    fn a_file_that_several_nodes_know_of_is_named_once() {
        let status = |unshipped| GetStatusResponse { unshipped, ..GetStatusResponse::default() };
        let mut own = status(files("a", 2));
        merge_unshipped(&mut own, &status([files("a", 2), files("b", 1)].concat()));
        assert_eq!(own, status([files("a", 2), files("b", 1)].concat()));
    }
}
