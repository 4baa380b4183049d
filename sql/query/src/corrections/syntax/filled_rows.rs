//! Casts the row of a table in `jsonb_populate_record(t, …)` to the type of this table. The columns
//! in a plan do not have lengths or domains, which the function must apply.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::LogicalPlan;
use sql_functions::values::composites::{RowType, Shape};
use sql_syntax::names::{self, SYSTEM_COLUMNS};
use sql_syntax::visitors::{flow, visit, visit_mut};
use sqlparser::ast::{
    DataType, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName, Query,
    TableFactor, TableFunctionArgs, Visitor, VisitorMut,
};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;

use super::ordered_sets::cast;
use super::row_fields::record_function;
use crate::tables::stored_rows::ROW_ID;

/// Plans a query that this module has written. Returns `None` if it is invalid.
pub type Plan<'a> = &'a dyn Fn(Query) -> Result<Option<LogicalPlan>>;

/// Adds the casts to a query.
///
/// # Errors
/// Those of `plan`.
pub fn add_casts(query: &mut Query, plan: Plan<'_>) -> Result<()> {
    let mut tables = Tables::default();
    let _: ControlFlow<()> = visit(query, &mut tables);
    let mut caster = Caster {
        tables,
        checked: BTreeMap::new(),
        plan,
    };
    visit_mut(query, &mut caster)
        .break_value()
        .map_or(Ok(()), Err)
}

/// Collects the tables of a query and of its subqueries.
#[derive(Default)]
struct Tables {
    /// The table for each name in FROM. `None` if the name is ambiguous or not a plain table.
    named: BTreeMap<String, Option<ObjectName>>,
    /// The names of WITH queries, which hide tables.
    hidden: BTreeSet<String>,
}

impl Visitor for Tables {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        let parts = query.with.iter().flat_map(|with| &with.cte_tables);
        self.hidden
            .extend(parts.map(|part| names::fold(&part.alias.name)));
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        let alias = names::alias_of(factor);
        let table = match factor {
            TableFactor::Table {
                name, args: None, ..
            } => Some(name),
            _ => None,
        };
        let name = alias.map(|alias| names::fold(&alias.name));
        if let Some(name) = name.or_else(|| table.and_then(names::last_part)) {
            let table = table.filter(|_| alias.is_none_or(|alias| alias.columns.is_empty()));
            let known = self.named.entry(name).or_insert_with(|| table.cloned());
            if known.as_ref() != table {
                *known = None;
            }
        }
        ControlFlow::Continue(())
    }
}

/// Adds the casts to the calls of a query.
struct Caster<'a> {
    tables: Tables,
    /// The result of [`Caster::needs_cast`] for each name in FROM so far.
    checked: BTreeMap<String, bool>,
    plan: Plan<'a>,
}

impl Caster<'_> {
    fn call(&mut self, function: &ObjectName, args: &mut [FunctionArg]) -> Result<()> {
        let ([FunctionArg::Unnamed(row), _], Some(_)) = (args, record_function(function)) else {
            return Ok(());
        };
        let name = match &*row {
            FunctionArgExpr::Expr(Expr::Identifier(name)) => Some(names::fold(name)),
            FunctionArgExpr::QualifiedWildcard(name) => names::last_part(name),
            _ => None,
        };
        let name = name.unwrap_or_default();
        let Some(Some(table)) = self.tables.named.get(&name).cloned() else {
            return Ok(());
        };
        let needs_cast = match self.checked.get(&name) {
            Some(needs_cast) => *needs_cast,
            None => self.needs_cast(&name, &table)?,
        };
        if needs_cast {
            let value = Expr::Identifier(Ident::with_quote('"', &name));
            *row = FunctionArgExpr::Expr(cast(value, DataType::Custom(table, Vec::new())));
        }
        self.checked.insert(name, needs_cast);
        Ok(())
    }

    /// Returns true if a column of the table has a modifier; see [`has_modifier`]. Returns false if
    /// the table's type has other fields than its row, as in a view that is older than a column.
    fn needs_cast(&self, alias: &str, table: &ObjectName) -> Result<bool> {
        let is_hidden = |name: String| self.tables.hidden.contains(&name);
        let text = format!("SELECT NULL::{table} AS \"$type\", * FROM {table}");
        let parser = Parser::new(&PostgreSqlDialect {}).try_with_sql(&text);
        let planned = match parser.and_then(|mut parser| parser.parse_query()) {
            Ok(query) if !names::last_part(table).is_some_and(is_hidden) => (self.plan)(*query)?,
            _ => None,
        };
        let Some(plan) = planned else {
            return Ok(false);
        };
        let mut fields = plan.schema().fields().iter();
        let row = match fields.next().map(|field| field.data_type()) {
            Some(ArrowType::Struct(fields)) => RowType::of(fields),
            _ => None,
        };
        let columns = fields.map(|field| field.name().as_str());
        let columns = columns.filter(|name| *name != ROW_ID && !SYSTEM_COLUMNS.contains(name));
        Ok(row.is_some_and(|row| {
            let names = || row.fields.iter().map(|(name, _)| name.as_str());
            // A column with the name of the table takes precedence over the row.
            names().eq(columns)
                && names().all(|name| name != alias)
                && row.fields.iter().any(|(_, field)| has_modifier(field))
        }))
    }
}

/// Returns true if a cast can check or change the values of a field: it has a length or precision,
/// is JSONB, or is not of a plain type.
fn has_modifier(field: &Shape) -> bool {
    let Shape::Plain(column) = field else {
        return true;
    };
    column.is_jsonb
        || column.length.is_some()
        || column.second_digits.is_some()
        || matches!(column.data_type, types::value::DataType::Numeric(Some(_)))
}

impl VisitorMut for Caster<'_> {
    type Break = DataFusionError;

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Self::Break> {
        match factor {
            TableFactor::Table {
                name,
                args: Some(TableFunctionArgs { args, .. }),
                ..
            }
            | TableFactor::Function { name, args, .. } => flow(self.call(name, args)),
            _ => ControlFlow::Continue(()),
        }
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Self::Break> {
        if let Expr::Function(function) = expr
            && let FunctionArguments::List(list) = &mut function.args
        {
            return flow(self.call(&function.name, &mut list.args));
        }
        ControlFlow::Continue(())
    }
}
