//! Checks that the counts for `user_max_bytes` agree with the files and rows.

use std::collections::BTreeMap;

use sql_catalog::failure::Result;
use storage::check::{Fields, under, versioned};
use storage::keys::{Kind, user_bytes as keys};
use storage::user_bytes::{
    ALL_COUNTED, ByteLimit, COUNTED, count, counted_by, counts_of, cursor, number, owned_file,
    record_size, split_count, split_owner,
};
use storage::{Direction, KeyRange, Read, ensure};
use types::temporary::is_temporary;

use super::state::{State, Storage};

pub(super) fn limit(state: &State<'_>, key: &[u8], _: &[u8]) -> Result<()> {
    ensure!(key == keys::limit(), "the key is too long");
    ByteLimit::load(state.read)?;
    let has_begun = state.read.get(&keys::cursor())?.is_some();
    ensure!(has_begun, "the counting has no cursor");
    Ok(())
}

pub(super) fn record(state: &State<'_>, key: &[u8], value: &[u8]) -> Result<()> {
    let next = cursor(state.read)?.unwrap_or_default();
    ensure!(!next.is_empty(), "bytes are not being counted");
    if key == keys::cursor() {
        let is_valid = next == ALL_COUNTED
            || matches!(Kind::of(&next), Some(Kind::File | Kind::Row | Kind::Search));
        ensure!(is_valid, "the cursor is damaged");
        for kind in COUNTED {
            all_owners_have_counts(state.read, kind, &next)?;
        }
        return sums(state.read, &next);
    }
    let bytes = number(value)?;
    let Some(counted) = counted_by(key) else {
        // `sums` compares these.
        let mut fields = Fields::of(key);
        fields.byte()?;
        let user = fields.name()?;
        let is_known = key == keys::total(&user) || key == keys::files(&user);
        ensure!(is_known, "the record is unknown");
        return Ok(());
    };
    let (id, _) = split_count(key)?;
    let storage = state.storages.get(&id);
    ensure!(storage.is_some(), "no table has the storage id {id}");
    // The count of a temporary table lacks the rows that are older than the first limit.
    let may_be_temporary = !matches!(storage, Some(Storage::Current(id)) if !is_temporary(*id));
    let mut found = 0_u64;
    for pair in under(state.read, &counted) {
        let (key, stored) = pair?;
        if key < next {
            found = found.saturating_add(record_size(&key, versioned(&stored)?.1));
        }
    }
    ensure!(
        found == bytes || (found == 0 && may_be_temporary),
        "the count is {bytes}, but the rows have {found} bytes"
    );
    Ok(())
}

/// Checks the first row or entry of each owner before `next`.
fn all_owners_have_counts(read: &dyn Read, kind: Kind, next: &[u8]) -> Result<()> {
    let mut range = KeyRange::prefix(&kind.prefix());
    while let Some((key, _)) = read.scan(&range, Direction::Forward).next().transpose()? {
        let (true, Some((prefix, owner))) = (*key < *next, split_owner(&key)) else {
            break;
        };
        if let Some(owner) = &owner {
            let (id, is_counted) = (
                Fields::of(&key).u32()?,
                count(read, &counts_of(prefix))? > 0,
            );
            ensure!(is_counted, "the rows of {owner} in {id} have no count");
        }
        let after = KeyRange::prefix(prefix).end;
        let Some(after) = after else { break };
        range.start = after;
    }
    Ok(())
}

/// Compares the sums of each user. It keeps two numbers for each user in memory.
fn sums(read: &dyn Read, next: &[u8]) -> Result<()> {
    let mut expected = BTreeMap::<Vec<u8>, u64>::new();
    let mut add = |key, bytes: u64| {
        let sum = expected.entry(key).or_default();
        *sum = sum.saturating_add(bytes);
    };
    for pair in under(read, &Kind::File.prefix()) {
        let (key, stored) = pair?;
        if *key < *next
            && let Some((owner, size @ 1..)) = owned_file(versioned(&stored)?.1)
        {
            add(keys::files(&owner).into(), size);
        }
    }
    let mut stored = BTreeMap::new();
    for pair in under(read, &Kind::UserBytes.prefix()) {
        let (key, value) = pair?;
        if counted_by(&key).is_some() {
            add(keys::total(&split_count(&key)?.1).into(), number(&value)?);
        } else if key != keys::cursor() {
            stored.insert(key, number(&value)?);
        }
    }
    ensure!(stored == expected, "the sums of the users are wrong");
    Ok(())
}
