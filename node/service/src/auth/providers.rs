//! Accepts the tokens of identity providers (OpenID Connect) in place of the cluster's own.
//!
//! The subject of such a token has no account. Its user name is `oidc:PROVIDER:SUBJECT`, and its
//! role is always `user`. `docs/adr/0036-identity-providers.md` has the reasons.

mod key_set;
mod purpose;
mod refusals;

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::Deserialize;
use types::{Error, ErrorCode, Result};

use self::key_set::KeySet;
pub use self::key_set::{CREDENTIALS, Provider};
use self::purpose::Purpose;
use self::refusals::Refusals;
use super::documents::Documents;
use super::tokens::{ISSUER, invalid};
use crate::limits::{
    PROVIDER_KEYS_FRESH_MS, PROVIDER_KEYS_STALE_MS, PROVIDER_PAUSE_MS, PROVIDER_TOKEN_MAX_BYTES,
};
use crate::requests::call::Caller;

const FRESH: Duration = Duration::from_millis(PROVIDER_KEYS_FRESH_MS);
const STALE: Duration = Duration::from_millis(PROVIDER_KEYS_STALE_MS);
const PAUSE: Duration = Duration::from_millis(PROVIDER_PAUSE_MS);

/// The providers that a node trusts.
#[derive(Default)]
pub struct Providers {
    trusted: Vec<Arc<Trusted>>,
    /// The refusals of tokens that belong to no provider.
    refusals: Refusals,
}

/// A provider with its keys.
pub struct Trusted {
    provider: Provider,
    documents: Arc<dyn Documents>,
    keys: Mutex<Keys>,
    refusals: Refusals,
    /// The time at which the last update began. It is locked during an update.
    updated: Arc<tokio::sync::Mutex<Option<Instant>>>,
}

#[derive(Clone, Default)]
struct Keys {
    /// The keys, and the time at which they were requested.
    set: Option<(Arc<KeySet>, Instant)>,
    /// True if the last update has failed.
    has_failed: bool,
}

impl Providers {
    /// Trusts these providers. Their keys are requested when the first token needs them.
    pub fn new(providers: Vec<Provider>, documents: &Arc<dyn Documents>) -> Providers {
        let trusted = |provider| Trusted {
            provider,
            documents: Arc::clone(documents),
            keys: Mutex::default(),
            refusals: Refusals::default(),
            updated: Arc::default(),
        };
        Providers {
            trusted: providers.into_iter().map(trusted).map(Arc::new).collect(),
            refusals: Refusals::default(),
        }
    }

    /// Returns true if no provider is trusted.
    pub fn is_empty(&self) -> bool {
        self.trusted.is_empty()
    }

    /// Returns the provider that a token names as its issuer. The token is not checked.
    pub fn of_token(&self, token: &str) -> Option<&Arc<Trusted>> {
        #[derive(Deserialize)]
        struct Issued {
            iss: String,
        }
        if self.is_empty() || token.len() > PROVIDER_TOKEN_MAX_BYTES {
            return None;
        }
        let issued: Issued = jsonwebtoken::dangerous::insecure_decode_claims(token).ok()?;
        let (iss, all) = (issued.iss.as_str(), || self.trusted.iter());
        let exact = all().find(|one| one.provider.issuer == iss);
        exact.or_else(|| all().find(|one| one.provider.other_issuer() == Some(iss)))
    }

    /// Logs why a token belongs to no provider.
    pub fn log_unknown(&self, token: &str) {
        let claims = Purpose::of(token).unwrap_or_default();
        let reason = match claims.iss.as_str() {
            Some(ISSUER) => return,
            Some(iss) => {
                let base = iss.trim_end_matches('/');
                let mut all = self.trusted.iter();
                if let Some(near) =
                    all.find(|one| one.provider.issuer.trim_end_matches('/') == base)
                {
                    let reason = "the issuers in the token and in --oidc differ by a final slash";
                    return near.log_refusal(reason, token);
                }
                "no provider in --oidc has the issuer of the token"
            }
            None if self.is_empty() => return,
            None if token.len() > PROVIDER_TOKEN_MAX_BYTES => "the token is too long",
            None => "the token is not a JWT with an issuer",
        };
        self.refusals.log(None, reason, token);
    }
}

impl Trusted {
    /// Returns the caller of a token at the time `now`, in seconds since 1970. Returns none if the
    /// keys have to be updated first.
    pub fn known_caller(self: &Arc<Self>, token: &str, now: i64) -> Option<Result<Caller>> {
        let Keys { set, has_failed } = self.keys.lock().clone();
        let (set, requested) = set?;
        let age = requested.elapsed();
        // While a provider is down, its users must not wait for it with each request.
        if age >= if has_failed { STALE } else { FRESH } {
            return None;
        }
        if age >= FRESH / 2
            && let Ok(mut turn) = Arc::clone(&self.updated).try_lock_owned()
        {
            let trusted = Arc::clone(self);
            tokio::spawn(async move { trusted.update(&mut turn).await });
        }
        let caller = set.caller(&self.provider, token, now)?;
        // Tokens expire all the time, which needs no operator.
        if let Err(error) = &caller
            && error.code != ErrorCode::TokenExpired
        {
            self.log_refusal(&error.message, token);
        }
        Some(caller)
    }

    /// Updates the keys, and returns the caller of a token.
    ///
    /// # Errors
    /// INVALID_CREDENTIALS, TOKEN_EXPIRED, or CLUSTER_UNAVAILABLE if the provider is down.
    pub async fn caller(
        self: &Arc<Self>,
        token: &str,
        now: i64,
        deadline: Instant,
    ) -> Result<Caller> {
        let (trusted, asked) = (Arc::clone(self), Some(Instant::now()));
        let update = async move {
            // Wait here and not in the task, so that no task is left for each request that gave up.
            let mut turn = Arc::clone(&trusted.updated).lock_owned().await;
            if *turn < asked {
                // The update goes on without this request, since others may wait for it.
                let task = tokio::spawn(async move { trusted.update(&mut turn).await });
                if let Err(error) = task.await {
                    tracing::error!(%error, "updating the keys of an identity provider panicked");
                }
            }
        };
        let is_late = tokio::time::timeout_at(deadline.into(), update)
            .await
            .is_err();
        if let Some(caller) = self.known_caller(token, now) {
            return caller;
        }
        if is_late || self.keys.lock().has_failed {
            let name = &self.provider.name;
            let message = format!("cannot get the keys of the identity provider {name}");
            return Err(Error::new(ErrorCode::ClusterUnavailable, message));
        }
        let reason = "the token is not signed with a key of its issuer";
        self.log_refusal(reason, token);
        Err(invalid(reason))
    }

    fn log_refusal(&self, reason: &str, token: &str) {
        self.refusals.log(Some(&self.provider.name), reason, token);
    }

    /// Requests the keys. `began` is the time at which the last update began.
    async fn update(&self, began: &mut Option<Instant>) {
        if let Some(last) = *began {
            tokio::time::sleep_until((last + PAUSE).into()).await;
        }
        let requested = *began.insert(Instant::now());
        let set = KeySet::request(&self.provider, &*self.documents).await;
        let mut keys = self.keys.lock();
        if let (Err(problem), false) = (&set, keys.has_failed) {
            let provider = &self.provider.name;
            tracing::warn!(
                provider,
                problem,
                "cannot get the keys of an identity provider"
            );
        }
        keys.has_failed = set.is_err();
        if let Ok(set) = set {
            keys.set = Some((Arc::new(set), requested));
        }
    }
}
