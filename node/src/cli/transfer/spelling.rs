//! Converts the cells of a file to parameters. People and programs spell numbers, dates and JSON in
//! several ways, and the spelling of a file may be known only at its end. So all cells are surveyed
//! before any is converted.

use std::collections::BTreeMap;

use api::Param;
use api::results::{DataType as ApiType, SchemaField};
use clap::ValueEnum;
use pgwire::api::Type;
use serde_json::Value as Json;
use sql::values::datetime::time_tz::TIMETZ;
use sql::values::{array_text, cast};
use types::cell::to_text;
use types::limits::ROW_MAX_BYTES;
use types::numeric::Numeric;
use types::value::{DataType, Value};

use super::cells::{Elements, bytes_text, cell_text, converted_array};
use super::json_strings::JsonColumns;
use super::rows::BadLine;
use super::times::{self, TimeNumbers, has_day, is_time};
use super::warn;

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
    pub time_numbers: Option<TimeNumbers>,
    pub json: JsonColumns,
    /// The text that stands for NULL.
    pub null: Option<String>,
    /// True if the file has types of its own, so that a string is meant as a string.
    pub has_strings: bool,
    /// True if the file is from a country in which `1.234` may be a whole number.
    pub may_have_decimal_comma: bool,
    /// The first dates that are valid only with the day first, only with the month first, and in
    /// several orders, with their lines.
    dates: [Option<(u64, String)>; 3],
    /// For each column, the first number that is read as a time without `time_numbers`, and its
    /// value.
    guesses: BTreeMap<String, (String, String)>,
}

impl Spelling {
    /// Notes what a cell shows about the spelling of the file.
    ///
    /// # Errors
    /// If it is ambiguous, too large, or an invalid number or boolean.
    pub fn survey(&mut self, cell: &Param, column: &SchemaField, line: u64) -> Result<(), String> {
        match (value_type(column), Elements::of(column)) {
            (Some(of), None) => self.survey_value(cell, (column, of), line),
            (Some(of), Some(elements)) if let Some(array) = self.array(cell, column) => {
                let mut surveyed = Ok(());
                converted_array(&array, elements, &mut |element| {
                    if surveyed.is_ok() {
                        surveyed = self.survey_value(element, (column, of), line);
                    }
                    None
                });
                surveyed
            }
            _ => Ok(()),
        }
    }

    /// Surveys a cell, or an element of an array.
    fn survey_value(
        &mut self,
        cell: &Param,
        (column, of): (&SchemaField, DataType),
        line: u64,
    ) -> Result<(), String> {
        let text = match self.text(cell, self.keeps_blanks(column, of)) {
            Some(None) => return Ok(()),
            text => text.flatten(),
        };
        match (of, text) {
            (DataType::Json, text) if self.is_typed(column) => {
                self.json.survey(&column.name, text.as_deref(), line)
            }
            (of, text) if is_time(of) => {
                let time = self.time(cell, text, of)?;
                if self.time_numbers.is_none()
                    && !self.guesses.contains_key(&column.name)
                    && let Some(value) = times::guess(&time, of)
                {
                    self.guesses
                        .insert(column.name.clone(), (time.clone(), value));
                }
                if has_day(of) {
                    self.survey_date(time, line);
                }
                Ok(())
            }
            (of, Some(text)) if of.is_numeric() => self.number(&text, of).map(drop),
            (of, None) if of.is_whole() => check_whole(cell.json(), of),
            (DataType::Boolean, Some(text)) => check(text, DataType::Boolean),
            (DataType::Text, Some(text)) if text.len() > ROW_MAX_BYTES => Err(format!(
                "the text has {} bytes, but a row can have at most {ROW_MAX_BYTES}",
                text.len()
            )),
            (DataType::Bytes, None)
                if cell.json().starts_with('[') && bytes_text(cell.json()).is_none() =>
            {
                Err("an array of bytes must have whole numbers from 0 to 255".to_owned())
            }
            _ => Ok(()),
        }
    }

    /// Notes what a date shows about the order of day and month.
    fn survey_date(&mut self, text: String, line: u64) {
        let Some(([first, second, third], _)) = date_parts(&text) else {
            return;
        };
        let number = |digits: &str| digits.parse().unwrap_or(0_u32);
        let kind = match (number(first), number(second)) {
            _ if third.len() == 2 => 2,
            (13.., _) => 0,
            (_, 13..) => 1,
            (first, second) if first == second => return,
            _ => 2,
        };
        self.dates[kind].get_or_insert((line, text));
    }

    /// Ends the survey.
    ///
    /// # Errors
    /// If the order of day and month is unknown, a date contradicts it, or the meaning of the
    /// strings in a JSON column is unknown.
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
        for (column, (number, value)) in &self.guesses {
            warn(&format!(
                "column {column:?}: numbers are read as in SQL, so {number} is {value}; \
                 `--time-numbers` chooses their meaning"
            ));
        }
        self.json.conclude()
    }

    /// Returns the parameter for a cell.
    pub fn param(&self, cell: &Param, column: &SchemaField) -> Param {
        let of = value_type(column);
        let Some(elements) = Elements::of(column) else {
            return self.value(cell, (column, of.unwrap_or(DataType::Text)));
        };
        let literal = self.array(cell, column).map(|array| {
            let literal = converted_array(&array, elements, &mut |element| match of {
                Some(of) => cell_text(self.value(element, (column, of)).json(), None),
                None => cell_text(element.json(), None),
            });
            literal.unwrap_or(array)
        });
        Json::from(literal).into()
    }

    /// Returns the parameter for a cell, or for an element of an array.
    fn value(&self, cell: &Param, (column, of): (&SchemaField, DataType)) -> Param {
        let json = || cell.json().to_owned();
        let text = match self.text(cell, self.keeps_blanks(column, of)) {
            Some(None) => return Json::Null.into(),
            text if is_time(of) => {
                let time = self
                    .time(cell, text.flatten(), of)
                    .unwrap_or_else(|_| json());
                self.date(&time).filter(|_| has_day(of)).unwrap_or(time)
            }
            Some(_) if of == DataType::Json && self.has_plain_strings(column) => json(),
            Some(Some(text)) if of.is_numeric() => self.number(&text, of).unwrap_or(text),
            Some(Some(text)) => text,
            None if of == DataType::Bytes && cell.json().starts_with('[') => {
                bytes_text(cell.json()).unwrap_or_else(json)
            }
            None if cell.json().starts_with(['[', '{']) => json(),
            // As a parameter, -0.0 would be a decimal number, which has no negative zero.
            None if matches!(of, DataType::Float | DataType::Double | DataType::Json) => json(),
            None => return cell.clone(),
        };
        Json::from(text).into()
    }

    /// Returns the cell of a column with arrays as JSON or as a literal, and `None` for NULL. In
    /// Parquet files, arrays with several dimensions are texts that contain JSON.
    fn array(&self, cell: &Param, column: &SchemaField) -> Option<String> {
        let text = self.text(cell, false);
        let text = text.unwrap_or_else(|| Some(cell.json().to_owned()))?;
        // The times in a literal are spelled like those in cells.
        if value_type(column).is_some_and(is_time)
            && let Ok(elements) = array_text::parse_all(&text)
        {
            return Some(to_text(&Value::Array(elements)));
        }
        Some(text)
    }

    /// Returns true if the values of a column have JSON's types, as the elements of an array do in
    /// any format.
    fn is_typed(&self, column: &SchemaField) -> bool {
        self.has_strings || column.data_type == ApiType::Array
    }

    fn has_plain_strings(&self, column: &SchemaField) -> bool {
        self.is_typed(column) && self.json.has_plain_strings(&column.name)
    }

    /// Returns true if the blanks around a value belong to it.
    fn keeps_blanks(&self, column: &SchemaField, of: DataType) -> bool {
        matches!(of, DataType::Text | DataType::Bytes)
            || (of == DataType::Json && self.is_typed(column))
    }

    /// Returns the text of a string, `Some(None)` for NULL, and `None` for other cells.
    fn text(&self, cell: &Param, keeps_blanks: bool) -> Option<Option<String>> {
        let text: Option<String> = serde_json::from_str(cell.json()).ok()?;
        let text = text.filter(|text| Some(text) != self.null.as_ref());
        Some(match keeps_blanks {
            true => text,
            false => text
                .map(|text| text.trim().to_owned())
                .filter(|text| !text.is_empty()),
        })
    }

    /// Returns a date, a time or an interval as SQL spells it, except for the order of day and
    /// month. `text` is that of the cell if it is a string.
    fn time(&self, cell: &Param, text: Option<String>, of: DataType) -> Result<String, String> {
        let is_string = text.is_some();
        let text = text.unwrap_or_else(|| cell.json().to_owned());
        if Numeric::parse(&text.replace(',', ".")).is_err() {
            return times::of_text(&text, of);
        }
        let number = match is_string {
            true => self.number(&text, DataType::Numeric(None))?,
            false => text,
        };
        times::of_number(number, of, self.time_numbers)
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

/// Checks that a number of JSON is an integer of this type. The server would round it.
fn check_whole(json: &str, of: DataType) -> Result<(), String> {
    let number = Numeric::parse(json);
    let text = number.as_ref().map_or(json, Numeric::as_str);
    let whole = match text.split_once('.') {
        Some((whole, fraction)) if fraction.bytes().all(|digit| digit == b'0') => whole,
        _ => text,
    };
    let checked = cast(Value::Text(whole.to_owned()), of);
    checked.map(drop).map_err(|error| error.message)
}

/// Returns the type of a column or of its elements. Returns `None` for arrays whose elements have
/// only one spelling.
fn value_type(column: &SchemaField) -> Option<DataType> {
    Some(match column.pg_type.and_then(Type::from_oid) {
        Some(Type::TIMETZ | Type::TIMETZ_ARRAY) => TIMETZ,
        Some(Type::TIME_ARRAY) => DataType::Time,
        Some(Type::DATE_ARRAY) => DataType::Date,
        Some(Type::TIMESTAMP_ARRAY) => DataType::Timestamp,
        Some(Type::TIMESTAMPTZ_ARRAY) => DataType::DateTime,
        Some(Type::INTERVAL_ARRAY) => DataType::Interval,
        Some(Type::JSON_ARRAY | Type::JSONB_ARRAY) => DataType::Json,
        _ if column.data_type == ApiType::Array => return None,
        _ => column.data_type.column_type(),
    })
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
            ("Json", r#"["[1]","true"]"#, r#"["[1]","true"]"#),
            ("Json", r#"["1",true]"#, r#"["\"1\"","true"]"#),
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
