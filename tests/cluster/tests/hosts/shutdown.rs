//! A host that shuts down removes its tasks from load balancing, and then stops each container with
//! its configured signal.

use std::fs;
use std::path::PathBuf;

use cluster_lab::Lab;

/// Serves until SIGINT. It then records the signal and which replicas still receive traffic, and
/// exits with 0 after a second.
const PICKY: &str = r#"trap 'echo TERM >>/notes/$(hostname)' TERM
trap 'echo INT >>/notes/$(hostname); for n in 1 2 3 4; do wget -qO- http://picky/cgi-bin/index.cgi; done >/notes/peers; sleep 1; echo done >>/notes/$(hostname); exit 0' INT
httpd -p 80 -h /www; while :; do sleep 0.1; done"#;

/// Installs a fake `systemctl` that reports a shutdown when the daemon queries it.
fn begin_shutdown(lab: &Lab, host: &str) {
    let stopping = "mount -t tmpfs tmpfs /usr/local/sbin && cd /usr/local/sbin && printf '#!/bin/sh\\necho stopping\\n' >systemctl && chmod +x systemctl";
    assert_eq!(lab.shell(host, stopping).code, 0);
}

/// Creates the service `db` on a host, and returns the file in which it records its stop signal.
fn create_database(lab: &Lab, host: &str) -> PathBuf {
    let (notes, constraint) = (lab.directory().join("notes"), format!("node.hostname=={host}"));
    assert!(fs::create_dir(&notes).is_ok());
    let mount = format!("type=bind,source={},target=/notes", notes.display());
    let script = "trap 'echo INT >>/notes/signals; exit 0' INT; touch /notes/signals; while :; do sleep 0.1; done";
    let options = ["--name", "db", "--stop-signal", "SIGINT", "--mount", &mount, "--constraint", &constraint];
    lab.run_ok("m1", &[&["service", "create"][..], &options, &["web", "sh", "-c", script]].concat());
    lab.until("the signal handler is installed", || Some(notes.join("signals")).filter(|signals| signals.exists()))
}

#[test]
fn host_shutdown_drains_tasks_signals_them_once_and_they_restart_after_boot() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    let notes = lab.directory().join("notes");
    fs::create_dir(&notes).unwrap();
    let mount = format!("type=bind,source={},target=/notes", notes.display());
    let stop = ["--stop-signal", "SIGINT", "--stop-grace-period", "60s", "--hostname", "on-{{.Node.Hostname}}", "--mount", &mount];
    lab.run_ok("m1", &[&["service", "create", "--name", "picky", "--mode", "global"][..], &stop, &["web", "sh", "-c", PICKY]].concat());
    // It exits with 0 at its stop signal, which must not count as having finished.
    let once =
        ["--restart-condition", "on-failure", "--restart-delay", "100ms", "--on-node-lost", "keep", "--constraint", "node.hostname==w1"];
    lab.run_ok("m1", &[&["service", "create", "--name", "db"][..], &once, &["web"]].concat());

    begin_shutdown(&lab, "w1");
    lab.kill_daemon("w1", "TERM");
    assert_eq!(fs::read_to_string(notes.join("on-w1")).unwrap(), "INT\ndone\n", "{}", lab.logs());
    let peers = fs::read_to_string(notes.join("peers")).unwrap();
    assert_eq!((peers.matches("on-m1").count(), peers.matches("on-w1").count()), (4, 0), "{peers}");

    lab.power_off("w1");
    lab.power_on("w1");
    lab.until("the exit is explained", || {
        lab.run_ok("m1", &["service", "ps", "--no-trunc", "db"]).out.contains("the host shut down").then_some(())
    });
    lab.until_running("m1", "db", 1);
    lab.until_running("m1", "picky", 2);
}

#[test]
fn the_shutdown_unit_stops_containers_only_while_the_host_shuts_down() {
    let mut lab = Lab::cluster(&["m1"], &[]);
    let signals = create_database(&lab, "m1");
    lab.kill_daemon("m1", "KILL");

    lab.run_ok("m1", &["stop-containers", "/var/lib/cluster"]);
    assert_eq!(fs::read_to_string(&signals).unwrap(), "");
    begin_shutdown(&lab, "m1");
    lab.run_ok("m1", &["stop-containers", "/var/lib/cluster"]);
    assert_eq!(fs::read_to_string(&signals).unwrap(), "INT\n");

    lab.power_off("m1");
    lab.power_on("m1");
    lab.until("the exit is explained", || {
        lab.try_run("m1", &["service", "ps", "--no-trunc", "db"]).out.contains("the host shut down").then_some(())
    });
}

#[test]
fn a_host_with_a_full_disk_checks_its_network_and_shuts_down_gracefully() {
    let mut lab = Lab::boot(&["m1", "w1"]);
    assert_eq!(lab.shell("w1", "mount -t tmpfs -o size=64m tmpfs /var/lib/cluster").code, 0);
    ["m1", "w1"].into_iter().for_each(|host| lab.start(host));
    lab.form(&["m1"], &["w1"]);
    lab.import("m1");
    let signals = create_database(&lab, "w1");
    lab.shell("w1", "dd if=/dev/zero of=/var/lib/cluster/ballast bs=4k; iptables -P FORWARD DROP");
    lab.until("the firewall is repaired", || lab.shell("w1", "iptables -S FORWARD").out.contains("CLUSTER-").then_some(()));
    lab.until("the checks pass", || (lab.try_run("m1", &["doctor", "w1"]).code == 0).then_some(()));
    begin_shutdown(&lab, "w1");
    lab.kill_daemon("w1", "TERM");
    assert_eq!(fs::read_to_string(signals).unwrap(), "INT\n", "{}", lab.logs());
}
