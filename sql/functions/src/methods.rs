//! Writes the methods that are the same in many implementations of DataFusion's traits.

use std::sync::Arc;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::physical_expr::PhysicalExpr;

/// An expression of an operator.
pub type Expression = Arc<dyn PhysicalExpr>;
/// The result of visiting one.
pub type Visited = datafusion::common::Result<TreeNodeRecursion>;

/// Implements `name` and `signature` for a function with the field `signature`. The argument is the
/// name, such as `"sum"` or `self.name`.
#[macro_export]
macro_rules! function_named {
    (self.$($name:tt)+) => {
        fn name(&self) -> &str {
            &self.$($name)+
        }

        $crate::function_named!();
    };
    ($($name:expr)?) => {
        $(fn name(&self) -> &str {
            $name
        })?

        fn signature(&self) -> &datafusion::logical_expr::Signature {
            &self.signature
        }
    };
}

/// Implements `Eq` and `Hash` by a key, as in `identified_by!(Sum, |of| &of.name)`.
#[macro_export]
macro_rules! identified_by {
    ($type:ty, |$of:ident| $key:expr) => {
        impl PartialEq for $type {
            fn eq(&self, other: &$type) -> bool {
                let [own, other] = [self, other].map(|$of| $key);
                own == other
            }
        }

        impl Eq for $type {}

        impl std::hash::Hash for $type {
            fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
                let $of = self;
                std::hash::Hash::hash(&$key, state);
            }
        }
    };
}

/// Implements `name` and `schema_check` for a rule that keeps the columns of a physical plan.
#[macro_export]
macro_rules! rule_named {
    ($name:expr) => {
        fn name(&self) -> &str {
            $name
        }

        fn schema_check(&self) -> bool {
            true
        }
    };
}

/// Implements `apply_expressions` for an operator without expressions. With the name of the field
/// that is its only input, also implements `children`.
#[macro_export]
macro_rules! operator_without_expressions {
    ($($input:ident)?) => {
        $(fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
            vec![&self.$input]
        })?

        fn apply_expressions(
            &self,
            _visit: &mut dyn FnMut(&$crate::methods::Expression) -> $crate::methods::Visited,
        ) -> $crate::methods::Visited {
            Ok(datafusion::common::tree_node::TreeNodeRecursion::Continue)
        }
    };
}
