//! Measures PostgreSQL with two synchronous standbys. A trigger copies each row to an outbox table,
//! from which consumers take messages.

use std::os::unix::fs::chown;
use std::path::{Path, PathBuf};

use rustix::process::geteuid;
use tokio::process::Command;
use tokio_postgres::{Client, Error};

use super::programs;
use super::results::{BATCH, CONSUMERS, MESSAGES, Operation, Results};
use super::session::{self, Server, Session};
use crate::bodies::Numbers;
use crate::drain::{Consumer, drain};
use crate::error::BenchError;
use crate::recorder::Failure;
use crate::servers::{Servers, free_addresses};
use crate::step::{self, Caller};
use crate::usage::Process;

/// Name of the system in results.
pub const NAME: &str = "PostgreSQL";
/// Directories in which packages install the server, with a subdirectory for each version.
const VERSIONS: [&str; 2] = ["/usr/lib/postgresql", "/usr/pgsql"];
/// The user that runs the server if this program runs as root, because PostgreSQL refuses to run as
/// root. Debian's package creates it.
const SERVER_USER: &str = "postgres";
/// Owner of the database, and the user of every connection.
const OWNER: &str = "bench";
const STANDBYS: [&str; 2] = ["standby_1", "standby_2"];
/// The default allows only 100 clients.
const CONNECTIONS: &str = "max_connections=300";
/// A commit waits until the primary and one of the standbys have synced it.
const SYNCHRONOUS: &str = "synchronous_standby_names=ANY 1 (standby_1, standby_2)";
/// A commit waits for no standby.
const ALONE: &str = "synchronous_standby_names=";

const SCHEMA: &str = "\
CREATE TABLE rows (
  id BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  author TEXT NOT NULL,
  msg TEXT NOT NULL,
  n BIGINT,
  created TIMESTAMPTZ NOT NULL DEFAULT now());
CREATE TABLE outbox (
  id BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  payload JSONB NOT NULL);
CREATE FUNCTION to_outbox() RETURNS trigger LANGUAGE plpgsql AS $$
  BEGIN INSERT INTO outbox (payload) VALUES (to_jsonb(NEW)); RETURN NULL; END $$;
CREATE TRIGGER to_outbox AFTER INSERT ON rows FOR EACH ROW EXECUTE FUNCTION to_outbox();";
const INSERT: &str = "INSERT INTO rows (author, msg, n) VALUES ($1, $2, $3)";
const SELECT: &str = "SELECT id, author, msg, n, created FROM rows WHERE id = $1";

/// Returns the reason why PostgreSQL cannot be measured, or none.
pub fn missing() -> Option<String> {
    if directory_of_programs().is_none() {
        return Some("PostgreSQL's server is not installed (Debian's package postgresql)".into());
    }
    if geteuid().is_root() && server_user().is_none() {
        return Some(format!("there is no user {SERVER_USER} to run PostgreSQL"));
    }
    None
}

/// Starts a primary with its standbys and runs all steps at the primary.
pub async fn measure(servers: &mut Servers, results: &mut Results) -> Result<(), BenchError> {
    let primary = start(servers, results).await?;
    let created = primary.connect().await?.batch_execute(SCHEMA).await;
    created.map_err(BenchError::of(NAME))?;
    let processes = [vec![Process::own()], servers.processes()].concat();
    write(&primary, &processes, results).await?;
    read(&primary, &processes, results).await?;
    consume(&primary, &processes, results).await
}

/// Starts a primary with its standbys and returns the primary.
pub async fn start(servers: &mut Servers, results: &mut Results) -> Result<Server, BenchError> {
    start_with(servers, &[], results).await
}

/// Like [`start`], with further settings of the form `name=value`.
pub async fn start_with(
    servers: &mut Servers,
    settings: &[&str],
    results: &mut Results,
) -> Result<Server, BenchError> {
    start_servers(servers, &STANDBYS, settings, results).await
}

/// Starts a primary without standbys.
pub async fn start_alone(
    servers: &mut Servers,
    results: &mut Results,
) -> Result<Server, BenchError> {
    start_servers(servers, &[], &[], results).await
}

/// Starts a primary, with either all of [`STANDBYS`] or none.
async fn start_servers(
    servers: &mut Servers,
    standbys: &[&str],
    settings: &[&str],
    results: &mut Results,
) -> Result<Server, BenchError> {
    let directory = servers.directory().to_owned();
    let postgres = Programs::find(&directory)?;
    let addresses = free_addresses(1 + standbys.len())?;
    let primary = Server {
        address: addresses[0],
        user: OWNER.into(),
        // No password is needed, because the server trusts all clients on this machine.
        password: String::new(),
        database: "postgres",
    };
    let data = |number: usize| directory.join(format!("node-{}", number + 1));
    let server = |number: usize, setting: &str| {
        let mut command = postgres.command("postgres");
        command
            .arg("-D")
            .arg(data(number))
            .args(["-p", &addresses[number].port().to_string()])
            .args(["-c", "listen_addresses=127.0.0.1"])
            .args(["-c", "unix_socket_directories="])
            .args(settings.iter().flat_map(|&further| ["-c", further]))
            .args(["-c", CONNECTIONS, "-c", setting]);
        command
    };

    let mut create = postgres.command("initdb");
    create.arg("--pgdata").arg(data(0));
    create.args(["--username", OWNER, "--auth", "trust"]);
    create.args(["--encoding", "UTF8", "--no-locale", "--no-sync"]);
    programs::run(&mut create).await?;
    let replication = if standbys.is_empty() {
        ALONE
    } else {
        SYNCHRONOUS
    };
    servers.spawn("node-1", &mut server(0, replication))?;
    let accepts = async || primary.connect().await.ok();
    let client = servers
        .wait_for("the primary accepted connections", accepts)
        .await?;

    for (number, standby) in (1..).zip(standbys) {
        let source = format!("host=127.0.0.1 port={} user={OWNER}", addresses[0].port());
        let mut copy = postgres.command("pg_basebackup");
        copy.arg("--pgdata").arg(data(number));
        copy.args(["--dbname", &source, "--write-recovery-conf"]);
        copy.args(["--checkpoint", "fast", "--no-sync"]);
        programs::run(&mut copy).await?;
        // The primary knows a standby by this name.
        let name = format!("cluster_name={standby}");
        servers.spawn(&format!("node-{}", number + 1), &mut server(number, &name))?;
    }
    let replicated = async || {
        let sql = "SELECT count(*) FROM pg_stat_replication \
                   WHERE state = 'streaming' AND sync_state = 'quorum'";
        let streaming: i64 = client.query_one(sql, &[]).await.ok()?.get(0);
        (usize::try_from(streaming) == Ok(standbys.len())).then_some(())
    };
    servers
        .wait_for("all standbys were synchronous", replicated)
        .await?;
    describe(&client, replication, results).await?;
    Ok(primary)
}

/// Adds the version and the settings to the results.
async fn describe(
    client: &Client,
    replication: &str,
    results: &mut Results,
) -> Result<(), BenchError> {
    let version = client.query_one("SHOW server_version", &[]).await;
    let version: String = version.map_err(BenchError::of(NAME))?.get(0);
    let settings = format!(
        "`{CONNECTIONS}`, `{replication}`\n\n```sql\n{SCHEMA}\n\n-- Consuming messages:\n\
         {};\n```",
        take_sql()
    );
    // On Debian, the version of the package follows after a space.
    let version = version.split(' ').next().unwrap_or_default();
    results.describe(NAME, version, &settings);
    Ok(())
}

async fn write(
    primary: &Server,
    processes: &[Process],
    results: &mut Results,
) -> Result<(), BenchError> {
    for clients in results.steps.clients.clone() {
        let length = results.steps.length();
        let measured = session::insert(primary, INSERT, clients, length, processes).await?;
        results.add(Operation::Write, NAME, clients, &measured)?;
    }
    Ok(())
}

async fn read(
    primary: &Server,
    processes: &[Process],
    results: &mut Results,
) -> Result<(), BenchError> {
    let client = primary.connect().await?;
    let last = client.query_one("SELECT max(id) FROM rows", &[]).await;
    let last: i64 = last.map_err(BenchError::of(NAME))?.get(0);
    for clients in results.steps.clients.clone() {
        let mut callers = Vec::new();
        for number in 0..clients {
            callers.push(Selects {
                session: Session::open(primary, SELECT).await?,
                last,
                numbers: Numbers::new(u64::from(number)),
            });
        }
        let measured = step::run(callers, results.steps.length(), processes).await?;
        results.add(Operation::Read, NAME, clients, &measured)?;
    }
    Ok(())
}

async fn consume(
    primary: &Server,
    processes: &[Process],
    results: &mut Results,
) -> Result<(), BenchError> {
    let client = primary.connect().await?;
    let take = take_sql();
    let fill = format!(
        "TRUNCATE outbox; \
         INSERT INTO rows (author, msg, n) \
         SELECT 'author', repeat('m', 200), n FROM generate_series(1, {MESSAGES}) AS s(n); \
         ANALYZE outbox"
    );
    for consumers in CONSUMERS {
        let filled = client.batch_execute(&fill).await;
        filled.map_err(BenchError::of(NAME))?;
        let mut workers = Vec::new();
        for _ in 0..consumers {
            workers.push(Worker(Session::open(primary, &take).await?));
        }
        let drained = drain(workers, u64::from(MESSAGES), processes).await?;
        results.add(Operation::Consume, NAME, consumers, &drained)?;
    }
    Ok(())
}

/// A client that selects random rows by their key.
struct Selects {
    session: Session,
    /// Largest key. Smaller ones exist too, because every INSERT has succeeded.
    last: i64,
    numbers: Numbers,
}

impl Caller for Selects {
    async fn call(&mut self) -> Result<(), Failure> {
        let id = 1 + (self.numbers.next() >> 1) as i64 % self.last;
        let Session { client, statement } = &self.session;
        match client.query(statement, &[&id]).await {
            Ok(rows) if rows.len() == 1 => Ok(()),
            Ok(_) => Err(Failure::WRONG_ANSWER),
            Err(error) => Err(self.session.failure(&error)),
        }
    }
}

/// Returns the statement that takes messages which no other consumer has locked.
fn take_sql() -> String {
    format!(
        "DELETE FROM outbox WHERE id = ANY (ARRAY(\n  \
         SELECT id FROM outbox ORDER BY id LIMIT {BATCH} FOR UPDATE SKIP LOCKED))\n\
         RETURNING id, payload"
    )
}

/// A consumer that takes messages from the outbox. A real one would process the messages before the
/// commit.
struct Worker(Session);

impl Worker {
    async fn take(&mut self) -> Result<u64, Error> {
        let transaction = self.0.client.transaction().await?;
        let messages = transaction.query(&self.0.statement, &[]).await?;
        transaction.commit().await?;
        Ok(messages.len() as u64)
    }
}

impl Consumer for Worker {
    async fn consume(&mut self) -> Result<u64, Failure> {
        let taken = self.take().await;
        taken.map_err(|error| self.0.failure(&error))
    }
}

/// PostgreSQL's programs, and the user that must run them.
struct Programs {
    directory: PathBuf,
    user: Option<(u32, u32)>,
    data: PathBuf,
}

impl Programs {
    /// Finds the programs and gives the directory for the data to their user.
    fn find(data: &Path) -> Result<Programs, BenchError> {
        let missing = || BenchError::Usage(missing().unwrap_or_default());
        let directory = directory_of_programs().ok_or_else(missing)?;
        let user = geteuid().is_root().then(server_user).flatten();
        if let Some((uid, gid)) = user {
            chown(data, Some(uid), Some(gid)).map_err(BenchError::at(data))?;
        }
        Ok(Programs {
            directory,
            user,
            data: data.to_owned(),
        })
    }

    fn command(&self, name: &str) -> Command {
        let mut command = Command::new(self.directory.join(name));
        command.current_dir(&self.data);
        if let Some((uid, gid)) = self.user {
            command.uid(uid).gid(gid);
        }
        command
    }
}

/// Returns the directory with all of PostgreSQL's programs. A directory on `PATH` is skipped if it
/// has only some of them.
pub fn directory_of_programs() -> Option<PathBuf> {
    let is_complete = |directory: &PathBuf| {
        let mut programs = ["initdb", "pg_basebackup", "postgres"].into_iter();
        programs.all(|program| directory.join(program).is_file())
    };
    let path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&path).find(is_complete);
    let installed = VERSIONS.iter().flat_map(|root| {
        let versions = std::fs::read_dir(root).into_iter().flatten();
        versions.flatten().map(|version| version.path().join("bin"))
    });
    on_path.or_else(|| installed.filter(is_complete).max())
}

/// Returns the user and group that run the server if this process is root.
fn server_user() -> Option<(u32, u32)> {
    let users = std::fs::read_to_string("/etc/passwd").ok()?;
    let mut lines = users.lines();
    let line = lines.find(|line| line.split(':').next() == Some(SERVER_USER))?;
    let mut ids = line.split(':').skip(2);
    Some((ids.next()?.parse().ok()?, ids.next()?.parse().ok()?))
}
