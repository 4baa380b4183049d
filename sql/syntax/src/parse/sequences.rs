//! Parses CREATE SEQUENCE, ALTER SEQUENCE and DROP SEQUENCE.

use types::Result;

use super::alter::set_namespace;
use super::clauses::{drop_objects, if_exists, if_not_exists};
use super::column_sequences::options;
use super::no_effect::owner;
use super::tokens::Tokens;
use crate::statement::{
    AlterSequence, AlterTable, CreateSequence, OwnedKind, RelationKind, SequenceOptions, Statement,
    TableChange,
};

pub(super) fn create(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let if_not_exists = if_not_exists(tokens)?;
    Ok(Statement::CreateSequence(Box::new(CreateSequence {
        name: tokens.qualified_name("a sequence")?,
        temporary: false,
        if_not_exists,
        options: options(tokens)?,
    })))
}

pub(super) fn alter(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let if_exists = if_exists(tokens)?;
    let name = tokens.qualified_name("a sequence")?;
    if let Some(change) = owner(
        tokens,
        (OwnedKind::Relation, "ALTER SEQUENCE"),
        (&name, if_exists),
    )? {
        return Ok(change);
    }
    if let Some(change) = change_of_relation(tokens)? {
        return Ok(Statement::AlterTable(Box::new(AlterTable {
            table: name,
            kind: RelationKind::Sequence,
            tag: "ALTER SEQUENCE",
            if_exists,
            changes: vec![change],
        })));
    }
    let options = options(tokens)?;
    if options == SequenceOptions::default() {
        return Err(tokens.expected("RESTART or another option of the sequence"));
    }
    Ok(Statement::AlterSequence(Box::new(AlterSequence {
        name,
        if_exists,
        options,
    })))
}

/// Parses a change that tables have too, if one is next.
fn change_of_relation(tokens: &mut Tokens<'_>) -> Result<Option<TableChange>> {
    if tokens.take_words(&["RENAME", "TO"]) {
        let to = tokens.name("a sequence")?;
        return Ok(Some(TableChange::RenameTable(to)));
    }
    if tokens.take_words(&["SET", "LOGGED"]) || tokens.take_words(&["SET", "UNLOGGED"]) {
        let (what, part) = ("SET LOGGED", None);
        return Ok(Some(TableChange::NoEffect { what, part }));
    }
    set_namespace(tokens)
}

pub(super) fn drop(tokens: &mut Tokens<'_>) -> Result<Statement> {
    drop_objects(tokens, "a sequence", Statement::DropSequence)
}
