//! A minimal PostgreSQL client that sends single messages of the protocol. Tests use it because it
//! can open thousands of connections, and can send invalid messages.

use std::num::NonZeroU32;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cluster_tests::{Cluster, ROOT_PASSWORD};
use ring::{digest, hmac, pbkdf2};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// Codes in PostgreSQL's protocol for the ways in which a server asks for a password.
pub const CLEAR_TEXT: i32 = 3;
pub const SASL: i32 = 10;
const SASL_CONTINUE: i32 = 11;

/// Version 3.0 of the protocol.
const VERSION: i32 = 3 << 16;
/// Size of the buffer of a connection. It is small, because a test has thousands of connections.
const BUFFER_BYTES: usize = 512;
/// The client's first message of SCRAM, without its header. It contains no user name, because the
/// server already knows it. The nonce can be constant, because the server adds its own random part.
const FIRST: &str = "n=,r=nonce";
/// Longest time until a client is served, on a busy machine with a debug build.
pub const ANSWER_MAX: Duration = Duration::from_secs(10);

/// A connection.
pub struct Wire(BufReader<TcpStream>);

/// The server's first message of SCRAM.
pub struct Challenge {
    text: String,
    nonce: String,
    /// The salt of the password, in Base64.
    pub salt: String,
    /// The number of iterations.
    pub iterations: NonZeroU32,
}

impl Wire {
    /// Creates a client for a connection that has just been opened.
    pub fn new(stream: TcpStream) -> Wire {
        Wire(BufReader::with_capacity(BUFFER_BYTES, stream))
    }

    /// Sends any bytes, which need not be a valid message.
    pub async fn send_bytes(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).await.unwrap();
    }

    /// Sends a message of this type.
    pub async fn send(&mut self, kind: u8, content: &[u8]) {
        let message = [[kind].as_slice(), &length(content), content].concat();
        self.send_bytes(&message).await;
    }

    /// Sends messages and Sync at once. Returns the types of the messages in the response.
    pub async fn exchange(&mut self, messages: &[(u8, &[u8])]) -> String {
        let all = messages.iter().copied().chain([(b'S', &[][..])]);
        let all = all.map(|(kind, content)| [&[kind][..], &length(content), content].concat());
        self.send_bytes(&all.collect::<Vec<_>>().concat()).await;
        let mut kinds = String::new();
        while !kinds.ends_with('Z') {
            kinds.push(self.receive().await.0);
        }
        kinds
    }

    /// Sends messages and then ends the session. The server may close the connection earlier.
    pub async fn send_last(mut self, messages: &[(u8, Vec<u8>)]) {
        for (kind, content) in messages.iter().chain(&[(b'S', vec![]), (b'X', vec![])]) {
            let message = [[*kind].as_slice(), &length(content), content].concat();
            if self.0.write_all(&message).await.is_err() {
                break;
            }
        }
        self.closed().await;
    }

    /// Receives a message. Returns its type and its content.
    async fn receive(&mut self) -> (char, Vec<u8>) {
        let kind = self.0.read_u8().await.unwrap();
        let length = self.0.read_i32().await.unwrap();
        let mut content = vec![0; usize::try_from(length).unwrap() - 4];
        self.0.read_exact(&mut content).await.unwrap();
        (char::from(kind), content)
    }

    // ---- Login --------------------------------------------------------------------------------

    /// Begins a login. Returns the code of the authentication method that the server asks for.
    pub async fn begin(&mut self, user: &str) -> i32 {
        let parameters = format!("user\0{user}\0\0");
        let content = [VERSION.to_be_bytes().as_slice(), parameters.as_bytes()].concat();
        let message = [length(&content).as_slice(), content.as_slice()].concat();
        self.send_bytes(&message).await;
        self.request().await.0
    }

    /// Begins SCRAM, if the server has asked for it.
    pub async fn begin_scram(&mut self) -> Challenge {
        let first = format!("n,,{FIRST}");
        let first_length = i32::try_from(first.len()).unwrap().to_be_bytes();
        let mechanism = b"SCRAM-SHA-256\0";
        let content = [mechanism.as_slice(), &first_length, first.as_bytes()].concat();
        self.send(b'p', &content).await;
        let (code, text) = self.request().await;
        assert_eq!(code, SASL_CONTINUE);
        let (nonce, rest) = text.split_once(",s=").unwrap();
        let (salt, iterations) = rest.split_once(",i=").unwrap();
        Challenge {
            nonce: nonce.strip_prefix("r=").unwrap().to_owned(),
            salt: salt.to_owned(),
            iterations: iterations.parse().unwrap(),
            text,
        }
    }

    /// Receives an authentication request from the server. Returns its code and its data.
    async fn request(&mut self) -> (i32, String) {
        let (kind, content) = self.receive().await;
        assert_eq!(kind, 'R', "the server must send an authentication request");
        let (code, data) = content.split_first_chunk().unwrap();
        let data = String::from_utf8(data.to_vec()).unwrap();
        (i32::from_be_bytes(*code), data)
    }

    // ---- Queries ------------------------------------------------------------------------------

    /// Runs a statement. Returns the first value of its last row, or the SQLSTATE of its error.
    pub async fn query(&mut self, sql: &str) -> Result<String, String> {
        self.ask(sql).await;
        self.response().await
    }

    /// Sends a statement, and does not wait for its response.
    pub async fn ask(&mut self, sql: &str) {
        self.send(b'Q', format!("{sql}\0").as_bytes()).await;
    }

    /// Waits until a response begins, without reading it.
    pub async fn response_begins(&mut self) {
        assert!(!self.0.fill_buf().await.unwrap().is_empty());
    }

    /// Sends a Flush and reads nothing. Returns true if the server has closed the connection.
    pub async fn is_closed(&mut self) -> bool {
        let sent = self.0.write_all(b"H\0\0\0\x04").await;
        sent.is_err() || self.0.flush().await.is_err()
    }

    /// Receives a response to its end. Returns the same as [`Wire::query`].
    pub async fn response(&mut self) -> Result<String, String> {
        let mut response = Ok(String::new());
        loop {
            match self.receive().await {
                ('D', row) => response = Ok(first_value(&row)),
                ('E', error) => response = Err(sqlstate(&error)),
                ('Z', _) => return response,
                _ => {}
            }
        }
    }

    /// Waits until the server closes the connection.
    pub async fn closed(self) {
        self.rest_bytes().await;
    }

    /// Reads until the server closes the connection, and returns the number of bytes.
    pub async fn rest_bytes(mut self) -> usize {
        let mut rest = Vec::new();
        // An error also means that the connection is closed.
        drop(self.0.read_to_end(&mut rest).await);
        rest.len()
    }
}

/// Returns the length of a message with this content. It includes its own four bytes.
fn length(content: &[u8]) -> [u8; 4] {
    i32::try_from(4 + content.len()).unwrap().to_be_bytes()
}

/// Returns the first value of a row. The number of values and the length of the value come before
/// it.
fn first_value(row: &[u8]) -> String {
    let (length, rest) = row[2..].split_first_chunk().unwrap();
    let length = usize::try_from(i32::from_be_bytes(*length)).unwrap();
    String::from_utf8(rest[..length].to_vec()).unwrap()
}

/// Returns the SQLSTATE of an error. Each field of an error begins with a letter, which is C for
/// this one.
fn sqlstate(error: &[u8]) -> String {
    let mut fields = error.split(|byte| *byte == 0);
    let state = fields.find_map(|field| field.strip_prefix(b"C")).unwrap();
    String::from_utf8(state.to_vec()).unwrap()
}

/// A user who logs in often. It derives the keys from the password only once. Drivers do this at
/// each login, where it takes most of the time.
pub struct Account {
    name: String,
    password: &'static str,
    keys: OnceLock<Keys>,
}

/// The keys of SCRAM that follow from a password and its salt, see RFC 5802.
struct Keys {
    client: Vec<u8>,
    stored: Vec<u8>,
}

impl Account {
    /// Returns an account that exists.
    pub fn new(name: &str, password: &'static str) -> Account {
        Account {
            name: name.to_owned(),
            password,
            keys: OnceLock::new(),
        }
    }

    /// Logs in over a new connection.
    pub async fn log_in(&self, stream: TcpStream) -> Wire {
        let mut wire = Wire::new(stream);
        assert_eq!(wire.begin(&self.name).await, SASL);
        let challenge = wire.begin_scram().await;
        let derive = || Keys::derive(self.password, &challenge);
        let keys = self.keys.get_or_init(derive);
        // The first part is the header "n,," in Base64.
        let last = format!("c=biws,r={}", challenge.nonce);
        let signed = format!("{FIRST},{},{last}", challenge.text);
        let signature = mac(&keys.stored, signed.as_bytes());
        let proof = keys.client.iter().zip(signature).map(|(a, b)| a ^ b);
        let proof = STANDARD.encode(proof.collect::<Vec<u8>>());
        wire.send(b'p', format!("{last},p={proof}").as_bytes())
            .await;
        assert_eq!(wire.response().await, Ok(String::new()), "{}", self.name);
        wire
    }
}

impl Keys {
    fn derive(password: &str, challenge: &Challenge) -> Keys {
        let salt = STANDARD.decode(&challenge.salt).unwrap();
        let mut salted = [0; digest::SHA256_OUTPUT_LEN];
        pbkdf2::derive(
            pbkdf2::PBKDF2_HMAC_SHA256,
            challenge.iterations,
            &salt,
            password.as_bytes(),
            &mut salted,
        );
        let client = mac(&salted, b"Client Key");
        let stored = digest::digest(&digest::SHA256, &client);
        Keys {
            stored: stored.as_ref().to_vec(),
            client,
        }
    }
}

fn mac(key: &[u8], text: &[u8]) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    hmac::sign(&key, text).as_ref().to_vec()
}

/// Asserts that another client can log in, write and read without long delays.
pub async fn others_are_served(cluster: &Cluster) {
    let asked = Instant::now();
    let stream = TcpStream::connect(cluster.nodes()[0].pg).await;
    let root = Account::new("root", ROOT_PASSWORD);
    let mut other = root.log_in(stream.unwrap()).await;
    for (sql, value) in [
        ("CREATE TABLE IF NOT EXISTS calm (n INT)", ""),
        ("INSERT INTO calm VALUES (7)", ""),
        ("SELECT max(n) FROM calm", "7"),
    ] {
        assert_eq!(other.query(sql).await.as_deref(), Ok(value), "{sql}");
    }
    let took = asked.elapsed();
    assert!(took < ANSWER_MAX, "{took:?}");
}
