//! Parses SET, SHOW, RESET, DISCARD, DEALLOCATE, LISTEN and UNLISTEN.

use sqlparser::tokenizer::Token;
use types::Result;

use super::tokens::{Tokens, string_of};
use super::transactions;
use crate::statement::{Discarded, SessionStatement};

/// The settings that have words of their own in SET, SHOW and RESET.
const NAMED_BY_WORDS: [(&[&str], &str); 6] = [
    (&["TIME", "ZONE"], "timezone"),
    (
        &["TRANSACTION", "ISOLATION", "LEVEL"],
        "transaction_isolation",
    ),
    (&["SESSION", "AUTHORIZATION"], "session_authorization"),
    (&["AUTHORIZATION"], "session_authorization"),
    (&["NAMES"], "client_encoding"),
    (&["SCHEMA"], "search_path"),
];

/// Takes these words, unless they are the start of a name such as `session.id`.
pub(super) fn take_keywords(tokens: &mut Tokens<'_>, words: &[&str]) -> bool {
    tokens.peek_words(words)
        && tokens.rest().nth(words.len()) != Some(Token::Period)
        && tokens.take_words(words)
}

pub(super) fn set(tokens: &mut Tokens<'_>) -> Result<SessionStatement> {
    let is_local = take_keywords(tokens, &["LOCAL"]);
    // SESSION AUTHORIZATION and SESSION CHARACTERISTICS can also follow LOCAL or SESSION.
    while take_keywords(tokens, &["SESSION"]) {}
    let is_default = tokens.take_words(&["CHARACTERISTICS", "AS", "TRANSACTION"]);
    if is_default || take_keywords(tokens, &["TRANSACTION"]) {
        let modes = transactions::modes(tokens)?;
        if modes == Default::default() {
            return Err(tokens.expected("ISOLATION LEVEL, READ ONLY, READ WRITE or DEFERRABLE"));
        }
        return Ok(SessionStatement::SetModes { modes, is_default });
    }
    let name = setting(tokens)?;
    let _optional = tokens.take(&Token::Eq) || tokens.take_words(&["TO"]);
    let value = match tokens.take_words(&["DEFAULT"]) {
        true => None,
        false => Some(value(tokens, &name)?),
    };
    Ok(SessionStatement::Set {
        name,
        value,
        is_local,
    })
}

/// Takes the name of a setting, and returns it in lower case.
fn setting(tokens: &mut Tokens<'_>) -> Result<String> {
    let mut named = NAMED_BY_WORDS.iter();
    match named.find(|(words, _)| take_keywords(tokens, words)) {
        Some((_, name)) => Ok((*name).to_owned()),
        None => Ok(dotted_name(tokens, "a setting")?.to_ascii_lowercase()),
    }
}

/// Takes the name of a setting, or ALL, for which it returns `None`.
pub(super) fn setting_or_all(tokens: &mut Tokens<'_>) -> Result<Option<String>> {
    (!take_keywords(tokens, &["ALL"]))
        .then(|| setting(tokens))
        .transpose()
}

/// Takes words or strings with dots between them. The words can be reserved, as in `app.user`.
pub(super) fn dotted_name(tokens: &mut Tokens<'_>, what: &str) -> Result<String> {
    let mut parts = Vec::new();
    loop {
        let next = tokens.rest().next();
        let is_plain = matches!(next, Some(Token::Word(word)) if word.quote_style.is_none());
        let part = tokens.name_or_string_any(what)?;
        parts.push(if is_plain {
            part.to_ascii_lowercase()
        } else {
            part
        });
        if !tokens.take(&Token::Period) {
            return Ok(parts.join("."));
        }
    }
}

/// Takes the value of a setting. It keeps its quotes if it has several parts, or is a list of
/// schemas.
fn value(tokens: &mut Tokens<'_>, name: &str) -> Result<String> {
    if tokens.at_statement_end() {
        return Err(tokens.expected("a value"));
    }
    let all = tokens.take_tokens();
    let is_blank = |token: &Token| matches!(token, Token::Whitespace(_));
    let keeps_quotes = name == "search_path" || all.iter().filter(|of| !is_blank(of)).count() > 1;
    let quoted = |text: &str, quote: &str| match keeps_quotes {
        true => format!("{quote}{}{quote}", text.replace(quote, &quote.repeat(2))),
        false => text.to_owned(),
    };
    let parts = all.iter().skip_while(|token| is_blank(token));
    let parts = parts.map(|token| match token {
        Token::Whitespace(_) => " ".to_owned(),
        Token::Word(word) if word.quote_style.is_some() => quoted(&word.value, "\""),
        // The value of a custom setting is compared with texts, so its case matters.
        Token::Word(word) if name.contains('.') => word.value.to_ascii_lowercase(),
        _ => string_of(token).map_or_else(|| token.to_string(), |text| quoted(text, "'")),
    });
    Ok(parts.collect())
}

pub(super) fn discard(tokens: &mut Tokens<'_>) -> Result<SessionStatement> {
    let known = [
        ("ALL", Discarded::All),
        ("PLANS", Discarded::Plans),
        ("SEQUENCES", Discarded::Sequences),
        ("TEMP", Discarded::Temporary),
        ("TEMPORARY", Discarded::Temporary),
    ];
    match known.iter().find(|(word, _)| tokens.take_words(&[word])) {
        Some((_, what)) => Ok(SessionStatement::Discard(*what)),
        None => Err(tokens.expected("ALL, PLANS, SEQUENCES or TEMP")),
    }
}

pub(super) fn deallocate(tokens: &mut Tokens<'_>) -> Result<SessionStatement> {
    let _optional = tokens.take_words(&["PREPARE"]);
    let name = (!tokens.take_words(&["ALL"])).then(|| dotted_name(tokens, "a prepared statement"));
    name.transpose().map(SessionStatement::Deallocate)
}

pub(super) fn unlisten(tokens: &mut Tokens<'_>) -> Result<SessionStatement> {
    let topic = (!tokens.take(&Token::Mul)).then(|| dotted_name(tokens, "a topic"));
    topic.transpose().map(SessionStatement::Unlisten)
}

/// Parses a text that must be one statement about the session.
#[cfg(test)]
pub(super) fn parsed(text: &str) -> Result<SessionStatement> {
    match super::parse(text)?.as_slice() {
        [crate::statement::Statement::Session(statement)] => Ok((**statement).clone()),
        other => panic!("{text}: {other:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::SessionStatement::*;
    use super::*;
    use crate::statement::TransactionModes;

    #[test]
    fn the_forms_of_set() {
        for (text, name, value) in [
            ("SET client_encoding TO 'UTF8'", "client_encoding", "UTF8"),
            ("set datestyle=ISO, MDY ;", "datestyle", "ISO, MDY"),
            ("SET /* a */ \"A.b\" = ' x ' /* c='d' */", "a.b", " x "),
            ("SET app.user = X -- comment", "app.user", "x"),
            (r"SET a.b = E'it\'s --'", "a.b", "it's --"),
            ("SET a.b = $$default$$", "a.b", "default"),
            ("SET session.id=-1.5", "session.id", "-1.5"),
            ("SET constraints.a = 1", "constraints.a", "1"),
            (
                "SET SESSION search_path = \"a\"\"b\", public",
                "search_path",
                "\"a\"\"b\", public",
            ),
            ("SET SCHEMA 'App'", "search_path", "'App'"),
            (
                "SET TIME ZONE INTERVAL '2' HOUR",
                "timezone",
                "INTERVAL '2' HOUR",
            ),
            ("SET ROLE admin", "role", "admin"),
            (
                "SET LOCAL SESSION AUTHORIZATION ann",
                "session_authorization",
                "ann",
            ),
        ] {
            let expected = Set {
                name: name.into(),
                value: Some(value.into()),
                is_local: text.contains("LOCAL"),
            };
            assert_eq!(parsed(text), Ok(expected), "{text}");
        }
    }

    #[test]
    fn the_other_statements_about_a_session() {
        let name = |name: &str| Some(name.to_owned());
        let modes = TransactionModes {
            read_only: Some(true),
            ..TransactionModes::default()
        };
        for (text, expected) in [
            (
                "SET TRANSACTION READ ONLY",
                SetModes {
                    modes,
                    is_default: false,
                },
            ),
            (
                "SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY",
                SetModes {
                    modes,
                    is_default: true,
                },
            ),
            (
                "SHOW TRANSACTION ISOLATION LEVEL",
                Show(name("transaction_isolation")),
            ),
            ("RESET TIME ZONE", Reset(name("timezone"))),
            ("RESET ALL", Reset(None)),
            ("DISCARD ALL/* comment */", Discard(Discarded::All)),
            ("DEALLOCATE \"S1\"", Deallocate(name("S1"))),
            ("LISTEN App.Orders;", Listen("app.orders".into())),
            ("listen \"app.Orders\"", Listen("app.Orders".into())),
            ("UNLISTEN *", Unlisten(None)),
        ] {
            assert_eq!(parsed(text), Ok(expected), "{text}");
        }
        for text in [
            "SET a",
            "SET TRANSACTION",
            "SHOW a b",
            "DISCARD IT",
            "LISTEN",
        ] {
            assert!(parsed(text).is_err(), "{text}");
        }
    }
}
