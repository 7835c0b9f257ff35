//! The commands for autoscaling, sleep and predictions.

use cluster_cli_tests::Daemon;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

#[test]
fn impossible_settings_are_refused_and_updates_keep_the_count() {
    let daemon = Daemon::start();
    daemon.ok(&["init", "--advertise-addr", &daemon.address]);
    daemon.ok(&words("service create --name web --autoscale 2..5 nginx"));
    for (line, reason) in [
        ("service update --autoscale 2.. web", "no maximum"),
        ("service update --autoscale 6..5 web", "above its maximum"),
        ("service update --autoscale 1..4000000000 web", "cannot be reached"),
        ("service update --autoscale-rate 10 web", "need a route"),
        ("service update --autoscale off --autoscale-cpu 10 web", "requires a range"),
        ("service update --mount-add source=data,target=/data web", "write to the volume data"),
        ("service update --sleep-after soon web", "--sleep-after"),
        ("service update --sleep-after 1m --publish-add 53:53/udp web", "only TCP"),
        ("service create --mode global --autoscale 1..2 nginx", "global"),
        ("service scale web=9", "between 2 and 5"),
    ] {
        let output = daemon.try_run(&words(line));
        assert!(output.code != 0 && output.stderr.contains(reason), "{line}: {}", output.stderr);
    }
    let count_after = |line| {
        daemon.ok(&words(line));
        daemon.ok(&words("service inspect --format {{.Spec.Mode.Replicated.Replicas}} web")).stdout
    };
    assert_eq!(
        ["why web", "scale web=4", "service update -d --image httpd web", "service update -d --autoscale 1..3 web"].map(count_after),
        ["2\n", "4\n", "4\n", "3\n"]
    );
    daemon.until("why shows the arithmetic", || daemon.ok(&words("why web")).stdout.contains("% CPU / 70"));
}

#[test]
fn predictions_name_what_finds_no_room_and_change_nothing() {
    let daemon = Daemon::start();
    daemon.ok(&["init", "--advertise-addr", &daemon.address]);
    daemon.ok(&words("service create -d --name web --replicas 3 --replicas-max-per-node 1 nginx"));
    daemon.ok(&words("service create --name db --mount source=data,target=/data postgres"));
    let (node, before) = (daemon.ok(&words("node ls -q")).stdout, daemon.ok(&words("service ps -q web")).stdout);
    let text = |scenario: &str| daemon.ok(&words(&format!("what-if {scenario}"))).stdout;
    assert!(text("scale web=50").contains("web would have 49 pending"));
    assert!(text("add 2").contains("new-1 +1, new-2 +1"), "{}", text("add 2"));
    let lost = text(&format!("lose {}", node.trim()));
    assert!(lost.contains("lose their quorum") && lost.contains("The volume data"), "{lost}");
    for line in ["what-if lose zone=a", "what-if scale api=1", "what-if add 1001", "what-if add 1 --like nobody"] {
        assert_ne!(daemon.try_run(&words(line)).code, 0, "{line}");
    }
    assert_eq!((daemon.ok(&words("node ls -q")).stdout, daemon.ok(&words("service ps -q web")).stdout), (node, before));
}
