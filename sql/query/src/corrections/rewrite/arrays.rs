//! Plans operators and functions of arrays with PostgreSQL's rules. DataFusion's functions treat
//! NULL elements, positions outside of an array and several dimensions differently.
//!
//! The types of all operands are determined when a call is planned: literals such as `'{1,2}'`
//! become arrays, and elements get the type of the array next to them. [`array_functions`] has the
//! functions.

use std::cmp::Ordering;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::{DFSchema, Result, ScalarValue, internal_err, not_impl_err};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::planner::RawBinaryExpr;
use datafusion::logical_expr::{
    BinaryExpr, ColumnarValue, Expr, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF,
    ScalarUDFImpl, Signature, Volatility,
};
use sql_catalog::work;
use sql_functions::bounded;
use sql_functions::expr_types::ExprTypes;
use sql_functions::function_named;
use sql_functions::lists::array_functions::{
    FUNCTIONS, OF_ONE_DIMENSION, Of, SLICE, SLICES, elements, key,
};
use sql_functions::postgres::{Growth, external, type_name};
use sql_functions::refuse;
use sql_functions::values::{convert, dimensions as shape, lists, wire_types};
use sqlparser::ast::BinaryOperator;
use types::value::{DataType, ElementType, Value};

use super::comparable::is_text_literal;
use super::conversion::{conversion, normalized};
use super::enum_arrays::{self, Labels};
use super::{dimensions, kept_types, parameters, whole_literals};
use crate::corrections::syntax::arrays::{ARRAY_CAST, CELL_CAST, VALUES};

/// Returns the type of the elements of an array.
fn element_of(expr: &Expr, schema: &DFSchema) -> Option<ElementType> {
    let field = expr.field(schema).ok()?;
    lists::element_of(&field)
}

/// Returns true if the values of an expression are arrays.
pub fn is_array(expr: &Expr, schema: &DFSchema) -> bool {
    element_of(expr, schema).is_some()
}

/// Gives numbers and parameters in an operand the types that they have in PostgreSQL.
fn narrow(expr: &Expr, schema: &DFSchema) -> Result<Expr> {
    // Skip planned calls, whose operands already have these types. Otherwise each operator in a
    // long `a || b || c …` would visit all earlier operands again.
    if planned(expr).is_some() {
        return Ok(expr.clone());
    }
    whole_literals::typed(parameters::typed(expr.clone(), schema)?)
}

/// Returns the type to which the values in the operands are converted, or `None` if no operand is
/// an array.
fn common(args: &[Expr], schema: &DFSchema) -> Option<ElementType> {
    let mut arrays = args.iter().filter_map(|arg| element_of(arg, schema));
    let first = arrays.next()?.innermost();
    let others = arrays.map(ElementType::innermost);
    // The digits of an array of DECIMAL do not limit those of a string literal.
    let first = match first {
        DataType::Decimal { .. } if args.iter().any(is_text_literal) => DataType::Numeric(None),
        other => other,
    };
    let flat = args.iter().filter_map(|arg| match arg {
        arg if element_of(arg, schema).is_some() => None,
        // A string literal takes the type of the array, and so does a number next to REALs.
        Expr::Literal(value, _) if !is_number(value) || first == DataType::Float => None,
        arg => {
            let field = arg.field(schema).ok()?;
            Some(convert::data_type(&field))
        }
    });
    let of = others.chain(flat).fold(first, wider);
    ElementType::try_from(of).ok()
}

/// Returns the type for values of both types, if these are numeric types, or a date and a
/// timestamp. Otherwise returns `a`, which is the type of the array, unless this is a text and `b`
/// a type of [`types::opaque`].
fn wider(a: DataType, b: DataType) -> DataType {
    match () {
        // A DATE would lose the time of day.
        () if a == DataType::Date && matches!(b, DataType::Timestamp | DataType::DateTime) => b,
        // The results of functions such as `coalesce` can lose the type of their elements.
        () if a == DataType::Text && matches!(b, DataType::Opaque(_)) => b,
        () if a == b || !a.is_numeric() || !b.is_numeric() => a,
        () if a.is_whole() && b.is_whole() => match (a, b) {
            (DataType::BigInt, _) | (_, DataType::BigInt) => DataType::BigInt,
            _ => DataType::Int,
        },
        () if [a, b]
            .iter()
            .any(|of| matches!(of, DataType::Float | DataType::Double)) =>
        {
            DataType::Double
        }
        // In a DECIMAL, all numbers would have the same scale.
        () => DataType::Numeric(None),
    }
}

/// Converts arrays that need one type, such as the rows of `ARRAY[[1, 2], [1.50, 2.5]]`, to arrays
/// of NUMERIC if their elements are different exact numbers. DataFusion finds no common type for
/// NUMERIC and other numbers, and would change the digits of DECIMALs.
///
/// # Errors
/// If an array cannot be converted.
pub fn with_numerics(rows: Vec<Expr>, schema: &DFSchema) -> Result<Vec<Expr>> {
    let element = common(&rows, schema);
    let Some(element) = element.filter(|of| DataType::from(*of) == DataType::Numeric(None)) else {
        return Ok(rows);
    };
    // A literal such as `'{}'` gets the dimensions of the other arrays.
    let first = rows.iter().find_map(|row| element_of(row, schema));
    let of_literals = element.with_dimensions(first.map_or(1, ElementType::dimensions));
    let converted = rows.into_iter().map(|row| {
        let of = if is_text_literal(&row) {
            of_literals
        } else {
            element
        };
        conversion(row, &Arc::new(lists::field("", of, true)), false, schema)
    });
    converted.collect()
}

/// Does the same as [`with_numerics`] for the operands of a comparison.
///
/// # Errors
/// If an array cannot be converted.
pub fn compare_as_numerics(comparison: &mut RawBinaryExpr, schema: &DFSchema) -> Result<()> {
    let RawBinaryExpr { left, right, .. } = comparison;
    let may_be_array = |of: &Expr| is_text_literal(of) || is_array(of, schema);
    if may_be_array(left) && may_be_array(right) {
        let converted = with_numerics(vec![left.clone(), right.clone()], schema)?;
        for (operand, new) in [left, right].into_iter().zip(converted) {
            *operand = new;
        }
    }
    Ok(())
}

/// Plans a call of one of our functions. Returns `None` if no argument is an array. DataFusion's
/// function is called then.
///
/// # Errors
/// If an argument cannot be converted to the type of the array, or has too many dimensions.
pub fn plan_call(name: &str, args: &[Expr], schema: &DFSchema) -> Result<Option<Expr>> {
    let mut all = FUNCTIONS.iter();
    let Some(function) = all.find(|f| f.name == name && f.args.len() == args.len()) else {
        return Ok(None);
    };
    let args: Vec<Expr> = args
        .iter()
        .map(|arg| narrow(arg, schema))
        .collect::<Result<_>>()?;
    let typed = args.iter().zip(function.args);
    let typed = typed.filter(|(_, kind)| matches!(kind, Of::Array | Of::Element));
    let typed: Vec<Expr> = typed.map(|(arg, _)| arg.clone()).collect();
    let Some(element) = common(&typed, schema) else {
        return Ok(None);
    };
    let arrays = args.iter().zip(function.args);
    let arrays = arrays.filter(|(_, kind)| **kind == Of::Array);
    let counts = arrays.filter_map(|(array, _)| dimensions::count(array, schema));
    let most = counts.max().unwrap_or(1);
    check_arrays(name, &args, most, schema)?;
    let type_of = |kind: Of, dimensions| kind.data_type(element, dimensions);
    let keeps_order = matches!(
        function.result,
        Of::Array | Of::Flat | Of::Element | Of::Key
    );
    let labels = labels(&typed, element, schema);
    if let Some(labels) = &labels {
        for (arg, kind) in args.iter().zip(function.args) {
            kind.dimensions(most)
                .map_or(Ok(()), |own| labels.check(arg, own))?;
        }
    }
    let labels = labels.filter(|_| keeps_order);
    let (mut converted, mut types) = (Vec::new(), Vec::new());
    for (arg, kind) in args.iter().zip(function.args) {
        let is_array = element_of(arg, schema).is_some();
        if is_array && *kind == Of::Element {
            return refuse!(
                UndefinedFunction,
                "function {name} does not exist for an element that is an array"
            );
        }
        let own = dimensions::count(arg, schema).unwrap_or(most);
        if let (Some(labels), Some(own)) = (&labels, kind.dimensions(own)) {
            types.push(as_bytes(own));
            converted.push(labels.convert(arg, own, schema)?);
            continue;
        }
        let to = type_of(*kind, own);
        types.push(to);
        converted.push(argument(arg, to, schema)?);
    }
    let result = match (&labels, function.result.dimensions(most)) {
        (Some(labels), Some(dimensions)) => labels.field(dimensions).with_name(name),
        _ => convert::field(name, type_of(function.result, most), true),
    };
    let call = ScalarUDF::new_from_impl(ArrayCall {
        name: function.name,
        args: types,
        result: Arc::new(result),
        signature: Signature::any(args.len(), Volatility::Immutable),
    });
    Ok(Some(call.call(converted)))
}

/// Converts an argument to its type. A string literal next to JSON counts as JSONB.
fn argument(arg: &Expr, to: DataType, schema: &DFSchema) -> Result<Expr> {
    let is_json = match to {
        DataType::Array(element) => element.innermost() == DataType::Json,
        other => other == DataType::Json,
    };
    let is_literal = matches!(arg, Expr::Literal(value, _) if value.try_as_str().is_some());
    let to = Arc::new(convert::field("", to, true));
    let converted = conversion(arg.clone(), &to, false, schema)?;
    Ok(match is_json && is_literal {
        true => normalized(converted, to),
        false => converted,
    })
}

/// Returns the enum type of the operands, for which [`common`] has returned `element`.
fn labels(operands: &[Expr], element: ElementType, schema: &DFSchema) -> Option<Labels> {
    match element.innermost() {
        DataType::Text => Labels::of(operands, schema),
        _ => None,
    }
}

/// Returns the type in which a function receives an array of enum values, or one such value if the
/// number of dimensions is 0.
fn as_bytes(dimensions: usize) -> DataType {
    match dimensions {
        0 => DataType::Bytes,
        _ => lists::of_bytes(dimensions),
    }
}

/// Returns the type in which a function receives or returns the values of a field.
fn passed_type(field: &FieldRef) -> DataType {
    match enum_arrays::has_labels(field) {
        true => as_bytes(lists::innermost(field).1),
        false => lists::data_type(field),
    }
}

/// Checks that a function accepts its arguments, of which the largest array has `most` dimensions.
fn check_arrays(name: &str, args: &[Expr], most: usize, schema: &DFSchema) -> Result<()> {
    let mut refused = OF_ONE_DIMENSION.iter();
    if most > 1
        && let Some((_, (state, refusal))) = refused.find(|(refused, _)| *refused == name)
    {
        return Err(external(state.invalid(*refusal)));
    }
    let is_vector = |arg: &Expr| {
        let field = arg.field(schema);
        field.is_ok_and(|field| wire_types::starts_at_zero(&field))
    };
    let what = match name {
        "array_dims" | "array_lower" | "array_upper" => name,
        SLICE | SLICES => "a slice",
        _ => return Ok(()),
    };
    match args.first().is_some_and(is_vector) {
        true => not_impl_err!("{what} of a vector"),
        false => Ok(()),
    }
}

/// Plans a call that [`crate::corrections::syntax::arrays`] has added. Returns `None` for other
/// calls.
///
/// # Errors
/// As [`plan_call`].
pub fn plan_added(name: &str, args: &[Expr], schema: &DFSchema) -> Result<Option<Expr>> {
    match (name, args) {
        (VALUES, [array]) if dimensions::has_several(array, schema) => {
            let values = plan_call(name, args, schema)?;
            Ok(values.map(|values| for_unnest(values, schema)))
        }
        (VALUES, [array]) => Ok(Some(for_unnest(array.clone(), schema))),
        (CELL_CAST, [Expr::Cast(cast)]) => {
            conversion(Expr::clone(&cast.expr), &cast.field, false, schema).map(Some)
        }
        (CELL_CAST, [other]) => Ok(Some(other.clone())),
        (ARRAY_CAST, [cast]) => dimensions::cast(cast, schema).map(Some),
        _ => Ok(None),
    }
}

/// Returns the argument of UNNEST. DataFusion takes the type of the rows from the Arrow type of the
/// list, so a type such as JSON moves there.
pub fn for_unnest(array: Expr, schema: &DFSchema) -> Expr {
    let field = array.field(schema).ok();
    let element = field.and_then(|field| lists::element_of(&field));
    // A cast has the type of the elements in its Arrow type, but loses it when it is rewritten.
    let is_named = |of: &ElementType| !lists::field("", *of, true).metadata().is_empty();
    match element.filter(is_named) {
        Some(of) => {
            let item = convert::field(Field::LIST_FIELD_DEFAULT_NAME, of.into(), true);
            kept_types::as_field(array, Field::new("", ArrowType::List(Arc::new(item)), true))
        }
        None => enum_arrays::for_unnest(array, schema),
    }
}

/// Returns the name and the arguments of a call that [`plan_call`] has planned.
pub fn planned(expr: &Expr) -> Option<(&'static str, &[Expr])> {
    let Expr::ScalarFunction(call) = expr else {
        return None;
    };
    let planned = call.func.inner().downcast_ref::<ArrayCall>()?;
    Some((planned.name, call.args.as_slice()))
}

/// Plans a call from [`plan_call`] or [`plan_quantified`] again if a rewrite has changed the types
/// of its arguments. In `SELECT 1 = ANY (a) FROM (SELECT ARRAY[1] AS a)`, the planner treats `a` as
/// an array of BIGINT, but it becomes one of INT. Returns `None` for other calls.
///
/// # Errors
/// As [`plan_call`].
pub fn updated(call: &ScalarFunction, schema: &DFSchema) -> Result<Option<Expr>> {
    let Some(planned) = call.func.inner().downcast_ref::<ArrayCall>() else {
        return plan_quantified(call, schema);
    };
    let innermost = |of: DataType| match of {
        DataType::Array(element) => element.innermost(),
        other => other,
    };
    let has_changed = |(arg, of): (&Expr, &DataType)| {
        let now = arg.field(schema).map(|field| lists::data_type(&field));
        let (now, planned) = (now.map_or(*of, innermost), innermost(*of));
        now != planned && now.is_numeric() && planned.is_numeric()
    };
    match call.args.iter().zip(&planned.args).any(has_changed) {
        true => plan_call(planned.name, &call.args, schema),
        false => Ok(None),
    }
}

/// Returns `left op right` for arrays, or `None` if neither operand is one.
///
/// # Errors
/// As [`plan_call`].
pub fn operator(
    left: &Expr,
    op: &BinaryOperator,
    right: &Expr,
    schema: &DFSchema,
) -> Result<Option<Expr>> {
    let is_array = |expr: &Expr| element_of(expr, schema).is_some();
    let is_literal = |expr: &Expr| matches!(expr, Expr::Literal(..));
    let (left_is_array, right_is_array) = (is_array(left), is_array(right));
    if !left_is_array && !right_is_array {
        return Ok(None);
    }
    let (left, right) = (&narrow(left, schema)?, &narrow(right, schema)?);
    let (name, args) = match op {
        BinaryOperator::AtArrow => ("@>", [left, right]),
        BinaryOperator::ArrowAt => ("@>", [right, left]),
        BinaryOperator::PGOverlap => ("&&", [left, right]),
        // As in PostgreSQL, a literal next to an array is an array.
        BinaryOperator::StringConcat if !right_is_array && !is_literal(right) => {
            ("array_append", [left, right])
        }
        BinaryOperator::StringConcat if !left_is_array && !is_literal(left) => {
            ("array_prepend", [left, right])
        }
        BinaryOperator::StringConcat => match (left, right) {
            (Expr::Literal(number, _), _) if is_number(number) => ("array_prepend", [left, right]),
            (_, Expr::Literal(number, _)) if is_number(number) => ("array_append", [left, right]),
            _ => ("array_cat", [left, right]),
        },
        _ => return Ok(None),
    };
    plan_call(name, &args.map(Expr::clone), schema)
}

fn is_number(literal: &ScalarValue) -> bool {
    literal.try_as_str().is_none() && !literal.is_null()
}

/// Returns `left op right` for a comparison of arrays, or `None` if neither operand is one.
/// Elements are compared in order, and NULL is the largest one.
///
/// # Errors
/// As [`plan_call`], and if only one operand is an array.
pub fn comparison(
    left: &Expr,
    op: Operator,
    right: &Expr,
    schema: &DFSchema,
) -> Result<Option<Expr>> {
    if element_of(left, schema)
        .or_else(|| element_of(right, schema))
        .is_none()
    {
        return Ok(None);
    }
    let operands = [left.clone(), right.clone()];
    let Some(element) = common(&operands, schema) else {
        return Ok(None);
    };
    let is_ordered = matches!(
        op,
        Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq
    );
    let labels = labels(&operands, element, schema);
    if let Some(labels) = &labels {
        labels.check(left, 1)?;
        labels.check(right, 1)?;
    }
    let labels = labels.filter(|_| is_ordered);
    let to = Arc::new(lists::field("", element, true));
    let key = |expr: &Expr| {
        let is_array = element_of(expr, schema).is_some();
        if !is_array && !matches!(expr, Expr::Literal(..)) {
            let given = expr.get_type(schema)?;
            return refuse!(
                UndefinedFunction,
                "operator does not exist: array {op} {}",
                type_name(&given)
            );
        }
        let array = match &labels {
            Some(labels) => {
                labels.convert(expr, dimensions::count(expr, schema).unwrap_or(1), schema)?
            }
            None => conversion(expr.clone(), &to, false, schema)?,
        };
        sort_key(array, schema)
    };
    Ok(Some(Expr::BinaryExpr(BinaryExpr {
        left: Box::new(key(left)?),
        op,
        right: Box::new(key(right)?),
    })))
}

/// Returns a key with the same order as the array `expr`. Other expressions stay unchanged.
pub fn sort_key(expr: Expr, schema: &DFSchema) -> Result<Expr> {
    if element_of(&expr, schema).is_none() {
        return Ok(expr);
    }
    let planned = plan_call("$array_key", std::slice::from_ref(&expr), schema)?;
    Ok(planned.unwrap_or(expr))
}

/// Converts the elements of an array to the texts that PostgreSQL shows. DataFusion's functions
/// write times and booleans differently, and leave enum values out.
///
/// # Errors
/// As [`plan_call`].
pub fn texts(array: Expr, schema: &DFSchema) -> Result<Expr> {
    let is_shown = |item: &ArrowType| item.is_string() || item.is_integer();
    if matches!(array.get_type(schema), Ok(ArrowType::List(item)) if is_shown(item.data_type())) {
        return Ok(array);
    }
    let planned = plan_call("$texts", std::slice::from_ref(&array), schema)?;
    Ok(planned.unwrap_or(array))
}

/// A planned call.
#[derive(Debug, PartialEq, Eq, Hash)]
struct ArrayCall {
    name: &'static str,
    args: Vec<DataType>,
    result: FieldRef,
    signature: Signature,
}

impl ScalarUDFImpl for ArrayCall {
    function_named!(self.name);

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        Ok(self.result.data_type().clone())
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::clone(&self.result))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let Some(function) = FUNCTIONS.iter().find(|f| f.name == self.name) else {
            return internal_err!("there is no function {}", self.name);
        };
        let result = passed_type(&self.result);
        each_row(&args, &self.args, result, |values| {
            if let Some((state, refusal)) = (function.refusal)(values) {
                return Err(external(state.failed(refusal)));
            }
            // Check the size first, because one large element can replace many small ones.
            bounded::check_size((function.growth)(values) as u64)?;
            let value = (function.call)(values);
            check_rows(&value, result)?;
            Ok(value)
        })
    }
}

/// Checks an array with several dimensions, or whose type has them. Arrow accepts rows with
/// different lengths.
fn check_rows(value: &Value, of: DataType) -> Result<()> {
    match (value, of) {
        (Value::Array(array), DataType::Array(element))
            if element.dimensions() > 1 || matches!(array.first(), Some(Value::Array(_))) =>
        {
            shape::check(array, element).map_err(external)
        }
        _ => Ok(()),
    }
}

/// Number of elements that are compared in one step of [`work`].
const ELEMENTS_PER_STEP: usize = 16;

/// Returns the result of `of` for the arguments of each row, which are converted to `types`. The
/// result is a constant if all arguments are.
///
/// # Errors
/// If the results are much larger than the arguments, or the statement was cancelled.
fn each_row(
    args: &ScalarFunctionArgs,
    types: &[DataType],
    result: DataType,
    of: impl Fn(&[&Value]) -> Result<Value>,
) -> Result<ColumnarValue> {
    let is_constant = |arg: &ColumnarValue| matches!(arg, ColumnarValue::Scalar(_));
    let is_single = args.args.iter().all(is_constant);
    let rows = if is_single { 1 } else { args.number_rows };
    let mut columns = Vec::with_capacity(args.args.len());
    for (arg, data_type) in args.args.iter().zip(types) {
        // A large constant is not repeated for each row.
        let array = arg.to_array(if is_constant(arg) { 1 } else { rows })?;
        let values = convert::to_values(&array, *data_type)?;
        for value in &values {
            check_rows(value, *data_type)?;
        }
        columns.push((is_constant(arg), values));
    }
    let mut growth = Growth::beyond(columns.iter().flat_map(|(_, values)| values));
    let mut results = Vec::with_capacity(rows);
    for row in 0..rows {
        let values = columns.iter().map(|(is_constant, column)| {
            let row = if *is_constant { 0 } else { row };
            column.get(row).unwrap_or(&Value::Null)
        });
        let values: Vec<&Value> = values.collect();
        let compared = values.iter().map(|value| shape::count(elements(value)));
        let compared: usize = compared.sum();
        work::step(1 + compared / ELEMENTS_PER_STEP).map_err(external)?;
        let value = of(&values)?;
        // An assignment can make a short array very long.
        work::step(shape::count(elements(&value)) / ELEMENTS_PER_STEP).map_err(external)?;
        growth.add(&value)?;
        results.push(value);
    }
    let array = convert::to_array(result, &results)?;
    let array = convert::to_type(&array, args.return_field.data_type())?;
    Ok(match is_single {
        true => ColumnarValue::Scalar(ScalarValue::try_from_array(&array, 0)?),
        false => ColumnarValue::Array(array),
    })
}

// ---- ANY and ALL ------------------------------------------------------------------------------

/// Returns the function that evaluates `x op ANY (array)` or ALL, whose operands
/// [`plan_quantified`] converts, or the one that [`plan_variadic`] replaces.
pub fn function(name: &str) -> Option<ScalarUDF> {
    let is_all = match name {
        "$any" => false,
        "$all" => true,
        VARIADIC => {
            let signature = Signature::any(1, Volatility::Immutable);
            return Some(ScalarUDF::new_from_impl(Variadic { signature }));
        }
        _ => return None,
    };
    let signature = Signature::any(3, Volatility::Immutable);
    Some(ScalarUDF::new_from_impl(Quantified { is_all, signature }))
}

/// Converts the operands of [`function`] to one type. Returns `None` for other functions.
///
/// # Errors
/// If the right operand is no array, or has elements of another type.
pub fn plan_quantified(call: &ScalarFunction, schema: &DFSchema) -> Result<Option<Expr>> {
    if !call.func.inner().is::<Quantified>() {
        return Ok(None);
    }
    let [operator, value, array] = call.args.as_slice() else {
        return internal_err!("ANY takes exactly an operator and two operands");
    };
    let op = match operator {
        Expr::Literal(text, _) => text.try_as_str().flatten().unwrap_or_default(),
        _ => "",
    };
    let (value, array) = (&narrow(value, schema)?, &narrow(array, schema)?);
    let operands = [value.clone(), array.clone()];
    let Some(element) = common(&operands, schema) else {
        return refuse!(
            SyntaxError,
            "op ANY/ALL (array) requires array on right side"
        );
    };
    if element_of(value, schema).is_some() {
        let given = DataType::Array(element).name().postgres;
        let element = DataType::from(element).name().postgres;
        return refuse!(
            UndefinedFunction,
            "operator does not exist: {given} {op} {element}"
        );
    }
    let convert = |expr: &Expr, to: DataType| {
        let to = Arc::new(convert::field("", to, true));
        conversion(expr.clone(), &to, false, schema)
    };
    let labels = labels(&operands, element, schema);
    if let Some(labels) = &labels {
        labels.check(value, 0)?;
        labels.check(array, 1)?;
    }
    let labels = labels.filter(|_| !matches!(op, "=" | "<>"));
    let (value, array) = match labels {
        Some(labels) => (
            labels.convert(value, 0, schema)?,
            labels.convert(array, dimensions::count(array, schema).unwrap_or(1), schema)?,
        ),
        None => (
            convert(value, element.into())?,
            convert(array, DataType::Array(element))?,
        ),
    };
    let args = vec![operator.clone(), value, array];
    Ok(Some(Expr::ScalarFunction(ScalarFunction::new_udf(
        Arc::clone(&call.func),
        args,
    ))))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Quantified {
    is_all: bool,
    signature: Signature,
}

impl ScalarUDFImpl for Quantified {
    fn name(&self) -> &str {
        if self.is_all { "$all" } else { "$any" }
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        Ok(ArrowType::Boolean)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let types: Vec<DataType> = args.arg_fields.iter().map(passed_type).collect();
        each_row(&args, &types, DataType::Boolean, |values| {
            Ok(match values {
                [Value::Text(op), value, Value::Array(all)] => {
                    quantified(value, op, all, self.is_all)
                }
                _ => Value::Null,
            })
        })
    }
}

/// Compares a value with all values in an array. The result is NULL if it depends on a NULL.
fn quantified(value: &Value, op: &str, all: &[Value], is_all: bool) -> Value {
    let value_key = key(value);
    let mut has_null = false;
    for element in shape::values(all).iter() {
        if value.is_null() || element.is_null() {
            has_null = true;
            continue;
        }
        let order = value_key.cmp(&key(element));
        let holds = match op {
            "=" => order == Ordering::Equal,
            "<>" => order != Ordering::Equal,
            "<" => order == Ordering::Less,
            "<=" => order != Ordering::Greater,
            ">" => order == Ordering::Greater,
            _ => order != Ordering::Less,
        };
        if holds != is_all {
            return Value::Boolean(holds);
        }
    }
    match has_null {
        true => Value::Null,
        false => Value::Boolean(is_all),
    }
}

// ---- VARIADIC ---------------------------------------------------------------------------------

/// Name of the function whose argument stood after VARIADIC.
const VARIADIC: &str = "$variadic";

/// Replaces a call of [`VARIADIC`] with its argument. Returns `None` for other functions.
///
/// # Errors
/// If the argument is no array.
pub fn plan_variadic(call: &ScalarFunction, schema: &DFSchema) -> Result<Option<Expr>> {
    match call.args.as_slice() {
        [array] if call.func.inner().is::<Variadic>() => match array.get_type(schema)? {
            ArrowType::List(_) => Ok(Some(array.clone())),
            _ => refuse!(SyntaxError, "VARIADIC argument must be an array"),
        },
        _ => Ok(None),
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Variadic {
    signature: Signature,
}

impl ScalarUDFImpl for Variadic {
    function_named!(VARIADIC);

    fn return_type(&self, types: &[ArrowType]) -> Result<ArrowType> {
        Ok(types.first().cloned().unwrap_or(ArrowType::Null))
    }

    fn invoke_with_args(&self, _args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        internal_err!("the planner replaces {VARIADIC} with its argument")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_and_all_are_null_if_the_result_depends_on_null() {
        let int = Value::Int;
        let all = [int(1), Value::Null, int(3)];
        for (value, op, is_all, expected) in [
            (int(1), "=", false, Value::Boolean(true)),
            (int(2), "=", false, Value::Null),
            (int(0), ">", true, Value::Boolean(false)),
            (int(4), ">", true, Value::Null),
            (Value::Null, "=", false, Value::Null),
        ] {
            assert_eq!(
                quantified(&value, op, &all, is_all),
                expected,
                "{value:?} {op}"
            );
        }
        assert_eq!(
            quantified(&Value::Null, "=", &[], false),
            Value::Boolean(false)
        );
        assert_eq!(quantified(&int(1), "=", &[], true), Value::Boolean(true));
    }
}
