//! `chaos mutants`: checks that the harness finds deliberate defects.

use std::panic::resume_unwind;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use clap::Args;
use rand::seq::SliceRandom;

use super::child::Assignment;
use super::progress::Progress;
use super::seawall::{self, DEFECTS};
use crate::net::Network;
use crate::scenario;
use crate::stage::run_directory;
use crate::verdict::Property;

/// A deliberate defect of the program, and how it must be found.
struct Mutant {
    /// Its name in the program.
    name: &'static str,
    /// The scenario that must find it.
    scenario: &'static str,
    /// It must violate one of these properties.
    violates: &'static [Property],
}

const MUTANTS: [Mutant; 16] = [
    Mutant {
        name: "ack-before-fsync",
        scenario: "the-power-fails-between-commits",
        violates: &[Property::NothingLost, Property::NeverWrong],
    },
    Mutant { name: "stale-epoch-accepted", scenario: "a-second-agent-takes-over", violates: &[Property::OneWriter] },
    Mutant {
        name: "streams-outlive-their-token",
        scenario: "tokens-are-taken-away",
        violates: &[Property::OnlyWhoMay],
    },
    Mutant { name: "token-for-any-database", scenario: "tokens-are-taken-away", violates: &[Property::OnlyWhoMay] },
    Mutant {
        name: "old-copy-followed",
        scenario: "an-applications-machine-is-exchanged",
        violates: &[Property::OneHistory],
    },
    Mutant {
        name: "destinations-not-asked",
        scenario: "an-old-machine-is-first-after-a-loss",
        violates: &[Property::OneHistory],
    },
    Mutant {
        name: "txids-not-skipped",
        scenario: "a-cluster-is-lost-and-begun-anew",
        violates: &[Property::NothingLost, Property::NeverWrong],
    },
    Mutant { name: "takeover-ignored", scenario: "deploys-overlap", violates: &[Property::NothingLost] },
    Mutant { name: "identity-not-checked", scenario: "nodes-are-replaced", violates: &[Property::Membership] },
    Mutant { name: "removed-node-still-heard", scenario: "nodes-come-and-go", violates: &[Property::Membership] },
    Mutant { name: "fenced-file-is-fine", scenario: "mistakes-are-not-green", violates: &[Property::GreenMeansSafe] },
    Mutant { name: "unusable-file-is-fine", scenario: "mistakes-are-not-green", violates: &[Property::GreenMeansSafe] },
    Mutant { name: "alerts-miss-files", scenario: "mistakes-are-not-green", violates: &[Property::GreenMeansSafe] },
    Mutant { name: "fenced-uploads-count", scenario: "mistakes-are-not-green", violates: &[Property::GreenMeansSafe] },
    Mutant {
        name: "absent-machines-are-fine",
        scenario: "mistakes-are-not-green",
        violates: &[Property::GreenMeansSafe],
    },
    Mutant {
        name: "no-destination-is-fine",
        scenario: "mistakes-are-not-green",
        violates: &[Property::GreenMeansSafe],
    },
];

/// How many seeds to try for each defect.
const ATTEMPTS: u64 = 6;

/// Run a program with one deliberate defect at a time, and check that the harness finds each.
#[derive(Args)]
pub(super) struct Mutants {
    /// Only look for this defect.
    #[arg(long, value_name = "NAME")]
    only: Option<String>,
    /// The `seawall` program to use instead of building one. It must be a debug build, or one with the feature
    /// `mutants`.
    #[arg(long, value_name = "PATH")]
    seawall: Option<PathBuf>,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How many defects to look for at once.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=16))]
    jobs: u8,
    /// Start no further defect after this long, such as `5m`. Defects are then tried in random order, so that several
    /// runs cover all of them.
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    within: Option<Duration>,
}

impl Mutants {
    pub(super) fn run(self) -> anyhow::Result<bool> {
        let chosen = |mutant: &&Mutant| self.only.as_ref().is_none_or(|only| only == mutant.name);
        let mut mutants: Vec<_> = MUTANTS.iter().filter(chosen).collect();
        if self.within.is_some() {
            mutants.shuffle(&mut rand::rng());
        }
        ensure!(
            !mutants.is_empty(),
            "there is no such mutant; there are: {}",
            MUTANTS.map(|mutant| mutant.name).join(", ")
        );
        self.seawall.as_deref().map_or(Ok(()), check_has_defects)?;
        if let Some(obstacle) = Network::obstacle() {
            println!("skipped: {obstacle}");
            return Ok(true);
        }
        let seawall = match &self.seawall {
            Some(program) => seawall::copy(program)?,
            None => seawall::build(&["mutants"])?,
        };
        let (next, all_found) = (AtomicUsize::new(0), AtomicBool::new(true));
        let end = self.within.map(|within| Instant::now() + within);
        let look = || -> anyhow::Result<()> {
            while let Some(mutant) = mutants.get(next.fetch_add(1, Ordering::Relaxed)) {
                if end.is_some_and(|end| Instant::now() >= end) {
                    println!("skipped: {}: the time is over", mutant.name);
                } else if !mutant.is_found(seawall.path(), self.seed)? {
                    all_found.store(false, Ordering::Relaxed);
                }
            }
            Ok(())
        };
        thread::scope(|scope| {
            let workers: Vec<_> = (0..self.jobs).map(|_| scope.spawn(look)).collect();
            workers.into_iter().try_for_each(|worker| worker.join().unwrap_or_else(|panic| resume_unwind(panic)))
        })?;
        Ok(all_found.into_inner())
    }
}

/// Refuses a program without deliberate defects, because it would prove nothing.
fn check_has_defects(seawall: &Path) -> anyhow::Result<()> {
    let name = MUTANTS[0].name;
    let output = Command::new(seawall).arg("version").env(DEFECTS, name).output();
    let output = output.with_context(|| format!("cannot run {}", seawall.display()))?;
    ensure!(
        String::from_utf8_lossy(&output.stdout).contains(name),
        "{} has no deliberate defects: it is neither a debug build nor one with the feature `mutants`",
        seawall.display()
    );
    Ok(())
}

impl Mutant {
    /// Tries one seed after another, and prints the result.
    fn is_found(&self, seawall: &Path, first: u64) -> anyhow::Result<bool> {
        let Self { name, scenario, .. } = self;
        for seed in first..first + ATTEMPTS {
            if let Some(violation) = self.hunt(seawall, seed)? {
                println!("found: {name} by {scenario}, seed {seed}: {violation}");
                return Ok(true);
            }
        }
        println!("NOT found: {name} by {scenario}, {ATTEMPTS} seeds");
        Ok(false)
    }

    /// What the defect violates with this seed, if it is one of the expected properties.
    fn hunt(&self, seawall: &Path, seed: u64) -> anyhow::Result<Option<String>> {
        let assignment = Assignment {
            scenario: self.scenario.to_owned(),
            seed,
            span: scenario::named(self.scenario)?.lasts,
            seawall: seawall.to_owned(),
            previous: None,
            on_loopback: false,
            most_restores: 50,
            mutant: Some(self.name.to_owned()),
        };
        let directory = run_directory(None)?;
        let line = Progress::new(false).begin(self.name);
        let verdict = assignment.play(&directory, |now| line.set_message(now.to_owned()));
        line.finish_and_clear();
        std::fs::remove_dir_all(&directory)?;
        let verdict = match verdict {
            Ok(verdict) => verdict,
            Err(error) => {
                // A defect so severe that the run does not finish proves nothing yet.
                eprintln!("{}, seed {seed}: {error:#}", self.name);
                return Ok(None);
            }
        };
        let told = verdict.violations.into_iter().find(|violation| self.violates.contains(&violation.property));
        Ok(told.map(|violation| violation.what))
    }
}
