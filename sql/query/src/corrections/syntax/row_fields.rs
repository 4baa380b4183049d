//! Rewrites the syntax that names the fields of rows: `(value).field`, `(value).*`, and functions
//! such as `jsonb_populate_record` in FROM, which have a column for each field.
//!
//! Only the planner knows the fields of a value. The query is therefore first planned with a call
//! of [`FIELD_NAMES`] for the value. This call fails on purpose with [`FieldNames`], which lists
//! the fields, and `relations::plan` then tries again with them.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::ControlFlow;

use datafusion::common::DataFusionError;
use sql_syntax::names::{self, ALL_FIELDS, RECORD_FUNCTIONS};
use sql_syntax::visitors::{flow, visit, visit_mut};
use sqlparser::ast::{
    AccessExpr, DataType, Expr, FunctionArg, FunctionArgExpr, Ident, ObjectName, Query, Select,
    SelectItem, SetExpr, TableAlias, TableAliasColumnDef, TableFactor, TableFunctionArgs,
    TableWithJoins, Value, Visitor, VisitorMut,
};
use types::limits::COLUMNS_MAX;
use types::{Error, ErrorCode, Result, SqlState};

use super::copies::{Copies, count_copied};
use super::ordered_sets::cast;
use super::set_functions::{
    ORDINALITY, SINGLE_VALUES, call, derived, names_column, row_numbers, unnamed,
};

/// The function that returns a field of a row. Its arguments are the row and the name.
pub const FIELD: &str = "$field";
/// The function that fails with the [`FieldNames`] of its first argument. The second one is the
/// number of this value, as a text.
pub const FIELD_NAMES: &str = "$field_names";
/// The function that returns NULL with the type of a record. Its arguments alternate between the
/// name of a field and a value of its type.
pub const COLUMN_LIST: &str = "$column_list";
/// Name of the subquery that calls a function in FROM.
const CALL: &str = "$call";
/// Name of the column of [`CALL`].
const ROW: &str = "$filled";

/// The number of a value, and the names of its fields.
#[derive(Clone, Debug)]
pub struct FieldNames(pub usize, pub Vec<String>);

impl fmt::Display for FieldNames {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not supported: all fields of a row in this position; name the fields")
    }
}

impl std::error::Error for FieldNames {}

/// Returns the names that an error of [`FIELD_NAMES`] contains, or `None` for other errors.
pub fn names_in(error: &DataFusionError) -> Option<FieldNames> {
    error.iter().find_map(|error| match error.find_root() {
        DataFusionError::External(error) => error.downcast_ref::<FieldNames>().cloned(),
        _ => None,
    })
}

/// Returns the name in SQL of a function that takes a row and JSON, or `None` for other functions.
/// Rewritten queries call these functions with `$` before the name.
pub fn populating_function(name: &str) -> Option<&'static str> {
    let mut known = RECORD_FUNCTIONS.into_iter();
    match name.strip_prefix('$') {
        Some(name) => known.find(|known| *known == name),
        None => known.find(|known| *known == name && name.ends_with("_populate_record")),
    }
}

/// Returns true for the name of a function that only the planner knows.
pub fn is_planned(name: &str) -> bool {
    [FIELD, FIELD_NAMES, COLUMN_LIST, SINGLE_VALUES].contains(&name)
        || populating_function(name).is_some()
}

/// Returns the name of a function that fills rows from JSON, or `None` for other functions.
pub fn record_function(name: &ObjectName) -> Option<&'static str> {
    let name = match name.0.as_slice() {
        [name] => name,
        [schema, name] if names::fold(schema.as_ident()?) == "pg_catalog" => name,
        _ => return None,
    };
    let name = names::fold(name.as_ident()?);
    RECORD_FUNCTIONS.into_iter().find(|known| *known == name)
}

fn text(text: &str) -> FunctionArg {
    let literal = Value::SingleQuotedString(text.to_owned());
    unnamed(Expr::Value(literal.into()))
}

fn field(row: Expr, name: &str) -> Expr {
    call(FIELD, vec![unnamed(row), text(name)])
}

fn item(expr: Expr, name: &str) -> SelectItem {
    let alias = Ident::with_quote('"', name);
    SelectItem::ExprWithAlias { expr, alias }
}

/// Returns a value with subscripts or fields.
fn accessed(root: Expr, access_chain: Vec<AccessExpr>) -> Expr {
    match access_chain.is_empty() {
        true => root,
        false => Expr::CompoundFieldAccess {
            root: Box::new(root),
            access_chain,
        },
    }
}

/// Replaces the fields in `(value).a[1].b` with calls of [`FIELD`]. Returns `None` if there are
/// none.
pub fn with_calls(root: &Expr, chain: &[AccessExpr]) -> Option<Expr> {
    let is_name = |access: &&AccessExpr| matches!(access, AccessExpr::Dot(Expr::Identifier(_)));
    // In `t.a[1]`, the first names are those of a column.
    let of_column = match root {
        Expr::Identifier(_) | Expr::CompoundIdentifier(_) => {
            chain.iter().take_while(is_name).count()
        }
        _ => 0,
    };
    let (before, rest) = chain.split_at(of_column);
    rest.iter().find(is_name)?;
    let (mut value, mut pending) = (root.clone(), before.to_vec());
    for access in rest {
        match access {
            AccessExpr::Dot(Expr::Identifier(name)) => {
                let row = accessed(value, std::mem::take(&mut pending));
                value = field(row, &names::fold(name));
            }
            other => pending.push(other.clone()),
        }
    }
    Some(accessed(value, pending))
}

/// Returns true for `(value).*` in the list of a SELECT.
pub fn is_expansion(item: &SelectItem) -> bool {
    matches!(
        item,
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } if is_all(expr)
    )
}

fn is_all(expr: &Expr) -> bool {
    let Expr::CompoundFieldAccess { access_chain, .. } = expr else {
        return false;
    };
    matches!(
        access_chain.last(),
        Some(AccessExpr::Dot(Expr::Identifier(name))) if name.value == ALL_FIELDS
    )
}

/// Returns true if [`expand`] would change a query.
pub fn is_used(query: &Query) -> bool {
    visit(query, &mut Search).is_break()
}

struct Search;

impl Visitor for Search {
    type Break = ();

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<()> {
        match factor {
            TableFactor::Table {
                name,
                args: Some(_),
                ..
            }
            | TableFactor::Function { name, .. }
                if record_function(name).is_some() =>
            {
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        match expr {
            Expr::Function(call) if record_function(&call.name).is_some() => ControlFlow::Break(()),
            expr if is_all(expr) => ControlFlow::Break(()),
            _ => ControlFlow::Continue(()),
        }
    }
}

/// The names of the fields of values, by the numbers that [`expand`] gives to the values.
pub type Known = BTreeMap<usize, Vec<String>>;

/// Replaces `(value).*`, and functions in FROM that return rows, with the fields. Values whose
/// fields are not known get a call of [`FIELD_NAMES`] instead.
///
/// # Errors
/// `INVALID_SQL` for an invalid list of columns, and those of [`Copies::add`].
pub fn expand(query: &mut Query, known: &Known) -> Result<()> {
    let mut expander = Expander {
        known,
        count: 0,
        copies: Copies::default(),
    };
    match visit_mut(query, &mut expander) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(error),
    }
}

struct Expander<'a> {
    known: &'a Known,
    /// Number of values so far.
    count: usize,
    copies: Copies,
}

fn invalid(message: impl Into<String>) -> Error {
    Error::new(ErrorCode::InvalidSql, message)
}

impl VisitorMut for Expander<'_> {
    type Break = Error;

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        flow(self.items(&mut select.projection))
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Error> {
        flow(self.factor(factor))
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let Expr::Function(function) = expr
            && let Some(name) = record_function(&function.name)
            && name.ends_with("_populate_recordset")
        {
            function.name = ObjectName::from(vec![Ident::with_quote('"', format!("${name}"))]);
            *expr = call("unnest", vec![unnamed(expr.clone())]);
        }
        ControlFlow::Continue(())
    }
}

impl Expander<'_> {
    /// Returns the names of the fields of the next value. If they are not known yet, the error is a
    /// SELECT item that calls [`FIELD_NAMES`].
    fn names(&mut self, row: &Expr) -> std::result::Result<Vec<String>, Box<SelectItem>> {
        self.count += 1;
        self.known.get(&self.count).cloned().ok_or_else(|| {
            let number = self.count.to_string();
            let args = vec![unnamed(row.clone()), text(&number)];
            Box::new(item(call(FIELD_NAMES, args), &number))
        })
    }

    /// Replaces `(value).*` in the list of a SELECT.
    fn items(&mut self, items: &mut Vec<SelectItem>) -> Result<()> {
        for next in std::mem::take(items) {
            let row = match next {
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }
                    if is_all(&expr) =>
                {
                    without_last(expr)
                }
                other => {
                    items.push(other);
                    continue;
                }
            };
            match self.names(&row) {
                Ok(names) => {
                    self.copies.add(names.len() * count_copied(&row))?;
                    items.extend(names.iter().map(|of| item(field(row.clone(), of), of)));
                }
                Err(question) => items.push(*question),
            }
        }
        Ok(())
    }

    /// Replaces a function in FROM that returns rows with a subquery.
    fn factor(&mut self, factor: &mut TableFactor) -> Result<()> {
        let (TableFactor::Table {
            name,
            alias,
            args: Some(TableFunctionArgs { args, .. }),
            with_ordinality,
            ..
        }
        | TableFactor::Function {
            name,
            alias,
            args,
            with_ordinality,
            ..
        }) = factor
        else {
            return Ok(());
        };
        let Some(function) = record_function(name) else {
            return Ok(());
        };
        let mut alias = alias.take().unwrap_or_else(|| named(function));
        let columns = std::mem::take(&mut alias.columns);
        if let Some(FunctionArg::Unnamed(first)) = args.first_mut()
            && let FunctionArgExpr::QualifiedWildcard(table) = first
            && let Some(table) = table.0.last().and_then(|name| name.as_ident())
        {
            // The name of a table also stands for its row.
            *first = FunctionArgExpr::Expr(Expr::Identifier(table.clone()));
        }
        let is_lateral = args.iter().any(names_column);
        let (base, json, names) = arguments(function, args, &columns)?;
        let table = match names.map_or_else(|| self.names(&base), Ok) {
            Ok(names) => {
                let rows = Rows {
                    call: call(&format!("${function}"), vec![unnamed(base), json]),
                    is_set: function.ends_with("set"),
                    is_lateral,
                    is_numbered: *with_ordinality,
                };
                self.subquery(&rows, names, &columns, alias)?
            }
            Err(question) => derived(vec![*question], alias, is_lateral),
        };
        if let Some(table) = table {
            *factor = table;
        }
        Ok(())
    }

    /// Returns a subquery with a column for each field. The first ones get the names of `columns`.
    fn subquery(
        &mut self,
        rows: &Rows,
        names: Vec<String>,
        columns: &[TableAliasColumnDef],
        alias: TableAlias,
    ) -> Result<Option<TableFactor>> {
        let mut row = match rows.is_set {
            true => call("unnest", vec![unnamed(rows.call.clone())]),
            false => rows.call.clone(),
        };
        // Call the function once in an inner subquery, so that its arguments are not copied for
        // each field. A lateral join cannot be planned with such a subquery.
        let mut inner = None;
        if !rows.is_lateral && !rows.is_numbered {
            let column = Expr::Identifier(Ident::with_quote('"', ROW));
            let called = item(std::mem::replace(&mut row, column), ROW);
            inner = derived(vec![called], named(CALL), false);
        }
        self.copies.add(names.len() * count_copied(&row))?;
        let values = names.into_iter().map(|of| (field(row.clone(), &of), of));
        let mut values: Vec<(Expr, String)> = values.collect();
        if rows.is_numbered {
            let one = Expr::Value(Value::Number("1".to_owned(), false).into());
            let number = match rows.is_set {
                true => row_numbers(unnamed(rows.call.clone())),
                false => cast(one, DataType::BigInt(None)),
            };
            values.push((number, ORDINALITY.to_owned()));
        }
        if columns.len() > values.len() {
            let (table, has, given) = (names::fold(&alias.name), values.len(), columns.len());
            return Err(SqlState::InvalidColumnReference.invalid(format!(
                "table \"{table}\" has {has} columns available but {given} columns specified"
            )));
        }
        for ((_, name), column) in values.iter_mut().zip(columns) {
            *name = names::fold(&column.name);
        }
        let items = values.into_iter().map(|(value, name)| item(value, &name));
        let mut table = derived(items.collect(), alias, rows.is_lateral);
        if let (Some(relation), Some(TableFactor::Derived { subquery, .. })) = (inner, &mut table)
            && let SetExpr::Select(select) = &mut *subquery.body
        {
            let joins = Vec::new();
            select.from = vec![TableWithJoins { relation, joins }];
        }
        Ok(table)
    }
}

/// A function in FROM that returns rows.
struct Rows {
    /// Returns the row, or a list of the rows.
    call: Expr,
    is_set: bool,
    /// True if the arguments may use columns of other tables.
    is_lateral: bool,
    /// True for WITH ORDINALITY.
    is_numbered: bool,
}

fn named(name: &str) -> TableAlias {
    TableAlias {
        explicit: true,
        name: Ident::with_quote('"', name),
        columns: Vec::new(),
        at: None,
    }
}

/// Returns the value in `(value).*`.
fn without_last(expr: Expr) -> Expr {
    match expr {
        Expr::CompoundFieldAccess {
            root,
            mut access_chain,
        } => {
            access_chain.pop();
            accessed(*root, access_chain)
        }
        other => other,
    }
}

/// Returns the row that a function in FROM fills, and its JSON. If `columns` define the type of the
/// row, also returns the names of its fields.
fn arguments(
    function: &str,
    args: &[FunctionArg],
    columns: &[TableAliasColumnDef],
) -> Result<(Expr, FunctionArg, Option<Vec<String>>)> {
    let is_defined = columns.iter().any(|column| column.data_type.is_some());
    let json = match (function.contains("_populate_"), args) {
        (false, [json]) => json,
        (true, [FunctionArg::Unnamed(FunctionArgExpr::Expr(base)), json]) => {
            match (is_null_record(base), is_defined) {
                (true, _) => json,
                (false, false) => return Ok((base.clone(), json.clone(), None)),
                (false, true) => {
                    return Err(SqlState::Unsupported.invalid(format!(
                        "not supported: a column definition list for {function} with a row; use \
                         NULL::record"
                    )));
                }
            }
        }
        _ => {
            let message = format!("function {function} with these arguments does not exist");
            return Err(SqlState::UndefinedFunction.invalid(message));
        }
    };
    let missing =
        || invalid("a column definition list is required for functions returning \"record\"");
    let (mut names, mut list) = (Vec::new(), Vec::new());
    for column in columns {
        let null = Expr::Value(Value::Null.into());
        let value = cast(null, column.data_type.clone().ok_or_else(missing)?);
        let name = names::fold(&column.name);
        list.extend([text(&name), unnamed(value)]);
        names.push(name);
    }
    match names.len() {
        0 => Err(missing()),
        1..=COLUMNS_MAX => Ok((call(COLUMN_LIST, list), json.clone(), Some(names))),
        _ => Err(SqlState::LimitExceeded.invalid(format!(
            "a column definition list can have at most {COLUMNS_MAX} entries"
        ))),
    }
}

/// Returns true for `NULL::record`.
fn is_null_record(expr: &Expr) -> bool {
    match expr {
        Expr::Cast {
            expr, data_type, ..
        } => {
            matches!(&**expr, Expr::Value(literal) if literal.value == Value::Null)
                && data_type.to_string().eq_ignore_ascii_case("record")
        }
        _ => false,
    }
}
