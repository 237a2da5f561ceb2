//! Claims of another writer, some of which race with the commits of the agent that ships the database.

use std::pin::pin;

use futures::future::{Either, select};
use seawall_proto::segment::{SegmentEncoder, SegmentHeader, SegmentKind};

use super::*;

/// Agent `number` claims its own file, on its own machine.
pub(super) fn request(number: u64) -> v1::ClaimRequest {
    let file = v1::FileId { file_system: 1, inode: number };
    v1::ClaimRequest {
        database: "app".to_owned(),
        agent_id: number,
        agent_label: format!("host{number}:/app.db"),
        take_over: true,
        file: Some(file),
        ..v1::ClaimRequest::default()
    }
}

pub(super) async fn outcome(client: &mut Client, request: v1::ClaimRequest) -> claim_response::Outcome {
    client.claim(request).await.unwrap().into_inner().outcome.unwrap()
}

/// Claims the database for agent `number`, whose file has the state of `model`, and ships one commit.
async fn ship(client: &mut Client, number: u64, model: &mut Model) -> Stream {
    let claimed = outcome(client, v1::ClaimRequest { checksum: Some(model.checksum().0), ..request(number) }).await;
    let claim_response::Outcome::Granted(granted) = claimed else { panic!("{claimed:?}") };
    let mut stream = Stream::open(client, number, granted.epoch).await;
    stream.send(&segment(model, 10, number as u8, 1 << 19)).await;
    stream.wait_committed(model.txid).await;
    stream
}

#[tokio::test]
async fn a_copy_never_takes_over_from_a_commit_that_it_lacks() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = start(directory.path()).await;
    let mut model = Model::new();
    for old in (1..100).step_by(2) {
        let mut stream = ship(&mut client, old, &mut model).await;
        let copied = model.clone();
        stream.send(&segment(&mut model, 10, old as u8 + 1, 1 << 19)).await;
        // Some claims come before the commit, and some after it.
        for _ in 0..old / 2 {
            tokio::task::yield_now().await;
        }
        let checksum = Some(copied.checksum().0);
        match outcome(&mut client, v1::ClaimRequest { checksum, ..request(old + 1) }).await {
            claim_response::Outcome::Granted(granted) => {
                assert_eq!(granted.head.unwrap().txid, copied.txid.0, "the copy lacks the newest commit");
                model = copied;
            }
            claim_response::Outcome::Refused(_) => stream.wait_committed(model.txid).await,
            other => panic!("{other:?}"),
        }
    }
    node.shutdown(TIMEOUT).await;
}

#[tokio::test]
async fn a_chosen_copy_takes_over_from_an_agent_that_never_pauses() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = start(directory.path()).await;
    let mut model = Model::new();
    let mut stream = ship(&mut client, 1, &mut model).await;
    let (requests, shipped) = (stream.requests.clone(), model.txid);
    let generation = node.replica().database(&"app".parse().unwrap()).unwrap().generation.id;
    let writing = async {
        for fill in (0..=u8::MAX).cycle() {
            for part in segment(&mut model, 10, fill, 1 << 19) {
                let _ = requests.send(v1::AppendRequest { message: Some(Message::Part(part)) }).await;
            }
            tokio::task::yield_now().await;
        }
    };
    let claiming = async {
        let is_busy =
            |answer: v1::AppendResponse| matches!(answer.outcome, Some(Outcome::Committed(txid)) if txid > shipped.0);
        while !is_busy(stream.answers.message().await.unwrap().unwrap()) {}
        outcome(&mut client, v1::ClaimRequest { make_newest: vec![generation], ..request(2) }).await
    };
    let claimed = match select(pin!(claiming), pin!(writing)).await {
        Either::Left((claimed, _)) => claimed,
        Either::Right(_) => unreachable!("the agent writes for ever"),
    };
    assert!(matches!(claimed, claim_response::Outcome::Granted(_)), "{claimed:?}");
    node.shutdown(TIMEOUT).await;
}

/// Commits a transaction that changes no page, and is dated `commit_time_ms`.
fn dated(model: &mut Model, commit_time_ms: i64) -> Vec<v1::SegmentPart> {
    let (before, txid, checksum_before) = (model.clone(), model.txid.next(), model.checksum());
    model.txid = txid;
    let header =
        SegmentHeader { page_size: model.page_size, first: txid, last: txid, checksum_before, kind: SegmentKind::Log };
    let mut encoder = SegmentEncoder::new(header);
    encoder.commit(model.head().page_count, commit_time_ms, checksum_before).unwrap();
    let parts = parts(&before, model, &encoder.finish().unwrap().0, 1 << 19);
    parts.into_iter().map(|part| v1::SegmentPart { commit_time_ms, ..part }).collect()
}

#[tokio::test]
async fn a_new_generation_is_not_bound_by_the_clock_of_the_one_before() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = start(directory.path()).await;
    let mut model = Model::new();
    ship(&mut client, 1, &mut model).await;
    let claimed = outcome(&mut client, v1::ClaimRequest { checksum: Some(model.checksum().0), ..request(2) }).await;
    let claim_response::Outcome::Granted(granted) = claimed else { panic!("{claimed:?}") };
    let mut stream = Stream::open(&mut client, 2, granted.epoch).await;
    stream.send(&dated(&mut model, 5)).await;
    stream.wait_committed(model.txid).await;
    assert_eq!(head(&mut client).await.0.commit_time_ms, 5);
    node.images()
        .get(&"app".parse().unwrap(), incarnation(&node))
        .unwrap()
        .wait_folded(model.txid, TIMEOUT)
        .await
        .unwrap();
    stream.send(&dated(&mut model, 4)).await;
    assert_eq!(stream.wait_refused().await.reason(), Reason::Invalid, "within a generation, times only rise");
    node.shutdown(TIMEOUT).await;
}
