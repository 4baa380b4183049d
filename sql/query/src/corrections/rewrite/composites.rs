//! The function that makes values of composite types, for casts such as `ROW(1, 'a')::pair` and for
//! `jsonb_populate_record`. It also checks the domains in them.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, ListArray, StructArray};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef};
use datafusion::common::{DFSchema, Result, ScalarValue, internal_err, not_impl_err};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    Volatility,
};
use sql_catalog::work;
use sql_functions::expr_types::ExprTypes;
use sql_functions::function_named;
use sql_functions::postgres::{Growth, external, to_jsonb, type_name};
use sql_functions::refuse;
use sql_functions::values::composites::Shape;
use sql_functions::values::{convert, lists, type_names};
use types::ids::TypeId;
use types::value::Value;

use super::composite_values::{converted, objects, populated};
use super::domains::{self, Compile, Constraint};

/// A function that fills rows from JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Populate {
    /// Its name in SQL, which says whether it takes JSONB, and whether it returns several rows.
    pub function: String,
}

impl Populate {
    /// Returns true if the function takes an array of objects, and returns a list of rows.
    pub fn is_set(&self) -> bool {
        self.function.ends_with("set")
    }
}

/// Returns `CAST(expr AS to)` for a composite type, or for an array of one.
///
/// # Errors
/// If there is no such conversion.
pub fn cast(expr: Expr, to: &Field, schema: &DFSchema, compile: Compile<'_>) -> Result<Expr> {
    let to = type_names::shape(to)?;
    check_cast(&*expr.field(schema)?, &to)?;
    let mut function = MakeRows::new(to.clone(), None);
    function.compile(&to, compile)?;
    Ok(ScalarUDF::new_from_impl(function).call(vec![expr]))
}

/// Returns a call of a function that fills rows of type `to`. It must be [`completed`] later.
pub fn populate(function: Populate, to: Shape, base: Expr, json: Expr) -> Expr {
    ScalarUDF::new_from_impl(MakeRows::new(to, Some(function))).call(vec![base, json])
}

/// Adds the constraints of domains to a call that [`populate`] has returned. Returns `None` for
/// other calls.
///
/// # Errors
/// Those of `compile`.
pub fn completed(call: &ScalarFunction, compile: Compile<'_>) -> Result<Option<Expr>> {
    let Some(planned) = call.func.inner().downcast_ref::<MakeRows>() else {
        return Ok(None);
    };
    let mut function = MakeRows::new(planned.to.clone(), planned.populate.clone());
    function.compile(&planned.to, compile)?;
    let function = ScalarUDF::new_from_impl(function);
    Ok(Some(function.call(call.args.clone())))
}

/// Checks that rows are only converted to rows with as many fields, and arrays only to arrays. When
/// the cast runs, it cannot distinguish rows from arrays.
fn check_cast(from: &Field, to: &Shape) -> Result<()> {
    let has_rows = matches!(lists::innermost(from).0.data_type(), ArrowType::Struct(_));
    match (from.data_type(), to.base()) {
        (ArrowType::Struct(given), Shape::Row(row)) if given.len() == row.fields.len() => {
            let mut pairs = given.iter().zip(&row.fields);
            pairs.try_for_each(|(from, (_, to))| check_cast(from, to))
        }
        (ArrowType::List(given), Shape::List(item)) => match given.data_type() {
            ArrowType::List(_) => not_impl_err!("{} with several dimensions", to.name()),
            _ => check_cast(given, item),
        },
        (_, Shape::Plain(_)) if !has_rows => Ok(()),
        (given, _) if given.is_null() || given.is_string() => Ok(()),
        (given, _) => refuse!(
            CannotCast,
            "cannot cast type {} to {}",
            type_name(given),
            to.name()
        ),
    }
}

#[derive(Debug)]
struct MakeRows {
    /// Contains the name of the type, because DataFusion takes expressions with the same text for
    /// the same column.
    name: String,
    to: Shape,
    /// `None` for a cast.
    populate: Option<Populate>,
    result: FieldRef,
    /// The constraints of the domains in `to`.
    constraints: BTreeMap<TypeId, Vec<Constraint>>,
    signature: Signature,
}

impl MakeRows {
    fn new(to: Shape, populate: Option<Populate>) -> MakeRows {
        let result = match populate.as_ref().is_some_and(Populate::is_set) {
            true => Shape::List(Box::new(to.clone())).field(""),
            false => to.field(""),
        };
        let function = populate.as_ref().map_or("cast", |of| of.function.as_str());
        MakeRows {
            name: format!("${function}_{}", to.name()),
            to,
            populate,
            result: Arc::new(result),
            constraints: BTreeMap::new(),
            signature: Signature::variadic_any(Volatility::Immutable),
        }
    }

    /// Compiles the constraints of all domains in a type.
    fn compile(&mut self, of: &Shape, compile: Compile<'_>) -> Result<()> {
        match of {
            Shape::Plain(_) => Ok(()),
            Shape::List(item) => self.compile(item, compile),
            Shape::Row(row) => {
                let mut fields = row.fields.iter();
                fields.try_for_each(|(_, field)| self.compile(field, compile))
            }
            Shape::Domain(domain, base) => {
                if let Entry::Vacant(entry) = self.constraints.entry(domain.id) {
                    entry.insert(compile(domain).map_err(external)?);
                }
                self.compile(base, compile)
            }
        }
    }

    /// Returns the result for the arguments in one row.
    fn value(&self, given: &Value, json: &Value, growth: &mut Growth) -> Result<Value> {
        let given = converted(given.clone(), &self.to, true).map_err(external)?;
        let (Some(populate), Shape::Row(row)) = (&self.populate, self.to.base()) else {
            growth.add(&given)?;
            return Ok(given);
        };
        let json = match json {
            Value::Json(json) | Value::Text(json) => json,
            _ if populate.is_set() => return Ok(Value::Array(Vec::new())),
            _ => return growth.add(&given).map(|()| given),
        };
        let is_jsonb = populate.function.starts_with("jsonb");
        let normal = is_jsonb.then(|| to_jsonb(json)).transpose();
        let normal = normal.map_err(external)?;
        let json = normal.as_ref().unwrap_or(json);
        let mut row_of = |object: &str| -> Result<Value> {
            let row = populated(object, &given, row).map_err(external)?;
            growth.add(&row).map(|()| row)
        };
        if !populate.is_set() {
            return row_of(json);
        }
        let objects = objects(json, &populate.function).map_err(external)?;
        let rows = objects.into_iter().map(row_of);
        rows.collect::<Result<_>>().map(Value::Array)
    }

    /// Returns an array of values, and checks the domains in them. `None` stands for a field of a
    /// row that is NULL, to which no constraint applies.
    fn array(&self, of: &Shape, values: &[Option<&Value>]) -> Result<ArrayRef> {
        work::allocate(values.len() * size_of::<Value>()).map_err(external)?;
        match of {
            Shape::Plain(column) => {
                let values = values.iter().map(|value| value.unwrap_or(&Value::Null));
                lists::with_enum_values(convert::to_array(column.data_type, values)?, &of.field(""))
            }
            Shape::Domain(domain, base) => {
                let Some(constraints) = self.constraints.get(&domain.id) else {
                    return internal_err!("domain {} was not compiled", domain.name);
                };
                let present: Vec<_> = values.iter().copied().filter(Option::is_some).collect();
                let checked = self.array(base, &present)?;
                domains::check(domain, constraints, &checked)?;
                match present.len() == values.len() {
                    true => Ok(checked),
                    false => self.array(base, values),
                }
            }
            Shape::Row(row) => {
                let rows: Vec<_> = values.iter().map(|value| parts(*value)).collect();
                let mut columns = Vec::with_capacity(row.fields.len());
                for (at, (_, field)) in row.fields.iter().enumerate() {
                    let values = rows.iter().map(|row| row.and_then(|row| row.get(at)));
                    columns.push(self.array(field, &values.collect::<Vec<_>>())?);
                }
                let nulls: NullBuffer = rows.iter().map(Option::is_some).collect();
                let rows = StructArray::try_new(row.arrow_fields(), columns, Some(nulls))?;
                Ok(Arc::new(rows))
            }
            Shape::List(item) => self.lists(item, &of.field(""), values),
        }
    }

    /// Same as [`MakeRows::array`], for lists of `item` with the Arrow type of `field`.
    fn lists(&self, item: &Shape, field: &Field, values: &[Option<&Value>]) -> Result<ArrayRef> {
        let ArrowType::List(of) = field.data_type() else {
            return internal_err!("an array must be a list");
        };
        let lists: Vec<_> = values.iter().map(|value| parts(*value)).collect();
        let elements = lists
            .iter()
            .flatten()
            .flat_map(|list| list.iter().map(Some));
        let elements = self.array(item, &elements.collect::<Vec<_>>())?;
        let lengths = lists.iter().map(|list| list.map_or(0, <[Value]>::len));
        let nulls: NullBuffer = lists.iter().map(Option::is_some).collect();
        let offsets = OffsetBuffer::from_lengths(lengths);
        let lists = ListArray::try_new(Arc::clone(of), offsets, elements, Some(nulls))?;
        Ok(Arc::new(lists))
    }
}

/// Returns the fields of a row or the elements of an array, or `None` for NULL.
fn parts(value: Option<&Value>) -> Option<&[Value]> {
    match value {
        Some(Value::Array(parts)) => Some(parts.as_slice()),
        _ => None,
    }
}

/// Returns the values of an array. A row becomes a [`Value::Array`] of its fields.
fn values_of(array: &ArrayRef, field: &Field) -> Result<Vec<Value>> {
    let unless_null = |at: usize, parts: Vec<Value>| match array.is_null(at) {
        true => Value::Null,
        false => Value::Array(parts),
    };
    match (field.data_type(), array.data_type()) {
        (ArrowType::Struct(fields), ArrowType::Struct(_)) => {
            let mut rows = vec![Vec::new(); array.len()];
            for (field, column) in fields.iter().zip(array.as_struct().columns()) {
                work::step(rows.len()).map_err(external)?;
                for (row, value) in rows.iter_mut().zip(values_of(column, field)?) {
                    row.push(value);
                }
            }
            let rows = rows.into_iter().enumerate();
            Ok(rows.map(|(at, row)| unless_null(at, row)).collect())
        }
        (ArrowType::List(item), ArrowType::List(_)) if lists::element_of(field).is_none() => {
            let lists = array.as_list::<i32>();
            let list = |at| values_of(&lists.value(at), item).map(|all| unless_null(at, all));
            (0..array.len()).map(list).collect()
        }
        _ => convert::to_values(array, lists::data_type(field)),
    }
}

impl PartialEq for MakeRows {
    fn eq(&self, other: &MakeRows) -> bool {
        self.to == other.to
            && self.populate == other.populate
            && self.constraints.len() == other.constraints.len()
    }
}

impl Eq for MakeRows {}

impl Hash for MakeRows {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for MakeRows {
    function_named!(self.name);

    fn return_type(&self, _types: &[ArrowType]) -> Result<ArrowType> {
        Ok(self.result.data_type().clone())
    }

    fn return_field_from_args(&self, _args: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::clone(&self.result))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let is_scalar = |arg: &ColumnarValue| matches!(arg, ColumnarValue::Scalar(_));
        let is_constant = args.args.iter().all(is_scalar);
        let mut columns = Vec::with_capacity(args.args.len());
        for (arg, field) in args.args.iter().zip(&args.arg_fields) {
            columns.push(values_of(&arg.to_array(1)?, field)?);
        }
        // The column of a constant has only one value.
        let arg = |at: usize, row: usize| {
            let value = columns.get(at).and_then(|all| all.get(row).or(all.first()));
            value.unwrap_or(&Value::Null)
        };
        let mut growth = Growth::beyond(columns.iter().flatten());
        let rows = 0..if is_constant { 1 } else { args.number_rows };
        let results = rows.map(|row| self.value(arg(0, row), arg(1, row), &mut growth));
        let results: Vec<Value> = results.collect::<Result<_>>()?;
        let results: Vec<Option<&Value>> = results.iter().map(Some).collect();
        let array = match self.populate.as_ref().is_some_and(Populate::is_set) {
            true => self.lists(&self.to, &self.result, &results)?,
            false => self.array(&self.to, &results)?,
        };
        Ok(match is_constant {
            true => ColumnarValue::Scalar(ScalarValue::try_from_array(&array, 0)?),
            false => ColumnarValue::Array(array),
        })
    }
}
