//! Options of `duet serve`. A flag overrides the environment, which overrides the file, which
//! overrides the default.

mod backups;
mod files;
mod providers;
mod proxies;
pub mod sample;
mod tls;
mod without_tls;

use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};

use clap::Args;
use serde::Deserialize;
use types::limits::{DEADLINE_MAX_MS, NODE_ID_MAX, PASSWORD_MAX_BYTES, PASSWORD_MIN_BYTES};

use self::files::FileLimits;
use self::tls::{HttpFiles, RpcFiles};
use crate::backup::schedule::Schedule;
use crate::data_dir;
use crate::http::{Origins, TrustedProxies};
use crate::limits;
use crate::tls::HttpTls;

/// The default of `--log`.
const LOG_FILTER: &str = "info,openraft=warn";

/// The options as they are given, by flags and environment variables or by the configuration file.
/// Every field is optional, so that the other source can set it.
#[derive(Args, Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ServeArgs {
    /// TOML file with any of these options; names are spelled with underscores
    #[arg(long, env = "DUET_CONFIG", value_name = "FILE")]
    #[serde(skip)]
    pub config: Option<PathBuf>,
    /// Node id, which must never have been used before [default: assigned by the cluster]
    #[arg(long, env = "DUET_NODE_ID", value_name = "N")]
    pub node_id: Option<u64>,
    /// Directory for all data of this node [default: ./duet-data]
    #[arg(long, env = "DUET_DATA_DIR", value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Address to listen on for clients (HTTP) [default: 127.0.0.1:8080]
    #[arg(long, env = "DUET_HTTP", value_name = "HOST:PORT")]
    pub http: Option<String>,
    /// Address to listen on for other nodes (RPC) [default: 127.0.0.1:9188]
    #[arg(long, env = "DUET_RPC", value_name = "HOST:PORT")]
    pub rpc: Option<String>,
    /// Address to listen on for PostgreSQL clients, or off [default: 127.0.0.1:5433]
    #[arg(long, env = "DUET_PG", value_name = "HOST:PORT")]
    pub pg: Option<String>,
    /// Store no SCRAM verifiers; PostgreSQL clients then send the password itself to log in
    #[arg(long, env = "DUET_NO_SCRAM", num_args = 0..=1, default_missing_value = "true")]
    pub no_scram: Option<bool>,
    /// Let PostgreSQL clients on other machines log in with SCRAM without TLS
    #[arg(long, env = "DUET_PG_WITHOUT_TLS", num_args = 0..=1, default_missing_value = "true")]
    pub pg_without_tls: Option<bool>,
    /// URL at which clients reach this node [default: http://<http>]
    #[arg(long, env = "DUET_ADVERTISE_HTTP", value_name = "URL")]
    pub advertise_http: Option<String>,
    /// Address at which other nodes reach this node [default: <rpc>]
    #[arg(long, env = "DUET_ADVERTISE_RPC", value_name = "HOST:PORT")]
    pub advertise_rpc: Option<String>,
    /// Certificate chain (PEM) for TLS with HTTP and PostgreSQL clients
    #[arg(long, env = "DUET_HTTP_TLS_CERT", value_name = "FILE")]
    pub http_tls_cert: Option<PathBuf>,
    /// Private key (PEM) of --http-tls-cert
    #[arg(long, env = "DUET_HTTP_TLS_KEY", value_name = "FILE")]
    pub http_tls_key: Option<PathBuf>,
    /// Certificate chain (PEM) for mutual TLS between nodes
    #[arg(long, env = "DUET_RPC_TLS_CERT", value_name = "FILE")]
    pub rpc_tls_cert: Option<PathBuf>,
    /// Private key (PEM) of --rpc-tls-cert
    #[arg(long, env = "DUET_RPC_TLS_KEY", value_name = "FILE")]
    pub rpc_tls_key: Option<PathBuf>,
    /// Certificate authorities (PEM) of the other nodes; connections without a certificate from one
    /// of them are refused
    #[arg(long, env = "DUET_RPC_TLS_CA", value_name = "FILE")]
    pub rpc_tls_ca: Option<PathBuf>,
    /// Ports that may listen beyond loopback without TLS, because their network is trusted: http,
    /// rpc [default: no port]
    #[arg(
        long,
        env = "DUET_WITHOUT_TLS",
        value_name = "PORT",
        value_delimiter = ','
    )]
    pub without_tls: Option<Vec<String>>,
    /// Bootstrap a new cluster with this node as its first member
    #[arg(long, env = "DUET_BOOTSTRAP", num_args = 0..=1, default_missing_value = "true")]
    pub bootstrap: Option<bool>,
    /// RPC addresses of members of the cluster to join
    #[arg(
        long,
        env = "DUET_JOIN",
        value_name = "HOST:PORT",
        value_delimiter = ','
    )]
    pub join: Option<Vec<String>>,
    /// Join as a permanent learner, which copies the data but does not vote
    #[arg(long, env = "DUET_LEARNER", num_args = 0..=1, default_missing_value = "true")]
    pub learner: Option<bool>,
    /// Password of the user `root`, used when the cluster is bootstrapped
    #[arg(long, env = "DUET_ROOT_PASSWORD", hide_env_values = true, hide = true)]
    pub root_password: Option<String>,
    /// Bootstrap without a password for `root`; the first caller of POST /v1/api/auth/setup sets it
    #[arg(long, env = "DUET_SETUP_OVER_HTTP", num_args = 0..=1, default_missing_value = "true")]
    pub setup_over_http: Option<bool>,
    /// Give `root` a new password at this start: DUET_ROOT_PASSWORD, or else a generated one
    #[arg(long)]
    #[serde(skip)]
    pub reset_root_password: bool,
    /// Secret shared by all nodes of the cluster
    #[arg(long, env = "DUET_CLUSTER_SECRET", hide_env_values = true, hide = true)]
    pub cluster_secret: Option<String>,
    /// Origins of the web pages that can call this node from a browser, or * for all [default:
    /// loopback addresses if --http is one, else none]
    #[arg(
        long,
        env = "DUET_CORS_ORIGINS",
        value_name = "ORIGIN",
        value_delimiter = ','
    )]
    pub cors_origins: Option<Vec<String>>,
    /// Addresses and CIDR ranges of the HTTP proxies whose X-Forwarded-For header names the client
    /// [default: no proxy]
    #[arg(
        long,
        env = "DUET_TRUSTED_PROXIES",
        value_name = "RANGE",
        value_delimiter = ','
    )]
    pub trusted_proxies: Option<Vec<String>>,
    /// Identity providers whose tokens are accepted, each as name=…,issuer=…,audience=… and
    /// optionally jwks=…; use the same on all nodes
    #[arg(
        long,
        env = "DUET_OIDC",
        value_name = "PROVIDER",
        value_delimiter = ';'
    )]
    pub oidc: Option<Vec<String>>,
    /// Longest time that a consume request may wait for messages, in seconds [default: 5]
    #[arg(long, env = "DUET_LONG_POLL_MAX_SECONDS", value_name = "N")]
    pub long_poll_max_seconds: Option<u64>,
    /// Free bytes below which the disk counts as full; while too many disks are full, writes that
    /// need space are refused [default: 5 % of the disk, see docs/operations.md]
    #[arg(long, env = "DUET_DISK_RESERVE_BYTES", value_name = "N")]
    pub disk_reserve_bytes: Option<u64>,
    /// Memory for cached rows and messages, in bytes, from 16 MiB on [default: a sixteenth of the
    /// memory, at least 128 MiB]
    #[arg(long, env = "DUET_CACHE_BYTES", value_name = "N")]
    pub cache_bytes: Option<usize>,
    /// Memory for the rows of tables with durable = false, in bytes, from 16 MiB on [default: a
    /// sixteenth of the memory, at least 256 MiB]
    #[arg(long, env = "DUET_MEMORY_TABLES_BYTES", value_name = "N")]
    pub memory_tables_bytes: Option<usize>,
    /// Largest file in a row, in bytes [default: 1073741824]
    #[arg(long, env = "DUET_FILE_MAX_BYTES", value_name = "N")]
    pub file_max_bytes: Option<u64>,
    /// Disk space for copies of the files that are in a bucket, in bytes [default: 1073741824]
    #[arg(long, env = "DUET_FILE_CACHE_BYTES", value_name = "N")]
    pub file_cache_bytes: Option<u64>,
    /// Seconds between searches for files that no row or message refers to; an upload can take at
    /// least this long [default: 3600]
    #[arg(long, env = "DUET_FILE_SWEEP_SECONDS", value_name = "N")]
    pub file_sweep_seconds: Option<u64>,
    /// Growth of the log after which a new snapshot is taken, in bytes [default: 268435456]
    #[arg(long, env = "DUET_SNAPSHOT_LOG_BYTES", value_name = "N")]
    pub snapshot_log_bytes: Option<u64>,
    /// Highest rate at which a snapshot is sent to another node, in bytes per second
    /// [default: 33554432]
    #[arg(long, env = "DUET_SNAPSHOT_BYTES_PER_SECOND", value_name = "N")]
    pub snapshot_bytes_per_second: Option<u64>,
    /// Log entries kept after a snapshot even if no member needs them [default: 10000]
    #[arg(long, env = "DUET_LOG_KEEP_ENTRIES", value_name = "N")]
    pub log_keep_entries: Option<u64>,
    /// Largest size of the log after a snapshot if no member needs more, in bytes; older entries
    /// are deleted even if fewer than --log-keep-entries remain [default: 268435456]
    #[arg(long, env = "DUET_LOG_KEEP_BYTES", value_name = "N")]
    pub log_keep_bytes: Option<u64>,
    /// Largest size of the log that is kept for a member that lags, receives a snapshot or was seen
    /// in the last ten minutes, in bytes; 0 keeps none for them [default: 4294967296]
    #[arg(long, env = "DUET_LOG_CATCH_UP_BYTES", value_name = "N")]
    pub log_catch_up_bytes: Option<u64>,
    /// Target of the leader's scheduled backups: file:///DIRECTORY or s3://BUCKET/PATH; use the
    /// same backup options on all nodes
    #[arg(
        long,
        env = "DUET_BACKUP_TO",
        hide_env_values = true,
        value_name = "TARGET"
    )]
    pub backup_to: Option<String>,
    /// Seconds between scheduled backups [default: 86400]
    #[arg(long, env = "DUET_BACKUP_SECONDS", value_name = "N")]
    pub backup_seconds: Option<u64>,
    /// Number of backups to keep; older ones are deleted [default: 7]
    #[arg(long, env = "DUET_BACKUP_KEEP", value_name = "N")]
    pub backup_keep: Option<u32>,
    /// Highest rate of scheduled backups, in MiB/s; 0 for no limit [default: 64]
    #[arg(long, env = "DUET_BACKUP_MAX_RATE_MIB", value_name = "N")]
    pub backup_max_rate_mib: Option<u64>,
    /// Also archive the log, so that any point in time between two backups can be restored
    #[arg(long, env = "DUET_BACKUP_LOG", num_args = 0..=1, default_missing_value = "true")]
    pub backup_log: Option<bool>,
    /// Encrypt scheduled backups with the key in this file
    #[arg(long, env = "DUET_BACKUP_KEY_FILE", value_name = "FILE")]
    pub backup_key_file: Option<PathBuf>,
    /// Do no background work or scheduled backups, and write and delete nothing in the bucket of
    /// files; stops work that fails
    #[arg(long, env = "DUET_NO_BACKGROUND_WORK", num_args = 0..=1, default_missing_value = "true")]
    pub no_background_work: Option<bool>,
    /// Format of log lines: human or json [default: human on a terminal, else json]
    #[arg(long, env = "DUET_LOG_FORMAT", value_name = "FORMAT")]
    pub log_format: Option<LogFormat>,
    /// Filter for log lines, e.g. info or raft=debug [default: info,openraft=warn]
    #[arg(long, env = "DUET_LOG", value_name = "FILTER")]
    pub log: Option<String>,
    /// Print a configuration file with every option and exit
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub print_config: bool,
}

/// Format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    /// Text for people.
    Human,
    /// One JSON object per line.
    Json,
}

/// All options, with defaults filled in and validated.
#[derive(Clone)]
pub struct Config {
    /// Requested node id.
    pub node_id: Option<u64>,
    /// Data directory.
    pub data_dir: PathBuf,
    /// Address of the HTTP listener.
    pub http: SocketAddr,
    /// Address of the RPC listener.
    pub rpc: SocketAddr,
    /// Address of the listener for PostgreSQL clients. None means that there is none.
    pub pg: Option<SocketAddr>,
    /// True if the configuration sets `pg`. If another program uses the default address, the node
    /// starts without this listener.
    pub pg_requested: bool,
    /// True if PostgreSQL clients log in with SCRAM.
    pub has_scram: bool,
    /// True if PostgreSQL clients on other machines may log in with SCRAM without TLS.
    pub pg_without_tls: bool,
    /// URL for clients. None means the address of the HTTP listener, whose port may not be known
    /// yet.
    pub advertise_http: Option<String>,
    /// Address for other nodes. None means the address of the RPC listener, whose port may not be
    /// known yet.
    pub advertise_rpc: Option<String>,
    /// Certificate and key of HTTP over TLS. None means plain HTTP.
    pub http_tls: Option<HttpTls>,
    /// Files from which `http_tls` was read.
    pub http_files: Option<HttpFiles>,
    /// Certificate, key and authorities for mutual TLS between nodes. None means no TLS.
    pub rpc_tls: Option<raft::SharedTls>,
    /// Files from which `rpc_tls` was read.
    pub rpc_files: Option<RpcFiles>,
    /// The action of a node that starts with an empty data directory.
    pub begin: Begin,
    /// True for a permanent learner.
    pub learner: bool,
    /// Password for `root`, used at bootstrap.
    pub root_password: Option<String>,
    /// True if `root` gets its password over HTTP.
    pub setup_over_http: bool,
    /// True if `root` gets a new password at this start.
    pub reset_root_password: bool,
    /// Secret shared by all nodes of the cluster.
    pub cluster_secret: String,
    /// Web pages that can call this node from a browser.
    pub cors_origins: Origins,
    /// The proxies that may name their clients.
    pub trusted_proxies: TrustedProxies,
    /// The identity providers whose tokens are accepted.
    pub providers: Vec<service::auth::providers::Provider>,
    /// Longest time that a consume request may wait for messages, in ms.
    pub long_poll_max_ms: u64,
    /// Free bytes below which the disk counts as full. None means a share of the file system.
    pub disk_reserve_bytes: Option<u64>,
    /// Size of the state's block cache. None means a share of the memory.
    pub cache_bytes: Option<usize>,
    /// Memory for the rows of tables in memory. None means a share of the memory.
    pub memory_tables_bytes: Option<usize>,
    /// Limits of files in rows.
    pub files: FileLimits,
    /// The rules for taking snapshots and purging the log.
    pub retention: raft::Retention,
    /// The schedule and the target of the leader's backups. None means no backups.
    pub backups: Option<Schedule>,
    /// False if the node writes nothing by itself: to the log, to a bucket or to other programs.
    pub has_background_work: bool,
    /// Format of log lines. None depends on whether stderr is a terminal.
    pub log_format: Option<LogFormat>,
    /// Filter for log lines.
    pub log: String,
}

/// The action of a node that starts with an empty data directory. Later starts only check that it
/// does not contradict the directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Begin {
    /// Bootstrap a cluster, unless one of these nodes already belongs to one.
    Bootstrap {
        /// RPC addresses of the nodes that must respond first.
        unless_clustered: Vec<String>,
    },
    /// Join the cluster of any of these nodes.
    Join(Vec<String>),
    /// Refuse to start, because neither was requested and choosing one could be wrong.
    Refuse,
}

impl Begin {
    /// Returns the RPC addresses of the other nodes that the configuration names.
    pub fn nodes(&self) -> &[String] {
        match self {
            Begin::Bootstrap {
                unless_clustered: nodes,
            }
            | Begin::Join(nodes) => nodes,
            Begin::Refuse => &[],
        }
    }
}

/// An invalid configuration. The text is one line that names the option.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("{0}")]
pub struct ConfigError(String);

#[cfg(test)]
impl ConfigError {
    /// Returns an error with this text.
    pub fn of(text: &str) -> ConfigError {
        bad(text)
    }
}

fn bad(text: impl Into<String>) -> ConfigError {
    ConfigError(text.into())
}

/// Returns the origins of web pages that can call a node with this HTTP address.
fn origins(given: Option<Vec<String>>, http: SocketAddr) -> Result<Origins, ConfigError> {
    match given {
        Some(origins) => Origins::parse(&origins).map_err(|text| {
            bad(format!(
                "--cors-origins: {text:?} is not an origin such as https://app.example.com"
            ))
        }),
        None if http.ip().is_loopback() => Ok(Origins::Loopback),
        None => Ok(Origins::Listed(Vec::new())),
    }
}

/// Returns the longest time that a consume request may wait, in milliseconds.
fn long_poll_ms(seconds: Option<u64>) -> Result<u64, ConfigError> {
    let ms = seconds.unwrap_or(5).saturating_mul(1000);
    if ms > DEADLINE_MAX_MS {
        let most = DEADLINE_MAX_MS / 1000;
        return Err(bad(format!(
            "--long-poll-max-seconds must be at most {most}"
        )));
    }
    Ok(ms)
}

impl Config {
    /// Combines the flags and the environment with the configuration file and the defaults.
    pub fn resolve(args: ServeArgs) -> Result<Config, ConfigError> {
        let file = match &args.config {
            Some(path) => read_file(path)?,
            None => ServeArgs::default(),
        };
        let retention = retention(&args, &file)?;
        let files = FileLimits::given(&args, &file)?;
        let backups = backups::given(&args, &file)?;
        let http = address("http", args.http.or(file.http), "127.0.0.1:8080")?;
        let rpc = address("rpc", args.rpc.or(file.rpc), "127.0.0.1:9188")?;
        let pg = args.pg.or(file.pg);
        let pg_requested = pg.is_some();
        let pg = match pg.as_deref() {
            Some("off") => None,
            _ => Some(address("pg", pg, "127.0.0.1:5433")?),
        };
        let node_id = args.node_id.or(file.node_id);
        if node_id.is_some_and(|id| id == 0 || id > NODE_ID_MAX) {
            let most = NODE_ID_MAX;
            return Err(bad(format!("--node-id must be between 1 and {most}")));
        }
        let http_files = HttpFiles::given(
            args.http_tls_cert.or(file.http_tls_cert),
            args.http_tls_key.or(file.http_tls_key),
        )?;
        let http_tls = http_files.as_ref().map(HttpFiles::read).transpose()?;
        let rpc_files = RpcFiles::given(
            args.rpc_tls_cert.or(file.rpc_tls_cert),
            args.rpc_tls_key.or(file.rpc_tls_key),
            args.rpc_tls_ca.or(file.rpc_tls_ca),
        )?;
        let rpc_tls = rpc_files.as_ref().map(RpcFiles::read).transpose()?;
        let rpc_tls = rpc_tls.map(raft::SharedTls::new);
        let advertise_http = args.advertise_http.or(file.advertise_http);
        if http_tls.is_some() && advertise_http.as_ref().is_some_and(|url| !is_https(url)) {
            return Err(bad(
                "--advertise-http must begin with https:// because --http-tls-cert is set",
            ));
        }
        let advertise_rpc = args.advertise_rpc.or(file.advertise_rpc);
        let learner = args.learner.or(file.learner).unwrap_or(false);
        let clustered =
            node_id.is_some() || advertise_http.is_some() || advertise_rpc.is_some() || learner;
        let bootstrap = args.bootstrap.or(file.bootstrap).unwrap_or(false);
        let join = args.join.or(file.join).unwrap_or_default();
        let local = http.ip().is_loopback() && rpc.ip().is_loopback();
        let begin = match (bootstrap, join.is_empty()) {
            (true, _) => Begin::Bootstrap {
                unless_clustered: join,
            },
            (false, false) => Begin::Join(join),
            (false, true) if local && !clustered => Begin::Bootstrap {
                unless_clustered: vec![],
            },
            (false, true) => Begin::Refuse,
        };
        // An empty environment variable counts as not set.
        let given = |secret: Option<String>| secret.filter(|secret| !secret.is_empty());
        let root_password = given(args.root_password).or(given(file.root_password));
        let setup_over_http = args.setup_over_http.or(file.setup_over_http);
        let cluster_secret = given(args.cluster_secret).or(given(file.cluster_secret));
        let cors_origins = origins(args.cors_origins.or(file.cors_origins), http)?;
        let long_poll_max = args.long_poll_max_seconds.or(file.long_poll_max_seconds);
        let data_dir = args.data_dir.or(file.data_dir);
        let config = Config {
            node_id,
            data_dir: data_dir.unwrap_or_else(|| data_dir::DEFAULT.into()),
            http,
            rpc,
            pg,
            pg_requested,
            has_scram: !args.no_scram.or(file.no_scram).unwrap_or(false),
            pg_without_tls: args.pg_without_tls.or(file.pg_without_tls) == Some(true),
            advertise_http,
            advertise_rpc,
            http_tls,
            http_files,
            rpc_tls,
            rpc_files,
            begin,
            learner,
            root_password,
            reset_root_password: args.reset_root_password,
            setup_over_http: setup_over_http.unwrap_or(false),
            cluster_secret: cluster_secret.unwrap_or_default(),
            cors_origins,
            trusted_proxies: proxies::parse(args.trusted_proxies.or(file.trusted_proxies))?,
            providers: providers::parse(args.oidc.or(file.oidc))?,
            long_poll_max_ms: long_poll_ms(long_poll_max)?,
            disk_reserve_bytes: args.disk_reserve_bytes.or(file.disk_reserve_bytes),
            cache_bytes: args.cache_bytes.or(file.cache_bytes),
            memory_tables_bytes: args.memory_tables_bytes.or(file.memory_tables_bytes),
            files,
            retention,
            backups,
            has_background_work: args.no_background_work.or(file.no_background_work) != Some(true),
            log_format: args.log_format.or(file.log_format),
            log: args.log.or(file.log).unwrap_or_else(|| LOG_FILTER.into()),
        };
        config.check()?;
        without_tls::check(&config, args.without_tls.or(file.without_tls))?;
        Ok(config)
    }

    /// Checks combinations of options that are valid on their own.
    fn check(&self) -> Result<(), ConfigError> {
        let least = limits::CACHE_MIN_BYTES;
        for (flag, given) in [
            ("cache", self.cache_bytes),
            ("memory-tables", self.memory_tables_bytes),
        ] {
            if let Some(given) = given.filter(|given| *given < least) {
                return Err(bad(format!(
                    "--{flag}-bytes is {given}, but must be at least {least}"
                )));
            }
        }
        let (least, most) = (PASSWORD_MIN_BYTES, PASSWORD_MAX_BYTES);
        let fits = |password: &String| (least..=most).contains(&password.len());
        if !self.root_password.as_ref().is_none_or(fits) {
            return Err(bad(format!(
                "DUET_ROOT_PASSWORD must have {least} to {most} bytes"
            )));
        }
        let (http, rpc) = (self.http, self.rpc);
        let open = self.cluster_secret.is_empty() && self.rpc_tls.is_none();
        if open && !rpc.ip().is_loopback() {
            return Err(bad(format!(
                "DUET_CLUSTER_SECRET is missing: with --rpc {rpc}, anyone who reaches this port \
                 could join the cluster; set the same secret on all nodes, or use certificates \
                 (--rpc-tls-cert, --rpc-tls-key, --rpc-tls-ca)"
            )));
        }
        if self.advertise_rpc.is_none() && rpc.ip().is_unspecified() {
            return Err(no_address("rpc", rpc, "HOST:PORT"));
        }
        // If the RPC listener is on a loopback address and the node joins no cluster, it has no
        // other members that would need its HTTP address.
        let alone = rpc.ip().is_loopback() && !matches!(self.begin, Begin::Join(_));
        if self.advertise_http.is_none() && http.ip().is_unspecified() && !alone {
            return Err(no_address("http", http, "URL"));
        }
        Ok(())
    }

    /// Returns true if only programs on this machine can reach the node.
    pub fn is_loopback(&self) -> bool {
        self.http.ip().is_loopback() && self.rpc.ip().is_loopback()
    }

    /// Returns the secret that authenticates the nodes of a cluster to each other.
    pub fn secret(&self) -> raft::Secret {
        raft::Secret::new(self.cluster_secret.clone()).with_tls(self.rpc_tls.clone())
    }
}

/// Returns the rules for taking snapshots and purging the log. Below the minimum values, every few
/// writes would trigger a snapshot, or a briefly delayed follower would need one.
fn retention(args: &ServeArgs, file: &ServeArgs) -> Result<raft::Retention, ConfigError> {
    let usual = raft::Retention::default();
    let snapshot_log_bytes = args.snapshot_log_bytes.or(file.snapshot_log_bytes);
    let keep_entries = args.log_keep_entries.or(file.log_keep_entries);
    let keep_bytes = args.log_keep_bytes.or(file.log_keep_bytes);
    let catch_up_bytes = args.log_catch_up_bytes.or(file.log_catch_up_bytes);
    let rate = args
        .snapshot_bytes_per_second
        .or(file.snapshot_bytes_per_second);
    let retention = raft::Retention {
        snapshot_log_bytes: snapshot_log_bytes.unwrap_or(usual.snapshot_log_bytes),
        keep_entries: keep_entries.unwrap_or(usual.keep_entries),
        keep_bytes: keep_bytes.unwrap_or(usual.keep_bytes),
        catch_up_bytes: catch_up_bytes.unwrap_or(usual.catch_up_bytes),
        snapshot_bytes_per_second: rate.unwrap_or(usual.snapshot_bytes_per_second),
    };
    for (option, given, least) in [
        (
            "snapshot-log-bytes",
            retention.snapshot_log_bytes,
            limits::SNAPSHOT_LOG_BYTES_MIN,
        ),
        (
            "log-keep-entries",
            retention.keep_entries,
            limits::LOG_KEEP_ENTRIES_MIN,
        ),
        (
            "log-keep-bytes",
            retention.keep_bytes,
            limits::LOG_KEEP_BYTES_MIN,
        ),
        (
            "snapshot-bytes-per-second",
            retention.snapshot_bytes_per_second,
            limits::SNAPSHOT_SEND_BYTES_PER_SECOND_MIN,
        ),
    ] {
        if given < least {
            return Err(bad(format!(
                "--{option} must be at least {least}, not {given}"
            )));
        }
    }
    Ok(retention)
}

fn is_https(url: &str) -> bool {
    url.to_ascii_lowercase().starts_with("https://")
}

fn read_file(path: &Path) -> Result<ServeArgs, ConfigError> {
    let name = path.display();
    let text = std::fs::read_to_string(path)
        .map_err(|e| bad(format!("cannot read the configuration file {name}: {e}")))?;
    toml::from_str(&text).map_err(|e| {
        let place = e
            .span()
            .map_or(0, |span| text[..span.start].matches('\n').count() + 1);
        bad(format!(
            "configuration file {name}, line {place}: {}",
            e.message()
        ))
    })
}

/// Resolves a listen address. A host name is looked up once; its first address is used.
fn address(option: &str, given: Option<String>, default: &str) -> Result<SocketAddr, ConfigError> {
    let text = given.unwrap_or_else(|| default.to_owned());
    // Some systems resolve localhost to ::1 first, but other nodes on this machine use 127.0.0.1.
    let numeric = text.replacen("localhost", "127.0.0.1", 1);
    let found = numeric
        .to_socket_addrs()
        .map_err(|e| bad(format!("--{option} must be HOST:PORT, not {text:?}: {e}")))?
        .next();
    found.ok_or_else(|| {
        bad(format!(
            "--{option}: {text:?} does not resolve to an address"
        ))
    })
}

fn no_address(option: &str, listener: SocketAddr, form: &str) -> ConfigError {
    bad(format!(
        "--advertise-{option} {form} is missing: other machines cannot reach {listener}, the \
         address of --{option}"
    ))
}

#[cfg(test)]
mod tests;
