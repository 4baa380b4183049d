//! Assigns to subscripts of JSON, as in `SET doc['a'][0] = '5'`. Unlike `jsonb_set`, this creates
//! the objects and arrays that are missing on the path.

use std::borrow::Cow;

use sql_catalog::work;
use types::limits::{ARRAY_ELEMENTS_MAX, ASSIGNED_SUBSCRIPTS_MAX};
use types::value::{DataType, Value};
use types::{Result, SqlState};

use super::tree::{Json, index, position};
use crate::any_types::{AnyFunction, Made};
use crate::errors::failed;

/// Name of the function. Its arguments are the old value, the new element and the subscripts.
pub const SET_ELEMENT: &str = "$json_set_element";

pub const FUNCTIONS: &[AnyFunction] = &[AnyFunction {
    name: SET_ELEMENT,
    args: 3..=2 + ASSIGNED_SUBSCRIPTS_MAX,
    is_strict: false,
    is_of_texts: false,
    result: Made::Value(DataType::Json, set_element),
}];

fn set_element(args: &[Value]) -> Result<Value> {
    let [before, element, subscripts @ ..] = args else {
        return Ok(Value::Null);
    };
    let path: Vec<String> = subscripts.iter().map(step).collect::<Result<_>>()?;
    let target = match (parse(before)?, subscripts.first()) {
        (Some(target), _) => target,
        (None, Some(Value::Text(_))) => Json::Object(Vec::new()),
        (None, _) => Json::Array(Vec::new()),
    };
    let mut assignment = Assignment {
        path: &path,
        element: parse(element)?.unwrap_or(Json::Null),
        added: 0,
    };
    let changed = assignment.apply(Some(target), 0)?;
    changed.to_text().map(Value::Json)
}

fn parse(value: &Value) -> Result<Option<Json<'_>>> {
    match value {
        Value::Json(text) | Value::Text(text) => Json::parse(text).map(Some),
        _ => Ok(None),
    }
}

fn step(subscript: &Value) -> Result<String> {
    match subscript {
        Value::Text(name) => Ok(name.clone()),
        Value::SmallInt(at) => Ok(at.to_string()),
        Value::Int(at) => Ok(at.to_string()),
        Value::BigInt(at) if i32::try_from(*at).is_ok() => Ok(at.to_string()),
        Value::Null => Err(failed("jsonb subscript in assignment must not be null")),
        _ => Err(failed("jsonb subscript must be an integer or a text")),
    }
}

struct Assignment<'a> {
    path: &'a [String],
    element: Json<'a>,
    /// Number of the nulls with which arrays have been filled.
    added: usize,
}

impl<'a> Assignment<'a> {
    /// Returns the new value at this level of the path. `target` is the old one, if there is one.
    fn apply(&mut self, target: Option<Json<'a>>, level: usize) -> Result<Json<'a>> {
        let path = self.path;
        let Some(step) = path.get(level) else {
            return Ok(self.element.clone());
        };
        let wrong = |what: &str| {
            let number = level + 1;
            failed(format!("path element at position {number} is {what}"))
        };
        match (target, position(step)) {
            (None, None) => self.in_object(Vec::new(), step, level),
            (Some(Json::Object(members)), _) => self.in_object(members, step, level),
            (None, Some(at)) => self.in_array(Vec::new(), usize::try_from(at).unwrap_or(0), level),
            (Some(Json::Array(elements)), Some(at)) => match index(at, elements.len()) {
                Some(at) => self.in_array(elements, at, level),
                None => {
                    Err(wrong(&format!("out of range: {at}")).with_state(SqlState::InvalidValue))
                }
            },
            (Some(Json::Array(_)), None) => Err(wrong(&format!("not an integer: \"{step}\""))),
            (Some(_), _) => Err(failed("cannot replace existing key")),
        }
    }

    fn in_object(
        &mut self,
        mut members: Vec<(Cow<'a, str>, Json<'a>)>,
        name: &'a str,
        level: usize,
    ) -> Result<Json<'a>> {
        let at = members.iter().position(|(known, _)| known == name);
        let old = at.map(|at| members.remove(at).1);
        members.push((Cow::Borrowed(name), self.apply(old, level + 1)?));
        Ok(Json::object(members))
    }

    fn in_array(&mut self, mut all: Vec<Json<'a>>, at: usize, level: usize) -> Result<Json<'a>> {
        let old = all
            .get_mut(at)
            .map(|old| std::mem::replace(old, Json::Null));
        if old.is_none() {
            self.added += at - all.len();
            if self.added > ARRAY_ELEMENTS_MAX {
                return Err(SqlState::LimitExceeded.failed(format!(
                    "an assignment can fill arrays with at most {ARRAY_ELEMENTS_MAX} nulls"
                )));
            }
            work::step(1 + at - all.len())?;
            all.resize(at + 1, Json::Null);
        }
        all[at] = self.apply(old, level + 1)?;
        Ok(Json::Array(all))
    }
}
