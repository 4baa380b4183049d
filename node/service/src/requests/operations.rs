//! The list of all operations. HTTP routes and their description are derived from it.

use futures::future::BoxFuture;
use types::ErrorCode;
use utoipa::ToSchema;

use crate::auth::api_keys::{CreateKey, ListKeys, RevokeKey};
use crate::auth::{AuthStatus, FileTicket, Login, Logout, Me, Refresh, Setup, Ticket};
use crate::cluster::{
    AddMember, ClusterHealth, Doctor, Drain, Promote, RemoveMember, ReportStatus, Snapshot,
    TransferLeader,
};
use crate::jobs::cancels::CancelJob;
use crate::live::Follow;
use crate::requests::call::{Call, CallFailure, Reply};
use crate::requests::handler::{CallContext, ClientRequest, Handler, Request, Schemas, schemas};
use crate::requests::operation::Operation;
use crate::requests::services::Services;
use crate::sql::connections::CancelConnection;
use crate::sql::{
    Append, BeginLoad, BeginTransaction, Describe, HoldSession, HoldTemporary, Inspect, Sql,
};
use crate::state::backup::RecordBackup;
use crate::state::check::Check;
use crate::state::digest::Digest;
use crate::topics::{Ack, AckAndClaim, Claim, Consume, Extend, LatestOffsets, Nack, Release};

/// An operation and the function that runs it.
pub struct Entry {
    /// Description of the operation.
    pub operation: &'static Operation,
    /// Returns the schemas of the request's body.
    pub request: fn() -> Schemas,
    /// Returns the schemas of the response's body.
    pub reply: fn() -> Schemas,
    run: Run,
}

type Run = for<'a> fn(&'a Services, CallContext<'a>) -> BoxFuture<'a, Result<Reply, CallFailure>>;

/// All operations, in any order.
pub static ALL: &[Entry] = &[
    entry::<Sql>(),
    entry::<Append>(),
    entry::<Consume>(),
    internal::<Claim>(),
    internal::<Release>(),
    entry::<Ack>(),
    entry::<Nack>(),
    entry::<Extend>(),
    entry::<LatestOffsets>(),
    entry::<Login>(),
    entry::<Refresh>(),
    entry::<Logout>(),
    entry::<Me>(),
    entry::<AuthStatus>(),
    entry::<Setup>(),
    entry::<ReportStatus>(),
    entry::<ClusterHealth>(),
    entry::<AddMember>(),
    entry::<Promote>(),
    entry::<RemoveMember>(),
    entry::<TransferLeader>(),
    entry::<Snapshot>(),
    entry::<Digest>(),
    entry::<Check>(),
    entry::<Drain>(),
    entry::<BeginTransaction>(),
    internal::<Describe>(),
    internal::<HoldSession>(),
    internal::<HoldTemporary>(),
    internal::<BeginLoad>(),
    entry::<RecordBackup>(),
    internal::<Follow>(),
    entry::<Ticket>(),
    entry::<FileTicket>(),
    entry::<CreateKey>(),
    entry::<ListKeys>(),
    entry::<RevokeKey>(),
    internal::<Inspect>(),
    internal::<CancelJob>(),
    internal::<CancelConnection>(),
    entry::<Doctor>(),
    internal::<AckAndClaim>(),
];

const fn entry<H: Handler<Request: ClientRequest, Reply: ToSchema>>() -> Entry
where
    Services: AsRef<H::Service>,
{
    Entry {
        request: H::Request::schemas,
        reply: schemas::<H::Reply>,
        ..internal::<H>()
    }
}

/// Returns the entry of an operation without an HTTP route.
const fn internal<H: Handler>() -> Entry
where
    Services: AsRef<H::Service>,
{
    Entry {
        operation: H::OPERATION,
        request: Schemas::new,
        reply: Schemas::new,
        run: run_as::<H>,
    }
}

fn run_as<'a, H: Handler>(
    services: &'a Services,
    context: CallContext<'a>,
) -> BoxFuture<'a, Result<Reply, CallFailure>>
where
    Services: AsRef<H::Service>,
{
    Box::pin(async move {
        let request = (services.sql.read_body(context.call, H::Request::read)).await?;
        let topics = H::topics(&request)?;
        context.check_topics(topics).await?;
        let reply = H::run(services.as_ref(), request, context).await?;
        Ok(reply.cast())
    })
}

/// The number for SQL in an open transaction. Nodes of 27dd1a1a send it.
const SQL_IN_TRANSACTION: i32 = 34;

/// Added to the number of a call in a session with advisory locks, also by nodes of 27dd1a1a.
const IN_SESSION: i32 = 1_000;

/// Returns the number under which nodes forward a call to each other.
pub fn number_of(call: &Call) -> i32 {
    let number = match call.session.transaction {
        Some(_) if call.operation == Sql::OPERATION => SQL_IN_TRANSACTION,
        _ => call.operation.number,
    };
    match call.session.locks {
        Some(_) => number + IN_SESSION,
        None => number,
    }
}

/// Returns the operation with this number, or none if this version of the server does not have it.
pub fn by_number(number: i32) -> Option<&'static Operation> {
    let number = match number > IN_SESSION {
        true => number - IN_SESSION,
        false => number,
    };
    if number == SQL_IN_TRANSACTION {
        return Some(Sql::OPERATION);
    }
    let entry = ALL.iter().find(|entry| entry.operation.number == number);
    entry.map(|entry| entry.operation)
}

/// Runs the operation of a call on this node.
pub async fn run(services: &Services, context: CallContext<'_>) -> Result<Reply, CallFailure> {
    let operation = context.call.operation;
    match ALL.iter().find(|entry| entry.operation == operation) {
        Some(entry) => (entry.run)(services, context).await,
        None => Err(CallFailure::new(
            ErrorCode::InternalError,
            format!("{} is not in the list of operations", operation.name),
        )),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    /// Nodes of different versions use these numbers to forward calls to each other.
    #[test]
    fn an_operation_keeps_its_number() {
        let mut numbers: Vec<_> = ALL
            .iter()
            .map(|entry| (entry.operation.number, entry.operation.name))
            .collect();
        numbers.sort_unstable();
        let frozen = [
            (1, "sql"),
            (2, "consume"),
            (3, "claim"),
            (4, "release"),
            (5, "ack"),
            (6, "nack"),
            (7, "extend"),
            (8, "latest_offsets"),
            (9, "login"),
            (10, "refresh"),
            (11, "logout"),
            (12, "me"),
            (13, "auth_status"),
            (14, "setup"),
            (15, "cluster_status"),
            (16, "cluster_health"),
            (17, "add_member"),
            (18, "promote"),
            (19, "remove_member"),
            (20, "transfer_leader"),
            (21, "snapshot"),
            (31, "digest"),
            (32, "drain"),
            (33, "begin_transaction"),
            (35, "describe"),
            (42, "record_backup"),
            (43, "hold_session"),
            (44, "hold_temporary"),
            (45, "begin_load"),
            (47, "follow"),
            (48, "ticket"),
            (49, "create_api_key"),
            (50, "list_api_keys"),
            (51, "revoke_api_key"),
            (52, "inspect"),
            (53, "doctor"),
            (54, "ack_and_claim"),
        ];
        assert!(numbers.starts_with(&frozen), "{numbers:?}");
    }

    #[test]
    fn calls_in_a_session_have_other_numbers() {
        let mut call = Call::new(Sql::OPERATION, bytes::Bytes::new());
        call.session.locks = Some("s".to_owned());
        assert_eq!(number_of(&call), 1_001);
        assert_eq!(by_number(1_001), Some(Sql::OPERATION));
        call.session.transaction = Some("t".to_owned());
        assert_eq!(by_number(number_of(&call)), Some(Sql::OPERATION));
        assert!(ALL.iter().all(|entry| entry.operation.number < IN_SESSION));
    }

    #[test]
    fn numbers_and_names_are_used_once() {
        let all = || ALL.iter().map(|entry| entry.operation);
        let numbers: HashSet<_> = all().map(|operation| operation.number).collect();
        assert!(!numbers.contains(&SQL_IN_TRANSACTION));
        let names: HashSet<_> = all().map(|operation| operation.name).collect();
        assert_eq!((numbers.len(), names.len()), (ALL.len(), ALL.len()));
    }
}
