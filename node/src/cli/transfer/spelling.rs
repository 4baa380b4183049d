//! Converts the cells of a file to parameters. People and programs spell numbers, dates and JSON in
//! several ways, and the spelling of a file may be known only at its end. So all cells are surveyed
//! before any is converted.

use std::collections::BTreeSet;

use clap::ValueEnum;
use client::api::Param;
use client::api::sql::{DataType as ApiType, SchemaField};
use serde::de::IgnoredAny;
use serde_json::Value as Json;
use sql::values::cast;
use types::value::{DataType, Value};

use super::cells::{Elements, array_text, bytes_text};
use super::rows::BadLine;

/// The order in dates such as 04/03/2024.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum DateOrder {
    /// Day, month, year
    Dmy,
    /// Month, day, year
    Mdy,
    /// Year, month, day
    Ymd,
}

/// The mark before the fraction of a number. The other one separates thousands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum DecimalMark {
    /// 1,234.5
    Point,
    /// 1.234,5
    Comma,
}

/// The spelling of a file, as far as the user has given it or the survey has found it.
#[derive(Default)]
pub struct Spelling {
    pub date_order: Option<DateOrder>,
    pub decimal_mark: Option<DecimalMark>,
    /// The text that stands for NULL.
    pub null: Option<String>,
    /// True if the file has types of its own, so that a string is meant as a string.
    pub has_strings: bool,
    /// True if the file is from a country in which `1.234` may be a whole number.
    pub may_have_decimal_comma: bool,
    /// The first dates that are valid only with the day first, only with the month first, and in
    /// several orders, with their lines.
    dates: [Option<(u64, String)>; 3],
    /// The JSON columns whose strings are JSON strings. In the others, strings contain JSON, as in
    /// an export.
    plain_strings: BTreeSet<String>,
}

impl Spelling {
    /// Notes what a cell shows about the spelling of the file.
    ///
    /// # Errors
    /// If it is an ambiguous or invalid number or boolean.
    pub fn survey(&mut self, cell: &Param, column: &SchemaField, line: u64) -> Result<(), String> {
        let Some(Some(text)) = self.text(cell, column) else {
            return Ok(());
        };
        match column.data_type.column_type() {
            of if of.is_numeric() => return self.number(&text, of).map(drop),
            DataType::Boolean => return check(text, DataType::Boolean),
            DataType::Json
                if self.has_strings && serde_json::from_str::<IgnoredAny>(&text).is_err() =>
            {
                self.plain_strings.insert(column.name.clone());
            }
            of if has_day(of)
                && let Some(([first, second, third], _)) = date_parts(&text) =>
            {
                let number = |digits: &str| digits.parse().unwrap_or(0_u32);
                let kind = match (number(first), number(second)) {
                    _ if third.len() == 2 => 2,
                    (13.., _) => 0,
                    (_, 13..) => 1,
                    (first, second) if first == second => return Ok(()),
                    _ => 2,
                };
                self.dates[kind].get_or_insert((line, text));
            }
            _ => {}
        }
        Ok(())
    }

    /// Ends the survey.
    ///
    /// # Errors
    /// If the order of day and month is unknown, or a date contradicts it.
    pub fn conclude(&mut self) -> Result<(), BadLine> {
        let bad = |(line, date): &(u64, String), problem: &str| {
            let reason = format!("the date {date:?} {problem}");
            Err(BadLine {
                line: *line,
                reason,
            })
        };
        self.date_order = match (self.date_order, &self.dates) {
            (None, [Some(other), Some(date), _]) => {
                return bad(
                    date,
                    &format!(
                        "has the month first, but line {} has the day first",
                        other.0
                    ),
                );
            }
            (Some(DateOrder::Mdy), [Some(date), ..])
            | (Some(DateOrder::Dmy), [_, Some(date), _]) => {
                return bad(date, "does not have the order of --date-order");
            }
            (None, [Some(_), ..]) => Some(DateOrder::Dmy),
            (None, [_, Some(_), _]) => Some(DateOrder::Mdy),
            (None, [.., Some(date)]) => {
                return bad(
                    date,
                    "is ambiguous; give `--date-order dmy`, `mdy` or `ymd`",
                );
            }
            (given, _) => given,
        };
        Ok(())
    }

    /// Returns true if the cell stands for NULL.
    pub fn is_null(&self, cell: &Param, column: &SchemaField) -> bool {
        self.text(cell, column) == Some(None)
    }

    /// Returns the parameter for a cell.
    pub fn param(&self, cell: &Param, column: &SchemaField) -> Param {
        let of = column.data_type.column_type();
        let text = match self.text(cell, column) {
            Some(None) => return Json::Null.into(),
            Some(Some(_)) if self.plain_strings.contains(&column.name) => cell.json().to_owned(),
            Some(Some(text)) if of.is_numeric() => self.number(&text, of).unwrap_or(text),
            Some(Some(text)) if has_day(of) => self.date(&text).unwrap_or(text),
            // In Parquet files, arrays with several dimensions are texts that contain JSON.
            Some(Some(text)) if text.starts_with('[') => {
                nested(&text, column, false).unwrap_or(text)
            }
            Some(Some(text)) => text,
            None if cell.json().starts_with(['[', '{']) => {
                nested(cell.json(), column, true).unwrap_or_else(|| cell.json().to_owned())
            }
            // As a parameter, -0.0 would be a decimal number, which has no negative zero.
            None if matches!(of, DataType::Float | DataType::Double | DataType::Json) => {
                cell.json().to_owned()
            }
            None => return cell.clone(),
        };
        Json::from(text).into()
    }

    /// Returns the text of a string, `Some(None)` for NULL, and `None` for other cells. Blanks
    /// around a value belong to it only in texts and bytes.
    fn text(&self, cell: &Param, column: &SchemaField) -> Option<Option<String>> {
        let text: Option<String> = serde_json::from_str(cell.json()).ok()?;
        let text = text.filter(|text| Some(text) != self.null.as_ref());
        Some(match column.data_type {
            ApiType::Text | ApiType::Bytes => text,
            ApiType::Json if self.has_strings => text,
            _ => text
                .map(|text| text.trim().to_owned())
                .filter(|text| !text.is_empty()),
        })
    }

    /// Returns a number as SQL spells it.
    fn number(&self, text: &str, of: DataType) -> Result<String, String> {
        let ambiguous = || {
            format!(
                "the number {text:?} is ambiguous; give `--decimal-mark comma` or `--decimal-mark point`"
            )
        };
        let (mark, separator) = match self.decimal_mark {
            Some(DecimalMark::Comma) => (',', '.'),
            Some(DecimalMark::Point) => ('.', ','),
            None if text.contains(',') => return Err(ambiguous()),
            None => ('.', ','),
        };
        let (whole, fraction) = text.split_once(mark).unwrap_or((text, ""));
        let groups: Vec<&str> = whole
            .split([separator, ' ', '\u{a0}', '\u{202f}', '\''])
            .collect();
        let digits = groups[0].trim_start_matches(['-', '+']);
        let may_lead = (1..=3).contains(&digits.len()) && !digits.starts_with('0');
        if groups[1..]
            .iter()
            .any(|group| group.len() != 3 || !may_lead)
        {
            return Err(format!(
                "{text:?} is not a number with the decimal mark '{mark}'"
            ));
        }
        let mut number = groups.concat();
        let could_be_thousands = fraction.len() == 3 && groups.len() == 1 && may_lead;
        if could_be_thousands && self.may_have_decimal_comma && self.decimal_mark.is_none() {
            return Err(ambiguous());
        }
        // Programs such as pandas write whole numbers with a fraction if their column has a null.
        match of.is_whole() && fraction.bytes().all(|digit| digit == b'0') {
            true if fraction.len() == 3 && self.decimal_mark.is_none() => return Err(ambiguous()),
            false if !fraction.is_empty() => number = format!("{number}.{fraction}"),
            _ => {}
        }
        let checked = match of {
            of if of.is_whole() => check(number.clone(), of),
            _ if number.parse::<f64>().is_ok() => Ok(()),
            _ => check(number.clone(), DataType::Numeric(None)),
        };
        checked.map(|()| number)
    }

    /// Returns a date such as 04.03.2024 with the month first, as the server reads it.
    fn date(&self, text: &str) -> Option<String> {
        let ([first, second, third], time) = date_parts(text)?;
        Some(match self.date_order {
            Some(DateOrder::Dmy) => format!("{second}/{first}/{third}{time}"),
            Some(DateOrder::Ymd) => format!("{second}/{third}/{first}{time}"),
            Some(DateOrder::Mdy) | None => format!("{first}/{second}/{third}{time}"),
        })
    }
}

fn check(text: String, of: DataType) -> Result<(), String> {
    let is_word = !text.contains(|c: char| c.is_ascii_digit());
    let advice = format!("; if it stands for NULL, give `--null {text:?}`");
    let checked = cast(Value::Text(text), of).map(drop);
    checked.map_err(|error| error.message + if is_word { &advice } else { "" })
}

fn has_day(of: DataType) -> bool {
    matches!(
        of,
        DataType::Date | DataType::Timestamp | DataType::DateTime
    )
}

/// Splits a date that does not begin with a whole year into its numbers, and the time after them.
fn date_parts(text: &str) -> Option<([&str; 3], &str)> {
    let (date, time) = text.split_at(text.find([' ', 'T', ',']).unwrap_or(text.len()));
    let parts: [&str; 3] = date
        .split(['.', '/', '-'])
        .collect::<Vec<_>>()
        .try_into()
        .ok()?;
    let has_digits = |part: &str, most| {
        (1..=most).contains(&part.len()) && part.bytes().all(|byte| byte.is_ascii_digit())
    };
    (has_digits(parts[0], 2) && has_digits(parts[1], 2) && has_digits(parts[2], 4))
        .then_some((parts, time))
}

/// Returns the text of an array, or of bytes if `may_be_bytes`. The type of the column tells what
/// `[1,2]` means.
fn nested(json: &str, column: &SchemaField, may_be_bytes: bool) -> Option<String> {
    match Elements::of(column) {
        Some(of) => array_text(json, of),
        None if may_be_bytes && column.data_type == ApiType::Bytes => bytes_text(json),
        None => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the parameters for the cells of a column, or the error.
    fn converted(mut spelling: Spelling, of: &str, cells: &str) -> String {
        let column = serde_json::json!({"name": "c", "data_type": of, "index": 0});
        let column: SchemaField = serde_json::from_value(column).unwrap();
        let cells: Vec<Param> = serde_json::from_str(cells).unwrap();
        let surveyed = cells
            .iter()
            .try_for_each(|cell| spelling.survey(cell, &column, 1));
        if let Err(reason) = surveyed.and_then(|()| spelling.conclude().map_err(|bad| bad.reason)) {
            return reason;
        }
        let params: Vec<Param> = cells
            .iter()
            .map(|cell| spelling.param(cell, &column))
            .collect();
        serde_json::to_string(&params).unwrap()
    }

    #[test]
    fn the_whole_file_decides_its_spelling() {
        for (of, cells, expected) in [
            ("Int", r#"["3.0"," 4 ","",7]"#, r#"["3","4",null,7]"#),
            ("Text", r#"[" 3.0",""]"#, r#"[" 3.0",""]"#),
            (
                "Double",
                r#"[-0.0,"1.000","1e3","NaN"]"#,
                r#"["-0.0","1.000","1e3","NaN"]"#,
            ),
            (
                "Date",
                r#"["04.03.2024","25.11.2024"]"#,
                r#"["03/04/2024","11/25/2024"]"#,
            ),
            (
                "Timestamp",
                r#"["4/3/2024 1:00","11/25/2024"]"#,
                r#"["4/3/2024 1:00","11/25/2024"]"#,
            ),
            (
                "Date",
                r#"["2024-03-04","01/01/2024"]"#,
                r#"["2024-03-04","01/01/2024"]"#,
            ),
            ("Json", r#"["[1]",true]"#, r#"["[1]","true"]"#),
            ("Json", r#"["1","hello"]"#, r#"["\"1\"","\"hello\""]"#),
        ] {
            let spelling = Spelling {
                has_strings: true,
                ..Spelling::default()
            };
            assert_eq!(converted(spelling, of, cells), expected);
        }
    }

    #[test]
    fn a_fraction_with_the_other_mark_is_not_taken_for_thousands() {
        for cells in [r#"["0.125"]"#, r#"["-.125"]"#, r#"["1234.567"]"#] {
            let spelling = Spelling {
                decimal_mark: Some(DecimalMark::Comma),
                ..Spelling::default()
            };
            let reason = converted(spelling, "Double", cells);
            assert!(reason.contains("with the decimal mark ','"), "{reason}");
        }
    }

    #[test]
    fn what_is_ambiguous_needs_an_option() {
        for (of, cells, part, with_options) in [
            ("Int", r#"["1.000"]"#, "--decimal-mark", r#"["1000"]"#),
            (
                "Double",
                r#"["-1.234,5"]"#,
                "--decimal-mark",
                r#"["-1234.5"]"#,
            ),
            ("Int", r#"["NA"]"#, "--null \"NA\"", "[null]"),
            (
                "Date",
                r#"["04.03.2024"]"#,
                "--date-order",
                r#"["03/04/2024"]"#,
            ),
            ("Date", r#"["24-03-04"]"#, "--date-order", r#"["03/24/04"]"#),
            (
                "Date",
                r#"["13/1/2024","1/13/2024"]"#,
                "the day first",
                "does not have the order",
            ),
            (
                "Int",
                r#"["1.5"]"#,
                "invalid input syntax",
                "with the decimal mark ','",
            ),
        ] {
            let reason = converted(Spelling::default(), of, cells);
            assert!(reason.contains(part), "{reason}");
            let given = Spelling {
                date_order: Some(DateOrder::Dmy),
                decimal_mark: Some(DecimalMark::Comma),
                null: Some("NA".to_owned()),
                ..Spelling::default()
            };
            let found = converted(given, of, cells);
            assert!(found.contains(with_options), "{found}");
        }
    }
}
