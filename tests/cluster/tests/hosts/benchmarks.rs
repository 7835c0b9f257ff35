//! Runs each benchmark at a tiny size and checks its JSON, so that none of them breaks unnoticed.
//! The measured values only have to be positive.

#![expect(clippy::expect_used, reason = "a failed setup step fails the test")]

use std::path::Path;
use std::process::Command;

use cluster_lab::{Lab, binary, built_binary};
use serde_json::Value;

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];

/// Asserts that each of the space-separated JSON pointers refers to a positive number.
fn assert_positive(result: &Value, pointers: &str) {
    for pointer in pointers.split(' ') {
        assert!(result.pointer(pointer).and_then(Value::as_f64).is_some_and(|number| number > 0.0), "{pointer} is not positive: {result}");
    }
}

/// Runs `cluster-bench ARGUMENTS` on a host, checks the given figures and returns the result.
fn bench(lab: &Lab, host: &str, arguments: &str, positive: &str) -> Value {
    let output = lab.shell(host, &format!("{} {arguments}", built_binary("cluster-bench").display()));
    assert_eq!(output.code, 0, "{arguments}: {}", output.err);
    let result: Value = serde_json::from_str(&output.out).expect("the output is one JSON object");
    assert_eq!(result["bench"].as_str(), arguments.split(' ').next());
    assert_positive(&result, positive);
    result
}

/// Runs a command outside the lab's hosts and parses its output.
fn json_output(command: &mut Command) -> Value {
    let output = command.output().expect("the program starts");
    assert!(output.status.success(), "{command:?} failed: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("the output is one JSON value")
}

/// Returns the PID of a host's init process, as seen from outside the host.
fn init_pid(lab: &Lab, host: &str) -> String {
    std::fs::read_to_string(lab.directory().join(host).join("pid")).expect("the host is up").trim().to_owned()
}

/// Prepares `cluster-bench ARGUMENTS` to run outside the hosts, where it can disrupt any of them.
fn bench_from_outside(lab: &Lab, manager: &str, arguments: &str) -> Command {
    let mut command = Command::new(built_binary("cluster-bench"));
    command.args(["-H", &format!("unix:///proc/{}/root/run/cluster/api.sock", init_pid(lab, manager))]).args(arguments.split(' '));
    command
}

fn without_a_cluster(lab: &Lab) {
    let placed = bench(lab, "w1", "place --nodes 3 --tasks 20 --services 2 --rounds 1", "/decisions_per_second");
    assert_eq!(placed["placed"], 20);
    bench(lab, "w1", "network --services 3 --connections 4", "/load_ms /endpoint_change_ms /direct_us /service_us /published_us");

    // A host inherits the mounts of the switches of other labs, which disappear when those labs end.
    let resources = || lab.shell("w1", "find /sys/fs/cgroup -type d | sort; grep -v /run/netns/lab- /proc/mounts; ls /var/lib/cluster").out;
    let before = resources();
    let rates = "/cluster/containers_per_second /runc/containers_per_second /crun/containers_per_second";
    let started = bench(lab, "w1", "start --containers 2 --parallel 2 --rounds 1 --dir /var/lib/cluster/bench", "/containers");
    // The rates are rounded, so they can be zero on a busy machine.
    assert!(rates.split(' ').all(|rate| started.pointer(rate).is_some_and(Value::is_number)), "{started}");
    assert_eq!(resources(), before, "`cluster-bench start` left a cgroup, a mount or a file behind");
}

/// `cluster-bench lifecycle` kills containers by PID, so they must run on its own host.
fn on_one_node(lab: &Lab) {
    bench(lab, "m1", "lifecycle --image web --rounds 1", "/create_to_running/median_ms /killed_to_replaced/median_ms");
    bench(lab, "m1", "scale --image web --replicas 2 --rounds 1", "/started/per_second /ended/per_second");
    bench(lab, "m1", "commit --connections 1 --streams 2 --time 200ms", "/writes /median_ms");
    bench(lab, "m1", "agents --nodes 2 --tasks 4", "/seconds /join_seconds");
    bench(lab, "m1", "top --nodes 2 --tasks 4 --rounds 1", "/fewest_seen /median_ms");
    assert_eq!(lab.list("m1", &["node", "ls"]).len(), 1, "simulated nodes were left behind");
}

fn with_faults(lab: &Lab) {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/lab");
    let [cut, heal] = ["unplug", "plug"].map(|verb| format!("'{}' {verb} '{}' w1", script.display(), lab.directory().display()));
    let mut loss = bench_from_outside(lab, "m1", "loss --image web --node w1 --replicas 4 --rounds 1");
    assert_positive(&json_output(loss.args(["--cut", &cut, "--heal", &heal])), "/cut_to_replaced/median_ms");

    let leader = lab.leader(&MANAGERS);
    let daemon = format!("^{} daemon", binary().display());
    let pid = json_output(Command::new("pgrep").args(["--ns", &init_pid(lab, &leader), "--nslist", "pid", "-f", &daemon]));
    let follower = if leader == "m1" { "m2" } else { "m1" };
    let failover = json_output(&mut bench_from_outside(lab, follower, &format!("failover --time 2s --pid {pid}")));
    assert_positive(&failover, "/killed /writes /longest_gap_ms");
    assert_ne!(lab.leader(&[follower]), leader);
}

#[test]
fn every_bench_subcommand_reports_its_figures() {
    let mut lab = Lab::boot(&["m1", "m2", "m3", "w1"]);
    without_a_cluster(&lab);

    lab.start("m1");
    lab.form(&["m1"], &[]);
    lab.import("m1");
    on_one_node(&lab);

    for (host, role) in [("m2", "manager"), ("m3", "manager"), ("w1", "worker")] {
        lab.start(host);
        lab.join("m1", role, &[host]);
    }
    lab.until("all nodes are ready", || {
        (lab.list("m1", &["node", "ls"]).iter().filter(|node| node["Status"] == "Ready").count() == 4).then_some(())
    });
    with_faults(&lab);
}

/// `tests/run` builds the example, which is `manager/raft/examples/commit.rs`.
#[test]
fn the_raft_commit_benchmark_reports_its_figures() {
    let example = std::env::current_exe().expect("the test has a path").with_file_name("../examples/commit");
    let result = json_output(Command::new(example).arg("--quick"));
    assert_positive(&result, "/commits/0/latency_us /commits/1/latency_us /commits/2/latency_us /commits/3/latency_us /failover_ms/0");
}
