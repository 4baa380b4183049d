//! Writes tables into README.md and other pages, between two markers.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use crate::error::BenchError;

/// Path of the README from the directory of the written files.
pub const PATH: &str = "../README.md";

/// Writes `text` between the markers of this name, unless the page does not exist or lacks them.
pub fn edit(path: &Path, name: &str, text: &str) -> Result<(), BenchError> {
    let page = match fs::read_to_string(path) {
        Ok(page) => page,
        // The results of a trial are not in a checkout.
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(BenchError::at(path)(error)),
    };
    replace(&page, name, text).map_or(Ok(()), |page| {
        fs::write(path, page).map_err(BenchError::at(path))
    })
}

/// Returns the page with `text` between the markers of this name, or none if it lacks them.
fn replace(page: &str, name: &str, text: &str) -> Option<String> {
    let [start, end] = ["start", "end"].map(|side| format!("<!-- {name}: {side} -->\n"));
    let (before, rest) = page.split_once(&start)?;
    let (_, after) = rest.split_once(&end)?;
    Some(format!("{before}{start}\n{text}\n{end}{after}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_replaces_that_between_its_markers() {
        let page = |text| format!("# Duet\n<!-- a: start -->\n{text}<!-- a: end -->\n## Next\n");
        let updated = replace(&page("old\n"), "a", "new\n");
        assert_eq!(updated, Some(page("\nnew\n\n")));
        assert_eq!(replace(&page("old\n"), "b", "new\n"), None);
    }

    #[test]
    fn the_pages_of_this_repository_have_places_for_the_tables() {
        let readme = include_str!("../../../../README.md");
        for name in ["steps", "queries"] {
            assert!(replace(readme, name, "").is_some(), "{name}");
        }
        let page = include_str!("../../../../docs/performance.md");
        for name in ["steps", "answers", "follow", "search", "queries"] {
            assert!(replace(page, name, "").is_some(), "{name}");
        }
    }
}
