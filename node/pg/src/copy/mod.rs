//! COPY: inserts the rows that a client sends, and sends the rows of a table or query.
//!
//! COPY FROM becomes INSERT statements for some rows each, so neither side holds all data. They are
//! one transaction, because PostgreSQL inserts all rows or none. With FREEZE, the rows of an empty
//! table are written before the transaction commits, and do not count towards its size. A client
//! can also ask that each INSERT commits on its own. COPY TO reads a table in pages of one
//! snapshot.

mod forced;
mod read;
mod receive;
mod send;
mod table;
mod write;

use std::fmt::Debug;

use futures::Sink;
use pgwire::api::ClientInfo;
use pgwire::error::{PgWireError, PgWireResult};
use pgwire::messages::PgWireBackendMessage;
use sql::names::QualifiedName;
use sql::statement::{CopyStatement, CopySubject};
use sql::temporary::PG_TEMP;

pub use self::receive::Receiver;
pub use self::table::Table;
use super::errors;
use super::results::Outcome;
use super::session::Session;

/// Runs a COPY statement. COPY FROM only begins here, and [`Receiver`] gets the data. `is_extended`
/// is true for a prepared statement.
pub async fn start<C>(
    client: &mut C,
    session: &Session,
    copy: CopyStatement,
    is_extended: bool,
) -> PgWireResult<()>
where
    C: ClientInfo + Sink<PgWireBackendMessage> + Unpin + Send + Sync,
    C::Error: Debug,
    PgWireError: From<<C as Sink<PgWireBackendMessage>>::Error>,
{
    match copy.subject {
        CopySubject::Table { name, columns } if copy.is_from => {
            let frozen = copy.is_frozen.then(|| name.clone());
            let target = (table(session, name).await?, frozen);
            receive::begin(client, session, target, columns, copy.options, is_extended).await
        }
        subject => {
            session.set_exporting(true).await;
            let sent = send::send(client, session, subject, copy.options).await;
            session.set_exporting(false).await;
            sent
        }
    }
}

/// Returns the table that a statement names. As in all statements, a temporary one comes first.
async fn table(session: &Session, name: QualifiedName) -> PgWireResult<Table> {
    let may_be_temporary = name.namespace.as_deref().is_none_or(|of| of == PG_TEMP);
    let own = session.temporary_namespace().await;
    if let Some(own) = own.filter(|_| may_be_temporary) {
        let table = Table::new(&QualifiedName {
            namespace: Some(own),
            name: name.name.clone(),
        });
        if !columns(session, &table, Vec::new()).await?.is_empty() {
            return Ok(table);
        }
    }
    Ok(Table::new(&name))
}

/// Returns the columns of a copied table: those that the statement names, or all that are not
/// generated. There are none if the table does not exist.
async fn columns(
    session: &Session,
    table: &Table,
    named: Vec<String>,
) -> PgWireResult<Vec<String>> {
    match named.is_empty() {
        true => texts(session.run(&table.columns_query(), Vec::new()).await?),
        false => Ok(named),
    }
}

/// Returns the result of a query for one column of texts.
fn texts(outcome: Outcome) -> PgWireResult<Vec<String>> {
    match outcome {
        Outcome::Rows(result, _) => result.texts().map_err(|error| errors::of(&error)),
        Outcome::Done(_) | Outcome::Noticed(..) | Outcome::Deallocated(..) => Ok(Vec::new()),
    }
}
