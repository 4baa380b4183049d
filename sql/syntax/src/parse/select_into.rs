//! Parses SELECT … INTO, which is another form of CREATE TABLE … AS.

use sqlparser::ast::{Expr, Query, SelectInto, SetExpr};
use sqlparser::tokenizer::Location;
use types::Result;
use types::schema::TableKind;

use super::tokens::invalid;
use crate::names::{QualifiedName, fold};
use crate::statement::{CreateTable, CreateTableAs, Statement};

/// Takes the INTO clause out of a query. In a UNION, the first SELECT can have it.
pub(super) fn take(body: &mut SetExpr) -> Option<SelectInto> {
    match body {
        SetExpr::Select(select) => select.into.take(),
        SetExpr::SetOperation { left, .. } => take(left),
        _ => None,
    }
}

/// Returns the statement that creates the table of an INTO clause.
pub(super) fn statement(into: &SelectInto, query: Box<Query>, at: Location) -> Result<Statement> {
    let (namespace, name) = match into.targets.as_slice() {
        [Expr::Identifier(name)] => (None, name),
        [Expr::CompoundIdentifier(parts)] if parts.len() == 2 => (Some(&parts[0]), &parts[1]),
        _ => return Err(invalid("INTO needs the name of one new table", at)),
    };
    let table = CreateTable {
        name: QualifiedName {
            namespace: namespace.map(fold),
            name: fold(name),
        },
        if_not_exists: false,
        temporary: into.temporary,
        on_commit: None,
        kind: TableKind::Shared,
        access: None,
        ttl_seconds: None,
        relayed: false,
        columns: Vec::new(),
        likes: Vec::new(),
        primary_key: None,
        unique: Vec::new(),
        checks: Vec::new(),
        foreign_keys: Vec::new(),
    };
    Ok(Statement::CreateTableAs(Box::new(CreateTableAs {
        table,
        columns: Vec::new(),
        query,
        with_data: true,
    })))
}
