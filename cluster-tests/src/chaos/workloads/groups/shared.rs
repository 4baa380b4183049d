//! Sends several commits in one request, and checks that each line reports its own commit.
//!
//! The idempotency key of a commit is also the id of the row that it writes.

use std::collections::BTreeSet;

use client::api::{SqlRequest, headers, paths};
use client::{Answer, Error, RequestOptions, UnknownCause};
use serde_json::{Value, json};

use crate::chaos::history::RecordingClient;
use crate::chaos::workloads::{Notes, REQUEST_MAX};
use crate::http::client_trusting;

/// The outcome of a commit, as its member knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// Its line reports success.
    Applied,
    /// Its line reports that it had no effect.
    Refused,
    /// It was in doubt, and has then succeeded singly.
    Repeated,
}

/// The shared requests of one member.
pub(super) struct SharedCommits {
    http: reqwest::Client,
    token: Option<String>,
    fates: Notes<(String, Fate)>,
}

impl SharedCommits {
    pub(super) fn new(fates: Notes<(String, Fate)>) -> SharedCommits {
        SharedCommits {
            http: client_trusting(None),
            token: None,
            fates,
        }
    }

    /// Sends keys with their SQL to any node, and repeats the commits in doubt singly, on any node.
    pub(super) async fn send(&mut self, recorder: &RecordingClient, commits: &[(String, String)]) {
        let asked = self.request(recorder, commits);
        let told = recorder.tell("commits", &commits[0].0, asked).await;
        let text = told.answer.map(|answer| answer.body).unwrap_or_default();
        let lines: Vec<Value> = text.lines().filter_map(|line| line.parse().ok()).collect();
        for (position, (key, sql)) in commits.iter().enumerate() {
            let line = lines.iter().find(|line| line["commit"] == position);
            let fate = match line {
                Some(line) if line["status"] == 200 => Fate::Applied,
                Some(line) if line["response"]["error"]["maybe_applied"] == false => Fate::Refused,
                _ => Fate::Repeated,
            };
            if fate == Fate::Repeated {
                let once = RequestOptions::idempotent(key.as_str()).timeout(REQUEST_MAX);
                let (client, request) = (recorder.anywhere(), SqlRequest::new(sql));
                let asked = client.execute(&request, &once);
                // After a failure, the message is either done or delivered again.
                if recorder.tell("done", key, asked).await.answer.is_err() {
                    continue;
                }
            }
            self.fates.add((key.clone(), fate));
        }
    }

    /// Returns the status, and as much of the body as has arrived.
    async fn request(
        &mut self,
        recorder: &RecordingClient,
        commits: &[(String, String)],
    ) -> Result<Answer<String>, Error> {
        let client = recorder.anywhere();
        let token = match self.token.take() {
            Some(token) => token,
            None => client.refresh().await?.body.access_token,
        };
        let commits: Vec<Value> = commits
            .iter()
            .map(|(key, sql)| json!({"idempotency_key": key, "request": {"sql": sql}}))
            .collect();
        let url = client.urls()[0].clone();
        let request = self
            .http
            .post(format!("{url}{}", paths::SQL_COMMITS))
            .bearer_auth(&token)
            .header(headers::TIMEOUT_MS, REQUEST_MAX.as_millis().to_string())
            .timeout(REQUEST_MAX + REQUEST_MAX / 5)
            .json(&json!({"commits": commits}));
        let mut response = request.send().await.map_err(|error| {
            let (url, reason) = (url.clone(), error.to_string());
            Error::Unknown(UnknownCause::Connection { url, reason })
        })?;
        let (status, mut bytes) = (response.status().as_u16(), Vec::<u8>::new());
        self.token = (status != 401).then_some(token);
        while let Ok(Some(chunk)) = response.chunk().await {
            bytes.extend_from_slice(&chunk);
        }
        Ok(Answer::new(
            String::from_utf8_lossy(&bytes).into_owned(),
            url,
        ))
    }
}

pub(super) fn count(fates: &[(String, Fate)], fate: Fate) -> u64 {
    fates.iter().filter(|(_, known)| *known == fate).count() as u64
}

/// Compares the outcomes with the ids of the rows, and checks that the route was used.
pub(super) fn violations(fates: &[(String, Fate)], rows: &[String]) -> Vec<String> {
    let (rows, mut wrong) = (rows.iter().collect::<BTreeSet<_>>(), Vec::new());
    for (key, fate) in fates {
        match (*fate == Fate::Refused, rows.contains(key)) {
            (true, true) => wrong.push(format!("groups: commit {key} was refused, but has a row")),
            (false, false) => wrong.push(format!("groups: commit {key} is lost")),
            _ => {}
        }
    }
    if count(fates, Fate::Applied) == 0 {
        wrong.push("invalid: no commits have travelled together".to_owned());
    }
    wrong
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn false_outcomes_and_an_unused_route_are_found() {
        let found = |fate: Fate, row: &str| {
            violations(&[("a".to_owned(), fate)], &[row.to_owned()]).join("; ")
        };
        assert_eq!(found(Fate::Applied, "a"), "");
        assert!(found(Fate::Applied, "b").contains("commit a is lost"));
        assert!(found(Fate::Refused, "a").contains("commit a was refused"));
        assert!(found(Fate::Repeated, "a").contains("no commits have travelled"));
    }
}
