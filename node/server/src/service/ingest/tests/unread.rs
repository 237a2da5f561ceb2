//! An agent that ships and reads no answer.

use super::*;

/// More transactions than could wait for answers at any place on the way.
const TRANSACTIONS: u64 = 5_000;

#[tokio::test]
async fn transactions_of_an_agent_that_reads_no_answer_hold_up_nobody() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = start(directory.path()).await;
    assert!(matches!(claim(&mut client, 1, false).await, claim_response::Outcome::Granted(_)));
    let mut model = Model::new();

    // Its window has room for one answer, so that none waits unread on its side.
    let Address::Tcp(address) = node.address() else { panic!("no TCP") };
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{address}")).unwrap();
    let deaf = endpoint.initial_stream_window_size(16).connect().await.unwrap();
    let (requests, receiver) = mpsc::channel(16);
    let open = v1::AppendOpen {
        database: "app".to_owned(),
        incarnation: incarnation(&node).0,
        epoch: 1,
        agent_id: 1,
        database_bytes: 0,
    };
    requests.send(v1::AppendRequest { message: Some(Message::Open(open)) }).await.unwrap();
    let answers = IngestClient::new(deaf).append(ReceiverStream::new(receiver)).await.unwrap().into_inner();

    let shipping = async {
        for number in 0..TRANSACTIONS {
            for part in segment(&mut model, 3, number as u8, 1 << 19) {
                requests.send(v1::AppendRequest { message: Some(Message::Part(part)) }).await.unwrap();
            }
        }
        while head(&mut client).await.0 != head_of(&node, &model) {
            time::sleep(Duration::from_millis(20)).await;
        }
    };
    time::timeout(TIMEOUT, shipping).await.expect("what it ships is committed, and lets go of what it held");
    drop(answers);
    node.shutdown(TIMEOUT).await;
}
