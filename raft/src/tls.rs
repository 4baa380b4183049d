//! The certificates of a node, for mutual TLS with other nodes.

use std::fmt;
use std::sync::{Arc, PoisonError, RwLock};

use types::ids::WallTimeUs;

/// The files for mutual TLS, all in PEM.
///
/// This crate uses them for connections to other nodes. The node's listener has to require a
/// certificate of the same authorities from every caller.
#[derive(Clone, PartialEq, Eq)]
pub struct Tls {
    /// This node's certificate, followed by the intermediate ones. It must be valid for both client
    /// and server authentication, and must name the host in the node's RPC address.
    pub certificate: Vec<u8>,
    /// The private key of the certificate.
    pub key: Vec<u8>,
    /// The authorities that sign the other nodes' certificates. There can be several while
    /// authorities are replaced.
    pub authorities: Vec<u8>,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tls(…)")
    }
}

/// A [`Tls`] that can be replaced while the node runs. All clones share one value.
#[derive(Clone)]
pub struct SharedTls(Arc<RwLock<Arc<Tls>>>);

impl SharedTls {
    /// Creates a shared value.
    pub fn new(tls: Tls) -> SharedTls {
        SharedTls(Arc::new(RwLock::new(Arc::new(tls))))
    }

    /// The current value, for new connections.
    pub fn current(&self) -> Arc<Tls> {
        // Poisoning can be ignored, because the value is replaced in one step.
        self.0
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Replaces the value. Later calls use new connections; current calls finish on the old ones.
    pub fn replace(&self, tls: Tls) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(tls);
    }
}

/// The status of one of this node's certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// Expiry time of the certificate or of an intermediate one, whichever comes first, in seconds
    /// since 1970. None if not known.
    pub not_after_s: Option<i64>,
    /// Number of times that it was replaced since the node started.
    pub replaced: u64,
    /// The reason why its newer files cannot be used, if there are any.
    pub refusal: Option<String>,
}

/// The certificates of this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Certificates {
    /// The certificate for clients.
    pub http: Option<Certificate>,
    /// The certificate for other nodes.
    pub rpc: Option<Certificate>,
}

impl Certificates {
    fn all(&self) -> impl Iterator<Item = &Certificate> {
        self.http.iter().chain(&self.rpc)
    }

    /// Seconds until the first certificate expires. Negative if it has expired, none without
    /// certificates.
    pub fn expire_in_s(&self, now: WallTimeUs) -> Option<i64> {
        let first = self.all().filter_map(|it| it.not_after_s).min()?;
        Some(first.saturating_sub(now.div_euclid(1_000_000)))
    }

    /// Returns the reason why the newer files of a certificate cannot be used, if there are any.
    pub fn refusal(&self) -> Option<&str> {
        self.all().find_map(|it| it.refusal.as_deref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_certificate_to_expire_is_reported() {
        let until = |s: i64| {
            Some(Certificate {
                not_after_s: Some(s),
                replaced: 0,
                refusal: (s == 9).then(|| "expired".to_owned()),
            })
        };
        let none = Certificates::default();
        assert_eq!((none.expire_in_s(0), none.refusal()), (None, None));
        let (http, rpc) = (until(12), until(9));
        let both = Certificates { http, rpc };
        assert_eq!(both.expire_in_s(5_999_999), Some(4));
        assert_eq!(both.expire_in_s(10_000_000), Some(-1));
        assert_eq!(both.refusal(), Some("expired"));
        assert_eq!(Certificates { rpc: None, ..both }.refusal(), None);
    }
}
