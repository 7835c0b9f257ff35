//! A differential test against Debian's docker.io with Docker Compose. Both sides take the same
//! Compose project through its life cycle, while a probe in each container records what it observes.
//! The scenario, the project and the probe are in the directory `compose_compared`.

#![expect(clippy::expect_used, reason = "a test that cannot read its input has failed")]

mod coverage;
mod differences;

use std::fs;
use std::path::{Path, PathBuf};

use cluster_lab::{CommandOutput, Lab, binary};

use differences::{Difference, MAX_ALLOWED, compare, parse_allowed, parse_facts, summarize};

/// Returns the path of a file in the directory `compose_compared`.
fn source(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/hosts/compose_compared").join(name)
}

fn shell_ok(lab: &Lab, host: &str, command: &str) {
    let output = lab.shell(host, command);
    assert_eq!(output.code, 0, "{command}: {output:?}");
}

/// Boots a cluster of one node on `m1`, an empty host `d1` for Docker, and a name server for both.
fn boot() -> Lab {
    let mut lab = Lab::boot(&["m1", "d1", "dns"]);
    let version = lab.shell("d1", "docker compose version");
    assert_eq!(version.code, 0, "`docker compose` is missing; `tests/run hosts` installs it: {}", version.err);
    let directory = lab.directory().display().to_string();
    shell_ok(&lab, "d1", &format!("'{}' {directory}/probe.tar", source("image.sh").display()));
    shell_ok(&lab, "dns", &format!("'{}'", source("upstream.sh").display()));
    fs::write(lab.directory().join("resolv.conf"), format!("nameserver {}\nsearch host.test\n", lab.ip("dns"))).expect("a file");
    for host in ["m1", "d1"] {
        shell_ok(&lab, host, &format!("mount --bind {directory}/resolv.conf /etc/resolv.conf"));
    }
    lab.start("m1");
    lab.form(&["m1"], &[]);
    lab
}

fn run_scenario(lab: &Lab, host: &str, side: &str) -> CommandOutput {
    let (program, scenario) = (binary(), source("scenario.sh"));
    lab.shell(host, &format!("CLUSTER_BIN='{}' '{}' {side} {}", program.display(), scenario.display(), lab.directory().display()))
}

#[test]
fn a_compose_project_behaves_as_under_docker() {
    let allowed = parse_allowed(&fs::read_to_string(source("allowed.txt")).expect("the list of differences"));
    assert!(allowed.len() <= MAX_ALLOWED, "allowed.txt lists {} differences, more than {MAX_ALLOWED}", allowed.len());
    let lab = boot();
    let (docker, ours) = std::thread::scope(|scope| {
        let docker = scope.spawn(|| run_scenario(&lab, "d1", "docker"));
        let ours = run_scenario(&lab, "m1", "cluster");
        (docker.join().expect("Docker's side ends"), ours)
    });
    // A reference run in which something failed would prove nothing.
    let command_failed = docker.out.lines().any(|line| line.contains(" host: ") && line.ends_with(" = fails"));
    assert!(docker.code == 0 && !command_failed, "the scenario failed under Docker:\n{}", docker.err);

    let differences = compare(&parse_facts(&docker.out), &parse_facts(&ours.out));
    let patterns = || allowed.iter().flatten();
    let unexplained: Vec<&Difference> = differences.iter().filter(|found| !patterns().any(|pattern| found.matches(pattern))).collect();
    let obsolete: Vec<&Difference> = patterns().filter(|pattern| !differences.iter().any(|found| found.matches(pattern))).collect();
    assert!(
        ours.code == 0 && unexplained.is_empty() && obsolete.is_empty(),
        "--- differences that are not listed\n{}\n--- listed differences that no longer occur\n{}\n--- our commands\n{}\n{}",
        summarize(&unexplained),
        summarize(&obsolete),
        ours.err,
        lab.logs()
    );
}
