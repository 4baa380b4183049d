//! TLS for the node's listeners. HTTP needs a server certificate; nodes authenticate each other
//! with certificates on both sides.
//!
//! [`Acceptor`] performs the TLS handshake of a connection. [`connections`] does so for the RPC
//! listener, with several handshakes at a time, so that a slow client does not delay others. The
//! HTTP server performs the handshake in each connection's task. [`reload`] replaces certificates
//! while the node runs.

mod expiry;
mod fitness;
pub mod reload;
mod rotation;
mod trial;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;
use pgwire::api::auth::sasl::scram::ScramServerAuth;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_rustls::TlsAcceptor;
use x509_parser::oid_registry::{self as oids, Oid};

use crate::accept;
use crate::limits::{TLS_HANDSHAKE_MAX_MS, TLS_HANDSHAKES_MAX};

/// A connection with TLS.
pub type TlsStream = tokio_rustls::server::TlsStream<TcpStream>;

/// Certificate chain and private key of HTTP over TLS, in PEM.
#[derive(Clone, PartialEq, Eq)]
pub struct HttpTls {
    /// The server's certificate, followed by the intermediate certificates.
    pub certificate: Vec<u8>,
    /// The private key.
    pub key: Vec<u8>,
}

/// An invalid certificate, key or authority. The text names the option.
#[derive(Debug, thiserror::Error, PartialEq, Eq)]
#[error("{0}")]
pub struct TlsError(String);

/// Performs TLS handshakes. Clones are cheap.
#[derive(Clone)]
pub struct Acceptor {
    /// The current TLS configuration. It can be replaced.
    kept: Arc<Mutex<Kept>>,
    /// Name of the listener, for log lines.
    what: &'static str,
    /// Time of the last log line about a failed handshake.
    last_logged: Arc<Mutex<Option<Instant>>>,
}

/// A TLS configuration and its expiry.
#[derive(Clone)]
struct Kept {
    acceptor: TlsAcceptor,
    /// Expiry of the first certificate that expires, in seconds since 1970.
    not_after_s: Option<i64>,
    /// SCRAM with channel binding to the certificate, for PostgreSQL clients. None if the
    /// certificate's signature algorithm does not allow that.
    scram: Option<ScramServerAuth>,
}

impl Acceptor {
    /// Returns an acceptor for HTTP/2 and HTTP/1.1 without client certificates.
    pub fn http(tls: &HttpTls) -> Result<Acceptor, TlsError> {
        let what = "--http-tls-cert";
        let (chain, key) = (
            certificates(what, &tls.certificate)?,
            private_key("--http-tls-key", &tls.key)?,
        );
        let not_after_s = expiry::not_after_s(&chain);
        let scram = chain.first().and_then(scram);
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|e| TlsError(format!("TLS: {e}")))?
            .with_no_client_auth()
            .with_single_cert(chain, key)
            .map_err(|e| TlsError(format!("{what}: {e}")))?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        let acceptor = Acceptor::new(config, not_after_s, "HTTP");
        acceptor.kept.lock().scram = scram;
        Ok(acceptor)
    }

    /// Returns an acceptor for other nodes. Clients need a certificate from one of the authorities.
    pub fn rpc(tls: &raft::Tls) -> Result<Acceptor, TlsError> {
        let what = "--rpc-tls-cert";
        let (chain, key) = (
            certificates(what, &tls.certificate)?,
            private_key("--rpc-tls-key", &tls.key)?,
        );
        let not_after_s = expiry::not_after_s(&chain);
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .map_err(|e| TlsError(format!("TLS: {e}")))?
            .with_client_cert_verifier(verifier(&tls.authorities)?)
            .with_single_cert(chain, key)
            .map_err(|e| TlsError(format!("{what}: {e}")))?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Acceptor::new(config, not_after_s, "RPC"))
    }

    fn new(config: ServerConfig, not_after_s: Option<i64>, what: &'static str) -> Acceptor {
        let acceptor = TlsAcceptor::from(Arc::new(config));
        Acceptor {
            kept: Arc::new(Mutex::new(Kept {
                acceptor,
                not_after_s,
                scram: None,
            })),
            what,
            last_logged: Arc::default(),
        }
    }

    /// Returns a TLS acceptor with the same certificate for PostgreSQL clients, which negotiate the
    /// protocol `postgresql` (ALPN) instead of HTTP. Also returns SCRAM with channel binding to the
    /// certificate, if the certificate supports that.
    pub fn for_postgres(&self) -> (TlsAcceptor, Option<ScramServerAuth>) {
        let kept = self.kept.lock().clone();
        let mut config = ServerConfig::clone(kept.acceptor.config());
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        (TlsAcceptor::from(Arc::new(config)), kept.scram)
    }

    /// Returns the time at which the first certificate expires, in seconds since 1970; none if it
    /// is unknown.
    pub fn not_after_s(&self) -> Option<i64> {
        self.kept.lock().not_after_s
    }

    /// Uses the TLS configuration of `new` from now on, in all clones too.
    pub fn replace(&self, new: &Acceptor) {
        let new = new.kept.lock().clone();
        *self.kept.lock() = new;
    }

    /// Logs a failed handshake, at most once per [`LOG_INTERVAL`]. Any client can cause this
    /// error at will, so the line is not a warning.
    pub fn log_failure(&self, from: SocketAddr, error: &io::Error) {
        let mut last_logged = self.last_logged.lock();
        if last_logged.is_some_and(|at| at.elapsed() < LOG_INTERVAL) {
            return;
        }
        *last_logged = Some(Instant::now());
        tracing::info!(what = self.what, %from, %error, "TLS handshake failed");
    }

    /// Performs the handshake, within [`TLS_HANDSHAKE_MAX_MS`].
    ///
    /// # Errors
    /// If the client violates the protocol or is too slow.
    pub async fn accept(&self, connection: TcpStream) -> io::Result<TlsStream> {
        let limit = Duration::from_millis(TLS_HANDSHAKE_MAX_MS);
        let acceptor = self.kept.lock().acceptor.clone();
        match tokio::time::timeout(limit, acceptor.accept(connection)).await {
            Ok(accepted) => accepted,
            Err(_) => Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the TLS handshake timed out",
            )),
        }
    }
}

/// Returns the connections of a listener after their TLS handshake. Stops listening when the
/// returned receiver is dropped. At most [`TLS_HANDSHAKES_MAX`] handshakes run at the same time;
/// further clients wait to be accepted.
pub fn connections(
    listener: TcpListener,
    acceptor: Acceptor,
) -> mpsc::Receiver<(TlsStream, SocketAddr)> {
    let (ready, connections) = mpsc::channel(1);
    tokio::spawn(async move {
        let slots = Arc::new(Semaphore::new(TLS_HANDSHAKES_MAX));
        loop {
            let Ok(slot) = Arc::clone(&slots).acquire_owned().await else {
                return;
            };
            let (connection, from) = tokio::select! {
                accepted = accept::next(&listener, acceptor.what) => accepted,
                () = ready.closed() => return,
            };
            let (acceptor, ready) = (acceptor.clone(), ready.clone());
            tokio::spawn(shake_hands(acceptor, connection, from, ready, slot));
        }
    });
    connections
}

/// Interval between two log lines about failed handshakes.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

async fn shake_hands(
    acceptor: Acceptor,
    connection: TcpStream,
    from: SocketAddr,
    ready: mpsc::Sender<(TlsStream, SocketAddr)>,
    _slot: OwnedSemaphorePermit,
) {
    match acceptor.accept(connection).await {
        // An error means that the receiver is gone, because the server is stopping.
        Ok(stream) => drop(ready.send((stream, from)).await),
        Err(error) => acceptor.log_failure(from, &error),
    }
}

/// The algorithms for which pgwire and libpq choose the same hash. With others, pgwire would offer
/// a binding with which the login fails.
const BINDING_SIGNATURES: [Oid<'static>; 7] = [
    oids::OID_PKCS1_SHA1WITHRSA,
    oids::OID_PKCS1_SHA256WITHRSA,
    oids::OID_PKCS1_SHA384WITHRSA,
    oids::OID_PKCS1_SHA512WITHRSA,
    oids::OID_SIG_ECDSA_WITH_SHA256,
    oids::OID_SIG_ECDSA_WITH_SHA384,
    oids::OID_SIG_ECDSA_WITH_SHA512,
];

/// Returns the server's side of SCRAM with channel binding, which ties a login to the certificate
/// of the TLS connection. Returns none unless the certificate's signature algorithm is one of
/// [`BINDING_SIGNATURES`].
fn scram(certificate: &CertificateDer<'_>) -> Option<ScramServerAuth> {
    let (_, parsed) = x509_parser::parse_x509_certificate(certificate).ok()?;
    if !BINDING_SIGNATURES.contains(&parsed.signature_algorithm.algorithm) {
        return None;
    }
    let base64 = STANDARD.encode(certificate);
    let pem = format!("-----BEGIN CERTIFICATE-----\n{base64}\n-----END CERTIFICATE-----\n");
    let mut scram = ScramServerAuth::new();
    let configured = scram.configure_certificate(pem.as_bytes());
    configured.is_ok().then_some(scram)
}

/// Selects the cryptography of HTTP clients.
pub fn install_provider() {
    // This fails if a provider is already installed, which is fine.
    drop(Arc::unwrap_or_clone(provider()).install_default());
}

#[expect(
    deprecated,
    reason = "aws-lc-rs would be a second library of cryptography"
)]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

fn roots(authorities: &[u8]) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for authority in certificates("--rpc-tls-ca", authorities)? {
        roots
            .add(authority)
            .map_err(|e| TlsError(format!("--rpc-tls-ca: {e}")))?;
    }
    Ok(roots)
}

/// Returns the check for the certificates of nodes that call this one.
fn verifier(authorities: &[u8]) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    WebPkiClientVerifier::builder_with_provider(Arc::new(roots(authorities)?), provider())
        .build()
        .map_err(|e| TlsError(format!("--rpc-tls-ca: {e}")))
}

fn certificates(option: &str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    match found {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        Ok(_) => Err(TlsError(format!(
            "{option}: the file contains no certificate"
        ))),
        Err(e) => Err(TlsError(format!(
            "{option}: the file is not valid PEM: {e}"
        ))),
    }
}

fn private_key(option: &str, pem: &[u8]) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_slice(pem)
        .map_err(|e| TlsError(format!("{option}: the file contains no private key: {e}")))
}

#[cfg(test)]
pub mod tests {
    use rustls::ClientConfig;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio_rustls::TlsConnector;

    use super::*;

    /// Returns a certificate for `localhost` with its key, and a client that trusts it and has no
    /// certificate.
    pub fn certificate() -> (HttpTls, TlsConnector) {
        let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(made.cert.der().clone()).unwrap();
        let config = ClientConfig::builder_with_provider(provider())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let tls = HttpTls {
            certificate: made.cert.pem().into(),
            key: made.signing_key.serialize_pem().into(),
        };
        (tls, TlsConnector::from(Arc::new(config)))
    }

    async fn listener() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        (listener, address)
    }

    #[test]
    fn channel_binding_is_offered_only_if_the_signature_names_a_hash() {
        let algorithms = [&rcgen::PKCS_ECDSA_P384_SHA384, &rcgen::PKCS_ED25519];
        let offered = algorithms.map(|algorithm| {
            let key = rcgen::KeyPair::generate_for(algorithm).unwrap();
            let made = rcgen::CertificateParams::default().self_signed(&key);
            scram(made.unwrap().der()).is_some()
        });
        assert_eq!(offered, [true, false]);
    }

    #[tokio::test]
    async fn a_silent_client_does_not_delay_others() {
        let (tls, client) = certificate();
        let acceptor = Acceptor::http(&tls).unwrap();
        let (listener, address) = listener().await;
        let mut ready = connections(listener, acceptor);
        let _silent = TcpStream::connect(address).await.unwrap();
        let connection = TcpStream::connect(address).await.unwrap();
        let own = connection.local_addr().unwrap();
        let connect = client.connect("localhost".try_into().unwrap(), connection);
        let (connected, accepted) = tokio::join!(connect, ready.recv());
        let (mut sent, mut received) = (connected.unwrap(), [0; 2]);
        let (mut stream, from) = accepted.unwrap();
        assert_eq!(from, own);
        sent.write_all(b"hi").await.unwrap();
        sent.flush().await.unwrap();
        stream.read_exact(&mut received).await.unwrap();
        assert_eq!(&received, b"hi");
    }

    #[tokio::test]
    async fn nodes_need_a_certificate() {
        let (HttpTls { certificate, key }, client) = certificate();
        let authorities = certificate.clone();
        let tls = raft::Tls {
            certificate,
            key,
            authorities,
        };
        let (listener, address) = listener().await;
        let mut ready = connections(listener, Acceptor::rpc(&tls).unwrap());
        let connection = TcpStream::connect(address).await.unwrap();
        let connected = client.connect("localhost".try_into().unwrap(), connection);
        // The client completes its handshake before the server notices the missing certificate.
        let mut stream = connected.await.unwrap();
        let refused = stream.read_u8().await.expect_err("the server must refuse");
        assert!(refused.to_string().contains("fatal alert"), "{refused}");
        assert!(ready.try_recv().is_err());
    }

    #[test]
    fn errors_name_invalid_files() {
        let tls = HttpTls {
            certificate: b"nothing".to_vec(),
            key: b"nothing".to_vec(),
        };
        let error = Acceptor::http(&tls)
            .err()
            .expect("must be refused")
            .to_string();
        assert!(error.contains("--http-tls-cert"), "{error}");
    }
}
