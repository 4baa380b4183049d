//! Runs physical plans. If a query runs out of memory before its first rows, and a hash join may be
//! the cause, it starts again with joins that can write to disk.

use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::common::{DataFusionError, Result as DataFusionResult};
use datafusion::execution::SendableRecordBatchStream;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use futures::TryStreamExt;
use sql_catalog::failure::Result;

use crate::corrections::failure::{Phase, failure};
use crate::engine::QueryEngine;
use crate::guards::checkpoints;
use crate::guards::sorted_joins::has_hash_join;

/// The rows of a running query.
pub(crate) struct Batches {
    /// None while the query is being restarted, and after a restart has failed.
    stream: Option<SendableRecordBatchStream>,
    /// Set until the first rows arrive, if the query can be restarted.
    restart: Option<Restart>,
}

/// A query that can be restarted, and an engine whose joins can write to disk.
struct Restart {
    engine: QueryEngine,
    logical: LogicalPlan,
    user: String,
}

impl QueryEngine {
    /// Starts a query of this user. `physical` is the physical plan of `logical`.
    pub(crate) fn start(
        &self,
        logical: LogicalPlan,
        physical: Arc<dyn ExecutionPlan>,
        user: &str,
    ) -> Result<Batches> {
        let planning = |error| failure(error, Phase::Planning);
        let engine = match has_hash_join(&physical).map_err(planning)? {
            true => self.with_sorted_joins(),
            false => None,
        };
        let restart = engine.map(|engine| Restart {
            engine,
            logical,
            user: user.to_owned(),
        });
        let physical = checkpoints::insert(physical).map_err(planning)?;
        let stream = execute_stream(physical, self.task(user));
        Ok(Batches {
            stream: Some(stream.map_err(|error| failure(error, Phase::Running))?),
            restart,
        })
    }
}

impl Restart {
    async fn run(self) -> DataFusionResult<SendableRecordBatchStream> {
        let physical = self.engine.physical_plan(&self.logical).await?;
        let physical = checkpoints::insert(physical)?;
        execute_stream(physical, self.engine.task(&self.user))
    }
}

impl Batches {
    /// Returns the next rows, or none after the last ones.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` and other errors of the query.
    pub async fn next(&mut self) -> Result<Option<RecordBatch>> {
        while let Some(stream) = &mut self.stream {
            let error = match stream.try_next().await {
                Ok(Some(batch)) if batch.num_rows() == 0 => continue,
                Ok(batch) => {
                    self.restart = None;
                    return Ok(batch);
                }
                Err(error) => error,
            };
            let restart = self.restart.take().filter(|_| is_out_of_memory(&error));
            // Drop the failed attempt, because the next one needs its memory.
            self.stream = None;
            self.stream = match restart {
                Some(restart) => restart.run().await.ok(),
                None => None,
            };
            if self.stream.is_none() {
                return Err(failure(error, Phase::Running));
            }
        }
        Ok(None)
    }
}

fn is_out_of_memory(error: &DataFusionError) -> bool {
    matches!(error.find_root(), DataFusionError::ResourcesExhausted(_))
}
