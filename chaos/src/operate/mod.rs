//! A random operator. It does what the guides describe for `seawall run`, one small step after the other. After each,
//! restores must give what a model says.

mod backups;
mod calendar;
mod machine;
mod model;
mod operator;
mod patience;
mod plan;
mod production;
mod rows;
mod site;

use std::fmt;
use std::path::Path;
use std::time::Instant;

use operator::Operator;
use plan::Step;
pub(crate) use plan::{Move, Plan, Setup, Size, Store};

use crate::stage::Clock;
use crate::tools;

/// The name of the database.
const DATABASE: &str = "app";

/// How a sequence went.
pub(crate) struct Outcome {
    /// The steps that were begun.
    steps: Vec<Step>,
    /// What went wrong in the last of them, or in the checks after it.
    failure: Option<anyhow::Error>,
}

impl Outcome {
    /// How many steps were begun. A plan with so many repeats it.
    pub(crate) fn steps(&self) -> usize {
        self.steps.len()
    }

    /// Whether everything held.
    pub(crate) fn passed(&self) -> bool {
        self.failure.is_none()
    }
}

/// The sequence, and what went wrong.
impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "0. the first start, then 1 row")?;
        (1..).zip(&self.steps).try_for_each(|(number, step)| writeln!(f, "{number}. {step}"))?;
        self.failure.iter().try_for_each(|failure| writeln!(f, "{failure:#}"))
    }
}

/// What `plan` needs but this machine lacks.
pub(crate) fn missing(plan: &Plan) -> Option<String> {
    let clock = || (plan.count(Move::DaysPass) > 0).then(Clock::missing).flatten();
    plan.setup.store.kind().missing().or_else(clock).or_else(|| tools::missing(&[("setpriv", "util-linux")]))
}

/// Plays `plan` with `program`, in the empty `directory`. No step begins after `end`. `say` hears of each one.
pub(crate) fn play(plan: &Plan, program: &Path, directory: &Path, end: Option<Instant>, say: impl Fn(&str)) -> Outcome {
    let mut steps = Vec::new();
    let played = Operator::begin(plan, directory, program).and_then(|mut operator| {
        for &step in plan.steps.iter().take_while(|_| end.is_none_or(|end| Instant::now() < end)) {
            steps.push(step);
            say(&format!("{}. {step}", steps.len()));
            operator.take(step)?;
        }
        operator.finish()
    });
    Outcome { steps, failure: played.err() }
}
