//! Reads values from the entries of an index, if they have all columns that a query needs. Such a
//! scan reads no rows, so it serves only callers from whom no policy and no TTL hides any.

use std::ops::ControlFlow;

use datafusion::logical_expr::Expr;
use sql_catalog::catalog::versioned;
use sql_catalog::failure::Result;
use storage::keys::encoding;
use storage::{Direction, KeyRange, Read};
use types::schema::Table;
use types::value::{DataType, Value};

use super::access_paths::Choices;
use super::keys::{IndexKeys, KeyPart, TableKeys};
use super::lookups::{prefix, with_value};
use super::row_reader::RowAccess;
use super::stored_rows::corrupt;

/// Returns the position of a part's column, if a key has its exact value.
fn position(table: &Table, part: &KeyPart) -> Option<usize> {
    use DataType::{Boolean, Date, DateTime, Text, Timestamp, Uuid};
    let is_exact = part.data_type.is_whole()
        || matches!(
            part.data_type,
            Boolean | Date | DateTime | Text | Timestamp | Uuid
        );
    let name = &part.expr.try_as_col().filter(|_| is_exact)?.name;
    let at = table.columns.iter().position(|column| column.name == *name);
    at.filter(|_| !part.order.descending && !part.is_computed)
}

/// Returns the columns in an entry, followed by those of the primary key.
fn positions(table: &Table, keys: &TableKeys, index: &IndexKeys) -> Option<Vec<usize>> {
    let parts = index.parts.iter().chain(&keys.primary_key);
    parts.map(|part| position(table, part)).collect()
}

/// Returns true if the entries of some index have the columns at these positions.
pub fn is_possible(table: &Table, keys: &TableKeys, needed: &[usize]) -> bool {
    let mut all = keys
        .indexes
        .iter()
        .filter_map(|of| positions(table, keys, of));
    table.ttl_seconds.is_none() && all.any(|all| needed.iter().all(|at| all.contains(at)))
}

/// The entries of one index.
pub struct Covering<'a> {
    table: &'a Table,
    index: &'a IndexKeys,
    positions: Vec<usize>,
    prefix_bytes: usize,
    ranges: Vec<KeyRange>,
}

impl<'a> Covering<'a> {
    /// Returns the entries of all rows that may pass some filters, if only one index serves these,
    /// and has the `needed` columns.
    ///
    /// # Errors
    /// If the statement takes too long.
    pub fn new(
        access: &'a RowAccess,
        keys: &'a TableKeys,
        filters: &[Expr],
        needed: &[usize],
    ) -> Result<Option<Covering<'a>>> {
        let table = &**access.table();
        if access.filter().is_some() || table.ttl_seconds.is_some() {
            return Ok(None);
        }
        let paths = Choices::new(access, keys, filters)?.helpful();
        let covering = || {
            let [path] = &paths[..] else { return None };
            let [lookup] = &path.0[..] else { return None };
            let index = lookup.index.filter(|of| of.searched.is_none())?;
            let positions = positions(table, keys, index)?;
            needed
                .iter()
                .all(|at| positions.contains(at))
                .then(|| Covering {
                    table,
                    index,
                    positions,
                    prefix_bytes: prefix(access, Some(index)).len(),
                    ranges: lookup.ranges(),
                })
        };
        Ok(covering())
    }

    /// Returns the entries in the order of their rows, or `None` if there are more than `most`.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn entries(&self, read: &dyn Read, most: usize) -> storage::Result<Option<Vec<Entry>>> {
        let mut entries = Vec::new();
        for range in &self.ranges {
            read.visit(range, Direction::Forward, &mut |key, stored| {
                entries.push(Entry([key, stored].concat(), key.len()));
                match entries.len() > most {
                    true => ControlFlow::Break(()),
                    false => ControlFlow::Continue(()),
                }
            })?;
            if entries.len() > most {
                return Ok(None);
            }
        }
        entries.sort_by(|a, b| a.primary_key().ok().cmp(&b.primary_key().ok()));
        Ok(Some(entries))
    }

    /// Writes the values of an entry to their places in a row.
    ///
    /// # Errors
    /// If the entry is damaged.
    pub fn decode(&self, entry: &Entry, row: &mut [Value]) -> storage::Result<()> {
        let damaged = |_| corrupt(self.table, &entry.0[..entry.1]);
        let (own, of_key) = self.positions.split_at(self.index.parts.len());
        let mut rest = &entry.0[self.prefix_bytes..entry.1];
        for (at, part) in own.iter().zip(&self.index.parts) {
            let null = part
                .is_nullable
                .then(|| with_value(&[], &Value::Null, part.order));
            row[*at] = match null.and_then(|null| rest.strip_prefix(&null[..])) {
                Some(after) => {
                    rest = after;
                    Value::Null
                }
                None => encoding::take_value(&mut rest).map_err(damaged)?,
            };
        }
        let mut rest = entry.primary_key()?;
        for at in of_key {
            row[*at] = encoding::take_value(&mut rest).map_err(damaged)?;
        }
        Ok(())
    }
}

/// The key and the stored value of an entry, and the length of the key.
pub struct Entry(Vec<u8>, usize);

impl Entry {
    /// Returns its size in storage.
    pub fn bytes(&self) -> usize {
        self.0.len()
    }

    fn primary_key(&self) -> storage::Result<&[u8]> {
        let (key, stored) = self.0.split_at(self.1);
        Ok(versioned(key, stored)?.1)
    }
}
