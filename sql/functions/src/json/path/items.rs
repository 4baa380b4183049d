//! The values that a path finds.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::rc::Rc;

use types::Result;

use super::moments::Moment;
use super::numbers;
use super::syntax::Comparison;
use crate::json::tree::Json;

#[derive(Clone, Debug)]
pub enum Item<'v> {
    Null,
    Boolean(bool),
    /// A number as the document contains it, or the result of a calculation.
    Number(Cow<'v, str>),
    Text(&'v str),
    /// An array or object of the document or of the variables.
    Part(&'v Json<'v>),
    Moment(Moment),
    /// An object that the method `keyvalue()` has created.
    Pair(Rc<Pair<'v>>),
}

/// The object `{"id": …, "key": …, "value": …}`.
#[derive(Debug)]
pub struct Pair<'v> {
    /// Distinguishes the pairs of one evaluation.
    pub number: i64,
    pub id: i64,
    pub key: &'v str,
    pub value: Item<'v>,
}

impl<'v> Item<'v> {
    pub fn of(json: &'v Json<'v>) -> Item<'v> {
        match json {
            Json::Null => Item::Null,
            Json::Boolean(value) => Item::Boolean(*value),
            Json::Number(number) => Item::Number(Cow::Borrowed(*number)),
            Json::Text(text) => Item::Text(text),
            Json::Array(_) | Json::Object(_) => Item::Part(json),
        }
    }

    pub fn whole(number: i64) -> Item<'v> {
        Item::Number(Cow::Owned(number.to_string()))
    }

    /// Returns the size of the value in memory, without the document that it refers to.
    pub fn bytes(&self) -> usize {
        let created = match self {
            Item::Number(Cow::Owned(number)) => number.capacity(),
            Item::Pair(_) => size_of::<Pair<'_>>(),
            _ => 0,
        };
        size_of::<Self>() + created
    }

    fn part(&self) -> Option<&'v Json<'v>> {
        match *self {
            Item::Part(part) => Some(part),
            _ => None,
        }
    }

    /// Returns the elements of an array.
    pub fn elements(&self) -> Option<&'v [Json<'v>]> {
        match self.part()? {
            Json::Array(elements) => Some(elements.as_slice()),
            _ => None,
        }
    }

    pub fn is_object(&self) -> bool {
        matches!(self, Item::Part(Json::Object(_)) | Item::Pair(_))
    }

    pub fn is_container(&self) -> bool {
        matches!(self, Item::Part(_) | Item::Pair(_))
    }

    /// Returns the names and values of an object's members.
    pub fn members(&self) -> Vec<(&'v str, Item<'v>)> {
        if let Item::Pair(pair) = self {
            return vec![
                ("id", Item::whole(pair.id)),
                ("key", Item::Text(pair.key)),
                ("value", pair.value.clone()),
            ];
        }
        match self.part() {
            Some(Json::Object(members)) => members
                .iter()
                .map(|(name, value)| (&**name, Item::of(value)))
                .collect(),
            _ => Vec::new(),
        }
    }

    /// Returns the member of an object with this name.
    pub fn member(&self, name: &str) -> Option<Item<'v>> {
        if let Item::Pair(_) = self {
            let mut members = self.members().into_iter();
            return members
                .find(|(known, _)| *known == name)
                .map(|(_, value)| value);
        }
        self.part()?.member(name).map(Item::of)
    }

    /// Returns the elements of an array or the values of an object's members.
    pub fn children(&self) -> Vec<Item<'v>> {
        match self.elements() {
            Some(elements) => elements.iter().map(Item::of).collect(),
            None => self.members().into_iter().map(|(_, value)| value).collect(),
        }
    }

    pub fn type_name(&self) -> &'static str {
        match self {
            Item::Null => "null",
            Item::Boolean(_) => "boolean",
            Item::Number(_) => "number",
            Item::Text(_) => "string",
            Item::Part(part) => part.type_name(),
            Item::Moment(moment) => moment.type_name(),
            Item::Pair(_) => "object",
        }
    }

    /// Returns the value as JSON.
    ///
    /// # Errors
    /// The errors of [`Json::to_text`].
    pub fn to_text(&self) -> Result<String> {
        match self {
            Item::Null => Json::Null.to_text(),
            Item::Boolean(value) => Json::Boolean(*value).to_text(),
            Item::Number(number) => Json::Number(number).to_text(),
            Item::Text(text) => Json::Text(Cow::Borrowed(*text)).to_text(),
            Item::Part(part) => part.to_text(),
            Item::Moment(moment) => Ok(format!("\"{moment}\"")),
            Item::Pair(pair) => {
                let key = Json::Text(Cow::Borrowed(pair.key)).to_text()?;
                let (id, value) = (pair.id, pair.value.to_text()?);
                Ok(format!(
                    "{{\"id\": {id}, \"key\": {key}, \"value\": {value}}}"
                ))
            }
        }
    }

    /// Returns true if the comparison holds, and `None` if the values cannot be compared.
    ///
    /// # Errors
    /// The errors of [`Moment::compare`] and [`numbers::compare`].
    pub fn compare(
        &self,
        op: Comparison,
        other: &Item<'_>,
        uses_zone: bool,
    ) -> Result<Option<bool>> {
        let order = match (self, other) {
            (Item::Null, Item::Null) => Ordering::Equal,
            (Item::Null, _) | (_, Item::Null) => return Ok(Some(op == Comparison::NotEqual)),
            (Item::Boolean(left), Item::Boolean(right)) => left.cmp(right),
            (Item::Number(left), Item::Number(right)) => numbers::compare(left, right)?,
            (Item::Text(left), Item::Text(right)) => left.cmp(right),
            (Item::Moment(left), Item::Moment(right)) => match left.compare(right, uses_zone)? {
                Some(order) => order,
                None => return Ok(None),
            },
            _ => return Ok(None),
        };
        Ok(Some(op.holds(order)))
    }
}
