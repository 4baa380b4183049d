//! Domains in Arrow. Their values have the Arrow type of the base type. Only the field of a cast
//! names the domain, in its metadata.

use std::sync::Arc;

use datafusion::arrow::datatypes::{Field, FieldRef};
use sql_syntax::names::quoted;
use types::user_type::Domain;
use types::{Error, ErrorCode};

use super::lists;

/// Metadata key for the domain in a cast, as JSON.
const KEY: &str = "duet.domain";

/// Returns the field for a cast to a domain with this base type.
pub fn field(of: &Domain, base: &FieldRef) -> FieldRef {
    let mut metadata = base.metadata().clone();
    // The domain has string keys only, so it always serializes.
    let definition = serde_json::to_string(of).unwrap_or_default();
    metadata.insert(KEY.to_owned(), definition);
    Arc::new(base.as_ref().clone().with_metadata(metadata))
}

/// Returns the domain in a cast, and the field of its base type. Returns `None` for other types.
pub fn of(field: &Field) -> Option<(Domain, FieldRef)> {
    let domain = serde_json::from_str(field.metadata().get(KEY)?).ok()?;
    let mut metadata = field.metadata().clone();
    metadata.remove(KEY);
    Some((domain, Arc::new(field.clone().with_metadata(metadata))))
}

/// Returns true for the field of a cast to a domain, or to an array of one.
pub fn is_used(field: &Field) -> bool {
    let (item, _) = lists::innermost(field);
    [field, item]
        .iter()
        .any(|field| field.metadata().contains_key(KEY))
}

/// Returns the conditions for the values of a domain, as SQL, in the order in which PostgreSQL
/// checks them. Each comes with the error for values that violate it.
pub fn constraints(of: &Domain) -> Vec<(String, Error)> {
    let domain = quoted(&of.name);
    let not_null = (!of.nullable).then(|| {
        let message = format!("domain {domain} does not allow null values");
        let violation = Error::new(ErrorCode::NotNullViolation, message);
        (format!("{} IS NOT NULL", of.value.name), violation)
    });
    let mut checks: Vec<_> = of.checks.iter().collect();
    checks.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    let checks = checks.into_iter().map(|check| {
        let name = &check.name;
        let message = format!("value for domain {domain} violates check constraint \"{name}\"");
        let violation = Error::new(ErrorCode::CheckViolation, message).of_constraint(name);
        (check.condition.clone(), violation)
    });
    not_null.into_iter().chain(checks).collect()
}
