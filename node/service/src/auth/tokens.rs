//! Tokens: JWTs signed with HS256 and the cluster's key, so that all nodes accept them.

use std::sync::Arc;

use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation};
use quick_cache::sync::Cache;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use smol_str::SmolStr;
use types::schema::{Role, User};
use types::{Error, ErrorCode, Result};

use super::hs256;
use crate::requests::call::{Caller, Credentials};

/// Value of the `iss` claim.
pub const ISSUER: &str = "duet";
/// Lifetime of an access token, in seconds.
pub const ACCESS_SECONDS: i64 = 3_600;
/// Lifetime of a refresh token, in seconds.
pub const REFRESH_SECONDS: i64 = 7 * 24 * 3_600;
/// Time for which a ticket can open streams, in seconds.
const TICKET_SECONDS: i64 = 60;
/// Time for which a ticket can begin downloads of its file, in seconds.
const FILE_TICKET_SECONDS: i64 = 300;
/// Grace period after a token has expired, in seconds. It allows for differences between clocks.
pub const LEEWAY_SECONDS: i64 = 5;
/// Number of tokens whose claims are kept, each with about 500 bytes.
const VERIFIED_MAX: usize = 4_096;

/// The use of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TokenType {
    /// Authenticates requests.
    Access,
    /// Can only be exchanged for new tokens.
    Refresh,
    /// Can only open the stream of a table. It is sent in a URL.
    Ticket,
    /// Can only download this file. It is sent in a URL.
    File(FileAddress),
}

impl TokenType {
    /// Returns the longest lifetime of such a token, in seconds.
    fn seconds(self) -> i64 {
        match self {
            TokenType::Access => ACCESS_SECONDS,
            TokenType::Refresh => REFRESH_SECONDS,
            TokenType::Ticket => TICKET_SECONDS,
            TokenType::File(_) => FILE_TICKET_SECONDS,
        }
    }
}

/// A hash of all that the URL of a download says about its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileAddress([u64; 2]);

impl FileAddress {
    /// `names` are the namespace, the table, and the fields `sub` and `id` of the cell.
    pub fn new(names: [&str; 4], owner: Option<&str>) -> FileAddress {
        let mut hash = Sha256::new();
        for name in names.into_iter().chain(owner) {
            hash.update((name.len() as u64).to_be_bytes());
            hash.update(name);
        }
        let digest = hash.finalize();
        let word = |at: usize| u64::from_be_bytes(std::array::from_fn(|i| digest[at + i]));
        FileAddress([word(0), word(8)])
    }
}

/// The claims of a token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claims {
    /// The user.
    pub sub: String,
    /// The issuer.
    pub iss: String,
    /// Time of issue, in seconds since 1970.
    pub iat: i64,
    /// Time of expiry, in seconds since 1970.
    pub exp: i64,
    /// The user's role at the time of issue. Permission checks use the role in the state instead.
    pub role: Role,
    /// The use of the token.
    pub token_type: TokenType,
    /// The [`credentials`] that the token was issued for, or none for tokens of earlier versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credentials: Option<u64>,
    /// The [`Credentials::login`]. Tokens of earlier versions have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub login: Option<u64>,
    /// In a ticket: the time until which its streams run, or none for ever.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub streams_until: Option<i64>,
    /// In a ticket: the [`Caller::claims`] of the token for which it was issued.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provider_claims: Option<String>,
}

impl Claims {
    /// Returns the token's login. For a token of an earlier version, the login consists of the two
    /// tokens that were issued together, and of their successors.
    fn login(&self) -> Option<u64> {
        if self.login.is_some() || matches!(self.token_type, TokenType::Ticket | TokenType::File(_))
        {
            return self.login;
        }
        let digest = Sha256::new()
            .chain_update(self.iat.to_be_bytes())
            .chain_update(&self.sub)
            .finalize();
        Some(u64::from_be_bytes(std::array::from_fn(|i| digest[i])))
    }
}

impl From<Arc<Claims>> for Caller {
    fn from(claims: Arc<Claims>) -> Caller {
        let login = claims.login();
        Caller {
            user: SmolStr::new(&claims.sub),
            issued_at: claims.iat,
            credentials: claims.credentials.map(|hash| Credentials { hash, login }),
            expires_at: match claims.token_type {
                TokenType::Ticket => claims.streams_until,
                _ => Some(claims.exp.saturating_add(LEEWAY_SECONDS)),
            },
            ip: None,
            claims: claims.provider_claims.clone().map(Into::into),
        }
    }
}

/// Issues and checks the tokens of one cluster.
pub struct Tokens {
    encoding: EncodingKey,
    decoding: DecodingKey,
    validation: Validation,
    /// The claims of tokens with a valid signature. Clients send the same token with each request.
    verified: Cache<String, Arc<Claims>>,
}

impl Tokens {
    /// Creates the issuer of the cluster with this key.
    pub fn new(key: &[u8]) -> Tokens {
        let mut validation = Validation::new(Algorithm::HS256);
        validation.set_issuer(&[ISSUER]);
        validation.set_required_spec_claims(&["exp", "iss", "sub"]);
        // This fails if the provider is already installed, which is fine.
        let _: std::result::Result<_, _> = hs256::PROVIDER.install_default();
        // Do not check the expiry here, by this node's clock: `check` compares it with the
        // cluster's time.
        validation.validate_exp = false;
        Tokens {
            encoding: EncodingKey::from_secret(key).expect("a cluster's key is not empty"),
            decoding: DecodingKey::from_secret(key).expect("a cluster's key is not empty"),
            validation,
            verified: Cache::new(VERIFIED_MAX),
        }
    }

    /// Returns the cluster's key. Never sign a text with it that could be a token.
    pub fn key(&self) -> &[u8] {
        self.encoding.as_bytes()
    }

    /// Issues a token for a login of a user and returns it with its time of expiry. `now` is in
    /// seconds since 1970.
    pub fn issue(
        &self,
        user: &User,
        login: u64,
        token_type: TokenType,
        now: i64,
    ) -> Result<(String, i64)> {
        let exp = now + token_type.seconds();
        let claims = Claims {
            sub: user.name.clone(),
            iss: ISSUER.into(),
            iat: now,
            exp,
            role: user.role,
            token_type,
            credentials: Some(credentials(user)),
            login: Some(login),
            streams_until: None,
            provider_claims: None,
        };
        self.sign(&claims)
    }

    /// Issues a ticket and returns it with its time of expiry. It is revoked together with the
    /// caller's token, and its streams end when that expires. With a file, it is only for that.
    pub fn ticket(
        &self,
        caller: &Caller,
        role: Role,
        file: Option<FileAddress>,
        now: i64,
    ) -> Result<(String, i64)> {
        let token_type = file.map_or(TokenType::Ticket, TokenType::File);
        self.sign(&Claims {
            sub: caller.user.to_string(),
            iss: ISSUER.into(),
            iat: caller.issued_at,
            exp: (now + token_type.seconds()).min(caller.expires_at.unwrap_or(i64::MAX)),
            role,
            token_type,
            credentials: caller.credentials.map(|credentials| credentials.hash),
            login: caller.login(),
            streams_until: caller.expires_at.filter(|_| file.is_none()),
            provider_claims: caller.claims.as_ref().map(|json| json.as_str().to_owned()),
        })
    }

    fn sign(&self, claims: &Claims) -> Result<(String, i64)> {
        jsonwebtoken::encode(&Header::new(Algorithm::HS256), claims, &self.encoding)
            .map(|token| (token, claims.exp))
            .map_err(|e| {
                Error::new(
                    ErrorCode::InternalError,
                    format!("cannot sign a token: {e}"),
                )
            })
    }

    /// Returns the claims of a token of this type that is valid at `now`, in seconds since 1970.
    ///
    /// # Errors
    /// TOKEN_EXPIRED or INVALID_CREDENTIALS.
    pub fn check(&self, token: &str, token_type: TokenType, now: i64) -> Result<Arc<Claims>> {
        let claims = self.verified(token)?;
        if claims.exp.saturating_add(LEEWAY_SECONDS) < now {
            return Err(Error::new(ErrorCode::TokenExpired, "the token has expired"));
        }
        match (claims.token_type, token_type) {
            (given, needed) if given == needed => Ok(claims),
            (TokenType::File(_), TokenType::File(_)) => {
                Err(invalid("the ticket is for another file"))
            }
            _ => Err(invalid("this type of token is not accepted here")),
        }
    }

    /// Returns the claims of an access token or a refresh token. It may have expired, because later
    /// tokens of its login can still be valid.
    pub fn of_login(&self, token: &str) -> Option<Arc<Claims>> {
        let claims = self.verified(token).ok()?;
        matches!(claims.token_type, TokenType::Access | TokenType::Refresh).then_some(claims)
    }

    /// Returns the claims of a token that this cluster has issued at any time.
    fn verified(&self, token: &str) -> Result<Arc<Claims>> {
        if let Some(claims) = self.verified.get(token) {
            return Ok(claims);
        }
        let claims = jsonwebtoken::decode::<Claims>(token, &self.decoding, &self.validation)
            .map_err(|_| invalid("the token is not valid"))?
            .claims;
        let claims = Arc::new(claims);
        // The claims of a provider can be much larger than the cache expects. Tickets for files
        // are many, and most are used once.
        if claims.provider_claims.is_none() && !matches!(claims.token_type, TokenType::File(_)) {
            self.verified.insert(token.to_owned(), Arc::clone(&claims));
        }
        Ok(claims)
    }
}

/// Returns a hash of the account's password and role. It changes with every new password, and with
/// a new account of the same name, because each password hash has its own random salt. Timestamps
/// are not enough, because two changes can happen within the same second.
pub fn credentials(user: &User) -> u64 {
    let digest = Sha256::new()
        .chain_update(user.role.as_str())
        .chain_update(&user.password_hash)
        .finalize();
    u64::from_be_bytes(std::array::from_fn(|i| digest[i]))
}

/// Returns INVALID_CREDENTIALS. The message must not help an attacker.
pub fn invalid(message: &str) -> Error {
    Error::new(ErrorCode::InvalidCredentials, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 4_000_000_000;

    fn alice() -> User {
        User {
            name: "alice".into(),
            role: Role::User,
            email: None,
            password_hash: String::new(),
            scram: None,
            tokens_valid_from: 0,
            api_keys: Vec::new(),
            created_at: 0,
            updated_at: 0,
        }
    }

    fn code<T>(result: Result<T>) -> Option<ErrorCode> {
        result.err().map(|e| e.code)
    }

    #[test]
    fn a_token_is_valid_for_one_cluster_type_and_period() {
        let tokens = Tokens::new(b"one key of thirty-two bytes.....");
        let (access, exp) = tokens
            .issue(&alice(), 7, TokenType::Access, NOW)
            .expect("issues");
        assert_eq!(exp, NOW + ACCESS_SECONDS);
        let claims = tokens
            .check(&access, TokenType::Access, NOW)
            .expect("is good");
        assert_eq!((claims.sub.as_str(), claims.role), ("alice", Role::User));

        let later = exp + LEEWAY_SECONDS + 1;
        assert_eq!(
            code(tokens.check(&access, TokenType::Access, later)),
            Some(ErrorCode::TokenExpired)
        );
        let wrong_type = tokens.check(&access, TokenType::Refresh, NOW);
        assert_eq!(code(wrong_type), Some(ErrorCode::InvalidCredentials));
        let other = Tokens::new(b"another key of thirty-two bytes.");
        assert_eq!(
            code(other.check(&access, TokenType::Access, NOW)),
            Some(ErrorCode::InvalidCredentials)
        );
        let (old, _) = tokens
            .issue(&alice(), 7, TokenType::Access, 1)
            .expect("issues");
        assert_eq!(
            code(tokens.check(&old, TokenType::Access, NOW)),
            Some(ErrorCode::TokenExpired)
        );
        let mut forged = access.clone();
        forged.pop();
        assert_eq!(
            code(tokens.check(&forged, TokenType::Access, NOW)),
            Some(ErrorCode::InvalidCredentials)
        );
    }

    #[test]
    fn a_ticket_for_a_file_ends_soon_and_no_later_than_its_token() {
        let tokens = Tokens::new(b"one key of thirty-two bytes.....");
        let (access, ends) = tokens
            .issue(&alice(), 7, TokenType::Access, NOW)
            .expect("issues");
        let claims = tokens.check(&access, TokenType::Access, NOW);
        let caller = Caller::from(claims.expect("is good"));
        let file = FileAddress::new(["a", "bc", "f1", "2"], None);
        let issue = |now| tokens.ticket(&caller, Role::User, Some(file), now);
        assert_eq!(issue(ends - 1).expect("issues").1, ends + LEEWAY_SECONDS);

        let (ticket, _) = issue(NOW).expect("issues");
        let check = |file, now| code(tokens.check(&ticket, TokenType::File(file), now));
        let last = NOW + FILE_TICKET_SECONDS + LEEWAY_SECONDS;
        assert_eq!(check(file, last), None);
        assert_eq!(check(file, last + 1), Some(ErrorCode::TokenExpired));
        let other = FileAddress::new(["ab", "c", "f1", "2"], None);
        assert_eq!(check(other, NOW), Some(ErrorCode::InvalidCredentials));
    }

    #[test]
    fn expired_tokens_and_those_of_earlier_versions_name_their_login() {
        let tokens = Tokens::new(b"one key of thirty-two bytes.....");
        let login = |token: &str| Caller::from(tokens.of_login(token).expect("is good")).login();
        let (expired, _) = tokens
            .issue(&alice(), 7, TokenType::Access, 1)
            .expect("issues");
        assert_eq!(login(&expired), Some(7));

        let earlier = |sub: &str, iat, token_type| {
            let claims = Claims {
                sub: sub.into(),
                iat,
                token_type,
                login: None,
                ..Claims::clone(&tokens.of_login(&expired).expect("is good"))
            };
            login(&tokens.sign(&claims).expect("signs").0).expect("has a login")
        };
        let first = earlier("alice", NOW, TokenType::Access);
        assert_eq!(earlier("alice", NOW, TokenType::Refresh), first);
        assert_ne!(earlier("alice", NOW + 1, TokenType::Access), first);
        assert_ne!(earlier("bob", NOW, TokenType::Access), first);
    }

    #[test]
    fn a_new_password_or_role_changes_the_credentials() {
        let before = credentials(&alice());
        let new_password = User {
            password_hash: "$argon2id$another".into(),
            ..alice()
        };
        assert_ne!(credentials(&new_password), before);
        let new_role = User {
            role: Role::Service,
            ..alice()
        };
        assert_ne!(credentials(&new_role), before);
        let new_address = User {
            email: Some("alice@example.org".into()),
            ..alice()
        };
        assert_eq!(credentials(&new_address), before);
    }

    #[test]
    fn an_unsigned_token_is_refused() {
        let tokens = Tokens::new(b"one key of thirty-two bytes.....");
        // {"alg":"none"} . {"sub":"root","exp":9999999999,...} . (empty)
        let none = "eyJhbGciOiJub25lIn0.eyJzdWIiOiJyb290IiwiZXhwIjo5OTk5OTk5OTk5fQ.";
        assert_eq!(
            code(tokens.check(none, TokenType::Access, NOW)),
            Some(ErrorCode::InvalidCredentials)
        );
    }
}
