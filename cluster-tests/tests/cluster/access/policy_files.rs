//! A user whom policies bind needs a visible row to download a file or to copy its cell.

use cluster_tests::{Cluster, User};
use serde_json::{Value, json};

use crate::statements::files::{cell, download, form, path, upload};
use crate::subscriptions::live::costs::keys_read;

const ENABLE: &str = "ALTER TABLE public.posts ENABLE ROW LEVEL SECURITY";

/// Starts a node with a table whose policies are not enabled yet. Returns root, Ann and Bob.
async fn start(kind: &str) -> (Cluster, [User; 3]) {
    let cluster = Cluster::start(1).await;
    let root = cluster.root().await;
    root.ok(&format!(
        "CREATE {kind} TABLE public.posts (
           id INT PRIMARY KEY, reader TEXT, attachment FILE, spare FILE);
         CREATE POLICY readers ON public.posts USING (reader = current_user) WITH CHECK (true)"
    ))
    .await;
    if kind == "SHARED" {
        root.ok("GRANT SELECT ON public.posts TO PUBLIC").await;
    }
    let ann = root.create("ann", "user").await;
    let bob = root.create("bob", "user").await;
    (cluster, [root, ann, bob])
}

/// Inserts the row 1 with a file, for Ann to read. Returns the cell.
async fn post(user: &User) -> Value {
    let insert = "INSERT INTO public.posts VALUES (1, 'ann', FILE('a'), NULL)";
    let form = form(insert, &[("a", b"hello")]);
    let reply = upload(user, user.api().next_url(), form, &[]).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    cell(user, "public.posts", 1).await
}

async fn status(user: &User, path: &str) -> u16 {
    download(user, user.api().next_url(), path, &[])
        .await
        .status
}

#[tokio::test]
async fn a_file_follows_the_rows_that_contain_it() {
    let (_cluster, [root, ann, bob]) = start("SHARED").await;
    root.ok(&format!(
        "{ENABLE}; CREATE TABLE public.board (attachment FILE);
         GRANT INSERT, UPDATE ON public.posts TO PUBLIC;
         GRANT SELECT, INSERT ON public.board TO PUBLIC"
    ))
    .await;
    let cell = post(&ann).await;
    let file = path("public.posts", &cell);
    assert_eq!(
        (status(&ann, &file).await, status(&bob, &file).await),
        (200, 404)
    );
    for copy in [
        format!("INSERT INTO public.posts VALUES (2, 'bob', '{cell}', NULL)"),
        format!("INSERT INTO public.board VALUES ('{cell}'), ('{cell}')"),
    ] {
        bob.refused(&copy, 400, "INVALID_INPUT").await;
    }

    ann.ok("UPDATE public.posts SET id = 3, spare = attachment, attachment = NULL")
        .await;
    ann.ok("INSERT INTO public.posts SELECT 4, 'bob', spare, NULL FROM public.posts")
        .await;
    assert_eq!(
        (status(&ann, &file).await, status(&bob, &file).await),
        (200, 200)
    );
    root.ok("DELETE FROM public.posts WHERE id = 3").await;
    assert_eq!(
        (status(&ann, &file).await, status(&root, &file).await),
        (404, 200)
    );

    // The indexes only make the search faster.
    root.ok("DROP INDEX public.posts_attachment_idx; DROP INDEX public.posts_spare_idx")
        .await;
    assert_eq!(
        (status(&ann, &file).await, status(&bob, &file).await),
        (404, 200)
    );
    bob.ok("INSERT INTO public.board SELECT attachment FROM public.posts")
        .await;
    assert_eq!(status(&ann, &path("public.board", &cell)).await, 200);
}

#[tokio::test]
async fn a_worker_downloads_a_hidden_file_but_cannot_copy_it_for_its_owner() {
    let (_cluster, [root, ann, _]) = start("USER").await;
    root.ok(ENABLE).await;
    let worker = root.create("worker", "service").await;
    let cell = post(&ann).await;
    let file = path("public.posts", &cell);
    let copy = |id: u32| {
        format!(
            "EXECUTE AS USER 'ann' (INSERT INTO public.posts VALUES ({id}, '', '{cell}', NULL))"
        )
    };
    worker.ok(&copy(2)).await;
    ann.ok("DELETE FROM public.posts").await;
    assert_eq!(status(&ann, &file).await, 404);
    assert_eq!(status(&ann, &format!("{file}?user_id=ann")).await, 404);
    assert_eq!(status(&worker, &format!("{file}?user_id=ann")).await, 200);
    worker.refused(&copy(3), 400, "INVALID_INPUT").await;
}

#[tokio::test]
async fn each_file_column_of_a_large_table_gets_an_index_that_downloads_use() {
    let (cluster, [root, _, bob]) = start("SHARED").await;
    let file = path("public.posts", &post(&root).await);
    root.ok(
        "INSERT INTO public.posts (id, reader) SELECT n, 'bob' FROM generate_series(2, 1500) n",
    )
    .await;
    for change in [
        ENABLE,
        ENABLE,
        "ALTER TABLE public.posts ADD COLUMN third FILE",
    ] {
        root.ok(change).await;
    }
    let indexes = "SELECT indexname FROM pg_indexes WHERE indexname LIKE '%idx%' ORDER BY 1";
    assert_eq!(
        root.cells(indexes).await,
        json!([
            ["posts_attachment_idx"],
            ["posts_spare_idx"],
            ["posts_third_idx"]
        ])
    );
    let before = keys_read(&cluster, &root).await;
    assert_eq!(status(&bob, &file).await, 404);
    let read = keys_read(&cluster, &root).await - before;
    assert!(read < 100.0, "the download has read {read} keys");
}
