//! Replaces the names of tables and types in the queries of views and in expressions.

use std::collections::{BTreeMap, HashMap};
use std::convert::Infallible;
use std::fmt;
use std::ops::ControlFlow;

use sql_syntax::names::fold;
use sql_syntax::parse;
use sql_syntax::visitors::visit;
use sqlparser::ast::{
    ArrayElemTypeDef, DataType, Expr, Ident, ObjectName, ObjectNamePart, Query, Select, SelectItem,
    SelectItemQualifiedWildcardKind, TableFactor, TypedString, Visitor,
};
use sqlparser::tokenizer::Span;
use types::schema::View;

use super::names::{FullName, identifier};

/// The new names of user-defined types, by their original names.
pub type TypeNames = BTreeMap<FullName, FullName>;

/// A table or view, as a query must name it from now on.
#[derive(Clone, Debug)]
pub struct Relation {
    /// Its new name.
    pub name: FullName,
    /// The names of its columns, each with the name that the query uses. Empty if these names are
    /// equal.
    pub columns: Vec<(String, String)>,
}

/// Formats the relation for FROM.
impl fmt::Display for Relation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.columns.is_empty() {
            return write!(f, "{}", self.name);
        }
        let columns = self.columns.iter();
        let columns =
            columns.map(|(now, used)| format!("{} AS {}", identifier(now), identifier(used)));
        let columns: Vec<String> = columns.collect();
        write!(f, "(SELECT {} FROM {})", columns.join(", "), self.name)
    }
}

/// Returns `text`, an expression from the definition of a table, with the new names of types.
/// Removes the name of the table before its columns. `namespace` is the namespace of the table.
///
/// # Errors
/// `INVALID_SQL` if the text is not an expression.
pub fn expression(text: &str, namespace: &str, types: &TypeNames) -> types::Result<String> {
    with_types(&parse::unqualified(text)?, namespace, types)
}

/// Same as [`expression`], but keeps the names before columns.
///
/// # Errors
/// `INVALID_SQL` if the text is not an expression.
pub fn with_types(text: &str, namespace: &str, types: &TypeNames) -> types::Result<String> {
    let expr = parse::expression(text)?;
    let mut names = Names::new(Some(namespace), types);
    let ControlFlow::Continue(()) = visit(&expr, &mut names);
    Ok(parse::replace(text, names.changes))
}

/// Returns the query of a view with new names, which all contain a namespace. `relations` contains
/// the tables and views that the query reads, by their names in the query.
pub fn query(view: &View, relations: &BTreeMap<FullName, Relation>, types: &TypeNames) -> String {
    let Ok(query) = parse::query(&view.query) else {
        // The cluster refuses the view with the same error, which is then reported.
        return view.query.clone();
    };
    let mut names = Names {
        relations: Some(relations),
        ..Names::new(view.namespace.as_deref(), types)
    };
    let ControlFlow::Continue(()) = visit(&query, &mut names);
    parse::replace(&view.query, names.changes)
}

/// Finds the names to change.
struct Names<'a> {
    /// The namespace for unqualified names.
    namespace: Option<&'a str>,
    relations: Option<&'a BTreeMap<FullName, Relation>>,
    types: &'a TypeNames,
    /// The WITH queries found so far, by address.
    with_queries: HashMap<*const Query, WithQuery>,
    /// For each query around the current position, the names of its WITH queries. They hide tables
    /// with the same names. The innermost query is last.
    hiding: Vec<Vec<String>>,
    /// The parts of the text to replace, with the new texts.
    changes: Vec<(Span, String)>,
}

struct WithQuery {
    name: String,
    /// True if the query can read its own rows.
    is_recursive: bool,
}

impl<'a> Names<'a> {
    fn new(namespace: Option<&'a str>, types: &'a TypeNames) -> Names<'a> {
        Names {
            namespace,
            relations: None,
            types,
            with_queries: HashMap::new(),
            hiding: Vec::new(),
            changes: Vec::new(),
        }
    }

    /// Returns the name with its namespace. Returns `None` if the name is unqualified and no
    /// namespace is known.
    fn full_name(&self, written: &[&Ident]) -> Option<FullName> {
        match written {
            [name] => Some(FullName::new(self.namespace?, fold(name))),
            [namespace, name] => Some(FullName::new(fold(namespace), fold(name))),
            _ => None,
        }
    }

    fn relation(&self, written: &[&Ident]) -> Option<&'a Relation> {
        self.relations?.get(&self.full_name(written)?)
    }

    fn change_relation(&mut self, written: &[&Ident], has_alias: bool) {
        let Some(last) = written.last() else {
            return;
        };
        let called = fold(last);
        let is_hidden = self.hiding.iter().flatten().any(|name| *name == called);
        if written.len() == 1 && is_hidden {
            return;
        }
        let Some(relation) = self.relation(written) else {
            return;
        };
        let mut new = relation.to_string();
        // Keep the old name as an alias, because other parts of the query write it before columns.
        if !has_alias && (!relation.columns.is_empty() || relation.name.name != called) {
            new += &format!(" AS {}", identifier(&called));
        }
        self.changes.push((place(written), new));
    }

    /// Removes the namespace before the table of a column.
    fn change_column(&mut self, table: &[&Ident]) {
        if let [namespace, name] = table
            && self.relation(table).is_some()
        {
            let place = Span::new(namespace.span.start, name.span.start);
            self.changes.push((place, String::new()));
        }
    }

    fn change_type(&mut self, data_type: &DataType) {
        let name = match data_type {
            DataType::Custom(name, _) => name,
            DataType::Array(
                ArrayElemTypeDef::SquareBracket(element, _)
                | ArrayElemTypeDef::Qualified(element, _),
            ) => return self.change_type(element),
            _ => return,
        };
        let written = idents(name);
        let new = self.full_name(&written);
        if let Some(new) = new.and_then(|name| self.types.get(&name)) {
            self.changes.push((place(&written), new.to_string()));
        }
    }
}

impl Visitor for Names<'_> {
    type Break = Infallible;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Infallible> {
        let own = self.with_queries.get(&std::ptr::from_ref(query));
        let own = own.filter(|own| own.is_recursive);
        self.hiding
            .push(own.map(|own| own.name.clone()).into_iter().collect());
        if let Some(with) = &query.with {
            for table in &with.cte_tables {
                let found = WithQuery {
                    name: fold(&table.alias.name),
                    is_recursive: with.recursive,
                };
                self.with_queries
                    .insert(std::ptr::from_ref(&*table.query), found);
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &Query) -> ControlFlow<Infallible> {
        self.hiding.pop();
        let ended = self.with_queries.get(&std::ptr::from_ref(query));
        if let Some(ended) = ended
            && let Some(outer) = self.hiding.last_mut()
        {
            outer.push(ended.name.clone());
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<Infallible> {
        for item in &select.projection {
            if let SelectItem::QualifiedWildcard(
                SelectItemQualifiedWildcardKind::ObjectName(table),
                _,
            ) = item
            {
                self.change_column(&idents(table));
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &TableFactor) -> ControlFlow<Infallible> {
        if let TableFactor::Table {
            name,
            alias,
            args: None,
            ..
        } = factor
        {
            self.change_relation(&idents(name), alias.is_some());
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Infallible> {
        match expr {
            Expr::CompoundIdentifier(parts) => {
                if let Some((_, table)) = parts.split_last() {
                    self.change_column(&table.iter().collect::<Vec<_>>());
                }
            }
            Expr::Cast { data_type, .. } | Expr::TypedString(TypedString { data_type, .. }) => {
                self.change_type(data_type);
            }
            _ => {}
        }
        ControlFlow::Continue(())
    }
}

fn idents(name: &ObjectName) -> Vec<&Ident> {
    name.0.iter().filter_map(ObjectNamePart::as_ident).collect()
}

/// Returns the position of a name in the text.
fn place(written: &[&Ident]) -> Span {
    match written {
        [first, .., last] => Span::new(first.span.start, last.span.end),
        [only] => only.span,
        [] => Span::empty(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shop(name: &str) -> FullName {
        FullName::new("shop", name)
    }

    #[test]
    fn a_query_reads_the_new_tables() {
        let relation = |name: &str, columns: &[(&str, &str)]| Relation {
            name: FullName::new("Old", name),
            columns: columns
                .iter()
                .map(|(now, used)| ((*now).to_owned(), (*used).to_owned()))
                .collect(),
        };
        let relations = BTreeMap::from([
            (shop("parts"), relation("parts", &[])),
            (shop("items"), relation("goods", &[])),
            (shop("t"), relation("t", &[("b", "a")])),
        ]);
        let types = TypeNames::from([(shop("mood"), FullName::new("Old", "mood"))]);
        for (text, expected) in [
            (
                "SELECT parts.id -- é\n FROM parts, other.parts p",
                "SELECT parts.id -- é\n FROM \"Old\".\"parts\", other.parts p",
            ),
            (
                "SELECT shop.parts.id, shop.parts.* FROM Shop.Parts JOIN items ON items.id = 1",
                "SELECT parts.id, parts.* FROM \"Old\".\"parts\" JOIN \"Old\".\"goods\" AS \
                 \"items\" ON items.id = 1",
            ),
            (
                "SELECT a FROM t UNION SELECT x.a FROM t x",
                "SELECT a FROM (SELECT \"b\" AS \"a\" FROM \"Old\".\"t\") AS \"t\" UNION SELECT \
                 x.a FROM (SELECT \"b\" AS \"a\" FROM \"Old\".\"t\") x",
            ),
            (
                "WITH parts AS (SELECT * FROM parts) SELECT 1 FROM parts, shop.parts AS p",
                "WITH parts AS (SELECT * FROM \"Old\".\"parts\") SELECT 1 FROM parts, \
                 \"Old\".\"parts\" AS p",
            ),
            (
                "WITH RECURSIVE t AS (SELECT 1 AS a UNION ALL SELECT a FROM t) SELECT a FROM t",
                "WITH RECURSIVE t AS (SELECT 1 AS a UNION ALL SELECT a FROM t) SELECT a FROM t",
            ),
            (
                "SELECT 'x'::mood, CAST(NULL AS shop.mood[]), 'parts mood'::text",
                "SELECT 'x'::\"Old\".\"mood\", CAST(NULL AS \"Old\".\"mood\"[]), \
                 'parts mood'::text",
            ),
        ] {
            let view = View {
                query: text.to_owned(),
                namespace: Some("shop".to_owned()),
                sources: Vec::new(),
                check_option: None,
            };
            assert_eq!(query(&view, &relations, &types), expected);
        }
    }

    #[test]
    fn an_expression_names_the_new_types() {
        let types = TypeNames::from([(shop("mood"), shop("old_mood"))]);
        assert_eq!(
            expression("parts.mood > 'sad'::mood", "shop", &types).unwrap(),
            "mood > 'sad'::\"shop\".\"old_mood\""
        );
    }
}
