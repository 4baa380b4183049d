//! Runs SQL scripts on Duet and on PostgreSQL: the `.slt` files in `sql/tests`, and the examples in
//! a Markdown page. Both servers must return the results that the script contains.

mod quoting;

use std::path::Path;

use async_trait::async_trait;
use sqllogictest::{
    AsyncDB, DBOutput, DefaultColumnType, QueryExpect, Record, Runner, StatementExpect,
    parse_with_name,
};
use tokio_postgres::{Client, Config, NoTls, SimpleQueryMessage};

use crate::differential::answer::Refusal;
use crate::differential::postgres::{Postgres, refusal};
use crate::{Cluster, ROOT_PASSWORD};

/// A server that runs scripts.
pub struct Server {
    /// Name of the server in `onlyif` and `skipif`.
    name: &'static str,
    /// Keyword that follows CREATE to create a schema.
    schema: &'static str,
    /// Settings of a connection to each node.
    nodes: Vec<Config>,
    /// False if Duet must run all queries in DataFusion.
    is_direct: bool,
    /// True if the built-in names in statements get quotes.
    is_quoting: bool,
}

impl Server {
    /// Returns a server that runs statements on all nodes of a cluster.
    pub fn duet(cluster: &Cluster) -> Server {
        let nodes = cluster.nodes().iter().map(|node| {
            let mut config = Config::new();
            config.host(node.pg.ip().to_string()).port(node.pg.port());
            config.user("root").password(ROOT_PASSWORD).dbname("duet");
            config
        });
        Server {
            name: "duet",
            schema: "NAMESPACE",
            nodes: nodes.collect(),
            is_direct: true,
            is_quoting: false,
        }
    }

    /// Same as [`Server::duet`], but queries take the way that they would take for large tables.
    pub fn without_direct_executor(cluster: &Cluster) -> Server {
        Server {
            is_direct: false,
            ..Server::duet(cluster)
        }
    }

    /// Returns a server that runs statements on PostgreSQL.
    pub fn postgres(server: &Postgres) -> Server {
        Server {
            name: "postgresql",
            schema: "SCHEMA",
            nodes: vec![server.config()],
            is_direct: true,
            is_quoting: false,
        }
    }

    /// Returns this server with quotes around the names of built-in types, functions, operator
    /// classes and methods in the statements that must succeed. It leaves out records with
    /// `skipif quoting`.
    pub fn quoting(self) -> Server {
        Server {
            is_quoting: true,
            ..self
        }
    }

    /// Runs a script in a schema of its own. Returns a description of each statement that failed or
    /// returned another result.
    pub async fn run(&self, name: &str, script: &str) -> Vec<String> {
        let records = match parse(name, script) {
            Ok(records) => records,
            Err(error) => return vec![error],
        };
        let schema = format!("slt_{}", name.replace(['/', '.'], "_"));
        let create = format!("CREATE {} {schema}", self.schema);
        // Connect to one node only, because a login takes long in an unoptimised build.
        let created = match connect(&self.nodes[..1], self, "public").await {
            Ok(mut session) => session.run(&create).await.map(drop),
            Err(error) => Err(error),
        };
        if let Err(error) = created {
            return vec![format!("{}: {create}: {error}", self.name)];
        }
        let mut runner = Runner::new(|| connect(&self.nodes, self, &schema));
        if self.is_quoting {
            runner.add_label("quoting");
        }
        runner.with_column_validator(|actual, expected| actual.len() == expected.len());
        let mut failures = Vec::new();
        for mut record in records {
            match &mut record {
                // The text of an error can depend on the spelling.
                Record::Statement {
                    expected: StatementExpect::Error(_),
                    ..
                }
                | Record::Query {
                    expected: QueryExpect::Error(_),
                    ..
                } => {}
                Record::Statement { sql, .. } | Record::Query { sql, .. } if self.is_quoting => {
                    *sql = quoting::quoted(sql);
                }
                _ => {}
            }
            if let Err(error) = runner.run_async(record).await {
                let executor = if self.is_direct { "" } else { " (planned)" };
                failures.push(format!("{}{executor}: {error}", self.name));
            }
        }
        failures
    }
}

/// Parses a script. Refuses a record that accepts any error, because a typing mistake or an
/// internal error would pass it.
fn parse(name: &str, script: &str) -> Result<Vec<Record<DefaultColumnType>>, String> {
    let records = parse_with_name(script, name).map_err(|error| error.to_string())?;
    for record in &records {
        if let Record::Statement {
            loc,
            expected: StatementExpect::Error(error),
            ..
        }
        | Record::Query {
            loc,
            expected: QueryExpect::Error(error),
            ..
        } = record
            && error.is_match("", None)
        {
            return Err(format!("{loc}: name the text or the SQLSTATE of the error"));
        }
    }
    Ok(records)
}

/// Connects to these nodes of a server.
async fn connect(nodes: &[Config], server: &Server, schema: &str) -> Result<Session, Refusal> {
    let mut clients = Vec::new();
    for node in nodes {
        let mut config = node.clone();
        let executor = if server.is_direct {
            ""
        } else {
            " -c duet.direct_executor=off"
        };
        config.options(format!("-c search_path={schema}{executor}"));
        let connected = config.connect(NoTls).await;
        let (client, connection) = connected.map_err(|error| refusal(&error))?;
        // This task transfers the data of the connection. It ends when the client is dropped.
        tokio::spawn(connection);
        clients.push(client);
    }
    Ok(Session {
        name: server.name,
        clients,
        turn: 0,
        is_in_transaction: false,
    })
}

/// Connections to all nodes of a server. Each statement goes to the next node, but all statements
/// of a transaction go to the same one.
struct Session {
    name: &'static str,
    clients: Vec<Client>,
    turn: usize,
    is_in_transaction: bool,
}

#[async_trait]
impl AsyncDB for Session {
    type Error = Refusal;
    type ColumnType = DefaultColumnType;

    async fn run(&mut self, sql: &str) -> Result<DBOutput<DefaultColumnType>, Refusal> {
        let client = &self.clients[self.turn % self.clients.len()];
        let answer = client.simple_query(sql).await;
        let words: Vec<&str> = sql.split_whitespace().take(2).collect();
        match words.as_slice() {
            ["BEGIN", ..] => self.is_in_transaction = true,
            ["ROLLBACK", "TO"] => {}
            ["COMMIT" | "ROLLBACK", ..] => self.is_in_transaction = false,
            _ => {}
        }
        if !self.is_in_transaction {
            self.turn += 1;
        }
        answer.map(output).map_err(|error| refusal(&error))
    }

    async fn shutdown(&mut self) {}

    fn engine_name(&self) -> &str {
        self.name
    }

    fn error_sql_state(error: &Refusal) -> Option<String> {
        Some(error.code.clone())
    }
}

/// Converts the result of a statement. All values are compared as text.
fn output(messages: Vec<SimpleQueryMessage>) -> DBOutput<DefaultColumnType> {
    let (mut types, mut rows, mut count) = (None, Vec::new(), 0);
    for message in messages {
        match message {
            SimpleQueryMessage::RowDescription(columns) => {
                types = Some(vec![DefaultColumnType::Text; columns.len()]);
            }
            SimpleQueryMessage::Row(row) => {
                let cells = (0..row.len()).map(|at| match row.get(at) {
                    None => "NULL".to_owned(),
                    Some("") => "(empty)".to_owned(),
                    Some(text) => text.to_owned(),
                });
                rows.push(cells.collect());
            }
            SimpleQueryMessage::CommandComplete(rows) => count = rows,
            _ => {}
        }
    }
    match types {
        Some(types) => DBOutput::Rows { types, rows },
        None => DBOutput::StatementComplete(count),
    }
}

/// Returns the names and contents of the `.slt` files in a directory.
///
/// # Panics
/// If the files cannot be read.
pub fn read(directory: &Path) -> Vec<(String, String)> {
    let entries = std::fs::read_dir(directory).expect("the directory exists");
    let paths = entries.map(|entry| entry.expect("the directory can be read").path());
    let is_script = |path: &Path| path.extension().is_some_and(|extension| extension == "slt");
    let mut files: Vec<(String, String)> = paths
        .filter(|path| is_script(path))
        .map(|path| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let text = std::fs::read_to_string(&path).expect("the file can be read");
            (name.into_owned(), text)
        })
        .collect();
    files.sort();
    files
}

/// Converts the SQL examples of a Markdown page to a script. The comments after a statement are the
/// rows that it returns. Examples that begin with "```sql duet" run only on Duet.
pub fn examples(page: &str) -> String {
    let mut script = String::new();
    for block in page.split("\n```sql").skip(1) {
        let code = block.split("\n```").next().unwrap_or(block);
        let (label, code) = code.split_once('\n').unwrap_or((code, ""));
        let mut lines = code.lines().filter(|line| !line.is_empty()).peekable();
        while lines.peek().is_some() {
            let (mut statement, mut is_quoted) = (Vec::new(), false);
            for line in lines.by_ref() {
                is_quoted ^= line.matches("$$").count() % 2 == 1;
                if let Some(last) = line.strip_suffix(';').filter(|_| !is_quoted) {
                    statement.push(last);
                    break;
                }
                statement.push(line);
            }
            let mut rows = Vec::new();
            while let Some(row) = lines.next_if(|line| line.starts_with("--")) {
                rows.push(row.trim_start_matches('-').trim());
            }
            if !label.is_empty() {
                script.push_str(&format!("onlyif{label}\n"));
            }
            let statement = statement.join("\n");
            script.push_str(&match rows.first() {
                None => format!("statement ok\n{statement}\n\n"),
                Some(row) => {
                    let types = "T".repeat(row.split(" | ").count());
                    let rows = rows.join("\n").replace(" | ", " ");
                    format!("query {types}\n{statement}\n----\n{rows}\n\n")
                }
            });
        }
    }
    script
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_must_name_its_error() {
        let is_accepted = |head: &str| parse("a.slt", &format!("{head}\nSELECT 1 / 0\n")).is_ok();
        for head in ["statement error", "query error", "statement error .*"] {
            assert!(!is_accepted(head), "{head}");
        }
        for head in ["statement error (22012)", "query error division by zero"] {
            assert!(is_accepted(head), "{head}");
        }
    }

    #[test]
    fn examples_of_a_page_become_a_script() {
        let page = "Text\n\n```sql\nCREATE TABLE t (\n  id INT);\n\nSELECT 1, 2;\n-- 1 | 2\n```\n\n\
                    ```sh\nls\n```\n\n```sql duet\nCREATE TOPIC t;\n```\n";
        let script = "statement ok\nCREATE TABLE t (\n  id INT)\n\n\
                      query TT\nSELECT 1, 2\n----\n1 2\n\n\
                      onlyif duet\nstatement ok\nCREATE TOPIC t\n\n";
        assert_eq!(examples(page), script);
    }
}
