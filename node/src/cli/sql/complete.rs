//! Completion at the prompt.

use client::Client;
use rustyline::completion::Completer;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::validate::Validator;
use rustyline::{Context, Helper};

use super::commands;
use crate::cli::output::text;

/// Keywords that are completed, in addition to names.
const KEYWORDS: &[&str] = &[
    "ACK",
    "ADD COLUMN",
    "ADD CONSTRAINT",
    "ADD SOURCE",
    "ADOPT FILES",
    "ALTER DEFAULT PRIVILEGES",
    "ALTER DOMAIN",
    "ALTER INDEX",
    "ALTER POLICY",
    "ALTER SCHEDULE",
    "ALTER SEQUENCE",
    "ALTER SYSTEM",
    "ALTER TABLE",
    "ALTER TOPIC",
    "ALTER TYPE",
    "ALTER USER",
    "ALTER VIEW",
    "AND",
    "AS",
    "ASC",
    "AT TIME ZONE",
    "BEGIN",
    "BETWEEN",
    "BIGINT",
    "BIGSERIAL",
    "BOOLEAN",
    "CANCEL",
    "CANCEL TASK",
    "CHECK",
    "CLEAR TOPIC",
    "COMMIT",
    "CONSUME FROM",
    "CREATE CONSUMER GROUP",
    "ALTER CONSUMER GROUP",
    "DELIVER AT",
    "EXTEND",
    "FENCE",
    "PUBLISH INTO",
    "REDRIVE",
    "COUNT(*)",
    "CREATE DOMAIN",
    "CREATE FUNCTION",
    "CREATE INDEX",
    "CREATE NAMESPACE",
    "CREATE POLICY",
    "CREATE SCHEDULE",
    "CREATE SEQUENCE",
    "CREATE SHARED TABLE",
    "CREATE STREAM TABLE",
    "CREATE TABLE",
    "CREATE TOPIC",
    "CREATE TRIGGER",
    "CREATE TYPE",
    "CREATE UNIQUE INDEX",
    "CREATE USER",
    "CREATE USER TABLE",
    "CREATE VIEW",
    "CRON",
    "DEFAULT",
    "DEFERRABLE INITIALLY DEFERRED",
    "DELETE FROM",
    "DESC",
    "DESCRIBE",
    "DISTINCT",
    "DROP CONSTRAINT",
    "DROP CONSUMER GROUP",
    "DROP DOMAIN",
    "DROP FUNCTION",
    "DROP INDEX",
    "DROP NAMESPACE",
    "DROP POLICY",
    "DROP SCHEDULE",
    "DROP SEQUENCE",
    "DROP TABLE",
    "DROP TOPIC",
    "DROP TRIGGER",
    "DROP TYPE",
    "DROP USER",
    "DROP VIEW",
    "EARLIEST",
    "ENABLE ROW LEVEL SECURITY",
    "EXECUTE AS EVERY USER",
    "EXECUTE AS USER",
    "EXISTS",
    "EXPLAIN",
    "FOREIGN KEY",
    "FROM",
    "GENERATED ALWAYS AS",
    "GENERATED ALWAYS AS IDENTITY",
    "GENERATE_SERIES",
    "GRANT",
    "GROUP BY",
    "HAVING",
    "IF EXISTS",
    "IF NOT EXISTS",
    "INSERT INTO",
    "INTEGER",
    "IS NOT NULL",
    "IS NULL",
    "JOIN",
    "JSONB_AGG",
    "JSONB_ARRAY_ELEMENTS",
    "JSONB_BUILD_OBJECT",
    "JSONB_SET",
    "LATERAL",
    "LATEST",
    "LEFT JOIN",
    "LIKE",
    "LIMIT",
    "LIMIT FOR USER",
    "LIMIT PER USER",
    "LOCK TABLE",
    "MERGE INTO",
    "NACK",
    "NEXTVAL(",
    "NOLOGIN",
    "NOT NULL",
    "NOW()",
    "OFFSET",
    "ON CONFLICT DO NOTHING",
    "ON DELETE CASCADE",
    "ORDER BY",
    "PARTITIONS",
    "PAYLOAD",
    "PRIMARY KEY",
    "RENAME TO",
    "REFERENCES",
    "RESET CONSUMER GROUP",
    "RETURNING",
    "REVOKE",
    "ROLLBACK",
    "SELECT",
    "SERIAL",
    "SET",
    "SET CONSTRAINTS",
    "SHOW CANCELLED",
    "SHOW NAMESPACES",
    "SHOW STEPS",
    "SHOW JOBS",
    "ALLOW STATEMENT",
    "DROP STATEMENT",
    "SHOW TABLES",
    "SIGNAL",
    "SPAWN",
    "STEP",
    "TEXT",
    "TIMESTAMP",
    "TRUNCATE TABLE",
    "ULID()",
    "UNION ALL",
    "UPDATE",
    "USE",
    "VALIDATE CONSTRAINT",
    "VALUES",
    "VARCHAR",
    "WAIT",
    "WHERE",
    "WITHOUT MESSAGES",
];

/// Words that are followed by the name of a table or topic.
const BEFORE_NAMES: [&str; 15] = [
    "FROM",
    "INTO",
    "JOIN",
    "UPDATE",
    "TABLE",
    "VIEW",
    "TOPIC",
    "SOURCE",
    "DESCRIBE",
    "ACK",
    "NACK",
    "ON",
    "\\D",
    "\\D+",
    "REFERENCES",
];

/// Names that can be completed.
#[derive(Debug, Default)]
pub struct Names {
    /// Tables and topics, with their namespaces.
    objects: Vec<String>,
    /// Columns, each with its table.
    columns: Vec<(String, String)>,
}

impl Names {
    /// Reads the names from a node. The result lacks names that the user may not list. It is empty
    /// if no node responds, because the next statement will report that.
    pub async fn read(client: &Client) -> Names {
        let columns = "SELECT namespace_id || '.' || table_name, column_name FROM system.columns";
        let columns: Vec<(String, String)> = rows(client, columns)
            .await
            .into_iter()
            .filter_map(|row| Some((row.first()?.clone(), row.get(1)?.clone())))
            .collect();
        let topics = rows(client, "SELECT topic_id FROM system.topics").await;
        let mut objects: Vec<String> = topics.into_iter().flatten().collect();
        objects.extend(columns.iter().map(|(table, _)| table.clone()));
        objects.sort();
        objects.dedup();
        Names { objects, columns }
    }
}

async fn rows(client: &Client, query: &str) -> Vec<Vec<String>> {
    let answer = client.query(query).await;
    let results = answer.map(|answer| answer.body.results).unwrap_or_default();
    let rows = results.into_iter().filter_map(|result| result.rows);
    let texts = |row: Vec<_>| row.iter().map(text).collect();
    rows.flatten().map(texts).collect()
}

/// Completes words for the line editor.
#[derive(Debug, Default)]
pub struct PromptHelper {
    pub names: Names,
    /// The namespace selected with `USE`. Its tables can also be completed without the namespace.
    pub namespace: Option<String>,
    /// The lines of the statement before the current one.
    pub before: String,
}

impl Helper for PromptHelper {}

impl Hinter for PromptHelper {
    type Hint = String;
}

impl Highlighter for PromptHelper {}

impl Validator for PromptHelper {}

impl Completer for PromptHelper {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        at: usize,
        _context: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        Ok(self.candidates(line, at))
    }
}

impl PromptHelper {
    /// Returns the start of the word at the cursor and its completions.
    fn candidates(&self, line: &str, at: usize) -> (usize, Vec<String>) {
        let before = &line[..at];
        let in_word = |c: char| c.is_alphanumeric() || "._\\\"".contains(c);
        let start = before.rfind(|c| !in_word(c)).map_or(0, |at| {
            at + before[at..].chars().next().map_or(0, char::len_utf8)
        });
        let word = &before[start..];
        let starts = |candidate: &str| {
            let head = candidate.get(..word.len());
            head.is_some_and(|head| head.eq_ignore_ascii_case(word))
        };
        if word.starts_with('\\') {
            let commands = commands::NAMES.iter().filter(|name| starts(name));
            return (start, commands.map(|name| (*name).to_owned()).collect());
        }
        let previous = before[..start].split_whitespace().next_back();
        let previous = previous.unwrap_or_default().to_uppercase();
        let wants_name = BEFORE_NAMES.contains(&previous.as_str());
        let mut found = self.objects();
        if !wants_name {
            // An empty word would match every name.
            if word.is_empty() {
                return (start, Vec::new());
            }
            found.extend(self.columns(line));
        }
        found.retain(|name| starts(name));
        if !wants_name {
            found.extend(keywords(word));
        }
        found.sort();
        found.dedup();
        (start, found)
    }

    /// Returns tables and topics. Those in the selected namespace also appear without their
    /// namespace.
    fn objects(&self) -> Vec<String> {
        let mut objects = self.names.objects.clone();
        for name in &self.names.objects {
            if let Some((namespace, short)) = name.split_once('.')
                && self.namespace.as_deref() == Some(namespace)
            {
                objects.push(short.to_owned());
            }
        }
        objects
    }

    /// Returns the columns of the tables in the statement, or all columns if it names no table.
    fn columns(&self, line: &str) -> Vec<String> {
        let statement = format!("{}{line}", self.before).to_lowercase();
        let is_named = |table: &str| {
            let short = table.split_once('.').map_or(table, |(_, name)| name);
            let mut words = statement.split(|c: char| !c.is_alphanumeric() && c != '_');
            words.any(|word| word == short)
        };
        let columns = &self.names.columns;
        let any = columns.iter().any(|(table, _)| is_named(table));
        let of_named = columns.iter().filter(|(table, _)| !any || is_named(table));
        of_named.map(|(_, column)| column.clone()).collect()
    }
}

/// Returns the keywords that start with the word, in the same case.
fn keywords(word: &str) -> impl Iterator<Item = String> {
    let upper = word.to_uppercase();
    let lower = !word.chars().any(char::is_uppercase);
    let found = KEYWORDS
        .iter()
        .filter(move |keyword| keyword.starts_with(&upper));
    found.map(move |keyword| match lower {
        true => keyword.to_lowercase(),
        false => (*keyword).to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn complete(line: &str) -> Vec<String> {
        let column = |table: &str, column: &str| (table.to_owned(), column.to_owned());
        let helper = PromptHelper {
            names: Names {
                objects: vec![
                    "demo.events".into(),
                    "demo.messages".into(),
                    "x.other".into(),
                ],
                columns: vec![
                    column("demo.messages", "author"),
                    column("x.other", "audit"),
                ],
            },
            namespace: Some("demo".into()),
            before: String::new(),
        };
        helper.candidates(line, line.len()).1
    }

    #[test]
    fn words_are_completed_in_their_own_case() {
        assert_eq!(complete("sel"), ["select"]);
        assert_eq!(complete("SEL"), ["SELECT"]);
        assert_eq!(complete("é"), [""; 0]);
        assert_eq!(complete("SELECT "), [""; 0]);
    }

    #[test]
    fn only_names_are_completed_after_from() {
        assert_eq!(complete("SELECT * FROM demo.m"), ["demo.messages"]);
        assert_eq!(complete("SELECT * FROM m"), ["messages"]);
        let all = [
            "demo.events",
            "demo.messages",
            "events",
            "messages",
            "x.other",
        ];
        assert_eq!(complete("select * from "), all);
        assert_eq!(complete("\\d x"), ["x.other"]);
    }

    #[test]
    fn columns_of_the_named_tables_are_completed() {
        assert_eq!(complete("SELECT au"), ["audit", "author"]);
        assert_eq!(complete("SELECT * FROM messages WHERE au"), ["author"]);
    }

    #[test]
    fn commands_are_completed_after_a_backslash() {
        assert_eq!(complete("\\ti"), ["\\timing"]);
    }
}
