//! Reads `system.audit_log` in batches, so that a query reads no more lines than it needs. A filter
//! on the time narrows the range of lines, and so does `ORDER BY timestamp DESC` with a LIMIT.

use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::Session as DataFusionSession;
use datafusion::common::{DataFusionError, Result, ScalarValue};
use datafusion::datasource::{TableProvider, TableType};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::expr::{Between, Sort};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, TableProviderFilterPushDown};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use sql_catalog::audit::{self, Line};
use storage::{Direction, KeyRange, Read, Snapshot};
use types::command::AuditSection;
use types::ids::WallTimeUs;
use types::value::{DataType, Value};

use super::rows::{Builder, Columns, optional_text, schema_of};

/// The columns of the table.
pub const AUDIT_LOG: Columns = &[
    ("audit_id", DataType::Text),
    ("timestamp", DataType::Timestamp),
    ("actor_user_id", DataType::Text),
    ("action", DataType::Text),
    ("target", DataType::Text),
    ("details", DataType::Text),
    ("ip_address", DataType::Text),
    ("subject_user_id", DataType::Text),
];

/// Maximum number of lines in a batch.
const BATCH_LINES_MAX: usize = 1_024;
/// The column with the time of each line. The log is almost sorted by it.
const TIME: &str = "timestamp";

/// The audit log in a snapshot.
#[derive(Clone)]
pub struct AuditLog {
    read: Arc<dyn Snapshot>,
    schema: SchemaRef,
    /// Set if the query needs only this number of the newest lines.
    newest: Option<usize>,
}

impl AuditLog {
    /// Creates the table. It contains all lines that retention has kept.
    pub fn new(read: Arc<dyn Snapshot>) -> AuditLog {
        let schema = schema_of(AUDIT_LOG);
        AuditLog {
            read,
            schema,
            newest: None,
        }
    }

    /// Returns a table that has at least the first `limit` lines in this order, if it needs fewer
    /// lines than this one.
    pub fn first_by(&self, order: &[Sort], limit: usize) -> Option<AuditLog> {
        let is_time = |term: &Sort| term.expr.try_as_col().is_some_and(|of| of.name == TIME);
        let is_newest = order.first().is_some_and(|term| is_time(term) && !term.asc);
        is_newest.then(|| AuditLog {
            newest: Some(limit),
            ..self.clone()
        })
    }

    async fn plan_scan(
        &self,
        _state: &dyn DataFusionSession,
        projection: Option<&[usize]>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let mut wanted = filters.iter().map(times).fold(ALL_TIMES, intersect);
        if let Some(count) = self.newest
            && let Some(time) = time_of_newest(&*self.read, count).map_err(external)?
        {
            wanted = intersect(wanted, time..=WallTimeUs::MAX);
        }
        let mut ranges = Vec::new();
        for section in AuditSection::ALL {
            let range = match wanted == ALL_TIMES {
                true => audit::kept(&*self.read, section),
                false => audit::between(&*self.read, section, &wanted),
            };
            ranges.push((section, range.map_err(external)?));
        }
        let lines = Lines {
            read: Arc::clone(&self.read),
            schema: Arc::clone(&self.schema),
            ranges,
            batch_lines: limit.unwrap_or(usize::MAX).clamp(1, BATCH_LINES_MAX),
        };
        let schema = Arc::clone(&self.schema);
        let scan = StreamingTableExec::try_new(
            schema,
            vec![Arc::new(lines)],
            projection,
            [],
            false,
            limit,
        );
        Ok(Arc::new(scan?))
    }
}

/// Returns a time that at least `count` of the last lines have reached, unless there are fewer.
fn time_of_newest(read: &dyn Read, count: usize) -> storage::Result<Option<WallTimeUs>> {
    let mut times = Vec::new();
    for section in AuditSection::ALL {
        let mut range = audit::kept(read, section)?;
        let last = audit::positions(read, &range, Direction::Reverse).take(count);
        let Some((index, ordinal)) = last.last().transpose()? else {
            continue;
        };
        range.start = storage::keys::catalog::audit(section, index, ordinal);
        for line in audit::lines(read, &range) {
            times.push(line?.record.timestamp);
        }
    }
    times.sort_unstable();
    Ok(times.into_iter().nth_back(count.saturating_sub(1)))
}

impl fmt::Debug for AuditLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AuditLog")
    }
}

impl TableProvider for AuditLog {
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
        let support = |filter: &&Expr| match times(filter) == ALL_TIMES {
            true => TableProviderFilterPushDown::Unsupported,
            false => TableProviderFilterPushDown::Inexact,
        };
        Ok(filters.iter().map(support).collect())
    }

    sql_functions::scan_of!(AuditLog);
}

/// Reads the lines in a range of keys of each section, in log order.
#[derive(Clone)]
struct Lines {
    read: Arc<dyn Snapshot>,
    schema: SchemaRef,
    ranges: Vec<(AuditSection, KeyRange)>,
    batch_lines: usize,
}

impl fmt::Debug for Lines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Lines")
    }
}

impl PartitionStream for Lines {
    fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    fn execute(&self, _context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let batches = futures::stream::try_unfold((self.clone(), true), |(mut lines, first)| {
            async move {
                if !first {
                    // Reading has no other await point, so give other tasks a chance to run here.
                    tokio::task::yield_now().await;
                }
                let batch = lines.next_batch()?;
                Ok(batch.map(|batch| (batch, (lines, false))))
            }
        });
        let schema = Arc::clone(&self.schema);
        Box::pin(RecordBatchStreamAdapter::new(schema, batches))
    }
}

impl Lines {
    /// Returns the next batch, or None at the end.
    fn next_batch(&mut self) -> Result<Option<datafusion::arrow::array::RecordBatch>> {
        let mut batch = Builder::new(AUDIT_LOG);
        let mut last = None;
        for line in audit::merged(&*self.read, &self.ranges).take(self.batch_lines) {
            let line = line.map_err(external)?;
            last = Some((line.index, line.ordinal));
            batch.rows.push(row(line));
        }
        let Some((index, ordinal)) = last else {
            return Ok(None);
        };
        for (section, range) in &mut self.ranges {
            let next = storage::keys::catalog::audit(*section, index, ordinal + 1);
            if next > range.start {
                range.start = next;
            }
        }
        batch.batch().map(Some)
    }
}

fn row(
    Line {
        index,
        ordinal,
        record,
    }: Line,
) -> Vec<Value> {
    vec![
        Value::Text(format!("{index}-{ordinal}")),
        Value::Timestamp(record.timestamp),
        Value::Text(record.actor_user_id),
        Value::Text(record.action),
        Value::Text(record.target),
        Value::Text(record.details),
        optional_text(record.ip_address.as_deref()),
        optional_text(record.subject_user_id.as_deref()),
    ]
}

type Times = RangeInclusive<WallTimeUs>;

const ALL_TIMES: Times = WallTimeUs::MIN..=WallTimeUs::MAX;

/// Returns a range that contains all times that pass the filter, and maybe some that do not.
fn times(filter: &Expr) -> Times {
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match (&**left, op, &**right) {
            (left, Operator::And, right) => intersect(times(left), times(right)),
            (Expr::Column(column), op, Expr::Literal(value, _)) if column.name == TIME => {
                times_where(*op, value)
            }
            (Expr::Literal(value, _), op, Expr::Column(column)) if column.name == TIME => {
                op.swap().map_or(ALL_TIMES, |op| times_where(op, value))
            }
            _ => ALL_TIMES,
        },
        Expr::Between(Between {
            expr,
            negated: false,
            low,
            high,
        }) => match (&**expr, &**low, &**high) {
            (Expr::Column(column), Expr::Literal(low, _), Expr::Literal(high, _))
                if column.name == TIME =>
            {
                intersect(
                    times_where(Operator::GtEq, low),
                    times_where(Operator::LtEq, high),
                )
            }
            _ => ALL_TIMES,
        },
        _ => ALL_TIMES,
    }
}

fn times_where(op: Operator, value: &ScalarValue) -> Times {
    let ScalarValue::TimestampMicrosecond(Some(time), _) = value else {
        return ALL_TIMES;
    };
    match op {
        Operator::Eq => *time..=*time,
        Operator::Gt | Operator::GtEq => *time..=WallTimeUs::MAX,
        Operator::Lt | Operator::LtEq => WallTimeUs::MIN..=*time,
        _ => ALL_TIMES,
    }
}

fn intersect(a: Times, b: Times) -> Times {
    *a.start().max(b.start())..=*a.end().min(b.end())
}

fn external(error: storage::Error) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}
