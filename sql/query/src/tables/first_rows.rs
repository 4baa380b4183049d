//! Finds the operators of an optimized plan that need only the first rows of a table: LIMIT, `min`,
//! `max` and EXISTS, also for each row of an outer query.
//!
//! If one range of a key has exactly the wanted order, the scan reads it, and the sort is removed.
//! Otherwise a [`FirstRows`] is put below the operator, which itself stays as it is.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{DFSchema, Result};
use datafusion::datasource::{provider_as_source, source_as_provider};
use datafusion::logical_expr::expr::Sort as Term;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{
    Aggregate, Expr, FetchType, Filter, Join, JoinType, Limit, LogicalPlan, MaterializedCtePlan,
    SkipType, Sort, TableScan, Union, lit,
};

use super::access_paths::all_keys;
use super::index_order::{Order, Ordered};
use super::keys::bare;
use super::provider::StoredTable;
use super::rounds::{FirstRows, Scope};
use super::scan::{First, Source};
use super::search::scores::Formula;
use crate::corrections::failure::boxed;
use crate::corrections::rewrite::row_counts;
use crate::guards::checkpoints;
use crate::plan_visitors::{any_operator, is_volatile, subquery_of};
use crate::system::audit::AuditLog;

/// The largest LIMIT for which rows are read in the order of a key. For more rows, looking each of
/// them up takes longer than sorting.
const LIMIT_MAX: usize = 10_000;

/// Makes the scans of a plan stop when their operators have enough rows.
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    plan.transform_down_with_subqueries(|node| {
        checkpoints::check()?;
        let changed = match &node {
            LogicalPlan::Sort(sort) => sorted(sort)?,
            LogicalPlan::Limit(limit) => limited(limit)?,
            LogicalPlan::Aggregate(all) if all.group_expr.is_empty() => extremes(&node, all)?,
            LogicalPlan::Aggregate(groups) => grouped(&node, groups)?,
            LogicalPlan::Filter(filter) => numbered(&node, filter)?,
            LogicalPlan::Join(join) => joined(&node, join)?,
            _ => None,
        };
        Ok(changed.map_or(Transformed::no(node), Transformed::yes))
    })
    .data()
}

/// `ORDER BY … LIMIT`.
fn sorted(sort: &Sort) -> Result<Option<LogicalPlan>> {
    let Some(limit) = sort.fetch else {
        return Ok(None);
    };
    let wanted = Wanted::new(sort.expr.clone(), limit);
    let Some((input, first, is_sorted)) = wanted.clone().find(&sort.input, true)? else {
        let input = match nearest(sort, limit)? {
            Some(input) => Some(Arc::new(input)),
            None => wanted.in_audit_log(&sort.input)?.map(Arc::new),
        };
        return Ok(input.map(|input| {
            LogicalPlan::Sort(Sort {
                input,
                ..sort.clone()
            })
        }));
    };
    if is_sorted {
        let input = Arc::new(FirstRows::above(input, first, Scope::Sorted));
        return Ok(Some(first_of(input, limit)));
    }
    Ok(Some(LogicalPlan::Sort(Sort {
        input: Arc::new(FirstRows::above(input, first, Scope::All)),
        ..sort.clone()
    })))
}

/// Returns the input for a sort whose first term is a distance from an indexed vector.
fn nearest(sort: &Sort, limit: usize) -> Result<Option<LogicalPlan>> {
    let Some(term) = sort.expr.first() else {
        return Ok(None);
    };
    let wanted = Wanted {
        is_by_distance: true,
        ..Wanted::new(vec![term.clone()], limit)
    };
    Ok(match wanted.by_score(&sort.input)? {
        Some(input) if is_repeatable(&LogicalPlan::Sort(sort.clone()))? => Some(input),
        _ => None,
    })
}

/// Returns true for a window function whose values do not depend on rows that are later by `term`.
fn ranks_by(call: &Expr, term: &Term) -> bool {
    let plain = |term: &Term| term.with_expr(term.expr.clone().unalias_nested().data);
    match call {
        Expr::Alias(alias) => ranks_by(&alias.expr, term),
        Expr::WindowFunction(call) => {
            matches!(call.fun.name(), "rank" | "dense_rank" | "row_number")
                && call.params.order_by.first().map(plain) == Some(plain(term))
        }
        _ => false,
    }
}

fn first_of(input: Arc<LogicalPlan>, limit: usize) -> LogicalPlan {
    LogicalPlan::Limit(Limit {
        skip: None,
        fetch: Some(Box::new(lit(limit as i64))),
        input,
    })
}

/// LIMIT without ORDER BY. It gets the rows of one table in the order of their keys, so that pages
/// with different offsets fit together.
fn limited(limit: &Limit) -> Result<Option<LogicalPlan>> {
    let counts = (limit.get_skip_type(), limit.get_fetch_type());
    let (Ok(SkipType::Literal(skip)), Ok(FetchType::Literal(Some(fetch)))) = counts else {
        return Ok(None);
    };
    let wanted = Wanted {
        is_by_keys: true,
        ..Wanted::new(Vec::new(), skip.saturating_add(fetch))
    };
    Ok(wanted.find(&limit.input, false)?.map(|(input, first, _)| {
        LogicalPlan::Limit(Limit {
            input: Arc::new(FirstRows::above(input, first, Scope::All)),
            ..limit.clone()
        })
    }))
}

/// `min` and `max` without GROUP BY. Each needs one row, and other rows do not change it.
fn extremes(node: &LogicalPlan, all: &Aggregate) -> Result<Option<LogicalPlan>> {
    let mut inputs = Vec::new();
    for call in &all.aggr_expr {
        let Some(order) = deciding_order(call).filter(|order| !order.is_empty()) else {
            return Ok(None);
        };
        let wanted = Wanted::new(order.clone(), 1);
        if wanted.find(&all.input, false)?.is_none() {
            return Ok(None);
        }
        inputs.push(Arc::new(LogicalPlan::Sort(Sort {
            expr: order,
            input: Arc::clone(&all.input),
            fetch: Some(1),
        })));
    }
    let schema = Arc::clone(all.input.schema());
    let input = match &inputs[..] {
        [only] => LogicalPlan::clone(only),
        [_, _] => LogicalPlan::Union(Union { inputs, schema }),
        _ => return Ok(None),
    };
    with_input(node, 0, input).map(Some)
}

/// Returns the order in which the first row decides the result of an aggregate function.
pub fn deciding_order(call: &Expr) -> Option<Vec<Term>> {
    let call = match call {
        Expr::Alias(alias) => return deciding_order(&alias.expr),
        Expr::AggregateFunction(call) if call.params.filter.is_none() => call,
        _ => return None,
    };
    match (call.func.name(), &call.params.args[..]) {
        ("min" | "max" | "bool_or", [Expr::Literal(..)]) => Some(Vec::new()),
        (name @ ("min" | "max"), [value]) => Some(vec![value.clone().sort(name == "min", false)]),
        _ => None,
    }
}

/// Returns the order in which the first row of each group decides all of its values.
fn order_of_groups(groups: &Aggregate) -> Option<Vec<Term>> {
    let is_set = |key: &Expr| matches!(key, Expr::GroupingSet(_));
    match &groups.aggr_expr[..] {
        [call] if !groups.group_expr.iter().any(is_set) => deciding_order(call),
        _ => None,
    }
}

/// `min`, `max` or EXISTS for each row of an outer query, after [`crate::corrections`] has joined
/// the subquery.
fn grouped(node: &LogicalPlan, groups: &Aggregate) -> Result<Option<LogicalPlan>> {
    let Some(order) = order_of_groups(groups) else {
        return Ok(None);
    };
    let wanted = Wanted {
        columns: groups.group_expr.clone(),
        ..Wanted::new(order, 1)
    };
    let input = wanted.in_groups(&groups.input)?;
    input.map(|input| with_input(node, 0, input)).transpose()
}

/// LIMIT for each row of an outer query, after [`crate::corrections`] has numbered the rows.
fn numbered(node: &LogicalPlan, filter: &Filter) -> Result<Option<LogicalPlan>> {
    let mut conditions = split_conjunction(&filter.predicate).into_iter();
    let Some((number, limit)) = conditions.find_map(row_counts::last_returned) else {
        return Ok(None);
    };
    let input = in_windows(&filter.input, number, limit)?;
    input.map(|input| with_input(node, 0, input)).transpose()
}

/// Finds the window function with the name `number`, of whose partitions `limit` rows are needed.
fn in_windows(plan: &LogicalPlan, number: &str, limit: usize) -> Result<Option<LogicalPlan>> {
    let input = match plan {
        LogicalPlan::Projection(shown) => in_windows(&shown.input, number, limit)?,
        LogicalPlan::Window(window) => match &window.window_expr[..] {
            [Expr::Alias(alias)] if alias.name == number => match &*alias.expr {
                Expr::WindowFunction(call) if call.fun.name() == "row_number" => {
                    let wanted = Wanted {
                        columns: call.params.partition_by.clone(),
                        ..Wanted::new(call.params.order_by.clone(), limit)
                    };
                    wanted.in_groups(&window.input)?
                }
                _ => None,
            },
            _ => None,
        },
        _ => None,
    };
    input.map(|input| with_input(plan, 0, input)).transpose()
}

/// EXISTS, IN, `min` and `max`, after DataFusion has joined the subquery.
fn joined(node: &LogicalPlan, join: &Join) -> Result<Option<LogicalPlan>> {
    use JoinType::{Inner, Left, LeftAnti, LeftMark, LeftSemi};
    let is_test = matches!(join.join_type, LeftSemi | LeftAnti | LeftMark) && !join.null_aware;
    if is_test && join.on.is_empty() && join.filter.is_none() {
        if matches!(*join.right, LogicalPlan::Limit(_)) {
            return Ok(None);
        }
        let rows = match Wanted::new(Vec::new(), 1).find(&join.right, false)? {
            Some((input, first, _)) => Arc::new(FirstRows::above(input, first, Scope::All)),
            None => Arc::clone(&join.right),
        };
        return with_input(node, 1, first_of(rows, 1)).map(Some);
    }
    let is_plain = matches!(join.join_type, Inner | Left) && join.filter.is_none();
    let wanted = Wanted {
        needs_groups: !is_test,
        ..Wanted::new(Vec::new(), 1)
    };
    match is_test || is_plain {
        true => wanted.for_each_row(node, join, 1),
        false => Ok(None),
    }
}

/// The rows that an operator needs, as expressions over the columns of a node of the plan.
#[derive(Clone)]
struct Wanted {
    /// The terms of ORDER BY.
    order: Vec<Term>,
    limit: usize,
    /// Above a join for each outer row, the keys of the groups. Below it, its values of this side.
    columns: Vec<Expr>,
    /// The conditions that all rows satisfy. `None` below a join.
    filters: Option<Vec<Expr>>,
    /// True if the rows must come from groups by `columns`, which their first rows decide.
    needs_groups: bool,
    /// True if the order is that of the keys of one table.
    is_by_keys: bool,
    /// True if the only term of the order must be a distance from an indexed vector.
    is_by_distance: bool,
}

/// A plan whose scan knows the wanted rows, and true if it returns them sorted.
type Found = (LogicalPlan, Arc<First>, bool);

impl Wanted {
    fn new(order: Vec<Term>, limit: usize) -> Wanted {
        Wanted {
            order,
            limit,
            columns: Vec::new(),
            filters: Some(Vec::new()),
            needs_groups: false,
            is_by_keys: false,
            is_by_distance: false,
        }
    }

    fn map(mut self, replace: &dyn Fn(Expr) -> Result<Expr>) -> Result<Wanted> {
        let terms = self.order.iter_mut().map(|term| &mut term.expr);
        let filters = self.filters.iter_mut().flatten();
        for expr in terms.chain(&mut self.columns).chain(filters) {
            *expr = replace(std::mem::take(expr))?;
        }
        Ok(self)
    }

    /// Converts the expressions to those over the input of a node. `meaning` returns the expression
    /// for the node's column at a position.
    fn below(self, schema: &DFSchema, meaning: &dyn Fn(usize) -> Expr) -> Result<Wanted> {
        self.map(&|expr| {
            checkpoints::check()?;
            expr.transform_up(|expr| match &expr {
                Expr::Column(column) => {
                    let position = schema.index_of_column(column)?;
                    Ok(Transformed::yes(meaning(position)))
                }
                _ => Ok(Transformed::no(expr)),
            })
            .data()
        })
    }

    /// Passes a projection or an alias, and returns its input. Returns `None` for other nodes.
    fn renamed(self, plan: &LogicalPlan) -> Result<Option<(Wanted, &LogicalPlan)>> {
        Ok(Some(match plan {
            LogicalPlan::Projection(node) => {
                let meaning = |at: usize| node.expr[at].clone().unalias();
                (self.below(&node.schema, &meaning)?, &*node.input)
            }
            LogicalPlan::SubqueryAlias(node) => {
                let columns = node.input.schema();
                let meaning = |at: usize| Expr::Column(columns.qualified_field(at).into());
                (self.below(&node.schema, &meaning)?, &*node.input)
            }
            _ => return Ok(None),
        }))
    }

    /// Puts the rounds for an order by a distance below the projections and ranks of a plan.
    fn by_score(self, plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
        let term = &self.order[0];
        let input = match plan {
            LogicalPlan::Window(node) if node.window_expr.iter().all(|of| ranks_by(of, term)) => {
                self.by_score(&node.input)?
            }
            _ => match self.clone().renamed(plan)? {
                Some((wanted, input)) => wanted.by_score(input)?,
                None => {
                    let (score, found) = (term.expr.clone(), self.find(plan, false)?);
                    return Ok(
                        found.map(|(input, first, _)| FirstRows::by_score(input, first, score))
                    );
                }
            },
        };
        input.map(|input| with_input(plan, 0, input)).transpose()
    }

    /// Tells the audit log which lines are wanted, if a plan returns all of them.
    fn in_audit_log(self, plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
        if let LogicalPlan::TableScan(scan) = plan {
            let provider = source_as_provider(&scan.source)?;
            let is_whole = self.limit <= LIMIT_MAX && scan.fetch.is_none() && scan.skip.is_none();
            let log = provider.downcast_ref::<AuditLog>().filter(|_| is_whole);
            let log = log.and_then(|log| log.first_by(&self.order, self.limit));
            return Ok(log.map(|log| {
                let mut scan = scan.clone();
                scan.source = provider_as_source(Arc::new(log));
                LogicalPlan::TableScan(scan)
            }));
        }
        let Some((wanted, input)) = self.renamed(plan)? else {
            return Ok(None);
        };
        let input = wanted.in_audit_log(input)?;
        input.map(|input| with_input(plan, 0, input)).transpose()
    }

    /// Finds the join below an operator that needs the first rows of each group.
    fn in_groups(mut self, plan: &LogicalPlan) -> Result<Option<LogicalPlan>> {
        if let LogicalPlan::Join(join) = plan {
            let keys = std::mem::take(&mut self.columns);
            let are_of = |side: &LogicalPlan| keys.iter().all(|key| is_of(key, side.schema()));
            return match join.join_type {
                JoinType::Inner | JoinType::Left if are_of(&join.left) => {
                    self.for_each_row(plan, join, 1)
                }
                JoinType::Inner if are_of(&join.right) => self.for_each_row(plan, join, 0),
                _ => Ok(None),
            };
        }
        let Some((wanted, input)) = self.renamed(plan)? else {
            return Ok(None);
        };
        let input = wanted.in_groups(input)?;
        input.map(|input| with_input(plan, 0, input)).transpose()
    }

    /// Lets a join look up the first rows of its input `inner` for each row of the other one.
    fn for_each_row(
        mut self,
        node: &LogicalPlan,
        join: &Join,
        inner: usize,
    ) -> Result<Option<LogicalPlan>> {
        let side: &LogicalPlan = [&join.left, &join.right][inner];
        let keys = join.on.iter().map(|(left, right)| [left, right][inner]);
        self.columns = keys.cloned().collect();
        if self.columns.is_empty() {
            let mut compared = Vec::from_iter(join.filter.iter().flat_map(Expr::column_refs));
            compared.retain(|column| side.schema().has_column(column));
            compared.sort_unstable();
            self.columns = compared.into_iter().cloned().map(Expr::Column).collect();
        }
        let is_inner = self
            .order
            .iter()
            .all(|term| is_of(&term.expr, side.schema()));
        if self.columns.is_empty() || !is_inner || join.filter.iter().any(Expr::is_volatile) {
            return Ok(None);
        }
        let Some((input, first, _)) = self.find(side, false)? else {
            return Ok(None);
        };
        let join = with_input(node, inner, input)?;
        Ok(Some(FirstRows::above(join, first, Scope::EachRow)))
    }

    /// Finds the table whose first rows determine those of a plan. With `may_sort`, the scan may
    /// take over the sort.
    fn find(self, plan: &LogicalPlan, may_sort: bool) -> Result<Option<Found>> {
        if !(1..=LIMIT_MAX).contains(&self.limit) {
            return Ok(None);
        }
        Ok(match self.descend(plan, may_sort)? {
            Some((_, _, false)) if !is_repeatable(plan)? => None,
            found => found,
        })
    }

    /// Passes the operators whose rows for several parts of a table are those for each part.
    fn descend(mut self, plan: &LogicalPlan, may_sort: bool) -> Result<Option<Found>> {
        let (side, found) = match plan {
            LogicalPlan::Aggregate(groups) if self.needs_groups => {
                let mut keys = groups.schema.iter().take(groups.group_expr.len());
                let is_joined = keys.all(|(table, field)| {
                    let key = Expr::Column((table, field).into());
                    let is_whole = field.data_type().is_integer();
                    let is_key = |of: &Expr| *of == key || (is_whole && *uncast(of) == key);
                    self.columns.iter().any(is_key)
                });
                let order = order_of_groups(groups).filter(|_| is_joined);
                let Some(order) = order.filter(|_| self.columns.len() == groups.group_expr.len())
                else {
                    return Ok(None);
                };
                let wanted = Wanted {
                    columns: groups.group_expr.clone(),
                    ..Wanted::new(order, 1)
                };
                (0, wanted.descend(&groups.input, false)?)
            }
            LogicalPlan::Filter(filter) if !self.needs_groups => {
                if let Some(filters) = &mut self.filters {
                    filters.extend(split_conjunction(&filter.predicate).into_iter().cloned());
                }
                (0, self.descend(&filter.input, may_sort)?)
            }
            LogicalPlan::Join(join) if !self.needs_groups && !self.is_by_keys => {
                let Some(side) = self.side_of(join) else {
                    return Ok(None);
                };
                let input: &LogicalPlan = [&join.left, &join.right][side];
                let is_joined = !self.columns.is_empty();
                self.columns.retain(|column| is_of(column, input.schema()));
                if is_joined && self.columns.is_empty() {
                    return Ok(None);
                }
                self.filters = None;
                (side, self.descend(input, may_sort)?)
            }
            LogicalPlan::TableScan(scan) if !self.needs_groups => return self.at(scan, may_sort),
            _ => match self.renamed(plan)? {
                Some((wanted, input)) => (0, wanted.descend(input, may_sort)?),
                None => return Ok(None),
            },
        };
        let Some((input, first, is_sorted)) = found else {
            return Ok(None);
        };
        Ok(Some((with_input(plan, side, input)?, first, is_sorted)))
    }

    /// Returns the input of a join that has the wanted order.
    fn side_of(&self, join: &Join) -> Option<usize> {
        let has_order = |side: &usize| {
            let schema = [&join.left, &join.right][*side].schema();
            match self.order.is_empty() {
                true => self.columns.first().is_none_or(|of| is_of(of, schema)),
                false => self.order.iter().all(|term| is_of(&term.expr, schema)),
            }
        };
        let sides: &[usize] = match join.join_type {
            JoinType::Inner => &[0, 1],
            JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti | JoinType::LeftMark => &[0],
            JoinType::Right | JoinType::RightSemi | JoinType::RightAnti | JoinType::RightMark => {
                &[1]
            }
            JoinType::Full => &[],
        };
        sides.iter().copied().find(has_order)
    }

    fn at(self, scan: &TableScan, may_sort: bool) -> Result<Option<Found>> {
        let provider = source_as_provider(&scan.source)?;
        let is_whole = scan.fetch.is_none() && scan.skip.is_none();
        let stored = provider.downcast_ref::<StoredTable>();
        let Some(stored) = stored.filter(|of| is_whole && matches!(of.source, Source::Filters))
        else {
            return Ok(None);
        };
        let wanted = self.map(&|expr| bare(expr, &stored.table))?;
        let searches = stored
            .keys
            .searches
            .iter()
            .filter(|_| wanted.is_by_distance);
        let mut formulas =
            searches.filter_map(|of| Formula::of(&wanted.order[0].expr, of.vector()?));
        let vector = formulas.next().map(|formula| formula.query.clone());
        let order = match wanted.is_by_keys {
            true => Order::Keys { descending: false },
            false => Order::By(wanted.order),
        };
        let limit = wanted.limit;
        let has_key = match wanted.is_by_distance {
            true => vector.is_some(),
            false => order.may_have_key(&stored.keys),
        };
        if !has_key || !has_many_rows(stored, &wanted.columns) {
            return Ok(None);
        }
        // The value of a subquery may select rows by another key.
        let has_subquery = |filter: &Expr| {
            let search = filter.exists(|part| Ok(subquery_of(part).is_some()));
            search.unwrap_or(true)
        };
        let mut span = None;
        if let Some(filters) = wanted.filters.filter(|_| may_sort)
            && !filters.iter().any(has_subquery)
            && let Some(ordered) =
                Ordered::new(&stored.access, &stored.keys, &filters, &order).map_err(boxed)?
        {
            let only = ordered.only_span(&filters, limit);
            span = only.map(|only| Source::Span(only, ordered.indexes()));
        }
        let first = Arc::new(First {
            order,
            limit,
            vector,
        });
        let is_sorted = span.is_some();
        let source = span.unwrap_or_else(|| Source::First(Arc::clone(&first)));
        let mut scan = scan.clone();
        scan.source = provider_as_source(Arc::new(stored.with_source(source)));
        Ok(Some((LogicalPlan::TableScan(scan), first, is_sorted)))
    }
}

/// Returns false if the values by which a join finds rows contain a unique key.
fn has_many_rows(stored: &StoredTable, values: &[Expr]) -> bool {
    !all_keys(&stored.keys).any(|(index, parts)| {
        let is_unique = !parts.is_empty() && index.is_none_or(|index| index.unique);
        let is_given = |expr: &Expr| values.iter().any(|value| uncast(value) == expr);
        is_unique && parts.iter().all(|part| is_given(&part.expr))
    })
}

/// Returns the operand of a cast to an integer, which joins add to compare different sizes.
fn uncast(expr: &Expr) -> &Expr {
    match expr {
        Expr::Cast(cast) if *cast.field.data_type() == ArrowType::Int64 => &cast.expr,
        expr => expr,
    }
}

/// Returns true if an expression uses only these columns.
fn is_of(expr: &Expr, schema: &DFSchema) -> bool {
    let mut columns = expr.column_refs().into_iter();
    columns.all(|column| schema.has_column(column))
}

/// Returns true if a plan returns the same rows each time that it runs.
fn is_repeatable(plan: &LogicalPlan) -> Result<bool> {
    let has_state = |node: &LogicalPlan| match node {
        // A scan of a materialized WITH query reads the same rows again.
        LogicalPlan::MaterializedCte(MaterializedCtePlan::Cte(_))
        | LogicalPlan::RecursiveQuery(_) => true,
        LogicalPlan::TableScan(scan) => !source_as_provider(&scan.source)
            .is_ok_and(|provider| provider.downcast_ref::<StoredTable>().is_some()),
        _ => false,
    };
    Ok(!is_volatile(plan)? && !any_operator(plan, &has_state)?)
}

/// Returns a node with another input at this position. The input must have the same columns.
fn with_input(node: &LogicalPlan, position: usize, input: LogicalPlan) -> Result<LogicalPlan> {
    let (mut input, mut positions) = (Some(input), 0..);
    let replace = |old: LogicalPlan| {
        let is_meant = positions.next() == Some(position);
        let new = input.take_if(|_| is_meant);
        Ok(new.map_or(Transformed::no(old), Transformed::yes))
    };
    node.clone().map_children(replace).data()
}
