//! Reads the tables and views that the user can see, with the types of their columns.

use std::collections::{BTreeMap, BTreeSet};

use api::results::DataType;
use client::Client;
use serde_json::Value;

use crate::cli::error::CliError;
use crate::cli::output::text;
use crate::cli::topic::select;

/// `t` is the type of a column, `b` the base type of a domain, and `e` the type of an array's
/// elements. Only `system.columns` shows FILE and the dimensions of a column. Namespaces without
/// tables and tables without columns have one row.
const COLUMNS: &str = "\
    SELECT n.nspname, c.relname, a.attname, a.attnotnull OR t.typnotnull, s.data_type,
           t.typtype = 'd', t.typndims, b.typcategory = 'A', e.typname, e.typtype = 'e', e.oid
    FROM pg_catalog.pg_namespace n
    LEFT JOIN pg_catalog.pg_class c ON c.relnamespace = n.oid AND c.relkind IN ('r', 'v')
    LEFT JOIN pg_catalog.pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0
    LEFT JOIN system.columns s
      ON s.namespace_id = n.nspname AND s.table_name = c.relname AND s.column_name = a.attname
    LEFT JOIN pg_catalog.pg_type t ON t.oid = a.atttypid
    LEFT JOIN pg_catalog.pg_type b
      ON b.oid = CASE t.typtype WHEN 'd' THEN t.typbasetype ELSE t.oid END
    LEFT JOIN pg_catalog.pg_type e
      ON e.oid = CASE b.typcategory WHEN 'A' THEN b.typelem ELSE b.oid END
    ORDER BY a.attnum";
const LABELS: &str = "SELECT enumtypid, enumlabel FROM pg_catalog.pg_enum ORDER BY enumsortorder";

/// A table or a view.
pub struct Table {
    pub namespace: String,
    pub name: String,
    pub columns: Vec<Column>,
}

impl Table {
    /// Returns `namespace.name`, without quotes.
    pub fn full_name(&self) -> String {
        format!("{}.{}", self.namespace, self.name)
    }
}

/// A column of a table or a view.
pub struct Column {
    pub name: String,
    /// The type of the values, or of the innermost elements of an array.
    pub kind: Kind,
    /// The number of an array's dimensions, or 0.
    pub dimensions: usize,
    pub is_nullable: bool,
    has_domain: bool,
}

/// A type that is neither an array nor a domain.
#[derive(PartialEq, Eq)]
pub enum Kind {
    /// A type with its name in `pg_type`, such as `int8`.
    Named(String),
    /// An enum type with its labels.
    Enum(Vec<String>),
    File,
}

/// Returns the namespaces, and the tables in the order of their namespaces and names.
pub async fn read(client: &Client) -> Result<(Vec<String>, Vec<Table>), CliError> {
    let mut labels: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for row in select(client, LABELS, Vec::new()).await? {
        labels.entry(text(&row[0])).or_default().push(text(&row[1]));
    }
    let mut namespaces = BTreeSet::new();
    let mut tables: BTreeMap<_, Vec<Column>> = BTreeMap::new();
    for row in select(client, COLUMNS, Vec::new()).await? {
        namespaces.insert(text(&row[0]));
        if !row[1].is_null() {
            let columns = tables.entry((text(&row[0]), text(&row[1]))).or_default();
            columns.extend(column(&row[2..], &labels));
        }
    }
    let tables = tables
        .into_iter()
        .map(|((namespace, name), columns)| Table {
            namespace,
            name,
            columns,
        });
    Ok((namespaces.into_iter().collect(), tables.collect()))
}

/// Reads the cells of [`COLUMNS`] that describe a column. Returns `None` if there is no column.
fn column(cells: &[Value], labels: &BTreeMap<String, Vec<String>>) -> Option<Column> {
    let [
        name,
        not_null,
        declared,
        domain,
        of_domain,
        array,
        element,
        is_enum,
        oid,
    ] = cells
    else {
        return None;
    };
    let declared = declared.as_str().unwrap_or_default();
    let brackets = (declared.len() - declared.trim_end_matches("[]").len()) / 2;
    let of_domain = of_domain.as_u64().and_then(|n| usize::try_from(n).ok());
    let at_least = usize::from(array == true);
    Some(Column {
        name: name.as_str()?.to_owned(),
        kind: match (is_enum == true, declared) {
            (true, _) => Kind::Enum(labels.get(&text(oid)).cloned().unwrap_or_default()),
            (false, "FILE") => Kind::File,
            (false, _) => Kind::Named(text(element)),
        },
        dimensions: brackets.max(of_domain.unwrap_or(0)).max(at_least),
        is_nullable: not_null != true,
        has_domain: domain == true,
    })
}

/// Corrects the columns with a domain over FILE, which the catalog shows as one over JSON.
pub async fn find_files(client: &Client, table: &mut Table) -> Result<(), CliError> {
    let json = Kind::Named("json".to_owned());
    let is_unclear = |column: &Column| column.has_domain && column.kind == json;
    if !table.columns.iter().any(is_unclear) {
        return Ok(());
    }
    let [namespace, name] = [&table.namespace, &table.name].map(|name| name.replace('"', "\"\""));
    let query = format!("SELECT * FROM \"{namespace}\".\"{name}\" LIMIT 0");
    let results = client.query(query).await?.body.results;
    let fields = results.iter().flat_map(api::ResultSet::columns);
    for (column, field) in table.columns.iter_mut().zip(fields) {
        if field.data_type == DataType::File {
            column.kind = Kind::File;
        }
    }
    Ok(())
}
