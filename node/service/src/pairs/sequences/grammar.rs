//! Reads a theme, and generates its sequences.
//!
//! A theme has the sections `[rules]`, `[setup]`, `[steps]` and `[end]`. A sequence is the setup,
//! some random steps, and the end. Their lines are those of `cases.txt`, with these additions:
//!
//! | text | meaning |
//! |---|---|
//! | `{a\|b\|}` | one of these options, which can be nested |
//! | `#name` | the text of the rule `name = text` |
//! | `\#` | the character after the backslash |
//! | `a ;; b` | two lines that follow each other |
//! | `3* ` before a step | the step is three times as likely |
//! | `$topic`, `$group` | the topic and the group of `$lease`, which is the last lease |
//! | `$text` | a text that must be erased with the user of that lease's message |
//!
//! An optional section `[reaches]` names situations that the ledger must find in some sequence.

use std::collections::BTreeMap;
use std::path::Path;
use std::str::Chars;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// Number of random steps in a sequence.
const STEPS: usize = 40;

/// A line of a sequence.
#[derive(Clone, Default)]
pub struct Line {
    pub text: String,
    /// The number of later lines that run between its plan and its commit.
    pub delay: usize,
    /// The positions of its options in [`Theme::options`].
    pub options: Vec<usize>,
    /// False in the setup, which the checks rely on.
    pub is_optional: bool,
}

enum Part {
    Text(char),
    Rule(String),
    Choice(Vec<Template>),
}

struct Template {
    /// Its position in [`Theme::options`].
    option: usize,
    parts: Vec<Part>,
}

#[derive(Default)]
pub struct Theme {
    /// The text of each line and each option.
    pub options: Vec<String>,
    /// The lines of `[reaches]`.
    pub situations: Vec<String>,
    rules: BTreeMap<String, Template>,
    /// The lines of the other sections, with their weights.
    sections: BTreeMap<String, Vec<(usize, Template)>>,
}

/// Returns the lines of a file beside this one, each with the heading above it.
pub fn read(name: &str) -> Vec<(String, String)> {
    let package = std::env::var("CARGO_MANIFEST_DIR").unwrap();
    let path = Path::new(&package).join(format!("src/pairs/sequences/{name}.txt"));
    let text = std::fs::read_to_string(path).unwrap().replace("\n  ", " ");
    let (mut heading, mut lines) = ("", Vec::new());
    for line in text
        .lines()
        .filter(|of| !of.is_empty() && !of.starts_with("# "))
    {
        match line.strip_prefix('[') {
            Some(name) => heading = name.trim_end_matches(']'),
            None => lines.push((heading.to_owned(), line.to_owned())),
        }
    }
    lines
}

impl Theme {
    pub fn read(name: &str) -> Theme {
        let mut theme = Theme::default();
        for (heading, line) in read(name) {
            if heading == "reaches" {
                theme.situations.push(line);
                continue;
            }
            if heading == "rules" {
                let (name, text) = line.split_once(" = ").unwrap();
                let rule = theme.parse(&line, &mut text.chars()).0;
                theme.rules.insert(name.to_owned(), rule);
                continue;
            }
            let weighted = line
                .split_once("* ")
                .and_then(|(n, text)| Some((n.parse().ok()?, text)));
            let (weight, text) = weighted.unwrap_or((1, &line));
            let template = theme.parse(text, &mut text.chars()).0;
            theme
                .sections
                .entry(heading)
                .or_default()
                .push((weight, template));
        }
        theme
    }

    /// Parses a line or one of its options. Also returns true if another option follows.
    fn parse(&mut self, line: &str, rest: &mut Chars<'_>) -> (Template, bool) {
        let (text, mut parts) = (rest.as_str(), Vec::new());
        let end = loop {
            match rest.next() {
                end @ (None | Some('|' | '}')) => break end,
                Some('{') => {
                    let (mut options, mut has_more) = (Vec::new(), true);
                    while has_more {
                        let option;
                        (option, has_more) = self.parse(line, rest);
                        options.push(option);
                    }
                    parts.push(Part::Choice(options));
                }
                Some('\\') => parts.extend(rest.next().map(Part::Text)),
                Some('#') => {
                    let len = rest.clone().take_while(char::is_ascii_lowercase).count();
                    parts.push(Part::Rule(rest.take(len).collect()));
                }
                Some(other) => parts.push(Part::Text(other)),
            }
        };
        let own = text[..text.len() - rest.as_str().len()].trim_end_matches(['|', '}']);
        self.options.push(format!("{line:.40} … {own:.80}"));
        let option = self.options.len() - 1;
        (Template { option, parts }, end == Some('|'))
    }

    /// Each sequence leaves out half of the steps, so that the others meet more often.
    pub fn generate(&self, seed: u64) -> Vec<Line> {
        let random = &mut StdRng::seed_from_u64(seed);
        let mut steps = Vec::new();
        for (weight, step) in &self.sections["steps"] {
            if *weight > 1 || random.random_bool(0.5) {
                steps.extend(std::iter::repeat_n(step, *weight));
            }
        }
        let mut lines = Vec::new();
        for (_, template) in &self.sections["setup"] {
            lines.push(Line::default());
            self.expand(template, random, &mut lines);
        }
        let setup = lines.len();
        for _ in 0..STEPS {
            lines.push(Line::default());
            self.expand(
                steps[random.random_range(0..steps.len())],
                random,
                &mut lines,
            );
        }
        for line in &mut lines[setup..] {
            line.delay = random.random_range(0..24_usize).saturating_sub(20);
        }
        for (_, template) in &self.sections["end"] {
            lines.push(Line::default());
            self.expand(template, random, &mut lines);
        }
        for (at, line) in lines.iter_mut().enumerate() {
            line.text = line.text.split_whitespace().collect::<Vec<_>>().join(" ");
            line.is_optional = at >= setup;
        }
        lines
    }

    fn expand(&self, template: &Template, random: &mut StdRng, lines: &mut Vec<Line>) {
        for part in &template.parts {
            let text = &mut lines.last_mut().unwrap().text;
            match part {
                Part::Text(';') if text.ends_with(';') => {
                    text.pop();
                    lines.push(Line::default());
                }
                Part::Text(other) => text.push(*other),
                Part::Rule(name) => self.expand(&self.rules[name], random, lines),
                Part::Choice(all) => {
                    self.expand(&all[random.random_range(0..all.len())], random, lines);
                }
            }
        }
        lines.last_mut().unwrap().options.push(template.option);
    }
}
