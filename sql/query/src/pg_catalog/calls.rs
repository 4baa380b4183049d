//! The functions of the catalog: their arguments, and the calculation of their results.

use datafusion::common::{Result, internal_err, not_impl_err};
use sql_functions::postgres::{external, quote_ident};
use sql_functions::values::{cast, enums};
use sql_syntax::unsupported;
use types::cell::to_text;
use types::value::{DataType, Value};
use types::{ErrorCode, SqlState};

use super::fixed_names::{PG_CATALOG, ROOT};
use super::full_names;
use super::objects::{PgCatalog, Relation, RelationKind, identifiers, qualified};
use super::signatures::{Call, CatalogFunction, Returns};
use super::sizes::{self, Part};
use super::{definitions, descriptions, oids, pg_types, privileges, shown, triggers, user_types};
use crate::corrections::failure::storage_error;

const fn text(
    name: &'static str,
    most: usize,
    call: fn(&PgCatalog, &[Value]) -> Result<Value>,
) -> CatalogFunction {
    of(name, most, Returns::Plain(DataType::Text), call)
}

const fn boolean(
    name: &'static str,
    most: usize,
    call: fn(&PgCatalog, &[Value]) -> Result<Value>,
) -> CatalogFunction {
    of(name, most, Returns::Plain(DataType::Boolean), call)
}

const fn object_id(
    name: &'static str,
    tag: &'static str,
    call: fn(&PgCatalog, &[Value]) -> Result<Value>,
) -> CatalogFunction {
    of(name, 1, Returns::ObjectId(tag), call)
}

/// Returns a function with 1 to `most` arguments, or without arguments if `most` is 0.
const fn of(
    name: &'static str,
    most: usize,
    returns: Returns,
    call: fn(&PgCatalog, &[Value]) -> Result<Value>,
) -> CatalogFunction {
    CatalogFunction {
        name,
        args: if most == 0 { 0..=0 } else { 1..=most },
        returns,
        call: Call::Value(call),
    }
}

/// Name of the function that returns the type of its argument.
pub const TYPE_OF: &str = "pg_typeof";

/// All functions.
pub const FUNCTIONS: &[CatalogFunction] = &[
    // ---- Definitions as SQL ----
    text("format_type", 2, |catalog, args| {
        let modifier = args.get(1).and_then(number);
        let Some(oid) = number(&args[0]) else {
            return Ok(Value::Null);
        };
        let name = catalog.user_type_name(oid).map_err(storage_error)?;
        let of = u32::try_from(oid).ok().and_then(pg_types::by_oid);
        let needs_schema = of.is_some_and(pg_types::PgType::is_vector)
            && full_names::are_needed(catalog).map_err(storage_error)?;
        let schema = if needs_schema { "public." } else { "" };
        let built_in = || schema.to_owned() + &pg_types::format(oid, modifier);
        Ok(Value::Text(name.unwrap_or_else(built_in)))
    }),
    // The catalog stores expressions as SQL, so the argument is the result.
    text("pg_get_expr", 3, |_, args| Ok(args[0].clone())),
    text("pg_get_constraintdef", 2, constraint_definition),
    text("pg_get_indexdef", 3, index_definition),
    text("pg_get_viewdef", 2, view_definition),
    text("pg_get_serial_sequence", 2, serial_sequence),
    text("pg_get_userbyid", 1, |catalog, args| {
        let name = user_name(catalog, number(&args[0]))?;
        Ok(Value::Text(name.unwrap_or_else(|| {
            let oid = number(&args[0]).unwrap_or_default();
            format!("unknown (OID={oid})")
        })))
    }),
    text("obj_description", 2, object_comment),
    text("col_description", 2, |catalog, args| {
        let column = args.get(1).and_then(number);
        comment(catalog, &args[0], &[oids::PG_CLASS], column)
    }),
    text("pg_get_functiondef", 1, |catalog, args| {
        triggers::describe(catalog, number(&args[0]), triggers::function_definition)
    }),
    text("pg_get_function_arguments", 1, function_arguments),
    text("pg_get_function_identity_arguments", 1, function_arguments),
    text("pg_get_function_result", 1, |catalog, args| {
        triggers::describe(catalog, number(&args[0]), |_| "trigger".to_owned())
    }),
    text("pg_get_triggerdef", 2, |catalog, args| {
        let is_pretty = matches!(args.get(1), Some(Value::Boolean(true)));
        triggers::definition(catalog, number(&args[0]), is_pretty)
    }),
    // These functions return NULL, because there are no functions in SQL, rules, partitions,
    // tablespaces and comments on roles or databases that they could describe.
    text("pg_get_function_sqlbody", 1, none),
    text("pg_get_ruledef", 2, none),
    text("pg_get_partkeydef", 1, none),
    text("pg_get_statisticsobjdef_columns", 1, none),
    text("shobj_description", 2, none),
    // The catalog shows no privileges.
    text("acldefault", 2, none),
    // `pg_dump` calls it for a setting that does not exist here, and so for no row.
    text("set_config", 3, |_, _| {
        let message = unsupported::of_name("set_config").unwrap_or_default();
        Err(external(SqlState::Unsupported.invalid(message)))
    }),
    text("pg_tablespace_location", 1, |_, _| {
        Ok(Value::Text(String::new()))
    }),
    // ---- Visibility of names without a schema ----
    boolean("pg_table_is_visible", 1, |catalog, args| {
        let Some(relation) = relation(catalog, &args[0])? else {
            return Ok(Value::Null);
        };
        let objects = catalog.objects().map_err(storage_error)?;
        let is_visible = catalog.is_visible(objects, &relation.schema, &relation.name);
        Ok(Value::Boolean(is_visible))
    }),
    boolean("pg_type_is_visible", 1, |catalog, args| {
        let Some(oid) = number(&args[0]) else {
            return Ok(Value::Null);
        };
        let objects = catalog.objects().map_err(storage_error)?;
        let user_type = catalog.user_type(oid).map_err(storage_error)?;
        let is_visible = user_type.is_none_or(|of| catalog.is_type_visible(objects, of));
        Ok(Value::Boolean(is_visible))
    }),
    boolean("pg_function_is_visible", 1, |catalog, args| {
        triggers::is_visible(catalog, number(&args[0]))
    }),
    boolean("pg_collation_is_visible", 1, always),
    boolean("pg_opclass_is_visible", 1, always),
    boolean("pg_operator_is_visible", 1, always),
    CatalogFunction {
        name: "current_schemas",
        args: 1..=1,
        returns: Returns::Names,
        call: Call::Names(|catalog, args| {
            let path = catalog.current_schemas().map_err(storage_error)?;
            let has_implicit = matches!(args, [Value::Boolean(true)]);
            let own = catalog.temporary().filter(|_| has_implicit);
            // The catalog comes first unless the path contains it.
            let is_implicit = has_implicit && !path.iter().any(|schema| schema == PG_CATALOG);
            let implicit = own.into_iter().chain(is_implicit.then_some(PG_CATALOG));
            Ok(implicit.map(str::to_owned).chain(path).collect())
        }),
    },
    // ---- Names and object ids ----
    object_id("$regclass", "regclass", |catalog, args| {
        let name = match &args[0] {
            Value::Text(name) if name.parse::<u32>().is_err() => name,
            oid => return Ok(id(number(oid))),
        };
        match catalog.relation_named(name).map_err(storage_error)? {
            Some(relation) => Ok(Value::BigInt(relation.oid.into())),
            None => missing("relation", name),
        }
    }),
    object_id("$regtype", "regtype", |catalog, args| match &args[0] {
        Value::Text(name) if name.parse::<u32>().is_err() => match type_named(catalog, name)? {
            Some(oid) => Ok(Value::BigInt(oid)),
            None => missing("type", name),
        },
        oid => Ok(id(number(oid))),
    }),
    object_id(TYPE_OF, "regtype", |_, _| {
        internal_err!("{TYPE_OF} is replaced when a query is planned")
    }),
    object_id("$regproc", "regproc", function_id),
    object_id("$regprocedure", "regproc", function_id),
    object_id(
        "$regnamespace",
        "regnamespace",
        |catalog, args| match &args[0] {
            Value::Text(name) if name.parse::<u32>().is_err() => match schema(catalog, name)? {
                Some(oid) => Ok(Value::BigInt(oid)),
                None => missing("schema", name),
            },
            oid => Ok(id(number(oid))),
        },
    ),
    object_id("$regrole", "regrole", |catalog, args| match &args[0] {
        Value::Text(name) if name.parse::<u32>().is_err() => match role(catalog, name)? {
            Some(oid) => Ok(Value::BigInt(oid)),
            None => missing("role", name),
        },
        oid => Ok(id(number(oid))),
    }),
    object_id("to_regclass", "regclass", |catalog, args| {
        let relation = relation(catalog, &args[0])?;
        Ok(id(relation.map(|relation| relation.oid.into())))
    }),
    object_id("to_regtype", "regtype", |catalog, args| match &args[0] {
        Value::Text(name) => Ok(id(type_named(catalog, name)?)),
        _ => Ok(Value::Null),
    }),
    object_id(
        "to_regnamespace",
        "regnamespace",
        |catalog, args| match &args[0] {
            Value::Text(name) => Ok(id(schema(catalog, name)?)),
            _ => Ok(Value::Null),
        },
    ),
    object_id("to_regrole", "regrole", |catalog, args| match &args[0] {
        Value::Text(name) => Ok(id(role(catalog, name)?)),
        _ => Ok(Value::Null),
    }),
    text("$name_of_regclass", 1, |catalog, args| {
        let found = relation(catalog, &args[0])?;
        Ok(Value::Text(match found {
            Some(relation) => {
                let objects = catalog.objects().map_err(storage_error)?;
                catalog.shown_name(objects, &relation.schema, &relation.name)
            }
            None => shown_number(&args[0]),
        }))
    }),
    text("$name_of_regtype", 1, |catalog, args| {
        let oid = number(&args[0]).unwrap_or_default();
        if let Some(name) = catalog.user_type_name(oid).map_err(storage_error)? {
            return Ok(Value::Text(name));
        }
        let known = u32::try_from(oid).ok().and_then(pg_types::by_oid).is_some();
        Ok(Value::Text(match known {
            true => pg_types::format(oid, None),
            false => shown_number(&args[0]),
        }))
    }),
    text("$name_of_regproc", 1, |catalog, args| {
        let (objects, oid) = (catalog.objects().map_err(storage_error)?, number(&args[0]));
        Ok(Value::Text(match triggers::function(objects, oid) {
            Some(function) => function.shown_name(catalog, objects),
            None => pg_types::function_name(oid.unwrap_or_default()),
        }))
    }),
    text("$name_of_regnamespace", 1, |catalog, args| {
        let objects = catalog.objects().map_err(storage_error)?;
        let oid = number(&args[0]).and_then(|oid| u32::try_from(oid).ok());
        let mut schemas = objects.schemas.iter();
        let found = schemas.find(|(_, known)| Some(**known) == oid);
        Ok(Value::Text(found.map_or_else(
            || shown_number(&args[0]),
            |(name, _)| quote_ident(name),
        )))
    }),
    text("$name_of_regrole", 1, |catalog, args| {
        let name = user_name(catalog, number(&args[0]))?;
        Ok(Value::Text(name.map_or_else(
            || shown_number(&args[0]),
            |name| quote_ident(&name),
        )))
    }),
    // ---- Permissions ----
    boolean("has_table_privilege", 3, privileges::on_table),
    boolean("has_any_column_privilege", 3, privileges::on_table),
    boolean("has_column_privilege", 4, privileges::on_column),
    boolean("has_sequence_privilege", 3, privileges::on_sequence),
    boolean("has_schema_privilege", 3, privileges::on_schema),
    boolean("has_database_privilege", 3, privileges::on_container),
    boolean("has_tablespace_privilege", 3, privileges::on_container),
    boolean("has_function_privilege", 3, always),
    boolean("has_type_privilege", 3, always),
    boolean("has_language_privilege", 3, always),
    boolean("pg_has_role", 3, privileges::has_role),
    // ---- The server ----
    text("pg_encoding_to_char", 1, |_, args| {
        let is_utf8 = number(&args[0]) == Some(6);
        Ok(Value::Text(if is_utf8 { "UTF8" } else { "" }.to_owned()))
    }),
    text("getdatabaseencoding", 0, |_, _| {
        Ok(Value::Text("UTF8".to_owned()))
    }),
    boolean("pg_is_in_recovery", 0, never),
    boolean("pg_is_other_temp_schema", 1, never),
    boolean("pg_relation_is_publishable", 1, never),
    of(
        "pg_my_temp_schema",
        0,
        Returns::ObjectId("oid"),
        |catalog, _| {
            let objects = catalog.objects().map_err(storage_error)?;
            let own = catalog.temporary().map(|own| objects.schema_oid(own));
            Ok(Value::BigInt(own.unwrap_or_default().into()))
        },
    ),
    size("pg_table_size", |catalog, args| {
        let relation = relation(catalog, &args[0])?;
        sizes::of(catalog, relation, Part::Itself)
    }),
    size("pg_relation_size", |catalog, args| {
        let relation = relation(catalog, &args[0])?;
        sizes::of(catalog, relation, Part::Itself)
    }),
    size("pg_indexes_size", |catalog, args| {
        let relation = relation(catalog, &args[0])?;
        sizes::of(catalog, relation, Part::Indexes)
    }),
    size("pg_total_relation_size", |catalog, args| {
        let relation = relation(catalog, &args[0])?;
        sizes::of(catalog, relation, Part::All)
    }),
    size("pg_database_size", |catalog, _| sizes::all(catalog)),
    size("pg_tablespace_size", |catalog, _| sizes::all(catalog)),
    text("pg_size_pretty", 1, |_, args| {
        Ok(pretty_size(&args[0]).map_or(Value::Null, Value::Text))
    }),
];

const fn size(
    name: &'static str,
    call: fn(&PgCatalog, &[Value]) -> Result<Value>,
) -> CatalogFunction {
    of(name, 2, Returns::Plain(DataType::BigInt), call)
}

fn none(_: &PgCatalog, _: &[Value]) -> Result<Value> {
    Ok(Value::Null)
}

fn always(_: &PgCatalog, _: &[Value]) -> Result<Value> {
    Ok(Value::Boolean(true))
}

fn never(_: &PgCatalog, _: &[Value]) -> Result<Value> {
    Ok(Value::Boolean(false))
}

// ---- Arguments --------------------------------------------------------------------------------

/// Converts an argument to a number. Also accepts text such as `'16384'`.
pub(super) fn number(value: &Value) -> Option<i64> {
    match value {
        Value::SmallInt(number) => Some((*number).into()),
        Value::Int(number) => Some((*number).into()),
        Value::BigInt(number) => Some(*number),
        Value::Text(digits) => digits.parse().ok(),
        Value::Decimal { .. } | Value::Numeric(_) => match cast(value.clone(), DataType::BigInt) {
            Ok(Value::BigInt(number)) => Some(number),
            _ => None,
        },
        _ => None,
    }
}

/// Returns the text of an object id to which no object belongs: the number, or `-` for 0.
fn shown_number(value: &Value) -> String {
    match number(value) {
        Some(0) | None => "-".to_owned(),
        Some(number) => number.to_string(),
    }
}

fn id(number: Option<i64>) -> Value {
    number.map_or(Value::Null, Value::BigInt)
}

/// Finds a relation by its object id or name.
pub(super) fn relation<'a>(catalog: &'a PgCatalog, value: &Value) -> Result<Option<&'a Relation>> {
    if let Some(number) = number(value) {
        let objects = catalog.objects().map_err(storage_error)?;
        let oid = u32::try_from(number).ok();
        return Ok(oid.and_then(|oid| objects.relation(oid)));
    }
    match value {
        Value::Text(name) => catalog.relation_named(name).map_err(storage_error),
        _ => Ok(None),
    }
}

/// Returns the object id of a type with this name in SQL.
fn type_named(catalog: &PgCatalog, name: &str) -> Result<Option<i64>> {
    if let Some(of) = pg_types::by_name(name) {
        return Ok(Some(of.oid.into()));
    }
    let element = name.trim_end().strip_suffix("[]");
    let plain = element.unwrap_or(name);
    if let Some(of) = catalog.user_type_named(plain).map_err(storage_error)? {
        return Ok(Some(match element {
            Some(_) => enums::array_oid(of.id()).into(),
            None => enums::oid(of.id()).into(),
        }));
    }
    // As in releases, a name in quotes means a user's type if there is one.
    if name.starts_with('"')
        && let Some(of) = pg_types::by_name(&format!("\"pg_catalog\".{name}"))
    {
        return Ok(Some(of.oid.into()));
    }
    let relation = catalog.relation_named(plain).map_err(storage_error)?;
    match relation.map(|relation| &relation.kind) {
        None | Some(RelationKind::Index(..) | RelationKind::Sequence(_)) => Ok(None),
        Some(_) => not_impl_err!("the row type of a table as a regtype; use regclass"),
    }
}

/// Returns the object id for a cast of a name such as `f` or `app.f()`.
fn function_id(catalog: &PgCatalog, args: &[Value]) -> Result<Value> {
    let written = match &args[0] {
        Value::Text(name) if name.parse::<u32>().is_err() => name,
        oid => return Ok(id(number(oid))),
    };
    let name = written.strip_suffix("()").unwrap_or(written);
    let oid = match pg_types::function_oid(name.strip_prefix("pg_catalog.").unwrap_or(name)) {
        0 => triggers::function_named(catalog, name)?,
        oid => Some(oid),
    };
    match oid {
        Some(oid) => Ok(Value::BigInt(oid.into())),
        None => missing("function", written),
    }
}

fn schema(catalog: &PgCatalog, name: &str) -> Result<Option<i64>> {
    let objects = catalog.objects().map_err(storage_error)?;
    let name = identifiers(name).and_then(|mut parts| parts.pop());
    let oid = name.and_then(|name| objects.schemas.get(&name));
    Ok(oid.map(|oid| (*oid).into()))
}

fn role(catalog: &PgCatalog, name: &str) -> Result<Option<i64>> {
    let name = identifiers(name).and_then(|mut parts| parts.pop());
    let mut users = catalog.users().map_err(storage_error)?.iter();
    let found = users.find(|(_, user)| Some(&user.name) == name.as_ref());
    Ok(found.map(|(oid, _)| (*oid).into()))
}

/// Returns the name of a user, or `None` if the session may not see this user. Every session may
/// see `root`, because this user owns all tables.
pub(super) fn user_name(catalog: &PgCatalog, oid: Option<i64>) -> Result<Option<String>> {
    if oid == Some(oids::ROOT.into()) {
        return Ok(Some(ROOT.to_owned()));
    }
    let mut users = catalog.users().map_err(storage_error)?.iter();
    let found = users.find(|(known, _)| Some(i64::from(*known)) == oid);
    Ok(found.map(|(_, user)| user.name.clone()))
}

pub(super) fn missing<T>(what: &str, name: &str) -> Result<T> {
    let (code, state) = match what {
        "relation" => (ErrorCode::TableNotFound, SqlState::UndefinedTable),
        "function" => (ErrorCode::InvalidSql, SqlState::UndefinedFunction),
        "type" => (ErrorCode::InvalidSql, SqlState::UndefinedObject),
        "schema" => (ErrorCode::NotFound, SqlState::UndefinedSchema),
        _ => (ErrorCode::NotFound, SqlState::UndefinedObject),
    };
    let message = format!("{what} \"{name}\" does not exist");
    Err(external(state.error(code, message)))
}

// ---- Definitions ------------------------------------------------------------------------------

fn constraint_definition(catalog: &PgCatalog, args: &[Value]) -> Result<Value> {
    let objects = catalog.objects().map_err(storage_error)?;
    let oid = number(&args[0]).and_then(|oid| u32::try_from(oid).ok());
    let is_pretty = matches!(args.get(1), Some(Value::Boolean(true)));
    let mut constraints = objects
        .tables()
        .flat_map(|(_, table)| shown::constraints(table));
    let found = constraints.find(|constraint| Some(constraint.oid) == oid);
    if let Some(constraint) = found {
        let table = full_names::table(catalog, constraint.table).map_err(storage_error)?;
        let mut named = shown::constraints(&table).into_iter();
        let named = named.find(|named| named.oid == constraint.oid);
        let definition = named.map(|named| named.definition(catalog, objects, is_pretty));
        return Ok(definition.map_or(Value::Null, Value::Text));
    }
    let mut of_domains = user_types::constraints(objects).into_iter();
    let found = of_domains.find(|(known, ..)| Some(*known) == oid);
    Ok(found.map_or(Value::Null, |(_, _, check)| {
        Value::Text(shown::check(check, is_pretty))
    }))
}

/// Returns the definition of an index, or of one of its columns.
fn index_definition(catalog: &PgCatalog, args: &[Value]) -> Result<Value> {
    let Some(relation) = relation(catalog, &args[0])? else {
        return Ok(Value::Null);
    };
    let RelationKind::Index(table, at) = &relation.kind else {
        return Ok(Value::Null);
    };
    let column = args.get(1).and_then(number).unwrap_or(0);
    if column != 0 {
        let position = usize::try_from(column).ok();
        let position = position.and_then(|position| position.checked_sub(1));
        let mut keys = shown::index_keys(table, *at).into_iter();
        let key = position.and_then(|position| keys.nth(position));
        return Ok(Value::Text(key.map(|(text, _)| text).unwrap_or_default()));
    }
    let is_pretty = matches!(args.get(2), Some(Value::Boolean(true)));
    let table_name = match is_pretty {
        true => {
            let objects = catalog.objects().map_err(storage_error)?;
            catalog.shown_name(objects, &table.namespace, &table.name)
        }
        false => qualified(&table.namespace, &table.name),
    };
    let table = full_names::table(catalog, table).map_err(storage_error)?;
    let mut text = shown::index(&table, *at, &relation.name, &table_name);
    let (_, class) = shown::method(&table, *at);
    if let Some(before) = text.strip_suffix(&format!(" {class})"))
        && full_names::are_needed(catalog).map_err(storage_error)?
    {
        text = format!("{before} public.{class})");
    }
    Ok(Value::Text(text))
}

fn function_arguments(catalog: &PgCatalog, args: &[Value]) -> Result<Value> {
    triggers::describe(catalog, number(&args[0]), |_| String::new())
}

fn view_definition(catalog: &PgCatalog, args: &[Value]) -> Result<Value> {
    let view = match relation(catalog, &args[0])?.map(|relation| &relation.kind) {
        Some(RelationKind::Table(table)) => table.view.as_ref(),
        _ => None,
    };
    let query = view
        .map(|view| full_names::query(catalog, view))
        .transpose();
    let query = query.map_err(storage_error)?;
    Ok(query.map_or(Value::Null, Value::Text))
}

/// Returns the name of the sequence that a column owns.
fn serial_sequence(catalog: &PgCatalog, args: &[Value]) -> Result<Value> {
    let (Some(found), Some(Value::Text(column))) = (relation(catalog, &args[0])?, args.get(1))
    else {
        return Ok(Value::Null);
    };
    let RelationKind::Table(table) = &found.kind else {
        return Ok(Value::Null);
    };
    let Some(column) = table.column_named(column) else {
        let message = format!(
            "column \"{column}\" of relation \"{}\" does not exist",
            table.name
        );
        return Err(external(SqlState::UndefinedColumn.invalid(message)));
    };
    let objects = catalog.objects().map_err(storage_error)?;
    let sequence = objects.relations.iter().find(|relation| {
        let RelationKind::Sequence(sequence) = &relation.kind else {
            return false;
        };
        let mut owner = sequence.owner.iter();
        owner.any(|owner| owner.table_id == table.id && owner.column_id == column.id)
    });
    Ok(sequence.map_or(Value::Null, |sequence| {
        Value::Text(qualified(&sequence.schema, &sequence.name))
    }))
}

// ---- Comments ---------------------------------------------------------------------------------

/// Returns the comment on an object. The second argument names the catalog table that lists it.
fn object_comment(catalog: &PgCatalog, args: &[Value]) -> Result<Value> {
    let classes = match args.get(1) {
        Some(Value::Text(name)) => {
            let class = definitions::find(PG_CATALOG, name);
            class.map(|class| class.oid).into_iter().collect()
        }
        Some(_) => Vec::new(),
        // A table and a namespace can have the same object id. Clients then mean the table.
        None => match relation(catalog, &args[0])? {
            Some(_) => vec![oids::PG_CLASS],
            None => vec![oids::PG_NAMESPACE, oids::PG_TYPE, oids::PG_CONSTRAINT],
        },
    };
    comment(catalog, &args[0], &classes, Some(0))
}

/// Returns the comment on an object that one of the catalog tables in `classes` lists. `column` is
/// the number of its column, or 0 for the object itself.
fn comment(
    catalog: &PgCatalog,
    object: &Value,
    classes: &[u32],
    column: Option<i64>,
) -> Result<Value> {
    let all = descriptions::of(catalog.objects().map_err(storage_error)?);
    let oid = number(object).and_then(|oid| u32::try_from(oid).ok());
    let mut classes = classes.iter();
    let text = classes.find_map(|class| all.get(&(oid?, *class, column?)));
    Ok(text.cloned().map_or(Value::Null, Value::Text))
}

// ---- Sizes --------------------------------------------------------------------------------------

/// Same as [`shown_size`], for any number. Its fraction is shown only if the unit is bytes.
fn pretty_size(bytes: &Value) -> Option<String> {
    let text = matches!(bytes, Value::Decimal { .. } | Value::Numeric(_)).then(|| to_text(bytes));
    let Some((whole, fraction)) = text.as_ref().and_then(|text| text.split_once('.')) else {
        return number(bytes).map(shown_size);
    };
    let shown = shown_size(whole.parse().ok()?);
    Some(match shown.ends_with("bytes") {
        true => format!("{whole}.{fraction} bytes"),
        false => shown,
    })
}

/// Formats a number of bytes with a unit, rounded as in PostgreSQL.
fn shown_size(bytes: i64) -> String {
    const UNITS: [&str; 6] = ["bytes", "kB", "MB", "GB", "TB", "PB"];
    let (mut size, mut unit) = (bytes, 0);
    while size.unsigned_abs() >= 10 * 1024 && unit + 1 < UNITS.len() {
        // Divide by 512 first, which is half of a unit. The last bit then decides whether to round
        // up.
        size /= 512;
        size = size / 2 + size % 2;
        unit += 1;
    }
    format!("{size} {}", UNITS[unit])
}
