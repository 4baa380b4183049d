//! Creates calls of the functions that implement syntax, such as assignments to parts of arrays.

use sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments, Ident,
    ObjectName, Subscript, Value,
};

/// Creates a call of a function by its exact name.
pub fn call(name: &str, args: Vec<FunctionArg>) -> Expr {
    Expr::Function(Function {
        name: ObjectName::from(vec![Ident::with_quote('"', name)]),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList {
            duplicate_treatment: None,
            args,
            clauses: Vec::new(),
        }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}

/// Creates an argument without a name.
pub fn unnamed(expr: Expr) -> FunctionArg {
    FunctionArg::Unnamed(FunctionArgExpr::Expr(expr))
}

/// Same as [`MAKE_ARRAY`], but the elements can be arrays of different lengths.
pub const MAKE_CELLS: &str = "$cells";

/// Name of the function that returns the values in all rows of an array.
pub const VALUES: &str = "$values";

/// Name of the function that returns an array or JSON with a changed element. Its arguments are the
/// old value, the new element and the subscripts.
pub const WITH_ELEMENT: &str = "$with_element";

/// Returns the new value of a column for `SET column[subscript]… = element`.
pub fn with_element(before: Expr, element: Expr, subscripts: Vec<Expr>) -> Expr {
    let args = [before, element].into_iter().chain(subscripts);
    call(WITH_ELEMENT, args.map(unnamed).collect())
}

/// Name of the function that returns an array with a changed slice. Its arguments are the old
/// value, the new values, a text with a character for each bound, and the bounds.
pub const WITH_SLICE: &str = "$with_slice";

/// The character for a bound that a slice leaves out, as `a[2:]` does.
pub const OMITTED: char = '-';

/// Does the same as [`with_element`], also for slices. If any subscript is a slice, a plain
/// subscript `n` means `1:n`, as in PostgreSQL.
pub fn with_part(before: Expr, new: Expr, subscripts: &[Subscript]) -> Expr {
    let single = subscripts.iter().map(|subscript| match subscript {
        Subscript::Index { index } => Some(index.clone()),
        Subscript::Slice { .. } => None,
    });
    if let Some(single) = single.collect() {
        return with_element(before, new, single);
    }
    let one = || Expr::Value(Value::Number("1".to_owned(), false).into());
    let bounds = subscripts.iter().flat_map(|subscript| match subscript {
        Subscript::Index { index } => [Some(one()), Some(index.clone())],
        Subscript::Slice {
            lower_bound,
            upper_bound,
            ..
        } => [lower_bound.clone(), upper_bound.clone()],
    });
    let bounds: Vec<Option<Expr>> = bounds.collect();
    let marks = bounds
        .iter()
        .map(|bound| if bound.is_some() { '+' } else { OMITTED });
    let marks = Expr::Value(Value::SingleQuotedString(marks.collect()).into());
    let bounds = bounds.into_iter().map(|bound| bound.unwrap_or_else(one));
    let args = [before, new, marks].into_iter().chain(bounds);
    call(WITH_SLICE, args.map(unnamed).collect())
}

/// Returns true for an expression that [`with_part`] has returned.
pub fn is_with_part(expr: &Expr) -> bool {
    let Expr::Function(function) = expr else {
        return false;
    };
    let name = function.name.0.last().and_then(|name| name.as_ident());
    name.is_some_and(|name| [WITH_ELEMENT, WITH_SLICE].contains(&name.value.as_str()))
}
