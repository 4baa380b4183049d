//! Chooses the key of a scan once for all values, if it has only equalities that one key serves.

use datafusion::arrow::datatypes::FieldRef;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use sql_functions::values::convert;
use types::schema::Table;

use super::program::{Id, Prefix};
use crate::tables::index_order::Order;
use crate::tables::keys::{KeyPart, TableKeys};

/// The conditions of a scan, each in terms of the table's keys if it has such a form.
pub struct Equalities<'a> {
    pub filters: &'a [Option<Expr>],
    pub fields: &'a [FieldRef],
}

/// A prefix, and the positions of the conditions that all its rows satisfy.
pub type Served = (Prefix, Vec<usize>);

impl Equalities<'_> {
    /// Returns the whole primary key, if the conditions fix it.
    pub fn of_row(&self, keys: &TableKeys) -> Option<Served> {
        let (values, served) = self.leading(&keys.primary_key);
        let is_whole = !values.is_empty() && values.len() == keys.primary_key.len();
        let (index, direction) = (None, None);
        is_whole.then_some((
            Prefix {
                index,
                values,
                direction,
            },
            served,
        ))
    }

    /// Returns a prefix that has exactly the wanted rows, in an order.
    pub fn of_rows(&self, table: &Table, keys: &TableKeys, order: &Order) -> Option<Served> {
        // The conditions of policies may narrow another key further.
        if table.row_security || self.filters.is_empty() {
            return None;
        }
        let indexes = keys.indexes.iter().enumerate();
        let indexes = indexes.filter(|(_, index)| index.condition.is_empty());
        let indexes = indexes.map(|(at, index)| (Some(at), (Some(index), &index.entry[..])));
        let mut all = std::iter::once((None, (None, &keys.primary_key[..]))).chain(indexes);
        all.find_map(|(index, key)| {
            let (values, served) = self.leading(key.1);
            if !(0..self.filters.len()).all(|at| served.contains(&at)) {
                return None;
            }
            let direction = Some(order.direction(keys, key, values.len())?);
            Some((
                Prefix {
                    index,
                    values,
                    direction,
                },
                served,
            ))
        })
    }

    /// Returns the columns that the first parts of a key must equal, and those conditions.
    fn leading(&self, parts: &[KeyPart]) -> (Vec<Id>, Vec<usize>) {
        let equal = |part| {
            let mut all = self.filters.iter().enumerate();
            all.find_map(|(at, filter)| Some((self.value(filter.as_ref()?, part)?, at)))
        };
        parts.iter().map_while(equal).unzip()
    }

    /// Returns the column that a filter compares with a part, if equal values have the same key.
    fn value(&self, filter: &Expr, part: &KeyPart) -> Option<Id> {
        let Expr::BinaryExpr(BinaryExpr { left, op, right }) = filter else {
            return None;
        };
        let ((own, Expr::Placeholder(value)) | (Expr::Placeholder(value), own)) =
            (&**left, &**right)
        else {
            return None;
        };
        let id: Id = value.id.parse().ok()?;
        let is_same = convert::data_type(&self.fields[id]) == part.data_type
            && *self.fields[id].data_type() == convert::arrow_type(part.data_type)
            && convert::sorts_like_keys(part.data_type)
            && !part.is_computed;
        (*op == Operator::Eq && *own == part.expr && is_same).then_some(id)
    }
}
