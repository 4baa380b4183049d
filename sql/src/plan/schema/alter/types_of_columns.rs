//! Plans ALTER COLUMN … TYPE.

use sql_catalog::failure::Result;
use sql_syntax::names::fold;
use sql_syntax::statement::TypeChange;
use sqlparser::ast::{CharacterLength, DataType as SqlType, Expr};
use storage::keys::catalog as keys;
use types::schema::{Column, SECOND_DIGITS_MAX, TextLength};
use types::value::DataType;

use super::Edit;
use crate::plan::context::failed;
use crate::plan::draft::json;
use crate::plan::jobs::whole::{self, Large};
use crate::plan::schema::dependents::{drop_views, readers_of_column};
use crate::plan::schema::retype::Retyping;
use crate::plan::user_types::type_users;

impl Edit<'_> {
    /// Changes the types of columns. Writes each row only once, even if several columns change.
    pub fn set_types(&mut self, changes: &[&TypeChange]) -> Result<bool> {
        let (wider, changes): (Vec<&TypeChange>, Vec<&TypeChange>) = changes
            .iter()
            .copied()
            .partition(|change| self.only_allows_more(change));
        for change in &wider {
            let mut columns = self.table.columns.iter_mut();
            if let Some(column) = columns.find(|column| column.name == change.column) {
                column.has_own_name = change.has_own_name;
                column.length = change.length;
                column.second_digits = change.second_digits;
            }
        }
        if !wider.is_empty() {
            self.next_version();
            // A job that fails for another column could not undo these changes.
            self.large = Large::AtOnce;
        }
        for change in &changes {
            self.keep_types_of_literals(change)?;
        }
        let retyping = Retyping::new(self.context, &self.table, &changes)?;
        let Some(retyping) = retyping else {
            return Ok(!wider.is_empty());
        };
        if let Some(job) = self.table.jobs().next() {
            // Wait for the running job, because its steps use the current keys of the rows.
            self.waits_for = Some(job);
            return Ok(false);
        }
        // Only the temporary views of users can be left.
        let mut views = Vec::new();
        for column in (retyping.rewrite.retyped.iter()).filter_map(|(id, _)| self.table.column(*id))
        {
            views.extend(readers_of_column(self.context, &self.table, column)?);
        }
        drop_views(self.context, &mut self.draft, views)?;
        self.copy_rows(retyping)?;
        Ok(true)
    }

    /// Changes the definition of the table and copies all rows, or starts a background job that
    /// does both. No other job may be working on the table.
    pub fn copy_rows(&mut self, retyping: Retyping) -> Result<()> {
        let after = retyping.definition(&self.table);
        // Register the new types now, because a job stores the new definition only at its end.
        type_users::register(self.context, &mut self.draft, &after)?;
        self.draft.require_support(&after);
        let before = std::mem::replace(&mut self.table, after);
        self.check_routes(|part| {
            format!(
                "cannot alter type of a column used in a topic source's {part}; run \
                 ALTER TOPIC … DROP SOURCE first"
            )
        })?;
        let keeps_keys = before.has_primary_key() && before.primary_key == self.table.primary_key;
        if before.schedules_messages() && !keeps_keys {
            let message = "the change gives the rows other keys, so their scheduled messages would \
                           be lost; drop the topic's source with DELIVER AT first";
            return Err(failed(message).into());
        }
        if retyping.may_send {
            self.large = Large::AtOnce;
        }
        let rows = match self.rows.take() {
            Some(rows) => Some(rows),
            None => whole::all_rows(self.context, &mut self.draft, &before, self.large)?,
        };
        self.has_new_rows = rows.as_ref().is_none_or(|rows| !rows.is_empty());
        match rows {
            Some(rows) => {
                let (draft, after) = (&mut self.draft, &mut self.table);
                // If this updates the foreign keys of other tables, end the part too. A new
                // foreign key to such a table would overwrite it with its old definition.
                self.has_new_rows |= retyping.write(self.context, draft, &before, after, rows)?;
                let key = keys::table_version(self.table.id, self.table.schema_version);
                self.draft.put_new(key, json(&self.table));
            }
            None => self.table = retyping.start(self.context, &mut self.draft, before)?,
        }
        Ok(())
    }

    /// Returns true if the change only increases the length or the precision of the column, or uses
    /// another name of its type. All existing values are then still valid.
    fn only_allows_more(&self, change: &TypeChange) -> bool {
        let column = self.table.column_named(&change.column);
        let Some(column) = column.filter(|column| column.domain.is_none()) else {
            return false;
        };
        let is_wider = match (column.length, change.length) {
            (Some(TextLength::Varchar(_)), None) => true,
            (Some(TextLength::Varchar(before)), Some(TextLength::Varchar(after))) => after > before,
            (None, None) if column.second_digits != change.second_digits => {
                let digits = |declared: Option<u8>| declared.unwrap_or(SECOND_DIGITS_MAX);
                digits(change.second_digits) >= digits(column.second_digits)
            }
            (None, None) if column.has_own_name != change.has_own_name => {
                let is_plain = column.enum_type.is_none() && change.type_name.is_none();
                is_plain && column.is_jsonb == change.is_jsonb
            }
            // The length of a CHAR also matters to expressions in the definition of the table, so
            // all rows are written again.
            _ => false,
        };
        let keeps_values = change
            .using
            .as_ref()
            .is_none_or(|using| is_own_text(using, column));
        is_wider && column.data_type == change.data_type && keeps_values
    }
}

/// Returns true if an expression is a cast of a VARCHAR column that shortens none of its values, as
/// migration tools write it after USING.
fn is_own_text(using: &Expr, column: &Column) -> bool {
    let (
        Expr::Cast {
            expr, data_type, ..
        },
        Some(TextLength::Varchar(before)),
    ) = (using, column.length)
    else {
        return false;
    };
    let is_long_enough = match data_type {
        SqlType::Text => true,
        SqlType::Varchar(length) | SqlType::CharacterVarying(length) => match length {
            Some(CharacterLength::IntegerLength { length, .. }) => *length >= u64::from(before),
            other => other.is_none(),
        },
        _ => false,
    };
    is_long_enough
        && column.data_type == DataType::Text
        && matches!(&**expr, Expr::Identifier(name) if fold(name) == column.name)
}
