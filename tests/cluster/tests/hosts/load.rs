//! Updates, scales and drains a service while `wrk` sends requests at full speed. Our own client
//! runs alongside it, because `wrk` only counts failures and does not report when or how they
//! occurred.
//!
//! No request of our own client may fail. The counts from `wrk` are printed, and are asserted only
//! if `CLUSTER_LAB_JUDGE` is set: `wrk` saturates the machine that the hosts share, so its results
//! are meaningful only on an otherwise idle machine.

#![expect(clippy::print_stderr, reason = "the test prints its measurements")]

use cluster_lab::traffic::{begin, finish_load, load, response_count};
use cluster_lab::{Lab, Wrk};
use serde_json::Value;

const ALL: [&str; 4] = ["m1", "w1", "w2", "w3"];

fn load_average() -> String {
    std::fs::read_to_string("/proc/loadavg").unwrap_or_default()
}

fn report(what: &str, figures: &Value) {
    eprintln!("{what}: {figures}, load of the machine {}", load_average().split(' ').next().unwrap_or_default());
}

#[test]
fn wrk_loses_no_request_while_a_service_changes() {
    let lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1", "w2", "w3"], &["client", "far"]);
    lab.import_echo(&ALL);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--replicas", "5", "--publish", "8080:80", "echo"]);
    for host in ALL {
        let to = format!("{}:8080", lab.ip(host));
        lab.until("every host responds", || (response_count(&load(&lab, "client", &to, 5, "new")) == 5).then_some(()));
    }
    let at = |host: &str| format!("{}:8080", lab.ip(host));
    let wrks = [("keep", "m1"), ("new", "w1")].map(|(way, host)| (way, Wrk::begin(&lab, "client", &at(host), way)));
    let ours = [("keep", "w2"), ("new", "w3")].map(|(way, host)| (way, begin(&lab, "far", &at(host), way, "10")));
    lab.run_ok("m1", &["service", "update", "--force", "web"]);
    lab.run_ok("m1", &["service", "scale", "web=20"]);
    lab.run_ok("m1", &["service", "scale", "web=5"]);
    lab.run_ok("m1", &["node", "update", "--availability", "drain", "w3"]);
    lab.until("w3 is empty", || lab.running("m1", "web").iter().all(|task| task["Node"] != "w3").then_some(()));
    lab.until_running("m1", "web", 5);

    let wrks = wrks.map(|(way, wrk)| (format!("wrk, {way}"), wrk.finish(&lab)));
    let ours = ours.map(|(way, load)| (format!("our client, {way}"), finish_load(load)));
    wrks.iter().chain(&ours).for_each(|(what, figures)| report(what, figures));
    for (what, answers) in ours {
        let tasks =
            || lab.run_ok("m1", &["service", "inspect", "web"]).out + &lab.run_ok("m1", &["service", "ps", "web", "--format", "json"]).out;
        assert_eq!(answers["failed"], 0, "{what}: {}\n{}\n{}", answers["failures"], tasks(), lab.logs());
    }
    for (what, figures) in wrks.iter().filter(|_| std::env::var_os("CLUSTER_LAB_JUDGE").is_some()) {
        assert_eq!((&figures["socket_errors"], &figures["bad_answers"]), (&0.into(), &0.into()), "{what}: {figures}\n{}", lab.logs());
    }
}
