//! The operator that reads a stored table. It chooses its keys only when it runs, because a join
//! may have added filters by then.

use std::collections::HashSet;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::Expr;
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
use storage::{Direction, KeyRange};
use types::schema::Table;

use super::access_paths::{AccessPath, Choices, all_keys};
use super::index_order::{Order, Ordered};
use super::keys::KeyPart;
use super::ordered_cursor::{OrderedCursor, Places};
use super::provider::StoredTable;
use super::ranges;
use super::reader::{FoundRow, Reader, Span};
use super::search::nearest::{Approach, Nearest};
use crate::corrections::failure::boxed;
use crate::limits::RANGES_MAX;

pub type Plan = Arc<dyn ExecutionPlan>;

/// The first rows that an operator above a scan needs.
#[derive(Debug, PartialEq, Eq, PartialOrd, Hash)]
pub struct First {
    pub order: Order,
    pub limit: usize,
    /// Set if the order is by the distance from this vector.
    pub vector: Option<Expr>,
}

/// The state of a query that reads a table in batches; see [`super::rounds`].
#[derive(Default)]
pub struct Progress {
    /// `None` before the first batch, and if no key has the order.
    pub cursor: Option<(OrderedCursor, Places)>,
    /// The value of [`First::vector`].
    pub vector: Option<ScalarValue>,
    /// Takes the place of the cursor if the order is by a distance.
    pub nearest: Option<Nearest>,
    /// Number of rows that the query has returned.
    pub found: usize,
    /// True if the scan has taken the batch of this round.
    pub is_taken: bool,
}

/// Locks the state. After a panic the query ends anyway.
pub fn lock(progress: &Mutex<Progress>) -> MutexGuard<'_, Progress> {
    progress.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The rows that a scan reads.
#[derive(Clone)]
pub enum Source {
    /// Those that may pass the filters, in the order of the primary key.
    Filters,
    /// Those on a span, in its order, which the query depends on. The names are those of indexes.
    Span(Span, Vec<String>),
    /// The same rows as [`Source::Filters`], unless the operator that has this value replaces it.
    First(Arc<First>),
    /// The next of the first rows.
    Batch(Arc<First>, Arc<Mutex<Progress>>),
    /// Those that may pass the filters and do not have these keys.
    Rest(Arc<HashSet<Vec<u8>>>),
    /// Exactly these rows.
    Found(Arc<Vec<FoundRow>>),
}

/// Scans a table.
#[derive(Clone)]
pub struct TableScan {
    pub(super) stored: StoredTable,
    /// The filters that determine the keys. Other operators evaluate them.
    pub(super) filters: Arc<[Expr]>,
    /// True if a join has added filters.
    is_narrowed: bool,
    /// Positions of the projected columns in the table.
    projection: Vec<usize>,
    is_reversed: bool,
    /// The keys for EXPLAIN, which shows the scan after each rule of the optimizer.
    shown: Arc<OnceLock<String>>,
    limit: Option<usize>,
    schema: SchemaRef,
    properties: Arc<PlanProperties>,
}

impl TableScan {
    pub(super) fn new(
        stored: &StoredTable,
        projection: Vec<usize>,
        filters: Vec<Expr>,
        limit: Option<usize>,
    ) -> Result<TableScan> {
        let schema = Arc::new(stored.schema.project(&projection)?);
        let order = match stored.source {
            Source::Filters => key_order(&stored.table, &projection, Direction::Forward),
            _ => Vec::new(),
        };
        Ok(TableScan {
            stored: stored.clone(),
            filters: filters.into(),
            is_narrowed: false,
            projection,
            is_reversed: false,
            shown: Arc::default(),
            limit,
            properties: properties(&schema, order),
            schema,
        })
    }

    /// Returns the scan in a plan whose first rows are wanted.
    pub(super) fn find<'p>(plan: &'p Plan, first: &Arc<First>) -> Option<&'p TableScan> {
        match plan.downcast_ref::<TableScan>() {
            Some(scan) => match &scan.stored.source {
                Source::First(own) if Arc::ptr_eq(own, first) => Some(scan),
                _ => None,
            },
            None => (plan.children().into_iter()).find_map(|input| TableScan::find(input, first)),
        }
    }

    /// Returns a plan with `new` in the place of this scan.
    pub(super) fn replace(&self, plan: &Plan, new: TableScan) -> Result<Plan> {
        let new: Plan = Arc::new(new);
        let replace = |node: Plan| {
            let scan = node.downcast_ref::<TableScan>();
            Ok(match scan.is_some_and(|scan| std::ptr::eq(scan, self)) {
                true => Transformed::yes(Arc::clone(&new)),
                false => Transformed::no(node),
            })
        };
        Arc::clone(plan).transform_up(replace).data()
    }

    /// Returns a scan of these rows.
    pub(super) fn with_source(&self, source: Source) -> TableScan {
        TableScan {
            stored: self.stored.with_source(source),
            ..self.clone()
        }
    }

    /// Returns a scan that may omit the rows that fail one of these filters.
    pub(super) fn narrowed(&self, filters: Vec<Expr>) -> TableScan {
        TableScan {
            filters: self.filters.iter().cloned().chain(filters).collect(),
            is_narrowed: true,
            ..self.clone()
        }
    }

    /// Returns true if further filters can change the rows: the scan has neither a limit nor
    /// certain rows.
    pub(super) fn is_changeable(&self) -> bool {
        !matches!(self.stored.source, Source::Span(..) | Source::Found(_)) && self.limit.is_none()
    }

    /// Returns the access paths that may find fewer rows than the table has.
    pub(super) fn paths(&self) -> Result<Vec<AccessPath<'_>>> {
        let choices = Choices::new(&self.stored.access, &self.stored.keys, &self.filters);
        Ok(choices.map_err(boxed)?.helpful())
    }

    /// Returns the access paths that have an order.
    pub(super) fn ordered(&self, filters: &[Expr], order: &Order) -> Result<Option<Ordered<'_>>> {
        Ordered::new(&self.stored.access, &self.stored.keys, filters, order).map_err(boxed)
    }

    /// Returns the index that has the order, if that is by a distance.
    fn approach<'a>(&'a self, first: &'a First) -> Result<Option<Approach<'a>>> {
        let (Some(_), Order::By(terms)) = (&first.vector, &first.order) else {
            return Ok(None);
        };
        let StoredTable { access, keys, .. } = &self.stored;
        Approach::new(access, keys, &self.filters, &terms[0]).map_err(boxed)
    }

    /// Returns the number of rows that the query needs, if the scan returns only a batch.
    pub(super) fn batch(&self) -> Result<Option<usize>> {
        let Source::Batch(first, progress) = &self.stored.source else {
            return Ok(None);
        };
        if self.approach(first)?.is_some() {
            // Even the first row costs a pass over all codes.
            return Ok(Some(first.limit.max(RANGES_MAX / 2)));
        }
        let has_cursor = lock(progress).cursor.is_some();
        let has_order = has_cursor || self.ordered(&self.filters, &first.order)?.is_some();
        Ok(has_order.then_some(first.limit))
    }

    /// Returns true if the scan has no keys for its filters. With `counts_policies`, it must have
    /// none for its policies either.
    pub(super) fn is_whole(&self, counts_policies: bool) -> Result<bool> {
        if self.is_narrowed || !self.is_changeable() || self.batch()?.is_some() {
            return Ok(false);
        }
        let StoredTable { access, keys, .. } = &self.stored;
        let filters = match counts_policies {
            true => ranges::with_policies(access, &self.filters),
            false => self.filters.to_vec(),
        };
        let choices = Choices::new(access, keys, &filters).map_err(boxed)?;
        Ok(choices.helpful().is_empty())
    }

    /// Returns the name of a part of a key, with that of its table, if the scan can find rows by
    /// its values.
    pub(super) fn indexed_name(&self, part: &KeyPart) -> Option<String> {
        // Filters may determine the parts of a key that are before this one.
        let has_filters = !self.filters.is_empty() || self.stored.access.filter().is_some();
        let mut first = all_keys(&self.stored.keys).filter_map(|(_, parts)| parts.first());
        let name = || format!("{}.{}", self.stored.table.name, part.expr);
        (has_filters || first.any(|of| of.expr == part.expr)).then(name)
    }

    /// Returns the keys of all rows that may pass the filters, and the indexes that found them.
    fn span(&self) -> Result<(Span, Vec<String>)> {
        let stored = &self.stored;
        if let Source::Span(span, indexes) = &stored.source {
            return Ok((span.clone(), indexes.clone()));
        }
        let found = ranges::row_ranges(&*stored.read, &stored.access, &stored.keys, &self.filters);
        let found = found.map_err(boxed)?;
        let span = Span::rows(found.ranges);
        Ok(match self.is_reversed {
            true => (span.reversed(), found.indexes),
            false => (span, found.indexes),
        })
    }

    /// Returns the next batch, or `None` if no key has the order.
    fn next_batch(&self, first: &First, progress: &mut Progress) -> Result<Option<Vec<FoundRow>>> {
        let read = &*self.stored.read;
        progress.is_taken = true;
        if let Some(vector) = progress.vector.take()
            && let Some(approach) = self.approach(first)?
        {
            let started = approach.start(read, &self.stored.access, &vector, first.limit);
            progress.nearest = started.map_err(boxed)?;
        }
        if first.vector.is_some() {
            let rows = progress.nearest.as_mut().map(|of| of.next_rows(read));
            return rows.transpose().map_err(boxed);
        }
        if progress.cursor.is_none()
            && let Some(ordered) = self.ordered(&self.filters, &first.order)?
            && let Some(cursor) = OrderedCursor::new(read, &self.stored.access, ordered)
        {
            let places = Places::new(read, &self.stored.access, &first.order).map_err(boxed)?;
            progress.cursor = Some((cursor, places));
        }
        let Some((cursor, places)) = &mut progress.cursor else {
            return Ok(None);
        };
        let rows = cursor.next_rows(read, places, progress.found, first.limit);
        rows.map(Some).map_err(boxed)
    }

    fn reader(&self) -> Result<Reader> {
        let found = match &self.stored.source {
            Source::Found(rows) => Some(Vec::clone(rows)),
            Source::Batch(first, progress) => self.next_batch(first, &mut lock(progress))?,
            _ => None,
        };
        let span = match found {
            Some(_) => Span::rows(Vec::new()),
            None => self.span()?.0,
        };
        let reader = Reader::new(
            Arc::clone(&self.stored.read),
            self.stored.access.clone(),
            self.projection.clone(),
            span,
            self.limit,
            Arc::clone(&self.schema),
        )?;
        Ok(match &self.stored.source {
            Source::Rest(skipped) => reader.without(Arc::clone(skipped)),
            _ => reader.starting_with(found.unwrap_or_default()),
        })
    }

    /// Returns the description of the keys for EXPLAIN. It may read indexes.
    fn keys_shown(&self) -> Result<String> {
        let named = |indexes: Vec<String>| -> String {
            let each = indexes.iter().map(|name| [", index=", name].concat());
            each.collect()
        };
        if let Source::First(first) = &self.stored.source
            && let Some(ordered) = self.ordered(&self.filters, &first.order)?
        {
            return Ok(named(ordered.indexes()) + ", first_rows");
        }
        if let Source::First(first) = &self.stored.source
            && let Some(approach) = self.approach(first)?
        {
            return Ok(named(AccessPath(vec![approach.lookup]).indexes()) + ", first_rows");
        }
        let ((span, indexes), access) = (self.span()?, &self.stored.access);
        let rows = match span.ranges == [KeyRange::prefix(&access.prefix())] {
            true => "all_rows".to_owned(),
            // An index has also found hidden rows, whose number must stay secret.
            false if access.filter().is_some() => "some_rows".to_owned(),
            false => format!("key_ranges={}", span.ranges.len()),
        };
        let direction = match span.direction {
            Direction::Forward => "",
            Direction::Reverse => ", reverse",
        };
        Ok(format!("{}, {rows}{direction}", named(indexes)))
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
        write!(f, "TableScan({})", self.stored.table.qualified_name())
    }
}

impl DisplayAs for TableScan {
    fn fmt_as(&self, _format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fields = self.schema.fields().iter();
        let columns: Vec<&str> = fields.map(|field| field.name().as_str()).collect();
        let table = self.stored.table.qualified_name();
        // If the statement has been stopped meanwhile, its next step reports that.
        let keys = self
            .shown
            .get_or_init(|| self.keys_shown().unwrap_or_default());
        let columns = columns.join(", ");
        write!(f, "TableScan: table={table}, columns=[{columns}]{keys}")?;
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

    fn children(&self) -> Vec<&Plan> {
        Vec::new()
    }

    fn with_new_children(self: Arc<Self>, _children: Vec<Plan>) -> Result<Plan> {
        Ok(self)
    }

    fn fetch(&self) -> Option<usize> {
        self.limit
    }

    fn with_fetch(&self, limit: Option<usize>) -> Option<Plan> {
        Some(Arc::new(TableScan {
            limit,
            ..self.clone()
        }))
    }

    fn try_pushdown_sort(
        &self,
        order: &[PhysicalSortExpr],
    ) -> Result<SortOrderPushdownResult<Plan>> {
        let keys = key_order(&self.stored.table, &self.projection, Direction::Reverse);
        let is_reverse = order.len() <= keys.len()
            && order.iter().zip(&keys).all(|(wanted, key)| {
                wanted.options.descending && wanted.expr.as_ref() == key.expr.as_ref()
            });
        if !is_reverse || self.limit.is_some() || !matches!(self.stored.source, Source::Filters) {
            return Ok(SortOrderPushdownResult::Unsupported);
        }
        let inner: Plan = Arc::new(TableScan {
            is_reversed: true,
            shown: Arc::default(),
            properties: properties(&self.schema, keys),
            ..self.clone()
        });
        Ok(SortOrderPushdownResult::Exact { inner })
    }

    fn execute(
        &self,
        partition: usize,
        _context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        if partition != 0 {
            return internal_err!("a table scan has one partition, not {partition}");
        }
        let start: (TableScan, Option<Reader>) = (self.clone(), None);
        let batches = futures::stream::try_unfold(start, |(scan, reader)| async move {
            let mut reader = match reader {
                Some(reader) => {
                    // Reading has no other await point, so give other tasks a chance to run here.
                    tokio::task::yield_now().await;
                    reader
                }
                None => scan.reader()?,
            };
            let batch = reader.next_batch()?;
            Ok(batch.map(|batch| (batch, (scan, Some(reader)))))
        });
        let schema = Arc::clone(&self.schema);
        Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
    }
}
