//! The statements that decide which statements the role `user` may run.

/// A change of the allow list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangeAllowList {
    /// ALLOW STATEMENT.
    Allow {
        /// The name of the entry.
        name: String,
        /// The allowed statement.
        text: String,
    },
    /// DROP STATEMENT.
    Drop {
        /// The name of the entry.
        name: String,
        /// IF EXISTS.
        if_exists: bool,
    },
    /// `ALTER SYSTEM SET user_statements`.
    Set(UserStatements),
}

impl ChangeAllowList {
    /// Returns the first words of the statement.
    pub fn kind(&self) -> &'static str {
        match self {
            ChangeAllowList::Allow { .. } => "ALLOW STATEMENT",
            ChangeAllowList::Drop { .. } => "DROP STATEMENT",
            ChangeAllowList::Set(_) => "ALTER SYSTEM",
        }
    }
}

/// The values of the setting `user_statements`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UserStatements {
    /// Users may run every statement.
    #[default]
    Any,
    /// The same, and the nodes collect those that are not listed.
    Log,
    /// Users may run only the listed statements.
    Listed,
}

impl UserStatements {
    /// Returns the value as SQL spells it. It is on disks.
    pub fn name(self) -> &'static str {
        match self {
            UserStatements::Any => "any",
            UserStatements::Log => "log",
            UserStatements::Listed => "listed",
        }
    }

    /// Returns the value with this name.
    pub fn named(name: &[u8]) -> Option<UserStatements> {
        let mut all = [Self::Any, Self::Log, Self::Listed].into_iter();
        all.find(|of| name.eq_ignore_ascii_case(of.name().as_bytes()))
    }
}
