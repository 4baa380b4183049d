//! A logout ends all tokens of one login, and no others.

use cluster_tests::live::path;
use cluster_tests::user::PASSWORD;
use cluster_tests::{Api, Cluster, Reply};
use serde_json::json;

use crate::subscriptions::live::expect;

const ENDED: &str = "TOKEN_EXPIRED";

/// The access token and the refresh token of one response.
struct Tokens {
    access: String,
    refresh: String,
}

impl Tokens {
    fn of(reply: &Reply) -> Tokens {
        assert_eq!(reply.status, 200, "{reply:?}");
        let token = |name: &str| reply.body[name].as_str().unwrap().to_owned();
        Tokens {
            access: token("access_token"),
            refresh: token("refresh_token"),
        }
    }
}

async fn auth(api: &Api, url: &str, route: &str, token: &str) -> Reply {
    let headers = [("Authorization", &*format!("Bearer {token}"))];
    let path = format!("/v1/api/auth/{route}");
    api.post_to(url, &path, &json!({}), &headers).await
}

/// Logs in, and refreshes the tokens once. Returns both pairs.
async fn log_in(api: &Api) -> [Tokens; 2] {
    let body = json!({"user": "ann", "password": PASSWORD});
    let first = Tokens::of(&api.post("/v1/api/auth/login", &body, &[]).await);
    let second = Tokens::of(&auth(api, api.next_url(), "refresh", &first.refresh).await);
    [first, second]
}

#[tokio::test]
async fn a_logout_ends_its_login_on_every_node_and_no_other() {
    let mut cluster = Cluster::start(3).await;
    let (api, urls, root) = (cluster.api(), cluster.urls(), cluster.root().await);
    root.ok("CREATE USER TABLE public.t (id INT PRIMARY KEY)")
        .await;
    let ann = root.create("ann", "user").await;
    // A user without room in the log can still log out.
    root.ok("ALTER SYSTEM SET user_log_bytes_per_hour = 1")
        .await;
    let key = root.create_key("ann").await.body["key"].take();
    let key = root.with_token("ann", key.as_str().unwrap());
    let kept = log_in(&api).await;
    let ended = [log_in(&api).await, log_in(&api).await, log_in(&api).await];

    let ticket = auth(&api, &urls[0], "ticket", &ended[0][0].access).await;
    let ticket = ticket.body["ticket"].as_str().unwrap();
    let with_ticket = path("public.t", &[("ticket", ticket)]);
    let mut rows = api.events(&urls[1], &with_ticket, &[]).await;
    expect(&mut rows, &["ready"]).await;
    for invalid in [ticket, "not a token"] {
        let reply = auth(&api, &urls[0], "logout", invalid).await;
        reply.refused(401, "INVALID_CREDENTIALS");
    }
    let anonymous = api.post("/v1/api/auth/logout", &json!({}), &[]).await;
    for reply in [anonymous, auth(&api, &urls[0], "logout", &key.token).await] {
        let message = reply.body["message"].as_str().unwrap();
        assert!(
            reply.status == 200 && message.starts_with("No login"),
            "{reply:?}"
        );
    }

    let sent = [
        &ended[0][1].access,
        &ended[1][0].refresh,
        &ended[2][0].access,
    ];
    for (url, token) in urls.iter().zip(sent) {
        let first = auth(&api, url, "logout", token).await;
        let again = auth(&api, url, "logout", token).await;
        assert_eq!(
            [&first.body["message"], &again.body["message"]],
            ["Logged out"; 2]
        );
    }
    assert_eq!(expect(&mut rows, &["error"]).await[0].data["code"], ENDED);

    for is_restarted in [false, true] {
        if is_restarted {
            cluster.kill_all();
            cluster.restart(&[0, 1, 2]).await;
        }
        for url in &urls {
            for tokens in ended.iter().flatten() {
                let user = root.with_token("ann", &tokens.access);
                for sql in ["SELECT * FROM public.t", "INSERT INTO public.t VALUES (1)"] {
                    user.sql_on(url, sql, &[]).await.refused(401, ENDED);
                }
                let refreshed = auth(&api, url, "refresh", &tokens.refresh).await;
                refreshed.refused(401, ENDED);
            }
            let opened = api.try_events(url, &with_ticket, &[]).await;
            assert_eq!(opened.err(), Some(Some(401)));
            let refreshed = Tokens::of(&auth(&api, url, "refresh", &kept[0].refresh).await);
            for user in [&ann, &key, &root.with_token("ann", &refreshed.access)] {
                let selected = user.sql_on(url, "SELECT * FROM public.t", &[]).await;
                assert_eq!(selected.status, 200, "{selected:?}");
            }
        }
    }
}
