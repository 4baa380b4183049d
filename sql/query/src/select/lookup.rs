//! Answers a read by the primary key without any plan, as in `SELECT a FROM t WHERE id = 5`. So
//! even a text that is never repeated costs little.

use std::sync::Arc;

use sql_catalog::answer::{ResultColumn, Rows};
use sql_catalog::catalog::{Catalog, Found};
use sql_catalog::failure::Result;
use sql_catalog::session::{Param, Session};
use sql_catalog::temporary::search_path;
use sql_catalog::work;
use sql_syntax::names::{SYSTEM_NAMESPACE, folded};
use sqlparser::ast::ObjectNamePart;
use sqlparser::ast::{ObjectName, Query};
use storage::Snapshot;
use types::schema::Table;

use super::conditions;
use super::plain_select::{PlainSelect, Selected};
use crate::engine::QueryEngine;
use crate::limits::DIRECT_STORED_MAX_BYTES;
use crate::pg_catalog;
use crate::system::table_names;
use crate::tables::row_reader::RowAccess;

impl QueryEngine {
    /// Answers the query if it is a read by key, and returns None otherwise.
    pub fn lookup(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Option<Rows>> {
        self.with_lookup(read, query, session, params, |access, selected| {
            let Some(keys) = conditions::row_keys(&access, &selected.conditions) else {
                return Ok(None);
            };
            let shape = self.shapes.get(access.table(), &selected)?;
            let reader = access
                .reader(&**read)?
                .with_decoder(Arc::clone(&shape.decoder));
            let (mut rows, mut bytes) = (Vec::new(), 0);
            for key in keys {
                let Some(stored) = read.lookup(&key)? else {
                    continue;
                };
                work::step(1)?;
                work::step_over(stored.len())?;
                let Some(row) = reader.visible(&key, &stored)? else {
                    continue;
                };
                bytes += stored.len();
                if bytes > DIRECT_STORED_MAX_BYTES {
                    return Ok(None);
                }
                let (_, values) = reader.values(&row)?;
                if conditions::all_hold(&selected.conditions, &values)? {
                    rows.push(shape.row(values)?);
                }
            }
            let rows = selected.limit.cut(rows);
            let columns = shape.columns.clone();
            Ok(Some(Rows { columns, rows }))
        })
    }

    /// Returns the columns of the query's result if it is a read by key, and None otherwise. Reads
    /// no rows.
    pub fn lookup_columns(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Option<Vec<ResultColumn>>> {
        self.with_lookup(read, query, session, params, |access, selected| {
            Ok(Some(
                self.shapes.get(access.table(), &selected)?.columns.to_vec(),
            ))
        })
    }

    /// Passes the query to `answer` if this module supports it, and returns None otherwise.
    fn with_lookup<T>(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &Query,
        session: &Session<'_>,
        params: &[Param],
        answer: impl FnOnce(RowAccess, Selected<'_>) -> Result<Option<T>>,
    ) -> Result<Option<T>> {
        // A lookup finds only stored tables, but the query may name a part of the WITH clause.
        let Some(plain) = PlainSelect::of(query, params).filter(|_| self.with.is_empty()) else {
            return Ok(None);
        };
        let found = table(&self.catalog, read, plain.name, session)?;
        let Some(found) = found.filter(|found| found.record.view.is_none()) else {
            return Ok(None);
        };
        match plain.selected(&found.record, params) {
            Some(selected) => answer(self.selectable(read, session, &found.record)?, selected),
            None => Ok(None),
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
    let (namespace, name) = match name.0.as_slice() {
        [ObjectNamePart::Identifier(name)] => (None, folded(name)),
        [
            ObjectNamePart::Identifier(namespace),
            ObjectNamePart::Identifier(name),
        ] => (Some(folded(namespace)), folded(name)),
        _ => return Ok(None),
    };
    let is_catalog = namespace.is_none() && pg_catalog::is_table(&name);
    let path = search_path(
        namespace.as_deref(),
        session.namespaces(),
        session.temporary_namespace(),
    );
    let (false, Ok(path)) = (is_catalog, path) else {
        return Ok(None);
    };
    for namespace in path {
        if pg_catalog::has_table(namespace, &name)
            || (namespace == SYSTEM_NAMESPACE && table_names().any(|known| known == name))
        {
            return Ok(None);
        }
        let found = catalog.table(read.as_ref(), namespace, &name)?;
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}
