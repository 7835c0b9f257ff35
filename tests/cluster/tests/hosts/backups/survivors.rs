//! No volume is restored automatically while its host is known to be alive.

use cluster_lab::Lab;
use cluster_lab::bucket::{LOCATION, S3};

use super::{MANUAL, assert_fails, create_db, exec, run, until_identified, until_reported, volumes};

#[test]
fn a_locked_manager_keeps_its_volumes_until_its_host_is_gone() {
    let mut lab = Lab::cluster(&["m1", "m2", "m3"], &[]);
    run(&lab, "update --autolock=true");
    create_db(&lab, "m3", &["--on-node-lost", "restore=1s"], "");
    lab.create_hosts_target("m1", MANUAL);
    exec(&lab, "m1", "db", "echo saved >/data/rows");
    until_identified(&lab, "data");
    run(&lab, "volume backup data");

    lab.kill_daemon("m3", "KILL");
    lab.start_locked("m3");
    until_reported(&lab, "m3 is up, and may only be locked");
    assert_eq!(volumes(&lab, "m1"), [("data".to_owned(), "m3".to_owned())]);
    lab.power_off("m3");
    lab.until("the volume is restored", || (volumes(&lab, "m1").len() == 2).then_some(()));
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "saved\n");
}

#[test]
fn an_automatic_restore_waits_for_a_reachable_daemon_to_reconnect() {
    let lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1"], &[S3]);
    lab.start_s3("garage");
    create_db(&lab, "w1", &["--on-node-lost", "restore=1s"], "");
    lab.create_bucket_target("m1", MANUAL);
    exec(&lab, "m1", "db", "echo saved >/data/rows");
    until_identified(&lab, "data");
    run(&lab, "volume backup data");
    exec(&lab, "m1", "db", "echo unsaved >/data/rows");

    // The leader loses its network. When that is back, the worker is slower to reconnect than the download is.
    lab.unplug("m1");
    let shell = |script: &str| assert_eq!(lab.shell("w1", script).code, 0, "{script}");
    shell("nft 'add table ip cut; add chain ip cut out { type filter hook output priority 0; }; add rule ip cut out tcp dport 4740 drop'");
    let scratch = || lab.shell("m1", "cat /var/lib/cluster/volumes/restore-*/data/rows").out;
    lab.until("the worker is down", || lab.try_run("m1", &["status"]).out.contains("w1 is down").then_some(()));
    lab.plug("m1");
    lab.until("the backup is downloaded", || (scratch() == "saved\n").then_some(()));
    shell("sleep 3; nft delete table ip cut");
    super::until_tidy(&lab, "m1", &["m1"]);
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "unsaved\n");
}

#[test]
fn a_recovery_waits_for_a_worker_that_is_still_running() {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1"], &[S3, "n1"]);
    lab.start("n1");
    lab.start_s3("garage");
    lab.create_bucket_target("m1", MANUAL);
    create_db(&lab, "w1", &[], "");
    until_identified(&lab, "data");
    run(&lab, "volume backup data");
    exec(&lab, "m1", "db", "echo unsaved >/data/rows");

    lab.power_off("m1");
    let recovered = lab.with_credentials("n1", &format!("cluster recover --yes --from {LOCATION} --passphrase-file $RESTIC_PASSWORD_FILE"));
    assert_eq!(recovered.code, 0, "{recovered:?}");
    let status = || lab.try_run("n1", &["status"]).out;
    lab.until("the old manager is down", || status().contains("node m1 is down").then_some(()));
    lab.until("the worker is down", || status().contains("w1, which is down").then_some(()));
    lab.until("status names the worker", || status().contains("w1 is still running").then_some(()));
    lab.join("n1", "worker", &["w1"]);
    assert_eq!(exec(&lab, "n1", "db", "cat /data/rows"), "unsaved\n");
    assert_eq!(volumes(&lab, "n1"), [("data".to_owned(), "w1".to_owned())]);
}

#[test]
fn a_worker_that_is_newer_than_the_recovered_state_is_told_to_join_anew() {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &[], &[S3, "w1", "n1"]);
    ["w1", "n1"].into_iter().for_each(|host| lab.start(host));
    lab.start_s3("garage");
    lab.create_bucket_target("m1", MANUAL);
    lab.run_ok("m1", &["volume", "create", "--node", "m1", "first"]);
    run(&lab, "volume backup first");
    lab.unplug(S3);
    lab.join("m1", "worker", &["w1"]);
    create_db(&lab, "w1", &[], "");
    exec(&lab, "m1", "db", "echo unsaved >/data/rows");

    lab.power_off("m1");
    lab.plug(S3);
    let recovered = lab.with_credentials("n1", &format!("cluster recover --yes --from {LOCATION} --passphrase-file $RESTIC_PASSWORD_FILE"));
    assert_eq!(recovered.code, 0, "{recovered:?}");
    let token = lab.run_ok("n1", &["join-token", "worker", "--quiet"]).out;
    assert_fails(&lab.try_run("w1", &["join", "--token", token.trim(), &lab.address("n1").to_string()]), "cluster leave --force");
    lab.run_ok("w1", &["leave", "--force"]);
    lab.join("n1", "worker", &["w1"]);
    lab.until("the data is found", || lab.try_run("n1", &["status"]).out.contains("w1 has the data of a volume data").then_some(()));
}

#[test]
fn a_recovery_restores_nothing_after_a_worker_that_is_newer_than_its_state_has_called() {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &[], &[S3, "w1"]);
    lab.start("w1");
    lab.start_s3("garage");
    create_db(&lab, "m1", &[], "");
    lab.create_bucket_target("m1", MANUAL);
    run(&lab, "volume backup data");
    lab.unplug(S3);
    lab.join("m1", "worker", &["w1"]);
    run(&lab, "volume move --to w1 data");
    exec(&lab, "m1", "db", "echo unsaved >/data/rows");

    lab.power_off("m1");
    lab.replace_disk("m1");
    lab.power_on("m1");
    lab.plug(S3);
    let recovered = lab.with_credentials("m1", &format!("cluster recover --yes --from {LOCATION} --passphrase-file $RESTIC_PASSWORD_FILE"));
    assert_eq!(recovered.code, 0, "{recovered:?}");
    until_reported(&lab, "let each surviving host");
    until_reported(&lab, "if none has the data");
    lab.run_ok("w1", &["leave", "--force"]);
    lab.join("m1", "worker", &["w1"]);
    let advice = super::until_reported(&lab, "to use the data that was found on w1");
    let source = advice.split_once("--from ").unwrap().1.split(' ').next().unwrap();
    lab.until("the data is used", || {
        (lab.try_run("m1", &["volume", "restore", "--yes", "--from", source, "data"]).code == 0).then_some(())
    });
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "unsaved\n");
}
