//! Orders the rows of a table that refers to itself, so that its foreign keys hold after each
//! INSERT.

use std::collections::BTreeMap;

use types::cell::to_text;
use types::value::Value;

/// The positions of the columns of a foreign key, and of those that they refer to.
pub type Reference = (Vec<usize>, Vec<usize>);

/// The position of a foreign key, and values of its columns. They are texts, because the columns
/// on its two sides can have different types.
type Key = (usize, Vec<String>);

/// The references between rows. The rows are numbered from 0, in the order in which they are added.
pub struct References<'a> {
    foreign_keys: &'a [Reference],
    /// The row that has each key.
    holders: BTreeMap<Key, usize>,
    /// The keys that each row refers to.
    wanted: Vec<Vec<Key>>,
}

impl<'a> References<'a> {
    pub fn new(foreign_keys: &'a [Reference]) -> References<'a> {
        References {
            foreign_keys,
            holders: BTreeMap::new(),
            wanted: Vec::new(),
        }
    }

    /// Adds the next row.
    pub fn add(&mut self, values: &[Value]) {
        let key = |number: usize, columns: &[usize]| -> Option<Key> {
            let text = |at: &usize| (!values[*at].is_null()).then(|| to_text(&values[*at]));
            Some((number, columns.iter().map(text).collect::<Option<_>>()?))
        };
        let (row, mut wanted) = (self.wanted.len(), Vec::new());
        for (number, (from, to)) in self.foreign_keys.iter().enumerate() {
            wanted.extend(key(number, from));
            self.holders.extend(key(number, to).map(|key| (key, row)));
        }
        self.wanted.push(wanted);
    }

    /// Returns all rows in groups. A group is one row, or rows that refer to each other in a cycle.
    /// It comes after the groups that it refers to. This is Kosaraju's algorithm for strongly
    /// connected components.
    pub fn groups(self) -> Vec<Vec<usize>> {
        let count = self.wanted.len();
        let (mut parents, mut children) = (vec![Vec::new(); count], vec![Vec::new(); count]);
        for (row, keys) in self.wanted.iter().enumerate() {
            for parent in keys.iter().filter_map(|key| self.holders.get(key)) {
                parents[row].push(*parent);
                children[*parent].push(row);
            }
        }
        let mut seen = vec![false; count];
        let rows = (0..count).rev();
        let finished: Vec<usize> = rows
            .flat_map(|row| visit(row, &children, &mut seen))
            .collect();
        seen.fill(false);
        let rows = finished.into_iter().rev();
        let groups = rows.map(|row| visit(row, &parents, &mut seen));
        groups.filter(|group| !group.is_empty()).collect()
    }
}

/// Returns the rows that can be reached from `start` and were not seen before, in the order in
/// which a depth-first search leaves them. It does not recurse, because chains can be very long.
fn visit(start: usize, edges: &[Vec<usize>], seen: &mut [bool]) -> Vec<usize> {
    let mut finished = Vec::new();
    if std::mem::replace(&mut seen[start], true) {
        return finished;
    }
    let mut path = vec![(start, edges[start].iter())];
    while let Some((row, mut rest)) = path.pop() {
        match rest.find(|next| !seen[**next]) {
            Some(&next) => {
                seen[next] = true;
                path.extend([(row, rest), (next, edges[next].iter())]);
            }
            None => finished.push(row),
        }
    }
    finished
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the groups of rows whose ids are their numbers, and that refer to these ids.
    fn groups(parents: &[Option<i64>]) -> Vec<Vec<usize>> {
        let foreign_keys = [(vec![1], vec![0])];
        let mut references = References::new(&foreign_keys);
        for (id, parent) in (0..).zip(parents) {
            references.add(&[Value::Int(id), parent.map_or(Value::Null, Value::BigInt)]);
        }
        let mut groups = references.groups();
        groups.iter_mut().for_each(|group| group.sort_unstable());
        groups
    }

    #[test]
    fn rows_follow_their_parents_and_a_cycle_is_one_group() {
        let parents = [Some(1), Some(2), Some(1), None, Some(4), Some(99)];
        let expected = [vec![1, 2], vec![0], vec![3], vec![4], vec![5]];
        assert_eq!(groups(&parents), expected);
        let chain: Vec<Option<i64>> = (1..=20_000).map(Some).collect();
        assert!(
            groups(&chain)
                .into_iter()
                .eq((0..20_000).rev().map(|row| vec![row]))
        );
    }
}
