//! A caller that claims large sizes or sends too much must not affect others, and no other user may read stored data.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::time::Duration;

use seawall_host::net::{Channel, ChannelOptions};
use seawall_node::node::NodeSizes;
use seawall_proto::v1;
use seawall_proto::v1::ingest_client::IngestClient;
use seawall_proto::v1::restore_client::RestoreClient;
use testkit::history::History;

use crate::support::nodes::{Cluster, TEST_TIMEOUT};
use crate::support::{application, seawall};

const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_object_is_not_as_large_as_whoever_asks_for_it_says() {
    let cluster = Cluster::start("{ name: local, url: \"file://backups\" }", NodeSizes::default()).await;
    cluster.ship(&History::random(3, 1), 3).await;
    let mut client = RestoreClient::new(Channel::new(&cluster.addresses[0], ChannelOptions::default()));
    for size in [u64::MAX, 1 << 62] {
        let object = v1::RestoreObject {
            source: "local".to_owned(),
            start: 1,
            first: 1,
            last: 1,
            level: "0".to_owned(),
            size,
            ..v1::RestoreObject::default()
        };
        let request = v1::ReadObjectRequest { database: "app".to_owned(), object: Some(object), ..Default::default() };
        let mut answer = client.read_object(request).await.unwrap().into_inner();
        let refused = tokio::time::timeout(TEST_TIMEOUT, answer.message()).await.unwrap().unwrap_err();
        assert_eq!(refused.code(), tonic::Code::Aborted, "{refused}");
    }
}

fn bytes_below(path: &Path) -> u64 {
    let entries = fs::read_dir(path).unwrap().map(Result::unwrap);
    let size = |entry: fs::DirEntry| {
        let metadata = entry.metadata().unwrap();
        if metadata.is_dir() { bytes_below(&entry.path()) } else { metadata.len() }
    };
    entries.map(size).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_takes_as_much_of_the_log_as_is_kept_of_it() {
    let cluster = Cluster::start("", NodeSizes::default()).await;
    let leader = cluster.wait(0, |status| status.leader != 0).await.leader;
    let mut client =
        IngestClient::new(Channel::new(&cluster.addresses[leader as usize - 1], ChannelOptions::default()));
    let log = cluster.directory.path().join(format!("n{leader}/log"));
    let before = bytes_below(&log);
    for agent_id in 1..=100 {
        let claim = v1::ClaimRequest {
            database: "app".to_owned(),
            agent_id,
            agent_label: "ä".repeat(25_000),
            take_over: true,
            ..v1::ClaimRequest::default()
        };
        client.claim(claim).await.unwrap();
    }
    let grown = bytes_below(&log) - before;
    assert!(grown < 1 << 20, "{grown} bytes");
}

/// The files at or below `path` that every user of the machine can read.
fn open_to_all(path: &Path) -> Vec<String> {
    let mode = fs::metadata(path).unwrap().permissions().mode();
    if !path.is_dir() {
        return if mode & 0o004 == 0 { Vec::new() } else { vec![path.display().to_string()] };
    }
    let entries = fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
    if mode & 0o001 == 0 { Vec::new() } else { entries.flat_map(|path| open_to_all(&path)).collect() }
}

#[test]
fn copies_are_for_their_owner_and_restores_follow_no_link() {
    let (cluster, database) = crate::support::Cluster::shipping("");
    application::write(&database, 1, Some(5));
    cluster.sync_until_done("app", "all", TIMEOUT);
    let source = format!("file://{}/app", cluster.path("one").display());
    let output = cluster.path("restored.db");
    let restore = || seawall(["restore", "-o", output.to_str().unwrap(), &source]);
    assert!(restore().status.success());
    for path in [cluster.path("n1"), cluster.path("one"), output.clone()] {
        assert_eq!(open_to_all(&path), [""; 0]);
    }

    fs::remove_file(&output).unwrap();
    let victim = cluster.path("victim");
    for planted in [".restored.db.restore", ".restored.db.restore-state"].map(|name| cluster.path(name)) {
        fs::write(&victim, "somebody else's").unwrap();
        let plant: [fn(&Path, &Path) -> std::io::Result<()>; 2] =
            [|to, at| symlink(to, at), |to, at| fs::hard_link(to, at)];
        for plant in plant {
            plant(&victim, &planted).unwrap();
            let refused = restore();
            assert!(String::from_utf8_lossy(&refused.stderr).contains("is a link"), "{refused:?}");
            assert_eq!(fs::read_to_string(&victim).unwrap(), "somebody else's");
            fs::remove_file(&planted).unwrap();
        }
    }
    assert!(restore().status.success());
}
