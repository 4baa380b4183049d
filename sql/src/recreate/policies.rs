//! Creates the statements for policies.
//!
//! A new table has row security before it has rows, and only permissive policies open it. So each
//! of those waits for the policies without which it would admit more rows than the original.
//!
//! A topic without a policy lets users signal their own jobs. A policy of a topic is therefore
//! never left out. If it cannot be created, it is replaced by one that admits nobody.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use sql_catalog::failure::Result;
use sql_query::definitions::names::identifier;
use sql_query::definitions::policies::Naming;
use sql_query::definitions::topics::{as_table, command_of, kind_of};
use types::command::NO_TABLE;
use types::grant::Grantee;
use types::schema::{Policy, Predicate, Role};

use super::objects::{NewTable, Objects};

/// A statement that creates a policy, or several in one transaction. It can fail, because it may
/// name users and tables that no longer exist in the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewPolicy {
    /// A description with the original names, such as `policy reads on table desk.messages`.
    pub what: String,
    /// The statement.
    pub statement: String,
    /// The positions of earlier statements in the list. This one may only run if they succeeded.
    pub needs: Range<usize>,
    /// For a topic, the statements that create the policy with `USING (false)` instead. The first
    /// one has the original users, and the second one, which names no other object, has all users.
    pub substitutes: Vec<String>,
}

impl Objects<'_> {
    /// Returns the policies, in the order in which they must be created.
    pub fn policies(&self) -> Result<Vec<NewPolicy>> {
        let (mut policies, mut last) = (Vec::new(), Vec::new());
        for table in &self.tables {
            let (restrictive, permissive): (Vec<&Policy>, Vec<&Policy>) =
                (table.original.policies.iter()).partition(|policy| policy.is_restrictive);
            let first = policies.len();
            for policy in &restrictive {
                policies.push(self.policy(table, policy, 0..0)?);
            }
            let needs = first..policies.len();
            for policy in permissive {
                let new = self.policy(table, policy, needs.clone())?;
                let mut own = restrictive.iter().chain([&policy]);
                match own.any(|policy| self.needs_hidden_rows(table, policy)) {
                    true => last.push(new),
                    false => policies.push(new),
                }
            }
        }
        // These can also depend on each other, so they are created together.
        policies.extend(together(last, 0..policies.len()));
        let of_tables = 0..policies.len();
        for topic in &self.topics {
            let own = NewTable {
                original: Arc::new(as_table(&topic.original)),
                name: topic.name.clone(),
            };
            let mut all: Vec<&Policy> = own.original.policies.iter().collect();
            all.sort_by_key(|policy| !policy.is_restrictive);
            for policy in all {
                let waits = self.needs_hidden_rows(&own, policy);
                let needs = if waits { of_tables.clone() } else { 0..0 };
                policies.push(self.policy(&own, policy, needs)?);
            }
        }
        Ok(policies)
    }

    /// Returns the policy without its grantees above the role `user`. It has no effect on them, and
    /// CREATE POLICY refuses them. If no grantee remains, its conditions decide nothing.
    fn without_exempt(&self, original: &Policy) -> Result<Policy> {
        let mut policy = original.clone();
        policy.grantees.clear();
        for grantee in &original.grantees {
            let role = match grantee {
                Grantee::Role(role) => Some(*role),
                Grantee::User(name) => {
                    (self.catalog.user(self.read, name)?).map(|of| of.record.role)
                }
            };
            if role <= Some(Role::User) {
                policy.grantees.push(grantee.clone());
            }
        }
        if policy.grantees.is_empty() {
            policy.grantees.push(Grantee::Role(Role::User));
            for condition in policy.using.iter_mut().chain(&mut policy.check) {
                *condition = Predicate::Expr(original.is_restrictive.to_string());
            }
        }
        Ok(policy)
    }

    /// Returns true if a policy may admit more rows as long as another new table lacks some of its
    /// policies, as `NOT IN` does.
    fn needs_hidden_rows(&self, own: &NewTable, policy: &Policy) -> bool {
        let is_closed = |id| {
            let source = self.new_table(id);
            id != own.original.id && source.is_some_and(|new| new.original.row_security)
        };
        policy.using.iter().chain(&policy.check).any(negates)
            && policy.sources().into_iter().any(is_closed)
    }

    fn policy(&self, own: &NewTable, policy: &Policy, needs: Range<usize>) -> Result<NewPolicy> {
        let policy = &self.without_exempt(policy)?;
        let named = (Arc::clone(&own.original), own.name.clone());
        let mut tables = BTreeMap::from([(own.original.id, named)]);
        for id in policy.sources() {
            if let Some(found) = self.catalog.table_by_id(self.read, id)? {
                let name = self.new_name(&found.record);
                tables.insert(id, (found.record, name));
            }
        }
        let naming = Naming {
            tables,
            types: &self.type_names,
            quotes_all: true,
        };
        let grantees = policy.grantees.iter().map(|grantee| match grantee {
            Grantee::User(name) => format!("USER {}", identifier(name)),
            Grantee::Role(role) => format!("ROLE {}", role.as_str()),
        });
        let kind = match policy.is_restrictive {
            true => "RESTRICTIVE",
            false => "PERMISSIVE",
        };
        let is_on_topic = own.original.id == NO_TABLE;
        let head = format!(
            "CREATE POLICY {} ON {}{} AS {kind} FOR {}",
            identifier(&policy.name),
            if is_on_topic { "TOPIC " } else { "" },
            own.name,
            command_of(&own.original, policy),
        );
        let mut statement = format!("{head} TO {}", Vec::from_iter(grantees).join(", "));
        let substitutes = [&statement, &head].into_iter().filter(|_| is_on_topic);
        let substitutes = substitutes
            .map(|start| format!("{start} USING (false)"))
            .collect();
        for (clause, condition) in [("USING", &policy.using), ("WITH CHECK", &policy.check)] {
            if let Some(condition) = condition {
                let condition = naming.condition(own.original.id, condition)?;
                statement += &format!(" {clause} ({condition})");
            }
        }
        let (name, table) = (&policy.name, own.original.qualified_name());
        Ok(NewPolicy {
            what: format!("policy {name} on {} {table}", kind_of(&own.original)),
            statement,
            needs,
            substitutes,
        })
    }
}

/// Returns the transaction that creates these policies, if there are any.
fn together(all: Vec<NewPolicy>, needs: Range<usize>) -> Option<NewPolicy> {
    let all = all.into_iter().map(|new| (new.what, new.statement));
    let (what, statements): (Vec<String>, Vec<String>) = all.unzip();
    (!what.is_empty()).then(|| NewPolicy {
        what: what.join(", "),
        statement: format!("BEGIN; {}; COMMIT", statements.join("; ")),
        needs,
        substitutes: Vec::new(),
    })
}

/// Returns true if a condition has NOT before a subquery.
fn negates(condition: &Predicate) -> bool {
    match condition {
        Predicate::Expr(_) => false,
        Predicate::And(parts) | Predicate::Or(parts) => parts.iter().any(negates),
        Predicate::Not(_) => true,
        Predicate::Subquery(subquery) => negates(&subquery.condition),
    }
}
