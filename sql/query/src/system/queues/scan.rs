//! Reads a table about consumer groups with options in batches, one group after the other.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::Session as DataFusionSession;
use datafusion::common::{DataFusionError, Result};
use datafusion::datasource::{TableProvider, TableType};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use sql_catalog::catalog::{Catalog, queues};
use sql_catalog::failure::Failure;
use sql_catalog::work;
use storage::{Read, Snapshot};
use types::queue::GroupOptions;
use types::schema::Topic;
use types::value::Value;

use super::filters::Wanted;
use crate::corrections::failure::boxed;
use crate::system::rows::{Builder, Columns, schema_of};

/// Maximum number of records that are read from a part at once. A batch ends when it has as many
/// rows, or has read as many parts.
pub const BATCH_RECORDS_MAX: usize = 256;

/// A consumer group with options.
#[derive(Clone)]
pub struct Queue {
    pub topic: Arc<Topic>,
    pub group: String,
    pub options: Arc<GroupOptions>,
}

/// The state that a query reads.
#[derive(Clone)]
pub struct Source {
    pub read: Arc<dyn Snapshot>,
    pub catalog: Catalog,
    /// False if the query uses none of [`QueueRows::COSTLY`], which may then be NULL.
    pub has_costly: bool,
}

/// The rows that a table has for each group.
pub trait QueueRows: Clone + Send + Sync + 'static {
    /// Consecutive records of one group.
    type Part: Clone + Send + Sync + 'static;

    /// The columns of the table.
    const COLUMNS: Columns;
    /// The names of those that take long to compute.
    const COSTLY: &'static [&'static str];

    /// Returns parts that together have each wanted row of a group once.
    fn parts(&self, queue: &Queue, wanted: &Wanted) -> VecDeque<Self::Part>;

    /// Adds the rows of the first [`BATCH_RECORDS_MAX`] records of a part. Returns the rest of the
    /// part, if there is any.
    fn read(
        &self,
        source: &Source,
        queue: &Queue,
        part: Self::Part,
        rows: &mut Vec<Vec<Value>>,
    ) -> Result<Option<Self::Part>, Failure>;
}

/// A table, or the rows of it that remain to be read.
#[derive(Clone)]
pub struct QueueScan<T: QueueRows> {
    table: T,
    source: Source,
    schema: SchemaRef,
    wanted: Wanted,
    /// The groups that are not completely read.
    queues: VecDeque<Queue>,
    /// The rest of the first group, once it has been begun.
    parts: Option<VecDeque<T::Part>>,
}

impl<T: QueueRows> QueueScan<T> {
    /// Returns the table in a snapshot.
    pub fn provider(
        table: T,
        read: &Arc<dyn Snapshot>,
        catalog: &Catalog,
    ) -> Arc<dyn TableProvider> {
        Arc::new(QueueScan {
            table,
            source: Source {
                read: Arc::clone(read),
                catalog: catalog.clone(),
                has_costly: true,
            },
            schema: schema_of(T::COLUMNS),
            wanted: Wanted::default(),
            queues: VecDeque::new(),
            parts: None,
        })
    }

    fn wanted_queues(&self) -> Result<VecDeque<Queue>, Failure> {
        let (read, catalog): (&dyn Read, _) = (&*self.source.read, &self.source.catalog);
        let mut topics = Vec::new();
        match &self.wanted.topics {
            Some(names) => {
                for name in names {
                    topics.extend(catalog.topic_qualified(read, name)?);
                }
            }
            None => topics = catalog.all_topics(read)?,
        }
        let (mut found, groups) = (VecDeque::new(), self.wanted.groups.as_ref());
        for topic in topics.iter().filter(|topic| topic.record.has_queue_keys) {
            for queue in queues(read, Some(topic.record.id))? {
                work::step(1)?;
                if groups.is_none_or(|groups| groups.contains(&queue.group)) {
                    found.push_back(Queue {
                        topic: Arc::clone(&topic.record),
                        group: queue.group,
                        options: queue.options,
                    });
                }
            }
        }
        Ok(found)
    }

    /// Returns the rows of the next records, which may be none, or `None` at the end.
    fn next_rows(&mut self) -> Result<Option<Builder>, Failure> {
        let Some(queue) = self.queues.front() else {
            return Ok(None);
        };
        let mut parts = match self.parts.take() {
            Some(parts) => parts,
            None => self.table.parts(queue, &self.wanted),
        };
        let mut batch = Builder::new(T::COLUMNS);
        for _ in 0..BATCH_RECORDS_MAX {
            let Some(part) = parts.pop_front() else {
                break;
            };
            work::step(1)?;
            if let Some(rest) = self
                .table
                .read(&self.source, queue, part, &mut batch.rows)?
            {
                parts.push_front(rest);
                break;
            }
            if batch.rows.len() >= BATCH_RECORDS_MAX {
                break;
            }
        }
        if parts.is_empty() {
            self.queues.pop_front();
        } else {
            self.parts = Some(parts);
        }
        Ok(Some(batch))
    }

    async fn plan_scan(
        &self,
        _state: &dyn DataFusionSession,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let is_costly = |at: &usize| T::COSTLY.contains(&T::COLUMNS[*at].0);
        let mut rest = self.clone();
        rest.source.has_costly = projection.is_none_or(|columns| columns.iter().any(is_costly));
        rest.wanted = Wanted::of(filters);
        rest.queues = rest.wanted_queues().map_err(boxed)?;
        let streams: Vec<Arc<dyn PartitionStream>> = vec![Arc::new(rest)];
        let schema = Arc::clone(&self.schema);
        let scan = StreamingTableExec::try_new(schema, streams, projection, [], false, limit);
        Ok(Arc::new(scan?))
    }
}

impl<T: QueueRows> fmt::Debug for QueueScan<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("QueueScan")
    }
}

impl<T: QueueRows> TableProvider for QueueScan<T> {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(
        &self,
        filters: &[&Expr],
    ) -> Result<Vec<TableProviderFilterPushDown>> {
        let support = |filter: &&Expr| match Wanted::of([*filter]) == Wanted::default() {
            true => TableProviderFilterPushDown::Unsupported,
            false => TableProviderFilterPushDown::Inexact,
        };
        Ok(filters.iter().map(support).collect())
    }

    sql_functions::scan_of!(QueueScan<T>, T: QueueRows);
}

impl<T: QueueRows> PartitionStream for QueueScan<T> {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let batches = futures::stream::try_unfold(self.clone(), |mut rest| async move {
            // Reading has no other await point, so give other tasks a chance to run here.
            tokio::task::yield_now().await;
            let rows = rest.next_rows().map_err(boxed)?;
            let batch = rows.map(Builder::batch).transpose()?;
            Ok::<_, DataFusionError>(batch.map(|batch| (batch, rest)))
        });
        let schema = Arc::clone(&self.schema);
        Box::pin(RecordBatchStreamAdapter::new(schema, batches))
    }
}
