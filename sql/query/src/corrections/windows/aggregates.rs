//! Aggregates the rows in the frame of each row of a partition.
//!
//! If a frame only grows, or if the function can remove values, each row is aggregated once.
//! Otherwise each frame is aggregated from its start, as in PostgreSQL.

use std::ops::Range;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::compute::{filter, prep_null_mask_filter};
use datafusion::arrow::datatypes::{FieldRef, Schema};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Accumulator, AggregateUDF};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::aggregate::{AggregateExprBuilder, AggregateFunctionExpr};
use datafusion::physical_expr::expressions::{Column, Literal};
use sql_catalog::work;
use sql_functions::bounded::Budget;
use sql_functions::postgres::external;

use super::frames::{Bound, Exclusion, Frames, Parts};

/// Prepares a call with arguments of these types. Some functions need the values of the literals in
/// `args`, which may be empty.
pub fn prepare(
    function: &Arc<AggregateUDF>,
    fields: &[FieldRef],
    args: &[Arc<dyn PhysicalExpr>],
) -> Result<AggregateFunctionExpr> {
    let arg = |(at, field): (usize, &FieldRef)| -> Arc<dyn PhysicalExpr> {
        match args.get(at).filter(|arg| arg.is::<Literal>()) {
            Some(literal) => Arc::clone(literal),
            None => Arc::new(Column::new(field.name(), at)),
        }
    };
    let args = fields.iter().enumerate().map(arg).collect();
    AggregateExprBuilder::new(Arc::clone(function), args)
        .schema(Arc::new(Schema::new(fields.to_vec())))
        .alias(function.name())
        .build()
}

/// Returns the result for each frame. `condition` is the value of FILTER for each row.
pub fn evaluate(
    call: &AggregateFunctionExpr,
    args: &[ArrayRef],
    condition: &ArrayRef,
    frames: &Frames,
) -> Result<ArrayRef> {
    let condition = match condition.as_boolean() {
        with_nulls if condition.null_count() > 0 => prep_null_mask_filter(with_nulls),
        plain => plain.clone(),
    };
    // For each row, the number of rows before it that satisfy the condition.
    let mut places = vec![0];
    for (row, is_kept) in condition.values().iter().enumerate() {
        places.push(places[row] + usize::from(is_kept));
    }
    let args = args.iter().map(|arg| Ok(filter(arg, &condition)?));
    let is_moving =
        frames.frame.start != Bound::Unbounded && frames.frame.exclusion == Exclusion::NoOthers;
    let mut running = Running {
        call,
        args: args.collect::<Result<_>>()?,
        slides: is_moving && call.create_sliding_accumulator().is_ok(),
        accumulator: call.create_accumulator()?,
        parts: [0..0, 0..0, 0..0],
    };
    let budget = Budget::default();
    let mut results: Vec<ScalarValue> = Vec::new();
    for parts in frames.all() {
        let parts = parts.map(|part| places[part.start]..places[part.end]);
        let result = match results.last() {
            Some(last) if parts == running.parts => last.clone(),
            _ => running.advance(parts)?,
        };
        budget.spend(result.size().saturating_sub(size_of::<ScalarValue>()))?;
        work::step(1).map_err(external)?;
        results.push(result);
    }
    ScalarValue::iter_to_array(results)
}

/// An aggregate that moves from frame to frame.
struct Running<'a> {
    call: &'a AggregateFunctionExpr,
    args: Vec<ArrayRef>,
    /// True if values can be removed from the accumulator.
    slides: bool,
    accumulator: Box<dyn Accumulator>,
    /// The rows that the accumulator contains.
    parts: Parts,
}

impl Running<'_> {
    /// Returns the result for the next frame.
    fn advance(&mut self, parts: Parts) -> Result<ScalarValue> {
        let [old, old_others @ ..] = &self.parts;
        let [new, new_others @ ..] = &parts;
        let continues = old_others.iter().chain(new_others).all(Range::is_empty)
            && old.contains(&new.start)
            && old.end <= new.end
            && (self.slides || old.start == new.start);
        if continues {
            let (added, removed) = (old.end..new.end, old.start..new.start);
            self.add(&added)?;
            if !removed.is_empty() {
                let values = self.values(&removed);
                self.accumulator.retract_batch(&values)?;
            }
        } else {
            self.accumulator = match self.slides && !new.is_empty() {
                true => self.call.create_sliding_accumulator()?,
                false => self.call.create_accumulator()?,
            };
            parts.iter().try_for_each(|part| self.add(part))?;
        }
        self.parts = parts;
        self.accumulator.evaluate()
    }

    fn add(&mut self, rows: &Range<usize>) -> Result<()> {
        if rows.is_empty() {
            return Ok(());
        }
        let values = self.values(rows);
        self.accumulator.update_batch(&values)
    }

    fn values(&self, rows: &Range<usize>) -> Vec<ArrayRef> {
        let args = self.args.iter();
        args.map(|arg| arg.slice(rows.start, rows.len())).collect()
    }
}
