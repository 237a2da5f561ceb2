//! Asks whether the backups are safe, and puts a green answer to the test.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::Value;

use super::Stopper;
use crate::history::{Event, Found, Recorder};
use crate::journal::{self, Journal};
use crate::net::Host;
use crate::restoration;
use crate::stage::Stage;
use crate::tool::{Source, Tool, ToolError};

/// The pause between two questions.
const PERIOD: Duration = Duration::from_secs(2);

/// While health stays green, it is put to the test this often.
const TEST_PERIOD: Duration = Duration::from_secs(10);

/// How long `seawall status` may take.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The pause before a failed restore is repeated: a server that has just started may not be ready.
const SECOND_ATTEMPT: Duration = Duration::from_secs(2);

/// Where and how to run `seawall status`.
pub(crate) struct Question {
    /// Who is asked, as the history calls it.
    pub(crate) through: String,
    /// The program, in the right directory.
    pub(crate) tool: Tool,
    /// Where it runs.
    pub(crate) host: Host,
    /// What follows `status --json`.
    pub(crate) arguments: Vec<OsString>,
}

/// A database at a destination.
struct Backup {
    database: String,
    applications: Vec<String>,
    destination: String,
    source: Source,
}

/// Watches the health of one cluster.
pub(crate) struct HealthWatch {
    tool: Tool,
    operator: Host,
    scratch: PathBuf,
    recorder: Recorder,
    backups: Vec<Backup>,
    /// The lag of each destination in milliseconds, as it was last stated.
    lags_ms: Mutex<BTreeMap<String, u64>>,
    last_test: Mutex<Option<Instant>>,
}

impl HealthWatch {
    /// For a cluster that backs up these databases, each with the applications that write it.
    pub(crate) fn new(stage: &Stage, databases: &BTreeMap<String, Vec<String>>) -> Self {
        let backups = databases.iter().flat_map(|(database, applications)| {
            stage.destinations().iter().map(|destination| Backup {
                database: database.clone(),
                applications: applications.clone(),
                destination: destination.name().to_owned(),
                source: destination.source(database),
            })
        });
        Self {
            tool: stage.tool().clone(),
            operator: stage.operator().clone(),
            scratch: stage.scratch().to_owned(),
            recorder: stage.recorder().clone(),
            backups: backups.collect(),
            lags_ms: Mutex::default(),
            last_test: Mutex::default(),
        }
    }

    /// Asks again and again, until it is stopped.
    pub(crate) fn keep_asking(&self, mut question: impl FnMut() -> Option<Question>, stopper: &Stopper) {
        while !stopper.wait(PERIOD) {
            // The answer is in the history.
            let _ = question().map(|question| self.ask(&question));
        }
    }

    /// Asks once, and puts a green answer to the test however recent the last test is.
    ///
    /// # Errors
    /// Why health is not green.
    pub(crate) fn ask_and_test(&self, question: &Question) -> Result<(), String> {
        *self.last_test.lock() = None;
        self.ask(question)
    }

    fn ask(&self, Question { through, tool, host, arguments }: &Question) -> Result<(), String> {
        let asked_ms = self.recorder.elapsed_ms();
        let (code, status) = tool.health(host, arguments, TIMEOUT).map_err(|error| self.failed("status", &error))?;
        let is_green = status["verdict"] == "safe";
        let said = status["summary"].as_str().unwrap_or_default().to_owned();
        let lags_ms = lags_ms(&status);
        if let Some(backup) = self.backups.iter().find(|backup| is_green && !lags_ms.contains_key(&backup.destination))
        {
            self.complain("status", format!("it is green, but states no lag for {}", backup.destination));
        }
        self.lags_ms.lock().extend(lags_ms);
        let (through, view, exit_code) = (through.clone(), "status".to_owned(), Some(code));
        self.recorder.record(Event::HealthSeen { through, view, asked_ms, is_green, said: said.clone(), exit_code });
        if !is_green {
            return Err(said);
        }
        self.test(asked_ms);
        Ok(())
    }

    /// Takes in what another view of the same health said when it was asked at `asked_ms`.
    pub(crate) fn saw(&self, through: &str, view: &str, asked_ms: u64, is_green: bool, said: String) {
        let (through, view) = (through.to_owned(), view.to_owned());
        self.recorder.record(Event::HealthSeen { through, view, asked_ms, is_green, said, exit_code: None });
        if is_green {
            self.test(asked_ms);
        }
    }

    /// Restores from each destination that owes something, unless that was done lately.
    fn test(&self, green_ms: u64) {
        let lags_ms = self.lags_ms.lock().clone();
        let owed = |backup: &Backup| {
            let lag_ms = *lags_ms.get(&backup.destination)?;
            let by = green_ms.checked_sub(lag_ms)?;
            let rows = backup.applications.iter().filter_map(|application| {
                Some((application.clone(), self.recorder.committed_by(&backup.database, application, by)?))
            });
            Some((lag_ms, rows.collect::<Vec<_>>())).filter(|(_, rows)| !rows.is_empty())
        };
        let owing: Vec<&Backup> = self.backups.iter().filter(|backup| owed(backup).is_some()).collect();
        if owing.is_empty() || !self.is_test_due() {
            return;
        }
        for backup in owing {
            let restored = self.restore(backup).or_else(|_| {
                thread::sleep(SECOND_ATTEMPT);
                self.restore(backup)
            });
            // The source may have fallen back meanwhile.
            let Some((lag_ms, rows)) = owed(backup) else { continue };
            for (application, owed) in rows {
                let found = match &restored {
                    Ok(journal) => Found::Journal { rows: journal.seq, chain: journal.chain_at(owed.seq) },
                    Err(message) => Found::Nothing { message: message.clone() },
                };
                let source = backup.destination.clone();
                self.recorder.record(Event::GreenTested { green_ms, lag_ms, application, source, owed, found });
            }
        }
    }

    fn is_test_due(&self) -> bool {
        let mut last = self.last_test.lock();
        let is_due = last.is_none_or(|last| last.elapsed() >= TEST_PERIOD);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }

    fn restore(&self, backup: &Backup) -> Result<Journal, String> {
        let directory = tempfile::tempdir_in(&self.scratch).map_err(|error| error.to_string())?;
        let output = directory.path().join("restored.db");
        let restored = self.tool.restore(&self.operator, &backup.source, &output, restoration::TIMEOUT);
        restored.map_err(|error| self.failed("restore", &error))?;
        let journal = journal::inspect(&output).map_err(|error| error.to_string())?;
        if let Some(problem) = &journal.problem {
            self.complain("restore", format!("{} from {}: {problem}", backup.database, backup.destination));
        }
        Ok(journal)
    }

    /// A command may fail, but must not crash.
    fn failed(&self, command: &str, error: &ToolError) -> String {
        if matches!(error, ToolError::Crashed(_)) {
            self.complain(command, error.to_string());
        }
        error.to_string()
    }

    fn complain(&self, command: &str, line: String) {
        self.recorder.record(Event::Complained { process: format!("seawall {command}"), line });
    }
}

/// The lags that a status states, by destination.
fn lags_ms(status: &Value) -> BTreeMap<String, u64> {
    let destinations = status["destinations"].as_array().map_or(&[][..], Vec::as_slice);
    let lag = |destination: &Value| {
        Some((destination["name"].as_str()?.to_owned(), (destination["max_lag_seconds"].as_f64()? * 1e3) as u64))
    };
    destinations.iter().filter_map(lag).collect()
}
