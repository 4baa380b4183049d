//! Runs SELECT through DataFusion, on one snapshot.
//!
//! All queries share the configuration of DataFusion and a memory limit. Each query looks names up
//! in a [`super::context`] of its own, and stops when its future is dropped. Queries cannot access
//! files: no function reads a table from a file. Only operators write to disk, if they run out of
//! memory, see [`super::disk`].

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::DataFusionError;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datafusion::execution::{SessionState, SessionStateBuilder, TaskContext};
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::prelude::SessionConfig;
use sql_catalog::answer::{ResultColumn, Rows};
use sql_catalog::catalog::Catalog;
use sql_catalog::failure::Result;
use sql_catalog::session::{Entropy, Param, Session};
use sql_catalog::work;
use sql_functions::bounded;
use sql_functions::lists::paths::PathSyntax;
use sql_functions::values::{convert, enums, lists, wire_types};
use sqlparser::ast;
use storage::Snapshot;
use types::SqlState;
use types::erased::Erased;
use types::ids::TableId;
use types::limits::RESULT_MAX_BYTES;
use types::value::Value;

use super::guards::checkpoints;
use super::guards::disk::QueryDisk;
use super::guards::memory::QueryMemory;
use super::guards::sorted_joins::SortJoins;
use super::system::SystemFacts;
use super::tables::keys::KeyCache;
use crate::corrections::failure::{Phase, failure};
use crate::corrections::rewrite::composite_syntax::CompositeSyntax;
use crate::corrections::rewrite::dependencies::IndependentColumns;
use crate::corrections::rewrite::inferred_params::InferredParams;
use crate::corrections::rewrite::interval_syntax::IntervalSyntax;
use crate::corrections::rewrite::json_syntax::JsonSyntax;
use crate::corrections::rewrite::lateral_subqueries::MarkLateral;
use crate::corrections::rewrite::numerics::NumericSyntax;
use crate::corrections::rewrite::{logical_rules, ordering};
use crate::corrections::syntax::repeated_columns::RepeatedColumns;
use crate::corrections::syntax::{params, result_names};
use crate::direct::kept::Kept;
use crate::direct::program::Program;
use crate::limits::{QUERY_MERGE_BYTES, RESULT_ROWS_MAX};
use crate::select::exact_types;
use crate::select::param_type::Described;
use crate::select::shapes::Shapes;
use crate::tables::join_lookups::LookUpJoins;
use crate::writes::with_tables::WithTables;

/// Stored rows by their keys, as they were before they joined a set. `None` if a row did not exist.
pub type EarlierRows = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// Number of rows in the batches that DataFusion's operators exchange.
const BATCH_ROWS: usize = 8_192;

/// Evaluates SQL. Clones share all state.
#[derive(Clone)]
pub struct QueryEngine {
    pub(super) facts: Arc<dyn SystemFacts>,
    pub(super) entropy: Arc<dyn Entropy>,
    pub(super) catalog: Catalog,
    pub(super) keys: Erased<KeyCache>,
    pub(super) shapes: Erased<Shapes>,
    pub(super) programs: Erased<Kept<Program>>,
    pub(super) described: Erased<Kept<Described>>,
    pub(super) state: Erased<SessionState>,
    pub(super) memory: Arc<QueryMemory>,
    /// The names that the WITH clause defines in a statement that changes rows.
    pub(super) with: Erased<WithTables>,
    /// The tables whose rows the query locks.
    pub(super) locked: Vec<TableId>,
    /// The sets of policies have these rows instead of the present ones.
    pub(super) earlier: Arc<EarlierRows>,
    disk: Option<Disk>,
}

/// The disk space of an engine, and DataFusion's configuration for joins that use it.
#[derive(Clone)]
struct Disk {
    space: QueryDisk,
    /// The configuration for plans whose joins can write to disk. None if the engine already uses
    /// it.
    sorted_joins: Option<Erased<SessionState>>,
}

impl QueryEngine {
    /// Creates an engine that writes nothing to disk.
    ///
    /// # Panics
    /// If DataFusion refuses its configuration.
    pub fn new(facts: Arc<dyn SystemFacts>, entropy: Arc<dyn Entropy>) -> QueryEngine {
        QueryEngine {
            facts,
            entropy,
            catalog: Catalog::new(),
            keys: Erased::default(),
            shapes: Erased::default(),
            programs: Erased::default(),
            described: Erased::default(),
            state: Erased::new(session_state(ordering::rules())),
            memory: Arc::default(),
            with: Erased::default(),
            locked: Vec::new(),
            earlier: Arc::default(),
            disk: None,
        }
    }

    /// Lets queries use disk space when they run out of memory.
    #[must_use]
    pub fn with_disk(self, space: QueryDisk) -> QueryEngine {
        let mut rules = ordering::rules();
        rules.insert(0, Arc::new(SortJoins));
        let disk = Disk {
            space,
            sorted_joins: Some(Erased::new(session_state(rules))),
        };
        QueryEngine {
            disk: Some(disk),
            ..self
        }
    }

    /// Returns an engine whose joins can write to disk, for queries whose joins do not fit into
    /// memory. Returns None if there is no disk space, or if this engine already plans such joins.
    pub(super) fn with_sorted_joins(&self) -> Option<QueryEngine> {
        let disk = self.disk.as_ref()?;
        Some(QueryEngine {
            state: disk.sorted_joins.clone()?,
            disk: Some(Disk {
                space: disk.space.clone(),
                sorted_joins: None,
            }),
            ..self.clone()
        })
    }

    /// Returns an engine whose queries can also use the names in `tables`.
    #[must_use]
    pub fn with_tables(&self, tables: WithTables) -> QueryEngine {
        QueryEngine {
            with: Erased::new(tables),
            ..self.clone()
        }
    }

    /// Returns an engine for a query that locks the rows of these tables.
    pub(super) fn with_locked(&self, locked: Vec<TableId>) -> QueryEngine {
        QueryEngine {
            locked,
            ..self.clone()
        }
    }

    /// Returns an engine whose policies have the sets from before these rows joined them.
    #[must_use]
    pub fn with_earlier(&self, earlier: Arc<EarlierRows>) -> QueryEngine {
        QueryEngine {
            earlier,
            ..self.clone()
        }
    }

    /// Returns an engine that shares nothing with this one that was read from a state.
    #[must_use]
    pub fn with_empty_caches(&self) -> QueryEngine {
        QueryEngine {
            catalog: Catalog::new(),
            keys: Erased::default(),
            shapes: Erased::default(),
            programs: Erased::default(),
            described: Erased::default(),
            ..self.clone()
        }
    }

    /// Returns the catalog in which the engine looks names up.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Returns the source of facts that only other crates can find.
    pub fn facts(&self) -> &dyn SystemFacts {
        &*self.facts
    }

    /// Runs a query and returns its rows.
    ///
    /// # Errors
    /// - `TABLE_NOT_FOUND`, `PERMISSION_DENIED` or `INVALID_PARAMETER`.
    /// - `INVALID_SQL` if the query cannot be planned.
    /// - `SQL_EXECUTION_ERROR` if the query fails while it runs, or if its result exceeds
    ///   [`RESULT_ROWS_MAX`] or [`RESULT_MAX_BYTES`].
    pub async fn select(
        &self,
        read: Arc<dyn Snapshot>,
        query: &ast::Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Rows> {
        params::check_count(params::highest(query)?, params)?;
        if let Some(rows) = self.few_rows(&read, query, session, params)? {
            return Ok(rows);
        }
        Box::pin(self.query(read, query, session, params)).await
    }

    /// Answers a query that reaches few rows. Returns `None` if DataFusion must run it.
    pub(super) fn few_rows(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &ast::Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Option<Rows>> {
        match self.lookup(read, query, session, params)? {
            None => self.direct(read, query, session, params),
            found => Ok(found),
        }
    }

    /// Same as [`QueryEngine::select`], but always uses DataFusion.
    pub(super) async fn query(
        &self,
        read: Arc<dyn Snapshot>,
        query: &ast::Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Rows> {
        work::long()?;
        let planned = self.plan_query(&read, query, session, params).await?;
        let columns = result_columns(&planned.logical, query);
        self.run(planned.logical, planned.physical, columns, session.user)
            .await
    }

    /// Returns the columns of a query's result without running the query.
    ///
    /// # Errors
    /// The errors of [`QueryEngine::select`], if planning fails.
    pub async fn columns(
        &self,
        read: Arc<dyn Snapshot>,
        query: &ast::Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Vec<ResultColumn>> {
        work::long()?;
        let planned = self.plan_query(&read, query, session, params).await?;
        Ok(result_columns(&planned.logical, query))
    }

    /// Runs a query and collects its rows. `physical` is the physical plan of `logical`.
    pub(super) async fn run(
        &self,
        logical: LogicalPlan,
        physical: Arc<dyn ExecutionPlan>,
        columns: Vec<ResultColumn>,
        user: &str,
    ) -> Result<Rows> {
        let mut batches = self.start(logical, physical, user)?;
        let mut collector = Collector {
            columns,
            rows: Vec::new(),
            bytes: 0,
            memory: MemoryConsumer::new("result").register(&self.memory.of(user)),
        };
        while let Some(batch) = batches.next().await? {
            collector.add(&batch)?;
        }
        Ok(Rows {
            columns: collector.columns.into(),
            rows: collector.rows,
        })
    }

    /// Returns the context for running a query of this user.
    pub(super) fn task(&self, user: &str) -> Arc<TaskContext> {
        let mut runtime = RuntimeEnv {
            memory_pool: self.memory.of(user),
            ..RuntimeEnv::clone(self.state.runtime_env())
        };
        if let Some(disk) = &self.disk {
            runtime.disk_manager = disk.space.of(user);
        }
        checkpoints::task_context(self.state.config().clone(), Arc::new(runtime))
    }
}

/// Returns the configuration of DataFusion. `rules` optimize physical plans.
fn session_state(mut rules: Vec<Arc<dyn PhysicalOptimizerRule + Send + Sync>>) -> SessionState {
    rules.push(Arc::new(LookUpJoins));
    let no_disk = DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled);
    let runtime = RuntimeEnvBuilder::new()
        .with_disk_manager_builder(no_disk)
        .build_arc()
        .expect("a runtime without a disk can always be created");
    let mut config = SessionConfig::new()
        .with_target_partitions(1)
        .with_batch_size(BATCH_ROWS)
        .with_information_schema(false)
        .with_create_default_catalog_and_schema(false);
    let options = config.options_mut();
    options.sql_parser.map_string_types_to_utf8view = false;
    options.sql_parser.enable_subquery_sort_elimination = false;
    // Skip the comparison of the logical with the physical schema. It would fail for correct plans,
    // because casts keep the metadata of columns in only one of them.
    options.execution.skip_physical_aggregate_schema_check = true;
    // This optimization of ORDER BY … LIMIT over groups finds the sorted column by its name. For
    // `lower(name) AS name`, it would keep the groups with the smallest original names.
    options.optimizer.enable_topk_aggregation = false;
    options.execution.sort_spill_reservation_bytes = QUERY_MERGE_BYTES;
    let mut state = SessionStateBuilder::new()
        .with_config(config)
        .with_runtime_env(runtime)
        // The first planner that knows an expression plans it. DataFusion's planners come last,
        // because they accept subscripts of any type.
        .with_expr_planners(vec![
            Arc::new(checkpoints::PlannerCheckpoint),
            Arc::new(InferredParams),
            Arc::new(CompositeSyntax),
            Arc::new(PathSyntax),
            Arc::new(NumericSyntax),
            Arc::new(JsonSyntax),
            Arc::new(IntervalSyntax),
        ])
        .with_relation_planners(vec![
            Arc::new(MarkLateral),
            Arc::new(IndependentColumns),
            Arc::new(RepeatedColumns),
        ])
        .with_default_features()
        .with_optimizer_rules(checkpoints::optimizer_rules(logical_rules::all()))
        .with_physical_optimizer_rules(rules)
        .build();
    bounded::remove_unbounded(&mut state);
    state
}

impl std::fmt::Debug for QueryEngine {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("QueryEngine")
    }
}

/// Returns the columns of a plan's result, with the planner's names.
pub(super) fn plan_columns(plan: &LogicalPlan) -> Vec<ResultColumn> {
    let fields = plan.schema().fields().iter();
    let mut columns: Vec<ResultColumn> = fields.map(column_of).collect();
    exact_types::add(&mut columns, plan);
    columns
}

/// Returns the column of a result that has the values of this field.
pub(super) fn column_of(field: &FieldRef) -> ResultColumn {
    let column = ResultColumn {
        is_float: convert::is_float(field),
        flags: convert::flags(field),
        pg_type: wire_types::of(field),
        enum_type: enums::of(field)
            .or_else(|| lists::enum_of(field))
            .map(Arc::new),
        is_record: [convert::RECORD, convert::PASSED_RECORD]
            .iter()
            .any(|tag| convert::has_tag(field, tag)),
        ..ResultColumn::new(field.name(), lists::data_type(field))
    };
    column.with_char_length(convert::char_length(field))
}

/// Returns the columns of a query's result. `plan` is its logical plan.
pub(super) fn result_columns(plan: &LogicalPlan, query: &ast::Query) -> Vec<ResultColumn> {
    let mut columns = plan_columns(plan);
    let mut names: Vec<String> = columns.iter().map(|column| column.name.clone()).collect();
    result_names::rename(query, &mut names);
    for (column, name) in columns.iter_mut().zip(names) {
        column.name = name;
    }
    columns
}

/// Collects the rows of a result and enforces its limits.
struct Collector {
    columns: Vec<ResultColumn>,
    rows: Vec<Vec<Value>>,
    /// Approximate size of the rows in a response, in bytes.
    bytes: usize,
    /// Counts the memory of the rows. Small values take more memory than space in a response, so
    /// `bytes` alone does not limit it.
    memory: MemoryReservation,
}

impl Collector {
    fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        if self.rows.len() + batch.num_rows() > RESULT_ROWS_MAX {
            return Err(too_large(format!("has more than {RESULT_ROWS_MAX} rows")));
        }
        let first = self.rows.len();
        let width = self.columns.len();
        let row_bytes = size_of::<Vec<Value>>() + width * size_of::<Value>();
        self.memory
            .try_grow(batch.num_rows() * row_bytes)
            .map_err(|error| failure(error, Phase::Running))?;
        self.rows
            .resize_with(first + batch.num_rows(), || Vec::with_capacity(width));
        for (column, array) in self.columns.iter().zip(batch.columns()) {
            let values = convert::to_values(array, column.data_type)
                .map_err(|error: DataFusionError| failure(error, Phase::Running))?;
            for (row, value) in self.rows[first..].iter_mut().zip(values) {
                self.bytes += response_bytes(&value);
                row.push(value);
            }
            // Check after each column, because many columns may repeat the same large value.
            if self.bytes > RESULT_MAX_BYTES {
                return Err(too_large(format!(
                    "is larger than {RESULT_MAX_BYTES} bytes"
                )));
            }
        }
        Ok(())
    }
}

fn too_large(how: String) -> sql_catalog::failure::Failure {
    SqlState::LimitExceeded
        .failed(format!("the result {how}; add a LIMIT"))
        .into()
}

/// Returns the approximate size of a value in a response, in bytes.
fn response_bytes(value: &Value) -> usize {
    match value {
        Value::Null | Value::Boolean(_) | Value::SmallInt(_) | Value::Int(_) => 6,
        Value::Text(text) | Value::Json(text) | Value::File(text) => text.len() + 3,
        Value::Numeric(number) => number.as_str().len() + 3,
        Value::Array(elements) => 2 + elements.iter().map(response_bytes).sum::<usize>(),
        // A response contains bytes as an array of numbers.
        Value::Bytes(bytes) => bytes.len() * 4 + 3,
        _ => 24 + value.text_bytes(),
    }
}
