//! The migrations of the guard, and the schema on which they run.

use super::traffic::Code;

/// `{kind}` is SHARED or USER. The view uses neither the first column of the key nor that of the
/// policy.
pub const SCHEMA: &str = "
    CREATE {kind} TABLE t (room INT, id INT, who TEXT NOT NULL DEFAULT current_user, title TEXT,
        n INT DEFAULT 0, PRIMARY KEY (room, id));
    CREATE INDEX ON t ((id + n));
    CREATE VIEW v AS SELECT id, n FROM t;
    CREATE TOPIC added;
    ALTER TOPIC added ADD SOURCE t ON INSERT WHERE id % 100 = 99";

/// Returns the statements that give each user their own rows of a table.
pub fn rights(kind: &str, table: &str) -> [String; 3] {
    [
        format!("ALTER TABLE {table} ENABLE ROW LEVEL SECURITY"),
        format!("CREATE POLICY own ON {table} USING (who = current_user)"),
        super::grant(kind, table),
    ]
}

/// A part of a migration.
#[derive(Clone, Copy, PartialEq)]
pub enum Step {
    Sql(&'static str),
    /// Assigns to columns in all rows.
    Update(&'static [(&'static str, &'static str)]),
    /// The same, and then drops `title`. The expressions have `{title}` for it.
    Replace(&'static [(&'static str, &'static str)]),
    /// Copies `title` to `task` through the column `helper`, and drops both.
    Relay,
    /// Adds a trigger that copies `title` to `task`, and fills the existing rows.
    Backfill,
    /// Drops that trigger and `title`, in a later file or session.
    Finish,
    /// Moves all rows to the new table `moved`, and drops `t`.
    Move,
}

/// Where an application has its values.
#[derive(Clone, Copy)]
pub struct Shape {
    pub table: &'static str,
    /// The columns that it writes for the value `$v`.
    pub written: &'static [(&'static str, &'static str)],
    /// The expression that returns the value.
    pub read: &'static str,
    /// The name of the view's second column in the table.
    pub n: &'static str,
}

impl Shape {
    /// Returns the application's code for a namespace.
    pub fn code(&self, namespace: &str) -> Code {
        let table = format!("{namespace}.{}", self.table);
        let (columns, values): (Vec<_>, Vec<_>) = self.written.iter().copied().unzip();
        let set = Vec::from_iter(self.written.iter().map(|(to, of)| format!("{to} = {of}")));
        let (columns, values, set) = (columns.join(", "), values.join(", "), set.join(", "));
        Code {
            insert: format!("INSERT INTO {table} (room, id, {columns}) VALUES (1, $id, {values})"),
            update: format!("UPDATE {table} SET {set} WHERE room = 1 AND id = $id"),
        }
    }
}

pub const OLD: Shape = Shape {
    table: "t",
    written: &[("title", "'$v'")],
    read: "title",
    n: "n",
};
const TASK: Shape = Shape {
    written: &[("task", "'$v'")],
    read: "task",
    ..OLD
};
const HALVES: Shape = Shape {
    written: &[("head", "left('$v', 2)"), ("tail", "substr('$v', 3)")],
    read: "head || tail",
    ..OLD
};
const MOVED: Shape = Shape {
    table: "moved",
    ..OLD
};
const COPY: &[(&str, &str)] = &[("task", "{title}")];
const ADD_TASK: Step = Step::Sql("ALTER TABLE t ADD task TEXT");

/// Each migration has a name, its steps, and the shape after it.
#[rustfmt::skip]
pub const CASES: &[(&str, &[Step], Shape)] = &[
    ("add", &[Step::Sql("ALTER TABLE t ADD done BOOLEAN NOT NULL DEFAULT false")], OLD),
    ("add ids", &[Step::Sql("ALTER TABLE t ADD token UUID DEFAULT gen_random_uuid()")], OLD),
    ("add generated", &[Step::Sql("ALTER TABLE t ADD l INT GENERATED ALWAYS AS (n + 1) STORED")], OLD),
    ("fill", &[Step::Update(&[("n", "n + 1")])], OLD),
    ("rename", &[Step::Sql("ALTER TABLE t RENAME title TO task")], TASK),
    ("rename viewed", &[Step::Sql("ALTER TABLE t RENAME n TO m")], Shape { n: "m", ..OLD }),
    ("rename of policy", &[Step::Sql("ALTER TABLE t RENAME who TO author")], OLD),
    ("rename table", &[Step::Sql("ALTER TABLE t RENAME TO moved")], MOVED),
    ("retype", &[Step::Sql("ALTER TABLE t ALTER title TYPE INT USING title::int")], OLD),
    ("retype key", &[Step::Sql("ALTER TABLE t ALTER room TYPE BIGINT")], OLD),
    ("replace", &[ADD_TASK, Step::Replace(&[("task", "trim({title})")])], TASK),
    ("replace once", &[ADD_TASK, Step::Replace(&[("task", "{title} || left(now()::text, 0)")])], TASK),
    ("split", &[
        Step::Sql("ALTER TABLE t ADD head TEXT, ADD tail TEXT"),
        Step::Replace(&[("head", "left({title}, 2)"), ("tail", "substr({title}, 3)")]),
    ], HALVES),
    ("helper", &[Step::Sql("ALTER TABLE t ADD helper TEXT, ADD task TEXT"), Step::Relay], TASK),
    ("trigger", &[ADD_TASK, Step::Backfill, Step::Finish], TASK),
    ("index", &[Step::Sql("CREATE INDEX ON t (title)")], OLD),
    ("index texts", &[Step::Sql("CREATE INDEX ON t USING gin (to_tsvector('simple', title))")], OLD),
    ("unique", &[Step::Sql("ALTER TABLE t ADD UNIQUE (who, id)")], OLD),
    ("check", &[Step::Sql("ALTER TABLE t ADD CHECK (title <> '')")], OLD),
    ("not null", &[Step::Sql("ALTER TABLE t ALTER title SET NOT NULL")], OLD),
    ("reference", &[
        Step::Sql("CREATE TABLE rooms (id INT PRIMARY KEY)"),
        Step::Sql("INSERT INTO rooms VALUES (1)"),
        Step::Sql("GRANT SELECT ON rooms TO ROLE user"),
        Step::Sql("ALTER TABLE t ADD FOREIGN KEY (room) REFERENCES rooms"),
    ], OLD),
    ("move", &[Step::Move], MOVED),
];

impl Step {
    /// Returns the statements for a table of this kind, in a transaction or outside of one.
    pub fn statements(self, kind: &str, in_transaction: bool) -> Vec<String> {
        let for_all = |sql: String| match kind {
            "USER" => format!("EXECUTE AS EVERY USER ({sql})"),
            _ => sql,
        };
        let assignments = |set: &[(&str, &str)], row: &str, between: &str| {
            let title = format!("{row}title");
            let all = set.iter().map(|(to, of)| format!("{row}{to} = {of}"));
            Vec::from_iter(all).join(between).replace("{title}", &title)
        };
        let update = |set| format!("UPDATE t SET {}", assignments(set, "", ", "));
        let by_ranges = |set| {
            let ranges = ["id < 600", "id >= 600 AND id < 1200", "id >= 1200"];
            ranges.map(|range| format!("{} WHERE room = 1 AND {range}", update(set)))
        };
        let drop = "ALTER TABLE t DROP title".to_owned();
        // Without a transaction, nothing guards the DROP of a SHARED table.
        let is_unguarded = kind == "SHARED" && !in_transaction;
        let trigger = |set| {
            let body = format!("BEGIN {}; RETURN NEW; END", assignments(set, "NEW.", "; "));
            vec![
                format!("CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$ {body} $$"),
                "CREATE TRIGGER f BEFORE INSERT OR UPDATE ON t FOR EACH ROW EXECUTE FUNCTION f()"
                    .to_owned(),
            ]
        };
        let finish = || match in_transaction {
            true => vec!["DROP TRIGGER f ON t".to_owned(), drop.clone()],
            false => (["BEGIN", "DROP TRIGGER f ON t", &drop, "COMMIT"].map(str::to_owned)).into(),
        };
        let statements = |step: Step| step.statements(kind, in_transaction);
        match self {
            Step::Sql(sql) => vec![sql.to_owned()],
            Step::Update(set) if is_unguarded => by_ranges(set).into(),
            Step::Update(set) => vec![for_all(update(set))],
            Step::Replace(set) if is_unguarded => {
                [trigger(set), by_ranges(set).into(), finish()].concat()
            }
            Step::Replace(set) => vec![for_all(update(set)), drop],
            Step::Relay if is_unguarded => statements(Step::Replace(COPY)),
            Step::Relay => vec![
                for_all(update(&[("helper", "{title}")])),
                for_all(update(&[("task", "helper")])),
                "ALTER TABLE t DROP helper, DROP title".to_owned(),
            ],
            Step::Backfill => [trigger(COPY), statements(Step::Update(COPY))].concat(),
            Step::Finish => finish(),
            Step::Move => {
                let mut all = vec![format!("CREATE {kind} TABLE moved (LIKE t INCLUDING ALL)")];
                all.extend(rights(kind, "moved"));
                all.push(for_all("INSERT INTO moved SELECT * FROM t".to_owned()));
                all.push("CREATE OR REPLACE VIEW v AS SELECT id, n FROM moved".to_owned());
                all.push("DROP TABLE t CASCADE".to_owned());
                if is_unguarded {
                    all.splice(..0, ["BEGIN", "LOCK TABLE t"].map(str::to_owned));
                    all.push("COMMIT".to_owned());
                }
                all
            }
        }
    }
}
