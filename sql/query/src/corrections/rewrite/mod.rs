//! Rewrites expressions that DataFusion evaluates differently than PostgreSQL. Afterwards a UUID
//! equals its spelling in capitals, an integer overflow is an error, and a literal has the type of
//! the value that it is compared with.
//!
//! - [`operands`], [`parameters`] and [`whole_literals`] determine the types of literals and
//!   parameters, and [`result_types`] those of results. [`comparable`] checks that types can be
//!   compared.
//! - [`conversion`] implements casts, [`operators`] implements operators, and [`arguments`]
//!   converts the arguments of functions. [`arrays`], [`chars`] and [`enums`] do all this for
//!   arrays, CHAR(n) and enum types, and [`numerics`] does it for NUMERIC. [`array_functions`],
//!   [`subscripts`] and [`dimensions`] belong to [`arrays`]. [`domains`] checks the constraints of
//!   domains in casts. [`relative_times`] replaces literals such as `'today'`, [`records`] converts
//!   records in results to text, and [`kept_types`] keeps types that DataFusion drops.
//!   [`json_syntax`], [`interval_syntax`] and [`opaque`] extend its planner, and
//!   [`missing_functions`] reports functions that do not exist. [`interval_keys`] compares
//!   intervals. [`members`] gives the literals before `IN (SELECT …)` their types, and [`rows`]
//!   splits a row such as `(a, b)` into its values. [`outer_types`] updates the types of outer
//!   columns in subqueries, and [`with_types`] those of WITH queries. [`implicit_times`] and
//!   [`view_texts`] are for sessions in other time zones than UTC. [`float_results`] corrects the
//!   type of `coalesce(ratio, 0.0)` for the planner.
//! - [`array_calls`] plans `array_fill` and MIN and MAX of arrays. [`array_parts`] fills arrays and
//!   assigns to their slices.
//! - [`lateral_functions`] plans joins with set-returning functions, and [`lateral_filters`]
//!   applies WHERE before them. [`lateral_subqueries`] finds the LATERALs that DataFusion misses.
//! - [`enum_arrays`] keeps the order of enum values in arrays, and [`distinct_lists`] implements
//!   `array_agg(DISTINCT …)` for values that are compared by keys.
//! - [`time_tz`] plans the operators of TIME WITH TIME ZONE, and [`text_search`] those of searches.
//! - [`composites`] makes values of composite types with [`composite_values`], and
//!   [`composite_syntax`] plans their fields.
//! - [`set_operations`] converts the columns of UNION, INTERSECT and EXCEPT, and [`json_groups`]
//!   compares their JSON by value, as it does for DISTINCT and GROUP BY.
//! - [`multisets`], [`correlated`], [`correlated_rows`], [`expanded_rows`], [`guard`] and
//!   [`ordering`] change plans that DataFusion would refuse or run incorrectly. [`volatile`] does
//!   so for functions such as `nextval`. [`window_frames`] converts the offsets of frames.
//!   [`outer_aggregates`] refuses queries that DataFusion would answer incorrectly. [`table_rows`]
//!   plans whole rows of tables, and [`outer_rows`] makes such a row NULL if an outer join found no
//!   match. [`correlated_checks`] and [`subquery_columns`] prepare the joins of subqueries, and
//!   [`grouping_id`] lets windows follow calls of `grouping`.
//! - [`logical_rules`] lists the rules of the optimizer.
//! - [`group_filters`] keeps conditions on groups from being applied to their rows, and
//!   [`copied_conditions`] keeps those that may fail from being applied to another table.
//! - [`projections`] keeps calculations from seeing rows that a filter removes.
//! - [`null_safe_joins`] plans joins on `IS NOT DISTINCT FROM`.
//! - [`dependencies`] keeps DataFusion from dropping columns of ORDER BY and GROUP BY.
//! - [`inherited_order`] passes the order of a sorted subquery on to the enclosing query.
//! - [`shared_rows`] computes the outer rows of a correlated subquery once if they are volatile.
//! - [`row_keys`] sorts and compares rows as values.
//! - [`inferred_params`] finds the types of parameters while a statement is described.
//! - [`slots`] stand for parameters in a plan that is kept.
//! - [`joined_bytes`] implements `string_agg` of BYTEAs.
//! - [`row_counts`] implements LIMIT and OFFSET that are not constants.

mod arguments;
mod array_calls;
pub mod arrays;
mod assigned_elements;
mod chars;
mod comparable;
pub mod composite_syntax;
mod composite_values;
mod composites;
pub mod conversion;
mod copied_conditions;
pub mod correlated;
mod correlated_checks;
mod correlated_rows;
pub mod dependencies;
mod dimensions;
mod distinct_lists;
pub mod domains;
mod enum_arrays;
pub mod enums;
pub mod expanded_rows;
pub mod float_results;
mod group_filters;
pub mod grouping_id;
pub mod guard;
pub mod implicit_times;
pub mod inferred_params;
pub mod inherited_order;
pub mod interval_keys;
pub mod interval_syntax;
mod joined_bytes;
pub mod json_groups;
pub mod json_syntax;
pub mod kept_types;
pub mod lateral_filters;
pub mod lateral_functions;
pub mod lateral_subqueries;
pub mod limited_rows;
pub mod logical_rules;
mod members;
pub mod missing_functions;
pub mod multisets;
pub mod null_safe_joins;
pub mod numerics;
mod opaque;
mod operands;
mod operators;
pub mod ordering;
pub mod outer_aggregates;
pub mod outer_rows;
mod outer_types;
pub mod parameters;
mod projections;
pub mod records;
pub mod relative_times;
mod result_types;
pub mod row_counts;
mod row_keys;
mod rows;
mod set_operations;
pub mod shared_rows;
pub mod slots;
pub mod subquery_columns;
mod subscripts;
mod table_rows;
pub mod text_search;
mod time_tz;
pub mod view_texts;
pub mod volatile;
pub mod whole_literals;
mod window_frames;
mod with_types;

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{DFSchema, Result, internal_datafusion_err, internal_err, not_impl_err};
use datafusion::logical_expr::expr::{
    AggregateFunction, Between, Case, Cast, InList, Like, ScalarFunction, TryCast, WindowFunction,
};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    BinaryExpr, Expr, LogicalPlan, Operator, WindowFunctionDefinition, binary_expr, lit,
};
use sql_functions::expr_types::ExprTypes;
use sql_functions::lists::mixed_rows::without_blanks;
use sql_functions::numbers::arithmetic;
use sql_functions::values::composites::has_row_type;
use sql_functions::values::numerics::is_numeric;
use sql_functions::{bounded, lenient, postgres, refuse};
use types::ids::WallTimeUs;
use types::value::DataType;

use domains::Compile;
use operands::Operand;
use operators::is_comparison;

use super::syntax::cast_names::NAMED_CAST;
use crate::guards::checkpoints;

/// Rewrites all expressions in `plan` and keeps their names. `now` is the time of the statement,
/// and `compile` compiles the constraints of domains.
pub fn plan(plan: LogicalPlan, now: WallTimeUs, compile: Compile<'_>) -> Result<LogicalPlan> {
    outer_types::transform(plan, &mut |node| {
        let node = set_operations::of_one_type(node)?;
        comparable::check_join(&node)?;
        let schema = merge_schema(&node.inputs());
        let names = NamePreserver::new(&node);
        let named = |expr: Expr| {
            if is_column(&expr) {
                return Ok(Transformed::no(expr));
            }
            let name = names.save(&expr);
            let expr = relative_times::resolved(expr, &schema, now)?.data;
            Ok(transform(expr, &schema, compile)?.update_data(|expr| name.restore(expr)))
        };
        let is_limit = matches!(node, LogicalPlan::Limit(_));
        let is_sort = matches!(node, LogicalPlan::Sort(_));
        let node = node.map_expressions(|expr| match expr {
            expr if is_limit => {
                let count = transform(expr, &schema, compile)?.data;
                conversion::to_row_count(count, &schema).map(Transformed::yes)
            }
            expr if is_sort => {
                records::check_passed(&expr, &schema)?;
                row_keys::sort_key(named(expr)?.data, &schema).map(Transformed::yes)
            }
            // A grouping set has no name, but the columns in it have names.
            Expr::GroupingSet(_) => expr.map_children(named),
            expr => named(expr),
        })?;
        node.map_data(|node| row_keys::of_distinct_on(node, &schema))?
            .map_data(LogicalPlan::recompute_schema)?
            .map_data(whole_literals::typed_values)?
            .transform_data(result_types::plan)
    })
}

/// Returns true for a plain column, which needs no change. Most expressions of a plan are columns.
fn is_column(expr: &Expr) -> bool {
    match expr {
        Expr::Alias(alias) => is_column(&alias.expr),
        expr => matches!(expr, Expr::Column(_)),
    }
}

/// Rewrites one expression over the columns of `schema`; see [`plan`].
pub fn expr(expr: Expr, schema: &DFSchema, compile: Compile<'_>) -> Result<Expr> {
    // In a query, `outer_rows` does this. Here no outer join can make a row NULL.
    let lowered = expr.transform_up(|expr| {
        let lowered = table_rows::lowered(&expr, |_| false);
        Ok(lowered.map_or(Transformed::no(expr), Transformed::yes))
    })?;
    Ok(transform(lowered.data, schema, compile)?.data)
}

fn transform(expr: Expr, schema: &DFSchema, compile: Compile<'_>) -> Result<Transformed<Expr>> {
    records::check_passed(&expr, schema)?;
    let mut expr = whole_literals::typed(parameters::typed(expr, schema)?)?;
    slots::alone(&mut expr);
    expr.transform_up(
        |expr| match rows::without_blanks(slots::settle(expr, schema), schema) {
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                rewrite_binary(*left, op, *right, schema)
            }
            Expr::Negative(inner) => rewrite_negative(*inner, schema),
            Expr::Not(inner) => {
                comparable::check_condition("NOT", &inner, schema)?;
                Ok(Transformed::no(Expr::Not(inner)))
            }
            Expr::InList(list) => rewrite_list(list, schema).map(Transformed::yes),
            Expr::Between(between) => rewrite_between(between, schema).map(Transformed::yes),
            Expr::Like(like) => rewrite_like(like, schema).map(Transformed::yes),
            Expr::Case(case) => {
                let case = Expr::Case(rewrite_case(case, schema)?);
                let case = kept_types::typed(case, schema);
                Ok(Transformed::yes(chars::typed(case, schema)))
            }
            Expr::InSubquery(mut is_in) => {
                members::typed(&mut is_in.expr, "=", &mut is_in.subquery, schema)?;
                Ok(Transformed::yes(Expr::InSubquery(is_in)))
            }
            Expr::SetComparison(mut any) => {
                members::typed(
                    &mut any.expr,
                    &any.op.to_string(),
                    &mut any.subquery,
                    schema,
                )?;
                Ok(Transformed::yes(Expr::SetComparison(any)))
            }
            Expr::ScalarFunction(ScalarFunction { func, mut args })
                if [NAMED_CAST, float_results::FLOAT_RESULT].contains(&func.name()) =>
            {
                Ok(Transformed::yes(args.swap_remove(0)))
            }
            Expr::ScalarFunction(call) => rewrite_call(call, schema, compile).map(Transformed::yes),
            Expr::WindowFunction(call) => {
                let call = rewrite_window(*call, schema)?;
                Ok(Transformed::yes(Expr::WindowFunction(Box::new(call))))
            }
            expr @ Expr::ScalarSubquery(_) => Ok(Transformed::yes(kept_types::typed(expr, schema))),
            Expr::AggregateFunction(call) => {
                let call = rewrite_aggregate(call, schema)?;
                Ok(Transformed::yes(Expr::AggregateFunction(call)))
            }
            expr @ (Expr::IsNull(_) | Expr::IsNotNull(_)) => {
                Ok(composite_syntax::null_test(expr, schema))
            }
            Expr::Cast(Cast { expr, field }) if has_row_type(field.data_type()) => {
                composites::cast(*expr, &field, schema, compile).map(Transformed::yes)
            }
            Expr::Cast(Cast { expr, field }) => {
                let field = chars::target_of_cast(&expr, field)?;
                domains::cast(*expr, &field, schema, compile).map(Transformed::yes)
            }
            Expr::TryCast(TryCast { expr, field }) => {
                conversion::conversion(*expr, &field, true, schema).map(Transformed::yes)
            }
            other => Ok(Transformed::no(other)),
        },
    )
}

fn rewrite_call(call: ScalarFunction, schema: &DFSchema, compile: Compile<'_>) -> Result<Expr> {
    checkpoints::check()?;
    if let Some(typed) = kept_types::repeated(&call) {
        return Ok(typed);
    }
    if let Some(completed) = composites::completed(&call, compile)? {
        return Ok(completed);
    }
    if let Some(updated) = arrays::updated(&call, schema)? {
        return Ok(updated);
    }
    if let Some(compared) = json_syntax::compared(&call, schema)? {
        return Ok(compared);
    }
    if let ("nullif", [row, other]) = (call.func.name(), call.args.as_slice())
        && rows::have_blanks(row, other, schema)
    {
        let is_equal = rewrite_comparison(row.clone(), Operator::Eq, other.clone(), schema)?;
        let whens = vec![(Box::new(is_equal.is_not_true()), Box::new(row.clone()))];
        return Ok(Expr::Case(Case::new(None, whens, None)));
    }
    let mut call = comparable::check_arguments(call, schema)?;
    call.func = postgres::replace(lenient::strict(call.func));
    if let ("mod", [left, right]) = (call.func.name(), call.args.as_slice())
        && [left, right]
            .iter()
            .all(|arg| Operand::of(arg, schema).is_whole())
    {
        // Unlike the function, the operator returns the type of its operands.
        return Ok(rewrite_binary(left.clone(), Operator::Modulo, right.clone(), schema)?.data);
    }
    if let Some(date) = nullif_of_date(&call, schema) {
        return Ok(date);
    }
    let first = nullif_type(&call, schema);
    let call = Expr::ScalarFunction(convert_arguments(call, schema)?);
    let call = kept_types::typed(result_types::signed(call, schema), schema);
    let call = chars::typed(call, schema);
    Ok(match first {
        Some(first) => Expr::Cast(Cast::new(Box::new(call), first)),
        None => call,
    })
}

fn rewrite_window(mut call: WindowFunction, schema: &DFSchema) -> Result<WindowFunction> {
    joined_bytes::encode(call.fun.name(), &mut call.params.args, &mut [], schema)?;
    chars::check_aggregate(call.fun.name(), &call.params.args, schema)?;
    missing_functions::check_aggregate(call.fun.name(), &call.params.args, schema)?;
    dimensions::check_aggregate(call.fun.name(), &call.params.args, schema)?;
    let mut call = comparable::check_window(call, schema)?;
    let params = &mut call.params;
    for key in &mut params.partition_by {
        *key = operands::without_negative_zero(std::mem::take(key), schema);
    }
    for key in &mut params.order_by {
        key.expr = operands::without_negative_zero(std::mem::take(&mut key.expr), schema);
    }
    window_frames::typed(&mut params.partition_by, &params.order_by, schema)?;
    row_keys::keep_inner_nulls(&mut params.order_by, schema)?;
    numerics::convert_aggregated(call.fun.name(), &mut call.params.args, schema);
    if let WindowFunctionDefinition::AggregateUDF(function) = call.fun {
        let function = lenient::strict_aggregate(function);
        call.fun = WindowFunctionDefinition::AggregateUDF(function);
    }
    Ok(call)
}

fn rewrite_aggregate(mut call: AggregateFunction, schema: &DFSchema) -> Result<AggregateFunction> {
    comparable::check_filter(call.params.filter.as_deref(), schema)?;
    let params = &mut call.params;
    joined_bytes::encode(
        call.func.name(),
        &mut params.args,
        &mut params.order_by,
        schema,
    )?;
    chars::check_aggregate(call.func.name(), &call.params.args, schema)?;
    missing_functions::check_aggregate(call.func.name(), &call.params.args, schema)?;
    comparable::check_order(call.params.order_by.iter().map(|key| &key.expr), schema)?;
    if row_keys::keep_inner_nulls(&mut call.params.order_by, schema)? && call.params.distinct {
        return not_impl_err!("DISTINCT with NULLS FIRST or NULLS LAST for arrays and rows");
    }
    array_calls::extreme(&mut call, schema)?;
    numerics::convert_aggregated(call.func.name(), &mut call.params.args, schema);
    call.func = lenient::strict_aggregate(call.func);
    // Convert the values to DOUBLE, because the result can have more digits than they have.
    if call.func.name() == "percentile_cont"
        && let Some(value) = call.params.args.first_mut()
        && matches!(
            value.get_type(schema)?,
            of if of.is_decimal() || of == ArrowType::Float32
        )
    {
        *value = conversion::to_double(std::mem::take(value));
    }
    Ok(call)
}

fn rewrite_binary(
    left: Expr,
    op: Operator,
    right: Expr,
    schema: &DFSchema,
) -> Result<Transformed<Expr>> {
    checkpoints::check()?;
    let same = |left, right| {
        Expr::BinaryExpr(BinaryExpr {
            left: Box::new(left),
            op,
            right: Box::new(right),
        })
    };
    if matches!(op, Operator::And | Operator::Or) {
        comparable::check_condition(&op.to_string(), &left, schema)?;
        comparable::check_condition(&op.to_string(), &right, schema)?;
    }
    if is_comparison(op) {
        return rewrite_comparison(left, op, right, schema).map(Transformed::yes);
    }
    if is_of_bits(op) {
        operators::check_bits(&left, op, &right, schema)?;
        if let Some(shifted) = operators::shifted_smallint(&left, op, &right, schema) {
            return Ok(Transformed::yes(shifted));
        }
    }
    if !is_calculation(op) {
        let left = match op {
            Operator::And | Operator::Or => left,
            // Operators that search text must also find the blanks of a CHAR(n), which are not
            // stored.
            _ => chars::padded(left, schema)?,
        };
        let Some(searched) = operators::comparison(&left, op, &right) else {
            return Ok(Transformed::yes(same(left, right)));
        };
        comparable::check_texts(&left, &op.to_string(), &right, schema)?;
        return Ok(Transformed::yes(searched));
    }
    if arithmetic::is_checked(op)
        && arithmetic::is_calculated(&left)
        && Operand::of(&right, schema).is_whole()
    {
        return Ok(Transformed::yes(arithmetic::calculate(left, op, right)));
    }
    let (of_left, of_right) = (Operand::of(&left, schema), Operand::of(&right, schema));
    if arithmetic::is_checked(op) && of_left.is_whole() && of_right.is_whole() {
        return Ok(Transformed::yes(arithmetic::calculate(left, op, right)));
    }
    if let Some(calculated) = numerics::binary(&left, op, &right, schema)? {
        return Ok(Transformed::yes(calculated));
    }
    if let Some(calculated) = operators::calculate(&left, op, &right, schema)? {
        return Ok(Transformed::yes(calculated));
    }
    if op == Operator::StringConcat {
        return rewrite_concatenation(left, right, schema);
    }
    let left = operands::widen_literal(left, &of_right);
    let right = operands::widen_literal(right, &of_left);
    Ok(Transformed::yes(same(left, right)))
}

fn rewrite_comparison(left: Expr, op: Operator, right: Expr, schema: &DFSchema) -> Result<Expr> {
    let [left, right] = [left, right].map(|of| without_blanks(&of, schema).unwrap_or(of));
    if let Some(compared) = arrays::comparison(&left, op, &right, schema)? {
        return Ok(compared);
    }
    if let Some(compared) = json_syntax::comparison(&left, op, &right, schema)? {
        return Ok(compared);
    }
    if let Some(compared) = numerics::binary(&left, op, &right, schema)? {
        return Ok(compared);
    }
    comparable::check_operands(&left, &op.to_string(), &right, schema)?;
    if let Some((left, mut others)) =
        row_keys::compared(&left, std::slice::from_ref(&right), schema)?
    {
        return Ok(binary_expr(left, op, others.remove(0)));
    }
    let is_interval = |of: &Expr| interval_keys::is_interval(of, schema);
    if is_interval(&left) || is_interval(&right) {
        let (left, right) = (interval_keys::key(left)?, interval_keys::key(right)?);
        return Ok(binary_expr(left, op, right));
    }
    let (of_left, of_right) = (Operand::of(&left, schema), Operand::of(&right, schema));
    let left = operands::match_type(left, &of_right)?;
    let right = operands::match_type(right, &of_left)?;
    let left = operands::widen(left, &of_left, &of_right);
    let right = operands::widen(right, &of_right, &of_left);
    let types = [&of_left, &of_right].into_iter().filter_map(Operand::arrow);
    let time = comparable::common_time(types);
    let left = operands::as_time(left, of_left.arrow(), time);
    let right = operands::as_time(right, of_right.arrow(), time);
    Ok(binary_expr(left, op, right))
}

/// Rewrites `left || right` for BYTEAs, and for text next to any type except arrays.
fn rewrite_concatenation(left: Expr, right: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let (of_left, of_right) = (Operand::of(&left, schema), Operand::of(&right, schema));
    let same = |left, right| {
        let (left, right) = (Box::new(left), Box::new(right));
        Expr::BinaryExpr(BinaryExpr::new(left, Operator::StringConcat, right))
    };
    let joins_bytes = |of: &Operand, operand: &Expr| {
        of.is_bytes() || of.is_null() || comparable::is_text_literal(operand)
    };
    if (of_left.is_bytes() || of_right.is_bytes())
        && joins_bytes(&of_left, &left)
        && joins_bytes(&of_right, &right)
    {
        let left = operands::match_type(left, &of_right)?;
        let right = operands::match_type(right, &of_left)?;
        return Ok(Transformed::yes(same(left, right)));
    }
    // DataFusion would join the bytes in which NUMERIC and enum values are stored.
    if let (Some(a), Some(b)) = (of_left.arrow(), of_right.arrow())
        && a.is_binary()
        && b.is_binary()
    {
        let (a, b) = (postgres::type_name(a), postgres::type_name(b));
        return refuse!(UndefinedFunction, "operator does not exist: {a} || {b}");
    }
    let is_text = of_left.is_text() || of_right.is_text();
    let is_shown = |of: &Operand| of.is_flat() || of.is_bytes();
    if !(is_text && is_shown(&of_left) && is_shown(&of_right)) {
        return Ok(Transformed::no(same(left, right)));
    }
    let left = conversion::to_text(left, false, schema)?;
    let joined = arithmetic::concat(left, conversion::to_text(right, false, schema)?);
    Ok(Transformed::yes(joined))
}

fn is_calculation(op: Operator) -> bool {
    matches!(
        op,
        Operator::Plus
            | Operator::Minus
            | Operator::Multiply
            | Operator::Divide
            | Operator::Modulo
            | Operator::StringConcat
    )
}

fn is_of_bits(op: Operator) -> bool {
    use Operator::{BitwiseAnd, BitwiseOr, BitwiseShiftLeft, BitwiseShiftRight, BitwiseXor};
    matches!(
        op,
        BitwiseAnd | BitwiseOr | BitwiseShiftLeft | BitwiseShiftRight | BitwiseXor
    )
}

/// Rewrites `-x` as `0 - x`, which is an error for the smallest integer. A floating-point number is
/// multiplied by -1, which keeps NaN the largest value.
fn rewrite_negative(inner: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let zero = match Operand::of(&inner, schema).arrow() {
        Some(of) if is_numeric(of) => return numerics::negative(inner).map(Transformed::yes),
        Some(of) if of.is_floating() => {
            let negative = postgres::checked_float(inner, Operator::Multiply, lit(-1_f32));
            return Ok(Transformed::yes(negative));
        }
        Some(ArrowType::Int16) => lit(0_i16),
        Some(ArrowType::Int32) => lit(0_i32),
        Some(ArrowType::Int64) => lit(0_i64),
        _ => return Ok(Transformed::no(Expr::Negative(Box::new(inner)))),
    };
    let negative = arithmetic::calculate(zero, Operator::Minus, inner);
    Ok(Transformed::yes(negative))
}

/// Replaces LIKE by a function, unless Arrow can match the pattern quickly.
fn rewrite_like(mut like: Like, schema: &DFSchema) -> Result<Expr> {
    let of = [&like.expr, &like.pattern].map(|operand| Operand::of(operand, schema));
    let is_of_bytes = !like.case_insensitive && of.iter().any(Operand::is_bytes);
    if is_of_bytes {
        comparable::check_operands(&like.expr, "LIKE", &like.pattern, schema)?;
        *like.expr = operands::match_type(std::mem::take(&mut *like.expr), &of[1])?;
        *like.pattern = operands::match_type(std::mem::take(&mut *like.pattern), &of[0])?;
    } else {
        comparable::check_texts(&like.expr, "LIKE", &like.pattern, schema)?;
        *like.expr = chars::padded(std::mem::take(&mut *like.expr), schema)?;
    }
    let is_simple = match &*like.pattern {
        Expr::Literal(literal, _) => {
            let pattern = literal.try_as_str().flatten();
            pattern.is_none_or(postgres::is_simple_pattern)
        }
        _ => false,
    };
    if is_simple && !is_of_bytes {
        return Ok(Expr::Like(like));
    }
    let name = match like.case_insensitive {
        true => "$is_ilike",
        false => "$is_like",
    };
    let Some(function) = postgres::function(name, None) else {
        return internal_err!("function {name} does not exist");
    };
    let is_like = function.call(vec![*like.expr, *like.pattern]);
    Ok(match like.negated {
        true => Expr::Not(Box::new(is_like)),
        false => is_like,
    })
}

/// Returns the keys by which an expression is compared with each of the values.
fn keys(expr: Expr, values: Vec<Expr>, schema: &DFSchema) -> Result<(Expr, Vec<Expr>)> {
    match row_keys::compared(&expr, &values, schema)? {
        Some(keys) => Ok(keys),
        None => json_syntax::sort_keys(expr, values, schema),
    }
}

/// Rewrites `expr IN (a, b, …)`. A literal gets the type of the values next to it.
fn rewrite_list(mut list: InList, schema: &DFSchema) -> Result<Expr> {
    if let Some(lists) = operands::lists_by_type(&list, schema) {
        let tests = lists.into_iter().map(|part| rewrite_list(part, schema));
        let tests = tests.collect::<Result<Vec<_>>>()?.into_iter();
        let link = if list.negated { Expr::and } else { Expr::or };
        return tests
            .reduce(link)
            .ok_or_else(|| internal_datafusion_err!("IN has no values"));
    }
    time_tz::convert_times(list.list.iter_mut().chain([&mut *list.expr]), schema);
    let InList {
        expr,
        list,
        negated,
    } = list;
    let list = operands::with_common_time(list, &expr, schema)?;
    let mut values = list.iter().map(|item| Operand::of(item, schema));
    let of_values = match comparable::is_text_literal(&expr) {
        true => operands::only_type(&list, schema),
        false => None,
    };
    let (expr, of) = match of_values.or_else(|| values.find(Operand::has_bytes)) {
        Some(of) => (operands::match_type(*expr, &of)?, of),
        None => {
            let of = Operand::of(&expr, schema);
            (*expr, of)
        }
    };
    for item in &list {
        comparable::check_operands(&expr, "=", item, schema)?;
    }
    let list = match of.is_real() {
        true => operands::as_reals(list, schema),
        false => list,
    };
    let list = list.into_iter();
    let list = list.map(|item| operands::compared_with(item, &of, schema));
    let (expr, list) = keys(expr, list.collect::<Result<_>>()?, schema)?;
    Ok(Expr::InList(InList {
        expr: Box::new(expr),
        list,
        negated,
    }))
}

fn rewrite_between(mut between: Between, schema: &DFSchema) -> Result<Expr> {
    let values = [&mut *between.expr, &mut *between.low, &mut *between.high];
    time_tz::convert_times(values, schema);
    let Between {
        expr,
        negated,
        low,
        high,
    } = between;
    // PostgreSQL compares the value with each bound on its own, so a literal can get two types.
    if arrays::is_array(&expr, schema) || comparable::is_text_literal(&expr) {
        let above = rewrite_comparison(Expr::clone(&expr), Operator::GtEq, *low, schema)?;
        let within = above.and(rewrite_comparison(*expr, Operator::LtEq, *high, schema)?);
        return Ok(if negated { !within } else { within });
    }
    let has_key =
        |of: &Expr| interval_keys::is_interval(of, schema) || numerics::is_numeric(of, schema);
    let have_keys = has_key(&expr) || has_key(&low) || has_key(&high);
    if have_keys {
        comparable::check_operands(&expr, ">=", &low, schema)?;
        comparable::check_operands(&expr, "<=", &high, schema)?;
    }
    let (expr, bounds) = if have_keys || json_syntax::is_json(&expr, schema) {
        keys(*expr, vec![*low, *high], schema)?
    } else {
        let of = Operand::of(&expr, schema);
        comparable::check_operands(&expr, ">=", &low, schema)?;
        comparable::check_operands(&expr, "<=", &high, schema)?;
        let low = operands::compared_with(*low, &of, schema)?;
        let high = operands::compared_with(*high, &of, schema)?;
        let bounds = vec![low, high];
        let of_rows = row_keys::compared(&expr, &bounds, schema)?;
        of_rows.unwrap_or_else(|| comparable::for_comparison(*expr, bounds, schema))
    };
    let [low, high] = <[Expr; 2]>::try_from(bounds)
        .or_else(|_| internal_err!("BETWEEN takes exactly two bounds"))?;
    Ok(Expr::Between(Between {
        expr: Box::new(expr),
        negated,
        low: Box::new(low),
        high: Box::new(high),
    }))
}

/// Rewrites CASE. The values in `CASE x WHEN value` are compared with `x`, and all results are
/// converted to one type.
fn rewrite_case(case: Case, schema: &DFSchema) -> Result<Case> {
    let Case {
        expr,
        when_then_expr,
        else_expr,
    } = case;
    if let Some(expr) = &expr {
        for (when, _) in &when_then_expr {
            comparable::check_operands(expr, "=", when, schema)?;
        }
    }
    if expr.is_none() {
        for (when, _) in &when_then_expr {
            comparable::check_condition("CASE/WHEN", when, schema)?;
        }
    }
    let of = expr.as_ref().map(|expr| Operand::of(expr, schema));
    let (whens, thens): (Vec<_>, Vec<_>) = when_then_expr.into_iter().unzip();
    let has_else = else_expr.is_some();
    let results = thens.into_iter().chain(else_expr).map(|result| *result);
    let results = comparable::of_one_type("CASE", results.collect(), schema)?;
    let mut results: Vec<Box<Expr>> = results.into_iter().map(Box::new).collect();
    let else_expr = if has_else { results.pop() } else { None };
    let whens = whens.into_iter().map(|when| match &of {
        Some(of) => operands::compared_with(*when, of, schema),
        None => Ok(*when),
    });
    let mut whens: Vec<Expr> = whens.collect::<Result<_>>()?;
    let expr = match expr {
        Some(expr) => {
            let (expr, keys) = self::keys(*expr, whens, schema)?;
            whens = keys;
            Some(Box::new(expr))
        }
        None => None,
    };
    Ok(Case {
        expr,
        when_then_expr: whens.into_iter().map(Box::new).zip(results).collect(),
        else_expr,
    })
}

/// Returns the type of the first argument of NULLIF, which is the type of the result, if DataFusion
/// would return another one.
fn nullif_type(function: &ScalarFunction, schema: &DFSchema) -> Option<ArrowType> {
    let ("nullif", [first, second]) = (function.func.name(), function.args.as_slice()) else {
        return None;
    };
    let (first, second) = (first.get_type(schema).ok()?, second.get_type(schema).ok()?);
    (first != second && first.is_numeric() && second.is_numeric()).then_some(first)
}

/// Rewrites NULLIF of a date and a timestamp, in any order. They are compared as timestamps, but
/// the result has the type of the first one. Returns `None` for other calls.
fn nullif_of_date(call: &ScalarFunction, schema: &DFSchema) -> Option<Expr> {
    let ("nullif", [first, second]) = (call.func.name(), call.args.as_slice()) else {
        return None;
    };
    let types = [first.get_type(schema).ok()?, second.get_type(schema).ok()?];
    let time = comparable::common_time(&types)?;
    let at = types.iter().position(|of| *of == ArrowType::Date32)?;
    let mut args = call.args.clone();
    args[at] = postgres::midnight(args[at].clone(), time);
    Some(match at {
        0 => conversion::to_type(call.func.call(args), DataType::Date),
        _ => call.func.call(args),
    })
}

/// Converts the arguments of a function. Functions that create lists get a size limit.
fn convert_arguments(function: ScalarFunction, schema: &DFSchema) -> Result<ScalarFunction> {
    let ScalarFunction { func, args } = function;
    let func = arguments::for_bytes(func, &args, schema);
    let args = chars::arguments(func.name(), args, schema)?;
    let args = arguments::as_shown(&func, args, schema)?;
    // The type of a CASE or UNION may not have been known when the call was planned.
    let args = numerics::accepted(&func, args, schema)?;
    let func = bounded::bounded_list(&func).map_or(func, Arc::new);
    if postgres::is_ours(&func) {
        let args = arguments::converted(&func, args, schema)?;
        return Ok(ScalarFunction { func, args });
    }
    if matches!(func.name(), "concat" | "concat_ws") {
        let args = args.into_iter();
        let args = args.map(|arg| conversion::to_text(arg, true, schema));
        let args = args.collect::<Result<_>>()?;
        return Ok(ScalarFunction { func, args });
    }
    let args = arguments::as_taken(&func, args, schema)?;
    let args = arguments::with_times(func.name(), args, schema);
    let args = arguments::with_zone(func.name(), args, schema);
    Ok(ScalarFunction { func, args })
}
