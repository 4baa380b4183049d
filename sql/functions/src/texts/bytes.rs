//! Functions of BYTES.

use types::value::{DataType, Value};
use types::{Result, SqlState};

use super::patterns::{is_like, like};
use crate::by_row::Returns::Always;
use crate::by_row::{Arg, Function, function};
use crate::errors::failed;
use crate::values::cast;

use Arg::{Bytes as B, Whole as W};

pub const FUNCTIONS: &[Function] = &[
    function("substr", &[B, W], Always(DataType::Bytes), |args| {
        let part = part(bytes(args, 0), number(args, 1), i64::MAX)?;
        Ok(Value::Bytes(part.to_vec()))
    }),
    function("substr", &[B, W, W], Always(DataType::Bytes), |args| {
        let part = part(bytes(args, 0), number(args, 1), number(args, 2))?;
        Ok(Value::Bytes(part.to_vec()))
    }),
    function("overlay", &[B, B, W], Always(DataType::Bytes), |args| {
        let replaced = i64::try_from(bytes(args, 1).len()).unwrap_or(i64::MAX);
        overlay(args, replaced)
    }),
    function("overlay", &[B, B, W, W], Always(DataType::Bytes), |args| {
        overlay(args, number(args, 3))
    }),
    function("btrim", &[B, B], Always(DataType::Bytes), |args| {
        Ok(trimmed(args, true, true))
    }),
    function("ltrim", &[B, B], Always(DataType::Bytes), |args| {
        Ok(trimmed(args, true, false))
    }),
    function("rtrim", &[B, B], Always(DataType::Bytes), |args| {
        Ok(trimmed(args, false, true))
    }),
    function("get_byte", &[B, W], Always(DataType::Int), |args| {
        let at = place(args, 1)?;
        Ok(Value::Int(i32::from(bytes(args, 0)[at])))
    }),
    function("set_byte", &[B, W, W], Always(DataType::Bytes), |args| {
        let (at, mut changed) = (place(args, 1)?, bytes(args, 0).to_vec());
        // As in PostgreSQL, only the lowest eight bits of the number count.
        changed[at] = number(args, 2).to_le_bytes()[0];
        Ok(Value::Bytes(changed))
    }),
    function("get_bit", &[B, W], Always(DataType::Int), |args| {
        let at = place(args, 8)?;
        Ok(Value::Int(i32::from(
            bytes(args, 0)[at / 8] >> (at % 8) & 1,
        )))
    }),
    function("set_bit", &[B, W, W], Always(DataType::Bytes), |args| {
        let (at, mut changed) = (place(args, 8)?, bytes(args, 0).to_vec());
        match number(args, 2) {
            0 => changed[at / 8] &= !(1 << (at % 8)),
            1 => changed[at / 8] |= 1 << (at % 8),
            _ => return Err(failed("new bit must be 0 or 1")),
        }
        Ok(Value::Bytes(changed))
    }),
    function("$is_like", &[B, B], Always(DataType::Boolean), |args| {
        is_like(&letters(bytes(args, 0)), &letters(bytes(args, 1))).map(Value::Boolean)
    }),
    function("$like", &[B, B], Always(DataType::Bytes), |args| {
        with_backslashes(bytes(args, 0), bytes(args, 1))
    }),
    function("$like", &[B, Arg::Text], Always(DataType::Bytes), |args| {
        let escape = cast::cast(args[1].clone(), DataType::Bytes)?;
        with_backslashes(bytes(args, 0), bytes(&[escape], 0))
    }),
    function("bit_length", &[B], Always(DataType::Int), |args| {
        integer(bytes(args, 0).len().saturating_mul(8))
    }),
    function("strpos", &[B, B], Always(DataType::Int), position),
    // One of the arguments can be a literal.
    function("strpos", &[B, Arg::Text], Always(DataType::Int), position),
    function("strpos", &[Arg::Text, B], Always(DataType::Int), position),
    function("bit_count", &[B], Always(DataType::BigInt), |args| {
        let ones = bytes(args, 0)
            .iter()
            .map(|byte| i64::from(byte.count_ones()));
        Ok(Value::BigInt(ones.sum()))
    }),
];

fn bytes(args: &[Value], at: usize) -> &[u8] {
    match args.get(at) {
        Some(Value::Bytes(bytes)) => bytes,
        _ => &[],
    }
}

/// Returns a text with one character for each byte, so that LIKE can match it.
fn letters(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

/// Returns the position, from 1, at which the first argument contains the second one, or else 0.
fn position(args: &[Value]) -> Result<Value> {
    // Search in texts instead of bytes, because `str::find` takes linear time.
    let text = |at: usize| -> Result<String> {
        let value = cast::cast(args[at].clone(), DataType::Bytes)?;
        Ok(letters(bytes(&[value], 0)))
    };
    let (all, part) = (text(0)?, text(1)?);
    integer(
        all.find(&part)
            .map_or(0, |at| all[..at].chars().count() + 1),
    )
}

fn integer(number: usize) -> Result<Value> {
    let number = i32::try_from(number)
        .map_err(|_| SqlState::NumberOutOfRange.failed("integer out of range"))?;
    Ok(Value::Int(number))
}

/// Returns the same pattern of LIKE with a backslash as its escape character.
fn with_backslashes(pattern: &[u8], escape: &[u8]) -> Result<Value> {
    let pattern = like(&letters(pattern), &letters(escape))?;
    let bytes = pattern
        .chars()
        .filter_map(|letter| u8::try_from(letter).ok());
    Ok(Value::Bytes(bytes.collect()))
}

fn number(args: &[Value], at: usize) -> i64 {
    match args.get(at) {
        Some(Value::BigInt(number)) => *number,
        _ => 0,
    }
}

/// Returns the second argument, a position in the first one. Each byte has this number of
/// positions.
fn place(args: &[Value], positions: usize) -> Result<usize> {
    let (length, at) = (bytes(args, 0).len() * positions, number(args, 1));
    let found = usize::try_from(at).ok().filter(|at| *at < length);
    found.ok_or_else(|| {
        let last = i64::try_from(length).unwrap_or(i64::MAX) - 1;
        failed(format!("index {at} out of valid range, 0..{last}"))
    })
}

/// Returns `length` bytes from a position that starts at 1. Positions outside of the bytes are
/// empty.
fn part(all: &[u8], start: i64, length: i64) -> Result<&[u8]> {
    if length < 0 {
        return Err(SqlState::SubstringError.failed("negative substring length not allowed"));
    }
    let place = |at: i64| {
        usize::try_from(at.saturating_sub(1))
            .unwrap_or(0)
            .min(all.len())
    };
    let (first, end) = (place(start), place(start.saturating_add(length)));
    Ok(&all[first..end])
}

/// Replaces `replaced` bytes of the first argument with the second one, from the position that is
/// the third one.
fn overlay(args: &[Value], replaced: i64) -> Result<Value> {
    let (all, start) = (bytes(args, 0), number(args, 2));
    let before = part(all, 1, start.saturating_sub(1))?;
    let after = part(all, start.saturating_add(replaced), i64::MAX)?;
    Ok(Value::Bytes([before, bytes(args, 1), after].concat()))
}

/// Removes the bytes that the second argument contains from the start or the end of the first one.
fn trimmed(args: &[Value], at_start: bool, at_end: bool) -> Value {
    // Searching the second argument for each byte would take too long if both are large.
    let mut is_removed = [false; 256];
    for byte in bytes(args, 1) {
        is_removed[usize::from(*byte)] = true;
    }
    let mut rest = bytes(args, 0);
    while let [first, after @ ..] = rest
        && at_start
        && is_removed[usize::from(*first)]
    {
        rest = after;
    }
    while let [before @ .., last] = rest
        && at_end
        && is_removed[usize::from(*last)]
    {
        rest = before;
    }
    Value::Bytes(rest.to_vec())
}
