//! Lists the names on which programs and operators rely, such as `flag duet serve --http`.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::Cluster;

/// Returns the commands, flags, variables, routes, fields, metrics and labels of the tested binary.
pub async fn names(cluster: &Cluster) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let mut commands = vec!["duet".to_owned()];
    while let Some(command) = commands.pop() {
        let args: Vec<&str> = command.split(' ').skip(1).chain(["--help"]).collect();
        let help = cluster.duet_ok(&args).await;
        commands.extend(subcommands(&help).map(|name| format!("{command} {name}")));
        names.extend(flags(&help).map(|flag| format!("flag {command} {flag}")));
        names.extend(variables(&help).map(|name| format!("variable {command} {name}")));
        names.insert(format!("command {command}"));
    }
    let (api, root) = (cluster.api(), cluster.root().await);
    for url in api.urls() {
        names.extend(routes(&api.get_from(url, "/openapi.json", &[]).await.body));
        names.extend(
            crate::Metrics::text(&root, url)
                .await
                .lines()
                .flat_map(metric),
        );
    }
    names
}

fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    let lines = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let lines = lines.take_while(|line| !line.is_empty());
    let names = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    names.filter(|name| !name.is_empty() && *name != "help")
}

fn flags(help: &str) -> impl Iterator<Item = &str> {
    // Descriptions, which may mention other flags, are indented further.
    let lines = help
        .lines()
        .filter(|line| line.starts_with("  -") || line.starts_with("      --"));
    let flags = lines.flat_map(|line| {
        line.split_whitespace()
            .take_while(|word| word.starts_with('-'))
    });
    flags.filter_map(|flag| flag.split([',', '[', '=', '.']).next())
}

fn variables(help: &str) -> impl Iterator<Item = &str> {
    let notes = help.split("[env:").skip(1);
    notes.filter_map(|note| note.trim_start().split(['=', ']']).next())
}

/// Returns the routes of an OpenAPI document, and the fields of its bodies.
fn routes(document: &Value) -> Vec<String> {
    fn members(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
        object.as_object().into_iter().flatten()
    }
    let mut names = Vec::new();
    for (path, methods) in members(&document["paths"]) {
        let methods = members(methods).map(|(method, _)| method.to_uppercase());
        names.extend(methods.map(|method| format!("route {method} {path}")));
    }
    for (body, schema) in members(&document["components"]["schemas"]) {
        let fields = members(&schema["properties"]);
        names.extend(fields.map(|(field, _)| format!("field {body} {field}")));
    }
    names
}

/// Returns the metric that a line of `/metrics` declares, or the labels of its sample.
fn metric(line: &str) -> Vec<String> {
    if let Some(name_and_type) = line.strip_prefix("# TYPE ") {
        return vec![format!("metric {name_and_type}")];
    }
    let Some((name, labels)) = line.split_once('{').filter(|_| !line.starts_with('#')) else {
        return Vec::new();
    };
    let labels = labels.split("\",").filter_map(|pair| pair.split_once('='));
    labels
        .map(|(label, _)| format!("label {name} {label}"))
        .collect()
}
