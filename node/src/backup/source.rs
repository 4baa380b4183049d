//! The cluster that is backed up: any cluster over HTTP, or that of the node in this process.

use api::ReceivedError;
use api::backup::FinishedBackup;
use client::{BackupStream, Client, Error};
use service::state::backup::{BackupRequest, BackupService};

/// The cluster whose state or log is copied, with the [`BackupRequest::max_rate_mib`].
#[derive(Clone)]
pub enum Source {
    /// A cluster that is reached over HTTP.
    Remote(Box<Client>, Option<u64>),
    /// The cluster that the node of this process leads.
    Own(Box<BackupService>, Option<u64>),
}

impl Source {
    /// Returns the id of the cluster.
    pub async fn cluster_id(&self) -> Result<String, Error> {
        match self {
            Source::Remote(client, _) => Ok(client.cluster_status().await?.body.cluster_id),
            Source::Own(service, _) => Ok(service.cluster_id().to_owned()),
        }
    }

    /// Returns the known nodes, each as a source of its own.
    pub fn nodes(&self) -> Vec<Source> {
        match self {
            Source::Remote(client, rate) => {
                let nodes = 0..client.urls().len();
                let pinned =
                    nodes.map(|node| Source::Remote(Box::new(client.pinned_to(node)), *rate));
                pinned.collect()
            }
            Source::Own(..) => vec![self.clone()],
        }
    }

    /// Starts to copy the log after an entry, or else the state without the `known` parts of files.
    pub async fn copy(
        &self,
        after: Option<u64>,
        known: Vec<String>,
    ) -> Result<BackupStream, Error> {
        match self {
            Source::Remote(client, rate) if after.is_none() => {
                client.backup_changes(&known, *rate).await
            }
            Source::Remote(client, rate) => client.backup_with(after, *rate).await,
            Source::Own(service, rate) => {
                let request = BackupRequest {
                    after,
                    max_rate_mib: *rate,
                    known_parts: known.into_iter().collect(),
                };
                let stream = service.open_own(request).await.map_err(|e| received(&e))?;
                BackupStream::local(stream.body).await
            }
        }
    }

    /// Records a finished backup or the end of the archived log, for the cluster's metrics.
    pub async fn record(&self, finished: &FinishedBackup) -> Result<(), Error> {
        match self {
            Source::Remote(client, _) => client.record_backup(finished).await.map(drop),
            Source::Own(service, _) => {
                let recorded = service.record_own(finished).await;
                recorded.map_err(|error| received(&error))
            }
        }
    }
}

/// Returns an error of this process's node in the form in which a client would receive it.
fn received(error: &types::Error) -> Error {
    let status = error.code.http_status();
    let error = ReceivedError::of_topic(status, api::error::topic_error(error));
    Error::Refused(Box::new(error))
}
