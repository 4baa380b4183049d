//! The field `more` tells a subscriber where a commit ends.

use cluster_tests::live::path;
use cluster_tests::sse::{Event, Events};

use super::{expect, notes, open};

/// Reads `count` changes, which must be the rest of one commit.
async fn commit(events: &mut Events, count: usize) -> Vec<Event> {
    let read = events.take(count).await;
    for (at, event) in read.iter().enumerate() {
        let more = (at + 1 < count).then_some(&serde_json::Value::Bool(true));
        assert_eq!(event.data.get("more"), more, "{at} of {count}");
    }
    read
}

#[tokio::test]
async fn only_the_last_event_of_a_commit_lacks_more() {
    let (cluster, _, ann) = notes(1).await;
    let path = path("app.notes", &[("where", "chat = 'a'")]);
    let mut events = open(&ann, &path).await;
    expect(&mut events, &["ready"]).await;
    // A read has room for 256 changes or 128 KiB, and looks ahead up to its 512th change.
    let cases = [
        (1, "true", 1, 1),
        (256, "true", 1, 256),
        (600, "true", 1, 600),
        (1_600, "n = 1", 1, 1),
        (1_600, "n IN (1, 2, 1100, 1600)", 1, 4),
        (1_100, "n IN (256, 513)", 1, 2),
        (1_100, "n IN (1, 2, 1050)", 200_000, 3),
    ];
    let (mut first, mut middle) = (0, String::new());
    for (rows, visible, bytes, count) in cases {
        ann.ok(&format!(
            "INSERT INTO app.notes SELECT {first} + n, CASE WHEN {visible} THEN 'a' END,
                 CASE WHEN {visible} THEN repeat('x', {bytes}) END
             FROM generate_series(1, {rows}) n ORDER BY n"
        ))
        .await;
        first += rows;
        middle = commit(&mut events, count).await.remove(0).id;
    }
    ann.ok("DELETE FROM app.notes WHERE id = 1; UPDATE app.notes SET id = 0 WHERE id = 2")
        .await;
    let mut resumed = ann.follow(&cluster.urls()[0], &path, &middle).await;
    commit(&mut resumed, 2).await;
    for events in [&mut events, &mut resumed] {
        commit(events, 1).await;
        commit(events, 2).await;
    }
    let ready = expect(&mut resumed, &["ready"]).await;
    assert_eq!(ready[0].data.get("more"), None);

    ann.ok("BEGIN; INSERT INTO app.notes VALUES (-1, 'a'); TRUNCATE app.notes; COMMIT")
        .await;
    // The rows before the reset are not a committed state.
    while let Some(event) = events.next().await.filter(|event| event.name != "reset") {
        assert_eq!(event.data["more"], true, "{event:?}");
    }
    expect(&mut events, &["ready"]).await;
}
