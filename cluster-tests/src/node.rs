//! Starts and controls a `duet serve` process.

use std::fs::File;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use crate::lab::namespaces::RPC_PORT;
use crate::lab::relays::Seat;
use crate::lab::{Clock, Disk, Namespaces};
use crate::{binary, http, logs, ports, wait};

/// Longest time from the start of a node until it is ready.
pub const START_MAX: Duration = Duration::from_secs(60);
/// Longest time for an orderly stop.
const STOP_MAX: Duration = Duration::from_secs(30);
/// Errors that a node logs after a storage failure and that do not name its cause. They come from
/// parts of the node that find the log or the consensus library stopped.
const FOLLOW_UP_ERRORS: [&str; 4] = [
    "an earlier write failed",
    "the log has stopped before entry",
    "failed to receive from RaftCore: None",
    "failed to send HeartbeatProgress",
];
/// Number of log lines to print after a failure.
const LOG_LINES: usize = 25;

/// A node with its files, its addresses, and its process while it runs.
#[derive(Debug)]
pub struct Node {
    /// Address for clients.
    pub http: SocketAddr,
    /// Address for other nodes.
    pub rpc: SocketAddr,
    /// Address for PostgreSQL clients.
    pub pg: SocketAddr,
    directory: PathBuf,
    env: Vec<(String, String)>,
    /// Number of the node's place in the simulated network. None without such a network.
    host: Option<u8>,
    /// Relay of the node. None if other nodes connect directly.
    seat: Option<Seat>,
    /// File of the node's network namespace. None if the node shares the network of the test
    /// process.
    namespace: Option<String>,
    /// Disk with the node's data. None if the data is in `directory`.
    disk: Option<Disk>,
    /// Wall clock of the node. None if it uses the clock of the machine.
    clock: Option<Clock>,
    /// Path of the server program. None if it is the build under test.
    server: Option<PathBuf>,
    process: Option<Child>,
    expected_errors: Vec<String>,
}

/// Ports of a node in the lab, where each node has its own address.
const LAB_HTTP_PORT: u16 = 8080;
const LAB_PG_PORT: u16 = 5433;

impl Node {
    /// Creates a node with files below `directory` and free ports, without starting it.
    pub fn new(directory: &Path, name: &str, env: Vec<(String, String)>) -> Node {
        http::install_crypto_provider();
        let directory = directory.join(name);
        std::fs::create_dir_all(&directory).expect("the temporary directory is writable");
        Node {
            http: ports::free(),
            rpc: ports::free(),
            pg: ports::free(),
            directory,
            env,
            host: None,
            seat: None,
            namespace: None,
            disk: None,
            clock: None,
            server: None,
            process: None,
            expected_errors: Vec::new(),
        }
    }

    /// Creates a node whose connections with other nodes go through relays.
    pub fn behind_relay(directory: &Path, seat: &Seat, env: Vec<(String, String)>) -> Node {
        let mut node = Node::new(directory, &format!("node-{}", seat.host() + 1), env);
        node.rpc = seat.relay();
        node.host = Some(seat.host());
        node.seat = Some(seat.clone());
        node
    }

    /// Creates a node on a host of the lab, with its own address and a disk of `disk_mib` MiB.
    pub fn in_lab(
        directory: &Path,
        network: &Namespaces,
        host: u8,
        disk_mib: u32,
        env: Vec<(String, String)>,
    ) -> Node {
        let directory = directory.join(format!("node-{}", host + 1));
        std::fs::create_dir_all(&directory).expect("the temporary directory is writable");
        Node {
            http: network.socket(host, LAB_HTTP_PORT),
            rpc: network.socket(host, RPC_PORT),
            pg: network.socket(host, LAB_PG_PORT),
            host: Some(host),
            seat: None,
            disk: Some(Disk::new(&directory.join("disk"), disk_mib)),
            namespace: Some(network.namespace_file(host)),
            directory,
            env,
            clock: None,
            server: None,
            process: None,
            expected_errors: Vec::new(),
        }
    }

    /// Sets the server program for the next starts. None selects the build under test.
    pub fn set_server(&mut self, server: Option<PathBuf>) {
        self.server = server;
    }

    /// Gives the node its own wall clock, which takes effect at its next start.
    pub fn give_clock(&mut self) {
        self.clock = Some(Clock::new(self.directory.join("clock")));
    }

    /// Returns true if the node has its own wall clock.
    pub fn has_clock(&self) -> bool {
        self.clock.is_some()
    }

    /// Returns the wall clock of the node. Panics if it has none of its own.
    pub fn clock(&self) -> &Clock {
        self.clock.as_ref().expect("the node has its own clock")
    }

    /// Returns the number of the node's place in the simulated network. After a node was replaced,
    /// it may differ from the position in the cluster.
    pub fn host(&self) -> u8 {
        self.host.expect("the node has a host")
    }

    /// Returns the process id.
    pub fn pid(&self) -> u32 {
        let process = self.process.as_ref().expect("the node is running");
        process.id()
    }

    /// Returns the disk of the node. Panics outside the lab.
    pub fn disk(&self) -> &Disk {
        self.disk.as_ref().expect("the node has its own disk")
    }

    /// Simulates a power loss: kills the process and loses unsynced data. Call [`Disk::power_on`]
    /// before the next start.
    pub fn lose_power(&mut self) {
        // Pause the process first, so that it cannot notice and report the failing disk.
        self.pause();
        self.disk().cut_power();
        self.kill9();
    }

    /// Makes the disk read-only at a moment when no thread of the process is using it.
    pub async fn turn_disk_read_only(&self) {
        self.pause();
        wait::until("all threads have stopped", STOP_MAX, async || {
            self.threads_are('T').then_some(())
        })
        .await;
        self.disk().turn_read_only();
        self.resume();
    }

    /// Returns true if a thread of the process is blocked by the disk (state D).
    pub fn waits_for_disk(&self) -> bool {
        self.thread_states().contains(&'D')
    }

    fn threads_are(&self, state: char) -> bool {
        self.thread_states().iter().all(|is| *is == state)
    }

    /// Returns the states of all threads.
    fn thread_states(&self) -> Vec<char> {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.pid()));
        let threads = threads.expect("the process is running").flatten();
        let stats = threads.filter_map(|thread| {
            // Ignore threads that have ended.
            std::fs::read_to_string(thread.path().join("stat")).ok()
        });
        // The process name may contain any character, but it ends at the last parenthesis.
        let state = |stat: String| stat.rsplit(')').next()?.trim_start().chars().next();
        stats.filter_map(state).collect()
    }

    /// Returns the URL for clients.
    pub fn url(&self) -> String {
        let tls = self.variable("DUET_HTTP_TLS_CERT").is_some();
        format!("{}://{}", if tls { "https" } else { "http" }, self.http)
    }

    /// Returns the certificate authorities that clients trust (PEM), or none without TLS.
    pub fn authorities(&self) -> Option<Vec<u8>> {
        let path = self.variable("DUET_CACERT")?;
        Some(std::fs::read(path).expect("the certificate authorities are readable"))
    }

    /// Sets or removes an environment variable, which takes effect at the next start.
    pub fn set_variable(&mut self, name: &str, value: Option<&str>) {
        self.env.retain(|(known, _)| known != name);
        if let Some(value) = value {
            self.env.push((name.to_owned(), value.to_owned()));
        }
    }

    fn variable(&self, wanted: &str) -> Option<&str> {
        let found = self.env.iter().find(|(name, _)| name == wanted);
        found.map(|(_, value)| value.as_str())
    }

    /// Returns the data directory.
    pub fn data_dir(&self) -> PathBuf {
        let disk = self.disk.as_ref().map(Disk::path);
        disk.unwrap_or(&self.directory).join("data")
    }

    /// Returns the log file. It contains the output of all processes that were started for this
    /// node.
    pub fn log(&self) -> PathBuf {
        self.directory.join("log")
    }

    /// Changes an environment variable, which takes effect at the next start.
    pub fn set(&mut self, name: &str, value: &str) {
        self.env.retain(|(known, _)| known != name);
        self.env.push((name.to_owned(), value.to_owned()));
    }

    /// Allows ERROR lines of this node that contain this text.
    pub fn expect_errors(&mut self, part: &str) {
        self.expected_errors.push(part.to_owned());
    }

    /// Allows ERROR lines that contain the text `says`, which describes a storage failure, and
    /// those that follow from the failure.
    pub fn expect_failure(&mut self, says: &str) {
        for part in [says].iter().chain(&FOLLOW_UP_ERRORS) {
            self.expect_errors(part);
        }
    }

    /// Returns the unexpected errors in the node's log. Lines that contain one of `expected` are
    /// allowed.
    pub fn unexpected_lines(&self, expected: &[String]) -> Vec<String> {
        logs::unexpected_lines(&self.log(), &[expected, &self.expected_errors].concat())
    }

    /// Returns the last line of the log. If the node has failed, this line says why.
    pub fn last_log_line(&self) -> String {
        logs::tail(&self.log(), 1)
    }

    /// Returns the command that starts the node, with the flags that every node needs.
    pub fn command(&self) -> Command {
        // `nsenter` replaces itself with the node, so its process id becomes that of the node.
        let server = self.server.clone().unwrap_or_else(binary::duet);
        let mut command = match &self.namespace {
            None => Command::new(server),
            Some(file) => {
                let mut command = Command::new("nsenter");
                command.arg(format!("--net={file}")).arg(server);
                command
            }
        };
        binary::forget_settings(&mut command);
        command
            .arg("serve")
            .arg("--data-dir")
            .arg(self.data_dir())
            .args(["--http", &self.http.to_string()])
            .args(self.rpc_flags())
            .args(["--log-format", "json"])
            .env("DUET_PG", self.pg.to_string())
            // The nodes of the lab listen beyond loopback.
            .envs(self.namespace.iter().map(|_| ("DUET_WITHOUT_TLS", "http,rpc")))
            // The memory that tests measure must not depend on the machine.
            .env("DUET_CACHE_BYTES", (128 << 20).to_string())
            .envs(self.env.iter().map(|(name, value)| (name, value)))
            .envs(self.clock.iter().flat_map(Clock::env))
            .stdin(Stdio::null());
        command
    }

    fn rpc_flags(&self) -> Vec<String> {
        let reached = self.rpc.to_string();
        match &self.seat {
            None => vec!["--rpc".into(), reached],
            Some(seat) => {
                let listens = seat.listens().to_string();
                vec!["--rpc".into(), listens, "--advertise-rpc".into(), reached]
            }
        }
    }

    /// Starts the process with additional flags and returns immediately.
    pub fn spawn(&mut self, flags: &[String]) {
        assert!(!self.is_running(), "{} is already running", self.url());
        let log = File::options().create(true).append(true).open(self.log());
        let log = log.expect("the temporary directory is writable");
        let stdout = log.try_clone().expect("a file handle can be copied");
        let process = self
            .command()
            .args(flags)
            .stdout(stdout)
            .stderr(log)
            .spawn();
        let process = process.expect("the tested binary starts");
        if let Some(seat) = &self.seat {
            seat.take(process.id());
        }
        self.process = Some(process);
    }

    /// Waits until the node is ready. Panics if it ends before that.
    pub async fn ready(&mut self) {
        if let Some(status) = self.ready_or_ended().await {
            let last = logs::tail(&self.log(), LOG_LINES);
            panic!("a node exited with {status}\n{last}");
        }
    }

    /// Waits until the node is ready or has ended. Returns the exit status if it has ended.
    pub async fn ready_or_ended(&mut self) -> Option<ExitStatus> {
        self.ready_or_ended_or(|| false).await
    }

    /// Like [`Node::ready_or_ended`], but also stops waiting when `is_enough` returns true.
    pub async fn ready_or_ended_or(&mut self, is_enough: impl Fn() -> bool) -> Option<ExitStatus> {
        let url = format!("{}/ready", self.url());
        let http = http::client_trusting(self.authorities().as_deref());
        let log = self.log();
        let process = &mut self.process;
        wait::until(
            &format!("{url} is 200\n{}", log.display()),
            START_MAX,
            async || {
                if let Some(status) = process.as_mut().and_then(ended) {
                    return Some(Some(status));
                }
                if is_enough() {
                    return Some(None);
                }
                let answer = http
                    .get(&url)
                    .timeout(Duration::from_secs(2))
                    .send()
                    .await
                    .ok()?;
                (answer.status() == 200).then_some(None)
            },
        )
        .await
    }

    /// Returns true if the process is running.
    pub fn is_running(&mut self) -> bool {
        self.process
            .as_mut()
            .is_some_and(|process| ended(process).is_none())
    }

    /// Kills the process with SIGKILL.
    pub fn kill9(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().expect("a child can be killed");
            process.wait().expect("a child can be waited for");
        }
    }

    /// Sends SIGTERM and waits until the process has ended.
    pub async fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        self.ends(STOP_MAX).await
    }

    /// Waits until the process ends by itself.
    pub async fn ends(&mut self, limit: Duration) -> ExitStatus {
        // Keep the process here until it has ended, so that a failing test still kills it.
        let process = self.process.as_mut().expect("the node was started");
        let status = wait::until("the node stops by itself", limit, async || ended(process)).await;
        self.process = None;
        status
    }

    /// Gives a stopped node new ports, as if it had moved to another machine.
    pub fn move_away(&mut self) {
        assert!(!self.is_running(), "{} is still running", self.url());
        assert!(self.seat.is_none(), "a node behind a relay cannot move");
        self.http = ports::free();
        self.rpc = ports::free();
    }

    /// Deletes the data of a stopped node.
    pub fn lose_data(&mut self) {
        assert!(!self.is_running(), "{} is still running", self.url());
        std::fs::remove_dir_all(self.data_dir()).expect("the temporary directory can be removed");
    }

    /// Pauses the process with SIGSTOP, and waits until all its threads have stopped. One that
    /// waits for a stalled disk cannot stop, so the wait ends after a second.
    pub fn pause(&self) {
        self.signal(Signal::STOP);
        let pid = Pid::from_child(self.process.as_ref().expect("the node is running"));
        let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        let since = Instant::now();
        while matches!(waitid(WaitId::Pid(pid), options), Ok(None)) && since.elapsed().as_secs() < 1
        {
            std::thread::yield_now();
        }
    }

    /// Sends SIGHUP, so that the process reads its certificates again.
    pub fn reload(&self) {
        self.signal(Signal::HUP);
    }

    /// Continues a paused process.
    pub fn resume(&self) {
        self.signal(Signal::CONT);
    }

    fn signal(&self, signal: Signal) {
        let process = self.process.as_ref().expect("the node is running");
        kill_process(Pid::from_child(process), signal).expect("the process can receive signals");
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(process) = &mut self.process {
            // An error means that the process has already ended.
            let _: io::Result<()> = process.kill();
            let _: io::Result<ExitStatus> = process.wait();
        }
    }
}

fn ended(process: &mut Child) -> Option<ExitStatus> {
    process
        .try_wait()
        .expect("the state of the process is known")
}
