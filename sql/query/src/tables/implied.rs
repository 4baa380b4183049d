//! Proves that the filters of a query imply the condition of a partial index. The index then
//! contains all rows that the query needs.

use std::collections::HashSet;

use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::{Between, InList};
use datafusion::logical_expr::utils::split_binary;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};

/// Returns true if every row that passes all `filters` satisfies all `conditions`. Returns false if
/// this cannot be proven. The expressions must not contain names of tables; see
/// [`super::keys::bare`].
pub fn all(conditions: &[Expr], filters: &[Expr]) -> bool {
    let is_implied = |condition| filters.iter().any(|filter| implies(filter, condition));
    conditions.iter().all(is_implied)
}

/// Returns true if every row that passes `filter` satisfies `condition`.
pub fn implies(filter: &Expr, condition: &Expr) -> bool {
    if filter == condition {
        return true;
    }
    if let Expr::BinaryExpr(BinaryExpr {
        left,
        op: Operator::And,
        right,
    }) = filter
    {
        return implies(left, condition) || implies(right, condition);
    }
    if let Some((value, allowed)) = choices(condition)
        && let Some((filtered, given)) = choices(filter)
    {
        return filtered == value && given.is_subset(&allowed);
    }
    match condition {
        Expr::IsNotNull(value) => excludes_null(filter, value),
        condition => match (comparison(filter), comparison(condition)) {
            (Some(given), Some(needed)) => given.implies(&needed),
            _ => false,
        },
    }
}

/// Returns the expression and the literals of `x IN (…)`, which can also be written with `=` and
/// OR. Returns `None` for other conditions.
fn choices(condition: &Expr) -> Option<(&Expr, HashSet<&ScalarValue>)> {
    let (mut common, mut literals) = (None, HashSet::new());
    for part in split_binary(condition, Operator::Or) {
        let value = match part {
            Expr::InList(list) if !list.negated => {
                for item in &list.list {
                    literals.insert(item.as_literal()?);
                }
                &*list.expr
            }
            part => {
                let equality = comparison(part).filter(|of| of.op == Operator::Eq)?;
                literals.insert(equality.literal);
                equality.value
            }
        };
        if *common.get_or_insert(value) != value {
            return None;
        }
    }
    Some((common?, literals))
}

/// Returns true if no row with NULL as `value` passes the filter.
fn excludes_null(filter: &Expr, value: &Expr) -> bool {
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            is_comparison(*op) && (**left == *value || **right == *value)
        }
        Expr::InList(InList { expr, .. }) | Expr::Between(Between { expr, .. }) => **expr == *value,
        Expr::Like(like) => *like.expr == *value,
        _ => false,
    }
}

fn is_comparison(op: Operator) -> bool {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq)
}

/// A comparison of an expression with a literal.
struct Comparison<'a> {
    value: &'a Expr,
    op: Operator,
    literal: &'a ScalarValue,
}

fn comparison(expr: &Expr) -> Option<Comparison<'_>> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = expr else {
        return None;
    };
    let (value, op, literal) = match (&**left, &**right) {
        (value, Expr::Literal(literal, _)) => (value, *op, literal),
        (Expr::Literal(literal, _), value) => (value, op.swap()?, literal),
        _ => return None,
    };
    // Ignore floats: NaN is larger than all other numbers in SQL, but not for `partial_cmp`.
    let is_float = matches!(literal, ScalarValue::Float32(_) | ScalarValue::Float64(_));
    let is_usable = is_comparison(op) && !is_float && !literal.is_null();
    is_usable.then_some(Comparison { value, op, literal })
}

impl Comparison<'_> {
    /// Returns true if the other comparison is true whenever this one is.
    fn implies(&self, other: &Comparison<'_>) -> bool {
        use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
        if self.value != other.value {
            return false;
        }
        // The order of this literal and the other one. Literals of different types have none.
        let Some(order) = self.literal.partial_cmp(other.literal) else {
            return false;
        };
        match (self.op, other.op) {
            (Eq, Eq) => order.is_eq(),
            (Eq, NotEq) => order.is_ne(),
            (Eq | Gt | GtEq, Gt) => order.is_gt() || (self.op == Gt && order.is_eq()),
            (Eq | Gt | GtEq, GtEq) => order.is_ge(),
            (Eq | Lt | LtEq, Lt) => order.is_lt() || (self.op == Lt && order.is_eq()),
            (Eq | Lt | LtEq, LtEq) => order.is_le(),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use datafusion::logical_expr::{col, lit};

    use super::*;

    #[test]
    fn filters_imply_weaker_conditions() {
        let (a, b) = (|| col("a"), || col("b"));
        let among = |values: &[i32]| a().in_list(values.iter().copied().map(lit).collect(), false);
        for (filter, condition) in [
            (a().eq(lit(5)), a().eq(lit(5))),
            (a().eq(lit(5)), a().not_eq(lit(6))),
            (a().eq(lit(5)), a().gt(lit(4))),
            (a().gt(lit(5)), a().gt(lit(5))),
            (a().gt(lit(5)), a().gt_eq(lit(5))),
            (lit(5).gt(a()), a().lt(lit(6))),
            (a().lt_eq(lit(5)), a().is_not_null()),
            (a().in_list(vec![lit(1)], false), a().is_not_null()),
            (b().is_null().and(a().gt(lit(7))), a().gt(lit(5))),
            (b().is_null(), b().is_null()),
            (a().eq(lit(2)), among(&[1, 2])),
            (among(&[2, 1]), a().eq(lit(1)).or(among(&[2, 3]))),
        ] {
            assert!(implies(&filter, &condition), "{filter} => {condition}");
        }
        for (filter, condition) in [
            (a().gt_eq(lit(5)), a().gt(lit(5))),
            (a().gt(lit(5)), a().lt(lit(9))),
            (a().gt(lit(5)), a().eq(lit(6))),
            (a().not_eq(lit(5)), a().not_eq(lit(6))),
            (a().eq(lit(5)), b().eq(lit(5))),
            (a().eq(lit("5")), a().gt(lit(4))),
            (a().is_null(), a().is_not_null()),
            (among(&[1, 3]), among(&[1, 2])),
            (b().eq(lit(1)), among(&[1, 2])),
            (a().eq(lit(1)).or(b().eq(lit(2))), among(&[1, 2])),
            (a().in_list(vec![lit(1)], true), among(&[1, 2])),
            (a().gt(lit(f64::NAN)), a().gt(lit(1.0))),
            (a().gt(lit(7)).or(b().is_null()), a().gt(lit(5))),
        ] {
            assert!(!implies(&filter, &condition), "{filter} => {condition}");
        }
    }
}
