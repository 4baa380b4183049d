//! Removes the quotes around the names of built-in types, as in `x::"pg_catalog"."int4"`, so that
//! all later code sees one spelling. Does the same for the functions that are syntax in FROM.
//!
//! As in PostgreSQL, only the name that a type has in `pg_type` can be quoted. `integer` is a
//! keyword and `"Name"` has a capital, so in quotes they name types of users.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};
use types::opaque;

use super::tokens::string_of;
use crate::names::{NOT_RESERVED, RECORD_FUNCTIONS};

const PG_CATALOG: &str = "pg_catalog";

/// The names in `pg_type` of the types that are not in [`opaque::TYPES`]. `"char"` is missing,
/// because it is another type than CHAR.
const TYPES: [&str; 24] = [
    "bool",
    "bpchar",
    "bytea",
    "date",
    "float4",
    "float8",
    "int2",
    "int4",
    "int8",
    "interval",
    "json",
    "jsonb",
    "jsonpath",
    "name",
    "numeric",
    "oid",
    "regclass",
    "text",
    "time",
    "timestamp",
    "timestamptz",
    "uuid",
    "varchar",
    "xid",
];

/// The contents of a pair of parentheses.
#[derive(Clone, Copy, PartialEq)]
enum Within {
    Cast,
    /// The arguments of one of the [`RECORD_FUNCTIONS`].
    RecordCall,
    /// The columns after such a call, as in `AS r (id int4)`.
    Columns,
    Other,
}

/// Removes the quotes around `pg_catalog`, and around built-in names in expressions and queries.
pub(super) fn unquote(tokens: &mut [TokenWithSpan]) {
    let is_relevant = |token: &TokenWithSpan| match &token.token {
        Token::Word(word) if word.quote_style.is_some() => {
            is_type(&word.value) || is_in_from(&token.token)
        }
        _ => false,
    };
    if !(tokens.iter()).any(|token| is_relevant(token) || is_named(&token.token, PG_CATALOG)) {
        return;
    }
    let code = tokens.iter_mut().map(|token| &mut token.token);
    let mut code = Vec::from_iter(code.filter(|token| !matches!(token, Token::Whitespace(_))));
    for at in places(&code) {
        unquote_type(&mut code[at..]);
    }
    for at in 0..code.len() {
        match &mut code[at..] {
            [schema, Token::Period, _, ..] if is_named(schema, PG_CATALOG) => remove_quotes(schema),
            [name, Token::LParen, ..] if is_in_from(name) => remove_quotes(name),
            _ => {}
        }
    }
}

/// Returns true for the functions that sqlparser or DataFusion recognise only without quotes.
fn is_in_from(name: &Token) -> bool {
    let mut all = RECORD_FUNCTIONS
        .iter()
        .chain(&["generate_series", "unnest"]);
    all.any(|function| is_named(name, function))
}

/// Returns the positions at which the name of a type may begin.
fn places(code: &[&mut Token]) -> Vec<usize> {
    let token = |at: usize| code.get(at).map_or(&Token::EOF, |token| &**token);
    let (mut places, mut open) = (Vec::new(), Vec::new());
    let mut end_of_call = None;
    for at in 0..code.len() {
        let before = |distance: usize| token(at.wrapping_sub(distance));
        let within = open.last().copied();
        match token(at) {
            Token::LParen => open.push(match before(1) {
                name if is_keyword(name, Keyword::CAST) => Within::Cast,
                name if RECORD_FUNCTIONS.iter().any(|of| is_named(name, of)) => Within::RecordCall,
                // At most AS and an alias are between the call and its columns.
                _ if end_of_call.take().is_some_and(|end| at - end <= 3) => Within::Columns,
                _ => Within::Other,
            }),
            Token::RParen => {
                end_of_call = (open.pop() == Some(Within::RecordCall)).then_some(at);
            }
            Token::Word(_) if *before(1) != Token::Period => {
                let length = if *token(at + 1) == Token::Period {
                    3
                } else {
                    1
                };
                let is_second = matches!(before(1), Token::Word(_))
                    && matches!(before(2), Token::LParen | Token::Comma);
                if *before(1) == Token::DoubleColon
                    || (within == Some(Within::Cast) && is_keyword(before(1), Keyword::AS))
                    || (within == Some(Within::Columns) && is_second)
                    || string_of(token(at + length)).is_some()
                {
                    places.push(at);
                }
            }
            _ => {}
        }
    }
    places
}

/// Gives the type at the start of `code` its plain name, if it is built in.
fn unquote_type(code: &mut [&mut Token]) {
    // In PostgreSQL, the number after a quoted INTERVAL is a mask of fields, and not a precision.
    if let [Token::Word(name), Token::LParen, ..]
    | [_, Token::Period, Token::Word(name), Token::LParen, ..] = code
        && name.value == "interval"
    {
        return;
    }
    match code {
        [schema, dot @ Token::Period, name, ..] => {
            if is_named(schema, PG_CATALOG) && names_type(name) {
                remove_quotes(name);
                **schema = Token::Whitespace(Whitespace::Space);
                **dot = Token::Whitespace(Whitespace::Space);
            }
        }
        // A type of a user can have such a name, so the planner decides.
        [Token::Word(word), rest @ ..]
            if NOT_RESERVED.contains(&word.value.as_str())
                && rest.first().is_none_or(|next| string_of(next).is_none()) => {}
        [name, ..] if names_type(name) => remove_quotes(name),
        _ => {}
    }
}

fn is_type(name: &str) -> bool {
    let is_opaque = || (opaque::TYPES.iter()).any(|of| of.sql.eq_ignore_ascii_case(name));
    TYPES.contains(&name) || (is_opaque() && !name.contains(char::is_uppercase))
}

fn names_type(token: &Token) -> bool {
    match token {
        Token::Word(word) if word.quote_style.is_some() => is_type(&word.value),
        Token::Word(word) => is_type(&word.value.to_ascii_lowercase()),
        _ => false,
    }
}

/// Returns true if a token is this name, with or without quotes. `name` is in lower case.
pub(super) fn is_named(token: &Token, name: &str) -> bool {
    match token {
        Token::Word(word) if word.quote_style.is_some() => word.value == name,
        Token::Word(word) => word.value.eq_ignore_ascii_case(name),
        _ => false,
    }
}

fn is_keyword(token: &Token, keyword: Keyword) -> bool {
    matches!(token, Token::Word(word) if word.keyword == keyword)
}

fn remove_quotes(token: &mut Token) {
    if let Token::Word(word) = token
        && word.quote_style.is_some()
    {
        *token = Token::make_word(&word.value, None);
    }
}
