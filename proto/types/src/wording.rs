//! The only module that draws conclusions from the wording of the project's own messages. A test in
//! `tests/tidy` keeps it that way.
//!
//! Released versions have stored and sent these texts, so they can never change. New code passes a
//! [`Cause`] or another type, and adds nothing here.

use std::collections::BTreeMap;

use crate::backup::COMMAND_FAILED;
use crate::{Cause, Dependency, DependencyCondition, HealthState, Node, NodeFilter, TaskStatus, UpdateState, UpdateStatus};

/// Begins the part of an update's message that says why the order is not start-first.
pub const STOP_FIRST_NOTE: &str = "; old tasks stop first, because ";
/// Begins the part of a node's network report that is about its DNS server.
pub const DNS_UNAVAILABLE: &str = "container DNS is unavailable";

/// Returns the cause that a stored reason of the scheduler describes.
#[must_use]
pub fn pending_cause(reason: &str) -> Cause {
    let after = |prefixes: [&str; 2]| {
        let rest = prefixes.into_iter().find_map(|prefix| reason.strip_prefix(prefix))?;
        rest.split([' ', ',']).next().map(str::to_owned)
    };
    if let Some(service) = after(["waits for service ", "waits for a task of service "]) {
        let goals = [("to complete", DependencyCondition::Completed), ("to be healthy", DependencyCondition::Healthy)];
        let condition = goals.into_iter().find(|(suffix, _)| reason.ends_with(suffix)).unwrap_or_default().1;
        return Cause::Dependency(Dependency { service, condition });
    }
    match (after(["volume ", "the data of volume "]), excluded_nodes(reason)) {
        (Some(volume), _) => Cause::Volume(volume),
        (_, Some(nodes)) => Cause::NoNode(count_by_filter(nodes)),
        _ if reason.starts_with("waiting for") && reason.contains(", to share its ") => Cause::Parent,
        _ if reason.starts_with("waiting for") => Cause::VolumeInUse,
        _ if reason.starts_with("waits for the images") => Cause::Recovery,
        _ => Cause::Other,
    }
}

/// Returns the list of nodes in a reason of the scheduler, for use in another sentence.
#[must_use]
pub fn excluded_nodes(reason: &str) -> Option<&str> {
    reason.strip_prefix("no suitable node: ")
}

/// The first nodes are listed one by one, and the others as `and 9 more (REASON: 7, REASON: 2)`.
fn count_by_filter(nodes: &str) -> BTreeMap<NodeFilter, u64> {
    const FRAGMENTS: [(NodeFilter, &[&str]); 6] = [
        (NodeFilter::Availability, &["is down", "is disconnected", "not connected", "is paused", "is drained", "not ready", "or drained"]),
        (NodeFilter::Constraint, &["constraint"]),
        (NodeFilter::Resources, &["insufficient"]),
        (NodeFilter::Platform, &["platform"]),
        (NodeFilter::HostPort, &["already has port", "host port"]),
        (NodeFilter::MaxReplicas, &["max replicas"]),
    ];
    let (listed, counted) = nodes.split_once("; and ").unwrap_or((nodes, ""));
    let counted = counted.split(", ").filter_map(|part| part.trim_end_matches(')').rsplit_once(": "));
    let counted = counted.map(|(reason, count)| (reason, count.parse::<u32>().unwrap_or(1)));
    let mut counts = BTreeMap::new();
    for (reason, count) in listed.split("; ").map(|node| (node.split_once(' ').unwrap_or_default().1, 1)).chain(counted) {
        if let Some((filter, _)) = FRAGMENTS.iter().find(|(_, fragments)| fragments.iter().any(|fragment| reason.contains(fragment))) {
            *counts.entry(*filter).or_default() += u64::from(count);
        }
    }
    counts
}

/// Returns the cause that the error of an assigned task describes.
pub(crate) fn failure_cause(status: &TaskStatus, error: &str) -> Cause {
    let mentions = |word: &str| error.split(|c: char| !c.is_alphanumeric()).any(|other| other == word);
    let is_unhealthy = status.health.as_ref().is_some_and(|health| health.state == HealthState::Unhealthy);
    let rules = [
        (error.starts_with("waiting for"), Cause::NodeDown),
        (error.starts_with("image "), Cause::Image),
        (error.starts_with("the post_start hook"), Cause::Hook),
        (is_unhealthy && error.starts_with("unhealthy"), Cause::Unhealthy),
        (status.container.as_ref().is_some_and(|container| container.oom_killed), Cause::OutOfMemory),
        (error.starts_with("exit code "), Cause::Exit),
        (error.ends_with("the host restarted"), Cause::HostRestarted),
        (mentions("mount"), Cause::Mount),
        (mentions("executable"), Cause::Executable),
        (mentions("user") || mentions("group"), Cause::User),
        (mentions("port"), Cause::Port),
    ];
    rules.into_iter().find_map(|(applies, cause)| applies.then_some(cause)).unwrap_or(Cause::Other)
}

/// Cuts a stored message before the output of a container, a check or a command, which may contain secrets.
#[must_use]
pub fn without_output(message: &str) -> &str {
    let message = message.split(" (last output: ").next().unwrap_or_default();
    let check =
        ["unhealthy", " is not ready", " is starting", " hook", COMMAND_FAILED].iter().filter_map(|words| message.find(words)).min();
    check.and_then(|start| message[start..].find(": ").map(|length| &message[..start + length])).unwrap_or(message)
}

impl UpdateStatus {
    /// Returns the message without the part that repeats the state. For example, `update completed`
    /// becomes empty and `update paused: why` becomes `why`.
    #[must_use]
    pub fn detail(&self) -> &str {
        let word = match self.state {
            UpdateState::Updating => "in progress",
            UpdateState::Completed | UpdateState::RollbackCompleted => "completed",
            UpdateState::Paused | UpdateState::RollbackPaused => "paused",
            UpdateState::Canary | UpdateState::RollbackStarted => return &self.message,
        };
        let noun = if self.state.is_rollback() { "rollback " } else { "update " };
        let said = self.message.strip_prefix(noun).unwrap_or(&self.message);
        said.strip_prefix(word).map_or(&self.message, |rest| rest.trim_start_matches([':', ',', ' ']))
    }

    /// Returns what the message of a completed update adds to that fact, with its leading punctuation.
    #[must_use]
    pub fn caveats(&self) -> &str {
        self.message.strip_prefix("update completed").unwrap_or_default()
    }

    /// Returns whether the message has a [`STOP_FIRST_NOTE`].
    #[must_use]
    pub fn mentions_order(&self) -> bool {
        self.message.contains(STOP_FIRST_NOTE)
    }
}

/// What a problem in a node's network report is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NetworkPart {
    /// The DNS server for containers.
    Dns,
    /// The HTTP router.
    Router,
    /// A port that the HTTP router needs.
    RouterPort,
    /// The rest of the container network.
    DataPath,
}

impl NetworkPart {
    /// Returns the part that the first problem in a report is about.
    #[must_use]
    pub fn of(report: &str) -> Self {
        let prefixes = [(DNS_UNAVAILABLE, Self::Dns), ("the router ", Self::Router), ("port ", Self::RouterPort)];
        prefixes.into_iter().find(|(prefix, _)| report.starts_with(prefix)).map_or(Self::DataPath, |(_, part)| part)
    }
}

/// Returns whether a warning about a service says that it has tasks on a node with a network failure.
#[must_use]
pub fn is_network_warning(warning: &str) -> bool {
    warning.starts_with(Node::FAULT_WARNING)
}

/// Returns whether a warning about a new service is about its anonymous volumes.
#[must_use]
pub fn is_anonymous_volume_warning(warning: &str) -> bool {
    warning.contains("anonymous volume")
}

/// Returns whether an older daemon has denied a request only because it does not know the method.
#[must_use]
pub fn is_unknown_method(denial: &str) -> bool {
    denial.contains("is not for a caller of kind")
}

/// Returns whether the error of loading a Compose project says that there is none.
#[must_use]
pub fn is_missing_project(error: &str) -> bool {
    error.contains("no Compose file found")
}

/// Returns the command and the exit code in the error of a build whose `RUN` instruction failed.
#[must_use]
pub fn failed_build_command(error: &str) -> Option<(&str, u8)> {
    let (step, code) = error.lines().next()?.rsplit_once(": it ended with exit code ")?;
    Some((step.split_once(": ")?.1.split_once(' ')?.1, code.parse().ok()?))
}

/// What keeps a route from being served.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RouteObstacle {
    /// Its certificate is being ordered.
    CertificateOrder,
    /// Its certificate cannot be obtained.
    Certificate,
    /// Its configuration has an error.
    Configuration,
}

/// Returns the obstacles in an older manager's status line of a route, other than the lack of ready replicas.
pub fn route_obstacles(status: &str) -> impl Iterator<Item = (RouteObstacle, &str)> {
    status.split("; ").filter_map(|part| match part {
        _ if part.starts_with("forwards to port") || part.starts_with("leads to port") || part.contains("cluster service ps") => None,
        _ if part.ends_with("an order is in progress") => Some((RouteObstacle::CertificateOrder, part)),
        _ if part.contains("certificate") => Some((RouteObstacle::Certificate, part)),
        _ => Some((RouteObstacle::Configuration, part)),
    })
}

/// Returns whether one of an older manager's status lines for routes is about a node.
#[must_use]
pub fn is_about_node(line: &str) -> bool {
    line.starts_with("on ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_is_cut_from_messages() {
        for (kept, cut) in
            [("web.1 failed on m1: exit code 1", " (last output: key)"), ("no progress for 9 s: web.1 is not ready on m1", ": key")]
        {
            assert_eq!(without_output(&format!("{kept}{cut}")), kept);
        }
        let health = crate::TaskHealth { output: "secret".to_owned(), ..Default::default() };
        assert!(!without_output(&health.describe_failure()).contains("secret"));
    }

    #[test]
    fn the_status_lines_of_routes_are_classified() {
        for (status, expected) in [
            ("forwards to port 80", None),
            ("leads to port 80", None),
            ("shop.test has no certificate yet: an order is in progress", Some(RouteObstacle::CertificateOrder)),
            ("shop.test has no certificate yet: it has no DNS record", Some(RouteObstacle::Certificate)),
            ("middleware `staff` is not defined", Some(RouteObstacle::Configuration)),
        ] {
            assert_eq!(route_obstacles(status).next(), expected.map(|obstacle| (obstacle, status)));
        }
    }
}
