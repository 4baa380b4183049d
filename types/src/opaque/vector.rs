//! The type VECTOR of PostgreSQL's extension pgvector: a list of finite 32-bit floats.
//!
//! Each number is stored in four big-endian bytes. The sign bit of a positive one is set, and all
//! bits of a negative one are inverted, so that the bytes sort like the numbers. Zero has no sign.

use std::fmt::Write;

use super::{Call, Definition, Function};
use crate::limits::VECTOR_DIMENSIONS_MAX;
use crate::{Result, SqlState};

/// The name of the type, and of its extension.
pub const NAME: &str = "vector";
/// KalamDB's name of the type. It needs dimensions, so it never hides a user's type.
pub const OTHER_NAME: &str = "embedding";
/// The release of pgvector that the catalog names. It is the last one without further types.
pub const EXTENSION_VERSION: &str = "0.6.2";
/// The access methods of pgvector's indexes.
pub const METHODS: [&str; 2] = ["hnsw", "ivfflat"];
/// The operator classes of these indexes. The first is the default.
pub const CLASSES: [&str; 4] = [
    "vector_l2_ops",
    "vector_ip_ops",
    "vector_cosine_ops",
    "vector_l1_ops",
];

const SIGN: u32 = 1 << 31;
/// Number of sums that are calculated side by side, so that the compiler can use vector registers.
const LANES: usize = 16;
/// Number of dimensions that are decoded at a time.
const BLOCK: usize = 8 * LANES;
const SYNTAX: &str = "invalid input syntax for type vector";

/// A vector. Its text can also be that of an array, which is how drivers send lists of numbers.
pub const VECTOR: Definition = Definition {
    number: 5,
    sql: "VECTOR",
    postgres: NAME,
    oid: 14_000,
    array: ("vector[]", 14_001),
    pg_type: "14000 vector -1 f b U f 0 14001 i e 0 vector_in vector_out vector_recv vector_send\n\
              14001 _vector -1 f b A f 14000 0 i x 0 array_in array_out array_recv array_send",
    pg_proc: "14002 vector_in\n14003 vector_out\n14004 vector_recv\n14005 vector_send",
    sample: "[1,-0.5,2e-07]",
    parse,
    is_valid,
    show: |bytes| text(numbers(bytes)),
    cast_to_text: |bytes| text(numbers(bytes)),
    cast_from: |_, _| None,
    implicit_from: &[],
    read_binary: |binary| {
        let ([high, low, 0, 0], rest) = binary.split_first_chunk()? else {
            return None;
        };
        let (all, []) = rest.as_chunks() else {
            return None;
        };
        let is_whole = all.len() == usize::from(u16::from_be_bytes([*high, *low]));
        stored(all.iter().map(|bytes| Ok(f32::from_be_bytes(*bytes))))
            .ok()
            .filter(|_| is_whole)
    },
    write_binary: |bytes| {
        let dimensions = u16::try_from(numbers(bytes).len()).unwrap_or(u16::MAX);
        let header = dimensions.to_be_bytes().into_iter().chain([0, 0]);
        header
            .chain(numbers(bytes).flat_map(f32::to_be_bytes))
            .collect()
    },
    functions: &[
        measure("<->", euclidean),
        measure("l2_distance", euclidean),
        measure("<=>", cosine),
        measure("cosine_distance", cosine),
        measure("<#>", |a, b| product(a, b).map(|product| -product)),
        measure("inner_product", product),
        measure("<+>", taxicab),
        measure("l1_distance", taxicab),
        of(
            "vector_dims",
            "INT",
            Call::Unary(|a| numbers(a).len().to_string()),
        ),
        of(
            "vector_norm",
            "DOUBLE",
            Call::Unary(|a| norm(a).to_string()),
        ),
        of("||", "VECTOR", Call::Checked(concatenated)),
        of("l2_normalize", "VECTOR", Call::Unary(normalized)),
        of(
            "+",
            "VECTOR",
            Call::Checked(|a, b| combined(a, b, |a, b| a + b)),
        ),
        of(
            "-",
            "VECTOR",
            Call::Checked(|a, b| combined(a, b, |a, b| a - b)),
        ),
        of(
            "*",
            "VECTOR",
            Call::Checked(|a, b| combined(a, b, |a, b| a * b)),
        ),
    ],
};

const fn of(name: &'static str, result: &'static str, call: Call) -> Function {
    Function { name, result, call }
}

const fn measure(name: &'static str, call: fn(&[u8], &[u8]) -> Result<f64>) -> Function {
    of(name, "DOUBLE", Call::Measure(call))
}

#[inline]
fn number(stored: [u8; 4]) -> f32 {
    let bits = u32::from_be_bytes(stored);
    let inverted = (!bits).cast_signed() >> 31;
    f32::from_bits(bits ^ (inverted.cast_unsigned() | SIGN))
}

/// Returns the numbers in the bytes of a vector.
pub fn numbers(bytes: &[u8]) -> impl ExactSizeIterator<Item = f32> {
    bytes.as_chunks().0.iter().map(|stored| number(*stored))
}

fn is_valid(bytes: &[u8]) -> bool {
    let is_allowed = |number: f32| number.is_finite() & (number.to_bits() != SIGN);
    bytes.len().is_multiple_of(4)
        && (1..=VECTOR_DIMENSIONS_MAX as usize).contains(&(bytes.len() / 4))
        && numbers(bytes).fold(true, |all, number| all & is_allowed(number))
}

type Lanes = [f32; LANES];
type Parsed<T> = std::result::Result<T, &'static str>;

fn stored(numbers: impl Iterator<Item = Parsed<f32>>) -> Parsed<Vec<u8>> {
    let mut bytes = Vec::new();
    for (number, dimensions) in numbers.zip(1..) {
        // The addition turns -0 into 0.
        let bits = match number? + 0.0 {
            _ if dimensions > VECTOR_DIMENSIONS_MAX => {
                return Err("vector cannot have more than 16000 dimensions");
            }
            number if number.is_nan() => return Err("NaN not allowed in vector"),
            number if number.is_infinite() => return Err("infinite value not allowed in vector"),
            number if number < 0.0 => !number.to_bits(),
            number => number.to_bits() | SIGN,
        };
        bytes.extend_from_slice(&bits.to_be_bytes());
    }
    match bytes.is_empty() {
        true => Err("vector must have at least 1 dimension"),
        false => Ok(bytes),
    }
}

fn parse(text: &str) -> Parsed<Vec<u8>> {
    let inside = |open, close| text.trim().strip_prefix(open)?.strip_suffix(close);
    let list = inside('[', ']')
        .or_else(|| inside('{', '}'))
        .ok_or(SYNTAX)?;
    let list = list.trim();
    let numbers = list.split(',').filter(|_| !list.is_empty());
    stored(numbers.map(|number| number.trim().parse().map_err(|_| SYNTAX)))
}

/// Writes the numbers as PostgreSQL writes a REAL.
fn text(numbers: impl Iterator<Item = f32>) -> String {
    let mut text = String::new();
    for number in numbers {
        text.push(if text.is_empty() { '[' } else { ',' });
        let written = if number == 0.0 || (1e-4..1e6).contains(&number.abs()) {
            write!(text, "{number}")
        } else {
            let short = format!("{number:e}");
            let (digits, exponent) = short.split_once('e').unwrap_or((&short, "0"));
            write!(text, "{digits}e{:+03}", exponent.parse().unwrap_or(0))
        };
        debug_assert!(written.is_ok());
    }
    text + "]"
}

/// Checks that two vectors have the same number of dimensions.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if they do not.
pub fn check_dimensions(a: usize, b: usize) -> Result<()> {
    match a == b {
        true => Ok(()),
        false => {
            Err(SqlState::DataException.failed(format!("different vector dimensions {a} and {b}")))
        }
    }
}

/// Decodes at most [`BLOCK`] numbers, and fills their last group with zeros.
#[inline(never)]
fn decoded<'a>(stored: &[u8], block: &'a mut [f32; BLOCK]) -> &'a [Lanes] {
    let count = stored.len() / 4;
    for (to, from) in block.iter_mut().zip(stored.as_chunks().0) {
        *to = number(*from);
    }
    let used = &mut block[..count.next_multiple_of(LANES)];
    used[count..].fill(0.0);
    used.as_chunks().0
}

/// Adds a term for each pair of numbers. The term of two zeros must be zero.
#[inline(never)]
fn add(sum: &mut Lanes, a: &[Lanes], b: &[Lanes], term: impl Fn(f32, f32) -> f32) {
    for (a, b) in a.iter().zip(b) {
        for lane in 0..LANES {
            sum[lane] += term(a[lane], b[lane]);
        }
    }
}

/// Returns the sums to which `add_block` has added all numbers. They have 32 bits, as in pgvector.
/// The compiler uses vector registers only if decoding and each sum are loops of their own.
fn sums<const N: usize>(
    a: &[u8],
    b: &[u8],
    add_block: impl Fn(&mut [Lanes; N], &[Lanes], &[Lanes]),
) -> Result<[f64; N]> {
    check_dimensions(numbers(a).len(), numbers(b).len())?;
    let (mut sums, mut left, mut right) = ([[0.0; LANES]; N], [0.0; BLOCK], [0.0; BLOCK]);
    for (a, b) in a.chunks(4 * BLOCK).zip(b.chunks(4 * BLOCK)) {
        add_block(&mut sums, decoded(a, &mut left), decoded(b, &mut right));
    }
    Ok(sums.map(|lanes| lanes.iter().sum::<f32>().into()))
}

fn sum(a: &[u8], b: &[u8], term: impl Fn(f32, f32) -> f32 + Copy) -> Result<f64> {
    sums(a, b, |[sum], a, b| add(sum, a, b, term)).map(|[sum]| sum)
}

fn euclidean(a: &[u8], b: &[u8]) -> Result<f64> {
    sum(a, b, |a, b| (a - b) * (a - b)).map(f64::sqrt)
}

fn taxicab(a: &[u8], b: &[u8]) -> Result<f64> {
    sum(a, b, |a, b| (a - b).abs())
}

fn product(a: &[u8], b: &[u8]) -> Result<f64> {
    sum(a, b, |a, b| a * b)
}

/// Returns NaN if a vector is zero. It sorts after all distances, because it has no sign.
fn cosine(a: &[u8], b: &[u8]) -> Result<f64> {
    let [product, a, b] = sums(a, b, |sums, a, b| {
        for (sum, (a, b)) in sums.iter_mut().zip([(a, b), (a, a), (b, b)]) {
            add(sum, a, b, |a, b| a * b);
        }
    })?;
    let distance = 1.0 - (product / (a * b).sqrt()).clamp(-1.0, 1.0);
    Ok(if distance.is_nan() {
        f64::NAN
    } else {
        distance
    })
}

fn norm(a: &[u8]) -> f64 {
    let squares = numbers(a).map(|number| f64::from(number) * f64::from(number));
    squares.sum::<f64>().sqrt()
}

fn normalized(a: &[u8]) -> String {
    let norm = Some(norm(a)).filter(|norm| *norm > 0.0).unwrap_or(1.0);
    text(numbers(a).map(|number| (f64::from(number) / norm) as f32))
}

fn combined(a: &[u8], b: &[u8], combine: fn(f32, f32) -> f32) -> Result<String> {
    check_dimensions(numbers(a).len(), numbers(b).len())?;
    let results = calculated(numbers(a).zip(numbers(b)).map(|(a, b)| combine(a, b)))?;
    Ok(text(numbers(&results)))
}

/// Returns the bytes of a vector whose numbers were calculated from those of other vectors.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if a number is not finite.
pub fn calculated(numbers: impl Iterator<Item = f32>) -> Result<Vec<u8>> {
    stored(numbers.map(Ok))
        .map_err(|_| SqlState::NumberOutOfRange.failed("value out of range: overflow"))
}

fn concatenated(a: &[u8], b: &[u8]) -> Result<String> {
    let both = stored(numbers(a).chain(numbers(b)).map(Ok));
    let both = both.map_err(|problem| SqlState::LimitExceeded.failed(problem))?;
    Ok(text(numbers(&both)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_sort_like_vectors() {
        let sorted = [
            "[-2]",
            "[-1e-30,9]",
            "[0]",
            "[0,-1]",
            "[1e-30]",
            "[1,2]",
            "[1e+30]",
        ];
        let bytes = sorted.map(|text| parse(text).unwrap());
        assert!(bytes.is_sorted_by(|a, b| a < b));
        assert_eq!(bytes.map(|bytes| text(numbers(&bytes))), sorted);
        assert_eq!(parse("[-0]"), parse("{ 0 }"));
    }

    #[test]
    fn distances_use_all_dimensions() {
        for dimensions in [1, LANES - 1, LANES, 2 * LANES + 3, BLOCK, BLOCK + 3] {
            let vector = |step: f32| stored((1..=dimensions).map(|at| Ok(at as f32 * step)));
            let (a, b) = (vector(1.0).unwrap(), vector(-2.0).unwrap());
            let squares: usize = (1..=dimensions).map(|at| at * at).sum();
            assert_eq!(product(&a, &b), Ok(-2.0 * squares as f64));
            assert_eq!(euclidean(&a, &b), Ok((9.0 * squares as f64).sqrt()));
            assert_eq!(cosine(&a, &b), Ok(2.0));
        }
    }
}
