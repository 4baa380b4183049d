//! The command that writes the audit log, and the sections of that log.

use bytes::Bytes;
use prost::Message;

use crate::limits::{AUDIT_EXECUTE_AS_LINES_MAX, AUDIT_LINES_MAX, AUDIT_UNPRIVILEGED_LINES_MAX};
use crate::schema::Role;

/// The action in the records of EXECUTE AS USER.
pub const EXECUTE_AS_ACTION: &str = "EXECUTE AS USER";

/// Writes a record of the audit log.
#[derive(Clone, PartialEq, Message)]
pub struct Audit {
    /// [`crate::schema::AuditRecord`] as JSON.
    #[prost(bytes = "bytes", tag = "1")]
    pub record: Bytes,
    /// The section of the record. Entries before version 12 of apply ignore it, and use
    /// [`AuditSection::Main`].
    #[prost(enumeration = "AuditSection", tag = "2")]
    pub section: i32,
}

/// A part of the audit log with a limit of its own, so that its records cannot push out those of
/// the other sections. The numbers are on disks and must never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum AuditSection {
    /// The changes of administrators, and all records from before version 12 of apply.
    Main = 0,
    /// The uses of EXECUTE AS USER by any role. It can only read and write rows and messages.
    ExecuteAs = 1,
    /// The changes of roles below `dba`, such as those of consumer groups and of their own account.
    Unprivileged = 2,
}

impl AuditSection {
    /// All sections.
    pub const ALL: [AuditSection; 3] = [
        AuditSection::Main,
        AuditSection::ExecuteAs,
        AuditSection::Unprivileged,
    ];

    /// Returns the section for an action of a user who has this role.
    pub fn of(action: &str, role: Role) -> AuditSection {
        match action {
            EXECUTE_AS_ACTION => AuditSection::ExecuteAs,
            _ if role < Role::Dba => AuditSection::Unprivileged,
            _ => AuditSection::Main,
        }
    }

    /// Returns the number of records that retention keeps in the section.
    pub fn lines_max(self) -> usize {
        match self {
            AuditSection::Main => AUDIT_LINES_MAX,
            AuditSection::ExecuteAs => AUDIT_EXECUTE_AS_LINES_MAX,
            AuditSection::Unprivileged => AUDIT_UNPRIVILEGED_LINES_MAX,
        }
    }
}
