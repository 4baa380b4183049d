//! Moves the clauses SEARCH and CYCLE, which sqlparser does not know, into the WITH query before
//! them. They become its ORDER BY, which a recursive query cannot have otherwise:
//!
//! - `SEARCH DEPTH FIRST BY a, b SET s` becomes the key `('SEARCH DEPTH', 's', 'a', 'b')`.
//! - `CYCLE a, b SET c TO 1 DEFAULT 0 USING p` becomes `('CYCLE', 'c', 'p', 1, 0, 'a', 'b')`.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::edits::Edits;
use super::tokens::keyword;
use crate::limits::CYCLE_CONSTANT_TOKENS_MAX;

/// Moves all such clauses. Invalid ones stay where they are, and are syntax errors.
pub(super) fn moved(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let is_clause =
        |token: &TokenWithSpan| matches!(keyword(&token.token), Keyword::SEARCH | Keyword::CYCLE);
    if !tokens.iter().any(is_clause) {
        return tokens;
    }
    let mut edits = Edits::new(tokens);
    for end in 1..edits.count() {
        if *edits.token(end) != Token::RParen {
            continue;
        }
        let mut reader = Reader {
            edits: &edits,
            at: end + 1,
        };
        let keys = [reader.clause(Reader::search), reader.clause(Reader::cycle)];
        let after = reader.at;
        let keys: Vec<Vec<Token>> = keys.into_iter().flatten().collect();
        if keys.is_empty() {
            continue;
        }
        edits.remove(end + 1..after);
        let order = ["ORDER", "BY"].map(Token::make_keyword);
        for token in order.into_iter().chain(keys.join(&Token::Comma)) {
            edits.append(end - 1, token);
        }
    }
    edits.finish()
}

/// The values in the tuple that stands for a clause in ORDER BY. Each value is a list of tokens.
type Values = Vec<Vec<Token>>;

struct Reader<'a> {
    edits: &'a Edits,
    at: usize,
}

impl Reader<'_> {
    /// Returns the ORDER BY key for a clause. Consumes no tokens if the clause is not next.
    fn clause(&mut self, read: fn(&mut Self) -> Option<Values>) -> Option<Vec<Token>> {
        let start = self.at;
        let Some(values) = read(self) else {
            self.at = start;
            return None;
        };
        Some(
            [
                vec![Token::LParen],
                values.join(&Token::Comma),
                vec![Token::RParen],
            ]
            .concat(),
        )
    }

    fn search(&mut self) -> Option<Values> {
        let mut orders = ["DEPTH", "BREADTH"].into_iter();
        let order = orders.find(|order| self.take(&["SEARCH", order, "FIRST", "BY"]).is_some())?;
        let columns = self.names()?;
        self.take(&["SET"])?;
        Some([vec![text(format!("SEARCH {order}")), self.name()?], columns].concat())
    }

    fn cycle(&mut self) -> Option<Values> {
        self.take(&["CYCLE"])?;
        let columns = self.names()?;
        self.take(&["SET"])?;
        let mark = self.name()?;
        let [found, default] = match self.take(&["TO"]) {
            Some(()) => [self.constant("DEFAULT")?, self.constant("USING")?],
            None => {
                self.take(&["USING"])?;
                ["TRUE", "FALSE"].map(|word| vec![Token::make_keyword(word)])
            }
        };
        Some(
            [
                vec![text("CYCLE".to_owned()), mark, self.name()?, found, default],
                columns,
            ]
            .concat(),
        )
    }

    fn take(&mut self, words: &[&str]) -> Option<()> {
        self.edits
            .has_words(self.at, words)
            .then(|| self.at += words.len())
    }

    /// Takes a name, and returns it as a string literal.
    fn name(&mut self) -> Option<Vec<Token>> {
        let Token::Word(word) = self.edits.token(self.at) else {
            return None;
        };
        self.at += 1;
        Some(text(match word.quote_style {
            Some(_) => word.value.clone(),
            None => word.value.to_ascii_lowercase(),
        }))
    }

    fn names(&mut self) -> Option<Values> {
        let mut names = vec![self.name()?];
        while *self.edits.token(self.at) == Token::Comma {
            self.at += 1;
            names.push(self.name()?);
        }
        Some(names)
    }

    /// Takes a constant and the word after it.
    fn constant(&mut self, word: &str) -> Option<Vec<Token>> {
        let start = self.at;
        let mut ends = start + 1..=start + CYCLE_CONSTANT_TOKENS_MAX;
        let end = ends.find(|at| self.edits.has_words(*at, &[word]))?;
        self.at = end + 1;
        Some(
            (start..end)
                .map(|at| self.edits.token(at).clone())
                .collect(),
        )
    }
}

fn text(text: String) -> Vec<Token> {
    vec![Token::SingleQuotedString(text)]
}
