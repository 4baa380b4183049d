//! Finds `FILE('name')`, which stands for a file that the request contains.

use std::collections::BTreeSet;

use sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};
use types::Result;

use super::dialect::BoundedDialect;
use super::tokens::{of_tokenizer, unquoted};

/// Returns the names of the files that a text refers to.
///
/// # Errors
/// `INVALID_SQL` if the text ends inside a string, a quoted name or a comment.
pub fn file_names(text: &str) -> Result<BTreeSet<String>> {
    let dialect = BoundedDialect::new();
    let tokens = Tokenizer::new(&dialect, text)
        .tokenize_with_location()
        .map_err(of_tokenizer)?;
    let names = calls(&tokens).into_iter();
    let names = names.filter_map(|at| name(&tokens[at].token).map(str::to_owned));
    Ok(names.collect())
}

/// Replaces `FILE("name")`, as clients of KalamDB write it, with `FILE('name')`. Otherwise the name
/// in double quotes would be the name of a column.
pub(super) fn with_plain_names(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    for at in calls(&tokens) {
        if let Some(name) = name(&tokens[at].token).map(str::to_owned) {
            tokens[at].token = Token::SingleQuotedString(name);
        }
    }
    tokens
}

/// Returns the positions of the names in all calls of FILE.
fn calls(tokens: &[TokenWithSpan]) -> Vec<usize> {
    let is_file = |token: &TokenWithSpan| {
        unquoted(token).is_some_and(|word| word.value.eq_ignore_ascii_case("file"))
    };
    if !tokens.iter().any(is_file) {
        return Vec::new();
    }
    let is_code = |at: &usize| !matches!(tokens[*at].token, Token::Whitespace(_));
    let code: Vec<usize> = (0..tokens.len()).filter(is_code).collect();
    let named = |window: &[usize]| {
        let [function, open, argument, close] = *window else {
            return None;
        };
        let is_call = is_file(&tokens[function])
            && tokens[open].token == Token::LParen
            && tokens[close].token == Token::RParen;
        (is_call && name(&tokens[argument].token).is_some()).then_some(argument)
    };
    code.windows(4).filter_map(named).collect()
}

fn name(token: &Token) -> Option<&str> {
    match token {
        Token::SingleQuotedString(name) => Some(name),
        Token::Word(word) if word.quote_style == Some('"') => Some(&word.value),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_in_calls_only() {
        let text = "INSERT INTO t (file, b) VALUES (FILE('a'), file ( -- 'no'\n \"B c\" ), \
                    'FILE(''no'')', \"file\"('no'), FILE('no', 1), FILE(no)) -- FILE('no')";
        let names: Vec<String> = file_names(text).unwrap().into_iter().collect();
        assert_eq!(names, ["B c", "a"]);
        assert!(file_names("CREATE TABLE t (a FILE)").unwrap().is_empty());
        assert!(file_names("SELECT 'open").is_err());
    }

    #[test]
    fn a_name_in_double_quotes_is_a_string() {
        let single = crate::parse("INSERT INTO t VALUES (FILE('a'))").unwrap();
        let double = crate::parse("INSERT INTO t VALUES (FILE(\"a\"))").unwrap();
        assert_eq!(single, double);
    }
}
