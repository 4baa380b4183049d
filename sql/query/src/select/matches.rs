//! Tests, joins and sorts the rows that [`super::lookup`] has found.

use sql_catalog::failure::Result;
use sql_catalog::work;
use storage::keys::encoding;
use storage::{Pair, Snapshot};
use types::value::Value;

use super::conditions::{self, Condition};
use super::plain_joins::Partner;
use super::plain_select::{Output, Selected};
use crate::tables::row_reader::{RowAccess, RowReader};

/// Maximum number of visible rows that are read without DataFusion. Reading more takes longer than
/// planning the query.
pub const ROWS_MAX: usize = 200;
/// Maximum size of these rows in storage, in bytes.
const BYTES_MAX: usize = 1 << 20;

/// The rows of a result so far.
pub struct Matches<'a> {
    read: &'a dyn Snapshot,
    selected: &'a Selected<'a>,
    /// A reader for each table in FROM.
    readers: Vec<RowReader>,
    /// The values of each row, after bytes that sort in the order of ORDER BY.
    found: Vec<(Vec<u8>, Vec<Value>)>,
    /// Number of visible rows that have been read from the first table.
    rows: usize,
    /// Size of all visible rows that have been read.
    bytes: usize,
}

/// The result of looking for a partner.
enum Partnered {
    Yes(Vec<Value>),
    No,
    /// Only the planner can compare the values.
    Unknown,
}

impl<'a> Matches<'a> {
    pub fn new(
        read: &'a dyn Snapshot,
        accesses: &[RowAccess],
        selected: &'a Selected<'a>,
    ) -> Result<Matches<'a>> {
        let mut readers = Vec::with_capacity(accesses.len());
        for (source, access) in accesses.iter().enumerate() {
            let reader = access.clone().reader(read)?;
            readers.push(reader.only(positions(selected, source))?);
        }
        Ok(Matches {
            read,
            selected,
            readers,
            found: Vec::new(),
            rows: 0,
            bytes: 0,
        })
    }

    /// Returns the number of rows that match.
    pub fn count(&self) -> usize {
        self.found.len()
    }

    /// Adds a stored row of the first table if it matches. Returns false if DataFusion must answer
    /// the query instead.
    pub fn add(&mut self, pair: Pair) -> Result<bool> {
        let Selected { sources, joins, .. } = self.selected;
        let values = self.matching(joins.first, &pair, &joins.conditions)?;
        if self.rows > ROWS_MAX || self.bytes > BYTES_MAX {
            return Ok(false);
        }
        let Some(mut values) = values else {
            return Ok(true);
        };
        if let (false, Some(last)) = (joins.partners.is_empty(), sources.last()) {
            let before = std::iter::repeat_n(Value::Null, sources[joins.first].start);
            values = before.chain(values).collect();
            values.resize(last.start + last.table.columns.len(), Value::Null);
        }
        for partner in &joins.partners {
            let source = &sources[partner.source];
            let own = source.start..source.start + source.table.columns.len();
            match self.partner(partner, &values)? {
                Partnered::Yes(mut found) => values[own.clone()].swap_with_slice(&mut found),
                Partnered::No if source.is_optional => {}
                Partnered::No => return Ok(true),
                Partnered::Unknown => return Ok(false),
            }
            if !conditions::all_hold(&partner.after, &values[own])? {
                return Ok(true);
            }
        }
        let mut place = Vec::new();
        for (at, order) in &self.selected.order {
            encoding::put_ordered(&mut place, &values[*at], *order);
        }
        let row = self.result_row(&values)?;
        self.found.push((place, row));
        Ok(true)
    }

    /// Returns the values of a stored row if it is visible and satisfies the conditions.
    fn matching(
        &mut self,
        source: usize,
        (key, stored): &Pair,
        conditions: &[Condition<'_>],
    ) -> Result<Option<Vec<Value>>> {
        work::step(1)?;
        let reader = &self.readers[source];
        let Some(row) = reader.visible(key, stored)? else {
            return Ok(work::step_over(stored.len()).map(|()| None)?);
        };
        self.rows += usize::from(source == self.selected.joins.first);
        self.bytes += stored.len();
        let (_, values) = reader.values(&row)?;
        Ok(conditions::all_hold(conditions, &values)?.then_some(values))
    }

    fn partner(&mut self, partner: &Partner<'a>, joined: &[Value]) -> Result<Partnered> {
        let table = self.selected.sources[partner.source].table;
        let mut conditions = Vec::new();
        for (column, at) in &partner.equal {
            match Condition::equal(table, column, joined[*at].clone()) {
                Some(condition) => conditions.push(condition),
                None => return Ok(Partnered::Unknown),
            }
        }
        conditions.extend(partner.on.iter().cloned());
        let keys = conditions::row_keys(&self.readers[partner.source].access, &conditions);
        let Some(mut keys) = keys.filter(|keys| keys.len() <= 1 && self.bytes <= BYTES_MAX) else {
            return Ok(Partnered::Unknown);
        };
        if let Some(key) = keys.pop()
            && let Some(stored) = self.read.get(&key)?
            && let Some(values) = self.matching(partner.source, &(key, stored), &conditions)?
        {
            return Ok(Partnered::Yes(values));
        }
        Ok(Partnered::No)
    }

    /// Returns the values of the result's columns, if they are columns of the tables.
    fn result_row(&self, values: &[Value]) -> types::Result<Vec<Value>> {
        let Output::Columns(columns) = &self.selected.output else {
            return Ok(Vec::new());
        };
        let mut row = Vec::with_capacity(columns.len());
        for (at, _) in columns {
            // A query can select a large value many times.
            work::allocate(values[*at].text_bytes())?;
            row.push(values[*at].clone());
        }
        Ok(row)
    }

    /// Returns the rows of the result. `is_sorted` is true if they were added in its order.
    pub fn into_result(mut self, is_sorted: bool) -> Vec<Vec<Value>> {
        if !is_sorted {
            self.found.sort_by(|(a, _), (b, _)| a.cmp(b));
        }
        let rows = self.selected.limit.cut(self.found);
        let rows = rows.into_iter().map(|(_, values)| values);
        match self.selected.output {
            Output::Columns(_) => rows.collect(),
            Output::One(_) => rows.map(|_| vec![Value::Int(1)]).collect(),
            Output::Count(_) => {
                let count = i64::try_from(rows.len()).unwrap_or(i64::MAX);
                vec![vec![Value::BigInt(count)]]
            }
        }
    }
}

/// Returns the positions in one table of all its columns that the query needs.
fn positions(selected: &Selected<'_>, source: usize) -> Vec<usize> {
    let (of, joins) = (&selected.sources[source], &selected.joins);
    let mut joined: Vec<usize> = match &selected.output {
        Output::Columns(columns) => columns.iter().map(|(at, _)| *at).collect(),
        Output::One(_) | Output::Count(_) => Vec::new(),
    };
    joined.extend(selected.order.iter().map(|(at, _)| *at));
    let equal = joins.partners.iter().flat_map(|partner| &partner.equal);
    joined.extend(equal.map(|(_, at)| *at));
    let own = joined.into_iter().filter_map(|at| at.checked_sub(of.start));
    let mut own: Vec<usize> = own.filter(|at| *at < of.table.columns.len()).collect();
    if source == joins.first {
        own.extend(joins.conditions.iter().map(|condition| condition.at));
    }
    for partner in joins.partners.iter().filter(|of| of.source == source) {
        own.extend(partner.on.iter().chain(&partner.after).map(|of| of.at));
        for (column, _) in &partner.equal {
            own.extend(of.table.columns.iter().position(|of| of.id == column.id));
        }
    }
    own
}
