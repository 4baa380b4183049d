//! Compares JSON by value where rows are grouped or joined: in DISTINCT, GROUP BY, set operations,
//! IN, `count(DISTINCT …)` and windows. So 5 equals 5.0, and the order of members does not matter.
//! DataFusion would compare the texts. Intervals are compared by their length, so that one day
//! equals 24 hours. NUMERICs are compared without their trailing zeros.
//!
//! Rows are grouped by keys, which are the same for equal values. The result shows the value of the
//! first row of each group.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Fields};
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, Result, not_impl_err};
use datafusion::functions_aggregate::expr_fn::first_value;
use datafusion::logical_expr::expr::{
    AggregateFunction, Case, InSubquery, SetComparison, Sort, WindowFunction,
};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{grouping_set_to_exprlist, merge_schema};
use datafusion::logical_expr::{
    Aggregate, Distinct, DistinctOn, Expr, Join, LogicalPlan, LogicalPlanBuilder, Projection,
    Subquery, WindowFunctionDefinition,
};
use sql_functions::aggregates::intervals;
use sql_functions::expr_types::ExprTypes;
use sql_functions::lists::mixed_rows::without_blanks;
use sql_functions::refuse;
use sql_functions::values::composites::{has_plain_equality, has_row_type};
use sql_functions::values::lists;
use types::value::DataType;

use super::json_syntax::{self, is_json, json_key};
use super::{
    arrays, distinct_lists, grouping_id, interval_keys, kept_types, numerics, operands, row_keys,
    rows,
};
use crate::plan_visitors::transform_plan;

/// Rewrites all operators and expressions in `plan` that compare JSON with each other.
///
/// # Errors
/// If the plan calls a function that PostgreSQL does not have for JSON, or that DataFusion cannot
/// evaluate for JSON.
pub fn plan(plan: LogicalPlan) -> Result<LogicalPlan> {
    let compared = transform_plan(plan, |node| {
        let node = expressions(node)?;
        node.transform_data(operator)
    })?;
    if !compared.transformed {
        return Ok(compared.data);
    }
    // DataFusion expects that the first value of a group can be NULL, so the types of all columns
    // must be determined again.
    let plan = transform_plan(compared.data, |node| {
        node.recompute_schema().map(Transformed::yes)
    })?;
    Ok(plan.data)
}

/// Returns a key for a JSON value, an interval or a NUMERIC. The keys are equal if the values are
/// equal, and have the same order. Returns `None` for other expressions.
fn key(expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    match interval_keys::is_interval(expr, schema) {
        true => interval_keys::key(expr.clone().unalias()).map(Some),
        false => key_of_text(expr, schema),
    }
}

/// Same as [`key`], but returns `None` for intervals.
fn key_of_text(expr: &Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    if let Some(rows) = without_blanks(expr, schema) {
        return Ok(key_of_text(&rows, schema)?.or(Some(rows)));
    }
    let expr = expr.clone().unalias();
    if is_json(&expr, schema) {
        return json_key(expr).map(Some);
    }
    if numerics::is_numeric(&expr, schema) {
        return numerics::key(expr).map(Some);
    }
    let field = expr.field(schema).ok();
    if let Some(of) = field.as_ref().filter(|of| has_row_type(of.data_type())) {
        return match has_plain_equality(of) {
            true => Ok(None),
            false => not_impl_err!("grouping by this composite type; group by its fields"),
        };
    }
    if let Some(ArrowType::Struct(fields)) = field.as_ref().map(|field| field.data_type()) {
        return key_of_row(expr, fields, schema);
    }
    let Some(element) = field.and_then(|field| lists::element_of(&field)) else {
        return Ok(None);
    };
    // Arrow would compare the rows of an array instead of the values in them.
    let has_key = element.dimensions() > 1
        || matches!(
            element.innermost(),
            DataType::Json | DataType::Numeric(_) | DataType::Interval
        );
    match has_key {
        true => arrays::sort_key(expr, schema).map(Some),
        false => Ok(None),
    }
}

/// Returns a row with the [`key`] of each value, or `None` if no value has one.
fn key_of_row(row: Expr, fields: &Fields, schema: &DFSchema) -> Result<Option<Expr>> {
    let mut values = row_keys::values(&row, fields);
    let mut has_key = false;
    for value in &mut values {
        has_key |= replace(value, schema)?;
        // Within a row, DataFusion distinguishes -0 from 0.
        if value.get_type(schema).is_ok_and(|of| of.is_floating()) {
            *value = operands::without_negative_zero(std::mem::take(value), schema);
            has_key = true;
        }
    }
    Ok(has_key.then(|| row_keys::unless_null(row, values)))
}

/// Replaces an expression with its [`key`]. Returns false if it has none.
fn replace(expr: &mut Expr, schema: &DFSchema) -> Result<bool> {
    let key = key(expr, schema)?;
    let is_found = key.is_some();
    if let Some(key) = key {
        *expr = key;
    }
    Ok(is_found)
}

/// Replaces rows with the result of [`without_blanks`]. Returns false if there is none.
fn remove_blanks(expr: &mut Expr, schema: &DFSchema) -> bool {
    let rows = without_blanks(expr, schema);
    rows.map(|rows| *expr = rows).is_some()
}

/// Replaces `-0` by 0 in the values of an expression. Returns false unless they are floats.
fn replace_negative_zero(expr: &mut Expr, schema: &DFSchema) -> bool {
    let is_float = expr.get_type(schema).is_ok_and(|of| of.is_floating());
    if is_float {
        *expr = operands::without_negative_zero(std::mem::take(expr).unalias(), schema);
    }
    is_float
}

// ---- Operators --------------------------------------------------------------------------------

fn operator(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match node {
        LogicalPlan::Distinct(Distinct::All(input)) => {
            if !has_key(input.schema())? {
                return Ok(Transformed::no(LogicalPlan::Distinct(Distinct::All(input))));
            }
            let columns = input.schema().columns().into_iter().map(Expr::from);
            let columns = columns.collect();
            aggregate(Aggregate::try_new(input, columns, Vec::new())?)
        }
        LogicalPlan::Distinct(Distinct::On(on)) => distinct_on(on),
        LogicalPlan::Aggregate(grouped) => aggregate(grouped),
        LogicalPlan::Join(joined) => join(joined),
        LogicalPlan::RecursiveQuery(query)
            if query.is_distinct && has_text_key(query.static_term.schema())? =>
        {
            not_impl_err!("JSON or NUMERIC in WITH RECURSIVE with UNION; use UNION ALL")
        }
        node => Ok(Transformed::no(node)),
    }
}

fn has_key(schema: &DFSchema) -> Result<bool> {
    for column in schema.columns() {
        if key(&Expr::from(column), schema)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

fn has_text_key(schema: &DFSchema) -> Result<bool> {
    for column in schema.columns() {
        if key_of_text(&Expr::from(column), schema)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Groups rows by the keys of their JSON. The result has the same columns as before.
fn aggregate(grouped: Aggregate) -> Result<Transformed<LogicalPlan>> {
    let (input, schema) = (Arc::clone(&grouped.input), Arc::clone(&grouped.schema));
    let is_set = matches!(grouped.group_expr.as_slice(), [Expr::GroupingSet(_)]);
    let groups = grouping_set_to_exprlist(&grouped.group_expr)?;
    let mut columns: Vec<Expr> = schema.columns().into_iter().map(Expr::from).collect();
    let (mut keys, mut values) = (Vec::new(), Vec::new());
    for (at, group) in groups.into_iter().enumerate() {
        let Some(key) = key(group, input.schema())? else {
            continue;
        };
        let [key_name, value_name] = ["key", "value"].map(|part| format!("?json {part} {at}"));
        values.push(first_value(group.clone().unalias(), Vec::new()).alias(&value_name));
        let mut value = Expr::from(Column::from_name(&value_name));
        if is_set {
            // Return NULL in the rows of grouping sets that do not contain the column.
            let is_grouped = Expr::IsNotNull(Box::new(Column::from_name(&key_name).into()));
            let whens = vec![(Box::new(is_grouped), Box::new(value))];
            let field = schema.field(at).as_ref().clone().with_nullable(true);
            value = kept_types::as_field(Expr::Case(Case::new(None, whens, None)), field);
        }
        let (relation, field) = schema.qualified_field(at);
        columns[at] = value.alias_qualified(relation.cloned(), field.name());
        keys.push((group.clone(), key.alias(&key_name)));
    }
    if keys.is_empty() {
        return Ok(Transformed::no(LogicalPlan::Aggregate(grouped)));
    }
    grouping_id::remove_column(&mut columns, &grouped.aggr_expr);
    let by_key = |expr: Expr| match keys.iter().find(|(group, _)| *group == expr) {
        Some((_, key)) => Ok(Transformed::yes(key.clone())),
        None => Ok(Transformed::no(expr)),
    };
    let groups = grouped.group_expr.into_iter().map(|expr| match expr {
        Expr::GroupingSet(_) => expr.map_children(by_key),
        expr => by_key(expr),
    });
    let groups: Vec<Expr> = groups
        .map(|group| group.map(|group| group.data))
        .collect::<Result<_>>()?;
    let names = NamePreserver::new_for_projection();
    let calls = grouped.aggr_expr.into_iter().map(|call| {
        let name = names.save(&call);
        // The arguments of GROUPING are the expressions in GROUP BY.
        let call = call.transform_up(|expr| match &expr {
            Expr::AggregateFunction(function) if function.func.name() == "grouping" => {
                expr.map_children(by_key)
            }
            _ => Ok(Transformed::no(expr)),
        })?;
        Ok(name.restore(call.data))
    });
    let mut calls: Vec<Expr> = calls.collect::<Result<_>>()?;
    calls.extend(values);
    let grouped = LogicalPlan::Aggregate(Aggregate::try_new(input, groups, calls)?);
    // DataFusion's builder would refuse the columns `n` and `n::int`, whose names look the same.
    let plan = Projection::try_new(columns, Arc::new(grouped))?;
    Ok(Transformed::yes(LogicalPlan::Projection(plan)))
}

fn distinct_on(mut on: DistinctOn) -> Result<Transformed<LogicalPlan>> {
    let schema = Arc::clone(on.input.schema());
    let mut is_changed = false;
    let sorted = on.sort_expr.iter_mut().flatten().map(|by| &mut by.expr);
    for expr in on.on_expr.iter_mut().chain(sorted) {
        is_changed |= replace(expr, &schema)? || replace_negative_zero(expr, &schema);
    }
    let on = LogicalPlan::Distinct(Distinct::On(on));
    Ok(Transformed::new(
        on,
        is_changed,
        TreeNodeRecursion::Continue,
    ))
}

fn join(mut join: Join) -> Result<Transformed<LogicalPlan>> {
    let mut is_changed = false;
    for (left, right) in &mut join.on {
        let (of_left, of_right) = (join.left.schema(), join.right.schema());
        is_changed |= remove_blanks(left, of_left) | remove_blanks(right, of_right);
        if let Some(keys) = numerics::pair((left, of_left), (right, of_right))? {
            (*left, *right) = keys;
            is_changed = true;
            continue;
        }
        let keys = (
            key(left, join.left.schema())?,
            key(right, join.right.schema())?,
        );
        if let (Some(left_key), Some(right_key)) = keys {
            (*left, *right) = (left_key, right_key);
            is_changed = true;
        }
    }
    let join = LogicalPlan::Join(join);
    Ok(Transformed::new(
        join,
        is_changed,
        TreeNodeRecursion::Continue,
    ))
}

// ---- Expressions ------------------------------------------------------------------------------

/// Rewrites the expressions of one operator.
fn expressions(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let mut compares = false;
    node.apply_expressions(|expr| {
        compares |= expr.exists(|expr| {
            Ok(matches!(
                expr,
                Expr::AggregateFunction(_)
                    | Expr::WindowFunction(_)
                    | Expr::InSubquery(_)
                    | Expr::SetComparison(_)
            ))
        })?;
        Ok(TreeNodeRecursion::Continue)
    })?;
    if !compares {
        return Ok(Transformed::no(node));
    }
    let schema = merge_schema(&node.inputs());
    let names = NamePreserver::new(&node);
    node.map_expressions(|expr| {
        let name = names.save(&expr);
        let compared = expr.transform_up(|expr| expression(expr, &schema))?;
        Ok(match compared.transformed {
            true => compared.update_data(|expr| name.restore(expr)),
            false => compared,
        })
    })
}

fn expression(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let has_key = |rows: &Expr| matches!(key(rows, schema), Ok(Some(_)));
    if let Expr::AggregateFunction(call) = &expr
        && let Some(list) = distinct_lists::replaced(call, schema, has_key)
    {
        return Ok(Transformed::yes(Expr::AggregateFunction(list)));
    }
    let (expr, is_changed) = match expr {
        Expr::AggregateFunction(mut call)
            if is_extreme_interval(call.func.name(), &call.params.args, schema) =>
        {
            call.func = Arc::new(intervals::extreme(call.func.name() == "max"));
            call.params.distinct = false;
            (Expr::AggregateFunction(call), true)
        }
        Expr::AggregateFunction(AggregateFunction { func, mut params }) => {
            let mut is_changed = order(&mut params.order_by, schema)?;
            is_changed |= arguments(func.name(), params.distinct, &mut params.args, schema)?;
            let call = AggregateFunction { func, params };
            match numerics::distinct_total(&call, schema) {
                Some(total) => (total, true),
                None => (Expr::AggregateFunction(call), is_changed),
            }
        }
        Expr::WindowFunction(function) => {
            let WindowFunction {
                mut fun,
                mut params,
            } = *function;
            let mut is_changed = order(&mut params.order_by, schema)?;
            for expr in &mut params.partition_by {
                is_changed |= replace(expr, schema)?;
            }
            if is_extreme_interval(fun.name(), &params.args, schema) {
                let extreme = Arc::new(intervals::extreme(fun.name() == "max"));
                fun = WindowFunctionDefinition::AggregateUDF(extreme);
                is_changed = true;
            }
            is_changed |= arguments(fun.name(), params.distinct, &mut params.args, schema)?;
            (Expr::from(WindowFunction { fun, params }), is_changed)
        }
        Expr::InSubquery(mut is_in) => {
            let InSubquery { expr, subquery, .. } = &mut is_in;
            let is_changed = sought(expr, subquery, schema)?;
            (Expr::InSubquery(is_in), is_changed)
        }
        Expr::SetComparison(mut compared) => {
            let SetComparison { expr, subquery, .. } = &mut compared;
            let is_changed = sought(expr, subquery, schema)?;
            (Expr::SetComparison(compared), is_changed)
        }
        expr => return Ok(Transformed::no(expr)),
    };
    Ok(Transformed::new(
        expr,
        is_changed,
        TreeNodeRecursion::Continue,
    ))
}

fn order(order_by: &mut [Sort], schema: &DFSchema) -> Result<bool> {
    let mut is_changed = false;
    for by in order_by {
        is_changed |= replace(&mut by.expr, schema)?;
    }
    Ok(is_changed)
}

/// Returns true for MIN and MAX of intervals.
fn is_extreme_interval(name: &str, args: &[Expr], schema: &DFSchema) -> bool {
    let mut args = args.iter();
    matches!(name, "min" | "max") && args.any(|arg| interval_keys::is_interval(arg, schema))
}

/// Replaces the arguments of an aggregate with their keys, if the aggregate compares them.
fn arguments(name: &str, is_distinct: bool, args: &mut [Expr], schema: &DFSchema) -> Result<bool> {
    if !is_distinct && !matches!(name, "min" | "max") {
        return Ok(false);
    }
    if let ("count", [number]) = (name, &mut *args)
        && replace_negative_zero(number, schema)
    {
        return Ok(true);
    }
    if let [number] = &mut *args
        && numerics::is_numeric(number, schema)
        && (name.starts_with("stddev") || name.starts_with("var"))
    {
        // Remove trailing zeros, so that equal numbers have the same bytes.
        *number = json_syntax::call("trim_scale", vec![std::mem::take(number)])?;
        return Ok(true);
    }
    let is_supported =
        |arg: &Expr| numerics::is_numeric(arg, schema) || interval_keys::is_interval(arg, schema);
    if matches!(name, "avg" | "max" | "min" | "sum") && args.first().is_some_and(is_supported) {
        // These functions compare NUMERICs and intervals themselves.
        return Ok(false);
    }
    let mut is_changed = false;
    for arg in args {
        is_changed |= replace(arg, schema)?;
    }
    match name {
        _ if !is_changed => Ok(false),
        "count" => Ok(true),
        "min" | "max" => refuse!(UndefinedFunction, "function {name}(jsonb) does not exist"),
        _ => not_impl_err!(
            "{name}(DISTINCT …) of values that contain JSON, NUMERIC or INTERVAL; use a subquery \
             with SELECT DISTINCT"
        ),
    }
}

/// Replaces both operands of `expr IN (SELECT …)` with their keys. The operands may be rows.
fn sought(expr: &mut Expr, subquery: &mut Subquery, schema: &DFSchema) -> Result<bool> {
    let inner = Arc::clone(subquery.subquery.schema());
    let mut columns: Vec<Expr> = inner.columns().into_iter().map(Expr::from).collect();
    let mut is_changed = false;
    let operands = rows::values(expr, columns.len());
    for (operand, column) in operands.iter_mut().zip(&mut columns) {
        let name = column.qualified_name();
        is_changed |= remove_blanks(operand, schema);
        if remove_blanks(column, &inner) {
            *column = std::mem::take(column).alias_qualified(name.0.clone(), &name.1);
            is_changed = true;
        }
        if let Some(keys) = numerics::pair((operand, schema), (column, &inner))? {
            *operand = keys.0;
            *column = keys.1.alias_qualified(name.0, name.1);
            is_changed = true;
        } else if let Some(key) = key(column, &inner)? {
            // The operand is a string literal. Read it as JSON or as an interval, like the column.
            if !replace(operand, schema)? {
                *operand = match interval_keys::is_interval(column, &inner) {
                    true => interval_keys::key(operand.clone())?,
                    false => json_key(operand.clone())?,
                };
            }
            *column = key.alias_qualified(name.0, name.1);
            is_changed = true;
        }
    }
    if is_changed {
        let plan = LogicalPlanBuilder::new_from_arc(Arc::clone(&subquery.subquery));
        *subquery = subquery.with_plan(Arc::new(plan.project(columns)?.build()?));
    }
    Ok(is_changed)
}
