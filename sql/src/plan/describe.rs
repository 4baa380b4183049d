//! Describes the parameters and the result of a statement, for clients that prepare it before they
//! run it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use sql_catalog::answer::{Answer, ResultColumn, Rows, lock_columns, step_columns};
use sql_catalog::failure::Result;
use sql_catalog::permissions;
use sql_catalog::session::{Param, Session};
use sql_catalog::user_types::UserTypes;
use sql_functions::values::{convert, enums};
use sql_query::params::{self, position};
use sql_query::{Joined, WithTables};
use sql_syntax::names::QualifiedName;
use sql_syntax::param::TypeText;
use sql_syntax::statement::{
    Assignment, ConflictAction, ExecuteAs, ExplainOptions, Given, Insert, InsertSource,
    InsertValue, Merge, MergeAction, Publish, Statement, WithStatement,
};
use sqlparser::ast::{Expr, Ident, Query, SelectItem, SetExpr, TableWithJoins};
use storage::Snapshot;
use types::grant::Privilege;
use types::interval::Interval;
use types::opaque::OpaqueValue;
use types::schema::{Column, Role, Table};
use types::value::{DataType, Value};
use types::{Error, ErrorCode};

use super::accounts::execute_as::highest_param;
use super::context::{Context, Planner, may_act_as};
use super::owners::add_owner;
use super::writes::with::{self, Step};
use super::writes::{delete, insert, insert_returning, merge, update, view_writes};

/// The parameters and the result of a statement.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Description {
    /// Types of the parameters, in order. A parameter whose type nothing determines is a TEXT.
    pub params: Vec<DataType>,
    /// Positions of the parameters that are arrays, as in `id = ANY ($1)`. Their type in `params`
    /// is the type of the elements.
    pub array_params: Vec<usize>,
    /// Positions of the parameters that are object ids, or arrays of them. Their type is BIGINT.
    pub oid_params: Vec<usize>,
    /// Positions of the parameters that PostgreSQL knows as `json`, or as arrays of it.
    pub json_params: Vec<usize>,
    /// Positions of the parameters that have an enum type, with the object ids of the types.
    pub enum_params: Vec<(usize, u32)>,
    /// The columns of the result. `None` if the statement returns no rows.
    pub columns: Option<Vec<ResultColumn>>,
}

/// What a client has chosen for a parameter of a statement that is described.
#[derive(Clone, Debug, Default)]
pub struct GivenType {
    /// The type of its values.
    pub data_type: Option<DataType>,
    /// See [`Param::declared`].
    pub declared: Option<TypeText>,
}

impl Description {
    /// Adds the parameters that are given instead of literals, as in `CONSUME FROM t LIMIT $1`.
    #[must_use]
    pub fn with_given(mut self, statement: &Statement) -> Description {
        for (number, data_type) in statement.given_params() {
            if self.params.len() < number {
                self.params.resize(number, DataType::Text);
            }
            self.params[number - 1] = data_type;
        }
        self
    }
}

impl Planner {
    /// Describes a statement without running it. `given` are the types that the client has chosen
    /// for its parameters. The server describes CONSUME itself.
    ///
    /// # Errors
    /// `TABLE_NOT_FOUND`, `PERMISSION_DENIED`, and `INVALID_SQL` if the statement cannot be
    /// planned.
    pub async fn describe(
        &self,
        read: Arc<dyn Snapshot>,
        statement: &Statement,
        session: &Session<'_>,
        given: &[GivenType],
    ) -> Result<Description> {
        if let Statement::ExecuteAs(execute) = statement {
            let described = self.describe_as(read, execute, session, given).await;
            return described.map(|described| described.with_given(statement));
        }
        let user_types = UserTypes::new(&read, self.engine.catalog());
        let context = Context {
            planner: self,
            read,
            session: Session {
                types: Some(&user_types),
                ..*session
            },
            params: &[],
            in_transaction: false,
        };
        if let Statement::EveryUser(every) = statement {
            context.require(Role::Dba, statement.kind())?;
            // `row_security = off` is no reason to refuse a statement that reaches all owners.
            let session = Session {
                settings: None,
                ..*session
            };
            let inner = self.describe(context.read, &every.statement, &session, given);
            let mut described = Box::pin(inner).await?;
            described.columns.iter_mut().for_each(add_owner);
            return Ok(described);
        }
        let mut found = Params {
            types: given.iter().map(|of| of.data_type).collect(),
            declared: given.iter().map(|of| of.declared.clone()).collect(),
            ..Params::default()
        };
        match statement {
            Statement::CreateTableAs(create) => {
                self.describe_query(&context, &create.query, &mut found)
                    .await?;
                Ok(found.description(None))
            }
            Statement::AdvisoryLocks(locks) => {
                for (name, data_type) in &locks.params {
                    found.set(params::number(name)? - 1, Some(*data_type));
                }
                self.describe_query(&context, &locks.arguments, &mut found)
                    .await?;
                Ok(found.description(Some(lock_columns(locks))))
            }
            Statement::Explain(query, options) => {
                found.add_of(&context, query)?;
                let options = ExplainOptions {
                    runs: false,
                    ..*options
                };
                let planned = Statement::Explain(query.clone(), options);
                self.describe_answer(&context, &planned, found).await
            }
            Statement::ExplainWrite(written, _) => {
                let read = Arc::clone(&context.read);
                let written = Box::pin(self.describe(read, written, session, given)).await?;
                let found = Params {
                    declared: found.declared,
                    types: written.params.into_iter().map(Some).collect(),
                    arrays: written.array_params.into_iter().collect(),
                    oids: written.oid_params.into_iter().collect(),
                    jsons: written.json_params.into_iter().collect(),
                    enums: written.enum_params.into_iter().collect(),
                    ..Params::default()
                };
                self.describe_answer(&context, statement, found).await
            }
            Statement::Select(_)
            | Statement::LeaderSelect(_)
            | Statement::Insert(_)
            | Statement::Update(_)
            | Statement::Delete(_)
            | Statement::Merge(_) => {
                let columns = self.describe_rows(&context, statement, &mut found).await?;
                Ok(found.description(columns))
            }
            Statement::Publish(publish) => {
                found.reach(insert::highest_in(&publish.source)?);
                publish_params(&context, publish, &mut found)?;
                Ok(found.description(None))
            }
            Statement::With(with) => {
                let columns = self.describe_with(&context, with, &mut found).await?;
                Ok(found.description(columns))
            }
            _ if statement.is_read() && !statement.bypasses_transaction() => {
                let found = Params::default();
                self.describe_answer(&context, statement, found).await
            }
            _ => {
                let described = Params::default().description(step_columns(statement));
                Ok(described.with_given(statement))
            }
        }
    }

    async fn describe_as(
        &self,
        read: Arc<dyn Snapshot>,
        execute: &ExecuteAs,
        session: &Session<'_>,
        given: &[GivenType],
    ) -> Result<Description> {
        // The value of a parameter is not known yet. Use the caller, because the description is
        // the same for all users.
        let user = match &execute.user {
            Given::Value(user) => user.as_str(),
            Given::Param(_) => session.user,
        };
        may_act_as(self, &*read, session, user)?;
        let session = Session {
            effective_user: user,
            ignores_policies: execute.ignores_policies,
            settings: None,
            ..*session
        };
        let inner = &execute.statement;
        let given = &given[..given.len().min(highest_param(inner)?)];
        Box::pin(self.describe(read, inner, &session, given)).await
    }

    /// Finds the types of a statement's parameters, and returns the columns of its result.
    async fn describe_rows(
        &self,
        context: &Context<'_>,
        statement: &Statement,
        found: &mut Params,
    ) -> Result<Option<Vec<ResultColumn>>> {
        match &*view_writes::on_table(context, statement)? {
            Statement::Select(query) | Statement::LeaderSelect(query) => {
                self.describe_query(context, query, found).await.map(Some)
            }
            Statement::Insert(insert) => {
                let table = target(context, (&insert.table, "insert into"), insert.privileges())?;
                found.reach(insert::highest_param(insert)?);
                let relations = Relations {
                    table: &table,
                    alias: insert.alias.as_deref(),
                    others: &[],
                };
                insert_params(context, insert, &relations, found)?;
                let returning = insert_returning::items(&table, insert, false);
                self.describe_returning(context, &relations, returning.as_deref(), found)
                    .await
            }
            Statement::Update(update) => {
                let table = target(context, (&update.table, "update"), permissions::UPDATE)?;
                found.reach(update::highest_param(update)?);
                let relations = Relations {
                    table: &table,
                    alias: update.alias.as_deref(),
                    others: &update.from,
                };
                let values = assigned(&table, &update.assignments, found);
                relations.params(context, update.selection.as_ref(), values, found)?;
                let returning = update.returning.as_deref();
                self.describe_returning(context, &relations, returning, found)
                    .await
            }
            Statement::Delete(delete) => {
                let table = target(context, (&delete.table, "delete from"), permissions::DELETE)?;
                found.reach(delete::highest_param(delete)?);
                let relations = Relations {
                    table: &table,
                    alias: delete.alias.as_deref(),
                    others: &delete.using,
                };
                let selection = delete.selection.as_ref();
                relations.params(context, selection, Vec::new(), found)?;
                let returning = delete.returning.as_deref();
                self.describe_returning(context, &relations, returning, found)
                    .await
            }
            Statement::Merge(merge) => {
                let table = target(
                    context,
                    (&merge.table, "execute MERGE on"),
                    &merge.privileges(),
                )?;
                found.reach(merge::highest_param(merge)?);
                merge_params(context, merge, &table, found)?;
                Ok(None)
            }
            _ => Ok(None),
        }
    }

    /// Same as [`Planner::describe_rows`], for a statement with WITH.
    async fn describe_with(
        &self,
        context: &Context<'_>,
        with: &WithStatement,
        found: &mut Params,
    ) -> Result<Option<Vec<ResultColumn>>> {
        let mut tables = WithTables::default();
        let steps = with::steps(with)?.into_iter();
        let mut steps: Vec<_> = steps.map(|(part, step)| (Some(part), step)).collect();
        steps.push((None, Step::Run(&with.statement, &[])));
        for (part, step) in steps {
            let planner = self.for_part(&tables, Arc::clone(&context.read));
            let context = Context::new(&planner, &context.read, context.session);
            let (columns, names): (_, &[String]) = match step {
                Step::Attach(query) => {
                    found.add_of(&context, &query)?;
                    tables.add_queries(&query, &found.samples())?;
                    continue;
                }
                Step::RunQuery(query) => {
                    let columns = planner.describe_query(&context, &query, found).await?;
                    (Some(columns), &[])
                }
                Step::Run(statement, names) => {
                    let columns = planner.describe_rows(&context, statement, found).await?;
                    (columns, names)
                }
            };
            let Some(part) = part else {
                return Ok(columns);
            };
            let rows = columns.map(|columns| Rows {
                columns: columns.into(),
                rows: Vec::new(),
            });
            tables.add_rows(&part.name, names, rows)?;
        }
        Ok(None)
    }

    async fn describe_query(
        &self,
        context: &Context<'_>,
        query: &Query,
        found: &mut Params,
    ) -> Result<Vec<ResultColumn>> {
        found.add_of(context, query)?;
        let (read, session, samples) = (&context.read, &context.session, found.samples());
        let columns = self.engine.lookup_columns(read, query, session, &samples);
        if let Some(columns) = columns? {
            return Ok(columns);
        }
        if let Some(columns) = self.engine.direct_columns(read, query, session, &samples)? {
            return Ok(columns);
        }
        let typed = params::with_array_casts(query, |at| found.element_of(at));
        let query = typed.as_ref().unwrap_or(query);
        let columns = |samples: Vec<Param>| {
            let read = Arc::clone(read);
            async move { self.engine.columns(read, query, session, &samples).await }
        };
        match columns(samples).await {
            // Try again with texts, because untyped NULLs fail in expressions such as `$1 || $2`.
            Err(error) if found.has_unknown() => {
                columns(found.texts()).await.map_err(|_error| error)
            }
            described => described,
        }
    }

    /// Describes a statement that changes rows of the first relation.
    async fn describe_returning(
        &self,
        context: &Context<'_>,
        relations: &Relations<'_>,
        returning: Option<&[SelectItem]>,
        found: &mut Params,
    ) -> Result<Option<Vec<ResultColumn>>> {
        let Some(items) = returning else {
            return Ok(None);
        };
        let query = relations.query(items)?;
        self.describe_query(context, &query, found).await.map(Some)
    }

    /// Describes a statement that shows the catalog or a plan. Runs the statement, because it is
    /// quick and reads no rows.
    async fn describe_answer(
        &self,
        context: &Context<'_>,
        statement: &Statement,
        found: Params,
    ) -> Result<Description> {
        let (read, samples) = (Arc::clone(&context.read), found.samples());
        let answer = self.read(read, statement, &context.session, &samples).await;
        let columns = match answer? {
            Answer::Rows(rows) => Some(rows.columns.to_vec()),
            Answer::Done { .. } => None,
        };
        Ok(found.description(columns))
    }
}

/// Returns the table whose rows a statement changes, if the caller has these privileges. `change`
/// names the change in the error for a view, such as `insert into`.
fn target(
    context: &Context<'_>,
    (name, change): (&QualifiedName, &str),
    privileges: &[Privilege],
) -> Result<Arc<Table>> {
    let table = context.target(name, change)?.record;
    context.permissions().require(&table, privileges)?;
    Ok(table)
}

/// The types of the parameters that are known so far.
#[derive(Default)]
struct Params {
    types: Vec<Option<DataType>>,
    /// The types that the parameters carry.
    declared: Vec<Option<TypeText>>,
    /// Positions of the parameters that are arrays.
    arrays: BTreeSet<usize>,
    /// Positions of the parameters that are object ids.
    oids: BTreeSet<usize>,
    /// Positions of the parameters that are `json`, and not `jsonb`.
    jsons: BTreeSet<usize>,
    /// Positions of the parameters that have an enum type, with the object ids of the types.
    enums: BTreeMap<usize, u32>,
    /// The parameters that are assigned to columns, with the types of these columns, the object ids
    /// of enum types, and true for `json`. As in PostgreSQL, they apply only if no other expression
    /// gives a type.
    assigned: Vec<(usize, DataType, Option<u32>, bool)>,
}

impl Params {
    /// Makes room for the parameters up to this number.
    fn reach(&mut self, highest: usize) {
        if self.types.len() < highest {
            self.types.resize(highest, None);
        }
    }

    /// Sets a type, unless a type is already known.
    fn set(&mut self, at: usize, data_type: Option<DataType>) {
        self.reach(at + 1);
        self.types[at] = self.types[at].or(data_type);
    }

    /// If `expr` is a parameter, notes that it takes values of this column and returns true.
    fn note(&mut self, expr: &Expr, column: &Column) -> bool {
        let Some(at) = position(expr) else {
            return false;
        };
        let id = enums::id_of(column).filter(|_| !column.is_enum_array());
        let is_json = convert::has_plain_json(column);
        self.assigned
            .push((at, column.data_type, id.map(enums::oid), is_json));
        true
    }

    /// Gives the parameters that still have no type the type of their column.
    fn add_assigned(&mut self) {
        for (at, data_type, enum_oid, is_json) in std::mem::take(&mut self.assigned) {
            if is_json && self.types.get(at).is_none_or(Option::is_none) {
                self.jsons.insert(at);
            }
            self.set(at, Some(data_type));
            if let Some(oid) = enum_oid.filter(|_| self.type_of(at) == data_type) {
                self.enums.insert(at, oid);
            }
        }
    }

    /// Adds the types of the parameters that follow from their use in `query`.
    fn add_of(&mut self, context: &Context<'_>, query: &Query) -> Result<()> {
        let query = &params::with_declared(query, &self.samples())?;
        let engine = &context.planner.engine;
        let types = engine.param_types(&context.read, query, &context.session)?;
        for (at, found) in types.into_iter().enumerate() {
            let is_known = self.types.get(at).is_some_and(Option::is_some);
            if !is_known && found.is_some_and(|found| found.is_oid) {
                self.oids.insert(at);
            }
            if !is_known && found.is_some_and(|found| found.is_plain_json) {
                self.jsons.insert(at);
            }
            if !is_known && found.is_some_and(|found| found.is_array) {
                self.arrays.insert(at);
            }
            if let Some(oid) = found.and_then(|found| found.enum_oid) {
                self.enums.insert(at, oid);
            }
            self.set(at, found.map(|found| found.data_type));
        }
        self.arrays.extend(params::arrays(query));
        Ok(())
    }

    fn type_of(&self, at: usize) -> DataType {
        let known = self.types.get(at).copied().flatten();
        known.unwrap_or(DataType::Text)
    }

    /// Returns the type of the elements of an array, unless they are enum values or object ids.
    fn element_of(&self, at: usize) -> Option<DataType> {
        let is_plain = !self.enums.contains_key(&at) && !self.oids.contains(&at);
        (self.arrays.contains(&at) && is_plain).then(|| self.type_of(at))
    }

    /// Returns a value for each parameter, with which the statement can be planned.
    fn samples(&self) -> Vec<Param> {
        let positions = 0..self.types.len();
        let sample = |at| Param {
            value: match self.arrays.contains(&at) {
                true => Value::Text("{}".into()),
                false => sample(self.type_of(at)),
            },
            declared: self.declared.get(at).cloned().flatten(),
        };
        positions.map(sample).collect()
    }

    /// Returns true if the type of any parameter is unknown. Such a parameter is described as TEXT.
    fn has_unknown(&self) -> bool {
        self.types.iter().any(Option::is_none)
    }

    /// Returns [`Params::samples`], but with empty texts for the parameters of unknown type.
    fn texts(&self) -> Vec<Param> {
        let samples = self.samples().into_iter().zip(&self.types);
        let samples = samples.map(|(sample, of)| match (of, &sample.value) {
            (None, Value::Null) => Param {
                value: Value::Text(String::new()),
                ..sample
            },
            _ => sample,
        });
        samples.collect()
    }

    fn description(self, columns: Option<Vec<ResultColumn>>) -> Description {
        let positions = 0..self.types.len();
        Description {
            params: positions.map(|at| self.type_of(at)).collect(),
            array_params: self.arrays.into_iter().collect(),
            oid_params: self.oids.into_iter().collect(),
            json_params: self.jsons.into_iter().collect(),
            enum_params: self.enums.into_iter().collect(),
            columns,
        }
    }
}

/// The relations whose columns the expressions of a statement can name.
struct Relations<'a> {
    /// The table whose rows the statement changes.
    table: &'a Table,
    /// The alias of the table in the statement.
    alias: Option<&'a str>,
    others: &'a [TableWithJoins],
}

impl Relations<'_> {
    /// Finds the types of parameters in a condition and in other expressions.
    fn params(
        &self,
        context: &Context<'_>,
        selection: Option<&Expr>,
        values: Vec<&Expr>,
        found: &mut Params,
    ) -> Result<()> {
        if !found.has_unknown() {
            found.add_assigned();
            return Ok(());
        }
        let joined = Joined {
            table: self.table,
            alias: self.alias,
            others: self.others,
            selection,
            values,
            keeps_columns: false,
        };
        found.add_of(context, &*joined.query()?)?;
        found.add_assigned();
        Ok(())
    }

    /// Returns the items of FROM.
    fn items_of_from(&self) -> types::Result<Vec<TableWithJoins>> {
        Ok(match *self.query(&[])?.body {
            SetExpr::Select(select) => select.from,
            _ => Vec::new(),
        })
    }

    /// Returns the query `SELECT items FROM …`.
    fn query(&self, items: &[SelectItem]) -> types::Result<Box<Query>> {
        let quoted = |name: &str| Ident::with_quote('"', name).to_string();
        let (namespace, name) = (quoted(&self.table.namespace), quoted(&self.table.name));
        let text = match self.alias {
            Some(alias) => format!("SELECT 1 FROM {namespace}.{name} AS {}", quoted(alias)),
            None => format!("SELECT 1 FROM {namespace}.{name}"),
        };
        let mut query = sql_syntax::parse::query(&text)?;
        let SetExpr::Select(select) = &mut *query.body else {
            let message = format!("not a SELECT: {text}");
            return Err(Error::new(ErrorCode::InternalError, message));
        };
        select.projection = items.to_vec();
        select.from.extend(self.others.iter().cloned());
        Ok(query)
    }
}

fn insert_params(
    context: &Context<'_>,
    insert: &Insert,
    relations: &Relations<'_>,
    found: &mut Params,
) -> Result<()> {
    let table = relations.table;
    let columns: Vec<Option<&Column>> = match &insert.columns {
        Some(names) => names.iter().map(|name| table.column_named(name)).collect(),
        None => table.columns.iter().map(Some).collect(),
    };
    match &insert.source {
        InsertSource::Values(rows) => {
            let mut others = Vec::new();
            for row in rows {
                others.extend(given_to(&columns, row, found));
            }
            relations.params(context, None, others, found)?;
        }
        InsertSource::Query(query) => {
            if let SetExpr::Select(select) = &*query.body {
                let items = select.projection.iter().map_while(|item| match item {
                    SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
                        Some(expr)
                    }
                    _ => None,
                });
                for (expr, column) in items.zip(&columns) {
                    if let Some(column) = column {
                        found.note(expr, column);
                    }
                }
            }
            found.add_of(context, query)?;
            found.add_assigned();
        }
        InsertSource::DefaultValues => {}
    }
    if let Some(conflict) = &insert.on_conflict
        && let ConflictAction::Update {
            assignments,
            selection,
        } = &conflict.action
    {
        let excluded = Relations {
            alias: Some("excluded"),
            ..*relations
        };
        let excluded = excluded.items_of_from()?;
        let both = Relations {
            others: &excluded,
            ..*relations
        };
        // Next to `excluded`, a column without a table would be ambiguous. So try each expression
        // on its own, with and without this relation.
        let values = assigned(table, assignments, found);
        let of_columns = std::mem::take(&mut found.assigned);
        for value in values {
            relations.params(context, None, vec![value], found)?;
            both.params(context, None, vec![value], found)?;
        }
        // Unlike in UPDATE, PostgreSQL looks at WHERE only after the columns have given their
        // types.
        found.assigned = of_columns;
        found.add_assigned();
        relations.params(context, selection.as_ref(), Vec::new(), found)?;
        both.params(context, selection.as_ref(), Vec::new(), found)?;
    }
    Ok(())
}

fn merge_params(
    context: &Context<'_>,
    merge: &Merge,
    table: &Table,
    found: &mut Params,
) -> Result<()> {
    let mut others = Vec::new();
    for clause in &merge.clauses {
        match clause.condition.as_ref().and_then(position) {
            Some(at) => found.set(at, Some(DataType::Boolean)),
            None => others.extend(&clause.condition),
        }
        match &clause.action {
            MergeAction::Nothing | MergeAction::Delete => {}
            MergeAction::Update(assignments) => others.extend(assigned(table, assignments, found)),
            MergeAction::Insert {
                columns, values, ..
            } => {
                let columns: Vec<Option<&Column>> = match columns {
                    Some(names) => names.iter().map(|name| table.column_named(name)).collect(),
                    None => table.columns.iter().map(Some).collect(),
                };
                others.extend(given_to(&columns, values, found));
            }
        }
    }
    let source = TableWithJoins {
        relation: merge.source.clone(),
        joins: Vec::new(),
    };
    let relations = Relations {
        table,
        alias: merge.alias.as_deref(),
        others: std::slice::from_ref(&source),
    };
    relations.params(context, Some(&merge.condition), others, found)
}

fn publish_params(context: &Context<'_>, publish: &Publish, found: &mut Params) -> Result<()> {
    match &publish.source {
        InsertSource::Query(query) => found.add_of(context, query)?,
        InsertSource::Values(rows) => {
            for value in rows.iter().filter_map(|row| row.get(publish.priority_at?)) {
                if let InsertValue::Expr(expr) = value
                    && let Some(at) = position(expr)
                {
                    found.set(at, Some(DataType::Int));
                }
            }
        }
        InsertSource::DefaultValues => {}
    }
    Ok(())
}

/// Notes the parameters that are assigned to columns. Returns the other expressions.
fn given_to<'a>(
    columns: &[Option<&Column>],
    values: &'a [InsertValue],
    found: &mut Params,
) -> Vec<&'a Expr> {
    let mut others = Vec::new();
    for (value, column) in values.iter().zip(columns) {
        if let (InsertValue::Expr(expr), Some(column)) = (value, column)
            && !found.note(expr, column)
        {
            others.push(expr);
        }
    }
    others
}

/// Does the same as [`given_to`] for the assignments of SET.
fn assigned<'a>(table: &Table, assignments: &'a [Assignment], found: &mut Params) -> Vec<&'a Expr> {
    let mut others = Vec::new();
    for assignment in assignments {
        if let InsertValue::Expr(expr) = &assignment.value
            && let Some(column) = table.column_named(&assignment.column)
            && !found.note(expr, column)
        {
            others.push(expr);
        }
    }
    others
}

fn sample(data_type: DataType) -> Value {
    match data_type {
        DataType::Boolean => Value::Boolean(true),
        DataType::SmallInt | DataType::Int | DataType::BigInt => Value::BigInt(1),
        DataType::Float => Value::Float(1.5),
        DataType::Double => Value::Double(1.5),
        DataType::Decimal { .. } | DataType::Numeric(_) => Value::Decimal {
            unscaled: 15,
            scale: 1,
        },
        DataType::Timestamp => Value::Timestamp(0),
        DataType::DateTime => Value::DateTime(0),
        DataType::Date => Value::Date(0),
        DataType::Time => Value::Time(0),
        DataType::Uuid => Value::Uuid([0; 16]),
        DataType::Interval => Value::Interval(Interval::default()),
        DataType::Json => Value::Json("{}".into()),
        DataType::Bytes => Value::Bytes(vec![0]),
        DataType::Opaque(of) => {
            let sample = OpaqueValue::parse(of, of.definition().sample);
            sample.map_or(Value::Null, Value::Opaque)
        }
        // Use NULL where no sample is always valid. For example, a client may send a value of any
        // type as text, and no text can be converted to all types.
        DataType::Text | DataType::File | DataType::Enum | DataType::Array(_) => Value::Null,
    }
}
