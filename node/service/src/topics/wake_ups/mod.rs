//! Calls the `wake_url` of a group while its messages can be delivered and no consumer asks for
//! them. The leader has one task for each such group. It writes nothing to the log, because the
//! next leader finds the same messages (ADR 0081).

mod pace;
mod request;
mod tasks;

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Instant;

use parking_lot::Mutex;
use types::ids::TopicId;

use self::pace::Pace;
pub use self::request::{WakeRequest, WakeSender};

type Paces = HashMap<(TopicId, String), Weak<Mutex<Pace>>>;

/// The groups for which this node sends wake-ups. An entry is valid while its task runs.
#[derive(Clone, Default)]
pub struct WokenGroups(Arc<Mutex<Paces>>);

impl WokenGroups {
    /// Records that a consumer has got messages.
    pub fn note_claim(&self, topic: TopicId, group: &str) {
        let groups = self.0.lock();
        if !groups.is_empty()
            && let Some(pace) = groups
                .get(&(topic, group.to_owned()))
                .and_then(Weak::upgrade)
        {
            pace.lock().claimed(Instant::now());
        }
    }

    /// Adds a group, and returns its pace. Returns none if it already has a task.
    fn add(&self, topic: TopicId, group: &str) -> Option<Arc<Mutex<Pace>>> {
        let mut groups = self.0.lock();
        let entry = groups.entry((topic, group.to_owned())).or_default();
        if entry.strong_count() > 0 {
            return None;
        }
        let mut pace = Pace::default();
        (pace.status.topic_id, pace.status.group) = (topic, group.to_owned());
        let pace = Arc::new(Mutex::new(pace));
        *entry = Arc::downgrade(&pace);
        Some(pace)
    }

    fn remove_ended(&self) {
        self.0.lock().retain(|_, pace| pace.strong_count() > 0);
    }
}
