//! Runs `cluster why` against a real daemon with the fake runtime.

use cluster_cli_tests::Daemon;
use serde_json::Value;

fn start() -> Daemon {
    let daemon = Daemon::start();
    daemon.ok(&["init", "--advertise-addr", &daemon.address]);
    daemon
}

/// Waits until the diagnosis has this cause, and returns it.
fn until_cause(daemon: &Daemon, reference: &str, cause: &str) -> Value {
    let found = std::cell::RefCell::new(Value::Null);
    daemon.until(&format!("the cause for {reference} is {cause}"), || {
        found.replace(daemon.objects(&["why", reference]).remove(0));
        found.borrow()["Cause"] == cause
    });
    found.into_inner()
}

#[test]
fn each_state_of_a_service_has_its_cause() {
    let daemon = start();
    let cases: [(&str, &str, &[&str]); 8] = [
        ("healthy", "All 2 replicas are running", &["--replicas", "2", "nginx"]),
        ("scaled-to-zero", "scaled to zero", &["--replicas", "0", "nginx"]),
        ("crashing", "exit code 7", &["--restart-delay", "200ms", "fake/exit-7"]),
        ("rejected", "no such image", &["fake/missing"]),
        ("starting", "", &["fake/slow"]),
        ("unschedulable", "node.labels.zone", &["--constraint", "node.labels.zone==a", "nginx"]),
        ("job-failed", "exit code 3", &["--mode", "replicated-job", "--restart-condition", "none", "fake/exit-3"]),
        ("completed", "completed", &["--mode", "replicated-job", "fake/exit-0"]),
    ];
    for (cause, _, flags) in cases {
        daemon.ok(&[&["service", "create", "--detach", "--name", cause], flags].concat());
    }
    for (cause, words, _) in cases {
        let why = until_cause(&daemon, cause, cause);
        assert!(why["Summary"].as_str().unwrap().contains(words), "{why}");
    }
    assert!(daemon.ok(&["why", "healthy.2"]).stdout.starts_with("healthy.2 has been running on"));
    daemon.until("the pull is reported", || daemon.ok(&["why", "starting"]).stdout.contains("still pulling the image fake/slow"));
    let unknown = daemon.try_run(&["why", "https://nowhere.test/x"]);
    assert!(unknown.code == 3 && unknown.stderr.contains("no route matches"), "{}", unknown.text());
}

#[test]
fn a_failed_dependency_is_named_as_the_root_cause() {
    let (daemon, directory) = (start(), tempfile::tempdir().unwrap());
    let file = directory.path().join("compose.yaml");
    let services = "
name: shop
services:
  migrate: {image: fake/exit-3, restart: 'no'}
  web:
    image: nginx
    depends_on: {migrate: {condition: service_completed_successfully}}
";
    std::fs::write(&file, services).unwrap();
    daemon.ok(&["deploy", "--yes", "--detach", "-f", file.to_str().unwrap()]);
    daemon.until("the migration is blamed", || {
        let text = daemon.ok(&["why", "shop-web"]).stdout;
        text.starts_with("shop-web.1 has not started: it is waiting for shop-migrate to finish, but") && text.contains("exit code 3")
    });
}
