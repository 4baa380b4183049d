//! Opens several subscriptions with one request, so that they can share a stream.

use std::collections::BTreeSet;

use futures::FutureExt;
use futures::future::BoxFuture;
use serde::Deserialize;
use sql::LiveSelect;
use types::ids::LogIndex;
use types::{Error, ErrorCode, Result};
use utoipa::{IntoParams, ToSchema};

use super::begin::Start;
use super::position::EventId;
use super::service::LiveService;
use super::subscriber::Subscriber;
use super::subscription::{SubscribeRequest, Subscription};
use crate::limits::LIVE_STREAM_SUBSCRIPTIONS_MAX;
use crate::requests::handler::{CallContext, OpensStream};
use crate::requests::operation::{Access, Operation, Retry, Route, ServedBy};

/// Follows the rows of several tables, see [`TablesStreamRequest`].
pub const FOLLOW_TABLES: &Operation = &Operation {
    number: 61,
    name: "tables_stream",
    summary: "Stream several subscriptions to tables as server-sent events",
    routes: &[Route::post(api::paths::TABLES_STREAM).query::<TablesStreamQuery>()],
    access: Access::AnyUser,
    served_by: ServedBy::ThisNode,
    retry: Retry::IfNotApplied,
};

/// Query parameters of a stream with several subscriptions.
#[derive(IntoParams)]
pub struct TablesStreamQuery {
    /// Positions of subscriptions, with commas between them. After a commit of one of them, the
    /// others send `ready` again.
    pub together: Option<String>,
}

impl TablesStreamQuery {
    /// Returns the positions in `together`, or INVALID_INPUT for one that is not below `count`.
    pub fn positions(&self, count: usize) -> Result<BTreeSet<usize>> {
        let texts = self.together.iter().flat_map(|all| all.split(','));
        let position = |text: &str| text.parse::<usize>().ok().filter(|at| *at < count);
        let positions: Option<BTreeSet<usize>> = texts.map(position).collect();
        positions.ok_or_else(|| {
            let message = format!("together must be numbers below {count}, separated by commas");
            Error::new(ErrorCode::InvalidInput, message)
        })
    }
}

/// The subscriptions of one stream.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TablesStreamRequest {
    /// From 1 to 100 subscriptions. Their events name their position in this list.
    pub subscriptions: Vec<TableSubscription>,
}

/// A subscription to the rows of a table.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TableSubscription {
    /// The table, as `namespace.table`.
    pub table: String,
    /// Names of columns, with commas between them. Default: all.
    pub columns: Option<String>,
    /// A condition in SQL. Default: all rows.
    #[serde(rename = "where")]
    pub condition: Option<String>,
    /// Begin with only this many rows, the last in the order of the primary key.
    pub last: Option<usize>,
    /// Id of the last event that the client has received for this subscription, from any node.
    pub last_event_id: Option<String>,
}

/// A subscription that is being opened.
pub type Opening = BoxFuture<'static, Result<Subscription>>;

/// The subscriptions of a [`TablesStreamRequest`].
pub struct Openings {
    /// The log index at which they begin, or an earlier one.
    pub index: LogIndex,
    /// The subscriptions in the order of the request. Each can fail on its own.
    pub subscriptions: Vec<Opening>,
}

impl TableSubscription {
    /// Returns the request, or INVALID_INPUT for a malformed id.
    pub fn request(self) -> Result<SubscribeRequest> {
        let id = self.last_event_id.filter(|id| !id.is_empty());
        Ok(SubscribeRequest {
            select: LiveSelect::Parts {
                table: self.table,
                columns: self.columns,
                condition: self.condition,
            },
            start: Start::ByKey {
                last: self.last,
                after: id.as_deref().map(EventId::parse).transpose()?,
            },
        })
    }
}

impl OpensStream for TablesStreamRequest {
    const OPERATION: &'static Operation = FOLLOW_TABLES;
    type Service = LiveService;
    type Stream = Openings;

    async fn open(self, service: &LiveService, context: CallContext<'_>) -> Result<Openings> {
        let (count, most) = (self.subscriptions.len(), LIVE_STREAM_SUBSCRIPTIONS_MAX);
        if !(1..=most).contains(&count) {
            let message = format!("a stream must have 1 to {most} subscriptions, not {count}");
            return Err(Error::new(ErrorCode::InvalidInput, message));
        }
        let (caller, deadline) = (context.call.caller()?, context.call.deadline.at());
        let view = service.consensus.linearizable_view(deadline).await?;
        service.accounts.account(&*view.state, caller)??;
        let opening = |wanted: TableSubscription| {
            let request = wanted.request();
            let subscriber =
                request.and_then(|of| Subscriber::new(service, &context, of.select, of.start));
            let view = view.clone();
            async move { Subscription::begin(subscriber?, view, deadline).await }.boxed()
        };
        Ok(Openings {
            index: view.index,
            subscriptions: self.subscriptions.into_iter().map(opening).collect(),
        })
    }
}
