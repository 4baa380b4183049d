//! Finds the address of a client whose request has passed through proxies.
//!
//! Each proxy appends the address of its own client to `X-Forwarded-For`. Anybody can send that
//! header, so an entry counts only if a trusted proxy has appended it.

use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use axum::http::HeaderMap;

use crate::limits::PROXY_HOPS_MAX;

const FORWARDED_FOR: &str = "x-forwarded-for";

/// The proxies that may name their clients. There are none by default. Clones are cheap.
#[derive(Clone, Debug, Default)]
pub struct TrustedProxies(Arc<Vec<Network>>);

impl TrustedProxies {
    /// Parses addresses, and ranges such as `10.0.0.0/8`. Ignores empty texts.
    ///
    /// # Errors
    /// Returns the first text that is neither.
    pub fn parse(texts: &[String]) -> Result<TrustedProxies, String> {
        let mut networks = Vec::with_capacity(texts.len());
        for text in texts.iter().filter(|text| !text.trim().is_empty()) {
            networks.push(Network::parse(text.trim()).ok_or_else(|| text.clone())?);
        }
        Ok(TrustedProxies(Arc::new(networks)))
    }

    /// Returns true if the address belongs to a trusted proxy.
    pub fn contain(&self, ip: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(ip))
    }

    /// Returns the client of a request that has arrived from `peer`: the first address that is not
    /// trusted, going from `peer` through `X-Forwarded-For` from right to left. If the entries end
    /// before that, or one is not an address, the last trusted proxy counts as the client.
    pub fn client(&self, peer: IpAddr, headers: &HeaderMap) -> IpAddr {
        let mut client = peer.to_canonical();
        if !self.contain(client) {
            return client;
        }
        // Split bytes, not text: the client chooses the start of a line, which may be invalid.
        let lines = headers.get_all(FORWARDED_FOR).into_iter().rev();
        let entries = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
        for address in entries.take(PROXY_HOPS_MAX).map_while(address_of) {
            client = address.to_canonical();
            if !self.contain(client) {
                break;
            }
        }
        client
    }
}

/// Parses an entry of `X-Forwarded-For`, which can have a port, and brackets around IPv6.
fn address_of(entry: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(entry).ok()?.trim();
    if let Ok(with_port) = text.parse::<SocketAddr>() {
        return Some(with_port.ip());
    }
    let inside = text.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    inside.unwrap_or(text).parse().ok()
}

/// A range of addresses. An IPv4 address equals its IPv4-mapped form, `::ffff:a.b.c.d`.
#[derive(Clone, Copy, Debug)]
struct Network {
    address: Ipv6Addr,
    /// Number of bits at the end in which the addresses of the range can differ.
    host_bits: u32,
}

impl Network {
    fn parse(text: &str) -> Option<Network> {
        let (address, prefix) = match text.split_once('/') {
            Some((address, prefix)) => (address, Some(prefix.parse::<u32>().ok()?)),
            None => (text, None),
        };
        let address: IpAddr = address.parse().ok()?;
        let bits: u32 = if address.is_ipv4() { 32 } else { 128 };
        Some(Network {
            address: mapped(address),
            host_bits: bits.checked_sub(prefix.unwrap_or(bits))?,
        })
    }

    fn contains(&self, ip: IpAddr) -> bool {
        let ip = mapped(ip);
        let common_bits = (ip.to_bits() ^ self.address.to_bits()).leading_zeros();
        // A range of IPv6 addresses, such as ::/0, contains no IPv4 address.
        let is_same_family =
            ip.to_ipv4_mapped().is_some() == self.address.to_ipv4_mapped().is_some();
        is_same_family && common_bits + self.host_bits >= 128
    }
}

fn mapped(ip: IpAddr) -> Ipv6Addr {
    match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn trusting(list: &str) -> Result<TrustedProxies, String> {
        let texts: Vec<String> = list.split(',').map(str::to_owned).collect();
        TrustedProxies::parse(&texts)
    }

    fn client(peer: &str, lines: &[&str]) -> String {
        let mut headers = HeaderMap::new();
        for line in lines {
            let value = HeaderValue::from_bytes(line.as_bytes()).unwrap();
            headers.append(FORWARDED_FOR, value);
        }
        let proxies = trusting("127.0.0.1, 10.0.0.0/8, fd00::/8").unwrap();
        proxies.client(peer.parse().unwrap(), &headers).to_string()
    }

    #[test]
    fn a_range_contains_the_addresses_with_its_prefix() {
        for (range, inside, outside) in [
            ("10.0.0.7", "::ffff:10.0.0.7", "10.0.0.6"),
            ("10.0.0.7/24", "10.0.0.255", "10.0.1.0"),
            ("::ffff:10.0.0.0/104", "10.255.0.1", "11.0.0.0"),
            ("0.0.0.0/0", "192.0.2.1", "::1"),
            ("::/0", "2001:db8::1", "192.0.2.1"),
            ("2001:db8::/33", "2001:db8:7fff::1", "2001:db8:8000::"),
        ] {
            let proxies = trusting(range).unwrap();
            assert!(proxies.contain(inside.parse().unwrap()), "{range}");
            assert!(!proxies.contain(outside.parse().unwrap()), "{range}");
        }
        assert!(!trusting("").unwrap().contain([127, 0, 0, 1].into()));
    }

    #[test]
    fn a_text_that_is_not_a_range_is_returned() {
        for text in [
            "localhost",
            "*",
            "10.0.0.1:80",
            "10.0.0.0/33",
            "::/129",
            "10.0.0.0/",
        ] {
            let refused = trusting(&format!("::1,{text}")).err();
            assert_eq!(refused.as_deref(), Some(text));
        }
    }

    #[test]
    fn only_a_trusted_proxy_names_its_client() {
        assert_eq!(client("192.0.2.1", &["127.0.0.1"]), "192.0.2.1");
        assert_eq!(client("127.0.0.2", &["192.0.2.1"]), "127.0.0.2");
        assert_eq!(client("::ffff:127.0.0.1", &["192.0.2.1"]), "192.0.2.1");
        assert_eq!(client("127.0.0.1", &[]), "127.0.0.1");
    }

    #[test]
    fn the_client_is_the_last_entry_that_is_not_trusted() {
        let cases: [(&[&str], &str); 9] = [
            (&["127.0.0.1, 192.0.2.9,192.0.2.1"], "192.0.2.1"),
            (
                &["192.0.2.9", "192.0.2.1, fd00::1", "10.1.1.1"],
                "192.0.2.1",
            ),
            (&["192.0.2.1:4711, 10.1.1.1:80"], "192.0.2.1"),
            (&["::ffff:192.0.2.1, ::ffff:10.1.1.1"], "192.0.2.1"),
            (&["\"é, 192.0.2.1"], "192.0.2.1"),
            (&["2001:db8::1"], "2001:db8::1"),
            (&["[2001:db8::1]"], "2001:db8::1"),
            (&["[2001:db8::1]:4711"], "2001:db8::1"),
            (&["10.2.2.2, 10.1.1.1"], "10.2.2.2"),
        ];
        for (lines, expected) in cases {
            assert_eq!(client("127.0.0.1", lines), expected, "{lines:?}");
        }
    }

    #[test]
    fn entries_before_an_invalid_one_or_beyond_the_limit_do_not_count() {
        for invalid in ["unknown", "", "192.0.2", "192.0.2.1:port", "é"] {
            let line = format!("192.0.2.9,{invalid}, 10.1.1.1");
            assert_eq!(client("127.0.0.1", &[line.as_str()]), "10.1.1.1", "{line}");
        }
        for (proxies, expected) in [
            (PROXY_HOPS_MAX - 1, "192.0.2.1"),
            (PROXY_HOPS_MAX, "10.1.1.1"),
        ] {
            let line = format!("192.0.2.1{}", ", 10.1.1.1".repeat(proxies));
            assert_eq!(client("127.0.0.1", &[line.as_str()]), expected);
        }
    }
}
