//! Numbers the columns of a query, and compiles expressions over them. In such an expression, the
//! name of a column is its id.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use datafusion::arrow::datatypes::{Field, FieldRef};
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{Column, DFSchema, Result, not_impl_err};
use datafusion::execution::SessionState;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use sql_functions::expr_types::ExprTypes;

use super::program::{Compiled, Id, Inputs};
use crate::corrections::rewrite::guard;
use crate::guards::{constants, results};
use crate::limits::DIRECT_EXPRESSIONS_MAX;
use crate::writes::eval::operations;

/// Returns the error with which the direct executor leaves a query to DataFusion.
pub fn give_up<T>() -> Result<T> {
    not_impl_err!("running this query directly")
}

/// Returns the expression for a column.
pub fn column(id: Id) -> Expr {
    Expr::Column(Column::new_unqualified(id.to_string()))
}

/// Returns the id if the expression is a column.
pub fn id_of(expr: &Expr) -> Option<Id> {
    expr.try_as_col()?.name.parse().ok()
}

/// Returns the columns that an expression uses.
pub fn ids_in(expr: &Expr) -> BTreeSet<Id> {
    let names = expr.column_refs().into_iter();
    names.filter_map(|of| of.name.parse().ok()).collect()
}

/// The columns of a query.
pub struct Columns<'a> {
    pub state: &'a SessionState,
    /// Their types, by id. All can be NULL, because an outer join may follow.
    pub fields: Vec<FieldRef>,
}

impl Columns<'_> {
    /// Adds a column of this type.
    pub fn add(&mut self, field: &Field) -> Id {
        let id = self.fields.len();
        let field = field.clone().with_name(id.to_string());
        self.fields.push(Arc::new(field.with_nullable(true)));
        id
    }

    /// Adds a column with the type of an expression.
    pub fn add_for(&mut self, expr: &Expr) -> Result<Id> {
        let field = self.field(expr)?;
        Ok(self.add(&field))
    }

    /// Returns the type of an expression.
    pub fn field(&self, expr: &Expr) -> Result<FieldRef> {
        expr.field(&self.inputs(expr)?.1)
    }

    /// Returns the columns that an expression uses, also as a schema for DataFusion's planner.
    pub fn inputs(&self, expr: &Expr) -> Result<(Inputs, DFSchema)> {
        let ids = Vec::from_iter(ids_in(expr));
        let fields = ids.iter().map(|id| (None, Arc::clone(&self.fields[*id])));
        let planned = DFSchema::new_with_metadata(fields.collect(), HashMap::new())?;
        let schema = Arc::clone(planned.inner());
        Ok((Inputs { ids, schema }, planned))
    }

    /// Evaluates the constant parts of an expression, and gives it the form that keys have.
    pub fn simplified(&self, expr: Expr) -> Result<Expr> {
        if matches!(expr, Expr::Column(_) | Expr::Literal(..)) {
            return Ok(expr);
        }
        let context = SimplifyContext::builder()
            .with_schema(Arc::new(self.inputs(&expr)?.1))
            .with_config_options(Arc::clone(self.state.config_options()))
            .build();
        let (simple, mut parts) = (ExprSimplifier::new(context).simplify(expr)?, 0);
        // Some parts, such as the operand of BETWEEN, have been copied.
        let is_large = simple.exists(|_| {
            parts += 1;
            Ok(parts > DIRECT_EXPRESSIONS_MAX)
        })?;
        if is_large { give_up() } else { Ok(simple) }
    }

    /// Compiles an expression. In a condition, NULL has the same effect as false.
    pub fn compile(&self, expr: Expr, is_condition: bool) -> Result<Compiled> {
        let (inputs, schema) = self.inputs(&expr)?;
        let guarded = match is_condition {
            true => guard::condition(expr, &schema)?,
            false => guard::value(expr, &schema)?,
        };
        let checked = results::check(guarded.data, &schema)?;
        let expr = self.state.create_physical_expr(checked, &schema)?;
        Ok(Compiled {
            operations: operations(&expr),
            constant_bytes: constants::copied(&expr),
            expr,
            inputs,
        })
    }
}
