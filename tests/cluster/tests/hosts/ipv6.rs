//! IPv6 between hosts, for published ports and routes, and for outbound connections.

use cluster_lab::Lab;

use crate::firewalls::{create_service, reaches, responds, serve, sh};
use crate::overlay_paths::until_path;

#[test]
fn hosts_with_only_ipv6_serve_clients_and_keep_containers_isolated() {
    let mut lab = Lab::boot(&["m1", "w1", "world"]);
    for (host, number) in [("m1", 1), ("w1", 2), ("world", 3)] {
        sh(&lab, host, &format!("ip -4 addr flush dev eth0; ip addr add 2001:db8::{number}/64 dev eth0 nodad"));
    }
    sh(&lab, "w1", "ip6tables-nft -P FORWARD DROP");
    serve(&lab, "world", 7000);
    ["m1", "w1"].into_iter().for_each(|host| lab.start(host));
    lab.run_ok("m1", &["init"]);
    let token = lab.run_ok("m1", &["join-token", "worker", "-q"]).out;
    lab.run_ok("w1", &["join", "--token", token.trim(), "[2001:db8::1]:4740"]);
    until_path(&lab, "m1", "w1", |path| path["Via"] == "[2001:db8::2]:4789");
    lab.import("m1");
    create_service(&lab, "m1", 8081);
    create_service(&lab, "w1", 8082);
    let until_served = |lab: &Lab| {
        for host in [1, 2] {
            let request = format!("curl -s --noproxy '*' --max-time 2 http://[2001:db8::{host}]:8082/cgi-bin/index.cgi");
            lab.until("the container sees the client", || lab.shell("world", &request).out.contains("2001:db8::3").then_some(()));
        }
    };
    until_served(&lab);
    for (client, url) in
        [("world", "-H 'Host: w1.test' http://[2001:db8::1]"), ("m1", "http://[2001:db8::1]:8082"), ("w1", "http://[2001:db8::1]:8082")]
    {
        lab.until(&format!("{url} responds to {client}"), || responds(&lab, client, url).then_some(()));
    }
    lab.until("a container reaches the world", || reaches(&lab, "on-w1", "[2001:db8::3]:7000").then_some(()));

    let address = sh(&lab, "w1", "ip -6 route | awk '/^fd43.* dev clu/ { print $1 }'");
    let direct = format!("[{}]", address.trim());
    sh(&lab, "world", "ip route add fd00::/8 via 2001:db8::2");
    lab.until("the host reaches its container", || responds(&lab, "w1", &direct).then_some(()));
    assert!(!responds(&lab, "world", &direct) && !reaches(&lab, "on-m1", &format!("{direct}/cgi-bin/index.cgi")));

    sh(&lab, "m1", "nft flush ruleset; ip -6 route flush proto 67");
    lab.kill_daemon("w1", "TERM");
    lab.start("w1");
    until_served(&lab);

    let settings = || sh(&lab, "w1", "sysctl -n net.ipv6.conf.all.forwarding net.ipv6.conf.eth0.accept_ra");
    assert_eq!(settings(), "1\n2\n");
    // This is what ifupdown does when it brings an interface up.
    sh(&lab, "w1", "sysctl -qw net.ipv6.conf.eth0.accept_ra=1; ip addr add 2001:db8:1::2/64 dev eth0 nodad");
    lab.until("the host accepts advertisements again", || (settings() == "1\n2\n").then_some(()));
    assert_eq!(
        sh(&lab, "w1", "(ip -d -4 rule; ip -d -6 rule) | grep -v 'proto kernel' | wc -l").trim(),
        "0",
        "networkd would remove these"
    );
    lab.run_ok("m1", &["update", "--ipv6=false"]);
    lab.until("the host's settings are restored", || (settings() == "0\n1\n").then_some(()));
    lab.run_ok("m1", &["update", "--ipv6"]);
    until_served(&lab);
}
