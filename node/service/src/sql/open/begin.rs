//! `POST /v1/api/transactions`: begins a transaction.

use api::sql::OpenedTransaction;
use sql::statement::UserStatements;
use types::cell::timestamp_text;

use crate::limits::TRANSACTION_IDLE_MAX_MS;
use crate::requests::call::Reply;
use crate::requests::handler::{CallContext, Handler, HandlerResult, NoBody};
use crate::requests::operation::{Access, Operation, Retry, Route, ServedBy};
use crate::sql::SqlService;
use crate::sql::allow_list::no_transactions;
use crate::state::consensus::too_late;

/// Begins a transaction that stays open between requests.
pub struct BeginTransaction;

impl Handler for BeginTransaction {
    const OPERATION: &'static Operation = &Operation {
        number: 33,
        name: "begin_transaction",
        summary: "Begin a transaction that stays open between requests",
        routes: &[Route::post(api::paths::TRANSACTIONS)],
        access: Access::AnyUser,
        served_by: ServedBy::Leader,
        // A retry may begin a second transaction. Nobody uses the first one then, so it expires.
        retry: Retry::Always,
    };
    type Service = SqlService;
    type Request = NoBody;
    type Reply = OpenedTransaction;

    async fn run(
        service: &SqlService,
        _: NoBody,
        context: CallContext<'_>,
    ) -> HandlerResult<OpenedTransaction> {
        let call = context.call;
        // Wait for a transfer of the leadership, after which the next leader gets this call.
        let delay = service.consensus.raft().delay_transfers();
        let delay = tokio::time::timeout_at(call.deadline.at().into(), delay).await;
        let delay =
            delay.map_err(|_| too_late("timed out while the leadership was transferred"))?;
        let in_session = service.enter_session(call).await?;
        let (view, term) = service.consensus.planning_view_for(call).await?;
        let caller = call.caller()?;
        if service.account(&view, caller).is_err() {
            // The account may be newer than this state.
            let latest = service
                .consensus
                .linearizable_view(call.deadline.at())
                .await?;
            service.account(&latest, caller)?;
        }
        if service.statements_of_user(&caller.user)? == UserStatements::Listed {
            return Err(no_transactions().into());
        }
        let isolation = match call.session.isolation() {
            Some(level) => level,
            None => service
                .consensus
                .stored(sql::default_isolation(&*view.state))?,
        };
        let now = service.consensus.raft().now().wall_time;
        let index = view.index;
        let begun = service
            .open
            .begin(call, (view, term), now, isolation, delay);
        let transaction_id = begun?;
        if let Some(in_session) = in_session {
            in_session.finish(&Ok(()));
        }
        let idle_max_us = i64::try_from(TRANSACTION_IDLE_MAX_MS * 1_000).unwrap_or(i64::MAX);
        let opened = OpenedTransaction {
            transaction_id,
            expires_at: timestamp_text(now.saturating_add(idle_max_us)),
        };
        Ok(Reply::json(&opened, index)?)
    }
}
