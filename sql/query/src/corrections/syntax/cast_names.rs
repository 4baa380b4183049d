//! Gives different expressions different names. The planner names aggregates and the columns of
//! GROUP BY after their expressions, but leaves out casts, parentheses and most of a subquery. So
//! it refuses `GROUP BY at::date, at::time` and `sum(n), sum(n::float8)`, because two columns would
//! have the same name. For the same reason, it would expand only one array in
//! `unnest(a), unnest(a::int[])`.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::ControlFlow;

use sql_syntax::names;
use sql_syntax::visitors::{
    has_subquery, visit, visit_expressions, visit_expressions_mut, visit_mut,
};
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr, OrderByKind,
    Query, Select, SelectItem, SetExpr, TableFactor, Value, Visitor, VisitorMut,
};

use super::set_functions::{call, unnamed};

/// Name of a function that returns its first argument, usually a cast. The second argument is a
/// text that makes the name of the call unique. [`crate::corrections::rewrite`] replaces the call
/// with its first argument. [`super::arrays`] uses it for subscripts in parentheses too.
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

/// Returns true if an ORDER BY after GROUP BY contains the operand of a cast in the select list, as
/// in `SELECT n::text … GROUP BY 1, n ORDER BY n`. Without [`assign`], the planner would sort by
/// the result of the cast, and report no error.
pub fn sorts_by_cast_operand(query: &Query, is_aggregate: &dyn Fn(&str) -> bool) -> bool {
    visit(query, &mut CastOperands(is_aggregate)).is_break()
}

struct CastOperands<'a>(&'a dyn Fn(&str) -> bool);

impl Visitor for CastOperands<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
        let order = query.order_by.as_ref().map(|order| &order.kind);
        let (SetExpr::Select(select), Some(OrderByKind::Expressions(keys))) = (&*query.body, order)
        else {
            return ControlFlow::Continue(());
        };
        if group_keys(select).is_empty() {
            return ControlFlow::Continue(());
        }
        let mut operands = BTreeSet::new();
        for item in &select.projection {
            if let SelectItem::ExprWithAlias { expr, alias } = item
                && let Expr::Cast { expr: operand, .. } = expr
            {
                // A bare name in ORDER BY means the result column if there is one.
                let is_own_name = |key: &Expr| match key {
                    Expr::Identifier(name) => names::fold(name) == names::fold(alias),
                    _ => false,
                };
                if !keys.iter().all(|key| is_own_name(&key.expr)) {
                    operands.insert(fingerprint(operand));
                }
            }
        }
        let is_aggregate = |key: &Expr| {
            matches!(key, Expr::Function(call)
            if names::last_part(&call.name).is_some_and(|name| (self.0)(&name)))
        };
        let mut keys = keys
            .iter()
            .filter(|key| !operands.is_empty() && !is_aggregate(&key.expr));
        keys.try_for_each(|key| {
            visit_expressions(&key.expr, |part| {
                match is_whole_key_or_column(part, &key.expr)
                    && operands.contains(&fingerprint(part))
                {
                    true => ControlFlow::Break(()),
                    false => ControlFlow::Continue(()),
                }
            })
        })
    }
}

/// Returns true for a whole key and for its columns. Hashing all parts would take quadratic time.
fn is_whole_key_or_column(part: &Expr, key: &Expr) -> bool {
    std::ptr::eq(part, key) || matches!(part, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
}

/// Returns the elements of the GROUP BY of a query.
pub(super) fn group_keys(select: &Select) -> &[Expr] {
    match &select.group_by {
        GroupByExpr::Expressions(keys, _) => keys,
        GroupByExpr::All(_) => &[],
    }
}

/// Wraps the numbers in select lists whose aliases are in GROUP BY, as in `SELECT 2026 AS year …
/// GROUP BY year`. The planner would take such a number for the position of a column.
pub fn assign_to_constant_keys(query: &mut Query) {
    let _: ControlFlow<()> = visit_mut(query, &mut ConstantKeys);
}

struct ConstantKeys;

impl VisitorMut for ConstantKeys {
    type Break = ();

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let keys = group_keys(select).iter().filter_map(|key| match key {
            Expr::Identifier(name) => Some(names::fold(name)),
            _ => None,
        });
        let keys: BTreeSet<String> = keys.collect();
        for item in &mut select.projection {
            if let SelectItem::ExprWithAlias { expr, alias } = item
                && let Expr::Value(literal) = expr
                && matches!(literal.value, Value::Number(..))
                && keys.contains(&names::fold(alias))
            {
                *expr = with_name(expr.clone(), names::fold(alias));
            }
        }
        ControlFlow::Continue(())
    }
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
pub(super) fn fingerprint(expr: &Expr) -> u64 {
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

/// Wraps an expression in a call of [`NAMED_CAST`] with this name.
pub(super) fn with_name(expr: Expr, name: String) -> Expr {
    let name = Value::SingleQuotedString(name);
    call(
        NAMED_CAST,
        vec![unnamed(expr), unnamed(Expr::Value(name.into()))],
    )
}
