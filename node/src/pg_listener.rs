//! Accepts the connections of PostgreSQL clients.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use node_pg::{Server, refuse, stopped};
use service::capacity::reserve;
use service::capacity::share::{self, Shares};
use service::requests::admission::Admission;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::limits;
use crate::tls::Acceptor;
use crate::{accept, http};

/// A bound listener for PostgreSQL clients.
pub struct PgListener {
    listener: TcpListener,
    tls: Option<Acceptor>,
}

impl PgListener {
    /// Binds the listener. The error does not contain the address; the caller adds it.
    pub fn bind(address: SocketAddr, tls: Option<Acceptor>) -> io::Result<PgListener> {
        let listener = http::bind(address)?;
        Ok(PgListener { listener, tls })
    }

    /// Serves connections until `stopping` becomes true. Connections without an open transaction
    /// are closed then. With `without_tls`, clients on other machines need no TLS for SCRAM.
    pub async fn serve(
        self,
        admission: Arc<Admission>,
        without_tls: bool,
        mut stopping: watch::Receiver<bool>,
    ) {
        let server = Arc::new(Server::new(admission, without_tls));
        let by_address: Shares<IpAddr> = Shares::new(usize::MAX);
        let starting = Shares::new(limits::PG_STARTING_MAX);
        loop {
            let (stream, peer) = tokio::select! {
                accepted = accept::next_client(&self.listener, "PostgreSQL clients") => accepted,
                () = stopped(&mut stopping) => return,
            };
            let left = accept::files_left(&stream);
            let address = share::address(peer.ip());
            let shares = (by_address.take_of(address, left), starting.take(address));
            let (Ok(share), Ok(starting)) = shares else {
                tracing::debug!(%peer, "refusing a connection: its address has too many");
                if let Err(error) = refuse(stream) {
                    tracing::debug!(%peer, %error, "cannot send the reason to a refused client");
                }
                continue;
            };
            let (server, stopping) = (Arc::clone(&server), stopping.clone());
            let tls = self.tls.as_ref().map(Acceptor::for_postgres);
            tokio::spawn(async move {
                let reserved = accept::reserve_of(&stream);
                let serve = server.serve(stream, tls, starting, stopping);
                if let Err(error) = reserve::on_connection(reserved, serve).await {
                    tracing::debug!(%peer, %error, "the connection of a PostgreSQL client broke");
                }
                drop(share);
            });
        }
    }
}
