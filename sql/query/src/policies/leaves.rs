//! Compiles the expressions of a policy that contain no subquery.

use std::sync::Arc;

use datafusion::common::Column as ColumnRef;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{Expr as Filter, lit};
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_functions::values::{cast, convert};
use sql_syntax::parse;
use sqlparser::ast::{Expr, UnaryOperator};
use types::ids::TypeId;
use types::schema::Table;
use types::value::{DataType, Value};
use types::{Error, ErrorCode, SqlState};

use crate::corrections::failure::{Phase, refusal};
use crate::definitions::policies::{name_user, named};
use crate::engine::QueryEngine;
use crate::limits::RANGES_MAX;
use crate::select::conditions::{self, Condition};
use crate::tables::keys::bare;
use crate::tables::row_filter::{Compute, PolicySet, RowFilter, Test};
use crate::writes::eval::CompiledExpr;
use crate::writes::expressions::Scope;

/// Compiles the expressions of one policy.
pub struct Leaves<'a> {
    pub engine: &'a QueryEngine,
    pub session: &'a Session<'a>,
    /// The table of the policy.
    pub own: &'a Table,
}

/// A value that is compared with those of a set.
pub struct Operand {
    pub compute: Compute<Value>,
    /// Positions of the columns that it needs.
    pub positions: Vec<usize>,
    pub may_age: bool,
    is_column: bool,
    of: (DataType, Option<TypeId>),
}

impl Leaves<'_> {
    /// Compiles a condition on the rows of `table`, or its opposite.
    pub fn condition(
        &self,
        table: &Arc<Table>,
        text: &str,
        is_negated: bool,
    ) -> Result<Arc<RowFilter>> {
        let (mut expr, positions) = self.parse(table, text)?;
        if is_negated {
            let (op, inner) = (UnaryOperator::Not, Box::new(Expr::Nested(Box::new(expr))));
            expr = Expr::UnaryOp { op, expr: inner };
        }
        let mut filter = RowFilter {
            table: Arc::clone(table),
            test: Test::All(Vec::new()),
            positions,
            implied: Vec::new(),
            may_age: false,
        };
        // Most policies compare columns with the user's name, which needs no DataFusion.
        if let Some(simple) = conditions::conditions(table, &[], &expr, &[]) {
            filter.implied = simple.iter().filter_map(Condition::filter).collect();
            let tests: Vec<_> = simple.into_iter().map(Condition::into_test).collect();
            let holds = move |row: &[Value]| Ok(tests.iter().all(|test| test(row)));
            filter.test = Test::Expr(Arc::new(holds));
            return Ok(Arc::new(filter));
        }
        let compiled = self.compile(table, &expr)?;
        compiled.check_condition("POLICY")?;
        filter.may_age = compiled.depends_on_session();
        let compute = self.without_values(compiled);
        if filter.positions.is_empty() {
            if compute(&[])? != Value::Boolean(true) {
                filter.test = Test::Any(Vec::new());
            }
            return Ok(Arc::new(filter));
        }
        let scope = Scope::table(table)?;
        let planned = self.engine.logical(&scope, &expr, self.session, &[])?.expr;
        let planned = bare(planned, table).map_err(|error| refusal(error, Phase::Planning))?;
        filter.implied = split_conjunction_owned(planned);
        let holds = move |row: &[Value]| Ok(compute(row)? == Value::Boolean(true));
        filter.test = Test::Expr(Arc::new(holds));
        Ok(Arc::new(filter))
    }

    /// Compiles a value of the rows of `table`.
    pub fn value(&self, table: &Table, text: &str) -> Result<Operand> {
        let (expr, positions) = self.parse(table, text)?;
        let compiled = self.compile(table, &expr)?;
        let enum_type = compiled.column().enum_type.as_ref().map(|of| of.id);
        Ok(Operand {
            positions,
            may_age: compiled.depends_on_session(),
            is_column: matches!(expr, Expr::Identifier(_)),
            of: (compiled.data_type(), enum_type),
            compute: self.without_values(compiled),
        })
    }

    fn parse(&self, table: &Table, text: &str) -> Result<(Expr, Vec<usize>)> {
        let (mut expr, positions) = named(table, text)?;
        name_user(&mut expr, self.session.user);
        Ok((expr, positions))
    }

    fn compile(&self, table: &Table, expr: &Expr) -> Result<CompiledExpr> {
        let refuse = |what: &str| {
            let message = format!("not supported: a policy that {what}");
            Err(SqlState::Unsupported.invalid(message).into())
        };
        if parse::calls(expr, &["current_setting"]) {
            return refuse(
                "calls current_setting, because users can change their settings; use \
                 current_user or auth.jwt()",
            );
        }
        let compiled = self.engine.compile(table, expr, self.session, &[])?;
        if compiled.is_volatile() {
            return refuse("calls a volatile function, such as random; use now() for the time");
        }
        if compiled.has_relative_time() {
            return refuse("contains a literal such as 'today'; use CURRENT_DATE or now()");
        }
        Ok(compiled)
    }

    /// Returns a function that evaluates an expression. Its errors contain no values, because it
    /// also runs on hidden rows.
    fn without_values(&self, compiled: CompiledExpr) -> Compute<Value> {
        let table = self.own.qualified_name();
        Arc::new(move |row: &[Value]| {
            compiled.eval_row(row).map_err(|error| {
                let is_limit = matches!(error.state, SqlState::OutOfMemory | SqlState::Cancelled);
                if is_limit || error.retryable() || error.code == ErrorCode::DeadlineExceeded {
                    return error;
                }
                let message = format!("a policy of table {table} has failed for a row");
                error.state.error(error.code, message)
            })
        })
    }
}

impl Operand {
    /// Checks that equal values of both operands have the same key in a set.
    pub fn check_comparable(&self, other: &Operand) -> Result<(), Error> {
        let (left, right) = (self.of.0, other.of.0);
        let are_numerics = matches!((left, right), (DataType::Numeric(_), DataType::Numeric(_)));
        if self.of == other.of || are_numerics || (left.is_whole() && right.is_whole()) {
            return Ok(());
        }
        Err(SqlState::UndefinedFunction.invalid(format!(
            "operator does not exist: {} = {}; in a policy, cast one side of the comparison with \
             a subquery",
            left.name().postgres,
            right.name().postgres
        )))
    }

    /// Returns the filter `column IN (…)` with the values at position `at` of a small set, if the
    /// operand is a column whose keys can be found by it.
    pub fn in_list(&self, table: &Table, set: &PolicySet, at: usize) -> Result<Option<Filter>> {
        let column = self.positions.first().map(|at| &table.columns[*at]);
        let Some(column) = column.filter(|_| self.is_column && set.members.len() <= RANGES_MAX)
        else {
            return Ok(None);
        };
        let of = column.data_type;
        if !of.is_whole() && !matches!(of, DataType::Text | DataType::Uuid) {
            return Ok(None);
        }
        let mut list = Vec::with_capacity(set.members.len());
        for member in set.members.values() {
            // A number that does not fit into the column matches no row.
            if let Ok(value) = cast::cast(set.values[at](&member.values)?, of) {
                let value = convert::to_scalar(of, &value);
                list.push(lit(value.map_err(|e| refusal(e, Phase::Planning))?));
            }
        }
        let column = Filter::Column(ColumnRef::new_unqualified(&column.name));
        Ok(Some(column.in_list(list, false)))
    }
}
