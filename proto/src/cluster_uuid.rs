//! The uuid of a cluster. It says which node began the cluster, and how often it was recovered after losing its
//! majority.
//!
//! 8 bytes are the Raft id of the node that began it, little-endian; 6 are random, and stay the same after a recovery;
//! the last 2 count the recoveries, big-endian.

/// The length of a uuid in bytes.
pub const LENGTH: usize = 16;
/// The uuid of a cluster.
pub type Uuid = [u8; LENGTH];
const RANDOM: std::ops::Range<usize> = 8..14;
/// How many recoveries may have happened since destinations noted a uuid.
const UNNOTED: u16 = 255;

/// The uuid of a new cluster that the node `founder` begins.
pub fn begun_by(founder: u64, random: [u8; 6]) -> Uuid {
    let mut uuid = [0; LENGTH];
    uuid[..8].copy_from_slice(&founder.to_le_bytes());
    uuid[RANDOM].copy_from_slice(&random);
    uuid
}

/// The uuid under which the node `founder` alone continues a cluster. `None` after 65535 recoveries.
pub fn recovered_by(founder: u64, cluster: Uuid) -> Option<Uuid> {
    later(founder, cluster, 1)
}

/// The same if no node is left, and `noted` is the newest uuid that the destinations name: the cluster may have been
/// recovered since. `None` if this has happened 255 times.
pub fn recovered_from_destinations_by(founder: u64, noted: Uuid) -> Option<Uuid> {
    later(founder, noted, UNNOTED + 1)
}

fn later(founder: u64, cluster: Uuid, count: u16) -> Option<Uuid> {
    let mut uuid = cluster;
    uuid[..8].copy_from_slice(&founder.to_le_bytes());
    uuid[RANDOM.end..].copy_from_slice(&recoveries(&cluster)?.checked_add(count)?.to_be_bytes());
    Some(uuid)
}

/// Whether the cluster `later` was recovered from the cluster `earlier`.
pub fn continues(later: &[u8], earlier: &[u8]) -> bool {
    match (recoveries(later), recoveries(earlier)) {
        (Some(after), Some(before)) => after > before && later[RANDOM] == earlier[RANDOM],
        _ => false,
    }
}

/// Whether a cluster was recovered from another one.
pub fn is_recovered(cluster: &[u8]) -> bool {
    recoveries(cluster).is_some_and(|recoveries| recoveries > 0)
}

/// How often it was recovered; `None` if this is not a uuid.
fn recoveries(cluster: &[u8]) -> Option<u16> {
    let cluster: &Uuid = cluster.try_into().ok()?;
    Some(u16::from_be_bytes([cluster[14], cluster[15]]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovered_cluster_continues_all_before_it_and_no_other() {
        let first = begun_by(7, *b"random");
        let second = recovered_by(8, first).unwrap();
        let third = recovered_by(7, second).unwrap();
        assert!(continues(&second, &first) && continues(&third, &first) && continues(&third, &second));
        assert!(!continues(&first, &second) && !continues(&first, &first));
        // Two recoveries of the same cluster know nothing of each other.
        assert!(!continues(&second, &recovered_by(9, first).unwrap()));
        assert!(!continues(&second, &begun_by(7, *b"others")));
        assert!(is_recovered(&second) && !is_recovered(&first));
    }

    #[test]
    fn a_cluster_without_nodes_continues_recoveries_that_its_destinations_do_not_know_of() {
        let noted = begun_by(7, *b"random");
        let last = (0..UNNOTED).fold(noted, |uuid, _| recovered_by(8, uuid).unwrap());
        let next = recovered_from_destinations_by(9, noted).unwrap();
        assert!(continues(&next, &noted) && continues(&next, &last));
        assert!(continues(&recovered_from_destinations_by(9, next).unwrap(), &next));
    }

    #[test]
    fn what_is_no_uuid_continues_nothing() {
        let uuid = recovered_by(1, begun_by(1, [0; 6])).unwrap();
        for other in [&b""[..], b"short", &[0; 17]] {
            assert!(!continues(&uuid, other) && !continues(other, &uuid) && !is_recovered(other));
        }
        assert_eq!(recovered_by(1, [0xff; 16]), None);
    }
}
