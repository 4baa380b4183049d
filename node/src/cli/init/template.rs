//! The files of a new project. They are those of `examples/chat`, without its rooms and its
//! launcher, so the example's checks and tests cover them.

use super::language::Language;
use super::manifest;

const VERSION: &str = env!("CARGO_PKG_VERSION");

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
    ("migrations/0001_schema.sql", example!("schema.sql")),
    ("migrations/0002_limits.sql", example!("limits.sql")),
    ("migrations/0003_statements.sql", example!("statements.sql")),
    ("migrations/0004_worker.sql", example!("project/worker.sql")),
    ("migrations/0005_guards.sql", example!("guards.sql")),
    ("seed.sql", example!("project/seed.sql")),
];

const PAGE: Files = copies!("":
    "page/app.tsx",
    "page/chat.tsx",
    "page/composer.tsx",
    "page/conversation.tsx",
    "page/exchange.tsx",
    "page/index.html",
    "page/login.tsx",
    "page/main.tsx",
    "page/parts.tsx",
    "page/style.css",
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
    "src/worker.ts",
    "test/agent.test.ts",
    "test/duet.ts",
);

const PYTHON_WORKER: Files = copies!("python/":
    "agent/__init__.py",
    "agent/agent.py",
    "agent/echo.py",
    "agent/model.py",
    "agent/worker.py",
    "pytest.ini",
    "test/conftest.py",
    "test/test_agent.py",
);

/// Returns the paths and the texts of a project's files.
pub fn files(name: &str, language: Language) -> Vec<(&'static str, String)> {
    let (worker, process) = match language {
        Language::Typescript => (TYPESCRIPT_WORKER, example!("project/worker.toml")),
        Language::Python => (PYTHON_WORKER, example!("python/worker.toml")),
    };
    let settings = [example!("project/duet-dev.toml"), process].concat();
    let package = manifest::package_json(example!("package.json"), name, language);
    let mut files = vec![
        (".gitignore", example!("project/gitignore").to_owned()),
        ("README.md", readme(name, language)),
        ("duet-dev.toml", settings),
        ("package.json", package),
    ];
    if language == Language::Python {
        let requirements = example!("python/requirements.txt").replace("{version}", VERSION);
        files.push(("requirements.txt", requirements));
    }
    let copies = DATABASE.iter().chain(PAGE).chain(worker);
    files.extend(copies.map(|(path, text)| (*path, without_rooms(text).to_owned())));
    files
}

fn without_rooms(text: &str) -> &str {
    text.split_once(ROOMS).map_or(text, |(before, _)| before)
}

/// Returns the lines that install and start a project. `DIST` stands for the directory of the
/// packages. Each is named as a file, so that no registry is asked for a package of that name.
pub fn commands(language: Language) -> String {
    match language {
        Language::Typescript => "npm install DIST/*.tgz\nnpm run dev".to_owned(),
        Language::Python => format!(
            "python3 -m venv .venv\n\
             .venv/bin/pip install DIST/*.whl -r requirements.txt\n\
             npm install DIST/duetdb-{VERSION}.tgz\n\
             .venv/bin/duet dev"
        ),
    }
}

fn readme(name: &str, language: Language) -> String {
    let (agent, test) = match language {
        Language::Typescript => ("src/agent.ts", "npm test"),
        Language::Python => ("agent/agent.py", ".venv/bin/pytest"),
    };
    example!("project/README.md")
        .replace("{name}", name)
        .replace("{commands}", &commands(language))
        .replace("{agent}", agent)
        .replace("{test}", test)
}
