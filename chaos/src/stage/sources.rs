//! The origins of restores.

use super::Stage;
use crate::tool::Source;

impl Stage {
    /// All members and destinations by name, with what `seawall restore` needs to restore a database from there.
    pub fn sources(&self, database: &str) -> Vec<(String, Source)> {
        let nodes = self.members().map(|node| {
            let url = format!("seawall://{}/{database}", node.address());
            let arguments = self.tool.client().iter().cloned().chain([url.into()]).collect();
            (node.service.name().to_owned(), Source { arguments, environment: Vec::new() })
        });
        let destinations =
            self.destinations.iter().map(|destination| (destination.name().to_owned(), destination.source(database)));
        nodes.chain(destinations).collect()
    }

    /// The same for the cluster, whichever node answers.
    pub fn cluster_source(&self, database: &str) -> Source {
        let url = format!("seawall://{}/{database}", self.addresses());
        Source { arguments: [self.tool.client(), &[url.into()]].concat(), environment: Vec::new() }
    }

    /// The same for any origin: the cluster and all destinations.
    pub fn any_source(&self, database: &str) -> Source {
        // There is always at least one member.
        let configuration = self.members().next().unwrap_or(&self.nodes[0]).configuration();
        let mut arguments = vec!["--config".into(), configuration.into(), "--database".into(), database.into()];
        // All encrypted destinations have the same key.
        arguments.extend(self.destinations.iter().find_map(|destination| destination.identity()).into_iter().flatten());
        Source { arguments, environment: Vec::new() }
    }
}
