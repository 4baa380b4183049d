//! Rewrites syntax that PostgreSQL and DataFusion both accept, but evaluate differently:
//! - `x = ANY (ARRAY[…])` becomes `x IN (…)`, which treats NULLs in the array as PostgreSQL does.
//!   The array can also be a literal such as `'{a,b}'`, which is the form of a parameter's value.
//! - Rows are compared value by value, so that `(1, NULL) = (1, 2)` and `(NULL, 1) < (1, 2)` are
//!   NULL instead of false.
//! - Aggregates that collect values are rewritten by [`list_aggregates`].
//! - `array_length` and similar functions are calculated from the subscripts of the array.
//! - `(a, b) OVERLAPS (c, d)` becomes a call of a function.
//! - Patterns of LIKE get a backslash as their escape character.
//! - `count(t.*)` gets an argument that is NULL if an outer join has found no row of `t`.
//! - Calls with VARIADIC become calls of functions that take an array.
//! - AT TIME ZONE becomes a call of `timezone`, which takes any expression as the zone.
//! - Calls get the arguments that they leave out. A cast to JSONPATH becomes a call, and so does
//!   `-x`, because DataFusion refuses it for NUMERIC.

use std::borrow::Cow;
use std::ops::ControlFlow;

use sql_functions::postgres;
use sql_syntax::row_subqueries::{self, row};
use sql_syntax::visitors::visit_mut;
use sql_syntax::{array_names, names};
use sqlparser::ast::{
    BinaryOperator, CastKind, DataType, Distinct, DuplicateTreatment, Expr, Function, FunctionArg,
    FunctionArgExpr, FunctionArguments, Query, Select, UnaryOperator, Value, VisitMut, VisitorMut,
};
use types::{Error, Result};

use super::copies::{Copies, count_copied};
use super::each_element::{compared, count_elements, elements, patterns};
use super::params::MARKER;
use super::row_fields::with_calls;
use super::set_functions::{call, unnamed};
use super::{
    arrays, catalog_queries, each_element, list_aggregates, named_arguments, ordered_sets,
    other_names, times, whole_rows,
};

/// Rewrites all expressions in `sql`.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if this would create too many expressions.
pub fn translate(sql: &mut impl VisitMut) -> Result<()> {
    catalog_queries::translate(sql);
    let mut translator = Translator {
        copies: Copies::default(),
    };
    match visit_mut(sql, &mut translator) {
        ControlFlow::Continue(()) => {
            arrays::mark(sql);
            Ok(())
        }
        ControlFlow::Break(error) => Err(error),
    }
}

struct Translator {
    copies: Copies,
}

impl VisitorMut for Translator {
    type Break = Error;

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        // DISTINCT ON and ORDER BY must keep the form in which the list has their expressions.
        if !matches!(select.distinct, Some(Distinct::On(_))) {
            whole_rows::replace_items(&mut select.projection);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        whole_rows::replace_in_groups(query);
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let Err(error) = self.copies.add(repeated(expr)) {
            return ControlFlow::Break(error);
        }
        times::unquote_field(expr);
        if let Expr::Cast { data_type, .. } = expr {
            array_names::write_out(data_type);
        }
        let translated = match expr {
            Expr::Interval(literal) => times::interval_literal(literal),
            _ => Ok(translated(expr)),
        };
        match translated {
            Ok(Some(translated)) => *expr = translated,
            Ok(None) => {}
            Err(error) => return ControlFlow::Break(error),
        }
        ControlFlow::Continue(())
    }
}

/// Estimates how many expressions [`translated`] creates by repeating parts of `expr`.
fn repeated(expr: &Expr) -> usize {
    let of_elements = |left: &Expr, right: &Expr, is_list: bool| {
        let is_list = is_list && !elements(right).is_some_and(|all| has_fraction(&all));
        let copies = if is_list { 1 } else { count_copied(left) };
        copies.saturating_mul(count_elements(right)) + copied_array(right, is_list)
    };
    match expr {
        Expr::AnyOp {
            left,
            compare_op,
            right,
            ..
        } => of_elements(left, right, *compare_op == BinaryOperator::Eq),
        Expr::AllOp {
            left,
            compare_op,
            right,
        } => of_elements(left, right, *compare_op == BinaryOperator::NotEq),
        Expr::InList { expr, list, .. } if row(expr).is_some() => {
            count_copied(expr).saturating_mul(list.len())
        }
        Expr::BinaryOp { left, op, right } if is_of_rows(op) && row(left).is_some() => {
            count_copied(left) + count_copied(right)
        }
        Expr::BinaryOp {
            left,
            op: BinaryOperator::Eq | BinaryOperator::NotEq,
            right,
        } if matches!(&**right, Expr::Subquery(_)) => {
            // Each value gets a copy of the query, and of the names of its columns.
            let values = row(left).map_or(0, |left| left.len());
            (count_copied(right) + values).saturating_mul(values)
        }
        Expr::Like {
            any, expr, pattern, ..
        }
        | Expr::ILike {
            any, expr, pattern, ..
        } => match patterns(*any, pattern) {
            Some((array, _)) => {
                count_copied(expr).saturating_mul(count_elements(array))
                    + copied_array(array, false)
            }
            None => 0,
        },
        Expr::Function(function) => {
            let name = function.name.0.last().and_then(|name| name.as_ident());
            let is_aggregate = name.is_some_and(|name| names::fold(name).ends_with("_agg"));
            match is_aggregate || !function.within_group.is_empty() {
                true => count_copied(expr).saturating_mul(ordered_sets::count_calls(function)),
                false => 0,
            }
        }
        _ => 0,
    }
}

/// Returns the size of the second copy of an array that [`each_element`] may make.
fn copied_array(array: &Expr, is_list: bool) -> usize {
    match is_list || elements(array).is_some() {
        true => 0,
        false => count_copied(array),
    }
}

fn translated(expr: &mut Expr) -> Option<Expr> {
    if let Some(likes) = like_each(expr) {
        return Some(likes);
    }
    match expr {
        Expr::AnyOp { .. } | Expr::AllOp { .. } | Expr::InSubquery { .. } => {
            translated_quantifier(expr)
        }
        Expr::IsDistinctFrom(left, right) => Some(negated_if(true, not_distinct(left, right)?)),
        Expr::IsNotDistinctFrom(left, right) => not_distinct(left, right),
        Expr::InList {
            expr,
            list,
            negated,
        } => {
            let row = row(expr)?;
            let equal: Option<Vec<Expr>> = list
                .iter()
                .map(|other| equal_rows(&row, &self::row(other)?))
                .collect();
            Some(negated_if(*negated, combine(equal?, &BinaryOperator::Or)?))
        }
        Expr::BinaryOp {
            left,
            op: op @ (BinaryOperator::Eq | BinaryOperator::NotEq),
            right,
        } => {
            let left = row(left)?;
            let equal = match row_subqueries::columns(right, left.len()) {
                Some(columns) => equal_rows(&left, &columns)?,
                None => equal_rows(&left, &row(right)?)?,
            };
            Some(negated_if(*op == BinaryOperator::NotEq, equal))
        }
        Expr::BinaryOp { left, op, right } if is_of_rows(op) => {
            let left = row(left)?;
            let columns = row_subqueries::columns(right, left.len());
            let right = columns.map(Cow::Owned).or_else(|| row(right));
            let right = right.filter(|right| left.len() == right.len())?;
            match op {
                BinaryOperator::Overlaps => overlaps(&left, &right),
                op => ordered_rows(&left, op, &right),
            }
        }
        Expr::Function(function) => {
            list_aggregates::sort_distinct(function);
            if let Some(counted) = counted_rows(function) {
                return Some(counted);
            }
            if let Some(row) = whole_rows::of_constructor(function) {
                return Some(row);
            }
            whole_rows::replace_arguments(function);
            translated_call(function)
        }
        Expr::CompoundFieldAccess { root, access_chain } => with_calls(root, access_chain),
        Expr::UnaryOp { op, expr } => unary(op, expr),
        // DataFusion would call its own function, which does not accept BYTEA.
        Expr::Position { expr, r#in } => Some(call_of("strpos", [r#in, expr])),
        Expr::AtTimeZone {
            timestamp,
            time_zone,
        } => Some(call_of("timezone", [time_zone, timestamp])),
        Expr::Cast {
            expr,
            data_type: DataType::Custom(name, _),
            ..
        } if name.to_string().eq_ignore_ascii_case("jsonpath") => {
            Some(call_of("$jsonpath", [expr]))
        }
        // DataFusion accepts `(a, b)` only if it begins with a column or a literal.
        Expr::Cast { expr, .. } => {
            if let Expr::Tuple(values) = &mut **expr {
                let values = std::mem::take(values).into_iter().map(unnamed);
                **expr = call("row", values.collect());
            }
            None
        }
        // For a row, IS NULL and IS NOT NULL are both false if only some of its values are NULL.
        Expr::IsNull(inner) => each_value(&row(inner)?, Expr::IsNull),
        Expr::IsNotNull(inner) => each_value(&row(inner)?, Expr::IsNotNull),
        _ => whole_rows::of_wildcard(expr).or_else(|| translated_pattern(expr)),
    }
}

/// Rewrites a comparison with ANY, with ALL, or with IN and a subquery.
fn translated_quantifier(expr: &mut Expr) -> Option<Expr> {
    match expr {
        Expr::AnyOp {
            left,
            compare_op,
            right,
            ..
        } => match elements(right) {
            Some(elements) => each(
                &compared(left, right),
                compare_op,
                &elements,
                &BinaryOperator::Or,
            ),
            None => row_subqueries::quantified(left, compare_op, right, false)
                .or_else(|| quantified(false, left, compare_op, right)),
        },
        Expr::AllOp {
            left,
            compare_op,
            right,
        } => match elements(right) {
            Some(elements) => each(
                &compared(left, right),
                compare_op,
                &elements,
                &BinaryOperator::And,
            ),
            None => row_subqueries::quantified(left, compare_op, right, true)
                .or_else(|| quantified(true, left, compare_op, right)),
        },
        Expr::InSubquery {
            expr,
            subquery,
            negated,
        } => row_subqueries::member(expr, subquery, *negated),
        _ => None,
    }
}

fn translated_call(function: &Function) -> Option<Expr> {
    age(function)
        .or_else(|| list_aggregates::json_aggregate(function))
        .or_else(|| list_aggregates::json_array(function))
        .or_else(|| array_bound(function))
        .or_else(|| variadic(function))
        .or_else(|| ordered_sets::translated(function))
        .or_else(|| other_names::translated(function))
        .or_else(|| named_arguments::complete(function))
        .or_else(|| signed_rank(function))
}

/// Casts the result of `row_number` and similar functions, which is unsigned in DataFusion.
/// `rewrite::result_types` does so only after the planner has typed the enclosing expressions.
fn signed_rank(function: &Function) -> Option<Expr> {
    function.over.as_ref()?;
    let to = match names::last_part(&function.name)?.as_str() {
        "dense_rank" | "rank" | "row_number" => DataType::BigInt(None),
        "ntile" => DataType::Int(None),
        _ => return None,
    };
    Some(ordered_sets::cast(Expr::Function(function.clone()), to))
}

/// Translates an expression that compares text with a pattern.
fn translated_pattern(expr: &mut Expr) -> Option<Expr> {
    match expr {
        Expr::BinaryOp {
            left,
            op: BinaryOperator::PGStartsWith,
            right,
        } => Some(call_of("starts_with", [left, right])),
        Expr::Like {
            pattern,
            escape_char,
            ..
        }
        | Expr::ILike {
            pattern,
            escape_char,
            ..
        } => {
            if let Some(escape) = escape_char.take() {
                **pattern = call_of("$like", [pattern, &escape]);
            }
            None
        }
        Expr::SimilarTo {
            negated,
            expr,
            pattern,
            escape_char,
        } => {
            let op = match negated {
                true => BinaryOperator::PGRegexNotMatch,
                false => BinaryOperator::PGRegexMatch,
            };
            let regex = match escape_char {
                Some(escape) => call_of("$similar", [pattern, escape]),
                None => call_of("$similar", [pattern]),
            };
            Some(binary((**expr).clone(), &op, regex))
        }
        // In SUBSTRING(x FROM y FOR z), y is a pattern of SIMILAR TO if z is text.
        Expr::Substring {
            expr,
            substring_from: Some(pattern),
            substring_for: Some(escape),
            ..
        } if is_text(escape) || (is_text(pattern) && is_null(escape)) => {
            Some(call_of("$similar_part", [expr, pattern, escape]))
        }
        _ => None,
    }
}

/// Translates `x LIKE ANY (ARRAY[…])` and `x LIKE ALL (ARRAY[…])` to a condition for each pattern.
/// Returns None for other expressions.
fn like_each(like: &mut Expr) -> Option<Expr> {
    let (Expr::Like { any, pattern, .. } | Expr::ILike { any, pattern, .. }) = &mut *like else {
        return None;
    };
    let (array, link) = patterns(*any, pattern)?;
    let array = array.clone();
    (*any, **pattern) = (false, Expr::Value(Value::Null.into()));
    let with_pattern = |new: Expr| {
        let mut like = like.clone();
        if let Expr::Like { pattern, .. } | Expr::ILike { pattern, .. } = &mut like {
            **pattern = new;
        }
        like
    };
    let is_all = link == BinaryOperator::And;
    match elements(&array).map(Cow::into_owned) {
        Some(all) if all.is_empty() => Some(Expr::Value(Value::Boolean(is_all).into())),
        Some(all) => combine(all.into_iter().map(with_pattern).collect(), &link),
        None => each_element::quantified(&array, is_all, with_pattern),
    }
}

/// Applies a condition to all values of a row.
fn each_value(row: &[Expr], of: fn(Box<Expr>) -> Expr) -> Option<Expr> {
    let values = row.iter().map(|value| of(Box::new(value.clone())));
    combine(values.collect(), &BinaryOperator::And)
}

fn is_null(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(literal) if literal.value == Value::Null)
}

fn is_text(expr: &Expr) -> bool {
    match expr {
        Expr::Value(literal) => matches!(literal.value, Value::SingleQuotedString(_)),
        _ => false,
    }
}

/// Returns true if a list contains a number such as 0.1. IN would round it to compare it with a
/// REAL, but ANY and ALL do not.
fn has_fraction(list: &[Expr]) -> bool {
    list.iter().any(|item| match item {
        Expr::Value(literal) => matches!(&literal.value, Value::Number(n, _) if n.contains('.')),
        Expr::UnaryOp { expr, .. } => has_fraction(std::slice::from_ref(&**expr)),
        _ => false,
    })
}

fn each(left: &Expr, op: &BinaryOperator, list: &[Expr], link: &BinaryOperator) -> Option<Expr> {
    if list.is_empty() {
        // For an empty array, ANY is false and ALL is true.
        let is_all = *link == BinaryOperator::And;
        return Some(Expr::Value(Value::Boolean(is_all).into()));
    }
    let negated = match (op, link) {
        (BinaryOperator::Eq, BinaryOperator::Or) if !has_fraction(list) => false,
        (BinaryOperator::NotEq, BinaryOperator::And) if !has_fraction(list) => true,
        _ => {
            let compared = list
                .iter()
                .map(|item| binary(left.clone(), op, item.clone()));
            return combine(compared.collect(), link);
        }
    };
    Some(Expr::InList {
        expr: Box::new(left.clone()),
        list: list.to_vec(),
        negated,
    })
}

/// Applies an operator to a value and the elements of an array that is not a literal, or the rows
/// of a subquery. Comparisons with a subquery stay unchanged.
fn quantified(is_all: bool, left: &Expr, op: &BinaryOperator, right: &Expr) -> Option<Expr> {
    let mut array = right;
    while let Expr::Nested(inner) = array {
        array = inner;
    }
    match array {
        // The array can be a parameter that is NULL, for example because a filter is not used.
        Expr::Value(literal) if literal.value == Value::Null => {
            return Some(Expr::Cast {
                kind: CastKind::Cast,
                expr: Box::new(array.clone()),
                data_type: DataType::Boolean,
                format: None,
            });
        }
        _ => {}
    }
    let op = match op {
        BinaryOperator::Eq => "=",
        BinaryOperator::NotEq => "<>",
        BinaryOperator::Lt => "<",
        BinaryOperator::LtEq => "<=",
        BinaryOperator::Gt => ">",
        BinaryOperator::GtEq => ">=",
        op => return each_element::quantified(array, is_all, |of| binary(left.clone(), op, of)),
    };
    if matches!(array, Expr::Subquery(_)) {
        return None;
    }
    let name = if is_all { "$all" } else { "$any" };
    let op = Expr::Value(Value::SingleQuotedString(op.to_owned()).into());
    Some(call_of(name, [&op, left, right]))
}

/// Translates IS NOT DISTINCT FROM. Rows are compared value by value, so that the values can have
/// different types. Uses `<=>`, because DataFusion calls our planner extensions only for binary
/// operators.
fn not_distinct(left: &Expr, right: &Expr) -> Option<Expr> {
    let same = |(left, right): (&Expr, &Expr)| {
        binary(left.clone(), &BinaryOperator::Spaceship, right.clone())
    };
    match (row(left), row(right)) {
        (Some(left), Some(right)) if left.len() == right.len() => {
            let pairs = left.iter().zip(right.iter());
            combine(pairs.map(same).collect(), &BinaryOperator::And)
        }
        _ => Some(same((left, right))),
    }
}

fn equal_rows(left: &[Expr], right: &[Expr]) -> Option<Expr> {
    if left.len() != right.len() {
        return None;
    }
    let pairs = left.iter().cloned().zip(right.iter().cloned());
    let equal = pairs.map(|(left, right)| binary(left, &BinaryOperator::Eq, right));
    combine(equal.collect(), &BinaryOperator::And)
}

/// Returns true for operators that compare the order of two rows, and for OVERLAPS, whose rows are
/// periods.
fn is_of_rows(op: &BinaryOperator) -> bool {
    use BinaryOperator::{Gt, GtEq, Lt, LtEq, Overlaps};
    matches!(op, Lt | LtEq | Gt | GtEq | Overlaps)
}

/// Compares rows by the first values that differ: `(a, b) < (c, d)` becomes
/// `a < c OR (a = c AND b < d)`.
fn ordered_rows(left: &[Expr], op: &BinaryOperator, right: &[Expr]) -> Option<Expr> {
    let strict = match op {
        BinaryOperator::LtEq => BinaryOperator::Lt,
        BinaryOperator::GtEq => BinaryOperator::Gt,
        op => op.clone(),
    };
    let mut pairs = left.iter().zip(right).rev();
    let (a, b) = pairs.next()?;
    let last = binary(a.clone(), op, b.clone());
    Some(pairs.fold(last, |rest, (a, b)| {
        let equal = binary(a.clone(), &BinaryOperator::Eq, b.clone());
        let rest = binary(equal, &BinaryOperator::And, rest);
        binary(
            binary(a.clone(), &strict, b.clone()),
            &BinaryOperator::Or,
            rest,
        )
    }))
}

fn overlaps(left: &[Expr], right: &[Expr]) -> Option<Expr> {
    let ([from, to], [other_from, other_to]) = (left, right) else {
        return None;
    };
    Some(call_of(
        postgres::OVERLAPS,
        [from, to, other_from, other_to],
    ))
}

fn binary(left: Expr, op: &BinaryOperator, right: Expr) -> Expr {
    Expr::Nested(Box::new(Expr::BinaryOp {
        left: Box::new(left),
        op: op.clone(),
        right: Box::new(right),
    }))
}

/// Combines expressions with `link`, which is AND or OR. The tree is as flat as possible, because
/// planning recurses into it.
fn combine(mut exprs: Vec<Expr>, link: &BinaryOperator) -> Option<Expr> {
    if exprs.len() < 2 {
        return exprs.pop();
    }
    let right = exprs.split_off(exprs.len() / 2);
    Some(binary(combine(exprs, link)?, link, combine(right, link)?))
}

fn negated_if(negated: bool, expr: Expr) -> Expr {
    match negated {
        true => Expr::UnaryOp {
            op: UnaryOperator::Not,
            expr: Box::new(expr),
        },
        false => expr,
    }
}

/// Calls a function with copies of these arguments.
fn call_of<const N: usize>(name: &str, args: [&Expr; N]) -> Expr {
    call(name, args.map(|arg| unnamed(arg.clone())).to_vec())
}

/// Replaces unary operators for which DataFusion has a function or another operator instead.
fn unary(op: &UnaryOperator, expr: &Expr) -> Option<Expr> {
    Some(match op {
        // The operator converts numbers to DOUBLE, but the function does not.
        UnaryOperator::PGSquareRoot => {
            let double = Expr::Cast {
                kind: CastKind::Cast,
                expr: Box::new(expr.clone()),
                data_type: DataType::DoublePrecision,
                format: None,
            };
            call_of("sqrt", [&double])
        }
        UnaryOperator::PGCubeRoot => call_of("cbrt", [expr]),
        UnaryOperator::PGAbs => call_of("abs", [expr]),
        UnaryOperator::BitwiseNot => {
            let ones = Expr::Value(Value::Number("1".to_owned(), false).into());
            let ones = Expr::UnaryOp {
                op: UnaryOperator::Minus,
                expr: Box::new(ones),
            };
            // No integer is narrower than a SMALLINT, so the result has the type of the operand.
            let ones = ordered_sets::cast(ones, DataType::SmallInt(None));
            binary(expr.clone(), &BinaryOperator::PGBitwiseXor, ones)
        }
        UnaryOperator::Minus => match expr {
            Expr::Interval(literal) => times::negated(literal)?,
            number if is_number(number) => return None,
            _ => call_of(postgres::MINUS, [expr]),
        },
        _ => return None,
    })
}

/// Returns true for a literal or a parameter, whose sign the planner makes a part of the number.
fn is_number(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) => is_number(inner),
        Expr::Value(_) => true,
        Expr::Function(call) => {
            let name = call.name.0.last().and_then(|name| name.as_ident());
            name.is_some_and(|name| name.value == MARKER)
        }
        _ => false,
    }
}

/// Rewrites `age(x)` as `age(current_date, x)`.
fn age(function: &Function) -> Option<Expr> {
    let [name] = function.name.0.as_slice() else {
        return None;
    };
    let FunctionArguments::List(list) = &function.args else {
        return None;
    };
    match list.args.as_slice() {
        [of] if names::fold(name.as_ident()?) == "age" => {
            let today = call("current_date", Vec::new());
            Some(call("age", vec![unnamed(today), of.clone()]))
        }
        _ => None,
    }
}

/// Replaces `t.*` in `count(t.*)` with a call that names the table. Once the joins are planned,
/// `outer_rows` replaces this call with the row.
fn counted_rows(function: &Function) -> Option<Expr> {
    let ([name], FunctionArguments::List(list)) = (function.name.0.as_slice(), &function.args)
    else {
        return None;
    };
    let [FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table))] = list.args.as_slice()
    else {
        return None;
    };
    if names::fold(name.as_ident()?) != "count" {
        return None;
    }
    let table = names::fold(table.0.last()?.as_ident()?);
    let table = Expr::Value(Value::SingleQuotedString(table).into());
    let is_distinct = list.duplicate_treatment == Some(DuplicateTreatment::Distinct);
    let is_distinct = Expr::Value(Value::Boolean(is_distinct).into());
    let row = call_of(postgres::OUTER_ROW, [&table, &is_distinct]);
    let mut function = function.clone();
    if let FunctionArguments::List(list) = &mut function.args {
        list.args = vec![unnamed(row)];
    }
    Some(Expr::Function(function))
}

/// Rewrites `array_upper(x, 1)` as the greatest subscript of the array, and rewrites `array_lower`
/// and `array_length` likewise. An empty array has neither a subscript nor a length. Returns None
/// for other dimensions.
fn array_bound(function: &Function) -> Option<Expr> {
    let [name] = function.name.0.as_slice() else {
        return None;
    };
    let (extreme, numbers) = match names::fold(name.as_ident()?).as_str() {
        "array_length" => ("array_max", postgres::POSITIONS),
        "array_lower" => ("array_min", postgres::SUBSCRIPTS),
        "array_upper" => ("array_max", postgres::SUBSCRIPTS),
        _ => return None,
    };
    let FunctionArguments::List(list) = &function.args else {
        return None;
    };
    let [
        _,
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Value(dimension))),
    ] = list.args.as_slice()
    else {
        return None;
    };
    let is_first = matches!(&dimension.value, Value::Number(digits, _) if digits == "1");
    let numbers = || call(numbers, list.args.clone());
    is_first.then(|| call(extreme, vec![unnamed(numbers())]))
}

/// Translates a call with VARIADIC before its last argument.
fn variadic(function: &Function) -> Option<Expr> {
    let ([name], FunctionArguments::List(list)) = (function.name.0.as_slice(), &function.args)
    else {
        return None;
    };
    let [
        others @ ..,
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::Prefixed { value, .. })),
    ] = list.args.as_slice()
    else {
        return None;
    };
    let name = names::fold(name.as_ident()?);
    let array = unnamed((**value).clone());
    let joined = |array, separator| {
        let array = unnamed(call("$variadic", vec![array]));
        Some(call("array_to_string", vec![array, separator]))
    };
    match (name.as_str(), others) {
        ("concat", []) => {
            let nothing = Expr::Value(Value::SingleQuotedString(String::new()).into());
            joined(array, unnamed(nothing))
        }
        ("concat_ws", [separator]) => joined(array, separator.clone()),
        (name, _) => {
            let mut args = others.to_vec();
            args.push(array);
            Some(call(&postgres::variadic(name, others.len())?, args))
        }
    }
}
