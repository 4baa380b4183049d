//! Parses the statements about composite types.

use sqlparser::tokenizer::Token;
use types::Result;

use super::clauses::{cascade, if_exists};
use super::column_types::{attribute_type, collation_of};
use super::tokens::Tokens;
use crate::names::QualifiedName;
use crate::statement::{
    AlterComposite, AttributeChange, AttributeDefinition, ColumnDefinition, CreateComposite,
    Statement,
};

/// Parses the fields in parentheses after `CREATE TYPE name AS`. There may be none.
pub(super) fn create(tokens: &mut Tokens<'_>, name: QualifiedName) -> Result<Statement> {
    tokens.expect(&Token::LParen)?;
    let attributes = match tokens.at(&Token::RParen) {
        true => Vec::new(),
        false => tokens.list(attribute)?,
    };
    tokens.expect(&Token::RParen)?;
    let create = CreateComposite { name, attributes };
    Ok(Statement::CreateComposite(create))
}

fn attribute(tokens: &mut Tokens<'_>) -> Result<AttributeDefinition> {
    let name = tokens.name("an attribute")?;
    with_type(tokens, name)
}

/// Parses the type of the field with this name.
fn with_type(tokens: &mut Tokens<'_>, name: String) -> Result<AttributeDefinition> {
    let (declared, is_array) = attribute_type(tokens)?;
    // The collation has no effect.
    collation_of(tokens, &declared)?;
    let column = ColumnDefinition {
        name,
        data_type: declared.data_type,
        is_float: declared.is_float,
        is_jsonb: declared.is_jsonb,
        has_own_name: declared.has_own_name,
        length: declared.length,
        second_digits: declared.second_digits,
        type_name: declared.type_name,
        nullable: true,
        default: None,
        generated: None,
        sequence: None,
    };
    Ok(AttributeDefinition { column, is_array })
}

/// Returns true if the next words of ALTER TYPE change a field.
pub(super) fn at_change(tokens: &Tokens<'_>) -> bool {
    let mut verbs = ["ADD", "DROP", "ALTER", "RENAME"].into_iter();
    verbs.any(|verb| tokens.peek_words(&[verb, "ATTRIBUTE"]))
}

/// Parses the changes of fields after `ALTER TYPE name`.
pub(super) fn alter(tokens: &mut Tokens<'_>, name: QualifiedName) -> Result<Statement> {
    let changes = tokens.list(change)?;
    Ok(Statement::AlterComposite(AlterComposite { name, changes }))
}

fn change(tokens: &mut Tokens<'_>) -> Result<AttributeChange> {
    let change = if tokens.take_words(&["ADD", "ATTRIBUTE"]) {
        AttributeChange::Add(attribute(tokens)?)
    } else if tokens.take_words(&["DROP", "ATTRIBUTE"]) {
        let if_exists = if_exists(tokens)?;
        let name = tokens.name("an attribute")?;
        AttributeChange::Drop { name, if_exists }
    } else if tokens.take_words(&["ALTER", "ATTRIBUTE"]) {
        let name = tokens.name("an attribute")?;
        let _optional = tokens.take_words(&["SET", "DATA"]);
        tokens.expect_words(&["TYPE"])?;
        AttributeChange::Retype(with_type(tokens, name)?)
    } else if tokens.take_words(&["RENAME", "ATTRIBUTE"]) {
        let name = tokens.name("an attribute")?;
        tokens.expect_words(&["TO"])?;
        let to = tokens.name("an attribute")?;
        AttributeChange::Rename { name, to }
    } else {
        return Err(tokens.expected("ADD, DROP, ALTER or RENAME ATTRIBUTE"));
    };
    // CASCADE has no effect, because no table can have the type.
    let _ignored = cascade(tokens);
    Ok(change)
}
