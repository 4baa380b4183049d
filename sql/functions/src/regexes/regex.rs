//! Functions and operators for regular expressions.
//!
//! As in PostgreSQL, a search returns the leftmost match, and the longest one at this position
//! (leftmost-longest). The `regex` crates return the first alternative that matches instead
//! (leftmost-first): for `foo|foobar`, they find only `foo` in `foobar`.

use std::cell::{Cell, OnceCell, RefCell};
use std::ops::{ControlFlow, Range};
use std::rc::Rc;

use regex_automata::nfa::thompson::pikevm::{Cache, PikeVM};
use regex_automata::nfa::thompson::{NFA, WhichCaptures};
use regex_automata::util::captures::Captures;
use regex_automata::{Anchored, Input, MatchKind, meta};
use sql_catalog::work;
use types::limits::FUNCTION_RESULT_MAX_BYTES;
use types::value::{DataType, Value};
use types::{Error, Result, SqlState};

use super::regex_groups::Groups;
use super::regex_options::Options;
use super::regex_scan::{Scanner, whole_match};
use super::regex_simulation::{Progress, Simulation, compile};
use super::regex_syntax::{Translated, refused, translate};
use crate::by_row::{Arg, Function, Returns, function};
use crate::errors::failed;
use crate::limits::{
    REGEX_MAX_BYTES, REGEX_SEARCH_MAX_BYTES, REGEX_TEXT_MAX_BYTES, REGEX_WORK_MAX,
};

/// Maximum number of compiled regular expressions that a thread caches.
const KEPT_MAX: usize = 8;
/// Steps for compiling a regular expression; see [`work`].
const COMPILE_STEPS: usize = 200;
/// Length of an expression that takes one more step to compile, in bytes.
const BYTES_PER_STEP: usize = 16;
/// Work of a search that counts as one step, in the unit of [`REGEX_WORK_MAX`]. It usually takes
/// less than a microsecond, but 40 in the worst case.
const WORK_PER_STEP: usize = 8_192;
/// Maximum work of a search that cannot be cancelled, in the same unit. It takes up to 40 ms.
const UNCHECKED_WORK_MAX: usize = 1_024 * WORK_PER_STEP;

const BOOLEAN: Returns = Returns::Always(DataType::Boolean);
const INT: Returns = Returns::Always(DataType::Int);
const TEXT: Returns = Returns::Always(DataType::Text);
const TEXT_OR_NULL: Returns = Returns::OrNull(DataType::Text);

use Arg::{Text as T, Whole as W};

pub const FUNCTIONS: &[Function] = &[
    function("regexp_like", &[T, T], BOOLEAN, is_match),
    function("regexp_like", &[T, T, T], BOOLEAN, is_match),
    function("regexp_count", &[T, T], INT, count),
    function("regexp_count", &[T, T, W], INT, count),
    function("regexp_count", &[T, T, W, T], INT, count),
    function("regexp_instr", &[T, T], INT, position),
    function("regexp_instr", &[T, T, W], INT, position),
    function("regexp_instr", &[T, T, W, W], INT, position),
    function("regexp_instr", &[T, T, W, W, W], INT, position),
    function("regexp_instr", &[T, T, W, W, W, T], INT, position),
    function("regexp_instr", &[T, T, W, W, W, T, W], INT, position),
    function("regexp_substr", &[T, T], TEXT_OR_NULL, part),
    function("regexp_substr", &[T, T, W], TEXT_OR_NULL, part),
    function("regexp_substr", &[T, T, W, W], TEXT_OR_NULL, part),
    function("regexp_substr", &[T, T, W, W, T], TEXT_OR_NULL, part),
    function("regexp_substr", &[T, T, W, W, T, W], TEXT_OR_NULL, part),
    // `substring(text FROM pattern)`.
    function("substr", &[T, T], TEXT_OR_NULL, first_group),
    function("regexp_replace", &[T, T, T], TEXT, replace),
    function("regexp_replace", &[T, T, T, T], TEXT, replace),
    function("regexp_replace", &[T, T, T, W], TEXT, replace_nth),
    function("regexp_replace", &[T, T, T, W, W], TEXT, replace_nth),
    function("regexp_replace", &[T, T, T, W, W, T], TEXT, replace_nth),
];

/// Returns an argument that is a text, or an empty one if it was left out.
pub fn text(args: &[Value], at: usize) -> &str {
    match args.get(at) {
        Some(Value::Text(text)) => text,
        _ => "",
    }
}

/// Returns an argument that is a number, or 1 if it was left out.
fn number(args: &[Value], at: usize) -> i64 {
    match args.get(at) {
        Some(Value::BigInt(number)) => *number,
        _ => 1,
    }
}

/// Parses the options in the argument at `at`, for a function that does not support the option `g`.
///
/// # Errors
/// Returns an error for `g`, and the errors of [`Options::with`].
pub fn options(name: &str, args: &[Value], at: usize) -> Result<Options> {
    let options = Options::default().with(text(args, at))?;
    match options.all {
        true => Err(failed(format!(
            "{name}() does not support the \"global\" option"
        ))),
        false => Ok(options),
    }
}

fn is_match(args: &[Value]) -> Result<Value> {
    let options = options("regexp_like", args, 2)?;
    is_found(text(args, 0), text(args, 1), options).map(Value::Boolean)
}

/// Returns true if a part of the text matches the regular expression.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if the text is longer than [`REGEX_TEXT_MAX_BYTES`], or if the expression
/// is invalid or not supported.
pub fn is_found(text: &str, pattern: &str, options: Options) -> Result<bool> {
    let search = Search::of(text, pattern, options)?;
    let regex = &search.regex;
    if regex.translated.marks.is_empty() && regex.is_quick(text.len()) {
        regex.count_work(text.len())?;
        return Ok(regex.finder.is_match(text));
    }
    search.next(0).map(|found| found.is_some())
}

fn count(args: &[Value]) -> Result<Value> {
    let search = Search::new(args, options("regexp_count", args, 3)?)?;
    let mut count = 0;
    search.each(start(args, 2)?, |_, _| {
        count += 1;
        ControlFlow::Continue(())
    })?;
    Ok(Value::BigInt(count))
}

/// Returns the position of a match, or of one of its groups, in characters, starting at 1. Returns
/// 0 if there is none.
fn position(args: &[Value]) -> Result<Value> {
    let search = Search::new(args, options("regexp_instr", args, 5)?)?;
    let group = group(&search, args, 6)?;
    let wants_end = match args.get(4) {
        None | Some(Value::BigInt(0)) => false,
        Some(Value::BigInt(1)) => true,
        _ => return Err(invalid_number("endoption", number(args, 4))),
    };
    let found = search.nth(start(args, 2)?, at_least_one("n", number(args, 3))?)?;
    let place = found.and_then(|found| found.get_group(group));
    let place = place.map(|part| {
        let end = if wants_end { part.end } else { part.start };
        search.text[..end].chars().count() + 1
    });
    let place = i64::try_from(place.unwrap_or(0));
    Ok(Value::BigInt(place.unwrap_or(i64::MAX)))
}

fn part(args: &[Value]) -> Result<Value> {
    let search = Search::new(args, options("regexp_substr", args, 4)?)?;
    let group = group(&search, args, 5)?;
    let found = search.nth(start(args, 2)?, at_least_one("n", number(args, 3))?)?;
    let part = found.and_then(|found| found.get_group(group));
    Ok(part.map_or(Value::Null, |part| {
        Value::Text(search.text[part.range()].to_owned())
    }))
}

/// Returns the number of the group in the argument at `at`, or 0 for the whole match if it was left
/// out.
fn group(search: &Search<'_>, args: &[Value], at: usize) -> Result<usize> {
    let Some(Value::BigInt(number)) = args.get(at) else {
        return Ok(0);
    };
    if *number != 0 {
        search.need_groups()?;
    }
    usize::try_from(*number).map_err(|_| invalid_number("subexpr", *number))
}

fn replace(args: &[Value]) -> Result<Value> {
    let options = Options::default().with(text(args, 3))?;
    let nth = if options.all { 0 } else { 1 };
    Search::new(args, options)?.replace(text(args, 2), 0, nth)
}

fn replace_nth(args: &[Value]) -> Result<Value> {
    let search = Search::new(args, Options::default().with(text(args, 5))?)?;
    let nth = match number(args, 4) {
        0 => 0,
        nth => at_least_one("n", nth)?,
    };
    search.replace(text(args, 2), start(args, 3)?, nth)
}

/// Returns the first group of the first match, or the whole match if there are no groups.
pub fn first_group(args: &[Value]) -> Result<Value> {
    let found = matches(args, Options::default())?.pop();
    let part = found.and_then(|groups| groups.into_iter().next());
    Ok(part.flatten().map_or(Value::Null, Value::Text))
}

/// Returns the groups of the first match, or of all matches if the options contain `g`. Without
/// groups in the expression, the whole match is returned as the only group.
///
/// # Errors
/// Returns an error if the result is larger than [`FUNCTION_RESULT_MAX_BYTES`].
pub fn matches(args: &[Value], options: Options) -> Result<Vec<Vec<Option<String>>>> {
    let search = Search::new(args, options)?;
    search.need_groups()?;
    let (mut all, mut bytes) = (Vec::new(), 0);
    search.each(0, |_, found| {
        // Group 0 is the whole match.
        let skipped = usize::from(found.group_len() > 1);
        let spans = (skipped..found.group_len()).map(|group| found.get_group(group));
        let groups = spans.map(|span| span.map(|span| search.text[span.range()].to_owned()));
        let groups: Vec<Option<String>> = groups.collect();
        let texts = groups.iter().flatten().map(String::len);
        bytes += texts.sum::<usize>() + groups.len() * size_of::<Option<String>>();
        all.push(groups);
        match options.all && bytes <= FUNCTION_RESULT_MAX_BYTES {
            true => ControlFlow::Continue(()),
            false => ControlFlow::Break(()),
        }
    })?;
    match bytes <= FUNCTION_RESULT_MAX_BYTES {
        true => Ok(all),
        false => Err(failed(format!(
            "the matches take more than {FUNCTION_RESULT_MAX_BYTES} bytes"
        ))),
    }
}

/// Splits the first argument at the matches of the second. Empty matches that would create an empty
/// part are ignored.
pub fn split(args: &[Value], options: Options) -> Result<Vec<Option<String>>> {
    let search = Search::new(args, options)?;
    let (mut parts, mut end) = (Vec::new(), 0);
    search.each(0, |_, found| {
        if let Some(whole) = found.get_group(0)
            && whole.start < search.text.len()
            && whole.end > end
        {
            parts.push(Some(search.text[end..whole.start].to_owned()));
            end = whole.end;
        }
        ControlFlow::Continue(())
    })?;
    parts.push(Some(search.text[end..].to_owned()));
    Ok(parts)
}

fn invalid_number(name: &str, number: i64) -> Error {
    failed(format!("invalid value for parameter \"{name}\": {number}"))
}

fn at_least_one(name: &str, number: i64) -> Result<usize> {
    let valid = usize::try_from(number).ok().filter(|number| *number > 0);
    valid.ok_or_else(|| invalid_number(name, number))
}

/// Returns the byte position at which a search starts. The argument at `at` is a position in
/// characters, starting at 1.
fn start(args: &[Value], at: usize) -> Result<usize> {
    let skipped = at_least_one("start", number(args, at))? - 1;
    let text = text(args, 0);
    let mut starts = text.char_indices().map(|(byte, _)| byte);
    Ok(match starts.nth(skipped) {
        Some(byte) => byte,
        // An empty match is possible directly after the text, but not further on.
        None if text.chars().count() == skipped => text.len(),
        None => text.len() + 1,
    })
}

/// A search for a regular expression in a text.
struct Search<'a> {
    text: &'a str,
    regex: Rc<Regex>,
    progress: RefCell<Progress>,
    /// The positions at which a match can start, if the search is too long for the `regex` crates.
    starts: OnceCell<Vec<bool>>,
    /// True if the groups of the matches are needed.
    needs_groups: Cell<bool>,
}

impl<'a> Search<'a> {
    /// Creates a search for the second argument in the first one.
    fn new(args: &'a [Value], options: Options) -> Result<Search<'a>> {
        Search::of(text(args, 0), text(args, 1), options)
    }

    fn of(searched: &'a str, pattern: &str, options: Options) -> Result<Search<'a>> {
        if searched.len() > REGEX_TEXT_MAX_BYTES {
            return Err(SqlState::LimitExceeded.failed(format!(
                "a regular expression searches at most {REGEX_TEXT_MAX_BYTES} bytes of text, not \
                 {}; shorten it with left()",
                searched.len()
            )));
        }
        work::step(1 + searched.len() / 128)?;
        Ok(Search {
            text: searched,
            regex: Regex::of(pattern, options)?,
            progress: RefCell::default(),
            starts: OnceCell::new(),
            needs_groups: Cell::new(false),
        })
    }

    /// Makes all later matches contain the texts of the groups.
    ///
    /// # Errors
    /// Returns an error if it is unknown which text each group matches.
    fn need_groups(&self) -> Result<()> {
        self.needs_groups.set(true);
        match self.regex.translated.has_unclear_groups {
            true => Err(SqlState::Unsupported.failed(
                "groups are not supported in a regular expression that combines back-references \
                 with greedy and non-greedy quantifiers in this way; use only one kind",
            )),
            false => Ok(()),
        }
    }

    /// Returns the first match that starts at the byte `from` or after it.
    fn next(&self, from: usize) -> Result<Option<Captures>> {
        let Some(start) = self.first_start(from)? else {
            return Ok(None);
        };
        let regex = &self.regex;
        let (simulation, is_shortest) = (&regex.simulation, regex.translated.is_shortest);
        let found = match regex.translated.marks.is_empty() {
            true => self.extent(start)?,
            false => {
                let progress = &mut self.progress.borrow_mut();
                simulation.find(self.text, start, is_shortest, progress)?
            }
        };
        let Some(mut found) = found else {
            return Ok(None);
        };
        if self.needs_groups.get()
            && let Some(groups) = &regex.groups
        {
            let progress = &mut self.progress.borrow_mut();
            groups.divide(self.text, &mut found, simulation, progress)?;
        }
        Ok(Some(found))
    }

    /// Returns the first position at the byte `from` or after it at which a match can start. If the
    /// expression has marks, the match may start later, or there may be none.
    fn first_start(&self, from: usize) -> Result<Option<usize>> {
        if from > self.text.len() {
            return Ok(None);
        }
        let regex = &self.regex;
        let bytes = self.text.len() - from;
        regex.count_work(bytes)?;
        if regex.is_quick(bytes) {
            let found = regex.finder.find(Input::new(self.text).range(from..));
            return Ok(found.map(|found| found.start()));
        }
        let starts = match self.starts.get() {
            Some(known) => known,
            None => {
                let found = regex.scanner()?.starts(self.text, &regex.simulation)?;
                self.starts.get_or_init(|| found)
            }
        };
        let mut places = from..=self.text.len();
        Ok(places.find(|at| starts[*at] && self.text.is_char_boundary(*at)))
    }

    /// Returns the match that starts at the byte `start`, for an expression without marks.
    fn extent(&self, start: usize) -> Result<Option<Captures>> {
        let regex = &self.regex;
        if regex.is_quick(self.text.len() - start) {
            return regex.extent(self.text, start..self.text.len());
        }
        let is_shortest = regex.translated.is_shortest;
        // `Groups` need only the whole match.
        let needs_groups = self.needs_groups.get() && regex.groups.is_none();
        match regex.scanner()?.end(self.text, start, is_shortest)? {
            Some(end) if !needs_groups => Ok(Some(whole_match(&regex.nfa, start, end))),
            Some(end) if regex.is_quick(end - start) => regex.extent(self.text, start..end),
            _ => regex.simulation.extent(self.text, start, is_shortest),
        }
    }

    /// Calls `each` with the number of each match, starting at 1, and the match, until it returns
    /// `Break`.
    fn each(
        &self,
        mut from: usize,
        mut each: impl FnMut(usize, Captures) -> ControlFlow<()>,
    ) -> Result<()> {
        let mut number = 0;
        while let Some(found) = self.next(from)? {
            let Some(whole) = found.get_group(0) else {
                break;
            };
            number += 1;
            if each(number, found).is_break() {
                break;
            }
            from = whole.end;
            if whole.is_empty() {
                let next = self.text[whole.end..].chars().next();
                from += next.map_or(1, char::len_utf8);
            }
        }
        Ok(())
    }

    fn nth(&self, from: usize, nth: usize) -> Result<Option<Captures>> {
        let mut wanted = None;
        self.each(from, |number, found| {
            if number < nth {
                return ControlFlow::Continue(());
            }
            wanted = Some(found);
            ControlFlow::Break(())
        })?;
        Ok(wanted)
    }

    /// Replaces match number `nth`, or all matches if `nth` is 0.
    fn replace(&self, replacement: &str, from: usize, nth: usize) -> Result<Value> {
        let mut pairs = replacement.as_bytes().windows(2);
        if pairs.any(|pair| matches!(pair, [b'\\', b'1'..=b'9'])) {
            self.need_groups()?;
        }
        let (mut replaced, mut copied) = (String::new(), 0);
        self.each(from, |number, found| {
            if nth > 0 && number < nth {
                return ControlFlow::Continue(());
            }
            if let Some(whole) = found.get_group(0) {
                replaced.push_str(&self.text[copied..whole.start]);
                self.expand(replacement, &found, &mut replaced);
                copied = whole.end;
            }
            match nth {
                0 => ControlFlow::Continue(()),
                _ => ControlFlow::Break(()),
            }
        })?;
        replaced.push_str(&self.text[copied..]);
        Ok(Value::Text(replaced))
    }

    /// Appends the replacement of a match. In `replacement`, `\1` stands for the first group, `\&`
    /// for the whole match and `\\` for a backslash.
    fn expand(&self, replacement: &str, found: &Captures, out: &mut String) {
        let mut rest = replacement.chars().peekable();
        while let Some(c) = rest.next() {
            let group = match (c, rest.peek()) {
                ('\\', Some('&')) => 0,
                ('\\', Some('1'..='9')) => group_number(rest.peek()),
                ('\\', Some('\\')) => {
                    rest.next();
                    out.push('\\');
                    continue;
                }
                _ => {
                    out.push(c);
                    continue;
                }
            };
            rest.next();
            if let Some(span) = found.get_group(group) {
                out.push_str(&self.text[span.range()]);
            }
        }
    }
}

/// Returns the value of a digit.
fn group_number(digit: Option<&char>) -> usize {
    let number = digit.and_then(|digit| digit.to_digit(10));
    number.and_then(|n| usize::try_from(n).ok()).unwrap_or(0)
}

/// A compiled regular expression.
struct Regex {
    pattern: String,
    options: Options,
    /// Finds the first position at which a match can start. If the expression has marks, the match
    /// may start later, or there may be none.
    finder: meta::Regex,
    /// The compiled expression.
    nfa: NFA,
    /// Finds matches of an expression with marks, which the `regex` crates do not support.
    simulation: Simulation,
    /// Finds the groups of a match, if the `regex` crates may find others than PostgreSQL.
    groups: Option<Groups>,
    /// Finds the end and the groups of a match whose start is known.
    extents: OnceCell<(PikeVM, RefCell<Cache>)>,
    /// Finds matches in long texts.
    scanner: OnceCell<Scanner>,
    translated: Translated,
}

thread_local! {
    /// The expressions that this thread used last. A statement uses the same ones for many rows.
    static KEPT: RefCell<Vec<Rc<Regex>>> = const { RefCell::new(Vec::new()) };
}

/// Drops the expressions that this thread has cached. Must be called at the end of a statement if
/// the thread then waits for another one, because no statement accounts for their memory.
pub fn forget() {
    KEPT.with_borrow_mut(Vec::clear);
}

impl Regex {
    fn of(pattern: &str, options: Options) -> Result<Rc<Regex>> {
        let is_it = |regex: &&Rc<Regex>| regex.pattern == pattern && regex.options == options;
        if let Some(kept) = KEPT.with_borrow(|all| all.iter().find(is_it).cloned()) {
            return Ok(kept);
        }
        if pattern.len() > REGEX_MAX_BYTES {
            return Err(SqlState::LimitExceeded.failed(format!(
                "a regular expression can have at most {REGEX_MAX_BYTES} bytes, not {}",
                pattern.len()
            )));
        }
        work::step(COMPILE_STEPS + pattern.len() / BYTES_PER_STEP)?;
        let regex = Rc::new(Regex::compile(pattern, options)?);
        KEPT.with_borrow_mut(|all| {
            all.truncate(KEPT_MAX - 1);
            all.insert(0, Rc::clone(&regex));
        });
        Ok(regex)
    }

    fn compile(pattern: &str, options: Options) -> Result<Regex> {
        let translated = translate(pattern, options)?;
        let nfa = compile(&translated.regex, NFA::config())?;
        // The finder does not need the groups. Their positions would take much memory.
        let config = meta::Regex::config().which_captures(WhichCaptures::Implicit);
        let finder = meta::Regex::builder()
            .configure(config)
            .build(&translated.without_marks())
            .map_err(|error| refused(error.size_limit()))?;
        let is_divided = translated.is_complex && !translated.has_references();
        let simulation = Simulation::new(&translated, nfa.clone())?;
        Ok(Regex {
            pattern: pattern.to_owned(),
            options,
            finder,
            nfa,
            simulation,
            groups: is_divided.then(|| Groups::of(&translated.regex)),
            extents: OnceCell::new(),
            scanner: OnceCell::new(),
            translated,
        })
    }

    /// Returns the work of a search in a text of this length.
    fn work(&self, bytes: usize) -> usize {
        bytes * self.nfa.states().len()
    }

    /// Returns true if the `regex` crates may search this many bytes, although that cannot be
    /// cancelled.
    fn is_quick(&self, bytes: usize) -> bool {
        self.work(bytes) <= UNCHECKED_WORK_MAX
    }

    /// Counts the work of a search in a text of this length.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if it exceeds [`REGEX_WORK_MAX`].
    fn count_work(&self, bytes: usize) -> Result<()> {
        let work = self.work(bytes);
        if work > REGEX_WORK_MAX {
            return Err(failed(format!(
                "the regular expression is too complex to search {bytes} bytes of text; shorten \
                 the text with left()"
            )));
        }
        work::step(1 + work / WORK_PER_STEP)
    }

    /// Returns the engine for searches in long texts.
    ///
    /// # Errors
    /// Those of [`Scanner::new`].
    fn scanner(&self) -> Result<&Scanner> {
        if let Some(known) = self.scanner.get() {
            return Ok(known);
        }
        work::step(COMPILE_STEPS + self.pattern.len() / BYTES_PER_STEP)?;
        let made = Scanner::new(&self.translated, self.nfa.clone())?;
        Ok(self.scanner.get_or_init(|| made))
    }

    /// Returns the match that starts at the start of `range`, which contains it.
    ///
    /// # Errors
    /// Those of [`Regex::find_extents`].
    fn extent(&self, text: &str, range: Range<usize>) -> Result<Option<Captures>> {
        let input = Input::new(text)
            .range(range)
            .anchored(Anchored::Yes)
            .earliest(self.translated.is_shortest);
        let (extents, cache) = match self.extents.get() {
            Some(known) => known,
            None => {
                let found = self.find_extents()?;
                self.extents.get_or_init(|| found)
            }
        };
        let mut found = extents.create_captures();
        extents.captures(&mut cache.borrow_mut(), input, &mut found);
        Ok(found.is_match().then_some(found))
    }

    /// Returns the engine that finds the end and the groups of matches, with its cache.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if a search needs more than [`REGEX_SEARCH_MAX_BYTES`].
    fn find_extents(&self) -> Result<(PikeVM, RefCell<Cache>)> {
        // The cache has two lists, which contain the positions of all groups for each state.
        let positions = 2 * self.nfa.states().len() * self.nfa.group_info().slot_len();
        let bytes = positions * size_of::<usize>();
        if bytes > REGEX_SEARCH_MAX_BYTES {
            return Err(
                SqlState::LimitExceeded.failed("the regular expression has too many groups")
            );
        }
        work::step(bytes / 1_024)?;
        let extents = PikeVM::builder()
            .configure(PikeVM::config().match_kind(MatchKind::All))
            .build_from_nfa(self.nfa.clone())
            .expect("the finder has the same word boundaries");
        let cache = RefCell::new(extents.create_cache());
        Ok((extents, cache))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expressions_are_cached_until_the_statement_ends() {
        let regex = || Regex::of("a+", Options::default()).unwrap();
        let first = regex();
        assert!(Rc::ptr_eq(&first, &regex()));
        forget();
        assert_eq!(Rc::strong_count(&first), 1);
    }
}
