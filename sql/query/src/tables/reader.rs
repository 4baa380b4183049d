//! Reads stored rows in batches for DataFusion.

use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::{DataFusionError, Result};
use sql_catalog::catalog::versioned;
use sql_catalog::expiry::Expiry;
use sql_catalog::work;
use sql_functions::values::convert::ColumnBuilder;
use sql_functions::values::lists;
use storage::keys::rows;
use storage::{Direction, KeyRange, Pair, Snapshot};
use types::enum_type::{EnumType, add_label};
use types::ids::{ColumnId, Version};
use types::row;
use types::schema::{Column, Table};
use types::value::{DataType, Value};

use super::stored_rows::{corrupt, is_from_key, missing_value};

/// Maximum number of rows in a batch.
pub const BATCH_ROWS_MAX: usize = 8_192;
/// A batch ends once its rows take this many bytes in storage.
const BATCH_BYTES_MAX: usize = 4 << 20;

/// The keys that a scan reads.
#[derive(Clone, Debug)]
pub struct Path {
    /// The ranges, in the order in which they are read.
    pub ranges: Vec<KeyRange>,
    pub direction: Direction,
    /// If the ranges contain index entries, this is the prefix of the keys of the rows that they
    /// refer to. None if the ranges contain the rows themselves.
    pub entries_of: Option<Vec<u8>>,
    /// Maximum number of rows in the first batch. Each further batch is larger, because a query
    /// that needs so many rows probably needs more.
    pub batch_rows: usize,
}

impl Path {
    /// Returns the path that reads these ranges of rows in the order of their keys.
    pub fn rows(ranges: Vec<KeyRange>) -> Path {
        Path {
            ranges,
            direction: Direction::Forward,
            entries_of: None,
            batch_rows: BATCH_ROWS_MAX,
        }
    }

    /// Returns the path that reads the same keys in the opposite order.
    pub fn reversed(&self) -> Path {
        let mut path = self.clone();
        path.ranges.reverse();
        path.direction = match self.direction {
            Direction::Forward => Direction::Reverse,
            Direction::Reverse => Direction::Forward,
        };
        path
    }

    /// Reads the rows on the path, in its order.
    pub fn rows_in<'a>(
        &'a self,
        read: &'a dyn Snapshot,
        table: &'a Table,
    ) -> impl Iterator<Item = storage::Result<Pair>> + 'a {
        let ranges = self.ranges.iter();
        let found = ranges.flat_map(move |range| read.scan(range, self.direction));
        found.map(move |found| {
            let found = found?;
            match &self.entries_of {
                Some(prefix) => row_of_entry(read, table, prefix, (&found.0, &found.1)),
                None => Ok(found),
            }
        })
    }
}

/// Returns the key and the value of the row that an index entry refers to. `prefix` is the prefix
/// of the keys of rows.
fn row_of_entry(
    read: &dyn Snapshot,
    table: &Table,
    prefix: &[u8],
    (key, stored): (&[u8], &[u8]),
) -> storage::Result<Pair> {
    let (_, primary_key) = versioned(key, stored)?;
    let key = [prefix, primary_key].concat();
    match read.get(&key)? {
        Some(stored) => Ok((key, stored)),
        None => Err(corrupt(table, &key)),
    }
}

/// The keys that a scan reads, and the index that they come from.
#[derive(Clone, Debug)]
pub struct OrderedPath {
    pub path: Path,
    /// Name of the index that has determined the keys.
    pub index: Option<String>,
    /// True if the query depends on the order of the rows.
    pub is_fixed: bool,
}

/// Reads the rows on a path, in order.
pub struct Reader {
    read: Arc<dyn Snapshot>,
    table: Arc<Table>,
    expiry: Expiry,
    types: Vec<DataType>,
    /// For each column, its type if that is an enum type.
    enum_types: Vec<Option<Arc<EnumType>>>,
    /// For each column, its value in rows that are older than the column.
    missing: Vec<Value>,
    /// Positions in the batch of the columns that come from the row's key.
    from_key_at: Vec<usize>,
    /// Ids of the other projected columns, in ascending order.
    wanted_ids: Vec<ColumnId>,
    /// Position in the batch for each column in `wanted_ids`.
    wanted_at: Vec<usize>,
    /// The path. The next range to read is last.
    path: Path,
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
        table: Arc<Table>,
        columns: &[Column],
        mut path: Path,
        limit: Option<usize>,
        schema: SchemaRef,
    ) -> Result<Reader> {
        path.ranges.reverse();
        let mut wanted: Vec<(ColumnId, usize)> = columns
            .iter()
            .enumerate()
            .map(|(at, column)| (column.id, at))
            .collect();
        wanted.sort_unstable();
        let missing: Result<Vec<Value>, _> = columns.iter().map(missing_value).collect();
        let missing = missing.map_err(|e| {
            let what = format!("definition of {}: {e}", table.qualified_name());
            DataFusionError::External(Box::new(storage::Error::Corrupt { what }))
        })?;
        Ok(Reader {
            expiry: Expiry::of(&*read, &table).map_err(external)?,
            read,
            table,
            types: columns.iter().map(|column| column.data_type).collect(),
            enum_types: columns.iter().map(|c| c.enum_type.clone()).collect(),
            missing,
            from_key_at: (0..columns.len())
                .filter(|at| is_from_key(&columns[*at]))
                .collect(),
            wanted_ids: wanted.iter().map(|(id, _)| *id).collect(),
            wanted_at: wanted.iter().map(|(_, at)| *at).collect(),
            path,
            limit_left: limit.unwrap_or(usize::MAX),
            scanned_bytes: 0,
            schema,
        })
    }

    /// Returns the next batch, or None at the end.
    pub fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        let mut batch = Batch {
            builders: self
                .types
                .iter()
                .map(|of| ColumnBuilder::new(*of))
                .collect(),
            values: self.missing.clone(),
            rows: 0,
            bytes: 0,
            rows_max: self.path.batch_rows.min(self.limit_left),
        };
        while let Some(mut range) = self.path.ranges.pop() {
            let read = || self.read_range(&range, &mut batch);
            let Some(mut next) = storage::rocks::continue_scan(self.scanned_bytes, read)? else {
                continue;
            };
            match self.path.direction {
                Direction::Forward => range.start = next,
                Direction::Reverse => {
                    // The end of a range is exclusive, and this key has not been read yet.
                    next.push(0);
                    range.end = Some(next);
                }
            }
            self.path.ranges.push(range);
            break;
        }
        self.scanned_bytes += batch.bytes;
        let Batch { builders, rows, .. } = batch;
        if rows == 0 {
            return Ok(None);
        }
        self.path.batch_rows = (self.path.batch_rows * 2).min(BATCH_ROWS_MAX);
        self.limit_left -= rows;
        if self.limit_left == 0 {
            self.path.ranges.clear();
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
            .visit(range, self.path.direction, &mut |key, stored| {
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

    /// Adds a row to the batch, unless it has expired. The pair is the row itself or its index
    /// entry.
    fn add_found(&self, key: &[u8], stored: &[u8], batch: &mut Batch) -> Result<()> {
        let Some(prefix) = &self.path.entries_of else {
            return self.add_row(key, stored, batch);
        };
        let row = row_of_entry(&*self.read, &self.table, prefix, (key, stored));
        let (key, stored) = row.map_err(external)?;
        self.add_row(&key, &stored, batch)
    }

    fn add_row(&self, key: &[u8], stored: &[u8], batch: &mut Batch) -> Result<()> {
        if self.expiry.has_expired(stored) {
            return work::step(1).map_err(|error| DataFusionError::External(Box::new(error)));
        }
        self.decode(key, stored, &mut batch.values)?;
        for (builder, value) in batch.builders.iter_mut().zip(&batch.values) {
            builder
                .push(value)
                .map_err(|_| external(corrupt(&self.table, key)))?;
        }
        batch.rows += 1;
        batch.bytes += stored.len();
        Ok(())
    }

    fn decode(&self, key: &[u8], stored: &[u8], values: &mut [Value]) -> Result<()> {
        let corrupted_row = || external(corrupt(&self.table, key));
        let (_, row) = Version::split(stored).ok_or_else(corrupted_row)?;
        values.clone_from_slice(&self.missing);
        let mut has_labels = true;
        row::decode_columns(row, &self.wanted_ids, |at, mut value| {
            let at = self.wanted_at[at];
            has_labels &= add_label(self.enum_types[at].as_ref(), &mut value);
            values[at] = value;
        })
        .map_err(|_| corrupted_row())?;
        if !has_labels {
            return Err(corrupted_row());
        }
        for at in &self.from_key_at {
            let (_, _, row_id) = rows::split_row(key).map_err(|_| corrupted_row())?;
            values[*at] = Value::Bytes(row_id.to_vec());
        }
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
