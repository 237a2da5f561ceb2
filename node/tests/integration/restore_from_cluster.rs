//! Restores from a cluster in one process: through any node, of states that are only at the destinations, and without a
//! leader.

use std::path::{Path, PathBuf};

use seawall_host::net::{Channel, ChannelOptions};
use seawall_host::time::UnixMillis;
use seawall_node::node::NodeSizes;
use seawall_node::restore::{
    ClusterSource, Outcome, RestoreError, RestoreOptions, Restored, Silent, SourceError, When, restore,
};
use seawall_proto::object_name::Level;
use seawall_proto::position::Txid;
use seawall_proto::segment::SegmentDecoder;
use seawall_proto::v1;
use seawall_proto::v1::restore_client::RestoreClient;
use testkit::history::{EPOCH, History};

use crate::support::nodes::{Cluster, TEST_TIMEOUT};

/// Starts a cluster with one destination.
async fn start() -> Cluster {
    Cluster::start("{ name: local, url: \"file://backups\", upload-interval: 100ms }", NodeSizes::default()).await
}

impl Cluster {
    async fn restore(&self, nodes: &[usize], output: &Path, stale: bool, when: When) -> Result<Restored, RestoreError> {
        let addresses = nodes.iter().map(|node| self.addresses[*node].clone()).collect();
        let source = ClusterSource::new(addresses, "app".parse().unwrap(), stale, ChannelOptions::default());
        let options = RestoreOptions { when, force: true, ..RestoreOptions::new(output) };
        match restore(&source, &options, &Silent).await? {
            Outcome::Restored(restored) => Ok(restored),
            other => panic!("{other:?}"),
        }
    }

    fn client(&self, node: usize) -> RestoreClient<Channel> {
        RestoreClient::new(Channel::new(&self.addresses[node], ChannelOptions::default()))
    }

    /// The image that a node offers for restores, once it has one.
    async fn described_image(&self, node: usize) -> v1::RestoreObject {
        loop {
            let request = v1::DescribeRequest {
                database: "app".to_owned(),
                allow_stale: false,
                include_destinations: false,
                after: None,
            };
            let described = self.client(node).describe(request).await.unwrap().into_inner();
            let snapshot = Level::Snapshot.to_string();
            if let Some(image) = described.objects.into_iter().find(|object| object.level == snapshot) {
                return image;
            }
        }
    }

    fn output(&self) -> PathBuf {
        self.directory.path().join("restored.db")
    }

    async fn check(&self, node: usize, history: &History, when: When, expected: u64) {
        let restored = self.restore(&[node], &self.output(), false, when).await.unwrap();
        let expected = history.position(expected);
        assert_eq!(restored.position, expected, "node {node}, {when:?}, {:?}", restored.sources);
        assert!(std::fs::read(self.output()).unwrap() == history.states[expected.txid.0 as usize].file());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_gives_back_the_newest_state_and_any_earlier_one() {
    let mut cluster = start().await;
    let history = History::random(100, 1);
    cluster.ship(&history, 50).await;
    for node in 0..3 {
        cluster.check(node, &history, When::Newest, 50).await;
    }
    cluster.ship(&history, 100).await;
    for node in 0..3 {
        cluster.check(node, &history, When::Newest, 100).await;
    }
    let uploaded = |status: &v1::GetStatusResponse| {
        status
            .databases
            .iter()
            .any(|database| database.destinations.iter().any(|destination| destination.watermark >= 100))
    };
    cluster.wait(0, uploaded).await;
    // States older than the images come from the destination, through any node.
    for (node, txid) in [(0, 1), (1, 33), (2, 50), (0, 77), (1, 99)] {
        cluster.check(node, &history, When::Txid(Txid(txid)), txid).await;
    }
    cluster.check(2, &history, When::Time(UnixMillis(EPOCH + 60_500)), 60).await;
    // Without the destination, the nodes still have the newest state.
    std::fs::remove_dir_all(cluster.directory.path().join("backups")).unwrap();
    cluster.check(1, &history, When::Newest, 100).await;

    // With one node down, the others elect a new leader and continue to serve.
    cluster.nodes[0].take().unwrap().shutdown(TEST_TIMEOUT).await;
    cluster.wait(1, |status| status.leader > 1).await;
    let restored = cluster.restore(&[0, 1], &cluster.output(), false, When::Newest).await.unwrap();
    assert_eq!(restored.position, history.position(100));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_left_alone_gives_what_it_has_only_when_asked_for() {
    let mut cluster = start().await;
    let history = History::random(20, 2);
    cluster.ship(&history, 20).await;
    cluster.check(2, &history, When::Newest, 20).await;
    for index in [0, 1] {
        cluster.nodes[index].take().unwrap().shutdown(TEST_TIMEOUT).await;
    }
    let status = cluster.wait(2, |status| status.problem.contains("no majority")).await;
    assert_eq!((status.leader, status.databases[0].name.as_str()), (0, "app"));
    let error = cluster.restore(&[2], &cluster.output(), false, When::Newest).await.unwrap_err();
    assert!(matches!(error, RestoreError::Source(SourceError::Unusable { .. })), "{error}");
    assert!(error.to_string().contains("--allow-stale"), "{error}");
    let restored = cluster.restore(&[0, 1, 2], &cluster.output(), true, When::Newest).await.unwrap();
    assert_eq!(restored.position, history.position(20));
    assert!(std::fs::read(cluster.output()).unwrap() == history.states[20].file());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_was_described_is_given_though_the_image_has_gone_on() {
    let cluster = start().await;
    let history = History::random(40, 3);
    cluster.ship(&history, 20).await;
    let described = cluster.described_image(0).await;
    cluster.ship(&history, 40).await;
    // The newest state needs the log, or an image that has been folded further than reported.
    cluster.check(1, &history, When::Newest, 40).await;
    let object = Some(described.clone());
    let request = v1::ReadObjectRequest { database: "app".to_owned(), object, ..Default::default() };
    let mut chunks = cluster.client(0).read_object(request).await.unwrap().into_inner();
    let mut decoder = SegmentDecoder::new();
    while let Some(chunk) = chunks.message().await.unwrap() {
        decoder.push(chunk.data);
        while decoder.next().unwrap().is_some() {}
    }
    let given = decoder.finish().unwrap();
    assert_eq!((given.header.last.0, given.checksum_after.0), (described.last, described.checksum_after));
    cluster.check(0, &history, When::Txid(Txid(7)), 7).await;
}
