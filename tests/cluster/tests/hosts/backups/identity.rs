//! No task starts on another directory than its volume's, and no directory goes unnoticed.

use std::fs;

use cluster_lab::Lab;

use super::{MANUAL, assert_fails, backups, create_db, exec, run, try_run, until_data_is_safe, until_identified, until_reported, volumes};
use crate::docker;

/// Reboots `w1` with a different volumes directory, which simulates mounting or unmounting a disk.
fn exchange_disk(lab: &mut Lab) {
    lab.power_off("w1");
    let [mounted, other, third] = ["volumes", "other", "third"].map(|name| lab.disk("w1").join(name));
    fs::create_dir_all(&other).unwrap();
    for (from, to) in [(&mounted, &third), (&other, &mounted), (&third, &other)] {
        fs::rename(from, to).unwrap();
    }
    lab.power_on("w1");
}

/// Runs the last command in a line of `status`, and returns its messages.
fn follow(lab: &Lab, line: &str, flags: &str) -> String {
    let words = format!("{} {flags}", line.rsplit_once(": cluster ").unwrap().1.trim_end_matches(')'));
    lab.until(&words, || Some(try_run(lab, &words)).filter(|output| output.code == 0)).err
}

#[test]
fn a_database_waits_for_a_missing_disk_and_gets_its_newer_data_back_after_a_restore() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    create_db(&lab, "w1", &[], "");
    lab.create_hosts_target("m1", MANUAL);
    exec(&lab, "m1", "db", "echo saved >/data/rows");
    until_identified(&lab, "data");
    run(&lab, "volume backup data");
    exec(&lab, "m1", "db", "echo unsaved >>/data/rows");

    exchange_disk(&mut lab);
    let problem = until_reported(&lab, "the data of volume data is missing on w1, so");
    assert_fails(&try_run(&lab, "volume backup data"), "is missing on w1");
    assert_fails(&try_run(&lab, "volume move --to m1 data"), "is missing on w1");
    assert_fails(&try_run(&lab, &format!("volume import --replace --yes data {}", lab.image().display())), "restore --from NEW-NAME data");
    lab.until("the task says why it waits", || run(&lab, "service ps --no-trunc db").out.contains("is missing on w1").then_some(()));
    assert_fails(&docker::script(&lab, "w1", "docker run --rm -v data:/data web touch /data/new"), "is missing on this host");
    assert!(!lab.disk("w1").join("volumes/data").exists());

    assert!(follow(&lab, &problem, "--yes").contains("if w1 lacks a disk, mounting it later will hide"));
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "saved\n");
    follow(&lab, &until_reported(&lab, "volume data was restored"), "");
    until_data_is_safe(&lab);

    exchange_disk(&mut lab);
    follow(&lab, &until_reported(&lab, "to use the data that was found on w1"), "--yes");
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "saved\nunsaved\n");
    assert!(until_reported(&lab, "volume data may lack data that is only in backup").contains("cluster volume backup data;"));
    assert!(run(&lab, "volume backup data").err.contains("this backup accepts the current data"));
    until_data_is_safe(&lab);
}

#[test]
fn a_directory_that_has_taken_the_place_of_a_volume_is_neither_backed_up_nor_moved() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    create_db(&lab, "w1", &[], "");
    lab.create_hosts_target("m1", MANUAL);
    until_identified(&lab, "data");
    run(&lab, "volume backup data");
    // Nothing tells the leader of this change, as when a disk is unmounted.
    let volumes = lab.disk("w1").join("volumes");
    fs::rename(volumes.join("data"), lab.directory().join("unmounted")).unwrap();
    fs::create_dir_all(volumes.join("data/data")).unwrap();
    for command in ["volume backup data", "volume move --to m1 data"] {
        assert_ne!(try_run(&lab, command).code, 0, "{command}");
    }
    assert_eq!(backups(&lab, "m1", "data").len(), 1);
}

#[test]
fn a_host_that_joins_again_keeps_its_volumes_and_the_backups_that_it_stores() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    create_db(&lab, "w1", &[], "");
    run(&lab, "volume create --node m1 files");
    run(&lab, "service create --name site --mount source=files,target=/files web");
    lab.create_hosts_target("m1", MANUAL);
    exec(&lab, "m1", "site", "echo first >/files/note");
    until_identified(&lab, "data");
    ["data", "files"].into_iter().for_each(|volume| drop(run(&lab, &format!("volume backup {volume}"))));
    exec(&lab, "m1", "db", "echo unsaved >/data/rows");

    assert!(run(&lab, "node rm --force w1").err.contains("these volumes remain on w1: data;"));
    assert!(lab.run_ok("w1", &["leave", "--force"]).err.contains("until it joins again: data"));
    assert_fails(&try_run(&lab, "volume backup files"), "no other host is ready");
    lab.join("m1", "worker", &["w1"]);
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "unsaved\n");
    assert_eq!(run(&lab, "volume restore --file note files").out, "first\n");
    run(&lab, "volume backup files");
    assert_eq!((backups(&lab, "m1", "files").len(), volumes(&lab, "m1").len()), (2, 2));

    // A volume whose record is removed stays in the list, and the next service gets its data.
    run(&lab, "service rm db");
    lab.until("the record is removed", || (try_run(&lab, "volume rm --force data").code == 0).then_some(()));
    until_reported(&lab, "cluster volume create --node w1 data");
    assert_eq!(lab.list("m1", &["volume", "ls"])[0]["Found"], true);
    run(&lab, "node update --availability pause w1");
    run(&lab, "service create --detach --name db --mount source=data,target=/data web");
    lab.until("the task waits for w1", || run(&lab, "service ps --no-trunc db").out.contains("volume data is on w1").then_some(()));
    run(&lab, "node update --availability active w1");
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "unsaved\n");

    // A new volume without a node does not hide the data.
    run(&lab, "service rm db");
    lab.until("the record is removed", || (try_run(&lab, "volume rm --force data").code == 0).then_some(()));
    run(&lab, "volume create data");
    until_reported(&lab, "w1 has earlier data for the new volume data");
    run(&lab, "volume create --node w1 data");
    assert!(run(&lab, "volume export data").out.contains("unsaved\n"));
}

#[test]
fn a_recovery_from_before_a_move_offers_the_moved_data() {
    let mut lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    create_db(&lab, "w1", &[], "");
    until_identified(&lab, "data");
    let state = lab.directory().join("state").display().to_string();
    run(&lab, &format!("backup {state}"));
    run(&lab, "volume move --to w2 data");
    exec(&lab, "m1", "db", "echo moved >/data/rows");
    lab.until("the old copy is deleted", || (!lab.disk("w1").join("volumes/data").exists()).then_some(()));

    lab.power_off("m1");
    lab.replace_disk("m1");
    lab.power_on("m1");
    run(&lab, &format!("recover --yes --from {state}"));
    let problem = until_reported(&lab, "to use the data that was found on w2");
    assert!(!lab.disk("w1").join("volumes/data").exists());
    follow(&lab, &problem, "--yes");
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "moved\n");
    assert_eq!(volumes(&lab, "m1"), [("data".to_owned(), "w2".to_owned())]);
}

#[test]
fn a_volume_is_neither_moved_nor_restored_under_a_standalone_container() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    create_db(&lab, "w1", &[], "");
    lab.create_hosts_target("m1", MANUAL);
    run(&lab, "volume backup data");
    docker::script_ok(&lab, "w1", "docker run -d --name import -v data:/data web sleep 9999");
    // A volume with the same name on another host is not the cluster's.
    docker::script_ok(&lab, "m1", "docker run --rm -v data:/data web touch /data/own");
    for command in ["volume move --to m1 data", "volume restore --yes data"] {
        assert_fails(&try_run(&lab, command), "is used by the container import on w1");
    }
    docker::script_ok(&lab, "w1", "docker exec import sh -c 'echo imported >/data/rows' && docker rm -f import");
    docker::script_ok(&lab, "m1", "docker run -d --name other -v data:/data web sleep 9999");
    assert_fails(&try_run(&lab, "volume restore --yes --node m1 data"), "is used by the container other on m1");
    docker::script_ok(&lab, "m1", "docker rm -f other");
    lab.kill_daemon("m1", "KILL");
    lab.start("m1");
    run(&lab, "volume restore --yes data");
    let kept = until_reported(&lab, "keeps the replaced data of volume data");
    follow(&lab, &kept, "--yes");
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "imported\n");
    assert!(lab.disk("m1").join("volumes/data/data/own").exists());
}

#[test]
fn a_standalone_container_that_outlives_a_restore_is_named_and_its_writes_are_kept() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    create_db(&lab, "w1", &[], "");
    lab.create_hosts_target("m1", MANUAL);
    run(&lab, "volume backup data");
    docker::script_ok(&lab, "w1", "docker run -d --name import -v data:/data web sleep 9999");
    lab.kill_daemon("w1", "KILL");
    until_reported(&lab, "volume data is on w1, which is down");
    run(&lab, "volume restore --yes data");
    lab.start("w1");

    until_reported(&lab, "a container there may still write to it");
    let (kept, _) = volumes(&lab, "m1").into_iter().find(|(name, _)| name != "data").unwrap();
    let (swap, file) = (format!("volume restore --yes --from {kept} data"), lab.directory().join("kept.tar"));
    for command in [&format!("volume rm --yes {kept}"), &format!("volume export -o {} {kept}", file.display()), &swap] {
        assert_fails(&try_run(&lab, command), "on w1: docker stop import");
    }
    docker::script_ok(&lab, "w1", "docker exec import sh -c 'echo imported >/data/rows' && docker stop -t 0 import");
    lab.until("the data is used", || (try_run(&lab, &swap).code == 0).then_some(()));
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "imported\n");
}

#[test]
fn docker_does_not_delete_a_volume_that_a_service_has_taken_over() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    docker::script_ok(&lab, "w1", "docker run --rm -v data:/data web sh -c 'echo old >/data/rows'");
    lab.until("the volume is reported", || (volumes(&lab, "m1").len() == 1).then_some(()));
    run(&lab, "service create --name db --mount source=data,target=/data web");
    run(&lab, "service scale db=0");
    lab.until("the volume is claimed", || docker::script_ok(&lab, "w1", "docker volume ls -qf dangling=true").is_empty().then_some(()));
    docker::script_ok(&lab, "w1", "docker volume prune --all --force");
    assert_fails(&docker::script(&lab, "w1", "docker volume rm data"), "belongs to a service");
    run(&lab, "service scale db=1");
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "old\n");

    run(&lab, "service rm db");
    lab.until("the volume is removed", || (try_run(&lab, "volume rm --yes data").code == 0).then_some(()));
    docker::script_ok(&lab, "w1", "docker volume rm data");
}

#[test]
fn prune_keeps_the_volume_that_a_rollback_mounts_and_a_rollback_warns_if_it_was_removed() {
    let lab = Lab::cluster(&["m1"], &[]);
    create_db(&lab, "m1", &[], "");
    exec(&lab, "m1", "db", "echo kept >/data/rows");
    run(&lab, "service update --mount-rm /data --mount-add source=other,target=/data db");
    lab.until("the volume is unused", || run(&lab, "volume prune --all --yes").err.contains("Kept data,").then_some(()));
    assert!(!run(&lab, "service rollback db").err.contains("warning"));
    assert_eq!(exec(&lab, "m1", "db", "cat /data/rows"), "kept\n");
    lab.until("the volume is removed", || (try_run(&lab, "volume rm --yes other").code == 0).then_some(()));
    assert!(run(&lab, "service rollback db").err.contains("warning: service db starts with an empty volume other"));
}
