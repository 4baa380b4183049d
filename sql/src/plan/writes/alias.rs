//! Resolves the aliases of tables in UPDATE, DELETE and MERGE, and checks that the names of tables
//! are unique.

use std::ops::ControlFlow;

use sql_syntax::names::fold;
use sql_syntax::visitors::{has_subquery, visit_mut};
use sqlparser::ast::{
    Expr, ObjectName, SelectItem, SelectItemQualifiedWildcardKind, TableFactor, TableWithJoins,
    VisitMut, VisitorMut, WildcardAdditionalOptions,
};
use types::schema::Table;
use types::{Error, Result, SqlState};

/// Removes the alias of a table from expressions: `a.column` becomes `column`. This is possible
/// only in a statement without subqueries that names no other relation.
pub(super) struct Alias<'a> {
    alias: &'a str,
    table: &'a str,
}

impl Alias<'_> {
    pub fn new<'a>(alias: &'a str, table: &'a Table) -> Alias<'a> {
        let table = &table.name;
        Alias { alias, table }
    }

    /// Removes the alias from a part of the statement.
    ///
    /// # Errors
    /// `INVALID_SQL` if the part uses the name of the table, which the alias hides.
    pub fn remove(&mut self, part: &mut impl VisitMut) -> Result<()> {
        match visit_mut(part, self) {
            ControlFlow::Continue(()) => Ok(()),
            ControlFlow::Break(error) => Err(error),
        }
    }

    /// Returns the items of RETURNING without the alias. `a.*` becomes `*`. Items with subqueries
    /// keep the alias.
    ///
    /// # Errors
    /// Those of [`Alias::remove`].
    pub fn removed_from(mut self, items: &[SelectItem]) -> Result<Vec<SelectItem>> {
        let mut plain = items.to_vec();
        for item in &mut plain {
            match item {
                SelectItem::QualifiedWildcard(
                    SelectItemQualifiedWildcardKind::ObjectName(name),
                    _,
                ) if relation(name).as_deref() == Some(self.alias) => {
                    *item = SelectItem::Wildcard(WildcardAdditionalOptions::default());
                }
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }
                    if !has_subquery(expr) =>
                {
                    self.remove(expr)?;
                }
                _ => {}
            }
        }
        Ok(plain)
    }
}

/// Returns the name of a relation without its namespace.
pub(super) fn relation(name: &ObjectName) -> Option<String> {
    name.0.last()?.as_ident().map(fold)
}

/// Returns an error if another relation of the statement has the name `called`, which is the name
/// or the alias of the changed table. A column name would then be ambiguous.
pub(super) fn check_names(called: &str, others: &[TableWithJoins]) -> Result<()> {
    for other in others {
        let joined = other.joins.iter().map(|join| &join.relation);
        for factor in std::iter::once(&other.relation).chain(joined) {
            check_name(called, factor)?;
        }
    }
    Ok(())
}

/// Does the same as [`check_names`] for one relation.
pub(super) fn check_name(called: &str, factor: &TableFactor) -> Result<()> {
    let name = match factor {
        TableFactor::Table {
            alias: Some(alias), ..
        }
        | TableFactor::Derived {
            alias: Some(alias), ..
        } => Some(fold(&alias.name)),
        TableFactor::Table { name, .. } => relation(name),
        TableFactor::NestedJoin {
            table_with_joins,
            alias: None,
        } => return check_names(called, std::slice::from_ref(&**table_with_joins)),
        _ => None,
    };
    if name.as_deref() != Some(called) {
        return Ok(());
    }
    let message = format!("table name \"{called}\" specified more than once");
    Err(SqlState::DuplicateAlias.invalid(message))
}

/// Returns PostgreSQL's error for the use of a table name that an alias hides.
fn hidden(table: &str) -> Error {
    let message = format!("invalid reference to FROM-clause entry for table \"{table}\"");
    SqlState::UndefinedTable.invalid(message)
}

impl VisitorMut for Alias<'_> {
    type Break = Error;

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let Expr::CompoundIdentifier(parts) = expr
            && let [relation, column] = parts.as_slice()
        {
            let relation = fold(relation);
            if relation == self.alias {
                *expr = Expr::Identifier(column.clone());
            } else if relation == self.table && relation != "excluded" {
                return ControlFlow::Break(hidden(self.table));
            }
        }
        ControlFlow::Continue(())
    }
}
