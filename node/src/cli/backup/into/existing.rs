//! Reads the definition of the table that gets the rows.

use client::Client;
use serde::Deserialize;
use serde_json::Value as Json;
use sql::recreate::FullName;
use types::cell::timestamp_text;
use types::ids::{ColumnId, WallTimeUs};
use types::schema::Table;

use crate::cli::backup::requests::{parsed, query};
use crate::cli::error::CliError;

/// The object id of a table in `pg_catalog` is this number plus the id of the table.
const FIRST_OID: u64 = 16_384;

const TABLE: &str = "SELECT table_type, created_at, schema_version::TEXT, columns, options, \
                     (extract(epoch FROM now()) * 1000000)::BIGINT \
                     FROM system.schemas WHERE namespace_id = $1 AND table_name = $2";
const VERSION: &str = "SELECT created_at, schema_version::TEXT \
                       FROM system.schemas WHERE namespace_id = $1 AND table_name = $2";
const OID: &str = "SELECT $1::regclass::oid::BIGINT";
const REFERENCES: &str = "SELECT conkey, confkey FROM pg_catalog.pg_constraint \
                          WHERE contype = 'f' AND conrelid = confrelid AND conrelid = $1::regclass";

/// A table of the running cluster, which has a primary key.
pub struct Existing {
    pub name: FullName,
    /// `USER`, `SHARED` or `STREAM`.
    pub kind: String,
    oid: u64,
    created_at: String,
    schema_version: String,
    pub columns: Vec<ExistingColumn>,
    /// Rows that were last written before this time have expired. None without a TTL.
    pub oldest_write: Option<WallTimeUs>,
    /// The foreign keys from the table to itself: the numbers of the columns that refer, and of
    /// those that they refer to. The first column has the number 1.
    pub references: Vec<(Vec<usize>, Vec<usize>)>,
    /// The topic and the operation of each of its sources with DELIVER AT.
    pub scheduled_sources: Vec<(String, String)>,
}

/// A column, as `system.schemas` describes it.
#[derive(Deserialize)]
pub struct ExistingColumn {
    #[serde(rename = "column_id")]
    pub id: ColumnId,
    #[serde(rename = "column_name")]
    pub name: String,
    /// The type, as SQL.
    pub data_type: String,
    /// The default or the GENERATED clause, as SQL.
    pub default_value: Option<String>,
    pub is_nullable: bool,
    pub is_primary_key: bool,
}

#[derive(Deserialize)]
struct Options {
    ttl_seconds: Option<u64>,
    /// `None` if the server has only durable tables.
    durable: Option<bool>,
}

/// A source, as `system.topics` describes it.
#[derive(Deserialize)]
struct Source {
    table_id: String,
    op: String,
    deliver_at_expr: Option<String>,
}

impl Existing {
    /// Reads the definition of a table.
    ///
    /// # Errors
    /// [`CliError::Backup`] if it does not exist, has no primary key, or is in memory.
    pub async fn read(client: &Client, name: &FullName) -> Result<Existing, CliError> {
        let mut found: Vec<[String; 6]> = query(client, TABLE, names(name)).await?;
        let text = name.text();
        let Some([kind, created_at, schema_version, columns, options, now]) = found.pop() else {
            return Err(CliError::Backup(format!(
                "table {text} does not exist; use --as instead of --into to create it"
            )));
        };
        let columns: Vec<ExistingColumn> = parsed(&columns)?;
        if !columns.iter().any(|column| column.is_primary_key) {
            return Err(CliError::Backup(format!(
                "{text} has no primary key, which tells the rows that it lacks; restore the table \
                 with --as, and copy the rows with INSERT INTO {text} WITHOUT MESSAGES SELECT …"
            )));
        }
        let options: Options = parsed(&options)?;
        if options.durable == Some(false) {
            return Err(CliError::Backup(format!(
                "{text} has durable = false, so it would not keep the rows; restore the table with \
                 --as"
            )));
        }
        let now: WallTimeUs = parsed(&now)?;
        let oldest = |ttl: u64| now.saturating_sub_unsigned(ttl.saturating_mul(1_000_000));
        let quoted = vec![Json::from(name.to_string())];
        let mut oid: Vec<(String,)> = query(client, OID, quoted.clone()).await?;
        Ok(Existing {
            name: name.clone(),
            kind,
            oid: parsed(&oid.pop().unwrap_or_default().0)?,
            created_at,
            schema_version,
            columns,
            oldest_write: options.ttl_seconds.map(oldest),
            references: query(client, REFERENCES, quoted).await?,
            scheduled_sources: scheduled_sources(client, name).await?,
        })
    }

    /// Returns true if this is the table of a backup, even under another name. Other clusters use
    /// the same ids, and tables of one transaction have the same time, so both must be equal.
    pub fn is(&self, backup: &Table) -> bool {
        self.oid == FIRST_OID + u64::from(backup.id)
            && self.created_at == timestamp_text(backup.created_at)
    }

    /// Checks that the table still has its name and its columns.
    pub async fn check_unchanged(&self, client: &Client) -> Result<(), CliError> {
        let found: Vec<(String, String)> = query(client, VERSION, names(&self.name)).await?;
        if found == [(self.created_at.clone(), self.schema_version.clone())] {
            return Ok(());
        }
        let name = self.name.text();
        Err(CliError::Transfer(format!(
            "the definition of table {name} has changed during the restore"
        )))
    }
}

impl ExistingColumn {
    /// Returns true if the table computes the column from its other columns.
    pub fn is_generated(&self) -> bool {
        let default = self.default_value.as_deref();
        default.is_some_and(|default| default.starts_with("GENERATED ALWAYS AS ("))
    }
}

fn names(name: &FullName) -> Vec<Json> {
    vec![name.namespace.as_str().into(), name.name.as_str().into()]
}

async fn scheduled_sources(
    client: &Client,
    name: &FullName,
) -> Result<Vec<(String, String)>, CliError> {
    const SOURCES: &str = "SELECT topic_id, routes FROM system.topics";
    let (table, mut found) = (format!("{}.{}", name.namespace, name.name), Vec::new());
    for (topic, sources) in query::<(String, String)>(client, SOURCES, Vec::new()).await? {
        for source in parsed::<Vec<Source>>(&sources)? {
            if source.table_id == table && source.deliver_at_expr.is_some() {
                found.push((topic.clone(), source.op));
            }
        }
    }
    Ok(found)
}
