//! Finds the results that PostgreSQL knows as `json`, `record`, `void` or arrays of enum
//! values, see [`ResultColumn::exact`].
//!
//! Plans have one type for `json` and `jsonb`. The function, cast or column from which a value
//! comes tells which of them it is.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType as ArrowType, Field, FieldRef, Fields};
use datafusion::common::{Column, DFSchema, ExprSchema};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan};
use sql_catalog::answer::{ExactType, ResultColumn};
use sql_functions::expr_types::ExprTypes;
use sql_functions::postgres::is_record;
use sql_functions::values::composites::has_row_type;
use sql_functions::values::type_names::{Modifier, modifier};
use sql_functions::values::{convert, enums, lists, wire_types};
use types::value::DataType;

use crate::corrections::rewrite::conversion::{is_jsonb, target};
use crate::pg_catalog::type_oid;

/// The object id of `text`.
const TEXT: u32 = 25;
/// The object id of `record`.
const RECORD: u32 = 2249;
/// The object id of `void`.
const VOID: u32 = 2278;
/// The object id of `record[]`.
const RECORD_ARRAY: u32 = 2287;

/// The beginnings of the names of functions that return `json`, or a list of it.
const OF_JSON: [&str; 10] = [
    "$json_array",
    "$json_of_",
    "$json_with_blanks",
    "$outer_row",
    "$row",
    "$written_",
    "array_to_json",
    "json_",
    "row_to_json",
    "to_json",
];

/// The kind of JSON in a value, or in the elements of an array.
#[derive(Clone, Default)]
enum Kind {
    /// The value is no JSON, or takes its type from the values next to it.
    #[default]
    Open,
    Json,
    Jsonb,
    /// A row of these values.
    Row(Arc<[RowValue]>),
    /// The empty text that `pg_sleep` returns.
    Void,
}

/// One of the values that a row lists.
#[derive(Clone)]
struct RowValue {
    kind: Kind,
    /// Its type, if that is known. In the type of the row, a UUID or JSON may have become a text.
    field: Option<FieldRef>,
}

impl RowValue {
    fn or(&self, other: &RowValue) -> RowValue {
        let type_of = |value: &RowValue| value.field.as_deref().map(lists::data_type);
        let is_same = type_of(self) == type_of(other);
        RowValue {
            kind: self.kind.clone().or(other.kind.clone()),
            field: self.field.clone().filter(|_| is_same),
        }
    }

    /// Returns the field of a UUID, of JSON, or of an array of them.
    fn named_field(&self) -> Option<&FieldRef> {
        let field = self.field.as_ref()?;
        let item = match lists::data_type(field) {
            DataType::Array(of) => of.innermost(),
            other => other,
        };
        matches!(item, DataType::Json | DataType::Uuid).then_some(field)
    }
}

/// Returns true if a row with these fields can consist of these values. A row that was taken from
/// another one has the kind of the outer row.
fn are_values_of(values: &[RowValue], fields: &Fields) -> bool {
    let mut pairs = values.iter().zip(fields);
    values.len() == fields.len()
        && pairs.all(|(value, field)| match &value.field {
            Some(own) => own.data_type() == field.data_type(),
            None => !is_record(field.data_type()) && !matches!(value.kind, Kind::Row(_)),
        })
}

impl Kind {
    fn of_field(field: &Field) -> Kind {
        match convert::holds_json(lists::data_type(field)) {
            true if convert::is_plain_json(field) => Kind::Json,
            true => Kind::Jsonb,
            false => Kind::Open,
        }
    }

    /// Returns the kind of a value that can be either. PostgreSQL does not mix `json` and `jsonb`,
    /// so next to `jsonb`, a `json` is a literal or a parameter that has been converted.
    fn or(self, other: Kind) -> Kind {
        match (self, other) {
            (Kind::Void, _) | (_, Kind::Void) => Kind::Open,
            (Kind::Row(a), Kind::Row(b)) => {
                Kind::Row(a.iter().zip(b.iter()).map(|(a, b)| a.or(b)).collect())
            }
            (Kind::Open, kind) | (_, kind @ Kind::Jsonb) | (kind, _) => kind,
        }
    }
}

/// Sets the exact types of the columns of a plan's result.
pub fn add(columns: &mut [ResultColumn], plan: &LogicalPlan) {
    let may_differ = |column: &ResultColumn| {
        matches!(
            column.data_type,
            DataType::Text | DataType::Json | DataType::Array(_)
        )
    };
    if !columns.iter().any(may_differ) {
        return;
    }
    for (at, (column, kind)) in columns.iter_mut().zip(kinds(plan)).enumerate() {
        // The last projection converts records to texts.
        let field = match plan {
            LogicalPlan::Projection(last) if column.is_record => {
                let record = last.expr[at].column_refs().into_iter().next();
                record.and_then(|of| last.input.schema().field_from_column(of).ok())
            }
            _ => Some(plan.schema().field(at)),
        };
        column.exact = field.and_then(|field| exact(field, &kind));
    }
}

/// Returns true if a column of a plan's result is `json`, and not `jsonb`.
pub fn is_plain_json(plan: &LogicalPlan, at: usize) -> bool {
    convert::data_type(plan.schema().field(at)) == DataType::Json
        && matches!(kinds(plan).get(at), Some(Kind::Json))
}

/// Returns the exact type of an expression over columns that come from tables or results.
pub fn of_expr(expr: &Expr, schema: &DFSchema) -> Option<ExactType> {
    let field = expr.field(schema).ok()?;
    if !is_record(field.data_type()) && !convert::holds_json(lists::data_type(&field)) {
        return exact(&field, &Kind::Open);
    }
    let inputs = Inputs(vec![(schema, of_fields(schema))]);
    exact(&field, &inputs.kind(expr))
}

fn exact(field: &Field, kind: &Kind) -> Option<ExactType> {
    let (oid, row) = match field.data_type() {
        ArrowType::List(item) => (RECORD_ARRAY, item.data_type()),
        other => (RECORD, other),
    };
    let ArrowType::Struct(of_row) = row else {
        let of = lists::data_type(field);
        return match kind {
            Kind::Json if convert::holds_json(of) => Some(wire_types::plain_json(of)),
            Kind::Void => Some(ExactType {
                oid: VOID,
                fields: Vec::new(),
            }),
            _ => lists::enum_of(field).map(|of| wire_types::enum_array(of.id)),
        };
    };
    let mut fields = Vec::new();
    let values = match kind {
        Kind::Row(values) => &values[..],
        _ => &[],
    };
    let is_listed = !has_row_type(row) && are_values_of(values, of_row);
    for (at, field) in of_row.iter().enumerate() {
        let named = values.get(at).and_then(RowValue::named_field);
        let field = named.filter(|_| is_listed).unwrap_or(field);
        let known = values.get(at).map(|value| value.kind.clone());
        match exact(field, &known.unwrap_or_else(|| Kind::of_field(field))) {
            // Drivers do not look up the types in a record, so they would not know an enum type.
            _ if lists::enum_of(field).is_some() => fields.push(type_oid(field)),
            _ if enums::of(field).is_some() || field.data_type().is_null() => fields.push(TEXT),
            Some(exact) => {
                fields.push(exact.oid);
                fields.extend(exact.fields);
                fields.extend(is_record(field.data_type()).then_some(0));
            }
            None => fields.push(type_oid(field)),
        }
    }
    Some(ExactType { oid, fields })
}

fn of_fields(schema: &DFSchema) -> Vec<Kind> {
    let fields = schema.fields().iter();
    fields.map(|field| Kind::of_field(field)).collect()
}

/// Returns the kinds of the columns of a plan.
fn kinds(plan: &LogicalPlan) -> Vec<Kind> {
    let inputs = match plan {
        LogicalPlan::Subquery(subquery) => return kinds(&subquery.subquery),
        LogicalPlan::SubqueryAlias(alias) => return kinds(&alias.input),
        LogicalPlan::RecursiveQuery(query) => return kinds(&query.static_term),
        plan => plan.inputs().into_iter(),
    };
    let inputs = Inputs(inputs.map(|of| (&**of.schema(), kinds(of))).collect());
    let of_all = |exprs: &[Expr]| -> Vec<Kind> { exprs.iter().map(|of| inputs.kind(of)).collect() };
    let by_name = || {
        let columns = plan.schema().columns().into_iter();
        columns.map(|column| inputs.column(&column))
    };
    let ending_with = |last: &[Expr]| {
        let before = plan.schema().fields().len().saturating_sub(last.len());
        by_name().take(before).chain(of_all(last)).collect()
    };
    match plan {
        LogicalPlan::Projection(projection) => of_all(&projection.expr),
        LogicalPlan::Distinct(Distinct::On(distinct)) => of_all(&distinct.select_expr),
        LogicalPlan::Window(window) => ending_with(&window.window_expr),
        LogicalPlan::Aggregate(groups) => match groups.group_expr.as_slice() {
            [Expr::GroupingSet(_)] => ending_with(&groups.aggr_expr),
            keys => [of_all(keys), of_all(&groups.aggr_expr)].concat(),
        },
        LogicalPlan::Values(values) => common(values.values.iter().map(|row| of_all(row))),
        LogicalPlan::Union(_) => common(inputs.0.iter().map(|(_, kinds)| kinds.clone())),
        LogicalPlan::Unnest(unnest) => {
            let column = |at: &usize| Column::from(unnest.input.schema().qualified_field(*at));
            let sources = unnest.dependency_indices.iter();
            sources.map(|at| inputs.column(&column(at))).collect()
        }
        _ if inputs.0.is_empty() => of_fields(plan.schema()),
        _ => by_name().collect(),
    }
}

/// Returns the kinds of columns that have the values of all these rows.
fn common(rows: impl Iterator<Item = Vec<Kind>>) -> Vec<Kind> {
    let both = |a: Vec<Kind>, b: Vec<Kind>| a.into_iter().zip(b).map(|(a, b)| a.or(b)).collect();
    rows.reduce(both).unwrap_or_default()
}

/// The columns that an expression can use, with their kinds.
struct Inputs<'a>(Vec<(&'a DFSchema, Vec<Kind>)>);

impl Inputs<'_> {
    fn column(&self, column: &Column) -> Kind {
        let mut inputs = self.0.iter();
        let found = inputs.find_map(|(of, kinds)| kinds.get(of.maybe_index_of_column(column)?));
        found.cloned().unwrap_or_default()
    }

    fn kind(&self, expr: &Expr) -> Kind {
        match expr {
            Expr::Alias(alias) => self.kind(&alias.expr),
            Expr::Column(column) => self.column(column),
            Expr::OuterReferenceColumn(field, _) => Kind::of_field(field),
            Expr::Cast(cast) if modifier(&cast.field) == Some(Modifier::Jsonb) => Kind::Jsonb,
            Expr::Cast(cast) => match Kind::of_field(&cast.field) {
                Kind::Open => self.any([&*cast.expr]),
                _ if is_record(cast.field.data_type()) => self.kind(&cast.expr),
                _ => Kind::Json,
            },
            Expr::Case(case) => {
                let results = case.when_then_expr.iter().map(|(_, result)| &**result);
                self.any(results.chain(case.else_expr.as_deref()))
            }
            Expr::ScalarSubquery(subquery) => {
                let first = kinds(&subquery.subquery).into_iter().next();
                first.unwrap_or_default()
            }
            Expr::AggregateFunction(call) => self.any(&call.params.args),
            Expr::WindowFunction(call) => self.any(&call.params.args),
            Expr::ScalarFunction(call) => self.call(expr, call),
            _ => Kind::Open,
        }
    }

    fn call(&self, expr: &Expr, call: &ScalarFunction) -> Kind {
        let row = |values: &mut dyn Iterator<Item = &Expr>| {
            Kind::Row(values.map(|value| self.row_value(value)).collect())
        };
        match call.func.name() {
            _ if is_jsonb(expr) => Kind::Jsonb,
            _ if let Some(to) = target(expr) => match Kind::of_field(to) {
                Kind::Open => Kind::Open,
                _ => Kind::Json,
            },
            "pg_sleep" => Kind::Void,
            "struct" => row(&mut call.args.iter()),
            "named_struct" | "$record" => row(&mut call.args.iter().skip(1).step_by(2)),
            name if OF_JSON.iter().any(|start| name.starts_with(start)) => Kind::Json,
            name if name.starts_with("$json_") => Kind::Jsonb,
            name if name.starts_with("$field_") && self.is_plain_json(expr) => Kind::Json,
            "->" | "#>" => self.any(call.args.first()),
            _ => self.any(&call.args),
        }
    }

    fn field(&self, expr: &Expr) -> Option<FieldRef> {
        self.0.iter().find_map(|(of, _)| expr.field(of).ok())
    }

    /// Returns true for a field that the type of its row declares as `json`.
    fn is_plain_json(&self, part: &Expr) -> bool {
        self.field(part)
            .is_some_and(|field| convert::is_plain_json(&field))
    }

    fn row_value(&self, value: &Expr) -> RowValue {
        RowValue {
            kind: self.kind(value),
            field: self.field(value),
        }
    }

    /// Returns the kind of a value that can be any of these.
    fn any<'e>(&self, values: impl IntoIterator<Item = &'e Expr>) -> Kind {
        let kinds = values.into_iter().map(|value| self.kind(value));
        kinds.fold(Kind::Open, Kind::or)
    }
}
