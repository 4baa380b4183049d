//! Keeps conditions on groups above their DISTINCT or GROUP BY if they must be evaluated there.
//!
//! DataFusion moves every condition that uses no aggregate below the grouping. That is wrong for
//! two kinds of conditions:
//! - A volatile one, such as `random() < 0.5`, would remove single rows from the groups.
//! - One without columns, such as `'a' = 'b'`, would remove all rows. But `count(*)` without
//!   GROUP BY, and ROLLUP, return a row even then.

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::common::tree_node::Transformed;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, Filter, LogicalPlan};
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};

use super::copied_conditions;
use super::logical_rules::Rule;

/// DataFusion's rule that moves filters towards the tables.
pub(super) const FILTER_RULE: &str = "push_down_filter";

/// Wraps DataFusion's rule for filters, so that it keeps these conditions above their groups, and
/// makes no [`copied_conditions`] that may fail. Other rules stay unchanged.
pub fn restrict(rule: Rule) -> Rule {
    match rule.name() {
        FILTER_RULE => Arc::new(KeepFilters(rule)),
        _ => rule,
    }
}

#[derive(Debug)]
struct KeepFilters(Rule);

impl OptimizerRule for KeepFilters {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        let Some((conditions, groups)) = filtered_groups(&plan) else {
            return copied_conditions::prevent(plan, |plan| self.0.rewrite(plan, config));
        };
        let must_stay = |of: &Expr| of.is_volatile() || !of.any_column_refs();
        let (kept, others): (Vec<Expr>, Vec<Expr>) = conditions.into_iter().partition(must_stay);
        match (conjunction(kept), conjunction(others)) {
            (None, _) => self.0.rewrite(plan, config),
            (Some(_), None) => Ok(Transformed::no(plan)),
            // The optimizer visits the lower filter next, and can move it.
            (Some(kept), Some(others)) => {
                let below = LogicalPlan::Filter(Filter::new(others, groups));
                let above = Filter::new(kept, Arc::new(below));
                Ok(Transformed::yes(LogicalPlan::Filter(above)))
            }
        }
    }
}

/// If the plan consists of filters over groups, returns all their conditions and the groups.
/// DataFusion's rule merges such filters and moves them in one step.
fn filtered_groups(plan: &LogicalPlan) -> Option<(Vec<Expr>, Arc<LogicalPlan>)> {
    let LogicalPlan::Filter(filter) = plan else {
        return None;
    };
    let (mut conditions, groups) = match &*filter.input {
        LogicalPlan::Distinct(_) | LogicalPlan::Aggregate(_) => {
            (Vec::new(), Arc::clone(&filter.input))
        }
        input => filtered_groups(input)?,
    };
    conditions.extend(split_conjunction_owned(filter.predicate.clone()));
    Some((conditions, groups))
}
