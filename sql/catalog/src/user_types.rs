//! Finds the user-defined types that expressions name: enum types, domains and composite types.

use std::collections::BTreeMap;
use std::sync::Arc;

use storage::{Read, Snapshot};
use types::ids::TypeId;
use types::user_type::{Composite, UserType};

use crate::catalog::Catalog;
use crate::unexpected::{Reason, Unexpected, unexpected};

/// The enum types, domains and composite types in a snapshot.
#[derive(Clone)]
pub struct UserTypes {
    read: Unexpected<Arc<dyn Snapshot>>,
    catalog: Catalog,
}

impl UserTypes {
    /// Returns the types in a snapshot.
    pub fn new(read: &Arc<dyn Snapshot>, catalog: &Catalog) -> UserTypes {
        UserTypes {
            read: Unexpected(Reason::Query, Arc::clone(read)),
            catalog: catalog.clone(),
        }
    }

    /// Returns the snapshot and its catalog.
    pub fn source(&self) -> (&dyn Read, &Catalog) {
        (&self.read, &self.catalog)
    }

    /// Returns the type with this name, or `None` if it does not exist.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn find(&self, namespace: &str, name: &str) -> storage::Result<Option<UserType>> {
        let found = self.catalog.user_type(&self.read, namespace, name)?;
        Ok(found.map(|found| found.record.definition.clone()))
    }
}

/// Returns the types that are needed to resolve the fields of a composite type: none if all fields
/// have built-in types, and otherwise all user-defined types.
///
/// # Errors
/// If the storage fails.
pub fn used_types(
    read: &dyn Read,
    catalog: &Catalog,
    of: &Composite,
) -> storage::Result<BTreeMap<TypeId, UserType>> {
    if of.used_types().is_empty() {
        return Ok(BTreeMap::new());
    }
    let all = unexpected(Reason::Query, || catalog.all_user_types(read))?.into_iter();
    let all = all.map(|found| found.record.definition.clone());
    Ok(all.map(|of| (of.id(), of)).collect())
}

impl std::fmt::Debug for UserTypes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("UserTypes")
    }
}
