//! Finds the names of columns and tables in expressions, and resolves them.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::common::{DataFusionError, Result, plan_err};
use sql_catalog::work;
use sql_syntax::names::fold;
use sql_syntax::visitors::{flow, visit_expressions, visit_mut};
use sqlparser::ast::{
    AccessExpr, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName,
    ObjectNamePart, Query, TableFactor, VisitMut, VisitorMut,
};

use super::Resolver;
use super::columns::{Scope, Table};

/// Number of names of columns that take as long to compare or copy as one step of [`work::step`].
const NAMES_PER_STEP: usize = 64;

/// Counts work on this many names, so that a long statement can be cancelled.
pub fn count_work(names: usize) -> Result<()> {
    work::step(names / NAMES_PER_STEP).map_err(|error| DataFusionError::External(Box::new(error)))
}

/// Returns the folded parts of a name.
pub fn parts(name: &ObjectName) -> Vec<String> {
    let parts = name.0.iter().filter_map(ObjectNamePart::as_ident);
    parts.map(fold).collect()
}

/// Returns true if a name in an expression would fit a table or column in `scopes`.
pub fn may_use(expr: &Expr, scopes: &[Scope]) -> Result<bool> {
    let width = scopes.iter().map(Scope::width).sum();
    let has_table = |qualifier: Vec<String>| {
        let mut tables = scopes.iter().flat_map(|scope| &scope.tables);
        tables.any(|table| table.is_called(&qualifier))
    };
    let found = visit_expressions(expr, |part| {
        let fits = match part {
            Expr::Identifier(name) => {
                let name = fold(name);
                let may_have =
                    |of: &Scope| !of.is_complete || of.qualifiers(&name).next().is_some();
                scopes.iter().any(may_have) || has_table(vec![name])
            }
            Expr::CompoundIdentifier(parts) => {
                has_table(parts.iter().rev().skip(1).rev().map(fold).collect())
            }
            _ => false,
        };
        match count_work(width) {
            Ok(()) if !fits => ControlFlow::Continue(()),
            counted => ControlFlow::Break(counted),
        }
    });
    Ok(found.break_value().transpose()?.is_some())
}

/// Collects what [`Resolver`] must know about the whole query before it starts. Also moves `t.a` in
/// `t.a[1]` into one expression, because the parser takes `a` for a field of `t`.
#[derive(Default)]
pub struct Survey {
    /// The names without a table.
    pub plain_names: BTreeSet<String>,
    queries_and_functions: usize,
}

impl Survey {
    /// Returns true if the query has a subquery, or a function in FROM.
    pub fn has_inner_scopes(&self) -> bool {
        self.queries_and_functions > 1
    }
}

impl VisitorMut for Survey {
    type Break = Infallible;

    fn pre_visit_query(&mut self, _query: &mut Query) -> ControlFlow<Infallible> {
        self.queries_and_functions += 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Infallible> {
        let is_table = matches!(factor, TableFactor::Table { args: None, .. });
        self.queries_and_functions += usize::from(!is_table);
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        match expr {
            Expr::Identifier(name) => self.plain_names.extend([fold(name)]),
            Expr::CompoundFieldAccess { root, access_chain } => join_name(root, access_chain),
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// Moves the names at the start of `chain` to `root`, if that is a name too.
fn join_name(root: &mut Expr, chain: &mut Vec<AccessExpr>) {
    let Expr::Identifier(first) = root else {
        return;
    };
    let others = chain.iter().map_while(|access| match access {
        AccessExpr::Dot(Expr::Identifier(name)) => Some(name),
        _ => None,
    });
    let parts: Vec<Ident> = std::iter::once(&*first).chain(others).cloned().collect();
    if (2..=chain.len()).contains(&parts.len()) {
        chain.drain(..parts.len() - 1);
        *root = Expr::CompoundIdentifier(parts);
    }
}

impl Resolver<'_> {
    /// Resolves the names in all expressions of a clause.
    pub(super) fn expressions(&mut self, clause: &mut impl VisitMut) -> Result<()> {
        let mut references = References {
            resolver: self,
            depth: 0,
            other_names: BTreeSet::new(),
        };
        let visited = visit_mut(clause, &mut references);
        visited.break_value().map_or(Ok(()), Err)
    }

    /// Returns the nearest table that a qualifier can mean.
    fn table_called(&self, qualifier: &[String]) -> Option<&Table> {
        let scopes = || self.levels.iter().rev().flatten();
        // `demo.t` can also mean a nearer `t`, but not one with other columns than `demo.t` has.
        let mut tables = scopes().flat_map(|scope| &scope.tables);
        let exact = tables.find(|of| qualifier.len() > 1 && of.written == qualifier);
        let is_meant = |table: &&Table| {
            table.is_called(qualifier)
                && exact.is_none_or(|exact| exact.columns.known == table.columns.known)
        };
        scopes().find_map(|scope| {
            let table = scope.tables.iter().find(is_meant)?;
            scope.is_used.set(true);
            Some(table)
        })
    }

    /// Resolves `name.*`, and returns the table.
    pub(super) fn wildcard(&self, name: &mut ObjectName) -> Option<&Table> {
        let table = self.table_called(&parts(name))?;
        if let Some(alias) = &table.new_alias {
            *name = ObjectName::from(vec![alias.clone()]);
        }
        Some(table)
    }

    /// Resolves a column with the name of its table.
    fn qualified_column(&self, parts: &mut Vec<Ident>) {
        let Some((column, qualifier)) = parts.split_last() else {
            return;
        };
        let qualifier: Vec<String> = qualifier.iter().map(fold).collect();
        let table = self.table_called(&qualifier);
        if let Some(alias) = table.and_then(|table| table.new_alias.as_ref()) {
            *parts = vec![alias.clone(), column.clone()];
        }
    }

    /// Resolves a column without the name of its table. Returns the qualifier that it needs, which
    /// can be empty.
    fn plain_column(&self, name: &str) -> Result<Vec<Ident>> {
        // Without an outer query, the planner cannot choose a wrong column.
        if self.levels.len() == 1 {
            return Ok(Vec::new());
        }
        for (distance, level) in self.levels.iter().rev().enumerate() {
            count_work(level.iter().map(Scope::width).sum())?;
            let mut found = level.iter().flat_map(|scope| {
                let qualifiers = scope.qualifiers(name);
                qualifiers.inspect(|_| scope.is_used.set(true))
            });
            match (found.next(), found.next()) {
                (Some(_), Some(_)) => return plan_err!("column reference \"{name}\" is ambiguous"),
                (Some(qualifier), None) if distance > 0 => return Ok(qualifier),
                (None, _) if level.iter().all(|scope| scope.is_complete) => {}
                _ => break,
            }
        }
        Ok(Vec::new())
    }
}

/// Visits the expressions of one clause.
struct References<'r, 'a> {
    resolver: &'r mut Resolver<'a>,
    /// Number of subqueries around the expression. The resolver has dealt with those already.
    depth: usize,
    /// The addresses of the names of fields and parameters, which look like those of columns.
    other_names: BTreeSet<*const Expr>,
}

impl References<'_, '_> {
    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        if self.other_names.remove(&std::ptr::from_ref(expr)) {
            return Ok(());
        }
        match expr {
            Expr::Identifier(name) => {
                let mut parts = self.resolver.plain_column(&fold(name))?;
                if !parts.is_empty() {
                    parts.push(name.clone());
                    *expr = Expr::CompoundIdentifier(parts);
                }
            }
            Expr::CompoundIdentifier(parts) => self.resolver.qualified_column(parts),
            Expr::QualifiedWildcard(table, _) => drop(self.resolver.wildcard(table)),
            Expr::CompoundFieldAccess { access_chain, .. } => {
                for access in access_chain {
                    if let AccessExpr::Dot(field) = access {
                        self.other_names.insert(field);
                    }
                }
            }
            Expr::Function(Function {
                args: FunctionArguments::List(list),
                ..
            }) => self.arguments(&mut list.args),
            _ => {}
        }
        Ok(())
    }

    fn arguments(&mut self, args: &mut [FunctionArg]) {
        for arg in args {
            if let FunctionArg::ExprNamed { name, .. } = arg {
                self.other_names.insert(name);
            }
            let (FunctionArg::Named { arg, .. }
            | FunctionArg::ExprNamed { arg, .. }
            | FunctionArg::Unnamed(arg)) = arg;
            if let FunctionArgExpr::QualifiedWildcard(table) = arg {
                self.resolver.wildcard(table);
            }
        }
    }
}

impl VisitorMut for References<'_, '_> {
    type Break = DataFusionError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<DataFusionError> {
        self.depth += 1;
        match self.depth {
            1 => flow(self.resolver.query(query).map(drop)),
            _ => ControlFlow::Continue(()),
        }
    }

    fn post_visit_query(&mut self, _query: &mut Query) -> ControlFlow<DataFusionError> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<DataFusionError> {
        match factor {
            _ if self.depth > 0 => {}
            TableFactor::Table {
                args: Some(list), ..
            } => self.arguments(&mut list.args),
            TableFactor::Function { args, .. } => self.arguments(args),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<DataFusionError> {
        match self.depth {
            0 => flow(self.expr(expr)),
            _ => ControlFlow::Continue(()),
        }
    }
}
