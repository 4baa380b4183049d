//! The tables about the messages of consumer groups with options. They can have millions of rows,
//! so [`scan`] reads them in batches, and only the parts that [`filters`] allows.
//!
//! Both need the role `service`, which may consume from every topic. No grant narrows their rows.

pub(super) mod columns;
mod deliveries;
mod filters;
mod pending;
mod scan;

use std::sync::Arc;

use datafusion::common::Result;
use datafusion::datasource::TableProvider;
use sql_catalog::catalog::Catalog;
use sql_catalog::session::Session;
use storage::Snapshot;

use self::deliveries::Deliveries;
use self::pending::PendingMessages;
use self::scan::QueueScan;
use super::{SystemFacts, table_columns};
use crate::corrections::failure::boxed;

/// Returns one of these tables, or None for another name. It is apart from [`super::table`],
/// because its filters use the planner's expressions, which depend on the list of system tables.
///
/// # Errors
/// `PERMISSION_DENIED` if the session's role may not read the table.
pub fn table(
    name: &str,
    snapshot: &Arc<dyn Snapshot>,
    catalog: &Catalog,
    facts: &Arc<dyn SystemFacts>,
    session: &Session<'_>,
) -> Result<Option<Arc<dyn TableProvider>>> {
    table_columns(name, session).map_err(|error| boxed(error.into()))?;
    Ok(match name {
        "deliveries" => {
            let rows = Deliveries::<false> { now: session.now };
            Some(QueueScan::provider(rows, snapshot, catalog))
        }
        "parents" => {
            let rows = Deliveries::<true> { now: session.now };
            Some(QueueScan::provider(rows, snapshot, catalog))
        }
        "pending_messages" => {
            let facts = Arc::clone(facts);
            let rows = PendingMessages { facts };
            Some(QueueScan::provider(rows, snapshot, catalog))
        }
        _ => None,
    })
}
