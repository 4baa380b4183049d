//! Creates a small state with every kind of record, with the real planner and apply.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message;
use raft::apply::apply_entry;
use sql::{Plan, Planner, Session, Uploads};
use storage::keys::{Kind, catalog, meta, staged};
use storage::memory::MemoryEngine;
use storage::{Batch, Durability, Engine, Op, Snapshot};
use topics::changes::upkeep;
use types::command::{
    APPLY_VERSION, Change, Claim, CommandKind, Entry, Envelope, Idempotency, LeasedMessage, Notify,
    Position, RegisterNode, Signal, StoreStep, Write,
};
use types::file::{FileId, FileRecord};
use types::ids::{LogIndex, Version, WallTimeUs};
use types::message_limit::CountMessages;
use types::outcome::{CommandResult, Outcome};
use types::schema::Role;
use types::state_time::StateTime;

use crate::files::index;
use crate::state::check::PLANNER;

const NOW: WallTimeUs = 1_776_513_600_000_000;

const DEFINITIONS: &str = "
    CREATE NAMESPACE demo;
    CREATE USER ann;
    ALLOW STATEMENT ask AS SELECT 1;
    ALTER SYSTEM SET json_as_json = on;
    ALTER SYSTEM SET user_max_bytes = 1000000;
    ALTER SYSTEM SET user_log_bytes_per_hour = 1000000;
    ALTER USER 'oidc:auth0:bob' NOLOGIN;
    CREATE TYPE size AS ENUM ('low', 'high');
    CREATE DOMAIN positive AS INT CHECK (VALUE > 0);
    CREATE TABLE parent (id SERIAL PRIMARY KEY, name TEXT UNIQUE, size size, amount positive);
    CREATE TABLE child (id INT PRIMARY KEY, parent INT REFERENCES parent, other INT, due TIMESTAMP)
        WITH (TTL_SECONDS = 3600);
    CREATE TABLE notes (id INT PRIMARY KEY, photo FILE) WITH (TYPE = 'USER');
    CREATE INDEX by_name ON parent (lower(name));
    CREATE VIEW names AS SELECT name FROM parent;
    GRANT INSERT ON parent TO ann;
    REVOKE USAGE ON SCHEMA demo FROM PUBLIC;
    ALTER DEFAULT PRIVILEGES IN SCHEMA demo REVOKE SELECT ON TABLES FROM PUBLIC;
    CREATE POLICY known ON child TO ann USING (other IN (SELECT id FROM parent));
    CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
    CREATE TRIGGER kept BEFORE UPDATE OF other ON child FOR EACH ROW EXECUTE FUNCTION keep();
    CREATE STREAM TABLE typing (room INT PRIMARY KEY) WITH (TTL_SECONDS = 5, durable = false);
    CREATE USER TABLE passages (id INT PRIMARY KEY, words TSVECTOR, place VECTOR(2));
    CREATE TOPIC events;
    CREATE TOPIC dead;
    ALTER TOPIC events ADD SOURCE parent ON INSERT KEY (size);
    CREATE POLICY staff ON TOPIC events FOR SIGNAL USING (key IN (SELECT name FROM parent));
    ALTER TOPIC events ADD SOURCE child ON INSERT DELIVER AT (due);
    ALTER TOPIC dead ADD SOURCE notes ON INSERT;
    CREATE SCHEDULE nightly ON events CRON '0 3 * * *' TIME ZONE 'Europe/Berlin' PAYLOAD '{}';
    ALTER TOPIC events SET LIMIT PER USER (messages = 60, per_seconds = 3600);
    CREATE CONSUMER GROUP 'workers' ON events
        WITH (dead_letter = 'dead', ordered_by_key = true, fair_by = 'key')";

const ROWS: &str = "
    INSERT INTO parent (name, size, amount) VALUES ('A', 'low', 1), ('B', 'high', 2),
        ('C', NULL, 3), ('D', NULL, 4), ('E', NULL, 5), ('F', 'low', 6);
    INSERT INTO child VALUES (1, 1, 99, '2100-01-01'), (2, 2, NULL, '2100-01-02');
    EXECUTE AS USER 'ann' (INSERT INTO notes VALUES (1, FILE('photo')));
    INSERT INTO passages VALUES (1, 'old tea', '[1,2]'), (2, 'hot tea', '[3,1]'), (3, NULL, NULL);
    ALTER TABLE child ADD CHECK (id > 1) NOT VALID;
    ALTER TABLE child ADD FOREIGN KEY (other) REFERENCES parent NOT VALID;
    ALTER TABLE parent ADD added INT";

pub struct Database {
    engine: MemoryEngine,
    pub planner: Planner,
    pub index: LogIndex,
    /// The time that has passed for apply since the first entry.
    pub elapsed_ms: u32,
}

/// Returns the same state each time.
pub fn rich_state() -> Arc<dyn Snapshot> {
    rich_database().state()
}

/// Returns a database with [`rich_state`].
pub fn rich_database() -> Database {
    let mut database = Database::empty();
    database.index_files();
    database.run(DEFINITIONS);
    let follow = upkeep::follow(&*database.engine.snapshot(), 1, NOW);
    database.apply(follow.unwrap().unwrap());
    database.run_upgraded(ROWS);
    let own_change = database.plan_as_ann(Role::User, "ALTER USER ann SET EMAIL 'ann@example.org'");
    database.apply(Envelope {
        commands: own_change.commands,
        ..Envelope::default()
    });

    let [_, acknowledged, _] = [2, 1, 1].map(|limit| database.claim("readers", limit));
    database.run(&format!(
        "ACK events GROUP 'readers' LEASE '{acknowledged}'"
    ));
    let [redriven, rejected, delayed, _] = [1; 4].map(|limit| database.claim("workers", limit));
    database.run(&format!(
        "NACK events GROUP 'workers' LEASE '{redriven}' WITH (reject = true);
         REDRIVE dead;
         NACK events GROUP 'workers' LEASE '{rejected}' WITH (reject = true);
         NACK events GROUP 'workers' LEASE '{delayed}' DELAY 60000"
    ));
    database.search_indexes();
    database.steps_and_cancels();
    database.dead_family();
    database.job_copy();
    crate::files::bucket::tests::add_records(&mut database);
    database.records_without_statements();
    database
}

impl Database {
    pub fn empty() -> Database {
        Database {
            engine: MemoryEngine::new(),
            planner: Planner::new(
                PLANNER.engine().with_empty_caches(),
                crate::state::check::inject(),
            ),
            index: 0,
            elapsed_ms: 0,
        }
    }

    /// Stores the version of apply, which some plans depend on.
    fn name_version(&mut self) {
        let time = StateTime {
            wall_time: NOW,
            apply_version: APPLY_VERSION,
        };
        let (key, value) = (meta::applied(), time.encode_to_vec());
        self.engine
            .write(&[Op::put(key, value)], Durability::Flushed)
            .unwrap();
    }

    /// Runs statements on a state that names its version of apply.
    fn run_upgraded(&mut self, text: &str) {
        self.name_version();
        self.run(text);
        let mut batch = Batch::new(self.state());
        batch.delete(meta::applied());
        self.engine
            .write(&batch.into_ops(), Durability::Flushed)
            .unwrap();
    }

    pub fn now(&self) -> WallTimeUs {
        NOW + i64::from(self.elapsed_ms) * 1_000
    }

    pub fn state(&self) -> Arc<dyn Snapshot> {
        self.engine.snapshot()
    }

    /// Plans one statement of the user `ann`, as if she had this role.
    pub fn plan_as_ann(&self, role: Role, text: &str) -> Plan {
        let session = Session {
            user: "ann",
            effective_user: "ann",
            role,
            ..session()
        };
        let statements = sql::parse(text).unwrap();
        let plan = self
            .planner
            .plan(self.state(), &statements[0], &session, &[], false);
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        runtime.unwrap().block_on(plan).unwrap()
    }

    pub fn run(&mut self, text: &str) {
        let file = FileRecord {
            size: 3,
            sha256: vec![7; 32].into(),
            chunks: vec![8; 32].into(),
            ..FileRecord::default()
        };
        let (period, number) = (1, [1; 16]);
        let files = BTreeMap::from([("photo".to_owned(), (FileId { period, number }, file))]);
        let uploads = Arc::new(Uploads::new(files));
        let runtime = tokio::runtime::Builder::new_current_thread()
            .build()
            .unwrap();
        for statement in sql::parse(text).unwrap() {
            let session = Session {
                uploads: Some(&uploads),
                ..session()
            };
            let state = self.engine.snapshot();
            let plan = self.planner.plan(state, &statement, &session, &[], false);
            let plan = runtime.block_on(plan);
            let plan = plan.unwrap_or_else(|error| panic!("{}: {error}", statement.kind()));
            self.apply(Envelope {
                expectations: plan.expectations,
                commands: plan.commands,
                ..Envelope::default()
            });
        }
    }

    /// Takes a step of the index of files. Returns false if the index was complete already.
    pub fn index_files(&mut self) -> bool {
        let step = index::next_step(self.planner.engine().catalog(), &*self.state());
        step.unwrap().map(|step| self.apply(step)).is_some()
    }

    /// Leases messages of the first topic, and returns the id of the lease.
    pub fn claim(&mut self, group: &str, limit: u32) -> String {
        self.claim_in(1, group, limit)
    }

    fn claim_in(&mut self, topic_id: u32, group: &str, limit: u32) -> String {
        let claim = CommandKind::Claim(Claim {
            topic_id,
            group: group.to_owned(),
            partitions: 1,
            start: Some(Position::Earliest(true).into()),
            limit,
            lease_ms: 30_000,
            ..Claim::default()
        });
        let results = self.apply(Envelope {
            commands: vec![claim.into()],
            ..Envelope::default()
        });
        let [CommandResult::Granted(grant)] = &results[..] else {
            panic!("{results:?}")
        };
        grant.lease_id.clone()
    }

    /// Indexes the passages, and changes the first one as a large log entry does, which leaves its
    /// postings for later.
    fn search_indexes(&mut self) {
        // The planner fills an index only if the state names its version of apply.
        self.name_version();
        self.run(
            "CREATE INDEX by_words ON passages USING gin (words);
             CREATE INDEX nearest ON passages USING hnsw (place vector_l2_ops)",
        );
        let (key, stored) = super::records(&*self.state(), Kind::Search).remove(0);
        let (mut batch, version) = (Batch::new(self.state()), Version::split(&stored).unwrap().0);
        storage::search::follow(&mut batch, version, (&key, None), &mut 0).unwrap();
        batch.delete(meta::applied());
        self.engine
            .write(&batch.into_ops(), Durability::Flushed)
            .unwrap();
        self.run("UPDATE passages SET words = 'new tea' WHERE id = 1");
    }

    /// Adds a group that has a step, a child, an unused signal, and a cancelled message in a lease.
    fn steps_and_cancels(&mut self) {
        self.run(
            "CREATE CONSUMER GROUP 'agents' ON events
                WITH (ordered_by_key = true, user_signals = true, max_in_flight_per_user = 5)",
        );
        let message = LeasedMessage {
            topic_id: 1,
            group: "agents".to_owned(),
            lease_id: self.claim("agents", 2),
            offset: Some(0),
        };
        self.run(&format!(
            "SPAWN events GROUP 'agents' LEASE '{}' OFFSET 0 NAME 'part'
                INTO events GROUP 'agents' PAYLOAD '1'",
            message.lease_id
        ));
        let (name, result) = ("plan".to_owned(), "1".to_owned());
        let signal = Signal {
            name: name.clone(),
            value: result.clone(),
        };
        let notify = |key: &str, signal| Notify {
            topic_id: 1,
            partitions: 1,
            key: key.to_owned(),
            user: Some("root".to_owned()),
            sender: "root".to_owned(),
            needs_user_signals: true,
            signal,
            ..Notify::default()
        };
        let commands = [
            CommandKind::StoreStep(StoreStep {
                message,
                name,
                result,
                note: "a note".to_owned(),
            }),
            CommandKind::Notify(notify("low", Some(signal))),
            CommandKind::Notify(notify("high", None)),
        ];
        let results = self.apply(Envelope {
            commands: commands.map(Into::into).into(),
            ..Envelope::default()
        });
        assert_eq!(results[1..], [1, 1].map(CommandResult::Reached));
    }

    /// Adds a parent and its child, which are both dead letters.
    fn dead_family(&mut self) {
        self.run(
            "CREATE CONSUMER GROUP 'doomed' ON events FROM LATEST
                WITH (dead_letter = 'dead', ordered_by_key = true, max_in_flight_per_user = 2);
             PUBLISH INTO events VALUES ('parent', '1')",
        );
        let job = |lease: String| format!("events GROUP 'doomed' LEASE '{lease}'");
        let parent = job(self.claim("doomed", 1));
        self.run(&format!(
            "SPAWN {parent} NAME 'part' INTO events GROUP 'doomed' PAYLOAD '1';
             NACK {parent} WITH (reject = true)"
        ));
        let child = job(self.claim("doomed", 1));
        self.run(&format!(
            "NACK {child} WITH (reject = true);
             PUBLISH INTO events (key, payload, tenant, priority)
                VALUES ('next', '1', NULL, 3), ('last', '1', 'acme', 5)"
        ));
        // Only a group with an unfinished message has records that depend on its options.
        self.claim("doomed", 1);
    }

    /// Adds a job whose message CLEAR TOPIC has removed while it was dead.
    fn job_copy(&mut self) {
        self.run(
            "CREATE TOPIC cleared; PUBLISH INTO cleared VALUES ('k', '1');
             CREATE CONSUMER GROUP 'late' ON cleared WITH (dead_letter = 'dead')",
        );
        let catalog = self.planner.engine().catalog();
        let topic = catalog.topic_qualified(&*self.state(), "demo.cleared");
        let lease = self.claim_in(topic.unwrap().unwrap().record.id, "late", 1);
        self.run(&format!(
            "NACK cleared GROUP 'late' LEASE '{lease}' WITH (reject = true);
             CLEAR TOPIC cleared; REDRIVE dead GROUP 'late'; PUBLISH INTO cleared VALUES ('k', '2')"
        ));
    }

    /// Adds a node, an idempotency key, a piece of a large transaction, a count of messages, the
    /// last drop of a name, a session with temporary tables and a running job.
    fn records_without_statements(&mut self) {
        let register = RegisterNode {
            nonce: vec![1; 16].into(),
            requested_id: 1,
        };
        let put = |key: Vec<u8>, value: Vec<u8>| Change {
            key: key.into(),
            after: Some(value.into()),
            event: None,
        };
        let write = Write {
            delete_ranges: Vec::new(),
            changes: vec![
                put(staged::piece(1, 0, 0).into(), vec![1]),
                put(catalog::last_drop("carl").into(), Vec::new()),
            ],
        };
        let commands = [
            CommandKind::RegisterNode(register),
            CommandKind::Write(write),
            CommandKind::CountMessages(CountMessages {
                topic_id: 1,
                user: "ann".to_owned(),
                messages: 1,
            }),
        ];
        self.apply(Envelope {
            commands: commands.map(Into::into).into(),
            idempotency: Some(Idempotency::default()),
            ..Envelope::default()
        });
        self.run("CREATE TABLE loaded (id INT)");
        let (state, planner) = (self.engine.snapshot(), &self.planner);
        let temporary = planner.create_temporary_namespace(&*state, self.index, "ann", NOW);
        let name = sql::names::QualifiedName {
            namespace: None,
            name: "loaded".to_owned(),
        };
        let load = planner.begin_load(&state, &state, &name, &session());
        for plan in [temporary.unwrap().1, load.unwrap().unwrap().0] {
            self.apply(Envelope {
                commands: plan.commands,
                ..Envelope::default()
            });
        }
    }

    pub fn apply(&mut self, envelope: Envelope) -> Vec<CommandResult> {
        self.index += 1;
        let entry = Entry {
            apply_version: APPLY_VERSION,
            lease_time: self.index + u64::from(self.elapsed_ms),
            wall_time: self.now(),
            envelopes: vec![envelope],
        };
        let mut batch = Batch::new(self.engine.snapshot());
        let outcomes = apply_entry(&mut batch, self.index, &entry, &BTreeSet::new());
        let ops = batch.into_ops();
        self.engine.write(&ops, Durability::Flushed).unwrap();
        match outcomes.unwrap().remove(0) {
            Outcome::Applied(applied) => applied.results,
            outcome => panic!("{outcome:?}"),
        }
    }
}

fn session() -> Session<'static> {
    Session {
        namespace: Some("demo"),
        ..Session::new("root", Role::System, NOW)
    }
}
