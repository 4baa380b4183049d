//! Replaces short forms that sqlparser does not support by longer ones with the same meaning.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::reserved::RESERVED;
use super::tokens::keyword;
use crate::array_names;

/// Words after which TABLE begins a query. It also does so at the start of a statement, and after a
/// parenthesis.
const BEFORE_QUERY: [Keyword; 10] = [
    Keyword::ALL,
    Keyword::ANALYZE,
    Keyword::AS,
    Keyword::DISTINCT,
    Keyword::EXCEPT,
    Keyword::EXPLAIN,
    Keyword::FOR,
    Keyword::INTERSECT,
    Keyword::UNION,
    Keyword::VERBOSE,
];

/// Functions that can have a number of digits as their argument, and the types of their results.
const TIMES: [(Keyword, &str); 4] = [
    (Keyword::CURRENT_TIME, "TIMETZ"),
    (Keyword::CURRENT_TIMESTAMP, "TIMESTAMPTZ"),
    (Keyword::LOCALTIME, "TIME"),
    (Keyword::LOCALTIMESTAMP, "TIMESTAMP"),
];

/// Replaces `TABLE t` by `SELECT * FROM t`, `CURRENT_TIMESTAMP(3)` by
/// `CURRENT_TIMESTAMP::TIMESTAMPTZ(3)`, and `x::_text` by `x::text[]`.
pub(super) fn written_out(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let is_short = |token: &TokenWithSpan| {
        let word = keyword(&token.token);
        word == Keyword::TABLE
            || TIMES.iter().any(|(function, _)| *function == word)
            || element_type(&token.token).is_some()
    };
    if !tokens.iter().any(is_short) {
        return tokens;
    }
    let is_code = |at: &usize| !matches!(tokens[*at].token, Token::Whitespace(_));
    let code: Vec<usize> = (0..tokens.len()).filter(is_code).collect();
    let token = |nth: usize| code.get(nth).map(|at| &tokens[*at].token);
    // The new tokens, each pair with the position after which it belongs.
    let mut added: Vec<(usize, [Token; 2])> = Vec::new();
    let (mut queries, mut arrays) = (Vec::new(), Vec::new());
    let (mut first, mut is_in_definitions) = (Keyword::NoKeyword, false);
    for (nth, at) in code.iter().enumerate() {
        let word = keyword(&tokens[*at].token);
        let before = nth.checked_sub(1).and_then(token);
        if matches!(before, None | Some(Token::SemiColon)) {
            first = word;
        }
        // Array type names such as `_int4` also occur in column lists, as in `f() AS t(a _int4)`.
        match &tokens[*at].token {
            Token::LParen => {
                let second = nth.checked_sub(2).and_then(token);
                is_in_definitions = second.is_some_and(|second| keyword(second) == Keyword::AS)
                    && nth.checked_sub(3).and_then(token) == Some(&Token::RParen);
            }
            Token::RParen => is_in_definitions = false,
            _ => {}
        }
        let is_in_definitions = is_in_definitions && matches!(before, Some(Token::Word(_)));
        let time = TIMES.iter().find(|(function, _)| *function == word);
        let after = (token(nth + 1), token(nth + 2));
        if word == Keyword::TABLE && begins_query(first, before) && after.0.is_some_and(is_name) {
            queries.push(*at);
            added.push((*at, [Token::Mul, Token::make_keyword("FROM")]));
        } else if let (Some((_, to)), (Some(Token::LParen), Some(Token::Number(..)))) =
            (time, after)
        {
            added.push((*at, [Token::DoubleColon, Token::make_keyword(to)]));
        } else if (before == Some(&Token::DoubleColon) || is_in_definitions)
            && let Some(element) = element_type(&tokens[*at].token)
        {
            arrays.push((*at, Token::make_word(element, None)));
            added.push((*at, [Token::LBracket, Token::RBracket]));
        }
    }
    if added.is_empty() {
        return tokens;
    }
    for at in queries {
        // The word keeps its text for error messages.
        if let Token::Word(word) = &mut tokens[at].token {
            word.keyword = Keyword::SELECT;
        }
    }
    for (at, element) in arrays {
        tokens[at].token = element;
    }
    let mut written = Vec::with_capacity(tokens.len() + 2 * added.len());
    let mut added = added.into_iter().peekable();
    for (at, token) in tokens.into_iter().enumerate() {
        let span = token.span;
        written.push(token);
        if let Some((_, new)) = added.next_if(|(after, _)| *after == at) {
            written.extend(new.map(|token| TokenWithSpan { token, span }));
        }
    }
    written
}

/// Returns the element type for PostgreSQL's internal name of an array type: `text` for `_text`.
/// Returns `None` for other words.
fn element_type(token: &Token) -> Option<&str> {
    let Token::Word(word) = token else {
        return None;
    };
    let may_be_of_user = word.quote_style.is_some() && word.value.contains(char::is_uppercase);
    array_names::element(&word.value).filter(|_| !may_be_of_user)
}

/// Returns true if TABLE can begin a query after this token. `first` is the first word of the
/// statement.
fn begins_query(first: Keyword, before: Option<&Token>) -> bool {
    match before {
        None | Some(Token::SemiColon | Token::LParen | Token::RParen) => true,
        // In `INSERT INTO t TABLE u`, the name of a table comes before it.
        Some(before @ Token::Word(_)) if first == Keyword::INSERT => {
            keyword(before) != Keyword::INTO
        }
        Some(before) => BEFORE_QUERY.contains(&keyword(before)),
    }
}

/// Returns true for a word that can be the name of a table. After `SELECT 1 AS table`, other words
/// follow.
fn is_name(token: &Token) -> bool {
    match token {
        Token::Word(word) => {
            let name = word.value.to_ascii_lowercase();
            word.quote_style.is_some() || !RESERVED.contains(&name.as_str())
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use crate::parse;

    #[test]
    fn table_is_short_for_select() {
        for (short, long) in [
            ("TABLE t", "SELECT * FROM t"),
            (
                "table a.\"select\" ORDER BY 1",
                "SELECT * FROM a.\"select\" ORDER BY 1",
            ),
            (
                "(TABLE t) UNION ALL TABLE u",
                "(SELECT * FROM t) UNION ALL SELECT * FROM u",
            ),
            (
                "WITH a AS (TABLE t) TABLE a",
                "WITH a AS (SELECT * FROM t) SELECT * FROM a",
            ),
            ("INSERT INTO t TABLE u", "INSERT INTO t SELECT * FROM u"),
            (
                "CREATE TABLE t AS TABLE u WITH NO DATA",
                "CREATE TABLE t AS SELECT * FROM u WITH NO DATA",
            ),
            (
                "CREATE TABLE t (a INT); TABLE t",
                "CREATE TABLE t (a INT); SELECT * FROM t",
            ),
        ] {
            assert_eq!(parse(short).unwrap(), parse(long).unwrap(), "{short}");
        }
        assert!(parse("SELECT 1 AS table, 2 AS b FROM t").is_ok());
        let error = parse("CREATE TABLE t (table INT)").unwrap_err();
        assert!(error.message.contains("\"table\""), "{error}");
    }

    #[test]
    fn array_types_have_names_with_an_underscore() {
        let short = "SELECT '{a}'::_text, $1::_int4 AS _int4, _bool FROM _bool";
        let long = "SELECT '{a}'::text[], $1::int4[] AS _int4, _bool FROM _bool";
        assert_eq!(parse(short).unwrap(), parse(long).unwrap());
    }

    #[test]
    fn times_can_have_a_number_of_digits() {
        let short = "SELECT CURRENT_TIMESTAMP(3), localtime (0), CURRENT_TIMESTAMP";
        let long =
            "SELECT CURRENT_TIMESTAMP::TIMESTAMPTZ(3), localtime::TIME (0), CURRENT_TIMESTAMP";
        assert_eq!(parse(short).unwrap(), parse(long).unwrap());
    }
}
