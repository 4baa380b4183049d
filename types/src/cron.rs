//! The definition of a schedule, which appends a message to a topic at the times of a cron
//! expression.

use serde::{Deserialize, Serialize};

use crate::ids::TopicId;

/// A schedule. Its times have records of their own, so only statements change this one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// The topic of the messages.
    pub topic_id: TopicId,
    /// Name, unique in the topic.
    pub name: String,
    /// The cron expression, as it was given.
    pub cron: String,
    /// The name of the time zone in which the expression is evaluated.
    pub time_zone: String,
    /// The key of the messages. Empty if they have none.
    pub key: String,
    /// The payload of the messages.
    pub payload: String,
}
