//! End users log in with the tokens of their own identity provider.

pub mod issuer;
mod vendors;

use std::sync::atomic::Ordering;

use cluster_tests::live::path;
use cluster_tests::{Cluster, User};
use ring::hmac;
use serde_json::json;

use self::issuer::{Issuer, Key, base64, signed_part};

/// Starts a cluster that finds the keys of one provider by discovery, and is told those of another.
pub async fn start(nodes: usize, issuer: &Issuer) -> (Cluster, User) {
    let url = &issuer.url;
    let providers = format!(
        "name=acme,issuer={url},audience=web,audience=chat;\
         name=other,issuer=urn:other,audience=chat,jwks={url}/keys"
    );
    let cluster = Cluster::start_with(nodes, &[("DUET_OIDC", &providers)]).await;
    let root = cluster.root().await;
    root.ok("CREATE USER TABLE public.t (id INT PRIMARY KEY); INSERT INTO public.t VALUES (0)")
        .await;
    (cluster, root)
}

#[tokio::test]
async fn a_subject_is_a_user_with_own_rows_and_never_a_local_account() {
    let keys = [
        ("r", Key::rsa()),
        ("e", Key::ecdsa()),
        ("d", Key::ed25519()),
    ];
    let mut published: Vec<_> = keys.iter().map(|(id, key)| key.jwk(id)).collect();
    published.push(json!({"kty": "future", "kid": "f"}));
    let issuer = Issuer::start(published).await;
    let (cluster, root) = start(3, &issuer).await;
    let claims = issuer.claims("root", &json!({"role": "system", "aud": ["x", "chat"]}));
    let users = keys
        .each_ref()
        .map(|(id, key)| root.with_token("", &key.token(id, &claims)));
    let mut events = users[0]
        .follow(&cluster.urls()[2], &path("public.t", &[]), "")
        .await;
    for (n, user) in (1..).zip(&users) {
        user.ok(&format!("INSERT INTO public.t VALUES ({n})")).await;
        let me = user.get("/v1/api/auth/me").await.body["user"].take();
        assert_eq!(
            (&me["id"], &me["role"]),
            (&json!("oidc:acme:root"), &json!("user"))
        );
        user.refused("CREATE USER x", 403, "PERMISSION_DENIED")
            .await;
    }
    root.ok("EXECUTE AS USER 'oidc:acme:root' (INSERT INTO public.t VALUES (4))")
        .await;
    let seen = events.take(5).await;
    assert_eq!(
        (&*seen[0].name, &seen[4].data["row"]["id"]),
        ("ready", &json!(4))
    );
    let [user, ..] = &users;
    assert_eq!(
        user.cells("SELECT min(id), count(*) FROM public.t").await,
        json!([[1, "4"]])
    );
    let password = user
        .sql("ALTER USER \"oidc:acme:root\" PASSWORD 'a long secret'")
        .await;
    assert_eq!(password.status, 404);
    assert_eq!(
        user.post("/v1/api/auth/refresh", &json!({})).await.status,
        401
    );
    let ticket = user.post("/v1/api/auth/ticket", &json!({})).await.body["ticket"].take();
    let with_ticket = path("public.t", &[("ticket", ticket.as_str().unwrap())]);
    let mut by_ticket = cluster
        .api()
        .events(&cluster.urls()[0], &with_ticket, &[])
        .await;
    assert_eq!(by_ticket.take(1).await[0].data["row"]["id"], 1);

    let of_other = keys[1]
        .1
        .token("e", &issuer.claims("root", &json!({"iss": "urn:other"})));
    let of_other = root.with_token("", &of_other);
    assert_eq!(of_other.cells("SELECT id FROM public.t").await, json!([]));
    root.ok("CREATE USER \"oidc:other:root\" ROLE dba").await;
    for _ in 0..3 {
        of_other
            .refused("SELECT 1", 401, "INVALID_CREDENTIALS")
            .await;
    }
}

#[tokio::test]
async fn bad_tokens_are_refused_and_a_stream_ends_with_its_token() {
    let key = Key::ecdsa();
    let secret = json!({"kid": "h", "kty": "oct", "k": base64("secret")});
    let issuer = Issuer::start(vec![key.jwk("e"), secret]).await;
    let (cluster, root) = start(1, &issuer).await;
    let now = chrono::Utc::now().timestamp();
    let token = |changes| key.token("e", &issuer.claims("ann", &changes));
    let good = issuer.claims("ann", &json!({}));
    let by_hmac = signed_part("HS256", "h", &good);
    let mac = hmac::sign(
        &hmac::Key::new(hmac::HMAC_SHA256, b"secret"),
        by_hmac.as_bytes(),
    );
    for bad in [
        token(json!({"aud": "another"})),
        token(json!({"aud": null})),
        token(json!({"exp": null})),
        token(json!({"iss": "urn:unknown"})),
        token(json!({"iss": "duet", "sub": "root", "role": "system", "token_type": "access"})),
        token(json!({"nbf": now + 600})),
        token(json!({"sub": ""})),
        token(json!({"sub": "a\nb"})),
        token(json!({"sub": "x".repeat(255)})),
        Key::ecdsa().token("e", &good),
        format!("{}.", signed_part("none", "e", &good)),
        format!("{by_hmac}.{}", base64(mac)),
    ] {
        let reply = root.with_token("", &bad).sql("SELECT 1").await;
        assert_eq!(
            (reply.status, reply.code()),
            (401, "INVALID_CREDENTIALS"),
            "{bad}"
        );
    }
    let expired = root.with_token("", &token(json!({"exp": now - 60})));
    expired.refused("SELECT 1", 401, "TOKEN_EXPIRED").await;

    let brief = root.with_token("", &token(json!({"exp": chrono::Utc::now().timestamp()})));
    let mut events = brief
        .follow(&cluster.urls()[0], &path("public.t", &[]), "")
        .await;
    assert_eq!(events.take(2).await[1].data["code"], "TOKEN_EXPIRED");
}

#[tokio::test]
async fn keys_rotate_and_known_ones_outlast_their_provider() {
    let (old, new) = (Key::ed25519(), Key::ed25519());
    let issuer = Issuer::start(vec![old.jwk("old")]).await;
    let (_cluster, root) = start(1, &issuer).await;
    let user =
        |key: &Key, id, name| root.with_token("", &key.token(id, &issuer.claims(name, &json!({}))));
    let (ann, bob) = (user(&old, "old", "ann"), user(&new, "new", "bob"));
    ann.ok("SELECT 1").await;
    user(&old, "old", "cy").ok("SELECT 1").await;
    assert_eq!(
        issuer.requests.load(Ordering::SeqCst),
        2,
        "discovery and keys"
    );

    issuer.is_down.store(true, Ordering::SeqCst);
    bob.refused("SELECT 1", 503, "CLUSTER_UNAVAILABLE").await;
    ann.ok("SELECT 1").await;
    issuer.is_down.store(false, Ordering::SeqCst);
    *issuer.keys.lock().unwrap() = vec![new.jwk("new")];
    bob.ok("SELECT 1").await;

    let before = issuer.requests.load(Ordering::SeqCst);
    let refused = (0..20).map(|_| ann.refused("SELECT 1", 401, "INVALID_CREDENTIALS"));
    futures::future::join_all(refused).await;
    let requests = issuer.requests.load(Ordering::SeqCst) - before;
    assert!(
        requests < 10,
        "requests share an update, but there were {requests}"
    );
}
