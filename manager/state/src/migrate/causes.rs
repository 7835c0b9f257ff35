//! Format 28 stores causes as data. Earlier formats have only the sentences, whose wording is therefore fixed here.

use std::collections::BTreeMap;

use rmpv::Value;

use super::parts;
use super::tree::{map, set, text};

pub(super) fn add(data: &mut Value) {
    parts::task_statuses(data, &mut add_task_cause);
    parts::steps(data, "Task", "Explain", &mut |reason| {
        *reason = map([("cause", pending_cause(reason.as_str().unwrap_or_default())), ("text", reason.clone())]);
    });
    parts::services(data, "unplaced.*", &mut add_pending_cause);
    parts::steps(data, "Service", "Unplaced.*", &mut add_pending_cause);
    parts::update_statuses(data, &mut add_update_detail);
    parts::network_reports(data, &mut add_network_part);
    parts::services(data, "author", &mut cut_output_of_rollback);
    parts::services(data, "history.*.author", &mut cut_output_of_rollback);
    parts::steps(data, "Service", "RollBack.author", &mut cut_output_of_rollback);
    parts::named(data, "content.BackupRepository.failures.*.reason", &mut separate_output_of_backup);
    parts::steps(data, "Named", "Repository.Failed.1", &mut separate_output_of_backup);
}

fn add_task_cause(status: &mut Value) {
    let Some(error) = status["error"].as_str().filter(|_| status["cause"].is_nil()) else { return };
    let cause =
        if ["new", "pending"].contains(&text(status, "state")) { pending_cause(error) } else { failure_cause(status, error).into() };
    set(status, "cause", cause);
}

fn add_pending_cause(unplaced: &mut Value) {
    let cause = pending_cause(text(unplaced, "reason"));
    set(unplaced, "cause", cause);
}

/// Returns the cause that a reason of the scheduler describes.
fn pending_cause(reason: &str) -> Value {
    let name_after = |prefixes: [&str; 2]| prefixes.into_iter().find_map(|prefix| reason.strip_prefix(prefix))?.split([' ', ',']).next();
    if let Some(service) = name_after(["waits for service ", "waits for a task of service "]) {
        let goals = [("to complete", "completed"), ("to be healthy", "healthy")];
        let condition = goals.into_iter().find(|(suffix, _)| reason.ends_with(suffix)).map_or("started", |(_, condition)| condition);
        return map([("dependency", map([("service", service.into()), ("condition", condition.into())]))]);
    }
    if let Some(volume) = name_after(["volume ", "the data of volume "]) {
        return map([("volume", volume.into())]);
    }
    if let Some(nodes) = reason.strip_prefix("no suitable node: ") {
        return map([("no-node", map([("counts", count_by_filter(nodes)), ("nodes", nodes.into())]))]);
    }
    let cause = match reason {
        _ if reason.starts_with("waiting for") && reason.contains(", to share its ") => "parent",
        _ if reason.starts_with("waiting for") => "volume-in-use",
        _ if reason.starts_with("waits for the images") => "recovery",
        _ => "other",
    };
    cause.into()
}

/// The first nodes are listed one by one, and the others as `and 9 more (REASON: 7, REASON: 2)`.
fn count_by_filter(nodes: &str) -> Value {
    const FRAGMENTS: [(&str, &[&str]); 6] = [
        ("availability", &["is down", "is disconnected", "not connected", "is paused", "is drained", "not ready", "or drained"]),
        ("constraint", &["constraint"]),
        ("resources", &["insufficient"]),
        ("platform", &["platform"]),
        ("host-port", &["already has port", "host port"]),
        ("max-replicas", &["max replicas"]),
    ];
    let (listed, counted) = nodes.split_once("; and ").unwrap_or((nodes, ""));
    let listed = listed.split("; ").map(|node| (node.split_once(' ').unwrap_or_default().1, 1));
    let counted = counted.split(", ").filter_map(|part| part.trim_end_matches(')').rsplit_once(": "));
    let mut counts: BTreeMap<&str, u64> = BTreeMap::new();
    for (reason, count) in listed.chain(counted.map(|(reason, count)| (reason, count.parse::<u32>().unwrap_or(1)))) {
        if let Some((filter, _)) = FRAGMENTS.iter().find(|(_, fragments)| fragments.iter().any(|fragment| reason.contains(fragment))) {
            *counts.entry(filter).or_default() += u64::from(count);
        }
    }
    Value::Map(counts.into_iter().map(|(filter, count)| (filter.into(), count.into())).collect())
}

/// Returns the cause that the error of an assigned task describes.
fn failure_cause(status: &Value, error: &str) -> &'static str {
    let mentions = |word: &str| error.split(|c: char| !c.is_alphanumeric()).any(|other| other == word);
    let rules = [
        (error.starts_with("image "), "image"),
        (error.starts_with("the post_start hook"), "hook"),
        (text(&status["health"], "state") == "unhealthy" && error.starts_with("unhealthy"), "unhealthy"),
        (status["container"]["oom_killed"].as_bool() == Some(true), "out-of-memory"),
        (error.starts_with("exit code "), "exit"),
        (error.ends_with("the host restarted"), "host-restarted"),
        (mentions("mount"), "mount"),
        (mentions("executable"), "executable"),
        (mentions("user") || mentions("group"), "user"),
        (mentions("port"), "port"),
    ];
    rules.into_iter().find_map(|(applies, cause)| applies.then_some(cause)).unwrap_or("other")
}

/// Separates the part of the message that repeats the state, as in `update paused: why`, from the rest.
fn add_update_detail(status: &mut Value) {
    let (state, message) = (text(status, "state"), text(status, "message"));
    let word = match state {
        "updating" => Some("in progress"),
        "completed" | "rollback_completed" => Some("completed"),
        "paused" | "rollback_paused" => Some("paused"),
        _ => None,
    };
    let without_noun = message.strip_prefix(if state.starts_with("rollback") { "rollback " } else { "update " }).unwrap_or(message);
    let addition = without_output(word.and_then(|word| without_noun.strip_prefix(word)).unwrap_or(message)).to_owned();
    let has_order_note = message.contains("; old tasks stop first, because ");
    set(status, "addition", addition);
    set(status, "has_order_note", has_order_note);
}

fn add_network_part(report: &mut Value) {
    let prefixes = [("container DNS is unavailable", "dns"), ("the router ", "router"), ("port ", "router-port")];
    let part = prefixes.into_iter().find(|(prefix, _)| text(report, "last_error").starts_with(prefix));
    set(report, "failing_part", part.map_or("data-path", |(_, part)| part));
}

/// The reason of an automatic rollback reaches notifications, so it must not quote a container.
fn cut_output_of_rollback(author: &mut Value) {
    if text(author, "by") == "rollout" {
        let message = without_output(text(author, "message")).to_owned();
        set(author, "message", message);
    }
}

fn separate_output_of_backup(reason: &mut Value) {
    let (text, output) = split_output(reason.as_str().unwrap_or_default(), &["the command exited with code", "unhealthy", " hook"]);
    *reason = map([("text", text.into()), ("output", output.into())]);
}

/// Cuts a message before the output of a container or a check, which may contain secrets.
fn without_output(message: &str) -> &str {
    let message = message.split(" (last output: ").next().unwrap_or_default();
    split_output(message, &["unhealthy", " is not ready", " is starting", " hook"]).0
}

/// Splits a message at the colon that follows the first of these phrases.
fn split_output<'m>(message: &'m str, phrases: &[&str]) -> (&'m str, &'m str) {
    let start = phrases.iter().filter_map(|phrase| message.find(phrase)).min();
    let end = start.and_then(|start| Some(start + message[start..].find(": ")?));
    end.map_or((message, ""), |end| (&message[..end], &message[end + ": ".len()..]))
}

#[cfg(test)]
mod tests {
    use cluster_types::{Cause, Dependency, DependencyCondition, NodeFilter};

    use super::*;

    fn typed(value: &Value) -> Cause {
        let mut bytes = Vec::new();
        rmpv::encode::write_value(&mut bytes, value).unwrap();
        crate::codec::read(&bytes).unwrap()
    }

    #[test]
    fn each_reason_of_the_scheduler_gets_its_cause() {
        let db = |condition| Cause::Dependency(Dependency { service: "db".into(), condition });
        let nodes = "a is drained; b has insufficient memory; and 9 more (insufficient CPU: 7, constraint not met: 2)";
        let counts = [(NodeFilter::Availability, 1), (NodeFilter::Constraint, 2), (NodeFilter::Resources, 8)].into();
        for (reason, cause) in [
            ("waits for service db to be healthy", db(DependencyCondition::Healthy)),
            ("waits for service db to complete", db(DependencyCondition::Completed)),
            ("waits for a task of service db to start", db(DependencyCondition::Started)),
            ("volume data is on w1, which is down", Cause::Volume("data".into())),
            (&format!("no suitable node: {nodes}"), Cause::NoNode { counts, nodes: nodes.into() }),
            ("waiting for vpn.1, to share its network", Cause::Parent),
            ("waiting for db.1 to stop", Cause::VolumeInUse),
            ("waits for the images of the backup", Cause::Recovery),
            ("something else", Cause::Other),
        ] {
            assert_eq!(typed(&pending_cause(reason)), cause, "{reason}");
        }
    }

    #[test]
    fn a_failed_task_gets_a_cause_unless_it_has_one() {
        for (error, stored, cause) in [
            ("exit code 3", Value::Nil, Cause::Exit),
            ("image web:1 was not found", Value::Nil, Cause::Image),
            ("cannot mount /data", Value::Nil, Cause::Mount),
            ("exit code 137", "host-restarted".into(), Cause::HostRestarted),
        ] {
            let mut status = map([("state", "failed".into()), ("error", error.into()), ("cause", stored)]);
            add_task_cause(&mut status);
            assert_eq!(typed(&status["cause"]), cause, "{error}");
        }
    }

    #[test]
    fn the_failure_of_a_backup_is_separated_from_its_output_in_snapshots_and_entries() {
        for (expected_text, output) in [
            ("h1: the dump failed: the command exited with code 1", "db://app:hunter2@db: refused"),
            ("an isolated copy of service db failed: unhealthy", "password: hunter2"),
            ("the bucket: not found", ""),
        ] {
            let stored = Value::from(format!("{expected_text}: {output}").trim_end_matches(": "));
            let list = |element| Value::Array(vec![element]);
            let repository = map([("BackupRepository", map([("failures", list(map([("reason", stored.clone())])))]))]);
            let step = map([("Repository", map([("Failed", Value::Array(vec!["Backup".into(), stored]))]))]);
            let mut snapshot = map([("named", list(map([("content", repository)])))]);
            let mut entry = map([("changes", list(map([("Named", Value::Array(vec![Value::Nil, step]))])))]);
            add(&mut snapshot);
            add(&mut entry);

            let expected = map([("text", expected_text.into()), ("output", output.into())]);
            assert_eq!(snapshot["named"][0]["content"]["BackupRepository"]["failures"][0]["reason"], expected);
            assert_eq!(entry["changes"][0]["Named"][1]["Repository"]["Failed"][1], expected);
        }
    }

    #[test]
    fn the_message_of_an_update_loses_its_state_and_any_output() {
        for (state, message, addition) in [
            ("completed", "update completed", ""),
            ("completed", "update completed; old tasks stopped first", "; old tasks stopped first"),
            ("paused", "paused by a user", " by a user"),
            ("rollback_paused", "rollback paused: web.1 failed: exit code 1 (last output: key)", ": web.1 failed: exit code 1"),
            ("paused", "update paused: web.1 is not ready on m1: key", ": web.1 is not ready on m1"),
            ("rollback_started", "rolling back to revision 1", "rolling back to revision 1"),
        ] {
            let mut status = map([("state", state.into()), ("message", message.into())]);
            add_update_detail(&mut status);
            assert_eq!((text(&status, "addition"), text(&status, "message")), (addition, message));
        }
    }
}
