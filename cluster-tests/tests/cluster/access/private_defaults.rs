//! Operators can make new tables private, close a namespace, and see what is still open.

use cluster_tests::live::path;
use cluster_tests::{Cluster, User};
use serde_json::json;

use crate::subscriptions::live::{expect, open};

async fn cannot_read(user: &User, table: &str) {
    let query = format!("SELECT * FROM {table}");
    user.refused(&query, 403, "PERMISSION_DENIED").await;
}

#[tokio::test]
async fn new_tables_follow_the_default_privileges() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    for statement in [
        "CREATE NAMESPACE a",
        "CREATE NAMESPACE b",
        "CREATE TABLE a.earlier (id INT)",
        "ALTER DEFAULT PRIVILEGES IN SCHEMA a REVOKE ALL ON TABLES FROM PUBLIC",
        "CREATE TABLE a.plain (id INT)",
        "CREATE TABLE b.beside (id INT)",
        "ALTER DEFAULT PRIVILEGES REVOKE SELECT ON TABLES FROM PUBLIC",
        "CREATE TABLE b.copied AS SELECT 1 AS id",
        "SELECT 1 AS id INTO b.selected",
        "CREATE TABLE b.explicit (id INT) WITH (ACCESS_LEVEL = 'PUBLIC')",
        "CREATE USER TABLE b.own (id INT PRIMARY KEY)",
        "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC",
        "CREATE TABLE a.still (id INT)",
        "CREATE TABLE b.later (id INT)",
        "ALTER DEFAULT PRIVILEGES IN SCHEMA a GRANT ALL ON TABLES TO PUBLIC",
        "CREATE TABLE a.later (id INT)",
    ] {
        root.ok(statement).await;
    }
    let ann = root.create_with_key("ann", "user").await;
    for table in ["a.plain", "a.still", "b.copied", "b.selected"] {
        cannot_read(&ann, table).await;
    }
    ann.ok("SELECT 1 FROM a.earlier, a.later, b.beside, b.explicit, b.own, b.later")
        .await;
    for statement in [
        "INSERT INTO a.later VALUES (1)",
        "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC",
    ] {
        ann.refused(statement, 403, "PERMISSION_DENIED").await;
    }
}

#[tokio::test]
async fn a_closed_namespace_needs_grants_until_it_is_opened_again() {
    const LISTED: &str = "SELECT relname FROM pg_class WHERE relname IN ('news', 'shown', 'pay')
        ORDER BY 1";
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE app;
        CREATE TABLE app.news (id INT PRIMARY KEY);
        CREATE TABLE app.pay (id INT PRIMARY KEY) WITH (ACCESS_LEVEL = 'PRIVATE');
        CREATE USER TABLE app.own (id INT PRIMARY KEY);
        CREATE VIEW public.shown AS SELECT id FROM app.news")
        .await;
    let ann = root.create_with_key("ann", "user").await;
    let bob = root.create_with_key("bob", "user").await;
    let agent = root.create_with_key("agent", "service").await;
    root.ok("GRANT SELECT ON app.news TO bob").await;
    let news = path("app.news", &[]);
    for privilege in ["USAGE", "ALL"] {
        let grant = format!("GRANT {privilege} ON SCHEMA app TO PUBLIC");
        ann.ok(&grant).await;
        let mut events = open(&ann, &news).await;
        let before = expect(&mut events, &["ready"]).await.remove(0).id;
        root.ok(&format!("REVOKE {privilege} ON SCHEMA app FROM PUBLIC"))
            .await;
        let last = expect(&mut events, &["error"]).await;
        assert_eq!(last[0].data["code"], "FORBIDDEN");
        cannot_read(&ann, "app.news").await;
        cannot_read(&ann, "public.shown").await;
        assert_eq!(ann.cells(LISTED).await, json!([]));
        let usage = ann.cells("SELECT has_schema_privilege('app', 'USAGE')");
        assert_eq!(usage.await, json!([[false]]));
        ann.refused(&grant, 403, "PERMISSION_DENIED").await;
        ann.ok("SELECT * FROM app.own").await;
        bob.ok("SELECT * FROM app.news, public.shown").await;
        agent.ok("SELECT * FROM app.news").await;
        agent.ok("INSERT INTO app.news VALUES (1)").await;
        agent.ok("DELETE FROM app.news").await;

        root.ok(&grant).await;
        assert_eq!(ann.cells(LISTED).await, json!([["news"], ["shown"]]));
        cannot_read(&ann, "app.pay").await;
        ann.refused("INSERT INTO app.news VALUES (2)", 403, "PERMISSION_DENIED")
            .await;
        // The stream must not show the row that existed while the namespace was closed.
        let mut resumed = ann.follow(&cluster.urls()[0], &news, &before).await;
        expect(&mut resumed, &["reset", "ready"]).await;
    }
}

#[tokio::test]
async fn the_doctor_lists_what_the_users_of_a_provider_can_read() {
    // The node asks for the keys only when a token needs them.
    let keys = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = keys.local_addr().unwrap();
    let provider = format!("name=acme,issuer=urn:acme,audience=web,jwks=http://{address}/keys");
    let cluster = Cluster::start_with(1, &[("DUET_OIDC", &provider)]).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE a; CREATE NAMESPACE closed;
        CREATE TABLE a.news (id INT); CREATE TABLE a.rooms (id INT);
        CREATE TABLE a.pay (id INT) WITH (ACCESS_LEVEL = 'PRIVATE');
        CREATE TABLE closed.t (id INT); CREATE TABLE closed.granted (id INT);
        ALTER TABLE a.rooms ENABLE ROW LEVEL SECURITY;
        REVOKE USAGE ON SCHEMA closed FROM PUBLIC;
        GRANT SELECT ON closed.granted TO PUBLIC")
        .await;
    let said = cluster.duet_ok(&["cluster", "doctor"]).await;
    for note in [
        "can read all rows of a.news, closed.granted\n",
        "can read the rows that policies show them in a.rooms\n",
    ] {
        assert!(said.contains(note), "{said}");
    }
}
