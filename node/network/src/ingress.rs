//! The ingress ports on this host. Like host-mode ports, each is reserved with bound sockets. A
//! port that another program such as sshd uses is left to that program, reported as a conflict and
//! retried.

use std::collections::{BTreeMap, BTreeSet};

use cluster_types::{Protocol, PublishedPort, ViewItem, ViewItems};

use crate::host_ports::HostPorts;
use crate::port::ReservedPort;

/// A host port number and its protocol.
pub(crate) type PortKey = (u16, Protocol);

/// The reserved ingress ports and those that could not be reserved.
#[derive(Debug, Default)]
pub(crate) struct Ingress {
    held: BTreeMap<PortKey, ReservedPort>,
    closed: BTreeSet<PortKey>,
}

impl Ingress {
    /// Reserves the view's ports and releases all others. Returns whether anything changed.
    /// `is_ours` identifies the ports that containers hold.
    pub(crate) fn reconcile(&mut self, view: &ViewItems, host: &mut HostPorts, is_ours: impl Fn(PortKey) -> bool) -> bool {
        let wanted = desired_ports(view);
        let (had, closed) = (self.held.len(), std::mem::take(&mut self.closed));
        self.held.retain(|key, _| wanted.contains_key(key));
        let mut changed = self.held.len() != had;
        host.refresh();
        for (key, port) in wanted {
            if self.held.contains_key(&key) {
                continue;
            }
            match host.reserve(port, &is_ours) {
                Ok(held) => {
                    self.held.insert(key, held);
                    changed = true;
                }
                Err(error) => {
                    if !closed.contains(&key) {
                        tracing::warn!(%error, "failed to open a published port on this host");
                    }
                    self.closed.insert(key);
                }
            }
        }
        changed || self.closed != closed
    }

    /// Returns whether a port is reserved.
    pub(crate) fn holds(&self, key: PortKey) -> bool {
        self.held.contains_key(&key)
    }

    /// Returns the ports that could not be reserved.
    pub(crate) fn closed(&self) -> &BTreeSet<PortKey> {
        &self.closed
    }

    /// Releases all ports.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }
}

fn desired_ports(view: &ViewItems) -> BTreeMap<PortKey, PublishedPort> {
    let services = view.values().filter_map(|item| if let ViewItem::Service(service) = &**item { Some(service) } else { None });
    let ports = services.flat_map(|service| &service.ports).filter(|port| port.published != 0);
    ports.map(|port| ((port.published, port.protocol), *port)).collect()
}
