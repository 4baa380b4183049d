//! Parses CREATE INDEX, ALTER INDEX, DROP INDEX and the target of ON CONFLICT.

use sqlparser::ast::{BinaryOperator, Expr, Value};
use sqlparser::tokenizer::Token;
use types::Result;
use types::opaque::vector;
use types::schema::KeyOrder;

use super::clauses::{collation, drop_objects, if_exists, if_not_exists};
use super::constraints::nulls_not_distinct;
use super::options::{Options, index_storage, tablespace};
use super::tokens::Tokens;
use super::tuning::index_change;
use crate::limits::INDEX_COLUMNS_MAX;
use crate::names::{fold, has_no_effect};
use crate::statement::{
    ConflictTarget, CreateIndex, IndexKey, IndexedValue, NoEffect, RenameIndex, Statement,
};

/// PostgreSQL's operator classes for sorting texts by their bytes. They have no effect, because all
/// indexes sort texts in this way.
const BYTE_ORDER: [&str; 3] = [
    "text_pattern_ops",
    "varchar_pattern_ops",
    "bpchar_pattern_ops",
];

/// PostgreSQL's operator classes for GIN indexes of JSON, arrays and TSVECTOR. The last one also
/// exists for GiST.
const GIN_CLASSES: [&str; 4] = ["array_ops", "jsonb_ops", "jsonb_path_ops", "tsvector_ops"];

pub(super) fn create_index(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let unique = tokens.take_words(&["UNIQUE"]);
    tokens.expect_words(&["INDEX"])?;
    // CONCURRENTLY has no effect, because building an index never locks the table.
    let _always = tokens.take_words(&["CONCURRENTLY"]);
    let if_not_exists = if_not_exists(tokens)?;
    let name = match !if_not_exists && tokens.peek_words(&["ON"]) {
        true => None,
        false => Some(tokens.name("an index")?),
    };
    tokens.expect_words(&["ON"])?;
    let table = tokens.qualified_name("a table")?;
    let method = method(tokens, unique)?;
    let classes: &[&str] = match method {
        None => &[],
        Some("gin") => &GIN_CLASSES,
        Some("gist") => &GIN_CLASSES[3..],
        Some(_) => &vector::CLASSES,
    };
    let mut class = classes.first().copied();
    let keys = tokens.parenthesized(|tokens| {
        let key = key(tokens)?;
        class = tokens.take_built_in(classes).or(class);
        Ok(key)
    })?;
    let included = match tokens.take_words(&["INCLUDE"]) {
        true => tokens.parenthesized(|tokens| tokens.name("a column"))?,
        false => Vec::new(),
    };
    if keys.len() + included.len() > INDEX_COLUMNS_MAX {
        let message = format!("cannot use more than {INDEX_COLUMNS_MAX} columns in an index");
        return Err(tokens.error(&message));
    }
    Ok(Statement::CreateIndex(Box::new(CreateIndex {
        name,
        if_not_exists,
        unique,
        table,
        keys,
        included,
        // The fields are parsed in this order.
        nulls_not_distinct: nulls_not_distinct(tokens) && unique,
        stays_empty: stays_empty(tokens, method.is_some())?,
        condition: index_condition(tokens, method.zip(class))?,
    })))
}

/// Parses USING. Returns the method unless the index is a BTREE.
fn method(tokens: &mut Tokens<'_>, unique: bool) -> Result<Option<&'static str>> {
    if !tokens.take_words(&["USING"]) || tokens.take_built_in(&["btree"]).is_some() {
        return Ok(None);
    }
    let mut methods = ["hash", "brin", "gin", "gist"]
        .into_iter()
        .chain(vector::METHODS);
    match methods.find(|method| !unique && tokens.take_built_in(&[*method]).is_some()) {
        // These also create a BTREE index, which supports everything that they support.
        Some("hash" | "brin") => Ok(None),
        None => Err(tokens.expected("BTREE or GIN")),
        method => Ok(method),
    }
}

/// Parses WITH. Returns true for `filled = false`, which only an index with a method can have.
fn stays_empty(tokens: &mut Tokens<'_>, has_method: bool) -> Result<bool> {
    let mut options = Options::parse(tokens)?;
    let is_filled = match has_method.then(|| options.take("filled")).flatten() {
        Some(entry) => entry
            .boolean()
            .ok_or_else(|| entry.expected("true or false"))?,
        None => true,
    };
    index_storage(options)?;
    Ok(!is_filled)
}

/// Parses the end of CREATE INDEX and returns the condition. For an index that is no BTREE, and so
/// has a method and an operator class, this is the one that [`types::schema::GIN`] describes.
fn index_condition(tokens: &mut Tokens<'_>, method: Option<(&str, &str)>) -> Result<Option<Expr>> {
    tablespace(tokens)?;
    let predicate = condition(tokens)?;
    let text = match method {
        None => return Ok(predicate),
        Some((method @ ("gin" | "gist"), _)) => method.to_owned(),
        Some((method, class)) => format!("{method} {class}"),
    };
    let text = Expr::Value(Value::SingleQuotedString(text).into());
    let never = Expr::IsNull(Box::new(text));
    Ok(Some(match predicate {
        None => never,
        Some(predicate) => Expr::BinaryOp {
            left: Box::new(never),
            op: BinaryOperator::And,
            right: Box::new(Expr::Nested(Box::new(predicate))),
        },
    }))
}

fn key(tokens: &mut Tokens<'_>) -> Result<IndexKey> {
    let value = value(tokens)?;
    let descending = tokens.take_words(&["DESC"]);
    let _default = !descending && tokens.take_words(&["ASC"]);
    let nulls_first = if tokens.take_words(&["NULLS", "FIRST"]) {
        Some(true)
    } else if tokens.take_words(&["NULLS", "LAST"]) {
        Some(false)
    } else {
        descending.then_some(true)
    };
    let order = nulls_first.map(|nulls_first| KeyOrder {
        descending,
        nulls_first,
    });
    Ok(IndexKey { value, order })
}

/// Parses an indexed value: a column, or an expression.
fn value(tokens: &mut Tokens<'_>) -> Result<IndexedValue> {
    if tokens.at(&Token::RParen) {
        return Err(tokens.expected("a column or an expression"));
    }
    // As in PostgreSQL, an expression such as `a IS NULL` needs parentheses here.
    let value = match tokens.lone_column()? {
        Some(column) => IndexedValue::Column(column),
        None => match plain(tokens.expr()?) {
            Expr::Identifier(name) => IndexedValue::Column(fold(&name)),
            expr => IndexedValue::Expression(Box::new(expr)),
        },
    };
    let _always = collation(tokens)?;
    let _always = tokens.take_built_in(&BYTE_ORDER);
    Ok(value)
}

/// Removes parentheses around an expression, and collations that have no effect.
fn plain(mut expr: Expr) -> Expr {
    loop {
        expr = match expr {
            Expr::Nested(inner) => *inner,
            Expr::Collate { expr, collation } if has_no_effect(&collation) => *expr,
            expr => return expr,
        };
    }
}

fn condition(tokens: &mut Tokens<'_>) -> Result<Option<Expr>> {
    match tokens.take_words(&["WHERE"]) {
        true => tokens.expr().map(plain).map(Some),
        false => Ok(None),
    }
}

/// Parses the target of ON CONFLICT, if there is one.
pub(super) fn conflict_target(tokens: &mut Tokens<'_>) -> Result<Option<ConflictTarget>> {
    if tokens.take_words(&["ON", "CONSTRAINT"]) {
        return Ok(Some(ConflictTarget {
            constraint: Some(tokens.name("a constraint")?),
            values: Vec::new(),
            condition: None,
        }));
    }
    if !tokens.at(&Token::LParen) {
        return Ok(None);
    }
    Ok(Some(ConflictTarget {
        constraint: None,
        values: tokens.parenthesized(value)?,
        condition: condition(tokens)?,
    }))
}

pub(super) fn alter_index(tokens: &mut Tokens<'_>) -> Result<Statement> {
    let if_exists = if_exists(tokens)?;
    let name = tokens.qualified_name("an index")?;
    if let Some(object) = index_change(tokens, &name)? {
        return Ok(Statement::NoEffect(NoEffect {
            kind: "ALTER INDEX",
            objects: Vec::from_iter((!if_exists).then_some(object)),
            message: "options of indexes are not stored, skipping".to_owned(),
        }));
    }
    tokens.expect_words(&["RENAME", "TO"])?;
    Ok(Statement::RenameIndex(RenameIndex {
        name,
        if_exists,
        to: tokens.name("an index")?,
    }))
}

pub(super) fn drop_index(tokens: &mut Tokens<'_>) -> Result<Statement> {
    // CONCURRENTLY has no effect, because dropping an index never makes other statements wait.
    let _always = tokens.take_words(&["CONCURRENTLY"]);
    drop_objects(tokens, "an index", Statement::DropIndex)
}
