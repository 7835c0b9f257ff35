//! Networking on real hosts: published ports, DNS, VIPs, isolation, and the effect of changes and
//! faults on clients. `CLUSTER_LAB_CHURN` sets the number of rounds of creating and removing
//! services (default 4). `CLUSTER_LAB_PAUSE` sets the milliseconds between a connection's requests
//! while a service changes (default 5).

#![expect(clippy::print_stderr, reason = "the tests print their measurements")]

use std::process::Child;
use std::time::{Duration, Instant};

use cluster_lab::kernel::{leftovers, settled};
use cluster_lab::traffic::{
    self, ContainerNetwork, addresses, container_networks, finish_load, load_within, responding_targets, response_count,
};
use cluster_lab::{Lab, Report};
use serde_json::Value;

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];
const WORKERS: [&str; 2] = ["w1", "w2"];
const ALL: [&str; 5] = ["m1", "m2", "m3", "w1", "w2"];

/// Boots a five-node cluster with the image `echo`, and an extra host `client`.
fn cluster() -> Lab {
    let lab = Lab::cluster_with_extra_hosts(&MANAGERS, &WORKERS, &["client"]);
    lab.import_echo(&ALL);
    lab
}

/// Sends requests from the client to port 8080 of a host.
fn load(lab: &Lab, host: &str, requests: usize) -> Value {
    traffic::load(lab, "client", &format!("{}:8080", lab.ip(host)), requests, "new")
}

/// Starts sending requests to port 8080 of a host until [`finish_load`] is called.
fn begin(lab: &Lab, host: &str, way: &str) -> Child {
    let pause = std::env::var("CLUSTER_LAB_PAUSE").unwrap_or_else(|_| "5".to_owned());
    traffic::begin(lab, "client", &format!("{}:8080", lab.ip(host)), way, &pause)
}

/// Sends requests from a container's network to an address, and returns how many succeeded.
fn reached(lab: &Lab, container: &ContainerNetwork, address: &str, requests: usize) -> u64 {
    response_count(&load_within(lab, container, &format!("{address}:80"), requests, "new"))
}

#[test]
fn published_ports_and_dns_work_on_every_host_and_networks_are_isolated() {
    let lab = cluster();
    lab.run_ok("m1", &["service", "create", "--name", "web", "--replicas", "5", "--publish", "8080:80", "echo"]);
    lab.run_ok("m1", &["service", "create", "--name", "probe", "--mode", "global", "echo"]);
    lab.until("every host responds", || ALL.iter().all(|host| load(&lab, host, 5)["failed"] == 0).then_some(()));
    let client = lab.ip("client");
    for host in ALL {
        let answers = load(&lab, host, 100);
        assert_eq!(answers["failed"], 0, "{host}: {answers}");
        let counts: Vec<u64> = answers["containers"].as_object().unwrap().values().map(|count| count.as_u64().unwrap()).collect();
        assert_eq!(counts.len(), 5, "{host}: {answers}\n{}", lab.logs());
        let (least, most) = (counts.iter().min().unwrap(), counts.iter().max().unwrap());
        assert!(most * 2 <= least * 3, "{host}: not evenly spread: {answers}");
        assert_eq!(answers["clients"].as_object().unwrap().keys().collect::<Vec<_>>(), [&client], "{host}: {answers}");
        let own = traffic::load(&lab, host, "127.0.0.1:8080", 10, "new");
        assert_eq!(own["failed"], 0, "from {host} itself: {own}");
    }

    let probes = container_networks(&lab, "m1", "probe");
    assert_eq!(probes.len(), 5);
    for probe in &probes {
        let vip = addresses(&lab, probe, "web");
        assert_eq!(vip.len(), 1, "{probe:?}: {vip:?}");
        assert_eq!(addresses(&lab, probe, "tasks.web").len(), 5, "{probe:?}\n{}", lab.logs());
        assert_eq!(addresses(&lab, probe, "web.default"), vip, "{probe:?}");
        assert_eq!(reached(&lab, probe, vip.first().unwrap(), 10), 10, "{probe:?}");
    }

    for network in ["red", "blue"] {
        lab.run_ok("m1", &["network", "create", network]);
        lab.run_ok("m1", &["service", "create", "--name", &format!("in-{network}"), "--mode", "global", "--network", network, "echo"]);
    }
    let (red, blue) = (container_networks(&lab, "m1", "in-red"), container_networks(&lab, "m1", "in-blue"));
    let reds = addresses(&lab, &red[0], "tasks.in-red");
    assert_eq!(reds.len(), 5);
    for address in &reds {
        assert_eq!(reached(&lab, &red[1], address, 2), 2, "the same network: {address}");
    }
    let others: Vec<String> = reds.iter().map(|address| format!("{address}:80")).collect();
    assert!(responding_targets(&lab, &blue[1], &others).is_empty(), "another network");
    assert!(addresses(&lab, &blue[0], "in-red").is_empty(), "a name of another network");
    let refused = lab.try_run("m1", &["network", "rm", "red"]);
    assert!(refused.code != 0 && refused.err.contains("in-red"), "{}", refused.err);
    lab.run_ok("m1", &["service", "rm", "in-red"]);
    lab.until("the unused network is removed", || (lab.try_run("m1", &["network", "rm", "red"]).code == 0).then_some(()));
}

#[test]
fn no_request_is_lost_while_a_service_is_updated_scaled_and_a_host_drained() {
    let lab = cluster();
    lab.run_ok("m1", &["service", "create", "--name", "web", "--replicas", "5", "--publish", "8080:80", "echo"]);
    lab.until("every host responds", || ALL.iter().all(|host| load(&lab, host, 5)["failed"] == 0).then_some(()));
    let loads = [begin(&lab, "m2", "keep"), begin(&lab, "w1", "new")];
    lab.run_ok("m1", &["service", "update", "--force", "web"]);
    lab.run_ok("m1", &["service", "scale", "web=20"]);
    lab.run_ok("m1", &["service", "scale", "web=5"]);
    lab.run_ok("m1", &["node", "update", "--availability", "drain", "w2"]);
    lab.until("w2 is empty", || lab.running("m1", "web").iter().all(|task| task["Node"] != "w2").then_some(()));
    lab.until_running("m1", "web", 5);
    for load in loads {
        let answers = finish_load(load);
        let (requests, failed) = (&answers["requests"], &answers["failed"]);
        eprintln!("{requests} requests while the service changed, {failed} failed");
        assert_eq!(answers["failed"], 0, "{answers}\n{}", lab.logs());
    }
}

#[test]
fn a_dead_host_fails_only_requests_in_flight_to_it() {
    let mut lab = cluster();
    lab.run_ok("m1", &["service", "create", "--name", "web", "--replicas", "5", "--publish", "8080:80", "echo"]);
    lab.until("every host responds", || ALL.iter().all(|host| load(&lab, host, 5)["failed"] == 0).then_some(()));
    lab.power_off("w1");
    let died = Instant::now();
    let mut last_failure = died;
    while died.elapsed() < Duration::from_secs(8) {
        if load(&lab, "m1", 20)["failed"] != 0 {
            last_failure = Instant::now();
        }
    }
    let mut report = Report::default();
    report.add(last_failure - died);
    report.print("worker host killed -> no request fails any more");
    lab.until_running("m1", "web", 5);
    assert_eq!(load(&lab, "m1", 200)["failed"], 0);
}

#[test]
fn the_network_recovers_from_link_loss_leader_loss_and_flushed_rules() {
    let mut lab = cluster();
    lab.run_ok("m1", &["service", "create", "--name", "web", "--replicas", "5", "--publish", "8080:80", "echo"]);
    lab.until("every host responds", || ALL.iter().all(|host| load(&lab, host, 5)["failed"] == 0).then_some(()));
    let mut report = Report::default();
    lab.shell("w2", "nft flush ruleset");
    let flushed = Instant::now();
    lab.until("the rules are back", || (load(&lab, "w2", 5)["failed"] == 0).then_some(()));
    report.add(flushed.elapsed());
    report.print("rules flushed -> the port answers again");

    lab.unplug("w1");
    let cut = Instant::now();
    lab.until("the other hosts serve all requests", || (load(&lab, "m1", 50)["failed"] == 0).then_some(()));
    lab.until_running("m1", "web", 5);
    lab.until("20 s are over", || (cut.elapsed() > Duration::from_secs(20)).then_some(()));
    lab.plug("w1");
    let healed = Instant::now();
    lab.until("w1 answers again", || (load(&lab, "w1", 5)["failed"] == 0).then_some(()));
    let mut report = Report::default();
    report.add(healed.elapsed());
    report.print("link healed -> the port answers again");

    let leader = lab.leader(&MANAGERS);
    let other = *MANAGERS.iter().find(|manager| **manager != leader).unwrap();
    let mut update = lab.spawn(other, &["service", "update", "--force", "--detach", "web"]);
    assert!(update.wait().unwrap().success());
    lab.kill_daemon(&leader, "KILL");
    lab.until("the update ends", || {
        let service = lab.list(other, &["service", "inspect", "web"]).pop()?;
        (service["UpdateStatus"]["State"] == "completed").then_some(())
    });
    lab.start(&leader);
    lab.until("all hosts answer", || ALL.iter().all(|host| load(&lab, host, 20)["failed"] == 0).then_some(()));
    lab.until("no host's kernel differs from its view", || {
        let nodes = lab.list(other, &[&["node", "inspect"], ALL.as_slice()].concat());
        (nodes.len() == ALL.len() && nodes.iter().all(|node| node["Overlay"]["Trouble"].is_null())).then_some(())
    });
}

#[test]
fn creating_and_removing_services_and_networks_leaks_nothing() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let before: Vec<String> = ["m1", "w1"].map(|host| settled(&lab, host)).into();
    let rounds = std::env::var("CLUSTER_LAB_CHURN").ok().and_then(|text| text.parse().ok()).unwrap_or(4);
    for round in 0..rounds {
        let networks: Vec<String> = (0..2).map(|number| format!("net-{round}-{number}")).collect();
        let services: Vec<String> = (0..6).map(|number| format!("web-{round}-{number}")).collect();
        networks.iter().for_each(|network| drop(lab.run_ok("m1", &["network", "create", network])));
        for (number, service) in services.iter().enumerate() {
            let network = &networks[number % networks.len()];
            let port = format!("{}:80", 9000 + number);
            let words =
                ["service", "create", "--detach", "--name", service, "--replicas", "2", "--network", network, "--publish", &port, "web"];
            lab.run_ok("m1", &words);
        }
        services.iter().rev().for_each(|service| drop(lab.run_ok("m1", &["service", "rm", service])));
        for network in &networks {
            lab.until("the network is removed", || (lab.try_run("m1", &["network", "rm", network]).code == 0).then_some(()));
        }
    }
    for (host, before) in ["m1", "w1"].into_iter().zip(before) {
        lab.until(&format!("{host} is back to its initial state: {before}"), || (leftovers(&lab, host) == before).then_some(()));
    }
    let networks = lab.list("m1", &["network", "inspect", "default"]);
    assert_eq!(networks[0]["Used"], 0, "{networks:?}");
}
