//! The actions that tokens can allow, and what each call needs.

use std::fmt;
use std::str::FromStr;

use seawall_proto::{MAX_MESSAGE_BYTES, MAX_PART_BYTES};

/// What a token may allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Action {
    /// Ship a database: what an agent does.
    Write,
    /// Restore a database.
    Restore,
    /// Administer the cluster itself, whatever databases the token is for.
    Admin,
}

impl Action {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Write, Self::Restore, Self::Admin];

    /// As configuration files spell it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Write => "write",
            Self::Restore => "restore",
            Self::Admin => "admin",
        }
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// A text that names no action.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is none of write, restore, admin")]
pub struct InvalidAction(String);

impl FromStr for Action {
    type Err = InvalidAction;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::ALL.into_iter().find(|action| action.as_str() == text).ok_or_else(|| InvalidAction(text.to_owned()))
    }
}

/// Who may make a call. A node of the cluster may make every call except those with [`Requirement::Elsewhere`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// Callers whose token allows this.
    Action(Action),
    /// Callers with any token.
    Token,
    /// A node of the cluster, identified by its certificate. A token is not enough.
    Node,
    /// Nobody: nodes do not serve this call.
    Elsewhere,
}

/// What a call is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// One database, named in the request: the caller's patterns must match it.
    Database,
    /// A list of databases, reduced to those that the caller's patterns match.
    Databases,
    /// No database.
    Nothing,
}

/// What a call needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    /// The path of its requests.
    pub path: &'static str,
    /// Who may make it.
    pub need: Requirement,
    /// What it is about.
    pub about: Scope,
    /// Whether its request is a stream of messages, not a single one.
    pub is_stream: bool,
    /// Whether nodes may also make it that are not known as members: those that are joining, and those that joined
    /// while this node was away, one of which may lead by now.
    pub newcomers: bool,
    /// Its name in the audit log, which also records who was refused it; `None` if it is not recorded.
    pub event: Option<&'static str>,
}

/// Size limit of a message that only asks for something, in bytes.
const QUESTION_BYTES: usize = 64 << 10;

impl Rule {
    /// Size limit of each message of a request, in bytes.
    pub fn message_bytes(&self) -> usize {
        match self.need {
            Requirement::Node => MAX_MESSAGE_BYTES,
            // A part and its description.
            _ if self.is_stream => MAX_PART_BYTES + QUESTION_BYTES,
            _ => QUESTION_BYTES,
        }
    }

    const fn for_newcomers(self) -> Self {
        Self { newcomers: true, ..self }
    }

    const fn audited(self, event: &'static str) -> Self {
        Self { event: Some(event), ..self }
    }
}

const fn rule(path: &'static str, need: Requirement, about: Scope) -> Rule {
    Rule { path, need, about, is_stream: false, newcomers: false, event: None }
}

const fn stream(path: &'static str, need: Requirement, about: Scope) -> Rule {
    Rule { is_stream: true, ..rule(path, need, about) }
}

/// What every call needs. One that is not listed is refused.
pub const RULES: &[Rule] = &[
    rule("/seawall.v1.Ingest/Claim", Requirement::Action(Action::Write), Scope::Database).audited("claim"),
    rule("/seawall.v1.Ingest/PageHashes", Requirement::Action(Action::Write), Scope::Database),
    stream("/seawall.v1.Ingest/Append", Requirement::Action(Action::Write), Scope::Database),
    rule("/seawall.v1.Ingest/GetHead", Requirement::Action(Action::Write), Scope::Database),
    rule("/seawall.v1.Ingest/AwaitReceipt", Requirement::Action(Action::Write), Scope::Database),
    rule("/seawall.v1.Ingest/GetClusterTime", Requirement::Token, Scope::Nothing),
    rule("/seawall.v1.Ingest/Release", Requirement::Action(Action::Write), Scope::Database),
    rule("/seawall.v1.Ingest/Attend", Requirement::Action(Action::Write), Scope::Nothing),
    rule("/seawall.v1.Ingest/Report", Requirement::Action(Action::Write), Scope::Nothing),
    rule("/seawall.v1.Restore/Describe", Requirement::Action(Action::Restore), Scope::Database).audited("restore"),
    rule("/seawall.v1.Restore/ReadObject", Requirement::Action(Action::Restore), Scope::Database).audited("restore"),
    rule("/seawall.v1.Restore/ListBackups", Requirement::Action(Action::Restore), Scope::Databases),
    rule("/seawall.v1.Cluster/GetStatus", Requirement::Token, Scope::Databases),
    rule("/seawall.v1.Cluster/GetMembership", Requirement::Action(Action::Admin), Scope::Nothing),
    rule("/seawall.v1.Cluster/ChangeMembership", Requirement::Action(Action::Admin), Scope::Nothing)
        .audited("change-members"),
    rule("/seawall.v1.Cluster/RemoveDatabase", Requirement::Action(Action::Admin), Scope::Database).audited("remove"),
    rule("/seawall.v1.Agent/Sync", Requirement::Elsewhere, Scope::Database),
    rule("/seawall.v1.Peer/Identify", Requirement::Node, Scope::Nothing).for_newcomers(),
    rule("/seawall.v1.Peer/Adopt", Requirement::Node, Scope::Nothing).for_newcomers(),
    rule("/seawall.v1.Peer/Vote", Requirement::Node, Scope::Nothing).for_newcomers(),
    stream("/seawall.v1.Peer/Append", Requirement::Node, Scope::Nothing).for_newcomers(),
    stream("/seawall.v1.Peer/InstallSnapshot", Requirement::Node, Scope::Nothing).for_newcomers(),
    rule("/seawall.v1.Peer/TransferLeader", Requirement::Node, Scope::Nothing).for_newcomers(),
    rule("/seawall.v1.Peer/ReadIndex", Requirement::Node, Scope::Nothing).for_newcomers(),
    rule("/seawall.v1.Peer/ListBlobs", Requirement::Node, Scope::Nothing),
    rule("/seawall.v1.Peer/ReadBlob", Requirement::Node, Scope::Nothing),
    rule("/seawall.v1.Peer/ReportSpace", Requirement::Node, Scope::Nothing).for_newcomers(),
    rule("/seawall.v1.Peer/ReportHoldings", Requirement::Node, Scope::Nothing).for_newcomers(),
];

/// What the call at `path` needs; `None` if there is no such call.
pub fn rule_of(path: &str) -> Option<&'static Rule> {
    RULES.iter().find(|rule| rule.path == path)
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use prost::Message;
    use prost_types::{DescriptorProto, FileDescriptorSet};

    use super::*;

    struct Protocol {
        messages: BTreeMap<String, DescriptorProto>,
        /// By path: the types of request and answer.
        calls: BTreeMap<String, (String, String)>,
        /// Paths of those whose requests are streams.
        streams: BTreeSet<String>,
    }

    impl Protocol {
        fn read() -> Self {
            let files = FileDescriptorSet::decode(seawall_proto::DESCRIPTORS).unwrap();
            let mut protocol = Self { messages: BTreeMap::new(), calls: BTreeMap::new(), streams: BTreeSet::new() };
            for file in &files.file {
                let package = format!(".{}", file.package());
                file.message_type.iter().for_each(|message| protocol.add(&package, message));
                for service in &file.service {
                    for method in &service.method {
                        let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                        let types = (method.input_type().to_owned(), method.output_type().to_owned());
                        if method.client_streaming() {
                            protocol.streams.insert(path.clone());
                        }
                        protocol.calls.insert(path, types);
                    }
                }
            }
            protocol
        }

        fn add(&mut self, scope: &str, message: &DescriptorProto) {
            let name = format!("{scope}.{}", message.name());
            message.nested_type.iter().for_each(|nested| self.add(&name, nested));
            self.messages.insert(name, message.clone());
        }

        /// All messages inside of one, itself included.
        fn inside(&self, name: &str, seen: &mut BTreeSet<String>) {
            let Some(message) = self.messages.get(name) else { return };
            if seen.insert(name.to_owned()) {
                message.field.iter().for_each(|field| self.inside(field.type_name(), seen));
            }
        }

        fn has_field(&self, name: &str, field: &str) -> bool {
            let mut inside = BTreeSet::new();
            self.inside(name, &mut inside);
            inside.iter().any(|name| self.messages[name].field.iter().any(|it| it.name() == field))
        }
    }

    #[test]
    fn every_call_has_one_rule_and_every_rule_a_call() {
        let calls = Protocol::read().calls;
        assert!(calls.len() >= 20, "{calls:?}");
        let paths: BTreeSet<&str> = RULES.iter().map(|rule| rule.path).collect();
        assert_eq!(paths.len(), RULES.len(), "a call has two rules");
        let without: Vec<&String> = calls.keys().filter(|path| !paths.contains(path.as_str())).collect();
        assert!(without.is_empty(), "add rules to RULES for {without:?}");
        let gone: Vec<&&str> = paths.iter().filter(|path| !calls.contains_key(**path)).collect();
        assert!(gone.is_empty(), "there are no calls {gone:?}");
    }

    #[test]
    fn what_names_a_database_is_about_one() {
        let protocol = Protocol::read();
        for (path, (request, answer)) in &protocol.calls {
            let rule = rule_of(path).unwrap();
            if rule.need == Requirement::Node {
                assert_eq!(rule.about, Scope::Nothing, "{path}: nodes hold all of them");
                continue;
            }
            assert_eq!(rule.about == Scope::Database, protocol.has_field(request, "database"), "{path}");
            let mut inside = BTreeSet::new();
            protocol.inside(answer, &mut inside);
            let lists = inside.contains(".seawall.v1.DatabaseStatus") || answer == ".seawall.v1.ListBackupsResponse";
            assert_eq!(rule.about == Scope::Databases, lists, "{path}");
        }
    }

    #[test]
    fn streams_are_known() {
        let streams = RULES.iter().filter(|rule| rule.is_stream).map(|rule| rule.path.to_owned());
        assert_eq!(streams.collect::<BTreeSet<_>>(), Protocol::read().streams);
    }

    #[test]
    fn only_nodes_call_what_is_for_nodes() {
        for rule in RULES {
            assert_eq!(rule.path.starts_with("/seawall.v1.Peer/"), rule.need == Requirement::Node, "{}", rule.path);
            assert!(rule.need == Requirement::Node || !rule.newcomers, "{}", rule.path);
        }
    }

    #[test]
    fn actions_are_read_as_they_are_written() {
        for action in Action::ALL {
            assert_eq!(action.to_string().parse(), Ok(action));
        }
        for text in ["", "Write", "read", "write "] {
            assert!(text.parse::<Action>().is_err(), "{text}");
        }
    }
}
