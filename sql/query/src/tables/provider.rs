//! Lets DataFusion read stored tables: [`StoredTable`] scans the rows of a snapshot.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::Session as DataFusionSession;
use datafusion::common::{Column, Constraints, Result, ScalarValue, internal_err};
use datafusion::datasource::{TableProvider, TableType};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, lit};
use datafusion::physical_expr::expressions::Column as PhysicalColumn;
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties,
    SortOrderPushdownResult,
};
use sql_functions::operator_without_expressions;
use sql_functions::values::convert;
use storage::{Direction, KeyRange, Snapshot};
use types::schema::Table;

use super::indexed_rows::contain;
use super::keys::{TableKeys, bare};
use super::ranges::{self, RowRanges};
use super::reader::{OrderedPath, Path, Reader};
use super::row_reader::RowAccess;
use super::stored_rows::schema_of;
use crate::corrections::failure::boxed;

/// A table in a snapshot. If its rows have owners, it contains those of one owner.
#[derive(Clone)]
pub struct StoredTable {
    pub(super) read: Arc<dyn Snapshot>,
    pub(super) table: Arc<Table>,
    pub(super) keys: Arc<TableKeys>,
    pub(super) access: RowAccess,
    schema: SchemaRef,
    /// The path of all scans, if the query depends on the order of the rows.
    ordered: Option<OrderedPath>,
    /// The primary key, if DataFusion should know it; see [`crate::corrections::grouped_keys`].
    constraints: Option<Constraints>,
}

impl StoredTable {
    /// Creates the provider.
    pub fn new(read: Arc<dyn Snapshot>, access: RowAccess, keys: Arc<TableKeys>) -> StoredTable {
        StoredTable {
            read,
            table: Arc::clone(access.table()),
            keys,
            schema: Arc::new(schema_of(access.table())),
            access,
            ordered: None,
            constraints: None,
        }
    }

    /// Returns the definition of the table.
    pub fn definition(&self) -> &Table {
        &self.table
    }

    /// Returns a provider whose scans read the rows on this path, in its order.
    pub fn in_order(&self, path: OrderedPath) -> StoredTable {
        StoredTable {
            ordered: Some(path),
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

    /// Returns the keys of all rows that may pass the filters, in ascending order.
    fn path(&self, filters: &[Expr]) -> Result<OrderedPath> {
        let found = ranges::row_ranges(&*self.read, &self.access, &self.keys, filters);
        let RowRanges { ranges, index } = found.map_err(boxed)?;
        Ok(OrderedPath {
            path: Path::rows(ranges),
            index,
            is_fixed: false,
        })
    }

    /// Returns true if a path contains all rows.
    fn is_whole(&self, path: &Path) -> bool {
        path.ranges == [KeyRange::prefix(&self.access.prefix())]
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
        if let Some(ordered) = &self.ordered {
            let scan = TableScan::new(self, projection, ordered.clone(), limit)?;
            return Ok(Arc::new(scan));
        }
        let filters = filters
            .iter()
            .cloned()
            .map(|filter| bare(filter, &self.table))
            .collect::<Result<Vec<_>>>()?;
        let scan = TableScan::new(self, projection, self.path(&filters)?, limit)?;
        Ok(Arc::new(TableScan { filters, ..scan }))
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
            Ok(match ranges::narrows(&self.keys, &filter) {
                true => TableProviderFilterPushDown::Inexact,
                false => TableProviderFilterPushDown::Unsupported,
            })
        };
        filters.iter().map(support).collect()
    }

    sql_functions::scan_of!(StoredTable);
}

/// Scans a table.
#[derive(Clone)]
pub struct TableScan {
    stored: StoredTable,
    /// The filters that have determined the path. Other operators evaluate them.
    filters: Vec<Expr>,
    /// Positions of the projected columns in the table.
    projection: Vec<usize>,
    path: OrderedPath,
    limit: Option<usize>,
    schema: SchemaRef,
    properties: Arc<PlanProperties>,
}

impl TableScan {
    fn new(
        stored: &StoredTable,
        projection: Vec<usize>,
        path: OrderedPath,
        limit: Option<usize>,
    ) -> Result<TableScan> {
        let schema = Arc::new(stored.schema.project(&projection)?);
        let order = match path.is_fixed {
            // The sort that needed this order has been removed already, so DataFusion does not have
            // to know the order.
            true => Vec::new(),
            false => key_order(&stored.table, &projection, Direction::Forward),
        };
        Ok(TableScan {
            stored: stored.clone(),
            filters: Vec::new(),
            projection,
            path,
            limit,
            properties: properties(&schema, order),
            schema,
        })
    }

    /// Returns true if the scan reads all rows.
    pub fn is_whole(&self) -> bool {
        self.stored.is_whole(&self.path.path)
    }

    /// Returns true if the scan may use another path: it has neither a fixed order nor a limit.
    fn is_changeable(&self) -> bool {
        !self.path.is_fixed && self.limit.is_none()
    }

    /// Returns the name of a projected column, with that of its table, if the scan can find rows by
    /// its values.
    pub fn indexed_name(&self, column: usize) -> Option<String> {
        let (keys, expr) = (&self.stored.keys, self.column(column));
        // Filters may determine the parts of a key that are before this column.
        let usable = if self.filters.is_empty() {
            1
        } else {
            usize::MAX
        };
        let indexes = keys.indexes.iter().map(|index| &index.parts);
        let all = indexes.chain([&keys.primary_key]);
        let mut parts = all.flat_map(|parts| parts.iter().take(usable));
        let is_indexed = self.is_changeable() && parts.any(|part| part.expr == expr);
        is_indexed.then(|| format!("{}.{expr}", self.stored.table.name))
    }

    /// Returns a scan that may omit the rows in which a projected column has none of `values`.
    ///
    /// # Errors
    /// If the storage fails, or the statement takes too long.
    pub fn with_values(&self, column: usize, values: &[ScalarValue]) -> Result<TableScan> {
        let mut scan = self.clone();
        if !self.is_changeable() {
            return Ok(scan);
        }
        let of = self.schema.field(column).data_type();
        let values = values.iter().filter_map(|value| match of.is_integer() {
            // Skip integers that do not fit into the column, because they match no row.
            true => value.cast_to(of).ok(),
            false => Some(value.clone()),
        });
        let values = values.map(lit).collect();
        scan.filters
            .push(self.column(column).in_list(values, false));
        let mut found = self.stored.path(&scan.filters)?;
        let known = &self.path;
        if known.index.is_some() {
            // A path from an index has one range for each row. Choosing the shorter path instead
            // would reveal the number of hidden rows.
            let rows = &mut scan.path.path.ranges;
            rows.retain(|row| contain(&found.path.ranges, &row.start));
        } else if !self.stored.is_whole(&found.path) {
            if known.path.direction == Direction::Reverse {
                found.path = found.path.reversed();
            }
            scan.path = found;
        }
        Ok(scan)
    }

    /// Returns a projected column as filters refer to it.
    fn column(&self, column: usize) -> Expr {
        Expr::Column(Column::new_unqualified(self.schema.field(column).name()))
    }

    fn reversed(&self) -> TableScan {
        let order = key_order(&self.stored.table, &self.projection, Direction::Reverse);
        TableScan {
            path: OrderedPath {
                path: self.path.path.reversed(),
                ..self.path.clone()
            },
            properties: properties(&self.schema, order),
            ..self.clone()
        }
    }

    fn reader(&self) -> Result<Reader> {
        Reader::new(
            Arc::clone(&self.stored.read),
            self.stored.access.clone(),
            self.projection.clone(),
            self.path.path.clone(),
            self.limit,
            Arc::clone(&self.schema),
        )
    }
}

fn properties(schema: &SchemaRef, order: Vec<PhysicalSortExpr>) -> Arc<PlanProperties> {
    let equivalences = match order.is_empty() {
        true => EquivalenceProperties::new(Arc::clone(schema)),
        false => EquivalenceProperties::new_with_orderings(Arc::clone(schema), [order]),
    };
    Arc::new(PlanProperties::new(
        equivalences,
        Partitioning::UnknownPartitioning(1),
        EmissionType::Incremental,
        Boundedness::Bounded,
    ))
}

/// Returns the sort order of the scan. It consists of the first columns of the primary key, up to
/// the first one that is not projected or whose keys sort differently than its values in SQL.
fn key_order(table: &Table, projection: &[usize], direction: Direction) -> Vec<PhysicalSortExpr> {
    let descending = direction == Direction::Reverse;
    // Keys contain no NULLs, so NULLS FIRST and NULLS LAST mean the same. Claim the default of
    // ORDER BY, so that DataFusion recognises the order.
    let options = SortOptions {
        descending,
        nulls_first: descending,
    };
    let mut order = Vec::new();
    for id in &table.primary_key {
        let at = projection
            .iter()
            .position(|at| table.columns[*at].id == *id);
        let Some((at, column)) = at.map(|at| (at, &table.columns[projection[at]])) else {
            break;
        };
        if !convert::sorts_like_keys(column.data_type) {
            break;
        }
        let expr: Arc<dyn PhysicalExpr> = Arc::new(PhysicalColumn::new(&column.name, at));
        order.push(PhysicalSortExpr::new(expr, options));
    }
    order
}

impl fmt::Debug for TableScan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_as(DisplayFormatType::Default, f)
    }
}

impl DisplayAs for TableScan {
    fn fmt_as(&self, _format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let columns: Vec<&str> = self
            .schema
            .fields()
            .iter()
            .map(|field| field.name().as_str())
            .collect();
        write!(
            f,
            "TableScan: table={}, columns=[{}]",
            self.stored.table.qualified_name(),
            columns.join(", ")
        )?;
        if let Some(index) = &self.path.index {
            write!(f, ", index={index}")?;
        }
        let path = &self.path.path;
        match self.is_whole() {
            true => f.write_str(", all_rows")?,
            // An index has also found hidden rows, whose number must stay secret.
            false if self.stored.access.filter().is_some() => f.write_str(", some_rows")?,
            false => write!(f, ", key_ranges={}", path.ranges.len())?,
        }
        if path.direction == Direction::Reverse {
            f.write_str(", reverse")?;
        }
        match self.limit {
            Some(limit) => write!(f, ", limit={limit}"),
            None => Ok(()),
        }
    }
}

impl ExecutionPlan for TableScan {
    operator_without_expressions!();

    fn name(&self) -> &str {
        "TableScan"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn with_new_children(
        self: Arc<Self>,
        _children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn fetch(&self) -> Option<usize> {
        self.limit
    }

    fn with_fetch(&self, limit: Option<usize>) -> Option<Arc<dyn ExecutionPlan>> {
        Some(Arc::new(TableScan {
            limit,
            ..self.clone()
        }))
    }

    fn try_pushdown_sort(
        &self,
        order: &[PhysicalSortExpr],
    ) -> Result<SortOrderPushdownResult<Arc<dyn ExecutionPlan>>> {
        let keys = key_order(&self.stored.table, &self.projection, Direction::Reverse);
        let is_reverse = order.len() <= keys.len()
            && order.iter().zip(&keys).all(|(wanted, key)| {
                wanted.options.descending && wanted.expr.as_ref() == key.expr.as_ref()
            });
        Ok(match is_reverse && self.is_changeable() {
            true => SortOrderPushdownResult::Exact {
                inner: Arc::new(self.reversed()),
            },
            false => SortOrderPushdownResult::Unsupported,
        })
    }

    fn execute(
        &self,
        partition: usize,
        _context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        if partition != 0 {
            return internal_err!("a table scan has one partition, not {partition}");
        }
        let batches = futures::stream::try_unfold((self.reader()?, true), |(mut reader, first)| {
            async move {
                if !first {
                    // Reading has no other await point, so give other tasks a chance to run here.
                    tokio::task::yield_now().await;
                }
                let batch = reader.next_batch()?;
                Ok(batch.map(|batch| (batch, (reader, false))))
            }
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(
            Arc::clone(&self.schema),
            batches,
        )))
    }
}
