//! Gives expressions different names if they differ only in parentheses, in a subquery or in the
//! cast of a literal. The planner's names leave these out; see [`super::cast_names`]. So it would
//! refuse `GROUP BY (a + b) * c, a + b * c`, and answer `ORDER BY a - b - c` by sorting by the
//! group key `a - (b - c)`.

use std::ops::ControlFlow;

use sql_syntax::names;
use sql_syntax::visitors::{visit, visit_expressions, visit_expressions_mut, visit_mut};
use sqlparser::ast::{
    BinaryOperator, Expr, OrderByKind, Query, Select, SelectItem, SetExpr, UnaryOperator, VisitMut,
    Visitor, VisitorMut,
};

use super::cast_names::{fingerprint, group_keys, with_name};
use super::param_uses::unnested;

/// Precedence of NOT. Only AND and OR have a lower one.
const NOT: u8 = 3;

/// Names all operands that need their parentheses, the subqueries that can be keys of groups or
/// windows, and the casts of literals. Returns false if there are none.
pub fn assign(query: &mut Query) -> bool {
    let mut keys = Keys { is_found: false };
    let _: ControlFlow<()> = visit_mut(query, &mut keys);
    assign_to_parentheses(query) || keys.is_found
}

/// Names all operands that need their parentheses. Returns false if there are none.
///
/// This depends only on the operators and not on the parentheses that were written, so `(a * b) +
/// c` still matches `a * b + c`.
pub fn assign_to_parentheses(query: &mut Query) -> bool {
    let mut is_found = false;
    let _: ControlFlow<()> = visit_expressions_mut(query, |expr| {
        let Some(outer) = precedence(expr) else {
            return ControlFlow::Continue(());
        };
        // Parentheses in a chain of ANDs or ORs do not change its value.
        let is_associative = outer < NOT;
        for (operand, is_first) in operands(expr) {
            let inner = precedence(unnested(operand));
            let is_same_chain = is_first || is_associative;
            if inner.is_some_and(|inner| inner < outer || (inner == outer && !is_same_chain)) {
                let taken = std::mem::replace(operand, Expr::Tuple(Vec::new()));
                *operand = with_name(taken, "()".to_owned());
                is_found = true;
            }
        }
        ControlFlow::Continue(())
    });
    is_found
}

/// Returns true if the planner could mistake a key of ORDER BY after GROUP BY for a result column.
/// It would then sort wrongly without an error, so the names must be assigned before planning.
pub fn may_sort_by_other(query: &Query, is_aggregate: &dyn Fn(&str) -> bool) -> bool {
    visit(query, &mut SortedGroups(is_aggregate)).is_break()
}

struct SortedGroups<'a>(&'a dyn Fn(&str) -> bool);

impl Visitor for SortedGroups<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        let order = query.order_by.as_ref().map(|order| &order.kind);
        let (SetExpr::Select(select), Some(OrderByKind::Expressions(keys))) = (&*query.body, order)
        else {
            return ControlFlow::Continue(());
        };
        let has_operator = |key: &Expr| {
            let found = visit_expressions(key, |part| match precedence(part) {
                Some(_) => ControlFlow::Break(()),
                None => ControlFlow::Continue(()),
            });
            found.is_break()
        };
        // Skip aggregates. If their names conflict, planning fails and is repeated with names.
        let is_row_value = |expr: &Expr| has_operator(expr) && !self.has_aggregate(expr);
        let is_shown = |item: &SelectItem| match item {
            SelectItem::ExprWithAlias { expr, .. } => is_row_value(expr),
            _ => false,
        };
        match !group_keys(select).is_empty()
            && keys.iter().any(|key| has_operator(&key.expr))
            && select.projection.iter().any(is_shown)
        {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    }
}

impl SortedGroups<'_> {
    fn has_aggregate(&self, expr: &Expr) -> bool {
        let found = visit_expressions(expr, |part| match part {
            Expr::Function(call)
                if names::last_part(&call.name).is_some_and(|name| (self.0)(&name)) =>
            {
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        });
        found.is_break()
    }
}

/// Applies [`Parts`] to all clauses that can contain or repeat the keys of groups and windows.
struct Keys {
    is_found: bool,
}

impl Keys {
    fn name(&mut self, clause: &mut impl VisitMut) -> ControlFlow<()> {
        let mut parts = Parts {
            depth: 0,
            is_found: false,
        };
        visit_mut(clause, &mut parts)?;
        self.is_found |= parts.is_found;
        ControlFlow::Continue(())
    }
}

impl VisitorMut for Keys {
    type Break = ();

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.name(&mut query.order_by)
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.name(&mut select.distinct)?;
        self.name(&mut select.projection)?;
        self.name(&mut select.group_by)?;
        self.name(&mut select.having)?;
        self.name(&mut select.named_window)
    }
}

/// Names subqueries and the casts of literals, but not within other subqueries.
struct Parts {
    /// Number of subqueries around the current expression.
    depth: usize,
    is_found: bool,
}

impl VisitorMut for Parts {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let is_left_out = match &*expr {
            Expr::Exists { .. } | Expr::InSubquery { .. } | Expr::Subquery(_) => true,
            Expr::Cast { expr: operand, .. } => matches!(**operand, Expr::Value(_)),
            _ => false,
        };
        if self.depth == 0 && is_left_out {
            *expr = with_name(expr.clone(), format!("{:x}", fingerprint(expr)));
            self.is_found = true;
        }
        ControlFlow::Continue(())
    }
}

/// Returns how tightly the operator of an expression binds, or `None` if it has no operator.
fn precedence(expr: &Expr) -> Option<u8> {
    use BinaryOperator::{
        And, Divide, Eq, Gt, GtEq, Lt, LtEq, Minus, Modulo, Multiply, NotEq, Or, PGExp, Plus,
    };
    Some(match expr {
        Expr::BinaryOp { op: Or, .. } => 1,
        Expr::BinaryOp { op: And, .. } => 2,
        Expr::UnaryOp {
            op: UnaryOperator::Not,
            ..
        } => NOT,
        Expr::IsNull(_)
        | Expr::IsNotNull(_)
        | Expr::IsTrue(_)
        | Expr::IsNotTrue(_)
        | Expr::IsFalse(_)
        | Expr::IsNotFalse(_) => 4,
        Expr::BinaryOp {
            op: Eq | NotEq | Lt | LtEq | Gt | GtEq,
            ..
        } => 5,
        Expr::BinaryOp {
            op: Plus | Minus, ..
        } => 7,
        Expr::BinaryOp {
            op: Multiply | Divide | Modulo,
            ..
        } => 8,
        Expr::BinaryOp { op: PGExp, .. } => 9,
        Expr::BinaryOp { .. } => 6,
        Expr::UnaryOp { .. } => 10,
        _ => return None,
    })
}

/// Returns the operands of an operator that has a [`precedence`], and whether each is the first.
fn operands(expr: &mut Expr) -> Vec<(&mut Expr, bool)> {
    match expr {
        Expr::BinaryOp { left, right, .. } => vec![(left, true), (right, false)],
        Expr::UnaryOp { expr: operand, .. }
        | Expr::IsNull(operand)
        | Expr::IsNotNull(operand)
        | Expr::IsTrue(operand)
        | Expr::IsNotTrue(operand)
        | Expr::IsFalse(operand)
        | Expr::IsNotFalse(operand) => vec![(operand, true)],
        _ => Vec::new(),
    }
}
