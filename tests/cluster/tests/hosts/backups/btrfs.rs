//! On btrfs, a backup reads a snapshot. The file system's checksums also provide a real read error.

use cluster_lab::Lab;

use super::{MANUAL, assert_consistent, assert_fails, backups, create_db, exec};

const WRITER: &str = "head -c 10000000 /dev/urandom >/data/m; (while :; do echo >>/data/a; echo >>/data/z; usleep 500; done) &";

#[track_caller]
fn on_worker(lab: &Lab, script: &str) -> String {
    let answer = lab.shell("w1", &format!("set -e; image={}/btrfs; {script}", lab.directory().display()));
    assert_eq!(answer.code, 0, "{script}: {answer:?}");
    answer.out
}

#[test]
#[expect(clippy::print_stderr, reason = "`tests/run` reports the test as skipped")]
fn a_snapshot_holds_unsynced_writes_and_an_unreadable_file_fails_the_backup() {
    let mut lab = Lab::boot(&["m1", "w1"]);
    if lab.shell("w1", "grep -qw btrfs /proc/filesystems && test -e /dev/loop-control").code != 0 {
        return eprintln!("skipped: the kernel has no btrfs or no loop devices");
    }
    on_worker(&lab, "truncate -s 4G $image; mkfs.btrfs -q $image; mount -o loop $image /var/lib/cluster");
    lab.start("m1");
    lab.start("w1");
    lab.form(&["m1"], &["w1"]);
    lab.import("w1");
    lab.create_hosts_target("m1", &format!("{MANUAL} --max-pause 10s"));
    create_db(&lab, "w1", &[], WRITER);
    exec(&lab, "m1", "db", "test -s /data/z");

    // The command must wait for the worker, which is still reconnecting.
    lab.kill_daemon("m1", "KILL");
    lab.start("m1");
    lab.run_ok("m1", &["volume", "backup", "data"]);
    assert_eq!(backups(&lab, "m1", "data")[0]["Method"], "snapshot");
    assert_consistent(&["a", "z"].map(|file| lab.run_ok("m1", &["volume", "restore", "--file", file, "data"]).out.len()));

    damage_a_file(&lab);
    let archive = lab.directory().join("data.tar").display().to_string();
    for command in [&["backup", "data"][..], &["export", "-o", &archive, "data"], &["move", "--to", "m1", "data"]] {
        assert_fails(&lab.try_run("m1", &[&["volume"], command].concat()), "fragile");
    }
    assert_eq!(backups(&lab, "m1", "data").len(), 1);
    exec(&lab, "m1", "db", "rm /data/fragile");
    lab.run_ok("m1", &["volume", "backup", "data"]);
    let snapshots = || on_worker(&lab, "btrfs subvolume list -s /var/lib/cluster");
    lab.until("the snapshots are deleted", || snapshots().is_empty().then_some(()));
}

/// Writes the file `fragile`, and changes one of its bytes on the disk.
fn damage_a_file(lab: &Lab) {
    on_worker(
        lab,
        "file=/var/lib/cluster/volumes/data/data/fragile; yes these-bytes-will-rot | head -c 100000 >$file; sync -f $file
        offset=$(tr '\\0' '\\n' <$image | LC_ALL=C grep -aboF -m 1 these-bytes-will-rot | cut -d: -f1)
        printf X | dd of=$image bs=1 seek=$offset conv=notrunc; dd if=$file iflag=nocache count=0
        ! cat $file >/dev/null",
    );
}
