//! Full disks and torn or corrupt Raft logs. No data is lost, and recovery is automatic where
//! possible.

#![expect(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::fs;
use std::path::PathBuf;

use cluster_lab::{CommandOutput, Lab};

/// Makes a large write, to fill the log quickly.
pub(crate) fn big_write(lab: &Lab, host: &str, round: usize) -> CommandOutput {
    let ballast = ["B", "C", "D", "E"].map(|name| format!("{name}={round}{}", "x".repeat(100_000)));
    let added = ballast.iter().flat_map(|variable| ["--env-add", variable]);
    let words: Vec<&str> = ["service", "update", "--detach"].into_iter().chain(added).chain(["idle"]).collect();
    lab.try_run(host, &words)
}

fn fill(lab: &Lab, host: &str) {
    lab.shell(host, "dd if=/dev/zero of=/var/lib/cluster/ballast bs=64k 2>/dev/null");
}

/// Returns the segments of a manager's Raft log, in order.
fn segments(lab: &Lab, host: &str) -> Vec<PathBuf> {
    let files = fs::read_dir(lab.disk(host).join("raft")).unwrap().map(|entry| entry.unwrap().path());
    let mut segments: Vec<PathBuf> = files.filter(|path| path.extension().is_some_and(|ending| ending == "log")).collect();
    segments.sort();
    segments
}

fn services(lab: &Lab, host: &str) -> Option<usize> {
    let services = lab.try_run(host, &["service", "ls", "--format", "json"]);
    (services.code == 0 && services.err.is_empty()).then(|| services.out.lines().count())
}

#[test]
fn a_manager_with_a_full_disk_rejects_writes_until_space_is_freed() {
    let mut lab = Lab::boot(&["m1"]);
    lab.shell("m1", "mount -t tmpfs -o size=64m tmpfs /var/lib/cluster");
    lab.start("m1");
    lab.form(&["m1"], &[]);
    lab.import("m1");
    lab.run_ok("m1", &["service", "create", "--name", "web", "web"]);
    lab.run_ok("m1", &["service", "create", "--name", "idle", "--replicas", "0", "web"]);
    fill(&lab, "m1");
    let mut round = 0;
    let refused = lab.until("a write is refused", || {
        round += 1;
        Some(big_write(&lab, "m1", round)).filter(|answer| answer.code != 0)
    });
    assert_eq!(refused.code, 75);
    assert!(refused.err.contains("disk") && refused.err.contains("full"), "{}{}", refused.out, refused.err);
    assert_eq!(lab.running("m1", "web").len(), 1, "running tasks are unaffected");
    lab.kill_daemon("m1", "KILL");
    lab.start("m1");
    let still = big_write(&lab, "m1", round);
    assert!(still.code != 0 && still.err.contains("full"), "{} {}", still.code, still.err);
    lab.shell("m1", "rm /var/lib/cluster/ballast");
    lab.until("writes are accepted again", || (big_write(&lab, "m1", round).code == 0).then_some(()));
    lab.run_ok("m1", &["service", "scale", "web=2"]);
}

#[test]
fn a_daemon_that_cannot_write_its_own_log_keeps_working() {
    let mut lab = Lab::boot(&["m1"]);
    lab.start_with("m1", &["2>/dev/full"]);
    lab.form(&["m1"], &[]);
    lab.import("m1");
    lab.run_ok("m1", &["service", "create", "--name", "web", "web"]);
    assert_eq!(lab.run_ok("m1", &["exec", "web", "echo", "hello"]).out, "hello\n");
}

/// Writes until `m1`, whose disk is full, is no longer the leader, and returns the new leader.
fn write_until_another_leads(lab: &Lab) -> String {
    let mut round = 0;
    let leader = lab.until("another manager leads", || {
        round += 1;
        big_write(lab, "m2", round);
        Some(lab.leader(&["m2", "m3"])).filter(|leader| leader != "m1")
    });
    lab.until(&format!("{leader} accepts writes"), || (big_write(lab, "m2", round).code == 0).then_some(()));
    leader
}

#[test]
fn a_leader_with_a_full_disk_is_replaced_by_another_manager() {
    let managers = ["m1", "m2", "m3"];
    let mut lab = Lab::boot(&managers);
    lab.shell("m1", "mount -t tmpfs -o size=64m tmpfs /var/lib/cluster");
    for manager in managers {
        lab.start(manager);
    }
    lab.form(&managers, &[]);
    lab.run_ok("m1", &["service", "create", "--name", "idle", "--replicas", "0", "web"]);
    fill(&lab, "m1");
    let leader = write_until_another_leads(&lab);
    lab.shell("m1", "rm /var/lib/cluster/ballast");
    lab.run_ok("m2", &["service", "create", "--detach", "--name", "after", "--replicas", "0", "web"]);
    lab.kill_daemon(&leader, "KILL");
    lab.until("m1 has caught up", || (services(&lab, "m1") == Some(2)).then_some(()));

    // Now m1's log is blocked on disk space while the other managers continue. Small files still
    // fit.
    lab.start(&leader);
    fill(&lab, "m1");
    lab.shell("m1", "truncate -s -512K /var/lib/cluster/ballast");
    // m1 may have been elected again.
    let leader = write_until_another_leads(&lab);
    let segments = 3 * (8 << 20);
    (0..segments / 400_000).for_each(|round| drop(big_write(&lab, &leader, round)));
    lab.run_ok(&leader, &["node", "demote", "m1"]);
    lab.until("m1 reports that it is a worker", || {
        let status = lab.shell("m1", "timeout 30 /proc/$(cat /run/daemon.pid)/exe status");
        assert_ne!(status.code, 124, "it hangs: {}", lab.logs());
        (status.code == 0 && status.out.contains("worker")).then_some(())
    });
}

#[test]
fn a_torn_tail_is_dropped_and_a_damaged_record_stops_only_that_manager() {
    let managers = ["m1", "m2", "m3"];
    let mut lab = Lab::boot(&managers);
    for manager in managers {
        lab.start(manager);
    }
    lab.form(&managers, &[]);
    let create = |lab: &Lab, name: &str| {
        lab.run_ok("m1", &["service", "create", "--detach", "--name", name, "--replicas", "0", "web"]);
    };
    (0..5).for_each(|number| create(&lab, &format!("s{number}")));

    lab.kill_daemon("m3", "KILL");
    let newest = segments(&lab, "m3").pop().unwrap();
    let bytes = fs::read(&newest).unwrap();
    let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    fs::OpenOptions::new().write(true).open(&newest).unwrap().set_len(end as u64 - 3).unwrap();
    create(&lab, "while-away");
    lab.start("m3");
    lab.until("m3 has caught up", || (services(&lab, "m3") == Some(6)).then_some(()));

    // The truncated segment is closed, and is deleted if a snapshot covers it (a manager that
    // joined late received one). So corrupt the oldest remaining segment, which has valid records
    // after the damage.
    (0..5).for_each(|number| create(&lab, &format!("t{number}")));
    lab.until("m3 has those too", || (services(&lab, "m3") == Some(11)).then_some(()));
    lab.kill_daemon("m3", "KILL");
    let oldest = segments(&lab, "m3").remove(0);
    let mut bytes = fs::read(&oldest).unwrap();
    let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    bytes[end / 2] ^= 1;
    fs::write(&oldest, &bytes).unwrap();
    let log = lab.daemon_fails("m3");
    assert!(log.contains("corrupt") || log.contains("checksum"), "{log}");
    create(&lab, "without-m3");
    assert_eq!(services(&lab, "m1"), Some(12));
}
