//! Converts the operands of functions that must keep the order of the enum values in an array.
//! Other functions of arrays receive the labels as texts.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::Expr;
use sql_functions::expr_types::ExprTypes;
use sql_functions::postgres::external;
use sql_functions::refuse;
use sql_functions::values::{array_text, convert, enums, lists};
use types::enum_type::EnumType;
use types::value::DataType;

use super::conversion::{conversion, to_labels};

/// The enum type of the values in the operands of a call.
pub struct Labels {
    /// `None` if all operands have lost the name of their type.
    of: Option<EnumType>,
}

impl Labels {
    /// Returns `None` unless an operand is an enum value or an array of them.
    pub fn of(operands: &[Expr], schema: &DFSchema) -> Option<Labels> {
        let fields = operands.iter().filter_map(|expr| expr.field(schema).ok());
        let mut fields = fields.filter(|field| has_labels(field)).peekable();
        fields.peek()?;
        let of = fields.find_map(|field| enums::of(&field).or_else(|| lists::enum_of(&field)));
        Some(Labels { of })
    }

    /// Returns the field for arrays with this number of dimensions, or for an element if it is 0.
    pub fn field(&self, dimensions: usize) -> Field {
        match (&self.of, dimensions) {
            (Some(of), 0) => enums::field("", of, true),
            (of, _) => lists::of_labels(of.as_ref().filter(|_| dimensions > 0), dimensions),
        }
    }

    /// Checks an operand that is an array with this number of dimensions, or an element if it is 0.
    ///
    /// # Errors
    /// If the operand is a string literal with a label that the enum type does not have.
    pub fn check(&self, operand: &Expr, dimensions: usize) -> Result<()> {
        let (Some(of), Expr::Literal(literal, _)) = (&self.of, operand) else {
            return Ok(());
        };
        let Some(text) = literal.try_as_str().flatten() else {
            return Ok(());
        };
        let labels = match dimensions {
            0 => vec![Some(text.to_owned())],
            _ => array_text::parse_values(text).map_err(external)?,
        };
        for label in labels.iter().flatten() {
            enums::literal(label, of).map_err(external)?;
        }
        Ok(())
    }

    /// Converts an operand to the type that [`Labels::field`] returns.
    ///
    /// # Errors
    /// If the operand has another type, or if it is a text and the enum type is unknown.
    pub fn convert(&self, operand: &Expr, dimensions: usize, schema: &DFSchema) -> Result<Expr> {
        let (from, to) = (operand.field(schema)?, self.field(dimensions));
        let given = enums::of(&from).or_else(|| lists::enum_of(&from));
        if from.data_type() == to.data_type() && (given.is_none() || given == self.of) {
            return Ok(operand.clone());
        }
        if self.of.is_none() && !from.data_type().is_null() {
            return refuse!(
                SyntaxError,
                "cannot determine the enum type of an array; cast it"
            );
        }
        conversion(operand.clone(), &Arc::new(to), false, schema)
    }
}

/// Converts the arrays of TEXT among these results to the enum type of the other arrays. Drivers
/// send such arrays, because an array of enum values is described as TEXT[].
///
/// # Errors
/// As [`Labels::convert`].
pub fn of_one_type(results: Vec<Expr>, schema: &DFSchema) -> Result<Vec<Expr>> {
    let Some(labels) = Labels::of(&results, schema) else {
        return Ok(results);
    };
    let converted = results.into_iter().map(|result| {
        let field = result.field(schema).ok();
        match field.and_then(|field| dimensions_of_texts(&field)) {
            Some(dimensions) => labels.convert(&result, dimensions, schema),
            None => Ok(result),
        }
    });
    converted.collect()
}

/// Returns true if the first field is an array of enum values, and the other one an array of TEXT.
pub fn is_next_to_texts(field: &Field, other: &Field) -> bool {
    lists::has_labels(field) && dimensions_of_texts(other).is_some()
}

/// Returns the number of dimensions of an array of TEXT, or `None` for other types.
fn dimensions_of_texts(field: &Field) -> Option<usize> {
    let of = lists::element_of(field).filter(|_| !has_labels(field))?;
    (of.innermost() == DataType::Text).then(|| of.dimensions())
}

/// Returns true for enum values and for arrays of them.
pub fn has_labels(field: &Field) -> bool {
    let is_label = enums::is_enum(field.data_type()) && convert::opaque_type(field).is_none();
    is_label || lists::has_labels(field)
}

/// Returns the argument of UNNEST. DataFusion takes the type of the rows from the Arrow type of the
/// list, so the enum type of an array moves there.
pub fn for_unnest(array: Expr, schema: &DFSchema) -> Expr {
    let field = array.field(schema).ok();
    match field.and_then(|field| lists::enum_of(&field)) {
        Some(of) => {
            let item = enums::field(Field::LIST_FIELD_DEFAULT_NAME, &of, true);
            let list = Field::new("", ArrowType::List(Arc::new(item)), true);
            to_labels(array, list, false)
        }
        None => array,
    }
}
