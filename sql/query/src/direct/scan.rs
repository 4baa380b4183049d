//! Reads the rows of a table for the values of one outer row, by the same keys as DataFusion's
//! scans: see [`crate::tables::ranges`] and [`crate::tables::index_order`].

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use datafusion::arrow::array::Array;
use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, binary_expr, lit};
use sql_catalog::work;
use sql_functions::postgres::external;
use sql_functions::values::convert::{self, ColumnBuilder};
use sql_functions::values::lists;
use storage::keys::{Kind, encoding};
use storage::{Direction, Key, KeyRange, Pair, Snapshot};
use types::schema::Table;
use types::value::Value;

use super::batch::{Batch, Frame};
use super::columns::give_up;
use super::join_order::{membership, uncast};
use super::program::{Id, Prefix, Scan};
use crate::corrections::failure::{boxed, storage_error};
use crate::guards::constants::compares;
use crate::limits::{
    DIRECT_RESCANS_MAX, DIRECT_ROWS_MAX, DIRECT_STORED_MAX_BYTES, DIRECT_TABLE_ROWS_MAX,
};
use crate::tables::covering::Covering;
use crate::tables::index_order::Ordered;
use crate::tables::keys::TableKeys;
use crate::tables::ordered_cursor::{OrderedCursor, Places};
use crate::tables::row_reader::{RowReader, row_key_of_entry};
use crate::tables::{lookups, ranges};

/// Steps for finding the ranges of a scan.
const SEARCH_STEPS: usize = 8;
/// Steps that it usually takes to look up a row and to evaluate the query for it.
const ROW_STEPS: usize = 16;
/// Number of rows for which a batch has room at first.
const FIRST_ROWS: usize = 32;

/// Rows or index entries.
type Pairs<'p> = &'p mut dyn Iterator<Item = storage::Result<Pair>>;

/// The amounts that all scans of an execution have read. Only visible rows count.
#[derive(Default)]
pub struct Totals {
    rows: Cell<usize>,
    bytes: Cell<usize>,
    /// For each scan, the hashes of the values that have selected its keys.
    scanned: RefCell<BTreeSet<(usize, u64)>>,
    rescans: Cell<usize>,
}

/// Receives some of the first rows of a table, and returns how many rows of the result they yield.
pub type Consume<'c> = &'c mut dyn FnMut(&mut Frame<'_>, Batch) -> Result<usize>;

/// Collects the rows of one scan.
pub struct Cursor<'a> {
    read: &'a dyn Snapshot,
    scan: &'a Scan,
    reader: &'a RowReader,
    /// The positions of the scan's columns in the table.
    positions: &'a [usize],
    totals: &'a Totals,
    builders: Vec<ColumnBuilder>,
    values: Vec<Value>,
    /// Number of rows in the builders.
    pub rows: usize,
    /// Number of rows that it may still read for the current outer row.
    left: usize,
}

impl<'a> Cursor<'a> {
    pub fn new(
        (read, totals): (&'a dyn Snapshot, &'a Totals),
        scan: &'a Scan,
        (reader, positions): (&'a RowReader, &'a [usize]),
    ) -> Cursor<'a> {
        Cursor {
            read,
            scan,
            reader,
            positions,
            totals,
            builders: Vec::new(),
            values: vec![Value::Null; reader.access.table().columns.len()],
            rows: 0,
            left: 0,
        }
    }

    /// Adds all rows that the values in a row of the batch may find.
    pub fn add_all(&mut self, frame: &Frame<'_>, batch: &Batch, row: usize) -> Result<()> {
        self.begin();
        if let Some(prefix) = &self.scan.prefix {
            let key = self.key(prefix, frame, batch, row)?;
            return match (key, prefix.direction) {
                (None, _) => Ok(()),
                (Some(key), None) => match self.read.lookup(&key).map_err(storage_error)? {
                    Some(stored) => self.add(&key, &stored),
                    None => Ok(()),
                },
                (Some(key), Some(direction)) => {
                    let mut pairs = self.read.scan(&KeyRange::prefix(&key), direction);
                    self.add_next(&mut pairs, usize::MAX).map(drop)
                }
            };
        }
        match self.filters(frame, batch, row)? {
            Some(filters) => self.add_found(&filters),
            None => Ok(()),
        }
    }

    /// Passes rows to `consume` until they contain the first `limit` rows of the result. Returns
    /// true if it has got them in their order.
    pub fn first_rows(
        &mut self,
        frame: &mut Frame<'_>,
        limit: usize,
        consume: Consume<'_>,
    ) -> Result<bool> {
        self.begin();
        let (read, scan, access) = (self.read, self.scan, &self.reader.access);
        if let Some(
            prefix @ Prefix {
                direction: Some(direction),
                ..
            },
        ) = &scan.prefix
        {
            let key = self.key(prefix, frame, &Batch::one(), 0)?;
            let ranges = Vec::from_iter(key.map(|key| KeyRange::prefix(&key)));
            return self.in_order(frame, (&ranges, *direction), limit, consume);
        }
        let (Some(order), Some(filters)) = (&scan.order, self.filters(frame, &Batch::one(), 0)?)
        else {
            return Ok(true);
        };
        let restricted = scan.keys.restricted(read);
        let keys: &TableKeys = restricted.as_ref().unwrap_or(&scan.keys);
        let ordered = Ordered::new(access, keys, &filters, order).map_err(boxed)?;
        if let Some(span) = ordered
            .as_ref()
            .and_then(|of| of.only_span(&filters, limit))
        {
            return self.in_order(frame, (&span.ranges, span.direction), limit, consume);
        }
        let Some(mut cursor) = ordered.and_then(|of| OrderedCursor::new(read, access, of)) else {
            self.add_found(&filters)?;
            let rows = self.finish(frame)?;
            return consume(frame, rows).map(|_| false);
        };
        let (places, mut found) = (Places::new(read, access, order).map_err(boxed)?, 0);
        cursor.shorten(self.left + 1);
        while found < limit && !cursor.has_ended() {
            if cursor.is_too_long() {
                return give_up();
            }
            let rows = cursor.next_rows(read, &places, found, limit.min(self.left + found + 1));
            for row in rows.map_err(boxed)? {
                let (key, stored) = row.into_pair(read, access.table()).map_err(storage_error)?;
                self.add(&key, &stored)?;
            }
            let rows = self.finish(frame)?;
            found += consume(frame, rows)?;
        }
        Ok(false)
    }

    /// Returns the rows that have been added since the last call.
    pub fn finish(&mut self, frame: &Frame<'_>) -> Result<Batch> {
        let builders = std::mem::take(&mut self.builders).into_iter();
        let column = |(builder, id): (ColumnBuilder, &Id)| {
            Ok((
                *id,
                lists::with_enum_values(builder.finish(), &frame.fields[*id])?,
            ))
        };
        Ok(Batch {
            columns: builders
                .zip(&self.scan.columns)
                .map(column)
                .collect::<Result<_>>()?,
            rows: std::mem::take(&mut self.rows),
        })
    }

    fn begin(&mut self) {
        self.left = DIRECT_ROWS_MAX.saturating_sub(self.totals.rows.get());
        if !self.scan.is_keyed {
            self.left = self.left.min(DIRECT_TABLE_ROWS_MAX);
        }
    }

    /// Same as [`Cursor::first_rows`], for ranges that have the order.
    fn in_order(
        &mut self,
        frame: &mut Frame<'_>,
        (ranges, direction): (&[KeyRange], Direction),
        limit: usize,
        consume: Consume<'_>,
    ) -> Result<bool> {
        let read = self.read;
        let mut pairs = ranges.iter().flat_map(|range| read.scan(range, direction));
        let (mut found, mut done, mut has_ended) = (0, 0, false);
        while found < limit && !has_ended {
            has_ended = self.add_next(&mut pairs, (limit - found).max(done / 2))?;
            done += self.rows;
            let rows = self.finish(frame)?;
            found += consume(frame, rows)?;
        }
        Ok(true)
    }

    /// Adds rows until there are `count`. Returns true if the pairs have ended before.
    fn add_next(&mut self, pairs: Pairs<'_>, count: usize) -> Result<bool> {
        let table = self.reader.access.table();
        while self.rows < count {
            let Some((key, value)) = pairs.next().transpose().map_err(storage_error)? else {
                return Ok(true);
            };
            if Kind::of(&key) == Some(Kind::Row) {
                self.add(&key, &value)?;
                continue;
            }
            let key = row_key_of_entry(table, &key, &value).map_err(storage_error)?;
            match self.read.lookup(&key).map_err(storage_error)? {
                Some(stored) => self.add(&key, &stored)?,
                // DataFusion reports the damaged index.
                None => return give_up(),
            }
        }
        Ok(false)
    }

    /// Returns the bytes of a prefix with the values of a row, or `None` if one of them is NULL.
    fn key(
        &self,
        prefix: &Prefix,
        frame: &Frame<'_>,
        batch: &Batch,
        row: usize,
    ) -> Result<Option<Key>> {
        let keys = &self.scan.keys;
        let index = prefix.index.map(|at| &keys.indexes[at]);
        let mut key = lookups::prefix(&self.reader.access, index);
        let parts = index.map_or(&keys.primary_key, |index| &index.entry);
        for (id, part) in prefix.values.iter().zip(parts) {
            let (array, at) = frame.cell(batch, row, *id)?;
            match convert::to_values(&array.slice(at, 1), part.data_type)?.pop() {
                None | Some(Value::Null) => return Ok(None),
                Some(value) => encoding::put_ordered(&mut key, &value, part.order),
            }
        }
        let steps = prefix.direction.map_or(1, |_| SEARCH_STEPS);
        work::step(steps + key.len() / 512).map_err(external)?;
        self.count_scan(&key).map(|()| Some(key))
    }

    fn add_found(&mut self, filters: &[Expr]) -> Result<()> {
        let (read, access, keys) = (self.read, &self.reader.access, &*self.scan.keys);
        if self.scan.may_be_covered
            && let Some(index) =
                Covering::new(access, keys, filters, self.positions).map_err(boxed)?
        {
            let Some(entries) = index.entries(read, self.left).map_err(storage_error)? else {
                return give_up();
            };
            work::step(entries.len()).map_err(external)?;
            for entry in &entries {
                self.count(entry.bytes())?;
                index
                    .decode(entry, &mut self.values)
                    .map_err(storage_error)?;
                self.push()?;
            }
            return Ok(());
        }
        let found = match access.filter() {
            // Hidden rows must not count.
            Some(_) => ranges::row_ranges(read, access, keys, filters).map(Some),
            None => ranges::few_row_ranges(read, access, keys, filters, self.left),
        };
        let Some(found) = found.map_err(boxed)? else {
            return give_up();
        };
        if access.filter().is_none() {
            work::foresee(found.ranges.len() * ROW_STEPS).map_err(external)?;
        }
        work::step(found.ranges.len()).map_err(external)?;
        let mut pairs = (found.ranges.iter()).flat_map(|of| read.scan(of, Direction::Forward));
        self.add_next(&mut pairs, usize::MAX).map(drop)
    }

    /// Adds a stored row if it is visible.
    fn add(&mut self, key: &[u8], stored: &[u8]) -> Result<()> {
        work::step(1).map_err(external)?;
        work::step_over(stored.len()).map_err(external)?;
        let Some(row) = self.reader.visible(key, stored).map_err(boxed)? else {
            return Ok(());
        };
        self.count(stored.len())?;
        let decoded = self.reader.decode(&row, &mut self.values);
        decoded.map_err(storage_error)?;
        self.push()
    }

    /// Counts a visible row of this size, or gives up.
    fn count(&self, size: usize) -> Result<()> {
        let Totals { rows, bytes, .. } = self.totals;
        rows.set(rows.get() + 1);
        bytes.set(bytes.get() + size);
        match self.left == 0
            || rows.get() > DIRECT_ROWS_MAX
            || bytes.get() > DIRECT_STORED_MAX_BYTES
        {
            true => give_up(),
            false => Ok(()),
        }
    }

    /// Adds the values that were decoded last.
    fn push(&mut self) -> Result<()> {
        if self.rows == 0 {
            let columns = &self.reader.access.table().columns;
            let builder = |at: &usize| ColumnBuilder::for_rows(columns[*at].data_type, FIRST_ROWS);
            self.builders = self.positions.iter().map(builder).collect();
        }
        for (builder, at) in self.builders.iter_mut().zip(self.positions) {
            builder.push(&self.values[*at])?;
        }
        (self.rows, self.left) = (self.rows + 1, self.left - 1);
        Ok(())
    }

    /// Returns the filters with the values of a row, or `None` if no row can pass them.
    fn filters(&self, frame: &Frame<'_>, batch: &Batch, row: usize) -> Result<Option<Vec<Expr>>> {
        work::step(SEARCH_STEPS).map_err(external)?;
        // The transaction would depend on the whole table, even if DataFusion then reads less.
        if !self.scan.is_keyed && self.read.is_serializable() {
            return give_up();
        }
        let (table, mut selected) = (self.reader.access.table(), DefaultHasher::new());
        let selecting = self.scan.selecting.as_deref().unwrap_or_default();
        let mut filters = Vec::with_capacity(self.scan.filters.len());
        for filter in &self.scan.filters {
            let filled = filter.clone().transform_up(|part| {
                work::step(1).map_err(external)?;
                let Expr::Placeholder(value) = &part else {
                    return Ok(Transformed::yes(for_keys(part, table)?));
                };
                let id = value.id.parse().or_else(|_| give_up())?;
                let (array, at) = frame.cell(batch, row, id)?;
                let value = ScalarValue::try_from_array(array, at)?;
                if selecting.contains(&id) {
                    value.hash(&mut selected);
                }
                Ok(Transformed::yes(lit(value)))
            });
            match filled.data()? {
                filter if never_holds(&filter) => return Ok(None),
                filter => filters.push(filter),
            }
        }
        self.count_scan(&selected.finish()).map(|()| Some(filters))
    }

    /// Notes the values that select the keys of a scan, or gives up if they repeat too often.
    fn count_scan(&self, values: &impl Hash) -> Result<()> {
        if self.scan.selecting.is_none() {
            return Ok(());
        }
        let (totals, mut hasher) = (self.totals, DefaultHasher::new());
        values.hash(&mut hasher);
        let is_new = (totals.scanned.borrow_mut()).insert((self.scan.number, hasher.finish()));
        totals
            .rescans
            .set(totals.rescans.get() + usize::from(!is_new));
        match totals.rescans.get() <= DIRECT_RESCANS_MAX {
            true => Ok(()),
            false => give_up(),
        }
    }
}

fn never_holds(filter: &Expr) -> bool {
    (filter.as_literal()).is_some_and(|of| of.is_null() || *of == ScalarValue::from(false))
}

/// Returns an expression with the same value, in the form that DataFusion's optimizer would give
/// it for its literals.
fn for_keys(expr: Expr, table: &Table) -> Result<Expr> {
    use Operator::{IsDistinctFrom, IsNotDistinctFrom, Or};
    let is_null = |of: &Expr| of.as_literal().is_some_and(ScalarValue::is_null);
    if let Some((value, Expr::Literal(ScalarValue::List(array), _))) = membership(&expr)
        && array.is_valid(0)
        && !array.value(0).data_type().is_nested()
    {
        let values = array.value(0);
        work::step(values.len()).map_err(external)?;
        let list = (0..values.len()).map(|at| ScalarValue::try_from_array(&values, at).map(lit));
        return match values.is_empty() {
            true => Ok(lit(false)),
            false => for_keys(
                value.clone().in_list(list.collect::<Result<_>>()?, false),
                table,
            ),
        };
    }
    Ok(match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Or if *left == lit(false) => *right,
            Or if *right == lit(false) => *left,
            IsDistinctFrom | IsNotDistinctFrom => binary_expr(*left, op, *right),
            _ if !compares(op) => binary_expr(*left, op, *right),
            _ if is_null(&left) || is_null(&right) => lit(ScalarValue::Boolean(None)),
            _ => match (
                narrowed(&left, &right, table),
                narrowed(&right, &left, table),
            ) {
                (Some(value), _) => binary_expr(uncast(&left).clone(), op, value),
                (_, Some(value)) => binary_expr(value, op, uncast(&right).clone()),
                (None, None) => binary_expr(*left, op, *right),
            },
        },
        Expr::InList(mut of) => {
            let list = of.list.iter().map(|to| narrowed(&of.expr, to, table));
            if let Some(list) = list.collect() {
                (*of.expr, of.list) = (uncast(&of.expr).clone(), list);
            }
            Expr::InList(of)
        }
        expr => expr,
    })
}

/// Returns a literal in the type of a column of integers that has been widened for the comparison.
fn narrowed(widened: &Expr, value: &Expr, table: &Table) -> Option<Expr> {
    let Expr::Cast(cast) = widened else {
        return None;
    };
    let column = table.column_named(&cast.expr.try_as_col()?.name)?;
    let to: ArrowType = convert::arrow_type(column.data_type);
    let is_widened = column.data_type.is_whole() && cast.field.data_type().is_signed_integer();
    let value = value.as_literal().filter(|_| is_widened)?;
    value.cast_to(&to).ok().map(lit)
}
