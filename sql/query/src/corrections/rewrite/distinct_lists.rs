//! `array_agg(DISTINCT x)` for JSON, NUMERIC and INTERVAL, and for rows with such fields.
//! DataFusion's function compares their bytes, so it would return both 1.5 and 1.50, and sort JSON
//! as text.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, UInt64Array};
use datafusion::arrow::compute::take;
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::functions_aggregate::array_agg::array_agg_udaf;
use datafusion::logical_expr::expr::{AggregateFunction, AggregateFunctionParams};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Expr, Signature};
use sql_functions::expr_types::ExprTypes;
use sql_functions::lists::array_functions::key;
use sql_functions::lists::mixed_rows;
use sql_functions::postgres::is_record;
use sql_functions::values::{convert, enums, lists};
use types::value::{DataType, Value};

/// Returns the aggregate that replaces a call, or `None` for other calls. `has_key` tells which
/// rows cannot be compared by their bytes.
pub fn replaced(
    call: &AggregateFunction,
    schema: &DFSchema,
    has_key: impl Fn(&Expr) -> bool,
) -> Option<AggregateFunction> {
    let params = &call.params;
    let ("array_agg", true, [value]) = (call.func.name(), params.distinct, params.args.as_slice())
    else {
        return None;
    };
    let field = value.field(schema).ok()?;
    let of = lists::data_type(&field);
    let is_replaced = match field.data_type() {
        rows if is_record(rows) => has_key(value),
        other if other.is_nested() => false,
        _ => matches!(
            of,
            DataType::Json | DataType::Numeric(_) | DataType::Interval
        ),
    };
    if !is_replaced {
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
        if is_record(list.data_type()) {
            let rows = distinct_rows(&list, self.order)?;
            return Ok(SingleRowListArrayBuilder::new(rows).build_list_scalar());
        }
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

/// A part of the key of a row. The variants have the order that PostgreSQL gives them.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    EndOfArray,
    Value(Vec<u8>),
    Null,
}

/// Sorts rows, and keeps one of those that are equal.
fn distinct_rows(rows: &ArrayRef, order: Order) -> Result<ArrayRef> {
    let field = Field::new("", rows.data_type().clone(), true);
    let mut first = BTreeMap::new();
    for at in 0..rows.len() {
        let mut parts = Vec::new();
        push_key(&rows.slice(at, 1), &field, &mut parts)?;
        first.entry(parts).or_insert(at);
    }
    let mut kept: Vec<usize> = first.into_values().collect();
    if order.is_descending {
        kept.reverse();
    }
    kept.sort_by_key(|at| rows.is_null(*at) != order.nulls_first);
    let kept = UInt64Array::from_iter_values(kept.into_iter().map(|at| at as u64));
    Ok(take(rows, &kept, None)?)
}

/// Appends the key of an array's only value. The recursion is as deep as its type, which the parser
/// limits.
fn push_key(value: &ArrayRef, field: &Field, parts: &mut Vec<Part>) -> Result<()> {
    match field.data_type() {
        _ if value.logical_null_count() > 0 => parts.push(Part::Null),
        ArrowType::Struct(fields) => {
            parts.push(Part::Value(Vec::new()));
            for (column, field) in value.as_struct().columns().iter().zip(fields) {
                push_key(column, field, parts)?;
            }
        }
        ArrowType::List(item)
            if is_record(item.data_type()) || enums::is_enum(item.data_type()) =>
        {
            let items = value.as_list::<i32>().value(0);
            parts.push(Part::Value(Vec::new()));
            for at in 0..items.len() {
                push_key(&items.slice(at, 1), item, parts)?;
            }
            parts.push(Part::EndOfArray);
        }
        of if enums::is_enum(of) => {
            parts.push(Part::Value(value.as_binary::<i64>().value(0).into()));
        }
        _ => {
            for mut value in convert::to_values(value, lists::data_type(field))? {
                if let (Value::Text(text), true) = (&mut value, mixed_rows::is_partly_char(field)) {
                    text.truncate(text.trim_end_matches(' ').len());
                }
                parts.push(Part::Value(key(&value)));
            }
        }
    }
    Ok(())
}
