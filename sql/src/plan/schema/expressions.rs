//! The expressions in the definition of a table: those of CHECK constraints, generated columns,
//! indexes and topic sources.

use std::ops::ControlFlow;
use std::sync::Arc;

use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_functions::time_zone;
use sql_functions::values::cast_pairs::is_assignable;
use sql_functions::values::enums;
use sql_query::CompiledExpr;
use sql_syntax::names::fold;
use sql_syntax::parse::{self, columns_in};
use sql_syntax::statement::ColumnDefinition;
use sql_syntax::visitors::{has_subquery, visit_expressions};
use sqlparser::ast::Expr;
use types::schema::{Check, Column, Index, Route, Table};
use types::value::DataType;
use types::{Error, ErrorCode, SqlState};

use super::columns::literal_default;
use crate::limits::TABLE_EXPRESSION_MAX_BYTES;
use crate::plan::context::{Context, invalid};
use crate::plan::prepared::{Condition, Prepared, PreparedCheck, PreparedRoute, PreparedTrigger};
use crate::plan::rows::index_entries::PreparedIndex;
use crate::plan::user_types::type_users::with_namespaces;

/// Name of a generated column's expression in error messages.
const GENERATED: &str = "column generation expression";

/// Returns the text of an expression for the definition of a table. `place` names the part of the
/// definition.
///
/// # Errors
/// `INVALID_SQL` if it contains a subquery; `INVALID_INPUT` if it is too long.
pub(in crate::plan) fn expression_text(expr: &Expr, place: &str) -> types::Result<String> {
    if has_subquery(expr) {
        let message = format!("cannot use subquery in {place}");
        return Err(Error::new(ErrorCode::InvalidSql, message));
    }
    let text = parse::expression_text(expr)?;
    if text.len() > TABLE_EXPRESSION_MAX_BYTES {
        let message = format!(
            "the expression of a {place} can have at most {TABLE_EXPRESSION_MAX_BYTES} bytes"
        );
        return Err(invalid(message));
    }
    Ok(text)
}

/// Same as [`expression_text`], for a table in this namespace. The text contains the namespaces of
/// types in other ones, so that it does not depend on the `search_path` of a session.
pub(super) fn text_in(
    context: &Context<'_>,
    namespace: &str,
    expr: &Expr,
    place: &str,
) -> Result<String> {
    let expr = with_namespaces(context, expr, Some(namespace))?;
    Ok(expression_text(&expr, place)?)
}

/// Returns the text of a generated column's expression for the definition of a table in this
/// namespace.
pub(super) fn generated_text(
    context: &Context<'_>,
    definition: &ColumnDefinition,
    namespace: &str,
) -> Result<Option<String>> {
    let expr = definition.generated.as_deref();
    expr.map(|expr| text_in(context, namespace, expr, GENERATED))
        .transpose()
}

/// Returns true if an expression from the definition of a table uses the whole row, which has the
/// name of the table.
pub(super) fn uses_row(table: &Table, text: &str) -> types::Result<bool> {
    let is_column = table.column_named(&table.name).is_some();
    let found = visit_expressions(&parse::expression(text)?, |expr| match expr {
        Expr::Identifier(name) if !is_column && fold(name) == table.name => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    Ok(found.is_break())
}

/// Returns the session for expressions in the definition of a table. Types without a namespace are
/// looked up only in the namespace of the table, and not in those that the caller has selected.
fn in_table<'a>(context: &Context<'a>, table: &'a Table) -> Session<'a> {
    context.session.within(&table.namespace)
}

/// Compiles an expression from the definition of a table in the time zone UTC, so that its values
/// are the same in all sessions.
pub(in crate::plan) fn compile_in_utc(
    context: &Context<'_>,
    table: &Table,
    text: &str,
) -> types::Result<CompiledExpr> {
    let expr = parse::expression(text)?;
    let (engine, session) = (&context.planner.engine, in_table(context, table));
    let compile = || engine.compile(table, &expr, &session, &[]);
    if !time_zone::is_utc() {
        // This expression belongs to a new definition, because `prepared` compiles existing ones in
        // UTC.
        time_zone::begin_definition();
        compile()?;
        time_zone::end_definition()?;
    }
    time_zone::in_utc(compile)
}

/// Compiles an expression from the definition of a table.
///
/// # Errors
/// `INVALID_SQL` if the expression does not depend on the columns of a row alone. `problem` is the
/// message if it depends on the session.
pub(super) fn compile(
    context: &Context<'_>,
    table: &Table,
    text: &str,
    problem: &str,
) -> types::Result<CompiledExpr> {
    let compiled = compile_in_utc(context, table, text)?;
    match compiled.depends_on_session() {
        true => Err(Error::new(ErrorCode::InvalidSql, problem)),
        false => Ok(compiled),
    }
}

/// Compiles the condition of a CHECK constraint. If it depends on the time or the session, the
/// result is valid only for this statement.
///
/// # Errors
/// `INVALID_SQL` if it is not a condition on the columns of a row, or if it is volatile.
pub(super) fn compile_check(
    context: &Context<'_>,
    table: &Table,
    condition: &str,
) -> types::Result<CompiledExpr> {
    let compiled = compile_in_utc(context, table, condition)?;
    compiled.check_condition("CHECK")?;
    let problem = if compiled.is_volatile() {
        "calls a volatile function, such as random or clock_timestamp; check the value in the \
         application, or use now() for the time"
    } else if compiled.has_relative_time() {
        // PostgreSQL would replace the literal with the time at which the constraint is created.
        "contains a literal such as 'today'; use CURRENT_DATE or now()"
    } else {
        return Ok(compiled);
    };
    let message = format!("not supported: a CHECK constraint that {problem}");
    Err(SqlState::Unsupported.invalid(message))
}

/// Returns true if a condition can have another value in another time zone, as `at::date` does.
pub(super) fn uses_session_zone(
    context: &Context<'_>,
    table: &Table,
    text: &str,
) -> types::Result<bool> {
    // Conversions that change nothing in UTC appear only in other zones.
    let _zone = time_zone::TimeZone::parse("1")?.enter();
    Ok(compile_for_session(context, table, &parse::expression(text)?)?.uses_zone())
}

/// Compiles the condition of an existing CHECK constraint, to check rows in this statement.
pub(in crate::plan) fn compile_stored_check(
    context: &Context<'_>,
    table: &Table,
    check: &Check,
) -> types::Result<CompiledExpr> {
    match check.depends_on_session {
        true => compile_for_session(context, table, &parse::expression(&check.condition)?),
        false => time_zone::in_utc(|| compile_check(context, table, &check.condition)),
    }
}

/// Compiles a condition for which [`Check::depends_on_session`] is true, with the time, the user
/// and the time zone of this statement. Uses UTC instead if the condition contains a time without
/// an offset, which must have the same meaning in all sessions.
pub(in crate::plan) fn compile_for_session(
    context: &Context<'_>,
    table: &Table,
    condition: &Expr,
) -> types::Result<CompiledExpr> {
    let (engine, session) = (&context.planner.engine, in_table(context, table));
    let compile = || engine.compile(table, condition, &session, &[]);
    time_zone::begin_definition();
    let compiled = compile()?;
    match time_zone::end_definition() {
        Ok(()) => Ok(compiled),
        Err(_has_local_time) => time_zone::in_utc(compile),
    }
}

/// Compiles the expression of a generated column. Returns `None` for other columns.
///
/// # Errors
/// `INVALID_SQL` if the expression uses a generated column or the whole row, or has another type
/// than the column.
pub(super) fn compile_generated(
    context: &Context<'_>,
    table: &Table,
    column: &Column,
) -> types::Result<Option<CompiledExpr>> {
    let Some(text) = &column.generated else {
        return Ok(None);
    };
    let wrong = |message: String| Error::new(ErrorCode::InvalidSql, message);
    let columns = columns_in(table, text)?;
    let mut used = columns.iter().filter_map(|id| table.column(*id));
    if let Some(generated) = used.find(|column| column.generated.is_some()) {
        let name = &generated.name;
        return Err(wrong(format!(
            "cannot use generated column \"{name}\" in {GENERATED}"
        )));
    }
    if uses_row(table, text)? {
        let message = "cannot use whole-row variable in column generation expression";
        return Err(wrong(message.to_owned()));
    }
    let problem = "generation expression is not immutable";
    let compiled = compile(context, table, text, problem)?;
    // NULL has no type of its own.
    if !text.eq_ignore_ascii_case("null") && !is_assignable(compiled.data_type(), column.data_type)
    {
        return Err(SqlState::UndefinedColumn.invalid(format!(
            "column \"{}\" is of type {} but default expression is of type {}",
            column.name,
            enums::type_name(column),
            compiled.data_type().name().postgres
        )));
    }
    Ok(Some(compiled))
}

/// Compiles an expression of a topic source, as it is stored in the route. `clause` is one of those
/// of [`Route::texts`]. The result for DELIVER AT may be valid only for this statement.
///
/// # Errors
/// `INVALID_SQL` if it does not have the type that the clause needs, or depends on more than the
/// columns of a single row. DELIVER AT may also depend on the time of the statement.
pub(in crate::plan) fn compile_route_text(
    context: &Context<'_>,
    table: &Table,
    clause: &str,
    text: &str,
) -> types::Result<CompiledExpr> {
    let compiled = compile_in_utc(context, table, text)?;
    if clause == "WHERE" {
        compiled.check_condition(clause)?;
    }
    let is_time = matches!(
        compiled.data_type(),
        DataType::Timestamp | DataType::DateTime | DataType::Date
    );
    let problem = match clause {
        "DELIVER AT" if !is_time => format!(
            "must be a timestamp or a date, not {}",
            compiled.data_type().name().postgres
        ),
        "DELIVER AT" if compiled.is_volatile() || compiled.has_relative_time() => {
            "cannot use a random value, clock_timestamp or a literal such as 'today'; use now(), \
             or a column with a default"
                .to_owned()
        }
        "PRIORITY" if !is_priority(compiled.data_type()) => format!(
            "must be a number, not {}",
            compiled.data_type().name().postgres
        ),
        "WHERE" | "KEY" | "TENANT" | "PRIORITY" if compiled.depends_on_session() => {
            "cannot depend on the time, the user or a random value".to_owned()
        }
        _ => return Ok(compiled),
    };
    let message = format!("the {clause} of a topic's source {problem}");
    Err(Error::new(ErrorCode::InvalidSql, message))
}

fn is_priority(data_type: DataType) -> bool {
    data_type.is_whole()
        || matches!(
            data_type,
            DataType::Float | DataType::Double | DataType::Decimal { .. } | DataType::Numeric(_)
        )
}

fn prepare_route(
    context: &Context<'_>,
    table: &Table,
    route: &Route,
) -> types::Result<PreparedRoute> {
    let mut prepared = PreparedRoute::default();
    for (clause, text) in route.texts() {
        let compiled = compile_route_text(context, table, clause, text).map_err(in_route)?;
        match clause {
            "WHERE" => prepared.filter = Some(compiled),
            "KEY" => prepared.key.push(compiled),
            "TENANT" => prepared.tenant = Some(compiled),
            "PRIORITY" => prepared.priority = Some(compiled),
            _ => prepared.deliver_at = Some(compiled).filter(|at| !at.depends_on_session()),
        }
    }
    Ok(prepared)
}

/// Returns the data that is derived from a table's record, from the planner's cache if possible.
pub(in crate::plan) fn prepared(
    context: &Context<'_>,
    table: &Found<Table>,
) -> types::Result<Arc<Prepared>> {
    let prepared = &context.planner.prepared;
    prepared.get(table, || {
        time_zone::in_utc(|| prepare(context, &table.record))
    })
}

fn prepare(context: &Context<'_>, table: &Arc<Table>) -> types::Result<Prepared> {
    let route = |route| prepare_route(context, table, route);
    let routes: types::Result<Vec<_>> = table.routes.iter().map(route).collect();
    let literals: types::Result<Vec<_>> = table
        .columns
        .iter()
        .map(|column| literal_default(context, column))
        .collect();
    let generated = table.columns.iter().enumerate().filter_map(|(at, column)| {
        let expr = compile_generated(context, table, column).transpose()?;
        Some(expr.map(|expr| (at, expr)))
    });
    let generated: types::Result<Vec<_>> = generated.collect();
    let positions = |ids: &[u32]| -> Vec<usize> {
        ids.iter()
            .filter_map(|id| table.columns.iter().position(|column| column.id == *id))
            .collect()
    };
    // An expression may be invalid, because an older version of the server may have accepted it.
    let index = |index: &Index| {
        let compile = |text: &str, problem: &str| compile(context, table, text, problem);
        PreparedIndex::new(table, index, compile).map_err(|mut error| {
            error.message = format!(
                "the index \"{}\" is invalid: {}; drop it with DROP INDEX",
                index.name, error.message
            );
            error
        })
    };
    let indexes: types::Result<Vec<_>> = table.indexes.iter().map(index).collect();
    let mut by_id: Vec<usize> = (0..table.columns.len()).collect();
    by_id.sort_by_key(|at| table.columns[*at].id);
    Ok(Prepared {
        routes: routes?,
        checks: prepare_checks(context, table)?,
        generated: generated?,
        triggers: PreparedTrigger::all(table)?,
        literals: literals?,
        primary_key: positions(&table.primary_key),
        indexes: indexes?,
        by_id,
        table: Arc::clone(table),
    })
}

/// Compiles the constraints of domains, and then the CHECK constraints of a table. PostgreSQL
/// checks the latter in the order of their names.
fn prepare_checks(context: &Context<'_>, table: &Table) -> types::Result<Vec<PreparedCheck>> {
    let mut prepared = Vec::new();
    for (at, column) in table.columns.iter().enumerate() {
        let Some(domain) = &column.domain else {
            continue;
        };
        let engine = &context.planner.engine;
        let constraints = engine.compile_domain(domain, &context.session)?.into_iter();
        prepared.extend(constraints.map(|(condition, violation)| PreparedCheck {
            condition: Condition::Column(at, condition),
            is_valid: true,
            violation,
        }));
    }
    let mut checks: Vec<&Check> = table.checks.iter().collect();
    checks.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    for check in checks {
        // The condition may be invalid, because an older version of the server may have accepted
        // it.
        let compile = || {
            compile_check(context, table, &check.condition).map_err(|mut error| {
                error.message = format!(
                    "the CHECK constraint \"{}\" is invalid: {}; drop it with ALTER TABLE … DROP \
                     CONSTRAINT",
                    check.name, error.message
                );
                error
            })
        };
        let message = format!(
            "new row for relation \"{}\" violates check constraint \"{}\"",
            table.name, check.name
        );
        prepared.push(PreparedCheck {
            condition: match check.depends_on_session {
                true => Condition::OfSession(Box::new(parse::expression(&check.condition)?)),
                false => Condition::Row(compile()?),
            },
            is_valid: check.is_valid() && !super::zoned::may_lapse(table, check),
            violation: Error::new(ErrorCode::CheckViolation, message)
                .of_table(&table.name)
                .of_constraint(&check.name),
        });
    }
    Ok(prepared)
}

/// Adds an explanation to an error in a route's expression. It was valid when the route was
/// created, perhaps by an older version of the server.
fn in_route(mut error: types::Error) -> types::Error {
    error.message = format!(
        "the WHERE of a topic's source on this table is invalid: {}; replace the source with \
         ALTER TOPIC … DROP SOURCE and ADD SOURCE",
        error.message
    );
    error
}
