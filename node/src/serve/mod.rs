//! `duet serve`: starts a node, runs it and stops it.

mod backups;
mod begin;
mod bootstrap;
mod cache;
mod error;
mod facts;
mod next_command;
mod rejoin;
mod root_password;
mod stop;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use raft::rpc::{Connection, Routes};
use raft::{Certificates, Member, Options, Raft, Removed, Report, RpcService, Stopped};
use service::Settings;
use service::auth::documents::Documents;
use service::auth::providers::Providers;
use service::cluster::readiness::Readiness;
use service::files::{self, FileSettings};
use service::requests::counters::Metrics;
use service::requests::forward::{self, Forwarded};
use service::sql::inject::ClusterFacts;
use service::state::consensus::Consensus;
use service::state::fatal::{self, FatalReporter};
use service::upkeep::background::Background;
use sql::{Catalog, QueryDisk};
use storage::chunks::ChunkStore;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::{oneshot, watch};
use tokio_stream::wrappers::ReceiverStream;

use self::error::ServeError;
use self::next_command::NextCommand;
use self::root_password::RootPassword;
use crate::accept;
use crate::config::Config;
use crate::data_dir::{DataDir, Identity, Origin};
use crate::disk;
use crate::documents::OverHttp;
use crate::http::{self, Edge, Front, HttpListener};
use crate::metrics::{Scrape, Sources};
use crate::pg_listener::PgListener;
use crate::tls::reload::Listeners;
use crate::tls::{self, Acceptor};
use crate::wake_ups::HttpWakeSender;

/// Runs a node until it receives a signal or fails. Returns the exit code.
pub fn run(config: Config) -> u8 {
    accept::raise_file_limit();
    match start_runtimes(config) {
        Ok(()) => 0,
        Err(error) => {
            // The log may go to another program, so stderr gets the error as readable text too.
            tracing::error!("{error}");
            eprintln!("duet: {error}");
            1
        }
    }
}

fn start_runtimes(config: Config) -> Result<(), ServeError> {
    let threads = |e: io::Error| ServeError::new(format!("cannot start threads: {e}"));
    // Consensus must not wait for queries, because heartbeats are due every 150 ms. It has one
    // thread; the log writer and apply have threads of their own.
    let raft = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("raft")
        .enable_all()
        .build()
        .map_err(threads)?;
    let serve = tokio::runtime::Builder::new_multi_thread()
        .thread_name("serve")
        .on_thread_start(heap::begin_serving)
        .thread_stack_size(service::PLANNING_STACK_BYTES)
        .enable_all()
        .build()
        .map_err(threads)?;
    let outcome = serve.block_on(serve_node(config, &raft));
    serve.shutdown_timeout(Duration::from_secs(1));
    raft.shutdown_timeout(Duration::from_secs(1));
    outcome
}

async fn serve_node(config: Config, raft_runtime: &Runtime) -> Result<(), ServeError> {
    let tls = Listeners::new(&config).map_err(|e| ServeError::new(e.to_string()))?;
    let no_http = |error: std::io::Error| cannot_listen("HTTP", config.http, &error);
    let http = HttpListener::bind(config.http).map_err(no_http)?;
    let pg = bind_pg(&config, tls.http.clone())?;
    let http = http.with_tls(tls.http);
    let http = http.trusting(config.trusted_proxies.clone());
    let rpc = http::bind(config.rpc).map_err(|e| cannot_listen("RPC", config.rpc, &e))?;
    let address = http.address().map_err(no_http)?;
    let url = format!("{}://{address}", http.scheme());
    let member = own_member(&config, url_of(http.scheme(), address), &rpc)?;
    let dir = Arc::new(DataDir::open(&config.data_dir)?);
    // A monitoring system may read the metrics before the node can serve requests.
    let metrics = Arc::new(Metrics::default());
    let front = Front::new(metrics.clone());
    let routes = http::routes(front.clone(), config.cors_origins.clone());
    let http = http::Serving::start(http, routes);
    let stopping = watch::Sender::new(false);
    if let Some(pg) = pg {
        let admission = Arc::clone(front.admission());
        tokio::spawn(pg.serve(admission, config.pg_without_tls, stopping.subscribe()));
    }
    let raft_for_tls = tls.reload.start(member.clone()).map_err(|e| signals(&e))?;
    // Other nodes may ask for this node's identity before it belongs to a cluster.
    let rpc_service = RpcService::new(config.secret());
    let forwarded = Forwarded::default();
    let handle = raft_runtime.handle();
    let stop_rpc = serve_rpc(rpc, tls.rpc, rpc_service.clone(), forwarded.clone(), handle);
    let identity = begin::identity(&config, &dir, &member, &rpc_service, handle).await?;

    let settings = settings(&config, &dir)?;
    let (tls, files) = (tls.certificates, &settings.files);
    let report = files.report.clone();
    let raft = start_raft(&config, &dir, &identity, member, tls, files, handle).await?;
    let standing = rejoin::standing(&config, &raft).await?;
    raft_for_tls.get_or_init(|| raft.clone());
    let (fatal, mut failures) = FatalReporter::new();
    let consensus = Consensus::new(raft.clone(), fatal);
    let catalog = Catalog::new();
    let facts = Arc::new(ClusterFacts::new(catalog.clone()));
    let readiness = Readiness::new(raft.clone());
    let (dispatcher, background) = service::assemble(
        &consensus,
        &readiness,
        identity.node_id,
        &catalog,
        &facts,
        settings,
        &metrics,
    );
    forwarded.serve_with(dispatcher.clone(), tokio::runtime::Handle::current());
    facts.ask_through(raft.clone(), dispatcher.clone());
    rpc_service.attach(&raft);
    // Ask only now, so that nodes which start together see each other's clusters.
    rejoin::refuse_other_cluster(&config, &raft, standing, handle).await?;

    let (service, stop) = (background.backups(), stopping.subscribe());
    let backups = backups::start(&config, service, &consensus, report.clone(), stop)?;
    let scrape = Scrape::new(Sources {
        metrics,
        backups,
        report: report.subscribe(),
        readiness: readiness.clone(),
        consensus: consensus.clone(),
        catalog,
        dispatcher: dispatcher.clone(),
        requests: front.admission().slots().clone(),
    });
    start_background(&config, &background, &report);
    let edge = Edge {
        dispatcher,
        readiness: readiness.clone(),
        facts: Arc::clone(&facts),
        node_id: identity.node_id,
    };
    front.open(edge, scrape);
    tokio::spawn(facts::keep(raft.clone(), facts));
    let founded = tokio::spawn(bootstrap_if_founder(
        consensus.clone(),
        identity,
        RootPassword::of(&config),
        config.has_scram,
        Arc::clone(&dir),
    ));
    let next = NextCommand::new(&config, url);
    let ready = become_ready(&config, &dir, &front, &consensus, &readiness, next);

    let ended = tokio::select! {
        error = ready => Err(error),
        error = rejoin::watch(&config, &raft, standing, handle) => Err(error),
        removed = stay_member(&raft, config.begin.nodes()) => removed,
        signal = stop::signalled() => signal.map_err(|e| signals(&e)),
        fatal = raft.fatal() => Err(ServeError::new(fatal::ended(&fatal, raft.node_id()))),
        Some(fatal) = failures.recv() => {
            Err(ServeError::new(fatal::stopped(&fatal, raft.node_id())))
        }
        error = bootstrap_failed(founded) => Err(error),
    };
    ended?;
    stopping.send_replace(true);
    stop::drain(&raft, &readiness, http).await;
    raft.shutdown().await;
    drop(stop_rpc);
    tracing::info!("stopped");
    Ok(())
}

fn start_background(config: &Config, background: &Background, report: &watch::Sender<Report>) {
    background.start_local_tasks();
    if config.has_background_work {
        background.start_work(Arc::new(HttpWakeSender::default()));
    } else {
        tracing::warn!("--no-background-work is set; this node only serves requests");
        report.send_modify(|report| report.no_background_work = true);
    }
}

/// Returns the settings of the services, and opens the directories that they use.
fn settings(config: &Config, dir: &DataDir) -> Result<Settings, ServeError> {
    let chunks = ChunkStore::open(&config.data_dir)
        .and_then(|chunks| chunks.with_cache(config.files.cache_bytes))
        .map_err(|e| ServeError::new(format!("cannot open the directory of files: {e}")))?;
    let queries = dir.queries()?;
    let free_bytes = disk::for_queries(queries.clone(), config.disk_reserve_bytes);
    let documents: Arc<dyn Documents> = Arc::new(OverHttp);
    Ok(Settings {
        query_disk: Some(QueryDisk::new(queries, free_bytes)),
        long_poll_max: Duration::from_millis(config.long_poll_max_ms),
        files: FileSettings {
            max_bytes: config.files.max_bytes,
            sweep_interval: config.files.sweep_interval,
            buckets: files::Buckets::new(crate::bucket::open, config.has_background_work),
            ..FileSettings::new(chunks)
        },
        memory_tables_bytes: config
            .memory_tables_bytes
            .unwrap_or_else(cache::default_tables_bytes),
        has_scram: config.has_scram,
        providers: Providers::new(config.providers.clone(), &documents),
    })
}

/// Announces this node's address to the cluster. Returns when the cluster has removed the node.
async fn stay_member(raft: &Raft, seeds: &[String]) -> Result<(), ServeError> {
    match raft.stay_member(seeds).await {
        Ok(Removed {
            while_running: false,
        }) => Err(ServeError::new(format!(
            "node {} was removed from cluster {} and cannot return under the same node id; to use \
             this machine again, start it with --join and an empty data directory",
            raft.node_id(),
            raft.cluster_id()
        ))),
        Ok(Removed {
            while_running: true,
        }) => {
            tracing::warn!("the cluster removed this node; stopping");
            Ok(())
        }
        // Another branch of the caller's `select!` reports the error.
        Err(Stopped) => std::future::pending().await,
    }
}

fn signals(error: &io::Error) -> ServeError {
    ServeError::new(format!("cannot listen for signals: {error}"))
}

/// Binds the listener for PostgreSQL clients. Several nodes on one machine have the same default
/// address, so all but one start without this listener.
fn bind_pg(config: &Config, tls: Option<Acceptor>) -> Result<Option<PgListener>, ServeError> {
    let Some(address) = config.pg else {
        return Ok(None);
    };
    match PgListener::bind(address, tls) {
        Ok(listener) => {
            tracing::info!(%address, "listening for PostgreSQL clients");
            Ok(Some(listener))
        }
        Err(error) if config.pg_requested => {
            Err(cannot_listen("PostgreSQL clients", address, &error))
        }
        Err(error) => {
            tracing::info!(%address, %error, "not listening for PostgreSQL clients; set --pg");
            Ok(None)
        }
    }
}

fn cannot_listen(what: &str, address: SocketAddr, error: &io::Error) -> ServeError {
    ServeError::new(format!("cannot listen for {what} on {address}: {error}"))
}

/// Returns the membership record of this node. `http` is the URL for clients unless the
/// configuration sets one. The listener already has its final port.
fn own_member(config: &Config, http: String, rpc: &TcpListener) -> Result<Member, ServeError> {
    let rpc = rpc
        .local_addr()
        .map_err(|e| cannot_listen("RPC", config.rpc, &e))?;
    Ok(Member {
        rpc: config
            .advertise_rpc
            .clone()
            .unwrap_or_else(|| rpc.to_string()),
        http: config.advertise_http.clone().unwrap_or(http),
        version: env!("CARGO_PKG_VERSION").into(),
        voter_wanted: !config.learner,
        apply_version: types::command::APPLY_VERSION,
    })
}

/// Returns the URL of a node without a configured one. A node that listens on all addresses is
/// reached at 127.0.0.1: it has no other members, or the configuration would have been refused.
fn url_of(scheme: &str, mut http: SocketAddr) -> String {
    if http.ip().is_unspecified() {
        http.set_ip(std::net::Ipv4Addr::LOCALHOST.into());
    }
    format!("{scheme}://{http}")
}

async fn start_raft(
    config: &Config,
    dir: &DataDir,
    identity: &Identity,
    member: Member,
    certificates: watch::Receiver<Certificates>,
    files: &FileSettings,
    runtime: &tokio::runtime::Handle,
) -> Result<Raft, ServeError> {
    let address = member.rpc.clone();
    let mut options = Options::new(
        identity.node_id,
        identity.cluster_id.clone(),
        dir.raft(),
        member,
        config.secret(),
        runtime.clone(),
    );
    options.retention = config.retention;
    let cache_bytes = config.cache_bytes.unwrap_or_else(cache::default_bytes);
    tracing::info!(cache_bytes, "opening the state");
    options.engines = raft::Engines::Disk { cache_bytes };
    options.disk = disk::measure(&config.data_dir, config.disk_reserve_bytes);
    options.certificates = certificates;
    options.files_complete_at = Some(files.complete_at.subscribe());
    options.report = files.report.subscribe();
    let raft = Raft::start(options).await;
    let raft = raft.map_err(|e| ServeError::new(fatal::not_started(&e, identity.node_id)))?;
    begin::refuse_copy_of_member(config, &raft, &address).await?;
    Ok(raft)
}

/// Serves the RPC listener on the Raft runtime until the returned guard is dropped.
fn serve_rpc(
    listener: TcpListener,
    tls: Option<Acceptor>,
    service: RpcService,
    forwarded: Forwarded,
    runtime: &tokio::runtime::Handle,
) -> oneshot::Sender<()> {
    let files = files::service(forwarded.clone(), service.authenticator());
    let relay = service::live::relay::service(forwarded.clone(), service.authenticator());
    let forward = forward::service(forwarded, service.authenticator());
    let (stop, stopped) = oneshot::channel::<()>();
    runtime.spawn(async move {
        let routes = Routes::new(service)
            .add_service(forward)
            .add_service(files)
            .add_service(relay);
        let connections = match tls {
            Some(tls) => ReceiverStream::new(tls::connections(listener, tls))
                .map(|(connection, _)| Box::new(connection) as Box<dyn Connection>)
                .boxed(),
            // tonic's own accept loop spins when no file descriptor is left.
            None => futures::stream::unfold(listener, |listener| async {
                let (connection, _) = accept::next(&listener, "RPC").await;
                Some((Box::new(connection) as Box<dyn Connection>, listener))
            })
            .boxed(),
        };
        let stopped = Box::pin(async { drop(stopped.await) });
        let served = raft::rpc::serve(routes, connections, stopped).await;
        if let Err(error) = served {
            tracing::error!(%error, "the RPC listener failed");
        }
    });
    stop
}

async fn bootstrap_if_founder(
    consensus: Consensus,
    identity: Identity,
    root_password: RootPassword,
    has_scram: bool,
    dir: Arc<DataDir>,
) -> Result<(), types::Error> {
    match identity.origin {
        Origin::Founder => {
            bootstrap::ensure(&consensus, &identity, &root_password, has_scram, &dir).await
        }
        Origin::Joiner { .. } => Ok(()),
    }
}

/// Returns only if the bootstrap failed.
async fn bootstrap_failed(
    founding: tokio::task::JoinHandle<Result<(), types::Error>>,
) -> ServeError {
    match founding.await {
        Ok(Ok(())) => std::future::pending().await,
        Ok(Err(error)) => ServeError::new(format!("cannot bootstrap the cluster: {error}")),
        Err(error) => ServeError::new(format!("cannot bootstrap the cluster: {error}")),
    }
}

/// Catches up, resets the password of `root` if that is requested, and reports this node ready.
/// Returns only if the reset failed.
async fn become_ready(
    config: &Config,
    dir: &DataDir,
    front: &Front,
    consensus: &Consensus,
    readiness: &Readiness,
    next: NextCommand,
) -> ServeError {
    catch_up(consensus, readiness).await;
    if config.reset_root_password
        && let Err(error) = root_password::reset(config, dir, front).await
    {
        return error;
    }
    tokio::spawn(stay_ready(consensus.clone(), readiness.clone(), next));
    std::future::pending().await
}

/// Waits until this node has applied the current commit index. Never returns if consensus ends.
async fn catch_up(consensus: &Consensus, readiness: &Readiness) {
    if consensus.raft().recovered().await.is_err() {
        return std::future::pending().await;
    }
    readiness.set_recovered();
    loop {
        let deadline = Instant::now() + Duration::from_secs(5);
        // The first entry holds the cluster record. Without it no one can log in.
        let caught_up = match consensus.linearizable_view(deadline).await {
            // An unreadable record stops the node.
            Ok(view) => consensus
                .checked(service::auth::founding::cluster(&*view.state))
                .is_ok_and(|record| record.is_some()),
            Err(_) => false,
        };
        if caught_up {
            break;
        }
        // Bootstrapping or joining will advance the applied index.
        let mut applied = consensus.applied_watch();
        drop(tokio::time::timeout(Duration::from_millis(50), applied.changed()).await);
    }
}

/// Reports this node ready, and checks regularly whether it still applies what the cluster commits.
async fn stay_ready(consensus: Consensus, readiness: Readiness, next: NextCommand) {
    const EVERY: Duration = Duration::from_secs(1);
    const LAG_MAX: Duration = Duration::from_secs(5);
    readiness.set_caught_up();
    tracing::info!(http = %next.url(), "ready to serve requests");
    next.print();
    loop {
        tokio::time::sleep(EVERY).await;
        readiness.set_keeps_up(consensus.raft().keeps_up(LAG_MAX).await);
    }
}
