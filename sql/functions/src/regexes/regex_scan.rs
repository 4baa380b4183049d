//! Searches for regular expressions in long texts. They stop soon after the statement is cancelled.
//!
//! A search by the `regex` crates cannot be interrupted. Here, their lazy DFAs read the text a byte
//! at a time, with checks in between. They do not know the boundaries of words in texts that are
//! not ASCII. A slower [`Simulation`] searches these.

use std::cell::RefCell;

use regex_automata::hybrid::dfa::{Cache, DFA};
use regex_automata::nfa::thompson::{NFA, WhichCaptures};
use regex_automata::util::captures::Captures;
use regex_automata::util::primitives::NonMaxUsize;
use regex_automata::{Anchored, Input, MatchKind, PatternID};
use sql_catalog::work;
use types::Result;

use super::regex_simulation::{Simulation, compile};
use super::regex_syntax::Translated;

/// Number of bytes that are read between two checks. Each byte can take a millisecond if the
/// expression has the maximum size.
const BYTES_PER_CHECK: usize = 16;

/// An expression that is compiled for searches in long texts.
pub struct Scanner {
    /// Reads texts backward, and finds the positions at which a match can start.
    starts: Automaton,
    /// Finds the end of a match whose start is known.
    ends: Automaton,
}

impl Scanner {
    /// Prepares searches for an expression. `nfa` is the compiled expression of `translated`.
    ///
    /// # Errors
    /// Returns an error if the expression is too large.
    pub fn new(translated: &Translated, nfa: NFA) -> Result<Scanner> {
        let config = NFA::config().which_captures(WhichCaptures::None);
        let reversed = compile(&translated.without_marks(), config.reverse(true))?;
        Ok(Scanner {
            starts: Automaton::new(reversed),
            ends: Automaton::new(nfa),
        })
    }

    /// Returns for each byte position of the text, including its end, whether a match can start
    /// there. If the expression has marks, there may be no match.
    ///
    /// # Errors
    /// Returns an error if the statement was cancelled.
    pub fn starts(&self, text: &str, simulation: &Simulation) -> Result<Vec<bool>> {
        let mut places = vec![false; text.len() + 1];
        let bytes = text.bytes().rev();
        let is_read = self.starts.read(&Input::new(text), bytes, |read| {
            places[text.len() - read] = true;
        })?;
        match is_read {
            true => Ok(places),
            false => simulation.starts(self.starts.dfa.get_nfa(), text),
        }
    }

    /// Returns the end of the match that starts at the byte `start`, for an expression without
    /// marks. It is as short as possible if `is_shortest` is set, and otherwise as long as
    /// possible. Returns `None` if the DFA cannot read the text.
    ///
    /// # Errors
    /// Returns an error if the statement was cancelled.
    pub fn end(&self, text: &str, start: usize, is_shortest: bool) -> Result<Option<usize>> {
        let input = Input::new(text)
            .range(start..)
            .anchored(Anchored::Yes)
            .earliest(is_shortest);
        let mut end = None;
        let is_read = self.ends.read(&input, text[start..].bytes(), |read| {
            end = Some(start + read);
        })?;
        Ok(end.filter(|_| is_read))
    }
}

/// Returns a match of an expression with this NFA, without its groups.
pub fn whole_match(nfa: &NFA, start: usize, end: usize) -> Captures {
    let mut found = Captures::all(nfa.group_info().clone());
    found.set_pattern(Some(PatternID::ZERO));
    let slots = found.slots_mut();
    slots[0] = NonMaxUsize::new(start);
    slots[1] = NonMaxUsize::new(end);
    found
}

/// A DFA whose states are computed when a text needs them.
struct Automaton {
    dfa: DFA,
    cache: RefCell<Cache>,
}

impl Automaton {
    fn new(nfa: NFA) -> Automaton {
        let config = DFA::config()
            .match_kind(MatchKind::All)
            .unicode_word_boundary(true)
            .skip_cache_capacity_check(true);
        let dfa = DFA::builder()
            .configure(config)
            .build_from_nfa(nfa)
            .expect("a DFA without a minimum capacity supports all expressions");
        let cache = RefCell::new(dfa.create_cache());
        Automaton { dfa, cache }
    }

    /// Reads `bytes`, which are those of `input` in the direction of the NFA. Calls `reach` for
    /// each match that they complete, with the number of bytes up to there. Returns false if the
    /// DFA cannot read the text.
    fn read(
        &self,
        input: &Input<'_>,
        bytes: impl Iterator<Item = u8>,
        mut reach: impl FnMut(usize),
    ) -> Result<bool> {
        let cache = &mut self.cache.borrow_mut();
        let start = match self.dfa.get_nfa().is_reverse() {
            true => self.dfa.start_state_reverse(cache, input),
            false => self.dfa.start_state_forward(cache, input),
        };
        let Ok(mut state) = start else {
            return Ok(false);
        };
        let mut read: usize = 0;
        // A DFA reports a match only when it has read the next byte, or the end of the text.
        for byte in bytes {
            if read.is_multiple_of(BYTES_PER_CHECK) {
                work::step(0)?;
            }
            state = match self.dfa.next_state(cache, state, byte) {
                Ok(next) if !next.is_quit() => next,
                _ => return Ok(false),
            };
            if state.is_match() {
                reach(read);
                if input.get_earliest() {
                    return Ok(true);
                }
            } else if state.is_dead() {
                return Ok(true);
            }
            read += 1;
        }
        let Ok(last) = self.dfa.next_eoi_state(cache, state) else {
            return Ok(false);
        };
        if last.is_match() {
            reach(read);
        }
        Ok(true)
    }
}
