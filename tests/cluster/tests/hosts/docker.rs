//! Helpers that run the unmodified `docker` command on a lab host.

use cluster_lab::{CommandOutput, Lab};

/// A shell function that retries a command until it succeeds, and then prints its output.
pub(crate) const UNTIL: &str =
    r#"until_() { for _ in $(seq 300); do said=$(eval "$1" 2>/dev/null) && echo "$said" && return; sleep 0.2; done; false; };"#;

/// Runs a script in the lab's directory, with `docker` connected to our daemon.
pub(crate) fn script(lab: &Lab, host: &str, script: &str) -> CommandOutput {
    lab.shell(host, &format!("export DOCKER_HOST=unix:///run/cluster/docker.sock; cd '{}'; {UNTIL} {script}", lab.directory().display()))
}

/// Runs a script, asserts that it succeeds, and returns its output.
pub(crate) fn script_ok(lab: &Lab, host: &str, text: &str) -> String {
    let answer = script(lab, host, text);
    assert_eq!(answer.code, 0, "{text}: {answer:?}\n{}", lab.logs());
    answer.out.trim().to_owned()
}

pub(crate) fn try_docker(lab: &Lab, host: &str, words: &str) -> CommandOutput {
    script(lab, host, &format!("timeout 300 docker {words}"))
}

pub(crate) fn docker(lab: &Lab, host: &str, words: &str) -> String {
    script_ok(lab, host, &format!("timeout 300 docker {words}"))
}

pub(crate) fn docker_error(lab: &Lab, host: &str, words: &str) -> String {
    let answer = try_docker(lab, host, words);
    assert_ne!(answer.code, 0, "docker {words}: {answer:?}");
    answer.err
}

/// Boots a lab whose first host runs a daemon that is not in a cluster.
pub(crate) fn standalone_lab(hosts: &[&str]) -> Lab {
    let mut lab = Lab::boot(hosts);
    lab.start(hosts[0]);
    lab.import(hosts[0]);
    lab
}
