//! `ts_rank` and `ts_rank_cd`. Their results equal PostgreSQL's in all bits, so the order of the
//! operations and the precision of each one matter.

use std::f64::consts::LN_2;

use sql_catalog::work;
use types::Result;
use types::limits::LEXEME_POSITION_MAX;
use types::opaque::search::tsquery::{Node, Operator, Query, Term};
use types::opaque::search::tsvector::{Document, Lexeme, Position};

use super::matching::{ITEMS_PER_STEP, Matcher, Words};

/// The values of the weights D, C, B and A.
pub type Weights = [f32; 4];
/// The values for a call that names none.
pub const DEFAULT_WEIGHTS: Weights = [0.1, 0.2, 0.4, 1.0];

/// The bits of the argument `normalization`. Each one divides the rank by something.
mod by {
    pub const LOG_OF_WORDS: i32 = 1;
    pub const WORDS: i32 = 2;
    pub const DISTANCE_OF_COVERS: i32 = 4;
    pub const LEXEMES: i32 = 8;
    pub const LOG_OF_LEXEMES: i32 = 16;
    pub const ITSELF_PLUS_ONE: i32 = 32;
}

/// The sum of 1 / n² for all n, with PostgreSQL's digits.
const SUM_OF_SQUARES: f64 = 1.644_934_066_85;
/// Two words count as unrelated if they are further apart.
const NEAR_WORDS: u16 = 100;

/// Returns the result of `ts_rank`: the nearness of the terms if the query needs all of them, and
/// otherwise their frequency.
///
/// # Errors
/// Those of [`work::step`].
pub fn by_frequency(
    document: Document<'_>,
    query: &Query,
    weights: &Weights,
    normalization: i32,
) -> Result<f32> {
    let (Some(root), 1..) = (query.nodes().last(), document.count()) else {
        return Ok(0.0);
    };
    let mut terms: Vec<&Term> = query.terms().rev().map(|(_, term)| term).collect();
    terms.sort_by_key(|term| &term.text);
    terms.dedup_by(|a, b| a.text == b.text);
    let rank = match root {
        Node::Operator(Operator::And | Operator::Phrase(_)) if terms.len() > 1 => {
            nearness(document, &terms, weights)?
        }
        _ => frequency(document, &terms, weights)?,
    };
    let log = |count: usize| ((count + 1) as f64).ln() / LN_2;
    let divisors: [(i32, &dyn Fn(f32) -> f64); 5] = [
        (by::LOG_OF_WORDS, &|_| log(count_words(document))),
        (by::WORDS, &|_| count_words(document) as f64),
        (by::LEXEMES, &|_| document.count() as f64),
        (by::LOG_OF_LEXEMES, &|_| log(document.count())),
        (by::ITSELF_PLUS_ONE, &|rank| (rank + 1.0).into()),
    ];
    let chosen = divisors.iter().filter(|(bit, _)| normalization & bit != 0);
    Ok(chosen.fold(rank, |rank, (_, by)| (f64::from(rank) / by(rank)) as f32))
}

fn count_words(document: Document<'_>) -> usize {
    let lexemes = document.lexemes();
    lexemes.map(|lexeme| lexeme.positions().len().max(1)).sum()
}

/// Returns the positions of a lexeme. One without any counts as the last word of the document.
fn positions(lexeme: Lexeme<'_>) -> impl Iterator<Item = Position> {
    let last = Position::new(LEXEME_POSITION_MAX.into(), 0);
    let is_stripped = lexeme.positions().len() == 0;
    lexeme.positions().chain(is_stripped.then_some(last))
}

fn frequency(document: Document<'_>, terms: &[&Term], weights: &Weights) -> Result<f32> {
    let mut rank = 0_f32;
    for term in terms {
        for lexeme in document.find(term.text.as_bytes(), term.is_prefix) {
            work::step(lexeme.positions().len() / ITEMS_PER_STEP)?;
            // The nth occurrence counts 1 / n², but the first with the highest weight counts fully.
            let (mut sum, mut highest, mut its_share) = (0_f32, -1_f32, 0_f32);
            for (at, nth) in positions(lexeme).zip(1_u32..) {
                let weight = weights[usize::from(at.weight())];
                let share = weight / (nth * nth) as f32;
                sum += share;
                if weight > highest {
                    (highest, its_share) = (weight, share);
                }
            }
            rank = (f64::from(rank) + f64::from(highest + sum - its_share) / SUM_OF_SQUARES) as f32;
        }
    }
    Ok(rank / terms.len() as f32)
}

fn nearness(document: Document<'_>, terms: &[&Term], weights: &Weights) -> Result<f32> {
    let mut rank: Option<f32> = None;
    // The last lexeme of each earlier term.
    let mut earlier: Vec<Lexeme<'_>> = Vec::new();
    for term in terms {
        let mut last = None;
        for lexeme in document.find(term.text.as_bytes(), term.is_prefix) {
            for other in &earlier {
                let pairs = lexeme.positions().len() * other.positions().len();
                work::step(pairs / ITEMS_PER_STEP)?;
                for (a, b) in positions(lexeme).flat_map(|a| positions(*other).map(move |b| (a, b)))
                {
                    let factor = match a.word().abs_diff(b.word()) {
                        0 if pairs > 0 => continue,
                        distance @ 1..=NEAR_WORDS => {
                            (1.0 / (1.005 + 0.05 * (f64::from(distance) / 1.5 - 2.0).exp())) as f32
                        }
                        _ => 1e-30,
                    };
                    let [a, b] = [a, b].map(|at| weights[usize::from(at.weight())]);
                    let own = (a * b * factor).sqrt();
                    let either = |rank| 1.0 - (1.0 - f64::from(rank)) * (1.0 - f64::from(own));
                    rank = Some(rank.map_or(own, |rank: f32| either(rank) as f32));
                }
            }
            last = Some(lexeme);
        }
        earlier.extend(last);
    }
    Ok(rank.unwrap_or(1e-20))
}

/// An occurrence of a term in a document.
struct Hit<'a> {
    at: Position,
    lexeme: &'a [u8],
    /// The index of the term in the query.
    node: usize,
}

/// A part of a document: the numbers of the words for each node of the query.
struct Passage {
    words: Vec<Vec<u32>>,
}

impl Words for Passage {
    fn has(&self, node: usize, _term: &Term) -> bool {
        !self.words[node].is_empty()
    }

    fn find(&self, node: usize, _term: &Term) -> Option<Vec<u32>> {
        let mut words = self.words[node].clone();
        words.sort_unstable();
        words.dedup();
        Some(words)
    }
}

impl Passage {
    /// Adds occurrences to an empty passage until it matches the query, and returns their number.
    fn grow<'a, 'b: 'a>(
        &mut self,
        occurrences: impl Iterator<Item = &'a &'a [Hit<'b>]>,
        matcher: &Matcher,
    ) -> Result<Option<usize>> {
        self.words.iter_mut().for_each(Vec::clear);
        for (hits, count) in occurrences.zip(1..) {
            work::step(self.words.len() / ITEMS_PER_STEP)?;
            for hit in *hits {
                self.words[hit.node].push(hit.at.word().into());
            }
            if matcher.matches(self)? {
                return Ok(Some(count));
            }
        }
        Ok(None)
    }
}

/// Returns the occurrences of the terms, in the order of the document.
fn hits<'a>(document: Document<'a>, query: &Query) -> Result<Vec<Hit<'a>>> {
    let mut hits = Vec::new();
    for (node, term) in query.terms() {
        for found in document.find(term.text.as_bytes(), term.is_prefix) {
            work::step(1)?;
            let accepted = found.positions().filter(|at| term.accepts(at.weight()));
            let lexeme = found.text;
            hits.extend(accepted.map(|at| Hit { at, lexeme, node }));
        }
    }
    hits.sort_unstable_by_key(|hit| (hit.at.word(), hit.at.weight(), hit.lexeme));
    Ok(hits)
}

/// Returns the result of `ts_rank_cd`: a sum over the covers, which are the shortest passages that
/// match the query. A cover counts less for each other word in it.
///
/// # Errors
/// Those of [`work::step`].
pub fn by_covers(
    document: Document<'_>,
    matcher: &Matcher,
    weights: &Weights,
    normalization: i32,
) -> Result<f32> {
    let hits = hits(document, matcher.query())?;
    if hits.is_empty() {
        return Ok(0.0);
    }
    let occurrences = hits.chunk_by(|a, b| (a.at, a.lexeme) == (b.at, b.lexeme));
    let occurrences: Vec<&[Hit<'_>]> = occurrences.collect();
    let mut passage = Passage {
        words: vec![Vec::new(); matcher.query().nodes().len()],
    };
    let (mut rank, mut covers, mut closeness, mut last_middle) = (0.0, 0.0, 0.0, None);
    let mut rest = occurrences.as_slice();
    while let Some(end) = passage.grow(rest.iter(), matcher)? {
        let length = passage.grow(rest[..end].iter().rev(), matcher)?;
        let start = end - length.unwrap_or(end);
        let cover = &rest[start..end];
        let inverse = |of: &&[Hit<'_>]| 1.0 / f64::from(weights[usize::from(of[0].at.weight())]);
        let mean_weight = cover.len() as f64 / cover.iter().map(inverse).sum::<f64>();
        let [first, last] = [start, end - 1].map(|at| usize::from(rest[at][0].at.word()));
        // Several lexemes can have one position. Then the number of other words is a guess.
        let others = (last - first).checked_sub(cover.len() - 1);
        rank += mean_weight / (1 + others.unwrap_or((cover.len() - 1) / 2)) as f64;
        let middle = (first + last) as f64 / 2.0;
        if let Some(before) = last_middle
            .replace(middle)
            .filter(|before| middle > *before)
        {
            closeness += 1.0 / (middle - before);
        }
        covers += 1.0;
        rest = &rest[start + 1..];
    }
    let log = |count: usize| ((count + 1) as f64).ln();
    let distance = if closeness > 0.0 {
        covers / closeness
    } else {
        1.0
    };
    let divisors: [(i32, &dyn Fn(f64) -> f64); 6] = [
        (by::LOG_OF_WORDS, &|_| log(count_words(document))),
        (by::WORDS, &|_| count_words(document) as f64),
        (by::DISTANCE_OF_COVERS, &|_| distance),
        (by::LEXEMES, &|_| document.count() as f64),
        (by::LOG_OF_LEXEMES, &|_| log(document.count()) / LN_2),
        (by::ITSELF_PLUS_ONE, &|rank| rank + 1.0),
    ];
    let chosen = divisors.iter().filter(|(bit, _)| normalization & bit != 0);
    Ok(chosen.fold(rank, |rank, (_, by)| rank / by(rank)) as f32)
}
