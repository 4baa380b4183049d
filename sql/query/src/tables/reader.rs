//! Reads stored rows in batches for DataFusion.

use std::borrow::Cow;
use std::collections::HashSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::{DataFusionError, Result};
use sql_catalog::work;
use sql_functions::values::convert::ColumnBuilder;
use sql_functions::values::lists;
use storage::{Direction, KeyRange, Pair, Read, Snapshot};
use types::schema::Table;
use types::value::Value;

use super::row_reader::{RowAccess, RowReader};
use super::stored_rows::corrupt;
use crate::corrections::failure::boxed;

/// Maximum number of rows in a batch.
pub const BATCH_ROWS_MAX: usize = 8_192;
/// A batch ends once its rows take this many bytes in storage.
const BATCH_BYTES_MAX: usize = 4 << 20;

/// The keys that a scan reads.
#[derive(Clone, Debug)]
pub struct Span {
    /// The ranges of rows or of index entries, in the order in which they are read.
    pub ranges: Vec<KeyRange>,
    pub direction: Direction,
    /// Maximum number of rows in the first batch. Each further batch is larger, because a query
    /// that needs so many rows probably needs more.
    pub batch_rows: usize,
}

impl Span {
    /// Returns the span that reads these ranges in the order of their keys.
    pub fn rows(ranges: Vec<KeyRange>) -> Span {
        Span {
            ranges,
            direction: Direction::Forward,
            batch_rows: BATCH_ROWS_MAX,
        }
    }

    /// Returns the span that reads the same keys in the opposite order.
    pub fn reversed(&self) -> Span {
        let mut span = self.clone();
        span.ranges.reverse();
        span.direction = match self.direction {
            Direction::Forward => Direction::Reverse,
            Direction::Reverse => Direction::Forward,
        };
        span
    }
}

/// A row that has been found before the scan.
#[derive(Clone, Debug)]
pub struct FoundRow {
    pub key: Vec<u8>,
    /// The stored value, unless it must be read again.
    pub stored: Option<Vec<u8>>,
}

impl FoundRow {
    /// Returns the key with the stored value.
    pub fn into_pair(self, read: &dyn Read, table: &Table) -> storage::Result<Pair> {
        let stored = match self.stored {
            Some(stored) => stored,
            None => (read.get(&self.key)?).ok_or_else(|| corrupt(table, &self.key))?,
        };
        Ok((self.key, stored))
    }
}

/// Reads the rows on a span, in order.
pub struct Reader {
    read: Arc<dyn Snapshot>,
    rows: RowReader,
    /// Positions in the table of the columns of the batches.
    projection: Vec<usize>,
    /// The span. The next range to read is last.
    span: Span,
    /// The rows that come before those on the span. The next one is last.
    found: Vec<FoundRow>,
    /// The keys of rows to leave out.
    skipped: Option<Arc<HashSet<Vec<u8>>>>,
    /// Number of rows that the limit still allows.
    limit_left: usize,
    /// Size of the rows of all batches so far, in storage.
    scanned_bytes: usize,
    schema: SchemaRef,
}

impl Reader {
    /// Creates a reader of these columns of a table. `schema` is the schema of the batches.
    ///
    /// # Errors
    /// If the storage fails, or the definition of the table is damaged.
    pub fn new(
        read: Arc<dyn Snapshot>,
        access: RowAccess,
        projection: Vec<usize>,
        mut span: Span,
        limit: Option<usize>,
        schema: SchemaRef,
    ) -> Result<Reader> {
        span.ranges.reverse();
        let rows = access.reader(&*read).map_err(external)?;
        Ok(Reader {
            read,
            rows: rows.only(projection.clone()).map_err(external)?,
            projection,
            span,
            found: Vec::new(),
            skipped: None,
            limit_left: limit.unwrap_or(usize::MAX),
            scanned_bytes: 0,
            schema,
        })
    }

    /// Makes the reader return these rows first.
    pub fn starting_with(mut self, mut rows: Vec<FoundRow>) -> Reader {
        rows.reverse();
        self.found = rows;
        self
    }

    /// Makes the reader leave out the rows with these keys.
    pub fn without(mut self, keys: Arc<HashSet<Vec<u8>>>) -> Reader {
        self.skipped = Some(keys);
        self
    }

    /// Returns the next batch, or None at the end.
    pub fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        let columns = &self.rows.access.table().columns;
        let builder = |at: &usize| ColumnBuilder::new(columns[*at].data_type);
        let mut batch = Batch {
            builders: self.projection.iter().map(builder).collect(),
            values: vec![Value::Null; columns.len()],
            rows: 0,
            bytes: 0,
            rows_max: self.span.batch_rows.min(self.limit_left),
        };
        while !batch.is_full()
            && let Some(row) = self.found.pop()
        {
            let pair = row.into_pair(&*self.read, self.rows.access.table());
            let (key, stored) = pair.map_err(external)?;
            self.add_found(&key, &stored, &mut batch)?;
        }
        while !batch.is_full()
            && let Some(mut range) = self.span.ranges.pop()
        {
            let read = || self.read_range(&range, &mut batch);
            let Some(mut next) = storage::rocks::continue_scan(self.scanned_bytes, read)? else {
                continue;
            };
            match self.span.direction {
                Direction::Forward => range.start = next.into(),
                Direction::Reverse => {
                    // The end of a range is exclusive, and this key has not been read yet.
                    next.push(0);
                    range.end = Some(next.into());
                }
            }
            self.span.ranges.push(range);
            break;
        }
        self.scanned_bytes += batch.bytes;
        let Batch { builders, rows, .. } = batch;
        if rows == 0 {
            return Ok(None);
        }
        self.span.batch_rows = (self.span.batch_rows * 2).min(BATCH_ROWS_MAX);
        self.limit_left -= rows;
        if self.limit_left == 0 {
            self.span.ranges.clear();
        }
        let columns = builders.into_iter().zip(self.schema.fields());
        let arrays = columns.map(|(builder, of)| lists::with_enum_values(builder.finish(), of));
        let arrays = arrays.collect::<Result<_>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let batch = RecordBatch::try_new_with_options(Arc::clone(&self.schema), arrays, &options)?;
        Ok(Some(batch))
    }

    /// Adds the rows of a range to the batch. If the batch is full, returns the first key that was
    /// not added.
    fn read_range(&self, range: &KeyRange, batch: &mut Batch) -> Result<Option<Vec<u8>>> {
        let mut outcome = Ok(None);
        let visited = self
            .read
            .visit(range, self.span.direction, &mut |key, stored| {
                outcome = match batch.is_full() {
                    true => Ok(Some(key.to_vec())),
                    false => self.add_found(key, stored, batch).map(|()| None),
                };
                match outcome {
                    Ok(None) => ControlFlow::Continue(()),
                    _ => ControlFlow::Break(()),
                }
            });
        visited.map_err(external)?;
        outcome
    }

    /// Adds a row to the batch if it is visible. The pair is the row itself or its index entry.
    fn add_found(&self, key: &[u8], stored: &[u8], batch: &mut Batch) -> Result<()> {
        let (rows, pair) = (&self.rows, (Cow::Borrowed(key), Cow::Borrowed(stored)));
        let (key, stored) = rows.access.row_at(&*self.read, pair).map_err(external)?;
        let is_skipped = self.skipped.as_ref().is_some_and(|of| of.contains(&*key));
        let row = rows.visible(&key, &stored).map_err(boxed)?;
        let Some(row) = row.filter(|_| !is_skipped) else {
            return work::step(1).map_err(|error| DataFusionError::External(Box::new(error)));
        };
        rows.decode(&row, &mut batch.values).map_err(external)?;
        for (builder, at) in batch.builders.iter_mut().zip(&self.projection) {
            builder
                .push(&batch.values[*at])
                .map_err(|_| external(corrupt(rows.access.table(), &key)))?;
        }
        batch.rows += 1;
        batch.bytes += stored.len();
        Ok(())
    }
}

/// A batch to which rows are added.
struct Batch {
    builders: Vec<ColumnBuilder>,
    /// The values of the last row.
    values: Vec<Value>,
    rows: usize,
    /// Size of the rows in storage.
    bytes: usize,
    rows_max: usize,
}

impl Batch {
    fn is_full(&self) -> bool {
        self.rows == self.rows_max || self.bytes >= BATCH_BYTES_MAX
    }
}

fn external(error: storage::Error) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}
