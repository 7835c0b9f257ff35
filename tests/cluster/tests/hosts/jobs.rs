//! One-off and scheduled jobs, including during leader failures.

#![expect(clippy::unwrap_used, reason = "test helpers fail by panicking")]

use std::collections::BTreeMap;
use std::fs;

use cluster_lab::{Lab, SeededRng, processes_anywhere};
use serde_json::Value;

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];

/// A directory that containers on every host mount at `/shared`. Lab hosts share this machine's
/// file system.
struct SharedDirectory(tempfile::TempDir);

impl SharedDirectory {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn mount(&self) -> String {
        format!("type=bind,source={},target=/shared", self.0.path().display())
    }

    /// Counts how often the containers wrote each line to a file.
    fn lines(&self, file: &str) -> BTreeMap<String, usize> {
        let mut lines = BTreeMap::new();
        for line in fs::read_to_string(self.0.path().join(file)).unwrap_or_default().lines() {
            *lines.entry(line.to_owned()).or_default() += 1;
        }
        lines
    }
}

/// Returns the `service create` arguments for a job that runs a shell script.
fn job<'a>(name: &'a str, flags: &[&'a str], script: &'a str) -> Vec<&'a str> {
    [&["service", "create", "--name", name, "--entrypoint", "/bin/sh"], flags, &["web", "-c", script]].concat()
}

fn status(lab: &Lab, host: &str, name: &str) -> Option<Value> {
    Some(lab.list(host, &["service", "inspect", name]).pop()?["JobStatus"].clone())
}

#[test]
fn a_job_reaches_exactly_its_requested_completions_despite_leader_failures() {
    let mut lab = Lab::cluster(&MANAGERS, &["w1", "w2"]);
    let shared = SharedDirectory::new();
    let (mount, mut chance) = (shared.mount(), SeededRng::with_printed_seed("the delay before each leader is killed"));
    let flags = ["--detach", "--mode", "replicated-job", "--replicas", "12", "--max-concurrent", "3", "--mount", &mount];
    lab.run_ok("m1", &job("load", &[&flags[..], &["--constraint", "node.role==worker"]].concat(), "hostname >>/shared/load; sleep 1"));
    for _ in 0..2 {
        #[expect(clippy::disallowed_methods, reason = "a random delay, and there is no async runtime here")]
        std::thread::sleep(std::time::Duration::from_millis(300 + chance.below(700) as u64));
        let leader = lab.leader(&MANAGERS);
        lab.kill_daemon(&leader, "KILL");
        let other = *MANAGERS.iter().find(|manager| **manager != leader).unwrap();
        lab.until("a new leader reports the job's status", || {
            let busy = lab.list(other, &["service", "ps", "load", "--filter", "desired-state=running"]);
            let running = busy.iter().filter(|task| task["CurrentState"].as_str().is_some_and(|state| state.starts_with("Running")));
            assert!(running.count() <= 3, "more tasks are running than allowed: {busy:?}");
            status(&lab, other, "load")
        });
        lab.start(&leader);
    }
    lab.until("the job has ended", || status(&lab, "m1", "load")?["EndedAt"].as_str().map(drop));
    let wanted = (1..=12).map(|slot| (format!("load.{slot}"), 1)).collect();
    assert_eq!(shared.lines("load"), wanted, "each slot ran once");
    let shown = lab.list("m1", &["service", "ls"]).pop().unwrap();
    assert!(shown["Replicas"].as_str().unwrap().contains("12/12 completed"), "{shown}");

    lab.run_ok("m1", &["service", "restart", "load"]);
    let twice = (1..=12).map(|slot| (format!("load.{slot}"), 2)).collect();
    assert_eq!(shared.lines("load"), twice, "the restart ran the job again and waited for it");
    assert_eq!(status(&lab, "m1", "load").unwrap()["JobIteration"]["Index"], 2);
}

#[test]
fn failed_jobs_are_reported_and_global_and_scheduled_jobs_run() {
    let mut lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1"], &["w2"]);
    let shared = SharedDirectory::new();
    let mount = shared.mount();
    let tries = ["--mode", "replicated-job", "--restart-max-attempts", "2", "--restart-delay", "100ms", "--mount", &mount];
    let failed = lab.try_run("m1", &job("bad", &tries, "echo try >>/shared/bad; echo no luck; exit 3"));
    assert_eq!(failed.code, 7, "{}{}", failed.out, failed.err);
    assert!(failed.err.contains("exit code 3") && failed.err.contains("no luck"), "{}", failed.err);
    assert!(failed.err.contains("cluster service restart bad"), "{}", failed.err);
    assert_eq!(shared.lines("bad")["try"], 3, "once, and two restarts");

    lab.run_ok("m1", &job("each", &["--mode", "global-job", "--mount", &mount], "cat /etc/hostname >>/shared/each"));
    assert_eq!(shared.lines("each").values().sum::<usize>(), 2, "one on each node");
    global_tasks_run_on_a_node_that_joins_later(&mut lab, &shared);

    let clock = ["--mode", "replicated-job", "--schedule", "* * * * * *", "--time-zone", "Europe/Zurich", "--overlap", "forbid"];
    lab.run_ok("m1", &job("clock", &[&clock[..], &["--mount", &mount]].concat(), "echo run >>/shared/clock; sleep 2"));
    lab.until("the job ran three times on its schedule", || (shared.lines("clock").get("run") >= Some(&3)).then_some(()));
    let at_work = lab.running("m1", "clock").len();
    assert!(at_work <= 1, "{at_work} runs at the same time");
    lab.run_ok("m1", &["service", "update", "--detach", "--schedule", "", "clock"]);
    a_run_is_replaced_by_the_next_one(&lab, &shared);
    let bad = lab.try_run("m1", &job("never", &["--mode", "replicated-job", "--schedule", "61 * * * *"], "true"));
    assert_eq!(bad.code, 1, "{}{}", bad.out, bad.err);
    assert!(bad.err.contains("--schedule"), "{}", bad.err);
}

/// A new node gets tasks of a global service and of a running global job, but not of a completed
/// job.
fn global_tasks_run_on_a_node_that_joins_later(lab: &mut Lab, shared: &SharedDirectory) {
    let (mount, script) = (shared.mount(), "hostname >>/shared/long; until test -e /shared/end; do sleep 0.1; done");
    lab.run_ok("m1", &job("long", &["--detach", "--mode", "global-job", "--mount", &mount], script));
    lab.run_ok("m1", &["service", "create", "--name", "always", "--mode", "global", "web"]);
    lab.until_running("m1", "long", 2);
    lab.start("w2");
    lab.import("w2");
    lab.join("m1", "worker", &["w2"]);
    let joined = |service: &str| lab.running("m1", service).iter().filter(|task| task["Node"] == "w2").count();
    lab.until("both run on the new node", || (joined("long") == 1 && joined("always") == 1).then_some(()));
    fs::write(shared.0.path().join("end"), "").unwrap();
    let ended = lab.until("the run is over", || status(lab, "m1", "long").filter(|status| status["EndedAt"].is_string()));
    let shown = lab.list("m1", &["service", "ls", "--filter", "name=long"]).pop().unwrap();
    assert!(shown["Replicas"].as_str().unwrap().contains("3/3 completed"), "{shown} {ended}");
    let counts = ["long", "each"].map(|file| shared.lines(file).values().sum::<usize>());
    assert_eq!((counts, lab.running("m1", "always").len()), ([3, 2], 3), "no other node ran it again");
}

/// A run is due every second, and no run finishes on its own.
fn a_run_is_replaced_by_the_next_one(lab: &Lab, shared: &SharedDirectory) {
    let mount = shared.mount();
    let clock =
        ["--mode", "replicated-job", "--schedule", "* * * * * *", "--overlap", "replace", "--stop-signal", "KILL", "--mount", &mount];
    // The shell must not fork, because its child would briefly have the same command line.
    let mark = format!("1000.{}", std::process::id());
    let script = format!("echo begun >>/shared/again; exec sleep {mark}");
    lab.run_ok("m1", &job("again", &clock, &script));
    let mut most = 0;
    lab.until("it started three times", || {
        let at_work = processes_anywhere(&mark);
        assert!(at_work <= 1, "{at_work} runs at the same time");
        most = at_work.max(most);
        (shared.lines("again").get("begun") >= Some(&3)).then_some(())
    });
    assert_eq!(most, 1, "a running task was observed");
    let status = status(lab, "m1", "again").unwrap();
    let replaced = status["Runs"].as_array().unwrap().iter().filter(|run| run["Outcome"] == "replaced").count();
    assert!(replaced >= 2, "{status}");
}
