//! Defaults, indexes and constraints as SQL, in the form in which PostgreSQL shows them.

use sql_functions::postgres::quote_ident;
use sql_functions::values::cast;
use sql_syntax::parse;
use sqlparser::ast::Expr;
use types::enum_type::EnumType;
use types::schema::{
    Check, CheckTime, Column, DefaultExpr, ForeignKey, Index, Indexed, KeyOrder, ReferenceAction,
    Table,
};
use types::value::{DataType, Value};

use super::objects::{self, Objects, PgCatalog, is_internal};
use super::{oids, pg_types};

/// A constraint of a table, except NOT NULL.
pub struct Constraint<'a> {
    /// Object id.
    pub oid: u32,
    /// Name, unique in the table.
    pub name: String,
    /// The table.
    pub table: &'a Table,
    /// Requirement of the constraint.
    pub kind: ConstraintKind<'a>,
}

/// The requirement of a constraint.
#[derive(Clone, Copy)]
pub enum ConstraintKind<'a> {
    /// PRIMARY KEY.
    Primary,
    /// UNIQUE.
    Unique(&'a Index),
    /// CHECK.
    Check(&'a Check),
    /// FOREIGN KEY.
    Foreign(&'a ForeignKey),
}

/// Returns the constraints of a table.
pub fn constraints(table: &Table) -> Vec<Constraint<'_>> {
    let parts = oids::Parts::of(table);
    let mut all = Vec::new();
    let mut add = |oid, name, kind| {
        all.push(Constraint {
            oid,
            name,
            table,
            kind,
        });
    };
    if table.has_primary_key() {
        add(parts.primary_key, table.key_name(), ConstraintKind::Primary);
    }
    for (index, oid) in table.indexes.iter().zip(parts.indexes) {
        if index.is_constraint() {
            add(oid, index.name.clone(), ConstraintKind::Unique(index));
        }
    }
    for (check, oid) in table.checks.iter().zip(parts.checks) {
        add(oid, check.name.clone(), ConstraintKind::Check(check));
    }
    for (key, oid) in table.foreign_keys.iter().zip(parts.foreign_keys) {
        add(oid, key.name.clone(), ConstraintKind::Foreign(key));
    }
    all
}

impl Constraint<'_> {
    /// Returns the ids of the constrained columns. A CHECK has none.
    pub fn columns(&self) -> &[u32] {
        match self.kind {
            ConstraintKind::Primary => &self.table.primary_key,
            ConstraintKind::Unique(index) => &index.columns,
            ConstraintKind::Check(_) => &[],
            ConstraintKind::Foreign(key) => &key.columns,
        }
    }

    /// Same as [`Constraint::columns`], but also returns the columns in the condition of a CHECK.
    pub fn used_columns(&self) -> Vec<u32> {
        let ConstraintKind::Check(check) = self.kind else {
            return self.columns().to_vec();
        };
        // An older version may have accepted a condition that is invalid now. Writes report that,
        // and clients must still be able to read the catalog to find the constraint.
        parse::columns_in_order(self.table, &check.condition).unwrap_or_default()
    }

    /// If the constraint is DEFERRABLE, returns whether it is INITIALLY IMMEDIATE or INITIALLY
    /// DEFERRED. Returns `None` for other constraints.
    pub fn deferrable(&self) -> Option<CheckTime> {
        match self.kind {
            ConstraintKind::Unique(index) => index.deferrable.then_some(CheckTime::Immediate),
            ConstraintKind::Foreign(key) => key.deferrable,
            ConstraintKind::Primary | ConstraintKind::Check(_) => None,
        }
    }

    /// Returns false if rows that are older than the constraint may violate it.
    pub fn is_valid(&self) -> bool {
        match self.kind {
            ConstraintKind::Primary => true,
            ConstraintKind::Unique(index) => index.is_complete(),
            ConstraintKind::Check(check) => check.is_valid(),
            ConstraintKind::Foreign(key) => key.is_valid(),
        }
    }

    /// Returns the definition as SQL; see [`check`] for `is_pretty`.
    pub fn definition(&self, catalog: &PgCatalog, objects: &Objects, is_pretty: bool) -> String {
        let columns = names(self.table, self.columns());
        let text = match self.kind {
            ConstraintKind::Primary => format!("PRIMARY KEY ({columns})"),
            ConstraintKind::Unique(index) => {
                format!("UNIQUE{} ({columns})", index.nulls_clause())
            }
            ConstraintKind::Check(check) => self::check(check, is_pretty),
            ConstraintKind::Foreign(key) => {
                let reference = reference(catalog, objects, self.table, key);
                format!("FOREIGN KEY ({columns}) REFERENCES {reference}")
            }
        };
        let time = CheckTime::clause(self.deferrable());
        match self.kind {
            ConstraintKind::Check(_) | ConstraintKind::Foreign(_) if !self.is_valid() => {
                format!("{text}{time} NOT VALID")
            }
            _ => text + time,
        }
    }
}

/// Returns a CHECK constraint as SQL. Without `is_pretty`, the condition is in two pairs of
/// parentheses.
pub fn check(check: &Check, is_pretty: bool) -> String {
    match is_pretty {
        true => format!("CHECK ({})", check.condition),
        false => format!("CHECK (({}))", check.condition),
    }
}

/// Returns the referenced table and columns, and the actions that are not the default.
fn reference(catalog: &PgCatalog, objects: &Objects, table: &Table, key: &ForeignKey) -> String {
    // The parent table is missing only if the catalog is damaged. Clients should be able to read
    // the rest of the catalog even then.
    let Some(parent) = objects.table(key.parent) else {
        return "???".to_owned();
    };
    let name = catalog.shown_name(objects, &parent.namespace, &parent.name);
    let mut text = format!("{name}({})", names(parent, &key.parent_columns));
    if key.match_full {
        text += " MATCH FULL";
    }
    for (event, action) in [("UPDATE", key.on_update), ("DELETE", key.on_delete)] {
        if action != ReferenceAction::NoAction {
            text += &format!(" ON {event} {}", action_name(action));
        }
    }
    if !key.delete_columns.is_empty() {
        text += &format!(" ({})", names(table, &key.delete_columns));
    }
    text
}

/// Returns an action of a foreign key as SQL.
pub fn action_name(action: ReferenceAction) -> &'static str {
    match action {
        ReferenceAction::NoAction => "NO ACTION",
        ReferenceAction::Restrict => "RESTRICT",
        ReferenceAction::Cascade => "CASCADE",
        ReferenceAction::SetNull => "SET NULL",
        ReferenceAction::SetDefault => "SET DEFAULT",
    }
}

fn names(table: &Table, columns: &[u32]) -> String {
    let names = objects::columns(table, columns).map(|column| quote_ident(&column.name));
    names.collect::<Vec<_>>().join(", ")
}

/// Returns the columns of an index, and whether it is unique. `at` is its position in the table's
/// list of indexes, or `None` for the primary key.
pub fn index_parts(table: &Table, at: Option<usize>) -> (&[u32], bool) {
    match at.and_then(|at| table.indexes.get(at)) {
        Some(index) => (&index.columns, index.unique),
        None => (&table.primary_key, true),
    }
}

/// Returns the indexed columns and expressions as SQL, with their order. `at` is the same as for
/// [`index_parts`].
pub fn index_keys(table: &Table, at: Option<usize>) -> Vec<(String, KeyOrder)> {
    let name = |id| {
        let column = table.column(id);
        column.map_or_else(String::new, |column| quote_ident(&column.name))
    };
    match at.and_then(|at| table.indexes.get(at)) {
        Some(index) => {
            let keys = index.keys().map(|(value, order)| match value {
                Indexed::Column(id) => (name(id), order),
                Indexed::Expression(text) => match parse::expression(text) {
                    Ok(Expr::Function(_)) => (text.to_owned(), order),
                    _ => (format!("({text})"), order),
                },
            });
            keys.collect()
        }
        None => {
            let columns = table.primary_key.iter();
            columns.map(|id| (name(*id), KeyOrder::default())).collect()
        }
    }
}

/// Returns the keys of an index as [`index_keys`] does, but with the order that its definition has
/// in PostgreSQL. Without ASC or DESC, NULL comes first in Duet, and last in PostgreSQL.
pub fn declared_keys(table: &Table, at: Option<usize>) -> Vec<(String, KeyOrder)> {
    let index = at.and_then(|at| table.indexes.get(at));
    let has_order = index.is_some_and(|index| !index.order.is_empty());
    let mut keys = index_keys(table, at);
    for (_, order) in &mut keys {
        order.nulls_first &= has_order;
    }
    keys
}

/// Returns the statement that creates an index. `table_name` is the table's name as SQL.
pub fn index(table: &Table, at: Option<usize>, name: &str, table_name: &str) -> String {
    let index = at.and_then(|at| table.indexes.get(at));
    let keys = declared_keys(table, at).into_iter().map(|(key, order)| {
        let order = match (order.descending, order.nulls_first) {
            (true, true) => " DESC",
            (true, false) => " DESC NULLS LAST",
            (false, true) => " NULLS FIRST",
            (false, false) => "",
        };
        key + order
    });
    let (method, class) = method(table, at);
    let keys = format!("{} {class}", keys.collect::<Vec<_>>().join(", "));
    let keys = keys.trim_end();
    let (_, is_unique) = index_parts(table, at);
    let unique = if is_unique { "UNIQUE " } else { "" };
    let name = quote_ident(name);
    let condition = index_condition(table, at);
    let condition = condition.map_or_else(String::new, |text| format!(" WHERE ({text})"));
    let nulls = index.map_or("", Index::nulls_clause);
    format!("CREATE {unique}INDEX {name} ON {table_name} USING {method} ({keys}){nulls}{condition}")
}

/// Returns the access method of an index, and its operator class unless that is the default. `at`
/// is the same as for [`index_parts`].
pub fn method(table: &Table, at: Option<usize>) -> (&str, &str) {
    let index = at.and_then(|at| table.indexes.get(at));
    index.and_then(Index::method).unwrap_or(("btree", ""))
}

/// Returns the condition of a partial index. `at` is the same as for [`index_parts`].
pub fn index_condition(table: &Table, at: Option<usize>) -> Option<&str> {
    let index = at.and_then(|at| table.indexes.get(at));
    index.and_then(Index::predicate)
}

/// Returns the positions of the indexes that PostgreSQL would have for a table. `None` stands for
/// the primary key.
pub fn visible_indexes(table: &Table) -> impl Iterator<Item = Option<usize>> {
    let others = table.indexes.iter().enumerate();
    let others = others.filter(|(_, index)| !is_internal(table, index));
    let key = table.has_primary_key().then_some(None);
    key.into_iter().chain(others.map(|(at, _)| Some(at)))
}

/// Returns an expression with parentheses if it is an operator with its operands.
fn expression(text: &str) -> String {
    match parse::expression(text) {
        Ok(Expr::BinaryOp { .. }) => format!("({text})"),
        _ => text.to_owned(),
    }
}

/// Returns the default of a column, or the expression of a generated column. An identity column has
/// none.
pub fn default(column: &Column) -> Option<String> {
    if let Some(expr) = &column.generated {
        return Some(expression(expr));
    }
    Some(match column.default.as_ref()? {
        DefaultExpr::Literal(sql)
            if sql == "NULL" || (sql.starts_with('\'') && sql.ends_with('\'')) =>
        {
            match &column.enum_type {
                Some(of) if column.is_enum_array() => format!("{sql}::{}[]", enum_name(of)),
                Some(of) => format!("{sql}::{}", enum_name(of)),
                None => typed_literal(sql, column),
            }
        }
        DefaultExpr::Literal(sql) => match sql.rsplit_once("::") {
            Some((literal, of)) => format!("{literal}::{}", of.to_lowercase()),
            None => sql.clone(),
        },
        DefaultExpr::Now => "now()".to_owned(),
        DefaultExpr::Ulid => "ulid()".to_owned(),
        DefaultExpr::UuidV7 => "uuid_v7()".to_owned(),
        DefaultExpr::UuidV4 => "gen_random_uuid()".to_owned(),
        DefaultExpr::SnowflakeId => "snowflake_id()".to_owned(),
        DefaultExpr::CurrentUser => "CURRENT_USER".to_owned(),
        DefaultExpr::Expression(sql) => expression(sql),
        DefaultExpr::NextVal(sequence) => next_value(sequence),
        DefaultExpr::Identity { .. } => return None,
    })
}

/// Returns the name of an enum, with its namespace if a built-in type would hide it.
fn enum_name(of: &EnumType) -> String {
    let name = quote_ident(&of.name);
    match DataType::by_name(&of.name.to_ascii_uppercase()) {
        Some(DataType::Opaque(_)) => format!("{}.{name}", quote_ident(&of.namespace)),
        _ => name,
    }
}

/// Returns the default of a column that takes its values from a sequence.
pub fn next_value(sequence: &str) -> String {
    format!("nextval('{}'::regclass)", sequence.replace('\'', "''"))
}

/// Returns a string literal or NULL as PostgreSQL shows it in the default of a column.
fn typed_literal(sql: &str, column: &Column) -> String {
    let text = Value::Text(sql.trim_matches('\'').to_owned());
    let is_plain = sql != "NULL" && matches!(column.data_type, DataType::Boolean | DataType::Int);
    match is_plain.then(|| cast::cast(text, column.data_type)) {
        Some(Ok(Value::Boolean(value))) => value.to_string(),
        Some(Ok(Value::Int(value @ 0..))) => value.to_string(),
        // A cast to `character` would keep only the first character.
        _ if column.char_length().is_some() => format!("{sql}::bpchar"),
        _ => {
            let (oid, _) = pg_types::of_column(column);
            format!("{sql}::{}", pg_types::format(oid.into(), None))
        }
    }
}
