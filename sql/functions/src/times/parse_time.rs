//! `to_date` and `to_timestamp` with a template. They are as lenient as in PostgreSQL. A number can
//! have fewer digits than its pattern, unless another number follows immediately. Any punctuation
//! of the template matches any punctuation of the text.

use sql_catalog::work;
use types::value::{DataType, Value};
use types::{Result, SqlState};

use super::time_fields::Fields;
use super::time_format::{DAYS, MONTHS, Piece, ROMAN, pieces};
use crate::by_row::{Arg, Function, Returns};
use crate::errors::failed;
use crate::values::cast;

pub const FUNCTIONS: &[Function] = &[
    Function {
        name: "to_date",
        args: &[Arg::Text, Arg::Text],
        result: Returns::Always(DataType::Date),
        call: |args| {
            let (text, template) = texts(args);
            read(text, template)?.date(text).map(Value::Date)
        },
    },
    Function {
        name: "to_timestamp",
        args: &[Arg::Text, Arg::Text],
        result: Returns::Always(DataType::DateTime),
        call: |args| {
            let (text, template) = texts(args);
            let fields = read(text, template)?;
            let instant = Value::DateTime(fields.instant(text)?);
            match fields.fraction_digits {
                0 => Ok(instant),
                digits => cast::rounded(instant, digits),
            }
        },
    },
];

/// Patterns that match names.
const NAMES: [&str; 17] = [
    "A.D.", "A.M.", "AD", "AM", "B.C.", "BC", "DAY", "DY", "Day", "Dy", "MON", "MONTH", "Mon",
    "Month", "P.M.", "PM", "RM",
];
/// Other patterns that do not match digits.
const NOT_NUMBERS: [&str; 4] = ["FX", "OF", "TZ", "TZH"];
/// Other patterns after which `TH` has no effect.
const NOT_ORDINALS: [&str; 3] = ["FX", "TZH", "TZM"];

fn texts(args: &[Value]) -> (&str, &str) {
    match args {
        [Value::Text(text), Value::Text(template)] => (text, template),
        _ => ("", ""),
    }
}

/// Reads the fields of a text that the patterns of the template describe.
fn read(text: &str, template: &str) -> Result<Fields> {
    let pieces = pieces(template)?;
    let mut reader = Reader {
        text,
        at: 0,
        skipped: 0,
        is_exact: false,
        fields: Fields::default(),
    };
    for (at, piece) in pieces.iter().enumerate() {
        work::step(0)?;
        if reader.rest().is_empty() {
            break;
        }
        let skips_blanks = match piece {
            Piece::Field { keyword, .. } => *keyword != "FX",
            _ => at == 0,
        };
        if skips_blanks && !reader.is_exact {
            reader.skip_blanks();
        }
        match piece {
            Piece::Literal(literal) if literal.starts_with(is_separator) => reader.skip_separator(),
            Piece::Literal(literal) | Piece::Quoted(literal) => {
                literal.chars().for_each(|_| reader.skip_character());
            }
            Piece::Field {
                keyword,
                is_lowercase,
                is_padded,
                ordinal,
            } => {
                let pattern = Pattern {
                    keyword,
                    is_lowercase: *is_lowercase,
                    is_open: !is_padded || ordinal.is_some() || !is_number(pieces.get(at + 1)),
                };
                reader.read_field(&pattern)?;
                let is_ordinal = !NAMES.contains(keyword) && !NOT_ORDINALS.contains(keyword);
                if ordinal.is_some() && is_ordinal {
                    reader.skip_any();
                    reader.skip_any();
                }
                if !reader.is_exact {
                    reader.skipped = 0;
                    reader.skip_blanks();
                }
            }
        }
    }
    Ok(reader.fields)
}

/// Returns true for blanks and ASCII punctuation.
fn is_separator(c: char) -> bool {
    c.is_ascii_whitespace() || c.is_ascii_punctuation()
}

/// Returns true if the next piece of a template matches digits.
fn is_number(piece: Option<&Piece<'_>>) -> bool {
    match piece {
        Some(Piece::Field { keyword, .. }) => {
            !NAMES.contains(keyword) && !NOT_NUMBERS.contains(keyword)
        }
        Some(Piece::Literal(text) | Piece::Quoted(text)) => {
            text.starts_with(|first: char| first.is_ascii_digit())
        }
        None => false,
    }
}

/// A pattern of the template.
struct Pattern {
    keyword: &'static str,
    is_lowercase: bool,
    /// True if a number ends where its digits end, and false if the pattern determines its width.
    is_open: bool,
}

impl Pattern {
    /// Returns the pattern as the template contains it, for errors.
    fn name(&self) -> String {
        match self.is_lowercase {
            true => self.keyword.to_ascii_lowercase(),
            false => self.keyword.to_owned(),
        }
    }

    /// Returns the number of digits.
    fn width(&self) -> usize {
        match self.keyword {
            "FF1" | "ID" => 1,
            "FF2" | "HH24" | "HH12" | "TZH" | "TZM" => 2,
            "FF3" | "MS" | "IDDD" => 3,
            "FF4" => 4,
            "FF5" => 5,
            "FF6" | "US" => 6,
            keyword => keyword.len(),
        }
    }

    /// Returns true for a part of an ISO week date, and false for a part of a Gregorian date, which
    /// cannot be combined. Returns `None` for patterns that can be combined with both.
    fn is_iso(&self) -> Option<bool> {
        match self.keyword {
            "D" | "DD" | "DDD" | "MM" | "MONTH" | "Month" | "MON" | "Mon" | "RM" | "W" | "WW" => {
                Some(false)
            }
            keyword if keyword.starts_with('Y') => Some(false),
            keyword if keyword.starts_with('I') => Some(true),
            _ => None,
        }
    }
}

struct Reader<'a> {
    text: &'a str,
    /// Position of the next character.
    at: usize,
    /// Number of blanks that were skipped, minus those that the template contains.
    skipped: i64,
    /// True after the pattern `FX`. Each character of the template then matches one of the text.
    is_exact: bool,
    fields: Fields,
}

impl<'a> Reader<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn skip_blanks(&mut self) {
        let rest = self.rest();
        let blanks = rest.len() - rest.trim_ascii_start().len();
        self.at += blanks;
        self.skipped += i64::try_from(blanks).unwrap_or(0);
    }

    /// Skips a character of any kind.
    fn skip_any(&mut self) {
        self.at += self.rest().chars().next().map_or(0, char::len_utf8);
    }

    /// Skips the character that matches a blank or punctuation of the template, if there is one.
    fn skip_separator(&mut self) {
        if self.is_exact {
            self.skip_any();
        } else if self.rest().starts_with(is_separator) {
            self.at += 1;
        } else {
            self.skipped -= 1;
        }
    }

    /// Skips one character of the text, for a character of the template that is not part of a
    /// pattern.
    fn skip_character(&mut self) {
        match self.skipped > 0 && !self.is_exact {
            true => self.skipped -= 1,
            false => self.skip_any(),
        }
    }

    fn read_field(&mut self, pattern: &Pattern) -> Result<()> {
        let is_iso = pattern.is_iso();
        if is_iso.is_some()
            && self
                .fields
                .is_iso
                .is_some_and(|other| Some(other) != is_iso)
        {
            return Err(
                SqlState::InvalidDatetimeFormat.failed("invalid combination of date conventions")
            );
        }
        self.fields.is_iso = self.fields.is_iso.or(is_iso);
        match pattern.keyword {
            "FX" => {
                self.is_exact = true;
                Ok(())
            }
            "TZ" | "OF" => Err(failed(format!(
                "formatting field \"{}\" is only supported in to_char",
                pattern.name()
            ))),
            "TZH" => {
                let is_behind_minus = self.skipped > 0 && self.text[..self.at].ends_with('-');
                let sign = self.rest().chars().next().filter(|c| "+- ".contains(*c));
                self.at += usize::from(sign.is_some());
                let is_negative = sign.map_or(is_behind_minus, |sign| sign == '-');
                self.fields.zone_sign = if is_negative { -1 } else { 1 };
                self.read_number(pattern)
            }
            keyword if NAMES.contains(&keyword) => self.read_name(pattern),
            _ => self.read_number(pattern),
        }
    }

    fn read_name(&mut self, pattern: &Pattern) -> Result<()> {
        let names: &[&str] = match pattern.keyword {
            "A.M." | "P.M." => &["a.m.", "p.m."],
            "AM" | "PM" => &["am", "pm"],
            "A.D." | "B.C." => &["a.d.", "b.c."],
            "AD" | "BC" => &["ad", "bc"],
            "DAY" | "Day" | "DY" | "Dy" => &DAYS,
            "RM" => &ROMAN,
            _ => &MONTHS,
        };
        let letters = match pattern.keyword {
            "MON" | "Mon" | "DY" | "Dy" => 3,
            _ => usize::MAX,
        };
        let rest = self.rest();
        let length = |name: &str| name.len().min(letters);
        let is_first = |name: &&str| {
            let start = rest.get(..length(name));
            start.is_some_and(|start| start.eq_ignore_ascii_case(&name[..length(name)]))
        };
        // Numerals such as `II` come after `I`, so the last match is the longest.
        let Some(found) = names.iter().rposition(is_first) else {
            let word = rest.split(|c: char| c.is_ascii_whitespace()).next();
            return Err(invalid(word, pattern));
        };
        self.at += length(names[found]);
        let found = i64::try_from(found).unwrap_or(0);
        let fields = &mut self.fields;
        match pattern.keyword {
            "A.M." | "P.M." | "AM" | "PM" => {
                fields.is_12_hours = true;
                set(&mut fields.pm, found, pattern)
            }
            "A.D." | "B.C." | "AD" | "BC" => set(&mut fields.bc, found, pattern),
            "DAY" | "Day" | "DY" | "Dy" => {
                set(&mut fields.weekday, found, pattern)?;
                fields.weekday += 1;
                Ok(())
            }
            _ => set(&mut fields.month, found + 1, pattern),
        }
    }

    fn read_number(&mut self, pattern: &Pattern) -> Result<()> {
        if pattern.keyword == "Y,YYY" {
            return self.read_thousands(pattern);
        }
        let (value, length) = self.number(pattern)?;
        let fields = &mut self.fields;
        // `5` and `500` are both half a second in `MS`.
        let scale = |digits: usize| {
            let missing = u32::try_from(digits.saturating_sub(length));
            10_i64.pow(missing.unwrap_or(0))
        };
        let part = match pattern.keyword {
            "HH" | "HH12" => {
                fields.is_12_hours = true;
                &mut fields.hour
            }
            "HH24" => &mut fields.hour,
            "MI" => &mut fields.minute,
            "SS" => &mut fields.second,
            "SSSS" | "SSSSS" => &mut fields.second_of_day,
            "MS" => {
                set(&mut fields.millis, value, pattern)?;
                fields.millis *= scale(3);
                return Ok(());
            }
            "US" | "FF1" | "FF2" | "FF3" | "FF4" | "FF5" | "FF6" => {
                if pattern.keyword != "US" {
                    fields.fraction_digits = pattern.width() as u64;
                }
                set(&mut fields.micros, value, pattern)?;
                fields.micros *= scale(6);
                return Ok(());
            }
            "ID" => {
                // The week of this pattern begins with Monday, but the field counts from Sunday.
                set(&mut fields.weekday, value, pattern)?;
                fields.weekday = if value >= 7 { 1 } else { value + 1 };
                return Ok(());
            }
            "YYY" | "IYY" | "YY" | "IY" | "Y" | "I" => {
                set(&mut fields.year, value, pattern)?;
                fields.year = if length < 4 { near_2020(value) } else { value };
                fields.has_short_year = pattern.keyword.len() <= 2;
                return Ok(());
            }
            "YYYY" | "IYYY" => {
                fields.has_short_year = false;
                &mut fields.year
            }
            "CC" => &mut fields.century,
            "MM" => &mut fields.month,
            "DD" => &mut fields.day,
            "D" => &mut fields.weekday,
            "DDD" | "IDDD" => &mut fields.day_of_year,
            "WW" | "IW" => &mut fields.week,
            "W" => &mut fields.week_of_month,
            "J" => &mut fields.julian_day,
            "TZH" => &mut fields.zone_hours,
            "TZM" => {
                if fields.zone_sign == 0 {
                    fields.zone_sign = 1;
                }
                &mut fields.zone_minutes
            }
            // The quarter has no effect, because the month determines it.
            _ => return Ok(()),
        };
        set(part, value, pattern)
    }

    /// Reads a year such as `1,999`.
    fn read_thousands(&mut self, pattern: &Pattern) -> Result<()> {
        let rest = self.rest();
        let length = integer_length(rest);
        let after = rest[length..].strip_prefix(',').unwrap_or("");
        let digits = integer_length(after.get(..3).unwrap_or(after));
        let thousands = rest[..length].parse::<i32>().ok();
        let Some((thousands, year)) = thousands.zip(after[..digits].parse::<i64>().ok()) else {
            return Err(failed("invalid input string for \"Y,YYY\""));
        };
        self.at += length + 1 + digits;
        self.fields.has_short_year = false;
        let year = i64::from(thousands) * 1_000 + year;
        set(&mut self.fields.year, year, pattern)
    }

    /// Reads an integer. Returns it with the number of characters that were read.
    fn number(&mut self, pattern: &Pattern) -> Result<(i64, usize)> {
        let start = self.at;
        let rest = self.rest().trim_ascii_start();
        self.at = self.text.len() - rest.len();
        let digits = match pattern.is_open {
            true => rest,
            false => rest.get(..pattern.width()).ok_or_else(|| {
                SqlState::InvalidDatetimeFormat.failed(format!(
                    "source string too short for \"{}\" formatting field",
                    pattern.name()
                ))
            })?,
        };
        let length = integer_length(digits);
        if length == 0 || (length < digits.len() && !pattern.is_open) {
            return Err(invalid(rest.get(..pattern.width()).or(Some(rest)), pattern));
        }
        let Ok(number) = digits[..length].parse::<i32>() else {
            return Err(SqlState::NumberOutOfRange.failed(format!(
                "value for \"{}\" in source string is out of range",
                pattern.name()
            )));
        };
        self.at += length;
        Ok((number.into(), self.at - start))
    }
}

/// Returns the length of the integer at the start of a text, with its sign. Returns 0 if there is
/// none.
fn integer_length(text: &str) -> usize {
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    let after = digits.trim_start_matches(|c: char| c.is_ascii_digit());
    match after.len() == digits.len() {
        true => 0,
        false => text.len() - after.len(),
    }
}

/// Returns the year with these last digits that is nearest to 2020, as PostgreSQL defines it.
fn near_2020(year: i64) -> i64 {
    match year {
        ..70 | 100..520 => year + 2_000,
        70..100 => year + 1_900,
        520..1_000 => year + 1_000,
        _ => year,
    }
}

/// Sets a field. 0 means that it has no value.
fn set(field: &mut i64, value: i64, pattern: &Pattern) -> Result<()> {
    if *field != 0 && *field != value {
        return Err(SqlState::InvalidDatetimeFormat.failed(format!(
            "conflicting values for \"{}\" field in formatting string",
            pattern.name()
        )));
    }
    *field = value;
    Ok(())
}

fn invalid(value: Option<&str>, pattern: &Pattern) -> types::Error {
    /// Maximum number of characters that the error quotes.
    const QUOTED_MAX_CHARS: usize = 40;
    let value: String = value.unwrap_or("").chars().take(QUOTED_MAX_CHARS).collect();
    SqlState::InvalidDatetimeFormat.failed(format!(
        "invalid value \"{value}\" for \"{}\"",
        pattern.name()
    ))
}
