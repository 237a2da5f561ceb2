//! The machines of a `seawall.yml`: the nodes that they are, and how they authenticate each other.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use schemars::{JsonSchema, Schema, SchemaGenerator};
use seawall_host::disk;
use seawall_host::net::Address;
use seawall_host::real::is_own_host;
use seawall_proto::node_name::{DEFAULT_PORT as PORT, machine_id};
use seawall_server::security::certificates::{client_files, node_files, write_shared};
use seawall_server::security::{
    Action, ClientSecurity, NodeSecurity, Pattern, StoredToken, Token, TokenConfig, TokenFrom,
};
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_saphyr::Spanned;

use super::document::{ConfigError, Document, Raw, line};
use super::node::WITNESS_HELPS;
use super::security::{ClientConfig, flag, present};
use super::written::Written;
use super::{MemberConfig, NodeConfig};

/// The shortest secret, in bytes: 16 random bytes in hexadecimal.
const MIN_SECRET: usize = 32;
/// The longest, in bytes.
const MAX_SECRET: usize = 1000;
/// More voters would slow down each commit and add no safety.
const MAX_MACHINES: usize = 9;
/// The certificates, in the data directory.
const TLS_DIRECTORY: &str = "tls";
/// The file in the data directory with the machine's own entry of the list. It still needs that after it is removed
/// from the list.
const OWN_FILE: &str = "machine";
/// What follows the address there if it is a witness.
const WITNESS: &str = " witness";

/// The machines that together keep the databases.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machines {
    /// Where each listens, in the order of the list.
    pub addresses: Vec<Address>,
    /// The one that votes and keeps the log, but no databases.
    pub witness: Option<Address>,
    /// The secret by which they authenticate each other; without one, they talk in plain text.
    pub(super) secret: Option<String>,
}

/// Why a machine cannot join the others.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// It is not clear which of them it is.
    #[error("{0}")]
    Unknown(String),
    /// Its data directory cannot be written.
    #[error("{0}")]
    Unwritable(String),
}

impl Machines {
    pub(super) fn parse(
        document: &Document<'_>,
        machines: &Spanned<Vec<Spanned<RawMachine>>>,
        secret: Option<&Raw>,
        insecure: bool,
    ) -> Result<Self, ConfigError> {
        let mut addresses: BTreeMap<u64, Address> = BTreeMap::new();
        let mut in_order = Vec::new();
        let mut witness: Option<Address> = None;
        for raw in &machines.value {
            let (text, is_witness) = raw.value.read(document, raw)?;
            let address = machine(&text).map_err(|problem| document.at(line(raw), problem))?;
            if let Some(other) = addresses.insert(id_of(&address), address.clone()) {
                return Err(document.at(
                    line(raw),
                    format!(
                        "machines: {address} and {other} look like the same machine: remove one, or give it another \
                         port"
                    ),
                ));
            }
            if is_witness && let Some(other) = witness.replace(address.clone()) {
                let problem = format!("machines: {other} and {address} are both witnesses: one is enough");
                return Err(document.at(line(raw), problem));
            }
            in_order.push(address);
        }
        if witness.is_some() && in_order.len() <= WITNESS_HELPS {
            let problem = format!(
                "machines: a witness only helps {WITNESS_HELPS} or more other machines, such as [ 10.0.0.1, 10.0.0.2, \
                 {{ address: 10.0.0.3, witness: true }} ]"
            );
            return Err(document.at(line(machines), problem));
        }
        if !(1..=MAX_MACHINES).contains(&in_order.len()) {
            let problem =
                format!("machines: list 1 to {MAX_MACHINES} machines, such as [ 10.0.0.1, 10.0.0.2, 10.0.0.3 ]");
            return Err(document.at(line(machines), problem));
        }
        let secret = match secret {
            None => None,
            Some(raw) => {
                let secret = document.text(raw)?;
                if !(MIN_SECRET..=MAX_SECRET).contains(&secret.len()) {
                    let problem = format!(
                        "secret: has {} bytes, but needs {MIN_SECRET} to {MAX_SECRET} random ones: create one with \
                         `openssl rand -hex 32`",
                        secret.len()
                    );
                    return Err(document.at(line(raw), problem));
                }
                Some(secret)
            }
        };
        match in_order.iter().find(|address| !address.is_local()) {
            Some(other) if secret.is_none() && !insecure => Err(document.at(
                line(machines),
                format!(
                    "machines: connecting to {other} requires a secret: set `secret: ${{SEAWALL_SECRET}}`, the same \
                     long random text on all machines, or `insecure: true` if you trust everyone on the network"
                ),
            )),
            _ => Ok(Self { addresses: in_order, witness, secret }),
        }
    }

    /// In the order in which the agent and commands ask them: a witness has no databases, so it comes last.
    pub(super) fn in_order(&self) -> Vec<Address> {
        let mut addresses = self.addresses.clone();
        addresses.sort_by_key(|address| self.witness.as_ref() == Some(address));
        addresses
    }

    /// How the agent and commands call the machines, with Seawall's data in `data_dir`.
    pub(super) fn client(&self, data_dir: &Path) -> ClientConfig {
        let security = self.secret.as_ref().map(|secret| ClientSecurity {
            tls: client_files(&data_dir.join(TLS_DIRECTORY)),
            token: Some(TokenFrom::Value(Token::of_secret(secret))),
        });
        ClientConfig { cluster: Vec::new(), insecure: security.is_none(), security }
    }

    /// Finds this machine on the list, or uses `named`, and makes `node` its node. With `remember`, the data directory
    /// notes which one it is.
    ///
    /// # Errors
    /// [`JoinError`].
    pub async fn join(&self, node: &mut NodeConfig, named: Option<&str>, remember: bool) -> Result<(), JoinError> {
        let created = disk::create_directories(&node.data_dir).await;
        created.map_err(|error| JoinError::Unwritable(error.to_string()))?;
        let (own, is_witness) = self.find_own(&node.data_dir, named).await?;
        if remember {
            let note = format!("{own}{}", if is_witness { WITNESS } else { "" });
            let noted = disk::replace_file(&node.data_dir.join(OWN_FILE), note.into()).await;
            noted.map_err(|error| JoinError::Unwritable(error.to_string()))?;
        }
        let host = own.host().unwrap_or_default();
        let is_number = host.parse::<std::net::IpAddr>().is_ok();
        // A host's own name often resolves to a loopback address on the host itself.
        let is_bindable = own.is_local() || (is_number && is_own_host(host).await);
        let port = own.to_string().rsplit_once(':').map_or_else(|| PORT.to_string(), |(_, port)| port.to_owned());
        node.listen = if is_bindable { own.clone() } else { Address::Tcp(format!("0.0.0.0:{port}")) };
        node.id = id_of(&own);
        let members = self.addresses.iter();
        node.members = members.map(|address| MemberConfig { id: id_of(address), address: address.clone() }).collect();
        node.follows_lists = true;
        node.witness = is_witness;
        if let Some(secret) = &self.secret {
            let directory = node.data_dir.join(TLS_DIRECTORY);
            let written = write_shared(&directory, &node.cluster_name, secret, node.id, host).await;
            written.map_err(|error| JoinError::Unwritable(error.to_string()))?;
            let tokens = vec![whole_access(secret)];
            node.security =
                NodeSecurity { tls: Some(node_files(&directory, node.id)), tokens, ..node.security.clone() };
        } else {
            node.security.insecure = true;
        }
        Ok(())
    }

    /// Which machine this is, and whether it is a witness.
    async fn find_own(&self, data_dir: &Path, named: Option<&str>) -> Result<(Address, bool), JoinError> {
        let file = data_dir.join(OWN_FILE);
        let note = disk::read_file(&file, MAX_SECRET).await.ok();
        let note = note.and_then(|bytes| String::from_utf8(bytes.into()).ok()).unwrap_or_default();
        let was_witness = note.ends_with(WITNESS);
        let own = match named {
            Some(named) => machine(named),
            None => self.recognise(note.trim_end_matches(WITNESS)).await,
        };
        let own = own.map_err(JoinError::Unknown)?;
        // One that is not on the list any more stays what it was until it is removed.
        let is_listed = self.addresses.contains(&own);
        let is_witness = if is_listed { self.witness.as_ref() == Some(&own) } else { was_witness };
        Ok((own, is_witness))
    }

    async fn recognise(&self, note: &str) -> Result<Address, String> {
        let mut own = Vec::new();
        for address in &self.addresses {
            if is_own_host(address.host().unwrap_or_default()).await {
                own.push(address);
            }
        }
        let before = Some(note).filter(|note| !note.is_empty()).and_then(|note| machine(note).ok());
        match (&own[..], before) {
            ([only], _) => Ok((*only).clone()),
            ([], Some(before)) => Ok(before),
            (several, Some(before)) if several.contains(&&before) => Ok(before),
            (several, _) => {
                let found = if several.is_empty() { "none" } else { "several" };
                let all: Vec<String> = self.addresses.iter().map(ToString::to_string).collect();
                Err(format!(
                    "machines: cannot tell which one this machine is ({found} of {} match): use --machine HOST, or set \
                     SEAWALL_MACHINE",
                    all.join(", ")
                ))
            }
        }
    }
}

/// Where the machine that a list calls `text` listens: a host, with a port or without.
pub(crate) fn machine(text: &str) -> Result<Address, String> {
    let with_port = match text.parse::<std::net::IpAddr>() {
        Ok(std::net::IpAddr::V6(_)) => format!("[{text}]:{PORT}"),
        Ok(_) => format!("{text}:{PORT}"),
        Err(_) if text.contains(':') => text.to_owned(),
        Err(_) => format!("{text}:{PORT}"),
    };
    match with_port.parse() {
        Ok(address @ Address::Tcp(_)) => Ok(address),
        _ => Err(format!("machines: `{text}` is not a host: use a name or an address, such as 10.0.0.1 or db-1:7400")),
    }
}

fn id_of(address: &Address) -> u64 {
    machine_id(&address.to_string())
}

/// Full access for those who know the secret.
fn whole_access(secret: &str) -> TokenConfig {
    TokenConfig {
        name: "secret".to_owned(),
        token: StoredToken::Hash(Token::of_secret(secret).hash()),
        databases: "**".parse::<Pattern>().into_iter().collect(),
        actions: Action::ALL.into(),
        expires: None,
        certificate: None,
    }
}

// ---- the format of the list

/// An entry: an address alone, or with keys.
pub(super) enum RawMachine {
    Address(String),
    Keys(Box<RawMachineKeys>),
}

impl RawMachine {
    /// The address, and whether it is a witness; `raw` is the entry with its place.
    fn read(&self, document: &Document<'_>, raw: &Spanned<Self>) -> Result<(String, bool), ConfigError> {
        match self {
            Self::Address(text) => Ok((document.text(&Raw::new(text.clone(), raw.referenced, raw.defined))?, false)),
            Self::Keys(keys) => {
                let witness = flag(document, "machines.witness", keys.witness.as_deref())?;
                Ok((document.text(&keys.address)?, witness))
            }
        }
    }
}

impl<'de> Deserialize<'de> for RawMachine {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Reader;

        impl<'de> Visitor<'de> for Reader {
            type Value = RawMachine;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a machine: its address, or `address` and `witness`")
            }

            fn visit_str<E: Error>(self, address: &str) -> Result<RawMachine, E> {
                Ok(RawMachine::Address(address.to_owned()))
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<RawMachine, A::Error> {
                let keys = RawMachineKeys::deserialize(MapAccessDeserializer::new(map));
                keys.map(|keys| RawMachine::Keys(Box::new(keys)))
            }
        }

        deserializer.deserialize_any(Reader)
    }
}

impl JsonSchema for RawMachine {
    fn schema_name() -> Cow<'static, str> {
        "machine".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let mut schema = RawMachineKeys::json_schema(generator);
        schema.insert("type".to_owned(), vec!["object", "string"].into());
        schema
    }
}

/// Each entry is an address, or has these keys.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct RawMachineKeys {
    /// `HOST`, or `HOST:PORT` if the port is not 7400.
    address: Written<String>,
    /// `true`: it keeps no databases; see docs/machines.md#a-small-third-machine.
    #[serde(default, deserialize_with = "present")]
    #[schemars(extend("default" = false))]
    witness: Option<Written<bool>>,
}
