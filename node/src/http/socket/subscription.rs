//! One subscription of a WebSocket. It sends its first rows in batches, and then its changes.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use service::capacity::share::Share;
use service::live::{
    Column, Event, Events, FOLLOW_ROWS, LiveSelect, Row, Start, SubscribeRequest, Subscription,
};
use service::requests::admission::{Admitted, Arrival, Credential};
use service::requests::call::Call;
use tokio::sync::{Notify, mpsc};
use types::ids::Version;
use types::limits::{DEADLINE_DEFAULT_MS, LIVE_FIRST_ROWS_MAX_MS};
use types::{Error, ErrorCode};

use super::messages::{self, BatchControl, Options, Wanted};
use crate::http::front::Front;
use crate::limits::SOCKET_BATCH_MAX_BYTES;

/// Number of rows in a batch, unless the client chooses another.
const BATCH_DEFAULT: usize = 1_000;

/// The client of a socket.
pub struct Client {
    pub front: Front,
    pub token: String,
    pub ip: IpAddr,
}

/// A report of a subscription to its socket.
pub enum Report {
    /// Messages to send, with their memory.
    Messages(Vec<String>, Vec<Share<String>>),
    /// The subscription has ended.
    Ended(End),
}

/// The reason why a subscription ends.
pub enum End {
    /// The client gets this code and text, and the socket stays open.
    Refused(&'static str, String),
    /// The client has to connect again, because of this error.
    Reconnect(Error),
    /// The socket has ended.
    Gone,
}

/// The connection of a subscription to its socket.
pub struct Link {
    /// Tells this subscription from earlier ones with the same id.
    pub number: u64,
    pub reports: mpsc::Sender<(u64, Report)>,
    /// Notified when the client asks for the next batch.
    pub next_batch: Arc<Notify>,
}

/// The first rows that are not sent yet.
#[derive(Default)]
struct Batch {
    number: u32,
    /// The objects of the rows before `last`, each followed by a comma.
    objects: String,
    count: usize,
    last: Option<Row>,
    memory: Vec<Share<String>>,
}

struct Sender<'a> {
    id: &'a str,
    link: &'a Link,
    columns: Arc<[Column]>,
    start: Start,
    batch_size: usize,
    /// None after the last batch.
    batch: Option<Batch>,
}

/// Serves a subscription until it ends.
pub async fn serve(client: Arc<Client>, wanted: Wanted, link: Link) {
    let Err(end) = run(&client, wanted, &link).await;
    // The socket may have ended.
    drop(link.report(Report::Ended(end)).await);
}

async fn run(
    client: &Client,
    wanted: Wanted,
    link: &Link,
) -> Result<std::convert::Infallible, End> {
    let (start, batch_size) = start(wanted.options)?;
    let select = LiveSelect::Sql(wanted.sql);
    let mut subscription = Box::pin(client.open(SubscribeRequest { select, start })).await?;
    // Double the index, so that later changes of the subscription have a `_seq` too.
    if messages::seq(Version::end_of(subscription.opened_at().saturating_mul(2))).is_none() {
        let message = "the log indexes of this cluster are too large; use server-sent events";
        return Err(End::Refused("UNSUPPORTED", message.to_owned()));
    }
    let mut sender = Sender {
        id: &wanted.id,
        link,
        columns: subscription.columns(),
        start,
        batch_size,
        batch: Some(Batch::default()),
    };
    loop {
        let events = subscription.next().await?;
        Box::pin(sender.send(events)).await?;
    }
}

/// Returns the start of a subscription, and the number of rows in a batch.
fn start(options: Option<Options>) -> Result<(Start, usize), End> {
    let refused = |message: &str| End::Refused("UNSUPPORTED", message.to_owned());
    let Some(options) = options else {
        return Ok((Start::Now, BATCH_DEFAULT));
    };
    let size = options.batch_size.unwrap_or(BATCH_DEFAULT);
    let start = match options.from.as_ref().map(messages::position) {
        _ if size == 0 => return Err(refused("batch_size must be at least 1")),
        Some(None) => return Err(refused("from must be the _seq of a row")),
        Some(Some(from)) if from == Version::default() => Start::ByWrite { last: None },
        Some(Some(from)) => Start::After(from),
        None if options.last_rows > Some(size) => {
            return Err(refused("last_rows cannot be more than batch_size"));
        }
        None => Start::ByWrite {
            last: options.last_rows,
        },
    };
    Ok((start, size))
}

impl Client {
    /// Checks the token, and admits a call of the client.
    pub async fn admit(&self, call: &mut Call) -> types::Result<Admitted> {
        let admitted = self.front.admission().admit(Arrival {
            operation: call.operation,
            credential: Ok(Credential::Bearer(&self.token)),
            ip: self.ip,
            is_local: false,
            deadline: call.deadline.at(),
        });
        let admitted = admitted.await?;
        (call.caller, call.client) = (admitted.caller.clone(), Some(self.ip));
        Ok(admitted)
    }

    async fn open(&self, request: SubscribeRequest) -> types::Result<Subscription> {
        let mut call = Call::new(FOLLOW_ROWS, bytes::Bytes::new());
        call.deadline = (Instant::now() + Duration::from_millis(DEADLINE_DEFAULT_MS)).into();
        let admitted = self.admit(&mut call).await?;
        admitted.node.dispatcher.open(call, request).await
    }
}

impl Link {
    async fn report(&self, report: Report) -> Result<(), End> {
        let sent = self.reports.send((self.number, report)).await;
        sent.map_err(|_| End::Gone)
    }
}

impl Sender<'_> {
    async fn send(&mut self, events: Events) -> Result<(), End> {
        if events.is_indivisible {
            return self.send_admitted(events).await;
        }
        let (mut changes, mut end) = (Vec::new(), Ok(()));
        for event in events.events {
            match event {
                Event::Reset(reason) => {
                    end = Err(End::Refused("CURSOR_EXPIRED", reason.to_owned()));
                }
                Event::Ready { earliest, .. } => self.finish(Some(earliest)).await?,
                // After a resume, new rows are first rows until there is another kind of change.
                Event::Row(row) | Event::Insert(row) if self.batch.is_some() => {
                    self.add(row).await?;
                }
                change => {
                    self.finish(None).await?;
                    changes.extend(messages::change(self.id, &change, &self.columns));
                }
            }
        }
        match &mut self.batch {
            Some(batch) => batch.memory.push(events.memory),
            None if changes.is_empty() => {}
            None => {
                let report = Report::Messages(changes, vec![events.memory]);
                self.link.report(report).await?;
            }
        }
        end
    }

    /// Sends newly admitted rows. They must fit into one message, because a client can resume after
    /// any message.
    async fn send_admitted(&mut self, events: Events) -> Result<(), End> {
        let message = messages::inserts(self.id, &events.events, &self.columns);
        let Some(message) = message.filter(|_| !events.is_unfinished) else {
            let reason = "the policies of the table now admit further rows";
            return Err(End::Refused("CURSOR_EXPIRED", reason.to_owned()));
        };
        self.finish(None).await?;
        let report = Report::Messages(vec![message], vec![events.memory]);
        self.link.report(report).await
    }

    /// Adds one of the first rows. If the batch is full, sends it and waits until the client asks
    /// for the next one.
    async fn add(&mut self, row: Row) -> Result<(), End> {
        let mut batch = self.batch.take().unwrap_or_default();
        let last = batch.close_row(&self.columns, Version::default());
        if batch.count >= self.batch_size || batch.objects.len() >= SOCKET_BATCH_MAX_BYTES {
            let number = batch.number + 1;
            self.send_batch(batch, true, last).await?;
            let limit = Duration::from_millis(LIVE_FIRST_ROWS_MAX_MS);
            let asked = tokio::time::timeout(limit, self.link.next_batch.notified()).await;
            let message = "the client did not ask for the next batch in time";
            asked.map_err(|_| End::Refused("BATCH_FETCH_FAILED", message.to_owned()))?;
            batch = Batch {
                number,
                ..Batch::default()
            };
        }
        (batch.last, batch.count) = (Some(row), batch.count + 1);
        self.batch = Some(batch);
        Ok(())
    }

    /// Sends the last batch, unless it is sent. A client resumes after the highest `_seq` that it
    /// has seen, so the last row gets at least `earliest`.
    async fn finish(&mut self, earliest: Option<Version>) -> Result<(), End> {
        let Some(mut batch) = self.batch.take() else {
            return Ok(());
        };
        let last = batch.close_row(&self.columns, earliest.unwrap_or_default());
        self.send_batch(batch, false, last.or(earliest)).await
    }

    async fn send_batch(
        &self,
        batch: Batch,
        has_more: bool,
        last: Option<Version>,
    ) -> Result<(), End> {
        let control = BatchControl {
            number: batch.number,
            has_more,
            last,
        };
        let ack = (batch.number == 0).then(|| messages::ack(self.id, control, &self.columns));
        let rows =
            (self.start != Start::Now).then(|| messages::batch(self.id, control, &batch.objects));
        let texts = ack.into_iter().chain(rows).collect();
        self.link
            .report(Report::Messages(texts, batch.memory))
            .await
    }
}

impl Batch {
    /// Writes the object of the last row, with at least this version. Returns its version.
    fn close_row(&mut self, columns: &[Column], least: Version) -> Option<Version> {
        let row = self.last.take()?;
        let at = row.version.max(least);
        self.objects
            .extend([&messages::row(&row, columns, at), ","]);
        Some(at)
    }
}

impl From<Error> for End {
    fn from(error: Error) -> End {
        let code = match error.code {
            ErrorCode::TokenExpired | ErrorCode::InvalidCredentials => {
                return End::Reconnect(error);
            }
            ErrorCode::ClusterUnavailable => return End::Reconnect(error),
            ErrorCode::InvalidSql | ErrorCode::EmptySql | ErrorCode::InvalidParameter => {
                "INVALID_SQL"
            }
            ErrorCode::NotFound | ErrorCode::TableNotFound => "NOT_FOUND",
            ErrorCode::Forbidden => "UNAUTHORIZED",
            ErrorCode::InvalidInput => "UNSUPPORTED",
            ErrorCode::RateLimitExceeded => "SUBSCRIPTION_LIMIT_EXCEEDED",
            _ => "SUBSCRIPTION_FAILED",
        };
        End::Refused(code, error.message)
    }
}
