//! The faults, one file per code. Each file lists its faults in `KINDS`.

mod answers;
mod bucket;
mod clock;
mod consumers;
mod corrupt;
mod disk;
mod files;
mod full;
mod kill;
mod kind;
mod links;
mod members;
mod memory;
mod network;
mod overload;
mod pause;
mod power;
mod restart;
mod snapshots;
mod starve;
mod topology;

// The submodules import these names from here instead of from `kind`.
pub use kind::{Fault, Seen, Step};
use kind::{Kind, hold, host, other_than};

use super::Setting;
use crate::lab;

/// All faults, in the order of their codes.
const KINDS: [&[Kind]; 22] = [
    kill::KINDS,
    power::KINDS,
    pause::KINDS,
    network::KINDS,
    topology::KINDS,
    links::KINDS,
    disk::SLOW,
    disk::KINDS,
    disk::FAILING_SYNCS,
    full::KINDS,
    corrupt::KINDS,
    snapshots::KINDS,
    members::KINDS,
    restart::KINDS,
    clock::KINDS,
    answers::KINDS,
    consumers::KINDS,
    starve::KINDS,
    overload::KINDS,
    memory::KINDS,
    files::KINDS,
    bucket::KINDS,
];

/// Faults of the network between nodes, which the lab or relays can cause.
const OF_NETWORKS: [&[Kind]; 3] = [network::KINDS, topology::KINDS, links::KINDS];

/// Faults that need no lab, because they affect only processes and clients' connections.
const WITHOUT_LAB: [&[Kind]; 5] = [
    kill::KINDS,
    pause::KINDS,
    restart::KINDS,
    answers::KINDS,
    consumers::KINDS,
];

impl Fault {
    /// Returns all faults.
    pub fn all() -> Vec<Fault> {
        KINDS.into_iter().flatten().map(Fault).collect()
    }

    /// Returns the fault with this name.
    #[cfg(test)]
    pub(super) fn of(name: &str) -> Fault {
        let found = Fault::all().into_iter().find(|fault| fault.name() == name);
        found.expect("the fault exists")
    }

    /// Returns the faults whose code or name matches one of the prefixes, or all faults if there
    /// are none.
    pub fn named(prefixes: &[String]) -> Vec<Fault> {
        let wanted = |fault: &Fault| {
            let name = fault.name();
            // "F1" must not match F14.
            let begins = |prefix: &String| {
                name == prefix.as_str() || name.starts_with(&format!("{prefix}-"))
            };
            prefixes.is_empty() || prefixes.iter().any(begins)
        };
        Fault::all().into_iter().filter(wanted).collect()
    }

    /// Returns the reason why this machine cannot inject the fault, or none if it can.
    pub fn missing(self, setting: Setting) -> Option<String> {
        if self.is_of(bucket::KINDS) {
            return (!setting.has_bucket).then(|| "it needs --bucket".into());
        }
        if self.needs_lab() && !setting.in_lab {
            return Some("it needs the lab".into());
        }
        if self.needs_network() && !setting.in_lab && lab::relays::missing().is_some() {
            return lab::relays::missing();
        }
        if self.is_of(topology::KINDS) && setting.nodes < topology::NODES_MIN {
            return Some(format!("it needs {} nodes", topology::NODES_MIN));
        }
        let needs_tools = setting.in_lab && self.name() != links::HALF_OPEN;
        if self.is_of(links::KINDS) && needs_tools {
            return lab::links::missing();
        }
        if self.needs_clocks() {
            return lab::clock::missing();
        }
        if self.is_of(disk::SLOW) {
            return lab::throttle::missing();
        }
        if self.is_of(disk::FAILING_SYNCS) {
            return lab::syncs::missing();
        }
        if self.is_of(starve::KINDS) {
            return lab::cgroup::missing();
        }
        if self.is_of(memory::KINDS) {
            return lab::memory::missing();
        }
        None
    }

    /// Returns true if each node needs its own disk or network.
    fn needs_lab(self) -> bool {
        let without = WITHOUT_LAB.iter().any(|kinds| self.is_of(kinds));
        !without && (!self.needs_network() || self.name() == links::LOSS)
    }

    /// Returns true if the fault needs a network that can be broken, by the lab or by relays.
    pub fn needs_network(self) -> bool {
        OF_NETWORKS.iter().any(|kinds| self.is_of(kinds))
    }

    /// Returns true if each node needs its own wall clock.
    pub fn needs_clocks(self) -> bool {
        self.is_of(clock::KINDS)
    }

    /// Returns true if the fault needs a proxy in front of the nodes.
    pub fn needs_proxies(self) -> bool {
        self.is_of(answers::KINDS)
    }

    fn is_of(self, kinds: &[Kind]) -> bool {
        kinds.iter().any(|kind| kind.name == self.name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_are_chosen_by_code_or_name() {
        let named = |names: &[&str]| {
            Fault::named(
                &names
                    .iter()
                    .map(|name| (*name).to_owned())
                    .collect::<Vec<_>>(),
            )
        };
        assert_eq!(named(&[]), Fault::all());
        assert_eq!(named(&["F1"]).len(), 4);
        assert_eq!(named(&["F2-power-all"]), [Fault::of("F2-power-all")]);
        assert_eq!(named(&["F14", "F3"]).len(), 2);
        assert_eq!(named(&["F99"]), []);
    }

    #[test]
    fn without_the_lab_only_networks_and_processes_can_fail() {
        let setting = Setting {
            nodes: 5,
            in_lab: false,
            has_bucket: false,
        };
        for (name, possible) in [
            ("F1-kill-leader", true),
            ("F2-power-all", false),
            ("F4-isolate-leader", true),
            ("F5-mute-leader", true),
            ("F5-ring", true),
            ("F6-loss", false),
            ("F6-resets", true),
            ("F6-slow-leader", true),
            ("F6-half-open", true),
            ("F20-isolate-and-kill", true),
        ] {
            assert_eq!(
                Fault::of(name).missing(setting).is_none(),
                possible,
                "{name}"
            );
        }
    }

    #[test]
    fn names_of_faults_are_unique() {
        let names: std::collections::BTreeSet<_> = Fault::all().into_iter().collect();
        assert_eq!(names.len(), Fault::all().len());
    }
}
