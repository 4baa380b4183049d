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

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::TableReference;
use datafusion::logical_expr::LogicalPlan;
use sql_catalog::failure::Result;
use sql_functions::values::numerics::is_numeric;
use sql_syntax::column_names::of_expr;
use sql_syntax::names::fold;
use sql_syntax::numbered_names::numbered;
use sql_syntax::parse::{self, expression};
use sql_syntax::visitors::visit;
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    BinaryOperator, Cte, Distinct, Expr, FunctionArguments, Ident, JoinConstraint, JoinOperator,
    OrderBy, OrderByKind, Query, Select, SelectItem, SetExpr, TableFactor, TableWithJoins, Visitor,
    WildcardAdditionalOptions, With,
};
use types::SqlState;

use super::listed_rows::item_table;
use super::outer_names;
use super::set_functions::{call, unnamed};
use crate::scope::{
    Column, Joined, Lookup, Names, Pass, Scope, Table, TableColumns, Value, merges_columns, parts,
    walk,
};

/// Rewrites all USING and NATURAL joins in the query. `plan` returns DataFusion's plan for a query.
///
/// # Errors
/// Returns an error if a table does not have a common column, or has it more than once.
pub fn rewrite(
    query: &mut Query,
    columns: TableColumns<'_>,
    plan: &dyn Fn(Query) -> Result<LogicalPlan>,
) -> Result<()> {
    if visit(query, &mut Search).is_continue() {
        return Ok(());
    }
    let mut rewriter = Rewriter {
        plan,
        ctes: Vec::new(),
        selects: Vec::new(),
    };
    walk(query, columns, &mut rewriter)?;
    // In subqueries, merged columns of outer queries are now qualified with their table. Complete
    // these names, as [`outer_names`] did with the others.
    outer_names::qualify(query)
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

/// Rewrites queries from the inside out, because the columns of a relation depend on its query.
struct Rewriter<'a> {
    /// Returns DataFusion's plan for a query.
    plan: &'a dyn Fn(Query) -> Result<LogicalPlan>,
    /// The WITH queries by their positions in the scope. The flag is true for recursive ones.
    ctes: Vec<(Cte, bool)>,
    /// For each SELECT whose FROM is being visited, its relations so far, or `None` if it merges no
    /// columns.
    selects: Vec<Option<Earlier>>,
}

/// The relations of a FROM that come before another one. A LATERAL subquery can use them.
#[derive(Default)]
struct Earlier {
    /// The relations, without their joins.
    relations: Vec<TableFactor>,
    /// Number of their columns.
    width: usize,
}

impl Pass for Rewriter<'_> {
    fn with_query(&mut self, scope: &Scope, table: &mut Cte, at: usize, is_recursive: bool) {
        self.ctes.truncate(scope.with_count());
        match self.ctes.get_mut(at) {
            Some(known) => *known = (table.clone(), is_recursive),
            None => self.ctes.push((table.clone(), is_recursive)),
        }
    }

    fn before_from(&mut self, select: &mut Select) -> Result<()> {
        select.from.iter_mut().try_for_each(aliased_as_subqueries)?;
        let is_merging = select.from.iter().any(merges_columns);
        self.selects.push(is_merging.then(Earlier::default));
        Ok(())
    }

    /// Asks the planner for the columns of a relation, because the scope does not have their types.
    fn table(&mut self, scope: &Scope, factor: &mut TableFactor, table: &mut Table) -> Result<()> {
        let Some(Some(earlier)) = self.selects.last_mut() else {
            return Ok(());
        };
        earlier.relations.push(factor.clone());
        let (relations, skipped) = match factor {
            // It can only be planned together with the relations before it.
            TableFactor::Derived { lateral: true, .. } => {
                (earlier.relations.clone(), earlier.width)
            }
            _ => (vec![factor.clone()], 0),
        };
        let plan = (self.plan)(all_of(relations, &self.ctes[..scope.with_count()])?)?;
        table.columns = Names::of(Some(Vec::new()));
        for (of, field) in plan.schema().iter().skip(skipped) {
            table.columns.known.push(field.name().clone());
            table.values.push(Value {
                expr: qualified(of, field.name()),
                type_rank: type_rank(field.data_type()),
            });
        }
        earlier.width += table.values.len();
        Ok(())
    }

    fn merge(
        &mut self,
        operator: &mut JoinOperator,
        sides: [&Joined; 2],
        merged: &mut Table,
    ) -> Result<()> {
        let kept = MergedValue::by(operator);
        let mut conditions = Vec::new();
        for name in &merged.columns.known {
            let left = find_unique(sides[0], name, "left")?;
            let right = find_unique(sides[1], name, "right")?;
            conditions.push(binary(
                left.expr.clone(),
                BinaryOperator::Eq,
                right.expr.clone(),
            ));
            merged.values.push(kept.column(left, right));
        }
        let and = |left, right| binary(left, BinaryOperator::And, right);
        let condition = conditions.into_iter().reduce(and);
        if let JoinOperator::Join(constraint)
        | JoinOperator::Inner(constraint)
        | JoinOperator::Left(constraint)
        | JoinOperator::LeftOuter(constraint)
        | JoinOperator::Right(constraint)
        | JoinOperator::RightOuter(constraint)
        | JoinOperator::FullOuter(constraint)
        | JoinOperator::CrossJoin(constraint) = operator
        {
            *constraint = JoinConstraint::On(condition.map_or_else(|| expression("true"), Ok)?);
        }
        Ok(())
    }

    fn select(
        &mut self,
        scope: &Scope,
        select: &mut Select,
        order_by: Option<&mut OrderBy>,
    ) -> Result<()> {
        if self.selects.pop().flatten().is_some() {
            expand_wildcards(&mut select.projection, scope)?;
            qualify_sort_keys(select, order_by, scope);
        }
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(column) = item
                && merged_value(scope, column)?.is_some()
            {
                let (expr, alias) = (column.clone(), Ident::with_quote('"', of_expr(column)));
                *item = SelectItem::ExprWithAlias { expr, alias };
            }
        }
        Ok(())
    }

    fn expr(&mut self, scope: &Scope, expr: &mut Expr) -> Result<()> {
        if let Some(value) = merged_value(scope, expr)? {
            *expr = value.expr.clone();
        }
        Ok(())
    }
}

/// Returns the expression for a column if it is a merged one.
fn merged_value<'a>(scope: &'a Scope, column: &Expr) -> Result<Option<&'a Value>> {
    let found = match column {
        Expr::Identifier(name) => match scope.column(&fold(name))? {
            Lookup::Column { column, .. } => Some(column),
            _ => None,
        },
        Expr::CompoundIdentifier(parts) if let [join, name] = parts.as_slice() => {
            let table = scope.table(&[fold(join)]);
            table.and_then(|(table, _)| table.all().find(|of| of.name() == fold(name)))
        }
        _ => None,
    };
    Ok(found
        .filter(|of| of.table.is_merged)
        .and_then(Column::value))
}

fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    let (left, right) = (Box::new(left), Box::new(right));
    Expr::BinaryOp { left, op, right }
}

/// Returns a query for all columns of these relations, which can use the WITH queries.
fn all_of(relations: Vec<TableFactor>, ctes: &[(Cte, bool)]) -> Result<Query> {
    let mut query = parse::query("SELECT * FROM relation")?;
    if let SetExpr::Select(select) = &mut *query.body {
        let table = |relation| TableWithJoins {
            relation,
            joins: Vec::new(),
        };
        select.from = relations.into_iter().map(table).collect();
    }
    query.with = (!ctes.is_empty()).then(|| With {
        with_token: AttachedToken::empty(),
        recursive: ctes.iter().any(|(_, is_recursive)| *is_recursive),
        cte_tables: ctes.iter().map(|(table, _)| table.clone()).collect(),
    });
    Ok(*query)
}

/// Replaces `(a JOIN b USING (k)) AS j` with `(SELECT * FROM a JOIN b USING (k)) AS j`. Does the
/// same for other joins with an alias if they are a side of such a join.
fn aliased_as_subqueries(table: &mut TableWithJoins) -> Result<()> {
    let is_merging = merges_columns(table);
    let joined = table.joins.iter_mut().map(|join| &mut join.relation);
    for factor in std::iter::once(&mut table.relation).chain(joined) {
        let TableFactor::NestedJoin {
            table_with_joins,
            alias,
        } = factor
        else {
            continue;
        };
        if alias.is_none() || !is_merging {
            aliased_as_subqueries(table_with_joins)?;
            continue;
        }
        let mut subquery = parse::query("SELECT * FROM relation")?;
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
    fn column(self, left: &Value, right: &Value) -> Value {
        let (kept, other) = match self {
            MergedValue::Left | MergedValue::Either => (left, right),
            MergedValue::Right => (right, left),
        };
        // COALESCE also converts the value to the common type. But conditions on it cannot use an
        // index, so it is avoided where possible.
        let expr = match kept.type_rank < other.type_rank || matches!(self, MergedValue::Either) {
            true => either(&kept.expr, &other.expr),
            false => kept.expr.clone(),
        };
        let type_rank = kept.type_rank.max(other.type_rank);
        Value { expr, type_rank }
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
fn either(left: &Expr, right: &Expr) -> Expr {
    let mut value = match left {
        // An earlier full join has already created a COALESCE, which gets one more argument.
        Expr::Function(_) => left.clone(),
        column => call("coalesce", vec![unnamed(column.clone())]),
    };
    if let Expr::Function(call) = &mut value
        && let FunctionArguments::List(list) = &mut call.args
    {
        list.args.push(unnamed(right.clone()));
    }
    value
}

fn find_unique<'a>(joined: &'a Joined, name: &str, side: &str) -> Result<&'a Value> {
    let mut found = joined.columns().filter(|column| column.name() == name);
    let error = match (found.next().and_then(Column::value), found.next()) {
        (Some(value), None) => return Ok(value),
        (None, _) => SqlState::UndefinedColumn.invalid(format!(
            "column \"{name}\" specified in USING clause does not exist in {side} table"
        )),
        _ => SqlState::AmbiguousColumn.invalid(format!(
            "common column name \"{name}\" appears more than once in {side} table"
        )),
    };
    Err(error.into())
}

fn qualified(table: Option<&TableReference>, column: &str) -> Expr {
    let parts = table.into_iter().flat_map(TableReference::to_vec);
    let parts = parts.chain([column.to_owned()]);
    let mut parts: Vec<Ident> = parts.map(|part| Ident::with_quote('"', part)).collect();
    match parts.len() {
        1 => Expr::Identifier(parts.swap_remove(0)),
        _ => Expr::CompoundIdentifier(parts),
    }
}

/// Replaces `*` with the list of columns, and `j.*` with those of the join `j`.
fn expand_wildcards(items: &mut Vec<SelectItem>, scope: &Scope) -> Result<()> {
    let all = || scope.own().iter().flat_map(Joined::columns);
    // DataFusion refuses a merged column and another column with the same name, so number them.
    let merged = all().filter(|column| column.table.is_merged);
    let mut counts: BTreeMap<&str, usize> = merged.map(|of| (of.name(), 0)).collect();
    for column in all() {
        counts.entry(column.name()).and_modify(|count| *count += 1);
    }
    let mut number = items.len();
    let mut selected = |column: Column<'_>| {
        number += 1;
        let expr = column.value()?.expr.clone();
        let name = match counts.get(column.name()) {
            Some(2..) => numbered(column.name(), number),
            _ if column.table.is_merged => column.name().to_owned(),
            _ => return Some(SelectItem::UnnamedExpr(expr)),
        };
        let alias = Ident::with_quote('"', name);
        Some(SelectItem::ExprWithAlias { expr, alias })
    };
    for item in std::mem::take(items) {
        match (own_table(&item, scope), item) {
            (Some(join), _) if join.is_merged => items.extend(join.all().filter_map(&mut selected)),
            (_, SelectItem::Wildcard(options))
                if options == WildcardAdditionalOptions::default() =>
            {
                items.extend(all().filter_map(&mut selected));
            }
            (_, SelectItem::Wildcard(_)) => {
                let message =
                    "not supported: options after * in a query with a USING or NATURAL join";
                return Err(SqlState::Unsupported.invalid(message).into());
            }
            (_, item) => items.push(item),
        }
    }
    Ok(())
}

/// Returns the table of the item `t.*`, if it is in the innermost FROM.
fn own_table<'a>(item: &SelectItem, scope: &'a Scope) -> Option<&'a Table> {
    let (table, distance) = scope.table(&parts(item_table(item)?))?;
    (distance == 0).then_some(table)
}

/// Replaces `k` in ORDER BY and DISTINCT ON with `t.k` if it is a result column through `t.*`. The
/// planner would find it ambiguous.
fn qualify_sort_keys(select: &mut Select, order_by: Option<&mut OrderBy>, scope: &Scope) {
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
        let name = fold(name);
        let is_named = |item: &SelectItem| match item {
            SelectItem::ExprWithAlias { alias, .. } => fold(alias) == name,
            SelectItem::UnnamedExpr(expr) => of_expr(expr) == name,
            _ => false,
        };
        let tables = items.iter().filter_map(|item| own_table(item, scope));
        let mut shown = tables.flat_map(Table::all).filter(|of| of.name() == name);
        if let (Some(value), None) = (shown.next().and_then(Column::value), shown.next())
            && !items.iter().any(is_named)
        {
            *key = value.expr.clone();
        }
    }
}
