//! Sorts and aggregates the rows of a batch, with Arrow's order and DataFusion's accumulators.

use std::collections::HashMap;

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::row as ordered;
use datafusion::common::{Result, ScalarValue};
use sql_catalog::work;
use sql_functions::postgres::external;
use sql_functions::values::sizes;

use super::batch::{Batch, Frame};
use super::columns::give_up;
use super::program::{Call, Grouping, Id};
use crate::guards::constants;

/// Steps for one aggregate of one group, without its rows.
const CALL_STEPS: usize = 4;

/// Returns the positions of the rows for which a condition is true.
pub fn true_rows(condition: &ArrayRef) -> Result<Vec<u32>> {
    let Some(values) = condition.as_boolean_opt() else {
        return give_up();
    };
    let rows = (0..).zip(values).filter(|(_, of)| *of == Some(true));
    Ok(rows.map(|(row, _)| row).collect())
}

/// Returns the rows in an order. Ties keep theirs.
pub fn sorted(frame: &mut Frame<'_>, batch: Batch, order: &[(Id, SortOptions)]) -> Result<Batch> {
    if order.is_empty() || batch.rows < 2 {
        return Ok(batch);
    }
    let places = places(frame, &batch, order)?;
    let mut positions: Vec<u32> = (0..).take(batch.rows).collect();
    positions.sort_by_key(|row| places.row(*row as usize));
    batch.select(positions)
}

/// Returns for each row some bytes that sort in an order.
fn places(
    frame: &mut Frame<'_>,
    batch: &Batch,
    order: &[(Id, SortOptions)],
) -> Result<ordered::Rows> {
    work::step(batch.rows * order.len() / 4).map_err(external)?;
    let (mut fields, mut arrays) = (Vec::new(), Vec::new());
    for (id, options) in order {
        let array = frame.column(batch, *id)?;
        frame.copy(sizes::of_array(&array))?;
        fields.push(ordered::SortField::new_with_options(
            array.data_type().clone(),
            *options,
        ));
        arrays.push(array);
    }
    Ok(ordered::RowConverter::new(fields)?.convert_columns(&arrays)?)
}

/// Returns a row for each group, in the order of their first rows. `ids` are the new columns.
pub fn aggregated(
    frame: &mut Frame<'_>,
    batch: &Batch,
    grouping: &Grouping,
    ids: &[Id],
) -> Result<Batch> {
    let mut groups: Vec<Vec<u32>> = Vec::new();
    let mut arrays = Vec::with_capacity(ids.len());
    if grouping.keys.is_empty() {
        groups.push((0..).take(batch.rows).collect());
    } else if batch.rows == 0 {
        return frame.project(batch, ids);
    } else {
        let order = Vec::from_iter(grouping.keys.iter().map(|id| (*id, SortOptions::default())));
        let (places, mut known) = (places(frame, batch, &order)?, HashMap::new());
        for (row, place) in (0..).zip(&places) {
            let at = *known.entry(place).or_insert(groups.len());
            groups.resize_with(groups.len().max(at + 1), Vec::new);
            groups[at].push(row);
        }
        let keys = frame.project(batch, &grouping.keys)?;
        let keys = keys.select(groups.iter().map(|rows| rows[0]).collect())?;
        arrays.extend(keys.columns.into_iter().map(|(_, array)| array));
    }
    let rows = groups.len();
    let groups = groups.into_iter().filter(|_| !grouping.calls.is_empty());
    let groups = groups.map(|rows| batch.select(rows));
    let groups = groups.collect::<Result<Vec<_>>>()?;
    for call in &grouping.calls {
        let values = groups.iter().map(|rows| value(frame, rows, call));
        let values = values.collect::<Result<Vec<_>>>()?;
        arrays.push(match &values[..] {
            [only] => only.to_array()?,
            _ => ScalarValue::iter_to_array(values)?,
        });
    }
    let columns = ids.iter().zip(arrays).map(|(id, of)| frame.typed(*id, of));
    let columns = columns.collect::<Result<_>>()?;
    Ok(Batch { columns, rows })
}

/// Returns the value of an aggregate for the rows of one group.
fn value(frame: &mut Frame<'_>, rows: &Batch, call: &Call) -> Result<ScalarValue> {
    work::step(CALL_STEPS + rows.rows / 4).map_err(external)?;
    let rows = match call.filter {
        Some(id) => rows.select(true_rows(&frame.column(rows, id)?)?)?,
        None => rows.clone(),
    };
    let rows = sorted(frame, rows, &call.order)?;
    let mut accumulator = call.function.create_accumulator()?;
    if rows.rows > 0 {
        let inputs = frame.inputs(&rows, &call.inputs)?;
        let terms = call.function.order_bys().iter().map(|of| of.expr.clone());
        let mut arrays = Vec::new();
        for argument in call.function.expressions().into_iter().chain(terms) {
            frame.copy(constants::copied(&argument).saturating_mul(rows.rows))?;
            let array = argument.evaluate(&inputs)?.into_array(rows.rows)?;
            frame.copy(sizes::of_array(&array))?;
            arrays.push(array);
        }
        accumulator.update_batch(&arrays)?;
    }
    accumulator.evaluate()
}
