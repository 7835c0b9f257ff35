//! Checks size limits, module names and module headers. An exception to a limit is listed with its
//! size and may only shrink.

use cluster_tidy::{functions, sources};

const FILE_LINES: usize = 600;
const FUNCTION_LINES: usize = 70;
const DAEMON_LINES: usize = 2_000;

/// Files over the limit, with their maximum number of lines.
const LARGE_FILES: &[(&str, usize)] = &[];
/// Functions over the limit: file, name, size.
const LONG_FUNCTIONS: &[(&str, &str, usize)] = &[];

#[test]
fn files_are_within_the_line_limit() {
    for source in sources() {
        let lines = source.text.lines().count();
        let limit = LARGE_FILES.iter().find(|(path, _)| *path == source.path).map_or(FILE_LINES, |(_, lines)| *lines);
        assert!(lines <= limit, "{} has {lines} lines, more than {limit}: split it", source.path);
    }
}

#[test]
fn functions_are_within_the_line_limit() {
    for source in sources() {
        for function in functions(&source.text) {
            let known = LONG_FUNCTIONS.iter().find(|(path, name, _)| *path == source.path && *name == function.name);
            let limit = known.map_or(FUNCTION_LINES, |(_, _, lines)| *lines);
            assert!(function.lines <= limit, "{}: {} has {} lines, more than {limit}", source.path, function.name, function.lines);
        }
    }
}

#[test]
fn the_daemon_crate_stays_small() {
    let lines: usize =
        sources().iter().filter(|source| source.path.starts_with("node/daemon/")).map(|source| source.text.lines().count()).sum();
    assert!((1..DAEMON_LINES).contains(&lines), "node/daemon has {lines} lines; it only connects other crates, so move logic into those");
}

#[test]
fn module_names_are_specific() {
    for source in sources() {
        for part in source.path.trim_end_matches(".rs").split('/') {
            assert!(
                !["mod", "util", "utils", "common", "helpers", "helper", "misc"].contains(&part),
                "{}: `{part}` is too generic; name the module after its contents",
                source.path
            );
        }
    }
}

#[test]
fn every_module_has_a_header() {
    for source in sources() {
        assert!(source.text.starts_with("//!"), "{} does not begin with `//!`", source.path);
    }
}
