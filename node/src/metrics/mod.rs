//! `GET /metrics`: the metrics of this node, for Prometheus.
//!
//! [`text`] writes the text format, and each other file writes the metrics of one subject. The
//! counters that requests increase are in [`service::requests::counters`].

mod backup;
mod certificates;
mod consensus;
mod disk;
mod guard;
mod messages;
mod process;
mod requests;
mod schedules;
mod text;

#[cfg(test)]
mod deploy_tests;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use service::capacity::slots::Slots;
use service::cluster::readiness::Readiness;
use service::requests::counters::Metrics;
use service::requests::dispatch::Dispatcher;
use service::state::consensus::Consensus;
use sql::Catalog;
use tokio::sync::{Mutex, watch};
use types::{Error, ErrorCode};

use self::requests::InFlight;
use self::schedules::Schedules;
use self::text::Text;
use crate::backup::schedule::Scheduled;
use crate::limits::{METRICS_KEEP_MS, METRICS_TOKEN_WAIT_MS};

pub use self::text::CONTENT_TYPE;

/// Creates the text of `/metrics`. Clones are cheap.
#[derive(Clone)]
pub struct Scrape {
    sources: Arc<Sources>,
    schedules: Arc<Schedules>,
    /// The last text. The lock is held while the next text is created.
    last: Arc<Mutex<Option<Made>>>,
}

/// The texts and the time of their creation.
type Made = (Instant, Arc<Texts>);

/// The parts of the responses.
struct Texts {
    /// The metrics that all clients get.
    common: String,
    /// The metrics about topics. None until the node has recovered.
    topics: Option<TopicTexts>,
}

/// The same metrics about topics, for two kinds of clients.
struct TopicTexts {
    /// With the names of topics, groups and tables.
    named: String,
    /// With one sample of each metric, which covers all names.
    totals: String,
}

/// Sources of the metrics.
pub struct Sources {
    /// Counters of requests.
    pub metrics: Arc<Metrics>,
    /// Readiness of the node.
    pub readiness: Readiness,
    /// The log and the state.
    pub consensus: Consensus,
    /// Names of topics.
    pub catalog: Catalog,
    /// Counts forwarded requests.
    pub dispatcher: Dispatcher,
    /// Limits the requests in flight.
    pub requests: Slots,
    /// The schedule of backups, and their failures.
    pub backups: Arc<Scheduled>,
    /// Contains the number of chunks that files need and this node lacks.
    pub report: watch::Receiver<raft::Report>,
}

impl Scrape {
    /// Creates the text from these sources.
    pub fn new(sources: Sources) -> Scrape {
        Scrape {
            sources: Arc::new(sources),
            schedules: Arc::default(),
            last: Arc::default(),
        }
    }

    /// Returns the text for a client. It has names only if the token's user may know all topics.
    /// An invalid token counts as none, so that it silences no alert.
    ///
    /// # Errors
    /// INTERNAL_ERROR if the state cannot be read, which also stops the node.
    pub async fn render(&self, token: Option<&str>, ip: IpAddr) -> Result<String, Error> {
        let texts = self.texts().await?;
        let deadline = Instant::now() + Duration::from_millis(METRICS_TOKEN_WAIT_MS);
        let auth = self.sources.dispatcher.auth();
        let topics = match (&texts.topics, token) {
            (None, _) => "",
            (Some(topics), Some(token)) if auth.knows_all_topics(token, ip, deadline).await => {
                &topics.named
            }
            (Some(topics), _) => &topics.totals,
        };
        Ok([&texts.common, topics].concat())
    }

    /// Requests within [`METRICS_KEEP_MS`] get the same texts, because anyone may ask and creating
    /// them reads the disk.
    async fn texts(&self) -> Result<Arc<Texts>, Error> {
        let mut last = self.last.lock().await;
        if let Some((made, text)) = &*last
            && made.elapsed() < Duration::from_millis(METRICS_KEEP_MS)
        {
            return Ok(Arc::clone(text));
        }
        let (sources, schedules) = (Arc::clone(&self.sources), Arc::clone(&self.schedules));
        let text = tokio::task::spawn_blocking(move || sources.texts(&schedules)).await;
        let text: Arc<Texts> = text
            .map_err(|e| {
                Error::new(
                    ErrorCode::InternalError,
                    format!("cannot create metrics: {e}"),
                )
            })??
            .into();
        *last = Some((Instant::now(), Arc::clone(&text)));
        Ok(text)
    }
}

/// Returns the text of a node that has not joined a cluster or not opened its data yet. It contains
/// only the readiness and the counters of requests.
pub fn before_start(metrics: &Metrics, requests: &Slots) -> String {
    let mut text = Text::default();
    consensus::render_not_ready(&mut text);
    let in_flight = InFlight {
        requests: requests.taken(),
        ..InFlight::default()
    };
    requests::render(&mut text, metrics, in_flight);
    process::render(&mut text);
    text.finish()
}

impl Sources {
    /// Creates the texts. Blocks on the disk.
    fn texts(&self, schedules: &Schedules) -> Result<Texts, Error> {
        let raft = self.consensus.raft();
        let mut text = Text::default();
        disk::render_files(&mut text, &self.report.borrow());
        let about = consensus::About {
            ready: self.readiness.missing().is_none(),
            cluster_id: raft.cluster_id(),
            version: env!("CARGO_PKG_VERSION"),
        };
        consensus::render(&mut text, &about, &raft.observe());
        guard::render(&mut text, raft);
        text.one(&guard::INCONSISTENCIES, self.consensus.inconsistencies());
        certificates::render(&mut text, &raft.certificates());
        match raft.observe_storage() {
            Ok(seen) => disk::render(&mut text, &seen),
            Err(error) => tracing::warn!(%error, "cannot read the storage engine's statistics"),
        }
        let in_flight = InFlight {
            requests: self.requests.taken(),
            forwarded: self.dispatcher.forwarded_in_flight(),
            subscriptions: self.dispatcher.subscriptions(),
            memory_tables: self.dispatcher.memory_tables(),
        };
        requests::render(&mut text, &self.metrics, in_flight);
        let mut topics = None;
        // Until recovery ends, the state may be older than before the restart. Prometheus would
        // take a counter that falls for one that was reset.
        if self.readiness.is_recovered() {
            let state = self.consensus.local_view().state;
            let now = self.consensus.raft().now().wall_time;
            let seen = messages::observe(&self.catalog, &*state, now);
            let seen = self.consensus.stored(seen)?;
            let (mut named, mut totals) = (Text::default(), Text::default());
            messages::render_common(&mut text, &seen, self.metrics.delivered_total());
            messages::render_named(&mut named, &seen);
            messages::render_totals(&mut totals, &seen);
            schedules.render(&mut named, &mut totals, || {
                let overdue = service::jobs::overdue(&self.catalog, &*state, now);
                self.consensus.stored(overdue)
            })?;
            let (named, totals) = (named.finish(), totals.finish());
            topics = Some(TopicTexts { named, totals });
            let last = self
                .consensus
                .checked(service::state::backup::last(&*state))?;
            let archive = self
                .consensus
                .checked(service::state::backup::archive(&*state))?;
            backup::render(&mut text, last.as_ref(), archive.as_ref(), &self.backups);
        }
        process::render(&mut text);
        let common = text.finish();
        Ok(Texts { common, topics })
    }
}
