//! `+`, `-`, `*` and `/` for FLOAT and DOUBLE, with PostgreSQL's errors. DataFusion returns
//! infinity on overflow and for a division by zero. It also sorts a NaN before all numbers if its
//! sign bit is set, as it is for `Infinity - Infinity`, so these operators clear the bit.

use std::sync::Arc;

use datafusion::arrow::array::types::{Float32Type, Float64Type};
use datafusion::arrow::array::{Array, ArrayRef, ArrowPrimitiveType, AsArray, Datum};
use datafusion::arrow::compute::kernels::numeric::{add, div, mul, sub};
use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::{Result, internal_err};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use datafusion::physical_expr_common::datum::apply;
use types::SqlState;

use super::math;
use crate::errors::external;
use crate::function_named;

/// Returns `left op right` for two numbers, one of which is a FLOAT or DOUBLE.
pub fn checked_float(left: Expr, op: Operator, right: Expr) -> Expr {
    let function = ScalarUDF::new_from_impl(CheckedFloat {
        op,
        name: op.to_string(),
        signature: Signature::user_defined(Volatility::Immutable),
    });
    Expr::ScalarFunction(ScalarFunction::new_udf(
        Arc::new(function),
        vec![left, right],
    ))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct CheckedFloat {
    op: Operator,
    name: String,
    signature: Signature,
}

/// Returns REAL if all types are REAL, and otherwise DOUBLE.
fn wider(types: &[ArrowType]) -> ArrowType {
    match types.iter().all(|of| matches!(of, ArrowType::Float32)) {
        true => ArrowType::Float32,
        false => ArrowType::Float64,
    }
}

/// Clears the sign bit of each NaN.
fn with_plain_nan(numbers: ArrayRef) -> ArrayRef {
    match numbers.as_primitive_opt::<Float32Type>() {
        Some(reals) => {
            Arc::new(reals.unary::<_, Float32Type>(|n| if n.is_nan() { n.abs() } else { n }))
        }
        None => {
            let doubles = numbers.as_primitive::<Float64Type>();
            Arc::new(doubles.unary::<_, Float64Type>(|n| if n.is_nan() { n.abs() } else { n }))
        }
    }
}

impl ScalarUDFImpl for CheckedFloat {
    function_named!(self.name);

    fn coerce_types(&self, types: &[ArrowType]) -> Result<Vec<ArrowType>> {
        Ok(vec![wider(types); types.len()])
    }

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        Ok(wider(types))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [left, right] = args.args.as_slice() else {
            return internal_err!("{} takes exactly two operands", self.name);
        };
        let kernel: fn(&dyn Datum, &dyn Datum) -> _ = match self.op {
            Operator::Plus => add,
            Operator::Minus => sub,
            Operator::Multiply => mul,
            _ => div,
        };
        let result = apply(left, right, |left, right| {
            kernel(left, right).map(with_plain_nan)
        })?;
        let rows = match &result {
            ColumnarValue::Array(array) => array.len(),
            ColumnarValue::Scalar(_) => 1,
        };
        let arrays = [
            left.to_array(rows)?,
            right.to_array(rows)?,
            result.to_array(rows)?,
        ];
        match wider(&[args.return_field.data_type().clone()]) {
            ArrowType::Float32 => self.check::<Float32Type>(&arrays)?,
            _ => self.check::<Float64Type>(&arrays)?,
        }
        Ok(result)
    }
}

impl CheckedFloat {
    fn check<T: ArrowPrimitiveType>(&self, [left, right, result]: &[ArrayRef; 3]) -> Result<()>
    where
        T::Native: Into<f64>,
    {
        let (left, right) = (left.as_primitive::<T>(), right.as_primitive::<T>());
        let result = result.as_primitive::<T>();
        for at in 0..result.len() {
            if result.is_null(at) {
                continue;
            }
            let (a, b): (f64, f64) = (left.value(at).into(), right.value(at).into());
            if self.op == Operator::Divide && b == 0.0 && !a.is_nan() {
                return Err(external(
                    SqlState::DivisionByZero.failed("division by zero"),
                ));
            }
            let value: f64 = result.value(at).into();
            if value.is_infinite() && a.is_finite() && b.is_finite() {
                return Err(external(math::overflow()));
            }
        }
        Ok(())
    }
}
