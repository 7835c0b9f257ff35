//! Containers keep running, and lose no log lines, when their daemon is killed and restarted.

use std::time::{Duration, Instant};

use cluster_lab::{Lab, containers, serving};

const CONTAINERS: usize = 20;
const KILLS: usize = 20;

#[test]
fn a_killed_daemon_adopts_its_containers_after_a_restart() {
    let mut lab = Lab::cluster(&["m1"], &[]);
    let replicas = CONTAINERS.to_string();
    lab.run_ok("m1", &["service", "create", "--name", "web", "--replicas", &replicas, "web"]);
    let before = containers(&lab, "m1", "web");
    assert_eq!(before.len(), CONTAINERS);
    for _ in 0..KILLS {
        lab.kill_daemon("m1", "KILL");
        lab.start("m1");
        lab.until_running("m1", "web", CONTAINERS);
        assert_eq!(containers(&lab, "m1", "web"), before);
    }
}

/// The duration of an upgrade, which is much longer than the heartbeat timeout.
const SLOW_RESTART_DURATION: Duration = Duration::from_secs(12);

#[test]
fn a_single_replica_is_not_duplicated_during_a_slow_daemon_restart() {
    let mut lab = Lab::cluster(&["m1"], &["w1", "w2"]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--constraint", "node.role==worker", "web"]);
    let before = containers(&lab, "m1", "web");
    let (host, other) = if serving(&lab, "w1") == 1 { ("w1", "w2") } else { ("w2", "w1") };
    lab.kill_daemon(host, "TERM");
    let stopped = Instant::now();
    lab.until("the simulated upgrade is over", || {
        assert_eq!((serving(&lab, host), serving(&lab, other)), (1, 0), "after {:?}", stopped.elapsed());
        (stopped.elapsed() > SLOW_RESTART_DURATION).then_some(())
    });
    lab.start(host);
    lab.until_running("m1", "web", 1);
    assert_eq!(containers(&lab, "m1", "web"), before);
}

#[test]
fn no_log_line_is_lost_while_the_daemon_is_down() {
    let mut lab = Lab::cluster(&["m1"], &[]);
    let count = "i=0; while :; do i=$((i+1)); echo line $i; sleep 0.02; done";
    lab.run_ok("m1", &["service", "create", "--name", "count", "--entrypoint", "/bin/sh", "web", "-c", count]);
    for _ in 0..3 {
        lab.kill_daemon("m1", "KILL");
        lab.start("m1");
    }
    lab.until_running("m1", "count", 1);
    let logs = lab.run_ok("m1", &["service", "logs", "--raw", "count"]);
    assert_eq!(logs.err, "", "the command waits for a daemon that has just started");
    for (expected, line) in logs.out.lines().enumerate() {
        assert_eq!(line, format!("line {}", expected + 1));
    }
    assert!(logs.out.lines().count() > 20, "only {} lines", logs.out.lines().count());
}

#[test]
fn a_host_restarts_its_tasks_after_a_power_loss() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--mode", "global", "web"]);
    let before = containers(&lab, "m1", "web");
    lab.power_off("w1");
    lab.power_on("w1");
    lab.until("w1 runs its task again", || {
        let tasks = lab.running("m1", "web");
        (tasks.len() == 2 && containers(&lab, "m1", "web") != before).then_some(())
    });
}
