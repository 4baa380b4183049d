//! Statements that a client has prepared with SQL, by PREPARE. Those of the protocol are in
//! `prepared.rs`.

use std::collections::BTreeMap;

use pgwire::api::Type;
use pgwire::api::results::FieldFormat;
use service::sql::Described;
use sql::param::TypeText;
use sql::parse::declared_params;
use sql::statement::PrepareStatement;
use sql::values::datetime::depends_on_time_zone;
use sql::{Param, TimeZone};
use types::value::Value;
use types::{Error, ErrorCode, Result, SqlState};

use super::calls::Client;
use super::memory::{Held, Memory};
use super::statement::ChosenTypes;
use super::{long_texts, parameters, values};
use crate::limits::PG_PREPARED_MAX;

/// The statements of one connection, by name.
#[derive(Default)]
pub struct NamedStatements(BTreeMap<String, Named>);

/// A prepared statement.
pub struct Named {
    /// Text of the statement.
    pub text: String,
    /// Declared types of the parameters.
    pub chosen: ChosenTypes,
    /// The parameters of enum types, whose names in `chosen` may be outdated.
    pub enums: Vec<EnumParam>,
    /// The positions and types of the other parameters with a user's type, such as a domain. A cast
    /// checks their values.
    pub checked: Vec<(usize, TypeText)>,
    /// Types of the parameters. `None` for an array, which is passed as text.
    params: Vec<Option<Type>>,
    /// Time zone of the session when the statement was prepared.
    time_zone: TimeZone,
    _held: Held,
}

/// A parameter that is declared with an enum type, or with an array of it.
#[derive(Clone, Copy)]
pub struct EnumParam {
    pub position: usize,
    /// The object id of the enum type.
    pub oid: u32,
    pub is_array: bool,
}

impl NamedStatements {
    /// Adds a statement, with the time zone of the session. `described` contains the types of its
    /// parameters.
    ///
    /// # Errors
    /// SQL_EXECUTION_ERROR if there is one of this name, VALUE_TOO_LARGE if the connection has too
    /// many, and those of [`Memory::hold`].
    pub fn add(
        &mut self,
        (statement, chosen, time_zone): (&PrepareStatement, ChosenTypes, TimeZone),
        (described, enums, checked): (&Described, Vec<EnumParam>, Vec<(usize, TypeText)>),
        memory: &Memory,
    ) -> Result<()> {
        let name = statement.name.clone();
        if self.0.contains_key(&name) {
            let message = format!("prepared statement \"{name}\" already exists");
            return Err(SqlState::DuplicateStatement.failed(message));
        }
        if self.0.len() >= PG_PREPARED_MAX {
            let message =
                "the connection has too many prepared statements; DEALLOCATE some of them";
            return Err(Error::new(ErrorCode::ValueTooLarge, message));
        }
        let params = described.params.iter().enumerate().map(|(at, data_type)| {
            let is_array = described.array_params.contains(&at);
            (!is_array).then(|| values::pg_type(*data_type))
        });
        let params: Vec<Option<Type>> = params.collect();
        let bytes = name.len()
            + statement.text.len()
            + size_of_val(params.as_slice())
            + size_of_val(enums.as_slice())
            + size_of_val(checked.as_slice());
        let named = Named {
            text: statement.text.clone(),
            chosen,
            enums,
            checked,
            params,
            time_zone,
            _held: memory.hold(size_of::<Named>() + bytes)?,
        };
        self.0.insert(name, named);
        Ok(())
    }

    /// Returns the statement with this name.
    pub fn get(&self, name: &str) -> Result<&Named> {
        self.0.get(name).ok_or_else(|| {
            let message = format!("prepared statement \"{name}\" does not exist");
            SqlState::UndefinedStatement.invalid(message)
        })
    }

    /// Gives the parameters of a statement these names of types.
    pub fn declare(&mut self, name: &str, types: Vec<(usize, TypeText)>) {
        if let Some(named) = self.0.get_mut(name) {
            named.chosen.declared.extend(types);
        }
    }

    /// Removes a statement if it exists, or all statements if there is no name.
    pub fn remove(&mut self, name: Option<&str>) {
        match name {
            Some(name) => drop(self.0.remove(name)),
            None => self.0.clear(),
        }
    }
}

impl Named {
    /// Converts the statement's parameters from texts, in the time zone of the session.
    ///
    /// # Errors
    /// INVALID_SQL if the statement has more or fewer parameters, TYPE_MISMATCH if a text is not a
    /// value of the parameter's type, and those of [`check_zone`].
    pub async fn params(
        &self,
        client: &Client,
        texts: Vec<Option<String>>,
        zone: &TimeZone,
    ) -> Result<Vec<Param>> {
        check_zone(&self.time_zone, zone, &self.text)?;
        if texts.len() != self.params.len() {
            let message = format!(
                "wrong number of parameters for the prepared statement: expected {}, got {}",
                self.params.len(),
                texts.len()
            );
            return Err(Error::new(ErrorCode::InvalidSql, message));
        }
        let nulls = texts.iter().zip(&self.params);
        let nulls = nulls
            .map(|(text, of)| parameters::declared_type(of.as_ref().filter(|_| text.is_none())?));
        let nulls: Vec<_> = nulls.collect();
        let declared = move |text: &str| declared_params(text, &nulls, true);
        let nulls = long_texts::read(client, &self.text, declared).await?;
        let _zone = zone.enter();
        let params = texts.into_iter().zip(&self.params).enumerate();
        let params = params.map(|(at, (text, of))| {
            let value = match (text, of) {
                (None, _) => Value::Null,
                (Some(text), None) => Value::Text(text),
                (Some(text), Some(of)) => {
                    parameters::read(Some(text.as_bytes()), FieldFormat::Text, of)?
                }
            };
            let declared = self.chosen.declared.get(&at).or(nulls.get(&at)).cloned();
            Ok(Param { value, declared })
        });
        params.collect()
    }
}

/// Returns the types that PREPARE gives to parameters.
pub async fn chosen_types(client: &Client, statement: &PrepareStatement) -> Result<ChosenTypes> {
    let params = statement.params.clone();
    let declared = move |text: &str| declared_params(text, &params, false);
    Ok(ChosenTypes {
        values: statement
            .params
            .iter()
            .map(|of| Some((*of)?.data_type))
            .collect(),
        declared: long_texts::read(client, &statement.text, declared).await?,
    })
}

/// Checks that a prepared statement still has the same meaning after a change of the time zone.
/// PostgreSQL converts a text such as `'2024-07-01'` to a time when it prepares the statement, but
/// the SQL service does so when it runs the statement.
///
/// # Errors
/// INVALID_SQL if the time zone has changed, and the statement contains such a text.
pub fn check_zone(before: &TimeZone, now: &TimeZone, text: &str) -> Result<()> {
    if before.name() == now.name() || !depends_on_time_zone(text) {
        return Ok(());
    }
    let message = "not supported: the time zone has changed since the statement was prepared, and \
                   it contains a time without an offset; prepare it again";
    Err(SqlState::Unsupported.invalid(message))
}
