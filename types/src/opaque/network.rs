//! The network address types INET, CIDR and MACADDR.
//!
//! INET and CIDR have the same stored form: 4 or 6 for the version of IP, the address without the
//! bits of the host, the length of the prefix in bits, and the whole address. So the values sort as
//! in PostgreSQL: by network, and the addresses of one network by host. A MACADDR is stored as its
//! six bytes.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use super::{Call, Definition, Function};

/// The length of a MACADDR in bytes.
const MAC_BYTES: usize = 6;

/// An address, optionally with the length of its network's prefix.
pub const INET: Definition = Definition {
    number: 1,
    sql: "INET",
    postgres: "inet",
    oid: 869,
    array: ("inet[]", 1041),
    pg_type: "869 inet -1 f b I t 0 1041 i m 0 inet_in inet_out inet_recv inet_send\n\
              1041 _inet -1 f b A f 869 0 i x 0 array_in array_out array_recv array_send",
    pg_proc: "910 inet_in\n911 inet_out\n2496 inet_recv\n2497 inet_send",
    sample: "10.1.2.3/8",
    parse: |text| {
        let parsed = Network::parse(text, false).map(Network::bytes);
        parsed.ok_or("invalid input syntax for type inet")
    },
    is_valid: |bytes| Network::read(bytes).is_some(),
    show: |bytes| Network::of(bytes).to_text(false),
    cast_to_text: |bytes| Network::of(bytes).to_text(true),
    cast_from: |from, bytes| (from == "CIDR").then(|| bytes.to_vec()),
    implicit_from: &["CIDR"],
    read_binary: |binary| Network::from_binary(binary).map(Network::bytes),
    write_binary: |bytes| Network::of(bytes).to_binary(false),
    functions: FUNCTIONS,
};

/// A network. All bits of its address after the prefix are 0.
pub const CIDR: Definition = Definition {
    number: 2,
    sql: "CIDR",
    postgres: "cidr",
    oid: 650,
    array: ("cidr[]", 651),
    pg_type: "650 cidr -1 f b I f 0 651 i m 0 cidr_in cidr_out cidr_recv cidr_send\n\
              651 _cidr -1 f b A f 650 0 i x 0 array_in array_out array_recv array_send",
    pg_proc: "1267 cidr_in\n1427 cidr_out\n2498 cidr_recv\n2499 cidr_send",
    sample: "10.1.0.0/16",
    parse: |text| {
        let parsed = Network::parse(text, true).ok_or("invalid input syntax for type cidr")?;
        match parsed.has_host() {
            true => Err("invalid cidr value"),
            false => Ok(parsed.bytes()),
        }
    },
    is_valid: |bytes| Network::read(bytes).is_some_and(|network| !network.has_host()),
    show: |bytes| Network::of(bytes).to_text(true),
    cast_to_text: |bytes| Network::of(bytes).to_text(true),
    cast_from: |from, bytes| (from == "INET").then(|| Network::of(bytes).without_host().bytes()),
    implicit_from: &[],
    read_binary: |binary| {
        let network = Network::from_binary(binary).filter(|network| !network.has_host());
        network.map(Network::bytes)
    },
    write_binary: |bytes| Network::of(bytes).to_binary(true),
    functions: &[],
};

/// A hardware address of six bytes.
pub const MACADDR: Definition = Definition {
    number: 3,
    sql: "MACADDR",
    postgres: "macaddr",
    oid: 829,
    array: ("macaddr[]", 1040),
    pg_type: "829 macaddr 6 f b U f 0 1040 i p 0 macaddr_in macaddr_out macaddr_recv macaddr_send\n\
              1040 _macaddr -1 f b A f 829 0 i x 0 array_in array_out array_recv array_send",
    pg_proc: "436 macaddr_in\n437 macaddr_out\n2494 macaddr_recv\n2495 macaddr_send",
    sample: "08:00:2b:01:02:03",
    parse: |text| parse_mac(text).ok_or("invalid input syntax for type macaddr"),
    is_valid: |bytes| bytes.len() == MAC_BYTES,
    show: mac_text,
    cast_to_text: mac_text,
    cast_from: |_, _| None,
    implicit_from: &[],
    read_binary: |binary| (binary.len() == MAC_BYTES).then(|| binary.to_vec()),
    write_binary: <[u8]>::to_vec,
    functions: &[],
};

/// The functions and operators of INET. PostgreSQL converts a CIDR to INET for them.
const FUNCTIONS: &[Function] = &[
    Function {
        name: "host",
        result: "TEXT",
        call: Call::Unary(|inet| Network::of(inet).address_text()),
    },
    Function {
        name: "family",
        result: "INT",
        call: Call::Unary(|inet| Network::of(inet).version().to_string()),
    },
    Function {
        name: "masklen",
        result: "INT",
        call: Call::Unary(|inet| Network::of(inet).prefix.to_string()),
    },
    Function {
        name: "network",
        result: "CIDR",
        call: Call::Unary(|inet| Network::of(inet).without_host().to_text(true)),
    },
    relation("<<", |a, b| is_in(a, b, true)),
    relation("<<=", |a, b| is_in(a, b, false)),
    relation(">>", |a, b| is_in(b, a, true)),
    relation(">>=", |a, b| is_in(b, a, false)),
    relation("&&", |a, b| {
        let (a, b) = (Network::of(a), Network::of(b));
        (a.contains(b) || b.contains(a)).to_string()
    }),
];

const fn relation(name: &'static str, call: fn(&[u8], &[u8]) -> String) -> Function {
    Function {
        name,
        result: "BOOLEAN",
        call: Call::Binary(call),
    }
}

/// Returns `true` if one network is in another one and, if `strict` is true, also smaller.
fn is_in(inner: &[u8], outer: &[u8], strict: bool) -> String {
    let (inner, outer) = (Network::of(inner), Network::of(outer));
    let is_smaller = inner.prefix > outer.prefix;
    (outer.contains(inner) && (is_smaller || !strict)).to_string()
}

// ---- Networks ---------------------------------------------------------------------------------

/// The value of an INET or CIDR.
#[derive(Clone, Copy, Debug)]
struct Network {
    is_v6: bool,
    /// The address as a number. That of IPv4 has 32 bits.
    address: u128,
    /// The length of the network's prefix in bits.
    prefix: u8,
}

impl Network {
    /// Returns `None` if no version of IP has addresses with this many bytes, or if the prefix is
    /// longer than the address.
    fn new(address: &[u8], prefix: u8) -> Option<Network> {
        let is_v6 = match address.len() {
            4 => false,
            16 => true,
            _ => return None,
        };
        let network = Network {
            is_v6,
            address: address
                .iter()
                .fold(0_u128, |all, byte| (all << 8) | u128::from(*byte)),
            prefix,
        };
        (prefix <= network.width()).then_some(network)
    }

    /// Returns the version of IP.
    fn version(self) -> u8 {
        if self.is_v6 { 6 } else { 4 }
    }

    /// Returns the number of bits of the address.
    fn width(self) -> u8 {
        if self.is_v6 { 128 } else { 32 }
    }

    /// Returns a number in which the bits after the prefix are 1.
    fn host_mask(self) -> u128 {
        let all = u128::MAX >> (128 - self.width());
        all.checked_shr(self.prefix.into()).unwrap_or(0)
    }

    fn has_host(self) -> bool {
        self.address & self.host_mask() != 0
    }

    fn without_host(self) -> Network {
        Network {
            address: self.address & !self.host_mask(),
            ..self
        }
    }

    /// Returns true if the other network is in this one, or equal to it.
    fn contains(self, other: Network) -> bool {
        self.is_v6 == other.is_v6
            && self.prefix <= other.prefix
            && (self.address ^ other.address) & !self.host_mask() == 0
    }

    // ---- Stored form --------------------------------------------------------------------------

    fn bytes(self) -> Vec<u8> {
        let network = self.without_host().address.to_be_bytes();
        let address = self.address.to_be_bytes();
        let start = if self.is_v6 { 0 } else { 12 };
        let mut bytes = vec![self.version()];
        bytes.extend_from_slice(&network[start..]);
        bytes.push(self.prefix);
        bytes.extend_from_slice(&address[start..]);
        bytes
    }

    /// Reads the stored form. Returns `None` if it is invalid.
    fn read(bytes: &[u8]) -> Option<Network> {
        let (version, rest) = bytes.split_first()?;
        let length = if *version == 6 { 16 } else { 4 };
        let (_, rest) = rest.split_at_checked(length)?;
        let (prefix, address) = rest.split_first()?;
        Network::new(address, *prefix).filter(|network| network.bytes() == bytes)
    }

    /// Same as [`Network::read`], for the bytes of a value.
    fn of(bytes: &[u8]) -> Network {
        match Network::read(bytes) {
            Some(network) => network,
            None => unreachable!("the bytes of a value are valid"),
        }
    }

    // ---- Text ---------------------------------------------------------------------------------

    fn parse(text: &str, is_cidr: bool) -> Option<Network> {
        let (address, prefix) = match text.split_once('/') {
            Some((address, prefix)) => (address, Some(prefix)),
            None => (text, None),
        };
        if !address.contains(':') {
            return Network::parse_v4(address, prefix, is_cidr);
        }
        let prefix = match prefix {
            Some(prefix) if prefix.len() > 1 && prefix.starts_with('0') => return None,
            Some(prefix) => number(prefix)?,
            None => 128,
        };
        Network::new(&Ipv6Addr::from_str(address).ok()?.octets(), prefix)
    }

    /// Parses an address whose last bytes can be missing, as in `10.1/16`. A CIDR without a prefix
    /// has that of its network's class.
    fn parse_v4(address: &str, prefix: Option<&str>, is_cidr: bool) -> Option<Network> {
        let octets = address.split('.').map(number::<u8>);
        let octets = octets.collect::<Option<Vec<u8>>>()?;
        let mut address = [0; 4];
        address.get_mut(..octets.len())?.copy_from_slice(&octets);
        let given = u8::try_from(8 * octets.len()).ok()?;
        let prefix = match prefix {
            Some(prefix) => number(prefix)?,
            None if is_cidr => class_prefix(address[0], given),
            // Without a prefix, an INET must have all bytes.
            None => 32,
        };
        // A CIDR can leave out all bytes that are 0, and an INET only those after the prefix.
        let is_complete = is_cidr || prefix / 8 * 8 <= given;
        Network::new(&address, prefix).filter(|_| is_complete)
    }

    fn address_text(self) -> String {
        match (self.is_v6, self.address) {
            (false, address) => v4_text(address),
            // As in PostgreSQL, the last bytes are shown as IPv4 if all others are 0.
            (true, address @ 0x1_0000..=0xffff_ffff) => format!("::{}", v4_text(address)),
            (true, address) => Ipv6Addr::from(address).to_string(),
        }
    }

    /// Returns the text of the value. That of an address without a network has no prefix, unless
    /// `with_prefix` is true.
    fn to_text(self, with_prefix: bool) -> String {
        let address = self.address_text();
        match with_prefix || self.prefix != self.width() {
            true => format!("{address}/{}", self.prefix),
            false => address,
        }
    }

    // ---- PostgreSQL's binary format -----------------------------------------------------------

    fn to_binary(self, is_cidr: bool) -> Vec<u8> {
        let (family, start) = if self.is_v6 { (3, 0) } else { (2, 12) };
        let mut binary = vec![family, self.prefix, is_cidr.into(), self.width() / 8];
        binary.extend_from_slice(&self.address.to_be_bytes()[start..]);
        binary
    }

    fn from_binary(binary: &[u8]) -> Option<Network> {
        let [family, prefix, _, length, address @ ..] = binary else {
            return None;
        };
        let is_known = matches!((family, length), (2, 4) | (3, 16));
        let is_complete = address.len() == usize::from(*length);
        Network::new(address, *prefix).filter(|_| is_known && is_complete)
    }
}

fn v4_text(address: u128) -> String {
    let [.., a, b, c, d] = address.to_be_bytes();
    Ipv4Addr::new(a, b, c, d).to_string()
}

/// Parses an unsigned number. Returns `None` if it has other characters than digits.
fn number<T: FromStr>(digits: &str) -> Option<T> {
    let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().filter(|_| is_number)
}

/// Returns the length of the prefix of a CIDR that is written without one. `first` is the first
/// byte of the address, and `given` the number of bits that are written.
fn class_prefix(first: u8, given: u8) -> u8 {
    let class: u8 = match first {
        0..=127 | 224..=239 => 8,
        128..=191 => 16,
        192..=223 => 24,
        240..=255 => 32,
    };
    match class.max(given) {
        8 if first == 224 => 4,
        prefix => prefix,
    }
}

// ---- Hardware addresses -----------------------------------------------------------------------

/// Parses the formats `08:00:2b:01:02:03`, `08002b:010203`, `0800.2b01.0203` and `08002b010203`.
/// The first two can also have hyphens, and so can `0800-2b01-0203`.
fn parse_mac(text: &str) -> Option<Vec<u8>> {
    let text = text.trim();
    let separator = text.chars().find(|c| !c.is_ascii_hexdigit());
    let groups: Vec<&str> = match separator {
        Some(separator) => text.split(separator).collect(),
        None => vec![text],
    };
    let length = match (groups.len(), separator) {
        (6, Some(':' | '-')) => 2,
        (3, Some('.' | '-')) => 4,
        (2, Some(':' | '-')) => 6,
        (1, None) => 12,
        _ => return None,
    };
    let is_valid = |group: &&str| {
        let is_short = length == 2 && group.len() == 1;
        (group.len() == length || is_short) && group.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    if !groups.iter().all(is_valid) {
        return None;
    }
    let digits = groups.iter().map(|group| format!("{group:0>length$}"));
    let address = u64::from_str_radix(&digits.collect::<String>(), 16).ok()?;
    Some(address.to_be_bytes()[2..].to_vec())
}

fn mac_text(bytes: &[u8]) -> String {
    let octets: Vec<String> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    octets.join(":")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(of: &Definition, text: &str) -> Result<String, &'static str> {
        (of.parse)(text).map(|bytes| (of.show)(&bytes))
    }

    #[test]
    fn texts_are_read_as_postgresql_does() {
        for (of, text, expected) in [
            (&INET, "10.1.2.3", "10.1.2.3"),
            (&INET, "10.1.2.3/32", "10.1.2.3"),
            (&INET, "010.1.2.3/8", "10.1.2.3/8"),
            (&INET, "10.1/16", "10.1.0.0/16"),
            (&INET, "2001:DB8:0:0::1/64", "2001:db8::1/64"),
            (&INET, "::1", "::1"),
            (&INET, "::102:304", "::1.2.3.4"),
            (&INET, "::ffff:1.2.3.4", "::ffff:1.2.3.4"),
            (&CIDR, "10", "10.0.0.0/8"),
            (&CIDR, "128.1", "128.1.0.0/16"),
            (&CIDR, "192.168", "192.168.0.0/24"),
            (&CIDR, "10.1.2", "10.1.2.0/24"),
            (&CIDR, "224", "224.0.0.0/4"),
            (&CIDR, "::1", "::1/128"),
            (&MACADDR, "08-00-2B-1-2-3", "08:00:2b:01:02:03"),
            (&MACADDR, "08002b:010203", "08:00:2b:01:02:03"),
            (&MACADDR, "0800.2b01.0203", "08:00:2b:01:02:03"),
            (&MACADDR, "08002b010203", "08:00:2b:01:02:03"),
        ] {
            assert_eq!(shown(of, text).as_deref(), Ok(expected), "{text}");
        }
        for (of, text) in [
            (&INET, ""),
            (&INET, "10.1"),
            (&INET, "10/16"),
            (&INET, "1.2.3.256"),
            (&INET, "1.2.3.4.5"),
            (&INET, "1.2.3.4/33"),
            (&INET, "1.2.3.4/"),
            (&INET, " 1.2.3.4"),
            (&INET, "::1/129"),
            (&INET, "::1/064"),
            (&CIDR, "10.1.2.3/8"),
            (&MACADDR, "08:00:2b:01:02"),
            (&MACADDR, "08:00:2b:01:02:0g"),
            (&MACADDR, "08:00-2b:01:02:03"),
        ] {
            assert!(shown(of, text).is_err(), "{text}");
        }
    }

    #[test]
    fn networks_sort_before_their_addresses() {
        let sorted = [
            "9.1.2.3",
            "10.0.0.0/8",
            "10.1.2.3/8",
            "10.0.0.0/16",
            "10.0.0.1",
            "10.1.0.0/16",
            "11.0.0.0/8",
            "::/0",
            "::1",
        ];
        let bytes = sorted.map(|text| (INET.parse)(text).expect("is valid"));
        assert!(bytes.is_sorted());
    }
}
