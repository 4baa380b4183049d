//! Checks and converts the arguments of functions where DataFusion would convert them differently
//! than PostgreSQL.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef};
use datafusion::common::{DFSchema, Result};
use datafusion::functions::string::octet_length;
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{Expr, ScalarUDF};
use sql_functions::expr_types::ExprTypes;
use sql_functions::postgres::{self, Arg, ByRow, finite, midnight, type_name};
use sql_functions::refuse;
use sql_functions::values::{convert, enums, numerics};
use sql_functions::{bounded, time_zone};
use types::value::DataType;

use super::operands::Operand;
use super::{conversion, whole_literals};

/// Functions of DataFusion that take bytes. They must not receive the bytes that represent an enum
/// value or a NUMERIC.
const OF_BYTES: [&str; 9] = [
    "bit_length",
    "digest",
    "encode",
    "md5",
    "octet_length",
    "sha224",
    "sha256",
    "sha384",
    "sha512",
];

/// Functions that DataFusion would calculate with the precision of a REAL. PostgreSQL has them only
/// for DOUBLE PRECISION.
const WITHOUT_REAL_FORM: [&str; 25] = [
    "acos", "acosh", "asin", "asinh", "atan", "atan2", "atanh", "cbrt", "ceil", "cos", "cosh",
    "cot", "degrees", "exp", "floor", "ln", "log10", "radians", "round", "signum", "sin", "sinh",
    "sqrt", "tan", "tanh",
];

/// Functions of DataFusion that treat infinite times as ordinary numbers, and would return a wrong
/// result for them.
const OF_FINITE_TIMES: [&str; 6] = [
    "to_local_time",
    "to_timestamp_micros",
    "to_timestamp_millis",
    "to_timestamp_nanos",
    "to_timestamp_seconds",
    "to_unixtime",
];

/// Replaces `length` with `octet_length` if its argument is a BYTEA, which DataFusion would read as
/// text. Other functions stay unchanged.
pub fn for_bytes(function: Arc<ScalarUDF>, args: &[Expr], schema: &DFSchema) -> Arc<ScalarUDF> {
    match (function.name(), args) {
        ("character_length", [arg]) if Operand::of(arg, schema).is_bytes() => octet_length(),
        _ => function,
    }
}

/// Returns true for functions such as `format`, which write values as a cast to TEXT does. It is
/// false for their form with VARIADIC, whose array stands for several values.
pub fn formats_as_text(function: &ScalarUDF) -> bool {
    matches!(
        function.name(),
        "format" | "quote_literal" | "quote_nullable"
    ) && postgres::function(function.name(), None)
        .is_some_and(|plain| plain == *bounded::inner(function))
}

/// Converts the arrays and rows among the arguments to texts if the function [`formats_as_text`].
/// It would otherwise receive them as JSON.
///
/// # Errors
/// If a value cannot be cast to TEXT.
pub fn as_shown(function: &ScalarUDF, args: Vec<Expr>, schema: &DFSchema) -> Result<Vec<Expr>> {
    if !formats_as_text(function) {
        return Ok(args);
    }
    let text = Arc::new(convert::field("", DataType::Text, true));
    let shown = |arg: Expr| match arg.get_type(schema)?.is_nested() {
        true => conversion::conversion(arg, &text, false, schema),
        false => Ok(arg),
    };
    args.into_iter().map(shown).collect()
}

/// Converts the DECIMAL literals among the arguments of one of DataFusion's functions to DOUBLE if
/// the function takes a DOUBLE. Arrow's cast could miss the nearest one. Also converts the REALs
/// for the functions in [`WITHOUT_REAL_FORM`].
///
/// # Errors
/// If the function would convert a number, BOOLEAN, time or enum value to text, which PostgreSQL
/// never does without a cast.
pub fn as_taken(function: &ScalarUDF, args: Vec<Expr>, schema: &DFSchema) -> Result<Vec<Expr>> {
    let fields: Result<Vec<_>> = args.iter().map(|arg| arg.field(schema)).collect();
    let Ok(fields) = fields else { return Ok(args) };
    // The planner reports arguments that do not fit.
    let Ok(taken) = fields_with_udf(&fields, function) else {
        return Ok(args);
    };
    let types = |fields: &[FieldRef]| -> Vec<ArrowType> {
        fields.iter().map(|f| f.data_type().clone()).collect()
    };
    check_texts(function.name(), &types(&fields), &types(&taken))?;
    let args = args.into_iter().zip(&taken);
    let args = args.map(|(arg, taken)| match taken.data_type() {
        ArrowType::Float32 if WITHOUT_REAL_FORM.contains(&function.name()) => {
            conversion::to_double(arg)
        }
        ArrowType::Float32 | ArrowType::Float64 => conversion::as_double(arg),
        _ => arg,
    });
    Ok(args.collect())
}

fn check_texts(name: &str, given: &[ArrowType], taken: &[ArrowType]) -> Result<()> {
    let is_plain =
        |of: &ArrowType| of.is_numeric() || of.is_temporal() || *of == ArrowType::Boolean;
    let is_hidden = |of: &ArrowType| enums::is_enum(of) || numerics::is_numeric(of);
    let is_misread = |given: &ArrowType, taken: &ArrowType| {
        is_hidden(given) && (given != taken || OF_BYTES.contains(&name))
    };
    let mut pairs = given.iter().zip(taken);
    match pairs
        .any(|(given, taken)| (is_plain(given) && taken.is_string()) || is_misread(given, taken))
    {
        true => {
            let given: Vec<String> = given.iter().map(type_name).collect();
            refuse!(
                UndefinedFunction,
                "function {name}({}) does not exist",
                given.join(", ")
            )
        }
        false => Ok(()),
    }
}

/// Makes the functions in [`OF_FINITE_TIMES`] fail for infinite times, and converts the dates in
/// calls of `age` to timestamps. DataFusion's own conversion fails for infinite dates.
pub fn with_times(name: &str, args: Vec<Expr>, schema: &DFSchema) -> Vec<Expr> {
    let is_time = |of: &ArrowType| matches!(of, ArrowType::Timestamp(..) | ArrowType::Date32);
    let converted = |arg: Expr| match arg.get_type(schema) {
        Ok(of) if OF_FINITE_TIMES.contains(&name) && is_time(&of) => finite(arg),
        Ok(ArrowType::Date32) if name == "age" => midnight(arg, DataType::Timestamp),
        _ => arg,
    };
    args.into_iter().map(converted).collect()
}

/// If one argument of `age` is a DATETIME, converts the other times to the same type.
/// DataFusion would mix times in UTC with local times. This makes no difference if the time zone of
/// the session is UTC.
pub fn with_zone(name: &str, args: Vec<Expr>, schema: &DFSchema) -> Vec<Expr> {
    let is_instant = |arg: &Expr| {
        let of = arg.get_type(schema);
        of.is_ok_and(|of| convert::is_instant(&of))
    };
    if name != "age" || time_zone::is_utc() || !args.iter().any(is_instant) {
        return args;
    }
    let instant = |arg| conversion::to_type(arg, DataType::DateTime);
    // `age` counts months and days of local time.
    let local = |arg| conversion::to_type(instant(arg), DataType::Timestamp);
    args.into_iter().map(local).collect()
}

/// Converts the arguments of one of our functions: DECIMAL to DOUBLE, INT literals to BIGINT, and
/// string literals to times. The planner would add casts instead, which hide the literals that
/// determine the type of the result.
///
/// # Errors
/// Returns an error if a text column or expression is passed as a TIMESTAMP.
pub fn converted(function: &ScalarUDF, args: Vec<Expr>, schema: &DFSchema) -> Result<Vec<Expr>> {
    let types: Result<Vec<ArrowType>> = args.iter().map(|arg| arg.get_type(schema)).collect();
    let taken = types.and_then(|types| Ok((function.coerce_types(&types)?, types)));
    let Ok((taken, types)) = taken else {
        return Ok(args);
    };
    check_texts(function.name(), &types, &taken)?;
    let by_row = function.inner().downcast_ref::<ByRow>();
    let wanted = by_row.map_or(&[][..], |by_row| by_row.args_for(&types));
    for ((arg, given), wanted) in args.iter().zip(&types).zip(wanted) {
        if *wanted == Arg::Texts && given.is_string() && !matches!(arg, Expr::Literal(..)) {
            let name = function.name();
            return refuse!(
                UndefinedFunction,
                "function {name} takes an array of texts, such as ARRAY['a', 'b']"
            );
        }
    }
    let args = args.into_iter().zip(taken.iter().zip(&types));
    args.map(|(arg, (taken, given))| match taken {
        ArrowType::Timestamp(..) if given.is_string() && !matches!(arg, Expr::Literal(..)) => {
            let name = function.name();
            refuse!(
                UndefinedFunction,
                "function {name} does not accept text; cast it to TIMESTAMP"
            )
        }
        ArrowType::Timestamp(..) if given.is_string() => {
            let to = Arc::new(convert::field("", DataType::DateTime, true));
            conversion::conversion(arg, &to, false, schema)
        }
        taken @ ArrowType::Timestamp(..) if *given == ArrowType::Date32 => {
            let time = match convert::is_instant(taken) {
                true => DataType::DateTime,
                false => DataType::Timestamp,
            };
            Ok(midnight(arg, time))
        }
        taken if taken.is_floating() && given.is_decimal() => Ok(conversion::to_double(arg)),
        ArrowType::Int64 => Ok(whole_literals::widened(arg)),
        _ => Ok(arg),
    })
    .collect()
}
