//! Changes JSON values, for `||`, `-`, `#-`, `jsonb_set` and `jsonb_insert`.

use std::borrow::Cow;
use std::collections::HashSet;

use types::{Result, SqlState};

use super::tree::{Json, index, position};
use crate::errors::failed;

/// The change to make at the end of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum How {
    /// Replaces the old value. Adds the new value if there is no old one.
    Set,
    /// Replaces the old value, if there is one.
    Replace,
    InsertBefore,
    InsertAfter,
    Delete,
}

impl How {
    /// Returns true if the new value is added where no value exists.
    fn adds(self) -> bool {
        matches!(self, How::Set | How::InsertBefore | How::InsertAfter)
    }

    fn inserts(self) -> bool {
        matches!(self, How::InsertBefore | How::InsertAfter)
    }
}

/// Merges two objects. If both have a member with the same name, the right one is kept. Other
/// values are combined into an array.
pub fn joined<'a>(left: Json<'a>, right: Json<'a>) -> Json<'a> {
    let elements = |value: Json<'a>| match value {
        Json::Array(elements) => elements,
        other => vec![other],
    };
    match (left, right) {
        (Json::Object(mut members), Json::Object(others)) => {
            members.extend(others);
            Json::object(members)
        }
        (left, right) => {
            let mut joined = elements(left);
            joined.extend(elements(right));
            Json::Array(joined)
        }
    }
}

/// Removes the members of an object with these names, or the elements of an array that equal one of
/// these strings.
pub fn without<'a>(value: Json<'a>, names: &[&str]) -> Result<Json<'a>> {
    let names: HashSet<&str> = names.iter().copied().collect();
    match value {
        Json::Object(mut members) => {
            members.retain(|(name, _)| !names.contains(&**name));
            Ok(Json::Object(members))
        }
        Json::Array(mut elements) => {
            let is_named =
                |value: &Json<'_>| matches!(value, Json::Text(text) if names.contains(&**text));
            elements.retain(|value| !is_named(value));
            Ok(Json::Array(elements))
        }
        _ => Err(SqlState::InvalidValue.failed("cannot delete from scalar")),
    }
}

/// Removes the element at this position.
pub fn without_element(value: Json<'_>, position: i64) -> Result<Json<'_>> {
    match value {
        Json::Array(mut elements) => {
            if let Some(at) = index(position, elements.len()).filter(|at| *at < elements.len()) {
                elements.remove(at);
            }
            Ok(Json::Array(elements))
        }
        Json::Object(_) => {
            Err(SqlState::InvalidValue.failed("cannot delete from object using integer index"))
        }
        _ => Err(SqlState::InvalidValue.failed("cannot delete from scalar")),
    }
}

/// Removes the value at the end of the path.
pub fn without_path<'a>(value: Json<'a>, path: &[Option<String>]) -> Result<Json<'a>> {
    match value {
        // As in PostgreSQL, the path is not checked if there is nothing to remove.
        Json::Array(elements) if elements.is_empty() => Ok(Json::Array(elements)),
        Json::Array(_) | Json::Object(_) => change(value, path, 0, &Json::Null, How::Delete),
        _ => Err(SqlState::InvalidValue.failed("cannot delete path in scalar")),
    }
}

/// Removes all members that are null, at every level.
pub fn without_nulls(value: Json<'_>) -> Json<'_> {
    match value {
        Json::Object(members) => {
            let members = members
                .into_iter()
                .filter(|(_, value)| !matches!(value, Json::Null));
            let members = members.map(|(name, value)| (name, without_nulls(value)));
            Json::Object(members.collect())
        }
        Json::Array(elements) => Json::Array(elements.into_iter().map(without_nulls).collect()),
        plain => plain,
    }
}

/// Changes the value at the end of a path. Returns `target` unchanged if the path does not exist.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if `target` is neither an array nor an object, or if the path has a step
/// in an array that is not an integer.
pub fn at_path<'a>(
    target: Json<'a>,
    path: &[Option<String>],
    new: &Json<'a>,
    how: How,
) -> Result<Json<'a>> {
    match target {
        Json::Array(_) | Json::Object(_) => change(target, path, 0, new, how),
        _ => Err(SqlState::InvalidValue.failed("cannot set path in scalar")),
    }
}

fn change<'a>(
    target: Json<'a>,
    path: &[Option<String>],
    level: usize,
    new: &Json<'a>,
    how: How,
) -> Result<Json<'a>> {
    let Some(step) = path.get(level) else {
        return Ok(target);
    };
    let Some(step) = step else {
        let message = format!("path element at position {} is null", level + 1);
        return Err(failed(message));
    };
    let is_last = level + 1 == path.len();
    match target {
        Json::Object(mut members) => {
            let at = members.iter().position(|(name, _)| name == step);
            match at {
                Some(_) if is_last && how.inserts() => {
                    return Err(failed("cannot replace existing key"));
                }
                Some(at) if is_last && how == How::Delete => {
                    members.remove(at);
                }
                Some(at) if is_last => members[at].1 = new.clone(),
                Some(at) => {
                    let inner = std::mem::replace(&mut members[at].1, Json::Null);
                    members[at].1 = change(inner, path, level + 1, new, how)?;
                }
                None if is_last && how.adds() => {
                    members.push((Cow::Owned(step.clone()), new.clone()));
                    return Ok(Json::object(members));
                }
                None => {}
            }
            Ok(Json::Object(members))
        }
        Json::Array(elements) => {
            let Some(position) = position(step) else {
                let message = format!(
                    "path element at position {} is not an integer: \"{step}\"",
                    level + 1
                );
                return Err(failed(message));
            };
            change_element(elements, position, (path, level), new, how).map(Json::Array)
        }
        plain => Ok(plain),
    }
}

fn change_element<'a>(
    mut elements: Vec<Json<'a>>,
    position: i64,
    (path, level): (&[Option<String>], usize),
    new: &Json<'a>,
    how: How,
) -> Result<Vec<Json<'a>>> {
    let at = index(position, elements.len());
    let existing = at.filter(|at| *at < elements.len());
    let is_last = level + 1 == path.len();
    match existing {
        Some(at) if !is_last => {
            let inner = std::mem::replace(&mut elements[at], Json::Null);
            elements[at] = change(inner, path, level + 1, new, how)?;
        }
        Some(at) => match how {
            How::Set | How::Replace => elements[at] = new.clone(),
            How::InsertBefore => elements.insert(at, new.clone()),
            How::InsertAfter => elements.insert(at + 1, new.clone()),
            How::Delete => {
                elements.remove(at);
            }
        },
        // The position is before the first element or after the last one, so add the value there.
        None if is_last && how.adds() => match at {
            None => elements.insert(0, new.clone()),
            Some(_) => elements.push(new.clone()),
        },
        None => {}
    }
    Ok(elements)
}
