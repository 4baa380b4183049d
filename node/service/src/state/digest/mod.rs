//! Hash chains and hashes over this node's own state, for comparing nodes.

mod watched;

use std::sync::Arc;

use api::cluster::{DigestQuery, DigestResponse};
use api::paths;
use sql::{Catalog, Planner};
use storage::keys::Kind;
use storage::{Direction, KeyRange, Read, Snapshot, chain};
use tokio::sync::Semaphore;
use types::ids::{LogIndex, NodeId};
use types::limits::DIGEST_MARK_ENTRIES;
use types::schema::Role;
use types::{Error, ErrorCode, Result};

use self::watched::Watched;
use crate::requests::call::{Call, Reply};
use crate::requests::handler::{CallContext, Handler, HandlerResult, Json};
use crate::requests::operation::{Access, BodyFrom, Operation, QueryBody, Retry, Route, ServedBy};
use crate::state::consensus::{Consensus, View, too_late};

/// Returns a hash chain over the entries that this node has applied, or a hash of its state.
pub struct Digest;

impl Handler for Digest {
    const OPERATION: &'static Operation = &Operation {
        number: 31,
        name: "digest",
        summary: "Get a digest of what this node has applied",
        routes: &[Route::get(paths::CLUSTER_DIGEST)
            .query::<DigestQuery>()
            .body_from(BodyFrom::Query(query))],
        access: Access::Role(Role::Dba, "see digests"),
        served_by: ServedBy::ThisNode,
        retry: Retry::IfNotApplied,
    };
    type Service = DigestService;
    type Request = Json<DigestQuery>;
    type Reply = DigestResponse;

    async fn run(
        service: &DigestService,
        Json(query): Json<DigestQuery>,
        context: CallContext<'_>,
    ) -> HandlerResult<DigestResponse> {
        Ok(service.digest(&query, context.call).await?)
    }
}

/// Computes digests of this node's state, and reads it for [`crate::state::check`].
pub struct DigestService {
    consensus: Consensus,
    catalog: Catalog,
    pub(crate) planner: Arc<Planner>,
    /// Allows one scan of the whole state at a time.
    scanning: Arc<Semaphore>,
}

/// A digest, the offset it covers, and the log index at which it was read.
struct Value {
    index: LogIndex,
    offset: Option<u64>,
    digest: u64,
}

impl DigestService {
    /// Creates a service that reads this node's state.
    pub fn new(consensus: Consensus, catalog: Catalog, planner: Arc<Planner>) -> DigestService {
        DigestService {
            consensus,
            catalog,
            planner,
            scanning: Arc::new(Semaphore::new(1)),
        }
    }

    /// Returns the digest that the query selects.
    async fn digest(&self, query: &DigestQuery, call: &Call) -> Result<Reply<DigestResponse>> {
        let wanted = call.min_index.max(query.index.unwrap_or(0));
        let view = self.consensus.view_at(wanted, call.deadline.at()).await?;
        let value = match (&query.topic, query.index) {
            (Some(topic), None) if !query.scan => {
                match self.of_partition(&view, topic, query) {
                    Ok(value) => value,
                    // This node may lag behind, so look at a linearizable snapshot before reporting
                    // an error.
                    Err(_) => {
                        let view = self.consensus.linearizable_view(call.deadline.at()).await?;
                        self.of_partition(&view, topic, query)?
                    }
                }
            }
            (None, _) if query.partition.is_some() || query.offset.is_some() => {
                return Err(bad_input("partition and offset require a topic"));
            }
            (None, None) if query.scan => {
                let (index, digest) = self.scan(call, |state| hash_of(&*state)).await?;
                Value {
                    index,
                    offset: None,
                    digest,
                }
            }
            (None, Some(index)) if !query.scan => self.at(index)?,
            (None, None) => {
                let (index, digest) = self.consensus.raft().digest();
                Value {
                    index,
                    offset: None,
                    digest,
                }
            }
            _ => return Err(bad_input("topic, index and scan cannot be combined")),
        };
        let body = DigestResponse {
            node_id: self.node_id(),
            index: value.index,
            offset: value.offset,
            digest: format!("{:016x}", value.digest),
        };
        Reply::json(&body, value.index)
    }

    fn at(&self, index: LogIndex) -> Result<Value> {
        match self.consensus.raft().digest_at(index) {
            Some(digest) => Ok(Value {
                index,
                offset: None,
                digest,
            }),
            None => Err(Error::new(
                ErrorCode::NotFound,
                format!(
                    "this node has no digest for log index {index}: it keeps those of the last \
                     applied entry and of recent multiples of {DIGEST_MARK_ENTRIES}"
                ),
            )),
        }
    }

    fn of_partition(&self, view: &View, topic: &str, query: &DigestQuery) -> Result<Value> {
        let state = &*view.state;
        let found = self
            .consensus
            .stored(self.catalog.topic_qualified(state, topic))?;
        let not_found = |message| Error::new(ErrorCode::NotFound, message);
        let found = found.ok_or_else(|| not_found(format!("topic {topic:?} does not exist")))?;
        let partition = query.partition.unwrap_or(0);
        if partition >= found.record.partitions {
            let message = format!("topic {topic} has no partition {partition}");
            return Err(not_found(message));
        }
        let asked = topics::chain::value_at(state, found.record.id, partition, query.offset);
        let link = self.consensus.stored(asked)??;
        Ok(Value {
            index: view.index,
            offset: link.offset,
            digest: link.value,
        })
    }

    /// Returns the id of this node.
    pub(crate) fn node_id(&self) -> NodeId {
        self.consensus.raft().node_id()
    }

    /// Calls a function that reads the whole state, on a thread that may block. Returns the log
    /// index of the state, and the result. Each record counts as progress, and the scan stops when
    /// the call ends.
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        call: &Call,
        read: impl FnOnce(Arc<dyn Snapshot>) -> storage::Result<T> + Send + 'static,
    ) -> Result<(LogIndex, T)> {
        let view = self
            .consensus
            .view_at(call.min_index, call.deadline.at())
            .await?;
        let permit = Arc::clone(&self.scanning).try_acquire_owned();
        let permit = permit.map_err(|_| {
            let message = "another scan of this node's state is running; try again later";
            Error::new(ErrorCode::Overloaded, message)
        })?;
        let index = view.index;
        let deadline = Arc::new(call.deadline.clone());
        let state = Watched {
            state: view.state,
            deadline: Arc::downgrade(&deadline),
        };
        let scanning = tokio::task::spawn_blocking(move || {
            // Keep the permit until the scan ends, even if the caller leaves.
            let _permit = permit;
            read(Arc::new(state))
        });
        match deadline.wait_for(scanning).await {
            Some(Ok(result)) => Ok((index, self.consensus.stored(result)?)),
            Some(Err(error)) => Err(Error::new(
                ErrorCode::InternalError,
                format!("the scan failed: {error}"),
            )),
            None => Err(too_late("the scan timed out")),
        }
    }
}

/// Hashes the whole state in the order of its keys. This covers the content of the state, while a
/// hash chain covers its history.
fn hash_of(state: &dyn Read) -> storage::Result<u64> {
    let mut hash = 0;
    for kind in Kind::ALL {
        for pair in state.scan(&KeyRange::prefix(&kind.prefix()), Direction::Forward) {
            let (key, value) = pair?;
            let key_len = (key.len() as u64).to_be_bytes();
            hash = chain::link(hash, &[&key_len, &key, &value]);
        }
    }
    Ok(hash)
}

/// Converts the query parameters to the body of a call. Returns INVALID_INPUT for an unknown
/// parameter or a malformed value.
fn query(_: String, pairs: &[(String, String)]) -> Result<QueryBody> {
    let mut query = DigestQuery::default();
    for (name, value) in pairs {
        match name.as_str() {
            "topic" => query.topic = Some(value.clone()),
            "partition" => query.partition = Some(parsed(name, value)?),
            "offset" => query.offset = Some(parsed(name, value)?),
            "index" => query.index = Some(parsed(name, value)?),
            "scan" => query.scan = parsed(name, value)?,
            _ => return Err(bad_input(&format!("unknown query parameter {name:?}"))),
        }
    }
    let body = serde_json::to_vec(&query).map_err(|e| {
        Error::new(
            ErrorCode::InternalError,
            format!("cannot convert the query: {e}"),
        )
    })?;
    Ok(QueryBody { body, wait_ms: 0 })
}

fn parsed<T: std::str::FromStr>(name: &str, value: &str) -> Result<T> {
    let wrong = |_| bad_input(&format!("invalid value {value:?} for {name}"));
    value.parse().map_err(wrong)
}

fn bad_input(message: &str) -> Error {
    Error::new(ErrorCode::InvalidInput, message)
}

#[cfg(test)]
mod tests {
    use storage::memory::MemoryEngine;
    use storage::{Durability, Engine, Op, keys};

    use super::*;

    #[test]
    fn unknown_or_malformed_parameters_are_refused() {
        let read = |pairs: &[(&str, &str)]| {
            let pairs: Vec<_> = pairs
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect();
            query(String::new(), &pairs)
                .map(|query| serde_json::from_slice::<DigestQuery>(&query.body).expect("JSON"))
        };
        let asked = read(&[("topic", "a.b"), ("partition", "1"), ("offset", "7")]);
        let expected = DigestQuery {
            topic: Some("a.b".into()),
            partition: Some(1),
            offset: Some(7),
            ..DigestQuery::default()
        };
        assert_eq!(asked, Ok(expected));
        assert!(read(&[("scan", "true")]).is_ok_and(|query| query.scan));
        for wrong in [("scan", "yes"), ("offset", "-1"), ("topics", "a")] {
            let refused = read(&[wrong]).map_err(|error| error.code);
            assert_eq!(refused, Err(ErrorCode::InvalidInput), "{wrong:?}");
        }
    }

    #[test]
    fn the_hash_of_a_state_covers_every_key_and_value() {
        let hash = |pairs: &[(Vec<u8>, &[u8])]| {
            let engine = MemoryEngine::new();
            let ops: Vec<_> = pairs
                .iter()
                .map(|(key, value)| Op::put(key.clone(), value.to_vec()))
                .collect();
            engine.write(&ops, Durability::Flushed).expect("in memory");
            hash_of(&*engine.snapshot()).expect("in memory")
        };
        let (row, message) = (keys::rows::table_prefix(1), keys::topics::message(1, 0, 0));
        let whole = hash(&[(row.to_vec(), b"r"), (message.to_vec(), b"m")]);
        assert_eq!(
            whole,
            hash(&[(message.to_vec(), b"m"), (row.to_vec(), b"r")])
        );
        let others = [
            hash(&[(row.to_vec(), b"r")]),
            hash(&[(row.to_vec(), b"m"), (message.to_vec(), b"m")]),
            hash(&[
                (row.into(), b"r"),
                (keys::topics::message(1, 0, 1).into(), b"m"),
            ]),
            hash(&[]),
        ];
        assert!(!others.contains(&whole));
    }
}
