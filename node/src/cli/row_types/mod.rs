//! `duet types`: prints the types of rows for the SDKs.

mod catalog;
mod module;

use std::io::{self, Write};

use clap::{Args, ValueEnum};
use client::Client;
use serde::Deserialize;

use self::catalog::Table;
pub(super) use self::module::Language;
use super::connection::ConnectionArgs;
use super::error::CliError;
use super::migrate;
use super::sql::folded;

const SYSTEM_NAMESPACES: [&str; 3] = ["system", "pg_catalog", "information_schema"];

/// Arguments of `duet types`.
#[derive(Args, Debug)]
pub struct TypesArgs {
    /// Language of the module
    language: Language,
    /// Namespaces, tables and views [default: all that the user can see, except the system's]
    #[arg(value_name = "NAMESPACE|NAMESPACE.TABLE")]
    names: Vec<String>,
    /// Form of VECTOR values; use the same as in the option `vectors` of the client
    #[arg(long, value_name = "FORM", default_value = "strings")]
    vectors: Vectors,
    #[command(flatten)]
    pub(super) connection: ConnectionArgs,
}

/// The form in which a client returns VECTOR values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Vectors {
    #[default]
    Strings,
    Numbers,
}

/// Runs `duet types`.
pub async fn run(args: TypesArgs) -> Result<(), CliError> {
    let client = args.connection.client()?;
    let text = generate(&client, args.language, &args.names, args.vectors).await?;
    Ok(io::stdout().write_all(text.as_bytes())?)
}

/// Returns the module with the types of these namespaces, tables and views.
pub async fn generate(
    client: &Client,
    language: Language,
    names: &[String],
    vectors: Vectors,
) -> Result<String, CliError> {
    let (namespaces, mut tables) = catalog::read(client).await?;
    let names = names.iter();
    let names = names.map(|name| find(name, &namespaces, &tables));
    let names = names.collect::<Result<Vec<_>, _>>()?;
    let is_selected = |table: &Table| match names.is_empty() {
        true => {
            !SYSTEM_NAMESPACES.contains(&table.namespace.as_str())
                && !migrate::TABLES.contains(&table.full_name().as_str())
        }
        false => names.contains(&table.namespace) || names.contains(&table.full_name()),
    };
    // All tables get a name, so that it does not depend on the selection.
    let type_names = module::type_names(&tables);
    let mut selected = Vec::new();
    for (name, table) in type_names.into_iter().zip(&mut tables) {
        if is_selected(table) {
            catalog::find_files(client, table).await?;
            selected.push((name, &*table));
        }
    }
    Ok(module::write(
        language,
        &selected,
        vectors == Vectors::Numbers,
    ))
}

/// Returns the name of the namespace or table that is spelled exactly so, or else as in SQL.
fn find(name: &str, namespaces: &[String], tables: &[Table]) -> Result<String, CliError> {
    // No name contains a dot.
    let parts: Vec<String> = name.split('.').map(folded).collect();
    let exists = |name: &String| {
        namespaces.contains(name) || tables.iter().any(|table| table.full_name() == *name)
    };
    let found = [name.to_owned(), parts.join(".")].into_iter().find(exists);
    found.ok_or_else(|| CliError::NotFound {
        kind: match parts.len() {
            1 => "namespace",
            _ => "table or view",
        },
        name: name.to_owned(),
    })
}
