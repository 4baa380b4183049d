//! Sends HTTP requests without the `client` crate. Tests use this to check statuses, headers and
//! bodies, or to send invalid requests.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use client::api::ConsumeResponse;
use reqwest::Method;
use reqwest::header::HeaderMap;
use serde_json::Value;
use tokio::net::{TcpSocket, TcpStream};

use crate::sse::Events;

/// Time limit for any response.
const ANSWER_MAX: Duration = Duration::from_secs(150);
/// Idle timeout of pooled connections. It is shorter than the time after which a stopping node
/// closes idle connections.
const IDLE_MAX: Duration = Duration::from_secs(3);

/// An HTTP client that uses the nodes of a cluster in turn.
#[derive(Debug)]
pub struct Api {
    http: reqwest::Client,
    urls: Vec<String>,
    turn: AtomicUsize,
}

/// A response.
#[derive(Clone, Debug)]
pub struct Reply {
    /// HTTP status.
    pub status: u16,
    /// Body as JSON, or null if it is not JSON.
    pub body: Value,
    /// Response headers.
    pub headers: HeaderMap,
    /// Time from the start of the request to the end of the response.
    pub took: Duration,
    /// URL of the node.
    pub url: String,
}

impl Api {
    /// Returns a client for the nodes with these URLs.
    pub fn new(urls: Vec<String>) -> Api {
        Api::trusting(urls, None)
    }

    /// Returns a client for the nodes with these URLs that trusts the given authorities (PEM).
    pub fn trusting(urls: Vec<String>, authorities: Option<&[u8]>) -> Api {
        Api {
            http: client_trusting(authorities),
            urls,
            turn: AtomicUsize::new(0),
        }
    }

    /// Returns the URLs of the nodes.
    pub fn urls(&self) -> &[String] {
        &self.urls
    }

    /// Returns the URL of the next node.
    pub fn next_url(&self) -> &str {
        &self.urls[self.turn.fetch_add(1, Ordering::Relaxed) % self.urls.len()]
    }

    /// Sends a request with any body. Its content type is JSON, unless `headers` contain another
    /// one.
    pub async fn send(
        &self,
        method: Method,
        url: &str,
        path: &str,
        body: Option<Vec<u8>>,
        headers: &[(&str, &str)],
    ) -> Result<Reply, reqwest::Error> {
        let started = Instant::now();
        let mut request = self.http.request(method, format!("{url}{path}"));
        let is_type = |(name, _): &(&str, &str)| name.eq_ignore_ascii_case("Content-Type");
        if let Some(body) = body {
            request = request.body(body);
            if !headers.iter().any(is_type) {
                request = request.header("Content-Type", "application/json");
            }
        }
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let response = request.send().await?;
        let (status, headers) = (response.status().as_u16(), response.headers().clone());
        let bytes = response.bytes().await?;
        Ok(Reply {
            status,
            body: serde_json::from_slice(&bytes).unwrap_or_default(),
            headers,
            took: started.elapsed(),
            url: url.to_owned(),
        })
    }

    /// Opens a stream of events from a node.
    pub async fn events(&self, url: &str, path: &str, headers: &[(&str, &str)]) -> Events {
        let events = self.try_events(url, path, headers).await;
        events.unwrap_or_else(|status| panic!("GET {url}{path}: status {status:?}"))
    }

    /// Like [`Api::events`], but returns the status of a refusal, or none without a response.
    pub async fn try_events(
        &self,
        url: &str,
        path: &str,
        headers: &[(&str, &str)],
    ) -> Result<Events, Option<u16>> {
        let mut request = self.http.get(format!("{url}{path}"));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        match request.send().await {
            Ok(response) if response.status() == 200 => Ok(Events::new(response)),
            refused => Err(refused.ok().map(|response| response.status().as_u16())),
        }
    }

    /// Opens a stream of server-sent events with a POST request.
    pub async fn post_events(&self, url: &str, path: &str, body: &Value, bearer: &str) -> Events {
        let request = self.http.post(format!("{url}{path}"));
        let request = request.header("Authorization", bearer);
        let response = request.body(body.to_string()).send().await;
        Events::new(response.expect("the node responds"))
    }

    /// Sends a POST request with JSON to the next node, which must respond.
    pub async fn post(&self, path: &str, body: &Value, headers: &[(&str, &str)]) -> Reply {
        self.post_to(self.next_url(), path, body, headers).await
    }

    /// Sends a POST request with JSON to a node, which must respond.
    pub async fn post_to(
        &self,
        url: &str,
        path: &str,
        body: &Value,
        headers: &[(&str, &str)],
    ) -> Reply {
        let body = Some(body.to_string().into_bytes());
        let reply = self.send(Method::POST, url, path, body, headers).await;
        reply.unwrap_or_else(|error| panic!("POST {url}{path}: {error:?}"))
    }

    /// Returns the text of a GET response from a node, which must respond.
    pub async fn text_from(&self, url: &str, path: &str) -> String {
        self.text_with(url, path, &[]).await
    }

    /// Same as [`Api::text_from`], with headers.
    pub async fn text_with(&self, url: &str, path: &str, headers: &[(&str, &str)]) -> String {
        let mut request = self.http.get(format!("{url}{path}"));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let answer = request.send().await;
        let answer = answer.unwrap_or_else(|error| panic!("GET {url}{path}: {error:?}"));
        assert_eq!(answer.status(), 200, "GET {url}{path}");
        answer.text().await.expect("the response is text")
    }

    /// Returns the text of a GET response, or none if the node does not respond.
    pub async fn try_text_from(&self, url: &str, path: &str) -> Option<String> {
        let answer = self.http.get(format!("{url}{path}")).send().await.ok()?;
        answer.text().await.ok()
    }

    /// Sends a GET request to a node, which must respond.
    pub async fn get_from(&self, url: &str, path: &str, headers: &[(&str, &str)]) -> Reply {
        let reply = self.send(Method::GET, url, path, None, headers).await;
        reply.unwrap_or_else(|error| panic!("GET {url}{path}: {error:?}"))
    }
}

impl Reply {
    /// Returns the error code, which can be in two places of the body, or an empty text.
    pub fn code(&self) -> &str {
        let inside = self.body["error"]["code"].as_str();
        inside.or(self.body["code"].as_str()).unwrap_or("")
    }

    /// Asserts that all statements succeeded. Returns their results.
    pub fn results(&self) -> &[Value] {
        assert_eq!(
            (self.status, &self.body["status"]),
            (200, &"success".into()),
            "{self:?}"
        );
        self.body["results"]
            .as_array()
            .expect("results are an array")
    }

    /// Asserts success. Returns the rows of the first result as objects.
    pub fn rows(&self) -> Vec<Value> {
        objects(&self.results()[0])
    }

    /// Asserts that the response is an error with this status and code, and that it has a message
    /// and the fields `retryable` and `maybe_applied`.
    pub fn refused(&self, status: u16, code: &str) -> &Reply {
        assert_eq!((self.status, self.code()), (status, code), "{self:?}");
        let body = &self.body;
        let holder = if body["error"].is_object() {
            &body["error"]
        } else {
            body
        };
        assert!(holder["retryable"].is_boolean(), "{self:?}");
        assert!(holder["maybe_applied"].is_boolean(), "{self:?}");
        let said = |text: &Value| text.as_str().is_some_and(|text| !text.is_empty());
        assert!(
            said(&holder["message"]) || said(&holder["error"]),
            "{self:?}"
        );
        self
    }

    /// Returns the log index of the state that the response shows (`Duet-Index`).
    pub fn index(&self) -> u64 {
        let value = self
            .headers
            .get("duet-index")
            .and_then(|value| value.to_str().ok());
        value
            .and_then(|text| text.parse().ok())
            .unwrap_or_else(|| panic!("no index: {self:?}"))
    }

    /// Asserts success. Returns the messages of a consume response.
    ///
    /// Nodes write this JSON without serde, so this also asserts that it is that of the API's type.
    pub fn messages(&self) -> &[Value] {
        assert_eq!(self.status, 200, "{self:?}");
        let typed: ConsumeResponse = serde_json::from_str(&self.body.to_string()).expect("a type");
        assert_eq!(serde_json::json!(typed), self.body);
        self.body["messages"]
            .as_array()
            .expect("messages are an array")
    }

    /// Asserts success. Returns the offsets of a consume response.
    pub fn offsets(&self) -> Vec<u64> {
        let messages = self.messages().iter();
        messages
            .map(|message| message["offset"].as_u64().expect("an offset"))
            .collect()
    }

    /// Returns the lease of a consume response, which must have one.
    pub fn lease(&self) -> String {
        let lease = self.body["lease_id"].as_str();
        lease
            .unwrap_or_else(|| panic!("no lease: {self:?}"))
            .to_owned()
    }
}

/// Connects from the local address 127.0.0.2, so that the server sees another client than in the
/// other tests, which use 127.0.0.1.
///
/// # Panics
/// If the connection fails.
pub async fn connect_from_elsewhere(to: SocketAddr) -> TcpStream {
    let socket = TcpSocket::new_v4().expect("a socket");
    let elsewhere = SocketAddr::from(([127, 0, 0, 2], 0));
    socket.bind(elsewhere).expect("a local address is free");
    socket.connect(to).await.expect("a listener")
}

/// Returns an HTTP client that uses only HTTP/1.1 and no proxy. It trusts the given certificate
/// authorities (PEM), if there are any.
pub fn client_trusting(authorities: Option<&[u8]>) -> reqwest::Client {
    install_crypto_provider();
    let certificates = authorities.map(reqwest::Certificate::from_pem_bundle);
    let certificates = certificates.transpose().expect("authorities in PEM");
    let http = reqwest::Client::builder()
        // The library may support HTTP/2, because another crate of the workspace enables that
        // feature.
        .http1_only()
        .no_proxy()
        .timeout(ANSWER_MAX)
        .pool_idle_timeout(IDLE_MAX)
        .tls_certs_only(certificates.unwrap_or_default());
    http.build().expect("a plain client")
}

/// Selects the cryptography library for TLS. Without one, creating an HTTP client panics, even for
/// plain HTTP.
pub fn install_crypto_provider() {
    // Returns an error if one was selected before.
    #[expect(
        deprecated,
        reason = "aws-lc-rs would be a second library of cryptography"
    )]
    drop(rustls::crypto::ring::default_provider().install_default());
}

/// Returns the rows of a result as objects.
pub fn objects(result: &Value) -> Vec<Value> {
    let names: Vec<&str> = result["schema"]
        .as_array()
        .unwrap_or_else(|| panic!("no schema: {result}"))
        .iter()
        .map(|field| field["name"].as_str().expect("a column has a name"))
        .collect();
    let rows = result["rows"]
        .as_array()
        .unwrap_or_else(|| panic!("no rows: {result}"));
    let object = |row: &Value| {
        let cells = row.as_array().expect("a row is an array").iter().cloned();
        names
            .iter()
            .map(|name| (*name).to_owned())
            .zip(cells)
            .collect()
    };
    rows.iter().map(|row| Value::Object(object(row))).collect()
}
