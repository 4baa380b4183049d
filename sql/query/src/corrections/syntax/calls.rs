//! Refuses function calls that PostgreSQL refuses, and for which DataFusion would return other rows
//! or values.

use std::ops::ControlFlow;

use sql_syntax::visitors::visit;
use sql_syntax::{names, row_subqueries};
use sqlparser::ast::{
    DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Query,
    Select, SelectItem, TableFactor, UnaryOperator, Value, Visitor,
};
use types::{Error, ErrorCode, Result, SqlState};

use super::{empty_lists, set_functions};

const IN_CASE: &str = "set-returning functions are not allowed in CASE";
const IN_COALESCE: &str = "set-returning functions are not allowed in COALESCE";
const IN_FROM: &str = "set-returning functions must appear at top level of FROM";
const IN_VALUE: &str = "set-returning functions are not allowed in this clause";

/// Checks the calls in a query and its subqueries.
///
/// # Errors
/// `INVALID_SQL` with PostgreSQL's text.
pub fn check(query: &Query) -> Result<()> {
    match visit(query, &mut Checker { places: Vec::new() }) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(error),
    }
}

/// Checks the calls in expressions that must have one value for each row, such as those of SET and
/// RETURNING.
///
/// # Errors
/// Those of [`check`], and `INVALID_SQL` for set-returning functions outside of subqueries.
pub fn check_values<'a>(exprs: impl IntoIterator<Item = &'a Expr>) -> Result<()> {
    for expr in exprs {
        let places = vec![Some(IN_VALUE)];
        if let ControlFlow::Break(error) = visit(expr, &mut Checker { places }) {
            return Err(error);
        }
    }
    Ok(())
}

struct Checker {
    /// For each query and expression around the visited expression, the error for a set-returning
    /// function in it, or None if such functions are allowed. The innermost one is last.
    places: Vec<Option<&'static str>>,
}

impl Visitor for Checker {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Error> {
        if empty_lists::is_uneven(&query.body) {
            let message = "each query of a set operation must have the same number of columns";
            return ControlFlow::Break(Error::new(ErrorCode::InvalidSql, message));
        }
        self.places.push(None);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<Error> {
        self.places.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<Error> {
        for item in &select.projection {
            if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item
                && matches!(expr, Expr::Array(array) if array.elem.is_empty())
            {
                let message = "cannot determine type of empty array";
                return ControlFlow::Break(SqlState::IndeterminateType.invalid(message));
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Error> {
        if let TableFactor::UNNEST {
            alias: Some(alias), ..
        } = factor
            && alias
                .columns
                .iter()
                .any(|column| column.data_type.is_some())
        {
            let message = "not supported: a column definition list for unnest; use one array for \
                           each column";
            return ControlFlow::Break(SqlState::Unsupported.invalid(message));
        }
        if has_arguments(factor) {
            self.places.push(Some(IN_FROM));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Error> {
        if has_arguments(factor) {
            self.places.pop();
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Error> {
        if let Expr::Function(function) = expr
            && let Some(name) = name_of(function)
            && let Some(error) = self.problem(function, &name)
        {
            return ControlFlow::Break(error);
        }
        if let Expr::Subquery(subquery)
        | Expr::InSubquery { subquery, .. }
        | Expr::Function(Function {
            args: FunctionArguments::Subquery(subquery),
            ..
        }) = expr
            && empty_lists::is_empty(&subquery.body)
        {
            let message = "subquery must return only one column";
            return ControlFlow::Break(Error::new(ErrorCode::InvalidSql, message));
        }
        if row_subqueries::is_unsupported_comparison(expr) {
            let message = "not supported: comparing a row with a subquery, except with = ANY and \
                           <> ALL; use EXISTS";
            return ControlFlow::Break(SqlState::Unsupported.invalid(message));
        }
        if let Some(message) = refuses_rows(expr) {
            self.places.push(Some(message));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Error> {
        if refuses_rows(expr).is_some() {
            self.places.pop();
        }
        ControlFlow::Continue(())
    }
}

impl Checker {
    fn problem(&self, function: &Function, name: &str) -> Option<Error> {
        let FunctionArguments::List(list) = &function.args else {
            return None;
        };
        if name == "pg_get_keywords" {
            // Here it would return only the first of PostgreSQL's columns.
            return Some(SqlState::Unsupported.invalid(format!(
                "not supported: {name} in this position; use it in FROM"
            )));
        }
        if name == "unnest" || set_functions::returns_rows(name) {
            let place = self.places.last().copied().flatten();
            return match function.over {
                Some(_) => Some(SqlState::WrongObjectType.invalid(format!(
                    "OVER specified, but {name} is not a window function nor an aggregate function"
                ))),
                None => place.map(|text| SqlState::Unsupported.invalid(text)),
            };
        }
        match (name, list.args.as_slice()) {
            ("count", []) => Some(
                SqlState::WrongObjectType
                    .invalid("count(*) must be used to call a parameterless aggregate function"),
            ),
            ("mode" | "percentile_cont" | "percentile_disc", _)
                if function.within_group.is_empty() =>
            {
                Some(SqlState::WrongObjectType.invalid(format!(
                    "WITHIN GROUP is required for ordered-set aggregate {name}"
                )))
            }
            ("row", args @ [_, _, ..]) if args.iter().any(is_wildcard) => Some(
                SqlState::Unsupported
                    .invalid("not supported: table.* in ROW for this table; list the columns"),
            ),
            ("json_object_agg" | "jsonb_object_agg", _)
                if list.duplicate_treatment == Some(DuplicateTreatment::Distinct) =>
            {
                Some(SqlState::Unsupported.invalid(format!(
                    "not supported: DISTINCT in {name}; use SELECT DISTINCT in a subquery"
                )))
            }
            ("nth_value", [_, number]) if is_below_one(number) => Some(
                SqlState::InvalidNthValue
                    .invalid("argument of nth_value must be greater than zero"),
            ),
            _ => None,
        }
    }
}

fn name_of(function: &Function) -> Option<String> {
    let [name] = function.name.0.as_slice() else {
        return None;
    };
    name.as_ident().map(names::fold)
}

fn is_wildcard(arg: &FunctionArg) -> bool {
    matches!(
        arg,
        FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(_))
    )
}

/// Returns true for functions in FROM.
fn has_arguments(factor: &TableFactor) -> bool {
    matches!(
        factor,
        TableFactor::Table { args: Some(_), .. }
            | TableFactor::Function { .. }
            | TableFactor::UNNEST { .. }
    )
}

/// Returns the error for set-returning functions in this expression, or None if they are allowed.
fn refuses_rows(expr: &Expr) -> Option<&'static str> {
    match expr {
        Expr::Case { .. } => Some(IN_CASE),
        Expr::Function(function) => match name_of(function)?.as_str() {
            "coalesce" => Some(IN_COALESCE),
            _ => None,
        },
        _ => None,
    }
}

/// Returns true for 0 and numbers with a minus.
fn is_below_one(arg: &FunctionArg) -> bool {
    match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Value(literal))) => {
            matches!(&literal.value, Value::Number(digits, _) if digits == "0")
        }
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::UnaryOp { op, expr })) => {
            *op == UnaryOperator::Minus && matches!(**expr, Expr::Value(_))
        }
        _ => false,
    }
}
