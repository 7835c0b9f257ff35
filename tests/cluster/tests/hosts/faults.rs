//! Recovery from network partitions, removed nodes and expired certificates.

use std::time::{Duration, Instant};

use cluster_lab::{Lab, StreamingCommand, containers, serving};

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];

fn node_status(lab: &Lab, asked: &str, host: &str) -> Option<String> {
    let nodes = lab.list(asked, &["node", "ls"]);
    let node = nodes.into_iter().find(|node| node["Hostname"] == host)?;
    node["Status"].as_str().map(str::to_owned)
}

fn until_status(lab: &Lab, asked: &str, host: &str, wanted: &str) {
    lab.until(&format!("{host} is {wanted}"), || (node_status(lab, asked, host)? == wanted).then_some(()));
}

#[test]
fn a_disconnected_leader_is_replaced_without_affecting_other_containers() {
    let lab = Lab::cluster(&MANAGERS, &["w1"]);
    let leader = lab.leader(&MANAGERS);
    let others: Vec<&str> = MANAGERS.into_iter().filter(|manager| *manager != leader).collect();
    lab.run_ok(others[0], &["service", "create", "--name", "web", "--mode", "global", "web"]);
    let before = containers(&lab, others[0], "web");
    assert_eq!(before.len(), 4);
    lab.unplug(&leader);
    let next = lab.until("another manager leads", || Some(lab.leader(&others)).filter(|next| *next != leader));
    until_status(&lab, &next, &leader, "Down");
    for host in others.iter().copied().chain(["w1"]) {
        until_status(&lab, &next, host, "Ready");
    }
    let kept = containers(&lab, &next, "web");
    assert!(kept.is_subset(&before) && kept.len() >= 3, "{before:?} {kept:?}");
    lab.run_ok(&next, &["service", "create", "--detach", "--name", "meanwhile", "--replicas", "0", "web"]);
    let alone = lab.try_run(&leader, &["service", "create", "--detach", "--name", "alone", "--replicas", "0", "web"]);
    assert_eq!(alone.code, 75, "{}{}", alone.out, alone.err);

    lab.plug(&leader);
    until_status(&lab, &next, &leader, "Ready");
    lab.until("the old leader has what was written meanwhile", || {
        let services = lab.list(&leader, &["service", "ls"]);
        (services.len() == 2 && services.iter().all(|service| service["Name"] != "alone")).then_some(())
    });
    lab.until_running(&next, "web", 4);
}

#[test]
fn a_command_that_is_typed_as_the_leader_vanishes_waits_for_the_next_one() {
    let lab = Lab::cluster(&MANAGERS, &[]);
    for round in 0..5 {
        let leader = lab.leader(&MANAGERS);
        let other = MANAGERS.into_iter().find(|manager| *manager != leader).unwrap();
        lab.unplug(&leader);
        lab.run_ok(other, &["service", "create", "--detach", "--name", &format!("web{round}"), "--replicas", "0", "web"]);
        lab.plug(&leader);
        lab.until("the old leader has caught up", || (lab.list(&leader, &["service", "ls"]).len() == round + 1).then_some(()));
        until_status(&lab, other, &leader, "Ready");
    }
}

#[test]
fn a_reconnected_worker_stops_the_tasks_that_were_rescheduled() {
    let lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--replicas", "4", "--constraint", "node.role==worker", "web"]);
    assert_eq!(serving(&lab, "w1"), 2);
    lab.unplug("w1");
    lab.until("all run on w2", || (lab.running("m1", "web").iter().filter(|task| task["Node"] == "w2").count() == 4).then_some(()));
    assert_eq!(serving(&lab, "w1"), 2, "a disconnected node keeps its containers");
    lab.plug("w1");
    until_status(&lab, "m1", "w1", "Ready");
    lab.until("w1 has stopped what runs elsewhere", || (serving(&lab, "w1") == 0).then_some(()));
    assert_eq!((lab.running("m1", "web").len(), serving(&lab, "w2")), (4, 4));
}

#[test]
fn a_removed_node_stops_its_tasks_and_cannot_reconnect() {
    let mut lab = Lab::cluster(&MANAGERS, &["w1"]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--mode", "global", "web"]);
    let up = lab.try_run("m1", &["node", "rm", "w1"]);
    assert!(up.code == 1 && up.err.contains("--force"), "{}", up.err);
    lab.run_ok("m1", &["node", "rm", "--force", "w1"]);
    lab.until("w1 runs nothing", || (serving(&lab, "w1") == 0).then_some(()));
    lab.kill_daemon("w1", "KILL");
    lab.start("w1");
    lab.until("w1 reports why it has no session", || lab.run_ok("w1", &["status"]).out.contains("removed").then_some(()));
    assert_eq!((lab.list("m1", &["node", "ls"]).len(), lab.running("m1", "web").len(), serving(&lab, "w1")), (3, 3, 0));
}

#[test]
fn short_lived_certificates_are_renewed_without_disruption() {
    let mut lab = Lab::boot(&["m1", "m2", "m3", "w1"]);
    for host in ["m1", "m2", "m3", "w1"] {
        lab.start_with(host, &["--certificate-seconds", "12"]);
    }
    lab.form(&MANAGERS, &["w1"]);
    lab.import("w1");
    lab.run_ok("m1", &["service", "create", "--name", "web", "--replicas", "2", "--constraint", "node.role==worker", "web"]);
    let before = containers(&lab, "m1", "web");
    let end = |host: &str| lab.run_ok(host, &["status"]).out.lines().find(|line| line.starts_with("certificate")).map(str::to_owned);
    let moment = |host: &str| end(host).and_then(|line| line.split(" on ").nth(1).map(str::to_owned));
    for host in ["m1", "m2", "m3", "w1"] {
        let mut seen = std::collections::BTreeSet::new();
        lab.until(&format!("{host} has had three certificates"), || {
            seen.extend(moment(host));
            (seen.len() >= 3).then_some(())
        });
    }
    assert_eq!(containers(&lab, "m1", "web"), before);
    lab.run_ok("m2", &["service", "scale", "web=3"]);
    lab.until("all nodes are ready", || (lab.list("m3", &["node", "ls"]).iter().all(|node| node["Status"] == "Ready")).then_some(()));
    recover_after_all_certificates_have_expired(&mut lab, &["m1", "m2", "m3", "w1"]);
}

/// Simulates a cluster that was powered off for longer than its certificates are valid.
fn recover_after_all_certificates_have_expired(lab: &mut Lab, hosts: &[&str]) {
    hosts.iter().for_each(|host| lab.power_off(host));
    let off = Instant::now();
    lab.until("all certificates have expired", || (off.elapsed() > Duration::from_secs(13)).then_some(()));
    for host in hosts {
        lab.power_on_with(host, &["--certificate-seconds", "12"]);
    }
    lab.until_running("m2", "web", 3);
    lab.until("all nodes are ready", || (lab.list("m3", &["node", "ls"]).iter().all(|node| node["Status"] == "Ready")).then_some(()));
}

#[test]
fn logs_report_an_offline_host_and_follow_replacement_tasks() {
    let mut lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    let script = "echo begins; while :; do sleep 0.2; done";
    let words = ["service", "create", "--name", "say", "--mode", "global", "--entrypoint", "/bin/sh", "web", "-c", script];
    lab.run_ok("m1", &words);
    let all = || lab.run_ok("m1", &["service", "logs", "say"]).out.lines().count();
    lab.until("all three tasks have logged a line", || (all() == 3).then_some(()));
    let follow = StreamingCommand::begin(&lab, "m1", &["service", "logs", "-f", "say"]);
    lab.run_ok("m1", &["service", "update", "--force", "--stop-grace-period", "100ms", "say"]);
    lab.until("three tasks have restarted", || (all() == 6).then_some(()));
    let followed: Vec<String> = (0..6).map(|_| follow.next_line()).collect();
    assert!(followed.iter().all(|line| line.ends_with("| begins")), "{followed:?}");
    lab.power_off("w2");
    let logs = lab.try_run("m1", &["service", "logs", "say"]);
    assert!(logs.out.contains("@m1") && logs.out.contains("@w1") && !logs.out.contains("@w2"), "{}", logs.out);
    assert!(logs.err.contains("w2"), "{}", logs.err);
}

#[test]
fn a_rebooted_host_leaks_no_mounts_cgroups_or_containers() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    let create = ["service", "create", "--name", "web", "--replicas", "3", "--constraint", "node.role==worker", "web"];
    lab.run_ok("m1", &create);
    let left = |lab: &Lab| {
        let count = |command: &str| lab.shell("w1", &format!("{command} | wc -l")).out.trim().parse::<usize>().unwrap();
        [count("grep overlay /proc/self/mounts"), count("find /sys/fs/cgroup -type d -path '*/cluster-*/*'"), serving(lab, "w1")]
    };
    let before = left(&lab);
    lab.power_off("w1");
    lab.power_on("w1");
    lab.until_running("m1", "web", 3);
    // The records and empty cgroups of containers lost in the power cut remain as long as their
    // tasks are in the history.
    lab.until("as many containers run as before", || (left(&lab)[2] == before[2]).then_some(()));
    lab.run_ok("m1", &["service", "rm", "web"]);
    lab.until("nothing", || (left(&lab) == [0; 3]).then_some(()));
}
