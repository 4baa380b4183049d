//! Answers a SELECT from one table without DataFusion, if it reads few rows and only compares
//! columns with constants, as in `SELECT a, b FROM t WHERE owner = $1 ORDER BY id DESC LIMIT 20`.
//!
//! The result is the same as that of [`crate::engine`], which runs all other queries. Both find the
//! rows by the same keys; see [`crate::tables::ranges`] and [`crate::tables::index_order`].

use std::sync::Arc;

use datafusion::common::Column as ColumnRef;
use datafusion::logical_expr::Expr as Filter;
use datafusion::logical_expr::expr::Sort;
use sql_catalog::answer::{ResultColumn, Rows};
use sql_catalog::catalog::{Catalog, Found};
use sql_catalog::failure::Result;
use sql_catalog::session::{Param, Session};
use sql_catalog::work;
use sql_functions::values::wire_types;
use sql_syntax::names::{QualifiedName, SYSTEM_NAMESPACE};
use sqlparser::ast::{ObjectName, Query};
use storage::keys::encoding;
use storage::{Direction, Pair, Snapshot};
use types::schema::Table;
use types::value::{DataType, Value};

use super::conditions::{self, Condition};
use super::plain_select::{Output, PlainSelect, Selected};
use crate::engine::QueryEngine;
use crate::pg_catalog;
use crate::system::table_names;
use crate::tables::index_order::Wanted;
use crate::tables::keys::{TableKeys, compared};
use crate::tables::ranges;
use crate::tables::row_reader::RowAccess;

/// Maximum number of rows that are read without DataFusion. Reading more takes longer than planning
/// the query.
const ROWS_MAX: usize = 200;
/// Maximum size of these rows in storage, in bytes.
const BYTES_MAX: usize = 1 << 20;

impl QueryEngine {
    /// Answers the query if this module supports it, and returns None otherwise.
    pub fn lookup(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Option<Rows>> {
        self.with_lookup(read, query, session, params, |lookup| {
            let (table, conditions) = (lookup.table, &lookup.selected.conditions);
            let rows = match conditions::row_keys(&lookup.access, conditions) {
                Some(keys) => lookup.by_row_keys(keys)?,
                // The statement has its own thread, because this lookup took too long on a shared
                // one, or because the rows are returned piece by piece.
                None if work::has_own_thread() => None,
                None => {
                    let keys = self.keys_of(table, session)?;
                    lookup.by_any_key(&keys)?
                }
            };
            Ok(rows.map(|rows| Rows {
                columns: lookup.columns(),
                rows,
            }))
        })
    }

    /// Returns the columns of the query's result if this module supports the query, and None
    /// otherwise. Reads no rows.
    pub fn lookup_columns(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Option<Vec<ResultColumn>>> {
        self.with_lookup(read, query, session, params, |lookup| {
            Ok(Some(lookup.columns()))
        })
    }

    /// Passes the query to `answer` if this module supports it, and returns None otherwise.
    fn with_lookup<T>(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &Query,
        session: &Session<'_>,
        params: &[Param],
        answer: impl FnOnce(&Lookup<'_>) -> Result<Option<T>>,
    ) -> Result<Option<T>> {
        // A lookup finds only stored tables, but the query may name a part of the WITH clause.
        if !self.with.is_empty() {
            return Ok(None);
        }
        let Some(plain) = PlainSelect::of(query, params) else {
            return Ok(None);
        };
        let Some(found) = table(&self.catalog, read, plain.name, session)? else {
            return Ok(None);
        };
        let table = found.record;
        if table.view.is_some() {
            return Ok(None);
        }
        let Some(selected) = plain.selected(&table, params) else {
            return Ok(None);
        };
        answer(&Lookup {
            read: read.as_ref(),
            table: &table,
            access: self.selectable(read, session, &table)?,
            selected,
        })
    }
}

/// A query that is being answered.
struct Lookup<'a> {
    read: &'a dyn Snapshot,
    table: &'a Arc<Table>,
    access: RowAccess,
    selected: Selected<'a>,
}

impl Lookup<'_> {
    fn by_row_keys(&self, keys: Vec<Vec<u8>>) -> Result<Option<Vec<Vec<Value>>>> {
        let pairs = keys.into_iter().filter_map(|key| {
            let stored = self.read.get(&key);
            stored.map(|stored| Some((key, stored?))).transpose()
        });
        self.rows(pairs, false)
    }

    /// Finds the rows by the primary key or by an index, or reads the whole table.
    fn by_any_key(&self, keys: &TableKeys) -> Result<Option<Vec<Vec<Value>>>> {
        let (table, access, selected) = (self.table, &self.access, &self.selected);
        let filters = selected.conditions.iter().map(Condition::filter);
        let Some(filters) = filters.collect::<Option<Vec<Filter>>>() else {
            return Ok(None);
        };
        if let Some(limit) = selected.limit.end()
            && !selected.order.is_empty()
        {
            let order = selected.order.iter().map(|(at, order)| {
                let column = &table.columns[*at];
                let expr = Filter::Column(ColumnRef::new_unqualified(&column.name));
                let expr = compared(expr, column.data_type)?;
                Ok(Sort::new(expr, !order.descending, order.nulls_first))
            });
            let wanted = Wanted {
                order: order.collect::<types::Result<_>>()?,
                filters: filters.clone(),
                limit,
            };
            if let Some(found) = wanted.path(access, keys) {
                let (ranges, direction) = (&found.path.ranges, found.path.direction);
                return self.rows(access.scan(self.read, ranges, direction), true);
            }
        }
        let found = ranges::row_ranges(self.read, access, keys, &filters)?;
        let pairs = access.scan(self.read, &found.ranges, Direction::Forward);
        match found.ranges.len() <= ROWS_MAX {
            true => self.rows(pairs, false),
            false => Ok(None),
        }
    }

    /// Returns the result, or None if there are too many rows to read. `pairs` contains all rows
    /// that can match. `is_sorted` is true if they have the order of ORDER BY.
    fn rows(
        &self,
        mut pairs: impl Iterator<Item = storage::Result<Pair>>,
        is_sorted: bool,
    ) -> Result<Option<Vec<Vec<Value>>>> {
        let Selected {
            output,
            conditions,
            order,
            limit,
        } = &self.selected;
        let reader = self.access.clone().reader(self.read)?;
        let reader = reader.only(self.positions())?;
        // If the rows come in the right order, the first ones are enough.
        let most = match is_sorted || order.is_empty() {
            true => limit.end(),
            false => None,
        };
        let (mut found, mut count, mut bytes) = (Vec::new(), 0, 0);
        while most.is_none_or(|most| found.len() < most)
            && let Some(pair) = pairs.next()
        {
            let (key, stored) = pair?;
            count += 1;
            bytes += stored.len();
            if count > ROWS_MAX || bytes > BYTES_MAX {
                return Ok(None);
            }
            work::step(1)?;
            let Some(row) = reader.visible(&key, &stored)? else {
                continue;
            };
            let (_, values) = reader.values(&row)?;
            if conditions::all_hold(conditions, &values)? {
                let mut place = Vec::new();
                for (at, order) in order {
                    encoding::put_ordered(&mut place, &values[*at], *order);
                }
                found.push((place, self.result_row(&values)?));
            }
        }
        if !is_sorted {
            found.sort_by(|(a, _), (b, _)| a.cmp(b));
        }
        let rows = limit.cut(found).into_iter().map(|(_, values)| values);
        Ok(Some(match output {
            Output::Columns(_) => rows.collect(),
            Output::One(_) => rows.map(|_| vec![Value::Int(1)]).collect(),
            Output::Count(_) => {
                let count = i64::try_from(rows.len()).unwrap_or(i64::MAX);
                vec![vec![Value::BigInt(count)]]
            }
        }))
    }

    /// Returns the positions in the table of all columns that the query needs.
    fn positions(&self) -> Vec<usize> {
        let mut positions: Vec<usize> = match &self.selected.output {
            Output::Columns(columns) => columns.iter().map(|(at, _)| *at).collect(),
            Output::One(_) | Output::Count(_) => Vec::new(),
        };
        let conditions = self.selected.conditions.iter();
        positions.extend(conditions.map(|condition| condition.at));
        positions.extend(self.selected.order.iter().map(|(at, _)| *at));
        positions
    }

    /// Returns the values of the result's columns, if they are columns of the table. `values` are
    /// in the order of these.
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

    fn columns(&self) -> Vec<ResultColumn> {
        match &self.selected.output {
            Output::Columns(columns) => {
                let columns = columns.iter();
                let column = |(at, name): &(usize, String)| result_column(self.table, *at, name);
                columns.map(column).collect()
            }
            Output::One(name) => vec![ResultColumn::new(name, DataType::Int)],
            Output::Count(name) => vec![ResultColumn::new(name, DataType::BigInt)],
        }
    }
}

/// Returns the stored table or view with this name in FROM. Returns None for system tables and for
/// unknown names, which the planner reports.
pub fn table(
    catalog: &Catalog,
    read: &Arc<dyn Snapshot>,
    name: &ObjectName,
    session: &Session<'_>,
) -> Result<Option<Found<Table>>> {
    let Some(name) = QualifiedName::of(name) else {
        return Ok(None);
    };
    let is_catalog = name.namespace.is_none() && pg_catalog::is_table(&name.name);
    let (false, Ok(path)) = (is_catalog, session.path_of(&name)) else {
        return Ok(None);
    };
    for namespace in path {
        if pg_catalog::has_table(namespace, &name.name)
            || (namespace == SYSTEM_NAMESPACE && table_names().any(|known| known == name.name))
        {
            return Ok(None);
        }
        let found = catalog.table(read.as_ref(), namespace, &name.name)?;
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

fn result_column(table: &Table, at: usize, name: &str) -> ResultColumn {
    let column = &table.columns[at];
    let flags = match (table.primary_key.contains(&column.id), column.nullable) {
        (true, _) => vec!["pk", "nn"],
        (false, false) => vec!["nn"],
        (false, true) => Vec::new(),
    };
    let result = ResultColumn {
        is_float: column.is_float,
        flags,
        pg_type: wire_types::of_column(column),
        enum_type: column.enum_type.clone(),
        ..ResultColumn::new(name, column.data_type)
    };
    result.with_char_length(column.char_length())
}
