//! Tests that one user's random statements never show or change another user's rows.
//!
//! Two namespaces have the same USER and STREAM tables. In one of them, victims have rows with the
//! same keys as the attacker's. The attacker runs each statement in both namespaces, and must not
//! be able to tell them apart. `USER_ROWS_SEED` repeats the statements of an earlier run.

use std::time::{Duration, Instant};

use cluster_tests::{User, size};
use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value, json};

use crate::support::own::Own;

/// A text that only the victims' rows contain. No statement of the attacker contains it.
const SECRET: &str = "top-secret";
/// Each round runs all templates once, in a random order.
const ROUNDS_MAX: usize = 8;
const ROUNDS_IN_GATE: usize = 2;
/// No further round begins after this time.
const LENGTH: Duration = Duration::from_secs(10);
/// Several times per round, the attacker starts again with the keys up to this one.
const ATTACKER_KEYS: u32 = 6;
/// The victims have the keys up to this one, and the attacker's statements use all of them.
const VICTIM_KEYS: u32 = 10;

/// All tables have the same columns.
const TABLES: [&str; 5] = ["parents", "children", "links", "heap", "events"];
const SCHEMA: &str = "
    CREATE USER TABLE parents (id INT PRIMARY KEY, code TEXT UNIQUE, n INT, note TEXT);
    CREATE USER TABLE children (id INT PRIMARY KEY, code TEXT UNIQUE,
        n INT REFERENCES parents ON DELETE CASCADE ON UPDATE CASCADE, note TEXT);
    CREATE USER TABLE links (id INT PRIMARY KEY, code TEXT UNIQUE,
        n INT REFERENCES parents ON DELETE SET NULL ON UPDATE SET NULL, note TEXT);
    CREATE USER TABLE heap (id INT UNIQUE, code TEXT UNIQUE, n INT, note TEXT);
    CREATE STREAM TABLE events (id INT PRIMARY KEY, code TEXT, n INT, note TEXT)
        WITH (TTL_SECONDS = 3600);
    CREATE INDEX ON parents (n DESC);
    CREATE INDEX ON children (lower(code)) WHERE n > 2;
    CREATE INDEX ON heap (n, note);
    CREATE VIEW all_parents AS SELECT * FROM parents;
    CREATE VIEW families AS
        SELECT c.id, p.code, c.n, p.note FROM parents p JOIN children c ON c.n = p.id";

/// The attacker's statements. [`Generator::part`] replaces the names in braces. No result depends
/// on the order in which rows are read.
const TEMPLATES: &[&str] = &[
    "SELECT * FROM {source} a",
    "SELECT * FROM {table} a WHERE id = {key}",
    "SELECT * FROM {table} a WHERE code = {code}",
    "SELECT * FROM {source} a WHERE {condition}",
    "SELECT * FROM {table} a WHERE {condition} ORDER BY id DESC LIMIT {key}",
    "SELECT n FROM {table} a ORDER BY n DESC LIMIT {key}",
    "SELECT count(*) FROM {table}",
    "SELECT count(*), min(id), max(id), max(note) FROM {source} a WHERE {condition}",
    "SELECT n, string_agg(note, ',' ORDER BY id) FROM {source} a GROUP BY n",
    "SELECT id, rank() OVER (ORDER BY n), to_jsonb(a) FROM {source} a",
    "SELECT * FROM {source} a {join} {source} b ON b.id = a.n",
    "SELECT * FROM {table} a {join} {table} b USING (code) WHERE a.id = {key}",
    "SELECT b.* FROM generate_series(1, 12) g (id) {join} {table} b ON b.id = g.id",
    "SELECT id, (SELECT max(note) FROM {table} b WHERE b.id = a.id + {key}) FROM {source} a",
    "SELECT * FROM {source} a, LATERAL (SELECT note FROM {table} b WHERE b.n = a.id) c",
    "SELECT * FROM {source} a {combine} SELECT * FROM {source} b",
    "WITH RECURSIVE r (id) AS (SELECT 1 UNION SELECT a.id + 1 FROM r JOIN {table} a USING (id)) \
     SELECT * FROM r",
    // The error of this cast would contain the note.
    "SELECT note::INT FROM {table} WHERE id = {key}",
    "SELECT * FROM {table} a WHERE id = {key} FOR UPDATE",
    "SELECT * FROM system.columns WHERE namespace_id = current_schema()",
    "SELECT * FROM system.users",
    "SELECT count(*) FROM system.audit_log WHERE subject_user_id = '{victim}'",
    "SELECT relname, reltuples, relpages, pg_total_relation_size(oid) FROM pg_class \
     WHERE relnamespace = (SELECT oid FROM pg_namespace WHERE nspname = current_schema())",
    "INSERT INTO {table} VALUES {row} {returning}",
    "INSERT INTO {table} VALUES {row}, {row} ON CONFLICT DO NOTHING {returning}",
    "INSERT INTO {updated} AS a VALUES {row} ON CONFLICT (id) \
     DO UPDATE SET note = a.note || excluded.note {returning}",
    "INSERT INTO {updated} AS a VALUES {row} ON CONFLICT (code) \
     DO UPDATE SET note = (SELECT max(note) FROM {source} b) WHERE a.n > {key} {returning}",
    "INSERT INTO {table} SELECT * FROM {source} a WHERE {condition} ORDER BY id \
     ON CONFLICT DO NOTHING {returning}",
    "UPDATE {updated} a SET note = note || 'u' WHERE {condition} {returning}",
    "UPDATE {updated} a SET code = {code}, n = {key} WHERE id = {key} {returning}",
    "UPDATE parents a SET id = {key} WHERE id = {key} {returning}",
    "UPDATE all_parents SET n = {key} WHERE code = {code} RETURNING *",
    "UPDATE {updated} a SET note = b.note FROM {source} b WHERE b.id = a.n {returning}",
    "UPDATE {updated} a SET note = (SELECT min(note) FROM {table} b WHERE b.id > a.id) {returning}",
    "DELETE FROM {table} a WHERE {condition} {returning}",
    "DELETE FROM parents a WHERE id = {key} {returning}",
    "DELETE FROM {table} a USING {source} b WHERE b.id = a.id + {key} {returning}",
    "WITH gone AS (DELETE FROM heap a WHERE {condition} RETURNING *) \
     INSERT INTO events SELECT * FROM gone ORDER BY id ON CONFLICT DO NOTHING RETURNING *",
    "MERGE INTO {updated} a USING {source} b ON b.id = a.id \
     WHEN MATCHED AND a.n > {key} THEN DELETE WHEN MATCHED THEN UPDATE SET note = b.note",
    "MERGE INTO {updated} a USING (VALUES {row}) b (id, code, n, note) ON b.id = a.id \
     WHEN MATCHED THEN UPDATE SET note = a.note || b.note \
     WHEN NOT MATCHED THEN INSERT VALUES (b.id, b.code, b.n, b.note)",
    "TRUNCATE {table} CASCADE",
    "BEGIN; DELETE FROM {table} a WHERE {condition}; INSERT INTO {table} VALUES {row} \
     ON CONFLICT DO NOTHING; SELECT * FROM {source} a; COMMIT",
    "EXECUTE AS USER '{attacker}' (SELECT * FROM {table} a WHERE {condition})",
    "EXECUTE AS USER '{victim}' (SELECT * FROM {table})",
    "EXECUTE AS USER '{victim}' (DELETE FROM {table} a {returning})",
];

/// The templates of the parts of statements.
const PARTS: &[(&str, &[&str])] = &[
    ("table", &TABLES),
    ("updated", &["parents", "children", "links", "heap"]),
    (
        "source",
        &[
            "{table}",
            "{table}",
            "all_parents",
            "families",
            "(SELECT * FROM {table} a WHERE {condition})",
        ],
    ),
    (
        "condition",
        &[
            "a.id = {key}",
            "a.id > {key}",
            "a.id IN ({key}, {key}, {key})",
            "a.code = {code}",
            "a.code >= {code}",
            "a.n BETWEEN {key} AND 9",
            "lower(a.code) = {code} AND a.n > 2",
            "a.id = {key} OR a.n = {key}",
            "a.note LIKE '%secret%'",
            "a.n IN (SELECT id FROM {table} WHERE n <> {key})",
            "NOT EXISTS (SELECT 1 FROM {table} z WHERE z.id = a.id + {key})",
        ],
    ),
    ("code", &["'c{key}'"]),
    ("row", &["({key}, {code}, {key}, 'new')"]),
    ("join", &["JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"]),
    ("combine", &["UNION", "UNION ALL", "INTERSECT", "EXCEPT"]),
    (
        "returning",
        &[
            "",
            "RETURNING *",
            "RETURNING (SELECT max(note) FROM {table} z)",
        ],
    ),
];

struct Generator<'a> {
    rng: StdRng,
    attacker: &'a str,
    victims: &'a [String],
}

impl Generator<'_> {
    fn expand(&mut self, template: &str) -> String {
        let Some((before, rest)) = template.split_once('{') else {
            return template.to_owned();
        };
        let (name, after) = rest.split_once('}').unwrap();
        format!("{before}{}{}", self.part(name), self.expand(after))
    }

    fn part(&mut self, name: &str) -> String {
        match name {
            "key" => self.rng.random_range(1..=VICTIM_KEYS).to_string(),
            "attacker" => self.attacker.to_owned(),
            "victim" => self.victims[self.rng.random_range(0..self.victims.len())].clone(),
            _ => {
                let (_, templates) = PARTS.iter().find(|(known, _)| *known == name).unwrap();
                let template = templates[self.rng.random_range(0..templates.len())];
                self.expand(template)
            }
        }
    }
}

/// Runs statements in a namespace. Returns the error or the results, with sorted rows and without
/// the name of the namespace.
async fn answer(user: &User, namespace: &str, sql: &str) -> Result<Vec<Value>, String> {
    let request = json!({"sql": sql, "namespace_id": namespace});
    let reply = user.post("/v1/api/sql", &request).await;
    assert!(reply.status < 500, "{sql}: {reply:?}");
    let text = |value: &Value| value.to_string().replace(namespace, "");
    if reply.status != 200 {
        return Err(text(&reply.body["error"]));
    }
    let results = reply.results().iter().map(|result| {
        let rows = result["rows"].as_array().into_iter().flatten();
        let mut rows: Vec<String> = rows.map(text).collect();
        rows.sort_unstable();
        json!({"rows": rows, "count": result["row_count"], "message": text(&result["message"])})
    });
    Ok(results.collect())
}

/// Returns the statements that run one statement for each table, on the rows of `owner`.
fn for_each_table(owner: &str, statement: impl Fn(&str) -> String) -> String {
    let as_owner = |table| format!("EXECUTE AS USER '{owner}' ({})", statement(table));
    TABLES.map(as_owner).join("; ")
}

/// Returns the statements that give `owner` the rows with the keys up to `last`.
fn fill(owner: &str, last: u32, note: &str) -> String {
    let rows = (1..=last).map(|id| format!("({id}, 'c{id}', {}, '{note}')", last + 1 - id));
    let rows = rows.collect::<Vec<_>>().join(", ");
    for_each_table(owner, |table| format!("INSERT INTO {table} VALUES {rows}"))
}

fn read_all(owner: &str) -> String {
    for_each_table(owner, |table| format!("SELECT * FROM {table}"))
}

/// The attacker, and the namespaces with and without the victims' rows.
struct Twins<'a> {
    attacker: &'a User,
    shared: &'a str,
    alone: &'a str,
}

impl Twins<'_> {
    /// Runs statements in both namespaces, and compares the answers. Returns true if they succeed.
    async fn compare(&self, sql: &str) -> bool {
        let (shared, alone) = tokio::join!(
            answer(self.attacker, self.shared, sql),
            answer(self.attacker, self.alone, sql)
        );
        assert!(!format!("{shared:?}").contains(SECRET), "{sql}: {shared:?}");
        assert_eq!(shared, alone, "the answer depends on other users: {sql}");
        if let Err(error) = &shared {
            println!("{sql}: {error}");
        }
        shared.is_ok()
    }
}

#[tokio::test]
async fn random_statements_never_show_or_change_the_rows_of_other_users() {
    let seed = std::env::var("USER_ROWS_SEED");
    let seed: u64 = seed.map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    println!("USER_ROWS_SEED={seed}");
    let own = Own::small().await;
    let (root, attacker) = (&own.root, own.alice.name.as_str());
    let (shared, alone) = (own.sql("{ns}_shared"), own.sql("{ns}_alone"));
    for namespace in [&shared, &alone] {
        root.ok(&format!("CREATE NAMESPACE {namespace}")).await;
        answer(root, namespace, SCHEMA).await.unwrap();
    }
    // Keys contain the name of the owner, so these rows are stored next to the attacker's.
    let victims = [own.sql("{ns}_alic"), format!("{attacker}2")];
    let read_victims = victims.each_ref().map(|victim| read_all(victim)).join("; ");
    for victim in &victims {
        let rows = fill(victim, VICTIM_KEYS, SECRET);
        answer(root, &shared, &rows).await.unwrap();
    }
    let before = answer(root, &shared, &read_victims).await.unwrap();
    assert!(before.iter().all(|rows| rows.to_string().contains(SECRET)));

    let twins = Twins {
        attacker: &own.alice,
        shared: &shared,
        alone: &alone,
    };
    let mut generator = Generator {
        rng: StdRng::seed_from_u64(seed),
        attacker,
        victims: &victims,
    };
    let refill = for_each_table(attacker, |table| format!("DELETE FROM {table}"));
    let refill = format!(
        "BEGIN; {refill}; {}; COMMIT",
        fill(attacker, ATTACKER_KEYS, "own")
    );
    let (started, mut templates) = (Instant::now(), TEMPLATES.to_vec());
    let (mut count, mut succeeded) = (0, 0);
    let rounds = size::by_tier(ROUNDS_IN_GATE, ROUNDS_MAX);
    for _ in (0..rounds).take_while(|_| started.elapsed() < LENGTH) {
        templates.shuffle(&mut generator.rng);
        for some in templates.chunks(TEMPLATES.len().div_ceil(3)) {
            assert!(twins.compare(&refill).await);
            for template in some {
                count += 1;
                succeeded += usize::from(twins.compare(&generator.expand(template)).await);
            }
            assert!(twins.compare(&read_all(attacker)).await);
        }
        let after = answer(root, &shared, &read_victims).await.unwrap();
        assert_eq!(after, before, "the rows of other users have changed");
    }
    println!("{succeeded} of {count} statements succeeded");
    assert!(3 * succeeded > 2 * count, "too many statements failed");
}
