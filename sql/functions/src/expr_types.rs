//! Determines the types of expressions. These methods replace those of DataFusion's
//! `ExprSchemable`, which `clippy.toml` forbids.
//!
//! DataFusion also writes each expression as text, to name its field, and does so again for each of
//! its operands. The time therefore grows with the square of the number of operators, as in
//! `a + b + c + …`. The planner needs the type of each operand of such a chain, so a chain of a few
//! hundred operators would take many seconds. These methods replace the operands with columns of
//! the same types, so that DataFusion writes only short names.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::{Column, DFSchema, Result};
use datafusion::logical_expr::Operator::{
    self, IsDistinctFrom, IsNotDistinctFrom, Minus, Multiply, Plus,
};
use datafusion::logical_expr::binary::BinaryTypeCoercer;
use datafusion::logical_expr::expr::{Alias, Cast, ScalarFunction};
use datafusion::logical_expr::{BinaryExpr, Expr, ExprSchemable};

/// The type of an expression over the columns of a schema.
pub trait ExprTypes {
    /// Returns the type with its metadata. The name of the field has no meaning.
    ///
    /// # Errors
    /// If an operand has the wrong type, or a column does not exist.
    fn field(&self, schema: &DFSchema) -> Result<FieldRef>;

    /// Returns the type without its metadata.
    ///
    /// # Errors
    /// As [`ExprTypes::field`].
    fn get_type(&self, schema: &DFSchema) -> Result<ArrowType>;
}

impl ExprTypes for Expr {
    #[expect(
        clippy::disallowed_methods,
        reason = "only operators, casts and functions form long chains"
    )]
    fn field(&self, schema: &DFSchema) -> Result<FieldRef> {
        let shortened = match self {
            Expr::Alias(Alias {
                expr,
                metadata: None,
                ..
            })
            | Expr::Negative(expr) => return expr.field(schema),
            Expr::Literal(value, None) => {
                return Ok(Arc::new(Field::new("", value.data_type(), value.is_null())));
            }
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                let (left, right) = (left.field(schema)?, right.field(schema)?);
                let of = result_type(left.data_type(), op, right.data_type())?;
                let is_distinct = matches!(op, IsDistinctFrom | IsNotDistinctFrom);
                let is_nullable = !is_distinct && (left.is_nullable() || right.is_nullable());
                return Ok(Arc::new(Field::new("", of, is_nullable)));
            }
            Expr::ScalarFunction(ScalarFunction { func, args }) => {
                let args = args.iter().map(|arg| match arg {
                    // The type of a result can depend on the values of literals.
                    Expr::Literal(..) => Ok(arg.clone()),
                    arg => column_like(arg, schema),
                });
                let args: Result<Vec<Expr>> = args.collect();
                Expr::ScalarFunction(ScalarFunction::new_udf(Arc::clone(func), args?))
            }
            Expr::Cast(Cast { expr, field }) => {
                let expr = Box::new(column_like(expr, schema)?);
                Expr::Cast(Cast::new_from_field(expr, Arc::clone(field)))
            }
            other => return Ok(other.to_field(schema)?.1),
        };
        Ok(shortened.to_field(schema)?.1)
    }

    #[expect(
        clippy::disallowed_methods,
        reason = "only operators, casts and functions form long chains"
    )]
    fn get_type(&self, schema: &DFSchema) -> Result<ArrowType> {
        match self {
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
                let left = <Expr as ExprTypes>::get_type(left, schema)?;
                result_type(&left, op, &<Expr as ExprTypes>::get_type(right, schema)?)
            }
            Expr::Alias(_) | Expr::Negative(_) | Expr::ScalarFunction(_) => {
                Ok(self.field(schema)?.data_type().clone())
            }
            other => ExprSchemable::get_type(other, schema),
        }
    }
}

/// Returns the type of `left op right`.
fn result_type(left: &ArrowType, op: &Operator, right: &ArrowType) -> Result<ArrowType> {
    // This is the most frequent case, and DataFusion takes much longer to find the same answer.
    if left == right && left.is_integer() && matches!(op, Plus | Minus | Multiply) {
        return Ok(left.clone());
    }
    BinaryTypeCoercer::new(left, op, right).get_result_type()
}

/// Returns a column with the type of `expr`. It is an outer reference, which carries its own type,
/// so the schema need not contain it.
fn column_like(expr: &Expr, schema: &DFSchema) -> Result<Expr> {
    let field = expr.field(schema)?;
    Ok(Expr::OuterReferenceColumn(field, Column::from_name("")))
}
