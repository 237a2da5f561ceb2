//! The health that a node serves to anybody who asks.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use seawall_host::time::Instant;
use seawall_proto::v1::GetStatusResponse;
use tokio::sync::Mutex;

use crate::health::Health;

/// How long an answer is used again.
const FRESH: Duration = Duration::from_secs(1);

/// Asks for the whole status.
type Survey = Box<dyn Fn() -> BoxFuture<'static, GetStatusResponse> + Send + Sync>;

/// The health of the cluster, judged once a second at most, so that frequent requests cost little.
pub struct RecentHealth {
    survey: Survey,
    last: Mutex<Option<(Instant, Arc<Health>)>>,
}

impl RecentHealth {
    /// The health of the status that `survey` returns.
    pub(crate) fn new(survey: Survey) -> Arc<Self> {
        Arc::new(Self { survey, last: Mutex::default() })
    }

    pub(super) async fn get(&self) -> Arc<Health> {
        let mut last = self.last.lock().await;
        if let Some((_, health)) = last.as_ref().filter(|(judged, _)| judged.elapsed() < FRESH) {
            return Arc::clone(health);
        }
        let health = Arc::new(Health::of(&(self.survey)().await));
        *last = Some((Instant::now(), Arc::clone(&health)));
        health
    }
}
