//! Finds cyclic dependencies between files. Two files of a crate may use each other, but a longer
//! cycle is an error: none of its files can be understood, moved or tested without all the others.
//!
//! A file depends on the file that defines a name, not on the file from which it imports the name.
//! A `pub use` is therefore not a dependency, so a parent module can re-export the items of its
//! children.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use super::{File, Finding};

/// The names of a module and its parents, starting at the crate's root. Empty for the root itself.
type Module = Vec<String>;
/// A path as it is written in a file.
type Path = Vec<String>;

/// One file of a crate.
struct Source<'a> {
    file: &'a File,
    /// The imported paths, by the name that each has in this file.
    imports: HashMap<String, Path>,
    /// All paths in the file.
    paths: BTreeSet<Path>,
}

pub fn check(files: &[File]) -> Vec<Finding> {
    let mut crates: BTreeMap<&str, BTreeMap<Module, Source<'_>>> = BTreeMap::new();
    for file in files.iter().filter(|file| file.is_rust()) {
        let directory = file.crate_directory();
        let inner = file.path.strip_prefix(directory).unwrap_or_default();
        let Some(inner) = inner.strip_prefix("/src/") else {
            continue;
        };
        let of_tests = inner.ends_with("tests.rs") || inner.starts_with("bin/");
        if !of_tests {
            let modules = crates.entry(directory).or_default();
            modules.insert(module_of(inner), Source::read(file));
        }
    }
    crates.values().flat_map(cycles).collect()
}

/// Returns the module of a file, given its path below `src`.
fn module_of(path: &str) -> Module {
    let path = path.trim_end_matches(".rs");
    let mut module: Module = path.split('/').map(str::to_owned).collect();
    let last = module.last().map(String::as_str);
    if last == Some("mod") || matches!(path, "lib" | "main") {
        module.pop();
    }
    module
}

impl Source<'_> {
    fn read(file: &File) -> Source<'_> {
        let end = file.test_start().unwrap_or(usize::MAX);
        let code: Vec<&str> = file
            .lines()
            .take_while(|(number, _)| *number < end)
            .map(|(_, line)| line)
            .filter(|line| !line.trim_start().starts_with("//"))
            // Ignore the path in `pub(in path)`, which only restricts where an item may be used.
            .map(|line| match line.split_once("pub(in ") {
                Some((_, rest)) => rest.split_once(')').map_or(rest, |(_, item)| item),
                None => line,
            })
            .collect();
        let code = code.join("\n");
        let mut source = Source {
            file,
            imports: HashMap::new(),
            paths: BTreeSet::new(),
        };
        let mut rest = code.as_str();
        while let Some(next) = next_use(rest) {
            source.paths.extend(paths_in(next.before));
            for (path, name) in leaves(next.tree, &[]) {
                if !next.is_public {
                    source.paths.insert(path.clone());
                }
                source.imports.insert(name, path);
            }
            rest = next.after;
        }
        source.paths.extend(paths_in(rest));
        source
    }
}

/// A `use` declaration and the text around it.
struct Use<'a> {
    before: &'a str,
    /// True for `pub use` and `pub(…) use`.
    is_public: bool,
    tree: &'a str,
    after: &'a str,
}

fn next_use(code: &str) -> Option<Use<'_>> {
    code.match_indices("use ").find_map(|(at, keyword)| {
        let before = &code[..at];
        let visibility = before.rsplit('\n').next().unwrap_or_default().trim();
        let is_public = visibility.starts_with("pub");
        if !is_public && !visibility.is_empty() {
            return None;
        }
        let (tree, after) = code[at + keyword.len()..].split_once(';')?;
        Some(Use {
            before,
            is_public,
            tree,
            after,
        })
    })
}

/// Returns all paths that a `use` declaration imports, each with its name in the file.
fn leaves(tree: &str, prefix: &[String]) -> Vec<(Path, String)> {
    let tree = tree.trim();
    if let Some((head, inner)) = tree.split_once('{') {
        let mut prefix = prefix.to_vec();
        prefix.extend(segments(head));
        let inner = inner.trim_end().trim_end_matches('}');
        return branches(inner)
            .into_iter()
            .flat_map(|branch| leaves(branch, &prefix))
            .collect();
    }
    let (path, alias) = match tree.split_once(" as ") {
        Some((path, alias)) => (path, Some(alias.trim().to_owned())),
        None => (tree, None),
    };
    let mut path = [prefix.to_vec(), segments(path)].concat();
    if path.len() > 1 && path.last().is_some_and(|last| last == "self") {
        path.pop();
    }
    match (alias, path.last().cloned()) {
        (Some(name), _) | (None, Some(name)) => vec![(path, name)],
        (None, None) => Vec::new(),
    }
}

/// Splits a list at the commas that are not within braces.
fn branches(list: &str) -> Vec<&str> {
    let (mut depth, mut start, mut found) = (0_usize, 0, Vec::new());
    for (at, character) in list.char_indices() {
        match character {
            '{' => depth += 1,
            '}' => depth = depth.saturating_sub(1),
            ',' if depth == 0 => {
                found.push(&list[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    found.push(&list[start..]);
    found.retain(|branch| !branch.trim().is_empty());
    found
}

fn segments(path: &str) -> Path {
    let segments = path.split("::").map(str::trim);
    let named = segments.filter(|segment| !segment.is_empty());
    named.map(str::to_owned).collect()
}

/// Returns all paths in a text that consist of more than one name.
fn paths_in(code: &str) -> BTreeSet<Path> {
    let outside = |c: char| !(c.is_alphanumeric() || c == '_' || c == ':');
    code.split(outside)
        .map(segments)
        .filter(|path| path.len() > 1)
        .collect()
}

/// Returns the module that defines the item to which a path in `from` refers. Returns `None` for an
/// item of another crate.
fn definition(
    modules: &BTreeMap<Module, Source<'_>>,
    from: &Module,
    path: &[String],
    steps: usize,
) -> Option<Module> {
    // Limits the recursion, because two imports may refer to each other.
    const STEPS_MAX: usize = 20;
    let (first, mut rest) = path.split_first()?;
    let mut module = match first.as_str() {
        "crate" => Module::new(),
        "self" => from.clone(),
        "super" => from[..from.len().checked_sub(1)?].to_vec(),
        _ => {
            rest = path;
            let child = [from.as_slice(), &path[..1]].concat();
            let imported = modules[from].imports.contains_key(first) && path.len() > 1;
            if !modules.contains_key(&child) && !imported {
                return None;
            }
            from.clone()
        }
    };
    while let Some((name, after)) = rest.split_first() {
        let child = [module.as_slice(), &rest[..1]].concat();
        if name == "super" {
            module.pop()?;
        } else if modules.contains_key(&child) {
            module = child;
        } else {
            let import = modules.get(&module).and_then(|m| m.imports.get(name));
            return match import {
                Some(import) if steps < STEPS_MAX && *import != path => {
                    let path = [import.as_slice(), after].concat();
                    definition(modules, &module, &path, steps + 1)
                }
                _ => Some(module),
            };
        }
        rest = after;
    }
    Some(module)
}

fn cycles(modules: &BTreeMap<Module, Source<'_>>) -> Vec<Finding> {
    let uses: BTreeMap<&Module, BTreeSet<Module>> = modules
        .iter()
        .map(|(module, source)| {
            let defined = |path: &Path| definition(modules, module, path, 0);
            let used = source.paths.iter().filter_map(defined);
            (module, used.filter(|used| used != module).collect())
        })
        .collect();
    let mut found = BTreeSet::new();
    for (module, used) in &uses {
        for next in used {
            if let Some(mut cycle) = shortest_cycle(&uses, module, next) {
                // The same cycle is found once for each of its files. Start it with the same file
                // each time, so that it is reported once.
                let first = cycle.iter().min().cloned();
                let at = cycle.iter().position(|m| Some(m) == first.as_ref());
                cycle.rotate_left(at.unwrap_or_default());
                found.insert((cycle.len(), cycle));
            }
        }
    }
    let finding = |(_, cycle): (usize, Vec<Module>)| {
        let names: Vec<String> = cycle.iter().map(name).collect();
        let message = format!("cyclic dependency: {} -> {}", names.join(" -> "), names[0]);
        modules[&cycle[0]].file.finding(0, message)
    };
    found.into_iter().map(finding).collect()
}

fn name(module: &Module) -> String {
    match module.is_empty() {
        true => "crate".to_owned(),
        false => module.join("::"),
    }
}

/// Returns the shortest cycle of more than two files that begins with `start` and `next`.
fn shortest_cycle(
    uses: &BTreeMap<&Module, BTreeSet<Module>>,
    start: &Module,
    next: &Module,
) -> Option<Vec<Module>> {
    let mut before: BTreeMap<&Module, &Module> = BTreeMap::new();
    let mut queue = VecDeque::from([next]);
    while let Some(module) = queue.pop_front() {
        for used in uses.get(module).into_iter().flatten() {
            if used == start {
                // Two files may depend on each other.
                if module == next {
                    continue;
                }
                let mut cycle = vec![module.clone()];
                let mut at = module;
                while let Some(earlier) = before.get(at) {
                    cycle.push((*earlier).clone());
                    at = earlier;
                }
                cycle.push(start.clone());
                cycle.reverse();
                return Some(cycle);
            }
            if used != next && !before.contains_key(used) {
                before.insert(used, module);
                queue.push_back(used);
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::super::tests::assert_findings;
    use super::*;

    fn found(files: &[(&str, &str)]) -> Vec<Finding> {
        let files: Vec<File> = files
            .iter()
            .map(|(path, text)| File::new(path, text))
            .collect();
        check(&files)
    }

    #[test]
    fn a_cycle_of_three_files() {
        let files = [
            ("sql/src/lib.rs", "mod a;\nmod b;\nmod c;\n"),
            ("sql/src/a.rs", "use crate::{\n    b::{B, Other},\n};\n"),
            ("sql/src/b/mod.rs", "fn f() { super::c::g() }\n"),
            ("sql/src/c.rs", "use super::a;\n"),
        ];
        let says = ["sql/src/a.rs: cyclic dependency: a -> b -> c -> a"];
        assert_findings(&found(&files), &says);
    }

    #[test]
    fn two_files_may_use_each_other() {
        let files = [
            (
                "sql/src/a/mod.rs",
                "mod b;\nmod c;\nfn f() { b::g(); c::g() }\n",
            ),
            ("sql/src/a/b.rs", "use super::f;\n"),
            ("sql/src/a/c.rs", "use super::f;\n"),
        ];
        assert_findings(&found(&files), &[]);
    }

    #[test]
    fn an_import_is_followed_to_the_definition() {
        let files = [
            (
                "sql/src/a/mod.rs",
                "pub use self::b::B as Named;\nuse self::c::C;\n",
            ),
            ("sql/src/a/b.rs", "pub struct B;\n"),
            ("sql/src/a/c.rs", "use super::Named;\nuse super::d::D;\n"),
            ("sql/src/a/d.rs", "use super::Named;\n"),
        ];
        assert_findings(&found(&files), &[]);
    }

    #[test]
    fn tests_may_use_anything() {
        let files = [
            ("sql/src/a.rs", "use crate::b::B;\n"),
            ("sql/src/b.rs", "use crate::c::C;\n"),
            (
                "sql/src/c.rs",
                "#[cfg(test)]\nmod tests {\n    use crate::a::A;\n}\n",
            ),
        ];
        assert_findings(&found(&files), &[]);
    }
}
