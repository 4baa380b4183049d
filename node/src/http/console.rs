//! Serves the web console, whose built files are part of the binary.

use std::sync::LazyLock;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::{any, get};
use service::requests::operation::ErrorShape;
use sha2::{Digest, Sha256};
use types::{Error, ErrorCode};

use super::front::Front;

const PATH: &str = "/console/";
/// The way from `/` and `/console` to [`PATH`]. It is relative, because a proxy may add a prefix.
const RELATIVE_PATH: &str = "console/";

/// The page can run only its own script, and cannot turn a text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
                      require-trusted-types-for 'script'; trusted-types 'none'; connect-src 'self'";

struct File {
    /// The path below [`PATH`].
    name: &'static str,
    media_type: &'static str,
    content: &'static str,
    etag: String,
}

static FILES: LazyLock<[File; 5]> = LazyLock::new(|| {
    let file = |name, media_type, content: &'static str| {
        let hash = Sha256::digest(content);
        let hash: String = hash[..12]
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect();
        File {
            name,
            media_type,
            content,
            etag: format!("\"{hash}\""),
        }
    };
    macro_rules! built {
        ($name:literal) => {
            include_str!(concat!("../../console/built/", $name))
        };
    }
    [
        file("", "text/html", built!("index.html")),
        file("console.js", "text/javascript", built!("console.js")),
        file("console.css", "text/css", built!("console.css")),
        file("icon.svg", "image/svg+xml", built!("icon.svg")),
        file("licenses.txt", "text/plain", built!("licenses.txt")),
    ]
});

/// Returns the routes of the console.
pub fn routes() -> Router<Front> {
    let mut routes = Router::new()
        .route("/", any(root))
        .route("/console", get(Redirect::temporary(RELATIVE_PATH)));
    for file in &*FILES {
        let serve = move |State(front): State<Front>, headers: HeaderMap| async move {
            response(file, &front, &headers)
        };
        routes = routes.route(&format!("{PATH}{}", file.name), get(serve));
    }
    routes
}

/// Leads browsers to the console. For other clients, this path is unknown.
async fn root(State(front): State<Front>, request: Request) -> Response {
    let accepted = request.headers().get(header::ACCEPT);
    let accepted = accepted.and_then(|value| value.to_str().ok());
    if request.method().is_safe() && accepted.is_some_and(|types| types.contains("text/html")) {
        return Redirect::temporary(RELATIVE_PATH).into_response();
    }
    let message = format!("unknown path /; the console is at {PATH}");
    let error = Error::new(ErrorCode::NotFound, message);
    front.refuse_whole(&error, ErrorShape::Plain, request).await
}

fn response(file: &'static File, front: &Front, request: &HeaderMap) -> Response {
    // The page continues with another member if its own node fails.
    let policy = [vec![POLICY.to_owned()], front.member_origins()].concat();
    let headers = [
        (
            header::CONTENT_TYPE,
            format!("{}; charset=utf-8", file.media_type),
        ),
        (header::CONTENT_SECURITY_POLICY, policy.join(" ")),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff".into()),
        (header::REFERRER_POLICY, "no-referrer".into()),
        // An upgrade changes the files but not their names.
        (header::CACHE_CONTROL, "no-cache".into()),
        (header::ETAG, file.etag.clone()),
    ];
    match request.get(header::IF_NONE_MATCH) {
        Some(known) if known == file.etag.as_str() => {
            (StatusCode::NOT_MODIFIED, headers).into_response()
        }
        _ => (headers, file.content).into_response(),
    }
}
