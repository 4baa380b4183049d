//! Implements `string_agg` of BYTEAs: it joins their hexadecimal digits, which are then decoded.

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::{Expr, cast, lit};
use sql_functions::expr_types::ExprTypes;
use types::value::DataType;

use super::conversion::to_type;
use super::json_syntax::call;

/// The function that returns the digits of a BYTEA.
const DIGITS: &str = "$hex";

/// Converts the arguments of an aggregate to digits if it joins BYTEAs.
///
/// # Errors
/// Never, because there is a function that returns the digits.
pub fn encode(name: &str, args: &mut [Expr], order: &mut [Sort], schema: &DFSchema) -> Result<()> {
    let ("string_agg", [value, separator]) = (name, args) else {
        return Ok(());
    };
    if value.get_type(schema)? != ArrowType::Binary {
        return Ok(());
    }
    let digits = call(DIGITS, vec![value.clone()])?;
    // With DISTINCT, the keys must be arguments. The digits have the order of the bytes.
    for key in order.iter_mut().filter(|key| key.expr == *value) {
        key.expr = digits.clone();
    }
    *value = digits;
    *separator = call(
        DIGITS,
        vec![to_type(std::mem::take(separator), DataType::Bytes)],
    )?;
    Ok(())
}

/// Returns true for a call whose arguments [`encode`] has converted.
pub fn is_encoded(function: &Expr) -> bool {
    let (name, args) = match function {
        Expr::Alias(alias) => return is_encoded(&alias.expr),
        Expr::AggregateFunction(call) => (call.func.name(), &call.params.args),
        Expr::WindowFunction(call) => (call.fun.name(), &call.params.args),
        _ => return false,
    };
    name == "string_agg"
        && matches!(args.first(), Some(Expr::ScalarFunction(call)) if call.func.name() == DIGITS)
}

/// Converts the result of such a call to a BYTEA.
///
/// # Errors
/// Never, because there is a function that decodes the digits.
pub fn decoded(digits: Expr) -> Result<Expr> {
    call("decode", vec![cast(digits, ArrowType::Utf8), lit("hex")])
}
