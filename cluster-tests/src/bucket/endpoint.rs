//! A proxy in front of the S3 server, which records requests and injects outages.

use std::error::Error;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use reqwest::Method;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::server::{KEY, SECRET, Server};
use crate::http::client_trusting;
use crate::ports;

type Fallible<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// The kind of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Reads an object or its size.
    Get,
    /// Lists objects.
    List,
    /// Stores an object.
    Put,
    /// Deletes an object.
    Delete,
    /// Deletes a list of objects, which not every store supports.
    DeleteMany,
}

/// A failure of the bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    /// Connections are closed, and their requests have no effect.
    Refuses,
    /// All requests wait for [`Endpoint::repair`].
    Hangs,
    /// Requests of these kinds wait for [`Endpoint::repair`].
    Delays(&'static [Operation]),
    /// Requests take effect, but get the status 503.
    LosesResponses,
    /// Objects are returned with a flipped bit.
    Corrupts,
}

/// A request that has arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// Its kind.
    pub operation: Operation,
    /// The keys of its objects.
    pub keys: Vec<String>,
}

/// A request with its connection, which serves no further ones.
#[derive(Debug)]
struct Exchange {
    request: Request,
    upstream: reqwest::RequestBuilder,
    client: TcpStream,
}

#[derive(Debug, Default)]
struct State {
    outage: Option<Outage>,
    requests: Vec<Request>,
    delayed: Vec<Exchange>,
}

#[derive(Debug)]
struct Shared {
    server: String,
    http: reqwest::Client,
    state: Mutex<State>,
}

/// An address at which nodes reach the server.
#[derive(Debug)]
pub struct Endpoint {
    url: String,
    shared: Arc<Shared>,
    _listener: JoinSet<()>,
}

impl Endpoint {
    /// Starts a proxy in front of the server.
    pub async fn before(server: &Server) -> Endpoint {
        let address = ports::free();
        let listener = TcpListener::bind(address).await.expect("the port is free");
        let shared = Arc::new(Shared {
            server: server.url.clone(),
            http: client_trusting(None),
            state: Mutex::default(),
        });
        let (mut task, accepting) = (JoinSet::new(), Arc::clone(&shared));
        task.spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                // An error closes the connection, which is all that the client needs to know.
                tokio::spawn(Arc::clone(&accepting).serve(client));
            }
        });
        Endpoint {
            url: format!("http://{address}"),
            shared,
            _listener: task,
        }
    }

    /// Returns the variables with which `duet` uses this endpoint. Without keys, its S3 client
    /// would ask the metadata service of a cloud for some.
    pub fn env(&self) -> [(&str, &str); 5] {
        [
            ("AWS_ENDPOINT_URL", &self.url),
            ("AWS_ACCESS_KEY_ID", KEY),
            ("AWS_SECRET_ACCESS_KEY", SECRET),
            ("AWS_REGION", "us-east-1"),
            ("NO_PROXY", "127.0.0.1"),
        ]
    }

    /// Begins an outage.
    pub fn fail(&self, outage: Outage) {
        self.shared.state().outage = Some(outage);
    }

    /// Ends the outage for new requests. The delayed ones still wait.
    pub fn reopen(&self) {
        self.shared.state().outage = None;
    }

    /// Ends the outage, and executes the delayed requests.
    pub async fn repair(&self) {
        self.reopen();
        self.deliver().await;
    }

    /// Executes the delayed requests, also those whose client has gone.
    pub async fn deliver(&self) {
        let delayed = std::mem::take(&mut self.shared.state().delayed);
        for exchange in delayed {
            drop(exchange.forward(None).await);
        }
    }

    /// Returns the requests that wait.
    pub fn delayed(&self) -> Vec<Request> {
        let state = self.shared.state();
        state.delayed.iter().map(|it| it.request.clone()).collect()
    }

    /// Returns the requests that have arrived since the last call.
    pub fn take_requests(&self) -> Vec<Request> {
        std::mem::take(&mut self.shared.state().requests)
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn serve(self: Arc<Self>, client: TcpStream) -> Fallible<()> {
        let exchange = self.read(client).await?;
        let outage = {
            let mut state = self.state();
            state.requests.push(exchange.request.clone());
            let waits = match state.outage {
                Some(Outage::Refuses) => return Ok(()),
                Some(Outage::Delays(kinds)) => kinds.contains(&exchange.request.operation),
                other => other == Some(Outage::Hangs),
            };
            if waits {
                state.delayed.push(exchange);
                return Ok(());
            }
            state.outage
        };
        exchange.forward(outage).await
    }

    async fn read(&self, client: TcpStream) -> Fallible<Exchange> {
        let (mut client, mut head) = (BufReader::new(client), String::new());
        while !head.ends_with("\r\n\r\n") {
            if client.read_line(&mut head).await? == 0 {
                return Err("the client has gone".into());
            }
        }
        let (method, rest) = head.split_once(' ').ok_or("no method")?;
        let (target, _) = rest.split_once(' ').ok_or("no target")?;
        let url = format!("{}{target}", self.server);
        let mut upstream = self.http.request(method.parse::<Method>()?, url);
        let mut body = Vec::new();
        // `Host` is kept too, because the signature covers it.
        for (name, value) in head.lines().filter_map(|line| line.split_once(": ")) {
            upstream = upstream.header(name, value);
            if name.eq_ignore_ascii_case("content-length") {
                body = vec![0; value.parse()?];
            }
        }
        client.read_exact(&mut body).await?;
        Ok(Exchange {
            request: describe(method, target, &body),
            upstream: upstream.body(body),
            client: client.into_inner(),
        })
    }
}

fn describe(method: &str, target: &str, body: &[u8]) -> Request {
    let key = vec![target.trim_start_matches("/bucket/").to_owned()];
    let (operation, keys) = match method {
        "PUT" => (Operation::Put, key),
        "DELETE" => (Operation::Delete, key),
        "POST" => {
            let xml = String::from_utf8_lossy(body);
            let keys = xml.split("<Key>").skip(1);
            let keys = keys.filter_map(|rest| Some(rest.split_once('<')?.0.to_owned()));
            (Operation::DeleteMany, keys.collect())
        }
        _ if target.contains("list-type") => (Operation::List, Vec::new()),
        _ => (Operation::Get, key),
    };
    Request { operation, keys }
}

impl Exchange {
    async fn forward(mut self, outage: Option<Outage>) -> Fallible<()> {
        let response = self.upstream.send().await?;
        let mut head = format!("HTTP/1.1 {}\r\n", response.status());
        for (name, value) in response.headers() {
            if !["connection", "transfer-encoding"].contains(&name.as_str()) {
                head.push_str(&format!("{name}: {}\r\n", value.to_str()?));
            }
        }
        let mut body = response.bytes().await?.to_vec();
        if outage == Some(Outage::LosesResponses) {
            head = "HTTP/1.1 503 Service Unavailable\r\n".into();
            body.clear();
        }
        if (outage, self.request.operation) == (Some(Outage::Corrupts), Operation::Get)
            && let Some(byte) = body.last_mut()
        {
            *byte ^= 1;
        }
        head.push_str("connection: close\r\n\r\n");
        self.client.write_all(head.as_bytes()).await?;
        Ok(self.client.write_all(&body).await?)
    }
}
