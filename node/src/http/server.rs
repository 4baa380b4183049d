//! The HTTP listener: HTTP/1.1 and HTTP/2, with TLS if it is configured.
//!
//! Opening a connection costs a client nothing, so idle connections are closed. The first request
//! must arrive within a time limit that includes the TLS handshake. On HTTP/1.1, there is also a
//! limit for each further request. A connection that uses the reserve is closed at the first limit
//! unless a higher role than `user` has used it by then.

use std::convert::Infallible;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::{Version, header};
use axum::response::Response;
use futures::future::BoxFuture;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use service::capacity::reserve::{self, ReservedConnection};
use service::capacity::share::{self, Share, Shares, Turns};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinHandle;
use tokio::time::Sleep;
use types::limits::FIRST_REQUEST_MAX_MS;

use super::call::closing;
use super::proxies::TrustedProxies;
use crate::accept;
use crate::limits;
use crate::tls::{Acceptor, TlsStream};

/// Serves a request of the client at an address.
pub type Routes = Arc<dyn Fn(Request, SocketAddr) -> BoxFuture<'static, Response> + Send + Sync>;

/// A bound listener.
pub struct HttpListener {
    listener: TcpListener,
    tls: Option<Acceptor>,
    proxies: TrustedProxies,
}

/// Binds a listening socket with a long queue: a thousand clients that connect at once must not
/// wait for retransmitted SYNs. Must be called on a runtime.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM,
        Some(Protocol::TCP),
    )?;
    // Let a restarted node use its port again while old connections are in TIME_WAIT.
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(i32::try_from(limits::LISTEN_BACKLOG).unwrap_or(i32::MAX))?;
    TcpListener::from_std(socket.into())
}

impl HttpListener {
    /// Binds a listener. The error does not contain the address; the caller adds it.
    pub fn bind(address: SocketAddr) -> io::Result<HttpListener> {
        bind(address).map(|listener| HttpListener {
            listener,
            tls: None,
            proxies: TrustedProxies::default(),
        })
    }

    /// Returns the same listener with TLS, or without if `tls` is `None`.
    #[must_use]
    pub fn with_tls(self, tls: Option<Acceptor>) -> HttpListener {
        HttpListener { tls, ..self }
    }

    /// Returns the same listener, which lets these proxies name their clients.
    #[must_use]
    pub fn trusting(self, proxies: TrustedProxies) -> HttpListener {
        HttpListener { proxies, ..self }
    }

    /// Returns the scheme of the listener's URLs.
    pub fn scheme(&self) -> &'static str {
        self.tls.as_ref().map_or("http", |_| "https")
    }

    /// Returns the listen address. If port 0 was requested, this contains the assigned port.
    pub fn address(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// Limits for clients.
#[derive(Clone, Copy)]
struct ClientLimits {
    /// Timeout for the first request of a new connection.
    first_request: Duration,
    /// Timeout for each further request on HTTP/1.1.
    next_request: Duration,
    /// Maximum number of concurrent TLS handshakes.
    handshakes: usize,
}

impl Default for ClientLimits {
    fn default() -> ClientLimits {
        ClientLimits {
            first_request: Duration::from_millis(FIRST_REQUEST_MAX_MS),
            next_request: Duration::from_millis(limits::NEXT_REQUEST_MAX_MS),
            handshakes: limits::TLS_HANDSHAKES_MAX,
        }
    }
}

/// The steps in which a server stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    /// The server accepts connections.
    Open,
    /// The server accepts no new connections but still serves the existing ones.
    Lingering,
    /// The server closes each connection after the requests in flight.
    Closing,
}

/// A running HTTP server.
///
/// It stops in two steps. If an HTTP/1.1 connection is closed while its client sends a request, the
/// client does not know whether the request was executed. The server therefore first refuses new
/// connections, and from then on closes each existing one after its next response. Then it
/// closes the remaining connections. HTTP/2 connections are closed in the first step already,
/// because HTTP/2 tells the client which requests were accepted.
pub struct Serving {
    /// Dropping it closes the listener.
    listening: oneshot::Sender<Infallible>,
    phase: watch::Sender<Phase>,
    task: JoinHandle<()>,
}

impl Serving {
    /// Starts a server.
    pub fn start(listener: HttpListener, routes: Routes) -> Serving {
        Serving::start_with_limits(listener, routes, ClientLimits::default())
    }

    fn start_with_limits(listener: HttpListener, routes: Routes, limits: ClientLimits) -> Serving {
        let HttpListener {
            listener,
            tls,
            proxies,
        } = listener;
        let (phase, _) = watch::channel(Phase::Open);
        let (open, all_ended) = mpsc::channel(1);
        let connections = Connections {
            tls: tls.map(|acceptor| Tls {
                acceptor,
                turns: Turns::new(limits.handshakes, limits.handshakes.div_ceil(2)),
            }),
            by_address: Shares::new(usize::MAX),
            proxies,
            builder: builder(limits),
            routes,
            first_request: limits.first_request,
            phase: phase.subscribe(),
            open,
        };
        let (listening, stop) = oneshot::channel();
        let task = tokio::spawn(serve(listener, connections, stop, phase.clone(), all_ended));
        Serving {
            listening,
            phase,
            task,
        }
    }

    /// Stops the server. Accepts no new connections, and gives clients up to `linger` to finish
    /// with their existing ones. Then waits up to `timeout` for requests in flight.
    pub async fn end(mut self, linger: Duration, timeout: Duration) {
        drop(self.listening);
        let mut phase = self.phase.subscribe();
        let refuses = reached(&mut phase, |phase| *phase != Phase::Open);
        // Only a task that has failed takes this long, which is reported below.
        drop(tokio::time::timeout(timeout, refuses).await);
        let mut ended = tokio::time::timeout(linger, &mut self.task).await;
        if ended.is_err() {
            self.phase.send_replace(Phase::Closing);
            ended = tokio::time::timeout(timeout, self.task).await;
        }
        match ended {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "the HTTP server failed"),
            Err(_) => tracing::warn!("timed out waiting for HTTP requests in flight"),
        }
    }
}

/// Waits until the phase meets a condition. Returns at once if the server no longer exists.
async fn reached(phase: &mut watch::Receiver<Phase>, met: impl FnMut(&Phase) -> bool) {
    // An error means that the server no longer exists.
    drop(phase.wait_for(met).await);
}

/// Waits until the phase differs from `known`, and returns it. Returns `Closing` if the server no
/// longer exists.
async fn after(phase: &mut watch::Receiver<Phase>, known: Phase) -> Phase {
    let next = phase.wait_for(|phase| *phase != known).await;
    next.map_or(Phase::Closing, |phase| *phase)
}

/// Accepts and serves connections until `stop`. Returns when the last connection has ended.
async fn serve(
    listener: TcpListener,
    connections: Connections,
    mut stop: oneshot::Receiver<Infallible>,
    phase: watch::Sender<Phase>,
    mut all_ended: mpsc::Receiver<Infallible>,
) {
    let take = |(stream, peer): (TcpStream, SocketAddr)| {
        // The connections of a proxy belong to many clients, each with its own limit of requests.
        let left = match connections.proxies.contain(peer.ip()) {
            true => usize::MAX,
            false => accept::files_left(&stream),
        };
        match connections
            .by_address
            .take_of(share::address(peer.ip()), left)
        {
            Ok(share) => drop(tokio::spawn(connections.clone().serve(stream, peer, share))),
            Err(_) => {
                tracing::debug!(%peer, "closing: too many connections from this address");
            }
        }
    };
    loop {
        let connection = tokio::select! {
            accepted = accept::next_client(&listener, "HTTP") => accepted,
            _ = &mut stop => break,
        };
        take(connection);
    }
    accept::close(listener).await.into_iter().for_each(take);
    // Clients that lose their connection open a new one, which must be refused by now.
    phase.send_modify(|phase| *phase = Phase::Lingering.max(*phase));
    drop((phase, connections));
    // No value is ever sent. The channel closes when the last connection ends.
    let none: Option<Infallible> = all_ended.recv().await;
    debug_assert!(none.is_none());
}

fn builder(client_limits: ClientLimits) -> auto::Builder<TokioExecutor> {
    let mut builder = auto::Builder::new(TokioExecutor::new());
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(client_limits.next_request);
    builder
        .http2()
        .timer(TokioTimer::new())
        .keep_alive_interval(Duration::from_millis(limits::HTTP2_PING_INTERVAL_MS))
        .keep_alive_timeout(Duration::from_millis(limits::HTTP2_PING_MAX_MS));
    builder
}

/// The state that all connections share.
#[derive(Clone)]
struct Connections {
    /// `None` without TLS.
    tls: Option<Tls>,
    builder: auto::Builder<TokioExecutor>,
    routes: Routes,
    first_request: Duration,
    /// Limits the connections of an address to the number of file descriptors that are still free.
    by_address: Shares<IpAddr>,
    proxies: TrustedProxies,
    phase: watch::Receiver<Phase>,
    /// Every connection holds a clone, so that the channel closes with the last one.
    open: mpsc::Sender<Infallible>,
}

/// Performs the TLS handshakes of new connections.
#[derive(Clone)]
struct Tls {
    acceptor: Acceptor,
    /// Limits concurrent handshakes. An address can use at most half of them.
    turns: Turns<IpAddr>,
}

impl Tls {
    /// Waits until the address may start another TLS handshake, and performs it.
    async fn accept(&self, stream: TcpStream, peer: SocketAddr) -> io::Result<TlsStream> {
        let _turn = self.turns.turn(share::address(peer.ip())).await;
        self.acceptor.accept(stream).await
    }
}

/// Counts a connection towards the limit of its address, and lets a stopping server wait for it. A
/// request for an upgrade gets a clone, since its connection outlives HTTP.
#[derive(Clone)]
pub struct OpenConnection {
    _held: Arc<(Share<IpAddr>, mpsc::Sender<Infallible>)>,
    reserved: Option<ReservedConnection>,
}

impl Connections {
    /// Serves a connection until it ends.
    async fn serve(mut self, stream: TcpStream, peer: SocketAddr, share: Share<IpAddr>) {
        let open = OpenConnection {
            _held: Arc::new((share, self.open.clone())),
            reserved: accept::reserve_of(&stream),
        };
        let idle_timeout = tokio::time::sleep(self.first_request);
        tokio::pin!(idle_timeout);
        let Some(tls) = self.tls.take() else {
            return self
                .serve_requests(stream, (peer, open), idle_timeout)
                .await;
        };
        let accepted = tokio::select! {
            accepted = tls.accept(stream, peer) => accepted,
            () = idle_timeout.as_mut() => return log_idle_connection(peer),
            // Without a request there is nothing to respond to.
            () = reached(&mut self.phase, |phase| *phase == Phase::Closing) => return,
        };
        match accepted {
            Ok(stream) => {
                self.serve_requests(stream, (peer, open), idle_timeout)
                    .await;
            }
            Err(error) => tls.acceptor.log_failure(peer, &error),
        }
    }

    /// Serves the requests of a connection. The first one must arrive before `idle_timeout` ends.
    async fn serve_requests<S>(
        mut self,
        stream: S,
        (peer, open): (SocketAddr, OpenConnection),
        mut idle_timeout: Pin<&mut Sleep>,
    ) where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let has_request = Arc::new(AtomicBool::new(false));
        let multiplexed = Arc::new(AtomicBool::new(false));
        let reserved = open.reserved.clone();
        let service = {
            let (has_request, multiplexed) = (Arc::clone(&has_request), Arc::clone(&multiplexed));
            let (routes, proxies) = (self.routes, self.proxies);
            let phase = self.phase.clone();
            service_fn(move |request: hyper::Request<Incoming>| {
                let is_multiplexed = request.version() == Version::HTTP_2;
                has_request.store(true, Ordering::Relaxed);
                multiplexed.store(is_multiplexed, Ordering::Relaxed);
                let mut request: Request = request.map(Body::new);
                // Handlers get only this address, so all limits and records use the same one.
                let client = SocketAddr::new(proxies.client(peer.ip(), request.headers()), 0);
                if request.headers().contains_key(header::UPGRADE) {
                    request.extensions_mut().insert(open.clone());
                }
                let responded =
                    reserve::on_connection(open.reserved.clone(), routes(request, client));
                let phase = phase.clone();
                async move {
                    let response = responded.await;
                    match is_multiplexed || *phase.borrow() == Phase::Open {
                        true => Ok::<_, Infallible>(response),
                        false => Ok(closing(response)),
                    }
                }
            })
        };
        let connection = self
            .builder
            .serve_connection_with_upgrades(TokioIo::new(stream), service);
        tokio::pin!(connection);
        let (mut phase, mut is_closing) = (Phase::Open, false);
        loop {
            tokio::select! {
                // Serve a request that has already arrived before closing the connection.
                biased;
                ended = connection.as_mut() => {
                    if let Err(error) = ended {
                        tracing::debug!(%peer, %error, "HTTP connection failed");
                    }
                    return;
                }
                () = idle_timeout.as_mut(), if !idle_timeout.is_elapsed() => {
                    let may_stay = reserved.as_ref().is_none_or(ReservedConnection::is_confirmed);
                    if !may_stay || !has_request.load(Ordering::Relaxed) {
                        return log_idle_connection(peer);
                    }
                }
                next = after(&mut self.phase, phase), if !is_closing => {
                    phase = next;
                    is_closing = phase == Phase::Closing || multiplexed.load(Ordering::Relaxed);
                    if is_closing {
                        connection.as_mut().graceful_shutdown();
                    }
                }
            }
        }
    }
}

fn log_idle_connection(peer: SocketAddr) {
    tracing::debug!(%peer, "closing a connection without a request");
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::extract::ConnectInfo;
    use axum::routing::get;
    use futures::FutureExt;
    use hyper::service::Service;
    use hyper_util::service::TowerToHyperService;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;
    use crate::tls::tests::certificate;

    const SHORT: Duration = Duration::from_millis(50);
    const LONG: Duration = Duration::from_secs(3_600);

    /// Starts a server of `router`. Returns its address too.
    fn start(router: Router, limits: ClientLimits) -> (SocketAddr, Serving) {
        start_with(None, router, limits)
    }

    fn start_with(
        tls: Option<Acceptor>,
        router: Router,
        limits: ClientLimits,
    ) -> (SocketAddr, Serving) {
        let listener = HttpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0))).expect("binds");
        let listener = listener.with_tls(tls);
        let address = listener.address().expect("has an address");
        (
            address,
            Serving::start_with_limits(listener, routes(router), limits),
        )
    }

    fn routes(router: Router) -> Routes {
        let router = TowerToHyperService::new(router);
        Arc::new(move |mut request, peer| {
            request.extensions_mut().insert(ConnectInfo(peer));
            Box::pin(router.call(request).map(|Ok(response)| response))
        })
    }

    fn hello() -> Router {
        let peer =
            |ConnectInfo(peer): ConnectInfo<SocketAddr>| async move { peer.ip().to_string() };
        Router::new().route("/", get(peer))
    }

    async fn read_to_end(stream: &mut TcpStream) -> String {
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await.expect("reads");
        String::from_utf8_lossy(&answer).into_owned()
    }

    #[tokio::test]
    async fn a_connection_without_a_request_is_closed() {
        let limits = ClientLimits {
            first_request: SHORT,
            next_request: LONG,
            ..ClientLimits::default()
        };
        let (address, _serving) = start(hello(), limits);
        for bytes in [
            "",
            "P",
            "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
            "GET / HTTP/1.1\r\nHost: x\r\n",
        ] {
            let mut stream = TcpStream::connect(address).await.expect("connects");
            stream.write_all(bytes.as_bytes()).await.expect("writes");
            let answer = read_to_end(&mut stream).await;
            assert!(!answer.contains("200 OK"), "{bytes:?}: {answer}");
        }
    }

    #[tokio::test]
    async fn a_connection_with_an_incomplete_request_is_closed() {
        let limits = ClientLimits {
            first_request: LONG,
            next_request: SHORT,
            ..ClientLimits::default()
        };
        let (address, _serving) = start(hello(), limits);
        let mut stream = TcpStream::connect(address).await.expect("connects");
        let requests = b"GET / HTTP/1.1\r\nHost: x\r\n\r\nGET / HTTP/1.1\r\nHo";
        stream.write_all(requests).await.expect("writes");
        let answer = read_to_end(&mut stream).await;
        assert!(
            answer.starts_with("HTTP/1.1 200 OK") && answer.contains("127.0.0.1"),
            "{answer}"
        );
    }

    #[tokio::test]
    async fn a_tls_connection_without_a_request_is_closed() {
        let (tls, client) = certificate();
        let limits = ClientLimits {
            first_request: SHORT,
            next_request: LONG,
            ..ClientLimits::default()
        };
        let acceptor = Acceptor::http(&tls).expect("a certificate");
        let (address, _serving) = start_with(Some(acceptor), hello(), limits);
        let mut silent = TcpStream::connect(address).await.expect("connects");
        assert_eq!(read_to_end(&mut silent).await, "");
        let stream = TcpStream::connect(address).await.expect("connects");
        let name = "localhost".try_into().expect("a name");
        // On a slow machine, even the handshake may time out.
        if let Ok(mut shaken) = client.connect(name, stream).await {
            let mut answer = Vec::new();
            // The server closes the connection without a TLS close_notify, which is an error here.
            drop(shaken.read_to_end(&mut answer).await);
            assert_eq!(answer, b"");
        }
    }

    #[tokio::test]
    async fn an_unfinished_handshake_delays_neither_clients_nor_the_shutdown() {
        let (tls, client) = certificate();
        let limits = ClientLimits {
            first_request: LONG,
            next_request: LONG,
            ..ClientLimits::default()
        };
        let acceptor = Acceptor::http(&tls).expect("a certificate");
        let (address, serving) = start_with(Some(acceptor), hello(), limits);
        let mut silent = TcpStream::connect(address).await.expect("connects");
        let stream = TcpStream::connect(address).await.expect("connects");
        let name = "localhost".try_into().expect("a name");
        let mut stream = client.connect(name, stream).await.expect("shakes hands");
        let request = b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
        stream.write_all(request).await.expect("writes");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.expect("reads");
        assert!(
            answer.starts_with("HTTP/1.1 200 OK") && answer.contains("127.0.0.1"),
            "{answer}"
        );
        serving.end(Duration::ZERO, LONG).await;
        assert_eq!(read_to_end(&mut silent).await, "");
    }

    #[tokio::test]
    async fn the_number_of_concurrent_handshakes_is_limited() {
        let (tls, client) = certificate();
        let limits = ClientLimits {
            first_request: LONG,
            handshakes: 4,
            ..ClientLimits::default()
        };
        let acceptor = Acceptor::http(&tls).expect("a certificate");
        let (address, serving) = start_with(Some(acceptor), hello(), limits);
        let silent = async || TcpStream::connect(address).await.expect("connects");
        let (first, second) = (silent().await, silent().await);
        let stream = TcpStream::connect(address).await.expect("connects");
        let name = "localhost".try_into().expect("a name");
        let mut shaking = tokio::spawn(async move { client.connect(name, stream).await });
        // The system has accepted this connection, but the server waits for the other two
        // handshakes.
        let waits = tokio::time::timeout(SHORT, &mut shaking).await;
        assert!(waits.is_err(), "{waits:?}");
        drop(first);
        let shaken = shaking.await.expect("no panic");
        assert!(shaken.is_ok(), "it gets the next turn: {:?}", shaken.err());
        drop((second, shaken));
        serving.end(Duration::ZERO, LONG).await;
    }

    /// Returns the HTTP/2 preface, empty settings, and GET http://x/ on stream 1 (RFC 9113, RFC
    /// 7541).
    fn get_by_http_2() -> Vec<u8> {
        let mut bytes = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
        bytes.extend([0, 0, 0, 4, 0, 0, 0, 0, 0]);
        bytes.extend([0, 0, 6, 1, 5, 0, 0, 0, 1]);
        bytes.extend([0x82, 0x86, 0x84, 0x41, 1, b'x']);
        bytes
    }

    #[tokio::test]
    async fn http_2_works_without_an_upgrade() {
        let (address, _serving) = start(hello(), ClientLimits::default());
        let mut stream = TcpStream::connect(address).await.expect("connects");
        stream.write_all(&get_by_http_2()).await.expect("writes");
        let mut answer = Vec::new();
        let peer = b"127.0.0.1";
        while !answer.windows(peer.len()).any(|part| part == peer) {
            let read = stream.read_buf(&mut answer).await.expect("reads");
            assert!(read > 0, "closed after {answer:?}");
        }
    }

    #[tokio::test]
    async fn requests_in_flight_are_completed_when_the_server_stops() {
        let (started, mut has_started) = mpsc::channel::<oneshot::Sender<()>>(1);
        let handler = move || {
            let started = started.clone();
            async move {
                let (resume, wait) = oneshot::channel();
                started.send(resume).await.expect("the test waits");
                wait.await.expect("the test goes on");
                "done"
            }
        };
        let (address, serving) = start(
            Router::new().route("/", get(handler)),
            ClientLimits::default(),
        );
        let mut stream = TcpStream::connect(address).await.expect("connects");
        stream
            .write_all(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n")
            .await
            .expect("writes");
        let resume = has_started.recv().await.expect("the request has started");
        let mut idle = TcpStream::connect(address).await.expect("connects");
        let ending = tokio::spawn(serving.end(Duration::ZERO, LONG));
        assert_eq!(read_to_end(&mut idle).await, "");
        assert!(!ending.is_finished());
        resume.send(()).expect("the handler waits");
        assert!(read_to_end(&mut stream).await.ends_with("done"));
        ending.await.expect("the server ends");
    }

    async fn ask(connection: &mut TcpStream) {
        let request = b"GET / HTTP/1.1\r\nHost: here\r\n\r\n";
        connection.write_all(request).await.expect("it is open");
        let mut answer = Vec::new();
        while !answer.ends_with(b"127.0.0.1") {
            let read = connection.read_buf(&mut answer).await;
            assert!(read.is_ok_and(|bytes| bytes > 0), "closed: {answer:?}");
        }
    }

    #[tokio::test]
    async fn new_connections_are_refused_before_existing_ones_are_closed() {
        let (address, serving) = start(hello(), ClientLimits::default());
        let mut there = TcpStream::connect(address).await.expect("it listens");
        ask(&mut there).await;
        let ending = tokio::spawn(serving.end(LONG, LONG));
        while TcpStream::connect(address).await.is_ok() {
            tokio::task::yield_now().await;
        }
        let request = b"GET / HTTP/1.1\r\nHost: x\r\n\r\n";
        there.write_all(request).await.expect("it is open");
        let answer = read_to_end(&mut there).await;
        assert!(
            answer.starts_with("HTTP/1.1 200 OK") && answer.contains("connection: close"),
            "{answer}"
        );
        ending.await.expect("it ends");
    }

    #[tokio::test]
    async fn an_idle_connection_is_closed_once_it_has_lingered() {
        let limits = ClientLimits {
            next_request: LONG,
            ..ClientLimits::default()
        };
        let (address, serving) = start(hello(), limits);
        let mut idle = TcpStream::connect(address).await.expect("it listens");
        ask(&mut idle).await;
        let (started, linger) = (std::time::Instant::now(), 4 * SHORT);
        let ending = tokio::spawn(serving.end(linger, LONG));
        assert_eq!(read_to_end(&mut idle).await, "");
        assert!(started.elapsed() >= linger);
        ending.await.expect("it ends");
    }

    #[tokio::test]
    async fn a_server_without_connections_does_not_linger() {
        let (_, serving) = start(hello(), ClientLimits::default());
        let ending = serving.end(LONG, LONG);
        let ended = tokio::time::timeout(Duration::from_secs(60), ending).await;
        assert!(ended.is_ok(), "it has no connection to wait for");
    }

    #[tokio::test]
    async fn http_2_clients_receive_goaway_immediately() {
        let (address, serving) = start(hello(), ClientLimits::default());
        let mut stream = TcpStream::connect(address).await.expect("connects");
        stream.write_all(&get_by_http_2()).await.expect("writes");
        let mut answer = Vec::new();
        let peer = b"127.0.0.1";
        while !answer.windows(peer.len()).any(|part| part == peer) {
            let read = stream.read_buf(&mut answer).await.expect("reads");
            assert!(read > 0, "closed after {answer:?}");
        }
        let ending = tokio::spawn(serving.end(LONG, LONG));
        // GOAWAY, type 7, on stream 0, without an error.
        let goaway = |answer: &[u8]| {
            let mut heads = answer.windows(9);
            heads.any(|head| head[2] >= 8 && head[3] == 7 && head[4..9] == [0; 5])
        };
        while !goaway(&answer) {
            let read = stream.read_buf(&mut answer).await.expect("reads");
            assert!(read > 0, "closed after {answer:?}");
        }
        drop(stream);
        let ended = tokio::time::timeout(Duration::from_secs(60), ending).await;
        assert!(ended.is_ok(), "it ends with its last connection");
    }

    #[tokio::test]
    async fn connections_waiting_to_be_accepted_are_served_during_shutdown() {
        let listener = HttpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0))).expect("binds");
        let address = listener.address().expect("has an address");
        // This connection waits in the queue of the system before the server accepts any.
        let mut waits = TcpStream::connect(address).await.expect("it listens");
        let serving =
            Serving::start_with_limits(listener, routes(hello()), ClientLimits::default());
        let ending = tokio::spawn(serving.end(Duration::from_secs(2), LONG));
        ask(&mut waits).await;
        drop(waits);
        ending.await.expect("it ends");
    }

    #[cfg(target_os = "linux")]
    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn a_client_that_connects_while_the_server_stops_is_refused_or_served() {
        let stop_under_load = async || {
            let (address, serving) = start(hello(), ClientLimits::default());
            let (served, mut was_served) = mpsc::unbounded_channel();
            let mut clients = tokio::task::JoinSet::new();
            for _ in 0..4 {
                let served = served.clone();
                clients.spawn_blocking(move || {
                    use std::io::{Read, Write};
                    let request = b"GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
                    let connect = || std::net::TcpStream::connect_timeout(&address, SHORT);
                    while let Ok(mut stream) = connect() {
                        let mut answer = String::new();
                        stream.write_all(request).expect("writes");
                        stream.read_to_string(&mut answer).expect("reads");
                        assert!(answer.starts_with("HTTP/1.1 200 OK"), "{answer}");
                        served.send(()).expect("the test waits");
                    }
                });
            }
            drop(served);
            let had_load = was_served.recv().await.is_some();
            serving.end(LONG, LONG).await;
            clients.join_all().await;
            had_load
        };
        // A stop does not count if all clients gave up connecting before it.
        let mut stops = 0;
        while stops < 50 {
            stops += usize::from(stop_under_load().await);
        }
    }
}
