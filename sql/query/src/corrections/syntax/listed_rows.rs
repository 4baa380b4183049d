//! Finds the names that stand for whole rows, and replaces `t.*` and `t` with the columns of the
//! table where the planner cannot do so:
//! - A name that is no column, but a table, becomes a call of [`ROW_OF`].
//! - In `ROW(t.*, 1)`, `(t.*, 1)` and `VALUES (t.*)`, `t.*` stands for the separate columns.
//! - DataFusion hides the tables of outer queries when it plans a call. A row of such a table
//!   therefore becomes a call of [`ROW_OF`] that lists the columns.
//! - For a function with single values, such as `generate_series(1, 2) g`, `g.*` is the value.
//!
//! If the columns of a table are not known, its row stays as it is, and the planner reports it.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use sql_catalog::failure::Result;
use sql_syntax::names::{self, SYSTEM_COLUMNS, fold};
use sql_syntax::numbered_names::numbered;
use sql_syntax::visitors::visit;
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName, OrderBy,
    Query, Select, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, TableFactor, Value,
    Visitor,
};
use types::SqlState;

use super::copies::Copies;
use super::set_functions::{ROW_OF, call, name_and_columns, unnamed};
use crate::scope::{self, Lookup, Pass, Scope, Table, TableColumns, parts};
use crate::tables::stored_rows::ROW_ID;

/// Rewrites the rows in a query.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if this would create too many expressions. `INVALID_SQL` for a row of an
/// outer query that can be NULL.
pub fn list(query: &mut Query, columns: TableColumns<'_>) -> Result<()> {
    let mut uses = Uses::default();
    let _: ControlFlow<()> = visit(query, &mut uses);
    match uses.has_wildcard || !uses.plain.is_disjoint(&uses.tables) {
        true => scope::walk(query, columns, &mut Lister::default()),
        false => Ok(()),
    }
}

/// The names in a query that may stand for whole rows. Most queries have none.
#[derive(Default)]
struct Uses {
    /// True if there is a `t.*`.
    has_wildcard: bool,
    /// The names of tables and their aliases.
    tables: BTreeSet<String>,
    /// The names without a table, most of which are columns.
    plain: BTreeSet<String>,
}

impl Visitor for Uses {
    type Break = ();

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        self.has_wildcard |= select.projection.iter().any(|of| item_table(of).is_some());
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        self.tables.extend(match (names::alias_of(factor), factor) {
            (Some(alias), _) => Some(fold(&alias.name)),
            (None, TableFactor::Table { name, .. }) => names::last_part(name),
            (None, function) => name_and_columns(function).map(|(name, _)| name),
        });
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        match expr {
            Expr::Identifier(name) => self.plain.extend([fold(name)]),
            Expr::QualifiedWildcard(..) => self.has_wildcard = true,
            Expr::Function(Function {
                args: FunctionArguments::List(list),
                ..
            }) => self.has_wildcard |= list.args.iter().any(|arg| arg_table(arg).is_some()),
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// The functions with single values in a FROM.
#[derive(Clone, Default)]
pub struct SingleValues(Vec<Table>);

impl SingleValues {
    /// Finds the functions in the FROM of a query.
    pub fn of(query: &Query) -> Result<SingleValues> {
        let SetExpr::Select(select) = &*query.body else {
            return Ok(SingleValues::default());
        };
        let mut tables = scope::tables_of(&select.from, &|_| Ok(None))?;
        tables.retain(|table| table.is_value);
        Ok(SingleValues(tables))
    }

    /// Replaces their rows in an expression over the columns of this FROM, as in RETURNING.
    ///
    /// # Errors
    /// As [`list`].
    pub fn replace(&self, expr: &mut Expr) -> Result<()> {
        match self.0.is_empty() {
            true => Ok(()),
            false => scope::walk_expr(expr, &self.0, &mut Lister::default()),
        }
    }
}

#[derive(Default)]
struct Lister {
    copies: Copies,
}

impl Lister {
    /// Returns the names and values of the columns of a table, if they are known.
    fn columns(&mut self, table: &Table) -> Result<Option<Vec<(String, Expr)>>> {
        let known = &table.columns.known;
        let Some(of) = table.written.last().filter(|_| table.columns.is_complete) else {
            return Ok(None);
        };
        self.copies.add(2 * known.len())?;
        let mut seen = BTreeSet::new();
        let repeated: BTreeSet<&String> = known.iter().filter(|name| !seen.insert(*name)).collect();
        let column = |(at, name): (usize, &String)| {
            // The planner has numbered the columns of a subquery that have the same name.
            let planned = match repeated.contains(name) {
                true => &numbered(name, at),
                false => name,
            };
            let parts = [of, planned].map(|part| Ident::with_quote('"', part));
            (name.clone(), Expr::CompoundIdentifier(parts.into()))
        };
        let is_shown = |(_, name): &(usize, &String)| {
            *name != ROW_ID && !SYSTEM_COLUMNS.contains(&name.as_str())
        };
        Ok(Some(
            known
                .iter()
                .enumerate()
                .filter(is_shown)
                .map(column)
                .collect(),
        ))
    }

    /// Returns the values of the columns of the table with this name.
    fn values(&mut self, scope: &Scope, name: &ObjectName) -> Result<Option<Vec<Expr>>> {
        let Some((table, _)) = scope.table(&parts(name)) else {
            return Ok(None);
        };
        let columns = self.columns(table)?;
        Ok(columns.map(|all| all.into_iter().map(|(_, value)| value).collect()))
    }

    /// Returns the expression for a row that the planner cannot create. `written` is the name if it
    /// has no `.*`. It can then also be that of an unknown column, which takes precedence.
    fn row(
        &mut self,
        scope: &Scope,
        name: &[String],
        written: Option<&Expr>,
    ) -> Result<Option<Expr>> {
        let Some((table, distance)) = scope.table(name) else {
            return Ok(None);
        };
        if !table.is_value && distance == 0 {
            return Ok(written.map(|name| call(ROW_OF, vec![unnamed(name.clone())])));
        }
        if table.is_nullable && !table.is_value {
            let message = format!(
                "not supported: in a subquery, the whole row of the outer table \"{}\", which an \
                 outer join can make NULL; list the columns",
                name.join(".")
            );
            return Err(SqlState::Unsupported.invalid(message).into());
        }
        let Some(mut columns) = self.columns(table)?.filter(|all| !all.is_empty()) else {
            return Ok(None);
        };
        if table.is_value && written.is_none() {
            return Ok(columns.pop().map(|(_, value)| value));
        }
        let mut args = vec![written.cloned().unwrap_or(Expr::Value(Value::Null.into()))];
        for (name, value) in columns {
            let name = Expr::Value(Value::SingleQuotedString(name).into());
            args.extend((!table.is_value).then_some(name));
            args.push(value);
        }
        Ok(Some(call(ROW_OF, args.into_iter().map(unnamed).collect())))
    }

    fn arguments(&mut self, scope: &Scope, function: &mut Function) -> Result<()> {
        let FunctionArguments::List(list) = &mut function.args else {
            return Ok(());
        };
        let is_row = names::last_part(&function.name).is_some_and(|name| name == "row");
        for arg in std::mem::take(&mut list.args) {
            let new = match arg_table(&arg) {
                Some(name) if is_row => self.values(scope, name)?,
                Some(name) => self.row(scope, &parts(name), None)?.map(|row| vec![row]),
                None => None,
            };
            match new {
                Some(new) => list.args.extend(new.into_iter().map(unnamed)),
                None => list.args.push(arg),
            }
        }
        Ok(())
    }
}

impl Pass for Lister {
    /// Lists the columns of `t.*` for a table of an outer query.
    fn select(
        &mut self,
        scope: &Scope,
        select: &mut Select,
        _: Option<&mut OrderBy>,
    ) -> Result<()> {
        for item in std::mem::take(&mut select.projection) {
            let columns = match item_table(&item).and_then(|name| scope.table(&parts(name))) {
                Some((table, 1..)) => self.columns(table)?,
                _ => None,
            };
            let named = |(name, expr): (String, Expr)| {
                let alias = Ident::with_quote('"', name);
                SelectItem::ExprWithAlias { expr, alias }
            };
            match columns {
                Some(columns) => select.projection.extend(columns.into_iter().map(named)),
                None => select.projection.push(item),
            }
        }
        Ok(())
    }

    /// Replaces each `t.*` in a list with the columns.
    fn list(&mut self, scope: &Scope, list: &mut Vec<Expr>) -> Result<()> {
        for expr in std::mem::take(list) {
            let values = match &expr {
                Expr::QualifiedWildcard(table, _) => self.values(scope, table)?,
                _ => None,
            };
            list.extend(values.unwrap_or_else(|| vec![expr]));
        }
        Ok(())
    }

    fn expr(&mut self, scope: &Scope, expr: &mut Expr) -> Result<()> {
        let row = match &mut *expr {
            Expr::Function(function) => return self.arguments(scope, function),
            Expr::QualifiedWildcard(table, _) => self.row(scope, &parts(table), None)?,
            Expr::Identifier(name)
                if let name = [fold(name)]
                    && scope.table(&name).is_some()
                    && matches!(scope.column(&name[0])?, Lookup::Missing { .. }) =>
            {
                self.row(scope, &name, Some(expr))?
            }
            _ => None,
        };
        if let Some(row) = row {
            *expr = row;
        }
        Ok(())
    }
}

/// Returns `t` for the argument `t.*`.
pub fn arg_table(arg: &FunctionArg) -> Option<&ObjectName> {
    match arg {
        FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table)) => Some(table),
        _ => None,
    }
}

/// Returns `t` for the item `t.*`.
pub fn item_table(item: &SelectItem) -> Option<&ObjectName> {
    match item {
        SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(table), _) => {
            Some(table)
        }
        _ => None,
    }
}
