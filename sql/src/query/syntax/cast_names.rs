//! Gives different expressions different names. The planner names aggregates and the columns of
//! GROUP BY after their expressions, but leaves out casts, parentheses and most of a subquery. So
//! it refuses `GROUP BY at::date, at::time` and `sum(n), sum(n::float8)`, because two columns would
//! have the same name. For the same reason, it would expand only one array in
//! `unnest(a), unnest(a::int[])`.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Query, TableFactor, Value,
    VisitorMut,
};

use super::set_functions::{call, unnamed};
use crate::names;
use crate::visitors::{has_subquery, visit_expressions, visit_expressions_mut, visit_mut};

/// Name of a function that returns its first argument, usually a cast. The second argument is a
/// text that makes the name of the call unique. [`crate::query::rewrite`] replaces the call with
/// its first argument. [`super::arrays`] uses it for subscripts in parentheses too.
pub const NAMED_CAST: &str = "$cast";

/// Wraps all casts in calls of [`NAMED_CAST`], and does the same with the ambiguous arguments of
/// aggregates and window functions. Returns false if there are none.
pub fn assign(query: &mut Query, is_aggregate: &dyn Fn(&str) -> bool) -> bool {
    let mut is_found = false;
    let _: ControlFlow<()> = visit_expressions_mut(query, |expr| {
        match expr {
            Expr::Cast { expr: operand, .. } if !matches!(**operand, Expr::Value(_)) => {
                *expr = named(expr.clone());
                is_found = true;
            }
            Expr::Function(call)
                if call.over.is_some()
                    || names::last_part(&call.name).is_some_and(|name| is_aggregate(&name)) =>
            {
                for input in inputs(call) {
                    is_found |= name_if_ambiguous(input);
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    });
    is_found
}

/// Wraps the ambiguous arguments of UNNEST in calls of [`NAMED_CAST`] if the query has several
/// different ones. The planner would take those with the same name for one, without an error.
pub fn assign_in_unnest(query: &mut Query) {
    let mut lists = BTreeSet::new();
    let _: ControlFlow<()> = visit_mut(
        query,
        &mut UnnestArguments(&mut |list| {
            lists.insert(fingerprint(list));
        }),
    );
    if lists.len() > 1 {
        let _: ControlFlow<()> = visit_mut(
            query,
            &mut UnnestArguments(&mut |list| {
                name_if_ambiguous(list);
            }),
        );
    }
}

/// Calls a function for each argument of UNNEST.
struct UnnestArguments<'a>(&'a mut dyn FnMut(&mut Expr));

impl VisitorMut for UnnestArguments<'_> {
    type Break = ();

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Function(call) = expr
            && names::last_part(&call.name).is_some_and(|name| name == "unnest")
        {
            inputs(call).for_each(&mut *self.0);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::UNNEST { array_exprs, .. } = factor {
            array_exprs.iter_mut().for_each(&mut *self.0);
        }
        ControlFlow::Continue(())
    }
}

/// Returns the arguments and the FILTER of a call.
fn inputs(call: &mut Function) -> impl Iterator<Item = &mut Expr> {
    let args = match &mut call.args {
        FunctionArguments::List(list) => list.args.as_mut_slice(),
        _ => &mut [],
    };
    let args = args.iter_mut().filter_map(|arg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)) => Some(arg),
        _ => None,
    });
    args.chain(call.filter.as_deref_mut())
}

/// Wraps an expression in a call of [`NAMED_CAST`] if the planner's name for it would leave out
/// something that matters. Returns true if it does so.
fn name_if_ambiguous(expr: &mut Expr) -> bool {
    let left_out = visit_expressions(&*expr, |part| match part {
        Expr::Cast { .. } | Expr::Nested(_) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    let is_ambiguous = left_out.is_break() || has_subquery(expr);
    if is_ambiguous {
        *expr = with_name(expr.clone(), format!("{:x}", fingerprint(expr)));
    }
    is_ambiguous
}

/// Returns a hash of the syntax. The text itself would double in length with each nested call.
fn fingerprint(expr: &Expr) -> u64 {
    let mut plain = expr.clone();
    // `a` and `t.a` can be the same column. The planner's name tells different tables apart, except
    // in subqueries.
    if !has_subquery(expr) {
        let _: ControlFlow<()> = visit_expressions_mut(&mut plain, |part| {
            if let Expr::CompoundIdentifier(names) = part
                && let Some(column) = names.pop()
            {
                *part = Expr::Identifier(column);
            }
            ControlFlow::Continue(())
        });
    }
    let mut hasher = DefaultHasher::new();
    plain.hash(&mut hasher);
    hasher.finish()
}

/// Wraps a cast in a call of [`NAMED_CAST`]. Other expressions stay unchanged.
pub fn named(expr: Expr) -> Expr {
    let Expr::Cast { data_type, .. } = &expr else {
        return expr;
    };
    let name = data_type.to_string();
    with_name(expr, name)
}

fn with_name(expr: Expr, name: String) -> Expr {
    let name = Value::SingleQuotedString(name);
    call(
        NAMED_CAST,
        vec![unnamed(expr), unnamed(Expr::Value(name.into()))],
    )
}
