//! The functions that return rows, and their columns.

use std::ops::ControlFlow;

use sqlparser::ast::{Expr, Query, Visit, Visitor};

use crate::names::{self, RECORD_FUNCTIONS};
use crate::visitors::visit;

/// The function that returns `generate_series(first, last, step)` as a list.
pub const SERIES: &str = "$series";

/// The function that returns the subscripts of a list. They begin with 1, except for the catalog's
/// columns of the types `int2vector` and `oidvector`, where they begin with 0. The second argument
/// is the dimension. If the third one is true, the last subscript is returned first.
pub const SUBSCRIPTS: &str = "$subscripts";

/// A set-returning function.
pub struct SetFunction {
    pub name: &'static str,
    pub columns: &'static [SetColumn],
}

/// A column of the rows that a function returns.
pub struct SetColumn {
    /// Name of the column. `None` if the column has the same name as the function or its alias.
    pub name: Option<&'static str>,
    /// The function that returns the column as a list.
    pub list: &'static str,
    pub is_json: bool,
}

const fn column(name: Option<&'static str>, list: &'static str) -> SetColumn {
    SetColumn {
        name,
        list,
        is_json: false,
    }
}

const fn json(name: &'static str, list: &'static str) -> SetColumn {
    SetColumn {
        name: Some(name),
        list,
        is_json: true,
    }
}

const fn path_items(list: &'static str) -> SetColumn {
    SetColumn {
        name: None,
        list,
        is_json: true,
    }
}

const FUNCTIONS: &[SetFunction] = &[
    SetFunction {
        name: "json_array_elements",
        columns: &[json("value", "$written_elements")],
    },
    SetFunction {
        name: "json_array_elements_text",
        columns: &[column(Some("value"), "$written_element_texts")],
    },
    SetFunction {
        name: "json_object_keys",
        columns: &[column(None, "$written_names")],
    },
    SetFunction {
        name: "json_each",
        columns: &[
            column(Some("key"), "$written_names"),
            json("value", "$written_values"),
        ],
    },
    SetFunction {
        name: "json_each_text",
        columns: &[
            column(Some("key"), "$written_names"),
            column(Some("value"), "$written_value_texts"),
        ],
    },
    SetFunction {
        name: "jsonb_array_elements",
        columns: &[json("value", "$json_elements")],
    },
    SetFunction {
        name: "jsonb_array_elements_text",
        columns: &[column(Some("value"), "$json_element_texts")],
    },
    SetFunction {
        name: "jsonb_object_keys",
        columns: &[column(None, "$json_names")],
    },
    SetFunction {
        name: "jsonb_each",
        columns: &[
            column(Some("key"), "$json_names"),
            json("value", "$json_values"),
        ],
    },
    SetFunction {
        name: "jsonb_each_text",
        columns: &[
            column(Some("key"), "$json_names"),
            column(Some("value"), "$json_value_texts"),
        ],
    },
    SetFunction {
        name: "jsonb_path_query",
        columns: &[path_items("$json_path_items")],
    },
    SetFunction {
        name: "jsonb_path_query_tz",
        columns: &[path_items("$json_path_items_tz")],
    },
    SetFunction {
        name: "generate_series",
        columns: &[column(None, SERIES)],
    },
    SetFunction {
        name: "pg_get_keywords",
        columns: &[column(Some("word"), "$keywords")],
    },
    SetFunction {
        name: "generate_subscripts",
        columns: &[column(None, SUBSCRIPTS)],
    },
    SetFunction {
        name: "regexp_matches",
        columns: &[column(None, "$regexp_matches")],
    },
    SetFunction {
        name: "regexp_split_to_table",
        columns: &[column(None, "regexp_split_to_array")],
    },
    SetFunction {
        name: "string_to_table",
        columns: &[column(None, "string_to_array")],
    },
];

pub fn named(name: &str) -> Option<&'static SetFunction> {
    FUNCTIONS.iter().find(|function| function.name == name)
}

/// Returns true if there is a set-returning function of this name.
pub fn returns_rows(name: &str) -> bool {
    named(name).is_some() || (RECORD_FUNCTIONS.contains(&name) && name.ends_with("set"))
}

/// Returns true if an expression calls a set-returning function outside of its subqueries.
pub fn has_rows(part: &impl Visit) -> bool {
    /// Nesting depth of the visited subquery; 0 outside of subqueries.
    struct Search(usize);
    impl Visitor for Search {
        type Break = ();

        fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
            self.0 += 1;
            ControlFlow::Continue(())
        }

        fn post_visit_query(&mut self, _: &Query) -> ControlFlow<()> {
            self.0 -= 1;
            ControlFlow::Continue(())
        }

        fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
            let name = match expr {
                Expr::Function(call) if self.0 == 0 => call.name.0.last(),
                _ => None,
            };
            match name.and_then(|name| name.as_ident()).map(names::fold) {
                Some(name) if name == "unnest" || returns_rows(&name) => ControlFlow::Break(()),
                _ => ControlFlow::Continue(()),
            }
        }
    }
    visit(part, &mut Search(0)).is_break()
}
