//! Operators that check their results: `+`, `-` and `*` of integers, which would otherwise wrap
//! around, and `||`, whose result could otherwise have any size.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, Datum, StringArray};
use datafusion::arrow::compute::kernels::concat_elements::concat_elements_utf8_many;
use datafusion::arrow::compute::kernels::numeric::{add, mul, sub};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::arrow::error::ArrowError;
use datafusion::common::{DataFusionError, Result, ScalarValue, internal_err};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility,
};
use datafusion::physical_expr_common::datum::apply;
use types::{Error, SqlState};

use crate::bounded;
use crate::function_named;

/// Returns the `SQL_EXECUTION_ERROR` for a result that is out of range, with PostgreSQL's text.
pub fn out_of_range(data_type: &str) -> Error {
    let message = format!("{data_type} out of range");
    SqlState::NumberOutOfRange.failed(message)
}

/// Returns `left op right` for two integers, which is an error if the result is out of range.
///
/// A chain such as `a + b - c` becomes one call with three operands, and not two nested calls.
/// Planning asks for the type of an expression many times, and would visit all nested calls each
/// time.
pub fn calculate(left: Expr, op: Operator, right: Expr) -> Expr {
    let (mut ops, mut operands) = match left {
        Expr::ScalarFunction(call) if continues(&call, op) => (chain(&call).to_vec(), call.args),
        left => (Vec::new(), vec![left]),
    };
    ops.push(op);
    operands.push(right);
    call(ScalarUDF::new_from_impl(Chain::new(ops)), operands)
}

/// Returns true if the expression is a call that [`calculate`] created. Its value is an integer.
pub fn is_calculated(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if !chain(call).is_empty())
}

/// Returns true if [`calculate`] supports the operator.
pub fn is_checked(op: Operator) -> bool {
    matches!(op, Operator::Plus | Operator::Minus | Operator::Multiply)
}

/// Returns `left || right`, with a limit for the size of the result. One operand must be text.
pub fn concat(left: Expr, right: Expr) -> Expr {
    let mut operands = match left {
        Expr::ScalarFunction(call) if call.func.inner().is::<BoundedConcat>() => call.args,
        left => vec![left],
    };
    operands.push(right);
    call(ScalarUDF::new_from_impl(BoundedConcat::new()), operands)
}

fn call(function: ScalarUDF, operands: Vec<Expr>) -> Expr {
    Expr::ScalarFunction(ScalarFunction::new_udf(Arc::new(function), operands))
}

/// Returns the operators of a call that [`calculate`] created, and an empty list for any other
/// call.
fn chain(call: &ScalarFunction) -> &[Operator] {
    let inner = call.func.inner().downcast_ref::<Chain>();
    inner.map_or(&[], |chain| chain.ops.as_slice())
}

/// Returns true if `op` can extend the chain. A chain has either `+` and `-`, or only `*`.
fn continues(call: &ScalarFunction, op: Operator) -> bool {
    let is_product = |op| op == Operator::Multiply;
    chain(call)
        .first()
        .is_some_and(|first| is_product(*first) == is_product(op))
}

/// Calculates `a op b op c …` from left to right. The operators are `+` and `-`, or only `*`.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Chain {
    /// The operators. There is one operand more than operators.
    ops: Vec<Operator>,
    name: String,
    signature: Signature,
}

impl Chain {
    fn new(ops: Vec<Operator>) -> Chain {
        Chain {
            name: ops.iter().map(ToString::to_string).collect(),
            ops,
            signature: Signature::user_defined(Volatility::Immutable),
        }
    }
}

/// Returns the widest of several integer types, or BIGINT if all of them are NULL.
fn widest(types: &[ArrowType]) -> ArrowType {
    [ArrowType::Int64, ArrowType::Int32, ArrowType::Int16]
        .into_iter()
        .find(|wide| types.contains(wide))
        .unwrap_or(ArrowType::Int64)
}

impl ScalarUDFImpl for Chain {
    function_named!(self.name);

    fn coerce_types(&self, types: &[ArrowType]) -> Result<Vec<ArrowType>> {
        Ok(vec![widest(types); types.len()])
    }

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        Ok(widest(types))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let types: Vec<ArrowType> = args
            .arg_fields
            .iter()
            .map(|field| field.data_type().clone())
            .collect();
        Ok(result_field(&self.name, widest(&types), &args))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let mut operands = args.args.into_iter();
        let Some(mut value) = operands.next() else {
            return internal_err!("a calculation needs at least one operand");
        };
        for (op, operand) in self.ops.iter().zip(operands) {
            let kernel: fn(&dyn Datum, &dyn Datum) -> _ = match op {
                Operator::Plus => add,
                Operator::Minus => sub,
                _ => mul,
            };
            value = apply(&value, &operand, kernel).map_err(|error| overflow(error, &operand))?;
        }
        Ok(value)
    }
}

/// Returns the field of a result, which can only be NULL if an operand can be.
fn result_field(name: &str, data_type: ArrowType, args: &ReturnFieldArgs<'_>) -> FieldRef {
    let nullable = args.arg_fields.iter().any(|field| field.is_nullable());
    Arc::new(Field::new(name, data_type, nullable))
}

fn overflow(error: DataFusionError, operand: &ColumnarValue) -> DataFusionError {
    match error.find_root() {
        DataFusionError::ArrowError(arrow, _)
            if matches!(**arrow, ArrowError::ArithmeticOverflow(_)) =>
        {
            let data_type = match operand.data_type() {
                ArrowType::Int16 => "smallint",
                ArrowType::Int32 => "integer",
                _ => "bigint",
            };
            DataFusionError::External(Box::new(out_of_range(data_type)))
        }
        _ => error,
    }
}

/// Concatenates texts. The result is NULL if one of them is NULL.
#[derive(Debug, PartialEq, Eq, Hash)]
struct BoundedConcat {
    signature: Signature,
}

impl BoundedConcat {
    fn new() -> BoundedConcat {
        BoundedConcat {
            signature: Signature::user_defined(Volatility::Immutable),
        }
    }
}

impl ScalarUDFImpl for BoundedConcat {
    function_named!("||");

    fn coerce_types(&self, types: &[ArrowType]) -> Result<Vec<ArrowType>> {
        Ok(vec![ArrowType::Utf8; types.len()])
    }

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        Ok(ArrowType::Utf8)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(result_field(self.name(), ArrowType::Utf8, &args))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        bounded::check_size(bounded::total_bytes(&args.args, args.number_rows)?)?;
        let is_constant = args
            .args
            .iter()
            .all(|arg| matches!(arg, ColumnarValue::Scalar(_)));
        let arrays = ColumnarValue::values_to_arrays(&args.args)?;
        let texts: Vec<&StringArray> = arrays.iter().map(AsArray::as_string).collect();
        let joined = concat_elements_utf8_many(&texts)?;
        match is_constant {
            true => Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(
                &joined, 0,
            )?)),
            false => Ok(ColumnarValue::Array(Arc::new(joined))),
        }
    }
}
