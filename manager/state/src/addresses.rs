//! An index of the IP addresses in use by services and by assigned tasks that have not terminated.
//! It is updated on every event, so that finding a free address needs no scan of all tasks and
//! apply can reject an address that is already in use.

use std::net::Ipv4Addr;

use cluster_types::{Event, Object, Service, ServiceId, Subnet, Task, TaskId, bug};
use imbl::OrdMap;

/// The object that an address is allocated to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AddressHolder {
    /// A task that is assigned to a node and has not terminated.
    Task(TaskId),
    /// A service.
    Service(ServiceId),
}

/// All addresses that are in use.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Addresses(OrdMap<Ipv4Addr, AddressHolder>);

impl Addresses {
    pub(crate) fn get(&self, address: Ipv4Addr) -> Option<AddressHolder> {
        self.0.get(&address).copied()
    }

    /// The addresses in use in a subnet, in order.
    pub(crate) fn within(&self, subnet: Subnet) -> impl Iterator<Item = (Ipv4Addr, AddressHolder)> {
        self.0.range(subnet.range()).map(|(address, holder)| (*address, *holder))
    }

    /// Updates the index for an event. Old addresses are released before new ones are added, so
    /// that an object can keep an address that it already has.
    pub(crate) fn apply_event(&mut self, event: &Event) {
        let before = event.before.as_ref().map(held).unwrap_or_default();
        let after = event.after().map(held).unwrap_or_default();
        if before == after {
            return;
        }
        for (address, _) in before.iter().filter(|_| !bug!(AddressLeak)) {
            self.0.remove(address);
        }
        self.0.extend(after);
    }

    /// Adds the addresses of an object loaded from a snapshot.
    pub(crate) fn restore(&mut self, object: &Object) {
        self.0.extend(held(object));
    }

    /// Returns the number of addresses in use.
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }
}

/// Returns the addresses allocated to an object.
pub(crate) fn held(object: &Object) -> Vec<(Ipv4Addr, AddressHolder)> {
    match object {
        Object::Task(task) => held_by_task(task),
        Object::Service(service) => held_by_service(service),
        _ => Vec::new(),
    }
}

fn held_by_task(task: &Task) -> Vec<(Ipv4Addr, AddressHolder)> {
    if !task.holds_resources() {
        return Vec::new();
    }
    task.addresses.iter().map(|has| (has.address, AddressHolder::Task(task.id))).collect()
}

fn held_by_service(service: &Service) -> Vec<(Ipv4Addr, AddressHolder)> {
    service.endpoint.vips.values().map(|address| (*address, AddressHolder::Service(service.id))).collect()
}
