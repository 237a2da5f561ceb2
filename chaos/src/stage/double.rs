//! A second cluster with the same configuration, as if an operator had started it for a test.

use std::fs;
use std::time::Duration;

use anyhow::Context;
use rusqlite::{Connection, OpenFlags};

use super::agent::{Agent, Surroundings};
use super::{INSECURE, Node, Stage, sections};
use crate::application::{Application, Language};
use crate::scenario::Scenario;
use crate::service::Service;

/// How long an application may block the copying of its database.
const BUSY: Duration = Duration::from_secs(5);

/// A node, an agent and an application on the operator's host, with a copy of one of the run's databases. They use the
/// run's destinations, but their commits are not in its history.
pub struct Double {
    /// Tries to ship the copy.
    pub agent: Agent,
    /// Writes to the copy.
    pub application: Service,
    node: Node,
}

impl Stage {
    /// Starts a second cluster with a copy of this agent's current database. `number` distinguishes it from others. Its
    /// application is not started yet.
    ///
    /// # Errors
    /// If it cannot be prepared or started.
    pub fn double(&self, agent: &Agent, number: u32) -> anyhow::Result<Double> {
        let directory = self.directory.join(format!("double-{number}"));
        fs::create_dir(&directory)?;
        let (database, path) = (&agent.database, directory.join("copy.db"));
        let source = Connection::open_with_flags(&agent.path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        source.busy_timeout(BUSY)?;
        source.execute("VACUUM INTO ?1", [path.to_str().context("the path is not text")?])?;
        Connection::open(&path)?.query_row("PRAGMA journal_mode = WAL", (), |_| Ok(()))?;

        let (tool, recorder, host) = (&self.tool, &self.recorder, &self.operator);
        let alone = Scenario { nodes: 1, ..self.scenario.clone() };
        let sections = sections(&self.scenario, &self.destinations);
        let node = Node::prepare(1, &directory, &alone, std::slice::from_ref(host), &sections, tool, recorder)?;
        node.set_security(INSECURE)?;
        node.service.start()?;
        let around = Surroundings { cluster: &[node.address()], tool, recorder };
        let of = (database.as_str(), path.as_path());
        let agent = Agent::prepare("double", host.clone(), &directory, of, INSECURE, &around, false)?;
        agent.service.start()?;
        let (name, database) = ("double".to_owned(), database.clone());
        let application = Application { name, language: Language::Python, database, path, rate: 20 };
        let application = Service::new("double", host.clone(), recorder.clone(), move || {
            application.launch(&directory, &directory.join("application.log"), |_| ())
        });
        Ok(Double { agent, application, node })
    }
}

impl Double {
    /// Stops it for good.
    pub fn end(&self, hold: u32) {
        [&self.application, &self.agent.service, &self.node.service].into_iter().for_each(|service| service.kill(hold));
    }
}
