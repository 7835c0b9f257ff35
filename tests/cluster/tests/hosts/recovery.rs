//! Recovery after managers are permanently lost, from a surviving manager or from a backup, without
//! stopping any container. One lab goes through all scenarios in order of severity.

use std::collections::BTreeSet;

use cluster_lab::{Container, Lab, containers};

/// Returns the containers of `web` on these hosts.
fn containers_on(lab: &Lab, asked: &str, hosts: &[&str]) -> BTreeSet<Container> {
    let running = lab.running(asked, "web");
    let there = |task: &&serde_json::Value| hosts.iter().any(|host| task["Node"] == *host);
    let tasks: Vec<&str> = running.iter().filter(there).filter_map(|task| task["ID"].as_str()).collect();
    containers(lab, asked, "web").into_iter().filter(|container| tasks.contains(&container.task.as_str())).collect()
}

fn rejects_writes(lab: &Lab, host: &str) -> Option<()> {
    let create = ["service", "create", "--detach", "--name", "stuck", "--replicas", "0", "web"];
    (lab.try_run(host, &create).code == 75).then_some(())
}

fn until_node(lab: &Lab, asked: &str, host: &str, status: &str, manager: &str) {
    lab.until(&format!("{host} is {status} and {manager:?}"), || {
        let nodes = lab.list(asked, &["node", "ls"]);
        let node = nodes.iter().find(|node| node["Hostname"] == host)?;
        (node["Status"] == status && node["ManagerStatus"] == manager).then_some(())
    });
}

#[test]
fn the_cluster_and_its_containers_survive_the_loss_of_most_or_all_managers() {
    let mut lab = Lab::cluster(&["m1", "m2", "m3"], &["w1", "w2"]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--mode", "global", "web"]);
    let left = ["m1", "w1", "w2"];
    let before = containers_on(&lab, "m1", &left);
    assert_eq!(before.len(), 3);
    majority_lost(&mut lab);
    assert_eq!(containers_on(&lab, "m1", &left), before, "after the majority was lost");
    old_managers_return(&mut lab);
    assert_eq!(containers_on(&lab, "m1", &left), before, "after the old managers came back");
    two_are_recovered(&lab);
    assert_eq!(containers_on(&lab, "m2", &left), before, "after two managers were recovered");
    all_lost(&mut lab);
    assert_eq!(containers_on(&lab, "m2", &left), before, "after the cluster came back from a backup");
}

#[test]
fn removed_managers_that_return_after_a_recovery_form_no_second_cluster() {
    let mut lab = Lab::cluster(&["m1", "m2", "m3"], &[]);
    ["m2", "m3"].iter().for_each(|host| lab.power_off(host));
    lab.until("nothing can be changed", || rejects_writes(&lab, "m1"));
    lab.run_ok("m1", &["recover", "--yes"]);
    lab.run_ok("m1", &["node", "rm", "--force", "m2", "m3"]);
    ["m2", "m3"].iter().for_each(|host| lab.power_on(host));
    let stopped = || lab.logs().matches("this node was removed from the cluster; stopping its containers").count();
    lab.until("both have learned of their removal", || (stopped() >= 2).then_some(()));
    for host in ["m2", "m3"] {
        assert_ne!(lab.try_run(host, &["service", "create", "--detach", "--name", "second", "web"]).code, 0);
    }
}

fn majority_lost(lab: &mut Lab) {
    let early = lab.try_run("m1", &["recover", "--yes"]);
    assert!(early.code == 1 && early.err.contains("3 of 3 managers are reachable"), "{}", early.err);
    lab.power_off("m2");
    lab.power_off("m3");
    lab.until("nothing can be changed", || rejects_writes(lab, "m1"));
    let unasked = lab.try_run("m1", &["recover"]);
    assert!(unasked.code == 2 && unasked.err.contains("demoted   the manager m2"), "{}", unasked.err);
    lab.run_ok("m1", &["recover", "--yes"]);
    lab.run_ok("m1", &["service", "create", "--name", "next", "--replicas", "2", "web"]);
    ["w1", "w2"].iter().for_each(|host| until_node(lab, "m1", host, "Ready", ""));
}

/// Two of the three original managers return together, which is a majority of the old membership.
fn old_managers_return(lab: &mut Lab) {
    lab.power_on("m2");
    lab.power_on("m3");
    for host in ["m2", "m3"] {
        until_node(lab, "m1", host, "Ready", "");
        lab.until("it is a worker", || lab.run_ok(host, &["status"]).out.contains(", worker at").then_some(()));
    }
    lab.run_ok("m1", &["node", "promote", "m2"]);
    until_node(lab, "m1", "m2", "Ready", "Reachable");
}

/// Two managers are each recovered while partitioned from the other. The later recovery wins.
fn two_are_recovered(lab: &Lab) {
    lab.unplug("m2");
    lab.until("m1 is alone", || rejects_writes(lab, "m1"));
    for host in ["m1", "m2"] {
        lab.run_ok(host, &["recover", "--yes"]);
    }
    lab.plug("m2");
    until_node(lab, "m2", "m1", "Ready", "");
    ["w1", "w2", "m3"].iter().for_each(|host| until_node(lab, "m2", host, "Ready", ""));
    lab.until("m1 is a worker", || lab.run_ok("m1", &["status"]).out.contains(", worker at").then_some(()));
    lab.run_ok("m2", &["service", "rm", "next"]);
}

/// The only manager and its disk are lost, and the cluster is restored from a backup.
fn all_lost(lab: &mut Lab) {
    let beside = |name: &str| lab.disk("m1").with_file_name(name).display().to_string();
    let (backup, word) = (beside("backup"), beside("passphrase"));
    lab.shell("m1", &format!("echo open sesame >{word}"));
    lab.run_ok("m2", &["backup", &backup, "--passphrase-file", &word]);
    assert!(lab.try_run("m2", &["backup", &backup]).err.contains("refusing to overwrite"));
    lab.power_off("m2");
    lab.replace_disk("m2");
    lab.power_on("m2");
    lab.run_ok("m2", &["recover", "--from", &backup, "--passphrase-file", &word, "--yes"]);
    ["m1", "w1", "w2", "m3"].iter().for_each(|host| until_node(lab, "m2", host, "Ready", ""));
    lab.run_ok("m2", &["service", "create", "--name", "last", "--replicas", "1", "--constraint", "node.hostname==w1", "web"]);
}
