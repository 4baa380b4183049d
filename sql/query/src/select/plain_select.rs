//! Recognises queries that select columns of one table, and finds these columns. If a query
//! contains anything that this module does not know, it is left to the planner.

use std::borrow::Cow;

use smallvec::{SmallVec, smallvec};
use sql_catalog::session::Param;
use sql_syntax::names::folded;
use sqlparser::ast::{
    Expr, GroupByExpr, ObjectName, Query, Select, SelectFlavor, SelectItem,
    SelectItemQualifiedWildcardKind, SetExpr, TableAlias, TableFactor, TableWithJoins,
};
use types::limits::COLUMNS_MAX;
use types::schema::Table;

use super::conditions::{self, Condition};
use crate::corrections::syntax::row_limit::RowLimit;

/// A query of the form `SELECT … FROM t WHERE … LIMIT …`.
pub struct PlainSelect<'a> {
    /// The name of the table.
    pub name: &'a ObjectName,
    alias: Option<&'a TableAlias>,
    select: &'a Select,
    limit: RowLimit,
    /// True with FOR UPDATE or FOR SHARE.
    has_locks: bool,
}

/// Columns of a table, with their positions and their names in a result.
pub type Shown<'a> = SmallVec<[(usize, Cow<'a, str>); 12]>;

/// The columns and rows that a read by key selects.
pub struct Selected<'a> {
    /// The columns of the result.
    pub columns: Shown<'a>,
    /// All of them must be true.
    pub conditions: Vec<Condition<'a>>,
    /// LIMIT and OFFSET.
    pub limit: RowLimit,
}

impl<'a> PlainSelect<'a> {
    /// Returns the parts of a plain SELECT, or None for any other query.
    pub fn of(query: &'a Query, params: &[Param]) -> Option<PlainSelect<'a>> {
        let Query {
            with: None,
            body,
            order_by: None,
            limit_clause: _,
            fetch: None,
            locks,
            for_clause: None,
            settings: None,
            format_clause: None,
            pipe_operators,
        } = query
        else {
            return None;
        };
        let SetExpr::Select(select) = &**body else {
            return None;
        };
        let [TableWithJoins { relation, joins }] = select.from.as_slice() else {
            return None;
        };
        let TableFactor::Table {
            name,
            alias,
            args: None,
            with_hints,
            version: None,
            with_ordinality: false,
            partitions,
            json_path: None,
            sample: None,
            index_hints,
        } = relation
        else {
            return None;
        };
        let is_column = |item: &SelectItem| match item {
            SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
                matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
            }
            _ => true,
        };
        // A query with FOR UPDATE gets here only if it locks no rows. With OF, it could name a
        // table that does not exist, which only the planner reports.
        let is_supported = locks.iter().all(|clause| clause.of.is_none())
            && pipe_operators.is_empty()
            && joins.is_empty()
            && with_hints.is_empty()
            && partitions.is_empty()
            && index_hints.is_empty()
            && alias.as_ref().is_none_or(|alias| alias.columns.is_empty())
            && select.projection.iter().all(is_column)
            && is_plain(select);
        is_supported.then_some(PlainSelect {
            name,
            alias: alias.as_ref(),
            select,
            limit: RowLimit::of(query, params).ok()?,
            has_locks: !locks.is_empty(),
        })
    }

    /// Returns the SELECT if the query has no alias, LIMIT or locks.
    pub fn without_clauses(&self) -> Option<&'a Select> {
        let is_bare = self.alias.is_none() && self.limit == RowLimit::default() && !self.has_locks;
        is_bare.then_some(self.select)
    }

    /// Finds the columns of the query in its table. Returns None unless the query only compares
    /// columns with constants, among them all columns of the primary key.
    pub fn selected(&self, table: &'a Table, params: &[Param]) -> Option<Selected<'a>> {
        // If a table has an alias, its name cannot qualify columns.
        let qualifier = match self.alias {
            Some(alias) => smallvec![folded(&alias.name)],
            None => names(self.name)?,
        };
        let selection = self.select.selection.as_ref()?;
        let conditions = conditions::conditions(table, &qualifier, selection, params)?;
        let is_listed = |id| {
            conditions
                .iter()
                .any(|of| of.column.id == id && of.is_list())
        };
        let has_key = table.has_primary_key() && table.primary_key.iter().copied().all(is_listed);
        // Comparing the names of very many columns would take long.
        if !has_key || self.select.projection.len() > COLUMNS_MAX {
            return None;
        }
        Some(Selected {
            columns: columns(&self.select.projection, table, &qualifier)?,
            conditions,
            limit: self.limit,
        })
    }
}

/// Returns true if a SELECT has no clauses other than FROM and WHERE.
fn is_plain(select: &Select) -> bool {
    let is_ungrouped = match &select.group_by {
        GroupByExpr::Expressions(columns, modifiers) => columns.is_empty() && modifiers.is_empty(),
        GroupByExpr::All(_) => false,
    };
    is_ungrouped
        && select.optimizer_hints.is_empty()
        && select.distinct.is_none()
        && select.select_modifiers.is_none()
        && select.top.is_none()
        && select.exclude.is_none()
        && select.into.is_none()
        && select.lateral_views.is_empty()
        && select.prewhere.is_none()
        && select.connect_by.is_empty()
        && select.cluster_by.is_empty()
        && select.distribute_by.is_empty()
        && select.sort_by.is_empty()
        && select.having.is_none()
        && select.named_window.is_empty()
        && select.qualify.is_none()
        && select.value_table_mode.is_none()
        && select.flavor == SelectFlavor::Standard
}

fn names(name: &ObjectName) -> Option<SmallVec<[Cow<'_, str>; 2]>> {
    let parts = name.0.iter();
    parts.map(|part| part.as_ident().map(folded)).collect()
}

/// Returns the columns of a result. Returns None if one of them is not a plain column, or if two
/// have the same name.
fn columns<'a>(
    items: &'a [SelectItem],
    table: &'a Table,
    qualifier: &[Cow<'_, str>],
) -> Option<Shown<'a>> {
    let mut columns = Shown::new();
    for item in items {
        let (expr, alias) = match item {
            SelectItem::UnnamedExpr(expr) => (expr, None),
            SelectItem::ExprWithAlias { expr, alias } => (expr, Some(alias)),
            item if columns.is_empty() && is_wildcard(item, qualifier) => {
                columns.extend(
                    table
                        .columns
                        .iter()
                        .map(|column| Cow::from(&column.name))
                        .enumerate(),
                );
                continue;
            }
            _ => return None,
        };
        let column = conditions::column(table, qualifier, expr)?;
        let at = table.columns.iter().position(|of| of.id == column.id)?;
        let name = alias.map_or_else(|| Cow::from(&column.name), folded);
        if columns.iter().any(|(_, other)| *other == name) {
            return None;
        }
        columns.push((at, name));
    }
    Some(columns)
}

/// Returns true for `*` and `t.*`.
fn is_wildcard(item: &SelectItem, qualifier: &[Cow<'_, str>]) -> bool {
    let options = match item {
        SelectItem::Wildcard(options) => options,
        SelectItem::QualifiedWildcard(
            SelectItemQualifiedWildcardKind::ObjectName(name),
            options,
        ) if names(name).is_some_and(|names| qualifier.ends_with(&names)) => options,
        _ => return false,
    };
    options.opt_ilike.is_none()
        && options.opt_exclude.is_none()
        && options.opt_except.is_none()
        && options.opt_replace.is_none()
        && options.opt_rename.is_none()
        && options.opt_alias.is_none()
}
