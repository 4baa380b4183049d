//! DISABLE TRIGGER ALL and `session_replication_role = replica` run no triggers and no cascades.

use cluster_tests::Cluster;
use cluster_tests::user::PASSWORD;
use serde_json::json;
use tokio_postgres::Client;

use super::clients;

const SCHEMA: &str = "
    CREATE TABLE parent (id INT PRIMARY KEY, note TEXT);
    CREATE TABLE child (id INT REFERENCES parent ON DELETE CASCADE ON UPDATE SET NULL);
    CREATE USER TABLE own (id INT);
    CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS
        $$ BEGIN NEW.note := 'stamped'; RETURN NEW; END $$;
    CREATE TRIGGER stamp BEFORE INSERT ON parent FOR EACH ROW EXECUTE FUNCTION stamp()";
const ROWS: &str = "SELECT id, note FROM public.child JOIN public.parent USING (id)";
const REPLICA: &str = "SET session_replication_role = replica";

/// Returns the SQLSTATE with which the statements fail.
async fn state_of(client: &Client, sql: &str) -> String {
    let error = client.batch_execute(sql).await.expect_err(sql);
    error.code().expect(sql).code().to_owned()
}

#[tokio::test]
async fn disabled_triggers_delete_no_children_and_leave_no_orphans() {
    let cluster = Cluster::start(1).await;
    let (root, client) = (cluster.root().await, clients::root(&cluster, 0).await);
    let run = async |sql: &str| client.batch_execute(sql).await.expect(sql);
    run(SCHEMA).await;
    let disable = "ALTER TABLE parent DISABLE TRIGGER ALL; ALTER TABLE child DISABLE TRIGGER ALL";
    let enable = disable.replace("DISABLE", "ENABLE");
    for (off, on) in [
        (REPLICA, "SET session_replication_role = DEFAULT"),
        (disable, enable.as_str()),
    ] {
        // Rails loads fixtures in this way, in any order of the tables.
        let fixtures = "DELETE FROM parent; DELETE FROM child;
            INSERT INTO child VALUES (1); INSERT INTO parent VALUES (1, 'given')";
        for _ in 0..2 {
            run(&format!("BEGIN; {off}; {fixtures}; {on}; COMMIT")).await;
        }
        assert_eq!(root.cells(ROWS).await, json!([[1, "given"]]));

        run(off).await;
        for breaks in [
            "DELETE FROM parent",
            "UPDATE parent SET id = 2",
            "INSERT INTO child VALUES (2)",
            "BEGIN; DELETE FROM parent; COMMIT",
        ] {
            assert_eq!(state_of(&client, breaks).await, "23503", "{off}: {breaks}");
        }
        run("BEGIN; DELETE FROM parent; INSERT INTO parent VALUES (1, 'new'); COMMIT").await;
        assert_eq!(root.cells(ROWS).await, json!([[1, "new"]]));
        run(on).await;
        run("DELETE FROM parent").await;
        assert_eq!(root.cells("SELECT * FROM public.child").await, json!([]));
    }

    run("INSERT INTO parent VALUES (1); INSERT INTO child VALUES (1)").await;
    root.create("worker", "service").await;
    let worker = clients::connect(&cluster, 0, "worker", PASSWORD).await;
    worker.batch_execute(REPLICA).await.unwrap();
    for skips in ["DELETE FROM parent", "INSERT INTO parent VALUES (2)"] {
        assert_eq!(state_of(&worker, skips).await, "42501", "{skips}");
    }
    assert_eq!(root.cells(ROWS).await, json!([[1, "stamped"]]));
    run("ALTER TABLE parent DISABLE TRIGGER USER; DELETE FROM parent").await;
    assert_eq!(root.cells("SELECT * FROM public.child").await, json!([]));

    run(REPLICA).await;
    let of_all = "EXECUTE AS EVERY USER (DELETE FROM own)";
    assert_eq!(state_of(&client, of_all).await, "0A000");
}
