//! Generates random statements from the grammar.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::grammar::{LITERALS, RULES, entry};
use super::tables::{COLUMNS, PAIR, WIDE, pick};
use super::tree::Tree;

/// Maximum nesting depth of expressions.
const DEPTH: u8 = 3;
/// Kinds of expressions, as named in the grammar, that can be a result column.
const VALUES: [&str; 9] = [
    "int", "big", "dec", "dbl", "text", "bool", "date", "time", "stamp",
];
/// Groups of kinds that can be in the same column of a UNION, INTERSECT or EXCEPT.
const ALIKE: [&[&str]; 3] = [&["int", "big", "dec", "dbl"], &["text"], &["date", "stamp"]];

/// A generated or recorded statement.
#[derive(Clone, Debug)]
pub struct Statement {
    /// The statement.
    pub tree: Tree,
    /// For a write, the query that reads the changed table afterwards.
    pub shows: Option<String>,
}

/// Generates the statement with this number. The same seed and number always give the same
/// statement.
pub fn statement(seed: u64, number: u64) -> Statement {
    let seed = seed
        .wrapping_mul(0x9E37_79B9_7F4A_7C15)
        .wrapping_add(number);
    let mut generator = Generator {
        rng: StdRng::seed_from_u64(seed),
        columns: Vec::new(),
    };
    if generator.chance(0.12) {
        return generator.write();
    }
    let tree = generator.query(2, None);
    Statement { tree, shows: None }
}

/// Returns the simplest literal of a kind.
pub fn simplest(kind: &str) -> Option<&'static str> {
    entry(LITERALS, kind).first().copied()
}

struct Generator {
    rng: StdRng,
    /// The columns in scope, with their kinds.
    columns: Vec<(String, &'static str)>,
}

impl Generator {
    fn chance(&mut self, probability: f64) -> bool {
        self.rng.random_bool(probability)
    }

    fn pick(&mut self, items: &[&str]) -> String {
        pick(&mut self.rng, items)
    }

    fn kind(&mut self, kinds: &[&'static str]) -> &'static str {
        kinds[self.rng.random_range(0..kinds.len())]
    }

    /// Generates an expression of a kind. Occasionally it has a wrong type on purpose, which both
    /// servers should reject.
    fn expr(&mut self, kind: &'static str, depth: u8) -> Tree {
        let wrong = VALUES.contains(&kind) && self.chance(0.01);
        let made = if wrong { self.kind(&VALUES) } else { kind };
        let rules = entry(RULES, made);
        let is_value = VALUES.contains(&made);
        if rules.is_empty() || is_value && (depth == 0 || self.chance(0.35)) {
            let text = self.leaf(made);
            return Tree::leaf(kind, text);
        }
        let rule = rules[self.rng.random_range(0..rules.len())];
        Tree::of(kind, rule, |name| {
            self.expr(known(name), depth.saturating_sub(1))
        })
    }

    fn leaf(&mut self, kind: &str) -> String {
        let columns = self.columns.iter().filter(|(_, of)| *of == kind);
        let columns: Vec<String> = columns.map(|(name, _)| name.clone()).collect();
        if !columns.is_empty() && self.chance(0.75) {
            return columns[self.rng.random_range(0..columns.len())].clone();
        }
        self.pick(entry(LITERALS, kind))
    }

    /// Generates a query. If `kinds` are given, its columns have these types and the names `c0`,
    /// `c1` and so on.
    fn query(&mut self, depth: u8, kinds: Option<&[&'static str]>) -> Tree {
        let outer = std::mem::take(&mut self.columns);
        let count = self.rng.random_range(1..4);
        let any: Vec<&str> = (0..count).map(|_| self.kind(&VALUES)).collect();
        let query = if depth > 0 && kinds.is_none() && self.chance(0.15) {
            self.set_operation(depth, count)
        } else {
            let kinds_or_any = kinds.unwrap_or(&any);
            self.select(depth, kinds_or_any, kinds.is_some())
        };
        self.columns = outer;
        query
    }

    fn select(&mut self, depth: u8, kinds: &[&'static str], is_named: bool) -> Tree {
        let from = self.from(depth);
        let is_single = !from.to_string().contains("JOIN");
        let shape = self.rng.random_range(0..10);
        let (mut items, mut tail) = (Vec::new(), Vec::new());
        match shape {
            0..3 if !is_named => {
                let keys = self.rng.random_range(0..3);
                for _ in 0..keys {
                    let kind = self.kind(&VALUES);
                    items.push(self.expr(kind, 1));
                }
                let by: Vec<String> = items.iter().map(Tree::to_string).collect();
                for _ in 0..=self.rng.random_range(0..2) {
                    items.push(self.expr("agg", DEPTH));
                }
                if keys > 0 {
                    tail.push(Tree::leaf("?group", format!(" GROUP BY {}", by.join(", "))));
                }
                if self.chance(0.2) {
                    tail.push(Tree::leaf("?having", " HAVING count(*) > 1"));
                }
            }
            3 | 4 if is_single && !is_named => {
                items.push(Tree::leaf("int", "id"));
                items.push(self.expr("win", DEPTH));
            }
            _ => items.extend(kinds.iter().copied().map(|kind| self.expr(kind, DEPTH))),
        }
        let width = items.len();
        let list = self.list(items, is_named);
        let filter = if self.chance(0.5) {
            Tree::of("?where", " WHERE {bool}", |_| self.expr("bool", DEPTH))
        } else {
            Tree::leaf("?where", "")
        };
        let distinct = if self.chance(0.1) { "DISTINCT " } else { "" };
        let mut parts = vec![Tree::leaf("?distinct", distinct), list, from, filter];
        parts.append(&mut tail);
        let order = self.order(width);
        parts.push(order);
        sequence("query", "SELECT ", parts)
    }

    fn list(&mut self, items: Vec<Tree>, is_named: bool) -> Tree {
        let items = items.into_iter().enumerate().map(|(at, item)| {
            let name = match is_named {
                true => format!(" AS c{at}"),
                false if self.chance(0.1) => format!(" AS x{at}"),
                false => String::new(),
            };
            let (kind, comma) = if at == 0 {
                ("item", "")
            } else {
                ("?item", ", ")
            };
            Tree::of(kind, &format!("{comma}{{item}}{name}"), |_| item.clone())
        });
        sequence("list", "", items.collect())
    }

    /// Generates an ORDER BY of all columns, and sometimes a LIMIT. With fewer columns, the order
    /// of the rows could differ between the servers.
    fn order(&mut self, width: usize) -> Tree {
        if self.chance(0.4) {
            return Tree::leaf("?order", "");
        }
        let directions = ["", " DESC", " NULLS FIRST", " DESC NULLS LAST"];
        let keys: Vec<String> = (1..=width)
            .map(|at| format!("{at}{}", self.pick(&directions)))
            .collect();
        let limit = match self.rng.random_range(0..6) {
            0 => " LIMIT 3",
            1 => " LIMIT 2 OFFSET 1",
            2 => " OFFSET 2",
            _ => "",
        };
        Tree::of(
            "?order",
            &format!(" ORDER BY {}{{?limit}}", keys.join(", ")),
            |_| Tree::leaf("?limit", limit),
        )
    }

    fn set_operation(&mut self, depth: u8, count: usize) -> Tree {
        let columns: Vec<&[&'static str]> = (0..count)
            .map(|_| ALIKE[self.rng.random_range(0..ALIKE.len())])
            .collect();
        let mut side = || {
            let outer = std::mem::take(&mut self.columns);
            let from = self.from(depth - 1);
            let items = columns.iter().map(|alike| {
                let kind = self.kind(alike);
                self.expr(kind, 1)
            });
            let items = items.collect();
            let list = self.list(items, false);
            self.columns = outer;
            sequence("query", "SELECT ", vec![list, from])
        };
        let (left, right) = (side(), side());
        let operators = [
            "UNION",
            "UNION ALL",
            "INTERSECT",
            "EXCEPT",
            "EXCEPT ALL",
            "INTERSECT ALL",
        ];
        let operator = Tree::leaf("operator", format!(" {} ", self.pick(&operators)));
        let order = self.order(count);
        sequence("query", "", vec![left, operator, right, order])
    }

    /// Generates a FROM clause and adds its columns to the scope.
    fn from(&mut self, depth: u8) -> Tree {
        let tables = if self.chance(0.2) { 3 } else { 2 };
        let table = self.pick(&WIDE[..tables]);
        match self.rng.random_range(0..12) {
            0..5 => {
                self.enter("", &COLUMNS);
                Tree::leaf("?from", format!(" FROM {table}"))
            }
            5 => {
                self.enter("", &PAIR);
                Tree::leaf("?from", " FROM pair")
            }
            6 | 7 if depth > 0 => {
                let kinds = [self.kind(&VALUES), self.kind(&VALUES)];
                let query = self.query(depth - 1, Some(&kinds));
                let names = [("q.c0", kinds[0]), ("q.c1", kinds[1])];
                self.enter("", &names);
                Tree::of("?from", " FROM ({query}) q", |_| query.clone())
            }
            8 => {
                let join = self.pick(&["JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"]);
                self.enter("", &[("n", "int")]);
                self.enter("a.", &COLUMNS);
                self.enter("b.", &COLUMNS);
                Tree::leaf("?from", format!(" FROM {table} a {join} other b USING (n)"))
            }
            9 => {
                self.enter("a.", &COLUMNS);
                self.enter("p.", &PAIR);
                let join = self.pick(&["JOIN", "LEFT JOIN"]);
                Tree::leaf(
                    "?from",
                    format!(" FROM {table} a {join} pair p ON p.room = a.n"),
                )
            }
            _ => {
                self.enter("a.", &COLUMNS);
                self.enter("b.", &COLUMNS);
                let join = self.pick(&["JOIN", "LEFT JOIN", "RIGHT JOIN", "FULL JOIN"]);
                let on = self.pick(&["a.n = b.n", "a.name = b.name", "a.id = b.n", "a.big = b.n"]);
                // The branches of a UNION ALL reach the join as separate streams.
                let other = match self.chance(0.25) {
                    true => format!("(SELECT * FROM other UNION ALL SELECT * FROM {table})"),
                    false => "other".to_owned(),
                };
                let join = format!(" FROM {table} a {join} {other} b ON {on}{{?and}}");
                Tree::of("?from", &join, |_| {
                    if self.chance(0.7) {
                        return Tree::leaf("?and", "");
                    }
                    Tree::of("?and", " AND {bool}", |_| self.expr("bool", 1))
                })
            }
        }
    }

    fn enter(&mut self, prefix: &str, columns: &[(&str, &'static str)]) {
        let columns = columns.iter();
        self.columns
            .extend(columns.map(|(name, kind)| (format!("{prefix}{name}"), *kind)));
    }

    fn write(&mut self) -> Statement {
        self.enter("", &COLUMNS);
        let value = |generator: &mut Generator| {
            let all = [
                ("n", "int"),
                ("price", "dec"),
                ("name", "text"),
                ("big", "big"),
            ];
            let (column, kind) = all[generator.rng.random_range(0..all.len())];
            (column, generator.expr(kind, 2))
        };
        let filter = Tree::of("?where", " WHERE {bool}", |_| self.expr("bool", 2));
        let returning = if self.chance(0.5) {
            Tree::of("?returning", " RETURNING id, {text}", |_| {
                self.expr("text", 1)
            })
        } else {
            Tree::leaf("?returning", "")
        };
        let (column, value) = value(self);
        let (start, parts) = match self.rng.random_range(0..3) {
            0 => (
                format!("INSERT INTO plain (id, {column}) SELECT id + 100, "),
                vec![value, Tree::leaf("from", " FROM other"), filter, returning],
            ),
            1 => (
                format!("UPDATE plain SET {column} = "),
                vec![value, filter, returning],
            ),
            _ => ("DELETE FROM plain".to_owned(), vec![filter, returning]),
        };
        Statement {
            tree: sequence("write", &start, parts),
            shows: Some("SELECT * FROM plain ORDER BY id".into()),
        }
    }
}

/// Creates a tree whose text is `start`, followed by all `parts`.
fn sequence(kind: &'static str, start: &str, parts: Vec<Tree>) -> Tree {
    let template = format!("{start}{}", "{part}".repeat(parts.len()));
    let mut parts = parts.into_iter();
    Tree::of(kind, &template, |_| {
        parts.next().expect("there is a part for each name")
    })
}

/// Returns the name of a kind as a static text. Panics if the grammar does not have it.
fn known(name: &str) -> &'static str {
    let names = RULES.iter().chain(LITERALS).map(|(kind, _)| *kind);
    let mut found = names.filter(|kind| *kind == name);
    found
        .next()
        .unwrap_or_else(|| panic!("the grammar has no {name}"))
}

impl Statement {
    /// Creates a statement from `recorded.sql`.
    pub fn recorded(sql: &str) -> Statement {
        Statement {
            tree: Tree::leaf("recorded", sql),
            shows: None,
        }
    }
}
