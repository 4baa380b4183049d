//! Checks the records that this crate keeps in the state. [`storage::check`] describes how rules
//! work.

use prost::Message;
use storage::check::{Fields, versioned, violation};
use storage::keys::{Kind, catalog, meta, topics as keys};
use storage::{Read, Result, ensure, file_copies};
use types::schema::{BackupRecord, ClusterRecord};

use crate::applied::AppliedState;
use crate::apply::idempotency::StoredAnswer;
use crate::new_cluster::foundings;

type Rule = fn(&dyn Read, &[u8], &[u8]) -> Result<()>;

/// Returns the violations among the records of this crate. A sound state has none.
///
/// # Errors
/// If the state cannot be read.
pub fn state(read: &dyn Read) -> Result<Vec<String>> {
    let mut violations = file_copies::violations(read)?;
    for kind in Kind::ALL {
        if let Some(rule) = rule(kind) {
            let check = |key: &[u8], value: &[u8]| rule(read, key, value);
            violations.extend(storage::check::each(read, kind, check)?);
        }
    }
    Ok(violations)
}

/// Returns the rule for a kind of record, or none if another crate has it.
fn rule(kind: Kind) -> Option<Rule> {
    use Kind::*;
    Some(match kind {
        Meta => about_database,
        Node => node,
        NodeNonce => node_nonce,
        Idempotency => idempotency,
        IdempotencyAge => idempotency_age,
        Staged => staged,
        Counter | Namespace | Table | TableName | TableVersion | Topic | TopicName | User
        | IndexName | Audit | Job | Sequence | SequencePosition | File | Grant | Type | Row
        | Index | UniqueIndex | RowTime | Schedule | ChangeLog | Change | LastChange | Message
        | Tail | DeadLetter | JobCopy | Group | Cursor | Segment | Lease | Deadline | LeaseEnd
        | Queue | QueueIndex | Step | Cancel | MessageLimit | MessageCount | Cron | CronTime
        | BulkAudit | UserSettings | UserBytes | ByteLimit | LastDrop | Delivery | FileUse
        | FileMove | FileCopy | FileGarbage | Child | Search | Posting | Pending => {
            return None;
        }
    })
}

fn about_database(read: &dyn Read, key: &[u8], value: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let name = fields.name()?;
    let [id, partition] = [(); 2].map(|()| fields.u32().unwrap_or_default());
    let json = || versioned(value).map(|(_, json)| json);
    let is_valid = if key == meta::applied() {
        AppliedState::load(read).map(|_| true)?
    } else if key == meta::cluster() {
        serde_json::from_slice::<ClusterRecord>(json()?).is_ok()
    } else if key == meta::backup() || key == meta::archive() {
        serde_json::from_slice::<BackupRecord>(json()?).is_ok()
    } else if key == meta::foundings() {
        foundings(read)?.is_sorted()
    } else if key == meta::user_log_bytes() {
        versioned(value)?.1.len() == size_of::<u64>()
    } else if key == meta::disk_version() {
        value.len() == size_of::<u32>()
    } else if key == meta::json_as_json() {
        matches!(versioned(value)?.1, b"on" | b"off" | b"all")
    } else if key == meta::user_statements() {
        matches!(versioned(value)?.1, b"any" | b"log" | b"listed")
    } else if key.starts_with(&meta::allowed_statement("")) {
        let entry: serde_json::Value = serde_json::from_slice(json()?).unwrap_or_default();
        entry["name"]
            .as_str()
            .is_some_and(|of| key == meta::allowed_statement(of))
            && entry["text"].is_string()
            && read.get(&meta::user_statements())?.is_some()
    } else if key == meta::idempotency_swept() {
        Kind::of(value) == Some(Kind::IdempotencyAge)
    } else if key == meta::files_to() {
        file_copies::setting(read).map(|_| true)?
    } else if key == meta::walked_files() {
        let next = versioned(versioned(value)?.1)?.1;
        next == file_copies::WALKED || Kind::of(next) == Some(Kind::File)
    } else if key == meta::indexed_files() {
        let next = versioned(value)?.1;
        next == storage::file_uses::COMPLETE || Kind::of(next).is_some()
    } else if [meta::default_isolation, meta::repaired, meta::time_zones]
        .iter()
        .any(|of| key == of())
    {
        !versioned(value)?.1.is_empty()
    } else if key == meta::last_write(id) {
        versioned(value)?.1.is_empty()
    } else if key == meta::last_owned(id, partition) {
        // The crate `topics` has the rule.
        true
    } else {
        return Err(violation(format!("the record {name:?} is unknown")));
    };
    ensure!(is_valid, "the record {name:?} is damaged");
    Ok(())
}

fn node(read: &dyn Read, key: &[u8], nonce: &[u8]) -> Result<()> {
    let id = Fields::of(key).u64()?;
    let found = read.get(&catalog::node_nonce(nonce))?;
    let leads_back = found.is_some_and(|found| found == id.to_be_bytes());
    ensure!(leads_back, "the nonce of node {id} does not lead to it");
    Ok(())
}

fn node_nonce(read: &dyn Read, key: &[u8], id: &[u8]) -> Result<()> {
    let id = id
        .try_into()
        .map_err(|_| violation("the value is no node id"))?;
    let id = u64::from_be_bytes(id);
    let nonce = read.get(&catalog::node(id))?;
    let leads_back = nonce.is_some_and(|nonce| catalog::node_nonce(&nonce) == key);
    ensure!(leads_back, "node {id} does not have this nonce");
    Ok(())
}

fn idempotency(read: &dyn Read, key: &[u8], value: &[u8]) -> Result<()> {
    let expires = read.get(&age_of(key, value)?)?.is_some();
    ensure!(
        expires,
        "the stored response has no age, so it would never be removed"
    );
    Ok(())
}

fn idempotency_age(read: &dyn Read, key: &[u8], _: &[u8]) -> Result<()> {
    let (_, of) = keys::split_idempotency_age(key).map_err(|e| violation(e.to_string()))?;
    let age = read.get(&of)?.map(|answer| age_of(&of, &answer));
    let is_own = age.transpose()?.is_some_and(|age| age == key);
    ensure!(is_own, "no stored response has this age");
    let swept = read.get(&meta::idempotency_swept())?.unwrap_or_default();
    ensure!(
        *swept <= *key,
        "the search for expired responses has passed it"
    );
    Ok(())
}

/// Returns the key of a stored response in the index by age.
fn age_of(key: &[u8], value: &[u8]) -> Result<Vec<u8>> {
    let mut fields = Fields::of(key);
    let (actor, name, ordinal) = (fields.name()?, fields.name()?, fields.u32()?);
    let answer = StoredAnswer::decode(value).map_err(|error| violation(error.to_string()))?;
    Ok(keys::idempotency_age(answer.wall_time, &actor, &name, ordinal).into())
}

/// Pieces refer to nothing. Any of them may be missing, because apply then rejects their envelope.
fn staged(_: &dyn Read, key: &[u8], value: &[u8]) -> Result<()> {
    let mut fields = Fields::of(key);
    let piece = storage::keys::staged::piece(fields.u64()?, fields.u32()?, fields.u32()?);
    ensure!(piece == key, "the key is too long");
    versioned(value).map(drop)
}
