//! The equalities by which a node finds the subscribers that a change may concern
//! (`docs/adr/0052-fan-out-by-index.md`).

use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use sql_catalog::failure::Result;
use sql_functions::values::convert;
use storage::keys::encoding::put_value;
use types::schema::{Column, Table};
use types::value::{DataType, Value};

use crate::tables::keys::TableKeys;
use crate::tables::row_reader::{RowAccess, RowReader};

/// Maximum size of the values of an equality, in bytes. A subscriber keeps them in memory.
const VALUES_MAX_BYTES: usize = 32 << 10;

/// Says that a column has one of some values in all rows that satisfy a condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Equality {
    /// Position of the column in its table.
    pub column: usize,
    /// The values, in the form that [`ColumnReader::value`] returns.
    pub values: Vec<Vec<u8>>,
}

/// Reads one column of all rows, including hidden ones. Its results must not reach a client.
pub struct ColumnReader {
    reader: RowReader,
    column: usize,
}

impl Equality {
    /// Chooses an equality that follows from one of these conditions. A column with which one of
    /// `keys` begins is likely to have many different values, so it is preferred. Returns `None` if
    /// rows have owners, because each owner has separate changes.
    pub(super) fn choose<'a>(
        table: &Table,
        keys: Option<&TableKeys>,
        conditions: impl Iterator<Item = &'a Expr>,
    ) -> Option<Equality> {
        if table.kind.has_owner() {
            return None;
        }
        let begins_key = |keys: &TableKeys, at: usize| {
            let indexes = keys.indexes.iter().map(|index| &index.parts);
            let all = indexes.chain([&keys.primary_key]);
            let mut first = all.filter_map(|parts| parts.first());
            first.any(|part| position(table, &part.expr) == Some(at))
        };
        conditions
            .filter_map(|condition| Equality::of(table, condition))
            .filter(|of| of.values.iter().map(Vec::len).sum::<usize>() <= VALUES_MAX_BYTES)
            .min_by_key(|of| {
                let is_key = keys.is_some_and(|keys| begins_key(keys, of.column));
                (!is_key, of.values.len())
            })
    }

    fn of(table: &Table, condition: &Expr) -> Option<Equality> {
        let listed = |column: &Expr, list: &[Expr]| {
            let column = position(table, column)?;
            let values = list.iter().map(|of| constant(&table.columns[column], of));
            let values = values.collect::<Option<_>>()?;
            Some(Equality { column, values })
        };
        match condition {
            Expr::InList(of) if !of.negated => listed(&of.expr, &of.list),
            Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
                Operator::Eq => listed(left, std::slice::from_ref(&**right))
                    .or_else(|| listed(right, std::slice::from_ref(&**left))),
                Operator::And => Equality::of(table, left).or_else(|| Equality::of(table, right)),
                Operator::Or => {
                    let mut both = Equality::of(table, left)?;
                    let other = Equality::of(table, right)?;
                    both.values.extend(other.values);
                    (both.column == other.column).then_some(both)
                }
                _ => None,
            },
            _ => None,
        }
    }
}

/// Returns the position of the column whose value an expression has.
fn position(table: &Table, expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Column(column) => table.columns.iter().position(|of| of.name == column.name),
        Expr::Cast(cast) if *cast.field.data_type() == convert::arrow_type(DataType::BigInt) => {
            let is_wider = convert::data_type(&cast.field) == DataType::BigInt;
            let at = position(table, &cast.expr)?;
            (is_wider && table.columns[at].data_type.is_whole()).then_some(at)
        }
        _ => None,
    }
}

/// Returns the bytes of a literal, if exactly the values of the column with these bytes equal it.
fn constant(column: &Column, expr: &Expr) -> Option<Vec<u8>> {
    let Expr::Literal(scalar, _) = expr else {
        return None;
    };
    if column.enum_type.is_some() || column.char_length().is_some() {
        return None;
    }
    let of = column.data_type;
    let value = match scalar {
        ScalarValue::Int16(Some(number)) if of.is_whole() => Value::SmallInt(*number),
        ScalarValue::Int32(Some(number)) if of.is_whole() => Value::Int(*number),
        ScalarValue::Int64(Some(number)) if of.is_whole() => Value::BigInt(*number),
        _ if of == DataType::Text => Value::Text(scalar.try_as_str()??.into()),
        _ if of == DataType::Uuid && scalar.data_type() == convert::arrow_type(of) => {
            let values = convert::to_values(&scalar.to_array().ok()?, of);
            values.ok()?.pop()?
        }
        _ => return None,
    };
    Some(bytes(&value))
}

fn bytes(value: &Value) -> Vec<u8> {
    let mut bytes = Vec::new();
    match *value {
        Value::SmallInt(number) => put_value(&mut bytes, &Value::BigInt(number.into())),
        Value::Int(number) => put_value(&mut bytes, &Value::BigInt(number.into())),
        _ => put_value(&mut bytes, value),
    }
    bytes
}

impl ColumnReader {
    /// Returns the reader of the column at this position.
    ///
    /// # Errors
    /// If the definition of the table is damaged.
    pub fn new(table: &Arc<Table>, column: usize) -> storage::Result<ColumnReader> {
        let reader = RowAccess::for_fan_out(table).with_expired();
        let reader = reader.only(vec![column])?;
        Ok(ColumnReader { reader, column })
    }

    /// Returns the value of the column in a row of a change.
    ///
    /// # Errors
    /// If the row is damaged, or does not fit this definition of the table.
    pub fn value(&self, key: &[u8], stored: &[u8]) -> Result<Option<Vec<u8>>> {
        let Some(row) = self.reader.visible(key, stored)? else {
            return Ok(None);
        };
        Ok(Some(bytes(&self.reader.values(&row)?.1[self.column])))
    }
}
