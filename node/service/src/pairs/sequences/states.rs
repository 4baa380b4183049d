//! The promises about a state that the checker does not know.

use std::collections::BTreeMap;
use std::sync::Arc;

use sql::Found;
use sql::catalog::PROVISIONAL_INDEX;
use storage::check::{Fields, under};
use storage::keys::schedules::ScheduleKeys;
use storage::keys::{Kind, meta, rows};
use storage::{Batch, Pair, Read, Snapshot, purges};
use topics::render::{Definitions, Renderer};
use types::ids::{TableId, TopicId, Version};
use types::schema::{Index, Indexed, RowOp, Table};

use crate::pairs::database::{Commit, Database};
use crate::pairs::script::Step;

/// The user whose rows, messages, steps and signals contain [`OWN_TEXT`].
const USER: &str = "ann";
const OWN_TEXT: &str = "secret";
/// The text in the rows of others.
const OTHER_TEXT: &str = "personal";
/// The columns that copies have. No theme drops or renames them, which would send no messages.
const COPIED: [&str; 2] = ["id", "price"];

/// The rows that the messages of a topic and a table add up to, by their users and keys.
type Copies = BTreeMap<(TopicId, TableId), Rows>;
type Rows = BTreeMap<(String, String), String>;

#[derive(Default)]
pub struct States {
    definitions: Definitions,
    /// The definition and the index entries with which each table was last read.
    read_with: BTreeMap<TableId, (Version, Vec<Pair>)>,
}

impl States {
    pub fn check(&mut self, database: &Database) -> Result<(), String> {
        let (state, catalog) = (&*database.state(), database.catalog());
        let copies = self
            .render(state)
            .map_err(|error| format!("a message does not render: {error}"))?;
        for found in catalog.all_tables(state).unwrap() {
            self.check_indexes(database, &found)?;
            let table = &found.record;
            for route in &table.routes {
                let keys = ScheduleKeys {
                    table: table.id,
                    topic: route.topic_id,
                };
                let topic = catalog.topic_by_id(state, keys.topic).unwrap().unwrap();
                if count_scheduled(state, table, keys)? == 0
                    && route.op == RowOp::Delete
                    && topic.record.name.starts_with("copy")
                    && !purges::is_unfinished(state, USER).unwrap()
                {
                    check_copy(database, table, copies.get(&(keys.topic, table.id)))?;
                }
            }
        }
        // The leader removes the change logs of dropped tables afterwards.
        if catalog.all_namespaces(state).unwrap().is_empty()
            && Step::TendLogs.plan(database).unwrap().is_none()
        {
            check_erased(state, OWN_TEXT).and(check_erased(state, OTHER_TEXT))?;
        }
        Ok(())
    }

    fn render(&self, state: &dyn Read) -> storage::Result<Copies> {
        let (mut renderer, mut copies) = (Renderer::new(state, &self.definitions), Copies::new());
        for (key, stored) in all(state, &Kind::Message.prefix()) {
            let message = topics::message::decode(&key, &stored)?;
            if message.is_erased() {
                continue;
            }
            let row: serde_json::Value =
                serde_json::from_str(&renderer.payload(&message)?).unwrap_or_default();
            let copy = copies
                .entry((Fields::of(&key).u32()?, message.table_id))
                .or_default();
            let id = (
                message.user.to_owned(),
                renderer.key(&message)?.unwrap_or_default().to_owned(),
            );
            let cells = COPIED.map(|name| row[name].to_string().replace('"', ""));
            match message.op {
                RowOp::Delete => copy.remove(&id),
                _ => copy.insert(id, format!("({})", cells.join(", "))),
            };
        }
        Ok(copies)
    }

    /// Reads a table through each index, with its indexes and without.
    fn check_indexes(&mut self, database: &Database, found: &Found<Table>) -> Result<(), String> {
        let (state, table) = (database.state(), &*found.record);
        let entries = [Kind::Index, Kind::UniqueIndex, Kind::Search]
            .map(|kind| all(&*state, &rows::index_table_prefix(kind, table.storage_id())));
        let now = (found.version, entries.concat());
        if table.indexes.is_empty() || self.read_with.insert(table.id, now.clone()) == Some(now) {
            return Ok(());
        }
        let bare = Table {
            indexes: Vec::new(),
            ..table.clone()
        };
        let version = Version {
            index: PROVISIONAL_INDEX,
            ordinal: 0,
        };
        let mut without = Batch::new(Arc::clone(&state));
        without.put(
            found.key.clone(),
            [&version.to_bytes()[..], &serde_json::to_vec(&bare).unwrap()].concat(),
        );
        let without: Arc<dyn Snapshot> = Arc::new(without);
        for index in table
            .indexes
            .iter()
            .filter(|of| of.has_entries() && !of.all_owners)
        {
            let text = match index.is_filled {
                true => search(table, index),
                false => in_order(table, index),
            };
            let query = &sql::parse(&text).unwrap()[0];
            let read = |state| {
                database
                    .select(Arc::clone(state), USER, query)
                    .map_err(|error| format!("{text} fails: {error}"))
            };
            let scanned = read(&without);
            // After a rename, the expression itself can fail for a row.
            if scanned.is_err() && index.staleness.is_some() {
                continue;
            }
            let (indexed, scanned) = (read(&state)?, scanned?);
            if indexed != scanned {
                return Err(format!("{text} returns {indexed}, but a scan {scanned}"));
            }
        }
        Ok(())
    }
}

fn expression(table: &Table, value: Indexed<'_>) -> String {
    match value {
        Indexed::Column(id) => format!("\"{}\"", table.column(id).unwrap().name),
        Indexed::Expression(text) => format!("({text})"),
    }
}

/// Returns a query that an index of texts or of vectors with two dimensions serves.
fn search(table: &Table, index: &Index) -> String {
    let mut leading = Vec::from_iter(index.keys().map(|(value, _)| expression(table, value)));
    let (value, name) = (leading.pop().unwrap(), table.qualified_name());
    let mut rows = format!(
        "FROM {name} WHERE ({})",
        index.predicate().unwrap_or("true")
    );
    rows.extend(leading.iter().map(|value| format!(" AND {value} = '1'")));
    let query = format!("'{OWN_TEXT}1 | {OWN_TEXT}:* & w2 | happy'::tsquery");
    match index.method() {
        Some(("gin" | "gist", _)) => {
            format!("SELECT {value} {rows} AND {value} @@ {query} ORDER BY 1")
        }
        _ => format!("SELECT {value} <-> '[1,2]' {rows} ORDER BY 1 LIMIT 2"),
    }
}

/// Returns a query for the values of an index, in its order.
fn in_order(table: &Table, index: &Index) -> String {
    let (mut values, mut orders) = (Vec::new(), Vec::new());
    for (at, (value, order)) in index.keys().enumerate() {
        let value = expression(table, value);
        let direction = if order.descending { "DESC" } else { "ASC" };
        let nulls = if order.nulls_first { "FIRST" } else { "LAST" };
        orders.push(format!("{value} {direction} NULLS {nulls}"));
        values.push(format!("{value} AS value{at}"));
    }
    let (values, orders, name) = (values.join(", "), orders.join(", "), table.qualified_name());
    let condition = index.condition.as_deref().unwrap_or("true");
    format!("SELECT {values} FROM {name} WHERE {condition} ORDER BY {orders} LIMIT 50")
}

/// Returns the number of scheduled messages. After the search for leftovers, each has its row.
fn count_scheduled(state: &dyn Read, table: &Table, keys: ScheduleKeys) -> Result<usize, String> {
    let position = state.get(&meta::repaired()).unwrap();
    let is_searched = position.is_some_and(|of| of[Version::LEN..] == meta::ALL_REPAIRED[..]);
    let prefix = keys.pending(&[]);
    for (key, _) in all(state, &prefix) {
        let row = [
            &rows::table_prefix(table.storage_id()),
            &key[prefix.len()..],
        ]
        .concat();
        if is_searched && state.get(&row).unwrap().is_none() {
            return Err(format!("a scheduled message of {} has no row", table.name));
        }
    }
    Ok(all(state, &keys.due_prefix()).len())
}

fn check_copy(database: &Database, table: &Table, copy: Option<&Rows>) -> Result<(), String> {
    let text = format!("SELECT {} FROM {}", COPIED.join(", "), table.name);
    let query = &sql::parse(&text).unwrap()[0];
    let owners: &[&str] = if table.kind.has_owner() {
        &[USER, "root"]
    } else {
        &[""]
    };
    for owner in owners {
        let rows = database.select(database.state(), owner, query).unwrap();
        let mut rows: Vec<&str> = rows.split_inclusive(')').map(str::trim).collect();
        let own = copy.into_iter().flatten().filter(|(id, _)| id.0 == *owner);
        let mut own: Vec<&str> = own.map(|(_, row)| row.as_str()).collect();
        rows.sort_unstable();
        own.sort_unstable();
        if rows != own {
            return Err(format!("{text} returns {rows:?}, but the copy has {own:?}"));
        }
    }
    Ok(())
}

/// Returns the text for a value that belongs to these users.
pub fn text_of(users: &[String]) -> &'static str {
    match users == [USER] {
        true => OWN_TEXT,
        false => OTHER_TEXT,
    }
}

/// Checks that the commit which ends a purge leaves none of the user's text.
pub fn check_purge(commit: &Commit) -> Result<(), String> {
    match [&commit.before, &commit.after]
        .map(|state| purges::is_unfinished(&**state, USER).unwrap())
    {
        [true, false] => check_erased(&*commit.after, OWN_TEXT),
        _ => Ok(()),
    }
}

fn check_erased(state: &dyn Read, text: &str) -> Result<(), String> {
    // The error of a failed job can quote a value; docs/guarantees.md says so.
    for kind in Kind::ALL.into_iter().filter(|kind| *kind != Kind::Job) {
        for (key, value) in all(state, &kind.prefix()) {
            if String::from_utf8_lossy(&[key, value].concat()).contains(text) {
                return Err(format!("a record of the kind {kind:?} still has {text:?}"));
            }
        }
    }
    Ok(())
}

fn all(state: &dyn Read, prefix: &[u8]) -> Vec<Pair> {
    under(state, prefix).map(Result::unwrap).collect()
}
