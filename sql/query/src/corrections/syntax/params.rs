//! Replaces parameters (`$1`, `$2`, …) with literals before a statement is planned. A literal whose
//! type depends on its context is marked; see [`crate::corrections::rewrite::parameters`]. Other
//! literals are rewritten so that the planner gives them the right type.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use sql_catalog::session::Param;
use sql_functions::values::{array_text, numbers};
use sql_syntax::calls::{call, unnamed};
use sql_syntax::visitors::{visit, visit_expressions, visit_expressions_mut, visit_mut};
use sqlparser::ast::{
    BinaryOperator, CastKind, DataType as SqlType, ExactNumberInfo, Expr, Function, Ident,
    ObjectName, Query, TableFactor, TimezoneInfo, UnaryOperator, Value as Literal, ValueWithSpan,
    Visit, VisitMut, Visitor, VisitorMut, WindowFrameBound, WindowType,
};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;
use types::cell::to_text;
use types::numeric::Numeric;
use types::value::{DataType, Value};
use types::{Error, ErrorCode, Result, SqlState};

use super::arrays::{WITH_ELEMENT, WITH_SLICE};
use super::{each_element, number_arguments};
use crate::limits::PARAM_USES_MAX_BYTES;
pub use sql_syntax::statement::param_number as number;

/// Name of the function that marks a parameter. It cannot collide with another function, because
/// unquoted names do not begin with `$`.
pub const MARKER: &str = "$parameter";
/// The beginning of the name of a [slot](crate::corrections::rewrite::slots). The position of its
/// parameter follows.
pub const SLOT: &str = "$slot";
/// The same for a slot that the statement casts. The casts that passes add mean something else.
pub const CAST_SLOT: &str = "$cast_slot";

/// Returns `statement` with the values of its parameters.
///
/// # Errors
/// `INVALID_PARAMETER` if a parameter has no value, or if the parameters exceed
/// [`PARAM_USES_MAX_BYTES`]. `INVALID_SQL` if the statement calls a function that only rewritten
/// statements may call.
pub fn bind<T: Visit + VisitMut + Clone>(statement: &T, params: &[Param]) -> Result<T> {
    replace(statement, params, false)
}

/// Same as [`bind`], but with slots for the parameters that are not NULL.
///
/// # Errors
/// Those of [`bind`], and if a parameter is in a place that needs a literal.
pub fn with_slots(query: &Query, params: &[Param]) -> Result<Query> {
    replace(query, params, true)
}

fn replace<T: Visit + VisitMut + Clone>(
    statement: &T,
    params: &[Param],
    has_slots: bool,
) -> Result<T> {
    let mut bound = with_declared(statement, params)?;
    let mut binder = Binder {
        params,
        has_slots,
        uses: count_uses(statement),
        used_bytes: 0,
    };
    match visit_mut(&mut bound, &mut binder) {
        ControlFlow::Continue(()) => Ok(bound),
        ControlFlow::Break(error) => Err(error),
    }
}

/// Returns `statement` with a cast around each parameter that carries a type.
///
/// # Errors
/// `INVALID_PARAMETER` if that is not a type.
pub fn with_declared<T: Visit + VisitMut + Clone>(statement: &T, params: &[Param]) -> Result<T> {
    let mut types = BTreeMap::new();
    // An INSERT binds each of its values on its own, so look only at those that occur.
    for name in count_uses(statement).keys() {
        if let Ok(at) = number(name).map(|number| number - 1)
            && let Some(text) = params.get(at).and_then(|param| param.declared.as_ref())
        {
            let message = || format!("the type {text:?} of ${} is unknown", at + 1);
            let of =
                sql_type(text).ok_or_else(|| Error::new(ErrorCode::InvalidParameter, message()));
            types.insert(at, of?);
        }
    }
    Ok(with_casts(statement, &types))
}

fn sql_type(text: &str) -> Option<SqlType> {
    let parser = Parser::new(&PostgreSqlDialect {}).try_with_sql(text);
    parser.ok()?.parse_data_type().ok()
}

/// Returns `statement` with casts around the parameters at these positions.
fn with_casts<T: VisitMut + Clone>(statement: &T, types: &BTreeMap<usize, SqlType>) -> T {
    let mut typed = statement.clone();
    if types.is_empty() {
        return typed;
    }
    let _: ControlFlow<()> = visit_expressions_mut(&mut typed, |expr| {
        let to = position(expr).and_then(|at| types.get(&at));
        match (&mut *expr, to) {
            (Expr::Value(place), Some(to)) => *expr = cast(place.value.clone(), to.clone()),
            // A subscript cannot follow a cast in the text that a job stores.
            (Expr::CompoundFieldAccess { root, .. }, _) if matches!(**root, Expr::Cast { .. }) => {
                **root = Expr::Nested(root.clone());
            }
            _ => {}
        }
        ControlFlow::Continue(())
    });
    typed
}

/// Returns the highest number of a parameter in `statement`, or 0 if it has none.
///
/// # Errors
/// `INVALID_PARAMETER` if a parameter is not `$` followed by a number greater than 0.
pub fn highest<T: Visit>(statement: &T) -> Result<usize> {
    let mut search = Search { highest: 0 };
    match visit(statement, &mut search) {
        ControlFlow::Continue(()) => Ok(search.highest),
        ControlFlow::Break(error) => Err(error),
    }
}

/// Returns the position of a parameter from 0, or `None` for other expressions.
pub fn position(expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Value(value) => match &value.value {
            Literal::Placeholder(name) => number(name).ok()?.checked_sub(1),
            _ => None,
        },
        _ => None,
    }
}

/// Returns the positions of the parameters that are arrays, as in `x = ANY ($1)`.
pub fn arrays<T: Visit>(statement: &T) -> Vec<usize> {
    let mut positions = Vec::new();
    let _: ControlFlow<()> = visit_expressions(statement, |expr| {
        let array = match expr {
            Expr::AnyOp { right, .. } | Expr::AllOp { right, .. } => Some(&**right),
            Expr::Like { any, pattern, .. } | Expr::ILike { any, pattern, .. } => {
                each_element::patterns(*any, pattern).map(|(array, _)| array)
            }
            _ => None,
        };
        if let Some(mut array) = array {
            while let Expr::Nested(inner)
            | Expr::Cast {
                expr: inner,
                data_type: SqlType::Array(_),
                ..
            } = array
            {
                array = inner;
            }
            positions.extend(position(array));
        }
        ControlFlow::Continue(())
    });
    positions
}

/// Returns the query with casts for the arrays that it uses more than once, or `None` if there are
/// none. An array is bound as a text, which is not enough for `id = ANY ($1) OR cardinality($1) =
/// 0`. `element` returns the type of the elements for the position of an array.
pub fn with_array_casts(
    query: &Query,
    element: impl Fn(usize) -> Option<DataType>,
) -> Option<Query> {
    let array_type = |(name, uses): (String, usize)| {
        let at = number(&name).ok().filter(|_| uses > 1)? - 1;
        Some((at, sql_type(&format!("{}[]", element(at)?))?))
    };
    let types: BTreeMap<_, _> = count_uses(query)
        .into_iter()
        .filter_map(array_type)
        .collect();
    (!types.is_empty()).then(|| with_casts(query, &types))
}

/// Checks that the client sent as many values as the statement has parameters.
///
/// # Errors
/// `INVALID_PARAMETER` if there are more or fewer than `highest`.
pub fn check_count(highest: usize, params: &[Param]) -> Result<()> {
    if highest == params.len() {
        return Ok(());
    }
    Err(Error::new(
        ErrorCode::InvalidParameter,
        format!(
            "wrong number of parameters: expected {highest}, got {}",
            params.len()
        ),
    ))
}

/// Returns the parameter with a name such as `$1`.
pub fn named<'a>(name: &str, params: &'a [Param]) -> Result<&'a Param> {
    let number = number(name)?;
    params.get(number - 1).ok_or_else(|| {
        Error::new(
            ErrorCode::InvalidParameter,
            format!("there is no parameter {name}"),
        )
    })
}

/// Returns how often each parameter occurs in `statement`, by its name.
fn count_uses<T: Visit>(statement: &T) -> BTreeMap<String, usize> {
    let mut uses = BTreeMap::new();
    let _: ControlFlow<()> = visit_expressions(statement, |expr| {
        if let Expr::Value(place) = expr
            && let Literal::Placeholder(name) = &place.value
        {
            *uses.entry(name.clone()).or_default() += 1;
        }
        ControlFlow::Continue(())
    });
    uses
}

struct Search {
    highest: usize,
}

impl Visitor for Search {
    type Break = Error;

    fn pre_visit_value(&mut self, value: &ValueWithSpan) -> ControlFlow<Error> {
        if let Literal::Placeholder(name) = &value.value {
            match number(name) {
                Ok(number) => self.highest = self.highest.max(number),
                Err(error) => return ControlFlow::Break(error),
            }
        }
        ControlFlow::Continue(())
    }
}

struct Binder<'a> {
    params: &'a [Param],
    /// True if the result must not depend on more than the kinds of the values.
    has_slots: bool,
    /// Number of uses of each parameter, by its name.
    uses: BTreeMap<String, usize>,
    /// Size of the values that have replaced parameters so far, in bytes.
    used_bytes: usize,
}

impl VisitorMut for Binder<'_> {
    type Break = Error;

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let Expr::Function(function) = expr
            && let Err(error) = check_name(function).and_then(|()| self.set_frame(function))
        {
            return ControlFlow::Break(error);
        }
        self.type_texts(number_arguments::of_expr(expr));
        if let Expr::BinaryOp { left, op, .. } = expr {
            type_json_operand(left, op);
        }
        let param = position(expr).and_then(|at| Some((at, self.params.get(at)?)));
        if let Some((at, _)) = param.filter(|(_, of)| self.has_slots && !of.value.is_null()) {
            *expr = call(&format!("{SLOT}{at}"), Vec::new());
        }
        let Expr::Value(place) = expr else {
            return ControlFlow::Continue(());
        };
        let is_parameter = matches!(place.value, Literal::Placeholder(_));
        let data_type = match &place.value {
            Literal::Placeholder(name) => self.value(name).ok().and_then(hidden_type),
            _ => None,
        };
        if let Err(error) = self.set(place) {
            return ControlFlow::Break(error);
        }
        if let Some(data_type) = data_type {
            *expr = mark(cast(place.value.clone(), data_type));
        } else if is_parameter && matches!(place.value, Literal::Number(..) | Literal::Boolean(_)) {
            // The visitor continues with the argument of this call, which is no longer a parameter.
            *expr = mark(expr.clone());
        } else if let Literal::Number(digits, _) = &place.value {
            if let Some(typed) = typed_number(digits) {
                *expr = typed;
            } else if let Some(positive) = digits.strip_prefix('-') {
                // Use an operator for the sign. Printed after another minus, the literal `-5` would
                // start a comment.
                let positive = Literal::Number(positive.to_owned(), false);
                *expr = Expr::UnaryOp {
                    op: UnaryOperator::Minus,
                    expr: Box::new(Expr::Value(positive.into())),
                };
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let (true, Expr::Cast { expr, .. }) = (self.has_slots, expr) {
            mark_as_cast(expr);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Error> {
        self.type_texts(number_arguments::of_table(factor));
        ControlFlow::Continue(())
    }

    fn pre_visit_value(&mut self, place: &mut ValueWithSpan) -> ControlFlow<Error> {
        match self.set(place) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => ControlFlow::Break(error),
        }
    }
}

impl<'a> Binder<'a> {
    fn value(&self, name: &str) -> Result<&'a Value> {
        Ok(&named(name, self.params)?.value)
    }

    /// Casts the string literals and text parameters among these arguments to their types.
    fn type_texts(&self, arguments: Vec<(&mut Expr, SqlType)>) {
        for (argument, to) in arguments {
            let Expr::Value(place) = argument else {
                continue;
            };
            let is_text = match &place.value {
                Literal::SingleQuotedString(_) => true,
                Literal::Placeholder(name) => {
                    // Cast a parameter only if it is used once, or if the argument must be an
                    // integer. Otherwise another use may imply a different type, and the cast could
                    // choose the wrong variant of a function such as `round`.
                    let may_cast = matches!(to, SqlType::Int(_) | SqlType::BigInt(_))
                        || self.uses.get(name) == Some(&1);
                    may_cast && matches!(self.value(name), Ok(Value::Text(_)))
                }
                _ => false,
            };
            if is_text {
                *argument = cast(place.value.clone(), to);
            }
        }
    }

    /// Replaces parameters in the bounds of a window frame, where the planner expects a plain
    /// number.
    fn set_frame(&mut self, function: &mut Function) -> Result<()> {
        let Some(WindowType::WindowSpec(spec)) = &mut function.over else {
            return Ok(());
        };
        let Some(frame) = &mut spec.window_frame else {
            return Ok(());
        };
        for bound in [Some(&mut frame.start_bound), frame.end_bound.as_mut()] {
            if let Some(
                WindowFrameBound::Preceding(Some(rows)) | WindowFrameBound::Following(Some(rows)),
            ) = bound
                && let Expr::Value(place) = &mut **rows
            {
                self.set(place)?;
            }
        }
        Ok(())
    }

    fn set(&mut self, place: &mut ValueWithSpan) -> Result<()> {
        match &place.value {
            Literal::Placeholder(name) => {
                let value = self.value(name)?;
                if self.has_slots && !value.is_null() {
                    return Err(SqlState::Unsupported.invalid(format!("a slot for {name}")));
                }
                self.used_bytes += value.text_bytes();
                if self.used_bytes > PARAM_USES_MAX_BYTES {
                    let message = format!(
                        "the statement uses parameters of more than {PARAM_USES_MAX_BYTES} bytes, \
                         counting each use; use each large one only once"
                    );
                    return Err(Error::new(ErrorCode::InvalidParameter, message));
                }
                place.value = to_literal(value)?;
            }
            Literal::UnicodeStringLiteral(text) => {
                place.value = Literal::SingleQuotedString(text.clone());
            }
            _ => {}
        }
        Ok(())
    }
}

/// Renames the operand of a cast if it is a slot.
fn mark_as_cast(operand: &mut Expr) {
    match operand {
        Expr::Nested(inner) => mark_as_cast(inner),
        Expr::Function(function) => {
            let name = function.name.0.last().and_then(|part| part.as_ident());
            if let Some(at) = name.and_then(|name| name.value.strip_prefix(SLOT)) {
                *operand = call(&format!("{CAST_SLOT}{at}"), Vec::new());
            }
        }
        _ => {}
    }
}

/// Casts a parameter before an operator such as `->` to JSON. Its value becomes a string literal
/// without a type, and the other operand does not determine one.
fn type_json_operand(left: &mut Expr, op: &BinaryOperator) {
    use BinaryOperator::{
        Arrow, AtQuestion, HashArrow, HashLongArrow, HashMinus, LongArrow, Question, QuestionAnd,
        QuestionPipe,
    };
    let is_of_json = matches!(
        op,
        Arrow | LongArrow | HashArrow | HashLongArrow | HashMinus
    ) || matches!(op, Question | QuestionAnd | QuestionPipe | AtQuestion);
    if is_of_json
        && let Expr::Value(place) = left
        && matches!(place.value, Literal::Placeholder(_))
    {
        *left = cast(place.value.clone(), SqlType::JSON);
    }
}

/// Refuses functions with names such as `$json`. They do not check their arguments, because only
/// rewritten statements call them. [`WITH_ELEMENT`] and [`WITH_SLICE`] do check them, because the
/// parser adds them.
fn check_name(function: &Function) -> Result<()> {
    let name = function.name.0.last().and_then(|part| part.as_ident());
    match name.filter(|name| {
        name.value.starts_with('$') && ![WITH_ELEMENT, WITH_SLICE].contains(&name.value.as_str())
    }) {
        Some(name) => {
            let message = format!("function {name} does not exist");
            Err(SqlState::UndefinedFunction.invalid(message))
        }
        None => Ok(()),
    }
}

/// Marks a value from a parameter with a function call; see
/// [`crate::corrections::rewrite::parameters`].
fn mark(value: Expr) -> Expr {
    call(MARKER, vec![unnamed(value)])
}

/// Returns a number without its exponent, because DataFusion would create a DECIMAL with a negative
/// scale for `1e3`. Returns a NUMERIC if the number has too many digits for a DECIMAL, and `None`
/// for other numbers, whose type DataFusion finds itself.
fn typed_number(digits: &str) -> Option<Expr> {
    if !digits.contains(['e', 'E']) && !numbers::is_long(digits) {
        return None;
    }
    let text = digits.replace('_', "");
    let number = Numeric::parse(&text).ok();
    let short = number.filter(|number| !numbers::is_long(number.as_str()));
    let literal = short.and_then(|number| to_literal(&Value::Numeric(number)).ok());
    Some(match literal {
        Some(literal) => Expr::Value(literal.into()),
        None => {
            let text = Literal::SingleQuotedString(text);
            cast(text, SqlType::Numeric(ExactNumberInfo::None))
        }
    })
}

fn cast(literal: Literal, data_type: SqlType) -> Expr {
    Expr::Cast {
        kind: CastKind::Cast,
        expr: Box::new(Expr::Value(literal.into())),
        data_type,
        format: None,
    }
}

/// Returns the type of a parameter that becomes a string literal and needs a cast to keep its type,
/// such as a date. Returns `None` for all other parameters.
fn hidden_type(param: &Value) -> Option<SqlType> {
    Some(match param {
        Value::Float(_) => SqlType::Real,
        Value::Double(_) => SqlType::DoublePrecision,
        Value::Date(_) => SqlType::Date,
        Value::Time(_) => SqlType::Time(None, TimezoneInfo::None),
        Value::Timestamp(_) => SqlType::Timestamp(None, TimezoneInfo::None),
        Value::DateTime(_) => SqlType::Timestamp(None, TimezoneInfo::WithTimeZone),
        Value::Uuid(_) => SqlType::Uuid,
        Value::Json(_) => SqlType::JSON,
        Value::Interval(_) => SqlType::Interval {
            fields: None,
            precision: None,
        },
        Value::Numeric(v) if !v.is_finite() => SqlType::Numeric(ExactNumberInfo::None),
        Value::Opaque(v) => {
            let name = Ident::new(v.of().definition().sql);
            SqlType::Custom(ObjectName::from(vec![name]), Vec::new())
        }
        Value::Null
        | Value::Boolean(_)
        | Value::SmallInt(_)
        | Value::Int(_)
        | Value::BigInt(_)
        | Value::Decimal { .. }
        | Value::Numeric(_)
        | Value::Text(_)
        | Value::Bytes(_)
        | Value::File(_)
        | Value::Enum(_)
        | Value::Array(_) => return None,
    })
}

fn to_literal(param: &Value) -> Result<Literal> {
    Ok(match param {
        Value::Null => Literal::Null,
        Value::Boolean(v) => Literal::Boolean(*v),
        Value::SmallInt(_) | Value::Int(_) | Value::BigInt(_) | Value::Decimal { .. } => {
            Literal::Number(to_text(param), false)
        }
        Value::Numeric(v) if !v.is_finite() => Literal::SingleQuotedString(v.to_string()),
        // Add a decimal point, so that the planner does not take the literal for an integer.
        Value::Numeric(v) if !v.as_str().contains('.') => Literal::Number(format!("{v}."), false),
        Value::Numeric(v) => Literal::Number(v.to_string(), false),
        Value::Array(elements) => Literal::SingleQuotedString(array_text::to_text(elements)?),
        Value::Bytes(_) => Literal::HexStringLiteral(to_text(param)),
        Value::Float(_)
        | Value::Double(_)
        | Value::Text(_)
        | Value::Timestamp(_)
        | Value::DateTime(_)
        | Value::Date(_)
        | Value::Time(_)
        | Value::Interval(_)
        | Value::Uuid(_)
        | Value::Json(_)
        | Value::File(_)
        | Value::Enum(_)
        | Value::Opaque(_) => Literal::SingleQuotedString(to_text(param)),
    })
}
