//! Plans the functions and operators of the types in [`types::opaque`], such as `host(ip)` and
//! `ip << '10.0.0.0/8'`.

use std::sync::Arc;

use datafusion::arrow::array::{Array, Float64Array};
use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef};
use datafusion::common::cast::as_large_binary_array;
use datafusion::common::{DFSchema, Result, ScalarValue, internal_err};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use sql_catalog::work;
use sql_functions::expr_types::ExprTypes;
use sql_functions::function_named;
use sql_functions::postgres::{each_row, external};
use sql_functions::refuse;
use sql_functions::values::{cast, convert, enums, opaque};
use sqlparser::ast::BinaryOperator;
use types::opaque::{Call, Function, OpaqueType, OpaqueValue};
use types::value::{DataType, Value};
use types::{Error, ErrorCode};

use super::comparable::{is_text_literal, name_of};
use super::conversion::conversion;
use super::kept_types;

/// Returns `left op right`. Returns `None` if neither operand has such a type, and for comparisons
/// and `||` of texts, which are planned elsewhere.
///
/// # Errors
/// PostgreSQL's if the types do not have the operator: `operator does not exist: inet << macaddr`.
pub fn operator(
    left: &Expr,
    op: &BinaryOperator,
    right: &Expr,
    schema: &DFSchema,
) -> Result<Option<Expr>> {
    let is_planned_here = matches!(
        op,
        BinaryOperator::Custom(_)
            | BinaryOperator::PGBitwiseShiftLeft
            | BinaryOperator::PGBitwiseShiftRight
            | BinaryOperator::PGOverlap
            | BinaryOperator::AtAt
            | BinaryOperator::StringConcat
            | BinaryOperator::Plus
            | BinaryOperator::Minus
            | BinaryOperator::Multiply
            | BinaryOperator::Divide
            | BinaryOperator::Modulo
    );
    let is_opaque = |operand: &Expr| type_of(operand, schema).is_some();
    if !is_planned_here || (!is_opaque(left) && !is_opaque(right)) {
        return Ok(None);
    }
    if *op == BinaryOperator::StringConcat && !joins_values(left, right, schema) {
        return Ok(None);
    }
    let planned = plan_call(&op.to_string(), &[left.clone(), right.clone()], schema)?;
    if planned.is_some() {
        return Ok(planned);
    }
    let (left, right) = (left.field(schema)?, right.field(schema)?);
    let (left, right) = (name_of(&left), name_of(&right));
    refuse!(
        UndefinedFunction,
        "operator does not exist: {left} {op} {right}"
    )
}

/// Returns true if `left || right` has no operand that is a text or an array. A literal or a
/// parameter beside a vector is a vector too, unless it cannot be one.
fn joins_values(left: &Expr, right: &Expr, schema: &DFSchema) -> bool {
    let vector = OpaqueType::VECTOR;
    let is_vector = |operand: &Expr| match operand {
        Expr::Literal(value, _) => match value.try_as_str() {
            Some(Some(text)) => OpaqueValue::parse(vector, text).is_ok(),
            _ => value.data_type().is_null(),
        },
        operand => accepts(vector, operand, schema),
    };
    let both = [left, right];
    both.iter()
        .all(|operand| type_of(operand, schema).is_some())
        || both.into_iter().all(is_vector)
}

/// Returns the call of a function or operator. Returns `None` if no type has one with this name for
/// these arguments.
///
/// # Errors
/// `TYPE_MISMATCH` if a string literal is not a value of the type.
pub fn plan_call(name: &str, args: &[Expr], schema: &DFSchema) -> Result<Option<Expr>> {
    for data_type in DataType::ALL {
        let DataType::Opaque(of) = data_type else {
            continue;
        };
        let Some(function) = find(of, name, args.len()) else {
            continue;
        };
        if !args.iter().all(|arg| accepts(of, arg, schema)) {
            continue;
        }
        let Some(result) = DataType::by_name(function.result) else {
            return internal_err!("there is no type {}", function.result);
        };
        let to = Arc::new(convert::field("", data_type, true));
        let converted = args.iter().map(|arg| match (arg, type_of(arg, schema)) {
            (_, Some(given)) if given == of => Ok(arg.clone()),
            // Drivers encode a vector by the type of its parameter. The parameters of the other
            // types are described as texts, which existing programs rely on.
            (Expr::Placeholder(param), None) if of.definition().sql == "VECTOR" => {
                let typed = Placeholder::new_with_field(param.id.clone(), Some(Arc::clone(&to)));
                Ok(Expr::Placeholder(typed))
            }
            _ => conversion(arg.clone(), &to, false, schema),
        });
        let converted = converted.collect::<Result<Vec<Expr>>>()?;
        let call = ScalarUDF::new_from_impl(OpaqueCall {
            name: function.name,
            of,
            result,
            signature: Signature::any(args.len(), Volatility::Immutable),
        });
        return Ok(Some(call.call(converted)));
    }
    Ok(None)
}

/// Returns the function of a type with this name and number of arguments.
fn find(of: OpaqueType, name: &str, args: usize) -> Option<&'static Function> {
    let mut functions = of.definition().functions.iter();
    functions.find(|function| {
        let takes = match function.call {
            Call::Unary(_) => 1,
            Call::Binary(_) | Call::Checked(_) | Call::Measure(_) => 2,
        };
        function.name == name && takes == args
    })
}

/// Returns the type of an expression, if it is one of [`types::opaque`].
pub(super) fn type_of(expr: &Expr, schema: &DFSchema) -> Option<OpaqueType> {
    // Operators on these types are planned as function calls, so a binary expression never has such
    // a type. Returning early avoids visiting its operands.
    if matches!(expr, Expr::BinaryExpr(_)) {
        return None;
    }
    let field = expr.field(schema).ok()?;
    if convert::data_type(&field) != DataType::Enum {
        return convert::opaque_type(&field);
    }
    // CASE and functions such as `nullif` get the names of their types only later.
    let field = kept_types::typed(expr.clone(), schema).field(schema).ok()?;
    convert::opaque_type(&field)
}

/// Returns true if an argument has the type, or is converted to it.
fn accepts(of: OpaqueType, arg: &Expr, schema: &DFSchema) -> bool {
    if is_text_literal(arg) {
        return true;
    }
    let Ok(field) = arg.field(schema) else {
        return false;
    };
    let arrow = field.data_type();
    match convert::opaque_type(&field) {
        Some(given) => {
            let implicit = of.definition().implicit_from;
            given == of || implicit.contains(&given.definition().sql)
        }
        // An expression can lose the name of its type. The conversion checks the values.
        None => arrow.is_null() || (enums::is_enum(arrow) && enums::of(&field).is_none()),
    }
}

/// A planned call. Its arguments have been converted to the type `of`.
#[derive(Debug, PartialEq, Eq, Hash)]
struct OpaqueCall {
    name: &'static str,
    of: OpaqueType,
    result: DataType,
    signature: Signature,
}

impl OpaqueCall {
    fn wrong_type(&self) -> Error {
        let message = format!("{} got an argument of another type", self.name);
        Error::new(ErrorCode::InternalError, message)
    }

    /// Calls a function with the bytes in Arrow's arrays. A search runs it for every row of a
    /// table, so the values are not copied.
    fn measured(
        &self,
        call: fn(&[u8], &[u8]) -> types::Result<f64>,
        a: &ColumnarValue,
        b: &ColumnarValue,
    ) -> Result<ColumnarValue> {
        work::step(0).map_err(external)?;
        let is_constant = |arg: &ColumnarValue| matches!(arg, ColumnarValue::Scalar(_));
        let arrays = [a.to_array(1)?, b.to_array(1)?];
        let arrays = [
            as_large_binary_array(&arrays[0])?,
            as_large_binary_array(&arrays[1])?,
        ];
        let value = |side: usize, row: usize| {
            let row = if is_constant([a, b][side]) { 0 } else { row };
            let bytes = arrays[side]
                .is_valid(row)
                .then(|| arrays[side].value(row))?;
            Some(opaque::bytes_of(bytes, self.of).ok_or_else(|| self.wrong_type()))
        };
        let rows = 0..arrays[usize::from(is_constant(a))].len();
        let results = rows.map(|row| match (value(0, row), value(1, row)) {
            (Some(a), Some(b)) => call(a?, b?).map(Some),
            _ => Ok(None),
        });
        let results: types::Result<Float64Array> = results.collect();
        let results = results.map_err(external)?;
        Ok(match is_constant(a) && is_constant(b) {
            true => ColumnarValue::Scalar(ScalarValue::try_from_array(&results, 0)?),
            false => ColumnarValue::Array(Arc::new(results)),
        })
    }
}

impl ScalarUDFImpl for OpaqueCall {
    function_named!(self.name);

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        Ok(convert::arrow_type(self.result))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let nullable = args.arg_fields.iter().any(|field| field.is_nullable());
        Ok(Arc::new(convert::field(self.name, self.result, nullable)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let Some(function) = find(self.of, self.name, args.args.len()) else {
            return internal_err!("there is no function {}", self.name);
        };
        if let (Call::Measure(call), [a, b]) = (&function.call, args.args.as_slice()) {
            return self.measured(*call, a, b);
        }
        let types = vec![DataType::Opaque(self.of); args.args.len()];
        each_row(&args, &types, self.result, |values| {
            let text = match (&function.call, values) {
                (Call::Unary(call), [Value::Opaque(a)]) => call(a.bytes()),
                (Call::Binary(call), [Value::Opaque(a), Value::Opaque(b)]) => {
                    call(a.bytes(), b.bytes())
                }
                (Call::Checked(call), [Value::Opaque(a), Value::Opaque(b)]) => {
                    call(a.bytes(), b.bytes())?
                }
                _ => return Err(self.wrong_type()),
            };
            cast::cast(Value::Text(text), self.result)
        })
    }
}
