//! The statements that read and write a copied table.

use sql::names::QualifiedName;

/// A table that is copied.
pub struct Table {
    /// The name in statements.
    name: String,
    /// The condition that finds the table in `information_schema`.
    condition: String,
}

impl Table {
    /// Returns the table with this name.
    pub fn new(name: &QualifiedName) -> Table {
        let table = literal(&name.name);
        let (prefix, schema) = match &name.namespace {
            Some(namespace) => (format!("{}.", identifier(namespace)), literal(namespace)),
            // The table can be in any schema of the search path.
            None => {
                let found = literal(&identifier(&name.name));
                let schema = format!(
                    "(SELECT n.nspname FROM pg_class r JOIN pg_namespace n ON n.oid = \
                     r.relnamespace WHERE r.oid = to_regclass({found}))"
                );
                (String::new(), schema)
            }
        };
        Table {
            name: format!("{prefix}{}", identifier(&name.name)),
            condition: format!("c.table_schema = {schema} AND c.table_name = {table}"),
        }
    }

    /// Returns a query for the names of the columns that are not generated.
    pub fn columns_query(&self) -> String {
        self.names_query("NEVER")
    }

    /// Returns a query for the names of the generated columns.
    pub fn generated_query(&self) -> String {
        self.names_query("ALWAYS")
    }

    fn names_query(&self, is_generated: &str) -> String {
        format!(
            "SELECT c.column_name FROM information_schema.columns c WHERE {} AND c.is_generated = \
             '{is_generated}' ORDER BY c.ordinal_position",
            self.condition
        )
    }

    /// Returns a query for the columns of the primary key.
    pub fn key_query(&self) -> String {
        format!(
            "SELECT k.column_name FROM information_schema.table_constraints c JOIN \
             information_schema.key_column_usage k ON k.table_schema = c.table_schema AND \
             k.table_name = c.table_name AND k.constraint_name = c.constraint_name WHERE {} AND \
             c.constraint_type = 'PRIMARY KEY' ORDER BY k.ordinal_position",
            self.condition
        )
    }

    /// Returns a statement that inserts this number of rows. Each value is a parameter.
    pub fn insert(&self, columns: &[String], rows: usize) -> String {
        let (name, list) = (&self.name, list(columns));
        // As in PostgreSQL, COPY can also write to columns that are GENERATED ALWAYS AS IDENTITY.
        let mut text = format!("INSERT INTO {name} ({list}) OVERRIDING SYSTEM VALUE VALUES ");
        let mut param = 0;
        for row in 0..rows {
            text.push_str(if row == 0 { "(" } else { ", (" });
            for column in 0..columns.len() {
                param += 1;
                text.push_str(if column == 0 { "$" } else { ", $" });
                text.push_str(&param.to_string());
            }
            text.push(')');
        }
        text
    }

    /// Returns a query for the whole table. If `columns` is empty, the query returns all columns.
    pub fn select(&self, columns: &[String]) -> String {
        match columns {
            [] => format!("SELECT * FROM {}", self.name),
            columns => format!("SELECT {} FROM {}", list(columns), self.name),
        }
    }

    /// Returns a query for the next rows in the order of the primary key, `key`. If `has_last` is
    /// true, the parameters are the key of the last row.
    pub fn page(&self, columns: &[String], key: &[String], has_last: bool, rows: usize) -> String {
        let condition = match has_last {
            true => format!(" WHERE {}", after(key, 1)),
            false => String::new(),
        };
        let (all, key) = (self.select(columns), list(key));
        format!("{all}{condition} ORDER BY {key} LIMIT {rows}")
    }
}

/// Returns the condition for rows after a key. The values of the key are the parameters from
/// `$param` on. The condition begins with `>=`, so that only rows in this range are read.
fn after(key: &[String], param: usize) -> String {
    match key {
        [] => "false".to_owned(),
        [last] => format!("{} > ${param}", identifier(last)),
        [first, rest @ ..] => {
            let (first, rest) = (identifier(first), after(rest, param + 1));
            format!("{first} >= ${param} AND ({first} > ${param} OR ({rest}))")
        }
    }
}

fn list(names: &[String]) -> String {
    let names: Vec<String> = names.iter().map(|name| identifier(name)).collect();
    names.join(", ")
}

fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_statements_of_a_table() {
        let table = Table::new(&QualifiedName {
            namespace: Some("app".into()),
            name: "a\"b".into(),
        });
        let (a, b) = ("a".to_owned(), "b".to_owned());
        assert_eq!(
            table.insert(&[a.clone(), b.clone()], 2),
            "INSERT INTO \"app\".\"a\"\"b\" (\"a\", \"b\") OVERRIDING SYSTEM VALUE VALUES \
             ($1, $2), ($3, $4)"
        );
        assert_eq!(
            table.page(&[b.clone(), a.clone()], &[a, b], true, 10),
            "SELECT \"b\", \"a\" FROM \"app\".\"a\"\"b\" WHERE \"a\" >= $1 AND (\"a\" > $1 OR \
             (\"b\" > $2)) ORDER BY \"a\", \"b\" LIMIT 10"
        );
        assert!(sql::parse(&table.columns_query()).is_ok());
        assert!(sql::parse(&table.key_query()).is_ok());
    }
}
