//! `array_agg(DISTINCT x)` for JSON, NUMERIC and INTERVAL. DataFusion's function compares their
//! bytes, so it would return both 1.5 and 1.50, and sort JSON as text.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::functions_aggregate::array_agg::array_agg_udaf;
use datafusion::logical_expr::expr::{AggregateFunction, AggregateFunctionParams};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature};
use sql_functions::expr_types::ExprTypes;
use sql_functions::lists::array_functions::key;
use sql_functions::values::{convert, lists};
use types::value::{DataType, Value};

/// Returns the aggregate that replaces a call, or `None` for other calls.
pub fn replaced(call: &AggregateFunction, schema: &DFSchema) -> Option<AggregateFunction> {
    let params = &call.params;
    let ("array_agg", true, [value]) = (call.func.name(), params.distinct, params.args.as_slice())
    else {
        return None;
    };
    let field = value.field(schema).ok()?;
    let of = lists::data_type(&field);
    let has_key = matches!(
        of,
        DataType::Json | DataType::Numeric(_) | DataType::Interval
    );
    if !has_key || field.data_type().is_nested() {
        return None;
    }
    let (is_descending, nulls_first) = match params.order_by.as_slice() {
        [] => (false, false),
        [by] if by.expr == *value => (!by.asc, by.nulls_first),
        _ => return None,
    };
    let function = DistinctList {
        inner: array_agg_udaf(),
        order: Order {
            of,
            is_descending,
            nulls_first,
        },
    };
    Some(AggregateFunction {
        func: Arc::new(AggregateUDF::new_from_impl(function)),
        params: AggregateFunctionParams {
            order_by: Vec::new(),
            ..params.clone()
        },
    })
}

/// The type and the order of the values in the result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Order {
    of: DataType,
    is_descending: bool,
    nulls_first: bool,
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct DistinctList {
    inner: Arc<AggregateUDF>,
    order: Order,
}

impl AggregateUDFImpl for DistinctList {
    fn name(&self) -> &str {
        "array_agg_distinct"
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        self.inner.return_type(types)
    }

    fn return_field(&self, args: &[FieldRef]) -> Result<FieldRef> {
        let field = self.inner.return_field(args)?;
        Ok(
            match args.first().and_then(|value| lists::of_named(value)) {
                Some(array) => Arc::new(array.with_name(field.name())),
                None => field,
            },
        )
    }

    fn state_fields(&self, args: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        self.inner.state_fields(args)
    }

    fn accumulator(&self, args: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Values {
            inner: self.inner.accumulator(args)?,
            order: self.order,
        }))
    }
}

/// Collects the values with DataFusion's accumulator, and compares their keys at the end.
#[derive(Debug)]
struct Values {
    inner: Box<dyn Accumulator>,
    order: Order,
}

impl Accumulator for Values {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.inner.update_batch(values)
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.inner.merge_batch(states)
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        self.inner.state()
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.inner.size()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let list = match self.inner.evaluate()? {
            ScalarValue::List(list) if list.is_valid(0) => list.value(0),
            null => return Ok(null),
        };
        let values = convert::to_values(&list, self.order.of)?.into_iter();
        let mut values: Vec<(Vec<u8>, Value)> = values.map(|value| (key(&value), value)).collect();
        values.sort_by(|a, b| a.0.cmp(&b.0));
        values.dedup_by(|a, b| a.0 == b.0);
        if self.order.is_descending {
            values.reverse();
        }
        values.sort_by_key(|(_, value)| value.is_null() != self.order.nulls_first);
        let values = convert::to_array(self.order.of, values.iter().map(|(_, value)| value))?;
        let values = convert::to_type(&values, list.data_type())?;
        Ok(SingleRowListArrayBuilder::new(values).build_list_scalar())
    }
}
