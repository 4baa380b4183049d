//! Computes the entries that indexes have for rows.

use std::iter;
use std::ops::ControlFlow;

use sql_query::{CompiledExpr, key_of_result};
use sql_syntax::names::last_part;
use sql_syntax::parse;
use sql_syntax::visitors::visit_expressions_mut;
use sqlparser::ast::{self, BinaryOperator, CastKind, Expr, Ident, ObjectName};
use storage::keys::{Kind, rows as keys};
use storage::search;
use types::schema::{Index, Indexed, KeyOrder, Table};
use types::value::{DataType, Value};
use types::{Error, ErrorCode};

use super::changes::{check_key, key_detail, unique_violation};
use super::searched::Searched;

/// An index entry of a row.
pub(in crate::plan) struct IndexEntry {
    pub key: Vec<u8>,
    /// Empty unless the entry is from [`PreparedIndex::whole_entries`].
    pub value: Vec<u8>,
    /// True if no other row may have the same key.
    pub is_unique: bool,
    /// Position of the index in the table's definition.
    pub index: usize,
}

/// A row whose index entries are computed.
#[derive(Clone, Copy)]
pub(in crate::plan) struct IndexedRow<'r> {
    pub owner: Option<&'r str>,
    pub values: &'r [Value],
    pub key: &'r [u8],
}

impl IndexedRow<'_> {
    /// Returns the primary key and the owner, by which an administrator can find the row.
    pub fn described(&self, table: &Table) -> String {
        let cells = iter::zip(&table.columns, self.values);
        let key = cells.filter(|(column, _)| table.primary_key.contains(&column.id));
        let names = key.clone().map(|(column, _)| column.name.as_str());
        let row = match table.has_primary_key() {
            true => format!(
                "the row with {}",
                key_detail(names, key.map(|(_, value)| value))
            ),
            false => "a row".to_owned(),
        };
        match self.owner {
            Some(owner) => format!("in {row} of user \"{owner}\""),
            None => format!("in {row}"),
        }
    }
}

/// An index whose expressions are compiled.
pub(in crate::plan) struct PreparedIndex {
    /// The indexed values with their order.
    values: Vec<(Source, KeyOrder)>,
    expressions: Vec<CompiledExpr>,
    condition: Option<CompiledExpr>,
    /// The last value of a filled index. It is not among `values`.
    searched: Option<Searched>,
    /// The types of all columns and expressions, in order.
    pub value_types: Vec<DataType>,
    /// The columns and expressions, for error messages.
    names: Vec<String>,
}

/// The source of an indexed value.
enum Source {
    /// The column at this position.
    Column(usize),
    /// The expression with this number.
    Expression(usize),
    /// A value of JSON, which keys cannot encode. The entries have NULL in its place.
    Json,
}

/// The results of an index's condition and expressions for some rows.
struct Computed {
    /// For each row, the position of its values in `expressions`. `None` if the index does not
    /// contain the row.
    places: Vec<Option<usize>>,
    /// For each expression, its value for each row in the index.
    expressions: Vec<Vec<Value>>,
}

impl PreparedIndex {
    /// Compiles the expressions of an index. The arguments of `compile` are the text of an
    /// expression, and the message for one that depends on the session.
    ///
    /// # Errors
    /// Those of `compile`. `INVALID_SQL` if the condition is not a boolean, or if the type of an
    /// expression cannot be indexed.
    pub fn new(
        table: &Table,
        index: &Index,
        compile: impl Fn(&str, &str) -> types::Result<CompiledExpr>,
    ) -> types::Result<PreparedIndex> {
        let compile = |text: &str, problem: &str| -> types::Result<CompiledExpr> {
            let compiled = match index.has_normalized_json() {
                true => compile(&with_jsonb(text)?, problem)?,
                false => compile(text, problem)?,
            };
            match compiled.shows_instant() {
                true => Err(Error::new(ErrorCode::InvalidSql, problem)),
                false => Ok(compiled),
            }
        };
        if index.has_outdated_extract() {
            return Err(outdated("EXTRACT", DataType::Numeric(None)));
        }
        let mut prepared = PreparedIndex {
            values: Vec::with_capacity(index.columns.len()),
            expressions: Vec::new(),
            condition: None,
            searched: None,
            value_types: Vec::new(),
            names: Vec::with_capacity(index.columns.len()),
        };
        for ((indexed, order), count) in index.keys().zip(1..) {
            let value = match indexed {
                Indexed::Column(id) => {
                    let mut columns = table.columns.iter();
                    let Some(at) = columns.position(|column| column.id == id) else {
                        continue;
                    };
                    prepared.names.push(table.columns[at].name.clone());
                    prepared.value_types.push(table.columns[at].data_type);
                    match table.columns[at].data_type {
                        DataType::Json => Source::Json,
                        _ => Source::Column(at),
                    }
                }
                Indexed::Expression(text) => {
                    let problem = "functions in index expression must be immutable";
                    let expression = compile(text, problem)?;
                    check_type(
                        text,
                        expression.data_type(),
                        index,
                        count == index.columns.len(),
                    )?;
                    if !index.supports_expression(expression.data_type()) {
                        return Err(outdated(text, expression.data_type()));
                    }
                    prepared.names.push(text.to_owned());
                    prepared.value_types.push(expression.data_type());
                    let source = match expression.data_type() {
                        DataType::Json => Source::Json,
                        _ => Source::Expression(prepared.expressions.len()),
                    };
                    prepared.expressions.push(expression);
                    source
                }
            };
            prepared.values.push((value, order));
        }
        let mut condition = index.condition.as_deref();
        if index.is_filled {
            condition = index.predicate();
            prepared.searched = match prepared.values.pop() {
                Some((Source::Column(at), _)) => Some(Searched::Column(at)),
                _ => prepared
                    .expressions
                    .pop()
                    .map(Box::new)
                    .map(Searched::Expression),
            };
        }
        if let Some(text) = condition {
            let problem = "functions in index predicate must be immutable";
            let condition = compile(text, problem)?;
            condition.check_condition("WHERE")?;
            prepared.condition = Some(condition);
        }
        Ok(prepared)
    }

    fn compute(&self, rows: &[&[Value]]) -> types::Result<Computed> {
        let Some(condition) = &self.condition else {
            return Ok(Computed {
                places: (0..rows.len()).map(Some).collect(),
                expressions: self.evaluate(rows)?,
            });
        };
        // Evaluate the expressions only for rows that the index contains, because they may fail for
        // other rows.
        let mut contained = Vec::new();
        let mut places = Vec::with_capacity(rows.len());
        for (row, holds) in iter::zip(rows, condition.eval_slices(rows)?) {
            let is_contained = holds == Value::Boolean(true);
            places.push(is_contained.then_some(contained.len()));
            if is_contained {
                contained.push(*row);
            }
        }
        Ok(Computed {
            places,
            expressions: self.evaluate(&contained)?,
        })
    }

    fn evaluate(&self, rows: &[&[Value]]) -> types::Result<Vec<Vec<Value>>> {
        let keys = |expr: &CompiledExpr| -> types::Result<Vec<Value>> {
            let results = expr.eval_slices(rows)?;
            Ok(results.into_iter().map(key_of_result).collect())
        };
        self.expressions.iter().map(keys).collect()
    }

    /// Returns the values of the row at position `at`, or `None` if the index does not contain it.
    fn values<'v>(
        &self,
        computed: &'v Computed,
        at: usize,
        row: &'v [Value],
    ) -> Option<Vec<(&'v Value, KeyOrder)>> {
        let place = computed.places[at]?;
        let value = |(value, order): &(Source, KeyOrder)| {
            let value = match value {
                Source::Column(column) => &row[*column],
                Source::Expression(number) => &computed.expressions[*number][place],
                Source::Json => &Value::Null,
            };
            (value, *order)
        };
        Some(self.values.iter().map(value).collect())
    }

    /// Returns the entry of each row, or `None` if the index does not contain it. `number` is the
    /// position of the index in the table's definition.
    pub fn entries(
        &self,
        table: &Table,
        number: usize,
        rows: &[IndexedRow<'_>],
    ) -> types::Result<Vec<Option<IndexEntry>>> {
        let values: Vec<&[Value]> = rows.iter().map(|row| row.values).collect();
        let computed = self.compute(&values)?;
        let entry = |(at, row): (usize, &IndexedRow<'_>)| {
            let values = self.values(&computed, at, row.values);
            values
                .map(|values| entry_of(table, number, row, &values))
                .transpose()
        };
        rows.iter().enumerate().map(entry).collect()
    }

    /// Same as [`PreparedIndex::entries`], with their values. Only entries that are written need
    /// them, so deleting a row does not split its text into words.
    pub fn whole_entries(
        &self,
        table: &Table,
        number: usize,
        rows: &[IndexedRow<'_>],
    ) -> types::Result<Vec<Option<IndexEntry>>> {
        let (mut entries, mut records) = (self.entries(table, number, rows)?, Vec::new());
        for (row, entry) in iter::zip(rows, &mut entries) {
            let Some(entry) = entry else { continue };
            let (_, primary_key) = owner_and_row(table, &table.indexes[number], row.owner, row.key);
            entry.value = primary_key.to_vec();
            if self.searched.is_some() {
                records.push((row.values, &entry.key[..], &mut entry.value));
            }
        }
        if let Some((searched, data_type)) = self.searched.as_ref().zip(self.value_types.last()) {
            searched.encode(*data_type, &mut records)?;
        }
        Ok(entries)
    }

    /// Returns true if `is_wanted` returns true for the type of an expression.
    pub fn has_type(&self, is_wanted: impl Fn(DataType) -> bool) -> bool {
        self.expressions
            .iter()
            .map(CompiledExpr::data_type)
            .any(is_wanted)
    }

    /// Returns true if a column or an expression has the type JSON.
    pub fn has_json(&self) -> bool {
        let mut values = self.values.iter();
        values.any(|(source, _)| matches!(source, Source::Json))
    }

    /// Returns `UNIQUE_VIOLATION` for a row with these values.
    pub fn violation(&self, table: &Table, number: usize, row: &[Value]) -> Error {
        let computed = match self.compute(&[row]) {
            Ok(computed) => computed,
            Err(error) => return error,
        };
        let values = self.values(&computed, 0, row).unwrap_or_default();
        let names = self.names.iter().map(String::as_str);
        let values = values.into_iter().map(|(value, _)| value);
        unique_violation(
            &table.name,
            &table.indexes[number].name,
            &key_detail(names, values),
        )
    }
}

fn entry_of(
    table: &Table,
    number: usize,
    row: &IndexedRow<'_>,
    values: &[(&Value, KeyOrder)],
) -> types::Result<IndexEntry> {
    let index = &table.indexes[number];
    let (owner, row) = owner_and_row(table, index, row.owner, row.key);
    // A unique index does not need the key of the row to tell entries apart.
    let row: &[u8] = if index.nulls_not_distinct { &[] } else { row };
    let key = keys::ordered_index_entry(
        table.storage_id(),
        index.id,
        index.unique,
        owner,
        values.iter().copied(),
        row,
    );
    // An entry without values is as long as the key of its row allows.
    if !values.is_empty() {
        check_key(&key)?;
    }
    Ok(IndexEntry {
        key: if index.is_filled {
            search::with_kind(key.into(), Kind::Search)
        } else {
            key.into()
        },
        value: Vec::new(),
        is_unique: index.unique
            && (index.nulls_not_distinct || !values.iter().any(|(value, _)| value.is_null())),
        index: number,
    })
}

/// Rewrites the expression of an older index so that `->` and similar operators and functions
/// normalize their results, as they did for its existing entries; see [`Index::has_written_json`].
fn with_jsonb(text: &str) -> types::Result<String> {
    fn is_part(expr: &Expr) -> bool {
        use BinaryOperator::{Arrow, HashArrow, HashLongArrow, LongArrow};
        matches!(
            expr,
            Expr::BinaryOp {
                op: Arrow | LongArrow | HashArrow | HashLongArrow,
                ..
            }
        )
    }
    let mut expr = parse::expression(text)?;
    let _: ControlFlow<()> = visit_expressions_mut(&mut expr, |expr| {
        let takes_part = is_part(expr);
        match expr {
            Expr::BinaryOp { left, .. } if takes_part && !is_part(left) => {
                **left = Expr::Cast {
                    kind: CastKind::Cast,
                    expr: left.clone(),
                    data_type: ast::DataType::JSONB,
                    format: None,
                };
            }
            Expr::Function(call) => {
                let name = last_part(&call.name);
                if let Some(rest @ ("extract_path" | "extract_path_text" | "strip_nulls")) =
                    name.as_deref().and_then(|name| name.strip_prefix("json_"))
                {
                    call.name = ObjectName::from(vec![Ident::new(format!("jsonb_{rest}"))]);
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    });
    parse::expression_text(&expr)
}

/// Returns the error for an expression whose values had another form when its index was created.
fn outdated(text: &str, data_type: DataType) -> Error {
    let name = data_type.name().sql;
    let message = format!("an earlier version stored the {name} values of {text} in another form");
    Error::new(ErrorCode::InvalidSql, message)
}

fn check_type(text: &str, data_type: DataType, index: &Index, is_last: bool) -> types::Result<()> {
    if index.accepts(data_type, is_last) {
        return Ok(());
    }
    let message = format!("expression {text} has type {data_type}, which cannot be indexed");
    Err(Error::new(ErrorCode::InvalidSql, message))
}

/// Returns the owner in the key of a row's index entry, and the value of the entry. The value
/// contains the parts of the row's key that the entry's key lacks: the encoded primary key and, for
/// an index over all owners, the owner.
pub(in crate::plan) fn owner_and_row<'k>(
    table: &Table,
    index: &Index,
    owner: Option<&'k str>,
    row_key: &'k [u8],
) -> (Option<&'k str>, &'k [u8]) {
    let owner_in_key = owner.filter(|_| !index.all_owners);
    let prefix = match index.all_owners {
        true => keys::table_prefix(table.storage_id()),
        false => keys::owner_prefix(table.storage_id(), owner),
    };
    (
        owner_in_key,
        row_key.get(prefix.len()..).unwrap_or_default(),
    )
}
