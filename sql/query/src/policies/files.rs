//! Finds the files in the rows that policies admit.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::logical_expr::{Expr, lit};
use sql_catalog::failure::{Failure, Result};
use sql_catalog::session::Session;
use sql_catalog::work;
use storage::{Direction, Snapshot};
use types::ErrorCode;
use types::file::{FileId, id_in};
use types::schema::{Column, KeyOrder, Table};
use types::value::{DataType, Value};

use crate::engine::QueryEngine;
use crate::limits::RANGES_MAX;
use crate::tables::keys::of_text;
use crate::tables::ranges;

/// Returns the expression and the condition of the index that finds the rows with a file in this
/// column. Its key is the id of the file, because a whole cell can be too long for a key.
pub fn file_index(column: &Column) -> [String; 2] {
    let name = column.name.replace('"', "\"\"");
    [
        format!("CAST(\"{name}\" AS JSON) ->> 'id'"),
        format!("\"{name}\" IS NOT NULL"),
    ]
}

impl QueryEngine {
    /// Returns those of the files that no row contains which the session may select in this table.
    /// Reads all rows for a column that has no [`file_index`].
    ///
    /// # Errors
    /// Those of [`QueryEngine::selectable`], except that a missing privilege hides all files.
    pub fn hidden_files(
        &self,
        read: &Arc<dyn Snapshot>,
        session: &Session<'_>,
        table: &Arc<Table>,
        mut files: BTreeSet<FileId>,
    ) -> Result<BTreeSet<FileId>> {
        let access = match self.selectable(read, session, table) {
            Err(Failure::Refused(error)) if error.code == ErrorCode::PermissionDenied => {
                return Ok(files);
            }
            access => access?,
        };
        let (read, keys) = (&**read, self.keys_of(table, session)?);
        for (at, column) in table.columns.iter().enumerate() {
            if column.data_type != DataType::File {
                continue;
            }
            let reader = access.clone().reader(read)?.only(vec![at])?;
            let wanted: Vec<FileId> = files.iter().copied().collect();
            for wanted in wanted.chunks(RANGES_MAX) {
                let filters = self.file_filters(session, table, column, wanted)?;
                let ranges = ranges::row_ranges(read, &access, &keys, &filters)?.ranges;
                for pair in access.scan(read, &ranges, Direction::Forward) {
                    let (key, stored) = pair?;
                    work::step(1)?;
                    if let Some(row) = reader.visible(&key, &stored)?
                        && let Value::File(cell) = &reader.values(&row)?.1[at]
                        && id_in(cell).is_some_and(|id| files.remove(&id))
                        && files.is_empty()
                    {
                        return Ok(files);
                    }
                }
            }
        }
        Ok(files)
    }

    /// Returns the filters with which the index of a column finds the rows with these files.
    fn file_filters(
        &self,
        session: &Session<'_>,
        table: &Table,
        column: &Column,
        files: &[FileId],
    ) -> Result<Vec<Expr>> {
        let planner = self.expr_planner(session);
        let plan = |table: &Table, text: &str| planner.plan_text(table, text);
        let [id, condition] =
            file_index(column).map(|text| of_text(&plan, table, &text, KeyOrder::default()));
        let (Some(id), Some(condition)) = (id?, condition?) else {
            return Ok(Vec::new());
        };
        let ids = files.iter().map(|file| lit(file.id())).collect();
        Ok(vec![id.expr.in_list(ids, false), condition.expr])
    }
}
