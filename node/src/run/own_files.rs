//! Whether the application may start on this machine's files although no majority can confirm them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures::future::{try_join, try_join_all};
use seawall_agent::label_of;
use seawall_destination::NamedDestination;
use seawall_history::{Ancestry, File, GenerationId, Inode, Newest, Note, Verdict, Writer, may_continue};
use seawall_host::net::{Address, ChannelOptions};
use seawall_host::{local, task, time};
use seawall_proto::database_name::DatabaseName;
use seawall_proto::position::{Epoch, Txid};
use seawall_replica::state::{DatabaseView, MAX_LABEL_BYTES, shorten};
use seawall_server::restore::{newest_states, read_note};

use super::StartUp;
use super::blank::is_blank;
use super::former_file::paths_of;
use crate::cluster_status::status_of;

/// A machine or a destination that takes longer does not count.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// How many databases a destination has to show in that time.
const DATABASES_AT_ONCE: usize = 16;

/// What this machine has seen of a database.
#[derive(Default)]
struct Seen {
    /// What its log and the file's note have.
    ancestry: Ancestry,
    /// The last claim in its log, and the label of that writer.
    claim: (Epoch, String),
}

/// Checks that this machine's log names it as the writer of its databases, and that no machine or destination that
/// answers has anything newer.
///
/// # Errors
/// What speaks against its files.
pub(super) async fn check_own_files(start_up: &StartUp<'_>) -> Result<(), String> {
    let (mut seen, mut has_written) = (BTreeMap::new(), false);
    for (name, path) in databases(start_up) {
        let view = start_up.node.replica().database(&name);
        if view.as_ref().is_some_and(|view| view.removal.is_some()) {
            continue;
        }
        has_written |= view.is_some();
        let own = match view {
            Some(view) => check_file(&name, &path, view).await?,
            None => Seen::default(),
        };
        seen.insert(name, own);
    }
    if !has_written {
        return Err("this machine does not know its databases".to_owned());
    }
    let destinations = start_up.node.destinations().list();
    let destinations = destinations.iter().map(|named| check_destination(named, &seen));
    let machines = start_up.agent.cluster.iter().map(|address| check_machine(address, &start_up.channel, &seen));
    try_join(try_join_all(destinations), try_join_all(machines)).await.map(drop)
}

/// The listed databases, and those in this machine's log that a pattern would find.
fn databases(start_up: &StartUp<'_>) -> BTreeMap<DatabaseName, PathBuf> {
    let (agent, replica) = (start_up.agent, start_up.node.replica());
    let found = replica.databases().into_iter().filter_map(|name| {
        let writer = replica.database(&name)?.agent_label;
        let path = paths_of(&agent.searches, &name, Some(&writer)).into_iter().next()?;
        Some((name, path))
    });
    found.chain(agent.databases.iter().map(|listed| (listed.name.clone(), listed.path.clone()))).collect()
}

/// Checks the file at `path` by the `view` that this machine's log gives.
async fn check_file(name: &DatabaseName, path: &Path, view: DatabaseView) -> Result<Seen, String> {
    if view.agent_label != shorten(&label_of(path), MAX_LABEL_BYTES) {
        return Err(format!("`{name}` was last written at {}", view.agent_label));
    }
    if is_blank(path).await.unwrap_or(true) {
        return Err(format!("{} is missing or empty", path.display()));
    }
    let newest = Newest {
        state: view.state(),
        writer: Writer::of(&view.agent_label),
        current: Some(GenerationId(view.generation.id)),
    };
    let file = File { writer: newest.writer, has_tables: true, note: note_of(path).await, ..File::default() };
    if view.head.txid > 0 && may_continue(&file, &newest) == Verdict::Refuse {
        return Err(format!("{} may be an old copy", path.display()));
    }
    let ancestry = newest.state.ancestry.joined(&file.note.state.unwrap_or_default().ancestry);
    Ok(Seen { ancestry, claim: (view.epoch, view.agent_label) })
}

/// The note of the file at `path`, as far as it counts.
async fn note_of(path: &Path) -> Note {
    let file = path.to_owned();
    let Ok(Ok(Some(stat))) = task::blocking(move || local::stat(&file)).await else { return Note::default() };
    read_note(path).await.about(Inode { number: stat.identity.inode, created_ns: stat.created_ns })
}

async fn check_destination(named: &NamedDestination, seen: &BTreeMap<DatabaseName, Seen>) -> Result<(), String> {
    let names: Vec<DatabaseName> = seen.keys().cloned().collect();
    for some in names.chunks(DATABASES_AT_ONCE) {
        let states = time::timeout(ANSWER_TIMEOUT, newest_states(&named.destination, some.to_vec())).await;
        let Ok(states) = states else { break };
        for (name, newest) in some.iter().zip(states) {
            if newest.ok().flatten().is_some_and(|newest| !seen[name].ancestry.covers(&newest.state.ancestry)) {
                return Err(format!("{} has a newer state of `{name}`", named.destination.url()));
            }
        }
    }
    Ok(())
}

async fn check_machine(
    address: &Address,
    options: &ChannelOptions,
    seen: &BTreeMap<DatabaseName, Seen>,
) -> Result<(), String> {
    let status = time::timeout(ANSWER_TIMEOUT, status_of(std::slice::from_ref(address), options)).await;
    let Ok(Ok(status)) = status else { return Ok(()) };
    for theirs in status.databases {
        let own = theirs.name.parse::<DatabaseName>().ok().and_then(|name| seen.get(&name));
        let Some(Seen { ancestry, claim: (epoch, writer) }) = own else { continue };
        let newest = Ancestry::new([(GenerationId(theirs.generation), Txid(theirs.head.unwrap_or_default().txid))]);
        if !ancestry.covers(&newest) || theirs.epoch > epoch.0 && theirs.agent != *writer {
            return Err(format!("{address} has a newer state of `{}`", theirs.name));
        }
    }
    Ok(())
}
