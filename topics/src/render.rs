//! Creates the JSON payload of a message.
//!
//! A message stores row images, and the version of the renderer that was current when it was
//! appended. The payload is created each time the message is read, and must always be the same.
//! `tests/frozen_payloads.rs` checks that. To change the output, add another renderer version and
//! keep this one.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use smallvec::SmallVec;
use storage::{Error, Read, keys};
use types::cell::{JsonStyle, push_json_string, write_json};
use types::command::NO_TABLE;
use types::enum_type::{EnumType, add_label};
use types::ids::{ColumnId, TableId, Version};
use types::row;
use types::row::Field;
use types::schema::{PayloadMode, RowOp, Table};
use types::value::Value;

use crate::message::Message;

/// The renderer version of new messages.
pub const RENDERER_VERSION: u8 = 1;

/// Maximum number of parsed table definitions that a node keeps in memory. Each takes a few
/// kilobytes.
const DEFINITIONS_MAX: usize = 256;

/// A table and its schema version.
type DefinitionId = (TableId, u32);

/// Parsed definitions, each with the version of the record that it was parsed from. If the record
/// has changed since, the definition is parsed again.
type Parsed = BTreeMap<DefinitionId, (Version, Arc<Definition>)>;

/// The table definitions that earlier renderers have parsed. All renderers of a node share them,
/// because parsing takes longer than creating a payload.
#[derive(Default)]
pub struct Definitions(Mutex<Parsed>);

/// Creates payloads. One renderer should be used for all messages of a response.
pub struct Renderer<'r> {
    read: &'r dyn Read,
    shared: &'r Definitions,
    /// The definitions that this renderer has looked up.
    definitions: BTreeMap<DefinitionId, Arc<Definition>>,
}

impl<'r> Renderer<'r> {
    /// Creates a renderer that reads table definitions from `read`, and parses them unless they
    /// are in `shared`.
    pub fn new(read: &'r dyn Read, shared: &'r Definitions) -> Renderer<'r> {
        Renderer {
            read,
            shared,
            definitions: BTreeMap::new(),
        }
    }

    /// Returns the payload of a message: JSON, or the text that was published.
    ///
    /// # Errors
    /// All errors stop the node. [`Error::Corrupt`] if a row or a table definition is damaged or
    /// missing. [`Error::Foreign`] if the message needs a newer renderer.
    pub fn payload(&mut self, message: &Message<'_>) -> storage::Result<String> {
        let mut payload = String::new();
        self.write_payload(message, &mut payload).map(|()| payload)
    }

    /// Appends the [payload](Renderer::payload) of a message to `out`.
    ///
    /// # Errors
    /// The errors of [`Renderer::payload`].
    pub fn write_payload(
        &mut self,
        message: &Message<'_>,
        out: &mut String,
    ) -> storage::Result<()> {
        if message.renderer != RENDERER_VERSION {
            return Err(Error::Foreign {
                what: format!(
                    "a message needs renderer version {}, but this build has {RENDERER_VERSION}",
                    message.renderer
                ),
            });
        }
        if message.table_id == NO_TABLE {
            let text = str::from_utf8(main_image(message)?);
            return text
                .map(|text| out.push_str(text))
                .map_err(|_| Error::Corrupt {
                    what: "the payload of a published message is not UTF-8".to_owned(),
                });
        }
        match message.payload {
            PayloadMode::Full => self.full(message, out),
            PayloadMode::Key => self.key_columns(message, out),
            PayloadMode::Diff => self.diff(message, out),
        }
    }

    /// Returns the key of a message, or `None` if it has none.
    ///
    /// # Errors
    /// The errors of [`Renderer::payload`].
    pub fn key<'m>(&mut self, message: &Message<'m>) -> storage::Result<Option<&'m str>> {
        // Messages of a table without a primary key have an empty key. But a primary key can also
        // be an empty text, so an empty key requires a look at the table.
        if !message.notes.is_empty() && message.notes()?.has_no_key {
            return Ok(None);
        }
        let is_key = !message.key.is_empty() || {
            let row = self.row(message, main_image(message)?)?;
            !row.definition.table.primary_key.is_empty()
        };
        Ok(is_key.then_some(message.key))
    }

    /// Returns the primary key that the row of a message had. It is empty without a row.
    ///
    /// # Errors
    /// The errors of [`Renderer::payload`].
    pub fn primary_key(&mut self, message: &Message<'_>) -> storage::Result<Vec<Value>> {
        if message.table_id == NO_TABLE {
            return Ok(Vec::new());
        }
        let row = self.row(message, main_image(message)?)?;
        Ok(row.definition.key().map(|of| row.value(of)).collect())
    }

    /// Returns the version of the table whose columns the payload of a message has, or `None` for
    /// a published message.
    ///
    /// # Errors
    /// The errors of [`Renderer::payload`].
    pub fn table(&mut self, message: &Message<'_>) -> storage::Result<Option<Arc<Table>>> {
        if message.table_id == NO_TABLE {
            return Ok(None);
        }
        let version = row::schema_version(main_image(message)?).map_err(|_| damaged(message))?;
        let definition = self.definition(message.table_id, version)?;
        Ok(Some(Arc::clone(&definition.table)))
    }

    fn full(&mut self, message: &Message<'_>, out: &mut String) -> storage::Result<()> {
        let row = self.row(message, main_image(message)?)?;
        out.push('{');
        for column in &row.definition.columns {
            row.write_field(column, out);
            out.push(',');
        }
        row.definition.write_table(out);
        out.push_str(",\"_deleted\":");
        out.push_str(if message.op == RowOp::Delete {
            "true}"
        } else {
            "false}"
        });
        Ok(())
    }

    fn key_columns(&mut self, message: &Message<'_>, out: &mut String) -> storage::Result<()> {
        let row = self.row(message, main_image(message)?)?;
        out.push('{');
        for column in row.definition.key() {
            row.write_field(column, out);
            out.push(',');
        }
        row.definition.write_table(out);
        out.push('}');
        Ok(())
    }

    fn diff(&mut self, message: &Message<'_>, out: &mut String) -> storage::Result<()> {
        let before = message
            .before
            .map(|image| self.row(message, image))
            .transpose()?;
        let after = message
            .after
            .map(|image| self.row(message, image))
            .transpose()?;
        // Use the columns of the newer definition. If the old row lacks a column, its default is
        // shown.
        let Some(definition) = after
            .as_ref()
            .or(before.as_ref())
            .map(|row| &row.definition)
        else {
            return Err(no_image(message));
        };
        let changed = match (&before, &after) {
            (Some(before), Some(after)) => changed_columns(definition, before, after),
            _ => definition.columns.iter().collect(),
        };
        out.push_str("{\"before\":");
        write_side(before.as_ref(), &changed, out);
        out.push_str(",\"after\":");
        write_side(after.as_ref(), &changed, out);
        out.push(',');
        definition.write_table(out);
        out.push('}');
        Ok(())
    }

    fn row<'i>(&mut self, message: &Message<'_>, image: &'i [u8]) -> storage::Result<Row<'i>> {
        let damaged = |_| damaged(message);
        let schema_version = row::schema_version(image).map_err(damaged)?;
        let definition = self.definition(message.table_id, schema_version)?;
        let mut fields = SmallVec::new();
        row::visit_fields(image, |id, field| fields.push((id, field))).map_err(damaged)?;
        definition.add_labels(&mut fields).map_err(damaged)?;
        Ok(Row { definition, fields })
    }

    fn definition(&mut self, table: TableId, version: u32) -> storage::Result<Arc<Definition>> {
        if let Some(known) = self.definitions.get(&(table, version)) {
            return Ok(Arc::clone(known));
        }
        let unreadable = |why: &str| Error::Corrupt {
            what: format!("version {version} of table {table}, which a message needs, {why}"),
        };
        let stored = self
            .read
            .lookup(&keys::catalog::table_version(table, version))?
            .ok_or_else(|| unreadable("is missing"))?;
        let (written, json) = Version::split(&stored).ok_or_else(|| unreadable("is too short"))?;
        let id = (table, version);
        let definition = match self.shared.get(id, written) {
            Some(known) => known,
            None => {
                let record: Table = serde_json::from_slice(json)
                    .map_err(|e| unreadable(&format!("is damaged: {e}")))?;
                let definition =
                    Definition::new(record).map_err(|e| unreadable(&format!("is damaged: {e}")))?;
                self.shared.add(id, written, definition)
            }
        };
        self.definitions.insert(id, Arc::clone(&definition));
        Ok(definition)
    }
}

impl Definitions {
    /// Returns a definition that was parsed from the record with the version `written`.
    fn get(&self, id: DefinitionId, written: Version) -> Option<Arc<Definition>> {
        let parsed = self.parsed();
        let (version, definition) = parsed.get(&id)?;
        (*version == written).then(|| Arc::clone(definition))
    }

    fn add(&self, id: DefinitionId, written: Version, definition: Definition) -> Arc<Definition> {
        let definition = Arc::new(definition);
        let mut parsed = self.parsed();
        if parsed.len() >= DEFINITIONS_MAX {
            parsed.clear();
        }
        parsed.insert(id, (written, Arc::clone(&definition)));
        definition
    }

    fn parsed(&self) -> MutexGuard<'_, Parsed> {
        // Ignore a poisoned lock. A panic cannot leave an incomplete definition behind.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A table definition, prepared for rendering.
struct Definition {
    table: Arc<Table>,
    /// The field `_table` as JSON.
    table_field: String,
    columns: Vec<ColumnText>,
}

struct ColumnText {
    id: ColumnId,
    /// The name as JSON, with the colon after it.
    label: String,
    /// The type of the values, if it is an enum type.
    enum_type: Option<Arc<EnumType>>,
    missing: Value,
}

impl Definition {
    /// Returns the columns of the primary key.
    fn key(&self) -> impl Iterator<Item = &ColumnText> {
        let column = |id: &ColumnId| self.columns.iter().find(|column| column.id == *id);
        self.table.primary_key.iter().filter_map(column)
    }

    fn new(table: Table) -> Result<Definition, row::MalformedRow> {
        let columns = table
            .columns
            .iter()
            .map(|column| {
                let mut missing = match &column.missing {
                    None => Value::Null,
                    Some(field) => row::decode_field(field)?.1,
                };
                if !add_label(column.enum_type.as_ref(), &mut missing) {
                    return Err(row::MalformedRow);
                }
                Ok(ColumnText {
                    id: column.id,
                    label: quoted(&column.name) + ":",
                    enum_type: column.enum_type.clone(),
                    missing,
                })
            })
            .collect::<Result<_, row::MalformedRow>>()?;
        Ok(Definition {
            table_field: format!("\"_table\":{}", quoted(&table.qualified_name())),
            columns,
            table: Arc::new(table),
        })
    }

    /// Adds the labels of enum values, as they were when the row was written. Values of dropped
    /// columns get no label, because messages do not show them.
    fn add_labels(&self, fields: &mut [(ColumnId, Field<'_>)]) -> Result<(), row::MalformedRow> {
        for column in self.columns.iter().filter(|c| c.enum_type.is_some()) {
            let field = fields.iter_mut().find(|(id, _)| *id == column.id);
            if let Some((_, Field::Other(value))) = field
                && !add_label(column.enum_type.as_ref(), value)
            {
                return Err(row::MalformedRow);
            }
        }
        Ok(())
    }

    fn write_table(&self, out: &mut String) {
        out.push_str(&self.table_field);
    }
}

/// A decoded row image.
struct Row<'i> {
    definition: Arc<Definition>,
    /// In ascending order of column id.
    fields: SmallVec<[(ColumnId, Field<'i>); 12]>,
}

impl Row<'_> {
    fn field(&self, column: &ColumnText) -> Option<&Field<'_>> {
        let at = self.fields.binary_search_by_key(&column.id, |(id, _)| *id);
        Some(&self.fields[at.ok()?].1)
    }

    fn value(&self, column: &ColumnText) -> Value {
        match self.field(column) {
            Some(Field::Text(text)) => Value::Text((*text).to_owned()),
            Some(Field::Other(value)) => value.clone(),
            None => column.missing.clone(),
        }
    }

    fn write_value(&self, column: &ColumnText, out: &mut String) {
        match self.field(column) {
            Some(Field::Text(text)) => push_json_string(out, text),
            Some(Field::Other(value)) => write_json(value, JsonStyle::Payload, out),
            None => write_json(&column.missing, JsonStyle::Payload, out),
        }
    }

    fn write_field(&self, column: &ColumnText, out: &mut String) {
        out.push_str(&column.label);
        self.write_value(column, out);
    }
}

fn quoted(name: &str) -> String {
    let mut json = String::new();
    push_json_string(&mut json, name);
    json
}

/// Returns the row image for the payload modes `full` and `key`.
fn main_image<'a>(message: &Message<'a>) -> storage::Result<&'a [u8]> {
    match message.op {
        RowOp::Insert | RowOp::Update => message.after,
        RowOp::Delete => message.before,
    }
    .ok_or_else(|| no_image(message))
}

fn damaged(message: &Message<'_>) -> Error {
    Error::Corrupt {
        what: format!("a message of table {} has a damaged row", message.table_id),
    }
}

fn no_image(message: &Message<'_>) -> Error {
    Error::Corrupt {
        what: format!("a message of table {} has no row image", message.table_id),
    }
}

/// Returns the columns whose JSON differs between the two rows. Comparing JSON makes NaN equal to
/// itself.
fn changed_columns<'d>(
    definition: &'d Definition,
    before: &Row<'_>,
    after: &Row<'_>,
) -> Vec<&'d ColumnText> {
    let json = |row: &Row<'_>, column| {
        let mut text = String::new();
        row.write_value(column, &mut text);
        text
    };
    definition
        .columns
        .iter()
        .filter(|c| json(before, c) != json(after, c))
        .collect()
}

fn write_side(row: Option<&Row<'_>>, columns: &[&ColumnText], out: &mut String) {
    let Some(row) = row else {
        out.push_str("null");
        return;
    };
    out.push('{');
    for (i, column) in columns.iter().enumerate() {
        if i > 0 {
            out.push(',');
        }
        row.write_field(column, out);
    }
    out.push('}');
}
