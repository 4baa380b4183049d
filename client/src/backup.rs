//! Reads a copy of a cluster's state or log, for a backup.

use std::time::Duration;

use api::backup::{BackupLine, BackupPart, BackupStart};
use api::{ReceivedError, paths};
use bytes::Bytes;
use reqwest::Method;
use tokio::sync::mpsc;
use types::limits::BACKUP_PART_MAX_BYTES;

use crate::options::RequestOptions;
use crate::send::{Call, OpenResponse, receive};
use crate::{Client, Error, UnknownCause};

/// Longest time to wait for the next bytes. The server sends nothing while it skips the tombstones
/// of a large deleted table.
const READ_TIMEOUT: Duration = Duration::from_secs(300);
/// HTTP status of the response. The server sends it before an error in the copy can occur.
const STATUS: u16 = 200;
/// Longest line of JSON.
const LINE_MAX_BYTES: usize = 64 * 1024;

/// A copy of the state or the log that is being received from one node.
#[derive(Debug)]
pub struct BackupStream {
    url: String,
    body: Body,
    /// Received bytes that have not been returned yet.
    received: Vec<u8>,
    start: BackupStart,
}

/// The source of the copy's bytes.
#[derive(Debug)]
enum Body {
    Http(Box<OpenResponse>),
    Local(mpsc::Receiver<Bytes>),
}

impl Body {
    /// Returns the next bytes, or none at the end.
    async fn chunk(&mut self) -> Result<Option<Bytes>, String> {
        match self {
            Body::Http(response) => response.chunk().await,
            Body::Local(body) => Ok(body.recv().await),
        }
    }
}

/// A part of the copy.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Part {
    /// Description of the part.
    pub about: BackupPart,
    /// The part itself.
    pub bytes: Vec<u8>,
}

impl Client {
    /// Starts to receive a copy of the cluster's state, or of the log `after` an entry, from the
    /// preferred node or from the next one that responds. The node sends at most `max_rate_mib`
    /// MiB/s: 64 by default, and without a limit for 0.
    ///
    /// If the node has purged that part of the log, the stream ends with the code `NOT_FOUND`.
    /// Another node may still have it.
    pub async fn backup_with(
        &self,
        after: Option<u64>,
        max_rate_mib: Option<u64>,
    ) -> Result<BackupStream, Error> {
        self.open_backup(after, max_rate_mib, None).await
    }

    /// Same as [`Client::backup_with`] for the state, but the node may leave out the contents of
    /// the chunks in `known_parts`. The OpenAPI document describes these ids. If the node or a
    /// proxy refuses them, this asks for a whole copy.
    pub async fn backup_changes(
        &self,
        known_parts: &[String],
        max_rate_mib: Option<u64>,
    ) -> Result<BackupStream, Error> {
        if !known_parts.is_empty() {
            let body = serde_json::json!({ "known_parts": known_parts }).to_string();
            match self
                .open_backup(None, max_rate_mib, Some(body.into()))
                .await
            {
                Err(Error::Refused(_)) => {}
                opened => return opened,
            }
        }
        self.backup_with(None, max_rate_mib).await
    }

    async fn open_backup(
        &self,
        after: Option<u64>,
        max_rate_mib: Option<u64>,
        body: Option<Vec<u8>>,
    ) -> Result<BackupStream, Error> {
        let (method, path) = match body {
            Some(_) => (Method::POST, paths::CLUSTER_BACKUP_CHANGES),
            None => (Method::GET, paths::CLUSTER_BACKUP),
        };
        let (mut path, mut separator) = (path.to_owned(), '?');
        for (name, value) in [("after", after), ("max_rate_mib", max_rate_mib)] {
            if let Some(value) = value {
                path = format!("{path}{separator}{name}={value}");
                separator = '&';
            }
        }
        let options = RequestOptions::read();
        let call = Call {
            method,
            path: &path,
            body,
            options: &options,
            with_token: true,
            waits: Duration::ZERO,
        };
        let (url, response) = self.inner.open(call).await?;
        BackupStream::new(url, Body::Http(Box::new(response))).await
    }
}

impl BackupStream {
    /// Reads a copy that a node in this process sends.
    pub async fn local(body: mpsc::Receiver<Bytes>) -> Result<BackupStream, Error> {
        BackupStream::new("this node".to_owned(), Body::Local(body)).await
    }

    async fn new(url: String, body: Body) -> Result<BackupStream, Error> {
        let mut stream = BackupStream {
            url,
            body,
            received: Vec::new(),
            start: BackupStart::default(),
        };
        match stream.line().await? {
            BackupLine::Start(start) => stream.start = start,
            other => return Err(stream.unreadable(&format!("it starts with {other:?}"))),
        }
        Ok(stream)
    }

    /// Describes the copy.
    pub fn start(&self) -> &BackupStart {
        &self.start
    }

    /// Returns the next part, or none after the last one.
    ///
    /// # Errors
    /// [`Error::Refused`] if the node cannot complete the copy. [`Error::Unknown`] if the
    /// connection broke, or if the node ended the copy early.
    pub async fn next(&mut self) -> Result<Option<Part>, Error> {
        let about = match self.line().await? {
            BackupLine::Part(about) => about,
            BackupLine::End => return Ok(None),
            BackupLine::Error(error) => {
                let error = ReceivedError::of_topic(STATUS, error);
                return Err(Error::Refused(Box::new(error)));
            }
            BackupLine::Start(_) => return Err(self.unreadable("it starts twice")),
        };
        let len = usize::try_from(about.bytes).unwrap_or(usize::MAX);
        if len > BACKUP_PART_MAX_BYTES {
            return Err(self.unreadable(&format!("a part is too large: {len} bytes")));
        }
        while self.received.len() < len {
            self.receive().await?;
        }
        let rest = self.received.split_off(len);
        let bytes = std::mem::replace(&mut self.received, rest);
        Ok(Some(Part { about, bytes }))
    }

    async fn line(&mut self) -> Result<BackupLine, Error> {
        loop {
            if let Some(end) = self.received.iter().position(|byte| *byte == b'\n') {
                let line = serde_json::from_slice(&self.received[..end]);
                self.received.drain(..=end);
                return line.map_err(|error| self.unreadable(&error.to_string()));
            }
            if self.received.len() > LINE_MAX_BYTES {
                return Err(self.unreadable("a line is too long"));
            }
            self.receive().await?;
        }
    }

    /// Waits for more bytes.
    async fn receive(&mut self) -> Result<(), Error> {
        match receive(&self.url, self.body.chunk(), READ_TIMEOUT).await? {
            Some(chunk) => {
                self.received.extend_from_slice(&chunk);
                Ok(())
            }
            None => Err(Error::Unknown(UnknownCause::Connection {
                url: self.url.clone(),
                reason: "the node ended the copy early".to_owned(),
            })),
        }
    }

    fn unreadable(&self, reason: &str) -> Error {
        Error::Unknown(UnknownCause::Unreadable {
            url: self.url.clone(),
            reason: reason.to_owned(),
        })
    }
}
