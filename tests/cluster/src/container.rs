//! Inspects containers through the kernel of their host. The process ID and start time distinguish
//! a container that kept running from one that was restarted.

use std::collections::BTreeSet;
use std::fs;

use serde_json::Value;

use crate::Lab;

/// The init process of a container.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Container {
    /// The task ID, from `service ps`.
    pub task: String,
    /// The process ID on the host.
    pub pid: u64,
    /// The start time, in clock ticks since boot. Together with the ID, it identifies the process
    /// uniquely.
    pub started: u64,
}

/// Returns the running containers of a service, as reported by `manager`.
#[must_use]
pub fn containers(lab: &Lab, manager: &str, service: &str) -> BTreeSet<Container> {
    let tasks = lab.run_ok(manager, &["service", "ps", service, "-q", "--no-trunc", "--filter", "desired-state=running"]);
    let tasks: Vec<&str> = tasks.out.split_whitespace().collect();
    if tasks.is_empty() {
        return BTreeSet::new();
    }
    let inspected = lab.list(manager, &[&["service", "inspect"], tasks.as_slice()].concat());
    inspected.iter().filter_map(|task| container(lab, task)).collect()
}

fn container(lab: &Lab, task: &Value) -> Option<Container> {
    let pid = task["Status"]["ContainerStatus"]["PID"].as_u64()?;
    let stat = lab.shell(task["NodeHostname"].as_str()?, &format!("cat /proc/{pid}/stat")).out;
    let started = stat.rsplit(") ").next()?.split(' ').nth(19)?.parse().ok()?;
    Some(Container { task: task["ID"].as_str()?.to_owned(), pid, started })
}

/// Counts the running containers of the image `web` on a host, including those unknown to the
/// managers.
#[must_use]
pub fn serving(lab: &Lab, host: &str) -> usize {
    processes(lab, host, "/bin/serve")
}

/// Counts the processes on a host whose command line contains `word`.
#[must_use]
pub fn processes(lab: &Lab, host: &str, word: &str) -> usize {
    let (first, rest) = word.split_at(1);
    // The brackets prevent grep from matching its own command line.
    let found = lab.shell(host, &format!("grep -la '[{first}]{rest}' /proc/[0-9]*/cmdline 2>/dev/null")).out;
    found.lines().count()
}

/// Counts the processes on all hosts whose command line contains `word`, which should be unique to
/// this lab. It scans only once, because separate scans per host could count both an exiting
/// process and its replacement.
#[must_use]
pub fn processes_anywhere(word: &str) -> usize {
    let has_word = |process: &fs::DirEntry| {
        let words = fs::read(process.path().join("cmdline")).unwrap_or_default();
        String::from_utf8_lossy(&words).contains(word)
    };
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    processes
        .filter(|process| process.file_name().to_string_lossy().starts_with(|first: char| first.is_ascii_digit()))
        .filter(has_word)
        .count()
}
