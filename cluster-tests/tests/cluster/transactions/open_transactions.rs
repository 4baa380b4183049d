//! HTTP clients can keep a transaction open over several requests. Here each request goes to
//! another node.

use cluster_tests::{Cluster, Reply, User};
use serde_json::{Value, json};

use crate::support::own::Own;

/// An open transaction of a user.
pub struct Open<'a> {
    pub user: &'a User,
    pub id: String,
}

impl Open<'_> {
    pub async fn begin(user: &User) -> Open<'_> {
        let reply = user.post("/v1/api/transactions", &json!({})).await;
        assert_eq!(reply.status, 200, "{reply:?}");
        let id = reply.body["transaction_id"].as_str().expect("has an id");
        Open {
            user,
            id: id.to_owned(),
        }
    }

    pub async fn sql(&self, sql: &str) -> Reply {
        let headers = [("Duet-Transaction", self.id.as_str())];
        let (url, body) = (self.user.api().next_url(), json!({"sql": sql}));
        self.user
            .post_with(url, "/v1/api/sql", &body, &headers)
            .await
    }

    /// Runs a statement that must succeed. Returns its rows.
    async fn cells(&self, sql: &str) -> Value {
        let reply = self.sql(sql).await;
        assert_eq!(reply.status, 200, "{sql}: {reply:?}");
        reply.results()[0]["rows"].clone()
    }

    async fn message(&self, sql: &str) -> Value {
        let reply = self.sql(sql).await;
        assert_eq!(reply.status, 200, "{sql}: {reply:?}");
        reply.results()[0]["message"].clone()
    }
}

async fn accounts() -> Own {
    let own = Own::new().await;
    own.given(&[
        "CREATE TABLE {ns}.t (id INT PRIMARY KEY, v INT)",
        "CREATE TOPIC {ns}.out",
        "ALTER TOPIC {ns}.out ADD SOURCE {ns}.t ON INSERT",
        "ALTER TOPIC {ns}.out ADD SOURCE {ns}.t ON UPDATE",
        "INSERT INTO {ns}.t VALUES (1, 10), (2, 20)",
    ])
    .await;
    own
}

#[tokio::test]
async fn others_see_nothing_before_commit_and_everything_after_it() {
    let own = accounts().await;
    let all = own.sql("SELECT id, v FROM {ns}.t ORDER BY id");
    let open = Open::begin(&own.root).await;
    open.cells(&own.sql("UPDATE {ns}.t SET v = v + 1 WHERE id = 1"))
        .await;
    open.cells(&own.sql("INSERT INTO {ns}.t VALUES (3, 30)"))
        .await;
    assert_eq!(open.cells(&all).await, json!([[1, 11], [2, 20], [3, 30]]));
    assert_eq!(own.root.cells(&all).await, json!([[1, 10], [2, 20]]));

    let commit = open.sql("COMMIT").await;
    let receipt = &commit.results()[0]["receipt"];
    assert_eq!(receipt["messages"][0]["count"], 2, "{commit:?}");
    assert_eq!(
        own.root.cells(&all).await,
        json!([[1, 11], [2, 20], [3, 30]])
    );
    // A client that has lost the response can send COMMIT again, to any node.
    for _ in own.cluster.urls() {
        let again = open.sql("COMMIT").await;
        assert_eq!(again.results()[0]["receipt"], *receipt);
    }
    open.sql(&all).await.refused(409, "WRITE_CONFLICT");
}

#[tokio::test]
async fn a_transaction_sees_one_state_and_loses_no_update() {
    let own = accounts().await;
    let all = own.sql("SELECT sum(v) FROM {ns}.t");
    let open = Open::begin(&own.root).await;
    let before = open.cells(&all).await;
    own.given(&[
        "UPDATE {ns}.t SET v = 100 WHERE id = 1",
        "INSERT INTO {ns}.t VALUES (4, 40)",
    ])
    .await;
    assert_eq!(
        open.cells(&all).await,
        before,
        "the transaction must not see later changes"
    );
    open.cells(&own.sql("UPDATE {ns}.t SET v = v + 1 WHERE id = 1"))
        .await;
    let conflict = open.sql("COMMIT").await;
    conflict.refused(409, "WRITE_CONFLICT");
    assert_eq!(conflict.body["error"]["maybe_applied"], false);
    let value = own.sql("SELECT v FROM {ns}.t WHERE id = 1");
    assert_eq!(own.root.cells(&value).await, json!([[100]]));
}

#[tokio::test]
async fn rollback_to_a_savepoint_undoes_later_changes_and_errors() {
    let own = accounts().await;
    let all = own.sql("SELECT id, v FROM {ns}.t ORDER BY id");
    let open = Open::begin(&own.root).await;
    open.cells(&own.sql("UPDATE {ns}.t SET v = 11 WHERE id = 1"))
        .await;
    open.cells("SAVEPOINT a").await;
    open.cells(&own.sql("DELETE FROM {ns}.t")).await;
    open.cells("SAVEPOINT b").await;
    let duplicate = own.sql("INSERT INTO {ns}.t VALUES (5, 1), (5, 2)");
    open.sql(&duplicate).await.refused(400, "UNIQUE_VIOLATION");
    open.sql(&all).await.refused(400, "SQL_EXECUTION_ERROR");
    open.cells("ROLLBACK TO b").await;
    assert_eq!(open.cells(&all).await, json!([]));
    open.cells("ROLLBACK TO SAVEPOINT a").await;
    assert_eq!(open.cells(&all).await, json!([[1, 11], [2, 20]]));
    open.sql("RELEASE b").await.refused(400, "INVALID_SQL");
    open.cells("ROLLBACK TO a").await;
    open.cells(&own.sql("INSERT INTO {ns}.t VALUES (6, 60)"))
        .await;
    open.cells("RELEASE a").await;
    assert_eq!(open.message("COMMIT").await, "COMMIT");
    assert_eq!(
        own.root.cells(&all).await,
        json!([[1, 11], [2, 20], [6, 60]])
    );
}

#[tokio::test]
async fn rollback_to_a_savepoint_selects_its_namespace_again() {
    let own = accounts().await;
    own.given(&["CREATE NAMESPACE {ns}_b"]).await;
    let open = Open::begin(&own.root).await;
    open.cells(&own.sql("USE {ns}")).await;
    open.cells("SAVEPOINT a").await;
    open.cells(&own.sql("USE {ns}_b")).await;
    open.sql("SELECT count(*) FROM t")
        .await
        .refused(400, "TABLE_NOT_FOUND");
    open.cells("ROLLBACK TO a").await;
    assert_eq!(open.cells("SELECT count(*) FROM t").await, json!([["2"]]));
    // The USE of the same request is undone too.
    let batch = own.sql("USE {ns}_b; ROLLBACK TO a; SELECT count(*) FROM t");
    let reply = open.sql(&batch).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    assert_eq!(reply.results()[2]["rows"], json!([["2"]]));
    assert_eq!(open.message("ROLLBACK").await, "ROLLBACK");
}

#[tokio::test]
async fn a_transaction_remembers_the_numbers_of_its_sequences() {
    let own = accounts().await;
    own.given(&["CREATE SEQUENCE {ns}.s START 5"]).await;
    let open = Open::begin(&own.root).await;
    let next = own.sql("SELECT nextval('{ns}.s')");
    assert_eq!(open.cells(&next).await, json!([["5"]]));
    let current = own.sql("SELECT currval('{ns}.s'), lastval()");
    assert_eq!(open.cells(&current).await, json!([["5", "5"]]));
    // A failed statement that called `nextval` can be rolled back to a savepoint.
    open.cells("SAVEPOINT a").await;
    let failing = own.sql("INSERT INTO {ns}.t VALUES (1, nextval('{ns}.s'))");
    open.sql(&failing).await.refused(400, "UNIQUE_VIOLATION");
    open.cells("ROLLBACK TO a").await;
    assert_eq!(open.cells(&current).await, json!([["6", "6"]]));
    assert_eq!(open.message("COMMIT").await, "COMMIT");
}

#[tokio::test]
async fn a_failed_transaction_is_rolled_back_by_commit() {
    let own = accounts().await;
    let open = Open::begin(&own.root).await;
    open.cells(&own.sql("DELETE FROM {ns}.t")).await;
    open.sql("SELECT 1/0")
        .await
        .refused(400, "SQL_EXECUTION_ERROR");
    assert_eq!(open.message("COMMIT").await, "ROLLBACK");
    let count = own.sql("SELECT count(*) FROM {ns}.t");
    assert_eq!(own.root.cells(&count).await, json!([["2"]]));
}

#[tokio::test]
async fn a_transaction_cannot_be_used_by_another_user() {
    let own = accounts().await;
    let open = Open::begin(&own.root).await;
    let stolen = Open {
        user: &own.agent,
        id: open.id.clone(),
    };
    stolen.sql("SELECT 1").await.refused(409, "WRITE_CONFLICT");
    stolen.sql("COMMIT").await.refused(409, "WRITE_CONFLICT");
    assert_eq!(open.message("ROLLBACK").await, "ROLLBACK");
}

#[tokio::test]
async fn a_revoked_privilege_is_lost_at_once() {
    let own = accounts().await;
    own.given(&["GRANT INSERT ON {ns}.t TO {ns}_alice"]).await;
    let insert = own.sql("INSERT INTO {ns}.t VALUES (9, 90)");
    let (before, after) = (Open::begin(&own.alice).await, Open::begin(&own.alice).await);
    before.cells(&insert).await;
    own.given(&["REVOKE INSERT ON {ns}.t FROM {ns}_alice"])
        .await;
    after.sql(&insert).await.refused(403, "PERMISSION_DENIED");
    before.sql("COMMIT").await.refused(409, "WRITE_CONFLICT");
    let count = own.sql("SELECT count(*) FROM {ns}.t");
    assert_eq!(own.root.cells(&count).await, json!([["2"]]));
}

#[tokio::test]
async fn one_user_cannot_hold_all_transactions() {
    let own = Own::new().await;
    let mut open = Vec::new();
    let refused = loop {
        let reply = own.alice.post("/v1/api/transactions", &json!({})).await;
        if reply.status != 200 {
            break reply;
        }
        open.push(reply.body["transaction_id"].as_str().unwrap().to_owned());
        assert!(open.len() < 300, "there is no limit");
    };
    refused.refused(429, "RATE_LIMIT_EXCEEDED");
    let other = Open::begin(&own.bob).await;
    assert_eq!(other.message("ROLLBACK").await, "ROLLBACK");
    for id in open {
        let user = &own.alice;
        assert_eq!(Open { user, id }.message("ROLLBACK").await, "ROLLBACK");
    }
}

#[tokio::test]
async fn an_open_transaction_is_lost_when_the_leader_is_killed() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok("CREATE NAMESPACE n; CREATE TABLE n.t (id INT PRIMARY KEY)")
        .await;
    let (lost, kept) = (Open::begin(&root).await, Open::begin(&root).await);
    lost.cells("INSERT INTO n.t VALUES (1)").await;
    kept.cells("INSERT INTO n.t VALUES (2)").await;
    let committed = kept.sql("COMMIT").await;
    let leader = cluster.leader().await;
    cluster.nodes_mut()[leader].kill9();
    let asked = |open: &Open<'_>| {
        let (id, api) = (open.id.clone(), root.api());
        let url = api.urls()[(leader + 1) % 3].clone();
        let root = &root;
        async move {
            let headers = [("Duet-Transaction", id.as_str())];
            let body = json!({"sql": "COMMIT"});
            root.post_with(&url, "/v1/api/sql", &body, &headers).await
        }
    };
    let answer = asked(&lost).await;
    answer.refused(409, "WRITE_CONFLICT");
    assert_eq!(answer.body["error"]["maybe_applied"], false);
    let answer = asked(&kept).await;
    let receipt = |reply: &Reply| reply.results()[0]["receipt"].clone();
    assert_eq!(receipt(&answer), receipt(&committed));
}

#[tokio::test]
async fn only_the_statements_after_begin_wait_for_a_quorum() {
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    let leader = cluster.leader().await;
    for follower in [(leader + 1) % 3, (leader + 2) % 3] {
        cluster.nodes()[follower].pause();
    }
    let url = cluster.nodes()[leader].url();
    let path = "/v1/api/transactions";
    let begun = root.post_with(&url, path, &json!({}), &[]).await;
    assert_eq!(begun.status, 200, "{begun:?}");
    let id = begun.body["transaction_id"].as_str().expect("has an id");
    let headers = [("Duet-Transaction", id), ("Duet-Timeout-Ms", "1000")];
    // The leader cannot know whether another one has been elected.
    let read = root.sql_on(&url, "SELECT 1", &headers).await;
    assert_ne!(read.status, 200, "{read:?}");
    // As after every failed statement, the transaction cannot be committed.
    let end = root.sql_on(&url, "COMMIT", &headers).await;
    assert_eq!(end.status, 200, "{end:?}");
    assert_eq!(end.results()[0]["message"], "ROLLBACK");
}

#[tokio::test]
async fn a_transaction_commits_only_if_the_rows_it_locked_are_unchanged() {
    let own = accounts().await;
    let lock = own.sql("SELECT v FROM {ns}.t WHERE id = 1 FOR UPDATE");
    let other = own.sql("INSERT INTO {ns}.t SELECT max(id) + 1, 0 FROM {ns}.t");
    // The first transaction also writes another row. The second one only locks.
    for writes in [true, false] {
        let open = Open::begin(&own.root).await;
        open.cells(&lock).await;
        if writes {
            open.cells(&other).await;
        }
        own.given(&["UPDATE {ns}.t SET v = v + 1 WHERE id = 1"])
            .await;
        open.sql("COMMIT").await.refused(409, "WRITE_CONFLICT");
    }
    let all = own.sql("SELECT id, v FROM {ns}.t ORDER BY id");
    assert_eq!(own.root.cells(&all).await, json!([[1, 12], [2, 20]]));
}

#[tokio::test]
async fn transactions_that_lock_a_row_run_one_after_another() {
    const CLIENTS: i64 = 8;
    let own = accounts().await;
    let client = async || {
        let open = Open::begin(&own.root).await;
        let lock = own.sql("SELECT v FROM {ns}.t WHERE id = 1 FOR UPDATE");
        let value = open.cells(&lock).await[0][0].as_i64().expect("a number");
        let set = format!("UPDATE {{ns}}.t SET v = {} WHERE id = 1", value + 1);
        open.cells(&own.sql(&set)).await;
        assert_eq!(open.message("COMMIT").await, "COMMIT");
    };
    futures::future::join_all((0..CLIENTS).map(|_| client())).await;
    let value = own.sql("SELECT v FROM {ns}.t WHERE id = 1");
    assert_eq!(own.root.cells(&value).await, json!([[10 + CLIENTS]]));
}

#[tokio::test]
async fn one_of_two_transactions_that_wait_for_each_other_is_refused() {
    let own = accounts().await;
    let lock = |id: i32| {
        own.sql(&format!(
            "SELECT v FROM {{ns}}.t WHERE id = {id} FOR UPDATE"
        ))
    };
    let (one, two) = (Open::begin(&own.root).await, Open::begin(&own.root).await);
    one.cells(&lock(1)).await;
    two.cells(&lock(2)).await;
    let then = async |open: &Open<'_>, id| {
        let reply = open.sql(&lock(id)).await;
        open.sql("ROLLBACK").await;
        reply
    };
    let (first, second) = tokio::join!(then(&one, 2), then(&two, 1));
    let (refused, other) = match first.status {
        200 => (second, first),
        _ => (first, second),
    };
    assert_eq!(other.status, 200, "{other:?}");
    refused.refused(409, "WRITE_CONFLICT");
    let message = refused.body["error"]["message"].as_str().unwrap();
    assert!(message.starts_with("deadlock detected"), "{message}");
}

#[tokio::test]
async fn advisory_locks_need_an_open_transaction_over_http() {
    let own = accounts().await;
    for refused in [
        "SELECT pg_advisory_lock(31)",
        "BEGIN; SELECT pg_advisory_xact_lock(31); COMMIT",
    ] {
        own.root.sql(refused).await.refused(400, "INVALID_SQL");
    }
    let (holder, waiter) = (Open::begin(&own.root).await, Open::begin(&own.root).await);
    let count = own.sql("SELECT count(*) FROM {ns}.t");
    holder.cells("SELECT pg_advisory_xact_lock(31)").await;
    let waits = async {
        waiter.cells("SELECT pg_advisory_xact_lock(31)").await;
        waiter.cells(&count).await
    };
    let writes = async {
        holder
            .cells(&own.sql("INSERT INTO {ns}.t VALUES (3, 30)"))
            .await;
        assert_eq!(holder.message("COMMIT").await, "COMMIT");
    };
    let (seen, ()) = tokio::join!(waits, writes);
    assert_eq!(
        seen,
        json!([["3"]]),
        "a transaction that waited for a lock must see the writes of its holder"
    );
}
