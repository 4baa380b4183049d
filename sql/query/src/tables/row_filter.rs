//! The conditions of policies, compiled for one caller and one snapshot. `crate::policies` creates
//! them, and [`super::row_reader`] applies them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use datafusion::logical_expr::Expr;
use sql_catalog::catalog::Found;
use storage::keys::encoding::put_value;
use types::Result;
use types::ids::Version;
use types::schema::Table;
use types::value::Value;

/// Computes a value from the values of a row.
pub type Compute<T> = Arc<dyn Fn(&[Value]) -> Result<T> + Send + Sync>;

/// A condition on the rows of a table. It contains the results of its subqueries.
#[derive(Clone)]
pub struct RowFilter {
    /// The current definition of the table. The filter tests rows with these columns.
    pub table: Arc<Table>,
    pub(crate) test: Test,
    /// Positions of the columns that the test needs.
    pub(crate) positions: Vec<usize>,
    /// Conditions that all admitted rows satisfy, for finding them by their keys.
    pub(crate) implied: Vec<Expr>,
    /// True if the filter may be another one at a later time, although nobody writes.
    pub may_age: bool,
}

/// A condition in which NOT applies only to the leaves. NULL can therefore count as false.
#[derive(Clone)]
pub(crate) enum Test {
    All(Vec<Arc<RowFilter>>),
    Any(Vec<Arc<RowFilter>>),
    Expr(Compute<bool>),
    Set {
        values: Vec<Compute<Value>>,
        set: Arc<PolicySet>,
        wanted: Wanted,
    },
}

/// The relation to a set that admits a row.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wanted {
    In,
    NotIn,
    NotExists,
}

/// The result of a subquery.
pub struct PolicySet {
    /// The table that the subquery reads.
    pub table: Found<Table>,
    /// Admits the rows that belong to the set: those that satisfy the subquery's condition, and the
    /// policies of their table.
    pub rows: Arc<RowFilter>,
    /// Computes the values that a row contributes.
    pub(crate) values: Vec<Compute<Value>>,
    /// One row for each key of values, see [`key_of`].
    pub(crate) members: BTreeMap<Vec<u8>, Member>,
    /// True if a row has contributed NULL.
    pub(crate) has_null: bool,
}

/// A row that has contributed to a set.
pub(crate) struct Member {
    pub key: Vec<u8>,
    pub version: Version,
    /// Its values, in the columns that the subquery needs.
    pub values: Vec<Value>,
}

/// A fact on which the admission of a row depends.
pub enum Ground<'a> {
    /// A table has the row with this key and version.
    Row(&'a Found<Table>, &'a [u8], Version),
    /// A table lacks certain rows.
    Absence(&'a Found<Table>),
}

/// Returns the values of a row as bytes that are equal if the values are. Returns `None` if one of
/// them is NULL.
pub(crate) fn key_of(values: &[Compute<Value>], row: &[Value]) -> Result<Option<Vec<u8>>> {
    let mut key = Vec::new();
    for value in values {
        match value(row)? {
            Value::Null => return Ok(None),
            Value::SmallInt(number) => put_value(&mut key, &Value::BigInt(number.into())),
            Value::Int(number) => put_value(&mut key, &Value::BigInt(number.into())),
            value => put_value(&mut key, &value),
        }
    }
    Ok(Some(key))
}

impl RowFilter {
    /// Returns the filter that admits a row if all of these do.
    pub fn all(table: &Arc<Table>, parts: Vec<Arc<RowFilter>>) -> Arc<RowFilter> {
        let implied = parts.iter().flat_map(|part| part.implied.clone()).collect();
        RowFilter::combined(table, parts, implied, Test::All)
    }

    /// Returns the filter that admits a row if one of these does.
    pub fn any(table: &Arc<Table>, parts: Vec<Arc<RowFilter>>) -> Arc<RowFilter> {
        let implied = match parts.as_slice() {
            [only] => only.implied.clone(),
            _ => {
                let whole = |part: &Arc<RowFilter>| part.implied.iter().cloned().reduce(Expr::and);
                let each: Option<Vec<Expr>> = parts.iter().map(whole).collect();
                Vec::from_iter(each.and_then(|each| each.into_iter().reduce(Expr::or)))
            }
        };
        RowFilter::combined(table, parts, implied, Test::Any)
    }

    fn combined(
        table: &Arc<Table>,
        parts: Vec<Arc<RowFilter>>,
        implied: Vec<Expr>,
        test: fn(Vec<Arc<RowFilter>>) -> Test,
    ) -> Arc<RowFilter> {
        let positions = parts.iter().flat_map(|part| &part.positions);
        Arc::new(RowFilter {
            table: Arc::clone(table),
            positions: positions.copied().collect(),
            implied,
            may_age: parts.iter().any(|part| part.may_age),
            test: test(parts),
        })
    }

    /// Returns true if the filter admits a row.
    ///
    /// # Errors
    /// Those of the policy's expressions, and of the limits on work.
    pub fn admits(&self, row: &[Value]) -> Result<bool> {
        match &self.test {
            Test::All(parts) => Ok(first_with(parts, row, false)?.is_none()),
            Test::Any(parts) => Ok(first_with(parts, row, true)?.is_some()),
            Test::Expr(holds) => holds(row),
            Test::Set {
                values,
                set,
                wanted,
            } => {
                let is_in = key_of(values, row)?.map(|key| set.members.contains_key(&key));
                Ok(match wanted {
                    Wanted::In => is_in == Some(true),
                    Wanted::NotExists => is_in != Some(true),
                    Wanted::NotIn => {
                        !set.has_null && (is_in == Some(false) || set.members.is_empty())
                    }
                })
            }
        }
    }

    /// Adds the facts for which the filter admits a row.
    ///
    /// # Errors
    /// Those of [`RowFilter::admits`].
    pub fn grounds<'a>(&'a self, row: &[Value], found: &mut Vec<Ground<'a>>) -> Result<()> {
        match &self.test {
            Test::All(parts) => parts.iter().try_for_each(|part| part.grounds(row, found)),
            Test::Any(parts) => {
                first_with(parts, row, true)?.map_or(Ok(()), |part| part.grounds(row, found))
            }
            Test::Expr(_) => Ok(()),
            Test::Set {
                values,
                set,
                wanted: Wanted::In,
            } => match key_of(values, row)?.and_then(|key| set.members.get(&key)) {
                Some(member) => {
                    found.push(Ground::Row(&set.table, &member.key, member.version));
                    set.rows.grounds(&member.values, found)
                }
                None => Ok(()),
            },
            Test::Set { .. } => {
                let sets = self.sets().into_iter();
                found.extend(sets.map(|set| Ground::Absence(&set.table)));
                Ok(())
            }
        }
    }

    /// Returns the sets on which the filter depends, also through other sets, each once.
    pub fn sets(&self) -> Vec<&Arc<PolicySet>> {
        let (mut sets, mut pending) = (Vec::<&Arc<PolicySet>>::new(), vec![self]);
        while let Some(filter) = pending.pop() {
            match &filter.test {
                Test::All(parts) | Test::Any(parts) => pending.extend(parts.iter().map(|p| &**p)),
                Test::Set { set, .. } if !sets.iter().any(|known| Arc::ptr_eq(known, set)) => {
                    sets.push(set);
                    pending.push(&*set.rows);
                }
                Test::Set { .. } | Test::Expr(_) => {}
            }
        }
        sets
    }

    /// Returns the sets in which a new member may hide a row.
    pub(crate) fn negated_sets(&self) -> Vec<&Arc<PolicySet>> {
        let filters = self.sets().into_iter().map(|set| &*set.rows).chain([self]);
        let tests = filters.flat_map(RowFilter::set_tests);
        let negated = tests.filter(|(.., wanted)| *wanted != Wanted::In);
        negated.flat_map(|(test, ..)| test.sets()).collect()
    }

    /// Compares the filter with the same one for smaller sets. Returns conditions of which each
    /// newly admitted row satisfies one, or `None` if no such conditions are known.
    pub(crate) fn gained(&self, earlier: &RowFilter) -> Option<Vec<Expr>> {
        let mut conditions = Vec::new();
        let pairs = self.set_tests().into_iter().zip(earlier.set_tests());
        for ((test, set, _), (old_test, old_set, _)) in pairs {
            if set.members.keys().eq(old_set.members.keys()) {
                continue;
            }
            conditions.push(match (&test.implied[..], &old_test.implied[..]) {
                ([Expr::InList(all)], [Expr::InList(old)]) if set.values.len() == 1 => {
                    // Both lists have the order of their sets.
                    let (mut new, mut old) = (all.clone(), old.list.iter().peekable());
                    new.list
                        .retain(|value| old.next_if(|known| *known == value).is_none());
                    Expr::InList(new)
                }
                (implied, _) => implied.iter().cloned().reduce(Expr::and)?,
            });
        }
        Some(conditions)
    }

    /// Returns the parts of the filter that compare a row with a set.
    fn set_tests(&self) -> Vec<(&RowFilter, &PolicySet, Wanted)> {
        match &self.test {
            Test::All(parts) | Test::Any(parts) => {
                parts.iter().flat_map(|part| part.set_tests()).collect()
            }
            Test::Set { set, wanted, .. } => vec![(self, &**set, *wanted)],
            Test::Expr(_) => Vec::new(),
        }
    }
}

/// Returns the first of these filters that has this result for a row.
fn first_with<'a>(
    parts: &'a [Arc<RowFilter>],
    row: &[Value],
    result: bool,
) -> Result<Option<&'a RowFilter>> {
    for part in parts {
        if part.admits(row)? == result {
            return Ok(Some(&**part));
        }
    }
    Ok(None)
}

impl fmt::Debug for RowFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RowFilter({})", self.table.qualified_name())
    }
}
