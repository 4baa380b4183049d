//! Verifiers for SCRAM-SHA-256 (RFC 5802 and RFC 7677), with which a client proves that it knows a
//! password without sending it.
//!
//! A stolen verifier is not enough to log in, but reveals a weak password sooner than an argon2id
//! hash. `docs/adr/0021-scram.md` has the reasons for keeping both.

use std::borrow::Cow;
use std::num::NonZeroU32;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rand::RngExt;
use ring::{digest, hmac, pbkdf2};
use types::schema::ScramVerifier;

/// Iterations of PBKDF2 for new verifiers. Clients repeat them at every login. Some drivers refuse
/// more than 100,000.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(16_384).expect("this is not 0");
/// Iterations in tests: the lowest number that RFC 7677 allows, and that all drivers accept.
const CHEAP_ITERATIONS: NonZeroU32 = NonZeroU32::new(4_096).expect("this is not 0");
/// Length of a salt, as in PostgreSQL.
const SALT_BYTES: usize = 16;
/// Start of a verifier's text.
const PREFIX: &str = "SCRAM-SHA-256$";

/// The parts of a verifier.
#[derive(Clone, PartialEq, Eq)]
pub struct Verifier {
    /// The salt, which clients get.
    pub salt: Vec<u8>,
    /// Number of iterations, which clients get.
    pub iterations: NonZeroU32,
    /// The key that checks a client's proof.
    pub stored_key: Vec<u8>,
    /// The key with which the server proves that it knows the verifier.
    pub server_key: Vec<u8>,
}

/// Returns the verifier of a password, with a new salt. Takes about 20 ms of CPU time.
pub fn verifier(password: &str) -> ScramVerifier {
    let salt = rand::rng().random::<[u8; SALT_BYTES]>();
    Verifier::derive(password, &salt, iterations()).text()
}

fn iterations() -> NonZeroU32 {
    match super::passwords::is_cheap() {
        true => CHEAP_ITERATIONS,
        false => ITERATIONS,
    }
}

impl Verifier {
    fn derive(password: &str, salt: &[u8], iterations: NonZeroU32) -> Verifier {
        // PostgreSQL's drivers also use a password as it is if SASLprep refuses it.
        let password = stringprep::saslprep(password).unwrap_or(Cow::Borrowed(password));
        let mut salted = [0; digest::SHA256_OUTPUT_LEN];
        let algorithm = pbkdf2::PBKDF2_HMAC_SHA256;
        pbkdf2::derive(
            algorithm,
            iterations,
            salt,
            password.as_bytes(),
            &mut salted,
        );
        let client_key = mac(&salted, b"Client Key");
        Verifier {
            salt: salt.to_vec(),
            iterations,
            stored_key: hash(&client_key),
            server_key: mac(&salted, b"Server Key"),
        }
    }

    /// Returns a verifier that no password matches, for a name without a password. It is the same
    /// at every login and on every node, like that of an existing user, so clients cannot find out
    /// which users exist. It is made with `secret`, the key that also signs the cluster's tokens.
    /// The text of a token never contains a space, so it differs from the texts that are signed
    /// here, and no client can forge a token.
    pub fn of_nobody(secret: &[u8], name: &str) -> Verifier {
        let part = |part: &str| mac(secret, format!("SCRAM {part} of {name}").as_bytes());
        let mut salt = part("salt");
        salt.truncate(SALT_BYTES);
        Verifier {
            salt,
            iterations: iterations(),
            stored_key: part("stored key"),
            server_key: part("server key"),
        }
    }

    /// Reads the text of a verifier. Returns none if it is invalid.
    pub fn parse(text: &ScramVerifier) -> Option<Verifier> {
        let (public, keys) = text.0.strip_prefix(PREFIX)?.split_once('$')?;
        let (iterations, salt) = public.split_once(':')?;
        let (stored_key, server_key) = keys.split_once(':')?;
        let bytes = |part: &str| STANDARD.decode(part).ok();
        Some(Verifier {
            salt: bytes(salt)?,
            iterations: iterations.parse().ok()?,
            stored_key: bytes(stored_key)?,
            server_key: bytes(server_key)?,
        })
    }

    fn text(&self) -> ScramVerifier {
        let [salt, stored_key, server_key] =
            [&self.salt, &self.stored_key, &self.server_key].map(|part| STANDARD.encode(part));
        let iterations = self.iterations;
        ScramVerifier(format!(
            "{PREFIX}{iterations}:{salt}${stored_key}:{server_key}"
        ))
    }
}

fn mac(key: &[u8], text: &[u8]) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    hmac::sign(&key, text).as_ref().to_vec()
}

fn hash(bytes: &[u8]) -> Vec<u8> {
    digest::digest(&digest::SHA256, bytes).as_ref().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of RFC 7677, section 3, for the password "pencil".
    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    const SALT: &str = "W22ZaJ0SNY7soEsUEjb6gQ==";
    const PROOF: &str = "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
    const SERVER_SIGNATURE: &str = "6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";

    fn example(password: &str) -> Verifier {
        let salt = STANDARD.decode(SALT).expect("base64");
        let iterations = NonZeroU32::new(4096).expect("not 0");
        Verifier::derive(password, &salt, iterations)
    }

    #[test]
    fn the_example_of_rfc_7677_is_verified() {
        let verifier = example("pencil");
        let client_first = "n=user,r=rOprNGfwEbeRWgbNEkqO";
        let message = format!("{client_first},r={NONCE},s={SALT},i=4096,c=biws,r={NONCE}");
        let signature = mac(&verifier.stored_key, message.as_bytes());
        let proof = STANDARD.decode(PROOF).expect("base64");
        let client_key: Vec<u8> = proof.iter().zip(signature).map(|(a, b)| a ^ b).collect();
        assert_eq!(hash(&client_key), verifier.stored_key);
        let answer = mac(&verifier.server_key, message.as_bytes());
        assert_eq!(STANDARD.encode(answer), SERVER_SIGNATURE);
        assert!(example("pencils") != verifier);
    }

    #[test]
    fn the_text_is_postgresqls() {
        // PostgreSQL stores this text for the same password, salt and number of iterations.
        let text = "SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==\
                    $WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=\
                    :wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=";
        let text = ScramVerifier(text.to_owned());
        let verifier = example("pencil");
        assert!(verifier.text() == text);
        assert!(Verifier::parse(&text) == Some(verifier));
        let damaged = ScramVerifier(text.0.replace("4096", "0"));
        assert!(Verifier::parse(&damaged).is_none());
    }

    #[test]
    fn a_new_verifier_has_its_own_salt() {
        let [one, two] = ["pencil"; 2].map(|password| Verifier::parse(&verifier(password)));
        let (one, two) = (one.expect("is valid"), two.expect("is valid"));
        assert_ne!(one.salt, two.salt);
        assert!(Verifier::derive("pencil", &one.salt, one.iterations) == one);
    }

    #[test]
    fn a_name_without_a_password_looks_like_any_other() {
        let known = Verifier::parse(&verifier("pencil")).expect("is valid");
        let nobody = Verifier::of_nobody(b"secret", "nobody");
        assert!(Verifier::of_nobody(b"secret", "nobody") == nobody);
        let shown = |verifier: &Verifier| (verifier.salt.len(), verifier.iterations);
        assert_eq!(shown(&nobody), shown(&known));
        for other in [("secret", "no one"), ("another secret", "nobody")] {
            let other = Verifier::of_nobody(other.0.as_bytes(), other.1);
            assert_ne!(other.salt, nobody.salt);
        }
    }
}
