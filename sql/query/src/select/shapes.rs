//! Keeps the result's columns and the decoder of a read by key, for each version of its table.

use std::hash::BuildHasher;
use std::sync::{Arc, Weak};

use foldhash::fast::RandomState;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use smallvec::SmallVec;
use sql_catalog::answer::{Columns, ResultColumn};
use sql_catalog::work;
use sql_functions::values::wire_types;
use types::schema::Table;
use types::value::Value;

use super::plain_select::Selected;
use crate::limits::{KEPT_QUERY_MAX_BYTES, SHAPES_MAX_BYTES};
use crate::tables::row_reader::Decoder;

/// Number of shapes for which the cache reserves memory.
const SHAPES_EXPECTED: usize = 1_000;

/// The part of a read by key that depends neither on its values nor on its user.
pub struct Shape {
    /// The catalog decodes each version of a table into a value of its own. No other version
    /// gets its address while this pointer exists.
    table: Weak<Table>,
    /// The positions of the result's columns in the table.
    shown: Vec<usize>,
    /// The positions of the columns in the conditions.
    compared: Vec<usize>,
    /// True if the result has a column several times.
    has_repeats: bool,
    pub columns: Columns,
    pub(crate) decoder: Arc<Decoder>,
}

impl Shape {
    fn new(
        table: &Arc<Table>,
        selected: &Selected<'_>,
        compared: &[usize],
    ) -> storage::Result<Shape> {
        let shown: Vec<usize> = selected.columns.iter().map(|(at, _)| *at).collect();
        Ok(Shape {
            table: Arc::downgrade(table),
            has_repeats: (0..shown.len()).any(|nth| shown[..nth].contains(&shown[nth])),
            columns: columns(table, selected),
            decoder: Arc::new(Decoder::new(table, [&shown, compared].concat())?),
            compared: compared.to_vec(),
            shown,
        })
    }

    fn is_of(&self, table: &Arc<Table>, selected: &Selected<'_>, compared: &[usize]) -> bool {
        let own = self
            .shown
            .iter()
            .zip(self.columns.iter().map(|column| &*column.name));
        self.table.as_ptr() == Arc::as_ptr(table)
            && self.compared == compared
            && own.eq(selected.columns.iter().map(|(at, name)| (at, &**name)))
    }

    /// Returns the row of the result for the values of a stored row.
    ///
    /// # Errors
    /// Those of [`work::allocate`], because a query can select a large value many times.
    pub fn row(&self, mut values: Vec<Value>) -> types::Result<Vec<Value>> {
        let shown = self.shown.iter().copied();
        work::allocate(shown.clone().map(|at| values[at].text_bytes()).sum())?;
        if shown.clone().eq(0..values.len()) {
            return Ok(values);
        }
        let value = |at: usize| match self.has_repeats {
            true => values[at].clone(),
            false => std::mem::replace(&mut values[at], Value::Null),
        };
        Ok(shown.map(value).collect())
    }
}

#[derive(Clone)]
struct ByMemory;

impl Weighter<u64, (Arc<Shape>, usize)> for ByMemory {
    fn weight(&self, _hash: &u64, (_, bytes): &(Arc<Shape>, usize)) -> u64 {
        *bytes as u64
    }
}

/// A cache of shapes.
pub struct Shapes {
    by_hash: Cache<u64, (Arc<Shape>, usize), ByMemory>,
    hasher: RandomState,
}

impl Default for Shapes {
    fn default() -> Shapes {
        Shapes {
            by_hash: Cache::with_weighter(SHAPES_EXPECTED, SHAPES_MAX_BYTES as u64, ByMemory),
            hasher: RandomState::default(),
        }
    }
}

impl Shapes {
    /// Returns the shape of a read. It replaces the one for another version of the table.
    pub fn get(&self, table: &Arc<Table>, selected: &Selected<'_>) -> storage::Result<Arc<Shape>> {
        let compared: SmallVec<[usize; 8]> = selected
            .conditions
            .iter()
            .map(|condition| condition.at)
            .collect();
        let hash = self
            .hasher
            .hash_one((table.id, &selected.columns, &compared));
        let known = self.by_hash.get(&hash).map(|(shape, _)| shape);
        if let Some(shape) = known.filter(|shape| shape.is_of(table, selected, &compared)) {
            return Ok(shape);
        }
        let (shape, bytes) =
            work::with_size(|| Shape::new(table, selected, &compared).map(Arc::new));
        let shape = shape?;
        let bytes = bytes + size_of::<Table>() + shape.columns.encoded_bytes_max();
        if bytes <= KEPT_QUERY_MAX_BYTES {
            self.by_hash.insert(hash, (Arc::clone(&shape), bytes));
        }
        Ok(shape)
    }
}

fn columns(table: &Table, selected: &Selected<'_>) -> Columns {
    let shown = selected.columns.iter().map(|(at, name)| {
        let column = &table.columns[*at];
        let flags = match (table.primary_key.contains(&column.id), column.nullable) {
            (true, _) => vec!["pk", "nn"],
            (false, false) => vec!["nn"],
            (false, true) => Vec::new(),
        };
        let result = ResultColumn {
            is_float: column.is_float,
            flags,
            pg_type: wire_types::of_column(column),
            exact: wire_types::exact(column),
            enum_type: column.enum_type.clone(),
            ..ResultColumn::new(&**name, column.data_type)
        };
        result.with_char_length(column.char_length())
    });
    shown.collect()
}
