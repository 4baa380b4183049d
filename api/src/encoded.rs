//! The parts of a response that the server has written as JSON itself. [`to_writer`] copies them
//! into the response, and does not read them again.

use std::io;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::ser::Formatter;
use serde_json::value::RawValue;

use crate::results::SchemaField;

/// Writes a value as JSON. Use it instead of `serde_json`'s functions for all types of this module,
/// which those would write as lists of bytes.
///
/// # Errors
/// Those of the writer, and of a value that cannot be serialized.
pub fn to_writer(writer: impl io::Write, value: &impl Serialize) -> serde_json::Result<()> {
    value.serialize(&mut serde_json::Serializer::with_formatter(
        writer, Verbatim,
    ))
}

/// Writes bytes as they are. serde's `RawValue` would have to parse them first.
struct Verbatim;

impl Formatter for Verbatim {
    fn write_byte_array<W: io::Write + ?Sized>(
        &mut self,
        to: &mut W,
        json: &[u8],
    ) -> io::Result<()> {
        to.write_all(json)
    }
}

/// The text of a JSON value.
#[derive(Clone, Debug)]
pub struct EncodedJson(String);

impl EncodedJson {
    /// Wraps a text, which must be valid JSON.
    pub fn new(json: String) -> EncodedJson {
        debug_assert!(serde_json::from_str::<&RawValue>(&json).is_ok());
        EncodedJson(json)
    }

    /// Returns the text.
    pub fn get(&self) -> &str {
        &self.0
    }

    /// Returns the text without copying it.
    pub fn into_string(self) -> String {
        self.0
    }
}

impl Serialize for EncodedJson {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0.as_bytes())
    }
}

impl<'de> Deserialize<'de> for EncodedJson {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<EncodedJson, D::Error> {
        let json = Box::<RawValue>::deserialize(from)?;
        Ok(EncodedJson(Box::<str>::from(json).into()))
    }
}

/// The columns of a result. Clones share them and their JSON, which is written once.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(from = "Vec<SchemaField>")]
pub struct EncodedSchema(Arc<(Vec<SchemaField>, OnceLock<String>)>);

impl EncodedSchema {
    /// Returns the columns as JSON.
    pub fn json(&self) -> &str {
        let (fields, json) = &*self.0;
        // Serialization cannot fail, because the type has only plain fields.
        json.get_or_init(|| serde_json::to_string(fields).unwrap_or_default())
    }
}

impl From<Vec<SchemaField>> for EncodedSchema {
    fn from(fields: Vec<SchemaField>) -> EncodedSchema {
        EncodedSchema(Arc::new((fields, OnceLock::new())))
    }
}

impl Deref for EncodedSchema {
    type Target = [SchemaField];

    fn deref(&self) -> &[SchemaField] {
        &self.0.0
    }
}

impl Serialize for EncodedSchema {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.json().as_bytes())
    }
}
