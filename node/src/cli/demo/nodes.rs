//! The three server processes of the demo.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use api::cluster::{ClusterStatus, MemberRole};
use client::Client;
use tokio::process::Child;
use tokio::time::{Instant, sleep};
use ulid::Ulid;

use super::screen::Screen;
use crate::cli::error::CliError;
use crate::cli::local;

const COUNT: usize = 3;
/// Longest time for a node to start, join or catch up.
const START_MAX: Duration = Duration::from_secs(40);
/// Interval between two status requests.
const POLL: Duration = Duration::from_millis(50);
/// Ports of the nodes. They are below the range that systems use for outgoing connections, so no
/// client can take the port of a killed node before it restarts.
const PORTS: std::ops::Range<u16> = 10_000..32_000;
/// Number of ports to try.
const PORT_TRIES: usize = 200;

/// Three nodes with a common temporary directory.
pub struct Nodes {
    directory: PathBuf,
    nodes: Vec<Node>,
    root_password: String,
    cluster_secret: String,
}

struct Node {
    http: SocketAddr,
    rpc: SocketAddr,
    process: Option<Child>,
}

impl Nodes {
    /// Creates the directory and selects free ports, without starting the nodes.
    pub fn prepare() -> Result<Nodes, CliError> {
        let directory = std::env::temp_dir().join(format!("duet-demo-{}", Ulid::generate()));
        fs::create_dir(&directory).map_err(|source| CliError::File {
            path: directory.clone(),
            source,
        })?;
        let addresses = free_addresses(2 * COUNT)?;
        let nodes = addresses
            .as_chunks::<2>()
            .0
            .iter()
            .map(|pair| Node {
                http: pair[0],
                rpc: pair[1],
                process: None,
            })
            .collect();
        Ok(Nodes {
            directory,
            nodes,
            root_password: Ulid::generate().to_string(),
            cluster_secret: Ulid::generate().to_string(),
        })
    }

    pub fn len(&self) -> usize {
        self.nodes.len()
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    pub fn root_password(&self) -> &str {
        &self.root_password
    }

    /// Returns a client that knows all nodes.
    pub fn client(&self, user: &str, password: &str) -> Result<Client, CliError> {
        let urls = self.nodes.iter().map(Node::url);
        Ok(Client::builder()
            .urls(urls)
            .credentials(user, password)
            .build()?)
    }

    /// Starts the first node, which bootstraps the cluster, then the others, which join it.
    pub async fn start(&mut self, screen: &Screen) -> Result<(), CliError> {
        self.spawn(0, &["--bootstrap".into()])?;
        self.wait_until_ready(0).await?;
        screen.event(&format!(
            "node 1 at {} bootstrapped a cluster",
            self.nodes[0].url()
        ));
        let join = ["--join".to_owned(), self.nodes[0].rpc.to_string()];
        for node in 1..COUNT {
            // Start them one after the other, so that their node ids match the numbers shown here.
            self.spawn(node, &join)?;
            self.wait_until_ready(node).await?;
            screen.event(&format!(
                "node {} at {} joined it",
                node + 1,
                self.nodes[node].url()
            ));
        }
        Ok(())
    }

    /// Waits until all nodes are voters. They become voters by themselves when they have caught up.
    pub async fn wait_for_voters(&self, root: &Client, screen: &Screen) -> Result<(), CliError> {
        let deadline = Instant::now() + START_MAX;
        loop {
            let status = root.cluster_status().await?.body;
            let votes = |role| matches!(role, MemberRole::Leader | MemberRole::Follower);
            let voters = status
                .members
                .iter()
                .filter(|member| votes(member.role))
                .count();
            if voters == COUNT && status.leader().is_some() {
                screen.event("all three nodes are voters, so any one of them may fail");
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(CliError::Demo(format!(
                    "only {voters} of {COUNT} nodes became voters"
                )));
            }
            // Poll, because the server sends no event when a membership change ends.
            sleep(POLL).await;
        }
    }

    /// Returns the position of the leader among the nodes, from 0.
    pub async fn leader(&self, root: &Client) -> Result<usize, CliError> {
        let status: ClusterStatus = root.cluster_status().await?.body;
        let leader = status
            .leader()
            .map(|member| address(&member.http).to_owned());
        self.nodes
            .iter()
            .position(|node| leader.as_deref() == Some(&node.http.to_string()))
            .ok_or_else(|| CliError::Demo(format!("the leader {leader:?} is not one of the nodes")))
    }

    /// Kills a node with SIGKILL, so that it cannot write or send anything more.
    pub async fn kill(&mut self, node: usize, screen: &Screen) -> Result<(), CliError> {
        if let Some(mut process) = self.nodes[node].process.take() {
            process.kill().await?;
        }
        screen.event(&format!("killed node {}, the leader", node + 1));
        Ok(())
    }

    /// Restarts a node with its old data, from which it knows its cluster.
    pub async fn restart(&mut self, node: usize, screen: &Screen) -> Result<(), CliError> {
        self.spawn(node, &[])?;
        self.wait_until_ready(node).await?;
        screen.event(&format!("restarted node {} with its old data", node + 1));
        Ok(())
    }

    fn spawn(&mut self, node: usize, extra: &[String]) -> Result<(), CliError> {
        let log = self.log_path(node);
        let file = |path: &Path| File::options().create(true).append(true).open(path);
        let stderr = file(&log).map_err(|source| CliError::File {
            path: log.clone(),
            source,
        })?;
        let process = local::serve_command()?
            .arg("--data-dir")
            .arg(self.directory.join(format!("node-{}", node + 1)))
            .args(["--http", &self.nodes[node].http.to_string()])
            .args(["--rpc", &self.nodes[node].rpc.to_string()])
            .args(extra)
            .env("DUET_ROOT_PASSWORD", &self.root_password)
            .env("DUET_CLUSTER_SECRET", &self.cluster_secret)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(stderr)
            // In its own process group the node does not receive Ctrl-C. The demo stops it.
            .process_group(0)
            .spawn()?;
        self.nodes[node].process = Some(process);
        Ok(())
    }

    async fn wait_until_ready(&mut self, node: usize) -> Result<(), CliError> {
        let client = Client::builder()
            .url(self.nodes[node].url())
            .rounds(1)
            .build()?;
        let deadline = Instant::now() + START_MAX;
        while client.ready().await.is_err() {
            let ended = match &mut self.nodes[node].process {
                Some(process) => process.try_wait()?,
                None => None,
            };
            if let Some(status) = ended {
                return Err(self.failed(node, &format!("exited with {status}")));
            }
            if Instant::now() > deadline {
                return Err(self.failed(node, "did not become ready"));
            }
            // Poll, because the process sends no event when it becomes ready.
            sleep(POLL).await;
        }
        Ok(())
    }

    fn failed(&self, node: usize, what: &str) -> CliError {
        let last = local::end_of_log(&self.log_path(node));
        CliError::Demo(format!("node {} {what}\n{last}", node + 1))
    }

    fn log_path(&self, node: usize) -> PathBuf {
        self.directory.join(format!("node-{}.log", node + 1))
    }

    /// Leaves the nodes running and prints how to use and stop them.
    pub fn keep(mut self) {
        println!("\nThe cluster is still running:");
        let mut ids = Vec::new();
        for (number, node) in self.nodes.iter_mut().enumerate() {
            println!("  node {}   {}", number + 1, node.url());
            if let Some(process) = node.process.take() {
                ids.extend(process.id().map(|id| id.to_string()));
            }
        }
        println!("  user root, password {}", self.root_password);
        println!(
            "  users user_123, bob and agent, password {}",
            super::flow::PASSWORD
        );
        let directory = self.directory.display();
        println!(
            "Try:   duet sql --url {} --password {}",
            self.nodes[0].url(),
            self.root_password
        );
        println!("Stop:  kill {} && rm -r {directory}", ids.join(" "));
    }

    /// Kills the processes and waits for them. Keeps data and logs.
    pub async fn stop(&mut self) {
        for node in &mut self.nodes {
            if let Some(mut process) = node.process.take() {
                // An error means that the process has already ended.
                let _ = process.kill().await;
            }
        }
    }

    /// Kills the processes and removes data and logs.
    pub async fn remove(mut self) -> Result<(), CliError> {
        self.stop().await;
        fs::remove_dir_all(&self.directory).map_err(|source| CliError::File {
            path: self.directory.clone(),
            source,
        })
    }
}

impl Drop for Nodes {
    /// Kills the processes if the demo panics.
    fn drop(&mut self) {
        for process in self
            .nodes
            .iter_mut()
            .filter_map(|node| node.process.as_mut())
        {
            // An error means that the process has already ended.
            let _ = process.start_kill();
        }
    }
}

impl Node {
    fn url(&self) -> String {
        format!("http://{}", self.http)
    }
}

/// Returns the host and port of a URL.
fn address(url: &str) -> &str {
    url.trim_start_matches("http://").trim_end_matches('/')
}

/// Returns unused loopback addresses. All ports stay open until the last one is found, so that they
/// differ.
fn free_addresses(count: usize) -> Result<Vec<SocketAddr>, CliError> {
    let mut held = Vec::new();
    for _ in 0..PORT_TRIES {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, rand::random_range(PORTS)));
        held.extend(TcpListener::bind(address));
        if held.len() == count {
            let addresses = held.iter().map(TcpListener::local_addr);
            return Ok(addresses.collect::<io::Result<_>>()?);
        }
    }
    Err(CliError::Demo(format!(
        "cannot find {count} free ports in {PORTS:?}"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn free_addresses_differ() {
        let mut addresses = free_addresses(8).unwrap();
        addresses.sort();
        addresses.dedup();
        assert_eq!(addresses.len(), 8);
    }

    #[test]
    fn a_members_url_is_compared_by_its_address() {
        for url in [
            "http://127.0.0.1:80",
            "http://127.0.0.1:80/",
            "127.0.0.1:80",
        ] {
            assert_eq!(address(url), "127.0.0.1:80");
        }
    }
}
