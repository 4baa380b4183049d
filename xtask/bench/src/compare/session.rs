//! Clients that use PostgreSQL's protocol, for PostgreSQL and Duet.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio_postgres::{Client, Config, Error, NoTls, Statement};

use crate::bodies::{self, Row};
use crate::error::BenchError;
use crate::recorder::Failure;
use crate::step::{self, Caller, Length, Measured};
use crate::usage::Process;

/// Name of the client in errors.
const NAME: &str = "PostgreSQL client";

/// A server, and the user of its clients.
pub struct Server {
    pub address: SocketAddr,
    pub user: String,
    pub password: String,
    pub database: &'static str,
}

impl Server {
    pub async fn connect(&self) -> Result<Client, BenchError> {
        let mut config = Config::new();
        config.hostaddr(self.address.ip()).port(self.address.port());
        config.user(&self.user).password(&self.password);
        config.dbname(self.database);
        let (client, connection) = config.connect(NoTls).await.map_err(BenchError::of(NAME))?;
        // This task transfers the data of the connection. It ends when the client is dropped.
        tokio::spawn(connection);
        Ok(client)
    }
}

/// A connection with a prepared statement.
pub struct Session {
    pub client: Client,
    pub statement: Statement,
}

impl Session {
    pub async fn open(server: &Server, sql: &str) -> Result<Session, BenchError> {
        let client = server.connect().await?;
        let statement = client.prepare(sql).await.map_err(BenchError::of(NAME))?;
        Ok(Session { client, statement })
    }

    pub fn failure(&self, error: &Error) -> Failure {
        if self.client.is_closed() {
            return Failure::CONNECT;
        }
        Failure::of_peer(error.to_string())
    }
}

/// Runs a step in which each client inserts rows with a prepared statement. Its parameters are
/// `author`, `msg` and `n`.
pub async fn insert(
    server: &Server,
    sql: &str,
    clients: u32,
    length: Length,
    processes: &[Process],
) -> Result<Measured<Inserts>, BenchError> {
    let rows: Arc<[Row]> = bodies::rows().into();
    let mut callers = Vec::new();
    for number in 0..clients as usize {
        callers.push(Inserts {
            session: Session::open(server, sql).await?,
            rows: Arc::clone(&rows),
            // Start each client with another row, so that they do not send the same one at the same
            // time.
            next: number.wrapping_mul(37) % rows.len(),
        });
    }
    step::run(callers, length, processes).await
}

/// A client that inserts rows with a prepared statement.
pub struct Inserts {
    session: Session,
    rows: Arc<[Row]>,
    next: usize,
}

impl Caller for Inserts {
    async fn call(&mut self) -> Result<(), Failure> {
        let Row { author, msg, n } = &self.rows[self.next];
        self.next = (self.next + 1) % self.rows.len();
        let Session { client, statement } = &self.session;
        match client.execute(statement, &[author, msg, n]).await {
            Ok(1) => Ok(()),
            Ok(_) => Err(Failure::WRONG_ANSWER),
            Err(error) => Err(self.session.failure(&error)),
        }
    }
}
