//! Streams the messages of a partition in offset order, for as long as the client is connected. A
//! stream needs no group and reads the state of its node.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use api::topics::Message;
use tokio::sync::watch;
use topics::fetch;
use types::ids::{LogIndex, Offset, PartitionId, TopicId};
use types::limits::{DEADLINE_DEFAULT_MS, STREAM_PAUSE_MS, STREAM_READ_MAX, STREAM_READ_MAX_BYTES};
use types::schema::Topic;
use types::{Error, ErrorCode, Result};
use utoipa::IntoParams;

use super::TopicService;
use super::event_id::EventId;
use super::read::ReadRequest;
use super::wire::Start;
use crate::call::Call;
use crate::consensus::stopping;
use crate::handler::{CallContext, OpensStream};
use crate::operation::{Access, Operation, Retry, Route, ServedBy};
use crate::share::{NoShare, Share};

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
    /// The topic's name, for messages and errors.
    name: String,
    topic: TopicId,
    /// The topic's id in the ids of events.
    topic_in_ids: Option<TopicId>,
    partition: PartitionId,
    next: Offset,
    opened_at: LogIndex,
    /// Messages that have been read and not returned yet.
    ready: VecDeque<Message>,
    /// Changes of the topic.
    changes: watch::Receiver<LogIndex>,
    _place: Share<String>,
}

impl TopicService {
    async fn open_stream(&self, call: Call, request: StreamRequest) -> Result<MessageStream> {
        let place = self.stream_place(&call)?;
        if call.min_index > 0 {
            self.consensus
                .view_at(call.min_index, call.deadline)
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
        let (reading, topic_in_ids) = loop {
            let topic = self.topic(&first.topic, call.deadline).await?;
            let in_ids = self.topic_in_ids(&topic)?;
            if let Some(last) = request.last_event {
                first.start = last.next(in_ids);
            }
            let reading = self.read(&first, call.deadline).await?;
            // If the ids differ, the topic was dropped and created again in between.
            if reading.topic.id == topic.id {
                break (reading, in_ids);
            }
        };
        Ok(MessageStream {
            service: self.clone(),
            name: reading.topic.qualified_name(),
            topic: reading.topic.id,
            topic_in_ids,
            partition: request.partition,
            next: reading.next_offset,
            opened_at: reading.view.index,
            ready: self.render(&reading)?.into(),
            call,
            changes: self.consensus.topic_watch(reading.topic.id, None),
            _place: place,
        })
    }

    /// Takes a place for an open stream of the caller.
    pub(super) fn stream_place(&self, call: &Call) -> Result<Share<String>> {
        let user = call.caller()?.user.clone();
        self.streams.take(user).map_err(|none| match none {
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
    pub fn event_id(&self, message: &Message) -> String {
        let id = EventId {
            partition: message.partition_id,
            offset: message.offset,
            topic: self.topic_in_ids,
        };
        id.to_string()
    }

    /// Returns the log index of the first read.
    pub fn opened_at(&self) -> LogIndex {
        self.opened_at
    }

    /// Waits for the next message. Returns NOT_FOUND if the topic was dropped, OFFSET_OUT_OF_RANGE
    /// if retention deleted the next message, and FORBIDDEN or TOKEN_EXPIRED if the user has
    /// lost access.
    pub async fn next(&mut self) -> Result<Message> {
        loop {
            if let Some(message) = self.ready.pop_front() {
                self.service.metrics.delivered(1);
                return Ok(message);
            }
            self.changes.borrow_and_update();
            self.read()?;
            if self.ready.is_empty() {
                self.changes.changed().await.map_err(|_| stopping())?;
                tokio::time::sleep(Duration::from_millis(STREAM_PAUSE_MS)).await;
            } else {
                // The deadline of the request that opened the stream has passed, so set a new one.
                let timeout = Duration::from_millis(DEADLINE_DEFAULT_MS);
                self.call.deadline = Instant::now() + timeout;
                self.service.check_consumer(&self.call, &self.name).await?;
            }
        }
    }

    fn read(&mut self) -> Result<()> {
        let (service, topic, partition) = (&self.service, self.topic, self.partition);
        let view = service.consensus.local_view();
        service.topic_by_id(&view, topic, &self.name)?;
        let stored = |result| service.consensus.stored(result);
        let tail = stored(fetch::tail(&*view.state, topic, partition))?;
        fetch::check_start(tail, self.next)?;
        if self.next == tail.next {
            return Ok(());
        }
        let messages = service.consensus.stored(fetch::fetch(
            &*view.state,
            topic,
            partition,
            self.next,
            STREAM_READ_MAX,
            STREAM_READ_MAX_BYTES,
        ))?;
        let mut renderer = service.renderer(&view);
        for fetched in &messages {
            let message = service.rendered(&mut renderer, &self.name, partition, fetched)?;
            self.ready.push_back(message);
            self.next = fetched.offset + 1;
        }
        Ok(())
    }
}
