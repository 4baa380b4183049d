//! Parses the assignments of SET, in UPDATE, ON CONFLICT DO UPDATE and MERGE.

use std::collections::{BTreeMap, BTreeSet};

use sqlparser::ast::{Expr, Ident, Query};
use sqlparser::tokenizer::{Location, Token};
use types::Result;
use types::limits::SQL_MAX_BYTES;

use super::column_sequences::calls;
use super::dialect::{BoundedDialect, size};
use super::dml::{query, value};
use super::subscripts::subscripts;
use super::tokens::{Tokens, invalid, unsupported};
use crate::calls::with_part;
use crate::names::CHANGING_FUNCTIONS;
use crate::row_subqueries;
use crate::statement::{Assignment, InsertValue};
use crate::visitors::text_length;

/// Maximum length of all copies of a subquery for several columns.
const COPIED_MAX_BYTES: usize = 16 * SQL_MAX_BYTES;

/// Parses the assignments. `table` is the name or the alias of the changed table.
pub(super) fn assignments(tokens: &mut Tokens<'_>, table: &str) -> Result<Vec<Assignment>> {
    let (mut assignments, mut columns) = (Vec::new(), BTreeSet::new());
    let mut parts = Parts::new();
    loop {
        let at = tokens.location();
        let new = match tokens.at(&Token::LParen) {
            true => several(tokens)?,
            false => {
                let column = tokens.name("a column")?;
                if tokens.at(&Token::LBracket) && !columns.contains(&column) {
                    element(tokens, table, column, &mut parts)?;
                    Vec::new()
                } else if tokens.at(&Token::LBracket) {
                    return Err(invalid(&repeated(&column), at));
                } else {
                    tokens.expect(&Token::Eq)?;
                    let value = value(tokens)?;
                    vec![Assignment { column, value }]
                }
            }
        };
        for Assignment { column, .. } in &new {
            if parts.contains_key(column) || !columns.insert(column.clone()) {
                return Err(invalid(&repeated(column), at));
            }
        }
        assignments.extend(new);
        if !tokens.take(&Token::Comma) {
            break;
        }
    }
    assignments.extend(parts.into_iter().map(|(column, (_, value))| Assignment {
        column,
        value: InsertValue::Expr(value),
    }));
    Ok(assignments)
}

fn repeated(column: &str) -> String {
    format!("multiple assignments to same column \"{column}\"")
}

/// The columns whose elements are assigned, each with the number of subscripts so far and its new
/// value.
type Parts = BTreeMap<String, (usize, Expr)>;

/// Parses `[1] = x` after a column, and adds the change to the new value of the column.
fn element(tokens: &mut Tokens<'_>, table: &str, column: String, parts: &mut Parts) -> Result<()> {
    let (count, before) = parts.remove(&column).unwrap_or_else(|| {
        let names = [table, &column].map(|name| Ident::with_quote('"', name));
        (0, Expr::CompoundIdentifier(names.into()))
    });
    let subscripts = subscripts(tokens, count)?;
    tokens.expect(&Token::Eq)?;
    if tokens.peek_words(&["DEFAULT"]) {
        return Err(tokens.error("cannot set an array element to DEFAULT"));
    }
    let count = count + subscripts.len();
    let value = with_part(before, tokens.expr()?, &subscripts);
    parts.insert(column, (count, value));
    Ok(())
}

/// Parses `(a, b) = (x, y)` or `(a, b) = (SELECT …)`.
fn several(tokens: &mut Tokens<'_>) -> Result<Vec<Assignment>> {
    let columns = tokens.parenthesized(|tokens| tokens.name("a column"))?;
    tokens.expect(&Token::Eq)?;
    let at = tokens.location();
    let is_row = tokens.take_words(&["ROW"]);
    tokens.expect(&Token::LParen)?;
    let mut words = ["SELECT", "VALUES", "WITH"].iter();
    let is_query = !is_row && words.any(|word| tokens.peek_words(&[*word]));
    let mut values = match is_query {
        true => columns_of_query(tokens, columns.len())?,
        false => tokens.list(value)?,
    };
    tokens.expect(&Token::RParen)?;
    if is_row && let [InsertValue::Expr(all @ Expr::QualifiedWildcard(..))] = values.as_slice() {
        let query = query(&mut Tokens::new(
            &format!("SELECT {all}"),
            &BoundedDialect::new(),
        )?)?;
        values = columns_of(tokens, &query, columns.len(), at)?;
    }
    if values.len() == 1 && !is_row && !is_query {
        let message =
            "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression";
        return Err(invalid(message, at));
    }
    if values.len() != columns.len() {
        let message = "number of columns does not match number of values";
        return Err(invalid(message, at));
    }
    let pairs = columns.into_iter().zip(values);
    let assignments = pairs.map(|(column, value)| Assignment { column, value });
    Ok(assignments.collect())
}

/// Parses a query with `count` columns, and returns one subquery for each column. All subqueries
/// find the same row, because a statement always reads rows in the same order.
fn columns_of_query(tokens: &mut Tokens<'_>, count: usize) -> Result<Vec<InsertValue>> {
    let at = tokens.location();
    let query = query(tokens)?;
    columns_of(tokens, &query, count, at)
}

/// Returns a subquery for each of the `count` columns of a query.
fn columns_of(
    tokens: &Tokens<'_>,
    query: &Query,
    count: usize,
    at: Location,
) -> Result<Vec<InsertValue>> {
    if calls(query, &CHANGING_FUNCTIONS) {
        let message = "not supported: a subquery for several columns that calls a function such as \
                       random() or nextval()";
        return Err(unsupported(message, at));
    }
    if count.saturating_mul(text_length(query)) > COPIED_MAX_BYTES {
        return Err(invalid(
            "the subquery is too long for so many columns; assign long texts separately",
            at,
        ));
    }
    // Each subquery has a copy of the query and of the names.
    tokens.charge(count.saturating_mul(size(query) + count / 4))?;
    let columns = row_subqueries::columns_of(query, count);
    let columns = columns.ok_or_else(|| invalid("the subquery has no columns", at))?;
    Ok(columns.into_iter().map(InsertValue::Expr).collect())
}
