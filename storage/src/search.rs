//! The records of the indexes of texts and vectors.
//!
//! A plan writes one [`Kind::Search`] entry for each row. After the version, its value has the
//! length of the primary key (u16), and then either
//! - the byte 0 and the code of a vector, or
//! - the byte 1 and the sorted lexemes of a text, each followed by the byte 0.
//!
//! Apply derives a [`Kind::Posting`] from each lexeme. It can leave that for later. The row then
//! has a [`Kind::Pending`] record, whose value is the entry that the postings still belong to.
//! `docs/adr/0082-search-entries.md` has the reasons.

use std::collections::BTreeSet;

use types::ids::Version;

use crate::check::{each, versioned, violation};
use crate::keys::{Kind, rows};
use crate::limits::{POSTING_KEY_MAX_BYTES, POSTING_LEXEME_MAX_BYTES, ROW_POSTINGS_MAX_BYTES};
use crate::{Batch, Direction, KeyRange, Read, Result, ensure};

const VECTOR: u8 = 0;
const TEXT: u8 = 1;
/// Position of the kind in a key.
const KIND_AT: usize = 2;

/// The entry of a row.
#[derive(Clone, Copy, Debug)]
pub struct Entry<'a> {
    /// The part of the key before the primary key.
    head: &'a [u8],
    /// The encoded primary key of the row.
    pub primary_key: &'a [u8],
    is_text: bool,
    /// The code of the vector, or the lexemes of the text. Empty for NULL.
    pub payload: &'a [u8],
}

impl<'a> Entry<'a> {
    /// Decodes an entry or a pending record. `value` lacks its version.
    pub fn of(key: &'a [u8], value: &'a [u8]) -> Result<Entry<'a>> {
        let (Ok((head, primary_key)), [_, _, form @ (VECTOR | TEXT), payload @ ..]) =
            (rows::split_search_entry(key, value), value)
        else {
            return Err(violation("the index entry of a text or vector is damaged"));
        };
        let is_text = *form == TEXT;
        Ok(Entry {
            head,
            primary_key,
            is_text,
            payload,
        })
    }

    fn stored(key: &'a [u8], stored: Option<&'a [u8]>) -> Result<Option<Entry<'a>>> {
        stored
            .map(|stored| Entry::of(key, versioned(stored)?.1))
            .transpose()
    }

    /// Returns the lexemes, each with its byte 0.
    fn lexemes(self) -> impl Iterator<Item = &'a [u8]> {
        let all = if self.is_text { self.payload } else { &[] };
        all.split_inclusive(|byte| *byte == 0)
    }

    fn posting(self, lexeme: &[u8]) -> Vec<u8> {
        with_kind(
            [self.head, lexeme, self.primary_key].concat(),
            Kind::Posting,
        )
    }

    /// Writes the pending record of this row, whose postings have these lexemes.
    fn put_pending(self, batch: &mut Batch, version: Version, lexemes: &[u8]) {
        let key = with_kind([self.head, self.primary_key].concat(), Kind::Pending);
        let value = value(self.primary_key, TEXT, lexemes);
        batch.put(key, [&version.to_bytes()[..], &value].concat());
    }
}

/// Returns the key with the same fields in another kind.
pub fn with_kind(mut key: Vec<u8>, kind: Kind) -> Vec<u8> {
    key[KIND_AT] = kind as u8;
    key
}

/// Returns the part of a lexeme that its postings have.
pub fn cut(lexeme: &[u8]) -> &[u8] {
    let first = &lexeme[..lexeme.len().min(POSTING_LEXEME_MAX_BYTES)];
    first.split(|byte| *byte == 0).next().unwrap_or_default()
}

fn value(primary_key: &[u8], form: u8, payload: &[u8]) -> Vec<u8> {
    let length = u16::try_from(primary_key.len()).unwrap_or(u16::MAX);
    [&length.to_be_bytes()[..], &[form], payload].concat()
}

/// Returns the value of the entry of a vector.
pub fn vector_value(primary_key: &[u8], code: &[u8]) -> Vec<u8> {
    value(primary_key, VECTOR, code)
}

/// Returns the value of the entry with this key. If its postings would be too large, it has only
/// the empty lexeme, which every search reads.
pub fn text_value<'l>(
    key: &[u8],
    primary_key: &[u8],
    lexemes: impl Iterator<Item = &'l [u8]>,
) -> Vec<u8> {
    let mut all = value(primary_key, TEXT, &[]);
    for lexeme in lexemes.map(cut).collect::<BTreeSet<_>>() {
        all.extend_from_slice(lexeme);
        all.push(0);
    }
    match key.len() <= POSTING_KEY_MAX_BYTES && size(key, &all) <= ROW_POSTINGS_MAX_BYTES {
        true => all,
        false => value(primary_key, TEXT, &[0]),
    }
}

/// Returns the bytes of an entry and its postings. `value` lacks its version. The result must never
/// change, because the bytes of users are sums of it.
pub fn size(key: &[u8], value: &[u8]) -> usize {
    let lexemes = Entry::of(key, value).into_iter().flat_map(Entry::lexemes);
    let records = lexemes.chain([value]);
    records
        .map(|own| key.len() + Version::LEN + own.len())
        .sum()
}

/// Returns the ranges that go with a deleted range of [`Kind::Index`] keys. Plans do not name them,
/// because members with an older build do not know their kinds.
pub fn ranges_beside(range: &KeyRange) -> Vec<KeyRange> {
    if Kind::of(&range.start) != Some(Kind::Index) {
        return Vec::new();
    }
    let end = range
        .end
        .as_ref()
        .filter(|end| Kind::of(end) == Some(Kind::Index));
    let moved = |kind: Kind| KeyRange {
        start: with_kind(range.start.to_vec(), kind).into(),
        end: match end {
            Some(end) => Some(with_kind(end.to_vec(), kind).into()),
            None => KeyRange::prefix(&kind.prefix()).end,
        },
    };
    [Kind::Search, Kind::Posting, Kind::Pending]
        .map(moved)
        .into()
}

/// Lets the postings follow an entry that is about to get the value `after`, without a version.
/// Subtracts their bytes from `budget`. Without any budget, the row becomes pending instead.
pub fn follow(
    batch: &mut Batch,
    version: Version,
    (key, after): (&[u8], Option<&[u8]>),
    budget: &mut usize,
) -> Result<()> {
    let new = after.map(|value| Entry::of(key, value)).transpose()?;
    if new.is_some_and(|new| !new.is_text) {
        return Ok(());
    }
    let pending = batch.get(&with_kind(key.to_vec(), Kind::Pending))?;
    let is_pending = pending.is_some();
    let stored = if is_pending { pending } else { batch.get(key)? };
    let old = Entry::stored(key, stored.as_deref())?;
    let Some(row) = new.or(old).filter(|row| row.is_text) else {
        return Ok(());
    };
    let [had, has] = [old, new].map(|entry| entry.map_or(&[][..], |entry| entry.payload));
    if is_pending || (*budget == 0 && had != has) {
        row.put_pending(batch, version, had);
    } else if had != has {
        *budget = budget.saturating_sub(replace(batch, version, row, [old, new]));
    }
    Ok(())
}

/// Lets searches find the row of a new entry in the view of a transaction, which has no postings of
/// its own. `value` lacks its version.
pub fn preview(batch: &mut Batch, version: Version, key: &[u8], value: &[u8]) -> Result<()> {
    let entry = Entry::of(key, value)?;
    if entry.is_text {
        entry.put_pending(batch, version, &[]);
    }
    Ok(())
}

/// Replaces the postings of a row's old entry by those of its new one. Returns the changed bytes.
fn replace(
    batch: &mut Batch,
    version: Version,
    row: Entry<'_>,
    entries: [Option<Entry<'_>>; 2],
) -> usize {
    let [old, new] = entries.map(|of| BTreeSet::from_iter(of.into_iter().flat_map(Entry::lexemes)));
    let mut bytes = 0;
    for lexeme in old.symmetric_difference(&new) {
        let key = row.posting(lexeme);
        bytes += key.len() + Version::LEN;
        match old.contains(lexeme) {
            true => batch.delete(key),
            false => batch.put(key, version.to_bytes()),
        }
    }
    bytes
}

/// Updates the postings of the first pending rows, until their entries and postings have `bytes`.
pub fn catch_up(batch: &mut Batch, version: Version, bytes: usize) -> Result<()> {
    let mut range = KeyRange::prefix(&Kind::Pending.prefix());
    let (mut rows, mut taken) = (Vec::new(), 0);
    for pair in batch.scan(&range, Direction::Forward) {
        let (key, old) = pair?;
        if taken >= bytes {
            range.end = Some(key.into());
            break;
        }
        let new = batch.get(&with_kind(key.clone(), Kind::Search))?;
        for stored in new.iter().chain([&old]) {
            taken += size(&key, versioned(stored)?.1);
        }
        rows.push((key, old, new));
    }
    for (key, old, new) in &rows {
        let (old, new) = (
            Entry::of(key, versioned(old)?.1)?,
            Entry::stored(key, new.as_deref())?,
        );
        replace(batch, version, old, [Some(old), new]);
    }
    // Every search reads this range, and would step over a tombstone for each row.
    if !rows.is_empty() {
        batch.delete_range(range);
    }
    Ok(())
}

/// Returns the violations of the rule that the postings are exactly those of the entries, where a
/// pending record replaces the entry of its row. Skips damaged entries, which have another rule.
///
/// # Errors
/// If the state cannot be read.
pub fn check(read: &dyn Read) -> Result<Vec<String>> {
    let (mut violations, mut expected) = (Vec::new(), 0_u64);
    for kind in [Kind::Search, Kind::Pending] {
        violations.extend(each(read, kind, |key, stored| {
            let Ok(Some(entry)) = Entry::stored(key, Some(stored)) else {
                return Ok(());
            };
            let pending = with_kind(key.to_vec(), Kind::Pending);
            if kind == Kind::Pending || read.get(&pending)?.is_none() {
                for lexeme in entry.lexemes() {
                    let exists = read.get(&entry.posting(lexeme))?.is_some();
                    ensure!(exists, "a lexeme of the row has no posting");
                    expected += 1;
                }
            }
            Ok(())
        })?);
    }
    let mut found = 0;
    violations.extend(each(read, Kind::Posting, |_, stored| {
        ensure!(stored.len() == Version::LEN, "the value is no version");
        found += 1;
        Ok(())
    })?);
    if violations.is_empty() && found != expected {
        violations.push(format!("Posting: there are {found} for {expected} lexemes"));
    }
    Ok(violations)
}

#[cfg(test)]
mod tests;
