//! Refuses whole rows in RETURNING and in the WHEN clauses of MERGE if they would be wrong. These
//! clauses get the joined rows as `SELECT *` returns them. Such a row does not show whether an
//! outer join has found a match, and it has only one copy of a column that USING merges.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use datafusion::common::DFSchema;
use sql_syntax::names;
use sql_syntax::visitors::visit_expressions;
use sqlparser::ast::{
    Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Query, SetExpr, TableFactor,
    TableWithJoins, Visit,
};
use types::{Error, Result, SqlState};

use super::syntax::from_relations::relation_names;
use crate::scope::merges_columns;

/// The names of the relations whose whole rows are not available.
#[derive(Clone, Default)]
pub struct Incomplete {
    /// Relations that an outer join can fill with NULL.
    nullable: BTreeSet<String>,
    /// Relations next to a join with USING or NATURAL.
    merged: BTreeSet<String>,
}

impl Incomplete {
    /// Finds these relations in a query whose first relation is the changed table.
    pub fn of(query: &Query) -> Incomplete {
        let mut found = Incomplete::default();
        let SetExpr::Select(select) = &*query.body else {
            return found;
        };
        // MERGE joins its source to the table, but only the joins within the source matter.
        let sources = select.from.iter().take(1).flat_map(|table| &table.joins);
        let sources = sources.filter_map(|join| match &join.relation {
            TableFactor::NestedJoin {
                table_with_joins,
                alias: None,
            } => Some(&**table_with_joins),
            _ => None,
        });
        for item in sources.chain(select.from.iter().skip(1)) {
            found.add(item);
        }
        found
    }

    fn add(&mut self, item: &TableWithJoins) {
        let is_merged = merges_columns(item);
        for (name, is_nullable) in relation_names(item) {
            if is_merged {
                self.merged.insert(name);
            } else if is_nullable {
                self.nullable.insert(name);
            }
        }
    }

    /// Checks that `part` uses no whole row of these relations. `schema` has the columns, whose
    /// names hide those of relations.
    ///
    /// # Errors
    /// `INVALID_SQL` if it does.
    pub fn check(&self, part: &impl Visit, schema: &DFSchema) -> Result<()> {
        let is_incomplete =
            |name: &String| self.nullable.contains(name) || self.merged.contains(name);
        let found = visit_expressions(part, |expr| {
            let mut rows = whole_rows(expr, schema).into_iter();
            rows.find(is_incomplete)
                .map_or(ControlFlow::Continue(()), ControlFlow::Break)
        });
        found
            .break_value()
            .map_or(Ok(()), |name| Err(refused(&name)))
    }

    /// Checks that `relation.*` can list all columns.
    ///
    /// # Errors
    /// `INVALID_SQL` if USING may have merged one of them.
    pub fn check_columns(&self, relation: &str) -> Result<()> {
        match self.merged.contains(relation) {
            true => Err(refused(relation)),
            false => Ok(()),
        }
    }
}

/// Returns the names of the relations that `expr`, or one of its arguments, may stand for.
fn whole_rows(expr: &Expr, schema: &DFSchema) -> Vec<String> {
    match expr {
        Expr::Identifier(name) => {
            let name = Some(names::fold(name));
            let name = name.filter(|name| !schema.has_column_with_unqualified_name(name));
            name.into_iter().collect()
        }
        Expr::QualifiedWildcard(table, _) => names::last_part(table).into_iter().collect(),
        Expr::Function(call) => {
            let FunctionArguments::List(list) = &call.args else {
                return Vec::new();
            };
            let tables = list.args.iter().filter_map(|arg| match arg {
                FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table)) => {
                    names::last_part(table)
                }
                _ => None,
            });
            tables.collect()
        }
        _ => Vec::new(),
    }
}

fn refused(relation: &str) -> Error {
    let message = format!(
        "not supported: the whole row of \"{relation}\" in this clause after an outer join or \
         USING; list its columns"
    );
    SqlState::Unsupported.invalid(message)
}
