//! Validates a container spec: its image, process, hostnames and DNS settings.

use std::net::IpAddr;
use std::str::FromStr;

use cluster_types::compose::is_resolvable_name;
use cluster_types::{ContainerSpec, HOST_GATEWAY, HostNamespace, ImageRef, NetworkMode, TaskSpec};

use super::syntax::{self, Quoted};
use super::{Problems, compose, duration, health, isolation, labels, logging, mounts, security, versioned_files};
use crate::base::template;

pub(super) fn check(problems: &mut Problems, task: &TaskSpec) {
    let container = &task.container;
    if let Err(error) = ImageRef::from_str(&container.image) {
        problems.add("image", format!("{} is not a valid image reference: {}", Quoted(&container.image), error.reason));
    }
    process(problems, container);
    names(problems, container);
    labels(problems, &container.labels);
    mounts::check(problems, &container.mounts);
    let has_own_processes = !container.isolation.shares_namespace(HostNamespace::Pid);
    if let Some(place) = container.mounts.iter().position(|mount| mount.is_host_proc() && has_own_processes) {
        problems.add(
            &format!("mounts[{place}].target"),
            "the host's /proc needs the host's PID namespace: add `pid: host`, or mount it at /host/proc",
        );
    }
    versioned_files::check(problems, container);
    security::check(problems, task);
    isolation::check(problems, container);
    logging::check(problems, &container.logging);
    if task.network == NetworkMode::None && container.hosts.iter().any(|line| line.ends_with(HOST_GATEWAY)) {
        problems.add("hosts", "host-gateway cannot be used by a container without a network");
    }
    health::check(problems, container);
    if let Some(options) = &container.compose {
        problems.within("compose", |problems| compose::check(problems, task, options));
        problems.within("compose", |problems| super::hooks::check(problems, options));
        problems.within("compose", |problems| super::uploads::check(problems, container));
    }
    duration(problems, "stop_grace", container.stop_grace);
}

fn process(problems: &mut Problems, container: &ContainerSpec) {
    let command = container.command.as_deref().unwrap_or_default();
    if command.first().is_some_and(String::is_empty) {
        problems.add("command[0]", "must not be empty: specify an executable, or omit the command");
    }
    problems.each("command", command, |problems, text| check_no_nul(problems, text));
    problems.each("args", &container.args, |problems, text| check_no_nul(problems, text));
    problems.each("env", &container.env, |problems, variable| {
        check_no_nul(problems, variable);
        match variable.split_once('=') {
            None => problems.add("", format!("{} has no `=`: use KEY=VALUE", Quoted(variable))),
            // The value may be a secret, so it is not included in the message.
            Some(("", _)) => problems.add("", "has no name before the `=`: use KEY=VALUE"),
            Some((key, value)) => {
                if let Some(problem) = template::problem(value) {
                    problems.add("", format!("{} {problem}", Quoted(key)));
                }
            }
        }
    });
    if let Some((dir, reason)) = container.dir.as_ref().and_then(|dir| Some((dir, mounts::check_path(dir).err()?))) {
        problems.add("dir", format!("{} {reason}", Quoted(dir)));
    }
    if let Some(user) = container.user.as_ref().filter(|user| !is_user(user)) {
        problems.add("user", format!("{} is not a valid user: use USER or USER:GROUP, with names or numeric IDs", Quoted(user)));
    }
    problems.each("groups", &container.groups, |problems, group| {
        if !is_account(group) {
            problems.add("", format!("{} is not a valid group: use a name or a numeric ID", Quoted(group)));
        }
    });
}

fn names(problems: &mut Problems, container: &ContainerSpec) {
    if let Some(problem) = container.hostname.as_deref().and_then(template::problem) {
        problems.add("hostname", problem);
    } else if let Some(name) = container.hostname.as_ref().filter(|name| !template::has_field(name) && !is_hostname_of(container, name)) {
        problems.add("hostname", format!("{} is not a valid hostname: use at most 63 letters, digits, - and .", Quoted(name)));
    }
    problems.each("hosts", &container.hosts, |problems, line| match line.split_once(':') {
        Some((name, address))
            if (syntax::is_host_name(name) || container.compose.is_some() && is_resolvable_name(name))
                && (address == HOST_GATEWAY || address.parse::<IpAddr>().is_ok()) => {}
        Some(_) | None => problems.add("", format!("{} is not a valid host entry: use NAME:ADDRESS", Quoted(line))),
    });
    if let Some(domain) = container.domain.as_ref().filter(|domain| !syntax::is_host_name(domain)) {
        problems.add("domain", format!("{} is not a valid domain: use a name such as shop.example", Quoted(domain)));
    }
    problems.each("dns_search", &container.dns_search, |problems, domain| {
        if domain != "." && !syntax::is_host_name(domain.trim_end_matches('.')) {
            problems.add("", format!("{} is not a valid domain: use a name such as shop.example", Quoted(domain)));
        }
    });
    problems.each("dns_options", &container.dns_options, |problems, option| {
        let is_word = !option.is_empty() && option.chars().all(|c| c.is_ascii_alphanumeric() || "-_:".contains(c));
        if !is_word {
            problems.add("", format!("{} is not a valid DNS option: use a resolver option such as timeout:2", Quoted(option)));
        }
    });
    problems.each("dns", &container.dns, |problems, server| {
        if server.parse::<IpAddr>().is_err() {
            problems.add("", format!("{} is not an IP address", Quoted(server)));
        }
    });
}

/// Returns whether a container may have this host name. Compose accepts any that the kernel does.
fn is_hostname_of(container: &ContainerSpec, name: &str) -> bool {
    syntax::is_host_name(name) || container.compose.is_some() && name.len() <= 64 && is_resolvable_name(name)
}

fn check_no_nul(problems: &mut Problems, text: &str) {
    if syntax::has_nul(text) {
        problems.add("", "must not contain a NUL character");
    }
}

fn is_user(user: &str) -> bool {
    match user.split_once(':') {
        None => is_account(user),
        Some((user, group)) => is_account(user) && is_account(group),
    }
}

/// Returns whether the text is a valid name or ID for `/etc/passwd` and `/etc/group`.
fn is_account(text: &str) -> bool {
    !text.is_empty() && text.len() <= 256 && !text.contains(|c: char| c == ':' || c.is_whitespace() || c.is_control())
}
