//! The columns of `system.deliveries`, `system.parents` and `system.pending_messages`.

use types::value::DataType;

use crate::system::rows::Columns;

pub const TOPIC: (&str, DataType) = ("topic_id", DataType::Text);
pub const GROUP: (&str, DataType) = ("group_id", DataType::Text);
pub const USER: (&str, DataType) = ("user_id", DataType::Text);
pub const KEY: (&str, DataType) = ("key", DataType::Text);
pub const PARTITION: (&str, DataType) = ("partition_id", DataType::Int);
pub const OFFSET: (&str, DataType) = ("offset", DataType::BigInt);
pub const STEPS: (&str, DataType) = ("steps", DataType::Json);

pub const DELIVERIES: Columns = &[
    TOPIC,
    GROUP,
    ("delivery_id", DataType::BigInt),
    USER,
    KEY,
    PARTITION,
    OFFSET,
    ("attempt", DataType::Int),
    ("worker", DataType::Text),
    ("queued_at", DataType::DateTime),
    ("leased_at", DataType::DateTime),
    ("ended_at", DataType::DateTime),
    ("outcome", DataType::Text),
    ("error", DataType::Text),
    STEPS,
    ("steps_omitted", DataType::Int),
    ("traceparent", DataType::Text),
    ("dead_letter_topic", DataType::Text),
    ("dead_letter_partition", DataType::Int),
    ("dead_letter_offset", DataType::BigInt),
    ("redriven_at", DataType::DateTime),
];

pub const PARENTS: Columns = &[
    TOPIC,
    GROUP,
    ("delivery_id", DataType::BigInt),
    USER,
    PARTITION,
    OFFSET,
    ("parent_topic", DataType::Text),
    ("parent_group", DataType::Text),
    ("parent_partition", DataType::Int),
    ("parent_offset", DataType::BigInt),
];

pub const PENDING_MESSAGES: Columns = &[
    TOPIC,
    GROUP,
    PARTITION,
    OFFSET,
    USER,
    KEY,
    ("state", DataType::Text),
    ("attempts", DataType::Int),
    ("error", DataType::Text),
    ("available_at", DataType::DateTime),
];
