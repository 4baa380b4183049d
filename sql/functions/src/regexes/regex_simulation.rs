//! Searches for regular expressions with lookahead, lookbehind or back-references, which the
//! `regex` crates do not support. Also searches long texts for other expressions, where
//! `regex_scan.rs` cannot.
//!
//! A search simulates the NFA of the expression: it reads the text once, and follows all paths
//! through the NFA at the same time. At a [mark](Mark), it checks the lookahead, lookbehind or
//! back-reference that the mark stands for. Without back-references, the time is at most
//! proportional to the length of the text times that of the expression. With back-references, it
//! can grow much faster, so the number of steps is limited.

use std::collections::{BTreeSet, HashSet};
use std::ops::{Range, RangeInclusive};
use std::rc::Rc;

use regex_automata::PatternID;
use regex_automata::nfa::thompson::{Config, NFA, State, WhichCaptures};
use regex_automata::util::captures::Captures;
use regex_automata::util::primitives::{NonMaxUsize, StateID};
use regex_automata::util::syntax;
use sql_catalog::work;
use types::unicode::lower;
use types::{Error, Result};

use super::regex_syntax::{MARK_BYTES, Mark, Translated, refused};
use crate::errors::failed;
use crate::limits::{REGEX_SEARCH_MAX_BYTES, REGEX_STEPS_MAX};

/// Maximum size of a compiled expression in bytes. The `regex` crates have the same limit.
const COMPILED_MAX_BYTES: usize = 10 << 20;
/// Size up to which an expression is compiled on a thread that serves requests.
const INLINE_MAX_BYTES: usize = 512 << 10;
/// Number of steps that take about a microsecond; see [`work`].
const STEPS_PER_WORK: usize = 16;
/// Memory that a path through the NFA takes in addition to its groups, in bytes.
const THREAD_BYTES: usize = 256;

/// The start or end of a group. The whole match is group 0. Group n has the slots 2n and 2n + 1.
type Slot = Option<NonMaxUsize>;

/// A compiled regular expression with marks.
pub struct Simulation {
    nfa: NFA,
    marks: Vec<Mark>,
    /// The compiled expressions of lookahead and lookbehind, by the index of their marks.
    looks: Vec<Option<NFA>>,
}

/// The state that all searches in one text share: the results of lookahead and lookbehind, and the
/// number of steps.
#[derive(Default)]
pub struct Progress {
    /// The positions at which a lookahead or lookbehind has a match, by the index of its mark.
    places: Vec<Vec<bool>>,
    steps: usize,
    /// True for an expression without marks. The number of its steps has a limit anyway, which
    /// depends on [`crate::limits::REGEX_WORK_MAX`].
    is_regular: bool,
}

impl Progress {
    fn of_regular() -> Progress {
        Progress {
            is_regular: true,
            ..Progress::default()
        }
    }
}

impl Simulation {
    /// Prepares the search for an expression. `nfa` is the compiled expression of `translated`.
    ///
    /// # Errors
    /// Returns an error if a lookahead or lookbehind is invalid or too large.
    pub fn new(translated: &Translated, nfa: NFA) -> Result<Simulation> {
        let looks = translated.marks.iter().map(|mark| match mark {
            Mark::Look {
                regex, is_behind, ..
            } => {
                let config = NFA::config().which_captures(WhichCaptures::None);
                compile(regex, config.reverse(!is_behind)).map(Some)
            }
            Mark::Reference { .. } | Mark::Forget(_) => Ok(None),
        });
        Ok(Simulation {
            looks: looks.collect::<Result<_, _>>()?,
            nfa,
            marks: translated.marks.clone(),
        })
    }

    /// Returns the first match that starts at the byte `from` or after it. The match is as short as
    /// possible if `is_shortest` is set, and otherwise as long as possible. All searches in the
    /// same text must use the same `progress`.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` after [`REGEX_STEPS_MAX`] steps in this text.
    pub fn find(
        &self,
        text: &str,
        from: usize,
        is_shortest: bool,
        progress: &mut Progress,
    ) -> Result<Option<Captures>> {
        self.first(text, from..=text.len(), is_shortest, progress)
    }

    /// Returns the match that starts at the byte `start`, for an expression without marks.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if the search needs more than [`REGEX_SEARCH_MAX_BYTES`].
    pub fn extent(&self, text: &str, start: usize, is_shortest: bool) -> Result<Option<Captures>> {
        let progress = &mut Progress::of_regular();
        self.first(text, start..=start, is_shortest, progress)
    }

    /// Returns for each byte position of the text, including its end, whether a match of `nfa`
    /// starts there. `nfa` is reversed, and has no marks.
    ///
    /// # Errors
    /// Those of [`Simulation::extent`].
    pub fn starts(&self, nfa: &NFA, text: &str) -> Result<Vec<bool>> {
        let mut search = Search {
            simulation: self,
            text,
            progress: &mut Progress::of_regular(),
        };
        let mut places = vec![false; text.len() + 1];
        search.run(nfa, 0..=text.len(), Goal::Places(&mut places))?;
        Ok(places)
    }

    /// Returns the first match that starts at one of the positions `starts`.
    fn first(
        &self,
        text: &str,
        starts: RangeInclusive<usize>,
        is_shortest: bool,
        progress: &mut Progress,
    ) -> Result<Option<Captures>> {
        let mut search = Search {
            simulation: self,
            text,
            progress,
        };
        search.find_places()?;
        let mut found = None;
        let goal = Goal::First {
            last_start: *starts.end(),
            is_shortest,
            found: &mut found,
        };
        search.run(&self.nfa, *starts.start()..=text.len(), goal)?;
        Ok(found.map(|slots| {
            let mut captures = Captures::all(self.nfa.group_info().clone());
            captures.slots_mut().copy_from_slice(&slots);
            captures.set_pattern(Some(PatternID::ZERO));
            captures
        }))
    }

    /// Returns the ends of all matches of `nfa` in the range that begin at one of the positions
    /// `from`. If `nfa` is reversed, returns the starts of all matches that end at one of these
    /// positions. `nfa` is a part of the expression without groups.
    ///
    /// # Errors
    /// Those of [`Simulation::find`].
    pub fn reached(
        &self,
        nfa: &NFA,
        text: &str,
        range: &Range<usize>,
        from: &BTreeSet<usize>,
        progress: &mut Progress,
    ) -> Result<BTreeSet<usize>> {
        let mut search = Search {
            simulation: self,
            text,
            progress,
        };
        search.find_places()?;
        let positions = match nfa.is_reverse() {
            true => text.len() - range.end..=text.len() - range.start,
            false => range.start..=range.end,
        };
        let mut found = BTreeSet::new();
        let goal = Goal::Reached {
            from,
            left: from.len(),
            found: &mut found,
        };
        search.run(nfa, positions, goal)?;
        Ok(found)
    }
}

/// Compiles an expression.
///
/// # Errors
/// Returns an error if the expression is invalid or too large.
pub fn compile(regex: &str, config: Config) -> Result<NFA> {
    let build = |size_limit: usize| {
        NFA::compiler()
            // The bytes of marks are not UTF-8.
            .syntax(syntax::Config::new().utf8(false))
            .configure(config.clone().nfa_size_limit(Some(size_limit)))
            .build(regex)
            .map_err(Box::new)
    };
    let mut built = build(INLINE_MAX_BYTES);
    if built
        .as_ref()
        .is_err_and(|error| error.size_limit().is_some())
    {
        work::long()?;
        built = build(COMPILED_MAX_BYTES);
    }
    built.map_err(|error| refused(error.size_limit()))
}

/// A path through the NFA up to the current position.
struct Thread {
    state: StateID,
    /// Number of bytes that a back-reference has matched after the current position.
    ahead: usize,
    slots: Rc<Vec<Slot>>,
}

impl Thread {
    fn to(&self, state: StateID) -> Thread {
        Thread {
            state,
            ahead: 0,
            slots: Rc::clone(&self.slots),
        }
    }
}

/// The kind of result that a search returns.
enum Goal<'a> {
    /// All positions that a match reaches from one of the positions `from`. `left` is the number of
    /// positions in `from` that the search has not come to yet.
    Reached {
        from: &'a BTreeSet<usize>,
        left: usize,
        found: &'a mut BTreeSet<usize>,
    },
    /// All positions at which a match ends, or at which one starts if the search runs backward.
    Places(&'a mut [bool]),
    /// The first match that starts at `last_start` or before it. It is as short or as long as
    /// possible.
    First {
        last_start: usize,
        is_shortest: bool,
        found: &'a mut Option<Rc<Vec<Slot>>>,
    },
}

impl Goal<'_> {
    /// Returns true if the search must also look for matches that start after this position.
    fn wants_more(&self, at: usize) -> bool {
        match self {
            Goal::Reached { left, .. } => *left > 0,
            Goal::Places(_) => true,
            Goal::First {
                last_start, found, ..
            } => found.is_none() && at < *last_start,
        }
    }

    /// Returns true if a match may start at this position.
    fn starts_at(&mut self, at: usize) -> bool {
        match self {
            Goal::Reached { from, left, .. } => {
                let is_start = from.contains(&at);
                *left -= usize::from(is_start);
                is_start
            }
            Goal::Places(_) => true,
            Goal::First {
                last_start, found, ..
            } => found.is_none() && at <= *last_start,
        }
    }

    /// Returns true if a thread with these groups can still reach a better match.
    fn wants(&self, slots: &[Slot]) -> bool {
        match self {
            Goal::First {
                is_shortest,
                found: Some(found),
                ..
            } => slots[0] < found[0] || (slots[0] == found[0] && !*is_shortest),
            Goal::First { .. } | Goal::Places(_) | Goal::Reached { .. } => true,
        }
    }

    /// Records a match that ends at the current position.
    fn reach(&mut self, at: usize, slots: Rc<Vec<Slot>>) {
        match self {
            Goal::Reached { found, .. } => {
                found.insert(at);
            }
            Goal::Places(places) => places[at] = true,
            Goal::First { found, .. } => {
                // Of two matches with the same start and end, the first one has the right groups.
                let is_known = matches!(&**found, Some(found) if found[..2] == slots[..2]);
                if !is_known {
                    **found = Some(slots);
                }
            }
        }
    }
}

struct Search<'a> {
    simulation: &'a Simulation,
    text: &'a str,
    progress: &'a mut Progress,
}

impl Search<'_> {
    fn find_places(&mut self) -> Result<()> {
        let simulation = self.simulation;
        // A lookahead or lookbehind contains only marks with a smaller index than its own, so their
        // places are known by then.
        for look in simulation.looks.iter().skip(self.progress.places.len()) {
            let mut places = Vec::new();
            if let Some(nfa) = look {
                places.resize(self.text.len() + 1, false);
                let all = 0..=self.text.len();
                self.run(nfa, all, Goal::Places(&mut places))?;
            }
            self.progress.places.push(places);
        }
        Ok(())
    }

    /// Runs through these positions, which are counted from the end of the text if `nfa` is
    /// reversed.
    fn run(
        &mut self,
        nfa: &NFA,
        positions: RangeInclusive<usize>,
        mut goal: Goal<'_>,
    ) -> Result<()> {
        let text = self.text;
        let slots = nfa.group_info().slot_len();
        let thread_bytes = THREAD_BYTES + slots * size_of::<Slot>();
        let (mut threads, mut later) = (Vec::new(), Vec::new());
        let mut seen = HashSet::new();
        for position in positions {
            let at = match nfa.is_reverse() {
                true => text.len() - position,
                false => position,
            };
            if goal.starts_at(at) && text.is_char_boundary(at) {
                threads.push(Thread {
                    state: nfa.start_anchored(),
                    ahead: 0,
                    slots: Rc::new(vec![None; slots]),
                });
            }
            if threads.is_empty() && !goal.wants_more(at) {
                break;
            }
            self.count(1)?;
            seen.clear();
            // Earlier threads have a higher priority. They must come last, because `pop` takes the
            // last one.
            threads.reverse();
            while let Some(thread) = threads.pop() {
                self.count(1)?;
                let held = (threads.len() + later.len()) * thread_bytes;
                if held + seen.len() * THREAD_BYTES > REGEX_SEARCH_MAX_BYTES {
                    return Err(too_long());
                }
                if !goal.wants(&thread.slots) {
                    continue;
                }
                if thread.ahead > 0 {
                    let ahead = thread.ahead - 1;
                    later.push(Thread { ahead, ..thread });
                    continue;
                }
                // Two threads have the same future if their states and the texts of their
                // back-references are the same.
                if !seen.insert((thread.state, self.referenced(&thread.slots))) {
                    continue;
                }
                match nfa.state(thread.state) {
                    State::Match { .. } => goal.reach(at, thread.slots),
                    state => self.follow(nfa, state, &thread, at, &mut threads, &mut later)?,
                }
            }
            std::mem::swap(&mut threads, &mut later);
        }
        Ok(())
    }

    /// Adds the threads that follow from one in this state: to `now` if they need no further byte,
    /// and otherwise to `later`.
    fn follow(
        &mut self,
        nfa: &NFA,
        state: &State,
        thread: &Thread,
        at: usize,
        now: &mut Vec<Thread>,
        later: &mut Vec<Thread>,
    ) -> Result<()> {
        let bytes = self.text.as_bytes();
        match state {
            State::Match { .. } | State::Fail => {}
            State::Look { look, next } => {
                // A reversed expression contains the opposite conditions.
                let look = match nfa.is_reverse() {
                    true => look.reversed(),
                    false => *look,
                };
                if nfa.look_matcher().matches(look, bytes, at) {
                    now.push(thread.to(*next));
                }
            }
            State::Union { alternates } => {
                now.extend(alternates.iter().rev().map(|next| thread.to(*next)));
            }
            State::BinaryUnion { alt1, alt2 } => {
                now.extend([thread.to(*alt2), thread.to(*alt1)]);
            }
            State::Capture { next, slot, .. } => {
                let mut thread = thread.to(*next);
                Rc::make_mut(&mut thread.slots)[slot.as_usize()] = NonMaxUsize::new(at);
                now.push(thread);
            }
            State::ByteRange { .. } | State::Sparse(_) | State::Dense(_) => {
                let byte = match nfa.is_reverse() {
                    true => at.checked_sub(1).map(|before| bytes[before]),
                    false => bytes.get(at).copied(),
                };
                let next = byte.and_then(|byte| next_state(state, byte));
                later.extend(next.map(|next| thread.to(next)));
                for (index, byte) in MARK_BYTES.iter().enumerate() {
                    if let Some(next) = next_state(state, *byte) {
                        now.extend(self.pass(index, thread.to(next), at)?);
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the positions of the groups to which the expression has back-references.
    fn referenced(&self, slots: &[Slot]) -> Vec<Slot> {
        let groups = self.simulation.marks.iter().filter_map(|mark| match mark {
            Mark::Reference { group, .. } => Some(*group),
            Mark::Look { .. } | Mark::Forget(_) => None,
        });
        groups.flat_map(|group| span(slots, group)).collect()
    }

    /// Returns the thread after it has passed the mark with this index. Returns `None` if the
    /// condition of the mark is false.
    fn pass(&mut self, index: usize, mut thread: Thread, at: usize) -> Result<Option<Thread>> {
        let simulation = self.simulation;
        match &simulation.marks[index] {
            Mark::Look { is_negated, .. } => {
                let is_there = self.progress.places[index][at];
                Ok((is_there != *is_negated).then_some(thread))
            }
            Mark::Forget(groups) => {
                let slots = Rc::make_mut(&mut thread.slots).iter_mut();
                let inner = slots.take(groups.end * 2).skip(groups.start * 2);
                inner.for_each(|slot| *slot = None);
                Ok(Some(thread))
            }
            Mark::Reference {
                group,
                ignores_case,
            } => {
                let [Some(start), Some(end)] = span(&thread.slots, *group) else {
                    return Ok(None);
                };
                let wanted = &self.text[start.get()..end.get()];
                self.count(wanted.len())?;
                let length = prefix(&self.text[at..], wanted, *ignores_case);
                Ok(length.map(|ahead| Thread { ahead, ..thread }))
            }
        }
    }

    fn count(&mut self, steps: usize) -> Result<()> {
        let before = self.progress.steps;
        let after = before + steps;
        if after > REGEX_STEPS_MAX && !self.progress.is_regular {
            return Err(too_long());
        }
        self.progress.steps = after;
        match after / STEPS_PER_WORK - before / STEPS_PER_WORK {
            0 => Ok(()),
            steps => work::step(steps),
        }
    }
}

fn too_long() -> Error {
    failed(
        "the regular expression needs too much time or memory to search this text; use a shorter \
         text, or fewer back-references",
    )
}

/// Returns the start and the end of a group.
fn span(slots: &[Slot], group: usize) -> [Slot; 2] {
    [group * 2, group * 2 + 1].map(|index| slots.get(index).copied().flatten())
}

/// Returns the state to which a byte leads.
fn next_state(state: &State, byte: u8) -> Option<StateID> {
    match state {
        State::ByteRange { trans } => trans.matches_byte(byte).then_some(trans.next),
        State::Sparse(sparse) => sparse.matches_byte(byte),
        State::Dense(dense) => dense.matches_byte(byte),
        _ => None,
    }
}

/// Returns the length of the part at the start of `text` that is equal to `wanted`.
fn prefix(text: &str, wanted: &str, ignores_case: bool) -> Option<usize> {
    if !ignores_case {
        return text.starts_with(wanted).then_some(wanted.len());
    }
    let mut rest = text.chars();
    let is_equal = wanted.chars().all(|c| {
        let other = rest.next();
        other.is_some_and(|other| lower(other).eq(lower(c)))
    });
    is_equal.then(|| text.len() - rest.as_str().len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::regexes::regex_options::Options;
    use crate::regexes::regex_syntax::translate;

    fn simulation(pattern: &str) -> Simulation {
        let translated = translate(pattern, Options::default()).unwrap();
        let nfa = compile(&translated.regex, NFA::config()).unwrap();
        Simulation::new(&translated, nfa).unwrap()
    }

    #[test]
    fn the_time_of_a_search_is_limited() {
        // The text has an odd number of `a`, so all ways to divide it fail.
        let text = "a".repeat(2001) + "b";
        let simulation = simulation(r"^(a*)(a*)\1\2b$");
        let search = |steps: usize| {
            let mut progress = Progress {
                steps,
                ..Progress::default()
            };
            simulation.find(&text, 0, false, &mut progress).is_err()
        };
        assert!(work::briefly(1000, || search(0)).is_none());
        assert!(search(REGEX_STEPS_MAX - 10_000));
    }

    #[test]
    fn the_memory_of_a_search_is_limited() {
        // Each of the paths has its own positions of all groups.
        let simulation = simulation(&("(a)?".repeat(3_000) + "(?=b)"));
        let mut progress = Progress::default();
        assert!(simulation.find("aaa", 0, false, &mut progress).is_err());
        assert!(progress.steps < REGEX_STEPS_MAX / 10);
    }
}
