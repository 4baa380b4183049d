//! Reads and writes single lexemes, in the same way for TSVECTOR and TSQUERY.

use crate::limits::LEXEME_MAX_BYTES;

/// The letters of the weights 0 to 3.
pub(super) const WEIGHTS: [char; 4] = ['D', 'C', 'B', 'A'];

/// Returns the weight with this letter, in upper or lower case.
pub(super) fn weight_of(letter: char) -> Option<u8> {
    let mut weights = (0..).zip(WEIGHTS);
    let (weight, _) = weights.find(|(_, known)| known.eq_ignore_ascii_case(&letter))?;
    Some(weight)
}

/// Returns true for the characters that separate lexemes. Non-breaking spaces do not.
pub(super) fn is_space(c: char) -> bool {
    c.is_whitespace() && !matches!(c, '\u{85}' | '\u{a0}' | '\u{2007}' | '\u{202f}')
}

/// Returns true if a value can contain this lexeme.
pub(super) fn is_valid(lexeme: &[u8]) -> bool {
    let is_plain = lexeme.iter().all(|byte| matches!(byte, 1..0x80));
    (1..=LEXEME_MAX_BYTES).contains(&lexeme.len())
        && (is_plain || std::str::from_utf8(lexeme).is_ok_and(|text| !text.contains('\0')))
}

/// Takes a lexeme from the start of `rest`. One without quotes ends before a space, a colon or one
/// of `ends`. Returns `None` if the lexeme is empty or unfinished.
pub(super) fn take(rest: &mut &str, ends: &[char]) -> Option<String> {
    let is_quoted = rest.starts_with('\'');
    let mut chars = rest[usize::from(is_quoted)..].chars();
    let mut lexeme = String::new();
    loop {
        *rest = chars.as_str();
        let is_end = |c: char| is_space(c) || ends.contains(&c) || (c == ':' && !lexeme.is_empty());
        match chars.next() {
            Some('\\') => lexeme.push(chars.next()?),
            Some('\'') if is_quoted => {
                *rest = chars.as_str();
                match chars.next() {
                    Some('\'') => lexeme.push('\''),
                    _ => break,
                }
            }
            Some(c) if is_quoted || !is_end(c) => lexeme.push(c),
            None if is_quoted => return None,
            _ => break,
        }
    }
    (!lexeme.is_empty()).then_some(lexeme)
}

/// Takes the digits at the start of `rest`, and returns their number or at most `u16::MAX`.
pub(super) fn take_number(rest: &mut &str) -> Option<u16> {
    let after = rest.trim_start_matches(|c: char| c.is_ascii_digit());
    let digits = &rest[..rest.len() - after.len()];
    *rest = after;
    (!digits.is_empty()).then(|| digits.parse().unwrap_or(u16::MAX))
}

/// Takes a lexeme of the binary formats, which ends with a zero byte.
pub(super) fn take_binary<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (lexeme, after) = rest.split_at(rest.iter().position(|byte| *byte == 0)?);
    *rest = &after[1..];
    is_valid(lexeme).then_some(lexeme)
}

/// Writes a lexeme in quotes.
pub(super) fn write(text: &mut String, lexeme: &[u8]) {
    text.push('\'');
    for c in String::from_utf8_lossy(lexeme).chars() {
        if matches!(c, '\'' | '\\') {
            text.push(c);
        }
        text.push(c);
    }
    text.push('\'');
}
