//! Errors of texts that are not dates or times.

/// The reason why a text is not a date or time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Invalid {
    /// The format of the text is unknown.
    Syntax,
    /// A part is too large or too small, such as the day in `February 30, 2024`.
    Field,
    /// The offset from UTC is too large.
    Offset,
    /// There is no time zone with this name.
    Zone(String),
    /// The date is before the first date or after the last date that is supported.
    Range,
    /// This year is after the last one that is supported.
    Year(i32),
    /// The time is 24:00, which TIME does not contain.
    EndOfDay,
    /// The text means another date or time each day, such as `today`.
    Relative,
}
