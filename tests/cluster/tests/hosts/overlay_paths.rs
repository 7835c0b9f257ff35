//! The paths of the encrypted overlay: several addresses, NAT, relays, and links with a small MTU.

use cluster_lab::Lab;
use serde_json::Value;

use crate::firewalls::{create_service, reaches, sh};

/// Waits until the path from one node to another, as `node inspect` shows it, meets a condition.
pub(crate) fn until_path(lab: &Lab, from: &str, to: &str, holds: impl Fn(&Value) -> bool) {
    lab.until(&format!("the path from {from} to {to} is as expected"), || {
        let node: Value = serde_json::from_str(&lab.try_run("m1", &["node", "inspect", from]).out).ok()?;
        node[0]["Overlay"]["Paths"].as_array()?.iter().any(|path| path["Hostname"] == to && holds(path)).then_some(())
    });
}

fn until_workers_connect(lab: &Lab) {
    lab.until("on-w1 reaches on-w2", || reaches(lab, "on-w1", "on-w2/cgi-bin/index.cgi").then_some(()));
}

/// Moves a host into a private network behind a gateway that gives every flow a random port.
fn put_behind_strict_nat(lab: &Lab, host: &str, gateway: &str, network: &str) {
    sh(lab, host, &format!("ip addr flush dev eth0; ip addr add {network}.2/24 dev eth0; ip route add default via {network}.1"));
    let chain = format!("chain post {{ type nat hook postrouting priority srcnat; ip saddr {network}.2 masquerade fully-random; }}");
    sh(lab, gateway, "sysctl -qw net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.eth0.send_redirects=0");
    sh(lab, gateway, &format!("ip addr add {network}.1/24 dev eth0; nft 'add table ip nat {{ {chain}; }}'"));
}

/// Returns a cluster with the manager `m1`, and the workers `w1` and `w2` behind two such gateways.
pub(crate) fn cluster_behind_strict_nats() -> Lab {
    let mut lab = Lab::boot(&["m1", "w1", "w2", "nat1", "nat2"]);
    put_behind_strict_nat(&lab, "w1", "nat1", "192.168.1");
    put_behind_strict_nat(&lab, "w2", "nat2", "192.168.2");
    ["m1", "w1", "w2"].into_iter().for_each(|host| lab.start(host));
    lab.form(&["m1"], &["w1", "w2"]);
    lab
}

#[test]
fn workers_behind_strict_nats_connect_through_a_manager() {
    let lab = cluster_behind_strict_nats();
    until_path(&lab, "w1", "w2", |path| path["Path"] == "relay" && path["Via"] == "m1");
    lab.import("m1");
    create_service(&lab, "w1", 8081);
    create_service(&lab, "w2", 8082);
    until_workers_connect(&lab);
    assert!(lab.try_run("m1", &["doctor", "w1"]).out.contains("w2: relayed through m1, MTU"));

    lab.run_ok("m1", &["volume", "create", "--node", "w1", "data"]);
    sh(&lab, "w1", "mkdir -p /var/lib/cluster/volumes/data/data; echo saved >/var/lib/cluster/volumes/data/data/note");
    lab.run_ok(
        "m1",
        &[
            "backup-target",
            "create",
            "peers",
            "hosts",
            "--passphrase-file",
            &lab.passphrase_file(),
            "--schedule",
            "never",
            "--verify",
            "never",
        ],
    );
    lab.run_ok("m1", &["volume", "backup", "data"]);
    lab.run_ok("m1", &["volume", "restore", "--node", "w2", "--as", "copy", "data"]);
    sh(&lab, "w2", "grep saved /var/lib/cluster/volumes/copy/data/note");

    // The mapping expires, and the next packet gets another port.
    sh(&lab, "nat1", "conntrack -D -p udp");
    until_workers_connect(&lab);
    lab.run_ok("m1", &["update", "--rotate-overlay-keys"]);
    until_workers_connect(&lab);
    assert!(lab.try_run("m1", &["update", "--overlay-encryption=false"]).err.contains("is behind NAT"));
}

#[test]
#[expect(clippy::print_stdout, reason = "the test reports a measurement")]
fn a_failed_path_is_replaced_and_a_narrow_one_carries_large_transfers() {
    let mut lab = Lab::boot(&["m1", "w1", "w2"]);
    for (host, number) in [("m1", 1), ("w1", 2), ("w2", 3)] {
        sh(&lab, host, &format!("ip addr add 198.51.100.{number}/24 dev eth0"));
        lab.start_with(host, &["--advertise-addr", &lab.ip(host)]);
    }
    lab.form(&["m1"], &["w1", "w2"]);
    lab.import("m1");
    create_service(&lab, "w1", 8081);
    create_service(&lab, "w2", 8082);
    sh(&lab, "w2", "nft 'add table ip cut { chain edge { type filter hook prerouting priority -500; }; }'");
    let drop_only = |packets: &str| sh(&lab, "w2", &format!("nft 'flush chain ip cut edge; add rule ip cut edge iif eth0 {packets} drop'"));
    for (sources, via) in [("10.77.0.2", "198.51.100.3:4789"), ("10.77.0.2, 198.51.100.2", "m1"), ("198.51.100.2", "10.77.0.3:4789")] {
        drop_only(&format!("ip saddr {{ {sources} }}"));
        let cut = std::time::Instant::now();
        until_path(&lab, "w1", "w2", |path| path["Via"] == via);
        println!("the path changed to {via} after {:.1?}", cut.elapsed());
        until_workers_connect(&lab);
    }

    drop_only("meta l4proto udp ip length > 1296");
    until_path(&lab, "w1", "w2", |path| path["MTU"] == 1182);
    // The filter would take a batch of packets for one large packet.
    sh(&lab, "w1", "ip link set eth0 gso_max_segs 1");
    lab.run_ok("m1", &["exec", "on-w1", "dd", "if=/dev/urandom", "of=/www/large", "bs=1000", "count=2000"]);
    assert_eq!(lab.run_ok("m1", &["exec", "on-w2", "sh", "-c", "timeout 40 wget -qO- http://on-w1/large | wc -c"]).out.trim(), "2000000");
}
