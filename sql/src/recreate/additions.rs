//! Creates the statements for views, the sources, limits and schedules of topics, and comments.

use sql_catalog::cron::schedule_in;
use sql_catalog::failure::Result;
use sql_catalog::message_limits::limits_of;
use sql_query::definitions::names::{FullName, identifier, identifiers, literal};
use sql_query::definitions::{texts, views};
use storage::check::under;
use storage::keys::cron::definitions;
use types::schema::{Check, CheckOption, Table};

use super::objects::{NewTable, NewTopic, Objects};
use crate::plan::may_lapse;

/// An object that the new tables do not need. Its statement can fail, because the object may depend
/// on others that no longer exist in the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Addition {
    /// A description of the object with its original name, such as `view shop.totals`.
    pub what: String,
    /// The statement that creates the object.
    pub statement: String,
}

impl Objects<'_> {
    /// Returns the additions, in the order in which they must be created.
    pub fn additions(&self) -> Result<Vec<Addition>> {
        let mut additions = self.sources();
        additions.splice(..0, self.message_limits()?);
        additions.extend(self.schedules()?);
        for view in &self.views {
            if let Some(query) = &view.original.view {
                let columns = view.original.columns.iter();
                let columns = identifiers(columns.map(|column| column.name.as_str()));
                let option = query.check_option.map(CheckOption::as_str);
                let new_name = |table: &Table| self.new_name(table);
                let relations = views::relations(self.read, self.catalog, query, new_name)?;
                let mut query = texts::query(query, &relations, &self.type_names);
                query.extend(option.map(|option| format!(" WITH {option} CHECK OPTION")));
                additions.push(Addition {
                    what: format!("view {}", view.original.qualified_name()),
                    statement: format!("CREATE VIEW {} ({columns}) AS {query}", view.name),
                });
            }
        }
        for NewTable { original, name } in &self.tables {
            additions.extend(session_checks(original, name));
            additions.extend(comments(original, name));
        }
        for view in &self.views {
            additions.extend(comments(&view.original, &view.name));
        }
        Ok(additions)
    }

    /// Returns the limits of the new topics on the messages of users.
    fn message_limits(&self) -> Result<Vec<Addition>> {
        let mut limits = Vec::new();
        for NewTopic { original, name } in &self.topics {
            for (user, limit) in limits_of(self.read, original)? {
                let whom = match user {
                    Some(user) => format!("FOR USER {}", literal(&user)),
                    None => "PER USER".to_owned(),
                };
                limits.push(Addition {
                    what: format!("limit {whom} of topic {}", original.qualified_name()),
                    statement: format!(
                        "ALTER TOPIC {name} SET LIMIT {whom} (messages = {}, per_seconds = {})",
                        limit.messages, limit.per_seconds
                    ),
                });
            }
        }
        Ok(limits)
    }

    /// Returns the schedules of the new topics.
    fn schedules(&self) -> Result<Vec<Addition>> {
        let mut schedules = Vec::new();
        for NewTopic { original, name } in &self.topics {
            for pair in under(self.read, &definitions(original.id)) {
                let old = schedule_in(pair?)?.record;
                let texts = [&old.cron, &old.time_zone, &old.key, &old.payload];
                let [cron, zone, key, payload] = texts.map(String::as_str).map(literal);
                schedules.push(Addition {
                    what: format!(
                        "schedule {} of topic {}",
                        old.name,
                        original.qualified_name()
                    ),
                    statement: format!(
                        "CREATE SCHEDULE {} ON {name} CRON {cron} TIME ZONE {zone} KEY {key} \
                         PAYLOAD {payload}",
                        identifier(&old.name)
                    ),
                });
            }
        }
        Ok(schedules)
    }

    /// Returns the sources of the new topics.
    fn sources(&self) -> Vec<Addition> {
        let mut sources = Vec::new();
        for table in &self.tables {
            for route in &table.original.routes {
                let Some(topic) = self.new_topic(route.topic_id) else {
                    continue;
                };
                let (op, payload) = (route.op.as_str().to_uppercase(), route.payload.as_str());
                let key = (!route.key.is_empty()).then(|| route.key.join(", "));
                let clauses = [
                    route.filter.as_ref().map(|text| format!(" WHERE {text}")),
                    key.map(|texts| format!(" KEY ({texts})")),
                ];
                let further = route
                    .further_texts()
                    .map(|(of, text)| format!(" {of} ({text})"));
                let filter: String = clauses.into_iter().flatten().chain(further).collect();
                sources.push(Addition {
                    what: format!(
                        "source {} ON {op} of topic {}",
                        table.original.qualified_name(),
                        topic.original.qualified_name()
                    ),
                    statement: format!(
                        "ALTER TOPIC {} ADD SOURCE {} ON {op}{filter} WITH (payload = '{payload}')",
                        topic.name, table.name
                    ),
                });
            }
        }
        sources
    }

    // ---- Views --------------------------------------------------------------------------------

    /// Returns the name of a table or view after the restore. Those that are not created again keep
    /// their name.
    pub fn new_name(&self, table: &Table) -> FullName {
        let tables = self.tables.iter().map(|new| (&new.original, &new.name));
        let views = self.views.iter().map(|new| (&new.original, &new.name));
        let found = tables.chain(views).find(|(new, _)| new.id == table.id);
        match found {
            Some((_, name)) => name.clone(),
            None => FullName::new(&table.namespace, &table.name),
        }
    }
}

/// Returns the CHECK constraints that depend on the time, the session or zones. They are added as
/// NOT VALID after the rows, which may no longer satisfy them.
///
/// `name` is the new name of the table.
fn session_checks(original: &Table, name: &FullName) -> Vec<Addition> {
    let checks = original.checks.iter();
    let checks = checks.filter(|check| may_lapse(original, check));
    let addition = |check: &Check| Addition {
        what: format!(
            "constraint {} of table {}",
            check.name,
            original.qualified_name()
        ),
        statement: format!(
            "ALTER TABLE {name} ADD CONSTRAINT {} CHECK ({}) NOT VALID",
            identifier(&check.name),
            check.condition
        ),
    };
    checks.map(addition).collect()
}

/// Returns the comments on a table or view and on its columns. `name` is its new name.
fn comments(original: &Table, name: &FullName) -> Vec<Addition> {
    let addition = |what: String, object: String, text: &str| Addition {
        what: format!("comment on {what}"),
        statement: format!("COMMENT ON {object} IS {}", literal(text)),
    };
    let kind = original.view.as_ref().map_or("TABLE", |_| "VIEW");
    let before = original.qualified_name();
    let own = original.comment.as_deref();
    let own = own.map(|text| addition(before.clone(), format!("{kind} {name}"), text));
    let of_columns = original.columns.iter().filter_map(|column| {
        let text = column.comment.as_deref()?;
        let object = format!("COLUMN {name}.{}", identifier(&column.name));
        Some(addition(format!("{before}.{}", column.name), object, text))
    });
    own.into_iter().chain(of_columns).collect()
}
