//! PostgreSQL's functions that do not exist in DataFusion, or that behave differently there.
//!
//! Each function is a table of overloads. If none of them accepts the arguments, DataFusion's
//! function is called, unless its results would be wrong.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::{Expr, ScalarUDF};

use crate::any_types::AnyFunction;
use crate::by_row::Function;
use crate::lists::series;
use crate::numbers::{degrees, exact, math, number_format, numeric, powers};
use crate::regexes::{regex, regex_lists};
use crate::texts::{bytes, encoding, hash, patterns, quoting, text};
use crate::times::extract::EXTRACT;
use crate::times::{
    date_bin, dates, extract, interval_format, intervals, overlaps, parse_time, time_format,
    time_tz, ulid_at,
};
use crate::{any_types, booleans, interruptible, json, send};

use super::expr_types::ExprTypes;

pub use crate::by_row::{Arg, ByRow, Growth, each_row, type_name};
pub use crate::errors::external;
pub use crate::json::{OUTER_ROW, SET_ELEMENT as JSON_SET_ELEMENT};
pub use crate::lists::dimensions::{has_dimensions, with_dimensions};
pub use crate::lists::records::{is_record, record_text};
pub use crate::lists::series::{OR_EMPTY, POSITIONS, SERIES, SUBSCRIPTS};
pub use crate::numbers::decimal_math::{Moments, quotient, root};
pub use crate::numbers::exact::{KEY as NUMERIC_KEY, NEGATIVE as MINUS};
pub use crate::numbers::floats::checked_float;
pub use crate::numbers::int_series::typed as typed_rows;
pub use crate::regexes::regex::forget as forget_regexes;
pub use crate::texts::patterns::is_simple as is_simple_pattern;
pub use crate::texts::quoting::identifier as quote_ident;
pub use crate::texts::shown_text::shown_text;
pub use crate::texts::text::FULL_CHAR;
pub use crate::times::difference::difference;
pub use crate::times::infinite::{MIDNIGHT, finite, midnight};
pub use crate::times::interval_math::{
    out_of_range as interval_out_of_range, scaled as scaled_interval,
};
pub use crate::times::overlaps::OVERLAPS;
pub use crate::times::shift::shifted;

/// The start of the names that [`variadic`] returns.
const VARIADIC: &str = "$variadic_";

/// All overloads of all functions.
const FUNCTIONS: [&[Function]; 24] = [
    // These come before the functions of DOUBLE, which accept DECIMALs too.
    powers::FUNCTIONS,
    math::FUNCTIONS,
    degrees::FUNCTIONS,
    send::FUNCTIONS,
    booleans::FUNCTIONS,
    numeric::FUNCTIONS,
    exact::FUNCTIONS,
    text::FUNCTIONS,
    hash::FUNCTIONS,
    regex::FUNCTIONS,
    patterns::FUNCTIONS,
    encoding::FUNCTIONS,
    bytes::FUNCTIONS,
    dates::FUNCTIONS,
    date_bin::FUNCTIONS,
    time_tz::FUNCTIONS,
    ulid_at::FUNCTIONS,
    extract::FUNCTIONS,
    time_format::FUNCTIONS,
    interval_format::FUNCTIONS,
    number_format::FUNCTIONS,
    parse_time::FUNCTIONS,
    json::FUNCTIONS,
    json::PATH_FUNCTIONS,
];

/// All functions that accept arguments of any type.
const ANY_FUNCTIONS: [&[AnyFunction]; 12] = [
    json::LAX_FUNCTIONS,
    json::WRITTEN_FUNCTIONS,
    json::ANY_FUNCTIONS,
    json::ASSIGNING_FUNCTIONS,
    json::CHOOSING_FUNCTIONS,
    json::PATH_LISTS,
    exact::CHOOSING_FUNCTIONS,
    intervals::CHOOSING_FUNCTIONS,
    overlaps::FUNCTIONS,
    quoting::FUNCTIONS,
    regex_lists::FUNCTIONS,
    any_types::FUNCTIONS,
];

/// Functions of [`ANY_FUNCTIONS`] whose first argument is JSON.
const OF_JSON: [&str; 11] = [
    "json_extract_path",
    "json_extract_path_text",
    "jsonb_extract_path",
    "jsonb_extract_path_text",
    "$json_elements",
    "$json_element_texts",
    "$json_names",
    "$json_values",
    "$json_value_texts",
    "$json_path_items",
    "$json_path_items_tz",
];

/// Aliases of DataFusion's functions that do not exist in PostgreSQL. They are hidden, because
/// functions with these names in other databases use other templates: MySQL's `date_format` uses
/// `%Y` for the year, for example.
pub const HIDDEN_ALIASES: [&str; 1] = ["date_format"];

/// Functions that must not call DataFusion's function for arguments that they do not accept,
/// because its results would be wrong.
const ONLY_OURS: [&str; 8] = [
    "to_char",
    "timezone",
    "date_bin",
    "encode",
    "regexp_count",
    "regexp_instr",
    "regexp_like",
    "regexp_replace",
];

/// Functions that can be called with VARIADIC, and their numbers of arguments before it. `concat`
/// and `concat_ws` are `array_to_string` then.
const OF_VARIADIC: [(&str, usize); 11] = [
    ("format", 1),
    ("json_build_array", 0),
    ("json_build_object", 0),
    ("json_extract_path", 1),
    ("json_extract_path_text", 1),
    ("jsonb_build_array", 0),
    ("jsonb_build_object", 0),
    ("jsonb_extract_path", 1),
    ("jsonb_extract_path_text", 1),
    ("num_nonnulls", 0),
    ("num_nulls", 0),
];

/// Returns our function of this name, or None if there is none. It calls `fallback`, DataFusion's
/// function, for arguments that it does not accept.
///
/// `name` is the name in the statement. It can be an alias, such as `pow` for `power`.
pub fn function(name: &str, fallback: Option<&Arc<ScalarUDF>>) -> Option<ScalarUDF> {
    let name = match name {
        "pow" => "power",
        "ceiling" => "ceil",
        "substring" => "substr",
        "trim" => "btrim",
        "json_array_length" => "jsonb_array_length",
        "json_typeof" => "jsonb_typeof",
        other => other,
    };
    let mut of_any = ANY_FUNCTIONS.into_iter().flatten();
    if let Some(name) = name.strip_prefix(VARIADIC) {
        return of_any.find(|f| f.name == name).map(any_types::variadic);
    }
    if let Some(function) = of_any.find(|f| f.name == name) {
        return Some(any_types::udf(function));
    }
    if let Some(function) = series::function(name) {
        return Some(function);
    }
    let all = FUNCTIONS.into_iter().flatten();
    let overloads: Vec<&'static Function> = all.filter(|f| f.name == name).collect();
    let of_intervals = intervals::udf(name);
    let Some(first) = overloads.first() else {
        return of_intervals;
    };
    let name = first.name;
    let fallback = fallback.filter(|_| !ONLY_OURS.contains(&name)).cloned();
    let fallback = of_intervals.map(Arc::new).or(fallback);
    let function = ByRow::new(name, overloads, fallback);
    Some(ScalarUDF::new_from_impl(function))
}

/// Returns the name of the function for calls such as `format('%s', VARIADIC array)`, in which
/// `before` arguments precede VARIADIC. Returns `None` if `name` does not support such calls.
pub fn variadic(name: &str, before: usize) -> Option<String> {
    let is_known = OF_VARIADIC.contains(&(name, before));
    is_known.then(|| format!("{VARIADIC}{name}"))
}

/// Converts JSON to the format of JSONB.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if it nests too deeply or has a number with a very large exponent.
pub fn to_jsonb(json: &str) -> types::Result<String> {
    json::Json::parse(json)?.to_text()
}

/// Returns a text with the same order as a JSON value. Equal values have the same text.
///
/// # Errors
/// As [`to_jsonb`].
pub fn json_key(json: &str) -> types::Result<String> {
    json::sort_key(&json::Json::parse(json)?)
}

/// Returns an expression for a number with the same order as an interval.
pub fn interval_key(interval: Expr) -> Option<Expr> {
    let function = intervals::udf("$interval_key")?;
    Some(function.call(vec![interval]))
}

/// Replaces a function that DataFusion's planner calls by itself, such as `date_part` for EXTRACT
/// or `array_has_all` for `@>`, with ours.
pub fn replace(function: Arc<ScalarUDF>) -> Arc<ScalarUDF> {
    if function.name() != "date_part" || is_ours(&function) {
        return interruptible::function(function);
    }
    let ours = self::function("date_part", Some(&function)).map_or(function, Arc::new);
    self::function(EXTRACT, Some(&ours)).map_or(ours, Arc::new)
}

/// Returns true for one of our functions. It converts its arguments itself, if necessary.
pub fn is_ours(function: &ScalarUDF) -> bool {
    function.inner().is::<ByRow>() || takes_any_types(function)
}

/// Returns true for one of our functions that accepts arguments of any type.
pub fn takes_any_types(function: &ScalarUDF) -> bool {
    any_types::is_any(function)
}

/// Returns the positions of the arguments that one of our functions takes as JSON.
pub fn json_arguments(function: &ScalarUDF, args: &[Expr], schema: &DFSchema) -> Vec<usize> {
    if function.name() == "jsonb_set_lax" {
        return vec![0, 2];
    }
    if OF_JSON.contains(&function.name()) || function.name().starts_with("$written_") {
        return vec![0];
    }
    let types: Result<Vec<ArrowType>> = args.iter().map(|arg| arg.get_type(schema)).collect();
    match (function.inner().downcast_ref::<ByRow>(), types) {
        (Some(by_row), Ok(types)) if !function.name().starts_with('$') => {
            let taken = by_row.args_for(&types).iter().enumerate();
            taken
                .filter(|(_, arg)| **arg == Arg::Json)
                .map(|(at, _)| at)
                .collect()
        }
        _ => Vec::new(),
    }
}
