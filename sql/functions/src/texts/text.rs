//! Functions for text. Positions count characters and start at 1.

use std::collections::BTreeSet;

use sql_syntax::unicode_escapes::unistr;
use types::unicode::{is_alphanumeric, lower, upper};
use types::value::{DataType, Value};
use types::{Result, SqlState};

use crate::by_row::{Arg, Function, Returns};
use crate::errors::failed;

/// The function that returns a text if it has the given number of characters, and fails otherwise.
pub const FULL_CHAR: &str = "$full_char";

const TEXT: Returns = Returns::Always(DataType::Text);

const fn text_function(
    name: &'static str,
    args: &'static [Arg],
    call: fn(&[Value]) -> Result<Value>,
) -> Function {
    Function {
        name,
        args,
        result: TEXT,
        call,
    }
}

pub const FUNCTIONS: &[Function] = &[
    text_function("left", &[Arg::Text, Arg::Whole], |args| {
        let (text, count) = (text(args, 0), integer(args, 1));
        let length = length(text);
        // A negative count is the number of characters to omit at the other end.
        let count = if count < 0 {
            length.saturating_add(count)
        } else {
            count
        };
        Ok(part(text, 1, count))
    }),
    text_function("right", &[Arg::Text, Arg::Whole], |args| {
        let (text, count) = (text(args, 0), integer(args, 1));
        let length = length(text);
        let skipped = if count < 0 {
            count.saturating_neg()
        } else {
            length.saturating_sub(count)
        };
        Ok(part(text, skipped.max(0).saturating_add(1), length))
    }),
    text_function("substr", &[Arg::Text, Arg::Whole], |args| {
        let (text, start) = (text(args, 0), integer(args, 1));
        Ok(part(text, start.max(1), length(text)))
    }),
    text_function("substr", &[Arg::Text, Arg::Whole, Arg::Whole], |args| {
        substring(text(args, 0), integer(args, 1), integer(args, 2))
    }),
    text_function("overlay", &[Arg::Text, Arg::Text, Arg::Whole], |args| {
        let replaced = length(text(args, 1));
        overlay(args, replaced)
    }),
    text_function(
        "overlay",
        &[Arg::Text, Arg::Text, Arg::Whole, Arg::Whole],
        |args| overlay(args, integer(args, 3)),
    ),
    text_function("lpad", &[Arg::Text, Arg::Whole], |args| {
        Ok(pad(args, " ", true))
    }),
    text_function("lpad", &[Arg::Text, Arg::Whole, Arg::Text], |args| {
        Ok(pad(args, text(args, 2), true))
    }),
    text_function("rpad", &[Arg::Text, Arg::Whole], |args| {
        Ok(pad(args, " ", false))
    }),
    text_function("rpad", &[Arg::Text, Arg::Whole, Arg::Text], |args| {
        Ok(pad(args, text(args, 2), false))
    }),
    text_function(FULL_CHAR, &[Arg::Text, Arg::Whole], |args| {
        let (text, wanted) = (text(args, 0), integer(args, 1));
        match length(text) == wanted {
            true => Ok(Value::Text(text.to_owned())),
            false => Err(SqlState::Unsupported.failed(format!(
                "not supported: a value of type character({wanted}) that ends with blanks, among \
                 texts of other lengths; cast all of them to TEXT"
            ))),
        }
    }),
    text_function("replace", &[Arg::Text, Arg::Text, Arg::Text], |args| {
        let (text, from, to) = (text(args, 0), text(args, 1), text(args, 2));
        Ok(Value::Text(match from.is_empty() {
            true => text.to_owned(),
            false => text.replace(from, to),
        }))
    }),
    text_function("split_part", &[Arg::Text, Arg::Text, Arg::Whole], |args| {
        split_part(text(args, 0), text(args, 1), integer(args, 2))
    }),
    text_function("chr", &[Arg::Whole], |args| {
        let code = integer(args, 0);
        if code < 0 {
            return Err(failed("character number must be positive"));
        }
        match u32::try_from(code).ok().and_then(char::from_u32) {
            Some('\0') => Err(failed("null character not permitted")),
            Some(c) => Ok(Value::Text(c.to_string())),
            None => Err(failed(format!(
                "requested character not valid for encoding: {code}"
            ))),
        }
    }),
    // DataFusion's function returns 'SS' for 'ß'.
    text_function("upper", &[Arg::Text], |args| {
        Ok(Value::Text(text(args, 0).chars().map(upper).collect()))
    }),
    text_function("unistr", &[Arg::Text], |args| {
        unistr(text(args, 0)).map(Value::Text).map_err(failed)
    }),
    text_function("reverse", &[Arg::Text], |args| {
        Ok(Value::Text(text(args, 0).chars().rev().collect()))
    }),
    // DataFusion's functions search the second argument for each character, which can take days.
    text_function("btrim", &[Arg::Text, Arg::Text], |args| {
        Ok(trimmed(args, true, true))
    }),
    text_function("ltrim", &[Arg::Text, Arg::Text], |args| {
        Ok(trimmed(args, true, false))
    }),
    text_function("rtrim", &[Arg::Text, Arg::Text], |args| {
        Ok(trimmed(args, false, true))
    }),
    text_function("initcap", &[Arg::Text], |args| {
        let mut is_inside = false;
        let mut capitalized = String::new();
        for c in text(args, 0).chars() {
            match is_inside {
                true => capitalized.extend(lower(c)),
                false => capitalized.push(upper(c)),
            }
            is_inside = is_alphanumeric(c);
        }
        Ok(Value::Text(capitalized))
    }),
];

fn text(args: &[Value], at: usize) -> &str {
    match args.get(at) {
        Some(Value::Text(text)) => text,
        _ => "",
    }
}

fn integer(args: &[Value], at: usize) -> i64 {
    match args.get(at) {
        Some(Value::BigInt(v)) => *v,
        _ => 0,
    }
}

/// Removes the characters that the second argument contains from the start or the end of the first
/// one.
fn trimmed(args: &[Value], at_start: bool, at_end: bool) -> Value {
    let removed: BTreeSet<char> = text(args, 1).chars().collect();
    let is_removed = |c: char| removed.contains(&c);
    let mut rest = text(args, 0);
    if at_start {
        rest = rest.trim_start_matches(is_removed);
    }
    if at_end {
        rest = rest.trim_end_matches(is_removed);
    }
    Value::Text(rest.to_owned())
}

fn length(text: &str) -> i64 {
    i64::try_from(text.chars().count()).unwrap_or(i64::MAX)
}

/// Returns the characters from position `start`, which is at least 1, to position `last`.
fn part(text: &str, start: i64, last: i64) -> Value {
    let skipped = usize::try_from(start - 1).unwrap_or(usize::MAX);
    let count = usize::try_from(last.saturating_sub(start - 1)).unwrap_or(0);
    Value::Text(text.chars().skip(skipped).take(count).collect())
}

fn substring(text: &str, start: i64, count: i64) -> Result<Value> {
    if count < 0 {
        return Err(SqlState::SubstringError.failed("negative substring length not allowed"));
    }
    let last = start.saturating_add(count).saturating_sub(1);
    Ok(part(text, start.max(1), last))
}

fn overlay(args: &[Value], replaced: i64) -> Result<Value> {
    let (whole_text, new, start) = (text(args, 0), text(args, 1), integer(args, 2));
    if start <= 0 {
        return Err(SqlState::SubstringError.failed("negative substring length not allowed"));
    }
    let end = start.saturating_add(replaced).max(1);
    match (
        part(whole_text, 1, start - 1),
        part(whole_text, end, length(whole_text)),
    ) {
        (Value::Text(before), Value::Text(after)) => Ok(Value::Text(before + new + &after)),
        _ => Ok(Value::Null),
    }
}

fn pad(args: &[Value], fill: &str, is_before: bool) -> Value {
    let text = text(args, 0);
    let width = usize::try_from(integer(args, 1)).unwrap_or(0);
    let kept: String = text.chars().take(width).collect();
    let missing = width - kept.chars().count();
    let filling = fill.chars().cycle().take(missing);
    Value::Text(match is_before {
        true => filling.chain(kept.chars()).collect(),
        false => kept.chars().chain(filling).collect(),
    })
}

fn split_part(text: &str, delimiter: &str, field: i64) -> Result<Value> {
    if field == 0 {
        return Err(SqlState::InvalidValue.failed("field position must not be zero"));
    }
    let parts: Vec<&str> = match delimiter.is_empty() {
        true => vec![text],
        false => text.split(delimiter).collect(),
    };
    let count = i64::try_from(parts.len()).unwrap_or(i64::MAX);
    let at = if field > 0 { field - 1 } else { count + field };
    let part = usize::try_from(at).ok().and_then(|at| parts.get(at));
    Ok(Value::Text(part.copied().unwrap_or("").to_owned()))
}
