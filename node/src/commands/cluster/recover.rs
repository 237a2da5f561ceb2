//! `seawall cluster recover`.

mod backups;
mod newest;

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::path::PathBuf;

use clap::Args;
use indicatif::BinaryBytes;
use schemars::JsonSchema;
use seawall_host::{local, task};
use seawall_proto::node_name::{NodeName, own_name};
use seawall_replica::consensus::{ConfiguredNode, ConsensusOptions, RecoverError, Survivor, nodes_with_data, refound};
use seawall_replica::membership::{Answer, Member, objection};
use seawall_server::security::open_node;
use serde::Serialize;

use self::backups::Backups;
use self::newest::{Listing, compare, last_recovery};
use crate::commands::cluster_call::table;
use crate::commands::destination_args::read_identities;
use crate::commands::error::CommandError;
use crate::commands::run::join;
use crate::commands::used_destinations;
use crate::commands::{print, print_json};
use crate::config::{ClusterConfig, Machines, NodeConfig, load_cluster, process_environment};

/// Recover the cluster after losing a majority of the nodes for good: from one stopped node, or from the destinations.
///
/// Run this on the machine of a node that survived; if there is none, on a new machine, with --from-destinations. It
/// shows what this node and the destinations have, and asks before it changes anything. Afterwards the node is the only
/// member of the cluster, which keeps its name: start it, and add other nodes. Former members are refused. If the
/// command is interrupted, run it again.
#[derive(Args)]
pub(super) struct RecoverArgs {
    /// The node's configuration file, a node.yml or a seawall.yml.
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Which of `machines` this is, if that is not clear from its addresses.
    #[arg(long, value_name = "HOST", env = "SEAWALL_MACHINE")]
    machine: Option<String>,
    /// No node is left: begin again on this machine, which has no data, and continue the histories at the destinations.
    #[arg(long)]
    from_destinations: bool,
    /// With --from-destinations: a file with the private key that decrypts the backups, as age-keygen writes it.
    #[arg(long, value_name = "FILE", requires = "from_destinations")]
    identity: Option<PathBuf>,
    /// Do not ask for confirmation: all other nodes are shut down for good.
    #[arg(long)]
    yes: bool,
    /// Only show what is available, and what would be lost.
    #[arg(long, conflicts_with = "yes")]
    dry_run: bool,
    /// Print JSON. With --yes or --dry-run, because it does not ask.
    #[arg(long)]
    json: bool,
}

/// A recovery, as printed.
#[derive(Serialize, JsonSchema)]
pub(in crate::commands) struct RecoveryView {
    cluster: String,
    /// The node that becomes its only member.
    node: u64,
    /// `done`; `planned` with --dry-run; or `already` if there was nothing to do.
    outcome: &'static str,
    databases: Vec<RecoveredView>,
}

/// What a recovered cluster has of a database, and what is elsewhere.
#[derive(Serialize, JsonSchema)]
struct RecoveredView {
    name: String,
    /// The newest transaction on the node; with --from-destinations, at `newest_at`.
    txid: u64,
    /// When it was committed; `None` if there is none, or if that could not be read.
    time: Option<String>,
    /// The size of the database then.
    size_bytes: Option<u64>,
    /// The newest transaction at each destination that has any.
    destinations: BTreeMap<String, u64>,
    /// The destination that has the newest state; `None` if the node has it.
    newest_at: Option<String>,
}

impl RecoveryView {
    fn new(config: &NodeConfig, outcome: &'static str, databases: Vec<RecoveredView>) -> Self {
        Self { cluster: config.cluster_name.clone(), node: config.id, outcome, databases }
    }
}

impl RecoverArgs {
    pub(super) async fn run(self) -> Result<(), CommandError> {
        if self.json && !self.yes && !self.dry_run {
            return Err(CommandError::usage("--json: add --yes or --dry-run, because it does not ask"));
        }
        let ClusterConfig { node, machines, .. } = load_cluster(&self.config, &process_environment).await?;
        let data_dir = node.data_dir.clone();
        let outcome = self.recover(node, machines).await;
        // The node must be able to use what root has written there.
        let kept = task::blocking(move || local::keep_owner(&data_dir)).await.map_err(std::io::Error::other);
        match kept.and_then(|kept| kept) {
            Err(error) if outcome.is_ok() => Err(CommandError::failure(format!(
                "cannot give the node's new files to the owner of its data directory: {error}. Use chown, then start it"
            ))),
            _ => outcome,
        }
    }

    async fn recover(&self, mut config: NodeConfig, machines: Option<Machines>) -> Result<(), CommandError> {
        if let Some(machines) = &machines {
            join(machines, &mut config, self.machine.as_deref(), &self.config, !self.dry_run).await?;
        }
        let options = consensus_options(&config).await?;
        let survivor = match Survivor::open(options.clone()).await {
            Ok(survivor) => survivor,
            Err(RecoverError::Nothing(_)) if self.from_destinations => return self.begin_again(&config, options).await,
            Err(error @ RecoverError::Nothing(_)) => {
                return Err(CommandError::failure(format!(
                    "{error}: run this on a node that has, or with --from-destinations if none is left"
                )));
            }
            Err(error) => return Err(CommandError::failure(error.to_string())),
        };
        let others = survivor.others();
        let name = &config.cluster_name;
        if others.is_empty() && self.json {
            return print_json(&RecoveryView::new(&config, "already", Vec::new()));
        }
        if others.is_empty() {
            return print(&format!(
                "already: {} is the only member of the cluster {name}: start it",
                own_name(config.id)
            ));
        }
        if self.from_destinations {
            return Err(CommandError::failure(format!(
                "not recovered: {} has data of a cluster. To continue from that, omit --from-destinations; if it is of \
                 no use, empty the directory",
                config.data_dir.display()
            )));
        }
        let answers = survivor.ask_others().await;
        if let Some(objection) = objection(survivor.raft_id(), survivor.last(), survivor.voters(), &answers) {
            return Err(CommandError::failure(format!("not recovered: {objection}")));
        }
        let mut destinations = Vec::new();
        for wanted in &config.destinations {
            let named = seawall_destination::open(wanted, &process_environment);
            let named = named.map_err(|error| CommandError::usage(error.to_string()))?;
            // A directory that is not mounted must not pass for empty.
            if survivor.has_used(&named.name) {
                named.destination.mark_used();
            }
            destinations.push((named.name, named.destination));
        }
        let (listings, failures) = Listing::all(destinations).await;
        failures.iter().for_each(|failure| eprintln!("seawall: {failure}; it may have newer states than are shown"));
        let databases = compare(&survivor, &listings);
        if !self.json {
            show(&config, &survivor, &answers, &databases)?;
        }
        let cluster = last_recovery(&listings, survivor.cluster_uuid());
        if cluster != survivor.cluster_uuid() {
            eprintln!(
                "seawall: the destinations show an earlier recovery of this cluster. This one replaces it: \
                 its nodes must be shut down for good too"
            );
        }
        if self.dry_run {
            return self.planned(&config, databases);
        }
        if !self.yes {
            let silent = answers.iter().filter(|(_, answer)| matches!(answer, Answer::Silent(_)));
            let silent: Vec<Member> = silent.map(|(member, _)| member.clone()).collect();
            let others = if silent.is_empty() { &others } else { &silent };
            confirm(name, &others.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")).await?;
        }
        let failure = |error: RecoverError| CommandError::failure(error.to_string());
        let recovered = survivor.uuid_after(cluster).map_err(failure)?;
        survivor.recover(recovered).await.map_err(failure)?;
        self.done(&config, databases)
    }

    /// Recovers a cluster of which no node is left.
    async fn begin_again(&self, config: &NodeConfig, options: ConsensusOptions) -> Result<(), CommandError> {
        if config.witness {
            return Err(CommandError::usage("a witness keeps no databases: run this on another machine"));
        }
        if let Some(ConfiguredNode { id, address }) = nodes_with_data(&options).await.first() {
            return Err(CommandError::failure(format!(
                "not recovered: {} still has data of the cluster. If there is no majority, stop Seawall there, and \
                 recover the cluster there, without --from-destinations",
                NodeName::new(*id, address)
            )));
        }
        let identities = read_identities(self.identity.as_deref()).await?;
        let Backups { cluster, databases } = Backups::find(config, identities).await?;
        if !self.json {
            print(&format!("no node of the cluster {} is left. Its destinations have:\n", config.cluster_name))?;
            show_databases(config, &databases, false)?;
            print(
                "\nThe cluster continues these histories. Agents ship their databases again, with the commits that no \
                 destination has. If a database file is lost too, commits after NEWEST COMMIT are lost: restore the \
                 file before its agent starts.",
            )?;
        }
        if self.dry_run {
            return self.planned(config, databases);
        }
        if !self.yes {
            confirm(&config.cluster_name, "all that the cluster had").await?;
        }
        refound(options, cluster).await.map_err(|error| CommandError::failure(error.to_string()))?;
        used_destinations::record(config).await.map_err(|error| CommandError::failure(error.to_string()))?;
        self.done(config, databases)
    }

    /// The end of a dry run.
    fn planned(&self, config: &NodeConfig, databases: Vec<RecoveredView>) -> Result<(), CommandError> {
        if self.json { print_json(&RecoveryView::new(config, "planned", databases)) } else { Ok(()) }
    }

    fn done(&self, config: &NodeConfig, databases: Vec<RecoveredView>) -> Result<(), CommandError> {
        if self.json {
            return print_json(&RecoveryView::new(config, "done", databases));
        }
        let next = if config.follows_lists {
            "the other machines, with empty data directories: they join by themselves"
        } else {
            "add others with empty data directories (`seawall cluster add-node`, then `promote`)"
        };
        let (own, name) = (own_name(config.id), &config.cluster_name);
        print(&format!("done: {own} is the only member of the cluster {name}. Start it, and {next}"))
    }
}

async fn consensus_options(config: &NodeConfig) -> Result<ConsensusOptions, CommandError> {
    let security = open_node(&config.cluster_name, &config.security).await;
    let security = security.map_err(|error| CommandError::usage(error.to_string()))?;
    let nodes = config.members.iter();
    let nodes = nodes.map(|member| ConfiguredNode { id: member.id, address: member.address.to_string() }).collect();
    let options = ConsensusOptions::new(config.cluster_name.clone(), config.id, config.data_dir.clone(), nodes);
    Ok(ConsensusOptions { credentials: security.credentials, ..options })
}

fn show(
    config: &NodeConfig,
    survivor: &Survivor,
    answers: &[(Member, Answer)],
    databases: &[RecoveredView],
) -> Result<(), CommandError> {
    let last = survivor.last();
    print(&format!(
        "{} of the cluster {}: its log ends with entry {} of term {}",
        own_name(config.id),
        config.cluster_name,
        last.index,
        last.term
    ))?;
    for (member, answer) in answers {
        print(&match answer {
            Answer::Silent(cause) => format!("{member}: {cause}"),
            Answer::Member(_) if member.witness => {
                format!("{member}: still running, but a witness has no databases; it will be refused")
            }
            Answer::Member(_) => {
                format!("{member}: still running, but has nothing that this node lacks; it will be refused")
            }
            Answer::Emptied => format!("{member}: no longer has any data of this cluster"),
            Answer::Recovered => format!("{member}: belongs to the recovered cluster"),
        })?;
    }
    print("")?;
    show_databases(config, databases, true)?;
    print(
        "\nThe cluster continues from what THIS NODE has. Commits that other nodes acknowledged after that may be \
         missing: agents ship them again from the database files. If a database file is lost too, restore it before \
         its agent starts, from the place in the column NEWEST AT.",
    )
}

/// Shows what the destinations have, and this node if it has any data.
fn show_databases(config: &NodeConfig, databases: &[RecoveredView], has_data: bool) -> Result<(), CommandError> {
    let or_none = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let mut rows = vec![["DATABASE", "THIS NODE", "NEWEST COMMIT", "SIZE"].map(str::to_owned).to_vec()];
    rows[0].extend(config.destinations.iter().map(|named| named.name.to_uppercase()));
    rows[0].push("NEWEST AT".to_owned());
    for RecoveredView { name, txid, time, size_bytes, destinations, newest_at } in databases {
        let size = size_bytes.map(|size| BinaryBytes(size).to_string());
        let own = or_none((*txid > 0).then(|| format!("txid {txid}")));
        let mut row = vec![name.clone(), own, or_none(time.clone()), or_none(size)];
        let there = config.destinations.iter().map(|named| destinations.get(&named.name));
        row.extend(there.map(|txid| or_none(txid.map(|txid| format!("txid {txid}")))));
        row.push(newest_at.clone().unwrap_or_else(|| "this node".to_owned()));
        rows.push(row);
    }
    if !has_data {
        rows.iter_mut().for_each(|row| drop(row.remove(1)));
    }
    table(&rows).iter().try_for_each(|line| print(line))
}

/// Asks for confirmation that these nodes are shut down.
async fn confirm(cluster: &str, others: &str) -> Result<(), CommandError> {
    if !std::io::stdin().is_terminal() {
        return Err(CommandError::usage(format!(
            "not recovered: confirm that these nodes are shut down for good: {others}. Run this in a terminal, or with \
             --yes"
        )));
    }
    print(&format!(
        "\nThese nodes must be shut down for good: {others}. If they still run, for example behind a network \
         partition, they may acknowledge commits that this cluster will never have. They stop once they learn of the recovery."
    ))?;
    let question = format!("To confirm, type the cluster's name, {cluster}: ");
    let answer = task::blocking(move || {
        let mut answer = String::new();
        let mut out = std::io::stdout();
        out.write_all(question.as_bytes()).and_then(|()| out.flush())?;
        std::io::stdin().read_line(&mut answer).map(|_| answer)
    });
    let answer = answer.await.map_err(std::io::Error::other).and_then(|answer| answer);
    let answer = answer.map_err(|error| CommandError::failure(format!("not recovered: {error}")))?;
    if answer.trim() != cluster {
        return Err(CommandError::failure("not recovered: that is not the cluster's name. Nothing was changed"));
    }
    Ok(())
}
