//! A subscription to the rows of a table. It checks the rights of its user before every read, in
//! the state that it reads.

use std::sync::Arc;
use std::time::{Duration, Instant};

use sql::LiveSelect;
use topics::changes::ChangeLog;
use types::ids::{LogIndex, Version};
use types::limits::DEADLINE_DEFAULT_MS;
use types::{Error, ErrorCode, Result};
use utoipa::IntoParams;

use super::begin::Start;
use super::events::{Column, Event, Events};
use super::growth;
use super::read::{Found, Reached, TOO_OLD};
use super::service::{LiveService, briefly};
use super::subscriber::{Progress, Sets, Subscriber};
use super::together::Together;
use crate::live::gather::gathered;
use crate::requests::handler::{CallContext, OpensStream};
use crate::requests::operation::{Access, Operation, Retry, Route, ServedBy};
use crate::state::consensus::{View, too_late};

/// Longest time between two reads of an idle subscription, which keep the change log on.
const IDLE_MAX: Duration = Duration::from_mins(10);
/// The most memory of rows, and the most work, of a read that needs no turn.
const FEW_BYTES: usize = 4_096;
const FEW_STEPS: usize = 100;

/// Follows the rows of a table, see [`SubscribeRequest`].
pub const FOLLOW_ROWS: &Operation = &Operation {
    number: 46,
    name: "table_stream",
    summary: "Stream the rows of a table and their changes as server-sent events",
    routes: &[Route::get(api::paths::TABLE_STREAM).query::<FollowQuery>()],
    access: Access::AnyUser,
    served_by: ServedBy::ThisNode,
    retry: Retry::IfNotApplied,
};

/// Query parameters of the stream of a table.
#[derive(Default, IntoParams)]
pub struct FollowQuery {
    /// Names of columns, with commas between them. Default: all.
    pub columns: Option<String>,
    /// A condition in SQL. Default: all rows.
    #[param(rename = "where")]
    pub condition: Option<String>,
    /// Begin with only this many rows, the last in the order of the primary key.
    pub last: Option<usize>,
    /// The same as the header `Last-Event-ID`, which overrides it.
    pub last_event_id: Option<String>,
    /// A ticket, in place of the header `Authorization`.
    pub ticket: Option<String>,
}

/// A request for rows and their changes. Its errors are NOT_FOUND, FORBIDDEN, INVALID_INPUT and
/// INVALID_SQL, and RATE_LIMIT_EXCEEDED or OVERLOADED if there are too many subscriptions.
#[derive(Clone, Debug)]
pub struct SubscribeRequest {
    /// The table, the columns and the condition.
    pub select: LiveSelect,
    /// The first events.
    pub start: Start,
}

impl OpensStream for SubscribeRequest {
    const OPERATION: &'static Operation = FOLLOW_ROWS;
    type Service = LiveService;
    type Stream = Subscription;

    async fn open(self, service: &LiveService, context: CallContext<'_>) -> Result<Subscription> {
        let deadline = context.call.deadline.at();
        let subscriber = Subscriber::new(service, &context, self.select, self.start)?;
        let view = service.consensus.linearizable_view(deadline).await?;
        Subscription::begin(subscriber, view, deadline).await
    }
}

/// An open subscription. A node has a limited number of them.
pub struct Subscription {
    subscriber: Subscriber,
    progress: Progress,
    together: Option<Together>,
}

impl Subscription {
    /// Opens a subscription in a state that has all writes from before its request.
    pub(super) async fn begin(
        subscriber: Subscriber,
        view: View,
        deadline: Instant,
    ) -> Result<Subscription> {
        let view = subscriber.service.planning.counted(view);
        let begun = subscriber.begin(view, subscriber.start, deadline);
        Ok(Subscription {
            progress: begun.await.map_err(forbidden)?,
            subscriber,
            together: None,
        })
    }

    /// Lets the subscription send `ready` again after the commits of the others in `together`.
    #[must_use]
    pub fn with_others(self, together: Option<Together>) -> Subscription {
        Subscription { together, ..self }
    }

    /// Returns its place among the others, unless its table is in memory and so has no commits.
    fn together(&self) -> Option<&Together> {
        let is_durable = self.progress.watch.relayed.is_none();
        self.together.as_ref().filter(|_| is_durable)
    }

    /// Counts the buffer for the URL and the headers, which the connection keeps.
    ///
    /// # Errors
    /// RATE_LIMIT_EXCEEDED or OVERLOADED if the user's subscriptions have too little memory.
    pub fn with_head(mut self, bytes: usize) -> Result<Subscription> {
        self.subscriber.hold(bytes).map(|()| self)
    }

    /// Returns the log index at which the subscription began.
    pub fn opened_at(&self) -> LogIndex {
        self.progress.opened_at
    }

    /// Returns the columns of the next rows.
    pub fn columns(&self) -> Arc<[Column]> {
        Arc::clone(&self.progress.followed.columns)
    }

    /// Waits for the next events. Dropping the future may lose events.
    ///
    /// # Errors
    /// Those of the request, TOKEN_EXPIRED, those of the condition for a row, and
    /// CLUSTER_UNAVAILABLE if this node gets no more changes.
    pub async fn next(&mut self) -> Result<Events> {
        loop {
            match self.progress.is_idle {
                true => self.wait().await?,
                // Let other subscriptions read, also if the client is faster than this one.
                false => tokio::task::yield_now().await,
            }
            if self.together().is_some_and(Together::is_behind) {
                self.progress.is_ready = false;
            }
            // Box this future, because most subscriptions are idle.
            if let Some(events) = Box::pin(self.read()).await.map_err(forbidden)? {
                if let Some(together) = self.together.as_mut().filter(|_| events.is_durable) {
                    together.note(&events.events);
                }
                return Ok(events);
            }
        }
    }

    /// Waits until there may be changes, or until the token expires.
    async fn wait(&self) -> Result<()> {
        let left = self.subscriber.time_left().min(IDLE_MAX);
        let changed = tokio::time::timeout(left, self.progress.watch.changed());
        let fallen_behind = async {
            match self.together() {
                Some(together) => together.fallen_behind().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            _ = gathered(changed) => Ok(()),
            () = fallen_behind => Ok(()),
            error = self.subscriber.service.readiness.left_behind() => Err(error),
        }
    }

    /// Reads once. Returns none if that gives no events.
    async fn read(&mut self) -> Result<Option<Events>> {
        let Subscription {
            subscriber,
            progress,
            ..
        } = self;
        let (service, user) = (&subscriber.service, &subscriber.caller.user);
        let deadline = Instant::now() + Duration::from_millis(DEADLINE_DEFAULT_MS);
        let view = service.planning.counted(service.consensus.local_view());
        let mut found = Found::default();
        progress.is_idle = false;
        if let Some(reason) = progress.reset {
            found.push(Event::Reset(reason));
            let events = subscriber.events(found, progress).await;
            progress.reset.take_if(|_| events.is_some());
            return Ok(events);
        }
        if progress.is_over {
            let start = subscriber.start.afresh();
            *progress = subscriber.begin(view, start, deadline).await?;
            return Ok(None);
        }
        let (log, valid_from) = match subscriber.check(&view, progress)? {
            Ok(checked) => checked,
            Err(reason) => return Ok(progress.end(reason)),
        };
        if let Some(growing) = progress.growth.clone() {
            let events = Box::pin(growth::read(subscriber, progress, growing, deadline)).await?;
            return Ok(events.and_then(Events::unless_empty));
        }
        match subscriber.search_sets(&view, progress, deadline).await? {
            Sets::Usable => {}
            Sets::Unknown => return Ok(None),
            Sets::Reset(reason) => return Ok(progress.end(reason)),
            Sets::Grown(since) => {
                let begun = growth::begin(subscriber, progress, (view, log), since, deadline);
                return Box::pin(begun).await;
            }
        }
        let followed = Arc::clone(&progress.followed);
        if let Some(loading) = &progress.loading {
            if Instant::now() > loading.until {
                return Err(too_late("the first rows were not received in time"));
            }
            let rows = loading.rows.clone();
            let read = move || followed.rows(&rows);
            let (found, left) = service.evaluate(user, deadline, read).await?;
            let Some(events) = subscriber.events(found, progress).await else {
                return Ok(None);
            };
            progress.load_next(left);
            return Ok(events.unless_empty());
        }
        progress.skip(view.index);
        let position = progress.position;
        let mut reached = Reached::Part(position);
        let mut ready = progress.ready_at_once.map(|earliest| (position, earliest));
        if ready.is_none() {
            subscriber.renew(&log, followed.query.table.record.id);
            (found, reached) = changes(subscriber, progress, (&view, &log), deadline).await?;
        }
        if matches!(reached, Reached::End) && !progress.is_ready {
            let earliest = subscriber.earliest(&view, &log, valid_from, &progress.followed)?;
            ready = Some((Version::end_of(view.index), earliest));
        }
        if let Some((position, earliest)) = ready {
            found.push(Event::Ready { position, earliest });
        }
        let Some(events) = subscriber.events(found, progress).await else {
            return Ok(None);
        };
        progress.ready_at_once = None;
        progress.is_ready |= ready.is_some();
        progress.advance(&reached, view.index);
        Ok(events.unless_empty())
    }
}

/// Reads the next changes, from the change log or from the memory of the node.
async fn changes(
    subscriber: &Subscriber,
    progress: &Progress,
    (view, log): (&View, &ChangeLog),
    deadline: Instant,
) -> Result<(Found, Reached)> {
    let (service, user) = (&subscriber.service, &subscriber.caller.user);
    let followed = Arc::clone(&progress.followed);
    let Some(relayed) = &progress.watch.relayed else {
        let (state, log) = (Arc::clone(&view.state), log.clone());
        let (position, searched) = (progress.position, progress.searched);
        let read = move || followed.changes(&*state, &log, position, searched);
        return service.evaluate(user, deadline, read).await;
    };
    let Some(unread) = relayed.unread(view.index) else {
        return Ok((Found::default(), Reached::Reset(TOO_OLD)));
    };
    // A turn costs more than a few tokens do.
    if unread.bytes <= FEW_BYTES
        && let Some(read) = briefly(FEW_STEPS, || followed.relayed(&unread))
    {
        return service.consensus.planned(read);
    }
    (service.evaluate(user, deadline, move || followed.relayed(&unread))).await
}

impl Events {
    fn unless_empty(self) -> Option<Events> {
        (!self.events.is_empty()).then_some(self)
    }
}

/// Gives a missing privilege the code that routes other than SQL have for it.
fn forbidden(mut error: Error) -> Error {
    if error.code == ErrorCode::PermissionDenied {
        error.code = ErrorCode::Forbidden;
    }
    error
}
