//! Node events: joining, removal, and changes of state, role, availability, version and network
//! health.

use cluster_types::{Node, NodeState, NodeStatus};

use super::{EventDetails, reason_suffix};

pub(super) fn describe(node: &Node, before: Option<&Node>, is_gone: bool) -> Option<EventDetails> {
    match before {
        _ if is_gone => Some(EventDetails::new("remove", "removed")),
        None => Some(EventDetails::new("create", format!("joined as a {}", node.spec.role.as_str())).with("role", node.spec.role.as_str())),
        Some(before) => {
            let told = changed_presence(&node.status, &before.status).or_else(|| changed_spec(node, before));
            told.or_else(|| changed_membership(node, before))
                .or_else(|| changed_version(node, before))
                .or_else(|| changed_network(node, before))
        }
    }
}

fn changed_presence(status: &NodeStatus, before: &NodeStatus) -> Option<EventDetails> {
    if status.state == before.state {
        return None;
    }
    let words = match status.state {
        NodeState::Unknown => return None,
        NodeState::Ready => "is ready".to_owned(),
        NodeState::Disconnected => format!("is disconnected{}", reason_suffix(&status.message)),
        NodeState::Down => format!("is down{}", reason_suffix(&status.message)),
    };
    Some(EventDetails::new("update", words).with("state.old", before.state.as_str()).with("state.new", status.state.as_str()))
}

fn changed_spec(node: &Node, before: &Node) -> Option<EventDetails> {
    let (now, then) = (&node.spec, &before.spec);
    if now.role != then.role {
        let words = format!("is becoming a {}", now.role.as_str());
        return Some(EventDetails::new("update", words).with("role.old", then.role.as_str()).with("role.new", now.role.as_str()));
    }
    if now.availability != then.availability {
        let (now, then) = (now.availability.as_str(), then.availability.as_str());
        return Some(
            EventDetails::new("update", format!("availability {then} -> {now}"))
                .with("availability.old", then)
                .with("availability.new", now),
        );
    }
    (now.labels != then.labels).then(|| EventDetails::new("update", "updated: labels"))
}

/// Describes joining or leaving the Raft group. A change of address produces no event.
fn changed_membership(node: &Node, before: &Node) -> Option<EventDetails> {
    match (&node.manager, &before.manager) {
        (Some(_), None) => Some(EventDetails::new("update", "is now a manager")),
        (None, Some(_)) => Some(EventDetails::new("update", "is no longer a manager")),
        (Some(_), Some(_)) | (None, None) => None,
    }
}

fn changed_version(node: &Node, before: &Node) -> Option<EventDetails> {
    let (now, then) = (&node.description.version, &before.description.version);
    (now != then).then(|| {
        EventDetails::new("update", format!("now runs version {now} (was {then})")).with("version.old", then).with("version.new", now)
    })
}

fn changed_network(node: &Node, before: &Node) -> Option<EventDetails> {
    match (&node.network.last_error, &before.network.last_error) {
        (Some(last_error), None) => Some(EventDetails::new("update", format!("has a network error: {last_error}"))),
        (None, Some(_)) => Some(EventDetails::new("update", "recovered from its network error")),
        (Some(_), Some(_)) | (None, None) => None,
    }
}
