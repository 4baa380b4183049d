//! Looks up names in sessions that have temporary tables.
//!
//! The temporary tables, views and sequences of a session are in a namespace of its own. As in
//! PostgreSQL, a name without a namespace is looked up there first, and `pg_temp` stands for this
//! namespace. No statement can use the temporary namespace of another session.

use smallvec::{SmallVec, smallvec};
pub use sql_syntax::names::PG_TEMP;
use types::{Error, ErrorCode, Result};

/// The prefix of the names of temporary namespaces. A number follows it.
pub const PREFIX: &str = "pg_temp_";

/// The namespaces in which a name is looked up, in order.
pub type SearchPath<'a> = SmallVec<[&'a str; 4]>;

/// Returns the namespaces in which a relation is looked up, in order. `written` is the namespace in
/// its name, `current` are those of the session, and `own` is the namespace of the session's
/// temporary objects.
///
/// # Errors
/// Those of [`resolve`].
pub fn search_path<'a>(
    written: Option<&'a str>,
    current: impl IntoIterator<Item = &'a str>,
    own: Option<&'a str>,
) -> Result<SearchPath<'a>> {
    if let Some(written) = written {
        return Ok(smallvec![resolve(written, own)?]);
    }
    let mut path: SearchPath<'_> = own.into_iter().collect();
    for name in current {
        path.push(resolve(name, own)?);
    }
    Ok(path)
}

/// Returns the namespace that a name in a statement stands for. `own` is the namespace of the
/// session's temporary objects. `pg_temp` stands for `own`, if the session has one.
///
/// # Errors
/// `PERMISSION_DENIED` for the temporary namespace of another session.
pub fn resolve<'a>(written: &'a str, own: Option<&'a str>) -> Result<&'a str> {
    if written == PG_TEMP {
        return Ok(own.unwrap_or(written));
    }
    if is_temporary(written) && own != Some(written) {
        let message = "cannot access temporary tables of other sessions";
        return Err(Error::new(ErrorCode::PermissionDenied, message));
    }
    Ok(written)
}

/// Returns true for the name of a temporary namespace.
pub fn is_temporary(namespace: &str) -> bool {
    let number = namespace.strip_prefix(PREFIX);
    number.is_some_and(|number| number.bytes().all(|byte| byte.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(written: Option<&str>, own: Option<&str>) -> String {
        match search_path(written, ["app", "public"], own) {
            Ok(path) => path.join(" "),
            Err(error) => error.message,
        }
    }

    #[test]
    fn temporary_objects_come_first() {
        let own = Some("pg_temp_7");
        assert_eq!(path(None, own), "pg_temp_7 app public");
        assert_eq!(path(None, None), "app public");
        assert_eq!(path(Some("other"), own), "other");
        assert_eq!(path(Some("pg_temp"), own), "pg_temp_7");
        assert_eq!(path(Some("pg_temp_7"), own), "pg_temp_7");
        assert_eq!(path(Some("pg_temp"), None), "pg_temp");
        assert_eq!(path(Some("pg_temp_x"), None), "pg_temp_x");
        for own in [own, None] {
            assert!(path(Some("pg_temp_8"), own).starts_with("cannot access"));
        }
    }
}
