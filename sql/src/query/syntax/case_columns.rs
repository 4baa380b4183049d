//! Marks the columns of a select list that are a CASE. DataFusion drops the type JSON from the
//! result of a CASE, so an outer query would take such a column for a text.

use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Distinct, Expr, Query, Select, SelectItem, VisitorMut};

use super::arrays::wrap;
use crate::visitors::visit_mut;

/// Name of the function whose argument is such a CASE. The planner replaces its calls.
pub const CASE_COLUMN: &str = "$case_column";

/// Wraps these columns in calls of [`CASE_COLUMN`].
pub fn mark(query: &mut Query) {
    let ControlFlow::Continue(()) = visit_mut(query, &mut Marker);
}

struct Marker;

impl VisitorMut for Marker {
    type Break = Infallible;

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Infallible> {
        // After DISTINCT, the expressions of ORDER BY must still equal those of the select list.
        if matches!(select.distinct, Some(Distinct::Distinct)) {
            return ControlFlow::Continue(());
        }
        for item in &mut select.projection {
            if let SelectItem::ExprWithAlias { expr, .. } | SelectItem::UnnamedExpr(expr) = item
                && is_case(expr)
            {
                wrap(expr, CASE_COLUMN);
            }
        }
        ControlFlow::Continue(())
    }
}

fn is_case(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => is_case(inner),
        expr => matches!(expr, Expr::Case { .. }),
    }
}
