//! Replaces TLS certificates while the node runs.
//!
//! The node reads the certificate files every few seconds, and on SIGHUP. A new certificate applies
//! to new connections; existing ones continue. If the new files cannot be used, the node reports
//! why, keeps the current certificate, and tries them again at each read.
//!
//! A certificate and its key are two files that cannot be replaced at the same moment. Without a
//! signal, new files are therefore used only after two consecutive reads have returned the same
//! content.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use raft::{Certificate, Certificates, Member, Raft, Tls};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::watch;

use super::fitness::{self, Purpose};
use super::rotation::{self, Addresses};
use super::{Acceptor, HttpTls, TlsError};
use crate::config::{Config, ConfigError};
use crate::limits::TLS_FILES_LOOK_INTERVAL_MS;

/// The TLS configuration of both listeners, and the task that updates it.
pub struct Listeners {
    /// TLS of the HTTP listener. None if it has no TLS.
    pub http: Option<Acceptor>,
    /// TLS of the RPC listener. None if it has no TLS.
    pub rpc: Option<Acceptor>,
    /// State of the certificates, updated on every change.
    pub certificates: watch::Receiver<Certificates>,
    /// The task that reads the files.
    pub reload: Reload,
}

/// Reads the files regularly and replaces changed certificates.
pub struct Reload {
    kept: Vec<Box<dyn Keep + Send>>,
    shown: watch::Sender<Certificates>,
}

impl Listeners {
    /// Creates the listeners' TLS from the configuration, which has already read the files.
    pub fn new(config: &Config) -> Result<Listeners, TlsError> {
        let mut kept: Vec<Box<dyn Keep + Send>> = Vec::new();
        let http = config.http_tls.as_ref().map(Acceptor::http).transpose()?;
        if let (Some(acceptor), Some(files), Some(tls)) =
            (&http, &config.http_files, &config.http_tls)
        {
            let (acceptor, files) = (acceptor.clone(), files.clone());
            kept.push(Box::new(Kept {
                listener: "http",
                acceptor: acceptor.clone(),
                in_force: tls.clone(),
                seen: None,
                replaced: 0,
                refusal: None,
                read: Box::new(move || files.read()),
                replace: Box::new(move |new: &HttpTls, old: &HttpTls, addresses: &Addresses| {
                    replace_http(&acceptor, new, old, &addresses.http)
                }),
                slot: |shown| &mut shown.http,
            }));
        }
        let rpc_tls = config.rpc_tls.as_ref().map(raft::SharedTls::current);
        let rpc = rpc_tls.as_deref().map(Acceptor::rpc).transpose()?;
        if let (Some(acceptor), Some(files), Some(shared)) =
            (&rpc, &config.rpc_files, &config.rpc_tls)
        {
            let (acceptor, files, shared) = (acceptor.clone(), files.clone(), shared.clone());
            kept.push(Box::new(Kept {
                listener: "rpc",
                acceptor: acceptor.clone(),
                in_force: Tls::clone(&shared.current()),
                seen: None,
                replaced: 0,
                refusal: None,
                read: Box::new(move || files.read()),
                replace: Box::new(move |new: &Tls, old: &Tls, addresses: &Addresses| {
                    rotation::advance(&acceptor, &shared, new, old, addresses)
                }),
                slot: |shown| &mut shown.rpc,
            }));
        }
        let (shown, certificates) = watch::channel(Certificates::default());
        let reload = Reload { kept, shown };
        reload.show();
        Ok(Listeners {
            http,
            rpc,
            certificates,
            reload,
        })
    }
}

/// Uses the certificate `new` for clients, unless they would refuse it whichever authorities they
/// trust. `url` is this node's URL.
fn replace_http(
    acceptor: &Acceptor,
    new: &HttpTls,
    old: &HttpTls,
    url: &str,
) -> Result<(), TlsError> {
    if new == old {
        return Ok(());
    }
    let next = Acceptor::http(new)?;
    fitness::check(Purpose::Http, &new.certificate)?;
    // If the old certificate does not name the host, clients use another name.
    if fitness::check_name(Purpose::Http, &old.certificate, url).is_ok() {
        fitness::check_name(Purpose::Http, &new.certificate, url)?;
    }
    acceptor.replace(&next);
    Ok(())
}

/// Returns the addresses of this node, and those of the other members once it has a replica.
fn addresses(own: &Member, raft: Option<&Raft>) -> Addresses {
    let others = raft.map(|raft| {
        let mut members = raft.member_addresses();
        members.remove(&raft.node_id());
        members
    });
    Addresses {
        http: own.http.clone(),
        rpc: own.rpc.clone(),
        others: others.into_iter().flatten().collect(),
    }
}

impl Reload {
    /// Starts the task. It also handles SIGHUP, which would otherwise end the process. Returns the
    /// place for this node's replica, from which the task learns the other members.
    ///
    /// # Errors
    /// If the operating system cannot deliver signals.
    pub fn start(self, own: Member) -> io::Result<Arc<OnceLock<Raft>>> {
        let hangup = signal(SignalKind::hangup())?;
        let raft = Arc::new(OnceLock::new());
        tokio::spawn(self.run(hangup, own, Arc::clone(&raft)));
        Ok(raft)
    }

    async fn run(mut self, mut hangup: Signal, own: Member, raft: Arc<OnceLock<Raft>>) {
        let mut every = tokio::time::interval(Duration::from_millis(TLS_FILES_LOOK_INTERVAL_MS));
        every.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let signalled = tokio::select! {
                signalled = hangup.recv() => {
                    if signalled.is_none() {
                        return;
                    }
                    tracing::info!("SIGHUP: reading the certificate files");
                    true
                }
                _ = every.tick() => false,
            };
            let addresses = addresses(&own, raft.get());
            let looking = tokio::task::spawn_blocking(move || {
                self.look(signalled, &addresses);
                self
            });
            // The task panicked, or the process is ending.
            let Ok(looked) = looking.await else { return };
            self = looked;
        }
    }

    /// Reads all files. Blocks on the disk and the network.
    fn look(&mut self, signalled: bool, addresses: &Addresses) {
        for kept in &mut self.kept {
            kept.look(signalled, addresses);
        }
        self.show();
    }

    fn show(&self) {
        self.shown.send_modify(|shown| {
            for kept in &self.kept {
                kept.show(shown);
            }
        });
    }
}

/// The certificate of a listener, which is replaced when its files change.
trait Keep {
    /// Reads the files, and uses a new certificate. `signalled` is true after SIGHUP.
    fn look(&mut self, signalled: bool, addresses: &Addresses);
    /// Writes the state of the certificate to its field in `shown`.
    fn show(&self, shown: &mut Certificates);
}

type Read<T> = Box<dyn Fn() -> Result<T, ConfigError> + Send>;
type Replace<T> = Box<dyn Fn(&T, &T, &Addresses) -> Result<(), TlsError> + Send>;

/// The certificate of one listener.
struct Kept<T> {
    /// Name of the listener, for log lines.
    listener: &'static str,
    acceptor: Acceptor,
    /// The last files that were used in full.
    in_force: T,
    /// Result of the last read, if it differs from the certificate in use.
    seen: Option<Result<T, ConfigError>>,
    /// Number of replacements.
    replaced: u64,
    /// The reason why the last files that were tried cannot be used.
    refusal: Option<String>,
    read: Read<T>,
    /// Switches to the files in its first argument from those in its second.
    replace: Replace<T>,
    slot: fn(&mut Certificates) -> &mut Option<Certificate>,
}

impl<T: PartialEq> Keep for Kept<T> {
    fn look(&mut self, signalled: bool, addresses: &Addresses) {
        let found = (self.read)();
        let is_in_force = found.as_ref().is_ok_and(|found| *found == self.in_force);
        // Refused files may have been used in part, which the return to the old ones must undo.
        if is_in_force && self.refusal.is_none() {
            self.seen = None;
            return;
        }
        let settled = self.seen.as_ref() == Some(&found);
        if !(signalled || settled || is_in_force) {
            self.seen = Some(found);
            return;
        }
        let listener = self.listener;
        let used = match &found {
            Ok(tls) => (self.replace)(tls, &self.in_force, addresses).map_err(|e| e.to_string()),
            Err(error) => Err(error.to_string()),
        };
        match (used, found) {
            (Ok(()), Ok(tls)) if !is_in_force => {
                let not_after_s = self.acceptor.not_after_s();
                tracing::info!(listener, not_after_s, "replaced the certificate");
                (self.in_force, self.seen, self.refusal) = (tls, None, None);
                self.replaced += 1;
            }
            (Ok(()), _) => (self.seen, self.refusal) = (None, None),
            (Err(error), found) => {
                // The numbers in an error may be times, which differ at each attempt.
                let words = |text: &str| text.replace(char::is_numeric, "");
                if signalled || self.refusal.as_deref().map(words) != Some(words(&error)) {
                    tracing::warn!(
                        listener,
                        error,
                        "cannot use the new certificate files; trying them again regularly"
                    );
                }
                (self.seen, self.refusal) = (Some(found), Some(error));
            }
        }
    }

    fn show(&self, shown: &mut Certificates) {
        *(self.slot)(shown) = Some(Certificate {
            not_after_s: self.acceptor.not_after_s(),
            replaced: self.replaced,
            refusal: self.refusal.clone(),
        });
    }
}

#[cfg(test)]
mod tests {
    use parking_lot::Mutex;

    use super::*;

    /// A certificate that consists of a number. Odd numbers cannot be used.
    struct Fixture {
        file: Arc<Mutex<Option<i64>>>,
        used: Arc<Mutex<Vec<i64>>>,
        kept: Kept<i64>,
    }

    impl Fixture {
        fn new() -> Fixture {
            let file = Arc::new(Mutex::new(Some(0)));
            let used = Arc::new(Mutex::new(Vec::new()));
            let (on_disk, uses) = (Arc::clone(&file), Arc::clone(&used));
            let missing = || crate::config::ConfigError::of("it is gone");
            let kept = Kept {
                listener: "test",
                in_force: 0,
                acceptor: Acceptor::http(&crate::tls::tests::certificate().0).unwrap(),
                seen: None,
                replaced: 0,
                refusal: None,
                read: Box::new(move || on_disk.lock().ok_or_else(missing)),
                replace: Box::new(move |number: &i64, _: &i64, _: &Addresses| {
                    if number % 2 != 0 {
                        return Err(TlsError("it is odd".into()));
                    }
                    uses.lock().push(*number);
                    Ok(())
                }),
                slot: |shown| &mut shown.http,
            };
            Fixture { file, used, kept }
        }

        /// Puts `found` into the certificate files (`None` removes them), and checks them once.
        /// Returns the certificate in use, and whether the files were refused.
        fn look(&mut self, found: Option<i64>, signalled: bool) -> (i64, bool) {
            *self.file.lock() = found;
            self.kept.look(signalled, &Addresses::default());
            let mut shown = Certificates::default();
            self.kept.show(&mut shown);
            let refused = shown.http.is_some_and(|it| it.refusal.is_some());
            (self.kept.in_force, refused)
        }
    }

    #[test]
    fn files_are_used_after_two_reads_or_a_signal() {
        let mut fixture = Fixture::new();
        assert_eq!(
            fixture.look(Some(0), false),
            (0, false),
            "nothing has changed"
        );
        assert_eq!(
            fixture.look(Some(2), false),
            (0, false),
            "the files may be incomplete"
        );
        assert_eq!(
            fixture.look(Some(4), false),
            (0, false),
            "the files have changed again"
        );
        assert_eq!(fixture.look(Some(4), false), (4, false));
        assert_eq!(
            fixture.look(Some(4), true),
            (4, false),
            "nothing has changed"
        );
        assert_eq!(fixture.look(Some(6), true), (6, false));
        assert_eq!(*fixture.used.lock(), [4, 6], "each once");
    }

    #[test]
    fn invalid_files_are_reported_and_ignored() {
        let mut fixture = Fixture::new();
        assert_eq!(
            fixture.look(Some(1), false),
            (0, false),
            "the files may be incomplete"
        );
        for _again in 0..2 {
            assert_eq!(fixture.look(Some(1), false), (0, true));
        }
        assert_eq!(fixture.look(None, false), (0, true), "not tried yet");
        assert_eq!(fixture.look(None, false), (0, true), "missing files");
        assert_eq!(fixture.look(Some(3), true), (0, true), "after a signal");
        assert_eq!(fixture.look(Some(0), false), (0, false), "the old files");
        assert_eq!(fixture.look(Some(3), true), (0, true));
        assert_eq!(fixture.look(Some(8), true), (8, false), "valid files");
    }
}
