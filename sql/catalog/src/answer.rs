//! The results of statements.

use std::sync::Arc;

use sql_syntax::statement::{AdvisoryCall, AdvisoryLocks};
use types::enum_type::EnumType;
use types::value::{DataType, Value};

/// The result of one statement.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// The result of a query.
    Rows(Rows),
    /// The statement was executed.
    Done {
        /// A message for the user, such as `Inserted 1 row(s)`.
        message: String,
        /// Number of rows that the statement has inserted or matched. 0 for statements that do not
        /// change rows.
        row_count: u64,
        /// The rows of RETURNING.
        returning: Option<Rows>,
    },
}

impl Answer {
    /// Returns a result without rows.
    pub fn done(message: impl Into<String>) -> Answer {
        Answer::Done {
            message: message.into(),
            row_count: 0,
            returning: None,
        }
    }
}

/// Rows and their columns.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rows {
    /// The columns.
    pub columns: Vec<ResultColumn>,
    /// The rows. Each has one value per column.
    pub rows: Vec<Vec<Value>>,
}

/// A column of a result.
#[derive(Clone, Debug, PartialEq)]
pub struct ResultColumn {
    /// Its name or alias.
    pub name: String,
    /// Its type.
    pub data_type: DataType,
    /// True if the column was declared as FLOAT, which is stored as a DOUBLE.
    pub is_float: bool,
    /// `pk` if the column is part of the table's primary key, `nn` if it is never null.
    pub flags: Vec<&'static str>,
    /// Object id of the type in PostgreSQL's protocol, if `data_type` does not determine it.
    pub pg_type: Option<u32>,
    /// The enum type of the values, or of the values in arrays.
    pub enum_type: Option<Arc<EnumType>>,
    /// The length of a CHAR(n). Clients see its values padded with spaces to this length, see
    /// [`types::cell::padded`].
    pub char_length: Option<u32>,
    /// True if the values are the texts of rows, such as `(1,a)`, or of arrays of rows.
    pub is_record: bool,
}

/// Object id of the type CHAR(n).
const BPCHAR: u32 = 1042;

impl ResultColumn {
    /// Returns a column without flags.
    pub fn new(name: impl Into<String>, data_type: DataType) -> ResultColumn {
        ResultColumn {
            name: name.into(),
            data_type,
            is_float: false,
            flags: Vec::new(),
            pg_type: None,
            enum_type: None,
            char_length: None,
            is_record: false,
        }
    }

    /// Gives the column the type CHAR(n) with this length. Changes nothing if `length` is `None`.
    #[must_use]
    pub fn with_char_length(self, length: Option<u32>) -> ResultColumn {
        ResultColumn {
            pg_type: length.map(|_| BPCHAR).or(self.pg_type),
            char_length: length,
            ..self
        }
    }

    /// Returns the modifier of the type in PostgreSQL's protocol, if `data_type` does not determine
    /// it.
    pub fn pg_modifier(&self) -> Option<i32> {
        // PostgreSQL adds the four bytes of a value's header to the length.
        let length = i32::try_from(self.char_length?).ok()?;
        length.checked_add(4)
    }
}

/// The object id of the type `void`, which functions without a result return.
const VOID: u32 = 2278;

/// Returns the columns of the result of calls that use advisory locks.
pub fn lock_columns(locks: &AdvisoryLocks) -> Vec<ResultColumn> {
    let column = |call: &AdvisoryCall| match call.function.returns_boolean() {
        true => ResultColumn::new(&call.column, DataType::Boolean),
        false => ResultColumn {
            pg_type: Some(VOID),
            ..ResultColumn::new(&call.column, DataType::Text)
        },
    };
    locks.calls.iter().map(column).collect()
}
