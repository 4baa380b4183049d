//! Plans operators and subscripts of JSON, and whole rows as arguments: `doc -> 'a'`,
//! `doc['a'][0]`, `to_json(t)`.
//! Also plans operators, subscripts and functions of arrays, arguments of enum types, and SUBSTRING
//! and OVERLAY, for which DataFusion has functions that accept only text.
//!
//! DataFusion's planner calls this module before it plans such an expression itself. Afterwards it
//! converts operands to common types, and JSON can no longer be distinguished from text.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::{Column, DFSchema, Result, ScalarValue};
use datafusion::functions_nested::expr_fn::make_array;
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawBinaryExpr, RawFieldAccessExpr, RawScalarExpr,
};
use datafusion::logical_expr::{BinaryExpr, Expr, GetFieldAccess, Operator, ScalarUDF, lit};
use sql_functions::expr_types::ExprTypes;
use sql_functions::postgres::{self, type_name};
use sql_functions::refuse;
use sql_functions::values::{convert, wire_types};
use sqlparser::ast::BinaryOperator;
use types::value::DataType;

use super::comparable::{self, is_text_literal};
use super::time_tz;
use super::{
    arguments, array_calls, arrays, assigned_elements, chars, dimensions, enums, float_results,
    interval_keys, kept_types, missing_functions, numerics, opaque, operands, parameters, rows,
    slots, subscripts, table_rows, text_search,
};
use crate::corrections::syntax::arrays::{WITH_ELEMENT, WITH_SLICE};
use crate::corrections::syntax::case_columns::CASE_COLUMN;
use crate::corrections::syntax::outer_names::{MAKE_ARRAY, MAKE_CELLS};
use crate::corrections::syntax::result_names;
use crate::corrections::syntax::whole_rows::{EXCLUDED, ROW_OF};
use crate::tables::stored_rows::ROW_ID;

/// Operators whose right operand is an array of texts.
const OF_TEXTS: [&str; 5] = ["#>", "#>>", "#-", "?|", "?&"];

/// An extension of DataFusion's planner for operators and subscripts of JSON.
#[derive(Debug)]
pub struct JsonSyntax;

/// The type of an operand, as far as it is known.
enum Operand {
    Json,
    /// A string literal or NULL, whose type follows from the other operand.
    Literal,
    Other(ArrowType),
    /// The operand is invalid. The planner reports the error.
    Unknown,
}

impl Operand {
    fn of(expr: &Expr, schema: &DFSchema) -> Operand {
        if is_json(expr, schema) {
            return Operand::Json;
        }
        match (expr, expr.get_type(schema)) {
            (Expr::Literal(..), Ok(of)) if of.is_string() || of.is_null() => Operand::Literal,
            (_, Ok(of)) => Operand::Other(of),
            (_, Err(_)) => Operand::Unknown,
        }
    }

    fn type_name(&self) -> String {
        match self {
            Operand::Json => "jsonb".to_owned(),
            Operand::Other(of) => type_name(of),
            Operand::Literal | Operand::Unknown => "unknown".to_owned(),
        }
    }
}

/// Returns true if the values of an expression are JSON.
pub fn is_json(expr: &Expr, schema: &DFSchema) -> bool {
    match expr {
        Expr::Alias(alias) => is_json(&alias.expr, schema),
        Expr::Case(case) => {
            let thens = case.when_then_expr.iter().map(|(_, then)| then);
            thens
                .chain(&case.else_expr)
                .any(|result| is_json(result, schema))
        }
        // These calls get their type only when `compared` replaces them.
        Expr::ScalarFunction(call) if OF_VALUES.iter().any(|(of, _)| *of == call.func.name()) => {
            call.args.iter().any(|arg| is_json(arg, schema))
        }
        expr => expr.field(schema).is_ok_and(|field| {
            field.data_type().is_string() && convert::data_type(&field) == DataType::Json
        }),
    }
}

impl ExprPlanner for JsonSyntax {
    fn plan_binary_op(
        &self,
        mut expr: RawBinaryExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawBinaryExpr>> {
        parameters::type_operands(&mut expr, schema);
        if let Some(planned) = time_tz::operator(&mut expr, schema) {
            return Ok(PlannerResult::Planned(planned));
        }
        if let Some(planned) = text_search::operator(&expr.left, &expr.op, &expr.right, schema)? {
            return Ok(PlannerResult::Planned(planned));
        }
        if let Some(planned) = opaque::operator(&expr.left, &expr.op, &expr.right, schema)? {
            return Ok(PlannerResult::Planned(planned));
        }
        // For other types than vectors, this operator is IS NOT DISTINCT FROM.
        if matches!(&expr.op, BinaryOperator::Custom(name) if name == "<=>") {
            expr.op = BinaryOperator::Spaceship;
        }
        let is_of_arrays = matches!(
            expr.op,
            BinaryOperator::AtArrow
                | BinaryOperator::ArrowAt
                | BinaryOperator::PGOverlap
                | BinaryOperator::StringConcat
        );
        if is_of_arrays
            && (expr.op == BinaryOperator::StringConcat
                || !(is_json(&expr.left, schema) || is_json(&expr.right, schema)))
            && let Some(planned) = arrays::operator(&expr.left, &expr.op, &expr.right, schema)?
        {
            return Ok(PlannerResult::Planned(planned));
        }
        let expr = with_null_text(with_number(expr, schema)?, schema);
        let name = match &expr.op {
            BinaryOperator::Arrow => "->",
            BinaryOperator::LongArrow => "->>",
            BinaryOperator::HashArrow => "#>",
            BinaryOperator::HashLongArrow => "#>>",
            BinaryOperator::HashMinus => "#-",
            BinaryOperator::Question => "?",
            BinaryOperator::QuestionAnd => "?&",
            BinaryOperator::QuestionPipe => "?|",
            BinaryOperator::AtArrow | BinaryOperator::ArrowAt => "@>",
            BinaryOperator::AtQuestion => "@?",
            BinaryOperator::AtAt => "@@",
            BinaryOperator::StringConcat => "||",
            BinaryOperator::Minus => "-",
            _ => return Ok(PlannerResult::Original(expr)),
        };
        let (left, right) = (
            Operand::of(&expr.left, schema),
            Operand::of(&expr.right, schema),
        );
        let refused = |why: &str| {
            let (left, right) = (left.type_name(), right.type_name());
            refuse!(
                UndefinedFunction,
                "operator does not exist: {left} {} {right}{why}",
                expr.op
            )
        };
        let is_of_json = match (name, &left, &right) {
            (_, Operand::Unknown, _) | (_, _, Operand::Unknown) => false,
            ("@>" | "||", Operand::Json, Operand::Json | Operand::Literal)
            | ("@>" | "||", Operand::Literal, Operand::Json) => true,
            ("@>", Operand::Json, _) | ("@>", _, Operand::Json) => return refused(""),
            ("@>" | "||", ..) => false,
            ("-", left, _) => matches!(left, Operand::Json),
            ("@?" | "@@", Operand::Json, Operand::Json) => return refused(""),
            (_, Operand::Json, Operand::Other(of))
                if OF_TEXTS.contains(&name) && of.is_string() =>
            {
                return refused("; use an array of texts, such as ARRAY['a', 'b'] or '{a,b}'");
            }
            (_, Operand::Json, _) => true,
            _ => return refused("; cast the left operand to JSON"),
        };
        if !is_of_json {
            return Ok(PlannerResult::Original(expr));
        }
        let RawBinaryExpr { op, left, right } = expr;
        let operands = match op {
            BinaryOperator::ArrowAt => vec![right, left],
            _ => vec![left, right],
        };
        call(name, operands).map(PlannerResult::Planned)
    }

    fn plan_field_access(
        &self,
        expr: RawFieldAccessExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawFieldAccessExpr>> {
        if subscripts::continues(&expr) || !is_json(&expr.expr, schema) {
            let expr = from_one(with_position(expr, schema), schema);
            if let Some(planned) = subscripts::plan(&expr, schema)? {
                return Ok(PlannerResult::Planned(planned));
            }
            return match expr.expr.get_type(schema) {
                Ok(of) if of.is_string() => refuse!(
                    SyntaxError,
                    "cannot subscript type text because it does not support subscripting; cast it \
                     to JSON"
                ),
                _ => Ok(PlannerResult::Original(expr)),
            };
        }
        let step = match expr.field_access {
            GetFieldAccess::NamedStructField { name } => lit(name),
            GetFieldAccess::ListIndex { key } => *key,
            GetFieldAccess::ListRange { .. } => {
                return refuse!(SyntaxError, "jsonb subscript does not support slices");
            }
        };
        call("[]", vec![expr.expr, step]).map(PlannerResult::Planned)
    }

    fn plan_substring(&self, args: Vec<Expr>) -> Result<PlannerResult<Vec<Expr>>> {
        call("substr", args).map(PlannerResult::Planned)
    }

    fn plan_overlay(&self, args: Vec<Expr>) -> Result<PlannerResult<Vec<Expr>>> {
        call("overlay", args).map(PlannerResult::Planned)
    }

    fn plan_array_literal(
        &self,
        exprs: Vec<Expr>,
        schema: &DFSchema,
    ) -> Result<PlannerResult<Vec<Expr>>> {
        let exprs = comparable::of_one_type("ARRAY", exprs, schema)?;
        Ok(match typed_array(&exprs, schema)? {
            Some(array) => PlannerResult::Planned(array),
            None => PlannerResult::Original(exprs),
        })
    }

    fn plan_scalar(
        &self,
        expr: RawScalarExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawScalarExpr>> {
        let RawScalarExpr { func, mut args } = expr;
        slots::arguments(func.name(), &mut args, schema);
        if func.name() == ROW_OF {
            return table_rows::plan_call(&args, schema).map(PlannerResult::Planned);
        }
        if func.name() == CASE_COLUMN && args.len() == 1 {
            return Ok(PlannerResult::Planned(case_column(args.remove(0), schema)));
        }
        if func.name() == WITH_ELEMENT {
            return assigned_elements::plan(&args, schema).map(PlannerResult::Planned);
        }
        if func.name() == WITH_SLICE {
            return assigned_elements::plan_slice(&args, schema).map(PlannerResult::Planned);
        }
        if let Some(planned) = arrays::plan_added(func.name(), &args, schema)? {
            return Ok(PlannerResult::Planned(planned));
        }
        if func.name() == "$json_of_list" && collects_rows(&args, schema) {
            return call("$json_of_rows", args).map(PlannerResult::Planned);
        }
        if func.name() == MAKE_CELLS {
            let cells = comparable::of_one_type("ARRAY", args, schema)?;
            let cells = kept_types::typed(make_array(cells), schema);
            return Ok(PlannerResult::Planned(arrays::for_unnest(cells, schema)));
        }
        if func.name() == MAKE_ARRAY {
            args = comparable::of_one_type("ARRAY", args, schema)?;
            if let Some(array) = typed_array(&args, schema)? {
                return Ok(PlannerResult::Planned(array));
            }
        }
        if let Some(planned) = text_search::plan_call(func.name(), &args, schema)? {
            return Ok(PlannerResult::Planned(planned));
        }
        let call = ScalarFunction::new_udf(func, args);
        // Enclosing expressions must already know that the result of NULLIF is JSON.
        if OF_VALUES.iter().any(|(name, _)| *name == call.func.name())
            && call.args.iter().any(|arg| is_json(arg, schema))
            && call.args.iter().all(|arg| has_only_json(arg, schema))
            && let Some(planned) = compared(&call, schema)?
        {
            return Ok(PlannerResult::Planned(planned));
        }
        if let Some(array) = arrays::plan_variadic(&call, schema)? {
            return Ok(PlannerResult::Planned(array));
        }
        let planned = match enums::plan_call(&call, schema)? {
            Some(planned) => Some(planned),
            None => arrays::plan_quantified(&call, schema)?,
        };
        let planned = match planned {
            Some(planned) => Some(planned),
            None => {
                let name = match call.func.name() {
                    "array_concat" => "array_cat",
                    name => name,
                };
                match array_calls::plan_call(name, &call.args, schema)? {
                    Some(planned) => Some(planned),
                    None => opaque::plan_call(name, &call.args, schema)?,
                }
            }
        };
        if let Some(planned) = planned {
            return Ok(PlannerResult::Planned(planned));
        }
        missing_functions::check(&call.func, &call.args, schema)?;
        let ScalarFunction { func, args } = call;
        let args = dimensions::checked(func.name(), args, schema)?;
        let mut args = enums::with_labels(func.name(), args, schema)?;
        if func.name() == "array_to_string"
            && let Some(array) = args.first_mut()
        {
            *array = arrays::texts(std::mem::take(array), schema)?;
        }
        if func.name() == rows::STRUCT
            && let Some(row) = rows::typed(&args, schema)
        {
            return Ok(PlannerResult::Planned(row));
        }
        let args = json_checked(&func, args, schema)?;
        Ok(PlannerResult::Original(RawScalarExpr { func, args }))
    }
}

/// Converts the rows among the arguments of a function, and checks those that must be JSON.
fn json_checked(func: &ScalarUDF, mut args: Vec<Expr>, schema: &DFSchema) -> Result<Vec<Expr>> {
    if postgres::takes_any_types(func) && !arguments::formats_as_text(func) {
        args = args
            .into_iter()
            .map(|arg| row(arg, schema))
            .collect::<Result<_>>()?;
    }
    for at in postgres::json_arguments(func, &args, schema) {
        let Some(arg) = args.get_mut(at) else {
            continue;
        };
        parameters::set_type(arg, convert::field("", DataType::Json, true));
        if let Operand::Other(of) = Operand::of(arg, schema) {
            let of = type_name(&of);
            return refuse!(
                SyntaxError,
                "argument must be JSON, not type {of}; cast it to JSON"
            );
        }
    }
    Ok(args)
}

/// Returns true for the argument `array_agg(to_json(x))`, which stands for `json_agg(x)`, if `x` is
/// a row or an array.
fn collects_rows(args: &[Expr], schema: &DFSchema) -> bool {
    let collected = match args {
        [Expr::AggregateFunction(list)] => list.params.args.first(),
        [Expr::WindowFunction(list)] => list.params.args.first(),
        _ => None,
    };
    let Some(Expr::ScalarFunction(to_json)) = collected else {
        return false;
    };
    to_json.args.iter().any(|value| {
        matches!(value, Expr::ScalarFunction(row) if row.func.name() == "$row")
            || value.get_type(schema).is_ok_and(|of| of.is_nested())
    })
}

/// Gives a CASE the type JSON, or another type that only metadata names, if its results have it.
fn case_column(mut case: Expr, schema: &DFSchema) -> Expr {
    comparable::type_numbers(&mut case, schema);
    if float_results::mark(&mut case, schema) {
        return case;
    }
    let json = convert::field("", DataType::Json, true);
    let is_typed = is_json(&case, schema)
        && has_only_json(&case, schema)
        && case
            .get_type(schema)
            .is_ok_and(|of| of == *json.data_type());
    match is_typed {
        true => kept_types::as_field(case, json),
        false => chars::typed_if_alike(kept_types::typed(case, schema), schema),
    }
}

/// Returns true if each possible result of an expression is JSON or a literal.
fn has_only_json(expr: &Expr, schema: &DFSchema) -> bool {
    let Expr::Case(case) = expr else {
        return matches!(Operand::of(expr, schema), Operand::Json | Operand::Literal);
    };
    let thens = case.when_then_expr.iter().map(|(_, then)| then);
    let mut results = thens.chain(&case.else_expr);
    results.all(|result| has_only_json(result, schema))
}

/// Returns `ARRAY[elements]`, or `None` if DataFusion can plan it. DataFusion accepts rows with
/// different lengths, and loses the type of elements that are not its own.
fn typed_array(elements: &[Expr], schema: &DFSchema) -> Result<Option<Expr>> {
    if let Some(array) = dimensions::of_rows(elements, schema)? {
        return Ok(Some(array));
    }
    let array = make_array(elements.to_vec());
    let typed = kept_types::typed(array.clone(), schema);
    Ok((typed != array).then_some(typed))
}

/// Converts a string literal that is added to a number, as in `n + '1'`, to the type of the number.
fn with_number(mut expr: RawBinaryExpr, schema: &DFSchema) -> Result<RawBinaryExpr> {
    let calculates = matches!(
        expr.op,
        BinaryOperator::Plus
            | BinaryOperator::Minus
            | BinaryOperator::Multiply
            | BinaryOperator::Divide
            | BinaryOperator::Modulo
            | BinaryOperator::BitwiseAnd
            | BinaryOperator::BitwiseOr
            | BinaryOperator::PGBitwiseXor
            | BinaryOperator::PGBitwiseShiftLeft
            | BinaryOperator::PGBitwiseShiftRight
    );
    let is_number = |expr: &Expr| expr.get_type(schema).is_ok_and(|of| of.is_numeric());
    if calculates && is_text_literal(&expr.left) && is_number(&expr.right) {
        let of = operands::Operand::of(&expr.right, schema);
        expr.left = operands::match_type(expr.left, &of)?;
    } else if calculates && is_text_literal(&expr.right) && is_number(&expr.left) {
        let of = operands::Operand::of(&expr.left, schema);
        expr.right = operands::match_type(expr.right, &of)?;
    }
    Ok(expr)
}

/// Converts an untyped NULL to a text in `id || NULL` and `NULL || NULL`, which DataFusion refuses.
fn with_null_text(mut expr: RawBinaryExpr, schema: &DFSchema) -> RawBinaryExpr {
    let RawBinaryExpr { op, left, right } = &mut expr;
    let is_null = |expr: &Expr| matches!(expr, Expr::Literal(ScalarValue::Null, _));
    let (null, other) = match is_null(left) {
        true => (left, right),
        false => (right, left),
    };
    if *op == BinaryOperator::StringConcat && is_null(null) {
        let other = operands::Operand::of(other, schema);
        if other.is_flat() && !other.is_text() {
            *null = lit(ScalarValue::Utf8(None));
        }
    }
    expr
}

/// Converts the text in `array['2']` to a number. A parameter without a type becomes such a text.
fn with_position(mut expr: RawFieldAccessExpr, schema: &DFSchema) -> RawFieldAccessExpr {
    if let GetFieldAccess::NamedStructField { name } = &expr.field_access
        && let Some(Some(text)) = name.try_as_str()
        && let Ok(position) = text.trim().parse::<i64>()
        && matches!(expr.expr.get_type(schema), Ok(ArrowType::List(_)))
    {
        let key = Box::new(lit(position));
        expr.field_access = GetFieldAccess::ListIndex { key };
    }
    expr
}

/// Adds 1 to the subscript of a vector, such as an `int2vector`, because the subscripts of vectors
/// begin with 0 in PostgreSQL.
fn from_one(mut expr: RawFieldAccessExpr, schema: &DFSchema) -> RawFieldAccessExpr {
    let field = expr.expr.field(schema);
    if let GetFieldAccess::ListIndex { key } = &mut expr.field_access
        && field.is_ok_and(|field| wire_types::starts_at_zero(&field))
    {
        **key = Expr::clone(key) + lit(1_i64);
    }
    expr
}

/// Returns `left op right` for two values of JSON, where `op` compares them. Returns `None` if
/// neither operand is JSON.
///
/// # Errors
/// Returns an error if only one operand is JSON, and the other is not a string literal.
pub fn comparison(
    left: &Expr,
    op: Operator,
    right: &Expr,
    schema: &DFSchema,
) -> Result<Option<Expr>> {
    let (of_left, of_right) = (Operand::of(left, schema), Operand::of(right, schema));
    match (&of_left, &of_right) {
        (Operand::Json, Operand::Json | Operand::Literal) | (Operand::Literal, Operand::Json) => {}
        (Operand::Json, Operand::Other(_)) | (Operand::Other(_), Operand::Json) => {
            let (left, right) = (of_left.type_name(), of_right.type_name());
            return refuse!(
                UndefinedFunction,
                "operator does not exist: {left} {op} {right}"
            );
        }
        _ => return Ok(None),
    }
    let key = |of: &Expr| json_key(of.clone()).map(Box::new);
    let (left, right) = (key(left)?, key(right)?);
    Ok(Some(Expr::BinaryExpr(BinaryExpr { left, op, right })))
}

/// Returns a text with the same order as the JSON value of an expression.
pub fn json_key(of: Expr) -> Result<Expr> {
    call("$json_key", vec![of])
}

/// Returns the key by which JSON, a NUMERIC or an interval is sorted. Other expressions stay
/// unchanged.
pub fn sort_key(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    comparable::check_order([&expr], schema)?;
    if interval_keys::is_interval(&expr, schema) {
        return interval_keys::key(expr);
    }
    if numerics::is_numeric(&expr, schema) {
        return numerics::key(expr);
    }
    match is_json(&expr, schema) {
        true => json_key(expr),
        false => Ok(expr),
    }
}

/// Returns the keys of an expression and of the values that are compared with it, if one of them is
/// JSON, a NUMERIC or an interval. Dates next to a timestamp become timestamps. Otherwise they stay
/// unchanged.
///
/// # Errors
/// Returns an error if only some of them are JSON, and the others are not string literals.
pub fn sort_keys(expr: Expr, values: Vec<Expr>, schema: &DFSchema) -> Result<(Expr, Vec<Expr>)> {
    let mut all = std::iter::once(&expr).chain(&values);
    if !all.any(|of| is_json(of, schema)) {
        return match numerics::keys(&expr, &values, schema)? {
            Some(keys) => Ok(keys),
            None => {
                let (expr, values) = comparable::for_comparison(expr, values, schema);
                interval_keys::keys(expr, values, schema)
            }
        };
    }
    let key = |of: Expr| match Operand::of(&of, schema) {
        Operand::Other(other) => {
            let other = type_name(&other);
            refuse!(
                UndefinedFunction,
                "operator does not exist: jsonb = {other}"
            )
        }
        _ => json_key(of),
    };
    let values = values.into_iter().map(key).collect::<Result<_>>()?;
    Ok((key(expr)?, values))
}

/// Functions that compare their arguments, and the names of our functions that do this for JSON.
const OF_VALUES: [(&str, &str); 3] = [
    ("nullif", "$json_nullif"),
    ("greatest", "$json_greatest"),
    ("least", "$json_least"),
];

/// Returns the call of a function that compares its arguments, if one of them is JSON or NUMERIC.
/// Returns `None` for other calls.
///
/// # Errors
/// Returns an error if another argument is neither JSON nor a string literal.
pub fn compared(function: &ScalarFunction, schema: &DFSchema) -> Result<Option<Expr>> {
    let (name, args) = (function.func.name(), &function.args);
    let Some((_, replaced)) = OF_VALUES.iter().find(|(known, _)| *known == name) else {
        return Ok(None);
    };
    if !args.iter().any(|arg| is_json(arg, schema)) {
        return numerics::compared(function, schema);
    }
    for arg in args {
        if let Operand::Other(other) = Operand::of(arg, schema) {
            let (name, other) = (name.to_ascii_uppercase(), type_name(&other));
            return refuse!(
                TypeMismatch,
                "{name} types jsonb and {other} cannot be matched"
            );
        }
    }
    // Only JSONB can be compared, so a string literal has this type.
    let typed = args.iter().map(|arg| match is_text_literal(arg) {
        true => call("to_jsonb", vec![call("$json", vec![arg.clone()])?]),
        false => Ok(arg.clone()),
    });
    call(replaced, typed.collect::<Result<_>>()?).map(Some)
}

/// Calls one of our functions by its name.
///
/// # Errors
/// If there is no such function.
pub fn call(name: &str, args: Vec<Expr>) -> Result<Expr> {
    match postgres::function(name, None) {
        Some(function) => Ok(Expr::ScalarFunction(ScalarFunction::new_udf(
            Arc::new(function),
            args,
        ))),
        None => refuse!(UndefinedFunction, "operator {name} does not exist"),
    }
}

/// Replaces the name of a table, which stands for a whole row, with a JSON object of its columns.
fn row(arg: Expr, schema: &DFSchema) -> Result<Expr> {
    if let Some(columns) = table_rows::columns(&arg)
        && !table_rows::needs_first(&arg)
    {
        return call("$row", columns.to_vec());
    }
    let name = match &arg {
        Expr::Column(Column {
            relation: None,
            name,
            ..
        }) if schema.fields_with_unqualified_name(name).is_empty() => name,
        _ => return Ok(arg),
    };
    let columns = columns_of(name, schema);
    match columns.is_empty() {
        true => Ok(arg),
        false => call("$row", columns),
    }
}

/// Returns the columns of a table as alternating names and values: name, value, name, value and so
/// on. Returns nothing if the table is not in the schema.
pub fn columns_of(table: &str, schema: &DFSchema) -> Vec<Expr> {
    let columns = schema.iter().filter_map(|(relation, field)| {
        let name = match relation {
            Some(relation) if relation.table() == table => field.name().as_str(),
            // In ON CONFLICT DO UPDATE, the new row's columns have names such as `excluded.id`.
            None if table == EXCLUDED => field.name().strip_prefix(EXCLUDED)?.strip_prefix('.')?,
            _ => return None,
        };
        let column = Expr::Column(Column::from((relation, field)));
        (name != ROW_ID && name != sql_syntax::names::NO_COLUMNS)
            .then(|| [lit(result_names::shown(name)), column])
    });
    columns.flatten().collect()
}
