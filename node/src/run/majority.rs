//! Waits for a majority of the machines. Only they know for certain which state of a database is the newest.

use std::time::Duration;

use seawall_host::shell_word;
use seawall_host::time::{self, Instant};
use seawall_replica::consensus::Replica;

use super::StartUp;
use super::own_files::check_own_files;
use super::waiting::{FIRST_NOTICE, NOT_YET, REMINDER_INTERVAL};

/// How long the machine that ran the application last waits for the others.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the leader may take to show that it has a majority.
const PROOF_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// What the start of the application relies on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Authority {
    /// A majority answers.
    Majority,
    /// None does, but this machine's files are the newest that it can see.
    OwnFiles,
}

/// Waits without a limit, unless this machine can start on its own files. The log says why, and what to do.
pub(super) async fn wait_for_majority(start_up: &StartUp<'_>) -> Authority {
    let (replica, began) = (start_up.node.replica(), Instant::now());
    if is_led_by(replica, began + FIRST_NOTICE).await {
        return Authority::Majority;
    }
    tell(start_up, "it waits for the other machines").await;
    if is_led_by(replica, began + MAJORITY_TIMEOUT).await {
        return Authority::Majority;
    }
    // Only once: a newer state is still there when its source no longer answers.
    let Err(obstacle) = check_own_files(start_up).await else {
        tracing::warn!(
            "starting the application without a majority of the machines, on the files that it used here last. Its \
             commits are not backed up until the others are back. {}",
            way_out(start_up)
        );
        return Authority::OwnFiles;
    };
    loop {
        tell(start_up, &format!("it needs the other machines, because {obstacle}")).await;
        if is_led_by(replica, Instant::now() + REMINDER_INTERVAL).await {
            return Authority::Majority;
        }
    }
}

/// Whether a leader with a majority answers by the `deadline`. After a restart, a node names one that may be long gone.
async fn is_led_by(replica: &Replica, deadline: Instant) -> bool {
    let led = async {
        while replica.leadership().leader_address.is_none() || replica.read_index(PROOF_TIMEOUT).await.is_err() {
            time::sleep(POLL_INTERVAL).await;
        }
    };
    time::timeout_at(deadline, led).await.is_ok()
}

async fn tell(start_up: &StartUp<'_>, reason: &str) {
    let problem = start_up.node.cluster().survey().await.problem;
    let cause = Some(problem.as_str()).filter(|problem| !problem.is_empty());
    tracing::warn!(cause, "{NOT_YET}: {reason}. {}", way_out(start_up));
}

fn way_out(start_up: &StartUp<'_>) -> String {
    let StartUp { node, config_file, .. } = start_up;
    let file = std::path::absolute(config_file).unwrap_or_else(|_| config_file.to_path_buf());
    let is_encrypted = node.destinations().list().iter().any(|named| named.destination.encryption().is_some());
    let (lost, options) = match node.replica().cluster_uuid().is_empty() {
        true if is_encrypted => ("all machines were lost", " --from-destinations --identity KEY_FILE"),
        true => ("all machines were lost", " --from-destinations"),
        false => ("they are lost for good", ""),
    };
    format!(
        "Start Seawall on them. If {lost}, stop it here, run `seawall cluster recover{options} --config {}`, and start \
         it again",
        shell_word(&file.to_string_lossy())
    )
}
