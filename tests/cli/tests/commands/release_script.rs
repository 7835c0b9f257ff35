//! Tests of how `deploy/release` treats the tree, in a small repository that builds nothing. The
//! multi-host tests cover the directory that it writes.

#![expect(clippy::unwrap_used, reason = "a test whose setup fails has failed")]

use cluster_cli_tests::{CommandOutput, bash};
use tempfile::TempDir;

const MAKE_REPOSITORY: &str = r#"
    git init -q; git config user.name Test; git config user.email test@example.com
    mkdir deploy src; touch src/lib.rs; echo /target >.gitignore; cp $DEPLOY/release $DEPLOY/../rust-toolchain.toml deploy; mv deploy/*.toml .
    printf '[package]\nname = "small"\nversion = "0.9.0"\nedition = "2024"\n' >Cargo.toml; cargo generate-lockfile -q
    printf '## Unreleased\n\n## 0.9.0\n' >CHANGELOG.md
    printf '#!/bin/sh\necho Cargo.lock\n' >deploy/build
    printf '#!/bin/sh\n[ -z "$FAIL" ] && mkdir -p $1 && cp $2 $1/built\n' >deploy/release-directory
    chmod +x deploy/*; git add .; git commit -qm First"#;

fn repository() -> TempDir {
    let directory = TempDir::new().unwrap();
    let made = bash(directory.path(), MAKE_REPOSITORY);
    assert_eq!(made.code, 0, "{}", made.text());
    directory
}

fn release(directory: &TempDir, setup: &str, version: &str) -> CommandOutput {
    bash(directory.path(), &format!("unset CARGO_TARGET_DIR; {setup} deploy/release --target $(rustc --print host-tuple) {version}"))
}

fn state(directory: &TempDir) -> String {
    bash(directory.path(), "git status --porcelain; git log --format='%s%d' --decorate-refs=refs/tags; ls target/releases").stdout
}

#[test]
fn a_release_is_built_with_its_version_and_can_be_built_again_from_its_tag() {
    let directory = repository();
    for setup in ["", "rm -r target;"] {
        let output = release(&directory, setup, "0.10.0");
        assert_eq!(output.code, 0, "{}", output.text());
        assert_eq!(state(&directory), "Release version 0.10.0 (tag: v0.10.0)\nFirst\n0.10.0\n");
        let files = bash(directory.path(), "grep -lF 0.10.0 CHANGELOG.md Cargo.toml target/releases/0.10.0/built").stdout;
        assert_eq!(files.lines().count(), 3, "{files}");
    }
    let later = release(&directory, "rm -r target; git commit -q --allow-empty -m Later;", "0.10.0");
    assert!(later.code == 1 && later.stderr.contains("names another commit"), "{}", later.text());
}

#[test]
fn a_refused_or_failed_release_leaves_the_tree_as_it_was() {
    let directory = repository();
    for (setup, version, error) in [
        ("", "0.9.0", "is not newer"),
        ("", "0.8.10", "is not newer"),
        ("", "1.0", "is not a version"),
        ("", "--target none 1.0.0", "rustup target add none"),
        ("FAIL=1", "1.0.0", ""),
    ] {
        let output = release(&directory, setup, version);
        assert!(output.code == 1 && output.stderr.contains(error), "{}", output.text());
        assert_eq!(state(&directory), "First\n");
    }
    for (setup, status) in [("touch new;", "?? new"), ("rm new; echo >>CHANGELOG.md;", " M CHANGELOG.md")] {
        let output = release(&directory, setup, "1.0.0");
        assert!(output.code == 1 && output.stderr.contains("uncommitted changes"), "{}", output.text());
        assert_eq!(state(&directory), format!("{status}\nFirst\n"));
    }
}
