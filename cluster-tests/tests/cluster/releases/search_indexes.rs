//! The indexes of texts and vectors that a release has accepted stay empty until REINDEX.

use std::time::Duration;

use cluster_tests::release::{Form, Release};
use cluster_tests::{sound, wait};
use serde_json::json;

use crate::statements::search_indexes::search;

/// Both find row 3.
const SEARCHES: [&str; 2] = [
    "SELECT id FROM app.memories ORDER BY embedding <=> '[0.1,0.9,0.2]' LIMIT 1",
    "SELECT id FROM app.articles WHERE words @@ to_tsquery('cluster & upgrade')",
];

#[tokio::test]
async fn the_doctor_advises_the_statements_that_fill_the_indexes_of_a_release() {
    let release = Release(super::directory().join("f516a101"));
    let mut cluster = release.unpack(Form::Stopped).await;
    cluster.restart(&[0]).await;
    let root = cluster.root().await;
    root.ok("INSERT INTO app.articles (id, title, body) VALUES (3, 'Upgrades', 'Of a cluster')")
        .await;
    // The advice is no problem, so the doctor succeeds.
    let doctor = async || cluster.duet_ok(&["cluster", "doctor"]).await;
    let advice = wait::until("the doctor advises", Duration::from_secs(30), async || {
        Some(doctor().await).filter(|said| said.contains("REINDEX"))
    })
    .await;
    for query in SEARCHES {
        assert_eq!(search(&root, query).await, (json!([[3]]), false), "{query}");
    }
    sound::assert_sound(&cluster).await;

    let statements = Vec::from_iter(advice.split('`').filter(|part| part.starts_with("REINDEX")));
    assert_eq!(statements.len(), 3, "{advice}");
    for statement in statements {
        root.ok(statement).await;
    }
    for query in SEARCHES {
        assert_eq!(search(&root, query).await, (json!([[3]]), true), "{query}");
    }
    assert!(!doctor().await.contains("REINDEX"));
    sound::assert_sound(&cluster).await;
}
