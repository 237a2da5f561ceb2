//! The credentials that a command uses for nodes, from the command line.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use seawall_host::net::{Address, ChannelOptions, Credentials};
use seawall_host::task::OwnedTask;
use seawall_server::security::{
    ClientSecurity, LocalOnly, ReplaceableCredentials, TlsFiles, Token, TokenFrom, open_client,
};

use super::error::CommandError;
use crate::config::{ClientConfig, process_environment};

/// The variable that names a file like `--client-config`, for all commands.
const CONFIG_VARIABLE: &str = "SEAWALL_CLIENT_CONFIG";
/// The variable with a token, for when no file with one is named.
const TOKEN_VARIABLE: &str = "SEAWALL_TOKEN";

const HEADING: &str = "Options for a cluster on other machines";

/// The credentials for nodes, and how nodes are verified.
#[derive(Args, Clone, Debug)]
pub(super) struct ClientArgs {
    /// A client.yml with nodes, certificates and token [default: $SEAWALL_CLIENT_CONFIG].
    #[arg(help_heading = HEADING, long, value_name = "FILE", conflicts_with_all = ["tls_ca", "tls_cert", "tls_key", "token_file", "insecure"])]
    client_config: Option<PathBuf>,
    /// The cluster's CA certificate (PEM).
    #[arg(help_heading = HEADING, long, value_name = "FILE", requires_all = ["tls_cert", "tls_key"])]
    tls_ca: Option<PathBuf>,
    /// Your certificate (PEM).
    #[arg(help_heading = HEADING, long, value_name = "FILE", requires_all = ["tls_ca", "tls_key"])]
    tls_cert: Option<PathBuf>,
    /// The private key of your certificate (PEM).
    #[arg(help_heading = HEADING, long, value_name = "FILE", requires_all = ["tls_ca", "tls_cert"])]
    tls_key: Option<PathBuf>,
    /// A file with your token [default: $SEAWALL_TOKEN].
    #[arg(help_heading = HEADING, long, value_name = "FILE", requires = "tls_ca")]
    token_file: Option<PathBuf>,
    /// Connect to other machines in plain text, without verifying that they are nodes.
    #[arg(help_heading = HEADING, long, conflicts_with = "tls_ca")]
    insecure: bool,
}

/// How nodes are called. Dropping it stops watching the certificates.
pub(super) struct Client {
    credentials: Option<Arc<dyn Credentials>>,
    /// The same, if there is a certificate.
    replaceable: Option<Arc<ReplaceableCredentials>>,
    _rotation: Option<OwnedTask>,
    relay: Option<PathBuf>,
}

impl Client {
    /// Uses the certificate and token that `config` names. Without them, calls are in plain text, and reach other
    /// machines only if `config` allows that.
    pub(super) async fn open(config: &ClientConfig) -> Result<Self, CommandError> {
        let Some(security) = &config.security else {
            let credentials = (!config.insecure).then(|| Arc::new(LocalOnly) as Arc<dyn Credentials>);
            return Ok(Self { credentials, replaceable: None, _rotation: None, relay: None });
        };
        let opened = open_client(security).await;
        let (credentials, rotation) = opened.map_err(|error| CommandError::usage(error.to_string()))?;
        let credentials = Arc::new(ReplaceableCredentials::new(credentials));
        let replaceable = Some(Arc::clone(&credentials));
        Ok(Self { credentials: Some(credentials), replaceable, _rotation: Some(rotation), relay: None })
    }

    /// Makes all calls through the socket of a node on this machine, which needs no credentials.
    pub(super) fn through(socket: PathBuf) -> Self {
        Self { credentials: None, replaceable: None, _rotation: None, relay: Some(socket) }
    }

    /// Uses the certificate and token of `other` from now on, if both have one.
    pub(super) fn adopt(&mut self, other: Self) {
        if let (Some(current), Some(new)) = (&self.replaceable, other.replaceable) {
            current.replace(new.current());
            self._rotation = other._rotation;
        }
    }

    /// The credentials.
    pub(super) fn credentials(&self) -> Option<Arc<dyn Credentials>> {
        self.credentials.clone()
    }

    /// How to call a node.
    pub(super) fn options(&self) -> ChannelOptions {
        ChannelOptions { relay: self.relay.clone(), ..ChannelOptions::with_credentials(self.credentials()) }
    }
}

impl ClientArgs {
    /// The credentials from the command line, if it has any.
    async fn named(&self) -> Result<Option<ClientConfig>, CommandError> {
        if let (Some(ca), Some(cert), Some(key)) = (&self.tls_ca, &self.tls_cert, &self.tls_key) {
            let tls = TlsFiles { cert: cert.clone(), key: key.clone(), ca: ca.clone(), crl: None };
            let token = match &self.token_file {
                Some(file) => Some(TokenFrom::File(file.clone())),
                None => token_of_environment()?.map(TokenFrom::Value),
            };
            let security = Some(ClientSecurity { tls, token });
            return Ok(Some(ClientConfig { security, ..ClientConfig::default() }));
        }
        if self.insecure {
            return Ok(Some(ClientConfig { insecure: true, ..ClientConfig::default() }));
        }
        match &self.client_config {
            Some(file) => load(file).await.map(Some),
            None => Ok(None),
        }
    }

    /// The settings of the command line, or else `default`, or else those of the environment.
    async fn configured(&self, default: Option<ClientConfig>) -> Result<ClientConfig, CommandError> {
        match (self.named().await?.or(default), process_environment(CONFIG_VARIABLE)) {
            (Some(config), _) => Ok(config),
            (None, Some(file)) => load(Path::new(&file)).await,
            (None, None) => Ok(ClientConfig::default()),
        }
    }

    /// The nodes in the client.yml of the command line or the environment, if there are any.
    pub(super) async fn cluster(&self) -> Result<Vec<Address>, CommandError> {
        Ok(self.configured(None).await?.cluster)
    }

    /// Prepares to call the nodes at `addresses`, with the credentials of the command line, or else of `default`, or
    /// else of the environment.
    ///
    /// # Errors
    /// Certificates or token cannot be used; or one of the nodes is on another machine, and there are no credentials
    /// for it.
    pub(super) async fn open<'a>(
        &self,
        addresses: impl IntoIterator<Item = &'a Address>,
        default: Option<ClientConfig>,
    ) -> Result<Client, CommandError> {
        let config = self.configured(default).await?;
        if config.security.is_none()
            && !config.insecure
            && let Some(address) = addresses.into_iter().find(|address| !address.is_local())
        {
            return Err(CommandError::usage(format!(
                "{address} is on another machine: use --client-config, or --tls-ca, --tls-cert and --tls-key, to \
                 verify it, or --insecure to connect in plain text"
            )));
        }
        Client::open(&config).await
    }
}

/// The credentials of a client.yml, with the token of the environment if it has none.
async fn load(file: &Path) -> Result<ClientConfig, CommandError> {
    let mut config = ClientConfig::load(file, &process_environment).await?;
    if let Some(security @ ClientSecurity { token: None, .. }) = &mut config.security {
        security.token = token_of_environment()?.map(TokenFrom::Value);
    }
    Ok(config)
}

fn token_of_environment() -> Result<Option<Token>, CommandError> {
    let Some(text) = process_environment(TOKEN_VARIABLE) else { return Ok(None) };
    let token = text.trim().parse();
    token.map(Some).map_err(|error| CommandError::usage(format!("{TOKEN_VARIABLE}: {error}")))
}
