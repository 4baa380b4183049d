//! A system table that lists only the rows with the names that a query asks for, as in
//! `WHERE user_id = 'ann'`.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::Session as DataFusionSession;
use datafusion::common::Result;
use datafusion::datasource::memory::MemorySourceConfig;
use datafusion::datasource::{TableProvider, TableType};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use datafusion::physical_plan::ExecutionPlan;
use sql_catalog::failure::Failure;
use types::limits::NAME_MAX_BYTES;

use super::rows::{Builder, Columns, required, schema_of};
use crate::corrections::failure::boxed;

/// The filters of a query.
#[derive(Clone, Copy)]
pub struct Names<'a>(&'a [Expr]);

impl<'a> Names<'a> {
    /// Returns the name that all wanted rows have in a column, if a filter gives one that keys can
    /// contain.
    pub fn of(self, column: &str) -> Option<&'a str> {
        let is_valid = |name: &&str| name.len() <= NAME_MAX_BYTES && !name.contains('\0');
        let mut filters = self.0.iter();
        filters.find_map(|filter| required(filter, column).filter(is_valid))
    }
}

/// Lists at least the rows with these names.
type List = dyn Fn(Names<'_>) -> Result<Builder, Failure> + Send + Sync;

pub struct ByNames {
    columns: Columns,
    list: Box<List>,
}

impl ByNames {
    pub fn table(
        columns: Columns,
        list: impl Fn(Names<'_>) -> Result<Builder, Failure> + Send + Sync + 'static,
    ) -> Arc<dyn TableProvider> {
        let list = Box::new(list);
        Arc::new(ByNames { columns, list })
    }

    async fn plan_scan(
        &self,
        _state: &dyn DataFusionSession,
        projection: Option<&[usize]>,
        filters: &[Expr],
        _limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let batch = (self.list)(Names(filters)).map_err(boxed)?.batch()?;
        let (schema, projection) = (batch.schema(), projection.map(<[usize]>::to_vec));
        Ok(MemorySourceConfig::try_new_exec(
            &[vec![batch]],
            schema,
            projection,
        )?)
    }
}

impl fmt::Debug for ByNames {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ByNames")
    }
}

impl TableProvider for ByNames {
    fn schema(&self) -> SchemaRef {
        schema_of(self.columns)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        Ok(vec![TableProviderFilterPushDown::Inexact; filters.len()])
    }

    sql_functions::scan_of!(ByNames);
}
