//! `system.users` and `system.user_settings`.

use std::sync::Arc;

use datafusion::datasource::TableProvider;
use sql_catalog::catalog::Catalog;
use sql_catalog::session::Session;
use storage::Snapshot;
use types::schema::Role;
use types::value::{DataType, Value};

use super::by_names::ByNames;
use super::rows::{Builder, Columns, optional_text};

pub const USERS: Columns = &[
    ("user_id", DataType::Text),
    ("role", DataType::Text),
    ("email", DataType::Text),
    ("created_at", DataType::Timestamp),
    ("updated_at", DataType::Timestamp),
    ("is_locked_out", DataType::Boolean),
];
pub const USER_SETTINGS: Columns = &[
    ("user_id", DataType::Text),
    ("is_locked_out", DataType::Boolean),
    ("user_max_bytes", DataType::BigInt),
];

/// Lists the accounts. Roles below `dba` see only their own.
pub fn accounts(
    read: &Arc<dyn Snapshot>,
    catalog: &Catalog,
    session: &Session<'_>,
) -> Arc<dyn TableProvider> {
    let (read, catalog) = (Arc::clone(read), catalog.clone());
    let own = (session.role < Role::Dba).then(|| session.user.to_owned());
    ByNames::table(USERS, move |names| {
        let users = match own.as_deref().or(names.of("user_id")) {
            Some(name) => Vec::from_iter(catalog.user(&*read, name)?),
            None => catalog.all_users(&*read)?,
        };
        let mut table = Builder::new(USERS);
        for user in users.into_iter().map(|user| user.record) {
            table.rows.push(vec![
                Value::Text(user.name.clone()),
                Value::Text(user.role.as_str().to_owned()),
                optional_text(user.email.as_deref()),
                Value::Timestamp(user.created_at),
                Value::Timestamp(user.updated_at),
                Value::Boolean(catalog.user_settings(&*read, &user.name)?.is_locked_out),
            ]);
        }
        Ok(table)
    })
}

/// Lists the names that are locked out or have their own limit. They need no accounts.
pub fn settings(read: &Arc<dyn Snapshot>, catalog: &Catalog) -> Arc<dyn TableProvider> {
    let (read, catalog) = (Arc::clone(read), catalog.clone());
    ByNames::table(USER_SETTINGS, move |names| {
        let all = match names.of("user_id") {
            Some(name) => vec![(name.to_owned(), catalog.user_settings(&*read, name)?)],
            None => catalog.all_user_settings(&*read)?,
        };
        let mut table = Builder::new(USER_SETTINGS);
        for (name, settings) in all {
            let max_bytes = settings.max_bytes.and_then(|max| i64::try_from(max).ok());
            if settings.is_locked_out || max_bytes.is_some() {
                table.rows.push(vec![
                    Value::Text(name),
                    Value::Boolean(settings.is_locked_out),
                    max_bytes.map_or(Value::Null, Value::BigInt),
                ]);
            }
        }
        Ok(table)
    })
}
