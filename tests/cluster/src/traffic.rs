//! Sends requests from hosts and from container networks with `src/bin/load.rs`, and resolves names
//! as containers do.

use std::collections::BTreeSet;
use std::process::Child;

use serde_json::Value;

use crate::Lab;
use crate::lab::{CommandOutput, built_binary};

/// The number of connections of a background client.
const CONNECTIONS: &str = "8";
/// The address of the containers' DNS server.
const RESOLVER: &str = "169.254.1.53";

/// The network namespace of a running container, identified by its host and its init process.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContainerNetwork {
    /// The host's name.
    pub host: String,
    /// The ID of the container's init process on that host.
    pub pid: u64,
}

/// Returns the network of each running task of a service, as reported by `manager`.
#[must_use]
pub fn container_networks(lab: &Lab, manager: &str, service: &str) -> Vec<ContainerNetwork> {
    let tasks = lab.list(manager, &["service", "ps", service, "--no-trunc", "--filter", "desired-state=running"]);
    let tasks: Vec<&str> = tasks.iter().filter(|task| task["Node"] != "").filter_map(|task| task["ID"].as_str()).collect();
    let inspected = lab.list(manager, &[&["service", "inspect"], tasks.as_slice()].concat());
    let place = |task: &Value| {
        let pid = task["Status"]["ContainerStatus"]["PID"].as_u64()?;
        Some(ContainerNetwork { host: task["NodeHostname"].as_str()?.to_owned(), pid })
    };
    inspected.iter().filter_map(place).collect()
}

/// Runs a command in a container's network namespace. It uses the host's file system, because the
/// images contain few tools.
#[must_use]
pub fn run_in_network(lab: &Lab, container: &ContainerNetwork, command: &str) -> CommandOutput {
    lab.shell(&container.host, &format!("nsenter --target {} --net {command}", container.pid))
}

/// Sends requests from a host to `address:port` over four connections. `way` is a mode of
/// `src/bin/load.rs`.
#[must_use]
pub fn load(lab: &Lab, from: &str, to: &str, requests: usize, way: &str) -> Value {
    let command = format!("{} {to} 4 {requests} {way}", built_binary("load").display());
    lab.shell(from, &command).json().pop().expect("the load generator's report")
}

/// Sends requests from a container's network, one at a time.
#[must_use]
pub fn load_within(lab: &Lab, container: &ContainerNetwork, to: &str, requests: usize, way: &str) -> Value {
    let command = format!("{} {to} 1 {requests} {way}", built_binary("load").display());
    run_in_network(lab, container, &command).json().pop().expect("the load generator's report")
}

/// Returns the targets (`address:port`) that respond to a request from a container's network. The
/// requests run concurrently, because an unresponsive target takes the full client timeout.
#[must_use]
pub fn responding_targets(lab: &Lab, container: &ContainerNetwork, targets: &[String]) -> Vec<String> {
    std::thread::scope(|scope| {
        let ask = |to| move || response_count(&load_within(lab, container, to, 1, "new")) > 0;
        let asked: Vec<_> = targets.iter().map(|to| (to, scope.spawn(ask(to)))).collect();
        let answers = asked.into_iter().filter_map(|(to, asked)| asked.join().expect("the thread's result").then_some(to));
        answers.cloned().collect()
    })
}

/// Returns the number of successful requests.
#[must_use]
pub fn response_count(answers: &Value) -> u64 {
    answers["requests"].as_u64().expect("a number") - answers["failed"].as_u64().expect("a number")
}

/// Returns the names of the containers that responded.
#[must_use]
pub fn responders(answers: &Value) -> BTreeSet<String> {
    answers["containers"].as_object().expect("containers").keys().cloned().collect()
}

/// Starts sending requests from a host to `address:port`, `pause` milliseconds apart on each
/// connection, until [`finish_load`] is called.
#[must_use]
pub fn begin(lab: &Lab, from: &str, to: &str, way: &str, pause: &str) -> Child {
    let program = built_binary("load").display().to_string();
    lab.spawn_program(from, &program, &[to, CONNECTIONS, "-", way, pause])
}

/// Starts sending `rate` requests per second from a host to `address:port` until [`finish_load`] is
/// called. A slow request does not delay later ones.
#[must_use]
pub fn begin_at_rate(lab: &Lab, from: &str, to: &str, way: &str, rate: u32) -> Child {
    let program = built_binary("load").display().to_string();
    // Each request can block its connection for the client's timeout of 5 s.
    let connections = (rate * 6).to_string();
    lab.spawn_program(from, &program, &[to, &connections, "-", way, "0", &rate.to_string()])
}

/// Stops a background client and returns its report.
#[must_use]
pub fn finish_load(mut load: Child) -> Value {
    drop(load.stdin.take());
    let output = load.wait_with_output().expect("the load generator's output");
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{}", String::from_utf8_lossy(&output.stdout)))
}

/// Resolves a name in a container's network and returns the addresses.
#[must_use]
pub fn addresses(lab: &Lab, container: &ContainerNetwork, name: &str) -> BTreeSet<String> {
    let answer = run_in_network(lab, container, &format!("busybox nslookup {name} {RESOLVER}")).out;
    // Skip the DNS server's own address.
    let lines = answer.lines().skip_while(|line| !line.starts_with("Name:"));
    lines
        .filter_map(|line| line.strip_prefix("Address: ").or_else(|| line.strip_prefix("Address:")))
        .map(|word| word.trim().to_owned())
        .collect()
}

/// Starts the `echo` server directly on a host. Its responses do not name a container of any
/// service.
pub fn serve(lab: &Lab, host: &str, port: u16) {
    let program = built_binary("echo");
    lab.shell(host, &format!("{} {port} >/dev/null 2>&1 & echo $! >/run/echo-{port}", program.display()));
    let own = format!("127.0.0.1:{port}");
    lab.until(&format!("{host}'s own program serves port {port}"), || {
        (response_count(&load(lab, host, &own, 1, "keep")) == 1).then_some(())
    });
}

/// Stops the server that [`serve`] started.
pub fn stop_serving(lab: &Lab, host: &str, port: u16) {
    lab.shell(host, &format!("kill $(cat /run/echo-{port})"));
}
