//! Letters, digits and their cases as in Unicode 17, whichever version the compiler has.
//!
//! Index entries contain results of `lower` and `to_tsvector`, so these must never change. See
//! docs/adr/0096.

/// Returns true if a later version gives this character a case, or makes it part of words.
fn is_newer(c: char) -> bool {
    matches!(
        u32::from(c),
        0x558 | 0x58b..=0x58c | 0x5c8..=0x5c9 | 0xb53..=0xb54 | 0x1ade..=0x1adf
            | 0x1aec..=0x1af0 | 0x208f | 0x209d..=0x209f | 0xa7dd..=0xa7e2 | 0xab6c..=0xab6d
            | 0x107bb..=0x107bf | 0x10ec9..=0x10ef9 | 0x11b0a | 0x11df0..=0x11df1
            | 0x1246f..=0x1247f | 0x12550..=0x12686 | 0x18cd6..=0x18cda | 0x18d1f..=0x18d20
            | 0x18e00..=0x191d2 | 0x1b123..=0x1b128 | 0x1b168 | 0x1d127..=0x1d128
            | 0x1d25b..=0x1d25c | 0x1d6a6 | 0x1df1f..=0x1df24 | 0x1df2b..=0x1dfff | 0x2b81e
            | 0x3d000..=0x3fc3f
    )
}

/// See [`char::is_alphabetic`].
pub fn is_alphabetic(c: char) -> bool {
    c.is_alphabetic() && !is_newer(c)
}

/// See [`char::is_numeric`].
pub fn is_numeric(c: char) -> bool {
    c.is_numeric() && !is_newer(c)
}

/// See [`char::is_alphanumeric`].
pub fn is_alphanumeric(c: char) -> bool {
    c.is_alphanumeric() && !is_newer(c)
}

/// See [`char::to_lowercase`].
pub fn lower(c: char) -> impl Iterator<Item = char> {
    c.to_lowercase()
        .map(move |lower| if is_newer(c) { c } else { lower })
}

/// Returns the character in upper case, or unchanged if that would take several characters.
pub fn upper(c: char) -> char {
    let mut capital = c.to_uppercase();
    match (capital.next(), capital.next()) {
        (Some(only), None) if !is_newer(c) && !is_newer(only) => only,
        _ => c,
    }
}

/// See [`str::to_lowercase`].
pub fn lowercase(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    let mut lower = String::with_capacity(text.len());
    for part in text.split_inclusive(is_newer) {
        let (known, newer) = part.split_at(part.trim_end_matches(is_newer).len());
        lower.push_str(&known.to_lowercase());
        lower.push_str(newer);
    }
    lower
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number comes from the methods of `char` and `str` in Rust 1.95, which has Unicode 17.
    #[test]
    fn all_characters_behave_as_in_unicode_17() {
        let mut digest = 0_u64;
        let mut add = |n: u32| digest = digest.wrapping_mul(1_000_003).wrapping_add(u64::from(n));
        for c in char::MIN..=char::MAX {
            // The lower case of a sigma depends on the characters before it.
            let text = lowercase(&format!("{c}Σ a{c}Σ"));
            let cases = lower(c).chain([upper(c)]).chain(text.chars());
            cases.map(u32::from).for_each(&mut add);
            add(u32::from(is_alphabetic(c)));
            add(u32::from(is_numeric(c)));
            assert_eq!(is_alphanumeric(c), is_alphabetic(c) || is_numeric(c));
        }
        let version = char::UNICODE_VERSION;
        assert_eq!(
            digest, 1_653_054_601_343_891_930,
            "add the characters of Unicode {version:?} to `is_newer`"
        );
    }
}
