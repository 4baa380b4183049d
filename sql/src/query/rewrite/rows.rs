//! The values of a row, as in `(a, b) IN (SELECT …)`.

use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::ScalarFunction;

/// Returns the values that are compared with the columns of a subquery: those of a row if there are
/// several columns, otherwise `expr` itself.
pub fn values(expr: &mut Expr, columns: usize) -> &mut [Expr] {
    let is_row = |call: &ScalarFunction| call.func.name() == "struct" && call.args.len() == columns;
    if !matches!(expr, Expr::ScalarFunction(call) if is_row(call)) {
        return std::slice::from_mut(expr);
    }
    match expr {
        Expr::ScalarFunction(row) => &mut row.args,
        _ => &mut [],
    }
}
