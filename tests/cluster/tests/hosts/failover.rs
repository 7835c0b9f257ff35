//! When the leader is killed, another manager takes over and no container is affected.

use std::collections::BTreeMap;
use std::time::Instant;

use cluster_lab::{Lab, Report, StreamingCommand, containers};

const KILLS: usize = 10;

#[test]
fn scaling_works_after_a_leader_failover_and_containers_are_unaffected() {
    let managers = ["m1", "m2", "m3"];
    let mut lab = Lab::cluster(&managers, &["w1", "w2"]);
    for worker in ["w1", "w2"] {
        lab.run_ok("m1", &["node", "update", "--label-add", "tier=web", worker]);
    }
    lab.run_ok("m1", &["service", "create", "--name", "web", "--replicas", "4", "--constraint", "node.labels.tier==web", "web"]);
    lab.run_ok("m1", &["service", "create", "--name", "idle", "--replicas", "0", "web"]);
    let before = containers(&lab, "m1", "web");
    assert_eq!(before.len(), 4);
    let count = "i=0; while :; do i=$((i+1)); echo $i; sleep 0.1; done";
    let pinned = ["--constraint", "node.labels.tier==web", "--entrypoint", "/bin/sh"];
    lab.run_ok("m1", &[&["service", "create", "--name", "count", "--replicas", "2"][..], &pinned, &["web", "-c", count]].concat());
    let follower = StreamingCommand::begin(&lab, "m1", &["service", "logs", "--follow", "count"]);
    // Only a stream that is already open is resumed.
    let first_line = follower.next_line();
    let mut report = Report::default();
    for round in 1..=KILLS {
        let leader = lab.leader(&managers);
        let other = managers.into_iter().find(|manager| *manager != leader).unwrap();
        let killed = Instant::now();
        lab.kill_daemon(&leader, "KILL");
        let scale = format!("idle={}", round % 2);
        lab.until("another manager accepts a write", || {
            (lab.try_run(other, &["service", "scale", "--detach", &scale]).code == 0).then_some(())
        });
        report.add(killed.elapsed());
        lab.start(&leader);
    }
    report.print("leader killed -> next `service scale` accepted");
    assert_eq!(containers(&lab, "m1", "web"), before, "no container was touched");
    assert_log_is_complete(&lab, first_line, follower);

    let leader = lab.leader(&managers);
    let down = managers.into_iter().find(|manager| *manager != leader).unwrap();
    lab.kill_daemon(down, "TERM");
    let told = lab.log_bytes(&leader);
    for round in 0..KILLS {
        lab.run_ok(&leader, &["service", "scale", "--detach", &format!("idle={}", round % 2)]);
    }
    let told = lab.log_bytes(&leader) - told;
    assert!(told < 10_000, "{told} bytes of log about a manager that is down:\n{}", lab.logs());
}

/// Waits until the log follower has caught up, and asserts that it received each task's numbers
/// exactly once and in order.
fn assert_log_is_complete(lab: &Lab, first_line: String, mut follower: StreamingCommand) {
    let last = numbers(lab.run_ok("m1", &["service", "logs", "--tail", "1", "count"]).out.lines().map(str::to_owned));
    let mut heard = numbers([first_line].into_iter());
    lab.until("the follower has received the last numbers", || {
        for (task, said) in numbers(follower.new_lines()) {
            heard.entry(task).or_default().extend(said);
        }
        last.iter().all(|(task, said)| heard.get(task).is_some_and(|heard| heard.last() >= said.last())).then_some(())
    });
    assert_eq!(heard.len(), 2, "{:?}", heard.keys());
    for (task, heard) in heard {
        let all: Vec<u64> = (1..=heard.len() as u64).collect();
        assert_eq!(heard, all, "{task}: a line was lost or duplicated");
    }
}

/// Parses the numbers from lines such as `count.1@w1 | 7`, grouped by task.
#[expect(clippy::unwrap_used, reason = "a test fails by panicking")]
fn numbers(lines: impl Iterator<Item = String>) -> BTreeMap<String, Vec<u64>> {
    let mut all: BTreeMap<String, Vec<u64>> = BTreeMap::new();
    for line in lines {
        let (task, number) = line.split_once(" | ").unwrap_or_else(|| panic!("{line}"));
        all.entry(task.to_owned()).or_default().push(number.parse().unwrap());
    }
    all
}

#[test]
fn without_a_quorum_writes_are_rejected_and_containers_keep_running() {
    let mut lab = Lab::cluster(&["m1", "m2", "m3"], &["w1"]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--replicas", "2", "--constraint", "node.role==worker", "web"]);
    let before = containers(&lab, "m1", "web");
    lab.power_off("m2");
    lab.power_off("m3");
    let asked = Instant::now();
    let refused = lab.try_run("m1", &["service", "scale", "--detach", "web=3"]);
    let mut report = Report::default();
    report.add(asked.elapsed());
    report.print("no quorum -> a write is refused");
    assert_eq!(refused.code, 75, "{}{}", refused.out, refused.err);
    assert!(refused.err.contains("leader") || refused.err.contains("quorum"), "{}", refused.err);
    for container in &before {
        let alive = lab.shell("w1", &format!("test -e /proc/{}", container.pid));
        assert_eq!(alive.code, 0, "{container:?} was touched");
    }
    lab.power_on("m2");
    lab.until("writes are accepted again", || (lab.try_run("m1", &["service", "scale", "--detach", "web=3"]).code == 0).then_some(()));
    lab.until_running("m1", "web", 3);
}
