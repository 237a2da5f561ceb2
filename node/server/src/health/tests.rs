use seawall_proto::v1::{
    AgentStatus, ConfiguredDestination, DestinationStatus, NodeStatus, UnshippedFile, VerificationResult,
};

use super::*;

/// 2023-11-14T22:13:20Z.
const NOW_MS: i64 = 1_700_000_000_000;
const MAX_LAG_MS: u64 = 31_000;

fn node(id: u64) -> NodeStatus {
    let address = format!("h{id}:7400");
    NodeStatus { id, address, reachable: true, disk_free: 9 << 20, disk_reserve: 1 << 20, ..NodeStatus::default() }
}

fn database(name: &str) -> DatabaseStatus {
    let agent = AgentStatus { state: "attached".to_owned(), confirmed_ms_ago: Some(2000), ..AgentStatus::default() };
    let there = DestinationStatus {
        name: "s3".to_owned(),
        state: "healthy".to_owned(),
        watermark: 7,
        proven_ms_ago: Some(MAX_LAG_MS),
        oldest_ms: NOW_MS - 3_600_000,
        newest_ms: NOW_MS - 800,
        ..DestinationStatus::default()
    };
    DatabaseStatus {
        name: name.to_owned(),
        agent: format!("web1:/srv/{name}.db"),
        agent_status: Some(agent),
        destinations: vec![there],
        ..DatabaseStatus::default()
    }
}

fn destination(name: &str, node: u64) -> ConfiguredDestination {
    let url = format!("{name}://shop-backups");
    ConfiguredDestination { name: name.to_owned(), url, is_encrypted: false, max_lag_ms: MAX_LAG_MS, node }
}

fn file(name: &str, path: &str, problem: &str) -> UnshippedFile {
    let (name, file, problem) = (name.to_owned(), format!("web1:{path}"), problem.to_owned());
    UnshippedFile { name, file, problem, waited_ms: 60_000, ..UnshippedFile::default() }
}

/// The health of a cluster with two safe databases, `app` and `shop`, after a `change`.
fn after(change: impl FnOnce(&mut GetStatusResponse)) -> Health {
    let mut status = GetStatusResponse {
        leader: 1,
        nodes: (1..=3).map(node).collect(),
        databases: vec![database("app"), database("shop")],
        destinations: vec![destination("s3", 1)],
        time_ms: NOW_MS,
        ..GetStatusResponse::default()
    };
    change(&mut status);
    Health::of(&status)
}

fn agent(status: &mut GetStatusResponse) -> &mut AgentStatus {
    status.databases[0].agent_status.as_mut().unwrap()
}

fn there(status: &mut GetStatusResponse) -> &mut DestinationStatus {
    &mut status.databases[0].destinations[0]
}

fn lines(health: &Health) -> Vec<String> {
    health.problems().iter().map(ToString::to_string).collect()
}

#[test]
fn the_summary_says_how_far_the_databases_can_be_restored() {
    let health = after(|_| {});
    let expected = "Safe: 2 databases, last commit in s3://shop-backups 0.8 s ago; restorable from \
                    2023-11-14T21:13:20.000Z to 2023-11-14T22:13:19.200Z";
    assert_eq!((health.is_green(), health.summary().as_str(), health.reassurance()), (true, expected, None));
}

#[test]
fn a_status_that_says_nothing_is_not_safe() {
    assert_eq!(Health::of(&GetStatusResponse::default()).summary(), "Not safe: no leader");
}

#[test]
fn each_missing_piece_of_evidence_is_not_safe() {
    type Change = fn(&mut GetStatusResponse);
    let changes: [(&str, Change); 17] = [
        ("cluster", |status| status.leader = 0),
        ("appends", |status| status.problem = "appends are refused: no space".to_owned()),
        ("no-database", |status| status.databases.clear()),
        ("no-destination", |status| status.destinations.clear()),
        ("destination/nas", |status| status.destinations.push(destination("nas", 1))),
        ("destination/nas", |status| status.destinations.push(destination("nas", 2))),
        ("files-unshipped", |status| status.more_unshipped = 1),
        ("agents-behind", |status| status.databases[0].agent_status = None),
        ("agents-behind", |status| agent(status).confirmed_ms_ago = None),
        ("agents-behind", |status| agent(status).confirmed_ms_ago = Some(MAX_LAG_MS + 1)),
        ("agents-behind", |status| agent(status).state = "of a later version".to_owned()),
        ("agents-gone", |status| agent(status).state = "gone".to_owned()),
        ("agents-stopped", |status| agent(status).state = "stopped".to_owned()),
        ("agents-refused", |status| agent(status).refused = "it is too large".to_owned()),
        ("destination/s3", |status| there(status).proven_ms_ago = None),
        ("destination/s3", |status| there(status).proven_ms_ago = Some(MAX_LAG_MS + 1)),
        ("destination/s3", |status| there(status).state = "of a later version".to_owned()),
    ];
    for (index, (about, change)) in changes.into_iter().enumerate() {
        let health = after(change);
        let found: Vec<_> = health.problems().iter().map(|problem| (problem.verdict, &*problem.about)).collect();
        assert_eq!(found, [(Verdict::NotSafe, about)], "change {index}");
    }
}

#[test]
fn a_failed_upload_is_a_risk_until_commits_are_late_but_a_takeover_is_never_safe() {
    let uploader = |state: &str, proven_ms_ago| {
        after(|status| {
            let there = there(status);
            (there.state, there.last_error) = (state.to_owned(), "access denied".to_owned());
            there.proven_ms_ago = Some(proven_ms_ago);
        })
    };
    let failing = uploader("failing", 5000);
    let expected = "At risk since 2023-11-14T22:13:15.000Z: uploads of `app` to s3 do not succeed: access denied";
    assert_eq!(failing.summary(), expected);
    assert!(failing.reassurance().is_some_and(|text| text.starts_with("Backed up so far: 2 databases")));
    let late = uploader("failing", 60_000);
    let expected = "Not safe since 2023-11-14T22:12:20.000Z: s3 lacks recent commits of `app`: access denied";
    assert_eq!((late.summary().as_str(), late.reassurance()), (expected, None));
    assert!(late.is_behind("app", "s3") && !late.is_behind("shop", "s3") && !late.is_unshipped("app"));
    assert!(uploader("fenced", 0).summary().contains("Not safe since 2023-11-14T22:13:20.000Z: another machine has"));
}

#[test]
fn what_is_not_safe_comes_before_what_is_at_risk() {
    let health = after(|status| {
        (status.nodes[0].disk_free, status.nodes[1].reachable, status.nodes[2].disk_free) = (3 << 19, false, 1 << 19);
        status.absent = vec!["h4:7400".to_owned()];
        let found = VerificationResult { problems: 1, text: "damaged".to_owned(), ..VerificationResult::default() };
        there(status).verification = Some(found);
    });
    let expected = [
        "verification found a problem with `app` at s3: damaged; `seawall verify` shows what can still be restored",
        "node 2 at h2:7400 does not answer: start it again, or check its network",
        "the listed machine h4:7400 has no copy of the commits yet: start Seawall there, with the same list; if it \
         runs, the others' logs say why it cannot join",
        "disk full on node 3: 512.00 KiB left, 1.00 MiB must stay free; free some space, or raise disk.budget",
        "disk almost full on node 1: 1.50 MiB left; below 1.00 MiB, it takes no new commits; free some space, or \
         raise disk.budget",
    ];
    assert_eq!(lines(&health), expected);
    assert!(health.is_damaged("app", "s3") && health.needs_attention("app") && !health.needs_attention("shop"));
}

#[test]
fn a_file_that_is_not_shipped_is_named_once_with_its_cause() {
    let health = after(|status| {
        (agent(status).state, there(status).proven_ms_ago) = ("gone".to_owned(), None);
        status.unshipped = vec![file("app", "/srv/app.db", "it is not in WAL mode")];
    });
    assert_eq!(lines(&health), ["`app` (web1:/srv/app.db) is not backed up: it is not in WAL mode"]);
    assert!(health.summary().starts_with("Not safe since 2023-11-14T22:12:20.000Z: ") && health.is_unshipped("app"));
}

#[test]
fn another_copy_of_a_safe_database_is_not_safe() {
    let health = after(|status| {
        status.unshipped = vec![file("app", "/old/app.db", "it is old"), file("", "/srv/\u{1b}[2J.db", "no name")];
        status.more_unshipped = 3;
    });
    assert_eq!(lines(&health), ["app, web1:/srv/ [2J.db and 3 more are not backed up: web1:/old/app.db: it is old"]);
}

#[test]
fn files_are_named_without_a_leader() {
    let health = after(|status| {
        (status.leader, status.problem) = (0, "no majority: bring back node 2".to_owned());
        (status.nodes[1].reachable, status.leaderless_ms) = (false, 20_000);
        status.unshipped = vec![file("pay", "/srv/pay.db", "it is not in WAL mode")];
    });
    assert_eq!(health.summary(), "Not safe since 2023-11-14T22:13:00.000Z: no majority: bring back node 2");
    assert_eq!(lines(&health)[1..], ["`pay` (web1:/srv/pay.db) is not backed up: it is not in WAL mode"]);
}

#[test]
fn a_database_that_is_being_removed_needs_no_agent() {
    let health = after(|status| {
        agent(status).state = "stopped".to_owned();
        status.databases[0].removal_ms = NOW_MS + 1;
    });
    assert!(health.summary().starts_with("Safe: 1 database, "), "{health:?}");
}
