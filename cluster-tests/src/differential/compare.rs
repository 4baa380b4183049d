//! Compares the results of a statement on Duet and PostgreSQL.

use std::fmt;

use super::answer::{Answer, Cell, Outcome};

/// The kinds of differences, most serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// The rows differ. Their order counts only if the statement has an ORDER BY.
    Rows,
    /// Duet returns a result where PostgreSQL returns an error.
    Accepted,
    /// Duet returns an internal error.
    Internal,
    /// An error of Duet shows a name of Arrow or DataFusion.
    Leak,
    /// A column has another type.
    Type,
    /// A column has another name.
    Name,
}

/// A difference between two results.
#[derive(Clone, Debug)]
pub struct Difference {
    /// The kind of difference.
    pub fault: Fault,
    /// A description with both results.
    pub detail: String,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.fault, self.detail)
    }
}

fn difference(fault: Fault, detail: impl Into<String>) -> Option<Difference> {
    let detail = detail.into();
    Some(Difference { fault, detail })
}

/// Returns the first difference between two results of `sql`. An error of Duet is not a difference,
/// because Duet may support less than PostgreSQL. Only an internal error is one, and an error
/// with a name of the query engine.
pub fn compare(sql: &str, duet: &Outcome, postgres: &Outcome) -> Option<Difference> {
    match (duet, postgres) {
        (Outcome::Refusal(error), _) if error.is_internal => {
            difference(Fault::Internal, &error.message)
        }
        (Outcome::Refusal(error), _) => {
            engine_name(&error.message).and(difference(Fault::Leak, &error.message))
        }
        (Outcome::Answer(answer), Outcome::Refusal(error)) => difference(
            Fault::Accepted,
            format!(
                "Duet returns {}, PostgreSQL the error {}: {}",
                shown(&answer.rows),
                error.code,
                error.message
            ),
        ),
        (Outcome::Answer(duet), Outcome::Answer(postgres)) => answers(sql, duet, postgres),
    }
}

/// Names of Arrow's types and of parts of DataFusion, which mean nothing to users.
const ENGINE_NAMES: &str = "Arrow arrow DataFusion datafusion Binary BinaryView Boolean Date32 \
    Date64 Decimal128 Decimal256 Dictionary Duration FixedSizeBinary FixedSizeList Float32 \
    Float64 Int8 Int16 Int32 Int64 Interval IntervalMonthDayNano LargeBinary LargeList LargeUtf8 \
    List Literal MonthDayNano Null PGOverlap ScalarValue Struct Time32 Time64 Timestamp \
    TypeSignature UInt8 UInt32 UInt64 Utf8 Utf8View";

/// Returns the first of the [`ENGINE_NAMES`] in a message.
pub fn engine_name(message: &str) -> Option<&str> {
    let mut words = message.split(|letter: char| !letter.is_alphanumeric());
    words.find(|word| ENGINE_NAMES.split(' ').any(|name| name == *word))
}

fn answers(sql: &str, duet: &Answer, postgres: &Answer) -> Option<Difference> {
    if duet.columns.len() != postgres.columns.len() {
        let (duet, postgres) = (duet.columns.len(), postgres.columns.len());
        let detail = format!("Duet has {duet} columns, PostgreSQL {postgres}");
        return difference(Fault::Rows, detail);
    }
    let sorted = |rows: &[Vec<Cell>]| {
        let mut rows = rows.to_vec();
        if !is_ordered(sql) {
            rows.sort_by_cached_key(|row| row.iter().map(Cell::sort_key).collect::<Vec<_>>());
        }
        rows
    };
    let (our_rows, their_rows) = (sorted(&duet.rows), sorted(&postgres.rows));
    if our_rows != their_rows {
        let mut pairs = our_rows.iter().zip(&their_rows);
        let first = pairs.find(|(ours, theirs)| ours != theirs);
        let detail = match first {
            Some((ours, theirs)) if our_rows.len() == their_rows.len() => format!(
                "Duet returns {}, PostgreSQL {}",
                shown(std::slice::from_ref(ours)),
                shown(std::slice::from_ref(theirs))
            ),
            _ => format!(
                "Duet returns {}, PostgreSQL {}",
                shown(&our_rows),
                shown(&their_rows)
            ),
        };
        return difference(Fault::Rows, detail);
    }
    let mut columns = duet.columns.iter().zip(&postgres.columns);
    if let Some((ours, theirs)) = columns.clone().find(|(a, b)| a.kind != b.kind) {
        let detail = format!(
            "column {} is {:?}, in PostgreSQL {:?}",
            ours.name, ours.kind, theirs.kind
        );
        return difference(Fault::Type, detail);
    }
    let (ours, theirs) = columns.find(|(a, b)| a.name != b.name)?;
    let detail = format!(
        "a column is called {:?}, in PostgreSQL {:?}",
        ours.name, theirs.name
    );
    difference(Fault::Name, detail)
}

/// Maximum number of rows in the description of a difference.
const SHOWN_MAX: usize = 3;

fn shown(rows: &[Vec<Cell>]) -> String {
    let cell = |cell: &Cell| match cell {
        Cell::Null => "NULL".to_owned(),
        Cell::Exact(text) => text.clone(),
        Cell::Float(number) => format!("{number:?}"),
    };
    let row =
        |row: &Vec<Cell>| format!("({})", row.iter().map(cell).collect::<Vec<_>>().join(", "));
    let first: Vec<String> = rows.iter().take(SHOWN_MAX).map(row).collect();
    let more = if rows.len() > SHOWN_MAX { " …" } else { "" };
    format!("{} row(s) {}{more}", rows.len(), first.join(" "))
}

/// Returns true if the statement has an ORDER BY outside of all parentheses.
fn is_ordered(sql: &str) -> bool {
    let (mut depth, mut outside) = (0_usize, String::new());
    for character in sql.chars() {
        match character {
            '(' => depth += 1,
            ')' => depth = depth.saturating_sub(1),
            _ if depth == 0 => outside.push(character),
            _ => {}
        }
    }
    outside.contains("ORDER BY")
}

#[cfg(test)]
mod tests {
    use super::super::answer::{Column, Kind, Refusal};
    use super::*;

    fn answer(name: &str, kind: Kind, cells: &[&str]) -> Outcome {
        let column = Column {
            name: name.to_owned(),
            kind,
        };
        let rows = cells
            .iter()
            .map(|cell| vec![Cell::of_text(Some(cell), kind)]);
        Outcome::Answer(Answer {
            columns: vec![column],
            rows: rows.collect(),
        })
    }

    fn fault(sql: &str, duet: &Outcome, postgres: &Outcome) -> Option<Fault> {
        compare(sql, duet, postgres).map(|difference| difference.fault)
    }

    #[test]
    fn order_counts_only_where_the_statement_asks_for_it() {
        let (up, down) = (
            answer("a", Kind::Int, &["1", "2"]),
            answer("a", Kind::Int, &["2", "1"]),
        );
        assert_eq!(fault("SELECT a FROM t", &up, &down), None);
        let inner = "SELECT a FROM (SELECT a FROM t ORDER BY a) s";
        assert_eq!(fault(inner, &up, &down), None);
        let ordered = "SELECT a FROM t ORDER BY a";
        assert_eq!(fault(ordered, &up, &down), Some(Fault::Rows));
    }

    #[test]
    fn values_types_and_names_are_compared() {
        let one = answer("a", Kind::Int, &["1"]);
        let other = |name, kind, cell| answer(name, kind, &[cell]);
        let against = |outcome| fault("SELECT", &one, &outcome);
        assert_eq!(against(other("a", Kind::Int, "1")), None);
        assert_eq!(against(other("a", Kind::Int, "2")), Some(Fault::Rows));
        assert_eq!(against(other("a", Kind::BigInt, "1")), Some(Fault::Type));
        assert_eq!(against(other("b", Kind::Int, "1")), Some(Fault::Name));
        let zeros = other("a", Kind::Decimal, "1.50");
        assert_eq!(
            fault("SELECT", &zeros, &other("a", Kind::Decimal, "1.5")),
            None
        );
    }

    #[test]
    fn an_error_must_not_show_the_types_of_arrow() {
        let refusal = Outcome::Refusal(Refusal {
            code: String::new(),
            message: "cannot add Timestamp(µs) and Null".into(),
            is_internal: false,
        });
        assert_eq!(fault("SELECT", &refusal, &refusal), Some(Fault::Leak));
    }

    #[test]
    fn duet_may_refuse_what_postgresql_answers_but_not_the_reverse() {
        let one = answer("a", Kind::Int, &["1"]);
        let refusal = |is_internal| {
            Outcome::Refusal(Refusal {
                code: String::new(),
                message: "no".into(),
                is_internal,
            })
        };
        assert_eq!(fault("SELECT", &refusal(false), &one), None);
        assert_eq!(fault("SELECT", &refusal(true), &one), Some(Fault::Internal));
        assert_eq!(
            fault("SELECT", &one, &refusal(false)),
            Some(Fault::Accepted)
        );
    }
}
