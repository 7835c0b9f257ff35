//! Backups and exports of volumes that are being written hold the data of one instant.

use cluster_lab::{Lab, Project, binary};

use super::{MANUAL, assert_consistent, assert_fails, backups, exec, until_tidy};

/// The writer of `ledger` appends each number to one volume and then to the other.
const STACK: &str = r#"
services:
  ledger:
    image: web
    command: [sh, -c, "trap exit TERM; head -c 30000000 /dev/urandom >/a/m; while :; do echo >>/a/a; echo >>/a/z; echo >>/b/b; done"]
    volumes: [one:/a, two:/b]
    deploy: {placement: {constraints: [node.hostname==w1]}}
  notes:
    image: web
    volumes: [notes:/data, cache:/cache]
volumes:
  one:
  two:
  cache: {x-backup: false}
  notes:
    x-backup:
      schedule: 10s
      verify: weekly
      dump: {command: "test ! -e /data/broken || { echo locked >&2; exit 3; }; echo dumped; cat /data/text", restore: "tail -n +2 >/data/text"}
      verify_command: [grep, -q, words, /data/text]
"#;

#[test]
fn busy_volumes_are_captured_at_one_instant_or_as_a_dump() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let project = Project::new(&lab, "app");
    project.write("compose.yaml", STACK);
    project.run_ok(&lab, "m1", "deploy");
    exec(&lab, "m1", "app-notes", "echo some words >/data/text");
    exec(&lab, "m1", "app-ledger", "test -s /b/b");
    lab.create_hosts_target("m1", &format!("{MANUAL} --max-pause 10s"));

    let size = |volume: &str, file: &str| lab.run_ok("m1", &["volume", "restore", "--file", file, volume]).out.len();
    for _ in 0..2 {
        lab.run_ok("m1", &["volume", "backup", "app_one"]);
        assert_consistent(&[size("app_one", "a"), size("app_one", "z"), size("app_two", "b")]);
    }
    assert!(backups(&lab, "m1", "app_two").iter().all(|backup| backup["Method"] == "pause"));
    let export = |flags: &str| {
        let script = format!(
            "{} volume export {flags} app_one | tar tv | awk '$6 ~ /^(\\.\\/)?[az]$/ {{ print $6, $3 }}' | sort",
            binary().display()
        );
        lab.shell("m1", &script).out.lines().map(|line| line.split_once(' ').unwrap().1.parse().unwrap()).collect::<Vec<usize>>()
    };
    assert_consistent(&export(""));
    let live = export("--live");
    assert!(live[0].abs_diff(live[1]) > 1, "a live copy is the control, and must be inconsistent: {live:?}");
    check_dumps(&lab);
    check_pause_limit(&lab);
}

fn check_dumps(lab: &Lab) {
    lab.run_ok("m1", &["service", "rm", "app-ledger"]);
    let verified = lab.until("a scheduled dump is verified", || {
        backups(lab, "m1", "app_notes").into_iter().find(|backup| backup["VerifiedAt"].is_string())
    });
    assert_eq!(verified["Method"], "dump");
    assert!(verified["Verification"].as_str().unwrap().contains("`verify_command` succeeded"), "{verified}");
    assert!(backups(lab, "m1", "app_cache").is_empty());

    lab.run_ok("m1", &["volume", "update", "--schedule", "never", "app_notes"]);
    exec(lab, "m1", "app-notes", "touch /data/broken; echo damaged >/data/text");
    assert_fails(
        &lab.try_run("m1", &["volume", "backup", "app_notes"]),
        "the dump failed: the command exited with code 3 (last output: locked)",
    );
    let status = lab.run_ok("m1", &["status"]).out;
    assert!(status.contains("the last backup of volume app_notes in target peers failed") && status.contains("locked"), "{status}");
    lab.run_ok("m1", &["volume", "restore", "--yes", "app_notes"]);
    assert_eq!(exec(lab, "m1", "app-notes", "cat /data/text; ls /data"), "some words\ntext\n");
    until_tidy(lab, "m1", &["m1", "w1"]);
}

/// A writer that changes more than the limit allows to copy fails the backup, and keeps running.
fn check_pause_limit(lab: &Lab) {
    let script = "trap exit TERM; while :; do dd if=/dev/urandom of=/a/m bs=1M count=30 conv=notrunc 2>/dev/null; done";
    lab.run_ok("m1", &["service", "create", "--name", "flood", "--mount", "source=app_one,target=/a", "web", "sh", "-c", script]);
    lab.run_ok("m1", &["volume", "update", "--max-pause", "1ms", "app_one"]);
    assert_fails(&lab.try_run("m1", &["volume", "backup", "app_one"]), "--max-pause");
    assert_eq!(backups(lab, "m1", "app_one").len(), 2);
    exec(lab, "m1", "flood", "true");
}
