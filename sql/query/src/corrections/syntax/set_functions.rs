//! Implements set-returning functions, such as `jsonb_array_elements` and `generate_series`, in
//! FROM and in the list of a SELECT.
//!
//! For each column of such a function, another function returns the column's values as a list. The
//! query is rewritten to unnest these lists: `FROM jsonb_object_keys(x) k` becomes `FROM LATERAL
//! (SELECT unnest("$json_names"(x)) AS k) k`. DataFusion cannot run such a lateral join, so
//! `rewrite::lateral_functions` replaces it.

use std::ops::ControlFlow;

use sql_functions::postgres::POSITIONS;
use sql_syntax::calls::MAKE_CELLS;
use sql_syntax::names::{self};
use sql_syntax::numbered_names;
use sql_syntax::set_returning::{SetColumn, SetFunction, named};
use sql_syntax::visitors::visit_mut;
use sqlparser::ast::{
    CastKind, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident,
    ObjectName, ObjectNamePart, Query, SelectItem, SetExpr, TableAlias, TableAliasColumnDef,
    TableFactor, TableFunctionArgs, Value, VisitorMut,
};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;

use super::copies::{Copies, count_copied};
use super::named_arguments;
pub use sql_syntax::calls::{call, unnamed};
pub use sql_syntax::set_returning::returns_rows;
pub use sql_syntax::visitors::names_column;

/// The function whose argument is the name of a table in FROM, and whose result is the row.
/// `$row_of(t)` is the column `t` if there is one. `$row_of(NULL, 't')` is always the row. With the
/// names and values of columns instead of `'t'`, the row consists of them. With a single value, the
/// result is this value. With TRUE instead of NULL, the row is NULL if its first value is NULL.
pub const ROW_OF: &str = "$row_of";

/// The function that wraps the argument of UNNEST in FROM. It returns the array unchanged, but
/// refuses arrays of a composite type, for which PostgreSQL returns a column for each field.
pub const SINGLE_VALUES: &str = "$single_values";

/// Name of the column that numbers the rows, for WITH ORDINALITY.
pub const ORDINALITY: &str = "ordinality";

/// Finds a function by its name.
fn known(name: &ObjectName) -> Option<&'static SetFunction> {
    let [name] = name.0.as_slice() else {
        return None;
    };
    named(&names::fold(name.as_ident()?))
}

/// Returns the name of a function in FROM, and its columns before a list after the alias renames
/// them. Returns `None` if only the planner knows the columns.
pub fn name_and_columns(factor: &TableFactor) -> Option<(String, Vec<String>)> {
    let (name, count, is_numbered) = match factor {
        TableFactor::UNNEST {
            array_exprs,
            with_ordinality,
            ..
        } => ("unnest".to_owned(), array_exprs.len(), *with_ordinality),
        TableFactor::Table {
            name,
            args: Some(TableFunctionArgs { args, .. }),
            with_ordinality,
            ..
        }
        | TableFactor::Function {
            name,
            args,
            with_ordinality,
            ..
        } => (names::last_part(name)?, args.len(), *with_ordinality),
        _ => return None,
    };
    // The functions of the catalog have more columns than those that are implemented.
    if name.contains("record") || name.contains("pg_") {
        return None;
    }
    let called = names::alias_of(factor).map_or(name.clone(), |alias| names::fold(&alias.name));
    let name_of = |column: &SetColumn| column.name.unwrap_or(&called).to_owned();
    let mut columns = match named(&name) {
        Some(function) => function.columns.iter().map(name_of).collect(),
        None if name == "unnest" && count != 1 => vec![name.clone(); count],
        None => vec![called],
    };
    columns.extend(is_numbered.then(|| ORDINALITY.to_owned()));
    Some((name, columns))
}

/// Rewrites the functions in a query. `is_scalar` returns false for the names of aggregates and
/// window functions.
///
/// # Errors
/// `SQL_EXECUTION_ERROR` if this would create too many expressions.
pub fn translate(query: &mut Query, is_scalar: &dyn Fn(&str) -> bool) -> types::Result<()> {
    let mut translator = Translator {
        is_scalar,
        copies: Copies::default(),
    };
    visit_mut(query, &mut translator)
        .break_value()
        .map_or(Ok(()), Err)
}

struct Translator<'a> {
    is_scalar: &'a dyn Fn(&str) -> bool,
    copies: Copies,
}

impl VisitorMut for Translator<'_> {
    type Break = types::Error;

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<types::Error> {
        // Each column of the function gets a copy of the arguments.
        let repeated = match factor {
            TableFactor::UNNEST { .. }
            | TableFactor::Function { .. }
            | TableFactor::Table { args: Some(_), .. } => 2 * count_copied(factor),
            _ => 0,
        };
        if let Err(error) = self.copies.add(repeated) {
            return ControlFlow::Break(error);
        }
        if let Some(table) = unnested(factor).or_else(|| lateral_values(factor)) {
            *factor = table;
            return ControlFlow::Continue(());
        }
        let (name, alias, args, is_numbered) = match factor {
            TableFactor::Table {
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
            } => (name, alias, args, *with_ordinality),
            _ => return ControlFlow::Continue(()),
        };
        if let Some(all) = named_arguments::all(name, args) {
            *args = all;
        }
        let Some(function) = known(name) else {
            if !is_numbered
                && let Some(table) = one_value(name, alias.as_ref(), args, self.is_scalar)
            {
                *factor = table;
            }
            return ControlFlow::Continue(());
        };
        if function.name == "generate_series" && !is_numbered && are_numbers(args) {
            // DataFusion's function creates these rows without a list, so their number is not
            // limited.
            name_column(alias, function.name);
            return ControlFlow::Continue(());
        }
        if let Some(table) = self.table(function, alias.take(), args, is_numbered) {
            *factor = table;
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<types::Error> {
        if let Expr::Function(call) = expr
            && let Some(function) = known(&call.name)
            && let FunctionArguments::List(list) = &mut call.args
        {
            let args = std::mem::take(&mut list.args);
            *expr = match function.columns {
                [column] => column_rows(column, args),
                columns => {
                    if let Err(error) = self.copies.add(args.iter().map(count_copied).sum()) {
                        return ControlFlow::Break(error);
                    }
                    as_records(columns, &args)
                }
            };
        }
        ControlFlow::Continue(())
    }
}

/// Returns an expression that returns the rows of a function with several columns as records.
/// The first column is only NULL where another function returns more rows. The record is NULL then.
fn as_records(columns: &[SetColumn], args: &[FunctionArg]) -> Expr {
    let columns = columns.iter().flat_map(|column| {
        let name = Value::SingleQuotedString(column.name.unwrap_or_default().to_owned());
        [Expr::Value(name.into()), column_rows(column, args.to_vec())]
    });
    let args = std::iter::once(Expr::Value(Value::Boolean(true).into())).chain(columns);
    call(ROW_OF, args.map(unnamed).collect())
}

/// Returns an expression that returns the column's values as rows.
fn column_rows(column: &SetColumn, args: Vec<FunctionArg>) -> Expr {
    let rows = call("unnest", vec![unnamed(call(column.list, args))]);
    match column.is_json {
        true => call("$json", vec![unnamed(rows)]),
        false => rows,
    }
}

impl Translator<'_> {
    /// Returns a subquery that returns the rows of the function.
    fn table(
        &mut self,
        function: &SetFunction,
        alias: Option<TableAlias>,
        args: &[FunctionArg],
        is_numbered: bool,
    ) -> Option<TableFactor> {
        let mut alias = alias.unwrap_or_else(|| TableAlias {
            explicit: true,
            name: Ident::with_quote('"', function.name),
            columns: Vec::new(),
            at: None,
        });
        let called = names::fold(&alias.name);
        let given = std::mem::take(&mut alias.columns);
        let mut columns: Vec<(Expr, String)> = function
            .columns
            .iter()
            .map(|column| {
                let name = column.name.unwrap_or(&called).to_owned();
                (column_rows(column, args.to_vec()), name)
            })
            .collect();
        if is_numbered {
            let list = call(function.columns.first()?.list, args.to_vec());
            columns.push((row_numbers(unnamed(list)), ORDINALITY.to_owned()));
        }
        let items = columns.into_iter().enumerate().map(|(at, (expr, name))| {
            let name = given
                .get(at)
                .map_or(name, |column| names::fold(&column.name));
            let alias = Ident::with_quote('"', name);
            SelectItem::ExprWithAlias { expr, alias }
        });
        let lateral = args.iter().any(names_column);
        derived(items.collect(), alias, lateral)
    }
}

/// Returns a subquery for a function that returns one value, or `None` for other functions.
fn one_value(
    name: &ObjectName,
    alias: Option<&TableAlias>,
    args: &[FunctionArg],
    is_scalar: &dyn Fn(&str) -> bool,
) -> Option<TableFactor> {
    let [ObjectNamePart::Identifier(name)] = name.0.as_slice() else {
        return None;
    };
    let name = names::fold(name);
    // Names with `$` are internal, and DataFusion's function `range` returns rows.
    let is_other = name.starts_with('$') || name.contains("record") || name == "range";
    if is_other || alias.is_some_and(|alias| alias.columns.len() > 1) || !is_scalar(&name) {
        return None;
    }
    let mut alias = alias.cloned().unwrap_or_else(|| TableAlias {
        explicit: true,
        name: Ident::with_quote('"', &name),
        columns: Vec::new(),
        at: None,
    });
    let column = std::mem::take(&mut alias.columns).into_iter().next();
    let item = SelectItem::ExprWithAlias {
        expr: call(&name, args.to_vec()),
        alias: column.map_or_else(|| alias.name.clone(), |column| column.name),
    };
    derived(vec![item], alias, args.iter().any(names_column))
}

/// Returns `(SELECT items) AS alias`.
pub fn derived(items: Vec<SelectItem>, alias: TableAlias, lateral: bool) -> Option<TableFactor> {
    let mut subquery = Parser::new(&PostgreSqlDialect {})
        .try_with_sql("SELECT 1")
        .and_then(|mut parser| parser.parse_query())
        .ok()?;
    let SetExpr::Select(select) = &mut *subquery.body else {
        return None;
    };
    select.projection = items;
    Some(TableFactor::Derived {
        lateral,
        subquery,
        alias: Some(alias),
        sample: None,
    })
}

/// Returns a query for `unnest(array, …)` in FROM, which has a column for each array.
fn unnested(factor: &TableFactor) -> Option<TableFactor> {
    let (arrays, alias, is_numbered): (Vec<FunctionArg>, _, _) = match factor {
        TableFactor::UNNEST {
            alias,
            array_exprs,
            with_offset: false,
            with_offset_alias: None,
            with_ordinality,
        } => {
            let arrays = array_exprs.iter().cloned().map(unnamed);
            (arrays.collect(), alias, *with_ordinality)
        }
        TableFactor::Table {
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
        } if is_unnest(name) => (args.clone(), alias, *with_ordinality),
        _ => return None,
    };
    let mut alias = alias.clone().unwrap_or_else(|| TableAlias {
        explicit: true,
        name: Ident::new("unnest"),
        columns: Vec::new(),
        at: None,
    });
    let given = std::mem::take(&mut alias.columns);
    // A single column has the name of the table. Several columns all have the same name, which
    // queries therefore cannot use.
    let name = |at| match arrays.len() {
        1 => names::fold(&alias.name),
        _ => numbered_names::numbered("unnest", at),
    };
    let first = arrays.first().cloned().filter(|_| is_numbered);
    let numbers = first.map(|first| (row_numbers(first), ORDINALITY.to_owned()));
    let rows = arrays.iter().cloned().enumerate();
    let rows = rows.map(|(at, array)| {
        let array = unnamed(call(SINGLE_VALUES, vec![array]));
        (call("unnest", vec![array]), name(at))
    });
    let items = rows.chain(numbers).enumerate().map(|(at, (expr, name))| {
        let name = given
            .get(at)
            .map_or(name, |column| names::fold(&column.name));
        let alias = Ident::with_quote('"', name);
        SelectItem::ExprWithAlias { expr, alias }
    });
    derived(items.collect(), alias, arrays.iter().any(names_column))
}

/// Returns a query for `LATERAL (VALUES …)` with columns of other tables, which DataFusion cannot
/// run. Each of its columns is an array that is unnested.
fn lateral_values(factor: &mut TableFactor) -> Option<TableFactor> {
    let TableFactor::Derived {
        lateral: true,
        subquery,
        alias: Some(alias),
        sample: None,
    } = factor
    else {
        return None;
    };
    let is_plain = subquery.with.is_none()
        && subquery.order_by.is_none()
        && subquery.limit_clause.is_none()
        && subquery.fetch.is_none();
    let SetExpr::Values(values) = &mut *subquery.body else {
        return None;
    };
    let width = values.rows.first()?.len();
    let is_even = values.rows.iter().all(|row| row.len() == width);
    if !is_plain || !is_even || !names_column(&*values) {
        return None;
    }
    let mut columns: Vec<Vec<Expr>> = (0..width).map(|_| Vec::new()).collect();
    for row in std::mem::take(&mut values.rows) {
        for (column, cell) in columns.iter_mut().zip(row.content) {
            column.push(cell);
        }
    }
    let mut alias = alias.clone();
    let given = std::mem::take(&mut alias.columns);
    let items = columns.into_iter().enumerate().map(|(at, elem)| {
        let array = call(MAKE_CELLS, elem.into_iter().map(unnamed).collect());
        let name = match given.get(at) {
            Some(column) => names::fold(&column.name),
            None => format!("column{}", at + 1),
        };
        SelectItem::ExprWithAlias {
            expr: call("unnest", vec![unnamed(array)]),
            alias: Ident::with_quote('"', name),
        }
    });
    derived(items.collect(), alias, true)
}

/// Returns an expression that numbers the rows into which a list is unnested. The numbers are
/// BIGINTs.
pub fn row_numbers(list: FunctionArg) -> Expr {
    let positions = call(POSITIONS, vec![list]);
    Expr::Cast {
        kind: CastKind::Cast,
        expr: Box::new(call("unnest", vec![unnamed(positions)])),
        data_type: DataType::BigInt(None),
        format: None,
    }
}

/// Returns true for the name of UNNEST.
pub fn is_unnest(name: &ObjectName) -> bool {
    match name.0.as_slice() {
        [name] => name
            .as_ident()
            .is_some_and(|name| names::fold(name) == "unnest"),
        _ => false,
    }
}

/// Gives the only column of a function the same name as its alias, or as the function.
fn name_column(alias: &mut Option<TableAlias>, function: &str) {
    let alias = alias.get_or_insert_with(|| TableAlias {
        explicit: true,
        name: Ident::with_quote('"', function),
        columns: Vec::new(),
        at: None,
    });
    if alias.columns.is_empty() {
        let name = alias.name.clone();
        let data_type = None;
        let column = TableAliasColumnDef { name, data_type };
        alias.columns.push(column);
    }
}

/// Returns true if all arguments are whole numbers.
fn are_numbers(args: &[FunctionArg]) -> bool {
    let is_number = |expr: &Expr| match expr {
        Expr::Value(literal) => {
            matches!(&literal.value, Value::Number(digits, _) if !digits.contains('.'))
        }
        _ => false,
    };
    args.iter().all(|arg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(Expr::UnaryOp { expr, .. })) => is_number(expr),
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => is_number(expr),
        _ => false,
    })
}

/// Returns the only argument of a call, if it calls the function with this name.
pub fn argument<'a>(function: &'a Function, name: &str) -> Option<&'a Expr> {
    let ([called], FunctionArguments::List(list)) = (function.name.0.as_slice(), &function.args)
    else {
        return None;
    };
    match list.args.as_slice() {
        [FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))]
            if names::fold(called.as_ident()?) == name && list.duplicate_treatment.is_none() =>
        {
            Some(argument)
        }
        _ => None,
    }
}
