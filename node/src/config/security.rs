//! Who may connect to a node, in `node.yml`, and the credentials that agents and commands use.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use schemars::JsonSchema;
use seawall_host::net::Address;
use seawall_server::security::{
    Action, CertificateName, ClientSecurity, NodeSecurity, Pattern, StoredToken, TlsFiles, Token, TokenConfig,
    TokenFrom,
};
use serde::{Deserialize, Deserializer};
use serde_saphyr::Spanned;

use super::document::{ConfigError, Document, Environment, Raw, line};
use super::limits::RawLimits;
use super::node::read;
use super::time::Time;
use super::written::Written;

/// The longest name of a token, in bytes.
const MAX_NAME: usize = 100;

/// The keys of `node.yml` for security, as written in the file.
pub(super) struct RawNodeSecurity<'a> {
    pub(super) listen: (&'a Raw, &'a Address),
    pub(super) http: Option<(&'a Raw, &'a Address)>,
    pub(super) http_insecure: Option<&'a Raw>,
    pub(super) members: Vec<(&'a Raw, &'a Address)>,
    pub(super) tls: Option<&'a RawTls>,
    pub(super) tokens: Option<&'a Spanned<Option<Vec<RawToken>>>>,
    pub(super) insecure: Option<&'a Raw>,
    pub(super) limits: &'a RawLimits,
}

impl RawNodeSecurity<'_> {
    pub(super) fn parse(&self, document: &Document<'_>) -> Result<NodeSecurity, ConfigError> {
        let tls = self.tls.map(|raw| tls_files(document, raw)).transpose()?;
        let insecure = flag(document, "insecure", self.insecure)?;
        let http_insecure = flag(document, "node.http-insecure", self.http_insecure)?;
        if let (Some(raw), true, true) = (self.insecure, insecure, tls.is_some()) {
            return Err(document.at(line(raw), "insecure: cannot be combined with `tls`: remove one of them"));
        }
        if tls.is_none() && !insecure {
            let all = [("node.listen", self.listen)].into_iter();
            let all = all.chain(self.members.iter().map(|member| ("cluster.nodes", *member)));
            for (key, (raw, address)) in all {
                refuse_plain(document, key, raw, address, "open to anyone")?;
            }
        }
        if let Some(raw) = self.http_insecure {
            if self.http.is_none() {
                return Err(document.at(
                    line(raw),
                    "node.http-insecure: has no effect without `node.http`: set `node.http`, or remove this key",
                ));
            }
            if insecure && !http_insecure {
                let problem = "node.http-insecure: has no effect with `insecure: true`, where everything is in plain \
                               text: remove one of them";
                return Err(document.at(line(raw), problem));
            }
        }
        let http_tls = match self.http {
            Some((raw, address)) if !address.is_local() && !insecure && !http_insecure => {
                if tls.is_none() {
                    let problem = format!(
                        "node.http: {address} is reachable from other machines in plain text: use a loopback address \
                         such as 127.0.0.1:7480, add `tls` (reading it then requires a certificate), or set \
                         `http-insecure: true` if anyone may read it"
                    );
                    return Err(document.at(line(raw), problem));
                }
                true
            }
            _ => false,
        };
        let tokens = match self.tokens {
            None => Vec::new(),
            Some(raw) => {
                if tls.is_none() {
                    let problem = "tokens: protect nothing without `tls`, because anyone could read them or pose as a \
                                   node: add tls: { cert, key, ca } (`seawall cert` creates them)";
                    return Err(document.at(line(raw), problem));
                }
                // Removing the last token leaves an empty list, or a key without a value.
                parse_tokens(document, raw.value.as_deref().unwrap_or_default())?
            }
        };
        Ok(NodeSecurity { tls, insecure, tokens, http_tls, limits: self.limits.parse(document)? })
    }
}

fn refuse_plain(
    document: &Document<'_>,
    key: &str,
    raw: &Raw,
    address: &Address,
    what: &str,
) -> Result<(), ConfigError> {
    if address.is_local() {
        return Ok(());
    }
    let problem = format!(
        "{key}: {address} is not a loopback address, and without `tls` its traffic is in plain text and {what}: add \
         tls: {{ cert, key, ca }} (`seawall cert` creates them), or set `insecure: true` if you trust everyone on the \
         network"
    );
    Err(document.at(line(raw), problem))
}

pub(super) fn flag(document: &Document<'_>, key: &str, raw: Option<&Raw>) -> Result<bool, ConfigError> {
    raw.map_or(Ok(false), |raw| document.value(key, raw))
}

fn tls_files(document: &Document<'_>, raw: &RawTls) -> Result<TlsFiles, ConfigError> {
    Ok(TlsFiles {
        cert: document.path("tls.cert", &raw.cert)?,
        key: document.path("tls.key", &raw.key)?,
        ca: document.path("tls.ca", &raw.ca)?,
        crl: raw.crl.as_ref().map(|raw| document.path("tls.crl", raw)).transpose()?,
    })
}

fn parse_tokens(document: &Document<'_>, raw: &[RawToken]) -> Result<Vec<TokenConfig>, ConfigError> {
    let mut tokens: Vec<TokenConfig> = Vec::new();
    for raw in raw {
        let token = parse_token(document, raw)?;
        if tokens.iter().any(|other| other.name == token.name) {
            return Err(document.at(line(&raw.name), format!("tokens: the name `{}` is used twice", token.name)));
        }
        if let Some(other) = tokens.iter().find(|other| other.token == token.token) {
            let problem =
                format!("tokens: `{}` and `{}` are the same token: remove one of them", other.name, token.name);
            return Err(document.at(line(&raw.name), problem));
        }
        tokens.push(token);
    }
    Ok(tokens)
}

fn parse_token(document: &Document<'_>, raw: &RawToken) -> Result<TokenConfig, ConfigError> {
    let name = document.text(&raw.name)?;
    if name.is_empty() || name.len() > MAX_NAME || name.chars().any(char::is_control) {
        return Err(document.at(line(&raw.name), format!("tokens.name: must have 1 to {MAX_NAME} printable bytes")));
    }
    let token = match (&raw.hash, &raw.token_file) {
        (Some(hash), None) => {
            // The value may be the token itself, so it is not shown.
            let parsed = document.text(hash)?.parse();
            StoredToken::Hash(parsed.map_err(|error| document.at(line(hash), format!("tokens.hash: {error}")))?)
        }
        (None, Some(file)) => StoredToken::File(document.path("tokens.token-file", file)?),
        (Some(_), Some(file)) => {
            let problem = format!("tokens: `{name}` has both `hash` and `token-file`: remove one of them");
            return Err(document.at(line(file), problem));
        }
        (None, None) => {
            let problem = format!("tokens: `{name}` needs a `hash`, which `seawall token` prints, or a `token-file`");
            return Err(document.at(line(&raw.name), problem));
        }
    };
    let databases: Result<Vec<Pattern>, _> =
        raw.databases.value.iter().map(|raw| document.value("tokens.databases", raw)).collect();
    let databases = databases?;
    if databases.is_empty() {
        let problem =
            format!("tokens.databases: `{name}` has no databases: list at least one, or use [ \"**\" ] for all");
        return Err(document.at(line(&raw.databases), problem));
    }
    let actions: Result<BTreeSet<Action>, _> =
        raw.actions.value.iter().map(|raw| document.value("tokens.actions", raw)).collect();
    let actions = actions?;
    if actions.is_empty() {
        let problem = format!("tokens.actions: `{name}` has no actions: list one or more of write, restore, admin");
        return Err(document.at(line(&raw.actions), problem));
    }
    let expires = raw.expires.as_ref().map(|raw| document.value::<Time>("tokens.expires", raw)).transpose()?;
    let certificate = raw.certificate.as_ref().map(|raw| document.value::<CertificateName>("tokens.certificate", raw));
    let certificate = certificate.transpose()?.map(|name| name.to_string());
    Ok(TokenConfig { name, token, databases, actions, expires: expires.map(|Time(time)| time), certificate })
}

/// A program's credentials for nodes, as written in its file.
pub(super) struct RawClientSecurity<'a> {
    /// The nodes in the file, if any.
    pub(super) cluster: Vec<(&'a Raw, &'a Address)>,
    pub(super) tls: Option<&'a RawTls>,
    pub(super) token: Option<&'a Raw>,
    pub(super) token_file: Option<&'a Raw>,
    pub(super) insecure: Option<&'a Raw>,
}

impl RawClientSecurity<'_> {
    /// Its credentials, and whether it may call other machines in plain text.
    pub(super) fn parse(&self, document: &Document<'_>) -> Result<ClientConfig, ConfigError> {
        let tls = self.tls.map(|raw| tls_files(document, raw)).transpose()?;
        let insecure = flag(document, "insecure", self.insecure)?;
        let token = match (self.token, self.token_file) {
            (None, None) => None,
            (Some(raw), None) => {
                let token: Result<Token, _> = document.text(raw)?.parse();
                let token = token.map_err(|error| document.at(line(raw), format!("token: {error}")))?;
                Some(TokenFrom::Value(token))
            }
            (None, Some(raw)) => Some(TokenFrom::File(document.path("token-file", raw)?)),
            (Some(_), Some(raw)) => {
                return Err(document.at(line(raw), "token-file: cannot be combined with `token`: remove one of them"));
            }
        };
        match (tls, token) {
            (Some(tls), token) => {
                if let Some(raw) = self.insecure.filter(|_| insecure) {
                    return Err(document.at(line(raw), "insecure: cannot be combined with `tls`: remove one of them"));
                }
                Ok(ClientConfig { cluster: Vec::new(), security: Some(ClientSecurity { tls, token }), insecure })
            }
            (None, Some(_)) => {
                let raw = self.token.or(self.token_file).map_or(1, line);
                let problem = "token: has no effect without `tls`, and would be sent in plain text: add tls: { cert, \
                               key, ca }, or remove it";
                Err(document.at(raw, problem))
            }
            (None, None) => {
                for (raw, address) in self.cluster.iter().filter(|_| !insecure) {
                    refuse_plain(document, "cluster", raw, address, "not authenticated")?;
                }
                Ok(ClientConfig { insecure, ..ClientConfig::default() })
            }
        }
    }
}

/// The credentials that commands use for nodes, and where these are: `client.yml`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientConfig {
    /// The nodes to call if no others are given.
    pub cluster: Vec<Address>,
    /// A certificate and a token; without them, calls are in plain text and anonymous.
    pub security: Option<ClientSecurity>,
    /// Whether nodes on other machines may be called in plain text.
    pub insecure: bool,
}

impl ClientConfig {
    /// Reads a configuration file.
    ///
    /// # Errors
    /// [`ConfigError`] with file, line and advice.
    pub async fn load(file: &Path, environment: Environment<'_>) -> Result<Self, ConfigError> {
        Self::parse(file, &read(file).await?, environment)
    }

    /// Parses the text of the configuration file at `file`, whose directory relative paths start from.
    ///
    /// # Errors
    /// [`ConfigError`] with file, line and advice.
    pub fn parse(file: &Path, text: &str, environment: Environment<'_>) -> Result<Self, ConfigError> {
        let document = Document::new(file, environment);
        let raw: RawClientFile = document.parse(text)?;
        let cluster = parse_cluster(&document, &raw.cluster)?;
        let security = RawClientSecurity {
            cluster: raw.cluster.iter().map(|raw| &**raw).zip(&cluster).collect(),
            tls: raw.tls.as_ref(),
            token: raw.token.as_deref(),
            token_file: raw.token_file.as_deref(),
            insecure: raw.insecure.as_deref(),
        };
        let config = security.parse(&document)?;
        if config.security.is_none() && !config.insecure && cluster.is_empty() {
            return Err(document.at(1, "set tls: { cert, key, ca }, or insecure: true"));
        }
        Ok(Self { cluster, ..config })
    }
}

/// The nodes under the key `cluster`.
pub(super) fn parse_cluster(document: &Document<'_>, raw: &[Written<Address>]) -> Result<Vec<Address>, ConfigError> {
    let mut cluster = Vec::new();
    for raw in raw {
        let address: Address = document.value("cluster", raw)?;
        if cluster.contains(&address) {
            return Err(document.at(line(raw), format!("cluster: {address} is listed twice")));
        }
        cluster.push(address);
    }
    Ok(cluster)
}

// ---- the format of the files

/// A key that is present must have a value: `null` does not count as leaving it out.
pub(super) fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
    T::deserialize(deserializer).map(Some)
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct RawTls {
    /// The certificate chain (PEM).
    cert: Written<PathBuf>,
    /// Its private key (PEM).
    key: Written<PathBuf>,
    /// Trusted CA certificates (PEM).
    ca: Written<PathBuf>,
    /// Their revocation list (PEM), reloaded when it changes. Default: none.
    crl: Option<Written<PathBuf>>,
}

impl RawTls {
    /// The line that it is on.
    pub(super) fn line(&self) -> u64 {
        line(&self.cert)
    }
}

/// `seawall token` prints an entry.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct RawToken {
    /// Shown in logs; up to 100 bytes.
    name: Written<String>,
    /// The token's SHA-256. Default: none; required without `token-file`.
    hash: Option<Written<String>>,
    /// A file with the token, reloaded when it changes. Default: none; required without `hash`.
    token_file: Option<Written<PathBuf>>,
    /// Names or patterns: `*` matches up to the next `/`, `**` anything, `?` one character.
    #[schemars(with = "Vec<Written<String>>", length(min = 1))]
    databases: Spanned<Vec<Spanned<String>>>,
    /// `write`, `restore`, `admin`.
    #[schemars(with = "Vec<Written<Action>>", length(min = 1))]
    actions: Spanned<Vec<Spanned<String>>>,
    /// A time, such as `2027-01-01T00:00:00Z`. Default: never.
    expires: Option<Written<Time>>,
    /// The URI of the only certificate that it works with, such as `seawall://CLUSTER/agent/NAME`. Default: any.
    certificate: Option<Written<CertificateName>>,
}

/// The file for `--client-config`.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct RawClientFile {
    /// The nodes, as `HOST:PORT`. Default: none.
    #[serde(default)]
    cluster: Vec<Written<Address>>,
    /// PEM files with your certificate, its private key, the CA certificates to trust and, optionally, their revocation
    /// list; see docs/nodes/certificates.md. Default: none; required without `insecure`.
    #[serde(default, deserialize_with = "present")]
    tls: Option<RawTls>,
    /// The token itself, such as `${SEAWALL_TOKEN}`. Default: none.
    #[serde(default, deserialize_with = "present")]
    token: Option<Written<String>>,
    /// A file with the token. Default: none.
    #[serde(default, deserialize_with = "present")]
    token_file: Option<Written<PathBuf>>,
    /// `true`: connect in plain text, without verifying the nodes; only without `tls`.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("default" = false))]
    insecure: Option<Written<bool>>,
}
