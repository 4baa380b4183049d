//! Starts a cluster of several nodes, and checks their logs at the end of a test.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use tempfile::TempDir;

use crate::bucket::Bucket;
use crate::lab::{Namespaces, Network, Proxy, Relays};
use crate::node::Node;
use crate::{Api, Metrics, ROOT_PASSWORD, User, wait};

/// Free space in bytes below which a node outside the lab reports a full disk. It is small, so that
/// these tests do not depend on the machine's free space.
const SMALL_RESERVE_BYTES: &str = "67108864";
/// Makes nodes hash passwords at the real cost. Those of tests otherwise use the lowest.
pub const REAL_HASHES: (&str, &str) = ("DUET_TEST_CHEAP_HASHES", "0");
/// Longest time until all nodes are voters and know their leader.
const JOIN_MAX: Duration = Duration::from_secs(60);
/// Time limit for a command that waits for a node to join.
const COMMAND_MAX: Duration = Duration::from_secs(120);
/// Time after which a test panics if there is no leader. Tests that check how fast a leader is
/// elected have their own limits.
const ELECTION_MAX: Duration = Duration::from_secs(30);

/// A running cluster. Dropping it stops the processes and checks their logs. A failed test keeps
/// data and logs.
#[derive(Debug)]
pub struct Cluster {
    nodes: Vec<Node>,
    /// Network namespaces in the lab. Declared after the nodes, so that they are dropped later.
    namespaces: Option<Namespaces>,
    /// Relays between the nodes. Declared after the nodes, so that they are dropped later.
    relays: Option<Relays>,
    /// Size of each node's disk in the lab, in MiB.
    disk_mib: u32,
    /// Proxies between clients and nodes.
    proxies: Vec<Proxy>,
    bucket: Option<Arc<Bucket>>,
    /// Nodes that were removed from the cluster. Their logs are checked too.
    former: Vec<Node>,
    env: Vec<(String, String)>,
    /// Server program of nodes that join. None if it is the build under test.
    server: Option<PathBuf>,
    directory: Option<TempDir>,
    expected_errors: Vec<String>,
}

impl Cluster {
    /// Starts a cluster for one test, with the default configuration.
    pub async fn start(nodes: usize) -> Cluster {
        Cluster::start_with(nodes, &[]).await
    }

    /// Starts a cluster for one test, with additional environment variables.
    pub async fn start_with(nodes: usize, env: &[(&str, &str)]) -> Cluster {
        let mut cluster = Cluster::describe(nodes, env);
        cluster.bootstrap().await;
        cluster
    }

    /// Starts a cluster in the lab. Each node has its own network and a disk of `disk_mib` MiB.
    pub async fn start_in_lab(nodes: u8, disk_mib: u32, env: &[(&str, &str)]) -> Cluster {
        let mut cluster = Cluster::describe_in_lab(nodes, disk_mib, env);
        cluster.bootstrap().await;
        cluster
    }

    /// Creates a cluster in the lab, as [`Cluster::start_in_lab`] does, without starting it.
    pub fn describe_in_lab(nodes: u8, disk_mib: u32, env: &[(&str, &str)]) -> Cluster {
        let mut cluster = Cluster::describe(0, &[]);
        // Reserve one more network namespace for a node that joins later.
        let network = Namespaces::new(nodes + 1);
        let env = environment(env);
        cluster.nodes = (0..nodes)
            .map(|host| Node::in_lab(cluster.directory(), &network, host, disk_mib, env.clone()))
            .collect();
        cluster.env = env;
        cluster.disk_mib = disk_mib;
        cluster.namespaces = Some(network);
        cluster
    }

    /// Starts a cluster with relays between its nodes, so that its network can be broken without
    /// root.
    pub async fn start_with_relays(nodes: u8, env: &[(&str, &str)]) -> Cluster {
        let mut cluster = Cluster::describe_with_relays(nodes, env);
        cluster.bootstrap().await;
        cluster
    }

    /// Creates a cluster with relays between its nodes, without starting it.
    pub fn describe_with_relays(nodes: u8, env: &[(&str, &str)]) -> Cluster {
        let mut cluster = Cluster::describe(0, env);
        // Reserve one more relay for a node that joins later.
        let relays = Relays::new(nodes + 1);
        let (directory, env) = (cluster.directory(), &cluster.env);
        cluster.nodes = (0..nodes)
            .map(|host| Node::behind_relay(directory, relays.seat(host), env.clone()))
            .collect();
        cluster.relays = Some(relays);
        cluster
    }

    /// Sets the server program for the next starts of all nodes, including those that join later.
    pub fn set_server(&mut self, server: PathBuf) {
        self.server = Some(server);
        for node in &mut self.nodes {
            node.set_server(self.server.clone());
        }
    }

    /// Gives every node its own wall clock, which takes effect at its next start.
    pub fn give_clocks(&mut self) {
        for node in &mut self.nodes {
            node.give_clock();
        }
    }

    /// Gives the endpoint and the keys of a bucket to commands, and to nodes at their next start.
    pub fn give_bucket(&mut self, bucket: Arc<Bucket>) {
        for (name, value) in bucket.endpoint.env() {
            self.env.push((name.to_owned(), value.to_owned()));
            for node in &mut self.nodes {
                node.set(name, value);
            }
        }
        self.bucket = Some(bucket);
    }

    /// Returns the bucket, if the cluster was given one.
    pub fn bucket(&self) -> Option<Arc<Bucket>> {
        self.bucket.clone()
    }

    /// Starts a proxy between clients and each node, which can drop responses.
    pub async fn open_proxies(&mut self) {
        for node in &self.nodes {
            let door = Proxy::before(node.http).await;
            self.proxies.push(door.expect("a loopback port is free"));
        }
    }

    /// Returns the proxies in the order of the nodes, or none if there are no proxies.
    pub fn proxies(&self) -> &[Proxy] {
        &self.proxies
    }

    /// Returns a client like [`Cluster::client`] that uses the proxies, if there are any.
    pub fn client_via_proxies(&self) -> client::Client {
        if self.proxies.is_empty() {
            return self.client();
        }
        let url = |door: &Proxy| format!("http://{}", door.address());
        client::Client::builder()
            .urls(self.proxies.iter().map(url))
            .credentials("root", ROOT_PASSWORD)
            .build()
            .expect("the client's settings are valid")
    }

    /// Returns the network between the nodes. Panics without the lab or relays.
    pub fn network(&self) -> &dyn Network {
        match (&self.namespaces, &self.relays) {
            (Some(namespaces), _) => namespaces,
            (None, Some(relays)) => relays,
            (None, None) => panic!("this cluster has neither the lab nor relays"),
        }
    }

    /// Returns the network of the lab, which can also lose packets.
    pub fn packets(&self) -> &Namespaces {
        self.namespaces
            .as_ref()
            .expect("only a cluster in the lab can lose packets")
    }

    /// Bootstraps the cluster with the first node and lets the others join. Returns when all are
    /// voters.
    pub async fn bootstrap(&mut self) {
        self.nodes[0].spawn(&["--bootstrap".into()]);
        self.nodes[0].ready().await;
        let join = ["--join".to_owned(), self.nodes[0].rpc.to_string()];
        for node in &mut self.nodes[1..] {
            node.spawn(&join);
        }
        for node in &mut self.nodes[1..] {
            node.ready().await;
        }
        self.wait_for_voters(self.nodes.len()).await;
        if self.nodes.len() > 1 {
            self.wait_for_last_change().await;
        }
    }

    /// A node votes as soon as its promotion begins. Until that ends, the earlier voters need a
    /// quorum too, so a test must not stop one. Promoting a voter only waits for that end.
    async fn wait_for_last_change(&self) {
        let client = self.client();
        wait::until("the membership is final", JOIN_MAX, async || {
            let leader = client.cluster_status().await.ok()?.leader_id?;
            client.promote_member(leader).await.ok().map(drop)
        })
        .await;
    }

    /// Creates a cluster without starting its nodes.
    pub fn describe(nodes: usize, env: &[(&str, &str)]) -> Cluster {
        let directory = tempfile::Builder::new().prefix("duet-test-").tempdir();
        let directory = directory.expect("the temporary directory is writable");
        let reserve = ("DUET_DISK_RESERVE_BYTES", SMALL_RESERVE_BYTES);
        let all = environment(&[&[reserve], env].concat());
        let nodes = (1..=nodes)
            .map(|number| Node::new(directory.path(), &format!("node-{number}"), all.clone()))
            .collect();
        Cluster {
            nodes,
            namespaces: None,
            relays: None,
            disk_mib: 0,
            proxies: Vec::new(),
            bucket: None,
            former: Vec::new(),
            env: all,
            server: None,
            directory: Some(directory),
            expected_errors: Vec::new(),
        }
    }

    /// Returns the nodes.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Returns the nodes, for example to stop or restart one.
    pub fn nodes_mut(&mut self) -> &mut [Node] {
        &mut self.nodes
    }

    /// Starts another node, which joins the cluster through the node `through`. Returns its
    /// position in [`Cluster::nodes`] when it is ready.
    pub async fn grow(&mut self, through: usize) -> usize {
        let place = self.invite(through, &[]);
        self.nodes[place].ready().await;
        place
    }

    /// Starts another node with additional flags and returns immediately. In the lab or with
    /// relays, the new node gets the addresses of the node that [`Cluster::forget`] removed last,
    /// but not its data.
    pub fn invite(&mut self, through: usize, flags: &[&str]) -> usize {
        let place = self.nodes.len();
        let name = format!("node-{}", place + self.former.len() + 1);
        let env = self.env.clone();
        let host = u8::try_from(place).expect("the number of nodes is small");
        let in_network = self.namespaces.is_some() || self.relays.is_some();
        let mut node = if let Some(mut former) = self.former.pop_if(|_| in_network) {
            former.lose_data();
            former
        } else if let Some(network) = &self.namespaces {
            Node::in_lab(self.directory(), network, host, self.disk_mib, env)
        } else if let Some(relays) = &self.relays {
            Node::behind_relay(self.directory(), relays.seat(host), env)
        } else {
            Node::new(self.directory(), &name, env)
        };
        node.set_server(self.server.clone());
        if self.nodes.iter().any(Node::has_clock) {
            node.give_clock();
        }
        let flags = flags.iter().map(|flag| (*flag).to_owned());
        let join = ["--join".to_owned(), self.nodes[through].rpc.to_string()];
        node.spawn(&join.into_iter().chain(flags).collect::<Vec<_>>());
        self.nodes.push(node);
        place
    }

    /// Replaces a stopped node, whose id is `old`, with a new node on the same machine, as an
    /// operator would do it with `duet cluster replace`. Returns when all nodes are voters.
    pub async fn replace(&mut self, which: usize, old: u64) {
        let through = (which + 1) % self.nodes.len();
        let join = ["--join".to_owned(), self.nodes[through].rpc.to_string()];
        let node = &mut self.nodes[which];
        node.lose_data();
        node.spawn(&join);
        let old = old.to_string();
        let replaced = self.duet(&["cluster", "replace", &old, "--yes"]).await;
        assert!(replaced.status.success(), "{replaced:?}");
        self.nodes[which].ready().await;
        self.wait_for_voters(self.nodes.len()).await;
    }

    /// Takes a node out of [`Cluster::nodes`] after it was removed from the cluster, so that
    /// clients do not use it any more.
    pub fn forget(&mut self, which: usize) -> &mut Node {
        let node = self.nodes.remove(which);
        self.former.push(node);
        self.former.last_mut().expect("the node was just added")
    }

    /// Puts the node that [`Cluster::forget`] took last at the end of [`Cluster::nodes`], and
    /// returns its position.
    pub fn recall(&mut self) -> usize {
        let node = self.former.pop().expect("a node was forgotten");
        self.nodes.push(node);
        self.nodes.len() - 1
    }

    /// Returns the node ids in the order of the nodes.
    pub async fn ids(&mut self) -> Vec<u64> {
        let leader = self.leader().await;
        let status = self.client().pinned_to(leader).cluster_status().await;
        let status = status.expect("the leader responds");
        let id = |node: &Node| {
            let mut members = status.members.iter();
            let member = members.find(|member| member.rpc == node.rpc.to_string());
            member.map_or(0, |member| member.node_id)
        };
        self.nodes.iter().map(id).collect()
    }

    /// Returns the URLs of all nodes.
    pub fn urls(&self) -> Vec<String> {
        self.nodes.iter().map(Node::url).collect()
    }

    /// Returns the certificate authorities that clients trust, or none without TLS.
    fn authorities(&self) -> Option<Vec<u8>> {
        self.nodes.first().and_then(Node::authorities)
    }

    /// Returns the directory of data and logs.
    pub fn directory(&self) -> &Path {
        self.directory
            .as_ref()
            .expect("the directory exists until the end")
            .path()
    }

    /// Allows ERROR lines that contain this text.
    pub fn expect_errors(&mut self, part: &str) {
        self.expected_errors.push(part.to_owned());
    }

    /// Returns an HTTP client that uses all nodes in turn.
    pub fn api(&self) -> Arc<Api> {
        Arc::new(Api::trusting(self.urls(), self.authorities().as_deref()))
    }

    /// Logs in as `root`. The requests of this user go to all nodes in turn.
    pub async fn root(&self) -> User {
        User::login(self.api(), "root", ROOT_PASSWORD).await
    }

    /// Returns the metrics of a node, which must respond.
    pub async fn metrics(&self, node: usize) -> Metrics {
        let url = self.nodes[node].url();
        let metrics = Metrics::of(&self.api(), &url).await;
        metrics.unwrap_or_else(|| panic!("{url} does not respond"))
    }

    /// Returns a client of the `client` crate, logged in as `root`.
    pub fn client(&self) -> client::Client {
        let built = self.client_builder().build();
        built.expect("the client's settings are valid")
    }

    /// Returns a client like [`Cluster::client`] with this deadline for its requests.
    pub fn client_with_deadline(&self, deadline: Duration) -> client::Client {
        let built = self.client_builder().request_timeout(deadline).build();
        built.expect("the client's settings are valid")
    }

    fn client_builder(&self) -> client::Builder {
        let mut builder = client::Client::builder().urls(self.urls());
        if let Some(authorities) = self.authorities() {
            builder = builder.authorities(authorities);
        }
        builder.credentials("root", ROOT_PASSWORD)
    }

    /// Returns a client like [`Cluster::client`] that prefers the node `first`.
    pub fn client_from(&self, first: usize) -> client::Client {
        let mut urls = self.urls();
        let count = urls.len();
        urls.rotate_left(first % count);
        let builder = client::Client::builder().urls(urls);
        builder
            .credentials("root", ROOT_PASSWORD)
            .build()
            .expect("the client's settings are valid")
    }

    /// Runs `duet` as `root` on this cluster and returns its output.
    pub async fn duet(&self, args: &[&str]) -> std::process::Output {
        self.duet_with(args, &[]).await
    }

    /// Runs `duet` as `root` on this cluster. It must succeed. Returns its standard output.
    pub async fn duet_ok(&self, args: &[&str]) -> String {
        let output = self.duet(args).await;
        assert!(output.status.success(), "{args:?}: {output:?}");
        String::from_utf8(output.stdout).expect("the output is UTF-8")
    }

    /// Runs `duet` with additional environment variables.
    pub async fn duet_with(&self, args: &[&str], env: &[(&str, &str)]) -> std::process::Output {
        let mut command = self.duet_command(args);
        command.envs(env.iter().copied());
        let ended = tokio::time::timeout(COMMAND_MAX, command.output()).await;
        ended
            .unwrap_or_else(|_| panic!("duet {args:?} did not end within {COMMAND_MAX:?}"))
            .expect("the tested binary starts")
    }

    /// Returns the command that runs `duet` as `root` on this cluster.
    pub fn duet_command(&self, args: &[&str]) -> tokio::process::Command {
        let mut command = tokio::process::Command::new(crate::binary::duet());
        crate::binary::forget_settings(command.as_std_mut());
        command
            .args(args)
            .envs(self.bucket.iter().flat_map(|bucket| bucket.endpoint.env()))
            .env("DUET_URL", self.urls().join(","))
            .env("DUET_USER", "root")
            .env("DUET_PASSWORD", ROOT_PASSWORD)
            .envs(
                self.env
                    .iter()
                    .filter(|(name, _)| name == "DUET_CACERT")
                    .cloned(),
            )
            .stdin(std::process::Stdio::null())
            .kill_on_drop(true);
        command
    }

    /// Waits until there are `count` voters and a leader.
    pub async fn wait_for_voters(&self, count: usize) {
        let client = self.client();
        wait::until(&format!("{count} nodes vote"), JOIN_MAX, async || {
            use client::api::cluster::MemberRole::{Follower, Leader};
            let status = client.cluster_status().await.ok()?;
            let members = status.members.iter();
            let voters = members
                .filter(|member| matches!(member.role, Leader | Follower))
                .count();
            (voters == count && status.leader().is_some()).then_some(())
        })
        .await;
    }

    /// Waits until the running nodes know a leader, and returns its position in [`Cluster::nodes`].
    pub async fn leader(&mut self) -> usize {
        let running: Vec<usize> = (0..self.nodes.len())
            .filter(|node| self.nodes[*node].is_running())
            .collect();
        let asked = running.first().copied().expect("a node runs");
        let client = self.client().pinned_to(asked);
        let nodes = &self.nodes;
        wait::until("a node leads", ELECTION_MAX, async || {
            let status = client.cluster_status().await.ok()?;
            let http = status.leader()?.http.clone();
            let leads = |node: &Node| http.trim_end_matches('/').ends_with(&node.http.to_string());
            nodes
                .iter()
                .position(leads)
                .filter(|leader| running.contains(leader))
        })
        .await
    }

    /// Restarts nodes with their data, all at once, and waits until each is ready.
    pub async fn restart(&mut self, which: &[usize]) {
        for node in which {
            self.nodes[*node].spawn(&[]);
        }
        for node in which {
            self.nodes[*node].ready().await;
        }
    }

    /// Makes these nodes lose power at the same moment, and with it all unsynced data. Afterwards
    /// their disks work again, and their processes are stopped.
    pub async fn lose_power(&mut self, which: &[usize]) {
        // The node may still log an error of the failed disk before its process has ended.
        self.expect_errors("Input/output error");
        std::thread::scope(|scope| {
            for (number, node) in self.nodes.iter_mut().enumerate() {
                if which.contains(&number) {
                    scope.spawn(|| node.lose_power());
                }
            }
        });
        for node in which {
            self.nodes[*node].disk().power_on().await;
        }
    }

    /// Kills all nodes at the same moment.
    pub fn kill_all(&mut self) {
        std::thread::scope(|scope| {
            for node in self.nodes.iter_mut().chain(&mut self.former) {
                scope.spawn(|| node.kill9());
            }
        });
    }

    /// Sends the same local read to each node after it has applied the log up to `index`. Asserts
    /// that all responses are identical, and returns one.
    pub async fn same_everywhere(&self, user: &User, index: u64, ask: &Ask) -> Value {
        let mut first: Option<String> = None;
        for (number, url) in self.urls().iter().enumerate() {
            let min_index = index.to_string();
            let headers = [
                ("Duet-Consistency", "local"),
                ("Duet-Min-Index", min_index.as_str()),
            ];
            let text = match ask {
                Ask::Rows(sql) => {
                    let reply = user.sql_on(url, sql, &headers).await;
                    reply.results()[0]["rows"].to_string()
                }
                Ask::Messages { topic, partition } => {
                    let messages = user.all_messages(url, topic, *partition, &headers).await;
                    Value::from(messages).to_string()
                }
            };
            match &first {
                None => first = Some(text),
                Some(first) => assert_eq!(*first, text, "node {} differs", number + 1),
            }
        }
        let text = first.expect("the cluster has nodes");
        serde_json::from_str(&text).expect("the text is valid JSON")
    }

    /// Stops all nodes and returns the errors in their logs. Keeps data and logs if there are
    /// errors or `keep` is true.
    pub fn end(mut self, keep: bool) -> Vec<String> {
        self.kill_all();
        let unexpected_lines = self.unexpected_lines();
        // The errors are returned here. Allow every line, so that `drop` does not report them
        // again.
        self.expected_errors.push(String::new());
        if (keep || !unexpected_lines.is_empty())
            && let Some(directory) = self.directory.take()
        {
            eprintln!("data and logs are in {}", directory.keep().display());
        }
        unexpected_lines
    }

    /// Returns the unexpected errors in all logs.
    fn unexpected_lines(&self) -> Vec<String> {
        let nodes = self.nodes.iter().chain(&self.former);
        nodes
            .flat_map(|node| node.unexpected_lines(&self.expected_errors))
            .collect()
    }
}

/// Returns the environment of every node with additional variables.
fn environment(more: &[(&str, &str)]) -> Vec<(String, String)> {
    let all = [
        ("DUET_ROOT_PASSWORD", ROOT_PASSWORD),
        ("DUET_CLUSTER_SECRET", "between us nodes"),
        (REAL_HASHES.0, "1"),
    ];
    let all = all.iter().chain(more);
    all.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect()
}

/// Data to compare between nodes.
#[derive(Clone, Debug)]
pub enum Ask {
    /// Rows of a query, which needs an ORDER BY.
    Rows(String),
    /// All messages of a partition.
    Messages {
        /// The topic.
        topic: String,
        /// The partition.
        partition: u32,
    },
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.kill_all();
        let unexpected_lines = self.unexpected_lines();
        let failed = std::thread::panicking();
        if !failed && unexpected_lines.is_empty() {
            return;
        }
        if let Some(directory) = self.directory.take() {
            eprintln!("data and logs are in {}", directory.keep().display());
        }
        for line in &unexpected_lines {
            eprintln!("unexpected line in a node's log: {line}");
        }
        // A second panic during unwinding would abort the process and hide the first one.
        assert!(
            failed,
            "{} unexpected lines in the logs",
            unexpected_lines.len()
        );
    }
}
