//! Faults of certificates and tokens, and attempts without the necessary rights.

use std::ffi::OsString;
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use rand::RngExt;

use super::Player;
use super::strike::Undo;
use super::victims::Victim;
use crate::history::Event;
use crate::logs::{Said, said};
use crate::scenario::{Action, AuthorityStep};
use crate::stage::{Agent, Security, Stage};
use crate::tool::{Source, ToolError};

/// How long an unauthorised action is repeated.
const TIMEOUT: Duration = Duration::from_secs(5);

/// How long an agent may take to log a refusal.
const FIRST_MESSAGE: Duration = Duration::from_secs(15);

/// Long enough for a promise if nothing prevents it.
const SHORT: Duration = Duration::from_secs(1);

impl<'a> Player<'a> {
    /// Changes the victims' rights according to `action`.
    ///
    /// # Errors
    /// If this is not possible.
    pub(super) fn strike_rights(
        &mut self,
        fault: u32,
        action: &Action,
        victims: &[Victim<'a>],
    ) -> anyhow::Result<Vec<Undo<'a>>> {
        let stage = self.stage;
        let security = stage.security().context("this scenario has no certificates and tokens")?;
        let certificates = &security.certificates;
        let names: Vec<&'a str> = victims.iter().map(Victim::name).collect();
        match action {
            Action::RenewCertificate => certificates.renew(&names, None)?,
            Action::ExchangeAuthority(AuthorityStep::Add) => certificates.add_authority()?,
            Action::ExchangeAuthority(AuthorityStep::ChangeOver) => certificates.change_over()?,
            Action::ExchangeAuthority(AuthorityStep::Remove) => certificates.remove_authorities()?,
            Action::ShortenCertificate { to } => {
                certificates.renew(&names, Some(*to))?;
                let renew: Undo<'a> = Box::new(move || certificates.renew(&names, None));
                let mut undo = vec![renew];
                if to.is_zero() {
                    for victim in victims {
                        undo.extend(knock_again(stage, fault, victim)?);
                    }
                }
                return Ok(undo);
            }
            _ => {
                let agents = victims.iter().map(|victim| match *victim {
                    Victim::Agent(agent, _) => self.strike_agents_rights(security, fault, action, agent),
                    _ => bail!("it is not an agent"),
                });
                return agents.collect();
            }
        }
        Ok(Vec::new())
    }

    fn strike_agents_rights(
        &mut self,
        security: &'a Security,
        fault: u32,
        action: &Action,
        agent: &'a Agent,
    ) -> anyhow::Result<Undo<'a>> {
        let (stage, tokens, name) = (self.stage, &security.tokens, &agent.database[..]);
        Ok(match action {
            Action::TakeToken => {
                let lines = tokens.take(name);
                stage.hand_out_tokens()?;
                stage.recorder().record(taken(agent));
                let gets_another = self.rng.random_bool(0.5);
                Box::new(move || {
                    let who = format!("{}, whose token was removed,", agent.service.name());
                    Attempts { stage, who, shows: security.shown_by_agent(name, &agent.path) }.restore(name)?;
                    end_without_right(stage, agent);
                    if gets_another {
                        return tokens.exchange(name, || stage.hand_out_tokens());
                    }
                    tokens.give(name, lines);
                    stage.hand_out_tokens()
                })
            }
            Action::ExchangeToken => {
                tokens.exchange(name, || stage.hand_out_tokens())?;
                Box::new(move || {
                    tokens.forget_old(name);
                    stage.hand_out_tokens()
                })
            }
            Action::Trespass => {
                let intruder = stage.intruder(name)?;
                intruder.service.start()?;
                let who = "a caller with a token for another database".to_owned();
                let shows = security.shown_by_agent(Stage::INTRUDER, &intruder.path);
                let attempts = Attempts { stage, who, shows };
                attempts.restore(name)?;
                attempts.remove_node();
                Box::new(move || {
                    wait_for_first_message(&intruder);
                    intruder.service.kill(fault);
                    attempts.shipped(&intruder)
                })
            }
            _ => bail!("this fault does not apply to agents"),
        })
    }
}

/// Waits until an agent has logged how its claim went. It tries for some seconds before it logs a refusal.
fn wait_for_first_message(agent: &Agent) {
    let began = Instant::now();
    while began.elapsed() < FIRST_MESSAGE && std::fs::metadata(agent.log()).is_ok_and(|log| log.len() == 0) {
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Restarts a program, so that it has to authenticate again. For an agent that has lost its right, returns what to
/// record at the end.
fn knock_again<'a>(stage: &'a Stage, fault: u32, victim: &Victim<'a>) -> anyhow::Result<Option<Undo<'a>>> {
    let service = victim.service().context("it is not a program")?;
    service.terminate(fault);
    service.release(fault)?;
    let &Victim::Agent(agent, _) = victim else { return Ok(None) };
    stage.recorder().record(taken(agent));
    Ok(Some(Box::new(move || {
        end_without_right(stage, agent);
        Ok(())
    })))
}

/// Called just before the agent gets its right back. Asks it once more for a promise of what was committed meanwhile.
fn end_without_right(stage: &Stage, agent: &Agent) {
    // The result is in the history.
    let _ = stage.syncs_of(agent).once("quorum", SHORT);
    stage
        .recorder()
        .record(Event::RightGiven { agent: agent.service.name().to_owned(), database: agent.database.clone() });
}

fn taken(agent: &Agent) -> Event {
    Event::RightTaken { agent: agent.service.name().to_owned(), database: agent.database.clone() }
}

/// Attempts of unauthorised actions.
struct Attempts<'a> {
    stage: &'a Stage,
    who: String,
    /// The arguments with the caller's credentials.
    shows: Vec<OsString>,
}

impl Attempts<'_> {
    fn restore(&self, database: &str) -> anyhow::Result<()> {
        let directory = tempfile::tempdir_in(self.stage.scratch())?;
        let url = format!("seawall://{}/{database}", self.stage.addresses());
        let arguments = self.shows.iter().cloned().chain([url.into()]).collect();
        let source = Source { arguments, environment: Vec::new() };
        let output = directory.path().join("stolen.db");
        let outcome = self.stage.tool().restore(self.stage.operator(), &source, &output, TIMEOUT);
        self.record(format!("restore {database}"), outcome);
        Ok(())
    }

    fn remove_node(&self) {
        let addresses = self.stage.addresses();
        let arguments = ["cluster", "remove-node", "1", "--json", "--timeout", "3s", "--cluster", &addresses];
        let arguments: Vec<OsString> = arguments.map(Into::into).into_iter().chain(self.shows.clone()).collect();
        let outcome = self.stage.tool().call(self.stage.operator(), &arguments, TIMEOUT);
        self.record("remove a node".to_owned(), outcome);
    }

    /// Records the result of an agent's attempt, according to its log.
    fn shipped(&self, intruder: &Agent) -> anyhow::Result<()> {
        let log = std::fs::read_to_string(intruder.log()).context("cannot read the log of an agent")?;
        let is_claim = |line: &str| matches!(said(line), Some(Said::Claim { .. }));
        let outcome = match log.lines().any(is_claim) {
            true => Ok(()),
            false => {
                // Now and then, there is no node to refuse it.
                let refusal = log.lines().rev().find(|line| line.contains("token")).or(log.lines().last());
                Err(ToolError::Failed(refusal.unwrap_or_default().to_owned()))
            }
        };
        self.record(format!("ship {}", intruder.database), outcome);
        Ok(())
    }

    fn record<T>(&self, what: String, outcome: Result<T, ToolError>) {
        let refusal = outcome.err().map(|error| error.to_string());
        self.stage.recorder().record(Event::Trespassed { who: self.who.clone(), what, refusal });
    }
}
