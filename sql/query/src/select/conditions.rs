//! Conditions that compare the columns of a table with constants, such as `owner = $1 AND id > 5`.
//! [`super::lookup`] and [`crate::writes::scan`] evaluate them without DataFusion.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::slice::from_ref;

use datafusion::common::Column as ColumnRef;
use datafusion::logical_expr::expr::InList;
use datafusion::logical_expr::{BinaryExpr, Expr as Filter, Operator};
use smallvec::{SmallVec, smallvec};
use sql_catalog::session::Param;
use sql_catalog::work;
use sql_functions::time_zone;
use sql_functions::values::{cast, convert};
use sql_syntax::names::folded;
use sqlparser::ast::{
    BinaryOperator, CastKind, DataType as SqlType, Expr, UnaryOperator, Value as Literal,
};
use storage::Key;
use storage::keys::encoding::put_value;
use types::Result;
use types::enum_type::EnumType;
use types::schema::{Column, Table, TextLength};
use types::value::{DataType, Value};

use crate::corrections::syntax::literal;
use crate::tables::keys::has_sort_key;
use crate::tables::row_reader::RowAccess;

/// Maximum number of rows that are looked up by their keys one after the other, and of values in a
/// list. The planner prepares longer lists for a fast search.
const ROW_KEYS_MAX: usize = 200;
/// Maximum size of the values that these keys repeat.
const ROW_KEYS_MAX_BYTES: usize = 1 << 20;
/// Maximum number of conditions. More take longer for each row than planning them once.
const CONDITIONS_MAX: usize = 32;
/// Maximum size of a value, in bytes. A query can contain the same parameter many times, and each
/// condition would copy it.
const VALUE_MAX_BYTES: usize = 1 << 10;
/// Number of keys that are compared in a step of [`work`].
const KEYS_PER_STEP: usize = 64;
/// Size of the texts that are compared in a step.
const BYTES_PER_STEP: usize = 1 << 10;

/// Most conditions have one value, and most statements one key.
type Values = SmallVec<[Value; 1]>;
/// See [`Values`].
pub type Keys = SmallVec<[Key; 1]>;

/// A condition on one column.
#[derive(Clone)]
pub struct Condition<'a> {
    /// The column.
    pub column: &'a Column,
    /// Position of the column in the table.
    pub at: usize,
    /// Compares the column with each of the values. The condition is true if one comparison is.
    /// `IS NULL` has no values and the operator `IsNotDistinctFrom`, and `IS NOT NULL` the opposite
    /// one.
    op: Operator,
    values: Values,
    /// The values as keys, which sort like the values.
    keys: Keys,
}

impl<'a> Condition<'a> {
    /// Returns the condition `column op value`, or None if only the planner can compare these
    /// values.
    fn new(
        table: &'a Table,
        column: &'a Column,
        op: Operator,
        values: Values,
    ) -> Option<Condition<'a>> {
        use Operator::{Gt, GtEq, Lt, LtEq};
        let at = table.columns.iter().position(|of| of.id == column.id)?;
        let is_sorted = convert::sorts_like_keys(column.data_type) && !is_char(column);
        let can_compare = is_sorted || !matches!(op, Lt | LtEq | Gt | GtEq);
        can_compare.then(|| Condition {
            column,
            at,
            op,
            keys: values.iter().map(key).collect(),
            values,
        })
    }

    /// Returns true if the condition lists the values that it allows.
    pub fn is_list(&self) -> bool {
        self.listed_keys().is_some()
    }

    /// Returns true if the condition is true for this value of the column.
    fn holds(&self, value: &Value) -> bool {
        compares(value, self.op, &self.keys)
    }

    /// Returns a function that tests the values of a row, and does not borrow the table.
    pub fn into_test(self) -> impl Fn(&[Value]) -> bool + Send + Sync + use<> {
        let Condition { at, op, keys, .. } = self;
        move |row: &[Value]| compares(&row[at], op, &keys)
    }

    /// Returns the keys of the values for which the condition is true, if it lists them.
    fn listed_keys(&self) -> Option<&[Key]> {
        (self.op == Operator::Eq).then_some(self.keys.as_slice())
    }

    /// Returns the condition in the form that it has in the plan of a query, so that both select
    /// the same keys. Returns None if plans contain other expressions for comparisons of this type.
    pub fn filter(&self) -> Option<Filter> {
        let column = Box::new(Filter::Column(ColumnRef::new_unqualified(
            &self.column.name,
        )));
        match (self.op, self.values.as_slice()) {
            (Operator::IsNotDistinctFrom, _) => return Some(Filter::IsNull(column)),
            (Operator::IsDistinctFrom, _) => return Some(Filter::IsNotNull(column)),
            (Operator::Eq, [Value::Boolean(true)]) => return Some(*column),
            (Operator::Eq, [Value::Boolean(false)]) => return Some(Filter::Not(column)),
            _ if has_sort_key(self.column.data_type) => return None,
            _ => {}
        }
        let values = self.values.iter().map(|value| {
            let scalar = convert::to_scalar(self.column.data_type, value).ok()?;
            Some(Filter::Literal(scalar, None))
        });
        let mut values: Vec<Filter> = values.collect::<Option<_>>()?;
        if values.len() != 1 {
            return Some(Filter::InList(InList::new(column, values, false)));
        }
        let value = Box::new(values.pop()?);
        Some(Filter::BinaryExpr(BinaryExpr::new(column, self.op, value)))
    }
}

/// Returns true if all conditions are true for a row. `values` are in the order of the table's
/// columns.
///
/// # Errors
/// If the statement takes too long.
pub fn all_hold(conditions: &[Condition<'_>], values: &[Value]) -> Result<bool> {
    for condition in conditions {
        let value = &values[condition.at];
        work::step(condition.keys.len() / KEYS_PER_STEP + value.text_bytes() / BYTES_PER_STEP)?;
        if !condition.holds(value) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns true if the comparison of a value with one of these keys is true.
fn compares(value: &Value, op: Operator, keys: &[Key]) -> bool {
    match op {
        Operator::IsNotDistinctFrom => value.is_null(),
        Operator::IsDistinctFrom => !value.is_null(),
        _ if value.is_null() => false,
        op => {
            let value = key(value);
            keys.iter().any(|other| is_true(op, value.cmp(other)))
        }
    }
}

/// Returns a value as a key. Keys compare like the values in SQL.
fn key(value: &Value) -> Key {
    let mut key = Key::new();
    put_value(&mut key, value);
    key
}

/// Returns the result of a comparison whose operands have this order.
fn is_true(op: Operator, order: Ordering) -> bool {
    match op {
        Operator::Eq => order.is_eq(),
        Operator::NotEq => order.is_ne(),
        Operator::Lt => order.is_lt(),
        Operator::LtEq => order.is_le(),
        Operator::Gt => order.is_gt(),
        Operator::GtEq => order.is_ge(),
        _ => false,
    }
}

/// Returns the conditions that AND connects in `selection`. Returns None if it contains anything
/// else, or too much. See [`column`] about `qualifier`.
pub fn conditions<'a>(
    table: &'a Table,
    qualifier: &[Cow<'_, str>],
    selection: &Expr,
    params: &[Param],
) -> Option<Vec<Condition<'a>>> {
    let column = |expr: &Expr| column(table, qualifier, expr);
    let compare = |column: &'a Column, op: Operator, to: &[Expr]| {
        let values = to.iter().map(|expr| constant(column, expr, params));
        Condition::new(table, column, op, values.collect::<Option<_>>()?)
    };
    let mut found = Vec::new();
    let mut parts: SmallVec<[&Expr; 8]> = smallvec![selection];
    while let Some(part) = parts.pop() {
        if found.len() >= CONDITIONS_MAX {
            return None;
        }
        let condition = match part {
            Expr::Nested(inner) => {
                parts.push(inner);
                continue;
            }
            Expr::BinaryOp {
                left,
                op: BinaryOperator::And,
                right,
            } => {
                parts.extend([&**left, &**right]);
                continue;
            }
            // Some clients add `1=1`.
            Expr::BinaryOp {
                left,
                op: BinaryOperator::Eq,
                right,
            } if is_number(left) && left == right => continue,
            Expr::BinaryOp { left, op, right } => {
                let op = comparison(op)?;
                match (column(left), column(right)) {
                    (Some(column), None) => compare(column, op, from_ref(right)),
                    (None, Some(column)) => compare(column, op.swap()?, from_ref(left)),
                    _ => None,
                }
            }
            Expr::InList {
                expr,
                list,
                negated: false,
            } if list.len() <= ROW_KEYS_MAX => compare(column(expr)?, Operator::Eq, list),
            Expr::AnyOp {
                left,
                compare_op: BinaryOperator::Eq,
                right,
                ..
            } => {
                let column = column(left)?;
                let values = elements(column, right, params)?;
                Condition::new(table, column, Operator::Eq, values)
            }
            Expr::Between {
                expr,
                negated: false,
                low,
                high,
            } => {
                let column = column(expr)?;
                found.push(compare(column, Operator::GtEq, from_ref(low))?);
                compare(column, Operator::LtEq, from_ref(high))
            }
            Expr::IsNull(expr) => compare(column(expr)?, Operator::IsNotDistinctFrom, &[]),
            Expr::IsNotNull(expr) => compare(column(expr)?, Operator::IsDistinctFrom, &[]),
            Expr::UnaryOp {
                op: UnaryOperator::Not,
                expr,
            } => of_boolean(table, column(expr)?, false),
            expr => of_boolean(table, column(expr)?, true),
        };
        found.push(condition?);
    }
    Some(found)
}

/// Returns the condition that a BOOLEAN column has this value, as in `WHERE active`.
fn of_boolean<'a>(table: &'a Table, column: &'a Column, value: bool) -> Option<Condition<'a>> {
    let values = smallvec![Value::Boolean(value)];
    match column.data_type {
        DataType::Boolean => Condition::new(table, column, Operator::Eq, values),
        _ => None,
    }
}

fn is_number(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(literal) if matches!(literal.value, Literal::Number(..)))
}

fn comparison(op: &BinaryOperator) -> Option<Operator> {
    Some(match op {
        BinaryOperator::Eq => Operator::Eq,
        BinaryOperator::NotEq => Operator::NotEq,
        BinaryOperator::Lt => Operator::Lt,
        BinaryOperator::LtEq => Operator::LtEq,
        BinaryOperator::Gt => Operator::Gt,
        BinaryOperator::GtEq => Operator::GtEq,
        _ => return None,
    })
}

/// Returns the storage keys of all rows of the owner that can satisfy the conditions, in order.
/// Returns None unless the conditions list all values of the primary key, as in `id IN (1, 2)`, and
/// at most [`ROW_KEYS_MAX`].
pub fn row_keys(access: &RowAccess, conditions: &[Condition<'_>]) -> Option<Keys> {
    let table = access.table();
    if !table.has_primary_key() {
        return None;
    }
    let mut keys: Keys = smallvec![access.prefix()];
    for id in &table.primary_key {
        let mut of_column = conditions.iter().filter(|of| of.column.id == *id);
        let values = of_column.find_map(Condition::listed_keys)?;
        let size = |keys: &[Key]| keys.iter().map(|key| key.len()).sum::<usize>();
        let copied = size(&keys) * values.len().saturating_sub(1)
            + size(values) * keys.len().saturating_sub(1);
        if keys.len() * values.len() > ROW_KEYS_MAX || copied > ROW_KEYS_MAX_BYTES {
            return None;
        }
        let mut longer = Keys::with_capacity(keys.len() * values.len());
        for key in &keys {
            longer.extend(values.iter().map(|value| key.clone().with(value)));
        }
        keys = longer;
    }
    keys.sort_unstable();
    keys.dedup();
    Some(keys)
}

/// Returns the column that `expr` refers to, or None for any other expression. `qualifier` are the
/// names that can precede a column: the alias of the table, or its namespace and its name. The
/// first of them can be omitted.
pub fn column<'a>(table: &'a Table, qualifier: &[Cow<'_, str>], expr: &Expr) -> Option<&'a Column> {
    match expr {
        Expr::Identifier(ident) => table.column_named(&folded(ident)),
        Expr::CompoundIdentifier(parts) => {
            let (ident, prefix) = parts.split_last()?;
            let prefix: SmallVec<[_; 2]> = prefix.iter().map(folded).collect();
            match qualifier.ends_with(&prefix) {
                true => table.column_named(&folded(ident)),
                false => None,
            }
        }
        _ => None,
    }
}

// ---- Constants --------------------------------------------------------------------------------

/// Returns a literal or parameter as a value of the column. Returns None for any other expression,
/// and if the conversion could change the result of a comparison.
fn constant(column: &Column, expr: &Expr, params: &[Param]) -> Option<Value> {
    match expr {
        Expr::Cast {
            kind: CastKind::Cast | CastKind::DoubleColon,
            expr,
            data_type,
            format: None,
        } => {
            let value = literal::value(expr, params).ok()??;
            of_column(column, cast_value(column, value, data_type)?)
        }
        expr => of_column(column, literal::value(expr, params).ok()??),
    }
}

/// Returns the value of a cast such as `$1::INTEGER`, which some clients write for each parameter.
/// Returns None if the column would be compared with the value of the cast in another way than with
/// the constant itself.
fn cast_value(column: &Column, value: Value, to: &SqlType) -> Option<Value> {
    let to = match to {
        SqlType::SmallInt(None) | SqlType::Int2(None) => DataType::SmallInt,
        SqlType::Int(None) | SqlType::Integer(None) | SqlType::Int4(None) => DataType::Int,
        SqlType::BigInt(None) | SqlType::Int8(None) => DataType::BigInt,
        SqlType::Text | SqlType::Varchar(None) | SqlType::CharacterVarying(None) => DataType::Text,
        SqlType::Uuid => DataType::Uuid,
        _ => return None,
    };
    let is_same = to == column.data_type || (to.is_whole() && column.data_type.is_whole());
    match is_same && !is_char(column) {
        true => exact_value(value, to),
        false => None,
    }
}

/// Returns the values in an array parameter, as in `id = ANY ($1)`. Those that are NULL equal no
/// value and are left out.
fn elements(column: &Column, array: &Expr, params: &[Param]) -> Option<Values> {
    let Value::Array(mut values) = literal::value(array, params).ok()?? else {
        return None;
    };
    if is_char(column) || values.len() > ROW_KEYS_MAX {
        return None;
    }
    values.retain(|value| !value.is_null());
    values.into_iter().map(|of| of_column(column, of)).collect()
}

fn is_char(column: &Column) -> bool {
    matches!(column.length, Some(TextLength::Char(_)))
}

/// Converts a value to the type of the column. Returns None if the conversion could change the
/// result of a comparison, or if the value is too large.
fn of_column(column: &Column, value: Value) -> Option<Value> {
    let to = Compared {
        data_type: column.data_type,
        enum_type: column.enum_type.as_deref(),
        is_char: is_char(column),
    };
    to.convert(value).filter(|_| !column.is_enum_array())
}

/// The type of the operand that a constant is compared with.
pub struct Compared<'a> {
    pub data_type: DataType,
    pub enum_type: Option<&'a EnumType>,
    pub is_char: bool,
}

impl Compared<'_> {
    /// Converts a constant to this type; see [`of_column`].
    pub fn convert(&self, value: Value) -> Option<Value> {
        if value.text_bytes() > VALUE_MAX_BYTES {
            return None;
        }
        match (value, self.enum_type) {
            (Value::Text(label), Some(of)) => of.labelled(&label).cloned().map(Value::Enum),
            (Value::Text(text), None) if self.is_char => {
                Some(Value::Text(text.trim_end_matches(' ').to_owned()))
            }
            (Value::SmallInt(value), _) => exact_value(Value::BigInt(value.into()), self.data_type),
            (Value::Int(value), _) => exact_value(Value::BigInt(value.into()), self.data_type),
            (value, _) => exact_value(value, self.data_type),
        }
    }
}

/// Converts a value to another type. Returns None if the conversion could change the result of a
/// comparison.
fn exact_value(value: Value, data_type: DataType) -> Option<Value> {
    match (&value, data_type) {
        (Value::Text(_), DataType::Text)
        | (Value::Boolean(_), DataType::Boolean)
        | (Value::BigInt(_), DataType::BigInt) => Some(value),
        (Value::BigInt(v), DataType::SmallInt) => i16::try_from(*v).ok().map(Value::SmallInt),
        (Value::BigInt(v), DataType::Int) => i32::try_from(*v).ok().map(Value::Int),
        // Convert without the precision and scale of the column. Otherwise the value would be
        // rounded, and could equal a different number.
        (
            Value::BigInt(_) | Value::Decimal { .. } | Value::Numeric(_) | Value::Text(_),
            DataType::Numeric(_),
        ) => cast::cast(value, DataType::Numeric(None)).ok(),
        (Value::Numeric(v), DataType::SmallInt | DataType::Int | DataType::BigInt) => {
            cast::from_text(v.as_str(), data_type)
        }
        (Value::Date(_), DataType::Date)
        | (Value::Time(_), DataType::Time)
        | (Value::Uuid(_), DataType::Uuid)
        | (Value::Interval(_), DataType::Interval)
        | (Value::Bytes(_), DataType::Bytes) => Some(value),
        (Value::Opaque(v), DataType::Opaque(of)) if v.of() == of => Some(value),
        // When clocks are set back, two instants have the same local time. A TIMESTAMP equals only
        // one of them, but the conversion would find it for both.
        (Value::DateTime(_), DataType::Timestamp) if !time_zone::is_utc() => None,
        (Value::Timestamp(_) | Value::DateTime(_), DataType::Timestamp | DataType::DateTime) => {
            cast::cast(value, data_type).ok()
        }
        (
            Value::Text(text),
            DataType::SmallInt
            | DataType::Int
            | DataType::BigInt
            | DataType::Uuid
            | DataType::Boolean
            | DataType::Bytes
            | DataType::Timestamp
            | DataType::DateTime
            | DataType::Date
            | DataType::Time
            | DataType::Interval
            | DataType::Opaque(_),
        ) => cast::from_text(text, data_type),
        _ => None,
    }
}
