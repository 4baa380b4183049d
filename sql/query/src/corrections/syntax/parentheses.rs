//! Merges `(SELECT …) ORDER BY …` into one query, as PostgreSQL does. The parentheses have no
//! effect there: ORDER BY can use the tables in FROM, and comes before a LIMIT in the parentheses.
//! DataFusion would take the inner query for a subquery.

use sqlparser::ast::{LimitClause, Query, SetExpr};

use super::row_limit::limit_and_offset;

/// Merges an ORDER BY or OFFSET after the parentheses into the query. Does nothing if both have the
/// same clause, or if one has WITH TIES or FOR UPDATE.
pub fn merge(query: &mut Query) {
    while let SetExpr::Query(inner) = &*query.body {
        let (limit, offset) = limit_and_offset(query);
        let (inner_limit, inner_offset) = limit_and_offset(inner);
        let is_repeated = (query.with.is_some() && inner.with.is_some())
            || (query.order_by.is_some() && inner.order_by.is_some())
            || (limit.is_some() && inner_limit.is_some())
            || (offset.is_some() && inner_offset.is_some());
        let has_effect = query.order_by.is_some() || offset.is_some();
        let has_others = |query: &Query| query.fetch.is_some() || !query.locks.is_empty();
        if is_repeated || !has_effect || has_others(query) || has_others(inner) {
            return;
        }
        let (limit, offset) = (limit.or(inner_limit), offset.or(inner_offset));
        let has_limits = limit.is_some() || offset.is_some();
        let limit_clause = has_limits.then(|| LimitClause::LimitOffset {
            limit: limit.cloned(),
            offset: offset.cloned(),
            limit_by: Vec::new(),
        });
        let inner = Query::clone(inner);
        *query = Query {
            with: query.with.take().or(inner.with),
            order_by: query.order_by.take().or(inner.order_by),
            limit_clause,
            ..inner
        };
    }
}
