//! Gives steps and waits names that are the same in each run.

use std::collections::HashSet;

/// The names that one run has used.
#[derive(Debug, Default)]
pub struct Names {
    taken: HashSet<String>,
    /// The taken names that belong to races.
    races: HashSet<String>,
    /// The steps that have failed and have not succeeded since, the latest last.
    failed: Vec<String>,
    /// The steps that have lost a race and have not succeeded since, the latest last.
    lost: Vec<String>,
}

impl Names {
    pub fn take_for_step(&mut self, base: &str) -> String {
        let name = self.first_free(base);
        self.taken.insert(name.clone());
        name
    }

    /// Puts the latest failed step in front, because a run in which it succeeds may skip the wait.
    pub fn take_for_wait(&mut self, base: &str, is_stored: impl Fn(&String) -> bool) -> String {
        let under = |step: &String| self.first_free(&format!("{step}/{base}"));
        // Released SDKs count a step that has lost a race as failed.
        let begun = self.lost.iter().rev().map(under).find(is_stored);
        let name = begun.or_else(|| self.failed.last().map(under));
        let name = name.unwrap_or_else(|| self.first_free(base));
        self.taken.insert(name.clone());
        name
    }

    /// Same as [`Names::take_for_wait`], but the race also has all names below its own.
    pub fn take_for_race(&mut self, base: &str, is_stored: impl Fn(&String) -> bool) -> String {
        let name = self.take_for_wait(base, is_stored);
        self.races.insert(name.clone());
        name
    }

    /// Returns true if no call of this run has the stored wait of this name.
    pub fn is_skipped(&self, wait: &str) -> bool {
        let mut prefixes = wait.match_indices('/').map(|(at, _)| &wait[..at]);
        !self.is_taken(wait) && !prefixes.any(|prefix| self.races.contains(prefix))
    }

    fn is_taken(&self, name: &str) -> bool {
        self.taken.contains(name)
    }

    pub fn free(&mut self, name: &str) {
        self.taken.remove(name);
        self.races.remove(name);
    }

    /// Notes that a call keeps its name for the rest of the run.
    pub fn keep(&mut self, name: &str) {
        self.failed.retain(|step| step != name);
        self.lost.retain(|step| step != name);
    }

    /// Frees the name of a step that has failed.
    pub fn free_failed(&mut self, name: &str) {
        self.free(name);
        self.failed.retain(|step| step != name);
        self.failed.push(name.to_owned());
    }

    /// Frees the name of a step that has lost a race.
    pub fn free_lost(&mut self, name: &str) {
        self.free(name);
        self.lost.retain(|step| step != name);
        self.lost.push(name.to_owned());
    }

    /// Returns the first free one of `base`, `base#2`, `base#3` and so on.
    fn first_free(&self, base: &str) -> String {
        let (mut name, mut number) = (base.to_owned(), 1);
        while self.is_taken(&name) {
            number += 1;
            name = format!("{base}#{number}");
        }
        name
    }
}
