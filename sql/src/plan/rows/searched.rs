//! Computes the values of the entries in an index of texts or vectors.

use sql_catalog::work;
use sql_query::{CompiledExpr, vector_code};
use storage::search::{text_value, vector_value};
use types::opaque::OpaqueType;
use types::opaque::search::tsvector::Document;
use types::value::{DataType, Value};

use crate::limits::SEARCHED_ROWS_AT_ONCE;

/// A code that bounds no distance, so that every search reads its row.
const NO_CODE: &[u8] = &[0];

/// The TSVECTOR or VECTOR of a filled index.
pub(super) enum Searched {
    /// The column at this position.
    Column(usize),
    Expression(Box<CompiledExpr>),
}

/// The values of a row, and the key and the value of its entry.
type Record<'a> = (&'a [Value], &'a [u8], &'a mut Vec<u8>);

impl Searched {
    /// Replaces the value of each entry, which is the encoded primary key so far.
    pub fn encode(&self, data_type: DataType, records: &mut [Record<'_>]) -> types::Result<()> {
        let is_vector = data_type == DataType::Opaque(OpaqueType::VECTOR);
        for records in records.chunks_mut(SEARCHED_ROWS_AT_ONCE) {
            let rows: Vec<&[Value]> = records.iter().map(|(row, ..)| *row).collect();
            let results;
            let searched: Vec<&Value> = match self {
                Searched::Column(at) => rows.iter().map(|row| &row[*at]).collect(),
                Searched::Expression(expression) => {
                    results = match expression.eval_slices(&rows) {
                        Err(_) if is_vector => {
                            self.encode_failed(data_type, records)?;
                            continue;
                        }
                        results => results?,
                    };
                    results.iter().collect()
                }
            };
            for ((_, key, value), searched) in records.iter_mut().zip(searched) {
                work::step_over(searched.text_bytes())?;
                let bytes = match searched {
                    Value::Opaque(searched) => Some(searched.bytes()),
                    _ => None,
                };
                **value = if is_vector {
                    vector_value(value, &bytes.map(vector_code).unwrap_or_default())
                } else {
                    let lexemes = bytes
                        .map(Document::of)
                        .into_iter()
                        .flat_map(Document::lexemes);
                    text_value(key, value, lexemes.map(|lexeme| lexeme.text))
                };
            }
        }
        Ok(())
    }

    /// Encodes vectors whose expression fails for some row, such as a cast to other dimensions.
    /// Releases have dropped the WHERE that excludes such rows, so the index must accept them.
    fn encode_failed(&self, data_type: DataType, records: &mut [Record<'_>]) -> types::Result<()> {
        work::step(1)?;
        if let [(_, _, value)] = records {
            **value = vector_value(value, NO_CODE);
            return Ok(());
        }
        records
            .chunks_mut(1)
            .try_for_each(|one| self.encode(data_type, one))
    }
}
