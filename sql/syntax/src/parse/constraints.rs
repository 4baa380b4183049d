//! Parses constraints, generated columns and SET CONSTRAINTS.

use sqlparser::ast::Expr;
use sqlparser::tokenizer::Token;
use types::Result;
use types::schema::{CheckTime, ReferenceAction};

use super::options::{Options, index_storage, tablespace};
use super::tokens::{Tokens, invalid, unsupported};
use crate::statement::{
    CheckConstraint, ForeignKeyConstraint, SetConstraints, Statement, TableConstraint,
    UniqueConstraint,
};

/// Parses `CONSTRAINT name`, if it is next.
pub(super) fn constraint_name(tokens: &mut Tokens<'_>) -> Result<Option<String>> {
    match tokens.take_words(&["CONSTRAINT"]) {
        true => tokens.name("a constraint").map(Some),
        false => Ok(None),
    }
}

/// Parses `(condition)` after CHECK.
pub(super) fn check(tokens: &mut Tokens<'_>, name: Option<String>) -> Result<CheckConstraint> {
    tokens.expect(&Token::LParen)?;
    let condition = tokens.expr()?;
    tokens.expect(&Token::RParen)?;
    // NO INHERIT has no effect, because there is no table inheritance.
    let _always = tokens.take_words(&["NO", "INHERIT"]);
    Ok(CheckConstraint {
        name,
        condition: Box::new(condition),
        not_valid: false,
    })
}

/// Takes NOT VALID after a CHECK constraint, if it is next. NO INHERIT can also come after it.
pub(super) fn not_valid(tokens: &mut Tokens<'_>) -> bool {
    let is_next = tokens.take_words(&["NOT", "VALID"]);
    let _always = is_next && tokens.take_words(&["NO", "INHERIT"]);
    is_next
}

/// Parses a foreign key after the word REFERENCES.
pub(super) fn references(
    tokens: &mut Tokens<'_>,
    name: Option<String>,
    columns: Vec<String>,
) -> Result<ForeignKeyConstraint> {
    let parent = tokens.qualified_name("a table")?;
    let mut parent_columns = Vec::new();
    if tokens.take(&Token::LParen) {
        parent_columns = tokens.list(|tokens| tokens.name("a column"))?;
        tokens.expect(&Token::RParen)?;
    }
    let match_full = tokens.take_words(&["MATCH", "FULL"]);
    let _default = !match_full && tokens.take_words(&["MATCH", "SIMPLE"]);
    if tokens.peek_words(&["MATCH", "PARTIAL"]) {
        return Err(tokens.error("MATCH PARTIAL not yet implemented"));
    }
    let (mut on_delete, mut on_update) = (None, None);
    let mut delete_columns = Vec::new();
    loop {
        let is_delete = tokens.take_words(&["ON", "DELETE"]);
        let before = match is_delete {
            true => &mut on_delete,
            false if tokens.take_words(&["ON", "UPDATE"]) => &mut on_update,
            false => break,
        };
        let action = reference_action(tokens)?;
        if before.replace(action).is_some() {
            tokens.step_back();
            return Err(tokens.error(&tokens.unexpected()));
        }
        let sets = matches!(
            action,
            ReferenceAction::SetNull | ReferenceAction::SetDefault
        );
        if sets && tokens.at(&Token::LParen) {
            if !is_delete {
                let message = "a column list with SET NULL or SET DEFAULT is only supported for ON \
                               DELETE actions";
                return Err(tokens.error(message));
            }
            delete_columns = tokens.parenthesized(|tokens| tokens.name("a column"))?;
        }
    }
    Ok(ForeignKeyConstraint {
        name,
        columns,
        parent,
        parent_columns,
        match_full,
        on_delete: on_delete.unwrap_or_default(),
        delete_columns,
        on_update: on_update.unwrap_or_default(),
        deferrable: deferrable(tokens)?,
        not_valid: false,
    })
}

/// Parses DEFERRABLE and INITIALLY, which can come in any order. Returns `None` for a constraint
/// that is not deferrable.
pub(super) fn deferrable(tokens: &mut Tokens<'_>) -> Result<Option<CheckTime>> {
    let (mut deferrable, mut initially) = (None, None);
    loop {
        if deferrable.is_none() && tokens.take_words(&["DEFERRABLE"]) {
            deferrable = Some(true);
        } else if deferrable.is_none() && tokens.take_words(&["NOT", "DEFERRABLE"]) {
            deferrable = Some(false);
        } else if initially.is_none() && tokens.take_words(&["INITIALLY"]) {
            initially = Some(check_time(tokens)?);
        } else {
            break;
        }
    }
    match (deferrable, initially) {
        (Some(false), Some(CheckTime::Deferred)) => {
            Err(tokens.error("constraint declared INITIALLY DEFERRED must be DEFERRABLE"))
        }
        (Some(true), _) => Ok(Some(initially.unwrap_or(CheckTime::Immediate))),
        (_, time) => Ok(time.filter(|time| *time == CheckTime::Deferred)),
    }
}

fn check_time(tokens: &mut Tokens<'_>) -> Result<CheckTime> {
    if tokens.take_words(&["IMMEDIATE"]) {
        Ok(CheckTime::Immediate)
    } else if tokens.take_words(&["DEFERRED"]) {
        Ok(CheckTime::Deferred)
    } else {
        Err(tokens.expected("IMMEDIATE or DEFERRED"))
    }
}

/// Parses the part of a SET CONSTRAINTS statement after these words.
pub(super) fn set_constraints(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let names = match tokens.take_words(&["ALL"]) {
        true => None,
        false => Some(tokens.list(|tokens| tokens.qualified_name("a constraint"))?),
    };
    let time = check_time(tokens)?;
    Ok(Statement::SetConstraints(SetConstraints { names, time }))
}

/// Parses the part of a UNIQUE constraint after the word UNIQUE. `column` is the column that
/// declares the constraint. It is `None` for a constraint of the table, which lists its columns.
pub(super) fn unique(
    tokens: &mut Tokens<'_>,
    name: Option<String>,
    column: Option<&str>,
) -> Result<UniqueConstraint> {
    let nulls_not_distinct = nulls_not_distinct(tokens);
    let columns = match column {
        Some(column) => vec![column.to_owned()],
        None => tokens.parenthesized(|tokens| tokens.name("a column"))?,
    };
    let included = match column.is_none() && tokens.take_words(&["INCLUDE"]) {
        true => tokens.parenthesized(|tokens| tokens.name("a column"))?,
        false => Vec::new(),
    };
    index_storage(Options::parse(tokens)?)?;
    if tokens.peek_words(&["USING", "INDEX", "TABLESPACE"]) {
        tokens.expect_words(&["USING", "INDEX"])?;
        tablespace(tokens)?;
    }
    let at = tokens.location();
    let deferrable = deferrable(tokens)?;
    if deferrable == Some(CheckTime::Deferred) {
        let message = "not supported: INITIALLY DEFERRED for UNIQUE and PRIMARY KEY; leave it out, \
                       and change the rows in one statement";
        return Err(unsupported(message, at));
    }
    Ok(UniqueConstraint {
        name,
        columns,
        included,
        nulls_not_distinct,
        deferrable: deferrable.is_some(),
    })
}

/// Parses NULLS DISTINCT or NULLS NOT DISTINCT, if present. Returns true for the second.
pub(super) fn nulls_not_distinct(tokens: &mut Tokens<'_>) -> bool {
    !tokens.take_words(&["NULLS", "DISTINCT"]) && tokens.take_words(&["NULLS", "NOT", "DISTINCT"])
}

/// Parses the part of a PRIMARY KEY constraint after these words. See [`unique`] for the arguments.
pub(super) fn primary_key(
    tokens: &mut Tokens<'_>,
    name: Option<String>,
    column: Option<&str>,
) -> Result<UniqueConstraint> {
    if tokens.peek_words(&["NULLS"]) {
        return Err(tokens.expected("a primary key without NULLS"));
    }
    let at = tokens.location();
    let key = unique(tokens, name, column)?;
    match key.deferrable {
        true => Err(unsupported(
            "not supported: DEFERRABLE for a primary key; leave it out",
            at,
        )),
        false => Ok(key),
    }
}

fn reference_action(tokens: &mut Tokens<'_>) -> Result<ReferenceAction> {
    let actions = [
        (["NO", "ACTION"].as_slice(), ReferenceAction::NoAction),
        (&["RESTRICT"], ReferenceAction::Restrict),
        (&["CASCADE"], ReferenceAction::Cascade),
        (&["SET", "NULL"], ReferenceAction::SetNull),
        (&["SET", "DEFAULT"], ReferenceAction::SetDefault),
    ];
    let found = actions
        .into_iter()
        .find(|(words, _)| tokens.take_words(words));
    let expected = "NO ACTION, RESTRICT, CASCADE, SET NULL or SET DEFAULT";
    let (_, action) = found.ok_or_else(|| tokens.expected(expected))?;
    Ok(action)
}

/// Parses `(columns) REFERENCES …` after FOREIGN KEY.
pub(super) fn foreign_key(
    tokens: &mut Tokens<'_>,
    name: Option<String>,
) -> Result<ForeignKeyConstraint> {
    let columns = tokens.parenthesized(|tokens| tokens.name("a column"))?;
    tokens.expect_words(&["REFERENCES"])?;
    references(tokens, name, columns)
}

/// Parses `(expression) STORED` after GENERATED ALWAYS AS.
pub(super) fn generated(tokens: &mut Tokens<'_>) -> Result<Box<Expr>> {
    tokens.expect(&Token::LParen)?;
    let expr = tokens.expr()?;
    tokens.expect(&Token::RParen)?;
    tokens.expect_words(&["STORED"])?;
    Ok(Box::new(expr))
}

/// Parses the constraint of ALTER TABLE … ADD. Returns `None` if a column is next.
pub(super) fn added_constraint(tokens: &mut Tokens<'_>) -> Result<Option<TableConstraint>> {
    let name = constraint_name(tokens)?;
    let is_primary = tokens.take_words(&["PRIMARY", "KEY", "USING", "INDEX"]);
    let mut constraint = if is_primary || tokens.take_words(&["UNIQUE", "USING", "INDEX"]) {
        let index = tokens.name("an index")?;
        TableConstraint::UniqueIndex {
            name,
            index,
            is_primary,
        }
    } else if tokens.take_words(&["PRIMARY", "KEY"]) {
        TableConstraint::PrimaryKey(primary_key(tokens, name, None)?)
    } else if tokens.take_words(&["UNIQUE"]) {
        TableConstraint::Unique(unique(tokens, name, None)?)
    } else if tokens.take_words(&["CHECK"]) {
        TableConstraint::Check(check(tokens, name)?)
    } else if tokens.take_words(&["FOREIGN", "KEY"]) {
        TableConstraint::ForeignKey(foreign_key(tokens, name)?)
    } else if name.is_some() {
        return Err(tokens.expected("a constraint"));
    } else {
        return Ok(None);
    };
    let at = tokens.location();
    if not_valid(tokens) {
        match &mut constraint {
            TableConstraint::Check(check) => check.not_valid = true,
            TableConstraint::ForeignKey(key) => key.not_valid = true,
            _ => {
                let message = "UNIQUE and PRIMARY KEY constraints cannot be marked NOT VALID";
                return Err(invalid(message, at));
            }
        }
    }
    Ok(Some(constraint))
}
