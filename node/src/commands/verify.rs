//! `seawall verify`.

use clap::Args;
use schemars::JsonSchema;
use seawall_server::restore::{DEFAULT_PARALLELISM, Finding, Report, RestoreError, verify};
use serde::Serialize;

use super::error::CommandError;
use super::history::{ContentsView, show_history};
use super::progress::TerminalProgress;
use super::source_args::SourceArgs;
use super::{counted, print, print_json};

/// Check the backups of a database, without restoring it: the end of every object, or with --deep every
/// page of every state. Through a running Seawall, it always reads everything.
///
/// Exits with 1 if an object is damaged, contradicts another or cannot be read, or if the newest state cannot be
/// rebuilt. History that was lost before is shown, but is not a failure.
#[derive(Args)]
pub(super) struct VerifyArgs {
    /// Read everything, and verify every state that can be restored, source by source. Needs 8 bytes of memory per
    /// page, and no disk space.
    #[arg(long)]
    deep: bool,
    /// How many parts of up to 8 MiB to read at a time. At most that many are held in memory.
    #[arg(long, value_name = "N", default_value_t = DEFAULT_PARALLELISM as u16, value_parser = clap::value_parser!(u16).range(1..=256))]
    parallelism: u16,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    source: SourceArgs,
}

impl VerifyArgs {
    pub(super) async fn run(self) -> Result<(), CommandError> {
        let (database, source) = self.source.open().await?;
        let progress = TerminalProgress::new();
        // A node only returns whole objects, and checking nothing must not pass for a verification.
        let deep = self.deep || source.describe().split(" and ").all(|place| place.starts_with("seawall://"));
        let report = verify(source.as_ref(), deep, self.parallelism.into(), &progress).await;
        progress.end();
        let report = match report {
            Ok(report) => report,
            Err(RestoreError::Empty(origin)) => {
                let advice = self.source.advice().await;
                return Err(CommandError::failure(format!("{origin} has no backup of {database}; {advice}")));
            }
            Err(error) => return Err(CommandError::failure(error.to_string())),
        };
        report.history.warnings.iter().for_each(|warning| eprintln!("seawall: {warning}"));
        if self.json {
            print_json(&ReportView::new(database.as_str(), deep, &report))?;
        } else {
            let lines = show(database.as_str(), source.describe(), deep, &report);
            lines.iter().try_for_each(|line| print(line))?;
        }
        if report.is_sound() {
            return Ok(());
        }
        let newest = report
            .unreachable
            .map(|txid| format!("the newest state, txid {txid}, cannot be rebuilt from what is there"));
        let count = |findings: &[Finding], what: &str| {
            let count = Some(findings.len()).filter(|count| *count > 0);
            count.map(|count| format!("{count} of {} objects {what}", report.objects))
        };
        let (damaged, unread) = (count(&report.damaged, "are damaged"), count(&report.unreadable, "cannot be read"));
        let problems: Vec<String> = damaged.into_iter().chain(unread).chain(newest).collect();
        Err(CommandError::failure(format!("{database}: {}", problems.join("; "))).after_result())
    }
}

/// A report, as printed.
#[derive(Serialize, JsonSchema)]
pub(super) struct ReportView<'a> {
    database: &'a str,
    sound: bool,
    deep: bool,
    objects: u64,
    read_bytes: u64,
    states: u64,
    damaged: Vec<FindingView<'a>>,
    unreadable: Vec<FindingView<'a>>,
    unproven: Vec<FindingView<'a>>,
    /// What there is, according to the names of the objects.
    history: ContentsView,
}

#[derive(Serialize, JsonSchema)]
struct FindingView<'a> {
    source: &'a str,
    object: &'a str,
    cause: &'a str,
}

impl<'a> From<&'a Finding> for FindingView<'a> {
    fn from(finding: &'a Finding) -> Self {
        Self { source: &finding.origin, object: &finding.object, cause: &finding.cause }
    }
}

impl<'a> ReportView<'a> {
    fn new(database: &'a str, deep: bool, report: &'a Report) -> Self {
        Self {
            database,
            sound: report.is_sound(),
            deep,
            objects: report.objects,
            read_bytes: report.bytes,
            states: report.states,
            damaged: report.damaged.iter().map(Into::into).collect(),
            unreadable: report.unreadable.iter().map(Into::into).collect(),
            unproven: report.unproven.iter().map(Into::into).collect(),
            history: (&report.history).into(),
        }
    }
}

fn show(database: &str, source: &str, deep: bool, report: &Report) -> Vec<String> {
    let mut lines = show_history(database, source, &report.history);
    let found =
        |what: &str, Finding { origin, object, cause }: &Finding| format!("{what}: {object} from {origin}: {cause}");
    lines.extend(report.damaged.iter().map(|finding| found("damaged", finding)));
    lines.extend(report.unreadable.iter().map(|finding| found("cannot be read", finding)));
    lines.extend(report.unproven.iter().map(|finding| found("not proven", finding)));
    let Report { objects, bytes, states, .. } = report;
    let (objects, states) = (counted(*objects, "object"), counted(*states, "state"));
    let verdict = if report.is_sound() { "No damage found" } else { "Not sound" };
    lines.push(if deep {
        format!("{verdict}: read {objects}, {bytes} bytes; proved {states}")
    } else {
        format!("{verdict}: checked the ends of {objects}; --deep reads all of them")
    });
    lines
}
