//! Creates the services of a node.

use std::sync::Arc;
use std::time::Duration;

use sql::{Catalog, Entropy, Inject, Planner, QueryDisk, QueryEngine};
use types::ids::NodeId;

use crate::auth::AuthService;
use crate::auth::access::Accounts;
use crate::auth::passwords::{Hasher, PasswordWork};
use crate::auth::providers::Providers;
use crate::cluster::ClusterService;
use crate::cluster::readiness::Readiness;
use crate::files::{FileService, FileSettings};
use crate::jobs::JobService;
use crate::live::LiveService;
use crate::live::relay::Relay;
use crate::requests::counters::Metrics;
use crate::requests::dispatch::Dispatcher;
use crate::requests::forward::Forwarder;
use crate::requests::services::Services;
use crate::sql::inject::{ClusterFacts, Ids};
use crate::sql::{Planning, Spills, SqlService};
use crate::state::backup::BackupService;
use crate::state::consensus::Consensus;
use crate::state::digest::DigestService;
use crate::topics::TopicService;
use crate::upkeep::background::Background;
use crate::upkeep::driver::Driver;

/// The settings of the services.
pub struct Settings {
    /// Longest time that a consume waits for messages.
    pub long_poll_max: Duration,
    /// The settings for storing files.
    pub files: FileSettings,
    /// False if users get no SCRAM verifiers and nobody logs in with SCRAM.
    pub has_scram: bool,
    /// Disk space for data that queries and transactions cannot keep in memory. If `None`, those
    /// that need it fail.
    pub query_disk: Option<QueryDisk>,
    /// Memory for the rows of tables with `durable = false`.
    pub memory_tables_bytes: usize,
    /// The identity providers whose tokens are accepted.
    pub providers: Providers,
}

/// Creates all services of the node `node_id`. Returns the dispatcher, to which the HTTP and
/// PostgreSQL servers pass all requests, and the background work that the node has to start.
pub fn assemble(
    consensus: &Consensus,
    readiness: &Readiness,
    node_id: NodeId,
    catalog: &Catalog,
    facts: &Arc<ClusterFacts>,
    settings: Settings,
    metrics: &Arc<Metrics>,
) -> (Dispatcher, Background) {
    let accounts = Accounts::new(consensus.clone(), catalog.clone());
    let entropy: Arc<dyn Entropy> = Arc::new(Ids::new(node_id));
    let engine = QueryEngine::new(
        Arc::clone(facts) as Arc<dyn sql::query::SystemFacts>,
        Arc::clone(&entropy),
    );
    let engine = match settings.query_disk.clone() {
        Some(disk) => engine.with_disk(disk),
        None => engine,
    };
    let passwords = PasswordWork::default();
    let hasher = Hasher {
        work: passwords.clone(),
        has_scram: settings.has_scram,
    };
    let planner = Planner::new(
        engine,
        Inject {
            entropy,
            passwords: Arc::new(hasher),
        },
    );
    let topics = TopicService::new(
        consensus.clone(),
        accounts.clone(),
        catalog.clone(),
        readiness.clone(),
        settings.long_poll_max,
        metrics.clone(),
    );
    let planner = Arc::new(planner);
    let digest = DigestService::new(consensus.clone(), catalog.clone(), Arc::clone(&planner));
    let jobs = JobService::new(consensus.clone(), catalog.clone(), Arc::clone(&planner));
    let planning = Planning::new(
        consensus.clone(),
        accounts.clone(),
        catalog.clone(),
        Arc::clone(&planner),
        Relay::new(consensus.clone(), settings.memory_tables_bytes),
        metrics.clone(),
    );
    let of_disk = consensus.clone();
    let free_bytes = move || of_disk.raft().disk().free_bytes.unwrap_or(0);
    let sql = SqlService::new(
        consensus.clone(),
        accounts.clone(),
        catalog.clone(),
        planning.clone(),
        (topics.clone(), jobs, settings.files.buckets.clone()),
        Spills::new(settings.query_disk, free_bytes),
        metrics.clone(),
    );
    let files = FileService::new(
        consensus.clone(),
        catalog.clone(),
        planning.clone(),
        settings.files,
        sql.threads(),
    );
    let live = LiveService::new(
        consensus.clone(),
        accounts.clone(),
        catalog.clone(),
        planning,
        readiness.clone(),
        &sql.threads(),
    );
    let cluster = ClusterService::new(consensus.clone(), catalog.clone(), planner);
    let auth = AuthService::new(
        consensus.clone(),
        accounts.clone(),
        catalog.clone(),
        passwords,
        settings.has_scram,
        settings.providers,
    );
    let backup = BackupService::new(consensus.clone(), files.clone());
    let forwarder = Forwarder::new(consensus.raft().peers().clone());
    let services = Arc::new(Services {
        sql,
        topics,
        auth,
        cluster,
        digest,
        backup,
        files,
        live,
    });
    let background = Background {
        consensus: consensus.clone(),
        services: Arc::clone(&services),
        driver: Driver {
            leadership: consensus.leadership_watch(),
            metrics: Arc::clone(metrics),
        },
    };
    let dispatcher = Dispatcher::new(consensus.clone(), accounts, forwarder, services);
    (dispatcher, background)
}
