//! The format of encrypted destinations: [age files](https://c2sp.org/age), and object names that reveal nothing about
//! the content. Pure: bytes and randomness in, bytes out.

mod access;
mod age_file;
mod header;
mod identities;
mod name_key;
mod recipients;

pub use access::{Access, Opener};
pub use age_file::{CHUNK_BYTES, Opened, Sealer, content_size, stored_chunk, stored_size};
pub use header::{HEADER_BYTES, NotOpened};
pub use identities::{Identities, InvalidIdentities};
pub use name_key::NameKey;
pub use recipients::{InvalidRecipients, MAX_RECIPIENTS, Recipients};
