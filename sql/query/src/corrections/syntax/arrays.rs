//! Marks expressions with arrays that DataFusion would plan differently than PostgreSQL:
//! - UNNEST returns the values in all rows of an array. DataFusion returns the rows.
//! - A cast keeps the dimensions of an array, and the type that it names does not determine them.
//! - In `(a[2:3])[1]`, the second subscript refers to the slice. In `a[2:3][1]`, both refer to `a`.
//! - The bounds of a slice are optional, as in `a[2:]`.
//!
//! [`crate::corrections::rewrite`] replaces the calls that this module adds.

use std::ops::ControlFlow;

use sql_functions::values::array_text;
use sql_syntax::visitors::visit_mut;
use sqlparser::ast::{
    AccessExpr, ArrayElemTypeDef, CastKind, DataType, Expr, FunctionArg, FunctionArgExpr,
    FunctionArguments, Subscript, TableFactor, TableFunctionArgs, Value, VisitMut, VisitorMut,
};
use types::limits::ARRAY_DIMENSIONS_MAX;

use super::cast_names::{NAMED_CAST, named};
use super::set_functions::{call, is_unnest, unnamed};
pub use sql_syntax::calls::{VALUES, WITH_ELEMENT, WITH_SLICE};

/// Name of the function whose argument is a cast to an array.
pub const ARRAY_CAST: &str = "$array_cast";
/// Name of the function whose argument is a cast to an array in VALUES. Its result has the same
/// metadata for all operands of the cast, which DataFusion requires there.
pub const CELL_CAST: &str = "$cell_cast";
/// Marks all such expressions in `sql`.
pub fn mark(sql: &mut impl VisitMut) {
    let _: ControlFlow<()> = visit_mut(sql, &mut Marker);
}

struct Marker;

impl VisitorMut for Marker {
    type Break = ();

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        match factor {
            TableFactor::UNNEST { array_exprs, .. } => {
                for array in array_exprs {
                    *array = values(array.clone());
                }
            }
            TableFactor::Table {
                name,
                args: Some(TableFunctionArgs { args, .. }),
                ..
            }
            | TableFactor::Function { name, args, .. }
                if is_unnest(name) =>
            {
                take_values(args);
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::Function(function) if is_unnest(&function.name) => {
                if let FunctionArguments::List(list) = &mut function.args {
                    take_values(&mut list.args);
                }
            }
            Expr::CompoundFieldAccess { root, access_chain } => {
                if is_nested_access(root) {
                    wrap(root, NAMED_CAST);
                }
                access_chain.iter_mut().for_each(add_bounds);
            }
            Expr::Cast {
                expr: operand,
                data_type,
                ..
            } => {
                let Some((item, declared)) = array_type(data_type) else {
                    return ControlFlow::Continue(());
                };
                type_texts(operand, &item);
                let literal = match &**operand {
                    Expr::Value(literal) => Some(&literal.value),
                    _ => None,
                };
                let given = match literal {
                    Some(Value::SingleQuotedString(text)) => array_text::count_dimensions(text),
                    _ => None,
                };
                // The conversion reports a literal with too many dimensions.
                let given = given.filter(|given| *given <= ARRAY_DIMENSIONS_MAX);
                let is_literal = literal.is_some();
                *data_type = array_of(item, given.unwrap_or(declared));
                if !is_literal {
                    wrap(expr, ARRAY_CAST);
                }
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// Casts the string literals in `ARRAY[1, 'NaN']::FLOAT8[]` to the type of the elements, as
/// PostgreSQL does. Otherwise they would get the type of the numbers next to them, and `'today'`
/// would not be known as a time.
fn type_texts(array: &mut Expr, item: &DataType) {
    let Expr::Array(array) = array else {
        return;
    };
    let is_number = |element: &Expr| match element {
        Expr::Value(literal) => matches!(literal.value, Value::Number(..)),
        _ => false,
    };
    if !matches!(item, DataType::Date | DataType::Timestamp(..))
        && !array.elem.iter().any(is_number)
    {
        return;
    }
    for element in &mut array.elem {
        if let Expr::Value(literal) = &*element
            && matches!(&literal.value, Value::SingleQuotedString(text) if !text.starts_with('{'))
        {
            *element = Expr::Cast {
                kind: CastKind::Cast,
                expr: Box::new(element.clone()),
                data_type: item.clone(),
                format: None,
            };
        }
    }
}

/// Replaces an expression with a call that has it as the only argument.
pub fn wrap(expr: &mut Expr, name: &str) {
    let inner = std::mem::replace(expr, Expr::Value(Value::Null.into()));
    *expr = call(name, vec![unnamed(inner)]);
}

/// Wraps the arguments of UNNEST in calls of [`VALUES`].
fn take_values(arrays: &mut [FunctionArg]) {
    for array in arrays {
        *array = match &*array {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(array)) => unnamed(values(array.clone())),
            other => unnamed(call(VALUES, vec![other.clone()])),
        };
    }
}

/// Returns a call of [`VALUES`] for an array. A cast keeps the name of its type, so that
/// `'{1}'::int[]` and `'{1}'::text[]` stay different arrays.
fn values(array: Expr) -> Expr {
    call(VALUES, vec![unnamed(named(array))])
}

/// Adds the missing bounds of a slice, as in `a[2:]`. DataFusion requires both.
fn add_bounds(access: &mut AccessExpr) {
    if let AccessExpr::Subscript(Subscript::Slice {
        lower_bound,
        upper_bound,
        stride: None,
    }) = access
    {
        let number = |at: i32| Expr::Value(Value::Number(at.to_string(), false).into());
        lower_bound.get_or_insert_with(|| number(1));
        upper_bound.get_or_insert_with(|| number(i32::MAX));
    }
}

/// Returns true for subscripts in parentheses.
fn is_nested_access(root: &Expr) -> bool {
    match root {
        Expr::Nested(inner) => {
            matches!(**inner, Expr::CompoundFieldAccess { .. }) || is_nested_access(inner)
        }
        _ => false,
    }
}

/// Returns the type of the values in an array, and the number of dimensions that the type names.
/// Returns `None` for other types.
fn array_type(of: &DataType) -> Option<(DataType, usize)> {
    let (mut item, mut dimensions) = (of, 0);
    while let DataType::Array(ArrayElemTypeDef::SquareBracket(inner, _)) = item {
        item = inner;
        dimensions += 1;
    }
    (dimensions > 0).then(|| (item.clone(), dimensions))
}

/// Returns the type of arrays. As in PostgreSQL, a length as in `INT[3]` has no effect.
pub fn array_of(item: DataType, dimensions: usize) -> DataType {
    (0..dimensions).fold(item, |item, _| {
        DataType::Array(ArrayElemTypeDef::SquareBracket(Box::new(item), None))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::fixture::query;

    #[test]
    fn calls_mark_arrays_whose_dimensions_are_unknown() {
        for (sql, expected) in [
            (
                "SELECT unnest(a), (a[2:3])[1], a[2:3][1] FROM unnest(b, '{1}'::INT[])",
                "SELECT unnest(\"$values\"(a)), \"$cast\"((a[2:3]))[1], a[2:3][1] \
                 FROM unnest(\"$values\"(b), \"$values\"(\"$cast\"('{1}'::INT[], 'INT[]')))",
            ),
            ("SELECT a[:2], a[2:]", "SELECT a[1:2], a[2:2147483647]"),
            (
                "SELECT '{{1}}'::INT[], '{1}'::INT[][3], NULL::INT[], a::INT[], a::INT",
                "SELECT '{{1}}'::INT[][], '{1}'::INT[], NULL::INT[], \"$array_cast\"(a::INT[]), \
                 a::INT",
            ),
        ] {
            let mut marked = query(sql);
            mark(&mut marked);
            assert_eq!(marked.to_string(), query(expected).to_string());
        }
    }
}
