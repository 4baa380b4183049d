//! `duet topic`: shows topics, their messages and their consumer groups.

mod groups;
mod tail;

use std::io::{self, Write};

use api::topics::{PartitionEnd, TopicPartition};
use api::{ResultSet, SqlRequest};
use clap::{Args, Subcommand};
use client::{Client, RequestOptions};
use serde_json::Value;

use super::connection::ConnectionArgs;
use super::error::CliError;
use super::output::{Cell, table, text};

/// Arguments of `duet topic`.
#[derive(Args, Debug)]
pub struct TopicArgs {
    #[command(subcommand)]
    command: TopicCommand,
    #[command(flatten)]
    pub(super) connection: ConnectionArgs,
}

#[derive(Debug, Subcommand)]
enum TopicCommand {
    /// List all topics
    List,
    /// Show the sources and the offsets of a topic
    Describe {
        /// Name of the topic, such as demo.message_events
        topic: String,
    },
    /// Print messages without a consumer group and without acknowledging them
    Tail(tail::TailArgs),
    /// List the consumer groups of a topic
    Groups {
        /// Name of the topic
        topic: String,
    },
    /// Show how far each group is behind
    Lag {
        /// Name of the topic
        topic: String,
        /// Show only this group
        group: Option<String>,
    },
    /// Move the position of a group; its leases end
    Reset(groups::ResetArgs),
}

/// Runs `duet topic`.
pub async fn run(args: TopicArgs) -> Result<(), CliError> {
    let client = args.connection.client()?;
    match args.command {
        TopicCommand::List => list(&client).await,
        TopicCommand::Describe { topic } => describe(&client, &topic).await,
        TopicCommand::Tail(args) => tail::run(&client, &args).await,
        TopicCommand::Groups { topic } => groups::list(&client, &topic).await,
        TopicCommand::Lag { topic, group } => groups::lag(&client, &topic, group.as_deref()).await,
        TopicCommand::Reset(args) => groups::reset(&client, &args).await,
    }
}

async fn list(client: &Client) -> Result<(), CliError> {
    let sql = "SELECT topic_id, partitions, retention_seconds, retention_max_bytes, routes \
               FROM system.topics ORDER BY topic_id";
    let topics = select(client, sql, Vec::new()).await?;
    let headers = [
        "topic",
        "partitions",
        "retention_seconds",
        "retention_max_bytes",
        "sources",
    ];
    let rows: Vec<Vec<Cell>> = topics
        .iter()
        .map(|row| {
            let numbers = row[1..4].iter().map(|value| Cell::right(text(value)));
            let mut cells = vec![Cell::left(text(&row[0]))];
            cells.extend(numbers);
            cells.push(Cell::right(routes(&row[4]).len()));
            cells
        })
        .collect();
    print_table(&headers, &rows)
}

async fn describe(client: &Client, topic: &str) -> Result<(), CliError> {
    let sql = "SELECT partitions, retention_seconds, retention_max_bytes, routes, created_at \
               FROM system.topics WHERE topic_id = $1";
    let rows = select(client, sql, vec![topic.into()]).await?;
    let Some(row) = rows.first() else {
        return Err(no_topic(topic));
    };
    let ends = ends(client, topic, partitions(&row[0])?).await?;
    let mut out = io::stdout().lock();
    writeln!(out, "topic                {topic}")?;
    writeln!(out, "created              {}", text(&row[4]))?;
    writeln!(out, "retention_seconds    {}", text(&row[1]))?;
    writeln!(out, "retention_max_bytes  {}", text(&row[2]))?;
    writeln!(out)?;
    let sources: Vec<Vec<Cell>> = routes(&row[3])
        .iter()
        .map(|route| {
            let field = |name: &str| {
                let value = route.get(name).filter(|value| !value.is_null());
                Cell::left(value.map_or_else(String::new, text))
            };
            [
                "table_id",
                "op",
                "payload_mode",
                "filter_expr",
                "key_expr",
                "deliver_at_expr",
            ]
            .map(field)
            .into()
        })
        .collect();
    table(
        &mut out,
        &["source", "on", "payload", "where", "key", "deliver at"].map(Cell::left),
        &sources,
    )?;
    writeln!(out)?;
    let partitions: Vec<Vec<Cell>> = ends
        .iter()
        .map(|end| vec![Cell::right(end.partition_id), Cell::right(end.next_offset)])
        .collect();
    table(
        &mut out,
        &["partition", "next_offset"].map(Cell::left),
        &partitions,
    )?;
    Ok(())
}

/// Returns the sources of a topic, which the system table stores as JSON text.
pub(in crate::cli) fn routes(cell: &Value) -> Vec<Value> {
    let parsed = match cell {
        Value::String(text) => serde_json::from_str(text).unwrap_or_default(),
        other => other.clone(),
    };
    parsed.as_array().cloned().unwrap_or_default()
}

async fn partition_count(client: &Client, topic: &str) -> Result<u32, CliError> {
    let sql = "SELECT partitions FROM system.topics WHERE topic_id = $1";
    let rows = select(client, sql, vec![topic.into()]).await?;
    let row = rows.first().ok_or_else(|| no_topic(topic))?;
    partitions(&row[0])
}

async fn ends(client: &Client, topic: &str, count: u32) -> Result<Vec<PartitionEnd>, CliError> {
    let partitions = (0..count)
        .map(|partition_id| TopicPartition {
            topic_id: topic.to_owned(),
            partition_id,
        })
        .collect();
    Ok(client.latest_offsets(partitions).await?.body.offsets)
}

fn partitions(cell: &Value) -> Result<u32, CliError> {
    number(cell)
        .and_then(|count| u32::try_from(count).ok())
        .ok_or_else(|| CliError::Answer(format!("{cell} is not a number of partitions")))
}

/// Parses a whole number. BIGINT columns return it as text.
fn number(cell: &Value) -> Option<u64> {
    match cell {
        Value::Number(number) => number.as_u64(),
        Value::String(text) => text.parse().ok(),
        _ => None,
    }
}

/// Runs a query whose columns are known, and returns its rows.
pub(in crate::cli) async fn select(
    client: &Client,
    sql: &str,
    params: Vec<Value>,
) -> Result<Vec<Vec<Value>>, CliError> {
    let request = SqlRequest::with_params(sql, params);
    let answer = client.execute(&request, &RequestOptions::read()).await?;
    let Some(ResultSet {
        schema: Some(schema),
        rows: Some(rows),
        ..
    }) = answer.body.results.into_iter().next()
    else {
        return Err(CliError::Answer(format!("no rows from {sql}")));
    };
    match rows.iter().find(|row| row.len() != schema.len()) {
        Some(row) => Err(CliError::Answer(format!("the row has {} cells", row.len()))),
        None => Ok(rows),
    }
}

fn no_topic(topic: &str) -> CliError {
    CliError::NotFound {
        kind: "topic",
        name: topic.to_owned(),
    }
}

fn print_table(headers: &[&str], rows: &[Vec<Cell>]) -> Result<(), CliError> {
    let headers: Vec<Cell> = headers.iter().map(|header| Cell::left(*header)).collect();
    Ok(table(&mut io::stdout().lock(), &headers, rows)?)
}
