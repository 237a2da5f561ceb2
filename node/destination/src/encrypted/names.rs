//! Names of objects at an encrypted destination.
//!
//! An object `X` is stored as `X.age`, with the checksum in its name encrypted, and its digest as `X.age.sha256`.
//! Objects without either ending are in plain text.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use parking_lot::Mutex;
use seawall_encryption::NameKey;
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::handover::Handover;
use seawall_proto::hash_list::HashListName;
use seawall_proto::object_name::{RECOVERY_MARKS, lineage_of_origin, number_of_record};
use seawall_proto::position::Lineage;

const ENCRYPTED: &str = ".age";
const DIGEST: &str = ".sha256";
/// The length of `<first>-<last>-`, which is the same in stored and in plain names.
const NUMBERS: usize = 34;
/// The same for the `<txid>-` of a list of page hashes.
const LIST_NUMBERS: usize = 17;
/// The length of a checksum in a name, plain and encrypted.
const PLAIN_DIGITS: usize = 16;
const HIDDEN_DIGITS: usize = 32;

/// A history of a database. Each has its own key.
pub(super) type History = (DatabaseName, Lineage);

/// Returns the key that the cluster agreed on for the names of a lineage, or that another cluster's lineage may have.
pub type AgreedKeys = Box<dyn Fn(&DatabaseName, Lineage) -> Option<NameKey> + Send + Sync>;

/// What a stored name stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stored {
    /// An object in plain text, which has this name.
    Plain,
    /// An encrypted object, with its plain name.
    Encrypted(String),
    /// An encrypted object of a history whose key is not known here. The checksum in this name is meaningless.
    Foreign(String, History),
    /// The digest of another object.
    Digest,
}

/// The known keys.
#[derive(Default)]
pub(super) struct Names {
    /// The keys that the cluster agreed on. Only nodes have them.
    agreed: OnceLock<AgreedKeys>,
    /// The keys that readers found in objects. A history has several if its cluster was restored from before it agreed
    /// on one.
    found: Mutex<BTreeMap<History, Vec<NameKey>>>,
    /// The histories that readers found to be encrypted for others.
    locked: Mutex<BTreeSet<History>>,
}

/// The history that an object belongs to.
pub(super) fn history_of(name: &str) -> Option<History> {
    let (database, rest) = name.split_once("/@")?;
    Some((database.parse().ok()?, rest.split_once('/')?.0.parse().ok()?))
}

/// The name of an object below its database, from the `@` on; empty if it has none.
fn below(name: &str) -> &str {
    name.find("/@").map_or("", |slash| &name[slash + 1..])
}

/// Whether an object is the record of a generation, or a recovery mark. These are never encrypted: clusters without an identity must be
/// able to read each other's.
pub(super) fn is_public(name: &str) -> bool {
    number_of_record(below(name)).is_some() || name.starts_with(RECOVERY_MARKS) && !name.contains('/')
}

/// Whether the key of its names opens an object, because a cluster needs it to continue a history.
pub(super) fn is_shared(name: &str) -> bool {
    let name = below(name);
    lineage_of_origin(name).is_some() || name.parse::<Handover>().is_ok() || name.parse::<HashListName>().is_ok()
}

/// Whether the plain name of an object has a checksum.
pub(super) fn has_checksum(name: &str) -> bool {
    Parts::of(name, PLAIN_DIGITS).is_some()
}

/// The name of a segment, `…-TXID-CHECKSUM.seg`, or of a list of page hashes, `…/hashes/TXID-CHECKSUM-PAGESIZE`.
struct Parts<'a> {
    /// Everything up to the end of the txid.
    before: &'a str,
    txid: u64,
    /// Plain or encrypted.
    checksum: u128,
    after: &'a str,
}

impl<'a> Parts<'a> {
    /// `None` if `name` has no checksum with that many `digits`.
    fn of(name: &'a str, digits: usize) -> Option<Self> {
        let is_list = below(name).contains("/hashes/");
        let (front, after) = name.split_at(if is_list { name.rfind('-')? } else { name.strip_suffix(".seg")?.len() });
        let (before, checksum) = front.rsplit_once('-').filter(|(_, checksum)| checksum.len() == digits)?;
        let txid = u64::from_str_radix(before.rsplit(['-', '/']).next()?, 16).ok()?;
        Some(Self { before, txid, checksum: u128::from_str_radix(checksum, 16).ok()?, after })
    }
}

/// The name of the digest of the object that is stored as `stored`.
pub(super) fn digest_of(stored: &str) -> String {
    format!("{stored}{DIGEST}")
}

/// The prefix to list for all objects whose names begin with `prefix`. It may match more: stored names differ from
/// plain ones after the transaction numbers.
pub(super) fn stored_prefix(prefix: &str) -> &str {
    let file = prefix.rfind('/').map_or(0, |slash| slash + 1);
    let numbers = if prefix[..file].ends_with("/hashes/") { LIST_NUMBERS } else { NUMBERS };
    if prefix[..file].contains("/@") { prefix.get(..file + numbers).unwrap_or(prefix) } else { prefix }
}

impl Names {
    pub(super) fn agree(&self, keys: AgreedKeys) {
        // A node calls this once.
        drop(self.agreed.set(keys));
    }

    pub(super) fn learn(&self, history: History, key: NameKey) {
        let mut found = self.found.lock();
        let keys = found.entry(history).or_default();
        if !keys.contains(&key) {
            keys.push(key);
        }
    }

    pub(super) fn lock_out(&self, history: History) {
        self.locked.lock().insert(history);
    }

    pub(super) fn is_locked(&self, history: &History) -> bool {
        self.locked.lock().contains(history)
    }

    /// Whether a reader has found any key.
    pub(super) fn has_found_any(&self) -> bool {
        !self.found.lock().is_empty()
    }

    /// Whether a reader has found the key of a later history of the same database.
    pub(super) fn has_found_later(&self, history: &History) -> bool {
        self.found.lock().range(history.clone()..=(history.0.clone(), Lineage(u64::MAX))).next().is_some()
    }

    fn keys(&self, history: &History) -> Vec<NameKey> {
        let agreed = self.agreed.get().and_then(|agreed| agreed(&history.0, history.1));
        agreed.into_iter().chain(self.found.lock().get(history).into_iter().flatten().copied()).collect()
    }

    /// The key for the object `name`; `None` if it belongs to no history.
    ///
    /// # Errors
    /// The key is not known yet.
    pub(super) fn key_of(&self, name: &str) -> Result<Option<NameKey>, String> {
        let Some(history) = history_of(name) else { return Ok(None) };
        let key = self.keys(&history).first().copied();
        key.map(Some).ok_or_else(|| format!("the key for the names of {}@{} is not known yet", history.0, history.1))
    }

    /// The name under which the object `name` is stored encrypted.
    ///
    /// # Errors
    /// As [`Names::key_of`], if it has a checksum.
    pub(super) fn stored(&self, name: &str) -> Result<String, String> {
        if has_checksum(name) {
            self.key_of(name)?;
        }
        Ok(self.candidates(name).swap_remove(0))
    }

    /// The names under which the object `name` may be stored encrypted: one for each known key of its history.
    pub(super) fn candidates(&self, name: &str) -> Vec<String> {
        let Some((history, Parts { before, txid, checksum, after })) =
            history_of(name).zip(Parts::of(name, PLAIN_DIGITS))
        else {
            return vec![format!("{name}{ENCRYPTED}")];
        };
        let hidden = self.keys(&history).into_iter().map(|key| key.hide(checksum as u64, txid));
        hidden.map(|hidden| format!("{before}-{hidden:032x}{after}{ENCRYPTED}")).collect()
    }

    /// What the stored name `stored` stands for.
    pub(super) fn read(&self, stored: &str) -> Stored {
        if stored.ends_with(&digest_of(ENCRYPTED)) {
            return Stored::Digest;
        }
        let Some(name) = stored.strip_suffix(ENCRYPTED) else { return Stored::Plain };
        let Some((history, parts)) = history_of(name).zip(Parts::of(name, HIDDEN_DIGITS)) else {
            return Stored::Encrypted(name.to_owned());
        };
        let Parts { before, txid, checksum: hidden, after } = parts;
        let shown = |checksum| format!("{before}-{}{after}", Checksum(checksum));
        match self.keys(&history).into_iter().find_map(|key| key.reveal(hidden, txid)) {
            Some(checksum) => Stored::Encrypted(shown(checksum)),
            None => Stored::Foreign(shown((hidden >> 64) as u64), history),
        }
    }
}

#[cfg(test)]
mod tests {
    use seawall_proto::object_name::ObjectName;

    use super::*;

    const SEGMENT: &str = "tenants/acme/@7/0/0000000000000001-000000000000000a-00000000000000ff.seg";
    const LIST: &str = "tenants/acme/@7/hashes/000000000000000a-00000000000000ff-4096";

    fn names() -> Names {
        let names = Names::default();
        for key in [3, 4, 3] {
            names.learn(("tenants/acme".parse().unwrap(), Lineage(7)), NameKey([key; 16]));
        }
        names
    }

    #[test]
    fn names_hide_checksums_alone_and_read_back() {
        let names = names();
        let stored = names.stored(SEGMENT).unwrap();
        assert!(stored.starts_with("tenants/acme/@7/0/0000000000000001-000000000000000a-"), "{stored}");
        assert!(stored.ends_with(".seg.age") && !stored.contains("00000000000000ff"), "{stored}");
        let candidates = names.candidates(SEGMENT);
        assert!(candidates.len() == 2 && candidates[0] == stored && candidates[1] != stored, "{candidates:?}");
        candidates.iter().for_each(|stored| assert_eq!(names.read(stored), Stored::Encrypted(SEGMENT.to_owned())));
        assert_eq!(names.read(&digest_of(&stored)), Stored::Digest);
        assert_eq!(names.read(SEGMENT), Stored::Plain);
        let origin = "tenants/acme/@7/origin";
        assert_eq!(names.read(&names.stored(origin).unwrap()), Stored::Encrypted(origin.to_owned()));
    }

    #[test]
    fn a_list_of_hashes_hides_its_checksum_too_and_only_segments_are_private() {
        let stored = names().stored(LIST).unwrap();
        assert!(stored.ends_with("-4096.age") && !stored.contains("00000000000000ff"), "{stored}");
        assert_eq!(names().read(&stored), Stored::Encrypted(LIST.to_owned()));
        assert!(is_shared(LIST) && is_shared("a/hashes/b/@7/origin"));
        assert!(!is_shared(SEGMENT) && !is_shared("a/@7/something-new") && !is_shared("origin"));
    }

    #[test]
    fn without_its_key_a_name_says_all_but_the_checksum() {
        let stored = names().stored(SEGMENT).unwrap();
        let Stored::Foreign(name, (database, lineage)) = Names::default().read(&stored) else { panic!("{stored}") };
        assert_eq!((database.as_str(), lineage), ("tenants/acme", Lineage(7)));
        assert!(below(&name).parse().is_ok_and(|name: ObjectName| name.last.0 == 10 && name.checksum_after.0 != 0xff));
        assert!(Names::default().stored(SEGMENT).unwrap_err().contains("tenants/acme@7"));
    }

    #[test]
    fn whatever_begins_with_a_prefix_is_among_what_is_listed() {
        for name in [SEGMENT, LIST] {
            let stored = names().stored(name).unwrap();
            for end in 0..=name.len() {
                let prefix = stored_prefix(&name[..end]);
                assert!(stored.starts_with(prefix) && name[..end].starts_with(prefix), "{prefix}");
            }
        }
        let odd = "a/rather-long-name-of-a-database-that-has-more-than-34-letters";
        assert_eq!(stored_prefix(odd), odd);
    }
}
