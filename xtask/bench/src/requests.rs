//! HTTP clients that send the requests of a workload to the nodes.

use bytes::Bytes;

use crate::connection::{Connection, ConnectionError, Reply, Template};
use crate::error::BenchError;
use crate::recorder::Failure;
use crate::step::Caller;

/// The requests of one client.
pub trait Work: Send + 'static {
    /// Returns the next body.
    fn next(&mut self) -> Bytes;

    /// Checks the response to the last request.
    fn check(&mut self, reply: &Reply) -> Result<(), Failure>;

    /// Called after a request failed or had an invalid response.
    fn failed(&mut self, _failure: &Failure) {}
}

/// The address to which a client sends requests, and their path and headers.
#[derive(Clone, Debug)]
pub struct Endpoint {
    /// `host:port`.
    pub address: String,
    /// The request without its body.
    pub template: Template,
}

impl Endpoint {
    /// Opens a connection.
    pub async fn connect(&self) -> Result<Connection, BenchError> {
        let connection = Connection::open(&self.address).await;
        connection.map_err(|source| self.failed(source))
    }

    /// Adds the address to an error.
    pub fn failed(&self, source: ConnectionError) -> BenchError {
        BenchError::Connection {
            address: self.address.clone(),
            source,
        }
    }
}

/// A client with one connection, which it replaces when it breaks.
pub struct Requests<W> {
    endpoint: Endpoint,
    connection: Option<Connection>,
    /// The requests, with their state.
    pub work: W,
}

/// Connects one client per element of `work`, distributed over the endpoints.
pub async fn connect<W: Work>(
    endpoints: &[Endpoint],
    work: Vec<W>,
) -> Result<Vec<Requests<W>>, BenchError> {
    let mut clients = Vec::with_capacity(work.len());
    for (work, endpoint) in work.into_iter().zip(endpoints.iter().cycle()) {
        clients.push(Requests {
            connection: Some(endpoint.connect().await?),
            endpoint: endpoint.clone(),
            work,
        });
    }
    Ok(clients)
}

impl<W: Work> Caller for Requests<W> {
    async fn call(&mut self) -> Result<(), Failure> {
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(&self.endpoint.address)
                .await
                .map_err(|_| Failure::CONNECT)?,
        };
        let request = self.endpoint.template.with(self.work.next());
        let reply = connection
            .send(request)
            .await
            .map_err(|_| Failure::BROKEN)?;
        self.connection = Some(connection);
        self.work.check(&reply)
    }

    fn failed(&mut self, failure: &Failure) {
        self.work.failed(failure);
    }
}
