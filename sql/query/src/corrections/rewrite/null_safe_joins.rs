//! Keeps `=` and `IS NOT DISTINCT FROM` apart in the conditions of joins.
//!
//! A join in DataFusion has one setting for all of its keys that determines whether NULL equals
//! NULL. Two rules of the optimizer ignore it. They add `=` conditions to the keys of a join in
//! which NULLs are equal, or copy the setting of one join to its neighbours. So
//! `IS NOT DISTINCT FROM` becomes a key only after the optimizer has finished, and these rules skip
//! the joins in which NULLs are already equal.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult};
use datafusion::common::{NullEquality, Result};
use datafusion::logical_expr::{JoinType, LogicalPlan};
use datafusion::optimizer::extract_equijoin_predicate::ExtractEquijoinPredicate;
use datafusion::optimizer::optimizer::ApplyOrder;
use datafusion::optimizer::{OptimizerConfig, OptimizerRule};

use super::logical_rules::Rule;
use crate::plan_visitors::{any_operator, transform_plan};

/// DataFusion's rule that turns the conditions of a join into its keys.
pub(super) const KEY_RULE: &str = "extract_equijoin_predicate";

/// DataFusion's rule that rebuilds adjacent inner joins, so that each has keys.
pub(super) const REORDERING_RULE: &str = "eliminate_cross_join";

/// Restricts the two rules that would mix both kinds of keys. Other rules stay unchanged.
pub fn restrict(rule: Rule) -> Rule {
    match rule.name() {
        KEY_RULE => Arc::new(EqualKeysOnly(rule)),
        REORDERING_RULE => Arc::new(KeepNullSafeJoins(rule)),
        _ => rule,
    }
}

/// Finds keys, including `IS NOT DISTINCT FROM`, for the joins that have no keys yet. Call it after
/// the optimizer.
pub fn add_keys(plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<LogicalPlan> {
    transform_plan(plan, |node| match &node {
        LogicalPlan::Join(join) if join.on.is_empty() && !is_null_safe(&node) => {
            ExtractEquijoinPredicate::new().rewrite(node, config)
        }
        _ => Ok(Transformed::no(node)),
    })
    .data()
}

/// Returns true for a join in which NULL equals NULL.
fn is_null_safe(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::Join(join) if join.null_equality == NullEquality::NullEqualsNull)
}

/// Runs [`KEY_RULE`] only where it adds `=` conditions to a join in which NULLs are not equal.
#[derive(Debug)]
struct EqualKeysOnly(Rule);

impl OptimizerRule for EqualKeysOnly {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(
        &self,
        node: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        if !matches!(node, LogicalPlan::Join(_)) || is_null_safe(&node) {
            return Ok(Transformed::no(node));
        }
        let with_keys = self.0.rewrite(node.clone(), config)?;
        Ok(match is_null_safe(&with_keys.data) {
            true => Transformed::no(node),
            false => with_keys,
        })
    }
}

/// Runs [`REORDERING_RULE`] only on plans without an inner join in which NULLs are equal.
#[derive(Debug)]
struct KeepNullSafeJoins(Rule);

impl OptimizerRule for KeepNullSafeJoins {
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
        let must_be_kept = |node: &LogicalPlan| match node {
            LogicalPlan::Join(join) => join.join_type == JoinType::Inner && is_null_safe(node),
            _ => false,
        };
        match any_operator(&plan, &must_be_kept)? {
            true => Ok(Transformed::no(plan)),
            false => self.0.rewrite(plan, config),
        }
    }
}
