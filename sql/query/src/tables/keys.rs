//! The keys by which rows of a table can be found: its primary key and its indexes.
//!
//! The definition of an index stores its expressions and its condition as SQL text. They are
//! planned like the expressions of a query, so that both can be compared.

use std::sync::Arc;

use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::DataType as ArrowType;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Column as ColumnRef, ScalarValue};
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{Expr, Operator, lit};
use quick_cache::sync::Cache;
use sql_functions::time_zone;
use sql_functions::values::convert;
use storage::Read;
use types::Result;
use types::ids::{IndexId, TableId};
use types::opaque::OpaqueType;
use types::schema::{Column, Index, Indexed, KeyOrder, Table};
use types::value::{DataType, Value};

use super::stored_rows::{CTID, is_from_key};
use crate::corrections::failure::{Phase, refusal};
use crate::corrections::rewrite::{interval_keys, numerics};

/// Maximum number of tables whose keys are cached.
const TABLES_MAX: usize = 10_000;

/// A value in the keys of rows or of index entries.
#[derive(Clone, Debug)]
pub struct KeyPart {
    /// The value as an expression over the columns of the table, without the table's name; see
    /// [`bare`]. For a NUMERIC or an INTERVAL, this is the expression by which queries compare it;
    /// see [`compared`].
    pub expr: Expr,
    /// Type of the value.
    pub data_type: DataType,
    /// True if the value can be NULL.
    pub is_nullable: bool,
    /// The order of the value in the keys.
    pub order: KeyOrder,
    /// True for the result of an expression. See [`key_of_result`].
    pub is_computed: bool,
    /// True for `ctid`, whose bytes are the whole key of a row after its owner.
    pub is_whole_key: bool,
}

/// Returns the value that an index contains for the result of an expression. A DATETIME is stored
/// as a TIMESTAMP, because the types of expressions did not distinguish them when the first indexes
/// were created.
pub fn key_of_result(result: Value) -> Value {
    match result {
        Value::DateTime(at) => Value::Timestamp(at),
        other => other,
    }
}

/// An index that queries can use.
#[derive(Clone, Debug)]
pub struct IndexKeys {
    pub id: IndexId,
    pub name: String,
    pub unique: bool,
    /// The document or vector of a search index.
    pub searched: Option<KeyPart>,
    /// The other indexed values.
    pub parts: Vec<KeyPart>,
    /// The same, followed by the primary key if every entry continues with it and that can narrow a
    /// range further.
    pub entry: Vec<KeyPart>,
    /// The conditions that a row must satisfy to be in the index. All of them must be true. They do
    /// not contain the table's name; see [`bare`].
    pub condition: Vec<Expr>,
}

impl IndexKeys {
    /// Returns the vector of which the entries have codes.
    pub fn vector(&self) -> Option<&Expr> {
        let part = self.searched.as_ref()?;
        matches!(part.data_type, DataType::Opaque(of) if of == OpaqueType::VECTOR)
            .then_some(&part.expr)
    }
}

/// The keys of a table.
#[derive(Clone, Debug)]
pub struct TableKeys {
    pub primary_key: Vec<KeyPart>,
    /// The column `ctid`, if the query uses it.
    pub ctid: Option<KeyPart>,
    /// The indexes that queries can use. They are completely built, and keep the entries of each
    /// owner together.
    pub indexes: Vec<IndexKeys>,
    /// The indexes that would be among these if they were not stale. ON CONFLICT can name them.
    pub stale: Vec<IndexKeys>,
    /// The usable indexes of documents and vectors. They are in neither of the other lists.
    pub searches: Vec<IndexKeys>,
}

/// Plans an expression over the columns of a table, given as the SQL text in the definition of the
/// table. Returns the expression with its type, or `None` if queries cannot use an index with it.
pub type PlanText<'a> = &'a dyn Fn(&Table, &str) -> Result<Option<(Expr, DataType)>>;

/// Plans the keys of tables. The keys of a table are cached until its definition changes.
#[derive(Debug)]
pub struct KeyCache {
    /// The keys for sessions with the time zone UTC (`true`) and for all others, which cannot use
    /// some of the indexes.
    tables: Cache<(TableId, bool), (Arc<Table>, Arc<TableKeys>)>,
}

impl Default for KeyCache {
    fn default() -> KeyCache {
        KeyCache {
            tables: Cache::new(TABLES_MAX),
        }
    }
}

impl KeyCache {
    /// Returns the keys of a table.
    ///
    /// # Errors
    /// If the definition of an index is invalid, or if the statement takes too long.
    pub fn get(&self, plan: PlanText<'_>, table: &Arc<Table>) -> Result<Arc<TableKeys>> {
        let key = (table.id, time_zone::is_utc());
        if let Some((definition, keys)) = self.tables.get(&key)
            && Arc::ptr_eq(&definition, table)
        {
            return Ok(keys);
        }
        let keys = Arc::new(TableKeys::new(plan, table)?);
        let cached = (Arc::clone(table), Arc::clone(&keys));
        self.tables.insert(key, cached);
        Ok(keys)
    }
}

impl TableKeys {
    /// Returns the other keys if a reader must not use the search indexes. With them, a
    /// SERIALIZABLE transaction would depend on rows that its other filters exclude.
    pub fn restricted(&self, read: &dyn Read) -> Option<TableKeys> {
        (!self.searches.is_empty() && read.is_serializable()).then(|| TableKeys {
            primary_key: self.primary_key.clone(),
            ctid: self.ctid.clone(),
            indexes: self.indexes.clone(),
            stale: self.stale.clone(),
            searches: Vec::new(),
        })
    }

    /// Returns the keys together with `ctid`, if the table has been given this column.
    pub fn with_ctid(&self, table: &Table) -> Option<TableKeys> {
        let column = table.column_named(CTID).filter(|of| is_from_key(of))?;
        let ctid = KeyPart {
            expr: Expr::Column(ColumnRef::new_unqualified(CTID)),
            data_type: column.data_type,
            is_nullable: false,
            order: KeyOrder::default(),
            is_computed: false,
            is_whole_key: true,
        };
        Some(TableKeys {
            ctid: Some(ctid),
            ..self.clone()
        })
    }

    fn new(plan: PlanText<'_>, table: &Table) -> Result<TableKeys> {
        let part = |column: &Column| {
            Ok(KeyPart {
                is_nullable: false,
                ..of_column(column, KeyOrder::default())?
            })
        };
        let columns = table.primary_key.iter().filter_map(|id| table.column(*id));
        let primary_key: Vec<KeyPart> = columns.map(part).collect::<Result<_>>()?;
        let is_usable =
            |index: &&Index| index.is_complete() && !index.all_owners && index.has_entries();
        let (mut indexes, mut stale, mut searches) = (Vec::new(), Vec::new(), Vec::new());
        for index in table.indexes.iter().filter(is_usable) {
            let keys = index_keys(plan, table, index, &primary_key)?;
            match index.staleness {
                None if index.is_filled => searches.extend(keys),
                Some(_) if index.is_filled => {}
                None => indexes.extend(keys),
                Some(_) => stale.extend(keys),
            }
        }
        Ok(TableKeys {
            primary_key,
            ctid: None,
            indexes,
            stale,
            searches,
        })
    }
}

/// Returns the keys of an index, or `None` if queries cannot use it. Either only earlier versions
/// of the server accepted its expressions, or the table lacks one of its columns, because a view
/// reads the table as it was earlier.
fn index_keys(
    plan: PlanText<'_>,
    table: &Table,
    index: &Index,
    key: &[KeyPart],
) -> Result<Option<IndexKeys>> {
    if index.has_outdated_extract() || index.has_normalized_json() {
        return Ok(None);
    }
    let mut parts = Vec::with_capacity(index.columns.len());
    for (indexed, order) in index.keys() {
        let part = match indexed {
            Indexed::Column(id) => {
                let part = table.column(id).map(|column| of_column(column, order));
                part.transpose()?
            }
            Indexed::Expression(text) => {
                let part = of_text(plan, table, text, order)?;
                part.filter(|part| index.is_filled || index.supports_expression(part.data_type))
            }
        };
        let Some(mut part) = part else {
            return Ok(None);
        };
        if part.data_type == DataType::Json {
            // The entries have NULL in place of JSON, so no filter and no order may match the part.
            // No column has the empty name.
            part.expr = Expr::Column(ColumnRef::new_unqualified(""));
        }
        parts.push(part);
    }
    let searched = parts.pop_if(|_| index.is_filled);
    let mut condition = match index.predicate() {
        Some(text) => match of_text(plan, table, text, KeyOrder::default())? {
            Some(condition) => split_conjunction_owned(condition.expr),
            None => return Ok(None),
        },
        None => Vec::new(),
    };
    // Remove conditions that are always true, such as `id IS NOT NULL` for a column without NULLs.
    condition.retain(|operand| *operand != lit(true));
    let has_key = parts
        .iter()
        .any(|part| key.iter().any(|of| of.expr == part.expr));
    let rest = key
        .iter()
        .filter(|_| !index.unique && !has_key && !index.is_filled);
    Ok(Some(IndexKeys {
        entry: parts.iter().chain(rest).cloned().collect(),
        id: index.id,
        name: index.name.clone(),
        unique: index.unique,
        searched,
        parts,
        condition,
    }))
}

/// Returns the expression by which queries compare a value of this type.
pub fn compared(expr: Expr, data_type: DataType) -> Result<Expr> {
    let key = match data_type {
        DataType::Numeric(_) => numerics::key(expr),
        DataType::Interval => interval_keys::key(expr),
        _ => return Ok(expr),
    };
    key.map_err(|error| refusal(error, Phase::Planning))
}

/// Returns true if queries compare values of this type by another expression, which has the same
/// order as the keys; see [`compared`].
pub fn has_sort_key(data_type: DataType) -> bool {
    matches!(data_type, DataType::Numeric(_) | DataType::Interval)
}

/// Returns true if comparisons and ORDER BY give values of this type the order of their keys. Both
/// take -0 for 0, as keys do.
pub fn compares_like_keys(data_type: DataType) -> bool {
    convert::sorts_like_keys(data_type) || matches!(data_type, DataType::Float | DataType::Double)
}

fn of_column(column: &Column, order: KeyOrder) -> Result<KeyPart> {
    let expr = Expr::Column(ColumnRef::new_unqualified(&column.name));
    Ok(KeyPart {
        expr: compared(expr, column.data_type)?,
        data_type: column.data_type,
        is_nullable: column.nullable,
        order,
        is_computed: false,
        is_whole_key: false,
    })
}

pub fn of_text(
    plan: PlanText<'_>,
    table: &Table,
    text: &str,
    order: KeyOrder,
) -> Result<Option<KeyPart>> {
    let Some((expr, data_type)) = plan(table, text)? else {
        return Ok(None);
    };
    let expr = bare(expr, table).map_err(|error| refusal(error, Phase::Planning))?;
    Ok(Some(KeyPart {
        expr: compared(expr, data_type)?,
        data_type,
        is_nullable: true,
        order,
        is_computed: true,
        is_whole_key: false,
    }))
}

/// Normalizes an expression over the columns of a table, so that it can be compared with other
/// expressions. Removes the names of the table and of results. Also simplifies two forms that
/// `pg_dump` writes for texts: `lower(name::text)` becomes `lower(name)`, and `= ANY` becomes IN.
/// Removes the `+ 0` that ORDER BY adds to a float.
pub fn bare(expr: Expr, table: &Table) -> datafusion::common::Result<Expr> {
    expr.transform_up(|expr| {
        Ok(match expr {
            Expr::Column(column) => {
                Transformed::yes(Expr::Column(ColumnRef::new_unqualified(column.name)))
            }
            Expr::Alias(alias) => Transformed::yes(*alias.expr),
            Expr::Literal(value, Some(_)) => Transformed::yes(Expr::Literal(value, None)),
            Expr::BinaryExpr(sum) if sum.op == Operator::Plus && is_float_zero(&sum.right) => {
                Transformed::yes(*sum.left)
            }
            Expr::Cast(cast)
                if *cast.field.data_type() == ArrowType::Utf8
                    && convert::data_type(&cast.field) == DataType::Text
                    && is_text_column(&cast.expr, table) =>
            {
                Transformed::yes(*cast.expr)
            }
            expr => as_in_list(&expr, table).map_or(Transformed::no(expr), Transformed::yes),
        })
    })
    .data()
}

fn is_float_zero(expr: &Expr) -> bool {
    matches!(
        expr.as_literal(),
        Some(ScalarValue::Float32(Some(0.0)) | ScalarValue::Float64(Some(0.0)))
    )
}

/// Returns true for a TEXT or VARCHAR column of the table.
fn is_text_column(expr: &Expr, table: &Table) -> bool {
    let column = expr
        .try_as_col()
        .and_then(|of| table.column_named(&of.name));
    column.is_some_and(|of| of.data_type == DataType::Text && of.char_length().is_none())
}

/// Returns `column IN (…)` if the expression is `column = ANY (…)` with an array of texts.
fn as_in_list(expr: &Expr, table: &Table) -> Option<Expr> {
    let Expr::ScalarFunction(call) = expr else {
        return None;
    };
    let [op, column, Expr::Literal(ScalarValue::List(array), _)] = call.args.as_slice() else {
        return None;
    };
    if call.name() != "$any" || *op != lit("=") || !is_text_column(column, table) {
        return None;
    }
    let elements = array.iter().next().flatten()?;
    let texts = elements.as_string_opt::<i32>()?.iter();
    let texts: Vec<Expr> = texts.map(|text| text.map(lit)).collect::<Option<_>>()?;
    (!texts.is_empty()).then(|| column.clone().in_list(texts, false))
}
