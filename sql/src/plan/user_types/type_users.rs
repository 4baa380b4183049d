//! Looks up the user-defined types of columns and expressions, and records which tables use a
//! type.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use sql_catalog::catalog::Found;
use sql_catalog::failure::{Failure, Result};
use sql_catalog::unexpected::Reason;
use sql_functions::postgres::quote_ident;
use sql_query::definitions::names::FullName;
use sql_query::definitions::texts::TypeNames;
use sql_syntax::names::{self, NOT_RESERVED, QualifiedName, check_new_dotted, is_built_in_type};
use sql_syntax::parse::set_built_in_type;
use sql_syntax::visitors::{visit_expressions, visit_expressions_mut};
use sqlparser::ast::{
    ArrayElemTypeDef, DataType as SqlType, Expr, Ident, ObjectNamePart, Query, TypedString,
};
use storage::keys::catalog as keys;
use types::ids::TableId;
use types::opaque::{OpaqueType, vector};
use types::schema::{Column, Namespace, Table};
use types::user_type::{TypeRecord, UserType};
use types::value::{DataType, ElementType};
use types::{Error, SqlState};

use super::type_texts::{calls_to_tsvector, cast_type, named_types};
use crate::plan::context::Context;
use crate::plan::draft::{Draft, json, touch};

/// Returns the user-defined type with this name, or `None` if it does not exist.
pub(in crate::plan) fn find(
    context: &Context<'_>,
    name: &QualifiedName,
) -> Result<Option<Found<TypeRecord>>> {
    for namespace in context.search_path(name)? {
        let catalog = context.catalog();
        let found = catalog.user_type(context.snapshot(), namespace, &name.name)?;
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

/// Same as [`find`], but returns `None` for an unqualified name if the session has no namespace.
fn find_selected(context: &Context<'_>, name: &QualifiedName) -> Result<Option<Found<TypeRecord>>> {
    let mut namespaces = context.session.namespaces();
    match name.namespace.is_some() || namespaces.next().is_some() {
        true => find(context, name),
        false => Ok(None),
    }
}

/// Returns the types from later namespaces of the search path whose names in a query have no
/// namespace. The keys are the names that they would have in the first one.
pub(in crate::plan) fn from_later_namespaces(
    context: &Context<'_>,
    query: &Query,
) -> Result<TypeNames> {
    let mut types = TypeNames::new();
    let Some(first) = context.session.namespace else {
        return Ok(types);
    };
    let mut written = BTreeSet::new();
    let _: ControlFlow<()> = visit_expressions(query, |expr| {
        let named = cast_type(expr).filter(|named| named.namespace.is_none());
        written.extend(named.map(|named| named.name));
        ControlFlow::Continue(())
    });
    for name in written {
        let namespace = None;
        let found = find(context, &QualifiedName { namespace, name })?;
        let found = found.filter(|found| found.record.definition.namespace() != first);
        if let Some(found) = found {
            let of = &found.record.definition;
            let new = FullName::new(of.namespace(), of.name());
            types.insert(FullName::new(first, of.name()), new);
        }
    }
    Ok(types)
}

/// Adds the namespaces to the names of user-defined types in an expression, so that it means
/// the same in every session. Types in the namespace `home` stay without it, because the
/// expressions of a table are compiled in the namespace of the table.
///
/// # Errors
/// If the storage fails.
pub(in crate::plan) fn with_namespaces(
    context: &Context<'_>,
    expr: &Expr,
    home: Option<&str>,
) -> Result<Expr> {
    let mut expr = expr.clone();
    let added = visit_expressions_mut(&mut expr, |part| {
        let (Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. })) =
            part
        else {
            return ControlFlow::Continue(());
        };
        match add_namespace(context, data_type, home) {
            Ok(()) => ControlFlow::Continue(()),
            Err(failure) => ControlFlow::Break(failure),
        }
    });
    match added {
        ControlFlow::Continue(()) => Ok(expr),
        ControlFlow::Break(failure) => Err(failure),
    }
}

fn add_namespace(context: &Context<'_>, of: &mut SqlType, home: Option<&str>) -> Result<()> {
    let name = match of {
        SqlType::Array(
            ArrayElemTypeDef::SquareBracket(item, _) | ArrayElemTypeDef::AngleBracket(item),
        ) => return add_namespace(context, item, home),
        SqlType::Custom(name, _) => name,
        _ => return Ok(()),
    };
    let written = QualifiedName::of(name);
    // Of the built-in types, a cast lets a user's type hide only REGCONFIG.
    let is_free = |name: &str| !is_built_in_type(name) || name == "regconfig";
    let Some(written) = written.filter(|of| of.namespace.is_none() && is_free(&of.name)) else {
        return Ok(());
    };
    if let Some(found) = find_selected(context, &written)? {
        let namespace = found.record.definition.namespace();
        if home != Some(namespace) || is_built_in_type(&written.name) {
            let ident = match quote_ident(namespace) == namespace {
                true => Ident::new(namespace),
                false => Ident::with_quote('"', namespace),
            };
            name.0.insert(0, ObjectNamePart::Identifier(ident));
        }
    }
    Ok(())
}

/// Returns the error for a type that does not exist.
pub(in crate::plan) fn no_type(name: &QualifiedName) -> Error {
    let message = format!("type \"{name}\" does not exist");
    SqlState::UndefinedObject.invalid(message)
}

/// Checks the name of a new type. Returns its namespace.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if there is a type with this name.
pub(super) fn check_new_type(
    context: &Context<'_>,
    name: &QualifiedName,
) -> Result<Found<Namespace>> {
    check_new_dotted("type name", &name.name)?;
    let namespace = context.writable_namespace(context.session.namespace_of(name)?)?;
    let (catalog, read) = (context.catalog(), context.snapshot());
    let exists = || catalog.user_type(read, &namespace.record.name, &name.name);
    let is_reserved = is_built_in_type(&name.name) && !NOT_RESERVED.contains(&name.name.as_str());
    if is_reserved || exists()?.is_some() {
        return Err(SqlState::DuplicateObject
            .failed(format!("type \"{}\" already exists", name.name))
            .into());
    }
    Ok(namespace)
}

/// Adds the record of a new type.
pub(super) fn put_new(
    context: &Context<'_>,
    draft: &mut Draft,
    namespace: Found<Namespace>,
    definition: UserType,
) {
    let key = keys::user_type(namespace.record.id, definition.name());
    let record = TypeRecord {
        namespace_id: namespace.record.id,
        definition,
        used_by: Vec::new(),
        created_at: context.session.now,
        comment: None,
    };
    draft.put_new(key, json(&record));
    touch(draft, namespace);
}

/// Returns the error "not supported: `what`".
pub(super) fn unsupported(what: &str) -> Error {
    SqlState::Unsupported.invalid(format!("not supported: {what}"))
}

fn no_composite_columns() -> Error {
    unsupported("columns of composite types; use JSON, or a column for each field")
}

/// Returns the type that the definition of a column or field names.
///
/// # Errors
/// `INVALID_SQL` if there is no such type.
pub(super) fn of_column(context: &Context<'_>, name: &QualifiedName) -> Result<Found<TypeRecord>> {
    if let Some(found) = find_selected(context, name)? {
        return Ok(found);
    }
    let error = match is_table(context, name)? {
        true => no_composite_columns(),
        false => names::no_type(&name.to_string()),
    };
    Err(error.into())
}

/// Returns true if a name is that of a table or view, and therefore also of its row type.
fn is_table(context: &Context<'_>, name: &QualifiedName) -> storage::Result<bool> {
    match context.find(name) {
        Ok(found) => Ok(found.is_some()),
        Err(Failure::Storage(error)) => Err(error),
        Err(Failure::Refused(_)) => Ok(false),
    }
}

/// Writes the record of a type again, because another type starts to use it. A statement that drops
/// or changes the type at the same time then sees this use.
pub(super) fn touch_type(draft: &mut Draft, found: Found<TypeRecord>) {
    if !draft.changes(&found.key) {
        draft.put(found.key, json(&*found.record));
    }
}

/// Returns a description of the first type whose definition names `of`, such as `type demo.pair`.
/// Ignores the types for which `counts` returns false.
pub(super) fn containing_type(
    context: &Context<'_>,
    of: &UserType,
    counts: impl Fn(&TypeRecord) -> bool,
) -> Result<Option<String>> {
    let all = context
        .catalog()
        .all_user_types(&context.unexpected(Reason::Search))?;
    let mut all = all.iter().map(|found| &*found.record);
    let user = all.find(|user| counts(user) && user.definition.used_types().contains(&of.id()));
    Ok(user.map(|user| format!("type {}", user.definition.qualified_name())))
}

/// Decides whether a name from [`NOT_RESERVED`] means the built-in type or a user's type, which
/// hides it if `is_usable` holds. Returns the data type, and the name only for a user's type. Other
/// declarations stay as they are.
pub(super) fn resolve<'a>(
    context: &Context<'_>,
    declared: DataType,
    name: Option<&'a QualifiedName>,
    is_usable: impl Fn(&UserType) -> bool,
) -> Result<(DataType, Option<&'a QualifiedName>)> {
    let is_open = |name: &&QualifiedName| {
        name.namespace.is_none() && NOT_RESERVED.contains(&name.name.as_str())
    };
    let Some(open) = name.filter(is_open) else {
        return Ok((declared, name));
    };
    if !find_selected(context, open)?.is_some_and(|found| is_usable(&found.record.definition)) {
        return Ok((declared, None));
    }
    Ok(match (declared, ElementType::try_from(DataType::Text)) {
        (DataType::Array(of), Ok(text)) => {
            (DataType::Array(text.with_dimensions(of.dimensions())), name)
        }
        _ => (DataType::Enum, name),
    })
}

/// Returns the column with the built-in type that a quoted name such as `"FLOAT"` means, unless a
/// user's type has this name.
pub(super) fn as_built_in(
    context: &Context<'_>,
    mut column: Column,
    name: &QualifiedName,
) -> Result<Option<Column>> {
    let is_built_in = name.namespace.is_none() && set_built_in_type(&mut column, &name.name);
    Ok((is_built_in && find_selected(context, name)?.is_none()).then_some(column))
}

/// Gives a column the enum type or domain with this name. Does nothing if `name` is `None`, as it
/// is for built-in types.
///
/// # Errors
/// `INVALID_SQL` if there is no such type.
pub(in crate::plan) fn set_type(
    context: &Context<'_>,
    column: &mut Column,
    name: Option<&QualifiedName>,
) -> Result<()> {
    let is_usable = |of: &UserType| match column.data_type {
        _ if column.generated.as_deref().is_some_and(calls_to_tsvector) => false,
        DataType::Array(_) => matches!(of, UserType::Enum(_)),
        _ => !is_composite(of),
    };
    let (data_type, name) = resolve(context, column.data_type, name, is_usable)?;
    column.data_type = data_type;
    // VECTOR belongs to an extension. It can have any namespace, and a user's type hides it.
    let vector = DataType::Opaque(OpaqueType::VECTOR);
    let unqualified = QualifiedName {
        namespace: None,
        name: vector::NAME.to_owned(),
    };
    let is_plain_vector = column.data_type == vector && column.length.is_none();
    let Some(name) = name.or(is_plain_vector.then_some(&unqualified)) else {
        return Ok(());
    };
    if name.name == vector::NAME && !matches!(column.data_type, DataType::Array(_)) {
        let is_hidden = find_selected(context, name)?.is_some();
        column.data_type = if is_hidden { DataType::Enum } else { vector };
        if !is_hidden {
            return Ok(());
        }
    }
    if let Some(built_in) = as_built_in(context, column.clone(), name)? {
        *column = built_in;
        return Ok(());
    }
    let found = of_column(context, name)?;
    if matches!(column.data_type, DataType::Array(_))
        && !matches!(found.record.definition, UserType::Enum(_))
    {
        let message =
            format!("not supported: arrays of type {name}; use an array of a built-in type");
        return Err(SqlState::Unsupported.invalid(message).into());
    }
    match &found.record.definition {
        UserType::Enum(of) => column.enum_type = Some(Arc::clone(of)),
        UserType::Composite(_) => return Err(no_composite_columns().into()),
        UserType::Domain(of) if of.composite.is_some() => return Err(no_composite_columns().into()),
        UserType::Domain(of) => {
            column.data_type = of.value.data_type;
            column.is_float = of.value.is_float;
            column.is_jsonb = of.value.is_jsonb;
            column.has_own_name = of.value.has_own_name;
            column.length = of.value.length;
            column.second_digits = of.value.second_digits;
            column.domain = Some(Arc::clone(of));
        }
    }
    Ok(())
}

/// Adds a table or view to the records of the types that its columns have or its expressions name.
/// ALTER TYPE and ALTER DOMAIN then change its definition too, and DROP TYPE is refused.
pub(in crate::plan) fn register(
    context: &Context<'_>,
    draft: &mut Draft,
    table: &Table,
) -> Result<()> {
    let (catalog, read) = (context.catalog(), context.snapshot());
    for of in table.columns.iter().filter_map(Column::user_type) {
        let found = catalog.user_type(read, of.namespace(), of.name())?;
        let found = found.filter(|found| found.record.definition.id() == of.id());
        let found = found.ok_or_else(|| {
            let name = of.qualified_name();
            SqlState::UndefinedObject.invalid(format!("type \"{name}\" does not exist"))
        })?;
        add_user(context, draft, found, table.id)?;
    }
    for (namespace, name) in named_types(table)? {
        if let Some(found) = catalog.user_type(read, &namespace, &name)? {
            // The planner caches a table's compiled expressions, and ALTER TYPE would leave them
            // stale.
            if table.view.is_none() && is_composite(&found.record.definition) {
                let what = "composite types in the definition of a table; use the fields";
                return Err(unsupported(what).into());
            }
            add_user(context, draft, found, table.id)?;
            continue;
        }
        for namespace in [Some(namespace), None] {
            let name = name.clone();
            if is_table(context, &QualifiedName { namespace, name })? {
                let what = "the row type of a table in the definition of a table or view; use \
                            CREATE TYPE";
                return Err(unsupported(what).into());
            }
        }
    }
    Ok(())
}

/// Refuses a definition that names a user's type, if no record of a type can list it as a user.
pub(in crate::plan) fn refuse_named(
    context: &Context<'_>,
    table: &Table,
    what: &str,
) -> Result<()> {
    for (namespace, name) in named_types(table)? {
        if (context
            .catalog()
            .user_type(context.snapshot(), &namespace, &name)?)
        .is_some()
        {
            let what = format!("the type {name} in {what}; compare with a plain literal");
            return Err(unsupported(&what).into());
        }
    }
    Ok(())
}

/// Returns true for composite types and for domains over them.
fn is_composite(of: &UserType) -> bool {
    match of {
        UserType::Enum(_) => false,
        UserType::Domain(of) => of.composite.is_some(),
        UserType::Composite(_) => true,
    }
}

/// Adds a table or view to the record of a type.
fn add_user(
    context: &Context<'_>,
    draft: &mut Draft,
    found: Found<TypeRecord>,
    user: TableId,
) -> Result<()> {
    if draft.changes(&found.key) {
        return Ok(());
    }
    if found.record.used_by.contains(&user) {
        return Ok(());
    }
    let mut record = TypeRecord::clone(&found.record);
    // Remove dropped tables from the list, so that it does not grow without a limit.
    let mut used_by = Vec::with_capacity(record.used_by.len() + 1);
    for id in record.used_by {
        let table = context
            .catalog()
            .table_by_id(&context.unexpected(Reason::Limit), id)?;
        if table.is_some() {
            used_by.push(id);
        }
    }
    used_by.push(user);
    record.used_by = used_by;
    draft.put(found.key, json(&record));
    Ok(())
}
