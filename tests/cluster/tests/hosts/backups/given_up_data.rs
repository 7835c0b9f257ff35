//! The last backup of data that a volume has lost outlasts the retention, until a user decides.

use cluster_lab::Lab;
use cluster_lab::bucket::S3;

use super::ownership::recover;
use super::{MANUAL, backups, create_db, exec, run, try_run, until_identified, until_reported};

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
    let state = save_state(&lab);
    let later = back_up(&lab, "m1", "echo later >/data/rows");
    replace_manager(&mut lab, &state);
    back_up(&lab, "m1", "echo last >/data/rows");
    assert_eq!(run(&lab, &format!("volume restore --at {later} --file rows data")).out, "later\n");
}

/// Saves the state in a file, and returns its path.
fn save_state(lab: &Lab) -> String {
    let state = lab.directory().join("state").display().to_string();
    lab.run_ok("m1", &["backup", &state]);
    state
}

fn replace_manager(lab: &mut Lab, state: &str) {
    lab.power_off("m1");
    lab.replace_disk("m1");
    lab.power_on("m1");
    lab.run_ok("m1", &["recover", "--yes", "--from", state]);
}

#[test]
fn a_recovery_finds_later_backups_on_hosts_that_its_state_does_not_name() {
    let mut lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    create_db(&lab, "w1", &[], "");
    lab.create_hosts_target("m1", MANUAL);
    back_up(&lab, "m1", "echo first >/data/rows");
    let state = save_state(&lab);
    // The backups move from w2 to w1, and the only copy of the volume is then lost.
    run(&lab, "volume move --to w2 data");
    let later = back_up(&lab, "m1", "echo later >/data/rows");
    lab.until("the old copy is deleted", || (!lab.disk("w1").join("volumes/data").exists()).then_some(()));
    lab.power_off("w2");
    replace_manager(&mut lab, &state);
    until_reported(&lab, "the data of volume data is missing on w1");
    assert!(run(&lab, "volume restore --yes data").err.contains(&later));
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "later\n");
}

#[test]
fn a_service_that_a_recovery_starts_on_an_older_copy_is_offered_the_later_backup() {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1", "w2"], &[S3]);
    lab.start_s3("garage");
    lab.create_bucket_target("m1", &format!("{MANUAL} --retention last=1"));
    run(&lab, "update --node-timeout 6s");
    create_db(&lab, "w1", &[], "");
    back_up(&lab, "m1", "echo first >/data/rows");
    let state = save_state(&lab);
    lab.power_off("w1");
    until_reported(&lab, "volume data is on w1, which is down");
    run(&lab, "volume restore --yes --node w2 data");
    let later = back_up(&lab, "m1", "echo later >/data/rows");
    lab.power_off("w2");
    replace_manager(&mut lab, &state);
    lab.power_on("w1");
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "first\n");
    until_reported(&lab, &format!("volume data may lack data that is only in backup {later}"));
    run(&lab, &format!("volume restore --yes --at {later} data"));
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "later\n");
}

#[test]
fn a_new_service_is_offered_the_last_backup_of_its_removed_volume() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    create_db(&lab, "w1", &[], "");
    lab.create_hosts_target("m1", MANUAL);
    back_up(&lab, "m1", "echo kept >/data/rows");
    let create = "service create --name db --mount source=data,target=/data web";
    run(&lab, "service rm db");
    assert!(!run(&lab, create).err.contains("warning"));
    run(&lab, "service rm db");
    lab.until("the volume is removed", || (try_run(&lab, "volume rm --yes data").code == 0).then_some(()));
    let output = run(&lab, create).err;
    let advice = output.lines().find_map(|line| line.split_once("to get its data back: cluster ")).unwrap().1;
    run(&lab, &format!("{advice} --yes"));
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "kept\n");
}

#[test]
fn a_host_that_returns_after_a_recovery_keeps_the_backup_that_only_it_has() {
    let mut lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    run(&lab, "update --node-timeout 6s");
    create_db(&lab, "m1", &[], "");
    lab.create_hosts_target("m1", MANUAL);
    back_up(&lab, "m1", "echo first >/data/rows");
    let state = save_state(&lab);
    let until_node_is = |lab: &Lab, host: &str, status: &str| {
        lab.until(status, || lab.list("m1", &["node", "ls"]).into_iter().find(|it| it["Hostname"] == host && it["Status"] == status));
    };
    lab.power_off("w1");
    until_node_is(&lab, "w1", "Down");
    let later = back_up(&lab, "m1", "echo later >/data/rows");
    lab.power_off("w2");
    lab.power_off("m1");
    lab.power_on("w1");
    replace_manager(&mut lab, &state);
    until_node_is(&lab, "w2", "Down");
    until_reported(&lab, "volume data is on m1, which is down");
    run(&lab, "volume restore --yes --node w1 data");
    lab.power_on("w2");
    until_node_is(&lab, "w2", "Ready");
    assert!(run(&lab, "volume backup data").err.contains(&format!("restore --at {later} data")));
    assert_eq!(run(&lab, &format!("volume restore --at {later} --file rows data")).out, "later\n");
}
