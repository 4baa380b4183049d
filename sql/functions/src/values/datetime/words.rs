//! The words in dates and times, except for the names of time zones.

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] = [
    "monday",
    "tuesday",
    "wednesday",
    "thursday",
    "friday",
    "saturday",
    "sunday",
];
/// Minimum length of an abbreviated name.
const NAME_MIN: usize = 3;
/// The words that refer to the present.
const RELATIVE: [&str; 4] = ["now", "today", "tomorrow", "yesterday"];

/// The meaning of a word.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Word {
    /// The month with this number, starting at 1.
    Month(u32),
    /// A day of the week, or a word such as `at`. It has no meaning.
    Filler,
    Am,
    Pm,
    Ad,
    Bc,
    /// The `T` between a date and a time.
    TimeFollows,
    /// A day of the Julian calendar follows, as in `J2460493`.
    JulianDayFollows,
    /// `allballs`, which is midnight in UTC.
    Midnight,
    Now,
    /// A day relative to today, which is 0.
    Day(i64),
    /// A unit, as in `y2024m07d01`. It is refused, as in later versions of PostgreSQL.
    Unit,
}

/// Returns the meaning of a word, or `None` if the word is unknown. An unknown word may be the name
/// of a time zone.
pub fn find(word: &str) -> Option<Word> {
    if let Some(month) = month(word) {
        return Some(Word::Month(month));
    }
    Some(match word.to_ascii_lowercase().as_str() {
        "at" | "on" | "weds" => Word::Filler,
        "am" => Word::Am,
        "pm" => Word::Pm,
        "ad" => Word::Ad,
        "bc" => Word::Bc,
        "t" => Word::TimeFollows,
        "j" | "jd" | "julian" => Word::JulianDayFollows,
        "allballs" => Word::Midnight,
        "now" => Word::Now,
        "yesterday" => Word::Day(-1),
        "today" => Word::Day(0),
        "tomorrow" => Word::Day(1),
        "y" | "m" | "d" | "h" | "mm" | "s" | "dow" | "doy" | "isodow" | "isoyear" | "dst" => {
            Word::Unit
        }
        _ => return named(word, &WEEKDAYS).map(|_| Word::Filler),
    })
}

/// Returns the number of a month, starting at 1. The first three letters of its name are enough.
pub fn month(word: &str) -> Option<u32> {
    named(word, &MONTHS)
}

/// Returns true if a text contains a word that refers to the present.
pub fn is_relative(text: &str) -> bool {
    let mut words = text.split(|c: char| !c.is_ascii_alphabetic());
    words.any(|word| {
        let mut relative = RELATIVE.iter();
        relative.any(|relative| relative.eq_ignore_ascii_case(word))
    })
}

/// Returns the position of a name in `names`, starting at 1.
fn named(word: &str, names: &[&str]) -> Option<u32> {
    let is_name = |name: &&str| {
        let start = name.get(..word.len());
        word.len() >= NAME_MIN && start.is_some_and(|start| start.eq_ignore_ascii_case(word))
    };
    let at = names.iter().position(is_name)?;
    u32::try_from(at).ok().map(|at| at + 1)
}
