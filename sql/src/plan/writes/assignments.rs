//! The assignments of SET, in UPDATE, ON CONFLICT DO UPDATE and MERGE.

use sql_query::CompiledExpr;
use sql_syntax::names::SEQUENCE_FUNCTIONS;
use sql_syntax::parse;
use sql_syntax::statement::{Assignment, InsertValue};
use sqlparser::ast::Expr;
use types::limits::ROWS_PER_STATEMENT_MAX_BYTES;
use types::schema::{Column, DefaultExpr, Table, TableKind};
use types::value::Value;
use types::{Error, ErrorCode, SqlState};

use crate::plan::context::failed;
use crate::plan::rows::RowWriter;
use crate::plan::rows::triggers::Event;
use crate::plan::schema::columns::{column_position, is_always_identity};

/// The compiled assignments of SET.
pub(in crate::plan) struct Assignments {
    /// The position of each column and its new value. `None` stands for DEFAULT. They have the
    /// order of the table's columns, in which PostgreSQL calls functions such as `nextval`.
    sets: Vec<(usize, Option<CompiledExpr>)>,
    /// True if one value may depend on the numbers that another one has taken from a sequence. One
    /// row is then completed before the next one.
    by_row: bool,
}

impl Assignments {
    /// Compiles the assignments of a statement.
    ///
    /// # Errors
    /// `INVALID_SQL` if an expression is invalid, or if [`check_assigned`] refuses a column.
    pub fn new(
        table: &Table,
        assignments: &[Assignment],
        compile: impl Fn(&Expr) -> types::Result<CompiledExpr>,
    ) -> types::Result<Assignments> {
        for assignment in assignments {
            if let InsertValue::Expr(_) = &assignment.value {
                let at = column_position(table, &assignment.column)?;
                check_assigned(&table.columns[at])?;
            }
        }
        Assignments::unchecked(table, assignments, compile)
    }

    /// Does the same as [`Assignments::new`], but without [`check_assigned`]. This is for ALTER
    /// COLUMN … TYPE, which must also convert the values of identity columns.
    pub fn unchecked(
        table: &Table,
        assignments: &[Assignment],
        compile: impl Fn(&Expr) -> types::Result<CompiledExpr>,
    ) -> types::Result<Assignments> {
        let mut sets = Vec::with_capacity(assignments.len());
        let mut sequence_calls = 0;
        for assignment in assignments {
            let at = column_position(table, &assignment.column)?;
            match &assignment.value {
                // A generated column needs no assignment, because its value is always computed.
                InsertValue::Default if table.columns[at].generated.is_some() => {}
                InsertValue::Default => {
                    sequence_calls += default_sequence_calls(&table.columns[at])?;
                    sets.push((at, None));
                }
                InsertValue::Expr(expr) => {
                    sequence_calls += parse::count_calls(expr, &SEQUENCE_FUNCTIONS);
                    sets.push((at, Some(compile(expr)?)));
                }
            }
        }
        sets.sort_by_key(|(at, _)| *at);
        let by_row = sequence_calls > 1;
        Ok(Assignments { sets, by_row })
    }

    /// Checks the total size of the constants in SET if they are written to this number of rows.
    ///
    /// # Errors
    /// `VALUE_TOO_LARGE` if it exceeds [`ROWS_PER_STATEMENT_MAX_BYTES`].
    pub fn check_size(&self, rows: usize) -> types::Result<()> {
        let expressions = self.sets.iter().filter_map(|(_, expr)| expr.as_ref());
        let row_bytes: usize = expressions.map(CompiledExpr::constant_bytes).sum();
        check_written(row_bytes.saturating_mul(rows))
    }

    /// Returns true if the column at this position may get another value each time that the
    /// assignments are applied to the same row.
    pub fn is_volatile(&self, column: usize) -> bool {
        let mut sets = self.sets.iter().filter(|(at, _)| *at == column);
        sets.any(|(_, expr)| expr.as_ref().is_none_or(CompiledExpr::is_volatile))
    }

    /// Returns the rows with their new values. All expressions use the old values.
    pub fn apply(
        &self,
        writer: &RowWriter<'_>,
        rows: &[Vec<Value>],
    ) -> types::Result<Vec<Vec<Value>>> {
        let mut updated = rows.to_vec();
        if self.by_row {
            // The limit for the results of functions only sees one row here, so add up the sizes.
            let mut bytes = 0;
            for (old, new) in rows.chunks(1).zip(updated.chunks_mut(1)) {
                self.assign(writer, old, new)?;
                let assigned = self.sets.iter().map(|(at, _)| new[0][*at].text_bytes());
                bytes += assigned.sum::<usize>();
                check_written(bytes)?;
            }
        } else if !rows.is_empty() {
            self.assign(writer, rows, &mut updated)?;
        }
        let set: Vec<usize> = match writer.triggers.is_on {
            true => self.sets.iter().map(|(at, _)| *at).collect(),
            false => Vec::new(),
        };
        writer.complete(
            &mut updated,
            Event::Update {
                old: rows,
                columns: &set,
            },
        )?;
        Ok(updated)
    }

    /// Stores the new values of `rows` in `updated`, one column after the other.
    fn assign(
        &self,
        writer: &RowWriter<'_>,
        rows: &[Vec<Value>],
        updated: &mut [Vec<Value>],
    ) -> types::Result<()> {
        for (at, expr) in &self.sets {
            let values = match expr {
                Some(expr) => expr.eval(rows)?,
                None => {
                    let default = |_: &Vec<Value>| writer.default(*at);
                    rows.iter().map(default).collect::<types::Result<_>>()?
                }
            };
            for (row, value) in updated.iter_mut().zip(values) {
                row[*at] = writer.given(value, *at)?;
            }
        }
        Ok(())
    }
}

/// Returns the number of calls of functions such as `nextval` in the default of a column.
fn default_sequence_calls(column: &Column) -> types::Result<usize> {
    Ok(match column.effective_default() {
        Some(DefaultExpr::NextVal(_) | DefaultExpr::Identity { .. }) => 1,
        Some(DefaultExpr::Expression(text)) => {
            parse::count_calls(&parse::expression(text)?, &SEQUENCE_FUNCTIONS)
        }
        _ => 0,
    })
}

/// Returns `VALUE_TOO_LARGE` if `bytes` exceeds [`ROWS_PER_STATEMENT_MAX_BYTES`].
fn check_written(bytes: usize) -> types::Result<()> {
    if bytes <= ROWS_PER_STATEMENT_MAX_BYTES {
        return Ok(());
    }
    let message = format!(
        "statement writes more than {ROWS_PER_STATEMENT_MAX_BYTES} bytes of rows; split it into \
         smaller ones"
    );
    Err(Error::new(ErrorCode::ValueTooLarge, message))
}

/// Returns `SQL_EXECUTION_ERROR` for a STREAM table, whose rows cannot be changed.
pub(in crate::plan) fn check_kind(table: &Table) -> types::Result<()> {
    // `RowWriter` has another error for a table in memory, whose rows cannot be deleted either.
    if table.kind != TableKind::Stream || table.is_relayed() {
        return Ok(());
    }
    let message = format!(
        "cannot update table \"{}\": rows of STREAM tables can only be inserted and deleted",
        table.name
    );
    Err(failed(message))
}

/// Returns `INVALID_SQL` if an UPDATE can only set the column to DEFAULT.
pub(super) fn check_assigned(column: &Column) -> types::Result<()> {
    if column.generated.is_none() && !is_always_identity(column) {
        return Ok(());
    }
    let message = format!("column \"{}\" can only be updated to DEFAULT", column.name);
    Err(SqlState::GeneratedAlways.invalid(message))
}
