//! Decides which rows of tables with a TTL have expired.
//!
//! This depends on the time that is stored in the snapshot ([`StateTime`]), and not on a clock. All
//! nodes therefore return the same rows at the same log index. The leader removes expired rows soon
//! afterwards (`sql::plan`).

use storage::Read;
use storage::keys::meta;
use types::ids::{Version, WallTimeUs};
use types::row;
use types::schema::Table;
use types::state_time::StateTime;

/// Decides which rows of one table have expired in one snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub struct Expiry {
    /// Rows that were written before this time have expired. `None` if the table has no TTL.
    oldest: Option<WallTimeUs>,
}

impl Expiry {
    /// Returns the rule for the rows of `table` in the snapshot `read`.
    pub fn of(read: &dyn Read, table: &Table) -> storage::Result<Expiry> {
        if table.ttl_seconds.is_none() {
            return Ok(Expiry::default());
        }
        let Some(record) = read.get(&meta::applied())? else {
            return Ok(Expiry::default());
        };
        let time = StateTime::of_record(&record).map_err(|error| storage::Error::Corrupt {
            what: format!("cannot decode the time of the state: {error}"),
        })?;
        Ok(Expiry {
            oldest: table.oldest_write(time.wall_time),
        })
    }

    /// Returns true if a row has expired. `stored` is its value with the version in front.
    pub fn has_expired(self, stored: &[u8]) -> bool {
        let Some(oldest) = self.oldest else {
            return false;
        };
        // Do not hide a damaged row, so that the code that reads it reports the damage.
        let row = stored.get(Version::LEN..).unwrap_or_default();
        let written_at = row::written_at(row).unwrap_or_default();
        written_at.is_some_and(|written_at| written_at < oldest)
    }
}
