//! Requests about the cluster and its members.

use std::time::Duration;

use api::backup::FinishedBackup;
use api::cluster::{
    AddMemberRequest, ClusterHealth, ClusterStatus, Diagnosis, DigestQuery, DigestResponse,
    DrainRequest, HealthResponse, ReadyResponse, SnapshotResponse, StateCheck,
    TransferLeaderRequest,
};
use api::paths;
use reqwest::Method;

use crate::options::{Answer, RequestOptions};
use crate::send::Call;
use crate::{Client, Error};

impl Client {
    /// Returns the members, the leader, the term and the quorum.
    pub async fn cluster_status(&self) -> Result<Answer<ClusterStatus>, Error> {
        self.get(paths::CLUSTER, true, &self.inner.status_options())
            .await
    }

    /// Returns the problems of the cluster and its last backup. Needs the role `dba`.
    pub async fn cluster_diagnosis(&self) -> Result<Answer<Diagnosis>, Error> {
        self.get(paths::CLUSTER_DOCTOR, true, &self.inner.status_options())
            .await
    }

    /// Returns the members and the leader. Needs no token.
    pub async fn cluster_health(&self) -> Result<Answer<ClusterHealth>, Error> {
        self.get(paths::CLUSTER_HEALTH, false, &RequestOptions::read())
            .await
    }

    /// Succeeds if the process is running.
    pub async fn health(&self) -> Result<Answer<HealthResponse>, Error> {
        self.get(paths::HEALTH, false, &RequestOptions::read())
            .await
    }

    /// Succeeds if the node can serve requests. Otherwise the error is [`Error::Refused`] or
    /// [`Error::Unreachable`].
    pub async fn ready(&self) -> Result<Answer<ReadyResponse>, Error> {
        self.get(paths::READY, false, &RequestOptions::read()).await
    }

    // Membership changes are idempotent: repeating a completed one succeeds and changes nothing.
    // They are therefore retried like reads.

    /// Adds the node at an address as a member.
    pub async fn add_member(
        &self,
        request: &AddMemberRequest,
    ) -> Result<Answer<ClusterStatus>, Error> {
        self.post(paths::CLUSTER_MEMBERS, request, &RequestOptions::read())
            .await
    }

    /// Drains a node until it restarts: it transfers leadership and reports not ready. Without a
    /// `node_id`, the node that receives the request is drained.
    pub async fn drain(&self, node_id: Option<u64>) -> Result<Answer<ClusterStatus>, Error> {
        let mut request = DrainRequest::default();
        request.node_id = node_id;
        // Without a node id, a retry could drain a second node.
        let options = match node_id {
            Some(_) => RequestOptions::read(),
            None => RequestOptions::default(),
        };
        self.post(paths::CLUSTER_DRAIN, &request, &options).await
    }

    /// Turns a learner into a voter.
    pub async fn promote_member(&self, node_id: u64) -> Result<Answer<ClusterStatus>, Error> {
        let path = paths::cluster_promote(node_id);
        self.without_body(Method::POST, &path, RequestOptions::read())
            .await
    }

    /// Removes a member.
    pub async fn remove_member(&self, node_id: u64) -> Result<Answer<ClusterStatus>, Error> {
        let path = paths::cluster_member(node_id);
        self.without_body(Method::DELETE, &path, RequestOptions::read())
            .await
    }

    /// Transfers leadership to a voter.
    pub async fn transfer_leader(&self, node_id: u64) -> Result<Answer<ClusterStatus>, Error> {
        let mut request = TransferLeaderRequest::default();
        request.node_id = node_id;
        self.post(paths::CLUSTER_LEADER, &request, &RequestOptions::read())
            .await
    }

    /// Takes a snapshot on the node that receives the request.
    pub async fn snapshot(&self) -> Result<Answer<SnapshotResponse>, Error> {
        let options = RequestOptions::default();
        self.without_body(Method::POST, paths::CLUSTER_SNAPSHOT, options)
            .await
    }

    /// Records that a backup is complete.
    pub async fn record_backup(
        &self,
        finished: &FinishedBackup,
    ) -> Result<Answer<FinishedBackup>, Error> {
        self.post(paths::CLUSTER_BACKUP, finished, &RequestOptions::read())
            .await
    }

    /// Checks the whole state of the node that receives the request. This reads every record, so
    /// it times out only after ten minutes without progress.
    pub async fn check_state(&self) -> Result<Answer<StateCheck>, Error> {
        let options = RequestOptions {
            timeout: Some(Duration::from_millis(types::limits::DEADLINE_MAX_MS)),
            ..RequestOptions::read()
        };
        self.patient()
            .get(paths::CLUSTER_CHECK, true, &options)
            .await
    }

    /// Returns a digest of the node that receives the request.
    pub async fn digest(&self, query: &DigestQuery) -> Result<Answer<DigestResponse>, Error> {
        let mut path = paths::CLUSTER_DIGEST.to_owned();
        let mut separator = '?';
        let partition = query.partition.map(|number| number.to_string());
        let offset = query.offset.map(|number| number.to_string());
        let index = query.index.map(|number| number.to_string());
        let scan = query.scan.then(|| "true".to_owned());
        let parts = [
            ("topic", &query.topic),
            ("partition", &partition),
            ("offset", &offset),
            ("index", &index),
            ("scan", &scan),
        ];
        for (name, value) in parts {
            if let Some(value) = value {
                path = format!("{path}{separator}{name}={}", query_value(value));
                separator = '&';
            }
        }
        self.get(&path, true, &RequestOptions::read()).await
    }

    async fn without_body<T: serde::de::DeserializeOwned>(
        &self,
        method: Method,
        path: &str,
        options: RequestOptions,
    ) -> Result<Answer<T>, Error> {
        let call = Call {
            method,
            path,
            body: None,
            options: &options,
            with_token: true,
            waits: Duration::ZERO,
        };
        self.inner.send(call).await
    }
}

/// Percent-encodes all characters except the unreserved ones of RFC 3986.
pub(crate) fn query_value(text: &str) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded.push_str(&format!("%{byte:02X}"));
        }
    }
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_values_are_escaped() {
        assert_eq!(query_value("demo.events"), "demo.events");
        assert_eq!(query_value("a b&ü"), "a%20b%26%C3%BC");
    }
}
