//! Divides the rows that an operator receives into portions. With too many rows at once, an
//! operator could run for a long time without a check, or make copies that are too large.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use datafusion::arrow::array::{Array, AsArray, RecordBatch};
use datafusion::arrow::compute::cast;
use datafusion::arrow::compute::kernels::length::length;
use datafusion::arrow::datatypes::{DataType as ArrowType, Int64Type};
use datafusion::common::{DataFusionError, Result};
use sql_catalog::work;
use sql_functions::bounded;
use sql_functions::values::sizes;
use types::limits::FUNCTION_RESULT_MAX_BYTES;

/// Number of rows that a join receives first, while its speed is unknown.
const JOIN_ROWS_FIRST: usize = 1;
/// A join that takes longer than this for the rows it received gets fewer the next time.
const JOIN_SLOW: Duration = Duration::from_millis(20);
/// A join that takes less time than this for the rows it received gets more the next time.
const JOIN_QUICK: Duration = Duration::from_millis(5);

/// Splits batches into portions of at most [`FUNCTION_RESULT_MAX_BYTES`], unless a single row is
/// larger. Columns that share their memory count separately, because an operator copies each of
/// them.
pub struct Portions {
    /// The part of the last batch that was not returned yet.
    rest: Option<RecordBatch>,
    /// Number of rows in the next portion.
    rows: usize,
    rows_max: usize,
    /// True if the number of rows is adapted so that the reader needs a few milliseconds per
    /// portion.
    is_timed: bool,
    /// Time at which the reader received the last portion. Only set if `is_timed` is true.
    handed_out: Option<Instant>,
}

impl Portions {
    /// Returns portions with up to `rows_max` rows.
    pub fn new(rows_max: usize) -> Portions {
        Portions {
            rest: None,
            rows: rows_max,
            rows_max,
            is_timed: false,
            handed_out: None,
        }
    }

    /// Returns portions with up to `rows_max` rows. Their number of rows is adapted so that the
    /// reader needs a few milliseconds per portion.
    pub fn timed(rows_max: usize) -> Portions {
        Portions {
            rows: JOIN_ROWS_FIRST.min(rows_max),
            is_timed: true,
            ..Portions::new(rows_max)
        }
    }

    /// Returns the next portion of the last batch, or None if nothing is left of it.
    pub fn next(&mut self) -> Option<RecordBatch> {
        if let Some(since) = self.handed_out.take() {
            self.adapt(since.elapsed());
        }
        self.rest.take().map(|rest| self.split(rest))
    }

    fn adapt(&mut self, took: Duration) {
        if took > JOIN_SLOW {
            self.rows = (self.rows / 4).max(1);
        } else if took < JOIN_QUICK {
            self.rows = (self.rows * 4).min(self.rows_max);
        }
    }

    /// Returns the first portion of a batch, and keeps the rest.
    pub fn split(&mut self, batch: RecordBatch) -> RecordBatch {
        self.handed_out = self.is_timed.then(Instant::now);
        let mut rows = self.rows.min(batch.num_rows());
        while rows > 1 && bytes_of(&batch, 0, rows) > FUNCTION_RESULT_MAX_BYTES {
            rows /= 2;
        }
        if rows == batch.num_rows() {
            return batch;
        }
        self.rest = Some(batch.slice(rows, batch.num_rows() - rows));
        batch.slice(0, rows)
    }
}

/// Checks that the statement has enough memory left for a copy of a portion, if the portion is
/// larger than [`FUNCTION_RESULT_MAX_BYTES`].
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if too little memory is left.
pub fn check_copy(portion: &RecordBatch) -> Result<()> {
    let bytes = bytes_of(portion, 0, portion.num_rows());
    match bytes > FUNCTION_RESULT_MAX_BYTES {
        true => allocate(bytes),
        false => Ok(()),
    }
}

/// The size of the widest row that a join has received from each side, in bytes. A join copies the
/// rows of both sides for each row that it returns.
#[derive(Clone, Debug, Default)]
pub struct Widest(Arc<[AtomicUsize; 2]>);

impl Widest {
    /// Updates the size of the widest row of one side with the rows of a portion. `rows_max` is the
    /// number of rows that the join returns at once.
    pub fn add(&self, side: usize, portion: &RecordBatch, rows_max: usize) {
        let all = bytes_of(portion, 0, portion.num_rows());
        if all.saturating_mul(rows_max) <= FUNCTION_RESULT_MAX_BYTES {
            return;
        }
        let rows = 0..portion.num_rows();
        let widest = rows.map(|row| bytes_of(portion, row, 1)).max();
        if let (Some(known), Some(widest)) = (self.0.get(side), widest) {
            known.fetch_max(widest, Ordering::Relaxed);
        }
    }

    /// Checks that the statement has enough memory left for the next `rows_max` rows of the join.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if too little memory is left.
    pub fn check(&self, rows_max: usize) -> Result<()> {
        let widths = self.0.iter().map(|widest| widest.load(Ordering::Relaxed));
        match widths.fold(0, usize::saturating_add) {
            0 => Ok(()),
            width => allocate(width.saturating_mul(rows_max)),
        }
    }
}

/// Checks the size of the copies that UNNEST creates. UNNEST copies each row once for every element
/// of its longest list, and has all copies of a row in memory at once.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if the copies of a row are too large.
pub fn check_copies(batch: &RecordBatch) -> Result<()> {
    let (mut copies, mut bytes) = (vec![0_u64; batch.num_rows()], vec![0_u64; batch.num_rows()]);
    // Size of the values of fixed length in each copy.
    let mut fixed_bytes = 0;
    for column in batch.columns() {
        let of = column.data_type();
        let is_list = matches!(of, ArrowType::List(_));
        fixed_bytes += match of {
            ArrowType::List(item) => item.data_type().primitive_width().unwrap_or(1),
            of => of.primitive_width().unwrap_or(1),
        };
        if !is_list && !of.is_string() && !of.is_binary() {
            continue;
        }
        let lengths = cast(&length(column)?, &ArrowType::Int64)?;
        for (row, length) in lengths.as_primitive::<Int64Type>().iter().enumerate() {
            let length = u64::try_from(length.unwrap_or(0)).unwrap_or(0);
            match is_list {
                true => copies[row] = copies[row].max(length),
                false => bytes[row] += length,
            }
        }
    }
    let largest = copies
        .iter()
        .zip(&bytes)
        .map(|(copies, bytes)| copies.saturating_mul(*bytes));
    bounded::check_size(largest.max().unwrap_or(0))?;
    let most = copies.into_iter().max().unwrap_or(0);
    allocate(usize::try_from(most).map_or(usize::MAX, |most| most.saturating_mul(fixed_bytes)))
}

fn allocate(bytes: usize) -> Result<()> {
    work::allocate(bytes).map_err(|error| DataFusionError::External(Box::new(error)))
}

/// Returns the size of the values in some rows, in bytes.
fn bytes_of(batch: &RecordBatch, first: usize, rows: usize) -> usize {
    let columns = batch.columns().iter();
    columns
        .map(|column| sizes::of_rows(column.as_ref(), first, rows))
        .sum()
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::{ArrayRef, Int64Array, StringArray};

    use super::*;

    #[test]
    fn a_slow_join_gets_smaller_portions_and_misses_no_rows() {
        let column: ArrayRef = Arc::new(Int64Array::from_iter_values(0..100));
        let batch = RecordBatch::try_from_iter([("n", column)]).unwrap();
        let mut portions = Portions::timed(1_024);
        let mut all = vec![portions.split(batch.clone())];
        let mut next = |took| {
            portions.handed_out = None;
            portions.adapt(took);
            all.extend(portions.next());
            all.last().map(RecordBatch::num_rows)
        };
        assert_eq!(next(Duration::ZERO), Some(4));
        assert_eq!(next(Duration::ZERO), Some(16));
        assert_eq!(next(JOIN_SLOW * 2), Some(4));
        while let Some(portion) = portions.next() {
            all.push(portion);
        }
        let joined = datafusion::arrow::compute::concat_batches(&batch.schema(), &all);
        assert_eq!(joined.unwrap(), batch);
        portions.adapt(Duration::ZERO);
        assert!(portions.rows <= 1_024);
    }

    #[test]
    fn columns_that_share_their_memory_count_separately() {
        const ROWS: usize = 64;
        let text = "x".repeat(FUNCTION_RESULT_MAX_BYTES / ROWS);
        let texts: ArrayRef = Arc::new(StringArray::from(vec![text.as_str(); ROWS]));
        let columns = ["a", "b", "c", "d"].map(|name| (name, Arc::clone(&texts)));
        let batch = RecordBatch::try_from_iter(columns).unwrap();
        let mut portions = Portions::new(8_192);
        let mut rows = portions.split(batch).num_rows();
        assert_eq!(rows, ROWS / 4);
        while let Some(portion) = portions.next() {
            assert!(bytes_of(&portion, 0, portion.num_rows()) <= FUNCTION_RESULT_MAX_BYTES);
            rows += portion.num_rows();
        }
        assert_eq!(rows, ROWS);
    }
}
