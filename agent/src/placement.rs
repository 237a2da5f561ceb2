//! Where an agent runs.

/// Where an agent runs, relative to the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// In a process of its own.
    Apart,
    /// In one process with the node of a single machine.
    SingleMachine,
    /// In one process with a node, on one of several machines. Another one may have the databases now, so a missing
    /// file is nothing to warn about. Nor are members that differ from the list, because they follow it.
    AmongMachines,
}
