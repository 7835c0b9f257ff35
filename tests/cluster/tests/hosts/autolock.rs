//! Autolock: no file on a manager contains user data in plaintext, and a restarted manager waits to
//! be unlocked. One lab covers the life cycle of a key: it is created, used, mistyped, rotated
//! while a manager is down, handed over in an upgrade, and lost.

use std::path::Path;
use std::process::{Command, Stdio};

use cluster_lab::{CommandOutput, Lab, binary, containers};

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];
/// The value of a service label. It is in the Raft log, but is not needed to run containers.
const CANARY: &str = "what-no-disk-says";

/// Returns whether a file, or any file in a directory, contains `text`. Returns false for a missing
/// path.
fn contains_text(path: &Path, text: &str) -> bool {
    Command::new("grep").args(["-rqaF", "--", text]).arg(path).stderr(Stdio::null()).status().is_ok_and(|found| found.success())
}

/// Asserts that no manager's disk has the label or a private key in plaintext.
fn assert_no_plaintext(lab: &Lab) {
    for host in MANAGERS {
        let disk = lab.disk(host);
        assert!(disk.join("keyring.json").exists() && disk.join("raft").exists(), "{host} is a manager");
        for part in ["raft", "raft.before", "identity.json", "keyring.json"] {
            for text in [CANARY, "PRIVATE KEY"] {
                assert!(!contains_text(&disk.join(part), text), "{host} has {text} in {part}");
            }
        }
        assert!(!contains_text(&disk, CANARY), "{host} has the label somewhere");
        assert!(contains_text(&disk, "BEGIN CERTIFICATE"), "the search finds plaintext that exists");
    }
}

fn unlock(lab: &Lab, host: &str, key: &str) -> CommandOutput {
    lab.shell(host, &format!("echo {key} | {} unlock", binary().display()))
}

/// Waits until a manager's disk is locked with `key`.
fn until_locked_with(lab: &Lab, host: &str, key: &str) {
    let checksum = key.rsplit('-').next().unwrap_or_default();
    lab.until(&format!("{host} is locked with the key -{checksum}"), || {
        contains_text(&lab.disk(host).join("keyring.json"), checksum).then_some(())
    });
}

fn until_reachable(lab: &Lab, host: &str) {
    lab.until(&format!("{host} is reachable"), || {
        let nodes = lab.list("m1", &["node", "ls"]);
        nodes
            .iter()
            .any(|node| node["Hostname"] == host && node["Status"] == "Ready" && node["ManagerStatus"] != "Unreachable")
            .then_some(())
    });
}

fn restart(lab: &mut Lab, host: &str) {
    lab.kill_daemon(host, "KILL");
    lab.start_locked(host);
}

#[test]
fn a_restarted_manager_stays_locked_until_it_is_unlocked() {
    let mut lab = Lab::boot(&["m1", "m2", "m3"]);
    MANAGERS.iter().for_each(|host| lab.start(host));
    let made = lab.run_ok("m1", &["init", "--name", "lab", "--autolock"]);
    let first = made.err.split_whitespace().find(|word| word.starts_with("CU1-")).expect("a key").to_owned();
    lab.join("m1", "manager", &["m2", "m3"]);
    MANAGERS.iter().for_each(|host| lab.import(host));
    let label = format!("canary={CANARY}");
    lab.run_ok("m1", &["service", "create", "--name", "web", "--mode", "global", "--label", &label, "web"]);
    MANAGERS.iter().for_each(|host| until_locked_with(&lab, host, &first));
    assert_no_plaintext(&lab);
    assert!(lab.run_ok("m1", &["status"]).out.contains("autolock"));
    assert_eq!(lab.run_ok("m1", &["unlock-key", "-q"]).out.trim(), first);

    killed_and_unlocked(&mut lab, &first);
    let second = rotated_while_one_is_away(&mut lab, &first);
    key_survives_an_upgrade(&lab);
    demoted(&lab);
    let third = turned_off_and_on(&mut lab, &second);
    leaves_without_the_key(&mut lab, &third);
}

fn killed_and_unlocked(lab: &mut Lab, key: &str) {
    // A locked node sends no heartbeats, and on a busy machine the commands below can outlast the default.
    lab.run_ok("m1", &["update", "--node-timeout", "2m"]);
    let before = containers(lab, "m1", "web");
    assert_eq!(before.len(), 3);
    restart(lab, "m2");
    for words in [&["node", "ls"][..], &["service", "ls"], &["image", "ls"], &["status"]] {
        let answer = lab.try_run("m2", words);
        assert!(answer.code != 0 && answer.err.contains("is locked") && answer.err.contains("fix:   cluster unlock"), "{answer:?}");
    }
    let other = lab.disk("m2").display().to_string();
    assert_ne!(lab.try_run("m2", &["-H", &lab.address("m1"), "--identity", &other, "node", "ls"]).code, 0, "its identity is encrypted too");
    let mistyped = unlock(lab, "m2", &key.replacen(|letter: char| letter.is_ascii_digit(), "x", 3));
    assert!(mistyped.code != 0 && mistyped.err.contains("not an unlock key"), "{mistyped:?}");
    assert_eq!(unlock(lab, "m2", key).code, 0, "{}", lab.logs());
    lab.run_ok("m2", &["node", "ls"]);
    let again = unlock(lab, "m2", key);
    assert!(again.code != 0 && again.err.contains("not locked"), "{again:?}");
    until_reachable(lab, "m2");
    assert_eq!(containers(lab, "m1", "web"), before, "the containers kept running");
    assert!(!contains_text(&lab.directory().join("m2.log"), key), "the key is in no log");
}

/// A manager that missed a rotation unlocks with the old key, and requires the new key from then
/// on.
fn rotated_while_one_is_away(lab: &mut Lab, old: &str) -> String {
    lab.kill_daemon("m3", "KILL");
    let new = lab.run_ok("m1", &["unlock-key", "--rotate", "-q"]).out.trim().to_owned();
    assert_ne!(new, old);
    ["m1", "m2"].iter().for_each(|host| until_locked_with(lab, host, &new));
    lab.start_locked("m3");
    let early = unlock(lab, "m3", &new);
    assert!(early.code != 0 && early.err.contains("locked with another key"), "{early:?}");
    assert_eq!(unlock(lab, "m3", old).code, 0);
    until_locked_with(lab, "m3", &new);
    restart(lab, "m3");
    assert_ne!(unlock(lab, "m3", old).code, 0);
    assert_eq!(unlock(lab, "m3", &new).code, 0);
    until_reachable(lab, "m3");
    new
}

/// A daemon that upgrades in place does not have to be unlocked.
fn key_survives_an_upgrade(lab: &Lab) {
    let lives = || std::fs::read_to_string(lab.directory().join("m2.log")).unwrap_or_default().matches("the daemon is ready").count();
    let before = lives();
    lab.shell("m2", "kill -USR2 $(cat /run/daemon.pid)");
    lab.until("it runs again", || (lives() > before).then_some(()));
    lab.run_ok("m2", &["node", "ls"]);
    until_reachable(lab, "m2");
}

/// A demoted manager keeps no encrypted data.
fn demoted(lab: &Lab) {
    lab.until("the demotion is accepted", || (lab.try_run("m1", &["node", "demote", "m2"]).code == 0).then_some(()));
    let disk = lab.disk("m2");
    lab.until("its keys and its log are gone", || (!disk.join("keyring.json").exists() && !disk.join("raft").exists()).then_some(()));
    assert!(contains_text(&disk.join("identity.json"), "PRIVATE KEY"), "it starts without a key");
    lab.until("the promotion is accepted", || (lab.try_run("m1", &["node", "promote", "m2"]).code == 0).then_some(()));
    lab.until("it is a Raft member", || disk.join("keyring.json").exists().then_some(()));
    until_reachable(lab, "m2");
}

fn turned_off_and_on(lab: &mut Lab, old: &str) -> String {
    lab.run_ok("m1", &["update", "--autolock=false"]);
    for host in MANAGERS {
        lab.until("its keys are not locked", || (!contains_text(&lab.disk(host).join("keyring.json"), "locked_with")).then_some(()));
    }
    assert!(lab.run_ok("m1", &["status"]).out.contains("key on disk"));
    assert_ne!(lab.try_run("m1", &["unlock-key"]).code, 0);
    lab.kill_daemon("m3", "KILL");
    lab.start("m3");
    until_reachable(lab, "m3");
    let new = lab.run_ok("m1", &["update", "--autolock"]).out.trim().to_owned();
    assert!(new.starts_with("CU1-") && new != old);
    MANAGERS.iter().for_each(|host| until_locked_with(lab, host, &new));
    new
}

/// A manager whose key is lost can leave without notifying the cluster, and then join again.
fn leaves_without_the_key(lab: &mut Lab, key: &str) {
    until_locked_with(lab, "m3", key);
    restart(lab, "m3");
    assert_ne!(lab.try_run("m3", &["leave"]).code, 0);
    lab.run_ok("m3", &["leave", "--force"]);
    assert!(lab.run_ok("m3", &["status"]).out.contains("none; create one"));
    assert!(!lab.disk("m3").join("keyring.json").exists() && !lab.disk("m3").join("raft").exists());
    lab.run_ok("m1", &["node", "rm", "--force", "m3"]);
    lab.join("m1", "manager", &["m3"]);
    until_locked_with(lab, "m3", key);
}
