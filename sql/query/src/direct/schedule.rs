//! Arranges a [`Draft`] as the steps of a [`Block`]. Each condition is tested as early as possible,
//! and each column is computed as late as possible.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use datafusion::common::{Column, Result};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::{AggregateFunction, Sort};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::utils::conjunction;
use datafusion::physical_expr::aggregate::LoweredAggregateBuilder;
use types::schema::Table;

use super::columns::{Columns, column, give_up, id_of, ids_in};
use super::draft::{Definition, Draft, Input, arguments, options};
use super::join_order::{Dependencies, Parts, Reach, selecting};
use super::prefixes::Equalities;
use super::program::{Block, Call, Grouping, Id, Scan, Step};
use crate::tables::covering;
use crate::tables::index_order::Order;
use crate::tables::keys::TableKeys;

/// Schedules the drafts of one query.
pub struct Scheduler<'a> {
    pub columns: Columns<'a>,
    /// The table of each scan so far, and the positions of the columns that it reads.
    pub scans: Vec<(Arc<Table>, Vec<usize>)>,
}

/// The state while one draft is scheduled.
struct Plan<'d> {
    of: Dependencies<'d>,
    /// The columns that the block needs.
    used: BTreeSet<Id>,
    /// The computed columns that have no step yet.
    pending: BTreeMap<Id, &'d Definition>,
    steps: Vec<Step>,
}

impl Scheduler<'_> {
    /// Returns the block that computes these columns of a draft.
    pub fn block(&mut self, draft: &Draft, output: Vec<Id>) -> Result<Block> {
        let mut used = draft.roots(&output);
        for (id, definition) in draft.computed.iter().rev() {
            if used.contains(id) {
                used.extend(definition.inputs());
            }
        }
        let pending = draft.computed.iter().filter(|(id, _)| used.contains(id));
        let mut plan = Plan {
            of: Dependencies::new(draft),
            pending: pending.map(|(id, of)| (*id, of)).collect(),
            used,
            steps: Vec::new(),
        };
        let is_fixed = |id: &Id| plan.of.of([*id]).is_empty();
        let fixed = Vec::from_iter(plan.pending.keys().copied().filter(is_fixed));
        self.compute(fixed, &mut plan)?;
        let before = std::mem::take(&mut plan.steps);
        let is_fixed = |of: &&Expr| plan.of.of(ids_in(of)).is_empty();
        let fixed = Vec::from_iter(draft.conditions.iter().filter(is_fixed));
        self.filter(fixed, &mut plan)?;
        let mut done = Parts::new();
        for (part, reach) in plan.of.order()? {
            let due = plan.of.conditions(part, &done).into_iter();
            let mut due = Vec::from_iter(due.map(|at| &draft.conditions[at]));
            let step = self.join((part, reach), done.is_empty(), &mut due, &mut plan)?;
            plan.steps.push(step);
            self.filter(due, &mut plan)?;
            done.insert(part);
        }
        self.compute(draft.order.iter().map(|(id, _)| *id), &mut plan)?;
        let steps = std::mem::take(&mut plan.steps);
        let mut kept: BTreeSet<Id> = plan.pending.values().flat_map(|of| of.inputs()).collect();
        kept.extend(draft.order.iter().map(|(id, _)| id).chain(&output));
        kept.retain(|id| !plan.pending.contains_key(id) && !plan.of.of([*id]).is_empty());
        self.compute(output.iter().copied(), &mut plan)?;
        Ok(Block {
            before,
            skip: draft.skip,
            fetch: draft.fetch,
            steps,
            kept: Vec::from_iter(kept),
            order: draft.order.clone(),
            after: plan.steps,
            outer: Vec::from_iter(draft.outer(&output)),
            output,
        })
    }

    /// Adds the steps for those of these columns that are still missing.
    fn compute(&mut self, ids: impl IntoIterator<Item = Id>, plan: &mut Plan<'_>) -> Result<()> {
        for id in ids {
            let Some(definition) = plan.pending.remove(&id) else {
                continue;
            };
            self.compute(definition.inputs(), plan)?;
            plan.steps.push(match definition {
                Definition::Expr(of) => Step::Compute(id, self.columns.compile(of.clone(), false)?),
                Definition::Subquery(wanted, draft) => {
                    Step::Subquery(id, *wanted, self.block(draft, draft.columns.clone())?)
                }
            });
        }
        Ok(())
    }

    /// Adds the steps for some conditions. Those that need further columns come last.
    fn filter(&mut self, conditions: Vec<&Expr>, plan: &mut Plan<'_>) -> Result<()> {
        let is_ready = |of: &Expr| !ids_in(of).iter().any(|id| plan.pending.contains_key(id));
        let (ready, others): (Vec<_>, Vec<_>) = conditions.into_iter().cloned().partition(is_ready);
        for condition in conjunction(ready).into_iter().chain(others) {
            self.compute(ids_in(&condition), plan)?;
            let compiled = self.columns.compile(condition, true)?;
            plan.steps.push(Step::Filter(compiled));
        }
        Ok(())
    }

    /// Returns the step that joins a part. Removes the conditions that need no test after it.
    fn join(
        &mut self,
        (part, reach): (usize, Reach),
        is_first: bool,
        conditions: &mut Vec<&Expr>,
        plan: &mut Plan<'_>,
    ) -> Result<Step> {
        let own = &plan.of.draft.parts[part];
        self.compute(own.inputs(), plan)?;
        let is_used = |at: &usize| plan.used.contains(&own.columns[*at]);
        let positions = Vec::from_iter((0..own.columns.len()).filter(is_used));
        let chosen = |all: &[Id]| Vec::from_iter(positions.iter().map(|at| all[*at]));
        Ok(match &own.input {
            Input::Query { draft, is_optional } => Step::Join {
                block: self.block(draft, chosen(&draft.columns))?,
                grouping: None,
                columns: chosen(&own.columns),
                is_optional: *is_optional,
            },
            Input::Groups(draft, calls) => {
                let mut output = arguments(calls);
                output.extend(&draft.columns);
                let calls = calls.iter().map(|call| self.call(call));
                Step::Join {
                    grouping: Some(Grouping {
                        keys: draft.columns.clone(),
                        calls: calls.collect::<Result<_>>()?,
                    }),
                    block: self.block(draft, Vec::from_iter(output))?,
                    columns: own.columns.clone(),
                    is_optional: false,
                }
            }
            Input::Table(table, keys) => {
                let mut filters = Vec::new();
                for condition in &*conditions {
                    filters.push(self.for_keys(condition, part, plan)?);
                }
                let order = match reach {
                    Reach::Row => None,
                    _ => first_order(part, is_first, keys, plan)?,
                };
                let may_be_covered = covering::is_possible(table, keys, &positions);
                let equal = Equalities {
                    filters: &filters,
                    fields: &self.columns.fields,
                };
                let prefix = equal.of_row(keys).or_else(|| match &order {
                    Some(order) => equal.of_rows(table, keys, order),
                    None => (equal.of_rows(table, keys, &Order::Keys { descending: false }))
                        .filter(|(prefix, _)| prefix.index.is_none() || !may_be_covered),
                });
                let (prefix, served) = prefix.unzip();
                let mut others = (0..).map(|at| !served.iter().flatten().any(|of| *of == at));
                conditions.retain(|_| others.next() == Some(true));
                let filters = Vec::from_iter(filters.into_iter().flatten());
                let columns = chosen(&own.columns);
                self.scans.push((Arc::clone(table), positions));
                Step::Scan(Scan {
                    number: self.scans.len() - 1,
                    keys: Arc::clone(keys),
                    columns,
                    selecting: (reach != Reach::Row).then(|| selecting(keys, &filters)),
                    filters,
                    prefix,
                    order,
                    may_be_covered,
                    is_keyed: reach > Reach::Whole,
                })
            }
        })
    }

    /// Returns a condition in terms of the keys of a table, and adds the steps for its values.
    fn for_keys(&mut self, expr: &Expr, part: usize, plan: &mut Plan<'_>) -> Result<Option<Expr>> {
        let mut values = Vec::new();
        let filter = plan.of.for_keys(expr, part, &mut |value| {
            let id = id_of(&value).map_or_else(|| self.columns.add_for(&value), Ok)?;
            values.push((id, value));
            Ok(id)
        })?;
        for (id, value) in values.into_iter().filter(|_| filter.is_some()) {
            self.compute(ids_in(&value), plan)?;
            if id_of(&value).is_none() {
                let compiled = self.columns.compile(value, false)?;
                plan.steps.push(Step::Compute(id, compiled));
            }
        }
        Ok(filter)
    }

    fn call(&self, call: &AggregateFunction) -> Result<Call> {
        let mut plain = call.clone();
        let filter = plain.params.filter.take().and_then(|of| id_of(&of));
        let term = |term: &Sort| Some((id_of(&term.expr)?, options(term)));
        let order = plain.params.order_by.iter().filter_map(term).collect();
        let plain = Expr::AggregateFunction(plain);
        let (inputs, schema) = self.columns.inputs(&plain)?;
        let props = self.columns.state.execution_props();
        let context = PhysicalPlanningContext::default();
        let builder =
            LoweredAggregateBuilder::new(&plain, &schema, &inputs.schema, props, &context);
        let function = builder.build()?.aggregate;
        Ok(Call {
            function,
            inputs,
            filter,
            order,
        })
    }
}

/// Returns the order in which the first rows of a table are enough, if there is one.
fn first_order(
    part: usize,
    is_first: bool,
    keys: &TableKeys,
    plan: &Plan<'_>,
) -> Result<Option<Order>> {
    let draft = plan.of.draft;
    if draft.order.is_empty() {
        // With the order of the keys, pages with different offsets fit together.
        return Ok(
            (is_first && draft.fetch.is_some()).then(|| match draft.takes_any {
                true => Order::By(Vec::new()),
                false => Order::Keys { descending: false },
            }),
        );
    }
    if plan.of.sorted_part() != Some(part) {
        return Ok(None);
    }
    let mut terms = Vec::new();
    for (id, options) in &draft.order {
        let Some(expr) = plan.of.for_keys(&column(*id), part, &mut |_| Ok(0))? else {
            return Ok(None);
        };
        terms.push(Sort::new(expr, !options.descending, options.nulls_first));
    }
    // DataFusion finds the nearest vectors by their index.
    let mut vectors = keys.searches.iter().filter_map(|index| index.vector());
    let sorted: BTreeSet<&Column> = terms.iter().flat_map(|of| of.expr.column_refs()).collect();
    if vectors.any(|vector| vector.column_refs().iter().any(|of| sorted.contains(of))) {
        return give_up();
    }
    Ok(Some(Order::By(terms)))
}
