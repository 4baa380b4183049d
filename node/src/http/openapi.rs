//! The OpenAPI document, served at `/openapi.json`.
//!
//! It is derived from the operations and from the types of their requests and responses. Routes
//! that belong to no operation, such as `/health`, are described here.

use api::backup::KnownParts;
use api::cluster::{HealthResponse, ReadyResponse};
use api::error::{AuthErrorBody, TopicErrorBody};
use api::headers::{self, Consistency};
use api::paths;
use api::sql::{CommitsRequest, RowFormat, SqlResponse};
use service::files::DOWNLOAD;
use service::live::{FOLLOW_ROWS, FOLLOW_TABLES, TablesStreamRequest};
use service::requests::handler::{Handler, OpensStream, Schemas, schemas};
use service::requests::operation::{Access, BodyFrom, ErrorShape, Method, Operation, Retry, Route};
use service::requests::operations::{self, Entry};
use service::sql::{Commits, Sql};
use service::state::backup::BACKUP;
use service::topics::STREAM;
use types::limits;
use utoipa::openapi::header::{Header, HeaderBuilder};
use utoipa::openapi::path::{OperationBuilder, Parameter, ParameterBuilder, ParameterIn};
use utoipa::openapi::request_body::RequestBodyBuilder;
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{
    ComponentsBuilder, Content, HttpMethod, InfoBuilder, LicenseBuilder, ObjectBuilder, OpenApi,
    OpenApiBuilder, Paths, Ref, Required, ResponseBuilder, Type,
};

/// Returns the document.
pub fn document() -> OpenApi {
    let mut routes = Routes::default();
    operations::ALL.iter().for_each(|entry| routes.add(entry));
    routes.add_stream();
    routes.add_table_stream();
    routes.add_tables_stream();
    routes.add_commits();
    routes.add_backup();
    routes.add_download();
    routes.add_own();
    let token = HttpBuilder::new()
        .scheme(HttpAuthScheme::Bearer)
        .bearer_format("JWT");
    let components = ComponentsBuilder::new()
        .schemas_from_iter(routes.schemas)
        .security_scheme("bearer", SecurityScheme::Http(token.build()));
    let license = LicenseBuilder::new()
        .name("Apache-2.0")
        .identifier(Some("Apache-2.0"));
    let info = InfoBuilder::new()
        .title("Duet")
        .version(env!("CARGO_PKG_VERSION"))
        .license(Some(license.build()))
        .description(Some(
            "A replicated SQL database whose tables feed topics. Any node answers any request.",
        ));
    OpenApiBuilder::new()
        .info(info)
        .paths(routes.paths)
        .components(Some(components.build()))
        .security(Some([SecurityRequirement::new("bearer", [""; 0])]))
        .build()
}

/// The described routes, and the schemas that they refer to.
#[derive(Default)]
struct Routes {
    paths: Paths,
    schemas: Schemas,
}

impl Routes {
    /// Adds the routes of an operation.
    fn add(&mut self, entry: &Entry) {
        for route in entry.operation.routes {
            let mut response = self.json("Done.", (entry.reply)());
            if entry.operation == Sql::OPERATION {
                for format in RowFormat::ALL {
                    response = response.content(format.media_type(), streamed(format));
                }
            }
            let mut described = self.describe(entry.operation, route, response);
            let request = (entry.request)();
            if matches!(route.body, BodyFrom::Body) && !request.is_empty() {
                let mut body = RequestBodyBuilder::new()
                    .content("application/json", self.content(request))
                    .required(Some(Required::True));
                if entry.operation == Sql::OPERATION {
                    body = body.content("multipart/form-data", Content::new(Some(sql_form())));
                }
                described = described.request_body(Some(body.build()));
            }
            let method = match route.method {
                Method::Get => HttpMethod::Get,
                Method::Post => HttpMethod::Post,
                Method::Delete => HttpMethod::Delete,
            };
            self.paths
                .add_path_operation(route.path, vec![method], described);
        }
    }

    /// Adds the stream, whose response is not JSON.
    fn add_stream(&mut self) {
        let events = "One event per message: its data is a `Message` as JSON, and its id is \
                      `partition:offset`. If an earlier topic of the same name was dropped, the id \
                      ends with `:` and the topic's id. An event named `error` contains an error \
                      body and is the last one. When the node stops, the stream ends without an \
                      error.";
        let last_event = "Id of the last event that the client received, from any node. The \
                          stream continues after it and ignores `from`. If the topic was dropped \
                          and created again, the stream starts with the first message of the new \
                          topic.";
        for route in STREAM.routes {
            let described = self
                .describe(STREAM, route, text(events, "text/event-stream"))
                .parameter(header(headers::LAST_EVENT_ID, last_event, string()));
            self.paths
                .add_path_operation(route.path, vec![HttpMethod::Get], described);
        }
    }

    /// Adds the stream of a table, whose response is not JSON.
    fn add_table_stream(&mut self) {
        let events = "An event `row` for each row, then `ready`, and then `insert`, `update` and \
                      `delete` in commit order. Their data is `{\"row\": {…}, \"key\": \"…\"}`. \
                      A change also has `\"more\": true` unless it ends its commit. After `reset`, \
                      discard all rows; they follow again. An event named `error` contains an \
                      error body and is the last one.";
        let last_event = "Id of the last event that the client received, from any node. The \
                          stream continues with the changes after it, followed by `ready`.";
        for route in FOLLOW_ROWS.routes {
            let described = self
                .describe(FOLLOW_ROWS, route, text(events, "text/event-stream"))
                .parameter(header(headers::LAST_EVENT_ID, last_event, string()));
            self.paths
                .add_path_operation(route.path, vec![HttpMethod::Get], described);
        }
    }

    /// Adds the stream with several subscriptions, whose response is not JSON.
    fn add_tables_stream(&mut self) {
        let events = "The events of each subscription, as in the stream of one table. Their data \
                      also has `subscription`, its position in the request. An `error` with this \
                      field ends only that subscription, and one without it ends the stream.";
        let request = schemas::<TablesStreamRequest>();
        self.add_posted(FOLLOW_TABLES, request, (events, "text/event-stream"));
    }

    /// Adds the commits that travel together, whose response is not JSON.
    fn add_commits(&mut self) {
        let lines = "One line for each commit, as soon as it has ended. It has the position of the \
                     `commit`, and the `status` and `response` of `POST /v1/api/sql`, with its \
                     headers as `index` and `retry_after`.";
        let response = (lines, RowFormat::Ndjson.media_type());
        self.add_posted(Commits::OPERATION, schemas::<CommitsRequest>(), response);
    }

    /// Adds an operation whose request is JSON, and whose response is text.
    fn add_posted(&mut self, operation: &Operation, request: Schemas, (about, kind): (&str, &str)) {
        let body = RequestBodyBuilder::new()
            .content("application/json", self.content(request))
            .required(Some(Required::True))
            .build();
        for route in operation.routes {
            let described = self
                .describe(operation, route, text(about, kind))
                .request_body(Some(body.clone()));
            self.paths
                .add_path_operation(route.path, vec![HttpMethod::Post], described);
        }
    }

    /// Adds the copy of the state, whose response is not JSON.
    fn add_backup(&mut self) {
        let lines = "Lines with JSON objects: one with `line` = `start`, one with `line` = `part` \
                     before the `bytes` of each part, and one with `line` = `end`. Without the \
                     last line, the copy is incomplete.";
        let after = "Send the log after this log index instead of the state.";
        for route in BACKUP.routes {
            let response = text(lines, "application/octet-stream");
            let described = self.describe(BACKUP, route, response).parameter(parameter(
                ParameterIn::Query,
                "after",
                after,
                number(),
            ));
            let rate = "Highest rate in MiB/s, or 0 for no limit. Default: 64.";
            let rate = parameter(ParameterIn::Query, "max_rate_mib", rate, number());
            let (mut described, mut method) = (described.parameter(rate), HttpMethod::Get);
            if matches!(route.method, Method::Post) {
                let body = RequestBodyBuilder::new()
                    .content("application/json", self.content(schemas::<KnownParts>()))
                    .required(Some(Required::True));
                (described, method) =
                    (described.request_body(Some(body.build())), HttpMethod::Post);
            }
            self.paths
                .add_path_operation(route.path, vec![method], described);
        }
    }

    /// Adds the download of a file.
    fn add_download(&mut self) {
        let content = "The content of the file, or the part that the header `Range` selects.";
        for route in DOWNLOAD.routes {
            let response = text(content, "application/octet-stream");
            let described = self.describe(DOWNLOAD, route, response);
            self.paths
                .add_path_operation(route.path, vec![HttpMethod::Get], described);
        }
    }

    /// Adds the routes that belong to no operation.
    fn add_own(&mut self) {
        let health = self.json("The process is running.", schemas::<HealthResponse>());
        let ready = self.json("The node is ready.", schemas::<ReadyResponse>());
        let not_ready = self.json("The node is not ready.", schemas::<ReadyResponse>());
        let metrics = text("Prometheus' text format.", "text/plain");
        let document = ResponseBuilder::new()
            .description("OpenAPI 3.1.")
            .content("application/json", Content::new(Some(ObjectBuilder::new())));
        let own = |id, summary, response: ResponseBuilder| {
            OperationBuilder::new()
                .operation_id(Some(id))
                .tag("node")
                .summary(Some(summary))
                .securities(Some([]))
                .response("200", response)
        };
        let ready = own("ready", "Check that the node can serve requests", ready);
        let socket = OperationBuilder::new()
            .operation_id(Some("socket"))
            .tag("tables")
            .summary(Some("Follow the rows of tables over a WebSocket"))
            .response(
                "101",
                ResponseBuilder::new().description("The socket is open."),
            );
        let all = [
            (paths::SOCKET, socket),
            (
                paths::HEALTH,
                own("health", "Check that the process is running", health),
            ),
            (paths::READY, ready.response("503", not_ready)),
            (
                paths::METRICS,
                own("metrics", "Get metrics for Prometheus", metrics),
            ),
            (
                paths::OPENAPI,
                own("openapi", "Get this document", document),
            ),
        ];
        for (path, described) in all {
            self.paths
                .add_path_operation(path, vec![HttpMethod::Get], described);
        }
    }

    /// Describes a route of an operation, except for the body of the request.
    fn describe(
        &mut self,
        operation: &Operation,
        route: &Route,
        response: ResponseBuilder,
    ) -> OperationBuilder {
        let (failed, error) = match ErrorShape::of_path(route.path) {
            ErrorShape::Sql => (
                "A statement failed. Earlier statements of the request stay committed.",
                schemas::<SqlResponse>(),
            ),
            ErrorShape::Auth => ("The request failed.", schemas::<AuthErrorBody>()),
            ErrorShape::Plain => ("The request failed.", schemas::<TopicErrorBody>()),
        };
        let index = number_header("Log index that the response reflects.");
        let node = number_header("Id of the node that answered.");
        let response = response
            .header(headers::INDEX, index)
            .header(headers::NODE, node);
        let described = OperationBuilder::new()
            // Operation ids must be unique. The first route gets the name of the operation, and
            // each other route gets the last part of its path.
            .operation_id(match operation.routes.first() {
                Some(first) if first.path == route.path => Some(operation.name),
                _ => route.path.rsplit('/').next(),
            })
            .tag(tag(route.path))
            .summary(Some(operation.summary))
            .parameters(Some(parameters(operation, route)))
            .response("200", response)
            .response("default", self.json(failed, error));
        match operation.access {
            Access::Anyone => described.securities(Some([])),
            Access::Consumer => described.description(Some(
                "Requires role `service` or a higher one, or the privilege `CONSUME` on the topic.",
            )),
            Access::Role(least, _) => {
                let role = least.as_str();
                described.description(Some(format!("Requires role `{role}` or a higher one.")))
            }
            Access::AnyLogin | Access::RefreshToken | Access::AnyUser => described,
        }
    }

    /// Returns a response with a JSON body.
    fn json(&mut self, description: &str, body: Schemas) -> ResponseBuilder {
        ResponseBuilder::new()
            .description(description)
            .content("application/json", self.content(body))
    }

    /// Adds the schemas of a body. Returns a reference to the first one.
    fn content(&mut self, body: Schemas) -> Content {
        let content = Content::new(body.first().map(|(name, _)| Ref::from_schema_name(name)));
        self.schemas.extend(body);
        content
    }
}

/// Returns the group of a path, which looks like `/v1/api/GROUP/…` or `/v1/GROUP/…`.
fn tag(path: &str) -> &str {
    let mut names = path.split('/').skip(2).filter(|name| *name != "api");
    names.next().unwrap_or_default()
}

/// Describes a result that is sent while its query runs.
fn streamed(format: RowFormat) -> Content {
    let description = match format {
        RowFormat::Ndjson => {
            "The result of a single query, without a limit: one line for each row, with a JSON \
             object. After an error, the last line is an object whose `error` is an object, and \
             the connection breaks off."
        }
        RowFormat::Arrow => {
            "The result of a single query, without a limit, in Arrow's IPC streaming format. After \
             an error, the connection breaks off."
        }
    };
    Content::new(Some(string().description(Some(description))))
}

/// Describes the `multipart/form-data` body of a SQL request, which can contain files.
fn sql_form() -> ObjectBuilder {
    let description = "Each `FILE('NAME')` in the statement refers to a part `file:NAME`. `params` \
                       and `param_types` are JSON text.";
    ObjectBuilder::new()
        .description(Some(description))
        .property("sql", string())
        .property("params", string())
        .property("param_types", string())
        .property("json_params", string())
        .property("namespace_id", string())
        .property("file:NAME", string())
        .required("sql")
}

/// Describes the variable parts of the path, the query and the headers.
fn parameters(operation: &Operation, route: &Route) -> Vec<Parameter> {
    let names = route.path.split(['{', '}']).skip(1).step_by(2);
    let variables = names.map(|name| {
        let (description, schema) = match name {
            "topic" => ("Name of the topic, such as `demo.events`.", string()),
            "namespace" => ("Namespace of the table.", string()),
            "table" => ("Name of the table.", string()),
            "sub" => ("Field `sub` of the cell that refers to the file.", string()),
            _ if operation == DOWNLOAD => {
                ("Field `id` of the cell that refers to the file.", string())
            }
            _ => ("Node id of the member.", number()),
        };
        parameter(ParameterIn::Path, name, description, schema)
    });
    let mut parameters: Vec<_> = variables.chain((route.query)()).collect();
    let timeout = format!(
        "Deadline of the request, in milliseconds. Default: {}.",
        limits::DEADLINE_DEFAULT_MS
    );
    let milliseconds = number().maximum(Some(limits::DEADLINE_MAX_MS));
    parameters.push(header(headers::TIMEOUT_MS, &timeout, milliseconds));
    let extension = "Milliseconds by which the progress of long work can extend the deadline.";
    parameters.push(header(headers::EXTEND_MS, extension, number()));
    if route.reads {
        let values = [Consistency::Linearizable, Consistency::Local].map(Consistency::as_str);
        let values = string().enum_values(Some(values));
        let consistency = "With `linearizable`, the default, the read sees every write that was \
                           acknowledged before. With `local` it sees what the node has applied, \
                           without waiting.";
        let min_index = "Log index that the node must have applied before it reads.";
        parameters.extend([
            header(headers::CONSISTENCY, consistency, values),
            header(headers::MIN_INDEX, min_index, number()),
        ]);
    }
    if operation.retry == Retry::WithKey {
        let key = "A write that is repeated with the same key within 24 hours changes nothing and \
                   returns the first response.";
        let text = string().max_length(Some(limits::IDEMPOTENCY_KEY_MAX_BYTES));
        parameters.push(header(headers::IDEMPOTENCY_KEY, key, text));
    }
    if operation == Sql::OPERATION {
        let transaction = "Id of the open transaction in which the statements run. COMMIT and \
                           ROLLBACK end it. COMMIT can be repeated if its response was lost.";
        parameters.push(header(headers::TRANSACTION, transaction, string()));
        let pid = "A random number by which `pg_cancel_backend` can cancel the request, unless it \
                   belongs to an open transaction.";
        let pids = number().minimum(Some(1)).maximum(Some(i32::MAX));
        parameters.push(header(headers::PID, pid, pids));
        let trace = "The trace of the request (W3C Trace Context). Each message that the \
                     statements create keeps it. An invalid value is ignored.";
        parameters.push(header(headers::TRACEPARENT, trace, string()));
    }
    parameters
}

fn header(name: &str, description: &str, schema: ObjectBuilder) -> Parameter {
    parameter(ParameterIn::Header, name, description, schema)
}

fn parameter(
    place: ParameterIn,
    name: &str,
    description: &str,
    schema: ObjectBuilder,
) -> Parameter {
    ParameterBuilder::new()
        .parameter_in(place)
        .required(Required::False)
        .name(name)
        .description(Some(description))
        .schema(Some(schema))
        .build()
}

/// Returns a response that is text.
fn text(description: &str, content_type: &str) -> ResponseBuilder {
    ResponseBuilder::new()
        .description(description)
        .content(content_type, Content::new(Some(string())))
}

/// Returns a header of a response.
fn number_header(description: &str) -> Header {
    HeaderBuilder::new()
        .description(Some(description))
        .schema(Some(number()))
        .build()
}

fn string() -> ObjectBuilder {
    ObjectBuilder::new().schema_type(Type::String)
}

fn number() -> ObjectBuilder {
    ObjectBuilder::new()
        .schema_type(Type::Integer)
        .minimum(Some(0))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::Value;

    use super::*;

    /// Returns all strings that the document has under this key.
    fn under<'a>(key: &str, document: &'a Value) -> Vec<&'a str> {
        let inner: Vec<&Value> = match document {
            Value::Object(map) => map.values().collect(),
            Value::Array(items) => items.iter().collect(),
            _ => Vec::new(),
        };
        let own = document.get(key).and_then(Value::as_str);
        let below = inner.into_iter().flat_map(|inner| under(key, inner));
        own.into_iter().chain(below).collect()
    }

    #[test]
    fn every_reference_exists_and_every_schema_is_used() {
        let document = serde_json::to_value(document()).expect("is JSON");
        let schemas = document["components"]["schemas"].as_object();
        let schemas = schemas.expect("has schemas").keys();
        let existing: BTreeSet<_> = schemas
            .map(|name| format!("#/components/schemas/{name}"))
            .collect();
        let used = under("$ref", &document).into_iter().map(str::to_owned);
        assert_eq!(used.collect::<BTreeSet<_>>(), existing);
    }

    #[test]
    fn the_further_fields_of_released_types_are_described() {
        let document = serde_json::to_value(document()).expect("is JSON");
        for (name, field) in [
            ("SqlRequest", "\"claim_id\":"),
            ("ConsumeRequest", "\"abandoned_claims\":"),
            ("ResultSet", "\"rolled_back\":"),
            ("Message", "\"traceparent\":"),
        ] {
            let schema = document["components"]["schemas"][name].to_string();
            assert!(schema.contains(field), "{name}: {schema}");
        }
    }

    #[test]
    fn operation_ids_are_unique() {
        let document = serde_json::to_value(document()).expect("is JSON");
        let ids = under("operationId", &document);
        assert_eq!(
            ids.iter().collect::<BTreeSet<_>>().len(),
            ids.len(),
            "{ids:?}"
        );
    }

    #[test]
    fn descriptions_have_no_links_of_rustdoc() {
        let document = serde_json::to_value(document()).expect("is JSON");
        let descriptions = under("description", &document);
        let linked = descriptions.iter().find(|text| text.contains("[`"));
        assert_eq!(linked, None);
    }

    #[test]
    fn the_reference_lists_every_route() {
        let document = serde_json::to_value(document()).expect("is JSON");
        let mut served = BTreeSet::new();
        for (path, methods) in document["paths"].as_object().expect("has paths") {
            for method in methods.as_object().expect("has methods").keys() {
                served.insert(format!("{} {path}", method.to_uppercase()));
            }
        }
        // The row of a route begins with its method and its path.
        let listed: BTreeSet<String> = include_str!("../../../docs/http.md")
            .lines()
            .filter_map(|line| line.strip_prefix("| `")?.split('`').next())
            .filter(|cell| cell.contains(" /"))
            .map(str::to_owned)
            .collect();
        assert_eq!(listed, served, "docs/http.md is out of date");
    }
}
