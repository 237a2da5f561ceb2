//! Names of objects at an encrypted destination.
//!
//! An object `X` is stored as `X.age`, with the checksum in its name encrypted, and its digest as `X.age.sha256`.
//! Objects without either ending are in plain text.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use parking_lot::Mutex;
use seawall_encryption::NameKey;
use seawall_proto::checksum::Checksum;
use seawall_proto::database_name::DatabaseName;
use seawall_proto::hash_list::{HASH_LISTS, HashListName};
use seawall_proto::object_name::number_of_record;

const ENCRYPTED: &str = ".age";
const DIGEST: &str = ".sha256";
/// The length of `<first>-<last>-`, which is the same in stored and in plain names.
const NUMBERS: usize = 34;
/// The same for the `<txid>-` of a list of page hashes.
const LIST_NUMBERS: usize = 17;
/// The length of a checksum in a name, plain and encrypted.
const PLAIN_DIGITS: usize = 16;
const HIDDEN_DIGITS: usize = 32;

/// The objects that were uploaded after one start: their database, and the number in their names. They share a key.
pub(super) type Batch = (DatabaseName, u64);

/// Returns the key that the cluster agreed on for the names of a database.
pub type AgreedKeys = Box<dyn Fn(&DatabaseName) -> Option<NameKey> + Send + Sync>;

/// What a stored name stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stored {
    /// An object in plain text, which has this name.
    Plain,
    /// An encrypted object, with its plain name.
    Encrypted(String),
    /// An encrypted object whose key is not known here. The checksum in this name is meaningless.
    Foreign(String, Batch),
    /// The digest of another object.
    Digest,
}

/// The known keys.
#[derive(Default)]
pub(super) struct Names {
    /// The keys that the cluster agreed on. Only nodes have them.
    agreed: OnceLock<AgreedKeys>,
    /// The keys that readers found in objects, with the start of each object. A database has several if a cluster has
    /// continued it with a file that did not bring the key.
    found: Mutex<BTreeMap<DatabaseName, BTreeMap<u64, NameKey>>>,
    /// The last start of each database that readers found to be encrypted for others.
    locked: Mutex<BTreeMap<DatabaseName, u64>>,
    /// The stored names of listed objects whose key is not known, so that they can be verified and deleted.
    foreign: Mutex<BTreeMap<String, String>>,
}

/// The database that an object belongs to.
pub(super) fn database_of(name: &str) -> Option<DatabaseName> {
    name.split_once("/@")?.0.parse().ok()
}

/// The name of an object below its database, from the `@` on; empty if it has none.
fn below(name: &str) -> &str {
    name.find("/@").map_or("", |slash| &name[slash + 1..])
}

/// Whether an object is the record of a generation. These are never encrypted: clusters without an identity must be
/// able to read each other's.
pub(super) fn is_public(name: &str) -> bool {
    number_of_record(below(name)).is_some()
}

/// Whether the key of its names opens an object, because a cluster needs it to continue a history.
pub(super) fn is_shared(name: &str) -> bool {
    below(name).parse::<HashListName>().is_ok()
}

/// The name of a segment, `…-TXID-START-CHECKSUM.seg`, or of a list of page hashes, `…/TXID-START-CHECKSUM-PAGESIZE`.
struct Parts<'a> {
    /// Everything up to the end of the start.
    before: &'a str,
    txid: u64,
    start: u64,
    /// Plain or encrypted.
    checksum: u128,
    after: &'a str,
}

impl<'a> Parts<'a> {
    /// `None` if `name` has no checksum with that many `digits`.
    fn of(name: &'a str, digits: usize) -> Option<Self> {
        let is_list = below(name).starts_with(HASH_LISTS);
        let (front, after) = name.split_at(if is_list { name.rfind('-')? } else { name.strip_suffix(".seg")?.len() });
        let (before, checksum) = front.rsplit_once('-').filter(|(_, checksum)| checksum.len() == digits)?;
        let mut numbers = before.rsplit(['-', '/']).map(|digits| u64::from_str_radix(digits, 16).ok());
        let (start, txid) = (numbers.next()??, numbers.next()??);
        Some(Self { before, txid, start, checksum: u128::from_str_radix(checksum, 16).ok()?, after })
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
    let numbers = if prefix[..file].ends_with(HASH_LISTS) { LIST_NUMBERS } else { NUMBERS };
    if prefix[..file].contains("/@") { prefix.get(..file + numbers).unwrap_or(prefix) } else { prefix }
}

impl Names {
    pub(super) fn agree(&self, keys: AgreedKeys) {
        // A node calls this once.
        drop(self.agreed.set(keys));
    }

    pub(super) fn learn(&self, (database, start): Batch, key: NameKey) {
        self.found.lock().entry(database).or_default().insert(start, key);
    }

    pub(super) fn lock_out(&self, (database, start): Batch) {
        let mut locked = self.locked.lock();
        let last = locked.entry(database).or_default();
        *last = start.max(*last);
    }

    /// Whether these objects, or later ones, are encrypted for others.
    pub(super) fn is_locked(&self, (database, start): &Batch) -> bool {
        self.locked.lock().get(database).is_some_and(|last| start <= last)
    }

    /// Whether a reader has found any key.
    pub(super) fn has_found_any(&self) -> bool {
        !self.found.lock().is_empty()
    }

    /// Whether a reader has found a key in these objects, or in later ones of the same database.
    pub(super) fn has_found_from(&self, (database, start): &Batch) -> bool {
        self.found.lock().get(database).is_some_and(|keys| keys.range(start..).next().is_some())
    }

    /// The known keys of a database, the newest first.
    pub(super) fn keys(&self, database: &DatabaseName) -> Vec<NameKey> {
        let agreed = self.agreed.get().and_then(|agreed| agreed(database));
        let found = self.found.lock();
        agreed
            .into_iter()
            .chain(found.get(database).into_iter().flat_map(|keys| keys.values().rev().copied()))
            .collect()
    }

    /// The key for the new object `name`; `None` if it belongs to no database.
    ///
    /// # Errors
    /// The key is not known yet.
    pub(super) fn key_of(&self, name: &str) -> Result<Option<NameKey>, String> {
        let Some(database) = database_of(name) else { return Ok(None) };
        let key = self.keys(&database).first().copied();
        key.map(Some).ok_or_else(|| format!("the key for the names of {database} is not known yet"))
    }

    /// The name under which the object `name` is stored encrypted.
    ///
    /// # Errors
    /// It has a checksum, and the key is not known yet.
    pub(super) fn stored(&self, name: &str) -> Result<String, String> {
        let stored = self.foreign.lock().get(name).cloned().or_else(|| self.candidates(name).into_iter().next());
        stored.ok_or_else(|| "the key for its name is not known yet".to_owned())
    }

    /// The object `name` is deleted.
    pub(super) fn forget(&self, name: &str) {
        self.foreign.lock().remove(name);
    }

    /// The names under which the object `name` may be stored encrypted: one for each known key of its database.
    pub(super) fn candidates(&self, name: &str) -> Vec<String> {
        let Some((database, Parts { before, txid, checksum, after, .. })) =
            database_of(name).zip(Parts::of(name, PLAIN_DIGITS))
        else {
            return vec![format!("{name}{ENCRYPTED}")];
        };
        let hidden = self.keys(&database).into_iter().map(|key| key.hide(checksum as u64, txid));
        hidden.map(|hidden| format!("{before}-{hidden:032x}{after}{ENCRYPTED}")).collect()
    }

    /// What the stored name `stored` stands for.
    pub(super) fn read(&self, stored: &str) -> Stored {
        if stored.ends_with(&digest_of(ENCRYPTED)) {
            return Stored::Digest;
        }
        let Some(name) = stored.strip_suffix(ENCRYPTED) else { return Stored::Plain };
        let Some((database, parts)) = database_of(name).zip(Parts::of(name, HIDDEN_DIGITS)) else {
            return Stored::Encrypted(name.to_owned());
        };
        let Parts { before, txid, start, checksum: hidden, after } = parts;
        let shown = |checksum| format!("{before}-{}{after}", Checksum(checksum));
        if let Some(checksum) = self.keys(&database).into_iter().find_map(|key| key.reveal(hidden, txid)) {
            return Stored::Encrypted(shown(checksum));
        }
        let name = shown((hidden >> 64) as u64);
        if self.agreed.get().is_some() {
            self.foreign.lock().insert(name.clone(), stored.to_owned());
        }
        Stored::Foreign(name, (database, start))
    }
}

#[cfg(test)]
mod tests {
    use seawall_proto::object_name::ObjectName;

    use super::*;

    const SEGMENT: &str = "tenants/acme/@0/0000000000000001-000000000000000a-00000007-00000000000000ff.seg";
    const LIST: &str = "tenants/acme/@hashes/000000000000000a-00000007-00000000000000ff-4096";

    fn batch(start: u64) -> Batch {
        ("tenants/acme".parse().unwrap(), start)
    }

    /// Those of a reader that has found two keys.
    fn names() -> Names {
        let names = Names::default();
        names.learn(batch(7), NameKey([3; 16]));
        names.learn(batch(2), NameKey([4; 16]));
        names
    }

    #[test]
    fn names_hide_checksums_alone_and_read_back() {
        let names = names();
        let stored = names.stored(SEGMENT).unwrap();
        assert!(stored.starts_with("tenants/acme/@0/0000000000000001-000000000000000a-00000007-"), "{stored}");
        assert!(stored.ends_with(".seg.age") && !stored.contains("00000000000000ff"), "{stored}");
        let candidates = names.candidates(SEGMENT);
        assert!(candidates.len() == 2 && candidates[0] == stored && candidates[1] != stored, "{candidates:?}");
        candidates.iter().for_each(|stored| assert_eq!(names.read(stored), Stored::Encrypted(SEGMENT.to_owned())));
        assert_eq!(names.read(&digest_of(&stored)), Stored::Digest);
        assert_eq!(names.read(SEGMENT), Stored::Plain);
        let other = "tenants/acme/@something-new";
        assert_eq!(names.read(&names.stored(other).unwrap()), Stored::Encrypted(other.to_owned()));
    }

    #[test]
    fn a_list_of_hashes_hides_its_checksum_too_and_only_records_are_public() {
        let stored = names().stored(LIST).unwrap();
        assert!(stored.ends_with("-4096.age") && !stored.contains("00000000000000ff"), "{stored}");
        assert_eq!(names().read(&stored), Stored::Encrypted(LIST.to_owned()));
        assert!(is_shared(LIST) && !is_shared(SEGMENT) && !is_shared("a/@something-new"));
        assert!(is_public("a/@generations/0000000000000002") && !is_public(LIST) && !is_public(SEGMENT));
    }

    #[test]
    fn without_its_key_a_name_says_all_but_the_checksum() {
        let stored = names().stored(SEGMENT).unwrap();
        let Stored::Foreign(name, found) = Names::default().read(&stored) else { panic!("{stored}") };
        assert_eq!(found, batch(7));
        assert!(below(&name).parse().is_ok_and(|name: ObjectName| name.last.0 == 10 && name.checksum_after.0 != 0xff));
        assert!(Names::default().stored(SEGMENT).unwrap_err().contains("not known yet"));
    }

    #[test]
    fn new_objects_get_the_agreed_key_or_else_that_of_the_last_start() {
        let names = names();
        assert_eq!(names.key_of(SEGMENT), Ok(Some(NameKey([3; 16]))));
        names.agree(Box::new(|_| Some(NameKey([5; 16]))));
        assert_eq!(names.keys(&batch(0).0), [5, 3, 4].map(|key| NameKey([key; 16])));
    }

    #[test]
    fn a_node_finds_an_object_of_another_key_by_its_listed_name() {
        let node = Names::default();
        node.agree(Box::new(|_| Some(NameKey([5; 16]))));
        for plain in [SEGMENT, LIST] {
            let stored = names().stored(plain).unwrap();
            let Stored::Foreign(listed, _) = node.read(&stored) else { panic!("{stored}") };
            assert_eq!(node.stored(&listed), Ok(stored.clone()), "so that it can delete it");
            node.forget(&listed);
            assert_ne!(node.stored(&listed), Ok(stored));
        }
    }

    #[test]
    fn objects_for_other_recipients_lock_out_only_their_start_and_earlier_ones() {
        let names = names();
        names.lock_out(batch(5));
        assert_eq!([2, 5, 7].map(|start| names.is_locked(&batch(start))), [true, true, false]);
        assert_eq!([5, 7, 9].map(|start| names.has_found_from(&batch(start))), [true, true, false]);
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
