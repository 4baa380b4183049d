//! Prepared statements.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use async_trait::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use pgwire::api::portal::{Format, Portal};
use pgwire::api::results::{FieldFormat, FieldInfo};
use pgwire::api::stmt::QueryParser;
use pgwire::api::{ClientInfo, Type};
use pgwire::error::PgWireResult;
use pgwire::messages::response::TransactionStatus;
use service::sql::Described;
use sql::TimeZone;
use sql::param::TypeText;
use sql::parse::{ParamUse, declared_params, param_uses};
use sql::statement::SessionStatement;
use tokio::sync::OnceCell;
use types::trace::TraceParent;
use types::value::DataType;
use types::{Error, ErrorCode, limits};

use super::long_texts::{Literals, StatementText};
use super::named::check_zone;
use super::results::{Outcome, ResultRows, Shape, described_fields, format_of, shape};
use super::session::{Session, session};
use super::statement::{ChosenTypes, Sent};
use super::{arrays, errors, long_texts, parameters, values};

/// Approximate memory for the use and the described types of one parameter, in bytes.
const PARAM_USE_BYTES: usize = 32;

/// A prepared statement.
pub struct Prepared {
    text: String,
    literals: Literals,
    /// Types that the client has chosen for its parameters.
    chosen: Vec<Option<Type>>,
    /// The types that parameters carry whatever their values are, by position.
    declared: BTreeMap<usize, TypeText>,
    /// Time zone of the session when the statement was prepared.
    time_zone: TimeZone,
    /// The parameters and the result of the statement. They are determined when they are first
    /// needed.
    description: OnceCell<Described>,
    /// The description that the node determines for itself if the client has not asked for one.
    /// Only the types of its parameters are used.
    inferred: OnceCell<Described>,
    /// How the statement uses its parameters. This is determined when it is first needed.
    uses: OnceCell<BTreeMap<usize, ParamUse>>,
    /// Columns that differ from the described ones, although the tables have not changed.
    accepted: OnceLock<Shape>,
    /// True if the statement had other columns than described when this was last checked.
    is_outdated: AtomicBool,
    /// The trace in the comment of the text, until the statement has run.
    traceparent: Mutex<Option<TraceParent>>,
}

impl Prepared {
    /// Returns the text of the statement.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the trace of the text to the first execution. Later ones may serve other requests of
    /// the application, so they have none.
    pub fn take_traceparent(&self) -> Option<TraceParent> {
        self.traceparent.lock().take()
    }

    /// Returns the approximate size of the statement in memory, in bytes.
    pub fn size(&self) -> usize {
        // pgwire stores the types, too.
        let types = 2 * size_of_val(self.chosen.as_slice());
        let types = types + self.declared.len() * limits::PARAM_TYPE_MAX_BYTES;
        let literals: usize = self.literals.values.iter().map(String::len).sum();
        self.text.len() + literals + types + self.text.matches('$').count() * PARAM_USE_BYTES
    }

    /// Returns the description, if it is known.
    pub fn known_description(&self) -> Option<&Described> {
        self.description.get()
    }

    async fn description(&self, session: &Session) -> PgWireResult<&Described> {
        let describe = || self.describe_again(session);
        self.description.get_or_try_init(describe).await
    }

    async fn describe_again(&self, session: &Session) -> PgWireResult<Described> {
        let chosen = self.chosen.iter();
        let chosen = ChosenTypes {
            values: chosen.map(|of| values::data_type(of.as_ref()?)).collect(),
            declared: self.declared.clone(),
        };
        session.describe(&self.text, &chosen).await
    }

    /// Returns true if the statement now has other columns than the client was told.
    async fn has_changed(&self, session: &Session) -> PgWireResult<bool> {
        let Some(described) = self.description.get() else {
            return Ok(false);
        };
        let has_changed = shape(&self.describe_again(session).await?) != shape(described);
        self.is_outdated.store(has_changed, Ordering::Relaxed);
        Ok(has_changed)
    }

    /// Checks that a result has the columns that the client was told.
    ///
    /// # Errors
    /// [`errors::changed_result`] if it does not. Drivers then run the statement again, so a write
    /// that is committed must not get this error. It returns its rows if it only has additional
    /// columns, and gets another error otherwise.
    async fn check_columns(
        &self,
        session: &Session,
        sent: &Sent<'_>,
        result: &mut ResultRows,
    ) -> PgWireResult<()> {
        let Some(expected) = self.description.get().map(shape) else {
            return Ok(());
        };
        let found = shape(&result.described());
        // The types can also differ because they depend on the values of parameters.
        if found == expected || self.accepted.get() == Some(&found) {
            return Ok(());
        }
        let has_changed = self.has_changed(session).await;
        if matches!(has_changed, Ok(false)) && found.len() == expected.len() {
            self.accepted.get_or_init(|| found);
            return Ok(());
        }
        let may_write =
            !sent.is_query() && !matches!(sent.of_session(), Some(SessionStatement::Cursor(_)));
        if !may_write || session.status().await != TransactionStatus::Idle {
            return has_changed.and(Err(errors::changed_result()));
        }
        // Even if describing it has failed, the client must learn that the write is committed.
        self.is_outdated.store(true, Ordering::Relaxed);
        if !found.starts_with(&expected) {
            return Err(errors::changed_after_commit());
        }
        result.keep_columns(expected.len());
        Ok(())
    }

    /// Describes the statement. Returns the object ids of its parameters' types, and its columns if
    /// it returns rows.
    pub async fn describe(
        &self,
        session: &Session,
        format: &Format,
    ) -> PgWireResult<(Vec<u32>, Option<Vec<FieldInfo>>)> {
        let description = self.description(session).await?;
        let params = 0..(description.params.len()).saturating_sub(self.literals.values.len());
        let params = params.map(|at| {
            let enum_type = description.enum_params.iter().find(|(of, _)| *of == at);
            let is_array = description.array_params.contains(&at);
            let enum_type = enum_type.filter(|_| !is_array && self.chosen_type(at).is_none());
            enum_type.map_or_else(|| self.param_type(at).oid(), |(_, oid)| *oid)
        });
        let params = params.collect();
        Ok((params, described_fields(description, format)))
    }

    /// Returns the type that the client has chosen for a parameter.
    fn chosen_type(&self, at: usize) -> Option<&Type> {
        let chosen = self.chosen.get(at)?.as_ref();
        chosen.filter(|of| **of != Type::UNKNOWN)
    }

    /// Returns the type of a parameter: the client's choice, or else the described type.
    fn param_type(&self, at: usize) -> Type {
        let described = || type_in(self.description.get()?, at);
        let chosen = self.chosen_type(at).cloned();
        chosen.or_else(described).unwrap_or(Type::UNKNOWN)
    }

    /// Returns how the statement uses the parameter at a position.
    async fn use_of(&self, session: &Session, at: usize) -> PgWireResult<ParamUse> {
        let find = || long_texts::read(&session.client, &self.text, param_uses);
        let uses = self.uses.get_or_try_init(find).await;
        let uses = uses.map_err(|error| errors::of(&error))?;
        Ok(uses.get(&(at + 1)).copied().unwrap_or_default())
    }

    /// Returns the types with which the values of a portal are read.
    ///
    /// Some clients neither declare types nor ask for them. Their parameters stay texts, which get
    /// a type from their place, as literals do. Describing takes time, so it is done only for a
    /// NULL in a calculation, a boolean that may be a condition, or a parameter in several places.
    async fn types_for(
        &self,
        session: &Session,
        given: &[Option<Bytes>],
    ) -> PgWireResult<Vec<Type>> {
        let mut types: Vec<Type> = (0..given.len()).map(|at| self.param_type(at)).collect();
        if !types.contains(&Type::UNKNOWN) {
            return Ok(types);
        }
        let may_repeat = self.text.matches('$').count() > given.len();
        for (at, value) in given.iter().map(Option::as_deref).enumerate() {
            let is_boolean = value.is_some_and(parameters::looks_boolean);
            if types[at] != Type::UNKNOWN || !(may_repeat || is_boolean || value.is_none()) {
                continue;
            }
            let used = self.use_of(session, at).await?;
            let needs_type = used.shares_type
                || match value {
                    Some(text) => used.is_repeated && parameters::depends_on_type(text),
                    None => used.is_calculated,
                };
            if needs_type || (is_boolean && used.may_be_condition) {
                let fits = |of: &Type| {
                    (needs_type || *of == Type::BOOL)
                        && parameters::read(value, FieldFormat::Text, of).is_ok()
                };
                let inferred = self.inferred_type(session, at).await?;
                types[at] = inferred.filter(fits).unwrap_or(Type::UNKNOWN);
            }
        }
        Ok(types)
    }

    /// Returns the type that describing the statement finds for a parameter.
    async fn inferred_type(&self, session: &Session, at: usize) -> PgWireResult<Option<Type>> {
        let infer = || self.describe_again(session);
        match self.inferred.get_or_try_init(infer).await {
            Ok(inferred) => Ok(type_in(inferred, at)),
            // The statement may be valid with its values. If not, running it reports the error.
            Err(error) if errors::is_invalid_statement(&error) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Returns the types that parameters carry only with these values: those that are NULL, and
    /// arrays that got their type from another place.
    async fn declared_for(
        &self,
        session: &Session,
        given: &[Option<Bytes>],
        types: &[Type],
    ) -> PgWireResult<BTreeMap<usize, TypeText>> {
        let (mut nulls, mut arrays) = (Vec::new(), Vec::new());
        for (at, value) in given.iter().enumerate() {
            let is_array = self.is_inferred_array(at, &types[at]);
            if value.is_some() && !is_array {
                continue;
            }
            let used = self.use_of(session, at).await?;
            let list = if used.is_calculated && is_array && used.shares_type {
                &mut arrays
            } else if used.is_calculated && value.is_none() {
                &mut nulls
            } else {
                continue;
            };
            list.resize(at, None);
            list.push(parameters::declared_type(&types[at]));
        }
        if nulls.is_empty() && arrays.is_empty() {
            return Ok(BTreeMap::new());
        }
        let declared = move |text: &str| {
            let mut all = declared_params(text, &arrays, false);
            all.append(&mut declared_params(text, &nulls, true));
            all
        };
        let declared = long_texts::read(&session.client, &self.text, declared).await;
        declared.map_err(|error| errors::of(&error))
    }

    /// Returns true for an array whose type the client has not chosen. Arrays of enum values do not
    /// count, because they are described as TEXT[].
    fn is_inferred_array(&self, at: usize, of: &Type) -> bool {
        let described = self.description.get().or(self.inferred.get());
        let is_enum = |described: &Described| described.enum_params.iter().any(|(of, _)| *of == at);
        arrays::element(of).is_some()
            && self.chosen_type(at).is_none()
            && !described.is_some_and(is_enum)
    }

    /// Runs the statement with the parameters of a portal.
    pub async fn run(
        &self,
        session: &Session,
        sent: &Sent<'_>,
        portal: &Portal<Arc<Prepared>>,
    ) -> PgWireResult<Outcome> {
        let time_zone = session.time_zone().await;
        let checked = check_zone(&self.time_zone, &time_zone, &self.text);
        checked.map_err(|error| errors::of(&error))?;
        if self.is_outdated.load(Ordering::Relaxed) && self.has_changed(session).await? {
            return Err(errors::changed_result());
        }
        let format = |at: usize| format_of(&portal.parameter_format, at);
        let needs_type =
            |at: usize| format(at) == FieldFormat::Binary && self.chosen_type(at).is_none();
        if (0..portal.parameters.len()).any(needs_type) {
            self.description(session).await?;
        }
        let types = self.types_for(session, &portal.parameters).await?;
        let more = self
            .declared_for(session, &portal.parameters, &types)
            .await?;
        let given = portal.parameters.iter().zip(types).enumerate();
        let given = given.map(|(at, (bytes, of))| parameters::Given {
            bytes: bytes.clone(),
            format: format(at),
            of,
            declared: self.declared.get(&at).or(more.get(&at)).cloned(),
        });
        let given = given.collect();
        let params = parameters::read_all(&session.client, given, time_zone).await;
        let mut params = params.map_err(|error| errors::of(&error))?;
        // With another number of values, the statement fails as it would without the literals.
        if params.len() == self.literals.first {
            params.extend(Literals::params(self.literals.values.iter().cloned()));
        } else if !self.literals.values.is_empty() {
            params.clear();
        }
        let mut outcome = session.run_sent(sent, params).await?;
        if let Outcome::Rows(result, _) = &mut outcome {
            self.check_columns(session, sent, result).await?;
        }
        Ok(outcome)
    }
}

/// Returns the type of a parameter in a description.
fn type_in(described: &Described, at: usize) -> Option<Type> {
    let has = |positions: &[usize]| positions.binary_search(&at).is_ok();
    let of = match *described.params.get(at)? {
        _ if has(&described.oid_params) => Type::OID,
        DataType::Array(_) if has(&described.json_params) => Type::JSON_ARRAY,
        _ if has(&described.json_params) => Type::JSON,
        other => values::pg_type(other),
    };
    match has(&described.array_params) {
        true => arrays::array_of(&of),
        false => Some(of),
    }
}

/// Stores the text of a statement. It is parsed when it is needed, because the parsed statement
/// can take much more memory.
#[derive(Default)]
pub struct Preparer {
    /// The object ids of the chosen types. pgwire finds only those of PostgreSQL's own types.
    pub oids: Vec<u32>,
}

#[async_trait]
impl QueryParser for Preparer {
    type Statement = Arc<Prepared>;

    async fn parse_sql<C>(
        &self,
        client: &C,
        text: &str,
        chosen: &[Option<Type>],
    ) -> PgWireResult<Option<Arc<Prepared>>>
    where
        C: ClientInfo + Unpin + Send + Sync,
    {
        if chosen.len() > limits::PARAMS_MAX {
            let message = format!(
                "a statement can have at most {} parameters",
                limits::PARAMS_MAX
            );
            return Err(errors::of(&Error::new(
                ErrorCode::InvalidParameter,
                message,
            )));
        }
        let session = session(client)?;
        let statements = long_texts::split(&session.client, text).await;
        if statements.is_err() {
            session.note_unsplit(text).await;
        }
        let (mut statements, traceparent) = statements.map_err(|error| errors::of(&error))?;
        let chosen: Vec<_> = self.oids.iter().copied().map(values::known).collect();
        let declared = chosen
            .iter()
            .map(|of| parameters::declared_type(of.as_ref()?));
        let declared: Vec<_> = declared.collect();
        let carried = move |statement: &str| declared_params(statement, &declared, false);
        match statements.pop() {
            None => Ok(None),
            Some(StatementText { text, literals }) if statements.is_empty() => {
                Ok(Some(Arc::new(Prepared {
                    declared: (long_texts::read(&session.client, &text, carried).await)
                        .map_err(|error| errors::of(&error))?,
                    text: text.into_owned(),
                    literals,
                    chosen,
                    time_zone: session.time_zone().await,
                    description: OnceCell::new(),
                    inferred: OnceCell::new(),
                    uses: OnceCell::new(),
                    accepted: OnceLock::new(),
                    is_outdated: AtomicBool::new(false),
                    traceparent: Mutex::new(traceparent),
                })))
            }
            Some(_) => {
                let message = "cannot insert multiple commands into a prepared statement";
                Err(errors::of(&Error::new(ErrorCode::InvalidSql, message)))
            }
        }
    }

    /// `on_describe` uses [`Prepared::describe`] instead.
    fn get_parameter_types(&self, _: &Arc<Prepared>) -> PgWireResult<Vec<Type>> {
        Ok(Vec::new())
    }

    /// `on_describe` uses [`Prepared::describe`] instead.
    fn get_result_schema(
        &self,
        _: &Arc<Prepared>,
        _: Option<&Format>,
    ) -> PgWireResult<Vec<FieldInfo>> {
        Ok(Vec::new())
    }
}
