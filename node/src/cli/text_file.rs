//! Opens files as people save them: compressed or not, and in any encoding.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek};
use std::path::Path;

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};
use flate2::read::MultiGzDecoder;
use indicatif::ProgressBar;

use crate::limits::{UNPACKED_RATIO_MAX, UNPACKED_SMALL_BYTES};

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

/// A file, or a copy of standard input, that can be read several times, by one reader after the
/// other. Its content is decompressed and decoded while it is read.
pub struct Source {
    file: File,
    /// Size of the file in bytes, before it is decompressed.
    pub size: u64,
    compression: Option<Compression>,
    /// The encoding that the user has given.
    encoding: Option<&'static Encoding>,
}

#[derive(Clone, Copy)]
enum Compression {
    Gzip,
    Zstd,
}

impl Source {
    /// Opens a file, or standard input.
    pub fn open(path: Option<&Path>, encoding: Option<&'static Encoding>) -> io::Result<Source> {
        let file = match path.map(File::open).transpose()? {
            Some(file) if file.metadata()?.is_file() => file,
            Some(pipe) => copied(pipe)?,
            None => copied(io::stdin().lock())?,
        };
        let mut source = Source {
            size: file.metadata()?.len(),
            file,
            compression: None,
            encoding,
        };
        let head = source.head(8)?;
        if let Some((_, what)) = REFUSED.iter().find(|(magic, _)| head.starts_with(magic)) {
            return Err(io::Error::other(format!("the file is {what}")));
        }
        source.compression = match head.as_slice() {
            [0x1f, 0x8b, ..] => Some(Compression::Gzip),
            [0x28, 0xb5, 0x2f, 0xfd, ..] => Some(Compression::Zstd),
            _ => None,
        };
        Ok(source)
    }

    /// Returns the content from its start. `bar` advances by the bytes of the file.
    fn content(&self, bar: &ProgressBar) -> io::Result<Box<dyn Read>> {
        let mut file = self.file.try_clone()?;
        file.rewind()?;
        let file = bar.wrap_read(file);
        let (name, decoder): (&'static str, Box<dyn Read>) = match self.compression {
            Some(Compression::Gzip) => ("gzip", Box::new(MultiGzDecoder::new(file))),
            Some(Compression::Zstd) => ("zstd", Box::new(zstd::Decoder::new(file)?)),
            None => return Ok(Box::new(file)),
        };
        let bytes_max = self.size.saturating_mul(UNPACKED_RATIO_MAX);
        Ok(Box::new(Unpacked {
            name,
            decoder,
            bytes: 0,
            bytes_max: bytes_max.max(UNPACKED_SMALL_BYTES as u64),
        }))
    }

    /// Returns the first bytes of the content.
    pub fn head(&self, bytes: u64) -> io::Result<Vec<u8>> {
        let mut head = Vec::new();
        let content = self.content(&ProgressBar::hidden())?;
        content.take(bytes).read_to_end(&mut head)?;
        Ok(head)
    }

    /// Returns the content as a file, for a reader that seeks.
    pub fn file(&self) -> io::Result<File> {
        match self.compression {
            Some(_) => copied(self.content(&ProgressBar::hidden())?),
            None => self.file.try_clone(),
        }
    }

    /// Returns the text in UTF-8, without a byte order mark. Such a mark determines the encoding.
    /// Without one and without a given encoding, it is UTF-8, or UTF-16 if the first character
    /// shows that. Reading fails at the first byte that is not valid in the encoding.
    pub fn text(&self, bar: &ProgressBar) -> io::Result<Box<dyn BufRead>> {
        let start = self.head(4)?;
        let encoding = match start.as_slice() {
            [0xff, 0xfe, 0, 0] | [0, 0, ..] => {
                return Err(io::Error::other(
                    "the file is binary or in UTF-32; save it as UTF-8",
                ));
            }
            _ if let Some((marked, _)) = Encoding::for_bom(&start) => marked,
            _ if let Some(given) = self.encoding => given,
            [_, 0, ..] => UTF_16LE,
            [0, _, ..] => UTF_16BE,
            _ => UTF_8,
        };
        let decoded = Decoded {
            input: BufReader::with_capacity(BUFFER_BYTES, self.content(bar)?),
            decoder: encoding.new_decoder_with_bom_removal(),
            problem: None,
            is_finished: false,
        };
        Ok(Box::new(BufReader::with_capacity(BUFFER_BYTES, decoded)))
    }

    /// Returns the first bytes of the text.
    ///
    /// # Errors
    /// Names the line that cannot be read.
    pub fn start(&self, bytes: u64) -> io::Result<Vec<u8>> {
        let mut start = Vec::new();
        let text = self.text(&ProgressBar::hidden())?;
        if let Err(error) = text.take(bytes).read_to_end(&mut start) {
            let line = start.split(|byte| *byte == b'\n').count();
            return Err(io::Error::other(format!("line {line}: {error}")));
        }
        Ok(start)
    }
}

fn copied(mut input: impl Read) -> io::Result<File> {
    let mut copy = tempfile::tempfile()?;
    io::copy(&mut input, &mut copy)?;
    Ok(copy)
}

/// The content of a compressed file.
struct Unpacked {
    /// Name of the compression.
    name: &'static str,
    decoder: Box<dyn Read>,
    /// Number of bytes that were returned.
    bytes: u64,
    bytes_max: u64,
}

impl Read for Unpacked {
    fn read(&mut self, content: &mut [u8]) -> io::Result<usize> {
        let (name, bytes_max) = (self.name, self.bytes_max);
        let length = self
            .decoder
            .read(content)
            .map_err(|error| io::Error::other(format!("cannot decompress {name}: {error}")))?;
        self.bytes += length as u64;
        if self.bytes > bytes_max {
            return Err(io::Error::other(format!(
                "{name} expands the file to more than {bytes_max} bytes, and more than \
                 {UNPACKED_RATIO_MAX} times its size; if that is intended, decompress it first"
            )));
        }
        Ok(length)
    }
}

/// Converts a text to UTF-8. Each read needs room for a whole character, so a [`BufReader`] must
/// wrap it.
struct Decoded {
    input: BufReader<Box<dyn Read>>,
    decoder: Decoder,
    /// The error that follows the text that was returned.
    problem: Option<String>,
    is_finished: bool,
}

impl Read for Decoded {
    fn read(&mut self, text: &mut [u8]) -> io::Result<usize> {
        while !self.is_finished {
            if let Some(problem) = &self.problem {
                return Err(io::Error::other(problem.clone()));
            }
            let input = self.input.fill_buf()?;
            let is_last = input.is_empty();
            let encoding = self.decoder.encoding();
            let (result, read, written) = self
                .decoder
                .decode_to_utf8_without_replacement(input, text, is_last);
            match result {
                DecoderResult::InputEmpty => self.is_finished = is_last,
                DecoderResult::OutputFull => {}
                DecoderResult::Malformed(..) => self.problem = Some(malformed(encoding, input)),
            }
            self.input.consume(read);
            if written > 0 {
                return Ok(written);
            }
        }
        Ok(0)
    }
}

fn malformed(encoding: &'static Encoding, around: &[u8]) -> String {
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Allow);
    detector.feed(around, false);
    let (name, guess) = (
        encoding.name(),
        detector
            .guess(None, Utf8Detection::Deny)
            .name()
            .to_ascii_lowercase(),
    );
    format!(
        "the text is not valid {name}; give the encoding of the file, which may be `--encoding \
         {guess}`"
    )
}

/// Returns the whole text of a file, or of standard input.
pub fn read(path: Option<&Path>, encoding: Option<&'static Encoding>) -> io::Result<String> {
    let text = Source::open(path, encoding)?.start(u64::MAX)?;
    String::from_utf8(text).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    fn text(bytes: &[u8], label: Option<&str>) -> Result<String, String> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        let given = label.map(|label| encoding(label).unwrap());
        read(Some(file.path()), given).map_err(|error| error.to_string())
    }

    #[test]
    fn a_small_file_does_not_expand_without_a_limit() {
        let frame = zstd::encode_all(vec![b' '; 1 << 20].as_slice(), 1).unwrap();
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), frame.repeat((UNPACKED_SMALL_BYTES >> 20) + 1)).unwrap();
        let source = Source::open(Some(file.path()), None).unwrap();
        let mut content = source.content(&ProgressBar::hidden()).unwrap();
        let error = io::copy(&mut content, &mut io::sink()).unwrap_err();
        assert!(error.to_string().contains("decompress it first"), "{error}");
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
            (&latin[..], "line 2: the text is not valid UTF-8"),
            (&gzip[..gzip.len() - 9], "cannot decompress gzip"),
            (b"PK\x03\x04rest", "save the sheet as CSV"),
            (b"id\n\xc3", "line 2: the text is not valid UTF-8"),
        ] {
            let error = text(bytes, None).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }
}
