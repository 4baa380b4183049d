//! Plans the fields of rows, as in `(value).field`, tests of rows for NULL, and the calls of
//! `jsonb_populate_record` and similar functions.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use datafusion::arrow::compute::{is_null, nullif};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef, Fields};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{
    Column, DFSchema, DataFusionError, Result, ScalarValue, TableReference, internal_err,
    not_impl_err,
};
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawScalarExpr};
use datafusion::logical_expr::{
    Cast, ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
    Signature, Volatility, lit,
};
use sql_functions::expr_types::ExprTypes;
use sql_functions::function_named;
use sql_functions::refuse;
use sql_functions::values::composites::{self, RowType, Shape};
use sql_functions::values::{convert, type_names};
use sql_syntax::names::ALL_FIELDS;
use types::value::DataType;

use super::comparable::{is_text_literal, name_of};
use super::composite_values::{objects, take_dimensions};
use super::composites::{Populate, populate};
use super::{json_syntax, parameters, table_rows, whole_literals};
use crate::corrections::syntax::row_fields::{
    COLUMN_LIST, FIELD, FIELD_NAMES, FieldNames, populating_function,
};
use crate::corrections::syntax::set_functions::SINGLE_VALUES;

/// An extension of DataFusion's planner for values that are rows.
#[derive(Debug)]
pub struct CompositeSyntax;

impl ExprPlanner for CompositeSyntax {
    fn plan_scalar(
        &self,
        call: RawScalarExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawScalarExpr>> {
        let planned = match (call.func.name(), call.args.as_slice()) {
            (FIELD, [row, Expr::Literal(name, _)]) => {
                let name = name.try_as_str().flatten().unwrap_or_default();
                let (row, of) = row_argument(row, schema)?;
                field(row, &of, name)?.0
            }
            (FIELD_NAMES, [row, Expr::Literal(number, _)]) => {
                let number = number.try_as_str().flatten().and_then(|n| n.parse().ok());
                let (_, of) = row_argument(row, schema)?;
                let names = composites::field_names(fields_of(&of)?).collect();
                let names = FieldNames(number.unwrap_or_default(), names);
                return Err(DataFusionError::External(Box::new(names)));
            }
            (SINGLE_VALUES, [array]) => match array.get_type(schema) {
                Ok(of) if composites::has_row_type(&of) => {
                    return not_impl_err!("unnest of rows in FROM; use SELECT (unnest(array)).*");
                }
                _ => array.clone(),
            },
            (COLUMN_LIST, columns) => column_list(columns, schema)?,
            (name, args) => match populating_function(name) {
                Some(function) => populated(function, args, schema)?,
                None => return Ok(PlannerResult::Original(call)),
            },
        };
        Ok(PlannerResult::Planned(planned))
    }

    fn plan_compound_identifier(
        &self,
        of: &Field,
        table: Option<&TableReference>,
        names: &[String],
    ) -> Result<PlannerResult<Vec<Expr>>> {
        let (mut value, mut of) = (Expr::Column(Column::from((table, of))), of.clone());
        for name in names {
            (value, of) = field(value, &of, name)?;
        }
        Ok(PlannerResult::Planned(value))
    }
}

/// Returns an argument that should be a row, and its type. It can be the name of a table.
fn row_argument(arg: &Expr, schema: &DFSchema) -> Result<(Expr, FieldRef)> {
    let row = table_rows::plan_call(std::slice::from_ref(arg), schema)?;
    let row = whole_literals::typed(row)?;
    let of = declared_type(&row, schema)?;
    Ok((row, of))
}

/// Returns the type of an expression. For a cast, it includes details such as a length.
fn declared_type(expr: &Expr, schema: &DFSchema) -> Result<FieldRef> {
    match expr {
        Expr::Cast(cast) => Ok(Arc::clone(&cast.field)),
        other => other.field(schema),
    }
}

fn fields_of(row: &Field) -> Result<&Fields> {
    match row.data_type() {
        ArrowType::Struct(fields) => Ok(fields),
        _ => refuse!(SyntaxError, "type {} is not composite", name_of(row)),
    }
}

/// Returns a field of a row with the type `of`, and the type of this field.
fn field(row: Expr, of: &Field, name: &str) -> Result<(Expr, Field)> {
    if name == ALL_FIELDS {
        return not_impl_err!("(value).* outside of the list of a SELECT; name the fields");
    }
    let fields = fields_of(of)?;
    let named = composites::field_names(fields).zip(fields.iter());
    let mut found = named.enumerate().filter(|(_, (known, _))| known == name);
    let (at, field) = match (found.next(), found.next()) {
        (Some((at, (_, field))), None) => (at, composites::extracted(field)),
        (Some(_), Some(_)) => {
            return refuse!(AmbiguousColumn, "column reference \"{name}\" is ambiguous");
        }
        (None, _) => {
            let of = name_of(of);
            return refuse!(
                UndefinedColumn,
                "column \"{name}\" not found in data type {of}"
            );
        }
    };
    // Use the value itself if possible, because the result of ROW loses types such as JSON.
    let value = match (table_rows::columns(&row), row.clone().unalias()) {
        (Some(columns), _) => columns.get(2 * at + 1).cloned(),
        (_, Expr::ScalarFunction(call)) if call.func.name() == "struct" => {
            call.args.get(at).cloned()
        }
        _ => None,
    };
    let value = value.unwrap_or_else(|| Part::Field(at).of(row));
    Ok((value, field))
}

/// Returns NULL with the type of a record. `columns` alternate between the name of a field and a
/// value of its type.
fn column_list(columns: &[Expr], schema: &DFSchema) -> Result<Expr> {
    let mut fields = Vec::with_capacity(columns.len() / 2);
    for column in columns.chunks(2) {
        let [Expr::Literal(name, _), value] = column else {
            return internal_err!("a column must have a name and a type");
        };
        let name = name.try_as_str().flatten().unwrap_or_default();
        let of = declared_type(value, schema)?;
        let mut shape = type_names::shape(&of)?;
        if let Shape::Plain(column) = &mut shape {
            column.has_own_name = convert::holds_json(column.data_type) && !column.is_jsonb;
        }
        fields.push((name.to_owned(), shape));
    }
    let (id, name) = (None, "record".to_owned());
    let of = Shape::Row(RowType { id, name, fields }).field("");
    let null = Box::new(lit(ScalarValue::Null));
    let cast = Cast::new_from_field(null, Arc::new(of));
    Ok(Expr::Cast(cast))
}

/// Plans a call of a function that fills rows from JSON.
fn populated(function: &str, args: &[Expr], schema: &DFSchema) -> Result<Expr> {
    let [base, json] = args else {
        return refuse!(
            UndefinedFunction,
            "function {function} takes a row and JSON"
        );
    };
    let (mut base, of) = row_argument(base, schema)?;
    let mut to = type_names::shape(&of)?;
    if !matches!(to.base(), Shape::Row(_)) {
        return refuse!(
            SyntaxError,
            "first argument of {function} must be a row type"
        );
    }
    let mut json = json.clone();
    parameters::set_type(&mut json, convert::field("", DataType::Json, true));
    let given = json.field(schema)?;
    if !(json_syntax::is_json(&json, schema)
        || is_text_literal(&json)
        || given.data_type().is_null())
    {
        let of = name_of(&given);
        return refuse!(
            SyntaxError,
            "argument must be JSON, not type {of}; cast it to JSON"
        );
    }
    let function = Populate {
        function: function.to_owned(),
    };
    if let Shape::Row(row) = &mut to
        && literal(&base).is_some_and(ScalarValue::is_null)
    {
        base = lit(ScalarValue::Null);
        let text = literal(&json).and_then(|text| text.try_as_str().flatten());
        let first = text.and_then(|text| match function.is_set() {
            true => objects(text, &function.function).ok()?.first().copied(),
            false => Some(text),
        });
        if let Some(first) = first {
            take_dimensions(row, first);
        }
    }
    Ok(populate(function, to, base, json))
}

/// Returns the value of a literal, which may have a cast.
fn literal(expr: &Expr) -> Option<&ScalarValue> {
    let uncast = match expr {
        Expr::Cast(cast) => &*cast.expr,
        other => other,
    };
    match uncast {
        Expr::Literal(value, _) => Some(value),
        _ => None,
    }
}

/// Rewrites IS NULL and IS NOT NULL for a row. Both are false if only some of its fields are NULL.
/// Other expressions stay unchanged.
pub fn null_test(test: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let is_row = |value: &Expr| matches!(value.get_type(schema), Ok(ArrowType::Struct(_)));
    match test {
        Expr::IsNull(row) if is_row(&row) => Transformed::yes(Part::AllNull(true).of(*row)),
        Expr::IsNotNull(row) if is_row(&row) => Transformed::yes(Part::AllNull(false).of(*row)),
        other => Transformed::no(other),
    }
}

/// An operation on a composite value: reading a field, or testing the fields for NULL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Part {
    /// The field at this position.
    Field(usize),
    /// With true, tests that all fields are NULL. With false, tests that no field is NULL.
    AllNull(bool),
}

impl Part {
    fn of(self, row: Expr) -> Expr {
        let name = match self {
            Part::Field(at) => format!("$field_{}", at + 1),
            Part::AllNull(true) => "$row_is_null".to_owned(),
            Part::AllNull(false) => "$row_is_not_null".to_owned(),
        };
        let function = ScalarUDF::new_from_impl(OfRow {
            name,
            part: self,
            signature: Signature::any(1, Volatility::Immutable),
        });
        function.call(vec![row])
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct OfRow {
    name: String,
    part: Part,
    signature: Signature,
}

impl ScalarUDFImpl for OfRow {
    function_named!(self.name);

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        internal_err!("the type of a field also depends on its metadata")
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        let (Part::Field(at), [row]) = (self.part, args.arg_fields) else {
            return Ok(Arc::new(Field::new(&self.name, ArrowType::Boolean, false)));
        };
        match fields_of(row)?.get(at) {
            Some(field) => Ok(Arc::new(composites::extracted(field))),
            None => internal_err!("a row has no field {at}"),
        }
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [value] = args.args.as_slice() else {
            return internal_err!("{} takes exactly one argument", self.name);
        };
        let array = value.to_array(1)?;
        let Some(rows) = array.as_struct_opt() else {
            return internal_err!("{} takes a row", self.name);
        };
        let result: ArrayRef = match self.part {
            Part::Field(at) => match rows.columns().get(at) {
                Some(field) if rows.null_count() == 0 || field.data_type().is_null() => {
                    Arc::clone(field)
                }
                Some(field) => nullif(field, &is_null(rows)?)?,
                None => return internal_err!("a row has no field {at}"),
            },
            Part::AllNull(wanted) => {
                let fields = rows.columns().iter().map(Array::logical_nulls);
                let fields: Vec<_> = fields.collect();
                let holds = |row: usize| {
                    fields.iter().all(|nulls| {
                        let is_null = nulls.as_ref().is_some_and(|nulls| nulls.is_null(row));
                        (is_null || rows.is_null(row)) == wanted
                    })
                };
                let results: Vec<bool> = (0..rows.len()).map(holds).collect();
                Arc::new(BooleanArray::from(results))
            }
        };
        Ok(match value {
            ColumnarValue::Scalar(_) => {
                ColumnarValue::Scalar(ScalarValue::try_from_array(&result, 0)?)
            }
            ColumnarValue::Array(_) => ColumnarValue::Array(result),
        })
    }
}
