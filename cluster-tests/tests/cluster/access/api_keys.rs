//! Programs log in with API keys, until these are revoked.

use cluster_tests::live::path;
use cluster_tests::{Cluster, Reply, User};
use reqwest::Method;
use serde_json::json;

async fn revoke(user: &User, id: &str) -> Reply {
    let (api, path) = (user.api(), format!("/v1/api/auth/keys/{id}"));
    let headers = [("Authorization", &*user.bearer())];
    let sent = api.send(Method::DELETE, api.next_url(), &path, None, &headers);
    sent.await.unwrap()
}

#[tokio::test]
async fn a_key_works_on_every_node_until_it_is_revoked() {
    let cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok("CREATE USER TABLE public.t (id INT PRIMARY KEY)")
        .await;
    let admin = root.create_with_key("admin", "dba").await;
    let other = admin.create_with_key("worker", "service").await;
    let created = admin.create_key("worker").await.body;
    let (key, id) = (
        created["key"].as_str().unwrap(),
        created["id"].as_str().unwrap(),
    );
    let worker = root.with_token("worker", key);
    root.ok("ALTER USER worker SET PASSWORD 'a new long one'")
        .await;
    for n in 0..3 {
        worker
            .ok(&format!("INSERT INTO public.t VALUES ({n})"))
            .await;
    }
    let mut events = worker
        .follow(&cluster.urls()[1], &path("public.t", &[("last", "0")]), "")
        .await;
    assert_eq!(events.take(1).await[0].name, "ready");

    worker.create_key("worker").await.refused(403, "FORBIDDEN");
    revoke(&worker, id).await.refused(403, "FORBIDDEN");
    admin.create_key("root").await.refused(404, "NOT_FOUND");
    assert_eq!(
        worker.post("/v1/api/auth/refresh", &json!({})).await.status,
        401
    );
    let (_, secret) = key.split_once('.').unwrap();
    let as_root = root.with_token("root", &format!("duet_cm9vdA.{secret}"));
    as_root
        .refused("SELECT 1", 401, "INVALID_CREDENTIALS")
        .await;
    let listed = admin.get("/v1/api/auth/keys").await.body;
    assert_eq!(listed["keys"].as_array().unwrap().len(), 3);
    assert!(!listed.to_string().contains(secret));

    assert_eq!(revoke(&admin, id).await.body["user"], "worker");
    for _ in 0..3 {
        assert_eq!(worker.sql("SELECT 1").await.status, 401);
    }
    assert_eq!(events.take(1).await[0].data["code"], "TOKEN_EXPIRED");
    revoke(&admin, id).await.refused(404, "NOT_FOUND");
    other.ok("SELECT 1").await;
    let audit = format!("SELECT action FROM system.audit_log WHERE target = '{id}' ORDER BY 1");
    assert_eq!(
        root.cells(&audit).await,
        json!([["CREATE API KEY"], ["DROP API KEY"]])
    );

    root.ok("DROP USER worker; CREATE USER worker ROLE service")
        .await;
    assert_eq!(other.sql("SELECT 1").await.status, 401);
}

#[tokio::test]
async fn the_command_prints_a_key_and_nothing_else() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok("CREATE USER worker ROLE service").await;
    let printed = cluster
        .duet_ok(&["user", "key", "worker", "--label", "production"])
        .await;
    let worker = root.with_token("worker", printed.strip_suffix('\n').unwrap());
    assert_eq!(
        worker.cells("SELECT current_user").await,
        json!([["worker"]])
    );
    let listed = root.get("/v1/api/auth/keys").await.body;
    assert_eq!(listed["keys"][0]["name"], "production");

    let refused = cluster.duet(&["user", "key", "nobody"]).await;
    assert_eq!(refused.status.code(), Some(1), "{refused:?}");
    assert!(refused.stdout.is_empty(), "{refused:?}");
}
