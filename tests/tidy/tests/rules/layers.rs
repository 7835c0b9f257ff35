//! Checks that dependencies point in one direction: between the top-level directories, and between
//! the modules of the larger crates. `edges.rs` checks the dependencies between crates.

use std::path::Path;
use std::process::Command;

use cluster_tidy::imports::{Graph, find_cycle, module_graph};
use cluster_tidy::{root, sources};

const TOP_LEVEL_DIRECTORIES: [&str; 7] = ["cli", "deploy", "docs", "manager", "node", "proto", "tests"];

/// The crates in `node/` whose top-level modules must not form an import cycle.
const ACYCLIC_CRATES: [&str; 7] = ["daemon", "host", "membership", "distribution", "metrics", "install", "docker-api"];

/// The modules of `manager/server` from top to bottom. A module may only use lower layers.
const MANAGER_LAYERS: &[&[&str]] = &[
    &["manager"],
    &["leader"],
    &["control", "dispatcher"],
    &["acme", "ca", "forward", "history", "identities", "logs", "membership", "relay", "usage", "watchdog"],
    &["core"],
    &["event_history", "reports", "view_rounds"],
    &["config", "pending_requests", "sessions", "standbys"],
    &["authors", "clock", "dial", "metrics", "node_description", "prober", "request", "scope", "tag_resolver"],
];

/// The modules of `manager/decide`, in the same way.
const DECIDE_LAYERS: &[&[&str]] = &[
    &["reports"],
    &["predictions"],
    &["pass"],
    &["judge"],
    &["planning"],
    &["services", "nodes", "networking"],
    &["storage"],
    &["schedule", "validate"],
    &["queries"],
    &["base"],
];

/// The modules of `manager/decide` that only group others.
const DECIDE_SUBJECTS: [&str; 10] =
    ["reports", "predictions", "judge", "planning", "services", "nodes", "networking", "storage", "queries", "base"];

#[test]
fn manager_modules_use_only_lower_layers() {
    for (directory, layers) in [("manager/server/src/", MANAGER_LAYERS), ("manager/decide/src/", DECIDE_LAYERS)] {
        let layer = |module: &str| {
            let found = layers.iter().position(|layer| layer.contains(&module));
            found.unwrap_or_else(|| panic!("`{module}` has no layer; add it here and to the list in {directory}lib.rs"))
        };
        let mut graph = module_graph(&sources(), directory);
        // Only tests use these modules.
        graph.retain(|module, _| !["samples", "testbed"].contains(&module.as_str()));
        for (module, imports) in &graph {
            let own = layer(module);
            for import in imports {
                assert!(layer(import) > own, "{directory}: `{module}` uses `{import}`, which is not in a lower layer");
            }
        }
        assert_eq!(graph.len(), layers.concat().len(), "the layers of {directory} list a module that does not exist");
    }
}

#[test]
fn the_modules_of_a_subject_have_no_cycle() {
    for subject in DECIDE_SUBJECTS {
        // The subject is read as if it were a crate.
        let mut sources = sources();
        sources.iter_mut().for_each(|source| source.text = source.text.replace(&format!("crate::{subject}::"), "crate::"));
        let graph = module_graph(&sources, &format!("manager/decide/src/{subject}/"));
        assert!(graph.len() > 1, "{subject} has no modules");
        assert_eq!(find_cycle(&graph), None, "these modules of {subject} import each other");
    }
}

#[test]
fn node_crates_have_no_module_cycle() {
    let sources = sources();
    let cycles = ACYCLIC_CRATES.iter().filter_map(|name| {
        let graph = module_graph(&sources, &format!("node/{name}/src/"));
        assert!(!graph.is_empty(), "node/{name} has no modules");
        Some(format!("node/{name}: {}", find_cycle(&graph)?.join(" -> ")))
    });
    let cycles: Vec<String> = cycles.collect();
    assert!(cycles.is_empty(), "these modules import each other:\n{}", cycles.join("\n"));
}

#[test]
fn sources_are_only_in_the_known_top_level_directories() {
    for source in cluster_tidy::files(&["rs", "proto", "toml", "md", "sh", "py"]) {
        let Some((directory, _)) = source.path.split_once('/') else { continue };
        let is_known = directory.starts_with('.') || TOP_LEVEL_DIRECTORIES.contains(&directory);
        assert!(is_known, "{} must be in one of {TOP_LEVEL_DIRECTORIES:?}", source.path);
    }
}

/// Development dependencies are exempt, because any crate's tests may use the crates in `tests/`.
#[test]
fn top_level_directories_have_no_dependency_cycle() {
    let arguments = ["metadata", "--no-deps", "--format-version", "1", "--offline"];
    let output = Command::new(env!("CARGO")).args(arguments).current_dir(root()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let directory = |path: &serde_json::Value| {
        let relative = Path::new(path.as_str()?).strip_prefix(metadata["workspace_root"].as_str()?).ok()?;
        Some(relative.iter().next()?.to_str()?.to_owned())
    };
    let mut graph = Graph::new();
    for package in metadata["packages"].as_array().unwrap() {
        let own = directory(&package["manifest_path"]).unwrap();
        let dependencies = package["dependencies"].as_array().unwrap().iter().filter(|dependency| dependency["kind"] != "dev");
        let others = dependencies.filter_map(|dependency| directory(&dependency["path"])).filter(|other| *other != own);
        graph.entry(own.clone()).or_default().extend(others);
    }
    assert!(graph["manager"].contains("proto"), "no dependencies were found: {graph:?}");
    assert_eq!(find_cycle(&graph), None, "these directories depend on each other");
}
