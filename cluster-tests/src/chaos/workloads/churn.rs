//! W7: sources, topics and columns are created and dropped while clients write rows. Each change of
//! a row must have a message for each source that existed when it was committed. The message must
//! have the columns of that time.

use client::RequestOptions;
use rand::RngExt;
use tokio::sync::watch;

use super::changes::{Editor, read, table_sql};
use super::{Kind, Notes, REQUEST_MAX, Running, Tasks, Verdict, pause};
use crate::chaos::Task;
use crate::chaos::history::{History, RecordingClient};
use crate::chaos::pairs::{Act, Column, Facts, Filter, Op, Route, Span, violations};
use crate::{Cluster, User};

/// The workloads in this file.
pub(super) const KINDS: &[Kind] = &[Kind {
    name: "W7-churn",
    start: |cluster, root, history| {
        Box::pin(async { Box::new(Churn::start(cluster, root, history).await) as Box<dyn Running> })
    },
}];

const EDITORS: usize = 2;
/// Time between two changes of the definitions, in ms.
const STILL_MS: std::ops::Range<u64> = 100..700;

const TABLE: &str = "chaos_churn.rows";
/// The permanent topic, with its number of partitions.
const TOPIC: (&str, u32) = ("chaos_churn.stays", 2);

/// The sources and columns that existed, with the log indexes of their creation and removal.
#[derive(Debug, Default)]
struct Times {
    routes: Vec<Route>,
    columns: Vec<Column>,
    /// Topics that exist now.
    topics: Vec<String>,
    changes: u64,
}

/// The clients of this workload while they run, with what they have recorded.
#[derive(Debug)]
struct Churn {
    editors: Tasks,
    churner: Tasks,
    ops: Notes<Op>,
    times: Notes<Times>,
}

impl Churn {
    /// Creates the table and the topic. Starts the clients that write rows and the one that changes
    /// the definitions.
    async fn start(cluster: &Cluster, root: &User, history: &History) -> Churn {
        root.ok("CREATE NAMESPACE chaos_churn").await;
        root.ok(&table_sql(TABLE)).await;
        root.ok(&format!("CREATE TOPIC {} PARTITIONS {}", TOPIC.0, TOPIC.1))
            .await;
        let sql = route_sql(TOPIC.0, "ADD", Act::Insert, Filter::All);
        root.ok(&sql).await;
        let (mut editors, mut churner) = (Tasks::new(), Tasks::new());
        let (ops, times) = (Notes::default(), Notes::default());
        for number in 0..EDITORS {
            let recorder =
                history.recorder(format!("churn-{number}"), cluster.client_via_proxies());
            let editor = Editor::new(recorder, &[TABLE], number).persistent();
            editors.add(editor.run(ops.clone(), editors.stopped()));
        }
        let recorder = history.recorder("churner", cluster.client_via_proxies());
        let churn = DefinitionEditor {
            recorder,
            number: 0,
            times: Times::default(),
        };
        churner.add(churn.run(times.clone(), churner.stopped()));
        Churn {
            editors,
            churner,
            ops,
            times,
        }
    }

    /// Stops the clients and compares rows and messages with the history.
    async fn verdict(self, cluster: &Cluster, root: &User) -> Verdict {
        self.editors.finish().await;
        self.churner.finish().await;
        let mut times = self.times.take().pop().unwrap_or_default();
        times.routes.push(Route {
            table: TABLE,
            topic: TOPIC.0.to_owned(),
            kind: Act::Insert,
            filter: Filter::All,
            span: Span::ALWAYS,
        });
        let mut topics: Vec<_> = times.topics.into_iter().map(|topic| (topic, 1)).collect();
        topics.push((TOPIC.0.to_owned(), TOPIC.1));
        // The messages of dropped topics do not exist any more, so their sources cannot be checked.
        let stays = |route: &Route| topics.iter().any(|(topic, _)| *topic == route.topic);
        times.routes.retain(stays);
        let mut facts = Facts {
            ops: self.ops.take(),
            routes: times.routes,
            columns: times.columns,
            ..Facts::default()
        };
        read(cluster, root, &[TABLE], &topics, &mut facts).await;
        Verdict {
            checked: vec![
                ("changes of definitions", times.changes),
                (
                    "row changes during changes of definitions",
                    facts.ops.len() as u64,
                ),
            ],
            violations: violations(&facts),
        }
    }
}

impl Running for Churn {
    fn stop(&self) {
        self.editors.stop();
        self.churner.stop();
    }

    fn finish<'a>(self: Box<Self>, cluster: &'a Cluster, root: &'a User) -> Task<'a, Verdict> {
        Box::pin(self.verdict(cluster, root))
    }
}

fn route_sql(topic: &str, add_or_drop: &str, kind: Act, filter: Filter) -> String {
    let op = kind.name();
    let filter = match add_or_drop {
        "ADD" => filter.sql(),
        _ => String::new(),
    };
    format!("ALTER TOPIC {topic} {add_or_drop} SOURCE {TABLE} ON {op}{filter}")
}

/// Changes the definitions one after the other and records the log index of each change.
struct DefinitionEditor {
    recorder: RecordingClient,
    /// Counter that makes new names unique.
    number: u64,
    times: Times,
}

impl DefinitionEditor {
    async fn run(mut self, times: Notes<Times>, stopped: watch::Receiver<bool>) {
        while !*stopped.borrow() {
            let what = rand::rng().random_range(0..6);
            match what {
                0..2 => self.route(Act::Update, Filter::Even).await,
                2 => self.route(Act::Delete, Filter::AtLeast(50)).await,
                3 => self.topic().await,
                _ => self.column().await,
            }
            self.times.changes += 1;
            let still = rand::rng().random_range(STILL_MS);
            // sleep: the interval is part of the workload
            tokio::time::sleep(std::time::Duration::from_millis(still)).await;
        }
        times.add(self.times);
    }

    /// Adds this source to the permanent topic, or drops it if it exists.
    async fn route(&mut self, kind: Act, filter: Filter) {
        let is_it = |route: &Route| {
            route.topic == TOPIC.0 && route.kind == kind && route.span.until.is_none()
        };
        if let Some(at) = self.times.routes.iter().position(is_it) {
            let sql = route_sql(TOPIC.0, "DROP", kind, filter);
            let index = self.change(&sql).await;
            self.times.routes[at].span.until = Some(index);
        } else {
            self.add(TOPIC.0, kind, filter).await;
        }
    }

    async fn add(&mut self, topic: &str, kind: Act, filter: Filter) {
        let from = self.change(&route_sql(topic, "ADD", kind, filter)).await;
        self.times.routes.push(Route {
            table: TABLE,
            topic: topic.to_owned(),
            kind,
            filter,
            span: Span { from, until: None },
        });
    }

    /// Creates a topic with a source. If there are two such topics already, drops the older one
    /// instead.
    async fn topic(&mut self) {
        if self.times.topics.len() >= 2 {
            let topic = self.times.topics.remove(0);
            self.change(&format!("DROP TOPIC {topic}")).await;
            return;
        }
        self.number += 1;
        let topic = format!("chaos_churn.t{}", self.number);
        self.change(&format!("CREATE TOPIC {topic}")).await;
        self.times.topics.push(topic.clone());
        self.add(&topic, Act::Insert, Filter::All).await;
    }

    /// Adds a column, or drops the existing one.
    async fn column(&mut self) {
        let columns = &self.times.columns;
        if let Some(at) = columns
            .iter()
            .position(|column| column.span.until.is_none())
        {
            let name = columns[at].name.clone();
            let sql = format!("ALTER TABLE {TABLE} DROP COLUMN {name}");
            self.times.columns[at].span.until = Some(self.change(&sql).await);
            return;
        }
        self.number += 1;
        let name = format!("extra{}", self.number);
        let sql = format!("ALTER TABLE {TABLE} ADD COLUMN {name} TEXT DEFAULT 'x'");
        let from = self.change(&sql).await;
        let span = Span { from, until: None };
        self.times.columns.push(Column {
            table: TABLE,
            name,
            span,
        });
    }

    /// Repeats a statement with the same idempotency key until it is acknowledged. Returns its log
    /// index. The loop ends, because all faults are repaired before the clients stop.
    async fn change(&mut self, sql: &str) -> u64 {
        let key = format!("churn-{}", rand::random::<u64>());
        let options = RequestOptions::idempotent(key).timeout(REQUEST_MAX);
        loop {
            let told = self.recorder.sql("define", sql, sql, &options).await;
            match told.answer {
                Ok(answer) => {
                    let index = answer.index;
                    return index.expect("a change of the definitions has a log index");
                }
                Err(error) => {
                    let again = error.received().is_none_or(|said| said.retryable);
                    assert!(again, "{sql}: {error}");
                    pause().await;
                }
            }
        }
    }
}
