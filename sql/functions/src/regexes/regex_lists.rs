//! Functions of regular expressions that return arrays.

use super::regex::{matches, options, split, text};
use super::regex_options::Options;
use crate::any_types::{AnyFunction, Made};

const fn function(name: &'static str, result: Made) -> AnyFunction {
    AnyFunction {
        name,
        args: 2..=3,
        is_strict: true,
        is_of_texts: true,
        result,
    }
}

pub const FUNCTIONS: &[AnyFunction] = &[
    function(
        "regexp_match",
        Made::Texts(|args| Ok(matches(args, options("regexp_match", args, 2)?)?.pop())),
    ),
    function(
        "regexp_split_to_array",
        Made::Texts(|args| split(args, options("regexp_split_to_array", args, 2)?).map(Some)),
    ),
    // Returns the rows of `regexp_matches` as a list.
    function(
        "$regexp_matches",
        Made::Lists(|args| matches(args, Options::default().with(text(args, 2))?)),
    ),
];
