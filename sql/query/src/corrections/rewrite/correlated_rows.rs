//! Plans a correlated subquery for all values of the outer columns at once; see
//! [`super::correlated`].

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DataFusionError, NullEquality, Result, not_impl_err};
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::expr::{Exists, InSubquery, SetComparison, Sort as SortExpr};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::logical_plan::{Distinct, DistinctOn};
use datafusion::logical_expr::{
    Aggregate, Expr, ExprFunctionExt, Join, JoinConstraint, JoinType, Limit, LogicalPlan,
    LogicalPlanBuilder, MaterializedCtePlan, Operator, Projection, Sort, Window, WindowFrameUnits,
    binary_expr, lit,
};
use sql_functions::expr_types::ExprTypes;
use sql_functions::values::{convert, lists};
use types::SqlState;
use types::value::DataType;

use super::conversion::{to_labels, to_type};
use super::interval_keys::is_interval;
use super::json_syntax::is_json;
use super::kept_types::as_field;
use super::numerics::is_numeric;
use super::{inherited_order, row_counts};
use crate::plan_visitors::transform_expressions;

/// Aggregates that return 0 for an empty input. The others return NULL.
const COUNTS: [&str; 3] = ["count", "approx_distinct", "regr_count"];

/// Window functions that give all rows the same value if the window has no ORDER BY.
const RANKS: [&str; 4] = ["rank", "dense_rank", "percent_rank", "cume_dist"];

/// The keys of a subquery: the distinct values of its outer columns.
pub struct OuterKeys {
    /// The outer columns that the subquery refers to.
    columns: Vec<Column>,
    /// Names of the columns that hold the keys in the plan of the subquery.
    names: Vec<String>,
    /// The keys as expressions over the outer plan. JSON, NUMERICs and intervals are converted to
    /// text here, because equal values with different texts must be different keys. Arrays are
    /// converted too, because DataFusion's joins do not match arrays that contain NULL.
    outer: Vec<Expr>,
    /// For each key that is converted to text, its original type.
    types: Vec<Option<DataType>>,
    /// The original fields of the keys that are arrays.
    arrays: Vec<Option<Field>>,
    /// A plan that returns each combination of keys once.
    values: Arc<LogicalPlan>,
}

impl OuterKeys {
    /// Creates the keys. The first ones are the outer `columns`. They may be followed by another
    /// expression that each row needs, such as the left operand of IN. `id` makes their names
    /// unique.
    pub fn new(
        outer: &Arc<LogicalPlan>,
        columns: Vec<Column>,
        keys: &[Expr],
        id: usize,
    ) -> Result<OuterKeys> {
        let names: Vec<String> = (0..keys.len())
            .map(|at| format!("?key {id}.{at}"))
            .collect();
        let kept_type = |key: &Expr| match () {
            () if is_json(key, outer.schema()) => Some(DataType::Json),
            () if is_numeric(key, outer.schema()) => Some(DataType::Numeric(None)),
            () if is_interval(key, outer.schema()) => Some(DataType::Interval),
            () => match key.field(outer.schema()) {
                Ok(field) if matches!(field.data_type(), ArrowType::List(_)) => {
                    Some(lists::data_type(&field))
                }
                _ => None,
            },
        };
        let types: Vec<Option<DataType>> = keys.iter().map(kept_type).collect();
        let array_field = |key: &Expr| {
            let field = key.field(outer.schema()).ok()?;
            let is_array = matches!(field.data_type(), ArrowType::List(_));
            is_array.then(|| field.as_ref().clone().with_name("").with_nullable(true))
        };
        let arrays: Vec<Option<Field>> = keys.iter().map(array_field).collect();
        let is_unknown =
            |array: &Field| lists::has_labels(array) && lists::enum_of(array).is_none();
        if arrays.iter().flatten().any(is_unknown) {
            return not_impl_err!("this array of enum values in a subquery; cast it to its type");
        }
        let text = convert::field("", DataType::Text, true);
        let expr = |(key, of): (&Expr, &Option<DataType>)| match of {
            Some(DataType::Numeric(_) | DataType::Interval | DataType::Array(_)) => {
                to_type(key.clone(), DataType::Text)
            }
            Some(_) => as_field(key.clone(), text.clone()),
            None => key.clone(),
        };
        let exprs: Vec<Expr> = keys.iter().zip(&types).map(expr).collect();
        let named = exprs.iter().zip(&names);
        let values = LogicalPlanBuilder::from(Arc::clone(outer))
            .project(named.map(|(key, name)| key.clone().alias(name)))?
            .distinct()?
            .build()?;
        Ok(OuterKeys {
            columns,
            names,
            outer: exprs,
            types,
            arrays,
            values: Arc::new(values),
        })
    }

    /// Adds a key that tells apart the outer rows whose other keys are equal, so that each row gets
    /// its own rows of the subquery. `outer` is the plan for which the keys were created. Returns
    /// `joined`, which has the same rows, with the column for the new key.
    ///
    /// Both plans number the rows on their own. Their order does not matter, because rows with
    /// equal keys are interchangeable.
    pub fn for_each_row(
        &mut self,
        outer: &Arc<LogicalPlan>,
        joined: &Arc<LogicalPlan>,
        id: usize,
    ) -> Result<Arc<LogicalPlan>> {
        let name = format!("?copy {id}");
        let number = row_number().partition_by(self.outer.clone()).build()?;
        let numbered = |plan: &Arc<LogicalPlan>| {
            let plan = LogicalPlanBuilder::from(Arc::clone(plan));
            plan.window([number.clone().alias(&name)])
        };
        self.names.push(format!("?key {id}.{}", self.names.len()));
        self.outer.push(Column::from_name(&name).into());
        self.types.push(None);
        self.arrays.push(None);
        let keys = self.outer.iter().zip(&self.names);
        let keys = keys.map(|(key, name)| key.clone().alias(name));
        self.values = Arc::new(numbered(outer)?.project(keys)?.build()?);
        Ok(Arc::new(numbered(joined)?.build()?))
    }

    fn key(&self, at: usize) -> Expr {
        Column::from_name(&self.names[at]).into()
    }

    /// Returns the value of the key at this position.
    pub fn value(&self, at: usize) -> Expr {
        self.typed(at, self.key(at))
    }

    /// Converts the column with the key at this position to the type of the original value.
    fn typed(&self, at: usize, key: Expr) -> Expr {
        match self.types[at] {
            Some(of @ (DataType::Numeric(_) | DataType::Interval)) => to_type(key, of),
            Some(of @ DataType::Array(_)) => match &self.arrays[at] {
                Some(field) if lists::has_labels(field) => to_labels(key, field.clone(), false),
                Some(field) => as_field(to_type(key, of), field.clone()),
                None => to_type(key, of),
            },
            Some(of) => as_field(key, convert::field("", of, true)),
            None => key,
        }
    }

    /// Returns the conditions for joining the outer plan with [`OuterKeys::rows`]. Each pair
    /// consists of an expression over the outer plan and the column with the key that it must
    /// equal.
    pub fn pairs(&self) -> Vec<(Expr, Expr)> {
        self.outer.iter().cloned().zip(self.keys()).collect()
    }

    /// Returns the columns that hold the keys.
    pub fn keys(&self) -> Vec<Expr> {
        (0..self.names.len()).map(|at| self.key(at)).collect()
    }

    /// Returns a plan for the rows of `plan` for each combination of keys. Its columns are those of
    /// `plan`, followed by the keys.
    pub fn rows(&self, plan: &LogicalPlan) -> Result<LogicalPlan> {
        if !self.is_used_in(plan)? {
            return LogicalPlanBuilder::from(plan.clone())
                .cross_join(self.values.as_ref().clone())?
                .build();
        }
        match plan {
            LogicalPlan::Subquery(subquery) => self.rows(&subquery.subquery),
            LogicalPlan::Filter(filter) => LogicalPlanBuilder::from(self.rows(&filter.input)?)
                .filter(self.replace_outer(filter.predicate.clone())?)?
                .build(),
            LogicalPlan::Projection(Projection { expr, input, .. }) => {
                let exprs = expr
                    .iter()
                    .cloned()
                    .map(|expr| self.replace_outer_named(expr));
                let exprs: Vec<Expr> = exprs.collect::<Result<_>>()?;
                self.project(self.rows(input)?, exprs)
            }
            LogicalPlan::SubqueryAlias(alias) => {
                let columns = alias.input.schema().columns().into_iter();
                let exprs = columns.zip(alias.schema.columns()).map(|(column, target)| {
                    Expr::from(column).alias_qualified(target.relation, target.name)
                });
                self.project(self.rows(&alias.input)?, exprs.collect())
            }
            LogicalPlan::Distinct(Distinct::All(input)) => {
                LogicalPlanBuilder::from(self.rows(input)?)
                    .distinct()?
                    .build()
            }
            LogicalPlan::Distinct(Distinct::On(on)) => self.distinct_on(on),
            // Aggregates such as `string_agg` depend on the order.
            LogicalPlan::Sort(Sort {
                expr,
                input,
                fetch: None,
            }) => Ok(LogicalPlan::Sort(Sort {
                expr: self.order(expr)?,
                input: Arc::new(self.rows(input)?),
                fetch: None,
            })),
            LogicalPlan::Limit(limit) => self.limit(limit, &limit.input),
            LogicalPlan::Aggregate(aggregate) => self.aggregate(aggregate),
            LogicalPlan::Window(window) => self.window(window),
            LogicalPlan::Union(union) => {
                let mut inputs = union.inputs.iter().map(|input| self.rows(input));
                let first = inputs.next().unwrap_or_else(|| self.unsupported(plan))?;
                let all = inputs.try_fold(LogicalPlanBuilder::from(first), |all, input| {
                    all.union(input?)
                })?;
                all.build()
            }
            LogicalPlan::Join(join) if join.join_type == JoinType::Right => self.right_join(join),
            LogicalPlan::Join(join) => self.join(join),
            LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(with))
                if !self.is_used_in(&with.cte)? =>
            {
                let mut with = with.clone();
                with.continuation = Arc::new(self.rows(&with.continuation)?);
                Ok(LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(with)))
            }
            LogicalPlan::Unnest(unnest) => {
                let columns = unnest
                    .schema
                    .columns()
                    .into_iter()
                    .map(Expr::from)
                    .collect();
                let rows = LogicalPlanBuilder::from(self.rows(&unnest.input)?)
                    .unnest_columns_with_options(
                        unnest.exec_columns.clone(),
                        unnest.options.clone(),
                    )?
                    .build()?;
                self.project(rows, columns)
            }
            other => self.unsupported(other),
        }
    }

    fn unsupported(&self, plan: &LogicalPlan) -> Result<LogicalPlan> {
        let is_recursive = |node: &LogicalPlan| matches!(node, LogicalPlan::RecursiveQuery(_));
        if plan.exists(|node| Ok(is_recursive(node) && self.is_used_in(node)?))? {
            let message = "not supported: a WITH RECURSIVE that uses columns of an outer query; \
                           start the recursion from all outer rows, and join its result";
            let error = SqlState::Unsupported.invalid(message);
            return Err(DataFusionError::External(Box::new(error)));
        }
        not_impl_err!("a correlated subquery with {}", plan.display())
    }

    /// Returns true if the plan refers to one of the outer columns.
    fn is_used_in(&self, plan: &LogicalPlan) -> Result<bool> {
        let mut found = false;
        plan.apply_with_subqueries(|node| {
            node.apply_expressions(|expr| {
                found |= expr.exists(|expr| Ok(self.is_outer(expr)))?;
                Ok(TreeNodeRecursion::Continue)
            })
        })?;
        Ok(found)
    }

    fn is_outer(&self, expr: &Expr) -> bool {
        matches!(expr, Expr::OuterReferenceColumn(_, column) if self.columns.contains(column))
    }

    /// Replaces the outer columns in `expr` with the keys.
    fn replace_outer(&self, expr: Expr) -> Result<Expr> {
        let replaced = expr.transform_up(|expr| match &expr {
            Expr::OuterReferenceColumn(_, column) => Ok(match self.position(column) {
                Some(at) => Transformed::yes(self.value(at)),
                None => Transformed::no(expr),
            }),
            _ => self.replace_in_subquery(expr),
        })?;
        Ok(replaced.data)
    }

    /// Returns the position of the key that holds the values of an outer column.
    fn position(&self, column: &Column) -> Option<usize> {
        self.columns.iter().position(|known| known == column)
    }

    /// Replaces the outer columns in a nested subquery. The keys belong to the query around it, so
    /// the subquery now refers to that query instead of one two levels up.
    fn replace_in_subquery(&self, mut expr: Expr) -> Result<Transformed<Expr>> {
        let (Expr::Exists(Exists { subquery, .. })
        | Expr::InSubquery(InSubquery { subquery, .. })
        | Expr::SetComparison(SetComparison { subquery, .. })
        | Expr::ScalarSubquery(subquery)) = &mut expr
        else {
            return Ok(Transformed::no(expr));
        };
        if !self.is_used_in(&subquery.subquery)? {
            return Ok(Transformed::no(expr));
        }
        let replaced = transform_expressions(subquery.subquery.as_ref().clone(), &|expr, _| {
            expr.transform_up(|expr| match &expr {
                Expr::OuterReferenceColumn(_, column) => match self.position(column) {
                    Some(at) => self.outer_value(at).map(Transformed::yes),
                    None => Ok(Transformed::no(expr)),
                },
                _ => Ok(Transformed::no(expr)),
            })
        })?;
        subquery.outer_ref_columns = replaced.all_out_ref_exprs();
        subquery.subquery = Arc::new(replaced);
        Ok(Transformed::yes(expr))
    }

    /// Returns the value of the key at this position for a subquery.
    fn outer_value(&self, at: usize) -> Result<Expr> {
        let name = &self.names[at];
        let field = self.values.schema().field_with_unqualified_name(name)?;
        let key = Expr::OuterReferenceColumn(Arc::clone(field), Column::from_name(name));
        Ok(self.typed(at, key))
    }

    /// Same as [`OuterKeys::replace_outer`], but keeps the name of the expression.
    fn replace_outer_named(&self, expr: Expr) -> Result<Expr> {
        let name = NamePreserver::new_for_projection().save(&expr);
        Ok(name.restore(self.replace_outer(expr)?))
    }

    /// Replaces the outer columns in the expressions of ORDER BY.
    fn order(&self, order: &[SortExpr]) -> Result<Vec<SortExpr>> {
        let order = order.iter().map(|by| {
            let expr = self.replace_outer(by.expr.clone())?;
            Ok(by.with_expr(expr))
        });
        order.collect()
    }

    fn project(&self, plan: LogicalPlan, mut exprs: Vec<Expr>) -> Result<LogicalPlan> {
        exprs.extend(self.keys());
        LogicalPlanBuilder::from(plan).project(exprs)?.build()
    }

    /// Applies LIMIT and OFFSET to the rows of each key. If there is a projection between the LIMIT
    /// and its ORDER BY, the LIMIT is applied first, because a projection does not change the
    /// number of rows.
    fn limit(&self, limit: &Limit, input: &LogicalPlan) -> Result<LogicalPlan> {
        let columns = input.schema().columns().into_iter().map(Expr::from);
        let (order, input) = match input {
            LogicalPlan::Projection(Projection {
                expr, input: below, ..
            }) => {
                let exprs = expr
                    .iter()
                    .cloned()
                    .map(|expr| self.replace_outer_named(expr));
                let exprs: Vec<Expr> = exprs.collect::<Result<_>>()?;
                return self.project(self.limit(limit, below)?, exprs);
            }
            LogicalPlan::Sort(sort) => (sort.expr.clone(), sort.input.as_ref().clone()),
            input => self.with_order(input)?,
        };
        let order = self.order(&order)?;
        let number = row_number().partition_by(self.keys());
        let number = match order.is_empty() {
            true => number.build()?,
            false => number.order_by(order).build()?,
        };
        let name = format!("?number {}", self.names[0]);
        let condition = row_counts::is_returned(Column::from_name(&name).into(), limit)?;
        let condition = self.replace_outer(condition)?;
        let numbered = LogicalPlanBuilder::from(self.rows(&input)?)
            .window([number.alias(&name)])?
            .filter(condition)?
            .build()?;
        self.project(numbered, columns.collect())
    }

    /// Returns the order of the rows of `plan`, and a plan with the columns that this order needs.
    /// The order is empty if no ORDER BY determines it.
    fn with_order(&self, plan: &LogicalPlan) -> Result<(Vec<SortExpr>, LogicalPlan)> {
        let exposed = inherited_order::expose(plan, &format!("?order {}", self.names[0]))?;
        Ok(exposed.unwrap_or_else(|| (Vec::new(), plan.clone())))
    }

    fn aggregate(&self, aggregate: &Aggregate) -> Result<LogicalPlan> {
        let is_set = |expr: &Expr| matches!(expr, Expr::GroupingSet(_));
        if aggregate.group_expr.iter().any(is_set) {
            return self.unsupported(&LogicalPlan::Aggregate(aggregate.clone()));
        }
        let replace_all = |exprs: &[Expr]| -> Result<Vec<Expr>> {
            exprs
                .iter()
                .cloned()
                .map(|expr| self.replace_outer_named(expr))
                .collect()
        };
        let groups = [self.keys(), replace_all(&aggregate.group_expr)?].concat();
        let grouped = LogicalPlanBuilder::from(self.rows(&aggregate.input)?)
            .aggregate(groups, replace_all(&aggregate.aggr_expr)?)?
            .build()?;
        let columns = aggregate.schema.columns();
        if !aggregate.group_expr.is_empty() {
            return self.project(grouped, columns.into_iter().map(Expr::from).collect());
        }
        // Without GROUP BY there is one row for each key, even if the subquery has no rows for it.
        let found_name = |name: &String| format!("{name} found");
        let found: Vec<Expr> = self
            .names
            .iter()
            .map(|n| self.key_named(n, &found_name(n)))
            .collect();
        let all = columns.iter().cloned().map(Expr::from).chain(found);
        let grouped = LogicalPlanBuilder::from(grouped).project(all)?.build()?;
        let on = self.names.iter().map(|name| {
            let found = Column::from_name(found_name(name));
            (Expr::from(Column::from_name(name)), Expr::from(found))
        });
        let joined = LogicalPlan::Join(Join::try_new(
            Arc::clone(&self.values),
            Arc::new(grouped),
            on.collect(),
            None,
            JoinType::Left,
            JoinConstraint::On,
            NullEquality::NullEqualsNull,
            false,
        )?);
        let values = columns.into_iter().zip(&aggregate.aggr_expr);
        let values = values.map(|(column, expr)| match is_count(expr) {
            true => {
                let (relation, name) = (column.relation.clone(), column.name.clone());
                let zero =
                    datafusion::functions::expr_fn::coalesce(vec![column.into(), lit(0_i64)]);
                zero.alias_qualified(relation, name)
            }
            false => column.into(),
        });
        self.project(joined, values.collect())
    }

    fn distinct_on(&self, on: &DistinctOn) -> Result<LogicalPlan> {
        let groups = on.on_expr.iter().map(|by| self.replace_outer(by.clone()));
        let groups = [self.keys(), groups.collect::<Result<_>>()?].concat();
        let shown = on.select_expr.iter().cloned();
        let shown = shown.map(|expr| self.replace_outer_named(expr));
        let shown = [shown.collect::<Result<_>>()?, self.keys()].concat();
        let order = match &on.sort_expr {
            Some(order) => {
                let keys = self.keys().into_iter().map(|key| key.sort(true, false));
                Some(keys.chain(self.order(order)?).collect())
            }
            None => None,
        };
        LogicalPlanBuilder::from(self.rows(&on.input)?)
            .distinct_on(groups, shown, order)?
            .build()
    }

    fn key_named(&self, name: &str, alias: &str) -> Expr {
        Expr::from(Column::from_name(name)).alias(alias)
    }

    fn window(&self, window: &Window) -> Result<LogicalPlan> {
        let (order, input) = self.with_order(&window.input)?;
        // Functions that depend on the order of the input get it as their ORDER BY. They need their
        // own operator, because all functions of one operator must have the same ORDER BY.
        let (mut unchanged, mut reordered) = (Vec::new(), Vec::new());
        for expr in &window.window_expr {
            let name = NamePreserver::new_for_projection().save(expr);
            let is_reordered =
                !order.is_empty() && expr.exists(|part| Ok(reads_in_input_order(part)))?;
            let expr = self.replace_outer(expr.clone())?;
            let expr = expr.transform_up(|expr| match expr {
                Expr::WindowFunction(mut function) => {
                    function.params.partition_by.extend(self.keys());
                    if is_reordered {
                        function.params.order_by.clone_from(&order);
                    }
                    Ok(Transformed::yes(Expr::WindowFunction(function)))
                }
                expr => Ok(Transformed::no(expr)),
            })?;
            match is_reordered {
                true => reordered.push(name.restore(expr.data)),
                false => unchanged.push(name.restore(expr.data)),
            }
        }
        let mut rows = LogicalPlanBuilder::from(self.rows(&input)?);
        for functions in [unchanged, reordered] {
            if !functions.is_empty() {
                rows = rows.window(functions)?;
            }
        }
        let columns = window.schema.columns().into_iter().map(Expr::from);
        self.project(rows.build()?, columns.collect())
    }

    /// Plans a RIGHT JOIN as a LEFT JOIN. The schema stays, so the columns keep their order.
    fn right_join(&self, join: &Join) -> Result<LogicalPlan> {
        let mut join = join.clone();
        std::mem::swap(&mut join.left, &mut join.right);
        for (left, right) in &mut join.on {
            std::mem::swap(left, right);
        }
        join.join_type = JoinType::Left;
        self.join(&join)
    }

    /// Returns the right side of a join for each key, and the conditions that pair its keys with
    /// those of the left side.
    fn right_side(&self, side: &LogicalPlan) -> Result<(LogicalPlan, Vec<Expr>)> {
        let right_name = |name: &String| format!("{name} right");
        let keys = self.names.iter().map(|n| self.key_named(n, &right_name(n)));
        let columns = side.schema().columns().into_iter().map(Expr::from);
        let rows = LogicalPlanBuilder::from(self.rows(side)?).project(columns.chain(keys))?;
        let same = self.names.iter().map(|name| {
            binary_expr(
                Column::from_name(name).into(),
                Operator::IsNotDistinctFrom,
                Column::from_name(right_name(name)).into(),
            )
        });
        Ok((rows.build()?, same.collect()))
    }

    fn join(&self, join: &Join) -> Result<LogicalPlan> {
        let known = matches!(
            join.join_type,
            JoinType::Inner | JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti
        );
        if !known {
            return self.unsupported(&LogicalPlan::Join(join.clone()));
        }
        // A side without outer columns is the same for all keys, and can be looked up by an index.
        // But both sides of INTERSECT and EXCEPT must keep the same columns.
        let compares_rows = matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti);
        let (right, same_keys) = match compares_rows || self.is_used_in(&join.right)? {
            true => self.right_side(&join.right)?,
            false => (join.right.as_ref().clone(), Vec::new()),
        };
        let filter = join.filter.clone().map(|filter| self.replace_outer(filter));
        let filter = same_keys.into_iter().chain(filter.transpose()?);
        let filter = filter.reduce(Expr::and);
        let on = join.on.iter().cloned();
        let on =
            on.map(|(left, right)| Ok((self.replace_outer(left)?, self.replace_outer(right)?)));
        let joined = Join::try_new(
            Arc::new(self.rows(&join.left)?),
            Arc::new(right),
            on.collect::<Result<_>>()?,
            filter,
            join.join_type,
            join.join_constraint,
            join.null_equality,
            join.null_aware,
        )?;
        let columns = join.schema.columns().into_iter().map(Expr::from);
        self.project(LogicalPlan::Join(joined), columns.collect())
    }
}

/// Returns true for a window function without ORDER BY that may depend on the order of its input,
/// such as `row_number() OVER ()`.
fn reads_in_input_order(expr: &Expr) -> bool {
    let Expr::WindowFunction(function) = expr else {
        return false;
    };
    function.params.order_by.is_empty()
        && function.params.window_frame.units == WindowFrameUnits::Rows
        && !RANKS.contains(&function.fun.name())
}

fn is_count(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => is_count(&alias.expr),
        Expr::AggregateFunction(function) => COUNTS.contains(&function.func.name()),
        _ => false,
    }
}
