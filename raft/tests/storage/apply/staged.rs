//! Tests of envelopes whose parts earlier entries have written to the state.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use prost::Message;
use raft::state_machine::{StateMachine, StateStore};
use raft_apply::limits::APPLY_MEMORY_MAX_BYTES;
use storage::keys::{Kind, staged as keys};
use storage::{Durability, Engine, Op, Pair, Snapshot};
use types::command::{Envelope, Expectation, Staged};
use types::outcome::{Outcome, Rejection};

use super::{State, is_applied, register, stale};
use crate::support::{
    Disk, EnvelopeExt, always_durable, apply, blank, delete, dump_of, entry, envelope, names_in,
    proposal, put, row_key, state_machine, store,
};

const ID: u64 = 7;

/// Returns the envelopes that write the parts, each in two pieces, and the one that names them.
pub(super) fn staged(parts: &[Envelope]) -> (Vec<Envelope>, Envelope) {
    let pieces = (0..).zip(parts).flat_map(|(number, part)| {
        let bytes = part.encode_to_vec();
        let (first, second) = bytes.split_at(bytes.len() / 2);
        [(0, first), (1, second)].map(|(piece, bytes)| put(&keys::piece(ID, number, piece), bytes))
    });
    let last = Envelope {
        staged: Some(Staged {
            id: ID,
            parts: parts.len() as u32,
        }),
        ..envelope(Vec::new())
    };
    (pieces.collect(), last)
}

fn count(pairs: &[Pair], kind: Kind) -> usize {
    pairs
        .iter()
        .filter(|(key, _)| Kind::of(key) == Some(kind))
        .count()
}

#[test]
fn all_parts_are_applied_in_order_or_none() {
    let (a, b) = (row_key(1), row_key(2));
    let first = put(&a, b"1").expecting(Expectation::absent(a.clone()));
    let refused = register(b"other", 1);
    for (last, is_wanted) in [
        // The expectations of all parts are about the state before the first one.
        (
            put(&b, b"2").expecting(Expectation::absent(a.clone())),
            true,
        ),
        (
            put(&b, b"2").expecting(Expectation::exists(a.clone())),
            false,
        ),
        (refused.clone(), false),
    ] {
        let mut state = State::default();
        state.apply_one(register(b"first", 1));
        let (pieces, envelope) = staged(&[first.clone(), delete(&b), last.clone()]);
        state.apply(1, pieces);
        let outcome = state.apply_one(envelope);
        match is_wanted {
            true => assert!(is_applied(&outcome)),
            false if last == refused => assert!(matches!(
                outcome,
                Outcome::Rejected(Rejection::Refused { command: 2, .. })
            )),
            false => assert_eq!(outcome, stale(&a)),
        }
        assert_eq!(
            count(&state.dump(), Kind::Row),
            if is_wanted { 2 } else { 0 }
        );
        assert_eq!(count(&state.dump(), Kind::Staged), 0);
    }
}

#[tokio::test]
async fn a_new_leader_removes_the_parts_of_earlier_ones() {
    let dir = tempfile::tempdir().unwrap();
    let mut state = state_machine(&Disk::memory(), dir.path());
    let (pieces, envelope) = staged(&[put(&row_key(1), b"1")]);
    apply(&mut state, [proposal(1, 0, entry(1, pieces))])
        .await
        .unwrap();
    assert_eq!(count(&dump_of(&state), Kind::Staged), 2);
    let later = [blank(2, 1), proposal(2, 2, entry(2, vec![envelope]))];
    apply(&mut state, later).await.unwrap();
    assert_eq!(count(&dump_of(&state), Kind::Staged), 0);
    assert_eq!(count(&dump_of(&state), Kind::Row), 0);
}

/// An engine that flushes the first write with rows, and then fails.
struct Failing {
    engine: Arc<dyn Engine>,
    has_rows: AtomicBool,
}

impl Engine for Failing {
    fn write(&self, ops: &[Op], durability: Durability) -> storage::Result<()> {
        let is_row =
            |op: &Op| matches!(op, Op::Put { key, .. } if Kind::of(key) == Some(Kind::Row));
        if self.has_rows.swap(ops.iter().any(is_row), Ordering::SeqCst) {
            self.engine.flush()?;
            let (operation, message) = ("write", "the test has ended the node".to_owned());
            return Err(storage::Error::Io { operation, message });
        }
        self.engine.write(ops, durability)
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        self.engine.snapshot()
    }

    fn flush(&self) -> storage::Result<()> {
        self.engine.flush()
    }

    fn checkpoint(&self, dir: &Path) -> storage::Result<()> {
        self.engine.checkpoint(dir)
    }

    fn get(&self, key: &[u8]) -> storage::Result<Option<Vec<u8>>> {
        self.engine.get(key)
    }
}

#[tokio::test]
async fn half_of_a_large_envelope_is_never_seen_even_after_a_crash() {
    let large = put(&row_key(1), &vec![0; APPLY_MEMORY_MAX_BYTES + 1]);
    let (pieces, envelope) = staged(&[large, put(&row_key(2), b"2")]);
    let pieces = || [proposal(1, 0, entry(1, pieces.clone()))];
    let last = || [proposal(1, 1, entry(2, vec![envelope.clone()]))];

    let (disk, dir) = (Disk::memory(), tempfile::tempdir().unwrap());
    let open = disk.open_state();
    let failing = move |dir: &Path| -> storage::Result<Arc<dyn Engine>> {
        let (engine, has_rows) = (open(dir)?, AtomicBool::new(false));
        Ok(Arc::new(Failing { engine, has_rows }))
    };
    let failing = Arc::new(StateStore::open(dir.path(), Arc::new(failing)).unwrap());
    let mut state = StateMachine::start(failing, always_durable()).unwrap();
    apply(&mut state, pieces()).await.unwrap();
    apply(&mut state, last()).await.unwrap_err();
    assert_eq!(count(&dump_of(&state), Kind::Row), 0);
    drop(state);

    disk.crash();
    let mut state = state_machine(&disk, dir.path());
    assert_eq!(store(&state).snapshot().0, 0);
    assert_eq!(count(&dump_of(&state), Kind::Row), 0);
    apply(&mut state, last()).await.unwrap();
    assert_eq!(count(&dump_of(&state), Kind::Row), 2);
    assert_eq!(names_in(&dir.path().join("state")), ["2", "CURRENT"]);

    // The digest does not depend on early writes either.
    let mut whole = State::default();
    let mut batch = storage::Batch::new(whole.engine.snapshot());
    for entry in pieces().into_iter().chain(last()) {
        let raft::type_config::Payload::Normal(proposal) = entry.payload else {
            unreachable!()
        };
        let decoded = proposal.decode().unwrap();
        raft::apply::apply_entry(&mut batch, whole.index, &decoded, &whole.members).unwrap();
        whole.index += 1;
    }
    assert_eq!(store(&state).applied().digest, batch.digest());
}
