//! Rolling updates of real containers: parallelism, order, and which tasks remain when new ones
//! cannot start.

#![expect(clippy::unwrap_used, reason = "test helpers fail by panicking")]
#![expect(clippy::print_stderr, reason = "the tests print their measurements")]

use std::collections::BTreeSet;
use std::process::Child;
use std::time::Instant;

use cluster_lab::{Lab, containers};
use serde_json::Value;

const REPLICAS: usize = 5;

/// Polls the running tasks of `web` while a command runs. Asserts that it succeeds, and returns its
/// error output.
fn watch_until_success(lab: &Lab, command: Child, look: impl FnMut(&[Value])) -> String {
    let (code, said) = watch_until_exit(lab, command, look);
    assert_eq!(code, Some(0), "{said}");
    said
}

/// Polls the running tasks of `web` while a command runs, and returns its exit code and error
/// output.
fn watch_until_exit(lab: &Lab, mut command: Child, mut look: impl FnMut(&[Value])) -> (Option<i32>, String) {
    while command.try_wait().unwrap().is_none() {
        look(&lab.running("m1", "web"));
    }
    let ended = command.wait_with_output().unwrap();
    (ended.status.code(), String::from_utf8_lossy(&ended.stderr).into_owned())
}

fn update_status(lab: &Lab) -> Value {
    lab.list("m1", &["service", "inspect", "web"]).pop().unwrap()["UpdateStatus"].clone()
}

#[test]
fn an_update_respects_its_parallelism() {
    let lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    lab.run_ok(
        "m1",
        &["service", "create", "--name", "web", "--replicas", "5", "--update-parallelism", "2", "--update-monitor", "300ms", "web"],
    );
    let mut before = containers(&lab, "m1", "web");
    let update = lab.spawn("m1", &["service", "update", "--env-add", "ROUND=1", "web"]);
    watch_until_success(&lab, update, |running| assert!(running.len() >= REPLICAS - 2, "stop-first, two at a time: {running:?}"));
    let after = containers(&lab, "m1", "web");
    assert_eq!((after.len(), after.intersection(&before).count()), (REPLICAS, 0));

    before = after;
    lab.run_ok("m1", &["service", "update", "--update-order", "start-first", "--update-parallelism", "1", "web"]);
    lab.run_ok("m1", &["service", "update", "--label-add", "a=b", "web"]);
    assert_eq!(containers(&lab, "m1", "web"), before, "changing the policy or labels replaces no container");

    let update = lab.spawn("m1", &["service", "update", "--force", "web"]);
    watch_until_success(&lab, update, |running| {
        assert!((REPLICAS..=REPLICAS + 1).contains(&running.len()), "start-first, one at a time: {running:?}");
    });
    let after = containers(&lab, "m1", "web");
    assert_eq!((after.len(), after.intersection(&before).count()), (REPLICAS, 0));
}

#[test]
fn an_update_to_a_missing_image_fails_fast_and_the_next_update_recovers() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let watch = ["--update-monitor", "300ms", "--rollback-monitor", "300ms"];
    let as_in_swarm = ["--update-order", "stop-first", "--update-failure-action", "pause"];
    lab.run_ok("m1", &[&["service", "create", "--name", "web", "--replicas", "4"], &watch[..], &as_in_swarm[..], &["web"]].concat());
    let before = containers(&lab, "m1", "web");
    let failed = lab.try_run("m1", &["service", "update", "--image", "10.77.0.1:5000/none:1", "--timeout", "40s", "web"]);
    assert_eq!(failed.code, 7, "{}{}", failed.out, failed.err);
    for words in ["10.77.0.1:5000", "cannot be reached", "refused"] {
        assert!(failed.err.contains(words), "not `{words}`: {}", failed.err);
    }
    assert_eq!(containers(&lab, "m1", "web"), before, "no old task stops for a missing image");
    lab.run_ok("m1", &["service", "update", "--image", "web", "--timeout", "30s", "web"]);
    assert_eq!(lab.running("m1", "web").len(), 4);
    a_release_that_dies_costs_one_batch(&lab);
    scaling_does_not_affect_the_rollback_target(&lab);
    unschedulable_replicas_do_not_delay_other_services(&lab);
    a_stalled_update_applies_its_failure_action(&lab);
    a_host_port_is_given_up_before_the_next_task_takes_it(&lab);
}

/// Each new task runs for one second, which would be long enough for an update without a monitor
/// period to complete.
fn a_release_that_dies_costs_one_batch(lab: &Lab) {
    let before = containers(lab, "m1", "web");
    let policy = ["--update-failure-action", "rollback", "--update-monitor", "4s", "--args", "sh -c 'sleep 1; exit 1'"];
    let update = lab.try_run("m1", &[&["service", "update"], &policy[..], &["web"]].concat());
    assert_eq!(update.code, 8, "{}{}", update.out, update.err);
    let after = containers(lab, "m1", "web");
    assert_eq!((after.len(), after.intersection(&before).count()), (4, 3), "{}", update.err);
}

/// A user changes a service repeatedly during an update, scales it, and then rolls back.
fn scaling_does_not_affect_the_rollback_target(lab: &Lab) {
    for round in 0..40 {
        lab.run_ok("m1", &["service", "update", "--detach", "--env-add", &format!("ROUND={round}"), "--update-monitor", "300ms", "web"]);
    }
    for replicas in (2..=12).rev() {
        lab.run_ok("m1", &["service", "scale", "--detach", &format!("web={replicas}")]);
    }
    lab.run_ok("m1", &["service", "rollback", "web"]);
    let spec = lab.run_ok("m1", &["service", "inspect", "web"]).out;
    assert!(spec.contains("ROUND=38") && lab.running("m1", "web").len() == 2, "{spec}");
    lab.run_ok("m1", &["service", "scale", "web=4"]);
}

/// Measures the time from creating a service to its running task, while thousands of other replicas
/// are unschedulable.
fn unschedulable_replicas_do_not_delay_other_services(lab: &Lab) {
    let create = |name: &str| {
        let begun = Instant::now();
        lab.run_ok("m1", &["service", "create", "--detach", "--name", name, "web"]);
        lab.until_running("m1", name, 1);
        begun.elapsed()
    };
    let alone = create("alone");
    lab.run_ok(
        "m1",
        &["service", "create", "--detach", "--name", "crowd", "--replicas", "5000", "--constraint", "node.labels.room==yes", "web"],
    );
    let (at_once, later) = (create("at-once"), create("later"));
    eprintln!("a service runs after {alone:?}; right after creating 5,000 unschedulable replicas, {at_once:?}; then {later:?}");
    let why = lab.run_ok("m1", &["why", "crowd.4999"]).out;
    assert!(why.contains("node.labels.room == yes"), "{why}");
    let waiting = lab.run_ok("m1", &["service", "ps", "crowd", "--filter", "name=crowd.4999", "--no-trunc"]).out;
    lab.run_ok("m1", &["service", "rm", "alone", "crowd", "at-once", "later"]);
    assert!(waiting.contains("Pending") && waiting.contains("no suitable node"), "{waiting}");
}

/// With start-first, no old task stops before a new one is serving, so a stalled update causes no
/// downtime.
fn a_stalled_update_applies_its_failure_action(lab: &Lab) {
    // The updates stall on a registry that accepts connections but never responds, and on a memory
    // reservation that fits no node.
    lab.shell("m1", "busybox nc -ll -p 5001 -e sleep 1000 >/dev/null 2>&1 </dev/null &");
    let before = containers(lab, "m1", "web");
    for (action, code, state, change, words) in [
        ("pause", 7, "paused", ["--image", "10.77.0.1:5001/silent:1"], "is preparing on"),
        ("rollback", 8, "rollback_completed", ["--reserve-memory", "60t"], "insufficient memory (60 TiB requested"),
    ] {
        let policy = ["--update-order", "start-first", "--update-progress-deadline", "2s", "--update-failure-action", action];
        let update = lab.spawn("m1", &[&["service", "update"], &policy[..], &change, &["web"]].concat());
        let (code_was, said) = watch_until_exit(lab, update, |running| assert_eq!(running.len(), 4, "{action}: {running:?}"));
        assert_eq!(code_was, Some(code), "{action}: {said}");
        assert!(said.contains("no progress for") && said.contains(words), "{action}: {said}");
        assert_eq!(update_status(lab)["State"], state, "{action}");
        if action == "pause" {
            lab.run_ok("m1", &["service", "rollback", "web"]);
        }
        assert_eq!(containers(lab, "m1", "web"), before, "{action}: no old task was touched");
    }
}

/// Two tasks cannot use the same host port, so start-first would wait forever.
fn a_host_port_is_given_up_before_the_next_task_takes_it(lab: &Lab) {
    lab.run_ok("m1", &["service", "rm", "web"]);
    let flags = ["--update-order", "start-first", "--update-monitor", "300ms", "-p", "mode=host,target=80,published=8099"];
    lab.run_ok("m1", &[&["service", "create", "--name", "web", "--replicas", "2"], &flags[..], &["web"]].concat());
    let before = containers(lab, "m1", "web");
    let update = lab.spawn("m1", &["service", "update", "--env-add", "ROUND=1", "web"]);
    let said = watch_until_success(lab, update, |running| assert!((1..=2).contains(&running.len()), "one at a time: {running:?}"));
    let why = "old tasks stopped first, because only one task per node can use host port 8099";
    assert!(said.contains(why), "{said}");
    let status = update_status(lab);
    assert!(status["State"] == "completed" && status["Message"].as_str().unwrap().contains(why), "{status}");
    let after = containers(lab, "m1", "web");
    assert_eq!((after.len(), after.intersection(&before).count()), (2, 0));
}

#[test]
fn concurrent_updates_are_applied_or_rejected_as_conflicts() {
    let lab = Lab::cluster(&["m1"], &[]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--replicas", "0", "web"]);
    let updates: Vec<Child> = ["A", "B", "C"]
        .iter()
        .map(|name| lab.spawn("m1", &["service", "update", "--detach", "--env-add", &format!("{name}=1"), "web"]))
        .collect();
    let mut made = BTreeSet::new();
    for (update, name) in updates.into_iter().zip(["A", "B", "C"]) {
        let ended = update.wait_with_output().unwrap();
        match ended.status.code() {
            Some(0) => assert!(made.insert(format!("{name}=1"))),
            code => assert_eq!(code, Some(5), "{}", String::from_utf8_lossy(&ended.stderr)),
        }
    }
    let spec = lab.run_ok("m1", &["service", "inspect", "web"]).out;
    assert!(!made.is_empty() && made.iter().all(|pair| spec.contains(pair.as_str())), "{made:?}: {spec}");
}
