//! Builds the messages for rows that ALTER TABLE converts to other types or to another primary key.
//!
//! They are those of an UPDATE with the same effect, so a consumer's copy stays correct.

use std::sync::Arc;

use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_query::{StoredRow, SystemReason};
use types::cell::to_text;
use types::command::Change;
use types::schema::{Route, RowOp, Table};
use types::value::Value;

use super::schedules::Moved;
use crate::plan::draft::Draft;
use crate::plan::rows::RowWriter;
use crate::plan::rows::changes::RowChange;

/// Returns the routes of the topics from which consumers can keep a copy of the table. A topic that
/// receives only new rows is a queue of work, which must not get the same rows again.
pub(in crate::plan) fn routes_of_copies(table: &Table) -> Vec<Route> {
    let follows = |route: &&Route| {
        let mut all = table.routes.iter();
        all.any(|other| other.topic_id == route.topic_id && other.op != RowOp::Insert)
    };
    table.routes.iter().filter(follows).cloned().collect()
}

/// Adds messages to the draft of a writer that has copied `rows` of the table `before` to `target`.
/// `copies` are the new rows, in the same order.
pub(in crate::plan) fn add_messages(
    writer: &mut RowWriter<'_>,
    (before, target): (&Table, &Found<Table>),
    rows: &[StoredRow],
    copies: &[RowChange],
) -> Result<()> {
    let context = writer.context;
    let sender = |table: &Table| {
        let record = Arc::new(Table {
            routes: routes_of_copies(before),
            ..table.clone()
        });
        let found = Found {
            key: target.key.clone(),
            version: target.version,
            record,
        };
        RowWriter::unchecked(context, &found, SystemReason::Job)
    };
    let (old, mut new) = (sender(before)?, sender(&target.record)?);
    let (mut deletions, mut repeated) = (Draft::default(), Draft::default());
    let copies = copies.iter().filter_map(RowChange::after);
    for ((row, values), put) in rows.iter().zip(copies).zip(writer.draft.new_rows()) {
        // The new definition cannot describe the old row, so a diff has all columns.
        if before.has_primary_key() && old.message_key(&row.values) != new.message_key(values) {
            let event = old.event(RowOp::Delete, &row.values, Some(row), &row.key)?;
            if event.is_some() {
                deletions.push(Change {
                    key: row.key.clone().into(),
                    after: None,
                    event,
                });
            }
            let (insert, update) = new.events_after_new_key(values, None, &put.key)?;
            if update.is_some() {
                // A change can contain only one event, so write the row twice.
                repeated.push(Change {
                    event: update,
                    ..put.clone()
                });
            }
            put.event = insert;
        } else if !row.values.iter().zip(values).all(is_same) {
            put.event = new.event(RowOp::Update, values, None, &put.key)?;
            // Only this branch schedules, because the keys of such a table cannot change.
            if before.schedules_messages() {
                let update = as_update(row, values, &put.key);
                new.update_schedules(&[(&update, Some(&put.key))], Moved::new())?;
            }
        }
    }
    // Deletions come first, because another row may get the same key.
    let rows = std::mem::replace(&mut writer.draft, deletions);
    writer.draft.append(rows);
    writer.draft.append(repeated);
    writer.draft.append(new.draft);
    Ok(())
}

/// Returns the conversion of a row as an UPDATE of its copy under `key`. Unchanged values get their
/// new types, because sources use only such values and are compiled for the new definition.
fn as_update(row: &StoredRow, values: &[Value], key: &[u8]) -> RowChange {
    let pairs = row.values.iter().zip(values);
    let old = pairs.map(|pair| if is_same(pair) { pair.1 } else { pair.0 });
    RowChange::Update {
        before: StoredRow {
            key: key.to_vec(),
            values: old.cloned().collect(),
            ..row.clone()
        },
        values: values.to_vec(),
    }
}

fn is_same((old, new): (&Value, &Value)) -> bool {
    old.is_null() == new.is_null() && to_text(old) == to_text(new)
}
