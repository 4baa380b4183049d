//! Parses LOCK TABLE.

use sqlparser::tokenizer::Token;
use types::Result;

use super::clauses::table_name;
use super::tokens::Tokens;
use crate::statement::IfLocked;
use crate::statement::{LockTable, NamedObject, NoEffect, Statement};

/// The modes that let no other transaction write to the table. Only the last one lets several
/// transactions have the lock.
const MODES: [&[&str]; 4] = [
    &["ACCESS", "EXCLUSIVE", "MODE"],
    &["EXCLUSIVE", "MODE"],
    &["SHARE", "ROW", "EXCLUSIVE", "MODE"],
    &["SHARE", "MODE"],
];

pub(super) fn lock_table(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let _optional = tokens.take_words(&["TABLE"]);
    let tables = tokens.list(|tokens| {
        let table = table_name(tokens)?;
        let _descendants = tokens.take(&Token::Mul);
        Ok(table)
    })?;
    let mut is_shared = false;
    // This mode only keeps the tables from being dropped. A snapshot has them anyway.
    if tokens.take_words(&["IN", "ACCESS", "SHARE", "MODE"]) {
        let _never_waits = tokens.take_words(&["NOWAIT"]);
        let objects = tables.into_iter();
        return Ok(Statement::NoEffect(NoEffect {
            kind: "LOCK TABLE",
            objects: objects
                .map(|name| NamedObject::Relation(name, Vec::new()))
                .collect(),
            message: String::new(),
        }));
    }
    if tokens.take_words(&["IN"]) {
        let mode = MODES.iter().position(|mode| tokens.take_words(mode));
        let mode = mode.ok_or_else(|| {
            let message = "not supported: this mode of LOCK TABLE; use ACCESS EXCLUSIVE, EXCLUSIVE, \
                           SHARE ROW EXCLUSIVE, SHARE or ACCESS SHARE";
            tokens.unsupported(message)
        })?;
        is_shared = mode + 1 == MODES.len();
    }
    Ok(Statement::LockTable(LockTable {
        tables,
        is_shared,
        if_locked: match tokens.take_words(&["NOWAIT"]) {
            true => IfLocked::Fail,
            false => IfLocked::Wait,
        },
    }))
}
