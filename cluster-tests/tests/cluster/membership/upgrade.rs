//! A rolling upgrade from an older build to this one, under load.
//!
//! The effect of log entries on the state has a version number, the version of apply. The tests of
//! `raft` run a single build that pretends to have an older version. This test runs two different
//! builds, so it also finds an effect that was changed without a new version number.

mod rewritten_cells;

use std::time::Duration;

use client::api::SqlRequest;
use client::api::cluster::DigestQuery;
use client::{Client, RequestOptions};
use cluster_tests::digests::{assert_same_state, clients, same};
use cluster_tests::load::{Load, Table};
use cluster_tests::release::Release;
use cluster_tests::{Cluster, User, binary, sound, wait};
use serde_json::json;

use crate::messages::steps::{SCHEMA, lease};
use crate::support::history::assert_history;

/// Variable with the path of the older server. The full tier sets it to the latest release.
const OLD: &str = "DUET_OLD_BIN";
/// The latest release, whose scripts use everything that it can store.
const LATEST: &str = "27dd1a1a";
/// Variable with the path of the server of b694e21f, the last release before version 14 of apply.
const B694E21F: &str = "DUET_B694E21F_BIN";
/// Variable with the path of the server of f516a101, the last release before version 13 of apply.
const F516A101: &str = "DUET_F516A101_BIN";
const WRITERS: u32 = 6;
/// Number of acknowledged writes between two steps. They need more than [`MARK`] log entries.
const BETWEEN_STEPS: u64 = 600;
/// Nodes remember their digest at every log index that is a multiple of this.
const MARK: u64 = 256;

#[tokio::test]
async fn a_rolling_upgrade_from_an_older_build_under_load() {
    upgrade_under_load(OLD).await;
}

#[tokio::test]
async fn a_rolling_upgrade_from_f516a101_under_load() {
    upgrade_under_load(F516A101).await;
}

/// Upgrades three nodes from the server that this variable names.
async fn upgrade_under_load(variable: &str) {
    let mut cluster = Cluster::describe(3, &[]);
    cluster.set_server(binary::of_full_tier(variable));
    cluster.bootstrap().await;
    let root = cluster.root().await;
    let table = Table::create(&root, "shop").await;
    root.ok("CREATE TABLE shop.once (id INT PRIMARY KEY)").await;
    let (client, clients) = (cluster.client(), clients(&cluster));
    let mut load = Load::start(&client, &table, WRITERS);

    let leader = cluster.leader().await;
    let mut first = Vec::new();
    for (step, node) in [(leader + 1) % 3, (leader + 2) % 3, leader]
        .into_iter()
        .enumerate()
    {
        load.progress(BETWEEN_STEPS).await;
        same_under_load(&clients).await;
        first.push(insert_once(&client, step).await);
        let status = cluster.nodes_mut()[node].terminate().await;
        assert!(status.success(), "{status}");
        cluster.nodes_mut()[node].set_server(None);
        cluster.restart(&[node]).await;
        println!("{} of 3 nodes run this build", step + 1);
    }
    load.progress(BETWEEN_STEPS).await;
    same_under_load(&clients).await;
    for (step, first) in first.into_iter().enumerate() {
        let again = insert_once(&client, step).await;
        assert_eq!(again, first, "the key of step {step} keeps its response");
    }

    root.ok("CREATE INDEX by_writer ON shop.events (writer)")
        .await;
    let jobs = root.rows("SELECT status FROM system.jobs").await;
    assert_eq!(jobs, [json!({"status": "done"})]);
    let ops = load.finish().await;
    assert_history(&cluster, &root, &table, ops).await;
    assert_same_state(&cluster).await;
}

#[tokio::test]
async fn two_builds_agree_on_everything_that_the_older_one_stores() {
    assert_agreement(OLD, LATEST).await;
}

#[tokio::test]
async fn this_build_and_f516a101_agree_on_everything_that_it_stores() {
    assert_agreement(F516A101, "f516a101").await;
}

/// Runs the scripts of a release on this build and the server that the variable names. Each build
/// leads in turn, and the other one must compute the same state from its entries.
async fn assert_agreement(variable: &str, commit: &str) {
    let mut cluster = Cluster::describe(2, &[]);
    cluster.nodes_mut()[0].set_server(Some(binary::of_full_tier(variable)));
    cluster.bootstrap().await;
    let release = Release(crate::releases::directory().join(commit));
    let ids = cluster.ids().await;
    cluster.client().transfer_leader(ids[0]).await.unwrap();
    release.run(&cluster, "write.txt").await;
    assert_same_state(&cluster).await;
    cluster.client().transfer_leader(ids[1]).await.unwrap();
    release.run_during_upgrade(&cluster, "read.txt").await;
    assert_same_state(&cluster).await;
}

/// Inserts a row with the idempotency key of a step. Returns the log index of the first insert with
/// this key.
async fn insert_once(client: &Client, step: usize) -> u64 {
    let insert = SqlRequest::new(format!("INSERT INTO shop.once VALUES ({step})"));
    let once = RequestOptions::idempotent(format!("step {step}"));
    let answer = client.execute(&insert, &once).await.unwrap();
    answer.results[0].receipt.as_ref().unwrap().index
}

/// Asserts that all nodes had the same state at the last multiple of [`MARK`].
async fn same_under_load(clients: &[Client]) {
    let now = clients[0].digest(&DigestQuery::default()).await.unwrap();
    let marked = DigestQuery {
        index: Some(now.body.index / MARK * MARK),
        ..DigestQuery::default()
    };
    same(clients, &marked).await;
}

const IN_VANCOUVER: &str = "
    CREATE NAMESPACE z;
    CREATE TABLE z.t (
        id INT PRIMARY KEY,
        at TIMESTAMPTZ CHECK ((at AT TIME ZONE 'America/Vancouver')::date < '2027-01-10')
    );
    CREATE INDEX days ON z.t (((at AT TIME ZONE 'America/Vancouver')::date));
    INSERT INTO z.t VALUES (1, '2027-01-10 07:30Z');
    CREATE TABLE z.d (at TIMESTAMPTZ DEFAULT '2027-01-10 00:00 America/Vancouver');
    CREATE TOPIC z.e;
    CREATE SCHEDULE s ON z.e CRON '0 9 10 1 *' TIME ZONE 'America/Vancouver' PAYLOAD 'due'";

#[tokio::test]
async fn new_time_zones_apply_once_all_members_have_them() {
    let mut cluster = Cluster::describe(3, &[]);
    cluster.set_server(binary::of_full_tier(F516A101));
    cluster.bootstrap().await;
    let root = cluster.root().await;
    root.ok(IN_VANCOUVER).await;
    let assert_offset = async |hours: u32, day: &str| {
        let insert = "INSERT INTO z.d DEFAULT VALUES RETURNING extract(hour FROM at)::int AS h";
        assert_eq!(root.rows(insert).await, [json!({"h": hours})]);
        let next = "SELECT extract(hour FROM next_at)::int AS h FROM system.schedules";
        assert_eq!(root.rows(next).await, [json!({"h": 9 + hours})]);
        let by_day = "SELECT id FROM z.t WHERE (at AT TIME ZONE 'America/Vancouver')::date";
        assert_eq!(
            root.rows(&format!("{by_day} = '{day}'")).await,
            [json!({"id": 1})]
        );
    };
    let first = cluster.ids().await[0];
    for node in 0..3 {
        cluster.client().transfer_leader(first).await.unwrap();
        assert_offset(8, "2027-01-09").await;
        assert!(cluster.nodes_mut()[node].terminate().await.success());
        cluster.nodes_mut()[node].set_server(None);
        cluster.restart(&[node]).await;
    }
    let done = "SELECT 1 FROM system.jobs WHERE status = 'done'";
    let rebuilt = async || root.rows(done).await.pop();
    wait::until("the index is rebuilt", Duration::from_secs(60), rebuilt).await;
    assert_offset(7, "2027-01-10").await;
    sound::assert_sound(&cluster).await;
}

/// Upgrades three nodes. Each statement must be refused until the last one, and succeed then.
async fn upgrade_refusing(cluster: &mut Cluster, root: &User, new: &[&str]) {
    let first = cluster.ids().await[0];
    for node in 0..3 {
        for sql in new.iter().filter(|_| node > 0) {
            cluster.client().transfer_leader(first).await.unwrap();
            let reply = root.sql_on(&cluster.urls()[0], sql, &[]).await;
            let said = reply.body.to_string();
            assert!(said.contains("UPGRADE_PENDING"), "{sql}: {said}");
        }
        assert!(cluster.nodes_mut()[node].terminate().await.success());
        cluster.nodes_mut()[node].set_server(None);
        cluster.restart(&[node]).await;
    }
    for sql in new {
        let succeeds = async || (root.sql(sql).await.status == 200).then_some(());
        wait::until(sql, Duration::from_secs(60), succeeds).await;
    }
}

#[tokio::test]
async fn a_group_of_the_older_build_has_tenants_priorities_and_notes_after_the_upgrade() {
    let mut cluster = Cluster::describe(3, &[]);
    cluster.set_server(binary::of_full_tier(B694E21F));
    cluster.bootstrap().await;
    let root = cluster.root().await;
    root.ok(&SCHEMA.replace("{ns}", "public")).await;
    root.ok("INSERT INTO public.asked VALUES (1, '7')").await;
    root.ok("CREATE NAMESPACE other").await;
    root.ok(&SCHEMA.replace("{ns}", "other")).await;
    root.ok("INSERT INTO other.asked VALUES (1, '7')").await;
    let job = lease(&root, "other").await;
    let noted = format!("STEP {job} NAME 'a' RESULT 1 NOTE 'b'");
    let branches = "WHEN 1 THEN 1 ".repeat(600);
    let long = format!("CREATE VIEW public.long AS SELECT CASE 1 {branches} END");
    let new = [
        noted.as_str(),
        long.as_str(),
        "ALTER SYSTEM SET json_as_json = all",
        "CANCEL public.work KEY 'none' WITH (exact = true)",
        "PUBLISH INTO public.work (payload, tenant, priority) VALUES ('1', 'a', 4), ('1', 'a', 2)",
        "ALTER TOPIC public.work ADD SOURCE public.asked ON DELETE PRIORITY (1)",
        "CREATE POLICY closed ON TOPIC public.work USING (false)",
        "CREATE CONSUMER GROUP 'capped' ON public.work WITH (max_in_flight_per_tenant = 1)",
    ];
    upgrade_refusing(&mut cluster, &root, &new).await;
    for (group, expected) in [("g", "201"), ("capped", "20")] {
        let mut order = String::new();
        let consume = format!("CONSUME FROM public.work GROUP '{group}' LIMIT 1");
        while let Some(row) = root.rows(&consume).await.pop() {
            order += row["offset"].to_string().trim_matches('"');
        }
        assert_eq!(order, expected);
    }
    sound::assert_sound(&cluster).await;
}

#[tokio::test]
async fn a_job_of_the_older_build_has_children_and_a_cap_after_the_upgrade() {
    let mut cluster = Cluster::describe(3, &[]);
    cluster.set_server(binary::of_full_tier(F516A101));
    cluster.bootstrap().await;
    let root = cluster.root().await;
    root.ok(&SCHEMA.replace("{ns}", "public")).await;
    root.ok("INSERT INTO public.asked VALUES (1, '7')").await;
    let parent = lease(&root, "public").await;
    let alter = "ALTER CONSUMER GROUP 'g' ON public.work WITH";
    let new = [
        format!("SPAWN {parent} NAME 'a' INTO public.work GROUP 'g' PAYLOAD '1'"),
        format!("{alter} (max_in_flight_per_user = 1)"),
        format!("{alter} (max_per_second = 99.5)"),
    ];
    upgrade_refusing(&mut cluster, &root, &new.each_ref().map(String::as_str)).await;
    let at_cap = root.cells("CONSUME FROM public.work GROUP 'g'").await;
    assert_eq!(at_cap, json!([]));
    let join = |job: &str| format!(r#"WAIT {job} NAME 'all' WITH (children = '["a"]')"#);
    root.ok(&join(&parent)).await;
    let child = lease(&root, "public").await;
    root.ok(&format!("ACK {child} RESULT '2'")).await;
    let parent = lease(&root, "public").await;
    assert_eq!(root.rows(&join(&parent)).await[0]["state"], "joined");
    sound::assert_sound(&cluster).await;
    assert_same_state(&cluster).await;
}
