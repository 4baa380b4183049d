//! Lets DataFusion read stored tables: [`StoredTable`] scans the rows of a snapshot.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::Session as DataFusionSession;
use datafusion::common::{Constraints, Result};
use datafusion::datasource::{TableProvider, TableType};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use datafusion::physical_plan::ExecutionPlan;
use sql_functions::values::convert;
use storage::Snapshot;
use types::schema::Table;

use super::access_paths;
use super::keys::{TableKeys, bare};
use super::row_reader::RowAccess;
use super::scan::{Source, TableScan};
use super::stored_rows::schema_of;

/// A table in a snapshot. If its rows have owners, it contains those of one owner.
#[derive(Clone)]
pub struct StoredTable {
    pub(super) read: Arc<dyn Snapshot>,
    pub(super) table: Arc<Table>,
    pub(super) keys: Arc<TableKeys>,
    pub(super) access: RowAccess,
    pub(super) schema: SchemaRef,
    /// The rows that its scans read.
    pub(super) source: Source,
    /// The primary key, if DataFusion should know it; see [`crate::corrections::grouped_keys`].
    constraints: Option<Constraints>,
}

impl StoredTable {
    /// Creates the provider.
    pub fn new(read: Arc<dyn Snapshot>, access: RowAccess, keys: Arc<TableKeys>) -> StoredTable {
        let keys = keys.restricted(&*read).map_or(keys, Arc::new);
        let keys = keys.with_ctid(access.table()).map_or(keys, Arc::new);
        StoredTable {
            read,
            table: Arc::clone(access.table()),
            keys,
            schema: Arc::new(schema_of(access.table())),
            access,
            source: Source::Filters,
            constraints: None,
        }
    }

    /// Returns the definition of the table.
    pub fn definition(&self) -> &Table {
        &self.table
    }

    /// Returns the definitions of the table and of its keys.
    pub fn definitions(&self) -> (Arc<Table>, Arc<TableKeys>) {
        (Arc::clone(&self.table), Arc::clone(&self.keys))
    }

    /// Returns a provider whose scans read these rows.
    pub(super) fn with_source(&self, source: Source) -> StoredTable {
        StoredTable {
            source,
            ..self.clone()
        }
    }

    /// Sets the primary key that DataFusion sees. `None` hides it.
    pub fn with_constraints(mut self, constraints: Option<Constraints>) -> StoredTable {
        self.constraints = constraints;
        self
    }

    /// Removes the primary key and NOT NULL flags from the columns.
    pub fn without_flags(mut self) -> StoredTable {
        self.schema = Arc::new(convert::without_flags(&self.schema));
        self
    }

    async fn plan_scan(
        &self,
        _state: &dyn DataFusionSession,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let projection = match projection {
            Some(columns) => columns.to_vec(),
            None => (0..self.table.columns.len()).collect(),
        };
        let filters = filters
            .iter()
            .cloned()
            .map(|filter| bare(filter, &self.table))
            .collect::<Result<Vec<_>>>()?;
        Ok(Arc::new(TableScan::new(self, projection, filters, limit)?))
    }
}

impl fmt::Debug for StoredTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StoredTable({})", self.table.qualified_name())
    }
}

impl TableProvider for StoredTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn constraints(&self) -> Option<&Constraints> {
        self.constraints.as_ref()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        let support = |filter: &&Expr| {
            let filter = bare(Expr::clone(filter), &self.table)?;
            Ok(match access_paths::narrows(&self.keys, &filter) {
                true => TableProviderFilterPushDown::Inexact,
                false => TableProviderFilterPushDown::Unsupported,
            })
        };
        filters.iter().map(support).collect()
    }

    sql_functions::scan_of!(StoredTable);
}
