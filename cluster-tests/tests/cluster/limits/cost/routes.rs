//! Requests for each route of the OpenAPI document, in each of which one text or list is large.

use cluster_tests::Cluster;
use serde_json::{Map, Value, json};

use super::requests::{Case, Request, list};
use super::{BODY_BYTES, URL_BYTES};

/// Stands for the large part in a template.
const LARGE: &str = "\"LARGE\"";

/// The large part of a request: a text, or a list with copies of this element.
type Large = Option<String>;

/// Follows references, and leaves out the alternative null.
fn resolved<'a>(document: &'a Value, schema: &'a Value) -> &'a Value {
    if let Some(reference) = schema["$ref"].as_str() {
        return resolved(document, document.pointer(&reference[1..]).unwrap());
    }
    let mut alternatives = schema["oneOf"].as_array().into_iter().flatten();
    let other = alternatives.find(|of| of["type"] != "null");
    other.map_or(schema, |of| resolved(document, of))
}

fn has_type(schema: &Value, name: &str) -> bool {
    schema["type"] == name || schema["type"][0] == name
}

/// Returns a small value with which a request gets far.
fn smallest(document: &Value, name: &str, schema: &Value) -> Value {
    let schema = resolved(document, schema);
    match name {
        _ if has_type(schema, "array") => json!([]),
        _ if has_type(schema, "object") => {
            let names = schema["required"].as_array().into_iter().flatten();
            let field = |name: &Value| {
                let name = name.as_str().unwrap();
                let value = smallest(document, name, &schema["properties"][name]);
                (name.to_owned(), value)
            };
            names.map(field).collect::<Map<_, _>>().into()
        }
        "topic" | "topic_id" => json!("app.events"),
        "table" => json!("app.rows"),
        _ if has_type(schema, "string") => json!("a"),
        _ => json!(0),
    }
}

/// Returns a template for each text and each list in a value.
fn templates(document: &Value, schema: &Value) -> Vec<(Value, Large)> {
    let (schema, mut all) = (resolved(document, schema), Vec::new());
    if has_type(schema, "string") {
        all.push((json!("LARGE"), None));
    }
    if has_type(schema, "array") {
        let element = smallest(document, "", &schema["items"]);
        all.push((json!("LARGE"), Some(element.to_string())));
        let inner = templates(document, &schema["items"]);
        all.extend(inner.into_iter().map(|(of, large)| (json!([of]), large)));
    }
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        for (template, large) in templates(document, field) {
            let mut whole = smallest(document, "", schema);
            whole[name] = template;
            all.push((whole, large));
        }
    }
    all
}

fn case(method: &str, path: String, body: String, large: Large) -> Case {
    let (name, method) = (format!("{method} {path} {body}"), method.to_uppercase());
    Case::new(&name, move |times| {
        let filling = match &large {
            _ if !body.contains(LARGE) => String::new(),
            None => format!("\"{}\"", ",".repeat(BODY_BYTES * times)),
            Some(of) => format!("[{}]", list(of, BODY_BYTES * times / (of.len() + 1))),
        };
        // The client sends no longer URL, so a header has the rest.
        let padding = (!body.contains(LARGE)).then(|| ",".repeat(URL_BYTES * (times - 1)));
        Request::Http {
            method: method.clone(),
            path: path.replace("LARGE", &",".repeat(URL_BYTES)),
            header: ("Last-Event-ID", padding.unwrap_or_default()),
            body: body.replace(LARGE, &filling).into(),
        }
    })
}

pub async fn all(cluster: &Cluster) -> Vec<Case> {
    let (api, urls) = (cluster.api(), cluster.urls());
    let document = &api.get_from(&urls[0], "/openapi.json", &[]).await.body;
    let mut all = Vec::new();
    for (route, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            let parameters = operation["parameters"].as_array().into_iter().flatten();
            let names = parameters.filter(|of| of["in"] == "path" || of["in"] == "query");
            let names = Vec::from_iter(names.map(|of| of["name"].as_str().unwrap()));
            let path = |large: &str| {
                let mut path = route.clone();
                for name in &names {
                    let small = smallest(document, name, &json!({"type": "string"}));
                    let value = if *name == large {
                        "LARGE"
                    } else {
                        small.as_str().unwrap()
                    };
                    path = path.replace(&format!("{{{name}}}"), value);
                }
                match large.is_empty() || path.contains("LARGE") {
                    true => path,
                    false => format!("{path}?{large}=LARGE"),
                }
            };
            for name in names.iter().chain(&["other"]) {
                all.push(case(method, path(name), String::new(), None));
            }
            let schema = &operation["requestBody"]["content"]["application/json"]["schema"];
            for (body, large) in templates(document, schema) {
                all.push(case(method, path(""), body.to_string(), large));
            }
        }
    }
    assert!(all.len() > 100, "{}", all.len());
    all
}
