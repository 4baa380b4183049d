//! The text that `workers/model.py` writes, and what a subscriber has received of it.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;

/// Time between two tokens of an answer.
pub const TOKEN_INTERVAL: Duration = Duration::from_millis(20);
/// Size of a question, in bytes.
const QUESTION_BYTES: usize = 200;

/// A row with one or more tokens.
#[derive(Clone, Debug, Deserialize)]
pub struct Piece {
    pub question: String,
    pub attempt: String,
    pub n: u32,
    pub text: String,
}

/// Returns a question whose answer has this number of tokens.
pub fn question(tokens: u32, is_streamed: bool) -> String {
    let kind = if is_streamed { "streamed" } else { "plain" };
    format!("{:?<QUESTION_BYTES$}", format!("{tokens} {kind} "))
}

/// Returns the time at which an answer began, in microseconds since 1970. It is the first token.
fn began_us(text: &str) -> Option<u64> {
    text.split_once(' ')?.0.parse().ok()
}

/// Returns true if this is the whole text of an answer with this number of tokens.
pub fn is_whole(text: &str, tokens: u32) -> bool {
    began_us(text).is_some_and(|began| {
        let others = (1..u64::from(tokens)).map(|n| format!("{:04} ", (began + n) % 10_000));
        text == format!("{began} {}", others.collect::<String>())
    })
}

/// The rows of the greatest attempt at an answer, up to the first gap.
#[derive(Debug, Default)]
pub struct Received {
    pub text: String,
    /// Number of tokens in `text`.
    pub tokens: u32,
    attempt: String,
    next: u32,
    after_gap: BTreeMap<u32, String>,
}

impl Received {
    /// Adds a row. For each token that it adds to the text, calls `arrived` with the time since
    /// 1970 at which the model had the token.
    pub fn add(&mut self, piece: Piece, mut arrived: impl FnMut(Duration)) {
        if piece.attempt > self.attempt {
            *self = Received {
                attempt: piece.attempt,
                ..Received::default()
            };
        } else if piece.attempt < self.attempt || piece.n < self.next {
            return;
        }
        self.after_gap.insert(piece.n, piece.text);
        while let Some(text) = self.after_gap.remove(&self.next) {
            self.next += 1;
            self.text += &text;
            // A text without a time fails the check of the whole answer.
            let began = Duration::from_micros(began_us(&self.text).unwrap_or_default());
            for _ in text.matches(' ') {
                arrived(began + TOKEN_INTERVAL * self.tokens);
                self.tokens += 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_text_is_whole() {
        assert!(is_whole("19998 9999 0000 ", 3));
        for wrong in [
            "19998 9999 ",
            "19998 0000 9999 ",
            "19998 9999 0000 0000 ",
            "",
        ] {
            assert!(!is_whole(wrong, 3), "{wrong}");
        }
    }

    #[test]
    fn a_token_arrives_when_the_gap_before_it_closes() {
        let (mut received, mut due_ms) = (Received::default(), Vec::new());
        let mut add = |attempt: &str, n, text: &str| {
            let piece = Piece {
                question: "q".into(),
                attempt: attempt.into(),
                n,
                text: text.into(),
            };
            received.add(piece, |due| due_ms.push(due.as_millis()));
            received.text.clone()
        };
        assert_eq!(add("a", 0, "1000 "), "1000 ");
        assert_eq!(add("b", 1, "5001 5002 "), "");
        assert_eq!(add("a", 0, "1000 "), "");
        assert_eq!(add("b", 0, "5000 "), "5000 5001 5002 ");
        assert_eq!(add("b", 0, "5000 "), "5000 5001 5002 ");
        assert_eq!(due_ms, [1, 5, 25, 45]);
    }
}
