//! The text of an API key: `duet_`, the user's name, a dot and 32 random bytes, both in base64url.
//! With that much entropy, a fast hash is enough to store it.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rand::RngExt;
use sha2::{Digest, Sha256};
use types::api_key::ApiKey;
use types::schema::User;

use crate::requests::call::{Caller, Credentials};

const PREFIX: &str = "duet_";

/// A text that has the form of an API key.
pub struct KeyText {
    /// The user that it names.
    pub user: String,
    sha256: [u8; 32],
}

impl KeyText {
    /// Returns the text of a new key for a user, and its hash.
    pub fn generate(user: &str) -> (String, [u8; 32]) {
        let secret = URL_SAFE_NO_PAD.encode(rand::rng().random::<[u8; 32]>());
        let text = format!("{PREFIX}{}.{secret}", URL_SAFE_NO_PAD.encode(user));
        let sha256 = Sha256::digest(&text).into();
        (text, sha256)
    }

    /// Returns none if the text does not have the form of a key.
    pub fn parse(text: &str) -> Option<KeyText> {
        let (user, _) = text.strip_prefix(PREFIX)?.split_once('.')?;
        Some(KeyText {
            user: String::from_utf8(URL_SAFE_NO_PAD.decode(user).ok()?).ok()?,
            sha256: Sha256::digest(text).into(),
        })
    }

    /// Returns the caller if the account has this key.
    pub fn caller(&self, user: &User) -> Option<Caller> {
        let key = user.api_keys.iter().find(|key| key.sha256 == self.sha256)?;
        Some(Caller {
            user: user.name.clone().into(),
            // A key stays valid when the password or the role changes.
            issued_at: i64::MAX,
            credentials: Some(Credentials::without_login(credentials(key))),
            expires_at: None,
            ip: None,
            claims: None,
        })
    }
}

/// Returns the [`Credentials::hash`] of a key.
pub fn credentials(key: &ApiKey) -> u64 {
    u64::from_be_bytes(std::array::from_fn(|at| key.sha256[at]))
}
