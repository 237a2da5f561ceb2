//! Encrypts the checksums in object names.

use std::fmt;

use aes::Aes128;
use aes::cipher::{BlockCipherDecrypt, BlockCipherEncrypt, KeyInit};

/// Encrypts the checksums in the object names of a database. Otherwise anyone who guesses
/// a database's content could confirm the guess from the names alone.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct NameKey(pub [u8; 16]);

impl NameKey {
    /// Encrypts the checksum of the state at `txid`, in one AES block.
    pub fn hide(&self, checksum: u64, txid: u64) -> u128 {
        let mut block = ((u128::from(checksum) << 64) | u128::from(txid)).to_be_bytes().into();
        Aes128::new(&self.0.into()).encrypt_block(&mut block);
        u128::from_be_bytes(block.into())
    }

    /// The checksum that [`NameKey::hide`] encrypted; `None` if it used another key.
    pub fn reveal(&self, hidden: u128, txid: u64) -> Option<u64> {
        let mut block = hidden.to_be_bytes().into();
        Aes128::new(&self.0.into()).decrypt_block(&mut block);
        let block = u128::from_be_bytes(block.into());
        (block as u64 == txid).then_some((block >> 64) as u64)
    }
}

impl fmt::Debug for NameKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_the_same_key_reveals_a_checksum(key: [u8; 16], other: [u8; 16], checksum: u64, txid: u64) {
            let hidden = NameKey(key).hide(checksum, txid);
            prop_assert_eq!(NameKey(key).reveal(hidden, txid), Some(checksum));
            prop_assert_eq!(NameKey(key).reveal(hidden, txid ^ 1), None);
            prop_assert!(key == other || NameKey(other).reveal(hidden, txid).is_none());
        }
    }
}
