use proptest::prelude::*;
use seawall_proto::checksum::Checksum;
use seawall_proto::position::{Epoch, Txid};

use super::*;
use crate::state::{decode_record, encode_record};

const LEN: u32 = 100;

fn name() -> DatabaseName {
    "app".parse().unwrap()
}

/// A claim that was judged by `state`.
fn claim(state: &ClusterState, agent_id: u64) -> v1::Command {
    let claim = v1::ClaimCommand {
        database: "app".to_owned(),
        agent_id,
        agent_label: format!("host{agent_id}"),
        incarnation: 1,
        judged: state.judged(&name()),
        ..v1::ClaimCommand::default()
    };
    v1::Command { command: Some(Command::Claim(claim)) }
}

fn part(first: u64, last: u64, before: u64, after: u64) -> v1::SegmentPart {
    v1::SegmentPart {
        first,
        last,
        checksum_before: before,
        checksum_after: after,
        page_count: 3,
        commit_time_ms: 1000,
        page_size: 4096,
        is_last: true,
        ..v1::SegmentPart::default()
    }
}

fn append(epoch: u64, stream: u64, part: v1::SegmentPart) -> v1::Command {
    let append = v1::AppendCommand {
        database: "app".to_owned(),
        incarnation: 1,
        epoch,
        part: Some(part),
        payload_len: LEN,
        stream,
    };
    v1::Command { command: Some(Command::Append(append)) }
}

fn refusal(effect: &Effect) -> Option<Reason> {
    match effect.applied {
        Applied::Refused { reason, .. } => Some(reason),
        _ => None,
    }
}

#[test]
fn the_first_claim_creates_the_database_and_the_next_raises_the_epoch() {
    let mut state = ClusterState::default();
    let head = v1::Head { incarnation: 1, ..v1::Head::default() };
    let claimed = |epoch| Applied::Claimed { epoch: Epoch(epoch), head: head.clone(), generation: Arc::default() };
    assert_eq!(state.apply(&claim(&state, 7), 1, 0).applied, claimed(1));
    assert_eq!(state.apply(&claim(&state, 8), 2, 0).applied, claimed(2));
    assert_eq!(state.databases()[&name()].agent_id, 8);
}

fn ancestry(generation: u64, txid: u64) -> Vec<v1::Ancestor> {
    vec![v1::Ancestor { generation, txid }]
}

/// Grants a claim that begins `generation`.
fn begin(state: &mut ClusterState, generation: v1::Generation) {
    let mut command = claim(state, 1);
    let Some(Command::Claim(claim)) = &mut command.command else { unreachable!() };
    claim.generation = Some(generation);
    state.apply(&command, 1, 0);
}

/// A new cluster, in which generation 8 has found txid 40 of generation 7, perhaps with the file's `checksum`.
fn skipping(checksum: Option<u64>) -> ClusterState {
    seawall_host::real::install();
    let (mut state, skip) = (ClusterState::default(), v1::Skip { past: 40, checksum, ancestry: ancestry(7, 40) });
    begin(&mut state, v1::Generation { id: 8, skip: Some(skip), ..v1::Generation::default() });
    state
}

fn resync(first: u64, last: u64, before: u64, after: u64) -> v1::SegmentPart {
    v1::SegmentPart { resync: true, ..part(first, last, before, after) }
}

#[test]
fn a_skip_ends_just_after_the_found_state_or_at_it_if_the_file_is_unchanged() {
    let is_accepted = |checksum, part| refusal(&skipping(checksum).apply(&append(1, 0, part), 2, LEN)).is_none();
    for checksum in [None, Some(5)] {
        for (last, after) in [1, 39, 40, 41, 42].into_iter().flat_map(|last| [(last, 5), (last, 6)]) {
            let expected = last == 41 || (last, Some(after)) == (40, checksum);
            assert_eq!(is_accepted(checksum, resync(1, last, 0, after)), expected, "{checksum:?} {last} {after}");
            assert!(!is_accepted(checksum, part(1, last, 0, after)), "single transactions skip nothing");
        }
    }
}

#[test]
fn a_file_that_turns_out_to_be_changed_in_its_last_part_does_not_get_the_found_txid() {
    let mut state = skipping(Some(5));
    let first = v1::SegmentPart { is_last: false, ..resync(1, 40, 0, 0) };
    assert_eq!(refusal(&state.apply(&append(1, 0, first), 2, LEN)), None);
    let last = |after| append(1, 0, v1::SegmentPart { part: 1, ..resync(1, 40, 0, after) });
    assert_eq!(refusal(&state.clone().apply(&last(6), 3, LEN)), Some(Reason::Invalid));
    assert_eq!(refusal(&state.apply(&last(5), 3, LEN)), None);
}

#[test]
fn txids_are_skipped_once_and_then_the_found_state_is_an_ancestor() {
    let mut state = skipping(None);
    assert_eq!(ClusterState::from_manifest(state.to_manifest()).unwrap(), state);
    assert!(state.apply(&append(1, 0, resync(1, 41, 0, 5)), 2, LEN).record.unwrap().1.is_skip);
    let generation = &state.databases()[&name()].generation;
    assert_eq!((&generation.ancestry, &generation.skip, generation.is_inherited), (&ancestry(7, 40), &None, true));
    assert_eq!(refusal(&state.apply(&append(1, 0, resync(42, 43, 5, 6)), 3, LEN)), Some(Reason::Invalid));
    assert!(!state.apply(&append(1, 0, resync(42, 42, 5, 6)), 4, LEN).record.unwrap().1.is_skip);
}

#[test]
fn only_the_first_commit_of_a_generation_may_go_back_in_time() {
    let mut state = ClusterState::default();
    begin(&mut state, v1::Generation { id: 7, ..v1::Generation::default() });
    state.apply(&append(1, 0, part(1, 1, 0, 1)), 2, LEN);
    begin(&mut state, v1::Generation { id: 8, ancestry: ancestry(7, 1), ..v1::Generation::default() });
    let times = [(2, 20), (3, 10)].map(|(txid, commit_time_ms)| {
        let early = v1::SegmentPart { commit_time_ms, ..part(txid, txid, txid - 1, txid) };
        state.apply(&append(2, 0, early), txid + 1, LEN).record.unwrap().1.commit_time_ms
    });
    assert_eq!(times, [20, 20]);
}

#[test]
fn a_claim_is_granted_only_for_the_state_that_was_judged() {
    let mut state = ClusterState::default();
    let mut is_overtaken_by = |first: &dyn Fn(&ClusterState) -> v1::Command| {
        let late = claim(&state, 9);
        state.apply(&first(&state), 1, LEN);
        let before = state.clone();
        state.apply(&late, 2, 0).applied == Applied::Overtaken && state == before
    };
    assert!(is_overtaken_by(&|state| claim(state, 1)), "the first claim");
    assert!(is_overtaken_by(&|_| append(1, 0, part(1, 1, 0, 5))), "a commit");
    assert!(is_overtaken_by(&|state| claim(state, 2)), "another claim");
    let unfinished = v1::SegmentPart { is_last: false, ..part(2, 2, 5, 6) };
    seawall_host::real::install();
    assert!(!is_overtaken_by(&|_| append(2, 0, unfinished.clone())), "nobody was promised that part");
}

#[test]
fn refuses_an_append_of_an_older_epoch_and_one_that_does_not_continue_the_head() {
    let mut state = ClusterState::default();
    state.apply(&claim(&state, 1), 1, 0);
    state.apply(&claim(&state, 2), 2, 0);
    assert_eq!(refusal(&state.apply(&append(1, 0, part(1, 1, 0, 5)), 3, LEN)), Some(Reason::Fenced));
    assert_eq!(refusal(&state.apply(&append(2, 0, part(2, 2, 0, 5)), 4, LEN)), Some(Reason::NotAdjacent));
    assert_eq!(refusal(&state.apply(&append(2, 0, part(1, 1, 9, 5)), 5, LEN)), Some(Reason::NotAdjacent));
    assert_eq!(refusal(&state.apply(&append(2, 0, part(1, 1, 0, 5)), 6, LEN + 1)), Some(Reason::Invalid));
    let effect = state.apply(&append(2, 0, part(1, 3, 0, 5)), 7, LEN);
    let (_, record) = effect.record.unwrap();
    assert_eq!((record.first, record.last, record.entries), (Txid(1), Txid(3), vec![7]));
}

#[test]
fn a_repeated_append_is_refused_with_the_head_that_covers_it() {
    let mut state = ClusterState::default();
    state.apply(&claim(&state, 1), 1, 0);
    state.apply(&append(1, 0, part(1, 3, 0, 5)), 2, LEN);
    let before = state.clone();
    let again = state.apply(&append(1, 0, part(1, 3, 0, 5)), 3, LEN);
    let Applied::Refused { reason, head, .. } = again.applied else { panic!("{again:?}") };
    assert_eq!((reason, head.txid, head.checksum), (Reason::NotAdjacent, 3, 5));
    assert_eq!(state, before);
}

#[test]
fn a_segment_in_parts_is_visible_at_its_last_part_only() {
    let mut state = ClusterState::default();
    state.apply(&claim(&state, 1), 1, 0);
    for number in 0..3 {
        let mut one = part(1, 1, 0, 5);
        (one.part, one.is_last) = (number, number == 2);
        let effect = state.apply(&append(1, 4, one), 10 + u64::from(number), LEN);
        assert_eq!(refusal(&effect), None);
        match effect.record {
            None => assert_eq!(state.databases()[&name()].head.txid, 0),
            Some((_, record)) => {
                assert_eq!(number, 2);
                assert_eq!((record.entries, record.bytes), (vec![10, 11, 12], 300));
            }
        }
    }
    assert_eq!(state.databases()[&name()].head.txid, 1);
    assert!(state.databases()[&name()].open.is_none());
}

#[test]
fn parts_of_different_streams_never_make_up_one_segment() {
    let mut state = ClusterState::default();
    state.apply(&claim(&state, 1), 1, 0);
    let mut one = part(1, 1, 0, 5);
    one.is_last = false;
    state.apply(&append(1, 4, one.clone()), 2, LEN);
    state.apply(&append(1, 5, one.clone()), 3, LEN);
    (one.part, one.is_last) = (1, true);
    assert_eq!(refusal(&state.apply(&append(1, 4, one.clone()), 4, LEN)), Some(Reason::NotAdjacent));
    assert_eq!(state.apply(&append(1, 5, one), 5, LEN).record.unwrap().1.entries, vec![3, 5]);
}

#[test]
fn a_claim_aborts_a_segment_in_parts() {
    seawall_host::real::install();
    let mut state = ClusterState::default();
    state.apply(&claim(&state, 1), 1, 0);
    let mut one = part(1, 1, 0, 5);
    one.is_last = false;
    state.apply(&append(1, 4, one.clone()), 2, LEN);
    state.apply(&claim(&state, 2), 3, 0);
    (one.part, one.is_last) = (1, true);
    assert_eq!(refusal(&state.apply(&append(2, 4, one), 4, LEN)), Some(Reason::NotAdjacent));
}

#[test]
fn commit_times_and_progress_only_rise() {
    let mut state = ClusterState::default();
    state.apply(&claim(&state, 1), 1, 0);
    state.apply(&append(1, 0, part(1, 4, 0, 5)), 2, LEN);
    let mut early = part(5, 5, 5, 6);
    early.commit_time_ms = 10;
    assert_eq!(state.apply(&append(1, 0, early), 3, LEN).record.unwrap().1.commit_time_ms, 1000);
    let report = |watermark, snapshot, bytes| v1::Command {
        command: Some(Command::Progress(v1::ProgressCommand {
            destinations: vec![v1::DestinationProgress {
                database: "app".to_owned(),
                destination: "s3".to_owned(),
                incarnation: 1,
                watermark,
                snapshot,
                bytes_since_snapshot: bytes,
                ..v1::DestinationProgress::default()
            }],
            ..v1::ProgressCommand::default()
        })),
    };
    let seen = |state: &ClusterState| {
        let known = &state.databases()[&name()].destinations["s3"];
        (known.watermark, known.snapshot, known.bytes_since_snapshot)
    };
    state.apply(&report(3, 2, 70), 4, 0);
    state.apply(&report(2, 1, 90), 5, 0);
    assert_eq!(seen(&state), (3, 2, 70));
    state.apply(&report(5, 4, 10), 6, 0);
    assert_eq!(seen(&state), (5, 4, 10));
    state.apply(&report(99, 4, 10), 7, 0);
    assert_eq!(seen(&state), (5, 4, 10), "nothing passes the head");
}

#[test]
fn an_abandoned_segment_is_dropped_only_for_its_own_stream() {
    let mut state = ClusterState::default();
    state.apply(&claim(&state, 1), 1, 0);
    let first = v1::SegmentPart { is_last: false, ..part(1, 9, 0, 5) };
    let stream = 7;
    state.apply(&append(1, stream, first), 2, LEN);
    let abandon = |database: &str, stream| v1::Command {
        command: Some(Command::Abandon(v1::AbandonCommand { database: database.to_owned(), stream })),
    };
    for (other, index) in
        [abandon("app", stream + 1), abandon("no such", stream), abandon("//", stream)].iter().zip(3..)
    {
        state.apply(other, index, 0);
        assert!(state.databases()[&name()].open.is_some());
    }
    let before = state.databases()[&name()].clone();
    state.apply(&abandon("app", stream), 6, 0);
    let after = &state.databases()[&name()];
    assert_eq!(**after, DatabaseState { open: None, ..DatabaseState::clone(&before) });
    state.apply(&abandon("app", stream), 7, 0);
    assert_eq!(ClusterState::from_manifest(state.to_manifest()).unwrap(), state);
}

#[test]
fn only_the_agent_that_has_a_database_releases_it() {
    let mut state = ClusterState::default();
    state.apply(&claim(&state, 7), 1, 0);
    let release_of = |agent_id, epoch| v1::Command {
        command: Some(Command::Release(v1::ReleaseCommand { database: "app".to_owned(), agent_id, epoch })),
    };
    let release = |agent_id| release_of(agent_id, 0);
    state.apply(&release(6), 2, 0);
    assert_eq!(state.databases()[&name()].agent_id, 7);
    let before = state.databases()[&name()].clone();
    state.apply(&release(7), 3, 0);
    assert_eq!(*state.databases()[&name()], DatabaseState { agent_id: 0, ..DatabaseState::clone(&before) });
    state.apply(&claim(&state, 8), 4, 0);
    assert_eq!(state.databases()[&name()].agent_id, 8);

    // The file was deleted and created again: the release of the first claim may arrive after the second claim.
    state.apply(&claim(&state, 8), 5, 0);
    let epoch = state.databases()[&name()].epoch.0;
    state.apply(&release_of(8, epoch - 1), 6, 0);
    assert_eq!(state.databases()[&name()].agent_id, 8);
    state.apply(&release_of(8, epoch), 7, 0);
    assert_eq!(state.databases()[&name()].agent_id, 0);
}

#[test]
fn a_destination_is_detached_where_it_was_judged_and_until_it_gets_on() {
    seawall_host::real::install();
    let mut state = ClusterState::default();
    state.apply(&claim(&state, 1), 1, 0);
    state.apply(&append(1, 0, part(1, 9, 0, 5)), 2, LEN);
    let news = |watermark, detached| v1::Command {
        command: Some(Command::Progress(v1::ProgressCommand {
            destinations: vec![v1::DestinationProgress {
                database: "app".to_owned(),
                destination: "s3".to_owned(),
                incarnation: 1,
                watermark,
                detached,
                ..v1::DestinationProgress::default()
            }],
            ..v1::ProgressCommand::default()
        })),
    };
    let seen = |state: &ClusterState| {
        let known = state.databases()[&name()].destinations.get("s3");
        known.map(|known| (known.watermark, known.detached))
    };
    let mut index = 3;
    let mut after = |watermark, detached| {
        state.apply(&news(watermark, detached), index, 0);
        index += 1;
        seen(&state)
    };
    assert_eq!(after(2, true), None, "nothing was there yet, so nothing was judged");
    assert_eq!(after(0, true), Some((0, true)), "one that never had anything");
    assert_eq!(after(0, false), Some((0, true)));
    assert_eq!(after(3, false), Some((3, false)), "it got on");
    assert_eq!(after(2, true), Some((3, false)), "judged before it got on");
    assert_eq!(after(4, true), Some((3, false)));
    assert_eq!(after(3, true), Some((3, true)));
    assert_eq!(after(2, false), Some((3, true)), "late news of before");
    assert_eq!(after(3, false), Some((3, true)));
    assert_eq!(after(9, false), Some((9, false)), "gone on from a snapshot");
    assert_eq!(ClusterState::from_manifest(state.to_manifest()).unwrap(), state);
}

fn commands() -> impl Strategy<Value = Vec<v1::Command>> {
    let part = (0u64..6, 0u64..3, 0u64..4, 0u64..4, 0u32..3, any::<bool>(), any::<bool>(), -5i64..5).prop_map(
        |(first, more, before, after, number, is_last, resync, time)| v1::SegmentPart {
            part: number,
            is_last,
            resync,
            commit_time_ms: time,
            ..part(first, first + more, before, after)
        },
    );
    let one = prop_oneof![
        1 => (0u64..3).prop_map(|agent_id| claim(&ClusterState::default(), agent_id)),
        12 => (0u64..4, 0u64..2, part).prop_map(|(epoch, stream, part)| append(epoch, stream, part)),
        1 => Just(v1::Command { command: None }),
    ];
    prop::collection::vec(one, 0..200)
}

/// Makes random claims and appends follow the head often, so that long histories occur, too.
fn steered(mut commands: Vec<v1::Command>, steer: Vec<bool>) -> Vec<v1::Command> {
    let mut state = ClusterState::default();
    for (at, command) in commands.iter_mut().enumerate() {
        if let (Some(Command::Append(append)), Some(true), Some(database)) =
            (&mut command.command, steer.get(at), state.databases().get(&name()))
        {
            let part = append.part.as_mut().unwrap();
            let length = part.last - part.first;
            append.epoch = database.epoch.0;
            (part.first, part.last) = (database.head.txid + 1, database.head.txid + 1 + length);
            part.checksum_before = database.head.checksum;
        }
        if let (Some(Command::Claim(claim)), Some(true)) = (&mut command.command, steer.get(at)) {
            claim.judged = state.judged(&name());
        }
        state.apply(command, at as u64, LEN);
    }
    commands
}

proptest! {
    #[test]
    fn any_commands_leave_one_history_without_gaps(
        commands in commands(),
        steer in prop::collection::vec(prop::bool::weighted(0.7), 200),
    ) {
        seawall_host::real::install();
        let mut state = ClusterState::default();
        let mut history: Vec<SegmentRecord> = Vec::new();
        let mut epoch = 0;
        for (index, command) in steered(commands, steer).iter().enumerate() {
            let effect = state.apply(command, index as u64, LEN);
            if let Applied::Claimed { epoch: granted, .. } = effect.applied {
                prop_assert_eq!(granted.0, epoch + 1);
                epoch += 1;
            }
            if let Some((_, record)) = effect.record {
                let (txid, checksum, time) = history.last().map_or((0, Checksum::EMPTY, i64::MIN), |last| {
                    (last.last.0, last.checksum_after, last.commit_time_ms)
                });
                prop_assert_eq!(record.first.0, txid + 1);
                prop_assert!(record.last >= record.first);
                prop_assert_eq!(record.checksum_before, checksum);
                prop_assert!(record.commit_time_ms >= time);
                prop_assert_eq!(record.epoch.0, epoch);
                prop_assert!(record.entries.is_sorted());
                let Some(Command::Append(append)) = &command.command else { panic!("only appends make records") };
                prop_assert_eq!(append.epoch, epoch);
                prop_assert_eq!(&decode_record(encode_record(&record, 0)).unwrap(), &record);
                history.push(record);
            }
        }
        if let Some(database) = state.databases().get(&name()) {
            prop_assert_eq!(database.head.txid, history.last().map_or(0, |last| last.last.0));
        }
        prop_assert_eq!(&ClusterState::from_manifest(state.to_manifest()).unwrap(), &state);
    }
}

#[test]
fn of_verifications_the_newest_counts_and_is_in_the_manifest() {
    let mut state = ClusterState::default();
    state.apply(&claim(&state, 1), 1, 0);
    let found = |time_ms, incarnation, text: &str| v1::Command {
        command: Some(Command::Progress(v1::ProgressCommand {
            verifications: vec![v1::VerificationResult {
                database: "app".to_owned(),
                destination: "s3".to_owned(),
                incarnation,
                time_ms,
                problems: 1,
                text: text.to_owned(),
                ..v1::VerificationResult::default()
            }],
            ..v1::ProgressCommand::default()
        })),
    };
    for (index, command) in
        [found(5, 1, "new"), found(4, 1, "old"), found(5, 1, "again"), found(6, 2, "none")].into_iter().enumerate()
    {
        state.apply(&command, index as u64 + 2, 0);
    }
    let known = |state: &ClusterState| state.databases().values().next().unwrap().verifications["s3"].clone();
    assert_eq!((known(&state).time_ms, known(&state).text.as_str()), (5, "new"));
    state.apply(&found(7, 1, &"ä".repeat(1000)), 9, 0);
    assert_eq!(known(&state).text, "ä".repeat(150), "texts are bounded");
    assert_eq!(ClusterState::from_manifest(state.to_manifest()), Ok(state));
}

#[test]
fn names_are_encrypted_with_the_first_key_for_good() {
    let mut state = ClusterState::default();
    state.apply(&claim(&state, 1), 1, 0);
    let key = |bytes: &[u8]| v1::Command {
        command: Some(Command::Progress(v1::ProgressCommand {
            name_keys: vec![v1::NameKey { database: "app".to_owned(), key: bytes.to_vec().into() }],
            ..v1::ProgressCommand::default()
        })),
    };
    for (index, command) in [key(&[1; 15]), key(&[2; 16]), key(&[3; 16])].into_iter().enumerate() {
        state.apply(&command, index as u64 + 2, 0);
    }
    assert_eq!(state.databases().values().next().unwrap().name_key, Some([2; 16]));
    assert_eq!(ClusterState::from_manifest(state.to_manifest()), Ok(state));
}

#[test]
fn the_alerts_noted_last_replace_earlier_ones() {
    let mut state = ClusterState::default();
    let note = |about: &str| {
        let alerts = vec![v1::NotedAlert { about: about.to_owned(), ..v1::NotedAlert::default() }];
        v1::Command { command: Some(Command::NoteAlerts(v1::NoteAlertsCommand { alerts })) }
    };
    state.apply(&note("disk/1"), 1, 0);
    state.apply(&note("node/2"), 2, 0);
    assert_eq!(state.alerts().iter().map(|alert| alert.about.as_str()).collect::<Vec<_>>(), ["node/2"]);
}
