//! Node events: joining, removal, and changes of state, role, availability, version and network
//! health.

use cluster_types::{Node, NodeState, NodeStatus};

use super::{Told, because};

pub(super) fn tell(node: &Node, before: Option<&Node>, is_gone: bool) -> Option<Told> {
    match before {
        _ if is_gone => Some(Told::new("remove", "removed")),
        None => Some(Told::new("create", format!("joined as a {}", node.spec.role.word())).with("role", node.spec.role.word())),
        Some(before) => {
            let told = changed_presence(&node.status, &before.status).or_else(|| changed_spec(node, before));
            told.or_else(|| changed_seat(node, before)).or_else(|| changed_version(node, before)).or_else(|| changed_network(node, before))
        }
    }
}

fn changed_presence(status: &NodeStatus, before: &NodeStatus) -> Option<Told> {
    if status.state == before.state {
        return None;
    }
    let words = match status.state {
        NodeState::Unknown => return None,
        NodeState::Ready => "is ready".to_owned(),
        NodeState::Disconnected => format!("is disconnected{}", because(&status.message)),
        NodeState::Down => format!("is down{}", because(&status.message)),
    };
    Some(Told::new("update", words).with("state.old", before.state.word()).with("state.new", status.state.word()))
}

fn changed_spec(node: &Node, before: &Node) -> Option<Told> {
    let (now, then) = (&node.spec, &before.spec);
    if now.role != then.role {
        let words = format!("is becoming a {}", now.role.word());
        return Some(Told::new("update", words).with("role.old", then.role.word()).with("role.new", now.role.word()));
    }
    if now.availability != then.availability {
        let (now, then) = (now.availability.word(), then.availability.word());
        return Some(
            Told::new("update", format!("availability {then} -> {now}")).with("availability.old", then).with("availability.new", now),
        );
    }
    (now.labels != then.labels).then(|| Told::new("update", "updated: labels"))
}

/// Describes joining or leaving the Raft group. A change of address produces no event.
fn changed_seat(node: &Node, before: &Node) -> Option<Told> {
    match (&node.manager, &before.manager) {
        (Some(_), None) => Some(Told::new("update", "is now a manager")),
        (None, Some(_)) => Some(Told::new("update", "is no longer a manager")),
        (Some(_), Some(_)) | (None, None) => None,
    }
}

fn changed_version(node: &Node, before: &Node) -> Option<Told> {
    let (now, then) = (&node.description.version, &before.description.version);
    (now != then)
        .then(|| Told::new("update", format!("now runs version {now} (was {then})")).with("version.old", then).with("version.new", now))
}

fn changed_network(node: &Node, before: &Node) -> Option<Told> {
    match (&node.network.trouble, &before.network.trouble) {
        (Some(trouble), None) => Some(Told::new("update", format!("has a network error: {trouble}"))),
        (None, Some(_)) => Some(Told::new("update", "recovered from its network error")),
        (Some(_), Some(_)) | (None, None) => None,
    }
}
