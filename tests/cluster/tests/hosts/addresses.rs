//! Which address a node advertises, and what happens when that address changes.

use cluster_lab::Lab;
use cluster_lab::traffic::{load, response_count};

#[test]
fn a_worker_whose_address_changes_recovers_by_itself() {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1"], &["client"]);
    lab.import_echo(&["m1"]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--constraint", "node.role==worker", "--publish", "8080:80", "echo"]);
    let port = format!("{}:8080", lab.ip("m1"));
    let change = |lab: &Lab, from: &str, to: &str| {
        let changed = lab.shell("w1", &format!("ip address del {from}/24 dev eth0 && ip address add {to}/24 dev eth0"));
        assert_eq!(changed.code, 0, "{changed:?}");
    };
    let recovers = |lab: &Lab, address: &str| {
        lab.until("it advertises the new address", || lab.run_ok("w1", &["status"]).out.contains(&format!("at {address}:")).then_some(()));
        lab.until("its task is reached through the other host", || {
            (response_count(&load(lab, "client", &port, 1, "new")) == 1).then_some(())
        });
    };
    change(&lab, &lab.ip("w1"), "10.77.0.33");
    recovers(&lab, "10.77.0.33");
    lab.kill_daemon("w1", "TERM");
    change(&lab, "10.77.0.33", "10.77.0.34");
    lab.start("w1");
    recovers(&lab, "10.77.0.34");
}

#[test]
fn setup_advertises_the_ssh_or_given_address_and_never_the_docker_bridge() {
    let lab = Lab::bare(&["h1", "h2", "h3"]);
    let more = "ip link add docker0 type bridge && ip address add 172.17.0.1/16 dev docker0 && ip link set docker0 up";
    assert_eq!(lab.shell("h1", &format!("{more} && ip address add 10.77.0.101/24 dev eth0")).code, 0);
    for (host, second) in [("h2", 102), ("h3", 103)] {
        assert_eq!(lab.shell(host, &format!("ip address add 10.77.0.{second}/24 dev eth0")).code, 0);
    }
    let first = lab.run_with_ssh("admin", "init root@10.77.0.101");
    assert!(first.code == 0 && first.err.contains("at 10.77.0.101:4740 (the address that ssh connected to)"), "{first:?}");
    let cluster = |words: &str| lab.run_with_ssh("admin", &format!("-H ssh://root@10.77.0.101 {words}"));
    assert_eq!(cluster("node add --advertise-addr 10.77.0.102 root@10.77.0.102 root@10.77.0.103").code, 2);
    for add in ["node add root@10.77.0.102".to_owned(), format!("node add --advertise-addr 10.77.0.103 root@{}", lab.ip("h3"))] {
        let added = cluster(&add);
        assert_eq!(added.code, 0, "{added:?}");
    }
    for (host, address) in [("h2", "at 10.77.0.102:"), ("h3", "at 10.77.0.103:")] {
        assert!(lab.run_ok(host, &["status"]).out.contains(address), "{host}");
    }
    assert_eq!(lab.shell("h2", "stat -c %G /run/cluster/api.sock").out, "cluster\n");
}
