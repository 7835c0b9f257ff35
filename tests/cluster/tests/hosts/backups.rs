//! Backups on real hosts, with real S3 servers and the real restic.

#![expect(clippy::unwrap_used, reason = "a missing value fails the test")]

mod btrfs;
mod bucket;
mod capture;
mod choice;
mod faults;
mod format;
mod given_up_data;
mod holders;
mod hosts_target;
mod identity;
mod imports;
mod large;
mod loss;
mod ownership;
mod stalls;
mod survivors;
mod uploads;

use cluster_lab::{CommandOutput, Lab};
use serde_json::Value;

/// Flags for a target on which nothing happens unless the test asks for it.
const MANUAL: &str = "--schedule never --verify never";

/// Creates the service `db` with the volume `data` on a host. Nothing keeps it on that host.
fn create_db(lab: &Lab, host: &str, flags: &[&str], script: &str) {
    lab.run_ok("m1", &["volume", "create", "--node", host, "data"]);
    let create = ["service", "create", "--name", "db", "--mount", "source=data,target=/data", "--restart-delay", "100ms"];
    lab.run_ok("m1", &[&create[..], flags, &["web", "sh", "-c", &format!("{script}\nexec /bin/serve")]].concat());
}

/// Runs a script in the container of a service, as soon as it has one.
fn exec(lab: &Lab, manager: &str, service: &str, script: &str) -> String {
    lab.until(&format!("{service} runs `{script}`"), || {
        let answer = lab.try_run(manager, &["exec", service, "sh", "-ec", script]);
        (answer.code == 0).then_some(answer.out)
    })
}

/// Runs a command on `m1`, and asserts that it succeeds.
#[track_caller]
fn run(lab: &Lab, words: &str) -> CommandOutput {
    lab.run_ok("m1", &words.split_whitespace().collect::<Vec<_>>())
}

fn try_run(lab: &Lab, words: &str) -> CommandOutput {
    lab.try_run("m1", &words.split_whitespace().collect::<Vec<_>>())
}

/// Waits until `status` on `m1` has a line with these words, and returns that line.
fn until_reported(lab: &Lab, words: &str) -> String {
    lab.until(&format!("status says `{words}`"), || try_run(lab, "status").out.lines().find(|line| line.contains(words)).map(String::from))
}

fn until_data_is_safe(lab: &Lab) {
    lab.until("status has no warning about data", || lab.list("m1", &["status"])[0]["Cluster"]["BackupProblems"].is_null().then_some(()));
}

/// Waits until the state knows the directory of a volume.
fn until_identified(lab: &Lab, volume: &str) {
    lab.until("the volume has a generation", || lab.list("m1", &["volume", "inspect", volume])[0]["Generation"].as_str().map(drop));
}

fn backups(lab: &Lab, manager: &str, volume: &str) -> Vec<Value> {
    lab.list(manager, &["volume", "backups", volume])
}

/// Returns the name and the node of each volume.
fn volumes(lab: &Lab, manager: &str) -> Vec<(String, String)> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    lab.list(manager, &["volume", "ls"]).iter().map(|volume| (text(&volume["Name"]), text(&volume["Node"]))).collect()
}

/// Waits until no scratch service or volume is left, in the state or on the disks of `hosts`.
fn until_tidy(lab: &Lab, manager: &str, hosts: &[&str]) {
    lab.until("the scratch objects are gone", || {
        let listed = lab.try_run(manager, &["volume", "ls", "-q"]).out + &lab.try_run(manager, &["service", "ls"]).out;
        let on_disk: String = hosts.iter().map(|host| lab.shell(host, "ls -A /var/lib/cluster/volumes").out).collect();
        (!listed.contains("restore-") && !on_disk.lines().any(|name| name.starts_with("restore-") || name.starts_with('.'))).then_some(())
    });
}

#[track_caller]
fn assert_fails(answer: &CommandOutput, words: &str) {
    assert!(answer.code != 0 && answer.err.contains(words), "expected a failure with `{words}`: {answer:?}");
}

/// Asserts that the files were captured between two writes, given their sizes in the order of writing.
#[track_caller]
fn assert_consistent(sizes: &[usize]) {
    assert!(sizes[0] > 0 && sizes.is_sorted_by(|one, next| one >= next) && sizes[0] - sizes[sizes.len() - 1] <= 1, "{sizes:?}");
}
