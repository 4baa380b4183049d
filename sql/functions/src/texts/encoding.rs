//! `encode` and `decode`, whose base64 has padding and line breaks, unlike DataFusion's. Also
//! `convert_from` and `convert_to`, which know only the encoding UTF-8.

use types::value::{DataType, Value};

use crate::by_row::{Arg, Function, Returns};
use crate::errors::failed;
use crate::values::bytes::{from_escapes, from_hex, to_escapes};

const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
/// Number of base64 characters in a line.
const LINE_LENGTH: usize = 76;

pub const FUNCTIONS: &[Function] = &[
    Function {
        name: "$hex",
        args: &[Arg::Bytes],
        result: Returns::Always(DataType::Text),
        call: |args| match args {
            [Value::Bytes(bytes)] => Ok(Value::Text(hex(bytes))),
            _ => Ok(Value::Null),
        },
    },
    Function {
        name: "encode",
        args: &[Arg::Bytes, Arg::Text],
        result: Returns::Always(DataType::Text),
        call: |args| match args {
            [Value::Bytes(bytes), Value::Text(format)] => {
                Ok(Value::Text(match format.to_ascii_lowercase().as_str() {
                    "hex" => hex(bytes),
                    "base64" => base64(bytes),
                    "escape" => to_escapes(bytes),
                    _ => return Err(unknown(format)),
                }))
            }
            _ => Ok(Value::Null),
        },
    },
    Function {
        name: "decode",
        args: &[Arg::Text, Arg::Text],
        result: Returns::Always(DataType::Bytes),
        call: |args| match args {
            [Value::Text(text), Value::Text(format)] => {
                let (bytes, what) = match format.to_ascii_lowercase().as_str() {
                    "hex" => (from_hex(text), "hexadecimal data"),
                    "base64" => (from_base64(text), "base64 data"),
                    "escape" => (from_escapes(text), "input syntax for type bytea"),
                    _ => return Err(unknown(format)),
                };
                let bytes = bytes.ok_or_else(|| failed(format!("invalid {what}")))?;
                Ok(Value::Bytes(bytes))
            }
            _ => Ok(Value::Null),
        },
    },
    Function {
        name: "convert_from",
        args: &[Arg::Bytes, Arg::Text],
        result: Returns::Always(DataType::Text),
        call: |args| match args {
            [Value::Bytes(bytes), Value::Text(encoding)] => {
                check_utf8(encoding)?;
                let invalid = |byte: u8| {
                    let message = "invalid byte sequence for encoding \"UTF8\"";
                    failed(format!("{message}: 0x{byte:02x}"))
                };
                if bytes.contains(&0) {
                    return Err(invalid(0));
                }
                let text = String::from_utf8(bytes.clone()).map_err(|error| {
                    let at = error.utf8_error().valid_up_to();
                    invalid(bytes.get(at).copied().unwrap_or_default())
                })?;
                Ok(Value::Text(text))
            }
            _ => Ok(Value::Null),
        },
    },
    Function {
        name: "convert_to",
        args: &[Arg::Text, Arg::Text],
        result: Returns::Always(DataType::Bytes),
        call: |args| match args {
            [Value::Text(text), Value::Text(encoding)] => {
                check_utf8(encoding)?;
                Ok(Value::Bytes(text.clone().into_bytes()))
            }
            _ => Ok(Value::Null),
        },
    },
];

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn check_utf8(encoding: &str) -> types::Result<()> {
    match encoding.to_ascii_lowercase().as_str() {
        "utf8" | "utf-8" | "unicode" => Ok(()),
        _ => {
            let message = format!("not supported: encoding \"{encoding}\"; use UTF8");
            Err(failed(message))
        }
    }
}

fn unknown(format: &str) -> types::Error {
    failed(format!("unrecognized encoding: \"{format}\""))
}

fn base64(bytes: &[u8]) -> String {
    let mut text = String::new();
    for group in bytes.chunks(3) {
        if !text.is_empty() && text.len() % (LINE_LENGTH + 1) == LINE_LENGTH {
            text.push('\n');
        }
        let at = |at: usize| u32::from(group.get(at).copied().unwrap_or(0));
        let bits = at(0) << 16 | at(1) << 8 | at(2);
        for digit in 0..4 {
            text.push(match digit <= group.len() {
                true => char::from(ALPHABET[(bits >> (18 - 6 * digit) & 63) as usize]),
                false => '=',
            });
        }
    }
    text
}

fn from_base64(text: &str) -> Option<Vec<u8>> {
    let text: Vec<u8> = text
        .bytes()
        .filter(|byte| !byte.is_ascii_whitespace())
        .collect();
    let digits = text.iter().take_while(|byte| **byte != b'=').count();
    let is_padded = text.len().is_multiple_of(4) && text.len() - digits <= 2;
    if !is_padded || text[digits..].iter().any(|byte| *byte != b'=') {
        return None;
    }
    let mut bytes = Vec::with_capacity(digits * 3 / 4);
    for group in text[..digits].chunks(4) {
        let mut bits = 0_u32;
        for at in 0..4 {
            let digit = match group.get(at) {
                Some(byte) => ALPHABET.iter().position(|letter| letter == byte)?,
                None => 0,
            };
            bits = bits << 6 | u32::try_from(digit).ok()?;
        }
        bytes.extend(&bits.to_be_bytes()[1..group.len()]);
    }
    Some(bytes)
}
