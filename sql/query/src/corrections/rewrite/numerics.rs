//! Plans operators and functions of NUMERIC, whose values DataFusion knows only as bytes.
//!
//! Calculations become calls of our functions. Comparisons, also those of ORDER BY and GROUP BY,
//! use a key that is the same for 1.5 and 1.50. Next to a FLOAT or DOUBLE, a NUMERIC becomes a
//! DOUBLE, as in PostgreSQL.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::{
    AggregateFunction, AggregateFunctionParams, Cast, ScalarFunction,
};
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr, RawScalarExpr};
use datafusion::logical_expr::type_coercion::functions::fields_with_udf;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, ScalarUDF};
use sql_functions::aggregates::totals;
use sql_functions::expr_types::ExprTypes;
use sql_functions::lenient::OF_PAIRS;
use sql_functions::postgres::{MINUS, NUMERIC_KEY, SERIES, type_name};
use sql_functions::refuse;
use sql_functions::values::interval::is_interval;
use sql_functions::values::{convert, numerics};
use sql_syntax::names::OF_ONE_TYPE;
use sqlparser::ast::BinaryOperator;
use types::value::{DECIMAL_PRECISION_MAX, DataType};

use super::comparable::{self, is_text_literal};
use super::conversion::{to_double, to_type};
use super::json_syntax::call;
use super::{float_results, operators, parameters, slots};
use crate::corrections::syntax::outer_names::{MAKE_ARRAY, MAKE_CELLS};
use crate::corrections::syntax::whole_rows::ROW_OF;

/// An extension of DataFusion's planner, which itself cannot determine the types of expressions
/// with NUMERICs.
#[derive(Debug)]
pub struct NumericSyntax;

/// Functions that compare their arguments, and the names of our functions that do this for NUMERIC.
const OF_VALUES: [(&str, &str); 3] = [
    ("nullif", "$numeric_nullif"),
    ("greatest", "$numeric_greatest"),
    ("least", "$numeric_least"),
];

/// Largest scale of a product that is still a DECIMAL. With 38 digits in all, it can have 18 digits
/// before the decimal point. Other products are NUMERIC, which takes longer to calculate.
const PRODUCT_SCALE_MAX: i16 = 20;

/// Returns true if the values of an expression are NUMERIC.
pub fn is_numeric(expr: &Expr, schema: &DFSchema) -> bool {
    let of = expr.get_type(schema);
    of.is_ok_and(|of| numerics::is_numeric(&of))
}

/// Returns bytes that sort like the number in an expression, which can also be an integer, a
/// DECIMAL or a string literal.
///
/// # Errors
/// Never, because there is a function that returns the key.
pub fn key(expr: Expr) -> Result<Expr> {
    let number = match is_text_literal(&expr) {
        true => to_type(expr, DataType::Numeric(None)),
        false => expr,
    };
    call(NUMERIC_KEY, vec![number])
}

/// Returns the keys of an expression and of the values that are compared with it, if one of them is
/// NUMERIC. Next to a float, they become DOUBLEs instead. Returns `None` if none is NUMERIC.
///
/// # Errors
/// As [`key`].
pub fn keys(expr: &Expr, values: &[Expr], schema: &DFSchema) -> Result<Option<(Expr, Vec<Expr>)>> {
    let mut all = std::iter::once(expr).chain(values);
    if !all.any(|of| is_numeric(of, schema)) {
        return Ok(None);
    }
    let has_float = is_float(expr, schema) || values.iter().any(|of| is_float(of, schema));
    let values = values.iter().map(|of| compared_by(of, has_float));
    let values = values.collect::<Result<_>>()?;
    Ok(Some((compared_by(expr, has_float)?, values)))
}

/// Same as [`keys`], for two expressions over the columns of different plans.
///
/// # Errors
/// As [`key`].
pub fn pair(
    (left, of_left): (&Expr, &DFSchema),
    (right, of_right): (&Expr, &DFSchema),
) -> Result<Option<(Expr, Expr)>> {
    if !is_numeric(left, of_left) && !is_numeric(right, of_right) {
        return Ok(None);
    }
    let has_float = is_float(left, of_left) || is_float(right, of_right);
    let keys = (
        compared_by(left, has_float)?,
        compared_by(right, has_float)?,
    );
    Ok(Some(keys))
}

fn compared_by(expr: &Expr, has_float: bool) -> Result<Expr> {
    match has_float {
        true => Ok(to_double(expr.clone())),
        false => key(expr.clone()),
    }
}

fn is_float(expr: &Expr, schema: &DFSchema) -> bool {
    expr.get_type(schema).is_ok_and(|of| of.is_floating())
}

/// Returns `left op right`, or `None` if neither operand is NUMERIC or if the operator does not
/// depend on the types of numbers.
///
/// # Errors
/// Returns PostgreSQL's error if there is no such operator for the types of the operands.
pub fn binary(left: &Expr, op: Operator, right: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    use Operator::{Divide, Minus, Modulo, Multiply, Plus, StringConcat};
    let is_comparison = operators::is_comparison(op);
    let is_other = !matches!(op, Plus | Minus | Multiply | Divide | Modulo | StringConcat);
    if !is_comparison && is_other {
        return Ok(None);
    }
    let (Ok(a), Ok(b)) = (left.get_type(schema), right.get_type(schema)) else {
        // The planner reports what is wrong with the operand.
        return Ok(None);
    };
    let is_of_decimals = !numerics::is_numeric(&a) && !numerics::is_numeric(&b);
    if is_of_decimals && !(op == Multiply && needs_numeric(&a, &b)) {
        return Ok(None);
    }
    let double = |expr: &Expr, of: &ArrowType| match numerics::is_numeric(of) {
        true => to_double(expr.clone()),
        false => expr.clone(),
    };
    let is_number = |of: &ArrowType| of.is_numeric() || numerics::is_numeric(of);
    if op == StringConcat && !(is_number(&a) && is_number(&b)) {
        // The caller converts the number to text.
        return Ok(None);
    }
    let is_of_interval = is_interval(&a) || is_interval(&b);
    if is_of_interval && matches!(op, Multiply | Divide) {
        return operators::calculate(&double(left, &a), op, &double(right, &b), schema);
    }
    let is_float = a.is_floating() || b.is_floating();
    let is_missing = op == StringConcat || (is_float && op == Modulo);
    let fits = |expr: &Expr, of: &ArrowType| is_number(of) || of.is_null() || is_text_literal(expr);
    if !fits(left, &a) || !fits(right, &b) || is_missing {
        let (a, b) = (type_name(&a), type_name(&b));
        return refuse!(UndefinedFunction, "operator does not exist: {a} {op} {b}");
    }
    let same = |left, right| {
        Expr::BinaryExpr(BinaryExpr {
            left: Box::new(left),
            op,
            right: Box::new(right),
        })
    };
    if is_float {
        let (left, right) = (double(left, &a), double(right, &b));
        if is_comparison {
            return Ok(Some(same(left, right)));
        }
        return operators::calculate(&left, op, &right, schema);
    }
    if is_comparison {
        return Ok(Some(same(key(left.clone())?, key(right.clone())?)));
    }
    let number = |expr: &Expr| match is_text_literal(expr) {
        true => to_type(expr.clone(), DataType::Numeric(None)),
        false => expr.clone(),
    };
    call(&op.to_string(), vec![number(left), number(right)]).map(Some)
}

/// Returns true if the product of a DECIMAL and a DECIMAL or an integer may not fit into a DECIMAL.
/// Returns false for other types.
fn needs_numeric(a: &ArrowType, b: &ArrowType) -> bool {
    let digits = |of: &ArrowType| match of {
        ArrowType::Decimal128(precision, scale) => Some((*precision, i16::from(*scale))),
        ArrowType::Int16 => Some((5, 0)),
        ArrowType::Int32 => Some((10, 0)),
        ArrowType::Int64 => Some((19, 0)),
        _ => None,
    };
    match (digits(a), digits(b)) {
        (Some((a_digits, a_scale)), Some((b_digits, b_scale))) => {
            (a.is_decimal() || b.is_decimal())
                && (a_digits + b_digits > DECIMAL_PRECISION_MAX
                    || a_scale + b_scale > PRODUCT_SCALE_MAX)
        }
        _ => false,
    }
}

/// Returns `-expr` for a NUMERIC.
///
/// # Errors
/// Never, because there is such a function.
pub fn negative(expr: Expr) -> Result<Expr> {
    call(MINUS, vec![expr])
}

/// Returns the call of NULLIF, GREATEST or LEAST if one of the arguments is NUMERIC and none is a
/// float. Returns `None` for other calls.
///
/// # Errors
/// If an argument is not a number.
pub fn compared(function: &ScalarFunction, schema: &DFSchema) -> Result<Option<Expr>> {
    let name = function.func.name();
    let Some((_, replaced)) = OF_VALUES.iter().find(|(known, _)| *known == name) else {
        return Ok(None);
    };
    let args = match name {
        // The result has the type of the first argument, and so its digits.
        "nullif" => function.args.clone(),
        _ => comparable::keep_digits(function.args.clone(), schema),
    };
    let has_float = args.iter().any(|arg| is_float(arg, schema));
    if has_float || !args.iter().any(|arg| is_numeric(arg, schema)) {
        return Ok(None);
    }
    let args = comparable::of_one_type(&name.to_ascii_uppercase(), args, schema)?;
    call(replaced, args).map(Some)
}

/// Converts the NUMERIC arguments of a function to DOUBLE if it does not take a NUMERIC, and to
/// text if it joins texts.
///
/// # Errors
/// Returns DataFusion's errors for an invalid argument.
pub fn accepted(func: &ScalarUDF, args: Vec<Expr>, schema: &DFSchema) -> Result<Vec<Expr>> {
    let accepts = |args: &[Expr]| -> Result<bool> {
        let field = |arg: &Expr| -> Result<FieldRef> {
            Ok(Arc::new(Field::new("", arg.get_type(schema)?, true)))
        };
        let fields: Vec<FieldRef> = args.iter().map(field).collect::<Result<_>>()?;
        Ok(fields_with_udf(&fields, func).is_ok())
    };
    // DataFusion's `to_timestamp` accepts all types, but fails later for NUMERIC.
    let is_known = func.name() != "to_timestamp";
    if !args.iter().any(|arg| is_numeric(arg, schema)) || (is_known && accepts(&args)?) {
        return Ok(args);
    }
    let joins_texts = matches!(func.name(), "concat" | "concat_ws");
    let double = |arg: &Expr| match is_numeric(arg, schema) {
        true if joins_texts => to_type(arg.clone(), DataType::Text),
        true => to_double(arg.clone()),
        false => arg.clone(),
    };
    let doubles: Vec<Expr> = args.iter().map(double).collect();
    Ok(match accepts(&doubles)? {
        true => doubles,
        false => args,
    })
}

/// Converts the NUMERIC arguments of an aggregate that takes only DOUBLEs.
pub fn convert_aggregated(name: &str, args: &mut [Expr], schema: &DFSchema) {
    if name != "percentile_cont" && !OF_PAIRS.contains(&name) {
        return;
    }
    for arg in args {
        if is_numeric(arg, schema) {
            *arg = to_double(std::mem::take(arg));
        }
    }
}

/// Replaces SUM(DISTINCT …) or AVG(DISTINCT …) of NUMERICs or intervals with our own aggregate,
/// because DataFusion would count 1.5 and 1.50 as different values. Returns `None` for other
/// aggregates.
pub fn distinct_total(call: &AggregateFunction, schema: &DFSchema) -> Option<Expr> {
    let AggregateFunction { func, params } = call;
    let of = params.args.first().map(|arg| arg.get_type(schema));
    let is_ours = matches!(of, Some(Ok(of)) if totals::adds_up(&of));
    let is_total = matches!(func.name(), "avg" | "sum");
    (params.distinct && is_total && is_ours).then(|| {
        Expr::AggregateFunction(AggregateFunction {
            func: Arc::new(totals::of_distinct(func.name() == "avg")),
            params: AggregateFunctionParams {
                distinct: false,
                ..params.clone()
            },
        })
    })
}

impl ExprPlanner for NumericSyntax {
    fn plan_binary_op(
        &self,
        mut expr: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        if expr.op == BinaryOperator::PGExp {
            let operands = typed_literals("power", [&expr.left, &expr.right], schema);
            [expr.left, expr.right] = operands;
            if is_float(&expr.left, schema) || is_float(&expr.right, schema) {
                // PostgreSQL has no power of a DOUBLE and a NUMERIC.
                for operand in [&mut expr.left, &mut expr.right] {
                    if is_numeric(operand, schema) {
                        *operand = to_double(std::mem::take(operand));
                    }
                }
            }
        }
        if operators::operator(&expr.op).is_some_and(|op| op != Operator::StringConcat)
            && (is_numeric(&expr.left, schema) || is_numeric(&expr.right, schema))
        {
            // Clients ask for the types of parameters before they send the values.
            for operand in [&mut expr.left, &mut expr.right] {
                parameters::set_type(operand, convert::field("", DataType::Numeric(None), true));
                slots::whole(operand);
            }
        }
        let planned = match operators::operator(&expr.op) {
            Some(op) => binary(&expr.left, op, &expr.right, schema)?,
            None => None,
        };
        Ok(match planned {
            Some(planned) => PlannerResult::Planned(planned),
            None => PlannerResult::Original(expr),
        })
    }

    fn plan_scalar(
        &self,
        expr: RawScalarExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawScalarExpr>> {
        let RawScalarExpr { func, mut args } = expr;
        // Outside of queries, a CASE has not been marked yet.
        for arg in args.iter_mut().filter(|arg| matches!(arg, Expr::Case(_))) {
            float_results::mark(arg, schema);
        }
        if func.name() == MINUS
            && let [operand] = args.as_mut_slice()
        {
            let operand = std::mem::take(operand);
            return signed(operand, schema).map(PlannerResult::Planned);
        }
        if func.name() == "coalesce" {
            args = comparable::keep_digits(args, schema);
        }
        if let (name @ ("power" | "div" | "encode"), [first, second]) =
            (func.name(), args.as_slice())
        {
            args = typed_literals(name, [first, second], schema).into();
        }
        if let ("round" | "trunc", [number, places]) = (func.name(), args.as_mut_slice())
            && !matches!(places, Expr::Literal(..))
            && number.get_type(schema).is_ok_and(|of| of.is_decimal())
        {
            // A DECIMAL needs its scale at planning time, so use NUMERIC unless that is a literal.
            *number = to_type(std::mem::take(number), DataType::Numeric(None));
        }
        if func.name() == SERIES {
            args = series_of_numerics(args, schema);
        }
        if func.name() == "nullif" {
            args = promoted(args, schema);
        }
        let call = ScalarFunction::new_udf(func, args);
        if let Some(compared) = compared(&call, schema)? {
            return Ok(PlannerResult::Planned(compared));
        }
        let ScalarFunction { func, mut args } = call;
        let has_numeric = args.iter().any(|arg| is_numeric(arg, schema));
        let is_of_one_type =
            OF_VALUES.iter().any(|(name, _)| *name == func.name()) || func.name() == "coalesce";
        if has_numeric && is_of_one_type {
            let name = func.name().to_ascii_uppercase();
            args = comparable::of_one_type(&name, args, schema)?;
        }
        if OF_ONE_TYPE.contains(&func.name()) {
            let mut call =
                Expr::ScalarFunction(ScalarFunction::new_udf(Arc::clone(&func), args.clone()));
            if float_results::mark(&mut call, schema) {
                return Ok(PlannerResult::Planned(call));
            }
        }
        let makes_array = matches!(
            func.name(),
            "array_append" | "array_prepend" | MAKE_ARRAY | MAKE_CELLS
        );
        if !makes_array && func.name() != ROW_OF {
            args = accepted(&func, args, schema)?;
        }
        Ok(PlannerResult::Original(RawScalarExpr { func, args }))
    }
}

/// Converts the arguments of `generate_series` to NUMERIC if one of them is a NUMERIC or DECIMAL,
/// and the others are integers or literals.
fn series_of_numerics(args: Vec<Expr>, schema: &DFSchema) -> Vec<Expr> {
    let is_fractional = |arg: &Expr| {
        let of = arg.get_type(schema);
        of.is_ok_and(|of| of.is_decimal() || numerics::is_numeric(&of))
    };
    let is_converted = |arg: &Expr| {
        let of = arg.get_type(schema);
        is_text_literal(arg) || of.is_ok_and(|of| of.is_integer() || of.is_null())
    };
    let fits = |arg: &Expr| is_fractional(arg) || is_converted(arg);
    if !args.iter().any(is_fractional) || !args.iter().all(fits) {
        return args;
    }
    let to = Arc::new(convert::field("", DataType::Numeric(None), true));
    let converted = args.into_iter().map(|arg| match is_numeric(&arg, schema) {
        true => arg,
        false => Expr::Cast(Cast::new_from_field(Box::new(arg), Arc::clone(&to))),
    });
    converted.collect()
}

/// Converts the first argument of NULLIF to the type in which `=` compares it with the second one.
/// This is also the type of the result, so `nullif(7, 2.0)` is NUMERIC.
fn promoted(args: Vec<Expr>, schema: &DFSchema) -> Vec<Expr> {
    let [first, second] = args.as_slice() else {
        return args;
    };
    let (Ok(of_first), Ok(of_second)) = (first.get_type(schema), second.get_type(schema)) else {
        return args;
    };
    let is_exact = |of: &ArrowType| of.is_decimal() || numerics::is_numeric(of);
    let first = match () {
        () if of_second.is_floating() && is_exact(&of_first) => to_double(first.clone()),
        () if of_second.is_floating() && of_first.is_integer() => {
            to_type(first.clone(), DataType::Double)
        }
        () if is_exact(&of_second) && of_first.is_integer() => {
            to_type(first.clone(), DataType::Numeric(None))
        }
        () => return args,
    };
    vec![first, second.clone()]
}

/// Gives string literals among the arguments of `power`, `div` and `encode` the types that they
/// have in PostgreSQL, as in `power(x, '2')`.
fn typed_literals(function: &str, args: [&Expr; 2], schema: &DFSchema) -> [Expr; 2] {
    let typed = |expr: &Expr, to: Option<DataType>| match to {
        Some(to) if is_text_literal(expr) => to_type(expr.clone(), to),
        _ => expr.clone(),
    };
    let beside = |other: &Expr| match other.get_type(schema) {
        Ok(of) if of.is_decimal() || numerics::is_numeric(&of) => Some(DataType::Numeric(None)),
        Ok(of) if of.is_numeric() => Some(DataType::Double),
        _ => None,
    };
    let [first, second] = args;
    match function {
        "div" => args.map(|arg| typed(arg, Some(DataType::Numeric(None)))),
        "power" => [typed(first, beside(second)), typed(second, beside(first))],
        _ => [typed(first, Some(DataType::Bytes)), second.clone()],
    }
}

/// Plans `-operand`.
fn signed(operand: Expr, schema: &DFSchema) -> Result<Expr> {
    let of = operand.get_type(schema)?;
    let is_signed = of.is_signed_integer() || of.is_floating() || of.is_decimal();
    match of {
        _ if is_signed || of.is_null() || is_interval(&of) => Ok(Expr::Negative(Box::new(operand))),
        number if numerics::is_numeric(&number) => negative(operand),
        // The results of functions such as `cardinality` become signed only later.
        ArrowType::UInt64 => Ok(Expr::Negative(Box::new(to_type(operand, DataType::BigInt)))),
        other => refuse!(
            UndefinedFunction,
            "operator does not exist: - {}",
            type_name(&other)
        ),
    }
}
