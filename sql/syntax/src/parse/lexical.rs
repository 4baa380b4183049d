//! Corrects tokens that sqlparser interprets differently than PostgreSQL. For example, it reads
//! ISNULL in `SELECT x ISNULL` as an alias of the column.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};
use types::Result;
use types::value::DataType;

use super::tokens::{invalid, keyword, unquoted, unsupported};
use crate::names::JOIN_NAME;
use crate::unsupported;

/// Words after which an operand starts. After one of them, `isnull` is a name and not an operator.
const BEFORE_OPERAND: [&str; 17] = [
    "all", "and", "as", "by", "case", "distinct", "else", "from", "having", "in", "not", "on",
    "or", "select", "then", "when", "where",
];

/// Keywords of other databases. In PostgreSQL they are ordinary names.
const OF_OTHERS: [Keyword; 26] = [
    Keyword::ANTI,
    Keyword::ASOF,
    Keyword::CLUSTER,
    Keyword::CONNECT,
    Keyword::DISTRIBUTE,
    Keyword::DIV,
    Keyword::GLOB,
    Keyword::MATCH,
    Keyword::MATCH_CONDITION,
    Keyword::MATCH_RECOGNIZE,
    Keyword::MEMBER,
    Keyword::MINUS,
    Keyword::OUTPUT,
    Keyword::PIVOT,
    Keyword::PREWHERE,
    Keyword::QUALIFY,
    Keyword::REGEXP,
    Keyword::RLIKE,
    Keyword::SAMPLE,
    Keyword::SEMI,
    Keyword::SETTINGS,
    Keyword::SORT,
    Keyword::STRAIGHT_JOIN,
    Keyword::TOP,
    Keyword::UNPIVOT,
    Keyword::XOR,
];

/// Returns the tokens with these corrections:
/// - keywords of other databases are names;
/// - `N'text'` is `'text'`;
/// - string literals on consecutive lines are one literal;
/// - `x ISNULL` is `x IS NULL`;
/// - `ORDER BY x USING >` is `ORDER BY x DESC`;
/// - `TRIM (BOTH FROM x)` is `TRIM (BOTH x)`;
/// - `FROM ONLY t` is `FROM t`, because there is no table inheritance;
/// - `inet '10.0.0.1'` is `'10.0.0.1'::inet`, as for all types in [`types::opaque`], `name` and
///   `bpchar`.
///
/// # Errors
/// `INVALID_SQL` for a string literal directly after another one, for a number with letters after
/// it, such as `0x1f`, and those of [`check_features`].
pub(super) fn corrected(tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>> {
    check_features(&tokens)?;
    let mut corrected: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    // Position of the last token that is not whitespace, and whether a line has ended after it.
    let (mut last, mut has_line_ended) = (None, false);
    for mut token in tokens {
        plain(&mut token.token);
        if let Token::Whitespace(space) = &token.token {
            has_line_ended |= matches!(
                space,
                Whitespace::Newline | Whitespace::SingleLineComment { .. }
            );
            corrected.push(token);
            continue;
        }
        let ends_with = |word: &str| last.is_some_and(|at: usize| is_word(&corrected[at], word));
        let follows = |words: [&str; 3]| words.into_iter().any(ends_with);
        if (is_word(&token, "from") && follows(["both", "leading", "trailing"]))
            || (is_word(&token, "only") && follows(["from", "join", "using"]))
        {
            continue;
        }
        let is_adjacent = last == corrected.len().checked_sub(1);
        let before = last.and_then(|at: usize| corrected.get_mut(at));
        match (before.map(|before| &mut before.token), &token.token) {
            (Some(Token::SingleQuotedString(start)), Token::SingleQuotedString(rest))
                if has_line_ended =>
            {
                start.push_str(rest);
                has_line_ended = false;
                continue;
            }
            // PostgreSQL also processes escapes in the continuation of an `E'…'` literal. The
            // tokenizer has not done so, so join the parts only if there are no escapes.
            (Some(Token::EscapedStringLiteral(start)), Token::SingleQuotedString(rest))
                if has_line_ended && !rest.contains('\\') =>
            {
                start.push_str(rest);
                has_line_ended = false;
                continue;
            }
            (
                Some(Token::SingleQuotedString(_) | Token::EscapedStringLiteral(_)),
                Token::SingleQuotedString(text),
            ) => {
                let message = format!("syntax error at or near \"'{text}'\"");
                return Err(invalid(&message, token.span.start));
            }
            (Some(before), Token::SingleQuotedString(_)) if is_unknown_type(before) => {
                let cast = cast_to(before, &token);
                corrected.extend(cast);
                (last, has_line_ended) = (corrected.len().checked_sub(1), false);
                continue;
            }
            (Some(Token::Number(number, _)), Token::Word(word))
                if is_adjacent && word.quote_style.is_none() =>
            {
                let message = format!(
                    "trailing junk after numeric literal at or near \"{number}{}\"",
                    word.value
                );
                return Err(invalid(&message, token.span.start));
            }
            // sqlparser takes this for the bytes X'1f'.
            (_, Token::HexStringLiteral(digits)) if is_number(&token, digits) => {
                let message = format!(
                    "trailing junk after numeric literal at or near \"0x{digits}\"; write bytes \
                     as '\\x{digits}'"
                );
                return Err(invalid(&message, token.span.start));
            }
            (Some(before), Token::Word(_)) if is_word(&token, "isnull") && ends_operand(before) => {
                for word in ["IS", "NULL"] {
                    corrected.push(TokenWithSpan {
                        token: Token::make_keyword(word),
                        span: token.span,
                    });
                }
                (last, has_line_ended) = (corrected.len().checked_sub(1), false);
                continue;
            }
            (Some(before), Token::Lt | Token::Gt) if keyword(before) == Keyword::USING => {
                let word = if token.token == Token::Gt {
                    "DESC"
                } else {
                    "ASC"
                };
                *before = Token::make_keyword(word);
                has_line_ended = false;
                continue;
            }
            _ => {}
        }
        corrected.push(token);
        (last, has_line_ended) = (corrected.len().checked_sub(1), false);
    }
    Ok(corrected)
}

/// Turns a keyword of other databases into a name, and `N'text'` into `'text'`.
fn plain(token: &mut Token) {
    match token {
        Token::Word(word) if OF_OTHERS.contains(&word.keyword) => {
            word.keyword = Keyword::NoKeyword;
        }
        Token::NationalStringLiteral(text) => {
            *token = Token::SingleQuotedString(std::mem::take(text));
        }
        _ => {}
    }
}

/// Returns true if an operand can end with this token, so that an operator can follow.
fn ends_operand(token: &Token) -> bool {
    match token {
        Token::Word(word) if word.quote_style.is_none() => {
            !BEFORE_OPERAND.contains(&word.value.to_ascii_lowercase().as_str())
        }
        Token::Word(_) | Token::RParen | Token::RBracket | Token::Number(..) => true,
        Token::SingleQuotedString(_) | Token::Placeholder(_) => true,
        _ => false,
    }
}

/// Returns true for the name of a type that sqlparser does not accept before a literal.
fn is_unknown_type(token: &Token) -> bool {
    let name = match token {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_ascii_uppercase(),
        _ => return false,
    };
    matches!(name.as_str(), "NAME" | "BPCHAR")
        || matches!(DataType::by_name(&name), Some(DataType::Opaque(_)))
}

/// Replaces the name of a type by the literal after it, and returns the tokens of the cast that
/// must follow instead.
fn cast_to(name: &mut Token, literal: &TokenWithSpan) -> [TokenWithSpan; 2] {
    let name = std::mem::replace(name, literal.token.clone());
    [Token::DoubleColon, name].map(|token| TokenWithSpan {
        token,
        span: literal.span,
    })
}

/// Returns an error for features that do not exist here, although sqlparser parses them.
fn check_features(tokens: &[TokenWithSpan]) -> Result<()> {
    let mut last: Option<&Token> = None;
    for token in tokens {
        let name = match (last, &token.token) {
            (_, Token::Whitespace(_)) => continue,
            // sqlparser takes the text in `SELECT point '(1,2)'` for the name of the result.
            (Some(Token::Word(of)), Token::SingleQuotedString(_)) if of.quote_style.is_none() => {
                of.value.as_str()
            }
            (_, Token::SingleQuotedByteStringLiteral(_)) => "bit",
            // The planner ignores TABLESAMPLE.
            (Some(_), Token::Word(_)) if is_word(token, "tablesample") => "tablesample",
            _ => "",
        };
        if !name.is_empty()
            && let Some(message) = unsupported::of_name(&name.to_ascii_lowercase())
        {
            return Err(unsupported(&message, token.span.start));
        }
        last = Some(&token.token);
    }
    Ok(())
}

/// Replaces `SUBSTRING(a SIMILAR b ESCAPE c)` by `SUBSTRING(a FROM b FOR c)`, its older form, which
/// sqlparser supports.
pub(super) fn substrings(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(|token| is_word(token, "similar")) {
        return tokens;
    }
    // For each open parenthesis, true if it belongs to SUBSTRING.
    let mut open = Vec::new();
    let mut is_after_substring = false;
    for at in 0..tokens.len() {
        let token = &tokens[at];
        let is_in_substring = open.last() == Some(&true);
        let new = match &token.token {
            Token::Whitespace(_) => continue,
            Token::LParen => {
                open.push(is_after_substring);
                None
            }
            Token::RParen => {
                open.pop();
                None
            }
            _ if is_in_substring && is_word(token, "similar") => {
                let mut rest = tokens[at + 1..].iter();
                let next = rest.find(|next| !matches!(next.token, Token::Whitespace(_)));
                let is_other = next.is_some_and(|next| !is_word(next, "to"));
                is_other.then_some("FROM")
            }
            _ if is_in_substring && is_word(token, "escape") => Some("FOR"),
            _ => None,
        };
        is_after_substring = is_word(token, "substring");
        if let Some(word) = new {
            tokens[at].token = Token::make_keyword(word);
        }
    }
    tokens
}

/// Removes GROUPING SETS and its parentheses within others, as in `GROUPING SETS (a, GROUPING SETS
/// (b, c))`. The result is the same, and sqlparser supports only this form.
pub(super) fn plain_sets(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(|token| is_word(token, "sets")) {
        return tokens;
    }
    // For each open parenthesis, whether it encloses grouping sets, and whether it is removed.
    let mut open: Vec<(bool, bool)> = Vec::new();
    // Positions of the last two tokens that are not whitespace.
    let mut last = [0, 0];
    for at in 0..tokens.len() {
        let removed = match &tokens[at].token {
            Token::Whitespace(_) => continue,
            Token::LParen => {
                let [first, second] = last;
                let is_sets =
                    is_word(&tokens[first], "grouping") && is_word(&tokens[second], "sets");
                let is_inner = is_sets && open.last().is_some_and(|(is_sets, _)| *is_sets);
                open.push((is_sets, is_inner));
                if is_inner {
                    vec![first, second, at]
                } else {
                    Vec::new()
                }
            }
            Token::RParen => match open.pop() {
                Some((_, true)) => vec![at],
                _ => Vec::new(),
            },
            _ => Vec::new(),
        };
        last = [last[1], at];
        for at in removed {
            tokens[at].token = Token::Whitespace(Whitespace::Space);
        }
    }
    tokens
}

/// Moves the name of a join, as in `USING (a, b) AS j`, into the list of columns; see
/// [`JOIN_NAME`].
pub(super) fn join_names(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(|token| is_word(token, "using")) {
        return tokens;
    }
    let is_blank = |token: &TokenWithSpan| matches!(token.token, Token::Whitespace(_));
    let places = (0..tokens.len()).filter(|at| !is_blank(&tokens[*at]));
    let places: Vec<usize> = places.collect();
    let mut rest = places.as_slice();
    while let [using, open, list @ ..] = rest {
        rest = &rest[1..];
        if !is_word(&tokens[*using], "using") || tokens[*open].token != Token::LParen {
            continue;
        }
        // Other parentheses after USING, as in MERGE, contain more than names and commas.
        let listed = list.iter().enumerate();
        let listed = listed.take_while(|(nth, at)| match &tokens[**at].token {
            Token::Word(_) => nth.is_multiple_of(2),
            Token::Comma => !nth.is_multiple_of(2),
            _ => false,
        });
        let [close, word, name, ..] = &list[listed.count()..] else {
            continue;
        };
        if tokens[*close].token != Token::RParen || !is_word(&tokens[*word], "as") {
            continue;
        }
        let Token::Word(written) = &tokens[*name].token else {
            continue;
        };
        let folded = match written.quote_style {
            Some(_) => written.value.clone(),
            None => written.value.to_ascii_lowercase(),
        };
        tokens[*close].token = Token::Comma;
        tokens[*word].token = Token::make_word(&format!("{JOIN_NAME}{folded}"), Some('"'));
        tokens[*name].token = Token::RParen;
    }
    tokens
}

/// Returns true if a token with these hexadecimal digits has the form `0x1f` and not `X'1f'`.
fn is_number(token: &TokenWithSpan, digits: &str) -> bool {
    let (start, end) = (token.span.start, token.span.end);
    let length = end.column.saturating_sub(start.column);
    start.line == end.line && usize::try_from(length).is_ok_and(|length| length == digits.len() + 2)
}

fn is_word(token: &TokenWithSpan, word: &str) -> bool {
    unquoted(token).is_some_and(|found| found.value.eq_ignore_ascii_case(word))
}
