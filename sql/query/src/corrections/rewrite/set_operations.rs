//! Converts the columns of UNION, INTERSECT and EXCEPT to one type, as PostgreSQL does. DataFusion
//! returns the types of the left side for EXCEPT and INTERSECT, converts DOUBLE to DECIMAL, and
//! numbers to text next to a string literal.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, FieldRef};
use datafusion::common::{Column, DFSchema, Result};
use datafusion::logical_expr::expr::Cast;
use datafusion::logical_expr::type_coercion::binary::comparison_coercion;
use datafusion::logical_expr::{
    Distinct, Expr, Join, LogicalPlan, LogicalPlanBuilder, Projection, SubqueryAlias, Union, Window,
};
use sql_functions::expr_types::ExprTypes;
use sql_functions::lists::mixed_rows;
use sql_functions::values::{convert, numerics};
use types::value::DataType;

use super::operands::{self, Operand};
use super::{chars, comparable, conversion, multisets};
use crate::select::exact_types;

/// Converts the columns of a set operation to common types. Other plans stay unchanged.
///
/// # Errors
/// PostgreSQL's: `UNION types integer and text cannot be matched`. `TYPE_MISMATCH` if a string
/// literal is no value of the other side's type.
pub fn of_one_type(node: LogicalPlan) -> Result<LogicalPlan> {
    match node {
        LogicalPlan::Join(join) if multisets::is_set_operation(&join) => {
            join_of_one_type(join).map(LogicalPlan::Join)
        }
        LogicalPlan::Union(union) => union_of_one_type(union),
        node => Ok(node),
    }
}

fn join_of_one_type(mut join: Join) -> Result<Join> {
    let mut sides = [join.left, join.right];
    type_literals(&mut sides)?;
    unmix_rows(&mut sides)?;
    [join.left, join.right] = sides;
    let what = multisets::name(&join);
    comparable::check_columns(what, join.left.schema(), join.right.schema())?;
    for at in 0..join.left.schema().fields().len() {
        let sides = [&join.left, &join.right].into_iter();
        chars::become_text(what, sides.map(|side| column(side, at)))?;
    }
    let mut is_changed = false;
    let mut columns = Vec::new();
    for (column, (left, right)) in join.left.schema().columns().into_iter().zip(&mut join.on) {
        let of_left = left.get_type(join.left.schema())?;
        let of_right = right.get_type(join.right.schema())?;
        let common = match comparable::common_time([&of_left, &of_right]) {
            Some(time) => Some(convert::arrow_type(time)),
            None if [&of_left, &of_right].contains(&&ArrowType::Float64) => {
                Some(ArrowType::Float64)
            }
            None if of_left.is_floating() || of_right.is_floating() => Some(ArrowType::Float32),
            None if [&of_left, &of_right].into_iter().any(numerics::is_numeric)
                || comparable::have_different_scales([&of_left, &of_right]) =>
            {
                Some(convert::arrow_type(DataType::Numeric(None)))
            }
            None => comparison_coercion(&of_left, &of_right),
        };
        let float = match common {
            Some(ArrowType::Float32) => Some(DataType::Float),
            Some(ArrowType::Float64) => Some(DataType::Double),
            _ => None,
        };
        if let Some(float) = float.filter(|_| is_exact(&of_right)) {
            *right = conversion::to_type(std::mem::take(right), float);
        }
        let expr = Expr::Column(column.clone());
        columns.push(match common.filter(|common| *common != of_left) {
            Some(common) => {
                is_changed = true;
                let converted = match float {
                    Some(float) => conversion::to_type(expr, float),
                    None if numerics::is_numeric(&common) => {
                        conversion::to_type(expr, DataType::Numeric(None))
                    }
                    None => Expr::Cast(Cast::new(Box::new(expr), common)),
                };
                converted.alias_qualified(column.relation, column.name)
            }
            None => expr,
        });
    }
    if is_changed {
        let left = LogicalPlanBuilder::new_from_arc(join.left).project(columns)?;
        join.left = Arc::new(left.build()?);
    }
    Ok(join)
}

fn union_of_one_type(mut union: Union) -> Result<LogicalPlan> {
    type_literals(&mut union.inputs)?;
    unmix_rows(&mut union.inputs)?;
    if let Some((first, others)) = union.inputs.split_first() {
        for other in others {
            comparable::check_columns("UNION", first.schema(), other.schema())?;
        }
    }
    let common = |at: usize| {
        let types = || {
            let inputs = union.inputs.iter();
            inputs.map(move |input| input.schema().field(at).data_type())
        };
        let columns = union.inputs.iter().map(|input| column(input, at));
        Ok(if chars::become_text("UNION", columns)? {
            Some(DataType::Text)
        } else if types().any(ArrowType::is_floating) && types().any(is_exact) {
            Some(match types().any(|of| *of == ArrowType::Float64) {
                true => DataType::Double,
                false => DataType::Float,
            })
        } else if types().any(numerics::is_numeric) || comparable::have_different_scales(types()) {
            Some(DataType::Numeric(None))
        } else {
            comparable::common_time(types())
        })
    };
    let common = (0..union.schema.fields().len()).map(common);
    let common: Vec<Option<DataType>> = common.collect::<Result<_>>()?;
    let inputs = union.inputs.iter();
    let inputs = inputs.map(|input| with_unique_names(converted(input, &common)?, &union.schema));
    // Create a new UNION, because the types of its inputs may have changed since the planner
    // created it.
    let inputs = inputs.collect::<Result<_>>()?;
    Union::try_new_with_loose_types(inputs).map(LogicalPlan::Union)
}

/// Gives the columns of a query the names of its UNION if two of them have the same name, as `a.id`
/// and `b.id` do. DataFusion drops the names of their tables when it converts them.
fn with_unique_names(input: Arc<LogicalPlan>, union: &DFSchema) -> Result<Arc<LogicalPlan>> {
    let fields = input.schema().fields();
    if fields
        .iter()
        .map(|of| of.name())
        .collect::<BTreeSet<_>>()
        .len()
        == fields.len()
    {
        return Ok(input);
    }
    let columns = input.schema().columns().into_iter().zip(union.fields());
    let columns = columns.map(|(column, field)| Expr::Column(column).alias(field.name()));
    let renamed = Projection::try_new(columns.collect(), input)?;
    Ok(Arc::new(LogicalPlan::Projection(renamed)))
}

/// Converts the rows in the columns of these queries as [`mixed_rows`] describes.
fn unmix_rows(inputs: &mut [Arc<LogicalPlan>]) -> Result<()> {
    let width = inputs.first().map_or(0, |of| of.schema().fields().len());
    for at in 0..width {
        let types = inputs.iter().map(|of| of.schema().field(at).data_type());
        let alike = mixed_rows::alike(&Vec::from_iter(types));
        for (input, to) in inputs.iter_mut().zip(alike) {
            if *input.schema().field(at).data_type() == to {
                continue;
            }
            let columns = input.schema().columns();
            let Column { relation, name, .. } = columns[at].clone();
            let mut columns = Vec::from_iter(columns.into_iter().map(Expr::Column));
            let rows = mixed_rows::converted(std::mem::take(&mut columns[at]), to);
            columns[at] = rows.alias_qualified(relation, name);
            let plan = LogicalPlanBuilder::new_from_arc(Arc::clone(input)).project(columns)?;
            *input = Arc::new(plan.build()?);
        }
    }
    Ok(())
}

/// Converts the columns of a query to these types. `None` stands for a column that stays as it is.
fn converted(input: &Arc<LogicalPlan>, to: &[Option<DataType>]) -> Result<Arc<LogicalPlan>> {
    let schema = input.schema();
    let mut is_changed = false;
    let mut columns = Vec::with_capacity(to.len());
    for ((column, field), to) in schema.columns().into_iter().zip(schema.fields()).zip(to) {
        let (given, expr) = (field.data_type(), Expr::Column(column.clone()));
        let converted = match to {
            Some(float @ (DataType::Float | DataType::Double)) if is_exact(given) => {
                conversion::to_type(expr.clone(), *float)
            }
            Some(DataType::Text) => chars::text(expr.clone(), schema),
            Some(number @ DataType::Numeric(_)) if !numerics::is_numeric(given) => {
                conversion::to_type(expr.clone(), *number)
            }
            Some(time) => comparable::to_time(expr.clone(), given, *time, schema)?,
            None => expr.clone(),
        };
        columns.push(match converted == expr {
            true => expr,
            false => {
                is_changed = true;
                converted.alias_qualified(column.relation, column.name)
            }
        });
    }
    if !is_changed {
        return Ok(Arc::clone(input));
    }
    let plan = LogicalPlanBuilder::new_from_arc(Arc::clone(input)).project(columns)?;
    Ok(Arc::new(plan.build()?))
}

/// Returns true for DECIMAL and NUMERIC.
fn is_exact(of: &ArrowType) -> bool {
    of.is_decimal() || numerics::is_numeric(of)
}

/// Returns the field of a column, and whether it is a string literal.
fn column(plan: &LogicalPlan, at: usize) -> (&FieldRef, bool) {
    (plan.schema().field(at), has_literal(plan, at))
}

/// Converts the string literals in the SELECT lists of these queries to the type that the column
/// has in the other queries.
fn type_literals(inputs: &mut [Arc<LogicalPlan>]) -> Result<()> {
    let width = inputs
        .first()
        .map_or(0, |first| first.schema().fields().len());
    for at in 0..width {
        let is_known = |input: &&Arc<LogicalPlan>| {
            let of = input.schema().field(at).data_type();
            !has_literal(input, at) && !of.is_null()
        };
        let known = inputs.iter().find(is_known);
        let Some(known) = known.filter(|_| inputs.iter().any(|input| has_literal(input, at)))
        else {
            continue;
        };
        let column = Expr::Column(Column::from(known.schema().qualified_field(at)));
        let of = Operand::of(&column, known.schema());
        let is_plain_json = exact_types::is_plain_json(known, at);
        let typed = |literal| match is_plain_json {
            true => operands::as_plain_json(literal),
            false => operands::match_type(literal, &of),
        };
        for input in &mut *inputs {
            if has_literal(input, at) {
                *input = with_literal(input, at, &typed)?;
            }
        }
    }
    Ok(())
}

/// Returns true if a column of the query is a string literal.
fn has_literal(plan: &LogicalPlan, at: usize) -> bool {
    match plan {
        LogicalPlan::Projection(projection) if multisets::is_numbered(projection) => {
            has_literal(&projection.input, at)
        }
        LogicalPlan::Projection(projection) => projection.expr.get(at).is_some_and(|expr| {
            comparable::is_text_literal(match expr {
                Expr::Alias(alias) => alias.expr.as_ref(),
                expr => expr,
            })
        }),
        // The planner adds DISTINCT and aliases to the sides of EXCEPT and INTERSECT.
        LogicalPlan::Distinct(Distinct::All(input)) => has_literal(input, at),
        LogicalPlan::SubqueryAlias(alias) => has_literal(&alias.input, at),
        // This window numbers the copies of rows for EXCEPT ALL and INTERSECT ALL.
        LogicalPlan::Window(window) => has_literal(&window.input, at),
        _ => false,
    }
}

/// Converts the literal that [`has_literal`] has found.
fn with_literal(
    plan: &LogicalPlan,
    at: usize,
    typed: &dyn Fn(Expr) -> Result<Expr>,
) -> Result<Arc<LogicalPlan>> {
    Ok(Arc::new(match plan {
        LogicalPlan::Projection(projection) if multisets::is_numbered(projection) => {
            let input = with_literal(&projection.input, at, typed)?;
            LogicalPlan::Projection(Projection::try_new(projection.expr.clone(), input)?)
        }
        LogicalPlan::Projection(projection) => {
            let mut exprs = projection.expr.clone();
            let (relation, name) = exprs[at].qualified_name();
            let literal = std::mem::take(&mut exprs[at]).unalias();
            exprs[at] = typed(literal)?.alias_qualified(relation, name);
            let input = Arc::clone(&projection.input);
            LogicalPlan::Projection(Projection::try_new(exprs, input)?)
        }
        LogicalPlan::Distinct(Distinct::All(input)) => {
            LogicalPlan::Distinct(Distinct::All(with_literal(input, at, typed)?))
        }
        LogicalPlan::SubqueryAlias(alias) => {
            let input = with_literal(&alias.input, at, typed)?;
            LogicalPlan::SubqueryAlias(SubqueryAlias::try_new(input, alias.alias.clone())?)
        }
        LogicalPlan::Window(window) => {
            let input = with_literal(&window.input, at, typed)?;
            LogicalPlan::Window(Window::try_new(window.window_expr.clone(), input)?)
        }
        other => other.clone(),
    }))
}
