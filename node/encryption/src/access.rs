//! Who can open an encrypted object.

use crate::{Identities, NameKey};

/// Whom an object is encrypted for. Its recipients can always open it, and learn the key of its names that way.
#[derive(Clone, Copy, Debug)]
pub enum Access {
    /// Nobody else. It has no key of names if it belongs to no database.
    Private(Option<NameKey>),
    /// Also whoever has the key of its names. This is for objects that describe a history, and contain no pages.
    Shared(NameKey),
}

/// What an object is opened with.
#[derive(Clone, Copy, Debug)]
pub enum Opener<'a> {
    /// The private keys of recipients.
    Identities(&'a Identities),
    /// The key of its names, if it is [shared](Access::Shared).
    NameKey(NameKey),
}
