//! Checks for forbidden text: I/O in pure crates, unfinished work, and machine-specific paths.

use cluster_tidy::{files, root, sources};

const PURE_DIRECTORIES: [&str; 7] =
    ["proto/diagnosis/", "proto/fencing/", "proto/types/", "manager/state/", "manager/decide/", "node/task/", "proto/compose/"];
const TEXT_EXTENSIONS: &[&str] = &["rs", "md", "toml", "sh", "proto", "service"];

/// What a pure crate must not use, and what to do instead.
const IMPURE: &[(&str, &str)] = &[
    ("SystemTime::now", "take `now` as an argument"),
    ("Instant::now", "take `now` as an argument"),
    ("std::fs", "access files in the caller"),
    ("std::env", "read the environment in the caller"),
    ("std::process", "run processes in the caller"),
    ("std::thread", "start threads in the caller"),
    ("TcpStream", "open sockets in the caller"),
    ("HashMap", "its order is random, so use a BTreeMap"),
    ("HashSet", "its order is random, so use a BTreeSet"),
];

/// Markers of unfinished work. They are split so that this file does not match them.
const UNFINISHED: [[&str; 2]; 5] = [["todo", "!("], ["unimplemented", "!("], ["#[ign", "ore"], ["FIX", "ME"], ["XX", "X:"]];

/// Paths in home directories, which only test data may contain.
const HOME_PATHS: [&str; 3] = ["/home/", "/Users/", "/root/."];

#[test]
fn pure_crates_use_no_clock_or_io() {
    let sources = sources().into_iter().filter(|source| !source.is_test());
    for source in sources.filter(|source| PURE_DIRECTORIES.iter().any(|directory| source.path.starts_with(directory))) {
        for (word, instead) in IMPURE {
            assert!(!source.code().contains(word), "{} uses {word}: {instead}", source.path);
        }
    }
}

#[test]
fn no_work_is_marked_as_unfinished() {
    for source in files(TEXT_EXTENSIONS) {
        for marker in UNFINISHED.map(|parts| parts.concat()) {
            assert!(!source.text.contains(&marker), "{} contains {marker}", source.path);
        }
    }
}

#[test]
fn no_path_is_specific_to_one_machine() {
    // A checkout directly below the root, such as `/src`, would match unrelated paths.
    let checkout = Some(root()).filter(|root| root.iter().count() > 2).map(|root| root.display().to_string());
    for source in files(TEXT_EXTENSIONS) {
        assert!(checkout.as_ref().is_none_or(|path| !source.text.contains(path)), "{} contains the path of this checkout", source.path);
        for path in HOME_PATHS {
            assert!(source.is_test() || !source.code().contains(path), "{} contains a path that starts with {path}", source.path);
        }
    }
}
