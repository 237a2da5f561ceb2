//! Tokens: who may call what, for which databases, and until when.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use seawall_host::task;
use seawall_host::time::{self, Instant, UnixMillis};
use seawall_node::reconfigure::keep_tokens;
use seawall_node::restore::show_time;
use seawall_node::security::{Action, RULES, Requirement, Role, Token};
use seawall_proto::v1;
use seawall_proto::v1::append_request::Message;
use seawall_proto::v1::restore_client::RestoreClient;
use tonic::Code;

use crate::support::seawall;
use crate::support::secured::{Caller, Secured, TEST_TIMEOUT, entry, framed};

fn tokens<const N: usize>() -> [Token; N] {
    seawall_host::real::install();
    std::array::from_fn(|_| Token::generate())
}

/// Every call of the protocol, and one that does not exist.
fn paths() -> impl Iterator<Item = &'static str> {
    RULES.iter().map(|rule| rule.path).chain(["/seawall.v1.Ingest/Nothing", "/", "/grpc.health.v1.Health/Check"])
}

#[tokio::test]
async fn nothing_is_answered_without_a_token() {
    let [known, unknown] = tokens();
    let it = Secured::start(&[entry("a", &known, "\"**\"", "write, restore, admin")], "").await;
    for role in [Role::Agent, Role::Client] {
        let files = it.issue(role, "stranger");
        for token in [None, Some(&unknown)] {
            let mut messages = std::collections::BTreeSet::new();
            for path in paths() {
                // Each on a separate connection, because a connection with many refusals is closed.
                let answer = it.call_as(&files, token).await.raw(path, framed(b"")).await.unwrap();
                assert_eq!(answer.code, Code::Unauthenticated, "{path}: {}", answer.message);
                assert!(answer.body.is_empty(), "{path}");
                messages.insert(answer.message);
            }
            assert_eq!(messages.len(), 1, "all refusals must be equal: {messages:?}");
        }
    }
    assert_eq!(it.call(Role::Agent, Some(&known)).await.databases().await.unwrap(), [] as [&str; 0]);
}

#[tokio::test]
async fn calls_of_nodes_want_a_certificate_of_a_node_and_no_token_stands_in_for_it() {
    let [all] = tokens();
    let it = Secured::start(&[entry("all", &all, "\"**\"", "write, restore, admin")], "").await;
    let (agent, node) = (it.call(Role::Agent, Some(&all)).await, it.call(Role::Node, None).await);
    for rule in RULES {
        let by_token = agent.raw(rule.path, framed(b"")).await.unwrap();
        let by_node = node.raw(rule.path, framed(b"")).await.unwrap();
        match rule.need {
            Requirement::Node => {
                assert_eq!(by_token.code, Code::PermissionDenied, "{}: {}", rule.path, by_token.message);
                assert!(by_token.message.contains("only%20nodes"), "{}", by_token.message);
            }
            Requirement::Elsewhere => assert_eq!(by_token.code, Code::Unimplemented, "{}", rule.path),
            Requirement::Action(_) | Requirement::Token => {
                let refused = [Code::PermissionDenied, Code::Unauthenticated, Code::Unimplemented];
                assert!(!refused.contains(&by_token.code), "{}: {}", rule.path, by_token.message);
            }
        }
        let denied = [Code::PermissionDenied, Code::Unauthenticated, Code::Internal];
        assert!(!denied.contains(&by_node.code), "{}: {:?} {}", rule.path, by_node.code, by_node.message);
    }
}

#[tokio::test]
async fn a_token_allows_its_actions_only() {
    let [write, restore, admin] = tokens();
    let entries = [
        entry("writer", &write, "\"**\"", "write"),
        entry("reader", &restore, "\"**\"", "restore"),
        entry("operator", &admin, "\"**\"", "admin"),
    ];
    let it = Secured::start(&entries, "").await;
    for (token, action) in [(&write, Action::Write), (&restore, Action::Restore), (&admin, Action::Admin)] {
        let caller = it.call(Role::Client, Some(token)).await;
        for rule in RULES {
            let Requirement::Action(needed) = rule.need else { continue };
            let answer = caller.raw(rule.path, framed(b"")).await.unwrap();
            assert_eq!(answer.code == Code::PermissionDenied, needed != action, "{}: {}", rule.path, answer.message);
        }
        assert!(caller.databases().await.is_ok(), "everybody with a token sees how the cluster stands");
    }
}

/// The answers of all calls that name a database.
async fn asked_of(caller: &Caller, database: &str) -> Vec<(&'static str, Code, String)> {
    let database = database.to_owned();
    let mut ingest = caller.ingest();
    let mut restore = RestoreClient::new(caller.channel.clone());
    let open = v1::AppendOpen { database: database.clone(), incarnation: 1, epoch: 1, agent_id: 7, database_bytes: 0 };
    let open = futures::stream::iter([v1::AppendRequest { message: Some(Message::Open(open)) }]);
    let appended = match ingest.append(open.chain(futures::stream::pending())).await {
        // An accepted stream sends nothing until there is news.
        Ok(answers) => match time::timeout(Duration::from_millis(300), answers.into_inner().message()).await {
            Ok(answer) => answer.map(|_| ()),
            Err(time::Elapsed) => Ok(()),
        },
        Err(status) => Err(status),
    };
    let hashes = v1::PageHashesRequest { database: database.clone(), incarnation: 1, txid: 0 };
    let hashes = match ingest.page_hashes(hashes).await {
        Ok(chunks) => chunks.into_inner().message().await.map(|_| ()),
        Err(status) => Err(status),
    };
    let head = v1::GetHeadRequest { database: database.clone(), allow_stale: false };
    let stale = v1::GetHeadRequest { allow_stale: true, ..head.clone() };
    let receipt = v1::AwaitReceiptRequest { database: database.clone(), ..Default::default() };
    let describe = |include_destinations| v1::DescribeRequest {
        database: database.clone(),
        allow_stale: true,
        include_destinations,
        after: None,
    };
    let object = v1::RestoreObject { source: "node".to_owned(), level: "snapshot".to_owned(), ..Default::default() };
    let object = v1::ReadObjectRequest { database: database.clone(), object: Some(object), ..Default::default() };
    let object = match restore.read_object(object).await {
        Ok(chunks) => chunks.into_inner().message().await.map(|_| ()),
        Err(status) => Err(status),
    };
    let outcomes = [
        ("Claim", caller.claim(&database).await.map(|_| ())),
        ("Append", appended),
        ("PageHashes", hashes),
        ("GetHead", ingest.get_head(head).await.map(|_| ())),
        ("GetHead, stale", ingest.get_head(stale).await.map(|_| ())),
        ("AwaitReceipt", ingest.await_receipt(receipt).await.map(|_| ())),
        ("Describe", restore.describe(describe(false)).await.map(|_| ())),
        ("Describe, wide", restore.describe(describe(true)).await.map(|_| ())),
        ("ReadObject", object),
    ];
    let results = outcomes.into_iter().map(|(call, outcome)| match outcome {
        Ok(()) => (call, Code::Ok, String::new()),
        Err(status) => (call, status.code(), status.message().replace(&database, "NAME")),
    });
    results.collect()
}

#[tokio::test]
async fn another_agents_token_gives_nothing_and_does_not_tell_what_there_is() {
    let [mine, other] = tokens();
    let entries = [
        entry("mine", &mine, "app, \"tenants/*\"", "write, restore"),
        entry("other", &other, "secret", "write, restore"),
    ];
    let it = Secured::start(&entries, "").await;
    let (mine, other) = (it.call(Role::Agent, Some(&mine)).await, it.call(Role::Agent, Some(&other)).await);
    other.claim("secret").await.unwrap();
    mine.claim("app").await.unwrap();
    mine.claim("tenants/acme").await.unwrap();

    let there = asked_of(&mine, "secret").await;
    let not_there = asked_of(&mine, "nothing").await;
    assert_eq!(there, not_there, "callers must not learn which databases of others exist");
    for (call, code, message) in there {
        assert_eq!(code, Code::PermissionDenied, "{call}: {message}");
        assert!(message.contains("`mine` is not for the database `NAME`"), "{call}: {message}");
    }
    for (call, code, message) in asked_of(&mine, "app").await {
        assert_ne!(code, Code::PermissionDenied, "{call}: {message}");
    }

    let mut seen = mine.databases().await.unwrap();
    seen.sort();
    assert_eq!(seen, ["app", "tenants/acme"]);
    assert_eq!(other.databases().await.unwrap(), ["secret"]);
    let mut all = it.call(Role::Node, None).await.databases().await.unwrap();
    all.sort();
    assert_eq!(all, ["app", "secret", "tenants/acme"]);
}

#[tokio::test]
async fn a_token_that_is_taken_away_ends_the_stream_that_it_opened() {
    let [taken, kept, narrowed] = tokens();
    let entries = [
        entry("taken", &taken, "taken", "write"),
        entry("kept", &kept, "kept", "write"),
        entry("narrowed", &narrowed, "\"narrow*\"", "write"),
    ];
    let it = Secured::start(&entries, "").await;
    let _watch = task::spawn_owned(keep_tokens(
        it.config_file(),
        it.config.clone(),
        Arc::clone(it.node.access()),
        Arc::clone(it.node.quotas()),
    ));
    let callers = [
        it.call(Role::Agent, Some(&taken)).await,
        it.call(Role::Agent, Some(&kept)).await,
        it.call(Role::Agent, Some(&narrowed)).await,
    ];
    let mut streams = [
        callers[0].open_append("taken").await,
        callers[1].open_append("kept").await,
        callers[2].open_append("narrow-1").await,
    ];

    // An invalid configuration changes nothing.
    it.rewrite(&["{ name: taken }".to_owned()]);
    let still = time::timeout(Duration::from_millis(500), streams[0].message()).await;
    assert!(still.is_err(), "{still:?}");

    it.rewrite(&[entry("kept", &kept, "kept", "write"), entry("narrowed", &narrowed, "narrow-2", "write")]);
    let ended = time::timeout(TEST_TIMEOUT, streams[0].message()).await.unwrap().unwrap_err();
    assert_eq!((ended.code(), ended.message()), (Code::Unauthenticated, "the token was revoked"));
    let ended = time::timeout(TEST_TIMEOUT, streams[2].message()).await.unwrap().unwrap_err();
    assert_eq!(ended.code(), Code::PermissionDenied, "{}", ended.message());
    assert_eq!(callers[0].claim("taken").await.unwrap_err().code(), Code::Unauthenticated);
    assert_eq!(callers[2].claim("narrow-1").await.unwrap_err().code(), Code::PermissionDenied);
    assert!(callers[2].claim("narrow-2").await.is_ok());
    let still = time::timeout(Duration::from_millis(200), streams[1].message()).await;
    assert!(still.is_err(), "{still:?}");
    assert!(callers[1].claim("kept").await.is_ok());

    // The last token can be removed like the others.
    let mut last = callers[1].open_append("kept").await;
    it.rewrite(&[]);
    let ended = time::timeout(TEST_TIMEOUT, last.message()).await.unwrap().unwrap_err();
    assert_eq!(ended.code(), Code::Unauthenticated, "{}", ended.message());
}

#[tokio::test]
async fn a_token_that_expires_ends_its_stream_and_says_so() {
    let [token] = tokens();
    let ends = UnixMillis(UnixMillis::now().0 + 4_000);
    let more = format!("expires: \"{}\" }}", show_time(ends));
    let it = Secured::start(&[entry("short", &token, "app", "write").replace('}', &format!(", {more}"))], "").await;
    let caller = it.call(Role::Agent, Some(&token)).await;
    let mut stream = caller.open_append("app").await;
    let ended = time::timeout(TEST_TIMEOUT, stream.message()).await.unwrap().unwrap_err();
    assert_eq!(ended.code(), Code::Unauthenticated);
    assert!(ended.message().contains("the token `short` expired at"), "{}", ended.message());
    assert!(UnixMillis::now() >= ends);
    assert!(caller.claim("app").await.unwrap_err().message().contains("`short` expired"));
    let config = it.config_file();
    let checked = seawall(["node", "--check", "--config", config.to_str().unwrap()]);
    let message = String::from_utf8_lossy(&checked.stderr);
    assert!(!checked.status.success() && message.contains("tokens: `short` expired at"), "{message}");
}

#[tokio::test]
async fn a_token_that_is_bound_is_of_no_use_with_another_certificate() {
    let [token] = tokens();
    let bound = entry("bound", &token, "app", "write").replace('}', ", certificate: \"seawall://prod/agent/1\" }");
    let it = Secured::start(&[bound], "").await;
    assert!(it.call(Role::Agent, Some(&token)).await.claim("app").await.is_ok());
    let refused = it.call(Role::Client, Some(&token)).await.claim("app").await.unwrap_err();
    assert_eq!(refused.code(), Code::Unauthenticated);
    assert!(refused.message().contains("`bound` is bound to another certificate"), "{}", refused.message());
}

#[tokio::test]
async fn a_call_that_waits_ends_with_its_token() {
    let [token] = tokens();
    let destination = "destinations: [ { name: local, url: \"file://backups\" } ]";
    let it = Secured::start(&[entry("a", &token, "app", "write")], destination).await;
    let _watch = task::spawn_owned(keep_tokens(
        it.config_file(),
        it.config.clone(),
        Arc::clone(it.node.access()),
        Arc::clone(it.node.quotas()),
    ));
    let caller = it.call(Role::Agent, Some(&token)).await;
    let claimed = caller.claim("app").await.unwrap().outcome;
    let Some(v1::claim_response::Outcome::Granted(granted)) = claimed else { panic!("{claimed:?}") };
    let incarnation = granted.head.unwrap().incarnation;
    // Transaction 1 will never arrive.
    let receipt = v1::AwaitReceiptRequest {
        database: "app".to_owned(),
        incarnation,
        txid: 1,
        timeout_ms: u32::MAX,
        ..Default::default()
    };
    let mut ingest = caller.ingest();
    let waiting = task::spawn(async move { ingest.await_receipt(receipt).await });
    // Calls on a connection are received in order, so the previous one has arrived.
    assert!(caller.databases().await.is_ok());
    it.rewrite(&[]);
    let ended = time::timeout(TEST_TIMEOUT, waiting).await.expect("it keeps waiting").unwrap().unwrap_err();
    assert_eq!(ended.code(), Code::Unauthenticated, "{}", ended.message());
}

#[tokio::test]
async fn a_token_in_a_file_is_exchanged_by_writing_another_into_it() {
    let [old, new] = tokens();
    seawall_host::real::install();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("token");
    std::fs::write(&file, format!("{}\n", old.reveal())).unwrap();
    let by_file = format!("{{ name: a, token-file: \"{}\", databases: [ a ], actions: [ write ] }}", file.display());
    let it = Secured::start(&[by_file], "").await;
    let _watch = task::spawn_owned(keep_tokens(
        it.config_file(),
        it.config.clone(),
        Arc::clone(it.node.access()),
        Arc::clone(it.node.quotas()),
    ));
    assert!(it.call(Role::Agent, Some(&old)).await.databases().await.is_ok());
    assert!(it.call(Role::Agent, Some(&new)).await.databases().await.is_err());
    std::fs::write(&file, new.reveal()).unwrap();
    let deadline = Instant::now() + TEST_TIMEOUT;
    while it.call(Role::Agent, Some(&new)).await.databases().await.is_err() {
        assert!(Instant::now() < deadline, "the new token is not taken");
        time::sleep(Duration::from_millis(100)).await;
    }
    assert!(it.call(Role::Agent, Some(&old)).await.databases().await.is_err());
    // An empty file has no token, so the previous token is no longer accepted.
    std::fs::write(&file, "\n").unwrap();
    let deadline = Instant::now() + TEST_TIMEOUT;
    while it.call(Role::Agent, Some(&new)).await.databases().await.is_ok() {
        assert!(Instant::now() < deadline, "the token is still taken");
        time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test]
async fn guessing_is_slow_and_costs_the_connection() {
    let [known] = tokens();
    let it = Secured::start(&[entry("a", &known, "a", "write")], "").await;
    let files = it.issue(Role::Agent, "guesser");
    let guesser = it.call_as(&files, Some(&Token::generate())).await;
    let began = Instant::now();
    for _ in 0..5 {
        assert_eq!(guesser.databases().await.unwrap_err().code(), Code::Unauthenticated);
    }
    // 50, 100, 200, 400, 800 ms.
    assert!(began.elapsed() >= Duration::from_millis(1_500), "{:?}", began.elapsed());
    futures::future::join_all((0..6).map(|_| guesser.databases())).await;
    // On that connection, every further answer would be delayed by two seconds, so this uses another one.
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        let began = Instant::now();
        assert!(guesser.databases().await.is_err());
        if began.elapsed() < Duration::from_secs(2) {
            break;
        }
        assert!(began < deadline, "the connection stays open");
    }
    assert!(it.call(Role::Agent, Some(&known)).await.databases().await.is_ok(), "others are not held up");
}

#[tokio::test]
async fn a_command_that_is_refused_for_its_token_does_not_try_again() {
    let [writer] = tokens();
    let it = Secured::start(&[entry("writer", &writer, "\"**\"", "write")], "").await;
    let (files, token) = (it.issue(Role::Client, "writer"), it.directory.path().join("writer.token"));
    std::fs::write(&token, writer.reveal()).unwrap();
    // Without a refusal, it would run for ten minutes.
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_seawall"));
    command.args(["cluster", "remove-node", "1", "--cluster", &it.address().to_string()]);
    command.arg("--tls-ca").arg(files.ca).arg("--tls-cert").arg(files.cert).arg("--tls-key").arg(files.key);
    command.arg("--token-file").arg(token);
    let output = time::timeout(TEST_TIMEOUT, task::blocking(move || command.output().unwrap())).await.unwrap().unwrap();
    let message = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{message}");
    assert!(message.contains("the token `writer` is not for admin"), "{message}");
}
