//! What people call a node.
//!
//! An operator chooses the id of a separate node, and needs it for commands. Nobody chooses the id of a machine of
//! `seawall run`, so a machine goes by its address.

use std::fmt;
use std::ops::Range;

use crate::checksum::Checksum;
use crate::position::PageNumber;

/// The port of a machine whose entry names none.
pub const DEFAULT_PORT: u16 = 7400;
/// The ids of machines.
const MACHINE_IDS: Range<u64> = 100_000..1_000_000;
const THIS_MACHINE: &str = "this machine";

/// The id of the machine at `address`. It stays the same when the list of machines changes.
pub fn machine_id(address: &str) -> u64 {
    let hash = Checksum::of_page(PageNumber(0), address.as_bytes()).0;
    MACHINE_IDS.start + hash % (MACHINE_IDS.end - MACHINE_IDS.start)
}

/// Whether an id looks like that of a machine. [`NodeName::is_machine`] is exact, but needs the address.
pub fn is_machine_id(id: u64) -> bool {
    MACHINE_IDS.contains(&id)
}

/// What the node with this id calls itself: `node 2`, or `this machine`.
pub fn own_name(id: u64) -> String {
    if is_machine_id(id) { THIS_MACHINE.to_owned() } else { format!("node {id}") }
}

/// `text` with the names of the machines at these `addresses` in place of their ids.
pub fn by_address<'a>(text: &str, addresses: impl IntoIterator<Item = &'a str>) -> String {
    addresses.into_iter().fold(text.to_owned(), |text, address| {
        let id = machine_id(address);
        let name = NodeName::new(id, address).to_string();
        text.replace(&format!("node {id} at {address}"), &name).replace(&format!("node {id}"), &name)
    })
}

/// A node in a message: `node 2 at 10.0.0.2:7400`, or for a machine `10.0.0.2`.
#[derive(Clone, Copy, Debug)]
pub struct NodeName<'a> {
    id: u64,
    address: &'a str,
}

impl<'a> NodeName<'a> {
    /// The node with this id, at `HOST:PORT` or `unix:PATH`.
    pub fn new(id: u64, address: &'a str) -> Self {
        Self { id, address }
    }

    /// Whether it is a machine of `seawall run`.
    pub fn is_machine(self) -> bool {
        self.is_single_machine() || self.id == machine_id(self.address)
    }

    fn is_single_machine(self) -> bool {
        self.address.starts_with("unix:")
    }

    /// The name without the address of a separate node: `node 2`.
    pub fn short(self) -> String {
        if self.is_machine() { self.to_string() } else { format!("node {}", self.id) }
    }

    /// What several of these are: `machines` or `nodes`.
    pub fn kind(nodes: &[Self]) -> &'static str {
        if nodes.iter().any(|node| node.is_machine()) { "machines" } else { "nodes" }
    }

    /// Any one of them: `node 2 or 3`, or `10.0.0.2 or 10.0.0.3`.
    pub fn any_of(nodes: &[Self]) -> String {
        let names: Vec<String> = nodes.iter().map(|node| node.short()).collect();
        names.join(" or ").replace(" or node ", " or ")
    }
}

impl fmt::Display for NodeName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_single_machine() {
            f.write_str(THIS_MACHINE)
        } else if self.is_machine() {
            f.write_str(self.address.strip_suffix(&format!(":{DEFAULT_PORT}")).unwrap_or(self.address))
        } else {
            write!(f, "node {} at {}", self.id, self.address)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine(address: &str) -> NodeName<'_> {
        NodeName::new(machine_id(address), address)
    }

    #[test]
    fn the_id_of_a_machine_never_changes() {
        assert_eq!(machine_id("127.0.0.1:7791"), 306_911);
    }

    #[test]
    fn a_machine_goes_by_its_address_and_a_separate_node_by_its_id() {
        for (node, long, short) in [
            (machine("db-1:7400"), "db-1", "db-1"),
            (machine("db-1:7401"), "db-1:7401", "db-1:7401"),
            (NodeName::new(1, "unix:/srv/node.sock"), "this machine", "this machine"),
            (NodeName::new(2, "db-1:7400"), "node 2 at db-1:7400", "node 2"),
        ] {
            assert_eq!((node.to_string().as_str(), node.short().as_str()), (long, short));
        }
        assert_eq!(NodeName::any_of(&[machine("a:7400"), machine("b:7400")]), "a or b");
        assert_eq!(NodeName::any_of(&[NodeName::new(2, "a:1"), NodeName::new(3, "b:1")]), "node 2 or 3");
    }

    #[test]
    fn a_text_loses_the_ids_of_machines_only() {
        let id = machine_id("a:7400");
        let text = format!("node {id} at a:7400 leads; node {id} and node 2 vote");
        assert_eq!(by_address(&text, ["a:7400", "b:7400"]), "a leads; a and node 2 vote");
    }
}
