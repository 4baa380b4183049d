//! Parses the texts of queries: those of TSQUERY and `to_tsquery`, and of `websearch_to_tsquery`.

use super::Invalid;
use super::lexemes::{self, is_space};
use super::tsquery::{Builder, Operator, Query, TOO_LARGE, Term};
use crate::limits::TSQUERY_NODES_MAX;

pub(super) const SYNTAX: Invalid = Invalid::Syntax("syntax error in tsquery");
/// The characters with which operators begin.
const OPERATORS: [char; 6] = ['!', '&', '|', '(', ')', '<'];

/// The syntax of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Dialect {
    /// Lexemes with marks, operators and parentheses: `cat:* & !(rat | dog)`.
    Standard,
    /// The input of a search engine: `"fat cat" or dog -rat`. All texts are valid.
    Web,
}

/// Adds exactly one operand to a query for a word or a quoted text.
pub type AddOperand<'a> = &'a mut dyn FnMut(&mut Builder, Term) -> Result<(), Invalid>;

enum Token {
    Operand(Term),
    Operator(Operator),
    Open,
    Close,
    End,
}

/// Parses a query.
///
/// # Errors
/// Those of `add`, and if the text is invalid or the query exceeds a limit.
pub fn parse(mut rest: &str, dialect: Dialect, add: AddOperand<'_>) -> Result<Query, Invalid> {
    let mut query = Builder::default();
    if rest.chars().all(is_space) {
        return query.finish();
    }
    // The operators that wait for their right operands. `None` is an opening parenthesis.
    let mut waiting: Vec<Option<Operator>> = Vec::new();
    let mut needs_operand = true;
    loop {
        rest = rest.trim_start_matches(is_space);
        let token = match (dialect, needs_operand) {
            (Dialect::Standard, true) => operand(&mut rest)?,
            (Dialect::Standard, false) => operator(&mut rest)?,
            (Dialect::Web, true) => web_operand(&mut rest),
            (Dialect::Web, false) => web_operator(&mut rest),
        };
        needs_operand = matches!(token, Token::Operator(_) | Token::Open);
        let mut apply_from = |lowest: u8| {
            let is_due =
                |last: &mut Option<Operator>| last.is_some_and(|of| of.precedence() >= lowest);
            let mut due = std::iter::from_fn(|| waiting.pop_if(is_due).flatten());
            due.try_for_each(|operator| query.operator(operator))
        };
        match token {
            Token::Operand(term) => add(&mut query, term)?,
            Token::Open => waiting.push(None),
            Token::Operator(Operator::Not) => waiting.push(Some(Operator::Not)),
            Token::Operator(operator) => {
                apply_from(operator.precedence())?;
                waiting.push(Some(operator));
            }
            Token::Close => {
                apply_from(0)?;
                waiting.pop().ok_or(SYNTAX)?;
            }
            Token::End => {
                apply_from(0)?;
                return if waiting.is_empty() {
                    query.finish()
                } else {
                    Err(SYNTAX)
                };
            }
        }
        if waiting.len() > TSQUERY_NODES_MAX {
            return Err(TOO_LARGE);
        }
    }
}

/// Takes `prefix` if `rest` starts with it.
fn take(rest: &mut &str, prefix: &str) -> bool {
    rest.strip_prefix(prefix)
        .map(|after| *rest = after)
        .is_some()
}

fn operand(rest: &mut &str) -> Result<Token, Invalid> {
    if take(rest, "!") {
        return Ok(Token::Operator(Operator::Not));
    }
    if take(rest, "(") {
        return Ok(Token::Open);
    }
    let mut term = match rest.chars().next() {
        None => return Err(Invalid::Syntax("no operand in tsquery")),
        Some(':') => return Err(SYNTAX),
        Some(_) => Term::plain(lexemes::take(rest, &OPERATORS).ok_or(SYNTAX)?),
    };
    if take(rest, ":") {
        while let Some(mark) = rest.chars().next() {
            match lexemes::weight_of(mark) {
                Some(weight) => term.weights |= 1 << weight,
                None if mark == '*' => term.is_prefix = true,
                None => break,
            }
            *rest = &rest[1..];
        }
    }
    Ok(Token::Operand(term))
}

fn operator(rest: &mut &str) -> Result<Token, Invalid> {
    let mut chars = rest.chars();
    let first = chars.next();
    *rest = chars.as_str();
    Ok(match first {
        None => Token::End,
        Some(')') => Token::Close,
        Some('&') => Token::Operator(Operator::And),
        Some('|') => Token::Operator(Operator::Or),
        Some('<') => {
            let distance = take(rest, "-").then_some(1);
            let distance = distance.or_else(|| lexemes::take_number(rest));
            let distance = distance.filter(|_| take(rest, ">") && !rest.is_empty());
            Token::Operator(Operator::Phrase(distance.ok_or(SYNTAX)?))
        }
        Some(_) => return Err(SYNTAX),
    })
}

fn skip_operators(rest: &mut &str) {
    *rest = rest.trim_start_matches(|c| is_space(c) || OPERATORS.contains(&c));
}

/// Takes an operand. At the end of the text it is empty, and is dropped like a stop word.
fn web_operand(rest: &mut &str) -> Token {
    skip_operators(rest);
    if take(rest, "-") {
        return Token::Operator(Operator::Not);
    }
    let (text, after) = match take(rest, "\"") {
        true => rest.split_once('"').unwrap_or((rest, "")),
        false => {
            let is_end = |c: char| is_space(c) || OPERATORS.contains(&c) || matches!(c, '"' | ':');
            let end = rest.char_indices().skip(1).find(|(_, c)| is_end(*c));
            rest.split_at(end.map_or(rest.len(), |(at, _)| at))
        }
    };
    *rest = after;
    Token::Operand(Term::plain(text.to_owned()))
}

/// Takes the word `or` if an operand follows it. Other operands are combined with `&`.
fn web_operator(rest: &mut &str) -> Token {
    skip_operators(rest);
    if let Some((word, after)) = rest.split_at_checked(2)
        && word.eq_ignore_ascii_case("or")
        && after
            .starts_with(|c: char| !crate::unicode::is_alphanumeric(c) && !matches!(c, '-' | '_'))
        && !after.chars().skip(1).all(is_space)
    {
        *rest = after;
        return Token::Operator(Operator::Or);
    }
    match rest.is_empty() {
        true => Token::End,
        false => Token::Operator(Operator::And),
    }
}
