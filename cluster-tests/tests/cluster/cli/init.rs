//! `duet init`, and the projects that it writes. They use the packages of the checkout.

use std::fs;
use std::path::{Path, PathBuf};

use cluster_tests::{Cluster, ROOT_PASSWORD, User, binary};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::process::Command;

use crate::sdk::{interpreter, root};

/// The second version of docs/migrations.md, without its `UPDATE`: a test's node has no rows.
const SECOND_VERSION: &str = "ALTER TABLE chat.todos ADD COLUMN task TEXT;
                              ALTER TABLE chat.todos DROP COLUMN title;";

fn duet(directory: &Path, arguments: &[&str]) -> Command {
    let mut duet = Command::new(binary::duet());
    duet.args(arguments).current_dir(directory).env_clear();
    duet
}

/// Runs a command, checks its exit code, and returns all that it has printed.
async fn ends_with(code: i32, command: &mut Command) -> String {
    let output = command.kill_on_drop(true).output().await.unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{command:?}\n{text}");
    text
}

async fn project(language: &str) -> (TempDir, PathBuf) {
    let parent = tempfile::tempdir().unwrap();
    let arguments = ["init", "app", "--language", language];
    ends_with(0, &mut duet(parent.path(), &arguments)).await;
    let project = parent.path().join("app");
    std::os::unix::fs::symlink(root().join("node_modules"), project.join("node_modules")).unwrap();
    (parent, project)
}

fn npm_run(project: &Path, script: &str) -> Command {
    let mut npm = Command::new("npm");
    npm.args(["run", script]).current_dir(project);
    npm.env("DUET_BIN", binary::duet());
    npm
}

fn names_in(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    names.collect()
}

#[tokio::test]
async fn bad_names_and_used_directories_are_refused_without_a_change() {
    let parent = tempfile::tempdir().unwrap();
    let parent = parent.path();
    let long = "a".repeat(215);
    for name in [
        "my app",
        ".app",
        "-app",
        "a/b\"",
        "é",
        "\u{1b}[2J",
        "DuetDB",
        &long,
    ] {
        let error = ends_with(2, &mut duet(parent, &["init", "--", name])).await;
        assert!(
            error.contains("cannot name a project") && !error.contains('\u{1b}'),
            "{error}"
        );
    }
    ends_with(2, &mut duet(parent, &["init", "app", "--language", "go"])).await;
    assert_eq!(names_in(parent), [""; 0]);

    let used = parent.join("used");
    fs::create_dir(&used).unwrap();
    fs::write(used.join("README.md"), "mine").unwrap();
    let error = ends_with(1, &mut duet(parent, &["init", "used"])).await;
    assert!(error.contains("used is not empty"), "{error}");
    ends_with(1, &mut duet(parent, &["init", "used/README.md"])).await;
    assert_eq!(names_in(&used), ["README.md"]);
    assert_eq!(fs::read_to_string(used.join("README.md")).unwrap(), "mine");
}

#[tokio::test]
async fn a_project_describes_its_own_files_and_asks_no_registry_for_duet() {
    for language in ["typescript", "python"] {
        let (_parent, project) = project(language).await;
        let read = |name: &str| fs::read_to_string(project.join(name)).unwrap();
        let text = read("AGENTS.md") + &read("README.md");
        assert!(!text.contains('{'), "{text}");
        let is_source = |word: &&str| {
            let directories = ["src/", "page/", "agent/", "test/", "migrations/"];
            directories.iter().any(|start| word.starts_with(start))
        };
        for path in text.split('`').filter(is_source) {
            assert!(project.join(path).exists(), "{language}: {path}");
        }
        let package = read("package.json");
        let own = package.lines().filter(|line| line.contains("\"duetdb"));
        let in_project: Vec<bool> = own.map(|line| line.contains("\"file:vendor/")).collect();
        if language == "python" {
            assert_eq!(in_project, [true], "{package}");
            let needed = read("requirements.txt");
            assert!(
                needed.contains("./vendor/duetdb-") && !needed.contains("server"),
                "{needed}"
            );
        } else {
            assert_eq!(in_project, [true; 3], "{package}");
        }
    }
}

#[tokio::test]
async fn the_directory_names_the_project() {
    let parent = tempfile::tempdir().unwrap();
    let printed = ends_with(0, &mut duet(parent.path(), &["init", "my work/Shop"])).await;
    assert!(printed.contains("cd 'my work/Shop'\n"), "{printed}");
    let empty = parent.path().join("empty");
    fs::create_dir(&empty).unwrap();
    ends_with(0, &mut duet(&empty, &["init", "."])).await;
    for (path, name) in [("my work/Shop", "shop"), ("empty", "empty")] {
        let package = fs::read(parent.path().join(path).join("package.json")).unwrap();
        let package: Value = serde_json::from_slice(&package).unwrap();
        assert_eq!(package["name"], name);
    }
}

/// Checks the points of docs/public.md that depend on a project's migrations.
async fn assert_ready_for_the_public(root: &User) {
    root.ok("CREATE TABLE chat.later (id INT PRIMARY KEY)")
        .await;
    for (point, violations) in [
        (
            "workers have the role service",
            "SELECT user_id FROM system.users WHERE user_id = 'agent' AND role <> 'service'",
        ),
        (
            "old and new SHARED tables are private",
            "SELECT table_id FROM system.tables
             WHERE namespace_id IN ('chat', 'duet') AND access_level = 'PUBLIC'",
        ),
        (
            "tables have policies",
            "SELECT tablename FROM pg_tables
             WHERE schemaname = 'chat' AND tablename <> 'later' AND NOT rowsecurity",
        ),
        (
            "messages that start work are limited",
            "SELECT topic_id FROM system.consumer_groups
             EXCEPT SELECT topic_id FROM system.topic_limits WHERE user_id IS NULL",
        ),
        (
            "topics have a retention",
            "SELECT topic_id FROM system.topics WHERE retention_seconds IS NULL",
        ),
    ] {
        assert_eq!(root.cells(violations).await, json!([]), "{point}");
    }
    let settings = "SELECT user_statements, user_max_bytes > 0, user_log_bytes_per_hour > 0
                    FROM system.settings";
    assert_eq!(root.cells(settings).await, json!([["listed", true, true]]));
    let checks = "SELECT constraint_name FROM system.constraints
                  WHERE table_name = 'messages' AND constraint_type = 'CHECK' ORDER BY 1";
    assert_eq!(
        root.cells(checks).await,
        json!([["question_json"], ["question_size"]])
    );
    let groups = root
        .rows("SELECT options FROM system.consumer_groups")
        .await;
    assert!(!groups.is_empty());
    for group in groups {
        let options: Value = serde_json::from_str(group["options"].as_str().unwrap()).unwrap();
        let is_fair = options["fair_by"] == "user";
        assert!(is_fair && options["dead_letter"].is_string(), "{options}");
        // A worker has 8 handlers by default.
        let share = options["max_in_flight_per_user"].as_u64();
        assert!(share.is_some_and(|share| share < 8), "{options}");
    }
}

#[tokio::test]
async fn the_migrations_match_the_row_types_and_the_checklist_for_the_public() {
    let (_parent, project) = project("typescript").await;
    let cluster = Cluster::start(1).await;
    let run = async |arguments: &[&str]| {
        let mut duet = duet(&project, arguments);
        duet.env("DUET_URL", &cluster.urls()[0]);
        duet.env("DUET_USER", "root")
            .env("DUET_PASSWORD", ROOT_PASSWORD);
        ends_with(0, &mut duet).await
    };
    run(&["migrate"]).await;
    let types = fs::read_to_string(project.join("src/tables.ts")).unwrap();
    assert_eq!(run(&["types", "typescript", "chat"]).await, types);
    for name in names_in(&project.join("migrations")) {
        let text = fs::read_to_string(project.join("migrations").join(&name)).unwrap();
        assert!(!text.contains("PASSWORD"), "{name}");
    }
    let others = "SELECT user_id FROM system.users WHERE role IN ('user', 'service')";
    let users = run(&["sql", "--format", "csv", "-c", others]).await;
    assert_eq!(users.lines().collect::<Vec<_>>(), ["user_id", "agent"]);
    assert_ready_for_the_public(&cluster.root().await).await;
}

#[tokio::test]
async fn a_project_in_typescript_passes_its_tests() {
    let (_parent, project) = project("typescript").await;
    let printed = ends_with(0, &mut npm_run(&project, "test")).await;
    assert!(printed.contains("pass 2"), "{printed}");
}

#[tokio::test]
async fn a_project_in_python_passes_its_tests() {
    let (_parent, project) = project("python").await;
    let mut pytest = interpreter();
    pytest.args(["-m", "pytest"]).current_dir(&project);
    pytest.env("PYTHONPATH", root().join("sdk/python/src"));
    let printed = ends_with(0, pytest.env("DUET_BIN", binary::duet())).await;
    assert!(printed.contains("2 passed"), "{printed}");
}

#[tokio::test]
#[ignore = "runs the compiler of TypeScript twice"]
async fn projects_have_all_files_that_they_import() {
    for language in ["typescript", "python"] {
        let (_parent, project) = project(language).await;
        ends_with(0, &mut npm_run(&project, "check")).await;
    }
}

#[tokio::test]
#[ignore = "runs the tests of a project twice"]
async fn the_tests_of_a_project_follow_its_migrations() {
    let (_parent, project) = project("typescript").await;
    fs::write(project.join("migrations/0006_task.sql"), SECOND_VERSION).unwrap();
    let printed = ends_with(1, &mut npm_run(&project, "test")).await;
    assert!(printed.contains("fail 1"), "{printed}");
    let agent = project.join("src/agent.ts");
    let text = fs::read_to_string(&agent).unwrap();
    fs::write(agent, text.replace("todos (title)", "todos (task)")).unwrap();
    ends_with(0, &mut npm_run(&project, "test")).await;
}
