//! Parses and writes BYTES as text.

/// Parses the text of a BYTES: `\x` and hexadecimal digits, or PostgreSQL's older format; see
/// [`from_escapes`].
pub fn parse(text: &str) -> Option<Vec<u8>> {
    match text.strip_prefix("\\x") {
        Some(hex) => from_hex(hex),
        None => from_escapes(text),
    }
}

/// Parses hexadecimal digits, with or without blanks between them.
pub fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digits = text.chars().filter(|c| !c.is_ascii_whitespace());
    let digits: Option<Vec<u8>> = digits
        .map(|c| c.to_digit(16).and_then(|digit| u8::try_from(digit).ok()))
        .collect();
    let digits = digits.filter(|digits| digits.len() % 2 == 0)?;
    Some(
        digits
            .chunks(2)
            .map(|pair| pair[0] << 4 | pair[1])
            .collect(),
    )
}

/// Parses a text in which `\012` stands for the byte with this octal number, and `\\` for a
/// backslash.
pub fn from_escapes(text: &str) -> Option<Vec<u8>> {
    let (mut bytes, mut rest) = (Vec::with_capacity(text.len()), text.as_bytes());
    while let Some((first, after)) = rest.split_first() {
        let (byte, taken) = match after {
            _ if *first != b'\\' => (*first, 0),
            [b'\\', ..] => (b'\\', 1),
            [a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', ..] => {
                ((a - b'0') << 6 | (b - b'0') << 3 | (c - b'0'), 3)
            }
            _ => return None,
        };
        bytes.push(byte);
        rest = &after[taken..];
    }
    Some(bytes)
}

/// Writes bytes in the format that [`from_escapes`] parses.
pub fn to_escapes(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for byte in bytes {
        match byte {
            b'\\' => text.push_str("\\\\"),
            1..128 => text.push(char::from(*byte)),
            _ => text.push_str(&format!("\\{byte:03o}")),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_have_two_formats() {
        for (text, bytes) in [
            ("\\x De Ad", Some(vec![0xde, 0xad])),
            ("a\\000\\\\\\377", Some(vec![b'a', 0, b'\\', 0xff])),
            ("é", Some("é".as_bytes().to_vec())),
            ("\\x0", None),
            ("\\xyz", None),
            ("a\\b", None),
            ("\\40", None),
        ] {
            assert_eq!(parse(text), bytes, "{text}");
        }
        let text = "a\\\\\\000\\303\\251";
        assert_eq!(
            from_escapes(text)
                .map(|bytes| to_escapes(&bytes))
                .as_deref(),
            Some(text)
        );
    }
}
