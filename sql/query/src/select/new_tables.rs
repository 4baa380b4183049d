//! Runs the query of CREATE TABLE … AS, and finds the types of the new columns.

use std::sync::Arc;

use datafusion::arrow::datatypes::Field;
use datafusion::common::Column;
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::{Expr, LogicalPlan};
use sql_catalog::answer::{ResultColumn, Rows};
use sql_catalog::failure::Result;
use sql_catalog::session::{Param, Session};
use sql_catalog::work;
use sql_functions::values::convert::{self, RECORD, TYPE_KEY};
use sql_functions::values::lists;
use sqlparser::ast;
use storage::Snapshot;
use types::SqlState;
use types::schema::TextLength;
use types::value::DataType;

use crate::corrections::rewrite::conversion::{is_conversion, is_jsonb};
use crate::corrections::syntax::params;
use crate::engine::{QueryEngine, result_columns};
use crate::tables::provider::StoredTable;

/// The parts of a column's type that a result does not show, for a new table or view.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Declared {
    /// The length of a VARCHAR(n) or CHAR(n).
    pub length: Option<TextLength>,
    /// The precision of a type such as TIMESTAMP(n).
    pub second_digits: Option<u8>,
    /// True for JSONB, whose values are normalized.
    pub is_jsonb: bool,
}

impl QueryEngine {
    /// Returns the columns of a new view with this query.
    ///
    /// # Errors
    /// Those of [`QueryEngine::columns`].
    pub async fn columns_for_view(
        &self,
        read: Arc<dyn Snapshot>,
        query: &ast::Query,
        session: &Session<'_>,
    ) -> Result<Vec<(ResultColumn, Declared)>> {
        work::long()?;
        let planned = self.plan_query(&read, query, session, &[]).await?;
        let columns = result_columns(&planned.logical, query);
        let declared = all_declared(&planned.logical, &columns);
        Ok(columns.into_iter().zip(declared).collect())
    }

    /// Returns the rows of a query for a new table, which gets the columns of the result. Runs the
    /// query as [`QueryEngine::select`] does, or only plans it if `with_data` is false.
    ///
    /// # Errors
    /// Those of [`QueryEngine::select`], and `INVALID_SQL` if a column has a type that exists only
    /// in queries.
    pub async fn rows_for_table(
        &self,
        read: Arc<dyn Snapshot>,
        query: &ast::Query,
        session: &Session<'_>,
        params: &[Param],
        with_data: bool,
    ) -> Result<(Rows, Vec<Declared>)> {
        work::long()?;
        params::check_count(params::highest(query)?, params)?;
        let planned = self.plan_query(&read, query, session, params).await?;
        let columns = result_columns(&planned.logical, query);
        let fields = planned.logical.schema().fields().iter();
        for (field, column) in fields.zip(&columns) {
            if let Some(other) = type_only_in_queries(field) {
                let name = &column.name;
                let message = format!(
                    "not supported: a table with column \"{name}\" of type {other}; cast it to text"
                );
                return Err(SqlState::Unsupported.invalid(message).into());
            }
        }
        let is_calculated = |at: &usize| {
            matches!(columns[*at].data_type, DataType::Decimal { .. })
                && !has_declared_digits(&planned.logical, *at)
        };
        let calculated: Vec<usize> = (0..columns.len()).filter(is_calculated).collect();
        let declared = all_declared(&planned.logical, &columns);
        let mut rows = if with_data {
            let running = self.run(planned.logical, planned.physical, columns, session.user);
            running.await?
        } else {
            let rows = Vec::new();
            Rows {
                columns: columns.into(),
                rows,
            }
        };
        // Rows that are inserted later can have other digits, as in PostgreSQL.
        rows.columns.change(|columns| {
            for at in calculated {
                columns[at].data_type = DataType::Numeric(None);
            }
        });
        Ok((rows, declared))
    }
}

fn all_declared(plan: &LogicalPlan, columns: &[ResultColumn]) -> Vec<Declared> {
    let of_column = |(at, column): (usize, &ResultColumn)| {
        let declared = declared(plan, at, column.data_type).unwrap_or_default();
        let length = declared.length;
        let other = length.filter(|length| !matches!(length, TextLength::Char(_)));
        Declared {
            length: column.char_length.map(TextLength::Char).or(other),
            ..declared
        }
    };
    columns.iter().enumerate().map(of_column).collect()
}

/// Returns the length and the precision of the table's column from which the values of a result
/// column with this type come unchanged. Returns `None` if there is no such column.
fn declared(plan: &LogicalPlan, at: usize, of: DataType) -> Option<Declared> {
    let column = match plan {
        LogicalPlan::TableScan(scan) => {
            let provider = source_as_provider(&scan.source).ok()?;
            let table = provider.downcast_ref::<StoredTable>()?.definition();
            let column = table.column_named(plan.schema().field(at).name())?;
            // The plan does not show casts of these types that only remove the length or precision.
            let may_be_cast = matches!(of, DataType::Array(_) | DataType::Interval);
            return (column.data_type == of && !may_be_cast).then_some(Declared {
                length: column.length,
                second_digits: column.second_digits,
                is_jsonb: column.is_jsonb,
            });
        }
        LogicalPlan::SubqueryAlias(alias) => return declared(&alias.input, at, of),
        LogicalPlan::Union(union) => {
            let mut inputs = union.inputs.iter().map(|input| declared(input, at, of));
            let first = inputs.next()?;
            return first.filter(|_| inputs.all(|other| other == first));
        }
        LogicalPlan::RecursiveQuery(_) => return None,
        LogicalPlan::Projection(projection) => {
            let mut expr = &projection.expr[at];
            while let Expr::Alias(alias) = expr {
                expr = &alias.expr;
            }
            // A part of JSONB is JSONB, too.
            while let Expr::ScalarFunction(call) = expr
                && let ("->" | "#>", [whole, _]) = (call.func.name(), call.args.as_slice())
            {
                expr = whole;
            }
            if of == DataType::Json && is_jsonb(expr) {
                return Some(Declared {
                    is_jsonb: true,
                    ..Declared::default()
                });
            }
            expr.try_as_col()?.clone()
        }
        _ => Column::from(plan.schema().qualified_field(at)),
    };
    plan.inputs().into_iter().find_map(|input| {
        let at = input.schema().maybe_index_of_column(&column)?;
        declared(input, at, of)
    })
}

/// Returns true if the values of a column come unchanged from the column of a table, or from a
/// cast. Their type then has a precision and a scale that a statement has declared.
fn has_declared_digits(plan: &LogicalPlan, at: usize) -> bool {
    let column = match plan {
        LogicalPlan::TableScan(_) => return true,
        LogicalPlan::SubqueryAlias(alias) => return has_declared_digits(&alias.input, at),
        LogicalPlan::Union(union) => {
            let mut inputs = union.inputs.iter();
            return inputs.all(|input| has_declared_digits(input, at));
        }
        LogicalPlan::Projection(projection) => {
            let mut expr = &projection.expr[at];
            while let Expr::Alias(alias) = expr {
                expr = &alias.expr;
            }
            match expr {
                Expr::Column(column) => column.clone(),
                other => return is_conversion(other),
            }
        }
        _ => Column::from(plan.schema().qualified_field(at)),
    };
    plan.inputs().into_iter().any(|input| {
        let at = input.schema().maybe_index_of_column(&column);
        at.is_some_and(|at| has_declared_digits(input, at))
    })
}

/// Returns the name of the field's type if it exists only in queries, and not in tables.
fn type_only_in_queries(field: &Field) -> Option<&str> {
    let tag = field.metadata().get(TYPE_KEY).map(String::as_str);
    if convert::is_nested(field.data_type()) && lists::element_of(field).is_none() {
        return Some("array of arrays");
    }
    // Values of types such as `regclass` are numbers, which queries show as names.
    tag.filter(|tag| tag.starts_with("reg") || *tag == RECORD)
}
