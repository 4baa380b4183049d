//! Limits the depth of syntax trees by looking only at the tokens, before any recursion.
//!
//! Parsers, destructors and planners recurse into the tree, and a thread's stack is limited. A tree
//! gets deep in two ways: by nested brackets, and by chains of operators (`a + b + c` has one level
//! per operator). A chain consists of operators and keywords with no comma between them. The depth
//! of an element is therefore at most the number of open brackets around it, plus the lengths of
//! the chains within these brackets. Constructs that nest without brackets (NOT, CASE, signs) are
//! limited by sqlparser. However, sqlparser does not count repeated words such as `EXPLAIN
//! EXPLAIN`, so they are limited here.
//!
//! A text whose chains are too long gets a second chance after [`lists`] has made them shallow.

mod lists;

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};
use types::limits::{SQL_DEPTH_MAX, SQL_DOUBLING_DEPTH_MAX, SQL_SET_OPERATIONS_MAX};
use types::{Error, Result};

use super::tokens::invalid;
use crate::limits::{SQL_CHAIN_MAX, SQL_LONG_TOKENS_MAX, SQL_QUERIES_MAX};

/// The state of an open bracket, or of the part of the statement outside of all brackets.
#[derive(Default)]
struct Level {
    /// Number of operators and keywords since the last comma.
    chain: usize,
    /// Depth of the deepest closed bracket since the last comma.
    inner: usize,
    /// Depth of the deepest element so far. Commas separate elements.
    deepest: usize,
    /// True if the bracket was opened where the name of a table is allowed.
    is_table: bool,
    /// Number of open brackets that double the work of parsing or planning, including this one.
    doubled: usize,
    /// True between FROM and the next clause.
    in_from: bool,
    /// True between NATURAL and JOIN.
    is_natural: bool,
    /// Number of joins whose conditions follow later, as in `a JOIN b JOIN c ON … ON …`. sqlparser
    /// recurses for each of them.
    open_joins: usize,
}

impl Level {
    fn end_element(&mut self) {
        self.deepest = self.deepest.max(self.chain + self.inner);
        self.chain = 0;
        self.inner = 0;
    }
}

/// Returns the tokens to parse. Refuses a text whose syntax tree could be too deep for a thread's
/// stack.
pub(super) fn checked(tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>> {
    if check(&tokens, |_| true).is_ok() {
        return Ok(tokens);
    }
    let mut counted = tokens.iter().filter(|of| !is_punctuation(&of.token));
    if let Some(excess) = counted.nth(SQL_LONG_TOKENS_MAX) {
        let message = format!(
            "statement is too complex: it has more than {SQL_LONG_TOKENS_MAX} names, values and \
             operators; split it into smaller ones"
        );
        return Err(invalid(&message, excess.span.start));
    }
    // A stored text has its parentheses already, and must give the same tree again.
    if check(&tokens, can_deepen).is_ok() {
        return Ok(tokens);
    }
    let tokens = lists::grouped(tokens);
    check(&tokens, can_deepen).map(|()| tokens)
}

fn is_punctuation(token: &Token) -> bool {
    use Token::{Comma, LParen, Period, RParen, Whitespace};
    matches!(token, Whitespace(_) | LParen | RParen | Comma | Period)
}

/// Returns false for words that are never an operator, or a part of one without another keyword.
fn can_deepen(word: Keyword) -> bool {
    use Keyword::{FALSE, NULL, NoKeyword, THEN, TRUE, WHEN};
    !matches!(word, NoKeyword | WHEN | THEN | NULL | TRUE | FALSE)
}

/// Checks the limits. Chains consist of operators, and of the keywords that `is_counted`.
fn check(tokens: &[TokenWithSpan], is_counted: fn(Keyword) -> bool) -> Result<()> {
    let mut levels = vec![Level::default()];
    let (mut set_operations, mut queries) = (0, 0);
    let mut repeated = 0;
    let mut last_word = "";
    let mut before = &Token::EOF;
    for token in tokens {
        let at = token.span.start;
        if !matches!(token.token, Token::Whitespace(_) | Token::Word(_)) {
            last_word = "";
        }
        match &token.token {
            Token::LParen | Token::LBracket | Token::LBrace => {
                if levels.len() > SQL_DEPTH_MAX {
                    return Err(too_deep(at));
                }
                if token.token == Token::LBracket {
                    count(&mut levels, at)?;
                }
                let level = opened(&mut levels, before, at)?;
                levels.push(level);
            }
            Token::RParen | Token::RBracket | Token::RBrace => close(&mut levels, at)?,
            Token::Comma => last(&mut levels).end_element(),
            Token::SemiColon => {
                levels = vec![Level::default()];
                (set_operations, queries) = (0, 0);
            }
            Token::Word(word) => {
                repeated = if word.value == last_word {
                    repeated + 1
                } else {
                    0
                };
                last_word = &word.value;
                if repeated > SQL_DEPTH_MAX {
                    return Err(too_deep(at));
                }
                if word.keyword != Keyword::NoKeyword && word.quote_style.is_none() {
                    set_operations += usize::from(joins_queries(word.keyword));
                    if set_operations > SQL_SET_OPERATIONS_MAX {
                        let message = format!(
                            "statement has more than {SQL_SET_OPERATIONS_MAX} joins and set \
                             operations"
                        );
                        return Err(invalid(&message, at));
                    }
                    queries +=
                        usize::from(matches!(word.keyword, Keyword::SELECT | Keyword::VALUES));
                    if queries > SQL_QUERIES_MAX {
                        let message = format!(
                            "statement has more than {SQL_QUERIES_MAX} queries; split it into \
                             smaller ones"
                        );
                        return Err(invalid(&message, at));
                    }
                    let level = last(&mut levels);
                    note_clause(level, word.keyword);
                    note_join(level, before, word.keyword, at)?;
                    if is_counted(word.keyword) {
                        count(&mut levels, at)?;
                    }
                }
            }
            token if is_operator(token) => count(&mut levels, at)?,
            _ => {}
        }
        if !matches!(token.token, Token::Whitespace(_)) {
            before = &token.token;
        }
    }
    Ok(())
}

/// Functions that DataFusion replaces with a CASE expression that contains one of the arguments
/// twice.
const DOUBLING_FUNCTIONS: [&str; 4] = ["coalesce", "ifnull", "nvl", "nvl2"];

/// Returns the state of a bracket that opens after the token `before`. sqlparser first parses a
/// bracket in FROM as a query and then again as a join, and DataFusion duplicates arguments of
/// COALESCE. The work therefore doubles with each open bracket of these kinds.
fn opened(levels: &mut [Level], before: &Token, at: Location) -> Result<Level> {
    let outer = last(levels);
    let is_table = match before {
        Token::Word(word) => {
            matches!(
                word.keyword,
                Keyword::FROM | Keyword::JOIN | Keyword::LATERAL | Keyword::USING
            )
        }
        Token::Comma => outer.in_from,
        Token::LParen => outer.is_table,
        _ => false,
    };
    let doubles = is_table
        || matches!(before, Token::Word(word) if DOUBLING_FUNCTIONS
            .iter()
            .any(|name| word.value.eq_ignore_ascii_case(name)));
    let doubled = outer.doubled + usize::from(doubles);
    if doubled > SQL_DOUBLING_DEPTH_MAX {
        let message = format!(
            "statement has more than {SQL_DOUBLING_DEPTH_MAX} nested parentheses in FROM or \
             COALESCE"
        );
        return Err(invalid(&message, at));
    }
    Ok(Level {
        is_table,
        doubled,
        ..Level::default()
    })
}

fn note_clause(level: &mut Level, keyword: Keyword) {
    match keyword {
        Keyword::FROM | Keyword::JOIN | Keyword::USING => level.in_from = true,
        Keyword::SELECT
        | Keyword::WHERE
        | Keyword::GROUP
        | Keyword::HAVING
        | Keyword::ORDER
        | Keyword::LIMIT => level.in_from = false,
        _ => {}
    }
}

/// Counts the joins that still need a condition. `before` is the token before the keyword.
fn note_join(level: &mut Level, before: &Token, keyword: Keyword, at: Location) -> Result<()> {
    let is_cross = matches!(before, Token::Word(word) if word.keyword == Keyword::CROSS);
    match keyword {
        Keyword::NATURAL => level.is_natural = true,
        Keyword::JOIN => {
            let needs_condition = !is_cross && !level.is_natural;
            level.is_natural = false;
            level.open_joins += usize::from(needs_condition);
            if level.open_joins > SQL_DOUBLING_DEPTH_MAX {
                let message = format!(
                    "statement has more than {SQL_DOUBLING_DEPTH_MAX} joins before their conditions"
                );
                return Err(invalid(&message, at));
            }
        }
        Keyword::ON | Keyword::USING => level.open_joins = level.open_joins.saturating_sub(1),
        Keyword::SELECT => level.open_joins = 0,
        _ => {}
    }
    Ok(())
}

/// Returns the error for a text that is nested too deeply.
pub(super) fn too_deep(at: Location) -> Error {
    invalid(
        &format!("statement is nested more than {SQL_DEPTH_MAX} levels deep"),
        at,
    )
}

fn count(levels: &mut [Level], at: Location) -> Result<()> {
    let level = last(levels);
    level.chain += 1;
    within_chain(level.chain + level.inner, at)
}

fn close(levels: &mut Vec<Level>, at: Location) -> Result<()> {
    // Ignore a closing bracket without an opening one, because the parser reports it.
    if levels.len() == 1 {
        return Ok(());
    }
    let mut closed = levels.pop().unwrap_or_default();
    closed.end_element();
    let outer = last(levels);
    outer.inner = outer.inner.max(closed.deepest + 1);
    within_chain(outer.chain + outer.inner, at)
}

fn within_chain(depth: usize, at: Location) -> Result<()> {
    if depth <= SQL_CHAIN_MAX {
        return Ok(());
    }
    let message = format!(
        "expression is more than {SQL_CHAIN_MAX} operators and keywords deep; put parts of it in \
         parentheses"
    );
    Err(invalid(&message, at))
}

fn last(levels: &mut [Level]) -> &mut Level {
    levels
        .last_mut()
        .expect("the outermost level is never popped")
}

fn joins_queries(keyword: Keyword) -> bool {
    matches!(
        keyword,
        Keyword::UNION | Keyword::EXCEPT | Keyword::INTERSECT | Keyword::JOIN
    )
}

/// Returns true for tokens that are neither brackets, separators nor operands.
fn is_operator(token: &Token) -> bool {
    !matches!(
        token,
        Token::EOF
            | Token::Whitespace(_)
            | Token::Word(_)
            | Token::Number(..)
            | Token::Period
            | Token::Placeholder(_)
            | Token::SingleQuotedString(_)
            | Token::DoubleQuotedString(_)
            | Token::EscapedStringLiteral(_)
            | Token::UnicodeStringLiteral(_)
            | Token::DollarQuotedString(_)
            | Token::HexStringLiteral(_)
            | Token::NationalStringLiteral(_)
            | Token::SingleQuotedByteStringLiteral(_)
    )
}
