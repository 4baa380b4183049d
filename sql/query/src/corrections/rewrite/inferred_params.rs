//! Infers the types of parameters from the operands next to them, where DataFusion finds none or a
//! wrong one. For example, it would take `$1` in `now() + $1` for a timestamp.
//!
//! This has an effect only while a statement is described. When it runs, values have replaced its
//! parameters before it is planned.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawBinaryExpr, RawFieldAccessExpr, RawScalarExpr,
};
use datafusion::logical_expr::{Expr, GetFieldAccess};
use sql_functions::expr_types::ExprTypes;
use sql_functions::postgres::SERIES;
use sql_functions::values::{convert, lists};
use sqlparser::ast::BinaryOperator;
use types::opaque::OpaqueType;
use types::value::DataType;

use super::{arrays, operators, whole_literals};

/// Gives parameters their types, and leaves the planning to the next planner.
#[derive(Debug)]
pub struct InferredParams;

impl ExprPlanner for InferredParams {
    fn plan_binary_op(
        &self,
        mut expr: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        let RawBinaryExpr { op, left, right } = &mut expr;
        let (param, other) = if is_untyped(left) {
            (left, right)
        } else {
            (right, left)
        };
        if is_untyped(param)
            && let Some(of) = of_operand(op, other, schema)
        {
            set_type(param, of);
        }
        Ok(PlannerResult::Original(expr))
    }

    fn plan_field_access(
        &self,
        mut expr: RawFieldAccessExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawFieldAccessExpr>> {
        let subscripts = match &mut expr.field_access {
            GetFieldAccess::ListIndex { key } => vec![key],
            GetFieldAccess::ListRange { start, stop, .. } => vec![start, stop],
            GetFieldAccess::NamedStructField { .. } => Vec::new(),
        };
        for subscript in subscripts {
            if is_untyped(subscript) && arrays::is_array(&expr.expr, schema) {
                set_type(subscript, DataType::Int);
            }
        }
        Ok(PlannerResult::Original(expr))
    }

    fn plan_scalar(
        &self,
        mut call: RawScalarExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawScalarExpr>> {
        // None of the functions in `of_argument` has more than three arguments.
        for at in 0..call.args.len().min(3) {
            if is_untyped(&call.args[at])
                && let Some(of) = of_argument(call.func.name(), at, &call.args, schema)
            {
                set_type(&mut call.args[at], of);
            }
        }
        Ok(PlannerResult::Original(call))
    }
}

/// Returns the type of a parameter next to `other`, or `None` to leave the choice to DataFusion.
fn of_operand(op: &BinaryOperator, other: &Expr, schema: &DFSchema) -> Option<DataType> {
    use DataType::{Array, Bytes, DateTime, Double, Float, Interval, Json, Text, Time, Timestamp};
    match (op, type_of(other, schema)?) {
        (BinaryOperator::Plus, DateTime | Timestamp | Time) => Some(Interval),
        (BinaryOperator::StringConcat, Array(_) | Bytes | Json) => None,
        (
            BinaryOperator::StringConcat,
            DataType::Opaque(OpaqueType::TSQUERY | OpaqueType::TSVECTOR | OpaqueType::VECTOR),
        ) => None,
        (BinaryOperator::StringConcat, _) => Some(Text),
        (BinaryOperator::PGExp, of) => of_power(of),
        // The planner takes `ratio * 2` for a REAL, but it becomes a DOUBLE.
        (op, Float) if matches!(other, Expr::BinaryExpr(_)) => operators::operator(op)
            .filter(|op| operators::is_comparison(*op))
            .map(|_| Double),
        // The planner takes `n + 1` for a BIGINT, but it becomes an INT.
        (_, DataType::BigInt) if !matches!(other, Expr::Column(_) | Expr::Literal(..)) => {
            let typed = whole_literals::typed(other.clone()).ok()?;
            type_of(&typed, schema).filter(|of| *of == DataType::Int)
        }
        _ => None,
    }
}

/// Returns the type of a base or an exponent, if the other one has this type.
fn of_power(other: DataType) -> Option<DataType> {
    match other {
        DataType::Decimal { .. } | DataType::Numeric(_) => Some(DataType::Numeric(None)),
        of => of.is_numeric().then_some(DataType::Double),
    }
}

/// Returns the type of the parameter at a position among the arguments of a function.
fn of_argument(function: &str, at: usize, args: &[Expr], schema: &DFSchema) -> Option<DataType> {
    use DataType::{Array, Date, DateTime, Interval, Timestamp};
    // Returns the type of an argument or of its elements. Their digits do not limit a parameter.
    let value = |at: usize| {
        let of = match type_of(args.get(at)?, schema)? {
            Array(of) => of.innermost(),
            of => of,
        };
        Some(match of {
            DataType::Decimal { .. } => DataType::Numeric(None),
            of => of,
        })
    };
    let element = |at: usize| value(at).filter(|_| arrays::is_array(&args[at], schema));
    let array = |of: DataType| Some(Array(of.try_into().ok()?));
    let time = || {
        let types: Vec<DataType> = args
            .iter()
            .take(3)
            .filter_map(|arg| type_of(arg, schema))
            .collect();
        let has = |of: &[DataType]| of.iter().any(|of| types.contains(of));
        match has(&[Timestamp]) && !has(&[DateTime]) {
            true => Some(Timestamp),
            false => has(&[DateTime, Date, Interval]).then_some(DateTime),
        }
    };
    match (function, at) {
        ("$any" | "$all", 1) => element(2),
        ("array_append" | "array_position" | "array_positions" | "array_remove", 1) => element(0),
        ("array_prepend", 0) => element(1),
        ("array_append" | "array_position" | "array_positions" | "array_remove", 0)
        | ("array_prepend", 1)
        | ("array_cat" | "array_concat", 0 | 1) => array(value(1 - at)?),
        ("json_object" | "jsonb_object", _)
        | ("jsonb_insert" | "jsonb_set" | "jsonb_set_lax", 1) => array(DataType::Text),
        ("power", 0 | 1) => of_power(value(1 - at)?),
        ("timezone", 1) | ("ulid_at", 0) => Some(DateTime),
        ("date_bin", 0) | (SERIES, 2) => time().map(|_| Interval),
        ("age" | "date_bin" | SERIES, _) => time(),
        _ => None,
    }
}

fn is_untyped(expr: &Expr) -> bool {
    matches!(expr, Expr::Placeholder(param) if param.field.is_none())
}

/// Returns the type of an expression, or `None` if it has none yet.
fn type_of(expr: &Expr, schema: &DFSchema) -> Option<DataType> {
    let field = expr.field(schema).ok()?;
    (*field.data_type() != ArrowType::Null).then(|| lists::data_type(&field))
}

fn set_type(expr: &mut Expr, of: DataType) {
    if let Expr::Placeholder(param) = expr {
        param.field = Some(Arc::new(convert::field("", of, true)));
    }
}
