//! Recognises queries that select from one table, and finds the columns that they use. If a query
//! contains anything that this module does not know, it is left to the planner.

use sql_catalog::session::Param;
use sql_functions::values::convert;
use sql_syntax::names::fold;
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr, Ident,
    ObjectName, OrderBy, OrderByExpr, OrderByKind, OrderBySort, Query, Select, SelectFlavor,
    SelectItem, SelectItemQualifiedWildcardKind, SetExpr, TableAlias, TableFactor, TableWithJoins,
    Value as Literal,
};
use types::limits::COLUMNS_MAX;
use types::schema::{KeyOrder, Table};

use super::conditions::{self, Condition};
use crate::corrections::syntax::result_names;
use crate::corrections::syntax::row_limit::RowLimit;
use crate::tables::keys::has_sort_key;

/// A query of the form `SELECT … FROM t WHERE … ORDER BY … LIMIT …`.
pub struct PlainSelect<'a> {
    /// The name of the table in the query.
    pub name: &'a ObjectName,
    alias: Option<&'a TableAlias>,
    select: &'a Select,
    order_by: &'a [OrderByExpr],
    limit: RowLimit,
    /// True with FOR UPDATE or FOR SHARE.
    has_locks: bool,
}

/// The columns and rows that a query selects from its table.
pub struct Selected<'a> {
    /// The columns of the result.
    pub output: Output,
    /// The conditions for the rows. All of them must be true.
    pub conditions: Vec<Condition<'a>>,
    /// The positions in the table of the columns in ORDER BY.
    pub order: Vec<(usize, KeyOrder)>,
    /// LIMIT and OFFSET.
    pub limit: RowLimit,
}

/// The columns of a result.
pub enum Output {
    /// Columns of the table, with their positions in the table and their names in the result.
    Columns(Vec<(usize, String)>),
    /// `SELECT 1`, with which clients ask whether there are rows.
    One(String),
    /// `SELECT count(*)`.
    Count(String),
}

impl<'a> PlainSelect<'a> {
    /// Returns the parts of a plain SELECT, or None for any other query.
    pub fn of(query: &'a Query, params: &[Param]) -> Option<PlainSelect<'a>> {
        let Query {
            with: None,
            body,
            order_by,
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
        let order_by: &[OrderByExpr] = match order_by {
            None => &[],
            Some(OrderBy {
                kind: OrderByKind::Expressions(terms),
                interpolate: None,
            }) => terms,
            Some(_) => return None,
        };
        // A query with FOR UPDATE gets here only if it locks no rows. With OF, it could name a
        // table that does not exist, which only the planner reports.
        let names_no_table = locks.iter().all(|clause| clause.of.is_none());
        let nothing_else = names_no_table && pipe_operators.is_empty() && joins.is_empty();
        let (name, alias) = table_name(relation)?;
        (nothing_else && is_plain(select)).then_some(PlainSelect {
            name,
            alias,
            select,
            order_by,
            limit: RowLimit::of(query, params).ok()?,
            has_locks: !locks.is_empty(),
        })
    }

    /// Returns the SELECT if the query has no alias of its table, ORDER BY, LIMIT or locks.
    pub fn without_clauses(&self) -> Option<&'a Select> {
        let has_order = !self.order_by.is_empty() || self.limit != RowLimit::default();
        (self.alias.is_none() && !has_order && !self.has_locks).then_some(self.select)
    }

    /// Finds the columns of the query in its table. Returns None if the query does more than
    /// comparing columns with constants, sorting by columns and returning them.
    pub fn selected<'t>(&self, table: &'t Table, params: &[Param]) -> Option<Selected<'t>> {
        // Comparing the names of very many columns, or sorting by them, would take long.
        if self.select.projection.len() > COLUMNS_MAX || self.order_by.len() > table.columns.len() {
            return None;
        }
        // If a table has an alias, its name cannot qualify columns.
        let qualifier = match self.alias {
            Some(alias) => vec![fold(&alias.name)],
            None => names(self.name)?,
        };
        let output = self.output(table, &qualifier)?;
        let conditions = match &self.select.selection {
            Some(selection) => conditions::conditions(table, &qualifier, selection, params)?,
            None => Vec::new(),
        };
        let order = self.order_by.iter();
        let order = order.map(|term| sort_term(term, table, &qualifier, &output));
        Some(Selected {
            order: order.collect::<Option<_>>()?,
            output,
            conditions,
            limit: self.limit,
        })
    }

    fn output(&self, table: &Table, qualifier: &[String]) -> Option<Output> {
        let items = &self.select.projection;
        let (expr, alias) = match items.as_slice() {
            [SelectItem::UnnamedExpr(expr)] => (expr, None),
            [SelectItem::ExprWithAlias { expr, alias }] => (expr, Some(alias)),
            _ => return columns(items, table, qualifier).map(Output::Columns),
        };
        let name = || alias.map_or_else(|| result_names::of_expr(expr), fold);
        match expr {
            Expr::Value(literal) => match &literal.value {
                Literal::Number(digits, _) if digits == "1" => Some(Output::One(name())),
                _ => None,
            },
            Expr::Function(call) => {
                let is_alone = self.order_by.is_empty() && self.limit == RowLimit::default();
                let is_supported = is_alone && !self.has_locks && counts_rows(call);
                is_supported.then(|| Output::Count(name()))
            }
            _ => columns(items, table, qualifier).map(Output::Columns),
        }
    }
}

/// Returns the name and the alias of a table in FROM. Returns None for anything else.
fn table_name(relation: &TableFactor) -> Option<(&ObjectName, Option<&TableAlias>)> {
    match relation {
        TableFactor::Table {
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
        } if with_hints.is_empty()
            && partitions.is_empty()
            && index_hints.is_empty()
            && alias.as_ref().is_none_or(|alias| alias.columns.is_empty()) =>
        {
            Some((name, alias.as_ref()))
        }
        _ => None,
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

fn names(name: &ObjectName) -> Option<Vec<String>> {
    let parts = name.0.iter();
    parts.map(|part| part.as_ident().map(fold)).collect()
}

/// Returns the columns of a result. Returns None if one of them is not a plain column, or if two
/// have the same name.
fn columns(
    items: &[SelectItem],
    table: &Table,
    qualifier: &[String],
) -> Option<Vec<(usize, String)>> {
    let mut columns: Vec<(usize, String)> = Vec::new();
    for item in items {
        let (expr, alias): (&Expr, Option<&Ident>) = match item {
            SelectItem::UnnamedExpr(expr) => (expr, None),
            SelectItem::ExprWithAlias { expr, alias } => (expr, Some(alias)),
            item if is_wildcard(item, qualifier) && columns.is_empty() => {
                let all = table.columns.iter().enumerate();
                columns = all.map(|(at, column)| (at, column.name.clone())).collect();
                continue;
            }
            _ => return None,
        };
        let column = conditions::column(table, qualifier, expr)?;
        let at = table.columns.iter().position(|c| c.id == column.id)?;
        let name = alias.map_or_else(|| column.name.clone(), fold);
        if columns.iter().any(|(_, other)| *other == name) {
            return None;
        }
        columns.push((at, name));
    }
    Some(columns)
}

/// Returns true for `*` and `t.*`.
fn is_wildcard(item: &SelectItem, qualifier: &[String]) -> bool {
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

/// Returns true for `count(*)`.
fn counts_rows(call: &Function) -> bool {
    let FunctionArguments::List(list) = &call.args else {
        return false;
    };
    let is_count = match call.name.0.as_slice() {
        [name] => name.as_ident().is_some_and(|name| fold(name) == "count"),
        _ => false,
    };
    let is_plain = !call.uses_odbc_syntax
        && call.parameters == FunctionArguments::None
        && call.within_group.is_empty()
        && call.filter.is_none()
        && call.null_treatment.is_none()
        && call.over.is_none()
        && list.duplicate_treatment.is_none()
        && list.clauses.is_empty();
    let of_rows = [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)];
    is_count && is_plain && list.args == of_rows
}

/// Returns the position of a column in ORDER BY, and its order. Returns None if rows cannot be
/// sorted by the keys of this column.
fn sort_term(
    term: &OrderByExpr,
    table: &Table,
    qualifier: &[String],
    output: &Output,
) -> Option<(usize, KeyOrder)> {
    let descending = match &term.options.sort {
        None | Some(OrderBySort::Asc) => false,
        Some(OrderBySort::Desc) => true,
        Some(OrderBySort::Using(_)) => return None,
    };
    let column = conditions::column(table, qualifier, &term.expr)?;
    let at = table.columns.iter().position(|of| of.id == column.id)?;
    // ORDER BY prefers the names of the result to those of the table.
    let is_renamed = match output {
        Output::Columns(columns) => columns
            .iter()
            .any(|(other, name)| *name == column.name && *other != at),
        Output::One(name) | Output::Count(name) => *name == column.name,
    };
    let is_sortable = has_sort_key(column.data_type) || convert::sorts_like_keys(column.data_type);
    let order = KeyOrder {
        descending,
        nulls_first: term.options.nulls_first.unwrap_or(descending),
    };
    (is_sortable && !is_renamed && term.with_fill.is_none()).then_some((at, order))
}
