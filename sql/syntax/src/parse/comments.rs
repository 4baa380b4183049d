//! Parses COMMENT ON.

use types::Result;

use super::tokens::Tokens;
use crate::names::QualifiedName;
use crate::statement::{Commented, NoEffect, SetComment, Statement};

/// Kinds of objects that have no record in which a comment could be stored. Dumps contain such
/// comments, so they are skipped with a notice.
const WITHOUT_RECORD: [&str; 3] = ["DATABASE", "EXTENSION", "STATISTICS"];

/// Parses the part of a COMMENT statement after the word COMMENT.
pub(super) fn comment(tokens: &mut Tokens<'_>) -> Result<Statement> {
    tokens.expect_words(&["ON"])?;
    let mut kinds = WITHOUT_RECORD.into_iter();
    if let Some(kind) = kinds.find(|kind| tokens.take_words(&[*kind])) {
        tokens.qualified_name("a name")?;
        text(tokens)?;
        return Ok(Statement::NoEffect(NoEffect {
            kind: "COMMENT",
            objects: Vec::new(),
            message: format!("COMMENT ON {kind} is not stored, skipping"),
        }));
    }
    let object = object(tokens)?;
    let text = text(tokens)?;
    Ok(Statement::Comment(Box::new(SetComment { object, text })))
}

/// Parses IS and the comment. Returns `None` for NULL and for an empty text, as PostgreSQL does.
fn text(tokens: &mut Tokens<'_>) -> Result<Option<String>> {
    tokens.expect_words(&["IS"])?;
    if tokens.take_words(&["NULL"]) {
        return Ok(None);
    }
    let text = tokens.string("a comment")?;
    Ok((!text.is_empty()).then_some(text))
}

fn object(tokens: &mut Tokens<'_>) -> Result<Commented> {
    if tokens.take_words(&["COLUMN"]) {
        return column(tokens);
    }
    if tokens.take_words(&["CONSTRAINT"]) {
        return constraint(tokens);
    }
    if tokens.take_words(&["SCHEMA"]) || tokens.take_words(&["NAMESPACE"]) {
        return tokens.name("a namespace").map(Commented::Namespace);
    }
    type WithName = fn(QualifiedName) -> Commented;
    let kinds: [(&str, WithName); 6] = [
        ("DOMAIN", Commented::Domain),
        ("INDEX", Commented::Index),
        ("SEQUENCE", Commented::Sequence),
        ("TABLE", Commented::Table),
        ("TYPE", Commented::Type),
        ("VIEW", Commented::View),
    ];
    let mut kinds = kinds.into_iter();
    match kinds.find(|(word, _)| tokens.take_words(&[*word])) {
        Some((_, with_name)) => tokens.qualified_name("a name").map(with_name),
        None => Err(tokens.expected("TABLE, COLUMN or another kind of object")),
    }
}

/// Parses `table.column` or `namespace.table.column`.
fn column(tokens: &mut Tokens<'_>) -> Result<Commented> {
    let (table, column) = tokens.qualified_column()?;
    Ok(Commented::Column(table, column))
}

/// Parses `constraint ON table` or `constraint ON DOMAIN domain`.
fn constraint(tokens: &mut Tokens<'_>) -> Result<Commented> {
    let name = tokens.name("a constraint")?;
    tokens.expect_words(&["ON"])?;
    Ok(match tokens.take_words(&["DOMAIN"]) {
        true => Commented::DomainConstraint(tokens.qualified_name("a domain")?, name),
        false => Commented::Constraint(tokens.qualified_name("a table")?, name),
    })
}
