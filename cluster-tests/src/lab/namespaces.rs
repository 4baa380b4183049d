//! Creates a Linux network namespace for each node, and connects them with a bridge.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use rand::seq::SliceRandom;

use super::{Network, run, try_run};

/// Host number of the test process on the bridge.
pub(super) const BRIDGE_HOST: u8 = 253;
/// Each network uses a subnet of 10.77.0.0/16. The number of the subnet is also in the names of its
/// devices.
const TAGS: std::ops::Range<u16> = 1..250;
/// Port at which nodes reach each other.
pub(crate) const RPC_PORT: u16 = 9188;

/// A bridge with a network namespace for each host. Dropping this removes both.
#[derive(Debug)]
pub struct Namespaces {
    /// Number in all names, unique for each network on this machine.
    tag: u16,
    hosts: u8,
}

impl Namespaces {
    /// Creates `hosts` namespaces, each with an address that this process can reach.
    pub fn new(hosts: u8) -> Namespaces {
        let mut tags: Vec<u16> = TAGS.collect();
        tags.shuffle(&mut rand::rng());
        let tag = claim(&tags).expect("a network number is free, and bridges can be created");
        let network = Namespaces { tag, hosts };
        let bridge = network.bridge();
        let own = format!("10.77.{tag}.254/24");
        run("ip", &["addr", "add", &own, "dev", &bridge]);
        run("ip", &["link", "set", &bridge, "up"]);
        for host in 0..hosts {
            network.add(host, &bridge);
        }
        network
    }

    fn add(&self, host: u8, bridge: &str) {
        let (namespace, link) = (self.namespace(host), self.link(host));
        let inside = self.inside(host);
        run("ip", &["netns", "add", &namespace]);
        run(
            "ip",
            &[
                "link", "add", &link, "type", "veth", "peer", "name", &inside,
            ],
        );
        run("ip", &["link", "set", &inside, "netns", &namespace]);
        run("ip", &["link", "set", &link, "master", bridge, "up"]);
        let address = format!("{}/24", self.address(host));
        for args in [
            vec!["addr", "add", &address, "dev", &inside],
            vec!["link", "set", &inside, "up"],
            vec!["link", "set", "lo", "up"],
        ] {
            run("ip", &[vec!["-n", &namespace], args].concat());
        }
    }

    /// Returns the address of a host.
    pub fn address(&self, host: u8) -> IpAddr {
        let [_, tag] = self.tag.to_be_bytes();
        Ipv4Addr::new(10, 77, tag, host + 1).into()
    }

    /// Returns a socket address of a host.
    pub fn socket(&self, host: u8, port: u16) -> SocketAddr {
        SocketAddr::new(self.address(host), port)
    }

    /// Returns the file of the host's namespace, for `nsenter --net=`.
    pub fn namespace_file(&self, host: u8) -> String {
        format!("/run/netns/{}", self.namespace(host))
    }

    fn bridge(&self) -> String {
        bridge(self.tag)
    }

    pub(super) fn namespace(&self, host: u8) -> String {
        format!("duet{}-{host}", self.tag)
    }

    /// Returns the name of the network device inside the host's namespace.
    pub(super) fn inside(&self, host: u8) -> String {
        format!("p{}", self.link(host))
    }

    fn link(&self, host: u8) -> String {
        format!("duet{}v{host}", self.tag)
    }
}

impl Network for Namespaces {
    fn hosts(&self) -> u8 {
        self.hosts
    }

    fn block(&self, from: u8, to: u8) {
        let target = format!("{}/32", self.address(to));
        let namespace = self.namespace(from);
        run(
            "ip",
            &["-n", &namespace, "route", "replace", "blackhole", &target],
        );
    }

    fn heal(&self) {
        for host in 0..self.hosts {
            let namespace = self.namespace(host);
            let flush = ["-n", &namespace, "route", "flush", "type", "blackhole"];
            // This command fails if no host is disconnected.
            try_run("ip", &flush);
        }
    }

    fn reset(&self, host: u8, per_mille: u16) {
        self.reset_packets(host, per_mille);
    }

    fn slow(&self, host: u8, kbit: u32) {
        self.shape(host, kbit);
    }

    fn hits(&self, host: u8) -> u64 {
        self.counted(host)
    }

    fn repair_links(&self) {
        for host in 0..self.hosts {
            self.lift(host);
        }
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        for host in 0..self.hosts {
            // Delete both ends of the link. The namespace may exist for minutes after its name is
            // deleted, until the kernel gives up on unsent data.
            try_run("ip", &["link", "delete", &self.link(host)]);
            try_run("ip", &["netns", "delete", &self.namespace(host)]);
        }
        // Delete the bridge last, because that makes the number available again.
        try_run("ip", &["link", "delete", &self.bridge()]);
    }
}

fn bridge(tag: u16) -> String {
    format!("duetb{tag}")
}

/// Reserves the first number that no network on this machine uses, by creating its bridge.
fn claim(tags: &[u16]) -> Option<u16> {
    let free = |tag: &&u16| {
        let made = try_run("ip", &["link", "add", &bridge(**tag), "type", "bridge"]);
        made.status.success()
    };
    tags.iter().find(free).copied()
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::lab;

    #[test]
    fn network_numbers_are_unique() {
        lab::require();
        let first = Namespaces::new(1);
        assert_eq!(claim(&[first.tag]), None);
        let second = Namespaces::new(1);
        assert_ne!(first.tag, second.tag);
    }

    #[test]
    fn a_network_is_removed_although_its_namespace_is_in_use() {
        lab::require();
        let network = Namespaces::new(1);
        let (tag, link) = (network.tag, network.link(0));
        let inside = format!("--net={}", network.namespace_file(0));
        // The process prints a line when it is inside the namespace, and runs until its input ends.
        let mut user = Command::new("nsenter")
            .args([&inside, "sh", "-c", "echo inside; cat"])
            .stdin(std::process::Stdio::piped())
            .stdout(std::process::Stdio::piped())
            .spawn()
            .expect("nsenter is installed");
        let mut said = [0; 6];
        let mut output = user.stdout.take().expect("stdout is a pipe");
        std::io::Read::read_exact(&mut output, &mut said)
            .expect("the process prints a line inside the namespace");
        drop(network);
        let left = [bridge(tag), link].map(|name| {
            let shown = try_run("ip", &["link", "show", &name]);
            shown.status.success()
        });
        drop(user.stdin.take());
        user.wait().expect("the process ends with its input");
        assert_eq!(left, [false, false]);
    }
}
