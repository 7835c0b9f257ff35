//! Invariant: a volume's data is on exactly one node, is present whenever a container mounts the
//! volume, and is deleted only at a client's request.
//!
//! Two tasks of one slot never write to it at the same time, and no task writes to a stale copy. A
//! move is complete: the data that arrives is the data from when the last user stopped. Volumes
//! whose name starts with `fresh` may restart empty on another node if their node is lost. Restorable
//! volumes have [their own invariants](super::backups).

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::View;
use cluster_types::{Event, EventKind, Named, NamedContent, NamedId, NodeId, NodeState, Object, TaskId, Volume};

use super::CheckResult;
use super::backups::is_restorable;
use crate::host::Host;
use crate::relay::RelayId;

/// The location and content of each volume's data.
#[derive(Default)]
pub(super) struct Volumes {
    data: BTreeMap<NamedId, Data>,
    /// The complete copies that nodes have received, by node and volume name, with the host and the
    /// content.
    copies: BTreeMap<(NodeId, String), (usize, u64)>,
    /// Orphaned data that no client has asked to delete. Its volume's record was removed, or the
    /// volume restarted empty elsewhere.
    left: BTreeSet<(usize, String)>,
    /// The names of volumes of which clients removed only the record. Their stale copies remain
    /// too.
    forgotten: BTreeSet<String>,
    /// The host of each node on which a container has mounted a volume.
    hosts: BTreeMap<NodeId, usize>,
    /// The volumes that clients have asked to delete.
    asked: BTreeMap<RelayId, NamedId>,
}

/// A volume's directory on a host.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Data {
    name: String,
    host: usize,
    data: u64,
}

impl Volumes {
    /// Processes a change to a volume's record.
    pub(super) fn follow(&mut self, event: &Event, view: &View) -> CheckResult {
        let Object::Named(named) = &event.object else { return Ok(()) };
        let Some(now) = volume(&event.object).filter(|_| !is_restorable(&named.name)) else { return Ok(()) };
        if event.kind == EventKind::Removed {
            let left = self.data.remove(&named.id);
            self.left.extend(left.map(|data| (data.host, data.name)));
            return Ok(());
        }
        let Some(before) = event.before.as_ref().and_then(volume) else { return Ok(()) };
        let Some(left) = before.node.filter(|_| before.node != now.node) else { return Ok(()) };
        if let Some(moving) = before.moving.as_ref().filter(|moving| now.node == Some(moving.to)) {
            // An inventory would list an unrecorded copy as found data, which no later check objects to.
            if !now.remains.contains(&left) {
                return Err(format!("volume {} has moved, but its stale copy on node {} is not recorded", named.name, left.short()));
            }
            // A volume that was placed back on a node reuses its old directory there, and the move
            // has copied that directory.
            if let Some(host) = self.hosts.get(&left) {
                self.left.remove(&(*host, named.name.clone()));
            }
            return self.arrived(named, moving.to);
        }
        let is_there = view.node(left).is_some_and(|node| node.status.state != NodeState::Down);
        if is_there || !may_restart_empty(&named.name) {
            return Err(format!("volume {} was reassigned from node {}, which has its data", named.name, left.short()));
        }
        let left = self.data.remove(&named.id);
        self.left.extend(left.map(|data| (data.host, data.name)));
        Ok(())
    }

    fn arrived(&mut self, named: &Named, to: NodeId) -> CheckResult {
        let name = &named.name;
        let copy = self.copies.remove(&(to, name.clone()));
        let Some((host, data)) = copy else {
            return Err(format!("volume {name} is recorded on node {}, but its data is not there", to.short()));
        };
        let before = self.data.insert(named.id, Data { name: name.clone(), host, data });
        match before.filter(|before| before.data != data) {
            Some(before) => Err(format!("volume {name} moved from host {} to {host} while it was being written to", before.host)),
            None => Ok(()),
        }
    }

    /// Records that a client asked to delete a volume.
    pub(super) fn asked(&mut self, relay_id: RelayId, volume: NamedId) {
        self.asked.insert(relay_id, volume);
    }

    /// Returns the volume that a client has asked to delete with this request.
    pub(super) fn asked_for(&self, relay_id: Option<RelayId>) -> Option<NamedId> {
        self.asked.get(&relay_id?).copied()
    }

    /// Records that a client removed only the record of a volume.
    pub(super) fn forgets(&mut self, name: &str) {
        self.forgotten.insert(name.to_owned());
    }

    /// Records that a host received all of a volume's data.
    pub(super) fn copied(&mut self, host: usize, node: NodeId, name: &str, data: u64) {
        self.copies.insert((node, name.to_owned()), (host, data));
    }

    /// Records that a directory was set aside. It is still orphaned data that no client has asked to delete.
    pub(super) fn renamed(&mut self, host: usize, from: &str, to: &str) {
        if self.left.remove(&(host, from.to_owned())) {
            self.left.insert((host, to.to_owned()));
        }
    }

    /// Checks that a host was allowed to delete a volume's directory.
    pub(super) fn deleted(&mut self, host: usize, name: &str, relay_id: Option<RelayId>) -> CheckResult {
        let asked = self.asked_for(relay_id);
        let is_here = |data: &Data| data.host == host && data.name == name;
        let lost = self.data.iter().find(|(id, data)| is_here(data) && asked != Some(**id));
        if lost.is_some() || relay_id.is_none() {
            return Err(format!("host {host} deleted the data of volume {name} without a request"));
        }
        if self.left.remove(&(host, name.to_owned())) && asked.is_none() {
            return Err(format!("host {host} deleted the orphaned data of an earlier volume {name} without a request"));
        }
        self.data.retain(|_, data| !is_here(data));
        self.copies.retain(|(_, copy), (at, _)| (*at, copy.as_str()) != (host, name));
        Ok(())
    }

    /// Checks the data that a container mounts. `beside` is another container on the same host that
    /// uses the volume.
    pub(super) fn opened(
        &mut self,
        (host, node): (usize, NodeId),
        (task, beside): (TaskId, Option<TaskId>),
        volume: &Named,
        data: u64,
    ) -> CheckResult {
        let name = &volume.name;
        self.hosts.insert(node, host);
        let is_of_one = name.starts_with("data") || is_restorable(name) || may_restart_empty(name);
        if let Some(other) = beside.filter(|_| is_of_one) {
            return Err(format!("tasks {} and {} both write to volume {name}", task.short(), other.short()));
        }
        if is_restorable(name) {
            return Ok(());
        }
        if may_restart_empty(name) && matches!(&volume.content, NamedContent::Volume(volume) if volume.node != Some(node)) {
            // The host was declared lost, and has not yet learned that the volume was recreated
            // elsewhere.
            self.left.insert((host, name.clone()));
            return Ok(());
        }
        self.left.remove(&(host, name.clone()));
        match self.data.insert(volume.id, Data { name: name.clone(), host, data }) {
            Some(before) if before.host != host => {
                self.left.insert((before.host, name.clone()));
                let text = || Err(format!("hosts {} and {host} both have data of volume {name}", before.host));
                if may_restart_empty(name) { Ok(()) } else { text() }
            }
            Some(before) if before.data != data => Err(format!("volume {name} has lost its data on host {host}")),
            Some(_) | None => Ok(()),
        }
    }

    /// Records a container's write. `volume` is the volume that the task mounts, if the task is
    /// still in the state.
    pub(super) fn written(&mut self, host: usize, volume: Option<&Named>, name: &str, data: u64) -> CheckResult {
        self.data.values_mut().filter(|has| has.host == host && has.name == name).for_each(|has| has.data = data);
        let elsewhere = volume.and_then(|volume| self.data.get(&volume.id)).filter(|has| has.host != host && !may_restart_empty(name));
        elsewhere.map_or(Ok(()), |has| Err(format!("a container on host {host} writes to volume {name}, which is on host {}", has.host)))
    }

    /// Forgets the data of a host that has a new disk or has left the cluster.
    pub(super) fn lost(&mut self, host: usize) {
        self.data.retain(|_, data| data.host != host);
        self.copies.retain(|_, (at, _)| *at != host);
        self.left.retain(|(at, _)| *at != host);
    }

    /// Checks that, once the cluster has settled, no volume is moving, all data is present and no
    /// other data is left.
    pub(super) fn check_settled(&self, hosts: &[Host], view: &View) -> CheckResult {
        check_no_moves(view)?;
        let is_there = |data: &Data| hosts[data.host].volumes.get(&data.name) == Some(data.data);
        if let Some(lost) = self.data.values().find(|data| !is_there(data)) {
            return Err(format!("host {} no longer has the data of volume {}", lost.host, lost.name));
        }
        hosts.iter().try_for_each(|host| host.volumes.names().try_for_each(|name| self.belongs(host, name, view)))
    }

    fn belongs(&self, host: &Host, name: &str, view: &View) -> CheckResult {
        let is_its =
            |named: &std::sync::Arc<Named>| matches!(&named.content, NamedContent::Volume(volume) if volume.node == Some(host.node));
        let is_known = view.volumes_named(name).any(is_its);
        let is_left = self.forgotten.contains(name) || self.left.contains(&(host.index, name.to_owned()));
        if is_known || is_left || is_restorable(name) {
            Ok(())
        } else {
            Err(format!("host {} still has a copy of volume {name}", host.index))
        }
    }
}

/// Checks that every move has ended and has left no stale copy.
pub(super) fn check_no_moves(view: &View) -> CheckResult {
    for named in view.named_of(cluster_types::NamedKind::Volume, "") {
        let NamedContent::Volume(volume) = &named.content else { continue };
        if volume.moving.is_some() || !volume.remains.is_empty() {
            return Err(format!("volume {} is still moving, or nodes have stale copies of it: {:?}", named.name, volume.remains));
        }
    }
    Ok(())
}

fn volume(object: &Object) -> Option<&Volume> {
    match object {
        Object::Named(named) => named.content.volume(),
        _ => None,
    }
}

fn may_restart_empty(name: &str) -> bool {
    name.starts_with("fresh")
}
