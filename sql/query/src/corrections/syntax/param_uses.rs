//! Finds the types of parameters that DataFusion's planner does not find: those of `$1` in
//! `$1::INT`, `coalesce($1, n)`, `CASE WHEN … THEN $1 ELSE n END`, `$1 IS TRUE` and `LIMIT $1`.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ops::ControlFlow;

use sql_syntax::names;
use sql_syntax::visitors::{visit, visit_mut};
use sqlparser::ast::ArrayElemTypeDef::SquareBracket;
use sqlparser::ast::helpers::attached_token::AttachedToken;
use sqlparser::ast::{
    BinaryOperator, CaseWhen, DataType, Expr, Function, FunctionArg, FunctionArgExpr,
    FunctionArguments, LimitClause, ObjectName, Query, Select, SetExpr, TableFactor, UnaryOperator,
    Value, Visitor, VisitorMut,
};
use types::{Error, Result};

use super::copies::{Copies, count_copied};
use super::params::position;
use super::set_functions::{call, unnamed};
use super::{arrays, number_arguments, ordered_sets};
use crate::guards::recursion;

/// Largest size of a value that [`compare`] copies, as counted by [`count_copied`].
const COPIED_MAX: usize = 20;
/// Largest number of values from which [`compare`] determines the type of a parameter next to them.
const COMBINED_MAX: usize = 4;

/// Returns the positions of the parameters whose first use is a cast, such as `$1::INT`, and the
/// types to which they are cast. These are then the types of the parameters. The numbers of rows in
/// window functions, as in `ntile($1)`, count as casts to INT.
pub fn casts(query: &Query) -> Vec<(usize, DataType)> {
    let mut casts = Casts::default();
    let ControlFlow::Continue(()) = visit(query, &mut casts);
    casts.found
}

#[derive(Default)]
struct Casts {
    seen: BTreeSet<usize>,
    found: Vec<(usize, DataType)>,
}

impl Casts {
    /// Records a use of `value` with this type, if it is a parameter without an earlier use.
    fn add(&mut self, value: &Expr, to: Option<&DataType>) {
        if let Some(at) = position(value)
            && self.seen.insert(at)
            && let Some(to) = to
        {
            self.found.push((at, to.clone()));
        }
    }
}

fn cast_type(expr: &Expr) -> Option<&DataType> {
    match expr {
        Expr::Cast { data_type, .. } => Some(data_type),
        _ => None,
    }
}

impl Visitor for Casts {
    type Break = Infallible;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Infallible> {
        let SetExpr::Values(values) = &*query.body else {
            return ControlFlow::Continue(());
        };
        // A cast in one row gives a type to the whole column.
        for at in 0..values.rows.first().map_or(0, |row| row.len()) {
            let column = || values.rows.iter().map_while(|row| row.get(at));
            let mut typed = column().filter(|cell| position(cell).is_none());
            if let Some(to) = typed.next().and_then(cast_type)
                && typed.all(|cell| cast_type(cell) == Some(to))
            {
                column().for_each(|cell| self.add(cell, Some(to)));
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Infallible> {
        match expr {
            Expr::Cast {
                expr,
                data_type: DataType::Array(SquareBracket(of, _)),
                ..
            } if let Expr::Array(array) = unnested(expr) => {
                // Next to a column or an array, the cast may not be that of one element. A text
                // then gets its type from the other elements, as a literal does.
                let is_flat = !matches!(**of, DataType::Array(_))
                    && array.elem.iter().all(|of| matches!(of, Expr::Value(_)));
                for value in &array.elem {
                    self.add(value, Some(if is_flat { of } else { &DataType::Text }));
                }
            }
            Expr::Cast {
                expr, data_type, ..
            } => self.add(unnested(expr), Some(data_type)),
            Expr::Function(call) if let Some(count) = window_count(call) => {
                self.add(count, Some(&DataType::Int(None)));
            }
            expr => self.add(expr, None),
        }
        ControlFlow::Continue(())
    }
}

/// Returns the argument of a window function that is a number of rows or of groups.
fn window_count(call: &Function) -> Option<&Expr> {
    let (Some(_), FunctionArguments::List(list)) = (&call.over, &call.args) else {
        return None;
    };
    let at = match names::fold(call.name.0.last()?.as_ident()?).as_str() {
        "ntile" => 0,
        "lag" | "lead" | "nth_value" => 1,
        _ => return None,
    };
    match list.args.get(at)? {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(count)) => Some(unnested(count)),
        _ => None,
    }
}

/// Returns an expression without the parentheses around it.
pub(super) fn unnested(expr: &Expr) -> &Expr {
    match expr {
        Expr::Nested(inner) => unnested(inner),
        expr => expr,
    }
}

/// Returns the positions of the parameters that must be numbers because they are arguments of
/// functions, as in `left(name, $1)`, with their types. The query does not change.
pub fn numbers(query: &mut Query) -> Vec<(usize, DataType)> {
    let mut numbers = Numbers(Vec::new());
    let ControlFlow::Continue(()) = visit_mut(query, &mut numbers);
    numbers.0
}

struct Numbers(Vec<(usize, DataType)>);

impl Numbers {
    fn add(&mut self, arguments: Vec<(&mut Expr, DataType)>) -> ControlFlow<Infallible> {
        let params = arguments.into_iter();
        let params = params.filter_map(|(value, of)| Some((position(value)?, of)));
        self.0.extend(params);
        ControlFlow::Continue(())
    }
}

impl VisitorMut for Numbers {
    type Break = Infallible;

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        self.add(number_arguments::of_expr(expr))
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Infallible> {
        self.add(number_arguments::of_table(factor))
    }
}

/// Returns the positions of the parameters that are arguments of functions such as `json_each`.
pub fn of_json_functions(query: &Query) -> BTreeSet<usize> {
    let mut arguments = JsonArguments(BTreeSet::new());
    let ControlFlow::Continue(()) = visit(query, &mut arguments);
    arguments.0
}

struct JsonArguments(BTreeSet<usize>);

impl JsonArguments {
    fn add(&mut self, function: &ObjectName, args: &[FunctionArg]) {
        if names::last_part(function).is_some_and(|name| name.starts_with("json_")) {
            self.0.extend(args.iter().filter_map(|arg| match arg {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)) => position(unnested(arg)),
                _ => None,
            }));
        }
    }
}

impl Visitor for JsonArguments {
    type Break = Infallible;

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Infallible> {
        if let Expr::Function(call) = expr
            && let FunctionArguments::List(list) = &call.args
        {
            self.add(&call.name, &list.args);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Infallible> {
        match factor {
            TableFactor::Function { name, args, .. } => self.add(name, args),
            TableFactor::Table {
                name,
                args: Some(list),
                ..
            } => self.add(name, &list.args),
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// Returns the positions of the parameters that are numbers of rows, as in `LIMIT $1`.
pub fn row_counts(query: &Query) -> Vec<usize> {
    let mut counts = RowCounts(Vec::new());
    let ControlFlow::Continue(()) = visit(query, &mut counts);
    counts.0
}

struct RowCounts(Vec<usize>);

impl Visitor for RowCounts {
    type Break = Infallible;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Infallible> {
        let (limit, offset) = match &query.limit_clause {
            Some(LimitClause::LimitOffset { limit, offset, .. }) => {
                (limit.as_ref(), offset.as_ref().map(|offset| &offset.value))
            }
            _ => (None, None),
        };
        let fetch = query.fetch.as_ref();
        let fetch = fetch.and_then(|fetch| fetch.quantity.as_ref());
        let counts = [limit, offset, fetch].into_iter().flatten();
        self.0.extend(counts.filter_map(position));
        ControlFlow::Continue(())
    }
}

/// Adds comparisons of parameters with the values next to them, so that the planner can infer their
/// types. This changes the result of the query, so it must not be run afterwards.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if the copies of these values exceed a limit of [`Copies`].
pub fn compare(query: &mut Query) -> Result<()> {
    match visit_mut(query, &mut Comparer::default()) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(error),
    }
}

#[derive(Default)]
struct Comparer {
    /// The positions of the parameters that [`Comparer::compare_with_typed`] has replaced.
    replaced: BTreeSet<usize>,
    copies: Copies,
}

impl VisitorMut for Comparer {
    type Break = Error;

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        select.selection.iter_mut().for_each(compare_with_true);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        match expr {
            Expr::Function(Function {
                name,
                args: FunctionArguments::List(list),
                ..
            }) => {
                let values = list.args.iter_mut().filter_map(|arg| match arg {
                    FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)) => Some(arg),
                    _ => None,
                });
                self.compare_arguments(&names::last_part(name).unwrap_or_default(), values)?;
            }
            Expr::Array(array) => self.compare_with_typed(array.elem.iter_mut())?,
            Expr::Case {
                conditions,
                else_result,
                operand,
                ..
            } => {
                let whens = conditions.iter_mut().map(|when| &mut when.condition);
                match operand {
                    Some(operand) => {
                        self.compare_with_typed([&mut **operand].into_iter().chain(whens))?;
                    }
                    None => whens.for_each(compare_with_true),
                }
                let results = conditions.iter_mut().map(|when| &mut when.result);
                let results = results.chain(else_result.as_deref_mut());
                self.compare_with_typed(results)?;
            }
            Expr::BinaryOp {
                left,
                op: BinaryOperator::And | BinaryOperator::Or,
                right,
            } => {
                compare_with_true(left);
                compare_with_true(right);
            }
            // The planner refuses the operator if it knows neither type.
            Expr::BinaryOp {
                left,
                op: BinaryOperator::StringConcat,
                right,
            } if position(left).is_some() && position(right).is_some() => {
                **left = ordered_sets::cast(Expr::clone(left), DataType::Text);
            }
            Expr::BinaryOp { left, right, .. } => {
                if position(left).is_some() {
                    recursion::type_literal(right);
                } else if position(right).is_some() {
                    recursion::type_literal(left);
                }
            }
            Expr::UnaryOp {
                op: UnaryOperator::Not,
                expr,
            }
            | Expr::IsTrue(expr)
            | Expr::IsNotTrue(expr)
            | Expr::IsFalse(expr)
            | Expr::IsNotFalse(expr) => compare_with_true(expr),
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// Replaces a parameter `$1` with `$1 = true`.
fn compare_with_true(expr: &mut Expr) {
    if position(unnested(expr)).is_some() {
        *expr = equals(expr.clone(), Expr::Value(Value::Boolean(true).into()));
    }
}

impl Comparer {
    /// Handles the parameters among the arguments of a function.
    fn compare_arguments<'a>(
        &mut self,
        function: &str,
        mut args: impl Iterator<Item = &'a mut Expr>,
    ) -> ControlFlow<Error> {
        match function {
            _ if names::OF_ONE_TYPE.contains(&function) => self.compare_with_typed(args)?,
            // The value and the default have one type.
            "lag" | "lead" => self.compare_with_typed(args.step_by(2))?,
            // These accept any array, so hide the parameter and let another use determine its type.
            "array_length" | "cardinality" => {
                if let Some(array) = args.next().filter(|arg| position(arg).is_some()) {
                    let null = Expr::Value(Value::Null.into());
                    *array = ordered_sets::cast(null, arrays::array_of(DataType::Text, 1));
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    /// Replaces each parameter `$1` with `CASE WHEN $1 = x THEN x END`, where `x` has the type of
    /// the other values. Replaces only the first use of a parameter, which is enough to find its
    /// type.
    fn compare_with_typed<'a>(
        &mut self,
        values: impl Iterator<Item = &'a mut Expr>,
    ) -> ControlFlow<Error> {
        let values: Vec<&mut Expr> = values.collect();
        let is_typed = |value: &Expr| {
            let is_null = matches!(value, Expr::Value(value) if value.value == Value::Null);
            !is_null && position(value).is_none() && count_copied(value) <= COPIED_MAX
        };
        let typed = values
            .iter()
            .map(|value| &**value)
            .filter(|value| is_typed(value));
        let Some(mut typed) = of_common_type(&typed.take(COMBINED_MAX).collect::<Vec<_>>()) else {
            return ControlFlow::Continue(());
        };
        recursion::type_literal(&mut typed);
        let copied = 2 * count_copied(&typed);
        for value in values {
            if position(value).is_some_and(|at| self.replaced.insert(at)) {
                if let Err(error) = self.copies.add(copied) {
                    return ControlFlow::Break(error);
                }
                *value = Expr::Case {
                    case_token: AttachedToken::empty(),
                    end_token: AttachedToken::empty(),
                    operand: None,
                    conditions: vec![CaseWhen {
                        condition: equals(value.clone(), typed.clone()),
                        result: typed.clone(),
                    }],
                    else_result: None,
                };
            }
        }
        ControlFlow::Continue(())
    }
}

/// Returns an expression with the type that the values have in common, or `None` without values.
fn of_common_type(values: &[&Expr]) -> Option<Expr> {
    let is_text = |value: &Expr| match value {
        Expr::Value(literal) => matches!(literal.value, Value::SingleQuotedString(_)),
        _ => false,
    };
    // A string literal takes the type of the other values.
    let typed: Vec<&Expr> = values
        .iter()
        .copied()
        .filter(|value| !is_text(value))
        .collect();
    match typed.as_slice() {
        [] => values.first().copied().cloned(),
        [only] => Some(Expr::clone(only)),
        all => Some(call(
            "coalesce",
            all.iter()
                .map(|value| unnamed(Expr::clone(value)))
                .collect(),
        )),
    }
}

fn equals(left: Expr, right: Expr) -> Expr {
    Expr::BinaryOp {
        left: Box::new(left),
        op: BinaryOperator::Eq,
        right: Box::new(right),
    }
}
