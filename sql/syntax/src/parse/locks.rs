//! Rewrites the forms of FOR UPDATE and FOR SHARE that sqlparser does not support.

use sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

use super::tokens::unquoted;

/// Replaces `FOR NO KEY UPDATE` with `FOR UPDATE`, and `FOR KEY SHARE` with `FOR SHARE`. The new
/// clauses are stricter, because they protect the rows from more changes.
///
/// sqlparser accepts only one name after OF. In `OF a, b`, a dot therefore replaces the comma, and
/// sqlparser returns `a.b`. PostgreSQL refuses names with a dot there, so they have no other
/// meaning.
pub(super) fn plain(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(|token| is_word(token, "for")) {
        return tokens;
    }
    let is_code = |at: &usize| !matches!(tokens[*at].token, Token::Whitespace(_));
    let code: Vec<usize> = (0..tokens.len()).filter(is_code).collect();
    for nth in 0..code.len() {
        let words = |expected: &[&str]| {
            let mut found = code[nth..].iter().map(|at| &tokens[*at]);
            let mut are_next = expected.iter();
            are_next.all(|word| found.next().is_some_and(|token| is_word(token, word)))
        };
        let ignored = if words(&["for", "no", "key", "update"]) {
            2
        } else if words(&["for", "key", "share"]) {
            1
        } else if words(&["for", "update"]) || words(&["for", "share"]) {
            0
        } else {
            continue;
        };
        for at in code[nth + 1..].iter().take(ignored) {
            tokens[*at].token = Token::Whitespace(Whitespace::Space);
        }
        let of = nth + ignored + 2;
        if !code.get(of).is_some_and(|at| is_word(&tokens[*at], "of")) {
            continue;
        }
        // Names and commas alternate.
        for at in code[of + 1..].iter().skip(1).step_by(2) {
            if tokens[*at].token != Token::Comma {
                break;
            }
            tokens[*at].token = Token::Period;
        }
    }
    tokens
}

fn is_word(token: &TokenWithSpan, expected: &str) -> bool {
    unquoted(token).is_some_and(|word| word.value.eq_ignore_ascii_case(expected))
}

#[cfg(test)]
mod tests {
    use crate::parse;

    #[test]
    fn all_forms_of_postgresql_are_understood() {
        for (form, plain) in [
            ("FOR NO KEY UPDATE", "FOR UPDATE"),
            ("for key share nowait", "FOR SHARE NOWAIT"),
            (
                "FOR UPDATE OF a, \"B\" SKIP LOCKED",
                "FOR UPDATE OF a.\"B\" SKIP LOCKED",
            ),
            (
                "FOR NO KEY UPDATE OF a , b FOR SHARE OF c",
                "FOR UPDATE OF a.b FOR SHARE OF c",
            ),
        ] {
            let parsed = |clause| parse(&format!("SELECT 1 FROM a, b {clause}")).unwrap();
            assert_eq!(parsed(form), parsed(plain), "{form}");
        }
    }

    #[test]
    fn other_commas_stay() {
        let text = "SELECT substring(a FROM 1 FOR 2), b FROM t, u";
        assert_eq!(parse(text).unwrap().len(), 1);
    }
}
