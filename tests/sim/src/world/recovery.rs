//! The phase after fault injection, in which the cluster must reach its desired state within a time
//! limit.

use std::net::Ipv4Addr;

use cluster_types::{ViewItem, ViewItems};

use super::{CONVERGENCE_TIMEOUT_MS, World};
use crate::client::{Client, Operation};
use crate::invariants::convergence;

/// The interval between convergence checks.
const POLL_INTERVAL_MS: u64 = 2_000;

impl World {
    /// Runs without faults until the cluster has converged.
    pub(super) fn converge(&mut self) {
        self.end_all_faults();
        let begun = self.context.now;
        let mut wrong = String::new();
        while self.context.now < begun + CONVERGENCE_TIMEOUT_MS {
            let until = self.context.now + POLL_INTERVAL_MS;
            while self.context.queue.next_at().is_some_and(|at| at <= until) {
                if !self.step() {
                    return;
                }
            }
            self.context.now = until;
            self.retry_joins();
            self.rejoin();
            match convergence::check(self) {
                Ok(()) => {
                    self.healed_in = self.context.now - begun;
                    self.context.log("all is well");
                    return self.check_all(true);
                }
                Err(text) => wrong = text,
            }
        }
        self.context.watch.fail("convergence", format!("{} s after the last fault: {wrong}", CONVERGENCE_TIMEOUT_MS / 1_000));
    }

    /// Schedules another join for a host whose join request was lost. If that request is committed
    /// after all, its node has no host, and is removed as an operator would remove it.
    pub(super) fn retry_joins(&mut self) {
        if !self.rejoins.is_empty() || self.clients.iter().any(Client::is_waiting) {
            return;
        }
        let view = self.newest().state.view();
        if let Some(lost) = self.hosts.iter().find(|host| !host.is_member) {
            self.rejoins.push((self.context.now, lost.index));
        } else if let Some(abandoned) = view.nodes().find(|node| self.hosts.iter().all(|host| host.node != node.id)) {
            self.clients[0].submit(Operation::RemoveNode(abandoned.id), &mut self.context);
        }
    }

    /// Returns whether any host still has to rejoin.
    pub(crate) fn awaits_hosts(&self) -> bool {
        !self.rejoins.is_empty() || self.hosts.iter().any(|host| !host.is_member)
    }
}

/// Returns whether a network view sends traffic to `address`.
pub(crate) fn has_endpoint(view: &ViewItems, address: Ipv4Addr) -> bool {
    view.values().any(|item| match &**item {
        ViewItem::Service(service) => {
            service.networks.iter().any(|network| network.endpoints.iter().any(|endpoint| endpoint.address == address))
        }
        ViewItem::Own(_) | ViewItem::Peer(_) | ViewItem::Network(_) | ViewItem::Routing(_) => false,
    })
}
