//! Adds PostgreSQL's error fields to constraint violations. Drivers and ORMs read the name of the
//! constraint from such a field, not from the message.

use pgwire::error::ErrorInfo;
use types::ErrorCode;

/// Fills the fields for the constraint, the table and the column, and moves the end of the message
/// to the detail, as PostgreSQL does. Errors that are not constraint violations stay unchanged.
pub fn describe(code: ErrorCode, info: &mut ErrorInfo) {
    let is_violation = matches!(
        code,
        ErrorCode::UniqueViolation
            | ErrorCode::NotNullViolation
            | ErrorCode::CheckViolation
            | ErrorCode::ForeignKeyViolation
    );
    if !is_violation {
        return;
    }
    // Split off the detail first, because the row's values in it could look like the names below.
    let (message, detail) = match info.message.split_once("\": ") {
        Some((message, detail)) => (format!("{message}\""), Some(format!("{detail}."))),
        None => (info.message.clone(), None),
    };
    let named = |before: &str| {
        let (_, rest) = message.split_once(before)?;
        rest.split_once('"').map(|(name, _)| name.to_owned())
    };
    info.constraint = named("constraint \"");
    info.column = named("in column \"");
    // A row that is still referenced violates a constraint of the other table, which comes last.
    let tables = ["\" on table \"", "on table \"", "relation \""];
    info.table = tables.into_iter().find_map(named);
    info.detail = detail;
    info.message = message;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fields_are_those_of_postgresql() {
        let parts = |code, message: &str| {
            let mut info = ErrorInfo::new("ERROR".into(), "23000".into(), message.into());
            describe(code, &mut info);
            let fields = [info.detail, info.table, info.column, info.constraint];
            (info.message, fields.map(Option::unwrap_or_default))
        };
        for (code, message, expected, fields) in [
            (
                ErrorCode::UniqueViolation,
                "duplicate key value violates unique constraint \"a_key\": Key (b)=(relation \
                 \"x\": y) already exists",
                "duplicate key value violates unique constraint \"a_key\"",
                [
                    "Key (b)=(relation \"x\": y) already exists.",
                    "",
                    "",
                    "a_key",
                ],
            ),
            (
                ErrorCode::ForeignKeyViolation,
                "insert or update on table \"c\" violates foreign key constraint \"c_fkey\": Key \
                 (p)=(1) is not present in table \"p\"",
                "insert or update on table \"c\" violates foreign key constraint \"c_fkey\"",
                [
                    "Key (p)=(1) is not present in table \"p\".",
                    "c",
                    "",
                    "c_fkey",
                ],
            ),
            (
                ErrorCode::ForeignKeyViolation,
                "update or delete on table \"p\" violates foreign key constraint \"c_fkey\" on \
                 table \"c\": Key (id)=(1) is still referenced from table \"c\"",
                "update or delete on table \"p\" violates foreign key constraint \"c_fkey\" on \
                 table \"c\"",
                [
                    "Key (id)=(1) is still referenced from table \"c\".",
                    "c",
                    "",
                    "c_fkey",
                ],
            ),
            (
                ErrorCode::NotNullViolation,
                "null value in column \"b\" of relation \"t\" violates not-null constraint",
                "null value in column \"b\" of relation \"t\" violates not-null constraint",
                ["", "t", "b", ""],
            ),
            (
                ErrorCode::CheckViolation,
                "new row for relation \"t\" violates check constraint \"t_check\"",
                "new row for relation \"t\" violates check constraint \"t_check\"",
                ["", "t", "", "t_check"],
            ),
            (
                ErrorCode::InvalidSql,
                "constraint \"a\": b",
                "constraint \"a\": b",
                ["", "", "", ""],
            ),
        ] {
            let fields = fields.map(str::to_owned);
            assert_eq!(parts(code, message), (expected.to_owned(), fields));
        }
    }
}
