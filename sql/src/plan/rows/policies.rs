//! Applies the policies of a table to the rows that a statement changes, as PostgreSQL does.

use std::collections::BTreeSet;
use std::sync::Arc;

use sql_catalog::catalog::unchanged;
use sql_catalog::failure::Result;
use sql_catalog::rounds::Rounds;
use sql_catalog::unexpected::{Reason, Unexpected};
use sql_query::{Clause, Ground, RowFilter, Rule};
use storage::Snapshot;
use types::grant::Privilege;
use types::schema::Table;
use types::value::Value;
use types::{Error, ErrorCode};

use super::changes::RowChange;
use crate::plan::context::Context;
use crate::plan::draft::Draft;
use crate::plan::unchanged::table_unchanged;

/// The way in which a statement uses the rows of its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::plan) enum Usage {
    /// INSERT, UPDATE or DELETE, and true if it reads columns of the table. Only then do the
    /// policies for SELECT apply too.
    Statement(Privilege, bool),
    /// MERGE.
    Merge,
}

/// The policies for one statement.
pub(super) struct WriteRules {
    /// Admits the rows that the statement finds.
    pub found: Arc<RowFilter>,
    /// The conditions for each kind of row. A violation is an error.
    inserted: Vec<Rule>,
    before_update: Vec<Rule>,
    updated: Vec<Rule>,
    deleted: Vec<Rule>,
    usage: Usage,
}

impl WriteRules {
    /// Compiles the policies for a statement that needs these privileges.
    pub fn new(
        context: &Context<'_>,
        table: &Arc<Table>,
        privileges: &[Privilege],
        usage: Usage,
    ) -> Result<WriteRules> {
        use Privilege::{Delete, Insert, Select, Update};
        let read: Arc<dyn Snapshot> = match context.session.rounds {
            Some(Rounds::Running { before, .. }) => Arc::clone(before),
            _ => Arc::clone(&context.read),
        };
        let read: Arc<dyn Snapshot> = Arc::new(Unexpected(Reason::Rights, read));
        let mut policies = context.planner.engine.policies(&read, &context.session);
        let is_worker = context.session.writes_as_worker(table);
        let (found, reads): (&[Privilege], bool) = match usage {
            Usage::Statement(Insert, false) => (&[], false),
            Usage::Statement(Update, true) if !is_worker => (&[Select, Update], true),
            Usage::Statement(Update, false) if !is_worker => (&[Update], false),
            Usage::Statement(Delete, true) if !is_worker => (&[Select, Delete], true),
            Usage::Statement(Delete, false) if !is_worker => (&[Delete], false),
            Usage::Statement(..) | Usage::Merge => (&[Select], true),
        };
        let found = match found {
            [] => RowFilter::any(table, Vec::new()),
            commands => policies.filter(table, commands)?,
        };
        let mut rules = |command: Privilege, clause: Clause, reads: bool| -> Result<Vec<Rule>> {
            if is_worker || !privileges.contains(&command) {
                return Ok(Vec::new());
            }
            let mut rules = policies.rules(table, command, clause)?;
            if reads {
                rules.extend(policies.rules(table, Select, Clause::Using)?);
            }
            Ok(rules)
        };
        Ok(WriteRules {
            found,
            inserted: rules(Insert, Clause::Check, reads && usage != Usage::Merge)?,
            before_update: rules(Update, Clause::Using, false)?,
            updated: rules(Update, Clause::Check, reads)?,
            deleted: rules(Delete, Clause::Using, false)?,
            usage,
        })
    }

    /// Checks the rows before and after their changes. The plan expects the rows of other tables
    /// that have admitted them, so that it cannot commit after its user has lost the right.
    ///
    /// # Errors
    /// `PERMISSION_DENIED` if a row violates a policy.
    pub fn check(
        &self,
        context: &Context<'_>,
        draft: &mut Draft,
        changes: &[RowChange],
    ) -> Result<()> {
        let (mut grounds, mut seen) = (Vec::new(), BTreeSet::new());
        for change in changes {
            let (old, new): (&[Rule], &[Rule]) = match change {
                RowChange::Insert { .. } => (&[], &self.inserted),
                RowChange::Update { .. } | RowChange::Arrive { .. } => {
                    (&self.before_update, &self.updated)
                }
                RowChange::Delete { .. } => (&self.deleted, &[]),
                RowChange::Copy { .. } | RowChange::Expire { .. } => continue,
            };
            if let Some(before) = change.origin() {
                self.require(old, &before.values, Clause::Using, &mut grounds)?;
                self.found.grounds(&before.values, &mut grounds)?;
            }
            if let Some(after) = change.after() {
                self.require(new, after, Clause::Check, &mut grounds)?;
            }
            expect_grounds(context, draft, &mut grounds, &mut seen)?;
        }
        Ok(())
    }

    /// Checks rows that an INSERT proposes, before it looks for conflicts.
    pub fn check_proposed(&self, rows: &[Vec<Value>]) -> types::Result<()> {
        let check =
            |row: &Vec<Value>| self.require(&self.inserted, row, Clause::Check, &mut vec![]);
        rows.iter().try_for_each(check)
    }

    fn require<'r>(
        &self,
        rules: &'r [Rule],
        row: &[Value],
        clause: Clause,
        grounds: &mut Vec<Ground<'r>>,
    ) -> types::Result<()> {
        for rule in rules {
            if !rule.filter.admits(row)? {
                return Err(self.violation(rule.policy.as_deref(), clause));
            }
            rule.filter.grounds(row, grounds)?;
        }
        Ok(())
    }

    /// Returns the error for a row that violates a restrictive policy, or all permissive ones.
    pub fn violation(&self, policy: Option<&str>, clause: Clause) -> Error {
        let policy = policy.map_or_else(String::new, |name| format!(" \"{name}\""));
        let (row, part) = match (clause, self.usage) {
            (Clause::Check, _) => ("new", ""),
            (Clause::Using, Usage::Merge) => ("target", " (USING expression)"),
            (Clause::Using, Usage::Statement(..)) => ("new", " (USING expression)"),
        };
        let table = &self.found.table.name;
        let message = format!(
            "{row} row violates row-level security policy{policy}{part} for table \"{table}\""
        );
        Error::new(ErrorCode::PermissionDenied, message).of_table(table)
    }
}

/// Takes the reasons for which a policy has admitted a row, and makes the plan expect those whose
/// keys are not in `seen` yet.
pub(in crate::plan) fn expect_grounds<'r>(
    context: &Context<'_>,
    draft: &mut Draft,
    grounds: &mut Vec<Ground<'r>>,
    seen: &mut BTreeSet<&'r [u8]>,
) -> Result<()> {
    for ground in grounds.drain(..) {
        match ground {
            Ground::Row(table, key, version) if seen.insert(key) => {
                draft.expect(table.unchanged());
                draft.expect(unchanged(key, version));
            }
            Ground::Absence(table) if seen.insert(&table.key[..]) => {
                let rows = table_unchanged(context.snapshot(), table.record.storage_id())?;
                draft.expect(table.unchanged().into_iter().chain([rows]));
            }
            Ground::Row(..) | Ground::Absence(_) => {}
        }
    }
    Ok(())
}
