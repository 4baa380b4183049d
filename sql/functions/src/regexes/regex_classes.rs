//! Keeps the work of the `regex` crates on classes of characters short, because they cannot be
//! interrupted while they compile an expression.

use regex_automata::util::syntax;
use sql_catalog::work;
use types::Result;

/// Maximum number of alternatives that the crates may merge into one class, in quadratic time.
const MERGED_MAX: usize = 256;
/// Number of bytes by which [`fold_case`] may lengthen a class.
const FOLDED_GROWTH_MAX_BYTES: usize = 1_024;

/// Counts the parts of an expression that may be classes.
#[derive(Default)]
pub struct Merged(usize);

impl Merged {
    /// Counts a character of an expression. Returns a text to put before it, which is now and then
    /// an alternative that never matches. The crates merge no alternatives after that.
    pub fn before(&mut self, c: char, ignores_case: bool) -> &'static str {
        self.0 += usize::from(matches!(c, '[' | '(') || (c == '|' && ignores_case));
        if c != '|' || self.0 < MERGED_MAX {
            return "";
        }
        self.0 = 0;
        r"|\z0"
    }
}

/// Adds the other cases of its letters to the class at the end of `regex`, which begins at `start`.
/// That takes milliseconds for a wide range, and an expression can have thousands of them.
///
/// # Errors
/// Those of [`work::long`].
pub fn fold_case(regex: &mut String, start: usize) -> Result<()> {
    let class = &regex[start..];
    let wide = [r"\x", r"\S", r"\W"];
    if class.is_ascii() && !class[1..].contains('[') && !wide.iter().any(|of| class.contains(of)) {
        return Ok(());
    }
    work::long()?;
    // The compiler reports an invalid class.
    if let Ok(folded) = syntax::parse(&format!("(?i){class}")) {
        let folded = format!("(?-i:{folded})");
        if folded.len() <= class.len() + FOLDED_GROWTH_MAX_BYTES {
            regex.replace_range(start.., &folded);
        }
    }
    Ok(())
}
