//! Validates kernel-related settings: capabilities, ulimits, sysctls and signals. Unknown names are
//! rejected here, so that a task does not fail on every node in turn.

use std::collections::BTreeSet;

use cluster_types::linux::{CAPABILITIES, ULIMITS};
use cluster_types::{HostNamespace, NetworkMode, TaskSpec};

use super::Problems;
use super::syntax::Quoted;

/// The sysctls of the IPC namespace. All of `fs.mqueue.*` and `net.*` are namespaced too.
const IPC_SYSCTLS: [&str; 8] = [
    "kernel.msgmax",
    "kernel.msgmnb",
    "kernel.msgmni",
    "kernel.sem",
    "kernel.shmall",
    "kernel.shmmax",
    "kernel.shmmni",
    "kernel.shm_rmid_forced",
];

/// The signal names from signal(7), without `SIG`. Synonyms are left out, because the runtime
/// accepts one name per signal.
const SIGNALS: [&str; 33] = [
    "ABRT", "ALRM", "BUS", "CHLD", "CONT", "FPE", "HUP", "ILL", "INT", "IO", "KILL", "PIPE", "PROF", "PWR", "QUIT", "RTMAX", "RTMIN",
    "SEGV", "STKFLT", "STOP", "SYS", "TERM", "TRAP", "TSTP", "TTIN", "TTOU", "URG", "USR1", "USR2", "VTALRM", "WINCH", "XCPU", "XFSZ",
];

pub(super) fn check(problems: &mut Problems, task: &TaskSpec) {
    let container = &task.container;
    problems.each("cap_add", &container.cap_add, |problems, name| capability(problems, name));
    problems.each("cap_drop", &container.cap_drop, |problems, name| capability(problems, name));
    ulimits(problems, task);
    for (name, value) in &container.sysctls {
        if let Some(reason) = sysctl(name, value, task) {
            problems.add("sysctls", format!("{} {reason}", Quoted(name)));
        }
    }
    if let Some(signal) = container.stop_signal.as_ref().filter(|signal| !is_signal(signal)) {
        problems
            .add("stop_signal", format!("{} is not a valid signal: use a name such as SIGTERM, or a number from 1 to 64", Quoted(signal)));
    }
}

fn capability(problems: &mut Problems, name: &str) {
    let upper = name.to_ascii_uppercase();
    let bare = upper.strip_prefix("CAP_").unwrap_or(&upper);
    if bare != "ALL" && !CAPABILITIES.contains(&bare) {
        problems.add("", format!("{} is not a known capability: use a name such as NET_ADMIN, or ALL", Quoted(name)));
    }
}

fn ulimits(problems: &mut Problems, task: &TaskSpec) {
    let mut names = BTreeSet::new();
    problems.each("ulimits", &task.container.ulimits, |problems, ulimit| {
        if !ULIMITS.contains(&ulimit.name.as_str()) {
            problems.add("name", format!("{} is not a known ulimit: use one of {}", Quoted(&ulimit.name), ULIMITS.join(", ")));
        }
        if ulimit.soft > ulimit.hard {
            problems.add("soft", format!("{} exceeds the hard limit of {}", ulimit.soft, ulimit.hard));
        }
    });
    for (place, ulimit) in task.container.ulimits.iter().enumerate() {
        if !names.insert(&ulimit.name) {
            problems.add(&format!("ulimits[{place}].name"), format!("{} is set twice", Quoted(&ulimit.name)));
        }
    }
}

/// Returns why a sysctl cannot be set for a single container.
fn sysctl(name: &str, value: &str, task: &TaskSpec) -> Option<&'static str> {
    let plain = name.split('.').all(|part| !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric() || "_-".contains(c)));
    let of_network = name.starts_with("net.");
    if !plain {
        return Some("is not a valid sysctl: use a name such as net.core.somaxconn");
    }
    if !of_network && !name.starts_with("fs.mqueue.") && !IPC_SYSCTLS.contains(&name) {
        return Some("would affect the whole host: only net.*, fs.mqueue.* and the IPC parameters in kernel.* can be set per container");
    }
    if of_network && task.network == NetworkMode::Host {
        return Some("would affect the whole host, because the container uses host networking");
    }
    if of_network && task.sidecar_of().is_some() {
        return Some("belongs to the service whose network the container shares: set it on that service");
    }
    if !of_network && task.container.isolation.shares_namespace(HostNamespace::Ipc) {
        return Some("would affect the whole host, because the container shares the host's IPC namespace");
    }
    (value.trim().is_empty() || value.contains(|c: char| c.is_control() && c != '\t'))
        .then_some("must have a non-empty value without line breaks")
}

/// Accepts forms such as `SIGTERM`, `TERM`, `15`, `SIGRTMIN+3` and `SIGRTMAX-1`. As in Docker,
/// real-time offsets are at most 15.
fn is_signal(text: &str) -> bool {
    if let Ok(number) = text.parse::<u8>() {
        return (1..=64).contains(&number);
    }
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("SIG").unwrap_or(&upper);
    let offset = |rest: &str| rest.starts_with(|c: char| c.is_ascii_digit()) && rest.parse::<u8>().is_ok_and(|offset| offset <= 15);
    let real_time = name.strip_prefix("RTMIN+").or_else(|| name.strip_prefix("RTMAX-"));
    SIGNALS.contains(&name) || real_time.is_some_and(offset)
}
