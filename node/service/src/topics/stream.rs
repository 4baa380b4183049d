//! Streams the messages of a partition in offset order, for as long as the client is connected. A
//! stream needs no group and reads the state of its node.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use raft::new_cluster::foundings;
use tokio::sync::watch;
use topics::fetch;
use types::ids::{LogIndex, Offset, PartitionId, TopicId};
use types::schema::Topic;
use types::{Error, ErrorCode, Result};
use utoipa::IntoParams;

use super::TopicService;
use super::event_id::{EventId, Resumption};
use super::read::ReadRequest;
use super::wire::Start;
use crate::capacity::share::{NoShare, Share};
use crate::limits::{STREAM_PAUSE_MS, STREAM_READ_MAX, STREAM_READ_MAX_BYTES};
use crate::requests::call::Call;
use crate::requests::handler::{CallContext, OpensStream};
use crate::requests::operation::{Access, Operation, Retry, Route, ServedBy};
use crate::state::consensus::stopping;

/// Streams messages, see [`StreamRequest`].
pub const STREAM: &Operation = &Operation {
    number: 30,
    name: "stream",
    summary: "Stream messages as server-sent events",
    routes: &[Route::get(api::paths::TOPIC_STREAM)
        .reads()
        .query::<StreamQuery>()],
    access: Access::Consumer,
    served_by: ServedBy::ThisNode,
    retry: Retry::IfNotApplied,
};

/// Query parameters of `…/stream`.
#[derive(Default, IntoParams)]
pub struct StreamQuery {
    /// Partition to stream. Default: 0.
    pub partition: Option<u32>,
    /// Start of the stream: an offset, `earliest` or `latest`. Default: `latest`.
    #[param(value_type = Option<String>)]
    pub from: Option<Start>,
}

/// A request for the messages of a partition. Its errors are FORBIDDEN, NOT_FOUND and
/// OFFSET_OUT_OF_RANGE, as for a read without a group, and RATE_LIMIT_EXCEEDED or OVERLOADED if too
/// many streams are open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamRequest {
    /// The topic's name: `namespace.name`.
    pub topic: String,
    /// The partition.
    pub partition: PartitionId,
    /// Start position.
    pub start: Start,
    /// The last event that the client received. If set, the stream starts after it.
    pub last_event: Option<EventId>,
}

impl OpensStream for StreamRequest {
    const OPERATION: &'static Operation = STREAM;
    type Service = TopicService;
    type Stream = MessageStream;

    fn topics(&self) -> Vec<&str> {
        vec![self.topic.as_str()]
    }

    async fn open(self, service: &TopicService, context: CallContext<'_>) -> Result<MessageStream> {
        service.open_stream(context.call.clone(), self).await
    }
}

/// An open stream. A node has a limited number of them.
pub struct MessageStream {
    service: TopicService,
    /// The call that opened the stream. Its caller's rights are checked again whenever there are
    /// new messages.
    call: Call,
    /// The first read. Later ones differ only in their start.
    first: ReadRequest,
    topic: TopicId,
    /// The topic's id in the ids of events.
    topic_in_ids: Option<TopicId>,
    /// The cluster in the ids of events.
    founding: Option<LogIndex>,
    next: Offset,
    opened_at: LogIndex,
    /// Messages that have been read and not returned yet.
    ready: VecDeque<(u64, String)>,
    /// Changes of the topic.
    changes: watch::Receiver<LogIndex>,
    _place: Share<String>,
}

impl TopicService {
    async fn open_stream(&self, call: Call, request: StreamRequest) -> Result<MessageStream> {
        let place = self.stream_place(&call)?;
        if call.min_index > 0 {
            self.consensus
                .view_at(call.min_index, call.deadline.at())
                .await?;
        }
        let mut first = ReadRequest {
            topic: request.topic,
            partition: request.partition,
            start: request.start,
            limit: STREAM_READ_MAX,
            max_bytes: STREAM_READ_MAX_BYTES,
            wait_until: Instant::now(),
            local: call.consistency == api::headers::Consistency::Local,
        };
        let foundings = foundings(&*self.consensus.local_view().state);
        let foundings = self.consensus.stored(foundings)?;
        let (reading, topic_in_ids) = loop {
            let topic = self.topic(&first.topic, call.deadline.at()).await?;
            let in_ids = self.topic_in_ids(&topic)?;
            if let Some(last) = request.last_event {
                let resumption = last.next(in_ids, &foundings);
                first.start = self.start_of(resumption, topic.id, first.partition)?;
            }
            let reading = self.read(&first, &call).await?;
            // If the ids differ, the topic was dropped and created again in between.
            if reading.topic.id == topic.id {
                break (reading, in_ids);
            }
        };
        Ok(MessageStream {
            service: self.clone(),
            first,
            topic: reading.topic.id,
            topic_in_ids,
            founding: foundings.last().copied(),
            next: reading.next_offset,
            opened_at: reading.view.index,
            ready: self.render_each(&reading)?.into(),
            call,
            changes: self.consensus.topic_watch(reading.topic.id, None),
            _place: place,
        })
    }

    /// Returns the position at which a stream resumes.
    fn start_of(&self, at: Resumption, topic: TopicId, partition: PartitionId) -> Result<Start> {
        Ok(match at {
            Resumption::Earliest => Start::Earliest,
            Resumption::At(offset) => Start::Offset(offset),
            Resumption::Inherited { offset, until } => {
                let view = self.consensus.local_view();
                let first_new = fetch::offset_after(&*view.state, topic, partition, |message| {
                    message.version.index < until
                });
                Start::Offset(offset.min(self.consensus.stored(first_new)?))
            }
        })
    }

    /// Takes a place for an open stream of the caller.
    pub(super) fn stream_place(&self, call: &Call) -> Result<Share<String>> {
        let user = call.caller()?.user.clone();
        self.streams.take(user.into()).map_err(|none| match none {
            NoShare::AllTaken => Error::new(
                ErrorCode::Overloaded,
                "this node has too many open streams; try again later",
            ),
            NoShare::HasMany(own) => Error::new(
                ErrorCode::RateLimitExceeded,
                format!("the user already has {own} open streams on this node; close some of them"),
            ),
        })
    }

    /// Returns the topic's id if an earlier topic of the same name was dropped.
    fn topic_in_ids(&self, topic: &Topic) -> Result<Option<TopicId>> {
        let view = self.consensus.local_view();
        let name = topic.qualified_name();
        let dropped = self
            .consensus
            .stored(self.catalog.dropped_topic(&*view.state, &name))?;
        Ok(dropped
            .filter(|dropped| *dropped < topic.id)
            .map(|_| topic.id))
    }
}

impl MessageStream {
    /// Returns the id of a message's event. A client can resume the stream with it.
    fn event_id(&self, offset: u64) -> String {
        let id = EventId {
            partition: self.first.partition,
            offset,
            topic: self.topic_in_ids,
            founding: self.founding,
        };
        id.to_string()
    }

    /// Returns the log index of the first read.
    pub fn opened_at(&self) -> LogIndex {
        self.opened_at
    }

    /// Waits for the next message, and returns the id of its event and its JSON.
    ///
    /// # Errors
    /// NOT_FOUND if the topic was dropped, OFFSET_OUT_OF_RANGE
    /// if retention deleted the next message, FORBIDDEN or TOKEN_EXPIRED if the user has lost
    /// access, and CLUSTER_UNAVAILABLE if this node receives no more messages.
    pub async fn next(&mut self) -> Result<(String, String)> {
        loop {
            if let Some((offset, json)) = self.ready.pop_front() {
                self.service.metrics.delivered(1);
                return Ok((self.event_id(offset), json));
            }
            self.changes.borrow_and_update();
            let has_more = self.read()?;
            if has_more {
                tokio::task::yield_now().await;
            } else if self.ready.is_empty() {
                let user = &self.call.caller()?.user;
                tokio::select! {
                    biased;
                    changed = self.changes.changed() => changed.map_err(|_| stopping())?,
                    error = self.service.accounts.until_locked_out(user) => return Err(error),
                    error = self.service.readiness.left_behind(), if !self.first.local => {
                        return Err(error);
                    }
                }
                tokio::time::sleep(Duration::from_millis(STREAM_PAUSE_MS)).await;
            }
        }
    }

    /// Reads the next messages. Returns true if the partition has more.
    fn read(&mut self) -> Result<bool> {
        let (service, first) = (&self.service, &self.first);
        let view = service.consensus.local_view();
        let topic = service.topic_by_id(&view, self.topic, &first.topic)?;
        let tail = fetch::tail(&*view.state, topic.id, first.partition);
        let tail = service.consensus.stored(tail)?;
        fetch::check_start(tail, self.next)?;
        if self.next == tail.next {
            return Ok(false);
        }
        let visible = service
            .accounts
            .visible(&view, self.call.caller()?, &topic)??;
        let reading = service.take(first, &visible, topic, self.next, tail, view)?;
        self.ready.extend(service.render_each(&reading)?);
        self.next = reading.next_offset;
        Ok(reading.has_more)
    }
}
