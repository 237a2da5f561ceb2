//! Reads the logs of programs.

use std::time::SystemTime;

use serde::Deserialize;

/// What must never be in a log.
const COMPLAINTS: [&str; 2] = ["panicked at", "has overflowed its stack"];

/// Errors that SQLite must never return to an application that has its database to itself. The harness does not fill
/// the disks of applications, and no application blocks another for as long as its busy time-out.
const DISTURBANCES: [&str; 5] = [
    "database is locked",
    "disk I/O error",
    "database disk image is malformed",
    "file is not a database",
    "attempt to write a readonly database",
];

/// A log message that matters for the verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Said {
    /// Something that must never be logged.
    Complaint(String),
    /// An agent was granted a claim.
    Claim {
        /// The database.
        database: String,
        /// The epoch that it was granted.
        epoch: u64,
        /// When it was logged.
        time: SystemTime,
        /// The head's txid.
        txid: u64,
    },
}

#[derive(Deserialize)]
struct Line {
    timestamp: String,
    fields: Claimed,
}

#[derive(Deserialize)]
struct Claimed {
    message: String,
    database: String,
    epoch: u64,
    txid: u64,
}

/// What a line of a log says, if it matters for the verdict.
pub(crate) fn said(line: &str) -> Option<Said> {
    if COMPLAINTS.iter().any(|complaint| line.contains(complaint)) {
        return Some(Said::Complaint(line.to_owned()));
    }
    let Line { timestamp, fields: Claimed { message, database, epoch, txid } } = serde_json::from_str(line).ok()?;
    let time = humantime::parse_rfc3339(&timestamp).ok()?;
    (message == "claimed").then_some(Said::Claim { database, epoch, time, txid })
}

/// The error with which a program has ended, from its error output. It may have several lines.
pub(crate) fn error_message(output: &str) -> Option<&str> {
    let mut starts = output.rmatch_indices("seawall: ").map(|(start, _)| start);
    starts.find(|&start| start == 0 || output[..start].ends_with('\n')).map(|start| output[start..].trim_end())
}

/// Whether a line of an application's log shows that something interfered with its database.
pub(crate) fn tells_of_disturbance(line: &str) -> bool {
    DISTURBANCES.iter().any(|disturbance| line.contains(disturbance))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_application_is_disturbed_by_others_alone() {
        assert!(tells_of_disturbance("application-1: OperationalError: database is locked; trying again"));
        assert!(!tells_of_disturbance("application-1: OperationalError: unable to open database file; trying again"));
    }

    #[test]
    fn an_error_message_has_all_its_lines_and_none_of_the_log() {
        let log = "2026-11-22T20:00:00Z  WARN seawall: cannot ship `app`\n";
        assert_eq!(error_message(log), None);
        assert_eq!(error_message(&format!("{log}seawall: choose:\n  one\n")), Some("seawall: choose:\n  one"));
    }

    #[test]
    fn hears_claims_and_panics_and_nothing_else() {
        let line = r#"{"timestamp":"2026-11-22T20:00:00Z","level":"INFO","fields":{"message":"claimed","database":"app",
            "epoch":2,"generation":"0199c3a1f20bc4de","txid":17},"target":"seawall_agent::ship::driver"}"#;
        let time = humantime::parse_rfc3339("2026-11-22T20:00:00Z").unwrap();
        let claim = Said::Claim { database: "app".to_owned(), epoch: 2, time, txid: 17 };
        assert_eq!(said(line), Some(claim));
        assert_eq!(said(&line.replace("claimed", "trouble")), None);
        assert!(matches!(said("thread 'main' panicked at src/main.rs:1:1:"), Some(Said::Complaint(_))));
        assert_eq!(said("2026-11-22T20:00:00Z  INFO seawall_server::node: started"), None);
    }
}
