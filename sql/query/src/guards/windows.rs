//! Limits aggregate functions over windows, which have a result for every row.
//!
//! The time for a single result may grow with the number of rows (`median`), and so may its size
//! (`string_agg`). The functions therefore check for cancellation before each result, and limit the
//! total size of their results.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DataFusionError, Result, ScalarValue};
use datafusion::logical_expr::expr::{WindowFunction, WindowFunctionParams};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, LogicalPlan, ReversedUDAF, Signature,
    WindowFunctionDefinition,
};
use sql_catalog::work;
use sql_functions::bounded::Budget;
use sql_functions::identified_by;

use super::ignored_nulls;
use crate::plan_visitors::transform_plan;

/// Limits each aggregate function over a window in `plan`.
pub fn limit_results(plan: LogicalPlan) -> Result<LogicalPlan> {
    let limited = transform_plan(plan, |node| match node {
        LogicalPlan::Window(_) => node.map_expressions(|expr| expr.transform_up(limit_function)),
        node => Ok(Transformed::no(node)),
    })?;
    Ok(limited.data)
}

/// Returns an aggregate function without the limits that [`limit_results`] has added.
pub fn unlimited(function: &Arc<AggregateUDF>) -> Arc<AggregateUDF> {
    let bounded = function.inner().downcast_ref::<Bounded>();
    Arc::clone(bounded.map_or(function, |bounded| &bounded.inner))
}

fn limit_function(expr: Expr) -> Result<Transformed<Expr>> {
    let Expr::WindowFunction(window) = expr else {
        return Ok(Transformed::no(expr));
    };
    let WindowFunction { fun, params } = *window;
    let fun = match fun {
        WindowFunctionDefinition::AggregateUDF(function) => {
            WindowFunctionDefinition::AggregateUDF(Bounded::function(function, Budget::default()))
        }
        WindowFunctionDefinition::WindowUDF(function) if params.null_treatment.is_some() => {
            WindowFunctionDefinition::WindowUDF(ignored_nulls::checked(function))
        }
        fun @ WindowFunctionDefinition::WindowUDF(_) => fun,
    };
    let window = Box::new(WindowFunction { fun, params });
    Ok(Transformed::yes(Expr::WindowFunction(window)))
}

/// An aggregate function whose results have a limited total size.
#[derive(Debug)]
struct Bounded {
    inner: Arc<AggregateUDF>,
    /// Number of bytes that further results of the function may take.
    budget: Budget,
}

impl Bounded {
    fn function(inner: Arc<AggregateUDF>, budget: Budget) -> Arc<AggregateUDF> {
        Arc::new(AggregateUDF::new_from_impl(Bounded { inner, budget }))
    }

    fn bounded(&self, inner: Box<dyn Accumulator>) -> Box<dyn Accumulator> {
        Box::new(BoundedAccumulator {
            inner,
            budget: self.budget.clone(),
            new_rows: 0,
        })
    }
}

identified_by!(Bounded, |of| &of.inner);

impl AggregateUDFImpl for Bounded {
    fn name(&self) -> &str {
        self.inner.name()
    }

    fn window_function_schema_name(&self, params: &WindowFunctionParams) -> Result<String> {
        self.inner.window_function_schema_name(params)
    }

    fn window_function_display_name(&self, params: &WindowFunctionParams) -> Result<String> {
        self.inner.window_function_display_name(params)
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn coerce_types(&self, types: &[ArrowType]) -> Result<Vec<ArrowType>> {
        self.inner.coerce_types(types)
    }

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        self.inner.return_type(types)
    }

    fn return_field(&self, arguments: &[FieldRef]) -> Result<FieldRef> {
        self.inner.return_field(arguments)
    }

    fn default_value(&self, data_type: &ArrowType) -> Result<ScalarValue> {
        self.inner.default_value(data_type)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(self.bounded(self.inner.accumulator(args)?))
    }

    fn create_sliding_accumulator(
        &self,
        args: AccumulatorArgs<'_>,
    ) -> Result<Box<dyn Accumulator>> {
        Ok(self.bounded(self.inner.create_sliding_accumulator(args)?))
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        self.inner.state_fields(args)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        self.inner.order_sensitivity()
    }

    fn with_beneficial_ordering(
        self: Arc<Self>,
        beneficial_ordering: bool,
    ) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        let inner = AggregateUDF::clone(&self.inner);
        let inner = inner.with_beneficial_ordering(beneficial_ordering)?;
        Ok(inner.map(|inner| -> Arc<dyn AggregateUDFImpl> {
            Arc::new(Bounded {
                inner: Arc::new(inner),
                budget: self.budget.clone(),
            })
        }))
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        // To save a sort, DataFusion would pass the rows in reverse. That reverses the result of
        // `array_agg`, and turns a growing frame into one that many functions do not support.
        ReversedUDAF::NotSupported
    }

    fn supports_null_handling_clause(&self) -> bool {
        self.inner.supports_null_handling_clause()
    }

    fn supports_within_group_clause(&self) -> bool {
        self.inner.supports_within_group_clause()
    }
}

#[derive(Debug)]
struct BoundedAccumulator {
    inner: Box<dyn Accumulator>,
    budget: Budget,
    /// Number of rows since the last result. If a partition has only one result, DataFusion copies
    /// it for each of these rows.
    new_rows: usize,
}

impl Accumulator for BoundedAccumulator {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.new_rows += values.first().map_or(0, Array::len);
        self.inner.update_batch(values)
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        work::step(0).map_err(|error| DataFusionError::External(Box::new(error)))?;
        let value = self.inner.evaluate()?;
        let copies = std::mem::take(&mut self.new_rows).max(1);
        let bytes = value.size().saturating_sub(size_of::<ScalarValue>());
        self.budget.spend(bytes.saturating_mul(copies))?;
        Ok(value)
    }

    fn size(&self) -> usize {
        self.inner.size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.inner.merge_batch(states)
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.inner.retract_batch(values)
    }

    fn supports_retract_batch(&self) -> bool {
        self.inner.supports_retract_batch()
    }
}
