//! Disconnects one host while clients send requests to another, and checks exactly which requests
//! fail and for how long.

#![expect(clippy::unwrap_used, clippy::print_stderr, reason = "test helpers fail by panicking, and print their measurements")]

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use cluster_lab::Lab;
use cluster_lab::traffic::{begin, begin_at_rate, finish_load, load, response_count};
use serde_json::{Value, json};

const ALL: [&str; 4] = ["m1", "w1", "w2", "w3"];
const DISCONNECTED_HOST: &str = "w2";

fn unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap()
}

/// Returns the addresses of the service's tasks on a host.
fn addresses_on(lab: &Lab, host: &str) -> BTreeSet<String> {
    let tasks = lab.run_ok("m1", &["service", "ps", "web", "-q", "--no-trunc", "--filter", "desired-state=running"]);
    let tasks: Vec<&str> = tasks.out.split_whitespace().collect();
    let inspected = lab.list("m1", &[&["service", "inspect"], tasks.as_slice()].concat());
    let there = inspected.iter().filter(|task| task["NodeHostname"] == host);
    there.filter_map(|task| Some(task["NetworksAttachments"][0]["Addresses"][0].as_str()?.split('/').next()?.to_owned())).collect()
}

/// Returns the start time of each failed request, and the container that should have responded, if
/// known.
fn failures(answers: &Value) -> Vec<(u64, String)> {
    let failures = answers["failures"].as_array().unwrap();
    failures
        .iter()
        .map(|failure| (failure["asked_ms"].as_u64().unwrap(), failure["container"].as_str().unwrap_or_default().to_owned()))
        .collect()
}

/// Prints a one-line summary of a client's requests.
fn report(what: &str, answers: &Value, cut: u64, gone: u64) {
    let last = failures(answers).iter().map(|(asked, _)| *asked).max().map(|asked| asked.saturating_sub(cut));
    let errors: BTreeSet<&str> = answers["failures"].as_array().unwrap().iter().filter_map(|failure| failure["error"].as_str()).collect();
    let line = json!({
        "what": format!("one of four hosts disconnected: {what}"), "requests": answers["requests"], "failed": answers["failed"],
        "last_failing_was_asked_ms_after_the_cut": last, "out_of_the_rules_ms_after_the_cut": gone - cut, "errors": errors,
        "load": std::fs::read_to_string("/proc/loadavg").unwrap_or_default().split(' ').next(),
    });
    eprintln!("{line}");
}

#[test]
fn a_disconnect_fails_only_requests_to_that_host_until_it_is_detected() {
    let lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1", "w2", "w3"], &["client"]);
    lab.import_echo(&ALL);
    // A global service starts no replacement for a lost host, so only the effect of the disconnect
    // is measured.
    lab.run_ok("m1", &["service", "create", "--name", "web", "--mode", "global", "--publish", "8080:80", "echo"]);
    let to = format!("{}:8080", lab.ip("m1"));
    lab.until("all replicas respond through m1", || {
        (load(&lab, "client", &to, 8, "new")["containers"].as_object().unwrap().len() == 4).then_some(())
    });
    let theirs = addresses_on(&lab, DISCONNECTED_HOST);
    assert_eq!(theirs.len(), 1);
    let names: BTreeSet<String> = lab.running("m1", "web").iter().filter(|task| task["Node"] == DISCONNECTED_HOST).map(name).collect();
    let clients = [begin(&lab, "client", &to, "keep", "5"), begin_at_rate(&lab, "client", &to, "new", 100)];
    pause(Duration::from_secs(1));

    lab.unplug(DISCONNECTED_HOST);
    let cut = unix_ms();
    let known = || lab.shell("m1", "nft list ruleset").out;
    lab.until("m1 no longer forwards to the disconnected host", || {
        (!theirs.iter().any(|address| forwards_to(&known(), address))).then_some(())
    });
    let gone = unix_ms();
    pause(Duration::from_secs(3));
    let [keep, new] = clients.map(finish_load);
    lab.plug(DISCONNECTED_HOST);

    for (what, answers) in [("persistent connections", &keep), ("one connection per request", &new)] {
        report(what, answers, cut, gone);
        let wrong: Vec<_> = failures(answers).into_iter().filter(|(asked, _)| *asked < cut.saturating_sub(5000) || *asked > gone).collect();
        assert!(wrong.is_empty(), "requests failed outside the outage (cut at {cut}, detected at {gone}): {wrong:?}");
    }
    let others: Vec<_> = failures(&keep).into_iter().filter(|(_, container)| !container.is_empty() && !names.contains(container)).collect();
    assert!(others.is_empty(), "connections to other hosts broke: {others:?}");
    assert!(!failures(&new).is_empty(), "the disconnect had no effect");
    assert!(response_count(&new) > 100, "{new}");
    lab.until("it is back", || (load(&lab, "client", &to, 8, "new")["containers"].as_object().unwrap().len() == 4).then_some(()));
}

/// Returns whether a rule for a service or port forwards to `address`.
fn forwards_to(rules: &str, address: &str) -> bool {
    rules.lines().any(|line| line.contains("dnat") && line.split([' ', ':']).any(|word| word == address))
}

/// Returns the host name of a task's container, as the image `echo` reports it.
fn name(task: &Value) -> String {
    task["Name"].as_str().unwrap().to_owned()
}

fn pause(time: Duration) {
    #[expect(clippy::disallowed_methods, reason = "no async runtime here")]
    std::thread::sleep(time);
}
