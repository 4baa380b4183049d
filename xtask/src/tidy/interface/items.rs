//! Describes the public items of a Rust file. Each line of a description is something on which a
//! program can rely, so a compatible change only adds lines.

use super::tokens::{self, Token, attributes, render, split};

/// Begins the line of a type whose fields or variants a program can list completely.
pub const EXHAUSTIVE: &str = "exhaustive ";

/// A public item, or a block `impl`.
pub struct Item {
    /// The name of the item, or of the type of the block.
    pub name: String,
    /// The kind of the item.
    pub kind: Kind,
    /// The description.
    pub lines: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A type, function, trait or constant.
    Definition,
    /// A module in a file of its own.
    Module,
    /// A name that `pub use` exports.
    Export,
    /// The methods of a type, or its implementation of a trait.
    Impl,
}

/// Returns the public items of a file.
pub fn of(source: &str) -> Vec<Item> {
    let tokens = tokens::parse(source);
    declarations(&tokens).into_iter().flat_map(items).collect()
}

/// Returns the original names of the items that a file imports from a crate.
pub fn imports(source: &str, from: &str) -> Vec<String> {
    let tokens = tokens::parse(source);
    let mut names = Vec::new();
    for declaration in declarations(&tokens) {
        let declaration = public(declaration).unwrap_or(attributes(declaration).1);
        if let [keyword, root, path @ ..] = declaration
            && (keyword.text(), root.text()) == ("use", from)
        {
            names.extend(used(path).into_iter().map(|(name, _)| name.to_owned()));
        }
    }
    names
}

/// Splits the contents of a file or a block into declarations, each without its last `;`.
fn declarations(mut tokens: &[Token]) -> Vec<&[Token]> {
    let mut found = Vec::new();
    while !tokens.is_empty() {
        // An attribute of the whole file is a declaration of its own.
        let is_inner = tokens.get(1).is_some_and(|token| token.text() == "!");
        let ends = |token: &Token| match token.text() {
            "[" => is_inner,
            text => text == ";" || text == "{",
        };
        let end = tokens.iter().position(ends).unwrap_or(tokens.len() - 1);
        found.push(&tokens[..end + usize::from(tokens[end].text() != ";")]);
        tokens = &tokens[end + 1..];
    }
    found
}

/// Returns the tokens after `pub`, or none if the declaration is private or limited to its crate.
fn public(tokens: &[Token]) -> Option<&[Token]> {
    let (first, rest) = attributes(tokens).1.split_first()?;
    let scope = rest.first()?.inner().first().map(Token::text);
    (first.text() == "pub" && !matches!(scope, Some("crate" | "super" | "in"))).then_some(rest)
}

fn items(declaration: &[Token]) -> Vec<Item> {
    let (attributes, tokens) = attributes(declaration);
    let item = |name: &str, kind, lines| Item {
        name: name.to_owned(),
        kind,
        lines,
    };
    match tokens {
        [first, header @ .., body] if first.text() == "impl" => {
            let (name, lines) = block(header, body.inner());
            return vec![item(name, Kind::Impl, lines)];
        }
        // This macro of `types` declares the variants of `SqlState`.
        [name, _, body] if name.text() == "states" => {
            let variants = split(body.inner()).into_iter();
            let variants = variants.map(|variant| variant[0].text().to_owned());
            let lines = shape("enum SqlState", true, variants.collect());
            return vec![item("SqlState", Kind::Definition, lines)];
        }
        _ => {}
    }
    let Some(tokens @ [keyword, name, ..]) = public(tokens) else {
        return Vec::new();
    };
    match keyword.text() {
        "use" => {
            let names = used(&tokens[1..]).into_iter();
            let export = |(_, name)| item(name, Kind::Export, Vec::new());
            names.map(export).collect()
        }
        "mod" if tokens.len() == 2 => vec![item(name.text(), Kind::Module, Vec::new())],
        "struct" | "enum" => {
            let lines = data_type(&attributes, tokens);
            vec![item(name.text(), Kind::Definition, lines)]
        }
        _ => {
            let function = tokens.iter().position(|token| token.text() == "fn");
            let name = function.and_then(|at| tokens.get(at + 1)).unwrap_or(name);
            vec![item(name.text(), Kind::Definition, vec![signature(tokens)])]
        }
    }
}

/// Returns the items of a `use`, each with its original name and its new one.
fn used(path: &[Token]) -> Vec<(&str, &str)> {
    match path {
        [] => Vec::new(),
        [.., Token::Group(_, paths)] => split(paths).into_iter().flat_map(used).collect(),
        [.., name, keyword, alias] if keyword.text() == "as" => vec![(name.text(), alias.text())],
        [.., name] => vec![(name.text(), name.text())],
    }
}

/// Describes a block `impl`, and returns the name of its type first.
fn block<'a>(header: &'a [Token], body: &[Token]) -> (&'a str, Vec<String>) {
    let mut depth = 0_usize;
    let outside_generics = header.iter().map(Token::text).filter(|text| {
        depth += usize::from(*text == "<");
        let is_outside = depth == 0;
        depth -= usize::from(*text == ">");
        is_outside
    });
    let words: Vec<&str> = outside_generics.take_while(|it| *it != "where").collect();
    let (name, header) = (words.last().copied().unwrap_or_default(), render(header));
    let members = declarations(body).into_iter();
    let lines = if words.contains(&"for") {
        let members = members.map(|member| attributes(member).1);
        let types = members.filter(|member| member.first().is_some_and(|it| it.text() == "type"));
        let types = types.map(|member| format!("impl {header}: {}", render(member)));
        types.chain([format!("impl {header}")]).collect()
    } else {
        let describe = |member| format!("impl {header}: {}", signature(member));
        members.filter_map(public).map(describe).collect()
    };
    (name, lines)
}

/// Describes a function without its body and the names of its parameters, or a constant without
/// its value. Other items are described completely.
fn signature(tokens: &[Token]) -> String {
    let position = |text: &str| tokens.iter().position(|token| token.text() == text);
    let Some(function) = position("fn") else {
        let value = position("=").filter(|_| matches!(tokens[0].text(), "const" | "static"));
        return render(&tokens[..value.unwrap_or(tokens.len())]);
    };
    let mut tokens = tokens[..position("{").unwrap_or(tokens.len())].to_vec();
    let mut after_name = tokens[function..].iter_mut();
    if let Some(Token::Group(_, parameters)) = after_name.find(|token| token.text() == "(") {
        let types = split(parameters).into_iter().map(|parameter| {
            let colon = parameter.iter().position(|token| token.text() == ":");
            let is_mut = parameter[0].text() == "mut";
            render(&parameter[colon.map_or(usize::from(is_mut), |at| at + 1)..])
        });
        *parameters = vec![Token::Text(types.collect::<Vec<_>>().join(", "))];
    }
    render(&tokens)
}

/// Describes a struct or an enum, and its derived traits.
fn data_type(attributes: &[&[Token]], tokens: &[Token]) -> Vec<String> {
    let body = tokens.iter().position(|it| matches!(it.text(), "{" | "("));
    let head = render(&tokens[..body.unwrap_or(tokens.len())]);
    let all = body.map_or(Vec::new(), |at| split(tokens[at].inner()));
    let is_tuple = body.is_some_and(|at| tokens[at].text() == "(");
    let mut members = Vec::new();
    for (at, member) in all.iter().enumerate() {
        members.extend(match tokens[0].text() {
            "enum" => Some(render(member)),
            _ if is_tuple => public(member).map(|field| format!("{at}: {}", render(field))),
            _ => public(member).map(render),
        });
    }
    let named = |name: &'static str| attributes.iter().filter(move |it| it[0].text() == name);
    let is_exhaustive = members.len() == all.len() && named("non_exhaustive").count() == 0;
    let mut lines = shape(&head, is_exhaustive, members);
    for derived in named("derive").flat_map(|attribute| split(attribute[1].inner())) {
        lines.push(format!("impl {} for {}", render(derived), tokens[1].text()));
    }
    lines
}

/// An exhaustive type has one line, because it cannot gain a member. Others have one per member.
fn shape(head: &str, is_exhaustive: bool, mut members: Vec<String>) -> Vec<String> {
    if is_exhaustive {
        members.sort();
        return vec![format!("{EXHAUSTIVE}{head} {{ {} }}", members.join(", "))];
    }
    let members = members.iter().map(|member| format!("{head} has {member}"));
    members.chain([head.to_owned()]).collect()
}
