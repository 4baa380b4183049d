//! The public keys of an identity provider, and the check of a token with them.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, KeyAlgorithm, PublicKeyUse};
use jsonwebtoken::{Algorithm, DecodingKey, Validation};
use quick_cache::sync::Cache;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use types::{Error, ErrorCode, Result};

use super::purpose::Purpose;
use crate::auth::documents::Documents;
use crate::auth::tokens::{LEEWAY_SECONDS, invalid};
use crate::requests::call::{Caller, Credentials};

/// The [`Caller::credentials`] of all subjects. They match those of no account.
pub const CREDENTIALS: Credentials = Credentials::without_login(u64::from_be_bytes(*b"provider"));
/// Number of tokens whose claims are kept, each with about 200 bytes.
const VERIFIED_MAX: usize = 16_384;
/// Time by which a provider's clock may be ahead of the cluster's, in seconds.
const AHEAD_MAX_SECONDS: i64 = 60;

/// An identity provider, as the operator has configured it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Provider {
    /// The name that is part of the names of its users. It has no colon.
    pub name: String,
    /// The claim `iss` of its tokens.
    pub issuer: String,
    /// A token must be for one of these. `*` accepts all tokens without the claim `aud`.
    pub audiences: Vec<String>,
    /// The URL of its keys, or none to discover it.
    pub jwks_url: Option<String>,
}

impl Provider {
    /// Returns the other claim `iss` that its tokens can have. Google omits the scheme in some.
    pub(super) fn other_issuer(&self) -> Option<&'static str> {
        (self.issuer == "https://accounts.google.com").then_some("accounts.google.com")
    }
}

/// The keys of a provider at one time.
pub struct KeySet {
    keys: Vec<Key>,
    /// The claims of valid tokens, by their SHA-256.
    verified: Cache<[u8; 32], Claims>,
}

struct Key {
    id: Option<String>,
    algorithm: Algorithm,
    public: DecodingKey,
}

#[derive(Clone, Deserialize)]
struct Claims {
    sub: String,
    exp: f64,
    nbf: Option<f64>,
}

#[derive(Deserialize)]
struct Discovered {
    issuer: String,
    jwks_uri: String,
}

#[derive(Deserialize)]
struct Published {
    keys: Vec<serde_json::Value>,
}

impl KeySet {
    /// Requests the keys of a provider. Keys of other kinds and for other uses are left out.
    pub async fn request(provider: &Provider, documents: &dyn Documents) -> Result<KeySet, String> {
        let url = match &provider.jwks_url {
            Some(url) => url.clone(),
            None => {
                let base = provider.issuer.trim_end_matches('/');
                let url = format!("{base}/.well-known/openid-configuration");
                let Discovered { issuer, jwks_uri } = json(documents, &url).await?;
                if issuer != provider.issuer {
                    return Err(format!("{url} names another issuer, {issuer:?}"));
                }
                if url.starts_with("https:") && !jwks_uri.starts_with("https:") {
                    return Err(format!("{url} names keys without TLS, {jwks_uri:?}"));
                }
                jwks_uri
            }
        };
        let published: Published = json(documents, &url).await?;
        Ok(KeySet {
            keys: published.keys.into_iter().filter_map(Key::of).collect(),
            verified: Cache::new(VERIFIED_MAX),
        })
    }

    /// Returns the caller of a token at the time `now`, in seconds since 1970. Returns none if the
    /// token may have been signed with a newer key.
    pub fn caller(&self, provider: &Provider, token: &str, now: i64) -> Option<Result<Caller>> {
        let hash: [u8; 32] = Sha256::digest(token).into();
        let claims = match self.verified.get(&hash) {
            Some(claims) => Ok(claims),
            None => self.verify(provider, token)?.inspect(|claims| {
                self.verified.insert(hash, claims.clone());
            }),
        };
        Some(claims.and_then(|claims| claims.caller(provider, token, now)))
    }

    fn verify(&self, provider: &Provider, token: &str) -> Option<Result<Claims>> {
        let supported = [Algorithm::RS256, Algorithm::ES256, Algorithm::EdDSA];
        let header = jsonwebtoken::decode_header(token).ok();
        let Some(header) = header.filter(|header| supported.contains(&header.alg)) else {
            return Some(Err(invalid(
                "the token is not signed with RS256, ES256 or EdDSA",
            )));
        };
        let mut validation = Validation::new(header.alg);
        let issuer = provider.issuer.as_str();
        validation.set_issuer(&[issuer, provider.other_issuer().unwrap_or(issuer)]);
        validation.set_required_spec_claims(&["iss", "exp", "sub"]);
        // `Purpose` checks the audience.
        validation.validate_aud = false;
        // The times are compared with that of the cluster, not with this node's clock.
        validation.validate_exp = false;
        let is_named = |key: &&Key| header.kid.is_none() || key.id == header.kid;
        let keys = self.keys.iter().filter(|key| key.algorithm == header.alg);
        keys.filter(is_named).find_map(|key| {
            let claims = match jsonwebtoken::decode::<Claims>(token, &key.public, &validation) {
                Err(error) if matches!(error.kind(), ErrorKind::InvalidSignature) => return None,
                decoded => decoded.ok().map(|decoded| decoded.claims),
            };
            let Some((claims, purpose)) = claims.zip(Purpose::of(token)) else {
                return Some(Err(invalid("the token needs the claims iss, exp and sub")));
            };
            let checked = purpose.check(header.typ.as_deref(), &provider.audiences);
            Some(checked.map(|()| claims))
        })
    }
}

impl Key {
    /// Returns none unless the JWK is a key for signatures of a supported kind.
    fn of(json: serde_json::Value) -> Option<Key> {
        let jwk: Jwk = serde_json::from_value(json).ok()?;
        let (algorithm, named) = match &jwk.algorithm {
            AlgorithmParameters::RSA(_) => (Algorithm::RS256, KeyAlgorithm::RS256),
            AlgorithmParameters::EllipticCurve(key) if key.curve == EllipticCurve::P256 => {
                (Algorithm::ES256, KeyAlgorithm::ES256)
            }
            AlgorithmParameters::OctetKeyPair(key) if key.curve == EllipticCurve::Ed25519 => {
                (Algorithm::EdDSA, KeyAlgorithm::EdDSA)
            }
            _ => return None,
        };
        let (usage, for_algorithm) = (&jwk.common.public_key_use, jwk.common.key_algorithm);
        let signs = matches!(usage, None | Some(PublicKeyUse::Signature));
        (signs && for_algorithm.is_none_or(|given| given == named)).then_some(Key {
            public: DecodingKey::from_jwk(&jwk).ok()?,
            id: jwk.common.key_id,
            algorithm,
        })
    }
}

impl Claims {
    #[expect(
        clippy::cast_possible_truncation,
        reason = "fractions of a second do not matter"
    )]
    fn caller(self, provider: &Provider, token: &str, now: i64) -> Result<Caller> {
        let expires_at = (self.exp as i64).saturating_add(LEEWAY_SECONDS);
        if expires_at < now {
            return Err(Error::new(ErrorCode::TokenExpired, "the token has expired"));
        }
        if self
            .nbf
            .is_some_and(|nbf| nbf as i64 > now + AHEAD_MAX_SECONDS)
        {
            return Err(invalid("the token is not valid yet"));
        }
        let user = format!("oidc:{}:{}", provider.name, self.sub);
        if self.sub.is_empty() || sql::names::check_new("user name", &user).is_err() {
            return Err(invalid(
                "the subject of the token is empty, too long or not plain text",
            ));
        }
        // Decode all claims again for each request, so that the cache stays small.
        let payload = token.split('.').nth(1).unwrap_or_default();
        let json = URL_SAFE_NO_PAD.decode(payload).ok();
        let json = json.and_then(|bytes| String::from_utf8(bytes).ok());
        let json = json.ok_or_else(|| invalid("the claims of the token are not UTF-8"))?;
        Ok(Caller {
            user: user.into(),
            issued_at: 0,
            credentials: Some(CREDENTIALS),
            expires_at: Some(expires_at),
            ip: None,
            claims: Some(json.into()),
        })
    }
}

async fn json<T: DeserializeOwned>(documents: &dyn Documents, url: &str) -> Result<T, String> {
    let document = documents.get(url).await;
    let parsed =
        document.and_then(|bytes| serde_json::from_slice(&bytes).map_err(|e| e.to_string()));
    parsed.map_err(|problem| format!("{url}: {problem}"))
}
