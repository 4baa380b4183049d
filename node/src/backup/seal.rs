//! Encrypts the files of a target.
//!
//! ```text
//! sealed := "DUETSEAL" id of the key (8 bytes) nonce (12 bytes) ciphertext tag (16 bytes)
//! ```
//! The cipher is AES-256-GCM. The tag also covers the path of the file in the target, so that no
//! file can replace another one. All keys are derived from the content of a key file.

use std::fmt;
use std::path::Path;

use rand::RngExt;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hmac;
use types::file::hex;

use super::error::BackupError;

const MAGIC: &[u8; 8] = b"DUETSEAL";
const ID_BYTES: usize = 8;
const TAG_BYTES: usize = 16;
/// Number of bytes that encryption adds to a file.
pub const OVERHEAD_BYTES: usize = MAGIC.len() + ID_BYTES + NONCE_LEN + TAG_BYTES;
/// Least number of bytes in a key file, without white space at its ends.
const KEY_MIN_BYTES: usize = 32;

/// The key of a target.
pub struct Seal {
    id: [u8; ID_BYTES],
    cipher: LessSafeKey,
    names: hmac::Key,
}

/// Reason why a file cannot be decrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UnsealError {
    /// The file does not begin like an encrypted file.
    #[error("is not encrypted; repeat the command without the key file")]
    Plain,
    /// The file was encrypted with another key.
    #[error("was encrypted with another key")]
    OtherKey,
    /// The content or the path of the file is not the one that was encrypted.
    #[error("is damaged, or was replaced by another file")]
    Damaged,
}

impl Seal {
    /// Reads a key file.
    ///
    /// # Errors
    /// [`BackupError::Usage`] if the file cannot be read or is too short.
    pub fn read(file: &Path) -> Result<Seal, BackupError> {
        let wrong = |reason: String| {
            let file = file.display();
            BackupError::Usage(format!("cannot use the key file {file}: {reason}"))
        };
        let content = std::fs::read(file).map_err(|error| wrong(error.to_string()))?;
        let secret = content.trim_ascii();
        if secret.len() < KEY_MIN_BYTES {
            return Err(wrong(format!(
                "it has less than {KEY_MIN_BYTES} bytes; make one with `openssl rand -hex 32`"
            )));
        }
        Seal::new(secret).ok_or_else(|| wrong("the cipher does not accept it".to_owned()))
    }

    fn new(secret: &[u8]) -> Option<Seal> {
        let secret = hmac::Key::new(hmac::HMAC_SHA256, secret);
        let derived = |purpose: &str| -> Vec<u8> {
            let tag = hmac::sign(&secret, purpose.as_bytes());
            let key: &[u8] = tag.as_ref();
            key.to_vec()
        };
        let cipher = UnboundKey::new(&AES_256_GCM, &derived("encryption")).ok()?;
        Some(Seal {
            id: *derived("id").first_chunk()?,
            cipher: LessSafeKey::new(cipher),
            names: hmac::Key::new(hmac::HMAC_SHA256, &derived("names")),
        })
    }

    /// Returns the name of a part with this content. The name is an HMAC. A plain hash would tell
    /// people without the key whether a backup contains certain data.
    pub fn name_of(&self, content: &[u8]) -> String {
        hex(hmac::sign(&self.names, content).as_ref())
    }

    /// Encrypts a file. Returns `None` if the file is too large for the cipher (64 GiB).
    pub fn seal(&self, path: &str, mut content: Vec<u8>) -> Option<Vec<u8>> {
        let nonce = rand::rng().random::<[u8; NONCE_LEN]>();
        let unique = Nonce::assume_unique_for_key(nonce);
        let sealed =
            self.cipher
                .seal_in_place_append_tag(unique, Aad::from(path.as_bytes()), &mut content);
        sealed.ok()?;
        Some([&MAGIC[..], &self.id, &nonce, &content].concat())
    }

    /// Decrypts a file.
    pub fn open(&self, path: &str, sealed: &[u8]) -> Result<Vec<u8>, UnsealError> {
        let rest = self.after_id(sealed)?;
        let parts = rest.split_first_chunk::<NONCE_LEN>();
        let (nonce, rest) = parts.ok_or(UnsealError::Damaged)?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let mut content = rest.to_vec();
        let aad = Aad::from(path.as_bytes());
        let opened = self.cipher.open_in_place(nonce, aad, &mut content);
        let length = opened.map_err(|_| UnsealError::Damaged)?.len();
        content.truncate(length);
        Ok(content)
    }

    /// Checks that a file was encrypted with this key, and returns the bytes after the id of the
    /// key.
    pub fn after_id<'a>(&self, sealed: &'a [u8]) -> Result<&'a [u8], UnsealError> {
        let rest = sealed.strip_prefix(MAGIC).ok_or(UnsealError::Plain)?;
        match rest.split_first_chunk::<ID_BYTES>() {
            Some((id, rest)) if *id == self.id => Ok(rest),
            Some(_) => Err(UnsealError::OtherKey),
            None => Err(UnsealError::Damaged),
        }
    }
}

/// Checks a key file. Returns the reason why it cannot be used.
pub fn check(file: &Path) -> Result<(), String> {
    Seal::read(file)
        .map(drop)
        .map_err(|error| error.to_string())
}

/// Returns true if a file is encrypted.
pub fn is_sealed(content: &[u8]) -> bool {
    content.starts_with(MAGIC)
}

/// Does not print the keys.
impl fmt::Debug for Seal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Seal({})", hex(&self.id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_key_opens_the_same_file() {
        let seal = Seal::new(&[1; 32]).unwrap();
        let sealed = seal.seal("parts/a", b"rows".to_vec()).unwrap();
        assert!(is_sealed(&sealed) && !sealed.windows(4).any(|part| part == b"rows"));
        assert_eq!(seal.open("parts/a", &sealed), Ok(b"rows".to_vec()));
        assert_eq!(seal.open("parts/b", &sealed), Err(UnsealError::Damaged));
        assert_eq!(seal.open("parts/a", b"rows"), Err(UnsealError::Plain));
        let other = Seal::new(&[2; 32]).unwrap();
        assert_eq!(other.open("parts/a", &sealed), Err(UnsealError::OtherKey));
        for at in 0..sealed.len() {
            let mut damaged = sealed.clone();
            damaged[at] ^= 1;
            assert!(seal.open("parts/a", &damaged).is_err(), "byte {at}");
            assert!(seal.open("parts/a", &sealed[..at]).is_err(), "{at} bytes");
        }
        assert_eq!(seal.name_of(b"rows"), seal.name_of(b"rows"));
        assert_ne!(seal.name_of(b"rows"), other.name_of(b"rows"));
    }

    #[test]
    fn a_short_key_file_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "secret\n").unwrap();
        let refused = Seal::read(file.path()).map(drop).unwrap_err();
        assert!(refused.to_string().contains("openssl rand"), "{refused}");
        std::fs::write(file.path(), "0123456789abcdef".repeat(4)).unwrap();
        assert!(Seal::read(file.path()).is_ok());
    }
}
