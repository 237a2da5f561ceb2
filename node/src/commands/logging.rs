//! Logs go to standard error, as text or as JSON. The audit log is part of them, or has its own file.

use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use seawall_host::local;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, fmt};

use super::error::CommandError;

/// The target of the events in the audit log.
const AUDIT: &str = "audit";
/// What libraries log unless asked for: errors. Many of them warn where nothing is wrong, such as about a missing role
/// where there is a key. openraft reports every call to a node that is down, and every call while it stops.
const LIBRARIES: &str = "error,openraft::raft=off";

/// How to log.
#[derive(Args)]
pub(super) struct LoggingArgs {
    /// Log as text, or as JSON with one object per line.
    #[arg(help_heading = "Logging", long, global = true, value_enum, default_value_t = LogFormat::Text)]
    log_format: LogFormat,
    /// What to log: error, warn, info, debug or trace; or a filter that includes libraries, such as
    /// `info,seawall=debug` [default: $RUST_LOG, or info for services and warn for other commands].
    #[arg(help_heading = "Logging", long, global = true, value_name = "LEVEL", value_parser = level_or_filter)]
    log_level: Option<String>,
}

#[derive(Clone, Copy, ValueEnum)]
enum LogFormat {
    Text,
    Json,
}

impl LoggingArgs {
    /// Starts logging. `default` applies if neither the command line nor the environment says what to log. The audit
    /// log goes to the file `audit`, if there is one, whatever else is logged. With `is_plain`, the text
    /// leaves out the audit log and the names of modules, unless more than `info` is asked for.
    ///
    /// # Errors
    /// That file cannot be written.
    pub(super) fn install(&self, default: &str, audit: Option<&Path>, is_plain: bool) -> Result<(), CommandError> {
        let directives = self.log_level.clone().or_else(|| std::env::var("RUST_LOG").ok());
        let is_plain = is_plain && matches!(self.log_format, LogFormat::Text) && !wants_details(directives.as_deref());
        let without_audit = if is_plain { format!(",{AUDIT}=off") } else { String::new() };
        let filter = EnvFilter::builder().parse_lossy(filter(directives.as_deref(), default) + &without_audit);
        // The terminal that standard error belongs to may be gone.
        let logs = fmt::layer().with_writer(io::stderr).log_internal_errors(false);
        let logs: Box<dyn Layer<Registry> + Send + Sync> = match self.log_format {
            LogFormat::Text => {
                let has_colours = io::stderr().is_terminal();
                logs.with_target(!is_plain).with_ansi(has_colours).with_writer(TextLog { has_colours }).boxed()
            }
            LogFormat::Json => logs.json().boxed(),
        };
        let layers = match audit {
            None => vec![logs.with_filter(filter).boxed()],
            Some(file) => {
                local::append(file, b"").map_err(|error| CommandError::usage(format!("--audit-log: {error}")))?;
                let lines = fmt::layer().json().flatten_event(true).with_level(false).with_target(false);
                let lines =
                    lines.with_current_span(false).with_span_list(false).with_writer(AuditFile(file.to_owned()));
                let elsewhere = Targets::new().with_default(LevelFilter::TRACE).with_target(AUDIT, LevelFilter::OFF);
                vec![
                    logs.with_filter(filter).with_filter(elsewhere).boxed(),
                    lines.with_filter(Targets::new().with_target(AUDIT, LevelFilter::INFO)).boxed(),
                ]
            }
        };
        // A second installation in one process fails, and the first stays: that does no harm.
        let _ = tracing_subscriber::registry().with(layers).try_init();
        Ok(())
    }
}

/// Refuses a word that is no level: as a filter, it would be the name of a library, and nothing else would be logged.
fn level_or_filter(text: &str) -> Result<String, String> {
    let word = text.trim();
    let is_word = !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric());
    if is_word && word.parse::<LevelFilter>().is_err() {
        return Err("use error, warn, info, debug, trace or off, or a filter such as `info,seawall=debug`".to_owned());
    }
    Ok(text.to_owned())
}

/// Whether what was asked for is `debug`, `trace`, or a filter.
fn wants_details(asked: Option<&str>) -> bool {
    let asked = asked.map(str::trim).filter(|asked| !asked.is_empty());
    asked.is_some_and(|asked| !asked.parse().is_ok_and(|level: LevelFilter| level <= LevelFilter::INFO))
}

/// The filter for what was asked for, or else for `default`. A mere level is that of Seawall.
fn filter(asked: Option<&str>, default: &str) -> String {
    // Compose files set variables that have no value.
    let directives = asked.filter(|asked| !asked.trim().is_empty()).unwrap_or(default);
    match directives.trim().parse::<LevelFilter>() {
        Ok(level) if level != LevelFilter::OFF => format!("{LIBRARIES},seawall={level},{AUDIT}={level}"),
        _ => directives.to_owned(),
    }
}

/// Standard error, with one line for each event.
#[derive(Clone, Copy)]
struct TextLog {
    has_colours: bool,
}

impl MakeWriter<'_> for TextLog {
    type Writer = Self;

    fn make_writer(&self) -> Self {
        *self
    }
}

impl Write for TextLog {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let line = one_line(&String::from_utf8_lossy(event), self.has_colours);
        io::stderr().lock().write_all(line.as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// An event's text on one line, without anything that a terminal takes for a command, other than colours. Whoever may
/// create a file could otherwise write lines of his own into the log, by its name.
fn one_line(event: &str, has_colours: bool) -> String {
    let event = event.trim_end_matches('\n');
    let is_colour = |at: usize| {
        let code = event[at..].strip_prefix("\x1b[").filter(|_| has_colours);
        code.is_some_and(|code| code.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';').starts_with('m'))
    };
    let plain = |(at, c): (usize, char)| if c.is_control() && !is_colour(at) { ' ' } else { c };
    event.char_indices().map(plain).chain(['\n']).collect()
}

/// Opened for each line, so that it can be moved away at any time.
struct AuditFile(PathBuf);

impl<'a> MakeWriter<'a> for AuditFile {
    type Writer = &'a Self;

    fn make_writer(&'a self) -> Self::Writer {
        self
    }
}

impl Write for &AuditFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Err(error) = local::append(&self.0, line) {
            // If the file fails, the line goes to the normal log instead of being lost.
            let mut log = io::stderr().lock();
            write!(log, "seawall: {error}; the audit log continues here: ")?;
            log.write_all(line)?;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_is_that_of_seawall_and_a_filter_is_taken_as_it_is() {
        assert_eq!(filter(Some(" WARN "), "info"), "error,openraft::raft=off,seawall=warn,audit=warn");
        for given in ["info,seawall=debug", "off"] {
            assert_eq!(filter(Some(given), "info"), given);
        }
    }

    #[test]
    fn an_event_is_one_line_whatever_is_in_it() {
        let event = "INFO \x1b[2mpath\x1b[0m=a\nERROR forged\r\x1b[2J\u{9b}b\n";
        assert_eq!(one_line(event, true), "INFO \x1b[2mpath\x1b[0m=a ERROR forged  [2J b\n");
        assert_eq!(one_line(event, false), "INFO  [2mpath [0m=a ERROR forged  [2J b\n");
    }

    #[test]
    fn a_misspelt_level_is_refused_with_the_levels_there_are() {
        assert!(level_or_filter("inof").unwrap_err().contains("error, warn, info, debug, trace or off"));
        for given in ["Info", "off", "", "info,seawall=debug", "seawall_agent=trace"] {
            assert_eq!(level_or_filter(given).as_deref(), Ok(given));
        }
    }

    #[test]
    fn an_empty_variable_asks_for_nothing() {
        for asked in [None, Some(""), Some(" ")] {
            assert_eq!(filter(asked, "info"), "error,openraft::raft=off,seawall=info,audit=info", "{asked:?}");
        }
    }
}
