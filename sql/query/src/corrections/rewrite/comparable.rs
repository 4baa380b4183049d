//! Checks that types can be compared. DataFusion would convert text to numbers or numbers to text,
//! and find other rows than PostgreSQL: the text '007' does not equal 7.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::{DFSchema, Result, ScalarValue, internal_err, not_impl_err};
use datafusion::logical_expr::expr::{Cast, ScalarFunction, WindowFunction};
use datafusion::logical_expr::type_coercion::binary::binary_numeric_coercion;
use datafusion::logical_expr::{Expr, LogicalPlan, lit};
use sql_functions::expr_types::ExprTypes;
use sql_functions::postgres::type_name;
use sql_functions::refuse;
use sql_functions::values::composites::{has_plain_equality, has_row_type};
use sql_functions::values::{convert, enums, lists, numerics};
use sql_syntax::names::OF_ONE_TYPE;
use types::ids::TypeId;
use types::opaque::OpaqueType;
use types::value::DataType;

use super::operands::{self, Operand};
use super::{arrays, chars, conversion, enum_arrays, rows};
use crate::pg_catalog;
use crate::select::exact_types;

/// Types of the same kind can be compared with each other.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Number,
    Text,
    Boolean,
    Instant,
    Time,
    Interval,
    Bytes,
    Enum,
    Json,
}

/// Returns the kind of a type. Returns None if the type can be compared with any other, because it
/// is unknown or DataFusion checks it.
fn kind(arrow: &ArrowType) -> Option<Kind> {
    Some(match arrow {
        ArrowType::Boolean => Kind::Boolean,
        label if enums::is_enum(label) => Kind::Enum,
        ArrowType::Timestamp(..) | ArrowType::Date32 | ArrowType::Date64 => Kind::Instant,
        ArrowType::Time32(_) | ArrowType::Time64(_) => Kind::Time,
        ArrowType::Interval(_) | ArrowType::Duration(_) => Kind::Interval,
        number if number.is_numeric() || numerics::is_numeric(number) => Kind::Number,
        text if text.is_string() => Kind::Text,
        bytes if bytes.is_binary() => Kind::Bytes,
        _ => return None,
    })
}

/// Same as [`kind`], but distinguishes JSON from text.
fn kind_of(field: &Field) -> Option<Kind> {
    match is_json(field) {
        true => Some(Kind::Json),
        false => kind(field.data_type()),
    }
}

/// Returns true if values of both types cannot be compared, and cannot be in one column.
fn are_different(left: &Field, right: &Field) -> bool {
    let (of_left, of_right) = (left.data_type(), right.data_type());
    if has_row_type(of_left) || has_row_type(of_right) {
        return of_left != of_right && !of_left.is_null() && !of_right.is_null();
    }
    if have_other_dimensions(left, right) {
        return true;
    }
    match (kind_of(left), kind_of(right)) {
        (Some(Kind::Enum), Some(Kind::Enum)) => {
            let types = (named_type(left), named_type(right));
            matches!(types, (Some(left), Some(right)) if left != right)
        }
        (Some(left), Some(right)) => left != right,
        _ => false,
    }
}

/// Returns true for arrays with different numbers of dimensions, which have the same type in
/// PostgreSQL. An empty array without a type can be next to any other.
fn have_other_dimensions(left: &Field, right: &Field) -> bool {
    let ((left, of_left), (right, of_right)) = (lists::innermost(left), lists::innermost(right));
    let is_typed = !left.data_type().is_null() && !right.data_type().is_null();
    of_left != of_right && of_left > 0 && of_right > 0 && is_typed
}

/// Returns the enum type or the type of [`types::opaque`] that the metadata of a field names.
fn named_type(field: &Field) -> Option<(Option<TypeId>, Option<OpaqueType>)> {
    match enums::of(field) {
        Some(of) => Some((Some(of.id), None)),
        None => convert::opaque_type(field).map(|of| (None, Some(of))),
    }
}

fn is_json(field: &Field) -> bool {
    field.data_type().is_string() && convert::data_type(field) == DataType::Json
}

/// Returns PostgreSQL's name of a field's type, for errors.
pub fn name_of(field: &Field) -> String {
    match (enums::of(field), convert::opaque_type(field)) {
        (Some(of), _) => of.name,
        (None, Some(of)) => of.definition().postgres.to_owned(),
        (None, None) if is_json(field) => "jsonb".to_owned(),
        (None, None) => type_name(field.data_type()),
    }
}

/// Checks that the types of two fields can be compared.
///
/// # Errors
/// PostgreSQL's: `operator does not exist: text = integer`.
pub fn check(left: &Field, op: &str, right: &Field) -> Result<()> {
    // Arrow would sort NULL fields first, and would find 1.5 different from 1.50.
    let is_ordered = matches!(op, "<" | "<=" | ">" | ">=");
    if has_row_type(left.data_type()) && (is_ordered || !has_plain_equality(left)) {
        let of = name_of(left);
        return not_impl_err!("operator {op} for type {of}; compare the fields");
    }
    if !are_different(left, right) {
        return Ok(());
    }
    if have_other_dimensions(left, right) {
        return not_impl_err!("operator {op} for arrays with different numbers of dimensions");
    }
    let is_typed = has_row_type(left.data_type()) || has_row_type(right.data_type());
    let (left, right) = (name_of(left), name_of(right));
    if is_typed && (left == "record" || right == "record") {
        return not_impl_err!("operator {op} for {left} and {right}; cast both rows to one type");
    }
    refuse!(
        UndefinedFunction,
        "operator does not exist: {left} {op} {right}; cast one of them to the type of the other"
    )
}

/// Refuses to sort values of a composite type, because Arrow would put NULL fields first.
///
/// # Errors
/// If one of the keys has such a type.
pub fn check_order<'a>(keys: impl IntoIterator<Item = &'a Expr>, schema: &DFSchema) -> Result<()> {
    let is_row = |key: &Expr| key.get_type(schema).is_ok_and(|of| has_row_type(&of));
    match keys.into_iter().any(is_row) {
        true => not_impl_err!("sorting by a composite type; sort by its fields"),
        false => Ok(()),
    }
}

/// Returns true for a string literal, which takes the type of the value that it is compared with.
pub fn is_text_literal(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(literal, _) => literal.try_as_str().is_some(),
        _ => false,
    }
}

/// Checks that two operands can be compared; see [`check`].
pub fn check_operands(expr: &Expr, op: &str, item: &Expr, schema: &DFSchema) -> Result<()> {
    if is_text_literal(expr) || is_text_literal(item) {
        return Ok(());
    }
    match (expr.field(schema), item.field(schema)) {
        (Ok(left), Ok(right)) => check(&left, op, &right),
        // The planner reports what is wrong with the operand.
        _ => Ok(()),
    }
}

/// Checks that both operands of LIKE, or of another operator that searches text, are text.
pub fn check_texts(text: &Expr, op: &str, pattern: &Expr, schema: &DFSchema) -> Result<()> {
    for operand in [text, pattern] {
        match operand.field(schema) {
            Ok(of)
                if of.data_type().is_nested()
                    || kind(of.data_type()).is_some_and(|kind| kind != Kind::Text) =>
            {
                return refuse!(
                    UndefinedFunction,
                    "operator does not exist: {} {op}",
                    name_of(&of)
                );
            }
            _ => {}
        }
    }
    Ok(())
}

/// Checks the columns that a join compares; see [`check`].
pub fn check_join(node: &LogicalPlan) -> Result<()> {
    let LogicalPlan::Join(join) = node else {
        return Ok(());
    };
    let (left, right) = (join.left.schema(), join.right.schema());
    join.on
        .iter()
        .try_for_each(|(a, b)| match (a.field(left), b.field(right)) {
            (Ok(a), Ok(b)) => check(&a, "=", &b),
            _ => Ok(()),
        })
}

/// Returns an error if a column of UNION, INTERSECT or EXCEPT combines different types, such as
/// text and integer.
///
/// # Errors
/// PostgreSQL's: `UNION types integer and text cannot be matched`.
pub fn check_columns(what: &str, first: &DFSchema, other: &DFSchema) -> Result<()> {
    for (left, right) in first.fields().iter().zip(other.fields()) {
        if are_different(left, right) {
            return unmatched(what, left, right);
        }
        if enum_arrays::is_next_to_texts(left, right) || enum_arrays::is_next_to_texts(right, left)
        {
            return refuse!(
                CannotCast,
                "{what} could not convert type text[] to an array of an enum type"
            );
        }
        rows::check_alike(what, left, right)?;
    }
    Ok(())
}

fn unmatched<T>(what: &str, left: &Field, right: &Field) -> Result<T> {
    if have_other_dimensions(left, right) {
        return not_impl_err!("{what} of arrays with different numbers of dimensions");
    }
    let are_enums = [left, right]
        .map(|field| enums::is_enum(field.data_type()) && convert::opaque_type(field).is_none());
    let (left, right) = (name_of(left), name_of(right));
    match are_enums {
        [true, true] => refuse!(
            CannotCast,
            "{what} could not convert type {right} to {left}"
        ),
        _ => refuse!(
            TypeMismatch,
            "{what} types {left} and {right} cannot be matched"
        ),
    }
}

/// Returns an error if an operand of `what`, such as AND, is not boolean.
///
/// # Errors
/// PostgreSQL's: `argument of AND must be type boolean, not type integer`.
pub fn check_condition(what: &str, expr: &Expr, schema: &DFSchema) -> Result<()> {
    match expr.get_type(schema) {
        Ok(ArrowType::Boolean | ArrowType::Null) | Err(_) => Ok(()),
        Ok(of) => refuse!(
            TypeMismatch,
            "argument of {what} must be type boolean, not type {}",
            type_name(&of)
        ),
    }
}

/// Checks the FILTER of an aggregate; see [`check_condition`].
pub fn check_filter(filter: Option<&Expr>, schema: &DFSchema) -> Result<()> {
    match filter {
        Some(filter) if !is_text_literal(filter) => check_condition("FILTER", filter, schema),
        _ => Ok(()),
    }
}

/// Checks the arguments of a function that compares them or converts them to one type.
///
/// # Errors
/// The errors of [`of_one_type`] and [`check`].
pub fn check_arguments(mut call: ScalarFunction, schema: &DFSchema) -> Result<ScalarFunction> {
    let name = call.func.name();
    if matches!(name, "nullif" | "greatest" | "least") {
        check_rows(name, &call.args, schema)?;
    }
    if let ("nullif", [first, second]) = (name, call.args.as_slice()) {
        check_operands(first, "=", second, schema)?;
        let (of_first, of_second) = (Operand::of(first, schema), Operand::of(second, schema));
        if is_text_literal(second) || of_first.is_real() {
            call.args[1] = operands::compared_with(second.clone(), &of_first, schema)?;
        } else if is_text_literal(first) {
            call.args[0] = operands::match_type(first.clone(), &of_second)?;
        } else if of_first.is_float() || of_second.is_float() {
            let (first, second) = for_comparison(first.clone(), vec![second.clone()], schema);
            call.args = std::iter::once(first).chain(second).collect();
        }
        return Ok(call);
    }
    if matches!(name, "greatest" | "least") {
        check_order(&call.args, schema)?;
    }
    if OF_ONE_TYPE.contains(&name) {
        let name = name.to_ascii_uppercase();
        call.args = of_one_type(&name, call.args, schema)?;
    }
    Ok(call)
}

/// Refuses rows as arguments of NULLIF, GREATEST and LEAST if Arrow would compare them wrongly. It
/// sorts NULL fields first, and finds 1.5 different from 1.50.
fn check_rows(function: &str, args: &[Expr], schema: &DFSchema) -> Result<()> {
    let mut fields = args.iter().filter_map(|arg| arg.field(schema).ok());
    let is_refused = |row: FieldRef| {
        matches!(row.data_type(), ArrowType::Struct(_))
            && (function != "nullif" || !has_plain_equality(&row))
    };
    match fields.any(is_refused) {
        true => not_impl_err!("{function} of these rows; compare them in a CASE"),
        false => Ok(()),
    }
}

/// Converts the value and the default of LAG and LEAD to one type. DataFusion would convert the
/// default to the type of the value, so that `lag(n, 1, 2.5)` would return 2 for an INT.
///
/// # Errors
/// The errors of [`of_one_type`].
pub fn check_window(mut call: WindowFunction, schema: &DFSchema) -> Result<WindowFunction> {
    check_filter(call.params.filter.as_deref(), schema)?;
    check_order(call.params.order_by.iter().map(|key| &key.expr), schema)?;
    let name = call.fun.name().to_ascii_uppercase();
    let ("LAG" | "LEAD", [value, _, default]) = (name.as_str(), call.params.args.as_slice()) else {
        return Ok(call);
    };
    let results = vec![value.clone(), default.clone()];
    let mut results = of_one_type(&name, results, schema)?.into_iter();
    let (Some(value), Some(default)) = (results.next(), results.next()) else {
        return internal_err!("{name} takes exactly a value and a default");
    };
    let of = value.get_type(schema)?;
    let common = binary_numeric_coercion(&of, &default.get_type(schema)?);
    call.params.args[0] = match common.filter(|common| *common != of) {
        Some(common) => Expr::Cast(Cast::new(Box::new(value), common)),
        None => value,
    };
    call.params.args[2] = default;
    Ok(call)
}

/// Converts DECIMALs to NUMERIC if the numbers have different scales. As a DECIMAL, 0 would become
/// 0.00 next to a DECIMAL(10, 2). Values stay unchanged if some of them are no exact numbers.
pub fn keep_digits(exprs: Vec<Expr>, schema: &DFSchema) -> Vec<Expr> {
    let types = exprs.iter().map(|expr| expr.get_type(schema));
    let types: Vec<ArrowType> = types.map(|of| of.unwrap_or(ArrowType::Null)).collect();
    if !have_different_scales(&types) {
        return exprs;
    }
    let values = exprs.into_iter().zip(types);
    let values = values.map(|(expr, of)| match of.is_decimal() {
        true => conversion::to_type(expr, DataType::Numeric(None)),
        false => expr,
    });
    values.collect()
}

/// Converts string literals next to a DECIMAL to numbers with the digits that they are written
/// with. Nothing changes if there are also NUMERICs or floating-point numbers.
fn with_decimal_literals(exprs: Vec<Expr>, schema: &DFSchema) -> Result<Vec<Expr>> {
    if !exprs.iter().any(is_text_literal) {
        return Ok(exprs);
    }
    let typed = exprs.iter().filter(|expr| !is_text_literal(expr));
    let typed: Vec<Operand> = typed.map(|expr| Operand::of(expr, schema)).collect();
    let are_exact = typed.iter().all(|of| of.is_decimal() || of.is_whole());
    match typed.iter().find(|of| are_exact && of.is_decimal()) {
        Some(of) => exprs
            .into_iter()
            .map(|expr| match is_text_literal(&expr) {
                true => operands::match_type(expr, of),
                false => Ok(expr),
            })
            .collect(),
        None => Ok(exprs),
    }
}

/// Returns true if all types are DECIMALs and integers, and a value would have to change its scale
/// to get the type of another one.
pub fn have_different_scales<'a>(types: impl IntoIterator<Item = &'a ArrowType>) -> bool {
    let mut scales = BTreeSet::new();
    for of in types {
        match of {
            ArrowType::Decimal128(_, scale) => scales.insert(*scale),
            of if of.is_integer() => scales.insert(0),
            of if of.is_null() => continue,
            _ => return false,
        };
    }
    scales.len() > 1
}

/// Converts the possible results of an expression such as CASE, whose name is `what`, to one type.
/// A string literal gets the type of the other results.
///
/// # Errors
/// PostgreSQL's for different types: `CASE types text and integer cannot be matched`.
/// `TYPE_MISMATCH` if a string literal cannot be converted.
pub fn of_one_type(what: &str, exprs: Vec<Expr>, schema: &DFSchema) -> Result<Vec<Expr>> {
    let shown = exprs.into_iter().map(|expr| {
        let name = pg_catalog::shown(&expr, schema)?;
        Ok(name.unwrap_or(expr))
    });
    let exprs = chars::of_one_type(what, shown.collect::<Result<_>>()?, schema)?;
    let exprs = keep_digits(with_decimal_literals(exprs, schema)?, schema);
    let exprs = enum_arrays::of_one_type(arrays::with_numerics(exprs, schema)?, schema)?;
    let field_of = |expr: &Expr| {
        let field = expr.field(schema).ok()?;
        (!field.data_type().is_null()).then_some(field)
    };
    let is_numeric =
        |expr: &Expr| field_of(expr).is_some_and(|of| numerics::is_numeric(of.data_type()));
    let is_known = |expr: &&Expr| !is_text_literal(expr) && field_of(expr).is_some();
    // Prefer a NUMERIC, because the other numbers are converted to it.
    let known = exprs.iter().find(|expr| is_numeric(expr));
    let known = known.or_else(|| exprs.iter().find(is_known));
    let Some(known) = known.cloned() else {
        return Ok(exprs);
    };
    let has_numeric = is_numeric(&known);
    let typed = exprs.iter().filter(is_known);
    let widest = typed.filter(|expr| type_rank(expr, schema) > type_rank(&known, schema));
    let widest = widest.max_by_key(|expr| type_rank(expr, schema));
    let of = Operand::of(widest.unwrap_or(&known), schema);
    let wanted = field_of(&known);
    let is_plain_json = wanted.as_deref().map(convert::data_type) == Some(DataType::Json)
        && exact_types::of_expr(&known, schema).is_some_and(|of| of.fields.is_empty());
    let fields: Vec<FieldRef> = exprs.iter().filter_map(field_of).collect();
    let is_row = |field: &FieldRef| lists::innermost(field).0.data_type().is_nested();
    let exprs = match fields.iter().any(is_row) {
        true => rows::of_one_type(what, exprs, schema)?,
        false => exprs,
    };
    let is_float = fields.iter().any(|field| field.data_type().is_floating());
    let is_double = fields
        .iter()
        .any(|field| *field.data_type() == ArrowType::Float64);
    let has_numeric = has_numeric && !is_float;
    let is_exact = |of: &ArrowType| of.is_decimal() || numerics::is_numeric(of);
    let time = common_time(fields.iter().map(|field| field.data_type()));
    let typed = exprs.into_iter().map(|expr| {
        let is_literal = is_text_literal(&expr);
        let expr = match is_literal {
            true if is_plain_json => operands::as_plain_json(expr)?,
            true => operands::match_type(expr, &of)?,
            false => expr,
        };
        match (&wanted, field_of(&expr)) {
            (Some(wanted), Some(given)) if !is_literal && are_different(wanted, &given) => {
                unmatched(what, wanted, &given)
            }
            (_, Some(given)) if is_float && is_exact(given.data_type()) => Ok(match is_double {
                true => conversion::to_double(expr),
                false => conversion::to_type(expr, DataType::Float),
            }),
            (_, Some(given)) if has_numeric && given.data_type().is_numeric() => {
                Ok(conversion::to_type(expr, DataType::Numeric(None)))
            }
            (_, Some(given)) => match time {
                Some(time) => to_time(expr, given.data_type(), time, schema),
                None => Ok(expr),
            },
            // DataFusion finds no common type for an untyped NULL and a NUMERIC.
            (_, None) if has_numeric && is_null(&expr) => Ok(lit(ScalarValue::BinaryView(None))),
            // The same is true for a BYTEA and for values of an enum type.
            (Some(wanted), None) if wanted.data_type().is_binary() && is_null(&expr) => {
                ScalarValue::try_from(wanted.data_type()).map(lit)
            }
            _ => Ok(expr),
        }
    });
    typed.collect()
}

/// Converts the string literals among the results of a CASE to numbers if another result is one.
/// The planner would take the CASE for a text, and find no function such as `sum` for it.
pub fn type_numbers(expr: &mut Expr, schema: &DFSchema) {
    let Expr::Case(case) = expr else {
        return;
    };
    let thens = case.when_then_expr.iter_mut().map(|(_, then)| &mut **then);
    let mut results: Vec<&mut Expr> = thens.chain(case.else_expr.as_deref_mut()).collect();
    for result in &mut results {
        type_numbers(result, schema);
    }
    let (literals, others): (Vec<_>, Vec<_>) =
        results.into_iter().partition(|of| is_text_literal(of));
    if literals.is_empty() {
        return;
    }
    let is_number = |of: ArrowType| of.is_numeric() || numerics::is_numeric(&of);
    let numbers = others
        .iter()
        .filter(|of| of.get_type(schema).is_ok_and(is_number));
    let Some(widest) = numbers.max_by_key(|of| type_rank(of, schema)) else {
        return;
    };
    let of = Operand::of(widest, schema);
    // The planner takes `ratio * 2` for a REAL, but it becomes a DOUBLE.
    if of.is_real() && !others.iter().all(|of| matches!(of, Expr::Column(_))) {
        return;
    }
    for literal in literals {
        // The other results may still change their types, so [`of_one_type`] reports the errors.
        if let Ok(number) = operands::match_type(literal.clone(), &of) {
            *literal = number;
        }
    }
}

/// Returns the rank of an expression's type among numbers, or among dates and timestamps.
/// PostgreSQL converts mixed values, and the string literals next to them, to the highest type.
fn type_rank(expr: &Expr, schema: &DFSchema) -> u8 {
    match expr.get_type(schema).unwrap_or(ArrowType::Null) {
        ArrowType::Float64 => 6,
        ArrowType::Float32 => 5,
        of if numerics::is_numeric(&of) => 4,
        of if of.is_decimal() => 3,
        of if of == ArrowType::Int64 || convert::is_instant(&of) => 2,
        ArrowType::Int32 | ArrowType::Timestamp(..) => 1,
        _ => 0,
    }
}

fn is_null(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(literal, _) if literal.is_null())
}

/// Returns the type to which times are converted if one of them is a TIMESTAMP or DATETIME.
/// DataFusion would choose the type of the first time, or a timestamp of another precision.
pub fn common_time<'a>(types: impl IntoIterator<Item = &'a ArrowType>) -> Option<DataType> {
    let mut found = None;
    for of in types {
        match of {
            instant if convert::is_instant(instant) => return Some(DataType::DateTime),
            ArrowType::Timestamp(..) => found = Some(DataType::Timestamp),
            _ => {}
        }
    }
    found
}

/// Converts values that are compared with each other. Dates next to a timestamp become timestamps;
/// see [`operands::as_time`]. DECIMALs next to a REAL or DOUBLE become DOUBLEs, because DataFusion
/// would round both to 15 decimal places.
pub fn for_comparison(expr: Expr, values: Vec<Expr>, schema: &DFSchema) -> (Expr, Vec<Expr>) {
    // The planner reports what is wrong with an invalid expression.
    let type_of = |expr: &Expr| expr.get_type(schema).unwrap_or(ArrowType::Null);
    let of_expr = type_of(&expr);
    let types: Vec<ArrowType> = values.iter().map(type_of).collect();
    let all = || types.iter().chain([&of_expr]);
    let (time, has_float) = (common_time(all()), all().any(ArrowType::is_floating));
    let converted = |value, of: &ArrowType| match has_float && of.is_decimal() {
        true => conversion::to_double(value),
        false => operands::as_time(value, Some(of), time),
    };
    let values = values.into_iter().zip(&types);
    let values = values.map(|(value, of)| converted(value, of)).collect();
    (converted(expr, &of_expr), values)
}

/// Converts a date or time of type `given` to the type that [`common_time`] has returned. Other
/// values stay unchanged.
///
/// # Errors
/// Returns DataFusion's errors for an invalid expression.
pub fn to_time(expr: Expr, given: &ArrowType, time: DataType, schema: &DFSchema) -> Result<Expr> {
    let is_time = matches!(given, ArrowType::Timestamp(..) | ArrowType::Date32);
    if !is_time || *given == convert::arrow_type(time) {
        return Ok(expr);
    }
    let to = Arc::new(convert::field("", time, true));
    conversion::conversion(expr, &to, false, schema)
}
