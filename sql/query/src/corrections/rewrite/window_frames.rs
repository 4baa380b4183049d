//! Converts the offsets in window frames such as `RANGE '1 day' PRECEDING`, and the column by which
//! the rows are sorted, to types that can be added.

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::{DFSchema, Result, not_impl_err};
use datafusion::logical_expr::expr::Sort;
use datafusion::logical_expr::{Expr, lit};
use sql_functions::expr_types::ExprTypes;
use sql_functions::refuse;
use sql_functions::values::convert::is_instant;
use sql_functions::values::interval::is_interval;
use sql_functions::values::numerics::is_numeric;
use types::value::DataType;

use super::comparable::{is_text_literal, name_of};
use super::conversion::to_type;
use crate::corrections::windows::marker::MARKER;

const REFUSED: &str = "RANGE with offset PRECEDING/FOLLOWING is not supported for column type";

/// For a RANGE frame, converts the offsets in the call of [`MARKER`] in PARTITION BY, and appends
/// the ORDER BY key to the arguments of this call.
///
/// # Errors
/// Returns an error if the offsets cannot be added to the values.
pub fn typed(partition: &mut [Expr], order: &[Sort], schema: &DFSchema) -> Result<()> {
    let args = partition.iter_mut().find_map(|key| match key {
        Expr::ScalarFunction(call) if call.func.name() == MARKER => Some(&mut call.args),
        _ => None,
    });
    let (Some(args), [sorted]) = (args, order) else {
        return Ok(());
    };
    if args.len() != 4 || args[0] != lit(true) {
        return Ok(());
    }
    let field = sorted.expr.field(schema)?;
    let (of_values, of_offsets) = match field.data_type() {
        of if of.is_integer() => (DataType::BigInt, DataType::BigInt),
        of if of.is_floating() => (DataType::Double, DataType::Double),
        of if is_exact(of) => (DataType::Numeric(None), DataType::Numeric(None)),
        of if is_interval(of) => (DataType::Interval, DataType::Interval),
        ArrowType::Time64(_) => (DataType::Time, DataType::Interval),
        of if is_instant(of) => (DataType::DateTime, DataType::Interval),
        ArrowType::Timestamp(..) | ArrowType::Date32 => (DataType::Timestamp, DataType::Interval),
        ArrowType::LargeBinary => {
            return not_impl_err!("RANGE with an offset for type {}", name_of(&field));
        }
        _ => return refuse!(Unsupported, "{REFUSED} {}", name_of(&field)),
    };
    for offset in &mut args[2..] {
        let given = offset.field(schema)?;
        let of = given.data_type();
        let fits = match of_offsets {
            DataType::BigInt => of.is_integer(),
            DataType::Double => of.is_floating() || is_exact(of),
            DataType::Interval => is_interval(of),
            _ => is_exact(of),
        };
        if !fits && !of.is_null() && !is_text_literal(offset) {
            return refuse!(
                Unsupported,
                "{REFUSED} {} and offset type {}",
                name_of(&field),
                name_of(&given)
            );
        }
        if !of.is_null() {
            *offset = to_type(std::mem::take(offset), of_offsets);
        }
    }
    args.push(to_type(sorted.expr.clone(), of_values));
    Ok(())
}

fn is_exact(of: &ArrowType) -> bool {
    of.is_integer() || of.is_decimal() || is_numeric(of)
}
