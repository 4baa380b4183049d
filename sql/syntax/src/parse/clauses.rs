//! Parses clauses that many statements have in common, such as IF EXISTS and CASCADE.

use types::Result;
use types::limits::STATEMENTS_MAX;
use types::temporary::OnCommit;

use super::tokens::{Tokens, unsupported};
use crate::names::{QualifiedName, sorts_by_bytes, unsupported_collation};
use crate::statement::{DoBlock, DoStep, DropObject, DropRelations, Statement};

pub(super) fn if_not_exists(tokens: &mut Tokens<'_>) -> Result<bool> {
    let found = tokens.take_words(&["IF"]);
    if found {
        tokens.expect_words(&["NOT", "EXISTS"])?;
    }
    Ok(found)
}

pub(super) fn if_exists(tokens: &mut Tokens<'_>) -> Result<bool> {
    let found = tokens.take_words(&["IF"]);
    if found {
        tokens.expect_words(&["EXISTS"])?;
    }
    Ok(found)
}

/// Takes COLLATE with a collation that sorts texts by their bytes, if it is next. It has no effect,
/// because all texts are sorted in this way. Returns true if it was there.
pub(super) fn collation(tokens: &mut Tokens<'_>) -> Result<bool> {
    if !tokens.take_words(&["COLLATE"]) {
        return Ok(false);
    }
    let at = tokens.location();
    let collation = tokens.qualified_name("a collation")?;
    match sorts_by_bytes(&collation.name) {
        true => Ok(true),
        false => Err(unsupported(&unsupported_collation(&collation.name), at)),
    }
}

/// Takes the name of a table. ONLY may stand before it, but has no effect, because there is no
/// table inheritance.
pub(super) fn table_name(tokens: &mut Tokens<'_>) -> Result<QualifiedName> {
    let _always = tokens.take_words(&["ONLY"]);
    tokens.qualified_name("a table")
}

/// Takes CASCADE or RESTRICT, if one is next. Returns true for CASCADE. RESTRICT is the default.
pub(super) fn cascade(tokens: &mut Tokens<'_>) -> bool {
    tokens.take_words(&["CASCADE"]) || {
        let _restrict = tokens.take_words(&["RESTRICT"]);
        false
    }
}

/// Parses the names and options of DROP TABLE or DROP VIEW.
pub(super) fn drop_relations(tokens: &mut Tokens<'_>, what: &str) -> Result<DropRelations> {
    let if_exists = if_exists(tokens)?;
    let names = tokens.list(|tokens| tokens.qualified_name(what))?;
    let cascade = cascade(tokens);
    Ok(DropRelations {
        names,
        if_exists,
        cascade,
    })
}

/// Parses the names and options of other DROP statements. `drop` returns the statement for one
/// object.
pub(super) fn drop_objects(
    tokens: &mut Tokens<'_>,
    what: &str,
    drop: fn(DropObject) -> Statement,
) -> Result<Statement> {
    let DropRelations {
        names,
        if_exists,
        cascade,
    } = drop_relations(tokens, what)?;
    let object = |name| DropObject {
        name,
        if_exists,
        cascade,
    };
    drop_each(tokens, names.into_iter().map(object).map(drop).collect())
}

/// Returns a statement that drops several objects, one after the other.
pub(super) fn drop_each(tokens: &Tokens<'_>, mut drops: Vec<Statement>) -> Result<Statement> {
    if drops.len() > STATEMENTS_MAX {
        return Err(tokens.error(&format!("more than {STATEMENTS_MAX} objects")));
    }
    if drops.len() == 1
        && let Some(only) = drops.pop()
    {
        return Ok(only);
    }
    let tag = drops.first().map(Statement::tag);
    let steps = drops.into_iter().map(|drop| DoStep::Run(Box::new(drop)));
    Ok(Statement::Do(DoBlock {
        steps: steps.collect(),
        handlers: Vec::new(),
        drops: tag,
    }))
}

/// Takes ON COMMIT, if it is next. Returns `None` for PRESERVE ROWS, which is the default.
pub(super) fn on_commit(tokens: &mut Tokens<'_>) -> Result<Option<OnCommit>> {
    if !tokens.take_words(&["ON", "COMMIT"]) || tokens.take_words(&["PRESERVE", "ROWS"]) {
        Ok(None)
    } else if tokens.take_words(&["DELETE", "ROWS"]) {
        Ok(Some(OnCommit::DeleteRows))
    } else if tokens.take_words(&["DROP"]) {
        Ok(Some(OnCommit::Drop))
    } else {
        Err(tokens.expected("PRESERVE ROWS, DELETE ROWS or DROP"))
    }
}
