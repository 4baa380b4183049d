//! Flattens a logical plan that still has its correlated subqueries. Joins, filters and select
//! lists become one [`Draft`], up to a LIMIT, an aggregate or the optional side of a join.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::{DataType as ArrowType, Field};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchemaRef, NullEquality, Result};
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::expr::{AggregateFunction, InSubquery, Sort};
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{
    Distinct, Expr, Join, JoinType, LogicalPlan, TableScan, Volatility, lit,
};
use sql_functions::values::{convert, lists, wire_types};
use types::schema::Table;
use types::value::{DataType, ElementType};

use super::columns::{Columns, column, give_up, id_of, ids_in};
use super::program::{Id, Wanted};
use crate::corrections::rewrite::arrays;
use crate::corrections::rewrite::slots::{Origin, Slot};
use crate::guards::checkpoints;
use crate::plan_visitors::{is_lateral, subquery_of};
use crate::tables::first_rows::deciding_order;
use crate::tables::keys::{TableKeys, compares_like_keys};
use crate::tables::provider::StoredTable;

/// The aggregates that need nothing from DataFusion's optimizer.
const AGGREGATES: [&str; 10] = [
    "array_agg",
    "avg",
    "bool_and",
    "bool_or",
    "count",
    "first_value",
    "max",
    "min",
    "string_agg",
    "sum",
];

/// The combinations of rows of some parts that satisfy some conditions.
#[derive(Default)]
pub struct Draft {
    pub parts: Vec<Part>,
    /// Each of these columns depends only on columns with lower ids.
    pub computed: BTreeMap<Id, Definition>,
    pub conditions: Vec<Expr>,
    pub order: Vec<(Id, SortOptions)>,
    pub skip: Option<Id>,
    pub fetch: Option<Id>,
    /// True if it does not matter which rows are the first ones.
    pub takes_any: bool,
    /// The columns of the result.
    pub columns: Vec<Id>,
}

/// An item of FROM, and the ids of its columns.
pub struct Part {
    pub columns: Vec<Id>,
    pub input: Input,
}

/// The source of the rows of a [`Part`].
pub enum Input {
    Table(Arc<Table>, Arc<TableKeys>),
    Query {
        draft: Draft,
        is_optional: bool,
    },
    /// The groups by the columns of a draft, with calls of aggregates.
    Groups(Draft, Vec<AggregateFunction>),
}

/// How a column is computed.
pub enum Definition {
    Expr(Expr),
    Subquery(Wanted, Draft),
}

impl Definition {
    /// Returns the columns that it uses.
    pub fn inputs(&self) -> BTreeSet<Id> {
        match self {
            Definition::Expr(expr) => ids_in(expr),
            Definition::Subquery(_, draft) => draft.outer(&[]),
        }
    }
}

impl Part {
    /// Returns the columns of other parts and of outer queries that it uses.
    pub fn inputs(&self) -> BTreeSet<Id> {
        match &self.input {
            Input::Table(..) => BTreeSet::new(),
            Input::Query { draft, .. } => draft.outer(&[]),
            Input::Groups(draft, calls) => draft.outer(&Vec::from_iter(arguments(calls))),
        }
    }
}

/// Returns the columns that some calls use.
pub fn arguments(calls: &[AggregateFunction]) -> BTreeSet<Id> {
    let calls = calls.iter().cloned().map(Expr::AggregateFunction);
    calls.flat_map(|call| ids_in(&call)).collect()
}

impl Draft {
    /// Returns the columns that the draft uses, or that are among `more`, and are not its own.
    pub fn outer(&self, more: &[Id]) -> BTreeSet<Id> {
        let mut used = self.roots(&self.columns);
        used.extend(more);
        used.extend(self.computed.values().flat_map(Definition::inputs));
        used.retain(|id| !self.computed.contains_key(id) && self.part_of(*id).is_none());
        used
    }

    /// Returns `wanted`, and the columns that the clauses and the parts use.
    pub fn roots(&self, wanted: &[Id]) -> BTreeSet<Id> {
        let mut used: BTreeSet<Id> = self.conditions.iter().flat_map(ids_in).collect();
        used.extend(self.parts.iter().flat_map(Part::inputs));
        used.extend(self.order.iter().map(|(id, _)| id));
        used.extend(self.skip.iter().chain(&self.fetch).chain(wanted));
        used
    }

    /// Returns the position of the part that has a column.
    pub fn part_of(&self, id: Id) -> Option<usize> {
        self.parts.iter().position(|of| of.columns.contains(&id))
    }

    /// Tests a condition before the rows are grouped, if it needs only the keys of one part's
    /// groups and values from outside. Returns false otherwise.
    fn test_early(&mut self, condition: &Expr) -> Result<bool> {
        let is_own = |id: &Id| self.part_of(*id).is_some() || self.computed.contains_key(id);
        let own = Vec::from_iter(ids_in(condition).into_iter().filter(is_own));
        let Some(at) = own.first().and_then(|id| self.part_of(*id)) else {
            return Ok(false);
        };
        let Part {
            columns,
            input: Input::Groups(rows, _),
        } = &mut self.parts[at]
        else {
            return Ok(false);
        };
        let key = |id: Id| rows.columns.get(columns.iter().position(|of| *of == id)?);
        if rows.is_limited() || !own.iter().all(|id| key(*id).is_some()) {
            return Ok(false);
        }
        let early = condition.clone().transform_up(|part| {
            let key = id_of(&part).and_then(key);
            Ok(key.map_or(Transformed::no(part), |id| Transformed::yes(column(*id))))
        });
        let early = early.data()?;
        if !rows.test_early(&early)? {
            rows.conditions.push(early);
        }
        Ok(true)
    }

    fn is_limited(&self) -> bool {
        self.skip.is_some() || self.fetch.is_some()
    }

    fn is_plain(&self) -> bool {
        !self.is_limited() && self.order.is_empty()
    }

    fn of(columns: Vec<Id>, input: Input) -> Draft {
        Draft {
            columns: columns.clone(),
            parts: vec![Part { columns, input }],
            ..Draft::default()
        }
    }
}

/// The columns that an expression can name.
#[derive(Clone)]
struct Scope {
    schema: DFSchemaRef,
    ids: Vec<Id>,
    /// False for the left side of a join whose right side is not LATERAL.
    is_visible: bool,
}

impl Scope {
    fn of(plan: &LogicalPlan, draft: &Draft) -> Scope {
        Scope {
            schema: Arc::clone(plan.schema()),
            ids: draft.columns.clone(),
            is_visible: true,
        }
    }

    fn find(&self, name: &Column) -> Option<Id> {
        let at = self.schema.maybe_index_of_column(name)?;
        self.ids.get(at).copied()
    }
}

/// Converts the plans of one query.
pub struct Drafter<'a> {
    pub columns: Columns<'a>,
    pub slots: Vec<(Id, Slot)>,
    /// The expressions that depend only on slots.
    pub constants: Vec<(Id, Expr)>,
    /// The scopes of the enclosing queries. The nearest one is last.
    scopes: Vec<Scope>,
}

impl<'a> Drafter<'a> {
    pub fn new(columns: Columns<'a>) -> Drafter<'a> {
        Drafter {
            columns,
            slots: Vec::new(),
            constants: Vec::new(),
            scopes: Vec::new(),
        }
    }

    /// Returns the draft of a plan, or an error if the direct executor cannot run it.
    pub fn draft(&mut self, plan: &LogicalPlan) -> Result<Draft> {
        checkpoints::check()?;
        match plan {
            LogicalPlan::TableScan(scan) => self.table(scan),
            LogicalPlan::EmptyRelation(of) if of.produce_one_row => Ok(Draft::default()),
            LogicalPlan::SubqueryAlias(alias) => self.draft(&alias.input),
            LogicalPlan::Subquery(lateral) => self.draft(&lateral.subquery),
            LogicalPlan::Projection(shown) => {
                let (mut draft, scope) = self.input(&shown.input, |_| true)?;
                let mut columns = Vec::new();
                for (expr, field) in shown.expr.iter().zip(shown.schema.fields()) {
                    columns.push(self.define(expr, Some(field), &mut draft, &scope)?);
                }
                Ok(Draft { columns, ..draft })
            }
            LogicalPlan::Filter(filter) => {
                let (mut draft, scope) = self.input(&filter.input, |of| !of.is_limited())?;
                self.require(&filter.predicate, &mut draft, &scope)?;
                Ok(draft)
            }
            LogicalPlan::Sort(sort) if sort.fetch.is_none() => {
                let (mut draft, scope) = self.input(&sort.input, Draft::is_plain)?;
                for term in &sort.expr {
                    // Its subquery may use columns that the select list has left out.
                    if term.expr.exists(|part| Ok(subquery_of(part).is_some()))? {
                        return give_up();
                    }
                    let id = self.define(&term.expr, None, &mut draft, &scope)?;
                    draft.order.push((id, options(term)));
                }
                Ok(draft)
            }
            LogicalPlan::Limit(limit) => {
                let (mut draft, scope) = self.input(&limit.input, |of| !of.is_limited())?;
                let mut count = |count: &Option<Box<Expr>>| {
                    let define = |count| self.define(count, None, &mut draft, &scope);
                    count.as_deref().map(define).transpose()
                };
                (draft.skip, draft.fetch) = (count(&limit.skip)?, count(&limit.fetch)?);
                Ok(draft)
            }
            LogicalPlan::Join(join) => self.join(join),
            LogicalPlan::Aggregate(of) => {
                self.groups(plan, &of.input, &of.group_expr, &of.aggr_expr)
            }
            LogicalPlan::Distinct(Distinct::All(input)) => {
                let keys = Vec::from_iter(input.schema().columns().into_iter().map(Expr::from));
                self.groups(plan, input, &keys, &[])
            }
            _ => give_up(),
        }
    }

    fn table(&mut self, scan: &TableScan) -> Result<Draft> {
        let provider = source_as_provider(&scan.source)?;
        let is_whole = scan.projection.is_none() && scan.filters.is_empty() && scan.fetch.is_none();
        let (true, Some(stored)) = (is_whole, provider.downcast_ref::<StoredTable>()) else {
            return give_up();
        };
        let fields = scan.projected_schema.fields().iter();
        let columns = fields.map(|field| self.columns.add(field)).collect();
        let (table, keys) = stored.definitions();
        Ok(Draft::of(columns, Input::Table(table, keys)))
    }

    /// Returns the draft of an input. Unless it `suits` the next operator, it becomes a part.
    fn input(&mut self, plan: &LogicalPlan, suits: fn(&Draft) -> bool) -> Result<(Draft, Scope)> {
        let mut draft = self.draft(plan)?;
        if !suits(&draft) {
            draft = self.as_part(draft, false);
        }
        let scope = Scope::of(plan, &draft);
        Ok((draft, scope))
    }

    fn as_part(&mut self, draft: Draft, is_optional: bool) -> Draft {
        let copy = |id: &Id| self.columns.add(&Arc::clone(&self.columns.fields[*id]));
        let columns = draft.columns.iter().map(copy).collect();
        Draft::of(columns, Input::Query { draft, is_optional })
    }

    fn join(&mut self, join: &Join) -> Result<Draft> {
        let is_optional = match (join.join_type, join.null_equality) {
            (JoinType::Inner, NullEquality::NullEqualsNothing) => false,
            (JoinType::Left, NullEquality::NullEqualsNothing) => true,
            _ => return give_up(),
        };
        let (mut left, mut scope) = self.input(&join.left, Draft::is_plain)?;
        scope.is_visible = is_lateral(&join.right);
        self.scopes.push(scope);
        let (mut right, _) = self.input(&join.right, Draft::is_plain)?;
        self.scopes.pop();
        let both = Scope {
            schema: Arc::clone(&join.schema),
            ids: [&left.columns[..], &right.columns[..]].concat(),
            is_visible: true,
        };
        let equal = join.on.iter().map(|(a, b)| a.clone().eq(b.clone()));
        let mut conditions = equal.chain(join.filter.clone());
        if is_optional {
            (conditions.by_ref()).try_for_each(|of| self.require(&of, &mut right, &both))?;
            right = self.as_part(right, true);
        }
        left.parts.extend(right.parts);
        left.computed.extend(right.computed);
        left.conditions.extend(right.conditions);
        left.columns.extend(right.columns);
        conditions.try_for_each(|of| self.require(&of, &mut left, &both))?;
        Ok(left)
    }

    fn groups(
        &mut self,
        plan: &LogicalPlan,
        input: &LogicalPlan,
        keys: &[Expr],
        calls: &[Expr],
    ) -> Result<Draft> {
        let (mut draft, scope) = self.input(input, |_| true)?;
        let mut columns = Vec::new();
        for key in keys {
            let id = self.define(key, None, &mut draft, &scope)?;
            // Equal values of these types can have different bytes.
            let of = self.columns.fields[id].data_type();
            if of.is_floating() || of.is_nested() {
                return give_up();
            }
            columns.push(id);
        }
        let calls = calls.iter().map(|call| self.call(call, &mut draft, &scope));
        let calls = calls.collect::<Result<Vec<_>>>()?;
        draft.columns = columns;
        if keys.is_empty() && draft.is_plain() {
            self.take_extreme(&calls, &mut draft)?;
        }
        let fields = plan.schema().fields().iter();
        let columns: Vec<Id> = fields.map(|field| self.columns.add(field)).collect();
        match columns.len() == keys.len() + calls.len() {
            true => Ok(Draft::of(columns, Input::Groups(draft, calls))),
            false => give_up(),
        }
    }

    /// Returns the call of an aggregate, with only columns and literals in it.
    fn call(&mut self, call: &Expr, draft: &mut Draft, scope: &Scope) -> Result<AggregateFunction> {
        let Expr::AggregateFunction(mut call) = call.clone().unalias() else {
            return give_up();
        };
        let (name, params) = (call.func.name(), &mut call.params);
        let may_be_distinct = matches!(name, "array_agg" | "count" | "string_agg");
        if !AGGREGATES.contains(&name) || (params.distinct && !may_be_distinct) {
            return give_up();
        }
        for arg in &mut params.args {
            let id = self.define(arg, None, draft, scope)?;
            let of = self.columns.fields[id].data_type();
            if params.distinct && (of.is_floating() || of.is_nested()) {
                return give_up();
            }
            *arg = match draft.computed.get(&id) {
                Some(Definition::Expr(literal @ Expr::Literal(..))) => literal.clone(),
                _ => column(id),
            };
        }
        let terms = params.order_by.iter_mut().map(|term| &mut term.expr);
        for expr in terms.chain(params.filter.as_deref_mut()) {
            *expr = column(self.define(expr, None, draft, scope)?);
        }
        Ok(call)
    }

    /// Limits a draft to the row that decides `min` or `max`.
    fn take_extreme(&mut self, calls: &[AggregateFunction], draft: &mut Draft) -> Result<()> {
        let first = |call: &AggregateFunction| {
            let term = deciding_order(&Expr::AggregateFunction(call.clone()))?.pop()?;
            let id = id_of(&term.expr)?;
            let of = lists::data_type(&self.columns.fields[id]);
            compares_like_keys(of).then(|| (id, options(&term)))
        };
        match calls.iter().map(first).collect::<Option<Vec<_>>>() {
            Some(order) if order.len() == 1 => draft.order = order,
            // DataFusion reads one row for each of them.
            Some(order) if order.len() > 1 => return give_up(),
            _ => return Ok(()),
        }
        self.limit_to(1, draft)
    }

    fn limit_to(&mut self, rows: i64, draft: &mut Draft) -> Result<()> {
        let id = self.columns.add_for(&lit(rows))?;
        draft.computed.insert(id, Definition::Expr(lit(rows)));
        draft.fetch = Some(id);
        Ok(())
    }

    fn require(&mut self, condition: &Expr, draft: &mut Draft, scope: &Scope) -> Result<()> {
        let condition = self.expr(condition, draft, scope)?;
        for condition in split_conjunction_owned(self.with_constants(condition)?) {
            if condition != lit(true) && !draft.test_early(&condition)? {
                draft.conditions.push(condition);
            }
        }
        Ok(())
    }

    /// Returns a column with the values of an expression, whose type may be known.
    fn define(
        &mut self,
        expr: &Expr,
        field: Option<&Field>,
        draft: &mut Draft,
        scope: &Scope,
    ) -> Result<Id> {
        let expr = self.expr(expr, draft, scope)?;
        let field = match (id_of(&expr), field) {
            (Some(id), _) => return Ok(id),
            (None, Some(field)) => Arc::new(field.clone()),
            (None, None) => self.columns.field(&expr)?,
        };
        let expr = self.with_constants(expr)?;
        let id = self.columns.add(&field);
        draft.computed.insert(id, Definition::Expr(expr));
        Ok(id)
    }

    /// Returns an expression over numbered columns. Its slots and subqueries become such columns.
    fn expr(&mut self, expr: &Expr, draft: &mut Draft, scope: &Scope) -> Result<Expr> {
        let numbered = expr.clone().transform_up(|part| {
            let found = |id: Option<Id>| id.map_or_else(give_up, |id| Ok(column(id)));
            Ok(Transformed::yes(match &part {
                Expr::Column(name) => found(scope.find(name))?,
                Expr::OuterReferenceColumn(_, name) => {
                    let mut scopes = self.scopes.iter().rev();
                    let outer = scopes.find(|of| of.find(name).is_some());
                    found(
                        outer
                            .filter(|of| of.is_visible)
                            .and_then(|of| of.find(name)),
                    )?
                }
                Expr::Alias(alias) if alias.metadata.is_none() => Expr::clone(&alias.expr),
                Expr::ScalarFunction(call) => match Slot::of(&part) {
                    Some(slot) => self.slot(slot)?,
                    None if call.func.signature().volatility == Volatility::Immutable => part,
                    None => return give_up(),
                },
                Expr::ScalarSubquery(of) => {
                    self.subquery(Wanted::Value, &of.subquery, draft, scope)?
                }
                Expr::Exists(of) => {
                    let exists =
                        self.subquery(Wanted::Exists, &of.subquery.subquery, draft, scope)?;
                    if of.negated { !exists } else { exists }
                }
                Expr::InSubquery(is_in) => self.is_in(is_in, draft, scope)?,
                Expr::Alias(_)
                | Expr::SetComparison(_)
                | Expr::GroupingSet(_)
                | Expr::HigherOrderFunction(_)
                | Expr::Placeholder(_) => return give_up(),
                _ => part,
            }))
        });
        numbered.data()
    }

    fn slot(&mut self, slot: &Slot) -> Result<Expr> {
        if matches!(slot.origin, Origin::Open(..)) {
            return give_up();
        }
        if let Some((id, _)) = self.slots.iter().find(|(_, known)| known == slot) {
            return Ok(column(*id));
        }
        let id = self.columns.add(&slot.field);
        self.slots.push((id, slot.clone()));
        Ok(column(id))
    }

    /// Simplifies an expression, and replaces the parts that depend only on slots with columns.
    fn with_constants(&mut self, expr: Expr) -> Result<Expr> {
        let hoisted = self.columns.simplified(expr)?.transform_down(|part| {
            let ids = ids_in(&part);
            let is_slot = |id: &Id| self.slots.iter().any(|(of, _)| of == id);
            if id_of(&part).is_some() || ids.is_empty() || !ids.iter().all(is_slot) {
                return Ok(Transformed::no(part));
            }
            let id = self.columns.add_for(&part)?;
            self.constants.push((id, part));
            Ok(Transformed::new(column(id), true, TreeNodeRecursion::Jump))
        });
        hoisted.data()
    }

    fn subquery(
        &mut self,
        wanted: Wanted,
        plan: &LogicalPlan,
        draft: &mut Draft,
        scope: &Scope,
    ) -> Result<Expr> {
        self.scopes.push(scope.clone());
        let mut inner = self.draft(plan)?;
        self.scopes.pop();
        let field = match (wanted, &plan.schema().fields()[..]) {
            (Wanted::Exists, _) => {
                if inner.is_plain() {
                    inner.takes_any = true;
                    self.limit_to(1, &mut inner)?;
                }
                inner.columns.clear();
                Field::new("", ArrowType::Boolean, true)
            }
            (Wanted::Value, [field]) => Field::clone(field),
            (Wanted::List, [field]) => match listed_type(field) {
                Some(of) => lists::field("", of, true),
                None => return give_up(),
            },
            _ => return give_up(),
        };
        let id = self.columns.add(&field);
        let definition = Definition::Subquery(wanted, inner);
        draft.computed.insert(id, definition);
        Ok(column(id))
    }

    /// Returns `value IN (SELECT …)` as `value = ANY (ARRAY(SELECT …))`, which keys can use.
    fn is_in(&mut self, is_in: &InSubquery, draft: &mut Draft, scope: &Scope) -> Result<Expr> {
        let (plan, value) = (&is_in.subquery.subquery, Expr::clone(&is_in.expr));
        let list = self.subquery(Wanted::List, plan, draft, scope)?;
        let is_same =
            listed_type(&*self.columns.field(&value)?) == listed_type(plan.schema().field(0));
        let (true, Some(any)) = (is_same, arrays::function("$any")) else {
            return give_up();
        };
        let found = any.call(vec![lit("="), value, list]);
        Ok(if is_in.negated { !found } else { found })
    }
}

/// Returns the type of a column whose values an array compares as a join does.
fn listed_type(field: &Field) -> Option<ElementType> {
    let of = convert::data_type(field);
    let is_simple = of.is_whole() || matches!(of, DataType::Text | DataType::Uuid);
    let is_plain = convert::arrow_type(of) == *field.data_type() && !wire_types::is_char(field);
    of.try_into().ok().filter(|_| is_simple && is_plain)
}

/// Returns the direction of a term of ORDER BY.
pub fn options(term: &Sort) -> SortOptions {
    SortOptions {
        descending: !term.asc,
        nulls_first: term.nulls_first,
    }
}
