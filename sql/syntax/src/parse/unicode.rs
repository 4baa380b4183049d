//! Literals and names with Unicode escapes: `U&'caf\00e9'` and `U&"caf!00e9" UESCAPE '!'`.
//! sqlparser knows neither such names nor UESCAPE.

use sqlparser::tokenizer::{Span, Token, TokenWithSpan};
use types::Result;

use super::tokens::{invalid, unquoted};
use crate::unicode_escapes;

/// Replaces the tokens of each such literal or name with one token that has its value.
///
/// # Errors
/// `INVALID_SQL` for an invalid escape or escape character.
pub(super) fn unescaped(tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>> {
    if !tokens.iter().any(|token| token.token == Token::Ampersand) {
        return Ok(tokens);
    }
    let mut out = Vec::with_capacity(tokens.len());
    let mut rest = tokens.as_slice();
    while let [first, after @ ..] = rest {
        rest = after;
        let [and, quoted, after @ ..] = after else {
            out.push(first.clone());
            continue;
        };
        let has_prefix = is_word(first, "u") && and.token == Token::Ampersand;
        let (text, is_name) = match &quoted.token {
            Token::SingleQuotedString(text) if has_prefix => (text, false),
            Token::Word(word) if has_prefix && word.quote_style == Some('"') => (&word.value, true),
            _ => {
                out.push(first.clone());
                continue;
            }
        };
        let (escape, after) = escape_character(after)?;
        let value = unicode_escapes::of_literal(text, escape);
        let value = value.map_err(|message| invalid(message, first.span.start))?;
        out.push(TokenWithSpan {
            token: match is_name {
                true => Token::make_word(&value, Some('"')),
                false => Token::UnicodeStringLiteral(value),
            },
            span: Span::new(first.span.start, quoted.span.end),
        });
        rest = after;
    }
    Ok(out)
}

/// Returns the character after UESCAPE, and the tokens after it. If the tokens do not begin with
/// UESCAPE, the character is a backslash.
fn escape_character(tokens: &[TokenWithSpan]) -> Result<(char, &[TokenWithSpan])> {
    let all = tokens.iter().enumerate();
    let mut code = all.filter(|(_, token)| !matches!(token.token, Token::Whitespace(_)));
    let Some((_, word)) = code.next().filter(|(_, word)| is_word(word, "uescape")) else {
        return Ok(('\\', tokens));
    };
    if let Some((at, literal)) = code.next()
        && let Token::SingleQuotedString(text) = &literal.token
        && let [escape] = *text.as_bytes()
        && !escape.is_ascii_hexdigit()
        && !escape.is_ascii_whitespace()
        && !b"+'\"".contains(&escape)
    {
        return Ok((char::from(escape), &tokens[at + 1..]));
    }
    Err(invalid("invalid Unicode escape character", word.span.start))
}

fn is_word(token: &TokenWithSpan, word: &str) -> bool {
    unquoted(token).is_some_and(|found| found.value.eq_ignore_ascii_case(word))
}
