//! Plans expressions over the columns of tables.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::arrow::datatypes::FieldRef;
use datafusion::common::{DFSchema, TableReference};
use datafusion::execution::SessionState;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::sql::planner::PlannerContext;
use sql_catalog::answer::ExactType;
use sql_catalog::session::{Entropy, Param, Session};
use sql_catalog::work;
use sql_functions::expr_types::ExprTypes;
use sql_functions::time_zone;
use sql_functions::values::composites::Shape;
use sql_functions::values::{convert, domains};
use sql_syntax::visitors::visit_expressions_mut;
use sql_syntax::{names, parse};
use sqlparser::ast;
use types::schema::Table;
use types::user_type::Domain;
use types::value::DataType;
use types::{Error, Result};

use crate::context::QueryContext;
use crate::corrections::failure::{Phase, refusal};
use crate::corrections::relations::sql_planner;
use crate::corrections::rewrite::domains::Constraint;
use crate::corrections::rewrite::{
    self, conversion, guard, implicit_times, records, relative_times,
};
use crate::corrections::syntax::whole_rows::EXCLUDED;
use crate::corrections::syntax::{copies, idioms, params};
use crate::guards::{expansion, results};
use crate::select::exact_types;
use crate::tables::stored_rows;

/// Plans the expressions of a statement.
#[derive(Clone, Copy)]
pub struct ExprPlanner<'a> {
    pub state: &'a SessionState,
    pub entropy: &'a Arc<dyn Entropy>,
    pub session: &'a Session<'a>,
}

impl ExprPlanner<'_> {
    /// Plans an expression, converts its operands to common types and evaluates its constant parts.
    pub fn plan(&self, scope: &Scope, expr: &ast::Expr, params: &[Param]) -> Result<Logical> {
        work::step(work::COMPILE_STEPS + copies::count_parts(expr))?;
        let mut bound = params::bind(expr, params)?;
        idioms::translate(&mut bound)?;
        let context = QueryContext::new(self.state, self.session, self.entropy, None);
        let plan = || -> datafusion::common::Result<(Expr, bool, Option<ExactType>)> {
            let planner = sql_planner(&context);
            let expr = planner.sql_to_expr(bound, &scope.schema, &mut PlannerContext::new())?;
            let expr = relative_times::resolved(expr, &scope.schema, self.session.now)?;
            let is_relative = expr.transformed;
            let compile = |domain: &Domain| self.constraints(domain);
            let expr = rewrite::expr(expr.data, &scope.schema, &compile)?;
            expansion::check_copied([&expr])?;
            // A constant no longer shows which function has made it.
            let exact = exact_types::of_expr(&expr, &scope.schema);
            let simplify = SimplifyContext::builder()
                .with_schema(Arc::new(scope.schema.clone()))
                .with_config_options(Arc::clone(self.state.config_options()))
                .build();
            let simplifier = ExprSimplifier::new(simplify);
            let expr = simplifier.coerce(expr, &scope.schema)?;
            let expr = implicit_times::expr(expr, &scope.schema)?;
            let expr = records::expr(simplifier.simplify(expr)?, &scope.schema)?;
            Ok((expr, is_relative, exact))
        };
        let (expr, is_relative, exact) = plan().map_err(|error| refusal(error, Phase::Planning))?;
        let shows_instant = conversion::shows_instant(&expr, &scope.schema);
        Ok(Logical {
            uses_zone: !time_zone::is_utc() && conversion::takes_instant(&expr, &scope.schema),
            shows_instant: shows_instant.map_err(|error| refusal(error, Phase::Planning))?,
            expr,
            exact,
            has_relative_time: is_relative,
            depends_on_session: is_relative || context.depends_on_session(),
        })
    }

    /// Compiles the constraints of a domain, for casts to it. The caller must evaluate them in the
    /// time zone UTC.
    pub fn constraints(&self, domain: &Domain) -> Result<Vec<Constraint>> {
        let scope = Scope::domain(domain)?;
        let compile = |(condition, violation): (String, Error)| -> Result<Constraint> {
            let planned = self.plan(&scope, &parse::expression(&condition)?, &[])?;
            let condition = physical(self.state, planned.expr, &scope.schema);
            let condition = condition.map_err(|error| refusal(error, Phase::Planning))?;
            Ok(Constraint {
                condition,
                violation,
            })
        };
        let constraints = domains::constraints(domain).into_iter();
        time_zone::in_utc(|| constraints.map(compile).collect())
    }

    /// Plans an expression from the definition of an index, and returns it with its type. Returns
    /// `None` if queries cannot use the index. There are two reasons: only earlier versions of the
    /// server accepted the expression, or its values depend on the time zone of the session, while
    /// the index contains those for UTC. A type without a namespace is looked up only in the
    /// namespace of the table.
    pub fn plan_text(&self, table: &Table, text: &str) -> Result<Option<(Expr, DataType)>> {
        let scope = Scope::table(table)?;
        let session = self.session.within(&table.namespace);
        let planner = ExprPlanner {
            session: &session,
            ..*self
        };
        let expr = parse::expression(text)?;
        let planned = time_zone::in_utc(|| planner.plan(&scope, &expr, &[]))?;
        let depends_on_zone =
            !time_zone::is_utc() && conversion::takes_instant(&planned.expr, &scope.schema);
        if planned.shows_instant || depends_on_zone {
            return Ok(None);
        }
        let data_type = scope.type_of(&planned.expr);
        let data_type = data_type.map_err(|error| refusal(error, Phase::Planning))?;
        Ok(Some((planned.expr, data_type)))
    }
}

/// Compiles a planned expression over the columns of `schema`.
pub fn physical(
    state: &SessionState,
    expr: Expr,
    schema: &DFSchema,
) -> datafusion::common::Result<Arc<dyn PhysicalExpr>> {
    let expr = results::check(guard::value(expr, schema)?.data, schema)?;
    state.create_physical_expr(expr, schema)
}

/// An expression that was planned but not compiled.
pub struct Logical {
    /// The DataFusion expression.
    pub expr: Expr,
    /// See [`sql_catalog::answer::ResultColumn::exact`].
    pub exact: Option<ExactType>,
    /// True if the value depends on the session or the time, or is random.
    pub depends_on_session: bool,
    /// True if it contains a literal such as `'today'`.
    pub has_relative_time: bool,
    /// True if the expression converts a DATETIME to text.
    pub shows_instant: bool,
    /// True if it was planned in another time zone than UTC, and can depend on that zone.
    pub uses_zone: bool,
}

/// The columns that an expression can use.
pub struct Scope {
    /// Names and types of the columns.
    pub schema: DFSchema,
    /// The SQL types of the columns.
    pub types: Vec<DataType>,
}

impl Scope {
    /// Returns a scope without columns.
    pub fn empty() -> Scope {
        Scope {
            schema: DFSchema::empty(),
            types: Vec::new(),
        }
    }

    /// Returns a scope with the columns of a table.
    pub fn table(table: &Table) -> Result<Scope> {
        Scope::new(table, stored_fields(table, None))
    }

    /// Returns a scope with the columns of a table that may have an alias.
    pub fn aliased(table: &Table, alias: Option<&str>) -> Result<Scope> {
        Scope::new(table, table_fields(table, alias))
    }

    /// Returns a scope with the columns of the stored row, followed by those of the row proposed
    /// for insertion.
    pub fn upsert(table: &Table, alias: Option<&str>) -> Result<Scope> {
        let mut fields = table_fields(table, alias);
        for column in &table.columns {
            // Give these columns special names without a qualifier. A name without a qualifier in
            // the statement then refers to the stored row, as in SQLite. PostgreSQL refuses it.
            let field = convert::column_field(column, false).with_nullable(true);
            fields.push((None, Arc::new(field.with_name(excluded(&column.name)))));
        }
        Scope::new(table, fields)
    }

    /// Returns a scope with the columns of a trigger's row `new`, followed by those of `old`. All
    /// of them can be NULL, because triggers run before NOT NULL is checked.
    pub fn trigger(table: &Table) -> Result<Scope> {
        let fields = ["new", "old"].into_iter();
        let fields = fields.flat_map(|row| stored_fields(table, Some(row)));
        let nullable = |(row, field): (Option<TableReference>, FieldRef)| {
            (row, Arc::new(field.as_ref().clone().with_nullable(true)))
        };
        Scope::new(table, fields.map(nullable).collect())
    }

    /// Returns a scope whose only column is a value of the domain.
    pub fn domain(domain: &Domain) -> Result<Scope> {
        let value = Arc::new(Shape::base_of(domain)?.field(&domain.value.name));
        let schema = DFSchema::new_with_metadata(vec![(None, value)], HashMap::new());
        let schema = schema.map_err(|error| refusal(error, Phase::Planning))?;
        Ok(Scope::joined(schema, vec![domain.value.data_type]))
    }

    /// Returns a scope with the columns of several relations.
    pub fn joined(schema: DFSchema, types: Vec<DataType>) -> Scope {
        Scope { schema, types }
    }

    /// Returns the type of an expression over these columns.
    pub fn type_of(&self, expr: &Expr) -> datafusion::common::Result<DataType> {
        let field = expr.field(&self.schema)?;
        Ok(convert::data_type(&field))
    }

    fn new(table: &Table, fields: Vec<(Option<TableReference>, FieldRef)>) -> Result<Scope> {
        let schema = DFSchema::new_with_metadata(fields, HashMap::new())
            .map_err(|error| refusal(error, Phase::Planning))?;
        let types = table.columns.iter().map(|column| column.data_type).cycle();
        let count = schema.fields().len();
        Ok(Scope {
            schema,
            types: types.take(count).collect(),
        })
    }
}

fn table_fields(table: &Table, alias: Option<&str>) -> Vec<(Option<TableReference>, FieldRef)> {
    let qualifier = match alias {
        Some(alias) => TableReference::bare(alias),
        None => TableReference::partial(table.namespace.as_str(), table.name.as_str()),
    };
    let schema = stored_rows::schema_of(table);
    schema
        .fields()
        .iter()
        .map(|f| (Some(qualifier.clone()), Arc::clone(f)))
        .collect()
}

/// Same as [`table_fields`], for stored expressions. A VARCHAR is a TEXT in these, because indexes
/// have their values.
fn stored_fields(table: &Table, alias: Option<&str>) -> Vec<(Option<TableReference>, FieldRef)> {
    let mut fields = table_fields(table, alias);
    for ((_, field), column) in fields.iter_mut().zip(&table.columns) {
        if convert::is_varchar(field) {
            let in_key = table.primary_key.contains(&column.id);
            *field = Arc::new(convert::column_field(column, in_key));
        }
    }
    fields
}

fn excluded(column: &str) -> String {
    format!("{EXCLUDED}.{column}")
}

/// Replaces `excluded.c` with the name of the column in [`Scope::upsert`].
pub fn rename_excluded(expr: &mut ast::Expr) {
    let _: ControlFlow<()> = visit_expressions_mut(expr, |expr| {
        if let ast::Expr::CompoundIdentifier(parts) = expr
            && let [table, column] = parts.as_slice()
            && names::fold(table) == EXCLUDED
        {
            let name = excluded(&names::fold(column));
            *expr = ast::Expr::Identifier(ast::Ident::with_quote('"', name));
        }
        ControlFlow::Continue(())
    });
}
