//! Translates functions that are other names of casts and operators, such as `date(x)` and
//! `jsonb_exists(x, 'a')`. Some drivers need the latter, because `?` is a parameter for them.

use sql_syntax::names;
use sqlparser::ast::{
    BinaryOperator, CastKind, DataType, Expr, Function, FunctionArg, FunctionArgExpr,
    FunctionArguments, Ident, ObjectName,
};

/// Types that PostgreSQL also accepts as functions. Names such as `timestamp` are reserved there.
const TYPES: [&str; 9] = [
    "bool",
    "date",
    "float4",
    "float8",
    "int2",
    "int4",
    "int8",
    "text",
    "timestamptz",
];

/// Returns the cast or the operator for a call, or `None` for other functions.
pub fn translated(function: &Function) -> Option<Expr> {
    let ([name], FunctionArguments::List(list)) = (function.name.0.as_slice(), &function.args)
    else {
        return None;
    };
    let name = names::fold(name.as_ident()?);
    match list.args.as_slice() {
        [FunctionArg::Unnamed(FunctionArgExpr::Expr(value))] if TYPES.contains(&name.as_str()) => {
            let to = ObjectName::from(vec![Ident::new(name)]);
            Some(cast(value, DataType::Custom(to, Vec::new())))
        }
        [
            FunctionArg::Unnamed(FunctionArgExpr::Expr(left)),
            FunctionArg::Unnamed(FunctionArgExpr::Expr(right)),
        ] => {
            let (op, is_of_json) = operator(&name)?;
            let right = match is_of_json {
                true => cast(right, DataType::JSONB),
                false => right.clone(),
            };
            Some(Expr::Nested(Box::new(Expr::BinaryOp {
                left: Box::new(cast(left, DataType::JSONB)),
                op,
                right: Box::new(right),
            })))
        }
        _ => None,
    }
}

/// Returns the operator that a function of JSONB implements, and whether its right operand is JSONB
/// too.
fn operator(function: &str) -> Option<(BinaryOperator, bool)> {
    Some(match function {
        "jsonb_contains" => (BinaryOperator::AtArrow, true),
        "jsonb_contained" => (BinaryOperator::ArrowAt, true),
        "jsonb_concat" => (BinaryOperator::StringConcat, true),
        "jsonb_delete" => (BinaryOperator::Minus, false),
        "jsonb_delete_path" => (BinaryOperator::HashMinus, false),
        "jsonb_exists" => (BinaryOperator::Question, false),
        "jsonb_exists_all" => (BinaryOperator::QuestionAnd, false),
        "jsonb_exists_any" => (BinaryOperator::QuestionPipe, false),
        _ => return None,
    })
}

fn cast(value: &Expr, data_type: DataType) -> Expr {
    Expr::Cast {
        kind: CastKind::Cast,
        expr: Box::new(value.clone()),
        data_type,
        format: None,
    }
}
