//! The key that a database's file carries for encrypted destinations.

use std::fmt;

use crate::v1::DatabaseKey;

impl From<[u8; 16]> for DatabaseKey {
    fn from(bytes: [u8; 16]) -> Self {
        let number = u128::from_be_bytes(bytes);
        Self { high: (number >> 64) as u64, low: number as u64 }
    }
}

impl From<DatabaseKey> for [u8; 16] {
    fn from(key: DatabaseKey) -> Self {
        ((u128::from(key.high) << 64) | u128::from(key.low)).to_be_bytes()
    }
}

impl fmt::Debug for DatabaseKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}
