//! The builder of a [`Client`].

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use crate::send::{Credentials, Sender, Settings};
use crate::{Client, Error};

/// Longest time to connect to one node before the next node is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Idle timeout of pooled connections. It must be shorter than the 5 s after which a stopping node
/// closes idle connections, because a request that is sent at that moment has an unknown outcome.
const IDLE_MAX: Duration = Duration::from_secs(3);
/// Default deadline of a request. The server has the same default.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Default number of passes over all nodes before a request fails.
const ROUNDS: u32 = 4;

/// The host name that always means this machine (RFC 6761, section 6.3).
const LOCALHOST: &str = "localhost";
/// The addresses of [`LOCALHOST`]. Port 0 stands for the port of the URL.
const LOOPBACK: [SocketAddr; 2] = [
    SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0),
    SocketAddr::new(IpAddr::V6(Ipv6Addr::LOCALHOST), 0),
];

/// Collects the settings of a [`Client`].
#[derive(Clone, Debug)]
pub struct Builder {
    urls: Vec<String>,
    credentials: Option<Credentials>,
    token: Option<String>,
    authorities: Option<Vec<u8>>,
    connect_timeout: Duration,
    request_timeout: Duration,
    rounds: u32,
    without_quorum: bool,
}

impl Default for Builder {
    fn default() -> Builder {
        Builder {
            urls: Vec::new(),
            credentials: None,
            token: None,
            authorities: None,
            connect_timeout: CONNECT_TIMEOUT,
            request_timeout: REQUEST_TIMEOUT,
            rounds: ROUNDS,
            without_quorum: false,
        }
    }
}

impl Builder {
    /// Adds a node. The client starts with the first node, and changes the node only if one does
    /// not respond. Behind a proxy, the URL can have a path, such as `https://example.com/duet`.
    #[must_use]
    pub fn url(mut self, url: impl Into<String>) -> Builder {
        self.urls.push(url.into());
        self
    }

    /// Adds several nodes.
    #[must_use]
    pub fn urls<I: IntoIterator<Item = S>, S: Into<String>>(mut self, urls: I) -> Builder {
        self.urls.extend(urls.into_iter().map(Into::into));
        self
    }

    /// Sets the user and password. The client logs in before the first request that needs a token,
    /// and again when the token expires.
    #[must_use]
    pub fn credentials(mut self, user: impl Into<String>, password: impl Into<String>) -> Builder {
        self.credentials = Some(Credentials {
            user: user.into(),
            password: password.into(),
        });
        self
    }

    /// Sets the access token.
    #[must_use]
    pub fn token(mut self, token: impl Into<String>) -> Builder {
        self.token = Some(token.into());
        self
    }

    /// Trusts only these certificate authorities (one or more, in PEM) for `https` URLs. Default:
    /// the authorities of the operating system.
    #[must_use]
    pub fn authorities(mut self, pem: impl Into<Vec<u8>>) -> Builder {
        self.authorities = Some(pem.into());
        self
    }

    /// Sets the longest time to connect to one node. Default: 2 s.
    #[must_use]
    pub fn connect_timeout(mut self, timeout: Duration) -> Builder {
        self.connect_timeout = timeout;
        self
    }

    /// Sets the deadline of requests that have none of their own. Default: 30 s.
    #[must_use]
    pub fn request_timeout(mut self, timeout: Duration) -> Builder {
        self.request_timeout = timeout;
        self
    }

    /// Sets how many times the client tries all nodes before a request fails. At least 1. Default:
    /// 4.
    #[must_use]
    pub fn rounds(mut self, rounds: u32) -> Builder {
        self.rounds = rounds.max(1);
        self
    }

    /// Lets the client log in and get the cluster's status at a node that cannot reach a quorum.
    /// Other requests keep their consistency.
    #[must_use]
    pub fn without_quorum(mut self) -> Builder {
        self.without_quorum = true;
        self
    }

    /// Returns true if all nodes have loopback addresses, so that requests never leave this
    /// machine. `localhost` is the only host name that counts as loopback.
    ///
    /// # Errors
    /// [`Error::Configuration`] if a URL is invalid.
    pub fn is_loopback(&self) -> Result<bool, Error> {
        for url in &self.urls {
            let base = base_url(url)?;
            let parsed = reqwest::Url::parse(&base).ok();
            let host = parsed.as_ref().and_then(reqwest::Url::host_str);
            if !host.is_some_and(is_loopback_host) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Creates the client without connecting.
    pub fn build(self) -> Result<Client, Error> {
        let urls = self
            .urls
            .iter()
            .map(|url| base_url(url))
            .collect::<Result<Vec<_>, _>>()?;
        if urls.is_empty() {
            return Err(Error::Configuration(
                "the client needs the URL of at least one node".into(),
            ));
        }
        let tls = urls.iter().any(|url| url.starts_with("https://"));
        let http = trusting(self.authorities.as_deref(), tls)?
            .connect_timeout(self.connect_timeout)
            // Use HTTP/1 even if another crate of the program has enabled reqwest's HTTP/2.
            .http1_only()
            // Nodes are reached directly, even if the environment names a web proxy.
            .no_proxy()
            // Duet never redirects. Following a redirect could send a password to another server.
            .redirect(reqwest::redirect::Policy::none())
            .resolve_to_addrs(LOCALHOST, &LOOPBACK)
            .tcp_nodelay(true)
            .user_agent(concat!("duet/", env!("CARGO_PKG_VERSION")))
            .build()
            .map_err(|error| Error::Configuration(error.to_string()))?;
        let settings = Settings {
            request_timeout: self.request_timeout,
            rounds: self.rounds,
            without_quorum: self.without_quorum,
            is_patient: false,
        };
        let sender = Sender::new(http, urls, self.credentials, self.token, settings);
        Ok(Client {
            inner: Arc::new(sender),
        })
    }
}

/// Returns true if the host of a parsed URL is a loopback address.
fn is_loopback_host(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    address.map_or(host == LOCALHOST, |ip| ip.to_canonical().is_loopback())
}

/// Returns a connection builder that trusts the given authorities, or those of the operating system
/// if there are none and `tls` is true.
fn trusting(authorities: Option<&[u8]>, tls: bool) -> Result<reqwest::ClientBuilder, Error> {
    // Returns an error if the program has already installed a provider, which is then used.
    #[expect(
        deprecated,
        reason = "aws-lc-rs would be a second library of cryptography"
    )]
    drop(rustls::crypto::ring::default_provider().install_default());
    let http = reqwest::Client::builder().pool_idle_timeout(IDLE_MAX);
    match authorities {
        None if tls => Ok(http),
        // Loading the system's certificates is slow, and fails on machines that have none.
        None => Ok(http.tls_certs_only([])),
        Some(pem) => {
            let certificates = reqwest::Certificate::from_pem_bundle(pem).map_err(|error| {
                Error::Configuration(format!("invalid certificate authorities: {error}"))
            })?;
            if certificates.is_empty() {
                return Err(Error::Configuration(
                    "the certificate authorities contain no PEM certificate".into(),
                ));
            }
            Ok(http.tls_certs_only(certificates))
        }
    }
}

/// Returns a URL to which the paths of the API can be appended. The scheme defaults to `http`.
fn base_url(text: &str) -> Result<String, Error> {
    let shown = crate::error::without_passwords(text);
    let wrong =
        |reason: &str| Error::Configuration(format!("invalid node URL {shown:?}: {reason}"));
    let text = text.trim();
    let with_scheme = if text.contains("://") {
        text.to_owned()
    } else {
        format!("http://{text}")
    };
    let parsed = reqwest::Url::parse(&with_scheme).map_err(|error| wrong(&error.to_string()))?;
    if !matches!(parsed.scheme(), "http" | "https") {
        return Err(wrong("the scheme must be http or https"));
    }
    if parsed.host_str().is_none() {
        return Err(wrong("the host is missing"));
    }
    if parsed.query().is_some() || parsed.fragment().is_some() {
        return Err(wrong("a query or a fragment is not allowed"));
    }
    Ok(with_scheme.trim_end_matches('/').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_repeat_no_password_of_a_url() {
        let tried = vec!["http://root:xyzzy@db:1: refused".to_owned()];
        let invalid = base_url("postgres://root:xyzzy@db/duet").unwrap_err();
        for error in [Error::Unreachable { tried }, invalid].map(|of| of.to_string()) {
            assert!(
                error.contains("…@db") && !error.contains("xyzzy"),
                "{error}"
            );
        }
    }

    #[test]
    fn urls_are_normalized() {
        assert_eq!(
            base_url("http://127.0.0.1:8080/").unwrap(),
            "http://127.0.0.1:8080"
        );
        assert_eq!(
            base_url(" localhost:8080").unwrap(),
            "http://localhost:8080"
        );
        assert_eq!(base_url("https://db1:8443/").unwrap(), "https://db1:8443");
        for text in ["https://h/a/duet", "https://h/a/duet/"] {
            assert_eq!(base_url(text).unwrap(), "https://h/a/duet");
        }
    }

    #[test]
    fn only_addresses_of_this_machine_are_loopback() {
        let is_loopback = |urls: &[&str]| {
            let builder = Client::builder().urls(urls.iter().copied());
            builder.is_loopback().unwrap()
        };
        for url in [
            "http://127.0.0.1:8080",
            "127.1:8080",
            "https://LOCALHOST",
            "http://[::1]:1",
            "http://[::ffff:127.0.0.1]:1",
        ] {
            assert!(is_loopback(&[url]), "{url}");
        }
        for url in [
            "http://10.0.0.1:8080",
            "http://0.0.0.0:8080",
            "http://[::ffff:10.0.0.1]",
            "http://localhost.example.com",
            "http://127.0.0.1.example.com",
            "http://127.0.0.1@example.com",
            "http://localhost:8080@example.com",
        ] {
            assert!(!is_loopback(&[url]), "{url}");
        }
        assert!(!is_loopback(&["http://127.0.0.1", "http://10.0.0.1"]));
        assert!(Client::builder().url("ftp://h").is_loopback().is_err());
    }

    #[test]
    fn invalid_urls_are_refused() {
        for text in ["", "http://", "http://h/a#b", "http://h?x=1", "ftp://h"] {
            assert!(base_url(text).is_err(), "{text}");
        }
        assert!(matches!(
            Client::builder().build(),
            Err(Error::Configuration(_))
        ));
    }

    #[test]
    fn invalid_authorities_are_refused() {
        for pem in [
            "",
            "no PEM",
            "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
        ] {
            let built = Client::builder().url("https://h").authorities(pem).build();
            assert!(matches!(built, Err(Error::Configuration(_))), "{pem:?}");
        }
    }
}
