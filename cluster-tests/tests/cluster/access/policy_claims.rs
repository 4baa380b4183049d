//! `auth.jwt()` returns the claims of an identity provider's token, also in policies.

use std::sync::Arc;

use cluster_tests::live::path;
use cluster_tests::{Cluster, User};
use serde_json::json;

use crate::access::identity_providers::issuer::{Issuer, Key};
use crate::access::identity_providers::start;
use crate::transactions::open_transactions::Open;

/// Returns root, and a user of the provider who is in the team `red`.
async fn with_ann(nodes: usize) -> (Cluster, User, User, Arc<Issuer>) {
    let key = Key::ecdsa();
    let issuer = Issuer::start(vec![key.jwk("e")]).await;
    let (cluster, root) = start(nodes, &issuer).await;
    let claims = issuer.claims("ann", &json!({"team": "red", "app": {"tags": ["a", "b"]}}));
    let ann = root.with_token("", &key.token("e", &claims));
    (cluster, root, ann, issuer)
}

#[tokio::test]
async fn claims_reach_policies_on_every_node() {
    let (cluster, root, ann, _issuer) = with_ann(3).await;
    root.ok("CREATE TABLE public.notes (id INT PRIMARY KEY, team TEXT);
         GRANT SELECT, INSERT ON public.notes TO PUBLIC;
         INSERT INTO public.notes VALUES (1, 'blue'), (2, 'red');
         ALTER TABLE public.notes ENABLE ROW LEVEL SECURITY;
         CREATE POLICY teams ON public.notes USING (team = auth.jwt() ->> 'team')")
        .await;
    let operators = r#"SELECT auth.jwt() ->> 'sub', AUTH."jwt"() -> 'app' -> 'tags' ->> 1,
        auth.jwt() ? 'team', auth.jwt() @> '{"app": {"tags": ["a"]}}'"#;
    assert_eq!(
        ann.cells(operators).await,
        json!([["ann", "b", true, true]])
    );
    let nothing = "SELECT auth.jwt() IS NULL, auth.jwt() ->> 'sub'";
    assert_eq!(root.cells(nothing).await, json!([[true, null]]));
    let acting = ann
        .cells(&format!("EXECUTE AS USER 'oidc:acme:ann' ({nothing})"))
        .await;
    assert_eq!(acting, json!([[true, null]]));

    for (id, url) in (3..).zip(cluster.urls().iter()) {
        let insert = format!("INSERT INTO public.notes VALUES ({id}, auth.jwt() ->> 'team')");
        let reply = ann.sql_on(url, &insert, &[]).await;
        assert_eq!(reply.status, 200, "{reply:?}");
    }
    let foreign = "INSERT INTO public.notes VALUES (9, 'blue')";
    ann.refused(foreign, 403, "PERMISSION_DENIED").await;
    let open = Open::begin(&ann).await;
    for sql in ["INSERT INTO public.notes VALUES (6, 'red')", "COMMIT"] {
        let reply = open.sql(sql).await;
        assert_eq!(reply.status, 200, "{reply:?}");
    }
    let ids = ann.cells("SELECT id FROM public.notes ORDER BY id").await;
    assert_eq!(ids, json!([[2], [3], [4], [5], [6]]));

    let ticket = ann.post("/v1/api/auth/ticket", &json!({})).await.body["ticket"].take();
    let with_ticket = path("public.notes", &[("ticket", ticket.as_str().unwrap())]);
    let mut events = cluster
        .api()
        .events(&cluster.urls()[0], &with_ticket, &[])
        .await;
    assert_eq!(events.take(1).await[0].data["row"]["id"], 2);
}

#[tokio::test]
async fn an_index_cannot_depend_on_claims() {
    let (_cluster, root, ..) = with_ann(1).await;
    let index = "CREATE INDEX ON public.t (id) WHERE auth.jwt() IS NULL";
    root.refused(index, 400, "INVALID_SQL").await;
}
