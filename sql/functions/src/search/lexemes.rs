//! Converts texts to documents and queries, with the rules of a configuration.

use std::collections::HashMap;

use frostem::{Algorithm, Stemmer};
use sql_catalog::work;
use types::Result;
use types::limits::{LEXEME_MAX_BYTES, LEXEME_POSITION_MAX, LEXEME_POSITIONS_MAX};
use types::opaque::search::query_syntax::{self, Dialect};
use types::opaque::search::tsquery::{self, Operator, Query, Term};
use types::opaque::search::tsvector::{self, Position};
use types::opaque::search::{Config, Invalid};
use types::unicode;

use super::tokens::{self, Kind};
use crate::values::cast_error::shortened;

/// Longer words are not reduced to their stems, as in PostgreSQL.
const STEMMED_MAX_BYTES: usize = 1_000;
/// Number of stems that a [`Dictionary`] remembers.
const REMEMBERED_STEMS: usize = 20_000;
/// Number of bytes of text that are converted in one step of work.
const BYTES_PER_STEP: usize = 16;
/// Memory that the positions need while they are sorted, for each byte of a text.
const MEMORY_PER_BYTE: usize = 8;

/// The stop words of PostgreSQL's configuration `english`, which are those of Snowball. They are
/// sorted.
#[rustfmt::skip]
const STOP_WORDS: [&str; 127] = [
    "a", "about", "above", "after", "again", "against", "all", "am", "an", "and", "any", "are",
    "as", "at", "be", "because", "been", "before", "being", "below", "between", "both", "but", "by",
    "can", "did", "do", "does", "doing", "don", "down", "during", "each", "few", "for", "from",
    "further", "had", "has", "have", "having", "he", "her", "here", "hers", "herself", "him",
    "himself", "his", "how", "i", "if", "in", "into", "is", "it", "its", "itself", "just", "me",
    "more", "most", "my", "myself", "no", "nor", "not", "now", "of", "off", "on", "once", "only",
    "or", "other", "our", "ours", "ourselves", "out", "over", "own", "s", "same", "she", "should",
    "so", "some", "such", "t", "than", "that", "the", "their", "theirs", "them", "themselves",
    "then", "there", "these", "they", "this", "those", "through", "to", "too", "under", "until",
    "up", "very", "was", "we", "were", "what", "when", "where", "which", "while", "who", "whom",
    "why", "will", "with", "you", "your", "yours", "yourself", "yourselves",
];

/// The ways in which a text becomes a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Form {
    /// The text has operators.
    Parsed(Dialect),
    /// A document must have all words.
    Plain,
    /// A document must have the words in this order.
    Phrase,
}

/// Converts words to lexemes. It remembers stems, so one should serve many texts.
#[derive(Default)]
pub struct Dictionary {
    /// The stems of words in lower case. That of a stop word is empty.
    stems: HashMap<String, String>,
}

impl Dictionary {
    /// Returns the bytes of the TSVECTOR for a text.
    ///
    /// # Errors
    /// If the result is too large, and those of [`work::step`].
    pub fn document(&mut self, config: Config, text: &str) -> Result<Vec<u8>> {
        work::step(1 + text.len() / BYTES_PER_STEP)?;
        work::allocate(text.len() * MEMORY_PER_BYTE)?;
        let mut document = tsvector::Builder::default();
        let added = self.each_lexeme(config, text, &mut |lexeme, word| {
            document.add(lexeme.as_bytes(), [Position::new(word.into(), 0)])
        });
        work::step(0)?;
        added?;
        // PostgreSQL keeps one position less here than a TSVECTOR can have.
        Ok(document.finish(LEXEME_POSITIONS_MAX - 1)?)
    }

    /// Returns the query for a text. It is empty if the text has only stop words.
    ///
    /// # Errors
    /// If the text is invalid or the result is too large, and those of [`work::step`].
    pub fn query(&mut self, config: Config, form: Form, text: &str) -> Result<Query> {
        work::step(1 + text.len() / BYTES_PER_STEP)?;
        let mut add = |query: &mut tsquery::Builder, words: Term| {
            let mut last = None;
            self.each_lexeme(config, &words.text, &mut |lexeme, word| {
                let text = lexeme.to_owned();
                query.term(Term { text, ..words })?;
                match last.replace(word) {
                    None => Ok(()),
                    Some(_) if form == Form::Plain => query.operator(Operator::And),
                    Some(last) => query.operator(Operator::Phrase(word - last)),
                }
            })?;
            if last.is_none() {
                query.stop_word();
            }
            Ok(())
        };
        let query = match form {
            Form::Parsed(dialect) => query_syntax::parse(text, dialect, &mut add),
            Form::Plain | Form::Phrase => {
                let mut query = tsquery::Builder::default();
                add(&mut query, Term::plain(text.to_owned())).and_then(|()| query.finish())
            }
        };
        work::step(0)?;
        query.map_err(|invalid| {
            let mut error = types::Error::from(invalid);
            error.message = format!("{}: \"{}\"", error.message, shortened(text));
            error
        })
    }

    /// Calls `found` with each lexeme of a text and the number of its word. Stop words have numbers
    /// too, but words that are too long do not. If the statement must stop, it fails, and the
    /// caller gets the cause from [`work::step`].
    fn each_lexeme(
        &mut self,
        config: Config,
        text: &str,
        found: &mut dyn FnMut(&str, u16) -> Result<(), Invalid>,
    ) -> Result<(), Invalid> {
        let (mut word, mut lower) = (0, String::new());
        tokens::split(text, |kind, token| {
            work::step(0).or(Err(Invalid::Limit("the statement was stopped")))?;
            lower.clear();
            if token.is_ascii() {
                lower.push_str(token);
                lower.make_ascii_lowercase();
            } else {
                // Each letter stays one letter, and does not depend on its neighbours.
                lower.extend(token.chars().filter_map(|c| unicode::lower(c).next()));
            }
            if token.len().max(lower.len()) > LEXEME_MAX_BYTES {
                return Ok(());
            }
            word = LEXEME_POSITION_MAX.min(word + 1);
            if (config, kind) != (Config::English, Kind::Word) || token.len() > STEMMED_MAX_BYTES {
                return found(&lower, word);
            }
            let mut found = |stem: &str| {
                if stem.is_empty() {
                    Ok(())
                } else {
                    found(stem, word)
                }
            };
            if let Some(stem) = self.stems.get(&lower) {
                return found(stem);
            }
            let stem = match STOP_WORDS.binary_search(&lower.as_str()) {
                Ok(_) => String::new(),
                Err(_) => Stemmer::new(Algorithm::English).stem(&lower).into_owned(),
            };
            found(&stem)?;
            if self.stems.len() < REMEMBERED_STEMS {
                self.stems.insert(lower.clone(), stem);
            }
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stop_words_are_sorted() {
        assert!(STOP_WORDS.is_sorted());
    }
}
