//! Descriptions of operations: how clients reach them, who may call them, which node serves them
//! and when a retry is safe. Routing, the permission check, forwarding, retries, metrics and the
//! OpenAPI document are derived from these.

use types::Result;
use types::schema::Role;
use utoipa::IntoParams;
use utoipa::openapi::path::{Parameter, ParameterIn};

/// Description of one operation that a client, or another node on its behalf, can call.
#[derive(Debug)]
pub struct Operation {
    /// Number of the operation between nodes. It must never change or be reused.
    pub number: i32,
    /// Name in metrics and in the OpenAPI document.
    pub name: &'static str,
    /// One line about the operation, for the OpenAPI document.
    pub summary: &'static str,
    /// HTTP routes, or none if only nodes call the operation.
    pub routes: &'static [Route],
    /// Callers that are allowed.
    pub access: Access,
    /// The node that serves the operation.
    pub served_by: ServedBy,
    /// Condition for a retry after a lost response.
    pub retry: Retry,
}

impl PartialEq for Operation {
    fn eq(&self, other: &Operation) -> bool {
        self.number == other.number
    }
}

impl Eq for Operation {}

impl Operation {
    /// Returns the format of the operation's error responses.
    pub fn error_shape(&self) -> ErrorShape {
        match (self.routes.first(), self.name) {
            (Some(route), _) => ErrorShape::of_path(route.path),
            // The errors of these reach PostgreSQL clients, which need their SQLSTATE.
            (None, "describe" | "begin_load" | "hold_session" | "hold_temporary") => {
                ErrorShape::Sql
            }
            (None, _) => ErrorShape::Plain,
        }
    }
}

/// Callers that may use an operation. Every node checks this before it runs the operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Anybody, without a token.
    Anyone,
    /// Anybody. If the request has a token, its user is the caller. It may be a refresh token, and
    /// may have expired.
    AnyLogin,
    /// Users who send a refresh token.
    RefreshToken,
    /// All users. The operation itself checks what the user may do.
    AnyUser,
    /// Users who may consume from at least one topic, and from all topics that the request names.
    Consumer,
    /// Users with at least this role. The text completes the error message "permission denied: role
    /// user cannot …".
    Role(Role, &'static str),
}

/// The node that serves an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServedBy {
    /// The node that received the request.
    ThisNode,
    /// The leader. Other nodes forward the call to it.
    Leader,
    /// The node that received the request if it can, and the leader otherwise.
    Any,
}

/// Condition under which an operation may run again after its response was lost. The first run may
/// have been applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retry {
    /// Only after making sure that the first run was not applied.
    IfNotApplied,
    /// With an idempotency key, which finds the first run. Otherwise as [`Retry::IfNotApplied`].
    WithKey,
    /// Always, because a second run does no harm.
    Always,
}

/// An HTTP route.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// HTTP method.
    pub method: Method,
    /// Path, from [`api::paths`].
    pub path: &'static str,
    /// Source of the call's body.
    pub body: BodyFrom,
    /// True if the headers `Duet-Consistency` and `Duet-Min-Index` have an effect.
    pub reads: bool,
    /// Returns the query parameters, for the OpenAPI document.
    pub query: fn() -> Vec<Parameter>,
}

/// The HTTP methods in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// GET.
    Get,
    /// POST.
    Post,
    /// DELETE.
    Delete,
}

/// The part of an HTTP request that becomes the body of the call.
#[derive(Clone, Copy, Debug)]
pub enum BodyFrom {
    /// The body.
    Body,
    /// The variable part of the path.
    Path,
    /// The query, together with the variable part of the path. That part is empty if the path has
    /// none.
    Query(ReadQuery),
}

/// Converts the variable part of a path and the query parameters to the body of a call.
pub type ReadQuery = fn(path: String, query: &[(String, String)]) -> Result<QueryBody>;

/// The body of a call that was made from a query.
#[derive(Debug)]
pub struct QueryBody {
    /// JSON.
    pub body: Vec<u8>,
    /// Time to wait for a message, in milliseconds.
    pub wait_ms: u64,
}

impl Route {
    /// Returns the route `GET path`.
    pub const fn get(path: &'static str) -> Route {
        Route::new(Method::Get, path)
    }

    /// Returns the route `POST path`.
    pub const fn post(path: &'static str) -> Route {
        Route::new(Method::Post, path)
    }

    /// Returns the route `DELETE path`.
    pub const fn delete(path: &'static str) -> Route {
        Route::new(Method::Delete, path)
    }

    const fn new(method: Method, path: &'static str) -> Route {
        Route {
            method,
            path,
            body: BodyFrom::Body,
            reads: false,
            query: Vec::new,
        }
    }

    /// Changes the source of the call's body.
    #[must_use]
    pub const fn body_from(self, body: BodyFrom) -> Route {
        Route { body, ..self }
    }

    /// Says that the headers `Duet-Consistency` and `Duet-Min-Index` have an effect.
    #[must_use]
    pub const fn reads(self) -> Route {
        Route {
            reads: true,
            ..self
        }
    }

    /// Says that the query has the fields of `Q` as parameters.
    #[must_use]
    pub const fn query<Q: IntoParams>(self) -> Route {
        Route {
            query: || Q::into_params(|| Some(ParameterIn::Query)),
            ..self
        }
    }
}

/// Format of error responses. Each family of routes has its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorShape {
    /// `{"status":"error","error":{…}}`.
    Sql,
    /// `{"error":"text","code":"…"}`.
    Plain,
    /// `{"error":"unauthorized","message":"text"}`.
    Auth,
}

impl ErrorShape {
    /// Returns the format of errors for a path, even if there is no such route.
    pub fn of_path(path: &str) -> ErrorShape {
        let below = |base: &str| {
            path.strip_prefix(base)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        if below(api::paths::SQL) || path == api::paths::TABLE_APPEND {
            ErrorShape::Sql
        } else if below("/v1/api/auth") {
            ErrorShape::Auth
        } else {
            ErrorShape::Plain
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_family_of_paths_has_its_own_error_format() {
        let shapes = [
            ("/v1/api/sql", ErrorShape::Sql),
            ("/v1/api/sql/more", ErrorShape::Sql),
            ("/v1/api/sqlite", ErrorShape::Plain),
            ("/v1/api/auth/nope", ErrorShape::Auth),
            ("/v1/api/topics/nope", ErrorShape::Plain),
        ];
        for (path, shape) in shapes {
            assert_eq!(ErrorShape::of_path(path), shape, "{path}");
        }
    }
}
