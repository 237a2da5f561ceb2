//! How commands show their progress.

use std::io::IsTerminal;

use indicatif::{ProgressBar, ProgressStyle};
use parking_lot::Mutex;
use seawall_server::restore::Progress;

use super::error::CommandError;
use super::print;

/// A bar on a terminal; warnings on standard error in any case.
pub(super) struct TerminalProgress {
    bar: ProgressBar,
    total: Mutex<u64>,
    /// Whether warnings go to the log.
    logs: bool,
}

impl TerminalProgress {
    pub(super) fn new() -> Self {
        let bar = if std::io::stderr().is_terminal() { ProgressBar::new(0) } else { ProgressBar::hidden() };
        let template = "{bar:40} {bytes}/{total_bytes} {bytes_per_sec} {eta}";
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        Self { bar, total: Mutex::new(0), logs: false }
    }

    /// For a program whose standard error is its log.
    pub(super) fn logging() -> Self {
        Self { logs: true, ..Self::new() }
    }

    /// Prints a line above the bar.
    pub(super) fn print(&self, line: &str) -> Result<(), CommandError> {
        self.bar.suspend(|| print(line))
    }

    pub(super) fn end(&self) {
        self.bar.finish_and_clear();
    }
}

/// One of many concurrent tasks, which share a bar.
pub(super) struct PartOfProgress<'a> {
    all: &'a TerminalProgress,
    name: &'a str,
    /// Bytes planned, and read.
    own: Mutex<(u64, u64)>,
}

impl<'a> PartOfProgress<'a> {
    pub(super) fn new(all: &'a TerminalProgress, name: &'a str) -> Self {
        Self { all, name, own: Mutex::default() }
    }
}

impl Progress for PartOfProgress<'_> {
    fn planned(&self, bytes: u64) {
        let mut own = self.own.lock();
        let planned = own.1.saturating_add(bytes);
        let mut total = self.all.total.lock();
        *total = total.saturating_sub(own.0).saturating_add(planned);
        own.0 = planned;
        self.all.bar.set_length(*total);
    }

    fn read(&self, bytes: u64) {
        self.own.lock().1 += bytes;
        self.all.bar.inc(bytes);
    }

    fn warn(&self, message: &str) {
        self.all.warn(&format!("{}: {message}", self.name));
    }
}

impl Progress for TerminalProgress {
    fn planned(&self, bytes: u64) {
        let mut total = self.total.lock();
        // What an earlier plan has read still counts.
        *total = self.bar.position().saturating_add(bytes);
        self.bar.set_length(*total);
    }

    fn read(&self, bytes: u64) {
        self.bar.inc(bytes);
    }

    fn warn(&self, message: &str) {
        self.bar.suspend(|| if self.logs { tracing::warn!("{message}") } else { eprintln!("seawall: {message}") });
    }
}
