//! A subscriber whose policy goes through a parent table gets only the newly admitted rows.

use cluster_tests::live::{Mirror, path};
use cluster_tests::sse::Events;
use cluster_tests::{Cluster, User};

use crate::subscriptions::live::{expect, open};

/// Ann is in the organisation 1, whose project has the task 1. The tasks 2 to 4 belong to another.
const TASKS: &str = "
    CREATE NAMESPACE org;
    CREATE TABLE org.members (who TEXT, org INT, PRIMARY KEY (who, org));
    CREATE TABLE org.projects (id INT PRIMARY KEY, org INT);
    CREATE TABLE org.tasks (id INT PRIMARY KEY, project INT, n INT);
    CREATE INDEX ON org.tasks (project);
    GRANT SELECT ON org.members, org.projects, org.tasks TO ann;
    INSERT INTO org.members VALUES ('ann', 1);
    INSERT INTO org.projects VALUES (1, 1), (2, 2);
    INSERT INTO org.tasks VALUES (1, 1, 0), (2, 2, 0), (3, 2, 0), (4, 2, 0);
    ALTER TABLE org.projects ENABLE ROW LEVEL SECURITY;
    ALTER TABLE org.tasks ENABLE ROW LEVEL SECURITY;
    CREATE POLICY reads ON org.projects
        USING (org IN (SELECT org FROM org.members WHERE who = current_user));
    CREATE POLICY reads ON org.tasks USING (project IN (SELECT id FROM org.projects))";
pub const JOIN: &str = "INSERT INTO org.members VALUES ('ann', 2)";

pub async fn organisations() -> (Cluster, User, User) {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let ann = root.create_with_key("ann", "user").await;
    root.ok(TASKS).await;
    (cluster, root, ann)
}

/// Follows the tasks, after the event with this id if it is not empty.
async fn tasks(user: &User, id: &str) -> Events {
    let path = path("org.tasks", &[]);
    user.follow(user.api().next_url(), &path, id).await
}

#[tokio::test]
async fn new_parents_add_only_their_children() {
    let (_cluster, root, ann) = organisations().await;
    let mut events = tasks(&ann, "").await;
    let first = expect(&mut events, &["row 1", "ready"]).await.remove(1).id;
    let mut last = open(&ann, &path("org.tasks", &[("last", "1")])).await;
    expect(&mut last, &["row 1", "ready"]).await;
    for id in 10..15 {
        root.ok(&format!("INSERT INTO org.projects VALUES ({id}, 1)"))
            .await;
    }
    expect(&mut tasks(&ann, &first).await, &["ready"]).await;
    root.ok("INSERT INTO org.tasks VALUES (5, 14, 0)").await;
    expect(&mut events, &["insert 5"]).await;
    expect(&mut last, &["insert 5"]).await;

    root.ok("DELETE FROM org.tasks WHERE id = 2").await;
    root.ok(&format!(
        "BEGIN; {JOIN}; UPDATE org.tasks SET n = 1 WHERE id = 1; COMMIT"
    ))
    .await;
    expect(&mut last, &["update 1", "insert 4"]).await;
    let added = expect(&mut events, &["update 1", "insert 3", "insert 4"]).await;
    for within in &added[..2] {
        assert_eq!(within.data["more"], true);
        expect(&mut tasks(&ann, &within.id).await, &["reset"]).await;
    }
    assert!(added[2].data["more"].is_null());
    expect(&mut tasks(&ann, &added[2].id).await, &["ready"]).await;
    let missed = ["update 1", "insert 3", "insert 4", "insert 5", "ready"];
    expect(&mut tasks(&ann, &first).await, &missed).await;
}

#[tokio::test]
async fn a_policy_with_the_time_grows_and_a_negated_set_resets() {
    let (_cluster, root, ann) = organisations().await;
    root.ok("CREATE POLICY open ON org.tasks AS RESTRICTIVE USING (now() IS NOT NULL)")
        .await;
    let mut events = tasks(&ann, "").await;
    expect(&mut events, &["row 1", "ready"]).await;
    root.ok(JOIN).await;
    expect(&mut events, &["insert 2", "insert 3", "insert 4"]).await;

    root.ok(
        "DROP POLICY open ON org.tasks; DROP POLICY reads ON org.tasks;
             CREATE POLICY others ON org.tasks USING (project NOT IN (SELECT id FROM org.projects));
             DELETE FROM org.members WHERE org = 2",
    )
    .await;
    let mut events = tasks(&ann, "").await;
    expect(&mut events, &["row 2", "row 3", "row 4", "ready"]).await;
    root.ok(JOIN).await;
    expect(&mut events, &["reset", "ready"]).await;
}

#[tokio::test]
async fn a_copy_is_right_after_resuming_from_any_earlier_state() {
    let (_cluster, root, ann) = organisations().await;
    let mut copies = Vec::new();
    for (change, may_reset) in [
        ("INSERT INTO org.projects VALUES (3, 3), (4, 4)", false),
        // These rows fill exactly one read.
        (
            "INSERT INTO org.tasks SELECT n, 3, 0 FROM generate_series(101, 356) n",
            false,
        ),
        ("UPDATE org.projects SET org = 1 WHERE id = 3", false),
        (
            "UPDATE org.tasks SET project = 3 - project WHERE id < 3",
            false,
        ),
        (JOIN, false),
        ("UPDATE org.tasks SET project = 4 WHERE id = 3", false),
        ("UPDATE org.projects SET org = 1 WHERE id = 4", false),
        ("UPDATE org.projects SET org = 1 WHERE id = 2", true),
        ("DELETE FROM org.projects WHERE id = 3", true),
    ] {
        root.ok(change).await;
        let fresh = resumed(&ann, Mirror::default()).await;
        for copy in &copies {
            let copy = resumed(&ann, Mirror::clone(copy)).await;
            assert_eq!(copy.rows, fresh.rows, "{change}");
            assert!(may_reset || copy.resets == 0, "{change}");
        }
        copies.push(fresh);
    }
}

/// Brings a copy up to date, and checks that its last commit ends.
async fn resumed(user: &User, mut copy: Mirror) -> Mirror {
    let (mut events, mut has_more) = (tasks(user, &copy.resume()).await, false);
    loop {
        let event = events.take(1).await.remove(0);
        copy.apply(&event).unwrap();
        if event.name == "ready" {
            assert!(!has_more);
            return copy;
        }
        has_more = event.data["more"] == true;
    }
}
