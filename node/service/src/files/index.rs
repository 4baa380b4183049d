//! Fills and checks the index of the uses of files ([`storage::file_uses`]).

use sql::Catalog;
use storage::check::{each, under, versioned, violation};
use storage::file_uses::{COMPLETE, position};
use storage::keys::{Kind, catalog as keys, meta};
use storage::{Error, Read, Result, ensure};
use types::command::{Change, CommandKind, Envelope, Expectation, Write};
use types::file::hex;
use types::limits::CHECK_VIOLATIONS_MAX;

use super::uses::{HOLDERS, Tables};

/// The changes of one step of the leader, and the expectations on which they depend.
#[derive(Default)]
pub(super) struct Edit {
    pub expectations: Vec<Expectation>,
    pub changes: Vec<Change>,
}

impl Edit {
    /// Replaces a record, or removes it for `None`.
    pub fn set(&mut self, key: Vec<u8>, after: Option<Vec<u8>>, expected: Expectation) {
        self.expectations.push(expected);
        self.change(key, after);
    }

    /// The same without an expectation.
    pub fn change(&mut self, key: Vec<u8>, after: Option<Vec<u8>>) {
        self.changes.push(Change {
            key: key.into(),
            after: after.map(Into::into),
            event: None,
        });
    }

    /// Returns an envelope without a term.
    pub fn into_envelope(self) -> Envelope {
        let write = Write {
            delete_ranges: Vec::new(),
            changes: self.changes,
        };
        Envelope {
            expectations: self.expectations,
            commands: vec![CommandKind::Write(write).into()],
            ..Envelope::default()
        }
    }
}

/// Plans the next step that indexes old rows and messages, or none if the index is complete. The
/// first step only creates the index, so that later ones miss no concurrent write.
pub(crate) fn next_step(catalog: &Catalog, state: &dyn Read) -> Result<Option<Envelope>> {
    let (mut edit, key, files) = (Edit::default(), meta::indexed_files(), Kind::File.prefix());
    let (next, expected) = match position(state)? {
        Some(from) if from == COMPLETE => return Ok(None),
        Some(from) => {
            let found = Tables::load(catalog, state)?.search(state, &from)?;
            for (file, holder) in found.uses {
                // An entry contains the key of its row, and must not bring it back after a PURGE.
                let entry = keys::file_use(file, &holder);
                edit.set(entry.into(), Some(Vec::new()), Expectation::exists(holder));
            }
            (found.next, Expectation::value(key.clone(), from))
        }
        None if under(state, &files).next().transpose()?.is_none() => {
            edit.expectations.push(Expectation::prefix_empty(files));
            (None, Expectation::absent(key.clone()))
        }
        None => (
            Some(HOLDERS[0].prefix().to_vec()),
            Expectation::absent(key.clone()),
        ),
    };
    edit.set(key.into(), next.or(Some(COMPLETE.to_vec())), expected);
    Ok(Some(edit.into_envelope()))
}

/// Returns the entries that are malformed, and the uses that lack an entry.
pub(crate) fn violations(state: &dyn Read) -> Result<Vec<String>> {
    let mut violations = each(state, Kind::FileUse, |key, stored| {
        let (_, holder) = keys::split_file_use(key).map_err(|e| violation(e.to_string()))?;
        let is_holder = Kind::of(holder).is_some_and(|kind| HOLDERS.contains(&kind));
        ensure!(is_holder, "the entry names no row or message");
        ensure!(versioned(stored)?.1.is_empty(), "the value is too long");
        ensure!(position(state)?.is_some(), "there is no index of files");
        Ok(())
    })?;
    match add_missing(state, &mut violations) {
        // The rule of the damaged record reports it.
        Ok(()) | Err(Error::Corrupt { .. } | Error::Foreign { .. }) => {}
        Err(error) => return Err(error),
    }
    violations.truncate(CHECK_VIOLATIONS_MAX);
    Ok(violations)
}

fn add_missing(state: &dyn Read, violations: &mut Vec<String>) -> Result<()> {
    if under(state, &Kind::File.prefix()).next().is_none() {
        return Ok(());
    }
    let end = position(state)?.unwrap_or_default();
    let (tables, mut next) = (Tables::load(&Catalog::new(), state)?, Some(Vec::new()));
    while let Some(from) = next.filter(|of| *of < end && violations.len() < CHECK_VIOLATIONS_MAX) {
        let found = tables.search(state, &from)?;
        for (file, holder) in found.uses {
            if holder < end
                && state.get(&keys::file_use(file, &holder))?.is_none()
                && state.get(&keys::file(file))?.is_some()
            {
                let holder = hex(&holder);
                violations.push(format!("FileUse {file}: its use by {holder} has no entry"));
            }
        }
        next = found.next;
    }
    Ok(())
}
