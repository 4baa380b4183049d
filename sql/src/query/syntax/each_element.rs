//! Implements ANY and ALL for conditions other than comparisons, as in `name ILIKE ANY (patterns)`
//! and `doc @> ANY (SELECT …)`. A subquery evaluates the condition for each element.

use datafusion::sql::sqlparser::ast::{
    CaseWhen, Expr, Ident, Query, SelectItem, SetExpr, TableFactor, Value,
    helpers::attached_token::AttachedToken,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;

/// Name of the column with the elements.
const ELEMENT: &str = "?element";

/// Returns the expression for whether a condition holds for any or for all `elements`, which is an
/// array or a subquery. `condition` returns the condition for one element.
pub fn quantified(
    elements: &Expr,
    is_all: bool,
    condition: impl FnOnce(Expr) -> Expr,
) -> Option<Expr> {
    let from = match elements {
        Expr::Nested(inner) => return quantified(inner, is_all, condition),
        Expr::Subquery(_) => "(SELECT 1)",
        _ => "unnest(NULL)",
    };
    let mut query = parse(&format!(
        "SELECT 1 FROM {from} AS \"?elements\" (\"{ELEMENT}\")"
    ))?;
    let SetExpr::Select(select) = &mut *query.body else {
        return None;
    };
    let element = Expr::Identifier(Ident::with_quote('"', ELEMENT));
    select.projection = vec![SelectItem::ExprWithAlias {
        expr: condition(element),
        alias: Ident::with_quote('"', "?holds"),
    }];
    match (&mut select.from.first_mut()?.relation, elements) {
        (TableFactor::Derived { subquery, .. }, Expr::Subquery(rows)) => subquery.clone_from(rows),
        (TableFactor::UNNEST { array_exprs, .. }, array) => *array_exprs = vec![array.clone()],
        _ => return None,
    }
    // ANY is `true IN (…)`, and ALL is `false NOT IN (…)`.
    let holds = Expr::InSubquery {
        expr: Box::new(Expr::Value(Value::Boolean(!is_all).into())),
        subquery: query,
        negated: is_all,
    };
    Some(match elements {
        Expr::Subquery(_) => Expr::Nested(Box::new(holds)),
        array => unless_null(array, holds),
    })
}

/// Returns `CASE WHEN array IS NOT NULL THEN result END`.
fn unless_null(array: &Expr, result: Expr) -> Expr {
    let condition = Expr::IsNotNull(Box::new(Expr::Nested(Box::new(array.clone()))));
    Expr::Case {
        case_token: AttachedToken::empty(),
        end_token: AttachedToken::empty(),
        operand: None,
        conditions: vec![CaseWhen { condition, result }],
        else_result: None,
    }
}

fn parse(query: &str) -> Option<Box<Query>> {
    let parser = Parser::new(&PostgreSqlDialect {}).try_with_sql(query);
    parser.and_then(|mut parser| parser.parse_query()).ok()
}
