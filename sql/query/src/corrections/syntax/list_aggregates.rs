//! Rewrites aggregates that collect values: `jsonb_agg(x)` and `array_to_json(array_agg(x))`
//! convert each value to JSON, and the values of `array_agg(DISTINCT x)` are sorted.

use sql_syntax::names;
use sqlparser::ast::{
    DuplicateTreatment, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause,
    FunctionArguments, Ident, ObjectName, OrderByExpr, OrderByOptions,
};

use super::set_functions::{argument, call, names_column, unnamed};
use super::value_lists::has_query;

/// Translates `jsonb_agg`, `jsonb_object_agg` and the same functions for `json`.
pub fn json_aggregate(function: &Function) -> Option<Expr> {
    let [name] = function.name.0.as_slice() else {
        return None;
    };
    let name = names::fold(name.as_ident()?);
    let (kind, of) = name.split_once('_')?;
    let to_json = if kind == "jsonb" {
        "to_jsonb"
    } else {
        "to_json"
    };
    let FunctionArguments::List(list) = &function.args else {
        return None;
    };
    let args: Option<Vec<&Expr>> = list
        .args
        .iter()
        .map(|arg| match arg {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(arg)) => Some(arg),
            _ => None,
        })
        .collect();
    let is_distinct = list.duplicate_treatment == Some(DuplicateTreatment::Distinct);
    match (kind, of, args?.as_slice()) {
        ("json" | "jsonb", "agg", [value]) if is_distinct => {
            let values = array_agg(function, (*value).clone());
            let values = call(to_json, vec![unnamed(values)]);
            Some(match kind {
                "json" => call("$json_with_blanks", vec![unnamed(values)]),
                _ => values,
            })
        }
        ("json" | "jsonb", "agg", [value]) => {
            let value = call(to_json, vec![unnamed((*value).clone())]);
            let values = array_agg(function, value);
            Some(call(&format!("${kind}_of_list"), vec![unnamed(values)]))
        }
        ("json" | "jsonb", "object_agg", [name, value]) if !is_distinct => {
            // Convert the name through JSON, because a cast to TEXT would trim a CHAR(n).
            let name = call("to_json", vec![unnamed((*name).clone())]);
            let name = call("json_extract_path_text", vec![unnamed(name)]);
            let value = call(to_json, vec![unnamed((*value).clone())]);
            let lists = [name, value].map(|of| unnamed(array_agg(function, of)));
            Some(call(&format!("${kind}_of_lists"), lists.to_vec()))
        }
        _ => None,
    }
}

/// Translates `array_to_json(array_agg(x))` without an array of `x`, so it also works for CHAR(n).
pub fn json_array(function: &Function) -> Option<Expr> {
    let Expr::Function(aggregate) = argument(function, "array_to_json")? else {
        return None;
    };
    let value = call(
        "to_json",
        vec![unnamed(argument(aggregate, "array_agg")?.clone())],
    );
    let values = array_agg(aggregate, value);
    Some(call("$json_array", vec![unnamed(values)]))
}

/// Returns `array_agg(value)` with the clauses of another aggregate.
fn array_agg(like: &Function, value: Expr) -> Expr {
    let mut function = like.clone();
    function.name = ObjectName::from(vec![Ident::new("array_agg")]);
    if let FunctionArguments::List(list) = &mut function.args {
        list.args = vec![unnamed(value)];
    }
    sort_distinct(&mut function);
    Expr::Function(function)
}

/// Sorts the values of `array_agg(DISTINCT x)` and `string_agg(DISTINCT x, ',')`, as PostgreSQL
/// does.
pub fn sort_distinct(function: &mut Function) {
    let name = function.name.0.last().and_then(|name| name.as_ident());
    if let FunctionArguments::List(list) = &mut function.args
        && list.duplicate_treatment == Some(DuplicateTreatment::Distinct)
        && list.clauses.is_empty()
        && name.is_some_and(|name| matches!(&*names::fold(name), "array_agg" | "string_agg"))
        && let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(value))) = list.args.first()
        // DataFusion refuses to sort by a constant or a subquery.
        && names_column(value)
        && !has_query(value)
    {
        let order = OrderByExpr {
            expr: value.clone(),
            options: OrderByOptions::default(),
            with_fill: None,
        };
        let order = FunctionArgumentClause::OrderBy(vec![order]);
        list.clauses.push(order);
    }
}
