//! A cluster with the users and the namespace that most tests need.

use std::sync::atomic::{AtomicU32, Ordering};

use cluster_tests::{Cluster, Reply, User, size};
use serde_json::json;

/// The users and the namespace of a test.
pub struct Own {
    pub cluster: Cluster,
    /// A user with the role `system`.
    pub root: User,
    /// A user with the role `service`.
    pub agent: User,
    /// A user with the role `user`.
    pub alice: User,
    /// A user with the role `user`.
    pub bob: User,
    /// Namespace that no other test uses.
    pub ns: String,
}

static NEXT: AtomicU32 = AtomicU32::new(1);

impl Own {
    /// Starts three nodes.
    pub async fn new() -> Own {
        Own::with_nodes(3).await
    }

    /// Starts the nodes of a test that checks neither a fault, forwarding nor a promise.
    pub async fn small() -> Own {
        Own::with_nodes(size::nodes()).await
    }

    async fn with_nodes(nodes: usize) -> Own {
        let cluster = Cluster::start(nodes).await;
        let root = cluster.root().await;
        let ns = format!("t{}", NEXT.fetch_add(1, Ordering::Relaxed));
        root.ok(&format!("CREATE NAMESPACE {ns}")).await;
        let agent = root.create(&format!("{ns}_agent"), "service").await;
        let alice = root.create(&format!("{ns}_alice"), "user").await;
        let bob = root.create(&format!("{ns}_bob"), "user").await;
        Own {
            cluster,
            root,
            agent,
            alice,
            bob,
            ns,
        }
    }

    /// Runs statements as root, which must succeed. `{ns}` stands for the namespace.
    pub async fn given(&self, statements: &[&str]) {
        for sql in statements {
            self.root.ok(&self.sql(sql)).await;
        }
    }

    /// Replaces `{ns}` in a statement by the namespace.
    pub fn sql(&self, sql: &str) -> String {
        sql.replace("{ns}", &self.ns)
    }

    /// Reads partition 0 of a topic from its start, including everything written before this call.
    pub async fn read(&self, topic: &str) -> Reply {
        // A read may return an older state of its node, so it names the log index that it needs.
        let index = self.root.sql("SELECT 1").await.index().to_string();
        let body = json!({
            "topic_id": self.name(topic), "partition_id": 0, "start": "Earliest",
            "timeout_seconds": 0,
        });
        let url = self.agent.api().next_url();
        let headers = [("Duet-Min-Index", index.as_str())];
        self.agent
            .post_with(url, "/v1/api/topics/consume", &body, &headers)
            .await
    }

    /// Returns the full name of a table or topic.
    pub fn name(&self, name: &str) -> String {
        format!("{}.{name}", self.ns)
    }
}
