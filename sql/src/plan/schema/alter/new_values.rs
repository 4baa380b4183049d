//! Computes the values of new columns in existing rows, if each row gets a value of its own.

use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_catalog::sequences::ended;
use sql_catalog::work;
use sql_functions::values::cast;
use sql_query::{StoredRow, SystemReason};
use sql_syntax::parse::default_sequences;
use sql_syntax::statement::{ColumnSequence, SequenceOptions, TableChange};
use types::row;
use types::schema::{Column, Table};
use types::sequence::{Sequence, SequenceOwner};
use types::value::Value;

use super::Edit;
use crate::plan::context::{invalid, no_namespace};
use crate::plan::draft::within_plan;
use crate::plan::jobs::whole::{self, Large};
use crate::plan::rows::{RowWriter, growth};
use crate::plan::schema::column_sequences::{default_of, new_of_column, put_new};

impl<'a> Edit<'a> {
    /// Returns all rows, with the values that the statement has computed so far. Returns `None` if
    /// a background job must process them.
    pub fn all_rows(&mut self) -> Result<Option<Vec<StoredRow>>> {
        match &self.rows {
            Some(rows) => {
                work::step(rows.len())?;
                Ok(Some(rows.clone()))
            }
            None => whole::all_rows(self.context, &mut self.draft, &self.table, self.large),
        }
    }

    /// Returns the sequence for a column, and sets the default of the column. The sequence is not
    /// stored yet.
    pub fn new_sequence(&self, column: &mut Column, declared: &ColumnSequence) -> Result<Sequence> {
        let (context, table) = (self.context, &self.table);
        let namespace = context
            .catalog()
            .namespace(context.snapshot(), &table.namespace)?;
        let namespace = namespace.ok_or_else(|| no_namespace(&table.namespace))?;
        let names = (table.name.as_str(), column.name.as_str());
        let options = SequenceOptions {
            data_type: declared.options.data_type.or(Some(column.data_type)),
            ..declared.options.clone()
        };
        let namespace = &namespace.record;
        let mut sequence = new_of_column(context, &self.draft, namespace, names, &options)?;
        sequence.owner = Some(SequenceOwner {
            table_id: table.id,
            column_id: column.id,
        });
        column.default = Some(default_of(&sequence, declared.kind));
        Ok(sequence)
    }

    /// Computes the values of the last column in all rows. `sequence` is the column's new sequence,
    /// which is stored after that.
    pub fn fill(&mut self, sequence: Option<Sequence>) -> Result<()> {
        if let Some(job) = self.table.jobs().next() {
            // Wait for a job that builds an index. The job skips rows that were written after its
            // start, because ordinary writes add the index entries themselves. Rewriting the rows
            // here would not add them.
            self.waits_for = Some(job);
            return Ok(());
        }
        let at = self.table.columns.len() - 1;
        let column = self.table.columns[at].clone();
        if sequence.is_none() && !default_sequences(column.default.as_ref())?.is_empty() {
            self.check_sequences_stay()?;
            // A statement that starts again on another thread would skip numbers.
            work::long()?;
        }
        // No job can compute the values.
        self.large = Large::AtOnce;
        let mut rows = self.all_rows()?.unwrap_or_default();
        let writer = self.writer()?;
        if column.generated.is_some() {
            let mut values: Vec<_> = rows.iter().map(|row| row.values.clone()).collect();
            writer.generate(&mut values)?;
            for (row, values) in rows.iter_mut().zip(values) {
                row.values = values;
            }
        } else if let Some(mut sequence) = sequence {
            for (row, position) in rows.iter_mut().zip(1..) {
                let number = sequence.number(position);
                let number = number.ok_or_else(|| ended(&sequence))?;
                row.values[at] = cast::assign(Value::BigInt(number), &column)?;
            }
            if let Some(last) = sequence
                .number(rows.len() as u64)
                .filter(|_| !rows.is_empty())
            {
                (sequence.last, sequence.is_called) = (last, true);
            }
            put_new(&mut self.draft, &sequence);
        } else {
            for row in &mut rows {
                work::step(1)?;
                row.values[at] = writer.assign(writer.default(at)?, at)?;
            }
        }
        let values: Vec<_> = rows.iter().map(|row| &row.values[at..=at]).collect();
        if let Some(problem) = self.problem_with(&column, &values)? {
            return Err(problem.into());
        }
        self.rows = Some(rows);
        Ok(())
    }

    /// Returns `INVALID_INPUT` if the statement may change a sequence. A new column would take its
    /// numbers from the sequence as it was before.
    fn check_sequences_stay(&self) -> Result<()> {
        let may_change = |change: &TableChange| {
            matches!(change, TableChange::Identity { .. } | TableChange::Type(_))
        };
        if !self.changes.iter().any(may_change) {
            return Ok(());
        }
        let message = "a new column cannot use an existing sequence if the statement also changes \
                       a type or an identity; use separate statements";
        Err(invalid(message).into())
    }

    /// Writes the rows for which the statement has computed values.
    pub fn write_rows(&mut self) -> Result<()> {
        let Some(rows) = self.rows.take() else {
            return Ok(());
        };
        let writer = self.writer()?;
        let (mut bytes, mut written) = (0, Vec::new());
        for stored in &rows {
            let written_at = row::written_at(&stored.row).unwrap_or_default();
            let row = writer.encode(&stored.values, written_at)?;
            bytes += stored.key.len() + row.len();
            within_plan(bytes)?;
            written.push(row);
        }
        let old = rows.iter().map(|old| (&old.key[..], &old.row[..]));
        let new = (rows.iter().zip(&written)).map(|(old, row)| (&old.key[..], &row[..]));
        let place = (&self.table, false);
        growth::declare(self.context, &mut self.draft, place, || {
            Ok(growth::size(new) - growth::size(old))
        })?;
        for (stored, row) in rows.into_iter().zip(written) {
            self.draft.put(stored.key, row);
        }
        Ok(())
    }

    /// Returns a writer for the new definition of the table.
    fn writer(&self) -> Result<RowWriter<'a>> {
        let found = Found::provisional(Table::clone(&self.table));
        RowWriter::unchecked(self.context, &found, SystemReason::Job)
    }
}
