//! The names that the WITH clause defines in a statement that changes rows, such as `WITH old AS
//! (DELETE FROM a RETURNING *) INSERT INTO b SELECT * FROM old`.
//!
//! The parts of such a statement run one after the other. A part that has run is a table with the
//! rows that it returned. A query that does not run on its own is added to the WITH clause of each
//! later query.

use std::collections::BTreeMap;
use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::datatypes::Schema;
use datafusion::common::{DataFusionError, Result as DataFusionResult};
use datafusion::datasource::{MemTable, TableProvider};
use sql_catalog::answer::Rows;
use sql_catalog::session::Param;
use sql_functions::values::{convert, lists};
use sqlparser::ast::{Query, With};
use types::{Error, ErrorCode, Result, SqlState};

use crate::corrections::failure::{Phase, refusal};
use crate::corrections::syntax::{params, result_names};

/// The names that the next part of a statement can use.
#[derive(Clone, Debug, Default)]
pub struct WithTables {
    /// Queries that do not run on their own, but as a part of the queries that use them. Their
    /// parameters have been replaced with literals.
    queries: Option<With>,
    /// The rows of the parts that have run. `None` for a part without RETURNING.
    rows: BTreeMap<String, Option<Arc<MemTable>>>,
}

impl WithTables {
    /// Returns true if the statement has no WITH clause, or if this is its first part.
    pub fn is_empty(&self) -> bool {
        self.queries.is_none() && self.rows.is_empty()
    }

    /// Returns true if the clause defines this name.
    pub fn defines(&self, name: &str) -> bool {
        let queries = self.queries.iter().flat_map(|with| &with.cte_tables);
        let mut names = queries.map(|table| &table.alias.name.value);
        self.rows.contains_key(name) || names.any(|known| known == name)
    }

    /// Adds the queries in the WITH clause of `query`. Their names must be quoted.
    ///
    /// # Errors
    /// `INVALID_PARAMETER` if a parameter of the queries has no value.
    pub fn add_queries(&mut self, query: &Query, params: &[Param]) -> Result<()> {
        let mut named = query.clone();
        result_names::assign(&mut named, false)?;
        if let Some(added) = params::bind(&named, params)?.with {
            match &mut self.queries {
                Some(known) => known.cte_tables.extend(added.cte_tables),
                None => self.queries = Some(added),
            }
        }
        Ok(())
    }

    /// Adds a part that has run. `columns` are new names for the first columns of its rows.
    ///
    /// # Errors
    /// `INVALID_SQL` if there are more names than columns.
    pub fn add_rows(&mut self, name: &str, columns: &[String], rows: Option<Rows>) -> Result<()> {
        let mut table = None;
        if let Some(mut rows) = rows {
            let (given, width) = (columns.len(), rows.columns.len());
            if given > width {
                let message = format!(
                    "WITH query \"{name}\" has {width} columns available but {given} columns \
                     specified"
                );
                return Err(SqlState::InvalidColumnReference.invalid(message));
            }
            rows.columns.change(|all| {
                for (column, name) in all.iter_mut().zip(columns) {
                    column.name.clone_from(name);
                }
            });
            let made = table_of(&rows).map_err(|error| refusal(error, Phase::Planning))?;
            table = Some(Arc::new(made));
        }
        self.rows.insert(name.to_owned(), table);
        Ok(())
    }

    /// Adds the queries that do not run on their own to the WITH clause of `query`. The parameters
    /// of `query` must have been replaced with literals.
    pub fn attach(&self, mut query: Query) -> Query {
        if let Some(with) = &self.queries {
            let mut with = with.clone();
            if let Some(own) = query.with.take() {
                with.recursive |= own.recursive;
                with.cte_tables.extend(own.cte_tables);
            }
            query.with = Some(with);
        }
        query
    }

    /// Returns the rows of the part with this name, or `None` if no such part has run.
    pub fn table(&self, name: &str) -> Option<DataFusionResult<Arc<dyn TableProvider>>> {
        Some(match self.rows.get(name)? {
            Some(table) => Ok(Arc::clone(table) as Arc<dyn TableProvider>),
            None => {
                let message = format!("WITH query \"{name}\" does not have a RETURNING clause");
                let error = Error::new(ErrorCode::InvalidSql, message);
                Err(DataFusionError::External(Box::new(error)))
            }
        })
    }
}

/// Returns a table with these rows.
fn table_of(rows: &Rows) -> DataFusionResult<MemTable> {
    let (mut fields, mut arrays) = (Vec::new(), Vec::new());
    for (at, column) in rows.columns.iter().enumerate() {
        let mut others = rows.columns.iter().enumerate();
        // Give columns with the same name different ones. A query can then use the table as long as
        // it does not name these columns.
        let is_repeated = others.any(|(other, known)| other != at && known.name == column.name);
        let name = match is_repeated {
            true => result_names::numbered(&column.name, at),
            false => column.name.clone(),
        };
        let values = rows.rows.iter().map(|row| &row[at]);
        let field = convert::result_field(column).with_name(name);
        let array = convert::to_array(column.data_type, values)?;
        arrays.push(lists::with_enum_values(array, &field)?);
        fields.push(field);
    }
    let schema = Arc::new(Schema::new(fields));
    let options = RecordBatchOptions::new().with_row_count(Some(rows.rows.len()));
    let batch = RecordBatch::try_new_with_options(Arc::clone(&schema), arrays, &options)?;
    MemTable::try_new(schema, vec![vec![batch]])
}
