//! Accepts connections while file descriptors may be running out.
//!
//! When no descriptor is left, `accept` fails immediately, so a retry needs a pause. Storage also
//! needs descriptors, and its failure stops the node. Client connections therefore leave
//! [`FILES_RESERVED`] descriptors free, and those for table files.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd};
use std::time::Duration;

use rustix::process::{Resource, getrlimit};
use service::capacity::reserve::{ReservedConnection, limit_for};
use tokio::net::{TcpListener, TcpStream};
use types::schema::Role;

use crate::limits::{ACCEPT_PAUSE_MS, FILES_ADVISED, FILES_RESERVED, LISTEN_BACKLOG};

/// Pause after a failed `accept`.
const PAUSE: Duration = Duration::from_millis(ACCEPT_PAUSE_MS);
/// Longest time that a client may take to acknowledge bytes from the node (TCP). This is the limit
/// for clients that receive a backup, which have the longest pauses.
#[cfg(target_os = "linux")]
const STALL_MAX: Duration = Duration::from_millis(types::limits::BACKUP_STALL_MAX_MS);
/// Time for which a listener that closes waits for the TCP handshakes that have begun.
#[cfg(target_os = "linux")]
const HANDSHAKE: Duration = Duration::from_millis(100);

/// Raises this process's limit of file descriptors as far as the system allows. Systems often start
/// programs with a low limit and let them raise it.
pub fn raise_file_limit() {
    match rlimit::increase_nofile_limit(u64::MAX) {
        Ok(limit) if limit >= FILES_ADVISED => {}
        Ok(limit) => tracing::warn!(
            limit,
            "the limit of file descriptors is low, so fewer clients can connect; raise it with \
             LimitNOFILE in systemd, or with ulimit"
        ),
        Err(error) => tracing::warn!(%error, "cannot raise the limit of file descriptors"),
    }
}

/// Accepts the next connection, however long that takes, and disables Nagle's algorithm on it. `of`
/// names the listener in log lines.
pub async fn next(listener: &TcpListener, of: &str) -> (TcpStream, SocketAddr) {
    let (stream, from) = accept_with_retries(of, PAUSE, || listener.accept()).await;
    disable_nagle(&stream);
    (stream, from)
}

/// Disables Nagle's algorithm. A response is one small write, which the algorithm would delay.
pub fn disable_nagle(stream: &TcpStream) {
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "cannot set TCP_NODELAY on a connection");
    }
}

/// Accepts the next client connection, as [`next`] does. While only reserved descriptors are
/// free, clients wait.
pub async fn next_client(listener: &TcpListener, of: &str) -> (TcpStream, SocketAddr) {
    let mut waits = false;
    while !has_free_files(listener) {
        if !waits {
            tracing::warn!(of, "few file descriptors left; new client connections wait");
        }
        waits = true;
        tokio::time::sleep(PAUSE).await;
    }
    let (stream, from) = next(listener, of).await;
    limit_stalls(&stream);
    (stream, from)
}

/// Makes the system close the connection if the client stops receiving. Otherwise the client could
/// keep the memory of a response forever.
#[cfg(target_os = "linux")]
fn limit_stalls(stream: &TcpStream) {
    if let Err(error) = socket2::SockRef::from(stream).set_tcp_user_timeout(Some(STALL_MAX)) {
        tracing::debug!(%error, "cannot set TCP_USER_TIMEOUT on a connection");
    }
}

/// The option TCP_USER_TIMEOUT exists only on Linux.
#[cfg(not(target_os = "linux"))]
fn limit_stalls(_: &TcpStream) {}

/// Closes a listener, so that the system refuses new connections. Returns those that were waiting
/// to be accepted, because their clients may have sent a request already.
pub async fn close(listener: TcpListener) -> Vec<(TcpStream, SocketAddr)> {
    finish_handshakes(&listener).await;
    let mut last = Vec::new();
    let Ok(listener) = listener.into_std() else {
        return last;
    };
    while last.len() < LISTEN_BACKLOG as usize
        && let Ok((connection, peer)) = listener.accept()
    {
        let taken = connection.set_nonblocking(true);
        if let Ok(connection) = taken.and_then(|()| TcpStream::from_std(connection)) {
            disable_nagle(&connection);
            last.push((connection, peer));
        }
    }
    last
}

/// Lets no further TCP handshake begin, and waits for those that have begun. The system resets a
/// connection that is established after the last `accept`, and its client cannot tell whether its
/// request was executed. A client whose SYN is dropped sends it again, and is then refused.
#[cfg(target_os = "linux")]
async fn finish_handshakes(listener: &TcpListener) {
    use socket2::{SockFilter, SockRef};
    const SYN: u32 = 0x02;
    const DROP_SYN: [SockFilter; 4] = [
        // Load the byte of the TCP header that has the flags.
        SockFilter::new(0x30, 0, 0, 13),
        // Skip the next instruction unless SYN is set.
        SockFilter::new(0x45, 0, 1, SYN),
        // Drop the packet.
        SockFilter::new(0x06, 0, 0, 0),
        // Keep all of the packet.
        SockFilter::new(0x06, 0, 0, u32::MAX),
    ];
    match SockRef::from(listener).attach_filter(&DROP_SYN) {
        // sleep: the system does not report handshakes that have begun
        Ok(()) => tokio::time::sleep(HANDSHAKE).await,
        Err(error) => tracing::debug!(%error, "cannot filter the packets of a listener"),
    }
}

/// Socket filters exist only on Linux.
#[cfg(not(target_os = "linux"))]
async fn finish_handshakes(_: &TcpListener) {}

/// Returns the number of further connections that the file descriptor limit allows.
pub fn files_left(connection: &TcpStream) -> usize {
    let Some(limit) = getrlimit(Resource::Nofile).current else {
        return usize::MAX;
    };
    let number = u64::try_from(connection.as_raw_fd()).unwrap_or(0);
    let left = limit.saturating_sub(reserved(limit) + number);
    usize::try_from(left).unwrap_or(usize::MAX)
}

/// Returns a value if the connection has one of the descriptors that the role `user` leaves to
/// higher roles. It gets such a descriptor only while all lower ones are in use.
pub fn reserve_of(connection: &TcpStream) -> Option<ReservedConnection> {
    let limit = getrlimit(Resource::Nofile).current?;
    is_for_higher_roles(connection.as_raw_fd(), limit).then(ReservedConnection::default)
}

fn is_for_higher_roles(number: i32, limit: u64) -> bool {
    let of_clients = usize::try_from(limit - reserved(limit)).unwrap_or(usize::MAX);
    usize::try_from(number).is_ok_and(|number| number >= limit_for(Role::User, of_clients))
}

/// Calls `accept` until it succeeds, with a pause after each failure.
async fn accept_with_retries<T, A>(of: &str, pause: Duration, mut accept: impl FnMut() -> A) -> T
where
    A: Future<Output = io::Result<T>>,
{
    loop {
        match accept().await {
            Ok(accepted) => return accepted,
            Err(error) if is_connection_error(&error) => {}
            Err(error) => {
                // The usual cause is a lack of file descriptors. Some become free later.
                tracing::warn!(of, %error, "cannot accept a connection");
                tokio::time::sleep(pause).await;
            }
        }
    }
}

/// Returns true if the error concerns only the pending connection, which the client has closed.
fn is_connection_error(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset};
    matches!(
        error.kind(),
        ConnectionAborted | ConnectionRefused | ConnectionReset
    )
}

/// Returns true if a new connection would leave enough descriptors. Creates a descriptor to find
/// out: the system always assigns the lowest free number, so all lower numbers are in use. The
/// limit can change while the process runs.
fn has_free_files(listener: &TcpListener) -> bool {
    let Some(limit) = getrlimit(Resource::Nofile).current else {
        return true;
    };
    let copy = listener.as_fd().try_clone_to_owned();
    copy.is_ok_and(|copy| leaves_enough(copy.as_raw_fd(), limit))
}

/// Returns true if a connection with this descriptor leaves enough others below the limit.
fn leaves_enough(number: i32, limit: u64) -> bool {
    u64::try_from(number).is_ok_and(|number| number + reserved(limit) < limit)
}

/// Number of descriptors that client connections leave free: at most a quarter of the limit.
fn reserved(limit: u64) -> u64 {
    (FILES_RESERVED + storage::rocks::open_files_max(limit)).min(limit / 4)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::time::Instant;

    use super::*;

    /// Error number of "too many open files".
    const EMFILE: i32 = 24;

    #[cfg(target_os = "linux")]
    #[test]
    fn the_file_limit_is_raised_to_the_largest_possible() {
        let largest = getrlimit(Resource::Nofile).maximum;
        let lower = rustix::process::Rlimit {
            current: largest.map(|most| most - 1),
            maximum: largest,
        };
        rustix::process::setrlimit(Resource::Nofile, lower).expect("a lower limit is allowed");
        raise_file_limit();
        assert_eq!(getrlimit(Resource::Nofile).current, largest);
    }

    #[tokio::test]
    async fn accepting_pauses_without_file_descriptors() {
        let asked = Cell::new(0);
        let accept = || {
            asked.set(asked.get() + 1);
            let error = match asked.get() {
                1 => Some(io::ErrorKind::ConnectionAborted.into()),
                2..=11 => Some(io::Error::from_raw_os_error(EMFILE)),
                _ => None,
            };
            std::future::ready(error.map_or(Ok("accepted"), Err))
        };
        let (started, pause) = (Instant::now(), Duration::from_millis(1));
        assert_eq!(
            accept_with_retries("a test", pause, accept).await,
            "accepted"
        );
        assert_eq!(asked.get(), 12);
        assert!(started.elapsed() >= 10 * pause);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_client_that_receives_nothing_loses_its_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let _client = TcpStream::connect(address).await.expect("connects");
        let (stream, _) = next_client(&listener, "a test").await;
        let timeout = socket2::SockRef::from(&stream).tcp_user_timeout();
        assert_eq!(timeout.expect("is set"), Some(STALL_MAX));
    }

    #[test]
    fn clients_leave_file_descriptors_free() {
        assert!(!is_for_higher_roles(671, 1_024) && is_for_higher_roles(672, 1_024));
        assert!(leaves_enough(100, 1_024));
        assert!(leaves_enough(767, 1_024));
        assert!(!leaves_enough(768, 1_024));
        assert!(!leaves_enough(1_024, 1_024));
        assert!(leaves_enough(262_144 - 40_960 - 257, 262_144));
        assert!(!leaves_enough(262_144 - 40_960 - 256, 262_144));
        assert!(leaves_enough(74, 100));
        assert!(!leaves_enough(75, 100));
    }
}
