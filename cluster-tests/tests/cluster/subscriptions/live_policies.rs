//! Live rows follow the memberships in row policies, and a change wakes only the subscribers that
//! it may concern.

use cluster_tests::live::path;
use cluster_tests::sse::Events;
use cluster_tests::{Cluster, User};

use crate::subscriptions::live::{expect, open};

/// Ann is in room 1, and each of the rooms 1 and 2 has a message.
const ROOMS: &str = "
    CREATE NAMESPACE desk;
    CREATE TABLE desk.members (who TEXT, room INT, last_read INT, PRIMARY KEY (who, room))
        WITH (ACCESS_LEVEL = 'PRIVATE');
    CREATE TABLE desk.messages (id INT PRIMARY KEY, room INT) WITH (ACCESS_LEVEL = 'PUBLIC');
    CREATE INDEX ON desk.messages (room);
    GRANT SELECT ON desk.members TO ann;
    INSERT INTO desk.members VALUES ('ann', 1, 0);
    INSERT INTO desk.messages VALUES (1, 1), (2, 2);
    ALTER TABLE desk.messages ENABLE ROW LEVEL SECURITY;
    CREATE POLICY reads ON desk.messages FOR SELECT
        USING (room IN (SELECT room FROM desk.members WHERE who = current_user))";
const LEAVE: &str = "DELETE FROM desk.members WHERE who = 'ann' AND room = 1";
const JOIN: &str = "INSERT INTO desk.members VALUES ('ann', 1, 0)";

async fn rooms() -> (Cluster, User, User) {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    let ann = root.create_with_key("ann", "user").await;
    root.ok(ROOMS).await;
    (cluster, root, ann)
}

fn post(id: u32, room: u32) -> String {
    format!("INSERT INTO desk.messages VALUES ({id}, {room})")
}

/// Follows the messages, after the event with this id if it is not empty.
async fn messages(user: &User, id: &str) -> Events {
    let path = path("desk.messages", &[]);
    user.follow(user.api().next_url(), &path, id).await
}

#[tokio::test]
async fn only_leaving_a_room_resets_a_stream() {
    let (_cluster, root, ann) = rooms().await;
    let mut events = messages(&ann, "").await;
    expect(&mut events, &["row 1", "ready"]).await;
    root.ok(
        "INSERT INTO desk.members VALUES ('bob', 1, 0), ('bob', 2, 0);
             UPDATE desk.members SET last_read = 1;
             INSERT INTO desk.messages VALUES (3, 2), (4, 1)",
    )
    .await;
    expect(&mut events, &["insert 4"]).await;

    root.ok(&format!("BEGIN; {LEAVE}; {}; COMMIT", post(5, 1)))
        .await;
    expect(&mut events, &["reset", "ready"]).await;
    root.ok(&post(6, 1)).await;
    root.ok("INSERT INTO desk.members VALUES ('ann', 2, 0)")
        .await;
    expect(&mut events, &["insert 2", "insert 3"]).await;
    root.ok(&post(7, 2)).await;
    expect(&mut events, &["insert 7"]).await;

    root.ok("REVOKE SELECT ON desk.members FROM ann").await;
    let last = expect(&mut events, &["error"]).await;
    assert_eq!(last[0].data["code"], "FORBIDDEN");
}

#[tokio::test]
async fn a_position_from_before_an_absence_cannot_be_resumed() {
    let (_cluster, root, ann) = rooms().await;
    let mut events = messages(&ann, "").await;
    let id = expect(&mut events, &["row 1", "ready"]).await.remove(1).id;
    drop(events);
    root.ok("UPDATE desk.members SET last_read = 1").await;
    root.ok(&post(3, 1)).await;
    expect(&mut messages(&ann, &id).await, &["insert 3", "ready"]).await;

    let (secret, removed) = (post(4, 1), "DELETE FROM desk.messages WHERE id = 4");
    root.ok(&format!("{LEAVE}; {secret}; {removed}; {JOIN}"))
        .await;
    let mut events = messages(&ann, &id).await;
    let again = expect(&mut events, &["reset", "row 1", "row 3", "ready"]).await;
    expect(&mut messages(&ann, &again[3].id).await, &["ready"]).await;
}

#[tokio::test]
async fn a_lower_role_and_the_policies_of_the_members_reset_a_stream() {
    let (_cluster, root, ann) = rooms().await;
    root.ok("ALTER USER ann SET ROLE 'service'").await;
    let mut events = messages(&ann, "").await;
    expect(&mut events, &["row 1", "row 2", "ready"]).await;
    root.ok("ALTER USER ann SET ROLE 'user'").await;
    expect(&mut events, &["reset", "row 1", "ready"]).await;
    root.ok("ALTER TABLE desk.members ENABLE ROW LEVEL SECURITY")
        .await;
    expect(&mut events, &["reset", "ready"]).await;
}

#[tokio::test]
async fn a_policy_with_the_time_is_evaluated_anew_and_never_resumed() {
    let (_cluster, root, ann) = rooms().await;
    root.ok("ALTER TABLE desk.messages ADD COLUMN at TIMESTAMPTZ;
             CREATE POLICY due ON desk.messages AS RESTRICTIVE FOR SELECT USING (at <= now())")
        .await;
    let mut events = messages(&ann, "").await;
    let id = expect(&mut events, &["ready"]).await.remove(0).id;
    root.ok("INSERT INTO desk.messages VALUES (3, 1, '2999-01-01'), (4, 1, now())")
        .await;
    expect(&mut events, &["insert 4"]).await;
    expect(&mut messages(&ann, &id).await, &["reset", "row 4", "ready"]).await;
}

#[tokio::test]
async fn an_equality_finds_rows_that_enter_and_leave_among_many_others() {
    let (_cluster, root, _) = rooms().await;
    let mut streams = Vec::new();
    for condition in [
        "room = 7",
        "room IN (7, 8) AND id + 1 > 0",
        "7 = room OR room = 9",
        "room = 7 OR id = -1",
    ] {
        let mut events = open(&root, &path("desk.messages", &[("where", condition)])).await;
        expect(&mut events, &["ready"]).await;
        streams.push(events);
    }
    for (change, event) in [
        ("UPDATE desk.messages SET room = 7 WHERE id = 1", "insert 1"),
        (
            "UPDATE desk.messages SET room = NULL WHERE id = 1",
            "delete 1",
        ),
        ("INSERT INTO desk.messages VALUES (3, 7)", "insert 3"),
        ("DELETE FROM desk.messages WHERE id = 3", "delete 3"),
    ] {
        root.ok(&format!(
            "INSERT INTO desk.messages SELECT n, 5 FROM generate_series(100, 400) n; {change};
             DELETE FROM desk.messages WHERE room = 5"
        ))
        .await;
        for events in &mut streams {
            expect(events, &[event]).await;
        }
    }
    root.ok("TRUNCATE desk.messages").await;
    for events in &mut streams {
        expect(events, &["reset", "ready"]).await;
    }
}
