//! `format`, and functions that quote text as an identifier or as a literal.

use std::borrow::Cow;

use types::limits::FUNCTION_RESULT_MAX_BYTES;
use types::value::{DataType, Value};
use types::{Result, SqlState};

use crate::any_types::{AnyFunction, Made};
use crate::json::json_text;

/// Keywords that PostgreSQL does not accept as a name everywhere. They are always written in
/// quotes.
const KEYWORDS: &str = " all analyse analyze and any array as asc asymmetric authorization \
    between bigint binary bit boolean both case cast char character check coalesce collate \
    collation column concurrently constraint create cross current_catalog current_date \
    current_role current_schema current_time current_timestamp current_user dec decimal default \
    deferrable desc distinct do else end except exists extract false fetch float for foreign \
    freeze from full grant greatest group grouping having ilike in initially inner inout int \
    integer intersect interval into is isnull join lateral leading least left like limit \
    localtime localtimestamp national natural nchar none normalize not notnull null nullif \
    numeric offset on only or order out outer overlaps overlay placing position precision \
    primary real references returning right row select session_user setof similar smallint some \
    substring symmetric table tablesample then time timestamp to trailing treat trim true union \
    unique user using values varchar variadic verbose when where window with xmlattributes \
    xmlconcat xmlelement xmlexists xmlforest xmlnamespaces xmlparse xmlpi xmlroot xmlserialize \
    xmltable ";

/// Maximum number of arguments of `format`, as in PostgreSQL.
const ARGS_MAX: usize = 100;

const fn function(
    name: &'static str,
    most: usize,
    is_strict: bool,
    call: fn(&[Value]) -> Result<Value>,
) -> AnyFunction {
    AnyFunction {
        name,
        args: 1..=most,
        is_strict,
        is_of_texts: false,
        result: Made::Value(DataType::Text, call),
    }
}

pub const FUNCTIONS: &[AnyFunction] = &[
    AnyFunction {
        name: "$keywords",
        args: 0..=0,
        is_strict: false,
        is_of_texts: false,
        result: Made::Texts(|_| {
            let words = KEYWORDS.split_whitespace();
            Ok(Some(words.map(|word| Some(word.to_owned())).collect()))
        }),
    },
    function("format", ARGS_MAX, false, |args| match args {
        [Value::Text(template), values @ ..] => format(template, values).map(Value::Text),
        _ => Ok(Value::Null),
    }),
    function("quote_ident", 1, true, |args| {
        Ok(Value::Text(identifier(&json_text::plain(&args[0])?)))
    }),
    function("quote_literal", 1, true, |args| {
        literal_of(&cast_to_text(&args[0])).map(Value::Text)
    }),
    function("quote_nullable", 1, false, |args| {
        literal_of(&cast_to_text(&args[0])).map(Value::Text)
    }),
];

/// Converts a value whose text differs from the result of a cast to TEXT. Other values stay
/// unchanged. PostgreSQL casts the arguments of these functions, but not those of `format`.
fn cast_to_text(value: &Value) -> Cow<'_, Value> {
    match value {
        Value::Opaque(value) => Cow::Owned(Value::Text(value.cast_to_text())),
        other => Cow::Borrowed(other),
    }
}

/// Returns a name as SQL, in quotes if it needs them.
pub fn identifier(name: &str) -> String {
    let is_first = |c: char| c.is_ascii_lowercase() || c == '_';
    let is_plain = name.starts_with(is_first)
        && name.chars().all(|c| is_first(c) || c.is_ascii_digit())
        && !KEYWORDS.contains(&format!(" {name} "));
    match is_plain {
        true => name.to_owned(),
        false => format!("\"{}\"", name.replace('"', "\"\"")),
    }
}

fn literal(text: &str) -> String {
    let escape = if text.contains('\\') { "E" } else { "" };
    let text = text.replace('\'', "''").replace('\\', "\\\\");
    format!("{escape}'{text}'")
}

fn literal_of(value: &Value) -> Result<String> {
    match value {
        Value::Null => Ok("NULL".to_owned()),
        value => Ok(literal(&json_text::plain(value)?)),
    }
}

/// Replaces the specifiers in `template`, such as `%s`, `%1$I` and `%-10L`.
fn format(template: &str, values: &[Value]) -> Result<String> {
    let mut out = String::new();
    let mut next = 0;
    let mut rest = template;
    while let Some((text, after)) = rest.split_once('%') {
        out.push_str(text);
        if let Some(after) = after.strip_prefix('%') {
            out.push('%');
            rest = after;
            continue;
        }
        let mut specifier = Specifier { rest: after };
        let position = specifier.position()?;
        let is_left = specifier.take('-');
        let width = match specifier.take('*') {
            true => {
                let position = specifier.position()?;
                width_of(argument(values, position, &mut next)?)?
            }
            false => specifier.number()?.unwrap_or(0),
        };
        let kind = specifier.rest.chars().next();
        let kind = kind
            .ok_or_else(|| SqlState::InvalidValue.failed("unterminated format() type specifier"))?;
        let value = match argument(values, position, &mut next)? {
            // A BOOLEAN is written as one letter, unlike in a cast.
            Value::Boolean(value) => &Value::Text((if *value { "t" } else { "f" }).to_owned()),
            value => value,
        };
        let text = match (kind, value) {
            ('s', Value::Null) => String::new(),
            ('s', value) => json_text::plain(value)?,
            ('I', Value::Null) => {
                return Err(SqlState::NullNotAllowed
                    .failed("null values cannot be formatted as an SQL identifier"));
            }
            ('I', value) => identifier(&json_text::plain(value)?),
            ('L', value) => literal_of(value)?,
            _ => {
                let message = format!("unrecognized format() type specifier \"{kind}\"");
                return Err(SqlState::InvalidValue.failed(message));
            }
        };
        push_padded(&mut out, &text, width, is_left)?;
        rest = &specifier.rest[kind.len_utf8()..];
    }
    out.push_str(rest);
    Ok(out)
}

/// Appends `text` and pads it with blanks to a width. The blanks come after the text if the width
/// is negative or `is_left` is set.
fn push_padded(out: &mut String, text: &str, width: i64, is_left: bool) -> Result<()> {
    let wanted = usize::try_from(width.unsigned_abs()).unwrap_or(usize::MAX);
    let missing = wanted.saturating_sub(text.chars().count());
    if out.len().saturating_add(missing) > FUNCTION_RESULT_MAX_BYTES {
        let message = format!("the result is larger than {FUNCTION_RESULT_MAX_BYTES} bytes");
        return Err(SqlState::LimitExceeded.failed(message));
    }
    let blanks = std::iter::repeat_n(' ', missing);
    match is_left || width < 0 {
        true => {
            out.push_str(text);
            out.extend(blanks);
        }
        false => {
            out.extend(blanks);
            out.push_str(text);
        }
    }
    Ok(())
}

/// Returns the argument at `position`, which starts at 1, or the next argument if it is `None`.
fn argument<'a>(values: &'a [Value], position: Option<i64>, next: &mut usize) -> Result<&'a Value> {
    let at = match position {
        Some(0) => {
            return Err(SqlState::InvalidValue
                .failed("format specifies argument 0, but arguments are numbered from 1"));
        }
        Some(position) => usize::try_from(position - 1).unwrap_or(usize::MAX),
        None => *next,
    };
    *next = at.saturating_add(1);
    values
        .get(at)
        .ok_or_else(|| SqlState::InvalidValue.failed("too few arguments for format()"))
}

fn width_of(value: &Value) -> Result<i64> {
    match value {
        Value::Null => Ok(0),
        Value::SmallInt(width) => Ok(i64::from(*width)),
        Value::Int(width) => Ok(i64::from(*width)),
        Value::BigInt(width) => Ok(*width),
        other => json_text::plain(other)?
            .trim()
            .parse()
            .map_err(|_| SqlState::InvalidValue.failed("the width in format() is not a number")),
    }
}

/// The part of a template after a percent sign.
struct Specifier<'a> {
    rest: &'a str,
}

impl Specifier<'_> {
    fn take(&mut self, character: char) -> bool {
        let rest = self.rest.strip_prefix(character);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn number(&mut self) -> Result<Option<i64>> {
        let digits = self.rest.bytes().take_while(u8::is_ascii_digit).count();
        let (number, rest) = self.rest.split_at(digits);
        if number.is_empty() {
            return Ok(None);
        }
        self.rest = rest;
        let number: i32 = number
            .parse()
            .map_err(|_| SqlState::NumberOutOfRange.failed("number is out of range"))?;
        Ok(Some(i64::from(number)))
    }

    /// Parses the position of an argument, which is a number before a dollar sign.
    fn position(&mut self) -> Result<Option<i64>> {
        let before = self.rest;
        let number = self.number()?;
        match number.is_some() && self.take('$') {
            true => Ok(number),
            false => {
                self.rest = before;
                Ok(None)
            }
        }
    }
}
