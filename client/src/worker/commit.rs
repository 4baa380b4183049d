//! Commits the writes of a job together with a step, or with the acknowledgement of its message.

use std::time::Duration;

use api::sql::{NextMessages, SqlStatement};
use api::topics::PayloadFormat;
use api::{ConsumeResponse, SqlRequest, paths};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use types::ErrorCode;
use types::limits::DEADLINE_MAX_MS;

use super::lease::{Lease, WORKER_NAME};
use super::write::{Request, Write, requests};
use crate::lock::lock;
use crate::send::{Commits, KeyedCommit};
use crate::topics::new_key;
use crate::{Client, Error, RequestOptions};

/// A form gets this much more time for each [`UPLOAD_STEP_BYTES`] of its files.
const UPLOAD_STEP_TIME: Duration = Duration::from_millis(250);
const UPLOAD_STEP_BYTES: usize = 64 * 1024;

#[derive(Deserialize)]
struct Committed {
    next: Option<ConsumeResponse>,
}

#[derive(Serialize)]
struct Statements<'a> {
    statements: &'a [SqlStatement],
}

/// Commits the writes with `own`, which is an ACK, a STEP or a SPAWN. With `wants_next`, a commit
/// that fits into one request also leases the next message, if one is ready.
pub async fn commit(
    lease: &Lease,
    commits: &Commits,
    own: SqlStatement,
    mut writes: Vec<Write>,
    wants_next: bool,
) -> Result<Option<Lease>, Error> {
    // A node takes such a statement only in the first 64 MiB of a transaction.
    let own = Write {
        statement: own,
        files: Vec::new(),
    };
    writes.insert(0, own);
    let mut requests = requests(writes);
    if let [Request::Statements(statements)] = &mut requests[..] {
        // `next` needs it at the end.
        statements.rotate_left(1);
        return in_one_request(lease, commits, std::mem::take(statements), wants_next).await;
    }
    let _turn = lease.transaction_turn.lock().await;
    let (client, mut runs) = (&lease.group.client, 0);
    let run = || {
        runs += 1;
        // A false alarm about every node must not starve the job.
        let client = client.single_attempts(runs <= client.urls().len());
        in_transaction(lease, client, &requests)
    };
    let committed = lease.repeat(run).await;
    roll_back(lease).await;
    committed.map(|()| None)
}

async fn in_one_request(
    lease: &Lease,
    commits: &Commits,
    statements: Vec<SqlStatement>,
    wants_next: bool,
) -> Result<Option<Lease>, Error> {
    let group = &lease.group;
    let mut claim = wants_next.then(|| group.claims.begin());
    let mut body = SqlRequest::with_statements(statements);
    if let Some(claim) = &claim {
        let mut next = NextMessages::default();
        next.lease_seconds = Some(group.lease_seconds);
        next.payload_format = Some(PayloadFormat::Json);
        (body.next, body.column_types) = (Some(next), Some(true));
        body.claim_id = Some(claim.id.clone());
        body.consumer_id = Some(WORKER_NAME.clone());
    }
    let keyed = KeyedCommit::new(new_key(), &body)?;
    let committed = lease.repeat(|| commits.send::<Committed>(&keyed)).await;
    let next = committed.map(|answer| answer.body.next.and_then(|next| group.lease(next)));
    if let Some(claim) = &mut claim {
        // The response to a repeated commit lacks the message that the first one has leased.
        claim.is_settled = matches!(next, Ok(Some(_))) || keyed.attempts() == 1;
    }
    next
}

/// Sends the requests in a new open transaction, and commits it. `client` must not repeat a
/// request, because its statements would run twice in the transaction.
async fn in_transaction(lease: &Lease, client: Client, requests: &[Request]) -> Result<(), Error> {
    roll_back(lease).await;
    let id = lease.group.client.begin().await?.body.transaction_id;
    *lock(&lease.transaction) = Some(id.clone());
    let options = RequestOptions {
        transaction: Some(id),
        ..RequestOptions::default()
    };
    for request in requests {
        send(&client, request, &options).await?;
    }
    let commit = SqlRequest::new("COMMIT");
    let (client, commit, options) = (&client, &commit, &options);
    let ask = || async move {
        match client.execute(commit, options).await {
            // The transaction has ended without a commit, so only a new one can succeed.
            Err(error)
                if error.code() == Some(ErrorCode::WriteConflict) && !error.maybe_applied() =>
            {
                Ok(Err(error))
            }
            asked => asked.map(Ok),
        }
    };
    let ended = lease.repeat(ask).await?;
    *lock(&lease.transaction) = None;
    match ended?.is_rolled_back() {
        true => Err(Error::Configuration(
            "the transaction of the job was rolled back by one of its statements".into(),
        )),
        false => Ok(()),
    }
}

async fn send(client: &Client, request: &Request, options: &RequestOptions) -> Result<(), Error> {
    match request {
        Request::Statements(statements) => {
            let body = Statements { statements };
            let sent = client.post::<_, IgnoredAny>(paths::SQL, &body, options);
            sent.await.map(drop)
        }
        Request::Form(Write { statement, files }) => {
            let bytes: usize = files.iter().map(|file| file.content.len()).sum();
            let steps = u32::try_from(bytes / UPLOAD_STEP_BYTES).unwrap_or(u32::MAX);
            let timeout = client.inner.request_timeout() + UPLOAD_STEP_TIME * steps;
            let timeout = timeout.min(Duration::from_millis(DEADLINE_MAX_MS));
            let options = &options.clone().timeout(timeout);
            let request = SqlRequest::from(statement.clone());
            client.send_form(&request, files, options).await.map(drop)
        }
    }
}

/// Rolls back the open transaction of a failed commit, if there is one, to release its locks.
pub async fn roll_back(lease: &Lease) {
    let Some(id) = lock(&lease.transaction).take() else {
        return;
    };
    let options = RequestOptions {
        transaction: Some(id),
        ..RequestOptions::default().timeout(lease.short_timeout())
    };
    let request = SqlRequest::new("ROLLBACK");
    let client = lease.group.client.single_attempts(true);
    // If this fails, the transaction has already ended, or it will expire.
    drop(client.execute(&request, &options).await);
}
