//! Gives steps and waits names that are the same in each run.

use std::collections::HashSet;

use super::records::{Records, SIGNALLED, WaitOptions};

/// The names of a wait or a race.
#[derive(Debug, Default)]
pub struct WaitNames {
    /// No other call gets these names.
    pub taken: Vec<String>,
    /// The name of the record of each member. A wait has one member.
    pub records: Vec<String>,
}

/// A stored wait that a race has adopted, and that has finished after the winner.
#[derive(Debug)]
struct LateWait {
    base: String,
    name: String,
    is_signalled: bool,
}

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
    late: Vec<LateWait>,
}

impl Names {
    pub fn take_for_step(&mut self, base: &str) -> String {
        let name = self.first_free(base);
        self.taken.insert(name.clone());
        name
    }

    pub fn take_for_wait(&mut self, base: &str, records: &Records) -> WaitNames {
        let name = self.take_next(base, |name| records.contains(name));
        let late = self.late_for(base, &name, false, records);
        let record = late.map_or_else(|| name.clone(), |at| self.late.remove(at).name);
        WaitNames {
            taken: vec![name],
            records: vec![record],
        }
    }

    /// Names the members after the race, unless an earlier run has stored them as single waits.
    pub fn take_for_race(
        &mut self,
        base: &str,
        members: &[(String, WaitOptions)],
        records: &Records,
    ) -> WaitNames {
        let below = |race: &str| -> Vec<String> {
            let names = members.iter().map(|(member, _)| format!("{race}/{member}"));
            names.collect()
        };
        let is_stored = |race: &str| below(race).iter().any(|name| records.contains(name));
        let race = self.take_next(base, is_stored);
        self.races.insert(race.clone());
        let adopted = match is_stored(&race) {
            true => None,
            false => self.adopt(members, records),
        };
        let mut names = adopted.unwrap_or_else(|| WaitNames {
            taken: Vec::new(),
            records: below(&race),
        });
        names.taken.push(race);
        names
    }

    /// Takes the names that the members would have as single waits, if any of those is stored.
    fn adopt(&mut self, members: &[(String, WaitOptions)], records: &Records) -> Option<WaitNames> {
        let bases: Vec<String> = members.iter().map(|(_, wait)| wait.base_name()).collect();
        let take = |base: &String| self.take_next(base, |name| records.contains(name));
        let taken: Vec<String> = bases.iter().map(take).collect();
        let has_begun = taken.iter().any(|name| records.contains(name));
        let mut adopted = taken.clone();
        for (base, name) in bases.iter().zip(&mut adopted) {
            if let Some(at) = self.late_for(base, name, has_begun, records) {
                *name = self.late.remove(at).name;
            }
        }
        if !has_begun && adopted == taken {
            taken.iter().for_each(|name| self.free(name));
            return None;
        }
        let finished = bases.into_iter().zip(&adopted);
        let finished =
            finished.filter_map(|(base, name)| Some((base, records.finished(name, true)?)));
        let mut finished: Vec<_> = finished.collect();
        finished.sort_by_key(|(_, (position, _))| *position);
        for (base, (_, record)) in finished.into_iter().skip(1) {
            self.late.push(LateWait {
                base,
                name: record.name.clone(),
                is_signalled: record.state == SIGNALLED,
            });
        }
        Some(WaitNames {
            taken,
            records: adopted,
        })
    }

    /// Returns the position of the late wait that replaces the wait `name`. A signal goes to the
    /// next wait for it. Any other result goes only to a stored race that has shared the wait.
    fn late_for(
        &self,
        base: &str,
        name: &str,
        has_begun: bool,
        records: &Records,
    ) -> Option<usize> {
        if records.finished(name, true).is_some() {
            return None;
        }
        let is_shared = has_begun && !records.contains(name);
        let fits = |late: &LateWait| late.base == base && (late.is_signalled || is_shared);
        self.late.iter().position(fits)
    }

    /// Puts the latest failed step in front, because a run in which it succeeds may skip the wait.
    fn take_next(&mut self, base: &str, is_stored: impl Fn(&str) -> bool) -> String {
        let under = |step: &String| self.first_free(&format!("{step}/{base}"));
        // The SDK of f516a101 has counted a step that has lost a race as failed.
        let mut under_lost = self.lost.iter().rev().map(under);
        let begun = under_lost.find(|name| is_stored(name));
        let name = begun.or_else(|| self.failed.last().map(under));
        let name = name.unwrap_or_else(|| self.first_free(base));
        self.taken.insert(name.clone());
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
