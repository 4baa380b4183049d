//! Recognises queries that select columns of tables, and finds these columns. If a query contains
//! anything that this module does not know, it is left to the planner.

use std::sync::Arc;

use sql_catalog::session::Param;
use sql_functions::values::convert;
use sql_syntax::names::fold;
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, GroupByExpr, Ident,
    JoinConstraint, JoinOperator, ObjectName, OrderBy, OrderByExpr, OrderByKind, OrderBySort,
    Query, Select, SelectFlavor, SelectItem, SelectItemQualifiedWildcardKind, SetExpr, TableAlias,
    TableFactor, TableWithJoins, Value as Literal,
};
use types::limits::COLUMNS_MAX;
use types::schema::{KeyOrder, Table};

use super::plain_joins::{Joins, Place, Source, has_one_row, place};
use crate::corrections::syntax::result_names;
use crate::corrections::syntax::row_limit::RowLimit;
use crate::tables::keys::has_sort_key;

/// Maximum number of joins in a query.
const JOINS_MAX: usize = 4;

/// A table as FROM names it.
pub struct Relation<'a> {
    pub name: &'a ObjectName,
    alias: Option<&'a TableAlias>,
    on: Option<&'a Expr>,
    is_optional: bool,
}

/// A query of the form `SELECT … FROM t JOIN u ON … WHERE … ORDER BY … LIMIT …`.
pub struct PlainSelect<'a> {
    /// The tables. There is at least one.
    pub relations: Vec<Relation<'a>>,
    select: &'a Select,
    order_by: &'a [OrderByExpr],
    limit: RowLimit,
    /// True with FOR UPDATE or FOR SHARE.
    has_locks: bool,
}

/// The columns and rows that a query selects. Positions are those in a joined row, which has the
/// columns of all tables.
pub struct Selected<'a> {
    /// The tables in FROM.
    pub sources: Vec<Source<'a>>,
    /// The columns of the result.
    pub output: Output,
    /// The conditions for the rows of each table.
    pub joins: Joins<'a>,
    /// The positions of the columns in ORDER BY.
    pub order: Vec<(usize, KeyOrder)>,
    /// LIMIT and OFFSET.
    pub limit: RowLimit,
}

/// The columns of a result.
pub enum Output {
    /// Columns of the tables, with their positions and their names in the result.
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
        let joins_max = if locks.is_empty() { JOINS_MAX } else { 0 };
        if !names_no_table || !pipe_operators.is_empty() || joins.len() > joins_max {
            return None;
        }
        let mut relations = vec![Relation::of(relation, None, false)?];
        for join in joins {
            use JoinOperator::{Inner, Join, Left, LeftOuter};
            let (Join(JoinConstraint::On(on))
            | Inner(JoinConstraint::On(on))
            | Left(JoinConstraint::On(on))
            | LeftOuter(JoinConstraint::On(on))) = &join.join_operator
            else {
                return None;
            };
            let is_optional = matches!(join.join_operator, Left(_) | LeftOuter(_));
            relations.push(Relation::of(&join.relation, Some(on), is_optional)?);
        }
        is_plain(select).then_some(PlainSelect {
            relations,
            select,
            order_by,
            limit: RowLimit::of(query, params).ok()?,
            has_locks: !locks.is_empty(),
        })
    }

    /// Returns the SELECT if the query has no alias, join, ORDER BY, LIMIT or locks.
    pub fn without_clauses(&self) -> Option<&'a Select> {
        let has_order = !self.order_by.is_empty() || self.limit != RowLimit::default();
        let is_named = matches!(self.relations[..], [Relation { alias: None, .. }]);
        (is_named && !has_order && !self.has_locks).then_some(self.select)
    }

    /// Finds the columns of the query in its tables. Returns None if the query does more than
    /// joining by keys, comparing columns with constants, sorting by columns and returning them.
    pub fn selected<'t>(&self, tables: &'t [Arc<Table>], params: &[Param]) -> Option<Selected<'t>>
    where
        'a: 't,
    {
        let (mut sources, mut width) = (Vec::<Source<'t>>::new(), 0);
        for (relation, table) in self.relations.iter().zip(tables) {
            // If a table has an alias, its name cannot qualify columns.
            let qualifier = match relation.alias {
                Some(alias) => vec![fold(&alias.name)],
                None => names(relation.name)?,
            };
            if sources
                .iter()
                .any(|of| of.qualifier.last() == qualifier.last())
            {
                return None;
            }
            sources.push(Source {
                table,
                qualifier,
                start: width,
                on: relation.on,
                is_optional: relation.is_optional,
            });
            width += table.columns.len();
        }
        // Comparing the names of very many columns, or sorting by them, would take long.
        if self.select.projection.len() > COLUMNS_MAX || self.order_by.len() > width {
            return None;
        }
        let output = self.output(&sources)?;
        let joins = Joins::of(&sources, self.select.selection.as_ref(), params)?;
        // Without ORDER BY, a hash join may return several rows in another order.
        let has_order = joins.partners.is_empty()
            || !self.order_by.is_empty()
            || has_one_row(sources[joins.first].table, &joins.conditions, &|_| false);
        let order = self.order_by.iter();
        let order = order.map(|term| sort_term(term, &sources, &output));
        let order = order.collect::<Option<_>>()?;
        has_order.then_some(Selected {
            sources,
            output,
            joins,
            order,
            limit: self.limit,
        })
    }

    fn output(&self, sources: &[Source<'_>]) -> Option<Output> {
        let items = &self.select.projection;
        let (expr, alias) = match items.as_slice() {
            [SelectItem::UnnamedExpr(expr)] => (expr, None),
            [SelectItem::ExprWithAlias { expr, alias }] => (expr, Some(alias)),
            _ => return columns(items, sources).map(Output::Columns),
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
            _ => columns(items, sources).map(Output::Columns),
        }
    }
}

impl<'a> Relation<'a> {
    /// Returns None for anything other than the name of a table, with or without an alias.
    fn of(relation: &'a TableFactor, on: Option<&'a Expr>, is_optional: bool) -> Option<Self> {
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
                Some(Relation {
                    name,
                    alias: alias.as_ref(),
                    on,
                    is_optional,
                })
            }
            _ => None,
        }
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
fn columns(items: &[SelectItem], sources: &[Source<'_>]) -> Option<Vec<(usize, String)>> {
    let mut columns: Vec<(usize, String)> = Vec::new();
    for item in items {
        let (expr, alias): (&Expr, Option<&Ident>) = match item {
            SelectItem::UnnamedExpr(expr) => (expr, None),
            SelectItem::ExprWithAlias { expr, alias } => (expr, Some(alias)),
            item if columns.is_empty() => {
                let mut meant = sources.iter().filter(|of| is_wildcard(item, &of.qualifier));
                let source = meant.next().filter(|_| meant.next().is_none())?;
                let all = (source.start..).zip(&source.table.columns);
                columns = all.map(|(at, column)| (at, column.name.clone())).collect();
                continue;
            }
            _ => return None,
        };
        let Place { at, column, .. } = place(sources, expr)?;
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
    sources: &[Source<'_>],
    output: &Output,
) -> Option<(usize, KeyOrder)> {
    let descending = match &term.options.sort {
        None | Some(OrderBySort::Asc) => false,
        Some(OrderBySort::Desc) => true,
        Some(OrderBySort::Using(_)) => return None,
    };
    let Place { at, column, .. } = place(sources, &term.expr)?;
    // ORDER BY prefers the names of the result to those of the table.
    let is_renamed = match output {
        _ if matches!(term.expr, Expr::CompoundIdentifier(_)) && sources.len() > 1 => false,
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
