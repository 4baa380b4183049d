//! Finds the columns of a table for the names in a file.

use std::sync::Arc;

use api::results::SchemaField;

use super::OWNER;

/// What happens to a column of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// It belongs to the column of the table at this position.
    Column(usize),
    /// It names the owner of the row.
    Owner,
    /// The user has asked to leave it out.
    Ignored,
    /// It has no name, so it must have no values either.
    Unnamed,
}

/// The columns of a table.
pub struct Columns {
    pub all: Vec<SchemaField>,
    has_owners: bool,
    ignored: Vec<String>,
    /// The names that were looked up last, and their targets.
    last: (Arc<[String]>, Arc<[Target]>),
}

impl Columns {
    pub fn new(all: Vec<SchemaField>, has_owners: bool, ignored: Vec<String>) -> Columns {
        Columns {
            all,
            has_owners,
            ignored,
            last: Default::default(),
        }
    }

    /// Returns the target of a name. Its case, and blanks instead of underscores, do not matter if
    /// only one column has such a name.
    pub fn find(&self, name: &str) -> Option<Target> {
        let plain = |name: &str| {
            name.trim()
                .trim_matches('"')
                .to_lowercase()
                .replace([' ', '-', '\u{a0}'], "_")
        };
        if self
            .ignored
            .iter()
            .any(|ignored| ignored.trim() == name.trim())
        {
            return Some(Target::Ignored);
        }
        if let Some(at) = self.all.iter().position(|column| column.name == name) {
            return Some(Target::Column(at));
        }
        let mut similar =
            (0..self.all.len()).filter(|at| plain(&self.all[*at].name) == plain(name));
        match (similar.next(), similar.next()) {
            (Some(at), None) => Some(Target::Column(at)),
            _ => (self.has_owners && name == OWNER).then_some(Target::Owner),
        }
    }

    /// Returns the targets of all names of a row.
    ///
    /// # Errors
    /// If a name is unknown, or two mean the same column.
    pub fn targets(&mut self, names: &Arc<[String]>) -> Result<Arc<[Target]>, String> {
        if *names != self.last.0 {
            let mut targets = Vec::new();
            for name in names.iter() {
                let unnamed = name.trim().is_empty().then_some(Target::Unnamed);
                let target = self
                    .find(name)
                    .or(unnamed)
                    .ok_or_else(|| self.unknown(name, names))?;
                if matches!(target, Target::Column(_) | Target::Owner) && targets.contains(&target)
                {
                    return Err(format!("the file has the column {name:?} twice"));
                }
                targets.push(target);
            }
            if !targets
                .iter()
                .any(|target| matches!(target, Target::Column(_)))
            {
                return Err("the file has no column of the table".to_owned());
            }
            self.last = (Arc::clone(names), targets.into());
        }
        Ok(Arc::clone(&self.last.1))
    }

    fn unknown(&self, name: &str, names: &[String]) -> String {
        let known: Vec<&str> = self.all.iter().map(|column| column.name.as_str()).collect();
        let advice = match names.iter().any(|name| self.find(name).is_some()) {
            true => format!("rename it, or leave it out with `--ignore-column {name:?}`"),
            false => "the file must name them, CSV in a line before its rows".to_owned(),
        };
        format!(
            "column {name:?} does not exist; the table has {}; {advice}",
            known.join(", ")
        )
    }
}
