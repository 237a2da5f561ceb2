//! What `seawall status` says of agents.

use seawall_proto::v1::cluster_client::ClusterClient;
use tonic::Code;

use super::*;

/// Asks the node until the agent of the one database is in this state.
async fn wait_for(node: &Node, state: &str) -> v1::AgentStatus {
    let mut client = ClusterClient::new(Channel::new(node.address(), ChannelOptions::default()));
    let asking = async {
        loop {
            let status =
                client.get_status(v1::GetStatusRequest { local_only: true, from: 0 }).await.unwrap().into_inner();
            match status.databases[0].agent_status.clone().unwrap() {
                agent if agent.state == state => return agent,
                _ => time::sleep(Duration::from_millis(20)).await,
            }
        }
    };
    time::timeout(TIMEOUT, asking).await.unwrap_or_else(|_| panic!("the agent is never {state}"))
}

/// Sends a report, and waits until the node shows it. By then, the node has handled what was sent before.
async fn report(node: &Node, stream: &Stream) -> v1::AgentStatus {
    let report = v1::AgentReport { wal_bytes: u64::MAX, behind_seconds: 7, gathering: true };
    stream.requests.send(v1::AppendRequest { message: Some(Message::Report(report)) }).await.unwrap();
    let reported = async {
        loop {
            let agent = wait_for(node, "attached").await;
            if agent.behind_seconds == 7 {
                return agent;
            }
        }
    };
    time::timeout(TIMEOUT, reported).await.expect("what the agent says is shown")
}

#[tokio::test]
async fn a_refusal_is_shown_until_a_whole_transaction_gets_through() {
    let directory = tempfile::tempdir().unwrap();
    let (name, databases) = ("app".to_owned(), vec!["app".parse().unwrap()]);
    let quota = Quota { name, databases, together: false, count: None, size: Some(8 << 10), rate: None };
    let (node, mut client) = start_with_quotas(directory.path(), vec![quota]).await;
    assert!(matches!(claim(&mut client, 1, false).await, claim_response::Outcome::Granted(_)));
    let mut model = Model::new();
    let too_large = segment(&mut model.clone(), 20, 1, 100);
    let mut stream = Stream::open(&mut client, 1, 1).await;
    stream.send(&too_large).await;
    assert_eq!(stream.wait_refused().await.reason(), Reason::NoSpace);

    let stream = Stream::open(&mut client, 1, 1).await;
    stream.send(&too_large[..1]).await;
    assert!(report(&node, &stream).await.refused.contains("may have"), "the next attempt has only begun");

    let mut stream = Stream::open(&mut client, 1, 1).await;
    stream.send(&segment(&mut model, 4, 1, 100)).await;
    stream.wait_committed(model.txid).await;
    assert_eq!(report(&node, &stream).await.refused, "");
    node.shutdown(TIMEOUT).await;
}

#[tokio::test]
async fn an_agent_that_dies_is_gone_and_one_that_stops_in_good_order_is_not() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = start(directory.path()).await;
    assert!(matches!(claim(&mut client, 1, false).await, claim_response::Outcome::Granted(_)));
    wait_for(&node, "awaited").await;
    let stream = Stream::open(&mut client, 1, 1).await;
    let agent = report(&node, &stream).await;
    assert_eq!(agent.wal_bytes, 1 << 48, "no WAL is longer");
    drop(stream);
    let agent = wait_for(&node, "gone").await;
    assert_eq!((agent.wal_bytes, agent.behind_seconds, agent.gathering), (0, 0, false));

    assert!(matches!(claim(&mut client, 2, false).await, claim_response::Outcome::Granted(_)));
    client.release(v1::ReleaseRequest { database: "app".to_owned(), agent_id: 2, epoch: 0 }).await.unwrap();
    wait_for(&node, "stopped").await;
    node.shutdown(TIMEOUT).await;
}

#[tokio::test]
async fn what_an_agent_calls_itself_does_nothing_to_a_terminal() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = start(directory.path()).await;
    let (database, agent_label) = ("app".to_owned(), "web1\x1b[2J:/srv/app.db\nfine".to_owned());
    let request = v1::ClaimRequest { database, agent_id: 1, agent_label, ..v1::ClaimRequest::default() };
    client.claim(request).await.unwrap();
    match claim(&mut client, 2, false).await {
        claim_response::Outcome::Held(held) => assert_eq!(held.agent_label, "web1 [2J:/srv/app.db fine"),
        other => panic!("{other:?}"),
    }
    node.shutdown(TIMEOUT).await;
}

/// Opens a call that says that the agent is there, and hears who leads.
async fn attend(client: &mut Client, agent_id: u64, unusable: &[&str]) -> Streaming<v1::AttendResponse> {
    let unusable = unusable.iter().map(|name| (*name).to_owned()).collect();
    let mut words =
        client.attend(v1::AttendRequest { agent_id, unusable, ..Default::default() }).await.unwrap().into_inner();
    let word = time::timeout(TIMEOUT, words.message()).await.unwrap().unwrap().unwrap();
    assert!(!word.leader_address.is_empty() && word.nodes == [word.leader_address]);
    words
}

#[tokio::test]
async fn an_agent_that_attends_keeps_its_databases_without_a_stream() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = start(directory.path()).await;
    assert!(matches!(claim(&mut client, 1, false).await, claim_response::Outcome::Granted(_)));
    let mut words = attend(&mut client, 1, &[]).await;
    let _other = attend(&mut client, 2, &[]).await;
    wait_for(&node, "attached").await;
    // Longer than a claim holds by itself.
    time::sleep(crate::service::ingest::claim::GRACE).await;
    assert!(matches!(claim(&mut client, 2, false).await, claim_response::Outcome::Held(_)));
    drop(words);
    words = attend(&mut client, 1, &["app"]).await;
    wait_for(&node, "awaited").await;
    assert!(matches!(claim(&mut client, 2, false).await, claim_response::Outcome::Granted(_)));
    assert_eq!(client.attend(v1::AttendRequest::default()).await.unwrap_err().code(), Code::InvalidArgument);

    drop(words);
    words = attend(&mut client, 2, &[]).await;
    node.shutdown(TIMEOUT).await;
    let ended = async { while let Ok(Some(_)) = words.message().await {} };
    time::timeout(TIMEOUT, ended).await.expect("whoever attends hears that the node stops");
}

async fn status_of(node: &Node) -> v1::GetStatusResponse {
    let mut client = ClusterClient::new(Channel::new(node.address(), ChannelOptions::default()));
    client.get_status(v1::GetStatusRequest::default()).await.unwrap().into_inner()
}

#[tokio::test]
async fn one_agent_cannot_hide_the_files_of_another() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = start(directory.path()).await;
    let file = |file: String| v1::UnshippedFile { file, problem: "why".to_owned(), ..Default::default() };
    let mut calls = Vec::new();
    for (agent_id, files) in [(1, 3000), (2, 300), (3, 1)] {
        let unshipped = (0..files).map(|number| file(format!("{agent_id}:{number}"))).collect();
        calls.push(client.attend(v1::AttendRequest { agent_id, unshipped, ..Default::default() }).await.unwrap());
    }
    let status = status_of(&node).await;
    assert!(status.unshipped[..3].iter().any(|file| file.file == "3:0"), "{:?}", &status.unshipped[..3]);
    assert_eq!(status.unshipped.len() as u64 + status.more_unshipped, 3301);
    node.shutdown(TIMEOUT).await;
}

#[tokio::test]
async fn a_report_is_as_old_as_the_roll_call_that_it_answers() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = start(directory.path()).await;
    assert!(matches!(claim(&mut client, 1, false).await, claim_response::Outcome::Granted(_)));
    let mut model = Model::new();
    let mut stream = Stream::open(&mut client, 1, 1).await;
    stream.send(&segment(&mut model, 4, 1, 100)).await;
    stream.wait_committed(model.txid).await;
    let confirmed = async || status_of(&node).await.databases[0].agent_status.as_ref().unwrap().confirmed_ms_ago;

    let report = v1::AttendRequest { agent_id: 1, confirmed_ms_ago: Some(60_000), ..Default::default() };
    let mut words = client.attend(report.clone()).await.unwrap().into_inner();
    let roll_call = words.message().await.unwrap().unwrap().roll_call.unwrap();
    let asked = time::Instant::now();
    assert_eq!(confirmed().await, None, "nobody has asked for that report, so it has no date");
    let guessed = v1::RollCall { call: roll_call.call ^ 1, ..roll_call };
    let forged = client.report(v1::AttendRequest { roll_call: Some(guessed), ..report.clone() }).await;
    assert_eq!(forged.unwrap_err().code(), Code::FailedPrecondition);

    let delay_ms = asked.elapsed().as_millis() as u64;
    client.report(v1::AttendRequest { roll_call: Some(roll_call), ..report }).await.unwrap();
    assert!(confirmed().await.unwrap() >= 60_000 + delay_ms);
    node.shutdown(TIMEOUT).await;
}
