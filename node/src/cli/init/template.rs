//! The files of a new project. They are those of `examples/chat`, without its rooms and its
//! launcher, so the example's checks and tests cover them.

use super::language::Language;
use super::manifest;
use super::packages::{self, VERSION};

/// The line from which a file of the example is about rooms.
const ROOMS: &str = "\n-- The rest is for rooms.sql.";

macro_rules! example {
    ($($part:literal),+) => {
        include_str!(concat!("../../../../examples/chat/", $($part),+))
    };
}

/// Lists files that have the same path in a project as in a directory of the example.
macro_rules! copies {
    ($directory:literal: $($path:literal),+ $(,)?) => {
        &[$(($path, example!($directory, $path))),+]
    };
}

/// Paths in a project, with their texts.
type Files = &'static [(&'static str, &'static str)];

const DATABASE: Files = &[
    (
        "migrations/0001_schema.sql",
        concat!(example!("schema.sql"), "\n", example!("chats.sql")),
    ),
    ("migrations/0002_limits.sql", example!("limits.sql")),
    ("migrations/0003_statements.sql", example!("statements.sql")),
    ("migrations/0004_worker.sql", example!("project/worker.sql")),
    ("migrations/0005_guards.sql", example!("guards.sql")),
    ("seed.sql", example!("project/seed.sql")),
];

const PAGE: Files = copies!("":
    "page/app.tsx",
    "page/chat-list.tsx",
    "page/chat.tsx",
    "page/chats.ts",
    "page/composer.tsx",
    "page/controls.tsx",
    "page/conversation.css",
    "page/conversation.tsx",
    "page/exchange.tsx",
    "page/index.html",
    "page/login.tsx",
    "page/main.tsx",
    "page/markdown.css",
    "page/markdown.tsx",
    "page/openid.ts",
    "page/parts.tsx",
    "page/sidebar.css",
    "page/style.css",
    "src/issuer.ts",
    "src/provider.ts",
    "src/serve.ts",
    "src/shared.ts",
    "src/site.ts",
    "src/tables.ts",
    "tsconfig.json",
);

const TYPESCRIPT_WORKER: Files = copies!("":
    "src/agent.ts",
    "src/echo.ts",
    "src/model.ts",
    "src/titles.ts",
    "src/worker.ts",
    "test/agent.test.ts",
    "test/duet.ts",
);

const PYTHON_WORKER: Files = copies!("python/":
    "agent/__init__.py",
    "agent/agent.py",
    "agent/echo.py",
    "agent/model.py",
    "agent/titles.py",
    "agent/worker.py",
    "pytest.ini",
    "test/conftest.py",
    "test/test_agent.py",
);

const REQUIREMENTS: Files = copies!("python/": "requirements.txt", "requirements-dev.txt");

/// Returns the paths and the texts of a project's files.
pub fn files(name: &str, language: Language) -> Vec<(&'static str, String)> {
    let (worker, process) = match language {
        Language::Typescript => (TYPESCRIPT_WORKER, example!("project/worker.toml")),
        Language::Python => (PYTHON_WORKER, example!("python/worker.toml")),
    };
    let settings = [example!("project/duet-dev.toml"), process].concat();
    let package = manifest::package_json(example!("package.json"), name, language);
    let fill = |text: &str| filled(text, name, language);
    let mut files = vec![
        (".gitignore", example!("project/gitignore").to_owned()),
        ("AGENTS.md", fill(example!("project/AGENTS.md"))),
        ("README.md", fill(example!("project/README.md"))),
        ("duet-dev.toml", settings),
        ("package.json", package),
    ];
    if language == Language::Python {
        files.extend(REQUIREMENTS.iter().map(|(path, text)| (*path, fill(text))));
    }
    let copies = DATABASE.iter().chain(PAGE).chain(worker);
    files.extend(copies.map(|(path, text)| (*path, without_rooms(text).to_owned())));
    files
}

fn without_rooms(text: &str) -> &str {
    text.split_once(ROOMS).map_or(text, |(before, _)| before)
}

/// Fills in the names in braces of a file that describes the project.
fn filled(text: &str, name: &str, language: Language) -> String {
    let (agent, titles, worker, test) = match language {
        Language::Typescript => (
            "src/agent.ts",
            "src/titles.ts",
            "npm run worker",
            "npm test",
        ),
        Language::Python => (
            "agent/agent.py",
            "agent/titles.py",
            ".venv/bin/python -m agent.worker",
            ".venv/bin/pytest",
        ),
    };
    let (duet, guide) = match language {
        Language::Typescript => ("node_modules/.bin/duet", "chat-agent.md"),
        Language::Python => (".venv/bin/duet", "pydantic-ai.md"),
    };
    text.replace("{name}", name)
        .replace("{copy}", &packages::copy(language))
        .replace("{install}", packages::install(language))
        .replace("{agent}", agent)
        .replace("{titles}", titles)
        .replace("{worker}", worker)
        .replace("{test}", test)
        .replace("{duet}", duet)
        .replace("{guide}", guide)
        .replace("{version}", VERSION)
}
