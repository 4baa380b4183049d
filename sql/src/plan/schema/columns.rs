//! The columns in the definition of a table, and the values of their defaults.

use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_functions::time_zone;
use sql_functions::values::assignment::assign;
use sql_functions::values::cast_pairs::is_assignable;
use sql_functions::values::enums;
use sql_query::CompiledExpr;
use sql_syntax::names::{SYSTEM_COLUMNS, check_new};
use sql_syntax::parse;
use sql_syntax::statement::ColumnDefinition;
use sql_syntax::visitors::has_subquery;
use sqlparser::ast::Expr;
use types::SqlState;
use types::ids::ColumnId;
use types::schema::{Column, DefaultExpr, Role, Table};
use types::value::{DataType, Value};

use super::expressions::generated_text;
use crate::limits::TABLE_EXPRESSION_MAX_BYTES;
use crate::plan::context::{Context, invalid, no_column};
use crate::plan::prepared::Prepared;
use crate::plan::user_types::type_texts::{cast_type, names_user_type};
use crate::plan::user_types::type_users::{set_type, with_namespaces};

/// Fields that payloads of messages contain in addition to the columns.
const PAYLOAD_FIELDS: [&str; 2] = ["_table", "_deleted"];

/// Returns the position of a column in the table.
pub(in crate::plan) fn column_position(table: &Table, name: &str) -> types::Result<usize> {
    table
        .columns
        .iter()
        .position(|column| column.name == *name)
        .ok_or_else(|| no_column(table, name))
}

/// Returns true for a column that is GENERATED ALWAYS AS IDENTITY.
pub(in crate::plan) fn is_always_identity(column: &Column) -> bool {
    matches!(
        &column.default,
        Some(DefaultExpr::Identity { always: true, .. })
    )
}

/// Returns the column that a statement defines, for a table or domain in this namespace.
///
/// # Errors
/// `INVALID_SQL` if its type does not exist, and the errors of [`check_column`].
pub(in crate::plan) fn new_column(
    context: &Context<'_>,
    definition: &ColumnDefinition,
    id: ColumnId,
    namespace: &str,
) -> Result<Column> {
    let mut column = Column {
        id,
        name: definition.name.clone(),
        data_type: definition.data_type,
        is_float: definition.is_float,
        is_jsonb: definition.is_jsonb,
        has_own_name: definition.has_own_name,
        length: definition.length,
        second_digits: definition.second_digits,
        enum_type: None,
        domain: None,
        nullable: definition.nullable,
        checked_by: None,
        default: None,
        generated: generated_text(context, definition, namespace)?,
        missing: None,
        comment: None,
    };
    set_type(context, &mut column, definition.type_name.as_ref())?;
    set_default(context, &mut column, definition.default.clone())?;
    check_column(context, &column)?;
    Ok(column)
}

/// Sets the default of a column. Without a domain, DEFAULT NULL is the same as no default.
pub(super) fn set_default(
    context: &Context<'_>,
    column: &mut Column,
    default: Option<DefaultExpr>,
) -> Result<()> {
    let default = default.map(|default| stored_default(context, column, default));
    let default = default.transpose()?;
    let has_effect =
        |default: &DefaultExpr| column.domain.is_some() || *default != DefaultExpr::null();
    column.default = default.filter(has_effect);
    Ok(())
}

/// Returns a default as the definition of the column contains it. It names user-defined types
/// with their namespace, because it is evaluated in the session of each INSERT. A literal with a
/// cast to the type of the column loses the cast, so that it stays valid when the type changes.
fn stored_default(
    context: &Context<'_>,
    column: &Column,
    default: DefaultExpr,
) -> Result<DefaultExpr> {
    let expr = match &default {
        DefaultExpr::Literal(text) | DefaultExpr::Expression(text) => parse::expression(text)?,
        _ => return Ok(default),
    };
    if !names_user_type(&expr) {
        return Ok(default);
    }
    let expr = with_namespaces(context, &expr, None)?;
    let literal = match &expr {
        Expr::Cast { expr, .. } if matches!(**expr, Expr::Value(_)) => Some(Expr::clone(expr)),
        Expr::TypedString(typed) => Some(Expr::Value(typed.value.clone())),
        _ => None,
    };
    let named = cast_type(&expr);
    let is_own = column.user_type().is_some_and(|of| {
        named.is_some_and(|named| {
            named.name == of.name() && named.namespace.as_deref() == Some(of.namespace())
        })
    });
    Ok(match literal.filter(|_| is_own) {
        Some(literal) => DefaultExpr::Literal(parse::expression_text(&literal)?),
        None => DefaultExpr::Expression(parse::expression_text(&expr)?),
    })
}

/// Checks the name and the default of a column.
pub(in crate::plan) fn check_column(context: &Context<'_>, column: &Column) -> Result<()> {
    check_new("column name", &column.name)?;
    if PAYLOAD_FIELDS.contains(&column.name.as_str()) {
        let message = format!(
            "column name \"{}\" is reserved for the payload of messages",
            column.name
        );
        return Err(invalid(message).into());
    }
    if SYSTEM_COLUMNS.contains(&column.name.as_str()) {
        let message = format!(
            "column name \"{}\" conflicts with a system column name",
            column.name
        );
        return Err(invalid(message).into());
    }
    // Refuse an invalid default now instead of at the first INSERT.
    check_default(context, column)?;
    // A file cannot be a default, because it must be uploaded together with its row.
    if column.data_type == DataType::File && !has_null_default(context, column)? {
        return Err(invalid("the DEFAULT of a FILE column must be NULL").into());
    }
    Ok(())
}

/// Checks that the column can store its default.
fn check_default(context: &Context<'_>, column: &Column) -> types::Result<()> {
    let default = column.effective_default();
    if let Some(DefaultExpr::NextVal(_) | DefaultExpr::Identity { .. }) = default {
        // Check the type with an arbitrary number, because the sequence may not exist yet.
        return assign(Value::BigInt(1), column)
            .map(|_| ())
            .map_err(|error| in_default(error, column));
    }
    if let Some(DefaultExpr::Expression(text)) = default {
        if has_subquery(&parse::expression(text)?) {
            let message = "cannot use subquery in DEFAULT expression";
            return Err(types::Error::new(types::ErrorCode::InvalidSql, message));
        }
        if text.len() > TABLE_EXPRESSION_MAX_BYTES {
            return Err(invalid(format!(
                "a DEFAULT expression can have at most {TABLE_EXPRESSION_MAX_BYTES} bytes"
            )));
        }
    }
    // `currval` has no value yet.
    let compiled = compile_default(context, column).map_err(|error| in_default(error, column))?;
    if compiled.is_some_and(|compiled| compiled.is_volatile()) {
        return Ok(());
    }
    if let Some(DefaultExpr::Literal(_)) = &column.default {
        time_zone::begin_definition();
        literal(context, column)?;
        time_zone::end_definition().map_err(|error| in_default(error, column))?;
    }
    default_value(context, column).map(|_| ())
}

/// Compiles the default of a column if it is an expression, and returns `None` for other defaults.
/// The compiled expression uses the time and the user of this statement.
///
/// # Errors
/// `INVALID_SQL` if the expression is invalid, uses columns, or has another type than the column.
pub(in crate::plan) fn compile_default(
    context: &Context<'_>,
    column: &Column,
) -> types::Result<Option<CompiledExpr>> {
    let Some(DefaultExpr::Expression(text)) = column.effective_default() else {
        return Ok(None);
    };
    let (engine, expr) = (&context.planner.engine, parse::expression(text)?);
    // Every user can take numbers through a default. `column_sequences::resolve` has checked that
    // the author of the default may use its sequences.
    let session = Session {
        role: context.session.role.max(Role::Service),
        ..context.session
    };
    time_zone::begin_definition();
    let compiled = engine.compile_constant(&expr, &session)?;
    time_zone::end_definition()?;
    if is_assignable(compiled.data_type(), column.data_type) {
        return Ok(Some(compiled));
    }
    let message = format!(
        "column \"{}\" is of type {} but default expression is of type {}",
        column.name,
        enums::type_name(column),
        compiled.data_type().name().postgres
    );
    Err(SqlState::UndefinedColumn.invalid(message))
}

/// Returns true if the column's default is NULL, or if it has none.
fn has_null_default(context: &Context<'_>, column: &Column) -> types::Result<bool> {
    Ok(literal_default(context, column)?.is_some_and(|value| value.is_null()))
}

/// Returns the value of the column's default.
pub(super) fn default_value(context: &Context<'_>, column: &Column) -> types::Result<Value> {
    let value = match literal_default(context, column)? {
        Some(value) => Ok(value),
        None => match column.effective_default() {
            Some(default) => computed_default(context, default, column),
            None => Ok(Value::Null),
        },
    };
    value.map_err(|error| in_default(error, column))
}

/// Returns the value of a literal default, or NULL for a column without a default. Returns `None`
/// if the default is a function, or is converted in the time zone of each INSERT, as a TIMESTAMP is
/// for a TIMESTAMPTZ. A text without an offset is in UTC.
pub(in crate::plan) fn literal_default(
    context: &Context<'_>,
    column: &Column,
) -> types::Result<Option<Value>> {
    let value = time_zone::in_utc(|| literal(context, column))?;
    let is_plain = |text| matches!(parse::expression(text), Ok(Expr::Value(_)));
    if !matches!(column.effective_default(), Some(DefaultExpr::Literal(text)) if !is_plain(text)) {
        return Ok(value);
    }
    // Every conversion between a date or a local time and an instant differs in one of these.
    for zone in ["+14", "-14"] {
        let _zone = time_zone::TimeZone::parse(zone)?.enter();
        time_zone::begin_definition();
        let there = literal(context, column).ok();
        let is_text = time_zone::end_definition().is_err();
        if !is_text && there.flatten().map(encoded) != value.clone().map(encoded) {
            return Ok(None);
        }
    }
    Ok(value)
}

/// Returns bytes that are equal for equal values, also for NaN.
fn encoded(value: Value) -> Vec<u8> {
    types::row::encode_field(1, &value)
}

/// Same as [`literal_default`], in the time zone of the session.
fn literal(context: &Context<'_>, column: &Column) -> types::Result<Option<Value>> {
    let text = match column.effective_default() {
        None => return Ok(Some(Value::Null)),
        Some(DefaultExpr::Literal(text)) => text,
        Some(_) => return Ok(None),
    };
    let expr = parse::expression(text)?;
    let value = context
        .planner
        .engine
        .constant(&expr, &context.session, &[])?;
    assign(value, column)
        .map(Some)
        .map_err(|error| in_default(error, column))
}

/// Returns an error if a literal default of a table is not a value of its column.
pub(super) fn check_defaults(context: &Context<'_>, table: &Table) -> types::Result<()> {
    let mut columns = table.columns.iter();
    columns.try_for_each(|column| literal_default(context, column).map(drop))
}

impl Prepared {
    /// Returns the default value of the column at position `at`.
    pub fn default(&self, context: &Context<'_>, at: usize) -> types::Result<Value> {
        if let Some(value) = &self.literals[at] {
            return Ok(value.clone());
        }
        let column = &self.table.columns[at];
        match column.effective_default() {
            Some(default) => computed_default(context, default, column),
            None => Ok(Value::Null),
        }
    }
}

fn computed_default(
    context: &Context<'_>,
    default: &DefaultExpr,
    column: &Column,
) -> types::Result<Value> {
    let now = context.session.now;
    let entropy = &context.planner.inject.entropy;
    let value = match default {
        DefaultExpr::Literal(_) => literal(context, column)?.unwrap_or(Value::Null),
        DefaultExpr::Expression(_) => match compile_default(context, column)? {
            Some(compiled) => compiled.eval_row(&[])?,
            None => Value::Null,
        },
        DefaultExpr::Now => Value::DateTime(now),
        DefaultExpr::Ulid => Value::Text(entropy.ulid(now)),
        DefaultExpr::UuidV7 => Value::Uuid(entropy.uuid_v7(now)),
        DefaultExpr::UuidV4 => Value::Uuid(entropy.uuid_v4()),
        DefaultExpr::SnowflakeId => Value::BigInt(entropy.snowflake_id(now)),
        DefaultExpr::CurrentUser => Value::Text(context.session.effective_user.to_owned()),
        DefaultExpr::NextVal(sequence) | DefaultExpr::Identity { sequence, .. } => {
            let sequences = context.session.sequences.ok_or_else(|| {
                let message =
                    "a default cannot take a number from a sequence outside of a statement";
                types::Error::new(types::ErrorCode::InternalError, message)
            })?;
            Value::BigInt(sequences.next(sequence, &[])?)
        }
    };
    assign(value, column)
}

fn in_default(mut error: types::Error, column: &Column) -> types::Error {
    error.message = format!("{} (DEFAULT of column \"{}\")", error.message, column.name);
    error
}
