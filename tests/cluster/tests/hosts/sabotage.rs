//! Breaks the network of several hosts in different ways. The cluster must repair or report each
//! fault, and must not blame a healthy node.

use std::collections::BTreeMap;
use std::time::Instant;

use cluster_lab::{Lab, Report};

use crate::firewalls::{create_service, responds, sh};

/// A fault that the daemon must not repair: the host, the rule, and the check that fails, with a
/// part of its message and of its fix.
const RULES: [(&str, &str, [&str; 3]); 3] = [
    ("forward", "forward drop", ["published port", "not forwarded", "forward chains"]),
    ("overlay", "input udp dport 4789 drop", ["overlay", "UDP port 4789", "open UDP port 4789"]),
    ("dns", "input udp dport 53 drop", ["dns", "DNS server", "input and output chains"]),
];

/// Returns the nodes that `node ls` flags, with the reasons.
fn faults(lab: &Lab) -> BTreeMap<String, String> {
    let nodes = lab.list("m1", &["node", "ls"]);
    nodes.iter().filter_map(|node| Some((node["Hostname"].as_str()?.to_owned(), node["NetworkFault"].as_str()?.to_owned()))).collect()
}

fn state(lab: &Lab, host: &str) -> String {
    let services = lab.list("m1", &["service", "ls", "--filter", &format!("name=on-{host}")]);
    services.first().and_then(|service| service["State"].as_str()).unwrap_or_default().to_owned()
}

fn sabotage(lab: &Lab) {
    for (host, rule, _) in RULES {
        let (hook, rule) = rule.split_once(' ').unwrap_or_default();
        let chain = format!("nft add table ip bad; nft 'add chain ip bad c {{ type filter hook {hook} priority 0; }}'");
        sh(lab, host, &format!("{chain}; nft add rule ip bad c meta length 1-65535 {rule}"));
    }
    sh(lab, "policy", "iptables -P FORWARD DROP; echo 0 >/proc/sys/net/ipv4/ip_forward");
    lab.set_link_mtu("cable", 1400);
    sh(lab, "mtu", "ip link set eth0 mtu 1300");
    sh(lab, "moved", &format!("ip addr del {}/24 dev eth0; ip addr add 10.77.0.99/24 dev eth0", lab.ip("moved")));
    lab.cut_power("dead");
}

fn assert_reported_everywhere(lab: &Lab, host: &str, [check, message, fix]: [&str; 3]) {
    assert_eq!(state(lab, host), "degraded", "{host}");
    for command in [&["node", "ls"][..], &["status"], &["why", &format!("on-{host}")], &["node", "inspect", "--pretty", host]] {
        let shown = lab.run_ok("m1", command);
        assert!(format!("{}{}", shown.out, shown.err).contains(message), "{host}, {command:?}: {shown:?}");
    }
    assert!(lab.run_ok(host, &["status"]).out.contains(message), "{host}");
    let doctor = lab.try_run("m1", &["doctor", host]);
    assert!(doctor.code == 1 && doctor.out.contains(&format!("fail  {check} ")) && doctor.out.contains(fix), "{host}: {doctor:?}");
}

#[test]
fn each_network_fault_is_repaired_or_reported_and_no_healthy_node_is_flagged() {
    let sabotaged = ["policy", "forward", "overlay", "dns", "cable", "mtu", "moved"];
    // A small MTU is a fault only without encryption. `overlay_paths` shows that tunnels adapt to it.
    let hosts = [&["m1"], &sabotaged[..], &["dead"]].concat();
    let mut lab = Lab::boot(&hosts);
    hosts.iter().for_each(|host| lab.start(host));
    lab.form_with(&["--overlay-encryption=false"], &hosts[..1], &hosts[1..]);
    hosts.iter().for_each(|host| lab.import(host));
    sabotaged.iter().zip(8000..).for_each(|(host, port)| create_service(&lab, host, port));
    assert_eq!(faults(&lab), BTreeMap::new());
    lab.run_ok("m1", &["doctor"]);

    sabotage(&lab);
    let (start, mut pending) = (Instant::now(), sabotaged.into_iter().zip(8000..).collect::<BTreeMap<_, _>>());
    let works = |port: u16| responds(&lab, "m1", &format!("--max-time 0.5 http://{}:{port}", lab.ip("m1")));
    lab.until("each sabotage is repaired or named", || {
        let faults = faults(&lab);
        assert!(!faults.contains_key("m1"), "{faults:?}");
        pending.retain(|host, port| {
            let is_repaired = ["policy", "moved"].contains(host) && works(*port);
            let outcome = if is_repaired { Some("repaired") } else { faults.get(*host).map(String::as_str) };
            let Some(outcome) = outcome else { return true };
            let mut report = Report::default();
            report.add(start.elapsed());
            report.print(&format!("{host}: {outcome}"));
            false
        });
        pending.is_empty().then_some(())
    });
    let narrow = ["cable", "mtu"].map(|host| (host, ["overlay", "full-size packets are lost", "ip link set eth0 mtu"]));
    std::thread::scope(|scope| {
        for (host, expected) in RULES.map(|(host, _, expected)| (host, expected)).into_iter().chain(narrow) {
            let lab = &lab;
            scope.spawn(move || assert_reported_everywhere(lab, host, expected));
        }
    });
    assert!(works(8006) || state(&lab, "moved") == "degraded");
    assert!(works(8000) && state(&lab, "policy") == "ok");

    lab.run_ok("m1", &["service", "create", "--name", "new", "--replicas", "6", "web"]);
    let failing = faults(&lab);
    assert!(lab.running("m1", "new").iter().all(|task| task["Node"].as_str().is_some_and(|node| !failing.contains_key(node))));

    RULES.iter().for_each(|(host, ..)| drop(sh(&lab, host, "nft delete table ip bad")));
    lab.set_link_mtu("cable", 1500);
    sh(&lab, "mtu", "ip link set eth0 mtu 1500");
    lab.until("the flags are cleared", || faults(&lab).keys().all(|host| host == "moved").then_some(()));
    assert_eq!(state(&lab, "overlay"), "ok");
}
