//! The output of `\d` and related commands.

use std::io::{self, Write};

use client::ErrorCode;
use serde_json::Value;

use super::session::Session;
use super::split;
use crate::cli::error::CliError;
use crate::cli::output::text;
use crate::cli::topic::{routes, select};

const TABLES: &str = "SELECT namespace_id AS namespace, table_name AS name, table_type AS type \
                      FROM system.tables ORDER BY namespace_id, table_name";

/// Lists tables.
pub async fn tables(session: &Session) -> Result<(), CliError> {
    session.show(TABLES).await
}

/// Lists tables and topics.
pub async fn list(session: &Session) -> Result<(), CliError> {
    let topics = "SELECT topic_id AS topic, partitions FROM system.topics ORDER BY topic_id";
    session.show(&format!("{TABLES}; {topics}")).await
}

/// Shows the columns of a table and the topics it feeds, or shows a topic.
pub async fn one(session: &Session, name: &str) -> Result<(), CliError> {
    let topics = "SELECT topic_id, routes FROM system.topics ORDER BY topic_id";
    let topics = select(&session.client, topics, Vec::new()).await?;
    let full = split::qualified(name, session.namespace.as_deref());
    let columns = match session.send(&format!("DESCRIBE {name}")).await {
        Ok(columns) => columns,
        Err(error) if error.code() == Some(ErrorCode::TableNotFound) => {
            return match topics.iter().find(|topic| topic[0] == full.as_str()) {
                Some(topic) => show_topic(&full, &topic[1]),
                None => Err(error),
            };
        }
        Err(error) => return Err(error),
    };
    session.print(&columns)?;
    for topic in &topics {
        for route in routes(&topic[1]) {
            if route["table_id"] == full.as_str() {
                let (topic, when) = (text(&topic[0]), condition(&route));
                writeln!(io::stdout(), "feeds topic {topic} {when}")?;
            }
        }
    }
    Ok(())
}

fn show_topic(name: &str, sources: &Value) -> Result<(), CliError> {
    let mut out = io::stdout().lock();
    writeln!(out, "topic {name}")?;
    for route in routes(sources) {
        writeln!(
            out,
            "fed by {} {}",
            text(&route["table_id"]),
            condition(&route)
        )?;
    }
    writeln!(out, "read it with: CONSUME FROM {name} FROM EARLIEST;")?;
    Ok(())
}

/// Returns the operation and the condition of a topic's source.
fn condition(route: &Value) -> String {
    let on = text(&route["op"]).to_uppercase();
    match &route["filter_expr"] {
        Value::Null => format!("on {on}"),
        filter => format!("on {on} where {}", text(filter)),
    }
}

/// Shows the node and the user of this connection.
pub async fn connection(session: &Session) -> Result<(), CliError> {
    let me = session.client.me().await?;
    let node = me
        .node
        .map_or_else(String::new, |id| format!(" (node {id})"));
    let namespace = match &session.namespace {
        Some(name) => format!(", in namespace {name}"),
        None => String::new(),
    };
    let user = &me.body.user;
    writeln!(
        io::stdout(),
        "Connected to {}{node} as {} with role {}{namespace}.",
        me.url,
        user.id,
        user.role
    )?;
    Ok(())
}
