//! The manual's way to rewrite a column loses no write of old or new code, even in a failover.

use std::time::Duration;

use cluster_tests::{Api, Cluster, User, size, wait};

use super::traffic::{Code, FIRST_VALUE, Writer};
use super::{migrate, migration, said};

const PAGE: &str = include_str!("../../../../docs/migrations.md");
/// Number of owners. They share the rows, and the first two write during the migration.
const OWNERS: u64 = 20;

/// Returns the code blocks of the section.
fn blocks() -> Vec<&'static str> {
    let (_, section) = PAGE.split_once("## Rewriting a column").unwrap();
    let blocks = section.split("```sql\n").skip(1);
    blocks.map(|of| of.split_once("```").unwrap().0).collect()
}

fn code(column: &str) -> Vec<Code> {
    vec![Code {
        insert: format!("INSERT INTO chat.todos (id, {column}) VALUES ($id, '$v')"),
        update: format!("UPDATE chat.todos SET {column} = '$v' WHERE id = $id"),
    }]
}

async fn rewrite(kind: &str) {
    let [prepare, for_users, by_ranges, finish, ..] = blocks()[..] else {
        panic!("the section has other blocks");
    };
    let rows = size::by_tier(2_000, 200_000) / OWNERS;
    // The gaps are for the rows that are inserted.
    let ids = |owner: u64| owner * 10 * rows..owner * 10 * rows + rows;
    let mut cluster = Cluster::start(3).await;
    let root = cluster.root().await;
    root.ok(&format!(
        "CREATE NAMESPACE chat; CREATE {kind} TABLE chat.todos (id INT PRIMARY KEY, title TEXT);
         {}",
        super::grant(kind, "chat.todos")
    ))
    .await;
    for owner in 0..OWNERS {
        let (first, last) = (ids(owner).start, ids(owner).end - 1);
        root.ok(&format!(
            "EXECUTE AS USER 'user{owner}' (INSERT INTO chat.todos
             SELECT n, n + {FIRST_VALUE} FROM generate_series({first}, {last}) n)"
        ))
        .await;
    }
    let leader = cluster.leader().await;
    let mut survivors = cluster.urls();
    survivors.remove(leader);
    let root = User::login(
        Api::new(survivors).into(),
        "root",
        cluster_tests::ROOT_PASSWORD,
    )
    .await;
    let (ann, bob) = (root.create("user0", "user"), root.create("user1", "user"));
    let (ann, bob) = (ann.await, bob.await);
    let mut old = Writer::start(&ann, ids(0), code("title")).await;
    migrate(&cluster, prepare).await.unwrap();

    let (head, update) = by_ranges.split_once('\n').unwrap();
    let (update, _) = update.split_once(" WHERE").unwrap();
    let range = |owner| (ids(owner).start, ids(owner + 1).start);
    let ranges = (0..OWNERS).map(range);
    let ranges = ranges.map(|(from, to)| format!("\n{update} WHERE id >= {from} AND id < {to};"));
    let copy = match kind {
        "USER" => for_users.to_owned(),
        _ => ranges.fold(head.to_owned(), |text, line| text + &line),
    };
    let mut command = migration(&cluster, &copy).0;
    let copying = tokio::spawn(command.output());
    let untouched = format!("SELECT task FROM chat.todos WHERE id = {}", ids(1).start);
    wait::until("the copy has begun", Duration::from_secs(120), async || {
        bob.cells(&untouched).await[0][0].as_str().map(drop)
    })
    .await;
    cluster.nodes_mut()[leader].kill9();
    said(&copying.await.unwrap().unwrap()).unwrap();
    cluster.restart(&[leader]).await;

    // Both versions run during the deployment.
    let new = Writer::start(&bob, ids(1), code("task")).await;
    old.writes_more().await;
    let of_old = old.stop().await;
    migrate(&cluster, finish).await.unwrap();
    for (user, owner, written) in [(&ann, 0, of_old), (&bob, 1, new.stop().await)] {
        let (from, to) = range(owner);
        let own = format!("SELECT id, task FROM chat.todos WHERE id >= {from} AND id < {to}");
        assert_eq!(written.differences(&user.cells(&own).await), [0; 0]);
    }
    for owner in 2..OWNERS {
        let (from, to) = range(owner);
        let kept = format!(
            "EXECUTE AS USER 'user{owner}' (SELECT count(*)::int FROM chat.todos
             WHERE id >= {from} AND id < {to} AND task = (id + {FIRST_VALUE})::text)"
        );
        assert_eq!(root.cells(&kept).await[0][0], rows);
    }
}

#[tokio::test]
async fn a_user_table_keeps_every_write() {
    rewrite("USER").await;
}

#[tokio::test]
#[ignore = "differs from the other test only in its copy"]
async fn a_shared_table_keeps_every_write() {
    rewrite("SHARED").await;
}
