//! Statements about the session of a PostgreSQL client. The code that serves the connection runs
//! them, so they contain other statements as texts, which it sends to the SQL service.

use super::TransactionModes;
use crate::names::QualifiedName;
use crate::param::{DeclaredType, TypeText};

/// A statement that only a connection of PostgreSQL's protocol can run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SessionStatement {
    /// SET.
    Set {
        /// Name in lower case.
        name: String,
        /// The new value, or none for DEFAULT. Only the value of `search_path` keeps its quotes.
        value: Option<String>,
        /// True for SET LOCAL, which ends with the transaction.
        is_local: bool,
    },
    /// SET TRANSACTION or SET SESSION CHARACTERISTICS AS TRANSACTION.
    SetModes {
        /// The modes.
        modes: TransactionModes,
        /// True for SET SESSION CHARACTERISTICS, which changes the modes of later transactions.
        is_default: bool,
    },
    /// SHOW, with the setting's name in lower case, or none for ALL.
    Show(Option<String>),
    /// RESET, with the setting's name in lower case, or none for ALL.
    Reset(Option<String>),
    /// DISCARD.
    Discard(Discarded),
    /// PREPARE.
    Prepare(PrepareStatement),
    /// EXECUTE of a prepared statement, also in CREATE TABLE … AS.
    Execute(ExecuteStatement),
    /// DEALLOCATE, with the statement's name, or none for ALL.
    Deallocate(Option<String>),
    /// LISTEN, with the name of a topic.
    Listen(String),
    /// UNLISTEN, with the name of a topic, or none for all topics.
    Unlisten(Option<String>),
    /// DECLARE, FETCH, MOVE or CLOSE.
    Cursor(CursorStatement),
    /// COPY.
    Copy(CopyStatement),
}

/// What DISCARD removes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discarded {
    /// Everything that belongs to the session.
    All,
    /// Temporary tables.
    Temporary,
    /// The numbers for `currval` and `lastval`.
    Sequences,
    /// Cached plans, of which there are none.
    Plans,
}

impl SessionStatement {
    /// Returns the kind of the statement, which is also the tag of its result.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Set { .. } | Self::SetModes { .. } => "SET",
            Self::Show(_) => "SHOW",
            Self::Reset(_) => "RESET",
            Self::Discard(Discarded::All) => "DISCARD ALL",
            Self::Discard(Discarded::Temporary) => "DISCARD TEMP",
            Self::Discard(Discarded::Sequences) => "DISCARD SEQUENCES",
            Self::Discard(Discarded::Plans) => "DISCARD PLANS",
            Self::Prepare(_) => "PREPARE",
            Self::Execute(_) => "EXECUTE",
            Self::Deallocate(None) => "DEALLOCATE ALL",
            Self::Deallocate(Some(_)) => "DEALLOCATE",
            Self::Listen(_) => "LISTEN",
            Self::Unlisten(_) => "UNLISTEN",
            Self::Cursor(CursorStatement::Declare { .. }) => "DECLARE CURSOR",
            Self::Cursor(CursorStatement::Fetch { is_move: true, .. }) => "MOVE",
            Self::Cursor(CursorStatement::Fetch { .. }) => "FETCH",
            Self::Cursor(CursorStatement::Close(Some(_))) => "CLOSE CURSOR",
            Self::Cursor(CursorStatement::Close(None)) => "CLOSE CURSOR ALL",
            Self::Copy(_) => "COPY",
        }
    }
}

/// A PREPARE statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrepareStatement {
    /// The name of the prepared statement.
    pub name: String,
    /// The declared types of its first parameters. `None` for a type that follows from the
    /// statement.
    pub params: Vec<Option<DeclaredType>>,
    /// The types of users among them, by position.
    pub user_types: Vec<(usize, TypeText)>,
    /// A query that fails to plan if a declared type does not exist. `None` if all are built in.
    pub types_query: Option<String>,
    /// The text of the prepared statement.
    pub text: String,
}

/// An EXECUTE statement, except for EXECUTE AS USER.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecuteStatement {
    /// The text before EXECUTE in CREATE TABLE … AS EXECUTE. Empty for other statements.
    pub before: String,
    /// The text after the values of the parameters, such as WITH NO DATA.
    pub after: String,
    /// The name of the prepared statement.
    pub name: String,
    /// The values of the statement's parameters.
    pub arguments: Arguments,
}

/// The values of parameters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Arguments {
    /// Literals as texts. NULL is `None`.
    Literals(Vec<Option<String>>),
    /// A query whose only row contains the values as texts.
    Query(String),
}

/// A statement about cursors. The code that serves PostgreSQL clients runs it, because a cursor
/// belongs to a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CursorStatement {
    /// DECLARE.
    Declare {
        /// The name of the new cursor.
        name: String,
        /// True for BINARY.
        is_binary: bool,
        /// False for NO SCROLL and for queries that lock rows. Such cursors only move forward.
        is_scrollable: bool,
        /// True for WITH HOLD, which lets the cursor outlive its transaction.
        is_holdable: bool,
        /// The text of the cursor's query.
        query: String,
    },
    /// FETCH or MOVE.
    Fetch {
        /// The name of the cursor.
        name: String,
        /// The rows to fetch.
        movement: Movement,
        /// True for MOVE, which skips the rows instead of returning them.
        is_move: bool,
    },
    /// CLOSE, with the name of the cursor, or none for ALL.
    Close(Option<String>),
}

/// The rows that a cursor fetches. It then stands on the last of them, or outside of the result if
/// there were fewer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Movement {
    /// A number of rows, backward if it is negative. Zero stands for the current row.
    Rows(i64),
    /// The row at this distance from the current one.
    Relative(i64),
    /// The row with this number, counted from the end if it is negative.
    Absolute(i64),
}

/// A COPY statement. The code that serves PostgreSQL clients runs it as an INSERT or as a query,
/// because the rows are sent in messages of PostgreSQL's protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyStatement {
    /// The table or query to copy.
    pub subject: CopySubject,
    /// True for `FROM STDIN`, which writes rows, and false for `TO STDOUT`.
    pub is_from: bool,
    /// True for FREEZE. If the table is empty, it can then get more rows than fit into a
    /// transaction.
    pub is_frozen: bool,
    /// The form of the data.
    pub options: CopyOptions,
}

/// The table or query of a COPY statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopySubject {
    /// A table.
    Table {
        /// The table's name.
        name: QualifiedName,
        /// The columns in the order of the data. Empty for all columns that are not generated.
        columns: Vec<String>,
    },
    /// The text of a query.
    Query(String),
}

/// The form of the data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyOptions {
    /// The format.
    pub format: CopyFormat,
    /// The byte between two values.
    pub delimiter: u8,
    /// The text that stands for NULL.
    pub null: String,
    /// True if the first line contains the names of the columns.
    pub has_header: bool,
    /// In CSV, the quote around values.
    pub quote: u8,
    /// In CSV, the byte that is written before a quote within a value.
    pub escape: u8,
    /// FORCE_QUOTE: in CSV, the columns whose values are always quoted. An empty list stands for
    /// all columns.
    pub force_quote: Option<Vec<String>>,
    /// FORCE_NULL: the same for the columns in which `null` stands for NULL also in quotes.
    pub force_null: Option<Vec<String>>,
    /// FORCE_NOT_NULL: the same for the columns in which `null` without quotes is a text.
    pub force_not_null: Option<Vec<String>>,
}

/// The formats of PostgreSQL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyFormat {
    /// One line per row, with escapes.
    Text,
    /// Comma-separated values.
    Csv,
    /// The binary format of each type.
    Binary,
}
