//! Tokens with the claims of well-known providers. All keys come from the provider of the test.

use cluster_tests::Cluster;
use serde_json::{Value, json};

use super::issuer::{Issuer, Key};

const CLERK: &str = "https://clerk.example.com";
const WORKOS: &str = "https://workos.example.com/user_management/client_1";
const COGNITO: &str = "https://cognito.example.com/eu-west-1_A";
const KEYCLOAK: &str = "https://keycloak.example.com/realms/acme";
const GOOGLE: &str = "https://accounts.google.com";
const AUTH0: &str = "https://auth0.example.com";

/// The name, the issuer and the audience of each provider.
const PROVIDERS: [(&str, &str, &str); 6] = [
    ("clerk", CLERK, "https://app.example.com"),
    ("workos", WORKOS, "*"),
    ("cognito", COGNITO, "web"),
    ("keycloak", KEYCLOAK, "web"),
    ("google", GOOGLE, "web"),
    ("auth0", AUTH0, "web"),
];

/// Returns the claims of valid tokens, each with its provider.
fn accepted() -> Vec<(&'static str, Value)> {
    let page = "https://app.example.com";
    vec![
        (
            "clerk",
            json!({"iss": CLERK, "aud": null, "azp": page, "sid": "s", "sts": "active"}),
        ),
        ("workos", json!({"iss": WORKOS, "aud": null, "sid": "s"})),
        (
            "cognito",
            json!({"iss": COGNITO, "aud": null, "client_id": "web"}),
        ),
        (
            "cognito",
            json!({"iss": COGNITO, "aud": "web", "token_use": "id"}),
        ),
        (
            "keycloak",
            json!({"iss": KEYCLOAK, "aud": "account", "azp": "web"}),
        ),
        (
            "google",
            json!({"iss": GOOGLE, "aud": "web", "azp": "android"}),
        ),
        (
            "google",
            json!({"iss": "accounts.google.com", "aud": "web"}),
        ),
    ]
}

/// Returns the claims of tokens that are refused.
fn refused() -> Vec<Value> {
    let logout = json!({"http://schemas.openid.net/event/backchannel-logout": {}});
    vec![
        json!({"iss": CLERK, "aud": null, "azp": "https://other.example.com"}),
        json!({"iss": CLERK, "aud": null, "azp": "https://app.example.com", "sts": "pending"}),
        json!({"iss": "clerk.example.com", "aud": "https://app.example.com"}),
        json!({"iss": WORKOS, "aud": "bank"}),
        json!({"iss": COGNITO, "aud": null, "client_id": "other"}),
        json!({"iss": KEYCLOAK, "aud": ["account", "bank"], "azp": "web"}),
        json!({"iss": KEYCLOAK, "aud": "web", "events": logout}),
        json!({"iss": format!("{AUTH0}/"), "aud": "web\nERROR forged"}),
    ]
}

#[tokio::test]
async fn the_tokens_of_known_providers_log_in_and_refusals_are_logged() {
    let key = Key::ecdsa();
    let issuer = Issuer::start(vec![key.jwk("k")]).await;
    let jwks = format!("{}/keys", issuer.url);
    let providers = PROVIDERS
        .map(|(name, iss, aud)| format!("name={name},issuer={iss},audience={aud},jwks={jwks}"));
    let cluster = Cluster::start_with(1, &[("DUET_OIDC", &providers.join(";"))]).await;
    let root = cluster.root().await;
    let user = |claims: &Value| {
        root.with_token("", &key.token("k", &issuer.claims("the_subject", claims)))
    };
    for (name, claims) in accepted() {
        let me = user(&claims).get("/v1/api/auth/me").await;
        let expected = format!("oidc:{name}:the_subject");
        assert_eq!(me.body["user"]["id"], expected, "{claims}: {me:?}");
    }

    let mut secrets = vec!["the_subject".to_owned()];
    for claims in refused() {
        let user = user(&claims);
        for _ in 0..3 {
            let reply = user.sql("SELECT 1").await;
            assert_eq!(reply.code(), "INVALID_CREDENTIALS", "{claims}");
        }
        secrets.extend(user.token.split('.').skip(1).map(str::to_owned));
    }
    let log = std::fs::read_to_string(cluster.nodes()[0].log()).unwrap();
    for (text, lines) in [
        ("refused a token", refused().len()),
        ("is for another audience", 4),
        ("is a logout token", 1),
        ("has the issuer of the token", 1),
        ("differ by a final slash", 1),
        ("web?ERROR?forged", 1),
    ] {
        assert_eq!(log.matches(text).count(), lines, "{text}: {log}");
    }
    assert!(!secrets.iter().any(|text| log.contains(text)), "{log}");
}
