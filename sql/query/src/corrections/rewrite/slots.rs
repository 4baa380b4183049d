//! Slots stand for parameters and session functions in a query that is bound once and run often.
//!
//! A slot is a call without arguments and without a value, so no pass can read one. But a literal
//! takes its type from its context, and a call does not. So the slot of a parameter is *open* until
//! [`settle`] finds it where both mean the same. A query that keeps an open slot cannot be kept.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::{DFSchema, Result, internal_err};
use datafusion::logical_expr::expr::{Between, BinaryExpr, InList, Like, ScalarFunction};
use datafusion::logical_expr::{
    ColumnarValue, Expr, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility,
};
use sql_functions::expr_types::ExprTypes;
use sql_functions::function_named;
use sql_functions::values::{convert, lists, wire_types};
use types::value::{DataType, ElementType, Value};

use super::operators::is_comparison;

/// The functions that treat a constant like any other value of its type.
const PLAIN_FUNCTIONS: [&str; 16] = [
    "btrim",
    "character_length",
    "concat",
    "left",
    "length",
    "lower",
    "phraseto_tsquery",
    "plainto_tsquery",
    "right",
    "starts_with",
    "strpos",
    "substr",
    "substring",
    "to_tsquery",
    "upper",
    "websearch_to_tsquery",
];

/// All that the binder knows about the value of a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    Null,
    /// The value has this type, unless the context gives it another one.
    Of(DataType),
    /// Only the operand next to the value can give it a type.
    Other,
}

impl Kind {
    /// Returns the kind of a value. As in a literal, the size of an integer determines its type.
    pub fn of(value: &Value) -> Kind {
        Kind::Of(match value {
            Value::Null => return Kind::Null,
            // The type of this literal depends on the operators around its sign.
            Value::Int(i32::MIN) | Value::BigInt(-0x8000_0000) => return Kind::Other,
            Value::BigInt(wide) if i32::try_from(*wide).is_err() => DataType::BigInt,
            Value::SmallInt(_) | Value::Int(_) | Value::BigInt(_) => DataType::Int,
            Value::Boolean(_) => DataType::Boolean,
            Value::Double(_) => DataType::Double,
            // Whether these blanks count depends on a cast and on the other operand.
            Value::Text(text) if text.ends_with(' ') => return Kind::Other,
            Value::Text(_) => DataType::Text,
            Value::Timestamp(_) => DataType::Timestamp,
            Value::DateTime(_) => DataType::DateTime,
            Value::Date(_) => DataType::Date,
            Value::Time(_) => DataType::Time,
            Value::Interval(_) => DataType::Interval,
            Value::Uuid(_) => DataType::Uuid,
            _ => return Kind::Other,
        })
    }
}

/// Where the value of a slot comes from. A number is the position of a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Origin {
    /// The type is not certain yet.
    Open(usize, Kind),
    /// The parameter has its own type.
    Own(usize),
    /// The parameter has the type of the value that it is compared with.
    Compared(usize),
    /// The parameter is an array of such values.
    Elements(usize),
    /// The function of the session that has the name of the slot.
    Session,
}

/// A value that each execution provides.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Slot {
    pub name: String,
    pub origin: Origin,
    pub field: FieldRef,
    signature: Signature,
}

impl Slot {
    /// Returns the function for a slot.
    pub fn function(name: &str, origin: Origin, field: Field) -> ScalarUDF {
        ScalarUDF::new_from_impl(Slot {
            name: name.to_owned(),
            origin,
            field: Arc::new(field.with_name(name).with_nullable(true)),
            signature: Signature::nullary(Volatility::Stable),
        })
    }

    /// Returns the function for the parameter at a position.
    pub fn of_param(name: &str, at: usize, kind: Kind, is_cast: bool) -> ScalarUDF {
        let (origin, of) = match kind {
            Kind::Of(of) if is_cast || of == DataType::Boolean => (Origin::Own(at), of),
            Kind::Of(of) => (Origin::Open(at, kind), of),
            Kind::Null | Kind::Other => (Origin::Open(at, kind), DataType::Text),
        };
        Slot::function(name, origin, convert::field("", of, true))
    }

    /// Returns the slot if the expression is one.
    pub fn of(expr: &Expr) -> Option<&Slot> {
        match expr {
            Expr::ScalarFunction(call) => call.func.inner().downcast_ref(),
            _ => None,
        }
    }
}

impl ScalarUDFImpl for Slot {
    function_named!(self.name);

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        Ok(self.field.data_type().clone())
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::clone(&self.field))
    }

    fn invoke_with_args(&self, _args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        internal_err!("{} has no value while a query is bound", self.name)
    }
}

/// Gives the open slots among the operands of `expr` their types, where these are certain. The
/// other operands must have their final types.
pub fn settle(mut expr: Expr, schema: &DFSchema) -> Expr {
    use Operator::{Divide, Minus, Modulo, Multiply, Plus, StringConcat};
    match &mut expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match *op {
            _ if open(left).or(open(right)).is_none() => {}
            op if is_comparison(op) => compared(vec![left, right], schema),
            StringConcat => alike(vec![left, right], schema, &|of| of == DataType::Text),
            Plus | Minus | Multiply | Divide | Modulo => {
                let is_time = |of| matches!(of, DataType::DateTime | DataType::Interval);
                alike(vec![left, right], schema, &DataType::is_whole);
                alike(vec![left, right], schema, &is_time);
            }
            _ => {}
        },
        Expr::InList(InList { expr, list, .. }) if open(expr).is_none() => {
            compared(std::iter::once(&mut **expr).chain(list).collect(), schema);
        }
        Expr::Between(Between {
            expr, low, high, ..
        }) => compared(vec![expr, low, high], schema),
        Expr::Like(Like { expr, pattern, .. }) => {
            alike(vec![expr, pattern], schema, &|of| of == DataType::Text);
        }
        Expr::IsNull(expr) | Expr::IsNotNull(expr) => alone(expr),
        Expr::ScalarFunction(ScalarFunction { func, args }) => arguments(func.name(), args, schema),
        _ => {}
    }
    expr
}

/// Same as [`settle`] for the arguments of a call. The planner replaces some calls at once.
pub fn arguments(name: &str, args: &mut [Expr], schema: &DFSchema) {
    match (name, args) {
        ("$any" | "$all", [_, value, array]) => quantified(value, array, schema),
        ("coalesce", args) => {
            let is_text = |of| of == DataType::Text;
            alike(args.iter_mut().collect(), schema, &DataType::is_whole);
            alike(args.iter_mut().collect(), schema, &is_text);
        }
        (name, args) if PLAIN_FUNCTIONS.contains(&name) => args.iter_mut().for_each(alone),
        _ => {}
    }
}

/// Lets an open slot keep its own type, because no other operand could give it one.
pub fn alone(expr: &mut Expr) {
    match (open(expr), expr) {
        (_, Expr::Alias(alias)) => alone(&mut alias.expr),
        (Some((at, Kind::Of(of))), expr) => {
            close(expr, Origin::Own(at), convert::field("", of, true));
        }
        _ => {}
    }
}

/// Same as [`alone`], but only for an integer.
pub fn whole(expr: &mut Expr) {
    if matches!(open(expr), Some((_, Kind::Of(of))) if of.is_whole()) {
        alone(expr);
    }
}

fn open(expr: &Expr) -> Option<(usize, Kind)> {
    match Slot::of(expr)?.origin {
        Origin::Open(at, kind) => Some((at, kind)),
        _ => None,
    }
}

fn close(expr: &mut Expr, origin: Origin, field: Field) {
    if let Some(slot) = Slot::of(expr) {
        *expr = Slot::function(&slot.name, origin, field).call(Vec::new());
    }
}

/// Returns the type of a field, unless its values have a form or a meaning of their own.
fn plain_type(field: &Field) -> Option<DataType> {
    let of = convert::data_type(field);
    (convert::arrow_type(of) == *field.data_type() && wire_types::tagged(field).is_none())
        .then_some(of)
}

/// Settles operands that all have types of one family.
fn alike(operands: Vec<&mut Expr>, schema: &DFSchema, is_member: &dyn Fn(DataType) -> bool) {
    let belongs = |operand: &&mut Expr| {
        let field = operand.field(schema).ok();
        let field = field.filter(|field| !wire_types::is_char(field));
        field.and_then(|of| plain_type(&of)).is_some_and(is_member)
    };
    if operands.iter().any(|of| open(of).is_some()) && operands.iter().all(belongs) {
        operands.into_iter().for_each(alone);
    }
}

/// Settles operands that are compared with each other.
fn compared(operands: Vec<&mut Expr>, schema: &DFSchema) {
    let (slots, known): (Vec<_>, Vec<_>) = operands.into_iter().partition(|of| open(of).is_some());
    let (false, Some((first, others))) = (slots.is_empty(), known.split_first()) else {
        return;
    };
    let Ok(field) = first.field(schema) else {
        return;
    };
    let Some(of) = plain_type(&field) else {
        return;
    };
    let is_same = |other: &&mut Expr| {
        (other.as_literal().is_some() && first.as_literal().is_none())
            || other
                .field(schema)
                .is_ok_and(|to| plain_type(&to) == Some(of))
    };
    if !others.iter().all(is_same) {
        return;
    }
    for slot in slots {
        use DataType::{Array, BigInt, Decimal, Double, File, Float, Int, Json};
        match (open(slot), of) {
            (Some((_, Kind::Of(Int | BigInt | Double))), Double | Decimal { .. }) => alone(slot),
            (None, _) | (_, Float | Double | Decimal { .. } | Json | File | Array(_)) => {}
            (Some((at, _)), _) => close(slot, Origin::Compared(at), Field::clone(&field)),
        }
    }
}

/// Settles the operands of `value = ANY (array)`.
fn quantified(value: &mut Expr, array: &mut Expr, schema: &DFSchema) {
    let is_simple = |of: &DataType| of.is_whole() || matches!(of, DataType::Text | DataType::Uuid);
    let field = |of: &Expr| of.field(schema).ok().filter(|of| !wire_types::is_char(of));
    match (open(value), open(array)) {
        (None, Some((at, _))) => {
            let of = field(value)
                .and_then(|of| plain_type(&of))
                .filter(is_simple);
            if let Some(Ok(of)) = of.map(ElementType::try_from) {
                close(array, Origin::Elements(at), lists::field("", of, true));
            }
        }
        (Some((at, _)), None) => {
            let array = field(array).filter(|of| !lists::has_labels(of));
            let of = array.and_then(|of| lists::element_of(&of));
            if let Some(of) = of.map(DataType::from).filter(is_simple) {
                close(value, Origin::Compared(at), convert::field("", of, true));
            }
        }
        _ => {}
    }
}
