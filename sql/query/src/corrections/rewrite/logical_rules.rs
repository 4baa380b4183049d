//! Selects and adapts DataFusion's rules for logical plans.

use std::sync::Arc;

use datafusion::optimizer::{Optimizer, OptimizerRule};

use super::{dependencies, group_filters, null_safe_joins};

/// A rule of the optimizer.
pub type Rule = Arc<dyn OptimizerRule + Send + Sync>;

/// DataFusion's rule that evaluates common parts of expressions once, for all rows. It would
/// evaluate them outside of their [guards](super::guard).
const SHARING_RULE: &str = "common_sub_expression_eliminate";

/// Returns the rules in the order in which they run.
pub fn all() -> Vec<Rule> {
    let mut rules = Optimizer::new().rules;
    rules.retain(|rule| rule.name() != SHARING_RULE);
    let rules = rules.into_iter().map(group_filters::restrict);
    let rules = rules.map(null_safe_joins::restrict);
    rules.flat_map(dependencies::hide_from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If an upgrade of DataFusion renamed a rule, it would run unchanged and give wrong results.
    #[test]
    fn the_rules_that_are_found_by_name_exist() {
        let rules = Optimizer::new().rules;
        let names = [
            SHARING_RULE,
            group_filters::FILTER_RULE,
            null_safe_joins::KEY_RULE,
            null_safe_joins::REORDERING_RULE,
        ];
        for name in names.into_iter().chain(dependencies::RULES_THAT_USE_THEM) {
            assert!(rules.iter().any(|rule| rule.name() == name), "{name}");
        }
    }
}
