//! The results of statements.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use sql_syntax::statement::Statement;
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
        /// What the statement has skipped or ignored.
        notices: Vec<String>,
        /// The levels of those that are not a NOTICE, such as `WARNING`, by their positions.
        levels: BTreeMap<usize, String>,
    },
}

impl Answer {
    /// Returns a result without rows.
    pub fn done(message: impl Into<String>) -> Answer {
        Answer::changed(message.into(), 0, None)
    }

    /// Returns the result of a statement that has changed rows.
    pub fn changed(message: String, row_count: u64, returning: Option<Rows>) -> Answer {
        let notices = Vec::new();
        Answer::Done {
            message,
            row_count,
            returning,
            notices,
            levels: BTreeMap::new(),
        }
    }

    /// Returns the result of a statement that has no effect. Its message is also a notice.
    pub fn ignored(message: String) -> Answer {
        Answer::done("").with_notice(message)
    }

    /// Returns the result of a statement that does nothing because of IF EXISTS or IF NOT EXISTS.
    pub fn skipped(reason: &str) -> Answer {
        Answer::done("").with_skipped(reason)
    }

    /// Returns the tag of this result of a statement.
    pub fn tag(&self, statement: &Statement) -> &'static str {
        let is_skipped =
            matches!(self, Answer::Done { message, notices, .. } if notices.contains(message));
        match statement {
            Statement::CreateTableAs(_) if is_skipped => "CREATE TABLE AS",
            _ => statement.tag(),
        }
    }

    /// Adds the notice that a part of the statement was skipped.
    #[must_use]
    pub fn with_skipped(self, reason: &str) -> Answer {
        self.with_notice(format!("{reason}, skipping"))
    }

    /// Adds a notice, which also becomes a part of the message.
    #[must_use]
    pub fn with_notice(mut self, notice: String) -> Answer {
        if let Answer::Done { notices, .. } = &mut self {
            notices.push(notice.clone());
        }
        self.with_message(&notice)
    }

    /// Adds a notice with the level `WARNING`.
    #[must_use]
    pub fn with_warning(mut self, warning: String) -> Answer {
        if let Answer::Done {
            notices, levels, ..
        } = &mut self
        {
            levels.insert(notices.len(), "WARNING".to_owned());
        }
        self.with_notice(warning)
    }

    /// Adds a part to the message.
    #[must_use]
    pub fn with_message(mut self, part: &str) -> Answer {
        if let Answer::Done { message, .. } = &mut self {
            message.push_str(if message.is_empty() { "" } else { "; " });
            message.push_str(part);
        }
        self
    }
}

/// Rows and their columns.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rows {
    /// The columns.
    pub columns: Columns,
    /// The rows. Each has one value per column.
    pub rows: Vec<Vec<Value>>,
}

/// The columns of a result. Clones are cheap.
#[derive(Clone, Default)]
pub struct Columns(Option<Arc<Shared>>);

struct Shared {
    columns: Vec<ResultColumn>,
    /// The form in which the server sends them, which this crate does not know.
    encoded: OnceLock<Box<dyn Any + Send + Sync>>,
}

impl Columns {
    /// Returns `encode(columns)`. The first result of all clones is kept, so the function must
    /// always be the same one.
    pub fn encoded<T: Any + Clone + Send + Sync>(&self, encode: fn(&[ResultColumn]) -> T) -> T {
        let kept = self.0.as_ref().and_then(|shared| {
            let kept = shared.encoded.get_or_init(|| Box::new(encode(self)));
            kept.downcast_ref::<T>()
        });
        kept.map_or_else(|| encode(self), T::clone)
    }

    /// Returns the memory that a cache must allow for [`Columns::encoded`].
    pub fn encoded_bytes_max(&self) -> usize {
        // The encoded form has each name as a text, and as JSON with up to six bytes for each one.
        self.iter().map(|column| 7 * column.name.len() + 512).sum()
    }

    /// Changes the columns, but not those of the clones.
    pub fn change(&mut self, change: impl FnOnce(&mut Vec<ResultColumn>)) {
        let mut columns = self.to_vec();
        change(&mut columns);
        *self = columns.into();
    }
}

impl Deref for Columns {
    type Target = [ResultColumn];

    fn deref(&self) -> &[ResultColumn] {
        self.0.as_ref().map_or(&[], |shared| &shared.columns)
    }
}

impl From<Vec<ResultColumn>> for Columns {
    fn from(columns: Vec<ResultColumn>) -> Columns {
        let encoded = OnceLock::new();
        Columns(Some(Arc::new(Shared { columns, encoded })))
    }
}

impl FromIterator<ResultColumn> for Columns {
    fn from_iter<I: IntoIterator<Item = ResultColumn>>(columns: I) -> Columns {
        Vec::from_iter(columns).into()
    }
}

impl<'a> IntoIterator for &'a Columns {
    type Item = &'a ResultColumn;
    type IntoIter = std::slice::Iter<'a, ResultColumn>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl PartialEq for Columns {
    fn eq(&self, other: &Columns) -> bool {
        **self == **other
    }
}

impl fmt::Debug for Columns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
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
    /// The type that PostgreSQL has here, if only PostgreSQL clients see it.
    pub exact: Option<ExactType>,
}

/// A type that results over HTTP do not show, such as `json` or `record`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExactType {
    /// Its object id.
    pub oid: u32,
    /// The object ids of the types of a record's fields. That of a nested record, or of an array of
    /// them, is followed by those of its own fields and by 0. For an array of an enum type, this is
    /// the type of its elements.
    pub fields: Vec<u32>,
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
            exact: None,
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

    /// Returns `pg_type` and the types of a record's fields, or with `is_exact` those of `exact`.
    pub fn shown_type(&self, is_exact: bool) -> (Option<u32>, Vec<u32>) {
        match &self.exact {
            Some(exact) if is_exact => (Some(exact.oid), exact.fields.clone()),
            _ => (self.pg_type, Vec::new()),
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

/// Returns the columns of SHOW STEPS, WAIT, SHOW CANCELLED, SHOW JOBS, SIGNAL or CANCEL, and `None`
/// for other statements.
pub fn step_columns(statement: &Statement) -> Option<Vec<ResultColumn>> {
    let columns: &[(&str, DataType)] = match statement {
        Statement::ShowSteps(_) | Statement::Wait(_) => &[
            ("name", DataType::Text),
            ("state", DataType::Text),
            ("result", DataType::Json),
            ("sender", DataType::Text),
            ("at", DataType::DateTime),
        ],
        Statement::ShowCancelled(_) => &[
            ("lease_id", DataType::Text),
            ("partition_id", DataType::Int),
            ("offset", DataType::BigInt),
            ("position", DataType::BigInt),
            ("remaining_ms", DataType::BigInt),
        ],
        Statement::ShowJobs(_) => &[
            ("group", DataType::Text),
            ("partition_id", DataType::Int),
            ("offset", DataType::BigInt),
            ("state", DataType::Text),
            ("row_key", DataType::Json),
        ],
        _ if statement.notifies() => &[("messages", DataType::BigInt)],
        _ => return None,
    };
    let column = |&(name, data_type): &(&str, DataType)| ResultColumn::new(name, data_type);
    Some(columns.iter().map(column).collect())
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
