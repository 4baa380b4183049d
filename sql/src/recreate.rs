//! Creates the SQL statements that restore single tables, or a namespace, of a backup in a running
//! cluster, under other names.
//!
//! The new tables have the columns, constraints, indexes, sequences, types and policies of the
//! original ones, but no grants. With a whole namespace, its views and topics are created too. The
//! statements change no existing object. The new objects refer only to each other, except that
//! views and policies can read existing tables, and triggers can execute existing functions.
//!
//! `objects.rs` finds the objects and their new names. The other files create the statements:
//! `schema.rs`, then `foreign_keys.rs`, then `policies.rs`, `triggers.rs` and `additions.rs`.

mod access;
mod additions;
mod foreign_keys;
mod left_out;
mod objects;
mod policies;
mod schema;
mod triggers;

use sql_catalog::catalog::Catalog;
use sql_catalog::failure::Result;
use storage::Read;

pub use self::additions::Addition;
pub use self::foreign_keys::NewForeignKey;
pub use self::objects::{NewTable, Selection};
pub use self::policies::NewPolicy;
pub use sql_query::definitions::names::{FullName, identifier};

/// The statements that create the selected tables again, and the objects that they leave out.
#[derive(Clone, Debug)]
pub struct Recreation {
    /// The statements that must run before any row is inserted, in order.
    pub schema: Vec<String>,
    /// The tables, in the order in which their rows must be inserted.
    pub tables: Vec<NewTable>,
    /// The foreign keys to add after all rows.
    pub foreign_keys: Vec<NewForeignKey>,
    /// The policies to create after that, in this order.
    pub policies: Vec<NewPolicy>,
    /// The other objects, to create at the end and in this order.
    pub additions: Vec<Addition>,
    /// A description of each object that is not created again, with the reason.
    pub left_out: Vec<String>,
}

/// Returns the statements that create the selected tables of a state again.
///
/// # Errors
/// `TABLE_NOT_FOUND` if the table or the namespace does not exist, or is a view.
pub fn recreate(read: &dyn Read, catalog: &Catalog, selection: &Selection) -> Result<Recreation> {
    let objects = objects::Objects::select(read, catalog, selection)?;
    Ok(Recreation {
        schema: objects.schema()?,
        foreign_keys: objects.foreign_keys(),
        policies: objects.policies()?,
        additions: [objects.triggers()?, objects.additions()?].concat(),
        left_out: objects.left_out()?,
        tables: objects.tables,
    })
}
