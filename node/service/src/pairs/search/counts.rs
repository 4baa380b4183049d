//! Counts the keys that searches read.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use storage::keys::Kind;

use crate::pairs::database::Database;
use crate::pairs::reads::Reads;

/// Number of rows in one INSERT.
const BATCH: usize = 250;

fn ok(database: &mut Database, line: &str) -> (String, Reads) {
    let (reply, reads) = super::run(database, line);
    let rows = reply.unwrap_or_else(|_| panic!("{line:.200}: {:?}", database.last_error));
    (rows, reads)
}

/// Returns a database whose table `t` has this number of rows, with a column `value`.
fn filled(data_type: &str, size: usize, mut value: impl FnMut(usize) -> String) -> Database {
    let mut database = Database::new();
    let table = format!("CREATE TABLE t (id INT PRIMARY KEY, value {data_type})");
    ok(&mut database, &format!("CREATE NAMESPACE s; {table}"));
    for first in (0..size).step_by(BATCH) {
        let rows = (first..first + BATCH).map(|id| format!("({id}, '{}')", value(id)));
        let rows = Vec::from_iter(rows).join(", ");
        ok(&mut database, &format!("INSERT INTO t VALUES {rows}"));
    }
    database
}

/// The bound on the keys does not depend on `size`.
fn search_rare_words(size: usize) {
    let mut database = filled("TSVECTOR", size, |id| {
        let word = |word, count| {
            if id.is_multiple_of(size / count) {
                word
            } else {
                ""
            }
        };
        let (rare, seldom) = (word("rare:2", 10), word("seldom:3", 50));
        format!("common:1 {rare} {seldom} own{id}:4 usual:5")
    });
    ok(&mut database, "CREATE INDEX ON t USING gin (value)");
    for (query, matches) in [
        ("absent & common", 0),
        ("own7", 1),
        ("rare", 10),
        ("rar:*", 10),
        ("common & rare", 10),
        ("rare & usual", 10),
        ("common <-> rare", 10),
        ("rare & !absent", 10),
        ("(rare | own7) & common", 11),
        ("seldom", 50),
        ("seldom & common", 50),
    ] {
        let select = format!("SELECT count(*) FROM t WHERE value @@ '{query}'::tsquery");
        let (count, reads) = ok(&mut database, &select);
        let keys: usize = Kind::ALL.into_iter().map(|kind| reads.keys(kind)).sum();
        println!("{size} rows: {keys} keys for {matches} matches of {query}");
        assert_eq!(count, format!("({matches})"));
        assert!(keys <= 12 * matches + 50, "{reads:?}");
    }
}

#[test]
fn a_rare_word_reads_keys_in_proportion_to_its_matches() {
    search_rare_words(1_000);
    search_rare_words(5_000);
}

#[test]
#[ignore = "full tier"]
fn a_rare_word_reads_as_few_keys_in_100_000_rows() {
    search_rare_words(100_000);
}

/// Like embeddings, the vectors form clusters and are not centred. Their lengths differ too.
fn search_vectors(size: usize, dimensions: usize) {
    let mut random = StdRng::seed_from_u64(1);
    let mut near = |centre: &[i32]| -> Vec<i32> {
        // The sum of four bytes has about a normal distribution.
        let noisy = |value: &i32| {
            let [a, b, c, d] = random.random::<u32>().to_be_bytes();
            value + i32::from(a) + i32::from(b) - i32::from(c) - i32::from(d)
        };
        centre.iter().map(noisy).collect()
    };
    let centres = Vec::from_iter((0..100).map(|_| near(&vec![40; dimensions])));
    let mut vector = |id: usize| format!("{:?}", near(&centres[id % centres.len()]));
    let mut database = filled(&format!("VECTOR({dimensions})"), size, &mut vector);
    let mut searches = Vec::new();
    for operator in ["<->", "<=>", "<#>"] {
        for query in (0..3).map(&mut vector) {
            let select = format!("SELECT id FROM t ORDER BY value {operator} '{query}' LIMIT 10");
            let (scanned, reads) = ok(&mut database, &select);
            assert!(reads.keys(Kind::Row) >= size);
            searches.push((operator, select, scanned));
        }
    }
    ok(
        &mut database,
        "CREATE INDEX ON t USING hnsw (value vector_cosine_ops)",
    );
    for (operator, select, scanned) in searches {
        let (found, reads) = ok(&mut database, &select);
        let (rows, codes) = (reads.keys(Kind::Row), reads.keys(Kind::Search));
        println!("{size} vectors of {dimensions}, {operator}: {rows} rows, {codes} codes");
        assert_eq!(found, scanned);
        assert!(rows < 100);
    }
}

#[test]
fn the_best_10_vectors_fetch_fewer_than_100_rows() {
    search_vectors(2_000, 96);
}

#[test]
#[ignore = "full tier"]
fn the_best_10_of_100_000_vectors_fetch_fewer_than_100_rows() {
    search_vectors(100_000, 384);
}
