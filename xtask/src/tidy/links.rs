//! Checks that the relative links of Markdown files lead to a file and its heading, and that the
//! pages of the manual which any file names exist.

use super::{File, Finding};

/// `paths` are those of all files of the repository, including the ones that are not text.
pub fn check(files: &[File], paths: &[String]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in files.iter().filter(|file| file.path.ends_with(".md")) {
        for (number, line) in prose(file) {
            let links = line.split("](").skip(1);
            let links = links.filter_map(|rest| rest.split(')').next());
            for link in links.filter(|link| !link.contains("://")) {
                if !has_target(&file.path, link, files, paths) {
                    findings.push(file.finding(number, format!("the link `{link}` is broken")));
                }
            }
        }
    }
    // The tests of the rules name pages that do not exist.
    for file in files
        .iter()
        .filter(|file| !file.path.starts_with("xtask/src/tidy/"))
    {
        for (number, line) in file.lines().filter(|(_, line)| line.contains("docs/")) {
            for page in pages(line).filter(|page| !paths.iter().any(|path| path == page)) {
                findings.push(file.finding(number, format!("`{page}` does not exist")));
            }
        }
    }
    findings
}

/// Returns the lines of a page that are not in a code block, with their numbers.
fn prose(page: &File) -> impl Iterator<Item = (usize, &str)> {
    let mut is_code = false;
    page.lines().filter(move |(_, line)| {
        is_code ^= line.trim_start().starts_with("```");
        !is_code
    })
}

/// Returns true if a link in the page `from` leads to a file, a directory or a heading.
fn has_target(from: &str, link: &str, files: &[File], paths: &[String]) -> bool {
    let (relative, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = resolve(from, relative);
    if anchor.is_empty() {
        let directory = format!("{target}/");
        let is_target = |path: &String| *path == target || path.starts_with(&directory);
        return paths.iter().any(is_target);
    }
    let pages = files.iter().filter(|file| file.path == target);
    let mut lines = pages.flat_map(prose);
    lines.any(|(_, line)| line.starts_with('#') && anchor_of(line) == anchor)
}

/// Returns the path from the root for a path that is relative to the file `from`.
fn resolve(from: &str, relative: &str) -> String {
    if relative.is_empty() {
        return from.to_owned();
    }
    let mut parts: Vec<&str> = from.split('/').collect();
    parts.pop();
    for part in relative.split('/') {
        match part {
            "" | "." => {}
            ".." if !parts.is_empty() => parts.truncate(parts.len() - 1),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

/// Returns the anchor that GitHub gives a heading.
fn anchor_of(heading: &str) -> String {
    let title = heading.trim_start_matches('#').trim().to_lowercase();
    let is_dropped = |c: char| !c.is_alphanumeric() && !" -_".contains(c);
    title.replace(is_dropped, "").replace(' ', "-")
}

/// Returns the words of a line that are the path of a page, such as `docs/sql.md`.
fn pages(line: &str) -> impl Iterator<Item = &str> {
    let words = line.split(|c: char| !c.is_alphanumeric() && !"./-_".contains(c));
    let words = words.map(|word| word.trim_end_matches('.'));
    words.filter(|word| word.starts_with("docs/") && word.ends_with(".md"))
}

#[cfg(test)]
mod tests {
    use super::super::tests::assert_findings;
    use super::*;

    /// Checks a file beside a page and a picture.
    fn check_text(path: &str, text: &str) -> Vec<Finding> {
        let page = "# SQL\n\n## Restart, `upgrade` (all)\n\n```\n# comment\n```\n";
        let files = [File::new("docs/sql.md", page), File::new(path, text)];
        let paths = ["docs/sql.md", "docs/chat.png", path].map(str::to_owned);
        check(&files, &paths)
    }

    #[test]
    fn links_to_files_directories_and_headings_are_accepted() {
        let page = "# Own\n[a](#own) [b](../sql.md#restart-upgrade-all) ![c](../chat.png)\n\
                    [d](../../docs/) [e](https://example.com/gone.md)\n```\n[f](code)\n```\n";
        assert_findings(&check_text("docs/sql/types.md", page), &[]);
    }

    #[test]
    fn broken_links_are_found() {
        let page = "[a](gone.md) [b](sql.md#gone)\n[c](sql.md#comment) [d](#sql)\n\
                    [e](../../docs/sql.md)\n";
        let says = [
            "docs/a.md:1: the link `gone.md` is broken",
            "`sql.md#gone`",
            "docs/a.md:2: the link `sql.md#comment`",
            "`#sql`",
            "`../../docs/sql.md`",
        ];
        assert_findings(&check_text("docs/a.md", page), &says);
    }

    #[test]
    fn missing_pages_are_found_in_any_file() {
        let code = "// See `docs/sql.md`, docs/adr/0001 and docs/gone.md.\n";
        let says = ["a/b.rs:1: `docs/gone.md` does not exist"];
        assert_findings(&check_text("a/b.rs", code), &says);
    }
}
