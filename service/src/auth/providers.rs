//! Accepts the tokens of identity providers (OpenID Connect) in place of the cluster's own.
//!
//! The subject of such a token has no account. Its user name is `oidc:PROVIDER:SUBJECT`, and its
//! role is always `user`. `docs/adr/0036-identity-providers.md` has the reasons.

mod key_set;

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::Deserialize;
use types::limits::{
    PROVIDER_KEYS_FRESH_MS, PROVIDER_KEYS_STALE_MS, PROVIDER_PAUSE_MS, PROVIDER_TOKEN_MAX_BYTES,
};
use types::{Error, ErrorCode, Result};

use self::key_set::KeySet;
pub use self::key_set::{CREDENTIALS, Provider};
use super::documents::Documents;
use super::tokens::invalid;
use crate::call::Caller;

const FRESH: Duration = Duration::from_millis(PROVIDER_KEYS_FRESH_MS);
const STALE: Duration = Duration::from_millis(PROVIDER_KEYS_STALE_MS);
const PAUSE: Duration = Duration::from_millis(PROVIDER_PAUSE_MS);

/// The providers that a node trusts.
#[derive(Default)]
pub struct Providers(Vec<Arc<Trusted>>);

/// A provider with its keys.
pub struct Trusted {
    provider: Provider,
    documents: Arc<dyn Documents>,
    keys: Mutex<Keys>,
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
            updated: Arc::default(),
        };
        Providers(providers.into_iter().map(trusted).map(Arc::new).collect())
    }

    /// Returns true if no provider is trusted.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the provider that a token names as its issuer. The token is not checked.
    pub fn of_token(&self, token: &str) -> Option<&Arc<Trusted>> {
        #[derive(Deserialize)]
        struct Issued {
            iss: String,
        }
        if self.0.is_empty() || token.len() > PROVIDER_TOKEN_MAX_BYTES {
            return None;
        }
        let issued: Issued = jsonwebtoken::dangerous::insecure_decode_claims(token).ok()?;
        self.0.iter().find(|one| one.provider.issuer == issued.iss)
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
        set.caller(&self.provider, token, now)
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
        Err(invalid("the token is not signed with a key of its issuer"))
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
