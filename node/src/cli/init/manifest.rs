//! Derives the `package.json` of a project from that of the example, which has the tested versions.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::language::Language;
use super::packages;

/// The packages that only a worker in TypeScript needs.
const WORKER_PACKAGES: [&str; 2] = ["@ai-sdk/openai-compatible", "zod"];

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase")]
struct Manifest<'a> {
    name: &'a str,
    private: bool,
    r#type: &'a str,
    engines: BTreeMap<&'a str, &'a str>,
    scripts: BTreeMap<&'a str, &'a str>,
    dependencies: BTreeMap<&'a str, &'a str>,
    dev_dependencies: BTreeMap<&'a str, &'a str>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    optional_dependencies: BTreeMap<&'a str, &'a str>,
}

/// Returns the `package.json` of the project `name`. `example` is the text of the example's.
pub fn package_json(example: &str, name: &str, language: Language) -> String {
    let name = name.to_ascii_lowercase();
    let binary = packages::binary();
    let [sdk_file, server_file, binary_file] =
        ["duetdb", "duetdb-server", binary.as_str()].map(packages::npm_file);
    let mut manifest: Manifest<'_> =
        serde_json::from_str(example).expect("the example has a valid package.json");
    manifest.name = &name;
    manifest.scripts = [("check", "tsc"), ("page", "node --import tsx src/serve.ts")].into();
    manifest.dev_dependencies.remove("playwright-core");
    manifest.dependencies.insert("duetdb", &sdk_file);
    match language {
        Language::Typescript => {
            manifest.scripts.extend([
                ("dev", "duet dev"),
                ("test", "node --import tsx --test test/*.test.ts"),
                ("worker", "node --import tsx src/worker.ts"),
            ]);
            manifest
                .dev_dependencies
                .insert("duetdb-server", &server_file);
            // npm skips an optional package on other platforms, but refuses any other kind.
            manifest.optional_dependencies.insert(&binary, &binary_file);
        }
        Language::Python => {
            let packages = &mut manifest.dependencies;
            packages.retain(|package, _| !WORKER_PACKAGES.contains(package));
        }
    }
    serde_json::to_string_pretty(&manifest).expect("maps of texts are valid JSON") + "\n"
}
