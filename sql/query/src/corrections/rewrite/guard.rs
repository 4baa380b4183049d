//! Evaluates an operand of AND or OR only if the result depends on it, so that
//! `y <> 0 AND 10 / y = 2` does not fail for any row.
//!
//! DataFusion evaluates all operands for all rows, unless most rows are decided already, and moves
//! cheap operands to the front. An operand that may fail is therefore wrapped in a CASE with the
//! others as its condition, which DataFusion evaluates row by row. This is done after DataFusion
//! has optimised the plan, because the optimiser moves filters, and combines those of a subquery
//! with those of the enclosing query.

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr::{AggregateFunction, Case, Cast, ScalarFunction};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{merge_schema, split_binary_owned};
use datafusion::logical_expr::{BinaryExpr, Expr, Filter, LogicalPlan, Operator, lit};
use sql_functions::expr_types::ExprTypes;
use sql_functions::postgres::{MIDNIGHT, NUMERIC_KEY};

use super::kept_types;
use crate::corrections::syntax::params::MARKER;
use crate::guards::expansion;
use crate::plan_visitors::transform_plan;

/// Maximum number of operands of one AND or OR that may fail and guard each other. Each of them
/// makes the expression one level deeper. Further operands are guarded by these, but not by each
/// other.
const NESTED_MAX: usize = 16;

/// Functions that do not fail for any arguments of their types.
const SAFE_FUNCTIONS: [&str; 46] = [
    "abs",
    "ascii",
    "bit_length",
    "btrim",
    "character_length",
    "coalesce",
    "concat",
    "concat_ws",
    "date_part",
    "date_trunc",
    "ends_with",
    "extract",
    "greatest",
    "initcap",
    "jsonb_typeof",
    "least",
    "left",
    "lower",
    "ltrim",
    "now",
    "nullif",
    "octet_length",
    "regexp_like",
    "reverse",
    "right",
    "rtrim",
    "starts_with",
    "strpos",
    "substr",
    "translate",
    "upper",
    "||",
    "->",
    "->>",
    "#>",
    "#>>",
    "@>",
    "?",
    "?|",
    "?&",
    "$is_ilike",
    "$is_like",
    "$typed",
    MARKER,
    MIDNIGHT,
    NUMERIC_KEY,
];

/// Guards every operand in `plan` that may fail, so that it is evaluated only if the result depends
/// on it.
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    let guarded = transform_plan(plan, |node| {
        // A scan does not evaluate its filters, but compares them with its keys.
        if matches!(node, LogicalPlan::TableScan(_)) || !has_operands(&node)? {
            return Ok(Transformed::no(node));
        }
        let mut schema = merge_schema(&node.inputs());
        schema.merge(node.schema());
        match node {
            LogicalPlan::Filter(Filter {
                predicate, input, ..
            }) => {
                let guarded = condition(predicate, &schema)?;
                Ok(guarded
                    .update_data(|predicate| LogicalPlan::Filter(Filter::new(predicate, input))))
            }
            LogicalPlan::Join(mut join) => {
                let Some(filter) = join.filter.take() else {
                    return Ok(Transformed::no(LogicalPlan::Join(join)));
                };
                let guarded = condition(filter, &schema)?;
                Ok(guarded.update_data(|filter| {
                    join.filter = Some(filter);
                    LogicalPlan::Join(join)
                }))
            }
            node => {
                let names = NamePreserver::new(&node);
                node.map_expressions(|expr| {
                    let name = names.save(&expr);
                    Ok(value(expr, &schema)?.update_data(|expr| name.restore(expr)))
                })
            }
        }
    })?;
    Ok(guarded.data)
}

/// Returns true if an expression of the operator contains AND, OR, an aggregate or a window
/// function. Other expressions have no operands to guard.
fn has_operands(node: &LogicalPlan) -> Result<bool> {
    let mut is_found = false;
    node.apply_expressions(|expr| {
        is_found |= expr.exists(|part| {
            Ok(match part {
                Expr::BinaryExpr(BinaryExpr { op, .. }) => {
                    matches!(op, Operator::And | Operator::Or)
                }
                Expr::AggregateFunction(_) | Expr::WindowFunction(_) => true,
                _ => false,
            })
        })?;
        Ok(match is_found {
            true => TreeNodeRecursion::Stop,
            false => TreeNodeRecursion::Continue,
        })
    })?;
    Ok(is_found)
}

/// Guards the operands of a WHERE condition, where NULL has the same effect as false. Like
/// PostgreSQL, this does not evaluate the operands of the outermost AND that follow a NULL.
pub fn condition(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    guard(expr, schema, Unknown::IsFalse)
}

/// Guards the operands of an expression for which NULL and false are different results.
pub fn value(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    guard(expr, schema, Unknown::IsNull)
}

/// The meaning of NULL for an operand of AND.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unknown {
    IsFalse,
    IsNull,
}

fn guard(expr: Expr, schema: &DFSchema, unknown: Unknown) -> Result<Transformed<Expr>> {
    match expr {
        Expr::BinaryExpr(BinaryExpr {
            op: op @ (Operator::And | Operator::Or),
            ..
        }) => guard_operands(expr, op, schema, unknown),
        Expr::AggregateFunction(_) | Expr::WindowFunction(_) => {
            let mut call = expr.map_children(|child| guard(child, schema, Unknown::IsNull))?;
            call.transformed |= guard_arguments(&mut call.data, schema);
            Ok(call)
        }
        expr => expr.map_children(|child| guard(child, schema, Unknown::IsNull)),
    }
}

fn guard_operands(
    expr: Expr,
    op: Operator,
    schema: &DFSchema,
    unknown: Unknown,
) -> Result<Transformed<Expr>> {
    let mut changed = false;
    // A volatile operand cannot guard others, because a guard is evaluated twice.
    let (mut volatile, mut safe, mut risky) = (Vec::new(), Vec::new(), Vec::new());
    for operand in split_binary_owned(expr, op) {
        let operand = guard(operand, schema, Unknown::IsNull)?;
        changed |= operand.transformed;
        let operand = operand.data;
        match may_fail(&operand, schema)? {
            _ if operand.is_volatile() => volatile.push(operand),
            true => risky.push(operand),
            false => safe.push(operand),
        }
    }
    if !risky.is_empty() && risky.len() + safe.len() > 1 {
        // Each level of nested conditions copies those within it.
        expansion::check_copied(risky.iter().chain(&safe))?;
        changed = true;
    }
    let connective = Connective { op, unknown };
    let tail = risky.split_off(risky.len().min(NESTED_MAX));
    let guarded = risky
        .into_iter()
        .rev()
        .fold(connective.join(tail), |rest, operand| {
            Some(match rest {
                None => operand,
                Some(rest) => connective.then(operand, rest),
            })
        });
    let guarded = match (connective.join(safe), guarded) {
        (Some(safe), Some(rest)) => Some(connective.then(safe, rest)),
        (safe, rest) => safe.or(rest),
    };
    volatile.extend(guarded);
    let joined = connective
        .join(volatile)
        .unwrap_or_else(|| lit(op == Operator::And));
    Ok(Transformed::new(
        joined,
        changed,
        TreeNodeRecursion::Continue,
    ))
}

/// Connects operands with AND or OR.
#[derive(Clone, Copy)]
struct Connective {
    op: Operator,
    unknown: Unknown,
}

impl Connective {
    fn binary(self, left: Expr, right: Expr) -> Expr {
        Expr::BinaryExpr(BinaryExpr::new(Box::new(left), self.op, Box::new(right)))
    }

    /// Connects the operands in their order. Many of them become a balanced tree, because
    /// DataFusion finds the type of each operator from all those below it.
    fn join(self, mut operands: Vec<Expr>) -> Option<Expr> {
        if operands.len() > NESTED_MAX {
            let second = operands.split_off(operands.len() / 2);
            return Some(self.binary(self.join(operands)?, self.join(second)?));
        }
        operands
            .into_iter()
            .reduce(|left, right| self.binary(left, right))
    }

    /// Returns `first op second`. It evaluates `second` only if `first` does not determine the
    /// result.
    fn then(self, first: Expr, second: Expr) -> Expr {
        let (decided, second_matters) = match (self.op, self.unknown) {
            (Operator::And, Unknown::IsFalse) => {
                let matters = case(first.clone(), second, lit(false));
                return self.binary(first, matters);
            }
            (Operator::And, Unknown::IsNull) => (Expr::IsFalse(Box::new(first.clone())), false),
            _ => (Expr::IsTrue(Box::new(first.clone())), true),
        };
        self.binary(first, case(decided, lit(second_matters), second))
    }
}

fn case(when: Expr, then: Expr, otherwise: Expr) -> Expr {
    Expr::Case(Case::new(
        None,
        vec![(Box::new(when), Box::new(then))],
        Some(Box::new(otherwise)),
    ))
}

/// Guards the arguments of `f(10 / y) FILTER (WHERE y <> 0)`, which DataFusion evaluates for all
/// rows. The same is true for the keys of its ORDER BY. Returns true if it changes the call.
fn guard_arguments(call: &mut Expr, schema: &DFSchema) -> bool {
    let (filter, args, keys) = match call {
        Expr::AggregateFunction(AggregateFunction { params, .. }) => (
            &params.filter,
            &mut params.args,
            params.order_by.as_mut_slice(),
        ),
        // The ORDER BY of a window also sorts the rows that the FILTER skips.
        Expr::WindowFunction(call) => (&call.params.filter, &mut call.params.args, &mut [][..]),
        _ => return false,
    };
    let Some(filter) = filter else {
        return false;
    };
    let mut is_changed = false;
    for value in args
        .iter_mut()
        .chain(keys.iter_mut().map(|key| &mut key.expr))
    {
        if may_fail(value, schema).unwrap_or(false) {
            let all = Box::new(std::mem::take(value));
            let some = Expr::Case(Case::new(None, vec![(filter.clone(), all)], None));
            *value = kept_types::typed(some, schema);
            is_changed = true;
        }
    }
    is_changed
}

/// Returns true if the expression may fail for a row.
pub(super) fn may_fail(expr: &Expr, schema: &DFSchema) -> Result<bool> {
    expr.exists(|expr| {
        Ok(match expr {
            Expr::BinaryExpr(BinaryExpr {
                op: Operator::Divide | Operator::Modulo,
                right,
                ..
            }) => !is_nonzero(right),
            Expr::Cast(Cast { expr, field }) => {
                !is_lossless(&expr.get_type(schema)?, field.data_type())
            }
            Expr::ScalarFunction(ScalarFunction { func, .. }) => {
                !SAFE_FUNCTIONS.contains(&func.name())
            }
            Expr::HigherOrderFunction(_) => true,
            _ => false,
        })
    })
}

fn is_nonzero(expr: &Expr) -> bool {
    let Expr::Literal(literal, _) = expr else {
        return false;
    };
    let zero = ScalarValue::new_zero(&literal.data_type());
    literal.is_null() || zero.is_ok_and(|zero| zero != *literal)
}

/// Returns true if every value of type `from` can be converted to type `to`.
fn is_lossless(from: &ArrowType, to: &ArrowType) -> bool {
    use ArrowType as Arrow;
    match (from, to) {
        (from, to) if from == to => true,
        (Arrow::Null, _) | (_, Arrow::Utf8) => true,
        (from, to) if from.is_integer() && to.is_integer() => {
            from.primitive_width() <= to.primitive_width()
                && from.is_unsigned_integer() == to.is_unsigned_integer()
        }
        (from, to) if from.is_numeric() && to.is_floating() => true,
        (Arrow::Date32 | Arrow::Timestamp(..), Arrow::Timestamp(..)) => true,
        (Arrow::Timestamp(..), Arrow::Date32 | Arrow::Time64(_)) => true,
        _ => false,
    }
}
