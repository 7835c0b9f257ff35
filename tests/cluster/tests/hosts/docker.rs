//! The unmodified `docker` command on a host of the lab, for the tests that drive a cluster with it.

use cluster_lab::{Answer, Lab};

pub(crate) fn ask(lab: &Lab, host: &str, words: &str) -> Answer {
    lab.shell(host, &format!("DOCKER_HOST=unix:///run/cluster/docker.sock timeout 300 docker {words}"))
}

pub(crate) fn docker(lab: &Lab, host: &str, words: &str) -> String {
    let answer = ask(lab, host, words);
    assert_eq!(answer.code, 0, "docker {words}: {answer:?}");
    answer.out.trim().to_owned()
}

pub(crate) fn refusal(lab: &Lab, host: &str, words: &str) -> String {
    let answer = ask(lab, host, words);
    assert_ne!(answer.code, 0, "docker {words}: {answer:?}");
    answer.err
}
