//! Tells when a topic has new messages, without returning them. PostgreSQL clients need this for
//! LISTEN, and read the messages with other statements.

use std::time::{Duration, Instant};

use tokio::sync::watch;
use topics::fetch;
use types::Result;
use types::ids::{LogIndex, TopicId};
use types::limits::DEADLINE_DEFAULT_MS;

use super::TopicService;
use super::stream::STREAM;
use crate::capacity::share::Share;
use crate::limits::ARRIVALS_PAUSE_MS;
use crate::requests::call::Call;
use crate::requests::handler::{CallContext, OpensStream};
use crate::requests::operation::Operation;
use crate::state::consensus::stopping;

/// Waits for the messages of a topic. It counts toward the limits on open streams.
pub struct Arrivals {
    service: TopicService,
    /// The call that began to wait. Its caller's rights are checked again whenever there are new
    /// messages.
    call: Call,
    /// The topic's name, for errors.
    name: String,
    topic: TopicId,
    /// Number of messages that had ever been appended to the topic when [`Arrivals::next`] last
    /// returned.
    seen: u64,
    /// Changes of the topic.
    changes: watch::Receiver<LogIndex>,
    _place: Share<String>,
}

/// A request to watch a topic. Its errors are those of a [`super::StreamRequest`].
pub struct ArrivalsRequest {
    /// The topic's name: `namespace.name`.
    pub topic: String,
}

impl OpensStream for ArrivalsRequest {
    const OPERATION: &'static Operation = STREAM;
    type Service = TopicService;
    type Stream = Arrivals;

    fn topics(&self) -> Vec<&str> {
        vec![self.topic.as_str()]
    }

    async fn open(self, service: &TopicService, context: CallContext<'_>) -> Result<Arrivals> {
        service.arrivals(context.call.clone(), &self.topic).await
    }
}

impl TopicService {
    async fn arrivals(&self, call: Call, name: &str) -> Result<Arrivals> {
        let place = self.stream_place(&call)?;
        if call.min_index > 0 {
            self.consensus
                .view_at(call.min_index, call.deadline.at())
                .await?;
        }
        let topic = self.topic(name, call.deadline.at()).await?;
        let mut arrivals = Arrivals {
            service: self.clone(),
            call,
            name: topic.qualified_name(),
            topic: topic.id,
            seen: 0,
            changes: self.consensus.topic_watch(topic.id, None),
            _place: place,
        };
        arrivals.seen = arrivals.count()?;
        Ok(arrivals)
    }
}

impl Arrivals {
    /// Waits for messages that were appended to the topic since this function last returned.
    /// Returns NOT_FOUND if the topic was dropped, and FORBIDDEN or TOKEN_EXPIRED if the user
    /// has lost access.
    pub async fn next(&mut self) -> Result<()> {
        loop {
            self.changes.borrow_and_update();
            let count = self.count()?;
            if count > self.seen {
                self.seen = count;
                // The deadline of the first call has passed, so set a new one.
                let timeout = Duration::from_millis(DEADLINE_DEFAULT_MS);
                self.call.deadline = (Instant::now() + timeout).into();
                self.service.check_consumer(&self.call, &self.name).await?;
                return Ok(());
            }
            self.changes.changed().await.map_err(|_| stopping())?;
            tokio::time::sleep(Duration::from_millis(ARRIVALS_PAUSE_MS)).await;
        }
    }

    /// Returns the number of messages that were ever appended to the topic.
    fn count(&self) -> Result<u64> {
        let service = &self.service;
        let view = service.consensus.local_view();
        let topic = service.topic_by_id(&view, self.topic, &self.name)?;
        let mut count = 0;
        for partition in 0..topic.partitions {
            let tail = fetch::tail(&*view.state, self.topic, partition);
            count += service.consensus.stored(tail)?.next;
        }
        Ok(count)
    }
}
