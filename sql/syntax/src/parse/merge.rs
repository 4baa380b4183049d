//! Parses MERGE.

use sqlparser::ast::TableFactor;
use types::Result;

use super::assignments::assignments;
use super::clauses::table_name;
use super::dml::{insert_columns, overriding, same_length, value};
use super::tokens::{Tokens, invalid};
use crate::statement::{Merge, MergeAction, MergeClause, Statement};

pub(super) fn merge(tokens: &mut Tokens<'_>) -> Result<Statement> {
    tokens.expect_words(&["INTO"])?;
    let table = table_name(tokens)?;
    let alias = tokens.alias(&[])?;
    tokens.expect_words(&["USING"])?;
    let source = source(tokens)?;
    tokens.expect_words(&["ON"])?;
    let condition = tokens.expr()?;
    let mut clauses: Vec<MergeClause> = Vec::new();
    loop {
        let at = tokens.location();
        if !tokens.take_words(&["WHEN"]) {
            break;
        }
        let clause = clause(tokens, alias.as_ref().unwrap_or(&table.name))?;
        let decides_all = |other: &MergeClause| {
            other.is_matched == clause.is_matched && other.condition.is_none()
        };
        if clauses.iter().any(decides_all) {
            let message = "unreachable WHEN clause specified after unconditional WHEN clause";
            return Err(invalid(message, at));
        }
        clauses.push(clause);
    }
    if clauses.is_empty() {
        return Err(tokens.expected("WHEN"));
    }
    if tokens.peek_words(&["RETURNING"]) {
        return Err(tokens.unsupported("not supported: RETURNING in MERGE"));
    }
    Ok(Statement::Merge(Box::new(Merge {
        table,
        alias,
        source,
        condition,
        clauses,
    })))
}

/// Parses the source, which can be a join.
fn source(tokens: &mut Tokens<'_>) -> Result<TableFactor> {
    let source = tokens.table_with_joins()?;
    Ok(match source.joins.is_empty() {
        true => source.relation,
        false => TableFactor::NestedJoin {
            table_with_joins: Box::new(source),
            alias: None,
        },
    })
}

fn clause(tokens: &mut Tokens<'_>, table: &str) -> Result<MergeClause> {
    let is_matched = !tokens.take_words(&["NOT"]);
    tokens.expect_words(&["MATCHED"])?;
    if tokens.peek_words(&["BY"]) {
        return Err(tokens.unsupported("not supported: WHEN NOT MATCHED BY in MERGE"));
    }
    let condition = match tokens.take_words(&["AND"]) {
        true => Some(tokens.expr()?),
        false => None,
    };
    tokens.expect_words(&["THEN"])?;
    let action = if tokens.take_words(&["DO"]) {
        tokens.expect_words(&["NOTHING"])?;
        MergeAction::Nothing
    } else if is_matched && tokens.take_words(&["UPDATE"]) {
        tokens.expect_words(&["SET"])?;
        MergeAction::Update(assignments(tokens, table)?)
    } else if is_matched && tokens.take_words(&["DELETE"]) {
        MergeAction::Delete
    } else if !is_matched && tokens.take_words(&["INSERT"]) {
        insert(tokens)?
    } else {
        return Err(tokens.expected(match is_matched {
            true => "UPDATE, DELETE or DO NOTHING",
            false => "INSERT or DO NOTHING",
        }));
    };
    Ok(MergeClause {
        is_matched,
        condition,
        action,
    })
}

fn insert(tokens: &mut Tokens<'_>) -> Result<MergeAction> {
    let columns = insert_columns(tokens)?;
    let overriding = overriding(tokens)?;
    if tokens.take_words(&["DEFAULT", "VALUES"]) {
        return Ok(MergeAction::Insert {
            columns: Some(Vec::new()),
            overriding,
            values: Vec::new(),
        });
    }
    tokens.expect_words(&["VALUES"])?;
    let at = tokens.location();
    let values = tokens.parenthesized(value)?;
    let rows = [values];
    same_length(&rows, columns.as_deref(), at)?;
    let [values] = rows;
    Ok(MergeAction::Insert {
        columns,
        overriding,
        values,
    })
}
