//! Hashes and checks passwords, and limits the attempts to log in. A hash is argon2id in PHC string
//! format, with the crate's defaults (19 MiB, 2 passes, RFC 9106).
//!
//! Hashing deliberately takes tens of milliseconds of CPU time, and every login attempt causes it.
//! [`PasswordWork`] therefore limits how many hashes run and wait, and is fair between addresses.
//!
//! A user's record also has a verifier for [`super::scram`], unless that is off.

use std::net::IpAddr;
use std::time::{Duration, Instant};

use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher, PasswordVerifier};
use argon2::{Argon2, Params};
use types::limits::{PASSWORD_MAX_BYTES, PASSWORD_MIN_BYTES};
use types::schema::ScramVerifier;
use types::{Error, ErrorCode, Result};

use super::scram;
use crate::capacity::share::{self, Share, Shares, Turns};
use crate::limits::{PASSWORDS_AT_ONCE, PASSWORDS_WAITING_MAX, WRONG_PROOF_MS};

/// The hashes of a password in a user's record.
#[derive(Clone, Debug, Default)]
pub struct Hashes {
    /// The argon2id hash. Empty if no password is set.
    pub argon2id: String,
    /// The SCRAM verifier. None if SCRAM is off.
    pub scram: Option<ScramVerifier>,
}

impl Hashes {
    /// Hashes a password that a user chose. Returns INVALID_INPUT if its length is out of bounds.
    pub fn checked(password: &str, has_scram: bool) -> Result<Hashes> {
        check_length(password)?;
        Hashes::new(password, has_scram)
    }

    /// Hashes a password that an operator has configured. Accepts any length.
    pub fn new(password: &str, has_scram: bool) -> Result<Hashes> {
        Ok(Hashes {
            argon2id: hash(password)?,
            scram: has_scram.then(|| scram::verifier(password)),
        })
    }
}

fn check_length(password: &str) -> Result<()> {
    if (PASSWORD_MIN_BYTES..=PASSWORD_MAX_BYTES).contains(&password.len()) {
        return Ok(());
    }
    Err(Error::new(
        ErrorCode::InvalidInput,
        format!("a password must have {PASSWORD_MIN_BYTES} to {PASSWORD_MAX_BYTES} bytes"),
    ))
}

/// Returns true if new hashes and verifiers may be weak, which saves tests much time. A release
/// ignores the variable. A stored hash names its own cost, so every build verifies every hash.
pub(super) fn is_cheap() -> bool {
    cfg!(debug_assertions) && std::env::var_os("DUET_TEST_CHEAP_HASHES").is_some_and(|on| on == "1")
}

fn hash(password: &str) -> Result<String> {
    hash_with(password, is_cheap())
}

fn hash_with(password: &str, is_cheap: bool) -> Result<String> {
    let params = match is_cheap {
        true => Params::new(Params::MIN_M_COST, 1, 1, None).expect("these are the lowest costs"),
        false => Params::DEFAULT,
    };
    Argon2::from(params)
        .hash_password(password.as_bytes())
        .map(|hash| hash.to_string())
        .map_err(|e| {
            Error::new(
                ErrorCode::InternalError,
                format!("password hashing failed: {e}"),
            )
        })
}

/// A hash that no password matches.
const NOBODY: &str = "$argon2id$v=19$m=19456,t=2,p=1$\
                      AAAAAAAAAAAAAAAAAAAAAA$AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

/// Returns true if the password matches the hash. An empty hash, which means that there is no such
/// account or that it has no password, matches nothing. The check takes equally long then, so that
/// clients cannot find out which accounts exist.
pub fn verify(password: &str, hash: &str) -> bool {
    let hash = if hash.is_empty() { NOBODY } else { hash };
    PasswordHash::new(hash).is_ok_and(|hash| {
        Argon2::default()
            .verify_password(password.as_bytes(), &hash)
            .is_ok()
    })
}

/// The client for whom a password is hashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Asker {
    /// A client without a token, identified by its address.
    Address(IpAddr),
    /// A SQL statement, or a request whose client is not known.
    Server,
}

impl Asker {
    /// Returns the asker for a client's address, which is none if it is not known.
    pub fn at(ip: Option<IpAddr>) -> Asker {
        ip.map_or(Asker::Server, |ip| Asker::Address(share::address(ip)))
    }
}

/// Runs password hashing: at most [`PASSWORDS_AT_ONCE`] hashes at a time, and one per [`Asker`]. An
/// address that tries many passwords can neither use all cores nor delay the others. Clones are
/// cheap and share the limits.
#[derive(Clone)]
pub struct PasswordWork {
    /// Has one slot for each hash that runs or waits.
    places: Shares<Asker>,
    turns: Turns<Asker>,
}

impl Default for PasswordWork {
    fn default() -> PasswordWork {
        PasswordWork {
            places: Shares::new(PASSWORDS_AT_ONCE + PASSWORDS_WAITING_MAX),
            turns: Turns::new(PASSWORDS_AT_ONCE, 1),
        }
    }
}

impl PasswordWork {
    /// Runs `work` as soon as the limits allow it. Returns RATE_LIMIT_EXCEEDED if too many hashes
    /// are waiting, and DEADLINE_EXCEEDED if the work is not done in time.
    pub async fn run<T: Send + 'static>(
        &self,
        asker: Asker,
        deadline: Instant,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T> {
        let place = self.place(asker)?;
        let done = async {
            let turn = self.turns.turn(asker).await;
            // The hashing continues even if the caller stops waiting, so keep its slot and its turn
            // until it is done.
            let work = tokio::task::spawn_blocking(move || {
                let _held = (place, turn);
                work()
            });
            work.await.map_err(|e| {
                let message = format!("cannot hash a password: {e}");
                Error::new(ErrorCode::InternalError, message)
            })
        };
        match tokio::time::timeout_at(deadline.into(), done).await {
            Ok(done) => done,
            Err(_) => Err(too_late()),
        }
    }

    /// Runs `check`, which must be fast, as soon as the limits allow it. If it returns an error,
    /// the next hash or check for `asker` has to wait for [`WRONG_PROOF_MS`]. The outer result has
    /// the errors of [`PasswordWork::run`].
    pub async fn prove<T, E>(
        &self,
        asker: Asker,
        deadline: Instant,
        check: impl FnOnce() -> Result<T, E>,
    ) -> Result<Result<T, E>> {
        let place = self.place(asker)?;
        let turn = tokio::time::timeout_at(deadline.into(), self.turns.turn(asker)).await;
        let turn = turn.map_err(|_| too_late())?;
        let checked = check();
        if checked.is_err() {
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_millis(WRONG_PROOF_MS)).await;
                drop((place, turn));
            });
        }
        Ok(checked)
    }

    /// Runs `work` on the current thread, for callers that are not async. If this thread serves
    /// requests, Tokio moves its other tasks to other threads meanwhile.
    fn run_here<T>(&self, work: impl FnOnce() -> T) -> Result<T> {
        let _place = self.place(Asker::Server)?;
        let in_turn = || {
            // The task cannot yield here, so it must not run out of Tokio's budget.
            let turn = tokio::task::unconstrained(self.turns.turn(Asker::Server));
            let _turn = futures::executor::block_on(turn);
            work()
        };
        Ok(match sql::work::has_own_thread() {
            true => in_turn(),
            false => tokio::task::block_in_place(in_turn),
        })
    }

    fn place(&self, asker: Asker) -> Result<Share<Asker>> {
        self.places.take(asker).map_err(|_| {
            Error::new(
                ErrorCode::RateLimitExceeded,
                "too many passwords are being checked; try again later",
            )
        })
    }
}

fn too_late() -> Error {
    Error::new(
        ErrorCode::DeadlineExceeded,
        "timed out while waiting to check a password",
    )
}

/// The password hasher of the planner, for CREATE USER.
pub struct Hasher {
    /// The limits on hashing.
    pub work: PasswordWork,
    /// False if SCRAM is off.
    pub has_scram: bool,
}

impl sql::PasswordHasher for Hasher {
    fn hash(&self, password: &str) -> Result<String> {
        check_length(password)?;
        self.work.run_here(|| hash(password))?
    }

    fn verify(&self, password: &str, hash: &str) -> Result<bool> {
        self.work.run_here(|| verify(password, hash))
    }

    fn scram(&self, password: &str) -> Result<Option<ScramVerifier>> {
        if !self.has_scram {
            return Ok(None);
        }
        self.work.run_here(|| scram::verifier(password)).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};
    use std::time::Duration;

    use parking_lot::Mutex;

    use super::*;

    fn code<T>(result: Result<T>) -> Option<ErrorCode> {
        result.err().map(|error| error.code)
    }

    fn client(number: usize) -> Asker {
        let number = u32::try_from(number).expect("fits");
        Asker::at(Some(IpAddr::from(number.to_be_bytes())))
    }

    fn hasher(work: PasswordWork) -> Hasher {
        let has_scram = true;
        Hasher { work, has_scram }
    }

    fn late() -> Instant {
        Instant::now() + Duration::from_secs(60)
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_numbers_of_running_and_waiting_hashes_are_limited() {
        let work = PasswordWork::default();
        let mut tasks = tokio::task::JoinSet::new();
        let mut go_on = Vec::new();
        for number in 0..PASSWORDS_AT_ONCE + PASSWORDS_WAITING_MAX {
            let (sender, receiver) = mpsc::channel::<()>();
            go_on.push(sender);
            let work = work.clone();
            tasks.spawn(async move {
                let wait = move || receiver.recv().is_err();
                work.run(client(number), late(), wait).await
            });
        }
        while work.places.taken() < PASSWORDS_AT_ONCE + PASSWORDS_WAITING_MAX {
            tokio::task::yield_now().await;
        }
        let one_more = work.run(client(1_000), late(), || ()).await;
        assert_eq!(code(one_more), Some(ErrorCode::RateLimitExceeded));
        let hasher = hasher(work.clone());
        let statement =
            tokio::spawn(
                async move { code(sql::PasswordHasher::hash(&hasher, "correct horse 9")) },
            );
        assert_eq!(
            statement.await.expect("runs"),
            Some(ErrorCode::RateLimitExceeded)
        );

        drop(go_on);
        while let Some(done) = tasks.join_next().await {
            assert_eq!(done.expect("runs"), Ok(true));
        }
        assert_eq!(work.run(client(1), late(), || 7).await, Ok(7));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_address_that_tries_many_passwords_does_not_delay_others() {
        let work = PasswordWork::default();
        let (go_on, wait) = mpsc::channel::<()>();
        let wait = Arc::new(Mutex::new(wait));
        let mut tasks = tokio::task::JoinSet::new();
        let half = (PASSWORDS_AT_ONCE + PASSWORDS_WAITING_MAX) / 2;
        for _ in 0..half {
            let (work, wait) = (work.clone(), Arc::clone(&wait));
            let wait = move || wait.lock().recv().is_err();
            tasks.spawn(async move { work.run(client(1), late(), wait).await });
        }
        while work.places.taken() < half {
            tokio::task::yield_now().await;
        }
        let one_more = work.run(client(1), late(), || ()).await;
        assert_eq!(code(one_more), Some(ErrorCode::RateLimitExceeded));
        assert_eq!(work.run(client(2), late(), || 7).await, Ok(7));
        drop(go_on);
        while let Some(done) = tasks.join_next().await {
            assert_eq!(done.expect("runs"), Ok(true));
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_waiting_hash_fails_at_the_deadline() {
        let work = PasswordWork::default();
        let mut all = Vec::new();
        for number in 0..PASSWORDS_AT_ONCE {
            all.push(work.turns.turn(client(2 + number)).await);
        }
        let soon = Instant::now() + Duration::from_millis(10);
        let waited = work.run(client(1), soon, || ()).await;
        assert_eq!(code(waited), Some(ErrorCode::DeadlineExceeded));
        drop(all);
        let hasher = hasher(work);
        let hashed =
            tokio::spawn(async move { sql::PasswordHasher::hash(&hasher, "correct horse 9") });
        assert!(hashed.await.expect("runs").is_ok());
    }

    #[tokio::test]
    async fn a_wrong_proof_delays_only_the_next_one_of_its_address() {
        let work = PasswordWork::default();
        let wrong = work.prove(client(1), late(), || Err::<(), _>("wrong"));
        assert_eq!(wrong.await, Ok(Err("wrong")));
        let mut next = Box::pin(work.prove(client(1), late(), || Ok::<_, ()>(7)));
        assert!(futures::poll!(&mut next).is_pending());
        let other = work.prove(client(2), late(), || Ok::<_, ()>(8));
        assert_eq!(other.await, Ok(Ok(8)));
        assert_eq!(next.await, Ok(Ok(7)));
    }

    #[test]
    fn a_hash_matches_only_its_password() {
        let hash = hash("correct horse 9").expect("hashes");
        assert!(hash.starts_with("$argon2id$"));
        assert!(verify("correct horse 9", &hash));
        assert!(!verify("correct horse 8", &hash));
        let started = Instant::now();
        assert!(!verify("", ""));
        // Only hashing takes more than some microseconds.
        assert!(started.elapsed() > Duration::from_millis(1));
    }

    #[test]
    fn a_hash_is_verified_at_its_own_cost() {
        for (is_cheap, cost) in [(false, "$m=19456,t=2,p=1$"), (true, "$m=8,t=1,p=1$")] {
            let hash = hash_with("correct horse 9", is_cheap).expect("hashes");
            assert!(hash.contains(cost), "{hash}");
            assert!(verify("correct horse 9", &hash) && !verify("correct horse 8", &hash));
        }
    }

    #[test]
    fn a_short_password_is_refused() {
        let error = Hashes::checked("1234567", true).expect_err("refused");
        assert_eq!(error.code, ErrorCode::InvalidInput);
    }
}
