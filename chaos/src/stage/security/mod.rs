//! Certificates and tokens of a run, created and distributed as `docs/nodes/set-up.md` says.

mod certificates;
mod tokens;

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;

use crate::tool::Tool;

use certificates::Certificates;
pub(super) use certificates::Holder;
use tokens::Tokens;

/// The directory of certificates, next to the configuration that refers to them.
const FILES: &str = "pki";

/// The name of the operator's certificate.
const OPERATOR: &str = "operator";

/// The actions that agents' tokens allow.
const OF_AGENTS: &str = "write,restore";

/// The certificates and tokens of a run.
pub struct Security {
    /// Who has which certificate.
    pub certificates: Certificates,
    /// Who has which token.
    pub tokens: Tokens,
    /// The file with the operator's credentials.
    client: PathBuf,
}

impl Security {
    /// Creates an authority, and certificates for `holders` and the operator. `run` is the run's directory.
    ///
    /// # Errors
    /// If `seawall cert` or `seawall token` fails.
    pub(super) fn found(tool: &Tool, run: &Path, mut holders: Vec<Holder>) -> anyhow::Result<Self> {
        let directory = run.join(OPERATOR);
        holders.push(Holder::client(OPERATOR, &directory));
        let certificates = Certificates::found(tool, run.join("authority"), holders)?;
        let tokens = Tokens::new(tool);
        tokens.make(OPERATOR, "**", "restore,admin", &token_file(&directory, OPERATOR))?;
        let client = directory.join("client.yml");
        fs::write(&client, caller("client", OPERATOR)).context("cannot write client.yml")?;
        Ok(Self { certificates, tokens, client })
    }

    /// The arguments with the operator's credentials.
    pub(super) fn client(&self) -> Vec<OsString> {
        vec!["--client-config".into(), self.client.clone().into()]
    }

    /// Creates a token for the agent `name`, whose files are in `directory`.
    ///
    /// # Errors
    /// If `seawall token` fails.
    pub(super) fn admit_agent(&self, name: &str, databases: &str, directory: &Path) -> anyhow::Result<()> {
        self.tokens.make(name, databases, OF_AGENTS, &token_file(directory, name))
    }

    /// The arguments with the credentials of the agent `name`, whose database is at `path`.
    pub fn shown_by_agent(&self, name: &str, path: &Path) -> Vec<OsString> {
        let files = path.with_file_name(FILES);
        let named =
            [("ca", "ca.pem".to_owned()), ("cert", format!("agent-{name}.pem")), ("key", format!("agent-{name}.key"))];
        let tls = named.into_iter().flat_map(|(flag, file)| [format!("--tls-{flag}").into(), files.join(file).into()]);
        tls.chain(["--token-file".into(), files.join(format!("{name}.token")).into()]).collect()
    }

    /// The section about access in a node's `node.yml`.
    pub(super) fn of_node(&self, id: u8) -> String {
        format!("{}tokens:\n{}", tls("node", &id.to_string()), self.tokens.lines())
    }
}

/// The section about access in the `agent.yml` of the agent `name`.
pub(super) fn of_agent(name: &str) -> String {
    caller("agent", name)
}

fn caller(role: &str, name: &str) -> String {
    format!("{}token-file: {FILES}/{name}.token\n", tls(role, name))
}

fn tls(role: &str, name: &str) -> String {
    format!("tls: {{ cert: {FILES}/{role}-{name}.pem, key: {FILES}/{role}-{name}.key, ca: {FILES}/ca.pem }}\n")
}

fn token_file(directory: &Path, name: &str) -> PathBuf {
    directory.join(FILES).join(format!("{name}.token"))
}
