//! The beginning of an encrypted object: an age header of constant length, which also carries the name key of the
//! database.
//!
//! The `age` crate writes headers of random length. With those, the size of the content could not be computed from a
//! listing.

use age::{EncryptError, Identity, Recipient};
use age_core::format::{FILE_KEY_BYTES, FileKey, Stanza, read};
use age_core::primitives::{aead_decrypt, aead_encrypt, hkdf};
use age_core::secrecy::ExposeSecret;
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use crate::{NameKey, Opener, Recipients};

/// Bytes before the first chunk of an object: the header and the nonce of the payload.
pub const HEADER_BYTES: usize = 1024;

pub(crate) const NONCE_BYTES: usize = 16;
const TEXT_BYTES: usize = HEADER_BYTES - NONCE_BYTES;
const VERSION: &str = "age-encryption.org/v1\n";
/// How the line with any version begins.
const ANY_VERSION: &str = "age-encryption.org/v";
/// The stanza with the name key. Other age programs ignore it, as the format demands.
const NAMES: &str = "seawall-names";
const NAMES_LABEL: &[u8] = b"seawall/names";
const SHARED_LABEL: &[u8] = b"seawall/shared";
const END: &str = "---";
/// ` `, the authentication code in base64, and a line feed.
const MAC_BYTES: usize = 45;

/// Why an object cannot be opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotOpened {
    /// The header is damaged, or Seawall did not write it.
    #[error("its age header is damaged")]
    Damaged,
    /// The header names another version of the age format.
    #[error("its age header has an unknown version: if it was written by a newer version of Seawall, upgrade")]
    Newer,
    /// The object is encrypted for others.
    #[error("none of the identities opens it: it is encrypted for other recipients")]
    OtherRecipients,
    /// The key of names does not open it.
    #[error("it is encrypted, and nodes have no key for it")]
    OtherKey,
}

/// Writes the header of an object with `file_key`.
pub(crate) fn write(
    recipients: &Recipients,
    file_key: &[u8; FILE_KEY_BYTES],
    names: Option<NameKey>,
) -> Result<Vec<u8>, EncryptError> {
    let wrapped = FileKey::new(Box::new(*file_key));
    let mut text = VERSION.to_owned();
    for recipient in recipients.iter() {
        let (stanzas, _labels) = recipient.wrap_file_key(&wrapped)?;
        stanzas.iter().for_each(|stanza| push(&mut text, stanza));
    }
    // Objects outside of databases have no name key; zeros keep their headers the same length.
    let names = aead_encrypt(&hkdf(&[], NAMES_LABEL, file_key), &names.unwrap_or(NameKey([0; 16])).0);
    let mut stanza = Stanza { tag: NAMES.to_owned(), args: vec![String::new()], body: names };
    let mut rest = String::new();
    push(&mut rest, &stanza);
    let padding = TEXT_BYTES.saturating_sub(text.len() + rest.len() + END.len() + MAC_BYTES);
    stanza.args[0] = "-".repeat(padding);
    push(&mut text, &stanza);
    text.push_str(END);
    let code = code_of(file_key, text.as_bytes()).finalize().into_bytes();
    text.push_str(&format!(" {}\n", BASE64.encode(code)));
    debug_assert_eq!(text.len(), TEXT_BYTES);
    Ok(text.into_bytes())
}

/// Adds a stanza whose body fits into one line.
fn push(text: &mut String, stanza: &Stanza) {
    text.push_str(&format!("-> {} {}\n{}\n", stanza.tag, stanza.args.join(" "), BASE64.encode(&stanza.body)));
}

/// The file key of an object with this `nonce` that the key of its `names` opens too.
pub(crate) fn shared_key(names: NameKey, nonce: &[u8]) -> [u8; FILE_KEY_BYTES] {
    let mut key = [0; FILE_KEY_BYTES];
    key.copy_from_slice(&hkdf(nonce, SHARED_LABEL, &names.0)[..FILE_KEY_BYTES]);
    key
}

/// Reads the keys in the header at the beginning of an object, which is followed by `nonce`.
pub(crate) fn open(
    text: &[u8],
    nonce: &[u8],
    opener: Opener<'_>,
) -> Result<([u8; FILE_KEY_BYTES], NameKey), NotOpened> {
    let text = text.get(..TEXT_BYTES).ok_or(NotOpened::Damaged)?;
    let unknown = if text.starts_with(ANY_VERSION.as_bytes()) { NotOpened::Newer } else { NotOpened::Damaged };
    let mut rest = text.strip_prefix(VERSION.as_bytes()).ok_or(unknown)?;
    let mut stanzas: Vec<Stanza> = Vec::new();
    while let Ok((behind, stanza)) = read::age_stanza(rest) {
        stanzas.push(stanza.into());
        rest = behind;
    }
    let (authentic, code) = text.split_at(TEXT_BYTES - MAC_BYTES);
    let code = code.strip_prefix(b" ").and_then(|code| code.strip_suffix(b"\n"));
    let code = code.and_then(|code| BASE64.decode(code).ok()).ok_or(NotOpened::Damaged)?;
    if rest.len() != END.len() + MAC_BYTES {
        return Err(NotOpened::Damaged);
    }
    let (file_key, mismatch) = match opener {
        Opener::Identities(identities) => {
            let unwrapped = identities.iter().find_map(|identity| identity.unwrap_stanzas(&stanzas)?.ok());
            (*unwrapped.ok_or(NotOpened::OtherRecipients)?.expose_secret(), NotOpened::Damaged)
        }
        Opener::NameKey(names) => (shared_key(names, nonce), NotOpened::OtherKey),
    };
    code_of(&file_key, authentic).verify_slice(&code).map_err(|_| mismatch)?;
    let names = stanzas.iter().find(|stanza| stanza.tag == NAMES).ok_or(NotOpened::Damaged)?;
    let names = aead_decrypt(&hkdf(&[], NAMES_LABEL, &file_key), 16, &names.body);
    let names = names.ok().and_then(|names| names.try_into().ok()).ok_or(NotOpened::Damaged)?;
    Ok((file_key, NameKey(names)))
}

/// The code that authenticates a header.
fn code_of(file_key: &[u8; FILE_KEY_BYTES], text: &[u8]) -> Hmac<Sha256> {
    // HMAC fills a short key with zeros up to the block size.
    let mut key = [0; 64];
    key[..32].copy_from_slice(&hkdf(&[], b"header", file_key));
    let mut code = <Hmac<Sha256> as KeyInit>::new(&key.into());
    code.update(text);
    code
}
