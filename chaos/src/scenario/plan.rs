//! A fault of a scenario: what happens to whom, and when.

use std::time::Duration;

use serde::Deserialize;

use super::{Target, duration};

/// A fault of a scenario.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct FaultPlan {
    /// What happens.
    #[serde(rename = "do")]
    pub action: Action,
    /// Who is struck.
    pub to: Target,
    /// For network faults: only affects links to these targets. By default, to all others.
    #[serde(default)]
    pub from: Option<Target>,
    /// The time from the start of the run to the first occurrence.
    #[serde(default = "some_seconds", with = "duration")]
    pub after: Duration,
    /// The time until it is repeated. By default, it happens only once.
    #[serde(default, deserialize_with = "duration::optional::deserialize")]
    pub every: Option<Duration>,
    /// How long it lasts. A killed process is then started again.
    #[serde(rename = "for", default = "a_second", with = "duration")]
    pub lasts: Duration,
}

/// The kinds of faults.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", rename_all_fields = "kebab-case")]
pub enum Action {
    /// SIGKILL.
    Kill,
    /// SIGTERM, as from a service manager.
    Restart,
    /// SIGSTOP: the process keeps its connections, but does nothing.
    Pause,
    /// Stops all applications of a database, renames its file like a log that is rotated, and lets them start a new
    /// one.
    Rotate,
    /// Stops all applications of a database, and replaces its file by an earlier copy; or rolls an application's host
    /// back to a snapshot, like a virtual machine.
    PutBack,
    /// Destroys an application's machine. Another one takes its place with what `seawall restore` returns, or with a copy
    /// made by `cp -a`. Then the old machine comes back with its old copy.
    ExchangeMachine,
    /// Takes a snapshot of an application's disk. After the next commit, another machine starts with that snapshot while
    /// the original is off.
    CloneDisk,
    /// Kills a node, and takes its data directory away. At the end, the directory is put back.
    Wipe,
    /// Kills all nodes, and destroys their data for good. At the end, a new cluster starts with the same configuration.
    LoseCluster,
    /// Moves an application to another machine, and loses the cluster. The old machine is the first to reach the next one.
    MoveAndLoseCluster {
        /// Whether it moves while there is no cluster, so that it takes a second loss to forget the move.
        #[serde(default)]
        during_a_loss: bool,
    },
    /// Kills a node and discards what its disk had not synced; or kills everything on an application's host, and
    /// discards the last commits in the WAL that SQLite had not synced.
    CutPower,
    /// Delays the syncs of a node's disk.
    StallSyncs {
        /// By how much.
        #[serde(with = "duration")]
        by: Duration,
    },
    /// Makes the syncs of a node's disk fail, and discards the data. The node ends itself, and is started again
    /// afterwards.
    FailSyncs,
    /// Fills the disk of a node or a destination.
    Fill,
    /// Drops all packets to and from it.
    Isolate,
    /// Drops all packets from it.
    Mute,
    /// Drops all packets to it.
    Deafen,
    /// Makes links slow and lossy.
    Degrade {
        /// Delays each packet by this time.
        #[serde(default, with = "duration")]
        delay: Duration,
        /// Adds a random delay of up to this time.
        #[serde(default, with = "duration")]
        jitter: Duration,
        /// Drops this share of packets, from 0 to 1.
        #[serde(default)]
        loss: f64,
        /// Limits each link to this rate.
        #[serde(default)]
        kib_per_second: Option<u64>,
    },
    /// Makes the S3 server answer 503.
    Refuse,
    /// Cuts the connection to the S3 server after it has carried out a request, but before it answers.
    CutAnswers,
    /// Makes the S3 server accept requests without answering.
    Hang,
    /// Limits the rate of each connection to the S3 server, in each direction.
    Slow {
        /// The rate.
        kib_per_second: u32,
    },
    /// Steps the clock of a node.
    StepClock {
        /// The step in seconds; negative to go back.
        by: i32,
    },
    /// Gives it a new certificate, which it loads while it is running.
    RenewCertificate,
    /// Gives it a certificate that expires soon, and a long-lived one at the end. If the certificate expires at once,
    /// the program is restarted, and must be refused everywhere.
    ShortenCertificate {
        /// The lifetime of the certificate.
        #[serde(with = "duration")]
        to: Duration,
    },
    /// One of the three steps in which a cluster replaces its certificate authority.
    ExchangeAuthority(AuthorityStep),
    /// Removes an agent's token on all nodes. At the end, adds it or a new one.
    TakeToken,
    /// Gives an agent a second token, and then removes the first.
    ExchangeToken,
    /// A caller with a token for another database tries to ship its own file in the agent's place, to restore the
    /// agent's database, and to remove a node.
    Trespass,
    /// Starts a second cluster with the same configuration and a copy of the database, which it must not ship to
    /// the same destinations.
    DoubleCluster,
    /// Starts a second agent for a database, as if someone had forgotten the first.
    SecondAgent {
        /// Whether it uses `--take-over`, which fences the first agent.
        #[serde(default)]
        take_over: bool,
    },
}

/// The steps in `docs/nodes/certificates.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AuthorityStep {
    /// Creates a new authority. Certificates of both are accepted.
    Add,
    /// Gives every program a certificate of the new authority.
    ChangeOver,
    /// Stops accepting certificates of the old authority.
    Remove,
}

/// The part of a victim that an action affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// Its process.
    Process,
    /// The syncs of its disk.
    Syncs,
    /// The free space on its disk.
    FreeSpace,
    /// Its links, on which faults add up.
    Links,
    /// The proxy in front of it.
    Proxy,
    /// Its clock.
    Clock,
    /// Its certificate.
    Certificate,
    /// Its token.
    Token,
    /// Its competitors for the same database.
    Company,
}

impl Part {
    /// Whether an action on `other` conflicts with one on this part of the same victim.
    pub fn excludes(self, other: Self) -> bool {
        self == other && self != Self::Links
    }
}

impl Action {
    /// The part that it affects.
    pub fn part(&self) -> Part {
        match self {
            Self::Kill
            | Self::Restart
            | Self::Pause
            | Self::Rotate
            | Self::PutBack
            | Self::ExchangeMachine
            | Self::CloneDisk
            | Self::Wipe
            | Self::LoseCluster
            | Self::MoveAndLoseCluster { .. } => Part::Process,
            Self::CutPower | Self::StallSyncs { .. } | Self::FailSyncs => Part::Syncs,
            Self::Fill => Part::FreeSpace,
            Self::Isolate | Self::Mute | Self::Deafen | Self::Degrade { .. } => Part::Links,
            Self::Refuse | Self::CutAnswers | Self::Hang | Self::Slow { .. } => Part::Proxy,
            Self::StepClock { .. } => Part::Clock,
            Self::RenewCertificate | Self::ShortenCertificate { .. } | Self::ExchangeAuthority(_) => Part::Certificate,
            Self::TakeToken | Self::ExchangeToken => Part::Token,
            Self::SecondAgent { .. } | Self::Trespass | Self::DoubleCluster => Part::Company,
        }
    }

    /// Whether it acts on packets.
    pub fn is_of_network(&self) -> bool {
        matches!(self, Self::Isolate | Self::Mute | Self::Deafen | Self::Degrade { .. })
    }

    /// Whether it requires separate networks and names for the hosts.
    pub fn needs_namespaces(&self) -> bool {
        self.is_of_network() || matches!(self, Self::ExchangeMachine | Self::MoveAndLoseCluster { .. })
    }

    /// Whether it requires a cluster with certificates and tokens.
    pub fn is_of_security(&self) -> bool {
        matches!(self.part(), Part::Certificate | Part::Token) || *self == Self::Trespass
    }

    /// Its description in a history.
    pub fn describe(&self) -> String {
        let plain = match self {
            Self::Kill => "kill",
            Self::Restart => "restart",
            Self::Pause => "pause",
            Self::Rotate => "rotate the database of",
            Self::PutBack => "replace by an earlier copy the database of",
            Self::ExchangeMachine => "replace the machine of",
            Self::CloneDisk => "clone the disk of",
            Self::Wipe => "wipe",
            Self::LoseCluster => "destroy",
            Self::MoveAndLoseCluster { during_a_loss: false } => "move an application, and then destroy",
            Self::MoveAndLoseCluster { during_a_loss: true } => "move an application between two losses of",
            Self::CutPower => "cut the power of",
            Self::StallSyncs { by } => return format!("delay by {by:?} the syncs of"),
            Self::FailSyncs => "fail the syncs of",
            Self::Fill => "fill the disk of",
            Self::Isolate => "isolate",
            Self::Mute => "drop packets from",
            Self::Deafen => "drop packets to",
            Self::Degrade { delay, jitter, loss, kib_per_second } => {
                let rate = kib_per_second.map_or_else(String::new, |rate| format!(", {rate} KiB/s"));
                return format!("degrade (delay {delay:?} to {:?}, loss {loss}{rate}) the links of", *delay + *jitter);
            }
            Self::Refuse => "answer 503 at",
            Self::CutAnswers => "cut the responses of",
            Self::Hang => "leave requests unanswered at",
            Self::Slow { kib_per_second } => return format!("slow down to {kib_per_second} KiB/s"),
            Self::StepClock { by } => return format!("step by {by} s the clock of"),
            Self::RenewCertificate => "renew the certificate of",
            Self::ShortenCertificate { to } => return format!("limit to {to:?} the certificate of"),
            Self::ExchangeAuthority(AuthorityStep::Add) => "add an authority for",
            Self::ExchangeAuthority(AuthorityStep::ChangeOver) => "move to the new authority the certificates of",
            Self::ExchangeAuthority(AuthorityStep::Remove) => "remove the old authority for",
            Self::TakeToken => "remove the token of",
            Self::ExchangeToken => "replace the token of",
            Self::Trespass => "use a token for another database in place of",
            Self::DoubleCluster => "start a second cluster with a copy of the database of",
            Self::SecondAgent { take_over: false } => "start a second agent next to",
            Self::SecondAgent { take_over: true } => "take over from",
        };
        plain.to_owned()
    }
}

fn some_seconds() -> Duration {
    Duration::from_secs(5)
}

fn a_second() -> Duration {
    Duration::from_secs(1)
}
