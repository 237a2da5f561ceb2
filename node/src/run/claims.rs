//! Keeps the application from starting on a file that the cluster refuses.

use std::time::Duration;

use seawall_agent::{DatabaseState, DatabaseStatus, Databases};
use seawall_host::time::{self, Instant};

use super::StartError;
use super::held::GONE_TIMEOUT;
use crate::config::DatabaseConfig;

/// How long the agent may take to read and claim all files.
const CLAIM_TIMEOUT: Duration = Duration::from_mins(5);
/// How long a claim may fail for another reason than the file, such as a missing majority or a quota.
const TROUBLE_TIMEOUT: Duration = Duration::from_secs(20);
const CLAIM_POLL: Duration = Duration::from_millis(10);
/// How many refused files a message names.
const NAMED: usize = 3;

/// Waits until the agent has claimed these databases, and fails if one is refused: the application must not write to it
/// before. A file that cannot be shipped at all does not keep the application from starting, but is a problem in `status`.
pub(super) async fn wait_for_claims(databases: &Databases, files: &[DatabaseConfig]) -> Result<(), StartError> {
    let (began, mut refusals, mut doubted) = (Instant::now(), Vec::new(), None);
    let mut last_claim = began;
    for DatabaseConfig { name, .. } in files {
        loop {
            // A search may not have found it yet.
            let status = databases.get(name).map(|database| database.status());
            let is_troubled = status.as_ref().is_none_or(|status| status.last_error.is_some());
            let DatabaseStatus { state, epoch, is_held, lacks_wal_mode, last_error, .. } = status.unwrap_or_default();
            // A machine that has just died still looks connected to a new leader.
            if state == DatabaseState::Refused || is_held && began.elapsed() >= GONE_TIMEOUT {
                refusals.extend(last_error);
            } else if epoch.0 > 0 && !lacks_wal_mode
                || matches!(state, DatabaseState::Missing | DatabaseState::Unusable)
            {
                last_claim = Instant::now();
            } else if began.elapsed() >= CLAIM_TIMEOUT || is_troubled && last_claim.elapsed() >= TROUBLE_TIMEOUT {
                doubted = doubted.or(Some((name, last_error)));
            } else {
                time::sleep(CLAIM_POLL).await;
                continue;
            }
            break;
        }
    }
    if !refusals.is_empty() {
        let more = refusals.len().saturating_sub(NAMED);
        refusals.truncate(NAMED);
        refusals.extend((more > 0).then(|| format!("{more} more files are refused: the log names them")));
        return Err(StartError(format!("the application was not started, because {}", refusals.join("; "))));
    }
    if let Some((database, cause)) = doubted {
        let cause = cause.unwrap_or_else(|| "the cluster has not accepted this file yet".to_owned());
        tracing::warn!(%database, cause, "starting the application, although another machine may have a newer state");
    }
    Ok(())
}
