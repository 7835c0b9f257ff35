//! The cluster's defenses against a hostile container, image or network neighbor, unauthenticated
//! clients on a manager's port, and an unresponsive registry. Stale identities are covered in
//! `roles.rs`, and expired certificates in `faults.rs`.

use cluster_lab::{Lab, serving};

/// Returns the number of packets that a rule of [`add_counters`] has counted.
fn packet_count(lab: &Lab, host: &str, comment: &str) -> u64 {
    let rules = lab.shell(host, "nft list table ip spy").out;
    let rule = rules.lines().find(|line| line.contains(comment)).unwrap_or_else(|| panic!("no rule {comment} on {host}: {rules}"));
    let packets = rule.split("packets ").nth(1).and_then(|rest| rest.split(' ').next());
    packets.and_then(|count| count.parse().ok()).unwrap_or_else(|| panic!("{rule}"))
}

/// Adds nftables rules that count packets at `hook`.
fn add_counters(lab: &Lab, host: &str, hook: &str, rules: &[&str]) {
    let (chain, rules) = (hook.replace([' ', '-'], "_"), rules.join("; "));
    let rules = format!("table ip spy {{ chain {chain} {{ type filter hook {hook}; {rules}; }}; }}");
    let made = lab.shell(host, &format!("echo '{rules}' | nft -f -"));
    assert_eq!(made.code, 0, "{}", made.err);
}

#[test]
fn untrusted_input_is_contained() {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1", "w2"], &["x1", "late"]);
    a_container_cannot_send_overlay_packets_and_has_no_ipv6(&lab);
    a_host_does_not_forward_to_its_other_networks(&lab);
    a_host_process_can_rebind_its_port_after_a_restart(&lab);
    an_image_cannot_write_to_host_directories_or_fill_the_disk(&lab);
    an_unresponsive_registry_does_not_block_other_pulls(&lab);
    unschedulable_replicas_do_not_block_other_services(&lab);
    idle_unauthenticated_connections_do_not_block_a_join(&mut lab);
}

/// A TFTP request stands in for any datagram that a container can send. It starts with 0x0001.
fn a_container_cannot_send_overlay_packets_and_has_no_ipv6(lab: &Lab) {
    let seen = ["udp dport 4789 @th,64,16 1 counter comment \"overlay\"", "udp dport 4790 @th,64,16 1 counter comment \"other\""];
    add_counters(lab, "w2", "prerouting priority -300", &seen);
    let to = lab.ip("w2");
    let send = |port| format!("timeout 1 tftp -g -r x -l /tmp/x {to} {port}");
    let script = format!("{}; {}; ! ip address | grep inet6 | grep -v '::1/128'", send(4789), send(4790));
    let on = ["--constraint", "node.hostname==w1", "--mode", "replicated-job", "--entrypoint", "/bin/sh"];
    lab.run_ok("m1", &[&["service", "create", "--name", "forger"][..], &on, &["web", "-c", &script]].concat());
    assert!(packet_count(lab, "w2", "other") > 0, "a container may send to other ports");
    assert_eq!(packet_count(lab, "w2", "overlay"), 0);
}

fn a_host_does_not_forward_to_its_other_networks(lab: &Lab) {
    lab.shell("w1", "ip link add back0 type bridge && ip address add 198.51.100.1/24 dev back0 && ip link set back0 up");
    add_counters(lab, "w1", "prerouting priority -300", &["ip daddr 198.51.100.9 counter comment \"asked\""]);
    add_counters(lab, "w1", "postrouting priority 300", &["oifname back0 ip daddr 198.51.100.9 counter comment \"passed\""]);
    lab.shell("x1", &format!("ip route add 198.51.100.0/24 via {}; busybox ping -c 1 -W 1 198.51.100.9", lab.ip("w1")));
    assert!(packet_count(lab, "w1", "asked") > 0);
    assert_eq!(packet_count(lab, "w1", "passed"), 0);
}

fn a_host_process_can_rebind_its_port_after_a_restart(lab: &Lab) {
    let start = "busybox httpd -p 8088 -h /run";
    assert_eq!(lab.shell("w2", start).code, 0);
    lab.run_ok("m1", &["service", "create", "--name", "guest", "--publish", "8088:80", "web"]);
    let again = lab.shell("w2", &format!("pkill -x busybox; sleep 2; {start}"));
    assert_eq!(again.code, 0, "{}", again.err);
}

fn an_image_cannot_write_to_host_directories_or_fill_the_disk(lab: &Lab) {
    let tools = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/images/archive.bash");
    let make = |name: &str, what: &str| {
        let archive = lab.disk("w1").with_file_name(name).display().to_string();
        let script = format!(". {tools}; busybox_into $root/image; cd $root/image; {what}; pack $root/image {name}:latest {{}} {archive}");
        let made = lab.shell("w1", &format!("bash -c '{script}'"));
        assert_eq!(made.code, 0, "{}", made.err);
        archive
    };
    let linked = make("linked", "mkdir -p run/host; rmdir dev; ln -s /run/host dev");
    lab.shell("w1", "mkdir /run/host");
    lab.run_ok("w1", &["image", "import", &linked]);
    lab.run_ok("m1", &["service", "create", "-d", "--name", "linked", "--constraint", "node.hostname==w1", "linked", "/bin/sleep", "9"]);
    lab.until("it is refused", || {
        lab.list("m1", &["service", "ps", "linked"]).iter().any(|task| task["Error"].to_string().contains("dev")).then_some(())
    });
    lab.run_ok("m1", &["service", "rm", "linked"]);
    assert_eq!(lab.shell("w1", "ls -A /run/host").out, "");

    let sparse = make("sparse", "truncate -s 1T big; tar() { command tar --sparse \"$@\"; }");
    let refused = lab.try_run("w1", &["image", "import", &sparse]);
    assert!(refused.code != 0 && refused.err.contains("exceeds the layer size limit"), "{}{}", refused.out, refused.err);
}

fn an_unresponsive_registry_does_not_block_other_pulls(lab: &Lab) {
    lab.shell("x1", "busybox nc -ll -p 5000 -e sleep 1000 >/dev/null 2>&1 &");
    let image = format!("{}:5000/slow:1", lab.ip("x1"));
    let on = ["--constraint", "node.hostname==w1"];
    lab.run_ok(
        "m1",
        &[&["service", "create", "-d", "--no-resolve-image", "--name", "slow", "--replicas", "20"][..], &on, &[&image]].concat(),
    );
    let pulling =
        || lab.list("m1", &["service", "ps", "slow"]).iter().filter(|task| task["CurrentState"].to_string().contains("Prepar")).count();
    lab.until("all tasks are waiting for the registry", || (pulling() == 20).then_some(()));
    lab.run_ok("m1", &[&["service", "create", "--name", "quick"][..], &on, &["web"]].concat());
    assert_eq!(pulling(), 20, "they still wait");
}

fn unschedulable_replicas_do_not_block_other_services(lab: &Lab) {
    let nowhere = ["--constraint", "node.labels.tier==none"];
    lab.run_ok("m1", &[&["service", "create", "-d", "--name", "huge", "--replicas", "5000"][..], &nowhere, &["web"]].concat());
    lab.run_ok("m1", &["service", "create", "--name", "small", "--constraint", "node.hostname==m1", "web"]);
    let huge = lab.run_ok("m1", &["service", "ls", "--filter", "name=huge"]).out;
    assert!(huge.contains("0/5000"), "{huge}");
}

fn idle_unauthenticated_connections_do_not_block_a_join(lab: &mut Lab) {
    let open =
        format!("ulimit -n 2000; for i in $(seq 1000); do exec {{one}}<>/dev/tcp/{}/4740; done; echo open; sleep 1000", lab.ip("m1"));
    lab.shell("x1", &format!("bash -c '{open}' >/run/strangers 2>&1 &"));
    lab.until("the idle connections are open", || (!lab.shell("x1", "cat /run/strangers").out.is_empty()).then_some(()));
    lab.start("late");
    lab.join("m1", "worker", &["late"]);
    lab.until("the new node is ready", || {
        (lab.list("m1", &["node", "ls"]).iter().filter(|node| node["Status"] == "Ready").count() == 4).then_some(())
    });
    assert!(serving(lab, "m1") > 0);
}
