//! Arrays in PostgreSQL's text format, and casts to arrays.

use std::iter::Peekable;
use std::str::Chars;

use types::limits::{ARRAY_DIMENSIONS_MAX, ARRAY_ELEMENTS_MAX};
use types::value::{DataType, ElementType, Value};
use types::{Error, ErrorCode, Result, SqlState};

use super::cast::cast;
use super::dimensions;

/// Parses a literal with one dimension, such as `{a,"b c",NULL}`.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` for a malformed literal, and for one with several dimensions.
pub fn parse(literal: &str) -> Result<Vec<Option<String>>> {
    let elements = parse_all(literal)?;
    let is_array = |element: &Value| matches!(element, Value::Array(_));
    if elements.iter().any(is_array) {
        let problem = "not supported: several dimensions in the array literal";
        return Err(failed(SqlState::Unsupported, problem, literal));
    }
    Ok(texts(elements))
}

/// Parses a literal, and returns the values in all rows.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` for a malformed literal.
pub fn parse_values(literal: &str) -> Result<Vec<Option<String>>> {
    parse_all(literal).map(texts)
}

/// Returns the values in all rows of an array of texts.
fn texts(array: Vec<Value>) -> Vec<Option<String>> {
    let mut all = Vec::with_capacity(array.len());
    for element in array {
        match element {
            Value::Array(row) => all.append(&mut texts(row)),
            Value::Text(text) => all.push(Some(text)),
            _ => all.push(None),
        }
    }
    all
}

/// Parses a literal such as `{a,"b c",NULL}` or `{{a,b},{c,d}}`. The elements are texts, NULLs and
/// arrays.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` for a malformed literal.
pub fn parse_all(literal: &str) -> Result<Vec<Value>> {
    let mut reader = Reader {
        literal,
        rest: literal.chars().peekable(),
    };
    reader.skip_blanks();
    match reader.rest.next() {
        Some('{') => {}
        Some('[') => {
            let problem = "not supported: subscripts in an array literal; arrays begin at 1";
            return Err(failed(SqlState::Unsupported, problem, literal));
        }
        _ => return Err(reader.malformed()),
    }
    let elements = reader.elements(1)?;
    reader.skip_blanks();
    let is_complete = reader.rest.next().is_none();
    match is_complete && dimensions::are_even(&elements, &dimensions::lengths(&elements)) {
        true => Ok(elements),
        false => Err(reader.malformed()),
    }
}

/// Returns the number of dimensions of a literal. Returns `None` for an empty array, which has no
/// dimension, and for other texts.
pub fn count_dimensions(literal: &str) -> Option<usize> {
    let characters = literal.chars().filter(|c| !c.is_ascii_whitespace());
    let mut characters = characters.peekable();
    let mut dimensions = 0;
    while characters.next_if_eq(&'{').is_some() {
        dimensions += 1;
    }
    let is_empty = characters.peek() == Some(&'}');
    (dimensions > 0 && !is_empty).then_some(dimensions)
}

fn failed(state: SqlState, problem: &str, literal: &str) -> Error {
    let message = format!("{problem}: \"{literal}\"");
    state.failed(message)
}

/// Reads a literal.
struct Reader<'a> {
    literal: &'a str,
    rest: Peekable<Chars<'a>>,
}

impl Reader<'_> {
    fn malformed(&self) -> Error {
        failed(
            SqlState::InvalidText,
            "malformed array literal",
            self.literal,
        )
    }

    fn skip_blanks(&mut self) {
        while self.rest.next_if(char::is_ascii_whitespace).is_some() {}
    }

    /// Reads the elements of an array and the brace after them. `dimension` is 1 for the outermost
    /// array, 2 for its elements, and so on.
    fn elements(&mut self, dimension: usize) -> Result<Vec<Value>> {
        if dimension > ARRAY_DIMENSIONS_MAX {
            let message = format!(
                "number of array dimensions ({dimension}) exceeds the maximum allowed \
                 ({ARRAY_DIMENSIONS_MAX})"
            );
            return Err(SqlState::LimitExceeded.failed(message));
        }
        let mut elements = Vec::new();
        self.skip_blanks();
        if dimension == 1 && self.rest.next_if_eq(&'}').is_some() {
            return Ok(elements);
        }
        loop {
            self.skip_blanks();
            elements.push(match self.rest.next_if_eq(&'{') {
                Some(_) => Value::Array(self.elements(dimension + 1)?),
                None => self.element()?,
            });
            self.skip_blanks();
            match self.rest.next() {
                Some('}') => return Ok(elements),
                Some(',') => {}
                _ => return Err(self.malformed()),
            }
        }
    }

    /// Reads an element that is a text or NULL.
    fn element(&mut self) -> Result<Value> {
        let is_quoted = self.rest.next_if_eq(&'"').is_some();
        let mut text = String::new();
        // Length of the element without the blanks at its end. A blank after a backslash is kept.
        let mut length = 0;
        loop {
            let next = match is_quoted {
                true => Some(self.rest.next().ok_or_else(|| self.malformed())?),
                false => self.rest.next_if(|c| !matches!(c, ',' | '}')),
            };
            match next {
                None => break,
                Some('"') if is_quoted => break,
                Some('{' | '"') if !is_quoted => return Err(self.malformed()),
                Some('\\') => {
                    text.push(self.rest.next().ok_or_else(|| self.malformed())?);
                    length = text.len();
                }
                Some(c) => {
                    text.push(c);
                    if is_quoted || !c.is_ascii_whitespace() {
                        length = text.len();
                    }
                }
            }
        }
        text.truncate(length);
        if text.is_empty() && !is_quoted {
            return Err(self.malformed());
        }
        let is_null = !is_quoted && text.eq_ignore_ascii_case("null");
        Ok(match is_null {
            true => Value::Null,
            false => Value::Text(text),
        })
    }
}

/// Returns the literal for these elements, as PostgreSQL writes it. `None` stands for NULL.
pub fn literal<'a>(elements: impl IntoIterator<Item = Option<&'a str>>) -> String {
    let mut literal = String::from("{");
    for (at, element) in elements.into_iter().enumerate() {
        if at > 0 {
            literal.push(',');
        }
        match element {
            None => literal.push_str("NULL"),
            Some(text) => push_quoted(&mut literal, text),
        }
    }
    literal.push('}');
    literal
}

/// Appends an element, in quotes if it needs them.
fn push_quoted(out: &mut String, text: &str) {
    let is_special = |c: char| matches!(c, '{' | '}' | ',' | '"' | '\\' | ' ' | '\t'..='\r');
    if !text.is_empty() && !text.contains(is_special) && !text.eq_ignore_ascii_case("null") {
        out.push_str(text);
        return;
    }
    out.push('"');
    for c in text.chars() {
        if matches!(c, '"' | '\\') {
            out.push('\\');
        }
        out.push(c);
    }
    out.push('"');
}

/// Returns an array as text.
///
/// # Errors
/// Returns no errors for values that a column can store.
pub fn to_text(elements: &[Value]) -> Result<String> {
    let mut text = String::from("{");
    for (at, value) in elements.iter().enumerate() {
        if at > 0 {
            text.push(',');
        }
        match value {
            Value::Array(row) => text.push_str(&to_text(row)?),
            Value::Text(value) => push_quoted(&mut text, value),
            other => match element(other)? {
                None => text.push_str("NULL"),
                Some(value) => push_quoted(&mut text, &value),
            },
        }
    }
    text.push('}');
    Ok(text)
}

/// Returns an element as PostgreSQL shows it in an array, or `None` for NULL.
///
/// # Errors
/// As [`to_text`].
pub fn element(value: &Value) -> Result<Option<String>> {
    match value {
        Value::Null => Ok(None),
        Value::Boolean(value) => Ok(Some(if *value { "t" } else { "f" }.to_owned())),
        Value::Bytes(_) => Ok(Some(format!("\\x{}", types::cell::to_text(value)))),
        Value::Opaque(value) => Ok(Some(value.to_string())),
        other => match cast(other.clone(), DataType::Text)? {
            Value::Text(text) => Ok(Some(text)),
            _ => Ok(None),
        },
    }
}

/// Converts a literal or an array to an array with elements of this type.
///
/// # Errors
/// - `TYPE_MISMATCH` if the value is no array, or if an element cannot be converted.
/// - `VALUE_TOO_LARGE` if it has more than [`ARRAY_ELEMENTS_MAX`] elements.
/// - The errors of [`dimensions::check`].
pub fn convert(value: Value, element: ElementType) -> Result<Value> {
    let elements = match value {
        Value::Null => return Ok(Value::Null),
        Value::Array(elements) => elements,
        Value::Text(literal) => parse_all(&literal)?,
        other => {
            let from = other.data_type().map_or("unknown", |of| of.name().postgres);
            let to = DataType::Array(element).name().postgres;
            let message = format!("cannot cast type {from} to {to}");
            return Err(SqlState::CannotCast.mismatch(message));
        }
    };
    if dimensions::count(&elements) > ARRAY_ELEMENTS_MAX {
        let message = format!("an array can have at most {ARRAY_ELEMENTS_MAX} elements");
        return Err(Error::new(ErrorCode::ValueTooLarge, message));
    }
    dimensions::check(&elements, element)?;
    let elements = elements.into_iter();
    let elements = elements.map(|value| cast(value, element.into()));
    Ok(Value::Array(elements.collect::<Result<_>>()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literals_are_read_as_postgresql_does() {
        let read = |literal: &str| {
            let elements = parse(literal).ok()?;
            let shown = elements.into_iter().map(|e| e.unwrap_or("-".into()));
            Some(shown.collect::<Vec<String>>().join("|"))
        };
        for (literal, expected) in [
            ("{}", Some("")),
            ("{a,b}", Some("a|b")),
            (
                r#" { a b , "c,d" ,NULL,"NULL", x\"y} "#,
                Some(r#"a b|c,d|-|NULL|x"y"#),
            ),
            ("{,}", None),
            ("{a", None),
            ("{{a}}", None),
            (r#"{"a"b}"#, None),
            ("a,b", None),
        ] {
            assert_eq!(read(literal).as_deref(), expected, "{literal}");
        }
    }

    #[test]
    fn rows_of_literals_have_the_same_length() {
        for (literal, expected) in [
            (" { {1, 2} ,{3,NULL}} ", Some("{{1,2},{3,NULL}}")),
            (r#"{{{"a b"}},{{"}"}}}"#, Some(r#"{{{"a b"}},{{"}"}}}"#)),
            ("{}", Some("{}")),
            ("{{}}", None),
            ("{{},{}}", None),
            ("{{1,2},{3}}", None),
            ("{{1},2}", None),
            ("{1,{2}}", None),
            ("{{1},NULL}", None),
            ("{{1,{2}},{2,3}}", None),
            (r#"{{"1 2" x},{3}}"#, None),
            ("{1}}", None),
            ("{{1}", None),
        ] {
            let read = parse_all(literal).and_then(|all| to_text(&all));
            assert_eq!(read.ok().as_deref(), expected, "{literal}");
        }
        let error = parse_all("{{{{{{{1}}}}}}}").expect_err("has too many dimensions");
        assert!(error.message.contains("(7)"), "{}", error.message);
    }

    #[test]
    fn the_first_braces_are_the_dimensions() {
        for (literal, expected) in [
            ("{1}", Some(1)),
            (" { { {1}}}", Some(3)),
            ("{}", None),
            ("x", None),
        ] {
            assert_eq!(count_dimensions(literal), expected, "{literal}");
        }
    }
}
