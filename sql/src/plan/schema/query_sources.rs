//! Finds the tables, views and columns that a query reads.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_catalog::temporary::search_path;
use sql_query::definitions::names::FullName;
use sql_query::definitions::texts::Relation;
use sql_query::scope::constraint;
use sql_query::{has_pg_table, is_pg_schema, is_pg_table, table_columns};
use sql_syntax::names::{QualifiedName, SYSTEM_NAMESPACE, fold, last_part};
use sql_syntax::visitors::visit;
use sqlparser::ast::{
    Expr, JoinConstraint, Query, Select, SelectItem, SelectItemQualifiedWildcardKind, TableFactor,
    TableWithJoins, Visitor,
};
use types::schema::{AccessLevel, Role, Table, TableKind, ViewSource};

use crate::plan::accounts::default_privileges::level_of_copy;
use crate::plan::context::Context;

/// The tables that a query reads.
#[derive(Default)]
pub(super) struct Sources {
    pub tables: Vec<Found<Table>>,
    pub used: Vec<ViewSource>,
    /// True if the query reads a system table.
    has_system: bool,
    /// True if the query reads a system table that only the role `dba` can read.
    has_secret: bool,
    /// True if the query reads a system table that the role `user` cannot read.
    has_private: bool,
    /// True if the query reads a sequence like a table.
    pub has_sequence: bool,
    /// The tables from later namespaces of the search path whose names in the query have no
    /// namespace, by the names that they would have in the first one.
    pub later: BTreeMap<FullName, Relation>,
}

impl Sources {
    /// Finds the tables. `with_name` is a name that the WITH clause of the query defines.
    pub fn of(context: &Context<'_>, query: &Query, with_name: Option<&str>) -> Result<Sources> {
        let mut names = Names::default();
        let ControlFlow::Continue(()) = visit(query, &mut names);
        let mut sources = Sources::default();
        for (name, called) in &names.relations {
            if name.namespace.is_none() && with_name == Some(name.name.as_str()) {
                continue;
            }
            let is_pg_table = match &name.namespace {
                Some(namespace) => is_pg_schema(namespace),
                None => is_pg_table(&name.name),
            };
            if is_pg_table {
                sources.has_system = true;
                continue;
            }
            // If there is no namespace for the name, or no table in it, the name is that of a WITH
            // query.
            let (written, session) = (name.namespace.as_deref(), &context.session);
            let own = session.temporary_namespace();
            for namespace in search_path(written, session.namespaces(), own)? {
                if sources.add_from(context, namespace, name, called, &names)? {
                    if written.is_none() && own != Some(namespace) {
                        sources.found_in(namespace, &name.name, session);
                    }
                    break;
                }
            }
        }
        Ok(sources)
    }

    /// Adds the table with this name in a namespace. Returns false if there is none.
    fn add_from(
        &mut self,
        context: &Context<'_>,
        namespace: &str,
        name: &QualifiedName,
        called: &str,
        names: &Names,
    ) -> Result<bool> {
        if namespace == SYSTEM_NAMESPACE {
            let with_role = |role: Role| Session {
                role,
                ..context.session
            };
            let columns = table_columns(&name.name, &with_role(Role::Service));
            self.has_secret |= columns.is_err();
            self.has_private |= table_columns(&name.name, &with_role(Role::User)).is_err();
            let exists = !matches!(columns, Ok(None));
            self.has_system |= exists;
            return Ok(exists);
        }
        if has_pg_table(namespace, &name.name) {
            self.has_system = true;
            return Ok(true);
        }
        let catalog = context.catalog();
        let found = catalog.table(context.snapshot(), namespace, &name.name)?;
        let exists = found.is_some();
        if let Some(found) = found {
            self.add(found, called, names);
        } else if (name.namespace.is_some() || !names.with.contains(&name.name))
            && catalog
                .sequence(context.snapshot(), namespace, &name.name)?
                .is_some()
        {
            self.has_sequence = true;
            return Ok(true);
        }
        Ok(exists)
    }

    /// Notes in which namespace an unqualified name was found. If this is not the first namespace
    /// of the search path, the stored query must contain it, because the view remembers only the
    /// first one.
    fn found_in(&mut self, namespace: &str, name: &str, session: &Session<'_>) {
        if let Some(first) = session.namespace.filter(|first| *first != namespace) {
            let relation = Relation {
                name: FullName::new(namespace, name),
                columns: Vec::new(),
            };
            self.later.insert(FullName::new(first, name), relation);
        }
    }

    fn add(&mut self, found: Found<Table>, called: &str, names: &Names) {
        let table = &found.record;
        let columns = table.columns.iter();
        let columns = columns.filter(|column| names.uses(called, &column.name));
        let columns = columns.map(|column| column.id);
        let known = self.used.iter_mut().find(|used| used.table_id == table.id);
        match known {
            Some(known) => {
                known.columns.extend(columns);
                known.columns.sort_unstable();
                known.columns.dedup();
            }
            None => {
                self.used.push(ViewSource {
                    namespace: table.namespace.clone(),
                    name: table.name.clone(),
                    table_id: table.id,
                    schema_version: table.schema_version,
                    columns: columns.collect(),
                });
                self.tables.push(found);
            }
        }
    }

    /// Returns the kind and the access level of a view that reads these tables. They determine
    /// which roles see the view in lists. Users with grants on all of its tables also see it.
    pub fn visibility(&self) -> (TableKind, AccessLevel) {
        let tables = self.tables.iter().map(|found| &found.record);
        let all_owned = tables.clone().all(|table| table.kind.has_owner());
        if all_owned && !self.tables.is_empty() && !self.has_system {
            return (TableKind::User, AccessLevel::Public);
        }
        let has = |level| tables.clone().any(|table| table.access == level);
        let access = if self.has_secret || has(AccessLevel::Dba) {
            AccessLevel::Dba
        } else if self.has_private || has(AccessLevel::Private) || has(AccessLevel::Restricted) {
            AccessLevel::Private
        } else {
            AccessLevel::Public
        };
        (TableKind::Shared, access)
    }

    /// Returns the most open access level that a copy of the query's result may have by default.
    pub fn level_of_copy(&self, context: &Context<'_>) -> Result<AccessLevel> {
        let tables = self.tables.iter().map(|found| Arc::clone(&found.record));
        // Most system tables show an administrator more than they show a user.
        Ok(match level_of_copy(context, tables.collect())? {
            _ if self.has_secret => AccessLevel::Dba,
            AccessLevel::Public if self.has_system => AccessLevel::Private,
            level => level,
        })
    }
}

/// The names of relations and columns that a query uses.
#[derive(Default)]
struct Names {
    /// The relations in FROM, each with the name or alias that qualifies its columns.
    relations: Vec<(QualifiedName, String)>,
    /// The names that WITH clauses define.
    with: BTreeSet<String>,
    /// The names of columns that are not qualified.
    bare: BTreeSet<String>,
    /// The names of qualified columns, each after its relation.
    qualified: BTreeSet<(String, String)>,
    /// The relations of which the query uses all columns.
    whole: BTreeSet<String>,
    /// True if the query uses all columns of all relations.
    has_wildcard: bool,
}

impl Names {
    /// Returns true if the query uses the column. An expression can also name a relation, as in
    /// `to_json(t)`. It then uses all columns of the relation.
    fn uses(&self, relation: &str, column: &str) -> bool {
        self.has_wildcard
            || self.whole.contains(relation)
            || self.bare.contains(relation)
            || self.bare.contains(column)
            || self
                .qualified
                .contains(&(relation.to_owned(), column.to_owned()))
    }

    fn joins(&mut self, table: &TableWithJoins) {
        for join in &table.joins {
            match constraint(&join.join_operator) {
                Some(JoinConstraint::Natural) => self.has_wildcard = true,
                Some(JoinConstraint::Using(columns)) => {
                    self.bare.extend(columns.iter().filter_map(last_part));
                }
                _ => {}
            }
        }
    }
}

impl Visitor for Names {
    type Break = std::convert::Infallible;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Self::Break> {
        let tables = query.with.iter().flat_map(|with| &with.cte_tables);
        self.with
            .extend(tables.map(|table| fold(&table.alias.name)));
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<Self::Break> {
        select.from.iter().for_each(|table| self.joins(table));
        for item in &select.projection {
            match item {
                SelectItem::QualifiedWildcard(
                    SelectItemQualifiedWildcardKind::ObjectName(name),
                    _,
                ) => self.whole.extend(last_part(name)),
                SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..) => {
                    self.has_wildcard = true;
                }
                _ => {}
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Self::Break> {
        match factor {
            TableFactor::Table {
                name,
                alias,
                args: None,
                ..
            } => {
                let mut parts: Vec<String> = name
                    .0
                    .iter()
                    .filter_map(|part| part.as_ident().map(fold))
                    .collect();
                let name = parts.pop().unwrap_or_default();
                let called = match alias {
                    Some(alias) => fold(&alias.name),
                    None => name.clone(),
                };
                if alias
                    .as_ref()
                    .is_some_and(|alias| !alias.columns.is_empty())
                {
                    self.whole.insert(called.clone());
                }
                let namespace = parts.pop();
                self.relations
                    .push((QualifiedName { namespace, name }, called));
            }
            TableFactor::NestedJoin {
                table_with_joins, ..
            } => self.joins(table_with_joins),
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Self::Break> {
        match expr {
            Expr::Identifier(ident) => {
                self.bare.insert(fold(ident));
            }
            Expr::CompoundIdentifier(parts) => {
                if let [.., relation, column] = parts.as_slice() {
                    self.qualified.insert((fold(relation), fold(column)));
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}
