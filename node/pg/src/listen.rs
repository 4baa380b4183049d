//! LISTEN: tells the client when a topic has new messages. The client reads them with other
//! statements.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::sync::OnceLock;

use futures::{Sink, SinkExt};
use parking_lot::Mutex;
use pgwire::api::ClientInfo;
use pgwire::error::ErrorInfo;
use pgwire::messages::PgWireBackendMessage;
use pgwire::messages::response::{NoticeResponse, NotificationResponse};
use service::topics::Arrivals;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use types::{Error, ErrorCode, Result};

use crate::limits::PG_LISTEN_MAX;

/// Number of events that can wait until the connection is idle. While this queue is full, the tasks
/// that watch the topics wait.
const WAITING_MAX: usize = 1;

/// An event of a topic that the client is told about: new messages, or the end of listening.
pub struct TopicEvent {
    /// The name that the client listens to.
    channel: String,
    /// The error that ends listening, or none if there are new messages.
    end: Option<Error>,
}

/// The topics that a client listens to.
#[derive(Default)]
pub struct Listeners {
    by_channel: Mutex<HashMap<String, Listener>>,
    /// Exists from the first topic on, because it takes memory and most clients listen to none.
    queue: OnceLock<Queue>,
}

/// The events that wait for the client.
struct Queue {
    sender: mpsc::Sender<TopicEvent>,
    receiver: tokio::sync::Mutex<mpsc::Receiver<TopicEvent>>,
}

/// The task that waits for the messages of a topic. Dropping this value stops the task.
struct Listener(JoinHandle<()>);

impl Drop for Listener {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Default for Queue {
    fn default() -> Queue {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        Queue {
            sender,
            receiver: receiver.into(),
        }
    }
}

impl Listeners {
    /// Listens to a topic, unless the client already does. `arrivals` begins to watch the topic.
    ///
    /// # Errors
    /// Those of `arrivals`, and VALUE_TOO_LARGE if the client listens to too many topics.
    pub async fn add(
        &self,
        channel: &str,
        arrivals: impl Future<Output = Result<Arrivals>>,
    ) -> Result<()> {
        if self.has(channel) {
            return Ok(());
        }
        if self.by_channel.lock().len() >= PG_LISTEN_MAX {
            let message = format!("a connection can listen to at most {PG_LISTEN_MAX} topics");
            return Err(Error::new(ErrorCode::ValueTooLarge, message));
        }
        let arrivals = arrivals.await?;
        let sender = self.queue.get_or_init(Queue::default).sender.clone();
        let task = wait(channel.to_owned(), arrivals, sender);
        let listener = Listener(tokio::spawn(task));
        self.by_channel.lock().insert(channel.to_owned(), listener);
        Ok(())
    }

    /// Returns true if the topic is watched.
    pub fn has(&self, channel: &str) -> bool {
        self.by_channel.lock().contains_key(channel)
    }

    /// Stops listening to all other topics.
    pub fn keep_only(&self, channels: &BTreeSet<String>) {
        self.by_channel
            .lock()
            .retain(|channel, _| channels.contains(channel));
    }

    /// Waits for the next event. Never returns if the client has listened to no topic before this
    /// call.
    pub async fn next(&self) -> TopicEvent {
        let Some(queue) = self.queue.get() else {
            return std::future::pending().await;
        };
        let mut receiver = queue.receiver.lock().await;
        loop {
            let Some(event) = receiver.recv().await else {
                // The channel stays open, because `self` has a sender.
                return std::future::pending().await;
            };
            // The client may have stopped listening while the event was waiting.
            let is_current = match event.end {
                Some(_) => self.by_channel.lock().remove(&event.channel).is_some(),
                None => self.by_channel.lock().contains_key(&event.channel),
            };
            if is_current {
                return event;
            }
        }
    }
}

/// Reports new messages until there is an error.
async fn wait(channel: String, mut arrivals: Arrivals, sender: mpsc::Sender<TopicEvent>) {
    loop {
        let end = arrivals.next().await.err();
        let is_last = end.is_some();
        let channel = channel.clone();
        if sender.send(TopicEvent { channel, end }).await.is_err() || is_last {
            return;
        }
    }
}

/// Reports an event to the client: with a notification, or with a warning if there will be no more.
pub async fn send<C>(client: &mut C, event: TopicEvent) -> io::Result<()>
where
    C: ClientInfo + Sink<PgWireBackendMessage, Error = io::Error> + Unpin,
{
    let TopicEvent { channel, end } = event;
    let message = match end {
        None => {
            let (process, _) = client.pid_and_secret_key();
            let notification = NotificationResponse::new(process, channel, String::new());
            PgWireBackendMessage::NotificationResponse(notification)
        }
        Some(error) => {
            let message = format!("stopped listening to \"{channel}\": {}", error.message);
            let info = ErrorInfo::new("WARNING".into(), "01000".into(), message);
            PgWireBackendMessage::NoticeResponse(NoticeResponse::from(info))
        }
    };
    client.send(message).await
}
