//! Seeded randomness. Each consumer has its own stream, so turning off one kind of fault does not change what the
//! others draw.

pub use testkit::random::Random;

/// A consumer of randomness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Stream {
    /// Which ready task runs next.
    Schedule,
    /// What the product draws through `seawall_host`.
    Product,
    /// Delays and faults of calls.
    Network,
    /// Latency and faults of disks.
    Disk,
    /// Latency and faults of destinations.
    Destination,
    /// What applications write.
    Application,
    /// Which faults strike, and when.
    Faults,
    /// What oracles choose to inspect.
    Oracles,
    /// The configuration of a run.
    Configuration,
    /// Which wall clocks may be wrong.
    Clocks,
    /// How an operator changes the cluster's members.
    Membership,
    /// When health is asked for, and of whom.
    Health,
    /// In which way commits are left unprotected at the end of a run.
    Unprotected,
    /// What the random operator does.
    Operator,
}

impl Stream {
    /// All streams, ordered by number.
    pub const ALL: [Self; 14] = [
        Self::Schedule,
        Self::Product,
        Self::Network,
        Self::Disk,
        Self::Destination,
        Self::Application,
        Self::Faults,
        Self::Oracles,
        Self::Configuration,
        Self::Clocks,
        Self::Membership,
        Self::Health,
        Self::Unprotected,
        Self::Operator,
    ];

    /// The generator of this stream for `seed`.
    pub fn of(self, seed: u64) -> Random {
        let mut key = [0; 9];
        key[..8].copy_from_slice(&seed.to_le_bytes());
        key[8] = self as u8;
        Random::new(xxhash_rust::xxh3::xxh3_64(&key))
    }
}
