//! Decides which jobs SHOW JOBS lists, and which keys of their rows its caller may see.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use sql_catalog::failure::{Failure, Result};
use sql_catalog::session::{Param, Session};
use sql_query::RowReader;
use sql_syntax::statement;
use storage::{Snapshot, keys};
use types::ErrorCode;
use types::cell::{JsonStyle, push_json_string, write_json};
use types::command::Notify;
use types::ids::TableId;
use types::value::Value;

use super::steps::notification;
use crate::plan::context::{Context, Planner};
use crate::plan::draft::Draft;

/// A checked SHOW JOBS statement.
pub struct ShownJobs<'a> {
    /// The cancel that would reach the jobs.
    pub cancel: Notify,
    planner: &'a Planner,
    read: &'a Arc<dyn Snapshot>,
    session: &'a Session<'a>,
    /// None for a table that is dropped, or that the caller may not read.
    readers: BTreeMap<TableId, Option<RowReader>>,
}

impl<'a> ShownJobs<'a> {
    /// Checks the statement.
    ///
    /// # Errors
    /// Those of CANCEL.
    pub fn new(
        planner: &'a Planner,
        read: &'a Arc<dyn Snapshot>,
        show: &statement::Notify,
        session: &'a Session<'a>,
        params: &[Param],
    ) -> Result<Self> {
        let mut context = Context::new(planner, read, *session);
        context.params = params;
        let mut cancel = notification(&context, &mut Draft::default(), show, "SHOW JOBS")?;
        // The history finds failures by their user, so the list is always that of one, or of none.
        cancel.user.get_or_insert_default();
        Ok(ShownJobs {
            cancel,
            planner,
            read,
            session,
            readers: BTreeMap::new(),
        })
    }

    /// Returns a primary key as a JSON object, or NULL unless the caller can select its row.
    /// `owner` is empty in a SHARED table.
    ///
    /// # Errors
    /// Those of the table's policies.
    pub fn row_key(&mut self, table: TableId, owner: &str, key: &[Value]) -> Result<Value> {
        let (read, engine) = (self.read, self.planner.engine());
        let reader = match self.readers.entry(table) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let found = engine.catalog().table_by_id(&**read, table)?;
                let access = found.map(|of| engine.selectable(read, self.session, &of.record));
                new.insert(match access.transpose() {
                    Err(Failure::Refused(of)) if of.code == ErrorCode::PermissionDenied => None,
                    access => access?.map(|of| of.reader(&**read)).transpose()?,
                })
            }
        };
        let Some(reader) = reader else {
            return Ok(Value::Null);
        };
        let (table, owner) = (
            reader.access.table(),
            Some(owner).filter(|of| !of.is_empty()),
        );
        let Some(row) = reader.get(&**read, &keys::rows::row(table.storage_id(), owner, key))?
        else {
            return Ok(Value::Null);
        };
        let cells = table.columns.iter().zip(&row.values);
        let cells = cells.filter(|(column, _)| table.primary_key.contains(&column.id));
        let fields = cells.map(|(column, value)| {
            let mut field = String::new();
            push_json_string(&mut field, &column.name);
            field.push(':');
            write_json(value, JsonStyle::Payload, &mut field);
            field
        });
        Ok(Value::Json(format!(
            "{{{}}}",
            fields.collect::<Vec<_>>().join(",")
        )))
    }
}
