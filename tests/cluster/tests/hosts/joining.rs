//! Joining and leaving. A bad token, a bad address or an unsuitable network gives a clear error and
//! leaves no partial state.

use cluster_lab::Lab;

#[test]
fn a_join_with_a_wrong_token_or_address_fails_and_reports_the_reason() {
    let mut lab = Lab::boot(&["m1", "other", "w1"]);
    for host in ["m1", "other", "w1"] {
        lab.start(host);
    }
    lab.run_ok("m1", &["init"]);
    lab.run_ok("other", &["init"]);
    let address = lab.address("m1");
    let token = lab.run_ok("m1", &["join-token", "worker", "-q"]).out.trim().to_owned();
    let foreign = lab.run_ok("other", &["join-token", "worker", "-q"]).out.trim().to_owned();
    let mut wrong = token.clone();
    wrong.replace_range(token.len() - 4.., "0000");
    lab.run_ok("m1", &["join-token", "worker", "--rotate", "-q"]);
    for (given, at, words) in [
        ("nonsense", address.as_str(), "not a join token"),
        (foreign.as_str(), address.as_str(), "cluster"),
        (wrong.as_str(), address.as_str(), "token"),
        (token.as_str(), address.as_str(), "token"),
        (token.as_str(), "10.77.0.99:4740", "10.77.0.99:4740"),
    ] {
        let refused = lab.try_run("w1", &["join", "--token", given, at]);
        assert!(refused.code != 0 && refused.err.contains(words), "{given} at {at}: {}{}", refused.out, refused.err);
        let status = lab.run_ok("w1", &["status"]).out;
        assert!(status.contains("cluster      none"), "half-joined: {status}");
    }
    assert_eq!(lab.list("m1", &["node", "ls"]).len(), 1);
}

#[test]
fn a_worker_leaves_and_joins_again_and_a_manager_is_promoted_and_demoted() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    lab.run_ok("w1", &["leave"]);
    assert_eq!(lab.list("m1", &["node", "ls"]).len(), 1);
    let token = lab.run_ok("m1", &["join-token", "worker", "-q"]).out.trim().to_owned();
    lab.run_ok("w1", &["join", "--token", &token, &lab.address("m1")]);
    assert_eq!(lab.list("m1", &["node", "ls"]).len(), 2);

    lab.run_ok("m1", &["node", "promote", "w1"]);
    lab.until("w1 responds as a manager", || (lab.list("w1", &["node", "ls"]).len() == 2).then_some(()));
    lab.run_ok("m1", &["node", "demote", "w1"]);
    lab.until("w1 is a worker again", || lab.try_run("w1", &["node", "ls"]).err.contains("manager").then_some(()));
    lab.run_ok("m1", &["service", "create", "--name", "web", "--mode", "global", "web"]);
    assert_eq!(lab.running("m1", "web").len(), 2);
}

/// Boots a manager and a host that will join it. Also returns the worker join token.
fn manager_and_joining_host() -> (Lab, String) {
    initialized_with(&["init"])
}

fn initialized_with(init: &[&str]) -> (Lab, String) {
    let mut lab = Lab::boot(&["m1", "w1"]);
    lab.start("m1");
    lab.start("w1");
    lab.run_ok("m1", init);
    let token = lab.run_ok("m1", &["join-token", "worker", "-q"]).out.trim().to_owned();
    (lab, token)
}

/// Asserts that the join fails with all of `words` in its error, and leaves no partial state.
fn assert_join_fails(lab: &Lab, token: &str, words: &[&str]) {
    let refused = lab.try_run("w1", &["join", "--token", token, &lab.address("m1")]);
    for words in words {
        assert!(refused.code != 0 && refused.err.contains(words), "not `{words}`: {}{}", refused.out, refused.err);
    }
    let status = lab.run_ok("w1", &["status"]).out;
    assert!(status.contains("cluster      none"), "half-joined: {status}");
    assert_eq!(lab.list("m1", &["node", "ls"]).len(), 1);
}

/// Asserts that the join succeeds and prints all of `words`.
fn assert_join_succeeds(lab: &Lab, token: &str, words: &[&str]) {
    let joined = lab.run_ok("w1", &["join", "--token", token, &lab.address("m1")]);
    for words in words {
        assert!(joined.err.contains(words), "not `{words}`: {}", joined.err);
    }
    assert_eq!(lab.list("m1", &["node", "ls"]).len(), 2);
}

#[test]
fn a_join_fails_if_the_data_port_is_blocked_in_either_direction() {
    let (lab, token) = manager_and_joining_host();
    for (host, hook, words) in [
        (
            "w1",
            "input",
            ["no packet from the manager's host (10.77.0.1) arrives at UDP port 4789 of this host", "allow UDP 4789 from 10.77.0.1"],
        ),
        (
            "m1",
            "input",
            ["no packet from this host (10.77.0.2) arrives at UDP port 4789 of the manager's host", "allow UDP 4789 from 10.77.0.2"],
        ),
        ("w1", "output", ["this host (10.77.0.2) could not send", "allow UDP 4789 from 10.77.0.2"]),
        ("m1", "output", ["the manager's host (10.77.0.1) could not send", "allow UDP 4789 from 10.77.0.1"]),
    ] {
        let rules = format!(
            "nft add table ip closed; nft 'add chain ip closed c {{ type filter hook {hook} priority 0; }}'; \
             nft add rule ip closed c udp dport 4789 drop"
        );
        assert_eq!(lab.shell(host, &rules).code, 0);
        assert_join_fails(&lab, &token, &["`data port` failed", words[0], words[1], "nothing was changed"]);
        assert_eq!(lab.shell(host, "nft delete table ip closed").code, 0);
    }
    assert_join_succeeds(
        &lab,
        &token,
        &["10.84.0.0/14 is not in use on this host", "UDP 4789 is open both ways", "packets of 1500 bytes pass both ways"],
    );
}

#[test]
fn a_manager_that_listens_late_is_not_mistaken_for_a_firewall() {
    let (lab, token) = manager_and_joining_host();
    // The first probe holds back the request that makes the manager listen, until the last probe has been sent.
    let rules = "nft 'add table ip slow; add set ip slow hosts { type ipv4_addr; flags dynamic; timeout 2s; };
        add chain ip slow c { type filter hook input priority -10; };
        add rule ip slow c udp dport 4789 limit rate 1/hour burst 1 packets add @hosts { ip saddr };
        add rule ip slow c ip saddr @hosts tcp dport 4740 drop'";
    assert_eq!(lab.shell("m1", rules).code, 0);
    assert_join_succeeds(&lab, &token, &["UDP 4789 is open both ways"]);
}

#[test]
fn an_encrypted_cluster_accepts_a_host_whose_link_drops_full_size_packets() {
    let (lab, token) = manager_and_joining_host();
    lab.set_link_mtu("w1", 1400);
    assert_join_succeeds(&lab, &token, &["the overlay will send smaller ones"]);
}

#[test]
fn a_join_fails_if_the_link_drops_full_size_packets() {
    let (lab, token) = initialized_with(&["init", "--overlay-encryption=false"]);
    lab.set_link_mtu("w1", 1400);
    assert_join_fails(
        &lab,
        &token,
        &["`mtu` failed", "packets of 1500 bytes from 10.77.0.1 to 10.77.0.2", "lower the MTU", "nothing was changed"],
    );
    // Now the host's interface has the lower MTU. Its own full-size packets pass, but the manager's
    // do not.
    assert_eq!(lab.shell("w1", "ip link set eth0 mtu 1400").code, 0);
    assert_join_fails(&lab, &token, &["`mtu` failed", "1400 on eth0 of this host", "1500 on the manager's host", "set the same MTU"]);
    assert_eq!(lab.shell("m1", "ip link set eth0 mtu 1400").code, 0);
    assert_join_succeeds(&lab, &token, &["packets of 1400 bytes pass both ways"]);
}

#[test]
fn a_join_fails_if_the_address_pool_or_data_port_is_in_use() {
    let (lab, token) = manager_and_joining_host();
    assert_eq!(lab.shell("w1", "ip route add 10.85.0.0/16 dev eth0").code, 0);
    assert_join_fails(&lab, &token, &["`pool` failed", "10.84.0.0/14 overlaps 10.85.0.0/16", "a route on eth0", "nothing was changed"]);
    assert_eq!(lab.shell("w1", "ip route del 10.85.0.0/16 dev eth0").code, 0);
    assert_eq!(lab.shell("w1", "ip link add other type vxlan id 9 dstport 4789 dev eth0 && ip link set other up").code, 0);
    assert_join_fails(
        &lab,
        &token,
        &["`data port` failed", "UDP port 4789 of this host (10.77.0.2)", "the VXLAN device other", "nothing was changed"],
    );
    assert_eq!(lab.shell("w1", "ip link del other").code, 0);
    assert_join_succeeds(&lab, &token, &[]);
}

/// A node is in the same situation if the response to its own request to leave is lost.
#[test]
fn a_node_that_the_managers_have_already_removed_can_leave() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    lab.run_ok("m1", &["node", "rm", "--force", "w1"]);
    lab.run_ok("w1", &["leave"]);
    lab.join("m1", "worker", &["w1"]);
}

#[test]
fn a_limited_token_admits_no_more_hosts_than_it_may_even_if_they_join_together() {
    let workers = ["w1", "w2", "w3", "w4"];
    let mut lab = Lab::boot(&[&["m1"][..], &workers].concat());
    ["m1"].iter().chain(&workers).for_each(|host| lab.start(host));
    lab.run_ok("m1", &["init"]);
    let token = |flags: &[&str]| lab.run_ok("m1", &[&["join-token", "worker", "-q"], flags].concat()).out.trim().to_owned();
    let (permanent, brief, counted, revoked) = (token(&[]), token(&["--ttl", "1ms"]), token(&["--uses", "3"]), token(&["--ttl", "1h"]));
    let address = lab.address("m1");
    let joins = workers.map(|host| lab.spawn(host, &["join", "--token", &counted, &address]));
    let joined = joins.map(|mut join| join.wait().unwrap().success());
    assert_eq!((joined.iter().filter(|joined| **joined).count(), lab.list("m1", &["node", "ls"]).len()), (3, 4));

    let last = workers[joined.iter().position(|joined| !joined).unwrap()];
    let refusal = |token: &str| lab.try_run(last, &["join", "--token", token, &address]).err;
    assert!(refusal(&counted).contains("used as often as it may") && refusal(&brief).contains("expired"));
    assert_eq!(token(&[]), permanent);
    let rotated = token(&["--rotate"]);
    assert!(refusal(&revoked).contains("rotated") && refusal(&permanent).contains("rotated"));
    lab.run_ok(last, &["join", "--token", &rotated, &address]);
}
