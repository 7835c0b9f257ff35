//! No volume is restored automatically while its host is known to be alive.

use cluster_lab::Lab;
use cluster_lab::bucket::{LOCATION, S3};

use super::{MANUAL, create_db, exec, run, until_identified, until_reported, volumes};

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
