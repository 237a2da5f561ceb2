//! Measures how far a database is behind, and how long its WAL is, for operators here and at the leader.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use seawall_host::time::{self, Instant};
use seawall_host::{local, task};
use seawall_proto::database_name::DatabaseName;

use crate::capture::with_wal;
use crate::ship::Shared;
use crate::status::DatabaseState;

/// How often this is measured.
const EVERY: Duration = Duration::from_secs(5);

/// Observes the database at `path` until it is no longer shipped.
pub(crate) async fn observe(path: PathBuf, name: DatabaseName, shared: Arc<Shared>) {
    let (mut unanswered, mut behind) = (None, Duration::ZERO);
    loop {
        let source = path.clone();
        let wal = task::blocking(move || local::stat(&with_wal(&source).1).ok().flatten()).await;
        let wal_bytes = wal.ok().flatten().map_or(0, |wal| wal.len);
        shared.update(|status| (status.behind, status.wal_bytes) = (behind, wal_bytes));
        show(&name, &shared);
        // A sync by the agent itself: once it is answered, everything that was committed before it is on a majority.
        let asking = || shared.request().map(|answer| (Instant::now(), answer));
        let Ok((asked, mut answer)) = unanswered.take().map_or_else(asking, Ok) else { break };
        let next = Instant::now() + EVERY;
        behind = match time::timeout_at(next, &mut answer).await {
            Ok(Ok(Ok(_))) => {
                show(&name, &shared);
                time::sleep_until(next).await;
                Duration::ZERO
            }
            Ok(_) => break,
            Err(time::Elapsed) => {
                unanswered = Some((asked, answer));
                asked.elapsed()
            }
        };
    }
    show_at_rest(&name, &shared);
}

/// Shows a database that is not observed, because it is completely shipped, or no longer shipped.
pub(crate) fn show_at_rest(name: &DatabaseName, shared: &Shared) {
    shared.update(|status| (status.behind, status.wal_bytes) = (Duration::ZERO, 0));
    show(name, shared);
}

fn show(name: &DatabaseName, shared: &Shared) {
    let status = shared.status();
    let labels = [("database", name.to_string())];
    metrics::gauge!("seawall_agent_live", &labels).set(f64::from(u8::from(status.state == DatabaseState::Live)));
    metrics::gauge!("seawall_agent_behind_seconds", &labels).set(status.behind.as_secs_f64());
    metrics::gauge!("seawall_agent_wal_bytes", &labels).set(status.wal_bytes as f64);
    metrics::gauge!("seawall_agent_gathering", &labels).set(f64::from(u8::from(status.gathering)));
}
