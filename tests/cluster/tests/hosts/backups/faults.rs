//! Processes are killed at each step of a backup and of a restore. Nothing is lost or left frozen, and
//! the command can be repeated.

use std::io::{BufRead as _, BufReader};

use cluster_lab::bucket::S3;
use cluster_lab::{Lab, binary};

use super::{MANUAL, assert_fails, backups, create_db, exec, until_tidy, volumes};

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];
const WRITER: &str = "(while :; do echo >>/data/log; usleep 20000; done) &";
const BACKUP_STEPS: [&str; 3] = ["starting the backup", "capturing the last changes", "storing data"];
const RESTORE_STEPS: [&str; 3] = ["restoring volume data", "stopping the tasks", "moving the restored data"];

/// Runs a command, and kills a participant as soon as the command reports a step. Returns whether the
/// command succeeded nevertheless.
fn interrupt(lab: &mut Lab, command: &str, step: &str, victim: &str) -> bool {
    let leader = lab.leader(&MANAGERS);
    let host = MANAGERS.into_iter().find(|host| *host != leader).unwrap();
    let mut client = lab.spawn_program(host, "sh", &["-c", &format!("echo $$ >/run/client; exec {} {command} 2>&1", binary().display())]);
    let mut lines = BufReader::new(client.stdout.take().unwrap()).lines().map(Result::unwrap);
    let seen: Vec<String> = lines.by_ref().take_while(|line| !line.contains(step)).collect();
    assert!(!seen.iter().any(|line| line.contains("error")), "`{command}` failed before `{step}`: {seen:?}\n{}", lab.logs());
    match victim {
        "client" => drop(lab.shell(host, "kill -KILL $(cat /run/client)")),
        "process" => drop(lab.shell("w1", "kill -KILL $(pgrep -P $(cat /run/daemon.pid) -f backup-process)")),
        daemon => {
            let daemon = if daemon == "leader" { &leader } else { "w1" };
            lab.kill_daemon(daemon, "KILL");
            lab.start(daemon);
        }
    }
    let rest: Vec<String> = lines.collect();
    let succeeded = client.wait().unwrap().success();
    assert!(succeeded || victim == "client" || rest.iter().any(|line| line.contains("error")), "{rest:?}");
    lab.until("w1 is ready again", || lab.list("m1", &["node", "ls"]).iter().filter(|node| node["Status"] == "Ready").nth(3).map(drop));
    succeeded
}

/// Waits until the writer makes progress, which it cannot while it is frozen.
fn assert_writes(lab: &Lab) {
    exec(lab, "m1", "db", "before=$(wc -c </data/log); usleep 200000; test $(wc -c </data/log) -gt $before");
}

#[test]
fn killing_any_participant_at_any_step_loses_nothing() {
    let mut lab = Lab::cluster_with_extra_hosts(&MANAGERS, &["w1"], &[S3]);
    lab.start_s3("garage");
    lab.create_bucket_target("m1", &format!("{MANUAL} --max-pause 10s --retention last=100"));
    create_db(&lab, "w1", &[], WRITER);
    exec(&lab, "m1", "db", "echo saved >/data/note");
    lab.run_ok("m1", &["volume", "backup", "data"]);
    for victim in ["client", "process", "agent", "leader"] {
        for step in BACKUP_STEPS {
            let before = backups(&lab, "m1", "data").len();
            let succeeded = interrupt(&mut lab, "volume backup data", step, victim);
            assert!(!succeeded || backups(&lab, "m1", "data").len() > before, "{victim}, {step}: success without a backup");
            assert_writes(&lab);
        }
        lab.run_ok("m1", &["volume", "backup", "data"]);
        for step in RESTORE_STEPS.into_iter().filter(|step| victim != "process" || *step == RESTORE_STEPS[0]) {
            check_restore(&mut lab, step, victim);
        }
    }
    lab.restic("volumes/data", "unlock --remove-all");
    lab.restic("volumes/data", "check --read-data");

    lab.signal_s3("KILL");
    assert_fails(&lab.try_run("m1", &["volume", "backup", "data"]), "cannot be reached");
    assert_writes(&lab);
    lab.start_s3("garage");
    lab.run_ok("m1", &["volume", "backup", "data"]);
}

/// The volume has either its old data, or the backup's data with the old data kept beside it.
fn check_restore(lab: &mut Lab, step: &str, victim: &str) {
    let marker = format!("{victim} {step}\n");
    exec(lab, "m1", "db", &format!("printf '{marker}' >/data/note"));
    let succeeded = interrupt(lab, "volume restore --yes data", step, victim);
    until_tidy(lab, "m1", &["w1"]);
    assert_writes(lab);
    let (note, all) = (exec(lab, "m1", "db", "cat /data/note"), lab.shell("w1", "cat /var/lib/cluster/volumes/*/data/note").out);
    assert!(note == "saved\n" || (note == marker && !succeeded), "{victim}, {step}: {note}");
    assert!(all.contains(&marker), "{victim}, {step}: the replaced data is lost: {all}");
    assert_eq!(volumes(lab, "m1").len(), all.lines().count());
    exec(lab, "m1", "db", "echo saved >/data/note");
}
