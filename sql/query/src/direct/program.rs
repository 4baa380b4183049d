//! The bound form of a query. It contains no snapshot, no user and no value of a parameter.

use std::sync::Arc;

use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::{FieldRef, SchemaRef};
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use sql_catalog::answer::Columns;
use storage::Direction;
use types::schema::Table;

use crate::corrections::rewrite::slots::Slot;
use crate::tables::index_order::Order;
use crate::tables::keys::TableKeys;

/// The number of a column. It is unique in the whole query.
pub type Id = usize;

/// A query that the direct executor can run.
pub struct Program {
    /// The tables and views that the query names.
    pub tables: Vec<Arc<Table>>,
    /// For each scan, the position of its table in `tables`, and those of its columns.
    pub scans: Vec<(usize, Vec<usize>)>,
    /// The type of each column, by its id.
    pub fields: Vec<FieldRef>,
    pub slots: Vec<(Id, Slot)>,
    /// The expressions that depend only on slots. They fail even if the query finds no rows.
    pub constants: Vec<(Id, Compiled)>,
    pub block: Block,
    pub columns: Columns,
    /// True if the query calls a function that must not run on a thread that requests share.
    pub is_slow: bool,
}

/// An expression over some columns.
pub struct Compiled {
    pub expr: Arc<dyn PhysicalExpr>,
    pub inputs: Inputs,
    /// Number of operators and functions.
    pub operations: usize,
    /// Size of the constants that it may copy for each row.
    pub constant_bytes: usize,
}

/// The columns that an expression or an aggregate reads, with their schema.
pub struct Inputs {
    pub ids: Vec<Id>,
    pub schema: SchemaRef,
}

/// A query or a subquery. It starts with one row without columns, and can also use the columns of
/// the current rows of the blocks around it.
pub struct Block {
    /// The steps that compute OFFSET and LIMIT, and what else is the same for all rows.
    pub before: Vec<Step>,
    pub skip: Option<Id>,
    pub fetch: Option<Id>,
    pub steps: Vec<Step>,
    /// The columns that are needed after `steps`.
    pub kept: Vec<Id>,
    pub order: Vec<(Id, SortOptions)>,
    /// The steps for the rows within the limit.
    pub after: Vec<Step>,
    pub output: Vec<Id>,
    /// The columns of outer blocks that it uses.
    pub outer: Vec<Id>,
}

/// Changes the rows of a block.
pub enum Step {
    Filter(Compiled),
    Compute(Id, Compiled),
    /// Computes a column by running a block for each row.
    Subquery(Id, Wanted, Block),
    /// Joins each row with the rows of a table that its values find.
    Scan(Scan),
    /// Joins each row with the rows of a block, which become these columns.
    Join {
        block: Block,
        grouping: Option<Grouping>,
        columns: Vec<Id>,
        /// True if a row without a partner stays, with NULLs.
        is_optional: bool,
    },
}

/// The meaning of a subquery's rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    /// The value in its only row, or NULL.
    Value,
    /// Whether it has a row.
    Exists,
    /// The array of its values.
    List,
}

/// Reads the rows of a table that may pass some filters. Later steps apply the filters.
pub struct Scan {
    /// Position in [`Program::scans`].
    pub number: usize,
    pub keys: Arc<TableKeys>,
    /// The ids of the columns that it reads.
    pub columns: Vec<Id>,
    /// Conditions in terms of the table's keys. A placeholder is the id of a column with a value.
    pub filters: Vec<Expr>,
    /// Set if the keys to read are known without a look at the filters.
    pub prefix: Option<Prefix>,
    /// Set if the block needs only the first rows in this order.
    pub order: Option<Order>,
    /// True if some index has all of its columns.
    pub may_be_covered: bool,
    /// The values in the filters that select which keys it reads, or `None` if it reads one row.
    pub selecting: Option<Vec<Id>>,
    /// False if it probably reads the whole table.
    pub is_keyed: bool,
}

/// The keys whose first parts equal some columns.
pub struct Prefix {
    /// The position in [`TableKeys::indexes`], or `None` for the primary key.
    pub index: Option<usize>,
    pub values: Vec<Id>,
    /// The direction that has the order of the scan, or `None` for a whole primary key.
    pub direction: Option<Direction>,
}

/// Aggregates the rows of a block. The result has the keys, and then a column for each call.
pub struct Grouping {
    pub keys: Vec<Id>,
    pub calls: Vec<Call>,
}

/// A call of an aggregate function.
pub struct Call {
    pub function: Arc<AggregateFunctionExpr>,
    pub inputs: Inputs,
    /// The column with the value of FILTER.
    pub filter: Option<Id>,
    pub order: Vec<(Id, SortOptions)>,
}
