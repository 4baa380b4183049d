//! Rewrites syntax that is rare except in the queries that PostgreSQL's clients send to the
//! catalog:
//! - names with the schema `pg_catalog`, as in `pg_catalog.lower(x)`, `x::pg_catalog.text` and
//!   `x OPERATOR(pg_catalog.~) y`
//! - collations that have no effect
//! - casts to object ids, such as `'t'::regclass`
//! - `ARRAY(SELECT …)`
//! - the column `tableoid`, and `typname[0]`, which `pg_dump` uses
//! - asyncpg's query for the base type of a domain, see [`base_type`]
//! - `_pg_expandarray`, which returns the elements of an array with their positions.
//!
//! [`super::empty_tables`] first removes queries of tables that never have rows.

use std::ops::ControlFlow;

use sql_functions::postgres::{OR_EMPTY, POSITIONS};
use sql_functions::values;
use sql_syntax::names;
use sql_syntax::visitors::visit_mut;
use sqlparser::ast::{
    AccessExpr, Array, ArrayElemTypeDef, BinaryOperator, CastKind, DataType, Expr, Function,
    FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArguments, GroupByExpr, Ident,
    ObjectName, ObjectNamePart, OrderByExpr, OrderByKind, Query, Select, SelectItem, SetExpr,
    TableFactor, Value, VisitMut, VisitorMut,
};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;
use types::value::{DataType as CellType, Value as Cell};

use super::empty_tables;
use super::ordered_sets::cast;
use super::set_functions::{call, unnamed};
use crate::pg_catalog::{INFORMATION_SCHEMA, PG_CATALOG, definitions};

/// The function that returns the elements of an array with their positions, as a record of `x` and
/// `n`.
const EXPAND_ARRAY: &str = "_pg_expandarray";

/// Rewrites everything in `sql`.
pub fn translate(sql: &mut impl VisitMut) {
    let mut translator = Translator { has_records: false };
    let _: ControlFlow<()> = visit_mut(sql, &mut translator);
}

struct Translator {
    /// True after a call of [`EXPAND_ARRAY`]. In `(keys).x`, the column `keys` then contains the
    /// element itself instead of a record.
    has_records: bool,
}

impl VisitorMut for Translator {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        empty_tables::simplify(query);
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        table_oids(select);
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table {
            name,
            args: Some(_),
            ..
        }
        | TableFactor::Function { name, .. } = factor
        {
            remove_schema(name);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let value = self.field(expr).or_else(|| base_type(expr));
        if let Some(value) = value
            .or_else(|| first_letter(expr))
            .or_else(|| object_ids(expr))
        {
            *expr = value;
        }
        cast_through_oid(expr);
        cast_listed_names(expr);
        if let Expr::Function(function) = expr {
            remove_schema(&mut function.name);
            keep_sequence_name(function);
            if let FunctionArguments::Subquery(query) = &function.args
                && function_name(function).as_deref() == Some("array")
                && let Some(array) = array(query)
            {
                *expr = array;
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::BinaryOp {
                op: op @ BinaryOperator::PGCustomBinaryOperator(_),
                ..
            } => {
                if let Some(plain) = operator(op) {
                    *op = plain;
                }
            }
            Expr::Collate {
                expr: inner,
                collation,
            } if names::has_no_effect(collation) => *expr = Expr::clone(inner),
            // Drop the cast, because such a literal already has the type UNKNOWN.
            Expr::Cast {
                expr: inner,
                data_type: DataType::Custom(name, _),
                ..
            } if is_untyped(inner) && custom_name(name).as_deref() == Some("unknown") => {
                *expr = Expr::clone(inner);
            }
            Expr::Cast {
                expr: inner,
                data_type,
                ..
            } => match object_id_type(data_type) {
                Some(function) => {
                    let value = Expr::clone(inner);
                    *expr = call(&format!("${function}"), vec![unnamed(value)]);
                }
                None => {
                    if let Some(plain) = plain_type(data_type) {
                        *data_type = plain;
                    }
                }
            },
            Expr::Function(function) if is_expand_array(function) => {
                self.has_records = true;
                function.name = ObjectName::from(vec![Ident::new("unnest")]);
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

/// Returns `t.typbasetype` for the subquery `(WITH RECURSIVE typebases … WHERE t2.oid = t.oid …)`,
/// with which asyncpg finds the base type of the domain `t`. The recursion is only needed for
/// domains over other domains, which Duet does not have. Returns `None` for other expressions.
fn base_type(expr: &Expr) -> Option<Expr> {
    let Expr::Subquery(query) = expr else {
        return None;
    };
    let [bases] = query.with.as_ref()?.cte_tables.as_slice() else {
        return None;
    };
    if bases.alias.name.value != "typebases" {
        return None;
    }
    let SetExpr::SetOperation { left, .. } = &*bases.query.body else {
        return None;
    };
    let SetExpr::Select(first) = &**left else {
        return None;
    };
    let reads_types = first.from.iter().any(|from| match &from.relation {
        TableFactor::Table { name, .. } => name.to_string().ends_with("pg_type"),
        _ => false,
    });
    let Some(Expr::BinaryOp { right, .. }) = first.selection.as_ref().filter(|_| reads_types)
    else {
        return None;
    };
    match &**right {
        Expr::CompoundIdentifier(parts) => {
            let [domain, _] = parts.as_slice() else {
                return None;
            };
            let parts = vec![domain.clone(), Ident::new("typbasetype")];
            Some(Expr::CompoundIdentifier(parts))
        }
        _ => None,
    }
}

/// Replaces `tableoid` in the list of a SELECT with the object id of its table of the catalog.
fn table_oids(select: &mut Select) {
    for item in &mut select.projection {
        let (expr, alias) = match &*item {
            SelectItem::UnnamedExpr(expr) => (expr, None),
            SelectItem::ExprWithAlias { expr, alias } => (expr, Some(alias)),
            _ => continue,
        };
        let (table, column) = match expr {
            Expr::Identifier(column) => (None, column),
            Expr::CompoundIdentifier(parts) if parts.len() == 2 => (Some(&parts[0]), &parts[1]),
            _ => continue,
        };
        if column.value != "tableoid" {
            continue;
        }
        let mut factors = select.from.iter().flat_map(|from| {
            let joined = from.joins.iter().map(|join| &join.relation);
            std::iter::once(&from.relation).chain(joined)
        });
        let oid = factors.find_map(|factor| {
            let TableFactor::Table { name, alias, .. } = factor else {
                return None;
            };
            let name = custom_name(name)?;
            let called = alias
                .as_ref()
                .map_or(name.clone(), |alias| names::fold(&alias.name));
            let found = definitions::find(PG_CATALOG, &name)?;
            table
                .is_none_or(|table| names::fold(table) == called)
                .then_some(found.oid)
        });
        if let Some(oid) = oid {
            let oid = Expr::Value(Value::Number(oid.to_string(), false).into());
            *item = SelectItem::ExprWithAlias {
                expr: cast(
                    oid,
                    DataType::Custom(vec![Ident::new("oid")].into(), Vec::new()),
                ),
                alias: alias.unwrap_or(column).clone(),
            };
        }
    }
}

/// Returns `left(typname, 1)` for `typname[0]`. In PostgreSQL, a name is an array of letters.
fn first_letter(expr: &Expr) -> Option<Expr> {
    let Expr::CompoundFieldAccess { root, access_chain } = expr else {
        return None;
    };
    let is_name = matches!(&**root, Expr::Identifier(name) if name.value == "typname");
    let [index] = access_chain.as_slice() else {
        return None;
    };
    (is_name && index.to_string() == "[0]").then(|| {
        let one = Expr::Value(Value::Number("1".into(), false).into());
        call("left", vec![unnamed(Expr::clone(root)), unnamed(one)])
    })
}

/// Returns `ARRAY['a'::regtype, 'b'::regtype]` for `'{a,b}'::regtype[]` and for
/// `ARRAY['a', 'b']::regtype[]`, and the same for the other types of object ids.
fn object_ids(expr: &Expr) -> Option<Expr> {
    let Expr::Cast {
        expr: list,
        data_type: DataType::Array(ArrayElemTypeDef::SquareBracket(of, _)),
        ..
    } = expr
    else {
        return None;
    };
    object_id_type(of)?;
    let names = match &**list {
        Expr::Array(array) => array.elem.clone(),
        Expr::Value(literal) => {
            let text = Cell::Text(literal.value.clone().into_string()?);
            let texts = CellType::Array(CellType::Text.try_into().ok()?);
            let Ok(Cell::Array(names)) = values::cast(text, texts) else {
                return None;
            };
            let literals = names.into_iter().map(|name| match name {
                Cell::Text(name) => Value::SingleQuotedString(name),
                _ => Value::Null,
            });
            literals.map(|name| Expr::Value(name.into())).collect()
        }
        _ => return None,
    };
    let elem = names
        .into_iter()
        .map(|name| cast(name, DataType::clone(of)));
    Some(Expr::Array(Array {
        elem: elem.collect(),
        named: true,
    }))
}

impl Translator {
    /// Returns the expression for a field of [`EXPAND_ARRAY`]'s records, such as `(keys).x`.
    fn field(&self, expr: &Expr) -> Option<Expr> {
        let Expr::CompoundFieldAccess { root, access_chain } = expr else {
            return None;
        };
        let [AccessExpr::Dot(Expr::Identifier(field))] = access_chain.as_slice() else {
            return None;
        };
        let mut root = &**root;
        while let Expr::Nested(inner) = root {
            root = inner;
        }
        match (names::fold(field).as_str(), root) {
            ("x", Expr::Identifier(_) | Expr::CompoundIdentifier(_)) if self.has_records => {
                Some(root.clone())
            }
            ("x", Expr::Function(function)) if is_expand_array(function) => Some(root.clone()),
            ("n", Expr::Function(function)) if is_expand_array(function) => {
                let FunctionArguments::List(list) = &function.args else {
                    return None;
                };
                let positions = call(POSITIONS, list.args.clone());
                Some(call("unnest", vec![unnamed(positions)]))
            }
            // A column of a table, as in `(t).id`.
            (_, Expr::Identifier(table)) => {
                let parts = vec![table.clone(), field.clone()];
                Some(Expr::CompoundIdentifier(parts))
            }
            _ => None,
        }
    }
}

/// Removes the schema before the name of a function.
fn remove_schema(name: &mut ObjectName) {
    let schema = name.0.first().and_then(ObjectNamePart::as_ident);
    let schema = schema.map(names::fold);
    let is_ours = matches!(schema.as_deref(), Some(PG_CATALOG | INFORMATION_SCHEMA));
    if name.0.len() == 2 && is_ours {
        name.0.remove(0);
    }
}

fn function_name(function: &Function) -> Option<String> {
    let name = function.name.0.last()?.as_ident()?;
    Some(names::fold(name))
}

fn is_expand_array(function: &Function) -> bool {
    function_name(function).as_deref() == Some(EXPAND_ARRAY)
}

/// Removes the cast in `nextval('s'::regclass)`, because the function takes the name of the
/// sequence.
fn keep_sequence_name(function: &mut Function) {
    let name = function_name(function);
    if !matches!(name.as_deref(), Some("nextval" | "setval" | "currval")) {
        return;
    }
    if let FunctionArguments::List(list) = &mut function.args
        && let Some(FunctionArg::Unnamed(FunctionArgExpr::Expr(sequence))) = list.args.first_mut()
        && let Expr::Cast {
            expr, data_type, ..
        } = sequence
        && object_id_type(data_type) == Some("regclass")
    {
        *sequence = Expr::clone(expr);
    }
}

/// Returns the plain operator for `OPERATOR(pg_catalog.~)`.
fn operator(op: &BinaryOperator) -> Option<BinaryOperator> {
    let BinaryOperator::PGCustomBinaryOperator(parts) = op else {
        return None;
    };
    let symbol = match parts.as_slice() {
        [symbol] => symbol,
        [schema, symbol] if schema.eq_ignore_ascii_case(PG_CATALOG) => symbol,
        _ => return None,
    };
    Some(match symbol.as_str() {
        "~" => BinaryOperator::PGRegexMatch,
        "~*" => BinaryOperator::PGRegexIMatch,
        "!~" => BinaryOperator::PGRegexNotMatch,
        "!~*" => BinaryOperator::PGRegexNotIMatch,
        "~~" => BinaryOperator::PGLikeMatch,
        "!~~" => BinaryOperator::PGNotLikeMatch,
        "=" => BinaryOperator::Eq,
        "<>" => BinaryOperator::NotEq,
        "<" => BinaryOperator::Lt,
        "<=" => BinaryOperator::LtEq,
        ">" => BinaryOperator::Gt,
        ">=" => BinaryOperator::GtEq,
        "||" => BinaryOperator::StringConcat,
        "+" => BinaryOperator::Plus,
        "-" => BinaryOperator::Minus,
        _ => return None,
    })
}

// ---- Types ------------------------------------------------------------------------------------

/// Returns the name of a type whose values are object ids that PostgreSQL shows as names.
fn object_id_type(data_type: &DataType) -> Option<&'static str> {
    let name = match data_type {
        DataType::Regclass => return Some("regclass"),
        DataType::Custom(name, _) => custom_name(name)?,
        _ => return None,
    };
    [
        "regclass",
        "regnamespace",
        "regproc",
        "regprocedure",
        "regrole",
        "regtype",
    ]
    .into_iter()
    .find(|known| *known == name)
}

/// Rewrites `'t'::regclass::int` as `'t'::regclass::oid::int`. Otherwise the integer would still be
/// marked as a `regclass`, and results would show the name of the table.
fn cast_through_oid(expr: &mut Expr) {
    use DataType::{BigInt, Int, Int4, Int8, Integer};
    if let Expr::Cast {
        expr: id,
        data_type: Int(_) | Int4(_) | Integer(_) | BigInt(_) | Int8(_),
        ..
    } = expr
    {
        let mut cast = &**id;
        while let Expr::Nested(inner) = cast {
            cast = inner;
        }
        let mut as_oid = match cast {
            Expr::Cast { data_type, .. } if object_id_type(data_type).is_some() => cast.clone(),
            _ => return,
        };
        if let Expr::Cast {
            expr, data_type, ..
        } = &mut as_oid
        {
            std::mem::swap(expr, id);
            *data_type = DataType::Custom(vec![Ident::new("oid")].into(), Vec::new());
        }
        **id = as_oid;
    }
}

/// Casts the names in `oid::regclass IN ('a', 'b')` to the type on the left.
fn cast_listed_names(expr: &mut Expr) {
    if let Expr::InList { expr: id, list, .. } = expr
        && let Expr::Cast { data_type, .. } = &**id
        && object_id_type(data_type).is_some()
    {
        for name in list.iter_mut().filter(|name| is_untyped(name)) {
            *name = cast(name.clone(), data_type.clone());
        }
    }
}

/// Returns true for string literals and NULL.
fn is_untyped(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(literal)
        if matches!(literal.value, Value::SingleQuotedString(_) | Value::Null))
}

/// Returns the name of a type without `pg_catalog`.
fn custom_name(name: &ObjectName) -> Option<String> {
    match name.0.as_slice() {
        [name] => Some(names::fold(name.as_ident()?)),
        [schema, name] if names::fold(schema.as_ident()?) == PG_CATALOG => {
            Some(names::fold(name.as_ident()?))
        }
        _ => None,
    }
}

/// Returns the type without its schema, such as `int4` for `pg_catalog.int4`. It can also be the
/// type of an array's elements. Returns None for a type without a schema.
fn plain_type(data_type: &DataType) -> Option<DataType> {
    match data_type {
        DataType::Custom(name, arguments) if name.0.len() == 2 => {
            let plain = name.0.last()?.as_ident()?;
            if arguments.is_empty() && custom_name(name).is_some() {
                let parser = Parser::new(&PostgreSqlDialect {});
                let parser = parser.try_with_sql(&plain.to_string());
                // The planner reports a name that is not a type.
                return parser.and_then(|mut parser| parser.parse_data_type()).ok();
            }
            None
        }
        DataType::Array(ArrayElemTypeDef::SquareBracket(item, length)) => {
            let item = Box::new(plain_type(item)?);
            let of = ArrayElemTypeDef::SquareBracket(item, *length);
            Some(DataType::Array(of))
        }
        _ => None,
    }
}

// ---- Arrays of rows ---------------------------------------------------------------------------

/// Returns an expression for `ARRAY(query)`.
fn array(query: &Query) -> Option<Expr> {
    if empty_tables::is_empty(query) {
        let item = Box::new(DataType::Text);
        return Some(Expr::Cast {
            kind: CastKind::Cast,
            expr: Box::new(Expr::Value(Value::SingleQuotedString("{}".into()).into())),
            data_type: DataType::Array(ArrayElemTypeDef::SquareBracket(item, None)),
            format: None,
        });
    }
    let rows = match plain_rows(query) {
        Some(rows) => rows,
        None => any_rows(query)?,
    };
    let list = Expr::Subquery(Box::new(rows));
    Some(call(OR_EMPTY, vec![unnamed(list)]))
}

/// Aggregates the rows of `SELECT x FROM … ORDER BY …` in their order.
fn plain_rows(query: &Query) -> Option<Query> {
    let mut rows = query.clone();
    let SetExpr::Select(select) = &mut *rows.body else {
        return None;
    };
    let is_grouped = !matches!(&select.group_by, GroupByExpr::Expressions(by, _) if by.is_empty());
    // Without FROM, the value can only have columns of outer queries. An aggregate of them would
    // belong to the outer query.
    let is_plain = !select.from.is_empty()
        && rows.with.is_none()
        && rows.limit_clause.is_none()
        && rows.fetch.is_none()
        && select.distinct.is_none()
        && !is_grouped
        && !empty_tables::aggregates(&select.projection);
    let [item] = select.projection.as_mut_slice() else {
        return None;
    };
    let (value, name) = match item {
        SelectItem::UnnamedExpr(value) => (value.clone(), None),
        SelectItem::ExprWithAlias { expr, alias } => (expr.clone(), Some(names::fold(alias))),
        _ => return None,
    };
    // The rows of a set-returning function must exist before they can be aggregated, so leave such
    // a query to [`any_rows`].
    let returns_rows = matches!(&value, Expr::Function(function)
        if matches!(function_name(function).as_deref(), Some("unnest" | "generate_series")));
    if !is_plain || returns_rows {
        return None;
    }
    let mut keys = match rows.order_by.take().map(|order| order.kind) {
        None => Vec::new(),
        Some(OrderByKind::Expressions(keys)) => keys,
        Some(OrderByKind::All(_)) => return None,
    };
    for key in &mut keys {
        let is_value = match &key.expr {
            // A number in ORDER BY is the position of the only column.
            Expr::Value(literal) => matches!(literal.value, Value::Number(..)),
            Expr::Identifier(ident) => name.as_ref() == Some(&names::fold(ident)),
            _ => false,
        };
        if is_value {
            key.expr = value.clone();
        }
    }
    *item = SelectItem::UnnamedExpr(aggregate(value, keys));
    Some(rows)
}

/// Aggregates the rows of any query with one column.
fn any_rows(query: &Query) -> Option<Query> {
    let text = "SELECT array_agg(x) FROM (SELECT 1) AS t (x)";
    let parser = Parser::new(&PostgreSqlDialect {}).try_with_sql(text);
    let mut rows = parser.and_then(|mut parser| parser.parse_query()).ok()?;
    let SetExpr::Select(select) = &mut *rows.body else {
        return None;
    };
    if let TableFactor::Derived { subquery, .. } = &mut select.from.first_mut()?.relation {
        **subquery = query.clone();
    }
    Some(*rows)
}

fn aggregate(value: Expr, keys: Vec<OrderByExpr>) -> Expr {
    let mut aggregate = call("array_agg", vec![unnamed(value)]);
    if let Expr::Function(Function {
        args: FunctionArguments::List(list),
        ..
    }) = &mut aggregate
        && !keys.is_empty()
    {
        list.clauses.push(FunctionArgumentClause::OrderBy(keys));
    }
    aggregate
}
