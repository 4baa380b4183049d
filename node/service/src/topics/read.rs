//! Reads messages without a group from this node's state, and waits for new ones.

use std::sync::Arc;
use std::time::Instant;

use topics::fetch::{self, Fetched, Tail};
use types::Result;
use types::ids::TopicId;
use types::schema::Topic;

use super::waiting::wait_for_change;
use super::wire::Start;
use super::{TopicService, check_partition, no_topic};
use crate::auth::access::Visible;
use crate::requests::call::{Call, Caller};
use crate::state::consensus::View;

/// Smallest number of messages that are searched at once for those of one user.
const SEARCHED_MIN: u32 = 1_000;

/// A validated read without a group, with all defaults filled in.
pub struct ReadRequest {
    /// The topic's name: `namespace.name`.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// Start position.
    pub start: Start,
    /// Maximum number of messages.
    pub limit: u32,
    /// Size after which no more messages are added, in bytes.
    pub max_bytes: usize,
    /// Time at which the read stops waiting for the first message.
    pub wait_until: Instant,
    /// True if the read accepts this node's state, however old it is.
    pub local: bool,
}

/// The result of a read.
pub struct Reading {
    /// The group that has leased the messages, if any.
    pub group: Option<String>,
    /// The topic.
    pub topic: Arc<Topic>,
    /// The partition.
    pub partition: u32,
    /// The messages, in offset order.
    pub messages: Vec<Fetched>,
    /// Offset at which the next read continues.
    pub next_offset: u64,
    /// True if more messages are available.
    pub has_more: bool,
    /// The snapshot that the messages were read from. Rendering needs it.
    pub view: View,
}

/// The result of looking for messages in one snapshot.
enum ReadAttempt {
    Found(Reading),
    /// There are no messages yet, or all that were searched were erased or belong to other users.
    Empty(Reading),
    /// An error. It is certain only if the snapshot is as fresh as the request requires.
    Refused(types::Error),
}

/// The topic and the start offset that a waiting read has found in its last snapshot.
#[derive(Default)]
struct Place {
    topic: Option<TopicId>,
    from: Option<u64>,
    /// The messages before this offset belong to other users.
    searched: u64,
}

impl TopicService {
    /// Waits for messages and returns them. An empty result, an offset out of range or a missing
    /// topic is reported only from a snapshot that is as fresh as the request requires.
    pub async fn read(&self, request: &ReadRequest, call: &Call) -> Result<Reading> {
        let (caller, deadline) = (call.caller()?, call.deadline.at());
        let search_until = deadline - deadline.saturating_duration_since(Instant::now()) / 2;
        let wait_until = deadline.min(request.wait_until);
        let mut changes = None;
        let by_time = matches!(request.start, Start::Latest | Start::Timestamp(_));
        let mut fresh = request.local || by_time;
        let mut view = match by_time && !request.local {
            true => self.consensus.linearizable_view(deadline).await?,
            false => self.consensus.local_view(),
        };
        let mut place = Place::default();
        loop {
            match self.look_at(request, caller, &mut place, view)? {
                ReadAttempt::Found(reading) => return Ok(reading),
                ReadAttempt::Refused(error) if fresh => return Err(error),
                ReadAttempt::Empty(reading) if reading.has_more => {
                    if Instant::now() >= search_until.max(wait_until) {
                        return Ok(reading);
                    }
                    (place.searched, view) = (reading.next_offset, reading.view);
                    tokio::task::yield_now().await;
                    continue;
                }
                ReadAttempt::Empty(reading) if Instant::now() < wait_until => {
                    place.searched = reading.next_offset;
                    let topic = reading.topic.id;
                    // Also drop the snapshot, which would keep deleted data on disk during the
                    // wait.
                    drop(reading);
                    match &mut changes {
                        Some((watched, changes)) if *watched == topic => tokio::select! {
                            biased;
                            changed = wait_for_change(changes, wait_until) => changed?,
                            error = self.accounts.until_locked_out(&caller.user) => {
                                return Err(error);
                            }
                        },
                        // Look once more, because changes are watched only from here on.
                        _ => changes = Some((topic, self.consensus.topic_watch(topic, None))),
                    }
                    (view, fresh) = (self.consensus.local_view(), request.local);
                    continue;
                }
                ReadAttempt::Empty(reading) if fresh => return Ok(reading),
                ReadAttempt::Empty(_) | ReadAttempt::Refused(_) => {}
            }
            view = self.consensus.linearizable_view(deadline).await?;
            fresh = true;
        }
    }

    /// Looks for messages in a snapshot. Looks the topic up in each snapshot, because it may be
    /// dropped and created again during the wait.
    fn look_at(
        &self,
        request: &ReadRequest,
        caller: &Caller,
        place: &mut Place,
        view: View,
    ) -> Result<ReadAttempt> {
        let partition = request.partition;
        let Some(topic) = self.find(&*view.state, &request.topic)? else {
            return Ok(ReadAttempt::Refused(no_topic(&request.topic)));
        };
        let visible = match self.accounts.visible(&view, caller, &topic)? {
            Ok(visible) => visible,
            Err(error) => return Ok(ReadAttempt::Refused(error)),
        };
        if let Err(error) = check_partition(&topic, partition) {
            return Ok(ReadAttempt::Refused(error));
        }
        if place.topic.is_some_and(|known| known != topic.id) {
            // The topic was created during the wait, so all of its messages are new.
            place.from = (request.start == Start::Latest).then_some(0);
            place.searched = 0;
        }
        place.topic = Some(topic.id);
        let tail = self
            .consensus
            .stored(fetch::tail(&*view.state, topic.id, partition))?;
        let from = match place.from {
            Some(from) => from,
            None => self.resolve(request, &topic, &view, tail)?,
        };
        // The earliest offset can change during the wait. Other start positions cannot.
        place.from = (request.start != Start::Earliest).then_some(from);
        let from = from.max(place.searched);
        if let Err(error) = fetch::check_start(tail, from) {
            return Ok(ReadAttempt::Refused(error));
        }
        let reading = self.take(request, &visible, topic, from, tail, view)?;
        Ok(match reading.messages.is_empty() {
            true => ReadAttempt::Empty(reading),
            false => ReadAttempt::Found(reading),
        })
    }

    fn resolve(
        &self,
        request: &ReadRequest,
        topic: &Topic,
        view: &View,
        tail: Tail,
    ) -> Result<u64> {
        Ok(match request.start {
            Start::Latest => tail.next,
            Start::Earliest => tail.earliest,
            Start::Offset(offset) => offset,
            Start::Timestamp(micros) => self.consensus.stored(fetch::offset_at(
                &*view.state,
                topic.id,
                request.partition,
                micros,
            ))?,
        })
    }

    /// Reads the visible messages among the next ones, starting at `from`.
    pub(super) fn take(
        &self,
        request: &ReadRequest,
        visible: &Visible,
        topic: Arc<Topic>,
        from: u64,
        tail: Tail,
        view: View,
    ) -> Result<Reading> {
        let is_all = matches!(visible, Visible::All);
        let searched = self.consensus.stored(fetch::fetch(
            &*view.state,
            topic.id,
            request.partition,
            from,
            request.limit.max(if is_all { 0 } else { SEARCHED_MIN }),
            request.max_bytes,
        ))?;
        let (mut messages, mut next_offset) = (Vec::new(), from);
        let mut filter = self.accounts.filter(&view, visible);
        for fetched in searched {
            if messages.len() >= request.limit as usize {
                break;
            }
            next_offset = fetched.offset + 1;
            if !fetched.is_erased() && self.consensus.stored(filter.includes(&fetched))? {
                messages.push(fetched);
            }
        }
        drop(filter);
        let has_more = next_offset < tail.next;
        let partition = request.partition;
        Ok(Reading {
            group: None,
            topic,
            partition,
            messages,
            next_offset,
            has_more,
            view,
        })
    }
}
