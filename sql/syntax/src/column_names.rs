//! The names that PostgreSQL gives to result columns without an alias.

use sqlparser::ast::{
    AccessExpr, ArrayElemTypeDef, BinaryOperator, DataType, Expr, Ident, SelectItem, SetExpr,
    TimezoneInfo, TrimWhereField,
};

use crate::names;
use crate::numbered_names::numbered;

/// Returns an item for a query that the server has written itself. Its name differs from those of
/// other columns, but messages and plans show the name that PostgreSQL has for the expression.
pub fn item(at: usize, expr: Expr) -> SelectItem {
    let alias = Ident::with_quote('"', numbered(&of_expr(&expr), at));
    SelectItem::ExprWithAlias { expr, alias }
}

/// Returns the name of a plain column, or None for any other expression.
pub fn column_name(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Identifier(ident) => Some(names::fold(ident)),
        Expr::CompoundIdentifier(parts) => parts.last().map(names::fold),
        _ => None,
    }
}

/// Returns PostgreSQL's name for a result column: the name of a column or function, the type of a
/// cast, or `?column?`.
pub fn of_expr(expr: &Expr) -> String {
    match suggested(expr) {
        Some(Name::Own(name) | Name::Type(name)) => name,
        None => "?column?".to_owned(),
    }
}

/// A name derived from an expression.
enum Name {
    /// The name of a column or function. An enclosing cast or CASE keeps it.
    Own(String),
    /// The name of a type, or `case`. An enclosing cast or CASE replaces it.
    Type(String),
}

fn suggested(expr: &Expr) -> Option<Name> {
    let own = |name: &str| Some(Name::Own(name.to_owned()));
    match expr {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) => column_name(expr).map(Name::Own),
        Expr::Nested(inner) | Expr::Collate { expr: inner, .. } => suggested(inner),
        Expr::CompoundFieldAccess { root, access_chain } => {
            let mut fields = access_chain.iter().rev().filter_map(|access| match access {
                AccessExpr::Dot(Expr::Identifier(field)) => Some(names::fold(field)),
                _ => None,
            });
            fields
                .next()
                .map_or_else(|| suggested(root), |field| Some(Name::Own(field)))
        }
        Expr::Cast {
            expr, data_type, ..
        } => Some(match suggested(expr) {
            Some(Name::Own(name)) => Name::Own(name),
            _ => Name::Type(type_name(data_type)),
        }),
        Expr::TypedString(literal) => Some(Name::Type(type_name(&literal.data_type))),
        Expr::Interval(_) => Some(Name::Type("interval".to_owned())),
        Expr::Case { else_result, .. } => Some(match else_result.as_deref().and_then(suggested) {
            Some(Name::Own(name)) => Name::Own(name),
            _ => Name::Type("case".to_owned()),
        }),
        Expr::Function(function) => {
            let name = function.name.0.last()?.as_ident()?;
            Some(Name::Own(names::fold(name)))
        }
        Expr::Subquery(query) => match projection(&query.body)?.first()? {
            SelectItem::UnnamedExpr(expr) => Some(Name::Own(of_expr(expr))),
            SelectItem::ExprWithAlias { alias, .. } => Some(Name::Own(names::fold(alias))),
            _ => None,
        },
        Expr::QualifiedWildcard(table, _) => {
            Some(Name::Own(names::fold(table.0.last()?.as_ident()?)))
        }
        Expr::Exists { negated: false, .. } => own("exists"),
        Expr::Array(_) => own("array"),
        Expr::Tuple(_) => own("row"),
        Expr::BinaryOp {
            op: BinaryOperator::Overlaps,
            ..
        } => own("overlaps"),
        Expr::AtTimeZone { .. } => own("timezone"),
        Expr::Extract { .. } => own("extract"),
        Expr::Ceil { .. } => own("ceil"),
        Expr::Floor { .. } => own("floor"),
        Expr::Position { .. } => own("position"),
        Expr::Overlay { .. } => own("overlay"),
        Expr::Substring { shorthand, .. } => own(if *shorthand { "substr" } else { "substring" }),
        Expr::Trim { trim_where, .. } => own(match trim_where {
            None | Some(TrimWhereField::Both) => "btrim",
            Some(TrimWhereField::Leading) => "ltrim",
            Some(TrimWhereField::Trailing) => "rtrim",
        }),
        _ => None,
    }
}

/// Returns PostgreSQL's internal name of a type, such as `int4` for INT.
fn type_name(data_type: &DataType) -> String {
    use DataType as T;
    let name = match data_type {
        T::SmallInt(_) | T::Int2(_) => "int2",
        T::Int(_) | T::Integer(_) | T::Int4(_) => "int4",
        T::BigInt(_) | T::Int8(_) => "int8",
        T::Real | T::Float4 => "float4",
        T::Double(_) | T::DoublePrecision | T::Float8 | T::Float(_) => "float8",
        T::Decimal(_) | T::Numeric(_) | T::Dec(_) => "numeric",
        T::Boolean | T::Bool => "bool",
        T::Varchar(_) | T::CharacterVarying(_) | T::CharVarying(_) => "varchar",
        T::Char(_) | T::Character(_) => "bpchar",
        T::Timestamp(_, TimezoneInfo::WithTimeZone | TimezoneInfo::Tz) => "timestamptz",
        T::Timestamp(..) => "timestamp",
        T::Time(_, TimezoneInfo::WithTimeZone | TimezoneInfo::Tz) => "timetz",
        T::Time(..) => "time",
        T::Interval { .. } => "interval",
        // PostgreSQL names the column after the elements of an array.
        T::Array(
            ArrayElemTypeDef::AngleBracket(element)
            | ArrayElemTypeDef::SquareBracket(element, _)
            | ArrayElemTypeDef::Parenthesis(element)
            | ArrayElemTypeDef::Qualified(element, _),
        ) => return type_name(element),
        T::Custom(name, _) => {
            let name = name.0.last().and_then(|part| part.as_ident());
            return name.map(names::fold).unwrap_or_default();
        }
        other => return other.to_string().to_ascii_lowercase(),
    };
    name.to_owned()
}

/// Returns the items of the leftmost SELECT, which determines the names of the columns.
pub fn projection(body: &SetExpr) -> Option<&[SelectItem]> {
    match body {
        SetExpr::Select(select) => Some(&select.projection),
        SetExpr::Query(query) => projection(&query.body),
        SetExpr::SetOperation { left, .. } => projection(left),
        _ => None,
    }
}
