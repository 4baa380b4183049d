//! Creates the tables for the comparison with PostgreSQL. They contain all column types, NULLs,
//! duplicates and extreme values.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// The columns of the tables in [`WIDE`], with their kinds in the grammar.
pub const COLUMNS: [(&str, &str); 14] = [
    ("id", "int"),
    ("small", "int"),
    ("n", "int"),
    ("big", "big"),
    ("price", "dec"),
    ("ratio", "dbl"),
    ("name", "text"),
    ("flag", "bool"),
    ("day", "date"),
    ("moment", "stamp"),
    ("clock", "time"),
    ("code", "uuid"),
    ("doc", "json"),
    ("raw", "bytes"),
];
/// The columns of the table `pair`, which has a composite primary key.
pub const PAIR: [(&str, &str); 3] = [("room", "int"), ("who", "int"), ("note", "text")];
/// Tables with all column types. `extreme` also contains the smallest and largest values.
pub const WIDE: [&str; 3] = ["plain", "other", "extreme"];

const TYPES: &str = "id INT PRIMARY KEY, small SMALLINT, n INT, big BIGINT, price DECIMAL(12, 3), \
                     ratio DOUBLE PRECISION, name TEXT, flag BOOLEAN, day DATE, moment TIMESTAMP, \
                     clock TIME, code UUID, doc JSON, raw BYTEA";
/// Number of rows in each table.
const ROWS: i32 = 14;
/// One in this many values is NULL.
const NULL_EVERY: u32 = 6;

/// Returns the statements that create and fill the tables for a seed.
pub fn statements(seed: u64) -> Vec<String> {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut statements = Vec::new();
    for table in WIDE {
        statements.push(format!("CREATE TABLE {table} ({TYPES})"));
        let rows: Vec<String> = (1..=ROWS)
            .map(|id| row(&mut rng, id, table == "extreme"))
            .collect();
        statements.push(format!("INSERT INTO {table} VALUES {}", rows.join(", ")));
    }
    statements.push("CREATE INDEX other_name ON other (name)".into());
    let pair = "CREATE TABLE pair (room INT, who INT, note TEXT, PRIMARY KEY (room, who))";
    statements.push(pair.into());
    let rows = (0..4).flat_map(|room| (1..4).map(move |who| (room, who)));
    let rows: Vec<String> = rows
        .map(|(room, who)| format!("({room}, {who}, {})", pick(&mut rng, &TEXTS)))
        .collect();
    statements.push(format!("INSERT INTO pair VALUES {}", rows.join(", ")));
    statements
}

/// Returns statements that create indexes of one or two columns, in any order of values.
pub fn indexes(seed: u64) -> Vec<String> {
    let mut rng = StdRng::seed_from_u64(seed);
    let columns = COLUMNS.iter().filter(|(_, kind)| *kind != "json");
    let columns: Vec<&str> = columns.map(|(name, _)| *name).collect();
    let orders = ["ASC", "DESC", "NULLS FIRST", "DESC NULLS LAST"];
    let mut statements = vec!["CREATE INDEX ON pair (who)".to_owned()];
    for table in WIDE {
        for first in &columns {
            let mut parts = format!("{first} {}", pick(&mut rng, &orders));
            let second = pick(&mut rng, &columns);
            if second != *first && rng.random_bool(0.5) {
                parts = format!("{parts}, {second} {}", pick(&mut rng, &orders));
            }
            if rng.random_bool(0.75) {
                statements.push(format!("CREATE INDEX ON {table} ({parts})"));
            }
        }
    }
    statements
}

const TEXTS: [&str; 8] = ["'a'", "'b'", "'ab'", "'B'", "''", "'a b'", "'10'", "'ä'"];
const DAYS: [&str; 5] = [
    "'2024-02-29'",
    "'2024-01-31'",
    "'1969-07-20'",
    "'2023-12-31'",
    "'2024-02-29'",
];
const MOMENTS: [&str; 5] = [
    "'2024-02-29 00:00:00'",
    "'2024-01-31 23:59:59.999999'",
    "'1969-07-20 20:17:40'",
    "'2023-12-31 12:30:00.5'",
    "'2024-02-29 12:00:00'",
];
const CLOCKS: [&str; 3] = ["'00:00:00'", "'12:30:00.25'", "'23:59:59'"];
const CODES: [&str; 3] = [
    "'00000000-0000-0000-0000-000000000000'",
    "'6F9619FF-8B86-D011-B42D-00C04FC964FF'",
    "'ffffffff-ffff-ffff-ffff-ffffffffffff'",
];
const DOCS: [&str; 3] = ["'{\"a\": 1}'", "'[1, \"x\", null]'", "'7'"];
const BYTES: [&str; 3] = [r"'\x'", r"'\x00ff'", r"'\x61'"];

/// The smallest and largest values of SMALLINT, INT, BIGINT, DECIMAL(12, 3) and DOUBLE.
const ENDS: [[&str; 2]; 5] = [
    ["-32768", "32767"],
    ["-2147483648", "2147483647"],
    ["-9223372036854775808", "9223372036854775807"],
    ["-999999999.999", "999999999.999"],
    ["-1e300", "1e300"],
];

fn row(rng: &mut StdRng, id: i32, is_extreme: bool) -> String {
    let mut numbers = [
        rng.random_range(-3..4).to_string(),
        rng.random_range(-2..6).to_string(),
        rng.random_range(-5..50).to_string(),
        format!(
            "{}.{:03}",
            rng.random_range(-3..20),
            rng.random_range(0..1000)
        ),
        // Multiples of 0.25 can be added without rounding, so a sum does not depend on the order of
        // the rows.
        (f64::from(rng.random_range(-20..20)) / 4.0).to_string(),
    ];
    if is_extreme {
        for (number, ends) in numbers.iter_mut().zip(ENDS) {
            if rng.random_bool(0.5) {
                *number = pick(rng, &ends);
            }
        }
    }
    let mut values = numbers.to_vec();
    values.push(pick(rng, &TEXTS));
    values.push(pick(rng, &["true", "false"]));
    for texts in [&DAYS[..], &MOMENTS, &CLOCKS, &CODES, &DOCS, &BYTES] {
        values.push(pick(rng, texts));
    }
    for value in &mut values {
        if rng.random_ratio(1, NULL_EVERY) {
            *value = "NULL".to_owned();
        }
    }
    format!("({id}, {})", values.join(", "))
}

/// Returns a random item.
pub fn pick(rng: &mut StdRng, items: &[&str]) -> String {
    items[rng.random_range(0..items.len())].to_owned()
}
