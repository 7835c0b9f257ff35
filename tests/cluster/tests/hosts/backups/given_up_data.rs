//! The last backup of data that a volume has lost outlasts the retention, until a user decides.

use cluster_lab::Lab;
use cluster_lab::bucket::S3;

use super::ownership::recover;
use super::{MANUAL, backups, create_db, exec, run, until_identified, until_reported};

/// Runs a script in the database, backs it up, and returns the backup's short ID.
fn back_up(lab: &Lab, manager: &str, script: &str) -> String {
    exec(lab, manager, "db", script);
    lab.run_ok(manager, &["volume", "backup", "data"]);
    backups(lab, manager, "data").iter().max_by_key(|it| it["CreatedAt"].to_string()).unwrap()["ID"].as_str().unwrap()[..8].to_owned()
}

#[test]
fn a_second_restore_and_a_move_keep_the_backup_of_a_lost_host() {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1", "w2"], &[S3]);
    lab.start_s3("garage");
    lab.create_bucket_target("m1", MANUAL);
    create_db(&lab, "w1", &[], "");
    until_identified(&lab, "data");
    let (older, precious) = (back_up(&lab, "m1", "echo older >/data/rows"), back_up(&lab, "m1", "echo precious >/data/rows"));
    lab.power_off("w1");
    until_reported(&lab, "volume data is on w1, which is down");
    run(&lab, "node rm --force w1");
    for _ in 0..2 {
        run(&lab, &format!("volume restore --yes --at {older} --node w2 data"));
    }
    run(&lab, "volume move --to m1 data");
    run(&lab, "volume update --schedule 10s --retention last=1 data");
    lab.until("the restored backup expires", || (!run(&lab, "volume backups data").out.contains(&older)).then_some(()));
    until_reported(&lab, &format!("cluster volume restore --at {precious} data"));
    run(&lab, &format!("volume restore --yes --at {precious} data"));
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "precious\n");
    assert!(!run(&lab, "status").out.contains(&precious));
}

#[test]
fn a_recovery_notices_that_a_volume_has_shrunk_since_the_state_was_stored() {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &[], &[S3, "n1"]);
    lab.start("n1");
    lab.start_s3("garage");
    lab.create_bucket_target("m1", &format!("{MANUAL} --retention last=1"));
    create_db(&lab, "m1", &[], "");
    until_identified(&lab, "data");
    let large = back_up(&lab, "m1", "seq 50000 >/data/rows");
    assert_eq!(lab.shell("m1", &format!("ip route add blackhole {}", lab.ip("n1"))).code, 0);
    recover(&mut lab, "n1");
    back_up(&lab, "m1", "echo damaged >/data/rows");
    let small = back_up(&lab, "m1", "true");
    lab.run_ok("n1", &["recover", "--confirm"]);
    let offers = |id: &str| lab.try_run("n1", &["status"]).out.contains(&format!("cluster volume restore --at {id} data")).then_some(());
    lab.until("the last backup is offered", || offers(&small));
    lab.run_ok("n1", &["volume", "restore", "--yes", "--at", &small, "data"]);
    assert!(offers(&large).is_some());
    back_up(&lab, "n1", "true");
    assert!(offers(&large).is_some());
    lab.run_ok("n1", &["volume", "restore", "--yes", "--at", &large, "data"]);
    assert_eq!(exec(&lab, "n1", "db", "wc -l </data/rows"), "50000\n");
}

#[test]
fn a_recovery_from_an_older_state_reads_the_list_of_backups_again() {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1"], &[S3]);
    lab.start_s3("garage");
    lab.create_bucket_target("m1", MANUAL);
    create_db(&lab, "w1", &[], "");
    back_up(&lab, "m1", "echo first >/data/rows");
    let state = lab.directory().join("state").display().to_string();
    lab.run_ok("m1", &["backup", &state]);
    let later = back_up(&lab, "m1", "echo later >/data/rows");
    lab.power_off("m1");
    lab.replace_disk("m1");
    lab.power_on("m1");
    lab.run_ok("m1", &["recover", "--yes", "--from", &state]);
    back_up(&lab, "m1", "echo last >/data/rows");
    assert_eq!(run(&lab, &format!("volume restore --at {later} --file rows data")).out, "later\n");
}
