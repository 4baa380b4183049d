//! Accepts the commits that a worker sends together (docs/adr/0085).

use api::sql::{Commit, CommitsRequest};
use types::limits::IDEMPOTENCY_KEY_MAX_BYTES;
use types::{Error, ErrorCode, Result};

use super::SqlService;
use crate::limits::COMMITS_MAX;
use crate::requests::handler::{CallContext, OpensStream};
use crate::requests::operation::{Access, Operation, Retry, Route, ServedBy};

/// Returns the commits in the body of a call. Each must then be served as a call of its own.
pub struct Commits;

impl OpensStream for Commits {
    const OPERATION: &'static Operation = &Operation {
        number: 72,
        name: "commits",
        summary: "Run the commits of several jobs, each on its own",
        routes: &[Route::post(api::paths::SQL_COMMITS)],
        access: Access::Consumer,
        served_by: ServedBy::ThisNode,
        retry: Retry::Always,
    };
    type Service = SqlService;
    type Stream = Vec<Commit>;

    async fn open(self, _: &SqlService, context: CallContext<'_>) -> Result<Vec<Commit>> {
        let CommitsRequest { commits } = context.call.json()?;
        let count = commits.len();
        let message = if !(1..=COMMITS_MAX).contains(&count) {
            format!("the request has {count} commits; send 1 to {COMMITS_MAX}")
        } else if let Some(at) = commits.iter().position(|of| !is_key(&of.idempotency_key)) {
            format!(
                "the idempotency_key of commit {at} must have 1 to {IDEMPOTENCY_KEY_MAX_BYTES} \
                 visible ASCII characters"
            )
        } else {
            return Ok(commits);
        };
        Err(Error::new(ErrorCode::InvalidInput, message))
    }
}

/// Returns true if a header can carry the text unchanged, as it must for a retry on its own.
fn is_key(text: &str) -> bool {
    (1..=IDEMPOTENCY_KEY_MAX_BYTES).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_graphic())
}
