//! Finds the keys by which the tables of a [`Draft`] can be reached, and chooses their order. It
//! knows no data, so it gives up where DataFusion would have to try several ways.

use std::collections::{BTreeMap, BTreeSet};

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::utils::{split_binary, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, lit};

use super::columns::{give_up, id_of, ids_in};
use super::draft::{Definition, Draft, Input};
use super::program::Id;
use crate::guards::checkpoints;
use crate::tables::keys::{KeyPart, TableKeys, bare};

/// Maximum number of computed columns that a condition for keys may expand.
const EXPANDED_MAX: usize = 16;

/// How well some conditions narrow a table. A later variant is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    Whole,
    /// The optional side of a join, which removes no rows.
    Optional,
    Range,
    /// The first part of a key has listed values.
    Listed,
    /// All parts of a unique key have one value.
    Row,
}

/// The parts of a draft, by their positions.
pub type Parts = BTreeSet<usize>;

/// Knows on which parts of a draft its columns depend.
pub struct Dependencies<'d> {
    pub draft: &'d Draft,
    of_computed: BTreeMap<Id, Parts>,
}

impl<'d> Dependencies<'d> {
    pub fn new(draft: &'d Draft) -> Dependencies<'d> {
        let mut known = Dependencies {
            draft,
            of_computed: BTreeMap::new(),
        };
        for (id, definition) in &draft.computed {
            let parts = known.of(definition.inputs());
            known.of_computed.insert(*id, parts);
        }
        known
    }

    /// Returns the parts on which some columns depend.
    pub fn of(&self, ids: impl IntoIterator<Item = Id>) -> Parts {
        let mut parts = Parts::new();
        for id in ids {
            parts.extend(self.of_computed.get(&id).into_iter().flatten());
            parts.extend(self.draft.part_of(id));
        }
        parts
    }

    /// Returns the positions of the conditions that can be tested once `part` has joined `done`.
    pub fn conditions(&self, part: usize, done: &Parts) -> Vec<usize> {
        let is_due = |at: &usize| {
            let mut parts = self.of(ids_in(&self.draft.conditions[*at]));
            parts.remove(&part) && parts.is_subset(done)
        };
        (0..self.draft.conditions.len()).filter(is_due).collect()
    }

    /// Returns an expression in terms of the keys of a table, or `None` if it has no such form.
    /// `value` returns the column for a part of it that does not depend on the table.
    pub fn for_keys(
        &self,
        expr: &Expr,
        part: usize,
        value: &mut dyn FnMut(Expr) -> Result<Id>,
    ) -> Result<Option<Expr>> {
        let (own, mut expanded) = (&self.draft.parts[part], 0);
        let Input::Table(table, _) = &own.input else {
            return Ok(None);
        };
        let done = |expr| Ok(Transformed::new(expr, true, TreeNodeRecursion::Jump));
        let named = expr.clone().transform_down(|mut expr| {
            loop {
                let ids = ids_in(&expr);
                if !ids.is_empty() && !self.of(ids).contains(&part) {
                    let id = value(expr)?.to_string();
                    return done(Expr::Placeholder(Placeholder::new_with_field(id, None)));
                }
                let Some(id) = id_of(&expr) else {
                    return Ok(Transformed::yes(expr));
                };
                if let Some(at) = own.columns.iter().position(|of| *of == id) {
                    return done(Column::new_unqualified(&table.columns[at].name).into());
                }
                expanded += 1;
                match self.draft.computed.get(&id) {
                    Some(Definition::Expr(of)) if expanded <= EXPANDED_MAX => expr = of.clone(),
                    _ => {
                        expanded = usize::MAX / 2;
                        return done(expr);
                    }
                }
            }
        });
        let named = named.data()?;
        (expanded <= EXPANDED_MAX)
            .then(|| bare(named, table))
            .transpose()
    }

    /// Returns how well a part can be reached from those that are `done`, or `None` if it needs
    /// another one first.
    fn reach(&self, part: usize, done: &Parts) -> Result<Option<Reach>> {
        checkpoints::check()?;
        let own = &self.draft.parts[part];
        let needed = self.of(own.inputs());
        Ok(Some(match &own.input {
            Input::Table(_, keys) => {
                let mut filters = Vec::new();
                for at in self.conditions(part, done) {
                    let condition = &self.draft.conditions[at];
                    filters.extend(self.for_keys(condition, part, &mut |_| Ok(0))?);
                }
                reach(keys, &Vec::from_iter(&filters))
            }
            _ if !needed.is_subset(done) => return Ok(None),
            Input::Query { is_optional, .. } if *is_optional => Reach::Optional,
            Input::Groups(draft, _) if draft.columns.is_empty() => Reach::Row,
            Input::Query { .. } | Input::Groups(..) => Reach::Listed,
        }))
    }

    /// Returns the part that alone determines the order, if only the first rows are needed.
    pub fn sorted_part(&self) -> Option<usize> {
        let parts = self.of(self.draft.order.iter().map(|(id, _)| *id));
        (parts.first().copied()).filter(|_| parts.len() == 1 && self.draft.fetch.is_some())
    }

    /// Returns the parts in the order in which they are joined.
    pub fn order(&self) -> Result<Vec<(usize, Reach)>> {
        let (mut order, mut done) = (Vec::new(), Parts::new());
        while order.len() < self.draft.parts.len() {
            let mut ready = Vec::new();
            for part in (0..self.draft.parts.len()).filter(|at| !done.contains(at)) {
                ready.extend(self.reach(part, &done)?.map(|reach| (part, reach)));
            }
            let best = ready.iter().map(|(_, reach)| *reach).max();
            let mut best = ready.iter().filter(|(_, reach)| Some(*reach) == best);
            let next = match (best.next(), best.next()) {
                (Some(next), _) if !done.is_empty() => *next,
                (Some((_, Reach::Whole | Reach::Optional)), _) => self.whole_table(&ready)?,
                (Some(next @ (_, Reach::Row)), _) | (Some(next), None) => *next,
                _ => return give_up(),
            };
            done.insert(next.0);
            order.push(next);
        }
        Ok(order)
    }

    /// Returns the table to begin with, if no key narrows any.
    fn whole_table(&self, ready: &[(usize, Reach)]) -> Result<(usize, Reach)> {
        let draft = self.draft;
        let tables = || ready.iter().filter(|(_, reach)| *reach == Reach::Whole);
        let sorted = tables().find(|(at, _)| Some(*at) == self.sorted_part());
        let filtered = tables().find(|(at, _)| !self.conditions(*at, &Parts::new()).is_empty());
        let Some(first) = sorted.or(filtered).or(tables().next()).or(ready.first()) else {
            return give_up();
        };
        // DataFusion could find its rows from those of a subquery or of an outer join.
        let is_indirect = |id: Id| match (draft.part_of(id), draft.computed.get(&id)) {
            (Some(at), _) => !matches!(draft.parts[at].input, Input::Table(..)),
            (None, Some(Definition::Subquery(..))) => !self.of([id]).is_empty(),
            (None, _) => false,
        };
        match &draft.parts[first.0].input {
            Input::Table(table, _)
                if !table.kind.has_owner()
                    && draft.conditions.iter().flat_map(ids_in).any(is_indirect) =>
            {
                give_up()
            }
            _ => Ok(*first),
        }
    }
}

/// Returns how well the best key of a table serves some filters.
fn reach(keys: &TableKeys, filters: &[&Expr]) -> Reach {
    let of_part = |part: &KeyPart| filters.iter().map(|of| narrowing(of, &part.expr)).max();
    let of_key = |parts: &[KeyPart], is_unique: bool| match parts.first().and_then(of_part) {
        Some(Reach::Row) if !is_unique || parts.iter().any(|of| of_part(of) < Some(Reach::Row)) => {
            Reach::Listed
        }
        reach => reach.unwrap_or(Reach::Whole),
    };
    let indexes = keys.indexes.iter().map(|of| of_key(&of.parts, of.unique));
    let alternatives = filters.iter().filter_map(|filter| {
        let operands = Some(split_binary(filter, Operator::Or)).filter(|of| of.len() > 1)?;
        // An operand that is the same for all rows is probably false, as in `$1 IS NULL OR …`.
        let operands = operands.into_iter().filter(|of| of.any_column_refs());
        let each = operands.map(|of| reach(keys, &split_conjunction(of)));
        each.min().min(Some(Reach::Listed))
    });
    let mut documents = keys.searches.iter().filter_map(|of| of.searched.as_ref());
    let is_searched = documents.any(|part| filters.iter().any(|of| searches(of, &part.expr)));
    let all = (indexes.chain(alternatives)).chain(is_searched.then_some(Reach::Range));
    all.fold(of_key(&keys.primary_key, true), Reach::max)
}

/// Returns true if a filter matches a document with one query.
fn searches(filter: &Expr, document: &Expr) -> bool {
    let Expr::ScalarFunction(call) = filter else {
        return false;
    };
    let has_query = call.args.iter().any(|of| !of.any_column_refs());
    call.name() == "@@" && call.args.contains(document) && has_query
}

/// Returns the placeholders with which some filters fix the first parts of any key.
pub fn selecting(keys: &TableKeys, filters: &[Expr]) -> Vec<Id> {
    let mut ids = BTreeSet::new();
    let indexes = keys.indexes.iter().map(|of| &of.parts);
    for parts in indexes.chain([&keys.primary_key]) {
        let fixing = |part: &KeyPart| {
            let mut all = filters.iter();
            all.find(|of| narrowing(of, &part.expr) >= Reach::Listed)
        };
        for filter in parts.iter().map_while(fixing) {
            let _never_fails = filter.exists(|part| {
                if let Expr::Placeholder(value) = part {
                    ids.extend(value.id.parse::<Id>());
                }
                Ok(false)
            });
        }
    }
    Vec::from_iter(ids)
}

/// Returns how well a filter narrows a key that has only this part.
fn narrowing(filter: &Expr, part: &Expr) -> Reach {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq};
    let is_part = |operand: &Expr| uncast(operand) == part;
    let bounds = |own: &Expr, other: &Expr| is_part(own) && !other.any_column_refs();
    match filter {
        Expr::BinaryExpr(BinaryExpr { left, op, right })
            if bounds(left, right) || bounds(right, left) =>
        {
            match op {
                Eq => Reach::Row,
                Lt | LtEq | Gt | GtEq => Reach::Range,
                _ => Reach::Whole,
            }
        }
        Expr::InList(of) if !of.negated && of.list.iter().all(|to| bounds(&of.expr, to)) => {
            Reach::Listed
        }
        Expr::IsNull(operand) if is_part(operand) => Reach::Listed,
        _ if membership(filter).is_some_and(|(own, array)| bounds(own, array)) => Reach::Listed,
        _ => Reach::Whole,
    }
}

/// Returns the operands of `value = ANY (array)`.
pub fn membership(filter: &Expr) -> Option<(&Expr, &Expr)> {
    match filter {
        Expr::ScalarFunction(call) if call.name() == "$any" => match &call.args[..] {
            [op, value, array] if *op == lit("=") => Some((value, array)),
            _ => None,
        },
        _ => None,
    }
}

/// Returns the operand of a cast to an integer, which comparisons add for different sizes. Casts
/// that can round or fail are functions.
pub fn uncast(expr: &Expr) -> &Expr {
    match expr {
        Expr::Cast(cast) if cast.field.data_type().is_signed_integer() => &cast.expr,
        expr => expr,
    }
}
