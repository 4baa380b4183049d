//! A proxy that records the requests of a worker, and can disturb them.

use std::error::Error;
use std::sync::{Arc, Mutex};

use client::Client;
use client::api::paths::{SQL, SQL_COMMITS};
use cluster_tests::ROOT_PASSWORD;
use cluster_tests::http::client_trusting;
use reqwest::Method;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

/// The treatment of requests with several commits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Shared {
    Forwarded,
    /// All commits run, but the response ends inside its second line.
    Cut,
    /// The node does not know the route.
    NotFound,
}

/// A response that the proxy sends instead of the node's.
pub struct Replacement {
    /// A text in the path or the body of the request.
    pub of: &'static str,
    pub status: u16,
    pub body: String,
    /// True if the node runs the request nevertheless.
    pub is_forwarded: bool,
}

pub struct Proxy {
    /// A client whose requests pass the proxy.
    pub client: Client,
    node: String,
    shared: Shared,
    http: reqwest::Client,
    /// The path and the body of each request.
    requests: Mutex<Vec<(String, Value)>>,
    /// Each is used once, for the next request that has its text.
    pub replacements: Mutex<Vec<Replacement>>,
}

impl Proxy {
    /// Starts a proxy for the node with this URL. It ends with the test.
    pub async fn start(node: String, shared: Shared) -> Arc<Proxy> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let builder = Client::builder().url(format!("http://{}", listener.local_addr().unwrap()));
        let proxy = Arc::new(Proxy {
            client: builder.credentials("root", ROOT_PASSWORD).build().unwrap(),
            node,
            shared,
            http: client_trusting(None),
            requests: Mutex::default(),
            replacements: Mutex::default(),
        });
        let accepting = Arc::clone(&proxy);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(Arc::clone(&accepting).serve(stream));
            }
        });
        proxy
    }

    /// Returns the bodies of the requests to a path.
    pub fn bodies(&self, path: &str) -> Vec<Value> {
        let requests = self.requests.lock().unwrap();
        let found = requests.iter().filter(|request| request.0 == path);
        found.map(|request| request.1.clone()).collect()
    }

    /// Counts a text in the SQL requests that went singly, and in the shared ones.
    pub fn count(&self, text: &str) -> [usize; 2] {
        let bodies = [SQL, SQL_COMMITS].map(|path| Value::from(self.bodies(path)).to_string());
        bodies.map(|all| all.matches(text).count())
    }

    fn take_replacement(&self, request: &str) -> Option<Replacement> {
        let mut all = self.replacements.lock().unwrap();
        let at = all.iter().position(|it| request.contains(it.of))?;
        Some(all.remove(at))
    }

    /// Serves one request. The end of the connection is the end of its response.
    async fn serve(self: Arc<Self>, stream: TcpStream) -> Result<(), Box<dyn Error + Send + Sync>> {
        let (mut stream, mut head) = (BufReader::new(stream), String::new());
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head).await? == 0 {
                return Ok(());
            }
        }
        let (method, rest) = head.split_once(' ').unwrap();
        let (path, _) = rest.split_once(' ').unwrap();
        let mut url = format!("{}{path}", self.node);
        if (path, self.shared) == (SQL_COMMITS, Shared::NotFound) {
            url.push_str("-unknown");
        }
        let mut request = self.http.request(method.parse::<Method>()?, url);
        let mut body = Vec::new();
        for (name, value) in head.lines().filter_map(|line| line.split_once(": ")) {
            request = request.header(name, value);
            if name == "content-length" {
                body = vec![0_u8; value.parse::<usize>()?];
            }
        }
        stream.read_exact(&mut body).await?;
        let json: Value = serde_json::from_slice(&body).unwrap_or_default();
        let replacement = self.take_replacement(&format!("{path} {json}"));
        self.requests.lock().unwrap().push((path.to_owned(), json));

        if let Some(replacement) = replacement {
            if replacement.is_forwarded {
                request.body(body).send().await?;
            }
            let Replacement { status, body, .. } = replacement;
            let response = format!("HTTP/1.1 {status} Replaced\r\nconnection: close\r\n\r\n{body}");
            return Ok(stream.write_all(response.as_bytes()).await?);
        }
        let mut response = request.body(body).send().await?;
        let status = response.status();
        let start = format!("HTTP/1.1 {status}\r\nconnection: close\r\n\r\n");
        stream.write_all(start.as_bytes()).await?;
        if (path, self.shared) == (SQL_COMMITS, Shared::Cut) {
            let lines = response.text().await?;
            let end = lines.find('\n').unwrap() + 10;
            stream.write_all(&lines.as_bytes()[..end]).await?;
            return Ok(());
        }
        while let Some(chunk) = response.chunk().await? {
            stream.write_all(&chunk).await?;
        }
        Ok(())
    }
}
