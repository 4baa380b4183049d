//! The statements that create triggers and their functions.

use sql_functions::postgres::quote_ident;
use types::schema::{Table, Trigger};

/// Returns CREATE TRIGGER, as PostgreSQL shows it. `table_name` and `function_name` are SQL.
pub fn trigger(table: &Table, trigger: &Trigger, table_name: &str, function_name: &str) -> String {
    let events = [(trigger.on_insert, "INSERT"), (trigger.on_update, "UPDATE")];
    let events = events.into_iter().filter(|(is_on, _)| *is_on);
    let mut events = Vec::from_iter(events.map(|(_, event)| event)).join(" OR ");
    let columns = trigger.columns.iter().filter_map(|id| table.column(*id));
    let columns = Vec::from_iter(columns.map(|column| quote_ident(&column.name)));
    if !columns.is_empty() {
        events = format!("{events} OF {}", columns.join(", "));
    }
    let condition = trigger.condition.as_ref();
    let condition = condition.map_or_else(String::new, |text| format!(" WHEN ({text})"));
    format!(
        "CREATE TRIGGER {} BEFORE {events} ON {table_name} FOR EACH ROW{condition} EXECUTE \
         FUNCTION {function_name}()",
        quote_ident(&trigger.name)
    )
}

/// Returns CREATE OR REPLACE FUNCTION, as PostgreSQL shows it. `name` is SQL.
pub fn function(name: &str, body: &str) -> String {
    let mut quote = "$function".to_owned();
    while body.contains(&quote) {
        quote.push('x');
    }
    format!(
        "CREATE OR REPLACE FUNCTION {name}()\n RETURNS trigger\n LANGUAGE plpgsql\nAS \
         {quote}${body}{quote}$\n"
    )
}
