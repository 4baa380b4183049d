//! Refuses the statements that a READ ONLY transaction cannot have.

use sql::Statement;
use sql::names::{QualifiedName, quoted};
use sql::temporary::PG_TEMP;
use types::{ErrorCode, Result, SqlState};

use super::super::long_texts;
use super::super::session_state::SessionState;
use super::Session;

/// A statement that writes or locks rows.
struct Write {
    kind: &'static str,
    /// The table of an INSERT, UPDATE or DELETE.
    table: Option<QualifiedName>,
}

impl Session {
    /// Returns an error if a statement writes or locks rows.
    pub(super) async fn check_reads(&self, state: &mut SessionState, text: &str) -> Result<()> {
        let Some(Write { kind, table }) = long_texts::read(text, first_write).await? else {
            return Ok(());
        };
        Err(match table {
            // PostgreSQL allows writes to temporary tables here, so name the missing feature.
            Some(table) if self.is_temporary(state, &table).await? => SqlState::Unsupported
                .invalid(format!(
                    "not supported: {kind} on a temporary table in a READ ONLY transaction; use a \
                     READ WRITE transaction"
                )),
            _ => SqlState::ReadOnlyTransaction
                .invalid(format!("cannot execute {kind} in a read-only transaction")),
        })
    }

    /// Returns true if the name is that of a temporary table of this session.
    async fn is_temporary(&self, state: &mut SessionState, table: &QualifiedName) -> Result<bool> {
        let may_be = matches!(table.namespace.as_deref(), None | Some(PG_TEMP));
        if !may_be || state.tables.namespace().is_none() {
            return Ok(false);
        }
        let query = format!("SELECT 1 FROM {PG_TEMP}.{}", quoted(&table.name));
        match self.describe_in(state, &query, &[]).await {
            Ok(_) => Ok(true),
            Err(error) if error.code == ErrorCode::TableNotFound => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// Returns the first statement in a text that writes or locks rows.
fn first_write(text: &str) -> Result<Option<Write>> {
    let is_allowed = |statement: &Statement| match statement {
        Statement::AdvisoryLocks(_) | Statement::SetConstraints(_) => true,
        _ => statement.is_read(),
    };
    let statements = sql::parse(text)?;
    let found = statements.iter().find(|statement| !is_allowed(statement));
    Ok(found.map(|statement| Write {
        kind: statement.kind(),
        table: match statement {
            Statement::Insert(insert) => Some(insert.table.clone()),
            Statement::Update(update) => Some(update.table.clone()),
            Statement::Delete(delete) => Some(delete.table.clone()),
            _ => None,
        },
    }))
}
