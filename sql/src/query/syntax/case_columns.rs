//! Marks each CASE that is a column of a select list, an argument or a field of a row. DataFusion
//! drops types such as JSON from the result of a CASE, so the query or function around it would
//! take the result for a text.

use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Distinct, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Query, Select, SelectItem,
    VisitorMut,
};

use super::arrays::wrap;
use crate::visitors::visit_mut;

/// Name of the function whose argument is such a CASE. The planner replaces its calls.
pub const CASE_COLUMN: &str = "$case_column";

/// Wraps each such CASE in a call of [`CASE_COLUMN`].
pub fn mark(query: &mut Query) {
    let ControlFlow::Continue(()) = visit_mut(query, &mut Marker);
}

struct Marker;

impl VisitorMut for Marker {
    type Break = Infallible;

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        match expr {
            Expr::Tuple(fields) => fields.iter_mut().for_each(mark_case),
            Expr::Function(call) => {
                // After DISTINCT, aggregates compare JSON by keys that need the plain CASE.
                if let FunctionArguments::List(list) = &mut call.args
                    && list.duplicate_treatment.is_none()
                {
                    for arg in &mut list.args {
                        if let FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)) = arg {
                            mark_case(arg);
                        }
                    }
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Infallible> {
        // After DISTINCT, the expressions of ORDER BY must still equal those of the select list.
        if matches!(select.distinct, Some(Distinct::Distinct)) {
            return ControlFlow::Continue(());
        }
        for item in &mut select.projection {
            if let SelectItem::ExprWithAlias { expr, .. } | SelectItem::UnnamedExpr(expr) = item {
                mark_case(expr);
            }
        }
        ControlFlow::Continue(())
    }
}

fn mark_case(expr: &mut Expr) {
    if is_case(expr) {
        wrap(expr, CASE_COLUMN);
    }
}

fn is_case(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => is_case(inner),
        expr => matches!(expr, Expr::Case { .. }),
    }
}
