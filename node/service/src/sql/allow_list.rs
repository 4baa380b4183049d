//! Compares the requests of the role `user` with the allow list, and collects what it lacks.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use parking_lot::Mutex;
use sql::allow_list::{UnlistedStatement, entries, not_listed, setting};
use sql::parse::shapes::Shape;
use sql::purges::is_purged_since;
use sql::statement::UserStatements;
use storage::Read;
use types::SqlState;
use types::ids::{Version, WallTimeUs};
use types::limits::{NAME_MAX_BYTES, SQL_MAX_BYTES};

use super::values::bound::BoundStatement;
use crate::limits::{
    LISTED_PARAMS_MAX_BYTES, LISTED_SQL_MAX_BYTES, LISTED_STATEMENTS_MAX, UNLISTED_MAX,
    UNLISTED_MAX_BYTES,
};

/// The namespaces and the tokens of the entries.
type Entries = Arc<[(Option<String>, Shape)]>;

/// The list of a node.
#[derive(Default)]
pub struct AllowList {
    /// The newest entries that were read, with their version.
    cached: Mutex<(Option<Version>, Entries)>,
    /// The collected statements, the latest last.
    unlisted: Mutex<VecDeque<Collected>>,
}

/// An unlisted statement. Its names can be a user's text, which PURGE must erase.
#[derive(Clone)]
struct Collected {
    statement: UnlistedStatement,
    /// The user who has sent it last.
    user: String,
    /// The time of that request.
    at: WallTimeUs,
}

/// The point in its life at which a request is checked against the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Only the text. It is checked again before it runs, so nothing is collected.
    Text,
    /// The text and the namespace.
    Described,
    /// Also the parameters.
    Bound,
    /// The same, and it belongs to an open transaction.
    InTransaction,
}

/// The namespaces in which a request finds unqualified names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Names {
    /// Those that its client chooses.
    Chosen,
    /// Only the one with which it began, which is that of its entries.
    Listed,
    /// None, because an entry belongs to another namespace.
    Qualified,
}

/// A request, and the last version of the list that has admitted it.
#[derive(Debug)]
pub struct Applicant {
    pub request: Arc<BoundStatement>,
    stage: Stage,
    admitted: Mutex<Option<(Option<Version>, Names)>>,
}

impl Applicant {
    pub fn new(request: Arc<BoundStatement>, stage: Stage) -> Applicant {
        Applicant {
            request,
            stage,
            admitted: Mutex::default(),
        }
    }

    /// Returns true if the request runs without a namespace.
    pub fn needs_qualified_names(&self) -> bool {
        matches!(*self.admitted.lock(), Some((_, Names::Qualified)))
    }

    /// Returns the size of the SQL text, in bytes.
    pub fn sql_bytes(&self) -> usize {
        self.texts().map(|(text, _)| text.len()).sum()
    }

    fn texts(&self) -> impl Iterator<Item = (&String, &Vec<sql::Param>)> + Clone {
        let parts = self
            .request
            .parts
            .iter()
            .map(|part| (&part.text, &part.params));
        parts.chain([(&self.request.text, &self.request.params)])
    }

    fn check_size(&self) -> types::Result<()> {
        let params = self.texts().flat_map(|(_, params)| params);
        // CHAR(n) would pad a short value beyond the limit.
        let pads = |name: &str| name.contains('(') && name.to_ascii_lowercase().contains("char");
        if params
            .clone()
            .any(|of| of.declared.as_deref().is_some_and(pads))
        {
            return Err(not_listed("the type of a parameter cannot have a length"));
        }
        let sizes =
            params.map(|of| of.value.text_bytes() + of.declared.as_deref().map_or(0, str::len));
        let as_json = self.request.arrays.iter().map(|array| array.json.len());
        let bytes = sizes.sum::<usize>().max(as_json.sum());
        check_params_size(bytes)?;
        check_limit(self.sql_bytes(), LISTED_SQL_MAX_BYTES, "bytes of SQL text")
    }
}

impl AllowList {
    /// Checks a request of the role `user`, unless the list of this state has admitted it before.
    /// `sender` has the name of that user, and the current time.
    ///
    /// # Errors
    /// With `listed`: PERMISSION_DENIED, and INVALID_SQL if the text has no valid tokens.
    pub fn check(
        &self,
        state: &dyn Read,
        applicant: &Applicant,
        sender: (&str, WallTimeUs),
    ) -> sql::Result<Names> {
        let (mode, version) = setting(state)?;
        if let Some((_, names)) = applicant.admitted.lock().filter(|(at, _)| *at == version) {
            return Ok(names);
        }
        let names = match mode {
            UserStatements::Listed => enforce(&self.entries(state, version)?, applicant)?,
            UserStatements::Log if applicant.stage != Stage::Text => {
                self.collect(&self.entries(state, version)?, applicant, sender);
                Names::Chosen
            }
            UserStatements::Any | UserStatements::Log => Names::Chosen,
        };
        *applicant.admitted.lock() = Some((version, names));
        Ok(names)
    }

    /// Returns the collected statements that are valid, and that the list still lacks. Leaves out
    /// those of users whom PURGE has erased since.
    pub fn unlisted(&self, state: &dyn Read) -> sql::Result<BTreeSet<UnlistedStatement>> {
        let entries = self.entries(state, setting(state)?.1)?;
        let lacks = |found: &UnlistedStatement| {
            let parsed = sql::parse(&format!("ALLOW STATEMENT a AS {}", found.text));
            let is_listed = |sent: &Shape| {
                let mut all = entries
                    .iter()
                    .filter(|(_, of)| of.admits(sent, &|_, _| false));
                all.any(|(namespace, _)| serves(namespace.as_ref(), found.namespace.as_ref()))
            };
            !parsed.is_err_and(|error| error.state == SqlState::SyntaxError)
                && !Shape::all(&found.text).iter().flatten().any(is_listed)
        };
        let all = self.unlisted.lock().clone();
        let mut found = BTreeSet::new();
        for one in all {
            if !is_purged_since(state, &one.user, one.at)? && lacks(&one.statement) {
                found.insert(one.statement);
            }
        }
        Ok(found)
    }

    fn entries(&self, state: &dyn Read, version: Option<Version>) -> sql::Result<Entries> {
        let (cached_at, cached) = self.cached.lock().clone();
        if cached_at == version {
            return Ok(cached);
        }
        let mut all = Vec::new();
        for entry in entries(state)? {
            all.extend(
                Shape::all(&entry.text)?
                    .pop()
                    .map(|shape| (entry.namespace, shape)),
            );
        }
        let all = Entries::from(all);
        if cached_at < version {
            *self.cached.lock() = (version, Arc::clone(&all));
        }
        Ok(all)
    }

    fn collect(&self, entries: &Entries, applicant: &Applicant, (user, at): (&str, WallTimeUs)) {
        let namespace = applicant
            .request
            .namespace
            .as_ref()
            .filter(|of| of.len() <= NAME_MAX_BYTES);
        let texts = applicant
            .texts()
            .filter(|(text, _)| text.len() <= SQL_MAX_BYTES);
        let statements = texts.flat_map(|(text, params)| {
            Shape::all(text)
                .into_iter()
                .flatten()
                .map(move |sent| (sent, params))
        });
        for (sent, params) in statements.take(LISTED_STATEMENTS_MAX) {
            let listed = find(entries, applicant, &sent, params);
            if sent.is_always_allowed() || listed.iter().any(|of| serves(*of, namespace)) {
                continue;
            }
            let Some(text) = sent.entry() else {
                continue;
            };
            let statement = UnlistedStatement {
                text,
                namespace: namespace.cloned(),
            };
            let mut all = self.unlisted.lock();
            all.retain(|known| known.statement != statement);
            all.push_back(Collected {
                statement,
                user: user.to_owned(),
                at,
            });
            let mut bytes: usize = all.iter().map(|of| of.statement.text.len()).sum();
            while bytes > UNLISTED_MAX_BYTES || all.len() > UNLISTED_MAX {
                bytes -= all
                    .pop_front()
                    .map_or(0, |oldest| oldest.statement.text.len());
            }
        }
    }
}

fn enforce(entries: &Entries, applicant: &Applicant) -> types::Result<Names> {
    applicant.check_size()?;
    let (mut names, mut count) = (Names::Listed, 0_u32);
    for (text, params) in applicant.texts() {
        for sent in Shape::all(text)? {
            count += 1;
            check_limit(count as usize, LISTED_STATEMENTS_MAX, "statements")?;
            if sent.is_always_allowed() {
                continue;
            }
            if applicant.stage == Stage::InTransaction {
                return Err(no_transactions());
            }
            let listed = find(entries, applicant, &sent, params);
            if listed.is_empty() {
                let problem =
                    "this statement is not on the list; a dba can add it with ALLOW STATEMENT";
                return Err(not_listed(problem).at_statement(count - 1));
            }
            if !listed.contains(&applicant.request.namespace.as_ref()) {
                names = Names::Qualified;
            }
        }
    }
    Ok(names)
}

/// Returns true if the namespace of an entry cannot be the reason for which a request fails.
fn serves(entry: Option<&String>, request: Option<&String>) -> bool {
    entry
        .zip(request)
        .is_none_or(|(entry, request)| entry == request)
}

/// Returns the namespaces of the entries that admit a statement.
fn find<'e>(
    entries: &'e Entries,
    of: &Applicant,
    sent: &Shape,
    params: &[sql::Param],
) -> Vec<Option<&'e String>> {
    let are_equal = |one: usize, other: usize| match of.stage {
        Stage::Text | Stage::Described => true,
        // Equal arrays can have different forms as JSON.
        Stage::Bound | Stage::InTransaction => {
            params
                .get(one - 1)
                .is_some_and(|one| params.get(other - 1) == Some(one))
                && !of
                    .request
                    .arrays
                    .iter()
                    .any(|array| [one, other].contains(&(array.param + 1)))
        }
    };
    let found = entries
        .iter()
        .filter(|(_, entry)| entry.admits(sent, &are_equal));
    found.map(|(namespace, _)| namespace.as_ref()).collect()
}

/// Returns PERMISSION_DENIED if a request has more than `max` of something.
pub fn check_limit(count: usize, max: usize, what: &str) -> types::Result<()> {
    match count <= max {
        true => Ok(()),
        false => Err(not_listed(&format!(
            "a request can have at most {max} {what}"
        ))),
    }
}

/// Returns PERMISSION_DENIED if the parameters of a request have too many bytes.
pub fn check_params_size(bytes: usize) -> types::Result<()> {
    check_limit(bytes, LISTED_PARAMS_MAX_BYTES, "bytes of parameters")
}

/// Returns the error for an open transaction.
pub fn no_transactions() -> types::Error {
    not_listed("users cannot keep a transaction open; send its statements in one HTTP request")
}
