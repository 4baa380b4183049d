//! Presents a topic as a table, so that its policies share the code of row policies.

use sql_functions::values::composites::column_of;
use sql_syntax::statement::TOPIC_COMMANDS;
use types::command::NO_TABLE;
use types::schema::{AccessLevel, Column, KeyComments, Policy, Table, TableKind, Topic};
use types::value::DataType;

/// Returns a table with the policies of a topic, and with the columns `key` and `name`. Policies
/// store the ids of these columns, so those must never change.
pub fn as_table(topic: &Topic) -> Table {
    let column = |(id, name): (_, &str)| Column {
        id,
        name: name.to_owned(),
        ..column_of(DataType::Text)
    };
    Table {
        id: NO_TABLE,
        namespace_id: topic.namespace_id,
        namespace: topic.namespace.clone(),
        name: topic.name.clone(),
        kind: TableKind::Shared,
        access: AccessLevel::Private,
        ttl_seconds: None,
        relayed: false,
        schema_version: 1,
        columns: [(1, "key"), (2, "name")].map(column).into(),
        next_column_id: 3,
        primary_key: Vec::new(),
        key_name: None,
        indexes: Vec::new(),
        checks: Vec::new(),
        foreign_keys: Vec::new(),
        referenced_by: Vec::new(),
        routes: Vec::new(),
        created_at: topic.created_at,
        storage_id: None,
        rewrite: None,
        view: None,
        on_commit: None,
        comment: None,
        key_comments: KeyComments::default(),
        row_security: true,
        policies: topic.policies.clone(),
        triggers: Vec::new(),
        suspends_keys: false,
    }
}

/// Returns `topic` for a result of [`as_table`], and otherwise `table`.
pub fn kind_of(table: &Table) -> &'static str {
    match table.id {
        NO_TABLE => "topic",
        _ => "table",
    }
}

/// Returns the word after FOR in a policy of this table or topic.
pub fn command_of(table: &Table, policy: &Policy) -> &'static str {
    let Some(command) = policy.command else {
        return "ALL";
    };
    let mut of_topics = TOPIC_COMMANDS.iter().filter(|_| table.id == NO_TABLE);
    let found = of_topics.find(|(_, of)| *of == command);
    found.map_or(command.as_str(), |(word, _)| word)
}
