//! The leader's tasks that find groups with a `wake_url`, and watch each of them.

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use sql::query::WakeUpStatus;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use topics::groups::Demand;
use types::Result;
use types::ids::TopicId;
use types::queue::GroupOptions;

use super::pace::Pace;
use super::request::{WakeRequest, WakeSender};
use crate::limits::{DUE_INTERVAL_MS, WAKE_QUIET_MS, WAKE_REQUESTS_MAX, WAKE_SEARCH_INTERVAL_MS};
use crate::state::consensus::{View, stopping};
use crate::topics::TopicService;
use crate::topics::waiting::wait_for_change;
use crate::upkeep::driver::Task;

/// Shortest time between two looks at a group. It limits the work for a busy topic.
const LOOK_MIN: Duration = Duration::from_millis(20);
/// Time between two looks at a group with waiting messages. The state does not change when a poll
/// or a request ends.
const LOOK_SOON: Duration = Duration::from_millis(DUE_INTERVAL_MS);
/// Longest time between two looks, since the state does not change when a pause ends either.
const LOOK_MAX: Duration = Duration::from_secs(1);
/// The search for groups takes at most this part of the time.
const SEARCH_PART: u32 = 100;

/// Sends the requests of all groups, within [`WAKE_REQUESTS_MAX`].
struct LimitedSender {
    sender: Arc<dyn WakeSender>,
    places: Semaphore,
}

impl LimitedSender {
    async fn send(&self, request: Option<WakeRequest>) -> Result<(), String> {
        let full = |_| format!("the leader already has {WAKE_REQUESTS_MAX} wake-ups in flight");
        let _place = self.places.try_acquire().map_err(full)?;
        let request = request.ok_or("the stored wake_secret is invalid; set it again")?;
        self.sender.send(request).await
    }
}

impl TopicService {
    /// Sends wake-ups for as long as the node runs. Does nothing on a follower.
    pub(crate) async fn send_wake_ups(self, sender: Arc<dyn WakeSender>, mut task: Task) {
        let places = Semaphore::new(WAKE_REQUESTS_MAX);
        let sender = Arc::new(LimitedSender { sender, places });
        loop {
            task.pause(Duration::ZERO, |now| now.ready_to_plan).await;
            let searched = tokio::select! {
                searched = self.search_groups(&sender) => searched,
                _ = task.pause(Duration::ZERO, |now| !now.ready_to_plan) => Ok(()),
            };
            task.report(searched.map_err(Into::into));
        }
    }

    /// Returns the status of the groups for which this node sends wake-ups.
    pub fn wake_up_status(&self) -> Vec<WakeUpStatus> {
        let groups = self.wake_ups.0.lock();
        let paces = groups.values().filter_map(Weak::upgrade);
        paces.map(|pace| pace.lock().status.clone()).collect()
    }

    /// Keeps a task running for each group with a URL. The tasks end with this future.
    async fn search_groups(&self, sender: &Arc<LimitedSender>) -> Result<()> {
        let mut tasks = JoinSet::new();
        let mut searched = None;
        // Consumers need a moment to find a new leader.
        let mut pause = Duration::from_millis(WAKE_QUIET_MS);
        loop {
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                // The group of this task may have a new URL.
                Some(Ok(Ok(()))) = tasks.join_next() => searched = None,
            }
            let View { state, index } = self.consensus.local_view();
            if searched.replace(index) == Some(index) {
                continue;
            }
            let search = move || {
                let began = Instant::now();
                (sql::catalog::queues(&*state, None), began.elapsed())
            };
            let found = tokio::task::spawn_blocking(search).await;
            let (queues, took) = found.map_err(|_| stopping())?;
            let interval = Duration::from_millis(WAKE_SEARCH_INTERVAL_MS);
            pause = (took * SEARCH_PART).clamp(interval, 10 * interval);
            self.wake_ups.remove_ended();
            for queue in self.consensus.stored(queues)? {
                if queue.options.wake_url.is_some()
                    && let Some(pace) = self.wake_ups.add(queue.topic_id, &queue.group)
                {
                    let waker = GroupWaker {
                        service: self.clone(),
                        sender: Arc::clone(sender),
                        topic: queue.topic_id,
                        group: queue.group,
                        options: Arc::unwrap_or_clone(queue.options),
                        pace,
                    };
                    tasks.spawn(waker.run());
                }
            }
        }
    }
}

/// Sends the wake-ups of one group to one URL.
struct GroupWaker {
    service: TopicService,
    sender: Arc<LimitedSender>,
    topic: TopicId,
    group: String,
    options: GroupOptions,
    pace: Arc<Mutex<Pace>>,
}

impl GroupWaker {
    /// Runs until the group is dropped or its URL changes.
    async fn run(mut self) -> Result<()> {
        let consensus = &self.service.consensus;
        let mut changes = consensus.topic_watch(self.topic, Some(&self.group));
        while let Some(pause) = self.look()? {
            let again = Instant::now() + pause;
            tokio::time::sleep(LOOK_MIN).await;
            wait_for_change(&mut changes, again).await?;
        }
        Ok(())
    }

    /// Sends a wake-up if one is due. Returns the time until the next look, or none at the end.
    fn look(&mut self) -> Result<Option<Duration>> {
        let (consensus, topic, group) = (&self.service.consensus, self.topic, &self.group);
        // Ask this first: a consumer leaves its queue only when the state shows its claim.
        let is_polled = self.service.queues.has_consumer(topic, group);
        let (view, now) = (consensus.local_view(), consensus.raft().now());
        let state = &*view.state;
        let options = consensus.stored(topics::groups::options(state, topic, group))?;
        let Some(options) = options.filter(|new| new.wake_url == self.options.wake_url) else {
            return Ok(None);
        };
        if options != self.options {
            self.options = options;
            self.pace.lock().end_backoff();
        }
        if self.options.pause_end(now.wall_time).is_some() {
            return Ok(Some(LOOK_MAX));
        }
        // A number of partitions of 0 asks for all positions that exist.
        let demand = topics::groups::demand(state, topic, 0, group, None, now.lease_time);
        Ok(Some(match consensus.stored(demand)? {
            Demand::Ready => {
                let is_due = self.pace.lock().delay(Instant::now()) == Some(Duration::ZERO);
                // A group is also ready if it only has to be tended, which needs no function.
                if is_due
                    && !is_polled
                    && consensus.stored(topics::groups::has_turn(state, topic, group))?
                {
                    self.send();
                }
                LOOK_SOON
            }
            Demand::NotBefore(at) => {
                Duration::from_millis(at.saturating_sub(now.lease_time)).min(LOOK_MAX)
            }
            Demand::NoPosition | Demand::Nothing => LOOK_MAX,
        }))
    }

    /// Starts a request. It outlives this task and the leadership, because a platform may kill a
    /// function whose caller has left.
    fn send(&self) {
        let consensus = self.service.consensus.clone();
        let now = consensus.raft().now().wall_time;
        let request = WakeRequest::new(&self.options, &self.group, now);
        {
            let mut pace = self.pace.lock();
            pace.sent(Instant::now());
            pace.status.last_sent_at = Some(now);
        }
        let (sender, pace) = (Arc::clone(&self.sender), Arc::downgrade(&self.pace));
        let (topic, group) = (self.options.topic.clone(), self.group.clone());
        tokio::spawn(async move {
            let result = sender.send(request).await;
            let Some(pace) = pace.upgrade() else {
                return;
            };
            match result {
                Ok(()) => pace.lock().succeeded(),
                Err(error) => {
                    tracing::warn!(topic, group, error, "wake-up failed");
                    let mut pace = pace.lock();
                    pace.failed(Instant::now());
                    pace.status.last_error = Some((consensus.raft().now().wall_time, error));
                }
            }
        });
    }
}
