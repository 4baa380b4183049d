//! Runs and describes the statements about the session itself, such as SET and PREPARE.

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, HashMap};

use pgwire::error::PgWireResult;
use service::sql::Described;
use sql::Param;
use sql::parse::SetConfig;
use sql::settings::shown_name;
use sql::statement::{
    Arguments, Discarded, ExecuteStatement, Isolation, PrepareStatement, SessionStatement,
};
use types::Result;
use types::value::{DataType, ElementType};

use super::{Session, done, of};
use crate::named::{EnumParam, chosen_types};
use crate::results::Outcome;
use crate::session_state::SessionState;
use crate::settings::SHOWN_COLUMNS;
use crate::statement::ChosenTypes;

impl Session {
    /// Runs a statement about the session, except COPY.
    pub(super) async fn run_own(
        &self,
        state: &mut SessionState,
        statement: &SessionStatement,
        params: Vec<Param>,
    ) -> PgWireResult<Outcome> {
        match statement {
            SessionStatement::Set {
                name,
                value: Some(value),
                ..
            } if name == "transaction_isolation"
                && state.has_scope()
                && let Some(level) = Isolation::named(value) =>
            {
                self.set_isolation(state, level).await?;
                return Ok(done("SET"));
            }
            SessionStatement::SetModes { modes, is_default } => match is_default {
                true => state.set_default_modes(*modes).map_err(of)?,
                // Without a transaction, PostgreSQL only warns.
                false if !state.has_scope() => {}
                false => self.set_modes(state, *modes).await?,
            },
            SessionStatement::Prepare(prepare) => self.prepare(state, prepare).await.map_err(of)?,
            SessionStatement::Execute(execute) => {
                let (text, params) = self.prepared(state, execute).await.map_err(of)?;
                return self.execute_text(state, &text, params).await;
            }
            SessionStatement::Cursor(cursor) => {
                return self.run_cursor(state, cursor, params).await;
            }
            SessionStatement::Discard(what) => {
                state.check_discard(*what).map_err(of)?;
                if *what == Discarded::All {
                    state.locks.end().await;
                }
                if matches!(what, Discarded::All | Discarded::Temporary) {
                    state.tables.end().await;
                }
            }
            _ => {}
        }
        self.listen(state, statement).await.map_err(of)?;
        state.command(statement).map_err(of)
    }

    /// Runs a query that calls `set_config`.
    pub(super) async fn set_config(
        &self,
        state: &mut SessionState,
        calls: &SetConfig,
        params: Vec<Param>,
    ) -> PgWireResult<Outcome> {
        let arguments = match self.execute_text(state, &calls.query, params).await? {
            Outcome::Rows(rows, _) => rows.first_row().map_err(of)?,
            _ => Vec::new(),
        };
        state.set_config(&calls.columns, arguments).map_err(of)
    }

    /// Prepares a statement for EXECUTE.
    async fn prepare(&self, state: &mut SessionState, statement: &PrepareStatement) -> Result<()> {
        if let Some(query) = &statement.types_query {
            self.describe_in(state, query, &ChosenTypes::default())
                .await?;
        }
        let mut chosen = chosen_types(&self.client, statement).await?;
        // Only a cast gives a parameter the order of an enum type. One to a domain could cut texts.
        let (mut oids, none, mut enums) = (HashMap::new(), ChosenTypes::default(), Vec::new());
        let mut others = BTreeSet::new();
        for (position, of) in &statement.user_types {
            let is_array = of.ends_with(']');
            if !oids.contains_key(of) {
                let element = of.trim_end_matches("[]");
                let query = format!("SELECT $1::{element}\nIS NULL");
                let oid = match self.describe_in(state, &query, &none).await {
                    Ok(cast) => {
                        others.extend((cast.enum_params.is_empty() && !is_array).then_some(of));
                        cast.enum_params.first().map(|(_, oid)| *oid)
                    }
                    Err(error) if error.retryable() => return Err(error),
                    Err(_) => None,
                };
                oids.insert(of, oid);
            }
            if let Some(oid) = oids[of] {
                // A quoted name, such as "Float", may have been taken for a built-in type.
                if let Some(value) = chosen.values.get_mut(*position) {
                    let text = ElementType::try_from(DataType::Text).ok();
                    *value = text.filter(|_| is_array).map(DataType::Array);
                }
                chosen.declared.insert(*position, of.clone());
                enums.push(EnumParam {
                    position: *position,
                    oid,
                    is_array,
                });
            }
        }
        let described = self.describe_in(state, &statement.text, &chosen).await?;
        let prepared = (statement, chosen, state.chosen.time_zone.clone());
        let checked = statement
            .user_types
            .iter()
            .filter(|(_, of)| others.contains(of));
        let checked = checked
            .map(|(position, of)| (*position, of.clone()))
            .collect();
        state
            .named
            .add(prepared, (&described, enums, checked), &self.memory)
    }

    /// Looks up the names of the enum types of a prepared statement, because they change with
    /// `search_path` and with ALTER TYPE.
    async fn rename_enums(&self, state: &mut SessionState, name: &str) -> Result<()> {
        let (mut names, mut types) = (HashMap::new(), Vec::new());
        for param in state.named.get(name)?.enums.clone() {
            if let Entry::Vacant(unknown) = names.entry(param.oid) {
                let query = format!("SELECT pg_catalog.format_type({}, NULL)", param.oid);
                let query = self.parsed(&query).await?;
                let found = self.request_timed(state, &query, Vec::new(), false).await?;
                unknown.insert(found.first_row()?.pop().flatten());
            }
            // A dropped type has this name.
            if let Some(of) = names[&param.oid].as_ref().filter(|of| *of != "???") {
                let brackets = if param.is_array { "[]" } else { "" };
                types.push((param.position, format!("{of}{brackets}").into()));
            }
        }
        state.named.declare(name, types);
        Ok(())
    }

    /// Returns the text of the statement that EXECUTE runs, and its parameters.
    async fn prepared(
        &self,
        state: &mut SessionState,
        execute: &ExecuteStatement,
    ) -> Result<(String, Vec<Param>)> {
        let ExecuteStatement {
            before,
            after,
            name,
            arguments,
        } = execute;
        self.rename_enums(state, name).await?;
        let texts = match arguments {
            Arguments::Literals(texts) => texts.clone(),
            Arguments::Query(query) => {
                let query = self.parsed(query).await?;
                self.request_timed(state, &query, Vec::new(), false)
                    .await?
                    .first_row()?
            }
        };
        let named = state.named.get(name)?;
        let params = named
            .params(&self.client, texts, &state.chosen.time_zone)
            .await?;
        let text = match before.is_empty() {
            true => named.text.clone(),
            // The prepared statement can end with a comment.
            false => format!("{before} {}\n{after}", named.text),
        };
        for (position, of) in named.checked.clone() {
            let cast = format!("SELECT $1::{of}\n::text");
            let (cast, value) = (self.parsed(&cast).await?, params.get(position).cloned());
            self.request_timed(state, &cast, Vec::from_iter(value), false)
                .await?;
        }
        Ok((text, params))
    }

    /// Describes a statement about the session.
    pub(super) async fn describe_own(
        &self,
        state: &mut SessionState,
        statement: &SessionStatement,
        params: &ChosenTypes,
    ) -> PgWireResult<Described> {
        let columns = match statement {
            SessionStatement::Show(None) => SHOWN_COLUMNS.to_vec(),
            SessionStatement::Show(Some(name)) => vec![shown_name(name)],
            SessionStatement::Execute(execute) if execute.before.is_empty() => {
                self.rename_enums(state, &execute.name).await.map_err(of)?;
                let named = state.named.get(&execute.name).map_err(of)?;
                let (text, params) = (named.text.clone(), named.chosen.clone());
                let described = self.describe_in(state, &text, &params).await;
                // EXECUTE itself has no parameters.
                return Ok(described.map_err(of)?.without_params());
            }
            SessionStatement::Cursor(cursor) => {
                return self.describe_cursor(state, cursor, params).await;
            }
            _ => return Ok(Described::default()),
        };
        let columns = columns
            .iter()
            .map(|name| ((*name).to_owned(), DataType::Text));
        Ok(Described {
            columns: Some(columns.collect()),
            ..Described::default()
        })
    }
}
