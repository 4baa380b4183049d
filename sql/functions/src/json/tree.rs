//! JSON values with the rules of PostgreSQL's `jsonb`: the names in an object are unique, shorter
//! names come first, and numbers keep all of their digits.

use std::borrow::Cow;
use std::cmp::Ordering;

use sql_catalog::work;
use types::cell::push_json_string;
use types::limits::FUNCTION_RESULT_MAX_BYTES;
use types::value::DataType;
use types::{Error, ErrorCode, Result, SqlState};

use crate::errors::failed;
use crate::limits::UNCHECKED_JSON_MAX_BYTES;
use crate::values::cast_error;

/// Maximum nesting depth of a value that functions accept.
const DEPTH_MAX: usize = 200;
/// Maximum number of digits of a number that is written without its exponent.
const DIGITS_MAX: usize = 400;
/// Elements of an array that are compared with another value in one step; see [`work`].
pub const COMPARED_PER_STEP: usize = 32;
/// Blanks per level that [`Json::pretty`] adds.
const INDENT: usize = 4;

/// A JSON value. It borrows from the text that it was read from.
#[derive(Clone, Debug)]
pub enum Json<'a> {
    Null,
    Boolean(bool),
    /// The number as it is written in the text.
    Number(&'a str),
    Text(Cow<'a, str>),
    Array(Vec<Json<'a>>),
    /// Sorted by [`by_name`].
    Object(Vec<Member<'a>>),
}

/// A member of an object: its name and value.
pub type Member<'a> = (Cow<'a, str>, Json<'a>);

/// The order of an object's members: shorter names first, and names of the same length by their
/// bytes.
fn by_name(a: &str, b: &str) -> Ordering {
    (a.len(), a).cmp(&(b.len(), b))
}

impl<'a> Json<'a> {
    /// Parses a text.
    ///
    /// # Errors
    /// `TYPE_MISMATCH` if it is not valid JSON; `SQL_EXECUTION_ERROR` if it is nested too deeply.
    pub fn parse(text: &'a str) -> Result<Json<'a>> {
        let mut reader = Reader {
            text,
            at: 0,
            checked: 0,
        };
        let value = reader.value(0)?;
        reader.end().map(|()| value)
    }

    /// Creates an object. If several members have the same name, the last one is kept.
    pub fn object(mut members: Vec<Member<'a>>) -> Json<'a> {
        members.sort_by(|(a, _), (b, _)| by_name(a, b));
        members.dedup_by(|later, kept| {
            let is_same = later.0 == kept.0;
            if is_same {
                std::mem::swap(&mut later.1, &mut kept.1);
            }
            is_same
        });
        Json::Object(members)
    }

    /// Returns the member of an object with this name.
    pub fn member(&self, name: &str) -> Option<&Json<'a>> {
        match self {
            Json::Object(members) => {
                let at = members.binary_search_by(|(known, _)| by_name(known, name));
                at.ok().map(|at| &members[at].1)
            }
            _ => None,
        }
    }

    /// Returns the element of an array at this position. Negative positions count from the end.
    pub fn element(&self, position: i64) -> Option<&Json<'a>> {
        match self {
            Json::Array(elements) => elements.get(index(position, elements.len())?),
            _ => None,
        }
    }

    /// Returns the member or element that one step of a path leads to.
    pub fn step(&self, step: &str) -> Option<&Json<'a>> {
        match self {
            Json::Array(_) => self.element(position(step)?),
            _ => self.member(step),
        }
    }

    /// Returns the value at the end of a path.
    pub fn at_path(&self, path: &[Option<String>]) -> Option<&Json<'a>> {
        path.iter()
            .try_fold(self, |value, step| value.step(step.as_deref()?))
    }

    /// Returns true if the value contains `other`, as PostgreSQL's `@>` defines it.
    ///
    /// # Errors
    /// The errors of [`work::step`], because large arrays take long to compare.
    pub fn contains(&self, other: &Json<'_>) -> Result<bool> {
        match (self, other) {
            (Json::Object(_), Json::Object(others)) => {
                for (name, other) in others {
                    match self.member(name) {
                        Some(value) if value.holds(other)? => {}
                        _ => return Ok(false),
                    }
                }
                Ok(true)
            }
            (Json::Array(elements), Json::Array(others)) => {
                for other in others {
                    if !any_holds(elements, other)? {
                        return Ok(false);
                    }
                }
                Ok(true)
            }
            // An array also contains a scalar that is one of its elements.
            (Json::Array(elements), other) if !other.is_container() => any_holds(elements, other),
            _ => Ok(self.equals(other)),
        }
    }

    /// Does the same as [`Json::contains`] for nested values. There, an array does not contain a
    /// scalar, even if it has an equal element.
    fn holds(&self, other: &Json<'_>) -> Result<bool> {
        if let (Json::Number(own), Json::Number(other)) = (self, other) {
            // Each comparison reads all digits, and a number can have millions.
            work::step_over(own.len() + other.len())?;
        }
        match (self.is_container(), other.is_container()) {
            (true, true) => match (self, other) {
                (Json::Array(_), Json::Array(_)) | (Json::Object(_), Json::Object(_)) => {
                    self.contains(other)
                }
                _ => Ok(false),
            },
            (false, false) => Ok(self.equals(other)),
            _ => Ok(false),
        }
    }

    fn is_container(&self) -> bool {
        matches!(self, Json::Array(_) | Json::Object(_))
    }

    fn equals(&self, other: &Json<'_>) -> bool {
        match (self, other) {
            (Json::Null, Json::Null) => true,
            (Json::Boolean(a), Json::Boolean(b)) => a == b,
            (Json::Number(a), Json::Number(b)) => Digits::of(a) == Digits::of(b),
            (Json::Text(a), Json::Text(b)) => a == b,
            (Json::Array(a), Json::Array(b)) => {
                a.len() == b.len() && a.iter().zip(b).all(|(a, b)| a.equals(b))
            }
            (Json::Object(a), Json::Object(b)) => {
                let mut pairs = a.iter().zip(b);
                a.len() == b.len() && pairs.all(|(a, b)| a.0 == b.0 && a.1.equals(&b.1))
            }
            _ => false,
        }
    }

    /// Returns the type as `jsonb_typeof` names it.
    pub fn type_name(&self) -> &'static str {
        match self {
            Json::Null => "null",
            Json::Boolean(_) => "boolean",
            Json::Number(_) => "number",
            Json::Text(_) => "string",
            Json::Array(_) => "array",
            Json::Object(_) => "object",
        }
    }

    /// Returns the value as `->>` does: a string without quotes, and `None` for null.
    ///
    /// # Errors
    /// The errors of [`Json::write`].
    pub fn to_plain_text(&self) -> Result<Option<String>> {
        match self {
            Json::Null => Ok(None),
            Json::Text(text) => Ok(Some(text.clone().into_owned())),
            other => other.to_text().map(Some),
        }
    }

    /// Returns the text of the value, in PostgreSQL's format.
    ///
    /// # Errors
    /// The errors of [`Json::write`].
    pub fn to_text(&self) -> Result<String> {
        let mut text = String::new();
        self.write(&mut text)?;
        Ok(text)
    }

    /// Appends the value's text.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` for a number with a very large exponent, or if the text is larger than
    /// [`FUNCTION_RESULT_MAX_BYTES`].
    fn write(&self, out: &mut String) -> Result<()> {
        check_length(out)?;
        match self {
            Json::Array(elements) => {
                out.push('[');
                for (at, element) in elements.iter().enumerate() {
                    out.push_str(if at > 0 { ", " } else { "" });
                    element.write(out)?;
                }
                out.push(']');
            }
            Json::Object(members) => {
                out.push('{');
                for (at, (name, value)) in members.iter().enumerate() {
                    out.push_str(if at > 0 { ", " } else { "" });
                    push_json_string(out, name);
                    out.push_str(": ");
                    value.write(out)?;
                }
                out.push('}');
            }
            plain => plain.write_plain(out)?,
        }
        Ok(())
    }

    fn write_plain(&self, out: &mut String) -> Result<()> {
        match self {
            Json::Null => out.push_str("null"),
            Json::Boolean(value) => out.push_str(if *value { "true" } else { "false" }),
            Json::Number(digits) => out.push_str(&plain_number(digits)?),
            Json::Text(text) => push_json_string(out, text),
            Json::Array(_) | Json::Object(_) => {}
        }
        Ok(())
    }

    /// Returns the value's text with a line for each member and element.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if the text would be larger than [`FUNCTION_RESULT_MAX_BYTES`].
    pub fn pretty(&self) -> Result<String> {
        let mut out = String::new();
        self.write_pretty(&mut out, 0)?;
        Ok(out)
    }

    fn write_pretty(&self, out: &mut String, depth: usize) -> Result<()> {
        check_length(out)?;
        let line = |out: &mut String, depth: usize| {
            out.push('\n');
            out.extend(std::iter::repeat_n(' ', depth * INDENT));
        };
        let (open, close) = match self {
            Json::Array(_) => ('[', ']'),
            Json::Object(_) => ('{', '}'),
            plain => return plain.write_plain(out),
        };
        out.push(open);
        let items: Vec<(Option<&str>, &Json<'_>)> = match self {
            Json::Object(members) => {
                let items = members.iter().map(|(name, value)| (Some(&**name), value));
                items.collect()
            }
            Json::Array(elements) => elements.iter().map(|value| (None, value)).collect(),
            _ => Vec::new(),
        };
        for (at, (name, value)) in items.into_iter().enumerate() {
            out.push_str(if at > 0 { "," } else { "" });
            line(out, depth + 1);
            if let Some(name) = name {
                push_json_string(out, name);
                out.push_str(": ");
            }
            value.write_pretty(out, depth + 1)?;
        }
        line(out, depth);
        out.push(close);
        Ok(())
    }
}

/// Returns an error if an unfinished text is too large. Numbers with an exponent and indented lines
/// are much longer than the JSON that they are made from.
pub fn check_length(out: &str) -> Result<()> {
    match out.len() > FUNCTION_RESULT_MAX_BYTES {
        true => Err(SqlState::LimitExceeded.failed(format!(
            "the result is larger than {FUNCTION_RESULT_MAX_BYTES} bytes"
        ))),
        false => Ok(()),
    }
}

/// Returns true if one of the elements contains `other`.
fn any_holds(elements: &[Json<'_>], other: &Json<'_>) -> Result<bool> {
    work::step(1 + elements.len() / COMPARED_PER_STEP)?;
    for value in elements {
        if value.holds(other)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the index of a position in an array. Negative positions count from the end.
pub fn index(position: i64, length: usize) -> Option<usize> {
    match usize::try_from(position) {
        Ok(index) => Some(index),
        Err(_) => length.checked_sub(usize::try_from(position.unsigned_abs()).ok()?),
    }
}

/// Parses a step of a path as a position in an array.
pub fn position(step: &str) -> Option<i64> {
    step.trim_start().parse::<i32>().ok().map(i64::from)
}

/// The value of a number: 0.`digits` × 10^`point`. The digits neither begin nor end with 0.
#[derive(PartialEq, Eq)]
pub struct Digits {
    pub is_negative: bool,
    pub digits: String,
    pub point: i64,
}

impl Digits {
    pub fn of(number: &str) -> Digits {
        let (is_negative, digits, point) = parts(number);
        let significant = digits.trim_start_matches('0');
        let zeros = digits.len() - significant.len();
        let significant = significant.trim_end_matches('0');
        match significant.is_empty() {
            true => Digits {
                is_negative: false,
                digits: String::new(),
                point: 0,
            },
            false => Digits {
                is_negative,
                digits: significant.to_owned(),
                point: point.saturating_sub(i64::try_from(zeros).unwrap_or(i64::MAX)),
            },
        }
    }
}

/// Returns the sign of a JSON number, its digits, and the number of digits before the decimal
/// point.
fn parts(number: &str) -> (bool, String, i64) {
    let (mantissa, exponent) = match number.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => {
            let beyond = if exponent.starts_with('-') {
                i64::MIN
            } else {
                i64::MAX
            };
            (mantissa, exponent.parse().unwrap_or(beyond))
        }
        None => (number, 0),
    };
    let digits = mantissa.trim_start_matches('-');
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let point = i64::try_from(whole.len()).unwrap_or(i64::MAX);
    let is_negative = mantissa.starts_with('-');
    (
        is_negative,
        format!("{whole}{fraction}"),
        point.saturating_add(exponent),
    )
}

/// Returns a number without an exponent, in the format of PostgreSQL's NUMERIC.
fn plain_number(number: &str) -> Result<Cow<'_, str>> {
    let has_exponent = number.contains(['e', 'E']);
    if !has_exponent && !number.starts_with("-0") {
        return Ok(Cow::Borrowed(number));
    }
    let (is_negative, digits, point) = parts(number);
    let length = i64::try_from(digits.len()).unwrap_or(i64::MAX);
    let limit = i64::try_from(DIGITS_MAX).unwrap_or(i64::MAX);
    if has_exponent && !(-limit..=limit).contains(&point) {
        return Err(failed(format!(
            "the number {number} has more than {DIGITS_MAX} digits without its exponent"
        )));
    }
    let zeros = |count: i64| "0".repeat(usize::try_from(count).unwrap_or(0));
    let split = usize::try_from(point.clamp(0, length)).unwrap_or(0);
    let whole = format!("{}{}", &digits[..split], zeros(point - length));
    let whole = whole.trim_start_matches('0');
    let fraction = format!("{}{}", zeros(-point), &digits[split..]);
    let is_zero = whole.is_empty() && fraction.bytes().all(|digit| digit == b'0');
    let sign = if is_negative && !is_zero { "-" } else { "" };
    let whole = if whole.is_empty() { "0" } else { whole };
    let dot = if fraction.is_empty() { "" } else { "." };
    Ok(Cow::Owned(format!("{sign}{whole}{dot}{fraction}")))
}

/// An element of an array, or a member of an object with its name. The value is its text.
pub type Part<'a> = (Option<Cow<'a, str>>, &'a str);

/// Returns the elements or members of a value as they are written. A scalar has none.
///
/// # Errors
/// Those of [`Json::parse`].
pub fn written_parts(text: &str) -> Result<Vec<Part<'_>>> {
    let mut reader = Reader {
        text,
        at: 0,
        checked: 0,
    };
    let close = if reader.take(b'{') {
        b'}'
    } else if reader.take(b'[') {
        b']'
    } else {
        return Json::parse(text).map(|_| Vec::new());
    };
    let mut parts = Vec::new();
    while !reader.take(close) {
        if !parts.is_empty() && !reader.take(b',') {
            return Err(reader.invalid());
        }
        let name = (close == b'}').then(|| reader.name()).transpose()?;
        reader.skip_blanks();
        let start = reader.at;
        reader.value(1)?;
        parts.push((name, &text[start..reader.at]));
    }
    reader.end().map(|()| parts)
}

/// Parses JSON.
struct Reader<'a> {
    text: &'a str,
    at: usize,
    /// The value of `at` at the last check for cancellation.
    checked: usize,
}

impl<'a> Reader<'a> {
    fn invalid(&self) -> Error {
        cast_error::invalid_text(self.text, DataType::Json)
    }

    fn next(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn skip_blanks(&mut self) {
        while matches!(self.next(), Some(b' ' | b'\t' | b'\n' | b'\r')) {
            self.at += 1;
        }
    }

    /// Skips blanks, then takes this byte if it is next.
    fn take(&mut self, byte: u8) -> bool {
        self.skip_blanks();
        let is_next = self.next() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    fn value(&mut self, depth: usize) -> Result<Json<'a>> {
        if depth > DEPTH_MAX {
            return Err(failed(format!(
                "JSON is nested more than {DEPTH_MAX} levels deep"
            )));
        }
        if self.at > self.checked + UNCHECKED_JSON_MAX_BYTES {
            self.checked = self.at;
            work::long()?;
        }
        self.skip_blanks();
        match self.next() {
            Some(b'{') => self.object(depth),
            Some(b'[') => self.array(depth),
            Some(b'"') => self.string().map(Json::Text),
            Some(b't') => self.word("true", Json::Boolean(true)),
            Some(b'f') => self.word("false", Json::Boolean(false)),
            Some(b'n') => self.word("null", Json::Null),
            _ => self.number(),
        }
    }

    fn word(&mut self, word: &str, value: Json<'a>) -> Result<Json<'a>> {
        match self.text[self.at..].starts_with(word) {
            true => {
                self.at += word.len();
                Ok(value)
            }
            false => Err(self.invalid()),
        }
    }

    fn array(&mut self, depth: usize) -> Result<Json<'a>> {
        self.at += 1;
        let mut elements = Vec::new();
        if self.take(b']') {
            return Ok(Json::Array(elements));
        }
        loop {
            elements.push(self.value(depth + 1)?);
            if self.take(b']') {
                return Ok(Json::Array(elements));
            }
            if !self.take(b',') {
                return Err(self.invalid());
            }
        }
    }

    fn object(&mut self, depth: usize) -> Result<Json<'a>> {
        self.at += 1;
        let mut members = Vec::new();
        if self.take(b'}') {
            return Ok(Json::Object(members));
        }
        loop {
            let name = self.name()?;
            members.push((name, self.value(depth + 1)?));
            if self.take(b'}') {
                return Ok(Json::object(members));
            }
            if !self.take(b',') {
                return Err(self.invalid());
            }
        }
    }

    /// Parses the name of a member, and the colon after it.
    fn name(&mut self) -> Result<Cow<'a, str>> {
        self.skip_blanks();
        if self.next() != Some(b'"') {
            return Err(self.invalid());
        }
        let name = self.string()?;
        match self.take(b':') {
            true => Ok(name),
            false => Err(self.invalid()),
        }
    }

    /// Checks that only blanks follow.
    fn end(&mut self) -> Result<()> {
        self.skip_blanks();
        match self.next() {
            None => Ok(()),
            Some(_) => Err(self.invalid()),
        }
    }

    /// Parses a string. The opening quote is the next character.
    fn string(&mut self) -> Result<Cow<'a, str>> {
        let start = self.at;
        let mut has_escape = false;
        loop {
            self.at += 1;
            match self.next() {
                Some(b'"') => break,
                Some(b'\\') => {
                    has_escape = true;
                    self.at += 1;
                }
                Some(byte) if byte >= b' ' => {}
                _ => return Err(self.invalid()),
            }
        }
        self.at += 1;
        let quoted = self
            .text
            .get(start..self.at)
            .ok_or_else(|| self.invalid())?;
        if !has_escape {
            return Ok(Cow::Borrowed(&quoted[1..quoted.len() - 1]));
        }
        let text: String = serde_json::from_str(quoted).map_err(|_| self.invalid())?;
        match text.contains('\0') {
            true => Err(Error::new(
                ErrorCode::TypeMismatch,
                "unsupported Unicode escape sequence: \\u0000 cannot be converted to text",
            )),
            false => Ok(Cow::Owned(text)),
        }
    }

    fn number(&mut self) -> Result<Json<'a>> {
        let rest = &self.text[self.at..];
        let is_part = |byte: &u8| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E');
        let length = rest.bytes().take_while(|byte| is_part(byte)).count();
        let number = &rest[..length];
        if !is_number(number) {
            return Err(self.invalid());
        }
        self.at += length;
        Ok(Json::Number(number))
    }
}

/// Returns true for a number in JSON's grammar.
fn is_number(text: &str) -> bool {
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let (mantissa, exponent) = match text.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, Some(exponent)),
        None => (text, None),
    };
    let mantissa = mantissa.strip_prefix('-').unwrap_or(mantissa);
    let (whole, fraction) = match mantissa.split_once('.') {
        Some((whole, fraction)) => (whole, Some(fraction)),
        None => (mantissa, None),
    };
    let exponent = exponent.map(|e| e.strip_prefix(['+', '-']).unwrap_or(e));
    digits(whole)
        && (whole == "0" || !whole.starts_with('0'))
        && fraction.is_none_or(digits)
        && exponent.is_none_or(digits)
}
