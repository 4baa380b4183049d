//! Keeps conditions that may fail from being copied to the other side of a join.
//!
//! From `a.k = b.k AND 10 / a.k > 1`, DataFusion concludes `10 / b.k > 1`, and applies this to all
//! rows of `b`. It fails for a 0 in `b`, although the join would never return that row. DataFusion
//! copies conditions only for keys that are plain columns. So an alias hides such a key while its
//! rule for filters runs.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::utils::{merge_schema, split_conjunction};
use datafusion::logical_expr::{Expr, Filter, Join, LogicalPlan};

use super::guard::may_fail;

/// The alias that hides a key.
const HIDDEN: &str = "?hidden key";

/// Runs `move_filters` on one operator, so that it copies no condition that may fail.
pub fn prevent(
    plan: LogicalPlan,
    move_filters: impl FnOnce(LogicalPlan) -> Result<Transformed<LogicalPlan>>,
) -> Result<Transformed<LogicalPlan>> {
    let risky = risky_keys(&plan)?;
    if risky.is_empty() {
        return move_filters(plan);
    }
    let plan = map_keys(plan, &|key| match risky.contains(&key) {
        true => key.alias(HIDDEN),
        false => key,
    });
    let show = |key| match key {
        Expr::Alias(alias) if alias.name == HIDDEN => *alias.expr,
        key => key,
    };
    Ok(move_filters(plan)?.update_data(|plan| map_keys(plan, &show)))
}

/// If the plan is a join, or consists of filters over a join, returns the keys that are used by a
/// condition that may fail.
fn risky_keys(mut plan: &LogicalPlan) -> Result<Vec<Expr>> {
    let mut conditions = Vec::new();
    while let LogicalPlan::Filter(filter) = plan {
        conditions.push(&filter.predicate);
        plan = &filter.input;
    }
    let LogicalPlan::Join(join) = plan else {
        return Ok(Vec::new());
    };
    let conditions = conditions.into_iter().chain(&join.filter);
    let mut risky = Vec::new();
    for condition in conditions.flat_map(split_conjunction) {
        let columns = condition.column_refs();
        let is_used = |key: &&Expr| key.try_as_col().is_some_and(|key| columns.contains(key));
        let keys = join.on.iter().flat_map(|(left, right)| [left, right]);
        let mut keys = keys.filter(is_used).peekable();
        if keys.peek().is_some() && may_fail(condition, &merge_schema(&plan.inputs()))? {
            risky.extend(keys.cloned());
        }
    }
    Ok(risky)
}

/// Replaces the keys of the join that is the plan, or that is below its filters.
fn map_keys(plan: LogicalPlan, map: &dyn Fn(Expr) -> Expr) -> LogicalPlan {
    match plan {
        LogicalPlan::Filter(Filter {
            predicate, input, ..
        }) => {
            let input = map_keys(Arc::unwrap_or_clone(input), map);
            LogicalPlan::Filter(Filter::new(predicate, Arc::new(input)))
        }
        LogicalPlan::Join(join) => {
            let on = join
                .on
                .into_iter()
                .map(|(left, right)| (map(left), map(right)));
            LogicalPlan::Join(Join {
                on: on.collect(),
                ..join
            })
        }
        plan => plan,
    }
}
