//! `encode` and `decode`, whose base64 has padding and line breaks, unlike DataFusion's. Also
//! `convert_from` and `convert_to`, which know only the encoding UTF-8.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::general_purpose::{GeneralPurpose, PAD};
use types::SqlState;
use types::value::{DataType, Value};

use crate::by_row::{Arg, Function, Returns};
use crate::errors::failed;
use crate::values::bytes::{from_escapes, from_hex, to_escapes};

/// Like PostgreSQL, this ignores the bits that are left over in the last character.
const BASE64: GeneralPurpose =
    GeneralPurpose::new(&STANDARD, PAD.with_decode_allow_trailing_bits(true));
/// Number of bytes in a line of base64, which has 76 characters.
const LINE_BYTES: usize = 57;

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
                let bytes = match format.to_ascii_lowercase().as_str() {
                    "hex" => from_hex(text).ok_or_else(|| failed("invalid hexadecimal data")),
                    "base64" => from_base64(text).ok_or_else(|| failed("invalid base64 data")),
                    "escape" => from_escapes(text).ok_or_else(|| {
                        SqlState::InvalidText.failed("invalid input syntax for type bytea")
                    }),
                    _ => Err(unknown(format)),
                };
                bytes.map(Value::Bytes)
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
                    SqlState::InvalidCharacter.failed(format!("{message}: 0x{byte:02x}"))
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
            Err(SqlState::Unsupported.failed(message))
        }
    }
}

fn unknown(format: &str) -> types::Error {
    failed(format!("unrecognized encoding: \"{format}\""))
}

fn base64(bytes: &[u8]) -> String {
    let lines = bytes.chunks(LINE_BYTES).map(|line| BASE64.encode(line));
    lines.collect::<Vec<_>>().join("\n")
}

fn from_base64(text: &str) -> Option<Vec<u8>> {
    let digits: String = text.split_ascii_whitespace().collect();
    BASE64.decode(digits).ok()
}
