//! Opens files as people save them: compressed or not, and in any encoding.

use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, Write};
use std::path::Path;

use encoding_rs::{DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};
use flate2::read::MultiGzDecoder;

/// Number of bytes that are converted at once.
const BUFFER_BYTES: usize = 64 * 1024;

/// The first bytes of files that cannot be read, and what to do with them.
const REFUSED: [(&[u8], &str); 4] = [
    (
        b"PK\x03\x04",
        "a ZIP archive or a workbook; unpack it, or save the sheet as CSV",
    ),
    (b"\xd0\xcf\x11\xe0", "a workbook; save the sheet as CSV"),
    (
        b"\xfd7zXZ\0",
        "compressed with xz; decompress it, or use gzip or zstd",
    ),
    (
        b"BZh91AY",
        "compressed with bzip2; decompress it, or use gzip or zstd",
    ),
];

/// Parses the value of `--encoding`.
pub fn encoding(label: &str) -> Result<&'static Encoding, String> {
    let found = Encoding::for_label_no_replacement(label.as_bytes());
    found.ok_or_else(|| "unknown; examples are utf-8, utf-16le, windows-1252 and shift_jis".into())
}

/// Returns the content of a file, or of standard input, as a file that can be read several times.
/// Removes the compression of gzip and zstd.
pub fn open(path: Option<&Path>) -> io::Result<File> {
    let mut file = match path.map(File::open).transpose()? {
        Some(file) if file.metadata()?.is_file() => file,
        Some(pipe) => copied(pipe)?,
        None => copied(io::stdin().lock())?,
    };
    let head = head(&mut file, 8)?;
    if let Some((_, what)) = REFUSED.iter().find(|(magic, _)| head.starts_with(magic)) {
        return Err(io::Error::other(format!("the file is {what}")));
    }
    let (name, content) = match head.as_slice() {
        [0x1f, 0x8b, ..] => ("gzip", copied(MultiGzDecoder::new(file))),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => ("zstd", copied(zstd::Decoder::new(file)?)),
        _ => return Ok(file),
    };
    content.map_err(|error| io::Error::other(format!("cannot decompress {name}: {error}")))
}

fn copied(mut input: impl Read) -> io::Result<File> {
    let mut copy = tempfile::tempfile()?;
    io::copy(&mut input, &mut copy)?;
    Ok(copy)
}

/// Returns the first bytes of a file, and leaves it at its start.
pub fn head(file: &mut File, bytes: u64) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    file.rewind()?;
    Read::by_ref(file).take(bytes).read_to_end(&mut head)?;
    file.rewind()?;
    Ok(head)
}

/// Returns the text of a file in UTF-8, without a byte order mark. Such a mark determines the
/// encoding. Without one and without `given`, it is UTF-8, or UTF-16 if the first character shows
/// that.
///
/// # Errors
/// Names the first line that is not valid in the encoding.
pub fn decoded(mut file: File, given: Option<&'static Encoding>) -> io::Result<File> {
    let start = head(&mut file, 4)?;
    let encoding = match start.as_slice() {
        [0xff, 0xfe, 0, 0] | [0, 0, ..] => {
            return Err(io::Error::other(
                "the file is binary or in UTF-32; save it as UTF-8",
            ));
        }
        _ if let Some((marked, _)) = Encoding::for_bom(&start) => marked,
        _ if let Some(given) = given => given,
        [_, 0, ..] => UTF_16LE,
        [0, _, ..] => UTF_16BE,
        _ => UTF_8,
    };
    let mut decoder = encoding.new_decoder_with_bom_removal();
    let mut out = BufWriter::new(tempfile::tempfile()?);
    let (mut input, mut text, mut line) = (vec![0; BUFFER_BYTES], vec![0; BUFFER_BYTES], 1);
    loop {
        let length = file.read(&mut input)?;
        let mut rest = &input[..length];
        loop {
            let (result, read, written) =
                decoder.decode_to_utf8_without_replacement(rest, &mut text, length == 0);
            rest = &rest[read..];
            line += text[..written]
                .iter()
                .filter(|byte| **byte == b'\n')
                .count();
            out.write_all(&text[..written])?;
            match result {
                DecoderResult::InputEmpty => break,
                DecoderResult::OutputFull => {}
                DecoderResult::Malformed(..) => {
                    return Err(malformed(encoding, line, &input[..length]));
                }
            }
        }
        if length == 0 {
            let mut text = out.into_inner()?;
            text.rewind()?;
            return Ok(text);
        }
    }
}

fn malformed(encoding: &'static Encoding, line: usize, around: &[u8]) -> io::Error {
    let mut detector = chardetng::EncodingDetector::new();
    detector.feed(around, false);
    let (name, guess) = (
        encoding.name(),
        detector.guess(None, false).name().to_ascii_lowercase(),
    );
    io::Error::other(format!(
        "line {line} is not valid {name}; give the encoding of the file, which may be `--encoding \
         {guess}`"
    ))
}

/// Returns the whole text of a file, or of standard input.
pub fn read(path: Option<&Path>, encoding: Option<&'static Encoding>) -> io::Result<String> {
    io::read_to_string(decoded(open(path)?, encoding)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(bytes: &[u8], label: Option<&str>) -> Result<String, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        let given = label.map(|label| encoding(label).unwrap());
        read(Some(file.path()), given).map_err(|error| error.to_string())
    }

    #[test]
    fn compressions_and_encodings_give_the_same_text() {
        let plain = "id\nRenée\n".repeat(20_000);
        let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
        gzip.write_all(plain.as_bytes()).unwrap();
        let gzip = gzip.finish().unwrap();
        let utf16 =
            |text: &str, unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect();
        let marked = format!("\u{feff}{plain}");
        let latin = encoding_rs::WINDOWS_1252.encode(&plain).0.into_owned();
        for (bytes, label) in [
            (marked.clone().into_bytes(), Some("latin1")),
            (utf16(&marked, u16::to_be_bytes), None),
            (utf16(&plain, u16::to_le_bytes), None),
            (latin.clone(), Some("windows-1252")),
            (zstd::encode_all(plain.as_bytes(), 1).unwrap(), None),
            (gzip.clone(), None),
        ] {
            assert!(
                text(&bytes, label) == Ok(plain.clone()),
                "{:?}",
                &bytes[..8]
            );
        }
        for (bytes, reason) in [
            (&latin[..], "line 2 is not valid UTF-8"),
            (&gzip[..gzip.len() - 9], "cannot decompress gzip"),
            (b"PK\x03\x04rest", "save the sheet as CSV"),
            (b"id\n\xc3", "line 2 is not valid UTF-8"),
        ] {
            let error = text(bytes, None).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }
}
