//! Replaces the names of Arrow's types and of DataFusion's operators in messages with those of SQL.

/// The name of the type that DataFusion gives the difference of two timestamps.
pub const DIFFERENCE: &str = "duration";

/// Names of DataFusion's operators and expressions.
const OPERATORS: [(&str, &str); 15] = [
    ("Arrow", "->"),
    ("ArrowAt", "<@"),
    ("AtArrow", "@>"),
    ("AtAt", "@@"),
    ("AtQuestion", "@?"),
    ("BIT_XOR", "#"),
    ("HashArrow", "#>"),
    ("HashLongArrow", "#>>"),
    ("HashMinus", "#-"),
    ("InSubquery", "IN"),
    ("LongArrow", "->>"),
    ("PGOverlap", "&&"),
    ("Question", "?"),
    ("QuestionAnd", "?&"),
    ("QuestionPipe", "?|"),
];

/// Returns a message of DataFusion or Arrow without their names, and without the syntax tree that
/// it may end with. Names in double quotes, columns of tables and quoted values stay as they are.
pub fn in_sql_terms(message: &str) -> String {
    let is_letter = |letter: char| letter.is_alphanumeric() || letter == '_';
    let (mut text, mut rest) = (String::new(), message);
    while let Some(first) = rest.chars().next() {
        let is_value = first == '\'' && (text.ends_with("string ") || text.ends_with("value "));
        let length = match first {
            _ if first == '"' || is_value => rest[1..].find(first).map_or(1, |end| end + 2),
            _ if is_letter(first) => rest.find(|of| !is_letter(of)).unwrap_or(rest.len()),
            _ => first.len_utf8(),
        };
        let (word, after) = rest.split_at(length);
        if first.is_ascii_uppercase() && after.starts_with(" { ") {
            return text.trim_end_matches([' ', ':', '(']).to_owned();
        }
        if text.ends_with('.') {
            text.push_str(word);
            rest = after;
            continue;
        }
        let is_type = known_type(word).is_some();
        let whole = &rest[..length + if is_type { parenthesized(after) } else { 0 }];
        let operator = OPERATORS.iter().find(|(name, _)| *name == word);
        let (shown, taken) = match (known_type(whole), operator) {
            (Some(name), _) => (literal(whole).map_or(name, str::to_owned), whole.len()),
            (None, Some((_, symbol))) => ((*symbol).to_owned(), length),
            (None, None) => (word.to_owned(), length),
        };
        text.push_str(&shown);
        rest = &rest[taken..];
    }
    text
}

/// Returns the length of the parentheses at the start of a text, or 0 if there are none.
fn parenthesized(text: &str) -> usize {
    let mut depth = 0_usize;
    for (at, byte) in text.bytes().enumerate() {
        match byte {
            b'(' => depth += 1,
            _ if depth == 0 => return 0,
            b')' if depth == 1 => return at + 1,
            b')' => depth -= 1,
            _ => {}
        }
    }
    text.len()
}

/// Returns the value in DataFusion's text for a literal, such as `Int64(1)`.
fn literal(text: &str) -> Option<&str> {
    let (name, value) = text.strip_suffix(')')?.split_once('(')?;
    let is_plain = ["Boolean", "Float", "Int1", "Int3", "Int6", "Utf8"];
    (is_plain.iter().any(|start| name.starts_with(start))).then_some(value)
}

/// Returns PostgreSQL's name for a type in a message of DataFusion.
pub fn type_name(arrow: &str) -> String {
    known_type(arrow).unwrap_or_else(|| in_sql_terms(arrow))
}

fn known_type(arrow: &str) -> Option<String> {
    let (name, arguments) = arrow.split_once('(').unwrap_or((arrow, ""));
    let name = match name {
        "List" | "LargeList" | "FixedSizeList" => {
            // The name does not depend on the number of dimensions.
            let mut words = arguments.split(|letter: char| !letter.is_alphanumeric());
            let item = words.find_map(|word| plain_type(word, arguments));
            return Some(item.map_or("array".to_owned(), |item| format!("{item}[]")));
        }
        name => plain_type(name, arguments)?,
    };
    Some(name.to_owned())
}

fn plain_type(name: &str, arguments: &str) -> Option<&'static str> {
    Some(match name {
        "Boolean" => "boolean",
        "Int8" | "Int16" | "UInt8" => "smallint",
        "Int32" | "UInt16" => "integer",
        "Int64" | "UInt32" | "UInt64" => "bigint",
        "Float16" | "Float32" => "real",
        "Float64" => "double precision",
        "Utf8" | "LargeUtf8" | "Utf8View" => "text",
        "Binary" | "FixedSizeBinary" => "bytea",
        "LargeBinary" => "enum",
        "BinaryView" | "Decimal32" | "Decimal64" | "Decimal128" | "Decimal256" => "numeric",
        "Date32" | "Date64" => "date",
        "Time32" | "Time64" => "time without time zone",
        "Timestamp" if arguments.contains("UTC") => "timestamp with time zone",
        "Timestamp" => "timestamp without time zone",
        "Interval" | "IntervalMonthDayNano" => "interval",
        "Duration" => DIFFERENCE,
        "Null" => "unknown",
        "Struct" => "record",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_of_the_engine_are_replaced() {
        for (message, expected) in [
            (
                "(Struct(\"c0\": Int32)) and (List(List(non-null Timestamp(µs, \"UTC\"))))",
                "(record) and (timestamp with time zone[])",
            ),
            (
                "Cannot cast string 'Null' to value of Int64 type 'Utf8'",
                "Cannot cast string 'Null' to value of bigint type 'text'",
            ),
            (
                "t.List + Int64(1) AtArrow \"Null\"",
                "t.List + 1 @> \"Null\"",
            ),
            ("is not valid Substring { expr: Null }", "is not valid"),
        ] {
            assert_eq!(in_sql_terms(message), expected);
        }
    }
}
