//! SQLSTATE codes, from appendix A of PostgreSQL's manual. They are more precise than an
//! [`crate::ErrorCode`], and the place that creates an error chooses both.

macro_rules! states {
    ($($name:ident = $code:literal,)*) => {
        /// The cause of an error, as PostgreSQL's clients know it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum SqlState {
            $(#[doc = $code] $name,)*
        }

        impl SqlState {
            /// Returns the five characters of the code.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(SqlState::$name => $code,)*
                }
            }

            /// Parses a code. Returns `None` if this version does not know it.
            pub fn from_str_opt(text: &str) -> Option<SqlState> {
                match text {
                    $($code => Some(SqlState::$name),)*
                    _ => None,
                }
            }
        }
    };
}

states! {
    OutcomeUnknown = "08007",
    Unsupported = "0A000",
    NoActiveHandler = "0Z002",
    CardinalityViolation = "21000",
    DataException = "22000",
    StringTooLong = "22001",
    NumberOutOfRange = "22003",
    NullNotAllowed = "22004",
    ErrorInAssignment = "22005",
    InvalidDatetimeFormat = "22007",
    DatetimeOverflow = "22008",
    InvalidZoneOffset = "22009",
    SubstringError = "22011",
    DivisionByZero = "22012",
    InvalidFrameOffset = "22013",
    IntervalOverflow = "22015",
    InvalidNthValue = "22016",
    InvalidRegex = "2201B",
    InvalidLogarithm = "2201E",
    InvalidPower = "2201F",
    InvalidBuckets = "2201G",
    InvalidCharacter = "22021",
    InvalidValue = "22023",
    ArraySubscriptError = "2202E",
    InvalidText = "22P02",
    NotNullViolation = "23502",
    ForeignKeyViolation = "23503",
    UniqueViolation = "23505",
    CheckViolation = "23514",
    ActiveTransaction = "25001",
    ReadOnlyTransaction = "25006",
    NoTransaction = "25P01",
    FailedTransaction = "25P02",
    UndefinedStatement = "26000",
    InvalidPassword = "28P01",
    DependentObjects = "2BP01",
    NoReturnStatement = "2F005",
    UndefinedCursor = "34000",
    UndefinedSavepoint = "3B001",
    UndefinedSchema = "3F000",
    SerializationFailure = "40001",
    Deadlock = "40P01",
    InsufficientPrivilege = "42501",
    SyntaxError = "42601",
    DuplicateColumn = "42701",
    AmbiguousColumn = "42702",
    UndefinedColumn = "42703",
    UndefinedObject = "42704",
    DuplicateObject = "42710",
    DuplicateAlias = "42712",
    GroupingError = "42803",
    TypeMismatch = "42804",
    WrongObjectType = "42809",
    CannotCast = "42846",
    UndefinedFunction = "42883",
    GeneratedAlways = "428C9",
    UndefinedTable = "42P01",
    DuplicateCursor = "42P03",
    DuplicateStatement = "42P05",
    DuplicateSchema = "42P06",
    DuplicateTable = "42P07",
    InvalidColumnReference = "42P10",
    IndeterminateType = "42P18",
    InvalidRecursion = "42P19",
    WindowingError = "42P20",
    CheckOptionViolation = "44000",
    DiskFull = "53100",
    OutOfMemory = "53200",
    TooManyConnections = "53300",
    LimitExceeded = "54000",
    WrongState = "55000",
    ObjectInUse = "55006",
    LockNotAvailable = "55P03",
    Cancelled = "57014",
    SessionEnded = "57P01",
    CannotConnectNow = "57P03",
    RaiseException = "P0001",
    NoDataFound = "P0002",
    TooManyRows = "P0003",
    InternalError = "XX000",
}
