//! Writes tables into README.md and other pages, between two markers.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use super::page::rates;
use super::results::{Results, Row, headline};
use crate::error::BenchError;

/// Path of the README from the directory of the written files.
pub const PATH: &str = "../README.md";

/// Changes a page, unless it does not exist or `change` returns none.
pub fn edit(path: &Path, change: impl FnOnce(&str) -> Option<String>) -> Result<(), BenchError> {
    let page = match fs::read_to_string(path) {
        Ok(page) => page,
        // The results of a trial are not in a checkout.
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(BenchError::at(path)(error)),
    };
    change(&page).map_or(Ok(()), |page| {
        fs::write(path, page).map_err(BenchError::at(path))
    })
}

/// Returns the page with `text` between the markers of this name, or none if it lacks them.
pub fn replace(page: &str, name: &str, text: &str) -> Option<String> {
    let [start, end] = ["start", "end"].map(|side| format!("<!-- {name}: {side} -->\n"));
    let (before, rest) = page.split_once(&start)?;
    let (_, after) = rest.split_once(&end)?;
    Some(format!("{before}{start}\n{text}\n{end}{after}"))
}

/// Returns the README with a new table. Returns none if it has no place for one, or if neither jobs
/// nor writes were measured.
pub fn update(readme: &str, results: &Results, rows: &[Row]) -> Option<String> {
    let (title, rows) = headline(rows);
    if rows.is_empty() {
        return None;
    }
    let (table, date, machine) = (rates(&rows), &results.date, &results.machine);
    let text = format!(
        "{table}\n\
         {title}, measured on {date} with {machine}.\n\
         [docs/comparison.md](docs/comparison.md) has the settings and the other \
         workloads.\n"
    );
    replace(readme, "performance", &text)
}

#[cfg(test)]
mod tests {
    use super::super::results::tests::results;
    use super::super::results::{BASELINE, Operation};
    use super::*;

    const START: &str = "<!-- performance: start -->\n";
    const END: &str = "<!-- performance: end -->\n";

    #[test]
    fn the_table_replaces_the_text_between_the_markers() {
        let results = results();
        let rows = results.medians();
        let readme = format!("# Duet\n\n{START}old\n{END}\n## Next\n");
        let updated = update(&readme, &results, &rows).unwrap();
        let expected = "# Duet\n\n<!-- performance: start -->\n\n\
                        | clients | Duet, at the leader | etcd |\n|---|---|---|\n\
                        | 1 | 200/s | 200/s |\n| 16 | 3,200/s | 3,200/s |\n\n\
                        Writes per second, measured on 2026-01-31 with 2 cores (Model), ext4.\n";
        assert!(updated.starts_with(expected), "{updated}");
        let end = "\n\n<!-- performance: end -->\n\n## Next\n";
        assert!(updated.ends_with(end), "{updated}");
        // A later run replaces the table.
        assert_eq!(update(&updated, &results, &rows), Some(updated.clone()));
    }

    #[test]
    fn the_table_leaves_out_the_baseline() {
        let results = results();
        let (readme, mut rows) = (format!("{START}{END}"), results.medians());
        let without = update(&readme, &results, &rows);
        rows.push(Row {
            subject: BASELINE[0],
            ..rows[0].clone()
        });
        assert_eq!(update(&readme, &results, &rows), without);
    }

    #[test]
    fn jobs_take_the_place_of_writes() {
        let results = results();
        let mut rows = results.medians();
        rows.push(Row {
            operation: Operation::Job,
            subject: "PGMQ",
            ..rows[0].clone()
        });
        let updated = update(&format!("{START}{END}"), &results, &rows).unwrap();
        let table = "| clients | PGMQ |\n|---|---|\n| 1 | 200/s |\n\nJobs per second";
        assert!(updated.contains(table), "{updated}");
    }

    #[test]
    fn a_readme_without_markers_and_a_run_without_writes_change_nothing() {
        let results = results();
        assert_eq!(update("# Duet\n", &results, &results.medians()), None);
        assert_eq!(update(&format!("{START}{END}"), &results, &[]), None);
    }

    #[test]
    fn the_readme_of_this_repository_has_a_place_for_a_table() {
        let readme = include_str!("../../../README.md");
        let mut markers = ["steps", "answers", "performance"].into_iter();
        assert!(markers.any(|name| replace(readme, name, "").is_some()));
    }
}
