//! Finds the user-defined types that the SQL texts in the definitions of tables and views name.
//!
//! A text must name the same type in every session. A type without a namespace therefore belongs to
//! the namespace of the table, or to the one that was selected when the view was created. Types in
//! other namespaces are written with their namespace; see `type_users.rs`.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use sql_syntax::names::{NOT_RESERVED, QualifiedName, is_built_in_type, last_part};
use sql_syntax::parse;
use sql_syntax::visitors::visit_expressions;
use sqlparser::ast::{ArrayElemTypeDef, DataType as SqlType, Expr, TypedString, Visit};
use types::schema::{DefaultExpr, Route, Table};
use types::user_type::UserType;

/// Returns the name of the user-defined type in a cast. Returns `None` for a built-in type.
pub(in crate::plan) fn cast_type(expr: &Expr) -> Option<QualifiedName> {
    let (Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. })) = expr
    else {
        return None;
    };
    let mut named = data_type;
    while let SqlType::Array(
        ArrayElemTypeDef::SquareBracket(item, _) | ArrayElemTypeDef::AngleBracket(item),
    ) = named
    {
        named = item;
    }
    match named {
        // Only built-in types have arguments, as in `EMBEDDING(3)`.
        SqlType::Custom(name, arguments) if arguments.is_empty() => {
            QualifiedName::of(name).filter(|of| {
                let is_of_user = of.namespace.as_deref().is_some_and(|of| of != "pg_catalog");
                !is_built_in_type(&of.name)
                    || (is_of_user && NOT_RESERVED.contains(&of.name.as_str()))
            })
        }
        _ => None,
    }
}

/// Returns true if an expression names a user-defined type.
pub(in crate::plan) fn names_user_type(expr: &Expr) -> bool {
    contains(expr, &mut |part: &Expr| cast_type(part).is_some())
}

/// Returns true if the text of an expression calls `to_tsvector`.
pub(super) fn calls_to_tsvector(text: &str) -> bool {
    let mut is_call = |expr: &Expr| match expr {
        Expr::Function(call) => last_part(&call.name).is_some_and(|name| name == "to_tsvector"),
        _ => false,
    };
    parse::expression(text).is_ok_and(|expr| contains(&expr, &mut is_call))
}

/// Returns true if the definition of a table names a user-defined type without its namespace.
pub(in crate::plan) fn names_type_of_namespace(table: &Table) -> types::Result<bool> {
    let found = search(table, |expr| {
        cast_type(expr).is_some_and(|named| named.namespace.is_none())
    });
    Ok(found?.is_some())
}

/// Returns a description of the first part of a definition that names this type, such as
/// `constraint c on table demo.t`. Returns `None` if there is none.
pub(super) fn part_with(table: &Table, of: &UserType) -> types::Result<Option<String>> {
    search(table, |expr| is_cast_to(table, expr, of))
}

/// Returns true if an expression in the definition of a table names this type.
pub(super) fn is_named_in(table: &Table, text: &str, of: &UserType) -> types::Result<bool> {
    let mut is_found = |expr: &Expr| is_cast_to(table, expr, of);
    Ok(contains(&parse::expression(text)?, &mut is_found))
}

fn is_cast_to(table: &Table, expr: &Expr, of: &UserType) -> bool {
    cast_type(expr).is_some_and(|named| {
        let namespace = named.namespace.as_deref().or(home(table));
        named.name == of.name() && namespace == Some(of.namespace())
    })
}

/// Returns the namespaces and names of all types that a definition names. A type may not exist any
/// more.
pub(super) fn named_types(table: &Table) -> types::Result<BTreeSet<(String, String)>> {
    let home = home(table);
    let mut types = BTreeSet::new();
    search(table, |expr| {
        if let Some(named) = cast_type(expr)
            && let Some(namespace) = named.namespace.as_deref().or(home)
        {
            types.insert((namespace.to_owned(), named.name.clone()));
        }
        false
    })?;
    Ok(types)
}

/// Returns the namespace of the types that a definition names without one.
fn home(table: &Table) -> Option<&str> {
    match &table.view {
        Some(view) => view.namespace.as_deref(),
        None => Some(table.namespace.as_str()),
    }
}

/// Returns a description of the first part of a definition that contains an expression for which
/// the condition holds.
pub(super) fn search(
    table: &Table,
    mut is_found: impl FnMut(&Expr) -> bool,
) -> types::Result<Option<String>> {
    if let Some(view) = &table.view {
        let is_in_query = contains(&*parse::query(&view.query)?, &mut is_found);
        return Ok(is_in_query.then(|| format!("view {}", table.qualified_name())));
    }
    for (part, text) in texts(table) {
        if contains(&parse::expression(text)?, &mut is_found) {
            return Ok(Some(part));
        }
    }
    Ok(None)
}

/// Returns the expressions in the definition of a table, each after the description of its part.
/// Literal defaults are left out, because they name no types.
fn texts(table: &Table) -> Vec<(String, &str)> {
    let name = table.qualified_name();
    let mut texts: Vec<(String, &str)> = Vec::new();
    for column in &table.columns {
        let default = match &column.default {
            Some(DefaultExpr::Expression(text)) => Some(text),
            _ => None,
        };
        if let Some(text) = column.generated.as_ref().or(default) {
            let part = format!("default value for column {} of table {name}", column.name);
            texts.push((part, text));
        }
    }
    for check in &table.checks {
        let part = format!("constraint {} on table {name}", check.name);
        texts.push((part, &check.condition));
    }
    for index in &table.indexes {
        for text in index.expressions.iter().chain(&index.condition) {
            texts.push((format!("index {}", index.name), text));
        }
    }
    for (_, text) in table.routes.iter().flat_map(Route::texts) {
        texts.push((format!("a topic's source on table {name}"), text));
    }
    for policy in &table.policies {
        let part = format!("policy {} on table {name}", policy.name);
        let own = policy.texts(table.id).into_iter();
        texts.extend(own.map(|(_, text)| (part.clone(), text)));
    }
    for trigger in &table.triggers {
        let part = format!("trigger {} on table {name}", trigger.name);
        texts.extend(trigger.condition.as_deref().map(|text| (part, text)));
    }
    texts
}

fn contains(sql: &impl Visit, is_found: &mut impl FnMut(&Expr) -> bool) -> bool {
    let found = visit_expressions(sql, |expr| match is_found(expr) {
        true => ControlFlow::Break(()),
        false => ControlFlow::Continue(()),
    });
    found.is_break()
}
