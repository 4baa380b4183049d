//! The web console. Its tests in a browser are in `node/console/test`.

use std::time::Duration;

use cluster_tests::wait::until;
use cluster_tests::{Cluster, binary};
use serde_json::json;

use crate::sdk::{node, run_with};

/// No page may call the nodes, except for the console of a member.
const NO_ORIGINS: [(&str, &str); 1] = [("DUET_CORS_ORIGINS", "https://app.example.com")];

#[tokio::test]
async fn every_node_serves_the_console_which_can_call_the_others() {
    let cluster = Cluster::start_with(3, &NO_ORIGINS).await;
    let (api, urls) = (cluster.api(), cluster.urls());
    for (url, other) in urls.iter().zip(urls.iter().cycle().skip(1)) {
        assert_eq!(api.get_from(url, "/", &[]).await.status, 404);
        let names_other = async || {
            let page = api.get_from(url, "/", &[("Accept", "text/html")]).await;
            let policy = page.headers["Content-Security-Policy"].to_str().unwrap();
            assert!(policy.starts_with("default-src 'none'") && !policy.contains("unsafe"));
            policy
                .split(' ')
                .any(|source| source == other)
                .then_some(page)
        };
        let page = until(
            "the policy names the members",
            Duration::from_secs(20),
            names_other,
        )
        .await;
        let known = [("If-None-Match", page.headers["ETag"].to_str().unwrap())];
        assert_eq!(api.get_from(url, "/console/", &known).await.status, 304);
        assert_eq!(
            api.get_from(url, "/console/console.js", &known)
                .await
                .status,
            200
        );
        for (origin, is_allowed) in [(other.as_str(), true), ("http://127.0.0.1:1", false)] {
            let reply = api.get_from(url, "/health", &[("Origin", origin)]).await;
            assert_eq!(
                reply.headers.contains_key("Access-Control-Allow-Origin"),
                is_allowed
            );
        }
    }
    let root = cluster.root().await;
    assert_eq!(
        root.get("/v1/api/cluster/doctor").await.body["last_backup"],
        json!(null)
    );
    let alice = root.create("alice", "user").await;
    assert_eq!(alice.get("/v1/api/cluster/doctor").await.status, 403);
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn in_a_browser() {
    let mut tests = node("node/console/test");
    tests.env("DUET_BIN", binary::duet());
    run_with(Cluster::start_with(3, &NO_ORIGINS).await, tests).await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn messages_in_a_browser() {
    run_with(Cluster::start(3).await, node("node/console/test/messages")).await;
}

#[tokio::test]
#[ignore = "needs Chromium"]
async fn tables_and_users_in_a_browser() {
    run_with(Cluster::start(3).await, node("node/console/test/pages")).await;
}

#[tokio::test]
#[ignore = "needs Chromium, and writes a million messages"]
async fn a_topic_of_a_million_messages_opens_like_a_small_one() {
    run_with(Cluster::start(3).await, node("node/console/test/large")).await;
}
