//! Parses the LIKE clauses of CREATE TABLE.

use std::collections::BTreeSet;

use types::Result;

use super::tokens::Tokens;
use crate::statement::{LikeClause, LikePart};

/// The words after INCLUDING and EXCLUDING. Tables have no compression, statistics or storage
/// options, so these words have no effect.
const PARTS: [(&str, &[LikePart]); 10] = [
    (
        "ALL",
        &[
            LikePart::Comments,
            LikePart::Constraints,
            LikePart::Defaults,
            LikePart::Generated,
            LikePart::Identity,
            LikePart::Indexes,
        ],
    ),
    ("COMMENTS", &[LikePart::Comments]),
    ("COMPRESSION", &[]),
    ("CONSTRAINTS", &[LikePart::Constraints]),
    ("DEFAULTS", &[LikePart::Defaults]),
    ("GENERATED", &[LikePart::Generated]),
    ("IDENTITY", &[LikePart::Identity]),
    ("INDEXES", &[LikePart::Indexes]),
    ("STATISTICS", &[]),
    ("STORAGE", &[]),
];

/// Parses a clause after the word LIKE. `position` is the number of columns before it.
pub(super) fn like(tokens: &mut Tokens<'_>, position: usize) -> Result<LikeClause> {
    let source = tokens.qualified_name("a table")?;
    let mut parts = BTreeSet::new();
    loop {
        let includes = tokens.take_words(&["INCLUDING"]);
        if !includes && !tokens.take_words(&["EXCLUDING"]) {
            break;
        }
        let mut known = PARTS.into_iter();
        let Some((_, named)) = known.find(|(word, _)| tokens.take_words(&[*word])) else {
            let words = PARTS.map(|(word, _)| word).join(", ");
            return Err(tokens.expected(&format!("one of {words}")));
        };
        match includes {
            true => parts.extend(named),
            false => parts.retain(|part| !named.contains(part)),
        }
    }
    Ok(LikeClause {
        source,
        position,
        parts,
    })
}
