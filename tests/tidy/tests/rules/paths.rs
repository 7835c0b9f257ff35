//! Checks that only `proto/paths` confines paths to a directory, so that its hostile cases cover
//! every user.

use cluster_tidy::{files, sources};

const PATHS_CRATE: &str = "proto/paths/";

/// The system calls, flags and library functions that confine a path.
const PRIMITIVES: [&str; 9] =
    ["openat2(", "SYS_openat2", "ResolveFlag", "OpenHow", "open_how", "RESOLVE_BENEATH", "RESOLVE_IN_ROOT", "RESOLVE_NO_", ".unpack_in("];
const LIBRARIES: [&str; 4] = ["cap-std", "cap-primitives", "pathrs", "openat"];

fn primitives(code: &str) -> Vec<&'static str> {
    let lines = || code.lines().filter(|line| !line.trim_start().starts_with("//"));
    PRIMITIVES.into_iter().filter(|primitive| lines().any(|line| line.contains(primitive))).collect()
}

#[test]
fn only_one_crate_confines_paths() {
    let (own, others): (Vec<_>, Vec<_>) =
        sources().into_iter().filter(|source| !source.is_test()).partition(|source| source.path.starts_with(PATHS_CRATE));
    assert!(own.iter().any(|source| !primitives(source.code()).is_empty()), "the check does not recognize {PATHS_CRATE}");
    for source in others {
        let found = primitives(source.code());
        assert!(found.is_empty(), "{} uses {found:?}: call cluster_paths instead", source.path);
    }
}

#[test]
fn no_other_crate_depends_on_a_library_that_confines_paths() {
    for manifest in files(&["toml"]).iter().filter(|file| file.path.ends_with("/Cargo.toml") && !file.path.starts_with(PATHS_CRATE)) {
        for key in manifest.text.lines().filter_map(|line| line.split([' ', '.', '=']).next()) {
            assert!(!LIBRARIES.contains(&key), "{} depends on {key}: use cluster-paths instead", manifest.path);
        }
    }
}
