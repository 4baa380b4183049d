//! Trigonometric functions of angles in degrees.
//!
//! As in PostgreSQL, the results for angles such as 30, 45 and 60 degrees are exact. Each result is
//! therefore scaled by the result that the same function has for one of these angles.

use std::hint::black_box;

use types::value::{DataType, Value};
use types::{Result, SqlState};

use super::math::{double, double_function};
use crate::by_row::{Arg, Function, Returns};

pub const FUNCTIONS: &[Function] = &[
    double_function("sind", |args| {
        let angle = Angle::of(double(args, 0))?;
        Ok(Value::Double(angle.sine_sign * sine(angle.degrees)))
    }),
    double_function("cosd", |args| {
        let angle = Angle::of(double(args, 0))?;
        Ok(Value::Double(angle.cosine_sign * cosine(angle.degrees)))
    }),
    double_function("tand", |args| quotient(double(args, 0), sine, cosine)),
    double_function("cotd", |args| quotient(double(args, 0), cosine, sine)),
    double_function("asind", |args| {
        let x = at_most_one(double(args, 0))?;
        let degrees = arc_sine(x.abs());
        Ok(Value::Double(if x < 0.0 { -degrees } else { degrees }))
    }),
    double_function("acosd", |args| {
        let x = at_most_one(double(args, 0))?;
        Ok(Value::Double(match x > 0.5 {
            true => small_arc_cosine(x),
            false => 90.0 - arc_sine(x.abs()).copysign(x),
        }))
    }),
    double_function("atand", |args| Ok(of_arc(double(args, 0).atan()))),
    Function {
        name: "atan2d",
        args: &[Arg::Double, Arg::Double],
        result: Returns::Always(DataType::Double),
        call: |args| Ok(of_arc(double(args, 0).atan2(double(args, 1)))),
    },
];

/// An angle that is mirrored into the range from 0 to 90 degrees.
struct Angle {
    degrees: f64,
    sine_sign: f64,
    cosine_sign: f64,
}

impl Angle {
    fn of(degrees: f64) -> Result<Angle> {
        if degrees.is_infinite() {
            return Err(SqlState::NumberOutOfRange.failed("input is out of range"));
        }
        let turn = degrees % 360.0;
        let mut angle = Angle {
            degrees: turn,
            sine_sign: 1.0,
            cosine_sign: 1.0,
        };
        if turn < 0.0 {
            (angle.degrees, angle.sine_sign) = (-turn, -1.0);
        }
        if angle.degrees > 180.0 {
            (angle.degrees, angle.sine_sign) = (360.0 - angle.degrees, -angle.sine_sign);
        }
        if angle.degrees > 90.0 {
            (angle.degrees, angle.cosine_sign) = (180.0 - angle.degrees, -1.0);
        }
        Ok(angle)
    }
}

/// Returns the sine of 0 to 90 degrees. Here and below, `black_box` keeps the compiler from
/// calculating a constant, because its last digit could differ from the one at run time.
fn sine(degrees: f64) -> f64 {
    let plain = |degrees: f64| degrees.to_radians().sin();
    match degrees > 30.0 {
        true => small_cosine(90.0 - degrees),
        false => plain(degrees) / plain(black_box(30.0)) / 2.0,
    }
}

/// Returns the cosine of 0 to 90 degrees.
fn cosine(degrees: f64) -> f64 {
    match degrees > 60.0 {
        true => sine(90.0 - degrees),
        false => small_cosine(degrees),
    }
}

/// Returns the cosine of 0 to 60 degrees.
fn small_cosine(degrees: f64) -> f64 {
    let below_one = |degrees: f64| 1.0 - degrees.to_radians().cos();
    1.0 - below_one(degrees) / below_one(black_box(60.0)) / 2.0
}

/// Returns the tangent or the cotangent.
fn quotient(degrees: f64, above: fn(f64) -> f64, below: fn(f64) -> f64) -> Result<Value> {
    let angle = Angle::of(degrees)?;
    let plain = |degrees: f64| above(degrees) / below(degrees);
    let size = plain(angle.degrees) / plain(black_box(45.0));
    // Adding 0 turns -0 into 0.
    Ok(Value::Double(
        angle.sine_sign * angle.cosine_sign * size + 0.0,
    ))
}

fn at_most_one(x: f64) -> Result<f64> {
    match x.abs() > 1.0 {
        true => Err(SqlState::NumberOutOfRange.failed("input is out of range")),
        false => Ok(x),
    }
}

/// Returns the angle whose sine is a number from 0 to 1.
fn arc_sine(x: f64) -> f64 {
    match x > 0.5 {
        true => 90.0 - small_arc_cosine(x),
        false => x.asin() / black_box(0.5_f64).asin() * 30.0,
    }
}

/// Returns the angle whose cosine is a number from 0.5 to 1.
fn small_arc_cosine(x: f64) -> f64 {
    x.acos() / black_box(0.5_f64).acos() * 60.0
}

/// Converts the result of an arc tangent to degrees.
fn of_arc(radians: f64) -> Value {
    Value::Double(radians / black_box(1.0_f64).atan() * 45.0)
}
