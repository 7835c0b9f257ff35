//! A planned operation cuts no job short and strands no data.

#![expect(clippy::unwrap_used, reason = "a missing value fails the test")]

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::process::Child;

use cluster_lab::{Lab, Project};

/// A database on `w1`, and a job that runs until [`Shop::release`]. The job keeps its log in a directory of all hosts.
struct Shop {
    lab: Lab,
    project: Project,
}

impl Shop {
    fn new() -> Self {
        let lab = Lab::cluster(&["m1"], &["w1", "w2"]);
        let shop = Self { project: Project::new(&lab, "shop"), lab };
        shop.project.write("shared/log", "");
        shop.run("volume create --node w1 data");
        shop.run("service create --name db --stop-grace-period 1s --mount source=data,target=/data web");
        shop
    }

    #[track_caller]
    fn run(&self, arguments: &str) {
        self.project.run_ok(&self.lab, "m1", arguments);
    }

    fn begin_job(&self, flags: &str) {
        let mount = format!("type=bind,source={},target=/shared", self.project.path().join("shared").display());
        let script = "echo begin >>/shared/log; until test -e /shared/go; do sleep 0.1; done; echo end >>/shared/log";
        let create = "service create --detach --name report --mode replicated-job --on-node-lost fresh";
        let words = Vec::from_iter(create.split(' ').chain(flags.split(' ')).chain(["--mount", &mount, "web", "sh", "-c", script]));
        self.lab.run_ok("m1", &words);
        self.lab.until("the job has begun", || (self.log() == "begin\n").then_some(()));
    }

    fn release(&self) {
        self.project.write("shared/go", "");
    }

    fn log(&self) -> String {
        fs::read_to_string(self.project.path().join("shared/log")).unwrap()
    }

    fn availability(&self, host: &str) -> Option<String> {
        let node = self.lab.list("m1", &["node", "ls"]).into_iter().find(|node| node["Hostname"] == host)?;
        Some(node["Availability"].as_str().unwrap().to_lowercase())
    }

    /// Asserts that a command waits for the job, and succeeds once that has ended.
    fn assert_waits(&self, mut command: Child) {
        let mut lines = BufReader::new(command.stderr.take().unwrap()).lines().map_while(Result::ok);
        assert!(lines.any(|line| line.contains("the job report.1")), "the command has ended without waiting");
        self.release();
        let rest = Vec::from_iter(lines);
        assert!(command.wait().unwrap().success(), "{rest:?}");
        assert_eq!(self.log(), "begin\nend\n");
    }
}

#[test]
fn a_node_leaves_after_its_job_has_ended() {
    let shop = Shop::new();
    // The deadline of an earlier drain does not apply.
    shop.run("node drain --deadline 1ms w2");
    shop.run("node update --availability active w2");
    shop.begin_job("--constraint node.hostname==w2");
    let late = shop.lab.try_run("w2", &["leave", "--timeout", "2s"]);
    assert!(late.code == 9 && late.err.contains("E0423") && late.err.contains("stays drained"), "{late:?}");
    assert_eq!(shop.availability("w2").as_deref(), Some("drain"));
    shop.assert_waits(shop.lab.spawn("w2", &["leave"]));
    assert_eq!(shop.availability("w2"), None);
}

#[test]
fn a_move_waits_for_a_job_that_uses_the_volume() {
    let shop = Shop::new();
    shop.begin_job("--mount source=data,target=/data");
    shop.assert_waits(shop.lab.spawn("m1", &["volume", "move", "--to", "w2", "data"]));
}

#[test]
fn a_node_with_the_data_of_a_service_leaves_only_after_that_has_moved() {
    let shop = Shop::new();
    shop.lab.run_ok("m1", &["exec", "db", "sh", "-c", "echo kept >/data/note"]);
    let refused = shop.lab.try_run("w1", &["leave"]);
    assert!(refused.code != 0 && refused.err.contains("cluster node drain --move-volumes w1"), "{refused:?}");
    assert_eq!(shop.availability("w1").as_deref(), Some("active"));
    shop.run("node drain --move-volumes w1");
    shop.lab.run_ok("w1", &["leave"]);
    shop.lab.until_running("m1", "db", 1);
    assert_eq!(shop.lab.run_ok("m1", &["exec", "db", "cat", "/data/note"]).out, "kept\n");
}
