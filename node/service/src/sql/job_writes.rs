//! Runs a step of EXECUTE AS EVERY USER as a request of the user who has started the job.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use sql::OwnersStep;
use types::job::{Job, JobWork};
use types::limits::DEADLINE_MAX_MS;

use super::{BoundStatement, RequestState, Sql, SqlService};
use crate::requests::call::{Call, CallFailure, Caller};
use crate::requests::handler::Handler;
use crate::requests::session::ClientSession;

impl SqlService {
    /// Commits the job's statement for its next owners.
    ///
    /// # Errors
    /// Those of the statement, also if its user has lost the account or the role.
    pub(crate) async fn write_for_job(
        &self,
        job: Arc<Job>,
        step: OwnersStep,
    ) -> Result<(), CallFailure> {
        let JobWork::EveryUser(work) = &job.work else {
            return Ok(());
        };
        let request = Arc::new(BoundStatement {
            params: sql::every_user_params(work)?,
            ..BoundStatement::of_text(work.text.clone())
        });
        let call = Call {
            caller: Some(Caller {
                user: job.started_by.clone().into(),
                // A new password does not end the job. The planner checks the role.
                issued_at: i64::MAX,
                credentials: None,
                expires_at: None,
                ip: None,
                claims: None,
            }),
            deadline: (Instant::now() + Duration::from_millis(DEADLINE_MAX_MS)).into(),
            session: ClientSession {
                time_zone: work.time_zone.clone(),
                schemas: work.search_path.clone(),
                settings: Arc::new(work.settings.clone()),
                ..ClientSession::default()
            },
            statement: Some(Arc::clone(&request)),
            ..Call::new(Sql::OPERATION, Bytes::new())
        };
        let state = RequestState {
            namespace: work.namespace.clone(),
            step: Some(step),
            ..RequestState::default()
        };
        Box::pin(self.execute(state, &request, &call))
            .await
            .map(drop)
    }
}
