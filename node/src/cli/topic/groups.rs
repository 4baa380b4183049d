//! Shows and moves the positions of consumer groups.

use api::SqlRequest;
use clap::Args;
use client::{Client, RequestOptions};

use super::{ends, number, partition_count, print_table, select};
use crate::cli::ask::confirm;
use crate::cli::error::CliError;
use crate::cli::output::{Cell, text};

/// Arguments of `duet topic reset`.
#[derive(Args, Debug)]
pub struct ResetArgs {
    /// Name of the topic
    topic: String,
    /// Name of the group
    group: String,
    /// New position: earliest, latest, an offset, or a time in RFC 3339
    #[arg(long, value_name = "POSITION")]
    to: Target,
    /// Move only this partition
    #[arg(long)]
    partition: Option<u32>,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

/// New position of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Target {
    Earliest,
    Latest,
    Offset(u64),
    Time(String),
}

impl std::str::FromStr for Target {
    type Err = String;

    fn from_str(word: &str) -> Result<Target, String> {
        if word.eq_ignore_ascii_case("earliest") {
            return Ok(Target::Earliest);
        }
        if word.eq_ignore_ascii_case("latest") {
            return Ok(Target::Latest);
        }
        if let Ok(offset) = word.parse() {
            return Ok(Target::Offset(offset));
        }
        match chrono::DateTime::parse_from_rfc3339(word) {
            Ok(_) => Ok(Target::Time(word.to_owned())),
            Err(_) => Err("must be earliest, latest, an offset, or a time in RFC 3339".into()),
        }
    }
}

/// Prints the groups of a topic.
pub async fn list(client: &Client, topic: &str) -> Result<(), CliError> {
    // This returns an error if the topic does not exist.
    partition_count(client, topic).await?;
    let sql = "SELECT group_id, partition_id, o.last_acked_offset, o.updated_at, g.lag, \
                      g.in_flight, g.oldest_waiting_ms, g.redelivered, g.dead_lettered, \
                      g.dropped, g.paused \
               FROM system.topic_offsets o \
               JOIN system.consumer_groups g USING (topic_id, group_id, partition_id) \
               WHERE topic_id = $1 ORDER BY group_id, partition_id";
    let rows = select(client, sql, vec![topic.into()]).await?;
    let cell = |(at, value)| match at {
        0 | 3 | 10 => Cell::left(text(value)),
        _ => Cell::right(text(value)),
    };
    let rows = rows
        .iter()
        .map(|row| row.iter().enumerate().map(cell).collect());
    let headers = [
        "group",
        "partition",
        "last_acked_offset",
        "updated",
        "lag",
        "in_flight",
        "oldest_waiting_ms",
        "redelivered",
        "dead_lettered",
        "dropped",
        "paused",
    ];
    print_table(&headers, &rows.collect::<Vec<_>>())
}

/// Prints how many messages each group has not acknowledged.
pub async fn lag(client: &Client, topic: &str, group: Option<&str>) -> Result<(), CliError> {
    let count = partition_count(client, topic).await?;
    let sql = "SELECT group_id, partition_id, o.last_acked_offset, g.lag \
               FROM system.topic_offsets o \
               JOIN system.consumer_groups g USING (topic_id, group_id, partition_id) \
               WHERE topic_id = $1 ORDER BY group_id, partition_id";
    let rows = select(client, sql, vec![topic.into()]).await?;
    let ends = ends(client, topic, count).await?;
    let mut lines = Vec::new();
    for row in rows
        .iter()
        .filter(|row| group.is_none_or(|group| row[0] == group))
    {
        let end = ends
            .iter()
            .find(|end| Some(u64::from(end.partition_id)) == number(&row[1]))
            .ok_or_else(|| CliError::Answer(format!("partition {} does not exist", row[1])))?;
        let position = number(&row[2]).map_or(0, |acked| acked + 1);
        lines.push(vec![
            Cell::left(text(&row[0])),
            Cell::right(text(&row[1])),
            Cell::right(position),
            Cell::right(end.next_offset),
            Cell::right(text(&row[3])),
        ]);
    }
    match group {
        Some(group) if lines.is_empty() => Err(CliError::NotFound {
            kind: "group",
            name: group.to_owned(),
        }),
        _ => print_table(
            &["group", "partition", "position", "next_offset", "lag"],
            &lines,
        ),
    }
}

/// Changes the position from which a group continues.
pub async fn reset(client: &Client, args: &ResetArgs) -> Result<(), CliError> {
    let sql = reset_statement(args);
    confirm(
        &format!(
            "Move group {:?} on {}? Its leases end, and their messages may be delivered again.",
            args.group, args.topic
        ),
        args.yes,
    )?;
    let answer = client
        .execute(&SqlRequest::new(sql), &RequestOptions::default())
        .await?;
    let message = answer
        .body
        .results
        .into_iter()
        .find_map(|result| result.message);
    println!("{}", message.unwrap_or_else(|| "Done".into()));
    Ok(())
}

fn reset_statement(args: &ResetArgs) -> String {
    let partition = args
        .partition
        .map_or_else(String::new, |id| format!(" PARTITION {id}"));
    let target = match &args.to {
        Target::Earliest => "EARLIEST".to_owned(),
        Target::Latest => "LATEST".to_owned(),
        Target::Offset(offset) => offset.to_string(),
        Target::Time(time) => format!("TIMESTAMP {}", literal(time)),
    };
    format!(
        "RESET CONSUMER GROUP {} ON {}{partition} TO {target}",
        literal(&args.group),
        name(&args.topic)
    )
}

/// Formats a string literal.
fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Formats the name of a topic with quotes, so that its case is kept.
fn name(topic: &str) -> String {
    let parts: Vec<String> = topic
        .split('.')
        .map(|part| format!("\"{}\"", part.replace('"', "\"\"")))
        .collect();
    parts.join(".")
}

#[cfg(test)]
mod tests {
    use super::super::no_topic;
    use super::*;

    #[test]
    fn names_are_quoted_in_the_statement() {
        let mut args = ResetArgs {
            topic: "demo.Odd\"one".into(),
            group: "it's".into(),
            to: "EARLIEST".parse().unwrap(),
            partition: None,
            yes: true,
        };
        assert_eq!(
            reset_statement(&args),
            "RESET CONSUMER GROUP 'it''s' ON \"demo\".\"Odd\"\"one\" TO EARLIEST"
        );
        (args.partition, args.to) = (Some(3), "17".parse().unwrap());
        assert!(reset_statement(&args).ends_with(" PARTITION 3 TO 17"));
        args.to = "2026-04-18T12:00:00Z".parse().unwrap();
        assert!(reset_statement(&args).ends_with(" TO TIMESTAMP '2026-04-18T12:00:00Z'"));
    }

    #[test]
    fn a_position_is_a_word_a_number_or_a_time() {
        assert_eq!("latest".parse(), Ok(Target::Latest));
        for wrong in ["", "-1", "yesterday", "2026-04-18"] {
            assert!(wrong.parse::<Target>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn an_unknown_topic_is_reported() {
        assert_eq!(
            no_topic("demo.nope").to_string(),
            "topic \"demo.nope\" does not exist"
        );
    }
}
