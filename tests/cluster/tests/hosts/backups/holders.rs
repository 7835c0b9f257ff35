//! The backups of a `hosts` target outlive the hosts that stored them first.

use cluster_lab::Lab;

use super::{MANUAL, assert_fails, create_db, exec, run, try_run};

/// Returns a cluster whose volume on `m1` has a backup on `w1` and `w2`. The hosts `w3` and `w4` have yet to join.
fn with_backup() -> Lab {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1", "w2"], &["w3", "w4"]);
    create_db(&lab, "m1", &[], "");
    exec(&lab, "m1", "db", "echo first >/data/note; head -c 3000000 /dev/urandom >/data/large");
    run(&lab, &format!("backup-target create peers hosts --passphrase-file {} {MANUAL}", lab.passphrase_file()));
    run(&lab, "volume backup data");
    assert_eq!(holders(&lab), ["w1", "w2"]);
    for host in ["w3", "w4"] {
        lab.start(host);
    }
    lab
}

fn holders(lab: &Lab) -> Vec<String> {
    let mut hosts = super::hosts_target::holders(lab, "volumes/data");
    hosts.sort();
    hosts
}

fn stored_note(lab: &Lab) -> String {
    run(lab, "volume restore --file note data").out
}

fn limit_backups(lab: &Lab, host: &str, size: &str) {
    let script = format!(
        "cd /var/lib/cluster; mkdir -p backups; cp -a backups /run/saved; mount -t tmpfs -o size={size} none backups; cp -a /run/saved/. backups"
    );
    assert_eq!(lab.shell(host, &script).code, 0);
}

#[test]
fn replacing_both_holders_keeps_the_backups_of_a_removed_volume() {
    let mut lab = with_backup();
    lab.join("m1", "worker", &["w3", "w4"]);
    run(&lab, "node update --availability drain m1");
    run(&lab, "service rm db");
    lab.until("the volume is removed", || (try_run(&lab, "volume rm --yes data").code == 0).then_some(()));
    let leaving = ["w1", "w2"].map(|host| lab.spawn(host, &["leave"]));
    for (host, command) in ["w1", "w2"].into_iter().zip(leaving) {
        let left = command.wait_with_output().unwrap();
        assert!(left.status.success(), "{left:?}");
        lab.power_off(host);
    }
    assert_eq!(holders(&lab), ["w3", "w4"]);
    assert_eq!(stored_note(&lab), "first\n");
}

#[test]
fn a_drain_and_a_forced_removal_each_lead_to_a_new_copy() {
    let mut lab = with_backup();
    lab.join("m1", "worker", &["w3"]);
    run(&lab, "node drain w1");
    assert!(holders(&lab).contains(&"w3".to_owned()), "the drain waits for the copy");
    lab.join("m1", "worker", &["w4"]);
    run(&lab, "node rm --force w2");
    lab.until("the copy is replaced", || (holders(&lab) == ["w3", "w4"]).then_some(()));
    for host in ["w1", "w2", "w3"] {
        lab.power_off(host);
    }
    lab.until("the last copy is read", || (try_run(&lab, "volume restore --file note data").out == "first\n").then_some(()));
}

#[test]
fn a_holder_that_has_missed_a_backup_gets_it_and_the_last_holder_stays() {
    let mut lab = with_backup();
    lab.power_off("w2");
    exec(&lab, "m1", "db", "echo second >/data/note");
    lab.until("w2 is down", || run(&lab, "node ls").out.to_lowercase().contains("down").then_some(()));
    run(&lab, "volume backup data");
    assert_fails(&lab.try_run("w1", &["leave"]), "no other node can take them");
    lab.power_on("w2");
    lab.until("w1 has left", || (lab.try_run("w1", &["leave"]).code == 0).then_some(()));
    assert_eq!(stored_note(&lab), "second\n");

    assert_fails(&lab.try_run("w2", &["leave"]), "no other node can take them");
    lab.power_off("w2");
    lab.until("the removal is refused", || try_run(&lab, "node rm w2").err.contains("only w2 stores the backups").then_some(()));
}

#[test]
fn a_full_holder_is_replaced_and_a_full_successor_keeps_a_holder_from_leaving() {
    let lab = with_backup();
    lab.join("m1", "worker", &["w3"]);
    limit_backups(&lab, "w1", "8m");
    exec(&lab, "m1", "db", "echo second >/data/note; head -c 20000000 /dev/urandom >/data/large");
    run(&lab, "volume backup data");
    assert_eq!(holders(&lab), ["w2", "w3"]);

    assert_fails(&lab.try_run("w2", &["leave"]), "the disk is nearly full");
    assert_eq!(lab.shell("w1", "ls /var/lib/cluster/backups/*/volumes/data").out, "", "the unfinished copy is deleted");
    assert_eq!(stored_note(&lab), "second\n");
}
