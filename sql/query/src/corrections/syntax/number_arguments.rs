//! Finds the arguments of functions that must be numbers, such as the second one of `left`, and a
//! few that must be booleans or times.
//!
//! In PostgreSQL, a string literal or a parameter without a type gets the type of its argument.
//! Many drivers send all parameters in this way. DataFusion would take them for texts.

use sql_syntax::names;
use sqlparser::ast::{
    DataType, ExactNumberInfo, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments,
    ObjectName, TableFactor, TimezoneInfo, UnaryOperator, Value,
};

use super::params::position;

const INT: DataType = DataType::Int(None);
const NUMERIC: DataType = DataType::Numeric(ExactNumberInfo::None);
const DOUBLE: DataType = DataType::DoublePrecision;

/// Functions with one argument, for which PostgreSQL prefers DOUBLE PRECISION.
const OF_DOUBLE: [&str; 25] = [
    "abs",
    "acos",
    "asin",
    "atan",
    "cbrt",
    "ceil",
    "ceiling",
    "cos",
    "cot",
    "degrees",
    "exp",
    "floor",
    "ln",
    "log",
    "log10",
    "pg_sleep",
    "radians",
    "round",
    "setseed",
    "sign",
    "sin",
    "sqrt",
    "tan",
    "to_timestamp",
    "trunc",
];

/// Functions whose second argument is an INT.
const SECOND_IS_INT: [&str; 15] = [
    "array_length",
    "array_lower",
    "array_upper",
    "generate_subscripts",
    "get_bit",
    "get_byte",
    "left",
    "lpad",
    "mod",
    "repeat",
    "right",
    "round",
    "rpad",
    "trim_array",
    "trunc",
];

/// Returns the arguments of a call that must not be texts, with their types.
pub fn of_expr(expr: &mut Expr) -> Vec<(&mut Expr, DataType)> {
    let counts = match expr {
        Expr::Function(Function {
            name,
            args: FunctionArguments::List(list),
            ..
        }) => return of_call(name, &mut list.args),
        Expr::Substring {
            substring_from: from,
            substring_for: length,
            shorthand,
            ..
        } => {
            // `substring` also takes a pattern and an escape character, but `substr` does not.
            let mut given = from.iter().chain(length.iter());
            match *shorthand || given.any(|value| is_integer(value)) {
                true => [from.as_deref_mut(), length.as_deref_mut()],
                false => [None, None],
            }
        }
        Expr::Overlay {
            overlay_from: from,
            overlay_for: length,
            ..
        } => [Some(&mut **from), length.as_deref_mut()],
        _ => [None, None],
    };
    let counts = counts.into_iter().flatten();
    counts.map(|count| (count, INT)).collect()
}

/// Same as [`of_expr`], for a function in FROM.
pub fn of_table(factor: &mut TableFactor) -> Vec<(&mut Expr, DataType)> {
    match factor {
        TableFactor::Table {
            name,
            args: Some(list),
            ..
        } => of_call(name, &mut list.args),
        TableFactor::Function { name, args, .. } => of_call(name, args),
        _ => Vec::new(),
    }
}

fn of_call<'a>(name: &ObjectName, args: &'a mut [FunctionArg]) -> Vec<(&'a mut Expr, DataType)> {
    let Some(function) = names::last_part(name) else {
        return Vec::new();
    };
    let call = Call {
        function: &function,
        count: args.len(),
        is_of_integers: function == "generate_series" && is_of_integers(args),
    };
    let typed = args.iter_mut().enumerate().map(|(at, arg)| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => {
            let of = match function.as_str() {
                "mod" if has_point_or_exponent(value) => NUMERIC,
                // For a string literal, `date` is a cast.
                "date" if position(value).is_some() => {
                    DataType::Timestamp(None, TimezoneInfo::WithTimeZone)
                }
                _ => call.type_at(at)?,
            };
            Some((value, of))
        }
        FunctionArg::Named {
            name,
            arg: FunctionArgExpr::Expr(value),
            ..
        } if function == "make_interval" => {
            let is_seconds = names::fold(name) == "secs";
            Some((value, if is_seconds { DOUBLE } else { INT }))
        }
        _ => None,
    });
    typed.flatten().collect()
}

/// The properties of a call that determine the types of its arguments.
struct Call<'a> {
    function: &'a str,
    /// Number of arguments.
    count: usize,
    /// True for a call of `generate_series` that returns integers.
    is_of_integers: bool,
}

impl Call<'_> {
    /// Returns the type of the argument at this position, or `None` if it may be a text.
    fn type_at(&self, position: usize) -> Option<DataType> {
        Some(match (self.function, position) {
            (function, 0) if self.count == 1 && OF_DOUBLE.contains(&function) => DOUBLE,
            ("round" | "trunc", 0) => NUMERIC,
            ("width_bucket", 1 | 2) if self.count == 4 => NUMERIC,
            ("current_setting", 1)
            | ("setval", 2)
            | ("jsonb_insert" | "jsonb_set" | "jsonb_set_lax", 3) => DataType::Boolean,
            ("setval", 1) => DataType::BigInt(None),
            ("make_time", 2)
            | ("percentile_cont", 0)
            | ("make_timestamp" | "make_timestamptz", 5)
            | ("make_interval", 6) => DOUBLE,
            (function, 1) if SECOND_IS_INT.contains(&function) => INT,
            _ if self.is_of_integers => INT,
            ("chr" | "make_date" | "make_time" | "make_interval" | "ntile", _)
            | ("make_timestamp" | "make_timestamptz", 0..5)
            | ("substr" | "set_bit" | "set_byte", 1 | 2)
            | ("split_part", 2)
            | ("width_bucket", 3) => INT,
            _ => return None,
        })
    }
}

/// Returns true if an argument is an integer literal, and the others have no type of their own or
/// are such literals too.
fn is_of_integers(args: &[FunctionArg]) -> bool {
    let mut has_integer = false;
    for arg in args {
        match arg {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) if is_integer(value) => {
                has_integer = true;
            }
            FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Value(literal)))
                if !matches!(literal.value, Value::Number(..)) => {}
            _ => return false,
        }
    }
    has_integer
}

fn is_integer(expr: &Expr) -> bool {
    match expr {
        Expr::UnaryOp {
            op: UnaryOperator::Minus,
            expr,
        } => is_integer(expr),
        Expr::Value(literal) => {
            matches!(&literal.value, Value::Number(digits, _) if digits.parse::<i32>().is_ok())
        }
        _ => false,
    }
}

/// Returns true for a string literal with a decimal point or an exponent.
fn has_point_or_exponent(expr: &Expr) -> bool {
    let Expr::Value(literal) = expr else {
        return false;
    };
    matches!(&literal.value, Value::SingleQuotedString(text) if text.contains(['.', 'e', 'E']))
}
