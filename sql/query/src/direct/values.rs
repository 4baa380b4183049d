//! Fills the slots of a bound query with the values of one execution.

use std::sync::Arc;

use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::Field;
use sql_catalog::session::{Entropy, Param, Session};
use sql_functions::of_session;
use sql_functions::values::{array_text, convert, datetime, enums, lists, wire_types};
use types::value::{DataType, Value};

use crate::corrections::rewrite::slots::{Origin, Slot};
use crate::limits::DIRECT_PARAM_MAX_BYTES;
use crate::select::conditions::Compared;

/// Returns the value of a slot, or `None` if the query would mean something else with a literal.
pub fn of_slot(
    slot: &Slot,
    params: &[Param],
    session: &Session<'_>,
    entropy: &Arc<dyn Entropy>,
) -> Option<ArrayRef> {
    let data_type = lists::data_type(&slot.field);
    let param = |at: usize| {
        let value = &params.get(at)?.value;
        let is_relative = matches!(value, Value::Text(text) if datetime::is_relative(text));
        (!is_relative && value.text_bytes() <= DIRECT_PARAM_MAX_BYTES).then(|| value.clone())
    };
    let value = match (slot.origin, data_type) {
        (Origin::Session, _) => {
            let function = of_session::session_function(&slot.name, session, entropy)?.ok()?;
            return of_session::constant_of(&function)?.1.to_array().ok();
        }
        (Origin::Own(at), of) if of.is_whole() => exact(&slot.field, of, param(at)?)?,
        (Origin::Own(at), _) => param(at)?,
        (Origin::Compared(at), of) => exact(&slot.field, of, param(at)?)?,
        (Origin::Elements(at), DataType::Array(element)) => {
            let array = match param(at)? {
                text @ Value::Text(_) => array_text::convert(text, element).ok()?,
                array => array,
            };
            let Value::Array(values) = array else {
                return None;
            };
            let convert = |value: Value| match value {
                Value::Null => Some(value),
                value => exact(&slot.field, element.into(), value),
            };
            Value::Array(values.into_iter().map(convert).collect::<Option<_>>()?)
        }
        (Origin::Open(..) | Origin::Elements(_), _) => return None,
    };
    convert::to_array(data_type, [&value]).ok()
}

fn exact(field: &Field, data_type: DataType, value: Value) -> Option<Value> {
    let enum_type = enums::of(field);
    let to = Compared {
        data_type,
        enum_type: enum_type.as_ref(),
        is_char: wire_types::is_char(field),
    };
    to.convert(value)
}
