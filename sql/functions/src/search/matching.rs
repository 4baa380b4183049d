//! Decides whether a document matches a query, as the operator `@@` does.

use sql_catalog::work;
use types::Result;
use types::opaque::search::tsquery::{Node, Operator, Query, Term};
use types::opaque::search::tsvector::{Document, Position};

/// Number of nodes or positions that are handled in one step of work.
pub const ITEMS_PER_STEP: usize = 64;

/// The text in which a query looks for its terms. `node` is the index of the term in the query.
pub trait Words {
    /// Returns true if the text has the term.
    fn has(&self, node: usize, term: &Term) -> bool;

    /// Returns the numbers of the words that are the term, in ascending order. Returns `None` if
    /// the text has the term without positions.
    fn find(&self, node: usize, term: &Term) -> Option<Vec<u32>>;
}

impl Words for Document<'_> {
    fn has(&self, _node: usize, term: &Term) -> bool {
        let mut lexemes = Document::find(*self, term.text.as_bytes(), term.is_prefix);
        lexemes.any(|lexeme| {
            let mut positions = lexeme.positions();
            positions.len() == 0 || positions.any(|at| term.accepts(at.weight()))
        })
    }

    fn find(&self, _node: usize, term: &Term) -> Option<Vec<u32>> {
        let mut words = Vec::new();
        for lexeme in Document::find(*self, term.text.as_bytes(), term.is_prefix) {
            if lexeme.positions().len() == 0 {
                return None;
            }
            let accepted = lexeme.positions().filter(|at| term.accepts(at.weight()));
            words.extend(accepted.map(Position::word).map(u32::from));
        }
        words.sort_unstable();
        words.dedup();
        Some(words)
    }
}

/// A query that is prepared for many documents.
#[derive(Default)]
pub struct Matcher {
    query: Query,
    /// True for the nodes that are phrase operators or belong to their operands.
    is_in_phrase: Vec<bool>,
    /// See [`Query::starts`].
    starts: Vec<usize>,
}

impl Matcher {
    /// Prepares a query.
    pub fn new(query: Query) -> Matcher {
        let starts = query.starts();
        let mut is_in_phrase = vec![false; starts.len()];
        let mut phrase_start = starts.len();
        for (at, node) in query.nodes().iter().enumerate().rev() {
            if matches!(node, Node::Operator(Operator::Phrase(_))) {
                phrase_start = phrase_start.min(starts[at]);
            }
            is_in_phrase[at] = at >= phrase_start;
        }
        Matcher {
            query,
            is_in_phrase,
            starts,
        }
    }

    /// Returns the query.
    pub fn query(&self) -> &Query {
        &self.query
    }

    /// Returns true if the text matches the query.
    ///
    /// # Errors
    /// Those of [`work::step`].
    pub fn matches(&self, text: &dyn Words) -> Result<bool> {
        let nodes = self.query.nodes();
        let Some(mut at) = nodes.len().checked_sub(1) else {
            return Ok(false);
        };
        // The operators above `at`. Their right operands are evaluated first.
        let mut above = Vec::new();
        loop {
            let mut is_match = match &nodes[at] {
                _ if self.is_in_phrase[at] => self.has_phrase(at, text)?,
                Node::Term(term) => {
                    // A prefix can stand for all lexemes of a document.
                    if term.is_prefix {
                        work::step(1)?;
                    }
                    text.has(at, term)
                }
                Node::Operator(operator) => {
                    above.push((*operator, at));
                    at -= 1;
                    continue;
                }
            };
            // Go up to the first operator whose result is that of its left operand.
            at = loop {
                match above.pop() {
                    None => return Ok(is_match),
                    Some((Operator::Not, _)) => is_match = !is_match,
                    Some((operator, at)) if is_match == (operator == Operator::And) => {
                        break self.starts[at - 1] - 1;
                    }
                    Some(_) => {}
                }
            };
        }
    }

    /// Returns true if the text has the phrase whose last operator is at `root`.
    fn has_phrase(&self, root: usize, text: &dyn Words) -> Result<bool> {
        // `None` is an operand for which positions are missing.
        let mut operands: Vec<Option<Places>> = Vec::new();
        for at in self.starts[root]..=root {
            let places = match &self.query.nodes()[at] {
                Node::Term(term) => text.find(at, term).map(|ends| Places {
                    ends,
                    ..Places::default()
                }),
                Node::Operator(Operator::Not) => operands.pop().flatten().map(|of| Places {
                    is_negated: !of.is_negated,
                    ..of
                }),
                Node::Operator(operator) => {
                    let (right, left) = (operands.pop().flatten(), operands.pop().flatten());
                    combine(left, *operator, right)
                }
            };
            work::step(places.as_ref().map_or(0, |of| of.ends.len()) / ITEMS_PER_STEP)?;
            operands.push(places);
        }
        Ok(operands.pop().flatten().is_some_and(|of| !of.is_nowhere()))
    }
}

/// The places at which a part of a phrase matches.
#[derive(Default)]
struct Places {
    /// The numbers of the last words of the matches, in ascending order.
    ends: Vec<u32>,
    /// True if the part matches at all other places instead.
    is_negated: bool,
    /// The distance between the first and the last word of a match.
    width: u32,
}

impl Places {
    fn is_nowhere(&self) -> bool {
        self.ends.is_empty() && !self.is_negated
    }
}

/// Applies an operator within a phrase. There, `&` and `|` compare matches that start together.
fn combine(left: Option<Places>, operator: Operator, right: Option<Places>) -> Option<Places> {
    let is_or = operator == Operator::Or;
    let missing = [&left, &right].map(|of| of.as_ref().is_some_and(Places::is_nowhere));
    if missing == [true, true] || (!is_or && missing.contains(&true)) {
        return Some(Places::default());
    }
    let (left, right) = (left?, right?);
    let width_of = |of: &Places| if of.is_nowhere() { 0 } else { of.width };
    let (left_width, right_width) = (width_of(&left), width_of(&right));
    let (width, right_shift) = match operator {
        Operator::Phrase(distance) => (left_width + u32::from(distance) + right_width, 0),
        _ => (
            left_width.max(right_width),
            left_width.saturating_sub(right_width),
        ),
    };
    let holds = |is_left_end: bool, is_right_end: bool| {
        let (left, right) = (
            is_left_end != left.is_negated,
            is_right_end != right.is_negated,
        );
        if is_or { left || right } else { left && right }
    };
    let is_negated = holds(false, false);
    let mut lefts = left
        .ends
        .iter()
        .map(|end| end + width - left_width)
        .peekable();
    let mut rights = right.ends.iter().map(|end| end + right_shift).peekable();
    let mut ends = Vec::new();
    while let Some(end) = lefts.peek().into_iter().chain(rights.peek()).min().copied() {
        let (left, right) = (lefts.next_if_eq(&end), rights.next_if_eq(&end));
        if holds(left.is_some(), right.is_some()) != is_negated {
            ends.push(end);
        }
    }
    Some(Places {
        ends,
        is_negated,
        width,
    })
}
