//! Computes and converts the values in a block.

use sql_catalog::answer::Answer;
use sql_catalog::failure::Result;
use sql_catalog::session::Param;
use sql_functions::values::cast::{cast, with_length};
use sql_syntax::column_names::item;
use sql_syntax::parse;
use sql_syntax::statement::Statement;
use sqlparser::ast::{CastKind, CharacterLength, DataType, Expr, Query, SetExpr, Value as Literal};
use types::SqlState;
use types::schema::TextLength;
use types::value::{DataType as CellType, Value};

use crate::plan::context::Context;
use crate::plan::draft::Plan;

/// Returns the query with one row of these values.
pub(super) fn query(exprs: &[Expr]) -> types::Result<Box<Query>> {
    let mut query = parse::query("SELECT 1")?;
    if let SetExpr::Select(select) = &mut *query.body {
        let items = exprs.iter().cloned().enumerate();
        select.projection = items.map(|(at, expr)| item(at, expr)).collect();
    }
    Ok(query)
}

/// Returns true if an expression may change a sequence.
pub(super) fn takes_numbers(expr: &Expr) -> bool {
    parse::calls(expr, &["nextval", "setval"])
}

/// Takes the result out of a plan. Returns its first row, which is empty if there is none, and the
/// number of rows. Returns `None` for a statement that cannot return rows.
pub(super) fn first_row(plan: &mut Plan) -> Option<(Vec<Value>, usize)> {
    let rows = match std::mem::replace(&mut plan.answer, Answer::done("")) {
        Answer::Rows(result) => result.rows,
        Answer::Done { returning, .. } => returning?.rows,
    };
    let count = rows.len();
    Some((rows.into_iter().next().unwrap_or_default(), count))
}

/// Returns true if the condition of IF holds.
pub(super) fn is_true(value: Option<&Value>) -> types::Result<bool> {
    match value {
        Some(Value::Boolean(is_true)) => Ok(*is_true),
        None | Some(Value::Null) => Ok(false),
        Some(_) => Err(SqlState::TypeMismatch.invalid("argument of IF must be type boolean")),
    }
}

/// Returns the parameter with this number, as a value of a type.
pub(super) fn typed_param(number: usize, data_type: &DataType) -> Expr {
    let param = Literal::Placeholder(format!("${number}"));
    typed(Expr::value(param), data_type)
}

/// Returns the expression whose value is assigned to a variable of a type. An object id is
/// converted in the query, because a result has only the name of a `regclass`.
pub(super) fn assigned(expr: &Expr, to: &DataType) -> Expr {
    match to.to_string().eq_ignore_ascii_case("oid") {
        true => typed(expr.clone(), to),
        false => expr.clone(),
    }
}

fn typed(expr: Expr, data_type: &DataType) -> Expr {
    Expr::Nested(Box::new(Expr::Cast {
        kind: CastKind::Cast,
        expr: Box::new(expr),
        data_type: data_type.clone(),
        format: None,
    }))
}

/// Converts a value to the type of a variable.
pub(super) async fn converted(context: &Context<'_>, value: Value, to: &DataType) -> Result<Value> {
    let value = match to {
        // A cast would cut off a text that is too long.
        DataType::Varchar(Some(CharacterLength::IntegerLength { length, .. }))
        | DataType::CharacterVarying(Some(CharacterLength::IntegerLength { length, .. })) => {
            let length = TextLength::Varchar(u32::try_from(*length).unwrap_or(u32::MAX));
            with_length(cast(value, CellType::Text)?, length)?
        }
        _ => value,
    };
    let statement = Statement::Select(query(&[typed_param(1, to)])?);
    let (planner, params) = (context.planner, [Param::from(value)]);
    let answer = planner.read(context.for_query(), &statement, &context.session, &params);
    let mut plan = Plan::nothing(Box::pin(answer).await?);
    let (mut row, _) = first_row(&mut plan).unwrap_or_default();
    Ok(row.pop().unwrap_or(Value::Null))
}
