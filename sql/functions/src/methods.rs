//! Writes the methods that are the same in many implementations of DataFusion's traits.

use std::pin::Pin;
use std::sync::Arc;

use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::ExecutionPlan;

/// An expression of an operator.
pub type Expression = Arc<dyn PhysicalExpr>;
/// The result of visiting one.
pub type Visited = datafusion::common::Result<TreeNodeRecursion>;
/// The result of `TableProvider::scan`.
pub type Scanned<'a> =
    Pin<Box<dyn Future<Output = datafusion::common::Result<Arc<dyn ExecutionPlan>>> + Send + 'a>>;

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

/// Implements `TableProvider::scan` for a type with the method `async fn plan_scan`, which has the
/// same parameters. A generic type names its parameter too, as in `scan_of!(Scan<T>, T: Rows)`.
///
/// `#[async_trait]` would take half a minute to compile for each table, see ADR 0066. The inner
/// function avoids that, because it has none of the method's bounds on lifetimes.
#[macro_export]
macro_rules! scan_of {
    ($type:ty $(, $parameter:ident: $bound:path)?) => {
        fn scan<'table, 'state, 'columns, 'filters, 'scan>(
            &'table self,
            state: &'state dyn datafusion::catalog::Session,
            projection: Option<&'columns [usize]>,
            filters: &'filters [datafusion::logical_expr::Expr],
            limit: Option<usize>,
        ) -> $crate::methods::Scanned<'scan>
        where
            'table: 'scan,
            'state: 'scan,
            'columns: 'scan,
            'filters: 'scan,
            Self: 'scan,
        {
            fn boxed<'a $(, $parameter: $bound)?>(
                table: &'a $type,
                state: &'a dyn datafusion::catalog::Session,
                projection: Option<&'a [usize]>,
                filters: &'a [datafusion::logical_expr::Expr],
                limit: Option<usize>,
            ) -> $crate::methods::Scanned<'a> {
                Box::pin(table.plan_scan(state, projection, filters, limit))
            }
            boxed(self, state, projection, filters, limit)
        }
    };
}
