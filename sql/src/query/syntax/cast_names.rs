//! Gives casts different names. The planner names aggregates and the columns of GROUP BY after
//! their expressions, but leaves out casts. So it refuses `GROUP BY at::date, at::time` and
//! `sum(n), sum(n::float8)`, because two columns would have the same name. For the same reason, it
//! would expand only one array in `unnest('{1}'::int[], '{1}'::text[])`.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, Query, Value};

use super::set_functions::{call, unnamed};
use crate::visitors::visit_expressions_mut;

/// Name of the function that stands for a cast. Its arguments are the cast and the name of the
/// type, and its result is the value of the cast. [`crate::query::rewrite`] replaces it with the
/// cast. [`super::arrays`] uses it for subscripts in parentheses too.
pub const NAMED_CAST: &str = "$cast";

/// Wraps all casts in calls of [`NAMED_CAST`]. Returns false if there are none.
pub fn assign(query: &mut Query) -> bool {
    let mut is_found = false;
    let _: ControlFlow<()> = visit_expressions_mut(query, |expr| {
        if matches!(expr, Expr::Cast { expr: operand, .. } if !matches!(**operand, Expr::Value(_)))
        {
            *expr = named(expr.clone());
            is_found = true;
        }
        ControlFlow::Continue(())
    });
    is_found
}

/// Wraps a cast in a call of [`NAMED_CAST`]. Other expressions stay unchanged.
pub fn named(expr: Expr) -> Expr {
    let Expr::Cast { data_type, .. } = &expr else {
        return expr;
    };
    let name = Value::SingleQuotedString(data_type.to_string());
    call(
        NAMED_CAST,
        vec![unnamed(expr), unnamed(Expr::Value(name.into()))],
    )
}
