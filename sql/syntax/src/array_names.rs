//! PostgreSQL's internal names of array types, such as `_int4` for `int4[]`.

use sqlparser::ast::{ArrayElemTypeDef, DataType as Sql, Ident, ObjectName};
use types::value::DataType;

/// Returns the name of the element type: `text` for `_text`. Returns `None` for other names.
pub fn element(name: &str) -> Option<&str> {
    let element = name.strip_prefix('_')?;
    let upper = element.to_ascii_uppercase();
    (upper == "NAME" || DataType::by_name(&upper).is_some()).then_some(element)
}

/// Replaces a type such as `_text` with `text[]`. Other types stay unchanged.
pub fn write_out(of: &mut Sql) {
    if let Sql::Custom(name, arguments) = of
        && arguments.is_empty()
        && let [part] = name.0.as_slice()
        && let Some(element) = part.as_ident().and_then(|name| element(&name.value))
    {
        let element = Sql::Custom(ObjectName::from(vec![Ident::new(element)]), Vec::new());
        *of = Sql::Array(ArrayElemTypeDef::SquareBracket(Box::new(element), None));
    }
}
