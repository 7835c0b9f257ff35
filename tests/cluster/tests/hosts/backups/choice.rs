//! A restore takes the right backups: one that works, those of the same instant, and those that the user saw.

use cluster_lab::{Lab, Project, Terminal};

use super::{MANUAL, assert_fails, backups, create_db, exec, run, try_run, until_data_is_safe, until_identified, until_reported};

const STACK: &str = "
services:
  db: {image: web, init: true, volumes: [data:/data, wal:/wal, cache:/cache], x-on-node-lost: restore=1s, healthcheck: {test: 'true', interval: 200ms}}
volumes:
  data: {x-backup: {verify_command: grep good /data/rows}}
  wal:
  cache: {x-backup: false}
";

fn write(lab: &Lab, text: &str) {
    exec(lab, "m1", "app-db", &format!("echo {text} | tee /data/rows /wal/log /cache/page"));
}

fn read(lab: &Lab) -> String {
    exec(lab, "m1", "app-db", "cat /data/rows /wal/log; cat /cache/page 2>/dev/null || true").replace('\n', " ")
}

#[test]
fn volumes_return_together_to_the_confirmed_backup_or_to_the_last_good_one() {
    let mut lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    ["data", "wal", "cache"].into_iter().for_each(|name| drop(run(&lab, &format!("volume create --node w1 app_{name}"))));
    let project = Project::new(&lab, "app");
    project.write("compose.yaml", STACK);
    project.run_ok(&lab, "m1", "deploy --yes");
    lab.create_hosts_target("m1", MANUAL);
    write(&lab, "good");
    run(&lab, "volume backup app_data");

    let mut prompt = Terminal::begin(&lab, "m1", "volume restore app_data");
    prompt.wait_for_text("Volume app_wal will be restored");
    prompt.wait_for_text("Continue?");
    write(&lab, "damaged");
    run(&lab, "volume backup app_data");
    prompt.send_keys("y\n");
    prompt.wait_for_text("Restored volume app_wal");
    assert_eq!((prompt.code(), read(&lab).as_str()), (Some(0), "good good damaged "));

    assert_fails(&try_run(&lab, "volume verify app_data"), "`verify_command` failed");
    assert_eq!(backups(&lab, "m1", "app_wal").iter().map(|backup| backup["FailedTest"] == true).collect::<Vec<_>>(), [false, true]);
    assert!(run(&lab, "volume restore --yes --only app_data").err.contains("has failed its test"));
    assert_eq!(read(&lab), "damaged good damaged ");

    lab.power_off("w1");
    lab.until("the volumes are on another host", || (lab.list("m1", &["volume", "ls"])[0]["Node"] != "w1").then_some(()));
    assert_eq!(read(&lab), "good good ");
}

#[test]
fn backups_outlive_a_lost_pack_a_shrinking_volume_and_a_namesake() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    create_db(&lab, "w1", &["--health-cmd", "true", "--health-interval", "200ms"], "");
    lab.create_hosts_target("m1", &format!("{MANUAL} --retention last=1"));
    let deep = "n=$(printf %0202d 0); cd /data; for _ in $(seq 20); do mkdir $n; cd $n; done; echo deep >file";
    exec(&lab, "m1", "db", &format!("({deep}); head -c 299995 /dev/urandom >/data/rows; sleep 3"));
    until_identified(&lab, "data");
    run(&lab, "volume backup data");
    assert_eq!(
        lab.shell("m1", "find /var/lib/cluster/backups/*/volumes/data/data -type f -size +200k -delete -print").out.lines().count(),
        1
    );
    assert_fails(&try_run(&lab, "volume verify data"), "is missing from the repository");
    run(&lab, "volume backup data");
    run(&lab, "volume verify data");
    run(&lab, "volume backup data");

    exec(&lab, "m1", "db", "echo >/data/rows");
    (0..2).for_each(|_| drop(run(&lab, "volume backup data")));
    run(&lab, "volume verify data");
    until_reported(&lab, "volume data has shrunk from");
    run(&lab, "volume backup data");
    assert_eq!(backups(&lab, "m1", "data").iter().filter(|backup| backup["Size"] == 300_000).count(), 1);
    run(&lab, "volume backup --accept-size data");
    until_data_is_safe(&lab);

    let before = backups(&lab, "m1", "data").len();
    run(&lab, "service rm db");
    lab.until("the volume is removed", || (try_run(&lab, "volume rm --yes data").code == 0).then_some(()));
    create_db(&lab, "w1", &[], "");
    until_reported(&lab, "volume data has no backup");
    (0..2).for_each(|_| drop(run(&lab, "volume backup data")));
    let removed: Vec<bool> = backups(&lab, "m1", "data").iter().map(|backup| backup["VolumeRemoved"] == true).collect();
    assert_eq!(removed, [vec![true; before], vec![false]].concat());
}

#[test]
fn a_hanging_dump_holds_up_no_other_volume_and_a_written_file_is_backed_up() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    run(&lab, "volume create --node w1 app_rows");
    let project = Project::new(&lab, "app");
    let service = "{image: web, init: true, volumes: [rows:/rows, ./app.db:/app.db], healthcheck: {test: 'true', interval: 200ms}}";
    let dump = "{dump: {command: 'touch /rows/begun; echo; sleep 9999', restore: cat}}";
    project.write("compose.yaml", &format!("services: {{db: {service}}}\nvolumes: {{rows: {{x-backup: {dump}}}}}\n"));
    project.write("app.db", "local\n");
    project.run_ok(&lab, "m1", "deploy --yes");
    lab.create_hosts_target("m1", MANUAL);
    let mut hanging = lab.spawn("m1", &["volume", "backup", "app_rows"]);
    exec(&lab, "m1", "app-db", "test -e /rows/begun; echo orders >/app.db");
    until_reported(&lab, "app_app.db.copy");
    run(&lab, "volume backup app_app.db.copy");
    run(&lab, "volume verify app_app.db.copy");
    exec(&lab, "m1", "app-db", "echo damage >/app.db");
    assert_eq!(hanging.try_wait().unwrap(), None);
    run(&lab, "volume restore --yes app_app.db.copy");
    assert_eq!(exec(&lab, "m1", "app-db", "cat /app.db"), "orders\n");
    assert!(!hanging.wait().unwrap().success(), "the dump ended with its container");

    // The file is the only volume of the service when its host dies.
    project.write("compose.yaml", "services: {db: {image: web, init: true, volumes: [./app.db:/app.db]}}\n");
    project.run_ok(&lab, "m1", "deploy --yes");
    lab.power_off("w1");
    until_reported(&lab, "cluster volume restore app_app.db.copy@w1");
    run(&lab, "volume restore --yes app_app.db.copy@w1");
    assert_eq!(exec(&lab, "m1", "app-db", "cat /app.db"), "orders\n");
}

#[test]
fn a_deploy_uses_an_anonymous_volume_that_was_restored_after_its_removal() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "app");
    project.write("compose.yaml", "services:\n  db: {image: web, init: true, volumes: [/data]}\n");
    project.run_ok(&lab, "m1", "deploy --yes");
    lab.create_hosts_target("m1", MANUAL);
    exec(&lab, "m1", "app-db", "echo kept >/data/rows");
    let name = run(&lab, "volume ls -q").out.trim().to_owned();
    run(&lab, &format!("volume backup {name}"));
    project.run_ok(&lab, "m1", "down --volumes --yes");
    assert_eq!(run(&lab, "volume ls -q").out, "");
    run(&lab, &format!("volume restore --yes {name}"));
    project.run_ok(&lab, "m1", "deploy --yes");
    assert_eq!(exec(&lab, "m1", "app-db", "cat /data/rows"), "kept\n");
}

#[test]
fn a_test_counts_against_a_backup_only_if_the_container_has_run() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    create_db(&lab, "w1", &[], "");
    lab.create_hosts_target("m1", MANUAL);
    for (change, is_counted) in [("--entrypoint /bin/false", true), ("--image 127.0.0.1:1/absent:1", false)] {
        run(&lab, "volume backup data");
        run(&lab, &format!("service update --detach {change} db"));
        assert_fails(&try_run(&lab, "volume verify data"), "an isolated copy");
        assert_eq!(backups(&lab, "m1", "data").pop().unwrap()["FailedTest"] == true, is_counted, "{change}");
    }
}
