//! Replaces parts of a statement's text, and keeps the rest as it was written.

use sqlparser::tokenizer::Span;

use super::split::Offsets;

/// Returns the text with a new text in the place of each part. The parts do not overlap.
pub fn replace(text: &str, mut parts: Vec<(Span, String)>) -> String {
    parts.sort_unstable_by_key(|(part, _)| part.start);
    let mut replaced = String::with_capacity(text.len());
    let mut offsets = Offsets::new(text);
    let mut kept = 0;
    for (part, new) in parts {
        replaced.push_str(&text[kept..offsets.of(part.start)]);
        replaced.push_str(&new);
        kept = offsets.of(part.end);
    }
    replaced.push_str(&text[kept..]);
    replaced
}
