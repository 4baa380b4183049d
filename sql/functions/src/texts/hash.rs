//! PostgreSQL's hash functions for text. Applications call them for the keys of advisory locks:
//! `pg_advisory_xact_lock(hashtext('job'))`.
//!
//! The algorithm is Bob Jenkins's lookup3.

use types::value::{DataType, Value};

use crate::by_row::{Arg, Function, Returns};

pub const FUNCTIONS: &[Function] = &[
    Function {
        name: "hashtext",
        args: &[Arg::Text],
        result: Returns::Always(DataType::Int),
        call: |args| {
            let (_, low) = hash(bytes(args), 0);
            Ok(Value::Int(low.cast_signed()))
        },
    },
    Function {
        name: "hashtextextended",
        args: &[Arg::Text, Arg::Whole],
        result: Returns::Always(DataType::BigInt),
        call: |args| {
            let seed = match args.get(1) {
                Some(Value::BigInt(seed)) => seed.cast_unsigned(),
                _ => 0,
            };
            let (high, low) = hash(bytes(args), seed);
            let hash = (u64::from(high) << 32) | u64::from(low);
            Ok(Value::BigInt(hash.cast_signed()))
        },
    },
];

fn bytes(args: &[Value]) -> &[u8] {
    match args.first() {
        Some(Value::Text(text)) => text.as_bytes(),
        _ => &[],
    }
}

/// The state of the hash: lookup3 calls its parts `a`, `b` and `c`.
struct State([u32; 3]);

impl State {
    /// Adds up to 12 bytes. If there are fewer, the lowest byte of `c` is left out, which lookup3
    /// reserves for the length.
    fn add(&mut self, bytes: &[u8]) {
        let is_whole = bytes.len() == 12;
        for (at, byte) in bytes.iter().enumerate() {
            let at = if at >= 8 && !is_whole { at + 1 } else { at };
            let part = &mut self.0[at / 4];
            *part = part.wrapping_add(u32::from(*byte) << (8 * (at % 4)));
        }
    }

    fn mix(&mut self) {
        let [mut a, mut b, mut c] = self.0;
        for (first, second, third) in [(4, 6, 8), (16, 19, 4)] {
            a = a.wrapping_sub(c) ^ c.rotate_left(first);
            c = c.wrapping_add(b);
            b = b.wrapping_sub(a) ^ a.rotate_left(second);
            a = a.wrapping_add(c);
            c = c.wrapping_sub(b) ^ b.rotate_left(third);
            b = b.wrapping_add(a);
        }
        self.0 = [a, b, c];
    }

    /// Returns the two halves of the hash.
    fn finish(self) -> (u32, u32) {
        let [mut a, mut b, mut c] = self.0;
        c = (c ^ b).wrapping_sub(b.rotate_left(14));
        a = (a ^ c).wrapping_sub(c.rotate_left(11));
        b = (b ^ a).wrapping_sub(a.rotate_left(25));
        c = (c ^ b).wrapping_sub(b.rotate_left(16));
        a = (a ^ c).wrapping_sub(c.rotate_left(4));
        b = (b ^ a).wrapping_sub(a.rotate_left(14));
        c = (c ^ b).wrapping_sub(b.rotate_left(24));
        (b, c)
    }
}

fn hash(bytes: &[u8], seed: u64) -> (u32, u32) {
    // PostgreSQL begins with these numbers, and uses the length modulo 2^32.
    let start = 0x9e37_79b9_u32
        .wrapping_add(bytes.len() as u32)
        .wrapping_add(3_923_095);
    let mut state = State([start; 3]);
    if seed != 0 {
        state.0[0] = start.wrapping_add((seed >> 32) as u32);
        state.0[1] = start.wrapping_add(seed as u32);
        state.mix();
    }
    let (whole, rest) = bytes.as_chunks::<12>();
    for chunk in whole {
        state.add(chunk);
        state.mix();
    }
    state.add(rest);
    state.finish()
}
