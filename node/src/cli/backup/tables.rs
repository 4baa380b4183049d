//! `duet restore --table` and `--namespace`: copy tables of a backup into a running cluster, under
//! another name.
//!
//! The tables are loaded into a temporary directory of this machine. Ordinary statements then
//! create them in the cluster and insert their rows. The new tables become sources of the new
//! topics only after that, so the restored rows send no messages.

use std::io::{self, Write};

use api::SqlRequest;
use client::{Client, RequestOptions};
use serde_json::Value;
use sql::recreate::{NewForeignKey, NewPolicy, Recreation, Selection, identifier};

use super::loaded::{Loaded, Origin};
use super::requests::{PAUSE, persist, repeat_after};
use super::rows::Writer;
use crate::cli::error::{CliError, is_temporary};
use crate::cli::topic::select;

/// Number of statements in one transaction while a namespace is created, because the size of
/// transactions is limited.
const STATEMENTS_AT_ONCE: usize = 20;
/// Number of attempts to add a foreign key.
const ATTEMPTS: u32 = 5;

/// Copies the selected tables of a backup into a running cluster.
///
/// # Errors
/// [`CliError::Backup`] if the new name is taken. After an interruption, the incomplete tables must
/// therefore be dropped before the command is repeated.
pub async fn run(client: &Client, origin: Origin, selection: &Selection) -> Result<(), CliError> {
    // Check this first, because loading a backup takes time.
    check_free(client, selection).await?;
    let (loaded, writer) = Loaded::load(client, origin, selection).await?;
    let new = &loaded.tables;
    let (rows, refused) = write(writer, client, selection, new).await?;
    let (id, name) = (&loaded.id, new_name(selection));
    writeln!(
        io::stdout(),
        "restored {rows} rows of backup {id} as {name}"
    )?;
    for left_out in new.left_out.iter().chain(&refused) {
        eprintln!("duet: not restored: {left_out}");
    }
    Ok(())
}

/// Checks that the new name is free.
async fn check_free(client: &Client, selection: &Selection) -> Result<(), CliError> {
    const NAMESPACE: &str = "SELECT name FROM system.namespaces WHERE name = $1";
    const TABLE: &str = "SELECT table_name FROM system.tables WHERE namespace_id = $1 AND \
                         table_name = $2";
    let found = match selection {
        Selection::Table { to, .. } => {
            let (namespace, name) = (to.namespace.as_str(), to.name.as_str());
            let known = select(client, NAMESPACE, vec![namespace.into()]).await?;
            if known.is_empty() {
                return Err(CliError::NotFound {
                    kind: "namespace",
                    name: namespace.to_owned(),
                });
            }
            select(client, TABLE, vec![namespace.into(), name.into()]).await?
        }
        Selection::Namespace { to, .. } => {
            select(client, NAMESPACE, vec![to.as_str().into()]).await?
        }
    };
    if found.is_empty() {
        return Ok(());
    }
    let (name, drop) = (new_name(selection), drop_statement(selection));
    let into = match selection {
        Selection::Table { .. } => "--into instead of --as",
        Selection::Namespace { .. } => "--table and --into for each table",
    };
    Err(CliError::Backup(format!(
        "{name} already exists; choose another name, or use {into} to add the missing rows. If it \
         is left from an interrupted restore, run `{drop}` first"
    )))
}

/// Describes the new table or namespace, for messages.
fn new_name(selection: &Selection) -> String {
    match selection {
        Selection::Table { to, .. } => format!("table {}", to.text()),
        Selection::Namespace { to, .. } => format!("namespace {to}"),
    }
}

/// Returns the statement that drops what the command has created.
fn drop_statement(selection: &Selection) -> String {
    match selection {
        Selection::Table { to, .. } => format!("DROP TABLE {to}"),
        Selection::Namespace { to, .. } => format!("DROP NAMESPACE {} CASCADE", identifier(to)),
    }
}

/// Creates the tables, inserts their rows, and creates what depends on them. Returns the number of
/// rows, and a description of each object that the cluster has refused.
async fn write(
    mut writer: Writer<'_>,
    client: &Client,
    selection: &Selection,
    new: &Recreation,
) -> Result<(usize, Vec<String>), CliError> {
    // A single table is created by one transaction, so a failure leaves nothing.
    let at_once = match selection {
        Selection::Table { .. } => new.schema.len().max(1),
        Selection::Namespace { .. } => STATEMENTS_AT_ONCE,
    };
    let mut steps = new.schema.chunks(at_once).map(|statements| {
        let statements = statements.join("; ");
        SqlRequest::new(format!("BEGIN; {statements}; COMMIT"))
    });
    if let Some(first) = steps.next() {
        writer.execute(&first).await?;
    }
    let filled = async {
        for step in steps {
            writer.execute(&step).await?;
        }
        for table in &new.tables {
            writer.copy(table).await?;
        }
        for key in &new.foreign_keys {
            add_foreign_key(client, key).await?;
        }
        let mut refused = create_policies(&mut writer, &new.policies).await?;
        for addition in &new.additions {
            if let Some(reason) = writer.try_execute(&addition.statement).await? {
                refused.push(format!("{}: {reason}", addition.what));
            }
        }
        Ok::<Vec<String>, CliError>(refused)
    };
    let refused = filled.await.map_err(|error| {
        let (name, drop) = (new_name(selection), drop_statement(selection));
        let repeat = repeat_after(&error);
        CliError::Transfer(format!(
            "{error}\n{name} is incomplete; run `{drop}` before you {repeat}"
        ))
    })?;
    Ok((writer.finish(), refused))
}

/// Creates the policies. Returns a description of each one that is missing, with the reason.
async fn create_policies(
    writer: &mut Writer<'_>,
    policies: &[NewPolicy],
) -> Result<Vec<String>, CliError> {
    let (mut failed, mut refused) = (Vec::<usize>::new(), Vec::new());
    for (at, policy) in policies.iter().enumerate() {
        let reason = match failed.iter().find(|at| policy.needs.contains(*at)) {
            Some(at) => Some(format!(
                "it could admit too many rows without {}",
                policies[*at].what
            )),
            None => writer.try_execute(&policy.statement).await?,
        };
        if let Some(reason) = reason {
            failed.push(at);
            let instead = substitute(writer, policy).await?;
            refused.push(format!("{}: {reason}{instead}", policy.what));
        }
    }
    Ok(refused)
}

/// Creates the substitute of a policy, if it has one. Returns the words that say so.
async fn substitute(writer: &mut Writer<'_>, policy: &NewPolicy) -> Result<&'static str, CliError> {
    let [for_its_users, for_all] = &policy.substitutes[..] else {
        return Ok("");
    };
    if writer.try_execute(for_its_users).await?.is_none() {
        return Ok("; it now has USING (false)");
    }
    writer.execute(&SqlRequest::new(for_all)).await?;
    Ok("; it now has USING (false), for all users")
}

/// Adds a foreign key. A background job checks the rows of a large table, which can take longer
/// than a request.
async fn add_foreign_key(client: &Client, key: &NewForeignKey) -> Result<(), CliError> {
    let request = SqlRequest::new(&key.statement);
    let mut attempt = 1;
    loop {
        match client.execute(&request, &RequestOptions::default()).await {
            Ok(_) => return Ok(()),
            Err(error) if attempt == ATTEMPTS || !is_temporary(&error) => {
                return Err(CliError::statement(error, &key.statement));
            }
            Err(_) => attempt += 1,
        }
        while let Some(is_valid) = is_valid(client, key).await? {
            if is_valid {
                return Ok(());
            }
            tokio::time::sleep(PAUSE).await;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns true if a foreign key has been checked, false while a job is checking it, and none if it
/// does not exist.
async fn is_valid(client: &Client, key: &NewForeignKey) -> Result<Option<bool>, CliError> {
    const CONSTRAINT: &str = "SELECT c.convalidated FROM pg_catalog.pg_constraint c \
                              JOIN pg_catalog.pg_class t ON t.oid = c.conrelid \
                              JOIN pg_catalog.pg_namespace n ON n.oid = t.relnamespace \
                              WHERE n.nspname = $1 AND t.relname = $2 AND c.conname = $3";
    let names = [&key.table.namespace, &key.table.name, &key.name];
    let names = names.map(|name| Value::from(name.as_str())).to_vec();
    let request = SqlRequest::with_params(CONSTRAINT, names);
    let read = RequestOptions::read();
    let answer = persist(async || client.execute(&request, &read).await).await?;
    let rows = answer.body.results.into_iter().find_map(|set| set.rows);
    let mut rows = rows.unwrap_or_default().into_iter();
    Ok(rows
        .next()
        .map(|row| row.first() == Some(&Value::Bool(true))))
}
