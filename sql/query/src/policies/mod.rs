//! Turns the policies of tables into filters for one caller (`docs/adr/0051-row-policies.md`).
//!
//! A subquery is read once, to a set. [`leaves`] compiles the expressions between the subqueries.

pub mod files;
mod leaves;

use std::collections::BTreeMap;
use std::sync::Arc;

use sql_catalog::catalog::Found;
use sql_catalog::failure::Result;
use sql_catalog::permissions::Permissions;
use sql_catalog::session::Session;
use sql_catalog::user_types::UserTypes;
use sql_catalog::work;
use sql_functions::time_zone;
use storage::{Direction, Snapshot};
use types::grant::Privilege;
use types::ids::TableId;
use types::limits::POLICY_DEPTH_MAX;
use types::schema::{Policy, Predicate, Role, Subquery, Table};
use types::{Error, ErrorCode, SqlState};

use self::leaves::Leaves;
use crate::definitions::policies::named;
use crate::engine::QueryEngine;
use crate::limits::POLICY_SET_ROWS_MAX;
use crate::tables::ranges;
use crate::tables::row_filter::{Member, PolicySet, RowFilter, Test, Wanted, key_of};
use crate::tables::row_reader::RowAccess;

/// One of the two conditions of a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clause {
    /// The condition for existing rows.
    Using,
    /// The condition for new rows.
    Check,
}

/// A condition that a row must satisfy.
#[derive(Clone, Debug)]
pub struct Rule {
    /// Name of the restrictive policy, or `None` for all permissive ones together.
    pub policy: Option<String>,
    /// The condition.
    pub filter: Arc<RowFilter>,
}

/// Compiles the policies that bind the user of one statement, in one snapshot.
pub struct Policies<'a> {
    engine: &'a QueryEngine,
    read: &'a Arc<dyn Snapshot>,
    session: &'a Session<'a>,
    /// The results of [`Policies::selectable`].
    selectable: BTreeMap<TableId, Arc<RowFilter>>,
    /// The subqueries that were read, each after the table of its policy.
    sets: Vec<(TableId, Subquery, Arc<PolicySet>)>,
    /// The tables whose SELECT policies are being compiled, outermost first.
    within: Vec<TableId>,
    /// Number of conditions around the one that is being compiled, also in other policies.
    depth: usize,
    /// True if the conditions are only checked. Their sets then stay empty.
    is_dry: bool,
}

impl QueryEngine {
    /// Returns the compiler of policies for a statement.
    pub fn policies<'a>(
        &'a self,
        read: &'a Arc<dyn Snapshot>,
        session: &'a Session<'a>,
    ) -> Policies<'a> {
        Policies {
            engine: self,
            read,
            session,
            selectable: BTreeMap::new(),
            sets: Vec::new(),
            within: Vec::new(),
            depth: 0,
            is_dry: false,
        }
    }

    /// Opens the rows of a table that a query of the session may read.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`, and those of [`Policies::rules`].
    pub fn selectable(
        &self,
        read: &Arc<dyn Snapshot>,
        session: &Session<'_>,
        table: &Arc<Table>,
    ) -> Result<RowAccess> {
        self.policies(read, session).open(table)
    }
}

impl Policies<'_> {
    /// Implements [`QueryEngine::selectable`]. The tables of one query share their sets.
    pub(crate) fn open(&mut self, table: &Arc<Table>) -> Result<RowAccess> {
        let (read, catalog, session) = (&**self.read, &self.engine.catalog, self.session);
        let (filter, select) = (|| self.for_query(table.id), &[Privilege::Select]);
        RowAccess::for_caller(read, catalog, session, Arc::clone(table), select, filter)
    }

    /// Checks a condition for a policy of this table. Reads no rows.
    ///
    /// # Errors
    /// `INVALID_SQL` if its types do not match, or if it could have another result each time.
    pub fn check(mut self, table: &Arc<Table>, condition: &Predicate) -> Result<()> {
        self.is_dry = true;
        self.compile(table, condition).map(drop)
    }

    /// Returns the conditions that the policies for a command set for the rows of a table.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if the user may not read the table of a subquery. `SQL_EXECUTION_ERROR`
    /// if policies depend on each other, or if a subquery has too many rows.
    pub fn rules(
        &mut self,
        table: &Arc<Table>,
        command: Privilege,
        clause: Clause,
    ) -> Result<Vec<Rule>> {
        let user = self.permissions().of_effective_user()?;
        let applies = |policy: &&Policy| {
            policy.command.is_none_or(|own| own == command)
                && policy.grantees.iter().any(|grantee| user.includes(grantee))
        };
        let policies: Vec<&Policy> = table.policies.iter().filter(applies).collect();
        let (mut permissive, mut rules) = (Vec::new(), Vec::new());
        for policy in policies {
            let check = policy.check.as_ref().filter(|_| clause == Clause::Check);
            let Some(condition) = check.or(policy.using.as_ref()) else {
                continue;
            };
            let filter = self.compile(table, condition)?;
            match policy.is_restrictive {
                true => {
                    let policy = Some(policy.name.clone());
                    rules.push(Rule { policy, filter });
                }
                false => permissive.push(filter),
            }
        }
        let (policy, filter) = (None, RowFilter::any(table, permissive));
        rules.insert(0, Rule { policy, filter });
        Ok(rules)
    }

    /// Returns the filter for the existing rows that the policies for all these commands admit.
    ///
    /// # Errors
    /// Those of [`Policies::rules`].
    pub fn filter(&mut self, table: &Arc<Table>, commands: &[Privilege]) -> Result<Arc<RowFilter>> {
        let mut parts = Vec::new();
        for command in commands {
            let rules = self.rules(table, *command, Clause::Using)?;
            parts.extend(rules.into_iter().map(|rule| rule.filter));
        }
        Ok(RowFilter::all(table, parts))
    }

    /// Returns the filter for a table in a query. As in PostgreSQL, the query can only lock rows
    /// that its user may update.
    pub(crate) fn for_query(&mut self, id: TableId) -> Result<Arc<RowFilter>> {
        let table = self.table(id)?.record;
        let mut parts = vec![self.selectable(&table)?];
        if self.engine.locked.contains(&id) && !self.session.writes_as_worker(&table) {
            parts.push(self.filter(&table, &[Privilege::Update])?);
        }
        Ok(RowFilter::all(&table, parts))
    }

    fn selectable(&mut self, table: &Arc<Table>) -> Result<Arc<RowFilter>> {
        if let Some(known) = self.selectable.get(&table.id) {
            return Ok(Arc::clone(known));
        }
        if self.within.contains(&table.id) {
            let name = &table.name;
            let message = format!("infinite recursion detected in policy for relation \"{name}\"");
            return Err(SqlState::InvalidRecursion.failed(message).into());
        }
        self.within.push(table.id);
        let filter = self.filter(table, &[Privilege::Select]);
        self.within.pop();
        let filter = filter?;
        self.selectable.insert(table.id, Arc::clone(&filter));
        Ok(filter)
    }

    /// Compiles a condition in a session that has nothing that the user could have chosen: no
    /// settings, no search path and no time zone.
    fn compile(&mut self, table: &Arc<Table>, condition: &Predicate) -> Result<Arc<RowFilter>> {
        let (engine, caller) = (self.engine, self.session);
        let types = UserTypes::new(self.read, &engine.catalog);
        let session = Session {
            namespace: Some(&table.namespace),
            types: Some(&types),
            // Users cannot shed their claims by acting as themselves.
            claims: caller.claims.filter(|_| caller.role == Role::User),
            ..Session::new(caller.effective_user, Role::User, caller.now)
        };
        let leaves = Leaves {
            engine,
            session: &session,
            own: table,
        };
        time_zone::in_utc(|| self.part(&leaves, table, condition, false))
    }

    /// Compiles a condition on the rows of `table`, or its opposite.
    fn part(
        &mut self,
        leaves: &Leaves<'_>,
        table: &Arc<Table>,
        condition: &Predicate,
        is_negated: bool,
    ) -> Result<Arc<RowFilter>> {
        work::step(1)?;
        if self.depth == 4 * POLICY_DEPTH_MAX {
            let message = "the policies that this statement needs are nested too deeply";
            return Err(SqlState::LimitExceeded.failed(message).into());
        }
        self.depth += 1;
        let filter = match condition {
            Predicate::Expr(text) => leaves.condition(table, text, is_negated),
            Predicate::Not(inner) => self.part(leaves, table, inner, !is_negated),
            Predicate::Subquery(subquery) => self.subquery(leaves, table, subquery, is_negated),
            Predicate::And(parts) | Predicate::Or(parts) => {
                let combine = match matches!(condition, Predicate::And(_)) == is_negated {
                    true => RowFilter::any,
                    false => RowFilter::all,
                };
                let part = |part| self.part(leaves, table, part, is_negated);
                let parts: Result<Vec<_>> = parts.iter().map(part).collect();
                parts.map(|parts| combine(table, parts))
            }
        };
        self.depth -= 1;
        filter
    }

    fn subquery(
        &mut self,
        leaves: &Leaves<'_>,
        table: &Arc<Table>,
        subquery: &Subquery,
        is_negated: bool,
    ) -> Result<Arc<RowFilter>> {
        let set = self.set(leaves, subquery)?;
        let (mut values, mut positions, mut implied) = (Vec::new(), Vec::new(), Vec::new());
        let mut may_age = set.rows.may_age || set.table.record.ttl_seconds.is_some();
        for (at, (outer, inner)) in subquery.pairs.iter().enumerate() {
            let outer = leaves.value(table, outer)?;
            let inner = leaves.value(&set.table.record, inner)?;
            outer.check_comparable(&inner)?;
            if !is_negated {
                implied.extend(outer.in_list(table, &set, at)?);
            }
            may_age |= outer.may_age || inner.may_age;
            positions.extend(outer.positions);
            values.push(outer.compute);
        }
        let wanted = match (is_negated, subquery.is_exists) {
            (false, _) => Wanted::In,
            (true, false) => Wanted::NotIn,
            (true, true) => Wanted::NotExists,
        };
        Ok(Arc::new(RowFilter {
            table: Arc::clone(table),
            test: Test::Set {
                values,
                set,
                wanted,
            },
            positions,
            implied,
            may_age,
        }))
    }

    /// Returns the result of a subquery.
    fn set(&mut self, leaves: &Leaves<'_>, subquery: &Subquery) -> Result<Arc<PolicySet>> {
        let own = leaves.own.id;
        let mut known = self.sets.iter();
        if let Some((.., set)) = known.find(|(of, known, _)| *of == own && known == subquery) {
            return Ok(Arc::clone(set));
        }
        let found = self.table(subquery.table_id)?;
        let table = Arc::clone(&found.record);
        let mut parts = Vec::new();
        // A subquery on the policy's own table sees all rows, so that members can list members.
        if table.id != own && !self.is_dry {
            self.permissions().require(&table, &[Privilege::Select])?;
            if table.row_security {
                parts.push(self.selectable(&table)?);
            }
        }
        parts.push(self.part(leaves, &table, &subquery.condition, false)?);
        let mut set = PolicySet {
            table: found,
            rows: RowFilter::all(&table, parts),
            values: Vec::new(),
            members: BTreeMap::new(),
            has_null: false,
        };
        let mut positions = set.rows.positions.clone();
        for (_, inner) in &subquery.pairs {
            set.values.push(leaves.value(&table, inner)?.compute);
            positions.extend(named(&table, inner)?.1);
        }
        if !self.is_dry {
            self.fill(leaves, &mut set, positions)?;
        }
        let set = Arc::new(set);
        self.sets.push((own, subquery.clone(), Arc::clone(&set)));
        Ok(set)
    }

    /// Reads the members of a set, with the columns at these positions.
    fn fill(&self, leaves: &Leaves<'_>, set: &mut PolicySet, positions: Vec<usize>) -> Result<()> {
        let (read, access) = (&**self.read, RowAccess::of_set(set, self.session));
        let keys = self.engine.keys_of(access.table(), leaves.session)?;
        let ranges = ranges::row_ranges(read, &access, &keys, &[])?.ranges;
        let reader = access.reader(read)?.only(positions)?;
        for pair in reader.access.scan(read, &ranges, Direction::Forward) {
            let (key, stored) = pair?;
            work::step(1)?;
            let stored = match self.engine.earlier.get(&key) {
                None => &stored,
                Some(Some(earlier)) => earlier,
                Some(None) => continue,
            };
            let Some(row) = reader.visible(&key, stored)? else {
                continue;
            };
            let (version, values) = reader.values(&row)?;
            match key_of(&set.values, &values)? {
                None => set.has_null = true,
                Some(of) => {
                    set.members.entry(of).or_insert(Member {
                        key,
                        version,
                        values,
                    });
                }
            }
            if set.members.len() > POLICY_SET_ROWS_MAX {
                let message = format!(
                    "a subquery in a policy of table {} returns more than {POLICY_SET_ROWS_MAX} \
                     different rows; restrict it to those of the user",
                    leaves.own.qualified_name()
                );
                return Err(SqlState::LimitExceeded.failed(message).into());
            }
        }
        Ok(())
    }

    fn permissions(&self) -> Permissions<'_> {
        Permissions::new(&**self.read, &self.engine.catalog, self.session)
    }

    fn table(&self, id: TableId) -> Result<Found<Table>> {
        let found = self.engine.catalog.table_by_id(&**self.read, id)?;
        let message = || format!("a policy needs table {id}, which does not exist");
        Ok(found.ok_or_else(|| Error::new(ErrorCode::InternalError, message()))?)
    }
}
