//! Sorts the queries of WITH RECURSIVE, which can use queries that come after them.

use std::collections::{BTreeMap, BTreeSet};

use types::{Result, SqlState};

/// Returns the positions of the queries in topological order: each query comes after those that it
/// reads. Ties keep the written order. `used` has the names of the tables that each query reads.
///
/// # Errors
/// `INVALID_SQL` if queries use each other.
pub fn sorted(names: &[String], used: &[BTreeSet<String>]) -> Result<Vec<usize>> {
    let positions: BTreeMap<&String, usize> = names.iter().zip(0..).collect();
    let mut readers = vec![Vec::new(); names.len()];
    // For each query, the number of queries that it uses and that are not sorted yet.
    let mut missing = vec![0_usize; names.len()];
    for (reader, used) in used.iter().enumerate().take(names.len()) {
        let others = used.iter().filter(|name| **name != names[reader]);
        for read in others.filter_map(|name| positions.get(name)) {
            readers[*read].push(reader);
            missing[reader] += 1;
        }
    }
    let mut ready: BTreeSet<usize> = (0..names.len()).filter(|at| missing[*at] == 0).collect();
    let mut order = Vec::with_capacity(names.len());
    while let Some(next) = ready.pop_first() {
        order.push(next);
        for reader in &readers[next] {
            missing[*reader] -= 1;
            if missing[*reader] == 0 {
                ready.insert(*reader);
            }
        }
    }
    if order.len() < names.len() {
        let message = "not supported: mutual recursion between WITH queries; use one query";
        return Err(SqlState::Unsupported.invalid(message));
    }
    Ok(order)
}
