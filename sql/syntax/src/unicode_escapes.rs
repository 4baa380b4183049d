//! Replaces Unicode escapes such as `\00e9`, for `U&'…'` and the function `unistr`.

/// The escapes of `U&'…'`: the text after the escape character, and the number of digits.
const OF_LITERALS: [(&str, usize); 2] = [("+", 6), ("", 4)];
/// The escapes of `unistr`.
const OF_FUNCTION: [(&str, usize); 4] = [("+", 6), ("u", 4), ("U", 8), ("", 4)];

const INVALID_PAIR: &str = "invalid Unicode surrogate pair";

/// Returns the value of a literal or name after `U&`.
///
/// # Errors
/// Returns PostgreSQL's message for an invalid escape.
pub fn of_literal(text: &str, escape: char) -> Result<String, &'static str> {
    unescaped(text, escape, &OF_LITERALS)
}

/// Returns the result of `unistr`.
///
/// # Errors
/// As [`of_literal`].
pub fn unistr(text: &str) -> Result<String, &'static str> {
    unescaped(text, '\\', &OF_FUNCTION)
}

fn unescaped(text: &str, escape: char, forms: &[(&str, usize)]) -> Result<String, &'static str> {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((plain, after)) = rest.split_once(escape) {
        out.push_str(plain);
        if let Some(after) = after.strip_prefix(escape) {
            out.push(escape);
            rest = after;
            continue;
        }
        let (mut code, mut after) = code_point(after, forms)?;
        // Two surrogates of UTF-16 stand for one character.
        if (0xd800..0xdc00).contains(&code) {
            let second = after.strip_prefix(escape).ok_or(INVALID_PAIR)?;
            let (low @ 0xdc00..0xe000, end) = code_point(second, forms)? else {
                return Err(INVALID_PAIR);
            };
            (code, after) = (0x1_0000 + ((code - 0xd800) << 10) + (low - 0xdc00), end);
        }
        match char::from_u32(code) {
            None if (0xdc00..0xe000).contains(&code) => return Err(INVALID_PAIR),
            None | Some('\0') => return Err("invalid Unicode escape value"),
            Some(character) => out.push(character),
        }
        rest = after;
    }
    out.push_str(rest);
    Ok(out)
}

/// Reads the number after an escape character, and returns it with the rest of the text.
fn code_point<'a>(text: &'a str, forms: &[(&str, usize)]) -> Result<(u32, &'a str), &'static str> {
    let found = forms.iter().find_map(|(start, length)| {
        let (digits, rest) = text.strip_prefix(*start)?.split_at_checked(*length)?;
        let is_number = digits.bytes().all(|byte| byte.is_ascii_hexdigit());
        let code = u32::from_str_radix(digits, 16).ok().filter(|_| is_number)?;
        Some((code, rest))
    });
    found.ok_or("invalid Unicode escape")
}
