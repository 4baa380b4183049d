//! Rewrites `JOIN … USING` and `NATURAL JOIN` as joins with an ON condition.
//!
//! These joins merge the columns with a common name. The merged column has the left value after an
//! inner or left join, the right value after a right join, and the one that is not NULL after a
//! full join. DataFusion always returns the left value, which is NULL for rows that only the right
//! table has. If the other side has a wider type, the value is converted to it.
//!
//! The rewrite runs before planning. It replaces `k` with `a.k`, `b.k` or `COALESCE(a.k, b.k)`, and
//! `*` with a list of columns that starts with the merged ones. Qualified names such as `a.k` stay
//! as they are, except those of a join with a name: after `USING (k) AS j`, `j.k` is the merged
//! column.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::{Column, DataFusionError, Result, internal_err, not_impl_err, plan_err};
use datafusion::logical_expr::LogicalPlan;
use sql_functions::values::numerics::is_numeric;
use sql_syntax::names::{self, JOIN_NAME};
use sql_syntax::numbered_names::numbered;
use sql_syntax::visitors::{visit, visit_expressions, visit_mut};
use sqlparser::ast::{
    BinaryOperator, Cte, Distinct, Expr, FunctionArguments, Ident, JoinConstraint, JoinOperator,
    ObjectName, ObjectNamePart, OrderBy, OrderByKind, Query, Select, SelectItem,
    SelectItemQualifiedWildcardKind, SetExpr, TableFactor, TableWithJoins, VisitMut, Visitor,
    VisitorMut, WildcardAdditionalOptions, With, helpers::attached_token::AttachedToken,
};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;

use super::outer_names;
use super::set_functions::unnamed;

/// Rewrites all USING and NATURAL joins in the query. `plan` returns DataFusion's plan for a query.
///
/// # Errors
/// Returns an error if a table does not have a common column, or has it more than once.
pub fn rewrite(query: &mut Query, plan: &dyn Fn(Query) -> Result<LogicalPlan>) -> Result<()> {
    if visit(query, &mut Search).is_continue() {
        return Ok(());
    }
    let mut rewriter = Rewriter {
        plan,
        ctes: Vec::new(),
        is_recursive: false,
        scopes: Vec::new(),
        named: Vec::new(),
    };
    rewriter.query(query)?;
    // In subqueries, merged columns of outer queries are now qualified with their table. Complete
    // these names, as [`outer_names`] did with the others.
    outer_names::qualify(query);
    Ok(())
}

/// Stops at the first USING or NATURAL join.
struct Search;

impl Visitor for Search {
    type Break = ();

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
        match select.from.iter().any(merges_columns) {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    }
}

/// Returns true if FROM contains a USING or NATURAL join.
pub fn merges_columns(table: &TableWithJoins) -> bool {
    let is_nested = |factor: &TableFactor| match factor {
        TableFactor::NestedJoin {
            table_with_joins, ..
        } => merges_columns(table_with_joins),
        _ => false,
    };
    let is_merging = |operator: &JoinOperator| {
        matches!(
            constraint(operator),
            Some(JoinConstraint::Using(_) | JoinConstraint::Natural)
        )
    };
    is_nested(&table.relation)
        || table
            .joins
            .iter()
            .any(|join| is_merging(&join.join_operator) || is_nested(&join.relation))
}

/// Returns the condition of a join, or None if it has none.
pub fn constraint(operator: &JoinOperator) -> Option<&JoinConstraint> {
    match operator {
        JoinOperator::Join(constraint)
        | JoinOperator::Inner(constraint)
        | JoinOperator::Left(constraint)
        | JoinOperator::LeftOuter(constraint)
        | JoinOperator::Right(constraint)
        | JoinOperator::RightOuter(constraint)
        | JoinOperator::FullOuter(constraint)
        | JoinOperator::CrossJoin(constraint) => Some(constraint),
        _ => None,
    }
}

/// Returns the names in the list after USING.
fn listed(columns: &[ObjectName]) -> impl Iterator<Item = String> {
    let idents = columns.iter().filter_map(|name| name.0.last()?.as_ident());
    idents.map(names::fold)
}

/// Returns the columns in the list after USING.
pub fn merged_names(columns: &[ObjectName]) -> impl Iterator<Item = String> {
    listed(columns).filter(|name| !name.starts_with(JOIN_NAME))
}

/// Returns the name of a join, as in `USING (k) AS j`.
pub fn join_name(constraint: &JoinConstraint) -> Option<String> {
    let JoinConstraint::Using(columns) = constraint else {
        return None;
    };
    let name = listed(columns).last()?;
    name.strip_prefix(JOIN_NAME).map(str::to_owned)
}

/// A join whose merged columns can be referenced with its name.
struct NamedJoin {
    name: String,
    /// Number of queries that enclose the one with the join.
    depth: usize,
    columns: Vec<ScopeColumn>,
}

/// A column that can be referenced without its table.
#[derive(Clone)]
struct ScopeColumn {
    name: String,
    /// The qualified column, or the expression for a merged column.
    value: Expr,
    data_type: ArrowType,
    is_merged: bool,
}

/// The part of a FROM that comes before a relation. A LATERAL subquery can use it.
#[derive(Default)]
struct Earlier {
    /// The relations, without their joins.
    relations: Vec<TableFactor>,
    /// The columns of these relations.
    unmerged: Vec<ScopeColumn>,
    /// The columns after their joins have merged some of them.
    columns: Vec<ScopeColumn>,
}

/// Rewrites queries from the inside out, because the columns of a relation depend on its query.
struct Rewriter<'a> {
    /// Returns DataFusion's plan for a query.
    plan: &'a dyn Fn(Query) -> Result<LogicalPlan>,
    /// The WITH queries in scope.
    ctes: Vec<Cte>,
    is_recursive: bool,
    /// The columns of the enclosing queries. The innermost query is last.
    scopes: Vec<Vec<ScopeColumn>>,
    /// The joins with names in the enclosing queries.
    named: Vec<NamedJoin>,
}

impl Rewriter<'_> {
    fn query(&mut self, query: &mut Query) -> Result<()> {
        let (outer, was_recursive) = (self.ctes.clone(), self.is_recursive);
        if let Some(with) = &mut query.with {
            self.is_recursive |= with.recursive;
            for cte in &mut with.cte_tables {
                if with.recursive {
                    self.define(cte);
                }
                self.query(&mut cte.query)?;
                self.define(cte);
            }
        }
        let written = self.set_expr(&mut query.body, query.order_by.as_mut());
        (self.ctes, self.is_recursive) = (outer, was_recursive);
        written
    }

    fn define(&mut self, cte: &Cte) {
        let name = names::fold(&cte.alias.name);
        self.ctes.retain(|c| names::fold(&c.alias.name) != name);
        self.ctes.push(cte.clone());
    }

    fn set_expr(&mut self, body: &mut SetExpr, order_by: Option<&mut OrderBy>) -> Result<()> {
        match body {
            SetExpr::Select(select) => self.select(select, order_by),
            SetExpr::Query(query) => self.query(query),
            SetExpr::SetOperation { left, right, .. } => {
                self.set_expr(left, None)?;
                self.set_expr(right, None)
            }
            SetExpr::Values(values) => self.expressions(values),
            _ => Ok(()),
        }
    }

    fn select(&mut self, select: &mut Select, mut order_by: Option<&mut OrderBy>) -> Result<()> {
        let is_merging = select.from.iter().any(merges_columns);
        // If this query merges no columns, its own columns matter only because they can hide the
        // merged columns of an enclosing query.
        let matters = is_merging || self.may_use_merged(select, order_by.as_deref());
        for table in &mut select.from {
            self.relations(table, !matters)?;
        }
        let (mut earlier, outer) = (Earlier::default(), self.named.len());
        if matters {
            for table in &mut select.from {
                let columns = self.joined(table, &mut earlier)?;
                earlier.columns.extend(columns);
            }
        }
        let scope = earlier.columns;
        if is_merging {
            expand_wildcards(&mut select.projection, &scope, &self.named[outer..])?;
            qualify_sort_keys(select, order_by.as_deref_mut(), &earlier.unmerged);
        }
        self.scopes.push(scope);
        let written = self.clauses(select, order_by);
        self.scopes.pop();
        self.named.truncate(outer);
        written
    }

    /// Returns true if a name in a query may mean a merged column of an enclosing query.
    fn may_use_merged(&self, select: &Select, order_by: Option<&OrderBy>) -> bool {
        let merged = self.scopes.iter().flatten().filter(|of| of.is_merged);
        let merged: BTreeSet<&String> = merged.map(|of| &of.name).collect();
        let search = |expr: &Expr| match expr {
            Expr::Identifier(name) if merged.contains(&names::fold(name)) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        };
        !self.named.is_empty()
            || visit_expressions(select, search).is_break()
            || order_by.is_some_and(|keys| visit_expressions(keys, search).is_break())
    }

    /// Rewrites the queries in FROM. If `with_laterals` is false, [`Rewriter::columns`] rewrites
    /// the LATERAL ones later, when the columns that they can use are known.
    fn relations(&mut self, table: &mut TableWithJoins, with_laterals: bool) -> Result<()> {
        let joined = table.joins.iter_mut().map(|join| &mut join.relation);
        for factor in std::iter::once(&mut table.relation).chain(joined) {
            aliased_as_subquery(factor)?;
            match factor {
                TableFactor::Derived {
                    subquery, lateral, ..
                } if with_laterals || !*lateral => self.query(subquery)?,
                TableFactor::NestedJoin {
                    table_with_joins, ..
                } => self.relations(table_with_joins, with_laterals)?,
                _ => {}
            }
        }
        Ok(())
    }

    /// Rewrites all clauses except FROM.
    fn clauses(&mut self, select: &mut Select, order_by: Option<&mut OrderBy>) -> Result<()> {
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(column) = item
                && let Some(value) = self.value_of(column)
                && let Some(name) = output_name(item)
            {
                let alias = Ident::with_quote('"', name);
                *item = SelectItem::ExprWithAlias { expr: value, alias };
            }
        }
        let outputs: Vec<String> = select.projection.iter().filter_map(output_name).collect();
        let is_output = |expr: &Expr| match expr {
            Expr::Identifier(ident) => outputs.contains(&names::fold(ident)),
            _ => false,
        };
        if let Some(Distinct::On(exprs)) = &mut select.distinct {
            let inputs = exprs.iter_mut().filter(|expr| !is_output(expr));
            inputs.into_iter().try_for_each(|e| self.expressions(e))?;
        }
        if let Some(OrderBy {
            kind: OrderByKind::Expressions(exprs),
            ..
        }) = order_by
        {
            let inputs = exprs.iter_mut().filter(|item| !is_output(&item.expr));
            inputs.into_iter().try_for_each(|e| self.expressions(e))?;
        }
        self.expressions(&mut select.projection)?;
        self.expressions(&mut select.selection)?;
        self.expressions(&mut select.group_by)?;
        self.expressions(&mut select.having)?;
        self.expressions(&mut select.named_window)?;
        self.expressions(&mut select.qualify)
    }

    fn expressions(&mut self, clause: &mut impl VisitMut) -> Result<()> {
        let mut names = Names {
            rewriter: self,
            depth: 0,
        };
        match visit_mut(clause, &mut names) {
            ControlFlow::Continue(()) => Ok(()),
            ControlFlow::Break(error) => Err(error),
        }
    }

    /// Returns the expression for a column if it is a merged one.
    fn value_of(&self, column: &Expr) -> Option<Expr> {
        match column {
            Expr::Identifier(ident) => self.merged_value(ident),
            Expr::CompoundIdentifier(parts) => match parts.as_slice() {
                [join, ident] => self.named_value(&names::fold(join), &names::fold(ident)),
                _ => None,
            },
            _ => None,
        }
    }

    /// Returns the expression for a column of the join with this name.
    fn named_value(&self, name: &str, column: &str) -> Option<Expr> {
        let join = self.named.iter().rev().find(|join| join.name == name)?;
        // A table of a subquery can have the same name, and hides the join.
        let mut inner = self.scopes.iter().skip(join.depth + 1).flatten();
        if inner.any(|of| table_of(&of.value) == Some(name)) {
            return None;
        }
        let mut columns = join.columns.iter();
        columns
            .find(|of| of.name == column)
            .map(|of| of.value.clone())
    }

    /// Returns the expression for an unqualified name if it refers to a merged column.
    fn merged_value(&self, ident: &Ident) -> Option<Expr> {
        let name = names::fold(ident);
        let called = |scope: &&Vec<ScopeColumn>| scope.iter().any(|column| column.name == name);
        let scope = self.scopes.iter().rev().find(called)?;
        let mut columns = scope.iter().filter(|column| column.name == name);
        match (columns.next(), columns.next()) {
            (Some(column), None) if column.is_merged => Some(column.value.clone()),
            _ => None,
        }
    }

    /// Rewrites the joins of a FROM item and returns its columns.
    fn joined(
        &mut self,
        table: &mut TableWithJoins,
        earlier: &mut Earlier,
    ) -> Result<Vec<ScopeColumn>> {
        let mut columns = self.columns(&mut table.relation, earlier)?;
        for join in &mut table.joins {
            // The right side of a join can also use the columns of its left side.
            let count = earlier.columns.len();
            earlier.columns.append(&mut columns);
            let right = self.columns(&mut join.relation, earlier)?;
            columns = earlier.columns.split_off(count);
            columns = self.join(columns, right, &mut join.join_operator)?;
        }
        Ok(columns)
    }

    fn join(
        &mut self,
        left: Vec<ScopeColumn>,
        right: Vec<ScopeColumn>,
        operator: &mut JoinOperator,
    ) -> Result<Vec<ScopeColumn>> {
        let kept = MergedValue::by(operator);
        let (JoinOperator::Join(constraint)
        | JoinOperator::Inner(constraint)
        | JoinOperator::Left(constraint)
        | JoinOperator::LeftOuter(constraint)
        | JoinOperator::Right(constraint)
        | JoinOperator::RightOuter(constraint)
        | JoinOperator::FullOuter(constraint)
        | JoinOperator::CrossJoin(constraint)) = operator
        else {
            return Ok([left, right].concat());
        };
        let common: Vec<String> = match constraint {
            JoinConstraint::None => return Ok([left, right].concat()),
            JoinConstraint::On(condition) => {
                let both = [left, right].concat();
                self.scopes.push(both);
                let written = self.expressions(condition);
                let both = self.scopes.pop().unwrap_or_default();
                return written.map(|()| both);
            }
            JoinConstraint::Using(columns) => merged_names(columns).collect(),
            JoinConstraint::Natural => {
                let is_right = |name: &String| right.iter().any(|column| column.name == *name);
                let names = left.iter().map(|column| column.name.clone());
                names.filter(is_right).collect()
            }
        };
        let mut condition = None;
        let mut columns = Vec::new();
        for name in &common {
            let (left, right) = (
                find_unique(&left, name, "left")?,
                find_unique(&right, name, "right")?,
            );
            let equal = parse(&format!("{} = {}", left.value, right.value))?;
            condition = Some(match condition {
                None => equal,
                Some(condition) => Expr::BinaryOp {
                    left: Box::new(condition),
                    op: BinaryOperator::And,
                    right: Box::new(equal),
                },
            });
            columns.push(kept.column(left, right)?);
        }
        if let Some(name) = join_name(constraint) {
            self.named.push(NamedJoin {
                name,
                depth: self.scopes.len(),
                columns: columns.clone(),
            });
        }
        *constraint = JoinConstraint::On(condition.map_or_else(|| parse("true"), Ok)?);
        let rest = left.into_iter().chain(right);
        columns.extend(rest.filter(|column| !common.contains(&column.name)));
        Ok(columns)
    }

    /// Returns the columns of a relation, and adds it to the earlier ones.
    fn columns(
        &mut self,
        factor: &mut TableFactor,
        earlier: &mut Earlier,
    ) -> Result<Vec<ScopeColumn>> {
        let (mut relations, mut skipped) = (Vec::new(), 0);
        match factor {
            TableFactor::NestedJoin {
                table_with_joins,
                alias: None,
            } => return self.joined(table_with_joins, earlier),
            TableFactor::Derived {
                lateral: true,
                subquery,
                ..
            } => {
                self.scopes.push(earlier.columns.clone());
                let written = self.query(subquery);
                self.scopes.pop();
                written?;
                // It can only be planned together with the relations before it.
                (relations, skipped) = (earlier.relations.clone(), earlier.unmerged.len());
            }
            _ => {}
        }
        relations.push(factor.clone());
        let planned = self.planned_columns(relations)?;
        let Some(columns) = planned.get(skipped..).map(<[_]>::to_vec) else {
            return internal_err!("the relations before a LATERAL have lost columns");
        };
        earlier.relations.push(factor.clone());
        earlier.unmerged.extend_from_slice(&columns);
        Ok(columns)
    }

    /// Returns the columns of a list of relations, as the planner finds them.
    fn planned_columns(&self, relations: Vec<TableFactor>) -> Result<Vec<ScopeColumn>> {
        let mut query = parser("SELECT * FROM relation")?.parse_query()?;
        if let SetExpr::Select(select) = &mut *query.body {
            let table = |relation| TableWithJoins {
                relation,
                joins: Vec::new(),
            };
            select.from = relations.into_iter().map(table).collect();
        }
        query.with = (!self.ctes.is_empty()).then(|| With {
            with_token: AttachedToken::empty(),
            recursive: self.is_recursive,
            cte_tables: self.ctes.clone(),
        });
        let plan = (self.plan)(*query)?;
        let columns = plan.schema().iter().map(|(table, field)| ScopeColumn {
            name: field.name().clone(),
            value: qualified(&Column::from((table, field))),
            data_type: field.data_type().clone(),
            is_merged: false,
        });
        Ok(columns.collect())
    }
}

/// Replaces `(a JOIN b USING (k)) AS j` with `(SELECT * FROM a JOIN b USING (k)) AS j`.
fn aliased_as_subquery(factor: &mut TableFactor) -> Result<()> {
    if let TableFactor::NestedJoin {
        table_with_joins,
        alias: alias @ Some(_),
    } = factor
        && merges_columns(table_with_joins)
    {
        let mut subquery = parser("SELECT * FROM relation")?.parse_query()?;
        if let SetExpr::Select(select) = &mut *subquery.body
            && let Some(table) = select.from.first_mut()
        {
            std::mem::swap(table, table_with_joins);
        }
        *factor = TableFactor::Derived {
            lateral: false,
            subquery,
            alias: alias.take(),
            sample: None,
        };
    }
    Ok(())
}

/// The side of a join that determines the value of a merged column.
#[derive(Clone, Copy)]
enum MergedValue {
    Left,
    Right,
    Either,
}

impl MergedValue {
    fn by(operator: &JoinOperator) -> MergedValue {
        match operator {
            JoinOperator::Right(_) | JoinOperator::RightOuter(_) => MergedValue::Right,
            JoinOperator::FullOuter(_) => MergedValue::Either,
            _ => MergedValue::Left,
        }
    }

    /// Returns the column that merges those of both sides.
    fn column(self, left: &ScopeColumn, right: &ScopeColumn) -> Result<ScopeColumn> {
        let (kept, other) = match self {
            MergedValue::Left | MergedValue::Either => (left, right),
            MergedValue::Right => (right, left),
        };
        let is_widened = type_rank(&kept.data_type) < type_rank(&other.data_type);
        // COALESCE also converts the value to the common type. But conditions on it cannot use an
        // index, so it is avoided where possible.
        let value = match is_widened || matches!(self, MergedValue::Either) {
            true => either(&kept.value, &other.value)?,
            false => kept.value.clone(),
        };
        Ok(ScopeColumn {
            name: kept.name.clone(),
            value,
            data_type: if is_widened { other } else { kept }.data_type.clone(),
            is_merged: true,
        })
    }
}

/// Ranks numbers and times. A value behaves differently once it has a type with a higher rank, as
/// an INT does in a division once it is a NUMERIC. All integers have the same rank.
fn type_rank(of: &ArrowType) -> u8 {
    match of {
        ArrowType::Float64 => 3,
        ArrowType::Float32 | ArrowType::Timestamp(_, Some(_)) => 2,
        ArrowType::Timestamp(_, None) => 1,
        of => u8::from(of.is_decimal() || is_numeric(of)),
    }
}

/// Returns COALESCE of both values. For a chain of full joins, this is one call with all values,
/// because the size of nested calls would double with each join when they are optimized.
fn either(left: &Expr, right: &Expr) -> Result<Expr> {
    let mut value = match left {
        // An earlier full join has already created a COALESCE, which gets one more argument.
        Expr::Function(_) => left.clone(),
        column => parse(&format!("COALESCE({column})"))?,
    };
    if let Expr::Function(call) = &mut value
        && let FunctionArguments::List(list) = &mut call.args
    {
        list.args.push(unnamed(right.clone()));
    }
    Ok(value)
}

fn find_unique<'a>(columns: &'a [ScopeColumn], name: &str, side: &str) -> Result<&'a ScopeColumn> {
    let mut found = columns.iter().filter(|column| column.name == name);
    match (found.next(), found.next()) {
        (Some(column), None) => Ok(column),
        (None, _) => {
            plan_err!("column \"{name}\" specified in USING clause does not exist in {side} table")
        }
        _ => plan_err!("common column name \"{name}\" appears more than once in {side} table"),
    }
}

fn qualified(column: &Column) -> Expr {
    let table = column
        .relation
        .as_ref()
        .map(datafusion::common::TableReference::to_vec);
    let mut parts: Vec<Ident> = table
        .into_iter()
        .flatten()
        .chain([column.name.clone()])
        .map(|part| Ident::with_quote('"', part))
        .collect();
    match parts.len() {
        1 => Expr::Identifier(parts.swap_remove(0)),
        _ => Expr::CompoundIdentifier(parts),
    }
}

/// Returns the table in a column's qualified name.
fn table_of(column: &Expr) -> Option<&str> {
    match column {
        Expr::CompoundIdentifier(parts) => {
            let table = parts.iter().rev().nth(1);
            table.map(|table| table.value.as_str())
        }
        _ => None,
    }
}

/// Replaces `*` with the list of columns, and `j.*` with those of the join `j`.
fn expand_wildcards(
    items: &mut Vec<SelectItem>,
    columns: &[ScopeColumn],
    named: &[NamedJoin],
) -> Result<()> {
    // DataFusion refuses a merged column and another column with the same name, so number them.
    let merged = columns.iter().filter(|column| column.is_merged);
    let mut counts: BTreeMap<&str, usize> = merged.map(|of| (of.name.as_str(), 0)).collect();
    for column in columns {
        counts.entry(&column.name).and_modify(|count| *count += 1);
    }
    let mut number = items.len();
    let mut selected = |column: &ScopeColumn| {
        number += 1;
        let name = match counts.get(column.name.as_str()) {
            Some(2..) => numbered(&column.name, number),
            _ if column.is_merged => column.name.clone(),
            _ => return SelectItem::UnnamedExpr(column.value.clone()),
        };
        SelectItem::ExprWithAlias {
            expr: column.value.clone(),
            alias: Ident::with_quote('"', name),
        }
    };
    let mut written = Vec::with_capacity(items.len());
    for item in items.drain(..) {
        if let Some(join) = named.iter().find(|join| is_all_of(&item, &join.name)) {
            written.extend(join.columns.iter().map(&mut selected));
            continue;
        }
        match item {
            SelectItem::Wildcard(options) if options == WildcardAdditionalOptions::default() => {
                written.extend(columns.iter().map(&mut selected));
            }
            SelectItem::Wildcard(_) => {
                return not_impl_err!("options after * in a query with a USING or NATURAL join");
            }
            item => written.push(item),
        }
    }
    *items = written;
    Ok(())
}

/// Replaces `k` in ORDER BY and DISTINCT ON with `t.k` if it is a result column through `t.*`. It
/// would otherwise mean the merged column. `columns` are those of all relations.
fn qualify_sort_keys(select: &mut Select, order_by: Option<&mut OrderBy>, columns: &[ScopeColumn]) {
    let items = &select.projection;
    let mut keys: Vec<&mut Expr> = Vec::new();
    if let Some(Distinct::On(exprs)) = &mut select.distinct {
        keys.extend(exprs);
    }
    if let Some(OrderByKind::Expressions(exprs)) = order_by.map(|order| &mut order.kind) {
        keys.extend(exprs.iter_mut().map(|key| &mut key.expr));
    }
    for key in keys {
        let Expr::Identifier(name) = key else {
            continue;
        };
        let name = names::fold(name);
        let mut shown = columns.iter().filter(|column| {
            column.name == name
                && table_of(&column.value)
                    .is_some_and(|table| items.iter().any(|item| is_all_of(item, table)))
        });
        if let (Some(column), None) = (shown.next(), shown.next())
            && !items
                .iter()
                .filter_map(output_name)
                .any(|other| other == name)
        {
            *key = column.value.clone();
        }
    }
}

/// Returns true for `table.*`.
fn is_all_of(item: &SelectItem, table: &str) -> bool {
    let SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) = item
    else {
        return false;
    };
    match name.0.as_slice() {
        [ObjectNamePart::Identifier(name)] => names::fold(name) == table,
        _ => false,
    }
}

fn output_name(item: &SelectItem) -> Option<String> {
    match item {
        SelectItem::ExprWithAlias { alias, .. } => Some(names::fold(alias)),
        SelectItem::UnnamedExpr(Expr::Identifier(ident)) => Some(names::fold(ident)),
        SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)) => parts.last().map(names::fold),
        _ => None,
    }
}

fn parser(text: &str) -> Result<Parser<'static>> {
    Ok(Parser::new(&PostgreSqlDialect {}).try_with_sql(text)?)
}

fn parse(text: &str) -> Result<Expr> {
    Ok(parser(text)?.parse_expr()?)
}

/// Replaces the names of merged columns in the expressions of one SELECT. [`Rewriter`] handles the
/// subqueries in these expressions.
struct Names<'w, 'a> {
    rewriter: &'w mut Rewriter<'a>,
    /// Nesting depth of the visited subquery; 0 outside of subqueries.
    depth: usize,
}

impl VisitorMut for Names<'_, '_> {
    type Break = DataFusionError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<DataFusionError> {
        self.depth += 1;
        if self.depth == 1
            && let Err(error) = self.rewriter.query(query)
        {
            return ControlFlow::Break(error);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _query: &mut Query) -> ControlFlow<DataFusionError> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<DataFusionError> {
        if self.depth == 0
            && let Some(value) = self.rewriter.value_of(expr)
        {
            *expr = value;
        }
        ControlFlow::Continue(())
    }
}
