//! Gives errors of DataFusion the SQLSTATE and the text that PostgreSQL has for them.
//!
//! DataFusion has no codes for these errors, so this module recognises their texts. No other file
//! may do that. A text that it does not know only loses the names of DataFusion and Arrow.
//!
//! Only the beginning of a message decides what kind of error it is. The rest can contain names and
//! values, in which a user can write anything.

use datafusion::common::{DataFusionError, SchemaError};
use sql_syntax::{names, unsupported};
use types::SqlState::{
    self, CardinalityViolation, DatetimeOverflow, DivisionByZero, GroupingError,
    InvalidColumnReference, InvalidText, NumberOutOfRange, SyntaxError, TypeMismatch,
    UndefinedFunction, UndefinedObject, UndefinedTable, Unsupported, WindowingError,
    WrongObjectType,
};
use types::{Error, ErrorCode};

use super::engine_names::{in_sql_terms, type_name};

/// Beginnings of DataFusion's messages, and PostgreSQL's texts for them. The rest of such a message
/// only helps developers of DataFusion.
const STARTS: &[(&str, SqlState, &str)] = &[
    (
        "Aggregate function calls cannot be nested",
        GroupingError,
        "aggregate function calls cannot be nested",
    ),
    (
        "Window function calls cannot be nested",
        WindowingError,
        "window function calls cannot be nested",
    ),
    (
        "Aggregate functions are not allowed in the WHERE clause",
        GroupingError,
        "aggregate functions are not allowed in WHERE",
    ),
    (
        "Window function calls are not allowed in JOIN ON",
        WindowingError,
        "window functions are not allowed in JOIN conditions",
    ),
    (
        "Window function calls are not allowed in filter predicates",
        WindowingError,
        "window functions are not allowed in WHERE",
    ),
    (
        "Inconsistent data length across values list",
        SyntaxError,
        "VALUES lists must all be the same length",
    ),
    (
        "Inconsistent metadata across values list",
        TypeMismatch,
        "VALUES types cannot be matched; cast the values of each column to one type",
    ),
    (
        "Physical plan does not support logical expression",
        Unsupported,
        "not supported: a subquery or row in this position",
    ),
    (
        "There is only support Literal types for field",
        Unsupported,
        "not supported: this argument of a window function, unless it is a constant",
    ),
    (
        "Unsupported LIMIT expression",
        Unsupported,
        "not supported: a LIMIT that is not a constant or a parameter",
    ),
    (
        "Unsupported OFFSET expression",
        Unsupported,
        "not supported: an OFFSET that is not a constant or a parameter",
    ),
    (
        "Correlated scalar subquery ",
        Unsupported,
        "not supported: this form of a subquery that uses columns of an outer query",
    ),
    (
        "In/Exist/SetComparison subquery can only be used",
        Unsupported,
        "not supported: IN, EXISTS, ANY or ALL with a subquery in this position",
    ),
    (
        "Unnest should be rewritten",
        Unsupported,
        "not supported: a set-returning function in this position",
    ),
    (
        "Unsupported Interval Expression",
        Unsupported,
        "not supported: these fields after an INTERVAL",
    ),
    (
        "Scalar subquery returned more than one row",
        CardinalityViolation,
        "more than one row returned by a subquery used as an expression",
    ),
    (
        "Nested comparison: ",
        Unsupported,
        "not supported: comparing rows in this position; compare their values",
    ),
    (
        "Unsupported CAST from Struct(",
        Unsupported,
        "not supported: rows of different types in one column; list their values instead",
    ),
    (
        "RANGE window frames are not supported for ORDER BY type Struct(",
        Unsupported,
        "not supported: a row in the ORDER BY of a window; list its values instead",
    ),
    (
        "Too many columns! The subquery",
        SyntaxError,
        "subquery must return only one column",
    ),
    (
        "AvgAccumulator for (Null",
        UndefinedFunction,
        "function avg(unknown) is not unique",
    ),
    ("Divide by zero error", DivisionByZero, "division by zero"),
    (
        "Overflow happened on: ",
        NumberOutOfRange,
        "value out of range: overflow",
    ),
    (
        "Unable to represent ",
        DatetimeOverflow,
        "interval out of range",
    ),
];

/// Beginnings of DataFusion's other messages, which keep their text, by their states.
const KEPT: [(SqlState, &[&str]); 2] = [
    (
        Unsupported,
        &[
            "AVG(DISTINCT) for ",
            "Casting from ",
            "Data type ",
            "Date part '",
            "Fractional calendar units ",
            "HAVING and QUALIFY expressions that reference aliases ",
            "Negative scale ",
            "Not yet implemented: ",
            "Qualified wildcard with expression ",
            "RANGE window frames ",
            "RANGE with offset PRECEDING/FOLLOWING is not supported",
            "Sort not supported ",
            "Tuple expressions ",
        ],
    ),
    (
        NumberOutOfRange,
        &[
            "DATE_BIN month ",
            "DATE_BIN result timestamp ",
            "DATE_BIN timestamp ",
            "Day value '",
            "Hour value '",
            "Minute value '",
            "Month value '",
            "Second value '",
            "Timestamp ",
            "value of ",
        ],
    ),
];

/// Beginnings of the messages about arguments that do not fit a function.
const OF_ARGUMENTS: [&str; 5] = [
    "Failed to coerce arguments ",
    "For function '",
    "Function '",
    "The function '",
    "function '",
];

/// Beginnings of the messages about operands that do not fit an operator.
const OF_OPERANDS: [&str; 2] = ["Cannot get result type for ", "Cannot infer common "];

/// Returns the error for a message of DataFusion or Arrow.
pub fn error(code: ErrorCode, message: &str) -> Error {
    let message = clean(message);
    if let Some(mut known) = postgres(&message) {
        known.code = code;
        return known;
    }
    let kept = KEPT.iter().find(|(_, starts)| has_start(&message, starts));
    let state = kept.map_or(SqlState::of(code), |(state, _)| *state);
    state.error(code, in_sql_terms(&message))
}

/// Returns the error for a message about something that DataFusion has not implemented.
pub fn unsupported(message: &str) -> Error {
    let message = clean(message);
    let other = || Unsupported.invalid(format!("not supported: {}", in_sql_terms(&message)));
    postgres(&message).unwrap_or_else(other)
}

/// Returns the error for a message that DataFusion takes for a bug. Some of these are mistakes in
/// the statement.
pub fn internal(message: &str) -> Error {
    let message = clean(message);
    let error = Error::new(ErrorCode::InternalError, in_sql_terms(&message));
    match has_start(
        &message,
        &["Failed to coerce types ", "Unavailable default cast "],
    ) {
        true => TypeMismatch.invalid(error.message),
        false => error,
    }
}

/// Returns true if the error reports that two result columns have the same name, which SQL allows.
pub fn is_duplicate_name(error: &DataFusionError) -> bool {
    match error.find_root() {
        DataFusionError::Plan(message) => {
            word_before(message, " require unique expression names").is_some()
        }
        DataFusionError::SchemaError(error, _) => matches!(
            **error,
            SchemaError::DuplicateQualifiedField { .. }
                | SchemaError::DuplicateUnqualifiedField { .. }
                | SchemaError::AmbiguousReference { .. }
        ),
        _ => false,
    }
}

/// Returns the error for a reference to a table that is not in FROM.
pub fn missing_table(name: &str) -> DataFusionError {
    DataFusionError::External(Box::new(no_table(name)))
}

fn no_table(name: &str) -> Error {
    let message = format!("missing FROM-clause entry for table \"{name}\"");
    UndefinedTable.invalid(message).of_table(name)
}

/// Returns true if a query failed because GROUP BY does not contain a column.
pub fn is_ungrouped(error: &DataFusionError) -> bool {
    matches!(error.find_root(), DataFusionError::Plan(message) if ungrouped(message).is_some())
}

/// A column to which the two terms of a recursive query give different types.
pub struct RecursiveColumn<'a> {
    /// The name of the query.
    pub query: &'a str,
    /// The number of the column, from 1.
    pub number: usize,
    /// PostgreSQL's names of the types in the non-recursive and the recursive term.
    pub types: (String, String),
}

/// Returns the column of a recursive query that an error is about.
pub fn recursive_column(error: &DataFusionError) -> Option<RecursiveColumn<'_>> {
    match error.find_root() {
        DataFusionError::Plan(message) => of_recursion(message),
        _ => None,
    }
}

fn of_recursion(message: &str) -> Option<RecursiveColumn<'_>> {
    let rest = message.strip_prefix("Recursive CTE '")?;
    let (query, rest) = rest.split_once("' column ")?;
    let (number, rest) = rest.split_once(" has type ")?;
    let (first, rest) = rest.split_once(" in the non-recursive term but ")?;
    let (second, _) = rest.split_once(" in the recursive term")?;
    Some(RecursiveColumn {
        query,
        number: number.parse().ok()?,
        types: (type_name(first), type_name(second)),
    })
}

/// Removes the prefixes that DataFusion and Arrow add to their messages, the backtrace, and the
/// request for a bug report.
pub fn clean(message: &str) -> String {
    const PREFIXES: [&str; 12] = [
        "Error during planning: ",
        "Execution error: ",
        "SQL error: ",
        "Schema error: ",
        "Arrow error: ",
        "Cast error: ",
        "Parser error: ",
        "Compute error: ",
        "Invalid argument error: ",
        "Arithmetic overflow: ",
        "Optimizer rule 'simplify_expressions' failed",
        "Internal error: ",
    ];
    let ends = ["\n\nbacktrace:", ".\nThis issue was likely caused"];
    let end = ends.iter().filter_map(|end| message.find(end)).min();
    let mut rest = message[..end.unwrap_or(message.len())].trim();
    while let Some(shorter) = PREFIXES.iter().find_map(|prefix| rest.strip_prefix(prefix)) {
        rest = shorter.trim_start();
    }
    rest.to_owned()
}

/// Returns PostgreSQL's error for a message of DataFusion, or `None` if the message is not known.
fn postgres(message: &str) -> Option<Error> {
    if let Some((_, state, text)) = STARTS.iter().find(|(start, ..)| message.starts_with(start)) {
        return Some(state.invalid(*text));
    }
    if let Some(rest) = message.strip_prefix("Invalid input syntax ") {
        return Some(InvalidText.invalid(format!("invalid input syntax {rest}")));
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

/// Returns the part of `text` between `start`, with which it must begin, and `after`.
fn following<'a>(text: &'a str, start: &str, after: &str) -> Option<&'a str> {
    let rest = text.strip_prefix(start)?;
    rest.split_once(after).map(|(found, _)| found)
}

fn has_start(text: &str, starts: &[&str]) -> bool {
    starts.iter().any(|start| text.starts_with(start))
}

/// Returns the first word of `text` if `rest` follows it.
fn word_before<'a>(text: &'a str, rest: &str) -> Option<&'a str> {
    let (word, others) = text.split_at(text.find(' ')?);
    others.starts_with(rest).then_some(word)
}

fn missing_function(message: &str) -> Option<Error> {
    if !has_start(message, &OF_ARGUMENTS) && word_before(message, " does not support ").is_none() {
        return None;
    }
    let call = between(message, "given name and argument types '", "'. You might")?;
    // The message contains an error of this crate, which already has PostgreSQL's text.
    if let Some(call) = between(message, "INVALID_SQL: function ", " does not exist") {
        return Some(UndefinedFunction.invalid(format!("function {call} does not exist")));
    }
    let (name, given) = call.strip_suffix(')')?.split_once('(')?;
    let given: Vec<String> = types(given).into_iter().map(type_name).collect();
    let given = given.join(", ");
    Some(UndefinedFunction.invalid(format!("function {name}({given}) does not exist")))
}

fn missing_operator(message: &str) -> Option<Error> {
    let rest = match message.strip_prefix("Cannot coerce arithmetic expression ") {
        Some(rest) => rest.strip_suffix(" to valid types")?,
        None if has_start(message, &OF_OPERANDS) => message.split_once(" operation ")?.1,
        None => return None,
    };
    let rest = in_sql_terms(rest);
    let operation = rest.split(": ").next().unwrap_or(&rest);
    Some(UndefinedFunction.invalid(format!("operator does not exist: {operation}")))
}

fn missing_type(message: &str) -> Option<Error> {
    let name = message.strip_prefix("Unsupported SQL type ")?;
    let name = match name.starts_with('"') {
        true => name.replace('"', ""),
        false => name.to_lowercase(),
    };
    Some(names::no_type(&name))
}

/// Translates the errors for columns that GROUP BY does not contain.
fn ungrouped(message: &str) -> Option<Error> {
    let column = match message.strip_prefix("Column in ") {
        Some(rest) => between(rest, "column \"", "\" must appear in the GROUP BY clause")?,
        None => following(message, "HAVING clause references: ", " must appear in")?,
    };
    // PostgreSQL does not name the namespace.
    let parts: Vec<&str> = column.split('.').collect();
    let column = match parts.as_slice() {
        [_, table, column] => format!("{table}.{column}"),
        _ => column.to_owned(),
    };
    Some(GroupingError.invalid(format!(
        "column \"{column}\" must appear in the GROUP BY clause or be used in an aggregate function"
    )))
}

/// Translates the errors for columns with different types, or different numbers of columns.
fn unmatched(message: &str) -> Option<Error> {
    if let Some(operation) = word_before(message, " queries have different number of columns") {
        let text = format!("each {operation} query must have the same number of columns");
        return Some(SyntaxError.invalid(text));
    }
    if let Some(rest) = message.strip_prefix("Inconsistent data type across values list") {
        let left = type_name(between(rest, "Was ", " but found ")?);
        let (_, right) = rest.split_once(" but found ")?;
        let right = type_name(right);
        if left == right && left.ends_with("[]") {
            let text = "not supported: arrays with different numbers of dimensions in a column of \
                        VALUES; cast them to text";
            return Some(Unsupported.invalid(text));
        }
        return Some(
            TypeMismatch.invalid(format!("VALUES types {left} and {right} cannot be matched")),
        );
    }
    if let Some(column) = of_recursion(message) {
        let (name, (first, second), column) = (column.query, column.types, column.number);
        return Some(TypeMismatch.invalid(format!(
            "recursive query \"{name}\" column {column} has type {first} in non-recursive term but \
             type {second} overall"
        )));
    }
    if message.starts_with("Cannot create filter with non-boolean predicate ") {
        let (_, given) = message.rsplit_once(" returning ")?;
        let given = type_name(given);
        return Some(TypeMismatch.invalid(format!(
            "argument of WHERE or HAVING must be type boolean, not type {given}"
        )));
    }
    let rest = message.strip_prefix("Source table contains ")?;
    let (available, rest) = rest.split_once(" columns but only ")?;
    let (specified, _) = rest.split_once(' ')?;
    Some(InvalidColumnReference.invalid(format!(
        "table has {available} columns available but {specified} columns specified"
    )))
}

/// Translates the errors for functions and operators at places where they are not allowed.
fn misplaced(message: &str) -> Option<Error> {
    if let Some(rest) = message.strip_prefix("Window function calls are not allowed in ") {
        let clause = rest.split(':').next().unwrap_or(rest);
        return Some(
            WindowingError.invalid(format!("window functions are not allowed in {clause}")),
        );
    }
    for (kind, state, text) in [
        (
            "Window function '",
            WindowingError,
            "window functions are not allowed here",
        ),
        (
            "Aggregate function '",
            GroupingError,
            "aggregate functions are not allowed here",
        ),
    ] {
        if message.starts_with(kind) && message.contains("' is not supported in this position") {
            return Some(state.invalid(text));
        }
    }
    // Unknown functions are reported elsewhere, so this one is a window function without OVER.
    if let Some(name) = following(message, "Invalid function '", "'") {
        return Some(
            WrongObjectType.invalid(format!("window function {name} requires an OVER clause")),
        );
    }
    // In `a.b`, DataFusion takes `a` for a column with fields. PostgreSQL takes it for a table.
    if let Some(names) = message.strip_prefix("could not parse compound identifier from [\"")
        && let [table, _] = names.split("\", \"").collect::<Vec<_>>().as_slice()
    {
        return Some(no_table(table));
    }
    if message.starts_with("Cannot access field at argument ") {
        let of = type_name(between(message, ": type ", " is not Struct")?);
        return Some(WrongObjectType.invalid(format!(
            "column notation applied to type {of}, which is not a composite type"
        )));
    }
    if let Some(rest) = message.strip_prefix("The window ") {
        if let Some(name) = rest.strip_suffix(" is not defined!") {
            let name = name.trim_matches('"');
            return Some(UndefinedObject.invalid(format!("window \"{name}\" does not exist")));
        }
        let name = rest.strip_suffix(" is defined multiple times!")?;
        let name = name.trim_matches('"');
        return Some(WindowingError.invalid(format!("window \"{name}\" is already defined")));
    }
    let operator = following(message, "Operator ", " is not yet supported")
        .or_else(|| following(message, "Binary operator '", "' is not supported"))?;
    let operator = in_sql_terms(operator);
    Some(Unsupported.invalid(format!("operator {operator} is not supported")))
}

/// Translates the errors for expressions that the planner does not support. DataFusion's messages
/// contain whole syntax trees, so the result names only the kind of the expression.
fn unknown_syntax(message: &str) -> Option<Error> {
    let tree = message.strip_prefix("Unsupported ast node ")?;
    let tree = tree.strip_prefix("in sqltorel: ").unwrap_or(tree);
    if let Some((_, collation)) = tree.rsplit_once("collation: ObjectName(")
        && let Some(name) = between(collation, "value: \"", "\"")
    {
        return Some(Unsupported.invalid(names::unsupported_collation(name)));
    }
    let kind = tree.split([' ', '(']).next().unwrap_or(tree);
    if kind == "Prefixed" {
        return Some(Unsupported.invalid("not supported: VARIADIC at this place"));
    }
    let feature = unsupported::of_name(&kind.to_ascii_lowercase());
    let other = || format!("not supported: an expression of the kind {kind}");
    Some(Unsupported.invalid(feature.unwrap_or_else(other)))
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
                "Function 'sum' user-defined coercion failed with: External error: INVALID_SQL: \
                 function sum(text) does not exist. No function matches the given name and \
                  argument types \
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
            assert_eq!(postgres(message).unwrap().message, expected);
        }
        assert_eq!(postgres("division by zero"), None);
    }

    #[test]
    fn a_name_in_a_message_does_not_choose_its_state() {
        let kept = KEPT.iter().flat_map(|(_, starts)| starts.iter().copied());
        let starts = STARTS.iter().map(|(start, ..)| *start).chain(kept);
        for name in starts.chain([
            "out of range",
            "not supported",
            "Invalid function 'f'",
            "Operator + is not yet supported",
            "Function 'f'. given name and argument types 'f()'. You might",
            "Column in SELECT column \"a\" must appear in the GROUP BY clause",
            "The window w is not defined!",
            "UNION queries have different number of columns",
        ]) {
            let message = format!("Invalid qualifier \"{}\"", name.trim_end());
            let error = error(ErrorCode::InvalidSql, &message);
            assert_eq!(error, Error::new(ErrorCode::InvalidSql, message));
        }
    }
}
