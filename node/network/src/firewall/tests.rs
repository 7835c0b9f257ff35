//! Tests of where the cluster's rules are inserted in listings from real firewalls. The multi-host
//! tests run the real programs.

use super::*;

const UFW: &str = "*filter
:INPUT DROP [0:0]
:FORWARD DROP [3:180]
:OUTPUT ACCEPT [0:0]
:DOCKER-USER - [0:0]
:ufw-before-input - [0:0]
:ufw-not-local - [0:0]
:ufw-user-input - [0:0]
-A INPUT -j ufw-before-input
-A INPUT -j ufw-after-logging-input
-A INPUT -j ufw-reject-input
-A FORWARD -j DOCKER-USER
-A FORWARD -o docker0 -j DOCKER
-A FORWARD -o shop0 -j DOCKER
-A DOCKER-USER -j RETURN
-A ufw-before-input -j ufw-not-local
-A ufw-not-local -m addrtype --dst-type LOCAL -j RETURN
-A ufw-not-local -j DROP
COMMIT
";

fn changes(listing: &str, is_wanted: bool) -> String {
    let table = iptables::parse(listing).unwrap();
    iptables::changes(&table, &Interfaces::new("abc", table.docker_bridges.clone()), is_wanted, false)
}

fn jumps(listing: &str) -> Vec<String> {
    changes(listing, true).lines().filter(|line| line.contains("-j CLUSTER")).map(ToOwned::to_owned).collect()
}

#[test]
fn our_rules_follow_the_specific_rules_and_precede_the_default_verdict() {
    assert_eq!(jumps(UFW), ["-I INPUT 2 -j CLUSTER-abc-INPUT", "-A FORWARD -j CLUSTER-abc-FORWARD"]);
    let rejecting = "*filter\n:FORWARD ACCEPT [0:0]\n:end - [0:0]\n\
                     -A FORWARD -d 169.254.169.254/32 -m comment --comment \"a \\\" -j LOG\" -j DROP\n\
                     -A FORWARD -m limit --limit 3/min -j LOG\n-A FORWARD -m comment --comment \"the rest\" -j end\n\
                     -A end -j REJECT --reject-with icmp-host-prohibited\n";
    assert_eq!(jumps(rejecting), ["-I FORWARD 2 -j CLUSTER-abc-FORWARD"]);
}

#[test]
fn a_firewall_that_accepts_by_default_is_left_alone() {
    let open = "*filter\n:INPUT ACCEPT [0:0]\n:loop - [0:0]\n-A INPUT -s 192.0.2.1/32 -j DROP\n-A INPUT -j loop\n-A loop -j loop\n";
    assert_eq!(changes(open, true), "");
    assert_eq!(changes(UFW, false), "");
    assert_eq!(iptables::parse("# Table `filter' is incompatible, use 'nft' tool.\n"), None);
}

#[test]
fn docker_bridges_are_closed_before_outbound_traffic_is_allowed() {
    let end = "-A CLUSTER-abc-FORWARD -i cluabc+ -o docker+ -j DROP\n-A CLUSTER-abc-FORWARD -i cluabc+ -o shop0 -j DROP\n\
               -A CLUSTER-abc-FORWARD -i cluabc+ -j ACCEPT\n";
    assert!(changes(UFW, true).contains(end), "{}", changes(UFW, true));
}

#[test]
fn port_commands_use_the_program_that_manages_the_firewall() {
    let commands = |listing: &str| {
        let iptables = vec![(Backend::Legacy, iptables::parse(listing).unwrap())];
        let found =
            Snapshot { iptables, nftables: Vec::new(), firewalld: None, ip6tables: Vec::new() }.port_commands(&[(4789, Protocol::Udp)]);
        found.into_iter().flat_map(|found| found.commands).collect::<Vec<_>>()
    };
    assert_eq!(commands(UFW), ["ufw allow 4789/udp"]);
    assert_eq!(commands("*filter\n:INPUT DROP [0:0]\n"), ["iptables-legacy -I INPUT -p udp --dport 4789 -j ACCEPT"]);
    assert!(commands(&UFW.replace(":INPUT DROP", ":INPUT ACCEPT")).is_empty());
}

#[test]
fn only_a_rule_for_incoming_tcp_connections_opens_a_port() {
    let open = |table: &Table| Vec::from_iter([22, 53, 80, 81, 443, 8080, 9000].into_iter().filter(|port| table.may_open(*port)));
    let rules = ":DOCKER - [0:0]\n:ufw-user-forward - [0:0]\n-A DOCKER -p tcp -m tcp --dport 80 -j ACCEPT\n\
                 -A ufw-user-forward -p tcp -m tcp --dport 80 -j ACCEPT\n-A FORWARD -p tcp -m tcp --dport 80 -j ACCEPT\n\
                 -A ufw-user-input -p tcp -m tcp --dport 81 -j DROP\n-A ufw-user-input -p udp -m udp --dport 53 -j ACCEPT\n\
                 -A ufw-user-input -p tcp -m tcp --dport 22 -j ufw-user-limit-accept\n\
                 -A INPUT -p tcp -m multiport --dports 443,8000:8999 -j ACCEPT\n";
    assert_eq!(open(&iptables::parse(&UFW.replace("COMMIT\n", rules)).unwrap()), [22, 443, 8080]);

    let table = |rules: &[(&str, serde_json::Value, &str)]| {
        let chain =
            serde_json::json!({ "chain": { "family": "inet", "table": "filter", "name": "in", "type": "filter", "hook": "input" } });
        let rules = rules.iter().map(|(protocol, ports, verdict)| {
            let matched = serde_json::json!({ "left": { "payload": { "protocol": protocol, "field": "dport" } }, "right": ports });
            serde_json::json!({ "rule": { "chain": "in", "handle": 1, "expr": [{ "match": matched }, { *verdict: null }] } })
        });
        let listing = serde_json::json!({ "nftables": Vec::from_iter(rules.chain([chain])) }).to_string();
        nftables::ForeignTable::parse("inet filter".to_owned(), &listing, false).unwrap().table
    };
    let set = serde_json::json!({ "set": [443, { "range": [8000, 8999] }] });
    let rules = [("tcp", 22.into(), "accept"), ("udp", 53.into(), "accept"), ("tcp", 81.into(), "drop"), ("tcp", set, "accept")];
    assert_eq!(open(&table(&rules)), [22, 443, 8080]);
    assert!(table(&[("tcp", "@web".into(), "accept")]).may_open(80));
}
