//! A ticket in a URL downloads one file, with the rights that its user has at that time.

use cluster_tests::http::client_trusting;
use cluster_tests::{User, live};
use serde_json::{Value, json};

use crate::access::identity_providers::issuer::{Issuer, Key};
use crate::access::identity_providers::start;
use crate::statements::files::{cell, form, path, upload};

const ROUTE: &str = "/v1/api/auth/file-ticket";

/// Returns a ticket for a file of `public.posts`.
async fn ticket(user: &User, cell: &Value) -> String {
    let file =
        json!({"namespace": "public", "table": "posts", "sub": cell["sub"], "id": cell["id"]});
    let reply = user.post(ROUTE, &file).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    reply.body["ticket"].as_str().unwrap().to_owned()
}

/// Returns the status of a request without headers.
async fn status(url: &str) -> u16 {
    let response = client_trusting(None).get(url).send().await;
    response.unwrap().status().as_u16()
}

/// Creates a table with two rows that Ann and the red team can read. Returns their cells.
async fn posts(root: &User) -> [Value; 2] {
    root.ok(
        "CREATE SHARED TABLE public.posts (id INT PRIMARY KEY, reader TEXT, attachment FILE);
         GRANT SELECT ON public.posts TO PUBLIC;
         CREATE POLICY readers ON public.posts
           USING (reader = current_user OR auth.jwt() ->> 'team' = 'red');
         ALTER TABLE public.posts ENABLE ROW LEVEL SECURITY",
    )
    .await;
    let insert = "INSERT INTO public.posts VALUES (1, 'ann', FILE('a')), (2, 'ann', FILE('b'))";
    let form = form(insert, &[("a", b"first"), ("b", b"other")]);
    let reply = upload(root, root.api().next_url(), form, &[]).await;
    assert_eq!(reply.status, 200, "{reply:?}");
    [
        cell(root, "public.posts", 1).await,
        cell(root, "public.posts", 2).await,
    ]
}

#[tokio::test]
async fn a_ticket_is_for_one_file_and_follows_the_rights_of_its_user() {
    let key = Key::ecdsa();
    let issuer = Issuer::start(vec![key.jwk("k")]).await;
    let (cluster, root) = start(1, &issuer).await;
    let [first, second] = posts(&root).await;
    let node = &cluster.urls()[0];
    let url = |cell: &Value, ticket: &str| {
        format!("{node}{}?ticket={ticket}", path("public.posts", cell))
    };
    let ann = root.create("ann", "user").await;
    let of_ann = ticket(&ann, &first).await;
    let good = url(&first, &of_ann);
    let response = client_trusting(None).get(&good).send().await.unwrap();
    assert_eq!(response.text().await.unwrap(), "first");

    let for_streams = ann.post("/v1/api/auth/ticket", &json!({})).await.body;
    let stream = live::path("public.posts", &[("ticket", of_ann.as_str())]);
    for wrong in [
        url(&second, &of_ann),
        good.replace("/posts/", "/t/"),
        format!("{good}&user_id=root"),
        format!("{node}{stream}"),
        url(&first, for_streams["ticket"].as_str().unwrap()),
        url(&first, &ann.token),
    ] {
        assert_eq!(status(&wrong).await, 401, "{wrong}");
    }
    assert_eq!(status(&format!("{good}&size=2")).await, 400);
    let as_token = root.with_token("", &of_ann);
    for route in [ROUTE, "/v1/api/sql", "/v1/api/auth/refresh"] {
        assert_eq!(
            as_token.post(route, &json!({})).await.status,
            401,
            "{route}"
        );
    }

    let of_team = async |team: &str| {
        let token = key.token("k", &issuer.claims(team, &json!({"team": team})));
        url(&first, &ticket(&root.with_token("", &token), &first).await)
    };
    let (red, blue) = (of_team("red").await, of_team("blue").await);
    assert_eq!((status(&red).await, status(&blue).await), (200, 404));
    root.ok("ALTER USER \"oidc:acme:red\" NOLOGIN").await;
    assert_eq!(status(&red).await, 401);

    root.ok("UPDATE public.posts SET reader = 'bob'").await;
    assert_eq!(status(&good).await, 404);
    root.ok("UPDATE public.posts SET reader = 'ann'").await;
    assert_eq!(status(&good).await, 200);
    root.ok("ALTER USER ann SET PASSWORD 'another long secret'")
        .await;
    assert_eq!(status(&good).await, 401);
}
