//! Compares statements with the entries of the allow list by their tokens, without parsing them.

use std::collections::BTreeMap;

use sqlparser::tokenizer::{Token, Tokenizer};
use types::Result;

use super::dialect::BoundedDialect;
use super::reserved::RESERVED;
use super::tokens::{of_tokenizer, string_of};
use super::{distances, json};
use crate::limits::{ALLOWED_STATEMENT_MAX_BYTES, ALLOWED_VALUES_MAX};
use crate::names::SYSTEM_NAMESPACE;
use crate::statement::param_number;

/// Words after which an operand or a name begins, and never an alias.
const BEFORE_NAMES: [&str; 12] = [
    "and",
    "by",
    "from",
    "into",
    "join",
    "on",
    "or",
    "returning",
    "select",
    "set",
    "update",
    "where",
];

/// The tokens of one statement, without spaces and comments.
#[derive(Debug)]
pub struct Shape(Vec<Piece>);

#[derive(Debug, PartialEq)]
enum Piece {
    /// A word without quotes, in lower case.
    Word(String),
    Quoted(String),
    Param(usize),
    Text(String),
    Number(String),
    /// Any other literal, as SQL spells it.
    Literal(String),
    Symbol(String),
}

impl Piece {
    fn of(token: Token) -> Piece {
        if let Some(text) = string_of(&token) {
            return Piece::Text(text.to_owned());
        }
        match token {
            Token::Word(word) if word.quote_style.is_some() => Piece::Quoted(word.value),
            Token::Word(word) => Piece::Word(word.value.to_ascii_lowercase()),
            Token::Placeholder(name) => {
                param_number(&name).map_or(Piece::Symbol(name), Piece::Param)
            }
            Token::Number(digits, false) => Piece::Number(digits),
            other => match other.to_string() {
                text if text.contains(char::is_alphanumeric) => Piece::Literal(text),
                text => Piece::Symbol(text),
            },
        }
    }

    /// Returns true for one of these words or symbols.
    fn is(&self, texts: &[&str]) -> bool {
        matches!(self, Piece::Word(text) | Piece::Symbol(text) if texts.contains(&text.as_str()))
    }

    /// Returns true if an operand or a name follows this piece.
    fn opens(&self) -> bool {
        self.is(&["(", ",", ".", "=", "<", ">", "<=", ">=", "<>"]) || self.is(&BEFORE_NAMES)
    }
}

impl Shape {
    /// Returns the statements of a text.
    ///
    /// # Errors
    /// `INVALID_SQL` if a string, a name or a comment does not end.
    pub fn all(text: &str) -> Result<Vec<Shape>> {
        let tokens = Tokenizer::new(&BoundedDialect::new(), text).tokenize_with_location();
        // sqlparser splits operators such as `<->`, whose parts an entry must not separate.
        let tokens = distances::operators(json::operators(tokens.map_err(of_tokenizer)?));
        let tokens = tokens.into_iter().map(|spanned| spanned.token);
        let (mut all, mut pieces) = (Vec::new(), Vec::new());
        for token in tokens.chain([Token::SemiColon]) {
            match token {
                Token::SemiColon if !pieces.is_empty() => {
                    all.push(Shape(std::mem::take(&mut pieces)));
                }
                Token::SemiColon | Token::Whitespace(_) => {}
                token => pieces.push(Piece::of(token)),
            }
        }
        Ok(all)
    }

    /// Returns true if the statement needs no entry, because it only groups other statements,
    /// frees something, or asks for the columns of a table, as the SDKs do for a subscription.
    pub fn is_always_allowed(&self) -> bool {
        use Piece::{Number, Quoted};
        if let [
            select,
            all,
            from,
            Quoted(namespace),
            dot,
            Quoted(_),
            limit,
            Number(count),
        ] = &self.0[..]
        {
            let mut pairs = [select, all, from, dot, limit]
                .into_iter()
                .zip(["select", "*", "from", ".", "limit"]);
            let is_own = [SYSTEM_NAMESPACE, "pg_catalog", "information_schema"]
                .contains(&namespace.as_str());
            return pairs.all(|(piece, text)| piece.is(&[text])) && count == "0" && !is_own;
        }
        let first = [
            "begin",
            "start",
            "commit",
            "end",
            "rollback",
            "deallocate",
            "discard",
        ];
        let is_word =
            |piece: &Piece| matches!(piece, Piece::Word(_) | Quoted(_)) || piece.is(&[","]);
        self.0[0].is(&first) && self.0.iter().all(is_word)
    }

    /// Returns true if this entry admits a statement. `are_equal` compares the values of two of the
    /// statement's parameters, which count from 1.
    pub fn admits(&self, sent: &Shape, are_equal: &dyn Fn(usize, usize) -> bool) -> bool {
        let is_same = |pair: (&Piece, &Piece)| match pair {
            (Piece::Param(one), Piece::Param(other)) => one == other || are_equal(*one, *other),
            (one, other) => one == other,
        };
        let (mut rest, mut values) = (&sent.0[..], BTreeMap::new());
        for (at, piece) in self.0.iter().enumerate() {
            let length = match (piece, rest.first()) {
                (Piece::Param(_), _) if self.list_at(at) == Some(1) => list(rest),
                (Piece::Param(_), _) => value(rest),
                (Piece::Word(word), Some(Piece::Quoted(name)))
                | (Piece::Quoted(name), Some(Piece::Word(word))) => {
                    (word == name && self.is_name(at, word)).then_some(1)
                }
                (piece, found) => (found == Some(piece)).then_some(1),
            };
            let Some((taken, after)) = length.map(|length| rest.split_at(length)) else {
                return false;
            };
            if let Piece::Param(number) = piece {
                let first = *values.entry(number).or_insert(taken);
                if first.len() != taken.len() || !first.iter().zip(taken).all(is_same) {
                    return false;
                }
            }
            rest = after;
        }
        rest.is_empty()
    }

    /// Returns true if quotes cannot turn the word at this position into an alias, or change its
    /// meaning in another way.
    fn is_name(&self, at: usize, word: &str) -> bool {
        let is_special = RESERVED.contains(&word) || word.starts_with("current_");
        self.0.get(at + 1).is_some_and(|next| next.is(&["."]))
            || self.0[..at]
                .last()
                .is_some_and(|last| last.is(&["."]) || (last.opens() && !is_special))
    }

    /// Returns the number of pieces from this position on, if they are all values of an `IN (…)`.
    fn list_at(&self, at: usize) -> Option<usize> {
        match self.0.split_at(at) {
            ([.., word, open], rest) if word.is(&["in"]) && open.is(&["("]) => list(rest),
            _ => None,
        }
    }

    /// Returns an entry that admits the statement and has none of its values, unless that is too
    /// long. TRUE, FALSE and NULL stay.
    pub fn entry(&self) -> Option<String> {
        let (mut text, mut at) = (String::new(), 0);
        let (mut count, mut numbers) = (0, BTreeMap::new());
        while let Some(piece) = self.0.get(at) {
            let last = self.0[..at].last();
            if last.is_some_and(|last| !last.is(&["(", ".", "::"]))
                && !piece.is(&[")", ",", ".", "::"])
            {
                text.push(' ');
            }
            let list = self.list_at(at);
            let signed = value(&self.0[at..])
                .filter(|length| *length == 2 && last.is_some_and(Piece::opens));
            let mut next = || {
                count += 1;
                format!("${count}")
            };
            text += &match (piece, list.or(signed)) {
                (Piece::Word(word) | Piece::Symbol(word), None) => word.clone(),
                (Piece::Quoted(name), None) => format!("\"{}\"", name.replace('"', "\"\"")),
                (Piece::Param(number), None) => numbers.entry(number).or_insert_with(next).clone(),
                _ => next(),
            };
            if text.len() > ALLOWED_STATEMENT_MAX_BYTES {
                return None;
            }
            at += list.or(signed).unwrap_or(1);
        }
        Some(text)
    }
}

/// Returns the number of pieces of the parameter or the literal at the start.
fn value(pieces: &[Piece]) -> Option<usize> {
    match pieces {
        [
            Piece::Param(_) | Piece::Text(_) | Piece::Number(_) | Piece::Literal(_),
            ..,
        ] => Some(1),
        [word, ..] if word.is(&["null", "true", "false"]) => Some(1),
        [sign, Piece::Number(_), ..] if sign.is(&["-"]) => Some(2),
        _ => None,
    }
}

/// Returns the number of pieces of the values before a closing parenthesis.
fn list(pieces: &[Piece]) -> Option<usize> {
    let mut length = 0;
    for _ in 0..ALLOWED_VALUES_MAX {
        length += value(&pieces[length..])?;
        match pieces.get(length)? {
            next if next.is(&[","]) => length += 1,
            next => return next.is(&[")"]).then_some(length),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shape(text: &str) -> Shape {
        Shape::all(text).unwrap().remove(0)
    }

    #[test]
    fn an_entry_admits_other_values_and_nothing_else() {
        let long = format!("a IN (1{})", ", 1".repeat(ALLOWED_VALUES_MAX));
        for (entry, admitted, refused) in [
            (
                "a = $1",
                &[
                    "A=$7",
                    "a /**/ = 'it''s' -- b",
                    "a = -1.5",
                    "a = NULL",
                    "a = $$x$$",
                ][..],
                &[
                    "a = b",
                    "a = 1 OR true",
                    "a = (1)",
                    "a = 'x' 'y'",
                    "a = 1::t",
                    "a =",
                    "a = \"null\"",
                ][..],
            ),
            (
                "a = 'user'",
                &["a = E'user'"],
                &["a = 'agent'", "a = $1", "a = user"],
            ),
            (
                "a IN ($1)",
                &["a in ($1)", "a IN ('x', $2, -3)"],
                &[
                    "a IN ()",
                    "a IN (1, b)",
                    "a IN (SELECT 1)",
                    "a IN (1,",
                    &long,
                ],
            ),
            ("f($1)", &["f(1)"], &["f(1, 2)"]),
            (
                "$1, $1",
                &["'a', 'a'", "$3, $3", "$1, $2"],
                &["'a', 'b'", "$1, $3", "$1, 'a'"],
            ),
            (
                "FROM n.t WHERE (a)",
                &["FROM \"n\".\"t\" WHERE (\"a\")"],
                &["FROM n.t \"where\" (a)", "FROM n.\"T\" WHERE (a)"],
            ),
            (
                "SELECT a ISNULL, user",
                &[],
                &["SELECT a \"isnull\", user", "SELECT a ISNULL, \"user\""],
            ),
        ] {
            let admits = |sent: &&&str| shape(entry).admits(&shape(sent), &|a, b| a + b == 3);
            assert_eq!(admitted.iter().find(|sent| !admits(sent)), None);
            assert_eq!(refused.iter().find(admits), None);
        }
    }

    #[test]
    fn an_entry_keeps_an_operator_together() {
        for operator in ["<->", "<+>", "<=>", "?|", "?&", "?"] {
            let sent = shape(&format!("SELECT a {operator} 'x' FROM t"));
            let entry = sent.entry().unwrap();
            assert_eq!(entry, format!("select a {operator} $1 from t"));
            assert!(shape(&entry).admits(&sent, &|_, _| false));
        }
    }

    #[test]
    fn the_entry_of_a_statement_admits_it_and_has_no_values() {
        let sent = shape(
            "SELECT $2, $2, a - 1, x'ff', INTERVAL '1 day', $1::varchar(9) FROM n.\"T\" -- secret
             WHERE a IN (1, -2) AND b = -3 AND c IS NULL",
        );
        let entry = sent.entry().unwrap();
        assert_eq!(
            entry,
            "select $1, $1, a - $2, $3, interval $4, $5::varchar ($6) from n.\"T\" \
             where a in ($7) and b = $8 and c is null"
        );
        assert!(shape(&entry).admits(&sent, &|_, _| false));
        crate::parse(&format!("ALLOW STATEMENT a AS {entry}")).unwrap();
        for invalid in ["SELECT $1 FROM", "DO $1", ""] {
            crate::parse(&format!("ALLOW STATEMENT a AS {invalid}")).unwrap_err();
        }
    }
}
