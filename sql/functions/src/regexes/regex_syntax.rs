//! Translates PostgreSQL's regular expressions to the syntax of the `regex` crates. Some
//! expressions are valid in both but have another meaning: in PostgreSQL, `.` matches a newline,
//! `\b` is a backspace, and `\y` matches the boundary of a word.
//!
//! The crates do not support lookahead, lookbehind and back-references. The translated expression
//! has [marks](Mark) instead: bytes that no text contains.

use std::fmt::Write;
use std::iter::Peekable;
use std::ops::Range;
use std::str::Chars;

use types::{Error, Result, SqlState};

use super::regex_classes::{Merged, fold_case};
use super::regex_options::Options;

/// Maximum number of repetitions in `{m,n}`.
const REPETITIONS_MAX: u32 = 255;
/// Maximum number of nested parentheses. The `regex` crates have the same limit.
const NESTED_MAX: usize = 250;
/// Maximum number of classes such as `\w`. Each of them takes some kilobytes of memory, even if the
/// expression is too large to be compiled.
const CLASSES_MAX: usize = 1_000;
/// The bytes of marks, which no text in UTF-8 contains.
pub const MARK_BYTES: [u8; 11] = [
    0xF5, 0xF6, 0xF7, 0xF8, 0xF9, 0xFA, 0xFB, 0xFC, 0xFD, 0xFE, 0xFF,
];

/// The meaning of a byte of [`MARK_BYTES`] in a translated expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mark {
    /// `(?=…)`, `(?!…)`, `(?<=…)` or `(?<!…)`.
    Look {
        regex: String,
        is_behind: bool,
        is_negated: bool,
    },
    /// `\1`: the text of the group with this number.
    Reference { group: usize, ignores_case: bool },
    /// The groups with these numbers lose their texts, because a new repetition of a group that
    /// contains them begins.
    Forget(Range<usize>),
}

/// Returns the mark with this index in the syntax of the `regex` crates.
fn mark_text(index: usize) -> String {
    format!("(?-u:\\x{:X})", MARK_BYTES[index])
}

/// A translated regular expression.
#[derive(Debug, PartialEq, Eq)]
pub struct Translated {
    /// The expression in the syntax of the `regex` crates.
    pub regex: String,
    /// The meaning of the first bytes of [`MARK_BYTES`] in `regex`.
    pub marks: Vec<Mark>,
    /// True if a match is as short as possible, false if it is as long as possible. As in
    /// PostgreSQL, the first quantifier determines this for the whole expression.
    pub is_shortest: bool,
    /// True if the `regex` crates may divide a match among the groups in another way than
    /// PostgreSQL, because the expression has alternatives or repeated groups, for example.
    pub is_complex: bool,
    /// True if it is unknown which text each group matches. Such an expression is complex, and has
    /// back-references and both greedy and non-greedy quantifiers.
    pub has_unclear_groups: bool,
}

/// The quantifiers in a part of an expression.
#[derive(Clone, Copy, Default)]
struct Quantifiers {
    /// True if the part matches as little as possible, and false if it matches as much as possible.
    /// `None` if it has no quantifier and no alternatives.
    is_lazy: Option<bool>,
    has_greedy: bool,
    has_lazy: bool,
    /// True if the part contains a group that captures its text.
    captures: bool,
}

impl Quantifiers {
    fn has_both(self) -> bool {
        self.has_greedy && self.has_lazy
    }
}

impl Translated {
    /// Returns true if the expression contains back-references.
    pub fn has_references(&self) -> bool {
        let mut marks = self.marks.iter();
        marks.any(|mark| matches!(mark, Mark::Reference { .. }))
    }

    /// Returns an expression without marks. It matches wherever this one does, and maybe elsewhere.
    pub fn without_marks(&self) -> String {
        let mut regex = self.regex.clone();
        for (index, mark) in self.marks.iter().enumerate() {
            let anything = match mark {
                Mark::Reference { .. } => "(?s:.*)",
                Mark::Look { .. } | Mark::Forget(_) => "(?:)",
            };
            regex = regex.replace(&mark_text(index), anything);
        }
        regex
    }
}

/// Translates a regular expression.
///
/// # Errors
/// Returns an error if the expression is invalid or uses an unsupported feature.
pub fn translate(pattern: &str, options: Options) -> Result<Translated> {
    let (mut pattern, mut options) = (pattern, options);
    if let Some(rest) = pattern.strip_prefix("***") {
        let of = rest.chars().next();
        pattern = &rest[of.map_or(0, char::len_utf8)..];
        match of {
            Some('=') => options.is_literal = true,
            Some(':') => {}
            _ => return Err(invalid("quantifier operand invalid")),
        }
    }
    if !options.is_literal
        && let Some(rest) = pattern.strip_prefix("(?")
        && let Some((letters, rest)) = rest.split_once(')')
        && letters.chars().all(|letter| letter.is_ascii_lowercase())
    {
        options = options.with(letters)?;
        pattern = rest;
    }
    let mut translator = Translator {
        rest: pattern.chars().peekable(),
        options,
        open: Vec::new(),
        groups: 0,
        closed: None,
        repeated: Vec::new(),
        quantifiers: Quantifiers::default(),
        last: Quantifiers::default(),
        is_complex: false,
        classes: 0,
        out: Translated {
            regex: start(options),
            marks: Vec::new(),
            is_shortest: false,
            is_complex: false,
            has_unclear_groups: false,
        },
    };
    match options.is_literal {
        true => pattern.chars().for_each(|c| translator.literal(c)),
        false => translator.all()?,
    }
    translator.out.regex.push(')');
    Ok(translator.out)
}

/// Returns the start of a group with these options.
fn start(options: Options) -> String {
    let newline = if options.stops_at_newline { "" } else { "s" };
    let lines = if options.by_line { "m" } else { "" };
    let case = if options.ignores_case { "i" } else { "" };
    format!("(?{newline}{lines}{case}:")
}

fn invalid(why: impl std::fmt::Display) -> Error {
    let message = format!("invalid regular expression: {why}");
    SqlState::InvalidRegex.failed(message)
}

/// Returns the error for an expression that the `regex` crates refuse. `size_limit` is the limit
/// that it exceeds, if it is too large.
pub fn refused(size_limit: Option<usize>) -> Error {
    invalid(match size_limit {
        Some(_) => "it is too complex",
        None => "invalid character range, or too deeply nested",
    })
}

fn unbalanced() -> Error {
    invalid("parentheses () not balanced")
}

/// Parentheses that are not closed yet.
enum Open {
    Group {
        /// The number of the group, or `None` if it does not capture its text.
        number: Option<usize>,
        /// The position after the opening parenthesis in the translated expression.
        start: usize,
        /// The number of the first group within this one.
        first: usize,
        /// The quantifiers before the opening parenthesis.
        quantifiers: Quantifiers,
    },
    /// Lookahead or lookbehind.
    Look {
        is_behind: bool,
        is_negated: bool,
        /// The translated expression before the lookahead or lookbehind.
        outer: String,
        /// The quantifiers before the opening parenthesis.
        quantifiers: Quantifiers,
    },
}

struct Translator<'a> {
    rest: Peekable<Chars<'a>>,
    options: Options,
    open: Vec<Open>,
    /// Number of groups that capture their text.
    groups: usize,
    /// Set if the last character closed a group that contains other groups. Contains the range of
    /// the outer group in the translated expression, without its parentheses, and the numbers of
    /// the inner groups.
    closed: Option<(Range<usize>, Range<usize>)>,
    /// For each group that has a quantifier and contains other groups: its range in the translated
    /// expression, and the numbers of the inner groups, as in `closed`.
    repeated: Vec<(Range<usize>, Range<usize>)>,
    /// The quantifiers in the current parentheses, except those of the last character or group.
    quantifiers: Quantifiers,
    /// The quantifiers of the last character or group.
    last: Quantifiers,
    /// Becomes [`Translated::is_complex`] if there are groups.
    is_complex: bool,
    /// Number of classes such as `\w`.
    classes: usize,
    out: Translated,
}

impl Translator<'_> {
    fn all(&mut self) -> Result<()> {
        let mut repeatable = false;
        let mut merged = Merged::default();
        while let Some(c) = self.next_visible() {
            if c == '{' {
                self.options.skip_blanks(&mut self.rest);
            }
            let is_count = c == '{' && self.rest.peek().is_some_and(char::is_ascii_digit);
            if is_count || matches!(c, '*' | '+' | '?') {
                if !repeatable {
                    return Err(invalid("quantifier operand invalid"));
                }
                self.repeated.extend(self.closed.take());
                self.quantifier(c)?;
                repeatable = false;
                continue;
            }
            self.closed = None;
            self.end_last();
            self.out.regex += merged.before(c, self.options.ignores_case);
            repeatable = match c {
                '\\' => self.escape()?,
                '[' => {
                    self.bracket()?;
                    true
                }
                '(' => {
                    self.group()?;
                    false
                }
                '|' => {
                    self.quantifiers.is_lazy = Some(false);
                    self.is_complex = true;
                    self.out.regex.push(c);
                    false
                }
                '^' | '$' => {
                    self.out.regex.push(c);
                    false
                }
                '.' => {
                    self.out.regex.push(c);
                    true
                }
                ')' => self.close()?,
                _ => {
                    self.literal(c);
                    true
                }
            };
        }
        if !self.open.is_empty() {
            return Err(unbalanced());
        }
        self.end_last();
        let both_kinds = self.quantifiers.has_both();
        self.out.is_shortest = self.quantifiers.is_lazy == Some(true);
        self.out.is_complex = self.is_complex && self.groups > 0;
        self.out.has_unclear_groups =
            both_kinds && self.out.is_complex && self.out.has_references();
        self.mark_repeated_groups()
    }

    /// Takes the next character, after white space and comments if the options allow them.
    fn next_visible(&mut self) -> Option<char> {
        self.options.skip_blanks(&mut self.rest);
        self.rest.next()
    }

    /// Adds the quantifiers of the last character or group to those of the current parentheses.
    fn end_last(&mut self) {
        let last = std::mem::take(&mut self.last);
        let all = &mut self.quantifiers;
        all.is_lazy = all.is_lazy.or(last.is_lazy);
        all.has_greedy |= last.has_greedy;
        all.has_lazy |= last.has_lazy;
        all.captures |= last.captures;
    }

    fn literal(&mut self, c: char) {
        // Escape only these characters: a backslash gives others a meaning, such as the start of a
        // word for `\<`.
        if r"\.+*?()|[]{}^$#&-~".contains(c) {
            self.out.regex.push('\\');
        }
        self.out.regex.push(c);
    }

    /// Writes a character as its code, which cannot be mistaken for syntax.
    fn number(&mut self, number: u32) -> Result<()> {
        if char::from_u32(number).is_none() {
            return Err(invalid("invalid escape \\ sequence"));
        }
        // Writing to a String does not fail.
        let _: std::fmt::Result = write!(self.out.regex, "\\x{{{number:x}}}");
        Ok(())
    }

    /// Translates the start of a group, after its opening parenthesis.
    fn group(&mut self) -> Result<()> {
        if self.open.len() == NESTED_MAX {
            return Err(invalid("too many nested parentheses").with_state(SqlState::LimitExceeded));
        }
        let mut captures = !self.is_in_look();
        if self.rest.next_if_eq(&'?').is_some() {
            captures = false;
            let is_behind = self.rest.next_if_eq(&'<').is_some();
            match self.rest.next() {
                Some(':') if !is_behind => {}
                Some(kind @ ('=' | '!')) => {
                    let regex = start(self.options);
                    self.open.push(Open::Look {
                        is_behind,
                        is_negated: kind == '!',
                        outer: std::mem::replace(&mut self.out.regex, regex),
                        quantifiers: std::mem::take(&mut self.quantifiers),
                    });
                    return Ok(());
                }
                _ => return Err(invalid("quantifier operand invalid")),
            }
        }
        self.groups += usize::from(captures);
        self.out.regex.push_str(if captures { "(" } else { "(?:" });
        self.open.push(Open::Group {
            number: captures.then_some(self.groups),
            start: self.out.regex.len(),
            first: self.groups + 1,
            quantifiers: std::mem::take(&mut self.quantifiers),
        });
        Ok(())
    }

    fn is_in_look(&self) -> bool {
        let mut open = self.open.iter();
        open.any(|open| matches!(open, Open::Look { .. }))
    }

    /// Translates a closing parenthesis. Returns true if a quantifier may follow.
    fn close(&mut self) -> Result<bool> {
        let end = self.out.regex.len();
        self.out.regex.push(')');
        match self.open.pop() {
            None => Err(unbalanced()),
            Some(Open::Group {
                number,
                start,
                first,
                quantifiers,
            }) => {
                self.last = std::mem::replace(&mut self.quantifiers, quantifiers);
                self.last.captures |= number.is_some();
                self.is_complex |= self.last.has_both();
                let inner = first..self.groups + 1;
                self.closed = (!inner.is_empty()).then_some((start..end, inner));
                Ok(true)
            }
            Some(Open::Look {
                is_behind,
                is_negated,
                outer,
                quantifiers,
            }) => {
                let regex = std::mem::replace(&mut self.out.regex, outer);
                // The quantifiers in a lookahead or lookbehind have no effect on those outside.
                self.quantifiers = quantifiers;
                let mark = self.mark(Mark::Look {
                    regex,
                    is_behind,
                    is_negated,
                })?;
                self.out.regex.push_str(&mark);
                Ok(false)
            }
        }
    }

    /// Returns the text of a mark with this meaning.
    fn mark(&mut self, mark: Mark) -> Result<String> {
        let marks = &mut self.out.marks;
        let known = marks.iter().position(|known| *known == mark);
        let index = known.unwrap_or(marks.len());
        if index == MARK_BYTES.len() {
            return Err(invalid(format!(
                "it has more than {index} lookaheads, lookbehinds and back-references"
            )));
        }
        if known.is_none() {
            marks.push(mark);
        }
        Ok(mark_text(index))
    }

    /// Translates a back-reference that begins with the digit `first`.
    fn reference(&mut self, first: char) -> Result<()> {
        let mut number = String::from(first);
        number.extend(std::iter::from_fn(|| {
            self.rest.next_if(char::is_ascii_digit)
        }));
        let group = number.parse().unwrap_or(usize::MAX);
        let is_open = self.open.iter().any(|open| match open {
            Open::Group { number, .. } => *number == Some(group),
            Open::Look { .. } => true,
        });
        if group > self.groups || is_open {
            return Err(invalid("invalid backreference number"));
        }
        let mark = self.mark(Mark::Reference {
            group,
            ignores_case: self.options.ignores_case,
        })?;
        self.out.regex.push_str(&mark);
        Ok(())
    }

    /// Inserts a [`Mark::Forget`] into each group that has a quantifier and contains other groups.
    /// Does nothing if the expression has no other marks.
    fn mark_repeated_groups(&mut self) -> Result<()> {
        if self.out.marks.is_empty() {
            return Ok(());
        }
        let mut added = Vec::new();
        for (content, inner) in std::mem::take(&mut self.repeated) {
            added.push((content.start, self.mark(Mark::Forget(inner))? + "(?:"));
            added.push((content.end, String::from(")")));
        }
        // Begin at the end, so that the other positions stay valid.
        added.sort_by_key(|(at, _)| std::cmp::Reverse(*at));
        for (at, text) in added {
            self.out.regex.insert_str(at, &text);
        }
        Ok(())
    }

    fn quantifier(&mut self, first: char) -> Result<()> {
        self.out.regex.push(first);
        let mut is_exact = false;
        if first == '{' {
            let mut bounds = String::new();
            loop {
                match self.next_visible() {
                    Some('}') => break,
                    Some(c @ ('0'..='9' | ',')) => bounds.push(c),
                    _ => return Err(invalid("braces {} not balanced")),
                }
            }
            let numbers = bounds.split(',').filter(|number| !number.is_empty());
            let numbers: Vec<Option<u32>> = numbers.map(|number| number.parse().ok()).collect();
            let fit = numbers
                .iter()
                .all(|n| n.is_some_and(|n| n <= REPETITIONS_MAX));
            if !fit || !numbers.is_sorted() || numbers.len() > 2 {
                return Err(invalid("invalid repetition count(s)"));
            }
            is_exact = !bounds.contains(',');
            self.out.regex.push_str(&bounds);
            self.out.regex.push('}');
        }
        let is_lazy = self.rest.next_if_eq(&'?').is_some();
        if is_lazy {
            self.out.regex.push('?');
        }
        self.is_complex |= self.last.captures;
        if !is_exact {
            self.last.is_lazy = Some(is_lazy);
            self.last.has_lazy |= is_lazy;
            self.last.has_greedy |= !is_lazy;
            self.is_complex |= self.last.has_both();
        }
        Ok(())
    }

    /// Translates the characters after a backslash. Returns true if a quantifier may follow.
    fn escape(&mut self) -> Result<bool> {
        let Some(c) = self.rest.next() else {
            return Err(invalid("invalid escape \\ sequence"));
        };
        if matches!(c, 'w' | 'W') {
            self.count_class()?;
        }
        let (regex, is_repeatable) = match c {
            'A' => ("\\A", false),
            'm' => ("\\b{start}", false),
            'M' => ("\\b{end}", false),
            'y' => ("\\b", false),
            'Y' => ("\\B", false),
            'Z' => ("\\z", false),
            'd' => ("[0-9]", true),
            'D' => ("[^0-9]", true),
            's' => ("\\s", true),
            'S' => ("\\S", true),
            'w' => ("\\w", true),
            'W' => ("\\W", true),
            '1'..='9' => {
                self.reference(c)?;
                return Ok(true);
            }
            _ => {
                self.character(c)?;
                return Ok(true);
            }
        };
        self.out.regex.push_str(regex);
        Ok(is_repeatable)
    }

    /// Translates a character that is written with a backslash before `c`.
    fn character(&mut self, c: char) -> Result<()> {
        let number = match c {
            'a' => 7,
            'b' => 8,
            'B' => u32::from('\\'),
            'e' => 27,
            'f' => 12,
            'n' => 10,
            'r' => 13,
            't' => 9,
            'v' => 11,
            'u' => self.digits(4, 16)?,
            'U' => self.digits(8, 16)?,
            'x' => self.digits(usize::MAX, 16)?,
            '0' if !self.rest.peek().is_some_and(|next| next.is_digit(8)) => 0,
            '0' => self.digits(2, 8)?,
            c if c.is_ascii_alphanumeric() => return Err(invalid("invalid escape \\ sequence")),
            c => {
                self.literal(c);
                return Ok(());
            }
        };
        self.number(number)
    }

    fn digits(&mut self, most: usize, base: u32) -> Result<u32> {
        let mut number = None;
        for _ in 0..most {
            let Some(digit) = self.rest.peek().and_then(|c| c.to_digit(base)) else {
                break;
            };
            self.rest.next();
            let before: u32 = number.unwrap_or(0);
            number = Some(before.saturating_mul(base).saturating_add(digit));
        }
        number.ok_or_else(|| invalid("invalid escape \\ sequence"))
    }

    /// Translates `[…]`, after its opening bracket.
    fn bracket(&mut self) -> Result<()> {
        let start = self.out.regex.len();
        self.out.regex.push('[');
        let is_negated = self.rest.next_if_eq(&'^').is_some();
        if is_negated {
            self.out.regex.push('^');
        }
        let (mut is_first, mut after_range) = (true, false);
        loop {
            let Some(c) = self.rest.next() else {
                return Err(invalid("brackets [] not balanced"));
            };
            let was_range = std::mem::replace(&mut after_range, false);
            match c {
                ']' if !is_first => break,
                // Two hyphens in a row would be an operator in the `regex` crates.
                '-' if !was_range => {
                    self.out.regex.push('-');
                    after_range = true;
                }
                '[' => match self.rest.peek() {
                    Some(':') => self.class()?,
                    Some('.' | '=') => {
                        return Err(invalid("collating elements are not supported"));
                    }
                    _ => self.literal('['),
                },
                '\\' => self.escape_in_bracket()?,
                _ => self.literal(c),
            }
            is_first = false;
        }
        if is_negated && self.options.stops_at_newline {
            self.out.regex.push_str("\\n");
        }
        self.out.regex.push(']');
        if self.options.ignores_case {
            fold_case(&mut self.out.regex, start)?;
        }
        Ok(())
    }

    fn escape_in_bracket(&mut self) -> Result<()> {
        match self.rest.next() {
            Some('d') => self.out.regex.push_str("0-9"),
            Some('D') => self.out.regex.push_str("[^0-9]"),
            Some(class @ ('s' | 'S')) => self.out.regex.extend(['\\', class]),
            Some(class @ ('w' | 'W')) => {
                self.count_class()?;
                self.out.regex.extend(['\\', class]);
            }
            Some(c) => self.character(c)?,
            None => return Err(invalid("brackets [] not balanced")),
        }
        Ok(())
    }

    /// Counts a class. Returns an error if there are more than [`CLASSES_MAX`].
    fn count_class(&mut self) -> Result<()> {
        self.classes += 1;
        match self.classes > CLASSES_MAX {
            true => Err(invalid("it is too complex")),
            false => Ok(()),
        }
    }

    /// Translates `[:name:]`, after its opening bracket. The classes contain all letters, as in a
    /// database with the encoding UTF-8.
    fn class(&mut self) -> Result<()> {
        self.count_class()?;
        self.rest.next();
        let name: String = std::iter::from_fn(|| self.rest.next_if(|c| *c != ':')).collect();
        let class = match name.as_str() {
            "alnum" => r"\p{Alphabetic}\p{Nd}",
            "alpha" => r"\p{Alphabetic}",
            "ascii" => r"\x00-\x7F",
            "blank" => r"\t\x20",
            "cntrl" => r"\p{Cc}",
            "digit" => "0-9",
            "graph" => r"[^\s\p{C}]",
            "lower" => r"\p{Lowercase}",
            "print" => r"\x20[^\s\p{C}]",
            "punct" => r"\p{P}\p{S}",
            "space" => r"\s",
            "upper" => r"\p{Uppercase}",
            "word" => r"\w",
            "xdigit" => "0-9A-Fa-f",
            _ => return Err(invalid("invalid character class")),
        };
        if self.rest.next() != Some(':') || self.rest.next() != Some(']') {
            return Err(invalid("invalid character class"));
        }
        self.out.regex.push_str(class);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn regex(pattern: &str) -> String {
        let translated = translate(pattern, Options::default());
        let regex = translated.expect(pattern).regex;
        let inner = regex
            .strip_prefix("(?s:")
            .and_then(|regex| regex.strip_suffix(')'));
        inner.unwrap_or(&regex).to_owned()
    }

    #[test]
    fn expressions_have_the_same_meaning_as_in_postgresql() {
        for (pattern, expected) in [
            ("^a.b$", "^a.b$"),
            (r"\ya\M\Z", r"\ba\b{end}\z"),
            (r"a\b\x41g\u00e4\t", r"a\x{8}\x{41}g\x{e4}\x{9}"),
            ("a{x}{2}", r"a\{x\}{2}"),
            (r"[]a\]^-]", r"[\]a\]\^-]"),
            ("[+--]", r"[\+-\-]"),
            ("[^[:digit:]&&x]", r"[^0-9\&\&x]"),
            ("***=a.b", r"a\.b"),
            ("(?i)a", "(?si:a)"),
            ("(?n)[^a].", r"(?m:[^a\n].)"),
            ("(?p)[^a]^", r"(?:[^a\n]^)"),
            ("(?w)[^a]^", "(?sm:[^a]^)"),
            (r"(?:(a)|b)*\1", r"(?:(?-u:\xF6)(?:(a)|b))*(?-u:\xF5)"),
        ] {
            assert_eq!(regex(pattern), expected, "{pattern}");
        }
    }

    #[test]
    fn invalid_and_unsupported_expressions_are_refused() {
        for pattern in [
            "*a",
            "a**",
            "a|+",
            "^*",
            r"(a\1)",
            r"(a)\2",
            r"(a)(?=\1)",
            "(?=a)*",
            "(?<a)",
            "(a",
            "a)",
            "(?=a",
            r"\",
            r"\q",
            "[a",
            "[[:x:]]",
            "[[.a.]]",
            "a{256}",
            "a{3,2}",
            "a{1",
            "***a",
            "(?b)a",
        ] {
            assert!(translate(pattern, Options::default()).is_err(), "{pattern}");
        }
        assert!(Options::default().with("z").is_err());
    }

    #[test]
    fn the_first_quantifier_determines_the_length_of_a_match() {
        let kinds = |pattern| {
            let translated = translate(pattern, Options::default()).expect(pattern);
            (translated.is_shortest, translated.is_complex)
        };
        for (pattern, expected) in [
            ("a{2}b", (false, false)),
            ("a{2}?b+?c*", (true, false)),
            ("(a+)|b*?", (false, true)),
            ("(a*?)b*", (true, false)),
            ("(?:a*?b*)c+", (true, false)),
            ("(a*?b*)c+", (true, true)),
            ("(a)*b*?", (false, true)),
            ("(?=a*?)b+", (false, false)),
        ] {
            assert_eq!(kinds(pattern), expected, "{pattern}");
        }
    }
}
