//! An operator who meets a refusal, keeps the file, and starts the agent as the message says.

use std::time::Duration;

use seawall_agent::{ClaimOptions, DatabaseState};
use seawall_host::time::{self, Instant};

use crate::stage::{Host, Stage};
use crate::world;

/// How long it may take until all is well: enough for an election, and several claims that wait for destinations.
const PATIENCE: Duration = Duration::from_secs(90);
/// How long a refusal of uploads may outlast its reason.
const RETRY: Duration = Duration::from_secs(8);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Follows the advice of refusals until every file is shipped. Returns whether there was any.
pub(super) async fn follow_for_claims(stage: &Stage) -> bool {
    follow(stage, CHECK_INTERVAL, claims).await
}

/// The same, until no destination refuses uploads either.
pub(super) async fn follow_for_uploads(stage: &Stage) {
    let uploads = |host: &Host| {
        claims(host)?;
        let leader = stage.cluster.leader().and_then(|index| stage.cluster.nodes()[index].node());
        let leader = leader.ok_or("no node leads")?;
        host.application.sources().iter().find_map(|source| leader.upload_error(source.name())).map_or(Ok(()), Err)
    };
    follow(stage, RETRY, uploads).await;
}

/// Fails with what the agent of `host` says about a file that it does not ship yet.
fn claims(host: &Host) -> Result<(), String> {
    let mut all = host.application.sources().iter().map(|source| host.handle(source.name()).map(|it| it.status()));
    match all.find(|status| status.as_ref().is_none_or(|status| status.epoch.0 == 0)) {
        None => Ok(()),
        Some(Some(status)) if status.state == DatabaseState::Refused => Err(status.last_error.unwrap_or_default()),
        Some(status) => Err(format!("the agent says {status:?}")),
    }
}

/// Looks for a `problem` after each `pause`, and restarts the agent whenever that names new options.
async fn follow(stage: &Stage, pause: Duration, problem: impl Fn(&Host) -> Result<(), String>) -> bool {
    let mut has_chosen = false;
    for host in &stage.hosts {
        let (mut claims, deadline) = (ClaimOptions::default(), Instant::now() + PATIENCE);
        loop {
            time::sleep(pause).await;
            let Err(message) = problem(host) else { break };
            if Instant::now() > deadline {
                world::current().violate("the advice of a refusal works", format!("after {claims:?}: {message}"));
                break;
            }
            if add_options(&mut claims, &message) {
                world::current().event("advice", claims.make_newest.len() as u64, || message.clone());
                host.start_agent_with(claims.clone());
                has_chosen = true;
            }
        }
    }
    has_chosen
}

/// The options that `message` names.
pub(super) fn options_in(message: &str) -> ClaimOptions {
    let mut claims = ClaimOptions::default();
    add_options(&mut claims, message);
    claims
}

/// Adds the options that `message` names to `claims`. Returns whether one of them is new.
fn add_options(claims: &mut ClaimOptions, message: &str) -> bool {
    let before = (claims.is_forced, claims.make_newest.len());
    claims.is_forced |= message.contains("--take-over");
    for generation in message.split("--make-newest ").skip(1).filter_map(|rest| rest.get(..16)?.parse().ok()) {
        if !claims.make_newest.contains(&generation) {
            claims.make_newest.push(generation);
        }
    }
    before != (claims.is_forced, claims.make_newest.len())
}
