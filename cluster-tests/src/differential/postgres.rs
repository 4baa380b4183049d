//! Starts a PostgreSQL server for a test. Its data and its socket are in a temporary directory.

use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, geteuid, kill_process};
use tempfile::TempDir;
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};

use super::answer::{Answer, Cell, Column, Kind, Outcome, Refusal};
use crate::{Cluster, ROOT_PASSWORD, wait};

/// Directories in which packages install the server, with a subdirectory for each version.
const VERSIONS: [&str; 2] = ["/usr/lib/postgresql", "/usr/pgsql"];
/// The user that runs the server if the test runs as root, because PostgreSQL refuses to run as
/// root. Debian's package creates it.
const SERVER_USER: &str = "postgres";
/// Owner of the database, and the user of every connection.
const OWNER: &str = "duet";
/// Maximum time until the server accepts connections.
const START_MAX: Duration = Duration::from_secs(30);
/// Server settings. They disable durability, which makes tests faster, and make results independent
/// of the machine.
const SETTINGS: [&str; 6] = [
    "listen_addresses=",
    "fsync=off",
    "timezone=UTC",
    "shared_buffers=16MB",
    "statement_timeout=10s",
    "jit=off",
];

/// A running server. Dropping it stops the server and deletes its data.
#[derive(Debug)]
pub struct Postgres {
    process: Child,
    directory: TempDir,
}

/// Returns the reason why the server cannot be started, or none.
pub fn missing() -> Option<String> {
    if programs().is_none() {
        return Some("PostgreSQL's server is not installed (Debian's package postgresql)".into());
    }
    if geteuid().is_root() && server_user().is_none() {
        return Some(format!("there is no user {SERVER_USER} to run PostgreSQL"));
    }
    None
}

impl Postgres {
    /// Starts an empty server.
    ///
    /// # Panics
    /// If [`missing`] returns a reason, or the server does not accept connections in time.
    pub async fn start() -> Postgres {
        let directory = tempfile::Builder::new().prefix("duet-postgres-").tempdir();
        let directory = directory.expect("the temporary directory is writable");
        let programs = programs().expect("PostgreSQL is installed: run `cargo xtask setup`");
        let data = directory.path().join("data");
        let user = geteuid().is_root().then(server_user).flatten();
        if let Some((uid, gid)) = user {
            chown(directory.path(), Some(uid), Some(gid)).expect("root may change owners");
        }
        let command = |name: &str| {
            let mut command = Command::new(programs.join(name));
            command.current_dir(directory.path()).stdin(Stdio::null());
            if let Some((uid, gid)) = user {
                command.uid(uid).gid(gid);
            }
            command
        };
        let initialised = command("initdb")
            .arg("--pgdata")
            .arg(&data)
            .args(["--username", OWNER, "--auth", "trust", "--encoding", "UTF8"])
            // Sort texts by their bytes, as Duet does, but let UPPER and LOWER convert all Unicode
            // letters.
            .args(["--locale", "C.UTF-8", "--lc-collate", "C", "--no-sync"])
            .output()
            .expect("initdb can be started");
        assert!(initialised.status.success(), "initdb: {initialised:?}");
        let mut server = command("postgres");
        server.arg("-D").arg(&data).arg("-k").arg(directory.path());
        for setting in SETTINGS {
            server.args(["-c", setting]);
        }
        let process = server.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let server = Postgres {
            process: process.expect("the server can be started"),
            directory,
        };
        wait::until("PostgreSQL accepts connections", START_MAX, async || {
            server.try_connect().await.ok()
        })
        .await;
        server
    }

    /// Returns the connection string for programs such as `psql`.
    pub fn connection_text(&self) -> String {
        let socket = self.directory.path().display();
        format!("host={socket} port=5432 user={OWNER} dbname=postgres")
    }

    /// Opens a connection.
    ///
    /// # Panics
    /// If the server refuses it.
    pub async fn connect(&self) -> Connection {
        Connection(self.try_connect().await.expect("a running server accepts"))
    }

    /// Returns the settings of a connection.
    pub fn config(&self) -> Config {
        let mut config = Config::new();
        config.host_path(self.directory.path());
        config.user(OWNER).dbname("postgres");
        config
    }

    async fn try_connect(&self) -> Result<Client, tokio_postgres::Error> {
        let (client, connection) = self.config().connect(NoTls).await?;
        // This task transfers the data of the connection. It ends when the client is dropped.
        tokio::spawn(connection);
        Ok(client)
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // SIGQUIT is PostgreSQL's immediate shutdown, which ends its children too.
        if kill_process(Pid::from_child(&self.process), Signal::QUIT).is_ok() {
            drop(self.process.wait());
        }
    }
}

/// A connection to the server.
pub struct Connection(Client);

impl Connection {
    /// Connects to the PostgreSQL port of a cluster, and selects a namespace.
    pub async fn to_duet(cluster: &Cluster, namespace: &str) -> Connection {
        let (address, mut config) = (cluster.nodes()[0].pg, Config::new());
        config.host(address.ip().to_string()).port(address.port());
        config.user("root").password(ROOT_PASSWORD).dbname("duet");
        config.options(format!("-c search_path={namespace}"));
        let (client, connection) = config.connect(NoTls).await.expect("the node accepts");
        tokio::spawn(connection);
        Connection(client)
    }

    /// Runs a write and then a query, and rolls both back.
    pub async fn rehearse(&self, write: &str, query: &str) -> [Outcome; 2] {
        self.run("BEGIN").await;
        let outcomes = [self.run(write).await, self.run(query).await];
        self.run("ROLLBACK").await;
        outcomes
    }

    /// Runs one statement.
    pub async fn run(&self, sql: &str) -> Outcome {
        match self.try_run(sql).await {
            Ok(answer) => Outcome::Answer(answer),
            Err(error) => Outcome::Refusal(refusal(&error)),
        }
    }

    /// Runs the statement twice: preparing it returns the column types, and the simple protocol
    /// returns the values as text.
    async fn try_run(&self, sql: &str) -> Result<Answer, tokio_postgres::Error> {
        let prepared = self.0.prepare(sql).await?;
        let columns: Vec<Column> = prepared
            .columns()
            .iter()
            .map(|column| Column {
                name: column.name().to_owned(),
                kind: Kind::of_postgres(column.type_().name()),
            })
            .collect();
        let mut rows = Vec::new();
        for message in self.0.simple_query(sql).await? {
            if let SimpleQueryMessage::Row(row) = message {
                let cells = columns.iter().enumerate();
                let cell = |(at, column): (usize, &Column)| Cell::of_text(row.get(at), column.kind);
                rows.push(cells.map(cell).collect());
            }
        }
        Ok(Answer { columns, rows })
    }
}

/// Converts an error of the driver.
pub fn refusal(error: &tokio_postgres::Error) -> Refusal {
    Refusal {
        code: error.code().map_or("", |code| code.code()).to_owned(),
        message: error
            .as_db_error()
            .map_or_else(|| error.to_string(), |error| error.message().to_owned()),
        is_internal: error.code().is_some_and(|code| code.code() == "XX000"),
    }
}

/// Returns the directory that contains `initdb` and `postgres`.
fn programs() -> Option<PathBuf> {
    let has_server = |dir: &PathBuf| dir.join("initdb").is_file() && dir.join("postgres").is_file();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&path).find(has_server);
    let installed = VERSIONS.iter().flat_map(|root| {
        let versions = std::fs::read_dir(Path::new(root)).into_iter().flatten();
        versions.flatten().map(|version| version.path().join("bin"))
    });
    on_path.or_else(|| installed.filter(has_server).max())
}

/// Returns the user and group that run the server if this process is root.
fn server_user() -> Option<(u32, u32)> {
    let users = std::fs::read_to_string("/etc/passwd").ok()?;
    let line = users
        .lines()
        .find(|line| line.split(':').next() == Some(SERVER_USER))?;
    let mut ids = line.split(':').skip(2);
    Some((ids.next()?.parse().ok()?, ids.next()?.parse().ok()?))
}
