//! Converts the condition of a policy to the form in which it is stored, a [`Predicate`].
//!
//! The first step replaces each column with the number of its table in the condition and its id.
//! The second one splits the condition at its subqueries. A join in a subquery becomes another
//! subquery, so that each reads one table.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use sql_catalog::failure::{Failure, Result};
use sql_catalog::work;
use sql_syntax::names::{QualifiedName, fold};
use sql_syntax::parse;
use sql_syntax::visitors::{
    flow, has_subquery, visit_expressions, visit_expressions_mut, visit_mut,
};
use sqlparser::ast::{
    BinaryOperator, Distinct, Expr, Ident, JoinConstraint, JoinOperator, ObjectName, Query, Select,
    SelectItem, SetExpr, TableFactor, UnaryOperator, Visit, VisitorMut,
};
use types::SqlState;
use types::limits::POLICY_DEPTH_MAX;
use types::schema::{Predicate, Subquery, Table, column_mark};

use crate::limits::{POLICY_TABLES_MAX, TABLE_EXPRESSION_MAX_BYTES};
use crate::plan::context::{Context, invalid};
use crate::plan::user_types::type_users::with_namespaces;

/// Returns the stored form of a condition on the rows of a table.
///
/// # Errors
/// `INVALID_SQL` for unknown names, and for subqueries that are not sets.
pub(super) fn of(context: &Context<'_>, table: &Arc<Table>, condition: &Expr) -> Result<Predicate> {
    work::long()?;
    if condition.to_string().len() > TABLE_EXPRESSION_MAX_BYTES {
        let most = TABLE_EXPRESSION_MAX_BYTES;
        let message = format!("the condition of a policy can have at most {most} bytes");
        return Err(invalid(message).into());
    }
    let mut condition = with_namespaces(context, condition, Some(&table.namespace))?;
    let mut names = Names {
        context,
        tables: vec![(table.name.clone(), Arc::clone(table))],
        scopes: vec![vec![0]],
    };
    if let ControlFlow::Break(failure) = visit_mut(&mut condition, &mut names) {
        return Err(failure);
    }
    names.predicate(&condition, 0)
}

/// The tables in a condition.
struct Names<'a> {
    context: &'a Context<'a>,
    /// Each table with its name or alias. The first is that of the policy.
    tables: Vec<(String, Arc<Table>)>,
    /// The numbers of the tables of each query around the current position. The innermost is last.
    scopes: Vec<Vec<usize>>,
}

impl VisitorMut for Names<'_> {
    type Break = Failure;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Failure> {
        flow(self.enter(query))
    }

    fn post_visit_query(&mut self, _query: &mut Query) -> ControlFlow<Failure> {
        self.scopes.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Failure> {
        let parts: Vec<String> = match &*expr {
            Expr::Identifier(name) => vec![fold(name)],
            Expr::CompoundIdentifier(parts) => parts.iter().map(fold).collect(),
            _ => return ControlFlow::Continue(()),
        };
        flow(self.column(&parts).map(|column| *expr = column))
    }
}

impl Names<'_> {
    /// Checks the form of a subquery, and replaces its tables with their numbers.
    fn enter(&mut self, query: &mut Query) -> Result<()> {
        let mut plain = parse::query("SELECT 1")?;
        if let (SetExpr::Select(plain), SetExpr::Select(own)) = (&mut *plain.body, &*query.body) {
            plain.distinct = own.distinct.clone().filter(|of| *of == Distinct::Distinct);
            plain.projection.clone_from(&own.projection);
            plain.from.clone_from(&own.from);
            plain.selection.clone_from(&own.selection);
        }
        let is_plain = *plain == *query;
        let (true, SetExpr::Select(select)) = (is_plain, &mut *query.body) else {
            return Err(unsupported("has clauses other than FROM and WHERE"));
        };
        let mut scope = Vec::new();
        for from in &mut select.from {
            let joined = from.joins.iter_mut().map(|join| &mut join.relation);
            for factor in std::iter::once(&mut from.relation).chain(joined) {
                scope.push(self.tables.len());
                self.add(factor)?;
            }
        }
        self.scopes.push(scope);
        Ok(())
    }

    fn add(&mut self, factor: &mut TableFactor) -> Result<()> {
        let TableFactor::Table {
            name,
            alias,
            args: None,
            sample: None,
            ..
        } = factor
        else {
            return Err(unsupported("reads something other than tables"));
        };
        let written = QualifiedName::of(name);
        let written = written.filter(|_| alias.iter().all(|alias| alias.columns.is_empty()));
        let written = written.ok_or_else(|| unsupported("reads something other than tables"))?;
        let table = self.context.relation(&written)?.record;
        if table.view.is_some() || table.is_temporary() {
            return Err(unsupported("reads a view or a temporary table"));
        }
        table.require_durable("this subquery in a policy")?;
        if self.tables.len() > POLICY_TABLES_MAX {
            let message =
                format!("a policy's condition can read at most {POLICY_TABLES_MAX} tables");
            return Err(invalid(message).into());
        }
        *name = ObjectName::from(vec![Ident::new(self.tables.len().to_string())]);
        let called = alias.as_ref().map_or(written.name, |of| fold(&of.name));
        self.tables.push((called, table));
        Ok(())
    }

    /// Returns the mark of a column, after the number of its table.
    fn column(&self, parts: &[String]) -> Result<Expr> {
        let (qualifier, name) = parts.split_at(parts.len().saturating_sub(1));
        let find = |number: &usize| {
            let (called, table) = &self.tables[*number];
            let is_meant = [table.namespace.clone(), called.clone()].ends_with(qualifier);
            let column = table.column_named(name.first()?).filter(|_| is_meant)?;
            Some([number.to_string(), column_mark(column.id)].map(|of| Ident::with_quote('"', of)))
        };
        let written = parts.join(".");
        for scope in self.scopes.iter().rev() {
            let mut found = scope.iter().filter_map(find);
            match (found.next(), found.next()) {
                (None, _) => {}
                (Some(only), None) => return Ok(Expr::CompoundIdentifier(only.into())),
                (Some(_), Some(_)) => {
                    let message = format!("column reference \"{written}\" is ambiguous");
                    return Err(SqlState::AmbiguousColumn.invalid(message).into());
                }
            }
        }
        let message = format!("column \"{written}\" does not exist");
        Err(SqlState::UndefinedColumn.invalid(message).into())
    }

    /// Converts a condition that uses the columns of one table, and those of its own subqueries.
    fn predicate(&self, condition: &Expr, depth: usize) -> Result<Predicate> {
        if depth > POLICY_DEPTH_MAX {
            let most = POLICY_DEPTH_MAX;
            let message = format!("a policy's subqueries can be nested at most {most} levels deep");
            return Err(invalid(message).into());
        }
        let condition = without_parentheses(condition);
        if !has_subquery(condition) {
            return Ok(Predicate::Expr(text(condition)?));
        }
        let each = |op: &BinaryOperator| -> Result<Vec<Predicate>> {
            let parts = operands(condition, op).into_iter();
            parts.map(|part| self.predicate(part, depth + 1)).collect()
        };
        let (predicate, is_negated) = match condition {
            Expr::BinaryOp { op, .. } if *op == BinaryOperator::And => {
                (Predicate::And(each(op)?), false)
            }
            Expr::BinaryOp { op, .. } if *op == BinaryOperator::Or => {
                (Predicate::Or(each(op)?), false)
            }
            Expr::UnaryOp {
                op: UnaryOperator::Not,
                expr,
            } => (self.predicate(expr, depth + 1)?, true),
            Expr::InSubquery {
                expr,
                subquery,
                negated,
            } => (self.subquery(Some(expr), subquery, depth)?, *negated),
            Expr::Exists { subquery, negated } => (self.subquery(None, subquery, depth)?, *negated),
            _ => {
                return Err(unsupported(
                    "is in an expression other than AND, OR and NOT",
                ));
            }
        };
        Ok(match is_negated {
            true => Predicate::Not(Box::new(predicate)),
            false => predicate,
        })
    }

    /// Converts `value IN (query)`, or EXISTS if there is no value.
    fn subquery(&self, value: Option<&Expr>, query: &Query, depth: usize) -> Result<Predicate> {
        let SetExpr::Select(select) = &*query.body else {
            return Err(unsupported("has clauses other than FROM and WHERE"));
        };
        let mut join = Join::of(select)?;
        let mut pairs = Vec::new();
        match (value, select.projection.as_slice()) {
            (
                Some(value),
                [SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }],
            ) if !matches!(value, Expr::Tuple(_)) => pairs.push((value, expr)),
            (Some(_), _) => return Err(unsupported("does not return exactly one column")),
            // With an aggregate, the query would always return a row.
            (None, _) if has_call(&select.projection) => {
                return Err(unsupported("calls functions in the select list of EXISTS"));
            }
            (None, _) => {
                let own = join.tables.clone();
                pairs = join.take_pairs(|of| !own.contains(&of), |of| own.contains(&of));
            }
        }
        let inner = pairs.iter().flat_map(|(_, inner)| tables_in(inner));
        let first = match Vec::from_iter(inner.collect::<BTreeSet<usize>>()).as_slice() {
            [] => join.tables.first().copied(),
            [only] => Some(*only).filter(|only| join.tables.contains(only)),
            _ => None,
        };
        let first = first.ok_or_else(|| unsupported("does not return the values of one table"))?;
        let mut subquery = self.joined(&mut join, (first, pairs), depth + 1)?;
        if !join.conditions.is_empty() || !join.tables.is_empty() {
            return Err(unsupported(
                "uses outer columns, or joins its tables by something other than equal values",
            ));
        }
        subquery.is_exists = value.is_none();
        Ok(Predicate::Subquery(Box::new(subquery)))
    }

    /// Removes a table from a join, with its conditions and the tables that are joined to it.
    fn joined<'e>(
        &self,
        join: &mut Join<'e>,
        (table, pairs): (usize, Vec<Pair<'e>>),
        depth: usize,
    ) -> Result<Subquery> {
        join.tables.remove(&table);
        let is_own = |part: &mut &Expr| tables_in(part).iter().all(|of| *of == table);
        let own = join.conditions.extract_if(.., is_own);
        let own: Result<Vec<_>> = own.map(|part| self.predicate(part, depth + 1)).collect();
        let mut parts = own?;
        for other in join.tables.clone() {
            if !join.tables.contains(&other) {
                continue;
            }
            let pairs = join.take_pairs(|of| of == table, |of| of == other);
            if !pairs.is_empty() {
                let joined = self.joined(join, (other, pairs), depth + 2)?;
                parts.push(Predicate::Subquery(Box::new(joined)));
            }
        }
        let texts = |(outer, inner): Pair<'e>| -> Result<_> { Ok((text(outer)?, text(inner)?)) };
        Ok(Subquery {
            table_id: self.tables[table].1.id,
            is_exists: true,
            pairs: pairs.into_iter().map(texts).collect::<Result<_>>()?,
            condition: Predicate::And(parts),
        })
    }
}

/// A value of an outer row, and the value of an inner row that must be equal to it.
type Pair<'e> = (&'e Expr, &'e Expr);

/// The tables of a subquery and the conditions on them, as far as they are not converted yet.
struct Join<'e> {
    tables: BTreeSet<usize>,
    conditions: Vec<&'e Expr>,
}

impl<'e> Join<'e> {
    fn of(select: &'e Select) -> Result<Join<'e>> {
        let mut conditions = Vec::from_iter(&select.selection);
        for join in select.from.iter().flat_map(|from| &from.joins) {
            match &join.join_operator {
                JoinOperator::Join(JoinConstraint::On(condition))
                | JoinOperator::Inner(JoinConstraint::On(condition)) => conditions.push(condition),
                _ => return Err(unsupported("has a join other than JOIN … ON")),
            }
        }
        let parts = |condition| operands(condition, &BinaryOperator::And);
        Ok(Join {
            tables: numbers(select).collect(),
            conditions: conditions.into_iter().flat_map(parts).collect(),
        })
    }

    /// Removes and returns the equalities between values of outer tables and of inner ones.
    fn take_pairs(
        &mut self,
        is_outer: impl Fn(usize) -> bool,
        is_inner: impl Fn(usize) -> bool,
    ) -> Vec<Pair<'e>> {
        let is_of = |value: &Expr, is_meant: &dyn Fn(usize) -> bool| {
            let tables = tables_in(value);
            !has_subquery(value) && !tables.is_empty() && tables.into_iter().all(is_meant)
        };
        let mut pairs = Vec::new();
        self.conditions.retain(|condition| {
            let condition: &'e Expr = condition;
            let Expr::BinaryOp {
                left,
                op: BinaryOperator::Eq,
                right,
            } = condition
            else {
                return true;
            };
            let mut both = [(&**left, &**right), (&**right, &**left)].into_iter();
            let pair = both.find(|(a, b)| is_of(a, &is_outer) && is_of(b, &is_inner));
            pairs.extend(pair);
            pair.is_none()
        });
        pairs
    }
}

/// Returns the numbers of the tables in FROM.
fn numbers(select: &Select) -> impl Iterator<Item = usize> {
    let factors = select.from.iter().flat_map(|from| {
        std::iter::once(&from.relation).chain(from.joins.iter().map(|join| &join.relation))
    });
    factors.filter_map(|factor| match factor {
        TableFactor::Table { name, .. } => name.to_string().parse().ok(),
        _ => None,
    })
}

/// Returns the tables whose columns an expression uses, except those of its own subqueries.
fn tables_in(expr: &Expr) -> BTreeSet<usize> {
    let (mut used, mut own) = (BTreeSet::new(), BTreeSet::new());
    let _: ControlFlow<()> = visit_expressions(expr, |part| {
        match part {
            Expr::CompoundIdentifier(parts) => {
                used.extend(parts.first().and_then(|of| of.value.parse::<usize>().ok()));
            }
            Expr::InSubquery { subquery, .. } | Expr::Exists { subquery, .. } => {
                own.extend(subquery.body.as_select().into_iter().flat_map(numbers));
            }
            _ => {}
        }
        ControlFlow::Continue(())
    });
    &used - &own
}

fn has_call(part: &impl Visit) -> bool {
    let found = visit_expressions(part, |expr| match expr {
        Expr::Function(_) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Returns the text of an expression over the columns of one table.
fn text(expr: &Expr) -> Result<String> {
    if has_subquery(expr) {
        return Err(unsupported(
            "is in an expression other than AND, OR and NOT",
        ));
    }
    let mut expr = without_parentheses(expr).clone();
    let _: ControlFlow<()> = visit_expressions_mut(&mut expr, |part| {
        if let Expr::CompoundIdentifier(parts) = part
            && let Some(column) = parts.pop()
        {
            *part = Expr::Identifier(column);
        }
        ControlFlow::Continue(())
    });
    Ok(parse::expression_text(&expr)?)
}

/// Returns the expressions that AND or OR connects, in their order.
fn operands<'e>(expr: &'e Expr, connector: &BinaryOperator) -> Vec<&'e Expr> {
    let (mut found, mut pending) = (Vec::new(), vec![expr]);
    while let Some(part) = pending.pop() {
        match without_parentheses(part) {
            Expr::BinaryOp { left, op, right } if op == connector => {
                pending.extend([&**right, &**left]);
            }
            part => found.push(part),
        }
    }
    found
}

fn without_parentheses(mut expr: &Expr) -> &Expr {
    while let Expr::Nested(inner) = expr {
        expr = inner;
    }
    expr
}

fn unsupported(problem: &str) -> Failure {
    let message = format!(
        "not supported: a subquery in a policy that {problem}; write column IN (SELECT column \
         FROM table WHERE …) without outer columns, or an EXISTS that equals it"
    );
    SqlState::Unsupported.invalid(message).into()
}
