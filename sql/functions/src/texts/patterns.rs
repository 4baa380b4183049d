//! Matches and converts SQL's patterns: those of `SIMILAR TO` to regular expressions that match the
//! whole text, and those of `LIKE … ESCAPE` to patterns with the default escape character.

use std::str::Chars;

use sql_catalog::work;
use types::Result;
use types::unicode::lowercase;
use types::value::{DataType, Value};

use crate::by_row::{Arg, Function, Returns};
use crate::errors::failed;
use crate::regexes::regex::{first_group, text};

/// Longest pattern of LIKE that Arrow matches.
const SIMPLE_MAX_BYTES: usize = 200;
/// Number of characters that are compared in one step; see [`work`].
const CHARS_PER_STEP: usize = 256;

const INVALID_ESCAPE: &str = "invalid escape string: it must be empty or one character";
const TOO_MANY_QUOTES: &str =
    "SQL regular expression may not contain more than two escape-double-quote separators";

const fn matcher(name: &'static str, call: fn(&[Value]) -> Result<Value>) -> Function {
    Function {
        name,
        args: &[Arg::Text, Arg::Text],
        result: Returns::Always(DataType::Boolean),
        call,
    }
}

pub const FUNCTIONS: &[Function] = &[
    // Converts the pattern of `LIKE … ESCAPE`.
    Function {
        name: "$like",
        args: &[Arg::Text, Arg::Text],
        result: Returns::Always(DataType::Text),
        call: |args| match args {
            [Value::Text(pattern), Value::Text(escape)] => like(pattern, escape).map(Value::Text),
            _ => Ok(Value::Null),
        },
    },
    // Converts the pattern of `SIMILAR TO`.
    Function {
        name: "$similar",
        args: &[Arg::Text],
        result: Returns::Always(DataType::Text),
        call: |args| similar(text(args, 0), None).map(Value::Text),
    },
    Function {
        name: "$similar",
        args: &[Arg::Text, Arg::Text],
        result: Returns::Always(DataType::Text),
        call: |args| similar(text(args, 0), Some(text(args, 1))).map(Value::Text),
    },
    // `SUBSTRING(text SIMILAR pattern ESCAPE escape)`.
    Function {
        name: "$similar_part",
        args: &[Arg::Text, Arg::Text, Arg::Text],
        result: Returns::OrNull(DataType::Text),
        call: |args| {
            let regex = similar(text(args, 1), Some(text(args, 2)))?;
            first_group(&[args[0].clone(), Value::Text(regex)])
        },
    },
    matcher("$is_like", |args| match args {
        [Value::Text(text), Value::Text(pattern)] => is_like(text, pattern).map(Value::Boolean),
        _ => Ok(Value::Null),
    }),
    matcher("$is_ilike", |args| match args {
        [Value::Text(text), Value::Text(pattern)] => {
            is_like(&lowercase(text), &lowercase(pattern)).map(Value::Boolean)
        }
        _ => Ok(Value::Null),
    }),
];

/// Returns true if Arrow can match a pattern of LIKE in a time that is proportional to the length
/// of the text. Other patterns would become regular expressions without a limit on their time and
/// memory.
pub fn is_simple(pattern: &str) -> bool {
    let after = pattern.split_once('%').map_or("", |(_, after)| after);
    pattern.len() <= SIMPLE_MAX_BYTES && !after.contains('_')
}

/// Returns true if the text matches a pattern of LIKE, whose escape character is a backslash.
///
/// # Errors
/// Those of [`work::step`].
pub fn is_like(text: &str, pattern: &str) -> Result<bool> {
    let (mut text, mut pattern) = (text.chars(), pattern.chars());
    // The text and the pattern after the last `%`, if that matches as little as possible.
    let mut last: Option<(Chars<'_>, Chars<'_>)> = None;
    let mut compared = 0;
    loop {
        compared += 1;
        if compared % CHARS_PER_STEP == 0 {
            work::step(1)?;
        }
        let (wanted, is_any) = match pattern.next() {
            Some('%') => {
                last = Some((text.clone(), pattern.clone()));
                continue;
            }
            Some('\\') => (Some(pattern.next().unwrap_or('\\')), false),
            wanted => (wanted, wanted == Some('_')),
        };
        let Some(next) = text.next() else {
            // If the last `%` matched more, even fewer characters would be left.
            return Ok(wanted.is_none());
        };
        if is_any || wanted == Some(next) {
            continue;
        }
        let Some((rest, after)) = &mut last else {
            return Ok(false);
        };
        // Let the last `%` match one more character. There is one, because `text` has just read it
        // or a later one.
        rest.next();
        (text, pattern) = (rest.clone(), after.clone());
    }
}

/// Returns the regular expression for a pattern of SIMILAR TO. Without `escape`, the escape
/// character is a backslash. An empty one means that there is none.
///
/// In the pattern of SUBSTRING, two escaped double quotes enclose the part that it returns. The
/// part before them matches as little as possible, and the enclosed part as much as possible.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if `escape` has several characters, or if there are more double quotes.
fn similar(pattern: &str, escape: Option<&str>) -> Result<String> {
    let mut escapes = escape.unwrap_or("\\").chars();
    let escape = escapes.next();
    if escapes.next().is_some() {
        return Err(failed(INVALID_ESCAPE));
    }
    let mut regex = String::from("^(?:");
    let (mut quotes, mut is_escaped) = (0, false);
    // Number of open brackets. `place` is 1 after the first one, and 2 after `[^`, where `]` is an
    // ordinary character.
    let (mut depth, mut place) = (0, 0);
    for c in pattern.chars() {
        if is_escaped {
            is_escaped = false;
            place = 3;
            if c != '"' || depth > 0 {
                regex.extend(['\\', c]);
                continue;
            }
            quotes += 1;
            regex.push_str(match quotes {
                1 => "){1,1}?(",
                2 => "){1,1}(?:",
                _ => return Err(failed(TOO_MANY_QUOTES)),
            });
        } else if Some(c) == escape {
            is_escaped = true;
        } else if depth > 0 {
            regex.push_str(if c == '\\' { "\\" } else { "" });
            regex.push(c);
            match c {
                ']' if place > 2 => depth -= 1,
                '^' => place += 1,
                _ => {
                    depth += i32::from(c == '[');
                    place = 3;
                }
            }
        } else {
            match c {
                '[' => {
                    regex.push(c);
                    (depth, place) = (1, 1);
                }
                '%' => regex.push_str(".*"),
                '_' => regex.push('.'),
                '(' => regex.push_str("(?:"),
                '\\' | '.' | '^' | '$' => regex.extend(['\\', c]),
                _ => regex.push(c),
            }
        }
    }
    regex.push_str(")$");
    Ok(regex)
}

/// Returns the same pattern of LIKE with a backslash as its escape character.
pub fn like(pattern: &str, escape: &str) -> Result<String> {
    let mut escapes = escape.chars();
    let escape = escapes.next();
    if escapes.next().is_some() {
        return Err(failed(INVALID_ESCAPE));
    }
    let mut out = String::new();
    let mut chars = pattern.chars();
    while let Some(c) = chars.next() {
        if Some(c) == escape {
            let Some(next) = chars.next() else {
                return Err(failed("LIKE pattern must not end with escape character"));
            };
            out.extend(['\\', next]);
        } else if c == '\\' {
            out.push_str(r"\\");
        } else {
            out.push(c);
        }
    }
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn like_matches_the_whole_text() {
        for (text, pattern, expected) in [
            ("", "", true),
            ("", "%", true),
            ("", "_", false),
            ("aéb", "a_b", true),
            ("abcabd", "%ab_", true),
            ("abcabd", "%abc", false),
            ("abcabd", "a%b%d", true),
            ("abcabd", "%b_a%_", true),
            ("ab", "%b_%", false),
            ("a%b_", r"a\%b\_", true),
            ("axbx", r"a\%b\_", false),
            (r"a\", r"a\", true),
        ] {
            assert_eq!(is_like(text, pattern), Ok(expected), "{text} {pattern}");
        }
    }

    #[test]
    fn a_long_comparison_stops() {
        let (text, pattern) = (
            "a".repeat(100_000),
            "%".to_owned() + &"a_".repeat(20_000) + "b",
        );
        assert!(work::briefly(1_000, || is_like(&text, &pattern)).is_none());
    }
}
