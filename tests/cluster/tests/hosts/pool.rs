//! A network that runs out of addresses is reported, and pending tasks start as soon as addresses
//! are freed.

#![expect(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::collections::BTreeSet;

use cluster_lab::Lab;

/// The task addresses of the small network. It is split into four blocks of two, and one block is
/// for VIPs.
const ADDRESSES: usize = 6;

/// Returns the errors that `service ps` shows for the pending tasks of a service.
fn reasons(lab: &Lab, service: &str) -> BTreeSet<String> {
    let tasks = lab.list("m1", &["service", "ps", service, "--no-trunc", "--filter", "desired-state=running"]);
    let waiting = tasks.iter().filter(|task| !task["CurrentState"].as_str().unwrap().starts_with("Running"));
    waiting.map(|task| task["Error"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn an_exhausted_network_is_reported_and_pending_tasks_start_when_addresses_are_freed() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    lab.run_ok("m1", &["network", "create", "--subnet", "10.130.0.0/29", "small"]);
    let create = |name: &str, replicas: usize| {
        let replicas = replicas.to_string();
        let words = ["service", "create", "--detach", "--name", name, "--replicas", &replicas, "--network", "small", "web"];
        lab.run_ok("m1", &words);
    };
    create("first", ADDRESSES + 2);
    lab.until_running("m1", "first", ADDRESSES);
    let words = "network small (10.130.0.0/29) has no free address";
    lab.until("the reason is reported", || {
        let told = reasons(&lab, "first");
        (told.len() == 1 && told.first().unwrap().contains(words)).then_some(())
    });
    // One address is the service's VIP.
    let network = lab.list("m1", &["network", "inspect", "small"]).pop().unwrap();
    assert_eq!((network["Free"].as_u64(), network["Used"].as_u64()), (Some(1), Some(7)), "{network}");

    create("second", 2);
    lab.until("the second service waits too", || reasons(&lab, "second").iter().any(|told| told.contains(words)).then_some(()));
    let refused = lab.try_run("m1", &["network", "rm", "small"]);
    assert!(refused.code != 0 && refused.err.contains("first") && refused.err.contains("second"), "{}", refused.err);

    lab.run_ok("m1", &["service", "scale", "--detach", "first=3"]);
    lab.until_running("m1", "second", 2);
    lab.until_running("m1", "first", 3);
    assert_eq!((reasons(&lab, "first"), reasons(&lab, "second")), (BTreeSet::new(), BTreeSet::new()));

    lab.run_ok("m1", &["service", "rm", "first", "second"]);
    lab.until("no address is in use", || {
        let network = lab.list("m1", &["network", "inspect", "small"]).pop()?;
        (network["Used"] == 0).then_some(())
    });
    lab.run_ok("m1", &["network", "rm", "small"]);
}
