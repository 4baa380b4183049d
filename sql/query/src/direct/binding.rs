//! The state of the binder while it plans a query for all users and values.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::{Result, not_impl_err};
use datafusion::logical_expr::ScalarUDF;
use datafusion::logical_expr::planner::TypePlanner;
use sql_functions::of_session;
use sql_functions::values::composites::has_row_type;
use sql_functions::values::type_names::TypeNames;
use sqlparser::ast::DataType as SqlType;
use types::schema::Table;

use crate::corrections::rewrite::slots::{Kind, Origin, Slot};
use crate::corrections::syntax::params::{CAST_SLOT, SLOT};

/// The inputs and the findings of the binder.
#[derive(Default)]
pub struct Binding {
    /// The kind of each parameter.
    pub kinds: Vec<Kind>,
    /// The tables and views that the query names. Each execution checks the rights for them.
    pub tables: RefCell<Vec<Arc<Table>>>,
    /// True if the query calls a function that must not run on a thread that requests share.
    pub is_slow: Cell<bool>,
    /// True if the plan would depend on the user. Some passes ignore errors, so this remembers it.
    is_personal: Arc<AtomicBool>,
}

impl Binding {
    /// Creates the state for parameters of these kinds.
    pub fn new(kinds: Vec<Kind>) -> Binding {
        Binding {
            kinds,
            ..Binding::default()
        }
    }

    /// Returns true if the query has named something that depends on the user.
    pub fn is_personal(&self) -> bool {
        self.is_personal.load(Ordering::Relaxed)
    }

    /// Notes that the query names a table or view, and returns its definition.
    pub fn add(&self, table: Arc<Table>) -> Arc<Table> {
        let mut tables = self.tables.borrow_mut();
        let is_same = |of: &&Arc<Table>| of.id == table.id && of.columns == table.columns;
        if let Some(known) = tables.iter().find(is_same) {
            return Arc::clone(known);
        }
        tables.push(Arc::clone(&table));
        table
    }

    /// Notes that the query names something that depends on the user, and returns an error.
    pub fn refuse<T>(&self) -> Result<T> {
        self.is_personal.store(true, Ordering::Relaxed);
        not_impl_err!("keeping this query")
    }

    /// Returns the slot for a function of the session, or the function itself if it is not constant
    /// within a statement.
    pub fn of_session(&self, function: ScalarUDF) -> ScalarUDF {
        match of_session::constant_of(&function) {
            Some((field, _)) => Slot::function(function.name(), Origin::Session, field),
            None => function,
        }
    }

    /// Returns the slot of a parameter, if there is one with this name.
    pub fn param(&self, name: &str) -> Option<ScalarUDF> {
        let of_cast = name.strip_prefix(CAST_SLOT);
        let at: usize = of_cast.or(name.strip_prefix(SLOT))?.parse().ok()?;
        let kind = *self.kinds.get(at)?;
        Some(Slot::of_param(name, at, kind, of_cast.is_some()))
    }

    /// Returns the names of types, without those of rows. Not every user sees those of tables.
    pub fn types(&self, names: TypeNames) -> Arc<dyn TypePlanner> {
        Arc::new(CommonTypes(names, Arc::clone(&self.is_personal)))
    }
}

#[derive(Debug)]
struct CommonTypes(TypeNames, Arc<AtomicBool>);

impl TypePlanner for CommonTypes {
    fn plan_type_field(&self, name: &SqlType) -> Result<Option<FieldRef>> {
        let field = self.0.plan_type_field(name)?;
        if field
            .as_ref()
            .is_some_and(|of| has_row_type(of.data_type()))
        {
            self.1.store(true, Ordering::Relaxed);
        }
        Ok(field)
    }
}
