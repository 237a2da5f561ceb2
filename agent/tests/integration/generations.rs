//! Agents whose files continue a history: the first segment of a generation, the file's note, and refusals.

use std::path::PathBuf;

use rusqlite::Connection;
use seawall_agent::{Agent, DatabaseState};
use seawall_history::{Ancestry, GenerationId, Note};
use seawall_host::local;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::PageNumber;
use seawall_proto::v1::claim_response::{Newest, Refused};
use seawall_proto::{FILE_NOTE, v1};

use crate::shipping::{TIMEOUT, assert_equal, config, start, sync, until, write};
use crate::support::fake::Fake;
use crate::support::{database, insert, pages, world};

/// A database, and a cluster that grants claims in generation 8.
struct Machine {
    _directory: tempfile::TempDir,
    path: PathBuf,
    app: Connection,
    fake: Fake,
}

impl Machine {
    /// With this many rows of 300 characters.
    async fn new(rows: u32) -> Self {
        world();
        let directory = tempfile::tempdir().unwrap();
        let (path, app) = database(directory.path(), 4096);
        insert(&app, 0, rows, 300);
        Self { _directory: directory, path, app, fake: Fake::start(1).await }
    }

    async fn start(&self) -> Agent {
        start(&self.fake, &self.path).await
    }

    fn checksum(&self) -> Checksum {
        let hashes = pages(&self.app).into_iter().map(|(page, bytes)| Checksum::of_page(PageNumber(page), &bytes));
        hashes.fold(Checksum::EMPTY, |sum, hash| sum ^ hash)
    }

    /// The next claim finds txid 40 of generation 7 outside the cluster, with this `checksum`.
    fn find(&self, checksum: Option<Checksum>) {
        let ancestry = vec![v1::Ancestor { generation: 7, txid: 40 }];
        let skip = v1::Skip { past: 40, checksum: checksum.map(|checksum| checksum.0), ancestry };
        self.fake.with(|state| state.generation.skip = Some(skip));
    }

    fn note(&self) -> Note {
        Note::from_attribute(local::attribute(&self.path, FILE_NOTE))
    }

    /// Waits until the note has the file's content, with this `ancestry` of generations and txids.
    async fn until_noted(&self, ancestry: &[(u64, u64)]) {
        let is_noted = || {
            let state = self.note().state.unwrap_or_default();
            state.ancestry.generations().iter().map(|(id, txid)| (id.0, txid.0)).eq(ancestry.iter().copied())
        };
        until("the note", is_noted).await;
        assert_eq!(self.note().state.unwrap().checksum, Some(self.checksum()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unchanged_file_ends_at_the_txid_that_was_found() {
    // The larger one takes several steps to read.
    for rows in [200, 20_000] {
        let machine = Machine::new(rows).await;
        machine.find(Some(machine.checksum()));
        let agent = machine.start().await;
        assert_eq!(sync(&agent).await, 40);
        machine.until_noted(&[(7, 40)]).await;
        write(&machine.path, 0..2).await;
        assert_eq!(sync(&agent).await, 42);
        machine.until_noted(&[(7, 40), (8, 42)]).await;
        assert_equal(&machine.fake, &machine.path);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_file_is_one_transaction_after_the_txid_that_was_found() {
    let machine = Machine::new(200).await;
    machine.find(Some(machine.checksum()));
    write(&machine.path, 0..5).await;
    let agent = machine.start().await;
    assert_eq!(sync(&agent).await, 41);
    machine.until_noted(&[(7, 40), (8, 41)]).await;
    machine.fake.with(|state| assert_eq!((state.epoch, state.segments), (1, 1)));
    assert_equal(&machine.fake, &machine.path);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn txids_are_skipped_even_if_the_cluster_has_every_page() {
    let machine = Machine::new(200).await;
    let agent = machine.start().await;
    assert_eq!(sync(&agent).await, 1);
    assert_eq!(agent.shutdown(TIMEOUT).await, []);
    machine.find(None);
    assert_eq!(sync(&machine.start().await).await, 41);
    machine.fake.with(|state| assert_eq!(state.last_pages, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_note_is_bound_to_its_file_until_a_clean_stop_and_goes_into_the_next_claim() {
    let machine = Machine::new(200).await;
    let agent = machine.start().await;
    sync(&agent).await;
    machine.until_noted(&[(8, 1)]).await;
    assert!(machine.note().inode.is_some());

    write(&machine.path, 0..3).await;
    assert_eq!(agent.shutdown(TIMEOUT).await, []);
    let note = machine.note();
    assert_eq!((note.inode, note.claimed_in), (None, Some(GenerationId(8))));
    assert_eq!(note.state.as_ref().map(|state| (state.txid().0, state.checksum)), Some((4, Some(machine.checksum()))));

    sync(&machine.start().await).await;
    let claimed = machine.fake.with(|state| state.claims.pop().unwrap().note.unwrap());
    assert_eq!(Note::from(&claimed), note);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_note_has_room_for_the_longest_ancestry() {
    let machine = Machine::new(200).await;
    let past = u64::MAX - 100;
    let mut generations: Vec<_> =
        (1..Ancestry::MAX_GENERATIONS as u64).rev().map(|ago| (100 + ago, past + 1 - ago)).collect();
    let ancestry = generations.iter().map(|&(generation, txid)| v1::Ancestor { generation, txid }).collect();
    machine.fake.with(|state| state.generation.skip = Some(v1::Skip { past, checksum: None, ancestry }));
    let agent = machine.start().await;
    generations.push((8, sync(&agent).await));
    machine.until_noted(&generations).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_file_shows_its_checksum_and_then_says_how_to_choose_it() {
    let machine = Machine::new(200).await;
    let newest = vec![Newest { generation: 7, txid: 40, ..Newest::default() }];
    machine.fake.with(|state| state.refusal = Some(Refused { newest, ..Refused::default() }));
    let agent = machine.start().await;
    let status = || agent.databases().all()[0].status();
    until("the refusal", || status().state == DatabaseState::Refused).await;
    let checksums: Vec<_> = machine.fake.with(|state| state.claims.iter().map(|claim| claim.checksum).collect());
    assert_eq!(checksums[..2], [None, Some(machine.checksum().0)]);
    assert_eq!(machine.note(), Note::default());

    let message = status().last_error.unwrap();
    let chosen = message.split("--make-newest ").nth(1).unwrap().split('`').next().unwrap();
    drop(agent);
    machine.fake.with(|state| state.refusal = None);
    let mut config = config(&machine.fake, &machine.path, false);
    config.claims.make_newest.push(chosen.parse().unwrap());
    sync(&Agent::start(config).await.unwrap()).await;
    assert_eq!(machine.fake.with(|state| state.claims.pop().unwrap().make_newest), [7]);
}
