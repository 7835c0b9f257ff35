//! Checks the daemon's metrics, and that the dashboard and alert rules in `deploy/monitoring` use
//! only metrics that it exports. Prometheus is not needed.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use cluster_cli_tests::{Daemon, free_address};
use serde_json::Value;

/// Sends a GET request and returns the status line and body of the response.
fn get(address: &str, path: &str) -> (String, String) {
    let mut stream = TcpStream::connect(address).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.lines().next().unwrap().to_owned(), body.to_owned())
}

/// Returns every expression in the dashboard and the alert rules.
fn expressions() -> Vec<String> {
    fn find(value: &Value, found: &mut Vec<String>) {
        match value {
            Value::Object(fields) => {
                found.extend(fields.get("expr").and_then(Value::as_str).map(str::to_owned));
                fields.values().for_each(|value| find(value, found));
            }
            Value::Array(items) => items.iter().for_each(|item| find(item, found)),
            _ => {}
        }
    }
    let mut found = Vec::new();
    find(&serde_json::from_str(include_str!("../../../../deploy/monitoring/grafana.json")).unwrap(), &mut found);
    let rules = include_str!("../../../../deploy/monitoring/alerts.yaml").lines();
    found.extend(rules.filter_map(|line| line.trim().strip_prefix("expr: ")).map(str::to_owned));
    found
}

/// Returns the metrics that an expression uses, each with its label matchers, such as
/// `state="down"`.
fn referenced_metrics(expression: &str) -> Vec<(String, Vec<String>)> {
    let is_word = |character: char| character.is_ascii_alphanumeric() || character == '_';
    let mut asked = Vec::new();
    for (place, _) in expression.match_indices("cluster_").chain(expression.match_indices("process_")) {
        let inside = expression[..place].ends_with(is_word);
        let name: String = expression[place..].chars().take_while(|character| is_word(*character)).collect();
        let labels =
            expression[place + name.len()..].strip_prefix('{').and_then(|rest| rest.split_once('}')).map_or("", |(labels, _)| labels);
        // Skip `job`, which Prometheus adds, and regular expression matchers.
        let labels = labels.split(',').filter(|label| !label.is_empty() && !label.starts_with("job") && !label.contains('~'));
        if !inside {
            asked.push((name, labels.map(str::to_owned).collect()));
        }
    }
    asked
}

#[test]
fn dashboards_and_alerts_use_only_exported_metrics() {
    let monitors = free_address();
    let daemon = Daemon::start_with(&format!("metrics-addr = {monitors:?}"));
    let (status, why) = get(&monitors, "/healthz");
    assert_eq!((status.as_str(), why.as_str()), ("HTTP/1.1 503 Service Unavailable", "this host is not in a cluster\n"));
    daemon.ok(&["init", "--advertise-addr", &daemon.address]);
    daemon.ok(&["service", "create", "--name", "web", "--replicas", "3", "--route", "https://web.test", "nginx"]);
    daemon.ok(&["service", "create", "--name", "yearly", "--mode", "replicated-job", "--schedule", "0 0 1 1 *", "--detach", "nginx"]);
    assert_eq!(get(&monitors, "/healthz"), ("HTTP/1.1 200 OK".to_owned(), "ok\n".to_owned()));
    assert!(get(&monitors, "/").0.contains("404") && get(&monitors, "/metrics/").0.contains("404"));

    daemon.until("the metrics are up to date", || {
        get(&monitors, "/metrics").1.contains("cluster_service_serving_tasks{service=\"web\"} 3\n")
    });
    daemon.until("a missing certificate is reported", || get(&monitors, "/metrics").1.contains("{name=\"web.test\"} 0\n"));
    let page = get(&monitors, "/metrics").1;
    for line in ["swarm_manager_nodes{state=\"ready\"} 1", "swarm_manager_tasks_total{state=\"running\"} 3", "cluster_raft_leader 1"] {
        assert!(page.lines().any(|told| told == line), "{line}\n{page}");
    }
    assert!(page.contains("cluster_service_desired_tasks{service=\"yearly\"} 0\n"), "{page}");
    let expressions = expressions();
    assert!(expressions.len() > 20);
    for (name, labels) in expressions.iter().flat_map(|expression| referenced_metrics(expression)) {
        let is_told = |line: &str| line.split(['{', ' ']).next() == Some(&name) && labels.iter().all(|label| line.contains(label));
        // The fake runtime cannot store backups, so the multi-host tests check the samples of these families.
        let is_declared = name.starts_with("cluster_backup_") && page.contains(&format!("# TYPE {name} "));
        assert!(is_declared || page.lines().any(is_told), "the daemon does not export {name} {labels:?}");
    }
    assert_valid_exposition(&page);
}

/// Asserts the rules of the Prometheus text format that scrapers rely on.
fn assert_valid_exposition(page: &str) {
    let mut seen = BTreeSet::new();
    let mut family = "";
    for line in page.lines() {
        if let Some(typed) = line.strip_prefix("# TYPE ") {
            let kind;
            (family, kind) = typed.split_once(' ').unwrap();
            assert!(seen.insert(family.to_owned()), "{family} appears twice");
            // Docker's gauges also end in `_total`.
            assert!(family.ends_with("_total") == (kind == "counter") || family.starts_with("swarm_"), "{line}");
        } else if !line.starts_with('#') {
            let (sample, value) = line.rsplit_once(' ').unwrap();
            assert_eq!(sample.split('{').next(), Some(family), "{line}");
            assert!(value.parse::<f64>().is_ok() && seen.insert(sample.to_owned() + "{}"), "{line}");
        }
    }
}
