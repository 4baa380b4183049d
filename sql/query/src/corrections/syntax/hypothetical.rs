//! Rewrites aggregates such as `rank(3) WITHIN GROUP (ORDER BY x)`, which return the rank that a
//! row with these values would have. They count the rows that are sorted before it.

use std::ops::ControlFlow;

use sql_syntax::names::{fold, is_changing};
use sql_syntax::visitors::{visit_expressions, visit_mut};
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    BinaryOperator, CaseWhen, DataType, DuplicateTreatment, Expr, Function, FunctionArg,
    FunctionArgExpr, FunctionArguments, GroupByExpr, OrderByExpr, OrderBySort, Query, Select,
    Value, VisitorMut,
};
use types::{Error, Result, SqlState};

use super::copies::{Copies, count_copied};
use super::ordered_sets::cast;
use super::set_functions::{call, names_column, unnamed};

const NAMES: [&str; 4] = ["cume_dist", "dense_rank", "percent_rank", "rank"];
/// Maximum number of copies of each part of a call.
const COPIES: usize = 5;

/// Rewrites the calls in a query and its subqueries.
///
/// # Errors
/// `INVALID_SQL` if the arguments do not match ORDER BY.
pub fn translate(query: &mut Query) -> Result<()> {
    let translated = visit_mut(query, &mut Translator::default());
    translated.break_value().map_or(Ok(()), Err)
}

#[derive(Default)]
struct Translator {
    /// For each query around the visited expression, true if its last SELECT has grouping sets.
    has_sets: Vec<bool>,
    copies: Copies,
}

impl VisitorMut for Translator {
    type Break = Error;

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.has_sets.push(false);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.has_sets.pop();
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        if let (GroupByExpr::Expressions(items, _), Some(has_sets)) =
            (&select.group_by, self.has_sets.last_mut())
        {
            let is_set = |item: &Expr| {
                matches!(
                    item,
                    Expr::Cube(_) | Expr::Rollup(_) | Expr::GroupingSets(_)
                )
            };
            *has_sets = items.iter().any(is_set);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let Expr::Function(function) = expr
            && !function.within_group.is_empty()
            && function.over.is_none()
            && let Some(name) = function
                .name
                .0
                .last()
                .and_then(|name| name.as_ident())
                .map(fold)
            && NAMES.contains(&name.as_str())
        {
            match self.rewritten(function, &name) {
                Ok(rewritten) => *expr = Expr::Nested(Box::new(rewritten)),
                Err(error) => return ControlFlow::Break(error),
            }
        }
        ControlFlow::Continue(())
    }
}

impl Translator {
    fn rewritten(&mut self, function: &Function, name: &str) -> Result<Expr> {
        use BinaryOperator::{Divide, Plus};
        self.copies.add(COPIES * count_copied(function))?;
        let values = self.values(function, name)?;
        let keys = &function.within_group;
        let mut is_before = is_before(keys, &values, name == "cume_dist");
        if let Some(filter) = &function.filter {
            is_before = binary(Expr::clone(filter), BinaryOperator::And, is_before);
        }
        let row = (name == "dense_rank").then(|| {
            call(
                "row",
                keys.iter().map(|key| unnamed(key.expr.clone())).collect(),
            )
        });
        let before = count(row, Some(Box::new(is_before)));
        let all = count(None, function.filter.clone());
        // Use the values outside of the aggregates too, so that their columns must be grouped.
        let uses = values
            .into_iter()
            .map(|value| (Expr::IsNull(Box::new(value)), number("1")));
        let one = case(uses.collect(), number("1"));
        let double = |value| cast(value, DataType::DoublePrecision);
        Ok(match name {
            "cume_dist" => binary(
                double(binary(before, Plus, one)),
                Divide,
                double(binary(all, Plus, number("1"))),
            ),
            "percent_rank" => {
                let others = call("greatest", vec![unnamed(all), unnamed(one)]);
                binary(double(before), Divide, double(others))
            }
            _ => binary(before, Plus, one),
        })
    }

    /// Returns the values of the row whose rank is calculated.
    fn values(&self, function: &Function, name: &str) -> Result<Vec<Expr>> {
        let value = |arg: &FunctionArg| match arg {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value.clone()),
            _ => None,
        };
        let values: Option<Vec<Expr>> = match &function.args {
            FunctionArguments::List(list)
                if list.duplicate_treatment.is_none() && list.clauses.is_empty() =>
            {
                list.args.iter().map(value).collect()
            }
            _ => None,
        };
        let changes = visit_expressions(function, |part| match part {
            Expr::Function(part) if is_changing(part) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        });
        let keys = &function.within_group;
        let has_operator =
            |key: &OrderByExpr| matches!(key.options.sort, Some(OrderBySort::Using(_)));
        let message = match values.filter(|values| values.len() == keys.len()) {
            None => return Err(SqlState::UndefinedFunction.invalid(format!(
                "function {name} does not exist with these arguments; it takes one for each key \
                 of ORDER BY"
            ))),
            Some(values) if self.has_sets.last() == Some(&true) && names_column(&values) => {
                format!(
                    "not supported: columns as arguments of {name} with grouping sets; use \
                     constants"
                )
            }
            Some(_) if changes.is_break() || keys.iter().any(has_operator) => {
                format!(
                    "not supported: USING or functions such as random() in {name}; use a \
                     subquery"
                )
            }
            Some(values) => return Ok(values),
        };
        Err(SqlState::Unsupported.invalid(message))
    }
}

/// Returns the condition that a row is sorted before the row with `values`, or is equal to it.
fn is_before(keys: &[OrderByExpr], values: &[Expr], or_equal: bool) -> Expr {
    let truth = |is_true| Expr::Value(Value::Boolean(is_true).into());
    let mut cases = Vec::new();
    for (key, value) in keys.iter().zip(values) {
        let is_descending = key.options.sort == Some(OrderBySort::Desc);
        let nulls_first = key.options.nulls_first.unwrap_or(is_descending);
        let compared = |op| binary(key.expr.clone(), op, value.clone());
        let is_null = |of: &Expr| Expr::IsNull(Box::new(Expr::Nested(Box::new(of.clone()))));
        cases.push((compared(BinaryOperator::Lt), truth(!is_descending)));
        cases.push((compared(BinaryOperator::Gt), truth(is_descending)));
        let one_is_null = binary(is_null(&key.expr), BinaryOperator::NotEq, is_null(value));
        cases.push((
            one_is_null,
            is_null(if nulls_first { &key.expr } else { value }),
        ));
    }
    case(cases, truth(or_equal))
}

/// Returns `count(*)`, or `count(DISTINCT value)`.
fn count(distinct: Option<Expr>, filter: Option<Box<Expr>>) -> Expr {
    let treatment = distinct.is_some().then_some(DuplicateTreatment::Distinct);
    let all = FunctionArg::Unnamed(FunctionArgExpr::Wildcard);
    let mut count = call("count", vec![distinct.map_or(all, unnamed)]);
    if let Expr::Function(function) = &mut count
        && let FunctionArguments::List(list) = &mut function.args
    {
        list.duplicate_treatment = treatment;
        function.filter = filter;
    }
    count
}

fn case(cases: Vec<(Expr, Expr)>, otherwise: Expr) -> Expr {
    let cases = cases.into_iter();
    Expr::Case {
        case_token: AttachedToken::empty(),
        end_token: AttachedToken::empty(),
        operand: None,
        conditions: cases
            .map(|(condition, result)| CaseWhen { condition, result })
            .collect(),
        else_result: Some(Box::new(otherwise)),
    }
}

fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    let [left, right] = [left, right].map(|operand| Box::new(Expr::Nested(Box::new(operand))));
    Expr::BinaryOp { left, op, right }
}

fn number(digits: &str) -> Expr {
    Expr::Value(Value::Number(digits.to_owned(), false).into())
}
