//! Limits the grouping sets of GROUP BY. `CUBE (a, b, …)` has one for each subset of its elements,
//! so 40 elements would have a trillion.
//!
//! Also refuses grouping sets with two names for one expression, as in `SELECT n AS a, n AS b …
//! GROUP BY a, ROLLUP (b)`. DataFusion would treat both names as one column, and return no
//! subtotals.

use std::collections::HashMap;
use std::ops::ControlFlow;

use datafusion::common::Result;
use sql_functions::postgres::external;
use sql_syntax::names;
use sql_syntax::visitors::visit;
use sqlparser::ast::{Expr, GroupByExpr, Query, Select, SelectItem, Value, Visitor};
use types::{Error, SqlState};

/// Maximum number of elements of CUBE, as in PostgreSQL.
pub const CUBE_MAX: usize = 12;
/// Maximum number of grouping sets of a SELECT, as in PostgreSQL.
const SETS_MAX: usize = 4_096;
/// Maximum number of grouping sets multiplied by the number of expressions in GROUP BY. The planner
/// stores for each set which expressions it contains.
const FLAGS_MAX: usize = 16 << 20;

/// Checks a query that has not been planned.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if a SELECT has too many grouping sets, or if they have two names for one
/// expression.
pub fn check(query: &Query) -> Result<()> {
    match visit(query, &mut Search) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(external(error)),
    }
}

/// Stops with a message at the first SELECT whose grouping sets are refused.
struct Search;

impl Visitor for Search {
    type Break = Error;

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<Error> {
        let GroupByExpr::Expressions(items, _) = &select.group_by else {
            return ControlFlow::Continue(());
        };
        let (mut sets, mut exprs) = (1_usize, 0_usize);
        for item in items {
            let (elements, sets_of_item) = match item {
                Expr::Cube(elements) if elements.len() > CUBE_MAX => {
                    return ControlFlow::Break(
                        SqlState::LimitExceeded
                            .failed(format!("CUBE is limited to {CUBE_MAX} elements")),
                    );
                }
                Expr::Cube(elements) => (elements, 1_usize << elements.len()),
                Expr::Rollup(elements) => (elements, elements.len() + 1),
                Expr::GroupingSets(elements) => (elements, elements.len()),
                _ => {
                    exprs += 1;
                    continue;
                }
            };
            exprs += elements.iter().map(Vec::len).sum::<usize>();
            sets = sets.saturating_mul(sets_of_item);
        }
        // A GROUP BY without grouping sets counts as one set, and may have any number of
        // expressions.
        if sets > SETS_MAX || (sets > 1 && sets * exprs > FLAGS_MAX) {
            let message = format!("too many grouping sets present (maximum {SETS_MAX})");
            return ControlFlow::Break(SqlState::LimitExceeded.failed(message));
        }
        if sets > 1 && has_two_names(items, &select.projection) {
            let message = "not supported: two names for the same expression in grouping sets; \
                           calculate one of them in a subquery";
            return ControlFlow::Break(SqlState::Unsupported.failed(message));
        }
        ControlFlow::Continue(())
    }
}

/// Returns true if two elements of GROUP BY refer to different result columns with the same
/// expression.
fn has_two_names(items: &[Expr], shown: &[SelectItem]) -> bool {
    let (mut aliases, mut exprs) = (HashMap::new(), HashMap::new());
    for (at, item) in shown.iter().enumerate() {
        if let SelectItem::ExprWithAlias { alias, .. } = item {
            aliases.entry(names::fold(alias)).or_insert(at);
        }
        if let Some(expr) = calculated(item) {
            exprs.entry(expr).or_insert(at);
        }
    }
    // An element is the alias, the number or the expression of a result column.
    let position = |element: &Expr| {
        let found = match element {
            Expr::Identifier(ident) => aliases.get(&names::fold(ident)).copied(),
            Expr::Value(literal) => match &literal.value {
                Value::Number(digits, _) => {
                    let number = digits.parse::<usize>().ok();
                    number.and_then(|number| number.checked_sub(1))
                }
                _ => None,
            },
            _ => None,
        };
        found.or_else(|| exprs.get(element).copied())
    };
    let elements = items.iter().flat_map(|item| match item {
        Expr::Cube(sets) | Expr::Rollup(sets) | Expr::GroupingSets(sets) => {
            sets.iter().flatten().collect::<Vec<&Expr>>()
        }
        plain => vec![plain],
    });
    let mut columns: HashMap<&Expr, usize> = HashMap::new();
    for at in elements.filter_map(position) {
        if let Some(expr) = shown.get(at).and_then(calculated)
            && *columns.entry(expr).or_insert(at) != at
        {
            return true;
        }
    }
    false
}

fn calculated(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixture::query;

    #[test]
    fn grouping_sets_have_one_name_for_an_expression() {
        for (sql, is_allowed) in [
            ("SELECT n AS a, m AS b FROM t GROUP BY a, ROLLUP (b)", true),
            (
                "SELECT n AS a FROM t GROUP BY GROUPING SETS ((1), (a), (n))",
                true,
            ),
            ("SELECT n AS a, n AS b FROM t GROUP BY a, b", true),
            ("SELECT n AS a, n AS b FROM t GROUP BY a, ROLLUP (b)", false),
            ("SELECT n AS a, n AS b FROM t GROUP BY CUBE (1, 2)", false),
        ] {
            assert_eq!(check(&query(sql)).is_ok(), is_allowed, "{sql}");
        }
    }
}
