//! Logs outlive their containers and their service, and a search covers all hosts.

use cluster_lab::Lab;

/// The script prints a line with the service's variable `RELEASE`, and another line.
const SCRIPT: &str = "echo started release $RELEASE; echo unrelated; exec /bin/serve >/dev/null";

fn search(lab: &Lab, flags: &[&str]) -> Vec<String> {
    lab.run_ok("m1", &[&["logs", "--raw", "app"], flags].concat()).out.lines().map(str::to_owned).collect()
}

#[test]
fn the_logs_of_a_removed_service_are_found_on_all_hosts() {
    let mut lab = Lab::cluster(&["m1"], &["w1"]);
    let mut ends = Vec::new();
    for (release, host) in [(1, "w1"), (2, "m1"), (3, "w1")] {
        let (variable, place) = (format!("RELEASE={release}"), format!("node.hostname=={host}"));
        lab.run_ok("m1", &["service", "create", "--name", "app", "-e", &variable, "--constraint", &place, "web", "sh", "-c", SCRIPT]);
        lab.until("each release has logged once", || (search(&lab, &["--since", "1h"]).len() == 2 * release).then_some(()));
        lab.run_ok("m1", &["service", "rm", "app"]);
        ends.push(lab.shell("m1", "date -u +%FT%T.%NZ").out.trim().to_owned());
    }
    let containers = |host| lab.list(host, &["status"]).first().map(|status| status["Containers"].clone());
    lab.until("the containers are gone", || (containers("m1")? == 0 && containers("w1")? == 0).then_some(()));
    lab.kill_daemon("w1", "KILL");
    lab.start("w1");

    let all = [1, 2, 3].map(|release| format!("started release {release}"));
    lab.until("the restarted node has its archive", || (search(&lab, &["--since", "3d", "--grep", "release [0-9]"]) == all).then_some(()));
    assert_eq!(search(&lab, &["--since", &ends[0], "--until", &ends[1]]), [&all[1], "unrelated"]);
    assert!(search(&lab, &["--since", "3d", "--until", "2d"]).is_empty());
    for (flags, code, words) in [
        ("app", 3, "--since 14d app"),
        ("--since 1h apq", 3, "apq"),
        ("--grep ( app", 2, "unclosed group"),
        ("--since 2d --until 3d app", 2, "ends before it starts"),
    ] {
        let answer = lab.try_run("m1", &Vec::from_iter(["logs"].into_iter().chain(flags.split(' '))));
        assert!(answer.code == code && answer.err.contains(words), "{flags}: {answer:?}");
    }

    lab.power_off("w1");
    let partial = lab.run_ok("m1", &["logs", "--grep", "release", "app"]);
    assert!(partial.out.starts_with("app.1") && partial.out.ends_with("@m1 | started release 2\n"), "{partial:?}");
    assert!(partial.err.contains("w1: ") && partial.err.contains("are missing"), "{partial:?}");
}

#[test]
fn a_burst_is_archived_and_a_removed_name_is_not_taken_for_an_id() {
    let lab = Lab::cluster(&["m1"], &[]);
    let other = lab.run_ok("m1", &["service", "create", "--quiet", "--name", "other", "web"]).out;
    let name = &other[..2];
    lab.run_ok(
        "m1",
        &["service", "create", "--name", name, "--mode", "replicated-job", "--log-opt", "max-size=100k", "web", "seq", "200000"],
    );
    lab.run_ok("m1", &["service", "rm", name]);
    let found = || lab.try_run("m1", &["logs", "--grep", "000$", name]).out.lines().count();
    lab.until("every part of the output is found", || (found() == 200).then_some(()));
}
