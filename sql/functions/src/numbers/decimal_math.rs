//! Calculates with decimal numbers of any length, as PostgreSQL does with NUMERIC. Results have all
//! digits, including the zeros at the end of a fraction.

use bigdecimal::num_bigint::BigInt;
use bigdecimal::num_traits::Signed;
use bigdecimal::{BigDecimal, RoundingMode, Zero};

/// Quotients, roots, logarithms and powers have at least this many significant digits.
pub const DIGITS_MIN: i64 = 16;
/// Maximum number of decimal places of quotients, roots, logarithms and powers.
pub const SCALE_MAX: i64 = 1_000;
/// PostgreSQL stores numbers in groups of this many digits. The scale of quotients and roots
/// depends on these groups.
pub const GROUP_DIGITS: i64 = 4;

fn larger_scale(a: &BigDecimal, b: &BigDecimal) -> i64 {
    a.fractional_digit_count().max(b.fractional_digit_count())
}

pub fn sum(a: &BigDecimal, b: &BigDecimal) -> BigDecimal {
    (a + b).with_scale(larger_scale(a, b))
}

pub fn difference(a: &BigDecimal, b: &BigDecimal) -> BigDecimal {
    (a - b).with_scale(larger_scale(a, b))
}

pub fn product(a: &BigDecimal, b: &BigDecimal) -> BigDecimal {
    let scale = a.fractional_digit_count() + b.fractional_digit_count();
    (a * b).with_scale(scale)
}

/// Returns `a / b`, rounded half away from zero. Both have at most [`SCALE_MAX`] decimal places.
/// Returns `None` if `b` is 0.
pub fn quotient(a: &BigDecimal, b: &BigDecimal) -> Option<BigDecimal> {
    if b.is_zero() {
        return None;
    }
    let ((position_a, first_a), (position_b, first_b)) = (first_group(a), first_group(b));
    let position = position_a - position_b - i64::from(first_a <= first_b);
    let (dividend, scale_a) = a.as_bigint_and_scale();
    let (divisor, scale_b) = b.as_bigint_and_scale();
    let scale = (DIGITS_MIN - position * GROUP_DIGITS)
        .max(scale_a)
        .max(scale_b)
        .min(SCALE_MAX);
    // No operand has more decimal places than the quotient.
    let shift = u32::try_from(scale + scale_b - scale_a).unwrap_or(0);
    let dividend = &*dividend * BigInt::from(10).pow(shift);
    Some(BigDecimal::new(
        rounded_quotient(&dividend, &divisor),
        scale,
    ))
}

/// The count, the sum and the sum of squares of a set of values.
#[derive(Clone, Debug, Default)]
pub struct Moments {
    pub count: i64,
    pub sum: BigDecimal,
    pub squares: BigDecimal,
}

impl Moments {
    /// Adds the moments of other values.
    pub fn add(&mut self, other: &Moments) {
        self.count += other.count;
        self.sum = sum(&self.sum, &other.sum);
        self.squares = sum(&self.squares, &other.squares);
    }

    /// Removes a value.
    pub fn remove(&mut self, value: &BigDecimal) {
        self.count -= 1;
        self.sum = difference(&self.sum, value);
        self.squares = difference(&self.squares, &product(value, value));
    }

    /// Returns the variance of the values, or `None` if there are too few. `is_sample` selects the
    /// sample variance instead of the population variance.
    pub fn variance(&self, is_sample: bool) -> Option<BigDecimal> {
        let divisor = if is_sample {
            self.count - 1
        } else {
            self.count
        };
        if divisor < 1 {
            return None;
        }
        let count = BigDecimal::from(self.count);
        let of_sum = product(&self.sum, &self.sum);
        let dividend = difference(&product(&count, &self.squares), &of_sum);
        match dividend.is_positive() {
            true => quotient(&dividend, &(count * BigDecimal::from(divisor))),
            false => Some(BigDecimal::zero()),
        }
    }
}

impl From<BigDecimal> for Moments {
    fn from(value: BigDecimal) -> Moments {
        Moments {
            count: 1,
            squares: product(&value, &value),
            sum: value,
        }
    }
}

/// Returns the square root of a number that is not negative, with this number of decimal places.
pub fn root(number: &BigDecimal, scale: i64) -> BigDecimal {
    // Calculate one more digit, which says how to round the last one.
    let square = number.with_scale(2 * (scale + 1)).into_bigint_and_scale().0;
    let root = BigDecimal::new(square.sqrt(), scale + 1);
    root.with_scale_round(scale, RoundingMode::HalfUp)
}

/// Returns `dividend / divisor`, rounded half away from zero. The divisor is not 0.
pub fn rounded_quotient(dividend: &BigInt, divisor: &BigInt) -> BigInt {
    let rest = dividend % divisor;
    let is_rounded = rest.magnitude() + rest.magnitude() >= *divisor.magnitude();
    let away = match (is_rounded, dividend.sign() == divisor.sign()) {
        (false, _) => 0,
        (true, true) => 1,
        (true, false) => -1,
    };
    dividend / divisor + BigInt::from(away)
}

/// Returns the remainder of `a / b`, which has the sign of `a`. Returns `None` if `b` is 0.
pub fn remainder(a: &BigDecimal, b: &BigDecimal) -> Option<BigDecimal> {
    let (a, b, scale) = aligned(a, b);
    (!b.is_zero()).then(|| BigDecimal::new(a % b, scale))
}

/// Returns `a / b` without its fraction, or `None` if `b` is 0.
pub fn whole_quotient(a: &BigDecimal, b: &BigDecimal) -> Option<BigDecimal> {
    let (a, b, _) = aligned(a, b);
    (!b.is_zero()).then(|| BigDecimal::new(a / b, 0))
}

/// Returns the greatest common divisor, or 0 if both numbers are 0.
pub fn common_divisor(a: &BigDecimal, b: &BigDecimal) -> BigDecimal {
    let (mut a, mut b, scale) = aligned(a, b);
    while !b.is_zero() {
        let rest = a % &b;
        a = std::mem::replace(&mut b, rest);
    }
    BigDecimal::new(a.magnitude().clone().into(), scale)
}

/// Returns the least common multiple, or 0 if one of the numbers is 0.
pub fn common_multiple(a: &BigDecimal, b: &BigDecimal) -> BigDecimal {
    let (divisor, _) = common_divisor(a, b).into_bigint_and_scale();
    let (a, b, scale) = aligned(a, b);
    let multiple = match divisor.is_zero() {
        true => BigInt::zero(),
        false => a / divisor * b,
    };
    BigDecimal::new(multiple.magnitude().clone().into(), scale)
}

/// Returns the digits of both numbers with a common scale, and that scale.
fn aligned(a: &BigDecimal, b: &BigDecimal) -> (BigInt, BigInt, i64) {
    let scale = larger_scale(a, b);
    let digits = |of: &BigDecimal| of.with_scale(scale).into_bigint_and_scale().0;
    (digits(a), digits(b), scale)
}

/// Returns the position of the first group of digits that is not 0, and its value. The group
/// directly before the decimal point has the position 0.
pub fn first_group(number: &BigDecimal) -> (i64, u32) {
    if number.is_zero() {
        return (0, 0);
    }
    let (digits, scale) = number.as_bigint_and_scale();
    let digits = digits.magnitude().to_string();
    let exponent = i64::try_from(digits.len()).unwrap_or(i64::MAX) - 1 - scale;
    let width = usize::try_from(exponent.rem_euclid(GROUP_DIGITS)).unwrap_or(0) + 1;
    let group = format!("{digits:0<width$}");
    let first = group[..width].parse().unwrap_or(0);
    (exponent.div_euclid(GROUP_DIGITS), first)
}
