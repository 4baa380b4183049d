//! Parses statements and clauses that tune PostgreSQL's planner and storage. They have no effect,
//! because they change no results.

use std::ops::ControlFlow;

use sqlparser::ast::Expr;
use sqlparser::tokenizer::Token;
use types::Result;

use super::clauses::{drop_relations, if_exists, if_not_exists};
use super::options::OF_INDEXES;
use super::tokens::{Tokens, invalid};
use crate::names::{QualifiedName, fold};
use crate::statement::{NamedObject, NoEffect, Statement};
use crate::visitors::visit_expressions;

/// Parses CREATE STATISTICS after these words.
pub(super) fn create_statistics(tokens: &mut Tokens<'_>) -> Result<Statement> {
    if_not_exists(tokens)?;
    tokens.qualified_name("a statistics object")?;
    if tokens.at(&Token::LParen) {
        let kinds = ["dependencies", "mcv", "ndistinct"];
        tokens.parenthesized(|tokens| one_of(tokens, "statistics kind", &kinds))?;
    }
    tokens.expect_words(&["ON"])?;
    let at = tokens.location();
    let values = tokens.list(Tokens::expr)?;
    if let [Expr::Identifier(_)] = values.as_slice() {
        return Err(invalid(
            "extended statistics require at least 2 columns",
            at,
        ));
    }
    let mut columns = Vec::new();
    let _: ControlFlow<()> = visit_expressions(&values, |expr| {
        if let Expr::Identifier(name) = expr {
            columns.push(fold(name));
        }
        // The other names in `(a).b` are fields, so the table does not have them.
        match expr {
            Expr::CompoundFieldAccess { .. } => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    });
    tokens.expect_words(&["FROM"])?;
    let table = NamedObject::Relation(tokens.qualified_name("a table")?, columns);
    Ok(not_stored("CREATE STATISTICS", vec![table]))
}

/// Parses ALTER STATISTICS after these words.
pub(super) fn alter_statistics(tokens: &mut Tokens<'_>) -> Result<Statement> {
    if_exists(tokens)?;
    tokens.qualified_name("a statistics object")?;
    let with_name = [["OWNER", "TO"], ["RENAME", "TO"], ["SET", "SCHEMA"]];
    if with_name.iter().any(|words| tokens.take_words(words)) {
        tokens.name_or_string_any("a name")?;
    } else if !statistics_target(tokens)? {
        return Err(tokens.expected("OWNER TO, RENAME TO, SET SCHEMA or SET STATISTICS"));
    }
    Ok(not_stored("ALTER STATISTICS", Vec::new()))
}

/// Parses DROP STATISTICS after these words.
pub(super) fn drop_statistics(tokens: &mut Tokens<'_>) -> Result<Statement> {
    drop_relations(tokens, "a statistics object")?;
    Ok(not_stored("DROP STATISTICS", Vec::new()))
}

fn not_stored(kind: &'static str, objects: Vec<NamedObject>) -> Statement {
    Statement::NoEffect(NoEffect {
        kind,
        objects,
        message: "statistics objects are not stored, skipping".to_owned(),
    })
}

/// Takes SET STATISTICS with its number, if it is next.
pub(super) fn statistics_target(tokens: &mut Tokens<'_>) -> Result<bool> {
    if !tokens.take_words(&["SET", "STATISTICS"]) {
        return Ok(false);
    }
    // -1 stands for the default.
    let _default = tokens.take(&Token::Minus);
    let _target: u16 = tokens.number("a statistics target")?;
    Ok(true)
}

/// Takes COMPRESSION with its method, if it is next.
pub(super) fn compression(tokens: &mut Tokens<'_>) -> Result<bool> {
    if !tokens.take_words(&["COMPRESSION"]) {
        return Ok(false);
    }
    one_of(tokens, "compression method", &["default", "lz4", "pglz"])?;
    Ok(true)
}

/// Takes `SET (name = value, …)` or `RESET (name, …)`, if it is next. `known` are the names.
pub(super) fn parameters(tokens: &mut Tokens<'_>, known: &[&str]) -> Result<bool> {
    let is_set = tokens.take_words(&["SET"]);
    if !is_set && !tokens.take_words(&["RESET"]) {
        return Ok(false);
    }
    if !tokens.at(&Token::LParen) {
        tokens.step_back();
        return Ok(false);
    }
    tokens.parenthesized(|tokens| {
        one_of(tokens, "parameter", known)?;
        if is_set && tokens.take(&Token::Eq) && !tokens.take_words(&["ON"]) {
            tokens.expr()?;
        }
        Ok(())
    })?;
    Ok(true)
}

/// Takes a change of ALTER INDEX that has no effect, if it is next. Returns the object that must
/// exist.
pub(super) fn index_change(
    tokens: &mut Tokens<'_>,
    index: &QualifiedName,
) -> Result<Option<NamedObject>> {
    if !tokens.take_words(&["ALTER"]) {
        let is_next = parameters(tokens, &OF_INDEXES)?;
        return Ok(is_next.then(|| NamedObject::Index(index.clone())));
    }
    let _optional = tokens.take_words(&["COLUMN"]);
    let number = tokens.number("the number of a column")?;
    match statistics_target(tokens)? {
        true => Ok(Some(NamedObject::IndexExpression(index.clone(), number))),
        false => Err(tokens.expected("SET STATISTICS")),
    }
}

/// Takes one of the `known` words. `what` describes them in the error.
fn one_of(tokens: &mut Tokens<'_>, what: &str, known: &[&str]) -> Result<()> {
    let at = tokens.location();
    let name = tokens.name_or_string_any("a name")?.to_ascii_lowercase();
    match known.contains(&name.as_str()) {
        true => Ok(()),
        false => Err(invalid(&format!("unrecognized {what} \"{name}\""), at)),
    }
}
