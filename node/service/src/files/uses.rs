//! Finds the files that rows and messages use, by reading them.

use std::collections::{BTreeMap, BTreeSet};

use sql::Catalog;
use storage::check::{versioned, violation};
use storage::keys::{Kind, rows};
use storage::{Direction, KeyRange, Read, Result};
use topics::message;
use types::file::{FileId, hex};
use types::ids::{ColumnId, TableId};
use types::value::DataType;

use crate::limits::{FILE_SWEEP_RECORDS, FILE_SWEEP_STEP_BYTES};

/// The kinds of records that can use a file, in ascending order. A dead letter is a message.
pub(super) const HOLDERS: [Kind; 3] = [Kind::Row, Kind::Message, Kind::JobCopy];

/// The definitions that decide which cells can still be read.
pub(super) struct Tables {
    ids: BTreeSet<TableId>,
    /// The FILE columns of each table, by its storage id.
    columns: BTreeMap<TableId, Vec<ColumnId>>,
}

/// The result of one step of a search.
#[derive(Default)]
pub(super) struct Found {
    /// Each file with the key of a row or message that uses it.
    pub uses: Vec<(FileId, Vec<u8>)>,
    /// The key at which the next step begins, or `None` at the end.
    pub next: Option<Vec<u8>>,
    /// Number of records that were read.
    pub records: usize,
    /// Their size.
    pub bytes: usize,
}

impl Tables {
    pub fn load(catalog: &Catalog, state: &dyn Read) -> Result<Tables> {
        let (mut ids, mut columns) = (BTreeSet::new(), BTreeMap::new());
        for table in catalog.all_tables(state)? {
            let all = table.record.columns.iter();
            let files = all.filter(|column| column.data_type == DataType::File);
            ids.insert(table.record.id);
            columns.insert(table.record.storage_id(), files.map(|of| of.id).collect());
        }
        Ok(Tables { ids, columns })
    }

    /// Returns the files that a row or message uses. A row does not use those of dropped columns,
    /// and a message not those of a dropped table.
    pub fn files_in(&self, key: &[u8], stored: &[u8]) -> Result<BTreeSet<FileId>> {
        let images = if Kind::of(key) == Some(Kind::Row) {
            [Some(versioned(stored)?.1), None]
        } else {
            let message = message::decode(key, stored)?;
            let has_table = self.ids.contains(&message.table_id);
            [message.before, message.after].map(|image| image.filter(|_| has_table))
        };
        let (columns, mut files) = (self.columns_of(key), BTreeSet::new());
        for image in images.into_iter().flatten() {
            let damaged = |error| violation(format!("{error}, at key {}", hex(key)));
            for (column, cell) in types::row::files(image).map_err(damaged)? {
                if columns.is_none_or(|columns| columns.contains(&column)) {
                    files.extend(cell.file_id());
                }
            }
        }
        Ok(files)
    }

    /// Returns `None` for a message, and for a row that a job or a load has not published yet.
    fn columns_of(&self, key: &[u8]) -> Option<&Vec<ColumnId>> {
        self.columns.get(&rows::storage_id(key)?)
    }

    /// Searches a few MiB from the key `from` on. Skips tables without a FILE column.
    pub fn search(&self, state: &dyn Read, from: &[u8]) -> Result<Found> {
        let mut found = Found::default();
        let mut rest = Vec::from(HOLDERS.map(|kind| KeyRange::prefix(&kind.prefix())));
        rest.reverse();
        while let Some(mut range) = rest.pop() {
            range.start = range.start.max(from.to_vec().into());
            if range.is_empty() {
                continue;
            }
            for pair in state.scan(&range, Direction::Forward) {
                let (key, stored) = pair?;
                if found.bytes >= FILE_SWEEP_STEP_BYTES || found.uses.len() >= FILE_SWEEP_RECORDS {
                    found.next = Some(key);
                    return Ok(found);
                }
                found.records += 1;
                found.bytes += key.len() + stored.len();
                if self.columns_of(&key).is_some_and(Vec::is_empty)
                    && let Some(table) = rows::storage_id(&key)
                    && let Some(start) = KeyRange::prefix(&rows::table_prefix(table)).end
                {
                    let end = range.end.clone();
                    rest.push(KeyRange { start, end });
                    break;
                }
                for file in self.files_in(&key, &stored)? {
                    found.uses.push((file, key.clone()));
                }
            }
        }
        Ok(found)
    }
}
