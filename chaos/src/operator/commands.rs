//! Runs an operator's commands until they have the expected result.

use std::time::Duration;

use serde_json::Value;

use super::Operator;
use crate::history::Event;
use crate::stage::Node;
use crate::tool::ToolError;

/// How long a command may run before it is killed and repeated. It is short, so that many commands are interrupted
/// halfway.
const TIMEOUT: Duration = Duration::from_secs(15);

/// The pause between two attempts.
const PAUSE: Duration = Duration::from_millis(500);

/// The time was over before the task was done.
#[derive(Debug, thiserror::Error)]
#[error("there was no time left to finish")]
pub(super) struct GivenUp;

impl Operator<'_> {
    /// Repeats `seawall cluster` with these arguments until it succeeds, and returns its output.
    pub(super) fn insist(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let command = arguments.join(" ");
        self.until(&command, || Ok(self.run(arguments).map_err(|error| error.to_string())?.to_string()))
    }

    /// The same for a command that works on the data directory of a stopped node.
    pub(super) fn insist_at(&self, node: &Node, command: &str) -> anyhow::Result<String> {
        let configuration = node.configuration().to_owned().into();
        let arguments = ["cluster".into(), command.into(), "--yes".into(), "--config".into(), configuration];
        let (tool, host) = (self.stage.tool(), node.service.host());
        self.until(command, || tool.tell(host, &arguments, TIMEOUT).map_err(|error| error.to_string()))
    }

    /// The same for a command that must be refused. Repeats it until it is.
    pub(super) fn is_refused(&self, arguments: &[&str]) -> anyhow::Result<String> {
        let command = arguments.join(" ");
        self.until(&command, || match self.run(arguments) {
            Err(error) if error.to_string().contains(" is refused: ") => Ok(error.to_string()),
            Err(error) => Err(error.to_string()),
            Ok(said) => Err(format!("it was not refused: {said}")),
        })
    }

    /// If a removed node is running, waits until it knows that it was removed.
    pub(super) fn knows_it_was_removed(&self, node: &Node) -> anyhow::Result<()> {
        let what = format!("{} learns that it was removed", node.service.name());
        self.until(&what, || {
            if node.service.pid().is_none() {
                return Ok(());
            }
            let stage = self.stage;
            let status = stage.tool().status(stage.operator(), &node.address(), TIMEOUT);
            let status = status.map_err(|error| error.to_string())?;
            let problems = status["problems"].as_array().map_or(&[][..], Vec::as_slice);
            let mut told = problems.iter().filter_map(|problem| problem["what"].as_str());
            if told.any(|what| what.contains("was removed from the cluster")) {
                Ok(())
            } else {
                Err(status.to_string())
            }
        })
    }

    /// Waits until `seawall status` shows that all members answer and lack nothing.
    pub(super) fn nothing_is_missing(&self) -> anyhow::Result<()> {
        self.until("status", || {
            let stage = self.stage;
            let status = stage.tool().details(stage.operator(), &stage.addresses(), TIMEOUT);
            let status = status.map_err(|error| error.to_string())?;
            let nodes = status.get("nodes").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
            let lacks_nothing = |node: &Value| {
                ["missing", "gaps"].iter().all(|key| node["holdings"][key].as_array().is_some_and(Vec::is_empty))
            };
            if nodes.len() == stage.members().count() && nodes.iter().all(lacks_nothing) {
                Ok(())
            } else {
                Err(status.to_string())
            }
        })
    }

    fn run(&self, arguments: &[&str]) -> Result<Value, ToolError> {
        let stage = self.stage;
        let arguments: Vec<String> = arguments.iter().map(|&argument| argument.to_owned()).collect();
        let outcome = stage.tool().operate(stage.operator(), &stage.addresses(), &arguments, TIMEOUT);
        if let Err(error @ ToolError::Crashed(_)) = &outcome {
            stage
                .recorder()
                .record(Event::Complained { process: "seawall cluster".to_owned(), line: error.to_string() });
        }
        outcome
    }

    /// Repeats `attempt` until it succeeds, and records each new reason for a failure.
    fn until<T>(&self, what: &str, mut attempt: impl FnMut() -> Result<T, String>) -> anyhow::Result<T> {
        let mut last = String::new();
        loop {
            match attempt() {
                Ok(done) => return Ok(done),
                Err(why) if why != last => {
                    let (operation, message) = (self.operation, format!("{what}: {why}"));
                    self.stage.recorder().record(Event::OperationFailed { operation, message });
                    last = why;
                }
                Err(_) => {}
            }
            if self.late.wait(PAUSE) {
                return Err(GivenUp.into());
            }
        }
    }
}
