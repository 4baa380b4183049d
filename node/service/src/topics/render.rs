//! Writes stored messages as the JSON of [`api::topics::ConsumeResponse`].
//!
//! Each payload goes straight into the response. serde would need a value with its own copy, and
//! would then search that copy for characters to escape.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use api::encoded::EncodedJson;
use api::results::SchemaField;
use api::topics::{DeadLetter, Parent, PayloadFormat};
use base64::Engine;
use base64::engine::Simd;
use base64::engine::general_purpose::PAD;
use serde::Serialize;
use serde_json::value::RawValue;
use sql::values::wire_types;
use sql::{Failure, Permissions, ResultColumn};
use storage::keys::steps;
use storage::{Direction, KeyRange};
use topics::fetch::Fetched;
use topics::message::{Message, Notes};
use topics::render::Renderer;
use types::Result;
use types::cell::{push_integer, push_json_string};
use types::grant::Privilege;
use types::ids::{Offset, TableId};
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

/// The lease on the messages of a response.
pub(super) struct Lease<'a> {
    pub id: &'a str,
    /// Its end, in milliseconds since 1970.
    pub expires_ms: u64,
}

/// Room for the fields of a message or a response, besides payloads.
const FIELDS_BYTES: usize = 256;

/// Smallest number of consecutive messages for which one scan of steps is faster than lookups.
const SCANNED_MIN: usize = 4;

static BASE64: LazyLock<Simd> = LazyLock::new(|| Simd::standard(PAD));

impl TopicService {
    /// Returns the response for the messages.
    pub(super) fn render(
        &self,
        reading: &Reading,
        format: Format<'_>,
        lease: Option<Lease<'_>>,
    ) -> Result<EncodedJson> {
        let sizes = reading
            .messages
            .iter()
            .map(|fetched| fetched.raw().len() * 3 / 2 + FIELDS_BYTES);
        let mut out = String::with_capacity(FIELDS_BYTES + sizes.sum::<usize>());
        let mut writer = self
            .consensus
            .stored(MessageWriter::new(self, reading, format))?;
        out.push_str("{\"messages\":[");
        for (nth, fetched) in reading.messages.iter().enumerate() {
            if nth > 0 {
                out.push(',');
            }
            self.consensus.stored(writer.write(fetched, &mut out))?;
        }
        out.push(']');
        if !writer.schemas.all.is_empty() {
            push_serialized(field(&mut out, "schemas"), &writer.schemas.all);
        }
        push_integer(field(&mut out, "next_offset"), reading.next_offset);
        push_boolean(field(&mut out, "has_more"), reading.has_more);
        if let Some(lease) = lease {
            push_json_string(field(&mut out, "lease_id"), lease.id);
            push_integer(field(&mut out, "lease_expires_ms"), lease.expires_ms);
        }
        out.push('}');
        Ok(EncodedJson::new(out))
    }

    /// Returns the offset and the JSON of each message, for a stream.
    pub(super) fn render_each(&self, reading: &Reading) -> Result<Vec<(Offset, String)>> {
        let mut writer =
            self.consensus
                .stored(MessageWriter::new(self, reading, Format::default()))?;
        let each = reading.messages.iter().map(|fetched| {
            let mut json = String::with_capacity(fetched.raw().len() * 3 / 2 + FIELDS_BYTES);
            writer
                .write(fetched, &mut json)
                .map(|()| (fetched.offset, json))
        });
        self.consensus.stored(each.collect())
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

/// Writes the messages of one reading as the JSON of [`api::topics::Message`].
struct MessageWriter<'a> {
    service: &'a TopicService,
    reading: &'a Reading,
    format: Format<'a>,
    renderer: Renderer<'a>,
    /// The first fields, which all messages have in common.
    start: String,
    payload: String,
    schemas: Schemas,
    /// See [`TopicService::shows_types`].
    shown: BTreeMap<TableId, bool>,
    /// The offsets of the messages with steps.
    with_steps: BTreeSet<Offset>,
}

impl<'a> MessageWriter<'a> {
    fn new(
        service: &'a TopicService,
        reading: &'a Reading,
        format: Format<'a>,
    ) -> storage::Result<MessageWriter<'a>> {
        let mut start = String::with_capacity(FIELDS_BYTES);
        start.push_str("{\"topic_id\":");
        push_json_string(&mut start, &reading.topic.qualified_name());
        push_integer(field(&mut start, "partition_id"), reading.partition);
        let first_bytes = reading
            .messages
            .first()
            .map(|first| first.raw().len() + FIELDS_BYTES);
        Ok(MessageWriter {
            service,
            reading,
            format,
            renderer: service.renderer(&reading.view),
            start,
            payload: String::with_capacity(first_bytes.unwrap_or(0)),
            schemas: Schemas::default(),
            shown: BTreeMap::new(),
            with_steps: with_steps(reading)?,
        })
    }

    fn write(&mut self, fetched: &Fetched, out: &mut String) -> storage::Result<()> {
        let message = fetched.message()?;
        out.push_str(&self.start);
        push_integer(field(out, "offset"), fetched.offset);
        self.write_payload(&message, field(out, "payload"))?;
        if let Some(user) = self.format.types_for
            && self
                .service
                .shows_types(self.reading, user, message.table_id, &mut self.shown)?
            && let Some(position) = self.schemas.position(&mut self.renderer, &message)?
        {
            push_integer(field(out, "schema"), position);
        }
        if let Some(key) = self.renderer.key(&message)? {
            push_json_string(field(out, "key"), key);
        }
        push_integer(field(out, "timestamp_ms"), message.timestamp_ms());
        if !message.user.is_empty() {
            push_json_string(field(out, "user"), message.user);
        }
        field(out, "op").push_str(match message.op {
            RowOp::Insert => "\"Insert\"",
            RowOp::Update => "\"Update\"",
            RowOp::Delete => "\"Delete\"",
        });
        if fetched.deliveries > 0 {
            push_integer(field(out, "deliveries"), fetched.deliveries);
        }
        let group = self.reading.group.as_deref();
        if group.is_some() {
            push_boolean(
                field(out, "has_steps"),
                self.with_steps.contains(&fetched.offset),
            );
            push_boolean(field(out, "step_notes"), true);
        }
        push_integer(field(out, "index"), message.version.index);
        if !message.notes.is_empty() {
            write_notes(&message.notes()?, group, out);
        }
        out.push('}');
        Ok(())
    }

    fn write_payload(&mut self, message: &Message<'_>, out: &mut String) -> storage::Result<()> {
        self.payload.clear();
        self.renderer.write_payload(message, &mut self.payload)?;
        match self.format.payload {
            PayloadFormat::Base64 => {
                out.push('"');
                BASE64.encode_string(&self.payload, out);
                out.push('"');
            }
            // A published text need not be JSON.
            PayloadFormat::Json => match serde_json::from_str::<&RawValue>(&self.payload) {
                Ok(json) => out.push_str(json.get()),
                Err(_) => push_json_string(out, &self.payload),
            },
        }
        Ok(())
    }
}

/// Returns the offsets of the leased messages that have steps.
fn with_steps(reading: &Reading) -> storage::Result<BTreeSet<Offset>> {
    let (mut found, state) = (BTreeSet::new(), &reading.view.state);
    let Some(group) = &reading.group else {
        return Ok(found);
    };
    let head = |offset| steps::head(reading.topic.id, group, reading.partition, offset);
    // A scan across a gap would read the tombstones of the steps of finished jobs.
    for run in reading
        .messages
        .chunk_by(|earlier, later| earlier.offset + 1 == later.offset)
    {
        if run.len() >= SCANNED_MIN {
            let all = KeyRange::new(head(run[0].offset), head(run[0].offset + run.len() as u64));
            if state
                .scan(&all, Direction::Forward)
                .next()
                .transpose()?
                .is_none()
            {
                continue;
            }
        }
        for fetched in run {
            if state.lookup(&head(fetched.offset))?.is_some() {
                found.insert(fetched.offset);
            }
        }
    }
    Ok(found)
}

fn write_notes(notes: &Notes, group: Option<&str>, out: &mut String) {
    if let Some(letter) = origin(notes) {
        push_serialized(field(out, "dead_letter"), &letter);
    }
    if !notes.writer.is_empty() {
        push_json_string(field(out, "writer"), &notes.writer);
    }
    if !notes.traceparent.is_empty() {
        push_json_string(field(out, "traceparent"), &notes.traceparent);
    }
    if let Some(lineage) = group.and_then(|group| notes.lineage_in(group)).cloned() {
        let parent = Parent {
            topic: lineage.parent.topic,
            group: lineage.parent.group,
            partition_id: lineage.parent.partition,
            offset: lineage.parent.offset,
            name: lineage.name,
        };
        push_serialized(field(out, "parent"), &parent);
    }
}

/// Begins a further field of an object, and returns the place for its value.
#[inline]
fn field<'o>(out: &'o mut String, name: &str) -> &'o mut String {
    out.push_str(",\"");
    out.push_str(name);
    out.push_str("\":");
    out
}

fn push_boolean(out: &mut String, value: bool) {
    out.push_str(if value { "true" } else { "false" });
}

fn push_serialized(out: &mut String, value: &impl Serialize) {
    // Serialization cannot fail, because these types have only plain fields.
    out.push_str(&serde_json::to_string(value).unwrap_or_default());
}

/// Returns the origin of a message, if it is a dead letter.
pub fn dead_letter(message: &Message<'_>) -> storage::Result<Option<DeadLetter>> {
    Ok(origin(&message.notes()?))
}

fn origin(notes: &Notes) -> Option<DeadLetter> {
    notes.origin.clone().map(|origin| DeadLetter {
        topic_id: origin.topic,
        group_id: origin.group,
        partition_id: origin.partition,
        offset: origin.offset,
        timestamp_ms: origin.wall_time.div_euclid(1_000),
        deliveries: origin.deliveries,
        error: Some(origin.error).filter(|error| !error.is_empty()),
    })
}
