//! Delivers messages and manages consumer groups.
//!
//! A consume without a group reads this node's state. With a group, the leader grants messages to
//! the waiting consumers (`claim.rs`), and the node that the client is connected to reads them
//! (`consume.rs`). Messages that do not reach their client are released (`release.rs`,
//! `abandoned.rs`). Acks, nacks and lease extensions are proposed at the leader (`acks.rs`). The
//! leader also removes old messages and unused groups (`retention.rs`, `idle_groups.rs`), ends
//! expired leases (`tending.rs`), and records the lease time in the log while there are leases
//! (`lease_time.rs`). It calls the URL of a group whose messages nobody asks for (`wake_ups/`).

mod abandoned;
mod acks;
mod arrivals;
mod claim;
mod consume;
mod event_id;
mod grants;
#[cfg(test)]
mod history_tests;
mod idle_groups;
mod lease_time;
mod next;
mod query;
mod queues;
mod read;
mod release;
mod render;
mod retention;
mod stream;
mod tending;
mod waiting;
mod wake_ups;
mod wire;

use std::sync::Arc;
use std::time::{Duration, Instant};

use sql::Catalog;
use storage::Read;
use topics::render::{Definitions, Renderer};
use types::ids::TopicId;
use types::limits::NAME_MAX_BYTES;
use types::schema::Topic;
use types::{Error, ErrorCode, Result};

use self::abandoned::{Inherited, RecentClaims};
use self::queues::GroupQueues;
use self::wake_ups::WokenGroups;
use crate::auth::access::Accounts;
use crate::capacity::share::Shares;
use crate::cluster::readiness::Readiness;
use crate::limits::{CONSUME_MAX_BYTES, STREAMS_OPEN_MAX};
use crate::requests::call::Call;
use crate::requests::counters::Metrics;
use crate::state::consensus::{Consensus, View};

pub use self::acks::{Ack, AckAndClaim, Extend, Nack};
pub use self::arrivals::{Arrivals, ArrivalsRequest};
pub use self::claim::Claim;
pub use self::consume::{Consume, LatestOffsets, lease_ms};
pub use self::grants::Claimed;
pub use self::next::next_claim;
pub use self::query::stream_query;
pub use self::read::ReadRequest;
pub use self::release::{Held, LeaseReturn, Release, still_held};
pub use self::render::dead_letter;
pub use self::stream::{MessageStream, STREAM, StreamRequest};
pub use self::wake_ups::{WakeRequest, WakeSender};
pub use self::wire::{ClaimRequest, GrantWire, ReleaseRequest, Start};
#[cfg(test)]
pub(crate) use self::{claim::claim_envelope, retention::first_cut};

/// Serves the operations under `/v1/api/topics`. Clones are cheap.
#[derive(Clone)]
pub struct TopicService {
    consensus: Consensus,
    accounts: Accounts,
    catalog: Catalog,
    readiness: Readiness,
    queues: GroupQueues,
    claims: RecentClaims,
    inherited: Inherited,
    wake_ups: WokenGroups,
    /// The definitions of the tables whose rows are in messages.
    definitions: Arc<Definitions>,
    /// Open streams, by user.
    streams: Shares<String>,
    long_poll_max: Duration,
    metrics: Arc<Metrics>,
}

impl TopicService {
    /// Creates a service that reads topics from `catalog`. `long_poll_max` limits how long a
    /// consume waits.
    pub fn new(
        consensus: Consensus,
        accounts: Accounts,
        catalog: Catalog,
        readiness: Readiness,
        long_poll_max: Duration,
        metrics: Arc<Metrics>,
    ) -> TopicService {
        let roles = accounts.roles();
        TopicService {
            consensus,
            accounts,
            catalog,
            readiness,
            queues: GroupQueues::default(),
            claims: RecentClaims::new(&roles),
            inherited: Inherited::default(),
            wake_ups: WokenGroups::default(),
            definitions: Arc::default(),
            streams: Shares::of_users(STREAMS_OPEN_MAX, &roles),
            long_poll_max,
            metrics,
        }
    }

    /// Returns a renderer for the messages in `view`.
    pub fn renderer<'a>(&'a self, view: &'a View) -> Renderer<'a> {
        Renderer::new(&*view.state, &self.definitions)
    }

    /// Returns the topic. If this node does not know it, looks at a linearizable snapshot before
    /// returning NOT_FOUND.
    async fn topic(&self, name: &str, deadline: Instant) -> Result<Arc<Topic>> {
        if let Some(topic) = self.find(&*self.consensus.local_view().state, name)? {
            return Ok(topic);
        }
        let view = self.consensus.linearizable_view(deadline).await?;
        self.find(&*view.state, name)?.ok_or_else(|| no_topic(name))
    }

    /// Returns FORBIDDEN if the caller may not consume from the topic with this name.
    async fn check_consumer(&self, call: &Call, topic: &str) -> Result<()> {
        let caller = call.caller()?;
        let account = self
            .accounts
            .consumer(caller, Some(topic), false, call.deadline.at());
        account.await.map(|_| ())
    }

    fn find(&self, state: &dyn Read, name: &str) -> Result<Option<Arc<Topic>>> {
        let found = self
            .consensus
            .stored(self.catalog.topic_qualified(state, name))?;
        Ok(found.map(|topic| topic.record))
    }

    /// Returns the topic in this snapshot, or NOT_FOUND.
    fn topic_in(&self, view: &View, name: &str) -> Result<Arc<Topic>> {
        self.find(&*view.state, name)?.ok_or_else(|| no_topic(name))
    }

    /// Returns the topic with this id, which is never reused. `name` is for the error.
    fn topic_by_id(&self, view: &View, id: TopicId, name: &str) -> Result<Arc<Topic>> {
        let found = self
            .consensus
            .stored(self.catalog.topic_by_id(&*view.state, id))?;
        found
            .map(|topic| topic.record)
            .ok_or_else(|| no_topic(name))
    }
}

fn no_topic(name: &str) -> Error {
    Error::new(
        ErrorCode::NotFound,
        format!("topic {name:?} does not exist"),
    )
}

/// Returns NOT_FOUND if the topic has no such partition.
fn check_partition(topic: &Topic, partition: u32) -> Result<()> {
    if partition < topic.partitions {
        return Ok(());
    }
    let (name, count) = (topic.qualified_name(), topic.partitions);
    Err(Error::new(
        ErrorCode::NotFound,
        format!(
            "topic {name} has partitions 0 to {}, not {partition}",
            count - 1
        ),
    ))
}

/// Returns INVALID_INPUT if a name is empty or too long.
fn check_name(what: &str, name: &str) -> Result<()> {
    if (1..=NAME_MAX_BYTES).contains(&name.len()) {
        return Ok(());
    }
    Err(bad_input(format!(
        "{what} must have 1 to {NAME_MAX_BYTES} bytes"
    )))
}

/// Returns the limit for the stored size of the messages in a response.
fn max_bytes(given: Option<u64>) -> usize {
    let given = given.and_then(|bytes| usize::try_from(bytes).ok());
    given.unwrap_or(usize::MAX).min(CONSUME_MAX_BYTES)
}

fn bad_input(message: impl Into<String>) -> Error {
    Error::new(ErrorCode::InvalidInput, message)
}
