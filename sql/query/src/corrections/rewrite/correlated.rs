//! Rewrites correlated subqueries, which refer to columns of the enclosing query, as joins.
//!
//! DataFusion itself turns a correlated subquery into a join if it can move the conditions with
//! outer columns to the top of the subquery, and refuses others. It returns wrong results for
//! `EXISTS (SELECT count(*) …)`, because it ignores that an aggregate without GROUP BY always
//! returns a row. [`is_miscomputed`] finds other subqueries with wrong results. The rewrite in this
//! module works for all of them, but reads the outer rows twice:
//!
//! 1. The *keys* are the distinct values of the outer columns. If the subquery is volatile, each
//!    outer row has its own key. Otherwise rows are left out if a condition around the subquery,
//!    called a *guard*, shows that they do not need it.
//! 2. [`OuterKeys::rows`] plans the rows of the subquery for all keys at once, each with its key.
//! 3. These rows are aggregated to one row per key. It holds the value of EXISTS, IN or the scalar
//!    subquery, and is joined to the outer rows.
//!
//! The method is described in T. Neumann and A. Kemper, "Unnesting Arbitrary Queries", BTW 2015.

use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::compute::max;
use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef, Int64Type};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{
    Column, DataFusionError, NullEquality, Result, ScalarValue, internal_err, not_impl_err,
};
use datafusion::functions_aggregate::expr_fn::{bool_or, count, first_value};
use datafusion::logical_expr::expr::{Case, Exists, InSubquery, SetComparison, SetQuantifier};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::logical_plan::Subquery;
use datafusion::logical_expr::utils::{conjunction, split_conjunction, split_conjunction_owned};
use datafusion::logical_expr::{
    BinaryExpr, ColumnarValue, Expr, Filter, Join, JoinConstraint, JoinType, LogicalPlan,
    LogicalPlanBuilder, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility, binary_expr, lit,
};
use sql_functions::function_named;

use types::SqlState;

use super::correlated_checks::{
    can_guard, compared_values, contains_subquery, has_grouping_sets, has_subquery,
    has_ungrouped_aggregate, is_constant, is_miscomputed, needs_both_inputs, outer_columns,
};
use super::correlated_rows::OuterKeys;
use super::{lateral_subqueries, shared_rows};
use crate::plan_visitors::{is_lateral, is_volatile, subquery_of, transform_plan};

/// The correlated subqueries to rewrite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subqueries {
    /// Those for which DataFusion returns wrong results.
    Miscomputed,
    /// All of them, after DataFusion has refused the query.
    All,
}

/// Maximum number of operators in the plans of all joined subqueries. The plan of a subquery
/// contains that of the outer rows, so nested subqueries double it with each level.
const OPERATORS_MAX: usize = 10_000;

/// Rewrites the correlated subqueries in `plan` as joins.
///
/// # Errors
/// Returns an error if a subquery contains an operation that the rewrite does not support, or if
/// the plan would have more than [`OPERATORS_MAX`] operators.
pub fn plan(plan: LogicalPlan, subqueries: Subqueries) -> Result<LogicalPlan> {
    let mut joiner = Joiner {
        subqueries,
        count: 0,
        operators: 0,
    };
    joiner.plan(plan)
}

/// Returns true if DataFusion may have refused the query because of a correlated subquery. It has
/// many messages for this. An `External` error is one of ours and has another cause.
pub fn may_be_unsupported(error: &DataFusionError) -> bool {
    !matches!(error.find_root(), DataFusionError::External(_))
}

struct Joiner {
    subqueries: Subqueries,
    /// A counter that makes the names of new columns and the ids of shared rows unique.
    count: usize,
    /// Number of operators in the plans of the joined subqueries.
    operators: usize,
}

/// The rows to which subqueries are joined.
struct Outer {
    /// The rows without the subqueries. The keys of all subqueries come from here. If they came
    /// from `joined`, the size of the plan would double with each subquery.
    input: Arc<LogicalPlan>,
    /// The rows with the subqueries joined so far.
    joined: Arc<LogicalPlan>,
    /// True if DataFusion cannot evaluate IN, EXISTS and ANY with a subquery in this operator. They
    /// must then be columns of [`Outer::rows`].
    needs_columns: bool,
    /// The IN, EXISTS and ANY conditions that become columns, each with its column name as alias.
    conditions: Vec<Expr>,
    /// Conditions that a row must meet to need the current subquery, such as the WHEN before it.
    guards: Vec<Expr>,
}

impl Outer {
    fn new(input: &Arc<LogicalPlan>) -> Outer {
        Outer {
            input: Arc::clone(input),
            joined: Arc::clone(input),
            needs_columns: false,
            conditions: Vec::new(),
            guards: Vec::new(),
        }
    }

    fn with_columns(input: &Arc<LogicalPlan>) -> Outer {
        Outer {
            needs_columns: true,
            ..Outer::new(input)
        }
    }

    /// Returns the rows that need the current subquery, and possibly others.
    fn guarded_input(&self) -> Arc<LogicalPlan> {
        let guards = self
            .guards
            .iter()
            .filter(|of| can_guard(of, self.input.schema()));
        match conjunction(guards.cloned()) {
            Some(guard) => Arc::new(LogicalPlan::Filter(Filter::new(
                guard,
                Arc::clone(&self.input),
            ))),
            None => Arc::clone(&self.input),
        }
    }

    /// Returns the rows with all joined subqueries and the values of all conditions.
    fn rows(self) -> Result<LogicalPlanBuilder> {
        let columns = self.joined.schema().columns().into_iter().map(Expr::from);
        let rows = LogicalPlanBuilder::from(Arc::clone(&self.joined));
        match self.conditions.is_empty() {
            true => Ok(rows),
            false => rows.project(columns.chain(self.conditions)),
        }
    }
}

impl Joiner {
    fn plan(&mut self, plan: LogicalPlan) -> Result<LogicalPlan> {
        if !has_subquery(&plan)? {
            return Ok(plan);
        }
        let joined = transform_plan(plan, |node| {
            lateral_subqueries::unmark(node)?
                .transform_data(|node| self.node_with_shared_inputs(node))
        })?;
        Ok(joined.data)
    }

    /// Returns the rows of a subquery for each key. Nested subqueries that referred to the outer
    /// query now refer to the keys, so they are rewritten too.
    fn rows(&mut self, keys: &OuterKeys, subquery: &LogicalPlan) -> Result<LogicalPlan> {
        let rows = keys.rows(subquery)?;
        self.count_operators(&rows)?;
        self.plan(rows)
    }

    /// Same as [`Joiner::node`], but marks volatile inputs so that they are computed only once. The
    /// rewrite reads each input twice: for the values that the subquery refers to, and for the
    /// outer rows. Both must see the same rows.
    fn node_with_shared_inputs(&mut self, node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        let mut runs_subquery = node.inputs().into_iter().any(is_lateral);
        node.apply_subqueries(|_| {
            runs_subquery = true;
            Ok(TreeNodeRecursion::Stop)
        })?;
        if !runs_subquery {
            return self.node(node);
        }
        let mut ids = Vec::new();
        let marked = node.clone().map_children(|input| {
            if is_lateral(&input) || !is_volatile(&input)? {
                return Ok(Transformed::no(input));
            }
            self.count += 1;
            ids.push(self.count);
            Ok(Transformed::yes(shared_rows::mark(input, self.count)))
        })?;
        let joined = self.node(marked.data)?;
        Ok(match joined.transformed {
            true => Transformed::yes(ids.into_iter().fold(joined.data, shared_rows::scope)),
            false => Transformed::no(node),
        })
    }

    /// Joins the subqueries of one operator to its inputs.
    fn node(&mut self, node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
        match node {
            LogicalPlan::Filter(Filter {
                predicate, input, ..
            }) => {
                let mut outer = Outer::new(&input);
                // PostgreSQL checks the conditions without subqueries first.
                outer
                    .guards
                    .extend(split_conjunction(&predicate).into_iter().cloned());
                let predicate = self.expr(predicate, &mut outer)?;
                if !predicate.transformed {
                    let filter = Filter::new(predicate.data, input);
                    return Ok(Transformed::no(LogicalPlan::Filter(filter)));
                }
                let columns = input.schema().columns().into_iter().map(Expr::from);
                let plan = outer.rows()?.filter(predicate.data)?.project(columns)?;
                Ok(Transformed::yes(plan.build()?))
            }
            LogicalPlan::Projection(projection) => {
                let mut outer = Outer::new(&projection.input);
                match self.exprs(&projection.expr, &mut outer)? {
                    None => Ok(Transformed::no(LogicalPlan::Projection(projection))),
                    Some(exprs) => {
                        let plan = outer.rows()?.project(exprs)?;
                        Ok(Transformed::yes(plan.build()?))
                    }
                }
            }
            LogicalPlan::Aggregate(aggregate) => {
                let mut outer = Outer::with_columns(&aggregate.input);
                let all = [aggregate.group_expr.as_slice(), &aggregate.aggr_expr].concat();
                match self.exprs(&all, &mut outer)? {
                    None => Ok(Transformed::no(LogicalPlan::Aggregate(aggregate))),
                    Some(mut groups) => {
                        let values = groups.split_off(aggregate.group_expr.len());
                        let plan = outer.rows()?.aggregate(groups, values)?;
                        Ok(Transformed::yes(plan.build()?))
                    }
                }
            }
            LogicalPlan::Window(window) => {
                let mut outer = Outer::with_columns(&window.input);
                match self.exprs(&window.window_expr, &mut outer)? {
                    None => Ok(Transformed::no(LogicalPlan::Window(window))),
                    Some(exprs) => {
                        let columns = window.schema.columns().into_iter().map(Expr::from);
                        let plan = outer.rows()?.window(exprs)?.project(columns)?;
                        Ok(Transformed::yes(plan.build()?))
                    }
                }
            }
            LogicalPlan::Sort(mut sort) => {
                let mut outer = Outer::with_columns(&sort.input);
                let all: Vec<Expr> = sort.expr.iter().map(|by| by.expr.clone()).collect();
                let Some(exprs) = self.exprs(&all, &mut outer)? else {
                    return Ok(Transformed::no(LogicalPlan::Sort(sort)));
                };
                let columns = sort.input.schema().columns().into_iter().map(Expr::from);
                let by = sort.expr.iter().zip(exprs);
                sort.expr = by.map(|(by, expr)| by.with_expr(expr)).collect();
                sort.input = Arc::new(outer.rows()?.build()?);
                let plan = LogicalPlanBuilder::from(LogicalPlan::Sort(sort)).project(columns)?;
                Ok(Transformed::yes(plan.build()?))
            }
            LogicalPlan::Join(join) if is_lateral(&join.right) => self.lateral(join),
            LogicalPlan::Join(join) => self.condition(join),
            node => Ok(Transformed::no(node)),
        }
    }

    /// Rewrites several expressions like [`Joiner::expr`] and keeps their names. Returns None if
    /// nothing changed.
    fn exprs(&mut self, exprs: &[Expr], outer: &mut Outer) -> Result<Option<Vec<Expr>>> {
        let names = NamePreserver::new_for_projection();
        let mut is_changed = false;
        let mut joined = Vec::with_capacity(exprs.len());
        for expr in exprs {
            let name = names.save(expr);
            let expr = self.expr(expr.clone(), outer)?;
            is_changed |= expr.transformed;
            joined.push(name.restore(expr.data));
        }
        Ok(is_changed.then_some(joined))
    }

    /// Joins the subqueries in `expr` to `outer`, and replaces each with a column of the join.
    fn expr(&mut self, expr: Expr, outer: &mut Outer) -> Result<Transformed<Expr>> {
        expr.transform_down(|expr| {
            let expr = match expr {
                Expr::Case(_) if !contains_subquery(&expr) => {
                    return Ok(Transformed::new(expr, false, TreeNodeRecursion::Jump));
                }
                Expr::Case(case) => return self.case(case, outer),
                Expr::BinaryExpr(both)
                    if both.op.is_logic_operator() && contains_subquery(&both.right) =>
                {
                    return self.connective(both, outer);
                }
                expr => expr,
            };
            let (Expr::Exists(Exists { subquery, .. })
            | Expr::InSubquery(InSubquery { subquery, .. })
            | Expr::SetComparison(SetComparison { subquery, .. })
            | Expr::ScalarSubquery(subquery)) = &expr
            else {
                return Ok(Transformed::no(expr));
            };
            let columns = outer_columns(&subquery.subquery, outer.input.schema())?;
            let is_scalar = matches!(expr, Expr::ScalarSubquery(_));
            let matters = self.subqueries == Subqueries::All
                || (!is_scalar && has_ungrouped_aggregate(&subquery.subquery)?)
                || is_miscomputed(&subquery.subquery, outer.input.schema(), is_scalar)?;
            if !columns.is_empty() && has_grouping_sets(&subquery.subquery)? {
                // DataFusion adds the outer columns only to some of the grouping sets.
                return not_impl_err!("GROUPING SETS, ROLLUP and CUBE in a correlated subquery");
            }
            if columns.is_empty() || !matters {
                return match outer.needs_columns && !is_scalar {
                    true => Ok(self.column(expr, outer)),
                    false => Ok(Transformed::no(expr)),
                };
            }
            self.check_nested(&subquery.subquery)?;
            let joined = self.join(expr, columns, outer)?;
            Ok(Transformed::new(joined, true, TreeNodeRecursion::Jump))
        })
    }

    /// Same as [`Joiner::expr`] for CASE. The WHENs guard the subqueries in their branches.
    fn case(&mut self, mut case: Case, outer: &mut Outer) -> Result<Transformed<Expr>> {
        let count = outer.guards.len();
        let mut is_changed = false;
        let operand = case.expr.as_deref().cloned();
        if let Some(operand) = &mut case.expr {
            is_changed |= self.replace(operand, outer)?;
        }
        for (when, then) in &mut case.when_then_expr {
            let condition = match &operand {
                Some(operand) => operand.clone().eq(Expr::clone(when)),
                None => Expr::clone(when),
            };
            is_changed |= self.replace(when, outer)?;
            outer.guards.push(condition);
            is_changed |= self.replace(then, outer)?;
            let not_taken = outer.guards.pop().map(Expr::is_not_true);
            outer.guards.extend(not_taken);
        }
        if let Some(otherwise) = &mut case.else_expr {
            is_changed |= self.replace(otherwise, outer)?;
        }
        outer.guards.truncate(count);
        Ok(Transformed::new(
            Expr::Case(case),
            is_changed,
            TreeNodeRecursion::Jump,
        ))
    }

    /// Same as [`Joiner::expr`] for AND and OR. The left operand guards the subqueries in the right
    /// one.
    fn connective(&mut self, mut both: BinaryExpr, outer: &mut Outer) -> Result<Transformed<Expr>> {
        let guard = match both.op {
            Operator::And => Expr::clone(&both.left).is_not_false(),
            _ => Expr::clone(&both.left).is_not_true(),
        };
        let mut is_changed = self.replace(&mut both.left, outer)?;
        outer.guards.push(guard);
        is_changed |= self.replace(&mut both.right, outer)?;
        outer.guards.pop();
        Ok(Transformed::new(
            Expr::BinaryExpr(both),
            is_changed,
            TreeNodeRecursion::Jump,
        ))
    }

    /// Calls [`Joiner::expr`] in place. Returns true if the expression has changed.
    fn replace(&mut self, expr: &mut Expr, outer: &mut Outer) -> Result<bool> {
        let joined = self.expr(std::mem::take(expr), outer)?;
        *expr = joined.data;
        Ok(joined.transformed)
    }

    /// Refuses to join a subquery before those within it. They may refer to a table of the subquery
    /// that has the same name as an outer table. `Subqueries::All` rewrites them first, so that
    /// their names do not mean the outer table.
    fn check_nested(&self, subquery: &LogicalPlan) -> Result<()> {
        match subquery {
            LogicalPlan::SubqueryAlias(alias) => self.check_nested(&alias.input),
            LogicalPlan::Subquery(lateral) => self.check_nested(&lateral.subquery),
            _ if self.subqueries == Subqueries::Miscomputed && has_subquery(subquery)? => {
                not_impl_err!("a subquery within a correlated subquery")
            }
            _ => Ok(()),
        }
    }

    /// Adds a condition with a subquery to the columns of `outer`, and returns that column.
    fn column(&mut self, condition: Expr, outer: &mut Outer) -> Transformed<Expr> {
        self.count += 1;
        let name = format!("?condition {}", self.count);
        outer.conditions.push(condition.alias(&name));
        let column = Expr::from(Column::from_name(name));
        Transformed::new(column, true, TreeNodeRecursion::Jump)
    }

    fn join(&mut self, expr: Expr, columns: Vec<Column>, outer: &mut Outer) -> Result<Expr> {
        self.count += 1;
        let id = self.count;
        let mut keys: Vec<Expr> = columns.iter().cloned().map(Expr::from).collect();
        // Do not use constants as keys, because they take their type from the subquery's column.
        let mut sought = compared_values(&expr);
        let first_sought = keys.len();
        keys.extend(sought.iter().filter(|value| !is_constant(value)).cloned());
        // A volatile subquery numbers the rows, so it needs all of them.
        let is_volatile = subquery_of(&expr).map_or(Ok(false), is_volatile)?;
        let input = if is_volatile {
            Arc::clone(&outer.input)
        } else {
            outer.guarded_input()
        };
        let mut outer_keys = OuterKeys::new(&input, columns, &keys, id)?;
        if is_volatile {
            outer.joined = outer_keys.for_each_row(&outer.input, &outer.joined, id)?;
        }
        let [first, second] = ["first", "second"].map(|n| format!("?{n} {id}"));
        let column = |name: &String| Expr::from(Column::from_name(name));
        let varying = sought.iter_mut().filter(|value| !is_constant(value));
        for (value, at) in varying.zip(first_sought..) {
            *value = outer_keys.value(at);
        }
        let (subquery, aggregates, value) = match expr {
            Expr::Exists(Exists { subquery, negated }) => {
                let value = match negated {
                    true => Expr::IsNull(Box::new(column(&first))),
                    false => Expr::IsNotNull(Box::new(column(&first))),
                };
                (subquery, vec![bool_or(lit(true)).alias(&first)], value)
            }
            Expr::InSubquery(InSubquery {
                subquery, negated, ..
            }) => {
                let is_equal =
                    compare(&sought, Operator::Eq, &subquery.subquery.schema().columns())?;
                let (aggregates, value) = any(is_equal, negated, [&first, &second]);
                (subquery, aggregates, value)
            }
            Expr::SetComparison(compared) => {
                let holds = compare(
                    &sought,
                    compared.op,
                    &compared.subquery.subquery.schema().columns(),
                )?;
                let (aggregates, value) = match compared.quantifier {
                    SetQuantifier::Any => any(holds, false, [&first, &second]),
                    SetQuantifier::All => any(Expr::Not(Box::new(holds)), true, [&first, &second]),
                };
                (compared.subquery, aggregates, value)
            }
            Expr::ScalarSubquery(subquery) => {
                let aggregates = vec![
                    first_value(output(&subquery)?, vec![]).alias(&first),
                    count(lit(1)).alias(&second),
                ];
                let value = ScalarUDF::new_from_impl(OnlyRow::new())
                    .call(vec![column(&first), column(&second)]);
                (subquery, aggregates, value)
            }
            other => return not_impl_err!("a correlated subquery in {other}"),
        };
        let rows = LogicalPlanBuilder::from(self.rows(&outer_keys, &subquery.subquery)?)
            .aggregate(outer_keys.keys(), aggregates)?
            .build()?;
        let joined = Join::try_new(
            Arc::clone(&outer.joined),
            Arc::new(rows),
            outer_keys.pairs(),
            None,
            JoinType::Left,
            JoinConstraint::On,
            NullEquality::NullEqualsNull,
            false,
        )?;
        outer.joined = Arc::new(LogicalPlan::Join(joined));
        Ok(value)
    }

    /// Counts the operators in the plan of a joined subquery.
    fn count_operators(&mut self, plan: &LogicalPlan) -> Result<()> {
        plan.apply_with_subqueries(|_| {
            self.operators += 1;
            Ok(match self.operators > OPERATORS_MAX {
                true => TreeNodeRecursion::Stop,
                false => TreeNodeRecursion::Continue,
            })
        })?;
        if self.operators <= OPERATORS_MAX {
            return Ok(());
        }
        let message = "the query has too many nested subqueries that refer to enclosing queries; \
                       use joins instead";
        let error = SqlState::LimitExceeded.failed(message);
        Err(DataFusionError::External(Box::new(error)))
    }

    /// Joins the subqueries in the condition of a join to the side to which they refer.
    fn condition(&mut self, mut join: Join) -> Result<Transformed<LogicalPlan>> {
        let Some(filter) = join.filter.take() else {
            return Ok(Transformed::no(LogicalPlan::Join(join)));
        };
        if needs_both_inputs(&filter, &join)? {
            return self.filter_after(join, filter).map(Transformed::yes);
        }
        let (mut left, mut right) = (Outer::new(&join.left), Outer::new(&join.right));
        let filter = self.expr(filter, &mut left)?;
        let filter = filter.transform_data(|filter| self.expr(filter, &mut right))?;
        if !filter.transformed {
            join.filter = Some(filter.data);
            return Ok(Transformed::no(LogicalPlan::Join(join)));
        }
        let all = join.schema.columns().into_iter().map(Expr::from);
        let joined = Join::try_new(
            left.joined,
            right.joined,
            join.on,
            Some(filter.data),
            join.join_type,
            JoinConstraint::On,
            join.null_equality,
            false,
        )?;
        let plan = LogicalPlanBuilder::from(LogicalPlan::Join(joined)).project(all)?;
        Ok(Transformed::yes(plan.build()?))
    }

    /// Moves the conditions whose subqueries need both sides of a join to a filter above the join.
    /// Returns an error for an outer join.
    fn filter_after(&mut self, mut join: Join, filter: Expr) -> Result<LogicalPlan> {
        if join.join_type != JoinType::Inner {
            let message = "not supported: a subquery that uses both sides of an outer join in its \
                           condition; use LEFT JOIN LATERAL";
            let error = SqlState::Unsupported.invalid(message);
            return Err(DataFusionError::External(Box::new(error)));
        }
        let (mut within, mut after) = (Vec::new(), Vec::new());
        for part in split_conjunction_owned(filter) {
            match needs_both_inputs(&part, &join)? {
                true => after.push(part),
                false => within.push(part),
            }
        }
        join.filter = conjunction(within);
        let joined = Arc::new(self.condition(join)?.data);
        let after = conjunction(after).unwrap_or_else(|| lit(true));
        let filtered = LogicalPlan::Filter(Filter::new(after, joined));
        Ok(self.node(filtered)?.data)
    }

    /// Rewrites `FROM outer JOIN LATERAL (…)`.
    fn lateral(&mut self, join: Join) -> Result<Transformed<LogicalPlan>> {
        if self.subqueries != Subqueries::All
            && !is_miscomputed(&join.right, join.left.schema(), true)?
            && !lateral_subqueries::has_nested_use(&join.right, join.left.schema())?
        {
            return Ok(Transformed::no(LogicalPlan::Join(join)));
        }
        self.check_nested(&join.right)?;
        let columns = outer_columns(&join.right, join.left.schema())?;
        if columns.is_empty() || !matches!(join.join_type, JoinType::Inner | JoinType::Left) {
            return not_impl_err!("this kind of join with LATERAL");
        }
        self.count += 1;
        let keys: Vec<Expr> = columns.iter().cloned().map(Expr::from).collect();
        let mut outer_keys = OuterKeys::new(&join.left, columns, &keys, self.count)?;
        let left = match is_volatile(&join.right)? {
            true => outer_keys.for_each_row(&join.left, &join.left, self.count)?,
            false => join.left,
        };
        let rows = self.rows(&outer_keys, &join.right)?;
        let same = outer_keys.pairs().into_iter();
        let same = same.map(|(outer, key)| binary_expr(outer, Operator::IsNotDistinctFrom, key));
        let filter = same.chain(join.filter).reduce(Expr::and);
        let all = join.schema.columns().into_iter().map(Expr::from);
        let joined = Join::try_new(
            left,
            Arc::new(rows),
            join.on,
            filter,
            join.join_type,
            JoinConstraint::On,
            join.null_equality,
            false,
        )?;
        LogicalPlanBuilder::from(LogicalPlan::Join(joined))
            .project(all)?
            .build()
            .map(Transformed::yes)
    }
}

/// Compares values with the columns of a subquery. It splits rows in halves, because a deeply
/// nested condition could overflow the stack.
fn compare(values: &[Expr], op: Operator, columns: &[Column]) -> Result<Expr> {
    match (values, columns) {
        ([value], [column]) => Ok(binary_expr(value.clone(), op, column.clone().into())),
        ([_, _, ..], _) if op == Operator::Eq && values.len() == columns.len() => {
            let half = values.len() / 2;
            let first = compare(&values[..half], op, &columns[..half])?;
            Ok(first.and(compare(&values[half..], op, &columns[half..])?))
        }
        _ => not_impl_err!("a correlated subquery with more than one column"),
    }
}

/// Returns the aggregates that check whether a condition holds for any row, with the given names,
/// and the result that is computed from them.
fn any(condition: Expr, negated: bool, [first, second]: [&String; 2]) -> (Vec<Expr>, Expr) {
    let column = |name: &String| Box::new(Expr::from(Column::from_name(name)));
    let is_unknown = Expr::IsNull(Box::new(condition.clone()));
    let aggregates = vec![
        bool_or(condition.is_true()).alias(first),
        bool_or(is_unknown).alias(second),
    ];
    let whens = vec![
        (column(first), Box::new(lit(!negated))),
        (column(second), Box::new(lit(ScalarValue::Boolean(None)))),
    ];
    let value = Case::new(None, whens, Some(Box::new(lit(negated))));
    (aggregates, Expr::Case(value))
}

/// Returns the only column of a subquery.
fn output(subquery: &Subquery) -> Result<Expr> {
    match subquery.subquery.schema().columns().as_slice() {
        [column] => Ok(column.clone().into()),
        _ => not_impl_err!("a correlated subquery with more than one column"),
    }
}

/// A function for the value of a scalar subquery. It returns its first argument, or an error if the
/// second argument, the number of rows, is greater than 1.
#[derive(Debug, PartialEq, Eq, Hash)]
struct OnlyRow {
    signature: Signature,
}

impl OnlyRow {
    fn new() -> OnlyRow {
        OnlyRow {
            signature: Signature::any(2, Volatility::Immutable),
        }
    }
}

impl ScalarUDFImpl for OnlyRow {
    function_named!("only_row");

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        Ok(types.first().cloned().unwrap_or(ArrowType::Null))
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        match args.arg_fields.first() {
            Some(value) => Ok(Arc::new(value.as_ref().clone().with_nullable(true))),
            None => internal_err!("{} takes two arguments", self.name()),
        }
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [value, rows] = args.args.as_slice() else {
            return internal_err!("{} takes two arguments", self.name());
        };
        let rows = rows.to_array(args.number_rows)?;
        if max(rows.as_primitive::<Int64Type>()) > Some(1) {
            let error = SqlState::CardinalityViolation
                .failed("more than one row returned by a subquery used as an expression");
            return Err(DataFusionError::External(Box::new(error)));
        }
        Ok(value.clone())
    }
}
