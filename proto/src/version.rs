//! Tells a file of a newer version from a damaged one.
//!
//! A small file begins with seven bytes that say what it is, and one with the version of its format. It ends with the
//! CRC32C of all that is before, little-endian. Every later version must keep this.

use std::io;
use std::path::Path;

use crate::checksum::is_intact;

/// Fails if the `content` of the file at `path` is intact, and has a higher version than `magic`.
///
/// # Errors
/// One of the kind [`io::ErrorKind::Unsupported`]. The file must not be replaced or skipped then.
pub fn refuse_newer(path: &Path, content: &[u8], magic: &[u8; 8]) -> io::Result<()> {
    let Some((checked, crc)) = content.split_last_chunk::<4>() else { return Ok(()) };
    let [kind @ .., known] = magic;
    let version = checked.strip_prefix(kind).and_then(<[u8]>::first);
    if version.is_some_and(|version| version > known) && is_intact(crc32c::crc32c(checked), crc) {
        let problem = format!("{} was written by a newer version of Seawall: upgrade this program", path.display());
        return Err(io::Error::new(io::ErrorKind::Unsupported, problem));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_intact_file_of_the_same_kind_is_newer() {
        let file = |body: &[u8]| [body, &crc32c::crc32c(body).to_le_bytes()].concat();
        let is_newer = |content: &[u8]| refuse_newer(Path::new("file"), content, b"EXAMPLE\x02").is_err();
        assert!(is_newer(&file(b"EXAMPLE\x03anything")));
        assert!(!is_newer(&file(b"EXAMPLE\x02")) && !is_newer(&file(b"EXAMPLE\x01")));
        assert!(!is_newer(&file(b"ANOTHER\x03")) && !is_newer(b""));
        let mut rotten = file(b"EXAMPLE\x02");
        rotten[7] ^= 1;
        assert!(!is_newer(&rotten));
    }
}
