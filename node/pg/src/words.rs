//! Recognises statements by their first words, without parsing them.

use sql::parse::{selects_into, with_command};

/// Returns the text from the first word on, without the comments before it.
pub fn without_comments(text: &str) -> &str {
    let mut text = text.trim_start();
    loop {
        let rest = match text.get(..2) {
            Some("--") => text.split_once('\n').map_or("", |(_, rest)| rest),
            Some("/*") => after_comment(text),
            _ => return text,
        };
        text = rest.trim_start();
    }
}

/// Returns the text after the comment at its start. As in PostgreSQL, comments can be nested.
fn after_comment(text: &str) -> &str {
    let (mut at, mut depth) = (0, 0_usize);
    while let Some(pair) = text.as_bytes().get(at..at + 2) {
        match pair {
            b"/*" => (at, depth) = (at + 2, depth + 1),
            b"*/" => (at, depth) = (at + 2, depth - 1),
            _ => at += 1,
        }
        if depth == 0 {
            return &text[at..];
        }
    }
    ""
}

/// Returns the first word of a statement, in upper or lower case.
pub fn first_word(text: &str) -> &str {
    let text = without_comments(text);
    let end = text.find(|c: char| !c.is_ascii_alphabetic());
    &text[..end.unwrap_or(text.len())]
}

/// Returns true if a word in upper or lower case is one of these.
pub fn is_one_of(word: &str, words: &[&str]) -> bool {
    words.iter().any(|known| known.eq_ignore_ascii_case(word))
}

/// Returns the first word of a statement in upper case, without the WITH clause before it.
pub fn command(text: &str) -> String {
    match first_word(text).to_ascii_uppercase() {
        word if word == "WITH" => with_command(text).word.to_owned(),
        word if word == "EXECUTE" => sql::parse::executed_command(text).unwrap_or(word),
        word => word,
    }
}

/// Returns true if the statement only reads, except that a query may take numbers from a sequence.
pub fn is_query(text: &str) -> bool {
    let is_query = match first_word(text) {
        word if is_one_of(word, &["WITH"]) => !with_command(text).writes,
        // The word is empty if the text begins with a parenthesis, as in `(SELECT 1)`.
        word => is_one_of(word, &["", "SELECT", "TABLE", "VALUES", "SHOW", "EXPLAIN"]),
    };
    is_query && !(mentions(text, "into") && selects_into(text))
}

/// Returns true if the statement certainly returns no rows.
pub fn has_no_rows(text: &str) -> bool {
    is_one_of(first_word(text), &["INSERT", "UPDATE", "DELETE"]) && !mentions(text, "returning")
}

/// Returns true if the text contains a name in upper or lower case, even as a part of a longer
/// name.
pub fn mentions(text: &str, name: &str) -> bool {
    let mut parts = text.as_bytes().windows(name.len());
    parts.any(|part| part.eq_ignore_ascii_case(name.as_bytes()))
}

/// Returns true for a COPY statement.
pub fn is_copy(text: &str) -> bool {
    is_one_of(first_word(text), &["COPY"])
}

/// Returns true for a statement about cursors.
pub fn is_about_cursors(text: &str) -> bool {
    is_one_of(first_word(text), &["DECLARE", "FETCH", "MOVE", "CLOSE"])
}

/// Returns a name or a text without the quotes around it.
pub fn unquoted(text: &str) -> String {
    let text = text.trim();
    for quote in ['\'', '"'] {
        let inner = text
            .strip_prefix(quote)
            .and_then(|text| text.strip_suffix(quote));
        if let Some(inner) = inner {
            return inner.replace(&format!("{quote}{quote}"), &quote.to_string());
        }
    }
    text.to_owned()
}

/// Returns the name that an identifier or a string stands for.
pub fn identifier(text: &str) -> String {
    let text = text.trim();
    match text.starts_with(['"', '\'']) {
        true => unquoted(text),
        false => text.to_ascii_lowercase(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_word_is_found_behind_comments() {
        for (text, word) in [
            ("select 1", "SELECT"),
            (" -- a; b\n /* c */ Insert INTO t", "INSERT"),
            ("/* a /* é */ b */ COMMIT", "COMMIT"),
            ("/* /* a */ COMMIT", ""),
            ("COMMIT;", "COMMIT"),
            ("(SELECT 1)", ""),
            ("é", ""),
            ("", ""),
        ] {
            assert!(first_word(text).eq_ignore_ascii_case(word), "{text}");
        }
    }

    #[test]
    fn with_belongs_to_the_statement_after_it() {
        for (text, word, reads) in [
            (
                "WITH a AS (SELECT 'DELETE') SELECT * FROM a",
                "SELECT",
                true,
            ),
            ("with a (update) as (select 1) (select 2)", "SELECT", true),
            ("WITH delete AS (VALUES (1)) VALUES (2)", "SELECT", true),
            (
                "WITH a AS NOT MATERIALIZED (\n-- one\nDELETE FROM t RETURNING *), b AS (SELECT 1) \
                 SELECT * FROM a",
                "SELECT",
                false,
            ),
            (
                "/* a */ with a as (select 1) insert into t select * from a",
                "INSERT",
                false,
            ),
            ("WITH a AS (SELECT 1) MERGE INTO t", "MERGE", false),
            ("WITH 'open", "SELECT", true),
        ] {
            assert_eq!(command(text), word, "{text}");
            assert_eq!(is_query(text), reads, "{text}");
        }
    }

    #[test]
    fn writes_have_rows_only_with_returning() {
        for text in ["insert into t VALUES ($1)", "/* a */ DELETE FROM t"] {
            assert!(has_no_rows(text), "{text}");
        }
        for text in [
            "INSERT INTO t VALUES (1) returning id",
            "WITH a AS (SELECT 1) DELETE FROM t",
            "SELECT 1",
        ] {
            assert!(!has_no_rows(text), "{text}");
        }
    }

    #[test]
    fn select_into_is_no_query() {
        for text in [
            "select 1 into t",
            "WITH a AS (SELECT (1)) SELECT * INTO t FROM a",
        ] {
            assert!(!is_query(text), "{text}");
        }
        for text in ["SELECT into_a, 'into' FROM t", "SELECT (SELECT 1 INTO t)"] {
            assert!(is_query(text), "{text}");
        }
    }
}
