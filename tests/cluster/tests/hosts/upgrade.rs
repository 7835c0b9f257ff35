//! Upgrades five hosts while clients use their services. An upgrade to a broken binary stops at the
//! first host.

use std::path::PathBuf;

use cluster_lab::{Lab, binary, containers, traffic};

const HOSTS: [&str; 5] = ["m1", "m2", "m3", "w1", "w2"];

/// Returns an equivalent binary with a different digest. Bytes appended to an ELF file do not
/// change its behavior.
fn another_build(lab: &Lab) -> PathBuf {
    derive_build(lab, "another", "{ cat; echo next; }")
}

/// Returns a binary that prints its version, but uses a socket path that cannot exist.
fn broken_build(lab: &Lab) -> PathBuf {
    let build = derive_build(lab, "broken", "LC_ALL=C sed 's|/run/cluster/api.sock|/proc/nowhere/ap.sock|g'");
    assert_eq!(lab.shell("admin", &format!("grep -qF /proc/nowhere/ap.sock {}", build.display())).code, 0);
    build
}

/// Passes the binary through a shell command. Its symbols are left out, because they would double
/// the time of each transfer.
fn derive_build(lab: &Lab, name: &str, filter: &str) -> PathBuf {
    let build = lab.directory().join(name);
    let (from, to) = (binary().display().to_string(), build.display());
    let made = lab.shell("admin", &format!("strip -o {to}.stripped {from} && {filter} <{to}.stripped >{to} && rm {to}.stripped"));
    assert_eq!(made.code, 0, "{made:?}");
    build
}

/// Returns the process ID and the binary's checksum for each daemon.
fn daemons(lab: &Lab) -> Vec<(String, String)> {
    let look = |host: &&str| {
        let process = lab.shell(host, "pgrep -xf '.*cluster daemon'").out.trim().to_owned();
        let digest = lab.shell(host, &format!("cksum </proc/{process}/exe")).out;
        (process, digest)
    };
    HOSTS.iter().map(look).collect()
}

#[test]
fn five_hosts_are_upgraded_and_no_client_notices() {
    let lab = Lab::bare(&HOSTS);
    let at = |hosts: &[&str]| hosts.iter().map(|host| format!("root@{}", lab.ip(host))).collect::<Vec<_>>().join(" ");
    assert_eq!(lab.run_with_ssh("admin", &format!("init {}", at(&["m1"]))).code, 0);
    let cluster = |words: &str| lab.run_with_ssh("admin", &format!("-H ssh://{} {words}", at(&["m1"])));
    for (flag, hosts) in [("--manager", ["m2", "m3"]), ("", ["w1", "w2"])] {
        let added = cluster(&format!("node add {flag} {}", at(&hosts)));
        assert_eq!(added.code, 0, "{added:?}");
    }
    lab.import_echo(&HOSTS);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--replicas", "10", "--publish", "8080:80", "--route", "http://*", "echo"]);
    let (before, old) = (containers(&lab, "m1", "web"), daemons(&lab));
    let clients = ["m1", "w1"].map(|host| traffic::begin(&lab, "admin", &format!("{}:8080", lab.ip(host)), "new", "50"));
    let routed = traffic::begin_at_rate(&lab, "admin", &format!("{}:80", lab.ip("w1")), "new", 20);
    let routers = lab.routers("w1");

    let refused = cluster(&format!("upgrade {}", broken_build(&lab).display()));
    assert!(
        refused.code == 1 && refused.err.contains("w1: ") && refused.err.contains("0 of 5 nodes were upgraded"),
        "{refused:?}\n{}",
        lab.logs()
    );
    assert_eq!(
        daemons(&lab).iter().map(|(_, digest)| digest).collect::<Vec<_>>(),
        old.iter().map(|(_, digest)| digest).collect::<Vec<_>>()
    );

    let old = daemons(&lab);
    let upgraded = cluster(&format!("upgrade {}", another_build(&lab).display()));
    assert_eq!(upgraded.code, 0, "{upgraded:?}\n{}", lab.logs());
    for ((process, digest), (old_process, old_digest)) in daemons(&lab).iter().zip(&old) {
        assert!(process == old_process && digest != old_digest, "the same process runs the new binary: {upgraded:?}");
    }
    assert_eq!(containers(&lab, "m1", "web"), before, "no container was touched");
    lab.until("the new version's router is running", || matches!(&lab.routers("w1")[..], [one] if !routers.contains(one)).then_some(()));
    for client in clients.into_iter().chain([routed]) {
        let answers = traffic::finish_load(client);
        assert_eq!(answers["failed"], 0, "{answers}\n{}", lab.logs());
    }
}
