//! The HTTP routes. Most are derived from the operations in [`service::requests::operations`]; the
//! others are about the node itself.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;

use api::paths;
use axum::Router;
use axum::extract::rejection::{PathRejection, QueryRejection};
use axum::extract::{ConnectInfo, Path, Query, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, MethodRouter, get, on, post};
use foldhash::fast::RandomState;
use futures::FutureExt;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use service::requests::operation::{
    BodyFrom, ErrorShape, Method, Operation, QueryBody, ReadQuery, Route,
};
use service::requests::operations;
use types::{Error, ErrorCode};

use super::call::{Incoming, bearer};
use super::cors::Origins;
use super::front::{Content, Front};
use super::server::Routes;
use crate::metrics;

/// Another spelling of the prefix `/v1/api`, which some clients of KalamDB use.
const OTHER_PREFIX: &str = "/api/v1";

/// The same as [`paths::HEALTH`], for clients of KalamDB.
const HEALTHCHECK: &str = "/v1/api/healthcheck";

/// Returns all routes. Pages of the given origins can call them from a browser.
///
/// A POST of a body needs the router only for CORS, so other clients skip its layers.
pub fn routes(front: Front, origins: Origins) -> Routes {
    let mut posted = HashMap::<_, _, RandomState>::default();
    for operation in operations::ALL.iter().map(|entry| entry.operation) {
        let takes_body =
            |route: &&Route| matches!((route.method, route.body), (Method::Post, BodyFrom::Body));
        for route in operation.routes.iter().filter(takes_body) {
            posted.extend(spellings(route.path).map(|path| (path, operation)));
        }
    }
    let router = TowerToHyperService::new(router(front.clone(), origins));
    Arc::new(move |mut request, peer| {
        if request.method() == axum::http::Method::POST
            && !request.headers().contains_key(header::ORIGIN)
            && let Some(operation) = posted.get(request.uri().path())
        {
            return with_body(operation)(State(front.clone()), ConnectInfo(peer), request);
        }
        request.extensions_mut().insert(ConnectInfo(peer));
        Box::pin(router.call(request).map(|Ok(response)| response))
    })
}

fn router(front: Front, origins: Origins) -> Router {
    let mut routes = Router::new()
        .route(paths::HEALTH, get(health))
        .route(paths::READY, get(ready))
        .route(paths::METRICS, get(show_metrics))
        .route(paths::OPENAPI, get(openapi));
    routes = route(routes, HEALTHCHECK, get(health));
    routes = route(routes, paths::TOPIC_STREAM, get(super::stream::stream));
    routes = route(
        routes,
        paths::TABLE_STREAM,
        get(super::table_stream::stream),
    );
    let several = post(super::table_stream::several);
    routes = route(routes, paths::TABLES_STREAM, several);
    routes = route(routes, paths::SQL_COMMITS, post(super::commits::commits));
    let socket = get(super::socket::upgrade).layer(axum::Extension(origins.clone()));
    routes = routes.route(paths::SOCKET, socket);
    routes = route(routes, paths::CLUSTER_BACKUP, get(super::backup::backup));
    routes = route(
        routes,
        paths::CLUSTER_BACKUP_CHANGES,
        post(super::backup::backup),
    );
    for path in [paths::FILE.to_owned(), format!("/api{}", paths::FILE)] {
        routes = routes.route(&path, get(super::files::download));
    }
    for operation in operations::ALL.iter().map(|entry| entry.operation) {
        for route in operation.routes {
            routes = add(routes, operation, route);
        }
    }
    let members = front.clone();
    routes
        .merge(super::console::routes())
        .fallback(unknown_path)
        .method_not_allowed_fallback(unknown_method)
        .layer(origins.layer(move || members.member_origins()))
        .with_state(front)
}

/// Adds a route, also with the other spelling of its prefix.
fn route(routes: Router<Front>, path: &str, methods: MethodRouter<Front>) -> Router<Front> {
    spellings(path).fold(routes, |routes, path| routes.route(&path, methods.clone()))
}

/// Returns a path, and the same one with the other spelling of its prefix.
fn spellings(path: &str) -> impl Iterator<Item = String> {
    let other = path
        .strip_prefix(paths::PREFIX)
        .map(|rest| format!("{OTHER_PREFIX}{rest}"));
    [path.to_owned()].into_iter().chain(other)
}

fn add(
    routes: Router<Front>,
    operation: &'static Operation,
    Route {
        method, path, body, ..
    }: &'static Route,
) -> Router<Front> {
    let method = match method {
        Method::Get => MethodFilter::GET,
        Method::Post => MethodFilter::POST,
        Method::Delete => MethodFilter::DELETE,
    };
    let handler = match *body {
        BodyFrom::Body => on(method, with_body(operation)),
        BodyFrom::Path => on(method, with_path(operation)),
        BodyFrom::Query(read) => on(method, with_query(operation, read)),
    };
    route(routes, path, handler)
}

/// The client's address.
type Peer = ConnectInfo<SocketAddr>;

pub(super) type Handled = std::pin::Pin<Box<dyn Future<Output = Response> + Send>>;

/// Returns a handler that takes the call's body from the request's body. The handler takes the
/// whole request, because axum would copy the headers for an argument of type `HeaderMap`.
fn with_body(
    operation: &'static Operation,
) -> impl Fn(State<Front>, Peer, Request) -> Handled + Clone {
    move |State(front), ConnectInfo(peer), request: Request| {
        let (Parts { headers, .. }, body) = request.into_parts();
        let incoming = Incoming {
            operation,
            headers,
            peer,
        };
        match super::rows::format(&incoming) {
            Some(format) => {
                Box::pin(async move { super::rows::answer(&front, &incoming, body, format).await })
            }
            None => Box::pin(async move { front.answer(&incoming, Content::Stream(body)).await }),
        }
    }
}

/// The variable part of a path, if it is valid.
pub(super) type Named = Result<Path<String>, PathRejection>;

/// Returns a handler that takes the call's body from the variable part of the path.
fn with_path(
    operation: &'static Operation,
) -> impl Fn(State<Front>, Peer, Named, HeaderMap) -> Handled + Clone {
    move |State(front), ConnectInfo(peer), named, headers| {
        Box::pin(async move {
            let Path(name) = match named {
                Ok(name) => name,
                Err(rejection) => {
                    return front.refuse(&bad_url(&rejection), operation.error_shape());
                }
            };
            let incoming = Incoming {
                operation,
                headers,
                peer,
            };
            front.answer(&incoming, Content::Whole(name.into())).await
        })
    }
}

/// Like [`Named`], for routes whose path may have no variable part.
type MaybeNamed = Result<Option<Path<String>>, PathRejection>;

/// Returns a handler that makes the call's body from the query.
fn with_query(
    operation: &'static Operation,
    read: ReadQuery,
) -> impl Fn(State<Front>, Peer, MaybeNamed, Parameters, HeaderMap) -> Handled + Clone {
    move |State(front), ConnectInfo(peer), named, query, headers| {
        Box::pin(async move {
            let incoming = Incoming {
                operation,
                headers,
                peer,
            };
            let body = read_query(read, named, query);
            front.answer(&incoming, Content::Query(body)).await
        })
    }
}

/// The query parameters, if they are valid.
pub(super) type Parameters = Result<Query<Vec<(String, String)>>, QueryRejection>;

fn read_query(read: ReadQuery, named: MaybeNamed, query: Parameters) -> Result<QueryBody, Error> {
    let named = named.map_err(|rejection| bad_url(&rejection))?;
    let Query(query) = query.map_err(|rejection| bad_url(&rejection))?;
    read(named.map(|Path(name)| name).unwrap_or_default(), &query)
}

/// Returns the topic and the parameters, or INVALID_INPUT if they are not valid UTF-8.
pub(super) fn topic_query(
    topic: Named,
    query: Parameters,
) -> Result<(String, Vec<(String, String)>), Error> {
    let Path(topic) = topic.map_err(|rejection| bad_url(&rejection))?;
    let Query(query) = query.map_err(|rejection| bad_url(&rejection))?;
    Ok((topic, query))
}

/// Returns INVALID_INPUT for a malformed URL.
pub(super) fn bad_url(rejection: &dyn std::fmt::Display) -> Error {
    Error::new(ErrorCode::InvalidInput, format!("invalid URL: {rejection}"))
}

async fn health() -> Response {
    let body = api::cluster::HealthResponse {
        status: "healthy".into(),
        version: env!("CARGO_PKG_VERSION").into(),
        api_version: "v1".into(),
    };
    axum::Json(body).into_response()
}

async fn ready(State(front): State<Front>) -> Response {
    let reason = front.missing();
    let status = if reason.is_none() {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    let body = api::cluster::ReadyResponse {
        ready: reason.is_none(),
        reason,
    };
    (status, axum::Json(body)).into_response()
}

async fn show_metrics(
    State(front): State<Front>,
    ConnectInfo(peer): Peer,
    headers: HeaderMap,
) -> Response {
    match front.metrics(bearer(&headers).ok(), peer.ip()).await {
        Ok(text) => {
            let kind = [(header::CONTENT_TYPE, metrics::CONTENT_TYPE)];
            (kind, text).into_response()
        }
        Err(error) => front.refuse(&error, ErrorShape::Plain),
    }
}

async fn openapi() -> Response {
    axum::Json(super::openapi::document()).into_response()
}

async fn unknown_path(State(front): State<Front>, request: Request) -> Response {
    let path = request.uri().path();
    let error = Error::new(ErrorCode::NotFound, format!("unknown path {path}"));
    let shape = ErrorShape::of_path(path);
    front.refuse_whole(&error, shape, request).await
}

async fn unknown_method(State(front): State<Front>, request: Request) -> Response {
    let (method, path) = (request.method(), request.uri().path());
    let error = Error::new(
        ErrorCode::MethodNotAllowed,
        format!("{path} does not support {method}"),
    );
    let shape = ErrorShape::of_path(path);
    front.refuse_whole(&error, shape, request).await
}
