//! PostgreSQL's object ids (OIDs) for the objects of Duet. They are not stored, but calculated from
//! Duet's own ids and names. So an object has the same object id on all nodes, and keeps it as long
//! as it exists. All are below 2^31, because some drivers read them as signed numbers.

use std::collections::BTreeSet;

use types::ids::TableId;
use types::schema::Table;

use super::fixed_names;

/// The first object id that is not one of PostgreSQL's own.
const FIRST: u32 = 16_384;
/// First object id of user-defined types. Smaller ones, from [`FIRST`] on, belong to
/// namespaces, tables and users.
const TABLES: u32 = 1 << 28;
/// First object id of the constraints of domains.
const DOMAIN_CHECKS: u32 = 3 << 27;
/// First object id of sequences.
const SEQUENCES: u32 = 1 << 29;
/// First object id of the indexes and constraints of tables.
const PARTS: u32 = 1 << 30;
/// Number of object ids for the parts of one table.
const PARTS_OF_TABLE: u32 = 1 << 10;

/// The user `root`, who owns all tables.
pub const ROOT: u32 = 10;
/// The schema `pg_catalog`.
pub const PG_CATALOG: u32 = 11;
/// The database.
pub const DATABASE: u32 = 5;
/// The schema `public`.
pub const PUBLIC: u32 = 2200;
/// The schema `information_schema`.
pub const INFORMATION_SCHEMA: u32 = 13_207;
/// The schema `system`. Its tables have the object ids after it.
pub const SYSTEM: u32 = 15_000;
/// The table `pg_class`. In columns such as `pg_depend.classid`, it says that an object id belongs
/// to a table, an index or a sequence.
pub const PG_CLASS: u32 = 1259;
/// The table `pg_attrdef`.
pub const PG_ATTRDEF: u32 = 2604;
/// The table `pg_extension`.
pub const PG_EXTENSION: u32 = 3079;
/// The table `pg_constraint`.
pub const PG_CONSTRAINT: u32 = 2606;
/// The table `pg_namespace`.
pub const PG_NAMESPACE: u32 = 2615;
/// The table `pg_type`.
pub const PG_TYPE: u32 = 1247;
/// The access method of tables.
pub const HEAP: u32 = 2;
/// The default collation.
pub const COLLATION: u32 = 100;

/// Returns the object id of a namespace or table with this id.
pub fn of_id(id: u32) -> u32 {
    FIRST + id % (TABLES - FIRST)
}

/// Returns the object id of the default of a table's column, which is numbered from 1.
pub fn of_default(table: u32, column: i64) -> i64 {
    (i64::from(table) * 512 + column) % i64::from(i32::MAX)
}

/// The object ids of the parts of a table.
pub struct Parts {
    /// The index of the primary key, and its constraint.
    pub primary_key: u32,
    /// The other indexes. A UNIQUE constraint has the object id of its index.
    pub indexes: Vec<u32>,
    /// The CHECK constraints.
    pub checks: Vec<u32>,
    /// The foreign keys.
    pub foreign_keys: Vec<u32>,
}

impl Parts {
    /// Returns the object ids of the parts of `table`, in the order of its definition.
    pub fn of(table: &Table) -> Parts {
        let first = first_part(table.id);
        let mut free = Free::new(PARTS_OF_TABLE);
        let primary_key = first + free.take(0);
        // The id of an index determines its object id. Constraints have no ids, so the hash of
        // their name does.
        let indexes = table.indexes.iter().map(|index| index.id);
        let indexes = indexes.map(|id| first + free.take(id)).collect();
        let checks = table.checks.iter().map(|check| hash(&check.name));
        let checks = checks.map(|hash| first + free.take(hash)).collect();
        let foreign_keys = table.foreign_keys.iter().map(|key| hash(&key.name));
        let foreign_keys = foreign_keys.map(|hash| first + free.take(hash)).collect();
        Parts {
            primary_key,
            indexes,
            checks,
            foreign_keys,
        }
    }
}

/// Returns the object ids of a table's policies, in their order. They are unique in `pg_policy`.
pub fn of_policies(table: &Table) -> impl Iterator<Item = u32> {
    let (first, mut free) = (first_part(table.id), Free::new(PARTS_OF_TABLE));
    let hashes = table.policies.iter().map(|policy| hash(&policy.name));
    hashes.map(move |hash| first + free.take(hash))
}

/// Returns the object ids of a table's triggers, in their order. They are unique in `pg_trigger`.
pub fn of_triggers(table: &Table) -> impl Iterator<Item = u32> {
    let (first, mut free) = (first_part(table.id), Free::new(PARTS_OF_TABLE));
    let hashes = table.triggers.iter().map(|trigger| hash(&trigger.name));
    hashes.map(move |hash| first + free.take(hash))
}

fn first_part(table: TableId) -> u32 {
    PARTS + table % (PARTS / PARTS_OF_TABLE) * PARTS_OF_TABLE
}

/// Gives object ids to objects that have only a name.
pub struct Named {
    first: u32,
    free: Free,
}

impl Named {
    /// Gives object ids to sequences. None is taken yet.
    pub fn sequences() -> Named {
        Named {
            first: SEQUENCES,
            free: Free::new(SEQUENCES),
        }
    }

    /// Gives object ids to functions. They are unique in `pg_proc`.
    pub fn functions() -> Named {
        Named::sequences()
    }

    /// Gives object ids to the constraints of domains. None is taken yet.
    pub fn domain_checks() -> Named {
        Named {
            first: DOMAIN_CHECKS,
            free: Free::new(SEQUENCES - DOMAIN_CHECKS),
        }
    }

    /// Returns the object id of the next object. `of` is the id of its namespace or domain.
    pub fn next(&mut self, of: u32, name: &str) -> u32 {
        self.first + self.free.take(hash(&format!("{of}.{name}")))
    }
}

/// Gives object ids to users.
pub struct Users(Free);

impl Users {
    /// Creates a value that has not given out any object ids yet.
    pub fn new() -> Users {
        Users(Free::new(TABLES - FIRST))
    }

    /// Returns the object id of the next user.
    pub fn next(&mut self, name: &str) -> u32 {
        match name {
            fixed_names::ROOT => ROOT,
            name => FIRST + self.0.take(hash(name)),
        }
    }
}

/// The numbers below a bound that are not taken yet.
struct Free {
    bound: u32,
    taken: BTreeSet<u32>,
}

impl Free {
    fn new(bound: u32) -> Free {
        Free {
            bound,
            taken: BTreeSet::new(),
        }
    }

    /// Takes the number that `wanted` determines, or the next free one. There are always free
    /// numbers, because far fewer are taken than exist.
    fn take(&mut self, wanted: u32) -> u32 {
        let mut number = wanted % self.bound;
        while !self.taken.insert(number) {
            number = (number + 1) % self.bound;
        }
        number
    }
}

/// The hash function FNV-1a. Its results are the same in every build, unlike those of Rust's
/// default hash function.
fn hash(text: &str) -> u32 {
    text.bytes().fold(0x811c_9dc5, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_ids_are_distinct_and_small() {
        let mut free = Free::new(4);
        let taken: Vec<u32> = [1, 5, 3, 7].into_iter().map(|at| free.take(at)).collect();
        assert_eq!(taken, [1, 2, 3, 0]);
        let mut sequences = Named::sequences();
        let first = sequences.next(1, "s");
        assert_ne!(first, sequences.next(1, "s"));
        assert_eq!(first, Named::sequences().next(1, "s"));
        assert!((SEQUENCES..PARTS).contains(&first));
        let check = Named::domain_checks().next(1, "s");
        assert!((DOMAIN_CHECKS..SEQUENCES).contains(&check));
        for id in [0, 1, u32::MAX] {
            assert!((FIRST..TABLES).contains(&of_id(id)));
            assert!((PARTS..=i32::MAX.unsigned_abs()).contains(&first_part(id)));
        }
        assert_eq!(Users::new().next("root"), ROOT);
    }
}
