//! Answers a SELECT without DataFusion, if it reads few rows, only compares columns with constants
//! and joins by primary keys, as in `SELECT a FROM t WHERE owner = $1 ORDER BY id DESC LIMIT 20`.
//!
//! The result is the same as that of [`crate::engine`], which runs all other queries. Both find the
//! rows by the same keys; see [`crate::tables::ranges`] and [`crate::tables::index_order`].
//!
//! They can differ in the order of ties and in their errors. So under policies, only the statement
//! and its visible rows may choose between them, and not the work that hidden rows cause.

use std::sync::Arc;

use datafusion::common::Column as ColumnRef;
use datafusion::logical_expr::Expr as Filter;
use datafusion::logical_expr::expr::Sort;
use sql_catalog::answer::{ResultColumn, Rows};
use sql_catalog::catalog::{Catalog, Found};
use sql_catalog::failure::Result;
use sql_catalog::session::{Param, Session};
use sql_functions::values::wire_types;
use sql_syntax::names::{QualifiedName, SYSTEM_NAMESPACE};
use sqlparser::ast::{ObjectName, Query};
use storage::{Direction, Pair, Snapshot};
use types::schema::Table;
use types::value::{DataType, Value};

use super::conditions::{self, Condition};
use super::matches::{Matches, ROWS_MAX};
use super::plain_joins::Source;
use super::plain_select::{Output, PlainSelect, Selected};
use crate::engine::QueryEngine;
use crate::pg_catalog;
use crate::system::table_names;
use crate::tables::feed::{Feed, Places};
use crate::tables::index_order::{Order, Ordered};
use crate::tables::keys::{TableKeys, compared};
use crate::tables::ranges;
use crate::tables::row_reader::RowAccess;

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
            let (access, conditions) = (lookup.access(), &lookup.selected.joins.conditions);
            let rows = match conditions::row_keys(access, conditions) {
                Some(keys) => lookup.by_row_keys(keys)?,
                None => {
                    let keys = self.keys_of(access.table(), session)?;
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
        let mut tables = Vec::with_capacity(plain.relations.len());
        for relation in &plain.relations {
            match table(&self.catalog, read, relation.name, session)? {
                Some(found) if found.record.view.is_none() => tables.push(found.record),
                _ => return Ok(None),
            }
        }
        let Some(selected) = plain.selected(&tables, params) else {
            return Ok(None);
        };
        let accesses = tables.iter().map(|of| self.selectable(read, session, of));
        answer(&Lookup {
            read: read.as_ref(),
            accesses: accesses.collect::<Result<_>>()?,
            selected,
        })
    }
}

/// A query that is being answered.
struct Lookup<'a> {
    read: &'a dyn Snapshot,
    /// The access to each table in FROM.
    accesses: Vec<RowAccess>,
    selected: Selected<'a>,
}

/// The rows of a result, or None if there are too many rows to read.
type Answer = Option<Vec<Vec<Value>>>;

impl Lookup<'_> {
    /// Returns the access to the table that is read first.
    fn access(&self) -> &RowAccess {
        &self.accesses[self.selected.joins.first]
    }

    fn matches(&self) -> Result<Matches<'_>> {
        Matches::new(self.read, &self.accesses, &self.selected)
    }

    fn by_row_keys(&self, keys: Vec<Vec<u8>>) -> Result<Answer> {
        let pairs = keys.into_iter().filter_map(|key| {
            let stored = self.read.get(&key);
            stored.map(|stored| Some((key, stored?))).transpose()
        });
        self.rows(pairs, false)
    }

    /// Finds the rows by the primary key or by an index, or reads the whole table.
    fn by_any_key(&self, keys: &TableKeys) -> Result<Answer> {
        let (access, selected) = (self.access(), &self.selected);
        let filters = selected.joins.conditions.iter().map(Condition::filter);
        let Some(filters) = filters.collect::<Option<Vec<Filter>>>() else {
            return Ok(None);
        };
        if let Some(limit) = selected.limit.end()
            && let Some(order) = self.order()?
            && let Some(ordered) = Ordered::new(access, keys, &filters, &order)?
        {
            if let Some(path) = ordered.only_path(&filters, limit) {
                return self.rows(access.scan(self.read, &path.ranges, path.direction), true);
            }
            if let Some(feed) = Feed::new(self.read, access, ordered) {
                return self.first_rows(feed, &order, limit);
            }
        }
        let found = match access.filter() {
            Some(_) => Some(ranges::row_ranges(self.read, access, keys, &filters)?),
            None => ranges::few_row_ranges(self.read, access, keys, &filters, ROWS_MAX)?
                .filter(|found| found.ranges.len() <= ROWS_MAX),
        };
        found.map_or(Ok(None), |found| {
            let pairs = access.scan(self.read, &found.ranges, Direction::Forward);
            self.rows(pairs, false)
        })
    }

    /// Returns the order of the result, if only the table that is read first determines it.
    fn order(&self) -> Result<Option<Order>> {
        let source = &self.selected.sources[self.selected.joins.first];
        let mut terms = Vec::new();
        for (at, order) in &self.selected.order {
            let own = at.checked_sub(source.start);
            let Some(column) = own.and_then(|at| source.table.columns.get(at)) else {
                return Ok(None);
            };
            let expr = Filter::Column(ColumnRef::new_unqualified(&column.name));
            let expr = compared(expr, column.data_type)?;
            terms.push(Sort::new(expr, !order.descending, order.nulls_first));
        }
        Ok(Some(match terms.is_empty() {
            true => Order::Keys { descending: false },
            false => Order::By(terms),
        }))
    }

    fn first_rows(&self, mut feed: Feed, order: &Order, limit: usize) -> Result<Answer> {
        let (read, access, mut matches) = (self.read, self.access(), self.matches()?);
        let places = Places::new(read, access, order)?;
        while matches.count() < limit && !feed.has_ended() {
            for row in feed.next_rows(read, &places, matches.count(), limit.min(ROWS_MAX + 1))? {
                if !matches.add(row.into_pair(read, access.table())?)? {
                    return Ok(None);
                }
            }
        }
        Ok(Some(matches.into_result(false)))
    }

    /// `pairs` contains all rows that can match. `is_sorted` is true if they have the order of
    /// ORDER BY.
    fn rows(
        &self,
        mut pairs: impl Iterator<Item = storage::Result<Pair>>,
        is_sorted: bool,
    ) -> Result<Answer> {
        // If the rows come in the right order, the first ones are enough.
        let most = match is_sorted || self.selected.order.is_empty() {
            true => self.selected.limit.end(),
            false => None,
        };
        let mut matches = self.matches()?;
        while most.is_none_or(|most| matches.count() < most)
            && let Some(pair) = pairs.next()
        {
            if !matches.add(pair?)? {
                return Ok(None);
            }
        }
        Ok(Some(matches.into_result(is_sorted)))
    }

    fn columns(&self) -> Vec<ResultColumn> {
        match &self.selected.output {
            Output::Columns(columns) => {
                let column = |(at, name): &(usize, String)| {
                    let mut sources = self.selected.sources.iter();
                    let source = sources.rfind(|source| source.start <= *at)?;
                    Some(result_column(source, at - source.start, name))
                };
                columns.iter().filter_map(column).collect()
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

fn result_column(source: &Source<'_>, at: usize, name: &str) -> ResultColumn {
    let (table, column) = (source.table, &source.table.columns[at]);
    let flags = match (table.primary_key.contains(&column.id), column.nullable) {
        _ if source.is_optional => Vec::new(),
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
