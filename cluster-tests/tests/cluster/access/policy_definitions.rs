//! Policies as definitions: the catalog shows them, objects that they name stay, and restores keep
//! them.

use cluster_tests::{Cluster, User};
use serde_json::{Value, json};

use crate::backups::restored_tables::{backup, restore};

/// Ann is a member of room 1, and its second message is a draft.
const DESK: &str = "
    CREATE NAMESPACE desk;
    CREATE TYPE desk.rank AS ENUM ('guest', 'host');
    CREATE TABLE desk.members (who TEXT, room INT, level desk.rank, PRIMARY KEY (who, room));
    CREATE TABLE desk.messages (id INT PRIMARY KEY, room INT, is_draft BOOLEAN, tags INT[]);
    INSERT INTO desk.members VALUES ('ann', 1, 'host');
    INSERT INTO desk.messages (id, room, is_draft)
        VALUES (1, 1, false), (2, 1, true), (3, 2, false);
    GRANT SELECT ON desk.members, desk.messages TO PUBLIC;
    ALTER TABLE desk.messages ENABLE ROW LEVEL SECURITY;
    CREATE POLICY reads ON desk.messages FOR SELECT USING (
        room IN (SELECT room FROM desk.members WHERE who = current_user AND level = 'host'));
    CREATE POLICY sent ON desk.messages AS RESTRICTIVE TO ann, bob USING (NOT is_draft)";

/// Returns `root` and `ann`.
async fn desk(cluster: &Cluster) -> (User, User) {
    let root = cluster.root().await;
    let ann = root.create("ann", "user").await;
    root.ok("CREATE USER bob").await;
    root.ok(DESK).await;
    (root, ann)
}

async fn assert_refused(user: &User, statement: &str, part: &str) {
    let reply = user.sql(statement).await;
    let is_refused = reply.status >= 400 && format!("{reply:?}").contains(part);
    assert!(is_refused, "{statement}: {reply:?}");
}

async fn ids(user: &User, table: &str) -> Value {
    let query = format!("SELECT id FROM {table} ORDER BY id");
    user.cells(&query).await
}

#[tokio::test]
async fn the_catalog_shows_policies_with_the_current_names() {
    let cluster = Cluster::start(1).await;
    let (root, ann) = desk(&cluster).await;
    root.ok("ALTER TABLE desk.members RENAME who TO \"Who\";
         ALTER TABLE desk.members RENAME TO people;
         ALTER TABLE desk.messages RENAME room TO place;
         CREATE TABLE desk.secrets (id INT PRIMARY KEY) WITH (ACCESS_LEVEL = 'PRIVATE');
         CREATE POLICY unlisted ON desk.secrets FOR INSERT WITH CHECK (id > 0)")
        .await;
    let reads = "place IN (SELECT room FROM desk.people WHERE (\"Who\" = current_user) AND (level \
                 = 'host'))";
    let all = "SELECT policyname, permissive, array_to_string(roles, ','), cmd, qual, with_check
        FROM pg_policies ORDER BY policyname";
    let expected = json!([
        ["reads", "PERMISSIVE", "public", "SELECT", reads, null],
        [
            "sent",
            "RESTRICTIVE",
            "ann,bob",
            "ALL",
            "NOT is_draft",
            null
        ],
        ["unlisted", "PERMISSIVE", "public", "INSERT", null, "id > 0"],
    ]);
    assert_eq!(root.cells(all).await, expected);
    let names = "SELECT policyname, array_to_string(roles, ',') FROM pg_policies ORDER BY 1";
    let own = json!([["reads", "public"], ["sent", "ann"]]);
    assert_eq!(ann.cells(names).await, own);

    let of_psql = "SELECT polname, polpermissive, CASE WHEN pol.polroles = '{0}' THEN NULL
            ELSE array_to_string(array(
                SELECT rolname FROM pg_roles WHERE oid = ANY (pol.polroles) ORDER BY 1), ',') END,
            pg_get_expr(pol.polqual, pol.polrelid), polcmd
        FROM pg_policy pol WHERE pol.polrelid = 'desk.messages'::regclass ORDER BY 1";
    let expected = json!([
        ["reads", true, null, reads, "r"],
        ["sent", false, "ann,bob", "NOT is_draft", "*"],
    ]);
    assert_eq!(root.cells(of_psql).await, expected);
    for secured in [
        "SELECT relname FROM pg_class WHERE relrowsecurity",
        "SELECT tablename FROM pg_tables WHERE rowsecurity",
    ] {
        assert_eq!(root.cells(secured).await, json!([["messages"]]));
    }
}

#[tokio::test]
async fn a_shown_condition_creates_the_same_policy_again() {
    let cluster = Cluster::start(1).await;
    let (root, _) = desk(&cluster).await;
    let alter =
        |condition: &str| format!("ALTER POLICY reads ON desk.messages USING ({condition})");
    let shown = "SELECT qual FROM pg_policies WHERE policyname = 'reads'";
    for (written, expected) in [
        (
            "NOT EXISTS (SELECT FROM desk.messages m WHERE m.id = messages.id + 1) OR id = 1",
            "(NOT EXISTS (SELECT 1 FROM desk.messages AS t1 WHERE (id = (messages.id + 1)))) OR \
             (id = 1)",
        ),
        (
            "id + 1 NOT IN (SELECT m.id FROM desk.messages m JOIN desk.members p ON p.room = m.room
                WHERE p.level > 'guest'::desk.rank)",
            "(id + 1) NOT IN (SELECT id FROM desk.messages AS t1 WHERE (EXISTS (SELECT 1 FROM \
             desk.members WHERE (room = t1.room) AND (level > 'guest'::\"desk\".\"rank\"))))",
        ),
        (
            "EXISTS (SELECT 1 FROM desk.members WHERE room = tags[1])",
            "EXISTS (SELECT 1 FROM desk.members WHERE (room = ((messages.tags)[1])))",
        ),
    ] {
        for condition in [written, expected] {
            root.ok(&alter(condition)).await;
            assert_eq!(root.cells(shown).await, json!([[expected]]));
        }
    }
    for refused in [
        "room = (SELECT room FROM desk.members)",
        "room IN (SELECT room FROM desk.members LIMIT 1)",
        "room IN (SELECT room FROM desk.members WHERE room = id)",
        "EXISTS (SELECT 1 FROM desk.members WHERE room > id)",
        "EXISTS (SELECT count(*) FROM desk.members WHERE room = id)",
        "room IN (SELECT n FROM generate_series(1, 3) n)",
        "current_setting('application_name') = 'desk'",
    ] {
        assert_refused(&root, &alter(refused), "not supported").await;
    }
}

#[tokio::test]
async fn objects_that_a_policy_names_keep_their_meaning() {
    let cluster = Cluster::start(1).await;
    let (root, ann) = desk(&cluster).await;
    for statement in [
        "DROP TABLE desk.members",
        "ALTER TABLE desk.members DROP COLUMN level",
        "ALTER TABLE desk.messages DROP COLUMN is_draft",
        "ALTER TABLE desk.members ALTER level TYPE TEXT",
        "ALTER TYPE desk.rank RENAME VALUE 'host' TO 'owner'",
        "DROP USER bob",
    ] {
        assert_refused(&root, statement, "policy").await;
    }
    root.ok(
        "CREATE NAMESPACE other; ALTER TABLE desk.members SET SCHEMA other;
         ALTER TYPE desk.rank RENAME VALUE 'guest' TO 'visitor';
         ALTER TYPE desk.rank RENAME TO grade;
         CREATE POLICY casts ON desk.messages FOR SELECT
             USING (room IN (SELECT room FROM other.members WHERE level < 'host'::desk.grade))",
    )
    .await;
    assert_eq!(ids(&ann, "desk.messages").await, json!([[1]]));
    for statement in [
        "ALTER TYPE desk.grade RENAME TO rank",
        "ALTER TYPE desk.grade SET SCHEMA other",
    ] {
        assert_refused(&root, statement, "contains a cast").await;
    }
    root.ok("DROP TABLE other.members CASCADE").await;
    let names = root.cells("SELECT policyname FROM pg_policies").await;
    assert_eq!(names, json!([["sent"]]));
    assert_eq!(ids(&ann, "desk.messages").await, json!([]));
}

#[tokio::test]
async fn restored_tables_keep_their_policies_or_stay_closed() {
    let cluster = Cluster::start(1).await;
    let (root, ann) = desk(&cluster).await;
    // Without the policies of `messages`, this one would admit every pin.
    root.ok("CREATE TABLE desk.pins (id INT PRIMARY KEY);
         INSERT INTO desk.pins VALUES (1), (3);
         GRANT SELECT ON desk.pins TO PUBLIC;
         ALTER TABLE desk.pins ENABLE ROW LEVEL SECURITY;
         CREATE POLICY others ON desk.pins USING (id NOT IN (SELECT id FROM desk.messages))")
        .await;
    let backup = backup(&cluster).await;
    root.ok("UPDATE desk.members SET room = 2 WHERE who = 'ann'")
        .await;
    for what in [
        ["--table", "desk.messages", "--as", "desk.old"],
        ["--namespace", "desk", "--as", "past"],
    ] {
        let (code, said) = restore(&cluster, &backup, what).await;
        assert!(code == Some(0) && !said.contains("policy"), "{said}");
    }
    for table in ["desk.old", "past.messages"] {
        assert_refused(&ann, &format!("SELECT id FROM {table}"), "permission").await;
    }
    root.ok("GRANT SELECT ON desk.old TO ann; GRANT SELECT ON NAMESPACE past TO ann")
        .await;
    // The table reads the existing members, and the namespace its own.
    assert_eq!(ids(&ann, "desk.old").await, json!([[3]]));
    assert_eq!(ids(&ann, "past.messages").await, json!([[1]]));
    assert_eq!(ids(&ann, "past.pins").await, json!([[3]]));

    root.ok("DROP TABLE desk.old; DROP NAMESPACE past CASCADE;
         DROP POLICY sent ON desk.messages; DROP USER bob")
        .await;
    let (code, said) = restore(&cluster, &backup, ["--namespace", "desk", "--as", "past"]).await;
    assert_eq!(code, Some(0), "{said}");
    for policy in ["sent", "reads", "others"] {
        let reported = format!("not restored: policy {policy} on table desk.");
        assert!(said.contains(&reported), "{said}");
    }
    root.ok("GRANT SELECT ON NAMESPACE past TO ann").await;
    assert_eq!(ids(&root, "past.messages").await, json!([[1], [2], [3]]));
    assert_eq!(ids(&ann, "past.messages").await, json!([]));
    assert_eq!(ids(&ann, "past.pins").await, json!([]));
}

#[tokio::test]
async fn a_policy_of_a_topic_that_cannot_be_restored_admits_nobody() {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let ann = root.create("ann", "user").await;
    root.ok(
        "CREATE NAMESPACE staff; CREATE TABLE staff.bosses (who TEXT PRIMARY KEY);
         CREATE NAMESPACE desk; CREATE TABLE desk.asks (id INT PRIMARY KEY);
         CREATE TOPIC desk.jobs; ALTER TOPIC desk.jobs ADD SOURCE desk.asks ON INSERT;
         CREATE USER bob;
         CREATE POLICY approves ON TOPIC desk.jobs FOR SIGNAL
             USING (current_user IN (SELECT who FROM staff.bosses));
         CREATE POLICY sees ON TOPIC desk.jobs FOR SELECT TO bob USING (true);
         CREATE POLICY stops ON TOPIC desk.jobs FOR CANCEL USING (key = '1')",
    )
    .await;
    let backup = backup(&cluster).await;
    root.ok("DROP NAMESPACE desk CASCADE; DROP NAMESPACE staff CASCADE; DROP USER bob")
        .await;
    let (code, said) = restore(&cluster, &backup, ["--namespace", "desk", "--as", "desk"]).await;
    assert_eq!(code, Some(0), "{said}");
    assert_eq!(
        said.matches("it now has USING (false)").count(),
        2,
        "{said}"
    );

    root.ok("CREATE CONSUMER GROUP 'agent' ON desk.jobs
             WITH (ordered_by_key = true, user_signals = true);
         GRANT INSERT ON desk.asks TO ann")
        .await;
    ann.ok("INSERT INTO desk.asks VALUES (1)").await;
    let approve = "SIGNAL desk.jobs KEY '1' NAME 'approved'";
    assert_eq!(ann.cells(approve).await, json!([["0"]]));
    assert_eq!(ann.cells("CANCEL desk.jobs KEY '1'").await, json!([["1"]]));
}

#[tokio::test]
async fn administrators_reach_the_rows_that_policies_hide_from_their_owner() {
    let cluster = Cluster::start(1).await;
    let (root, _) = desk(&cluster).await;
    root.ok(
        "CREATE USER TABLE desk.notes (id INT PRIMARY KEY, body TEXT);
         ALTER TABLE desk.notes ENABLE ROW LEVEL SECURITY;
         CREATE POLICY shown ON desk.notes USING (body <> 'hidden');
         EXECUTE AS USER 'ann' (INSERT INTO desk.notes VALUES (1, 'open'), (2, 'hidden'))",
    )
    .await;
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("notes.csv");
    let to = file.to_str().unwrap();
    let export = ["export", "desk.notes", "--all-owners", "--to", to];
    assert!(cluster.duet(&export).await.status.success());
    let exported = std::fs::read_to_string(&file).unwrap();
    assert!(exported.contains("ann,2,hidden"), "{exported}");

    let delete = "EXECUTE AS USER 'ann' WITHOUT POLICIES (DELETE FROM desk.notes RETURNING id)";
    let worker = root.create_with_key("worker", "service").await;
    assert_refused(&worker, delete, "dba").await;
    assert_eq!(root.cells(delete).await, json!([[1], [2]]));
    let audited = "SELECT 1 FROM system.audit_log WHERE details = 'DELETE WITHOUT POLICIES'";
    assert!(!root.rows(audited).await.is_empty());
}
