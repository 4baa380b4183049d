//! Converts stored messages to the form for consumers.

use std::collections::BTreeMap;

use api::results::SchemaField;
use api::topics::{ConsumeResponse, DeadLetter, Op, Parent, Payload, PayloadFormat};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use sql::values::wire_types;
use sql::{Failure, Permissions, ResultColumn};
use storage::keys::steps;
use topics::fetch::Fetched;
use topics::message::Message;
use topics::render::Renderer;
use types::Result;
use types::grant::Privilege;
use types::ids::TableId;
use types::schema::{Column, PayloadMode, RowOp};

use super::TopicService;
use super::read::Reading;
use crate::sql::render::schema;

/// The form in which a consumer wants its messages.
#[derive(Clone, Copy, Default)]
pub(super) struct Format<'a> {
    pub payload: PayloadFormat,
    /// The consumer, if the response tells them the types of the payloads' columns.
    pub types_for: Option<&'a str>,
}

impl TopicService {
    /// Returns the response for the messages, without a lease.
    pub(super) fn render(&self, reading: &Reading, format: Format<'_>) -> Result<ConsumeResponse> {
        let mut renderer = self.renderer(&reading.view);
        let topic_id = reading.topic.qualified_name();
        let place = (
            topic_id.as_str(),
            reading.group.as_deref(),
            reading.partition,
        );
        let (mut schemas, mut shown) = (Schemas::default(), BTreeMap::new());
        let render = |fetched: &Fetched| -> storage::Result<api::topics::Message> {
            let mut delivery = rendered(&mut renderer, place, fetched, format.payload)?;
            if let Some(user) = format.types_for
                && self.shows_types(reading, user, fetched.message()?.table_id, &mut shown)?
            {
                delivery.schema = schemas.position(&mut renderer, &fetched.message()?)?;
            }
            if let Some(group) = &reading.group {
                let head = steps::head(reading.topic.id, group, reading.partition, fetched.offset);
                delivery.has_steps = Some(reading.view.state.get(&head)?.is_some());
                delivery.step_notes = Some(true);
            }
            Ok(delivery)
        };
        let messages: storage::Result<Vec<_>> = reading.messages.iter().map(render).collect();
        Ok(ConsumeResponse {
            messages: self.consensus.stored(messages)?,
            schemas: schemas.all,
            next_offset: reading.next_offset,
            has_more: reading.has_more,
            lease_id: None,
            lease_expires_ms: None,
        })
    }

    /// Returns false for a table that the user may not read. Programs of earlier releases rely on
    /// getting the JSON forms of its values. `known` has the answers so far.
    fn shows_types(
        &self,
        reading: &Reading,
        user: &str,
        table: TableId,
        known: &mut BTreeMap<TableId, bool>,
    ) -> storage::Result<bool> {
        if let Some(is_shown) = known.get(&table) {
            return Ok(*is_shown);
        }
        let (state, role) = (&*reading.view.state, self.accounts.role(user));
        let rights = Permissions::of_user(state, &self.catalog, user, role);
        let found = self.catalog.table_by_id(state, table)?;
        let is_shown = match found.map(|of| rights.require(&of.record, &[Privilege::Select])) {
            None | Some(Ok(())) => true,
            Some(Err(Failure::Refused(_))) => false,
            Some(Err(Failure::Storage(error))) => return Err(error),
        };
        known.insert(table, is_shown);
        Ok(is_shown)
    }
}

/// The columns of the messages of one response.
#[derive(Default)]
struct Schemas {
    all: Vec<Vec<SchemaField>>,
    /// Positions in `all`, by table, schema version, and whether a payload has only the key.
    positions: BTreeMap<(TableId, u32, bool), usize>,
}

impl Schemas {
    /// Returns the position of a message's columns, which it adds if they are new. Returns `None`
    /// for a published message.
    fn position(
        &mut self,
        renderer: &mut Renderer<'_>,
        message: &Message<'_>,
    ) -> storage::Result<Option<usize>> {
        let Some(table) = renderer.table(message)? else {
            return Ok(None);
        };
        // A consumer of keys may have no right to know the other columns.
        let is_key = message.payload == PayloadMode::Key;
        let id = (message.table_id, table.schema_version, is_key);
        let position = self.positions.entry(id).or_insert_with(|| {
            let is_shown = |column: &&Column| !is_key || table.primary_key.contains(&column.id);
            let columns = table.columns.iter().filter(is_shown);
            let columns: Vec<_> = columns.map(result_column).collect();
            self.all.push(schema(&columns));
            self.all.len() - 1
        });
        Ok(Some(*position))
    }
}

/// Returns a column with the type that it has in the result of a query.
fn result_column(column: &Column) -> ResultColumn {
    let result = ResultColumn {
        is_float: column.is_float,
        pg_type: wire_types::of_column(column),
        ..ResultColumn::new(&column.name, column.data_type)
    };
    result.with_char_length(column.char_length())
}

fn rendered(
    renderer: &mut Renderer<'_>,
    (topic_id, group, partition_id): (&str, Option<&str>, u32),
    fetched: &Fetched,
    format: PayloadFormat,
) -> storage::Result<api::topics::Message> {
    let message = fetched.message()?;
    let payload = renderer.payload(&message)?;
    let notes = message.notes()?;
    let lineage = group.and_then(|group| notes.lineage_in(group)).cloned();
    Ok(api::topics::Message {
        topic_id: topic_id.to_owned(),
        partition_id,
        offset: fetched.offset,
        payload: match format {
            PayloadFormat::Base64 => Payload::Text(STANDARD.encode(payload)),
            PayloadFormat::Json => Payload::json(payload),
        },
        schema: None,
        key: renderer.key(&message)?.map(str::to_owned),
        timestamp_ms: message.timestamp_ms(),
        user: Some(message.user.to_owned()).filter(|user| !user.is_empty()),
        op: match message.op {
            RowOp::Insert => Op::Insert,
            RowOp::Update => Op::Update,
            RowOp::Delete => Op::Delete,
        },
        deliveries: Some(fetched.deliveries).filter(|n| *n > 0),
        has_steps: None,
        step_notes: None,
        index: Some(message.version.index),
        dead_letter: dead_letter(&message)?,
        writer: Some(notes.writer).filter(|writer| !writer.is_empty()),
        traceparent: Some(notes.traceparent).filter(|trace| !trace.is_empty()),
        parent: lineage.map(|of| Parent {
            topic: of.parent.topic,
            group: of.parent.group,
            partition_id: of.parent.partition,
            offset: of.parent.offset,
            name: of.name,
        }),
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
