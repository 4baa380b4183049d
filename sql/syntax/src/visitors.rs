//! Visits the syntax trees of sqlparser. These functions replace those of sqlparser with the same
//! names, which `clippy.toml` forbids.
//!
//! sqlparser's functions are generic. The compiler therefore generates code for all types of the
//! syntax tree again for each type of visitor and each closure. Without this module, there were 63
//! such copies with 70,000 functions in total. They were 19 of the 27 MB of machine code in this
//! crate, and took most of the time to compile it. With this module, there is one copy that reads
//! trees and one that changes them, because sqlparser always gets a [`Forward`] to a `dyn Visitor`
//! or a `dyn VisitorMut`.

use std::fmt::{self, Display, Write};
use std::ops::ControlFlow;

use sqlparser::ast::{
    Expr, Function, FunctionArguments, GroupByExpr, Ident, ObjectName, OrderBy, OrderByExpr, Query,
    Select, Statement, TableFactor, ValueWithSpan, Visit, VisitMut, Visitor, VisitorMut,
};

/// Returns true if the expression contains a subquery.
pub fn has_subquery(expr: &Expr) -> bool {
    let found = visit_expressions(expr, |expr| match expr {
        Expr::Subquery(_)
        | Expr::Exists { .. }
        | Expr::InSubquery { .. }
        // ARRAY(SELECT …)
        | Expr::Function(Function {
            args: FunctionArguments::Subquery(_),
            ..
        }) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Returns true if an expression names a column.
pub fn names_column(part: &impl Visit) -> bool {
    let found = visit_expressions(part, |expr| match expr {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) | Expr::CompoundFieldAccess { .. } => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

/// Returns true if a part of a statement contains a query with FOR UPDATE or FOR SHARE.
pub fn has_locks(node: &impl Visit) -> bool {
    struct Search;
    impl Visitor for Search {
        type Break = ();

        fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<()> {
            match query.locks.is_empty() {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        }
    }
    visit(node, &mut Search).is_break()
}

/// Converts the result of a visitor's method, so that an error ends the visit.
pub fn flow<E>(result: Result<(), E>) -> ControlFlow<E> {
    result.map_or_else(ControlFlow::Break, ControlFlow::Continue)
}

/// Calls the methods of a visitor for all parts of a syntax tree, until one returns `Break`.
#[expect(
    clippy::disallowed_methods,
    reason = "the type of the visitor is always the same"
)]
pub fn visit<V: Visitor>(tree: &impl Visit, visitor: &mut V) -> ControlFlow<V::Break> {
    let mut inner = Forward::<V, V::Break>::to(visitor);
    let shared: &mut dyn Visitor<Break = ()> = &mut inner;
    let _: ControlFlow<()> = Visit::visit(tree, &mut Forward::<_, ()>::to(shared));
    inner.result()
}

/// Does the same as [`visit`] for a visitor that changes the tree.
#[expect(
    clippy::disallowed_methods,
    reason = "the type of the visitor is always the same"
)]
pub fn visit_mut<V: VisitorMut>(
    tree: &mut impl VisitMut,
    visitor: &mut V,
) -> ControlFlow<V::Break> {
    let mut inner = Forward::<V, V::Break>::to(visitor);
    let shared: &mut dyn VisitorMut<Break = ()> = &mut inner;
    let _: ControlFlow<()> = VisitMut::visit(tree, &mut Forward::<_, ()>::to(shared));
    inner.result()
}

/// Calls a function for all expressions in a syntax tree, until it returns `Break`. An expression
/// comes before its operands.
pub fn visit_expressions<B>(
    tree: &impl Visit,
    function: impl FnMut(&Expr) -> ControlFlow<B>,
) -> ControlFlow<B> {
    visit(tree, &mut Expressions(function))
}

/// Does the same as [`visit_expressions`] for a function that may change the expressions, but an
/// expression comes after its operands.
pub fn visit_expressions_mut<B>(
    tree: &mut impl VisitMut,
    function: impl FnMut(&mut Expr) -> ControlFlow<B>,
) -> ControlFlow<B> {
    visit_mut(tree, &mut Expressions(function))
}

/// Returns the length of a part of a statement as text, in bytes. It includes long literals, which
/// are single expressions.
pub fn text_length(part: &impl Display) -> usize {
    let mut length = Length(0);
    match write!(length, "{part}") {
        Ok(()) => length.0,
        Err(fmt::Error) => usize::MAX,
    }
}

/// Counts the bytes that are written to it.
struct Length(usize);

impl Write for Length {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0 += text.len();
        Ok(())
    }
}

/// Calls a function for expressions.
struct Expressions<F>(F);

impl<B, F: FnMut(&Expr) -> ControlFlow<B>> Visitor for Expressions<F> {
    type Break = B;

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<B> {
        self.0(expr)
    }
}

impl<B, F: FnMut(&mut Expr) -> ControlFlow<B>> VisitorMut for Expressions<F> {
    type Break = B;

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<B> {
        self.0(expr)
    }
}

/// A visitor that forwards all calls to another visitor. It always breaks without a value, and
/// stores the value of the other visitor: with another type of `Break`, the compiler would generate
/// one more copy of sqlparser's functions.
struct Forward<'a, V: ?Sized, B> {
    visitor: &'a mut V,
    /// The value with which the other visitor has stopped.
    stopped: Option<B>,
}

impl<'a, V: ?Sized, B> Forward<'a, V, B> {
    fn to(visitor: &'a mut V) -> Self {
        let stopped = None;
        Forward { visitor, stopped }
    }

    fn call(&mut self, method: impl FnOnce(&mut V) -> ControlFlow<B>) -> ControlFlow<()> {
        method(self.visitor).map_break(|value| self.stopped = Some(value))
    }

    fn result(self) -> ControlFlow<B> {
        match self.stopped {
            Some(value) => ControlFlow::Break(value),
            None => ControlFlow::Continue(()),
        }
    }
}

/// Defines the methods of [`Visitor`], or with `[mut]` those of [`VisitorMut`].
macro_rules! forward {
    ($mutability:tt) => {
        forward!($mutability pre_visit_query post_visit_query Query);
        forward!($mutability pre_visit_select post_visit_select Select);
        forward!($mutability pre_visit_relation post_visit_relation ObjectName);
        forward!($mutability pre_visit_table_factor post_visit_table_factor TableFactor);
        forward!($mutability pre_visit_expr post_visit_expr Expr);
        forward!($mutability pre_visit_statement post_visit_statement Statement);
        forward!($mutability pre_visit_value post_visit_value ValueWithSpan);
        forward!($mutability pre_visit_ident post_visit_ident Ident);
        forward!($mutability pre_visit_order_by post_visit_order_by OrderBy);
        forward!($mutability pre_visit_order_by_expr post_visit_order_by_expr OrderByExpr);
        forward!($mutability pre_visit_group_by post_visit_group_by GroupByExpr);
    };
    ([$($mutable:tt)?] $before:ident $after:ident $type:ident) => {
        fn $before(&mut self, part: &$($mutable)? $type) -> ControlFlow<()> {
            self.call(|visitor| visitor.$before(part))
        }

        fn $after(&mut self, part: &$($mutable)? $type) -> ControlFlow<()> {
            self.call(|visitor| visitor.$after(part))
        }
    };
}

// The lint reports methods that a new version of sqlparser adds. If one were missing here, no
// visitor would receive its calls.
#[warn(clippy::missing_trait_methods)]
impl<V: Visitor + ?Sized> Visitor for Forward<'_, V, V::Break> {
    type Break = ();

    forward!([]);
}

#[warn(clippy::missing_trait_methods)]
impl<V: VisitorMut + ?Sized> VisitorMut for Forward<'_, V, V::Break> {
    type Break = ();

    forward!([mut]);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse;

    /// Records the methods that are called, and breaks at the literal 0.
    #[derive(Default)]
    struct Recorder(Vec<String>);

    impl Visitor for Recorder {
        type Break = &'static str;

        fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<&'static str> {
            self.0.push(format!("before {expr}"));
            ControlFlow::Continue(())
        }

        fn post_visit_expr(&mut self, expr: &Expr) -> ControlFlow<&'static str> {
            self.0.push(format!("after {expr}"));
            ControlFlow::Continue(())
        }

        fn pre_visit_value(&mut self, value: &ValueWithSpan) -> ControlFlow<&'static str> {
            match value.to_string().as_str() {
                "0" => ControlFlow::Break("zero"),
                _ => ControlFlow::Continue(()),
            }
        }
    }

    #[test]
    fn a_visitor_sees_all_parts_until_it_breaks() {
        let mut recorder = Recorder::default();
        let visited = visit(&parse::expression("a + 1").unwrap(), &mut recorder);
        assert_eq!(visited, ControlFlow::Continue(()));
        let all = [
            "before a + 1",
            "before a",
            "after a",
            "before 1",
            "after 1",
            "after a + 1",
        ];
        assert_eq!(recorder.0, all);

        let mut recorder = Recorder::default();
        let visited = visit(&parse::expression("0 + a").unwrap(), &mut recorder);
        assert_eq!(visited, ControlFlow::Break("zero"));
        assert_eq!(recorder.0, ["before 0 + a", "before 0"]);
    }

    #[test]
    fn a_function_changes_expressions_until_it_breaks() {
        let mut expr = parse::expression("a + b * c").unwrap();
        let visited = visit_expressions_mut(&mut expr, |expr| match expr {
            Expr::Identifier(ident) if ident.value == "c" => ControlFlow::Break(ident.clone()),
            Expr::Identifier(ident) => {
                ident.value.push('2');
                ControlFlow::Continue(())
            }
            _ => ControlFlow::Continue(()),
        });
        assert_eq!(visited, ControlFlow::Break(Ident::new("c")));
        assert_eq!(expr.to_string(), "a2 + b2 * c");
    }
}
