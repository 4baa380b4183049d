//! Releases the leases of claims whose responses a consumer has given up on.
//!
//! A node that hangs or dies cannot release the leases that the leader has granted to its clients.
//! So a consumer gives each claim an id, and lists the ids that it has abandoned in a later one.
//! The leader remembers the ids. A lease has the hash of its id, which a new leader reads once.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use types::Result;
use types::command::Release;
use types::ids::Term;
use types::limits::ABANDONED_CLAIMS_MAX;

use super::wire::{ClaimRequest, ReleaseRequest};
use super::{TopicService, bad_input, check_name};
use crate::capacity::reserve::Roles;
use crate::capacity::share::{Share, Shares};
use crate::limits::{CLAIM_ID_KEEP_MS, CLAIM_IDS_MAX};
use crate::requests::call::{Call, CallFailure};
use crate::state::consensus::stopping;

const KEEP: Duration = Duration::from_millis(CLAIM_ID_KEEP_MS);
/// Time between two removals of the old claims of all users.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// The recent claims with an id that have got a lease or were abandoned. Clones are cheap.
#[derive(Clone)]
pub struct RecentClaims(Arc<Mutex<Claims>>);

/// The hash of a user and a claim id, so that long ids take no more memory than short ones.
type Key = [u8; 32];

struct Claims {
    /// The lease of each claim, or none if the claim was abandoned.
    leases: HashMap<Key, Option<ReleaseRequest>>,
    /// One slot for each key of `leases`.
    slots: Shares<String>,
    by_user: HashMap<String, OwnClaims>,
    next_sweep: Instant,
}

/// The claims of one user. A new claim can only replace one of these.
struct OwnClaims {
    /// The keys with the times at which they were added, oldest first.
    added: VecDeque<(Instant, Key)>,
    share: Share<String>,
}

fn key(user: &str, id: &str) -> Key {
    let hash = Sha256::new_with_prefix((user.len() as u64).to_be_bytes());
    hash.chain_update(user).chain_update(id).finalize().into()
}

/// Returns the hash that the lease of a user's claim keeps.
pub fn hash(user: &str, id: &str) -> u64 {
    u64::from_be_bytes(key(user, id).first_chunk().copied().unwrap_or_default())
}

/// The leases that earlier leaders have granted. Clones are cheap.
#[derive(Clone, Default)]
pub struct Inherited(Arc<tokio::sync::Mutex<Option<Legacy>>>);

struct Legacy {
    term: Term,
    read_at: Instant,
    /// The leases that held messages then, by the hashes of their claims.
    leases: BTreeMap<u64, Release>,
}

impl Claims {
    /// Replaces the lease of a claim, and returns the previous one.
    fn set(
        &mut self,
        (user, key): (&str, Key),
        lease: Option<ReleaseRequest>,
        now: Instant,
    ) -> Option<ReleaseRequest> {
        if let Some(known) = self.leases.get_mut(&key) {
            return std::mem::replace(known, lease);
        }
        self.sweep(now);
        if let Some(own) = self.by_user.get_mut(user) {
            if own.share.grow_to(own.added.len() + 1).is_err()
                && let Some((_, oldest)) = own.added.pop_front()
            {
                self.leases.remove(&oldest);
            }
            own.added.push_back((now, key));
        } else {
            let share = self.slots.take(user.to_owned()).ok()?;
            let added = VecDeque::from([(now, key)]);
            self.by_user
                .insert(user.to_owned(), OwnClaims { added, share });
        }
        self.leases.insert(key, lease);
        None
    }

    /// Forgets old claims, unless that has been done recently.
    fn sweep(&mut self, now: Instant) {
        if now < self.next_sweep {
            return;
        }
        self.next_sweep = now + SWEEP_INTERVAL;
        self.by_user.retain(|_, own| {
            let old = own.added.partition_point(|(added, _)| *added + KEEP <= now);
            for (_, key) in own.added.drain(..old) {
                self.leases.remove(&key);
            }
            own.added.shrink_to(2 * own.added.len());
            own.share.shrink_to(own.added.len());
            !own.added.is_empty()
        });
    }
}

impl RecentClaims {
    /// Returns an empty list. `roles` tells who may use its reserve.
    pub fn new(roles: &Roles) -> RecentClaims {
        RecentClaims(Arc::new(Mutex::new(Claims {
            leases: HashMap::new(),
            slots: Shares::of_users(CLAIM_IDS_MAX, roles),
            by_user: HashMap::new(),
            next_sweep: Instant::now(),
        })))
    }

    /// Remembers the lease of a claim. Returns INVALID_INPUT if the claim was abandoned.
    pub fn grant(&self, user: &str, id: &str, lease: &ReleaseRequest, now: Instant) -> Result<()> {
        let (key, lease) = (key(user, id), lease.clone());
        let mut claims = self.0.lock();
        if claims.leases.get(&key).is_some_and(Option::is_none) {
            return Err(bad_input(format!(
                "the claim {id:?} was abandoned; give each request a new claim_id"
            )));
        }
        claims.set((user, key), Some(lease), now);
        Ok(())
    }

    /// Marks a claim as abandoned, even if it has not arrived yet. Returns its lease, once.
    fn abandon(&self, user: &str, id: &str, now: Instant) -> Option<ReleaseRequest> {
        let key = key(user, id);
        self.0.lock().set((user, key), None, now)
    }
}

/// Returns INVALID_INPUT if an id is empty or too long, or if there are too many.
pub fn check_ids(ids: &api::topics::ConsumeRequest) -> Result<()> {
    if ids.abandoned_claims.len() > ABANDONED_CLAIMS_MAX {
        return Err(bad_input(format!(
            "abandoned_claims can have at most {ABANDONED_CLAIMS_MAX} ids"
        )));
    }
    for id in &ids.abandoned_claims {
        check_name("an id in abandoned_claims", id)?;
    }
    let id = ids.claim_id.as_deref();
    id.map_or(Ok(()), |id| check_name("claim_id", id))
}

impl TopicService {
    /// Releases the leases of the claims that a request abandons. Also releases its own lease, if
    /// the request is repeated because an earlier leader has not answered it.
    pub async fn abandon(&self, request: &ClaimRequest, call: &Call) -> Result<(), CallFailure> {
        let ids = || request.abandoned.iter().chain(&request.id);
        if ids().next().is_none() {
            return Ok(());
        }
        let user = &call.caller()?.user;
        let hashes = Vec::from_iter(ids().map(|id| hash(user, id)));
        let inherited = self.take_inherited(&hashes, call).await?;
        let own =
            (request.abandoned.iter()).map(|id| self.claims.abandon(user, id, Instant::now()));
        let leases = own.flatten().chain(inherited);
        // If a release fails, or this request ends first, dropping `held` tries once more.
        let held: Vec<_> = leases.map(|lease| self.held(lease)).collect();
        let releases = held.into_iter().map(|held| async move {
            if self.give_back(held.lease).await {
                held.undelivered.disarm();
            }
        });
        join_all(releases).await;
        Ok(())
    }

    /// Returns the leases that earlier leaders have granted to these claims, each only once.
    async fn take_inherited(
        &self,
        hashes: &[u64],
        call: &Call,
    ) -> Result<Vec<ReleaseRequest>, CallFailure> {
        let (view, term) = self.consensus.planning_view(call.deadline.at()).await?;
        let mut known = self.inherited.0.lock().await;
        let legacy = match &mut *known {
            Some(legacy) if legacy.term >= term => legacy,
            outdated => {
                let read = move || topics::groups::releases_by_claim(&*view.state);
                let leases = tokio::task::spawn_blocking(read).await;
                outdated.insert(Legacy {
                    term,
                    read_at: Instant::now(),
                    leases: self.consensus.stored(leases.map_err(|_| stopping())?)?,
                })
            }
        };
        if legacy.read_at.elapsed() >= KEEP {
            legacy.leases.clear();
        }
        let found = hashes.iter().filter_map(|hash| legacy.leases.remove(hash));
        let request = |release: Release| ReleaseRequest {
            topic_id: release.topic_id,
            group: release.group,
            lease_id: release.lease_id,
            from_offset: 0,
        };
        Ok(found.map(request).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recent() -> RecentClaims {
        RecentClaims::new(&Roles::new(|_| types::schema::Role::User))
    }

    fn lease() -> ReleaseRequest {
        ReleaseRequest {
            lease_id: "l".into(),
            ..ReleaseRequest::default()
        }
    }

    #[test]
    fn only_its_user_abandons_a_claim_and_gets_its_lease_once() {
        let (claims, now) = (recent(), Instant::now());
        assert_eq!(claims.grant("ann", "a", &lease(), now), Ok(()));
        assert_eq!(claims.abandon("bob", "a", now), None);
        assert_eq!(claims.abandon("an", "na", now), None);
        assert_eq!(claims.abandon("ann", "a", now), Some(lease()));
        assert_eq!(claims.abandon("ann", "a", now), None);
    }

    #[test]
    fn a_claim_that_arrives_after_it_was_abandoned_gets_no_lease() {
        let (claims, now) = (recent(), Instant::now());
        assert_eq!(claims.abandon("ann", "a", now), None);
        assert!(claims.grant("ann", "a", &lease(), now).is_err());
        assert_eq!(claims.grant("bob", "a", &lease(), now), Ok(()));
    }

    #[test]
    fn a_user_pushes_out_only_own_claims_and_old_ones_are_forgotten() {
        let (claims, now) = (recent(), Instant::now());
        assert_eq!(claims.grant("ann", "a", &lease(), now), Ok(()));
        for number in 0..=CLAIM_IDS_MAX {
            claims.abandon("bob", &number.to_string(), now);
        }
        assert!(claims.0.lock().leases.len() <= CLAIM_IDS_MAX / 2);
        let last = CLAIM_IDS_MAX.to_string();
        assert!(claims.grant("bob", &last, &lease(), now).is_err());
        assert_eq!(claims.grant("bob", "0", &lease(), now), Ok(()));
        assert_eq!(claims.abandon("ann", "a", now), Some(lease()));
        claims.abandon("cid", "c", now + KEEP);
        let left = claims.0.lock();
        assert_eq!((left.leases.len(), left.slots.taken()), (1, 1));
    }
}
