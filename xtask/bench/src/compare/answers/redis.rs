//! The same chat with questions and answers in PostgreSQL, and a stream in Redis for each user.

use std::net::SocketAddr;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::process::Command;
use tokio_postgres::Client;

use super::step::{Chat, Subscriber};
use super::text::Piece;
use crate::compare::session::{Server, Session};
use crate::compare::{postgres, programs};
use crate::error::BenchError;
use crate::servers::{Servers, free_addresses};

/// Name of the system in results.
pub const NAME: &str = "PostgreSQL with Redis";
const PROGRAM: &str = "redis-server";
const NODES: usize = 3;

/// The messages and indexes of the example, and a queue.
const SCHEMA: &str = "\
CREATE TABLE messages (
  owner TEXT, id TEXT, chat_id TEXT NOT NULL, author TEXT NOT NULL, body TEXT NOT NULL,
  reply_to TEXT, attachment JSONB, stopped BOOLEAN NOT NULL DEFAULT false, error TEXT,
  PRIMARY KEY (owner, id));
CREATE INDEX ON messages (owner, chat_id);
CREATE INDEX ON messages (owner, reply_to, chat_id);
CREATE INDEX ON messages (owner, chat_id, coalesce(reply_to, id), reply_to NULLS FIRST);
CREATE TABLE work (
  id BIGINT GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  visible TIMESTAMPTZ NOT NULL DEFAULT '-infinity', attempt INT NOT NULL DEFAULT 0,
  owner TEXT NOT NULL, question TEXT NOT NULL, chat_id TEXT NOT NULL, body TEXT NOT NULL);";
const ASK: &str = "\
WITH asked AS (INSERT INTO messages (owner, id, chat_id, author, body)
               VALUES ($1, $2, $3, 'user', $4) RETURNING *),
     queued AS (INSERT INTO work (owner, question, chat_id, body)
                SELECT owner, id, chat_id, body FROM asked)
SELECT pg_notify('work', '')";
const ANSWERS: &str = "SELECT body FROM messages WHERE owner = $1 AND author = 'agent' ORDER BY id";
/// Only a transaction that writes takes an id.
const TRANSACTIONS: &str = "SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint";

/// Returns the reason why Redis cannot be measured, or none.
pub fn missing() -> Option<String> {
    let is_missing = programs::find(PROGRAM).is_none();
    is_missing.then(|| "Redis is not installed (Debian's package redis-server)".into())
}

/// PostgreSQL with its standbys, and Redis with its replicas.
pub struct WithRedis {
    /// Its statement inserts a question.
    session: Session,
    /// The primary first.
    pub redis: Vec<SocketAddr>,
}

impl WithRedis {
    /// Creates the schema, and starts a primary of Redis with two replicas. They store nothing.
    pub async fn start(servers: &mut Servers, primary: &Server) -> Result<WithRedis, BenchError> {
        let created = primary.connect().await?.batch_execute(SCHEMA).await;
        created.map_err(BenchError::of(postgres::NAME))?;
        let program = programs::find(PROGRAM).unwrap_or_else(|| PROGRAM.into());
        let redis = free_addresses(NODES)?;
        for (number, address) in redis.iter().enumerate() {
            let name = format!("redis-{}", number + 1);
            let mut command = Command::new(&program);
            command.current_dir(servers.directory());
            command.args(["--bind", "127.0.0.1", "--port", &address.port().to_string()]);
            command.args(["--save", "", "--dbfilename", &format!("{name}.rdb")]);
            command.args([
                "--logfile",
                "/dev/stderr",
                "--repl-diskless-sync-delay",
                "0",
            ]);
            if number > 0 {
                command.args(["--replicaof", "127.0.0.1", &redis[0].port().to_string()]);
            }
            servers.spawn(&name, &mut command)?;
        }
        let replicated = async || {
            let mut link = Link::open(redis[0]).await.ok()?;
            link.call(&["SET", "started", "1"]).await.ok()?;
            (link.call(&["WAIT", "2", "100"]).await.ok()? == ["2"]).then_some(())
        };
        let what = "both replicas of Redis had a write";
        servers.wait_for(what, replicated).await?;
        let session = Session::open(primary, ASK).await?;
        Ok(WithRedis { session, redis })
    }

    /// Returns the names and the versions of both systems.
    pub async fn version(&self) -> Result<String, BenchError> {
        let row = self.client().query_one("SHOW server_version", &[]).await;
        let postgres: String = row.map_err(BenchError::of(postgres::NAME))?.get(0);
        let postgres = postgres.split(' ').next().unwrap_or_default();
        let mut link = Link::open(self.redis[0]).await?;
        let info = link.call(&["INFO", "server"]).await?.concat();
        let mut lines = info.lines();
        let redis = lines.find_map(|line| line.strip_prefix("redis_version:"));
        let redis = redis.unwrap_or_default();
        Ok(format!("PostgreSQL {postgres} with Redis {redis}"))
    }

    fn client(&self) -> &Client {
        &self.session.client
    }
}

impl Chat for WithRedis {
    type User = String;
    type Subscriber = Stream;

    async fn join(&self, name: String, number: usize) -> Result<(String, Stream), BenchError> {
        let stream = Stream {
            link: Link::open(self.redis[number % NODES]).await?,
            key: format!("tokens:{name}"),
            last_id: "0".into(),
        };
        Ok((name, stream))
    }

    async fn ask(&self, user: &String, id: &str, body: &str) -> Result<(), BenchError> {
        let (chat, ask) = (format!("{user}-{id}"), &self.session.statement);
        let asked = self.client().execute(ask, &[user, &id, &chat, &body]).await;
        asked.map(drop).map_err(BenchError::of(postgres::NAME))
    }

    async fn answers(&self, user: &String) -> Result<Vec<String>, BenchError> {
        let rows = self.client().query(ANSWERS, &[user]).await;
        let rows = rows.map_err(BenchError::of(postgres::NAME))?;
        Ok(rows.iter().map(|row| row.get(0)).collect())
    }

    async fn log_position(&self) -> Result<u64, BenchError> {
        let row = self.client().query_one(TRANSACTIONS, &[]).await;
        let next: i64 = row.map_err(BenchError::of(postgres::NAME))?.get(0);
        Ok(next.cast_unsigned())
    }
}

/// A connection that waits in `XREAD`.
pub struct Stream {
    link: Link,
    key: String,
    last_id: String,
}

impl Subscriber for Stream {
    async fn next(&mut self) -> Result<Vec<Piece>, BenchError> {
        let read = ["XREAD", "BLOCK", "0", "STREAMS", &self.key, &self.last_id];
        let mut words = self.link.call(&read).await?.into_iter().skip(1);
        let mut pieces = Vec::new();
        // After the key, each entry has an id, and then the name and the value of each field.
        while let Some(id) = words.next() {
            self.last_id = id;
            let mut value = || words.nth(1).unwrap_or_default();
            pieces.push(Piece {
                question: value(),
                attempt: value(),
                n: value().parse::<u32>().map_err(BenchError::of(NAME))?,
                text: value(),
            });
        }
        Ok(pieces)
    }
}

/// A connection to Redis, in its protocol RESP2.
struct Link(BufReader<TcpStream>);

impl Link {
    async fn open(address: SocketAddr) -> Result<Link, BenchError> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        Ok(Link(BufReader::new(socket)))
    }

    /// Sends a command whose words have no spaces. Returns the strings and numbers of the reply,
    /// without the arrays around them.
    async fn call(&mut self, command: &[&str]) -> Result<Vec<String>, BenchError> {
        let request = command.join(" ") + "\r\n";
        self.0.get_mut().write_all(request.as_bytes()).await?;
        let (mut words, mut line, mut missing) = (Vec::new(), String::new(), 1_usize);
        while missing > 0 {
            missing -= 1;
            line.clear();
            self.0.read_line(&mut line).await?;
            let (kind, rest) = line.trim_end().split_at_checked(1).unwrap_or_default();
            match (kind, rest.parse::<usize>()) {
                ("*", Ok(count)) => missing += count,
                ("$", Ok(length)) => {
                    let mut bytes = vec![0; length + "\r\n".len()];
                    self.0.read_exact(&mut bytes).await?;
                    bytes.truncate(length);
                    words.push(String::from_utf8(bytes).map_err(BenchError::of(NAME))?);
                }
                ("+" | ":", _) => words.push(rest.to_owned()),
                _ => return Err(BenchError::of(NAME)(format!("unexpected reply {line:?}"))),
            }
        }
        Ok(words)
    }
}
