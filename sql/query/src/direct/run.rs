//! Executes a [`Program`]. Joins and subqueries are nested loops.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray, new_null_array};
use datafusion::arrow::datatypes::Int64Type;
use datafusion::common::Result;
use sql_catalog::work;
use sql_functions::postgres::external;
use sql_functions::values::{convert, lists, sizes};
use storage::Snapshot;
use types::value::{DataType, Value};

use super::batch::{Batch, Frame};
use super::columns::give_up;
use super::groups::{aggregated, sorted, true_rows};
use super::program::{Block, Id, Program, Scan, Step, Wanted};
use super::scan::{Cursor, Totals};
use crate::limits::DIRECT_ROWS_MAX;
use crate::tables::row_reader::RowReader;

/// Steps for starting a block.
const BLOCK_STEPS: usize = 2;

/// One execution of a program.
pub struct Run<'a> {
    pub program: &'a Program,
    pub read: &'a dyn Snapshot,
    /// A reader for each scan.
    pub readers: Vec<RowReader>,
    pub totals: Totals,
}

impl Run<'_> {
    /// Returns the rows of the result. The frame must have the values of the slots.
    pub fn rows(&self, frame: &mut Frame<'_>) -> Result<Vec<Vec<Value>>> {
        let Program { block, columns, .. } = self.program;
        for (id, compiled) in &self.program.constants {
            let value = frame.eval(&Batch::one(), compiled)?;
            frame.set(*id, frame.typed(*id, value)?.1);
        }
        let batch = self.block(frame, block)?;
        frame.copy(batch.rows * columns.len() * size_of::<Value>())?;
        let mut rows: Vec<Vec<Value>> = Vec::new();
        rows.resize_with(batch.rows, || Vec::with_capacity(columns.len()));
        for (column, (_, array)) in columns.iter().zip(&batch.columns) {
            frame.copy(sizes::of_array(array))?;
            let values = convert::to_values(array, column.data_type)?;
            rows.iter_mut()
                .zip(values)
                .for_each(|(row, of)| row.push(of));
        }
        Ok(rows)
    }

    fn block(&self, frame: &mut Frame<'_>, block: &Block) -> Result<Batch> {
        work::step(BLOCK_STEPS).map_err(external)?;
        let mut fixed = self.steps(frame, Batch::one(), &block.before)?;
        frame.absorb(&mut fixed);
        let skip = count(frame, block.skip)?.unwrap_or(0);
        let most = count(frame, block.fetch)?.unwrap_or(usize::MAX);
        let first = block
            .steps
            .iter()
            .enumerate()
            .find_map(|(at, step)| match step {
                Step::Scan(scan) if scan.order.is_some() => Some((at, scan)),
                _ => None,
            });
        let batch = match first {
            _ if most == 0 => Batch::default(),
            Some(first) => self.first_rows(frame, block, first, skip.saturating_add(most))?,
            None => {
                let batch = self.steps(frame, fixed, &block.steps)?;
                let batch = frame.project(&batch, &block.kept)?;
                sorted(frame, batch, &block.order)?
            }
        };
        let batch = self.steps(frame, batch.slice(skip, most), &block.after)?;
        frame.project(&batch, &block.output)
    }

    /// Returns at least the first `limit` rows of a block, in their order. The step at a position
    /// is a scan that reads only the rows that are needed for this.
    fn first_rows(
        &self,
        frame: &mut Frame<'_>,
        block: &Block,
        (at, scan): (usize, &Scan),
        limit: usize,
    ) -> Result<Batch> {
        let outer = self.steps(frame, Batch::one(), &block.steps[..at])?;
        let (mut found, mut is_sorted) = (Vec::new(), outer.rows == 1);
        let mut consume = |frame: &mut Frame<'_>, rows: Batch| {
            let rows = self.steps(frame, rows, &block.steps[at + 1..])?;
            found.push(frame.project(&rows, &block.kept)?);
            Ok(rows.rows)
        };
        let mut cursor = self.cursor(scan);
        for row in 0..outer.rows {
            frame.enter(&outer, row, outer.columns.iter().map(|(id, _)| *id));
            is_sorted &= cursor.first_rows(frame, limit, &mut consume)?;
        }
        let batch = frame.concat(found, &block.kept)?;
        match is_sorted {
            true => Ok(batch),
            false => sorted(frame, batch, &block.order),
        }
    }

    fn cursor<'c>(&'c self, scan: &'c Scan) -> Cursor<'c> {
        let reader = (
            &self.readers[scan.number],
            &self.program.scans[scan.number].1[..],
        );
        Cursor::new((self.read, &self.totals), scan, reader)
    }

    fn steps(&self, frame: &mut Frame<'_>, mut batch: Batch, steps: &[Step]) -> Result<Batch> {
        for step in steps {
            if batch.rows == 0 {
                break;
            }
            match step {
                Step::Filter(condition) => {
                    batch = batch.select(true_rows(&frame.eval(&batch, condition)?)?)?;
                }
                Step::Compute(id, compiled) => {
                    let values = frame.eval(&batch, compiled)?;
                    frame.copy(sizes::of_array(&values))?;
                    batch.columns.push(frame.typed(*id, values)?);
                }
                Step::Subquery(id, wanted, block) => {
                    let values = self.subquery(frame, &batch, (*id, *wanted), block)?;
                    batch.columns.push(frame.typed(*id, values)?);
                }
                Step::Scan(_) | Step::Join { .. } => {
                    if batch.rows == 1 {
                        frame.absorb(&mut batch);
                    }
                    let (owners, partners) = self.partners(frame, &batch, step)?;
                    batch = frame.repeat(&batch, owners)?;
                    batch.columns.extend(partners.columns);
                }
            }
        }
        Ok(batch)
    }

    /// Returns the rows that a step joins to those of a batch, after the position of each one's
    /// partner.
    fn partners(
        &self,
        frame: &mut Frame<'_>,
        batch: &Batch,
        step: &Step,
    ) -> Result<(Vec<u32>, Batch)> {
        let (mut owners, rows) = (Vec::new(), (0_u32..).zip(0..batch.rows));
        let partners = match step {
            Step::Scan(scan) => {
                let mut cursor = self.cursor(scan);
                for (owner, row) in rows {
                    cursor.add_all(frame, batch, row)?;
                    owners.resize(cursor.rows, owner);
                }
                cursor.finish(frame)?
            }
            Step::Join {
                block,
                grouping,
                columns,
                is_optional,
            } => {
                let mut all = Vec::with_capacity(batch.rows);
                for (owner, row) in rows {
                    frame.enter(batch, row, block.outer.iter().copied());
                    let mut found = self.block(frame, block)?;
                    if let Some(grouping) = grouping {
                        found = aggregated(frame, &found, grouping, columns)?;
                    }
                    for (column, id) in found.columns.iter_mut().zip(columns) {
                        column.0 = *id;
                    }
                    if found.rows == 0 && *is_optional {
                        found = Batch::one();
                        (found.columns).extend(columns.iter().map(|id| (*id, null(frame, *id))));
                    }
                    owners.resize(owners.len() + found.rows, owner);
                    all.push(found);
                }
                frame.concat(all, columns)?
            }
            Step::Filter(_) | Step::Compute(..) | Step::Subquery(..) => return give_up(),
        };
        match owners.len() <= DIRECT_ROWS_MAX {
            true => Ok((owners, partners)),
            false => give_up(),
        }
    }

    /// Returns the value of a subquery for each row of a batch.
    fn subquery(
        &self,
        frame: &mut Frame<'_>,
        batch: &Batch,
        (id, wanted): (Id, Wanted),
        block: &Block,
    ) -> Result<ArrayRef> {
        let mut values: Vec<ArrayRef> = Vec::with_capacity(batch.rows);
        for row in 0..batch.rows {
            frame.enter(batch, row, block.outer.iter().copied());
            let mut found = self.block(frame, block)?;
            let value = match (
                wanted,
                found.columns.pop(),
                lists::data_type(&frame.fields[id]),
            ) {
                (Wanted::Exists, ..) => Arc::new(BooleanArray::from(vec![found.rows > 0])),
                (Wanted::Value, ..) if found.rows == 0 => null(frame, id),
                (Wanted::Value, Some((_, value)), _) if found.rows == 1 => value,
                (Wanted::List, Some((_, all)), of @ DataType::Array(element)) => {
                    let array = Value::Array(convert::to_values(&all, element.into())?);
                    convert::to_array(of, [&array])?
                }
                _ => return give_up(),
            };
            values.push(value);
        }
        match &values[..] {
            [only] => Ok(Arc::clone(only)),
            all => frame.joined(&Vec::from_iter(all.iter().map(AsRef::as_ref))),
        }
    }
}

fn null(frame: &Frame<'_>, id: Id) -> ArrayRef {
    new_null_array(frame.fields[id].data_type(), 1)
}

/// Returns the value of OFFSET or LIMIT, or `None` if it is missing or NULL.
fn count(frame: &mut Frame<'_>, id: Option<Id>) -> Result<Option<usize>> {
    let Some(id) = id else {
        return Ok(None);
    };
    let value = frame.column(&Batch::one(), id)?;
    match value
        .as_primitive_opt::<Int64Type>()
        .and_then(|of| of.iter().next())
    {
        Some(None) => Ok(None),
        Some(Some(rows)) => usize::try_from(rows).map_or_else(|_| give_up(), |rows| Ok(Some(rows))),
        None => give_up(),
    }
}
