//! The rows of `pg_locks`, which are the advisory locks at the leader.

use sql_catalog::session::Session;
use sql_catalog::work;
use types::schema::Role;

use super::definitions::Definition;
use super::oids;
use super::rows::{Cell, Rows};
use crate::system::{ActivityScope, SystemFacts};

/// The name of the table.
pub(super) const PG_LOCKS: &str = "pg_locks";

/// Returns the locks that a session may see. A statement that is only described gets no rows.
pub(super) fn rows(
    table: &'static Definition,
    facts: &dyn SystemFacts,
    session: &Session<'_>,
) -> types::Result<Rows> {
    let scope = match session.role >= Role::Service && session.effective_user == session.user {
        true => ActivityScope::All,
        false => ActivityScope::User(session.effective_user.to_owned()),
    };
    work::long()?;
    let mut rows = Rows::new(table);
    if !work::has_own_thread() {
        return Ok(rows);
    }
    for lock in facts.advisory_locks(&scope)? {
        let mode = if lock.is_shared {
            "ShareLock"
        } else {
            "ExclusiveLock"
        };
        rows.add([
            ("locktype", Cell::from("advisory")),
            ("database", Cell::from(oids::DATABASE)),
            ("classid", Cell::from(lock.numbers[0])),
            ("objid", Cell::from(lock.numbers[1])),
            ("objsubid", Cell::from(1 + i64::from(lock.is_pair))),
            ("pid", Cell::from(i64::from(lock.pid))),
            ("mode", Cell::from(mode)),
            ("granted", Cell::from(lock.is_granted)),
            ("fastpath", Cell::from(false)),
        ]);
    }
    Ok(rows)
}
