//! Only one cluster writes to a bucket: the original, until the recovery of another is confirmed.

use cluster_lab::Lab;
use cluster_lab::bucket::{LOCATION, S3};

use super::{MANUAL, assert_fails, backups, create_db, exec, run, try_run};

/// Recovers the cluster from the bucket on a host with an empty disk.
fn recover_manager(lab: &mut Lab, host: &str) {
    lab.power_off(host);
    lab.replace_disk(host);
    lab.power_on(host);
    let recovered = lab.with_credentials(host, &format!("cluster recover --yes --from {LOCATION} --passphrase-file $RESTIC_PASSWORD_FILE"));
    assert_eq!(recovered.code, 0, "{recovered:?}");
}

/// Like [`recover_manager`], and waits for the database.
pub(super) fn recover(lab: &mut Lab, host: &str) {
    recover_manager(lab, host);
    let awaits_volume = || lab.try_run(host, &["recover", "--confirm"]).err.contains("has yet to restore volume data");
    lab.until("the images are back", || awaits_volume().then_some(()));
    lab.until("the volume is back", || lab.try_run(host, &["volume", "ls"]).out.contains("data-replaced-").then_some(()));
}

#[test]
fn a_rehearsal_changes_nothing_and_a_replaced_cluster_stops_writing() {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &[], &[S3, "n1"]);
    lab.start("n1");
    lab.start_s3("garage");
    lab.create_bucket_target("m1", MANUAL);
    create_db(&lab, "m1", &[], "");
    exec(&lab, "m1", "db", "echo original >/data/rows");
    run(&lab, "volume backup data");
    // The two sites cannot reach each other.
    assert_eq!(lab.shell("m1", &format!("ip route add blackhole {}", lab.ip("n1"))).code, 0);

    recover(&mut lab, "n1");
    assert_eq!(exec(&lab, "n1", "db", "cat /data/rows"), "original\n");
    lab.run_ok("n1", &["backup-target", "rm", "offsite"]);
    run(&lab, "volume backup data");

    recover(&mut lab, "n1");
    // The old cluster stores one more backup between the restore and the confirmation.
    exec(&lab, "m1", "db", "echo late >/data/rows");
    run(&lab, "volume backup data");
    assert_eq!(lab.run_ok("n1", &["volume", "restore", "--file", "rows", "data"]).out, "late\n");
    exec(&lab, "m1", "db", "echo last >/data/rows");
    run(&lab, "volume backup data");
    let last =
        backups(&lab, "m1", "data").iter().max_by_key(|it| it["CreatedAt"].to_string()).unwrap()["ID"].as_str().unwrap()[..8].to_owned();
    run(&lab, "volume create --node m1 late");
    run(&lab, "volume backup late");
    lab.run_ok("n1", &["recover", "--confirm"]);
    lab.until("the unknown volume is listed", || (lab.try_run("n1", &["volume", "backups", "late"]).code == 0).then_some(()));
    let advice = format!("cluster volume restore --at {last} data");
    lab.until("the last backup is offered", || lab.try_run("n1", &["status"]).out.contains(&advice).then_some(()));
    lab.run_ok("n1", &["volume", "restore", "--yes", "--at", &last, "data"]);
    assert_eq!(exec(&lab, "n1", "db", "cat /data/rows"), "last\n");
    exec(&lab, "n1", "db", "echo recovered >/data/rows");
    lab.run_ok("n1", &["volume", "backup", "data"]);
    assert_fails(&try_run(&lab, "volume backup data"), "has taken it over");
    assert!(run(&lab, "status").out.contains("has taken it over"));
    assert!(run(&lab, "backup-target update offsite").err.contains("has taken it over"));
    assert_eq!(lab.restic("volumes/data", "dump latest /data/rows"), "recovered\n");
    lab.restic("cluster", "--no-lock check");
}

#[test]
fn an_unconfirmed_recovery_lists_the_backups_that_are_newer_than_its_state() {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1"], &[S3]);
    lab.start_s3("garage");
    lab.create_bucket_target("m1", MANUAL);
    create_db(&lab, "w1", &[], "");
    lab.until("a backup is newer than the state", || (!run(&lab, "volume backup data").out.contains("cluster state")).then_some(()));
    run(&lab, "volume backup data");
    let newest = backups(&lab, "m1", "data").iter().max_by_key(|it| it["CreatedAt"].to_string()).unwrap()["ID"].clone();

    recover_manager(&mut lab, "m1");
    lab.until("the backup is listed", || backups(&lab, "m1", "data").iter().any(|it| it["ID"] == newest).then_some(()));
}
