//! Role changes that come faster than a node can apply them, and the rejection of former managers'
//! identities.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use cluster_lab::{Lab, SeededRng};

/// The number of consecutive promotion and demotion cycles.
const CYCLES: usize = 8;

fn role(lab: &Lab, host: &str) -> String {
    let status = lab.run_ok(host, &["status", "--format", "json"]).json().remove(0);
    status["Role"].as_str().unwrap_or_default().to_owned()
}

/// Waits until both the node and the managers report the requested role.
fn until_settled(lab: &Lab, leader: &str, host: &str, is_manager: bool) {
    lab.until(&format!("{host} is {} manager", if is_manager { "a" } else { "no" }), || {
        let node = lab.list(leader, &["node", "ls"]).into_iter().find(|node| node["Hostname"] == host)?;
        let listed = node["ManagerStatus"].as_str().is_some_and(|status| !status.is_empty());
        let says = role(lab, host) == if is_manager { "manager" } else { "worker" };
        let serves = (lab.try_run(host, &["node", "ls"]).code == 0) == is_manager;
        (listed == is_manager && says && serves).then_some(())
    });
}

#[test]
fn node_roles_converge_after_rapid_promotions_and_demotions() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    let mut chance = SeededRng::with_printed_seed("pauses between changes of roles");
    for cycle in 0..CYCLES {
        for desired in ["promote", "demote"] {
            lab.run_ok("m1", &["node", desired, "w1"]);
            #[expect(clippy::disallowed_methods, reason = "no async runtime here")]
            std::thread::sleep(Duration::from_millis(chance.below(700).try_into().unwrap()));
        }
        if cycle % 4 == 3 {
            until_settled(&lab, "m1", "w1", false);
            lab.run_ok("m1", &["node", "promote", "w1"]);
            until_settled(&lab, "m1", "w1", true);
        }
    }
    lab.run_ok("m1", &["node", "demote", "w1"]);
    until_settled(&lab, "m1", "w1", false);

    // Demote the node right after it joins, and restart its daemon before it learns of the
    // demotion.
    lab.run_ok("w1", &["leave"]);
    lab.join("m1", "manager", &["w1"]);
    lab.run_ok("m1", &["node", "demote", "w1"]);
    lab.kill_daemon("w1", "KILL");
    lab.start("w1");
    until_settled(&lab, "m1", "w1", false);
}

/// Copies a host's disk, as a thief or a backup would.
fn copy(lab: &Lab, host: &str) -> PathBuf {
    let copy = lab.disk(host).with_file_name("copy");
    let copied = Command::new("cp").arg("-a").arg(lab.disk(host)).arg(&copy).status();
    assert!(copied.is_ok_and(|ended| ended.success()), "the disk cannot be copied");
    copy
}

/// Returns whether a client with a copied identity can get the manager join token from a manager.
fn gets_token(lab: &Lab, from: &str, copy: &Path) -> bool {
    let (address, identity) = (lab.address(from), copy.display().to_string());
    lab.try_run("thief", &["-H", &address, "--identity", &identity, "join-token", "manager", "-q"]).code == 0
}

#[test]
fn identities_of_former_managers_are_rejected() {
    let mut lab = Lab::boot(&["m1", "m2", "m3", "w1", "thief"]);
    for host in ["m1", "m2", "m3", "w1"] {
        lab.start(host);
    }
    lab.form(&["m1"], &["w1"]);
    lab.kill_daemon("m1", "TERM");
    let copy = copy(&lab, "m1");
    lab.start("m1");
    lab.join("m1", "manager", &["m2", "m3"]);
    for host in ["m1", "m2", "m3"] {
        until_settled(&lab, "m1", host, true);
        assert!(gets_token(&lab, host, &copy), "the identity still belongs to a manager");
    }

    lab.run_ok("m2", &["node", "demote", "m1"]);
    until_settled(&lab, "m2", "m1", false);
    for host in ["m2", "m3"] {
        assert!(!gets_token(&lab, host, &copy), "{host} accepts a demoted manager");
    }
    lab.run_ok("m2", &["node", "rm", "--force", "m1"]);
    for host in ["m2", "m3"] {
        lab.until(&format!("{host} refuses a removed manager"), || (!gets_token(&lab, host, &copy)).then_some(()));
    }

    // Restore the host's old disk. It now leads a cluster of its own, at the address where w1
    // originally joined.
    lab.kill_daemon("m1", "KILL");
    let (disk, copy) = (lab.disk("m1"), copy.display().to_string());
    let restored = Command::new("sh").arg("-c").arg(format!("rm -rf {0}/* && cp -a {copy}/. {0}", disk.display())).status();
    assert!(restored.unwrap().success());
    for host in ["m2", "m3"] {
        lab.kill_daemon(host, "KILL");
    }
    // Each start raises its Raft term, and agents follow the leader with the highest term.
    for _ in 0..6 {
        lab.start("m1");
        lab.until("the old manager leads alone", || (lab.try_run("m1", &["node", "ls"]).code == 0).then_some(()));
        lab.kill_daemon("m1", "TERM");
    }
    lab.start("m1");
    let old = lab.address("m1");
    let status = lab.until("w1 has contacted the old manager", || {
        let status = lab.run_ok("w1", &["status"]).out;
        (status.contains(&old) && (status.contains("Revoked") || status.contains("session      open"))).then_some(status)
    });
    assert!(status.contains("session      not open"), "w1 follows a removed manager: {status}");
    for host in ["m2", "m3"] {
        lab.start(host);
    }
    lab.until("w1 is back with its managers", || {
        lab.list("m2", &["node", "ls"]).iter().any(|node| node["Hostname"] == "w1" && node["Status"] == "Ready").then_some(())
    });
}
