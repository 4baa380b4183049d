//! The 8-bit code of a vector, and the bounds that it gives for a distance.
//!
//! A vector is `mean + scale * (levels - their mean) + rest`. `mean` and `scale` are fitted by
//! least squares, so the three parts are orthogonal. The rest therefore changes a product only
//! through the part of the query that is orthogonal to the other two. That part is small for
//! vectors that are not centred, whose distances also differ little.
//!
//! A code is stored in indexes. Its numbers are big-endian:
//!
//! | bytes | content |
//! |---|---|
//! | 3 × 8 | `mean`, `scale` and the length of `rest`, as floats |
//! | 2 × 4 | the sum of the levels, and that of their squares |
//! | 1 for each dimension | the level: 0 for the smallest number, and 255 for the largest |

use bytes::{Buf, BufMut};
use types::opaque::vector;

const HEADER_BYTES: usize = 32;
/// Number of products that are added in vector registers. Up to 256 fit into an `i32`.
const BLOCK: usize = 32;
/// The functions of [`vector`] divide their terms among at least this many sums.
const LANES: f64 = 16.0;
/// Beyond this squared length, sums of 32-bit floats may overflow.
const SQUARE_MAX: f64 = 1e37;
/// Below this squared length, underflow may change a cosine.
const SQUARE_MIN: f64 = 1e-25;
/// Exceeds what all terms of a sum can lose by underflow.
const UNDERFLOW: f64 = 1e-40;

/// Returns the code for the stored bytes of a VECTOR. It is the same on all platforms, because
/// IEEE 754 defines the result of each operation, and their order is fixed.
pub fn vector_code(stored: &[u8]) -> Vec<u8> {
    let numbers: Vec<f64> = vector::numbers(stored).map(f64::from).collect();
    let count = numbers.len() as f64;
    let least = numbers.iter().copied().fold(f64::MAX, f64::min);
    let width = numbers.iter().copied().fold(f64::MIN, f64::max) - least;
    let level = |number: &f64| (ratio(number - least, width) * 255.0 + 0.5) as u8;
    let levels: Vec<u8> = numbers.iter().map(level).collect();
    let total: u32 = levels.iter().copied().map(u32::from).sum();
    let squares: u32 = levels.iter().map(|of| u32::from(*of).pow(2)).sum();
    let mean = ratio(sum(numbers.iter().copied()), count);
    let (middle, spread) = moments(total, squares, count);
    let pairs = numbers.iter().zip(&levels);
    let centred = pairs.map(|(number, level)| (number - mean, f64::from(*level) - middle));
    let scale = ratio(sum(centred.clone().map(|(a, b)| a * b)), spread);
    let rest = sum(centred.map(|(number, level)| square(number - scale * level))).sqrt();
    let mut code = Vec::with_capacity(HEADER_BYTES + levels.len());
    for number in [mean, scale, rest] {
        code.put_f64(number);
    }
    code.put_u32(total);
    code.put_u32(squares);
    code.extend(levels);
    code
}

/// Returns the mean of the levels, and the sum of their squared differences from it.
fn moments(total: u32, squares: u32, count: f64) -> (f64, f64) {
    let (total, squares) = (f64::from(total), f64::from(squares));
    (total / count, (count * squares - square(total)) / count)
}

/// The sign of a zero from `Iterator::sum` depends on the version of Rust.
fn sum(terms: impl Iterator<Item = f64>) -> f64 {
    terms.fold(0.0, |sum, term| sum + term)
}

fn square(number: f64) -> f64 {
    number * number
}

fn ratio(part: f64, whole: f64) -> f64 {
    if whole > 0.0 { part / whole } else { 0.0 }
}

/// A function of two vectors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Metric {
    Euclidean,
    Cosine,
    Product,
    Taxicab,
}

/// The possible results of a function for the vector behind a code.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Estimate {
    Null,
    NotANumber,
    /// A number within these inclusive bounds.
    Between(f64, f64),
    /// Any result, or an error.
    Unknown,
}

/// The vector of a query, prepared for many codes. It is `mean + scale * levels + rest`.
#[derive(Clone)]
pub struct Target {
    numbers: Vec<f64>,
    levels: Vec<i16>,
    /// The sum of the levels.
    total: f64,
    mean: f64,
    scale: f64,
    /// The length of the rest.
    rest: f64,
    /// The squared length of the vector, and the same without its mean.
    square: f64,
    spread: f64,
    /// Bounds the relative error of a sum of 32-bit floats in [`vector`].
    rounding: f64,
    /// Bounds the relative error of the calculations in this module.
    slack: f64,
}

impl Target {
    /// Prepares the stored bytes of a VECTOR.
    pub fn new(stored: &[u8]) -> Target {
        let numbers: Vec<f64> = vector::numbers(stored).map(f64::from).collect();
        let count = numbers.len() as f64;
        let mean = sum(numbers.iter().copied()) / count;
        let centred = || numbers.iter().map(|number| number - mean);
        let scale = centred().map(f64::abs).fold(0.0, f64::max) / f64::from(i16::MAX);
        let level = |number: f64| ratio(number, scale).round() as i16;
        let rest = centred().map(|number| number - scale * f64::from(level(number)));
        Target {
            levels: centred().map(level).collect(),
            total: sum(centred().map(level).map(f64::from)),
            mean,
            scale,
            rest: sum(rest.map(square)).sqrt(),
            square: sum(numbers.iter().copied().map(square)),
            spread: sum(centred().map(square)),
            // A term is rounded up to three times, then in its lane, and in the sum of the lanes.
            rounding: (count / LANES + LANES + 4.0) * f64::from(f32::EPSILON) / 2.0,
            slack: (count + 16.0) * 8.0 * f64::EPSILON,
            numbers,
        }
    }

    /// Bounds the result that SQL calculates for this vector and that of a code.
    pub fn estimate(&self, metric: Metric, mut code: &[u8]) -> Estimate {
        if code.is_empty() {
            return Estimate::Null;
        }
        if code.len() != HEADER_BYTES + self.levels.len() {
            return Estimate::Unknown;
        }
        let count = self.levels.len() as f64;
        let (mean, scale, rest) = (code.get_f64(), code.get_f64(), code.get_f64());
        let (middle, spread) = moments(code.get_u32(), code.get_u32(), count);
        let own = count * square(mean) + square(scale) * spread + square(rest);
        if own.max(self.square) > SQUARE_MAX {
            return Estimate::Unknown;
        }
        let (lengths, squares) = ((own * self.square).sqrt(), own + self.square);
        // The product of the query with the centred levels is within `doubt` of `along`.
        let along = self.scale * (product(&self.levels, code) - middle * self.total);
        let doubt = self.rest * spread.sqrt();
        let parallel = ratio(square((along.abs() - doubt).max(0.0)), spread);
        let across = ((self.spread - parallel).max(0.0) + self.slack * self.square).sqrt();
        let product = count * mean * self.mean + scale * along;
        let error = scale.abs() * doubt + across * rest + self.slack * lengths;
        let around = |value: f64, error: f64| Estimate::Between(value - error, value + error);
        match metric {
            Metric::Product => around(product, error + self.rounding * lengths + UNDERFLOW),
            Metric::Cosine if lengths == 0.0 => Estimate::NotANumber,
            Metric::Cosine if own.min(self.square) < SQUARE_MIN => Estimate::Unknown,
            Metric::Cosine => around(
                1.0 - product / lengths,
                error / lengths + 2.0 * self.rounding,
            ),
            Metric::Euclidean => {
                let (value, error) = (squares - 2.0 * product, 2.0 * error + self.slack * squares);
                let error = error + self.rounding * (value + error) + UNDERFLOW;
                Estimate::Between((value - error).max(0.0).sqrt(), (value + error).sqrt())
            }
            Metric::Taxicab => {
                let decoded = code
                    .iter()
                    .map(|of| mean + scale * (f64::from(*of) - middle));
                let value = sum(decoded.zip(&self.numbers).map(|(a, b)| (a - b).abs()));
                let error = count.sqrt() * (rest + self.slack * squares.sqrt());
                around(value, error + self.rounding * (value + error))
            }
        }
    }
}

/// Returns the exact product. Checks for overflow would keep the compiler from using vector
/// registers.
fn product(query: &[i16], levels: &[u8]) -> f64 {
    let part = |query: &[i16], levels: &[u8]| {
        let mut sum = 0_i32;
        for (a, b) in query.iter().zip(levels) {
            sum = sum.wrapping_add(i32::from(*a).wrapping_mul(i32::from(*b)));
        }
        f64::from(sum)
    };
    let (query, levels) = (query.as_chunks::<BLOCK>(), levels.as_chunks::<BLOCK>());
    let mut total = part(query.1, levels.1);
    for (query, levels) in query.0.iter().zip(levels.0) {
        total += part(query, levels);
    }
    total
}

#[cfg(test)]
mod tests {
    use types::opaque::Call;

    use super::*;

    const METRICS: [(Metric, &str); 4] = [
        (Metric::Euclidean, "<->"),
        (Metric::Cosine, "<=>"),
        (Metric::Product, "inner_product"),
        (Metric::Taxicab, "<+>"),
    ];

    fn stored(numbers: &[f32]) -> Vec<u8> {
        vector::calculated(numbers.iter().copied()).unwrap()
    }

    fn exact(name: &str, a: &[u8], b: &[u8]) -> f64 {
        let mut functions = vector::VECTOR.functions.iter();
        match functions.find(|of| of.name == name).unwrap().call {
            Call::Measure(call) => call(a, b).unwrap(),
            _ => panic!("{name} is no distance"),
        }
    }

    /// Returns numbers between -1 and 1.
    fn random(seed: &mut u64, count: usize) -> Vec<f32> {
        let next = |_| {
            *seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (*seed >> 40) as f32 / 8_388_608.0 - 1.0
        };
        (0..count).map(next).collect()
    }

    #[test]
    fn the_bytes_of_codes_are_frozen() {
        let code = vector_code(&stored(&[1.0, -0.5, 0.125, 3.0]));
        let hex: Vec<String> = code.iter().map(|byte| format!("{byte:02x}")).collect();
        let frozen = "3fed0000000000003f8c2192c4e30abf3f7d19378b8d8f010000019a000134ae6d002eff";
        assert_eq!(hex.concat(), frozen);
        assert_eq!(vector_code(&stored(&[0.0, 0.0])), [0; HEADER_BYTES + 2]);
    }

    #[test]
    fn bounds_hold_despite_rounding_overflow_and_underflow() {
        let sizes = [1.0, 0.0, 1e-44, 1e-23, 1e-12, 3e15, 1e19, 1e32];
        let mut seed = 1;
        for count in [1, 2, 3, 17, 300, 16_000] {
            let mut all = Vec::new();
            for size in &sizes[..if count > 300 { 1 } else { sizes.len() }] {
                let shapes: [fn(f32) -> f32; 6] = [
                    |x| x,
                    |x| x + 1e5,
                    |x| x.powi(31),
                    f32::signum,
                    |_| 0.1,
                    |x| x - 3.0,
                ];
                for shape in shapes {
                    let numbers = random(&mut seed, count).into_iter();
                    all.push(stored(&Vec::from_iter(numbers.map(|x| shape(x) * size))));
                }
            }
            let codes = Vec::from_iter(all.iter().map(|row| vector_code(row)));
            for query in &all {
                let target = Target::new(query);
                for (row, code) in all.iter().zip(&codes) {
                    for (metric, name) in METRICS {
                        let (value, estimate) =
                            (exact(name, row, query), target.estimate(metric, code));
                        let holds = match estimate {
                            Estimate::Between(low, high) => (low..=high).contains(&value),
                            Estimate::NotANumber => value.is_nan(),
                            other => other == Estimate::Unknown,
                        };
                        assert!(holds, "{name} of {count}: {value} is not {estimate:?}");
                    }
                }
            }
        }
    }

    #[test]
    fn bounds_exclude_most_vectors_even_if_they_are_not_centred() {
        let mut seed = 2;
        for (shift, weight) in [(0.0, 0.0), (10.0, 0.0), (0.0, 5.0)] {
            let common = random(&mut seed, 384);
            let mut next = || {
                let pairs = random(&mut seed, 384).into_iter().zip(&common);
                stored(&Vec::from_iter(pairs.map(|(a, b)| a + shift + weight * b)))
            };
            let (query, rows) = (next(), Vec::from_iter((0..1_000).map(|_| next())));
            let codes = Vec::from_iter(rows.iter().map(|row| vector_code(row)));
            let target = Target::new(&query);
            for (metric, name) in METRICS {
                let mut values = Vec::from_iter(rows.iter().map(|row| exact(name, row, &query)));
                values.sort_by(f64::total_cmp);
                let is_needed = |code: &&Vec<u8>| match target.estimate(metric, code) {
                    Estimate::Between(low, _) => low <= values[9],
                    _ => true,
                };
                let needed = codes.iter().filter(is_needed).count();
                assert!(needed < 60, "{name}, {shift}, {weight}: {needed}");
            }
        }
    }

    #[test]
    fn nulls_and_other_dimensions_have_no_bounds() {
        let (target, code) = (
            Target::new(&stored(&[1.0])),
            vector_code(&stored(&[1.0, 2.0])),
        );
        assert_eq!(target.estimate(Metric::Cosine, &[]), Estimate::Null);
        assert_eq!(target.estimate(Metric::Cosine, &code), Estimate::Unknown);
    }
}
