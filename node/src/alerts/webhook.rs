//! Tells a webhook what it doesn't know yet.

use std::time::Duration;

use seawall_destination::Secret;
use seawall_host::backoff::Backoff;
use seawall_host::task::{self, JoinHandle};
use seawall_host::time::{self, Instant, UnixMillis};
use seawall_proto::checksum::Checksum;
use seawall_proto::position::PageNumber;

use super::message::Sender;
use super::open_alerts::{Alert, OpenAlerts};
use super::problems::Problems;
use super::web_client::{WebClient, host_of};

/// Waits between attempts to reach it.
const FIRST_WAIT: Duration = Duration::from_secs(2);
const MAX_WAIT: Duration = Duration::from_mins(10);
/// How long others wait for its answer. After that, the next look takes the answer.
const PATIENCE: Duration = Duration::from_secs(1);

/// A webhook, and what it knows.
pub(super) struct Webhook {
    url: Secret,
    /// By which the cluster remembers it, without its URL.
    pub(super) number: u64,
    pub(super) open_alerts: OpenAlerts,
    backoff: Backoff,
    /// When it may be tried again.
    not_before: Instant,
    /// What it was sent and has not answered yet.
    unanswered: Option<(Alert, JoinHandle<Result<(), String>>)>,
}

impl Webhook {
    pub(super) fn new(url: &Secret) -> Self {
        Self {
            url: url.clone(),
            number: Checksum::of_page(PageNumber(0), url.reveal().as_bytes()).0,
            open_alerts: OpenAlerts::default(),
            backoff: Backoff::new(FIRST_WAIT, MAX_WAIT),
            not_before: Instant::now(),
            unanswered: None,
        }
    }

    /// Whether it believes that all is well.
    pub(super) fn knows_nothing(&self) -> bool {
        self.open_alerts.is_empty() && self.unanswered.is_none()
    }

    /// Tells it everything that it doesn't know yet. If it can't be reached, it gets what is true by the time it can. If
    /// it doesn't answer soon, call this again later.
    pub(super) async fn tell(
        &mut self,
        problems: &Problems,
        reminder_interval: Option<Duration>,
        sender: &Sender,
        client: &WebClient,
        now: Instant,
    ) {
        loop {
            let (alert, mut answer) = match self.unanswered.take() {
                Some(unanswered) => unanswered,
                None if Instant::now() < self.not_before => return,
                None => {
                    let Some(alert) = self.open_alerts.next(problems, reminder_interval, now) else { return };
                    let message = sender.tell(&alert, UnixMillis::now());
                    let (client, url) = (client.clone(), self.url.clone());
                    (alert, task::spawn(async move { client.post(&url, &message).await }))
                }
            };
            let Ok(answered) = time::timeout(PATIENCE, &mut answer).await else {
                self.unanswered = Some((alert, answer));
                return;
            };
            match answered.unwrap_or_else(|error| Err(error.to_string())) {
                Ok(()) => {
                    self.open_alerts.record_sent(alert, now);
                    self.backoff.reset();
                }
                Err(cause) => {
                    let wait = self.backoff.next_wait();
                    self.not_before = Instant::now() + wait;
                    let host = host_of(&self.url);
                    tracing::warn!(host, cause, ?wait, "a webhook did not take an alert; trying again");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;

    use seawall_server::health::{Problem, Verdict};

    use super::*;

    #[tokio::test]
    #[allow(clippy::disallowed_methods)]
    async fn nobody_waits_for_one_that_does_not_answer() {
        seawall_host::real::install();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut webhook = Webhook::new(&Secret::new(format!("http://{}", listener.local_addr().unwrap())));
        let mut problems = Problems::new(Duration::from_nanos(1));
        let problem = Problem::new(Verdict::AtRisk, "disk/1", "the disk is full", "");
        let now = Instant::from_nanos(2);
        for nanos in 1..=2 {
            problems.update(vec![problem.clone()], Instant::from_nanos(nanos), UnixMillis(0));
        }
        let (client, sender) = (WebClient::new(), Sender::new("test".to_owned(), [0; 16]));
        let telling = webhook.tell(&problems, None, &sender, &client, now);
        time::timeout(5 * PATIENCE, telling).await.unwrap();
        assert!(webhook.open_alerts.is_empty() && !webhook.knows_nothing());

        let (mut call, _) = listener.accept().unwrap();
        call.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n").unwrap();
        webhook.tell(&problems, None, &sender, &client, now).await;
        assert!(!webhook.open_alerts.is_empty(), "its answer was taken");
    }
}
