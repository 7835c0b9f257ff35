//! Placement constraints, drains and rebalancing, and the errors for tasks that cannot be
//! scheduled.

#![expect(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::collections::BTreeSet;

use cluster_lab::{CommandOutput, Lab, containers, serving};

fn hosts(lab: &Lab, service: &str) -> BTreeSet<String> {
    lab.running("m1", service).iter().map(|task| task["Node"].as_str().unwrap().to_owned()).collect()
}

/// Asserts a command's exit code, and that its error output contains all of `words`.
fn assert_exit_and_stderr(answer: &CommandOutput, code: i32, words: &[&str]) {
    assert_eq!(answer.code, code, "{}{}", answer.out, answer.err);
    for word in words {
        assert!(answer.err.contains(word), "not `{word}`: {}", answer.err);
    }
}

#[test]
fn constraints_are_enforced_and_unschedulable_tasks_are_explained() {
    let lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    let create = |words: &[&str]| lab.try_run("m1", &[&["service", "create", "--timeout", "3s"], words, &["web"]].concat());
    assert_exit_and_stderr(
        &create(&["--name", "big", "--reserve-memory", "60t"]),
        6,
        &["m1", "w1", "w2", "insufficient memory (60 TiB requested"],
    );
    assert_exit_and_stderr(
        &create(&["--name", "mars", "--constraint", "node.labels.planet==mars"]),
        6,
        &["w1", "node.labels.planet == mars"],
    );
    assert_exit_and_stderr(&create(&["--name", "few", "--replicas", "4", "--replicas-max-per-node", "1"]), 6, &["few is at 3/4", "w2"]);
    assert_exit_and_stderr(
        &create(&["--name", "port", "--replicas", "4", "-p", "mode=host,target=80,published=8099"]),
        6,
        &["port 8099/tcp in use"],
    );
    lab.run_ok("m1", &["node", "update", "--label-add", "planet=mars", "w2"]);
    lab.until_running("m1", "mars", 1);
    assert_eq!(hosts(&lab, "mars"), ["w2".to_owned()].into());
}

#[test]
fn a_drained_host_loses_its_tasks_and_an_active_one_gets_new_ones() {
    let lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--replicas", "4", "web"]);
    lab.run_ok("m1", &["service", "create", "--name", "each", "--mode", "global", "web"]);
    assert_eq!((hosts(&lab, "web").len(), hosts(&lab, "each").len()), (3, 3));
    lab.run_ok("m1", &["node", "update", "--availability", "drain", "w1"]);
    lab.until("w1 is empty and the others have its share", || {
        let done = lab.running("m1", "web").len() == 4 && !hosts(&lab, "web").contains("w1") && hosts(&lab, "each").len() == 2;
        done.then_some(())
    });
    lab.until("no process of a container is left on w1", || (serving(&lab, "w1") == 0).then_some(()));
    lab.run_ok("m1", &["node", "update", "--availability", "active", "w1"]);
    lab.until("the global service is on w1 again", || (hosts(&lab, "each").len() == 3).then_some(()));
    lab.run_ok("m1", &["service", "scale", "web=6"]);
    assert!(hosts(&lab, "web").contains("w1"));
    lab.run_ok("m1", &["service", "rm", "web", "each"]);
    a_drain_respects_max_unavailable(&lab);
    a_rebalance_makes_the_moves_that_it_showed(&lab);
    a_drain_reports_tasks_that_cannot_move(&lab);
}

fn running_on(lab: &Lab, service: &str, host: &str) -> usize {
    lab.running("m1", service).iter().filter(|task| task["Node"] == host).count()
}

/// A moving slot has two tasks. The old one runs until the new one is serving, so no replica is
/// ever missing.
fn a_drain_respects_max_unavailable(lab: &Lab) {
    lab.run_ok("m1", &["service", "create", "--name", "web", "--replicas", "8", "--constraint", "node.role==worker", "web"]);
    assert_eq!((running_on(lab, "web", "w1"), running_on(lab, "web", "w2")), (4, 4));
    let mut drain = lab.spawn("m1", &["node", "drain", "--max-unavailable", "2", "w1"]);
    while drain.try_wait().unwrap().is_none() {
        let tasks = lab.list("m1", &["service", "ps", "web", "--filter", "desired-state=running"]);
        let running = tasks.iter().filter(|task| task["CurrentState"].as_str().unwrap().starts_with("Running")).count();
        assert!(running >= 8 && tasks.len() <= 10, "two slots move at a time, and no replica is missing: {tasks:?}");
    }
    let ended = drain.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&ended.stderr);
    assert!(ended.status.success(), "{said}");
    assert_eq!(said.matches(": moved to w2").count(), 4, "each move is reported: {said}");
    assert!(said.contains("w1 is drained") && said.contains("4 tasks have left it"), "{said}");
    assert_eq!((running_on(lab, "web", "w1"), running_on(lab, "web", "w2")), (0, 8));
    lab.run_ok("m1", &["node", "update", "--availability", "active", "w1"]);
}

fn a_rebalance_makes_the_moves_that_it_showed(lab: &Lab) {
    let moves = |flags: &[&str]| -> BTreeSet<[String; 3]> {
        let moves = lab.run_ok("m1", &[&["rebalance", "web", "--format", "json"], flags].concat()).json();
        moves.iter().map(|of| ["Task", "From", "To"].map(|key| of[key].as_str().unwrap().to_owned())).collect()
    };
    let before = containers(lab, "m1", "web");
    let shown = moves(&["--dry-run"]);
    assert!(shown.len() == 4 && shown.iter().all(|[_, from, to]| from == "w2" && to == "w1"), "{shown:?}");
    assert_eq!(moves(&["--dry-run"]), shown, "nothing has begun to move");
    assert_eq!(containers(lab, "m1", "web"), before, "and no container was touched");
    assert_eq!(moves(&[]), shown);
    lab.until("the moves are made", || (running_on(lab, "web", "w1") == 4 && running_on(lab, "web", "w2") == 4).then_some(()));
    let names = |host: &str| -> BTreeSet<String> {
        let tasks = lab.running("m1", "web").into_iter().filter(|task| task["Node"] == host);
        tasks.map(|task| task["Name"].as_str().unwrap().to_owned()).collect()
    };
    assert_eq!(names("w1"), shown.iter().map(|[task, ..]| task.clone()).collect());
    assert_eq!(containers(lab, "m1", "web").intersection(&before).count(), 4, "the others were left alone");
    assert_eq!(moves(&["--dry-run"]), BTreeSet::new());
}

fn a_drain_reports_tasks_that_cannot_move(lab: &Lab) {
    lab.run_ok("m1", &["service", "create", "--name", "port", "--replicas", "3", "-p", "mode=host,target=80,published=8101", "web"]);
    let place = lab.running("m1", "port").into_iter().find(|task| task["Node"] == "w1").unwrap();
    let drain = lab.try_run("m1", &["node", "drain", "--max-unavailable", "4", "--timeout", "5s", "w1"]);
    assert_exit_and_stderr(&drain, 9, &[&format!("{}: cannot move: ", place["Name"].as_str().unwrap()), "port 8101/tcp in use"]);
    assert_eq!(running_on(lab, "port", "w1"), 1, "the task keeps running meanwhile");
    assert_exit_and_stderr(&lab.try_run("m1", &["node", "drain", "--deadline", "1s", "w1"]), 0, &["w1 is drained"]);
    assert_eq!((running_on(lab, "port", "w1"), running_on(lab, "web", "w1")), (0, 0));
    lab.until("all movable tasks have moved", || (running_on(lab, "web", "w2") == 8).then_some(()));
    assert_eq!(lab.running("m1", "port").len(), 2);
}

#[test]
fn a_published_port_is_reachable_from_other_hosts_and_a_conflict_is_reported() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let on_w1 = ["--constraint", "node.hostname==w1"];
    let create = |words: &[&str]| lab.try_run("m1", &[&["service", "create", "--timeout", "15s"][..], &on_w1, words, &["web"]].concat());
    assert_exit_and_stderr(&create(&["--name", "web", "-p", "mode=host,target=80,published=8099"]), 0, &[]);
    let address = lab.address("w1").replace(":4740", ":8099");
    let page = lab.shell("m1", &format!("curl -s -m 5 http://{address}/")).out;
    assert!(page.contains("container web.1") && page.contains("client 10.77.0.1"), "{page}");
    lab.run_ok("m1", &["service", "rm", "web"]);

    lab.shell("w1", "curl -s http://127.0.0.1:8100; busybox nc -l -p 8100 >/dev/null 2>&1 </dev/null & echo $! >/run/listener");
    assert_exit_and_stderr(
        &create(&["--name", "other", "-p", "mode=host,target=80,published=8100"]),
        7,
        &["w1", "8100/tcp is in use by another program or container"],
    );
    // The port stays reserved for that process for a while after it exits.
    lab.shell("w1", "kill $(cat /run/listener)");
    lab.run_ok("m1", &["service", "update", "--publish-rm", "80", "--publish-add", "mode=host,target=80,published=8102", "other"]);
    lab.until_running("m1", "other", 1);
}
