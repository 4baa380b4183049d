//! Parses CREATE, DROP and USE for namespaces.

use types::Result;
use types::limits::STATEMENTS_MAX;

use super::clauses::{cascade, drop_each, if_exists, if_not_exists};
use super::tables::{create_table, kind_before_table};
use super::tokens::{Tokens, invalid};
use super::{grants, indexes, sequences, views};
use crate::statement::{CreateNamespace, DropNamespace, Statement};

pub(super) fn create(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let if_not_exists = if_not_exists(tokens)?;
    let name = tokens.name("a namespace")?;
    let mut elements = Vec::new();
    while tokens.peek_words(&["CREATE"]) || tokens.peek_words(&["GRANT"]) {
        if if_not_exists {
            let message = "CREATE SCHEMA IF NOT EXISTS cannot include schema elements";
            return Err(tokens.error(message));
        }
        if elements.len() == STATEMENTS_MAX {
            return Err(tokens.error(&format!("more than {STATEMENTS_MAX} schema elements")));
        }
        elements.push(element(tokens, &name)?);
    }
    // Create the elements in an order in which each can refer to earlier ones. Their order in the
    // statement does not matter.
    elements.sort_by_key(|(turn, _)| *turn);
    Ok(Statement::CreateNamespace(CreateNamespace {
        name,
        if_not_exists,
        elements: elements.into_iter().map(|(_, element)| element).collect(),
    }))
}

/// Parses an object that is created together with its namespace. Returns it with its turn:
/// sequences come first, then tables, views, indexes and grants.
fn element(tokens: &mut Tokens<'_>, namespace: &str) -> Result<(u8, Statement)> {
    let at = tokens.location();
    if tokens.take_words(&["GRANT"]) {
        return Ok((4, grants::change(tokens, true)?));
    }
    tokens.expect_words(&["CREATE"])?;
    let mut element = if let Some(kind) = kind_before_table(tokens) {
        create_table(tokens, kind)?
    } else if tokens.take_words(&["VIEW"]) {
        views::create(tokens, false, false)?
    } else if tokens.take_words(&["SEQUENCE"]) {
        sequences::create(tokens)?
    } else if tokens.peek_words(&["INDEX"]) || tokens.peek_words(&["UNIQUE", "INDEX"]) {
        indexes::create_index(tokens)?
    } else {
        return Err(tokens.expected("TABLE, VIEW, SEQUENCE or [UNIQUE] INDEX"));
    };
    let (turn, name) = match &mut element {
        Statement::CreateSequence(create) => (0, &mut create.name),
        Statement::CreateTable(create) => (1, &mut create.name),
        Statement::CreateView(create) => (2, &mut create.name),
        Statement::CreateIndex(create) => (3, &mut create.table),
        _ => {
            return Err(invalid(
                "CREATE TABLE AS cannot be part of CREATE SCHEMA",
                at,
            ));
        }
    };
    let written = name.namespace.get_or_insert_with(|| namespace.to_owned());
    if *written != *namespace {
        let message = format!(
            "CREATE specifies a schema ({written}) different from the one being created \
             ({namespace})"
        );
        return Err(invalid(&message, at));
    }
    Ok((turn, element))
}

pub(super) fn drop(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let if_exists = if_exists(tokens)?;
    let names = tokens.list(|tokens| tokens.name("a namespace"))?;
    let cascade = cascade(tokens);
    let drop = |name| {
        Statement::DropNamespace(DropNamespace {
            name,
            if_exists,
            cascade,
        })
    };
    drop_each(tokens, names.into_iter().map(drop).collect())
}

pub(super) fn use_namespace(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let _optional = tokens.take_words(&["NAMESPACE"]);
    Ok(Statement::Use(tokens.name("a namespace")?))
}
