//! A consumer that belongs to a group: receive a batch, process it, acknowledge it.

use std::sync::Arc;

use api::topics::{AckRequest, ConsumeRequest, Message, NackRequest, Op, StartPosition};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::claims::Claims;
use crate::{Client, Error, RequestOptions, UnknownCause};

/// Options of a consumer.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ConsumerOptions {
    /// Start position, used only if the group has no position yet. Default: the oldest message.
    pub start: StartPosition,
    /// Largest number of messages in a batch.
    pub limit: Option<u32>,
    /// The only partition to read. Default: any partition with messages.
    pub partition_id: Option<u32>,
    /// Longest time that one request waits for a message, in seconds.
    pub timeout_seconds: u64,
    /// Duration of the lease on a batch, in seconds. Default: the server's.
    pub lease_seconds: Option<u64>,
    /// Name of this consumer. A cumulative ack by a consumer with another name does not acknowledge
    /// this consumer's messages.
    pub consumer_id: Option<String>,
}

impl Default for ConsumerOptions {
    fn default() -> ConsumerOptions {
        ConsumerOptions {
            start: StartPosition::Earliest,
            limit: None,
            partition_id: None,
            timeout_seconds: 5,
            lease_seconds: None,
            consumer_id: None,
        }
    }
}

/// A message with its payload decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Record {
    /// Offset in the partition.
    pub offset: u64,
    /// The decoded payload.
    pub payload: Vec<u8>,
    /// Primary key of the row, as text.
    pub key: Option<String>,
    /// Owner of the row, in a USER table.
    pub user: Option<String>,
    /// The change of the row: insert, update or delete.
    pub op: Op,
    /// Time of the commit, in milliseconds since 1970.
    pub timestamp_ms: i64,
    /// Number of deliveries to the group, including this one.
    pub deliveries: u32,
}

/// Messages of one partition, leased to this consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Batch {
    /// The partition number.
    pub partition_id: u32,
    /// The lease id. An ACK statement in a transaction names it.
    pub lease_id: String,
    /// The messages, in offset order.
    pub records: Vec<Record>,
}

/// A member of a consumer group.
#[derive(Clone, Debug)]
pub struct Consumer {
    client: Client,
    topic_id: String,
    group_id: String,
    options: ConsumerOptions,
    claims: Arc<Claims>,
}

impl Consumer {
    /// Creates a consumer. The first call of [`Consumer::next_batch`] creates the group.
    pub fn new(
        client: Client,
        topic_id: impl Into<String>,
        group_id: impl Into<String>,
        options: ConsumerOptions,
    ) -> Consumer {
        Consumer {
            client,
            topic_id: topic_id.into(),
            group_id: group_id.into(),
            options,
            claims: Arc::default(),
        }
    }

    /// Waits for messages once. Returns `None` if none arrived in time. The messages of a lost
    /// response return to the group with the next request, without counting as an attempt.
    ///
    /// Once a node has answered the client, a response that is not Duet's, such as a proxy's 404,
    /// counts as lost. If no node is left to try, the error is [`Error::Unknown`].
    pub async fn next_batch(&self) -> Result<Option<Batch>, Error> {
        let options = &self.options;
        let mut request = ConsumeRequest::default();
        request.topic_id.clone_from(&self.topic_id);
        request.group_id = Some(self.group_id.clone());
        request.start = Some(options.start.clone());
        request.limit = options.limit;
        request.partition_id = options.partition_id;
        request.timeout_seconds = Some(options.timeout_seconds);
        request.consumer_id.clone_from(&options.consumer_id);
        request.lease_seconds = options.lease_seconds;
        let read = RequestOptions::read();
        let answer = self.claims.poll(&self.client, &request, &read).await?;
        let Some(first) = answer.messages.first() else {
            return Ok(None);
        };
        let unreadable = |reason: String| {
            Error::Unknown(UnknownCause::Unreadable {
                url: answer.url.clone(),
                reason,
            })
        };
        let Some(lease_id) = answer.lease_id.clone() else {
            return Err(unreadable(
                "the response contains group messages without a lease".into(),
            ));
        };
        let records = answer
            .messages
            .iter()
            .map(|message| Record::try_from(message).map_err(|error| unreadable(error.to_string())))
            .collect::<Result<Vec<_>, _>>()?;
        Ok(Some(Batch {
            partition_id: first.partition_id,
            lease_id,
            records,
        }))
    }

    /// Acknowledges all messages of the batch.
    pub async fn ack(&self, batch: &Batch) -> Result<(), Error> {
        let mut request = AckRequest::default();
        (request.topic_id, request.group_id) = (self.topic_id.clone(), self.group_id.clone());
        request.partition_id = Some(batch.partition_id);
        request.consumer_id.clone_from(&self.options.consumer_id);
        request.lease_id = Some(batch.lease_id.clone());
        self.client.ack(&request).await.map(|_| ())
    }

    /// Releases all messages of the batch. They are delivered again after `delay_ms`.
    pub async fn nack(&self, batch: &Batch, delay_ms: u64) -> Result<(), Error> {
        let mut request = NackRequest::default();
        (request.topic_id, request.group_id) = (self.topic_id.clone(), self.group_id.clone());
        request.partition_id = Some(batch.partition_id);
        request.lease_id.clone_from(&batch.lease_id);
        request.delay_ms = Some(delay_ms);
        self.client.nack(&request).await.map(|_| ())
    }
}

impl TryFrom<&Message> for Record {
    type Error = base64::DecodeError;

    fn try_from(message: &Message) -> Result<Record, base64::DecodeError> {
        Ok(Record {
            offset: message.offset,
            payload: STANDARD.decode(message.payload.as_str())?,
            key: message.key.clone(),
            user: message.user.clone(),
            op: message.op,
            timestamp_ms: message.timestamp_ms,
            deliveries: message.deliveries.unwrap_or(1),
        })
    }
}
