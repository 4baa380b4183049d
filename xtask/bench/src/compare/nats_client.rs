//! Sends requests to a NATS server, one at a time.
//!
//! The crate `async-nats` would enable tokio's clock for tests in the whole workspace, and so in
//! the measured server.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// Longest wait for a response. A request that no server handles gets none.
const RESPONSE_MAX: Duration = Duration::from_secs(5);

pub struct Connection {
    /// The version of the server.
    pub version: String,
    stream: BufReader<TcpStream>,
    /// Start of the subjects of the responses. Each ends with the number of its request.
    inbox: String,
    requests: u64,
}

impl Connection {
    pub async fn open(address: SocketAddr) -> io::Result<Connection> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let inbox = format!("inbox.{}", stream.local_addr()?.port());
        let (mut stream, mut info) = (BufReader::new(stream), String::new());
        stream.read_line(&mut info).await?;
        let info: Value = serde_json::from_str(info.trim_start_matches("INFO"))?;
        let hello = format!("CONNECT {{\"verbose\":false}}\r\nSUB {inbox}.* 1\r\n");
        stream.write_all(hello.as_bytes()).await?;
        Ok(Connection {
            version: info["version"].as_str().unwrap_or_default().to_owned(),
            stream,
            inbox,
            requests: 0,
        })
    }

    /// Publishes a message, and returns the JSON of its response.
    pub async fn request(&mut self, subject: &str, body: &[u8]) -> io::Result<Value> {
        self.requests += 1;
        let reply_to = format!("{}.{}", self.inbox, self.requests);
        let head = format!("PUB {subject} {reply_to} {}\r\n", body.len());
        let message = [head.as_bytes(), body, b"\r\n"].concat();
        self.stream.write_all(&message).await?;
        tokio::time::timeout(RESPONSE_MAX, self.receive(&reply_to)).await?
    }

    /// Returns the next message with this subject. Others answer requests that have timed out.
    async fn receive(&mut self, wanted: &str) -> io::Result<Value> {
        loop {
            let mut line = String::new();
            self.stream.read_line(&mut line).await?;
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["MSG", subject, .., bytes] => {
                    let bytes: usize = bytes.parse().map_err(io::Error::other)?;
                    let mut body = vec![0; bytes + "\r\n".len()];
                    self.stream.read_exact(&mut body).await?;
                    if subject == wanted {
                        return Ok(serde_json::from_slice(&body)?);
                    }
                }
                ["PING"] => self.stream.write_all(b"PONG\r\n").await?,
                ["-ERR", ..] => return Err(io::Error::other(line.trim_end())),
                [] => return Err(io::ErrorKind::UnexpectedEof.into()),
                _ => {}
            }
        }
    }
}
