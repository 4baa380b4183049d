//! Refuses the statements that a READ ONLY transaction cannot have.

use sql::names::{QualifiedName, quoted};
use sql::temporary::PG_TEMP;
use types::{ErrorCode, Result, SqlState};

use super::super::session_state::SessionState;
use super::super::statement::{ChosenTypes, Sent};
use super::Session;

impl Session {
    /// Returns an error if a statement writes or locks rows.
    pub(super) async fn check_reads(
        &self,
        state: &mut SessionState,
        sent: &Sent<'_>,
    ) -> Result<()> {
        let Some((kind, table)) = sent.write() else {
            return Ok(());
        };
        Err(match table {
            // PostgreSQL allows writes to temporary tables here, so name the missing feature.
            Some(table) if self.is_temporary(state, table).await? => {
                SqlState::Unsupported.invalid(format!(
                    "not supported: {kind} on a temporary table in a READ ONLY transaction; use a \
                     READ WRITE transaction"
                ))
            }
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
        match self
            .describe_in(state, &query, &ChosenTypes::default())
            .await
        {
            Ok(_) => Ok(true),
            Err(error) if error.code == ErrorCode::TableNotFound => Ok(false),
            Err(error) => Err(error),
        }
    }
}
