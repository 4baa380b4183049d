//! Evaluates expressions over the rows of one table: UPDATE SET, WHERE, RETURNING and route
//! filters.

use std::collections::HashMap;
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::{DataType as ArrowType, Schema, SchemaRef};
use datafusion::common::DFSchema;
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::PhysicalExpr;
use sql_catalog::answer::ResultColumn;
use sql_catalog::session::{Param, Session};
use sql_catalog::work;
use sql_functions::expr_types::ExprTypes;
use sql_functions::numbers::arithmetic;
use sql_functions::time_zone::{self, TimeZone};
use sql_functions::values::{convert, domains, lists, wire_types};
use sql_syntax::parse;
use sqlparser::ast;
use types::schema::{Column, Table};
use types::user_type::Domain;
use types::value::{DataType, Value};
use types::{Error, Result, SqlState};

use super::expressions::{ExprPlanner, Logical, Scope, physical, rename_excluded};
use crate::corrections::failure::{Phase, refusal};
use crate::corrections::rewrite::whole_literals;
use crate::corrections::syntax::whole_rows::{self, EXCLUDED};
use crate::corrections::syntax::{literal, result_names};
use crate::engine::{QueryEngine, column_of};
use crate::guards::constants;
use crate::select::conditions;

/// An expression that was checked against the columns of a table.
#[derive(Clone, Debug)]
pub struct CompiledExpr {
    code: Code,
    /// The type of the values, and the name of a result column with them.
    column: ResultColumn,
    /// True if the type is BOOLEAN or the expression is NULL.
    is_condition: bool,
    depends_on_session: bool,
    has_relative_time: bool,
    shows_instant: bool,
    uses_zone: bool,
    is_volatile: bool,
}

/// A compiled expression. Those that most UPDATEs contain do not need DataFusion.
#[derive(Clone, Debug)]
enum Code {
    Literal(Value),
    /// Position of a column in the row.
    Column(usize),
    Calculation(Calculation),
    Physical(Physical),
}

/// `column + number`, `column - number` or `column * number`, for integers.
#[derive(Clone, Copy, Debug)]
struct Calculation {
    /// Position of the column in the row.
    column: usize,
    operator: fn(i64, i64) -> Option<i64>,
    number: i64,
}

/// An expression that DataFusion evaluates.
#[derive(Clone, Debug)]
struct Physical {
    expr: Arc<dyn PhysicalExpr>,
    /// Size of the constants that the expression may copy for each row, in bytes.
    constant_bytes: usize,
    /// Number of operators and functions. Each may read all inputs.
    operations: usize,
    /// Position in the row and type of each column that the expression uses.
    inputs: Vec<(usize, DataType)>,
    schema: SchemaRef,
    /// True if the expression was compiled for the time zone UTC. It is then evaluated in UTC too,
    /// whatever the time zone of the session is, because all sessions share the compiled
    /// expressions of a table's definition.
    is_in_utc: bool,
}

impl CompiledExpr {
    /// Evaluates the expression for each row. A row has one value per column, in the table's order.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if the expression fails for one of the rows, such as `1 / 0`.
    pub fn eval(&self, rows: &[Vec<Value>]) -> Result<Vec<Value>> {
        let rows: Vec<&[Value]> = rows.iter().map(Vec::as_slice).collect();
        self.eval_slices(&rows)
    }

    /// Evaluates the expression for one row; see [`CompiledExpr::eval`].
    pub fn eval_row(&self, row: &[Value]) -> Result<Value> {
        Ok(self.eval_slices(&[row])?.pop().unwrap_or(Value::Null))
    }

    /// Returns true if the expression is true for the row, and false if it is false or NULL; see
    /// [`CompiledExpr::eval`].
    pub fn matches(&self, row: &[Value]) -> Result<bool> {
        Ok(self.eval_row(row)? == Value::Boolean(true))
    }

    /// Returns an expression whose value is already in the row, at position `at`. Its type is not
    /// known.
    pub fn stored_at(at: usize) -> CompiledExpr {
        CompiledExpr {
            code: Code::Column(at),
            column: ResultColumn::new("", DataType::Text),
            is_condition: true,
            depends_on_session: false,
            has_relative_time: false,
            shows_instant: false,
            uses_zone: false,
            is_volatile: false,
        }
    }

    /// Returns an expression with a constant value.
    pub(super) fn of_value(value: Value) -> CompiledExpr {
        let data_type = value.data_type().unwrap_or(DataType::Text);
        CompiledExpr {
            is_condition: value.is_null() || data_type == DataType::Boolean,
            code: Code::Literal(value),
            ..CompiledExpr::stored_at(0).with_type(data_type)
        }
    }

    /// Gives the result of [`CompiledExpr::stored_at`] a type.
    #[must_use]
    pub(super) fn with_type(mut self, data_type: DataType) -> CompiledExpr {
        self.column.data_type = data_type;
        self.is_condition = data_type == DataType::Boolean;
        self
    }

    /// Returns the type of the values.
    pub fn data_type(&self) -> DataType {
        self.column.data_type
    }

    /// Returns the column of a result with this expression.
    pub fn column(&self) -> &ResultColumn {
        &self.column
    }

    /// Checks that the expression can be used as a condition.
    ///
    /// # Errors
    /// `INVALID_SQL` if the expression is not boolean. The message names the `clause` that contains
    /// it, such as WHERE.
    pub fn check_condition(&self, clause: &str) -> Result<()> {
        if self.is_condition {
            return Ok(());
        }
        Err(SqlState::TypeMismatch.invalid(format!(
            "argument of {clause} must be type boolean, not type {}",
            self.column.data_type.name().postgres
        )))
    }

    /// Returns the size of the constants that may be part of each result, in bytes.
    pub fn constant_bytes(&self) -> usize {
        match &self.code {
            Code::Literal(value) => value.text_bytes(),
            Code::Column(_) | Code::Calculation(_) => 0,
            Code::Physical(physical) => physical.constant_bytes,
        }
    }

    /// Returns the name of a result column with this expression.
    pub fn name(&self) -> &str {
        &self.column.name
    }

    /// Names the result column after `written`, the expression before it was rewritten.
    #[must_use]
    pub(super) fn named_after(mut self, written: &ast::Expr) -> CompiledExpr {
        self.column.name = result_names::of_expr(written);
        self
    }

    /// Returns true if the value depends on the session or the time, or is random. Such an
    /// expression must not be stored for later use.
    pub fn depends_on_session(&self) -> bool {
        self.depends_on_session
    }

    /// Returns true if the expression contains a literal such as `'today'`.
    pub fn has_relative_time(&self) -> bool {
        self.has_relative_time
    }

    /// Returns true if the expression converts a DATETIME to text. As in PostgreSQL, an index
    /// cannot contain such an expression, because the text depends on the time zone of the session.
    /// Earlier versions of the server accepted such indexes, but converted the DATETIME to another
    /// text.
    pub fn shows_instant(&self) -> bool {
        self.shows_instant
    }

    /// Returns true if the expression was compiled in another time zone than UTC, and can depend
    /// on that zone.
    pub fn uses_zone(&self) -> bool {
        self.uses_zone
    }

    /// Returns true if each evaluation can return a different value, as `random()` does.
    pub fn is_volatile(&self) -> bool {
        self.is_volatile
    }

    /// Same as [`CompiledExpr::eval`], for borrowed rows.
    pub fn eval_slices(&self, rows: &[&[Value]]) -> Result<Vec<Value>> {
        work::allocate(self.constant_bytes().saturating_mul(rows.len()))?;
        match &self.code {
            Code::Literal(value) => Ok(vec![value.clone(); rows.len()]),
            Code::Column(at) => Ok(rows
                .iter()
                .map(|row| row.get(*at).cloned().unwrap_or(Value::Null))
                .collect()),
            Code::Calculation(calculation) => {
                work::step(rows.len())?;
                let rows = rows.iter();
                rows.map(|row| calculation.eval(row, self.column.data_type))
                    .collect()
            }
            Code::Physical(physical) => {
                work::step(rows.len() + physical.operations)?;
                work::step_over(physical.read_bytes(rows))?;
                physical
                    .eval(rows, self.column.data_type)
                    .map_err(|error| refusal(error, Phase::Running))
            }
        }
    }
}

impl Calculation {
    /// Returns the result for one row, which has the type `data_type`: INT or BIGINT.
    ///
    /// # Errors
    /// `SQL_EXECUTION_ERROR` if the result is out of range.
    fn eval(&self, row: &[Value], data_type: DataType) -> Result<Value> {
        let value = match row.get(self.column) {
            Some(Value::SmallInt(value)) => i64::from(*value),
            Some(Value::Int(value)) => i64::from(*value),
            Some(Value::BigInt(value)) => *value,
            // An integer column has no other values than integers and NULL.
            _ => return Ok(Value::Null),
        };
        let result = (self.operator)(value, self.number);
        let result = match data_type {
            DataType::Int => result.and_then(|wide| i32::try_from(wide).ok().map(Value::Int)),
            _ => result.map(Value::BigInt),
        };
        result.ok_or_else(|| arithmetic::out_of_range(data_type.name().postgres))
    }
}

/// Returns the number of operators and functions in an expression.
pub fn operations(expr: &Arc<dyn PhysicalExpr>) -> usize {
    let parts = expr.children();
    usize::from(!parts.is_empty()) + parts.into_iter().map(operations).sum::<usize>()
}

impl Physical {
    /// Returns the number of bytes that the operations may read in these rows.
    fn read_bytes(&self, rows: &[&[Value]]) -> usize {
        let of_column = |at: usize| rows.iter().filter_map(move |row| row.get(at));
        let values = self.inputs.iter().flat_map(|(at, _)| of_column(*at));
        let bytes: usize = values.map(Value::text_bytes).sum();
        bytes.saturating_mul(self.operations)
    }

    fn eval(
        &self,
        rows: &[&[Value]],
        data_type: DataType,
    ) -> datafusion::common::Result<Vec<Value>> {
        let arrays: datafusion::common::Result<Vec<ArrayRef>> = self
            .inputs
            .iter()
            .zip(self.schema.fields())
            .map(|((at, data_type), field)| {
                let values = rows.iter().map(|row| row.get(*at).unwrap_or(&Value::Null));
                lists::with_enum_values(convert::to_array(*data_type, values)?, field)
            })
            .collect();
        let _utc = (self.is_in_utc && !time_zone::is_utc()).then(|| TimeZone::UTC.enter());
        let options = RecordBatchOptions::new().with_row_count(Some(rows.len()));
        let schema = Arc::clone(&self.schema);
        let batch = RecordBatch::try_new_with_options(schema, arrays?, &options)?;
        let array = self.expr.evaluate(&batch)?.into_array(rows.len())?;
        convert::to_values(&array, data_type)
    }
}

impl QueryEngine {
    /// Compiles an expression over the columns of a table.
    ///
    /// # Errors
    /// `INVALID_SQL` if a name does not exist or the types do not match. `INVALID_PARAMETER` if a
    /// parameter is missing.
    pub fn compile(
        &self,
        table: &Table,
        expr: &ast::Expr,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<CompiledExpr> {
        match compile_simple(table, expr, params)? {
            Some(compiled) => Ok(compiled),
            None => self.compile_in(&Scope::table(table)?, expr, session, params),
        }
    }

    /// Compiles an expression of RETURNING, like [`QueryEngine::compile`]. The table's name, or its
    /// alias, stands for the whole row.
    pub fn compile_returned(
        &self,
        (table, alias): (&Table, Option<&str>),
        expr: &ast::Expr,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<CompiledExpr> {
        if let Some(compiled) = compile_simple(table, expr, params)? {
            return Ok(compiled);
        }
        let scope = Scope::aliased(table, alias)?;
        self.compile_with_rows(&scope, None, expr, session, params)
    }

    /// Same as [`QueryEngine::compile_in`], but the names of the tables and `other_row` stand for
    /// whole rows.
    pub(super) fn compile_with_rows(
        &self,
        scope: &Scope,
        other_row: Option<&str>,
        expr: &ast::Expr,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<CompiledExpr> {
        let mut replaced = expr.clone();
        whole_rows::replace_names_in(&mut replaced, &scope.schema, other_row);
        Ok(self
            .compile_in(scope, &replaced, session, params)?
            .named_after(expr))
    }

    /// Compiles an expression of ON CONFLICT DO UPDATE, like [`QueryEngine::compile`]. Its rows
    /// have the values of the stored row, followed by those of the row proposed for insertion,
    /// which SQL calls `excluded`.
    pub fn compile_upsert(
        &self,
        (table, alias): (&Table, Option<&str>),
        expr: &ast::Expr,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<CompiledExpr> {
        // Do this first, because the table itself can have the name `excluded`.
        let mut renamed = expr.clone();
        rename_excluded(&mut renamed);
        match compile_simple(table, &renamed, params)? {
            Some(compiled) => Ok(compiled),
            None => {
                let scope = Scope::upsert(table, alias)?;
                self.compile_with_rows(&scope, Some(EXCLUDED), &renamed, session, params)
            }
        }
    }

    /// Compiles the constraints of a domain. Returns each condition with the error for values that
    /// violate it. A condition is evaluated over rows that contain only the value.
    ///
    /// # Errors
    /// `INVALID_SQL` if a condition is invalid.
    pub fn compile_domain(
        &self,
        domain: &Domain,
        session: &Session<'_>,
    ) -> Result<Vec<(CompiledExpr, Error)>> {
        let scope = Scope::domain(domain)?;
        let compile = |(condition, violation): (String, Error)| -> Result<(CompiledExpr, Error)> {
            let condition = parse::expression(&condition)?;
            let condition = self.compile_in(&scope, &condition, session, &[])?;
            Ok((condition, violation))
        };
        domains::constraints(domain)
            .into_iter()
            .map(compile)
            .collect()
    }

    /// Same as [`QueryEngine::compile`], but over the columns of any scope.
    pub fn compile_in(
        &self,
        scope: &Scope,
        expr: &ast::Expr,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<CompiledExpr> {
        let logical = self.logical(scope, expr, session, params)?;
        let compiled = self.physical(scope, &logical.expr);
        let mut compiled = compiled.map_err(|error| refusal(error, Phase::Planning))?;
        compiled.column.name = result_names::of_expr(expr);
        compiled.column.exact = logical.exact;
        compiled.depends_on_session = logical.depends_on_session;
        compiled.has_relative_time = logical.has_relative_time;
        compiled.shows_instant = logical.shows_instant;
        compiled.uses_zone = logical.uses_zone;
        compiled.is_volatile = logical.expr.is_volatile();
        Ok(compiled)
    }

    /// Plans an expression over the columns of `scope`; see [`ExprPlanner::plan`].
    pub fn logical(
        &self,
        scope: &Scope,
        expr: &ast::Expr,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Logical> {
        self.expr_planner(session).plan(scope, expr, params)
    }

    /// Returns a planner for the expressions of a statement.
    pub fn expr_planner<'a>(&'a self, session: &'a Session<'a>) -> ExprPlanner<'a> {
        ExprPlanner {
            state: &self.state,
            entropy: &self.entropy,
            session,
        }
    }

    /// Compiles a planned expression. At evaluation, DataFusion receives only the columns that the
    /// expression uses.
    pub(super) fn physical(
        &self,
        scope: &Scope,
        expr: &Expr,
    ) -> datafusion::common::Result<CompiledExpr> {
        let field = expr.field(&scope.schema)?;
        let mut used = Vec::new();
        for column in expr.column_refs() {
            used.push(scope.schema.index_of_column(column)?);
        }
        used.sort_unstable();
        used.dedup();
        let fields = used
            .iter()
            .map(|at| {
                let (qualifier, field) = scope.schema.qualified_field(*at);
                (qualifier.cloned(), Arc::clone(field))
            })
            .collect();
        let schema = DFSchema::new_with_metadata(fields, HashMap::new())?;
        let physical = physical(&self.state, expr.clone(), &schema)?;
        Ok(CompiledExpr {
            code: Code::Physical(Physical {
                constant_bytes: constants::copied(&physical),
                operations: operations(&physical),
                expr: physical,
                inputs: used.iter().map(|at| (*at, scope.types[*at])).collect(),
                schema: Arc::new(nullable(schema.as_arrow())),
                is_in_utc: time_zone::is_utc(),
            }),
            column: ResultColumn {
                flags: Vec::new(),
                ..column_of(&field)
            },
            is_condition: matches!(field.data_type(), ArrowType::Boolean | ArrowType::Null),
            depends_on_session: false,
            has_relative_time: false,
            shows_instant: false,
            uses_zone: false,
            is_volatile: false,
        })
    }

    /// Compiles an expression without columns, like [`QueryEngine::compile`].
    pub fn compile_constant(
        &self,
        expr: &ast::Expr,
        session: &Session<'_>,
    ) -> Result<CompiledExpr> {
        self.compile_in(&Scope::empty(), expr, session, &[])
    }

    /// Evaluates an expression without columns. A literal with a decimal point or an exponent is a
    /// DECIMAL or NUMERIC with all its digits.
    ///
    /// # Errors
    /// The errors of [`QueryEngine::compile`] and [`CompiledExpr::eval`].
    pub fn constant(
        &self,
        expr: &ast::Expr,
        session: &Session<'_>,
        params: &[Param],
    ) -> Result<Value> {
        if let Some(value) = literal::value(expr, params)? {
            // Check the memory, because a row may contain the same large parameter many times.
            work::step(0)?;
            return Ok(value);
        }
        if let Some(name) = literal::function_name(expr)
            && let Some(value) =
                sql_functions::of_session::session_value(&name, session, &self.entropy)
        {
            return Ok(value);
        }
        self.compile_in(&Scope::empty(), expr, session, params)?
            .eval_row(&[])
    }
}

/// Compiles a literal, a parameter or a column of the table without DataFusion. Returns None for
/// any other expression.
fn compile_simple(
    table: &Table,
    expr: &ast::Expr,
    params: &[Param],
) -> Result<Option<CompiledExpr>> {
    let mut stored = None;
    let (code, data_type, pg_type, is_null) = if let Some(value) = literal::value(expr, params)? {
        let value = whole_literals::typed_value(value);
        let is_null = value.is_null();
        let data_type = value.data_type().unwrap_or(DataType::Text);
        let pg_type = wire_types::of_type(data_type);
        (Code::Literal(value), data_type, pg_type, is_null)
    } else if let Some(column) = conditions::column(table, &[table.name.as_str().into()], expr)
        && let Some(at) = table.columns.iter().position(|c| c.id == column.id)
    {
        stored = Some(column);
        let pg_type = wire_types::of_column(column);
        (Code::Column(at), column.data_type, pg_type, false)
    } else if let Some((calculation, data_type)) = compile_calculation(table, expr, params)? {
        (Code::Calculation(calculation), data_type, None, false)
    } else {
        return Ok(None);
    };
    let column = ResultColumn {
        is_float: stored.is_some_and(|column| column.is_float),
        pg_type,
        exact: stored.and_then(wire_types::exact),
        enum_type: stored.and_then(|column| column.enum_type.clone()),
        ..ResultColumn::new(result_names::of_expr(expr), data_type)
    };
    Ok(Some(CompiledExpr {
        code,
        column: column.with_char_length(stored.and_then(Column::char_length)),
        is_condition: is_null || data_type == DataType::Boolean,
        depends_on_session: false,
        has_relative_time: false,
        shows_instant: false,
        uses_zone: false,
        is_volatile: false,
    }))
}

/// Compiles a [`Calculation`], and returns it with the type of its result. Returns None for any
/// other expression.
fn compile_calculation(
    table: &Table,
    expr: &ast::Expr,
    params: &[Param],
) -> Result<Option<(Calculation, DataType)>> {
    let ast::Expr::BinaryOp { left, op, right } = expr else {
        return Ok(None);
    };
    let operator: fn(i64, i64) -> Option<i64> = match op {
        ast::BinaryOperator::Plus => i64::checked_add,
        ast::BinaryOperator::Minus => i64::checked_sub,
        ast::BinaryOperator::Multiply => i64::checked_mul,
        _ => return Ok(None),
    };
    let is_name = matches!(
        **left,
        ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_)
    );
    if !is_name {
        return Ok(None);
    }
    let Some(Value::BigInt(number)) = literal::value(right, params)? else {
        return Ok(None);
    };
    // Larger numbers are BIGINTs. The literal -2147483648 is one too, because its sign is an
    // operator.
    let is_int = i32::try_from(number).is_ok_and(|number| number != i32::MIN);
    if !is_int {
        return Ok(None);
    }
    let Some(left) = compile_simple(table, left, params)? else {
        return Ok(None);
    };
    let data_type = match left.data_type() {
        DataType::SmallInt | DataType::Int => DataType::Int,
        DataType::BigInt => DataType::BigInt,
        _ => return Ok(None),
    };
    let Code::Column(column) = left.code else {
        return Ok(None);
    };
    let calculation = Calculation {
        column,
        operator,
        number,
    };
    Ok(Some((calculation, data_type)))
}

/// Makes all columns nullable, because a row is checked for NOT NULL only when it is stored.
fn nullable(schema: &Schema) -> Schema {
    let fields = schema.fields().iter();
    Schema::new(
        fields
            .map(|f| f.as_ref().clone().with_nullable(true))
            .collect::<Vec<_>>(),
    )
}
