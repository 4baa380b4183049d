//! The engine for tests and simulation. It stores all data in memory. [`MemoryEngine::crash`]
//! simulates a power loss: writes that were not synced or flushed are lost.

mod checkpoint;
pub(crate) mod map;

use std::borrow::Cow;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use self::map::Map;
use crate::Visitor;
use crate::engine::{Direction, Durability, Engine, KeyRange, Op, Read, Scan, Snapshot};
use crate::error::{Error, Result};

/// An engine in memory.
#[derive(Debug, Default)]
pub struct MemoryEngine {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The current data.
    current: Map,
    /// The data that remains after a crash.
    durable: Map,
    /// True if all writes fail.
    broken: bool,
}

impl MemoryEngine {
    /// Creates an empty engine.
    pub fn new() -> MemoryEngine {
        MemoryEngine::default()
    }

    /// Opens a copy that [`Engine::checkpoint`] has written. All of its data is durable.
    ///
    /// # Errors
    /// [`Error::Io`] if the file cannot be read. [`Error::Corrupt`] if it is damaged.
    pub fn open_checkpoint(dir: &Path) -> Result<MemoryEngine> {
        let map = checkpoint::read(dir)?;
        let state = State {
            current: map.clone(),
            durable: map,
            broken: false,
        };
        Ok(MemoryEngine {
            state: Mutex::new(state),
        })
    }

    /// Simulates a power loss. All writes after the last synced one or the last flush are lost. A
    /// broken disk works again. Existing snapshots stay valid.
    pub fn crash(&self) {
        let mut state = self.lock();
        state.current = state.durable.clone();
        state.broken = false;
    }

    /// Breaks the disk. All writes, flushes and checkpoints fail until the next
    /// [`crash`](MemoryEngine::crash). Reads still work.
    pub fn break_disk(&self) {
        self.lock().broken = true;
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        // Ignore a poisoned lock. A write changes a copy of the map, so a panic leaves the old map
        // intact.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn check(&self, operation: &'static str) -> Result<()> {
        if self.broken {
            return Err(Error::Io {
                operation,
                message: "the disk is broken".to_owned(),
            });
        }
        Ok(())
    }
}

impl Engine for MemoryEngine {
    fn write(&self, ops: &[Op], durability: Durability) -> Result<()> {
        let mut state = self.lock();
        state.check("write")?;
        let mut next = state.current.clone();
        if let Err(e) = ops.iter().try_for_each(|op| apply(&mut next, op)) {
            state.broken = true;
            return Err(e);
        }
        state.current = next;
        if durability == Durability::Synced {
            state.durable = state.current.clone();
        }
        Ok(())
    }

    fn snapshot(&self) -> Arc<dyn Snapshot> {
        Arc::new(self.lock().current.clone())
    }

    fn flush(&self) -> Result<()> {
        let mut state = self.lock();
        state.check("flush")?;
        state.durable = state.current.clone();
        Ok(())
    }

    fn checkpoint(&self, dir: &Path) -> Result<()> {
        self.flush()?;
        let map = self.lock().durable.clone();
        checkpoint::write(&map, dir)
    }

    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>> {
        Ok(self.lock().current.get(key).map(<[u8]>::to_vec))
    }
}

fn apply(map: &mut Map, op: &Op) -> Result<()> {
    match op {
        Op::Put { key, value } => map.insert(key, value),
        Op::Delete { key } => map.remove(key),
        Op::DeleteRange { range } if range.is_empty() => {}
        Op::DeleteRange {
            range: KeyRange { end: None, .. },
        } => {
            return Err(Error::range_without_end());
        }
        Op::DeleteRange { range } => map.remove_range(range),
    }
    Ok(())
}

impl Read for Map {
    fn lookup(&self, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>> {
        Ok(Map::get(self, key).map(Cow::Borrowed))
    }

    fn visit(&self, range: &KeyRange, direction: Direction, visitor: Visitor<'_>) -> Result<()> {
        let _: ControlFlow<()> = self
            .range(range, direction)
            .try_for_each(|(key, value)| visitor(key, value));
        Ok(())
    }

    fn scan<'a>(&'a self, range: &KeyRange, direction: Direction) -> Scan<'a> {
        let pairs = self.range(range, direction);
        Box::new(pairs.map(|(key, value)| Ok((key.to_vec(), value.to_vec()))))
    }
}
