//! Row policies mean what they mean in PostgreSQL. Each seed draws policies and statements from the
//! lists in `policy_cases.txt`. Users run the statements on both servers, which must return the
//! same rows, counts and SQLSTATEs, and must store the same rows afterwards.
//!
//! `POLICY_CASES_SEED` selects the first seed.

use std::collections::BTreeMap;

use bytes::Bytes;
use cluster_tests::differential::postgres::{Postgres, refusal};
use cluster_tests::user::PASSWORD;
use cluster_tests::{Cluster, size};
use futures::TryStreamExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio_postgres::{Client, Error, NoTls, SimpleQueryMessage};

use crate::postgres::clients::{connect, root};

/// Number of seeds. Each has its own policies.
const SEEDS: u64 = 100;
/// The same number in the gate.
const SEEDS_IN_GATE: u64 = 20;
/// Number of statements for each seed. A statement sees the changes of those before it.
const STATEMENTS: usize = 10;
/// The first rows are restored when fewer than these are left.
const ROWS_MIN: usize = 7;
/// The ways in which statements end. Any other is a mistake in the lists.
const ENDINGS: [&str; 6] = ["22012", "22P02", "23505", "42501", "no rows", "rows"];

/// The entries of each list in `policy_cases.txt`.
struct Lists(BTreeMap<&'static str, Vec<String>>);

impl Lists {
    fn read() -> Lists {
        let (mut lists, mut name) = (BTreeMap::<&str, Vec<String>>::new(), "");
        for line in include_str!("policy_cases.txt").lines() {
            match line.chars().next() {
                None | Some('#') => {}
                Some('[') => name = line.trim_matches(['[', ']']),
                Some(' ') => {
                    let entry = lists.get_mut(name).unwrap().last_mut().unwrap();
                    entry.push_str(&line[1..]);
                }
                Some(_) => lists.entry(name).or_default().push(line.to_owned()),
            }
        }
        Lists(lists)
    }

    /// Returns all entries of a list as one script.
    fn script(&self, name: &str) -> String {
        self.0[name].join(";\n")
    }
}

/// Draws the cases of one seed.
struct Draw<'a> {
    lists: &'a Lists,
    random: StdRng,
    /// The id that `{new}` stood for last.
    last_id: u32,
}

impl Draw<'_> {
    /// Returns a random entry of a list, in which the names of other lists are replaced.
    fn entry(&mut self, name: &str) -> String {
        if name == "new" {
            self.last_id += 1;
            return self.last_id.to_string();
        }
        let lists = self.lists;
        let mut rest = lists.0[name].choose(&mut self.random).unwrap().as_str();
        let mut text = String::new();
        while let Some((before, after)) = rest.split_once('{') {
            let (inner, after) = after.split_once('}').unwrap();
            text.push_str(before);
            text.push_str(&self.entry(inner));
            rest = after;
        }
        text + rest
    }

    /// Returns a script that creates policies, and one that drops them.
    fn policies(&mut self) -> (String, String) {
        let mut lists = vec![
            "policy of members",
            "policy of rooms",
            "first policy of docs",
        ];
        lists.extend(vec!["policy of docs"; self.random.random_range(1..5)]);
        let (mut create, mut remove) = (String::new(), String::new());
        for (number, list) in lists.into_iter().enumerate() {
            let policy = format!("POLICY p{number} ON {}", list.rsplit(' ').next().unwrap());
            create += &format!("CREATE {policy} {};\n", self.entry(list));
            remove += &format!("DROP {policy};\n");
        }
        (create, remove)
    }

    fn case(&mut self) -> Case {
        let (user, sql) = (self.entry("user"), self.entry("statement"));
        let locks = sql.contains(" FOR UPDATE") || sql.contains(" FOR SHARE");
        Case {
            is_in_transaction: self.random.random_ratio(1, 5) || locks,
            user,
            sql,
        }
    }
}

/// A statement of a user.
#[derive(Debug)]
struct Case {
    user: String,
    sql: String,
    is_in_transaction: bool,
}

/// The rows that a statement returns, and the count in its tag.
type Answer = (Vec<String>, u64);

/// Everything that must be equal on both servers.
#[derive(Debug, PartialEq)]
struct Outcome {
    /// The answer, or the SQLSTATE.
    answer: Result<Answer, String>,
    /// All rows of the table after a write.
    stored: Option<Vec<String>>,
}

impl Outcome {
    /// Returns one of [`ENDINGS`], or another SQLSTATE.
    fn ending(&self) -> &str {
        match &self.answer {
            Ok((_, 0)) => "no rows",
            Ok(_) => "rows",
            Err(state) => state,
        }
    }
}

/// The connections to one server.
struct Server {
    /// No policy binds this user.
    administrator: Client,
    users: BTreeMap<String, Client>,
}

impl Server {
    async fn duet(cluster: &Cluster, lists: &Lists) -> Server {
        let mut server = Server {
            administrator: root(cluster, 0).await,
            users: BTreeMap::new(),
        };
        for name in &lists.0["user"] {
            let create = format!("CREATE USER {name} WITH PASSWORD '{PASSWORD}' ROLE 'user'");
            server.prepare(&create).await;
            let client = connect(cluster, 0, name, PASSWORD).await;
            server.users.insert(name.clone(), client);
        }
        for statement in &lists.0["schema"] {
            server.prepare(statement).await;
        }
        server
    }

    async fn postgres(postgres: &Postgres, lists: &Lists) -> Server {
        let open = async |config: &tokio_postgres::Config| {
            let (client, connection) = config.connect(NoTls).await.unwrap();
            tokio::spawn(connection);
            client
        };
        let mut server = Server {
            administrator: open(&postgres.config()).await,
            users: BTreeMap::new(),
        };
        for name in &lists.0["user"] {
            server.prepare(&format!("CREATE USER {name}")).await;
            let client = open(postgres.config().user(name)).await;
            server.users.insert(name.clone(), client);
        }
        server.prepare(&lists.script("schema")).await;
        // In Duet, views need no grants.
        let grant = "GRANT ALL ON ALL TABLES IN SCHEMA public TO PUBLIC";
        server.prepare(grant).await;
        server
    }

    /// Runs a script that must succeed.
    async fn prepare(&self, script: &str) {
        let done = self.administrator.batch_execute(script).await;
        done.unwrap_or_else(|error| panic!("{script}\n{error:?}"));
    }

    /// Returns the outcome of a case, and the text of its error.
    async fn run(&self, case: &Case) -> (Outcome, String) {
        let client = &self.users[&case.user];
        if case.is_in_transaction {
            client.batch_execute("BEGIN").await.unwrap();
        }
        let mut answer = send(client, &case.sql).await;
        if case.is_in_transaction {
            // After an error, COMMIT rolls back.
            let ended = client.batch_execute("COMMIT").await;
            answer = answer.and_then(|answer| ended.map(|()| answer));
        }
        let stored = match case.sql.starts_with("SELECT") || case.sql.starts_with("COPY") {
            true => None,
            false => {
                let all = send(&self.administrator, "SELECT * FROM docs").await;
                Some(all.unwrap().0)
            }
        };
        let answer = answer.map_err(|error| refusal(&error));
        let message = answer.as_ref().err().map(ToString::to_string);
        let answer = answer.map_err(|refusal| refusal.code);
        (Outcome { answer, stored }, message.unwrap_or_default())
    }
}

/// Runs one statement. Sorts its rows, unless it has an order of its own.
async fn send(client: &Client, sql: &str) -> Result<Answer, Error> {
    let (mut rows, mut count) = (Vec::new(), 0);
    if sql.starts_with("COPY") {
        let data: Vec<Bytes> = client.copy_out(sql).await?.try_collect().await?;
        let text = String::from_utf8(data.concat()).unwrap();
        rows.extend(text.lines().map(str::to_owned));
        count = rows.len() as u64;
    } else {
        for message in client.simple_query(sql).await? {
            match message {
                SimpleQueryMessage::Row(row) => {
                    let cells = (0..row.len()).map(|at| row.get(at).unwrap_or("NULL"));
                    rows.push(cells.collect::<Vec<_>>().join(" "));
                }
                SimpleQueryMessage::CommandComplete(tagged) => count = tagged,
                _ => {}
            }
        }
    }
    if !sql.contains(" ORDER BY ") {
        rows.sort_unstable();
    }
    Ok((rows, count))
}

#[tokio::test]
async fn random_cases_agree_with_postgres() {
    let first: u64 = std::env::var("POLICY_CASES_SEED").map_or(0, |seed| seed.parse().unwrap());
    let (lists, cluster) = (Lists::read(), Cluster::start(1).await);
    let process = Postgres::start().await;
    let duet = Server::duet(&cluster, &lists).await;
    let postgres = Server::postgres(&process, &lists).await;
    let on_both = async |script: &str| {
        tokio::join!(duet.prepare(script), postgres.prepare(script));
    };
    let (mut differences, mut endings) = (0, BTreeMap::<String, u64>::new());
    let seeds = size::by_tier(SEEDS_IN_GATE, SEEDS);
    for seed in first..first + seeds {
        let mut draw = Draw {
            lists: &lists,
            random: StdRng::seed_from_u64(seed),
            last_id: 20,
        };
        let (policies, remove) = draw.policies();
        on_both(&lists.script("rows")).await;
        on_both(&policies).await;
        for number in 1..=STATEMENTS {
            let case = draw.case();
            let ((found, said), (expected, meant)) =
                tokio::join!(duet.run(&case), postgres.run(&case));
            *endings.entry(expected.ending().to_owned()).or_default() += 1;
            if found != expected {
                differences += 1;
                println!("POLICY_CASES_SEED={seed}, statement {number}\n{policies}{case:?}");
                println!("Duet:       {found:?} {said}\nPostgreSQL: {expected:?} {meant}\n");
            }
            let has_few = |rows: &Vec<String>| rows.len() < ROWS_MIN;
            if found.stored != expected.stored || expected.stored.as_ref().is_some_and(has_few) {
                on_both(&lists.script("rows")).await;
            }
        }
        on_both(&remove).await;
    }
    println!("{endings:?}");
    assert_eq!(differences, 0, "the output has the cases that differ");
    assert!(endings.keys().all(|of| ENDINGS.contains(&of.as_str())));
    // Policies that admit everything, or nothing, would prove little.
    assert!(endings["rows"] > 3 * seeds && endings["42501"] > seeds);
}
