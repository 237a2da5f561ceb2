//! Tells people what needs attention: alerts go to webhooks, and heartbeats to a service that misses them.
//!
//! The leader tells what concerns the cluster. What each webhook was told is part of the replicated state, so another
//! leader, or the same node after a restart, neither repeats it nor forgets to say when it is over. A node that finds
//! no leader tells that itself, with the files that it knows not to be backed up, and notes it in its data directory.

mod message;
mod open_alerts;
mod problems;
mod web_client;
mod webhook;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use prost::Message as _;
use seawall_destination::Secret;
use seawall_host::probe::mutant;
use seawall_host::task::{self, OwnedTask, spawn_owned};
use seawall_host::time::{self, Instant, UnixMillis};
use seawall_host::{disk, random};
use seawall_proto::v1::command::Command;
use seawall_proto::v1::{self, NoteAlertsCommand, NotedAlert};
use seawall_replica::consensus::Replica;
use seawall_server::config::NodeConfig;
use seawall_server::health::{CLUSTER, FILES, Health, Problem};
use seawall_server::node::Node;
use seawall_server::service::cluster::ClusterService;

pub(crate) use self::message::Sender;
use self::problems::Problems;
pub(crate) use self::web_client::{WebClient, host_of};
use self::webhook::Webhook;

/// The cluster is looked at this many times while a problem becomes old enough to be told …
const CHECKS: u32 = 4;
/// … but at least this often.
const RAREST_LOOK: Duration = Duration::from_secs(30);
/// The first look after this time sends the next heartbeats: about one a minute.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(50);
/// How long the cluster may take to note what was told.
const NOTE_TIMEOUT: Duration = Duration::from_secs(5);
/// The file in the data directory with what this node told while there was no leader: the cluster's uuid, as it was
/// told, and a `NoteAlertsCommand`.
const OWN_FILE: &str = "alerts";
/// More than one such alert for each webhook needs.
const MAX_OWN_BYTES: usize = 1 << 16;

/// Tells what needs attention, as `node` sees it, until the returned task is dropped; `None` if nobody is to be told.
pub(crate) fn start(NodeConfig { alerts: config, data_dir, .. }: &NodeConfig, node: &Node) -> Option<OwnedTask> {
    if config.webhooks.is_empty() && config.heartbeats.is_empty() {
        return None;
    }
    let alerts = Alerts {
        reminder_interval: config.reminder_interval,
        problems: Problems::new(config.after),
        webhooks: config.webhooks.iter().map(Webhook::new).collect(),
        heartbeats: config.heartbeats.iter().map(|url| Heartbeat { url: url.clone(), fails: Arc::default() }).collect(),
        client: WebClient::new(),
        cluster: Arc::clone(node.cluster()),
        replica: node.replica().clone(),
        leads: false,
        uuid: [0; 16],
        own_file: data_dir.join(OWN_FILE),
        own: Vec::new(),
        beat: None,
    };
    let every = (config.after / CHECKS).min(RAREST_LOOK);
    Some(spawn_owned(alerts.run(every)))
}

struct Alerts {
    reminder_interval: Option<Duration>,
    problems: Problems,
    webhooks: Vec<Webhook>,
    heartbeats: Vec<Heartbeat>,
    client: WebClient,
    cluster: Arc<ClusterService>,
    replica: Replica,
    /// Whether this node led when it last looked.
    leads: bool,
    /// The cluster's, as the webhooks were told.
    uuid: [u8; 16],
    own_file: PathBuf,
    /// What that file says.
    own: Vec<NotedAlert>,
    /// When the last heartbeat was sent.
    beat: Option<Instant>,
}

impl Alerts {
    async fn run(mut self, every: Duration) {
        if let Ok(file) = disk::read_file(&self.own_file, MAX_OWN_BYTES).await
            && let Some((uuid, alerts)) = file.split_first_chunk::<16>()
            && let Ok(NoteAlertsCommand { alerts }) = NoteAlertsCommand::decode(alerts)
        {
            self.uuid = *uuid;
            self.own.clone_from(&alerts);
            self.recall(alerts, Instant::now());
        }
        loop {
            self.look().await;
            // Without a leader, each node tells that, but not all at the same moment.
            time::sleep(random::jitter(every)).await;
        }
    }

    /// Looks at the cluster once, and tells what is new.
    async fn look(&mut self) {
        let mut status = self.cluster.survey().await;
        if mutant("alerts-miss-files") {
            status.unshipped.clear();
        }
        let health = Health::of(&status);
        let now = Instant::now();
        // A cluster gets its uuid when it forms. What was told before is over under the same id.
        if self.webhooks.iter().all(Webhook::knows_nothing) {
            self.uuid = self.replica.cluster_uuid().as_ref().try_into().unwrap_or_default();
        }
        let leads = status.leader == self.replica.cluster().id && self.replica.leadership().is_leader;
        let found = if leads { health.problems().to_vec() } else { Vec::from_iter(own_trouble(&health)) };
        if !leads {
            // The rest is told by the leader, which knows from the cluster's notes what was told before.
            self.problems.keep_only(CLUSTER);
            self.webhooks.iter_mut().for_each(|webhook| webhook.open_alerts.keep_only(CLUSTER));
        } else if !self.leads {
            // The leader before may have been this node.
            self.recall(self.replica.noted_alerts(), now);
        }
        self.leads = leads;
        self.problems.update(found, now, UnixMillis::now());

        let sender = &Sender::new(status.cluster, self.uuid);
        let (problems, reminder_interval, client) = (&self.problems, self.reminder_interval, &self.client);
        let webhooks = self.webhooks.iter_mut();
        join_all(webhooks.map(|webhook| webhook.tell(problems, reminder_interval, sender, client, now))).await;
        self.note_own().await;
        if leads {
            self.note().await;
        }
        if leads && health.is_green() {
            self.send_heartbeats(now);
        }
    }

    /// Takes over what was told before.
    fn recall(&mut self, alerts: Vec<NotedAlert>, now: Instant) {
        for noted in alerts {
            if let Some(webhook) = self.webhooks.iter_mut().find(|webhook| webhook.number == noted.webhook) {
                self.problems.recall(&noted, now);
                webhook.open_alerts.recall(noted, now);
            }
        }
    }

    fn open_alerts(&self) -> impl Iterator<Item = NotedAlert> {
        self.webhooks.iter().flat_map(|webhook| webhook.open_alerts.to_notes(webhook.number))
    }

    /// Notes in the data directory what only this node may have told, if that has changed: after a restart, nobody else
    /// could say that it is over. If it fails, the next look tries it again.
    async fn note_own(&mut self) {
        let alerts: Vec<NotedAlert> = self.open_alerts().filter(|noted| noted.about == CLUSTER).collect();
        if alerts == self.own {
            return;
        }
        let file = [&self.uuid[..], &NoteAlertsCommand { alerts: alerts.clone() }.encode_to_vec()].concat();
        match disk::replace_file(&self.own_file, file.into()).await {
            Ok(()) => self.own = alerts,
            Err(error) => tracing::debug!(%error, "cannot note what was told"),
        }
    }

    /// Has the cluster note what was told, if that has changed. If it fails, the next look tries it again.
    async fn note(&self) {
        let alerts: Vec<NotedAlert> = self.open_alerts().collect();
        if alerts == self.replica.noted_alerts() {
            return;
        }
        let command = v1::Command { command: Some(Command::NoteAlerts(NoteAlertsCommand { alerts })) };
        match time::timeout(NOTE_TIMEOUT, self.replica.propose(command, Bytes::new())).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => tracing::debug!(%error, "cannot note what was told"),
            Err(elapsed) => tracing::debug!(%elapsed, "cannot note what was told"),
        }
    }

    /// Sends heartbeats if it is time, and no webhook still waits to hear that a problem is over.
    fn send_heartbeats(&mut self, now: Instant) {
        let is_well = self.webhooks.iter().all(Webhook::knows_nothing);
        if !is_well || self.beat.is_some_and(|before| now - before < HEARTBEAT_INTERVAL) {
            return;
        }
        self.beat = Some(now);
        self.heartbeats.iter().for_each(|heartbeat| heartbeat.beat(&self.client));
    }
}

/// What a node tells by itself if there is no leader: that, and which files are not backed up for another reason.
fn own_trouble(health: &Health) -> Option<Problem> {
    let about = |about: &str| health.problems().iter().find(|problem| problem.about == about);
    let mut trouble = about(CLUSTER)?.clone();
    if let Some(files) = about(FILES) {
        trouble.advice = format!("{}. Also, {files}", trouble.advice);
        trouble.parts.extend(files.parts.iter().cloned());
    }
    Some(trouble)
}

/// The URL of a heartbeat.
struct Heartbeat {
    url: Secret,
    /// Whether the last call failed.
    fails: Arc<AtomicBool>,
}

impl Heartbeat {
    /// Calls the URL. Nobody waits for its answer.
    fn beat(&self, client: &WebClient) {
        let (client, url, fails) = (client.clone(), self.url.clone(), Arc::clone(&self.fails));
        task::spawn(async move {
            let outcome = client.beat(&url).await;
            let failed_before = fails.swap(outcome.is_err(), Ordering::Relaxed);
            if let Err(cause) = outcome
                && !failed_before
            {
                tracing::warn!(host = host_of(&url), cause, "a heartbeat failed; the next one follows in a minute");
            }
        });
    }
}
