//! The floors of the managers' shell: a module uses those on the floors below its own, and none beside or above it. So there is no ring, and
//! who reads a module need not know what is over it.

use cluster_tidy::{Source, sources};

/// The crate that has them.
const BUILDING: &str = "manager/server/src/";

/// Its modules from the roof down.
const FLOORS: &[&[&str]] = &[
    &["manager"],
    &["leader"],
    &["control", "dispatcher"],
    &["acme", "ca", "forward", "logs", "register", "relay", "seat", "usage"],
    &["core"],
    &["chronicle", "looks", "reports"],
    &["config", "questions", "sessions"],
    &["clock", "described", "dial", "prober", "request", "tags", "tally"],
];

/// The floor of a module; the roof is 0.
fn floor(module: &str, path: &str) -> usize {
    let found = FLOORS.iter().position(|floor| floor.contains(&module));
    found.unwrap_or_else(|| panic!("{path}: `{module}` has no floor: give it one in floors.rs and in the crate's lib.rs"))
}

/// The modules of the crate that code names as `crate::…`. One by one, and by their own names: a re-export would hide whose it is.
fn used(code: &str) -> impl Iterator<Item = &str> {
    let lines = code.lines().filter(|line| !line.trim_start().starts_with("//"));
    let after = lines.flat_map(|line| line.split("crate::").skip(1));
    after.map(|rest| rest.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next().unwrap_or_default())
}

/// What a file uses that is not below it.
fn upward(source: &Source) -> Vec<String> {
    let inside = source.path.trim_start_matches(BUILDING).trim_end_matches(".rs");
    let own = inside.split('/').next().unwrap_or_default();
    let is_upward = |module: &&str| *module != own && floor(module, &source.path) <= floor(own, &source.path);
    used(source.code()).filter(is_upward).map(str::to_owned).collect()
}

#[test]
fn a_manager_is_a_building_and_no_ring() {
    let inside = |source: &Source| source.path.starts_with(BUILDING) && !source.path.ends_with("/lib.rs") && !source.is_test();
    for source in sources().into_iter().filter(inside) {
        assert_eq!(upward(&source), Vec::<String>::new(), "{} uses what is not below it", source.path);
    }
}

#[test]
fn a_use_of_what_is_above_or_beside_is_found() {
    let text = "// crate::leader\nuse crate::core::Core;\nuse crate::dispatcher::routes;\nfn f() { crate::manager::g() }\n".to_owned();
    let found = upward(&Source { path: format!("{BUILDING}control/node.rs"), text });
    assert_eq!(found, ["dispatcher", "manager"]);
}
