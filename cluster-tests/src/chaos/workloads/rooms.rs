//! W15: guests are removed from rooms and added again, while they post, query and follow messages.
//! Only policies keep them out. [`rules`] has the invariant.

mod rules;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

use client::api::headers::Consistency;
use client::{Client, RequestOptions};
use rand::RngExt;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::timeout;

use self::rules::{Change, Post, Sighting};
use super::{Kind, Notes, REQUEST_MAX, Running, Tasks, Verdict, pace, pause, rest, whole};
use crate::chaos::Task;
use crate::chaos::history::{History, RecordingClient};
use crate::live::path;
use crate::{Cluster, User};

/// The workloads in this file.
pub(super) const KINDS: &[Kind] = &[Kind {
    name: "W15-rooms",
    start: |cluster, root, history| {
        Box::pin(async { Box::new(Rooms::start(cluster, root, history).await) as Box<dyn Running> })
    },
}];

const MESSAGES: &str = "chaos_rooms.messages";
const MEMBERS: &str = "chaos_rooms.members";
/// The host never leaves, so that rooms without guests get messages too.
const HOST: &str = "host";
const GUESTS: [&str; 2] = ["guest", "visitor"];
const ROOMS: i64 = 2;

/// The clients of this workload while they run.
#[derive(Debug)]
struct Rooms {
    crowd: Tasks,
    host: User,
    record: Arc<Record>,
}

/// The actions and observations of the clients.
#[derive(Debug, Default)]
struct Record {
    next_id: AtomicI64,
    changes_sent: AtomicUsize,
    changes: Notes<Change>,
    posts: Notes<Post>,
    sightings: Notes<Sighting>,
    /// Errors of subscriptions that no fault explains.
    failures: Notes<String>,
}

impl Record {
    fn saw(&self, user: &'static str, id: &Value, by: &'static str) {
        self.sightings.add(Sighting {
            user,
            id: whole(id).expect("a message has an id"),
            by,
            changes_sent: self.changes_sent.load(Ordering::SeqCst),
        });
    }
}

impl Rooms {
    /// Creates the rooms, with everybody in each, and starts the clients.
    async fn start(cluster: &Cluster, root: &User, history: &History) -> Rooms {
        let is_member = format!("room IN (SELECT room FROM {MEMBERS} WHERE who = current_user)");
        root.ok(&format!(
            "CREATE NAMESPACE chaos_rooms;
             CREATE TABLE {MEMBERS} (who TEXT, room INT, PRIMARY KEY (who, room));
             CREATE TABLE {MESSAGES} (room INT, id INT, author TEXT, PRIMARY KEY (room, id));
             ALTER TABLE {MEMBERS} ENABLE ROW LEVEL SECURITY;
             ALTER TABLE {MESSAGES} ENABLE ROW LEVEL SECURITY;
             CREATE POLICY own ON {MEMBERS} FOR SELECT USING (who = current_user);
             CREATE POLICY reads ON {MESSAGES} FOR SELECT USING ({is_member});
             CREATE POLICY posts ON {MESSAGES} FOR INSERT
                 WITH CHECK (author = current_user AND {is_member});
             GRANT SELECT ON {MEMBERS}, {MESSAGES} TO PUBLIC;
             GRANT INSERT ON {MESSAGES} TO PUBLIC"
        ))
        .await;
        let (mut crowd, record) = (Tasks::new(), Arc::new(Record::default()));
        let mut admit = async |name: &'static str| {
            let user = root.create_with_key(name, "user").await;
            let rows = Vec::from_iter((0..ROOMS).map(|room| format!("('{name}', {room})")));
            root.ok(&format!("INSERT INTO {MEMBERS} VALUES {}", rows.join(", ")))
                .await;
            let client = Client::builder().urls(cluster.urls()).token(&user.token);
            let recorder = history.recorder(name, client.build().expect("the URLs are valid"));
            crowd.add(talk(recorder, name, Arc::clone(&record), crowd.stopped()));
            if name != HOST {
                crowd.add(follow(
                    user.clone(),
                    name,
                    Arc::clone(&record),
                    crowd.stopped(),
                ));
            }
            user
        };
        let host = admit(HOST).await;
        for name in GUESTS {
            admit(name).await;
        }
        let recorder = history.recorder("doorkeeper", cluster.client());
        crowd.add(change_members(
            recorder,
            Arc::clone(&record),
            crowd.stopped(),
        ));
        Rooms {
            crowd,
            host,
            record,
        }
    }

    async fn verdict(self) -> Verdict {
        self.crowd.finish().await;
        let record = self.record;
        let (changes, posts) = (record.changes.take(), record.posts.take());
        let sightings = record.sightings.take();
        let mut violations = rules::violations(&changes, &posts, &sightings);
        violations.extend(record.failures.take());
        // Policies that hide everything would satisfy the invariant.
        let rows = self.host.rows(&format!("SELECT id FROM {MESSAGES}")).await;
        let ids: BTreeSet<i64> = rows.iter().filter_map(|row| whole(&row["id"])).collect();
        let hidden = posts.iter().filter(|post| !ids.contains(&post.id));
        violations.extend(hidden.map(|post| format!("rooms: the host cannot read {post:?}")));
        Verdict {
            checked: vec![
                ("changes of members", changes.len() as u64),
                ("posts in rooms", posts.len() as u64),
                ("messages that guests got", sightings.len() as u64),
            ],
            violations,
        }
    }
}

impl Running for Rooms {
    fn stop(&self) {
        self.crowd.stop();
    }

    fn finish<'a>(self: Box<Self>, _: &'a Cluster, _: &'a User) -> Task<'a, Verdict> {
        Box::pin(self.verdict())
    }
}

/// Removes guests and adds them again. Repeats each change until its log index is known.
async fn change_members(
    recorder: RecordingClient,
    record: Arc<Record>,
    stopped: watch::Receiver<bool>,
) {
    let mut absent = BTreeSet::new();
    while !*stopped.borrow() {
        let user = GUESTS[rand::rng().random_range(0..GUESTS.len())];
        let room = rand::rng().random_range(0..ROOMS);
        let joins = absent.remove(&(user, room));
        let (op, sql) = if joins {
            let sql = format!("INSERT INTO {MEMBERS} VALUES ('{user}', {room})");
            ("join", sql)
        } else {
            absent.insert((user, room));
            let sql = format!("DELETE FROM {MEMBERS} WHERE who = '{user}' AND room = {room}");
            ("leave", sql)
        };
        let number = record.changes_sent.fetch_add(1, Ordering::SeqCst);
        let once = RequestOptions::idempotent(format!("rooms-{number}")).timeout(REQUEST_MAX);
        let key = format!("{user} {room}");
        let index = loop {
            let told = recorder.sql(op, &key, &sql, &once).await;
            if told.answer.is_ok() || *stopped.borrow() {
                break told.receipt();
            }
            pace().await;
        };
        record.changes.add(Change {
            user,
            room,
            joins,
            index,
        });
        rest(5).await;
    }
}

/// Posts in random rooms and queries them, whether the user is a member or not.
async fn talk(
    recorder: RecordingClient,
    name: &'static str,
    record: Arc<Record>,
    stopped: watch::Receiver<bool>,
) {
    while !*stopped.borrow() {
        let room = rand::rng().random_range(0..ROOMS);
        if name == HOST || rand::rng().random_bool(0.5) {
            let id = record.next_id.fetch_add(1, Ordering::SeqCst);
            let sql = format!("INSERT INTO {MESSAGES} VALUES ({room}, {id}, '{name}')");
            let options = RequestOptions::default().timeout(REQUEST_MAX);
            let told = recorder.sql("post", &id.to_string(), sql, &options).await;
            if let Some(index) = told.receipt() {
                record.posts.add(Post {
                    id,
                    author: name,
                    room,
                    index,
                });
            }
        } else {
            let sql = format!("SELECT id FROM {MESSAGES} WHERE room = {room} ORDER BY id DESC");
            // An outdated state that has a message also has the removals before it.
            let mut options = RequestOptions::read().timeout(REQUEST_MAX);
            options.consistency = rand::rng().random_bool(0.5).then_some(Consistency::Local);
            let (key, sql) = (room.to_string(), format!("{sql} LIMIT 3"));
            let told = recorder.sql("read", &key, sql, &options).await;
            let results = told.answer.iter().flat_map(|answer| &answer.results);
            for row in results.filter_map(|result| result.rows.as_ref()).flatten() {
                record.saw(name, &row[0], "a query");
            }
        }
        rest(3).await;
    }
}

/// Follows the messages of all rooms, and resumes at another node every few seconds.
async fn follow(
    user: User,
    name: &'static str,
    record: Arc<Record>,
    stopped: watch::Receiver<bool>,
) {
    let mut last_id = String::new();
    while !*stopped.borrow() {
        let lifetime = Duration::from_millis(rand::rng().random_range(500..3_000));
        let connection = receive(&user, name, &record, &mut last_id);
        if let Ok(Err(failure)) = timeout(lifetime, connection).await {
            let failure = format!("rooms: the subscription of {name} failed with {failure}");
            record.failures.add(failure);
            return;
        }
        pause().await;
    }
}

/// Reads the events of one connection. Returns an error if a retry cannot help.
async fn receive(
    user: &User,
    name: &'static str,
    record: &Record,
    last_id: &mut String,
) -> Result<(), String> {
    let (api, path) = (user.api(), path(MESSAGES, &[("last", "3")]));
    let (bearer, resumed) = (user.bearer(), last_id.clone());
    let headers = [("Authorization", &*bearer), ("Last-Event-ID", &*resumed)];
    let mut events = match api.try_events(api.next_url(), &path, &headers).await {
        Ok(events) => events,
        Err(Some(status)) if status < 500 => return Err(format!("status {status}")),
        Err(_) => return Ok(()),
    };
    while let Some(event) = events.next().await {
        if event.name == "error" && event.data["retryable"] != true {
            return Err(event.data.to_string());
        }
        if let Some(row) = event.data.get("row") {
            record.saw(name, &row["id"], "a subscription");
        }
        if !event.id.is_empty() {
            *last_id = event.id;
        }
    }
    Ok(())
}
