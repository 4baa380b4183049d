//! Limits what a connection holds between messages: its prepared statements and its portals.

use std::collections::HashMap;

use parking_lot::Mutex;
use types::{Error, ErrorCode, Result};

use super::memory::{Held, Memory};
use crate::limits::PG_PREPARED_MAX;

/// The memory of the items of one kind, by name.
pub struct Sizes {
    memory: Memory,
    by_name: Mutex<HashMap<String, Held>>,
}

impl Sizes {
    /// Returns an empty list. The size of its items counts towards `memory`.
    pub fn new(memory: Memory) -> Sizes {
        Sizes {
            memory,
            by_name: Mutex::default(),
        }
    }

    /// Counts a new item. An old item of the same name must have been removed.
    ///
    /// # Errors
    /// VALUE_TOO_LARGE if the connection has too many, and those of [`Memory::hold`].
    pub fn add(&self, name: &str, bytes: usize) -> Result<()> {
        let mut by_name = self.by_name.lock();
        if by_name.len() >= PG_PREPARED_MAX {
            let message = "the connection has too many prepared statements or portals; close some \
                           of them";
            return Err(Error::new(ErrorCode::ValueTooLarge, message));
        }
        // The name is stored twice: here and in the item.
        let held = self.memory.hold(bytes.saturating_add(2 * name.len()))?;
        by_name.insert(name.to_owned(), held);
        Ok(())
    }

    /// Removes an item.
    pub fn remove(&self, name: &str) {
        self.by_name.lock().remove(name);
    }

    /// Removes all items. Returns their names.
    pub fn clear(&self) -> Vec<String> {
        let all = std::mem::take(&mut *self.by_name.lock());
        all.into_keys().collect()
    }
}

#[cfg(test)]
mod tests {
    use service::capacity::share::Shares;

    use super::*;
    use crate::limits::PG_CONNECTION_BYTES;

    #[test]
    fn removed_items_make_room_for_others() {
        let limit = Shares::new(10 * PG_CONNECTION_BYTES);
        let memory = Memory::new(&limit, "bob").expect("is free");
        let sizes = Sizes::new(memory);
        assert!(sizes.add("a", 3 * PG_CONNECTION_BYTES).is_ok());
        assert!(sizes.add("b", 3 * PG_CONNECTION_BYTES).is_err());
        sizes.remove("a");
        assert!(sizes.add("b", 3 * PG_CONNECTION_BYTES).is_ok());
        assert_eq!(sizes.clear(), ["b"]);
        assert_eq!(limit.taken(), PG_CONNECTION_BYTES);
        for at in 0..PG_PREPARED_MAX {
            assert!(sizes.add(&at.to_string(), 1).is_ok());
        }
        let error = sizes.add("more", 1).expect_err("is too many");
        assert_eq!(error.code, ErrorCode::ValueTooLarge);
    }
}
