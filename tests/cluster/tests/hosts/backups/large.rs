//! The cost of large volumes: an interrupted restore continues, and a pause copies no large file.

use std::fs;
use std::path::PathBuf;

use cluster_lab::{Lab, Project};

use super::{MANUAL, assert_consistent, assert_fails, backups, create_db, exec, run, try_run, until_tidy};

/// Returns the large packs of the volume `data` on `m1`, in the order in which a restore reads them.
fn packs(lab: &Lab) -> Vec<PathBuf> {
    let found = lab.shell("m1", "cd /var/lib/cluster && find backups/*/volumes/data/data -type f -size +1000k | sort");
    found.out.lines().map(|path| lab.disk("m1").join(path)).collect()
}

#[test]
fn an_interrupted_restore_downloads_only_what_it_lacks() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    create_db(&lab, "w1", &[], "");
    lab.create_hosts_target("m1", MANUAL);
    let sum = exec(&lab, "m1", "db", "head -c 80000000 /dev/urandom >/data/large; echo small >/data/small; cat /data/* | md5sum");
    run(&lab, "volume backup data");
    exec(&lab, "m1", "db", "rm /data/*");
    let (packs, hidden) = (packs(&lab), lab.directory().join("pack"));
    let (first, last) = (&packs[0], &packs[packs.len() - 1]);

    fs::rename(last, &hidden).unwrap();
    assert_ne!(try_run(&lab, "volume restore --yes data").code, 0);
    lab.until("the files are kept", || (lab.shell("w1", "ls -d /var/lib/cluster/volumes/.partial-*").code == 0).then_some(()));
    fs::rename(&hidden, last).unwrap();
    fs::remove_file(first).unwrap();
    run(&lab, "volume restore --yes data");
    assert_eq!(exec(&lab, "m1", "db", "cat /data/* | md5sum"), sum);
    until_tidy(&lab, "m1", &["w1"]);
}

#[test]
fn a_dump_that_would_fill_the_disk_is_stopped() {
    let mut lab = Lab::boot(&["m1", "w1"]);
    assert_eq!(lab.shell("w1", "mount -t tmpfs -o size=200m tmpfs /var/lib/cluster").code, 0);
    lab.start("m1");
    lab.start("w1");
    lab.form(&["m1"], &["w1"]);
    lab.import("m1");
    lab.create_hosts_target("m1", MANUAL);
    let project = Project::new(&lab, "app");
    let dump = "{command: echo small, restore: 'while head -c 200000 /dev/zero >>/data/large; do usleep 20000; done; sleep 30'}";
    let service = "{image: web, init: true, volumes: [data:/data]}";
    project.write("compose.yaml", &format!("services:\n  db: {service}\nvolumes:\n  data: {{x-backup: {{dump: {dump}}}}}\n"));
    run(&lab, "volume create --node m1 app_data");
    project.run_ok(&lab, "m1", "deploy --yes");
    run(&lab, "volume backup app_data");
    assert_fails(&try_run(&lab, "volume verify app_data"), "the disk of w1 is nearly full");
    until_tidy(&lab, "m1", &["w1"]);
}

#[test]
#[expect(clippy::print_stderr, reason = "`tests/run` reports the test as skipped")]
fn a_busy_file_needs_no_space_for_a_copy_where_it_can_be_cloned() {
    let mut lab = Lab::boot(&["m1", "w1"]);
    if lab.shell("w1", "grep -qw xfs /proc/filesystems && test -e /dev/loop-control").code != 0 {
        return eprintln!("skipped: the kernel has no XFS or no loop devices");
    }
    let image = lab.directory().join("xfs").display().to_string();
    let mounted = lab.shell("w1", &format!("truncate -s 512M {image} && mkfs.xfs -q {image} && mount -o loop {image} /var/lib/cluster"));
    assert_eq!(mounted.code, 0, "{mounted:?}");
    lab.start("m1");
    lab.start("w1");
    lab.form(&["m1"], &["w1"]);
    lab.import("m1");
    lab.create_hosts_target("m1", &format!("{MANUAL} --max-pause 10s"));
    let writer = "head -c 250000000 /dev/zero >/data/a; (while :; do echo >>/data/a; echo >>/data/z; usleep 500; done) &";
    create_db(&lab, "w1", &[], writer);
    exec(&lab, "m1", "db", "test -s /data/z");

    run(&lab, "volume backup data");
    let backup = backups(&lab, "m1", "data").remove(0);
    let small = run(&lab, "volume restore --file z data").out.len();
    let large = run(&lab, "volume restore --file a data").out.len() - 250_000_000;
    assert_eq!(backup["Method"], "pause");
    assert_consistent(&[large, small]);
}

#[test]
fn a_host_without_space_does_not_keep_the_backups_from_another() {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1"], &["w2", "w3"]);
    create_db(&lab, "m1", &[], "");
    lab.create_hosts_target("m1", MANUAL);
    exec(&lab, "m1", "db", "head -c 1000000 /dev/urandom >/data/rows");
    run(&lab, "volume backup data");
    for host in ["w2", "w3"] {
        lab.start(host);
        lab.join("m1", "worker", &[host]);
        let full = "mkdir -p /var/lib/cluster/backups && mount -t tmpfs -o size=200k tmpfs /var/lib/cluster/backups";
        assert_eq!(lab.shell(host, full).code, 0);
    }
    run(&lab, "node drain w1");
    let backup = try_run(&lab, "volume backup data");
    assert_fails(&backup, "the disk is nearly full");
    assert_eq!(backup.err.matches("completing the copy on").count(), 2, "{backup:?}");
}
