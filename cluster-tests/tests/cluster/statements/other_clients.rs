//! Web pages, and clients that were written for KalamDB, can call every node.

use reqwest::Method;
use serde_json::json;

use crate::support::own::Own;

const HEADERS: &str = "authorization,content-type,duet-timeout-ms,traceparent,tracestate";

#[tokio::test]
async fn a_web_page_from_this_machine_can_run_sql() {
    let own = Own::new().await;
    let api = own.cluster.api();
    let api = &*api;
    for url in api.urls() {
        let preflight = |origin: &'static str| async move {
            let headers = [
                ("Origin", origin),
                ("Access-Control-Request-Method", "POST"),
                ("Access-Control-Request-Headers", HEADERS),
            ];
            let path = "/v1/api/sql";
            let reply = api.send(Method::OPTIONS, url, path, None, &headers).await;
            reply.expect("the node responds")
        };
        let page = "http://localhost:3000";
        let reply = preflight(page).await;
        assert_eq!(reply.status, 200, "{reply:?}");
        assert_eq!(reply.headers["access-control-allow-origin"], page);
        let allowed = &reply.headers["access-control-allow-headers"];
        assert_eq!(allowed, HEADERS);
        let reply = preflight("https://example.com").await;
        let allowed = reply.headers.get("access-control-allow-origin");
        assert!(allowed.is_none(), "{reply:?}");

        // The page can also read the response to a request that fails, here because it has no
        // token.
        let headers = [("Origin", page)];
        let reply = api
            .post_to(url, "/v1/api/sql", &json!({"sql": "SELECT 1"}), &headers)
            .await;
        reply.refused(401, "MISSING_AUTHORIZATION");
        assert_eq!(reply.headers["access-control-allow-origin"], page);
    }
}

#[tokio::test]
async fn clients_of_kalamdb_find_the_paths_and_fields_they_know() {
    let own = Own::new().await;
    own.given(&["CREATE USER {ns}_kim WITH PASSWORD 'of kalamdb' ROLE 'user'"])
        .await;
    let api = own.cluster.api();
    let name = own.sql("{ns}_kim");
    for url in api.urls() {
        let reply = api.get_from(url, "/v1/api/healthcheck", &[]).await;
        assert_eq!(reply.status, 200, "{reply:?}");
        assert_eq!(reply.body["status"], "healthy", "{reply:?}");
        let login = json!({"username": name, "password": "of kalamdb"});
        let reply = api.post_to(url, "/api/v1/auth/login", &login, &[]).await;
        assert_eq!(reply.status, 200, "{reply:?}");
        assert_eq!(reply.body["user"]["id"], name, "{reply:?}");
    }
}
