//! `chaos operate`.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::ensure;
use clap::{Args, ValueEnum};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use super::progress::Progress;
use super::seawall;
use crate::operate::{self, Move, Plan, Setup, Size, Store};
use crate::stage::run_directory;

/// Play random sequences of what the guides describe for `seawall run`, and check restores after each step. Each set-up
/// gets one sequence. The files of failed ones are kept.
#[derive(Args)]
pub(super) struct Operate {
    /// Decides the sequences, and the order of the set-ups. Random by default.
    #[arg(long)]
    seed: Option<u64>,
    /// How many steps each sequence has.
    #[arg(long, default_value_t = 30)]
    steps: usize,
    /// The moves to choose from.
    #[arg(long, value_delimiter = ',', default_values_t = Move::value_variants().to_vec())]
    moves: Vec<Move>,
    /// Only set-ups with so many machines.
    #[arg(long)]
    machines: Option<Size>,
    /// Only set-ups with this store.
    #[arg(long)]
    store: Option<Store>,
    /// Only set-ups with encryption, or only those without.
    #[arg(long)]
    encrypted: Option<bool>,
    /// Begin no further step or sequence after this long, such as `10m`.
    #[arg(long, value_name = "DURATION", value_parser = humantime::parse_duration)]
    within: Option<Duration>,
    /// The `seawall` program to use instead of building one.
    #[arg(long, value_name = "PATH")]
    seawall: Option<PathBuf>,
}

impl Operate {
    pub(super) fn run(self) -> anyhow::Result<bool> {
        let seed = self.seed.unwrap_or_else(rand::random);
        let mut setups: Vec<Setup> = Setup::all().into_iter().filter(|setup| self.wants(*setup)).collect();
        setups.shuffle(&mut StdRng::seed_from_u64(seed));
        let draw = |setup| Some((setup, Plan::draw(setup, &self.moves, seed, self.steps)?));
        let plans: Vec<(Setup, Plan)> = setups.into_iter().filter_map(draw).collect();
        ensure!(!plans.is_empty(), "none of these moves is possible in these set-ups");
        let program = self.seawall.as_deref().map_or_else(|| seawall::build(&[]), seawall::copy)?;
        let end = self.within.map(|within| Instant::now() + within);
        let mut passed = true;
        for (setup, plan) in plans.iter().take_while(|_| end.is_none_or(|end| Instant::now() < end)) {
            passed &= self.play(&format!("--seed {seed} {setup}"), plan, program.path(), end)?;
        }
        Ok(passed)
    }

    fn wants(&self, setup: Setup) -> bool {
        self.machines.is_none_or(|size| size == setup.size)
            && self.store.is_none_or(|store| store == setup.store)
            && self.encrypted.is_none_or(|is_encrypted| is_encrypted == setup.is_encrypted)
    }

    /// Plays and reports the plan that these `arguments` choose. Returns whether it passed.
    fn play(&self, arguments: &str, plan: &Plan, program: &Path, end: Option<Instant>) -> anyhow::Result<bool> {
        let progress = Progress::new(false);
        if let Some(missing) = operate::missing(plan) {
            progress.print(&format!("skipped: {arguments}\n  {missing}"));
            // In CI, everything that can be installed must be there.
            return Ok(std::env::var_os("CI").is_none());
        }
        let (directory, began, line) = (run_directory(None)?, Instant::now(), progress.begin(arguments));
        let outcome = operate::play(plan, program, &directory, end, |now| line.set_message(now.to_owned()));
        line.finish_and_clear();
        let (steps, seconds) = (outcome.steps(), began.elapsed().as_secs());
        if outcome.passed() {
            fs::remove_dir_all(&directory)?;
            progress.print(&format!("passed: {arguments} --steps {steps} ({seconds} s)"));
            return Ok(true);
        }
        let mut text = format!("failed: {arguments}");
        outcome.to_string().lines().for_each(|line| text.push_str(&format!("\n  {line}")));
        text.push_str(&format!("\n  disks and logs: {}", directory.display()));
        let moves = self.moves.iter().map(Move::to_string).collect::<Vec<_>>().join(",");
        let command = format!("cargo run --release -p chaos -- operate {arguments} --steps {steps} --moves {moves}");
        progress.print(&format!("{text}\n  repeat with: {command}"));
        Ok(false)
    }
}
