//! The payload of an encrypted object: chunks that can be decrypted independently.

use std::fmt;

use age::EncryptError;
use age_core::primitives::hkdf;
use chacha20poly1305::aead::{AeadInPlace, KeyInit};
use chacha20poly1305::{ChaCha20Poly1305, Nonce};
use sha2::{Digest, Sha256};

use crate::header::{self, HEADER_BYTES, NONCE_BYTES, NotOpened};
use crate::{Access, NameKey, Opener, Recipients};

/// Bytes of content per chunk; the last chunk may have fewer.
pub const CHUNK_BYTES: usize = 64 << 10;
const TAG_BYTES: usize = 16;
const STORED_CHUNK_BYTES: usize = CHUNK_BYTES + TAG_BYTES;

/// The size of the encrypted object for `content` bytes.
pub const fn stored_size(content: u64) -> u64 {
    let chunks = if content == 0 { 1 } else { content.div_ceil(CHUNK_BYTES as u64) };
    content.saturating_add(HEADER_BYTES as u64 + chunks * TAG_BYTES as u64)
}

/// How many bytes of content an encrypted object of `stored` bytes has; 0 if it is too short to have any.
pub const fn content_size(stored: u64) -> u64 {
    let payload = stored.saturating_sub(HEADER_BYTES as u64);
    payload.saturating_sub(payload.div_ceil(STORED_CHUNK_BYTES as u64) * TAG_BYTES as u64)
}

/// The offset of a chunk in the encrypted object.
pub const fn stored_chunk(number: u64) -> u64 {
    (HEADER_BYTES as u64).saturating_add(number.saturating_mul(STORED_CHUNK_BYTES as u64))
}

/// The cipher of one object's payload.
struct Payload(ChaCha20Poly1305);

impl Payload {
    fn new(file_key: &[u8], nonce: &[u8]) -> Self {
        Self(ChaCha20Poly1305::new(&hkdf(nonce, b"payload", file_key).into()))
    }

    /// The nonce of a chunk: its number in 11 bytes, then whether it is the last.
    fn nonce(number: u64, is_last: bool) -> Nonce {
        let mut nonce = [0; 12];
        nonce[3..11].copy_from_slice(&number.to_be_bytes());
        nonce[11] = u8::from(is_last);
        nonce.into()
    }
}

/// Encrypts one object, piece by piece.
pub struct Sealer {
    payload: Payload,
    number: u64,
    /// Content that is not encrypted yet, at most one chunk.
    open: Vec<u8>,
    /// Encrypted bytes that are not returned yet.
    sealed: Vec<u8>,
    digest: Sha256,
}

impl Sealer {
    /// Starts an object that `recipients` can open, and others if `access` says so. `random` fills its keys.
    ///
    /// # Errors
    /// Those of the `age` crate, which has none for the supported kinds of recipients.
    pub fn new(recipients: &Recipients, access: Access, random: impl Fn(&mut [u8])) -> Result<Self, EncryptError> {
        let (mut file_key, mut nonce) = ([0; 16], [0; NONCE_BYTES]);
        random(&mut nonce);
        let names = match access {
            Access::Private(names) => {
                random(&mut file_key);
                names
            }
            Access::Shared(names) => {
                file_key = header::shared_key(names, &nonce);
                Some(names)
            }
        };
        let mut sealed = header::write(recipients, &file_key, names)?;
        sealed.extend_from_slice(&nonce);
        let payload = Payload::new(&file_key, &nonce);
        Ok(Self { payload, number: 0, open: Vec::with_capacity(CHUNK_BYTES), sealed, digest: Sha256::new() })
    }

    /// Adds the next piece of the content, and returns the encrypted bytes that are ready.
    pub fn push(&mut self, mut content: &[u8]) -> Vec<u8> {
        while !content.is_empty() {
            // The last chunk is marked, so a full chunk waits until more content follows.
            if self.open.len() == CHUNK_BYTES {
                self.seal(false);
            }
            let (fits, rest) = content.split_at(content.len().min(CHUNK_BYTES - self.open.len()));
            self.open.extend_from_slice(fits);
            content = rest;
        }
        self.hand_out()
    }

    /// Returns the rest of the object, and the SHA-256 of the whole object.
    pub fn finish(mut self) -> (Vec<u8>, [u8; 32]) {
        self.seal(true);
        let rest = self.hand_out();
        (rest, self.digest.finalize().into())
    }

    fn hand_out(&mut self) -> Vec<u8> {
        self.digest.update(&self.sealed);
        std::mem::take(&mut self.sealed)
    }

    fn seal(&mut self, is_last: bool) {
        let nonce = Payload::nonce(self.number, is_last);
        // Fails only for 256 GiB and more, which no chunk has.
        if let Ok(tag) = self.payload.0.encrypt_in_place_detached(&nonce, &[], &mut self.open) {
            self.sealed.extend_from_slice(&self.open);
            self.sealed.extend_from_slice(&tag);
        }
        self.open.clear();
        self.number += 1;
    }
}

/// An object whose header was read. It decrypts the content.
pub struct Opened {
    payload: Payload,
    /// The name key of the database.
    pub names: NameKey,
}

impl fmt::Debug for Opened {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

impl Opened {
    /// Opens an object with its first [`HEADER_BYTES`] bytes.
    ///
    /// # Errors
    /// [`NotOpened`].
    pub fn new(beginning: &[u8], opener: Opener<'_>) -> Result<Self, NotOpened> {
        let nonce = beginning.get(HEADER_BYTES - NONCE_BYTES..HEADER_BYTES).ok_or(NotOpened::Damaged)?;
        let (file_key, names) = header::open(beginning, nonce, opener)?;
        Ok(Self { payload: Payload::new(&file_key, nonce), names })
    }

    /// Decrypts the chunks in `stored`, the first of which has the number `first`. `is_end` says that the object ends
    /// with them. Returns `None` if they are damaged.
    pub fn read(&self, first: u64, stored: &[u8], is_end: bool) -> Option<Vec<u8>> {
        let mut content = Vec::with_capacity(stored.len());
        let mut chunks = stored.chunks(STORED_CHUNK_BYTES).zip(first..).peekable();
        while let Some((chunk, number)) = chunks.next() {
            let (sealed, tag) = chunk.split_at_checked(chunk.len().checked_sub(TAG_BYTES)?)?;
            let start = content.len();
            let mut open = |is_last: bool| {
                content.truncate(start);
                content.extend_from_slice(sealed);
                let nonce = Payload::nonce(number, is_last);
                self.payload.0.decrypt_in_place_detached(&nonce, &[], &mut content[start..], tag.into()).is_ok()
            };
            let is_whole = match chunks.peek() {
                Some(_) => open(false),
                // A reader that stops here cannot tell whether a full chunk is the last.
                None => open(true) || (!is_end && chunk.len() == STORED_CHUNK_BYTES && open(false)),
            };
            if !is_whole {
                return None;
            }
        }
        Some(content)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use age::x25519::Identity;
    use age_core::secrecy::ExposeSecret;

    use super::*;
    use crate::Identities;

    const NAMES: NameKey = NameKey(*b"the key of names");

    fn keys(count: usize) -> (Vec<Identity>, Recipients) {
        let identities: Vec<Identity> = (0..count).map(|_| Identity::generate()).collect();
        let keys: Vec<String> = identities.iter().map(|identity| identity.to_public().to_string()).collect();
        (identities, Recipients::parse(keys.iter().map(String::as_str)).unwrap())
    }

    fn file_of(identity: &Identity) -> Identities {
        Identities::parse(identity.to_string().expose_secret()).unwrap()
    }

    fn seal(recipients: &Recipients, content: &[u8], piece: usize) -> Vec<u8> {
        let mut sealer = Sealer::new(recipients, Access::Private(Some(NAMES)), |buffer| buffer.fill(7)).unwrap();
        let mut stored: Vec<u8> = content.chunks(piece).flat_map(|piece| sealer.push(piece)).collect();
        let (rest, digest) = sealer.finish();
        stored.extend(rest);
        assert_eq!(digest, <[u8; 32]>::from(Sha256::digest(&stored)));
        stored
    }

    fn content(length: usize) -> Vec<u8> {
        (0..length).map(|at| (at % 251) as u8).collect()
    }

    #[test]
    fn others_read_the_objects_of_all_lengths_for_each_recipient() {
        for (length, count) in
            [(0, 1), (1, 2), (CHUNK_BYTES - 1, 3), (CHUNK_BYTES, 8), (CHUNK_BYTES + 1, 1), (3 * CHUNK_BYTES, 1)]
        {
            let (identities, recipients) = keys(count);
            let content = content(length);
            let stored = seal(&recipients, &content, 10_000);
            assert_eq!(stored.len() as u64, stored_size(length as u64), "{length}");
            assert_eq!(content_size(stored.len() as u64), length as u64, "{length}");
            for identity in &identities {
                // The `age` crate's own reader, not ours.
                let reader = age::Decryptor::new(&stored[..]).unwrap();
                let mut found = Vec::new();
                let keys = std::iter::once(identity as &dyn age::Identity);
                reader.decrypt(keys).unwrap().read_to_end(&mut found).unwrap();
                assert!(found == content, "{length}");
                let opened = Opened::new(&stored, Opener::Identities(&file_of(identity))).unwrap();
                assert_eq!(opened.names, NAMES);
                assert!(opened.read(0, &stored[HEADER_BYTES..], true).unwrap() == content, "{length}");
            }
        }
    }

    #[test]
    fn a_part_is_read_by_itself() {
        let (identities, recipients) = keys(1);
        let content = content(3 * CHUNK_BYTES);
        let stored = seal(&recipients, &content, usize::MAX);
        let opened = Opened::new(&stored[..HEADER_BYTES], Opener::Identities(&file_of(&identities[0]))).unwrap();
        let [second, third] = [1, 2].map(|number| stored_chunk(number) as usize);
        assert!(opened.read(1, &stored[second..third], false).unwrap() == content[CHUNK_BYTES..2 * CHUNK_BYTES]);
        assert!(opened.read(2, &stored[third..], false).unwrap() == content[2 * CHUNK_BYTES..]);
        assert_eq!(opened.read(1, &stored[second..third], true), None, "truncated after the second chunk");
        assert_eq!(opened.read(0, &stored[second..third], false), None, "at another place");
    }

    #[test]
    fn the_key_of_names_opens_only_what_is_shared() {
        let (identities, recipients) = keys(1);
        let mut sealer = Sealer::new(&recipients, Access::Shared(NAMES), |buffer| buffer.fill(7)).unwrap();
        let shared = [sealer.push(b"origin"), sealer.finish().0].concat();
        for opener in [Opener::NameKey(NAMES), Opener::Identities(&file_of(&identities[0]))] {
            assert_eq!(
                Opened::new(&shared, opener).unwrap().read(0, &shared[HEADER_BYTES..], true).unwrap(),
                b"origin"
            );
        }
        let private = seal(&recipients, b"pages", 10);
        for (stored, key) in [(shared, NameKey([1; 16])), (private, NAMES)] {
            assert_eq!(Opened::new(&stored, Opener::NameKey(key)).unwrap_err(), NotOpened::OtherKey);
        }
    }

    #[test]
    fn damage_and_strangers_open_nothing() {
        let (identities, recipients) = keys(1);
        let stored = seal(&recipients, &content(1000), usize::MAX);
        let own = file_of(&identities[0]);
        let own = Opener::Identities(&own);
        let other = file_of(&Identity::generate());
        assert_eq!(Opened::new(&stored, Opener::Identities(&other)).unwrap_err(), NotOpened::OtherRecipients);
        for byte in 0..stored.len() {
            let mut damaged = stored.clone();
            damaged[byte] ^= 1;
            let read = Opened::new(&damaged, own).map(|opened| opened.read(0, &damaged[HEADER_BYTES..], true));
            assert!(matches!(read, Err(_) | Ok(None)), "{byte}");
        }
        for length in [0, 10, HEADER_BYTES - 1] {
            assert!(Opened::new(&stored[..length], own).is_err());
        }
    }
}
