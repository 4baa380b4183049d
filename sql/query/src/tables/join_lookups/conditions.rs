//! Converts the conditions of a join to filters for the scans of its *inner* side, once the rows of
//! its *outer* side are known.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, RecordBatch};
use datafusion::common::float_semantics::normalize_floats;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{JoinSide, Result, ScalarValue};
use datafusion::logical_expr::{Expr, Operator, binary_expr, lit};
use datafusion::physical_expr::expressions::{BinaryExpr, Column};
use datafusion::physical_expr::scalar_subquery::ScalarSubqueryExpr;
use datafusion::physical_expr::split_conjunction;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_expr_common::physical_expr::is_volatile;
use datafusion::physical_plan::filter::FilterExec;
use sql_functions::values::convert;

use super::joins::{Join, Key, LEFT, part_of};
use crate::guards::checkpoints;
use crate::limits::OUTER_ROWS_MAX;
use crate::tables::keys::KeyPart;
use crate::tables::scan::{Plan, Source, TableScan};

/// A comparison of a part of a key of an inner table with a value of the outer row.
pub struct Comparison<'p> {
    scan: &'p TableScan,
    part: &'p KeyPart,
    op: Operator,
    /// Computes the value from the outer row.
    value: Key,
    /// True for a key of a hash join.
    pub is_key: bool,
}

/// A condition that all matching rows satisfy. A number is the position of a comparison.
enum Test {
    All(Vec<Test>),
    Any(Vec<Test>),
    Compare(usize),
}

/// The conditions by which the rows of a plan can be looked up.
pub struct Conditions<'p> {
    inner: &'p Plan,
    pub comparisons: Vec<Comparison<'p>>,
    tests: Vec<Test>,
}

/// Returns for a column of a condition whether it is an inner one, and its position on its side.
type Place<'a> = &'a dyn Fn(usize) -> (bool, usize);

impl<'p> Conditions<'p> {
    fn new(inner: &'p Plan) -> Conditions<'p> {
        Conditions {
            inner,
            comparisons: Vec::new(),
            tests: Vec::new(),
        }
    }

    /// Returns the conditions of a join for the rows of one side.
    pub fn of_join(join: &Join<'p>, side: usize) -> Conditions<'p> {
        let mut conditions = Conditions::new(join.sides[side]);
        if !join.needs_partners(side) {
            return conditions;
        }
        let op = match join.nulls_match {
            true => Operator::IsNotDistinctFrom,
            false => Operator::Eq,
        };
        for (key, other) in join.keys(side) {
            let test = conditions.add(key, op, other, true);
            conditions.tests.extend(test);
        }
        if let Some(filter) = join.filter {
            let place = |at: usize| {
                let column = &filter.column_indices()[at];
                let is_inner = (column.side == JoinSide::Left) == (side == LEFT);
                (is_inner, column.index)
            };
            for condition in split_conjunction(filter.expression()) {
                let test = conditions.test(condition, &place);
                conditions.tests.extend(test);
            }
        }
        conditions
    }

    /// Returns the conditions of a filter that use the value of a subquery, as in
    /// `id = (SELECT …)`. Their outer side is one row without columns.
    pub fn of_filter(filter: &'p FilterExec) -> Conditions<'p> {
        let mut conditions = Conditions::new(filter.input());
        for condition in split_conjunction(filter.predicate()) {
            let is_subquery = |part: &Key| Ok(part.downcast_ref::<ScalarSubqueryExpr>().is_some());
            if condition.exists(is_subquery).unwrap_or(false) {
                let test = conditions.test(condition, &|at| (true, at));
                conditions.tests.extend(test);
            }
        }
        conditions
    }

    /// Returns `None` if no key can serve the condition.
    fn test(&mut self, condition: &Key, place: Place<'_>) -> Option<Test> {
        use Operator::{And, Eq, Gt, GtEq, IsNotDistinctFrom, Lt, LtEq, Or};
        let binary = condition.downcast_ref::<BinaryExpr>()?;
        let (left, op, right) = (binary.left(), *binary.op(), binary.right());
        match op {
            And | Or => {
                let known = self.comparisons.len();
                let both = [left, right].map(|operand| self.test(operand, place));
                let tests: Vec<Test> = both.into_iter().flatten().collect();
                match (op, tests.len()) {
                    (And, 1..) => Some(Test::All(tests)),
                    (Or, 2) => Some(Test::Any(tests)),
                    _ => {
                        self.comparisons.truncate(known);
                        None
                    }
                }
            }
            Eq | IsNotDistinctFrom | Lt | LtEq | Gt | GtEq => {
                let orders = [(left, op, right), (right, op.swap().unwrap_or(op), left)];
                orders.into_iter().find_map(|(own, op, value)| {
                    let own = of_side(own, true, place)?;
                    self.add(&own, op, &of_side(value, false, place)?, false)
                })
            }
            _ => None,
        }
    }

    fn add(&mut self, own: &Key, op: Operator, value: &Key, is_key: bool) -> Option<Test> {
        let (scan, part) = part_of(self.inner, own)?;
        (!is_volatile(value)).then(|| {
            self.comparisons.push(Comparison {
                scan,
                part,
                op,
                value: Arc::clone(value),
                is_key,
            });
            Test::Compare(self.comparisons.len() - 1)
        })
    }

    /// Returns the names of the columns by which rows can be looked up.
    pub fn names(&self) -> Vec<String> {
        let each = self.comparisons.iter();
        let mut names = Vec::from_iter(each.filter_map(|of| of.scan.indexed_name(of.part)));
        names.dedup();
        names
    }

    /// Computes the values of the comparisons for all outer rows.
    pub fn with_rows(&self, outer: &RecordBatch) -> Values<'_, 'p> {
        // The operator itself reports an error, and only if a row needs the value.
        let arrays = self.comparisons.iter().map(|comparison| {
            let value = comparison.value.evaluate(outer);
            value
                .and_then(|value| value.into_array(outer.num_rows()))
                .map(|values| normalize_floats(&values))
                .ok()
        });
        Values {
            conditions: self,
            arrays: arrays.collect(),
            rows: outer.num_rows(),
        }
    }
}

/// Converts a part of a condition to an expression over the inner or the outer row, if it uses no
/// column of the other one.
fn of_side(value: &Key, is_inner: bool, place: Place<'_>) -> Option<Key> {
    let columns = collect_columns(value);
    if columns
        .iter()
        .any(|column| place(column.index()).0 != is_inner)
    {
        return None;
    }
    let moved = Arc::clone(value).transform_up(|part: Key| {
        let column = part.downcast_ref::<Column>();
        let moved =
            column.map(|of| -> Key { Arc::new(Column::new(of.name(), place(of.index()).1)) });
        Ok(moved.map_or(Transformed::no(part), Transformed::yes))
    });
    Some(moved.ok()?.data)
}

/// The rows of a scan that can match one outer row, according to a condition.
pub enum Matching {
    None,
    Passing(Expr),
    Unknown,
}

/// Conditions with the values of the outer rows.
pub struct Values<'c, 'p> {
    conditions: &'c Conditions<'p>,
    /// The values of each comparison, unless computing them has failed.
    arrays: Vec<Option<ArrayRef>>,
    rows: usize,
}

impl Values<'_, '_> {
    /// Returns the inner plan, whose scans may omit the rows that match no outer row.
    pub fn narrowed(&self) -> Result<Plan> {
        let comparisons = &self.conditions.comparisons;
        let mut plan = Arc::clone(self.conditions.inner);
        let mut done: Vec<&TableScan> = Vec::new();
        for Comparison { scan, part, .. } in comparisons {
            let is_done = done.iter().any(|known| std::ptr::eq(*known, *scan));
            if is_done || scan.indexed_name(part).is_none() {
                continue;
            }
            done.push(*scan);
            let narrowed = match self.filters_for_all(scan)? {
                Some(filters) if filters.is_empty() => continue,
                Some(filters) => scan.narrowed(filters),
                None => scan.with_source(Source::Found(Arc::default())),
            };
            plan = scan.replace(&plan, narrowed)?;
        }
        Ok(plan)
    }

    /// Returns filters that the partners of all outer rows pass, or `None` if there are none.
    fn filters_for_all(&self, scan: &TableScan) -> Result<Option<Vec<Expr>>> {
        let own = self.of_scan(scan);
        let is_key = |at: &usize| self.conditions.comparisons[*at].is_key;
        if self.rows > OUTER_ROWS_MAX || matches!(&own[..], [only] if is_key(only)) {
            let lists = own.into_iter().filter(is_key).map(|at| self.list(at));
            return Ok(lists.collect::<Result<Vec<_>>>()?.into_iter().collect());
        }
        let mut each = Vec::new();
        for row in distinct_rows(&self.arrays_of(&own), self.rows)? {
            match self.filters(scan, row)? {
                Some(filters) if filters.is_empty() => return Ok(Some(filters)),
                filters => each.extend(filters),
            }
        }
        if each.len() <= 1 {
            return Ok(each.pop());
        }
        let joined = |filters: Vec<Expr>| filters.into_iter().reduce(Expr::and);
        let any = any_of(each.into_iter().filter_map(joined).collect());
        Ok(Some(Vec::from_iter(any)))
    }

    /// Returns the positions of the comparisons with the columns of a scan.
    pub fn of_scan(&self, scan: &TableScan) -> Vec<usize> {
        let comparisons = self.conditions.comparisons.iter().enumerate();
        let own = comparisons.filter(|(_, of)| std::ptr::eq(of.scan, scan));
        own.map(|(at, _)| at).collect()
    }

    /// Returns the known values of the comparisons at these positions.
    pub fn arrays_of(&self, positions: &[usize]) -> Vec<ArrayRef> {
        let arrays = positions.iter().filter_map(|at| self.arrays[*at].clone());
        arrays.collect()
    }

    /// Returns the inner operand of a comparison, as filters refer to it.
    pub fn column(&self, at: usize) -> Expr {
        self.conditions.comparisons[at].part.expr.clone()
    }

    /// Returns `column IN (…)` for a key of the join, or `None` if no row matches.
    fn list(&self, at: usize) -> Result<Option<Expr>> {
        let Some(array) = &self.arrays[at] else {
            return Ok(Some(lit(true)));
        };
        let (mut list, mut any) = (Vec::new(), Vec::new());
        for row in distinct_rows(std::slice::from_ref(array), self.rows)? {
            match self.compared(at, row)? {
                Matching::Passing(Expr::BinaryExpr(equal)) => list.push(*equal.right),
                Matching::Passing(is_null) => any.push(is_null),
                Matching::None => {}
                Matching::Unknown => return Ok(Some(lit(true))),
            }
        }
        if !list.is_empty() {
            any.push(self.column(at).in_list(list, false));
        }
        Ok(any_of(any))
    }

    /// Returns filters that the partners of one outer row pass, or `None` if there are none.
    pub fn filters(&self, scan: &TableScan, row: usize) -> Result<Option<Vec<Expr>>> {
        self.all(&self.conditions.tests, scan, row)
    }

    fn all(&self, tests: &[Test], scan: &TableScan, row: usize) -> Result<Option<Vec<Expr>>> {
        let mut filters = Vec::new();
        for test in tests {
            match self.matching(test, scan, row)? {
                Matching::None => return Ok(None),
                Matching::Passing(filter) => filters.push(filter),
                Matching::Unknown => {}
            }
        }
        Ok(Some(filters))
    }

    fn matching(&self, test: &Test, scan: &TableScan, row: usize) -> Result<Matching> {
        Ok(match test {
            Test::Compare(at) if std::ptr::eq(self.conditions.comparisons[*at].scan, scan) => {
                self.compared(*at, row)?
            }
            Test::Compare(_) => Matching::Unknown,
            Test::All(tests) => match self.all(tests, scan, row)? {
                Some(filters) => {
                    let all = filters.into_iter().reduce(Expr::and);
                    all.map_or(Matching::Unknown, Matching::Passing)
                }
                None => Matching::None,
            },
            Test::Any(tests) => {
                let mut filters = Vec::new();
                for test in tests {
                    match self.matching(test, scan, row)? {
                        Matching::None => {}
                        Matching::Passing(filter) => filters.push(filter),
                        Matching::Unknown => return Ok(Matching::Unknown),
                    }
                }
                any_of(filters).map_or(Matching::None, Matching::Passing)
            }
        })
    }

    /// Returns the comparison at a position with the value of an outer row.
    pub fn compared(&self, at: usize, row: usize) -> Result<Matching> {
        let Some(array) = &self.arrays[at] else {
            return Ok(Matching::Unknown);
        };
        let (comparison, column) = (&self.conditions.comparisons[at], self.column(at));
        let mut value = ScalarValue::try_from_array(array, row)?;
        let op = match comparison.op {
            Operator::IsNotDistinctFrom if value.is_null() => {
                return Ok(Matching::Passing(column.is_null()));
            }
            _ if value.is_null() => return Ok(Matching::None),
            Operator::IsNotDistinctFrom => Operator::Eq,
            op => op,
        };
        let of = &convert::arrow_type(comparison.part.data_type);
        if of.is_integer() && array.data_type() != of {
            value = match value.cast_to(of) {
                Ok(value) => value,
                // An integer that does not fit into the column equals none of its values.
                Err(_) if op == Operator::Eq => return Ok(Matching::None),
                Err(_) => return Ok(Matching::Unknown),
            };
        }
        Ok(Matching::Passing(binary_expr(column, op, lit(value))))
    }
}

/// Returns the values of some columns in a row.
pub fn row_of(arrays: &[ArrayRef], row: usize) -> Result<Vec<ScalarValue>> {
    let values = arrays.iter();
    values
        .map(|of| ScalarValue::try_from_array(of, row))
        .collect()
}

/// Returns the first row with each combination of values.
pub fn distinct_rows(arrays: &[ArrayRef], rows: usize) -> Result<Vec<usize>> {
    let (mut seen, mut first) = (HashSet::new(), Vec::new());
    for row in 0..rows {
        checkpoints::check()?;
        if seen.insert(row_of(arrays, row)?) {
            first.push(row);
        }
    }
    Ok(first)
}

/// Connects filters with OR. The tree is flat, because other code recurses into it.
fn any_of(mut filters: Vec<Expr>) -> Option<Expr> {
    if filters.len() <= 1 {
        return filters.pop();
    }
    let second = filters.split_off(filters.len() / 2);
    Some(any_of(filters)?.or(any_of(second)?))
}
