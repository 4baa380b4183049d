//! Converts stored messages to the form for consumers.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use topics::fetch::Fetched;
use topics::message::Message;
use topics::render::Renderer;
use types::Result;
use types::schema::RowOp;
use wire::topics::{DeadLetter, Delivery, Op, Payload, PayloadFormat};

use super::TopicService;
use super::read::Reading;

impl TopicService {
    pub(super) fn render(&self, reading: &Reading, format: PayloadFormat) -> Result<Vec<Delivery>> {
        let mut renderer = self.renderer(&reading.view);
        let topic_id = reading.topic.qualified_name();
        let place = (topic_id.as_str(), reading.partition);
        let messages = reading.messages.iter();
        let rendered = messages.map(|fetched| rendered(&mut renderer, place, fetched, format));
        self.consensus.stored(rendered.collect())
    }
}

fn rendered(
    renderer: &mut Renderer<'_>,
    (topic_id, partition_id): (&str, u32),
    fetched: &Fetched,
    format: PayloadFormat,
) -> storage::Result<Delivery> {
    let message = fetched.message()?;
    let payload = renderer.payload(&message)?;
    let notes = message.notes()?;
    Ok(Delivery {
        topic_id: topic_id.to_owned(),
        partition_id,
        offset: fetched.offset,
        payload: match format {
            PayloadFormat::Base64 => Payload::Text(STANDARD.encode(payload)),
            PayloadFormat::Json => Payload::json(payload),
        },
        key: renderer.key(&message)?.map(str::to_owned),
        timestamp_ms: message.timestamp_ms(),
        user: Some(message.user.to_owned()).filter(|user| !user.is_empty()),
        op: match message.op {
            RowOp::Insert => Op::Insert,
            RowOp::Update => Op::Update,
            RowOp::Delete => Op::Delete,
        },
        deliveries: Some(fetched.deliveries).filter(|n| *n > 0),
        index: Some(message.version.index),
        dead_letter: dead_letter(&message)?,
        writer: Some(notes.writer).filter(|writer| !writer.is_empty()),
        traceparent: Some(notes.traceparent).filter(|trace| !trace.is_empty()),
    })
}

/// Returns the origin of a message, if it is a dead letter.
pub fn dead_letter(message: &Message<'_>) -> storage::Result<Option<DeadLetter>> {
    Ok(message.notes()?.origin.map(|origin| DeadLetter {
        topic_id: origin.topic,
        group_id: origin.group,
        partition_id: origin.partition,
        offset: origin.offset,
        timestamp_ms: origin.wall_time.div_euclid(1_000),
        deliveries: origin.deliveries,
        error: Some(origin.error).filter(|error| !error.is_empty()),
    }))
}
