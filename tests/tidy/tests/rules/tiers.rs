//! Checks that every test program belongs to a tier of `tests/run`, and that the gate tests every
//! feature on several hosts.

#![expect(clippy::unwrap_used, reason = "a check that cannot read its input has failed")]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use cluster_tidy::{paths, root};

/// The pages of the manual that describe no feature of their own.
const OTHER_PAGES: [&str; 5] = ["performance", "reference", "swarm", "testing", "troubleshooting"];

/// Returns the first two words of each row of a list in `tests/tiers`.
fn rows(name: &str) -> Vec<(String, String)> {
    let text = fs::read_to_string(root().join("tests/tiers").join(name)).unwrap();
    let rows = text.lines().filter(|line| !line.starts_with('#')).map(str::split_whitespace);
    rows.filter_map(|mut words| Some((words.next()?.to_owned(), words.next()?.to_owned()))).collect()
}

fn is_executable(path: &str) -> bool {
    root().join(path).metadata().is_ok_and(|file| file.permissions().mode() & 0o100 != 0)
}

#[test]
fn every_program_belongs_to_a_tier() {
    let rows = rows("programs.txt");
    for (tier, program) in &rows {
        assert!(["gate", "full", "long", "helper"].contains(&tier.as_str()), "{program} has the unknown tier {tier}");
        assert!(is_executable(program) && (tier == "helper" || !program.ends_with('/')), "{program} is not a program");
    }
    let is_listed = |path: &str| rows.iter().any(|(_, program)| program == path || (program.ends_with('/') && path.starts_with(program)));
    let programs = paths().into_iter().filter(|path| (path.starts_with("tests/") || path.starts_with("deploy/")) && is_executable(path));
    let unlisted: Vec<String> = programs.filter(|path| !is_listed(path)).collect();
    assert!(unlisted.is_empty(), "add these programs to tests/tiers/programs.txt: {unlisted:?}");
}

#[test]
fn the_programs_of_the_gate_and_of_the_full_tier_are_started() {
    let read = |path: &String| fs::read_to_string(root().join(path)).unwrap_or_default();
    let is_caller = |path: &String| path == "tests/tiers/phases.bash" || (path.starts_with("tests/cluster/") && path.ends_with(".rs"));
    let callers: String = paths().iter().filter(|path| is_caller(path)).map(read).collect();
    for (_, program) in rows("programs.txt").iter().filter(|(tier, _)| ["gate", "full"].contains(&tier.as_str())) {
        // A multi-host test names a script relative to its own directory.
        let name = program.strip_prefix("tests/cluster/tests/hosts/compose_compared/").unwrap_or(program);
        assert!(callers.contains(name), "no phase or test starts {program}");
    }
}

#[test]
fn the_gate_has_a_multi_host_test_for_every_page_of_the_manual() {
    let rows = rows("features.txt");
    for (_, test) in &rows {
        let (module, name) = test.rsplit_once("::").unwrap();
        let file = root().join(format!("tests/cluster/tests/hosts/{}.rs", module.replace("::", "/")));
        assert!(fs::read_to_string(file).is_ok_and(|text| text.contains(&format!("fn {name}("))), "there is no multi-host test {test}");
    }
    for page in paths().iter().filter_map(|path| path.strip_prefix("docs/")?.strip_suffix(".md")).filter(|page| !page.contains('/')) {
        let is_covered = OTHER_PAGES.contains(&page) || rows.iter().any(|(feature, _)| feature.split('/').next() == Some(page));
        assert!(is_covered, "tests/tiers/features.txt names no test for the page {page}");
    }
}
