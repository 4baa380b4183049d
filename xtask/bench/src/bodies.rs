//! Creates all request bodies before a measurement starts, and the random numbers by which clients
//! choose one of them.

use std::sync::Arc;

use api::SqlRequest;
use bytes::Bytes;
use serde_json::{Value, json};

/// Number of different rows. It is large enough that caches and compression do not distort the
/// result.
const ROWS: i64 = 1_024;
/// Length of a message's text, in bytes.
const MESSAGE_BYTES: usize = 200;

/// Pseudo-random numbers that are the same in every run (xorshift64*, Marsaglia 2003, Vigna 2016).
#[derive(Clone, Debug)]
pub struct Numbers(u64);

impl Numbers {
    /// Returns the sequence of numbers that belongs to a seed.
    pub fn new(seed: u64) -> Numbers {
        // Multiply, so that similar seeds give different numbers. Avoid the state 0, which would
        // never change.
        Numbers((seed + 1).wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1)
    }

    pub fn next(&mut self) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        self.0.wrapping_mul(0x2545_F491_4F6C_DD1D)
    }

    /// Returns a number below `bound`, which must not be 0.
    pub fn below(&mut self, bound: usize) -> usize {
        // Use the high half, because the low bits of this generator are weak.
        let number = usize::try_from(self.next() >> 32).expect("32 bits fit");
        number % bound
    }
}

/// The values of a new row.
#[derive(Clone, Debug)]
pub struct Row {
    pub author: String,
    /// A text of 200 bytes.
    pub msg: String,
    pub n: i64,
}

/// Returns the rows that each client inserts one after the other.
pub fn rows() -> Vec<Row> {
    let mut numbers = Numbers::new(0);
    let row = |n| Row {
        author: format!("author-{}", numbers.below(100)),
        msg: text(&mut numbers),
        n,
    };
    (0..ROWS).map(row).collect()
}

/// Request bodies that all clients share.
pub type Bodies = Arc<[Bytes]>;

/// Returns the INSERT of a row, whose values are parameters.
pub fn insert_sql(table: &str) -> String {
    format!("INSERT INTO {table} (author, msg, n) VALUES ($1, $2, $3)")
}

/// Returns bodies of INSERTs of single rows, with parameters.
pub fn inserts(table: &str) -> Bodies {
    let sql = insert_sql(table);
    rows()
        .into_iter()
        .map(|row| body(&sql, vec![json!(row.author), json!(row.msg), json!(row.n)]))
        .collect()
}

/// Returns bodies of SELECTs of single rows.
pub fn point_selects(table: &str, ids: &[String]) -> Bodies {
    let sql = format!("SELECT id, author, msg, n, created FROM {table} WHERE id = $1");
    ids.iter().map(|id| body(&sql, vec![json!(id)])).collect()
}

fn body(sql: &str, params: Vec<Value>) -> Bytes {
    let request = SqlRequest::with_params(sql, params);
    let text = serde_json::to_vec(&request).expect("strings and numbers are JSON");
    text.into()
}

/// Returns random words, which compress no better than real messages.
fn text(numbers: &mut Numbers) -> String {
    const LETTERS: &[u8] = b"abcdefghijklmnopqrstuvwxyz     .";
    let letter = |_| char::from(LETTERS[numbers.below(LETTERS.len())]);
    (0..MESSAGE_BYTES).map(letter).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn inserts_are_valid_and_have_different_texts() {
        let mut texts = BTreeSet::new();
        for body in inserts("bench.rows").iter() {
            let request: SqlRequest = serde_json::from_slice(body).unwrap();
            let params = request.params.unwrap();
            let params: Vec<Value> = params
                .iter()
                .map(|param| serde_json::from_str(param.json()).unwrap())
                .collect();
            assert!(params[0].is_string() && params[2].is_number());
            let text = params[1].as_str().unwrap().to_owned();
            assert_eq!(text.len(), 200);
            texts.insert(text);
        }
        assert_eq!(texts.len(), 1_024);
    }

    #[test]
    fn point_selects_contain_their_id() {
        let bodies = point_selects("bench.rows", &["a".into(), "b".into()]);
        let request: SqlRequest = serde_json::from_slice(&bodies[1]).unwrap();
        assert_eq!(request.params.unwrap()[0].json(), r#""b""#);
    }

    #[test]
    fn random_numbers_cover_the_range_and_depend_on_the_seed() {
        let mut numbers = Numbers::new(7);
        let reached: BTreeSet<usize> = (0..1_000).map(|_| numbers.below(10)).collect();
        assert_eq!(reached.len(), 10);
        assert_ne!(Numbers::new(1).next(), Numbers::new(2).next());
    }
}
