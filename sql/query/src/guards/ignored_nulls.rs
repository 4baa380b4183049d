//! Checks for cancellation before each result of a window function with IGNORE NULLS, which may
//! search all rows of its partition.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{
    ExpressionArgs, PartitionEvaluatorArgs, WindowUDFFieldArgs,
};
use datafusion::logical_expr::window_state::WindowAggState;
use datafusion::logical_expr::{PartitionEvaluator, Signature, WindowUDF, WindowUDFImpl};
use sql_functions::methods::Expression;

use super::checkpoints;

/// Returns a function with the same results, which stops when its statement is cancelled.
pub fn checked(function: Arc<WindowUDF>) -> Arc<WindowUDF> {
    match function.name() {
        "lag" | "lead" | "first_value" | "last_value" | "nth_value" => {
            Arc::new(WindowUDF::new_from_impl(Checked(function)))
        }
        _ => function,
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Checked(Arc<WindowUDF>);

impl WindowUDFImpl for Checked {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, types: &[ArrowType]) -> Result<Vec<ArrowType>> {
        self.0.inner().coerce_types(types)
    }

    fn expressions(&self, args: ExpressionArgs<'_>) -> Vec<Expression> {
        self.0.inner().expressions(args)
    }

    fn field(&self, args: WindowUDFFieldArgs<'_>) -> Result<FieldRef> {
        self.0.inner().field(args)
    }

    fn partition_evaluator(
        &self,
        args: PartitionEvaluatorArgs<'_>,
    ) -> Result<Box<dyn PartitionEvaluator>> {
        let inner = self.0.inner().partition_evaluator(args)?;
        Ok(Box::new(Evaluator(inner)))
    }
}

#[derive(Debug)]
struct Evaluator(Box<dyn PartitionEvaluator>);

impl PartitionEvaluator for Evaluator {
    fn evaluate(&mut self, values: &[ArrayRef], range: &Range<usize>) -> Result<ScalarValue> {
        checkpoints::check()?;
        self.0.evaluate(values, range)
    }

    fn evaluate_all(&mut self, values: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        self.0.evaluate_all(values, rows)
    }

    fn memoize(&mut self, state: &mut WindowAggState) -> Result<()> {
        self.0.memoize(state)
    }

    fn get_range(&self, row: usize, rows: usize) -> Result<Range<usize>> {
        self.0.get_range(row, rows)
    }

    fn is_causal(&self) -> bool {
        self.0.is_causal()
    }

    fn supports_bounded_execution(&self) -> bool {
        self.0.supports_bounded_execution()
    }

    fn uses_window_frame(&self) -> bool {
        self.0.uses_window_frame()
    }
}
