//! Finds the types of a query's parameters, for clients that prepare the query first.

use std::sync::Arc;

use datafusion::arrow::datatypes::{Field, FieldRef};
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::logical_expr::planner::{ContextProvider, TypePlanner};
use datafusion::logical_expr::{Expr, LogicalPlan};
use sql_catalog::failure::Result;
use sql_catalog::session::Session;
use sql_catalog::work;
use sql_functions::values::type_names::{Modifier, modifier};
use sql_functions::values::{convert, enums, lists, wire_types};
use sql_syntax::{array_names, names};
use sqlparser::ast::{self, ArrayElemTypeDef, DataType as SqlType};
use storage::Snapshot;
use types::schema::Table;
use types::value::DataType;

use super::param_type::{Described, ParamType};
use crate::context::{QueryContext, Source};
use crate::corrections::failure::{Phase, failure};
use crate::corrections::relations;
use crate::corrections::syntax::{ctid, param_uses, params, result_names};
use crate::direct::binding::Binding;
use crate::engine::QueryEngine;
use crate::guards::recursion;

impl ParamType {
    fn plain(data_type: DataType) -> ParamType {
        ParamType {
            data_type,
            is_oid: false,
            enum_oid: None,
            is_array: false,
            is_plain_json: false,
        }
    }

    fn of_field(field: &Field) -> ParamType {
        let is_plain_json = convert::is_plain_json(field);
        if let Some(element) = lists::element_of(field) {
            return ParamType {
                is_array: true,
                is_plain_json,
                ..ParamType::plain(element.into())
            };
        }
        ParamType {
            is_oid: wire_types::is_oid(field),
            is_plain_json,
            enum_oid: enums::of(field).map(|of| enums::oid(of.id)),
            ..ParamType::plain(convert::data_type(field))
        }
    }

    /// Returns the type to which a parameter is cast, or `None` for an unknown type.
    fn of_cast(to: &SqlType, names: &dyn TypePlanner) -> Option<ParamType> {
        if let SqlType::Array(
            ArrayElemTypeDef::SquareBracket(element, _) | ArrayElemTypeDef::AngleBracket(element),
        ) = to
        {
            let element = ParamType::of_cast(element, names)?;
            return Some(ParamType {
                is_array: true,
                ..element
            });
        }
        if let Some(field) = names.plan_type_field(to).ok()? {
            return Some(ParamType {
                is_plain_json: convert::data_type(&field) == DataType::Json
                    && field.data_type().is_string()
                    && modifier(&field) != Some(Modifier::Jsonb),
                ..ParamType::of_field(&field)
            });
        }
        let data_type = match to {
            SqlType::Numeric(_) | SqlType::Decimal(_) | SqlType::Dec(_) => DataType::Numeric(None),
            SqlType::DoublePrecision => DataType::Double,
            other => DataType::by_name(&other.to_string().to_ascii_uppercase())?,
        };
        Some(ParamType::plain(data_type))
    }
}

impl QueryEngine {
    /// Returns the type of each parameter of a query. This is the type to which the parameter is
    /// cast, or that of the column or expression that it is compared with, or `None` if nothing
    /// determines it.
    ///
    /// # Errors
    /// `INVALID_PARAMETER` for a parameter that is not `$` and a number.
    pub fn param_types(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &ast::Query,
        session: &Session<'_>,
    ) -> Result<Vec<Option<ParamType>>> {
        if params::highest(query)? == 0 {
            return Ok(Vec::new());
        }
        let describe = |read: &Arc<dyn Snapshot>, nobody: &Session<'_>| {
            let binding = Binding::default();
            let types = self.find_types(read, query, nobody, Some(&binding)).ok()?;
            let tables = binding.tables.take();
            (!binding.is_personal()).then_some(Described { types, tables })
        };
        let state = (read, &self.catalog);
        if self.may_keep(query, session)?
            && let Some(kept) = self
                .described
                .get(state, (query, &[]), session, &describe)?
            && self.may_select(read, session, &kept.tables)?
        {
            return Ok(kept.types.clone());
        }
        work::long()?;
        self.find_types(read, query, session, None)
    }

    fn find_types(
        &self,
        read: &Arc<dyn Snapshot>,
        query: &ast::Query,
        session: &Session<'_>,
        binding: Option<&Binding>,
    ) -> Result<Vec<Option<ParamType>>> {
        let mut types = vec![None; params::highest(query)?];
        let mut named = query.clone();
        result_names::assign(&mut named, true)?;
        let mut named = self.with.attach(named);
        let keys = |table: &Arc<Table>| self.keys_of(table, session);
        let source = Source {
            read: Arc::clone(read),
            catalog: &self.catalog,
            facts: &self.facts,
            keys: &keys,
            policies: &|table| self.policies(read, session).for_query(table),
            with: Some(&self.with),
            is_recursive: recursion::is_used(&named),
            has_ctid: ctid::is_used(&named),
            within: Vec::new(),
            binding,
        };
        let context = QueryContext::new(&self.state, session, &self.entropy, Some(source));
        if let Some(names) = context.get_type_planner() {
            for (at, mut to) in param_uses::casts(&named) {
                write_out_array(&mut to);
                types[at] = ParamType::of_cast(&to, &*names);
            }
            for (at, of) in param_uses::numbers(&mut named) {
                if let Some(unknown @ None) = types.get_mut(at) {
                    *unknown = ParamType::of_cast(&of, &*names);
                }
            }
        }
        let row_counts = param_uses::row_counts(&named);
        let of_json = param_uses::of_json_functions(&named);
        if types.iter().all(Option::is_some) {
            return Ok(types);
        }
        let mut compared = named.clone();
        param_uses::compare(&mut compared)?;
        // Ignore errors, because the query may succeed once its parameters have values.
        let plan = relations::plan(compared, &context);
        let plan = plan.or_else(|_| relations::plan(named, &context));
        let fields = plan.map_or(Ok(Vec::new()), |plan| param_fields(&plan))?;
        for (name, field) in fields {
            let at = params::number(&name)? - 1;
            if let Some(unknown @ None) = types.get_mut(at) {
                let mut found = ParamType::of_field(&field);
                found.is_plain_json |= found.data_type == DataType::Json && of_json.contains(&at);
                *unknown = Some(found);
            }
        }
        for at in row_counts {
            types[at].get_or_insert(ParamType::plain(DataType::BigInt));
        }
        Ok(types)
    }
}

/// Replaces the internal name of an array type, such as `pg_catalog._int4`, with `int4[]`.
fn write_out_array(of: &mut SqlType) {
    if let SqlType::Custom(name, _) = of
        && let [schema, _] = name.0.as_slice()
        && schema.as_ident().map(names::fold).as_deref() == Some("pg_catalog")
    {
        name.0.remove(0);
    }
    array_names::write_out(of);
}

/// Returns the parameters in a plan with the types that the planner has found, in the order of
/// their uses.
fn param_fields(plan: &LogicalPlan) -> Result<Vec<(String, FieldRef)>> {
    let mut fields = Vec::new();
    let visited = plan.apply_with_subqueries(|node| {
        node.apply_expressions(|expr| {
            expr.apply(|part| {
                if let Expr::Placeholder(param) = part
                    && let Some(field) = &param.field
                {
                    fields.push((param.id.clone(), Arc::clone(field)));
                }
                Ok(TreeNodeRecursion::Continue)
            })
        })
    });
    visited.map_err(|error| failure(error, Phase::Planning))?;
    Ok(fields)
}
