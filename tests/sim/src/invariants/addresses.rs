//! Invariant: no address or published port is allocated twice. The check uses object events, so it
//! is independent of the state machine's indexes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use cluster_state::{Applied, View};
use cluster_types::{Object, ObjectKey, Protocol, PublishMode, Task};

use super::CheckResult;

/// The owner of each address and port.
#[derive(Default)]
pub(super) struct Addresses {
    addresses: BTreeMap<Ipv4Addr, ObjectKey>,
    ports: BTreeMap<(u16, Protocol), ObjectKey>,
}

impl Addresses {
    pub(super) fn follow(&mut self, applied: &Applied, view: &View) -> CheckResult {
        for event in &applied.events {
            if let Some(before) = &event.before {
                self.release(before);
            }
            event.after().map_or(Ok(()), |after| self.acquire(after))?;
        }
        let tasks = applied.events.iter().filter_map(|event| event.object.task());
        tasks.filter(|task| task.holds_resources()).try_for_each(|task| host_ports(view, task))
    }

    fn release(&mut self, object: &Object) {
        let key = object.key();
        for address in addresses(object) {
            if self.addresses.get(&address) == Some(&key) {
                self.addresses.remove(&address);
            }
        }
        for port in ports(object) {
            if self.ports.get(&port) == Some(&key) {
                self.ports.remove(&port);
            }
        }
    }

    fn acquire(&mut self, object: &Object) -> CheckResult {
        let key = object.key();
        for address in addresses(object) {
            if let Some(other) = self.addresses.insert(address, key).filter(|other| *other != key) {
                return Err(format!("{key} was allocated {address}, which belongs to {other}"));
            }
        }
        for port in ports(object) {
            if let Some(other) = self.ports.insert(port, key).filter(|other| *other != key) {
                return Err(format!("{key} was allocated port {}, which belongs to {other}", port.0));
            }
        }
        Ok(())
    }
}

fn addresses(object: &Object) -> Vec<Ipv4Addr> {
    match object {
        Object::Task(task) if task.holds_resources() => task.addresses.iter().map(|has| has.address).collect(),
        Object::Service(service) => service.endpoint.vips.values().copied().collect(),
        _ => Vec::new(),
    }
}

fn ports(object: &Object) -> Vec<(u16, Protocol)> {
    object.service().into_iter().flat_map(|service| &service.endpoint.ports).map(|port| (port.published, port.protocol)).collect()
}

/// Checks that only one task on a node uses each host port.
fn host_ports(view: &View, task: &Task) -> CheckResult {
    let ports = |task: &Task| -> BTreeSet<(u16, Protocol)> {
        let all = view.spec_of(task).into_iter().flat_map(|spec| spec.ports.iter());
        all.filter(|port| port.mode == PublishMode::Host && port.published != 0).map(|port| (port.published, port.protocol)).collect()
    };
    let (own, Some(node)) = (ports(task), task.node) else { return Ok(()) };
    if own.is_empty() || view.task(task.id).is_none_or(|now| !now.holds_resources()) {
        return Ok(());
    }
    let other = view.tasks_on_node(node).find(|other| other.id != task.id && other.holds_resources() && !ports(other).is_disjoint(&own));
    other.map_or(Ok(()), |other| Err(format!("tasks {} and {} use the same host port", task.id.short(), other.id.short())))
}
