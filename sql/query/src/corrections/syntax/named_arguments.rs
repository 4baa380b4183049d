//! Puts named arguments, as in `make_interval(days => 3)`, in the order of the function's
//! parameters, and adds the arguments that a call leaves out.

use sql_syntax::names;
use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgOperator, FunctionArguments,
    ObjectName, Value,
};

/// The value of an argument that a call leaves out.
#[derive(Clone, Copy)]
enum Omitted {
    /// The argument is required.
    Refused,
    Boolean(bool),
    Text(&'static str),
    Zero,
}

/// The name of a parameter, and its default.
type Parameter = (&'static str, Omitted);

const OF_INTERVALS: &[Parameter] = &[
    ("years", Omitted::Zero),
    ("months", Omitted::Zero),
    ("weeks", Omitted::Zero),
    ("days", Omitted::Zero),
    ("hours", Omitted::Zero),
    ("mins", Omitted::Zero),
    ("secs", Omitted::Zero),
];
const OF_JSONB_SET: &[Parameter] = &[
    ("jsonb_in", Omitted::Refused),
    ("path", Omitted::Refused),
    ("replacement", Omitted::Refused),
    ("create_if_missing", Omitted::Boolean(true)),
];
const OF_JSONB_SET_LAX: &[Parameter] = &[
    ("jsonb_in", Omitted::Refused),
    ("path", Omitted::Refused),
    ("replacement", Omitted::Refused),
    ("create_if_missing", Omitted::Boolean(true)),
    ("null_value_treatment", Omitted::Text("use_json_null")),
];
const OF_JSONB_INSERT: &[Parameter] = &[
    ("jsonb_in", Omitted::Refused),
    ("path", Omitted::Refused),
    ("replacement", Omitted::Refused),
    ("insert_after", Omitted::Boolean(false)),
];
const OF_PATHS: &[Parameter] = &[
    ("target", Omitted::Refused),
    ("path", Omitted::Refused),
    ("vars", Omitted::Text("{}")),
    ("silent", Omitted::Boolean(false)),
];

/// Returns the parameters of a function, if a call can leave some of them out.
fn parameters(function: &str) -> Option<&'static [Parameter]> {
    Some(match function.strip_suffix("_tz").unwrap_or(function) {
        "make_interval" => OF_INTERVALS,
        "jsonb_set" => OF_JSONB_SET,
        "jsonb_set_lax" => OF_JSONB_SET_LAX,
        "jsonb_insert" => OF_JSONB_INSERT,
        "jsonb_path_exists"
        | "jsonb_path_match"
        | "jsonb_path_query"
        | "jsonb_path_query_array"
        | "jsonb_path_query_first" => OF_PATHS,
        _ => return None,
    })
}

impl Omitted {
    fn value(self) -> Option<Value> {
        Some(match self {
            Omitted::Refused => return None,
            Omitted::Boolean(value) => Value::Boolean(value),
            Omitted::Text(text) => Value::SingleQuotedString(text.to_owned()),
            Omitted::Zero => Value::Number("0".to_owned(), false),
        })
    }
}

/// Returns a call with all of its arguments. Returns `None` if the call is complete, or if its
/// arguments do not fit the function, which the planner reports.
pub fn complete(function: &Function) -> Option<Expr> {
    let FunctionArguments::List(list) = &function.args else {
        return None;
    };
    let args = all(&function.name, &list.args)?;
    let mut function = function.clone();
    if let FunctionArguments::List(list) = &mut function.args {
        list.args = args;
    }
    Some(Expr::Function(function))
}

/// Same as [`complete`], for the arguments of a function in FROM.
pub fn all(function: &ObjectName, args: &[FunctionArg]) -> Option<Vec<FunctionArg>> {
    let [name] = function.0.as_slice() else {
        return None;
    };
    let parameters = parameters(&names::fold(name.as_ident()?))?;
    let is_named = |arg: &FunctionArg| !matches!(arg, FunctionArg::Unnamed(_));
    if args.len() == parameters.len() && !args.iter().any(is_named) {
        return None;
    }
    let mut given: Vec<Option<&FunctionArgExpr>> = vec![None; parameters.len()];
    let mut follows_name = false;
    for (at, arg) in args.iter().enumerate() {
        let (at, arg) = match arg {
            FunctionArg::Unnamed(arg) if !follows_name => (at, arg),
            FunctionArg::Named {
                name,
                arg,
                operator: FunctionArgOperator::RightArrow | FunctionArgOperator::Assignment,
            } => {
                follows_name = true;
                let name = names::fold(name);
                let at = parameters.iter().position(|(known, _)| *known == name)?;
                (at, arg)
            }
            _ => return None,
        };
        let place = given.get_mut(at)?;
        if place.replace(arg).is_some() {
            return None;
        }
    }
    let pairs = given.into_iter().zip(parameters);
    pairs
        .map(|(given, (_, omitted))| {
            let arg = match given {
                Some(given) => given.clone(),
                None => FunctionArgExpr::Expr(Expr::Value(omitted.value()?.into())),
            };
            Some(FunctionArg::Unnamed(arg))
        })
        .collect()
}
