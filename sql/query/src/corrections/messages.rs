//! Gives errors of DataFusion the text that PostgreSQL has for them.
//!
//! DataFusion has no codes for these errors, so this module recognises their texts. A text that it
//! does not know stays as it is.

use sql_syntax::{names, unsupported};

/// Beginnings of DataFusion's messages, and PostgreSQL's texts for them. The rest of such a message
/// only helps developers of DataFusion.
const STARTS: &[(&str, &str)] = &[
    (
        "Aggregate function calls cannot be nested",
        "aggregate function calls cannot be nested",
    ),
    (
        "Window function calls cannot be nested",
        "window function calls cannot be nested",
    ),
    (
        "Aggregate functions are not allowed in the WHERE clause",
        "aggregate functions are not allowed in WHERE",
    ),
    (
        "Window function calls are not allowed in JOIN ON",
        "window functions are not allowed in JOIN conditions",
    ),
    (
        "Window function calls are not allowed in filter predicates",
        "window functions are not allowed in WHERE",
    ),
    (
        "Inconsistent data length across values list",
        "VALUES lists must all be the same length",
    ),
    (
        "Inconsistent metadata across values list",
        "VALUES types cannot be matched; cast the values of each column to one type",
    ),
    (
        "Physical plan does not support logical expression",
        "not supported: a subquery or row in this position",
    ),
    (
        "There is only support Literal types for field",
        "not supported: this argument of a window function, unless it is a constant",
    ),
    (
        "Unsupported LIMIT expression",
        "not supported: a LIMIT that is not a constant or a parameter",
    ),
    (
        "Unsupported OFFSET expression",
        "not supported: an OFFSET that is not a constant or a parameter",
    ),
    (
        "Correlated scalar subquery ",
        "not supported: this form of a subquery that uses columns of an outer query",
    ),
    (
        "In/Exist/SetComparison subquery can only be used",
        "not supported: IN, EXISTS, ANY or ALL with a subquery in this position",
    ),
    (
        "Unnest should be rewritten",
        "not supported: a set-returning function in this position",
    ),
    (
        "Unsupported Interval Expression",
        "not supported: these fields after an INTERVAL",
    ),
    (
        "Scalar subquery returned more than one row",
        "more than one row returned by a subquery used as an expression",
    ),
    (
        "Nested comparison: ",
        "not supported: comparing rows in this position; compare their values",
    ),
    (
        "Unsupported CAST from Struct(",
        "not supported: rows of different types in one column; list their values instead",
    ),
    (
        "RANGE window frames are not supported for ORDER BY type Struct(",
        "not supported: a row in the ORDER BY of a window; list its values instead",
    ),
    (
        "Too many columns! The subquery",
        "subquery must return only one column",
    ),
    ("Divide by zero error", "division by zero"),
    ("Overflow happened on: ", "value out of range: overflow"),
    ("Unable to represent ", "interval out of range"),
];

/// Operators that DataFusion's messages contain between two types.
const OPERATORS: [&str; 16] = [
    "IS NOT DISTINCT FROM",
    "IS DISTINCT FROM",
    "||",
    "<=",
    ">=",
    "!=",
    "<>",
    "=",
    "<",
    ">",
    "+",
    "-",
    "*",
    "/",
    "%",
    "AND",
];

/// Returns PostgreSQL's text for a message of DataFusion, or `None` if the message is not known.
pub fn postgres(message: &str) -> Option<String> {
    if let Some((_, text)) = STARTS.iter().find(|(start, _)| message.starts_with(start)) {
        return Some((*text).to_owned());
    }
    if let Some(rest) = message.strip_prefix("Invalid input syntax ") {
        return Some(format!("invalid input syntax {rest}"));
    }
    missing_function(message)
        .or_else(|| missing_operator(message))
        .or_else(|| missing_type(message))
        .or_else(|| ungrouped(message))
        .or_else(|| unmatched(message))
        .or_else(|| misplaced(message))
        .or_else(|| unknown_syntax(message))
}

/// Returns the part of `text` between `before` and `after`.
fn between<'a>(text: &'a str, before: &str, after: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(before)?;
    rest.split_once(after).map(|(found, _)| found)
}

fn missing_function(message: &str) -> Option<String> {
    let call = between(message, "given name and argument types '", "'. You might")?;
    // The message contains an error of this crate, which already has PostgreSQL's text.
    if let Some(call) = between(message, "planning: function ", " does not exist") {
        return Some(format!("function {call} does not exist"));
    }
    let (name, given) = call.strip_suffix(')')?.split_once('(')?;
    let given: Vec<String> = types(given).into_iter().map(type_name).collect();
    let given = given.join(", ");
    Some(format!("function {name}({given}) does not exist"))
}

fn missing_operator(message: &str) -> Option<String> {
    let operation = match message.strip_prefix("Cannot coerce arithmetic expression ") {
        Some(rest) => rest.strip_suffix(" to valid types")?,
        None => {
            let rest = message.strip_prefix("Cannot infer common ")?;
            let (_, operation) = rest.split_once(" operation ")?;
            operation
        }
    };
    let (operator, (left, right)) = OPERATORS.iter().find_map(|operator| {
        let operands = operation.split_once(&format!(" {operator} "))?;
        Some((operator, operands))
    })?;
    let (left, right) = (type_name(left), type_name(right));
    Some(format!(
        "operator does not exist: {left} {operator} {right}"
    ))
}

fn missing_type(message: &str) -> Option<String> {
    let name = message.strip_prefix("Unsupported SQL type ")?;
    let name = match name.strip_prefix('"').and_then(|n| n.strip_suffix('"')) {
        Some(quoted) => quoted.to_owned(),
        None => name.to_lowercase(),
    };
    Some(names::no_type(&name))
}

/// Translates the errors for columns that GROUP BY does not contain.
pub fn ungrouped(message: &str) -> Option<String> {
    let column = between(
        message,
        "column \"",
        "\" must appear in the GROUP BY clause",
    )
    .or_else(|| between(message, "HAVING clause references: ", " must appear in"))?;
    // PostgreSQL does not name the namespace.
    let parts: Vec<&str> = column.split('.').collect();
    let column = match parts.as_slice() {
        [_, table, column] => format!("{table}.{column}"),
        _ => column.to_owned(),
    };
    Some(format!(
        "column \"{column}\" must appear in the GROUP BY clause or be used in an aggregate function"
    ))
}

/// Translates the errors for columns with different types, or different numbers of columns.
fn unmatched(message: &str) -> Option<String> {
    if let Some((operation, _)) = message.split_once(" queries have different number of columns") {
        let text = format!("each {operation} query must have the same number of columns");
        return Some(text);
    }
    if let Some(rest) = message.strip_prefix("Inconsistent data type across values list") {
        let left = type_name(between(rest, "Was ", " but found ")?);
        let (_, right) = rest.split_once(" but found ")?;
        let right = type_name(right);
        if left == right && left.ends_with("[]") {
            let text = "not supported: arrays with different numbers of dimensions in a column of \
                        VALUES; cast them to text";
            return Some(text.to_owned());
        }
        return Some(format!("VALUES types {left} and {right} cannot be matched"));
    }
    if let Some(rest) = message.strip_prefix("Recursive CTE '") {
        let (name, rest) = rest.split_once("' column ")?;
        let (column, rest) = rest.split_once(" has type ")?;
        let (first, rest) = rest.split_once(" in the non-recursive term but ")?;
        let (second, _) = rest.split_once(" in the recursive term")?;
        let (first, second) = (type_name(first), type_name(second));
        return Some(format!(
            "recursive query \"{name}\" column {column} has type {first} in non-recursive term but \
             type {second} overall"
        ));
    }
    if message.starts_with("Cannot create filter with non-boolean predicate ") {
        let (_, given) = message.rsplit_once(" returning ")?;
        let given = type_name(given);
        return Some(format!(
            "argument of WHERE or HAVING must be type boolean, not type {given}"
        ));
    }
    let rest = message.strip_prefix("Source table contains ")?;
    let (available, rest) = rest.split_once(" columns but only ")?;
    let (specified, _) = rest.split_once(' ')?;
    Some(format!(
        "table has {available} columns available but {specified} columns specified"
    ))
}

/// Translates the errors for functions and operators at places where they are not allowed.
fn misplaced(message: &str) -> Option<String> {
    if let Some(rest) = message.strip_prefix("Window function calls are not allowed in ") {
        let clause = rest.split(':').next().unwrap_or(rest);
        return Some(format!("window functions are not allowed in {clause}"));
    }
    for (kind, text) in [
        ("Window function '", "window functions are not allowed here"),
        (
            "Aggregate function '",
            "aggregate functions are not allowed here",
        ),
    ] {
        if message.starts_with(kind) && message.contains("' is not supported in this position") {
            return Some(text.to_owned());
        }
    }
    // Unknown functions are reported elsewhere, so this one is a window function without OVER.
    if let Some(name) = between(message, "Invalid function '", "'") {
        return Some(format!("window function {name} requires an OVER clause"));
    }
    // In `a.b`, DataFusion takes `a` for a column with fields. PostgreSQL takes it for a table.
    if let Some(names) = message.strip_prefix("could not parse compound identifier from [\"")
        && let [table, _] = names.split("\", \"").collect::<Vec<_>>().as_slice()
    {
        return Some(format!("missing FROM-clause entry for table \"{table}\""));
    }
    if message.starts_with("Cannot access field at argument ") {
        let of = type_name(between(message, ": type ", " is not Struct")?);
        return Some(format!(
            "column notation applied to type {of}, which is not a composite type"
        ));
    }
    if let Some(name) = between(message, "The window ", " is defined multiple times") {
        return Some(format!("window \"{name}\" is already defined"));
    }
    let operator =
        between(message, "Operator ", " is not yet supported").or_else(|| {
            match between(message, "Binary operator '", "' is not supported")? {
                "AtAt" => Some("@@"),
                other => Some(other),
            }
        })?;
    Some(format!("operator {operator} is not supported"))
}

/// Translates the errors for expressions that the planner does not support. DataFusion's messages
/// contain whole syntax trees, so the result names only the kind of the expression.
fn unknown_syntax(message: &str) -> Option<String> {
    let tree = message.strip_prefix("Unsupported ast node ")?;
    let tree = tree.strip_prefix("in sqltorel: ").unwrap_or(tree);
    if let Some((_, collation)) = tree.rsplit_once("collation: ObjectName(")
        && let Some(name) = between(collation, "value: \"", "\"")
    {
        return Some(names::unsupported_collation(name));
    }
    let kind = tree.split([' ', '(']).next().unwrap_or(tree);
    if kind == "Prefixed" {
        return Some("not supported: VARIADIC at this place".to_owned());
    }
    let feature = unsupported::of_name(&kind.to_ascii_lowercase());
    Some(feature.unwrap_or_else(|| format!("not supported: an expression of the kind {kind}")))
}

/// Splits a list of Arrow types, which may contain commas within parentheses.
fn types(list: &str) -> Vec<&str> {
    let (mut found, mut start, mut depth) = (Vec::new(), 0, 0_usize);
    for (at, character) in list.char_indices() {
        match character {
            '(' => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            ',' if depth == 0 => {
                found.push(list[start..at].trim());
                start = at + 1;
            }
            _ => {}
        }
    }
    let last = list[start..].trim();
    if !last.is_empty() {
        found.push(last);
    }
    found
}

/// Returns PostgreSQL's name for a type in a message of DataFusion.
fn type_name(arrow: &str) -> String {
    if let Some(item) = arrow
        .strip_prefix("List(")
        .and_then(|item| item.strip_suffix(')'))
    {
        // The name does not depend on the number of dimensions.
        return match item.starts_with("List(") {
            true => type_name(item),
            false => format!("{}[]", type_name(item)),
        };
    }
    let name = arrow.split('(').next().unwrap_or(arrow);
    match name {
        "Boolean" => "boolean",
        "Int8" | "Int16" => "smallint",
        "Int32" => "integer",
        "Int64" | "UInt64" => "bigint",
        "Float32" => "real",
        "Float64" => "double precision",
        "Utf8" | "LargeUtf8" | "Utf8View" => "text",
        "Binary" => "bytea",
        "LargeBinary" => "enum",
        "BinaryView" => "numeric",
        "Date32" => "date",
        "Time64" => "time without time zone",
        "Timestamp" if arrow.contains("UTC") => "timestamp with time zone",
        "Timestamp" => "timestamp without time zone",
        "Interval" => "interval",
        "Null" => "unknown",
        name if name.starts_with("Decimal") => "numeric",
        name if name.starts_with("Struct") => "record",
        _ => arrow,
    }
    .to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_have_postgresqls_texts() {
        for (message, expected) in [
            (
                "Function 'substr' failed to match any signature, errors: …. No function matches \
                 the given name and argument types 'substr(Decimal128(4, 2), Utf8)'. You might \
                 need to add explicit type casts.",
                "function substr(numeric, text) does not exist",
            ),
            (
                "Function 'sum' user-defined coercion failed with: Error during planning: function \
                 sum(text) does not exist. No function matches the given name and argument types \
                 'sum(Utf8)'. You might need to add explicit type casts.",
                "function sum(text) does not exist",
            ),
            (
                "Cannot coerce arithmetic expression Timestamp(µs, \"UTC\") - List(Int32) to valid \
                 types",
                "operator does not exist: timestamp with time zone - integer[]",
            ),
            (
                "Cannot infer common argument type for comparison operation Int64 IS DISTINCT FROM \
                 Boolean",
                "operator does not exist: bigint IS DISTINCT FROM boolean",
            ),
            (
                "Unsupported SQL type JSONPATH",
                "type \"jsonpath\" does not exist",
            ),
            (
                "Column in SELECT must be in GROUP BY or an aggregate function: While expanding \
                 wildcard, column \"demo.t.a\" must appear in the GROUP BY clause or must be part \
                 of an aggregate function, currently only \"min(t.a)\" appears",
                "column \"t.a\" must appear in the GROUP BY clause or be used in an aggregate \
                 function",
            ),
            (
                "Window function calls are not allowed in WHERE: 'rank() ROWS …'",
                "window functions are not allowed in WHERE",
            ),
            (
                "Invalid function 'rank'.\nDid you mean 'tanh'?",
                "window function rank requires an OVER clause",
            ),
            (
                "Unsupported ast node in sqltorel: Collate { expr: Identifier(Ident { value: \"a\" \
                 }), collation: ObjectName([Identifier(Ident { value: \"de_DE\" })]) }",
                "collation \"de_DE\" is not supported: texts are sorted by their bytes, as with \
                 COLLATE \"C\"",
            ),
            (
                "UNION queries have different number of columns",
                "each UNION query must have the same number of columns",
            ),
            (
                "Inconsistent data type across values list at row 1 column 0. Was Boolean but \
                 found Int64",
                "VALUES types boolean and bigint cannot be matched",
            ),
            (
                "Recursive CTE 'r' column 1 has type Int32 in the non-recursive term but \
                 Decimal128(10, 0) in the recursive term; cast it",
                "recursive query \"r\" column 1 has type integer in non-recursive term but type \
                 numeric overall",
            ),
            (
                "Source table contains 1 columns but only 2 names given as column alias",
                "table has 1 columns available but 2 columns specified",
            ),
        ] {
            assert_eq!(postgres(message).as_deref(), Some(expected));
        }
        assert_eq!(postgres("division by zero"), None);
    }
}
