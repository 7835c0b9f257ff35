//! When a node is marked down, and how a leader behaves after losing its quorum.

use cluster_lab::Lab;
use cluster_lab::traffic::{load, responders, response_count};

fn status(lab: &Lab, host: &str) -> String {
    let nodes = lab.list("m1", &["node", "ls"]);
    nodes.iter().find(|node| node["Hostname"] == host).and_then(|node| node["Status"].as_str()).unwrap_or_default().to_owned()
}

#[test]
fn dead_nodes_are_marked_down_before_stalled_ones_and_the_timeout_is_configurable() {
    let mut lab = Lab::cluster(&["m1"], &["slow", "dead", "later"]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--mode", "global", "web"]);
    let task = |lab: &Lab| lab.running("m1", "web").into_iter().find(|task| task["Node"] == "slow").map(|task| task["ID"].clone());
    let before = task(&lab);

    // Two other nodes die after this one stalls, and both are marked down before it is.
    lab.while_stalled("slow", |lab| {
        lab.kill_daemon("dead", "KILL");
        lab.until("the node whose port refuses is down", || (status(lab, "dead") == "Down").then_some(()));
        lab.power_off("later");
        lab.until("the node without power is down", || (status(lab, "later") == "Down").then_some(()));
        assert_eq!(status(lab, "slow"), "Disconnected", "it gets no new tasks");
    });
    lab.until("the stalled node is back", || (status(&lab, "slow") == "Ready").then_some(()));
    assert!(before.is_some() && task(&lab) == before);

    assert!(lab.try_run("m1", &["update", "--node-timeout", "1s"]).err.contains("out of range"));
    lab.run_ok("m1", &["update", "--node-timeout", "10m"]);
    lab.kill_daemon("slow", "KILL");
    lab.shell("m1", "sleep 5");
    assert_eq!(
        (status(&lab, "slow").as_str(), &lab.list("m1", &["status"])[0]["Cluster"]["NodeTimeoutMs"]),
        ("Disconnected", &600_000.into())
    );
    lab.run_ok("m1", &["update", "--node-timeout", "0"]);
    lab.until("it is down by the default timeout", || (status(&lab, "slow") == "Down").then_some(()));
}

#[test]
fn a_leader_without_a_quorum_stops_sending_traffic_to_dead_hosts() {
    const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];
    let mut lab = Lab::cluster_with_extra_hosts(&MANAGERS, &[], &["client"]);
    lab.import_echo(&["m1"]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--mode", "global", "--publish", "8080:80", "echo"]);
    let leader = lab.leader(&MANAGERS);
    let port = format!("{}:8080", lab.ip(&leader));
    lab.until("all replicas respond", || (responders(&load(&lab, "client", &port, 9, "new")).len() == 3).then_some(()));
    let followers: Vec<&str> = MANAGERS.into_iter().filter(|manager| *manager != leader).collect();
    followers.iter().for_each(|follower| lab.power_off(follower));
    lab.until("it no longer calls itself the leader", || {
        (!lab.run_ok(&leader, &["status"]).out.contains("leader       this host")).then_some(())
    });
    lab.until("it responds to every request", || (response_count(&load(&lab, "client", &port, 3, "new")) == 3).then_some(()));
    assert_eq!(response_count(&load(&lab, "client", &port, 16, "new")), 16);
    lab.power_on(followers[0]);
    lab.until("the cluster accepts changes again", || (lab.try_run(&leader, &["service", "rm", "web"]).code == 0).then_some(()));
}

#[test]
fn a_join_is_retried_after_its_first_attempt_times_out() {
    let mut lab = Lab::boot(&["m1", "w1"]);
    ["m1", "w1"].into_iter().for_each(|host| lab.start(host));
    lab.form(&["m1"], &[]);
    let token = lab.run_ok("m1", &["join-token", "worker", "-q"]).out;
    let join = format!("{} join --token {} {}:4740", cluster_lab::binary().display(), token.trim(), lab.ip("m1"));
    // The first attempt has a timeout of 10 s.
    lab.while_stalled("m1", |lab| drop(lab.shell("w1", &format!("({join}; echo exit $?) >/run/join 2>&1 </dev/null & sleep 13"))));
    let output = lab.until("the join has ended", || Some(lab.shell("w1", "cat /run/join").out).filter(|output| output.contains("exit ")));
    assert!(output.ends_with("exit 0\n"), "{output}");
    lab.until("the node is ready", || (status(&lab, "w1") == "Ready").then_some(()));
}
