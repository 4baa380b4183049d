//! `duet restore --table … --into …`: inserts the rows of a backup that an existing table lacks.
//!
//! The primary key identifies a row. The command asks the cluster which keys exist, and inserts the
//! other rows with `INSERT … WITHOUT MESSAGES`, which lists the messages that were still waiting
//! for their DELIVER AT. The command changes no existing row and keeps no state, so it can be
//! repeated, and other clients can write meanwhile.

mod columns;
mod existing;
mod order;
mod scheduled;
mod sequences;

use std::io::{self, Write};
use std::mem::take;
use std::sync::Arc;

use client::Client;
use serde_json::Value as Json;
use sql::query::{ChunkSize, RowAccess, StoredRow, SystemReason, rows_from};
use sql::recreate::{FullName, Selection};
use storage::Snapshot;
use tokio::task::block_in_place;
use types::SqlState;
use types::cell::to_text;
use types::row::written_at;
use types::schema::Table;

use self::columns::Mapping;
use self::existing::Existing;
use self::order::References;
use self::scheduled::Scheduled;
use super::loaded::{Loaded, Origin};
use super::requests::{is_about_rows, query, refusal, repeat_after};
use super::rows::{Part, RowBatch, Writer, owner_of, parameter};
use crate::backup::load::failed;
use crate::cli::error::CliError;
use crate::cli::terminal::report;

/// Maximum number and size of the rows whose keys one query looks up. For more rows, the server
/// may read the whole table.
const CHUNK: ChunkSize = ChunkSize {
    rows: 1_000,
    bytes: 4 << 20,
};
/// Number of refused rows after which further ones are only counted.
const REFUSALS_SHOWN: usize = 20;

/// Inserts the rows of the backup's table `from` that the table `into` lacks.
/// [`Mapping::new`] explains `with_changed_columns`.
///
/// # Errors
/// [`CliError::Backup`] if the tables do not fit together; nothing has changed then.
/// [`CliError::Transfer`] if the cluster has refused rows, or if the command has ended early.
pub async fn run(
    client: &Client,
    origin: Origin,
    from: &FullName,
    into: &FullName,
    with_changed_columns: bool,
) -> Result<(), CliError> {
    // Check the table first, because loading a backup takes time. It may change in that time.
    Existing::read(client, into).await?;
    let selection = Selection::Table {
        from: from.clone(),
        to: into.clone(),
    };
    let (loaded, writer) = Loaded::load(client, origin, &selection).await?;
    let backup: &Table = &loaded.tables.tables[0].original;
    let table = Existing::read(client, into).await?;
    let mapping = Mapping::new(&table, backup, with_changed_columns)?;
    for note in &mapping.notes {
        report(format_args!("duet: {note}"));
    }
    let state = loaded.restore.state();
    let mut refill = Refill {
        client,
        writer,
        scheduled: Scheduled::open(&*state, backup, &table)?,
        state,
        backup,
        mapping: &mapping,
        oldest_write: table.oldest_write,
        queue: Vec::new(),
        kept: 0,
        expired: 0,
        refused: 0,
    };
    // Sequences come first, so that new rows of other clients do not take the keys of old ones.
    let writer = &mut refill.writer;
    sequences::advance(client, writer, &*refill.state, &mapping).await?;
    let ended = match refill.all_rows().await {
        Err(error) if refusal(&error).is_none_or(|refusal| refusal.retryable) => Err(error),
        // With another definition, the lookups may have failed or found the wrong rows.
        ended => table.check_unchanged(client).await.and(ended),
    };

    let (id, name, kept) = (&loaded.id, into.text(), refill.kept);
    let restored = refill.writer.finish();
    refill.scheduled.report();
    if refill.expired > 0 {
        eprintln!(
            "duet: not restored: {} rows that have expired",
            refill.expired
        );
    }
    writeln!(
        io::stdout(),
        "restored {restored} rows of backup {id} into table {name}; kept {kept} rows that exist"
    )?;
    ended.map_err(|error| incomplete(&error))?;
    match refill.refused {
        0 => Ok(()),
        refused => Err(CliError::Transfer(format!(
            "{refused} rows were refused, see above; to restore them, remove the cause and repeat \
             the command"
        ))),
    }
}

/// A running restore. It names the rows of the backup by their keys in `state`.
struct Refill<'a> {
    client: &'a Client,
    writer: Writer<'a>,
    /// The loaded state.
    state: Arc<dyn Snapshot>,
    /// The table in that state.
    backup: &'a Table,
    mapping: &'a Mapping<'a>,
    scheduled: Scheduled<'a>,
    /// See [`Existing::oldest_write`].
    oldest_write: Option<i64>,
    /// Rows to insert, in order. They wait so that small owners share a transaction.
    queue: Vec<Vec<u8>>,
    /// Numbers of the rows that were not inserted, by the reason.
    kept: usize,
    expired: usize,
    refused: usize,
}

impl Refill<'_> {
    async fn all_rows(&mut self) -> Result<(), CliError> {
        let (mut start, mut owner, mut missing) = (Some(Vec::new()), None, Vec::new());
        while let Some(from) = start {
            let (reason, state) = (SystemReason::Restore, &*self.state);
            let read = || rows_from(reason, state, self.backup, &from, CHUNK);
            let chunk = block_in_place(read).map_err(failed)?;
            let is_same = |a: &StoredRow, b: &StoredRow| owner_of(a).ok() == owner_of(b).ok();
            for rows in chunk.rows.chunk_by(is_same) {
                let next = owner_of(&rows[0])?;
                // Rows that can refer to each other wait until all those of their owner are known.
                if next != owner || self.mapping.references.is_empty() {
                    self.insert_in_order(take(&mut missing)).await?;
                }
                owner = next;
                if !self.writer.leaves_out(owner.as_deref(), rows.len()) {
                    missing.extend(self.missing(owner.as_deref(), rows).await?);
                }
            }
            start = chunk.next;
        }
        self.insert_in_order(missing).await?;
        self.insert_queue().await
    }

    /// Returns those rows of an owner that the table lacks, and that would not have expired.
    async fn missing(
        &mut self,
        owner: Option<&str>,
        rows: &[StoredRow],
    ) -> Result<Vec<Vec<u8>>, CliError> {
        let mut params = Vec::new();
        for (_, at) in &self.mapping.key {
            let values = rows.iter().map(|row| parameter(&row.values[*at]));
            params.push(Json::Array(values.collect::<Result<_, _>>()?));
        }
        let mut found: Vec<(usize,)> =
            query(self.client, &self.mapping.lookup(owner), params).await?;
        found.sort_unstable();
        let mut missing = Vec::new();
        for (at, row) in rows.iter().enumerate() {
            let times = written_at(&row.row).map_err(failed)?.zip(self.oldest_write);
            if found.binary_search(&(at + 1,)).is_ok() {
                self.kept += 1;
            } else if times.is_some_and(|(written, oldest)| written < oldest) {
                self.expired += 1;
            } else {
                self.scheduled.count_left_out(&*self.state, &row.key)?;
                missing.push(row.key.clone());
            }
        }
        Ok(missing)
    }

    /// Inserts or queues rows of one owner, each after those that it refers to.
    async fn insert_in_order(&mut self, mut keys: Vec<Vec<u8>>) -> Result<(), CliError> {
        if self.mapping.references.is_empty() {
            self.queue.append(&mut keys);
        }
        let mut references = References::new(&self.mapping.references);
        for key in &keys {
            references.add(&self.stored(key)?.values);
        }
        for group in references.groups() {
            let group: Vec<Vec<u8>> = group.into_iter().map(|at| take(&mut keys[at])).collect();
            if group.len() == 1 {
                self.queue.extend(group);
            } else {
                self.insert_queue().await?;
                self.insert_cycle(&group).await?;
            }
        }
        if self.queue.len() >= CHUNK.rows {
            self.insert_queue().await?;
        }
        Ok(())
    }

    /// Inserts the queued rows in their order. If the table refuses some, finds them with smaller
    /// and smaller batches, and inserts the others.
    async fn insert_queue(&mut self) -> Result<(), CliError> {
        let keys = take(&mut self.queue);
        let (mut rest, mut rows_max) = (keys.as_slice(), keys.len());
        while !rest.is_empty() {
            let batch = self.batch(&rest[..rows_max.min(rest.len())])?;
            let (sent, after) = rest.split_at(batch.count());
            match self.send(batch).await? {
                Some(_) if sent.len() > 1 => {
                    rows_max = sent.len() / 2;
                    continue;
                }
                Some(reason) => self.refuse(sent, &reason)?,
                None => rows_max = rows_max.saturating_mul(2),
            }
            rest = after;
        }
        Ok(())
    }

    /// Inserts rows that refer to each other, which only one statement can do.
    async fn insert_cycle(&mut self, keys: &[Vec<u8>]) -> Result<(), CliError> {
        const TOO_LARGE: &str = "the cycle does not fit into one statement; drop the foreign key, \
                                 and add it again after the restore";
        let batch = self.batch(keys)?;
        if batch.count() < keys.len() {
            return self.refuse(keys, TOO_LARGE);
        }
        match self.send(batch).await? {
            Some(reason) => self.refuse(keys, &reason),
            None => Ok(()),
        }
    }

    /// Returns as many of the first rows as fit into a transaction, and at least one.
    fn batch(&self, keys: &[Vec<u8>]) -> Result<RowBatch, CliError> {
        let columns: Vec<usize> = self.mapping.inserted.iter().map(|(_, at)| *at).collect();
        let mut batch = RowBatch::default();
        for key in keys {
            let mut row = self.writer.row(&columns, &self.stored(key)?)?;
            row.scheduled = self.scheduled.of_row(&*self.state, key)?;
            if !batch.has_room(&row) {
                break;
            }
            batch.add(row);
        }
        Ok(batch)
    }

    /// Inserts all rows of a batch or none. Returns the reason if the table refuses one of them.
    async fn send(&mut self, batch: RowBatch) -> Result<Option<String>, CliError> {
        let (client, mapping) = (self.client, self.mapping);
        let statement = |part: &Part| mapping.insert(part);
        let check = async || mapping.table.check_unchanged(client).await;
        let error = match self.writer.insert(batch, &statement, &check).await {
            Ok(skipped) => {
                // Another client has inserted these rows since they were looked up.
                self.kept += skipped;
                return Ok(None);
            }
            Err(error) => error,
        };
        let Some(refusal) = refusal(&error).filter(|refusal| is_about_rows(refusal)) else {
            return Err(error);
        };
        // Do not blame the rows if the table has changed.
        check().await?;
        Ok(Some(refusal.message.clone()))
    }

    /// Reports a row, or the rows of a cycle, as not restored.
    fn refuse(&mut self, keys: &[Vec<u8>], reason: &str) -> Result<(), CliError> {
        if self.refused < REFUSALS_SHOWN {
            let row = self.stored(&keys[0])?;
            let key = self.mapping.key.iter();
            let key: Vec<String> = key.map(|(_, at)| to_text(&row.values[*at])).collect();
            let mut what = format!("row ({})", key.join(", "));
            if let Some(owner) = owner_of(&row)? {
                what += &format!(" of user {owner}");
            }
            if keys.len() > 1 {
                what += &format!(" and {} more in a cycle with it", keys.len() - 1);
            }
            report(format_args!("duet: not restored: {what}: {reason}"));
        }
        self.refused += keys.len();
        Ok(())
    }

    fn stored(&self, key: &[u8]) -> Result<StoredRow, CliError> {
        let rows = RowAccess::for_system(SystemReason::Restore, self.backup, None).with_expired();
        let row = block_in_place(|| rows.get(&*self.state, key)).map_err(failed)?;
        Ok(row.ok_or_else(|| failed("a row of the loaded backup is missing"))?)
    }
}

/// Returns the error for a restore that has ended early.
fn incomplete(error: &CliError) -> CliError {
    let state = refusal(error).and_then(|refusal| refusal.sqlstate.as_deref());
    let advice = match state == Some(SqlState::SyntaxError.as_str()) {
        true => "a node is too old to restore these rows; upgrade all nodes, and",
        false => "the restore is incomplete; to continue it,",
    };
    CliError::Transfer(format!("{error}\n{advice} {}", repeat_after(error)))
}
