//! Divides a match of a regular expression among its groups, as PostgreSQL does.
//!
//! The `regex` crates prefer the first alternative: in `abcd`, the groups of `(a|ab)(c|bcd)(d*)`
//! would match `a`, `bcd` and nothing. In PostgreSQL, each part of a sequence matches as much as
//! possible, or as little as possible if it is non-greedy, and earlier parts come first: `ab`, `c`
//! and `d`. The order of alternatives matters only if several of them match the same text.
//!
//! PostgreSQL treats neighbours without groups as one part (`parseqatom` in its source). It finds
//! the end of a part by trying (`cdissect`). Here, the following parts first run backward from the
//! end of the match, which finds all positions from which they match the rest.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::ops::Range;

use regex_automata::nfa::thompson::{NFA, WhichCaptures};
use regex_automata::util::captures::Captures;
use regex_automata::util::primitives::NonMaxUsize;
use sql_catalog::work;
use types::{Result, SqlState};

use super::regex_simulation::{Progress, Simulation, compile};
use crate::limits::REGEX_SEARCH_MAX_BYTES;

/// The groups of an expression.
pub struct Groups {
    /// The whole expression, in the syntax of the `regex` crates.
    regex: String,
    /// Length of the prefix of `regex` that sets its options, in bytes.
    start: usize,
    whole: Part,
    /// Number of parts. Each of them may be compiled.
    parts: usize,
}

/// A part of an expression.
struct Part {
    /// Position of the part in the expression.
    place: Range<usize>,
    /// The minimum and maximum number of repetitions of the part, unless `place` contains them.
    repetitions: Option<(u32, Option<u32>)>,
    preference: Preference,
    /// The number of the group, if the part is a group.
    group: Option<usize>,
    contents: Contents,
    forward: OnceCell<NFA>,
    backward: OnceCell<NFA>,
}

enum Contents {
    /// The part contains no groups.
    Plain,
    Sequence(Vec<Part>),
    Alternatives(Vec<Part>),
    /// A part with groups that is repeated between 0 and `max` times. `others` matches any number
    /// of these repetitions.
    Repeated {
        part: Box<Part>,
        max: Option<u32>,
        others: Box<Part>,
    },
}

/// The preference of a part of a regular expression for short or long matches.
#[derive(Clone, Copy, Default)]
struct Preference {
    /// True for as little as possible, and false for as much as possible. `None` if the part has no
    /// quantifier and no alternatives.
    is_shortest: Option<bool>,
    /// True if some of its quantifiers or alternatives match as much as possible, and others as
    /// little as possible.
    is_mixed: bool,
    has_groups: bool,
}

impl Preference {
    /// Returns the preference of a part that consists of two consecutive parts.
    fn and(self, next: Preference) -> Preference {
        let pair = self.is_shortest.zip(next.is_shortest);
        Preference {
            is_shortest: self.is_shortest.or(next.is_shortest),
            is_mixed: self.is_mixed || next.is_mixed || pair.is_some_and(|(a, b)| a != b),
            has_groups: self.has_groups || next.has_groups,
        }
    }
}

impl Part {
    fn new(place: Range<usize>, preference: Preference, contents: Contents) -> Part {
        Part {
            place,
            repetitions: None,
            preference,
            group: None,
            contents,
            forward: OnceCell::new(),
            backward: OnceCell::new(),
        }
    }

    /// Returns a part without groups that matches between `min` and `max` repetitions of this one.
    fn repeated(&self, min: u32, max: Option<u32>, is_shortest: Option<bool>) -> Part {
        let preference = Preference {
            is_shortest,
            ..Preference::default()
        };
        Part {
            repetitions: Some((min, max)),
            ..Part::new(self.place.clone(), preference, Contents::Plain)
        }
    }
}

// ---- Parsing ----------------------------------------------------------------------------------

impl Groups {
    /// Finds the groups in an expression that [`super::regex_syntax::translate`] has returned.
    pub fn of(regex: &str) -> Groups {
        let start = regex.find(':').map_or(0, |colon| colon + 1);
        let mut parser = Parser {
            regex,
            at: start,
            groups: 0,
            parts: 0,
        };
        Groups {
            whole: parser.alternatives(),
            parts: parser.parts,
            regex: regex.to_owned(),
            start,
        }
    }
}

struct Parser<'a> {
    regex: &'a str,
    at: usize,
    groups: usize,
    parts: usize,
}

/// A quantifier, such as `{2,3}?`.
struct Quantifier {
    min: u32,
    max: Option<u32>,
    is_shortest: Option<bool>,
}

impl Parser<'_> {
    fn rest(&self) -> &str {
        &self.regex[self.at..]
    }

    fn takes(&mut self, c: char) -> bool {
        let is_next = self.rest().starts_with(c);
        self.at += if is_next { c.len_utf8() } else { 0 };
        is_next
    }

    fn part(&mut self, place: Range<usize>, preference: Preference, contents: Contents) -> Part {
        self.parts += 1;
        Part::new(place, preference, contents)
    }

    fn alternatives(&mut self) -> Part {
        let start = self.at;
        let first = self.sequence();
        if !self.rest().starts_with('|') {
            return first;
        }
        let mut all = vec![first];
        while self.takes('|') {
            all.push(self.sequence());
        }
        let greedy = Preference {
            is_shortest: Some(false),
            ..Preference::default()
        };
        let preferences = all.iter().map(|part| part.preference);
        let preference = preferences.fold(greedy, Preference::and);
        self.part(start..self.at, preference, Contents::Alternatives(all))
    }

    fn sequence(&mut self) -> Part {
        let start = self.at;
        let mut parts = Vec::new();
        // The current part without groups.
        let (mut first, mut plain) = (start, Preference::default());
        while !self.rest().is_empty() && !self.rest().starts_with(['|', ')']) {
            let from = self.at;
            let atom = self.atom();
            let quantifier = self.quantifier();
            let own = Preference {
                is_shortest: quantifier.is_shortest,
                ..Preference::default()
            };
            let own = own.and(atom.preference);
            let together = plain.and(own);
            if !together.is_mixed && !together.has_groups {
                plain = together;
                continue;
            }
            if from > first {
                parts.push(self.part(first..from, plain, Contents::Plain));
            }
            parts.push(self.repeated(atom, &quantifier, own, from));
            (first, plain) = (self.at, Preference::default());
        }
        if self.at > first || parts.is_empty() {
            parts.push(self.part(first..self.at, plain, Contents::Plain));
        }
        if parts.len() == 1
            && let Some(only) = parts.pop()
        {
            return only;
        }
        let preferences = parts.iter().rev().map(|part| part.preference);
        let preference = preferences.fold(Preference::default(), |rest, part| part.and(rest));
        self.part(start..self.at, preference, Contents::Sequence(parts))
    }

    /// Returns an atom with its quantifier. It begins at `start` and has this preference.
    fn repeated(&mut self, atom: Part, of: &Quantifier, own: Preference, start: usize) -> Part {
        let contents = match (of.min, of.max) {
            (1, Some(1)) if of.is_shortest.is_none() => return atom,
            // `{1,1}` and `{1,1}?` only change how much the atom matches.
            (1, Some(1)) if own.has_groups => Contents::Sequence(vec![atom]),
            (_, max) if max == Some(0) || !own.has_groups => Contents::Plain,
            (0, max) => Contents::Repeated {
                others: Box::new(atom.repeated(0, None, None)),
                part: Box::new(atom),
                max,
            },
            // Only the last repetition determines the groups.
            (min, max) => {
                let max = max.map(|max| max - 1);
                let before = atom.repeated(min - 1, max, own.is_shortest);
                Contents::Sequence(vec![before, atom])
            }
        };
        // Also count the part that stands for the other repetitions.
        self.parts += 1;
        self.part(start..self.at, own, contents)
    }

    /// Parses a character, a class, a group or an assertion such as `^`.
    fn atom(&mut self) -> Part {
        let start = self.at;
        if !self.takes('(') {
            self.at += atom_length(self.rest());
            return Part::new(start..self.at, Preference::default(), Contents::Plain);
        }
        let number = match self.rest().starts_with('?') {
            true => {
                self.at += self.rest().find(':').map_or(0, |colon| colon + 1);
                None
            }
            false => {
                self.groups += 1;
                Some(self.groups)
            }
        };
        let mut inner = self.alternatives();
        self.takes(')');
        if number.is_some() {
            if inner.group.is_some() {
                let (place, preference) = (inner.place.clone(), inner.preference);
                inner = Part::new(place, preference, Contents::Sequence(vec![inner]));
            }
            inner.group = number;
            inner.preference.has_groups = true;
        }
        inner
    }

    fn quantifier(&mut self) -> Quantifier {
        let (min, max, is_exact) = if self.takes('*') {
            (0, None, false)
        } else if self.takes('+') {
            (1, None, false)
        } else if self.takes('?') {
            (0, Some(1), false)
        } else if self.takes('{') {
            let end = self.rest().find('}').unwrap_or(0);
            let bounds = self.rest()[..end].to_owned();
            self.at += end + 1;
            let (min, max) = bounds.split_once(',').unwrap_or((&bounds, &bounds));
            let min = min.parse().unwrap_or(0);
            (min, max.parse().ok(), !bounds.contains(','))
        } else {
            let (min, max) = (1, Some(1));
            return Quantifier {
                min,
                max,
                is_shortest: None,
            };
        };
        let is_shortest = self.takes('?');
        Quantifier {
            min,
            max,
            is_shortest: (!is_exact).then_some(is_shortest),
        }
    }
}

/// Returns the length of the character, class or assertion at the start of an expression, in bytes.
fn atom_length(regex: &str) -> usize {
    if regex.starts_with("\\x{") || regex.starts_with("\\b{") {
        return regex.find('}').map_or(regex.len(), |end| end + 1);
    }
    let (mut chars, mut depth) = (regex.chars(), 0);
    while let Some(c) = chars.next() {
        match c {
            '\\' => {
                chars.next();
            }
            '[' => depth += 1,
            ']' if depth > 0 => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            break;
        }
    }
    regex.len() - chars.as_str().len()
}

// ---- Dividing a match -------------------------------------------------------------------------

impl Groups {
    /// Sets the groups of a match. `simulation` and `progress` are those of its search.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if there are too many groups, or if the division takes too long.
    pub fn divide(
        &self,
        text: &str,
        found: &mut Captures,
        simulation: &Simulation,
        progress: &mut Progress,
    ) -> Result<()> {
        let Some(whole) = found.get_group(0) else {
            return Ok(());
        };
        let slots = found.slots_mut();
        slots[2..].fill(None);
        let mut division = Division {
            groups: self,
            part_max_bytes: REGEX_SEARCH_MAX_BYTES / self.parts.max(1) / 2,
            text,
            simulation,
            progress,
            slots,
        };
        division.part(&self.whole, whole.range())
    }
}

struct Division<'a> {
    groups: &'a Groups,
    /// Maximum size of a compiled part. It is compiled twice, once for each direction.
    part_max_bytes: usize,
    text: &'a str,
    simulation: &'a Simulation,
    progress: &'a mut Progress,
    slots: &'a mut [Option<NonMaxUsize>],
}

impl Division<'_> {
    /// Sets the groups in a part that matches exactly this range.
    fn part(&mut self, part: &Part, range: Range<usize>) -> Result<()> {
        match &part.contents {
            Contents::Plain => {}
            Contents::Sequence(parts) => self.sequence(parts, range.clone())?,
            Contents::Alternatives(parts) => {
                for part in parts {
                    if self.ends(part, &range)?.contains(&range.end) {
                        self.part(part, range.clone())?;
                        break;
                    }
                }
            }
            Contents::Repeated { part, max, others } => {
                self.repeated(part, *max, others, range.clone())?;
            }
        }
        if let Some(group) = part.group {
            self.slots[group * 2] = NonMaxUsize::new(range.start);
            self.slots[group * 2 + 1] = NonMaxUsize::new(range.end);
        }
        Ok(())
    }

    fn sequence(&mut self, parts: &[Part], range: Range<usize>) -> Result<()> {
        // For each part, the positions from which the parts after it match the rest.
        let mut rests = vec![BTreeSet::from([range.end])];
        for (part, after) in parts.iter().skip(1).rev().zip(0..) {
            rests.push(self.starts(part, &range, &rests[after])?);
        }
        let mut at = range.start;
        for (part, rest) in parts.iter().zip(rests.iter().rev()) {
            let ends = self.ends(part, &(at..range.end))?;
            let Some(end) = chosen(part, ends.intersection(rest)) else {
                break;
            };
            self.part(part, at..end)?;
            at = end;
        }
        Ok(())
    }

    fn repeated(
        &mut self,
        part: &Part,
        max: Option<u32>,
        others: &Part,
        range: Range<usize>,
    ) -> Result<()> {
        if range.is_empty() {
            let is_greedy = part.preference.is_shortest != Some(true);
            if is_greedy && self.ends(part, &range)?.contains(&range.end) {
                self.part(part, range)?;
            }
            return Ok(());
        }
        let (mut at, mut left) = (range.start, max);
        let end = BTreeSet::from([range.end]);
        let mut rest = match max {
            None => self.starts(others, &range, &end)?,
            Some(_) => BTreeSet::new(),
        };
        while at < range.end {
            if let Some(left) = &mut left {
                *left = left.saturating_sub(1);
                let others = part.repeated(0, Some(*left), None);
                rest = self.starts(&others, &(at..range.end), &end)?;
            }
            let ends = self.ends(part, &(at..range.end))?;
            let ends = ends.intersection(&rest).filter(|end| **end > at);
            let Some(next) = chosen(part, ends) else {
                break;
            };
            // Only the last repetition determines the groups.
            if next == range.end {
                self.part(part, at..next)?;
            }
            at = next;
        }
        Ok(())
    }

    /// Returns the ends of all matches of the part that begin at the start of the range.
    fn ends(&mut self, part: &Part, range: &Range<usize>) -> Result<BTreeSet<usize>> {
        let nfa = self.compiled(part, false)?;
        let from = BTreeSet::from([range.start]);
        self.simulation
            .reached(nfa, self.text, range, &from, self.progress)
    }

    /// Returns the starts of all matches of the part that end at one of `ends`.
    fn starts(
        &mut self,
        part: &Part,
        range: &Range<usize>,
        ends: &BTreeSet<usize>,
    ) -> Result<BTreeSet<usize>> {
        let nfa = self.compiled(part, true)?;
        self.simulation
            .reached(nfa, self.text, range, ends, self.progress)
    }

    fn compiled<'p>(&self, part: &'p Part, is_backward: bool) -> Result<&'p NFA> {
        let known = match is_backward {
            true => &part.backward,
            false => &part.forward,
        };
        if let Some(nfa) = known.get() {
            return Ok(nfa);
        }
        let config = NFA::config().which_captures(WhichCaptures::None);
        let Groups { regex, start, .. } = self.groups;
        let (start, part_regex) = (&regex[..*start], &regex[part.place.clone()]);
        let regex = match part.repetitions {
            None => format!("{start}{part_regex})"),
            Some((min, Some(max))) => format!("{start}(?:{part_regex}){{{min},{max}}})"),
            Some((min, None)) => format!("{start}(?:{part_regex}){{{min},}})"),
        };
        let nfa = compile(&regex, config.reverse(is_backward))?;
        let bytes = nfa.memory_usage();
        if bytes > self.part_max_bytes {
            return Err(
                SqlState::LimitExceeded.failed("the regular expression has too many groups")
            );
        }
        work::step(1 + bytes / 1_024)?;
        Ok(known.get_or_init(|| nfa))
    }
}

/// Returns the position up to which a part matches, out of all possible ones.
fn chosen<'e>(part: &Part, ends: impl Iterator<Item = &'e usize>) -> Option<usize> {
    match part.preference.is_shortest {
        Some(true) => ends.min().copied(),
        _ => ends.max().copied(),
    }
}
