//! Updates, rollbacks and drains while clients account for every request and leaders are killed.
//! `CLUSTER_LAB_KILLS` sets how many leaders are killed during an update (default 4). The timing is
//! random, from the printed seed (`CLUSTER_LAB_SEED`). Each test runs alone on the machine
//! (`.config/nextest.toml`).

#![expect(clippy::print_stderr, reason = "the tests print their measurements")]

use std::process::Child;
use std::time::{Duration, Instant};

use cluster_lab::{Lab, SeededRng, Wrk, traffic};
use serde_json::Value;

/// Milliseconds between two requests of a connection.
const PAUSE: &str = "5";

/// Creates a web service with the image's health check, and waits until all hosts respond on port 8080.
fn serve(lab: &Lab, hosts: &[&str], replicas: usize, more: &[&str]) {
    lab.import_echo(hosts);
    let replicas = replicas.to_string();
    let words = ["service", "create", "--name", "web", "--replicas", &replicas, "--publish", "8080:80"];
    lab.run_ok(hosts[0], &[words.as_slice(), more, &["echo"]].concat());
    for host in hosts {
        lab.until("every host responds", || (traffic::load(lab, "client", &port(lab, host), 5, "new")["failed"] == 0).then_some(()));
    }
}

fn port(lab: &Lab, host: &str) -> String {
    format!("{}:8080", lab.ip(host))
}

/// Starts a client that reuses connections and one that opens new ones, each through a different
/// host.
fn clients(lab: &Lab, hosts: [&str; 2]) -> [Child; 2] {
    [("keep", hosts[0]), ("new", hosts[1])].map(|(way, host)| traffic::begin(lab, "client", &port(lab, host), way, PAUSE))
}

/// Stops the clients and asserts that no request failed.
fn assert_no_request_failed(lab: &Lab, what: &str, clients: [Child; 2]) {
    for client in clients {
        let answers = traffic::finish_load(client);
        eprintln!("{what}: {} requests, {} failed", answers["requests"], answers["failed"]);
        assert_eq!(answers["failed"], 0, "{what}: {answers}\n{}", lab.logs());
    }
}

fn update_status(lab: &Lab, host: &str) -> Option<Value> {
    Some(lab.list(host, &["service", "inspect", "web"]).pop()?["UpdateStatus"].clone())
}

/// The new version listens on the wrong port, so it starts but never becomes healthy.
#[test]
fn an_update_that_fails_its_health_check_rolls_back_and_no_client_notices() {
    let hosts = ["m1", "w1", "w2"];
    let lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1", "w2"], &["client"]);
    let checks = ["--health-start-period", "1s", "--health-interval", "500ms", "--health-retries", "2"];
    serve(&lab, &hosts, 4, &[&["--update-failure-action", "rollback", "--rollback-monitor", "1s"], &checks[..]].concat());
    for order in ["stop-first", "start-first"] {
        lab.run_ok("m1", &["service", "update", "--update-order", order, "web"]);
        let clients = clients(&lab, ["m1", "w1"]);
        let wrk = Wrk::begin(&lab, "client", &port(&lab, "w2"), "keep");
        let update = lab.try_run("m1", &["service", "update", "--args", "/bin/echo 8081", "--message", "another port", "web"]);
        assert_eq!(update.code, 8, "{order}: {}{}", update.out, update.err);
        assert!(update.err.contains("unhealthy"), "{order}: {}", update.err);
        let wrk = wrk.finish(&lab);
        eprintln!("{order}: wrk {wrk}");
        assert_eq!((&wrk["socket_errors"], &wrk["bad_answers"]), (&0.into(), &0.into()), "{order}: {wrk}\n{}", lab.logs());
        assert_no_request_failed(&lab, order, clients);
        let status = update_status(&lab, "m1").unwrap();
        assert_eq!(status["State"], "rollback_completed", "{status}");
        assert_eq!(lab.running("m1", "web").len(), 4);
        let history = lab.run_ok("m1", &["service", "history", "web"]).out;
        assert!(history.contains("another port"), "{history}");
    }
}

/// Asserts the invariants of a running update, as seen by `host`.
fn assert_update_invariants(lab: &Lab, host: &str, replicas: usize, parallelism: usize) {
    let tasks = lab.list(host, &["service", "ps", "web", "--filter", "desired-state=running"]);
    let runs = |task: &&Value| task["CurrentState"].as_str().is_some_and(|state| state.starts_with("Running"));
    if tasks.is_empty() {
        return;
    }
    let running = tasks.iter().filter(runs).count();
    assert!(running + parallelism >= replicas, "too few tasks are running: {tasks:?}");
    assert!(tasks.len() - running <= parallelism, "more in flight than allowed: {tasks:?}");
}

#[test]
fn an_update_completes_without_failed_requests_when_leaders_are_killed() {
    let managers = ["m1", "m2", "m3"];
    let mut lab = Lab::cluster_with_extra_hosts(&managers, &["w1", "w2"], &["client"]);
    serve(
        &lab,
        &["m1", "m2", "m3", "w1", "w2"],
        6,
        &["--update-parallelism", "2", "--update-monitor", "1s", "--constraint", "node.role==worker"],
    );
    let kills = std::env::var("CLUSTER_LAB_KILLS").ok().and_then(|text| text.parse().ok()).unwrap_or(4);
    let mut chance = SeededRng::with_printed_seed("moments at which the leader dies");
    for round in 1..=kills {
        let leader = lab.leader(&managers);
        let other = *managers.iter().find(|manager| **manager != leader).unwrap();
        let clients = clients(&lab, ["w1", "w2"]);
        lab.run_ok(other, &["service", "update", "--detach", "--env-add", &format!("ROUND={round}"), "web"]);
        let (begun, phase) = (Instant::now(), Duration::from_millis(chance.below(4_000) as u64));
        while begun.elapsed() < phase {
            assert_update_invariants(&lab, other, 6, 2);
        }
        lab.kill_daemon(&leader, "KILL");
        lab.until("the update completes", || {
            assert_update_invariants(&lab, other, 6, 2);
            (update_status(&lab, other)?["State"] == "completed").then_some(())
        });
        assert_no_request_failed(&lab, &format!("leader killed {} ms into an update", phase.as_millis()), clients);
        let spec = lab.run_ok(other, &["service", "inspect", "web"]).out;
        assert!(spec.contains(&format!("ROUND={round}")), "{spec}");
        assert_eq!(lab.running(other, "web").len(), 6);
        lab.start(&leader);
    }
}

#[test]
fn a_drained_host_moves_its_tasks_one_by_one_and_no_client_notices() {
    let lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1", "w2", "w3"], &["client"]);
    serve(&lab, &["m1", "w1", "w2", "w3"], 30, &["--constraint", "node.role==worker"]);
    let on = |host: &str| lab.running("m1", "web").iter().filter(|task| task["Node"] == host).count();
    assert_eq!(on("w3"), 10);
    let clients = clients(&lab, ["m1", "w3"]);
    let drain = lab.run_ok("m1", &["node", "drain", "w3"]);
    eprintln!("{}{}", drain.out, drain.err);
    assert_eq!(on("w3"), 0);
    lab.until_running("m1", "web", 30);
    assert_no_request_failed(&lab, "drain of a host with 10 tasks", clients);
}
