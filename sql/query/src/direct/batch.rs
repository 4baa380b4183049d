//! The rows between two steps, and the limits of one execution.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, RecordBatch, RecordBatchOptions, UInt32Array, new_empty_array,
};
use datafusion::arrow::compute::{concat, take};
use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::Result;
use sql_catalog::work;
use sql_functions::postgres::external;
use sql_functions::values::sizes;

use super::columns::give_up;
use super::program::{Compiled, Id, Inputs};
use crate::limits::DIRECT_COPIES_MAX_BYTES;

/// Some rows, by their columns.
#[derive(Clone, Default)]
pub struct Batch {
    pub columns: Vec<(Id, ArrayRef)>,
    pub rows: usize,
}

impl Batch {
    /// Returns one row without columns.
    pub fn one() -> Batch {
        Batch {
            columns: Vec::new(),
            rows: 1,
        }
    }

    /// Returns a column, if the batch has it.
    pub fn get(&self, id: Id) -> Option<&ArrayRef> {
        let found = self.columns.iter().find(|(of, _)| *of == id);
        found.map(|(_, array)| array)
    }

    /// Returns the rows at these positions, each of which may occur once.
    pub fn select(&self, positions: Vec<u32>) -> Result<Batch> {
        if positions.len() == self.rows && positions.is_sorted_by(|a, b| a < b) {
            return Ok(self.clone());
        }
        let (rows, positions) = (positions.len(), UInt32Array::from(positions));
        let taken = |(id, array): &(Id, ArrayRef)| Ok((*id, take(array, &positions, None)?));
        let columns = self.columns.iter().map(taken).collect::<Result<_>>()?;
        Ok(Batch { columns, rows })
    }

    /// Returns up to `most` rows after the first `skip` ones.
    pub fn slice(mut self, skip: usize, most: usize) -> Batch {
        let skip = skip.min(self.rows);
        let rows = most.min(self.rows - skip);
        for (_, array) in self.columns.iter_mut().filter(|_| rows != self.rows) {
            *array = array.slice(skip, rows);
        }
        Batch { rows, ..self }
    }
}

/// The values that are the same for all rows of a batch: slots, and the current outer rows.
pub struct Frame<'a> {
    pub fields: &'a [FieldRef],
    /// One value for each such column, by its id.
    values: Vec<Option<ArrayRef>>,
    /// Size of the copies of values so far.
    copied_bytes: usize,
}

impl<'a> Frame<'a> {
    pub fn new(fields: &'a [FieldRef]) -> Frame<'a> {
        Frame {
            fields,
            values: vec![None; fields.len()],
            copied_bytes: 0,
        }
    }

    /// Gives a column one value.
    pub fn set(&mut self, id: Id, value: ArrayRef) {
        self.values[id] = Some(value);
    }

    /// Makes a row the current one for those of these columns that the batch has.
    pub fn enter(&mut self, batch: &Batch, row: usize, ids: impl Iterator<Item = Id>) {
        for id in ids {
            if let Some(array) = batch.get(id) {
                self.set(id, array.slice(row, 1));
            }
        }
    }

    /// Takes over the columns of a batch with one row, so that joins need not copy them.
    pub fn absorb(&mut self, batch: &mut Batch) {
        for (id, array) in batch.columns.drain(..) {
            self.set(id, array);
        }
    }

    /// Returns the array with the value of a column in a row, and the position of the value.
    pub fn cell<'b>(
        &'b self,
        batch: &'b Batch,
        row: usize,
        id: Id,
    ) -> Result<(&'b ArrayRef, usize)> {
        match (batch.get(id), &self.values[id]) {
            (Some(array), _) => Ok((array, row)),
            (None, Some(value)) => Ok((value, 0)),
            (None, None) => give_up(),
        }
    }

    /// Counts the work of copying, and gives up before it needs much memory.
    pub fn copy(&mut self, bytes: usize) -> Result<()> {
        self.copied_bytes = self.copied_bytes.saturating_add(bytes);
        match self.copied_bytes <= DIRECT_COPIES_MAX_BYTES {
            true => work::step_over(bytes).map_err(external),
            false => give_up(),
        }
    }

    /// Returns the values of a column for all rows of a batch.
    pub fn column(&mut self, batch: &Batch, id: Id) -> Result<ArrayRef> {
        if batch.rows == 0 {
            return Ok(new_empty_array(self.fields[id].data_type()));
        }
        let array = Arc::clone(self.cell(batch, 0, id)?.0);
        if array.len() == batch.rows {
            return Ok(array);
        }
        self.copy(sizes::of_array(&array).saturating_mul(batch.rows))?;
        Ok(take(&array, &UInt32Array::from(vec![0; batch.rows]), None)?)
    }

    /// Returns a batch with exactly these columns.
    pub fn project(&mut self, batch: &Batch, ids: &[Id]) -> Result<Batch> {
        let columns = ids.iter().map(|id| Ok((*id, self.column(batch, *id)?)));
        Ok(Batch {
            columns: columns.collect::<Result<_>>()?,
            rows: batch.rows,
        })
    }

    /// Returns the rows at these positions, which ascend and may repeat.
    pub fn repeat(&mut self, batch: &Batch, positions: Vec<u32>) -> Result<Batch> {
        let most = positions.chunk_by(|a, b| a == b).map(<[u32]>::len).max();
        for (_, array) in &batch.columns {
            self.copy(sizes::of_array(array).saturating_mul(most.unwrap_or(0)))?;
        }
        batch.select(positions)
    }

    /// Returns the rows of batches that all have exactly these columns.
    pub fn concat(&mut self, mut batches: Vec<Batch>, ids: &[Id]) -> Result<Batch> {
        batches.retain(|batch| batch.rows > 0);
        if batches.len() <= 1 {
            return batches
                .pop()
                .map_or_else(|| self.project(&Batch::default(), ids), Ok);
        }
        let mut columns = Vec::with_capacity(ids.len());
        for (at, id) in ids.iter().enumerate() {
            let arrays = Vec::from_iter(batches.iter().map(|of| of.columns[at].1.as_ref()));
            columns.push((*id, self.joined(&arrays)?));
        }
        let rows = batches.iter().map(|batch| batch.rows).sum();
        Ok(Batch { columns, rows })
    }

    /// Returns the values of at least one array.
    pub fn joined(&mut self, arrays: &[&dyn Array]) -> Result<ArrayRef> {
        self.copy(arrays.iter().map(|array| sizes::of_array(*array)).sum())?;
        Ok(concat(arrays)?)
    }

    /// Returns the inputs of an expression or an aggregate, for DataFusion.
    pub fn inputs(&mut self, batch: &Batch, inputs: &Inputs) -> Result<RecordBatch> {
        let arrays = inputs.ids.iter().map(|id| self.column(batch, *id));
        let arrays = arrays.collect::<Result<_>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(batch.rows));
        let schema = Arc::clone(&inputs.schema);
        Ok(RecordBatch::try_new_with_options(schema, arrays, &options)?)
    }

    /// Evaluates an expression for each row of a batch.
    pub fn eval(&mut self, batch: &Batch, compiled: &Compiled) -> Result<ArrayRef> {
        self.copy(compiled.constant_bytes.saturating_mul(batch.rows))?;
        let inputs = self.inputs(batch, &compiled.inputs)?;
        let bytes: usize = inputs.columns().iter().map(|of| sizes::of_array(of)).sum();
        work::step(compiled.operations * (1 + batch.rows / 8)).map_err(external)?;
        work::step_over(bytes.saturating_mul(compiled.operations)).map_err(external)?;
        compiled.expr.evaluate(&inputs)?.into_array(batch.rows)
    }

    /// Returns an array as the column with this id, or gives up if it has another type.
    pub fn typed(&self, id: Id, array: ArrayRef) -> Result<(Id, ArrayRef)> {
        match array.data_type() == self.fields[id].data_type() {
            true => Ok((id, array)),
            false => give_up(),
        }
    }
}
