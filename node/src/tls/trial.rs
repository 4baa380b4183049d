//! Tries certificate files in real handshakes with the other members. The functions block.

use std::io::{self, Read};
use std::net::{TcpStream, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use raft::Tls;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use types::ids::NodeId;

use super::{TlsError, certificates, fitness, private_key, provider, roots};
use crate::limits::TLS_TRIAL_STEP_MAX_MS;

const STEP_MAX: Duration = Duration::from_millis(TLS_TRIAL_STEP_MAX_MS);

/// The outcome of a handshake with a member. Each failure holds a text for operators.
pub enum Outcome {
    /// Both sides accept each other.
    Accepted,
    /// The member gave no verdict, for example because it is stopped.
    Silent(String),
    /// The member does not accept the certificate.
    Refused(String),
    /// The authorities do not accept the member.
    Distrusted(String),
}

impl Outcome {
    /// Returns the error of this outcome if `earlier` was better.
    pub fn worse_than(&self, earlier: &Outcome) -> Option<&str> {
        match (self, earlier) {
            (Outcome::Silent(error), Outcome::Accepted)
            | (
                Outcome::Refused(error) | Outcome::Distrusted(error),
                Outcome::Accepted | Outcome::Silent(_),
            ) => Some(error.as_str()),
            _ => None,
        }
    }
}

/// Connects to all `others` at once, given by their ids and RPC addresses. Returns the outcomes in
/// their order.
pub fn run(tls: &Tls, others: &[(NodeId, String)]) -> Result<Vec<Outcome>, TlsError> {
    let chain = certificates("--rpc-tls-cert", &tls.certificate)?;
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|e| TlsError(format!("TLS: {e}")))?
        .with_root_certificates(roots(&tls.authorities)?)
        .with_client_auth_cert(chain, private_key("--rpc-tls-key", &tls.key)?)
        .map_err(|e| TlsError(format!("--rpc-tls-cert: {e}")))?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    // A resumed session would skip the check of the certificates.
    config.resumption = rustls::client::Resumption::disabled();
    let config = &Arc::new(config);
    std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for (node_id, rpc) in others {
            threads.push(scope.spawn(move || outcome(config, *node_id, rpc)));
        }
        let outcomes = threads.into_iter().map(|thread| {
            let joined = thread.join();
            joined.map_err(|_| TlsError("the trial of the files has failed".into()))
        });
        outcomes.collect()
    })
}

fn outcome(config: &Arc<ClientConfig>, node_id: NodeId, rpc: &str) -> Outcome {
    let Err(error) = shake_hands(config, rpc) else {
        return Outcome::Accepted;
    };
    let node = format!("node {node_id} ({rpc})");
    let cause = error.get_ref();
    match cause.and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
        Some(rustls::Error::AlertReceived(_)) => {
            Outcome::Refused(format!("{node} refuses the new certificate: {error}"))
        }
        Some(_) => Outcome::Distrusted(format!("the new files do not trust {node}: {error}")),
        None => Outcome::Silent(format!("{node} has not accepted the new files: {error}")),
    }
}

fn shake_hands(config: &Arc<ClientConfig>, rpc: &str) -> io::Result<()> {
    let host = fitness::host(&format!("https://{rpc}"));
    let host = host.ok_or_else(|| io::Error::other("invalid host name"))?;
    let connection = ClientConnection::new(Arc::clone(config), host).map_err(io::Error::other)?;
    let socket = connect(rpc)?;
    socket.set_read_timeout(Some(STEP_MAX))?;
    socket.set_write_timeout(Some(STEP_MAX))?;
    // The member checks the certificate after this side of the handshake is complete. It then sends
    // either an alert or its settings of HTTP/2.
    StreamOwned::new(connection, socket).read_exact(&mut [0_u8])
}

fn connect(rpc: &str) -> io::Result<TcpStream> {
    let mut connected = Err(io::Error::other("the host has no address"));
    for address in rpc.to_socket_addrs()? {
        connected = TcpStream::connect_timeout(&address, STEP_MAX);
        if connected.is_ok() {
            break;
        }
    }
    connected
}
