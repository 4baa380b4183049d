//! Collects the rows of a catalog table, and converts them to Arrow.

use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, BooleanArray, Int64Array, Int64Builder, ListBuilder, RecordBatch, StringArray,
    StringBuilder, new_null_array,
};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::Result;
use datafusion::datasource::MemTable;
use sql_functions::postgres::external;
use types::{Error, ErrorCode};

use super::definitions::{DefinedColumn, Definition};
use crate::limits::RESULT_ROWS_MAX;

/// A value in a catalog table.
#[derive(Clone, Debug, PartialEq)]
pub enum Cell {
    /// NULL, of any type.
    Null,
    /// A boolean.
    Boolean(bool),
    /// A number, or an object id.
    Number(i64),
    /// A text, a name or a single letter.
    Text(String),
    /// An array of numbers.
    Numbers(Vec<i64>),
    /// An array of texts.
    Texts(Vec<String>),
}

impl From<bool> for Cell {
    fn from(value: bool) -> Cell {
        Cell::Boolean(value)
    }
}

impl From<i64> for Cell {
    fn from(value: i64) -> Cell {
        Cell::Number(value)
    }
}

impl From<u32> for Cell {
    fn from(value: u32) -> Cell {
        Cell::Number(value.into())
    }
}

impl From<&str> for Cell {
    fn from(value: &str) -> Cell {
        Cell::Text(value.to_owned())
    }
}

impl From<String> for Cell {
    fn from(value: String) -> Cell {
        Cell::Text(value)
    }
}

impl From<Vec<i64>> for Cell {
    fn from(value: Vec<i64>) -> Cell {
        Cell::Numbers(value)
    }
}

impl<T: Into<Cell>> From<Option<T>> for Cell {
    fn from(value: Option<T>) -> Cell {
        value.map_or(Cell::Null, Into::into)
    }
}

/// The rows of one table.
pub struct Rows {
    table: &'static Definition,
    /// The values of columns that a row does not set.
    defaults: Vec<Cell>,
    rows: Vec<Vec<Cell>>,
}

impl Rows {
    /// Creates an empty list. Columns that a row does not set are NULL.
    pub fn new(table: &'static Definition) -> Rows {
        Rows {
            table,
            defaults: vec![Cell::Null; table.columns.len()],
            rows: Vec::new(),
        }
    }

    /// Creates an empty list for a table whose numbers, booleans and single letters are never NULL.
    /// Columns that a row does not set are 0, false or empty.
    pub fn with_defaults(table: &'static Definition) -> Rows {
        let default = |column: &DefinedColumn| match column.arrow_type() {
            ArrowType::Boolean => Cell::Boolean(false),
            ArrowType::Int16 | ArrowType::Int32 | ArrowType::Int64 | ArrowType::Float32 => {
                Cell::Number(0)
            }
            _ if column.type_name == "char" => Cell::Text(String::new()),
            _ => Cell::Null,
        };
        Rows {
            defaults: table.columns.iter().map(default).collect(),
            ..Rows::new(table)
        }
    }

    /// Appends a row with these values.
    pub fn add<'a>(&mut self, cells: impl IntoIterator<Item = (&'a str, Cell)>) {
        let mut row = self.defaults.clone();
        for (name, cell) in cells {
            let at = self.table.columns.iter().position(|c| c.name == name);
            debug_assert!(at.is_some(), "{} has no column {name}", self.table.name);
            if let Some(place) = at.and_then(|at| row.get_mut(at)) {
                *place = cell;
            }
        }
        self.rows.push(row);
    }

    /// Returns the table.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if there are more rows than a result can have.
    pub fn table(self) -> Result<MemTable> {
        if self.rows.len() > RESULT_ROWS_MAX {
            let name = self.table.name;
            let message = format!("{name} has more than {RESULT_ROWS_MAX} rows");
            let error = Error::new(ErrorCode::SqlExecutionError, message);
            return Err(external(error));
        }
        let columns = self.table.columns.iter().enumerate();
        let arrays = columns.map(|(at, column)| {
            let cells = self.rows.iter().map(|row| &row[at]);
            array(cells, &column.arrow_type())
        });
        let arrays: Vec<ArrayRef> = arrays.collect::<Result<_>>()?;
        let batch = RecordBatch::try_new(self.table.arrow_schema(), arrays)?;
        MemTable::try_new(batch.schema(), vec![vec![batch]])
    }
}

/// Converts a column. Its cells are NULL or fit the type.
fn array<'a>(cells: impl Iterator<Item = &'a Cell>, to: &ArrowType) -> Result<ArrayRef> {
    let array: ArrayRef = match to {
        ArrowType::Boolean => {
            let values = cells.map(|cell| match cell {
                Cell::Boolean(value) => Some(*value),
                _ => None,
            });
            Arc::new(values.collect::<BooleanArray>())
        }
        ArrowType::Utf8 => {
            let values = cells.map(|cell| match cell {
                Cell::Text(text) => Some(text.as_str()),
                _ => None,
            });
            Arc::new(values.collect::<StringArray>())
        }
        ArrowType::Int16 | ArrowType::Int32 | ArrowType::Int64 | ArrowType::Float32 => {
            let values = cells.map(|cell| match cell {
                Cell::Number(value) => Some(*value),
                _ => None,
            });
            Arc::new(values.collect::<Int64Array>())
        }
        ArrowType::List(item) if *item.data_type() != ArrowType::Utf8 => {
            let mut lists = ListBuilder::new(Int64Builder::new());
            for cell in cells {
                if let Cell::Numbers(numbers) = cell {
                    lists.values().append_slice(numbers);
                }
                lists.append(matches!(cell, Cell::Numbers(_)));
            }
            Arc::new(lists.finish())
        }
        ArrowType::List(_) => {
            let mut lists = ListBuilder::new(StringBuilder::new());
            for cell in cells {
                if let Cell::Texts(texts) = cell {
                    lists.values().extend(texts.iter().map(Some));
                }
                lists.append(matches!(cell, Cell::Texts(_)));
            }
            Arc::new(lists.finish())
        }
        // Columns of other types are always NULL.
        other => return Ok(new_null_array(other, cells.count())),
    };
    match array.data_type() == to {
        true => Ok(array),
        false => Ok(cast(&array, to)?),
    }
}

#[cfg(test)]
mod tests {
    use datafusion::arrow::array::{Array, AsArray};
    use datafusion::arrow::datatypes::Int16Type;

    use super::*;
    use crate::pg_catalog::{PG_CATALOG, definitions};

    #[test]
    fn columns_that_a_row_does_not_set_have_defaults() {
        let table = definitions::find(PG_CATALOG, "pg_index").expect("exists");
        let mut rows = Rows::with_defaults(table);
        rows.add([
            ("indexrelid", Cell::from(7_u32)),
            ("indkey", Cell::from(vec![2, 1])),
        ]);
        let column = |name: &str| {
            let at = table.columns.iter().position(|column| column.name == name);
            let at = at.expect("exists");
            let cells = rows.rows.iter().map(|row| &row[at]);
            array(cells, &table.columns[at].arrow_type()).expect("fits")
        };
        assert!(!column("indisunique").as_boolean().value(0));
        assert!(column("indpred").is_null(0));
        let key = column("indkey").as_list::<i32>().value(0);
        assert_eq!(key.as_primitive::<Int16Type>().values(), &[2, 1]);
        assert!(rows.table().is_ok());
    }
}
