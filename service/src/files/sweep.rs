//! Removes files that no row and no message refers to.
//!
//! The leader searches all rows and messages at regular intervals. A file without a reference is
//! marked as unused, and from then on no new row can refer to it. If the next search does not find
//! a reference either, the file is removed. A row that was planned before the mark may still be
//! written after it. The next search then finds this row and removes the mark. While the log is
//! archived, a file stays until its mark is in the archive, and with it the file's content.
//!
//! Each search also begins the next upload period, see [`sql::uploads`].

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use prost::Message;
use sql::Catalog;
use storage::keys::{Kind, catalog as keys, rows};
use storage::{Direction, KeyRange, Snapshot};
use topics::message;
use types::command::{Change, Command, CommandKind, Envelope, Expectation, Write};
use types::file::{FileId, FileRecord, id_in};
use types::ids::{ColumnId, LogIndex, TableId, Term, Version};
use types::outcome::Outcome;
use types::row::{self, MalformedRow};
use types::value::{DataType, Value};

use super::FileService;
use super::repair::record;
use crate::call::CallFailure;
use crate::consensus::stopping;
use crate::limits::{FILE_REPAIR_PAUSE_FACTOR, FILE_SWEEP_RECORDS, FILE_SWEEP_STEP_BYTES};

/// Timeout of a proposal. The next search repeats one that failed.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// A log entry gets no further records once it has this many bytes of them.
const ENTRY_BYTES: usize = 1024 * 1024;

impl FileService {
    /// Removes unused files for as long as the node runs. Does nothing on a follower.
    pub async fn remove_unused(self) {
        let mut led_in = None;
        loop {
            let began = Instant::now();
            let now = self.consensus.raft().leadership();
            let leads_in = now.is_leader.then_some(now.term);
            // A new leader first waits for one interval, so that no upload period is shorter than
            // that.
            if let Some(term) = leads_in
                && led_in == leads_in
                && let Err(failure) = self.sweep(term).await
            {
                tracing::debug!(
                    ?failure,
                    "searching for unused files failed; trying again later"
                );
            }
            led_in = leads_in;
            let pause = began.elapsed() * FILE_REPAIR_PAUSE_FACTOR;
            let pause = pause.max(self.settings.sweep_interval);
            let mut leadership = self.consensus.leadership_watch();
            let stopped = async { while leadership.changed().await.is_ok() {} };
            if tokio::time::timeout(pause, stopped).await.is_ok() {
                return;
            }
        }
    }

    /// Begins the next upload period, and searches all rows and messages once.
    async fn sweep(&self, term: Term) -> Result<(), CallFailure> {
        let (view, _) = self
            .consensus
            .planning_view(Instant::now() + PROPOSE_TIMEOUT)
            .await?;
        let period = sql::uploads::begin_next(&*view.state);
        let (is_next, begins) = self.consensus.stored(period)?;
        self.change(term, vec![is_next], vec![begins]).await?;

        let catalog = self.catalog.clone();
        let begin = move || Search::begin(&catalog, view.state);
        let mut search = self.blocking(begin).await?;
        while search.has_more() {
            let leadership = self.consensus.raft().leadership();
            if !leadership.is_leader || leadership.term != term {
                return Err(CallFailure::NotLeader);
            }
            let began = Instant::now();
            search = self.blocking(move || search.step()).await?;
            // Leave at least half of the time to requests.
            tokio::time::sleep(began.elapsed()).await;
        }
        search.archived = self.consensus.raft().archived();
        let mut changed = 0;
        while changed < search.files.len() {
            let batch = move || search.changes(changed).map(|batch| (search, batch));
            let (searched, batch) = self.blocking(batch).await?;
            (search, changed) = (searched, batch.next);
            if !batch.changes.is_empty() {
                self.change(term, batch.expectations, batch.changes).await?;
            }
        }
        Ok(())
    }

    async fn change(
        &self,
        term: Term,
        expectations: Vec<Expectation>,
        changes: Vec<Change>,
    ) -> Result<(), CallFailure> {
        let write = Write {
            delete_ranges: Vec::new(),
            changes,
        };
        let envelope = Envelope {
            term,
            expectations,
            commands: vec![Command::from(CommandKind::Write(write))],
            ..Envelope::default()
        };
        let deadline = Instant::now() + PROPOSE_TIMEOUT;
        let (_, outcome) = self.consensus.propose(envelope, deadline).await?;
        if let Outcome::Rejected(rejection) = outcome {
            tracing::debug!(
                ?rejection,
                "files have changed since the search for unused ones"
            );
        }
        Ok(())
    }

    /// Reads the state on a thread that may block.
    async fn blocking<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> storage::Result<T> + Send + 'static,
    ) -> types::Result<T> {
        let read = tokio::task::spawn_blocking(read).await;
        self.consensus.stored(read.map_err(|_| stopping())?)
    }
}

/// A file during a search.
#[derive(Debug)]
struct Searched {
    id: FileId,
    /// True if one of the file's tables exists.
    has_table: bool,
    /// See [`FileRecord::unused`].
    is_marked: bool,
    /// True if a row or message that refers to the file was found.
    is_used: bool,
}

/// A range of the state that remains to be searched.
#[derive(Debug)]
struct Rest {
    range: KeyRange,
    place: Place,
}

#[derive(Debug)]
enum Place {
    /// The rows of a table, with the ids of its FILE columns.
    Rows(Vec<ColumnId>),
    /// The messages of all topics, or their copies.
    Messages,
}

/// A search for references in one snapshot of the state.
struct Search {
    state: Arc<dyn Snapshot>,
    /// All files, in ascending order of their ids.
    files: Vec<Searched>,
    /// The existing tables. Nobody can read the files of dropped tables any more.
    tables: BTreeSet<TableId>,
    /// The ranges that remain to be searched. The last one is searched next.
    rest: Vec<Rest>,
    /// The last log entry that is archived, if an archiver is active.
    archived: Option<LogIndex>,
}

/// Changes for one log entry.
#[derive(Debug, Default)]
struct SweepChanges {
    expectations: Vec<Expectation>,
    changes: Vec<Change>,
    /// Index of the first file in [`Search::files`] that the next entry has to change.
    next: usize,
}

impl Search {
    fn begin(catalog: &Catalog, state: Arc<dyn Snapshot>) -> storage::Result<Search> {
        let tables = catalog.all_tables(&*state)?;
        let ids: BTreeSet<TableId> = tables.iter().map(|table| table.record.id).collect();
        let mut files = Vec::new();
        let records = KeyRange::prefix(&Kind::File.prefix());
        for pair in state.scan(&records, Direction::Forward) {
            let (key, stored) = pair?;
            let record = record(&key, &stored)?.1;
            let id = keys::split_file(&key).map_err(|_| corrupt(&key))?;
            files.push(Searched {
                id,
                has_table: record.tables().any(|table| ids.contains(&table)),
                is_marked: record.unused,
                is_used: false,
            });
        }
        let mut rest = Vec::from([Kind::Message, Kind::Redriven].map(|kind| Rest {
            range: KeyRange::prefix(&kind.prefix()),
            place: Place::Messages,
        }));
        for table in &tables {
            let columns = table.record.columns.iter();
            let columns = columns.filter(|column| column.data_type == DataType::File);
            let columns: BTreeSet<ColumnId> = columns.map(|column| column.id).collect();
            if !columns.is_empty() {
                rest.push(Rest {
                    range: KeyRange::prefix(&rows::table_prefix(table.record.storage_id())),
                    place: Place::Rows(columns.into_iter().collect()),
                });
            }
        }
        Ok(Search {
            state,
            files,
            tables: ids,
            rest,
            archived: None,
        })
    }

    /// Returns true if another step can find references to files that seem unused.
    fn has_more(&self) -> bool {
        let can_be_used = |file: &Searched| !file.is_used && file.has_table;
        !self.rest.is_empty() && self.files.iter().any(can_be_used)
    }

    /// Searches the next few MiB.
    fn step(mut self) -> storage::Result<Search> {
        let Some(Rest { range, place }) = self.rest.pop() else {
            return Ok(self);
        };
        let (mut bytes, mut last) = (0, None);
        let mut used = BTreeSet::new();
        for pair in self.state.scan(&range, Direction::Forward) {
            let (key, stored) = pair?;
            let searched = match &place {
                Place::Rows(columns) => in_row(&stored, columns, &mut used),
                Place::Messages => {
                    let message = message::decode(&key, &stored)?;
                    match self.tables.contains(&message.table_id) {
                        true => in_message(&message, &mut used),
                        false => Ok(()),
                    }
                }
            };
            searched.map_err(|MalformedRow| corrupt(&key))?;
            bytes += key.len() + stored.len();
            if bytes >= FILE_SWEEP_STEP_BYTES {
                last = Some(key);
                break;
            }
        }
        for id in used {
            if let Ok(at) = self.files.binary_search_by_key(&id, |file| file.id) {
                self.files[at].is_used = true;
            }
        }
        if let Some(last) = last {
            let range = KeyRange {
                // The smallest key above `last`.
                start: [&last[..], &[0]].concat(),
                ..range
            };
            self.rest.push(Rest { range, place });
        }
        Ok(self)
    }

    /// Returns the next changes, from the file at `from` on.
    fn changes(&self, from: usize) -> storage::Result<SweepChanges> {
        let mut batch = SweepChanges {
            next: self.files.len(),
            ..SweepChanges::default()
        };
        let mut bytes = 0;
        for (at, file) in self.files.iter().enumerate().skip(from) {
            if file.is_used && !file.is_marked {
                continue;
            }
            if batch.changes.len() == FILE_SWEEP_RECORDS || bytes >= ENTRY_BYTES {
                batch.next = at;
                break;
            }
            let key = keys::file(file.id);
            let stored = self.state.get(&key)?.ok_or_else(|| corrupt(&key))?;
            let (version, record) = record(&key, &stored)?;
            let marked = FileRecord {
                unused: !file.is_marked,
                ..record
            };
            // Used: remove the mark. Unused and not marked: mark it. Unused and marked: remove it.
            let is_removed = file.is_marked && !file.is_used;
            // The archiver may not have copied the file yet.
            if is_removed && self.archived.is_some_and(|index| index < version.index) {
                continue;
            }
            let after = (!is_removed).then(|| marked.encode_to_vec());
            bytes += after.as_ref().map_or(0, Vec::len);
            batch
                .expectations
                .push(Expectation::version(key.clone(), version));
            batch.changes.push(Change {
                key: key.into(),
                after: after.map(Into::into),
                event: None,
            });
        }
        Ok(batch)
    }
}

/// Returns the first write of a sweep.
#[cfg(test)]
pub(crate) fn first_sweep(
    catalog: &Catalog,
    state: Arc<dyn Snapshot>,
) -> storage::Result<(Vec<Expectation>, Vec<Change>)> {
    let mut search = Search::begin(catalog, state)?;
    while search.has_more() {
        search = search.step()?;
    }
    let first = search.changes(0)?;
    Ok((first.expectations, first.changes))
}

/// Adds the files that a row refers to in its columns with these ids.
fn in_row(
    stored: &[u8],
    columns: &[ColumnId],
    used: &mut BTreeSet<FileId>,
) -> Result<(), MalformedRow> {
    let (_, row) = Version::split(stored).ok_or(MalformedRow)?;
    row::decode_columns(row, columns, |_, value| used.extend(id_of(&value)))
}

/// Adds the files that a message refers to.
fn in_message(
    message: &message::Message<'_>,
    used: &mut BTreeSet<FileId>,
) -> Result<(), MalformedRow> {
    for image in [message.before, message.after].into_iter().flatten() {
        used.extend(
            row::decode(image)?
                .iter()
                .filter_map(|(_, value)| id_of(value)),
        );
    }
    Ok(())
}

fn id_of(value: &Value) -> Option<FileId> {
    match value {
        Value::File(cell) => id_in(cell),
        _ => None,
    }
}

fn corrupt(key: &[u8]) -> storage::Error {
    storage::Error::Corrupt {
        what: format!("a value with a file, at key {key:02x?}"),
    }
}

#[cfg(test)]
mod tests {
    use storage::memory::MemoryEngine;
    use storage::{Durability, Engine, Op};
    use types::schema::{AccessLevel, Column, KeyComments, PayloadMode, RowOp, Table, TableKind};

    use super::*;

    const TABLE: TableId = 5;

    fn id(number: u8) -> FileId {
        FileId {
            period: 1,
            number: [number; 16],
        }
    }

    fn write(engine: &MemoryEngine, op: Op) {
        engine.write(&[op], Durability::Flushed).expect("memory");
    }

    fn put(engine: &MemoryEngine, key: Vec<u8>, value: &[u8]) {
        let value = [&Version::default().to_bytes()[..], value].concat();
        write(engine, Op::Put { key, value });
    }

    /// Adds a file, and returns a row that refers to it.
    fn add(engine: &MemoryEngine, table_id: TableId, number: u8, unused: bool) -> Vec<u8> {
        let record = FileRecord {
            table_id,
            unused,
            ..FileRecord::default()
        };
        put(engine, keys::file(id(number)), &record.encode_to_vec());
        let cell = Value::File(record.reference(id(number)).to_json());
        row::encode(1, [(2, &cell)])
    }

    /// Returns an engine with a table whose column 2 contains files.
    fn with_table() -> MemoryEngine {
        let engine = MemoryEngine::new();
        let column = Column {
            id: 2,
            name: "attachment".into(),
            ..sql::values::composites::column_of(DataType::File)
        };
        let table = Table {
            id: TABLE,
            namespace_id: 1,
            namespace: "demo".into(),
            name: "documents".into(),
            kind: TableKind::Shared,
            access: AccessLevel::Private,
            ttl_seconds: None,
            relayed: false,
            schema_version: 1,
            columns: vec![column],
            next_column_id: 3,
            primary_key: Vec::new(),
            key_name: None,
            indexes: Vec::new(),
            checks: Vec::new(),
            foreign_keys: Vec::new(),
            referenced_by: Vec::new(),
            routes: Vec::new(),
            created_at: 0,
            storage_id: None,
            rewrite: None,
            view: None,
            on_commit: None,
            comment: None,
            key_comments: KeyComments::default(),
            row_security: false,
            policies: Vec::new(),
            triggers: Vec::new(),
        };
        let json = serde_json::to_vec(&table).expect("JSON");
        put(&engine, keys::table(TABLE), &json);
        engine
    }

    /// Searches everything, and returns the changed files: true if a file is now marked as unused,
    /// false if its mark is removed, and none if the file itself is removed.
    fn search(engine: &MemoryEngine) -> Vec<(u8, Option<bool>)> {
        let search = Search::begin(&Catalog::new(), engine.snapshot());
        let mut search = search.expect("memory");
        while search.has_more() {
            search = search.step().expect("memory");
        }
        let batch = search.changes(0).expect("memory");
        assert_eq!(batch.next, search.files.len());
        assert_eq!(batch.expectations.len(), batch.changes.len());
        let change = |change: Change| {
            let id = keys::split_file(&change.key).expect("a file");
            let after = change
                .after
                .map(|after| FileRecord::decode(after).expect("a record"));
            (id.number[0], after.map(|record| record.unused))
        };
        batch.changes.into_iter().map(change).collect()
    }

    #[test]
    fn files_without_references_are_marked_and_then_removed() {
        let engine = with_table();
        for (number, unused) in [(1, false), (2, true)] {
            let row = add(&engine, TABLE, number, unused);
            put(
                &engine,
                rows::row(TABLE, None, [&Value::Int(number.into())]),
                &row,
            );
        }
        add(&engine, TABLE, 3, false);
        add(&engine, TABLE, 4, true);
        add(&engine, TABLE + 1, 5, true);
        let due = [(2, Some(false)), (3, Some(true)), (4, None), (5, None)];
        assert_eq!(search(&engine), due);
    }

    #[test]
    fn a_file_stays_as_long_as_a_message_refers_to_it() {
        let engine = with_table();
        let row = add(&engine, TABLE, 1, true);
        let key = storage::keys::topics::message(7, 0, 0);
        let message = message::Message {
            renderer: 1,
            op: RowOp::Delete,
            payload: PayloadMode::Full,
            version: Version::default(),
            wall_time: 0,
            table_id: TABLE,
            user: "",
            key: "",
            before: Some(&row),
            after: None,
            chain: 0,
            notes: &[],
        };
        let value = message.encode(&key);
        write(
            &engine,
            Op::Put {
                key: key.clone(),
                value,
            },
        );
        assert_eq!(search(&engine), [(1, Some(false))]);
        write(&engine, Op::Delete { key });
        assert_eq!(search(&engine), [(1, None)]);
    }
}
