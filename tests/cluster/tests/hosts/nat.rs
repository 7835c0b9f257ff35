//! Hosts that advertise a public address which is on none of their interfaces, as in the large
//! clouds.

use cluster_lab::Lab;

use crate::firewalls::{create_service, reaches_by_name, responds, sh};

/// Each host has the private address 192.168.N.2 in a network of its own, and the public address
/// 198.51.100.N.
const HOSTS: [(&str, u8); 2] = [("m1", 1), ("w1", 2)];

fn put_behind_nat(lab: &Lab) {
    let chains = "chain pre { type nat hook prerouting priority dstnat; }; chain post { type nat hook postrouting priority srcnat; };";
    sh(lab, "gateway", &format!("sysctl -qw net.ipv4.ip_forward=1; nft 'add table ip nat {{ {chains} }}'"));
    for (host, number) in HOSTS {
        let (private, gateway, public) = (format!("192.168.{number}.2"), format!("192.168.{number}.1"), format!("198.51.100.{number}"));
        sh(lab, host, &format!("ip addr flush dev eth0; ip addr add {private}/24 dev eth0; ip route add default via {gateway}"));
        let inward = format!("nft add rule ip nat pre ip daddr {public} dnat to {private}");
        let outward = format!("nft add rule ip nat post ip saddr {private} ct status dnat snat to {public}");
        sh(lab, "gateway", &format!("ip addr add {gateway}/24 dev eth0; {inward}; {outward}"));
    }
    sh(lab, "world", &format!("ip route add default via {}", lab.ip("gateway")));
}

#[test]
fn hosts_behind_one_to_one_nat_have_an_overlay_and_share_images() {
    let mut lab = Lab::boot(&["m1", "w1", "gateway", "world"]);
    put_behind_nat(&lab);
    HOSTS.iter().for_each(|(host, _)| lab.start(host));
    let initialized = lab.run_ok("m1", &["init", "--advertise-addr", "198.51.100.1"]).err;
    assert!(initialized.contains("10.84.0.0/14, so the hosts cannot reach"), "{initialized}");
    let token = lab.run_ok("m1", &["join-token", "worker", "-q"]).out;
    let joined = lab.run_ok("w1", &["join", "--token", token.trim(), "--advertise-addr", "198.51.100.2", "198.51.100.1:4740"]).err;
    assert!(joined.contains("UDP 4789 is open both ways") && !joined.contains("skip"), "{joined}");

    // The worker fetches the image from the manager's registry.
    lab.import("m1");
    create_service(&lab, "m1", 8081);
    create_service(&lab, "w1", 8082);
    for (from, to) in [("on-m1", "on-w1"), ("on-w1", "on-m1")] {
        lab.until(&format!("{from} reaches {to}"), || reaches_by_name(&lab, from, to).then_some(()));
    }
    for url in
        ["http://198.51.100.1:8082", "http://198.51.100.2:8081", "http://198.51.100.2:8082", "-H 'Host: w1.test' http://198.51.100.1"]
    {
        lab.until(&format!("{url} responds"), || responds(&lab, "world", url).then_some(()));
    }
    for (host, number) in HOSTS {
        let report = lab.run_ok("m1", &["doctor", host]).out;
        assert!(report.contains(&format!("behind NAT as 198.51.100.{number}")) && report.contains("ok    overlay"), "{report}");
    }
    assert!(lab.list("m1", &["node", "ls"]).iter().all(|node| node["NetworkFault"].is_null()));
}

#[test]
fn a_setup_over_ssh_advertises_the_public_addresses() {
    let lab = Lab::bare(&["m1", "w1", "gateway", "world"]);
    put_behind_nat(&lab);
    for command in ["init root@198.51.100.1", "-H ssh://root@198.51.100.1 node add root@198.51.100.2"] {
        let done = lab.run_with_ssh("world", command);
        assert!(done.code == 0 && !done.err.contains("skip"), "{done:?}");
    }
    for (host, number) in HOSTS {
        lab.until(&format!("the overlay of {host} works"), || {
            let report = lab.try_run("m1", &["doctor", host]).out;
            (report.contains(&format!("behind NAT as 198.51.100.{number}")) && report.contains("ok    overlay")).then_some(())
        });
    }
}
