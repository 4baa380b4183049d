//! Parses CREATE TABLE and DROP TABLE, SHOW and DESCRIBE.

use std::ops::ControlFlow;

use sqlparser::ast::{Expr, FunctionArguments, ObjectNamePart, UnaryOperator, Value};
use sqlparser::tokenizer::{Location, Token};
use types::Result;
use types::schema::{AccessLevel, DefaultExpr, TableKind};
use types::{Error, SqlState};

use super::clauses::{drop_relations, if_not_exists, on_commit};
use super::column_types::{ColumnType, collation_of, column_type};
use super::constraints::{
    check, constraint_name, foreign_key, generated, not_valid, primary_key, references, unique,
};
use super::expressions::expression_text;
use super::likes::like;
use super::options::{OptionValue, Options, tablespace};
use super::tokens::{Tokens, invalid, unsupported};
use super::tuning::compression;
use super::{column_sequences, create_as};
use crate::limits::TTL_MAX_SECONDS;
use crate::statement::{
    CheckConstraint, ColumnDefinition, CreateTable, ForeignKeyConstraint, LikeClause, SequenceKind,
    Statement, TableConstraint, UniqueConstraint,
};
use crate::visitors::visit_expressions;

pub(super) fn show(tokens: &mut Tokens<'_>) -> Result<Statement> {
    if tokens.take_words(&["NAMESPACES"]) {
        return Ok(Statement::ShowNamespaces);
    }
    tokens.expect_words(&["TABLES"])?;
    let named = tokens.take_words(&["IN"]) || tokens.take_words(&["FROM"]);
    let namespace = if named {
        Some(tokens.name("a namespace")?)
    } else {
        None
    };
    Ok(Statement::ShowTables { namespace })
}

pub(super) fn describe(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let _optional = tokens.take_words(&["TABLE"]);
    Ok(Statement::Describe(tokens.qualified_name("a table")?))
}

// ---- DROP TABLE ------------------------------------------------------------------------------

pub(super) fn drop_tables(tokens: &mut Tokens<'_>) -> Result<Statement> {
    drop_relations(tokens, "a table").map(Statement::DropTables)
}

// ---- CREATE TABLE ----------------------------------------------------------------------------

/// Takes `[USER|SHARED|STREAM] TABLE`, if it is next. Returns `Some(None)` for TABLE without a
/// kind.
pub(super) fn kind_before_table(tokens: &mut Tokens<'_>) -> Option<Option<TableKind>> {
    [
        (["USER", "TABLE"].as_slice(), Some(TableKind::User)),
        (&["SHARED", "TABLE"], Some(TableKind::Shared)),
        (&["STREAM", "TABLE"], Some(TableKind::Stream)),
        (&["TABLE"], None),
        // UNLOGGED has no effect. Only `durable = false` keeps rows out of the log.
        (&["UNLOGGED", "TABLE"], None),
    ]
    .into_iter()
    .find_map(|(words, kind)| tokens.take_words(words).then_some(kind))
}

/// The elements in the parentheses of CREATE TABLE.
#[derive(Default)]
struct Elements {
    columns: Vec<ColumnDefinition>,
    likes: Vec<LikeClause>,
    primary_key: Option<UniqueConstraint>,
    unique: Vec<UniqueConstraint>,
    checks: Vec<CheckConstraint>,
    foreign_keys: Vec<ForeignKeyConstraint>,
}

pub(super) fn create_table(tokens: &mut Tokens<'_>, kind: Option<TableKind>) -> Result<Statement> {
    let if_not_exists = if_not_exists(tokens)?;
    let name = tokens.qualified_name("a table")?;
    let mut elements = Elements::default();
    let names_of_query = create_as::column_names(tokens)?;
    if names_of_query.is_none() {
        tokens.expect(&Token::LParen)?;
        if !tokens.at(&Token::RParen) {
            tokens.list(|tokens| element(tokens, &mut elements))?;
        }
        tokens.expect(&Token::RParen)?;
    }
    if tokens.take_words(&["USING"]) {
        // The access method of all tables.
        tokens.expect_words(&["HEAP"])?;
    }
    let at = tokens.location();
    let options = table_options(tokens)?;
    let kind = match (kind, options.kind) {
        (Some(kind), Some(other)) if kind != other => {
            let message = format!(
                "TYPE is {}, but the statement creates a {} table",
                other.as_str(),
                kind.as_str()
            );
            return Err(invalid(&message, at));
        }
        (kind, other) => kind.or(other).unwrap_or(TableKind::Shared),
    };
    if kind == TableKind::Stream && options.ttl_seconds.is_none() {
        return Err(invalid(
            "a STREAM table needs a time after which its rows expire: add WITH (TTL_SECONDS = …)",
            at,
        ));
    }
    if options.access.is_some() && kind.has_owner() {
        return Err(invalid(
            "ACCESS_LEVEL works only on SHARED tables: in other tables, each row has an owner",
            at,
        ));
    }
    let create = CreateTable {
        name,
        if_not_exists,
        temporary: false,
        on_commit: on_commit(tokens)?,
        kind,
        access: options.access,
        ttl_seconds: options.ttl_seconds,
        relayed: options.relayed,
        columns: elements.columns,
        likes: elements.likes,
        primary_key: elements.primary_key,
        unique: elements.unique,
        checks: elements.checks,
        foreign_keys: elements.foreign_keys,
    };
    tablespace(tokens)?;
    match names_of_query {
        Some(names) => create_as::query(tokens, create, names),
        None => Ok(Statement::CreateTable(Box::new(create))),
    }
}

/// Parses one element in the parentheses of CREATE TABLE: a column, a constraint of the table, or a
/// LIKE clause.
fn element(tokens: &mut Tokens<'_>, elements: &mut Elements) -> Result<()> {
    let constraint = constraint_name(tokens)?;
    let at = tokens.location();
    if tokens.take_words(&["PRIMARY", "KEY"]) {
        let key = primary_key(tokens, constraint, None)?;
        return set_primary_key(elements, key, at);
    }
    if tokens.take_words(&["UNIQUE"]) {
        elements.unique.push(unique(tokens, constraint, None)?);
        return Ok(());
    }
    if tokens.take_words(&["CHECK"]) {
        elements.checks.push(check(tokens, constraint)?);
        // NOT VALID has no effect here, because a new table has no rows.
        let _always = not_valid(tokens);
        return Ok(());
    }
    if tokens.take_words(&["FOREIGN", "KEY"]) {
        elements.foreign_keys.push(foreign_key(tokens, constraint)?);
        let _always = tokens.take_words(&["NOT", "VALID"]);
        return Ok(());
    }
    if constraint.is_some() {
        return Err(tokens.expected("a constraint"));
    }
    if tokens.take_words(&["LIKE"]) {
        elements.likes.push(like(tokens, elements.columns.len())?);
        return Ok(());
    }
    column(tokens, elements)
}

/// Parses the column of ADD COLUMN, with its constraints. The primary key comes first.
pub(super) fn added_column(
    tokens: &mut Tokens<'_>,
) -> Result<(ColumnDefinition, Vec<TableConstraint>)> {
    let mut elements = Elements::default();
    column(tokens, &mut elements)?;
    let column = elements.columns.pop();
    let column = column.ok_or_else(|| tokens.expected("a column"))?;
    let key = elements.primary_key.map(TableConstraint::PrimaryKey);
    let unique = elements.unique.into_iter().map(TableConstraint::Unique);
    let checks = elements.checks.into_iter().map(TableConstraint::Check);
    let foreign_keys = elements.foreign_keys.into_iter();
    let foreign_keys = foreign_keys.map(TableConstraint::ForeignKey);
    let constraints = key.into_iter().chain(unique).chain(checks);
    Ok((column, constraints.chain(foreign_keys).collect()))
}

fn column(tokens: &mut Tokens<'_>, elements: &mut Elements) -> Result<()> {
    let at = tokens.location();
    let name = tokens.name("a column")?;
    if elements.columns.iter().any(|column| column.name == name) {
        return Err(
            invalid(&format!("column \"{name}\" specified more than once"), at)
                .with_state(SqlState::DuplicateColumn),
        );
    }
    let (declared, mut sequence) = match column_sequences::serial(tokens) {
        Some((data_type, sequence)) => (ColumnType::from(data_type), Some(sequence)),
        None => (column_type(tokens)?, None),
    };
    let mut nullable = None;
    let mut default = None;
    let mut generation = None;
    loop {
        let constraint = constraint_name(tokens)?;
        let at = tokens.location();
        if let Some(null) = nullability(tokens) {
            if nullable.is_some_and(|before| before != null) {
                let message =
                    format!("conflicting NULL/NOT NULL declarations for column \"{name}\"");
                return Err(invalid(&message, at));
            }
            nullable = Some(null);
        } else if tokens.take_words(&["DEFAULT"]) {
            if default.is_some() {
                let message = format!("multiple default values specified for column \"{name}\"");
                return Err(invalid(&message, at));
            }
            default = Some(declared_default(tokens)?);
        } else if let Some(identity) = column_sequences::identity(tokens)? {
            if sequence.replace(identity).is_some() {
                let message = format!("multiple identity specifications for column \"{name}\"");
                return Err(invalid(&message, at));
            }
        } else if tokens.take_words(&["GENERATED", "ALWAYS", "AS"]) {
            if generation.is_some() {
                let message =
                    format!("multiple generation clauses specified for column \"{name}\"");
                return Err(invalid(&message, at));
            }
            generation = Some(generated(tokens)?);
        } else if collation_of(tokens, &declared)? || compression(tokens)? {
            continue;
        } else if tokens.take_words(&["PRIMARY", "KEY"]) {
            let key = primary_key(tokens, constraint, Some(&name))?;
            set_primary_key(elements, key, at)?;
        } else if tokens.take_words(&["UNIQUE"]) {
            elements
                .unique
                .push(unique(tokens, constraint, Some(&name))?);
        } else if tokens.take_words(&["CHECK"]) {
            elements.checks.push(check(tokens, constraint)?);
        } else if tokens.take_words(&["REFERENCES"]) {
            let columns = vec![name.clone()];
            let foreign_key = references(tokens, constraint, columns)?;
            elements.foreign_keys.push(foreign_key);
        } else if constraint.is_some() {
            return Err(tokens.expected("a constraint"));
        } else {
            unsupported_constraint(tokens)?;
            break;
        }
    }
    if generation.is_some() && (default.is_some() || sequence.is_some()) {
        let other = match &sequence {
            Some(sequence) if sequence.kind != SequenceKind::Serial => "identity",
            _ => "default",
        };
        let message =
            format!("both {other} and generation expression specified for column \"{name}\"");
        return Err(tokens.error(&message));
    }
    if let Some(sequence) = &sequence {
        let column = (name.as_str(), declared.data_type);
        column_sequences::check_column(column, sequence, nullable, default.is_some(), at)?;
    }
    let default = match declared.type_name {
        // If this type is a domain, NULL replaces the default of the domain.
        Some(_) => default.map(|default| default.unwrap_or_else(DefaultExpr::null)),
        None => default.flatten(),
    };
    elements.columns.push(ColumnDefinition {
        name,
        data_type: declared.data_type,
        is_float: declared.is_float,
        is_jsonb: declared.is_jsonb,
        has_own_name: declared.has_own_name,
        length: declared.length,
        second_digits: declared.second_digits,
        type_name: declared.type_name,
        nullable: nullable.unwrap_or(sequence.is_none()),
        default,
        generated: generation,
        sequence,
    });
    Ok(())
}

/// Parses NULL as true and NOT NULL as false. Returns `None` for other words.
pub(super) fn nullability(tokens: &mut Tokens<'_>) -> Option<bool> {
    match tokens.take_words(&["NOT", "NULL"]) {
        true => Some(false),
        false => tokens.take_words(&["NULL"]).then_some(true),
    }
}

fn set_primary_key(elements: &mut Elements, key: UniqueConstraint, at: Location) -> Result<()> {
    match elements.primary_key.replace(key) {
        Some(_) => Err(invalid(
            "multiple primary keys for a table are not allowed",
            at,
        )),
        None => Ok(()),
    }
}

/// Returns an error if a constraint is next that no column can have.
pub(super) fn unsupported_constraint(tokens: &Tokens<'_>) -> Result<()> {
    match tokens.peek_words(&["GENERATED"]) {
        true => Err(tokens.unsupported("GENERATED is not supported")),
        false => Ok(()),
    }
}

// ---- DEFAULT ---------------------------------------------------------------------------------

/// Parses the default of a column. Returns `None` for NULL, because a column without a DEFAULT
/// clause also gets NULL.
pub(super) fn default_value(tokens: &mut Tokens<'_>) -> Result<Option<DefaultExpr>> {
    let at = tokens.location();
    default_of(&tokens.operation()?, at)
}

/// Does the same as [`default_value`] in the definition of a column, where PostgreSQL accepts IN,
/// BETWEEN and LIKE only in parentheses.
fn declared_default(tokens: &mut Tokens<'_>) -> Result<Option<DefaultExpr>> {
    let at = tokens.location();
    match tokens.operation()? {
        Expr::InList { .. } | Expr::Between { .. } | Expr::Like { .. } | Expr::ILike { .. } => {
            Err(invalid("syntax error: this default needs parentheses", at))
        }
        expr => default_of(&expr, at),
    }
}

fn default_of(expr: &Expr, at: Location) -> Result<Option<DefaultExpr>> {
    if let Some(sequence) = column_sequences::next_call(expr) {
        return Ok(Some(DefaultExpr::NextVal(sequence)));
    }
    if let Some(function) = default_function(expr) {
        return Ok(Some(function));
    }
    match expr {
        Expr::Value(value) if value.value == Value::Null => Ok(None),
        expr if is_literal(expr) => Ok(Some(DefaultExpr::Literal(expression_text(expr)?))),
        expr => match default_problem(expr, at) {
            Some(problem) => Err(problem),
            None => Ok(Some(DefaultExpr::Expression(expression_text(expr)?))),
        },
    }
}

/// Returns the reason why an expression cannot be a default, or `None` if its syntax is valid for a
/// default.
fn default_problem(expr: &Expr, at: Location) -> Option<Error> {
    let found = visit_expressions(expr, |expr| match expr {
        // The planner must know the sequences, to check the right to use them.
        Expr::Function(function)
            if column_sequences::is_named(function, &["nextval", "setval"])
                && column_sequences::next_call(expr).is_none() =>
        {
            let problem = "not supported: setval, or nextval with a computed name, in DEFAULT";
            ControlFlow::Break(unsupported(problem, at))
        }
        Expr::Value(value) => match &value.value {
            Value::Placeholder(name) => {
                ControlFlow::Break(invalid(&format!("there is no parameter {name}"), at))
            }
            _ => ControlFlow::Continue(()),
        },
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) => ControlFlow::Break(invalid(
            "cannot use column reference in DEFAULT expression",
            at,
        )),
        _ => ControlFlow::Continue(()),
    });
    found.break_value()
}

fn default_function(expr: &Expr) -> Option<DefaultExpr> {
    let Expr::Function(function) = expr else {
        return None;
    };
    let [ObjectNamePart::Identifier(name)] = function.name.0.as_slice() else {
        return None;
    };
    let without_arguments = match &function.args {
        FunctionArguments::None => true,
        FunctionArguments::List(list) => list.args.is_empty(),
        FunctionArguments::Subquery(_) => false,
    };
    if !without_arguments || name.quote_style.is_some() {
        return None;
    }
    match name.value.to_ascii_uppercase().as_str() {
        "NOW" | "CURRENT_TIMESTAMP" => Some(DefaultExpr::Now),
        "ULID" => Some(DefaultExpr::Ulid),
        "UUID_V7" => Some(DefaultExpr::UuidV7),
        "GEN_RANDOM_UUID" => Some(DefaultExpr::UuidV4),
        "SNOWFLAKE_ID" => Some(DefaultExpr::SnowflakeId),
        "CURRENT_USER" => Some(DefaultExpr::CurrentUser),
        _ => None,
    }
}

fn is_literal(expr: &Expr) -> bool {
    match expr {
        Expr::Value(value) => !matches!(value.value, Value::Placeholder(_)),
        Expr::TypedString(_) => true,
        Expr::UnaryOp {
            op: UnaryOperator::Minus | UnaryOperator::Plus,
            expr,
        } => {
            matches!(&**expr, Expr::Value(value) if matches!(value.value, Value::Number(..)))
        }
        Expr::Nested(inner) | Expr::Cast { expr: inner, .. } => is_literal(inner),
        Expr::Array(array) => array.elem.iter().all(is_literal),
        _ => false,
    }
}

// ---- WITH ------------------------------------------------------------------------------------

/// Options of KalamDB that Duet does not have. They are accepted with any value and ignored, so
/// that CREATE TABLE statements written for KalamDB work.
const WITHOUT_EFFECT: [&str; 4] = [
    "flush_policy",
    "storage_id",
    "use_user_storage",
    "deleted_retention_hours",
];

struct TableOptions {
    kind: Option<TableKind>,
    access: Option<AccessLevel>,
    ttl_seconds: Option<u64>,
    relayed: bool,
}

fn table_options(tokens: &mut Tokens<'_>) -> Result<TableOptions> {
    let mut options = match tokens.take_words(&["WITHOUT", "OIDS"]) {
        true => Options::default(),
        false => Options::parse(tokens)?,
    };
    if let Some(entry) = options.take("oids")
        && entry.boolean() != Some(false)
    {
        return Err(entry.expected("false"));
    }
    let kind = options.take("type").map(|entry| match &entry.value {
        OptionValue::Text(text) => [TableKind::User, TableKind::Shared, TableKind::Stream]
            .into_iter()
            .find(|kind| kind.as_str().eq_ignore_ascii_case(text))
            .ok_or_else(|| entry.expected("'USER', 'SHARED' or 'STREAM'")),
        _ => Err(entry.expected("'USER', 'SHARED' or 'STREAM'")),
    });
    let access = options
        .take("access_level")
        .map(|entry| match &entry.value {
            OptionValue::Text(text) => access_level(text)
                .ok_or_else(|| entry.expected("'PUBLIC', 'PRIVATE', 'RESTRICTED' or 'DBA'")),
            _ => Err(entry.expected("'PUBLIC', 'PRIVATE', 'RESTRICTED' or 'DBA'")),
        });
    let ttl_seconds = options.take("ttl_seconds").map(|entry| match entry.value {
        OptionValue::Number(seconds @ 1..=TTL_MAX_SECONDS) => Ok(seconds),
        _ => Err(entry.expected(&format!("a whole number from 1 to {TTL_MAX_SECONDS}"))),
    });
    let relayed = options.take("durable").map(|entry| match entry.boolean() {
        Some(false) if ttl_seconds.is_none() => {
            Err(entry.expected("true for a table whose rows do not expire; add TTL_SECONDS = …"))
        }
        Some(is_durable) => Ok(!is_durable),
        None => Err(entry.expected("true or false")),
    });
    options.ignore_storage();
    for name in WITHOUT_EFFECT {
        options.take(name);
    }
    options.none_left("TYPE, ACCESS_LEVEL, TTL_SECONDS and DURABLE")?;
    Ok(TableOptions {
        kind: kind.transpose()?,
        access: access.transpose()?,
        ttl_seconds: ttl_seconds.transpose()?,
        relayed: relayed.transpose()?.unwrap_or(false),
    })
}

fn access_level(text: &str) -> Option<AccessLevel> {
    match text.to_ascii_uppercase().as_str() {
        "PUBLIC" => Some(AccessLevel::Public),
        "PRIVATE" => Some(AccessLevel::Private),
        "RESTRICTED" => Some(AccessLevel::Restricted),
        "DBA" => Some(AccessLevel::Dba),
        _ => None,
    }
}
