//! The commands for problems, channels, silences and thresholds, with bad input and with each role.

#![expect(clippy::unwrap_used, reason = "a helper that fails has failed its test")]

use std::net::TcpListener;

use cluster_cli_tests::{CommandOutput, Daemon};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn cluster_with_web() -> Daemon {
    let daemon = Daemon::start();
    daemon.ok(&["init", "--advertise-addr", &daemon.address]);
    daemon.ok(&words("service create --name web nginx"));
    daemon
}

#[track_caller]
fn assert_fails(output: &CommandOutput, reason: &str) {
    assert!(output.code != 0 && output.stderr.contains(reason) && !output.stderr.contains("SECRET"), "{reason}: {}", output.text());
}

/// Returns the URL of a server that closes every connection.
fn broken_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/SECRET", listener.local_addr().unwrap());
    std::thread::spawn(move || listener.incoming().for_each(drop));
    url
}

#[test]
fn the_status_names_a_problem_with_its_cause_without_any_channel() {
    let daemon = cluster_with_web();
    let problems = || daemon.objects(&["status"])[0]["Cluster"]["Problems"].as_array().unwrap().len();
    assert_eq!(problems(), 0);
    daemon.ok(&words("service create --detach --name db --constraint node.labels.disk==ssd postgres"));
    daemon.until("the problem is listed", || problems() == 1);
    let status = daemon.ok(&["status"]).stdout;
    assert!(
        ["service db is down", "cannot be scheduled", "cluster why db", "cluster notify add"].iter().all(|text| status.contains(text)),
        "{status}"
    );
}

#[test]
fn bad_input_is_explained_and_stores_nothing() {
    let daemon = cluster_with_web();
    for (line, reason) in [
        (format!("notify add {}", broken_server()).as_str(), "was not added"),
        ("notify add SECRET", "must start with a scheme"),
        ("notify test", "no channel"),
        ("alerts silence wbe", "wbe"),
        ("alerts silence web --for 0", "greater than 0"),
        ("alerts silence web --rule down", "service-down"),
        ("alerts set web --memory 90", "512m"),
        ("alerts set web --log-pattern (", "unclosed group"),
    ] {
        assert_fails(&daemon.try_run(&words(line)), reason);
    }
    assert_eq!(["notify ls", "alerts silences", "service history web"].map(|line| daemon.objects(&words(line)).len()), [0, 0, 1]);
    assert!(!daemon.log().contains("SECRET"));
}

#[test]
fn thresholds_accumulate_and_restart_nothing() {
    let daemon = cluster_with_web();
    let tasks = daemon.ok(&words("service ps -q web")).stdout;
    daemon.ok(&words("alerts set web --memory 90%"));
    assert_eq!(daemon.ok(&words("alerts set web --cpu 2")).stdout.trim(), r#"{"cpu":"2","memory":"90%"}"#);
    assert_eq!(daemon.ok(&words("alerts set web --reset")).stdout.trim(), "{}");
    assert_eq!(daemon.ok(&words("service ps -q web")).stdout, tasks);
}

#[test]
fn a_role_limits_channels_and_silences() {
    let daemon = cluster_with_web();
    let lines =
        ["alerts", "alerts silence web", "alerts unsilence web", "alerts silence --all", &format!("notify add {}", broken_server())];
    for (role, allowed) in [("read", 1), ("deploy", 3)] {
        let token = daemon.ok(&["token", "create", "--role", role, role]).stdout;
        for (index, line) in lines.iter().enumerate() {
            let mut command = cluster_cli_tests::command(&words(line));
            let output = command.env("CLUSTER_HOST", &daemon.address).env("CLUSTER_TOKEN", token.trim()).output().unwrap();
            let is_denied =
                ["does not allow", "requires the operator"].iter().any(|text| String::from_utf8_lossy(&output.stderr).contains(text));
            assert!(if index < allowed { output.status.success() } else { is_denied }, "{role}: {line}: {output:?}");
        }
    }
}
