//! Gives all cells in a column of VALUES one type, as PostgreSQL does: the second value in
//! `VALUES ('1'::jsonb), ('2')` is JSON too.
//!
//! DataFusion refuses text next to another type, and cells whose types have different details, such
//! as a length. The cells are therefore cast to the type that they have in common.
//!
//! As DECIMALs, all numbers in a column would have the same scale: 1.5 would become 1.50 next to
//! 2.25. They are therefore cast to NUMERIC, also in the SELECT lists of UNION, INTERSECT and
//! EXCEPT.
//!
//! DataFusion does not run subqueries in VALUES, so the rows that contain one become SELECTs. So do
//! the rows that use columns of an outer query, and those that call functions on sequences if one
//! of them calls `currval` or `lastval`. DataFusion would evaluate one column after the other.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use datafusion::arrow::datatypes::Field;
use datafusion::common::Result;
use datafusion::logical_expr::LogicalPlan;
use sql_functions::values::{convert, enums, lists};
use sql_syntax::names::SEQUENCE_FUNCTIONS;
use sql_syntax::parse;
use sql_syntax::visitors::{visit, visit_expressions, visit_mut};
use sqlparser::ast::{
    BinaryOperator, CastKind, DataType, ExactNumberInfo, Expr, Function, FunctionArg,
    FunctionArgExpr, FunctionArguments, Ident, ObjectName, Parens, Query, Select, SelectItem,
    SetExpr, SetOperator, SetQuantifier, TimezoneInfo, TypedString, UnaryOperator, Value, Values,
    Visit, Visitor, VisitorMut,
};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;
use types::limits::SQL_SET_OPERATIONS_MAX;
use types::value::DataType as SqlType;
use types::{Error, ErrorCode};

use super::arrays::{self, ARRAY_CAST};
use super::params::MARKER;

static BOOLEAN: DataType = DataType::Boolean;
static INTEGER: DataType = DataType::Int(None);
static BIGINT: DataType = DataType::BigInt(None);
static NUMERIC: DataType = DataType::Numeric(ExactNumberInfo::None);
static FLOAT: DataType = DataType::Float(ExactNumberInfo::None);
static INTERVAL: DataType = DataType::Interval {
    fields: None,
    precision: None,
};

/// Values of the types in a family can be converted to the type with the highest rank.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Family {
    Number,
    Time,
}

/// The type of a cell, as far as its syntax shows it. String literals and NULL take the type of the
/// column.
enum Cell<'a> {
    Text,
    Null,
    /// A number without a cast, and its scale.
    Number(&'a DataType, usize),
    Typed(&'a DataType),
    Other,
}

/// Casts the cells of all VALUES in the query, and replaces VALUES with subqueries. `plan` returns
/// DataFusion's plan for a query.
///
/// # Errors
/// `INVALID_SQL` if more than [`SQL_SET_OPERATIONS_MAX`] rows contain subqueries.
pub fn type_cells(
    query: &mut Query,
    plan: &dyn Fn(Query) -> Result<LogicalPlan>,
) -> types::Result<()> {
    let mut typer = Typer {
        plan,
        parts: 0,
        is_operand: false,
    };
    match visit_mut(query, &mut typer) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(*error),
    }
}

struct Typer<'a> {
    plan: &'a dyn Fn(Query) -> Result<LogicalPlan>,
    /// Number of queries that replace VALUES so far.
    parts: usize,
    /// True within UNION, INTERSECT or EXCEPT.
    is_operand: bool,
}

impl VisitorMut for Typer<'_> {
    type Break = Box<Error>;

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Box<Error>> {
        self.body(&mut query.body)
    }
}

impl Typer<'_> {
    fn body(&mut self, body: &mut SetExpr) -> ControlFlow<Box<Error>> {
        match body {
            SetExpr::Values(values) => {
                self.values(values);
                let reads_sequence = parse::calls(&values.rows, &["currval", "lastval"]);
                let is_separate = |row: &Parens<Vec<Expr>>| {
                    needs_select(row) || (reads_sequence && parse::calls(row, &SEQUENCE_FUNCTIONS))
                };
                if values.rows.iter().any(is_separate)
                    && let Some(select) = constant_select()
                {
                    let parts = separated(std::mem::take(&mut values.rows), &select, &is_separate);
                    self.parts += parts.len();
                    if self.parts > SQL_SET_OPERATIONS_MAX {
                        let message = format!(
                            "more than {SQL_SET_OPERATIONS_MAX} rows of VALUES contain subqueries, \
                             columns or calls on sequences; split the statement"
                        );
                        let error = Error::new(ErrorCode::InvalidSql, message);
                        return ControlFlow::Break(Box::new(error));
                    }
                    if let Some(rows) = union(parts) {
                        *body = rows;
                    }
                }
            }
            SetExpr::SetOperation { left, right, .. } => {
                let is_operand = std::mem::replace(&mut self.is_operand, true);
                self.body(left)?;
                self.body(right)?;
                self.is_operand = is_operand;
            }
            SetExpr::Select(select) if self.is_operand => {
                for item in &mut select.projection {
                    if let SelectItem::ExprWithAlias { expr, .. } = item
                        && matches!(of(expr), Cell::Number(number, _) if *number == NUMERIC)
                    {
                        cast(expr, &NUMERIC);
                    }
                }
            }
            SetExpr::Query(query) if self.is_operand => self.body(&mut query.body)?,
            _ => {}
        }
        ControlFlow::Continue(())
    }

    fn values(&self, values: &mut Values) {
        let width = values.rows.first().map_or(0, |row| row.content.len());
        if values.rows.iter().any(|row| row.content.len() != width) {
            // The planner reports rows of different lengths.
            return;
        }
        for at in 0..width {
            let Some(to) = self.common(values.rows.iter().map(|row| &row.content[at])) else {
                continue;
            };
            let has_labels = matches!(to, DataType::Array(_))
                && values
                    .rows
                    .iter()
                    .any(|row| is_array_of_labels(&row.content[at]));
            for row in &mut values.rows {
                let cell = &mut row.content[at];
                if has_labels {
                    cast(cell, &to);
                    arrays::wrap(cell, arrays::CELL_CAST);
                } else if to == DataType::Text && has_length(cell) {
                    forget_length(cell);
                } else if !matches!(of(cell), Cell::Typed(known) if *known == to) {
                    cast(cell, &to);
                }
            }
        }
    }

    /// Returns the type to which the cells of a column are cast. If their types have nothing in
    /// common, this is the first one. Returns `None` if they need no cast, or if the type of an
    /// expression among them cannot be found.
    fn common<'a>(&self, cells: impl Iterator<Item = &'a Expr>) -> Option<DataType> {
        let (mut widest, mut others) = (None, Vec::new());
        let (mut has_text, mut has_null, mut has_number) = (false, false, false);
        let (mut has_cast, mut is_mixed) = (false, false);
        let mut scales = BTreeSet::new();
        for cell in cells {
            match of(cell) {
                Cell::Text => has_text = true,
                Cell::Null => has_null = true,
                Cell::Number(found, scale) => {
                    has_number = true;
                    scales.insert(scale);
                    widest = Some(wider(widest, found));
                }
                Cell::Typed(found) => {
                    has_cast = true;
                    is_mixed |= widest.is_some_and(|widest| widest != found);
                    widest = Some(wider(widest, found));
                }
                Cell::Other => others.push(cell),
            }
        }
        let is_exact = has_number && widest == Some(&NUMERIC);
        let keeps_digits = is_exact && (self.is_operand || scales.len() > 1 || !others.is_empty());
        let needs_type = has_text || has_null || has_cast || keeps_digits;
        let is_alone = others.len() == 1 && !has_number;
        if !others.is_empty() && (needs_type || !is_alone) {
            let found = self.types_of(&others)?;
            let types = found.iter();
            let widest = types.fold(widest, |widest, found| Some(wider(widest, found)))?;
            // DataFusion converts other numbers to one type, but not a NUMERIC or a FLOAT.
            let is_special = found.contains(&NUMERIC) || found.contains(&FLOAT);
            return (needs_type || is_special).then(|| plain(widest));
        }
        // Next to integers, DataFusion gives a NULL the type BIGINT, so that the whole column would
        // become a BIGINT.
        let is_widened = has_null && widest == Some(&INTEGER);
        let differs = has_text || is_mixed || keeps_digits;
        let differs = differs || (has_cast && (has_null || has_number));
        widest.filter(|_| differs || is_widened).map(plain)
    }

    /// Returns the types of expressions, or `None` if they cannot be planned without their query.
    fn types_of(&self, exprs: &[&Expr]) -> Option<Vec<DataType>> {
        let mut query = constant_query()?;
        let SetExpr::Select(select) = &mut *query.body else {
            return None;
        };
        let exprs = exprs.iter().enumerate();
        let named = exprs.map(|(at, expr)| SelectItem::ExprWithAlias {
            expr: (*expr).clone(),
            alias: Ident::new(format!("column{at}")),
        });
        select.projection = named.collect();
        let plan = (self.plan)(*query).ok()?;
        let fields = plan.schema().fields().iter();
        fields.map(|field| sql_type(field)).collect()
    }
}

/// Returns true for a cast to VARCHAR(n), also within other casts.
fn has_length(cell: &Expr) -> bool {
    use DataType::{CharVarying, CharacterVarying, Varchar};
    match cell {
        Expr::Cast {
            data_type: Varchar(Some(_)) | CharacterVarying(Some(_)) | CharVarying(Some(_)),
            ..
        } => true,
        Expr::Nested(inner) | Expr::Cast { expr: inner, .. } => has_length(inner),
        _ => false,
    }
}

/// Makes a cell a plain TEXT by appending an empty text. A cast alone would keep the length in the
/// metadata of the cell's type.
fn forget_length(cell: &mut Expr) {
    cast(cell, &DataType::Text);
    let empty = Expr::Value(Value::SingleQuotedString(String::new()).into());
    *cell = Expr::BinaryOp {
        left: Box::new(std::mem::replace(cell, empty.clone())),
        op: BinaryOperator::StringConcat,
        right: Box::new(empty),
    };
}

/// Returns true for an expression such as `ARRAY['a'::mood]`.
fn is_array_of_labels(cell: &Expr) -> bool {
    let is_label = |element: &Expr| matches!(of(element), Cell::Typed(DataType::Custom(..)));
    matches!(cell, Expr::Array(array) if array.elem.iter().any(is_label))
}

/// Returns `SELECT 1`. Callers replace the `1`.
fn constant_query() -> Option<Box<Query>> {
    let parser = Parser::new(&PostgreSqlDialect {}).try_with_sql("SELECT 1");
    parser.and_then(|mut parser| parser.parse_query()).ok()
}

fn constant_select() -> Option<Box<Select>> {
    let query = *constant_query()?;
    match *query.body {
        SetExpr::Select(select) => Some(select),
        _ => None,
    }
}

/// Returns true if an expression contains a subquery.
pub fn has_query(part: &impl Visit) -> bool {
    struct Search;
    impl Visitor for Search {
        type Break = ();

        fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
            ControlFlow::Break(())
        }
    }
    visit(part, &mut Search).is_break()
}

/// Returns true if rows of VALUES contain a subquery or a column.
fn needs_select(rows: &impl Visit) -> bool {
    let column = visit_expressions(rows, |expr| match expr {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    column.is_break() || has_query(rows)
}

/// Returns a SELECT for each row that `is_separate` selects, and VALUES with the rows between them.
fn separated(
    rows: Vec<Parens<Vec<Expr>>>,
    select: &Select,
    is_separate: &dyn Fn(&Parens<Vec<Expr>>) -> bool,
) -> Vec<SetExpr> {
    let mut parts = Vec::new();
    for row in rows {
        if is_separate(&row) {
            let named = |(at, expr): (usize, Expr)| SelectItem::ExprWithAlias {
                expr,
                alias: Ident::new(format!("column{}", at + 1)),
            };
            let projection = row.content.into_iter().enumerate().map(named).collect();
            parts.push(SetExpr::Select(Box::new(Select {
                projection,
                ..select.clone()
            })));
        } else if let Some(SetExpr::Values(values)) = parts.last_mut() {
            values.rows.push(row);
        } else {
            parts.push(SetExpr::Values(Values {
                explicit_row: false,
                value_keyword: false,
                rows: vec![row],
            }));
        }
    }
    parts
}

/// Returns the UNION ALL of the parts. It joins them in pairs, because a deeply nested statement
/// could overflow the stack.
fn union(mut parts: Vec<SetExpr>) -> Option<SetExpr> {
    while parts.len() > 1 {
        let mut pairs = Vec::with_capacity(parts.len().div_ceil(2));
        let mut rest = parts.into_iter();
        while let Some(left) = rest.next() {
            pairs.push(match rest.next() {
                Some(right) => SetExpr::SetOperation {
                    left: Box::new(left),
                    op: SetOperator::Union,
                    set_quantifier: SetQuantifier::All,
                    right: Box::new(right),
                },
                None => left,
            });
        }
        parts = pairs;
    }
    parts.pop()
}

/// Replaces an expression with a cast of it.
fn cast(expr: &mut Expr, to: &DataType) {
    let inner = std::mem::replace(expr, Expr::Value(Value::Null.into()));
    *expr = Expr::Cast {
        kind: CastKind::Cast,
        expr: Box::new(inner),
        data_type: to.clone(),
        format: None,
    };
}

fn of(cell: &Expr) -> Cell<'_> {
    match cell {
        Expr::Nested(inner) => of(inner),
        Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. }) => {
            Cell::Typed(data_type)
        }
        Expr::Interval(_) => Cell::Typed(&INTERVAL),
        Expr::UnaryOp {
            op: UnaryOperator::Minus | UnaryOperator::Plus,
            expr,
        } => match of(expr) {
            number @ Cell::Number(..) => number,
            _ => Cell::Other,
        },
        Expr::Value(literal) => match &literal.value {
            Value::Number(digits, _) => {
                let of = match digits.parse::<i64>() {
                    Ok(whole) if i32::try_from(whole).is_ok() => &INTEGER,
                    Ok(_) => &BIGINT,
                    Err(_) => &NUMERIC,
                };
                let fraction = digits.split_once('.').map_or("", |(_, fraction)| fraction);
                Cell::Number(of, fraction.len())
            }
            Value::Boolean(_) => Cell::Typed(&BOOLEAN),
            Value::Null => Cell::Null,
            Value::SingleQuotedString(_)
            | Value::EscapedStringLiteral(_)
            | Value::UnicodeStringLiteral(_)
            | Value::DollarQuotedString(_)
            | Value::Placeholder(_) => Cell::Text,
            _ => Cell::Other,
        },
        Expr::Function(call) => marked(call).map_or(Cell::Other, of),
        _ => Cell::Other,
    }
}

/// Returns the value of a parameter that is a number or boolean, or a cast to an array.
fn marked(call: &Function) -> Option<&Expr> {
    let [name] = call.name.0.as_slice() else {
        return None;
    };
    match &call.args {
        FunctionArguments::List(list)
            if [MARKER, ARRAY_CAST].contains(&name.as_ident()?.value.as_str()) =>
        {
            match list.args.first()? {
                FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value),
                _ => None,
            }
        }
        _ => None,
    }
}

fn rank(of: &DataType) -> Option<(Family, u8)> {
    Some(match of {
        DataType::SmallInt(_) | DataType::Int2(_) => (Family::Number, 0),
        DataType::Int(_) | DataType::Int4(_) | DataType::Integer(_) => (Family::Number, 1),
        DataType::BigInt(_) | DataType::Int8(_) => (Family::Number, 2),
        DataType::Numeric(_) | DataType::Decimal(_) | DataType::Dec(_) => (Family::Number, 3),
        DataType::Real | DataType::Float4 => (Family::Number, 4),
        DataType::Float(_) | DataType::Float8 | DataType::Double(_) | DataType::DoublePrecision => {
            (Family::Number, 5)
        }
        DataType::Date => (Family::Time, 0),
        DataType::Timestamp(_, TimezoneInfo::WithTimeZone | TimezoneInfo::Tz)
        | DataType::Datetime(_) => (Family::Time, 2),
        DataType::Timestamp(..) => (Family::Time, 1),
        _ => return None,
    })
}

/// Returns the type for values of both types, or the first one if there is none.
fn wider<'a>(known: Option<&'a DataType>, found: &'a DataType) -> &'a DataType {
    let Some(known) = known else { return found };
    match (rank(known), rank(found)) {
        (Some((family, low)), Some((other, high))) if family == other && low < high => found,
        _ => known,
    }
}

/// Returns a type without its length or precision, which may differ between the cells.
fn plain(of: &DataType) -> DataType {
    match of {
        DataType::Numeric(_) | DataType::Decimal(_) | DataType::Dec(_) => NUMERIC.clone(),
        DataType::Varchar(_) | DataType::CharacterVarying(_) | DataType::CharVarying(_) => {
            DataType::Text
        }
        DataType::Char(_) | DataType::Character(_) => {
            DataType::Custom(ObjectName::from(vec![Ident::new("bpchar")]), Vec::new())
        }
        DataType::Timestamp(_, zone) => DataType::Timestamp(None, *zone),
        DataType::Datetime(_) => DataType::Datetime(None),
        DataType::Time(_, zone) => DataType::Time(None, *zone),
        other => other.clone(),
    }
}

fn enum_name(of: types::enum_type::EnumType) -> DataType {
    let name = [of.namespace, of.name].map(|part| Ident::with_quote('"', part));
    DataType::Custom(ObjectName::from(name.to_vec()), Vec::new())
}

/// Returns the type of a planned column, or `None` if a cast cannot name it.
fn sql_type(field: &Field) -> Option<DataType> {
    Some(match lists::data_type(field) {
        SqlType::Boolean => DataType::Boolean,
        SqlType::SmallInt => DataType::SmallInt(None),
        SqlType::Int => INTEGER.clone(),
        SqlType::BigInt => BIGINT.clone(),
        SqlType::Float => DataType::Real,
        SqlType::Double if convert::is_float(field) => FLOAT.clone(),
        SqlType::Double => DataType::DoublePrecision,
        SqlType::Decimal { .. } | SqlType::Numeric(_) => NUMERIC.clone(),
        SqlType::Text => DataType::Text,
        SqlType::Timestamp => DataType::Timestamp(None, TimezoneInfo::None),
        SqlType::DateTime => DataType::Timestamp(None, TimezoneInfo::WithTimeZone),
        SqlType::Date => DataType::Date,
        SqlType::Time => DataType::Time(None, TimezoneInfo::None),
        SqlType::Interval => INTERVAL.clone(),
        SqlType::Json => DataType::JSONB,
        SqlType::Enum => enum_name(enums::of(field)?),
        SqlType::Array(of) => arrays::array_of(enum_name(lists::enum_of(field)?), of.dimensions()),
        SqlType::File => return None,
        other => {
            let name = Ident::new(other.name().sql);
            DataType::Custom(ObjectName::from(vec![name]), Vec::new())
        }
    })
}
