//! EXPLAIN: shows the plan of a query.

use std::sync::Arc;
use std::time::Instant;

use datafusion::common::DataFusionError;
use datafusion::logical_expr::LogicalPlanBuilder;
use datafusion::physical_plan::{ExecutionPlan, displayable, execute_stream};
use futures::TryStreamExt;
use serde_json::{Value as Json, json};
use sql_catalog::answer::{ResultColumn, Rows};
use sql_catalog::failure::Result;
use sql_catalog::session::{Param, Session};
use sql_catalog::work;
use sql_syntax::statement::ExplainOptions;
use sqlparser::ast;
use storage::Snapshot;
use types::value::{DataType, Value};

use crate::corrections::failure::{Phase, failure};
use crate::corrections::syntax::{params, result_names};
use crate::engine::{QueryEngine, plan_columns};
use crate::guards::checkpoints;
use crate::planning::PlannedQuery;

impl QueryEngine {
    /// Returns the plan of a query, in the columns `plan_type` and `plan`, or as JSON in the form
    /// of PostgreSQL.
    ///
    /// # Errors
    /// The errors of [`QueryEngine::select`].
    pub async fn explain(
        &self,
        read: Arc<dyn Snapshot>,
        query: &ast::Query,
        session: &Session<'_>,
        params: &[Param],
        options: ExplainOptions,
    ) -> Result<Rows> {
        if options.as_json && !options.runs {
            let plan = self.plan_as_json(read, query, session, params).await?;
            return Ok(plan_as_rows(&json!({ "Plan": plan })));
        }
        let planned = self.planned(&read, query, session, params).await?;
        if options.runs {
            return self.analyze(planned, session.user, options.as_json).await;
        }
        let planning = |error| failure(error, Phase::Planning);
        let explained = LogicalPlanBuilder::from(planned.logical)
            .explain(false, false)
            .and_then(LogicalPlanBuilder::build)
            .map_err(planning)?;
        let physical = self.physical_plan(&explained).await.map_err(planning)?;
        let columns = plan_columns(&explained);
        let run = self.run(explained, physical, columns, session.user);
        let mut rows = run.await?;
        for value in rows.rows.iter_mut().flatten() {
            if let Value::Text(text) = value {
                *text = result_names::without_numbers(text);
            }
        }
        Ok(rows)
    }

    /// Returns the plan of a query as a JSON object in the form of PostgreSQL.
    ///
    /// # Errors
    /// The errors of [`QueryEngine::select`], if planning fails.
    pub async fn plan_as_json(
        &self,
        read: Arc<dyn Snapshot>,
        query: &ast::Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Json> {
        let planned = self.planned(&read, query, session, params).await?;
        Ok(node(&planned.physical))
    }

    async fn planned(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &ast::Query,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<PlannedQuery> {
        work::long()?;
        params::check_count(params::highest(query)?, params)?;
        self.plan_query(read, query, session, params).await
    }

    /// Runs a query, and returns its plan with the number of rows that each operator has returned.
    /// Fails if a join does not fit into memory, although the query itself could then use the disk.
    async fn analyze(&self, planned: PlannedQuery, user: &str, is_json: bool) -> Result<Rows> {
        let running = |error: DataFusionError| failure(error, Phase::Running);
        let plan = checkpoints::insert(planned.physical).map_err(running)?;
        let began = Instant::now();
        let mut rows = execute_stream(Arc::clone(&plan), self.task(user)).map_err(running)?;
        while rows.try_next().await.map_err(running)?.is_some() {}
        let took_ms = began.elapsed().as_secs_f64() * 1_000.0;
        if is_json {
            return Ok(plan_as_rows(&json!({
                "Plan": node(&plan),
                "Execution Time": took_ms,
            })));
        }
        let mut text = String::new();
        write_lines(&plan, 0, &mut text);
        let row =
            |name: &str, value: String| vec![Value::Text(name.to_owned()), Value::Text(value)];
        Ok(Rows {
            columns: vec![
                ResultColumn::new("plan_type", DataType::Text),
                ResultColumn::new("plan", DataType::Text),
            ]
            .into(),
            rows: vec![
                row("physical_plan", text),
                row("execution_time", format!("{took_ms:.3} ms")),
            ],
        })
    }
}

/// Returns a plan as the result of EXPLAIN (FORMAT JSON).
pub fn plan_as_rows(plan: &Json) -> Rows {
    Rows {
        columns: vec![ResultColumn::new("QUERY PLAN", DataType::Json)].into(),
        rows: vec![vec![Value::Json(json!([plan]).to_string())]],
    }
}

/// Returns an operator with its inputs, in the form of PostgreSQL.
fn node(plan: &Arc<dyn ExecutionPlan>) -> Json {
    let (plan, rows) = checkpoints::counted(plan);
    let mut shown = json!({ "Node Type": plan.name(), "Details": line(plan) });
    if let Some(rows) = rows {
        shown["Actual Rows"] = json!(rows);
        shown["Actual Loops"] = json!(1);
    }
    let inputs: Vec<Json> = plan.children().into_iter().map(node).collect();
    if !inputs.is_empty() {
        shown["Plans"] = Json::Array(inputs);
    }
    shown
}

/// Writes a line for an operator, and for each of those below it.
fn write_lines(plan: &Arc<dyn ExecutionPlan>, depth: usize, out: &mut String) {
    let (plan, rows) = checkpoints::counted(plan);
    out.push_str(&"  ".repeat(depth));
    out.push_str(&line(plan));
    if let Some(rows) = rows {
        out.push_str(&format!(", rows={rows}"));
    }
    out.push('\n');
    for input in plan.children() {
        write_lines(input, depth + 1, out);
    }
}

/// Returns the description of an operator without its inputs.
fn line(plan: &Arc<dyn ExecutionPlan>) -> String {
    let line = displayable(&**plan).one_line().to_string();
    result_names::without_numbers(line.trim_end())
}
