//! The type TSVECTOR: the sorted lexemes of a document, each with its positions.
//!
//! The stored form allows a binary search without decoding. All its numbers are big-endian:
//! - the number of lexemes, in four bytes;
//! - four bytes for each lexeme: the offset of its data in 21 bits, and its length in 11 bits;
//! - the data of each lexeme: its text, and two bytes for each [`Position`], in ascending order.

use std::ops::Range;

use bytes::Buf;

use super::Invalid;
use super::lexemes::{self, WEIGHTS};
use crate::limits::{
    LEXEME_MAX_BYTES, LEXEME_POSITION_MAX, LEXEME_POSITIONS_MAX, SEARCH_VALUE_MAX_BYTES,
};
use crate::opaque::Definition;

/// Number of bits for the length of a lexeme.
const LENGTH_BITS: u32 = 11;
/// Number of bits for the number of a word in a [`Position`].
const WORD_BITS: u32 = 14;
const SYNTAX: Invalid = Invalid::Syntax("syntax error in tsvector");

/// A document that is prepared for searches.
pub const TSVECTOR: Definition = Definition {
    number: 6,
    sql: "TSVECTOR",
    postgres: "tsvector",
    oid: 3614,
    array: ("tsvector[]", 3643),
    pg_type: "3614 tsvector -1 f b U f 0 3643 i x 0 tsvectorin tsvectorout tsvectorrecv \
              tsvectorsend\n\
              3643 _tsvector -1 f b A f 3614 0 i x 0 array_in array_out array_recv array_send",
    pg_proc: "3610 tsvectorin\n3611 tsvectorout\n3639 tsvectorrecv\n3638 tsvectorsend",
    sample: "'cat':2A,5 'it''s'",
    parse: |text| parse(text).map_err(Invalid::message),
    is_valid,
    show: text,
    cast_to_text: text,
    cast_from: |_, _| None,
    implicit_from: &[],
    read_binary,
    write_binary,
    functions: &[],
};

/// An occurrence of a lexeme: its weight in two bits, and the number of its word in the document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position(u16);

impl Position {
    /// Creates a position. Words after [`LEXEME_POSITION_MAX`] get that number.
    pub fn new(word: usize, weight: u8) -> Position {
        let word = word.min(LEXEME_POSITION_MAX.into()) as u16;
        Position((u16::from(weight) << WORD_BITS) | word)
    }

    /// Returns the number of the word, from 1.
    pub fn word(self) -> u16 {
        self.0 & ((1 << WORD_BITS) - 1)
    }

    /// Returns the weight, from 0 for D to 3 for A.
    pub fn weight(self) -> u8 {
        (self.0 >> WORD_BITS) as u8
    }
}

/// A lexeme in a [`Document`].
#[derive(Clone, Copy)]
pub struct Lexeme<'a> {
    /// Its text, in UTF-8.
    pub text: &'a [u8],
    positions: &'a [u8],
}

impl<'a> Lexeme<'a> {
    /// Returns the positions in ascending order. There may be none.
    pub fn positions(self) -> impl ExactSizeIterator<Item = Position> + Clone + use<'a> {
        let pairs = self.positions.as_chunks().0.iter();
        pairs.map(|pair| Position(u16::from_be_bytes(*pair)))
    }
}

/// Reads the bytes of a TSVECTOR in place.
#[derive(Clone, Copy, Default)]
pub struct Document<'a> {
    entries: &'a [[u8; 4]],
    data: &'a [u8],
}

/// Returns the range of a lexeme's text in the data.
fn text_range(entry: [u8; 4]) -> Range<usize> {
    let entry = u32::from_be_bytes(entry) as usize;
    let start = entry >> LENGTH_BITS;
    start..start + (entry & ((1 << LENGTH_BITS) - 1))
}

impl<'a> Document<'a> {
    /// Reads valid bytes. Other bytes give arbitrary lexemes.
    pub fn of(bytes: &'a [u8]) -> Document<'a> {
        Document::read(bytes).unwrap_or_default()
    }

    fn read(bytes: &'a [u8]) -> Option<Document<'a>> {
        let (count, rest) = bytes.split_first_chunk()?;
        let length = (u32::from_be_bytes(*count) as usize).checked_mul(4)?;
        let (entries, data) = rest.split_at_checked(length)?;
        let entries = entries.as_chunks().0;
        Some(Document { entries, data })
    }

    /// Returns the number of lexemes.
    pub fn count(self) -> usize {
        self.entries.len()
    }

    fn get(self, at: usize) -> Option<Lexeme<'a>> {
        let text = text_range(*self.entries.get(at)?);
        let next = self.entries.get(at + 1);
        let end = next.map_or(self.data.len(), |next| text_range(*next).start);
        Some(Lexeme {
            positions: self.data.get(text.end..end)?,
            text: self.data.get(text)?,
        })
    }

    /// Returns all lexemes, in the order of their bytes.
    pub fn lexemes(self) -> impl Iterator<Item = Lexeme<'a>> {
        (0..self.count()).map_while(move |at| self.get(at))
    }

    /// Returns the lexeme with this text, or with `is_prefix` all that start with it.
    pub fn find(self, text: &[u8], is_prefix: bool) -> impl Iterator<Item = Lexeme<'a>> {
        let is_before = |entry: &[u8; 4]| self.data.get(text_range(*entry)) < Some(text);
        let first = self.entries.partition_point(is_before);
        let rest = (first..self.count()).map_while(move |at| self.get(at));
        rest.take_while(move |lexeme| match is_prefix {
            true => lexeme.text.starts_with(text),
            false => lexeme.text == text,
        })
    }
}

/// Collects lexemes in any order, and creates a TSVECTOR.
#[derive(Default)]
pub struct Builder {
    texts: Vec<u8>,
    /// The offset of a lexeme in `texts`, its length, and one of its positions.
    added: Vec<(u32, u16, Position)>,
}

const TOO_LONG: Invalid = Invalid::Limit("string is too long for tsvector (max 1048575 bytes)");

impl Builder {
    /// Adds a lexeme, which must be UTF-8 without zero bytes, and not empty.
    ///
    /// # Errors
    /// If it is longer than [`LEXEME_MAX_BYTES`].
    pub fn add(
        &mut self,
        lexeme: &[u8],
        positions: impl IntoIterator<Item = Position>,
    ) -> Result<(), Invalid> {
        if lexeme.len() > LEXEME_MAX_BYTES {
            return Err(Invalid::Limit("word is too long (max 2046 bytes)"));
        }
        let start = u32::try_from(self.texts.len()).map_err(|_| TOO_LONG)?;
        self.texts.extend_from_slice(lexeme);
        let (length, before) = (lexeme.len() as u16, self.added.len());
        let positions = positions.into_iter();
        self.added.extend(positions.map(|at| (start, length, at)));
        if self.added.len() == before {
            // The word 0 stands for no position.
            self.added.push((start, length, Position(0)));
        }
        Ok(())
    }

    /// Returns the bytes of the value. Each lexeme keeps its first `positions_max` positions, each
    /// with the highest weight that it was added with.
    ///
    /// # Errors
    /// If the data exceeds [`SEARCH_VALUE_MAX_BYTES`].
    pub fn finish(mut self, positions_max: usize) -> Result<Vec<u8>, Invalid> {
        let text = |&(start, length, _): &(u32, u16, Position)| {
            &self.texts[start as usize..][..length.into()]
        };
        self.added
            .sort_by(|a, b| text(a).cmp(text(b)).then(a.2.word().cmp(&b.2.word())));
        let (mut bytes, mut data) = (vec![0; 4], Vec::new());
        for same in self.added.chunk_by(|a, b| text(a) == text(b)) {
            let lexeme = text(&same[0]);
            let entry = (data.len() << LENGTH_BITS) | lexeme.len();
            bytes.extend((entry as u32).to_be_bytes());
            data.extend_from_slice(lexeme);
            let words = same.chunk_by(|a, b| a.2.word() == b.2.word());
            for word in words.filter(|of| of[0].2.word() > 0).take(positions_max) {
                // The last position stands for many words, and has the weight of the first.
                let is_last = word[0].2.word() == LEXEME_POSITION_MAX;
                let counted = if is_last { &word[..1] } else { word };
                let highest = counted.iter().fold(0, |highest, of| of.2.0.max(highest));
                data.extend(highest.to_be_bytes());
            }
            if data.len() > SEARCH_VALUE_MAX_BYTES {
                return Err(TOO_LONG);
            }
        }
        let count = (bytes.len() / 4 - 1) as u32;
        bytes[..4].copy_from_slice(&count.to_be_bytes());
        bytes.append(&mut data);
        Ok(bytes)
    }
}

/// Returns the lexemes of both documents. The words of `second` follow those of `first`.
///
/// # Errors
/// If the result exceeds [`SEARCH_VALUE_MAX_BYTES`].
pub fn concat(first: Document<'_>, second: Document<'_>) -> Result<Vec<u8>, Invalid> {
    let positions = first.lexemes().flat_map(Lexeme::positions);
    let last = positions.map(Position::word).max().unwrap_or(0);
    let mut all = Builder::default();
    for (document, before) in [(first, 0), (second, usize::from(last))] {
        let moved = |at: Position| Position::new(before + usize::from(at.word()), at.weight());
        for lexeme in document.lexemes() {
            all.add(lexeme.text, lexeme.positions().map(moved))?;
        }
    }
    all.finish(LEXEME_POSITIONS_MAX)
}

/// Returns the document with the weight of this letter at all positions. Returns `None` if the
/// letter is not one of A to D.
pub fn with_weight(document: Document<'_>, letter: char) -> Option<Vec<u8>> {
    let weight = lexemes::weight_of(letter)?;
    let mut bytes = (document.count() as u32).to_be_bytes().to_vec();
    bytes.extend_from_slice(document.entries.as_flattened());
    for lexeme in document.lexemes() {
        bytes.extend_from_slice(lexeme.text);
        for at in lexeme.positions() {
            bytes.extend(Position::new(at.word().into(), weight).0.to_be_bytes());
        }
    }
    Some(bytes)
}

/// Returns a number that sorts like a lexeme, if that has 1 to 16 bytes of ASCII other than 0.
/// `data` starts with the lexeme, and must have 16 bytes. Unlike a loop over the bytes, this has no
/// branch that depends on the length.
fn short_key(data: &[u8], length: usize) -> Option<u128> {
    const ONES: u128 = u128::MAX / 0xff;
    let unused = 16_usize.checked_sub(length).filter(|bytes| *bytes < 16)?;
    let used = u128::MAX << (8 * unused);
    let key = u128::from_be_bytes(*data.first_chunk()?) & used;
    // The subtraction sets the highest bit of a byte that is 0.
    let high_bits = (key | key.wrapping_sub(ONES & used)) & (ONES << 7);
    (high_bits == 0).then_some(key)
}

/// A scan calls this for every row, so it takes more time than the search itself.
fn is_valid(bytes: &[u8]) -> bool {
    let Some(document) = Document::read(bytes) else {
        return false;
    };
    let (mut previous, mut previous_key, mut length): (&[u8], _, _) = (&[], None, 0);
    for at in 0..document.count() {
        let (Some(lexeme), Some(data)) = (document.get(at), document.data.get(length..)) else {
            return false;
        };
        let key = short_key(data, lexeme.text.len());
        let is_next = match (previous_key, key) {
            (Some(previous), Some(key)) => previous < key,
            _ => previous < lexeme.text && lexemes::is_valid(lexeme.text),
        };
        let ascends = |last: u16, at: Position| (at.word() > last).then_some(at.word());
        let is_valid = is_next
            && lexeme.positions.len().is_multiple_of(2)
            && lexeme.positions.len() <= 2 * LEXEME_POSITIONS_MAX
            && lexeme.positions().try_fold(0, ascends).is_some();
        if !is_valid {
            return false;
        }
        (previous, previous_key) = (lexeme.text, key);
        length += lexeme.text.len() + lexeme.positions.len();
    }
    length == document.data.len() && length <= SEARCH_VALUE_MAX_BYTES
}

fn parse(mut rest: &str) -> Result<Vec<u8>, Invalid> {
    let mut all = Builder::default();
    loop {
        rest = rest.trim_start_matches(lexemes::is_space);
        if rest.is_empty() {
            return all.finish(LEXEME_POSITIONS_MAX);
        }
        let lexeme = lexemes::take(&mut rest, &[]).filter(|text| !text.contains('\0'));
        all.add(lexeme.ok_or(SYNTAX)?.as_bytes(), take_positions(&mut rest)?)?;
    }
}

/// Takes the positions after a lexeme, such as `:1,5A`, if there are any.
fn take_positions(rest: &mut &str) -> Result<Vec<Position>, Invalid> {
    let mut positions = Vec::new();
    while let Some(after) = rest.strip_prefix(if positions.is_empty() { ':' } else { ',' }) {
        *rest = after;
        let word = lexemes::take_number(rest).ok_or(SYNTAX)?;
        if word == 0 {
            return Err(Invalid::Syntax("wrong position info in tsvector"));
        }
        let letter = rest.chars().next();
        let weight = letter.and_then(|c| lexemes::weight_of(if c == '*' { 'A' } else { c }));
        *rest = &rest[usize::from(weight.is_some())..];
        positions.push(Position::new(word.into(), weight.unwrap_or(0)));
    }
    match positions.is_empty() || rest.chars().next().is_none_or(lexemes::is_space) {
        true => Ok(positions),
        false => Err(SYNTAX),
    }
}

fn text(bytes: &[u8]) -> String {
    let mut text = String::new();
    for lexeme in Document::of(bytes).lexemes() {
        if !text.is_empty() {
            text.push(' ');
        }
        lexemes::write(&mut text, lexeme.text);
        for (index, at) in lexeme.positions().enumerate() {
            text.push(if index == 0 { ':' } else { ',' });
            text.push_str(&at.word().to_string());
            if at.weight() > 0 {
                text.push(WEIGHTS[usize::from(at.weight())]);
            }
        }
    }
    text
}

fn read_binary(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut all = Builder::default();
    for _ in 0..rest.try_get_u32().ok()? {
        let text = lexemes::take_binary(&mut rest)?;
        let count = usize::from(rest.try_get_u16().ok()?);
        let (positions, after) = rest.split_at_checked(2 * count)?;
        all.add(text, Lexeme { text, positions }.positions()).ok()?;
        rest = after;
    }
    let bytes = all.finish(LEXEME_POSITIONS_MAX).ok()?;
    rest.is_empty().then_some(bytes)
}

fn write_binary(bytes: &[u8]) -> Vec<u8> {
    let document = Document::of(bytes);
    let mut binary = (document.count() as u32).to_be_bytes().to_vec();
    for lexeme in document.lexemes() {
        binary.extend_from_slice(lexeme.text);
        binary.push(0);
        binary.extend((lexeme.positions().len() as u16).to_be_bytes());
        binary.extend_from_slice(lexeme.positions);
    }
    binary
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changed_bytes_are_valid_only_as_the_form_of_another_value() {
        let bytes = parse("a:1,2 ab abc:3A b sixteen_letters_ seventeen_letters é:4 ü").unwrap();
        assert!(is_valid(&bytes));
        for at in 0..bytes.len() {
            for byte in 0..=u8::MAX {
                let mut changed = bytes.clone();
                changed[at] = byte;
                let is_a_form = parse(&text(&changed)).as_ref() == Ok(&changed);
                assert_eq!(is_valid(&changed), is_a_form, "{byte} at {at}");
            }
        }
    }
}
