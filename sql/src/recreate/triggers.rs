//! Creates the statements for functions and triggers. They run after all rows are inserted, so that
//! the rows keep their values.

use sql_catalog::failure::Result;
use sql_query::definitions::names::{FullName, identifier};
use sql_query::definitions::{texts, triggers};

use super::additions::Addition;
use super::objects::{NewTable, Objects};

impl Objects<'_> {
    /// Returns the functions of a selected namespace, and the triggers of the new tables. A trigger
    /// whose function is not created again executes the existing one.
    pub fn triggers(&self) -> Result<Vec<Addition>> {
        let mut additions = Vec::new();
        if let Some(namespace) = &self.namespace {
            for function in &namespace.original.functions {
                let name = FullName::new(&namespace.name, &function.name).to_string();
                additions.push(Addition {
                    what: format!("function {}.{}", namespace.original.name, function.name),
                    statement: triggers::function(&name, &function.body),
                });
            }
        }
        for NewTable { original, name } in &self.tables {
            for mut trigger in original.triggers.iter().cloned() {
                if let Some(text) = &mut trigger.condition {
                    *text = texts::with_types(text, &original.namespace, &self.type_names)?;
                }
                let namespace = match &self.namespace {
                    Some(new) if new.original.name == trigger.function_namespace => &new.name,
                    _ => &trigger.function_namespace,
                };
                let function = FullName::new(namespace, &trigger.function.name).to_string();
                let create = triggers::trigger(original, &trigger, &name.to_string(), &function);
                let (own, table) = (&trigger.name, original.qualified_name());
                additions.push(Addition {
                    what: format!("trigger {own} on table {table}"),
                    statement: match trigger.is_enabled {
                        true => create,
                        false => format!(
                            "BEGIN; {create}; ALTER TABLE {name} DISABLE TRIGGER {}; COMMIT",
                            identifier(own)
                        ),
                    },
                });
            }
        }
        Ok(additions)
    }
}
