//! New tables are private. Operators can change that, close a namespace, and see what is open.

use cluster_tests::live::path;
use cluster_tests::{Cluster, User};
use serde_json::json;

use crate::subscriptions::live::{expect, open};

async fn cannot_read(user: &User, table: &str) {
    let query = format!("SELECT * FROM {table}");
    user.refused(&query, 403, "PERMISSION_DENIED").await;
}

/// Runs statements that each create a table `t`, and checks its access level.
async fn check_levels(root: &User, cases: &[(&str, &str)]) {
    for (statement, level) in cases {
        root.ok(statement).await;
        let stored = root.cells("SELECT access_level FROM system.tables WHERE table_name = 't'");
        assert_eq!(stored.await, json!([[level]]), "{statement}");
        root.ok("DROP TABLE IF EXISTS a.t, b.t").await;
    }
}

#[tokio::test]
async fn new_tables_are_private_and_copies_are_no_more_open_than_their_sources() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE a; CREATE NAMESPACE b;
        CREATE TABLE a.plain (id INT); CREATE TABLE a.saved AS SELECT * FROM a.plain;
        CREATE TABLE a.open (id INT) WITH (ACCESS_LEVEL = 'PUBLIC');
        CREATE TABLE a.secret (id INT) WITH (ACCESS_LEVEL = 'DBA');
        CREATE TABLE a.guarded (id INT) WITH (ACCESS_LEVEL = 'PUBLIC');
        ALTER TABLE a.guarded ENABLE ROW LEVEL SECURITY;
        CREATE USER TABLE a.own (id INT PRIMARY KEY);
        CREATE VIEW a.lower AS SELECT * FROM a.open; CREATE VIEW a.upper AS SELECT * FROM a.lower;
        CREATE OR REPLACE VIEW a.lower AS SELECT * FROM a.secret")
        .await;
    let ann = root.create_with_key("ann", "user").await;
    for table in ["a.plain", "a.saved"] {
        cannot_read(&ann, table).await;
        let followed = ann.get(&path(table, &[])).await;
        assert_eq!(followed.status, 403, "{table}");
    }
    ann.ok("SELECT 1 FROM a.open, a.own").await;
    let everywhere = "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC";
    ann.refused(everywhere, 403, "PERMISSION_DENIED").await;
    let copies_of_secrets = [
        "CREATE TABLE a.t AS SELECT * FROM a.secret",
        "CREATE TABLE a.t AS TABLE a.secret WITH NO DATA",
        "SELECT * INTO a.t FROM a.upper",
        "CREATE TABLE a.t AS WITH s AS (SELECT * FROM a.secret) SELECT * FROM s",
        "CREATE TABLE a.t AS SELECT (SELECT max(id) FROM a.secret) FROM a.open",
        "CREATE TABLE a.t AS SELECT action FROM system.audit_log",
        "CREATE TABLE a.t (LIKE a.secret)",
    ];
    let copies_of_secrets = copies_of_secrets.map(|statement| (statement, "DBA"));
    check_levels(&root, &copies_of_secrets).await;
    let cases = [
        ("SELECT * INTO a.t FROM a.open", "PRIVATE"),
        (
            "CREATE TABLE a.t WITH (ACCESS_LEVEL = 'PUBLIC') AS SELECT * FROM a.secret",
            "PUBLIC",
        ),
    ];
    check_levels(&root, &cases).await;

    root.ok(everywhere).await;
    root.ok("ALTER DEFAULT PRIVILEGES IN SCHEMA b REVOKE ALL ON TABLES FROM PUBLIC")
        .await;
    check_levels(&root, &copies_of_secrets).await;
    let cases = [
        ("CREATE TABLE a.t (id INT)", "PUBLIC"),
        ("CREATE TABLE b.t (id INT)", "PRIVATE"),
        ("SELECT * INTO a.t FROM a.open", "PUBLIC"),
        ("SELECT * INTO a.t FROM a.plain", "PRIVATE"),
        ("SELECT * INTO a.t FROM a.guarded", "PRIVATE"),
        ("SELECT * INTO a.t FROM a.own", "PRIVATE"),
    ];
    check_levels(&root, &cases).await;

    let nowhere = "ALTER DEFAULT PRIVILEGES REVOKE SELECT ON TABLES FROM PUBLIC";
    root.ok(nowhere).await;
    root.ok("ALTER DEFAULT PRIVILEGES IN SCHEMA b GRANT ALL ON TABLES TO PUBLIC")
        .await;
    let cases = [
        ("CREATE TABLE a.t (id INT)", "PRIVATE"),
        ("CREATE TABLE b.t (id INT)", "PUBLIC"),
    ];
    check_levels(&root, &cases).await;
    root.ok(nowhere).await;
    check_levels(&root, &[("CREATE TABLE b.t (id INT)", "PRIVATE")]).await;
}

#[tokio::test]
async fn a_closed_namespace_needs_grants_until_it_is_opened_again() {
    const LISTED: &str = "SELECT relname FROM pg_class WHERE relname IN ('news', 'shown', 'pay')
        ORDER BY 1";
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE app;
        CREATE TABLE app.news (id INT PRIMARY KEY) WITH (ACCESS_LEVEL = 'PUBLIC');
        CREATE TABLE app.pay (id INT PRIMARY KEY);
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
async fn the_doctor_lists_the_open_tables_and_the_grants_that_a_replay_needs() {
    const MIGRATION: &str = "CREATE NAMESPACE a; CREATE NAMESPACE closed;
        CREATE TABLE a.news (id INT); CREATE TABLE a.\"2 Rooms\" (id INT);
        CREATE TABLE a.pay (id INT); REVOKE SELECT ON a.pay FROM PUBLIC;
        CREATE TABLE closed.t (id INT); CREATE TABLE closed.granted (id INT);
        ALTER TABLE a.\"2 Rooms\" ENABLE ROW LEVEL SECURITY;
        REVOKE USAGE ON SCHEMA closed FROM PUBLIC;
        GRANT SELECT ON closed.granted TO PUBLIC";
    const NOTES: &str = "note: every user can read all rows of a.news, closed.granted
note: every user can read the rows that policies show them in a.2 Rooms\n";
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok("ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC")
        .await;
    root.ok(MIGRATION).await;
    let said = cluster.duet_ok(&["cluster", "doctor"]).await;
    assert!(said.contains(NOTES), "{said}");
    let grants: String = said.lines().filter(|line| line.contains("GRANT")).collect();
    let expected = [
        "  GRANT SELECT ON a.\"2 Rooms\" TO PUBLIC;",
        "  GRANT SELECT ON a.news TO PUBLIC;",
    ];
    assert_eq!(grants, expected.concat());

    root.ok("DROP NAMESPACE a CASCADE; DROP NAMESPACE closed CASCADE;
        ALTER DEFAULT PRIVILEGES REVOKE SELECT ON TABLES FROM PUBLIC")
        .await;
    root.ok(MIGRATION).await;
    root.ok(&grants).await;
    let said = cluster.duet_ok(&["cluster", "doctor"]).await;
    assert!(said.contains(NOTES) && !said.contains("GRANT"), "{said}");
}
