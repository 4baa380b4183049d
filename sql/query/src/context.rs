//! Tells DataFusion's SQL planner which tables and functions exist. Tables are looked up in the
//! catalog of one snapshot when a statement names them.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef, Schema, SchemaRef};
use datafusion::common::config::ConfigOptions;
use datafusion::common::{DFSchema, DataFusionError, Result, TableReference, not_impl_err};
use datafusion::datasource::{TableProvider, ViewTable, provider_as_source};
use datafusion::execution::SessionState;
use datafusion::logical_expr::planner::{
    ContextProvider, ExprPlanner, RelationPlanner, TypePlanner,
};
use datafusion::logical_expr::{
    AggregateUDF, Expr, HigherOrderUDF, ScalarUDF, TableSource, Volatility, WindowUDF,
};
use sql_catalog::catalog::Catalog;
use sql_catalog::failure::Failure;
use sql_catalog::session::{Entropy, Session};
use sql_catalog::user_types::UserTypes;
use sql_catalog::{temporary, work};
use sql_functions::aggregates::average::average;
use sql_functions::aggregates::collected;
use sql_functions::aggregates::percentile::percentile;
use sql_functions::aggregates::sum::checked_sum;
use sql_functions::aggregates::variance::variance;
use sql_functions::bounded::{self, Budget};
use sql_functions::lists::paths;
use sql_functions::of_session::{self, session_function};
use sql_functions::refuse;
use sql_functions::values::type_names::TypeNames;
use sql_functions::{interruptible, lenient, postgres};
use sql_syntax::names::SYSTEM_NAMESPACE;
use sql_syntax::unsupported;
use storage::Snapshot;
use types::grant::Privilege;
use types::ids::TableId;
use types::limits::VIEW_DEPTH_MAX;
use types::schema::{Table, View, ViewSource};
use types::value::{DataType, Value};
use types::{Error, ErrorCode, SqlState};

use super::guards::recursion;
use super::guards::work_tables::PreviousRound;
use super::pg_catalog::{self, PG_CATALOG, PgCatalog};
use super::system::{self, SystemFacts, sequence_row};
use super::tables::keys::TableKeys;
use super::tables::provider::StoredTable;
use super::tables::row_filter::RowFilter;
use super::tables::row_reader::RowAccess;
use super::tables::stored_rows::{ROW_ID, with_ctid, with_row_ids};
use super::views::{self, PlannedViews};
use crate::corrections::failure::{boxed, storage_error};
use crate::corrections::grouped_keys::{self, KeyContext};
use crate::corrections::messages;
use crate::corrections::rewrite::{arrays, enums, missing_functions, parameters};
use crate::corrections::windows::marker;
use crate::direct::binding::Binding;
use crate::writes::with_tables::WithTables;

/// The data in which a statement finds its tables. An expression over the row of one table has no
/// source, because it cannot read tables.
pub struct Source<'a> {
    /// The snapshot that contains the rows.
    pub read: Arc<dyn Snapshot>,
    /// The definitions of the tables.
    pub catalog: &'a Catalog,
    /// The state of the node, for the system tables.
    pub facts: &'a Arc<dyn SystemFacts>,
    /// Returns the primary key and the indexes of a table, with their expressions planned.
    pub keys: &'a dyn Fn(&Arc<Table>) -> types::Result<Arc<TableKeys>>,
    /// Returns the filter of a table's policies, for a caller whom they bind.
    pub policies: &'a dyn Fn(TableId) -> Result<Arc<RowFilter>, Failure>,
    /// The names that the WITH clause defines in a statement that changes rows; see [`WithTables`].
    /// `None` for the query of a view, which cannot use them.
    pub with: Option<&'a WithTables>,
    /// True if the query contains WITH RECURSIVE. DataFusion requires both parts of a recursive
    /// query to have the same column metadata, so the tables do not mark the columns of their
    /// primary keys.
    pub is_recursive: bool,
    /// True if stored tables have the column `ctid`.
    pub has_ctid: bool,
    /// The nested views that led to this query, outermost first. Empty for the statement's own
    /// query.
    pub within: Vec<&'a View>,
    /// Set if the plan is for all users and values. Its tables then have no rows.
    pub binding: Option<&'a Binding>,
}

/// Resolves the names of tables and functions in one statement.
pub struct QueryContext<'a> {
    state: &'a SessionState,
    session: &'a Session<'a>,
    entropy: &'a Arc<dyn Entropy>,
    source: Option<Source<'a>>,
    depends_on_session: AtomicBool,
    /// True while tables expose their primary keys to DataFusion; see [`grouped_keys`].
    has_keys: AtomicBool,
    /// A table that never exposes its primary key; see [`QueryContext::needs_key`].
    without_key: Option<TableId>,
    budget: Budget,
    views: Arc<PlannedViews>,
    /// The contents of `pg_catalog`. Computed when the statement needs them for the first time.
    pg_catalog: OnceLock<Arc<PgCatalog>>,
}

impl<'a> QueryContext<'a> {
    /// Creates a context. Without a `source`, the statement cannot read tables.
    pub fn new(
        state: &'a SessionState,
        session: &'a Session<'a>,
        entropy: &'a Arc<dyn Entropy>,
        source: Option<Source<'a>>,
    ) -> QueryContext<'a> {
        QueryContext {
            state,
            session,
            entropy,
            source,
            depends_on_session: AtomicBool::new(false),
            has_keys: AtomicBool::new(false),
            without_key: None,
            budget: Budget::default(),
            views: Arc::default(),
            pg_catalog: OnceLock::new(),
        }
    }

    /// Returns the context for the query of a view that this statement names.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if views are nested too deeply.
    fn of_view<'v>(&'v self, view: &'v View, is_recursive: bool) -> Result<QueryContext<'v>> {
        let Some(source) = &self.source else {
            return refuse!(SyntaxError, "cannot use subquery in this expression");
        };
        if source.within.len() == VIEW_DEPTH_MAX {
            let message = format!("views are nested more than {VIEW_DEPTH_MAX} levels deep");
            return Err(external(ErrorCode::SqlExecutionError, message));
        }
        let mut within: Vec<&'v View> = source.within.clone();
        within.push(view);
        let source = Source {
            read: Arc::clone(&source.read),
            catalog: source.catalog,
            facts: source.facts,
            keys: source.keys,
            policies: source.policies,
            with: None,
            is_recursive: is_recursive || source.is_recursive,
            has_ctid: false,
            within,
            binding: source.binding,
        };
        Ok(QueryContext {
            state: self.state,
            session: self.session,
            entropy: self.entropy,
            source: Some(source),
            depends_on_session: AtomicBool::new(false),
            has_keys: AtomicBool::new(false),
            without_key: self.without_key,
            budget: self.budget.clone(),
            views: Arc::clone(&self.views),
            pg_catalog: self.pg_catalog.clone(),
        })
    }

    /// Returns the catalog for PostgreSQL's clients, or None if the statement cannot read tables.
    pub fn pg_catalog(&self) -> Option<&Arc<PgCatalog>> {
        let source = self.source.as_ref()?;
        Some(self.pg_catalog.get_or_init(|| {
            let read = Arc::clone(&source.read);
            Arc::new(PgCatalog::new(read, source.catalog, self.session))
        }))
    }

    /// Returns the views that the statement has named so far.
    pub fn views(&self) -> &PlannedViews {
        &self.views
    }

    /// Returns true if the query contains WITH RECURSIVE, or if it belongs to a view in such a
    /// query.
    fn is_recursive(&self) -> bool {
        self.source
            .as_ref()
            .is_some_and(|source| source.is_recursive)
    }

    fn binding(&self) -> Option<&Binding> {
        self.source.as_ref()?.binding
    }

    /// Returns true if the statement uses a function whose result depends on the session or the
    /// time, or is random.
    pub fn depends_on_session(&self) -> bool {
        self.depends_on_session.load(Ordering::Relaxed)
    }

    /// Returns a placeholder for a function that does not exist. `missing_functions::check` reports
    /// it later, with the types of its arguments. Returns `None` if there is an aggregate or
    /// another kind of function with this name.
    fn missing_function(&self, name: &str) -> Option<Arc<ScalarUDF>> {
        // Do not report these names: if there is no such function, the planner looks for a column.
        let may_be_column = matches!(
            name,
            "user" | "current_user" | "session_user" | "current_catalog"
        );
        let exists = may_be_column
            || matches!(name, "unnest" | "unnest_outer")
            || self.get_aggregate_meta(name).is_some()
            || self.get_window_meta(name).is_some()
            || self.get_higher_order_meta(name).is_some();
        (!exists).then(|| Arc::new(missing_functions::function(name)))
    }

    fn provider(&self, name: &TableReference) -> Result<Arc<dyn TableProvider>> {
        let Some(source) = &self.source else {
            return refuse!(SyntaxError, "cannot use subquery in this expression");
        };
        if let (TableReference::Bare { table }, Some(with)) = (name, source.with)
            && let Some(found) = with.table(table)
        {
            return found;
        }
        let missing = || not_found(&name.to_string(), name.table());
        let own = self.session.temporary_namespace();
        if let (TableReference::Bare { table }, Some(own)) = (name, own)
            && let Some(found) = source.table(own, table).map_err(storage_error)?
        {
            return self.stored(source, name, found);
        }
        if let (TableReference::Bare { table }, Some(own)) = (name, own)
            && let Some(found) = self.sequence(source, own, table)?
        {
            return Ok(found);
        }
        let namespace = match name {
            TableReference::Bare { table } if pg_catalog::is_table(table) => PG_CATALOG,
            TableReference::Bare { table } => return self.find(source, name, table),
            TableReference::Partial { schema, .. } => schema,
            TableReference::Full {
                catalog, schema, ..
            } if &**catalog == ROW_ID => schema,
            TableReference::Full { .. } => return Err(missing()),
        };
        self.provider_in(source, namespace, name)?
            .ok_or_else(missing)
    }

    /// Returns a table, whose name in the statement has no namespace, from the first namespace that
    /// has it.
    fn find(
        &self,
        source: &Source<'_>,
        name: &TableReference,
        table: &str,
    ) -> Result<Arc<dyn TableProvider>> {
        let namespaces = self.namespaces();
        if namespaces.is_empty() {
            return Err(no_table(
                table,
                format!(
                    "relation \"{table}\" does not exist: no namespace is selected; write \
                     namespace.{table}, or run USE first"
                ),
            ));
        }
        for namespace in namespaces {
            if let Some(found) = self.provider_in(source, namespace, name)? {
                return Ok(found);
            }
        }
        Err(not_found(table, table))
    }

    /// Returns the namespaces for names without one, in order. In the query of a view, this is the
    /// namespace that was selected when the view was created.
    fn namespaces(&self) -> Vec<&str> {
        let view = self.source.as_ref().and_then(|source| source.within.last());
        match view {
            Some(view) => view.namespace.as_deref().into_iter().collect(),
            None => self.session.namespaces().collect(),
        }
    }

    /// Returns a table or view in a namespace, or `None` if the namespace does not have it.
    fn provider_in(
        &self,
        source: &Source<'_>,
        namespace: &str,
        name: &TableReference,
    ) -> Result<Option<Arc<dyn TableProvider>>> {
        let own = self.session.temporary_namespace();
        let namespace = temporary::resolve(namespace, own).map_err(|e| boxed(e.into()))?;
        // A view could show the rows of the caller, who has another role than the target.
        let is_system = namespace == SYSTEM_NAMESPACE || pg_catalog::is_schema(namespace);
        if let (true, Some(binding)) = (is_system, source.binding) {
            return binding.refuse();
        }
        if is_system && self.session.is_acting && !source.within.is_empty() {
            let message = "permission denied: EXECUTE AS USER cannot read system tables";
            return Err(external(ErrorCode::PermissionDenied, message));
        }
        if namespace == SYSTEM_NAMESPACE {
            let (name, read, catalog) = (name.table(), &source.read, source.catalog);
            return match system::table(name, read, catalog, source.facts, self.session)? {
                None => system::queues::table(name, read, catalog, source.facts, self.session),
                found => Ok(found),
            };
        }
        if pg_catalog::is_schema(namespace) {
            let Some(catalog) = self.pg_catalog() else {
                return Ok(None);
            };
            return pg_catalog::table(namespace, name.table(), (catalog, &**source.facts));
        }
        let found = source.table(namespace, name.table());
        if let Some(table) = found.map_err(storage_error)? {
            return self.stored(source, name, table).map(Some);
        }
        self.sequence(source, namespace, name.table())
    }

    /// Returns a sequence as a table, or `None` if the namespace does not have it. Views cannot
    /// read sequences.
    fn sequence(
        &self,
        source: &Source<'_>,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Arc<dyn TableProvider>>> {
        let (read, catalog) = (source.read.as_ref(), source.catalog);
        let found = catalog
            .sequence(read, namespace, name)
            .map_err(storage_error)?;
        let found = found.filter(|_| source.within.is_empty());
        if let (Some(_), Some(binding)) = (&found, source.binding) {
            return binding.refuse();
        }
        let row =
            found.map(|found| sequence_row::table(read, catalog, self.session, &found.record));
        row.transpose().map_err(boxed)
    }

    /// Returns a provider for the rows of a stored table or view. `name` is its name in the
    /// statement.
    fn stored(
        &self,
        source: &Source<'_>,
        name: &TableReference,
        Named { table, before }: Named,
    ) -> Result<Arc<dyn TableProvider>> {
        let rows = self.current_rows(source, name, &table)?;
        match before {
            Some(before) => views::as_it_was(rows, &table, &before),
            None => Ok(rows),
        }
    }

    /// Same as [`QueryContext::stored`], with the columns that the table has now. Its keys, indexes
    /// and policies refer to these.
    fn current_rows(
        &self,
        source: &Source<'_>,
        name: &TableReference,
        table: &Arc<Table>,
    ) -> Result<Arc<dyn TableProvider>> {
        let mut extended = match name.catalog() {
            Some(_) => Arc::new(with_row_ids(table)),
            None => Arc::clone(table),
        };
        if source.has_ctid {
            extended = Arc::new(with_ctid(&extended));
        }
        let (read, catalog, select) = (&*source.read, source.catalog, &[Privilege::Select]);
        let filter = || (source.policies)(table.id);
        let access = match source.binding {
            Some(binding) => RowAccess::without_rows(binding.add(extended)),
            None => RowAccess::for_caller(read, catalog, self.session, extended, select, filter)
                .map_err(boxed)?,
        };
        if let Some(view) = &table.view {
            return self.view(table, view);
        }
        let keys = (source.keys)(table).map_err(|e| DataFusionError::External(Box::new(e)))?;
        let key = match self.has_keys.load(Ordering::Relaxed) && self.without_key != Some(table.id)
        {
            true => grouped_keys::of(access.table()),
            false => None,
        };
        let table = StoredTable::new(Arc::clone(&source.read), access, keys);
        let table = table.with_constraints(key);
        Ok(Arc::new(match source.is_recursive {
            true => table.without_flags(),
            false => table,
        }))
    }

    /// Returns true if a view would be invalid without the primary key of a table, because it
    /// groups by this key and uses other columns.
    pub fn needs_key(mut self, view: &Table, table: TableId) -> Result<bool> {
        self.without_key = Some(table);
        let planned = view.view.as_ref().map(|query| self.view(view, query));
        match planned.transpose() {
            Err(error) if messages::is_ungrouped(&error) => Ok(true),
            planned => planned.map(|_| false),
        }
    }

    /// Returns a table with the rows of a view's query.
    fn view(&self, table: &Table, view: &View) -> Result<Arc<dyn TableProvider>> {
        let key = (table.id, self.is_recursive());
        let plan = match self.views.get(&key) {
            Some(plan) => plan,
            None => {
                let query = views::query(view)?;
                let inner = self.of_view(view, recursion::is_used(&query))?;
                let plan = views::plan(&query, &table.columns, &inner)?;
                self.views.insert(key, plan.clone());
                plan
            }
        };
        Ok(Arc::new(ViewTable::new(plan, None)))
    }
}

/// The stored table or view to which a name refers.
struct Named {
    table: Arc<Table>,
    /// Its definition when the view that names it was created, if that is an earlier one.
    before: Option<Arc<Table>>,
}

impl Source<'_> {
    /// Returns the stored table or view with this name.
    fn table(&self, namespace: &str, name: &str) -> storage::Result<Option<Named>> {
        if let Some(view) = self.within.last() {
            return self.of_view(view, namespace, name);
        }
        let found = self.catalog.table(self.read.as_ref(), namespace, name)?;
        Ok(found.map(|found| Named {
            table: found.record,
            before: None,
        }))
    }

    /// Returns the table to which a name in a view's query refers.
    fn of_view(&self, view: &View, namespace: &str, name: &str) -> storage::Result<Option<Named>> {
        let is_meant = |source: &&ViewSource| source.namespace == namespace && source.name == name;
        let Some(meant) = view.sources.iter().find(is_meant) else {
            return Ok(None);
        };
        let (read, id) = (self.read.as_ref(), meant.table_id);
        let Some(found) = self.catalog.table_by_id(read, id)? else {
            return Ok(None);
        };
        let table = found.record;
        if table.schema_version == meant.schema_version {
            let before = None;
            return Ok(Some(Named { table, before }));
        }
        let before = self.catalog.table_version(read, id, meant.schema_version)?;
        Ok(before.map(|before| Named {
            table,
            before: Some(before.record),
        }))
    }
}

fn external(code: ErrorCode, message: impl Into<String>) -> DataFusionError {
    DataFusionError::External(Box::new(Error::new(code, message)))
}

fn no_table(table: &str, message: String) -> DataFusionError {
    boxed(
        Error::new(ErrorCode::TableNotFound, message)
            .of_table(table)
            .into(),
    )
}

/// `table` is `name` without its namespace.
fn not_found(name: &str, table: &str) -> DataFusionError {
    if let Some(message) = unsupported::of_relation(name) {
        return boxed(SqlState::Unsupported.invalid(message).into());
    }
    no_table(table, format!("relation \"{name}\" does not exist"))
}

impl KeyContext for QueryContext<'_> {
    fn show_keys(&self, are_shown: bool) {
        self.has_keys.store(are_shown, Ordering::Relaxed);
    }
}

impl ContextProvider for QueryContext<'_> {
    fn get_table_source(&self, name: TableReference) -> Result<Arc<dyn TableSource>> {
        Ok(provider_as_source(self.provider(&name)?))
    }

    fn get_table_function_source(
        &self,
        name: &str,
        args: Vec<Expr>,
    ) -> Result<Arc<dyn TableSource>> {
        let Some(function) = self.state.table_functions().get(name) else {
            if let Some(function) = self.get_function_meta(name) {
                missing_functions::check(&function, &args, &DFSchema::empty())?;
            }
            return not_impl_err!("function {name} in FROM");
        };
        let given = datafusion::catalog::TableFunctionArgs::new(&args, self.state);
        let rows = function.create_table_provider_with_args(given)?;
        Ok(provider_as_source(postgres::typed_rows(name, &args, rows)))
    }

    fn create_cte_work_table(&self, name: &str, schema: SchemaRef) -> Result<Arc<dyn TableSource>> {
        let fields: Vec<FieldRef> = schema.fields().iter().map(recursion::signed).collect();
        let schema = Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone()));
        let name = name.to_owned();
        Ok(provider_as_source(Arc::new(PreviousRound { name, schema })))
    }

    fn get_expr_planners(&self) -> &[Arc<dyn ExprPlanner>] {
        self.state.expr_planners()
    }

    fn get_relation_planners(&self) -> &[Arc<dyn RelationPlanner>] {
        self.state.relation_planners()
    }

    fn get_type_planner(&self) -> Option<Arc<dyn TypePlanner>> {
        let types = match &self.source {
            Some(source) => Some(UserTypes::new(&source.read, source.catalog)),
            None => self.session.types.cloned(),
        };
        let namespaces = self.namespaces().into_iter();
        let names = TypeNames {
            types,
            namespaces: namespaces.map(str::to_owned).collect(),
            temporary: self.session.temporary_namespace().map(str::to_owned),
            user: self.session.user.to_owned(),
            role: self.session.role,
        };
        Some(match self.binding() {
            Some(binding) => binding.types(names),
            None => Arc::new(names),
        })
    }

    fn get_function_meta(&self, name: &str) -> Option<Arc<ScalarUDF>> {
        if name == "pg_postmaster_start_time"
            && let Some(source) = &self.source
        {
            let started_at = Value::DateTime(source.facts.started_at());
            let function = of_session::constant(name, DataType::DateTime, &started_at);
            return function.ok().map(Arc::new);
        }
        if name == system::cancel::NAME
            && let Some(source) = &self.source
        {
            self.depends_on_session.store(true, Ordering::Relaxed);
            let function = system::cancel::function(source.facts, self.session);
            return Some(Arc::new(function));
        }
        if let Some(function) = session_function(name, self.session, self.entropy) {
            self.depends_on_session.store(true, Ordering::Relaxed);
            return Some(Arc::new(match self.binding() {
                Some(binding) => binding.of_session(function.ok()?),
                None => function.ok()?,
            }));
        }
        if let Some(slot) = self.binding().and_then(|binding| binding.param(name)) {
            return Some(Arc::new(slot));
        }
        if let Some(marker) = parameters::marker(name).or_else(|| marker::function(name)) {
            return Some(Arc::new(marker));
        }
        if let Some(catalog) = self.pg_catalog()
            && let Some(function) = pg_catalog::function(name, catalog)
        {
            self.depends_on_session.store(true, Ordering::Relaxed);
            return Some(Arc::new(function));
        }
        if let Some(function) = paths::function(name) {
            return Some(Arc::new(function));
        }
        if postgres::HIDDEN_ALIASES.contains(&name) {
            return self.missing_function(name);
        }
        if let Some(function) = enums::function(name).or_else(|| arrays::function(name)) {
            return Some(Arc::new(function));
        }
        let theirs = self.state.scalar_functions().get(name).cloned();
        let theirs = theirs.map(interruptible::function);
        let function = match (postgres::function(name, theirs.as_ref()), theirs) {
            (Some(ours), _) => Arc::new(ours),
            (None, Some(theirs)) => theirs,
            (None, None) => return self.missing_function(name),
        };
        if !of_session::is_quick(name) {
            // This fails if the thread must not run long statements. The planner then reports a
            // missing function, but no client sees this error, because the statement runs again on
            // a thread of its own.
            work::long().ok()?;
            if let Some(binding) = self.binding() {
                binding.is_slow.set(true);
            }
        }
        if function.signature().volatility != Volatility::Immutable {
            self.depends_on_session.store(true, Ordering::Relaxed);
        }
        let replaced = bounded::bounded(&function, &self.budget);
        match replaced.or_else(|| lenient::function(&function)) {
            Some(replaced) => Some(Arc::new(replaced)),
            None => Some(function),
        }
    }

    fn get_higher_order_meta(&self, name: &str) -> Option<Arc<HigherOrderUDF>> {
        self.state.higher_order_functions().get(name).cloned()
    }

    fn get_aggregate_meta(&self, name: &str) -> Option<Arc<AggregateUDF>> {
        match name {
            "sum" => Some(Arc::new(checked_sum())),
            "avg" => Some(Arc::new(average())),
            "percentile_cont" => Some(Arc::new(percentile())),
            "every" => self.state.aggregate_functions().get("bool_and").cloned(),
            _ => match variance(name) {
                Some(function) => Some(Arc::new(function)),
                None => {
                    let function = self.state.aggregate_functions().get(name)?;
                    let ours =
                        lenient::aggregate(function).or_else(|| collected::aggregate(function));
                    Some(ours.map_or_else(|| Arc::clone(function), Arc::new))
                }
            },
        }
    }

    fn get_window_meta(&self, name: &str) -> Option<Arc<WindowUDF>> {
        self.state.window_functions().get(name).cloned()
    }

    fn get_variable_type(&self, _variable_names: &[String]) -> Option<ArrowType> {
        None
    }

    fn options(&self) -> &ConfigOptions {
        self.state.config_options()
    }

    fn udf_names(&self) -> Vec<String> {
        names(self.state.scalar_functions())
    }

    fn higher_order_function_names(&self) -> Vec<String> {
        names(self.state.higher_order_functions())
    }

    fn udaf_names(&self) -> Vec<String> {
        names(self.state.aggregate_functions())
    }

    fn udwf_names(&self) -> Vec<String> {
        names(self.state.window_functions())
    }
}

fn names<T>(functions: &HashMap<String, T>) -> Vec<String> {
    let mut names: Vec<String> = functions.keys().cloned().collect();
    names.sort_unstable();
    names
}
